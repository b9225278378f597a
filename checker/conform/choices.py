"""Holds a frontend to its choice where the specification allows a reading in all calls or in none.

The document lets a frontend lack some safeguards of the reference. A frontend that has one in some
calls only would pass if each call were judged alone, so a scenario remembers what it has shown.
"""

from collections.abc import Callable, Iterable

from malachi_model.checker.conform.ways import (
    Behaviour,
    CallInput,
    Foresee,
    PossibleState,
    with_free_choices,
)
from malachi_model.checker.model.calls.environment import Backend
from malachi_model.checker.model.findings.freedoms import READINGS, alternative_sets
from malachi_model.reference.frontend import Frontend

ALL_OR_NOTHING = tuple(each for each in READINGS if each.is_all_or_nothing)


def consistent_behaviours(
    allowed: Iterable[Behaviour],
    asked: CallInput,
    branch: PossibleState,
    world: Backend,
    foresee: Foresee,
) -> list[Behaviour]:
    """Return the allowed behaviours that fit a frontend's earlier choices, with its new ones."""
    found = [each._replace(choices=branch.choices) if branch.choices else each for each in allowed]
    for reading in ALL_OR_NOTHING:
        if reading.may_affect(asked.operation.name, branch.front):
            ends = _ends_by_choice(reading.function, asked, branch.front, world, foresee)
            chosen = [_with_choice(each, reading.function, ends) for each in found]
            found = [each for each in chosen if len(dict(each.choices)) == len(each.choices)]
    return found


Ends = list[tuple[bool, Frontend]]
"""The states in which a call may end, each with whether a reading was followed to get there."""


def _ends_by_choice(
    reading: Callable[..., object],
    asked: CallInput,
    front: Frontend,
    world: Backend,
    foresee: Foresee,
) -> Ends:
    """Run a call with each combination of readings, and return the states in which it ends."""
    op = asked.operation.name
    ends = [(False, foresee(asked, front, world).front)]
    for chosen in alternative_sets(op, front):
        other = asked._replace(operation=with_free_choices(op, chosen).operation)
        ends.append((reading in chosen, foresee(other, front, world).front))
    return ends


def _with_choice(way: Behaviour, reading: Callable[..., object], ends: Ends) -> Behaviour:
    """Return a behaviour with its choice about a reading, if only one choice leads to its state."""
    possible = {(reading, is_followed) for is_followed, end in ends if end == way.front}
    return way._replace(choices=way.choices | possible) if len(possible) == 1 else way
