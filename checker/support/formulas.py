"""Formulas that are a bool for plain integers, and SMT-LIB text for the prover's symbolic ones."""

from typing import Any

Formula = bool | str


def smtlib(formula: Formula) -> str:
    """Return a formula, or a Python bool, as SMT-LIB text."""
    return formula if isinstance(formula, str) else str(formula).lower()


def ascending(*numbers: int) -> Formula:
    """Return a formula that is true if each of the integers is at most the next."""
    if len(numbers) == 2:  # noqa: PLR2004 - one pair, which searches compare at most steps
        return _compare_with_zero(numbers[0] - numbers[1], "<=")
    return all_of(*map(ascending, numbers, numbers[1:]))


def equal(one: int, other: int) -> Formula:
    """Return a formula that is true if two integers are equal."""
    return _compare_with_zero(one - other, "==")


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


def _compare_with_zero(number: Any, kind: str) -> Formula:  # noqa: ANN401 - plain or symbolic
    """Return the formula `number <= 0` or `number == 0`, as `kind` says."""
    if type(number) is int:
        return number <= 0 if kind == "<=" else number == 0
    formula: Formula = number.compared_with_zero(kind)
    return formula
