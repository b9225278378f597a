"""A report of an impossible call shows where the call differs."""

import pytest

from malachi_model.checker.calls.environment import (
    CommandEffect,
    ReadEffect,
    RoundTrip,
)
from malachi_model.checker.conform.frontend.checking.behaviours import Behaviour
from malachi_model.extensions.observe.logs.calls.logged_calls import (
    LoggedCall,
    effects_mismatch,
    first_mismatch,
)
from malachi_model.spec.commands import DeleteSegment
from malachi_model.spec.vocabulary import RangeId, SegmentId


def records(*offsets):
    return [{"offset": each, "value": f"record {each}"} for each in offsets]


@pytest.mark.parametrize(
    ("allowed", "observed", "equal", "shown"),
    [
        (records(*range(100)), records(*range(127)), 100, "record 100"),
        (records(*range(127)), records(*range(100)), 100, "record 100"),
        (records(*range(100)), records(*range(60), *range(61, 100)), 60, "record 60"),
    ],
)
def test_long_pages_are_shown_from_their_first_difference(allowed, observed, equal, shown):
    text = str(first_mismatch("reply", allowed, observed))

    assert f" {equal} " in text.split(" is ", maxsplit=1)[0]
    assert shown in text
    assert f"record {equal - 1})" not in text


def test_short_pages_are_shown_whole():
    assert str(first_mismatch("reply", records(0, 1), records(0))).count("record 0") == 2


def test_an_effect_of_another_kind_names_both_kinds():
    segment = SegmentId(RangeId("t", 0), 0)
    way = Behaviour((RoundTrip(ReadEffect("b", segment, 0, 1), None, None),), None, None)
    seen = LoggedCall(
        "record_seal", {}, [(CommandEffect(DeleteSegment(segment)), None)], "ok", None
    )

    made, allowed = str(effects_mismatch(way, seen)).split("; allowed: ")

    assert made.startswith("effect (command) is delete_segment")
    assert allowed.startswith("read ")
