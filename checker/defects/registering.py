"""Registers the seeded defects.

A defect is a function that differs from the reference in one detail. It is called with the function
that it replaces, followed by that function's arguments. So the model, the prover and the defective
brokers of the conformance tests can share a defect: each passes its own correct function.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TypeVar

from malachi_model.checker.rules.rules import Function
from malachi_model.reference.repair_table import Changes

Fault = TypeVar("Fault", bound=Function)
CITED = re.compile(r"^\[[^]]+\] ")
"""Matches the rule ids that a docstring begins with."""


@dataclass(frozen=True, slots=True, eq=False)
class SeededDefect:
    """A seeded bug, with the scope that shows it and the invariant that catches it."""

    function: Function
    """The defective function. Its name is the defect's title, and its docstring describes it."""
    rule: str
    """The name of the function that the defect replaces, or several names separated by spaces."""
    scope: str
    caught_by: str
    """The name of the invariant that catches the defect."""
    steps: int = 0
    """The length of the shortest counterexample; 0 if it is not recorded."""
    number: str = ""
    """The defect's id, such as `D09`; empty for a small defect that only tests an invariant."""
    beside: Changes = field(default_factory=dict)
    """Other rules that must be replaced too, for the defect to take effect."""

    @property
    def name(self) -> str:
        """The defect's id, such as `D09`, or else the name of its function."""
        return self.number or self.function.__name__

    @property
    def title(self) -> str:
        """The defect's title, such as `SEAL-KEEPS-MAX`, made from the name of its function."""
        return self.function.__name__.upper().replace("_", "-")

    @property
    def change(self) -> str:
        """The defect's description, taken from the first paragraph of its function's docstring."""
        first, *_ = (self.function.__doc__ or "").split("\n\n")
        said = CITED.sub("", " ".join(first.split())).removesuffix(".")
        return said[:1].lower() + said[1:]

    @property
    def changes(self) -> Changes:
        """All replacements that the defect makes, by the name of the replaced rule."""
        return dict.fromkeys(self.rule.split(), self.function) | dict(self.beside)


SEEDED: list[SeededDefect] = []
"""All seeded defects, in the order of their definitions."""


def defect(  # each is named in the docstring
    number: str, rule: str, scope: str, steps: int, invariant: str, **beside: object
) -> Callable[[Fault], Fault]:
    """Register the decorated function as a numbered defect.

    The arguments are its number, the rule that it replaces, the scope that shows it, the length of
    the shortest trace and the invariant that catches it.
    """

    def register(function: Fault) -> Fault:
        SEEDED.append(SeededDefect(function, rule, scope, invariant, steps, number, beside))
        return function

    return register


def change(rule: str, scope: str, invariant: str, **beside: object) -> Callable[[Fault], Fault]:
    """Register the decorated function as an unnumbered defect, which only tests an invariant."""
    return defect("", rule, scope, 0, invariant, **beside)
