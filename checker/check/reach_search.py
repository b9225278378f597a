"""Asks whether the machine can reach a state, by a search whose only invariant denies that."""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import wraps
from pathlib import Path
from typing import Literal

from malachi_model.checker.machine.counterexamples.transitions import states_in
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.steps.moves import start_in
from malachi_model.checker.machine.user_code.questions import as_condition
from malachi_model.checker.model.cases.case_files import case_to_toml
from malachi_model.checker.model.cases.case_types import Found, ScopeCase, Setup
from malachi_model.checker.model.cases.scope_runs import (
    budget_model,
    case_of,
    with_built_in_violation,
)
from malachi_model.checker.model.scopes.added_invariants import with_own_invariants
from malachi_model.checker.report.malachi.runs.malachi_stories import story_of
from malachi_model.checker.report.searches.search_verdicts import judge_search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.verdicts import Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import counted, wrapped
from malachi_model.reference.machine.state import State


@dataclass(frozen=True, slots=True)
class ReachResult:
    """The result of `reach`. It is true only if the state is reached, and prints as a report."""

    verdict: Literal["reached", "unreachable", "undecided"]
    """It is `undecided` if the search was stopped, missed a goal, or never called your rule."""
    states: int
    """How many states were searched."""
    _text: str = field(repr=False)
    steps: tuple[str, ...] = field(default=(), repr=False)
    """The steps of the witness, which is a shortest run to such a state."""
    state: State | None = field(default=None, repr=False)
    """The state in which the witness ends."""
    _case: ScopeCase | None = field(default=None, repr=False)
    run: tuple[State, ...] = field(default=(), repr=False, compare=False)
    """The witness's initial state, and its state after each step."""

    def __bool__(self) -> bool:
        return self.verdict == "reached"

    def __str__(self) -> str:
        return self._text

    def save(self, path: str | os.PathLike[str]) -> None:
        """Write the witness as a case, which `malachi-model judge` plays again."""
        Path(path).write_text(self._case_text(), "utf-8")

    def _case_text(self) -> str:
        if not self.steps:
            raise ValueError("there is no witness with a step, and so nothing to save")
        if self._case is None:
            raise ValueError("a case cannot hold your `rules`: print the witness instead")
        case = self._case
        found = Found(case.invariant, case.heading.about, is_witness=True)
        return case_to_toml(with_built_in_violation(case, budget_model(case.setup), found))


def negated(model: Model, condition: Callable[[State], object]) -> Model:
    """Return a model whose counterexamples are the runs to a state that meets a condition."""
    is_met = as_condition(condition)

    @wraps(condition)
    def never(state: State) -> str | None:
        return "it is reached" if is_met(state) else None

    bare = replace(model, laws=(), step_laws=(), progress=(), termination=None)
    return with_own_invariants(bare, [never], is_scripted=False)


def result_of(
    scope: Scope, model: Model, report: Report, doubts: Sequence[str] = ()
) -> ReachResult:
    """Return the answer that the search of a `negated` model gives."""
    (question,) = model.laws
    subject = f"{scope.name}: {question.name}"
    if trace := report.trace:
        story = story_of(scope, model, trace)
        lines = story.step_lines()
        steps = tuple(move.label for move in trace.moves)
        heading = f"{subject} is reached. The shortest run has {counted(len(steps), 'step')}."
        text = "\n".join([heading, *wrapped(story.legend(lines)), *lines])
        run = states_in(start_in(model), trace)
        setup = Setup(scope.full_name or scope.name).with_change_of(scope)
        case = case_of(trace, setup, scope.show, question.name, question.sentence)
        return ReachResult("reached", report.states, text, steps, run[-1], case, run)
    text = f"{subject} is true in none of {'at least ' * report.is_reduced}"
    text += counted(report.states, "state")
    if isinstance(item := judge_witness(subject, scope, report, doubts), Untested):
        return ReachResult("undecided", report.states, f"{text}, but undecided: {item.reason}.")
    return ReachResult("unreachable", report.states, f"{text}: unreachable within this budget.")


def judge_witness(name: str, scope: Scope, report: Report, doubts: Sequence[str] = ()) -> Item:
    """Judge the search of a `negated` model, in which a counterexample is the good news."""
    match judge_search(name, scope, report):
        case Failed():
            return Passed(name, 1, "run")
        case Untested() as item if report.stopped_by:
            return item
        case Untested() as item:
            return replace(item, reason="; ".join([*doubts, item.reason]))
        case Passed() if doubts:
            return Untested(name, "; ".join(doubts), kind="undetermined")
        case Passed():
            return Failed(name, "no run within this budget reaches such a state", "unreachable")
