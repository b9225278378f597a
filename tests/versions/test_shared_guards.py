"""A guard that is one-sided in both versions is no gap in an edit, if it guards the same."""

from typing import NamedTuple

import pytest

from malachi_model.checker.versions.function_comparison import compare_functions
from malachi_model.checker.versions.probes import unexercised
from malachi_model.checker.versions.real_calls import RealCalls
from malachi_model.checker.versions.rule_copies import module_of
from malachi_model.checker.versions.rule_edits import RuleEdit


class Row(NamedTuple):
    """No real row has a None, and so no mutated one has."""

    offset: int | None
    size: int | None


LOOP = """
 found = []
 for row in rows:
  if len(found) >= most: break
  if row.offset is not None and row.offset >= 2: found.append(row)
 return found"""
LATER = "later = [it for it in rows if it.offset is not None and it.offset >= 2]\n "
SKIPPING = """
 for row in rows:
  if row.offset is None: continue
  yield row.size"""


def gaps(before, after):
    """What stays unexercised between two bodies, although no input tells them apart."""
    sources = ({"toy.py": f"def rule(rows, most):\n {it}".encode()} for it in (before, after))
    calls = RealCalls(RuleEdit(*sources))
    for most in (1, 5):
        rows = (Row(1, 7), Row(2, 8), Row(3, 9))
        list(calls.edit.current.evaluate(module_of("toy.py"), "rule")(rows, most))
    (result,) = compare_functions(calls, work=20_000, seed=0, names={}).compared
    assert result.difference is None
    return [probe.missing for probe in unexercised(calls.edit.probes, result.taken)]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (LOOP, LATER + "return later[:most]"),
        (SKIPPING, SKIPPING.replace("row ", "it ").replace("row.", "it.")),
        (LOOP, "return later(rows)[:most]\ndef later(rows):\n " + LATER + "return later"),
    ],
    ids=["comprehension", "renamed", "moved into a helper"],
)
def test_a_guard_that_still_guards_the_same_is_no_gap(before, after):
    assert gaps(before, after) == []


FILTERS = {
    "added": "it.offset is not None and it.size is not None and it.offset >= 2",
    "removed": "it.offset >= 2",
    "negated": "not it.offset is not None or it.offset >= 2",
    "inverted": "it.offset is None or it.offset >= 2",
    "too late": "it.offset >= 2 and it.offset is not None",
    "wider": "all(a.offset is not None for a in [it, *rows]) and it.offset >= 2",
    "bypassed": "it.offset + 1 > 0 and it.offset is not None and it.offset >= 2",
    "of another row": "it.offset is not None and it.offset >= 2 and rows[0].offset is not None",
}


@pytest.mark.parametrize("change", FILTERS)
def test_a_guard_that_the_edit_has_changed_stays_a_gap(change):
    after = f"return [it for it in rows if {FILTERS[change]}][:most]"

    assert any("None` was never" in gap for gap in gaps(LOOP, after))


def test_a_guard_of_other_statements_stays_a_gap():
    before = "for row in rows:\n  if row.offset is not None:\n   yield 1\n  yield 2"
    after = "for it in rows:\n  if it.offset is not None:\n   yield 1\n   yield 2"

    assert gaps(before, after) == ["`it.offset is not None` was never false"]


def test_new_code_behind_a_shared_guard_stays_a_gap():
    """The two agree on any real row, but only because its offset is a number."""
    before = SKIPPING.replace("continue", "yield 0")
    after = before.replace("yield 0", "yield 0 * sum(row)").replace("row", "line")

    assert "this line never ran" in gaps(before, after.replace("lines", "rows"))
