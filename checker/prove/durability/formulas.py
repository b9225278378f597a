"""Formulas over unknown integers, as SMT-LIB text. On plain integers they evaluate to a bool."""

from functools import lru_cache
from typing import cast

from malachi_model.checker.prove.integers import Atom, Number, Parts, atom_of, is_symbolic, unknown

Formula = bool | str
TERM = "@"
"""A prefix for the name of a symbolic integer: the rest of the name is an SMT-LIB term."""


def smt_integer(text: str) -> int:
    """Return a symbolic integer whose value is the given SMT-LIB term."""
    return unknown(TERM + text)


def smt_term(number: int) -> str:
    """Return an integer as an SMT-LIB term."""
    if not is_symbolic(number):
        return _smt_literal(number)
    found = cast("Number", number)
    if found.rest:
        return f"(+ {_smt_sum(found.parts)} {_smt_literal(found.rest)})"
    return _smt_sum(found.parts)


def smtlib(formula: Formula) -> str:
    """Return a formula, or a Python bool, as SMT-LIB text."""
    return formula if isinstance(formula, str) else str(formula).lower()


@lru_cache(maxsize=1 << 16)
def formula_of(atom: Atom | bool) -> Formula:
    """Convert a linear constraint, or a bool, to an SMT-LIB formula."""
    if isinstance(atom, bool):
        return atom
    text = f"({atom.kind.replace('==', '=')} {_smt_sum(atom.parts)} {_smt_literal(atom.bound)})"
    return text if atom.holds else f"(not {text})"


def ascending(*numbers: int) -> Formula:
    """Return a formula that is true if each of the integers is at most the next."""
    pairs = zip(numbers, numbers[1:], strict=False)  # noqa: RUF007 - as short as `pairwise`
    return all_of(*(formula_of(atom_of(low - high, "<=")) for low, high in pairs))


def equal(one: int, other: int) -> Formula:
    """Return a formula that is true if two integers are equal."""
    return formula_of(atom_of(one - other, "=="))


def all_equal(some: tuple[int, ...], others: tuple[int, ...]) -> Formula:
    """Return a formula that is true if two tuples of integers are equal."""
    return len(some) == len(others) and all_of(*map(equal, some, others))


def negation(formula: Formula) -> Formula:
    """Return the opposite of a formula."""
    return f"(not {formula})" if isinstance(formula, str) else not formula


def all_of(*formulas: Formula) -> Formula:
    """Return the conjunction of the given formulas."""
    return False if False in formulas else _join_formulas("and", formulas, empty=True)


def any_of(*formulas: Formula) -> Formula:
    """Return the disjunction of the given formulas."""
    return True if True in formulas else _join_formulas("or", formulas, empty=False)


def implies(premise: Formula, *conclusions: Formula) -> Formula:
    """Return a formula that is true if `premise` implies all the conclusions."""
    conclusion = all_of(*conclusions)
    return premise == conclusion or any_of(negation(premise), conclusion)


def iff(one: Formula, other: Formula) -> Formula:
    """Return a formula that is true if two formulas both hold, or neither does."""
    return all_of(implies(one, other), implies(other, one))


def integer_if(condition: Formula, then: int, otherwise: int) -> int:
    """Return a symbolic integer that is `then` if `condition` holds, and else `otherwise`."""
    if isinstance(condition, bool):
        return then if condition else otherwise
    return smt_integer(f"(ite {condition} {smt_term(then)} {smt_term(otherwise)})")


def formula_if(condition: Formula, then: Formula, otherwise: Formula) -> Formula:
    """Return a formula that equals `then` if `condition` holds, and else `otherwise`."""
    if isinstance(condition, bool):
        return then if condition else otherwise
    return then if then == otherwise else f"(ite {condition} {smtlib(then)} {smtlib(otherwise)})"


def _join_formulas(word: str, formulas: tuple[Formula, ...], *, empty: bool) -> Formula:
    """Join the non-bool formulas with the operator `word`; return `empty` if there are none."""
    left = [each for each in formulas if isinstance(each, str)]
    if len(left) > 1:
        return f"({word} {' '.join(left)})"
    return left[0] if left else empty


def _smt_literal(value: int) -> str:
    return str(int(value)) if value >= 0 else f"(- {-value})"


@lru_cache(maxsize=1 << 16)
def _smt_sum(parts: Parts) -> str:
    """Return a sum of unknowns, given as (name, coefficient) pairs, as an SMT-LIB term."""
    terms = [
        text if times == 1 else f"(* {_smt_literal(times)} {text})"
        for name, times in parts
        for text in [name[1:] if name.startswith(TERM) else f"|{name}|"]
    ]
    return terms[0] if len(terms) == 1 else f"(+ {' '.join(terms)})"
