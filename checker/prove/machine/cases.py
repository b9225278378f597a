"""Divides all values of some unknown integers into *cases*, in each of which the code acts alike.

A case begins with a *witness*, such as `batch1 = 1`. The code runs on symbolic integers, and the
witness decides each comparison. If the only one was `batch1 <= 500`, that run stands for all
batches up to 500. Z3 then gives the smallest witness outside all earlier cases, here 501, or proves
that none is left.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field
from typing import cast

from malachi_model.checker.prove.engine.integers import (
    DECIDERS,
    Atom,
    Number,
    atom_of,
    unknown,
    value_of,
)
from malachi_model.checker.prove.engine.solving import Clause, Solver, Values
from malachi_model.checker.prove.machine.askers import running_line


def at_most(smaller: int, larger: int) -> Atom:
    """Return the constraint between two numbers, of which one at least is symbolic."""
    atom = atom_of(smaller - larger, "<=")
    assert isinstance(atom, Atom), "it depends on an unknown"
    return atom


@dataclass(slots=True)
class Case:
    """One run of some code, in which a witness decides each comparison."""

    witness: Values
    invariants: Collection[str] = ()
    """The names of the invariants that it checks."""
    atoms: dict[Atom, str] = field(default_factory=dict)
    """The comparisons as they came out, each with the line that first made it."""
    quotients: list[Atom] = field(default_factory=list)
    """The constraints that define each quotient, in this case and in any other."""
    doubts: dict[str, str] = field(default_factory=dict)
    """The lines that may act otherwise on real numbers and records, each with what it does."""

    def decide(self, atom: Atom) -> bool:
        """Return whether the witness meets a constraint, and narrow the case to that answer."""
        holds = atom.is_true(self.witness)
        if (decided := atom if holds else atom.negated) not in self.atoms:
            self.atoms[decided] = running_line()
        return holds

    def quotient(self, number: Number, divisor: int) -> Number:
        """Return a further unknown that equals `number // divisor`."""
        name = f"{number.parts} + {number.rest} over {divisor}"
        whole, dividend = unknown(name), cast("int", number)
        self.witness[name] = value_of(number, self.witness) // divisor
        least = whole * divisor
        self.quotients += at_most(least, dividend), at_most(dividend, least + divisor - 1)
        return cast("Number", whole)


def current_case() -> Case | None:
    """Return the case that is running. A replay has none."""
    return DECIDERS[-1] if DECIDERS and isinstance(DECIDERS[-1], Case) else None


def doubt(what: str, line: str = "") -> None:
    """Keep the search from passing. It goes on, since real records may confirm a violation."""
    if (case := current_case()) is not None:
        case.doubts.setdefault(line or running_line(), what)


class Cases:
    """The cases of some unknowns, in ascending order of their sum."""

    def __init__(self, names: Iterable[str], domain: Iterable[tuple[Clause, ...]]) -> None:
        self._solver = Solver()
        for alternatives in domain:
            self._solver.push(*alternatives)
        self._sum, self._least = sum(map(unknown, names)), 0

    def __iter__(self) -> Iterator[Case]:
        """Yield each case. The caller runs its code before it asks for the next."""
        while (witness := self._smallest_witness()) is not None:
            case = Case(dict(witness))
            yield case
            if not case.atoms:
                return
            if case.quotients:
                self._solver.push(tuple(dict.fromkeys(case.quotients)))
            self._solver.push(*((atom.negated,) for atom in sorted(case.atoms)))

    def _smallest_witness(self) -> Values | None:
        best = self._solver.satisfying_values()
        while best is not None and (most := value_of(self._sum, best)) > self._least:
            middle = (self._least + most) // 2
            if (smaller := self._solver.satisfying_values(at_most(self._sum, middle))) is None:
                self._least = middle + 1
            else:
                best = smaller
        return best
