"""Symbolic integers, which the reference's functions can use like ordinary integers.

A `Number` is a sum of named unknowns and a constant. It can be added, subtracted, multiplied by a
constant and compared. A comparison asks the current path explorer which branch to take, and returns
a plain bool. An operation that needs the value itself (a hash, an index, a loop count) raises
NotSymbolicError.
"""

import numbers
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import lru_cache
from inspect import currentframe
from itertools import islice
from math import gcd
from traceback import walk_stack
from typing import Literal, NamedTuple, NoReturn, Protocol, cast

from malachi_model.checker.support.checkouts import PROGRAM_FOLDERS
from malachi_model.checker.support.formulas import Formula

_CACHE_IGNORES = ("is_asked_by_the_reference",)  # it tells which module formats a number
_CALLERS = tuple(f"malachi_model.{root}." for root in ("reference", *PROGRAM_FOLDERS))
_WORDING = ("_too_few",)
"""The functions of the reference that only word an error, and so may show an unknown's name."""

Parts = tuple[tuple[str, int], ...]
"""The terms of a linear sum, as pairs of an unknown's name and its coefficient.

Each name occurs only once.
"""
Kind = Literal["<=", "=="]
TERM = "@"
"""A prefix for the name of a symbolic integer: the rest of the name is an SMT-LIB term."""


class NotSymbolicError(Exception):
    """Raised when an operation on a symbolic integer needs its concrete value."""


class Atom(NamedTuple):
    """A linear constraint on unknown integers, such as `x + 2*y <= 5` or `x == 3`.

    If `holds` is false, the constraint is negated.
    """

    parts: Parts
    """The terms of the sum, as pairs of an unknown's name and its coefficient.

    They are normalised: the first coefficient is positive, and the coefficients have no common
    divisor.
    """
    kind: Kind
    bound: int
    holds: bool = True

    def __str__(self) -> str:
        sign = {("<=", True): "<=", ("<=", False): ">", ("==", True): "==", ("==", False): "!="}
        return f"{_format_sum(self.parts, 0)} {sign[self.kind, self.holds]} {self.bound}"

    @property
    def negated(self) -> Atom:
        """Return the negation of this constraint."""
        return self._replace(holds=not self.holds)

    def is_true(self, values: Mapping[str, int]) -> bool:
        """Return whether the constraint holds for these values; a missing unknown is 0."""
        total = sum(times * values.get(name, 0) for name, times in self.parts)
        found = total <= self.bound if self.kind == "<=" else total == self.bound
        return found is self.holds


class Decider(Protocol):
    """Decides the result of each comparison of symbolic integers, on the current execution path."""

    def decide(self, atom: Atom) -> bool:
        """Return whether the constraint holds on the current path."""

    def quotient(self, number: Number, divisor: int) -> Number:
        """Return the integer quotient of a number and a positive constant."""


class SyntacticEquality:
    """Makes two symbolic sums compare as equal only if they are written identically.

    While it is the active `Decider`, values with symbolic integers can be hashed and used as keys.
    """

    def decide(self, _atom: Atom) -> bool:
        """Return False: sums that are written differently count as unequal."""
        return False

    def quotient(self, number: Number, _divisor: int) -> Number:
        """Raise NotSymbolicError: no division is expected while values are only compared."""
        raise NotSymbolicError(
            f"the symbolic integer {number} cannot be divided during a comparison"
        )


DECIDERS: list[Decider] = []


@contextmanager
def deciding(decider: Decider) -> Iterator[None]:
    """Within the `with` block, let `decider` decide all comparisons of symbolic integers."""
    DECIDERS.append(decider)
    try:
        yield
    finally:
        DECIDERS.pop()


class Number:
    """A symbolic integer: a sum of unknowns and a constant, usable in place of an `int`."""

    __slots__ = ("parts", "rest")

    # An integer for whoever asks, so that nothing takes it for something else in silence.
    __class__ = int  # type: ignore[assignment] # what isinstance answers by

    def __init__(self, parts: Parts, rest: int = 0) -> None:
        self.parts = parts
        self.rest = rest

    def __format__(self, spec: str = "") -> str:
        """Format the sum, such as `n + 1`. The reference may get only the real digits."""
        if is_asked_by_the_reference():
            return format(self._sampled_value("its digits"), spec)
        return _format_sum(self.parts, self.rest)

    __repr__ = __format__

    def _sampled_value(self, what: str) -> int:
        """Return the concrete value tried for this number on this path; raise if there is none."""
        found = next((each for each in _samples() if self == each), None)
        return self._raise_not_symbolic(what) if found is None else found

    def __add__(self, other: object) -> int:
        return _add(self, other, 1) if is_integer(other) else NotImplemented

    __radd__ = __add__

    def __sub__(self, other: object) -> int:
        return _add(self, other, -1) if is_integer(other) else NotImplemented

    def __rsub__(self, other: object) -> int:
        return _multiply(self, -1) + cast("int", other) if is_integer(other) else NotImplemented

    def __neg__(self) -> int:
        return _multiply(self, -1)

    def __abs__(self) -> int:
        return cast("int", self) if self >= 0 else -self

    def __mul__(self, other: object) -> int:
        if type(other) is tuple and DECIDERS and hasattr(DECIDERS[-1], "repeated"):
            return cast("int", DECIDERS[-1].repeated(other, self))  # as in `(request,) * count`
        if not isinstance(other, int) or (is_symbolic(other) and not _samples()):
            raise NotSymbolicError(f"the product of {self} and {other} is not linear")
        return _multiply(self, int(other))

    __rmul__ = __mul__

    def __floordiv__(self, other: object) -> int:
        if not isinstance(other, int) or is_symbolic(other) or int(other) < 1:
            raise NotSymbolicError(f"{self} can only be divided by a positive constant")
        return cast("int", _active_decider().quotient(self, int(other)))

    def __eq__(self, other: object) -> bool:
        if is_integer(other):
            return _compare_with_zero(_add(self, other, -1), "==")
        if isinstance(other, numbers.Number):
            self._raise_not_symbolic(f"its value, to compare it with {other}")
        return NotImplemented

    def __le__(self, other: object) -> bool:
        return (
            _compare_with_zero(_add(self, other, -1), "<=") if is_integer(other) else NotImplemented
        )

    def __lt__(self, other: object) -> bool:
        # For integers, a < b is a - b + 1 <= 0.
        if is_integer(other):
            return _compare_with_zero(_add(self, other, -1) + 1, "<=")
        return NotImplemented

    def __ge__(self, other: object) -> bool:
        # This is the negation of a < b, which for integers is a - b + 1 <= 0.
        if is_integer(other):
            return not _compare_with_zero(_add(self, other, -1) + 1, "<=")
        return NotImplemented

    def __gt__(self, other: object) -> bool:
        if is_integer(other):
            return not _compare_with_zero(_add(self, other, -1), "<=")
        return NotImplemented

    def __bool__(self) -> bool:
        return not _compare_with_zero(cast("int", self), "==")

    def compared_with_zero(self, kind: Kind) -> Formula:
        """Return the SMT-LIB formula `self <= 0` or `self == 0`, without taking a branch."""
        return formula_of(_normal_atom(self.parts, -self.rest, kind))

    def __hash__(self) -> int:
        if DECIDERS and type(DECIDERS[-1]) is SyntacticEquality:
            return hash((self.parts, self.rest))
        return hash(self._sampled_value("its hash"))

    def __index__(self) -> int:
        return self._sampled_value("its value, to index, slice or count with it")

    def __int__(self) -> int:
        return self._sampled_value("its value, as an int")

    def __float__(self) -> float:
        return float(self._sampled_value("its value, as a float"))

    def _refuse_bitwise(self, other: object) -> int:
        return self._raise_not_symbolic(f"its bits, beside {other}")

    def __xor__(self, other: object) -> int:
        """Flip one bit. Each power of two that `other` can be takes an execution path."""
        bit = next((1 << place for place in range(64) if other == 1 << place), None)
        if bit is None:
            return self._refuse_bitwise(other)
        return self - bit if self % (2 * bit) >= bit else self + bit

    def __and__(self, mask: object) -> int:
        # A mask of the form 2**n - 1 gives the remainder by 2**n. No other mask is supported.
        is_low_bits = type(mask) is int and mask >= 0 and not mask & (mask + 1)
        return self % (cast("int", mask) + 1) if is_low_bits else self._refuse_bitwise(mask)

    __rand__ = __or__ = __ror__ = __rxor__ = _refuse_bitwise
    __rlshift__ = __rrshift__ = _refuse_bitwise

    def __lshift__(self, bits: object) -> int:
        return self * (1 << bits) if type(bits) is int else self._refuse_bitwise(bits)

    def __rshift__(self, bits: object) -> int:
        return self // (1 << bits) if type(bits) is int else self._refuse_bitwise(bits)

    def _refuse_nonlinear(self, other: object) -> int:
        return self._raise_not_symbolic(f"how it divides, beside {other}")

    def __mod__(self, other: object) -> int:
        return self - self // other * cast("int", other)

    __rmod__ = __rfloordiv__ = __truediv__ = __rtruediv__ = _refuse_nonlinear
    __pow__ = __rpow__ = __divmod__ = __rdivmod__ = _refuse_nonlinear

    def _refuse_method(self, *_: object, **_named: object) -> NoReturn:
        self._raise_not_symbolic("its bits")

    bit_length = bit_count = to_bytes = _refuse_method

    def _raise_not_symbolic(self, what: str) -> NoReturn:
        raise NotSymbolicError(f"{self} is a symbolic integer, but the code needs {what}")


def unknown(name: str) -> int:
    """Return the symbolic integer with this name."""
    return cast("int", Number(((name, 1),)))


def is_integer(value: object) -> bool:
    """Return whether a value is an integer, concrete or symbolic."""
    return type(value) is Number or issubclass(type(value), int)


def is_symbolic(value: object) -> bool:
    """Return whether a value is a symbolic integer."""
    return type(value) is Number


def value_of(number: object, values: Mapping[str, int]) -> int:
    """Evaluate an integer for these values of its unknowns; a missing unknown is 0."""
    if type(number) is not Number:
        return cast("int", number)
    return number.rest + sum(times * values.get(name, 0) for name, times in number.parts)


def atom_of(number: int, kind: Kind) -> Atom | bool:
    """Return the constraint `number <= 0` or `number == 0`, as `kind` says.

    Returns a bool instead if the result does not depend on any unknown.
    """
    if not is_symbolic(number):
        return number <= 0 if kind == "<=" else number == 0
    found = cast("Number", number)
    return _normal_atom(found.parts, -found.rest, kind)


@lru_cache(maxsize=1 << 16)
def _normal_atom(parts: Parts, bound: int, kind: Kind) -> Atom | bool:
    """Return `sum(parts) <= bound` or `== bound` as a normalised `Atom`; False if impossible."""
    divisor = gcd(*(times for _, times in parts))
    if kind == "==" and bound % divisor:
        return False
    # The first coefficient has to be positive. If it is not, negate both sides.
    if parts[0][1] > 0:
        return Atom(_divide_coefficients(parts, divisor), kind, bound // divisor)
    positive = _divide_coefficients(parts, -divisor)
    if kind == "==":
        return Atom(positive, kind, -bound // divisor)
    # The sum is at least the negated bound: it is not at most one less.
    return Atom(positive, "<=", -(bound // divisor) - 1, holds=False)


def _divide_coefficients(parts: Parts, divisor: int) -> Parts:
    return tuple((name, times // divisor) for name, times in parts)


def _compare_with_zero(number: int, kind: Kind) -> bool:
    """Return whether `number <= 0` or `number == 0` (by `kind`) on this execution path."""
    atom = atom_of(number, kind)
    if isinstance(atom, bool):
        return atom
    if atom.holds:
        return _active_decider().decide(atom)
    return not _active_decider().decide(atom.negated)


def is_asked_by_the_reference() -> bool:
    """Return whether the reference, and not the checker, has asked a stand-in for its text."""
    frames = islice(walk_stack(currentframe()), 2, None)  # above `__repr__` or `__format__`
    for frame, _ in frames:
        module = frame.f_globals.get("__name__", "")
        if module.startswith(_CALLERS):
            return module.startswith(_CALLERS[0]) and frame.f_code.co_name not in _WORDING
    return False


def _samples() -> tuple[int, ...]:
    """Return the concrete values to try where code cannot work with a symbolic number."""
    return getattr(DECIDERS[-1], "samples", ()) if DECIDERS else ()


def _active_decider() -> Decider:
    if not DECIDERS:
        raise NotSymbolicError("a symbolic integer was compared outside symbolic execution")
    return DECIDERS[-1]


def _add(one: Number, other: object, sign: int) -> int:
    """Return `one + sign * other`; a plain integer if all unknowns cancel out."""
    if type(other) is not Number:
        return cast("int", Number(one.parts, one.rest + sign * cast("int", other)))
    parts, rest = _add_or_subtract_terms(one.parts, other.parts, sign), one.rest + sign * other.rest
    return cast("int", Number(parts, rest)) if parts else rest


@lru_cache(maxsize=1 << 16)
def _add_or_subtract_terms(one: Parts, other: Parts, sign: int) -> Parts:
    counts = dict(one)
    for name, times in other:
        counts[name] = counts.get(name, 0) + sign * times
    return tuple(sorted((name, times) for name, times in counts.items() if times))


def _multiply(number: Number, factor: int) -> int:
    if factor == 0:
        return 0
    parts = tuple((name, times * factor) for name, times in number.parts)
    return cast("int", Number(parts, number.rest * factor))


def _format_sum(parts: Parts, rest: int) -> str:
    """Format a sum, such as `counter + 2*n - 1`."""
    words: list[str] = []
    for name, times in parts:
        size = "" if abs(times) == 1 else f"{abs(times)}*"
        words += ["-" if times < 0 else "+", f"{size}{name}"]
    if rest:
        words += ["-" if rest < 0 else "+", str(abs(rest))]
    # Signs and terms alternate. A leading plus is dropped, and a leading minus joins its term.
    if words[0] == "+":
        return " ".join(words[1:])
    return f"-{words[1]}{' ' if words[2:] else ''}{' '.join(words[2:])}"


@lru_cache(maxsize=1 << 16)
def formula_of(atom: Atom | bool) -> Formula:
    """Convert a linear constraint, or a bool, to an SMT-LIB formula."""
    if isinstance(atom, bool):
        return atom
    text = f"({atom.kind.replace('==', '=')} {smt_sum(atom.parts)} {smt_literal(atom.bound)})"
    return text if atom.holds else f"(not {text})"


def smt_literal(value: int) -> str:
    """Return a plain integer as an SMT-LIB term."""
    return str(int(value)) if value >= 0 else f"(- {-value})"


@lru_cache(maxsize=1 << 16)
def smt_sum(parts: Parts) -> str:
    """Return a sum of unknowns, given as (name, coefficient) pairs, as an SMT-LIB term."""
    terms = [
        text if times == 1 else f"(* {smt_literal(times)} {text})"
        for name, times in parts
        for text in [name[1:] if name.startswith(TERM) else f"|{name}|"]
    ]
    return terms[0] if len(terms) == 1 else f"(+ {' '.join(terms)})"


@dataclass(slots=True)
class KnownBounds:
    """What is known about sums of unknowns: their lower and upper bounds, and excluded values.

    It decides simple comparisons without calling the solver.
    """

    least: dict[Parts, int] = field(default_factory=dict)
    most: dict[Parts, int] = field(default_factory=dict)
    other: set[tuple[Parts, int]] = field(default_factory=set)

    def decide_from_bounds(self, atom: Atom) -> bool | None:
        """Return whether a constraint holds, or None if these facts do not decide it."""
        least, most = self.least.get(atom.parts), self.most.get(atom.parts)
        if atom.kind == "<=":
            if most is not None and most <= atom.bound:
                return atom.holds
            if least is not None and least > atom.bound:
                return not atom.holds
            return None
        if least is not None and least == most == atom.bound:
            return atom.holds
        is_outside = (least is not None and least > atom.bound) or (
            most is not None and most < atom.bound
        )
        if is_outside or (atom.parts, atom.bound) in self.other:
            return not atom.holds
        return None

    def learn(self, atom: Atom) -> None:
        """Add a constraint to the known facts."""
        parts, bound = atom.parts, atom.bound
        if atom.kind == "==" and not atom.holds:
            self.other.add((parts, bound))
            return
        # `<=` gives an upper bound, its negation a lower bound, and `==` gives both.
        if atom.kind == "==" or atom.holds:
            self.most[parts] = min(bound, self.most.get(parts, bound))
        if atom.kind == "==" or not atom.holds:
            least = bound if atom.kind == "==" else bound + 1
            self.least[parts] = max(least, self.least.get(parts, least))

    def copy(self) -> KnownBounds:
        """Return an independent copy of these facts."""
        return KnownBounds(dict(self.least), dict(self.most), set(self.other))
