"""Takes the steps of one run of a scenario, and checks that each has its effect.

A real cluster needs time, so most steps are retried by `_retry`. Each attempt returns a
*complaint*, such as "the active ranges are [0]", or an empty string once the step has had its
effect. If the time runs out, the last complaint is reported.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from io import BytesIO
from itertools import count
from time import time
from typing import Any, NamedTuple

from malachi_model.extensions.observe.live.clients import TopicClient, TopicReader
from malachi_model.extensions.observe.live.clock import monotonic, wait_for_event
from malachi_model.extensions.observe.live.connections import (
    BUSY,
    RETRY_SECONDS,
    CallError,
    Connection,
    LiveNode,
    RefusedError,
)
from malachi_model.extensions.observe.live.fault_commands import (
    NEW_RANGES,
    FaultError,
    FaultPlan,
    Faults,
    LiveFault,
)
from malachi_model.extensions.observe.live.frames import ApiKey
from malachi_model.extensions.observe.live.history_recorder import HistoryRecorder, safe_text
from malachi_model.extensions.observe.live.live_run import LiveSettings, Watcher
from malachi_model.extensions.observe.live.scenarios import steps
from malachi_model.extensions.observe.live.scenarios.steps import AnyStep, Target, describe_step
from malachi_model.extensions.observe.live.workload import LARGEST_PAGE

PAUSE = 0.1
"""The seconds between two attempts of a step."""
PRODUCERS_PER_KEY = 12
"""So many producers make up the load on a key, so that some append is always under way."""


class StepError(Exception):
    """Raised when a step does not have its effect. `call` is its last call's error, if any."""

    def __init__(self, why: str, call: CallError | None = None) -> None:
        super().__init__(why)
        self.call = call

    @property
    def is_refusal(self) -> bool:
        """Whether a node answered the call with an error: it was reached, and let the client in."""
        errors = (self.call, self.call and self.call.__cause__)
        return any(isinstance(each, RefusedError) and each.word not in BUSY for each in errors)


class TakenStep(NamedTuple):
    """A step that has begun, with its number in the file and the second at which it began."""

    number: int
    seconds: float
    text: str


@dataclass(slots=True)
class Course:
    """How one run of a scenario went, apart from its history."""

    taken: list[TakenStep] = field(default_factory=list)
    unconfirmed: set[str] = field(default_factory=set)
    """The faults for which the exit code of their command is the only evidence."""
    failure: str = ""
    """The step that did not have its effect, and why. It ended the run."""
    symptom: str = ""
    """The step that the cluster kept refusing, which shows the bug. It ended the run."""
    lateness: str = ""
    """The first step that ended too late to provoke the bug for certain."""


class ActiveFault(NamedTuple):
    """A fault that is on, with the variables that its commands get."""

    fault: LiveFault
    target: Target
    variables: dict[str, str]


class Player:
    """Plays the trial or the control of a scenario on a new topic."""

    def __init__(
        self,
        client: TopicClient,
        nodes: Sequence[LiveNode],
        settings: LiveSettings,
        watcher: Watcher,
    ) -> None:
        self._client, self._nodes, self._settings, self._watcher = client, nodes, settings, watcher
        self._plan = settings.plan or FaultPlan((), (), 0, 0)
        self.faults = Faults(self._plan, client, watcher.complain)
        self.course = Course()
        self._readers: dict[str, TopicReader] = {}
        self._reads_left: Counter[str] = Counter()
        """How many read steps each reader still has. Its last one reads to the end."""
        self._expected_values: set[str] = set()
        """The acknowledged values that have not expired."""
        self._primary: int | None = None
        """The index of the primary's node, as it was when a step first named a role."""
        self._active: list[ActiveFault] = []
        self._starting: list[LiveNode] = []
        """The nodes whose fault is undone, and for whose answer no step has waited yet."""
        self._load_numbers = count(1)
        self._command: asyncio.Task[None] | None = None
        """The latest command of a fault. An interrupt lets it end, so that it can be undone."""

    async def play(self, numbered: Sequence[tuple[int, AnyStep]], heading: str) -> None:
        """Take the steps in order, until one fails. The caller must then call `undo_faults`."""
        recorder, quiet_ended = self._client.recorder, monotonic()
        self._reads_left.update(one.read for _, one in numbered if isinstance(one, steps.ReadStep))
        for number, step in numbered:
            text = describe_step(step)
            self.course.taken.append(TakenStep(number, recorder.elapsed, text))
            self._watcher.show(f"{heading}, step {number}: {text}")
            try:
                await self._take(step)
            except StepError as error:
                said = f"step {number} ({text}) {error}"
                if error.is_refusal and getattr(step, "shows", False):
                    self.course.symptom = said
                else:
                    self.course.failure = said
                return
            took = monotonic() - quiet_ended
            if step.within is not None and took > step.within and not self.course.lateness:
                said = (
                    f"ended {took:.1f} s after the last quiet period, not within {step.within:g} s"
                )
                self.course.lateness = f"step {number} ({text}) {said}"
            if isinstance(step, steps.QuietStep):
                quiet_ended = monotonic()
        try:
            await self._check_new_ranges([step for _, step in numbered])
        except StepError as error:
            self.course.failure = f"the check of the splits and merges {error}"

    async def undo_faults(self) -> None:
        """Let a command that is under way end, and undo the faults that are on, the last first."""
        if self._command is not None:
            await asyncio.wait([self._command])
        while self._active:
            fault, _, variables = self._active.pop()
            await self.faults.end(fault, variables)

    async def wait_for_nodes(self) -> None:
        """Give each node time to answer again: an `undo` may end before its node has started."""
        for each in self._nodes:
            with suppress(StepError):  # the next run reports it, if there is one
                await self._connect(each)

    async def _take(self, step: AnyStep) -> None:
        """Take one step. Raises StepError."""
        index = await self._index_of(step.node)
        self._client.nodes.chosen = self._nodes[index]
        match step:
            case steps.ProduceStep():
                await self._produce(step)
            case steps.ReadStep():
                await self._read(step.read)
            case steps.QuietStep():
                await asyncio.sleep(step.quiet)
            case steps.FaultStep():
                await self._inject(step, index)
            case steps.UndoStep():
                await self._undo(step, self._nodes[index])
            case steps.RangesStep():
                await self._wait_for_ranges(sorted(step.ranges))
            case steps.ExpiredStep():
                await self._wait_for_expiry()

    async def _retry(self, attempt: Callable[[], Awaitable[str]], extra: float = 0) -> None:
        """Repeat an attempt until it returns no complaint. Raises StepError when patience ends.

        A node that is starting may use up the logins of a minute, so that limit is waited out once.
        """
        seconds, nodes = self._settings.patience + extra, self._client.nodes
        deadline, has_waited = monotonic() + seconds, False
        while True:
            failed = None
            try:
                if not (why := await attempt()):
                    return
            except CallError as error:
                why, failed = safe_text(self._redact(str(error))), error
            if monotonic() > deadline:
                login_at = max(each.next_login_at for each in nodes.known.values())
                if has_waited or login_at <= monotonic() + RETRY_SECONDS:
                    raise StepError(f"fails for {seconds:g} s: {why}", failed)
                deadline, has_waited = login_at + seconds, True
            await asyncio.sleep(PAUSE)

    # Nodes

    async def _index_of(self, target: Target) -> int:
        """Return the index of a step's node. The followers are the nodes besides the primary."""
        if isinstance(target, int):
            return target - 1
        if self._primary is None:
            await self._retry(self._find_primary)
        assert self._primary is not None, "it was found"
        if target == steps.PRIMARY:
            return self._primary
        followers = [at for at in range(len(self._nodes)) if at != self._primary]
        return followers[steps.rank_among_others(target) - 1]

    async def _find_primary(self) -> str:
        """Ask the user's command, or else the cluster, for the first active range's primary."""
        client, plan = self._client, self._plan
        if not (ranges := await client.active_ranges()):
            return "the topic has no active range"
        if plan.find_primary is None:
            primary = await client.primary_of(ranges[0])
            if primary not in self._nodes:
                if primary is None:
                    return "the range has no primary"
                return f"the primary, {primary.name}, is at no given address: see --map"
            self._primary = self._nodes.index(primary)
            return ""
        variables = {"NODE": plan.nodes[0], "TOPIC": client.topic, "RANGE": str(ranges[0])}
        try:
            name = await plan.find_primary(variables)
        except FaultError as error:
            self._watcher.complain(": ".join(["`primary` failed", *map(self._redact, error.args)]))
            raise StepError(
                f"has no node: the command `primary` failed ({error.args[0]})"
            ) from None
        if name not in plan.nodes:
            self._watcher.complain(f"`primary` printed {self._redact(name)!r}")
            raise StepError("has no node: the command `primary` printed no name of `nodes`")
        self._primary = plan.nodes.index(name)
        return ""

    def _redact(self, text: str) -> str:
        return self._client.nodes.access.redact(text)

    # Client calls

    async def _produce(self, step: steps.ProduceStep) -> None:
        """Send a batch until it is acknowledged, or until it is in doubt. Raises StepError."""
        headers = [{"name": b"padding", "value": bytes(step.padding)}] if step.padding else []
        common = {"key": step.key.encode(), "timestamp": int(time() * 1000), "headers": headers}
        records = [{"value": each.encode(), **common} for each in step.produce]

        async def send() -> str:
            """Send the batch once. One that was certainly not stored has to be sent again."""
            ended = self._client.recorder.ended
            unknown_before = ended["lost"]
            try:
                await self._client.produce("producer", records)
            except CallError:
                if step.unacknowledged and ended["lost"] > unknown_before:
                    return ""
                raise
            if step.unacknowledged:
                raise StepError("is acknowledged, but should find no majority")
            self._expected_values.update(step.produce)
            return ""

        await self._retry(send)

    @asynccontextmanager
    async def _under_load(self, keys: Sequence[str]) -> AsyncIterator[None]:
        """Keep appends with these keys under way during a block. Raises StepError.

        The block begins once a record is acknowledged, so the producers have open streams.
        """
        begun, stop = asyncio.Event(), asyncio.Event()
        producers = [
            asyncio.create_task(self._keep_producing(f"load {number}", key, begun, stop))
            for number, key in enumerate([*keys] * PRODUCERS_PER_KEY, 1)
        ]
        try:
            if keys and not await wait_for_event(begun, self._settings.patience):
                raise StepError("has no load, since none of its records is acknowledged")
            yield
            stop.set()
            await asyncio.gather(*producers)
        finally:
            for producer in producers:
                producer.cancel()

    async def _keep_producing(
        self, name: str, key: str, begun: asyncio.Event, stop: asyncio.Event
    ) -> None:
        """Send one new record after the other, each of them once, until `stop` is set."""
        common = {"key": key.encode(), "timestamp": int(time() * 1000), "headers": []}
        while not stop.is_set():
            value = f"load record {next(self._load_numbers)}"
            try:
                await self._client.produce(name, [{"value": value.encode(), **common}])
            except CallError:
                await asyncio.sleep(PAUSE)
            else:
                self._expected_values.add(value)
                begun.set()

    async def _read(self, name: str) -> None:
        """Let a reader catch up. Its last read is final: what it lacks by then is lost."""
        reader = self._readers.setdefault(name, self._client.new_reader(name))
        self._reads_left[name] -= 1

        async def catch_up() -> str:
            """Read one page, and say how many records the reader still lacks."""
            await reader.read(LARGEST_PAGE)
            lacking = len(self._expected_values - reader.got)
            return f"it lacks {lacking} of the acknowledged records" if lacking else ""

        async def read_final_page() -> str:
            """Read one page of the final reading, which an empty page ends."""
            before = len(reader.got)
            await reader.read(LARGEST_PAGE, is_final=True)
            return "" if len(reader.got) == before else "the pages do not end"

        try:
            await self._retry(catch_up)
        except StepError as error:
            # If the last read merely lacks records, go on: the history will show them as lost.
            if error.call or self._reads_left[name]:
                raise
        if not self._reads_left[name]:
            await self._retry(read_final_page)

    async def _wait_for_ranges(self, wanted: list[int]) -> None:
        """Wait until exactly these ranges are active. Raises StepError."""

        async def compare() -> str:
            """Name the active ranges, unless they are the wanted ones."""
            active = await self._client.active_ranges()
            return "" if active == wanted else f"the active ranges are {active}"

        await self._retry(compare)

    async def _check_new_ranges(self, taken: Sequence[AnyStep]) -> None:
        """Wait until the ranges show every split and merge. Raises StepError.

        A command may succeed and do nothing. This is checked only after the last step, because a
        scenario may depend on a node that has not yet learned of a split.
        """
        faults = [it for it in taken if isinstance(it, steps.FaultStep) and it.fault in NEW_RANGES]
        newest = sum(NEW_RANGES[step.fault] for step in faults)
        retired = {step.range for step in faults}

        async def compare() -> str:
            """Name the active ranges, unless they are what those faults can leave."""
            active = await self._client.active_ranges()
            if max(active, default=0) >= newest and retired.isdisjoint(active):
                return ""
            return f"one had no effect, since the active ranges are {active}"

        if faults:
            await self._retry(compare)

    async def _wait_for_expiry(self) -> None:
        """Wait until a new reader gets no record. Raises StepError.

        The history omits these readers, since what they lack is meant to be gone.
        """
        unrecorded = HistoryRecorder(BytesIO(), self._client.topic, 0, self._redact)
        client = type(self._client)(self._client.nodes, unrecorded)

        async def probe() -> str:
            """Let a new reader read the first page."""
            reader = client.new_reader("probe")
            await reader.read(1)
            return "a new reader still gets records" if reader.got else ""

        await self._retry(probe, self._settings.retention or 0)
        self._expected_values.clear()

    # Faults

    async def _run_command(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a fault's commands to their end, even if the run is interrupted meanwhile."""
        self._command = asyncio.create_task(work)
        await asyncio.shield(self._command)

    async def _inject(self, step: steps.FaultStep, index: int) -> None:
        """Start a fault, and check that its node stops if the step says so. Raises StepError."""
        fault = next(each for each in self._plan.faults if each.name == step.fault)
        variables = {"NODE": (fault.nodes or self._plan.nodes)[index], "TOPIC": self._client.topic}
        variables |= {} if step.range is None else {"RANGE": str(step.range)}
        if any((it.fault, it.variables) == (fault, variables) for it in self._active):
            raise StepError("has no effect: that fault is already active at that node")
        connection = await self._connect(self._nodes[index]) if step.stops else None

        async def begin() -> None:
            """Run `do`. A fault that has no `undo`, or that fails, is ended at once."""
            error = await self.faults.begin(fault, variables)
            if error or fault.undo is None:
                await self.faults.end(fault, variables, error)
            else:
                self._active.append(ActiveFault(fault, step.node, variables))
            if error:
                raise StepError(f"fails: its command did not succeed ({error})")

        async with self._under_load(step.load):
            await self._run_command(begin())
        if connection is not None:
            await self._retry(lambda: _complaint_if_open(connection))
        elif not (fault.verify or fault.name in NEW_RANGES or self._plan.witness):
            self.course.unconfirmed.add(fault.name)

    async def _undo(self, step: steps.UndoStep, node: LiveNode) -> None:
        """End a fault, and wait for its node unless the step says not to. Raises StepError."""
        active = next(
            it for it in self._active if (it.fault.name, it.target) == (step.undo, step.node)
        )
        self._active.remove(active)
        await self._run_command(self.faults.end(active.fault, active.variables))
        if self.faults.left:
            raise StepError("fails: its command did not succeed")
        self._starting.append(node)
        while step.waits and self._starting:
            await self._connect(self._starting.pop())

    async def _connect(self, node: LiveNode) -> Connection:
        """Return a connection on which the node has just answered. Raises StepError."""
        answered: list[Connection] = []

        async def ask() -> str:
            """Ask the node anything."""
            connection = await node.connection("reads")
            await _ping(connection)
            answered.append(connection)
            return ""

        await self._retry(ask)
        return answered[0]


async def _ping(connection: Connection) -> None:
    """Wait for any answer of a node; one of G1 refuses this request. Raises CallError."""
    with suppress(RefusedError):
        await connection.ask(ApiKey.CLUSTER_STATE)


async def _complaint_if_open(connection: Connection) -> str:
    """Return a complaint if a node still answers on a connection from before its fault."""
    try:
        await _ping(connection)
    except CallError:
        return ""
    return "the node still answers, so check the command and the order of `nodes`"
