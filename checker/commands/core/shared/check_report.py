"""Formats the results of searches as text and as JSON."""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from textwrap import shorten
from typing import TYPE_CHECKING

from malachi_model.checker.model.malachi.guarantees.harm import INVARIANTS
from malachi_model.checker.model.malachi.scopes.naming import tolerated_counterexamples
from malachi_model.checker.model.scopes.counts import count_problem
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.sizes import depth_mismatch_text
from malachi_model.checker.model.scopes.vacuity import coverage_problems, why_never_met, why_vacuous
from malachi_model.checker.model.target.own_design import own_items
from malachi_model.checker.report.common.failures import (
    MOST,
    WIDTH,
    broken_lines,
    heading_line,
    wrap_sentence,
)
from malachi_model.checker.report.common.severity import severity_of
from malachi_model.checker.report.malachi.runs.counterexamples import (
    displayed_trace,
    steps_without_messages,
    trace_json,
    trace_report,
)
from malachi_model.checker.report.malachi.runs.known_causes import (
    counterexamples_shown_by,
    first_changed_step,
    may_be_known,
)
from malachi_model.checker.report.malachi.runs.malachi_stories import story_of_scope
from malachi_model.checker.report.run_harm import describe_harm
from malachi_model.checker.search.audit import AuditError
from malachi_model.checker.search.report import GoalReport, InvariantReport, Report, Trace
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import counted, printable
from malachi_model.checker.versions import edits
from malachi_model.checker.versions.edits import Edit
from malachi_model.spec.premises import laws_read

if TYPE_CHECKING:
    from malachi_model.checker.prove.documented.symbolic_search import SymbolicResult
    from malachi_model.checker.report.malachi.bugs.expectations import ResultsByKind

INCOMPLETE = "no violation found in the states checked, but the search is incomplete"
"""A search that stops early may have collected states that it has not checked."""
CONTROLS = {
    "inherited": "This fault was there before your edit: the recorded rules violate the same"
    " invariant in this run, for the same record or request.",
    "undecided": "This fault may have been there before your edit: a replay on the recorded rules"
    " could not decide that.",
}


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
    """Describe how a scope's search differs from the results recorded for it, or return None.

    It may differ in its size, in how often invariants were checked, or in which invariants never
    apply.
    """
    size = size_mismatch(scope, report)
    counts = count_problem(scope, report, is_resized=size is not None)
    found = [size, *coverage_problems(scope, report), counts]
    return "; ".join(each for each in found if each is not None) or None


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
    if report.missed_goals:
        goals = ", ".join(map(repr, report.missed_goals))
        return f"no run reaches the goal{'s' if len(report.missed_goals) > 1 else ''} {goals}"
    if report.states == 1:
        return "no step changes anything in it"
    return None if applied_invariants(report) else "no invariant applies in it"


def verdict_of(report: Report) -> str:
    """Return the verdict of a search; `undetermined` if it has not shown what it had to."""
    return report.verdict if why_undetermined(report) is None else "undetermined"


def sampled_phrase(searched: "Searched") -> str:
    """Return what has to follow the verdict of a check: which parts its searches only sampled."""
    if len(searched) == 1:
        return searched[0][1].caveat
    counts = Counter(part for _, report in searched if report.caveat for part in report.sampled)
    parts = [f"{part} in {counted(count, 'scope')}" for part, count in counts.items()]
    return f"; only sampled: {' and '.join(parts)}" if parts else ""


def with_milder_verdict(scope: Scope, report: Report) -> Report:
    """Return the report with `holds` for `broken` if no invariant broke and no size is recorded.

    Such an ad hoc scope may be too small to reach each goal state and to fire
    each rule. Those misses are still shown, but only a broken invariant fails the search.
    A missed goal that the scope needs leaves it undecided.
    """
    fails = any(invariant.verdict == "broken" for invariant in report.laws)
    if scope.size is not None or fails or report.verdict != "broken":
        return report
    missed = (goal.name for goal in report.goals if scope.needs_its_goals and not goal.reached)
    return replace(report, verdict="holds", missed_goals=tuple(missed))


def invariant_lines(scope: Scope, report: Report) -> Iterator[str]:
    """Yield the result of each invariant and goal, then the bugs and unexpected rule results."""
    applied = applied_invariants(report)
    for invariant in report.laws:
        # An invariant that never applied cannot fail, and `holds` would read as evidence for it.
        is_vacuous = invariant.verdict == "holds" and invariant.name not in applied
        word = (
            "not tested"
            if is_vacuous
            else with_counterexamples(invariant.verdict, invariant.but_for)
        )
        yield (
            f"{word:<10} [{invariant.clause}] {invariant.name}{cases_note(invariant)}"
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


def with_counterexamples(verdict: str, counterexamples: Sequence[str]) -> str:
    """Return the verdict, with any known violations: `holds except for F6 (refused-command)`."""
    if counterexamples and verdict == "holds":
        return f"holds except for {causes_text(counterexamples)}"
    return verdict


def bugs_behind(causes: Sequence[str]) -> list[str]:
    """Return the known bugs behind some names, each of a counterexample or of a bug."""
    from malachi_model.checker.model.malachi.bugs.bugs import bug_name_of  # noqa: PLC0415 - slow to import

    return list(dict.fromkeys(bug for cause in causes if (bug := bug_name_of(cause))))


def causes_text(causes: Sequence[str]) -> str:
    """Return the causes of known violations with their bugs, as in `F7, F8 (refused-command)`."""
    bugs = ", ".join(bug for bug in bugs_behind(causes) if bug not in causes)
    return ", ".join(causes) + (f" ({bugs})" if bugs else "")


def cases_note(invariant: InvariantReport) -> str:
    """Return `: N cases` for how often an invariant was checked; "" if that was not counted."""
    return "" if invariant.cases is None else f": {counted(invariant.cases, 'case')}"


def precondition_note(scope: Scope, invariant: InvariantReport) -> str:
    """Return a phrase on how often an invariant's precondition held, or why it never did."""
    if invariant.met is None:
        return ""
    if invariant.met == 0:
        reason = _why_idle(scope, invariant)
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


def summary_lines(scope: Scope, report: Report) -> Iterator[str]:
    """Yield how many invariants hold and goals are reached, then a line per problem or bug."""
    held = sum(invariant.verdict == "holds" for invariant in report.laws)
    reached = sum(goal.reached for goal in report.goals)
    hit = [bound.name for bound in report.bounds if bound.felt == "hit"]
    felt = f"; bounds hit: {', '.join(hit)}" if hit else ""
    yield (
        f"{held} of {counted(len(report.laws), 'invariant')} hold, "
        f"{reached} of {counted(len(report.goals), 'goal')} reached{felt}"
    )
    for line in invariant_lines(scope, report):
        if not line.startswith(("holds", "reached")):
            yield line


def bound_lines(report: Report) -> Iterator[str]:
    """Yield a line for each bound of the scope, which says whether the bound prevented any step.

    A reduced search adds what it has assumed or sampled.
    """
    for bound in report.bounds:
        yield f"{bound.felt:<10} the bound {bound.name}: {bound.text}"
    yield from (f"{'checked':<10} {note}" for note in report.notes)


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
        content["stuck"] = trace_json(displayed_trace(scope, report.stuck))
    if scope.without:
        content["without"] = list(scope.without)
    if report.trace is not None:
        content["trace"] = trace_json(displayed_trace(scope, report.trace))
        if report.trace.control:
            content["control"] = report.trace.control
    return content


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
    if invariant.met == 0 and (reason := _why_idle(scope, invariant)):
        content["idle"] = reason
    return content


def _why_idle(scope: Scope, invariant: InvariantReport) -> str:
    return why_vacuous(scope.name, invariant.name) or why_never_met(invariant.name)


def goal_json(goal: GoalReport) -> dict[str, object]:
    """Return the JSON report entry for one goal, a kind of state that the search must reach."""
    content: dict[str, object] = {"name": goal.name, "reached": goal.reached}
    if goal.states is not None:
        content |= {"states": goal.states, "is_all": goal.is_all}
    return content


@dataclass(frozen=True, slots=True)
class ExtraAnalyses:
    """The results of optional extra analyses of one scope, in addition to its report."""

    complaints: tuple[AuditError, ...] | None = None
    """The problems that `--audit` found in the model; None if no audit was requested."""
    traces: tuple[Trace, ...] = ()
    """The shortest counterexamples, if more than one was requested."""
    symbolic: "SymbolicResult | None" = None
    """The additional results of a symbolic search."""
    difference: tuple[str, ...] = ()
    """Lines that show the first new and the first missing state, if the scope's size changed."""
    parts: tuple[tuple[int, ...], int] | None = None
    """If the search was split with `--parts`: which parts were searched, and how many there are."""

    def as_json(self, scope: Scope) -> dict[str, object]:
        """Return the fields that optional analyses, such as `--audit`, add to the JSON report."""
        added: dict[str, object] = {}
        if self.complaints is not None:
            added["complaints"] = [each._asdict() for each in self.complaints]
        if self.traces:
            added["traces"] = [trace_json(displayed_trace(scope, trace)) for trace in self.traces]
        if self.difference:
            added["difference"] = list(self.difference)
        if self.parts is not None:
            added["parts"] = {"searched": list(self.parts[0]), "total": self.parts[1]}
        if self.symbolic is not None:
            names = ("shapes", "covered", "regions", "questions")
            numbers = {"numbers": dict(self.symbolic.numbers)} if self.symbolic.numbers else {}
            added["symbolic"] = {name: getattr(self.symbolic, name) for name in names} | numbers
        return added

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


LONGEST = 270
"""The most characters that the summary prints of one difference: three lines."""

Searched = Sequence[tuple[Scope, Report]]


@dataclass(frozen=True, slots=True)
class BrokenInvariant:
    """A broken invariant, and the scope with its shortest counterexample."""

    invariant: InvariantReport
    scope: Scope
    trace: Trace
    scopes: tuple[str, ...]
    """All scopes in which the invariant is broken."""


def broken_invariants(searched: Searched) -> tuple[BrokenInvariant, ...]:
    """Return each broken invariant with its shortest counterexample, invariants of harm first."""
    found: dict[str, list[tuple[Scope, Trace]]] = {}
    for scope, report in searched:
        if report.trace is not None:
            found.setdefault(report.trace.law.name, []).append((scope, report.trace))
    invariants = []
    for places in found.values():
        names = tuple(scope.name for scope, _ in places)
        scope, trace = min(places, key=lambda each: (is_inherited(each[1]), len(each[1].moves)))
        invariants.append(BrokenInvariant(trace.law, scope, trace, names))
    return tuple(sorted(invariants, key=lambda it: (is_inherited(it.trace), _sort_key(it))))


def is_inherited(trace: Trace) -> bool:
    """Return whether the recorded rules have a violation too. The edit's own are shown first."""
    return trace.control == "inherited"


def with_controls(searched: Searched) -> list[tuple[Scope, Report]]:
    """After an edit, give counterexamples their `control`, until one is not inherited."""
    results = list(searched)
    if not broken_invariants(results):
        return results
    edited = [edit for edit in edits.edited_definitions() if edit.is_rule]
    while edited and (first := broken_invariants(results)[0]).trace.control is None:
        from malachi_model.checker.report.control import control_of  # noqa: PLC0415 - slow to import

        trace = replace(first.trace, control=control_of(first.scope, first.trace, edited))
        results = [
            (scope, replace(report, trace=trace) if report.trace is first.trace else report)
            for scope, report in results
        ]
    return results


def control_lines(trace: Trace) -> list[str]:
    """Return what the recorded rules did in a run, unless that confirms the edit as its cause."""
    return [wrap_sentence(CONTROLS[trace.control])] if trace.control in CONTROLS else []


def edits_to_blame(trace: Trace) -> list[Edit]:
    """Return the edits that may have caused a violation. A control clears only those of rules."""
    return [it for it in edits.edited_definitions() if not (it.is_rule and is_inherited(trace))]


def _sort_key(broken: BrokenInvariant) -> tuple[bool, int, int]:
    """Return the sort key of a broken invariant.

    Invariants of harm come first: they show the damage that the others only make possible.
    """
    if broken.scope.is_target:
        from malachi_model.checker.model.target.invariants.ranking import rank_of  # noqa: PLC0415 - slow to import

        return True, rank_of(broken.invariant.name), len(broken.trace.moves)
    module = getattr(laws_read().get(broken.invariant.name), "__module__", "")
    return (
        not module.endswith(".laws.harm"),
        severity_of(broken.invariant.clause),
        len(broken.trace.moves),
    )


def names_line(heading: str, names: Sequence[str]) -> str:
    """Return one line with a heading, as many names as fit, and their total if some do not.

    The verdict shows fewer names of the same list, so two counts of the rest would disagree.
    """
    line = heading
    for shown in range(len(names), 0, -1):
        rest = f", ... ({len(names):,} in all)" if shown < len(names) else ""
        if len(line := f"{heading}{', '.join(names[:shown])}{rest}") <= WIDTH:
            break
    return line


def recorded_change_lines(
    searched: Searched, expected: "ResultsByKind", *, is_whole: bool = False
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


def failure_lines(
    searched: Searched, *, is_whole: bool = False, is_named: bool = False
) -> Iterator[str]:
    """Yield the last lines of a failed check, which show the broken invariants, if there are any.

    The most harmful broken invariant comes last, with a run, and the others are named before it.
    With `is_whole`, a long run is printed with all that each step changes. The run of a script is
    shrunk, unless the user has named that very run (`is_named`).
    """
    invariants = broken_invariants(searched)
    if not invariants:
        return
    first, *others = invariants
    shown = others if len(others) <= MOST + 1 else others[:MOST]
    for each in shown:
        yield names_line(
            f"also violated: {each.invariant.name} [{each.invariant.clause}] in ", each.scopes
        )
    if len(shown) < len(others):
        yield f"also violated: {len(others) - len(shown)} more invariants; -v lists them"
    yield from control_lines(first.trace)
    try:
        story = _target_story_lines(first, is_named=is_named) if first.scope.is_target else []
        which = " to the most harmful one" if others else ""
        story = story or [*_story_lines(first, which, is_whole=is_whole, is_named=is_named)]
    except Exception as error:  # noqa: BLE001 - the violation matters more than its story
        complain(
            "the checker could not explain a failing run, so the report has only its steps. The"
            " failure itself is real.",
            [shorten(repr(error), LONGEST)],
        )
        story = plain_failure_lines(first)
    yield from story


def plain_failure_lines(broken: BrokenInvariant) -> list[str]:
    """Return a counterexample as the search has left it, without running any rule again."""
    invariant, moves = broken.invariant, broken.trace.moves
    return [
        f"The run has {counted(len(moves), 'step')}:",
        *(printable(f"{number:>2}. {move.label}") for number, move in enumerate(moves, 1)),
        f"broken: {invariant.name} [{invariant.clause}]",
        f"See it again: {broken.scope.command}",
    ]


def _story_lines(
    first: BrokenInvariant, which: str, *, is_whole: bool, is_named: bool
) -> Iterator[str]:
    """Yield the report on a counterexample. `which` is as in `heading_line`."""
    invariant, scope, trace, source = first.invariant, first.scope, first.trace, ""
    if scope.script and not (is_named and scope.is_one_run):
        from malachi_model.checker.report.malachi.runs.shrunk_runs import shrunk_counterexample  # noqa: PLC0415 - slow to import

        if shrunk := shrunk_counterexample(scope, trace):
            source, is_whole = "" if scope.is_one_run else scope.name, False
            scope, trace = shrunk
    edited = edits_to_blame(first.trace)
    blamed = first_changed_step(scope, trace, edited)
    told = story_of_scope(scope, trace, edited)
    is_abridged = told.is_long and not is_whole
    # The harm of a broken rule may need the acts that shrinking has removed.
    harmful = (
        (first.scope, first.trace)
        if source and invariant.name not in INVARIANTS
        else (scope, trace)
    )
    harm = describe_harm(*harmful, is_edited=blamed is not None)
    heading = heading_line(scope, trace, which, source)
    yield from ("", *told.lines(harm, heading, is_whole=is_whole), "")
    yield from broken_lines(scope, invariant, harm)
    if earlier := scope.without[len(first.scope.without) :]:
        yield names_line("  On the way, it violates: ", earlier)
    if more := [name for name in first.scopes if name != first.scope.name]:
        yield names_line("  Also in: ", more)
    yield from known_counterexample_hint(scope, invariant.name) if blamed is None else ()
    if not is_inherited(first.trace):
        yield from _experiment_lines(scope, invariant.name)
    yield from edit_lines(edited, blamed or ())
    if not scope.again:
        yield f"To see which other invariants are violated, add --without {invariant.name}"
    yield f"See it again{', with what each step changes' * is_abridged}: {scope.command}"


def run_report(scope: Scope, trace: Trace, command: str) -> str:
    """Return a counterexample that is not shrunk, with its steps numbered as in its saved case."""
    if scope.is_target:
        from malachi_model.checker.report.target.target_stories import story_in_scope  # noqa: PLC0415 - slow to import

        if told := story_in_scope(scope, trace, is_named=True):
            story, harm = told
            ending = [*broken_lines(scope, trace.law, harm), f"See it again: {command}"]
            return "\n".join([*story, "", *ending])
    return trace_report(scope, trace, command)


def _target_story_lines(broken: BrokenInvariant, *, is_named: bool) -> list[str]:
    """Return the report on a counterexample of the target, or nothing if it has no story."""
    from malachi_model.checker.report.target.target_stories import story_in_scope  # noqa: PLC0415 - slow to import

    invariant, scope = broken.invariant, broken.scope
    if (told := story_in_scope(scope, broken.trace, is_named=is_named)) is None:
        return []
    story, harm = told
    lines = ["", *story, "", *broken_lines(scope, invariant, harm)]
    if more := [name for name in broken.scopes if name != scope.name]:
        lines.append(names_line("  Also in: ", more))
    lines += edit_lines(edits_to_blame(broken.trace))
    if not scope.again:
        lines.append(f"To see which other invariants are violated, add --without {invariant.name}")
    return [*lines, f"See it again: {scope.command}"]


def _experiment_lines(scope: Scope, invariant: str) -> Iterator[str]:
    """Yield why a known bug does not excuse a run in which it is open, if that is the case."""
    if not scope.is_one_run:
        return
    from malachi_model.checker.model.scopes.excused_runs import unexcused_invariants  # noqa: PLC0415 - slow to import

    if invariant in unexcused_invariants(scope):
        yield "  This bug is new: in this run, the invariant is violated only with your edit."


def first_violation_lines(scope: Scope, report: Report) -> Iterator[str]:
    """Yield a short form of a report's counterexample, for use while the check goes on."""
    assert report.trace is not None, "an invariant is violated"
    invariant = report.trace.law
    yield from story_of_scope(scope, report.trace).step_lines(is_whole=False)
    yield f"This violates {invariant.name} [{invariant.clause}]. See it again: {scope.command}"


def edit_lines(edited: Sequence[Edit], first: Collection[str] = ()) -> Iterator[str]:
    """Yield a line that names the edited definitions, if any, starting with `first`."""
    if edited:
        yield wrap_sentence(edits.edits_sentence(edited, first))


def suspected_edits(searched: Searched) -> list[Edit]:
    """Return the edits, beginning with those that change the most harmful counterexample."""
    edited = edits.edited_definitions()
    for broken in broken_invariants(searched)[:1]:
        edited = edits_to_blame(broken.trace)
        if (blamed := first_changed_step(broken.scope, broken.trace, edited)) is not None:
            return edits.ranked(edited, blamed)
    return edited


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


def display_verdict(scope: Scope, report: Report) -> str:
    """Return a search's verdict, or `changed` if it only differs from its recorded results."""
    is_changed = any(change_messages(scope, report))
    return "changed" if is_changed else with_counterexamples(verdict_of(report), report.but_for)


def _heading_lines(scope: Scope, report: Report) -> Iterator[str]:
    """Yield the first lines of a scope's report: verdict, size, changes and any early stop."""
    mode = f", mode {scope.mode}{' (production)' * (scope.mode == 'raft')}" if scope.mode else ""
    yield (
        f"{scope.name}: {display_verdict(scope, report)}, "
        f"{counted(report.states, 'state')}, {counted(report.transitions, 'transition')}, "
        f"depth {report.depth}{mode}, {format_duration(report)}{report.caveat}"
    )
    yield from (wrap_sentence(each, "  ") for each in change_messages(scope, report))
    if (doubt := why_undetermined(report)) is not None:
        yield f"  {doubt}"
    if report.stopped_by is not None:
        yield f"  stopped by {report.stopped_by}: {INCOMPLETE}"


def detail_lines(
    scope: Scope, report: Report, seen: ExtraAnalyses, *, is_verbose: bool
) -> Iterator[str]:
    """Yield the report of a scope that the user named: a summary line, and a line for each problem.

    With `is_verbose`, add its counterexample and each invariant, goal and bound.
    """
    yield from _heading_lines(scope, report)
    if is_verbose and report.trace is not None and not seen.traces:
        if scope.is_target:
            yield "These are the search's own steps. The report below numbers the run differently."
        yield trace_report(scope, report.trace, scope.command)
    if report.stuck is not None:
        from malachi_model.checker.report.target.target_stories import stuck_lines  # noqa: PLC0415 - slow to import

        yield from stuck_lines(scope, report.stuck)
    yield from seen.lines(scope)
    goals, rules = sum(not goal.reached for goal in report.goals), len(report.dead_rules)
    if is_verbose:
        yield from (f"  {line}" for line in (*invariant_lines(scope, report), *bound_lines(report)))
    elif report.verdict == "holds" and (goals or rules):
        missed = [f"{counted(goals, 'goal')} not reached"] if goals else []
        missed += [f"{counted(rules, 'rule')} never fired"] if rules else []
        yield f"  within these bounds: {', '.join(missed)}; -v lists them"


def known_counterexample_hint(scope: Scope, invariant: str) -> Iterator[str]:
    """Yield a hint that names the known counterexamples which may explain a violation.

    These are the counterexamples that the scope was written to show, or else all that break the
    invariant.
    """
    if not may_be_known(scope):
        return
    from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES  # noqa: PLC0415 - slow to import

    if names := counterexamples_shown_by(scope) or [
        each.name for each in COUNTEREXAMPLES if each.invariant == invariant
    ]:
        yield names_line(
            "  This may be a known counterexample (`malachi-model explain ID`): ", names
        )


def symbolic_lines(
    scope: Scope, report: Report, seen: ExtraAnalyses, *, is_whole: bool
) -> Iterator[str]:
    """Yield the text report of one symbolic search."""
    result = seen.symbolic
    assert result is not None, f"{scope.name} was searched with unknown integers"
    let_pass = (
        f", except for any of {causes_text(known)}"
        if (known := tolerated_counterexamples(scope.name))
        else ""
    )
    yield (
        f"{scope.name}: {verdict_of(report)} for all batches and bytes{let_pass},"
        f" {counted(report.states, 'symbolic state')}, {counted(report.transitions, 'step')},"
        f" depth {report.depth}, {report.seconds:.1f} s"
    )
    yield (
        f"  {counted(result.shapes, 'shape')}; {counted(result.covered, 'state')} covered by"
        f" others; {counted(result.regions, 'set')} of integers told apart, by"
        f" {counted(result.questions, 'question')} to the solver"
    )
    for line in invariant_lines(scope, report) if is_whole else summary_lines(scope, report):
        yield f"  {line}"
    if report.stopped_by is not None:
        yield f"  stopped by {report.stopped_by}: {INCOMPLETE}"
    yield from (f"  {line}" for line in bound_lines(report))
    if report.trace is not None:
        yield f"with {', '.join(f'{name} = {value:,}' for name, value in result.numbers.items())}:"
        again = f"malachi-model check --data symbolic {scope.name}"
        yield trace_report(scope, report.trace, again, steps_without_messages(report.trace))
