"""The steps of the abstract log: the upper layer of the proof, without replicas or messages.

`prove/repaired/upper_layer.py` proves that these steps keep the theorem, for any number of
segments and ranges. The same functions then judge the steps of the reference: on symbolic integers
in the proof, and on plain ones in the search and the random runs.

`ascending(a, b, c)` is the formula `a <= b <= c`, so `ascending(a + 1, b)` says `a < b`.
`implies(p, q, r)` says that `p` implies both `q` and `r`.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import combinations, permutations
from typing import NamedTuple

from malachi_model.checker.support.formulas import (
    Formula,
    all_of,
    any_of,
    ascending,
    equal,
    iff,
    implies,
    negation,
)
from malachi_model.reference.controlplane import Metadata
from malachi_model.spec.vocabulary import RangeId, Segment, SegmentId, State, TopicName


class Entry(NamedTuple):
    """A segment of the abstract log."""

    range_seq: int
    seq: int
    is_listed: Formula
    is_sealed: Formula
    start: int
    end: int
    """The edge if it is sealed. Otherwise the offset up to which its records are committed."""


class Block(NamedTuple):
    """A range of the abstract log, with the keys from `low` up to `high`."""

    seq: int
    is_made: Formula
    is_retired: Formula
    low: int
    high: int
    has_ancestor: Callable[[int], Formula]


class Listing(NamedTuple):
    """The abstract log of one topic."""

    for_all_entries: Callable[[Callable[[Entry], Formula]], Formula]
    for_all_blocks: Callable[[Callable[[Block], Formula]], Formula]
    block: Callable[[int], Block]
    next_range: int


class Horizon(NamedTuple):
    """What a frontend knows of one range: the newest segment in its view, and its durable mark."""

    newest: int
    mark: int


# The steps


def opens(log: Listing, old: Entry, new: Entry) -> Formula:
    """Return the formula that a step from `old` to `new` is a valid opening of a segment.

    The segment must be empty, and follow all others of an active range, which must be sealed.
    """
    block = log.block(new.range_seq)
    return all_of(
        all_of(block.is_made, negation(block.is_retired)),
        all_of(negation(old.is_listed), new.is_listed, negation(new.is_sealed)),
        equal(new.start, new.end),
        _all_listed(log, new.range_seq, lambda it: all_of(it.is_sealed, _precedes(it, new))),
    )


def grows(old: Entry, new: Entry) -> Formula:
    """Return the formula that an active segment stays listed, and loses no committed record."""
    is_longer = all_of(equal(old.start, new.start), ascending(old.end, new.end))
    return all_of(old.is_listed, negation(old.is_sealed), new.is_listed, is_longer)


def expires(log: Listing, old: Entry, new: Entry, is_covered: Formula) -> Formula:
    """A sealed segment is emptied or removed on request. A range's last segment stays listed."""
    is_emptied = all_of(new.is_sealed, equal(new.start, old.end), equal(new.end, old.end))
    is_last = _all_listed(log, old.range_seq, lambda it: ascending(it.seq, old.seq))
    return all_of(
        all_of(old.is_listed, old.is_sealed, is_covered),
        implies(new.is_listed, is_emptied),
        implies(is_last, new.is_listed),
    )


def may_discard(it: Entry) -> Formula:
    """Return the formula that a segment's copies may go: it is unlisted, or sealed and empty."""
    return implies(it.is_listed, it.is_sealed, equal(it.start, it.end))


def reshapes(log: Listing, old: Sequence[Block], new: Sequence[Block], next_range: int) -> Formula:
    """Return the formula that replacing the ranges `old` by `new` is a valid split or merge.

    All old segments must be sealed, and the new ranges must inherit the keys and the ancestors.
    """
    if sorted(map(len, (old, new))) != [1, 2]:
        return False
    (whole,), halves = sorted((old, new), key=len)
    splits = (
        all_of(equal(whole.low, one.low), equal(one.high, two.low), equal(two.high, whole.high))
        for one, two in permutations(halves)
    )

    def is_ancestor_iff_inherited(it: Block) -> Formula:
        is_older = any_of(*(any_of(equal(it.seq, p.seq), p.has_ancestor(it.seq)) for p in old))
        return all_of(*(iff(each.has_ancestor(it.seq), is_older) for each in new))

    return all_of(
        *(all_of(each.is_made, negation(each.is_retired)) for each in old),
        *(_all_listed(log, each.seq, lambda it: it.is_sealed) for each in old),
        *(all_of(negation(each.is_retired), ascending(each.low + 1, each.high)) for each in new),
        *(ascending(log.next_range, each.seq, next_range - 1) for each in new),
        *(negation(equal(one.seq, two.seq)) for one, two in combinations(halves, 2)),
        any_of(*splits),
        log.for_all_blocks(is_ancestor_iff_inherited),
    )


def moves_horizon(old: Horizon, new: Horizon, seq: int, is_committed: Formula) -> Formula:
    """Return the formula that a frontend's horizon may change from `old` to `new`.

    Dropping the mark is always allowed. Otherwise the view must not go back, and the mark may rise
    only if the view has reached the segment `seq`, which `is_committed` up to the new mark.
    """
    is_learned = all_of(ascending(seq, new.newest), is_committed)
    is_safe = any_of(ascending(new.mark, old.mark), is_learned)
    return any_of(ascending(new.mark, 0), all_of(ascending(old.newest, new.newest), is_safe))


def may_serve(horizon: Horizon, it: Entry, end: int) -> Formula:
    """Return the formula that consumers may read the segment `it` up to the offset `end`.

    The limit is the sealed end. From the view's newest segment on, the mark is a valid limit too.
    """
    is_marked = all_of(ascending(horizon.newest, it.seq), ascending(1, end, horizon.mark))
    return any_of(all_of(it.is_sealed, ascending(end, it.end)), is_marked)


def _precedes(one: Entry, other: Entry) -> Formula:
    return all_of(ascending(one.seq + 1, other.seq), ascending(one.end, other.start))


def _all_listed(log: Listing, range_seq: int, holds: Callable[[Entry], Formula]) -> Formula:
    """Return the formula that `holds` is true of every listed segment of a range."""
    return log.for_all_entries(
        lambda it: implies(all_of(it.is_listed, equal(it.range_seq, range_seq)), holds(it))
    )


# The reference's control plane as an abstract log


def entry_in(metadata: Metadata, segment_id: SegmentId, committed: int | None = None) -> Entry:
    """Return a segment's `Entry`. An active one ends at `committed`, by default at its start."""
    it, names = metadata.segments.get(segment_id), (segment_id.range_id.seq, segment_id.seq)
    if it is None or it.range_id != segment_id.range_id:
        return Entry(*names, is_listed=False, is_sealed=False, start=0, end=0)
    is_sealed, start = it.state is State.SEALED, it.start_offset
    end = (start if committed is None else committed) if it.length is None else start + it.length
    return Entry(*names, is_listed=True, is_sealed=is_sealed, start=start, end=end)


def is_allowed_change(
    topic: TopicName,
    before: Metadata,
    after: Metadata,
    committed: Callable[[SegmentId, Segment], int],
    is_covered: Formula,
) -> Formula:
    """Return whether a command changes a topic's abstract log by one step, or not at all.

    `committed` gives the committed end of an active segment, and `is_covered` says whether a
    request covers the segment that the command concerns.
    """
    log, next_range = _listing_in(before, after, topic), after.topics[topic].next_range_seq
    if after.ranges is not before.ranges and (
        changed := [each for each in after.ranges if after.ranges[each] != before.ranges.get(each)]
    ):
        old = [each for each in changed if each in before.ranges]
        new = [_block_in(after, each) for each in changed if each not in before.ranges]
        return all_of(
            after.segments == before.segments and all(it in after.ranges for it in before.ranges),
            *(_is_only_retired(before, after, each) for each in old),
            reshapes(log, [_block_in(before, each) for each in old], new, next_range),
        )
    steps = []
    for each in {**before.segments, **after.segments}:
        if (was := before.segments.get(each)) is not (now := after.segments.get(each)):
            is_active = was is not None and was.state is State.ACTIVE
            end = committed(each, was) if was and is_active else None
            one, two = entry_in(before, each, end), entry_in(after, each, end)
            if (is_same := all_of(*map(_are_same, one, two))) is not True:
                kinds = opens(log, one, two), grows(one, two), expires(log, one, two, is_covered)
                is_whole = now is None or (now.state is State.ACTIVE) == (now.length is None)
                steps.append(all_of(is_whole, any_of(is_same, *kinds)))
    has_ranges = len(after.ranges) == len(before.ranges)
    return all_of(has_ranges, ascending(log.next_range, next_range), len(steps) <= 1, *steps)


def _are_same(one: object, other: object) -> Formula:
    return one is other if isinstance(one, bool) else equal(one, other)  # type: ignore[arg-type] # what is no bool is a number


def _is_only_retired(before: Metadata, after: Metadata, range_id: RangeId) -> bool:
    """Return whether a range is retired, with the keys and the ancestors that it had."""
    old, new = before.ranges[range_id], after.ranges[range_id]
    kept = ((it.key_start, it.key_end, it.keyspace_size, it.parents) for it in (old, new))
    return new.state is State.SEALED and next(kept) == next(kept)


def _block_in(metadata: Metadata, range_id: RangeId) -> Block:
    """Return a range as a `Block` of the abstract log, even if it does not exist yet."""
    it = metadata.ranges.get(range_id)
    if it is None:
        return Block(range_id.seq, False, False, 0, 0, lambda _: False)

    def has_ancestor(seq: int) -> Formula:
        return any_of(*(equal(each.seq, seq) for each in it.parents))

    return Block(
        range_id.seq, True, it.state is State.SEALED, it.key_start, it.key_end, has_ancestor
    )


def _listing_in(before: Metadata, after: Metadata, topic: TopicName) -> Listing:
    """Return a topic's abstract log `before` a command, extended by the ranges of `after`."""

    def of_topic(ids: Iterable[RangeId]) -> list[RangeId]:
        return [each for each in dict.fromkeys(ids) if each.topic == topic]

    def for_all_entries(holds: Callable[[Entry], Formula]) -> Formula:
        ids = (each for each in before.segments if each.range_id.topic == topic)
        return all_of(*(holds(entry_in(before, each)) for each in ids))

    def for_all_blocks(holds: Callable[[Block], Formula]) -> Formula:
        ancestors = (each for it in after.ranges.values() for each in it.parents)
        return all_of(
            *(holds(_block_in(before, it)) for it in of_topic((*after.ranges, *ancestors)))
        )

    def block(seq: int) -> Block:
        return _block_in(before, RangeId(topic, seq))  # type: ignore[arg-type] # a `Sequence` is an int

    return Listing(for_all_entries, for_all_blocks, block, before.topics[topic].next_range_seq)
