"""Replays on the plain machine the run at whose end the traced search has found something."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from malachi_model.checker.model.malachi.machine.moves import Acting, Holding
from malachi_model.checker.model.malachi.machine.slips import (
    require_repeatable,
    require_valid_state,
)
from malachi_model.checker.model.malachi.machine.variables import state_of
from malachi_model.checker.search.contract import call_model_function
from malachi_model.checker.search.model import Law, Model, Parts, Step
from malachi_model.checker.search.report import InvariantReport, Move, Trace
from malachi_model.checker.search.traces import failed_run, moves_of
from malachi_model.checker.support.errors import ModelError
from malachi_model.reference.machine import invariants


def confirmed_trace(model: Model, path: Sequence[Parts], *, is_settled: bool) -> Trace | None:
    """Return the counterexample through some states; None if the plain machine has no such run.

    With `is_settled`, an invariant fails only once the last of them has settled.
    """
    moves = _moves_through(model, path)
    if len(moves) == len(path):
        with suppress(ModelError):
            ending = moves_of(model.steps[-1], _end_of(model, moves)) if is_settled else []
            for law in model.laws:
                if not _holds(law, _end_of(model, [*moves, *ending])):
                    broken = InvariantReport(law.name, law.clause, law.sentence, "broken")
                    return Trace(dict(model.initial), (*moves, *ending), broken)
    raise_slip_after(model, path)
    return None


def raise_slip_after(model: Model, path: Sequence[Parts]) -> None:
    """Raise ModelError, with its run, if some code goes wrong at the end of a path or next to it.

    If the plain machine cannot follow the path, its end is where the two part.
    """
    moves = _moves_through(model, path)
    state = _end_of(model, moves)
    try:
        _try_invariants(model, state)
        for step in model.steps:
            for move in _tried_moves(step, state):
                moves.append(move)
                _try_invariants(model, move.parts)
                moves.pop()
    except ModelError as error:
        error.run = failed_run(model, [move.label for move in moves], error)
        raise


def _end_of(model: Model, moves: Sequence[Move]) -> Parts:
    return moves[-1].parts if moves else model.initial


def _moves_through(model: Model, path: Sequence[Parts]) -> list[Move]:
    """Return the first moves that lead through some states, as far as there are any."""
    moves: list[Move] = []
    with suppress(ModelError, StopIteration):
        for wanted in path:
            state = _end_of(model, moves)
            found = (move for step in model.steps for move in moves_of(step, state))
            moves.append(next(move for move in found if move.parts == wanted))
    return moves


def _holds(law: Law, state: Parts) -> object:
    values = (state[name] for name in law.reads)
    return call_model_function(f"the invariant {law.name}", law.holds, *values)


def _try_invariants(model: Model, state: Parts) -> None:
    for law in model.laws:
        function = law.holds.invariant if isinstance(law.holds, Holding) else law.holds
        require_repeatable(function, partial(_holds, law, state))


def _tried_moves(step: Step, state: Parts) -> list[Move]:
    rule = step.rule
    function = rule.action if isinstance(rule, Acting) else invariants.settled
    try:
        moves = moves_of(step, state)
        if moves and isinstance(rule, Acting):
            before = state_of(rule.start, state)
            for after in rule.states_after(before):
                require_valid_state(before, after, is_thorough=True)
        require_repeatable(function, partial(moves_of, step, state))
    except ModelError as error:
        error.step = step.name
        raise
    return moves
