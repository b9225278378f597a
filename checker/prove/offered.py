"""Which scopes can be searched with unknown integers: told without loading the solver."""

from collections.abc import Callable

from malachi_model.checker.world.behaviours.settings import World
from malachi_model.checker.world.behaviours.worlds import world_named
from malachi_model.checker.world.kinds import Scope

IN_THE_END = "what it comes to in the end is judged on the graph of its plain states"
REFUSALS: tuple[tuple[Callable[[World], object], str], ...] = (
    (
        lambda world: world.is_read,
        "its pages are made of single records; `malachi-model prove` judges them for all integers",
    ),
    (
        lambda world: world.is_commanded,
        "nothing is produced in it, so that no integer of it can be any other",
    ),
    (
        lambda world: world.is_reshaped,
        "its records are told apart by their keys, one by one",
    ),
    (lambda world: world.script, "its script names each record, and its clients count them"),
    (lambda world: world.settles, IN_THE_END),
    (lambda world: world.reads, "its consumer takes single records"),
)
"""What stands in the way, by what a world has."""


def refusal(scope: Scope) -> str | None:
    """Why a scope cannot be searched with unknown integers; none where it can."""
    world = world_named(scope.name)
    if world is None:
        return "it is a model of its own, whose numbers are no data"
    return next(
        (reason for stands_in_the_way, reason in REFUSALS if stands_in_the_way(world)), None
    )
