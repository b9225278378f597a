"""Searches again for what is recorded about Malachi's bugs, and checks that it is still true."""

from collections.abc import Sequence

from malachi_model.checker.model.malachi.bugs.bugs import (
    Bug,
)
from malachi_model.checker.model.malachi.bugs.protocol_bugs import (
    ProtocolBug,
)
from malachi_model.checker.model.malachi.bugs.today import Status
from malachi_model.checker.model.malachi.scopes.naming import model_named
from malachi_model.checker.report.common.endings import (
    DOCUMENTED,
)
from malachi_model.checker.report.malachi.exunit.todays_runs import HarmfulRun, find_harmful_run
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
    """Raise CommandError if the searches behind a report or a test do not confirm it."""
    conclusion = conclude(recorded_checklist(items))
    if items and conclusion.verdict != "PASS":
        raise CommandError(conclusion.lines[0], conclusion.exit_code)
