"""The small pure rules of the repairs, against a brute-force reading of their spec rules.

A *head* is an active segment, and its first replica is the primary. A `Latch(end, bytes)` is the
fence on a copy, and `FenceAnswer(broker, end, bytes)` reports it.
"""

from itertools import combinations, permutations, product

import pytest

from malachi_model.reference import calling, coordinating, repairs, store, vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.store import Latch, Log
from malachi_model.spec.commands import SealSegment, SetSegmentReplicas
from malachi_model.spec.laws import repairs as invariants
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Refusal, Sealed
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import RangeId, Record, Segment, SegmentId, State

RANGE, OTHER = RangeId("t", 0), RangeId("t", 1)
HEAD, START = SegmentId(RANGE, 0), 3
RECORD = Record(None, b"v")
SETS = [tuple(f"b{at}" for at in range(size, 0, -1)) for size in range(1, 6)]
each_size = pytest.mark.parametrize("replicas", SETS, ids=len)


def subsets(items):
    return [frozenset(each) for size in range(len(items) + 1) for each in combinations(items, size)]


def majorities(replicas):
    """Every subset that has more than half of the replicas."""
    return [each for each in subsets(replicas) if len(each) > len({*replicas} - each)]


def meeting_every_majority(replicas):
    """The subsets of the replicas that intersect every majority."""
    every = majorities(replicas)
    return {each for each in subsets(replicas) if all(each & one for one in every)}


def segment(length=None, start=START, replicas=("b1",), range_id=RANGE):
    """A segment that is sealed at `length`, or active if there is no length."""
    state = State.ACTIVE if length is None else State.SEALED
    return Segment(range_id, replicas, start, state=state, length=length)


def listing(replicas):
    """Metadata with one active segment on these replicas."""
    return Metadata(segments=Map({HEAD: segment(replicas=replicas)}))


@each_size
def test_a_recovery_ends_where_a_majority_holds_whatever_the_silent_replicas_have(replicas):
    """[REP-6] A silent replica has anything from no record to all that its primary has."""
    # `held` maps the replicas' true ends to the highest end that a majority has. In `heard`, None
    # is a silent replica. The end is known only if all possible true ends give the same one.
    head, every = segment(replicas=replicas), majorities(replicas)
    held = {
        ends: max(min(ends[replicas.index(one)] for one in each) for each in every)
        for ends in product(range(START, START + 3), repeat=len(replicas))
    }
    for heard in product([None, *range(START, START + 3)], repeat=len(replicas)):
        answers = {each: end for each, end in zip(replicas, heard, strict=True) if end is not None}
        unknown = range(START, (heard[0] or 0) + 1)
        possible = {held[e] for e in product(*(unknown if e is None else [e] for e in heard))}
        end = possible.pop() if len(possible) == 1 else None

        assert repairs.durable_end(head, answers) == end, answers
        assert not heard[0] or invariants.a_recovery_takes_what_a_majority_holds(head, answers, end)


@each_size
def test_the_repair_fences_any_set_that_meets_every_majority_and_malachi_needs_a_majority(replicas):
    """[REP-17, HEA-25] The two rules differ only for an even number of
    replicas, where half is enough.
    """
    enough = {each for each in subsets(replicas) if repairs.are_enough(each, replicas)}
    documented = {each for each in subsets(replicas) if calling.may_fence((*each,), replicas)}

    assert enough == meeting_every_majority(replicas)
    assert documented == {*majorities(replicas)}
    assert (enough == documented) == (len(replicas) % 2 == 1)


def outages(replicas):
    """Yield who lives, the damaged copies, and the sound replicas if a failover is needed."""
    every = majorities(replicas)
    for live, damaged in product(subsets(replicas), repeat=2):
        is_needed = replicas[0] not in live or damaged or live not in every
        failed = [(HEAD, each) for each in damaged]
        yield live | {"spare"}, failed, live - damaged if is_needed else frozenset()


@each_size
def test_a_failover_also_begins_where_no_majority_is_alive(replicas):
    """[REP-17, HEA-8] Whenever a failover is needed, it asks the live,
    undamaged replicas, if there are any.
    """
    for live, failed, sound in outages(replicas):
        documented = coordinating.failover_candidates
        found = repairs.failover_without_a_majority(documented, listing(replicas), live, failed)

        assert found == (((HEAD, (*filter(sound.__contains__, replicas),)),) if sound else ())


@each_size
def test_a_failover_seals_once_the_sound_answers_meet_every_majority(replicas):
    """[REP-17] Repeated answers and those of other brokers do not count."""
    enough, metadata = meeting_every_majority(replicas), listing(replicas)
    for live, failed, sound in outages(replicas):
        for heard in subsets(sound) if len(replicas) == 5 else subsets(replicas):
            answers = [FenceAnswer(each, START, 0) for each in (*heard, *heard, "spare")]

            plan = repairs.failover_with_enough(metadata, live, {HEAD: answers}, 7, failed)

            assert bool(plan) == (heard & sound in enough), (live, failed, heard)


@each_size
def test_a_failover_seals_at_the_highest_end_and_keeps_all_that_a_majority_holds(replicas):
    """[REP-17, HEA-10] Each replica has no record or one, and those in `heard` answer the fence.

    The plan seals at the longest answer, at time 7, and makes the lowest broker with that answer
    the primary.
    """
    every, metadata = majorities(replicas), listing(replicas)
    for heard in meeting_every_majority(replicas):
        failed = [(HEAD, each) for each in {*replicas} - heard]
        for lengths in product(range(2), repeat=len(replicas)) if failed else ():
            has = dict(zip(replicas, lengths, strict=True))
            answers = {HEAD: [FenceAnswer(each, START + has[each], has[each]) for each in heard]}
            most = max(map(has.get, heard))
            first = min(each for each in heard if has[each] == most)
            moved = (first, *(each for each in replicas if each != first))

            plan = repairs.failover_with_enough(metadata, replicas, answers, 7, failed)

            assert plan == (SealSegment(HEAD, most, most, 7), SetSegmentReplicas(HEAD, moved))
            assert all(min(map(has.get, each)) <= most for each in every)


@each_size
def test_only_a_fenced_copy_at_a_follower_closes_a_head(replicas):
    """[REP-16]"""
    # `copies[1:-1]` leaves out the primary and the spare broker.
    brokers, closed = (*replicas, "spare"), Log(START, (), Latch(START, 0))
    for copies in product((None, Log(START), closed), repeat=len(brokers)):
        held = Map(pair for pair in zip(brokers, copies, strict=True) if pair[1])

        assert repairs.is_follower_fenced(replicas, held) == (closed in copies[1:-1])


def test_the_horizon_passes_each_offset_that_is_below_an_edge_or_is_marked_and_counted():
    """[REP-6]"""
    # Reads stop at the horizon. `edge` is where the sealed records end, `mark` is what the frontend
    # knows a majority to have, and `counter` is its next offset.
    numbers = (None, 0, 1, 2, 3, 4, 5)
    for lengths in ((), *product((0, 1, 2), (None, 0, 2)), (None,), (0,), (2,)):
        listed, edge = {SegmentId(OTHER, 0): segment(9, range_id=OTHER)}, 0
        for seq, length in enumerate(lengths):
            listed[SegmentId(RANGE, seq)] = segment(length, edge or 1)
            edge = (edge or 1) + (length or 0)
        held = Map({vnodes.DEFAULT_VNODE: Metadata(segments=Map(listed))})
        blank = Frontend(Options(("b1",)), replace(vnodes.single(), vnodes=held))
        for mark, counter in product(numbers, repeat=2):
            durable, offsets = (Map({} if e is None else {RANGE: e}) for e in (mark, counter))
            served = [at < edge or (at < (mark or 0) and at < (counter or 0)) for at in range(9)]

            end = repairs.horizon(replace(blank, durable=durable, offsets=offsets), RANGE)

            assert [at < end for at in range(9)] == served, (lengths, mark, counter)


def test_a_deleted_copy_refuses_each_batch_and_each_read_below_its_end():
    """[REP-18] The copy has `count` records.

    Unless `beyond` is None, it is fenced and has so many more. Deleting it leaves only a fence
    after the `count` records. Deleting it again changes nothing.
    """
    assert repairs.remove_but_keep_the_latch(None) is None
    for start, count, beyond in product((0, START), range(3), (None, 0, 1)):
        copy, end = store.append(Log(start), (RECORD,) * count)[0], start + count
        if beyond is not None:
            copy = store.append_past_latch(store.fence(copy)[0], (RECORD,) * beyond)

        left = repairs.remove_but_keep_the_latch(copy)

        assert (left.records, store.append(left, (RECORD,))) == ((), (left, Sealed(end)))
        assert [at for at in range(9) if isinstance(store.serve(left, at, 1), Refusal)] == [
            *range(end)
        ]
        assert repairs.remove_but_keep_the_latch(left) == left


def test_the_orphans_are_the_stored_segments_that_can_have_no_listed_record():
    """[REP-19]"""
    ids = [SegmentId(RANGE, 0), SegmentId(RANGE, 1), SegmentId(OTHER, 0)]
    kinds = {"unlisted": None, "empty": segment(0), "sealed": segment(1), "active": segment()}
    for chosen in product(kinds, repeat=len(ids)):
        kind = dict(zip(ids, chosen, strict=True))
        metadata = Metadata(segments=Map({e: kinds[kind[e]] for e in ids if kinds[kind[e]]}))
        for stored in (each for size in range(4) for each in permutations(ids, size)):
            assert repairs.orphans(metadata, stored) == tuple(
                each for each in stored if kind[each] in {"unlisted", "empty"}
            )


@pytest.mark.parametrize("count", range(1, 6))
def test_a_seal_is_allowed_exactly_if_every_majority_has_a_copy_up_to_it(count):
    """[REP-20] Each copy has 0 to 2 records, and the seal is at the end of the
    primary b0 (`ends[0]`).
    """
    replicas = tuple(f"b{number}" for number in range(count))
    segment = Segment(RangeId("t", 0), replicas, 0)
    majorities = [*combinations(replicas, count // 2 + 1)]
    for ends in product(range(3), repeat=count):
        copies = {
            each: Log(0, (Record(None, b"x"),) * end)
            for each, end in zip(replicas, ends, strict=True)
        }
        is_safe = all(any(copies[each].end >= ends[0] for each in some) for some in majorities)

        assert repairs.may_seal(segment, "b0", ends[0], copies) == is_safe
