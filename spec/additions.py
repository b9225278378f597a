"""What a user's file adds to the machine, which has it as `state.constants.added`.

A file has lists like the machine's own, and the checker joins them to this value.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

Function = Callable[..., Any]


@dataclass(frozen=True, slots=True, eq=False)
class Additions:
    """The further entries of each list, and the actions that are replaced."""

    spontaneous: Mapping[Function, list[tuple[object, ...]]] = field(default_factory=dict)
    """An action that the machine has too gets these arguments instead of its own."""
    to_brokers: tuple[Function, ...] = ()
    to_frontends: tuple[Function, ...] = ()
    always: tuple[Function, ...] = ()
    at_rest: tuple[Function, ...] = ()
    replacements: Mapping[Function, Function] = field(default_factory=dict)
    """For an action, the function that runs in its place. Steps still name the action itself."""

    @property
    def messages(self) -> tuple[Function, ...]:
        """The further kinds of message."""
        return (*self.to_brokers, *self.to_frontends)


NOTHING = Additions()
