"""Examples for the invariants of ranges, replica placement and healing.

`tell` takes an invariant, tuples of arguments that satisfy it (`holds`), and tuples that violate it
(`broken`). Together they show that each condition of the invariant is needed.

The range `HERE` has the segments `FIRST` and `SECOND`, on the brokers `A` and `B`. A *listing* is a
range's segments, as pairs of an id and metadata: `OPEN` is active from offset 0, `CLOSED` is sealed
with three records, and `NEXT` is active from offset 3.

`SEEN` is an idle frontend's state for that range. Its `counter`, the next offset, is 3. It may
cache an active segment as its `head` (`HEAD` for the first, `LATER` for the second). It *owes a
roll* while it still has to fence a segment (stop its writes) and seal it.
"""

from collections.abc import Iterator
from dataclasses import replace

from malachi_model.spec.laws import healing, placing, ranges
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import Asking, Copy, Delivered, Shard, Wish
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    ByteSize,
    Count,
    Offset,
    Position,
    Range,
    RangeId,
    Sequence,
    State,
    VnodeId,
)
from tests.support.invariants.invariant_cases import (
    CHILD,
    CLOSED,
    FIRST,
    HEAD,
    HERE,
    LATER,
    NEXT,
    OPEN,
    SECOND,
    SEEN,
    TOPIC,
    A,
    B,
    C,
    Case,
    record,
    tell,
)

ONE_ACTIVE, ONE_SEALED = ((FIRST, OPEN),), ((FIRST, CLOSED),)
BOTH = (*ONE_SEALED, (SECOND, NEXT))
LOG = Copy(Offset(0), (record(0), record(1), record(2)), (Offset(3), ByteSize(30)))
SHORT = replace(LOG, records=LOG.records[:1])
WISH = Wish((A, B, C), 2, None, Map[Broker, Attributes](), 2, is_hard=True)
RETIRED = Range(Position(0), Position(4), 4, State.SEALED)


def of_ranges() -> Iterator[Case]:
    """Cases for the segments of a range: they leave no gaps, and a sealed length is final."""
    yield from tell(
        ranges.the_segments_of_a_range_tile_its_offsets,
        holds=[(BOTH,), (((SECOND, NEXT),),)],
        broken=[
            (((FIRST, NEXT),),),
            ((*ONE_SEALED, (SECOND, replace(NEXT, start_offset=Offset(4)))),),
        ],
    )
    yield from tell(
        # Arguments: before, after
        ranges.a_new_segment_begins_where_the_sealed_ones_end,
        holds=[(ONE_SEALED, BOTH), ((), ((SECOND, NEXT),))],
        broken=[(ONE_SEALED, (*ONE_SEALED, (SECOND, OPEN)))],
    )
    # Arguments: before, segment_id, after
    invariant = ranges.a_seal_that_comes_second_moves_nothing
    yield from tell(
        invariant,
        holds=[
            ((), FIRST, ONE_ACTIVE),
            (ONE_ACTIVE, FIRST, ONE_SEALED),
            (ONE_SEALED, FIRST, ONE_SEALED),
        ],
        broken=[(ONE_SEALED, FIRST, ONE_ACTIVE)],
    )
    longer = ((FIRST, replace(CLOSED, length=Count(4))),)
    yield from tell(
        # Arguments: before, after
        ranges.a_recorded_length_is_final,
        holds=[(ONE_ACTIVE, ONE_SEALED), (ONE_SEALED, ()), (ONE_SEALED, ONE_SEALED)],
        broken=[(ONE_SEALED, ONE_ACTIVE), (ONE_SEALED, longer)],
    )


def of_retired_ranges() -> Iterator[Case]:
    """Cases for ranges that were split or merged, and for the removal of segments."""
    active = replace(RETIRED, state=State.ACTIVE)
    yield from tell(
        # Arguments: block, listing
        ranges.a_retired_range_has_no_head,
        holds=[(active, ONE_ACTIVE), (RETIRED, ONE_SEALED)],
        broken=[(RETIRED, ONE_ACTIVE)],
    )
    last = RangeId(TOPIC, Sequence(2))
    child, twice = replace(active, parents=(HERE,)), replace(active, parents=(HERE, HERE))
    yield from tell(
        ranges.an_ancestor_is_listed_once_and_after_its_own,
        holds=[
            (((HERE, RETIRED), (CHILD, child), (last, replace(active, parents=(HERE, CHILD)))),)
        ],
        broken=[
            (((HERE, RETIRED), (CHILD, twice)),),
            (((HERE, RETIRED), (CHILD, child), (last, replace(active, parents=(CHILD, HERE)))),),
        ],
    )
    vnode = VnodeId("v")
    gone = Map({vnode: Shard(Map(), Map({HERE: active}), Map(), Map())})
    held = Map({vnode: Shard(Map(), Map({HERE: active}), Map({FIRST: OPEN}), Map())})
    sealed = Map({vnode: Shard(Map(), Map({HERE: active}), Map({FIRST: CLOSED}), Map())})
    none = Map({vnode: Shard(Map(), Map(), Map(), Map())})
    yield from tell(
        # Arguments: before, after
        ranges.only_a_sealed_segment_is_removed,
        holds=[(held, held), (sealed, gone), (held, none)],
        broken=[(held, gone)],
    )


def of_placing() -> Iterator[Case]:
    """Cases for choosing replicas. `WISH` asks for two of three brokers, in two failure domains."""
    racks = Map({A: Map({"rack": "1"}), B: Map({"rack": "1"}), C: Map({"rack": "2"})})
    racked = replace(WISH, attributes=racks, spread_by="rack")
    yield from tell(
        # Arguments: brokers, attributes, wish
        placing.what_the_membership_says_is_taken_over,
        holds=[(None, None, WISH), ((A, B, C), None, WISH), (None, racks, racked)],
        broken=[((A, B), None, WISH), (None, racks, WISH)],
    )
    yield from tell(
        # Arguments: replica_set, wish
        placing.a_new_segment_is_placed_on_brokers_that_are_there,
        holds=[((A, B), WISH)],
        broken=[((), WISH), ((A, B), replace(WISH, brokers=(A,)))],
    )
    yield from tell(
        # Arguments: replica_set, wish
        placing.a_new_segment_has_the_replicas_asked_for_or_all_there_are,
        holds=[((A, B), WISH), ((A,), replace(WISH, brokers=(A,)))],
        broken=[((A, A), WISH), ((A,), WISH), ((A, B, C), WISH)],
    )
    yield from tell(
        # Arguments: replica_set, wish
        placing.a_hard_policy_places_nothing_thinly,
        holds=[
            ((A, C), racked),
            ((A, B), replace(racked, is_hard=False)),
            ((A, B), replace(racked, min_domains=None)),
        ],
        broken=[((A, B), racked)],
    )


def of_failovers() -> Iterator[Case]:
    """Cases for a failover. An `Asking` has the replicas that were fenced, and their ends."""
    asking = Asking(FIRST, (A, B), (), ((A, Offset(3)), (B, Offset(2))))
    alone = replace(asking, asked=(A,), ends=((A, Offset(3)),))
    lower = replace(asking, ends=((A, Offset(2)), (B, Offset(2))))
    yield from tell(
        # Arguments: listing, asking
        healing.a_failover_fences_no_minority,
        holds=[((), alone), (ONE_ACTIVE, asking)],
        broken=[(ONE_ACTIVE, alone)],
    )
    # Arguments: before, asking, after
    invariant = healing.a_failover_seals_only_what_a_majority_answered
    yield from tell(
        invariant,
        holds=[(ONE_ACTIVE, asking, ONE_SEALED), (ONE_ACTIVE, alone, ONE_ACTIVE)],
        broken=[
            (ONE_ACTIVE, alone, ONE_SEALED),
            (ONE_ACTIVE, replace(asking, failed=(B,)), ONE_SEALED),
        ],
    )
    for invariant in (
        # Arguments: before, asking, after
        healing.a_failover_seals_at_the_highest_end,
        # Arguments: before, asking, after
        healing.a_failover_puts_the_holder_first,
    ):
        yield from tell(
            invariant,
            holds=[
                (ONE_ACTIVE, asking, ONE_SEALED),
                (ONE_ACTIVE, lower, ()),
                (ONE_ACTIVE, lower, ONE_ACTIVE),
                (ONE_SEALED, lower, ONE_SEALED),
            ],
            broken=[(ONE_ACTIVE, lower, ONE_SEALED)],
        )
    yield from tell(
        # Arguments: before, segment_id, end, after
        healing.an_orphaned_fence_is_sealed_where_it_ends,
        holds=[
            (ONE_ACTIVE, FIRST, Offset(3), ONE_SEALED),
            (ONE_ACTIVE, FIRST, Offset(2), ()),
            (ONE_ACTIVE, FIRST, Offset(2), ONE_ACTIVE),
        ],
        broken=[(ONE_ACTIVE, FIRST, Offset(2), ONE_SEALED)],
    )


def of_copies() -> Iterator[Case]:
    """Cases for the copies of a sealed segment. `LOG` is complete, and `SHORT` is not."""
    # Arguments: segment, replicas
    invariant = healing.a_sealed_segment_is_led_by_a_copy_that_holds_it
    yield from tell(
        invariant,
        holds=[
            (OPEN, ()),
            (replace(CLOSED, replica_set=()), ()),
            (CLOSED, ((A, LOG),)),
        ],
        broken=[(CLOSED, ((A, SHORT),)), (CLOSED, ((B, LOG),))],
    )
    yield from tell(
        # Arguments: listing, segment_id, after
        healing.a_cut_copy_ends_at_the_edge,
        holds=[(ONE_SEALED, FIRST, LOG)],
        broken=[
            ((), FIRST, LOG),
            (ONE_SEALED, FIRST, replace(LOG, answered=None)),
            (ONE_SEALED, FIRST, SHORT),
        ],
    )
    yield from tell(
        # Arguments: listing, segment_id, replicas, broker
        healing.a_new_replica_is_named_only_once_it_is_copied,
        holds=[
            ((), FIRST, (), A),
            (ONE_ACTIVE, FIRST, (), A),
            (ONE_SEALED, FIRST, (), C),
            (ONE_SEALED, FIRST, ((A, LOG),), A),
        ],
        broken=[(ONE_SEALED, FIRST, ((A, SHORT),), A)],
    )


def of_read_copies() -> Iterator[Case]:
    """Cases for deleting and reading copies, and for writing after the replicas have changed."""
    yield from tell(
        # Arguments: listing, segment_id, broker
        healing.no_copy_goes_that_the_control_plane_names,
        holds=[((), FIRST, A), (ONE_SEALED, FIRST, C)],
        broken=[(ONE_SEALED, FIRST, A)],
    )
    yield from tell(
        # Arguments: before, after
        healing.only_sealed_segments_are_removed,
        holds=[(ONE_SEALED, ()), (ONE_ACTIVE, ONE_ACTIVE)],
        broken=[(ONE_ACTIVE, ())],
    )
    there, beyond = Delivered(FIRST, record(2)), Delivered(FIRST, record(3))
    nowhere = Delivered(FIRST, replace(record(2), offset=None))
    yield from tell(
        # Arguments: listing, delivered
        healing.a_delivered_record_lies_below_the_edge,
        holds=[((), beyond), (ONE_ACTIVE, beyond), (ONE_SEALED, there), (ONE_SEALED, nowhere)],
        broken=[(ONE_SEALED, beyond)],
    )
    moved = ((FIRST, replace(OPEN, replica_set=(A, C))),)
    sealed = ((FIRST, replace(CLOSED, replica_set=(A, C))),)
    busy = replace(SEEN, head=HEAD, listing=ONE_ACTIVE)
    yield from tell(
        # Arguments: segment_id, after
        healing.the_next_batch_goes_to_the_replicas_on_record,
        holds=[
            (FIRST, busy),
            (FIRST, replace(busy, head=None)),
            (FIRST, replace(busy, listing=())),
            (FIRST, replace(busy, head=LATER, listing=moved)),
            (FIRST, replace(busy, listing=sealed)),
        ],
        broken=[(FIRST, replace(busy, listing=moved))],
    )


CASES = (
    *of_ranges(),
    *of_retired_ranges(),
    *of_placing(),
    *of_failovers(),
    *of_copies(),
    *of_read_copies(),
)
