"""What one step of a world with clients works on, and how acts are declared."""

import re
from collections.abc import Callable, Hashable, Iterable
from typing import Any, Concatenate, ParamSpec, TypeVar

from malachi_model.checker.protocol.rules import NOW, Delivery, Rules
from malachi_model.checker.world.behaviours.parts import place
from malachi_model.checker.world.behaviours.rules import ControlPlane
from malachi_model.checker.world.behaviours.settings import Script
from malachi_model.checker.world.clients.parts import (
    FRONTENDS,
    Disks,
    Exposure,
    History,
    Surroundings,
    Task,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.answers import Answer, Response, Written
from malachi_model.spec.commands import Command, CommitOffset, RegisterSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Failed, Refusal, Unexpected
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, ByteSize, Millis, Offset, Record, SegmentId

SHARED = (*FRONTENDS, "control", "disks", "surroundings", "history")
"""The parts that every step reads and writes."""

Given = ParamSpec("Given")
Function = TypeVar("Function", bound=Callable[..., None])

TASKS: dict[str, Callable[..., None]] = {}
"""Every act and message, by the name of its function."""
PHRASES: dict[str, str] = {}
"""For each act the pattern of the lines that call it."""


def act(phrase: str) -> Callable[[Function], Function]:
    """Let scripts call a function by a phrase, whose groups it is given. `F` is a frontend."""

    def keep(function: Function) -> Function:
        PHRASES[function.__name__] = re.sub(r"\bF\b", "f[12]", phrase)
        return message(function)

    return keep


def message(function: Function) -> Function:
    """Let a function be a later step of an act."""
    assert function.__name__ not in TASKS, "each task has a name of its own"
    TASKS[function.__name__] = function
    return function


class Scene:
    """The parts of a state while one step changes them, and what clients are answered in it."""

    def __init__(
        self, script: Script, rules: Rules, parts: tuple[Any, ...], act: Task, fault: int | None
    ) -> None:
        self.script, self.rules, self.act = script, rules, act
        self.fronts: dict[str, Frontend] = dict(zip(FRONTENDS, parts, strict=False))
        self.control: View = parts[-4]
        self.disks: Disks = parts[-3]
        self.surroundings: Surroundings = parts[-2]
        self.history: History = parts[-1]
        self.name = act.front
        """The frontend that acts."""
        self.chances = 0
        """How often something could have gone wrong so far."""
        self.has_failed = False
        self._fault = fault
        self.scripted = act.fault.split(" and ") if act.fault else []
        """The faults that the script asks for, until they have happened."""
        self.possible: list[str] = []
        self.following: list[Task] = []
        self.answers: list[Answer] = []
        self.phrases: list[str] = []

    @property
    def parts(self) -> tuple[Hashable, ...]:
        """The shared parts as they are now."""
        return (*self.fronts.values(), self.control, self.disks, self.surroundings, self.history)

    @property
    def front(self) -> Frontend:
        """The frontend that acts."""
        return self.fronts[self.name]

    @front.setter
    def front(self, front: Frontend) -> None:
        self.fronts[self.name] = front

    @property
    def now(self) -> Millis:
        """The time."""
        return self.surroundings.now

    def surround(self, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Change the surroundings."""
        self.surroundings = replace(self.surroundings, **changes)

    def then(
        self,
        task: Callable[Concatenate["Scene", Given], None],
        *given: Given.args,
        **_: Given.kwargs,
    ) -> None:
        """Let the act go on with a message; others may come in between."""
        self.following.append(Task(task.__name__, self.name, given))

    def say(self, phrase: str) -> None:
        """Tell the reader of a trace what came of the step."""
        self.phrases.append(phrase)

    def detail(self, phrase: str) -> None:
        """Tell of a message, unless the whole act is one step."""
        if not self.act.is_whole:
            self.say(phrase)

    def goes_wrong(self, kind: str, phrase: str) -> bool:
        """Whether a fault happens here. The step is run once more for each place that asks."""
        self.possible.append(phrase)
        if phrase in self.scripted:
            self.scripted.remove(phrase)
            self.has_failed = True
            return True
        if kind not in self.script.unreliable:
            return False
        self.chances += 1
        if self.chances != self._fault:
            return False
        self.has_failed = True
        self.say(phrase)
        return True

    # The control plane and the stores

    def tell(self, held: View, command: Command) -> tuple[View, CommandReply]:
        """Take a command to the control plane: the `command_fun` of the acting frontend."""
        delivery, garbled = Delivery.ANSWERED, None
        if self.goes_wrong("commands", f"{command.tag} is lost"):
            delivery = Delivery.LOST
        elif self.goes_wrong("replies", f"{command.tag} gets no answer"):
            delivery = Delivery.UNANSWERED
        elif self.goes_wrong("replies", f"{command.tag} gets a garbled answer"):
            delivery, garbled = Delivery.LOST, Unexpected("garbled")
        plane = ControlPlane(self.rules, self.control, delivery)
        view, reply = plane.tell(held, command)
        if plane.view is not self.control and not isinstance(command, CommitOffset):
            self.leave_behind(each for each in FRONTENDS if each != self.name)
        if delivery is not Delivery.ANSWERED:
            self.note(is_disturbed=True)
        has_opened = plane.view is not self.control
        self.control = plane.view
        if has_opened and isinstance(command, RegisterSegment):
            self._date(command.segment_id)
        return view, garbled or reply

    def _date(self, segment_id: SegmentId) -> None:
        """Move a new segment's opening time to this world's clock: for the rules it is always 0."""
        self.note(opened_at=self.history.opened_at.set(segment_id, self.now))
        for vnode, metadata in self.control.vnodes.items():
            segment = metadata.segments.get(segment_id)
            if segment is not None and segment.opened_at == NOW:
                dated = metadata.segments.set(segment_id, replace(segment, opened_at=self.now))
                shards = self.control.vnodes.set(vnode, replace(metadata, segments=dated))
                self.control = replace(self.control, vnodes=shards)

    def copies(self, segment_id: SegmentId) -> Map[Broker, Log]:
        """The copies of a segment."""
        return self.disks.get(segment_id) or Map()

    def keep(self, segment_id: SegmentId, broker: Broker, log: Log | None) -> None:
        """Change or remove one copy."""
        copies = self.copies(segment_id)
        if log is not None:
            self.disks = self.disks.set(segment_id, copies.set(broker, log))
        elif broker in copies:
            self.disks = self.disks.set(segment_id, copies.delete(broker))

    def is_up(self, broker: Broker) -> bool:
        """Whether a broker answers."""
        return broker not in self.surroundings.down

    def close(
        self, who: str, segment_id: SegmentId, broker: Broker, start: Offset
    ) -> tuple[Offset, ByteSize]:
        """Fence one copy, and answer its end and its bytes."""
        log, end, size = self.rules.fence(self.copies(segment_id).get(broker, Log(start)))
        self.keep(segment_id, broker, log)
        self.note(closing=self.history.closing | {(who, segment_id)})
        self.expect_closed(segment_id)
        if (segment_id, broker) in self.surroundings.damaged:
            end, size = start, ByteSize(0)
        self.detail(f"{who}'s fence closes {place(segment_id)} at {broker}, where it ends at {end}")
        return end, size

    # What the observer notes

    @property
    def exposure(self) -> Exposure:
        """What the acting frontend has been told."""
        return self.history.exposures[self.name]

    @property
    def may_fail(self) -> bool:
        """Whether a request to the acting frontend has a cause to fail."""
        history = self.history
        is_closed = any(who != self.name for who, _ in history.closing)
        return self.has_failed or history.is_disturbed or self.exposure.is_behind or is_closed

    def note(self, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Change the history."""
        self.history = replace(self.history, **changes)

    def expose(self, name: str = "", **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Note what a frontend is told; the acting one where none is named."""
        name, exposures = name or self.name, self.history.exposures
        if any(getattr(exposures[name], field) != value for field, value in changes.items()):
            self.note(exposures=exposures.set(name, replace(exposures[name], **changes)))

    def leave_behind(self, names: Iterable[str]) -> None:
        """Note that the control plane changed without these frontends."""
        for name in names:
            self.expose(name, is_behind=True, is_overtaken=True)

    def promise(self, records: Iterable[Record]) -> frozenset[Written]:
        """Note that a client has heard of these records, and answer where they are stored."""
        values = {each.value for each in records}
        found = frozenset(each for each in self.history.written if each.value in values)
        if not found <= self.history.promised:
            self.note(promised=self.history.promised | found)
        return found

    def expect_closed(self, segment_id: SegmentId) -> None:
        """Note that a segment has to be sealed by the time things have settled."""
        if segment_id not in self.history.closed_by:
            self.note(closed_by=self.history.closed_by.set(segment_id, None))

    def has_recorded(self, who: str, segment_id: SegmentId) -> None:
        """Note that somebody is done with the answer to a fence."""
        self.note(closing=self.history.closing - {(who, segment_id)})

    def respond(self, reply: object, *, may_fail: bool = False, what: str = "it") -> bool:
        """Answer a client's request, and say whether it succeeded."""
        error = error_of(reply)
        self.answers.append(Response(error, may_fail or self.may_fail, self.act.is_wrong))
        if error:
            self.say(f"{what} fails with {error}")
        return not error


def error_of(reply: object) -> str:
    """What a client is told of a reply that is no success; else nothing."""
    match reply:
        case Failed(reason) | Unexpected(reason):
            return reason
        case Refusal():
            return reply.name
        case _:
            return ""


def values_of(records: Iterable[Record]) -> str:
    """The names of records."""
    return " ".join(each.value.decode() for each in records) or "nothing"
