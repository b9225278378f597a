"""Access to the copies of segments in a state, and the steps that append a batch to them."""

from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.rules.first_topic import segment_of
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.settings import FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import Outcomes, done, fault, step
from malachi_model.extensions.archive.mechanisms.variables import (
    Answered,
    Copies,
    Sent,
    stored_at,
)
from malachi_model.reference.store import NO_QUORUM, Log
from malachi_model.spec.replies import Appended, ReplicateReply, Sealed
from malachi_model.spec.vocabulary import Dispatch, Offset, SegmentId

APPEND = ("store_append",)


def note_append(
    calls: Recorder, sent: Dispatch, reply: object, call: str = "store_append"
) -> Recorder:
    """Record the event that a batch has reached its primary, and return the recorder."""
    calls.add_outer(
        call, reply, segment=sent.segment_id, records=sent.records, base_offset=sent.base_offset
    )
    return calls


@dataclass(frozen=True, slots=True)
class LogSlot:
    """A component of the state that holds logs.

    It holds either all copies of one segment, or the primary's log of every segment.
    """

    variable: str
    segment_id: SegmentId | None = None

    def takes(self, slot: object) -> bool:
        """Return whether a batch is on its way to a segment that this state variable holds."""
        return isinstance(slot, Sent) and self.holds(slot.dispatch.segment_id)

    def holds(self, segment_id: SegmentId) -> bool:
        """Return whether this state variable holds the copies of a segment."""
        return self.segment_id is None or self.segment_id == segment_id

    def copies(self, held: Any, segment_id: SegmentId, start: Offset) -> Copies:  # noqa: ANN401 - a map, or one segment's copies
        """Return a segment's copies from this variable's value, or empty logs if it has none."""
        if self.segment_id is None:
            log = held.get(segment_id, Log(start))
            return Copies(log, log)
        return held or Copies(Log(start), Log(start))

    def with_copies(self, held: Any, segment_id: SegmentId, copies: Copies) -> Hashable:  # noqa: ANN401 - a map, or one segment's copies
        """Return `held`, the value of this variable, updated with a segment's new copies.

        A variable that holds all segments keeps only the primary's log.
        """
        return copies if self.segment_id is not None else held.set(segment_id, copies.primary)


def log_slots(settings: ScopeSettings) -> tuple[LogSlot, ...]:
    """Return every state variable that holds copies of segments."""
    if settings.is_reshaped:
        return (LogSlot("logs"),)
    return tuple(LogSlot(variable, segment_of(seq)) for seq, variable in enumerate(settings.places))


def primary_logs(settings: ScopeSettings, stores: tuple[Any, ...]) -> Mapping[SegmentId, Log]:
    """Return the primary's log of each segment; `stores` are the values of `settings.places`."""
    if settings.is_reshaped:
        return dict(stores[0])
    return {segment_of(seq): held.primary for seq, held in enumerate(stores) if held is not None}


def append_steps(settings: ScopeSettings, rules: Rules, slot: str) -> Iterator[Step]:
    """Yield the steps in which a batch reaches its segment."""
    places = log_slots(settings)
    for each in places:
        variables, append = (slot, each.variable), _PrimaryAppend(settings, rules, slot, each)
        name = f"{slot} arrives" if settings.is_reshaped else f"{slot} reaches {each.variable}"
        yield step(
            name,
            rule_name="append",
            reads=variables,
            rule=append.deliver,
            conditions={slot: each.takes},
            makes=APPEND,
        )
    for each in places if settings.may(FaultKind.SHORTAGE) else ():
        variables, append = (slot, each.variable), _PrimaryAppend(settings, rules, slot, each)
        yield fault(
            f"{slot} reaches {each.variable} alone",
            rule_name="append short",
            reads=variables,
            rule=append.store_alone,
            conditions={slot: each.takes},
            makes=APPEND,
        )


@dataclass(frozen=True, slots=True)
class _PrimaryAppend:
    """The rules for a batch that arrives at the primary of its segment."""

    settings: ScopeSettings
    rules: Rules
    slot: str
    place: LogSlot

    def deliver(self, slot: Sent, held: Hashable) -> Outcomes:
        """Let the primary refuse the batch, or store it and try to replicate it to a majority.

        The batch gets no majority if a failover has fenced the followers.
        """
        copies = self.place.copies(held, slot.dispatch.segment_id, slot.dispatch.base_offset)
        primary, reply = self.rules.append(copies.primary, slot.dispatch.records)
        if isinstance(reply, Sealed):
            stored = Copies(primary, copies.majority)
        elif copies.majority.fenced:
            return self._no_quorum_outcomes(slot, held, Copies(primary, copies.majority))
        else:
            stored = Copies(primary, Log(primary.start, primary.records))
        return [self._append_outcome(self._trace_label(slot, reply), slot, reply, held, stored)]

    def store_alone(self, slot: Sent, held: Hashable) -> Outcomes:
        """Return the outcome in which only the primary stores the batch, if no copy is fenced."""
        copies = self.place.copies(held, slot.dispatch.segment_id, slot.dispatch.base_offset)
        primary, reply = self.rules.append(copies.primary, slot.dispatch.records)
        if copies.majority.fenced or isinstance(reply, Sealed):
            return ()
        return self._no_quorum_outcomes(slot, held, Copies(primary, copies.majority))

    def _no_quorum_outcomes(self, slot: Sent, held: Hashable, copies: Copies) -> Outcomes:
        """Return the outcome in which a batch reaches the primary, but fails without a majority."""
        where = self.settings.segment_name(slot.dispatch.segment_id)
        label = f"{self.slot} reaches the primary of {where} and no majority"
        return [self._append_outcome(label, slot, NO_QUORUM, held, copies)]

    def _append_outcome(
        self, label: str, slot: Sent, reply: ReplicateReply, held: Hashable, copies: Copies
    ) -> Outcome:
        """Return the outcome in which the stores hold `copies`, and `reply` is on its way back."""
        answered = Answered(slot.dispatch, reply, slot.is_again)
        stored = self.place.with_copies(held, slot.dispatch.segment_id, copies)
        calls = Recorder(self.rules, self.slot.partition(".")[0])
        return done(label, (answered, stored), note_append(calls, slot.dispatch, reply))

    def _trace_label(self, slot: Sent, reply: Appended | Sealed) -> str:
        where = self.settings.segment_name(slot.dispatch.segment_id)
        if isinstance(reply, Sealed):
            if self.settings.is_reshaped:
                return f"{self.slot} reaches {where}, which is closed at {reply.end_offset}"
            return f"{where} is fenced and refuses {self.slot}"
        return f"{self.slot} reaches {where} and is {stored_at(slot.dispatch, reply.last)}"
