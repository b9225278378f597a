"""Formats the result of each search as text: its verdict, size, invariants and goals."""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from textwrap import shorten
from typing import TYPE_CHECKING

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.searching.model import is_only_at_rest
from malachi_model.checker.machine.settings.budgets import ANY, BUDGETED
from malachi_model.checker.machine.settings.liveness import built_in_pairs, lacking_in
from malachi_model.checker.report.common.failures import MOST, wrap_sentence
from malachi_model.checker.report.common.narrators import narrator_of
from malachi_model.checker.report.malachi.runs.known_causes import with_counterexamples
from malachi_model.checker.report.searches.failure_report import (
    LONGEST,
    names_line,
    run_report,
)
from malachi_model.checker.report.searches.search_json import shown_json
from malachi_model.checker.report.searches.search_verdicts import (
    Searched,
    applied_invariants,
    change_messages,
    display_verdict,
    why_idle,
    why_undetermined,
)
from malachi_model.checker.search.audit import AuditError
from malachi_model.checker.search.report import GoalReport, InvariantReport, Report, Trace
from malachi_model.checker.support.wording import counted

if TYPE_CHECKING:
    from malachi_model.checker.report.malachi.bugs.expectations import ResultsByKind

INCOMPLETE = "no violation found in the states checked, but the search is incomplete"
"""A search that stops early may have collected states that it has not checked."""


def sampled_phrase(searched: Searched) -> str:
    """Return what has to follow the verdict of a check: which parts its searches only sampled."""
    if len(searched) == 1:
        return searched[0][1].caveat
    counts = Counter(part for _, report in searched if report.caveat for part in report.sampled)
    parts = [f"{part} in {counted(count, 'scope')}" for part, count in counts.items()]
    return f"; only sampled: {' and '.join(parts)}" if parts else ""


def invariant_lines(scope: Scope, report: Report) -> Iterator[str]:
    """Yield the result of each invariant and goal, then the bugs and unexpected rule results."""
    applied = applied_invariants(report)
    model = scope.build() if scope.machine else None
    for invariant in report.laws:
        # An invariant that never applied cannot fail, and `holds` would read as evidence for it.
        is_vacuous = _is_unviolated(invariant) and invariant.name not in applied
        word = (
            "not tested"
            if is_vacuous
            else with_counterexamples(invariant.verdict, invariant.but_for)
        )
        is_at_rest = model and is_only_at_rest(model, invariant.name)
        cases = ": only in the states at rest" if is_at_rest else cases_note(invariant)
        yield (
            f"{word:<10} [{invariant.clause}] {invariant.name}{cases}"
            f"{precondition_note(scope, invariant)}"
        )
    for bug, times in report.known:
        yield f"{'tolerated':<10} the known bug {bug}: {counted(times, 'step')} with a violation"
    for goal in report.goals:
        yield f"{'reached' if goal.reached else 'not reached':<10} {goal.name}{states_phrase(goal)}"
    for name in report.dead_rules:
        yield f"dead       the rule {name} never fires"
    for name in report.woken_rules:
        yield f"woken      the rule {name} fires, although it is declared dead"
    if fired := dict(report.fired):
        groups = {
            "fired": [action for action in fired if fired[action]],
            "not fired": [action for action in fired if not fired[action]],
            "no budget": [action for action in BUDGETED if action not in fired],
        }
        yield from (f"{word:<10} {', '.join(names)}" for word, names in groups.items() if names)


def _is_unviolated(invariant: InvariantReport) -> bool:
    return invariant.verdict == "holds" and not invariant.but_for


def cases_note(invariant: InvariantReport) -> str:
    """Return `: N cases` for how often an invariant was checked; "" if that was not counted."""
    return "" if invariant.cases is None else f": {counted(invariant.cases, 'case')}"


def precondition_note(scope: Scope, invariant: InvariantReport) -> str:
    """Return a phrase on how often an invariant's precondition held, or why it never did."""
    if invariant.met is None:
        return ""
    if invariant.met == 0:
        reason = why_idle(scope, invariant)
        return f"; its precondition never holds here{reason and f': {reason}'}"
    number = f"{'' if invariant.is_all else 'at least '}{invariant.met:,}"
    return (
        f"; its precondition holds in {number}"
        if invariant.cases is not None
        else f": required in {number} states"
    )


def states_phrase(goal: GoalReport) -> str:
    """Return `: in N states` for the states that reach a goal; "" if none were counted."""
    if not goal.states:
        return ""
    return f": in {'' if goal.is_all else 'at least '}{counted(goal.states, 'state')}"


def bound_lines(report: Report) -> Iterator[str]:
    """Yield a line for each bound of the scope, which says whether the bound prevented any step.

    A reduced search adds what it has assumed or sampled.
    """
    for bound in report.bounds:
        yield f"{bound.felt:<10} the bound {bound.name}: {bound.text}"
    yield from (f"{'checked':<10} {note}" for note in report.notes)


@dataclass(frozen=True, slots=True)
class ExtraAnalyses:
    """The results of optional extra analyses of one scope, in addition to its report."""

    complaints: tuple[AuditError, ...] | None = None
    """The problems that `--audit` found in the model; None if no audit was requested."""
    traces: tuple[Trace, ...] = ()
    """The shortest counterexamples, if more than one was requested."""
    difference: tuple[str, ...] = ()
    """Lines that show the first new and the first missing state, if the scope's size changed."""
    parts: tuple[tuple[int, ...], int] | None = None
    """If the search was split with `--parts`: which parts were searched, and how many there are."""
    fields: Mapping[str, object] = field(default_factory=dict)
    """What a symbolic search adds to the JSON report."""
    text: tuple[str, ...] = ()
    """The report of a symbolic search, which takes the place of the usual one."""

    def as_json(self, scope: Scope) -> dict[str, object]:
        """Return the fields that optional analyses, such as `--audit`, add to the JSON report."""
        added: dict[str, object] = {}
        if self.complaints is not None:
            added["complaints"] = [each._asdict() for each in self.complaints]
        if self.traces:
            added["traces"] = [shown_json(scope, trace) for trace in self.traces]
        if self.difference:
            added["difference"] = list(self.difference)
        if self.parts is not None:
            added["parts"] = {"searched": list(self.parts[0]), "total": self.parts[1]}
        return added | {**self.fields}

    def lines(self, scope: Scope) -> Iterator[str]:
        """Yield the lines that the optional analyses, such as `--audit`, add to the text report."""
        if self.parts is not None:
            said = f"{len(self.parts[0]):,} of its {self.parts[1]:,} parts searched"
            yield f"  {said}; a state counts once for each part that reaches it"
        for complaint in self.complaints or ():
            yield f"  determinism: {complaint.kind}: {complaint.text}"
        if self.complaints == ():
            yield (
                "  determinism: the rules and invariants gave the same results when they were run"
                " again"
            )
        for number, trace in enumerate(self.traces, 1):
            yield f"shortest counterexample {number} of {len(self.traces)}:"
            yield run_report(scope, trace, scope.command)


def recorded_change_lines(
    searched: Searched, expected: ResultsByKind, *, is_whole: bool = False
) -> Iterator[str]:
    """Yield lines on the scopes, defects and counterexamples that differ from their records.

    Long lists are cut short unless `is_whole` is set. A broken invariant shortens them further.
    """
    changed = [
        (scope.name, each) for scope, report in searched for each in change_messages(scope, report)
    ]
    names = [*dict.fromkeys(name for name, _ in changed)]
    # With an invariant broken these say nothing of their own: what it forbids changes them too.
    is_broken = any(report.trace for _, report in searched)
    shown = changed if is_whole else [] if is_broken else changed[:MOST]
    for name, each in shown:
        said = f"changed: {name}: {each}"
        yield wrap_sentence(
            said if is_whole else shorten(said, LONGEST, placeholder=" ... (add -v)")
        )
    if len(shown) < len(changed):
        yield names_line(f"{counted(len(names), 'scope')} changed; -v says how in: ", names)
    for kind, found in expected.items():
        problems = [each.problem for each in found.caught if each.problem is not None]
        if kind == "budgets":  # they are few, and have no command of their own
            yield from (wrap_sentence(f"changed: {each}") for each in problems if not is_broken)
            continue
        if problems and is_broken:
            yield wrap_sentence(
                f"{len(problems)} of {len(found.caught)} {kind} differ from their recorded"
                f" results; once every invariant holds, look at them with: malachi-model {kind}"
            )
            continue
        told_here = problems if is_whole else problems[:MOST]
        yield from (wrap_sentence(f"changed: {each}") for each in told_here)
        if more := len(problems) - len(told_here):
            yield f"and {more} more of the {kind}: malachi-model {kind}"


def table_rows(searched: Searched) -> Iterator[str]:
    """Yield a table row for each searched scope."""
    width = max((len(scope.name) for scope, _ in searched), default=0)
    for scope, report in searched:
        size = f"{report.states:>11,} states, depth {report.depth:>2}"
        invariants = counted(len(report.laws), "invariant")
        invariants = invariants if report.trace is None else report.trace.law.name
        word = display_verdict(scope, report)
        named = f"{scope.name:<{width}}  {scope.mode or '':<13}"
        yield f"{named}{size}  {format_duration(report):>7}  {word}: {invariants}{report.caveat}"


def format_duration(report: Report) -> str:
    """Format the duration of a search, or return `cached`."""
    return "cached" if report.is_cached else f"{report.seconds:.1f} s"


def _heading_lines(scope: Scope, report: Report) -> Iterator[str]:
    """Yield the first lines of a scope's report: verdict, size, changes and any early stop."""
    mode = f", mode {scope.mode}{' (production)' * (scope.mode == 'raft')}" if scope.mode else ""
    # Its stored states stand for many more, which it does not count.
    least = "at least " if scope.machine and report.is_reduced else ""
    yield (
        f"{scope.name}: {display_verdict(scope, report)}, {least}"
        f"{counted(report.states, 'state')}, {counted(report.transitions, 'transition')}, "
        f"depth {report.depth}{mode}, {format_duration(report)}{report.caveat}"
    )
    yield from (wrap_sentence(each, "  ") for each in change_messages(scope, report))
    if (doubt := why_undetermined(report)) is not None:
        yield f"  {doubt}"
    if report.stopped_by is not None:
        yield f"  stopped by {report.stopped_by}: {INCOMPLETE}"
    if report.growth:
        yield wrap_sentence(report.growth, "  ")


def detail_lines(
    scope: Scope, report: Report, seen: ExtraAnalyses, *, is_verbose: bool
) -> Iterator[str]:
    """Yield the report of a scope that the user named: a summary line, and a line for each problem.

    With `is_verbose`, add its counterexample and each invariant, goal and bound.
    """
    yield from _heading_lines(scope, report)
    if scope.machine and report.is_reduced and not is_verbose:
        yield from (f"  {note}" for note in report.notes)
    if scope.machine and ANY in scope.machine.budget.values() and report.verdict == "holds":
        yield from _liveness_lines(scope.machine.budget, report)
    if scope.machine and scope.machine.added:
        yield f"  new actions, each with a budget of 1: {', '.join(scope.machine.added)}"
    if is_verbose and report.trace is not None and not seen.traces:
        from malachi_model.checker.report.malachi.runs.counterexamples import trace_report  # noqa: PLC0415 - slow to import

        if narrator_of(scope):
            yield "These are the search's own steps. The report below numbers the run differently."
        yield trace_report(scope, report.trace, scope.command)
    if report.stuck is not None and (narrator := narrator_of(scope)):
        yield from narrator.stuck_lines(scope, report.stuck)
    yield from seen.lines(scope)
    goals, rules = sum(not goal.reached for goal in report.goals), len(report.dead_rules)
    if is_verbose:
        yield from (f"  {line}" for line in (*invariant_lines(scope, report), *bound_lines(report)))
    elif report.verdict == "holds" and (goals or rules):
        missed = [f"{counted(goals, 'goal')} not reached"] if goals else []
        missed += [f"{counted(rules, 'rule')} never fired"] if rules else []
        yield f"  within these bounds: {', '.join(missed)}; -v lists them"


def _liveness_lines(budget: Mapping[str, int], report: Report) -> Iterator[str]:
    """Say which of the machine's liveness properties a search has checked."""
    checked = [it for it in report.laws if it.name in built_in_pairs()]
    groups = {
        "liveness that holds": [it.name for it in checked if it.met],
        "liveness that no run exercises": [it.name for it in checked if not it.met],
        "liveness not checked": [
            f"{name} needs {','.join(lacking)}"
            for name in built_in_pairs()
            if (lacking := lacking_in(budget, name)) and all(it.name != name for it in checked)
        ],
    }
    for title, names in groups.items():
        if names:
            yield wrap_sentence(f"{title}: {'; '.join(names)}", "  ")
