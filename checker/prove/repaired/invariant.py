"""The lower layer of the proof: the invariant of one segment, its copies and all that refers to it.

The invariant is a conjunction. Each function is one of its conditions (a "part"), and its name says
what it states. It returns a formula for unknown integers and a bool for concrete ones, so the proof
and the search check the same code. Brokers are numbers here: b2 is 2. "The log" is the control
plane's Raft log, and a segment's "edge" is its sealed end. A record is "committed" once a majority
of the first replicas has taken it before their fences.

The formulas are built without branching: `ascending(a, b, c)` is a <= b <= c, so
`ascending(a + 1, b)` is a < b, and `implies(p, q, r)` is "if p, then q and r".
`integer_if(p, a, b)` is "a if p, else b". A "head" is an active segment, and a "spare" is the
broker to which healing moves a copy.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from inspect import isfunction
from itertools import combinations
from typing import NamedTuple

from malachi_model.checker.prove.engine.formulas import integer_if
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

Brokers = tuple[int, ...]


class BrokerCopy(NamedTuple):
    """What one broker keeps of a segment: the records from `start` up to `end`, if any."""

    is_stored: Formula
    start: int
    end: int
    is_fenced: Formula
    latch: int
    """The end that a fence answers. A tail that is written back may lie above it."""
    move: int
    """The number of the move for which healing has made the copy, or 0."""
    taken: int
    """How many records the broker has stored before its first fence, deleted since or not."""


NO_COPY = BrokerCopy(is_stored=False, start=0, end=0, is_fenced=False, latch=0, move=0, taken=0)


@dataclass(frozen=True, slots=True)
class Lifetime:
    """All that has happened to one segment id, including what the cluster has since forgotten."""

    is_opened: Formula
    """Whether the control plane has ever registered the segment."""
    start: int
    first_replicas: Brokers
    """The replicas that the segment was opened with, the primary first."""
    is_sealed: Formula
    edge: int
    size: int
    sealed_at: int
    is_covered: Formula
    """Whether a limit of retention, or an operator's request, covers the segment's removal."""
    is_expired: Formula
    """Whether the control plane has accepted a `delete_segment` for the segment."""
    is_listed: Formula
    replicas: Brokers
    moves: int
    copy_at: Callable[[int], BrokerCopy]

    def taken_by(self, broker: int) -> int:
        """Return the offset up to which a broker has stored records before its first fence."""
        return self.start + self.copy_at(broker).taken

    @property
    def written(self) -> int:
        """The offset after the last record that the segment's primary has stored."""
        return self.taken_by(self.first_replicas[0])


class ListEntry(NamedTuple):
    """A segment as the control plane or a frontend's view lists it."""

    start: int
    edge: int | None
    """The offset at which the sealed segment ends; None while the segment is active."""
    replicas: Brokers
    moves: int
    size: int = 0
    sealed_at: int = 0


Part = Callable[..., Formula]
Claim = tuple[Part, Formula]


# The lemma. It follows from the conditions of segments and their copies.


def committed_records_stay_on_a_majority(it: Lifetime, end: int) -> Formula:
    """[ROL-32] Committed records stay on a majority of listed replicas until removal is allowed."""
    holders = _is_majority([_stores(it, each, end) for each in it.replicas])
    is_due = all_of(is_committed(it, end), negation(it.is_covered))
    return implies(is_due, it.is_listed, holders)


def committed_records_lie_below_the_edge(it: Lifetime, end: int) -> Formula:
    """[ROL-35] A seal covers every record that is committed, before the seal or after it."""
    return implies(all_of(is_committed(it, end), it.is_sealed), ascending(end, it.edge))


def a_sealed_segment_has_a_whole_copy(it: Lifetime) -> Formula:
    """[HEA-30] Unless it may be deleted, a sealed segment is whole on some listed replica."""
    is_held = any_of(*(_stores(it, each, it.edge) for each in it.replicas))
    return implies(all_of(it.is_sealed, negation(it.is_covered)), is_held)


# Segments and their copies


def a_sealed_segment_commits_nothing_above_its_edge(it: Lifetime) -> Formula:
    """[ROL-35] The primary, or a replica of every majority, is fenced at or below a sealed edge.

    That also holds after the segment has expired.
    """
    return implies(it.is_sealed, _is_closed_at(it, it.edge))


def a_segment_keeps_its_replicas_until_it_is_sealed(it: Lifetime) -> Formula:
    """[REP-13] A segment's replica set does not change while the segment is active.

    So a failover asks the same brokers that acknowledged its records.
    """
    is_unmoved = equal(it.moves, 0)
    keeps_replicas = implies(is_unmoved, all_equal(it.replicas, it.first_replicas))
    return implies(it.is_opened, any_of(it.is_sealed, is_unmoved), keeps_replicas)


def a_history_is_in_order(it: Lifetime) -> Formula:
    """[RNG-19] A segment is opened, sealed, requested for removal and expired in that order.

    It is listed until it expires, and its sealed end lies within what its primary has written.
    """
    return all_of(
        implies(any_of(it.is_listed, it.is_sealed), it.is_opened),
        implies(it.is_expired, it.is_covered),
        implies(it.is_covered, it.is_sealed),
        implies(it.is_sealed, ascending(it.start, it.edge, it.written)),
        implies(
            it.is_opened,
            any_of(it.is_listed, it.is_expired),
            ascending(0, it.moves),
            are_replicas(it, it.first_replicas),
            are_replicas(it, it.replicas),
        ),
    )


def a_copy_lies_within_its_segment(it: Lifetime, broker: int) -> Formula:
    """[ROL-34] A broker stores only what the primary wrote and, until fenced, all that it took.

    A latch is where the broker stopped taking records, or within the sealed segment.
    """
    copy, taken = it.copy_at(broker), it.taken_by(broker)
    is_cut = all_of(it.is_sealed, ascending(it.start, copy.latch, it.edge))
    # A deletion leaves an empty copy that starts at its latch, so that the fence is remembered.
    is_deleted = all_of(copy.is_fenced, it.is_sealed, equal(copy.start, copy.latch))
    return all_of(
        ascending(it.start, taken, it.written),
        any_of(it.is_opened, equal(copy.taken, 0)),
        implies(copy.is_stored, a_sent_copy_was_written(it, copy.start, copy.end)),
        implies(copy.is_stored, any_of(equal(copy.start, it.start), is_deleted)),
        implies(copy.is_fenced, copy.is_stored, any_of(equal(copy.latch, taken), is_cut)),
        any_of(copy.is_fenced, equal(integer_if(copy.is_stored, copy.end, it.start), taken)),
    )


def a_listed_replica_holds_its_share(it: Lifetime, broker: int) -> Formula:
    """[HEA-17] Until expiry, a replica has all sealed data, or is a first one with all it took."""
    is_whole = all_of(it.is_sealed, _stores(it, broker, it.edge))
    is_intact = all_of(
        _is_among(broker, it.first_replicas), _stores(it, broker, it.taken_by(broker))
    )
    return implies(
        all_of(_is_kept(it), _is_among(broker, it.replicas)), any_of(is_whole, is_intact)
    )


def the_log_lists_a_segment_as_it_is(it: Lifetime, entry: ListEntry) -> Formula:
    """[RNG-19] The control plane lists a segment's true start, seal and replicas.

    The start and the seal never change, except that an expired segment is listed as empty.
    """
    return all_of(
        it.is_listed,
        equal(entry.start, integer_if(it.is_expired, it.edge, it.start)),
        iff(it.is_sealed, entry.edge is not None),
        entry.edge is None or _has_the_seal(it, entry),
        all_equal(entry.replicas, it.replicas),
        equal(entry.moves, it.moves),
    )


def segment_facts(it: Lifetime, brokers: Brokers = ()) -> Iterator[Claim]:
    """Yield each invariant of a segment and of its copies at `brokers`, as (function, formula)."""
    for part in (
        a_sealed_segment_commits_nothing_above_its_edge,
        a_segment_keeps_its_replicas_until_it_is_sealed,
        a_history_is_in_order,
    ):
        yield part, part(it)
    for of_copy in (a_copy_lies_within_its_segment, a_listed_replica_holds_its_share):
        yield from ((of_copy, of_copy(it, each)) for each in brokers)


# Frontends and messages. Once one of these holds, no step makes it false.


def a_view_lists_what_the_log_has_listed(it: Lifetime, entry: ListEntry) -> Formula:
    """[REP-1] A view lists each segment as the control plane listed it at some time."""
    if entry.edge is None:
        opened = a_head_is_as_it_was_opened(it, entry.start, entry.replicas)
        return all_of(opened, equal(entry.moves, 0))
    is_emptied = all_of(it.is_expired, equal(entry.start, it.edge))
    return all_of(
        it.is_sealed,
        _has_the_seal(it, entry),
        any_of(equal(entry.start, it.start), is_emptied),
        are_replicas(it, entry.replicas),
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


def a_sent_copy_was_written(it: Lifetime, start: int, end: int) -> Formula:
    """[ROL-31] A forwarded batch or tail is a prefix of what the primary wrote, or is empty."""
    is_prefix = any_of(equal(start, it.start), equal(start, end))
    return all_of(it.is_opened, ascending(it.start, start, end, it.written), is_prefix)


def a_replica_confirms_only_what_it_took(it: Lifetime, broker: int, end: int) -> Formula:
    """[ROL-32] A replica confirms only records that it took before its first fence."""
    return all_of(it.is_opened, ascending(end, it.taken_by(broker)))


def a_recovery_hears_only_what_was_taken(it: Lifetime, broker: int, end: int) -> Formula:
    """[REP-20] A replica reports no more than it stored before its fence, or than a seal covers."""
    is_sealed_in = all_of(it.is_sealed, ascending(end, it.edge))
    return any_of(a_replica_confirms_only_what_it_took(it, broker, end), is_sealed_in)


def an_acknowledged_record_is_committed(it: Lifetime, end: int) -> Formula:
    """[ROL-32] A primary acknowledges the records below `end` only once they are committed."""
    return is_committed(it, end)


def a_recovered_end_is_committed_or_sealed(it: Lifetime, end: int) -> Formula:
    """[REP-6] No later seal lies below the end that a recovery finds."""
    return any_of(is_committed(it, end), all_of(it.is_sealed, ascending(end, it.edge)))


def a_fence_answers_the_end_of_a_closed_copy(it: Lifetime, broker: int, end: int) -> Formula:
    """[ROL-33] A copy that has answered a fence stays fenced.

    Unless the segment is sealed already, the answer is where the broker stopped taking records.
    """
    is_right = any_of(it.is_sealed, equal(end, it.taken_by(broker)))
    return all_of(it.copy_at(broker).is_fenced, is_right)


def a_seal_covers_all_that_can_be_committed(it: Lifetime, length: int) -> Formula:
    """[HEA-10] A seal finds its segment sealed, or no record above its edge can gain a majority."""
    edge = it.start + length
    is_right = all_of(_is_closed_at(it, edge), ascending(it.start, edge, it.written))
    return all_of(it.is_opened, any_of(it.is_sealed, is_right))


def a_healing_copy_is_whole(it: Lifetime, start: int, end: int) -> Formula:
    """[HEA-30] A copy on its way to a new replica ends at the edge, and lacks only what expired."""
    is_whole = any_of(equal(start, it.start), all_of(it.is_expired, equal(start, end)))
    return all_of(it.is_sealed, equal(end, it.edge), is_whole)


def a_spare_keeps_its_copy_until_its_move(it: Lifetime, broker: int, moves: int) -> Formula:
    """[REP-23] While the segment has moved `moves` times, the copy is whole and of a later move."""
    is_ready = all_of(_stores(it, broker, it.edge), ascending(moves + 1, it.copy_at(broker).move))
    is_current = all_of(_is_kept(it), equal(moves, it.moves))
    return all_of(it.is_sealed, ascending(moves, it.moves), implies(is_current, is_ready))


def a_move_lists_only_replicas_and_spares(
    it: Lifetime, replicas: Brokers, moves: int | None
) -> Formula:
    """[REP-15] Each broker of a proposed replica set is listed already, or has a whole copy.

    That must hold for as long as the control plane would accept the proposal. `moves` is the number
    of earlier replica changes that the command expects; None if the command gives no such number.
    """
    named = it.moves if moves is None else moves
    fit = (
        any_of(_is_among(each, it.replicas), a_spare_keeps_its_copy_until_its_move(it, each, named))
        for each in replicas
    )
    is_current = implies(equal(named, it.moves), *fit)
    return all_of(it.is_opened, are_replicas(it, replicas), ascending(named, it.moves), is_current)


def an_order_to_clear_spares_listed_copies(it: Lifetime, broker: int, move: int) -> Formula:
    """[REP-23] An order to clear a copy names a past move; a listed broker's copy is newer."""
    is_listed = all_of(_is_kept(it), _is_among(broker, it.replicas))
    is_newer = ascending(move + 1, it.copy_at(broker).move)
    return all_of(it.is_sealed, ascending(0, move, it.moves), implies(is_listed, is_newer))


def an_order_to_cut_names_the_edge(it: Lifetime, edge: int) -> Formula:
    """[HEA-18] A broker is told to truncate a copy only at the sealed end of its segment."""
    return all_of(it.is_sealed, equal(edge, it.edge))


def only_a_covered_segment_is_deleted(it: Lifetime) -> Formula:
    """[HEA-23] A `delete_segment` is sent only for a segment that a request covers."""
    return it.is_covered


def only_expired_records_are_removed(it: Lifetime) -> Formula:
    """[HEA-23] Brokers are told to delete a segment only if it has expired, or is sealed empty."""
    return all_of(it.is_sealed, any_of(it.is_expired, equal(it.start, it.edge)))


# Single steps


def each_step_is_one_of_the_abstract_log(is_so: Formula) -> Formula:
    """[REP-10] Each command, sweep, new durable mark or read is a step of the abstract log."""
    # The caller builds the formula. This function gives it a name and a rule in reports.
    return is_so


def a_segment_is_opened_once(was_opened: Formula) -> Formula:
    """[REP-10] A newly listed segment was never opened before."""
    return negation(was_opened)


def a_batch_is_acknowledged_where_it_was_written(written: int, count: int, last: int) -> Formula:
    """[PRD-27] A batch is acknowledged at the offsets right after its primary's earlier records."""
    return equal(last, written + count - 1)


def a_batch_only_extends_open_copies(old: Lifetime, new: Lifetime, broker: int) -> Formula:
    """[ROL-31] A batch changes only a replica's open copy: it grows, at most to the primary's."""
    copy = new.copy_at(broker)
    return all_of(
        _is_among(broker, old.first_replicas),
        negation(any_of(old.copy_at(broker).is_fenced, copy.is_fenced)),
        copy.is_stored,
        all_equal((copy.start, copy.move), (old.start, old.copy_at(broker).move)),
        ascending(old.start, old.taken_by(broker), copy.end, new.written),
    )


def retention_chooses_only_what_is_over_a_limit(is_old: Formula, is_too_much: Formula) -> Formula:
    """[HEA-19] Retention picks a segment only if too old, or too large with later sealed ones."""
    return any_of(is_old, is_too_much)


def a_seal_has_the_true_size_and_time(found: tuple[int, ...], expected: tuple[int, ...]) -> Formula:
    """[ROL-3] A fence answers the size of its records. A seal has that size, and its own time."""
    return all_equal(found, expected)


def a_view_never_goes_back(older: int, newer: int) -> Formula:
    """[REP-2] A view's newest segment never goes back, and no head or batch is ahead of it."""
    # Both arguments are sequence numbers of segments.
    return ascending(older, newer)


def a_copy_holds_what_the_primary_wrote(offset: int, serial: int, place: int) -> Formula:
    """[ROL-32] Each record of a copy is the one that the primary wrote at that position.

    The record's own offset also equals that position.
    """
    # `place` is where the copy has the record, and `serial` is where the primary wrote it.
    return all_of(equal(offset, place), equal(serial, place))


def a_step_ends_in_a_state_of_the_assumed_shape(is_so: Formula) -> Formula:
    """[RNG-2] After a step, the state still has the form that the proof assumes before a step."""
    # This only names the caller's formula, such as "only the last segment is active", for reports.
    return is_so


def is_committed(it: Lifetime, end: int) -> Formula:
    """Return the formula that a majority of the first replicas took the records below `end`."""
    took = [ascending(end, it.taken_by(each)) for each in it.first_replicas]
    return all_of(it.is_opened, _is_majority(took))


def are_replicas(it: Lifetime, brokers: Brokers) -> Formula:
    """Return the formula that `brokers` are distinct, and as many as the first replicas."""
    return len(brokers) == len(it.first_replicas) and are_different(brokers)


def are_different(numbers: tuple[int, ...]) -> Formula:
    """Return a formula that is true if no two of the integers are equal."""
    return all_of(*(negation(equal(*pair)) for pair in combinations(numbers, 2)))


def _is_among(broker: int, brokers: Brokers) -> Formula:
    return any_of(*(equal(broker, each) for each in brokers))


def _is_majority(formulas: list[Formula]) -> Formula:
    """Return the formula that more than half of `formulas` hold."""
    return any_of(*(all_of(*some) for some in combinations(formulas, len(formulas) // 2 + 1)))


def _is_kept(it: Lifetime) -> Formula:
    """Return the formula that a segment is opened, and neither expired nor sealed empty."""
    return all_of(it.is_opened, negation(only_expired_records_are_removed(it)))


def _is_closed_at(it: Lifetime, edge: int) -> Formula:
    """Return whether the primary, or a replica of each majority, is fenced at or below `edge`."""
    closed = [
        all_of(it.copy_at(each).is_fenced, ascending(it.taken_by(each), edge))
        for each in it.first_replicas
    ]
    # The primary comes first. Every majority has a closed replica if the others are no majority.
    return any_of(closed[0], negation(_is_majority([*map(negation, closed)])))


def _stores(it: Lifetime, broker: int, end: int) -> Formula:
    """Return the formula that a broker holds all of a segment's records below `end`."""
    copy = it.copy_at(broker)
    is_stored = all_of(copy.is_stored, equal(copy.start, it.start), ascending(end, copy.end))
    return any_of(ascending(end, it.start), is_stored)


def _has_the_seal(it: Lifetime, entry: ListEntry) -> Formula:
    """Return the formula that a sealed entry agrees with the segment's actual seal."""
    assert entry.edge is not None, "the entry is sealed"
    has_size = any_of(equal(entry.size, it.size), all_of(it.is_expired, equal(entry.size, 0)))
    return all_of(equal(entry.edge, it.edge), equal(entry.sealed_at, it.sealed_at), has_size)


PARTS: tuple[Part, ...] = tuple(
    each
    for each in tuple(globals().values())
    if isfunction(each) and (each.__doc__ or "")[:1] == "["
)
