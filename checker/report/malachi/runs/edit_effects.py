"""Finds the first step of a counterexample that the functions before an edit do not take."""

import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from types import CodeType, FrameType
from typing import NamedTuple

from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.model import Law, Model, Parts, StepLaw
from malachi_model.checker.search.report import Trace
from malachi_model.checker.search.traces import holds_at_the_end, is_move_possible
from malachi_model.checker.versions.edits import Edit, old_functions
from malachi_model.checker.versions.patching import clear_caches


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
    with suppress(Exception), old_functions(edits) as names:
        model, before = scope.build(), trace.initial
        for number, move in enumerate(trace.moves, 1):
            is_last = number == len(trace.moves)
            clear_caches()  # a memoised step calls no function
            with _record_calls(names) as called:
                if not is_move_possible(model, before, move) or (
                    is_last and _keeps_invariant(model, trace, before)
                ):
                    return Effect(number, tuple(called))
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
