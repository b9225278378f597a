"""Plays scenarios in parallel, with one worker process and one adapter per job.

Every scenario starts from an empty state, so its result does not depend on the number of workers.
Results arrive as they finish, each with the index of its scenario.
"""

import multiprocessing
import signal
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from multiprocessing.connection import Connection, wait
from types import FrameType
from typing import TYPE_CHECKING

from malachi_model.checker.conform.frontend.runner.suite_run import (
    Bench,
    ScenarioResult,
    run_scenario,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.transport.messages import Level
from malachi_model.checker.conform.transport.pipes_and_sockets import BadEnding, StartError
from malachi_model.checker.support.errors import EndlessRuleError, RuleError
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.supervision import supervise_rules

if TYPE_CHECKING:
    from multiprocessing.context import SpawnProcess

MakeBench = Callable[[], Bench]
"""Creates the `Bench` on which one worker plays scenarios against its adapter.

It is pickled, so it must not be a closure.
"""
Placed = tuple[int, ScenarioResult]
ENDED = "a worker process ended before it returned its results"
LEAVE_S = 10.0
"""The seconds that a worker may take to stop its adapter."""


class WorkerError(Exception):
    """Raised when a worker process fails; the message says how."""


def run_in_workers(
    make_bench: MakeBench,
    scenarios: Sequence[Scenario],
    level: Level,
    workers: int,
    bad_endings: list[BadEnding],
    *,
    shrink: bool = True,
) -> Iterator[Placed]:
    """Play scenarios in worker processes; yield each result with its index as it finishes.

    At the end, each adapter that does not exit with 0 is added to `bad_endings`.
    """
    context = multiprocessing.get_context("spawn")
    processes: list[SpawnProcess] = []
    connections: dict[Connection, int] = {}
    try:
        for _ in range(min(workers, len(scenarios))):
            ours, theirs = context.Pipe()
            args = (make_bench, level, shrink, theirs)
            process = context.Process(target=worker_loop, args=args, daemon=True)
            with blocked_signals():
                process.start()
            theirs.close()
            processes.append(process)
            connections[ours] = -1
        yield from dispatch_scenarios(connections, scenarios)
        bad_endings.extend(finish_adapters(list(connections)))
    except BaseException:
        # Nobody will read their results any more.
        for process in processes:
            process.terminate()
        raise
    finally:
        for connection in connections:
            connection.close()
        for process in processes:
            process.join(LEAVE_S)


FOR_ALL = (signal.SIGINT, signal.SIGHUP)
"""The signals that a terminal sends to all its processes.

Workers are stopped by the parent instead.
"""


@contextmanager
def blocked_signals() -> Iterator[None]:
    """Block SIGINT and SIGHUP within the block, and in any process that it starts.

    A Ctrl-C is delivered when the block ends.
    """
    before = signal.pthread_sigmask(signal.SIG_BLOCK, FOR_ALL)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def set_worker_signals() -> None:
    """Make SIGTERM raise KeyboardInterrupt in this worker, and SIGINT and SIGHUP do nothing."""
    signal.signal(signal.SIGTERM, raise_interrupt)
    for number in FOR_ALL:
        # Not ignored, or an adapter would ignore it too.
        signal.signal(number, lambda *_: None)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, FOR_ALL)


def raise_interrupt(_number: int, _frame: FrameType | None) -> None:
    """Handle a signal by raising KeyboardInterrupt."""
    raise KeyboardInterrupt


def dispatch_scenarios(
    connections: dict[Connection, int], scenarios: Sequence[Scenario]
) -> Iterator[Placed]:
    """Send scenarios to idle workers, and yield each index and result."""
    indices = iter(range(len(scenarios)))
    busy: dict[Connection, int] = {}
    for connection in connections:
        send_next(connection, indices, scenarios, busy)
    while busy:
        for ready in wait(list(busy)):
            assert isinstance(ready, Connection)
            index = busy.pop(ready)
            yield index, receive_result(ready)
            send_next(ready, indices, scenarios, busy)


def finish_adapters(connections: Sequence[Connection]) -> list[BadEnding]:
    """Tell the workers that no scenario is left, and return the bad endings of their adapters."""
    try:
        for connection in connections:
            connection.send(None)
        return [ending for connection in connections for ending in connection.recv()]
    except (EOFError, OSError):
        raise WorkerError(ENDED) from None


def send_next(
    connection: Connection,
    indices: Iterator[int],
    scenarios: Sequence[Scenario],
    busy: dict[Connection, int],
) -> None:
    """Send the next scenario to a worker and mark it as busy, unless none is left."""
    index = next(indices, None)
    if index is not None:
        try:
            connection.send(scenarios[index])
        except OSError:
            raise WorkerError(ENDED) from None
        busy[connection] = index


def receive_result(connection: Connection) -> ScenarioResult:
    """Return a worker's result. Raises its StartError or RuleError, or else WorkerError."""
    try:
        found: ScenarioResult | StartError | RuleError | str = connection.recv()
    except (EOFError, OSError):
        raise WorkerError(ENDED) from None
    if isinstance(found, ScenarioResult):
        return found
    if isinstance(found, StartError | RuleError):
        raise found
    # The worker has sent a traceback, whose last line names the exception.
    error = WorkerError(found.rstrip().rpartition("\n")[2])
    error.add_note(found)
    raise error


def worker_loop(
    make_bench: MakeBench, level: Level, shrink: bool, connection: Connection
) -> None:  # args of a process
    """Play each scenario from the connection and send back its result, up to a None."""
    set_worker_signals()
    supervise_rules()
    bench = make_bench()
    try:
        with infrequent_gc():
            while (scenario := connection.recv()) is not None:
                connection.send(try_scenario(bench, scenario, level, shrink=shrink))
        bench.finish()
        connection.send(bench.bad_endings)
    except (EOFError, OSError, KeyboardInterrupt):
        pass
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        bench.close()


def try_scenario(
    bench: Bench, scenario: Scenario, level: Level, *, shrink: bool
) -> ScenarioResult | StartError | RuleError | str:
    """Play a scenario; return its result, a StartError or RuleError, or another's traceback."""
    try:
        return run_scenario(bench, scenario, level, shrink=shrink)
    except StartError as error:
        return error
    except (Exception, SystemExit, EndlessRuleError) as error:  # noqa: BLE001 # the other process reports it
        return as_rule_error(error) or traceback.format_exc()
