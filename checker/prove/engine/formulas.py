"""Symbolic integers as SMT-LIB terms, and such terms as symbolic integers."""

from functools import partial
from typing import Any, cast

from malachi_model.checker.prove.engine.integers import (
    TERM,
    Number,
    is_symbolic,
    smt_literal,
    smt_sum,
    unknown,
)
from malachi_model.checker.support.formulas import Formula, formula_if


def smt_integer(text: str) -> int:
    """Return a symbolic integer whose value is the given SMT-LIB term."""
    # The prefix `TERM` says that the name is to be written out as it is, and not as a variable.
    return unknown(TERM + text)


def smt_term(number: int) -> str:
    """Return an integer as an SMT-LIB term."""
    if not is_symbolic(number):
        return smt_literal(number)
    # A symbolic integer is a sum of unknowns (`parts`) plus a constant (`rest`).
    found = cast("Number", number)
    if found.rest:
        return f"(+ {smt_sum(found.parts)} {smt_literal(found.rest)})"
    return smt_sum(found.parts)


def integer_if(condition: Formula, then: int, otherwise: int) -> int:
    """Return a symbolic integer that is `then` if `condition` holds, and else `otherwise`."""
    if isinstance(condition, bool):
        return then if condition else otherwise
    return smt_integer(f"(ite {condition} {smt_term(then)} {smt_term(otherwise)})")


def smt_call(name: str, *given: int) -> str:
    """Return the SMT-LIB term that applies the unknown predicate or function `name` to integers."""
    return f"({name}/{len(given)} {' '.join(map(smt_term, given))})"


def integer_of(name: str, *given: int) -> int:
    """Return the value of the unknown integer function `name` for the arguments `given`."""
    return smt_integer(smt_call(name, *given))


def either(condition: Formula, then: Any, otherwise: Any) -> Any:  # noqa: ANN401 - see below
    """Return `then` if the condition holds, and else `otherwise`.

    They are integers, formulas, predicates of one integer, or named tuples of those.
    """
    if isinstance(then, tuple):
        return type(then)(*map(partial(either, condition), then, otherwise))
    if callable(then):
        return lambda number: either(condition, then(number), otherwise(number))
    return (formula_if if isinstance(then, Formula) else integer_if)(condition, then, otherwise)
