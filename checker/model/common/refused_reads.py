"""Refuses a read of what a search has left out, and remembers it in case the reader catches that.

`withheld`, here and in the target's `scopes`, says what is left out.
"""

from collections.abc import Callable
from contextvars import ContextVar
from functools import wraps
from typing import Any, NoReturn

_CACHE_IGNORES = ("ContextVar", "_REFUSED")  # a refused read is an error, which is never cached


class WithheldError(Exception):
    """An invariant has read what it is not given. Neither `get` nor `getattr` hides this error."""

    reader = ""
    """The name of that invariant, if it is a user's."""


_REFUSED: ContextVar[list[WithheldError]] = ContextVar("refused")
"""The refused reads of the invariant that is running."""


def refuse(reason: str) -> NoReturn:
    """Raise WithheldError, and record it for `failing_after_a_refusal`."""
    error = WithheldError(reason)
    _REFUSED.get([]).append(error)
    raise error


def refusing_unset_fields(reason: str) -> Callable[[Any, str], NoReturn]:
    """Return a `__getattr__` for a dataclass with slots. `reason` has `{}` for a field's name."""

    def read(value: Any, name: str) -> NoReturn:  # noqa: ANN401 - any dataclass
        if name in value.__dataclass_fields__:
            refuse(reason.format(name))
        raise AttributeError(f"{type(value).__name__!r} object has no attribute {name!r}")

    return read


def failing_after_a_refusal(invariant: Callable[..., str | None]) -> Callable[..., str | None]:
    """Return an invariant that raises WithheldError at every call, from its first refused read on.

    The covering search confirms an error by calling the invariant again. That call has to fail too,
    even if the invariant has cached its result.
    """
    refused: list[WithheldError] = []

    @wraps(invariant)
    def harm(*values: object) -> str | None:
        token = _REFUSED.set(refused)
        try:
            return invariant(*values)
        finally:
            _REFUSED.reset(token)
            if refused:
                refused[0].reader = invariant.__name__
                raise refused[0]

    return harm
