"""Symbolic integers as SMT-LIB terms, and such terms as symbolic integers."""

from typing import cast

from malachi_model.checker.prove.integers import (
    TERM,
    Number,
    is_symbolic,
    smt_literal,
    smt_sum,
    unknown,
)
from malachi_model.checker.support.formulas import Formula


def smt_integer(text: str) -> int:
    """Return a symbolic integer whose value is the given SMT-LIB term."""
    return unknown(TERM + text)


def smt_term(number: int) -> str:
    """Return an integer as an SMT-LIB term."""
    if not is_symbolic(number):
        return smt_literal(number)
    found = cast("Number", number)
    if found.rest:
        return f"(+ {smt_sum(found.parts)} {smt_literal(found.rest)})"
    return smt_sum(found.parts)


def integer_if(condition: Formula, then: int, otherwise: int) -> int:
    """Return a symbolic integer that is `then` if `condition` holds, and else `otherwise`."""
    if isinstance(condition, bool):
        return then if condition else otherwise
    return smt_integer(f"(ite {condition} {smt_term(then)} {smt_term(otherwise)})")
