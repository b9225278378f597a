"""Formats the result of a search as JSON."""

from dataclasses import asdict

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.malachi.runs.known_causes import bugs_behind
from malachi_model.checker.report.searches.search_verdicts import (
    display_verdict,
    recorded_mismatch,
    verdict_of,
    why_idle,
)
from malachi_model.checker.search.report import GoalReport, InvariantReport, Report, Trace


def as_json(scope: Scope, report: Report) -> dict[str, object]:
    """Return the JSON report of one scope."""
    problem = recorded_mismatch(scope, report)
    content: dict[str, object] = {
        "name": scope.name,
        "mode": scope.mode,
        "but_for": list(report.but_for),
        "verdict": verdict_of(report) if problem is None else "broken",
        "states": report.states,
        "transitions": report.transitions,
        "depth": report.depth,
        "seconds": round(report.seconds, 3),
        "engine": report.engine,
        "laws": [invariant_json(scope, invariant) for invariant in report.laws],
        "goals": [goal_json(goal) for goal in report.goals],
        "bounds": [asdict(bound) for bound in report.bounds],
        "dead_rules": list(report.dead_rules),
        "woken_rules": list(report.woken_rules),
        "stopped_by": report.stopped_by,
        "problem": problem,
    }
    if display_verdict(scope, report) == "changed":
        content["changed"] = True
    if report.known:
        content["holes"] = dict(report.known)
    if report.notes:
        content["notes"] = list(report.notes)
    if report.sampled:
        content["sampled"] = list(report.sampled)
    if report.stuck is not None:
        content["stuck"] = shown_json(scope, report.stuck)
    if scope.without:
        content["without"] = list(scope.without)
    if report.trace is not None:
        content["trace"] = shown_json(scope, report.trace)
        if report.trace.control:
            content["control"] = report.trace.control
    return content


def shown_json(scope: Scope, trace: Trace) -> object:
    """Return the JSON of a run, with its states formatted for people."""
    from malachi_model.checker.report.malachi.runs.counterexamples import (  # noqa: PLC0415 - slow to import
        displayed_trace,
        trace_json,
    )

    return trace_json(displayed_trace(scope, trace))


def invariant_json(scope: Scope, invariant: InvariantReport) -> dict[str, object]:
    """Return the JSON report entry for one invariant."""
    content: dict[str, object] = {
        "name": invariant.name,
        "clause": invariant.clause,
        "verdict": invariant.verdict,
    }
    if invariant.but_for:
        content["but_for"] = list(invariant.but_for)
        content["expected_failure"] = bugs_behind(invariant.but_for)
    if invariant.cases is not None:
        content["cases"] = invariant.cases
    if invariant.met is not None:
        content |= {"met": invariant.met, "is_all_met": invariant.is_all}
    if invariant.met == 0 and (reason := why_idle(scope, invariant)):
        content["idle"] = reason
    return content


def goal_json(goal: GoalReport) -> dict[str, object]:
    """Return the JSON report entry for one goal, a kind of state that the search must reach."""
    content: dict[str, object] = {"name": goal.name, "reached": goal.reached}
    if goal.states is not None:
        content |= {"states": goal.states, "is_all": goal.is_all}
    return content
