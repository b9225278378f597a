"""Decides what the search of a scope has shown, and whether that differs from its record."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.common.own_design import own_items
from malachi_model.checker.model.scopes.counts import count_problem
from malachi_model.checker.model.scopes.sizes import depth_mismatch_text
from malachi_model.checker.model.scopes.vacuity import coverage_problems, why_never_met, why_vacuous
from malachi_model.checker.report.malachi.runs.known_causes import with_counterexamples
from malachi_model.checker.search.report import InvariantReport, Report
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import Failed, Item, Passed, Untested
from malachi_model.checker.versions.own_rules import OWN

Searched = Sequence[tuple[Scope, Report]]
STOPS = {
    "max_states": "it reached its limit of states",
    "max_seconds": "--max-seconds ran out",
    "memory": "the memory ran out",
    "disk": "the disk is full",
    "interrupt": "it was interrupted",
}
"""The usual values of `Report.stopped_by`, in words."""


def judge_search(
    name: str, scope: Scope, report: Report, *, unit: str = "state", has_changed: bool = False
) -> Item:
    """Return what a search has shown. Whoever reports a search to a user asks this function.

    `has_changed` says that the caller has compared it with its record, and found a difference.
    """
    broken = [it for it in report.laws if it.verdict == "broken"]
    if report.trace is not None or broken:
        reason = f"a run violates {(report.trace.law if report.trace else broken[0]).name}"
        if report.trace is not None and report.trace.control == "inherited":
            return Failed(name, f"{reason}, as it did before your edit", "inherited")
        return Failed(name, reason, "broken")
    if has_changed:
        reason = "no new violation was found, but its results differ from the recorded ones"
        return Failed(name, reason, "changed")
    if report.stopped_by is not None or report.verdict == "unfinished":
        cause = STOPS.get(report.stopped_by or "", f"it was stopped by {report.stopped_by}")
        return unfinished(name, f"the search is incomplete, because {cause}")
    if (doubt := why_undetermined(_with_missed_goals(scope, report))) is not None:
        return Untested(name, doubt, kind="undetermined")
    return Passed(name, report.states, unit)


def unfinished(name: str, reason: str) -> Untested:
    """Return the item for work that a limit, an interrupt or an earlier failure has cut short."""
    return Untested(name, reason, Exit.UNFINISHED, "unfinished")


def size_mismatch(scope: Scope, report: Report) -> str | None:
    """Describe how a search differs from the recorded size; None if equal or not comparable."""
    if scope.size is None or report.is_reduced:
        return None
    if report.trace is not None or report.stopped_by is not None:
        return None
    pinned = scope.size.states, scope.size.transitions, scope.size.depth
    counted = report.states, report.transitions, report.depth
    if counted == pinned:
        return None
    where = depth_mismatch_text(scope, report)
    return (
        f"{counted[0]:,} states, {counted[1]:,} transitions and depth {counted[2]}, but the"
        f" recorded numbers are {pinned[0]:,}, {pinned[1]:,} and"
        f" {pinned[2]}{where and f' ({where})'}"
    )


def recorded_mismatch(scope: Scope, report: Report) -> str | None:
    """Return `difference_from_record`, unless a user's files are there to make a difference."""
    return None if OWN.files else difference_from_record(scope, report)


def difference_from_record(scope: Scope, report: Report) -> str | None:
    """Describe how a scope's search differs from the results recorded for it, or return None.

    It may differ in its size, in how often invariants were checked, or in which invariants never
    apply.
    """
    size = size_mismatch(scope, report)
    counts = count_problem(scope, report, is_resized=size is not None)
    found = [size, *coverage_problems(scope, report), counts]
    return "; ".join(each for each in found if each is not None) or None


def change_messages(scope: Scope, report: Report) -> Iterator[str]:
    """Yield each way in which a search without a counterexample differs from what is expected."""
    if report.trace is not None:
        return
    problem = recorded_mismatch(scope, report)
    if problem is not None:
        yield problem
    if report.verdict == "broken":
        yield from (f"no state reaches {goal.name}" for goal in report.goals if not goal.reached)
        yield from (f"the rule {name} never fires" for name in report.dead_rules)
        yield from (
            f"the rule {name} fires, although it is declared dead" for name in report.woken_rules
        )


def applied_invariants(report: Report) -> set[str]:
    """Return the names of a report's invariants, except those that are known never to apply."""
    own = own_items(report.evidence, ran_target=True) if report.evidence else ()
    return {
        invariant.name for invariant in report.laws if invariant.met != 0 and invariant.cases != 0
    } - {item.name for item in own if isinstance(item, Untested)}


def why_undetermined(report: Report) -> str | None:
    """Return why a search is undecided although it found no violation, or None if it is not."""
    if report.verdict != "holds":
        return None
    if report.doubts:
        return report.doubts[0]
    if report.missed_goals:
        goals = ", ".join(map(repr, report.missed_goals))
        return f"no run reaches the goal{'s' if len(report.missed_goals) > 1 else ''} {goals}"
    if report.states == 1:
        return "no step changes anything in it"
    return None if applied_invariants(report) else "no invariant applies in it"


def verdict_of(report: Report) -> str:
    """Return the verdict of a search; `undetermined` if it has not shown what it had to."""
    return report.verdict if why_undetermined(report) is None else "undetermined"


def with_milder_verdict(scope: Scope, report: Report) -> Report:
    """Return the report with `holds` for `broken` if no invariant broke and no size is recorded.

    Such an ad hoc scope may be too small to reach each goal state and to fire
    each rule. Those misses are still shown, but only a broken invariant fails the search.
    A missed goal that the scope needs leaves it undecided. No record is of a user's files.
    """
    fails = any(invariant.verdict == "broken" for invariant in report.laws)
    if (scope.size is not None and not OWN.files) or fails:
        return report
    return _with_missed_goals(scope, report)


def _with_missed_goals(scope: Scope, report: Report) -> Report:
    """Take a report without a violation. A search calls it `broken` if it has missed a goal."""
    if report.verdict != "broken":
        return report
    missed = (goal.name for goal in report.goals if scope.needs_its_goals and not goal.reached)
    return replace(report, verdict="holds", missed_goals=tuple(missed))


def display_verdict(scope: Scope, report: Report) -> str:
    """Return a search's verdict, or `changed` if it only differs from its recorded results."""
    is_changed = any(change_messages(scope, report))
    return "changed" if is_changed else with_counterexamples(verdict_of(report), report.but_for)


def why_idle(scope: Scope, invariant: InvariantReport) -> str:
    """Return the recorded reason why an invariant never applies in a scope, or ""."""
    return why_vacuous(scope.name, invariant.name) or why_never_met(invariant.name)
