"""The record in `counts.txt` of how often each invariant is evaluated in each counted scope.

An invariant that is never evaluated always holds. The record makes `check` fail when a change to
the checker gives an invariant fewer cases, or none.
"""

from collections.abc import Iterator, Mapping
from functools import cache
from typing import NamedTuple

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.search.report import InvariantReport, Report
from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.checkouts import GENERATED
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import write_file
from malachi_model.checker.support.wording import counted

PATH = GENERATED / "counts.txt"
HEADING = """\
# Written by `malachi-model check --record`. Under each invariant, a line for each counted scope:
# the cases judged, those that meet the precondition, and the known counterexamples that occur.
# `512+` is where the search stops counting; `-` is not counted. Under each bug, how many steps
# break an invariant and are let pass as that bug's.
"""
BUG = "bug "
MOST_SHOWN = 3
"""The maximum number of invariants that one message names."""


class Counts(NamedTuple):
    """How often a search evaluated one invariant, and how often its precondition was met.

    The counts are strings, as in `counts.txt`. `counterexamples` names the known ones that
    explain the invariant's violations.
    """

    judged: str
    met: str
    counterexamples: tuple[str, ...]

    def __str__(self) -> str:
        but_for = f", except for {' '.join(self.counterexamples)}" if self.counterexamples else ""
        if not self.met:
            return f"{self.judged} violations"
        return f"{self.judged} cases, {self.met} with the precondition{but_for}"


def invariant_counts(invariant: InvariantReport) -> Counts:
    """Return how often a search evaluated an invariant, and how often its precondition held.

    A count is `-` if the search does not keep it, as for a progress goal (a liveness property).
    """
    judged = "-" if invariant.cases is None else str(invariant.cases)
    met = "-" if invariant.met is None else f"{invariant.met}{'' if invariant.is_all else '+'}"
    return Counts(judged, met, invariant.but_for)


def report_counts(scope: Scope, report: Report) -> dict[str, Counts]:
    """Return a search's counts in the form of `counts.txt`, by the name of an invariant or bug.

    For an invariant, they say how often it was evaluated. For a known bug, they say how many
    violations it explained. A scope with one run has counts only for the invariants that it claims.
    """
    bugs = {f"{BUG}{name}": Counts(str(times), "", ()) for name, times in report.known}
    invariants = (invariant for invariant in report.laws if invariant.met or not scope.is_one_run)
    return {invariant.name: invariant_counts(invariant) for invariant in invariants} | bugs


def is_claimed(scope: Scope, invariant: str) -> bool:
    """Return whether a built-in scope counts as a test of one of its model's invariants.

    A scope with one run gets every invariant of the rules, whatever its steps are, because an edit
    may violate any of them. It claims only those whose precondition its run meets.
    """
    return not scope.is_one_run or invariant in recorded_counts().get(scope.name, {})


@cache
def recorded_counts() -> Mapping[str, Mapping[str, Counts]]:
    """Return the recorded evaluation counts in `counts.txt`, by scope and then by invariant."""
    found: dict[str, dict[str, Counts]] = {}
    invariant = ""
    lines = PATH.read_text("utf-8-sig").splitlines() if PATH.exists() else []
    for number, line in enumerate(lines, 1):
        match line.partition("#")[0].split():
            case []:
                pass
            case [name] if name.isidentifier():
                invariant = name
            case ["bug", name]:
                invariant = f"{BUG}{name}"
            case [scope, times] if invariant.startswith(BUG):
                found.setdefault(scope, {})[invariant] = Counts(times, "", ())
            case [scope, judged, met, *counterexamples] if invariant:
                found.setdefault(scope, {})[invariant] = Counts(judged, met, tuple(counterexamples))
            case _:
                raise CommandError(
                    f"{PATH}:{number}: this line is neither an invariant nor a scope with its"
                    " counts; restore the file, then run `malachi-model check --record`"
                )
    return found


def is_comparable(scope: Scope, report: Report) -> bool:
    """Return whether a report is comparable with `counts.txt`: a full search of a counted scope."""
    is_whole = report.trace is None and report.stopped_by is None and not report.is_reduced
    return is_whole and scope.is_counted and scope.size is not None


def count_problem(scope: Scope, report: Report, *, is_resized: bool) -> str | None:
    """Return a message about evaluation counts that differ from the record, or None.

    The record is `counts.txt`. If the scope's number of states has changed (`is_resized`),
    different counts are expected. The message then names only invariants that are no longer
    evaluated, or whose precondition is no longer met.
    """
    if not is_comparable(scope, report):
        return None
    old = recorded_counts().get(scope.name, {})
    # A user's new invariant is no change of the results. The verdict says whether it has applied.
    new = {
        name: counts
        for name, counts in report_counts(scope, report).items()
        if name in old or name not in report.evidence
    }
    if new == old:
        return None
    if scope.without:  # fewer invariants, and so fewer violations
        old, new = (
            {
                name: one
                for name, one in each.items()
                if name not in scope.without and not name.startswith(BUG)
            }
            for each in (old, new)
        )
    lost = dict(_lost_coverage(old, new))
    found = list(lost.values())
    if not is_resized:
        for name, now in new.items():
            if name not in old:
                found.append(f"{name} has no counts on record")
            elif now != old[name] and name not in lost:
                found.append(f"{name} has {now} (on record: {old[name]})")
    if not found:
        return None
    more = [f"and {len(found) - MOST_SHOWN} more"] if len(found) > MOST_SHOWN else []
    return "; ".join(found[:MOST_SHOWN] + more)


def more_frequent_bugs(scope: Scope, report: Report) -> dict[str, int]:
    """Return the known bugs that excuse more violations than on record, with the old numbers."""
    old = recorded_counts().get(scope.name, {})
    before = {name: int(it.judged) for name, it in old.items() if name.startswith(BUG)}
    return {
        bug: recorded
        for bug, times in report.known
        if times > (recorded := before.get(f"{BUG}{bug}", 0))
    }


def may_harm_more(scope: Scope, report: Report) -> bool:
    """Return whether known bugs excuse violations in a search, and perhaps more than on record."""
    if scope.without or not is_comparable(scope, report):
        return bool(report.known)
    return bool(more_frequent_bugs(scope, report))


def added_harm(scope: Scope, report: Report) -> Iterator[str]:
    """Yield each known bug or known counterexample that excuses more violations
    in a scope than on record.
    """
    if scope.without or not is_comparable(scope, report):
        return
    old = recorded_counts().get(scope.name)
    if old is None:  # a new scope
        return
    bugs = dict(report.known)
    for bug, before in more_frequent_bugs(scope, report).items():
        yield (
            f"the known bug {bug} accounts for {counted(bugs[bug], 'violation')} (recorded:"
            f" {before:,})"
        )
    for invariant in report.laws:
        known = old[invariant.name].counterexamples if invariant.name in old else invariant.but_for
        for counterexample in (
            each for each in invariant.but_for if each not in known and each not in bugs
        ):
            yield f"{counterexample} now excuses violations of {invariant.name}"


def _lost_coverage(
    old: Mapping[str, Counts], new: Mapping[str, Counts]
) -> Iterator[tuple[str, str]]:
    """Yield (name, message) for each invariant, precondition or bug that no longer occurs."""
    for name, was in old.items():
        if name.startswith(BUG):
            yield from () if name in new else [(name, f"{name} no longer shows")]
        elif name not in new or new[name].judged == "0" != was.judged:
            yield name, f"{name} is no longer checked"
        elif new[name].met == "0" != was.met:
            yield name, f"the precondition of {name} is no longer met"


def record_counts(scope: Scope, report: Report) -> None:
    """Write a full search's evaluation counts to `counts.txt`, if it is of a counted scope.

    Invariants that the user left out with `--without` keep their old counts.
    """
    if not is_comparable(scope, report):
        return
    with locked(PATH):
        recorded_counts.cache_clear()  # another command may have recorded since this one read them
        _rewrite_counts(scope, report)
        recorded_counts.cache_clear()


def _rewrite_counts(scope: Scope, report: Report) -> None:
    from malachi_model.checker.model.scopes.scopes import ALL_SCOPES  # noqa: PLC0415 - slow to import

    record = dict(recorded_counts())
    kept = {name: one for name, one in record.get(scope.name, {}).items() if name in scope.without}
    record[scope.name] = kept | report_counts(scope, report)
    rows: dict[str, list[str]] = {}
    for name in (each.name for each in ALL_SCOPES if each.is_counted):
        for invariant, (judged, met, counterexamples) in record.get(name, {}).items():
            rows.setdefault(invariant, []).append(
                " ".join((f"  {name}", judged, met, *counterexamples)).rstrip()
            )
    lines = (line for invariant in sorted(rows) for line in ("", invariant, *rows[invariant]))
    write_file(PATH, HEADING + "".join(f"{line}\n" for line in lines))
