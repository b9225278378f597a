"""The upper layer of the proof: an invariant of the abstract log, and its induction.

Each condition holds of all segments and ranges, however many there are. The steps are those of
`invariants/abstract_log.py`. One arbitrary frontend and range stand for all.

An `Entry` is a segment as the control plane lists it, and a `Block` is a range with the keys from
`low` up to `high`. A `Horizon` is the newest segment that the frontend knows, and the offset
(*mark*) up to which it knows records to be durable.

In formulas, `ascending(a, b)` is a <= b, `implies(p, q, r)` is "if p, then q and r", and `either`
and `integer_if` are if-then-else. `smt_call` and `integer_of` apply an uninterpreted function,
which is how a state can have any number of arbitrary segments.
"""

from collections.abc import Callable, Mapping
from functools import partial
from itertools import count
from typing import Any, NamedTuple, get_type_hints

from malachi_model.checker.invariants import abstract_log
from malachi_model.checker.invariants.abstract_log import (
    Block,
    Entry,
    Horizon,
    Listing,
)
from malachi_model.checker.prove.engine.formulas import (
    either,
    integer_if,
    integer_of,
    smt_call,
    smt_term,
)
from malachi_model.checker.prove.engine.integers import unknown
from malachi_model.checker.prove.repaired.invariant import Part, a_segment_is_opened_once
from malachi_model.checker.prove.repaired.scenes import Scene, Step
from malachi_model.checker.support.formulas import (
    Formula,
    all_equal,
    all_of,
    any_of,
    ascending,
    equal,
    implies,
    negation,
    smtlib,
)


class Past(NamedTuple):
    """A segment's entry, with what the control plane does not keep of it."""

    entry: Entry
    is_opened: Formula
    first: int
    """The offset at which it was opened."""
    given: int
    """The offset up to which consumers were given its records."""
    is_covered: Formula
    """Whether a request covers its removal."""
    is_discarded: Formula


class UpperState(NamedTuple):
    """A state of the upper layer."""

    segment: Callable[[int, int], Past]
    block: Callable[[int], Block]
    newest: Callable[[int], int]
    """The highest segment id that a range has opened."""
    next_range: int
    horizon: Horizon
    """What the frontend knows of the range `READ`."""
    source: int
    """The segment from which the frontend has its mark."""


READ = unknown("read.range")
TARGET = unknown("target.range"), unknown("target.seq")
"""The segment that a step is about."""


# The invariant. Its first four conditions are the theorem.


def records_stay_in_the_log_until_a_request_covers_them(_: UpperState, it: Past) -> Formula:
    """[HEA-23] Until its removal is requested, a segment is listed whole and keeps its records."""
    is_whole = all_of(it.entry.is_listed, equal(it.entry.start, it.first))
    is_stored = implies(it.is_discarded, it.entry.is_sealed, equal(it.first, it.entry.end))
    return implies(all_of(it.is_opened, negation(it.is_covered)), is_whole, is_stored)


def segments_share_no_offset(_: UpperState, one: Past, other: Past) -> Formula:
    """[RNG-16] A segment starts at or above the sealed end of each earlier one, expired or not."""
    is_earlier = all_of(
        all_of(one.is_opened, other.is_opened, equal(one.entry.range_seq, other.entry.range_seq)),
        ascending(one.entry.seq + 1, other.entry.seq),
    )
    return implies(is_earlier, one.entry.is_sealed, ascending(one.entry.end, other.first))


def what_a_consumer_was_given_stays_in_the_log(_: UpperState, it: Past) -> Formula:
    """[REP-6] Each delivered record lies below its segment's edge, or below its committed end."""
    return implies(it.is_opened, ascending(it.given, it.entry.end))


def an_active_range_descends_from_all_that_had_its_keys(
    _: UpperState, one: Block, two: Block
) -> Formula:
    """[RNG-12] An active range descends from all others that overlap it; ancestors are retired."""
    overlaps = all_of(ascending(one.low + 1, two.high), ascending(two.low + 1, one.high))
    are_two = all_of(one.is_made, two.is_made, negation(equal(one.seq, two.seq)))
    is_ancestor = all_of(one.is_made, one.has_ancestor(two.seq))
    return all_of(
        implies(all_of(are_two, negation(one.is_retired), overlaps), is_ancestor),
        implies(is_ancestor, two.is_made, two.is_retired),
    )


def only_a_listed_segment_of_an_active_range_is_active(state: UpperState, it: Past) -> Formula:
    """[ROL-41] Only opened segments are listed. Until sealed, each is listed in an active range."""
    entry, block = it.entry, state.block(it.entry.range_seq)
    return all_of(
        implies(any_of(entry.is_listed, it.is_discarded), it.is_opened),
        implies(it.is_opened, block.is_made, ascending(it.first, entry.start, entry.end)),
        implies(
            it.is_opened,
            any_of(entry.is_sealed, all_of(entry.is_listed, negation(block.is_retired))),
        ),
    )


def the_newest_segment_stays_listed(state: UpperState, it: Past) -> Formula:
    """[REP-10] A range's newest segment stays listed, so its highest id and edge are known."""
    newest = state.segment(it.entry.range_seq, state.newest(it.entry.range_seq)).entry
    return implies(it.is_opened, ascending(it.entry.seq, newest.seq), newest.is_listed)


def a_range_has_keys_and_a_used_id(state: UpperState, it: Block) -> Formula:
    """[RNG-8] A range that was made has keys, and an id lower than the next range id."""
    return implies(
        it.is_made, ascending(it.low + 1, it.high), ascending(it.seq + 1, state.next_range)
    )


def a_mark_lies_within_a_segment_that_the_view_has_reached(state: UpperState) -> Formula:
    """[REP-6] A durable mark above 0 is at most the end of a segment that the view has reached."""
    (newest, mark), it = state.horizon, state.segment(READ, state.source)
    is_within = all_of(it.is_opened, ascending(state.source, newest), ascending(mark, it.entry.end))
    return any_of(ascending(mark, 0), is_within)


PARTS: tuple[Part, ...] = (
    records_stay_in_the_log_until_a_request_covers_them,
    segments_share_no_offset,
    what_a_consumer_was_given_stays_in_the_log,
    an_active_range_descends_from_all_that_had_its_keys,
    only_a_listed_segment_of_an_active_range_is_active,
    the_newest_segment_stays_listed,
    a_range_has_keys_and_a_used_id,
    a_mark_lies_within_a_segment_that_the_view_has_reached,
)


# The steps. Each returns its condition, and the state after it.

Taken = tuple[Formula, UpperState]
AbstractStep = Callable[[UpperState, Past, Entry], Taken]


def _segment_opens(state: UpperState, old: Past, new: Entry) -> Taken:
    """Return the condition under which the segment `new` may open, and the state after that."""
    opened = old._replace(entry=new, is_opened=True, first=new.start, given=new.start)

    def newest_seq(range_seq: int) -> int:
        return integer_if(equal(range_seq, new.range_seq), new.seq, state.newest(range_seq))

    after = _with_segment(state, opened)._replace(newest=newest_seq)
    return abstract_log.opens(_as_listing(state), old.entry, new), after


def _segment_grows(state: UpperState, old: Past, new: Entry) -> Taken:
    """Return the condition under which a segment may grow to `new`, and the state after that."""
    return abstract_log.grows(old.entry, new), _with_segment(state, old._replace(entry=new))


def _segment_expires(state: UpperState, old: Past, new: Entry) -> Taken:
    """Return the condition under which a segment may expire, and the state after that."""
    # If the segment stays listed, it is empty: it starts at its end.
    left = old.entry._replace(is_listed=new.is_listed, start=old.entry.end)
    condition = abstract_log.expires(_as_listing(state), old.entry, new, old.is_covered)
    return condition, _with_segment(state, old._replace(entry=left))


def _request_covers(state: UpperState, old: Past, _: Entry) -> Taken:
    """Return the condition under which a removal may be requested, and the state after that."""
    return old.is_opened, _with_segment(state, old._replace(is_covered=True))


def _copies_are_discarded(state: UpperState, old: Past, _: Entry) -> Taken:
    """Return the condition under which a segment's copies may go, and the state after that."""
    condition = all_of(old.is_opened, abstract_log.may_discard(old.entry))
    return condition, _with_segment(state, old._replace(is_discarded=True))


def _horizon_moves(state: UpperState, it: Past, _: Entry) -> Taken:
    """Return the condition under which the horizon may move, and the state after that."""
    old, new = state.horizon, Horizon(unknown("new.newest"), unknown("new.mark"))
    is_committed = all_of(
        it.is_opened, equal(it.entry.range_seq, READ), ascending(new.mark, it.entry.end)
    )
    # Only a mark that rises comes from this segment.
    source = integer_if(ascending(new.mark, old.mark), state.source, it.entry.seq)
    condition = abstract_log.moves_horizon(old, new, it.entry.seq, is_committed)
    return condition, state._replace(horizon=new, source=source)


def _consumer_reads(state: UpperState, old: Past, _: Entry) -> Taken:
    """Return the condition under which a consumer may read a segment, and the state after that."""
    end, is_read = unknown("read.end"), all_of(old.is_opened, equal(old.entry.range_seq, READ))
    given = integer_if(ascending(end, old.given), old.given, end)
    condition = all_of(is_read, abstract_log.may_serve(state.horizon, old.entry, end))
    return condition, _with_segment(state, old._replace(given=given))


def _ranges_are_reshaped(parents: int, state: UpperState, *_: object) -> Taken:
    """Return the condition of a split (one parent) or a merge (two), and the state after it."""
    old = [state.block(unknown(f"parent {n}.seq")) for n in range(parents)]
    # One parent has two children, and two parents have one.
    new = [_any_block("new_", unknown(f"child {n}.seq")) for n in range(3 - parents)]
    changed = [
        *(it._replace(is_retired=True) for it in old),
        *(it._replace(is_made=True) for it in new),
    ]

    def new_block(seq: int) -> Block:
        found = state.block(seq)
        for each in changed:
            found = either(equal(seq, each.seq), each, found)
        return found

    after = state._replace(block=new_block, next_range=unknown("new.next_range"))
    return abstract_log.reshapes(_as_listing(state), old, new, after.next_range), after


def _skip_range_ids(state: UpperState, *_: object) -> Taken:
    """Return the condition under which unused range ids are skipped, and the state after that."""
    after = state._replace(next_range=unknown("new.next_range"))
    return ascending(state.next_range, after.next_range), after


def _topic_is_created(state: UpperState, *_: object) -> Taken:
    """Return the condition for creating the topic, and the first state: one range, no segment."""
    root, never = (
        state.block(unknown("root.seq")),
        dict.fromkeys(("is_opened", "is_discarded"), False),
    )

    def unopened_segment(range_seq: int, seq: int) -> Past:
        it: Any = state.segment(range_seq, seq)
        return it._replace(entry=it.entry._replace(is_listed=False), **never)  # type: ignore[no-any-return] # its fields are symbolic

    def new_block(seq: int) -> Block:
        # Only the root is made. No range is retired, or has an ancestor.
        return Block(seq, equal(seq, root.seq), False, root.low, root.high, lambda _: False)

    after = UpperState(unopened_segment, new_block, state.newest, root.seq + 1, Horizon(0, 0), 0)
    return ascending(root.low + 1, root.high), after


# The induction


def prove_abstract_step(step: AbstractStep, scene: Scene) -> None:
    """Prove that a step keeps the invariant, and is possible in a state with one segment."""
    horizon = Horizon(unknown("horizon.newest"), unknown("horizon.mark"))
    functions = _any_segment, partial(_any_block, ""), partial(integer_of, "newest")
    state = UpperState(*functions, unknown("next_range"), horizon, unknown("source"))
    scene.example = _take_step(step, _with_one_segment(state))[0]
    scene.assumed, after = _take_step(step, state)
    # A condition that holds of fresh unknowns holds of all segments and ranges.
    for part in PARTS:
        scene.conclude(part, after, *_new_variables(after, _quantified_types(part), "any")[1])
    if step is _segment_opens:
        scene.conclude(a_segment_is_opened_once, state.segment(*TARGET).is_opened)


def _take_step(step: AbstractStep, state: UpperState) -> tuple[list[Formula], UpperState]:
    """Return what a step assumes (its condition and the invariant), and the state after it."""
    condition, after = step(state, state.segment(*TARGET), _any_entry("new_", *TARGET))
    parts = () if step is _topic_is_created else PARTS
    return [
        condition,
        *(_for_all(state, _quantified_types(it), partial(it, state)) for it in parts),
    ], after


def _with_one_segment(state: UpperState) -> UpperState:
    """Return `state` limited to the ranges 0 and 1, with no segment other than `TARGET`."""
    it, blocks = state.segment(*TARGET), (state.block(0), state.block(1))

    def segment(*names: int) -> Past:
        """Return a segment's past: only `TARGET` can be opened, and none is discarded."""
        is_it = all_of(all_equal(names, TARGET), it.is_opened)
        # `names` is (range number, segment number). `is_sealed`, `start` and `end` are the
        # target's.
        entry = Entry(names[0], names[1], all_of(is_it, it.entry.is_listed), *it.entry[3:])
        return it._replace(entry=entry, is_opened=is_it, is_discarded=False)

    def block(seq: int) -> Block:
        """Return the range numbered `seq`: only 0 and 1 exist, and have no ancestors."""
        found: Block = either(equal(seq, 0), *blocks)
        return found._replace(seq=seq, is_made=ascending(0, seq, 1), has_ancestor=lambda _: False)

    return state._replace(segment=segment, block=block, newest=lambda _: TARGET[1])


def _quantified_types(part: Part) -> list[type]:
    """Return what a condition is quantified over: each `Past` or `Block` among its type hints."""
    return [each for each in get_type_hints(part).values() if each in {Past, Block}]


def _new_variables(state: UpperState, kinds: list[type], name: str) -> tuple[list[int], list[Any]]:
    """Return new unknowns, and for each of `kinds` the segment or range that they identify."""
    numbers, found, places = list[int](), list[Any](), count()
    for kind in kinds:
        # A segment is identified by its range's number and its own, and a range by one number.
        own = [unknown(f"{name}.{next(places)}") for _ in range(2 if kind is Past else 1)]
        numbers += own
        found.append(state.segment(*own) if kind is Past else state.block(*own))
    return numbers, found


def _for_all(state: UpperState, kinds: list[type], holds: Callable[..., Formula]) -> Formula:
    """Return the formula that `holds` is true for all values of `kinds` (segments or ranges)."""
    numbers, found = _new_variables(state, kinds, "each")
    bound = " ".join(f"({smt_term(each)} Int)" for each in numbers)
    return f"(forall ({bound}) {smtlib(holds(*found))})" if kinds else holds()


def _as_listing(state: UpperState) -> Listing:
    """Return the segments and ranges of `state` in the form that `abstract_log` takes."""

    def for_all_entries(holds: Callable[[Entry], Formula]) -> Formula:
        return _for_all(state, [Past], lambda it: holds(it.entry))

    return Listing(
        for_all_entries, partial(_for_all, state, [Block]), state.block, state.next_range
    )


def _with_segment(state: UpperState, new: Past) -> UpperState:
    """Return the state in which `new` replaces the segment with the same range and number."""

    def segment(range_seq: int, seq: int) -> Past:
        is_it = all_of(equal(range_seq, new.entry.range_seq), equal(seq, new.entry.seq))
        found: Past = either(is_it, new, state.segment(range_seq, seq))
        return found._replace(entry=found.entry._replace(range_seq=range_seq, seq=seq))

    return state._replace(segment=segment)


def _any_entry(prefix: str, *names: int) -> Entry:
    # `names` is (range number, segment number). Another prefix gives an independent entry.
    flags = (smt_call(prefix + each, *names) for each in ("is_listed", "is_sealed"))
    return Entry(*names, *flags, *(integer_of(prefix + each, *names) for each in ("start", "end")))  # type: ignore[arg-type] # mypy cannot count unpacked arguments


def _any_segment(*names: int) -> Past:
    """Return the symbolic `Past` of the segment with this range number and segment number."""
    flags = {each: smt_call(each, *names) for each in ("is_opened", "is_covered", "is_discarded")}
    return Past(
        _any_entry("", *names),
        first=integer_of("first", *names),
        given=integer_of("given", *names),
        **flags,
    )


def _any_block(prefix: str, seq: int) -> Block:
    """Return the symbolic range numbered `seq`. The names of its unknowns begin with `prefix`."""
    is_made, is_retired = (smt_call(prefix + each, seq) for each in ("is_made", "is_retired"))
    low, high = (integer_of(prefix + each, seq) for each in ("low", "high"))
    return Block(
        seq, is_made, is_retired, low, high, partial(smt_call, f"{prefix}has_ancestor", seq)
    )


_ABSTRACT: Mapping[str, AbstractStep] = {
    "a topic is created": _topic_is_created,
    "a segment opens": _segment_opens,
    "a segment grows": _segment_grows,
    "a request covers a segment": _request_covers,
    "a segment expires": _segment_expires,
    "copies are discarded": _copies_are_discarded,
    "a range splits": partial(_ranges_are_reshaped, 1),
    "two ranges merge": partial(_ranges_are_reshaped, 2),
    "range ids are skipped": _skip_range_ids,
    "a horizon moves": _horizon_moves,
    "a consumer reads": _consumer_reads,
}
STEPS: Mapping[str, Step] = {
    f"{name} in the abstract log": partial(prove_abstract_step, it)
    for name, it in _ABSTRACT.items()
}
