"""A trace of a world as calls: a recording that can be made again on a broker.

Each step is taken once more while its calls of the reference are heard, and the same calls are
made on a machine of their own, which answers as the reference does. So the recording of a defect
says what a broker without it answers.
"""

import string
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import pairwise, product
from types import CodeType, FrameType
from typing import Any, cast

from malachi_model.checker.cases.faults import Faults
from malachi_model.checker.cases.kinds import Plane
from malachi_model.checker.cases.machine import CALLS as FORMAT_CALLS
from malachi_model.checker.cases.machine import IMPLEMENTATION, Caller, written
from malachi_model.checker.cases.traces import Header
from malachi_model.checker.differences import content_of
from malachi_model.checker.protocol.calls import CALLS, SHORT
from malachi_model.checker.protocol.environment import Fault, Mode
from malachi_model.checker.protocol.forms import PLANE, STATE
from malachi_model.checker.protocol.terms import MalformedError, Term
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.report import Trace
from malachi_model.checker.search.tables import run_rule
from malachi_model.checker.world.behaviours.worlds import is_scripted, mode_of
from malachi_model.reference import store, vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend, Options, PositionFun
from malachi_model.reference.hashing import position_of
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec.commands import Command, CreateTopic, MergeRanges, SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Failed, Planned
from malachi_model.spec.vocabulary import Dispatch, RangeId, Record, Roll, SegmentId, Sequence

UNHEARD = frozenset(
    {
        "active_range_ids",
        "metadata",
        "topic_policy_name",
        "topics_bound_to",
        "open",
        "set_broker_attributes",
        "domain_violations",
        "domain_violations_over",
        "produce",
        "journal",
    }
)
"""Calls that no model makes, or that change nothing which a model goes by."""
FUNCTIONS: Mapping[str, Callable[..., object]] = {
    **{name: call.function for name, call in CALLS.items() if name not in UNHEARD},
    "store_append": store.append,
    "store_force": store.append_past_latch,
    "store_fence": store.fence,
    "authority_command": vnodes.submit,
}
"""By the name of the call, also what others do to the stores and the control plane."""
ALPHABET = string.digits + string.ascii_lowercase
MOST_TRIES = 100_000


def placed_alike(
    records: tuple[Record, ...], place: PositionFun, keyspace_size: int
) -> tuple[Record, ...]:
    """Records that have keys as long as their own, and fall alike."""
    if place is position_of:
        return records
    return tuple(
        replace(one, key=None if one.key is None else key_like(one.key, place, keyspace_size))
        for one in records
    )


@lru_cache(maxsize=1024)
def key_like(key: bytes, place: PositionFun, keyspace_size: int) -> bytes:
    """A key of the same length that falls where this one does; this one where none is found."""
    wanted = place(key, keyspace_size)
    return next((one for one in _keys(key) if position_of(one, keyspace_size) == wanted), key)


def _keys(first: bytes) -> Iterator[bytes]:
    yield first
    for tries, letters in enumerate(product(ALPHABET, repeat=len(first))):
        if tries >= MOST_TRIES:
            return
        yield "".join(letters).encode()


TELLS = "command_fun"
"""The parameter by which the reference takes the way to the control plane."""


@dataclass(slots=True)
class Told:
    """One command, and what became of it."""

    request: Command
    reply: CommandReply | None = None
    applied: View | None = None
    """The control plane after it; none where it was never applied."""


@dataclass(slots=True)
class Heard:
    """One call of a function of the reference."""

    name: str
    args: Mapping[str, object]
    answer: object = None
    told: list[Told] = field(default_factory=list)


class Listener:
    """A profile hook that notes the calls of some functions."""

    def __init__(self, functions: Mapping[str, Callable[..., object]]) -> None:
        self.heard: list[Heard] = []
        self._names = {_code(function): name for name, function in functions.items()}
        self._outer: FrameType | None = None
        self._tell: FrameType | None = None
        self._command: FrameType | None = None

    @contextmanager
    def listening(self) -> Iterator[None]:
        """Note what is called in here."""
        before = sys.getprofile()
        sys.setprofile(self._hook)
        try:
            yield
        finally:
            sys.setprofile(before)

    def _hook(self, frame: FrameType, event: str, answer: object) -> None:
        if event == "call":
            self._called(frame)
        elif event == "return":
            self._answered(frame, answer)

    def _called(self, frame: FrameType) -> None:
        code = frame.f_code
        if self._outer is None:
            if code in self._names:
                self._outer = frame
                self.heard.append(Heard(self._names[code], dict(frame.f_locals)))
        elif self._tell is None:
            if code is _code(self.heard[-1].args.get(TELLS)):
                self._tell = frame
                held = list(frame.f_locals.values())
                self.heard[-1].told.append(Told(held[-1]))
        elif code is _code(vnodes.submit) and self.heard[-1].told[-1].applied is None:
            # In the mode raft the caller's view takes the command too: the first is the plane's.
            self._command = self._command or frame

    def _answered(self, frame: FrameType, answer: object) -> None:
        if frame is self._command:
            self._command = None
            if isinstance(answer, tuple):
                self.heard[-1].told[-1].applied = answer[0]
        elif frame is self._tell:
            self._tell = None
            if isinstance(answer, tuple):
                self.heard[-1].told[-1].reply = answer[1]
        elif frame is self._outer:
            self._outer = None
            self.heard[-1].answer = answer


def _code(function: object) -> CodeType | None:
    """The code that runs when something is called."""
    found = getattr(function, "__func__", function)
    code = getattr(found, "__code__", None)
    return code if isinstance(code, CodeType) else None


QUIET = frozenset({"take_journal", "replay_journal", "drop_stale_active_segments"})
"""What belongs to a refresh: the call `refresh` stands for all of it."""


MOMENTS = frozenset({"fence_sent_at", "sent_at", "sealed_at"})


class RecordingError(MalformedError):
    """A trace that no calls of a broker can bring about."""


@dataclass(frozen=True, slots=True)
class Recorded:
    """The calls of a trace, and what the reference makes of them."""

    caller: Caller
    departs_at: int | None
    """The first step after which the reference is elsewhere than the trace; none where it never
    is. A defect leads it away, and so does what no call brings about."""

    def lines(self) -> list[dict[str, Term]]:
        """The recording, line by line."""
        return written(self.caller.header, self.caller.called)


def calls_of(model: Model, trace: Trace, name: str) -> Recorded:
    """The calls that a trace makes, made on the reference.

    Of the two ways in which commands travel, it is the one that leads the reference furthest along
    the trace. Raises RecordingError for a world that calls cannot begin in.
    """
    if not list(fronts(trace.initial)) or not list(views(trace.initial)):
        raise RecordingError("this world has no frontends that could be called")
    if is_scripted(model.name):
        raise RecordingError(
            "a recording has one log for each segment, and a script one for each copy"
        )
    modes: tuple[Mode, ...] = ("authoritative", "raft")
    if mode_of(model.name) == "raft":  # where both lead as far, the first is taken
        modes = modes[::-1]
    made = [Recording(model, trace, mode, name).made() for mode in modes]
    return max(made, key=lambda one: one.departs_at or len(trace.moves) + 1)


class Recording:
    """Makes the calls of a trace, step by step."""

    def __init__(self, model: Model, trace: Trace, mode: Mode, name: str) -> None:
        self.trace = trace
        self.departs_at: int | None = None
        self.caller = Caller(Header(name, IMPLEMENTATION, Plane(mode)))
        self.steps = {step.name: step for step in model.steps}
        self.states: list[Parts] = [trace.initial, *(move.parts for move in trace.moves)]
        self.clocks = {name: 0 for name, _ in fronts(trace.initial)}
        self.chains = [
            self.chain(self.steps[move.step], before, after)
            for move, (before, after) in zip(trace.moves, pairwise(self.states), strict=True)
        ]
        self.read = [
            each.args["view"] for chain in self.chains for each in chain if each.name == "put_cache"
        ]
        self.snapshots: dict[View, str] = {}
        self.place = next(front for _, front in fronts(trace.initial)).options.position_fun
        topics = merged(next(view for _, view in views(trace.initial))).topics
        self.keyspace_size = min((topic.keyspace_size for topic in topics.values()), default=1)

    def made(self) -> Recorded:
        """Make all the calls."""
        self.begin()
        for number, (before, after) in enumerate(pairwise(self.states), 1):
            self.take(number, before, after)
            if self.departs_at is None and not self.is_at(after):
                self.departs_at = number
        return Recorded(self.caller, self.departs_at)

    def begin(self) -> None:
        """Bring the machine to where the trace begins."""
        first = self.states[0]
        view = next(view for _, view in views(first))
        names = sorted(self.clocks)
        for command in founding(merged(view)):
            self.caller.call_with(names[0], "authority_command", {"command": command})
        if self.shown(self.caller.machine.world.authority) != self.shown(view):
            raise RecordingError("the trace begins with more than topics and ranges")
        for name in names:
            front = first[name]
            assert isinstance(front, Frontend), "a clock belongs to a frontend"
            if opened(front) != front or front.view != view:
                raise RecordingError(f"{name} does not begin as it is opened")
            asked = options(front.options, keeps_journal=front.journal is not None)
            self.caller.call_with(name, "open", asked)
        self.remember(first)

    def take(self, number: int, before: Parts, after: Parts) -> None:
        """Make the calls of one step."""
        step, calls = self.steps[self.trace.moves[number - 1].step], self.chains[number - 1]
        names = [name for name, _ in fronts({part: before[part] for part in step.reads})]
        for each in calls:
            self.make(each, names[0] if names else self.owner(step), step, before)
        for name in names:
            if not calls and before[name] != after[name]:
                self.pass_by(name, before[name], after[name])
        for segment_id in dropped(before, after):
            self.caller.call_with(self.owner(step), "store_drop", {"segment": segment_id})
        self.remember(after)

    def owner(self, step: Step) -> str:
        """The frontend that a message belongs to, by the name of its part; or the first one."""
        owners = [name for part in step.reads for name in self.clocks if part.startswith(name)]
        return owners[0] if owners else min(self.clocks)

    def make(self, heard: Heard, name: str, step: Step, before: Parts) -> None:
        """Make one call."""
        if heard.name in QUIET:
            return
        if heard.name == "put_cache":
            self.refresh(name, heard.args)
            return
        known = FORMAT_CALLS[heard.name].arguments
        given = {SHORT.get(each, each): value for each, value in heard.args.items()}
        args: dict[str, Any] = {each: value for each, value in given.items() if each in known}
        if heard.name in {"store_append", "store_force", "store_fence"}:
            target = message_of(step, before) or self.kept_message(heard.name)
            if target is None:
                # The one log of a recording is the primary's: what others hold is not in it.
                return
            args |= {each: value for each, value in target.items() if each in known}
        if "records" in args:
            args["records"] = placed_alike(args["records"], self.place, self.keyspace_size)
        for moment in ("now", "sealed_at"):
            if isinstance(args.get(moment), int):
                args[moment] += self.clocks[name]
        self.caller.call_with(name, heard.name, args, faults_of(heard.told))

    def kept_message(self, name: str) -> dict[str, Any] | None:
        """The segment that a step reaches in which the batch or the fence was made."""
        last = self.caller.called[-1].reply if self.caller.called else None
        match last:
            case Planned(_, (dispatch,)) if name != "store_fence":
                return target_of(dispatch)
            case Roll() if name == "store_fence":
                return target_of(last)
            case _:
                return None

    def refresh(self, name: str, args: Mapping[str, object]) -> None:
        """Install a control plane that was remembered, or the one that a step has just made."""
        view = cast("View", args["view"])
        if view not in self.snapshots:
            if timeless(self.shown(view)) != timeless(
                self.shown(self.caller.machine.world.authority)
            ):
                raise RecordingError(f"{name} installs what the control plane never was")
            self.snapshot(view)
        given: dict[str, Any] = {"snapshot": self.snapshots[view]}
        if args["unreachable"]:
            given["unreachable"] = tuple(sorted(cast("Iterable[str]", args["unreachable"])))
        self.caller.call_with(name, "refresh", given)

    def pass_by(self, name: str, before: object, after: object) -> None:
        """Let time pass for a frontend whose marks alone have moved, or let it begin anew.

        What else changes a frontend without a call, no broker does, and `departs_at` tells.
        """
        if self.timeless(before) == self.timeless(after):
            self.clocks[name] += 1
        elif isinstance(after, Frontend) and opened(after) == after:
            self.caller.call(name, "restart", {})

    def is_at(self, state: Parts) -> bool:
        """Whether the machine is where the trace is, but for moments."""
        world = self.caller.machine
        return all(
            self.timeless(front) == self.timeless(world.frontends[name])
            for name, front in fronts(state)
        ) and timeless(self.shown(next(view for _, view in views(state)))) == timeless(
            self.shown(world.world.authority)
        )

    def timeless(self, front: object) -> Term:
        """A frontend as a recording shows it, without moments."""
        return timeless(STATE.encode(front))

    def remember(self, state: Parts) -> None:
        """Take a snapshot of a control plane that some refresh installs later."""
        for _, view in views(state):
            if view in self.read and view not in self.snapshots:
                self.snapshot(view)

    def snapshot(self, view: View) -> None:
        """Take a snapshot of the control plane as it is."""
        self.snapshots[view] = f"read {len(self.snapshots) + 1}"
        args: dict[str, Term] = {"name": self.snapshots[view]}
        self.caller.call(min(self.clocks), "snapshot", args)

    def chain(self, step: Step, before: Parts, after: Parts) -> list[Heard]:
        """The calls that a step makes on its way to one of its outcomes."""
        listener = Listener(FUNCTIONS)
        arguments = [before[name] for name in step.reads]
        with listener.listening():
            run_rule(step, arguments)
        chains = list(chained(listener.heard, [value for _, value in fronts(before)]))
        fitting = [one for one in chains if fits(one, before, after)]
        return (fitting or chains or [[]])[0]

    def shown(self, view: View) -> Term:
        """A control plane as a recording shows it."""
        return PLANE.encode(view)


def opened(front: Frontend) -> Frontend:
    """A frontend as it is when it has just been opened."""
    return Frontend(front.options, front.view, journal=None if front.journal is None else ())


def fronts(state: Parts) -> Iterator[tuple[str, Frontend]]:
    """The frontends of a state, by the names of their parts."""
    return ((name, value) for name, value in state.items() if isinstance(value, Frontend))


def views(state: Parts) -> Iterator[tuple[str, View]]:
    """The control plane of a state."""
    return ((name, value) for name, value in state.items() if isinstance(value, View))


def dropped(before: Parts, after: Parts) -> Iterator[SegmentId]:
    """The segments whose logs a step removes, in a world that has one log for each."""
    for name, held in before.items():
        now = after[name]
        if isinstance(held, Map) and isinstance(now, Map) and held != now:
            yield from sorted(
                each for each, log in held.items() if isinstance(log, Log) and each not in now
            )


def chained(heard: Iterable[Heard], begin: list[Frontend]) -> Iterator[list[Heard]]:
    """The calls, cut where a rule begins anew to see another way of ending."""
    chain: list[Heard] = []
    for each in heard:
        is_again = any(one.name == each.name for one in chain)
        if is_again and any(each.args.get("front") is front for front in begin):
            yield chain
            chain = []
        chain.append(each)
    if chain:
        yield chain


def fits(chain: list[Heard], before: Parts, after: Parts) -> bool:
    """Whether a chain of calls leaves the control plane as the step does."""
    applied = [told.applied for each in chain for told in each.told if told.applied is not None]
    held, now = dict(views(before)), dict(views(after))
    return list(now.values())[:1] == (applied[-1:] or list(held.values())[:1])


def faults_of(told: list[Told]) -> Faults:
    """The answers to commands that never came."""
    return tuple(
        Fault("command", at, one.reply, is_applied=one.applied is not None)
        for at, one in enumerate(told)
        if isinstance(one.reply, Failed)
    )


def message_of(step: Step, before: Parts) -> dict[str, Any] | None:
    """Which segment a step brings a batch or a fence to, as a call of the store names it."""
    for value in (each for name in step.reads for each in inside(before[name])):
        if isinstance(value, Dispatch | Roll):
            return target_of(value)
    return None


def target_of(message: Dispatch | Roll) -> dict[str, Any]:
    """Where a batch or a fence goes, as a call of the store names it."""
    if isinstance(message, Dispatch):
        return {"segment": message.segment_id, "base_offset": message.base_offset}
    return {"segment": message.segment_id, "start_offset": message.start_offset}


def inside(value: object) -> Iterator[object]:
    """What a message consists of, itself first. Frontends and views are no messages."""
    if isinstance(value, Frontend | View):
        return
    yield value
    content = content_of(value)
    for each in () if content is None else content.members.values():
        yield from inside(each)


def timeless(term: Term) -> Term:
    """What a recording shows, without the moments in it."""
    match term:
        case dict():
            return {
                key: value is not None if key in MOMENTS else timeless(value)
                for key, value in term.items()
            }
        case ["seal_segment", segment, length, size, _]:
            return ["seal_segment", segment, length, size]
        case list():
            return [timeless(each) for each in term]
        case _:
            return term


def founding(metadata: Metadata) -> Iterator[Command]:
    """Commands that bring about a control plane, as far as topics, ranges and segments tell."""
    for name, topic in sorted(metadata.topics.items()):
        yield CreateTopic(name, topic.keyspace_size.bit_length() - 1)
    made: set[RangeId] = set()
    for range_id, block in sorted(metadata.ranges.items()):
        twin = RangeId(range_id.topic, Sequence(range_id.seq + 1))
        if not block.parents or range_id in made:
            continue
        if twin in metadata.ranges and metadata.ranges[twin].parents == block.parents:
            made.add(twin)
            yield SplitRange(block.parents[-1])
        else:
            yield MergeRanges(*block.parents[-2:])


def options(given: Options, *, keeps_journal: bool) -> Mapping[str, Any]:
    """The arguments with which a frontend is opened."""
    args = {
        "brokers": list(given.brokers),
        "replication_factor": given.replication_factor,
        "segment_max_bytes": given.segment_max_bytes,
        "placement_policy": given.placement_policy,
        "journal": keeps_journal,
        "spread_by": given.spread_by,
        "min_domains": given.min_domains,
        "broker_attributes": given.broker_attributes or None,
    }
    return {name: value for name, value in args.items() if value is not None}
