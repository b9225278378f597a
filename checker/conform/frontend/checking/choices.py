"""Checks that a frontend makes the same choice in all calls, where it has to choose once.

A *reading* is an alternative behaviour that the specification allows, such as lacking a safeguard
of the reference. Some readings must be followed always or never. A frontend that follows one in its
first call and not in its second would pass if each call were checked alone.

So each possible state carries `choices`, a set of (reading, is followed) pairs. A behaviour that
would put both (r, True) and (r, False) into that set is not allowed.
"""

from collections.abc import Callable, Iterable

from malachi_model.checker.calls.environment import Backend
from malachi_model.checker.calls.freedoms import READINGS, alternative_sets
from malachi_model.checker.conform.frontend.checking.behaviours import (
    Behaviour,
    CallInput,
    Foresee,
    PossibleState,
    with_rules,
)
from malachi_model.reference.frontend import Frontend

ALL_OR_NOTHING = tuple(each for each in READINGS if each.is_all_or_nothing)


def consistent_behaviours(
    allowed: Iterable[Behaviour],
    call: CallInput,
    state: PossibleState,
    backend: Backend,
    predict: Foresee,
) -> list[Behaviour]:
    """Return the allowed behaviours that fit a frontend's earlier choices, with its new ones."""
    behaviours = [
        each._replace(choices=state.choices) if state.choices else each for each in allowed
    ]
    op = call.operation.name
    for reading in ALL_OR_NOTHING:
        if not reading.may_affect(op, state.front):
            continue
        ends = [(False, predict(call, state.front, backend).front)]
        for followed in alternative_sets(op, state.front):
            other = call._replace(operation=with_rules(call.operation, *followed))
            ends.append((reading.function in followed, predict(other, state.front, backend).front))
        chosen = [_with_choice(each, reading.function, ends) for each in behaviours]
        # The dict is smaller than the set if a reading is both followed and not followed.
        behaviours = [each for each in chosen if len(dict(each.choices)) == len(each.choices)]
    return behaviours


Ends = list[tuple[bool, Frontend]]
"""The states in which a call may end, each with whether a reading was followed to get there."""


def _with_choice(behaviour: Behaviour, reading: Callable[..., object], ends: Ends) -> Behaviour:
    """Return a behaviour with its choice about a reading, if only one choice leads to its state."""
    possible = {(reading, is_followed) for is_followed, end in ends if end == behaviour.front}
    if len(possible) != 1:
        return behaviour
    return behaviour._replace(choices=behaviour.choices | possible)
