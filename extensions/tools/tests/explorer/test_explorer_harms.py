"""A failure looks like a failure: its harm comes first, and its record and cause are shown.

A harm is what users suffer, such as a lost record. A run is named by a bug, a lesson or a seeded
defect (T03). Pictures mark an acknowledged record with ✓, and a harmed one with ✗.
"""

from dataclasses import replace

import pytest

from extensions.target.tests.explorer.test_target_explorer import ask, choose
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.extensions.target.explorer import target_walk
from malachi_model.extensions.target.explorer.target_headlines import OF_INVARIANTS
from malachi_model.extensions.target.model.invariants.statements import ALL_INVARIANTS
from malachi_model.extensions.tools.explorer.stepping import harms
from malachi_model.extensions.tools.explorer.terminal import box_lines, panel_lines
from malachi_model.extensions.tools.explorer.views.links import MOST_STEPS, ExplorerError
from malachi_model.extensions.tools.explorer.views.marks import Mark, as_sentence, loss_sentence
from malachi_model.spec import answers
from malachi_model.spec.premises import laws_read
from malachi_model.spec.vocabulary import RangeId, Record
from tests.support.searches.shared_searches import shared_with_the_explorer


def end_of(name):
    """The explorer's panel at the last step of the named run."""
    return ask(name, at=MOST_STEPS).sides[0]


def drawn(panel):
    """The picture of a panel, as text."""
    return "\n".join(box_lines(panel.picture))


def cited(violation):
    """The ids of the rules that a violation cites as its cause."""
    return [each.id for each in violation.cause.spec_rules]


def test_the_headline_bug_tells_of_its_lost_record_before_the_property():
    panel = end_of("F60")
    first = panel.violations[0]

    assert first.sentence.startswith("The acknowledged record rec-b0 was lost.")
    assert first.invariant == "No acknowledged record is lost"
    assert cited(first) == ["REP-1"]
    assert "b2 not listed: [0: rec-b0 ✗] (lost)\n" in drawn(panel)
    assert "[0: rec-a0 ✓]" in drawn(panel)
    text = "\n".join(panel_lines(panel))
    assert text.index("rec-b0 was lost") < text.index(first.invariant) < text.index("REP-1")


def test_a_record_has_its_tick_until_the_step_that_loses_it():
    end = ask("target-lesson-4", at=MOST_STEPS)

    assert "p1.1 ✓" in drawn(ask(end.link, at=end.at - 1).sides[0])
    assert "✓" not in drawn(end.sides[0])
    assert "stored at offset 0 of t/r0, ✗ lost" in drawn(end.sides[0])


def test_lesson_four_cites_the_rule_whose_guard_is_off():
    """The lesson disables a check in the store.

    Its rule is cited, and not that of the invariant.
    """
    panel = end_of("target-lesson-4")

    assert panel.violations[0].sentence.startswith("The acknowledged record p1.1 was lost.")
    assert cited(panel.violations[0]) == ["TGT-9"]
    assert "TGT-18" not in "\n".join(panel_lines(panel))


@pytest.mark.slow_except(every=5)
@pytest.mark.parametrize(
    ("name", "record", "mark"),
    [
        ("F35", "f1.1.1", Mark.LOST),
        ("expired-range", "rec-b0", Mark.SKIPPED),
        ("late-removal", "p0", Mark.LOST),
        ("F46", "f1.1.1", Mark.LOST),
        ("F15", "“0”", Mark.OFFSET_REUSED),
        ("low-horizon", "rec-a0", Mark.UNREAD),
        ("F11", "f2.1", Mark.MISPLACED),
        ("F42", "“1”", Mark.SKIPPED),
        ("F31", "f1.1.1", Mark.TAKEN_BACK),
        ("T03", "p1.1", Mark.UNREAD),
        ("T05", "p1.1", Mark.EXPOSED),
        ("T06", "p1.1", Mark.DUPLICATE),
    ],
)
def test_each_kind_of_harm_names_and_marks_its_record(name, record, mark):
    panel = end_of(name)

    assert record in panel.violations[0].sentence
    assert f"({mark})" in drawn(panel)
    assert f"{record} ✗]" in drawn(panel)
    assert f"{record} ✓" not in drawn(panel)


def read_of(*values, **facts):
    """What a consumer has after it got these values, of the records a, b and c of one key."""
    range_id = RangeId("t", 0)
    stored = {
        value: answers.Written(value, 0, range_id, offset, Record(None, value, offset=offset))
        for offset, value in enumerate((b"a", b"b", b"c"))
    }
    records = tuple(stored[value].record for value in values)
    stream = answers.Stream(range_id, range(4), records, (), "paused")
    written, nothing = frozenset(stored.values()), frozenset()
    # All three records are due, written and promised. None has expired, and no order is required.
    # The consumer asked for 9 records, and its longest page had 3.
    read = answers.Consumed((stream,), written, written, nothing, nothing, 9, 3, written)
    return replace(read, **facts)


@pytest.mark.parametrize(
    ("read", "invariant", "marked"),
    [
        (read_of(b"a", b"b", b"b"), "no_record_is_delivered_twice", {b"b": Mark.DUPLICATE}),
        (read_of(b"a", b"c"), "no_cursor_passes_a_promised_record", {b"b": Mark.SKIPPED}),
        (read_of(b"a", b"c"), "no_acknowledged_record_is_hidden", {b"b": Mark.SKIPPED}),
        (
            read_of(b"a", b"c", b"b", order=frozenset({(b"a", b"b"), (b"b", b"c")})),
            "the_records_of_a_key_are_delivered_in_order",
            {b"b": Mark.REORDERED, b"c": Mark.REORDERED},
        ),
    ],
)
def test_a_wrong_read_marks_only_the_records_that_make_it_wrong(read, invariant, marked):
    assert {
        each.value: each.mark for each in harms.harm_in_answer(read, invariant).records
    } == marked


def assert_look_like_failures(violations):
    """Assert that each violation has a cause and does not quote its invariant."""
    for each in violations:
        assert each.invariant
        assert each.invariant not in each.sentence
        assert each.cause is not None


@pytest.mark.slow
@pytest.mark.long_except(every=40)
@pytest.mark.parametrize(
    "name", [it.name for it in (*DEFECTS, *COUNTEREXAMPLES) if 0 < it.steps < 10]
)
def test_no_defect_or_counterexample_has_the_name_of_an_invariant_as_its_headline(name):
    with shared_with_the_explorer(name):
        violations = end_of(name).violations

    assert_look_like_failures(violations)
    assert cited(violations[0]) or name.startswith("F")  # a known bug may have no repair


def test_harms_are_worded_only_for_invariants_that_exist():
    known = {
        *laws_read(),
        *(it.caught_by for it in DEFECTS),
        *(it.invariant for it in COUNTEREXAMPLES),
    }

    assert {*harms.SYMPTOMS} <= known
    assert {*harms.WITNESSES} <= {*harms.SYMPTOMS}
    assert {*OF_INVARIANTS} <= {*ALL_INVARIANTS}


def test_sentences_keep_the_names_of_nodes_and_count_their_records():
    assert as_sentence("b1 lacks offset 0") == "b1 lacks offset 0."
    assert as_sentence("t is gone") == "t is gone."
    assert as_sentence("a consumer waits.") == "A consumer waits."
    assert loss_sentence("abca") == "The acknowledged records a, b and c were lost."


def test_routine_polling_does_not_use_up_the_limit_of_steps(monkeypatch):
    """A coordinator's idle ticks count only against a second limit, which covers all steps."""
    monkeypatch.setattr(target_walk, "MOST_STEPS", 2)

    idle = choose(ask("target"), "c1 ticks", "all messages", "c1 ticks", "all messages")
    assert idle.at > 10
    with pytest.raises(ExplorerError, match="3 steps besides routine polling"):
        choose(idle, "produce", "all messages")

    monkeypatch.setattr(target_walk, "MOST_WITH_POLLING", 10)
    with pytest.raises(ExplorerError, match="this run has 11 steps"):
        ask(idle.link)
