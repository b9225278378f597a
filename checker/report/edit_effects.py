"""Finds the first step of a counterexample that the functions before an edit do not take."""

import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from types import CodeType, FrameType
from typing import Any, NamedTuple

from malachi_model.checker.model.cluster.events import Traced
from malachi_model.checker.model.cluster.judging import JudgedRule
from malachi_model.checker.model.cluster.model import tasks_in
from malachi_model.checker.model.cluster.state import Task
from malachi_model.checker.model.cluster.stepping import Stepper, forget_steps
from malachi_model.checker.model.sampling.paths import transitions_of
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.model import Law, Model, Parts, StepLaw
from malachi_model.checker.search.report import Move, Trace
from malachi_model.checker.search.tables import run_rule
from malachi_model.checker.search.traces import holds_at_the_end, is_move_possible
from malachi_model.checker.versions.edits import Edit, old_functions

MOST_LABELS = 2
"""A step with more outcomes than this offers a choice, and none of them is its old result."""
Act = tuple[Stepper, tuple[Any, ...], Task, int | None]
"""An act as `tasks_in` yields it, with the state in which it begins."""


class Effect(NamedTuple):
    """The first step of a counterexample that an edit has changed."""

    step: int
    """Its number, from 1."""
    functions: tuple[str, ...]
    """The edited functions that run in it."""
    base: str
    """The name of the version that it differs from."""
    act: int = 0
    """If the step is an audit, the place of its first act that differs, from 1; or else 0."""
    act_words: str = ""
    """The script line of that act."""
    before: tuple[str, ...] = ()
    """The labels that the step can have with the old code, if its own is not among them."""


def first_changed_step(scope: Scope, trace: Trace, edits: Collection[Edit]) -> Effect | None:
    """Replay a trace with the code before the edits, and return the first step that differs.

    A step differs if that code does not lead to its label and state. The last one also differs if
    that code keeps the invariant. None if no step differs, or if the old code does not run with the
    other edits, such as a renamed field.
    """
    if not edits:
        return None
    audit = _acts_of_audit(scope.build(), trace)
    edited_results = [*map(_result_of, audit)]
    with suppress(Exception), old_functions(edits) as names:
        base = next(iter(edits)).base.name
        model, before = scope.build(), trace.initial
        for number, move in enumerate(trace.moves, 1):
            is_last = number == len(trace.moves)
            for place, act in enumerate(audit if is_last else (), 1):
                with _record_calls(names) as called:
                    if _result_of(act) != edited_results[place - 1]:
                        return Effect(number, tuple(called), base, place, act[2].words)
            forget_steps()  # a memoised step calls no function
            with _record_calls(names) as called:
                if not is_move_possible(model, before, move) or (
                    is_last and _keeps_invariant(model, trace, before)
                ):
                    return Effect(number, tuple(called), base, before=_labels(model, before, move))
            before = move.parts
    return None


def _labels(model: Model, before: Parts, move: Move) -> tuple[str, ...]:
    """Return what a move's step does instead in a model, unless it may do one of many things."""
    step = next(each for each in model.steps if each.name == move.step)
    labels = tuple(
        outcome.label for outcome in run_rule(step, [before[name] for name in step.reads])
    )
    return labels if move.label not in labels and len(labels) <= MOST_LABELS else ()


def _acts_of_audit(model: Model, trace: Trace) -> list[Act]:
    """Return the acts of the audit that ends a counterexample; none if it ends otherwise."""
    if not (trace.moves and isinstance(model.steps[0].rule, JudgedRule)):
        return []
    *_, last = transitions_of(model, trace)
    acts = list(tasks_in(*last))
    return acts if acts[1:] else []


def _result_of(act: Act) -> object:
    """Run an act of an audit, and return the state after it and what it has reported."""
    stepper, parts, task, fault_at = act
    cluster = Traced(stepper.setup, stepper.rules, parts)
    cluster.events_of_task(task, fault_at)
    return cluster.parts, cluster.facts


def _keeps_invariant(model: Model, trace: Trace, before: Parts) -> bool:
    """Return whether the invariant that `trace` breaks holds for its last step in `model`.

    `before` is the state before that step. For a progress goal, the result is always False.
    """
    step = next(each for each in model.steps if each.name == trace.moves[-1].step)
    laws: list[Law | StepLaw] = [*model.laws]
    laws += (it for it in model.step_laws if not it.rule_names or step.rule_name in it.rule_names)
    broken = [each for each in laws if each.name == trace.law.name]
    return bool(broken) and all(holds_at_the_end(each, trace, step, before) for each in broken)


@contextmanager
def _record_calls(names: Mapping[CodeType, str]) -> Iterator[dict[str, None]]:
    """Collect the names of those of the given functions that are called in the `with` block."""
    called: dict[str, None] = {}

    def note_called_function(frame: FrameType, _event: str, _value: object) -> None:
        if frame.f_code in names:
            called[names[frame.f_code]] = None

    before = sys.getprofile()
    sys.setprofile(note_called_function)
    try:
        yield called
    finally:
        sys.setprofile(before)
