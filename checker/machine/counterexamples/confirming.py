"""Replays on the plain machine the run at whose end the traced search has found something."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import NoReturn

from malachi_model.checker.machine.counterexamples.transitions import steps_to_error_at_rest
from malachi_model.checker.machine.steps.labels import call_text, step_text
from malachi_model.checker.machine.steps.lists import code_of, is_to_broker, spontaneous_of
from malachi_model.checker.machine.steps.moves import (
    SETTLING,
    Acting,
    Asking,
    Holding,
    Settling,
    move_text,
    start_in,
)
from malachi_model.checker.machine.steps.slips import (
    explained,
    require_repeatable,
    require_valid_state,
    runs_line_of,
)
from malachi_model.checker.machine.steps.variables import state_of
from malachi_model.checker.search.contract import call_model_function
from malachi_model.checker.search.model import Law, Model, Parts, Step
from malachi_model.checker.search.report import InvariantReport, Move, Trace
from malachi_model.checker.search.traces import failed_run, moves_of
from malachi_model.checker.support.errors import ModelError, RuleError
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine import state as machine
from malachi_model.reference.machine.state import State
from malachi_model.spec.typed import Typed

STATES_FOR_A_RUN = 200
"""Among so many states, `refuse_after_run` looks for a run. It traces each line, which is slow."""


def confirmed_trace(model: Model, path: Sequence[Parts], *, is_settled: bool) -> Trace | None:
    """Return the counterexample through some states; None if the plain machine has no such run.

    With `is_settled`, an invariant fails only once the last of them has settled.
    """
    moves = moves_through(model, path)
    if len(moves) == len(path):
        with suppress(ModelError):
            ending = moves_of(model.steps[-1], _end_of(model, moves)) if is_settled else []
            for invariant in model.laws:
                if not _holds(invariant, _end_of(model, [*moves, *ending])):
                    broken = InvariantReport(
                        invariant.name, invariant.clause, invariant.sentence, "broken"
                    )
                    return Trace(dict(model.initial), (*moves, *ending), broken)
    raise_slip_after(model, path)
    return None


def raise_slip_after(model: Model, path: Sequence[Parts]) -> None:
    """Raise ModelError, with its run, if some code goes wrong at the end of a path or next to it.

    If the plain machine cannot follow the path, its end is where the two part.
    """
    moves = moves_through(model, path)
    state = _end_of(model, moves)
    try:
        _try_invariants(model, state)
        for step in model.steps:
            for move in _tried_moves(step, state):
                moves.append(move)
                _try_invariants(model, move.parts)
                moves.pop()
    except ModelError as error:
        labels = move_texts(model, moves)
        if error.step == SETTLING and (steps := steps_to_error_at_rest(start_in(model), state)):
            *before, error.step = (_text_of_failing(*taken) for taken in steps)
            labels += SETTLING, *before
        error.run = failed_run(model, labels, error)
        raise


def move_texts(model: Model, moves: Sequence[Move]) -> list[str]:
    """Return the steps of a run for people."""
    steps = {step.name: step for step in model.steps}
    states = (model.initial, *(move.parts for move in moves))
    pairs = zip(states, moves, strict=False)
    return [move_text(steps[move.step], before, move.label) for before, move in pairs]


def _end_of(model: Model, moves: Sequence[Move]) -> Parts:
    return moves[-1].parts if moves else model.initial


def moves_through(model: Model, path: Sequence[Parts]) -> list[Move]:
    """Return the first moves that lead through some states, as far as there are any."""
    moves: list[Move] = []
    with suppress(ModelError, StopIteration):
        for wanted in path:
            state = _end_of(model, moves)
            found = (move for step in model.steps for move in moves_of(step, state))
            moves.append(next(move for move in found if is_same(move.parts, wanted)))
    return moves


def is_same(first: Parts, second: Parts) -> bool:
    """Return whether no code can tell two states apart."""
    return Typed(first.values()) == Typed(second[name] for name in first)


def _holds(invariant: Law, state: Parts) -> object:
    values = (state[name] for name in invariant.reads)
    return call_model_function(f"the invariant {invariant.name}", invariant.holds, *values)


def _try_invariants(model: Model, state: Parts) -> None:
    for invariant in model.laws:
        holds = invariant.holds
        function = holds.invariant if isinstance(holds, Holding | Asking) else holds
        call = partial(invariant.holds, *(state[name] for name in invariant.reads))
        call_model_function(f"the invariant {invariant.name}", _try_call, function, call)


def _try_call(function: object, call: Callable[[], object]) -> None:
    explained(call, function)
    require_repeatable(function, call)


def _tried_moves(step: Step, state: Parts) -> list[Move]:
    """Return a step's moves. Raises ModelError, which names the call that goes wrong."""
    rule, who = step.rule, f"step {step.name}"
    if not isinstance(rule, Acting):
        assert isinstance(rule, Settling), "it is a model of the machine"
        if path := steps_to_error_at_rest(rule.start, state):
            call_model_function(who, _try_step, *path[-1], on=step.name)
        call = partial(rule, *(state[name] for name in step.reads))
        call_model_function(
            who, _try_call, code_of(rule.start, invariants.settled), call, on=step.name
        )
    elif step.guard is None or step.guard.holds(*(state[name] for name in step.guard.reads)):
        before = state_of(rule.start, state)
        for taken in _choices_of(rule, before):
            call_model_function(who, _try_step, before, taken, on=_text_of_failing(before, taken))
    return moves_of(step, state)


def _choices_of(rule: Acting, before: State) -> list[machine.Step]:
    """Return the ways in which an action may happen, unless it is `lose`, which cannot fail."""
    action, frontend = rule.action, rule.frontend
    choices = [it for it in before.network if (it.action, it.frontend) == (action, frontend)]
    listed, restarts = spontaneous_of(before).get(action, ()), before.restarts[frontend]
    choices += (machine.Step(action, arguments, frontend, restarts) for arguments in listed)
    return sorted(choices, key=str)


def _try_step(before: State, step: machine.Step) -> None:
    take, function = partial(actions.take, before, step), code_of(before, step.action)
    if isinstance(after := explained(take, function), State):
        require_valid_state(before, after)
    require_repeatable(function, take)


def refuse_after_run(model: Model, error: RuleError) -> NoReturn:
    """Raise an error of a line, with a shortest run that executes it, if there is a short one."""
    states: list[tuple[Parts, tuple[str, ...]]] = [(model.initial, ())]
    seen = set()
    for state, labels in islice(states, STATES_FOR_A_RUN):
        if (last := _step_that_runs(model, state, error)) is not None:
            error.step = last
            error.run = failed_run(model, labels, error)
            break
        for step, move in ((it, move) for it in model.steps for move in moves_of(it, state)):
            if (values := tuple(move.parts.values())) not in seen:
                seen.add(values)
                states.append((move.parts, (*labels, move_text(step, state, move.label))))
    raise error


def _step_that_runs(model: Model, state: Parts, error: RuleError) -> str | None:
    """Return the label of a step that runs an error's line; "" if an invariant does."""
    if any(runs_line_of(error, partial(_holds, invariant, state)) for invariant in model.laws):
        return ""
    for step in model.steps:
        if runs_line_of(error, partial(moves_of, step, state)):
            if isinstance(step.rule, Acting):
                before = state_of(step.rule.start, state)
                for taken in _choices_of(step.rule, before):
                    if runs_line_of(error, partial(actions.take, before, taken)):
                        return _text_of_failing(before, taken)
            return step.name
    return None


def _text_of_failing(before: State, step: machine.Step) -> str:
    """Return a step for people. `step_text` would run a spontaneous action, which may fail."""
    if is_to_broker(before, step.action):
        return step_text(before, step)
    return f"{step.frontend}: {call_text(step)}"
