"""No invariant holds vacuously: its precondition is met somewhere, and its negation fails.

In `Law(name, rule_id, sentence, reads, holds, speaks)`, `speaks` is the precondition. A report
counts an invariant's `cases`, and how many `met` it. An invariant is *idle* in a scope if none did.

`counters` is a toy model with two counters, `left` and `right`, that count up from 0.
"""

import ast
import json
import sys
from collections.abc import Callable
from dataclasses import replace
from functools import cache
from importlib.resources import files
from types import FrameType

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.explain.by_name import explanation_of
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.counts import is_claimed
from malachi_model.checker.model.scopes.scopes import SCOPES, scope_named
from malachi_model.checker.model.scopes.vacuity import (
    coverage_problems,
    idle_reasons,
    why_never_met,
    why_vacuous,
)
from malachi_model.checker.report.searches.check_report import invariant_lines
from malachi_model.checker.report.searches.search_verdicts import recorded_mismatch
from malachi_model.checker.search.chosen_invariants import all_checks
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Law, StepLaw
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.tools.traceability.necessity import (
    NegatedInvariant,
    invariants_to_negate,
)
from malachi_model.spec.premises import premise_of, premises
from tests.support.invariants.all_cases import CASES
from tests.support.searches.search_models import counters


@cache
def progress_of(scope: str) -> set[str]:
    """The progress goals of a scope."""
    return {goal.name for goal in scope_named(scope).build().progress}


COUNTED = [scope for scope in SCOPES if scope.is_counted]
MAX_STATES = 1_000
"""Negating a liveness goal needs a full search, so these tests do it only below so many states."""
NEGATED = [
    each
    for each in invariants_to_negate()
    if each.scope.size is None
    or each.scope.size.states < MAX_STATES
    or each.invariant not in progress_of(each.scope.name)
]


def even(right: int) -> bool:
    """Whether a counter is even."""
    return right % 2 == 0


def found(scope: Scope) -> Report:
    """The report of searching a scope."""
    return search(scope.build())


def test_a_search_counts_the_cases_that_meet_a_precondition() -> None:
    """The precondition is that the counter is even, which holds for half its values, rounded up."""
    invariant = Law("low", "T-1", "Low.", ("right",), lambda right: right < 9, even)

    (report,) = search(counters(laws=(invariant,))).laws

    assert report.cases is not None
    assert report.met == (report.cases + 1) // 2
    assert report.is_all


def test_a_violation_outside_the_precondition_of_its_invariant_is_a_model_error(golden) -> None:
    """Both invariants fail where their precondition is false, so that
    precondition is too narrow.
    """
    invariant = Law(
        "low", "T-1", "Low.", ("right",), lambda right: right < 1, lambda right: right > 5
    )
    step_invariant = StepLaw("s", "T-1", "S.", frozenset(), lambda *_: False, lambda *_: False)

    with golden.raises("check", ModelError):
        search(counters(laws=(invariant,)))
    with golden.raises("check", ModelError):
        search(counters(step_laws=(step_invariant,)))


@pytest.mark.slow
def test_every_invariant_declares_a_precondition() -> None:
    """A function without one is refused, and every invariant of the counted scopes has one."""
    with pytest.raises(AssertionError, match="has no precondition"):
        premise_of(lambda: True)
    silent = [
        *(
            invariant.name
            for scope in COUNTED
            for invariant in scope.build().laws
            if invariant.speaks is None
        ),
        *(
            invariant.name
            for scope in COUNTED
            for invariant in scope.build().step_laws
            if invariant.speaks is None
        ),
    ]
    assert silent == []
    assert premises()["an_owed_roll_is_kept"].words == "a roll was pending before"


@pytest.mark.slow
def test_each_invariant_listed_as_vacuous_in_a_scope_is_checked_in_that_scope() -> None:
    """`idle_reasons` is keyed by (scope, invariant).

    No entry may name a pair that does not exist.
    """
    invariants = {
        scope.name: {invariant.name for invariant in all_checks(scope.build())} for scope in SCOPES
    }

    assert [pair for pair in idle_reasons() if pair[1] not in invariants.get(pair[0], ())] == []


@pytest.mark.slow_except(every=5)
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize(
    "name", ["quiet", "moves-raft", "split-again-raft", "overlap-raft", "read-overrun-raft"]
)
def test_the_vacuous_invariants_of_a_scope_are_exactly_those_listed(name: str, golden) -> None:
    """Five small scopes are tried here. `malachi-model check` does the same for the larger ones."""
    scope = scope_named(name)
    assert scope is not None

    report = found(scope)

    assert list(coverage_problems(scope, report)) == []
    idle = [
        invariant.name
        for invariant in report.laws
        if invariant.met == 0 and not why_never_met(invariant.name)
    ]
    assert (
        idle
        == [invariant.name for invariant in report.laws if why_vacuous(name, invariant.name)]
        != []
    )
    golden("check", list(invariant_lines(scope, report)), why_vacuous(name, idle[0]))


def test_a_vacuous_invariant_without_a_listed_reason_fails_the_check(golden) -> None:
    """The reverse fails too: an invariant that is listed as idle, but whose precondition is met."""
    scope = scope_named("overlap-raft")
    assert scope is not None
    report = found(scope)
    invariant = next(invariant for invariant in report.laws if invariant.met)
    idle = next(invariant for invariant in report.laws if invariant.met == 0)

    unlisted = replace(report, laws=(replace(invariant, met=0),))
    wrongly_listed = replace(report, laws=(replace(idle, met=3),))

    assert recorded_mismatch(scope, report) is None
    golden("check", recorded_mismatch(scope, unlisted) or "", invariant.name)
    golden("check", recorded_mismatch(scope, wrongly_listed) or "", idle.name)


def test_the_count_of_cases_that_meet_a_precondition_is_capped(golden) -> None:
    """Two counters from 0 to 30 give 961 cases.

    All meet the precondition, but counting stops at 512.
    """
    scope = SCOPES[0]
    invariant = Law("low", "T-1", "Low.", ("left", "right"), lambda *_: True, lambda *_: True)

    report = search(counters(30, laws=(invariant,)))

    assert (report.laws[0].cases, report.laws[0].met, report.laws[0].is_all) == (961, 512, False)
    golden("check", next(invariant_lines(scope, report)), "961", "512")


@pytest.mark.slow
def test_every_invariant_applies_in_some_default_scope() -> None:
    """`invariants_to_negate` pairs each invariant with a scope where it is not idle.

    None may be missing.
    """
    checked = (
        (scope, invariant.name) for scope in COUNTED for invariant in all_checks(scope.build())
    )
    invariants = {invariant for scope, invariant in checked if is_claimed(scope, invariant)}

    assert {each.invariant for each in invariants_to_negate()} == invariants


@pytest.mark.slow_except(every=12)
@pytest.mark.long_except(every=6)
@pytest.mark.parametrize("negated", NEGATED, ids=lambda each: f"{each.invariant}-{each.scope.name}")
def test_a_negated_invariant_is_violated(negated: NegatedInvariant) -> None:
    """If the search really evaluates the invariant, the opposite of its conclusion must fail."""
    report = negated.search()

    assert report.verdict == "broken"
    assert report.trace is not None
    assert report.trace.law.name == negated.invariant


@pytest.mark.slow
def test_the_negated_option_negates_the_named_invariants(
    capsys: pytest.CaptureFixture[str], golden
) -> None:
    """The negated invariant fails after two steps, which is reported as text and as JSON."""
    assert run(["defects", "--negated", "an_owed_roll_is_kept"]) == 0
    golden("defects", capsys.readouterr().out)

    assert run(["defects", "--negated", "an_owed_roll_is_kept", "--format", "json"]) == 0
    (row,) = json.loads(capsys.readouterr().out)["negated"]
    assert (row["law"], row["steps"]) == ("an_owed_roll_is_kept", 2)


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [
        ["a_law_of_nobody"],
        ["--only"],
        ["--strength"],
    ],
)
def test_the_negated_option_refuses_invalid_arguments(
    arguments: list[str], capsys: pytest.CaptureFixture[str], golden
) -> None:
    """One clear line, and exit 2."""
    assert run(["defects", "--negated", *arguments]) == Exit.USAGE
    golden("defects", capsys.readouterr().err)


def test_explain_says_when_an_invariant_applies_and_where_it_is_vacuous() -> None:
    """The first invariant has a precondition, and is idle in the scope "roll".

    The second has none.
    """
    found, always = (
        explanation_of("an_owed_roll_is_kept"),
        explanation_of("a_requested_roll_is_owed"),
    )
    assert found is not None
    assert always is not None

    facts = dict(found.facts)

    assert facts["it applies"] == "where a roll was pending before"
    assert facts["but not in"].endswith(": " + why_vacuous("roll", "an_owed_roll_is_kept"))
    assert dict(always.facts)["it applies"] == "always"


def follows_a_checking_loop(invariant: ast.FunctionDef, line: ast.Return) -> bool:
    """Whether a return is reached only after a loop that could have returned False."""
    return any(
        isinstance(loop, ast.For)
        and loop.end_lineno < line.lineno
        and "return False" in ast.unparse(loop)
        for loop in invariant.body
    )


def silent_returns() -> set[tuple[str, int]]:
    """The invariant's name and the line of each early `return True` in the invariants."""
    return {
        (invariant.name, line.lineno)
        for page in files("malachi_model.spec.laws").iterdir()
        if page.name.endswith(".py")
        for invariant in ast.parse(page.read_text("utf-8")).body
        if isinstance(invariant, ast.FunctionDef)
        for line in ast.walk(invariant)
        if isinstance(line, ast.Return)
        and isinstance(line.value, ast.Constant)
        and line.value.value is True
        and line is not invariant.body[-1]
        and not follows_a_checking_loop(invariant, line)
    }


def silently_judged(judge: Callable[[], object]) -> tuple[set[str], set[str], set[str]]:
    """Run `judge`. Return the invariants with guards that ran, and those that returned early.

    The third set has those that returned early although their precondition was met.
    """
    silent, known = silent_returns(), premises()
    guarded = {name for name, _ in silent}
    evaluated, returned_early, wrong = set[str](), set[str](), set[str]()

    def look(frame: FrameType, event: str, _answer: object) -> None:
        name, code = frame.f_code.co_name, frame.f_code
        if event != "return" or name not in guarded or name not in known:
            return
        count = code.co_argcount
        given = [frame.f_locals[each] for each in code.co_varnames[:count]]
        evaluated.add(name)
        if (name, frame.f_lineno) in silent:
            returned_early.add(name)
            if known[name](*given):
                wrong.add(name)

    sys.setprofile(look)
    try:
        judge()
    finally:
        sys.setprofile(None)
    return evaluated, returned_early, wrong


@pytest.mark.slow
def test_in_a_search_an_invariant_returns_early_only_if_its_precondition_is_false() -> None:
    """An early `return True` under a true precondition would count a case that was never checked.

    These four searches must run more than half of the invariants that have such a return.
    """
    models = [scope_named(name) for name in ("moves", "healing", "settling", "recover")]
    built = [scope.build() for scope in models if scope is not None]

    evaluated, _, wrong = silently_judged(
        lambda: [search(model, max_states=1_500) for model in built]
    )

    assert len(evaluated) > len({name for name, _ in silent_returns()}) / 2
    assert wrong == set()


@pytest.mark.slow
def test_in_the_examples_an_invariant_returns_early_only_if_its_precondition_is_false() -> None:
    """[RDG-21] The hand-written examples take an early return of every invariant that has one.

    They also cover the invariants that only the proof uses, such as the one about skips.
    """
    guarded = {name for name, _ in silent_returns()} & set(premises())

    evaluated, returned_early, wrong = silently_judged(
        lambda: [case.holds(case.invariant) for case in CASES]
    )

    assert evaluated == guarded
    assert guarded - returned_early == set()
    assert "a_skip_counts_each_offset_that_is_gone_once" in returned_early
    assert wrong == set()
