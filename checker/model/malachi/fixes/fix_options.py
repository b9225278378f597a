"""The lettered options of a bug's report as changes of the model, and the one that we recommend."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from malachi_model.checker.model.malachi.bugs.bugs import BUGS, Bug, reachable_counterexamples
from malachi_model.checker.model.malachi.bugs.plan import earlier_fixes, planned_repairs
from malachi_model.checker.model.malachi.bugs.repair_order import LISTED
from malachi_model.checker.model.malachi.fixes.fix_results import ChangeSet, FixResult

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
    def needs_first(self) -> tuple[str, ...]:
        """The further changes that must come before it, or with it if they build on it."""
        return tuple(self.bug.needs_first.get(self.letter, ()))

    @property
    def warning(self) -> str:
        """The harm that it is known to do in a run which the check of fixes does not try."""
        return self.bug.warning if self.letter == "A" else ""

    @property
    def alone(self) -> ChangeSet:
        """Its own changes."""
        return frozenset(self.changes)

    @property
    def with_prerequisites(self) -> ChangeSet:
        """Its own changes, and those that it needs first."""
        return self.alone.union(self.needs_first)

    @property
    def change_sets(self) -> list[ChangeSet]:
        """What has to be checked for it."""
        return [*dict.fromkeys((self.alone, self.with_prerequisites))] if self.changes else []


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


def change_sets_of(bugs: Iterable[Bug]) -> list[ChangeSet]:
    """Return what has to be checked for some bugs. Several bugs may share a fix."""
    options = (option for bug in bugs for option in options_of(bug))
    return [*dict.fromkeys(changes for option in options for changes in option.change_sets)]


def cases_of(bug: Bug) -> dict[str, str]:
    """Return the scopes that show a bug on today's rules,
    by counterexample or else by their own name.
    """
    if bug.protocol_bug:
        return {
            it.counterexample: it.scope
            for it in reachable_counterexamples(bug.protocol_bug)
            if it.scope
        }
    if run := bug.model_run or bug.deviating_run:
        return {bug.name: run.replace("run:", "run:callers=today,")}
    return {script: f"{script}:callers=today" for script in bug.scripts}


def scripts_of(bug: Bug) -> dict[str, str]:
    """Return the short name of each case that is a listed script, such as `losing-seal` for F8."""
    return {
        case: scope.partition(":")[0].removeprefix("client-")
        for case, scope in cases_of(bug).items()
        if case != bug.name
    }


def closed_and_open(bug: Bug, result: FixResult) -> tuple[list[str], list[str]]:
    """Return the cases of a bug that some changes close, and those that they leave open."""
    closed = [case for case in cases_of(bug) if case in result.closes]
    return closed, [case for case in cases_of(bug) if case not in closed]


def untried_counterexamples(bug: Bug) -> list[str]:
    """Return a bug's counterexamples that have no script with today's callers."""
    return (
        [it.counterexample for it in reachable_counterexamples(bug.protocol_bug) if not it.scope]
        if bug.protocol_bug
        else []
    )


def why_unsafe(bug: Bug) -> str:
    """Return the words of `bugs.toml` for the harmful runs of a bug's unsafe options."""
    sentences = [bug.harm_of_fix] if bug.harm_of_fix else []
    if any("known-ends" in option.needs_first for option in options_of(bug)):
        sentences.append(LISTED["harm_of_fetching"])
    return " ".join(sentences)


def recommended_option(bug: Bug, results: Results) -> FixOption | None:
    """Return the smallest option that helps and has shown no harm, counting what it needs first."""

    def is_safe_and_useful(option: FixOption) -> bool:
        result = results[option.with_prerequisites]
        closed, left = closed_and_open(bug, result)
        return not (result.harms or option.warning) and bool(closed or not left)

    def repairs_in(option: FixOption) -> int:
        # A local fix has the name of its bug, so the other changes are repairs.
        return len(option.with_prerequisites.difference(BUGS))

    safe = [option for option in options_of(bug) if option.changes and is_safe_and_useful(option)]
    return min(safe, key=repairs_in, default=None)
