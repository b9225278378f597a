"""Regions: sets of values for the unknowns, each defined by the constraints that hold in it.

A region is identified by a small integer; `EVERYWHERE` is the first one. Every answer of the solver
is cached.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from malachi_model.checker.prove.engine.integers import Atom, NotSymbolicError, Number, deciding
from malachi_model.checker.prove.engine.solving import Clause, Solver, Values

EVERYWHERE = 0
NOWHERE = -1


class Regions:
    """The table of the regions that a symbolic search has met, each identified by an integer.

    A region is a set of values for the unknown integers, defined by constraints.
    """

    def __init__(self, domain: Clause) -> None:
        self._solver = Solver()
        self._solver.push(domain)
        self.atoms: list[Clause] = []
        """For each region (a set of values for the unknowns), its constraints, none redundant."""
        self.witnesses: list[Values] = []
        """For each region (a set of values for the unknowns), one concrete assignment in it."""
        self._ids: dict[Clause, int] = {}
        self._narrowed: dict[tuple[int, Atom], int] = {}
        self._met: dict[tuple[int, int], int] = {}
        self._covered: dict[tuple[int, tuple[int, ...]], bool] = {}
        witness = self._solver.satisfying_values()
        assert witness is not None, "some integers lie in the domain"
        self._intern_region((), witness)

    @property
    def calls(self) -> int:
        """The number of calls to the solver."""
        return self._solver.calls

    def narrow(self, region: int, atom: Atom) -> int:
        """Return the part of a region that satisfies a constraint, or `NOWHERE` if none does."""
        found = self._narrowed.get((region, atom))
        if found is None:
            found = self._narrowed[region, atom] = self._narrow_uncached(region, atom)
        return found

    def intersect(self, one: int, other: int) -> int:
        """Return the intersection of two regions (sets of values for the unknowns)."""
        if one in {EVERYWHERE, other}:
            return other
        if other == EVERYWHERE:
            return one
        pair = (one, other) if one < other else (other, one)
        found = self._met.get(pair)
        if found is None:
            found = pair[0]
            for atom in self.atoms[pair[1]]:
                found = self.narrow(found, atom) if found != NOWHERE else found
            self._met[pair] = found
        return found

    def is_covered(self, region: int, others: tuple[int, ...]) -> bool:
        """Return whether a region (a set of values) lies within the union of the others."""
        found = self._covered.get((region, others))
        if found is None:
            found = self._covered[region, others] = self._is_covered_uncached(region, others)
        return found

    def smallest_values(self, region: int) -> Values:
        """Return concrete values of the unknowns in a region, with a nearly minimal sum."""
        best = self._solver.satisfying_values(*self.atoms[region])
        assert best is not None, "a region that is somewhere has integers in it"
        names = sorted(best)
        # Binary search on the sum: `high` is reached by `best`, and `low` is taken to be too small.
        low, high = -1, sum(best.values())
        while high - low > 1:
            middle = (low + high) // 2
            total = Atom(tuple((name, 1) for name in names), "<=", middle)
            found = self._solver.satisfying_values(*self.atoms[region], total)
            if found is None:
                low = middle
            else:
                best, high = found, sum(found.get(name, 0) for name in names)
        return best

    def _is_covered_uncached(self, region: int, others: tuple[int, ...]) -> bool:
        if any(self.intersect(region, other) == region for other in others):
            return True
        if len(others) == 1:
            return False
        # Look for values inside the region that break some constraint of each other region. One
        # `push` asserts that at least one of its arguments holds.
        self._solver.push(*(((),) if region == EVERYWHERE else (self.atoms[region],)))
        for other in others:
            self._solver.push(*((atom.negated,) for atom in self.atoms[other]))
        left = self._solver.satisfying_values()
        for _ in range(len(others) + 1):
            self._solver.pop()
        return left is None

    def _narrow_uncached(self, region: int, atom: Atom) -> int:
        """Return the part of a region in which `atom` holds, or `NOWHERE` if there is none."""
        atoms, witness = self.atoms[region], self.witnesses[region]
        is_met = atom.is_true(witness)
        inside = witness if is_met else self._solver.satisfying_values(*atoms, atom)
        if inside is None:
            return NOWHERE
        if is_met and self._solver.satisfying_values(*atoms, atom.negated) is None:
            return region
        # Drop each old constraint that the new one and the others imply.
        kept = atoms
        for each in atoms:
            rest = tuple(other for other in kept if other != each)
            if self._solver.satisfying_values(*rest, atom, each.negated) is None:
                kept = rest
        return self._intern_region(tuple(sorted((*kept, atom))), inside)

    def _intern_region(self, atoms: Clause, witness: Values) -> int:
        """Return the id of the region with these constraints, adding the region if it is new."""
        found = self._ids.get(atoms)
        if found is None:
            found = self._ids[atoms] = len(self.atoms)
            self.atoms.append(atoms)
            self.witnesses.append(witness)
        return found


Result = TypeVar("Result")


@dataclass(frozen=True, slots=True)
class RegionPath[Result]:
    """One execution path of a function: the values of the unknowns that take it, and its result."""

    region: int
    outcome: Result


@dataclass(frozen=True, slots=True)
class Raised:
    """An exception that one execution path raised.

    It matters only if some reachable state takes that path.
    """

    error: Exception


Turns = tuple[bool, ...]
"""For each branch point of an execution path, whether the path took the true branch."""


class PathFinder:
    """Runs a function once for each of its feasible paths."""

    def __init__(self, regions: Regions) -> None:
        self.regions = regions
        self._turns: list[bool] = []
        self._regions: list[int] = []
        """The unknowns' possible values at each branch point of the path, and at its end.

        Each set of values is given by its id in `Regions`.
        """
        self._place = 0

    def paths_of(
        self, run: Callable[[], Result], region: int = EVERYWHERE
    ) -> list[RegionPath[Result | Raised]]:
        """Return the execution paths that `run` can take for the unknowns' values in `region`.

        Two paths that split at a constraint and return the same result are merged.
        """
        found: list[tuple[Turns, RegionPath[Result | Raised]]] = []
        self._turns, self._regions = [], [region]
        with deciding(self):
            while True:
                self._place = 0
                outcome, turns = self._run_catching(run), tuple(self._turns)
                # A false branch comes right after its true sibling, with which it may merge.
                while turns and not turns[-1] and _can_merge(found[-1], turns, outcome):
                    found.pop()
                    turns = turns[:-1]
                found.append((turns, RegionPath(self._regions[len(turns)], outcome)))
                # Backtrack to the last true branch, and take its false side in the next run.
                while self._turns and not self._turns[-1]:
                    self._turns.pop()
                if not self._turns:
                    return [way for _, way in found]
                self._turns[-1] = False

    def _run_catching(self, run: Callable[[], Result]) -> Result | Raised:
        """Return what `run` returns or raises. Only NotSymbolicError is raised to the caller."""
        try:
            return run()
        except NotSymbolicError:
            raise
        except Exception as error:
            if isinstance(error.__cause__, NotSymbolicError):
                raise error.__cause__ from error
            return Raised(error)

    def decide(self, atom: Atom) -> bool:
        """Return whether a constraint holds on this path, branching if both are feasible."""
        region = self._regions[self._place]
        holds = self.regions.narrow(region, atom)
        if holds == region:
            return True
        if holds == NOWHERE:
            return False
        if self._place == len(self._turns):
            self._turns.append(True)
        is_taken = self._turns[self._place]
        self._place += 1
        del self._regions[self._place :]
        self._regions.append(holds if is_taken else self.regions.narrow(region, atom.negated))
        return is_taken

    def quotient(self, number: Number, _divisor: int) -> Number:
        """Raise NotSymbolicError: no rule in a symbolic search divides an unknown."""
        raise NotSymbolicError(f"{number} is divided")


def _can_merge[Result](
    found: tuple[Turns, RegionPath[Result | Raised]], turns: Turns, outcome: Result | Raised
) -> bool:
    """Return whether two paths differ only in their last branch and have the same result."""
    return found[0] == (*turns[:-1], True) and found[1].outcome == outcome
