"""Whether paths are for all integers, and for none twice."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import combinations

from malachi_model.checker.prove.integers import Atom
from malachi_model.checker.prove.paths import CodePath
from malachi_model.checker.prove.solving import Clause, Solver, Values
from testbed.scenes.scene_cases import domain_of


def outside(domain: Iterable[Atom], conditions: Sequence[Clause]) -> Values | None:
    """Integers of a domain for which none of these conditions holds; none where all are covered."""
    if () in conditions:
        return None
    solver = Solver()
    solver.push(tuple(domain))
    for clause in conditions:
        solver.push(*((atom.negated,) for atom in clause))
    return solver.satisfying_values()


def shared(domain: Iterable[Atom], conditions: Sequence[Clause]) -> tuple[int, int] | None:
    """Two of these conditions that some integers of a domain fulfil both; none where none are."""
    pairs = [
        pair for pair in combinations(range(len(conditions)), 2) if _may_meet(conditions, pair)
    ]
    if not pairs:
        return None
    solver = Solver()
    solver.push(tuple(domain))
    for one, other in pairs:
        if solver.satisfying_values(*conditions[one], *conditions[other]) is not None:
            return one, other
    return None


def _may_meet(conditions: Sequence[Clause], pair: tuple[int, int]) -> bool:
    """Whether no condition of the one is the opposite of one of the other."""
    one, other = (set(conditions[each]) for each in pair)
    return not any(atom.negated in other for atom in one)


def uncovered(paths: Iterable[CodePath[object]]) -> Mapping[str, int] | None:
    """Integers that none of these paths is for; none where they are for all of the domain."""
    some = tuple(paths)
    return outside(domain_of(some), [path.condition for path in some])


def overlapping(paths: Iterable[CodePath[object]]) -> tuple[int, int] | None:
    """Two of these paths that are for the same integers; none where none are."""
    some = tuple(paths)
    return shared(domain_of(some), [path.condition for path in some])
