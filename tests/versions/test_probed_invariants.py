"""An invariant counts as tested once it has got past its guards, however it is spelt.

Each body holds for all arguments that it gets. It applies to `[1]`, but not to `[]` or `[0]`.
"""

import runpy
from functools import partial
from textwrap import indent

import pytest

from malachi_model.checker.support.verdicts import Passed, Untested
from malachi_model.checker.versions.evidence import gathering
from malachi_model.checker.versions.patching import code_patches, patched
from malachi_model.checker.versions.probed_invariants import (
    ProbedInvariants,
    items_of_invariant,
    noting_calls,
)

HELPERS = """
def _check(rows):
    if any(rows):
        return "bad" if sum(rows) > 5 else None
def _describe(rows):
    if rows[1:]:
        return f"bad {rows}"
    return "bad"
def _is_fine(rows):
    if not any(rows):
        return True
    return sum(rows) < 5
def _is_bad(rows):
    if not any(rows):
        return False
    return sum(rows) > 5 or _is_bad(rows[1:])
def _harms(rows):
    if any(rows):
        if sum(rows) > 5:
            yield "bad"
"""
GUARD = "if not any(rows): return None\n"
FILTER = "bad = [row for row in rows if row and row > 5]\n"
BODIES = [
    GUARD + "if sum(rows) > 5: return 'bad'",
    GUARD + "if sum(rows) < 5: return None\nreturn 'bad'",
    GUARD + "if sum(rows) < 5: return\nif rows[1]: rows = []\nreturn False",
    GUARD + "return None if sum(rows) < 5 else 'bad'",
    GUARD + "return sum(rows) < 5",
    GUARD + "assert sum(rows) < 5",
    GUARD + "if sum(rows) > 5: return _describe(rows)",
    GUARD + "if sum(rows) > 5:\n said = 'a' + 'b'\n return said",
    GUARD + "bad = rows[1:]\nreturn bad[0] if bad else None",
    GUARD + "return ', '.join(rows[1:]) or None",
    GUARD + "for row in rows[1:]: return 'bad'",
    GUARD + "for row in rows:\n if row: return None\nreturn 'bad'",
    GUARD + "try: rows[0]\nexcept IndexError: return 'bad'",
    "is_small = sum(rows) < 5\n" + GUARD + "return is_small",
    "if any(rows) and sum(rows) > 5: return 'bad'",
    "if any(row and row > 5 for row in rows): return 'bad'",
    "return not any(rows) or sum(rows) < 5",
    "return all(row < 5 for row in rows if row)",
    "return next((f'{row}' for row in rows if row and row > 5), None)",
    "return _check(rows)",
    "harm = _check(rows)\nreturn harm",
    "harm = _check(rows)\nif harm: return harm",
    "for row in rows:\n if not row: continue\n if row > 5: return 'bad'",
    "match rows:\n case [1] if sum(rows) > 5: return 'bad'",
    "harm = None\nif any(rows):\n if sum(rows) > 5: harm = 'bad'\nreturn harm",
    # The last condition only reads what others have found.
    FILTER + "return 'bad' if bad else None",
    FILTER + "if len(bad) > 0: return 'bad'",
    FILTER + "bad = sorted(bad)\nassert not bad, 'bad'",
    FILTER + "for row in bad: return 'bad'",
    "ok = True\nif any(rows): ok = sum(rows) < 5\nreturn None if ok else 'bad'",
    "ok = True\nfor row in rows:\n if row: ok = ok and row < 5\nif not ok: return 'bad'",
    "ok = not any(rows) or sum(rows) < 5\nreturn ok",
    "bad = []\nif any(rows):\n if sum(rows) > 5: bad.append('bad')\nreturn '; '.join(bad) or None",
    "bad = {}\nfor row in rows:\n if row and row > 5: bad[row] = hex(row)\nreturn not bad",
    "bad = set()\nif any(rows): bad = set(rows) - {1}\nreturn not bad",
    "bad = None\nfor row in rows:\n if row and row > 5: bad = row\nreturn bad is None",
    "count = 0\nfor row in rows:\n if row and row > 5: count += 1\nreturn count == 0",
    "fine = [row < 5 for row in rows if row]\nreturn all(fine)",
    "if not _is_fine(rows): return 'bad'",
    "if _is_bad(rows): return 'bad'",
    "if harm := _check(rows): return harm",
    "def is_bad(row): return row and row > 5\nreturn not any(map(is_bad, rows))",
    "return next(_harms(rows), None)",
    "return sum(1 for row in rows if row and row > 5) == 0",
    "return not list(filter(lambda row: row and row > 5, rows))",
    "assert all(row < 5 for row in rows if row)",
    # A further condition only chooses the wording.
    "return not [_describe([row]) for row in rows if row and row > 5]",
    GUARD + "if sum(rows) < 5: return None\nreturn 'long' if rows[1:] else 'short'",
    GUARD + "if sum(rows) > 5:\n if rows[1:]: return 'long'\n return 'short'",
]


def items_after(invariant, *arguments):
    probed = ProbedInvariants({"mine": invariant})
    with patched(code_patches(probed.codes)), gathering() as evidence:
        for rows in arguments:
            assert noting_calls("mine", invariant)(rows) in {None, True}
    return list(items_of_invariant("mine", probed.failures["mine"], evidence, is_optional=False))


def written(folder, body):
    (folder / "mine.py").write_text(f"def mine(rows):\n{indent(body, ' ')}\n{HELPERS}", "utf-8")
    return runpy.run_path(str(folder / "mine.py"))["mine"]


def assert_applies_only_to_one(invariant):
    (before,), (after,) = items_after(invariant, [], [0]), items_after(invariant, [0], [1], [1])
    assert (type(before), before.is_optional) == (Untested, False)
    assert (type(after), after.count) == (Passed, 2)


@pytest.mark.parametrize("body", BODIES)
def test_an_invariant_is_tested_only_by_calls_that_reach_its_last_condition(tmp_path, body):
    assert_applies_only_to_one(written(tmp_path, body))


class _Below:
    def __call__(self, rows, limit=5):
        return not any(rows) or sum(rows) < limit


def decorated(function):
    return lambda *values: function(*values)  # noqa: PLW0108 - a decorator without `wraps`


LAMBDAS = (lambda rows: not rows, lambda rows: not any(rows) or sum(rows) < 5)


@pytest.mark.parametrize(
    "invariant", [_Below(), partial(_Below().__call__, limit=9), decorated(_Below()), LAMBDAS[1]]
)
def test_any_callable_is_probed(invariant):
    assert_applies_only_to_one(invariant)


def test_an_invariant_that_applied_in_part_passes_and_names_the_other_line(tmp_path):
    invariant = written(tmp_path, "if rows[1:]: return 'long'\nif rows: return rows[0] < 5")

    passed, part = items_after(invariant, [])

    assert (passed.count, part.is_optional) == (1, True)
    assert part.reason.endswith("mine.py:3: `rows[0] < 5` was never evaluated")


def test_a_collected_check_that_never_applied_is_named(tmp_path):
    checks = "if rows[1:]: bad.append('long')\nif rows and rows[0] > 5: bad.append('large')"

    passed, part = items_after(written(tmp_path, f"bad = []\n{checks}\nreturn not bad"), [])

    assert passed.count == 1
    assert "`rows[0] > 5` was never evaluated" in part.reason


def test_a_claim_in_the_place_of_a_guard_gets_advice_that_works(tmp_path):
    (first,) = items_after(written(tmp_path, "return sum(rows) < 5 or len(rows) > 9"), [1])
    (last,) = items_after(written(tmp_path, "return len(rows) > 10 or sum(rows) < 5"), [1])

    assert "put that last" in first.reason
    assert last.count == 1


def test_an_invariant_that_cannot_fail_is_not_tested(tmp_path):
    (item,) = items_after(written(tmp_path, "sum(rows) < 5"), [1])

    assert "no `return` that can fail" in item.reason


def test_an_invariant_whose_file_has_changed_keeps_its_code(tmp_path):
    invariant = written(tmp_path, "return sum(rows) < 5")
    written(tmp_path, "return 'another text'")

    (item,) = items_after(invariant, [1])

    assert "cannot be read" in item.reason
