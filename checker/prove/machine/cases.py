"""Divides all values of some unknown integers into *cases*, in each of which the code acts alike.

A case begins with a *witness*, such as `batch1 = 1`. The code runs on symbolic integers, and the
witness decides each comparison. If the only one was `batch1 <= 500`, that run stands for all
batches up to 500. Z3 then gives the smallest witness outside all earlier cases, here 501, or proves
that none is left.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import takewhile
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


def _start_of(case: Case, other: Case) -> list[Atom]:
    """Return the comparisons of a case up to the first in which it departs from another."""
    shared = [*takewhile(lambda atom: atom.is_true(case.witness), other.atoms)]
    return [*shared, *(atom.negated for atom in [*other.atoms][len(shared) :][:1])]


class Cases:
    """The cases of some unknowns, in ascending order of their sum."""

    def __init__(
        self,
        names: Collection[str],
        domain: Iterable[tuple[Clause, ...]],
        is_stopped: Callable[[], bool] = bool,
        preferred: Clause = (),
        further: Iterable[str] = (),
    ) -> None:
        """Ties go to a witness that meets `preferred`, and then by the names and `further` ones."""
        self._solver = GrowingSolver(is_stopped, SECONDS_PER_QUERY)
        self._is_stopped, self._preferred = is_stopped, preferred
        self._defined: set[tuple[Clause, ...]] = set()
        self._done: list[Case] = []
        for alternatives in domain:
            self._solver.add(*alternatives)
        self._sum, self._least = sum(map(unknown, names)), 0
        self._ordered = [*map(unknown, dict.fromkeys((*names, *further)))]

    def __iter__(self) -> Iterator[Case]:
        """Yield each case. The caller runs its code before it asks for the next."""
        while (witness := self._smallest_witness()) is not None:
            case = Case(dict(witness), is_stopped=self._is_stopped)
            yield case
            if not case.atoms:
                return
            self._exclude(case)

    def _define(self, case: Case) -> None:
        for definition in [it for it in case.definitions if it not in self._defined]:
            self._defined.add(definition)
            self._solver.add(*definition)

    def _exclude(self, case: Case) -> None:
        self._define(case)
        self._solver.add(*((atom.negated,) for atom in sorted(case.atoms)))
        self._done.append(case)

    def is_within(self, new: Case, done: Case) -> bool:
        """Return whether a case that is done stands for the witness of a new one."""
        self._define(done)
        values = [(it, value_of(it, new.witness)) for it in self._ordered]
        same = [at_most(*pair) for it, value in values for pair in ((it, value), (value, it))]
        return self._solver.satisfying_values(*same, *done.atoms) is not None

    def guess_after(self, current: Case, done: Iterable[Case], distance: int) -> Case | None:
        """Return a case that is still due after one. Only a fork may ask: this spoils the rest."""
        for case in done:
            self._exclude(case)
        for _ in range(distance):
            # A case begins like an earlier one, up to a comparison that comes out the other way.
            start = max((_start_of(current, earlier) for earlier in self._done), key=len)
            self._solver.add(*((atom.negated,) for atom in start))
            if (witness := self._smallest_witness()) is None:
                return None
            current = Case(dict(witness), is_stopped=self._is_stopped)
        return current

    def _smallest_witness(self) -> Values | None:
        """Return the one witness that comes next, so that no whim of Z3 decides on the order."""
        if (best := self._solver.satisfying_values()) is None:
            return None
        best = self._with_least(self._sum, self._least, best, [])
        self._least = value_of(self._sum, best)
        kept = [at_most(self._sum, self._least)]
        if self._preferred and (
            preferred := self._solver.satisfying_values(*kept, *self._preferred)
        ):
            best, kept = preferred, [*kept, *self._preferred]
        for number in self._ordered:
            best = self._with_least(number, 0, best, kept)
            kept.append(at_most(number, value_of(number, best)))
        return best

    def _with_least(self, number: int, least: int, best: Values, kept: list[Atom]) -> Values:
        """Return a witness in which a number is as small as it can be, but at least `least`."""
        stride = 1
        while (most := value_of(number, best)) > least:
            # Most witnesses lie just above the last one, however large Z3's first answer is.
            middle = min((least + most) // 2, least + stride - 1)
            if (smaller := self._solver.satisfying_values(*kept, at_most(number, middle))) is None:
                least, stride = middle + 1, 16 * stride
            else:
                best = smaller
        return best
