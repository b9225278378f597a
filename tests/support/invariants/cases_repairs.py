"""Examples for the invariants of the repairs, which are our fixes for Malachi's known bugs.

`TABLE` gives each invariant two lists: arguments that satisfy it, and arguments that violate it.
Where an invariant only compares two values, small integers stand in for them.

The range `HERE` has the segments `FIRST` and `SECOND`, on the brokers `A` and `B`. A *listing* is a
range's segments, as pairs of an id and metadata: `OPEN` is active from offset 0, `CLOSED` is sealed
with three records, and `NEXT` is active from offset 3.
"""

from dataclasses import replace

from malachi_model.spec.commands import (
    WHILE_ACTIVE,
    RegisterSegment,
    ReplaceSegmentReplicas,
    SetSegmentReplicas,
)
from malachi_model.spec.laws import repairs
from malachi_model.spec.laws.repairs import Placed
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import START, Cursor
from tests.support.invariants.invariant_cases import (
    CLOSED,
    FIRST,
    HERE,
    NEXT,
    OPEN,
    SECOND,
    A,
    B,
    C,
    tell,
)

SEALED, ACTIVE = ((FIRST, CLOSED),), ((FIRST, OPEN),)
EMPTIED = ((FIRST, replace(CLOSED, start_offset=3, length=0)),)
AT_HEAD, AT_REST = Placed((A, B), 0, is_active=True), Placed((A, B), 0, is_active=False)
MOVED = Placed((A, C), 1, is_active=False)
LOW, HIGH = Map({HERE: START}), Map({HERE: Cursor(0, 0)})
NONE, ONE, BOTH, ALL = (frozenset((A, B, C)[:size]) for size in range(4))


def register(segment_id, start):
    """Return the command that opens a segment at the offset `start`."""
    return RegisterSegment(HERE, segment_id, (A,), start)


def move(moves, expected=(A, B)):
    """Return the command that moves `FIRST` to A and C.

    It is a compare-and-set: its sender saw the replicas `expected`, after `moves` earlier moves.
    """
    return ReplaceSegmentReplicas(FIRST, (A, C), expected, moves)


OWN = EMPTIED[0][0]
SHORT = replace(CLOSED, replica_set=(A, B, C), start_offset=0, length=2)
HEAD = ((OWN, replace(OPEN, start_offset=0)),)

TABLE = {
    # Arguments: held, logged
    repairs.a_reply_leaves_the_logs_copy_of_its_topic: ([(1, 1)], [(1, 2)]),
    # Arguments: before, read, installed, is_brought
    repairs.a_refresh_keeps_what_replies_brought_and_replays_nothing: (
        [(1, 2, 1, True), (1, 2, 2, False)],
        [(1, 2, 2, True), (1, 2, 1, False)],
    ),
    # Arguments: brought, journaled
    repairs.a_topic_that_a_reply_brought_is_journaled: ([(ONE, BOTH)], [(BOTH, ONE)]),
    # Arguments: before, installed
    repairs.a_topic_outlives_a_silent_vnode: ([(1, 1)], [(1, 2)]),
    # Arguments: listing, sent
    repairs.a_segment_is_registered_at_the_listed_edge: (
        [(SEALED, register(SECOND, 3)), (ACTIVE, register(SECOND, 4))],
        [(SEALED, register(SECOND, 4)), (SEALED, register(FIRST, 3))],
    ),
    # Arguments: refusing, closed
    repairs.a_sealed_refusal_is_remembered: (
        [(FIRST, FIRST), (FIRST, SECOND)],
        [(FIRST, None), (SECOND, FIRST)],
    ),
    # Arguments: target, closed, has_registered
    repairs.a_refused_producer_tries_the_next_segment_first: (
        [(SECOND, FIRST, False), (FIRST, FIRST, True)],
        [(FIRST, FIRST, False)],
    ),
    # Arguments: served, listing, mark
    repairs.no_record_is_served_at_or_above_the_horizon: (
        [(2, SEALED, 0), (3, SEALED, 4), (2, ((SECOND, NEXT),), 0)],
        [(3, SEALED, 3), (0, ACTIVE, 0)],
    ),
    # Arguments: head, answers, end
    repairs.a_recovery_takes_what_a_majority_holds: (
        [(OPEN, {A: 2, B: 1}, 1), (OPEN, {A: 2}, None), (OPEN, {A: 0}, 0)],
        [(OPEN, {A: 2, B: 1}, 2), (OPEN, {A: 2}, 0), (OPEN, {A: 1, B: 1}, None)],
    ),
    # Arguments: mark, head, ends
    repairs.a_majority_holds_what_a_frontend_takes_for_durable: (
        [(1, OPEN, {A: 2, B: 1}), (3, NEXT, {})],
        [(2, OPEN, {A: 2, B: 1, C: 2})],
    ),
    # Arguments: stop, listing, mark
    repairs.a_read_reaches_what_is_known_to_be_durable: (
        [(2, ACTIVE, 2), (3, SEALED, 5)],
        [(1, ACTIVE, 2), (2, SEALED, 5)],
    ),
    # Arguments: stop, listing, skipped
    repairs.an_ancestor_ends_at_its_listed_edge: (
        [(3, SEALED, 0), (0, EMPTIED, 3), (0, (), 9)],
        [(2, SEALED, 0), (3, SEALED, 4)],
    ),
    # Arguments: listing, is_ancestor, counter
    repairs.a_view_is_as_the_proof_of_pages_assumes: (
        [((*SEALED, (SECOND, NEXT)), False, 0), (SEALED, True, 9), ((), True, None)],
        [
            ((*ACTIVE, (SECOND, NEXT)), False, 0),
            ((*SEALED, (SECOND, OPEN)), False, 0),
            (((FIRST, replace(CLOSED, length=-1)),), False, 0),
            (ACTIVE, True, 0),
            ((), True, 3),
        ],
    ),
    # Arguments: is_unrecovered, is_refused
    repairs.every_kind_of_read_refuses_an_unrecovered_range: (
        [(True, True), (False, False)],
        [(True, False)],
    ),
    # Arguments: replicas, gave, is_refused
    repairs.a_sealed_record_is_read_from_any_replica_or_the_read_fails: (
        [((A, B), {A: True}, False), ((A, B), {A: False, B: False}, True)],
        [((A, B), {A: False}, True), ((A, B), {A: False, B: False}, False)],
    ),
    # Arguments: before, now, deleted
    repairs.a_range_keeps_its_edge: (
        [
            (SEALED, EMPTIED, FIRST),
            (SEALED, SEALED, None),
            (SEALED, (*SEALED, (SECOND, NEXT)), None),
        ],
        [(SEALED, (), FIRST), (SEALED, SEALED, FIRST), (((SECOND, CLOSED),), ACTIVE, None)],
    ),
    # Arguments: unused, still_unused, given
    repairs.no_range_id_is_given_twice: ([(1, 3, [1, 2])], [(1, 0, []), (1, 1, [0])]),
    # Arguments: before, asked, now, is_refused
    repairs.a_commit_that_would_move_its_group_back_is_refused: (
        [(LOW, HIGH, HIGH, False), (HIGH, LOW, HIGH, True)],
        [(HIGH, LOW, HIGH, False), (HIGH, LOW, LOW, True)],
    ),
    # Arguments: before, now, is_refused
    repairs.an_active_segment_keeps_its_replicas: (
        [(AT_REST, MOVED, False), (AT_HEAD, AT_HEAD, True)],
        [(AT_HEAD, AT_HEAD, False), (AT_HEAD, MOVED, True)],
    ),
    # Arguments: before, listed, now
    repairs.a_cached_head_has_the_listed_replicas: (
        [((C,), AT_HEAD, (A, B)), ((C,), AT_REST, (C,)), ((C,), None, (C,))],
        [((C,), AT_HEAD, (C,)), ((C,), AT_REST, (A, B))],
    ),
    # Arguments: sent, seen, is_sealed_with_it
    repairs.a_move_names_what_its_sender_saw: (
        [(move(WHILE_ACTIVE), AT_HEAD, False), (move(0), AT_HEAD, True), (move(0), AT_REST, False)],
        [(move(0), AT_HEAD, False), (SetSegmentReplicas(FIRST, (A,)), AT_REST, False)],
    ),
    # Arguments: taken, before, now
    repairs.a_move_replaces_only_what_its_sender_saw: (
        [(move(0), AT_REST, MOVED), (move(WHILE_ACTIVE), AT_HEAD, MOVED)],
        [
            (move(WHILE_ACTIVE), AT_REST, MOVED),
            (move(1), AT_REST, MOVED),
            (move(0, (B, A)), AT_REST, MOVED),
            (move(0), AT_REST, AT_REST),
        ],
    ),
    # Arguments: replicas, fenced, sealed_at
    repairs.a_fenced_follower_closes_its_head: (
        [((A, B), {A: 2, B: 1}, 2), ((A, B), {C: 1}, None)],
        [((A, B), {B: 1}, None), ((A, B), {A: 2, B: 1}, 1)],
    ),
    # Arguments: replicas, live, damaged, reached, goes_on, seals_the_fenced
    repairs.a_failover_goes_on_exactly_with_enough_fences: (
        [
            ((C, A, B), BOTH, NONE, BOTH, True),
            ((A, B), ONE, NONE, ONE, True),
            ((A, B, C), ALL, ONE, ALL, True),
            ((A, B, C), BOTH, NONE, BOTH, False),
            ((A, B, C), ALL, NONE, ALL, True, True),
        ],
        [((C, A, B), BOTH, NONE, ONE, True), ((C, A, B), BOTH, ONE, BOTH, True)],
    ),
    # Arguments: ended, fenced_at, start, records
    repairs.a_deleted_copy_stays_fenced_at_its_end: (
        [(2, 2, 2, 0)],
        [(2, None, 2, 0), (2, 2, 0, 0), (2, 2, 2, 1)],
    ),
    # Arguments: listed, is_unsure, is_deleted
    repairs.a_sweep_deletes_exactly_the_copies_without_a_listed_record: (
        [(None, False, True), (EMPTIED[0][1], False, True), (CLOSED, False, False)],
        [(None, False, False), (OPEN, False, True), (None, True, True)],
    ),
    # Arguments: sealed, ends
    repairs.every_majority_has_a_copy_up_to_a_seal: (
        [(SHORT, {A: 2, B: 2}), (SHORT, {A: 1}), (replace(SHORT, replica_set=(A, B)), {A: 2})],
        [(SHORT, {A: 2, B: 1})],
    ),
    # Arguments: listing, segment_id, end, mark, is_refused
    repairs.an_unconfirmed_end_is_not_hidden_behind_an_empty_page: (
        [
            (HEAD, OWN, 2, 1, True),
            (HEAD, OWN, 2, 2, False),
            (((OWN, SHORT),), OWN, 2, 1, False),
            ((), OWN, 2, 1, False),
        ],
        [(HEAD, OWN, 2, 1, False), (HEAD, OWN, 2, 2, True)],
    ),
    # Arguments: before, now, is_invalid
    repairs.each_command_of_an_operator_makes_a_new_version: (
        [(1, 2, False), (1, 1, True)],
        [(1, 1, False), (1, 2, True)],
    ),
    # Arguments: named, current, is_applied
    repairs.no_command_lands_on_a_later_version: ([(1, 1, True), (1, 2, False)], [(1, 2, True)]),
    # Arguments: order, copy, is_obeyed
    repairs.no_order_deletes_the_copy_of_a_later_move: (
        [(1, 1, True), (1, 2, False)],
        [(1, 2, True), (1, 0, False)],
    ),
    repairs.each_step_is_one_that_the_proof_allows: ([(True,)], [(False,)]),
    # Arguments: moves, copy
    repairs.a_new_replica_knows_its_move: ([(1, 2)], [(1, 1)]),
    # Arguments: replicas, fenced
    repairs.no_old_head_takes_a_batch_once_its_name_is_used_again: (
        [((A, B, C), BOTH), ((A, B), ONE)],
        [((A, B, C), ONE)],
    ),
    # Arguments: replicas, configured, brokers
    repairs.a_segment_is_opened_with_all_its_replicas: (
        [((A, B), 2, (A, B, C)), ((A, B), 3, (A, B))],
        [((A, B), 3, (A, B, C)), ((A, A), 2, (A, B))],
    ),
}

CASES = tuple(
    case
    for invariant, (holds, broken) in TABLE.items()
    for case in tell(invariant, holds=holds, broken=broken)
)
