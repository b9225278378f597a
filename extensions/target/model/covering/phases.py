"""Decides which steps of the target protocol the covering search keeps apart.

Once a node has sent a message, it may be unable to return to some of its earlier states. The
*exact* search keeps track of that, by making a new state of the search for each such message.

The *wide* search does so only for a *binding* message, which commits its sender to something. For
example, a follower that has confirmed a record of an active segment must have stored it. If that
message did not bind, the search would combine it with the follower's earlier states, and raise a
false alarm about a lost record. The wide search also merges states whose stores have the same
*traits*, which summarise their copies. The *loose* search is a wide search that merges still more.

What binds depends on the history so far, and `TargetPhase` holds the part that matters.

The choice of binding messages and of traits affects only speed. With too few, the search includes
more runs that cannot happen, no replay confirms its alarm, and a stricter search takes over. A new
kind of message binds by default. Only `is_visible` could hide a bug if it were wrong.

A `Note` says what one step has done that an invariant can see: a request or a fault, stored
records, changed metadata, or replies to clients. A *move* replaces one replica of a sealed segment,
and a *lead* is what a primary remembers of its followers' progress. `scope.first` is the run that
has built the scope's initial state, and `scope.asks` has all requests of the scope.
"""

from collections.abc import Hashable, Iterator, Mapping
from typing import NamedTuple

from malachi_model.extensions.target.model.covering.rounds import SliceEvent
from malachi_model.extensions.target.model.covering.system import CaughtUp, CopySummary, Note
from malachi_model.extensions.target.model.invariants.partial_healing import (
    partly_healed_after,
    sealed_lengths,
)
from malachi_model.extensions.target.model.invariants.truth import Call, Copies
from malachi_model.extensions.target.model.scopes.history_variables import Calls, Facts
from malachi_model.extensions.target.model.scopes.links import Arrival
from malachi_model.extensions.target.model.scopes.plain_scope import TargetScope
from malachi_model.extensions.target.model.scopes.scope_lines import TOPIC
from malachi_model.extensions.target.model.simulator.actions import (
    DamageCopy,
    Restart,
    Stop,
    segment_id_in,
)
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

NEVER_BINDING = frozenset(
    {
        *("Fetch", "RecordSeal", "SendTail", "Read", "Locate"),
        *("Replicate", "Tail", "Closed", "CheckDisk", "ListCopies", "ListTopics"),
        *("View", "MoveReplica", "Expire", "Remove"),
        *("Probe", "Present", "Formatted", "Members", "Audit", "Moved", "OpenSegment", "PastEnd"),
    }
)
"""The names of the messages that commit their sender to nothing."""
QUIET_FAULTS = Restart | DamageCopy | Stop
"""The faults that a loose search leaves out of the history, if the scope allows only one fault.

That hides nothing, because no invariant of the search reads the recorded faults, which only disable
further faults. Each node can then have one fault, which adds runs. A lost disk is not left out,
because three new disks at once lead to more versions of the metadata than each does by itself.
"""


class TargetPhase(NamedTuple):
    """The part of the history variables that decides which steps the search keeps apart."""

    written: Map[SegmentId, int]
    """How many records each segment was ever given."""
    active: frozenset[SegmentId]
    """The active segments: those in the metadata that have no seal."""
    movable: frozenset[Segment]
    """The sealed segments, as long as the scope allows another move."""
    final_ends: frozenset[tuple[SegmentId, int]]
    """The segments that already have every batch that can still reach them, with their ends."""
    rolling: frozenset[Address]
    """The frontends at which a roll is under way."""
    expects_reads: bool
    """Whether a consume or a commit is yet to begin."""
    is_reading: bool
    """Whether a consume or a commit is under way."""
    sealed: Map[SegmentId, int]
    """How many records each sealed segment in the metadata has."""
    partly_healed: Copies
    """The damaged copies that healing has begun to rebuild, and has not yet made complete."""
    everywhere: frozenset[SegmentId]
    """The sealed segments whose records were all in every store when the search began."""
    contested: frozenset[SegmentId]
    """The segments in which a producer or a consumer would notice a record above the seal."""
    has_spares: bool
    """Whether there are more brokers than replicas, so that a move can leave a stale copy."""
    has_one_fault: bool
    is_loose: bool = False
    """Whether to merge as much as today's design allows, and to overlook the `QUIET_FAULTS`."""

    def is_visible(self, note: Note) -> bool:
        """Whether the search has to record a step with this note in the history variables."""
        if note.offer is not None and isinstance(note.offer.happening, QUIET_FAULTS):
            # A fault may be overlooked only if the step does nothing else that an invariant reads.
            return not (self.is_loose and self.has_one_fault and note == Note(offer=note.offer))
        does_more_than_store = note != Note(stored=note.stored, writes=note.writes)
        if does_more_than_store:
            return True
        if partly_healed_after(self.partly_healed, note.writes, self.sealed) != self.partly_healed:
            return True  # The step begins or finishes the healing of a damaged copy.
        # The step only stores records. The history keeps the first record at each offset, so a
        # follower that stores what the primary already had changes nothing.
        return any(len(span.records) > self.written.get(key, 0) for key, span in note.stored)

    def is_binding(self, event: object) -> bool:
        """Whether a wide search remembers that the sender of a message has taken its step."""
        if isinstance(event, CaughtUp):
            # This marks a `Fenced` reply for which the store has first added records to its copy.
            return event.segment_id in self.active
        # The message to a coordinator that may tick at any time comes wrapped in a `SliceEvent`.
        arrival = event.arrival if isinstance(event, SliceEvent) else event
        if not isinstance(arrival, Arrival):
            # This is the marker for a role that has failed.
            return True
        sender, _, message, _ = arrival
        return type(message).__name__ not in NEVER_BINDING and self._binds(sender, message)

    def _binds(self, sender: Address, message: Message) -> bool:  # noqa: PLR0911 - one case for each kind
        """Whether a message commits its sender to something that a later step could contradict."""
        is_about_active = segment_id_in(message) in self.active
        match message:
            case Inventory():
                # A report binds only if the coordinator may move a replica because of it.
                return any(
                    _offers_a_move(message, segment) and self._needs_its_copy(segment.id)
                    for segment in self.movable
                )
            case Fence():
                # A frontend that rolls has chosen the segment that it will seal.
                return is_about_active and sender in self.rolling
            case Fenced(segment_id, _, end) if self.is_loose:
                # A fenced copy promises to take no more records. If it has every batch that can
                # still come, it has nothing left to refuse.
                return is_about_active and (segment_id, end) not in self.final_ends
            case Stored() | Served() if self.is_loose:
                # A primary that went back to an earlier state would show a later reader less.
                return is_about_active and self.expects_reads
            case Holds(segment, _, end):
                # The primary replicates from the confirmed end onward, even after a seal.
                return is_about_active or (segment.id, end) not in self.final_ends
            case Append() | Absent() | Fenced() | Stored() | Served():
                return is_about_active
            case _:
                return True

    def _needs_its_copy(self, segment_id: SegmentId) -> bool:
        """Whether records may be lost if a move of this segment picks a disk that lacks them.

        Only a loose search says no: if every store began with all of the segment's records, and no
        broker is spare.
        """
        return not self.is_loose or self.has_spares or segment_id not in self.everywhere

    def relevant_traits(self, traits: frozenset[Hashable]) -> Hashable:
        """Return those traits of a node's possible states that a wide search keeps apart.

        A loose search keeps less: for an active segment it ignores the primary's replication state,
        and for any other segment it keeps only the ways in which a copy could cause a violation.
        """
        kept: set[Hashable] = set()
        for trait in traits:
            if not (self.is_loose and isinstance(trait, CopySummary)):
                kept.add(trait)
            elif trait.segment_id in self.active:
                kept.add(trait._replace(lead=None))
            else:
                kept.update((trait.segment_id, risk) for risk in self._risks(trait))
        return frozenset(kept)

    def _risks(self, copy: CopySummary) -> Iterator[str]:
        """Yield a label for each way in which this copy of an inactive segment could do harm.

        The labels are only compared with each other.
        """
        segment_id = copy.segment_id
        if segment_id in self.contested and copy.status is Status.OPEN:
            yield "may confirm a record"
        if self.is_reading and copy.lead is not None:
            # `held` has the end that each follower has confirmed to this primary.
            yield f"may tell a reader of {max(copy.lead.held.values(), default=0)}"
        if copy.records < self.sealed.get(segment_id, 0) and copy.status is not Status.DAMAGED:
            yield "is short"
        if segment_id in self.sealed and self.has_spares:
            # A stale copy is removed unless it was made for a later move than the order names.
            yield f"may be swept after move {copy.move}"


def _offers_a_move(inventory: Inventory, segment: Segment) -> bool:
    """Whether an inventory shows a copy that was made for the segment's next move.

    Such a copy is on a disk outside the replica set, which the coordinator may now add to the set.
    Its `move` is the number of the move that it was made for, and `moves` counts the finished ones.
    """
    report = inventory.copies.get(segment.id)
    return bool(report and inventory.disk not in segment.replicas and report.move > segment.moves)


def phase_of(facts: Facts, calls: Calls, scope: TargetScope) -> TargetPhase:
    """Return the phase for these history variables: the stored facts and the clients' calls."""
    truth = scope.checker.truth(facts)
    listed = list(truth.listed())
    sealed = [segment for segment in listed if segment.seal is not None]
    active = frozenset(segment.id for segment in listed if segment.seal is None)
    contents = {segment.id: truth.content(segment) for segment in truth.segments_ever(TOPIC)}
    ever_written = {**contents, **facts.written}

    not_begun = [ask for ask in scope.asks if ask.request not in calls]
    waiting = [
        ask for ask in scope.asks if ask.request in calls and calls[ask.request].result is None
    ]
    undecided = _undecided_batches(scope, calls)
    # The batches that are still undecided, and that no inactive segment contains.
    unsealed = undecided.difference(
        *(contents[segment_id].requests for segment_id in contents.keys() - active)
    )
    is_reading = any(isinstance(ask.operation, Consume | Commit) for ask in waiting)
    # A sealed segment can also get a late copy of a batch that the next segment has acknowledged.
    # So every batch counts for it that was undecided when the search began.
    racing = _undecided_batches(scope, scope.first.truth.calls)
    return TargetPhase(
        written=Map((segment_id, len(span.records)) for segment_id, span in facts.written.items()),
        active=active,
        movable=frozenset(segment for segment in sealed if segment.moves < scope.bounds.most_moves),
        final_ends=frozenset(
            (segment_id, span.end)
            for segment_id, span in ever_written.items()
            if (undecided if segment_id in active else racing) <= {*span.requests}
        ),
        rolling=frozenset(ask.frontend for ask in waiting if isinstance(ask.operation, Roll)),
        expects_reads=any(isinstance(ask.operation, Consume | Commit) for ask in not_begun),
        is_reading=is_reading,
        sealed=sealed_lengths(sealed),
        partly_healed=facts.partly_healed,
        everywhere=frozenset(
            segment.id
            for segment in sealed
            if _fewest_records(scope, segment.id) >= len(contents[segment.id].records)
        ),
        contested=frozenset(
            segment_id
            for segment_id, span in contents.items()
            if unsealed or (is_reading and not racing <= {*span.requests})
        ),
        has_spares=len(scope.layout.brokers) > scope.bounds.replicas,
        has_one_fault=scope.bounds.most_faults == 1,
    )


def _fewest_records(scope: TargetScope, segment_id: SegmentId) -> int:
    """Return the length of the shortest copy of a segment in the scope's initial state."""
    return min(
        CopySummary.at(store, segment_id).records for store in scope.first.truth.stores.values()
    )


def _undecided_batches(scope: TargetScope, calls: Mapping[RequestId, Call]) -> set[RequestId]:
    """Return the produces that have not begun, that wait, or that have timed out."""
    produces = (ask.request for ask in scope.asks if isinstance(ask.operation, Produce))
    return {
        request
        for request in produces
        if request not in calls or calls[request].result in {None, Unavailable()}
    }
