"""Which steps of the target the covering search keeps apart, given what is listed and written.

The choice of binding messages and of traits only affects speed. If there are too few, a wide search
raises an alarm that no run confirms, and a stricter search takes over. A new kind of message binds.
"""

from collections.abc import Hashable, Iterator, Mapping
from typing import NamedTuple

from malachi_model.checker.model.network.actions import DamageCopy, Restart, Stop
from malachi_model.checker.model.network.ghosts import Calls, Facts
from malachi_model.checker.model.network.links import Arrival
from malachi_model.checker.model.network.plain_scope import TargetScope
from malachi_model.checker.model.network.scope_lines import TOPIC
from malachi_model.checker.model.network.truth import Call
from malachi_model.checker.model.network.uncut.rounds import Heard, subject_of
from malachi_model.checker.model.network.uncut.system import Holding, Levelled, Note
from malachi_model.reference.target.messages import (
    Absent,
    Append,
    Commit,
    Consume,
    Fence,
    Fenced,
    Holds,
    Inventory,
    Message,
    Produce,
    Roll,
    Served,
    Status,
    Stored,
    Unavailable,
)
from malachi_model.reference.target.values import Address, RequestId, Segment
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import SegmentId

HARMLESS = frozenset(
    {
        *("Fetch", "RecordSeal", "SendTail", "Read", "Locate"),
        *("Replicate", "Tail", "Closed", "CheckDisk", "ListCopies", "ListTopics"),
        *("View", "MoveReplica", "Expire", "Remove"),
        *("Probe", "Present", "Formatted", "Members", "Audit", "Moved", "OpenSegment", "PastEnd"),
    }
)
"""Messages that commit their sender to nothing."""
QUIET_FAULTS = Restart | DamageCopy | Stop
"""A lost disk is not among them: three new disks at once make more listings than each by itself."""


class TargetPhase(NamedTuple):
    """The part of a ghost that decides which steps are quiet."""

    written: Map[SegmentId, int]
    """How many records each segment was ever given."""
    heads: frozenset[SegmentId]
    movable: frozenset[Segment]
    """The sealed segments, as long as the scope allows another move."""
    last_ends: frozenset[tuple[SegmentId, int]]
    """The segments that have each batch that they can ever get, with their ends."""
    rolling: frozenset[Address]
    """The frontends at which a roll is under way."""
    expects_reads: bool
    """Whether a consume or a commit is yet to begin."""
    is_read: bool
    """Whether one is under way."""
    sealed: Map[SegmentId, int]
    """How many records each listed segment with a seal has."""
    everywhere: frozenset[SegmentId]
    """Those whose records were all in each store when the search began."""
    contested: frozenset[SegmentId]
    """The segments in which a producer or a consumer would notice a record above the seal."""
    has_spares: bool
    """Whether a copy can move to another broker, and leave one behind for the sweep."""
    has_one_fault: bool
    is_loose: bool = False
    """Whether to blur all that today's design allows, and to overlook the `QUIET_FAULTS`."""

    def is_seen(self, note: Note) -> bool:
        """Whether a step may change the ghost. To store what was stored before does not."""
        if note.offer is not None and isinstance(note.offer.happening, QUIET_FAULTS):
            return not (self.is_loose and self.has_one_fault and note == Note(note.offer))
        if note != Note(stored=note.stored):
            return True
        return any(len(span.records) > self.written.get(key, 0) for key, span in note.stored)

    def is_binding(self, event: object) -> bool:
        """Whether the wide search remembers that the sender of a message has taken its step."""
        if isinstance(event, Levelled):
            return event.segment_id in self.heads
        arrival = event.arrival if isinstance(event, Heard) else event
        if not isinstance(arrival, Arrival):
            return True
        sender, _, message, _ = arrival
        return type(message).__name__ not in HARMLESS and self._binds(sender, message)

    def _binds(self, sender: Address, message: Message) -> bool:  # noqa: PLR0911 - one case for each kind
        is_about_a_head = subject_of(message) in self.heads
        match message:
            case Inventory():
                return any(
                    _offers_a_move(message, segment) and self._needs_its_copy(segment.id)
                    for segment in self.movable
                )
            case Fence():
                # A roll commits itself to one head.
                return is_about_a_head and sender in self.rolling
            case Fenced(segment_id, _, end) if self.is_loose:
                # A copy that has all that will ever come has nothing left to refuse.
                return is_about_a_head and (segment_id, end) not in self.last_ends
            case Stored() | Served() if self.is_loose:
                # A primary that forgot them would tell a later reader less.
                return is_about_a_head and self.expects_reads
            case Holds(segment, _, end):
                # The primary sends on from there, also after a seal.
                return is_about_a_head or (segment.id, end) not in self.last_ends
            case Append() | Absent() | Fenced() | Stored() | Served():
                return is_about_a_head
            case _:
                return True

    def _needs_its_copy(self, key: SegmentId) -> bool:
        """Whether it may do harm if a move lists a disk that has not been filled."""
        return not self.is_loose or self.has_spares or key not in self.everywhere

    def essence(self, traits: frozenset[Hashable]) -> Hashable:
        """Return the traits of a node's set. Of a closed segment, keep only what can do harm."""
        kept: set[Hashable] = set()
        for trait in traits:
            if not (self.is_loose and isinstance(trait, Holding)):
                kept.add(trait)
            elif trait.segment_id in self.heads:
                kept.add(trait._replace(lead=None))
            else:
                kept.update((trait.segment_id, danger) for danger in self._dangers(trait))
        return frozenset(kept)

    def _dangers(self, holding: Holding) -> Iterator[str]:
        key = holding.segment_id
        if key in self.contested and holding.status is Status.OPEN:
            yield "may confirm a record"
        if self.is_read and holding.lead is not None:
            yield f"may tell a reader of {max(holding.lead.held.values(), default=0)}"
        if holding.records < self.sealed.get(key, 0) and holding.status is not Status.DAMAGED:
            yield "is short"
        if key in self.sealed and self.has_spares:
            yield f"may be swept after move {holding.move}"


def _offers_a_move(inventory: Inventory, segment: Segment) -> bool:
    report = inventory.copies.get(segment.id)
    return bool(report and inventory.disk not in segment.replicas and report.move > segment.moves)


def phase_of(facts: Facts, calls: Calls, scope: TargetScope) -> TargetPhase:
    """Return the phase of a ghost."""
    truth = scope.judges.truth(facts)
    listed = list(truth.listed())
    sealed = [segment for segment in listed if segment.seal is not None]
    heads = frozenset(segment.id for segment in listed if segment.seal is None)
    contents = {segment.id: truth.content(segment) for segment in truth.segments_ever(TOPIC)}
    given = {**contents, **facts.written}

    coming = [ask for ask in scope.asks if ask.request not in calls]
    waiting = [it for it in scope.asks if it.request in calls and calls[it.request].result is None]
    undecided = _undecided_batches(scope, calls)
    unsealed = undecided.difference(*(contents[key].requests for key in contents.keys() - heads))
    is_read = any(isinstance(ask.operation, Consume | Commit) for ask in waiting)
    # A closed segment can also get a late batch that the next one has acknowledged.
    racing = _undecided_batches(scope, scope.first.truth.calls)
    return TargetPhase(
        written=Map((key, len(span.records)) for key, span in facts.written.items()),
        heads=heads,
        movable=frozenset(each for each in sealed if each.moves < scope.bounds.most_moves),
        last_ends=frozenset(
            (key, span.end)
            for key, span in given.items()
            if (undecided if key in heads else racing) <= {*span.requests}
        ),
        rolling=frozenset(ask.frontend for ask in waiting if isinstance(ask.operation, Roll)),
        expects_reads=any(isinstance(ask.operation, Consume | Commit) for ask in coming),
        is_read=is_read,
        sealed=Map((segment.id, len(contents[segment.id].records)) for segment in sealed),
        everywhere=frozenset(
            each.id
            for each in sealed
            if _fewest_records(scope, each.id) >= len(contents[each.id].records)
        ),
        contested=frozenset(
            key
            for key, span in contents.items()
            if unsealed or (is_read and not racing <= {*span.requests})
        ),
        has_spares=len(scope.layout.brokers) > scope.bounds.replicas,
        has_one_fault=scope.bounds.most_faults == 1,
    )


def _fewest_records(scope: TargetScope, key: SegmentId) -> int:
    return min(Holding.at(store, key).records for store in scope.first.truth.stores.values())


def _undecided_batches(scope: TargetScope, calls: Mapping[RequestId, Call]) -> set[RequestId]:
    """Return the produces that have not begun, that wait, or that have timed out."""
    produces = (ask.request for ask in scope.asks if isinstance(ask.operation, Produce))
    return {it for it in produces if it not in calls or calls[it].result in {None, Unavailable()}}
