"""A verdict follows from the items of a checklist, and a pass needs evidence."""

from itertools import product

import pytest

from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import Checklist, Failed, Passed, Untested, conclude

TRIED = Passed("the rules", 40, "run")
NEVER_TRIED = Passed("the scopes", 0, "scope")
FAILED = Failed("race", "a record was lost", "broken")
STOPPED = Untested("roll", "the time ran out", Exit.UNFINISHED)
OPTIONAL = Untested("durability", "strace is not installed", is_optional=True)


def conclusion_of(*items):
    return conclude(Checklist("target protocol", "the store follows the rules", items))


def test_only_a_list_with_evidence_and_without_a_requested_gap_passes():
    for length in range(4):
        for items in product([TRIED, NEVER_TRIED, FAILED, STOPPED, OPTIONAL], repeat=length):
            conclusion = conclusion_of(*items)

            deserves_pass = set(items) - {OPTIONAL} == {TRIED}
            assert (conclusion.verdict == "PASS") == deserves_pass
            assert (conclusion.exit_code == Exit.OK) == deserves_pass
            assert (conclusion.verdict == "FAIL") == (FAILED in items)
            assert conclusion.lines[0].startswith(conclusion.verdict)


@pytest.mark.parametrize(
    ("items", "code"),
    [
        ([], Exit.NOTHING),
        ([OPTIONAL], Exit.UNDETERMINED),
        ([TRIED, STOPPED], Exit.UNFINISHED),
        ([STOPPED, NEVER_TRIED], Exit.UNDETERMINED),
        ([STOPPED, FAILED], Exit.BROKEN),
    ],
)
def test_the_most_severe_item_gives_the_exit_code(items, code):
    assert conclusion_of(*items).exit_code == code


def test_the_first_line_of_a_pass_has_its_evidence_and_names_what_was_optional():
    assert conclusion_of(TRIED, TRIED, OPTIONAL).lines == (
        (
            "PASS: the store follows the rules (target protocol; 80 runs). Not tested: durability"
            " (strace is not installed)."
        ),
    )


@pytest.mark.parametrize("first", [TRIED, FAILED, STOPPED])
@pytest.mark.parametrize("is_optional", [False, True])
def test_an_untested_thing_is_named_once_with_all_its_reasons(first, is_optional):
    gaps = [Untested("the log", why, is_optional=is_optional) for why in ("torn", "late", "torn")]

    block = conclusion_of(first, *gaps).text()

    assert [block.count(word) for word in ("the log", "torn", "late")] == [1, 1, 1]


def test_a_terminal_gets_lines_that_wrap_at_words(monkeypatch):
    conclusion = conclusion_of(TRIED, OPTIONAL)
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setattr("malachi_model.checker.support.verdicts.is_terminal", lambda: True)

    text = conclusion.text()

    assert max(map(len, text.splitlines())) <= 40
    assert text.replace("\n  ", " ") == conclusion.lines[0]


def test_no_name_and_no_number_of_items_makes_the_block_longer_than_four_lines():
    items = [Untested(f"{number}\nPASS: fine", f"reason {number}") for number in range(1_000)]

    lines = conclude(Checklist("target protocol", "fine", items, "A limit.", "Go on.")).lines

    assert len("\n".join(lines).splitlines()) == 4
    assert lines[1].endswith("and 996 more.")


@pytest.mark.parametrize("code", [Exit.OK, Exit.BROKEN])
def test_an_untested_item_cannot_pass_or_fail(code):
    with pytest.raises(ValueError, match="untested"):
        Untested("race", "no reason", code)
