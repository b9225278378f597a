"""Measures which branches, clauses and pairs of clauses of the reference a run reaches.

During measurement, the functions of the reference run with a probe in each branch. A tracer would
see the same, but make every other function of the cluster several times slower.
"""

import ast
import inspect
import re
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from types import CodeType, FunctionType
from typing import NamedTuple

CHAPTERS = (
    *("frontend", "ranges", "placing", "producing", "rolling", "refreshing", "healing", "reading"),
    *("commanding", "controlplane", "coordinating", "store", "vnodes"),
)
CLAUSE = re.compile(r"[A-Z]{3}-\d+")
PROBE = "_coverage_probe"


class CoveragePoint(NamedTuple):
    """A point of coverage: the entry of a function, or one branch of an `if` or a `match`."""

    file: str
    line: int
    function: str
    way: str
    clauses: tuple[str, ...]
    """The clauses cited in the function's docstring, or in the branch's comment."""

    def __str__(self) -> str:
        return f"{self.file}:{self.line} {self.function}: {self.way}"


def first_match_test(node: ast.AST) -> ast.If | None:
    """If a loop only searches for its first match, return its `if` statement; otherwise None."""
    match node:
        case ast.For(body=[ast.If(body=[*_, ast.Return() | ast.Break()], orelse=[]) as found]):
            return found
        case _:
            return None


def insert_markers(
    function: ast.FunctionDef, file: str, lines: list[str], found: list[CoveragePoint]
) -> None:
    """Add coverage markers to a function and its branches, and list their points in `found`."""

    def marker(line: int, way: str, cited: str = "") -> ast.expr:
        """Register a point of coverage, and return the call that marks it as reached."""
        found.append(CoveragePoint(file, line, function.name, way, tuple(CLAUSE.findall(cited))))
        return ast.Call(ast.Name(PROBE, ast.Load()), [ast.Constant(len(found) - 1)], [])

    def mark_branch(body: list[ast.stmt], line: int, way: str) -> None:
        """Insert a marker at the start of a branch's statements."""
        comment = " ".join(lines[line : body[0].lineno - 1]) if way != "else" else ""
        body.insert(0, ast.Expr(marker(line, way, comment)))

    # Whether a search passes over an entry depends on the order of a map, and so on the process.
    searches = set(map(first_match_test, ast.walk(function)))
    for node in list(ast.walk(function)):
        if isinstance(node, ast.If):
            mark_branch(node.body, node.lineno, "if")
            if node not in searches:
                mark_branch(node.orelse, node.lineno, "else")
        elif isinstance(node, ast.match_case):
            mark_branch(node.body, node.pattern.lineno, "case")
        elif isinstance(node, ast.IfExp):
            node.body = ast.BoolOp(ast.Or(), [marker(node.lineno, "if"), node.body])
            node.orelse = ast.BoolOp(ast.Or(), [marker(node.lineno, "else"), node.orelse])
    cited = (ast.get_docstring(function) or "").partition("]")[0]
    function.body.insert(0, ast.Expr(marker(function.lineno, "called", cited)))


@cache
def instrumented_reference() -> tuple[list[CoveragePoint], dict[FunctionType, CodeType]]:
    """Compile the reference with a coverage probe in each branch, without installing that code.

    Returns the branches, and the new code of each undecorated top-level function.
    """
    branches: list[CoveragePoint] = []
    codes: dict[FunctionType, CodeType] = {}
    for chapter in CHAPTERS:
        module = import_module(f"malachi_model.reference.{chapter}")
        source = inspect.getsource(module)
        tree = ast.parse(source)
        plain = [n for n in tree.body if isinstance(n, ast.FunctionDef) and not n.decorator_list]
        for function in plain:
            insert_markers(function, f"reference/{chapter}.py", source.splitlines(), branches)
        compiled = compile(ast.fix_missing_locations(tree), inspect.getfile(module), "exec")
        by_name = {each.co_name: each for each in compiled.co_consts if isinstance(each, CodeType)}
        codes |= {getattr(module, each.name): by_name[each.name] for each in plain}
    return branches, codes


def bits_in(number: int) -> Iterator[int]:
    """Yield the value of each bit that is set in a number, lowest first."""
    while number:
        lowest = number & -number
        yield lowest
        number -= lowest


class ReferenceCoverage:
    """The branches, clauses and pairs of clauses of the reference that all runs have reached."""

    def __init__(self) -> None:
        self.branches = instrumented_reference()[0]
        self.reached: set[int] = set()
        self.pairs = 0
        """The number of distinct pairs of clauses that were reached one after the other.

        A pair (A, B) means that one call of a frontend reached A, and its next call reached B. The
        first must be a call that can change the frontend.
        """
        cited = sorted({one for branch in self.branches for one in branch.clauses})
        self._bits = {clause: 1 << at for at, clause in enumerate(cited)}
        """Maps each clause to one bit, so that a set of clauses can be stored as an integer."""
        self._hit: set[int] = set()
        self._paths: dict[frozenset[int], int] = {}
        """Maps the set of branches that a call took to the bit set of its clauses."""
        self._last: dict[str, int] = {}
        self._after_call: dict[int, int] = {}
        """Maps the set of clauses that a call reached to the clauses that following calls reached.

        Both sets are stored as bits of an integer.
        """
        self._after_clause = dict.fromkeys(self._bits.values(), 0)

    @contextmanager
    def measuring(self) -> Iterator[None]:
        """Measure the reference's coverage while the `with` block runs."""
        codes = instrumented_reference()[1]
        plain = {function: function.__code__ for function in codes}
        self._last.clear()
        try:
            for function, code in codes.items():
                function.__globals__[PROBE], function.__code__ = self._hit.add, code
            yield
        finally:
            for function, code in plain.items():
                function.__code__ = code
                function.__globals__.pop(PROBE, None)
            self.begin_call()

    def begin_call(self) -> None:
        """Begin to collect the branches that a frontend's next call takes."""
        if self._hit:
            self.reached |= self._hit
            self._hit.clear()

    def end_call(self, node: str, *, is_query: bool) -> None:
        """Mark the end of a frontend's call, and record its branches and clause pairs."""
        path = frozenset(self._hit)
        self._hit.clear()
        if (clauses := self._paths.get(path)) is None:
            self.reached |= path
            cited = {one for at in path for one in self.branches[at].clauses}
            clauses = self._paths[path] = sum(map(self._bits.__getitem__, cited))
        last = self._last.get(node, 0)
        if clauses & ~(known := self._after_call.get(last, 0)):
            self._after_call[last] = known | clauses
            for bit in bits_in(last):
                self.pairs += (clauses & ~self._after_clause[bit]).bit_count()
                self._after_clause[bit] |= clauses
        if not is_query:
            self._last[node] = clauses

    def add(self, other: "ReferenceCoverage") -> None:
        """Merge the branches and clause pairs that other runs reached into this coverage."""
        self.reached |= other.reached
        for bit, after in other._after_clause.items():  # noqa: SLF001 - of the same class
            self.pairs += (after & ~self._after_clause[bit]).bit_count()
            self._after_clause[bit] |= after

    @property
    def clauses(self) -> set[str]:
        """The clauses that were reached."""
        return {one for at in self.reached for one in self.branches[at].clauses}

    @property
    def missed(self) -> list[CoveragePoint]:
        """The branches that were never reached."""
        return sorted(one for at, one in enumerate(self.branches) if at not in self.reached)

    @property
    def missed_clauses(self) -> list[str]:
        """The clauses that are cited only by branches that were never reached."""
        left = {one for branch in self.missed for one in branch.clauses} - self.clauses
        return sorted(left, key=lambda one: (one[:3], int(one[4:])))

    @property
    def score(self) -> int:
        """A number that grows with coverage, by which a campaign prefers some seeds to others."""
        return 100 * len(self.reached) + 10 * len(self._paths) + self.pairs // 10
