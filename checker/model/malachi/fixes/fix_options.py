"""The lettered options of a bug's report as changes of the model, and the one that we advise."""

from collections.abc import Mapping
from dataclasses import dataclass

from malachi_model.checker.bugs.bug_files import (
    is_in,
    on_release,
    remainders_in,
    where_shown,
)
from malachi_model.checker.bugs.bugs import Bug, reachable_counterexamples
from malachi_model.checker.bugs.plan import (
    PLAN_RELEASE,
    advised_changes,
    earlier_fixes,
    planned_repairs,
    step_of,
)
from malachi_model.checker.bugs.today import STATUSES
from malachi_model.checker.model.malachi.fixes.fix_results import ChangeSet, FixResult
from malachi_model.reference.releases import Release

Results = Mapping[ChangeSet, FixResult]


@dataclass(frozen=True, slots=True)
class FixOption:
    """One way to fix a bug."""

    bug: Bug
    letter: str
    changes: tuple[str, ...] = ()
    """All that its text asks for: local fixes, by the name of their bug, and repairs."""
    not_checked: str = ""
    """Why the model cannot express it, if it has no changes."""

    @property
    def is_advised(self) -> bool:
        """Whether the advised order closes the bug with it."""
        return bool(self.changes) and self.changes == advised_changes(self.bug)

    @property
    def entry(self) -> str:
        """How the setting `fixed` names it."""
        return self.bug.name if self.is_advised else f"{self.bug.name}:{self.letter}"

    @property
    def passing_entries(self) -> tuple[str, ...]:
        """A value of `fixed` that has this option and passes `check`, if we know one."""
        step = step_of(self.bug)
        return step.fixed if step and self.is_advised else ()

    @property
    def with_prerequisites(self) -> ChangeSet:
        """Its own changes, and if it is advised, all others up to its step."""
        step = step_of(self.bug)
        return step.after if step and self.is_advised else frozenset(self.changes)


def options_of(bug: Bug) -> list[FixOption]:
    """Return the options of a bug's report, the smallest first, without "do nothing"."""
    repairs = (*(it.name for it in earlier_fixes(bug)), *(it.name for it in planned_repairs(bug)))
    if not (bug.instead or bug.fix):
        return [FixOption(bug, "A", repairs)]
    options = [FixOption(bug, "A", () if bug.not_checked else (bug.name,), bug.not_checked)]
    if bug.unrepaired:
        options.append(FixOption(bug, "B", not_checked="it has yet to be designed"))
    elif repairs:
        options.append(FixOption(bug, "B", repairs))
    return options


def cases_of(bug: Bug, release: Release | None = None) -> dict[str, str]:
    """Return the scopes that show a bug in a release, by counterexample or else by their own name.

    Without a release, return all, each for the last release that it shows the bug in.
    """
    if bug.protocol_bug:
        reachable = reachable_counterexamples(bug.protocol_bug)
        scopes = {it.counterexample: it.scope for it in reachable if it.scope}
    elif run := bug.model_run or bug.deviating_run:
        scopes = {bug.name: run.replace("run:", "run:callers=today,")}
    else:
        scopes = {script: f"{script}:callers=today" for script in bug.scripts}
    if release is None:
        return {case: where_shown(scope, bug.name, case) for case, scope in scopes.items()}
    scopes = {case: scope for case, scope in scopes.items() if is_in(release, bug.name, case)}
    for left in remainders_in(release.version):
        if left.owner == bug.name:
            scopes |= {case: STATUSES[case].scope for case in left.cases if STATUSES[case].scope}
    return {case: on_release(scope, release) for case, scope in scopes.items()}


def scripts_of(bug: Bug) -> dict[str, str]:
    """Return the short name of each case that is a listed script, such as `losing-seal` for F8."""
    return {
        case: scope.partition(":")[0].removeprefix("client-")
        for case, scope in cases_of(bug).items()
        if case != bug.name
    }


def closed_and_open(bug: Bug, result: FixResult) -> tuple[list[str], list[str]]:
    """Return the cases of a bug that some changes close, and those that they leave open."""
    cases = cases_of(bug, PLAN_RELEASE)
    closed = [case for case in cases if case in result.closes]
    return closed, [case for case in cases if case not in closed]


def untried_counterexamples(bug: Bug) -> list[str]:
    """Return a bug's counterexamples that have no script with today's callers."""
    return (
        [it.counterexample for it in reachable_counterexamples(bug.protocol_bug) if not it.scope]
        if bug.protocol_bug
        else []
    )


def recommended_option(bug: Bug, results: Results) -> FixOption | None:
    """Return the option of the advised order, if its step has been compared."""
    advised = (option for option in options_of(bug) if option.is_advised)
    return next((option for option in advised if option.with_prerequisites in results), None)
