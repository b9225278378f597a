"""Takes a step of the machine, and records its calls of rules as the events that contracts judge.

For the time of the step, `state.rules` is a `Tap`. A call of a frontend becomes an `Event`. What
happens to the disks or the control plane between two such calls becomes an `OuterEvent`.
"""

from collections.abc import Callable, Iterator, Mapping
from copy import copy
from dataclasses import fields
from functools import cache, partial
from inspect import signature
from types import GeneratorType
from typing import Any, NamedTuple, Self

from malachi_model.checker.calls.event_recorder import (
    OK,
    AnyEvent,
    OuterEvent,
    Recorder,
)
from malachi_model.checker.calls.events import RULE_OF
from malachi_model.checker.invariants.run_history import Instant
from malachi_model.checker.invariants.subjects import commands_in, is_unanswered
from malachi_model.checker.rules.rules import COMPOSITE, RAFT
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, Step
from malachi_model.reference.store import NO_QUORUM, Latch, Log
from malachi_model.spec.truth import Asking
from malachi_model.spec.vocabulary import Broker, Dispatch, SegmentId

RECORDED = frozenset({*RULE_OF.values(), *COMPOSITE} - {"metadata"})
"""`metadata` has no contract, and is called all the time."""
LAZY = frozenset({GeneratorType, map, filter, zip})


class Happened(NamedTuple):
    """An event, with the control plane and the disks around it."""

    event: AnyEvent
    before: Instant
    after: Instant


class Tapped(NamedTuple):
    """What a step has done."""

    after: State | None
    """None if it is disabled."""
    events: list[Happened]


def tapped(state: State, step: Step) -> Tapped:
    """Take a step. The state after it has the plain rules again."""
    before, tap = copy(tappable(state)), Tap(state.rules)
    before.rules = tap
    after = actions.take(before, step)
    if after is None:
        return Tapped(None, [])
    after.rules = state.rules
    return Tapped(after, tap.finish())


class _Tappable(State):
    """A state that lets a tap see the copy which its step changes."""

    def begin(self, step: Step) -> Self:
        after, tap = super().begin(step), self.rules
        if isinstance(tap, Tap) and not tap.attach(after):
            after.rules = tap.rules  # an action tries out further steps, which do not happen
        return after

    def __copy__(self) -> Self:
        return _copy_as(type(self), self)  # type: ignore[return-value] # it has that class


def tappable(state: State) -> State:
    """Return the same state in the class that `tapped` needs, which is quick to copy."""
    kind: Any = type(state)
    return state if isinstance(state, _Tappable) else _copy_as(_class_for(kind), state)


@cache
def _class_for(kind: type[State]) -> type[State]:
    bases = (_Tappable,) if kind is State else (_Tappable, kind)
    known = {"stands_for": kind, "__dataclass_fields__": kind.__dataclass_fields__}
    return type("State", bases, known)


@cache
def _fields_of(kind: type[State]) -> tuple[str, ...]:
    return tuple(it.name for it in fields(kind) if it.name != "step")


def _copy_as(kind: Any, state: State) -> State:  # noqa: ANN401 - any class of states
    other: State = object.__new__(kind)
    for name in _fields_of(kind):
        setattr(other, name, getattr(state, name))
    if hasattr(state, "step"):
        other.step = state.step
    return other


class Tap:
    """Stands for the rules within one step."""

    def __init__(self, rules: Any) -> None:  # noqa: ANN401 - the models define `Rules`
        self.rules = rules
        self._state: Any = None
        self._events: list[Happened] = []
        self._is_in_call = False
        self._stored: list[tuple[Log, OuterEvent]] = []
        """The logs that a store's rules have returned, each with its event if it is kept."""
        self._commanded: OuterEvent | None = None
        self._decided: list[OuterEvent] = []
        """The coordinator's decisions, which are judged once their commands are sent."""

    def attach(self, state: State) -> bool:
        """Take the state that the step changes. Return False if there is one already."""
        if self._state is not None:
            return False
        self._state, self._moment = state, Instant(state.control, state.disks)
        return True

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 - any rule
        if name in RECORDED and not self._is_in_call:
            return partial(self._call, name)
        if name in _NOTES and not self._is_in_call:
            return partial(self._decide, name)
        return getattr(self.rules, name)

    def finish(self) -> list[Happened]:
        """Return the events of the step."""
        self._catch_up()
        heals = [it for it in self._events if it.event.call.startswith("apply_heal")]
        replies = (reply for it in heals for _, reply in commands_in(it.event))
        reply = next(filter(is_unanswered, replies), OK)
        for decision in self._decided if heals else ():
            event = decision._replace(reply=reply)
            self._events.append(Happened(event, heals[0].before, heals[-1].after))
        return self._events

    def _call(self, name: str, *given: object, **named: object) -> object:
        before = self._catch_up()
        recorder = Recorder(self.rules, self._state.step.frontend)
        self._is_in_call = True
        try:
            result = getattr(recorder, name)(*_arguments(name, given, named))
        finally:
            self._is_in_call = False
        self._moment = Instant(self._state.control, self._state.disks)
        self._events += (Happened(it, before, self._moment) for it in recorder.events)
        return result

    def _decide(self, name: str, *given: object, **named: object) -> object:
        self._catch_up()
        given = _arguments(name, given, named)
        result = getattr(self.rules, name)(*given)
        _NOTES[name](self, result, *given)
        return result

    def _catch_up(self) -> Instant:
        """Add the events for what has changed since the last one, and return how things stand."""
        state, old = self._state, self._moment
        if state.control is old.plane and state.disks is old.copies:
            return old
        now = self._moment = Instant(state.control, state.disks)
        between = old
        for segment_id, broker, log in _changed_copies(old.copies, now.copies):
            copies = {**between.copies.get(segment_id, {}), broker: log}
            kept = {name: it for name, it in copies.items() if it is not None}
            before, between = between, Instant(old.plane, {**between.copies, segment_id: kept})
            other = OuterEvent("store_copy" if log else "store_drop", {"log": log})
            event = next((event for made, event in self._stored if made is log), other)
            event = event._replace(args={"segment": segment_id, "broker": broker, **event.args})
            self._events.append(Happened(event, before, between))
        if self._commanded and now.plane is not old.plane:
            self._events.append(Happened(self._commanded, between, now))
        self._stored, self._commanded = [], None
        return now

    # The rules of stores, of the control plane and of coordinators. Each gets the result first.

    def _appended(self, result: Any, log: Log, records: object) -> None:  # noqa: ANN401 - see `Rules`
        args = {"records": records, "base_offset": log.start, "is_planned": True}
        for batch in (it for it in self._state.step.arguments if isinstance(it, Dispatch)):
            copies = self._state.copies(batch.segment_id)
            fenced = sum(it in copies and copies[it].fenced for it in batch.replica_set[1:])
            if not RAFT.is_quorum(len(batch.replica_set) - fenced, batch.replica_set):
                args["answer"] = NO_QUORUM
        self._stored.append((result[0], OuterEvent("store_append", args, result[1])))

    def _fenced(self, result: Any, log: Log) -> None:  # noqa: ANN401 - as above
        event = OuterEvent("store_fence", {"start_offset": log.start}, Latch(*result[1:]))
        self._stored.append((result[0], event))

    def _applied(self, result: Any, _view: object, command: object) -> None:  # noqa: ANN401 - as above
        self._commanded = OuterEvent("authority_command", {"command": command}, result[1])

    def _failed_over(self, _plan: object, *given: Any) -> None:  # noqa: ANN401 - as above
        for segment_id, heard in sorted(given[2].items()):
            ends = tuple((it.broker, it.end_offset) for it in heard)
            asking = Asking(segment_id, tuple(dict(ends)), (), ends)
            args = {"segment": segment_id, "asking": asking}
            self._decided.append(OuterEvent("failover_plan", args))

    def _adopted(self, plan: object, *given: Any) -> None:  # noqa: ANN401 - as above
        for segment_id, end, _ in given[1] if plan else ():
            args = {"segment": segment_id, "end_offset": end}
            self._decided.append(OuterEvent("orphaned_fence_plan", args))


_NOTES: Mapping[str, Callable[..., None]] = {
    "append": Tap._appended,  # noqa: SLF001 - its own table
    "fence": Tap._fenced,  # noqa: SLF001 - as above
    "command": Tap._applied,  # noqa: SLF001 - as above
    "failover_plan": Tap._failed_over,  # noqa: SLF001 - as above
    "orphaned_fence_plan": Tap._adopted,  # noqa: SLF001 - as above
}


def _arguments(name: str, given: tuple[Any, ...], named: Mapping[str, object]) -> Any:  # noqa: ANN401 - of any rule
    """Return the arguments of a call by position, in a form that both rule and event can read."""
    if named:
        given = signature(getattr(RAFT, name)).bind(*given, **named).args
    return [tuple(it) if type(it) in LAZY else it for it in given]


Disks = Mapping[SegmentId, Mapping[Broker, Log]]


def _changed_copies(old: Disks, new: Disks) -> Iterator[tuple[SegmentId, Broker, Log | None]]:
    for segment_id in sorted({*old, *new}) if old is not new else ():
        had, has = old.get(segment_id, {}), new.get(segment_id, {})
        for broker in sorted({*had, *has}) if had is not has else ():
            if had.get(broker) is not has.get(broker):
                yield segment_id, broker, has.get(broker)
