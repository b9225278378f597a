"""Finds the first step of a counterexample that the functions before an edit do not take."""

from collections.abc import Collection
from contextlib import suppress
from typing import NamedTuple

from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.model import Law, Model, Parts, StepLaw
from malachi_model.checker.search.report import Trace
from malachi_model.checker.search.traces import holds_at_the_end, is_move_possible
from malachi_model.checker.versions.edits import Edit, old_functions
from malachi_model.checker.versions.patching import clear_caches
from malachi_model.checker.versions.tracing import tracing_calls


class Effect(NamedTuple):
    """The first step of a counterexample that an edit has changed."""

    step: int
    """Its number, from 1."""
    functions: tuple[str, ...]
    """The edited functions that run in it."""


def first_changed_step(scope: Scope, trace: Trace, edits: Collection[Edit]) -> Effect | None:
    """Replay a trace with the code before the edits, and return the first step that differs.

    A step differs if that code does not lead to its label and state. The last one also differs if
    that code keeps the invariant. None if no step differs, or if the old code does not run with the
    other edits, such as a renamed field.
    """
    if not edits:
        return None
    called: dict[str | None, None] = {}  # an ordered set, with None for any unedited function
    with suppress(Exception), old_functions(edits) as names:
        model, before = scope.build(), trace.initial
        for number, move in enumerate(trace.moves, 1):
            is_last = number == len(trace.moves)
            clear_caches()  # a memoised step calls no function
            called.clear()
            with tracing_calls(lambda frame, *_: called.setdefault(names.get(frame.f_code))):
                if not is_move_possible(model, before, move) or (
                    is_last and _keeps_invariant(model, trace, before)
                ):
                    return Effect(number, tuple(filter(None, called)))
            before = move.parts
    return None


def _keeps_invariant(model: Model, trace: Trace, before: Parts) -> bool:
    """Return whether the invariant that `trace` breaks holds for its last step in `model`.

    `before` is the state before that step. For a progress goal, the result is always False.
    """
    step = next(each for each in model.steps if each.name == trace.moves[-1].step)
    invariants: list[Law | StepLaw] = [*model.laws]
    invariants += (
        it for it in model.step_laws if not it.rule_names or step.rule_name in it.rule_names
    )
    broken = [each for each in invariants if each.name == trace.law.name]
    return bool(broken) and all(holds_at_the_end(each, trace, step, before) for each in broken)
