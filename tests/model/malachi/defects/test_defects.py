"""Every named defect is caught, by the invariant that is to catch it, at its known length.

A *defect* is a mistake that is seeded into one rule on purpose, to test the checker.
"""

import pytest

from malachi_model.checker.model.cases.case_types import Setup
from malachi_model.checker.model.malachi.defects.defects import DEFECTS, UNNUMBERED, defect_named
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.spec.clauses import clause_of
from tests.support.cases.written_cases import verdict_of
from tests.support.searches.shared_searches import report_of


@pytest.mark.slow_except(every=24)
@pytest.mark.long_except(every=6)
@pytest.mark.parametrize("defect", DEFECTS, ids=lambda defect: defect.name)
def test_a_named_defect_is_caught_by_its_invariant_at_its_known_length(defect: Defect) -> None:
    """The counterexample also cites an existing rule, and replays from a saved case file."""
    trace = report_of(defect.name).trace

    assert trace is not None
    assert (trace.law.name, len(trace.moves)) == (defect.caught_by, defect.steps)
    assert clause_of(trace.law.clause).sentence
    assert verdict_of(trace, Setup(defect.scope, defect=defect.name)) == "as expected"


@pytest.mark.slow
@pytest.mark.long_except("install", "replay_journal")
@pytest.mark.parametrize("rule", sorted({defect.rule for defect in (*DEFECTS, *UNNUMBERED)}))
def test_a_defect_raises_no_error_in_the_scope_of_another_defect_of_its_rule(rule):
    """Scopes call a rule in different ways, for example with or without an optional argument."""
    defects = [defect for defect in (*DEFECTS, *UNNUMBERED) if defect.rule == rule]

    for scope in sorted({defect.scope for defect in defects}):
        for defect in defects:
            report = search(judged_by(defect.put_into(scope), ()), max_states=100)

            assert report.transitions > 0 or report.verdict == "broken"


def test_a_defect_is_found_by_its_name_and_by_its_title() -> None:
    found = [defect_named(name) for name in ("d09", "SEAL-KEEPS-MAX")]

    assert [each and each.name for each in found] == ["D09", "D09"]


def test_a_name_of_no_defect_finds_none() -> None:
    assert defect_named("D00") is None
