"""The decisions of callers that the machine and the cluster model share."""

from types import SimpleNamespace

from malachi_model.reference import calling
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.reference.store import Log
from malachi_model.spec.vocabulary import Record

SEGMENT = SimpleNamespace(replica_set=("b1", "b2", "b3"), start_offset=5)
COPIES = {"b1": Log(5, (Record(None, b"x", offset=5),)), "b2": Log(5)}


def test_a_failover_fences_only_segments_of_which_it_can_ask_a_majority():
    metadata = SimpleNamespace(segments={"s0": SEGMENT, "s1": SEGMENT})
    candidates = (("s0", ("b2",)), ("s1", ("b2", "b3")))

    found = calling.copies_to_fence(calling.may_fence, metadata, candidates)

    assert found == (("s1", "b2", 5), ("s1", "b3", 5))


def test_each_segment_has_its_own_highest_answer():
    low, high, other = FenceAnswer("b3", 5, 0), FenceAnswer("b2", 6, 9), FenceAnswer("b2", 7, 9)

    answers = calling.answers_by_segment((("s0", low), ("s1", other), ("s0", high)))

    assert answers == {"s0": [low, high], "s1": [other]}
    assert calling.highest_answer(answers["s0"]) == high


def test_a_write_back_goes_from_an_existing_copy_to_the_short_and_missing_ones():
    assert calling.write_back_targets(SEGMENT, "b1", 6, COPIES) == ("b2", "b3")
    assert calling.write_back_targets(SEGMENT, "b3", 6, COPIES) == ()


def test_a_failed_write_back_cancels_only_the_commands_of_its_segment():
    first, second = SimpleNamespace(segment_id="s0"), SimpleNamespace(segment_id="s1")

    assert calling.without_segments((first, second, first), {"s0"}) == (second,)


def test_each_live_replica_reports_its_end_even_without_a_copy():
    live = ("b1", "b3", "b4")

    assert calling.replica_ends(None, SEGMENT, COPIES, live) == {"b1": 6, "b3": 5}
    assert calling.replica_ends(lambda log: log.start, SEGMENT, COPIES, live) == {"b1": 5, "b3": 5}
