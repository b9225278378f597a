"""Says what a run has shown about the user's code: which functions and rules, and which not.

A function counts as tested if a passing scenario runs it, and a rule if a scenario that was written
for it passes with all its steps. Random scenarios name no rules.
"""

from collections.abc import Collection, Iterator, Sequence

from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.conform.frontend.checking.mismatches import (
    BREAKDOWNS,
    unobserved_spec_rules,
)
from malachi_model.checker.conform.frontend.results.summary import Summary
from malachi_model.checker.support.wording import counted
from malachi_model.spec.clauses import TARGET, TODAY, clauses

NAMED = 10
"""The most names that a short report lists in one place."""


def lines_on_tested_code(summary: Summary, *, is_verbose: bool = True) -> Iterator[str]:
    """Yield the functions and rules that were tested, and how the frontend differs from ours."""
    if met := [f"{bug} in {counted(count, 'scenario')}" for bug, count in summary.bugs_met.items()]:
        yield f"expected failures, by known bugs of Malachi's code: {', '.join(met)}"
    passed = [checked.result for checked in summary.weighed if checked.result.outcome == "pass"]
    called = {op for result in passed for op in result.scenario.ops}
    yield from _unrun_lines(summary, called)
    if not passed or summary.failed or summary.level == "L0":
        return
    every = sorted(WIRE_OPERATIONS if summary.release else OPERATIONS)
    if summary.exports:
        every, called = sorted(summary.exports), {name for result in passed for name in result.ran}
    yield _tested_line("functions", every, called, is_verbose=is_verbose)
    whole = (result.scenario for result in passed if not result.skipped)
    cited = {rule_id for scenario in whole for rule_id in scenario.rule_ids}
    rules = [
        rule.id for rule in clauses() if rule.id in cited or rule.chapter not in {TODAY, TARGET}
    ]
    rules = [rule_id for rule_id in rules if rule_id in cited or not rule_id.startswith("REP-")]
    outside = [rule_id for rule_id in rules if rule_id in unobserved_spec_rules().keys() - cited]
    inside = [rule_id for rule_id in rules if rule_id not in outside]
    yield _tested_line("rules", inside, cited, is_verbose=is_verbose)
    names = ", ".join(outside) if is_verbose else f"{len(outside)} more (-v lists all rules)"
    yield f"rules that an adapter cannot show: {names}"
    if other := sorted({op for result in passed for op in result.other_choices}):
        yield f"passed with other replies or requests than the reference's: {', '.join(other)}"


def _unrun_lines(summary: Summary, called: Collection[str]) -> Iterator[str]:
    """Yield the frontend's functions that no scenario has run. `called` has the passed calls."""
    unrun = summary.never_ran if summary.weighed else []
    failures = (failure for each in summary.weighed for failure in each.result.failures)
    # An adapter that hangs or exits cannot say what ran in that scenario.
    is_lost = any(failure.mismatch.outcome in BREAKDOWNS for failure in failures)
    if plain := [name for name in unrun if name not in called]:
        survived = " that the adapter survived" * is_lost
        yield f"functions that ran in no scenario{survived}: {', '.join(plain)}"
    for name in filter(called.__contains__, unrun):
        yield f"the adapter answers the call {name} with other functions, so yours is not tested"


def _tested_line(
    kind: str, every: Sequence[str], seen: Collection[str], *, is_verbose: bool
) -> str:
    """Return a line such as `functions tested: 42 of 43; not tested: record_fence`."""
    tested = [name for name in every if name in seen]
    untested = [name for name in every if name not in seen]
    line = f"{kind} tested: {len(tested)} of {len(every)}"
    if tested and (is_verbose or len(tested) <= NAMED):
        line += f" ({', '.join(tested)})"
    if untested and (is_verbose or len(untested) <= NAMED):
        line += f"; not tested: {', '.join(untested)}"
    return line
