"""Reads the user's fault commands from a TOML file, and runs them on a seeded schedule.

For example, a table `[kill]` has `do = "docker kill $NODE"` and `undo = "docker start $NODE"`. The
run waits for about `every` seconds, runs `do` for one node, waits for about `lasts` seconds,
and runs `undo`. Only then does the next fault begin.

Many losses need a failover, and we know neither the leader nor the election timeout. So each fault
goes through all its nodes, and can be held until writes resume.
"""

import asyncio
import os
import re
import signal
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import chain
from pathlib import Path
from random import Random
from tempfile import TemporaryFile
from typing import Any, NamedTuple

from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_toml
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import unknown
from malachi_model.extensions.observe.live.clients import TopicClient
from malachi_model.extensions.observe.live.clock import wait_for_event
from malachi_model.extensions.observe.live.connections import PASSWORD, CallError
from malachi_model.extensions.observe.live.history_recorder import safe_text
from malachi_model.extensions.observe.live.node_probes import NodeProbes
from malachi_model.extensions.target.roles.durability.sampling import in_turns

TIMES: Mapping[str, float] = {"every": 10, "lasts": 5, "timeout": 120}
"""The settings of a fault file that are durations in seconds, with their defaults."""
SETTINGS = ("nodes", *TIMES)
"""The settings that the top of a fault file gives to all faults, and a table to its own."""
LONGEST = 86_400
LASTING = frozenset({"kill", "pause", "cut", "cut-off", "cut_off"})
"""The names of the faults that last until they are undone, and so need an `undo` command."""
RANGE = re.compile(r"\bRANGE\b")
NEW_RANGES = {"split": 2, "merge": 1}
"""How many ranges the faults with these names create. Ranges are numbered in order, from 0."""
MOST_RANGES = 8
"""The `split` fault stops at this many active ranges, the number of keys in the workload."""
NO_NODES = '`nodes` has to list the names that $NODE takes, such as ["n1", "n2"]'
UNDO_TRIES, RANGE_TRIES = 3, 6
DO_TRIES = 2
"""A run stops waiting for a fault on some node once its command has failed there this often."""
FIRST_RECORD_SECONDS = 60
FAILOVER_SECONDS = 30
"""A fault is held for at most this much longer, unless the user has more patience."""
POLL_SECONDS = 0.1

Action = Callable[[Mapping[str, str]], Awaitable[object]]
"""A function that applies a fault or undoes it. Raises FaultError.

It gets its target in the variables `NODE`, or `TOPIC` and `RANGE`.
"""
Query = Callable[[Mapping[str, str]], Awaitable[str]]
"""A function that gets the same variables as an `Action`, and returns a line. Raises FaultError."""


class FaultError(Exception):
    """Raised when the command of a fault fails."""


@dataclass(frozen=True, slots=True)
class LiveFault:
    """A fault that is injected into a cluster, and undone after a while."""

    name: str
    do: Action
    undo: Action | None = None
    needs_range: bool = False
    nodes: Sequence[str] = ()
    every: float = 0
    lasts: float = 0
    """`nodes`, `every` and `lasts` replace those of the plan, unless they are empty or 0."""
    verify: Action | None = None
    """Runs after `do`, and fails unless the fault is in effect."""
    hits_each_node: bool = False
    """Whether `nodes` are the user's, so that each has to suffer it. Otherwise any one will do."""
    tests_failover: bool = False
    """Whether the rest of a cluster should take writes while it lasts."""
    has_set_duration: bool = False
    """Whether the user has chosen `lasts`, so that the fault must not be held for longer."""

    @property
    def turns(self) -> int:
        """How often it is injected in one round."""
        return len(self.nodes) if self.hits_each_node else 1


@dataclass(frozen=True, slots=True)
class FaultPlan:
    """The faults to inject, one at a time, with their target nodes and their timing."""

    faults: Sequence[LiveFault]
    nodes: Sequence[str]
    every: float
    """The mean time, in seconds, from the end of one fault to the start of the next."""
    lasts: float
    find_primary: Query | None = None
    """Returns which of `nodes` is the primary of a range. Only scenarios ask that."""
    witness: str = ""
    """Who confirms built-in faults, which fail unless they have their effect; empty for a file."""
    awaits_record: bool = False
    """Whether the first fault waits until there is an acknowledged record to put at risk."""


class ScheduledFault(NamedTuple):
    """One scheduled fault, with its delay, its node and its duration."""

    after: float
    fault: LiveFault
    node: str
    lasts: float


def schedule_faults(
    plan: FaultPlan, seed: int, *, may_end_early: bool = True
) -> Iterator[ScheduledFault]:
    """Yield faults endlessly, in shuffled rounds, each with a random delay and duration.

    If the run may end within a round, the faults take turns. Otherwise each goes through all its
    nodes in a row, so that no other fault can move the leader to a node that it has already hit.
    """
    random = Random(seed)  # noqa: S311 - the same seed has to give the same schedule
    while plan.faults:
        rows = []
        for fault in random.sample(plan.faults, len(plan.faults)):
            nodes, row = list(fault.nodes or plan.nodes), []
            for _ in range(fault.turns):
                means = fault.every or plan.every, fault.lasts or plan.lasts
                after, lasts = (each * random.uniform(0.5, 1.5) for each in means)
                node = nodes.pop(random.randrange(len(nodes)))
                row.append(ScheduledFault(after, fault, node, lasts))
            rows.append(row)
        yield from in_turns(rows) if may_end_early else chain.from_iterable(rows)


# The file


def read_plan(path: Path) -> FaultPlan:
    """Read a TOML file of faults, and return its `FaultPlan`. Raises CommandError."""
    try:
        content = read_toml(path)
    except UnreadableError as error:
        raise CommandError(error.with_location(path)) from None
    try:
        return _parse_plan(content)
    except ValueError as error:
        raise CommandError(
            f"{path}: {error} (extensions/observe/docs/live.md has examples)"
        ) from None


def _parse_plan(content: Mapping[str, Any]) -> FaultPlan:
    """Parse the content of a fault file into a `FaultPlan`. Raises ValueError."""
    tables = {name: each for name, each in content.items() if isinstance(each, dict)}
    shared = {name: each for name, each in content.items() if name not in tables}
    _check_settings(shared, (*SETTINGS, "primary"))
    if not tables:
        raise ValueError("there is no fault: add a table such as [kill], with `do` and `undo`")
    faults = [_parse_fault(name, table, shared) for name, table in tables.items()]
    shared = {**TIMES, **shared}
    find_primary = None
    if "primary" in shared:
        if not _is_usable_string(shared["primary"]) or "nodes" not in shared:
            raise ValueError("`primary` has to be a shell command that prints one of `nodes`")
        find_primary = partial(run_command, shared["primary"], shared["timeout"])
    times = shared["every"], shared["lasts"]
    return FaultPlan(faults, shared.get("nodes", ()), *times, find_primary)


def _check_settings(settings: Mapping[str, Any], known: Sequence[str], where: str = "") -> None:
    """Raise ValueError for an unknown setting, or a wrong value of one of `SETTINGS`."""
    for name, value in settings.items():
        if name not in known:
            raise ValueError(where + unknown("setting", name, known))
        if name in TIMES and not (type(value) in {int, float} and 0 < value <= LONGEST):
            raise ValueError(f"{where}`{name}` has to be seconds, above 0 and up to a day")
        if name == "nodes" and not (
            value and type(value) is list and all(map(_is_usable_string, value))
        ):
            raise ValueError(where + NO_NODES)


def _parse_fault(name: str, table: Mapping[str, Any], shared: Mapping[str, Any]) -> LiveFault:
    """Parse one fault's table, with `shared` as its default settings. Raises ValueError."""
    _check_settings(table, ("do", "undo", "verify", *SETTINGS), f"in [{name}], ")
    settings: dict[str, Any] = {**TIMES, **shared, **table}
    if "nodes" not in settings:
        raise ValueError(NO_NODES)
    nodes, every, lasts, timeout = (settings[each] for each in SETTINGS)
    is_lasting = name in LASTING or "undo" in table or "lasts" in table
    for each in ("do", "undo") if is_lasting else ("do",):
        if not _is_usable_string(table.get(each)):
            raise ValueError(f"[{name}] needs `{each}`, a shell command in a string")
    if "verify" in table and not _is_usable_string(table["verify"]):
        raise ValueError(f"in [{name}], `verify` has to be a shell command in a string")
    do, undo, verify = (
        partial(run_command, str(table[each]), timeout) if each in table else None
        for each in ("do", "undo", "verify")
    )
    assert do is not None, "it was checked"
    needs_range = name == "split" or bool(RANGE.search(table["do"]))
    return LiveFault(
        name,
        do,
        undo,
        needs_range,
        nodes,
        every,
        lasts,
        verify,
        hits_each_node=True,
        tests_failover=undo is not None,
        has_set_duration="lasts" in table or "lasts" in shared,
    )


def _is_usable_string(value: object) -> bool:
    """Return whether a value is a string that is not blank and has no null character."""
    return isinstance(value, str) and bool(value.strip()) and "\0" not in value


async def run_command(command: str, seconds: float, variables: Mapping[str, str]) -> str:
    """Run a shell command with `variables` set, and return the last line of its output.

    It is killed after `seconds`. Raises FaultError then, or if it fails.

    The command runs in its own session, so that Ctrl-C does not interrupt the undoing of a fault.
    Its output goes to a file, because a pipe would stay open as long as any node that the command
    started.
    """
    environment = {name: each for name, each in os.environ.items() if name != PASSWORD}
    environment |= {name: _for_the_system(text) for name, text in variables.items()}
    with TemporaryFile() as output:
        try:
            process = await asyncio.create_subprocess_shell(
                _for_the_system(command),
                env=environment,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        except OSError as error:
            raise FaultError(f"no shell ({error.strerror})") from None
        try:
            code = await asyncio.wait_for(process.wait(), seconds)
        except TimeoutError:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
            raise FaultError(f"it did not finish within {seconds:g} s") from None
        output.seek(max(0, output.seek(0, os.SEEK_END) - 4096))
        last = safe_text(output.read()).strip().splitlines()[-1:]
    if code:
        raise FaultError(f"exit code {code}", *last)
    return "".join(last).strip()


def _for_the_system(text: str) -> str:
    """Return a text that a process can be given: as UTF-8, if the locale cannot encode it."""
    try:
        os.fsencode(text)
    except UnicodeEncodeError:
        return os.fsdecode(text.encode())
    return text


# A run


class Faults:
    """Runs the faults of a plan, and notes them in the history.

    Commands and their output may hold secrets, so neither goes into the history.
    """

    def __init__(
        self, plan: FaultPlan, client: TopicClient, complain: Callable[[str], None]
    ) -> None:
        self._plan, self._client, self._complain = plan, client, complain
        self.done: Counter[str] = Counter()
        """How often each fault was injected successfully."""
        self._done_at: dict[tuple[str, str], float] = {}
        """When the command `do` ended, for each fault that is on, by its name and its node."""
        self._failed: dict[str, str] = {}
        """The latest error of each fault that has failed."""
        self._last_ranges: list[int] = []
        self._turns = 0
        self._errors: dict[tuple[str, str], list[str]] = {
            (fault.name, node): []
            for fault in plan.faults
            if fault.hits_each_node
            for node in fault.nodes
        }
        """Each pair of a fault and a node that has yet to happen, with the errors of its tries."""
        self._failovers: dict[tuple[str, str], str] = {}
        """For each such pair that should show a failover, why it has not; empty once it has."""
        self.now = ""
        """The fault that is currently in effect; empty if there is none."""
        self.left = ""
        """A message about the fault that could not be undone; empty if there is none."""

    @property
    def problems(self) -> Iterator[str]:
        """Yield a message for each fault that could not be undone or that always failed."""
        if self.left:
            yield self.left
        for name, why in self._failed.items():
            if not self.done[name]:
                yield f"the fault {name} failed each time ({why}): try its command by hand"

    @property
    def witnesses(self) -> dict[str, str]:
        """Return what, other than the clients' calls, has confirmed the faults with each name."""
        if self._plan.witness:
            return dict.fromkeys(self.done, self._plan.witness)
        found = {}
        # The newest range has this number if every split and merge has happened.
        newest = sum(created * self.done[name] for name, created in NEW_RANGES.items())
        if newest and newest in self._last_ranges:
            found = dict.fromkeys(NEW_RANGES, "the topic's ranges")
        return found | {fault.name: "`verify`" for fault in self._plan.faults if fault.verify}

    @property
    def untried_names(self) -> list[str]:
        """Return the names of the faults that were never attempted."""
        names = dict.fromkeys(each.name for each in self._plan.faults)
        return [each for each in names if not self.done[each] and each not in self._failed]

    @property
    def is_round_over(self) -> bool:
        """Whether every fault has had its turn on each of its nodes, including its undo."""
        has_tries_left = any(len(errors) < DO_TRIES for errors in self._errors.values())
        return self._turns >= sum(fault.turns for fault in self._plan.faults) and not has_tries_left

    @property
    def omissions(self) -> Iterator[Untested]:
        """Yield the nodes that a fault has missed, and the failovers that it has not caused."""
        for (name, node), errors in self._errors.items():
            if self.done[name]:  # Otherwise the whole fault is reported.
                why = f"it failed there: {errors[-1]}" if errors else "no turn came before the end"
                # A built-in fault fails only if the cluster or the user's node is unwell.
                yield Untested(f"{name} on {node}", why, is_optional=not self._plan.witness)
        if not self._plan.witness:
            for fault in self._plan.faults:
                yield from self._spared_by(fault)
        for (name, node), why in self._failovers.items():
            if why:
                yield Untested(f"a failover during {name} on {node}", why, is_optional=True)

    def _spared_by(self, fault: LiveFault) -> Iterator[Untested]:
        """Yield the nodes that the user's file does not give to a fault."""
        for node in self._plan.nodes:
            if node not in fault.nodes:
                why = "not among the fault's `nodes`"
                yield Untested(f"{fault.name} on {node}", why, is_optional=True)
        # Nothing says which address has which name, so the rest can only be counted.
        named, total = len({*self._plan.nodes, *fault.nodes}), len(self._client.nodes.in_use)
        if named < total:
            why = f"the fault file names {named} of {total} nodes for it"
            yield Untested(f"{fault.name} on the other nodes", why, is_optional=True)

    async def run(self, seed: int, seconds: float, stop: asyncio.Event, patience: float) -> None:
        """Inject the plan's faults one after another, until `stop` is set or an undo fails.

        `patience` is how long a fault may wait for writes to resume; 0 in a run of fixed length.
        """
        recorder = self._client.recorder
        while self._plan.awaits_record and not recorder.acknowledged_writes:
            if recorder.elapsed > FIRST_RECORD_SECONDS or await wait_for_event(stop, POLL_SECONDS):
                break
        for number, turn in enumerate(
            schedule_faults(self._plan, seed, may_end_early=not patience)
        ):
            # The first fault comes early enough even for a short run.
            delay = turn.after if number else min(turn.after, seconds / 3)
            if await wait_for_event(stop, delay):
                return
            error = await self._inject(turn, stop, patience)
            self._turns += 1
            pair = turn.fault.name, turn.node
            if not error:
                self._errors.pop(pair, None)
            elif pair in self._errors:
                self._errors[pair].append(error)
            if self.left:
                return

    async def _inject(self, turn: ScheduledFault, stop: asyncio.Event, patience: float) -> str:
        """Inject one fault, let it last, and undo it; return its error, or an empty string."""
        fault, variables = turn.fault, {"NODE": turn.node, "TOPIC": self._client.topic}
        if fault.needs_range:
            ranges = await self._active_ranges()
            if not 0 < len(ranges) < MOST_RANGES:
                self._failed[fault.name] = f"the cluster names {len(ranges)} active ranges"
                return self._failed[fault.name]
            variables["RANGE"] = str(ranges[0])
        needs_evidence = fault.undo and not (fault.verify or self._plan.witness)
        probes = await NodeProbes.before_fault(self._client.nodes.in_use if needs_evidence else ())
        error = ""
        try:
            if not (error := await self.begin(fault, variables)):
                probes.start()
                await self._let_last(turn, stop, patience)
        finally:  # also after a failure, since a command may fail when half of its work is done
            await self.end(fault, variables, error, probes.stop())
        return error

    async def _let_last(self, turn: ScheduledFault, stop: asyncio.Event, patience: float) -> None:
        """Wait until a fault may be undone, and note whether writes have resumed by then."""
        fault, recorder = turn.fault, self._client.recorder
        pair = fault.name, turn.node
        await wait_for_event(stop, turn.lasts if fault.undo else 0)
        is_single_node = (
            len(self._client.nodes.in_use) == len({*self._plan.nodes, *fault.nodes}) == 1
        )
        if not fault.tests_failover or is_single_node:
            return
        since = self._done_at[pair]
        why = "writes had not resumed at its end: set neither --seconds nor `lasts`"
        if patience and not fault.has_set_duration:
            why = f"writes did not resume within {patience:g} s: --patience can wait longer"
            deadline = recorder.elapsed + patience
            while recorder.elapsed < deadline and not recorder.have_writes_resumed(since):
                if await wait_for_event(stop, POLL_SECONDS):
                    why = "the run ended before writes had resumed"
                    break
        if recorder.have_writes_resumed(since):
            self._failovers[pair] = ""
        else:
            self._failovers.setdefault(pair, why)

    async def begin(self, fault: LiveFault, variables: Mapping[str, str]) -> str:
        """Note a fault in the history and start it; return its error, or an empty string."""
        self.now = f"{fault.name} {variables['NODE']}"
        self._client.recorder.write_event(**_history_fields(fault, variables), phase="begin")
        self._client.recorder.flush()  # if this process is killed, the history names the fault
        error = await self._run_action(fault.do, variables, self.now)
        self._done_at[fault.name, variables["NODE"]] = self._client.recorder.elapsed
        if fault.verify and not error:
            error = await self._run_action(fault.verify, variables, f"`verify` of {self.now}")
            error = error and f"verify: {error}"
        if error:
            self._failed[fault.name] = error
        else:
            self.done[fault.name] += 1
        return error

    async def end(
        self,
        fault: LiveFault,
        variables: Mapping[str, str],
        error: str = "",
        stopped: Sequence[str] = (),
    ) -> None:
        """Undo a fault, and note its end in the history.

        `error` is what `begin` returned, and `stopped` are the nodes that stopped answering.
        """
        fields = _history_fields(fault, variables)
        if stopped:
            fields["stopped"] = list(stopped)
        self.now = f"{fault.name} {variables['NODE']}"
        done_at = self._done_at.pop((fault.name, variables["NODE"]), None)
        if done_at is not None:
            fields["done_time"] = round(done_at * 1000, 2)
        if fault.undo:
            fields["undo_time"] = round(self._client.recorder.elapsed * 1000, 2)
        if undo_error := await self._undo(fault, variables):
            said = f"{self.now} could not be undone ({undo_error}): undo it by hand"
            self.left = "; ".join(filter(None, [self.left, said]))
        self.now = ""
        if error or undo_error:
            fields["error"] = "; ".join(filter(None, [error, undo_error and f"undo: {undo_error}"]))
        self._client.recorder.write_event(**fields, phase="end")

    async def ineffective_names(self) -> list[str]:
        """Return the splits and merges whose commands succeeded, if the topic has no new range."""
        names = [name for name in NEW_RANGES if self.done[name]]
        if not names:
            return []
        # A node may be slow to learn of a split, so one answer is not enough.
        for number in range(RANGE_TRIES):
            await asyncio.sleep(number / 10)
            self._last_ranges = await self._active_ranges()
            if self._last_ranges != [0]:
                return []
        return names

    async def _active_ranges(self) -> list[int]:
        """Return the topic's active ranges, or an empty list if several attempts fail.

        The previous fault may have left a node unable to answer.
        """
        for number in range(RANGE_TRIES):
            await asyncio.sleep(number / 20)
            with suppress(CallError):
                if ranges := await self._client.active_ranges():
                    return ranges
        return []

    async def _undo(self, fault: LiveFault, variables: Mapping[str, str]) -> str:
        """Try several times to undo a fault; return the last error, or an empty string."""
        if fault.undo is None:
            return ""
        error = ""
        for number in range(UNDO_TRIES):
            await asyncio.sleep(number / 2)
            error = await self._run_action(fault.undo, variables, f"the undo of {self.now}")
            if not error:
                break
        return error

    async def _run_action(self, action: Action, variables: Mapping[str, str], what: str) -> str:
        """Run a fault's action. If it fails, report that and return the reason, else return ""."""
        try:
            await action(variables)
        except FaultError as error:
            said = (self._client.nodes.access.redact(each) for each in error.args)
            self._complain(": ".join([f"{what} failed", *said]))
            return str(error.args[0])
        return ""


def _history_fields(fault: LiveFault, variables: Mapping[str, str]) -> dict[str, object]:
    """Return the fields with which the history names a fault and its target."""
    about: dict[str, object] = {"fault": fault.name, "node": variables["NODE"]}
    return about | ({"range": int(variables["RANGE"])} if "RANGE" in variables else {})
