"""Words for people: recorded terms are told as phrases, and not as JSON."""

from types import SimpleNamespace

import pytest

from malachi_model.checker.support.wording import in_brief
from malachi_model.extensions.observe.histories.streams import ordinal_word


@pytest.mark.parametrize(
    ("term", "said"),
    [
        ("(absent)", "nothing"),
        (None, "none"),
        (False, "no"),
        (["t", 0], "t/r0"),
        ([["t", 0], 3], "t/r0/s3"),
        ([["t", 0], [6, 7]], "t/r0: 6, 7"),
        (["seal_segment", [["t", 0], 0], 1, None], "seal_segment(t/r0/s0, 1, none)"),
        ({"ok": ["t", 0]}, "ok, t/r0"),
        ({"error": "timeout"}, "error timeout"),
        ({"offsets": [], "journal": None, "topics": {}}, "empty"),
        ({"start_offset": 0, "replica_set": ["b1", "b2"]}, "start offset 0, replica set (b1, b2)"),
    ],
)
def test_a_recorded_term_is_told_as_a_phrase(term, said):
    """In a recording, `["t", 0]` is range 0 of topic t, and `[["t", 0], 3]` is segment 3 of that
    range.
    """
    assert in_brief(term) == said


def test_a_long_term_is_cut_and_says_how_long_it_is():
    assert in_brief(["x"] * 99, 9) == "x, x, x, ... (295 characters)"


def test_the_copies_of_a_record_are_counted_in_english():
    said = [ordinal_word(SimpleNamespace(number=nth - 1)) for nth in (2, 3, 4, 11, 21, 22, 113)]

    assert said == ["second", "third", "4th", "11th", "21st", "22nd", "113th"]
