"""The base of symbolic stand-ins: each does what the real value does, or refuses.

Python answers many questions about an object whose class is silent on them. It is true, it equals
only itself, and it is no tuple. A proof would believe those answers: `if log.records == ()` would
never hold, and the code behind it would go unchecked.

So a `StandIn` passes every operation that its class does not define on to `real_value()`. A lazy
stand-in then chooses its value. Any other raises `NotSymbolicError`, and the proof is undecided.
"""

import operator
from collections.abc import Callable
from typing import Any, NoReturn

from malachi_model.checker.prove.engine.integers import NotSymbolicError, is_asked_by_the_reference

PREMISES = (
    "the functions that a loop over records calls keep no state, and the sizes of records add up",
    "no rule singles out a particular name, or tells equal values apart with `is` or `type`",
)
"""What every proof assumes, because a stand-in cannot notice it."""


class UnsupportedError(NotSymbolicError, TypeError):
    """A stand-in cannot do what the real value does.

    It is a `TypeError`, because `tuple(value)` asks for a length, and forgives no other error.
    """


def _forwarded(operation: Callable[..., Any]) -> Callable[..., Any]:
    return lambda self, *given: operation(self.real_value(), *given)


def _reflected(operation: Callable[..., Any]) -> Callable[..., Any]:
    return lambda self, other: operation(other, self.real_value())


class StandIn:
    """Stands for a value of the class `real_type`."""

    __slots__ = ()

    real_type: type
    __class__ = property(lambda self: self.real_type)  # what isinstance and match answer by

    def real_value(self) -> Any:  # noqa: ANN401 - of `real_type`
        """Return the value that this stands for on the current execution path."""
        self.refuse("its content")

    def refuse(self, what: str) -> NoReturn:
        """Leave the proof undecided, because the code needs something that is not known."""
        raise UnsupportedError(
            f"a {self.real_type.__name__} is symbolic, but the code needs {what}"
        )

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 - of any type
        if name.startswith("_") or not hasattr(self.real_type, name):
            raise AttributeError(f"{type(self).__name__} has no attribute {name}")
        return getattr(self.real_value(), name)

    def __eq__(self, other: object) -> bool:
        return self is other or bool(self.real_value() == other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        # A cache would otherwise carry its result over to a path on which the value is another.
        return self.refuse("its hash")

    def __repr__(self) -> str:
        if is_asked_by_the_reference():
            self.refuse("its text")
        return f"any {self.real_type.__name__}"

    __bool__ = _forwarded(bool)
    __len__ = _forwarded(len)
    __iter__ = _forwarded(iter)
    __reversed__ = _forwarded(reversed)
    __contains__ = _forwarded(operator.contains)
    __getitem__ = _forwarded(operator.getitem)
    __lt__, __le__ = _forwarded(operator.lt), _forwarded(operator.le)
    __gt__, __ge__ = _forwarded(operator.gt), _forwarded(operator.ge)
    __add__, __radd__ = _forwarded(operator.add), _reflected(operator.add)
    __sub__, __rsub__ = _forwarded(operator.sub), _reflected(operator.sub)
    __mul__, __rmul__ = _forwarded(operator.mul), _reflected(operator.mul)
    __and__, __rand__ = _forwarded(operator.and_), _reflected(operator.and_)
    __or__, __ror__ = _forwarded(operator.or_), _reflected(operator.or_)
    __xor__, __rxor__ = _forwarded(operator.xor), _reflected(operator.xor)
