"""Asks the solver whether constraints on integers can be satisfied, and by which values.

The queries of a proof can be saved as scripts that any SMT solver reads. The answer `unsat` means
that no integers take an execution path, or that none make an invariant false on it. Such answers
prove a step.
"""

import re
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path

import z3

from malachi_model.checker.prove.engine.integers import Atom
from malachi_model.checker.support.atomic_files import replace_atomically

_CACHE_IGNORES = ("QueryWriter", "Solver")  # the key has their text and Z3

Values = dict[str, int]
"""An assignment of integers to unknowns; a missing unknown is 0."""
Clause = tuple[Atom, ...]
"""Constraints that must all hold (a conjunction). This is not a rule of the specification."""


_DEFINED = re.compile(r"\(define-fun (?:([^\s|]+)|\|([^|]*)\|) \(\) Int\s+(?:\(- (\d+)\)|(\d+))\)")


NO_LIMIT = 2**32 - 1
"""The timeout value that tells Z3 to use no limit: the largest 32-bit number of milliseconds."""

Hearer = Callable[[str, str], None]
"""A callback that receives each query as SMT-LIB text, and its answer."""


class UndecidedError(Exception):
    """Raised when the solver gives up without an answer."""


@dataclass(frozen=True, slots=True)
class _Frame:
    """One assertion on the solver's stack: at least one of its sets of constraints must hold."""

    alternatives: tuple[Clause, ...]
    number: int
    names: frozenset[str]
    """The names of the unknowns that occur in this assertion."""


class Solver:
    """A stack of constraints that can be checked for satisfiability.

    Constraints that share no unknown, even indirectly, are independent. So a caller that has a
    solution for the stack needs to solve only the constraints connected to a new one, and most such
    queries are already cached.
    """

    def __init__(self, timeout: float | None = None, hear: Hearer | None = None) -> None:
        self._hear = hear
        self._numbers: dict[tuple[Clause, ...], int] = {}
        """A unique number for each formula that was ever asserted, for use in cache keys."""
        self._answers: dict[tuple[frozenset[int], Clause], Values | None] = {}
        """The answer to each query so far, so that none is solved twice."""
        self._formula = cache(partial(z3_formula, cache(z3.Int)))
        self._solver = z3.SimpleSolver()
        self._end = None if timeout is None else time.process_time() + timeout
        if timeout is not None:
            self._solver.set("timeout", round(min(max(1, timeout * 1000), NO_LIMIT)))
        self._frames: list[_Frame] = []
        self._places: defaultdict[str, list[int]] = defaultdict(list)
        """For each unknown, the stack positions of the assertions in which it occurs."""
        self.calls = 0

    def push(self, *alternatives: Clause) -> None:
        """Assert that at least one of the given sets of constraints holds, until `pop`."""
        names = frozenset(
            name for atoms in alternatives for atom in atoms for name, _ in atom.parts
        )
        for name in names:
            self._places[name].append(len(self._frames))
        number = self._numbers.setdefault(alternatives, len(self._numbers))
        self._frames.append(_Frame(alternatives, number, names))

    def pop(self) -> None:
        """Remove the assertion that was pushed last."""
        for name in self._frames.pop().names:
            self._places[name].pop()

    def is_free(self, name: str) -> bool:
        """Return whether no constraint on the stack mentions this unknown."""
        return not self._places[name]

    def satisfying_values(self, *further: Atom, beside: Values | None = None) -> Values | None:
        """Return integers that satisfy the stack and the constraints `further`, or None.

        `beside` is a known solution for the stack. If it is given, the solver gets only the
        constraints that are connected to `further` through shared unknowns.
        """
        if beside is None:
            return self._solve_cached(self._frames, further)
        frames, names = self._connected_frames(further)
        found = self._solve_cached(frames, further)
        return None if found is None else {**beside, **dict.fromkeys(names, 0), **found}

    def _connected_frames(self, further: tuple[Atom, ...]) -> tuple[list[_Frame], set[str]]:
        """Return the assertions and unknowns that are connected to the constraints `further`.

        Two assertions are connected if they share an unknown, directly or through others.
        """
        left = [name for atom in further for name, _ in atom.parts]
        names, places = set(left), set[int]()
        while left:
            for place in self._places[left.pop()]:
                if place not in places:
                    places.add(place)
                    more = self._frames[place].names - names
                    names |= more
                    left += more
        return [self._frames[place] for place in sorted(places)], names

    def _solve_cached(self, frames: Sequence[_Frame], further: tuple[Atom, ...]) -> Values | None:
        question = (frozenset(frame.number for frame in frames), further)
        if question not in self._answers:
            self._answers[question] = self._solve(frames, further)
        return self._answers[question]

    def check_time(self) -> None:
        """Raise UndecidedError if the time is used up."""
        if self._end is not None and time.process_time() > self._end:
            raise UndecidedError("the time is used up")

    def _solve(self, frames: Sequence[_Frame], further: tuple[Atom, ...]) -> Values | None:
        """Ask Z3 for values that satisfy `frames` and `further`; return None if there are none.

        Raises UndecidedError if the time is used up or Z3 gives up.
        """
        self.check_time()
        self._solver.push()
        try:
            for frame in frames:
                self._solver.assert_exprs(self._disjunction(frame.alternatives))
            for atom in further:
                self._solver.assert_exprs(self._formula(atom))
            self.calls += 1
            answer = self._solver.check()
            if self._hear is not None:
                self._hear(str(self._solver.to_smt2()), str(answer))
            if answer == z3.unknown:
                raise UndecidedError(f"the solver gave up: {self._solver.reason_unknown()}")
            return model_values(self._solver.model()) if answer == z3.sat else None
        finally:
            self._solver.pop()

    def _disjunction(self, alternatives: Sequence[Clause]) -> z3.BoolRef:
        conjunctions = [self._conjunction(atoms) for atoms in alternatives]
        return conjunctions[0] if len(conjunctions) == 1 else z3.Or(conjunctions)

    def _conjunction(self, atoms: Clause) -> z3.BoolRef:
        formulas = [self._formula(atom) for atom in atoms]
        return formulas[0] if len(formulas) == 1 else z3.And(formulas)


def z3_formula(integer: Callable[[str], z3.ArithRef], atom: Atom) -> z3.BoolRef:
    """Convert a constraint to a Z3 formula. `integer` returns the unknown with a name."""
    total = sum(
        integer(name) if times == 1 else times * integer(name) for name, times in atom.parts
    )
    found = total <= atom.bound if atom.kind == "<=" else total == atom.bound
    return found if atom.holds else z3.Not(found)


def model_values(model: z3.ModelRef) -> Values:
    """Return the integer values in a Z3 model, parsed from its text to save calls to Z3."""
    # A definition has a bare or a |quoted| name, and a value such as `5` or `(- 5)`.
    return {
        bare or quoted: -int(negative) if negative else int(positive)
        for bare, quoted, negative, positive in _DEFINED.findall(model.sexpr())
    }


LOGIC = "(set-logic QF_LIA)"
LOGIC_WITH_FUNCTIONS = "(set-logic QF_UFLIA)"


@dataclass(slots=True)
class QueryWriter:
    """Writes the solver queries of one obligation, each to its own file: `003-unsat.smt2`."""

    root: Path
    obligation: str
    """The obligation's name. It is also the folder's name, with dashes for unsafe characters."""
    count: int = field(default=0, init=False)

    @property
    def folder(self) -> Path:
        """The folder to which the queries are written."""
        return self.root / re.sub(r"[^A-Za-z0-9.]+", "-", self.obligation)

    def write_query(self, text: str, answer: str) -> None:
        """Write a query and its answer to the next file."""
        self.count += 1
        self.folder.mkdir(parents=True, exist_ok=True)
        path = self.folder / f"{self.count:03}-{answer}.smt2"
        replace_atomically(path, smt_script(self.obligation, text, answer).encode())


def smt_script(obligation: str, text: str, answer: str) -> str:
    """Return a query as a standalone SMT-LIB script with its logic and its recorded answer."""
    lines = text.replace("(set-info :status unknown)", "").splitlines()
    kept = [line for line in lines if line.strip() and not line.startswith(";")]
    has_functions = re.search(r"^\(declare-fun \S+ \(Int", text, re.MULTILINE)
    logic = LOGIC_WITH_FUNCTIONS if has_functions else LOGIC
    logic = logic.replace("QF_", "") if "(forall " in text else logic
    first = [f"; a question in the proof of: {obligation}", logic, f"(set-info :status {answer})"]
    return "\n".join([*first, *kept, ""])
