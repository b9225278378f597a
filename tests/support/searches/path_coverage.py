"""Checks that symbolic execution splits the inputs of a function without a gap or an overlap.

Each path through the function has a condition, which is a conjunction of comparisons (atoms). For
example, `x < 0` and `x > 0` leave the gap `x = 0`, about which a proof would say nothing. The
*domain* is what is assumed of all inputs.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import combinations

from malachi_model.checker.prove.engine.integers import Atom
from malachi_model.checker.prove.engine.paths import CodePath
from malachi_model.checker.prove.engine.solving import Clause, Solver, Values
from testbed.scenes.scene_cases import domain_of


def outside(domain: Iterable[Atom], conditions: Sequence[Clause]) -> Values | None:
    """Return values in the domain that satisfy none of these conditions, or None."""
    # An empty conjunction is true for all values.
    if () in conditions:
        return None
    solver = Solver()
    solver.push(tuple(domain))
    for spec_rule in conditions:
        # Require that at least one atom of this condition is false.
        solver.push(*((atom.negated,) for atom in spec_rule))
    return solver.satisfying_values()


def shared(domain: Iterable[Atom], conditions: Sequence[Clause]) -> tuple[int, int] | None:
    """Return the indexes of two conditions that the same values in the domain satisfy, or None."""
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
    """Return False if two conditions have opposite atoms, which saves a call of the solver."""
    one, other = (set(conditions[each]) for each in pair)
    return not any(atom.negated in other for atom in one)


def uncovered(paths: Iterable[CodePath[object]]) -> Mapping[str, int] | None:
    """Return inputs that take none of these paths, or None."""
    all_paths = tuple(paths)
    return outside(domain_of(all_paths), [path.condition for path in all_paths])


def overlapping(paths: Iterable[CodePath[object]]) -> tuple[int, int] | None:
    """Return the indexes of two paths that the same inputs take, or None."""
    all_paths = tuple(paths)
    return shared(domain_of(all_paths), [path.condition for path in all_paths])
