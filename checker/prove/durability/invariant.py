"""The durability proof's inductive invariant, about segments and all that refers to them.

The invariant is a conjunction. Each function is one of its conditions (a "part"), and its name says
what it states. It returns a formula for unknown integers and a bool for concrete ones, so the proof
and the search check the same code. Brokers are numbers here: b2 is 2. "The log" is the control
plane's Raft log, and a segment's "edge" is its sealed end.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import combinations
from typing import NamedTuple

from malachi_model.checker.prove.durability.formulas import integer_if
from malachi_model.checker.support.formulas import (
    Formula,
    all_equal,
    all_of,
    any_of,
    ascending,
    equal,
    iff,
    implies,
    negation,
)

REPLICAS = 3
Brokers = tuple[int, ...]


class BrokerCopy(NamedTuple):
    """What one broker keeps of a segment: the records from `start` up to `end`, if any."""

    is_stored: Formula
    start: int
    end: int
    is_fenced: Formula


NO_COPY = BrokerCopy(is_stored=False, start=0, end=0, is_fenced=False)


@dataclass(frozen=True, slots=True)
class Lifetime:
    """All that has happened to one segment id, including what the cluster has since forgotten."""

    seq: int
    is_opened: Formula
    """Whether the control plane has ever registered the segment."""
    start: int
    first_replicas: Brokers
    """The replicas that the segment was opened with, the primary first."""
    written: int
    """The offset after the last record that the segment's primary has stored."""
    acknowledged: int
    """The offset after the last record that the segment's primary has acknowledged."""
    is_sealed: Formula
    edge: int
    is_expired: Formula
    """Whether the control plane has accepted a `delete_segment` for the segment."""
    is_listed: Formula
    replicas: Brokers
    moves: int
    copy_at: Callable[[int], BrokerCopy]


class ListEntry(NamedTuple):
    """A segment as the control plane or a frontend's view lists it."""

    start: int
    edge: int | None
    """The offset at which the sealed segment ends; None while the segment is active."""
    replicas: Brokers
    moves: int


Part = Callable[..., Formula]
Claim = tuple[Part, Formula]


# The theorem


def acknowledged_records_stay_on_a_majority(it: Lifetime) -> Formula:
    """[ROL-32] Until a segment expires, two of its three replicas hold all acknowledged records."""
    return implies(_is_retained(it), _majority_holds_acknowledged(it, it.replicas))


def acknowledged_records_are_listed_below_the_edge(it: Lifetime) -> Formula:
    """[ROL-35] The control plane lists a segment from its opening until it expires.

    If the segment is sealed, all its acknowledged records lie below its sealed end.
    """
    stays_listed = implies(_is_retained(it), it.is_listed)
    return all_of(stays_listed, implies(it.is_sealed, ascending(it.acknowledged, it.edge)))


def segments_share_no_offset(one: Lifetime, other: Lifetime) -> Formula:
    """[RNG-16] A segment starts at or above the sealed end of each earlier one, expired or not."""
    is_earlier = all_of(one.is_opened, other.is_opened, ascending(one.seq + 1, other.seq))
    return implies(is_earlier, one.is_sealed, ascending(one.edge, other.start))


def a_batch_is_acknowledged_where_it_was_written(written: int, count: int, last: int) -> Formula:
    """[PRD-27] A batch is acknowledged at the offsets right after its primary's earlier records."""
    return equal(last, written + count - 1)


THEOREM = (
    acknowledged_records_stay_on_a_majority,
    acknowledged_records_are_listed_below_the_edge,
    segments_share_no_offset,
    a_batch_is_acknowledged_where_it_was_written,
)


# Segments and their copies


def a_sealed_segment_acknowledges_no_batch(it: Lifetime) -> Formula:
    """[ROL-35] A sealed segment's primary is fenced, or both its followers are.

    So no batch can reach a majority. That also holds after the segment has expired.
    """
    return implies(it.is_sealed, _is_fenced_against_writes(it))


def a_segment_keeps_its_replicas_until_it_is_sealed(it: Lifetime) -> Formula:
    """[REP-13] A segment's replica set does not change while the segment is active.

    So a failover asks the same brokers that acknowledged its records.
    """
    is_unmoved = equal(it.moves, 0)
    keeps_replicas = implies(is_unmoved, all_equal(it.replicas, it.first_replicas))
    return implies(it.is_opened, any_of(it.is_sealed, is_unmoved), keeps_replicas)


def a_history_is_in_order(it: Lifetime) -> Formula:
    """[RNG-19] A segment is opened, sealed and expired in that order.

    Its sealed end lies within what its primary has written.
    """
    return all_of(
        implies(any_of(it.is_listed, it.is_sealed), it.is_opened),
        implies(it.is_expired, it.is_sealed),
        implies(it.is_sealed, ascending(it.start, it.edge, it.written)),
        implies(
            it.is_opened,
            ascending(it.start, it.acknowledged, it.written),
            ascending(0, it.moves),
            are_replicas(it.first_replicas),
            are_replicas(it.replicas),
        ),
    )


def the_primary_has_all_that_was_written(it: Lifetime) -> Formula:
    """[ROL-31] A primary holds all that it wrote, unless it is fenced and the segment is sealed."""
    primary = it.copy_at(it.first_replicas[0])
    is_whole = equal(integer_if(primary.is_stored, primary.end, it.start), it.written)
    return implies(it.is_opened, any_of(all_of(it.is_sealed, primary.is_fenced), is_whole))


def a_copy_lies_within_its_segment(it: Lifetime, broker: int) -> Formula:
    """[ROL-34] A broker's copy lies within its segment, and begins at the segment's start.

    Only a fenced copy of a sealed segment may begin elsewhere.
    """
    copy = it.copy_at(broker)
    return all_of(
        implies(copy.is_fenced, copy.is_stored),
        implies(
            copy.is_stored,
            it.is_opened,
            ascending(it.start, copy.start, copy.end, it.written),
            any_of(equal(copy.start, it.start), all_of(it.is_sealed, copy.is_fenced)),
        ),
    )


def the_newest_segment_stays_listed(it: Lifetime, newest: Lifetime) -> Formula:
    """[REP-10] The control plane always lists the newest segment of the range.

    So it always knows the highest segment id and the highest sealed end.
    """
    return implies(it.is_opened, ascending(it.seq, newest.seq), newest.is_listed)


def the_log_lists_a_segment_as_it_is(it: Lifetime, entry: ListEntry) -> Formula:
    """[RNG-19] The control plane lists a segment's true start, sealed end and replicas.

    The start and the sealed end never change, except that an expired segment is listed as empty.
    """
    return all_of(
        it.is_listed,
        equal(entry.start, integer_if(it.is_expired, it.edge, it.start)),
        iff(it.is_sealed, entry.edge is not None),
        entry.edge is None or equal(entry.edge, it.edge),
        all_equal(entry.replicas, it.replicas),
        equal(entry.moves, it.moves),
    )


def segment_facts(it: Lifetime, brokers: Brokers = ()) -> Iterator[Claim]:
    """Yield each invariant of one segment, as (function, formula).

    That includes the invariants of its copies at its replicas and at `brokers`.
    """
    for part in (
        acknowledged_records_stay_on_a_majority,
        acknowledged_records_are_listed_below_the_edge,
        a_sealed_segment_acknowledges_no_batch,
        a_segment_keeps_its_replicas_until_it_is_sealed,
        a_history_is_in_order,
        the_primary_has_all_that_was_written,
    ):
        yield part, part(it)
    for broker in (*it.first_replicas, *it.replicas, *brokers):
        yield a_copy_lies_within_its_segment, a_copy_lies_within_its_segment(it, broker)


# Frontends and messages. Once one of these holds, no step makes it false.


def a_view_lists_what_the_log_has_listed(it: Lifetime, entry: ListEntry) -> Formula:
    """[REP-1] A view lists each segment as the control plane listed it at some time."""
    if entry.edge is None:
        opened = a_head_is_as_it_was_opened(it, entry.start, entry.replicas)
        return all_of(opened, equal(entry.moves, 0))
    is_emptied = all_of(it.is_expired, equal(entry.start, it.edge))
    return all_of(
        it.is_sealed,
        equal(entry.edge, it.edge),
        any_of(equal(entry.start, it.start), is_emptied),
        are_replicas(entry.replicas),
        ascending(0, entry.moves, it.moves),
        implies(equal(entry.moves, it.moves), all_equal(entry.replicas, it.replicas)),
    )


def a_head_is_as_it_was_opened(it: Lifetime, start: int, replicas: Brokers) -> Formula:
    """[REP-14] A frontend's cached active segment has the start and replicas it was opened with.

    The same holds for each batch that is sent to the segment.
    """
    return all_of(it.is_opened, equal(start, it.start), all_equal(replicas, it.first_replicas))


def a_roll_names_the_primary(it: Lifetime, start: int, primary: int) -> Formula:
    """[ROL-1] A pending roll and its fence have the segment's start and its original primary."""
    return all_of(it.is_opened, equal(start, it.start), equal(primary, it.first_replicas[0]))


def a_fence_answers_the_end_of_a_closed_copy(it: Lifetime, broker: int, end: int) -> Formula:
    """[ROL-33] A copy that has answered a fence stays fenced.

    Until the segment is sealed, the copy also keeps the end offset that it answered.
    """
    copy = it.copy_at(broker)
    return all_of(copy.is_fenced, any_of(it.is_sealed, equal(end, copy.end)))


def a_seal_covers_all_that_can_be_acknowledged(it: Lifetime, length: int) -> Formula:
    """[HEA-10] A seal covers all acknowledged records, and no more can be acknowledged.

    It is sent only once the segment's primary is fenced, or both its followers are.
    """
    is_right = all_of(
        _is_fenced_against_writes(it), ascending(it.acknowledged, it.start + length, it.written)
    )
    return all_of(it.is_opened, any_of(it.is_sealed, is_right))


def a_move_keeps_a_majority(it: Lifetime, replicas: Brokers, moves: int | None) -> Formula:
    """[REP-15] Two brokers of a proposed replica set hold all acknowledged records.

    That must hold for as long as the control plane would accept the proposal. `moves` is the number
    of earlier replica changes that the command expects; None if the command gives no such number.
    """
    is_current = moves is None or equal(moves, it.moves)
    return all_of(
        it.is_opened,
        _is_fenced_against_writes(it),
        are_replicas(replicas),
        moves is None or ascending(moves, it.moves),
        implies(all_of(is_current, _is_retained(it)), _majority_holds_acknowledged(it, replicas)),
    )


def only_an_opened_segment_is_deleted(it: Lifetime) -> Formula:
    """[HEA-23] A `delete_segment` is sent only for a segment that was once opened.

    So the reply `no_such_segment` means that the segment has expired.
    """
    return it.is_opened


def only_expired_records_are_removed(it: Lifetime) -> Formula:
    """[HEA-23] Brokers are told to delete a segment only if it has expired, or is sealed empty."""
    return all_of(it.is_sealed, any_of(it.is_expired, equal(it.start, it.edge)))


# The shape of states


def a_copy_holds_what_the_primary_wrote(offset: int, serial: int, place: int) -> Formula:
    """[ROL-32] Each record of a copy is the one that the primary wrote at that position.

    The record's own offset also equals that position.
    """
    return all_of(equal(offset, place), equal(serial, place))


def a_step_ends_in_a_state_of_the_assumed_shape(is_so: Formula) -> Formula:
    """[RNG-2] After a step, the state still has the form that the proof assumes before a step."""
    return is_so


def are_replicas(brokers: Brokers) -> Formula:
    """Return a formula that is true if `brokers` are three different brokers."""
    return len(brokers) == REPLICAS and are_different(brokers)


def are_different(numbers: tuple[int, ...]) -> Formula:
    """Return a formula that is true if no two of the integers are equal."""
    return all_of(*(negation(equal(*pair)) for pair in combinations(numbers, 2)))


def _is_retained(it: Lifetime) -> Formula:
    return all_of(it.is_opened, negation(it.is_expired))


def _is_fenced_against_writes(it: Lifetime) -> Formula:
    primary, *followers = (it.copy_at(each).is_fenced for each in it.first_replicas)
    return any_of(primary, all_of(*followers))


def _majority_holds_acknowledged(it: Lifetime, brokers: Brokers) -> Formula:
    holders = (
        all_of(copy.is_stored, equal(copy.start, it.start), ascending(it.acknowledged, copy.end))
        for copy in map(it.copy_at, brokers)
    )
    pairs = (all_of(*pair) for pair in combinations(holders, 2))
    return any_of(equal(it.acknowledged, it.start), *pairs)


PARTS: tuple[Part, ...] = (
    *THEOREM,
    a_sealed_segment_acknowledges_no_batch,
    a_segment_keeps_its_replicas_until_it_is_sealed,
    a_history_is_in_order,
    the_primary_has_all_that_was_written,
    a_copy_lies_within_its_segment,
    the_newest_segment_stays_listed,
    the_log_lists_a_segment_as_it_is,
    a_view_lists_what_the_log_has_listed,
    a_head_is_as_it_was_opened,
    a_roll_names_the_primary,
    a_fence_answers_the_end_of_a_closed_copy,
    a_seal_covers_all_that_can_be_acknowledged,
    a_move_keeps_a_majority,
    only_an_opened_segment_is_deleted,
    only_expired_records_are_removed,
    a_copy_holds_what_the_primary_wrote,
    a_step_ends_in_a_state_of_the_assumed_shape,
)
