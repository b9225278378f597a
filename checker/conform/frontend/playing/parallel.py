"""Plays scenarios in parallel, with one worker process and one adapter per job.

Every scenario starts from an empty state, so its result does not depend on the number of workers.
Results arrive as they finish, each with the index of its scenario.
"""

import signal
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult, run_scenario
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.transport.messages import Level
from malachi_model.checker.conform.transport.pipes_and_sockets import BadEnding, StartError
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.pool import NewPython, Pool, Serve, unless_error
from malachi_model.checker.support.supervision import supervise_rules

MakeBench = Callable[[], Bench]
"""Creates the `Bench` on which one worker plays scenarios against its adapter.

It is pickled, so it must not be a closure.
"""
Placed = tuple[int, ScenarioResult]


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
    Raises a worker's StartError, RuleError or WorkerError.
    """
    main = partial(_play_scenarios, make_bench, level, shrink=shrink)
    with Pool(partial(NewPython, main), workers) as pool:
        for index, result in pool.map(scenarios):
            yield index, unless_error(result)
        for _, endings in pool.map([None] * len(pool.workers)):
            bad_endings.extend(unless_error(endings))


def _play_scenarios(make_bench: MakeBench, level: Level, serve: Serve, *, shrink: bool) -> None:
    """Be a worker that plays scenarios. At None, it lets its adapter end, and says how that did."""

    def play(scenario: Scenario | None) -> ScenarioResult | StartError | list[BadEnding]:
        if scenario is None:
            bench.finish()
            return bench.bad_endings
        try:
            return run_scenario(bench, scenario, level, shrink=shrink)
        except StartError as error:
            return error

    # The adapter has its own process group, so the worker has to stop it before it leaves.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    supervise_rules()
    bench = make_bench()
    try:
        with infrequent_gc():
            serve(play)
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        bench.close()
