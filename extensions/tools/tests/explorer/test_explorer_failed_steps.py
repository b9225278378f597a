"""A step of the machine that fails, or has no effect, says so and says why."""

import pytest

from extensions.tools.tests.explorer.test_explorer import after, look, picture
from malachi_model.extensions.tools.explorer.views.picture import Box, mark_changes

pytestmark = pytest.mark.slow

STORED = ("f1: produce", "b1: append", "b2: replicate", "f1: acknowledge")
STOP = "stop(broker=b1)"


def test_a_failed_read_is_drawn_as_an_error_and_an_empty_one_is_not():
    failed = after("machine", *STORED, STOP, "f1: consume")
    empty = after("machine", *STORED, "f1: consume", "f1: consume")

    assert "error: unavailable" in look(failed.link, draw=True).diagram
    assert "no new record" not in look(failed.link, draw=True).diagram
    assert "no new record" in look(empty.link, draw=True).diagram
    assert "error" not in look(empty.link, draw=True).diagram


@pytest.mark.parametrize(
    ("scope", "steps", "said"),
    [
        ("machine", (*STORED, STOP, "f1: consume"), ["The read fails", "b1 is down"]),
        ("machine", (*STORED, STOP, "f1: split"), ["The seal fails", "b1 is down"]),
        ("machine", ("f1: consume",), ["no new record"]),
        (
            "machine",
            ("f1: produce", "b1: append", "f2: fail_over(suspect=b1)", "b2: replicate"),
            ["b2 refuses the batch", "fenced"],
        ),
        ("machine", ("f1: seal_orphans", "f1: send_fences"), ["nothing to change"]),
        (
            "machine:callers=today",
            (*STORED, "f2: refresh", "f2: install", "f2: consume"),
            ["redir"],
        ),
    ],
)
def test_a_step_says_why_it_has_failed(scope, steps, said):
    meaning = after(scope, *steps).meaning

    assert [words for words in said if words not in meaning] == [], meaning


def test_a_refused_record_stays_in_the_picture_as_failed():
    refused = after("machine", "f1: produce", "f1: roll", "b1: fence", "b1: append")
    heard = after(refused.link, "f1: refuse")

    assert "failed" not in picture(refused)
    assert "rec-1: ✗ failed" in picture(heard)
    assert heard.meaning.startswith("The produce fails.")
    assert "error: sealed" in look(heard.link, draw=True).diagram


def test_a_stopped_broker_that_has_no_part_in_a_failure_is_not_blamed():
    steps = ("f1: produce", "f1: roll", "b1: fence", "b1: append", "stop(broker=b2)", "f1: refuse")

    assert "down" not in after("machine", *steps).meaning


def test_a_fence_or_a_record_that_a_copy_loses_is_marked():
    def copy(*cells):
        return [Box("copy", "b1", boxes=[*cells])]

    now = copy()
    mark_changes(now, copy(Box("record", "0", "rec-1"), Box("latch", "fence", "1")))

    assert [it.title for it in now[0].boxes if it.is_changed] == ["offset 0", "fence"]
