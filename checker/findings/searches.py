"""Searches again for what is recorded about Malachi's bugs, and checks that it is still true."""

from collections.abc import Iterator, Sequence

from malachi_model.checker.bugs.bug_files import (
    bug_files,
    fix_of,
    last_release_with,
    on_release,
)
from malachi_model.checker.bugs.bugs import (
    Bug,
)
from malachi_model.checker.bugs.protocol_bugs import (
    ProtocolBug,
)
from malachi_model.checker.bugs.today import Status
from malachi_model.checker.machine.scopes.machine_bugs import known_bugs_in
from malachi_model.checker.model.malachi.fixes.fix_check import harms_without_fixes, has_ended
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of
from malachi_model.checker.model.malachi.scopes.naming import model_named
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.common.endings import (
    DOCUMENTED,
)
from malachi_model.checker.report.malachi.runs.todays_runs import HarmfulRun, find_harmful_run
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    conclude,
)
from malachi_model.reference.releases import NEWEST


def search_with_todays_callers(
    statuses: Sequence[Status],
) -> tuple[dict[str, HarmfulRun], list[Item]]:
    """Search whether each counterexample can happen with the callers that today's Malachi has.

    Return the runs that harm clients by counterexample, and whether each result agrees with
    its bug's file.
    """
    runs = {}
    items: list[Item] = []
    for status in (each for each in statuses if each.scope):
        run = find_harmful_run(status.scope, is_for_test=bool(status.promise))
        name = f"{status.counterexample} with today's callers"
        if status.is_in_code != bool(run):
            found = "an invariant breaks" if run else "no invariant breaks"
            reason = f"it is listed as {status.verdict}, but {found}"
            items.append(Failed(name, f"{reason} in {status.scope}"))
            continue
        items.append(Passed(name, 1, "scope"))
        if run:
            runs[status.counterexample] = run
    return runs, items


def search_closed_cases(subjects: Sequence[Bug | ProtocolBug]) -> Iterator[Item]:
    """Search the newest release for each script and budget that Malachi is said to have closed."""
    for bug in (each for each in subjects if isinstance(each, Bug)):
        for case, scope in cases_of(bug).items():
            if fix_of(bug.name, case):
                before = harms_without_fixes(scope, last_release_with(bug.name, case))
                is_shown = not has_ended(before, harms_without_fixes(scope, NEWEST))
                yield _item_of_closed(bug, on_release(scope, NEWEST), is_shown=is_shown)
        for name, budget in bug_files()[bug.name].get("budgets", {}).items():
            if fix_of(bug.name, name) and "callers=today" in name:
                yield _item_of_closed(
                    bug, name, is_shown=_is_unexplained(name, budget["invariant"])
                )


def _is_unexplained(name: str, invariant: str) -> bool:
    """Return whether a budget violates an invariant, and no open bug is the cause."""
    scope = scope_named(name)
    assert scope is not None, "a bug's budget is a scope"
    assert scope.machine is not None, "it is a budget"
    model = judged_by(scope.build(), {invariant})
    report = search(model)
    if report.stopped_by is not None:
        raise KeyboardInterrupt
    return report.trace is not None and not known_bugs_in(scope.machine, model, report.trace)


def _item_of_closed(bug: Bug, scope: str, *, is_shown: bool) -> Item:
    name = f"{bug.name} in {NEWEST.version}"
    if is_shown:
        return Failed(name, f"it is listed as fixed, but {scope} still does harm")
    return Passed(name, 1, "scope")


def play_model_runs(subjects: Sequence[Bug | ProtocolBug]) -> tuple[dict[str, Trace], list[Item]]:
    """Play the `model_run` of each bug that has one.

    Return the counterexamples by bug, and whether each run violates a property as it should.
    """
    played = {}
    items: list[Item] = []
    for bug in (each for each in subjects if isinstance(each, Bug) and each.model_run):
        report = search(model_named(bug.model_run))
        if report.stopped_by is not None:
            raise KeyboardInterrupt
        if report.trace is None:
            reason = "it is listed as a bug, but its run violates no property"
            items.append(Failed(bug.name, reason))
        else:
            items.append(Passed(bug.name, 1, "scripted run"))
            played[bug.name] = report.trace
    return played, items


def recorded_checklist(items: Sequence[Item]) -> Checklist:
    """Return the checklist of some searches whose results are recorded."""
    return Checklist(DOCUMENTED, "each search gives the recorded result", items)


def require_pass(items: Sequence[Item]) -> None:
    """Raise CommandError if the searches behind a report do not confirm it."""
    conclusion = conclude(recorded_checklist(items))
    if items and conclusion.verdict != "PASS":
        raise CommandError(conclusion.lines[0], conclusion.exit_code)
