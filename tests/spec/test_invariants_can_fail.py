"""Every invariant can fail: some seeded defect violates it.

A *defect* is a bug that we put into the rules on purpose. The unnumbered ones, also called mutants,
exist only to test one invariant. A *known counterexample* is a known counterexample of the
unchanged rules. A scope is *counted* if the project records how often each invariant applies in it.
"""

import re

import pytest

from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.model.cases.case_types import Setup
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    KnownCounterexample,
    counterexample_named,
)
from malachi_model.checker.model.malachi.defects.defects import DEFECTS, UNNUMBERED
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.scopes.counts import is_claimed
from malachi_model.checker.model.scopes.defect_harms import HARMS
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.model import Model
from malachi_model.spec import laws
from malachi_model.spec.clauses import clause_of
from malachi_model.spec.laws import placing as placing_invariants
from malachi_model.spec.laws import producing as producing_invariants
from malachi_model.spec.laws import ranges as range_invariants
from malachi_model.spec.laws import recovering as recovering_invariants
from malachi_model.spec.laws import refreshing as refreshing_invariants
from malachi_model.spec.laws import rolling as rolling_invariants
from malachi_model.spec.premises import is_tempting
from tests.support.cases.written_cases import verdict_of
from tests.support.searches.shared_searches import report_of

COUNTED = [scope for scope in SCOPES if scope.is_counted]


def names_of(model: Model) -> set[str]:
    """The names of a model's state invariants and step invariants."""
    return {invariant.name for invariant in model.laws} | {
        invariant.name for invariant in model.step_laws
    }


@pytest.mark.slow_except(every=11)
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize("change", UNNUMBERED, ids=lambda change: change.name)
def test_each_unnumbered_defect_is_caught_by_its_invariant(change: Defect) -> None:
    model = judged_by(change.put_into(change.scope), {change.caught_by})

    report = search(model, max_states=200_000)

    assert report.trace is not None
    assert report.trace.law.name == change.caught_by


def test_every_defect_is_recorded_in_a_variant_of_a_counted_scope() -> None:
    """Scopes with one base name, such as `roll` and `roll-raft`, are variants of each other.

    `bench.detection.defects_in_raft` needs a counted variant of each defect's scope.
    """
    bases = {parse_name(scope.name).base for scope in COUNTED}
    default = {each.name for each in SCOPES if parse_name(each.name).base in bases}

    elsewhere = {defect.name for defect in DEFECTS if defect.scope not in default}

    assert {change.scope for change in UNNUMBERED} <= default
    # D18 needs an id that was used before; saved cases name the scope of D150.
    assert elsewhere == {"D18", "D150"}


@pytest.mark.slow
def test_every_invariant_of_the_counted_scopes_has_a_defect_or_a_mutant() -> None:
    judging = {
        invariant
        for it in COUNTED
        for invariant in names_of(it.build())
        if is_claimed(it, invariant)
    }

    broken = {defect.caught_by for defect in DEFECTS} | {change.caught_by for change in UNNUMBERED}

    # test_harm and test_repairs_invariants have a fault for each of these
    assert judging - broken <= HARMS | OF_REPAIRS.keys()


@pytest.mark.slow_except(every=35)
@pytest.mark.long_except(every=7)
@pytest.mark.parametrize(
    "counterexample", COUNTEREXAMPLES, ids=lambda counterexample: counterexample.name
)
def test_a_counterexample_shows_at_its_known_length(counterexample: KnownCounterexample) -> None:
    """The search violates the recorded invariant in the recorded number of steps, and its run
    replays as a case.
    """
    report = report_of(counterexample.name)

    assert report.trace is not None
    assert (report.trace.law.name, len(report.trace.moves)) == (
        counterexample.invariant,
        counterexample.steps,
    )
    assert (
        verdict_of(report.trace, Setup(counterexample.scope, finding=counterexample.name))
        == "as expected"
    )


def test_every_plausible_but_false_invariant_has_a_counterexample() -> None:
    tempting = {name for name, invariant in all_invariants().items() if is_tempting(invariant)}

    assert len(tempting) > 10
    assert tempting <= {counterexample.invariant for counterexample in COUNTEREXAMPLES}


def test_a_counterexample_is_found_by_its_name_and_by_its_title() -> None:
    found = [counterexample_named(name) for name in ("f2", "REFUSAL-ABOVE-THE-EDGE", "F99")]

    assert [each and each.name for each in found] == ["F2", "F2", None]


@pytest.mark.parametrize(
    "chapter",
    [
        range_invariants,
        placing_invariants,
        producing_invariants,
        rolling_invariants,
        recovering_invariants,
        refreshing_invariants,
    ],
)
def test_each_invariant_cites_a_rule_that_is_written_and_the_property_it_keeps(
    chapter: object,
) -> None:
    """The pattern finds docstrings that begin with a rule's id in brackets, and name a property in
    parentheses.
    """
    cited = re.findall(r'"""\[([A-Z]+-\d+)\] [^"]*?\(([SP]\d+[^)]*)\)', _source(chapter))

    assert cited
    assert all(clause_of(rule_id).sentence for rule_id, _ in cited)


def _source(chapter: object) -> str:
    """The source text of a module."""
    with open(str(getattr(chapter, "__file__", laws.__file__)), encoding="utf-8") as page:  # noqa: PTH123 - a module's own file
        return page.read()
