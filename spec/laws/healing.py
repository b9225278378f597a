"""The invariants of healing: what a failover may seal, and which copies are read and removed.

When a primary fails, the coordinator *fences* the copies of its active segment: each stops taking
records, and reports its end. For example, b1 is dead, and b2 and b3 report 5 and 7. They are a
majority, so the segment is sealed at 7, and b3 becomes the primary (the first of the replica set).

- A `Listing` has the (id, segment) pairs that the control plane or a view lists, oldest first.
- A range's *head* is its active segment. The *edge* of a sealed segment is its end offset.
- `Asking` describes a failover: the brokers that it `asked`, and in `counted` the (broker, end)
  answers of the intact copies.
- `Seen` is one frontend's state for one range, with its cached head and its cached listing (view).
- A *probe* asks a copy whether it is fenced. A fence is *orphaned* if no seal has followed it.

`@after` names the steps after which an invariant is checked; without it, the invariant is about
states. `@where` gives its precondition. A docstring begins with the id of the rule, and may end
with ids from `spec/properties.md`. `@tempting` marks a plausible claim that Malachi violates, which
is kept to show a known bug.
"""

from malachi_model.spec.premises import after, everywhere, tempting, where
from malachi_model.spec.truth import (
    Acknowledged,
    Asking,
    Copy,
    Delivered,
    Listing,
    Replicas,
    Seen,
    copy_at,
    edge_of,
    entry_of,
    is_sealed_in,
)
from malachi_model.spec.vocabulary import Broker, Offset, Segment, SegmentId, State


@after("a begun failover")
@where(
    "the segment is listed",
    lambda listing, asking: entry_of(listing, asking.segment_id) is not None,
)
def a_failover_fences_no_minority(listing: Listing, asking: Asking) -> bool:
    """[HEA-25] A failover fences a majority, since fewer fences cannot lead to a seal. (S38)"""
    segment = entry_of(listing, asking.segment_id)
    return segment is None or 2 * len(asking.asked) > len(segment.replica_set)


@after("a failover")
@where(
    "the failover seals",
    lambda before, asking, after: is_sealed_between(before, asking.segment_id, after),
)
def a_failover_seals_only_what_a_majority_answered(
    before: Listing, asking: Asking, after: Listing
) -> bool:
    """[HEA-9] A failover seals only if a majority answered, not counting failed copies. (S38)"""
    if not is_sealed_between(before, asking.segment_id, after):
        return True
    segment = entry_of(before, asking.segment_id)
    return segment is not None and 2 * len(asking.counted) > len(segment.replica_set)


@after("a failover")
@where(
    "the failover seals",
    lambda before, asking, after: is_sealed_between(before, asking.segment_id, after),
)
def a_failover_seals_at_the_highest_end(before: Listing, asking: Asking, after: Listing) -> bool:
    """[HEA-10] A failover seals at the highest end that a sound copy answered. (S38, S5)"""
    segment = entry_of(after, asking.segment_id)
    if segment is None or not is_sealed_between(before, asking.segment_id, after):
        return True
    return edge_of(segment) == max((end for _, end in asking.counted), default=None)


@after("an answered failover")
@where(
    "the failover seals",
    lambda before, asking, after: is_sealed_between(before, asking.segment_id, after),
)
def a_failover_puts_the_holder_first(before: Listing, asking: Asking, after: Listing) -> bool:
    """[HEA-11] After a failover seals, the primary is a replica that ends at the edge. (S38)"""
    segment = entry_of(after, asking.segment_id)
    if segment is None or not is_sealed_between(before, asking.segment_id, after):
        return True
    return dict(asking.counted).get(segment.replica_set[0]) == edge_of(segment)


@tempting
@where(
    "the segment is sealed and has replicas",
    lambda segment, _: edge_of(segment) is not None and bool(segment.replica_set),
)
def a_sealed_segment_is_led_by_a_copy_that_holds_it(segment: Segment, replicas: Replicas) -> bool:
    """[HEA-26] A sealed segment's primary, which readers ask, holds it up to the edge. (S5, S16)"""
    edge = edge_of(segment)
    if edge is None or not segment.replica_set:
        return True
    return end_of(segment, copy_at(replicas, segment.replica_set[0])) >= edge


@everywhere
def an_acknowledged_record_is_at_the_head_of_its_set(
    segment: Segment, replicas: Replicas, batch: Acknowledged
) -> bool:
    """[HEA-26] The listed primary holds each acknowledged record at its offset. (S5, S7, S8)"""
    primary_copy = copy_at(replicas, segment.replica_set[0])
    if primary_copy is None:
        return False
    first = batch.first - segment.start_offset
    held = primary_copy.records[first : first + len(batch.records)]
    return [record.value for record in held] == [record.value for record in batch.records]


@after("a moved replica")
@where(
    "the segment is cached as active, and listed as active",
    lambda segment_id, after: (
        after.head is not None
        and after.head.id == segment_id
        and entry_of(after.listing, segment_id) is not None
        and not is_sealed_in(after.listing, segment_id)
    ),
)
def the_next_batch_goes_to_the_replicas_on_record(segment_id: SegmentId, after: Seen) -> bool:
    """[HEA-2] After a move, an active cached head has the replicas that the view lists. (S23)"""
    head, segment = after.head, entry_of(after.listing, segment_id)
    if head is None or segment is None or head.id != segment_id:
        return True
    return segment.state is State.SEALED or head.replica_set == segment.replica_set


@after("a probe")
@everywhere
def a_probe_fences_nothing(before: Replicas, after: Replicas) -> bool:
    """[HEA-16] A probe changes no copy, because most probed segments are healthy heads. (S4)"""
    return before == after


@after("an adopted fence")
@where(
    "the step seals the segment",
    lambda before, segment_id, _, after: is_sealed_between(before, segment_id, after),
)
def an_orphaned_fence_is_sealed_where_it_ends(
    before: Listing, segment_id: SegmentId, end: Offset, after: Listing
) -> bool:
    """[HEA-15] A segment that a probe finds fenced is sealed at the answered end. (S4, P2)"""
    segment = entry_of(after, segment_id)
    if segment is None or not is_sealed_between(before, segment_id, after):
        return True
    return edge_of(segment) == end


@after("a cut copy")
@everywhere
def a_cut_copy_ends_at_the_edge(listing: Listing, segment_id: SegmentId, after: Copy) -> bool:
    """[HEA-18] A copy whose overrun was cut is fenced, and ends at the segment's edge. (S5)"""
    segment = entry_of(listing, segment_id)
    return segment is not None and after.is_fenced and after.end == edge_of(segment)


@where(
    "a sealed segment names the broker",
    lambda listing, segment_id, _, broker: (
        is_sealed_in(listing, segment_id) and broker in listed_brokers(listing, segment_id)
    ),
)
def a_new_replica_is_named_only_once_it_is_copied(
    listing: Listing, segment_id: SegmentId, replicas: Replicas, broker: Broker
) -> bool:
    """[HEA-17] A sealed segment lists a new replica only if it holds all the records. (S5, S16)"""
    segment = entry_of(listing, segment_id)
    edge = None if segment is None else edge_of(segment)
    if segment is None or edge is None or broker not in segment.replica_set:
        return True
    return end_of(segment, copy_at(replicas, broker)) >= edge


@after("a removed copy")
@where(
    "the segment is listed",
    lambda listing, segment_id, _: entry_of(listing, segment_id) is not None,
)
def no_copy_goes_that_the_control_plane_names(
    listing: Listing, segment_id: SegmentId, broker: Broker
) -> bool:
    """[HEA-23] No listed replica's copy is deleted, as readers may be sent to it. (S18, S24)"""
    segment = entry_of(listing, segment_id)
    return segment is None or broker not in segment.replica_set


@after("any change")
@where(
    "a segment is removed",
    lambda before, after: bool({each for each, _ in before} - {each for each, _ in after}),
)
def only_sealed_segments_are_removed(before: Listing, after: Listing) -> bool:
    """[RNG-20] No step removes an active segment, since a frontend may be writing to it. (S30)"""
    return all(
        segment.state is State.SEALED or entry_of(after, segment_id) is not None
        for segment_id, segment in before
    )


@tempting
@where(
    "the segment that it came from is sealed",
    lambda listing, delivered: is_sealed_in(listing, delivered.segment_id),
)
def a_delivered_record_lies_below_the_edge(listing: Listing, delivered: Delivered) -> bool:
    """[RDG-37] A record that a consumer was given lies below its segment's sealed edge. (S37)

    Tempting and false: a primary serves what it holds, also before a majority does, and a failover
    seals below it.
    """
    segment = entry_of(listing, delivered.segment_id)
    edge = None if segment is None else edge_of(segment)
    offset = delivered.record.offset
    return edge is None or offset is None or offset < edge


def is_sealed_between(before: Listing, segment_id: SegmentId, after: Listing) -> bool:
    """Whether a step sealed the segment."""
    old, new = entry_of(before, segment_id), entry_of(after, segment_id)
    return (
        old is not None
        and new is not None
        and old.state is State.ACTIVE
        and new.state is State.SEALED
    )


def end_of(segment: Segment, copy: Copy | None) -> Offset:
    """Return where a copy ends, or the segment's start if there is no copy."""
    return segment.start_offset if copy is None else copy.end


def listed_brokers(listing: Listing, segment_id: SegmentId) -> tuple[Broker, ...]:
    """Return the listed replicas of a segment, or an empty tuple if it is not listed."""
    segment = entry_of(listing, segment_id)
    return () if segment is None else segment.replica_set
