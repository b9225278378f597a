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


@dataclass(frozen=True, slots=True)
class Usage:
    """What budgets and walks have to know of an optional action. Its module has it in `USAGE`."""

    needs: tuple[str, ...] = ()
    """The actions and settings without which it can hardly happen. A walk draws them with it."""
    is_endless: bool = False
    """Whether its budget may be `any`, as for a timer or a read. A request or fault has to end."""
    takes_broker_down: bool = False
    """If so, liveness needs the timers in `AFTER_A_STOP` too."""
    is_beyond_limits: bool = False
    """Whether it does harm in every protocol, as a stated limit. Walks leave it out."""
    sends: tuple[Function, ...] = ()
    """The module's messages that it leads to."""
    bug: str = ""
    """The known bug of its feature. Its module finds that name in `state.rules.code_bugs`."""
    steers: tuple[Function, ...] = ()
    """The actions that it performs with other inputs. A file's version has to take `original`."""
