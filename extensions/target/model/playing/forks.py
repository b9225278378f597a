"""Copies a run in mid-course, so that several continuations need not each replay its beginning.

The states of nodes and the messages are immutable values, so both runs can share them. Only the
bookkeeping around them is copied: the network, the invariant checker, and their lists and tables.
That takes about as long as twenty steps, however long the run is.

The copy goes by types and names no field, so a field that is added to one of those classes later is
copied too.
"""

from copy import copy
from dataclasses import fields, is_dataclass
from functools import cache
from typing import Any

from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.simulator.transport import Played

_PACKAGE = "malachi_model.extensions.target.model."


def forked[AnyPlayer: Player](player: AnyPlayer) -> AnyPlayer:
    """Return a player in the same state, whose further steps leave the given one as it is."""
    made: AnyPlayer = _Copier().copy_of(player)
    return made


class _Copier:
    """Copies each mutable object once, so that what was shared within a run stays shared."""

    def __init__(self) -> None:
        self._copies: dict[int, Any] = {}
        """The copy of each object so far, by the `id` of the original."""

    def copy_of(self, value: Any) -> Any:  # noqa: ANN401 - any part of a run
        """Return a copy of a mutable value, and any other value itself."""
        if not _may_need_copy(value.__class__):
            return value
        if isinstance(value, tuple):
            return self._tuple(value)
        if id(value) not in self._copies:
            # The copy is noted before it is filled, in case one of its parts refers back to it.
            self._copies[id(value)] = made = copy(value)
            self._fill(made)
        return self._copies[id(value)]

    def _tuple(self, value: tuple[Any, ...]) -> tuple[Any, ...]:
        """Return a tuple of the same class with copied items, or itself if no item is mutable."""
        # To look deeper than its own items would take too long.
        if not any(map(_is_mutable, map(type, value))):
            return value
        return tuple.__new__(type(value), map(self.copy_of, value))

    def _fill(self, made: Any) -> None:  # noqa: ANN401 - any part of a run
        """Turn a shallow copy into a deep one. The members of a set are immutable, and stay."""
        if isinstance(made, dict):
            for key, item in made.items():
                if _may_need_copy(item.__class__):
                    made[key] = self.copy_of(item)
        elif isinstance(made, list):
            if any(map(_may_need_copy, set(map(type, made)))):
                made[:] = map(self.copy_of, made)
        elif not isinstance(made, set):
            names = [field.name for field in fields(made)] if is_dataclass(made) else [*vars(made)]
            for name in names:
                setattr(made, name, self.copy_of(getattr(made, name)))


@cache
def _may_need_copy(kind: type) -> bool:
    """Whether an object of this class may have a part that changes. A played step has none."""
    return kind is not Played and (_is_mutable(kind) or issubclass(kind, tuple))


@cache
def _is_mutable(kind: type) -> bool:
    """Whether a step can change an object of this class."""
    if issubclass(kind, dict | list | set | Player):
        return True
    is_frozen = getattr(getattr(kind, "__dataclass_params__", None), "frozen", False)
    # Of all other classes, only this package's bookkeeping changes. The roles' values never do.
    return kind.__module__.startswith(_PACKAGE) and not (is_frozen or issubclass(kind, tuple))
