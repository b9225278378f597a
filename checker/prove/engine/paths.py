"""Symbolic execution: explores every path of a function by running it again for each path.

The function gets its integers and its choices among options from a `Draw`. One kind of `Draw`, the
`Explorer`, returns symbolic integers. Each run repeats the previous run's decisions up to the last
unexplored branch, and takes that branch. At each comparison, the solver says which branches are
feasible. `ReplayedDraw` returns concrete integers, so the same function also runs as one plain
call.

An `Atom(terms, "<=", bound)` is one linear constraint, whose terms are (unknown, coefficient)
pairs. A `Clause` is a conjunction of atoms. The *witness* is a set of concrete values that takes
the current path. At a comparison, branch 0 means that the atom holds, and branch 1 that it does
not.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Protocol, TypeVar, cast

from malachi_model.checker.prove.engine.integers import DECIDERS, Atom, KnownBounds, Number, unknown
from malachi_model.checker.prove.engine.solving import Clause, Solver, Values

Value = TypeVar("Value")


class ExcludedError(Exception):
    """The values chosen on this execution path contradict an assumption, so the path is dropped."""


class Draw(ABC):
    """Supplies a function under proof with its integers, and with its choices among options.

    Depending on the subclass, the values are symbolic, given or random.
    """

    def __init__(self) -> None:
        self.made: dict[str, object] = {}
        """The values cached by `once`, by name."""

    @abstractmethod
    def integer(self, name: str, at_least: int | None = None) -> int:
        """Return an input integer with this name; each name may be requested only once."""

    @abstractmethod
    def pick(self, name: str, options: Sequence[Value]) -> Value:
        """Return one of the given options."""

    def assume(self, holds: Callable[[], bool]) -> None:
        """Exclude all values for which the predicate is false."""
        if not holds():
            raise ExcludedError("an assumption does not hold")

    def once(self, name: str, make: Callable[[Draw], Value]) -> Value:
        """Return the value cached under this name; the first call creates it with `make`."""
        if name not in self.made:
            self.made[name] = make(self)
        return cast("Value", self.made[name])


DRAWS: list[Draw] = []


@contextmanager
def using_draw(draw: Draw) -> Iterator[None]:
    """Within the `with` block, let `draw` supply the lazy values: those chosen on first use."""
    DRAWS.append(draw)
    try:
        yield
    finally:
        DRAWS.pop()


def active_draw() -> Draw:
    """Return the current `Draw`, which supplies the values that are chosen on first use."""
    assert DRAWS, "what is drawn late is asked for while somebody draws"
    return DRAWS[-1]


class ReplayedDraw(Draw):
    """A source of proof inputs that replays given values, such as those of a counterexample.

    An integer that is not given is 0, and a choice that is not given is the first option.
    """

    def __init__(self, values: Mapping[str, int], picks: Mapping[str, int]) -> None:
        super().__init__()
        self.values = dict(values)
        self.picks = dict(picks)

    def integer(self, name: str, at_least: int | None = None) -> int:
        """Return the replayed value of `name` (default 0); exclude the run if below `at_least`."""
        value = self.values.get(name, 0)
        if at_least is not None and value < at_least:
            raise ExcludedError(f"{name} is {value}, but must be at least {at_least}")
        return value

    def pick(self, name: str, options: Sequence[Value]) -> Value:
        """Return the option that was given for this name, or the first one."""
        return options[self.picks.get(name, 0)]


Result = TypeVar("Result")


@dataclass(frozen=True, slots=True)
class CodePath[Result]:
    """One execution path through a function, with its constraints and its result."""

    picks: Mapping[str, int]
    """The index of the option picked for each named choice."""
    domain: Clause
    """The constraints that the unknowns were created with, such as lower bounds."""
    assumed: tuple[tuple[Clause, ...], ...]
    """The assumptions made on the path. Each is an OR of ANDs of constraints."""
    condition: Clause
    """The path condition: the comparisons decided along the path."""
    outcome: Result
    witness: Mapping[str, int]
    """Concrete values of the unknowns with which the function takes this path."""
    quotients: Mapping[str, tuple[Number, int]]
    """The unknowns introduced by divisions, each with its dividend and its constant divisor."""


@dataclass(slots=True)
class _Decision:
    """A decision on an execution path: a comparison, a choice among options, or an assumption."""

    atom: Atom | None
    """The constraint that was decided; None for a choice among options, or an assumption."""
    taken: int
    ways: int
    """The number of branches at this point."""
    frames: int = 0
    """The number of assertions that this decision pushed on the solver's stack."""
    clauses: tuple[Clause, ...] = ()
    """For an assumption, the alternative sets of constraints under which it holds."""
    other: Values | None = None
    """Concrete values of the unknowns that lead into the next unexplored branch."""


@dataclass(slots=True)
class _PathSoFar:
    """The decisions and constraints that the current run has collected so far."""

    position: int = 0
    picks: dict[str, int] = field(default_factory=dict)
    domain: list[Atom] = field(default_factory=list)
    assumed: list[tuple[Clause, ...]] = field(default_factory=list)
    condition: list[Atom] = field(default_factory=list)
    quotients: dict[str, tuple[Number, int]] = field(default_factory=dict)


class Guide(Protocol):
    """Leads an `Explorer` along some paths, where there are too many to take them all."""

    def option(self, name: str, count: int) -> int:
        """Return which of so many options to take."""

    def prefers(self, atom: Atom) -> bool:
        """Return whether a comparison shall hold, if it can come out both ways."""

    def goes_on(self) -> bool:
        """Begin the next path, if one is left."""


class Explorer(Draw):
    """Explores all paths of a function, supplying its values and deciding its comparisons."""

    def __init__(
        self,
        solver: Solver | None = None,
        samples: tuple[int, ...] = (),
        guide: Guide | None = None,
    ) -> None:
        super().__init__()
        self.guide = guide
        self.samples = samples
        """The values that are tried, before giving up, where code needs an unknown's value."""
        self.solver = Solver() if solver is None else solver
        self.witness: Values = {}
        self._base = KnownBounds()
        self._facts = KnownBounds()
        self._turns: list[_Decision] = []
        self._sofar = _PathSoFar()
        self._names: set[str] = set()
        self._known: dict[str, object] = {}

    def paths(self, run: Callable[[], Result]) -> Generator[CodePath[Result]]:
        """Run the function `run` once for each feasible execution path, and yield the paths.

        While the caller handles a path, its constraints are still on the solver's stack. Raises
        UndecidedError once the solver's time is used up, even if no path was found yet.
        """
        is_open = True
        try:
            while is_open:
                self.solver.check_time()
                self._sofar, self._names = _PathSoFar(), set()
                self.made = dict(self._known)
                self._facts = self._base.copy()
                # As `deciding` and `using_draw` do, in less time: it is done very often.
                DECIDERS.append(self)
                DRAWS.append(self)
                try:
                    outcome = run()
                except ExcludedError:
                    is_left_out = True
                else:
                    is_left_out = False
                finally:
                    DECIDERS.pop()
                    DRAWS.pop()
                if not is_left_out:
                    yield self._as_code_path(outcome)
                is_open = self._backtrack()
        finally:
            self._drop_decisions(0)

    def integer(self, name: str, at_least: int | None = None) -> int:
        """Return a new symbolic integer, with `at_least` as its lower bound if given."""
        assert name not in self._names, f"{name} is drawn twice"
        self._names.add(name)
        if at_least is not None:
            # "Not name <= at_least - 1". It is recorded as a decision with a single branch.
            atom = Atom(((name, 1),), "<=", at_least - 1, holds=False)
            self._sofar.domain.append(atom)
            if not self._is_replaying():
                self.solver.push((atom,))
                self._turns.append(_Decision(None, 0, 1, frames=1))
                self.witness[name] = at_least
            self._sofar.position += 1
            self._facts.learn(atom)
        return unknown(name)

    def pick(self, name: str, options: Sequence[Value]) -> Value:
        """Return the option that this execution path takes; other paths take the others."""
        if self.guide is not None:
            self._turns.append(_Decision(None, self.guide.option(name, len(options)), len(options)))
        elif not self._is_replaying():
            self._turns.append(_Decision(None, 0, len(options), other=dict(self.witness)))
        taken = self._turns[self._sofar.position].taken
        self._sofar.position += 1
        self._sofar.picks[name] = taken
        return options[taken]

    def assume(self, holds: Callable[[], bool]) -> None:
        """Restrict the path to values that satisfy a predicate; end it if there are none."""
        # `clauses` has one clause for each way in which the predicate can be true. With none, it
        # is never true. An empty clause means that it is always true, so there is nothing to
        # assert.
        if not self._is_replaying():
            found = [
                (path.condition, path.witness) for path in self.branches(holds) if path.outcome
            ]
            clauses = tuple(condition for condition, _ in found)
            frames = 1 if clauses and all(clauses) else 0
            self._turns.append(_Decision(None, 0, 1, frames=frames, clauses=clauses))
            if frames:
                self.solver.push(*clauses)
                self.witness = dict(found[0][1])
        clauses = self._turns[self._sofar.position].clauses
        self._sofar.position += 1
        if not clauses:
            raise ExcludedError("an assumption does not hold on this path")
        if len(clauses) == 1:
            for atom in clauses[0]:
                self._facts.learn(atom)
        if all(clauses):
            self._sofar.assumed.append(clauses)

    def branches(self, run: Callable[[], Result]) -> Generator[CodePath[Result]]:
        """Yield the paths of `run` under the current path's constraints, which stay unchanged."""
        inner = Explorer(self.solver)
        inner.witness = dict(self.witness)
        inner._base = self._facts.copy()
        inner._known = dict(self.made)
        return inner.paths(run)

    def decide(self, atom: Atom) -> bool:
        """Return whether a constraint holds on this path; branch if it can be true or false."""
        plain = self._facts.decide_from_bounds(atom)
        if plain is not None:
            return plain
        if not self._is_replaying():
            self._turns.append(self._branch_on(atom))
        turn = self._turns[self._sofar.position]
        self._sofar.position += 1
        decided = atom if turn.taken == 0 else atom.negated
        self._facts.learn(decided)
        if turn.ways > 1:
            self._sofar.condition.append(decided)
        return turn.taken == 0

    def quotient(self, number: Number, divisor: int) -> Number:
        """Return a new unknown that equals the integer quotient of a number and a constant."""
        name = f"({number}) // {divisor}"
        if name not in self._names:
            whole = self.integer(name)
            rest = number - whole * divisor
            self.assume(lambda: 0 <= rest < divisor)
            self._sofar.quotients[name] = (number, divisor)
        return Number(((name, 1),))

    def _branch_on(self, atom: Atom) -> _Decision:
        """Find the feasible branches of a comparison, take the first, and return the decision."""
        # The witness shows that one branch is feasible, so only the other needs new values.
        is_met = atom.is_true(self.witness)
        if self.guide is not None and self.guide.prefers(atom) == is_met:
            return self._take(atom, self.witness)
        other = self._values_flipping(atom, is_met=is_met)
        if other is None:
            further = atom.negated if is_met else atom
            other = self.solver.satisfying_values(further, beside=self.witness)
        if other is None:
            return _Decision(atom, 0 if is_met else 1, 1)
        if self.guide is not None:
            return self._take(atom, other)
        mine = dict(self.witness)
        first, second = (mine, other) if is_met else (other, mine)
        self.witness = first
        self.solver.push((atom,))
        return _Decision(atom, 0, 2, frames=1, other=second)

    def _take(self, atom: Atom, witness: Values) -> _Decision:
        """Take the branch that some values lead into, and never come back for the other."""
        self.witness, holds = witness, atom.is_true(witness)
        self.solver.push((atom if holds else atom.negated,))
        return _Decision(atom, 0 if holds else 1, 2, frames=1)

    def _values_flipping(self, atom: Atom, *, is_met: bool) -> Values | None:
        """Try, without the solver, to find values on this path that reverse the truth of `atom`.

        None means only that this shortcut does not apply: such values may still exist.
        """
        # An unknown that nothing constrains yet, with the coefficient 1 or -1, can give the sum any
        # value: the bound makes the comparison true, and one more makes it false.
        free = [(name, times) for name, times in atom.parts if self.solver.is_free(name)]
        if not free or abs(free[0][1]) != 1:
            return None
        name, times = free[0]
        total = sum(each * self.witness.get(word, 0) for word, each in atom.parts)
        wanted = atom.bound + 1 if is_met is atom.holds else atom.bound
        value = self.witness.get(name, 0) + times * (wanted - total)
        return {**self.witness, name: value}

    def _backtrack(self) -> bool:
        """Backtrack to the last unexplored branch and take it; return whether there was one."""
        if self.guide is not None:
            self._drop_decisions(0)
            self.witness = {}
            return self.guide.goes_on()
        while self._turns:
            turn = self._turns[-1]
            self._drop_decisions(len(self._turns) - 1)
            if turn.ways > 1 and turn.taken + 1 < turn.ways:
                taken = _Decision(turn.atom, turn.taken + 1, turn.ways)
                assert turn.other is not None, "another way is open, so integers take it"
                self.witness = turn.other
                if turn.atom is None:
                    taken.other = dict(turn.other)
                else:
                    self.solver.push((turn.atom.negated,))
                    taken.frames = 1
                self._turns.append(taken)
                return True
        return False

    def _drop_decisions(self, length: int) -> None:
        """Keep the first `length` decisions, and pop the others' assertions off the solver."""
        while len(self._turns) > length:
            for _ in range(self._turns.pop().frames):
                self.solver.pop()

    def _is_replaying(self) -> bool:
        """Return whether this run is still repeating the decisions of the previous run."""
        return self._sofar.position < len(self._turns)

    def _as_code_path(self, outcome: Result) -> CodePath[Result]:
        """Return the choices and constraints of this run, with its outcome, as a `CodePath`."""
        sofar = self._sofar
        return CodePath(
            dict(sofar.picks),
            tuple(sofar.domain),
            tuple(sofar.assumed),
            tuple(sofar.condition),
            outcome,
            dict(self.witness),
            dict(sofar.quotients),
        )
