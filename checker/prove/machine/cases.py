"""Divides all values of some unknown integers into *cases*, in each of which the code acts alike.

A case begins with a *witness*, such as `batch1 = 1`. The code runs on symbolic integers, and the
witness decides each comparison. If the only one was `batch1 <= 500`, that run stands for all
batches up to 500. Z3 then gives the smallest witness outside all earlier cases, here 501, or proves
that none is left.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from typing import cast

from malachi_model.checker.prove.engine.growing_solver import GrowingSolver
from malachi_model.checker.prove.engine.integers import (
    DECIDERS,
    Atom,
    NotSymbolicError,
    Number,
    atom_of,
    is_symbolic,
    unknown,
    value_of,
)
from malachi_model.checker.prove.engine.solving import Clause, Values
from malachi_model.checker.prove.machine.askers import running_line

MOST_COMPARISONS = 1000
"""A line that makes more of them in one case is counting, as `end in range(2**32)` does."""
MOST_DIGITS = 21
"""A record's number counts as having at most so many digits. No log has 10**21 records."""
SECONDS_PER_QUERY = 60
USES_PER_POLL = 1000


class StoppedError(BaseException):
    """A limit was reached inside a loop of the subject. No `except Exception` catches this."""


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
    definitions: dict[tuple[Clause, ...], None] = field(default_factory=dict)
    """The facts that define each further unknown, in this case and in any other."""
    doubts: dict[str, str] = field(default_factory=dict)
    """The lines that may act otherwise on real numbers and records, each with what it does."""

    is_stopped: Callable[[], bool] = bool
    """Returns whether the time is up, or the process was asked to stop."""
    comparisons: Counter[str] = field(default_factory=Counter)
    """How many of the `atoms` each line has made."""
    is_endless: bool = False
    """Whether a line has made too many."""
    uses: int = 0
    _defined: set[str] = field(default_factory=set)

    def decide(self, atom: Atom) -> bool:
        """Return whether the witness meets a constraint, and narrow the case to that answer."""
        holds = atom.is_true(self.witness)
        if (decided := atom if holds else atom.negated) not in self.atoms:
            line = running_line()
            if line and self.comparisons[line] == MOST_COMPARISONS:
                self.is_endless = True
                doubt(f"compares an unknown with over {MOST_COMPARISONS:,} numbers, one by one")
                raise NotSymbolicError("the comparisons do not end")
            self.atoms[decided] = line
            self.comparisons[line] += 1
        return holds

    def note_use(self) -> None:
        """Count a use of an unknown. A search looks at its limits only between two steps."""
        self.uses += 1
        if self.uses % USES_PER_POLL == 0 and self.is_stopped() and running_line():
            raise StoppedError

    def quotient(self, number: Number, divisor: int) -> Number:
        """Return a further unknown that equals `number // divisor`."""
        name = f"{number.parts} + {number.rest} over {divisor}"
        whole, dividend = unknown(name), cast("int", number)
        self.witness[name] = value_of(number, self.witness) // divisor
        least = whole * divisor
        bounds = at_most(least, dividend), at_most(dividend, least + divisor - 1)
        self.definitions[(bounds,)] = None
        return cast("Number", whole)

    def further_digits(self, last: int) -> int:
        """Return how many digits the numbers from 1 to `last` have, beside the first of each.

        For 12 that is 3. It is linear between two powers of ten, so Z3 can be told all of it.
        """
        digits = min(len(str(value := value_of(last, self.witness))), MOST_DIGITS)
        if not is_symbolic(last):
            return _further_digits(value, digits)
        number = cast("Number", last)
        found = unknown(name := f"digits up to {number.parts} + {number.rest}")
        if name not in self._defined:
            self._defined.add(name)
            self.witness[name] = _further_digits(value, digits)
            self.definitions.update(dict.fromkeys(_facts_of_digits(found, last)))
        return found


def _further_digits(last: int, digits: int) -> int:
    """Return `further_digits` for a number that has so many digits."""
    powers: list[int] = [10**place for place in range(1, digits)]
    return len(powers) * (last + 1) - sum(powers)


def _facts_of_digits(found: int, last: int) -> Iterator[tuple[Clause, ...]]:
    """Yield what makes `found` equal to `further_digits(last)`, each fact as some alternatives."""
    for digits in range(1, MOST_DIGITS + 1):
        line = _further_digits(last, digits)
        yield ((at_most(line, found),),)
        fewer = [(at_most(last, 10 ** (digits - 1) - 1),)] * (digits > 1)
        more = [(at_most(10**digits, last),)] * (digits < MOST_DIGITS)
        yield *fewer, *more, (at_most(found, line),)


def current_case() -> Case | None:
    """Return the case that is running. A replay has none."""
    return DECIDERS[-1] if DECIDERS and isinstance(DECIDERS[-1], Case) else None


def doubt(what: str, line: str = "") -> None:
    """Keep the search from passing. It goes on, since real records may confirm a violation."""
    if (case := current_case()) is not None:
        case.doubts.setdefault(line or running_line(), what)


class Cases:
    """The cases of some unknowns, in ascending order of their sum."""

    def __init__(
        self,
        names: Iterable[str],
        domain: Iterable[tuple[Clause, ...]],
        is_stopped: Callable[[], bool] = bool,
        preferred: Clause = (),
    ) -> None:
        """Among witnesses with the same sum, one that meets `preferred` comes first."""
        self._solver = GrowingSolver(is_stopped, SECONDS_PER_QUERY)
        self._is_stopped, self._preferred = is_stopped, preferred
        self._defined: set[tuple[Clause, ...]] = set()
        for alternatives in domain:
            self._solver.add(*alternatives)
        self._sum, self._least = sum(map(unknown, names)), 0

    def __iter__(self) -> Iterator[Case]:
        """Yield each case. The caller runs its code before it asks for the next."""
        while (witness := self._smallest_witness()) is not None:
            case = Case(dict(witness), is_stopped=self._is_stopped)
            yield case
            if not case.atoms:
                return
            for definition in [it for it in case.definitions if it not in self._defined]:
                self._defined.add(definition)
                self._solver.add(*definition)
            self._solver.add(*((atom.negated,) for atom in sorted(case.atoms)))

    def _smallest_witness(self) -> Values | None:
        best, stride = self._solver.satisfying_values(), 1
        while best is not None and (most := value_of(self._sum, best)) > self._least:
            # Most witnesses lie just above the last one, however large Z3's first answer is.
            middle = min((self._least + most) // 2, self._least + stride - 1)
            if (smaller := self._solver.satisfying_values(at_most(self._sum, middle))) is None:
                self._least, stride = middle + 1, 16 * stride
            else:
                best = smaller
        if best is None or all(atom.is_true(best) for atom in self._preferred):
            return best
        same_sum = at_most(self._sum, self._least)
        return self._solver.satisfying_values(same_sum, *self._preferred) or best
