"""Reading: pages are exact for all offsets, lengths and budgets, and each defect is refuted.

A page is the reply to a consumer's read, and its *skips* report offsets that are gone. `ONE`,
`TWO`, `HOLE` and `BETWEEN` fix the *shape* of the range, so that only a part of the proof runs: the
number of segments, and whether each is sealed (0) or expired (1).
"""

import random
from collections.abc import Mapping

import pytest

from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.mechanisms.variables import BROKERS, RANGE, segment_of
from malachi_model.checker.prove.documented.exact_pages import (
    consume_obligation,
    read_obligation,
    stream_obligation,
    unknown_end_obligation,
)
from malachi_model.checker.prove.documented.proving import Obligation, replay_refuted
from malachi_model.checker.prove.documented.readers import (
    FAILING,
    UNTROUBLED,
    AnyRange,
    RecordGroup,
    StoredSegment,
    SymbolicStore,
)
from malachi_model.checker.prove.documented.refuting import is_covered, rules_of
from malachi_model.checker.prove.engine.paths import ReplayedDraw
from malachi_model.checker.prove.engine.stand_ins import AnyRun
from malachi_model.checker.prove.proof_run import counterexample_json
from malachi_model.reference import reading as reading_machine
from malachi_model.reference import store
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.laws import reading
from malachi_model.spec.replies import Eof, ReadFun, ReadReply, Records
from malachi_model.spec.truth import Passage, Passed
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    ByteSize,
    Count,
    Cursor,
    HistoryPage,
    Offset,
    Origin,
    Page,
    RangeId,
    Record,
    Segment,
    Skip,
    State,
)
from malachi_model.spec.vocabulary import Source as SourceOf
from tests.support.searches.refuting import refuted


def page_rules(defect: str) -> Rules:
    """The rules of a defect of reading."""
    rules = rules_of(defect)
    assert isinstance(rules, Rules)
    return rules


ONE = {"r0 has segments": 1, "r0 is open": 0, "r0.s0 is": 0}
HOLE = {"r0 has segments": 2, "r0 is open": 0, "r0.s0 is": 1, "r0.s1 is": 0}
BETWEEN = HOLE | {"r0 has segments": 3, "r0.s0 is": 0, "r0.s1 is": 1, "r0.s2 is": 0}
TWO = {"r0 has segments": 2, "r0 is open": 0, "r0.s0 is": 0, "r0.s1 is": 0}
REFUTED: Mapping[str, tuple[str, Mapping[str, int]]] = {
    "D30": ("a_range_whose_end_is_unknown_serves_no_page", ONE),
    "D52": ("a_page_with_room_has_read_to_the_known_end", HOLE),
    "D53": ("a_page_delivers_what_is_stored_between_its_cursors", HOLE),
    "D54": ("a_read_steps_over_no_stored_record", TWO),
    "D55": ("a_page_delivers_what_is_stored_between_its_cursors", ONE),
    "D57": ("a_failed_read_fails_the_page", ONE),
    "D58": ("a_consumer_never_leaves_the_range_itself", ONE),
    "D59": ("a_page_of_a_history_is_further_on", ONE),
    "D66": ("a_skip_is_behind_the_cursor", BETWEEN),
    "D67": ("a_page_asks_primaries_alone", ONE),
    "D68": ("a_history_holds_what_is_listed", ONE),
    "D73": ("a_page_lists_what_it_passed_and_is_no_longer_stored", HOLE),
    "D74": ("a_page_keeps_within_its_budget", TWO),
    "D79": ("a_skip_counts_each_offset_that_is_gone_once", HOLE),
}
"""For each defect of pages the invariant that it breaks, and shapes in which it does."""


def stage_for(defect: str) -> Obligation:
    """The obligation in which a defect shows."""
    # The numbers are the most segments in the range. Only D57 needs a store whose read fails.
    rules = page_rules(defect)
    if defect == "D30":
        return unknown_end_obligation(rules)
    if defect == "D54":
        return read_obligation(rules, 2)
    if defect in {"D59", "D68"}:
        return stream_obligation(rules, is_child=True)
    return consume_obligation(rules, 3, FAILING if defect == "D57" else UNTROUBLED)


@pytest.mark.slow_except(every=9)
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize("defect", sorted(REFUTED))
def test_a_defect_of_pages_is_refuted_on_plain_integers(defect: str) -> None:
    """Each seeded defect, such as D30, breaks its invariant in `REFUTED`.

    The solver's counterexample must replay with ordinary integers, and its report must show the
    range and the wrong answer.
    """
    stage, (invariant, picks) = stage_for(defect), REFUTED[defect]

    found = refuted(stage, invariant, picks)

    taken = replay_refuted(stage, found, invariant)
    assert taken.label in {"a page", "a read", "a page of a history"}
    said = counterexample_json(stage, found, invariant)
    assert any(str(line).startswith("r0: ") for line in said["before"])
    assert any("answer" in str(line) for line in said["changes"])


def asking_too_far(
    front: Frontend, range_id: RangeId, offset: Offset, most: Count, stores: ReadFun
) -> ReadReply:
    """[RDG-3] A faulty `read` that skips one record at offsets from a billion on."""
    further = Offset(offset + 1) if offset >= 1_000_000_000 else offset
    return reading_machine.read(front, range_id, further, most, stores)


@pytest.mark.slow
def test_a_read_that_is_wrong_from_a_billion_on_is_refuted() -> None:
    """The counterexample's value "at" is the offset of the read."""
    stage = read_obligation(Rules(read=asking_too_far), 1)
    invariant = "a_read_steps_over_no_stored_record"

    found = refuted(stage, invariant, ONE)

    assert found.values["at"] >= 1_000_000_000
    assert replay_refuted(stage, found, invariant).label == "a read"


def test_a_defect_of_pages_can_be_named_and_one_of_commits_cannot() -> None:
    # `prove --defect` takes only the defects that the proof covers. D69 is about commits.
    assert all(map(is_covered, REFUTED))
    assert not is_covered("D69")


def shelf_of(start: int, length: int, beyond: int) -> StoredSegment:
    """A sealed segment of `length` records, whose store has `beyond` more past the seal."""
    segment = Segment(
        RANGE, BROKERS, Offset(start), State.SEALED, Count(length), ByteSize(0), None, None
    )
    stretch = RecordGroup(start, length, is_in_slice=True)
    return StoredSegment(
        segment_of(0), segment, is_listed=True, stretches=(stretch,), beyond=beyond
    )


def offsets_of(answer: object) -> list[int]:
    """The offsets that an answer stands for."""
    found: list[int] = []
    for each in answer.records if isinstance(answer, Records) else ():
        first = each.offset or 0
        found += range(first, first + (each.count if isinstance(each, AnyRun) else 1))
    return found


def test_the_symbolic_store_answers_reads_like_the_concrete_store() -> None:
    """[RDG-35] Both stores return the same offsets for 2,000 random logs and reads."""
    source = random.Random(1)
    for _ in range(2_000):
        start, length, beyond = source.randrange(4), source.randrange(5), source.randrange(3)
        segment_copy = shelf_of(start, length, beyond)
        records = tuple(Record(None, b"v") for _ in range(length + beyond))
        log = store.append_past_latch(store.Log(Offset(start)), records)
        at, most = Offset(source.randrange(10)), Count(source.randrange(1, 6))
        symbolic_store = SymbolicStore(ReplayedDraw({}, {}), (AnyRange(RANGE, (segment_copy,)),))

        answer = symbolic_store.read(BROKERS[0], segment_of(0), at, most)

        plain = store.read(log, at, most)
        assert isinstance(answer, Eof) is isinstance(plain, Eof)
        assert offsets_of(answer) == offsets_of(plain)


def page_with(*skips: tuple[int, int]) -> Passage:
    """A read whose page has these skips, each given as (first offset, count)."""
    found = tuple(
        Skip(RANGE, RANGE, Offset(first), Count(count), Origin.CURSOR, SourceOf.SELF)
        for first, count in skips
    )
    return Passage((RANGE,), START, Count(1), Page((), Cursor(0, Offset(9)), found), ())


def test_each_missing_offset_must_be_in_exactly_one_skip() -> None:
    # After the page come a source's index, one of its offsets, and whether that offset is gone.
    invariant = reading.a_skip_counts_each_offset_that_is_gone_once

    assert invariant(page_with((2, 3)), 0, Offset(4), True)
    assert not invariant(page_with((2, 3)), 0, Offset(5), True)
    assert not invariant(page_with((2, 3), (4, 1)), 0, Offset(4), True)
    assert not invariant(page_with((2, 3)), 0, Offset(4), False)


def test_a_page_in_order_goes_up_and_gives_nothing_twice() -> None:
    # Each triple is a run of records: (source, first offset, count).
    invariant = reading.a_page_stands_in_order

    assert invariant([(0, 0, 3), (0, 3, 1), (1, 0, 2)])
    assert not invariant([(0, 0, 3), (0, 2, 1)])
    assert not invariant([(1, 0, 2), (0, 5, 1)])


def test_a_history_page_whose_cursor_does_not_advance_is_caught() -> None:
    """A page must return a later cursor or `DONE`, and nothing may follow `DONE`."""
    invariant = reading.a_page_of_a_history_is_further_on
    at = Cursor(0, Offset(4))

    assert invariant(at, HistoryPage((), Cursor(1, Offset(0))))
    assert invariant(at, HistoryPage((), DONE))
    assert not invariant(at, HistoryPage((), at))
    assert not invariant(DONE, HistoryPage((), at))


def test_a_read_that_steps_over_a_record_is_caught() -> None:
    # The arguments: the offset asked for, the end of the reply (None for eof), what the reply has
    # at the stored record's offset, and that record.
    invariant = reading.a_read_steps_over_no_stored_record
    record = Record(None, b"v", offset=Offset(3))
    stored = Passed(0, record, is_stored=True, is_in_slice=True, is_known=True)

    assert invariant(Offset(1), Offset(4), [record], stored)
    assert invariant(Offset(-1), None, [], stored)
    assert not invariant(Offset(1), Offset(5), [], stored)
    assert not invariant(Offset(1), Offset(5), [record, record], stored)
    assert not invariant(Offset(1), None, [], stored)


def test_a_budget_below_one_is_refused() -> None:
    """The invariant fails if a request for 0 records gets a page instead of a refusal."""
    assert not reading.an_empty_budget_is_refused(Count(0), Page((), START))
    assert reading.an_empty_budget_is_refused(Count(1), Page((), START))
