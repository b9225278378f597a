"""Plays the steps of a counterexample again, in a model whose rules may have changed."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import chain

from malachi_model.checker.machine.steps.lists import messages_of
from malachi_model.checker.machine.steps.moves import SETTLING, Acting, start_in
from malachi_model.checker.search.model import Law, Model, Parts, Step, StepLaw
from malachi_model.checker.search.report import InvariantReport, Move, Trace
from malachi_model.checker.search.traces import moves_of
from malachi_model.reference.machine.invariants import MOST_ARRIVALS

Steps = Sequence[tuple[str, str | None]]
"""The name of each step of a model, with the label of its outcome."""


def played(model: Model, steps: Steps, expected: Trace | None = None) -> tuple[Trace | None, int]:
    """Return the run up to its first violation, if it has one, and how many steps were taken.

    A step that is no longer possible is left out. At the end all messages arrive, and the cluster
    settles. With `expected`, only a violation of that counterexample's invariant counts.
    """
    moves: list[Move] = []
    invariants = [it for it in model.laws if expected is None or it.name == expected.law.name]
    before = model.initial
    for move in chain([None], moves_to_rest(model, steps)):
        if move is not None:
            moves.append(move)
        state = move.parts if move else before
        broken: list[Law | StepLaw]
        broken = [it for it in invariants if not it.holds(*(state[name] for name in it.reads))]
        if move is not None:
            step = next(it for it in model.steps if it.name == move.step)
            broken += (it for it in model.step_laws if not it.holds(step, before, state))
        if broken:
            invariant = InvariantReport(
                broken[0].name, broken[0].clause, broken[0].sentence, "broken"
            )
            return Trace(dict(model.initial), tuple(moves), invariant), len(moves)
        before = state
        if (
            expected
            and _is_of_liveness(model, expected)
            and _labels(moves) == _labels(expected.moves)
        ):
            return replace(expected, initial=dict(model.initial), moves=tuple(moves)), len(moves)
    return None, len(moves)


def _is_of_liveness(model: Model, trace: Trace) -> bool:
    return any(goal.name == trace.law.name for goal in model.liveness)


def _labels(moves: Sequence[Move]) -> list[str]:
    return [move.label for move in moves]


def moves_along(model: Model, steps: Steps) -> Iterator[Move]:
    """Yield the move for each step that is still possible, or one like it."""
    named = {step.name: step for step in model.steps}
    state = model.initial
    for name, label in steps:
        found = _possible(named[name], state) if name in named else []
        if move := next((it for it in found if it.label == label), next(iter(found), None)):
            state = move.parts
            yield move


def moves_to_rest(model: Model, steps: Steps) -> Iterator[Move]:
    """Yield the moves of `moves_along`. Then all messages arrive, and the cluster settles."""
    state = model.initial
    for taken in moves_along(model, [it for it in steps if it[0] != SETTLING]):
        state = taken.parts
        yield taken
    messages = messages_of(start_in(model))
    arrivals = [
        it for it in model.steps if isinstance(it.rule, Acting) and it.rule.action in messages
    ]
    for _ in range(MOST_ARRIVALS):
        move = next((it for step in arrivals for it in _possible(step, state)), None)
        if move is None:
            break
        state = move.parts
        yield move
    yield from moves_of(model.steps[-1], state)


def _possible(step: Step, state: Parts) -> list[Move]:
    is_enabled = step.guard is None or step.guard.holds(*(state[it] for it in step.guard.reads))
    return moves_of(step, state) if is_enabled else []
