"""All paths of a call, and the values at the edges of their conditions.

The paths have to cover all integers and to overlap nowhere. For each path there is one case, and
for each condition three: at its edge, below it and above it.
"""

import random
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from malachi_model.checker.prove.engine.integers import Atom, value_of
from malachi_model.checker.prove.engine.paths import (
    CodePath,
    Draw,
    ExcludedError,
    Explorer,
    ReplayedDraw,
    Value,
    using_draw,
)
from malachi_model.checker.prove.engine.solving import Clause, Solver, Values
from malachi_model.checker.prove.engine.stand_ins import symbolic_lengths, with_concrete_integers
from testbed.scenes.scenes import Scene

Shape = frozenset[tuple[str, int]]
"""The picks of a scene."""
SMALL = 6
LARGE = 1 << 40


class RandomDraw(Draw):
    """A source of proof inputs that returns random values, and records them.

    Most integers are small, so that they are often equal.
    """

    def __init__(self, source: random.Random) -> None:
        super().__init__()
        self.source = source
        self.values: dict[str, int] = {}
        self.picks: dict[str, int] = {}
        self.base = source.choice((0, 0, 0, source.randrange(LARGE)))

    def integer(self, name: str, at_least: int | None = None) -> int:
        """Return a random integer, no less than `at_least`, and record it under `name`."""
        value = self.base + self.source.randrange(-2, SMALL)
        if self.base and self.source.random() < 1 / 3:
            value -= self.base
        self.values[name] = value if at_least is None else max(value, at_least)
        return self.values[name]

    def pick(self, name: str, options: Sequence[Value]) -> Value:
        """Return a random option, and record its index under `name`."""
        self.picks[name] = self.source.randrange(len(options))
        return options[self.picks[name]]


Explored = Mapping[Shape, tuple[CodePath[object], ...]]
"""The paths of each shape."""


@dataclass(frozen=True, slots=True)
class Difference:
    """Integers on which a scene does not do what its paths say."""

    picks: Mapping[str, int]
    values: Mapping[str, int]
    why: str


def explored(scene: Scene) -> Explored:
    """Every path of a scene, by its shape."""
    found: dict[Shape, list[CodePath[object]]] = {}
    explorer = Explorer()
    with symbolic_lengths():
        for path in explorer.paths(lambda: scene.call(explorer)):
            found.setdefault(frozenset(path.picks.items()), []).append(path)
    return {shape: tuple(paths) for shape, paths in found.items()}


def domain_of(paths: Iterable[CodePath[object]]) -> Clause:
    """What was laid down of the unknowns of these paths, each condition once."""
    atoms: dict[Atom, None] = {}
    for path in paths:
        atoms |= dict.fromkeys(path.domain)
        for alternatives in path.assumed:
            assert len(alternatives) == 1, "a scene assumes nothing that has two sides"
            atoms |= dict.fromkeys(alternatives[0])
    return tuple(atoms)


def difference(scene: Scene, found: Explored, source: random.Random) -> Difference | None:
    """Run a scene once on integers drawn by chance, beside its paths."""
    try:
        return mismatch(scene, found, RandomDraw(source))
    except ExcludedError:
        return None


def mismatch(scene: Scene, found: Explored, draw: RandomDraw | ReplayedDraw) -> Difference | None:
    """Run a scene once on integers that are drawn from somewhere, beside its paths."""
    with symbolic_lengths():
        outcome = scene.call(draw)
    fitting = [
        (path, values)
        for path in found.get(frozenset(draw.picks.items()), ())
        for values in [with_quotients(path, draw.values)]
        if all(atom.is_true(values) for atom in path.condition)
    ]
    if len(fitting) != 1:
        return Difference(draw.picks, draw.values, f"{len(fitting)} paths are for them")
    [(path, values)] = fitting
    promised = with_concrete_integers(path.outcome, values)
    if promised != outcome:
        return Difference(draw.picks, draw.values, f"{promised} is not {outcome}")
    return None


def with_quotients(path: CodePath[object], values: Mapping[str, int]) -> Mapping[str, int]:
    """The integers that were drawn, and those that follow from them."""
    if not path.quotients:
        return values
    every = dict(values)
    for name, (number, divisor) in path.quotients.items():
        every[name] = value_of(number, every) // divisor
    return every


@dataclass(frozen=True, slots=True)
class Case:
    """Shapes and integers on which to call a function."""

    scene: str
    why: str
    """`n <= 3, at its edge`."""
    picks: Mapping[str, int]
    values: Mapping[str, int]


def cases(scene: Scene, found: Explored) -> Iterator[Case]:
    """Yield a case for each way of deciding, and three for each condition, where there are such."""
    decided: set[tuple[Atom, ...]] = set()
    asked: set[Atom] = set()
    for paths in found.values():
        domain = domain_of(paths)
        for path in paths:
            if path.condition not in decided:
                decided.add(path.condition)
                yield Case(scene.name, "a path", path.picks, path.witness)
            yield from _edges(scene, path, domain, asked)


def _edges(
    scene: Scene, path: CodePath[object], domain: Iterable[Atom], asked: set[Atom]
) -> Iterator[Case]:
    for place, atom in enumerate(path.condition):
        plain = atom._replace(holds=True)
        if plain in asked:
            continue
        asked.add(plain)
        for step, where in ((-1, "below its edge"), (0, "at its edge"), (1, "above its edge")):
            at = Atom(atom.parts, "==", atom.bound + step)
            values = _fulfilling((*domain, *path.condition[:place], at))
            if values is not None:
                yield Case(scene.name, f"{plain}, {where}", path.picks, values)


def _fulfilling(conditions: tuple[Atom, ...]) -> Values | None:
    solver = Solver()
    return solver.satisfying_values(*conditions)


def called(scene: Scene, case: Case) -> object:
    """What the function does in a case."""
    draw = ReplayedDraw(case.values, case.picks)
    with symbolic_lengths(), using_draw(draw):
        return scene.call(draw)
