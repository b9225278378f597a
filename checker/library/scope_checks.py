"""The searches of one call of `check`, as jobs of the stages, and their results for a program."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Literal, NamedTuple

from malachi_model.checker.check.plan import Job, Plan, Result, Results, Subject
from malachi_model.checker.check.run import judged
from malachi_model.checker.machine.counterexamples.transitions import states_in
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.steps.moves import start_in
from malachi_model.checker.model.common.own_design import (
    limits_of_own_design,
)
from malachi_model.checker.model.scopes.added_invariants import (
    Harm,
    harm_at_end,
)
from malachi_model.checker.model.scopes.own_scopes import Definition
from malachi_model.checker.overrides.model_builders import as_value_error
from malachi_model.checker.report.common.failures import broken_lines, heading_line
from malachi_model.checker.report.common.narrators import narrator_of
from malachi_model.checker.report.malachi.runs.known_causes import with_counterexamples
from malachi_model.checker.report.malachi.runs.malachi_stories import story_of_scope
from malachi_model.checker.report.run_harm import describe_harm
from malachi_model.checker.report.searches.search_verdicts import judge_search
from malachi_model.checker.search.chosen_invariants import all_checks
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Limits, Report, Trace
from malachi_model.checker.support.verdicts import (
    Checklist,
    Item,
    Passed,
    Verdict,
)
from malachi_model.checker.support.wording import counted, without_controls
from malachi_model.reference.machine.state import State

Word = Literal["holds", "broken", "undecided"]
WORDS: dict[Verdict, Word] = {"PASS": "holds", "FAIL": "broken", "UNDECIDED": "undecided"}


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The result of `check`. It is true only if the verdict is `holds`, and prints as a report."""

    verdict: Literal["holds", "broken", "undecided"]
    """It is `undecided` if the search was stopped, missed a goal, or never exercised your code."""
    states: int
    """How many states were searched."""
    invariant: str | None
    """The name of the violated invariant, if there is one."""
    steps: tuple[str, ...] = field(repr=False)
    """The steps of a shortest counterexample, if there is one."""
    _text: str = field(repr=False)
    not_tested: tuple[str, ...] = field(default=(), repr=False)
    """Your invariants that never got to their last condition, and your edits that never ran."""
    run: tuple[State, ...] = field(default=(), repr=False, compare=False)
    """For a counterexample of the machine, its initial state, and its state after each step."""

    def __bool__(self) -> bool:
        return self.verdict == "holds"

    def __str__(self) -> str:
        return without_controls(self._text)


class FinishedCheck(NamedTuple):
    """What a call of `check` has searched and found. The scope builds the user's own model."""

    scope: Scope
    report: Report
    invariants: list[Harm]


class Scopes(Subject):
    """The scopes that a call names."""

    title = heading = "check"

    def __init__(self, definitions: Sequence[Definition]) -> None:
        self._definitions, self.first = definitions, definitions[0].scope
        self.searched: list[FinishedCheck] = []

    def results(
        self, plan: Plan, model_of: Callable[[Definition], Model], own: list[Harm]
    ) -> list[CheckResult]:
        """Search up to the first violation. `model_of` adds the call's invariants and rules."""
        jobs = [
            Job(it.scope.name, partial(_search, plan, it, model_of, own, self.searched))
            for it in self._definitions
        ]
        results, conclusion = judged(replace(plan, subject=self, jobs=jobs))
        found: list[CheckResult] = [result.details for result in results.done]
        if results.jobs_left and not results.is_broken:
            found.append(CheckResult("undecided", 0, None, (), conclusion.lines[0]))
        return found

    def to_confirm(self) -> list[tuple[Scope, Report]]:
        """Return the searches, of which plain walks repeat one."""
        return [(it.scope, it.report) for it in self.searched]

    def checklist(self, _results: Results, items: Sequence[Item], /) -> Checklist:
        """Return the checklist."""
        return Checklist("your scope", "no invariant was violated", items)


def _search(
    plan: Plan,
    definition: Definition,
    model_of: Callable[[Definition], Model],
    own: list[Harm],
    searched: list[FinishedCheck],
) -> Result:
    model = model_of(definition)
    names = [invariant.name for invariant in all_checks(model)]
    for name in names:
        if names.count(name) > 1:
            raise ValueError(f"two invariants have the name {name}: rename one")
    scope, report = (
        replace(definition.scope, build=lambda: model),
        plan.searcher.search_model(model),
    )
    searched.append(FinishedCheck(scope, report, own))
    item = judge_search(scope.name, scope, report)
    if report.trace is not None:
        steps = tuple(move.label for move in report.trace.moves)
        states = states_in(start_in(model), report.trace) if scope.machine else ()
        text = "\n".join(_failure_lines(scope, report.trace, own))
        result = CheckResult(
            "broken", report.states, report.trace.law.name, steps, text, run=states
        )
        return Result([item], is_violation=True, details=result)
    if scope.confirm is not None and isinstance(item, Passed):
        as_value_error(partial(scope.confirm, scope.without, Limits()))
    verdict: Word = "holds" if isinstance(item, Passed) else "undecided"
    heading = f"{with_counterexamples(verdict, report.but_for)}, {counted(report.states, 'state')}"
    text = "\n  ".join([f"{scope.name}: {heading}{report.caveat}", *_notes(scope, report, item)])
    return Result([item], details=CheckResult(verdict, report.states, None, (), text))


def _notes(scope: Scope, report: Report, item: Item) -> Iterator[str]:
    """Yield what a search without a counterexample has not shown."""
    missed = [f"not reached: {goal.name}" for goal in report.goals if not goal.reached]
    if report.stopped_by is not None:
        yield f"stopped by {report.stopped_by}: no violation found, but the search is incomplete"
    elif not isinstance(item, Passed) and not (missed and scope.needs_its_goals):
        yield item.reason
    yield from missed
    yield from filter(None, [report.growth])
    if narrator := narrator_of(scope):
        yield from limits_of_own_design()
        if report.stuck is not None:
            yield from narrator.stuck_lines(scope, report.stuck)


def _failure_lines(scope: Scope, trace: Trace, own: list[Harm]) -> Iterator[str]:
    if (narrator := narrator_of(scope)) and (told := narrator.story(scope, trace, is_named=True)):
        story, harm = told
        yield from (*story, "", *broken_lines(scope, trace.law, harm))
        return
    harm = harm_at_end(trace, () if narrator else own) or describe_harm(scope, trace)
    yield from story_of_scope(scope, trace).lines(harm, heading_line(scope, trace), is_whole=False)
    yield ""
    yield from broken_lines(scope, trace.law, harm)
