"""Which steps of the target the covering search keeps apart, given what is listed and written.

The choice of binding messages only affects speed. If too few bind, the wide search raises an alarm
that no run confirms, and the exact search takes over. A new kind of message binds.
"""

from typing import NamedTuple

from malachi_model.checker.model.network.ghosts import Calls, Facts
from malachi_model.checker.model.network.links import Arrival
from malachi_model.checker.model.network.uncut.rounds import Heard, subject_of
from malachi_model.checker.model.network.uncut.system import Note
from malachi_model.reference.target.messages import Fence, Inventory, Roll
from malachi_model.reference.target.values import Segment
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import SegmentId

HARMLESS = frozenset(
    {
        *("Fetch", "RecordSeal", "SendTail", "Read", "Locate"),
        *("Replicate", "Tail", "Closed", "CheckDisk", "ListCopies", "ListTopics"),
        *("View", "MoveReplica", "Expire", "Remove"),
        *("Probe", "Present", "Formatted", "Members", "Audit"),
    }
)
"""Messages that commit their sender to nothing."""
VOTES = frozenset({"Holds", "Fenced", "Stored", "Served"})
"""Messages that commit a store until their segment is sealed."""


class TargetPhase(NamedTuple):
    """The part of a ghost that decides which steps are quiet."""

    written: Map[SegmentId, int]
    """How many records each segment was ever given."""
    heads: frozenset[SegmentId]
    movable: frozenset[Segment]
    """The sealed segments, as long as the scope allows another move."""
    is_rolling: bool
    """Whether a roll is under way. Its fences commit it to one head."""

    def is_seen(self, note: Note) -> bool:
        """Whether a step may change the ghost. To store what was stored before does not."""
        if note != Note(stored=note.stored):
            return True
        return any(len(span.records) > self.written.get(key, 0) for key, span in note.stored)

    def is_binding(self, event: object) -> bool:
        """Whether the wide search remembers that the sender of a message has taken its step."""
        arrival = event.arrival if isinstance(event, Heard) else event
        if not isinstance(arrival, Arrival):
            return True
        message, kind = arrival.message, type(arrival.message).__name__
        if isinstance(message, Inventory):
            return any(_offers_a_move(message, segment) for segment in self.movable)
        if isinstance(message, Fence):
            return self.is_rolling
        return subject_of(message) in self.heads if kind in VOTES else kind not in HARMLESS


def _offers_a_move(inventory: Inventory, segment: Segment) -> bool:
    report = inventory.copies.get(segment.id)
    return bool(report and inventory.disk not in segment.replicas and report.move > segment.moves)


def phase_of(facts: Facts, calls: Calls, most_moves: int) -> TargetPhase:
    """Return the phase of a ghost."""
    logs = [log for history in facts.listings.values() for log in history[-1].topic.logs.values()]
    segments = [segment for log in logs for segment in log.segments]
    return TargetPhase(
        Map((key, len(span.records)) for key, span in facts.written.items()),
        frozenset(each.id for each in segments if each.seal is None),
        frozenset(each for each in segments if each.seal is not None and each.moves < most_moves),
        any(isinstance(call.operation, Roll) and call.result is None for call in calls.values()),
    )
