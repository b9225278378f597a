"""Measures which branches, spec rules and pairs of spec rules of the reference a run reaches.

During measurement, the functions of the reference run with a probe in each branch. A tracer would
see the same, but make every other function of the cluster several times slower.

A branch reaches the rules that its comment or docstring cites.
"""

import ast
import linecache
import re
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from typing import NamedTuple

from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.versions.branches import Branch, Kind, branches_in
from malachi_model.checker.versions.patching import Patch, code_patches, patched
from malachi_model.checker.versions.probes import Probe, ProbedModules

CHAPTERS = (
    *("frontend", "ranges", "placing", "producing", "rolling", "refreshing", "healing", "reading"),
    *("commanding", "controlplane", "coordinating", "store", "vnodes"),
)
RULE_ID = re.compile(r"[A-Z]{3}-\d+")
WAYS = {Kind.CALL: "called", Kind.THEN: "if", Kind.ELSE: "else", Kind.CASE: "case"}
"""The kinds of branches that are measured, and what a report calls them."""


class CoveragePoint(NamedTuple):
    """A point of coverage: the entry of a function, or one branch of an `if` or a `match`."""

    file: str
    line: int
    function: str
    way: str
    rule_ids: tuple[str, ...]
    """The rules cited in the function's docstring, or in the branch's comment."""

    def __str__(self) -> str:
        return f"{self.file}:{self.line} {self.function}: {self.way}"


def first_match_test(node: ast.AST) -> ast.If | None:
    """If a loop only searches for its first match, return its `if` statement; otherwise None."""
    match node:
        case ast.For(body=[ast.If(body=[*_, ast.Return() | ast.Break()], orelse=[]) as found]):
            return found
        case _:
            return None


def points_in(call: Probe, function: ast.FunctionDef) -> dict[int, CoveragePoint]:
    """Return the points of an undecorated function of a module, by their branches' numbers."""
    if "." in call.function or function.decorator_list:
        return {}
    file, lines = call.path, linecache.getlines(str(INSTALLED / call.path))
    # Whether a search passes over an entry depends on the order of a map, and so on the process.
    searches = set(map(first_match_test, ast.walk(function)))
    points = {}
    for branch in branches_in(function):
        if branch.kind in WAYS and not (branch.kind is Kind.ELSE and branch.node in searches):
            rule_ids = tuple(RULE_ID.findall(_citation(branch, lines)))
            way = WAYS[branch.kind]
            points[branch.number] = CoveragePoint(file, branch.line, function.name, way, rule_ids)
    return points


def _citation(branch: Branch, lines: list[str]) -> str:
    """Return the text that cites a branch's rules: a docstring's start, or a block's comment."""
    match branch.node:
        case ast.FunctionDef() as function:
            return (ast.get_docstring(function) or "").partition("]")[0]
        case ast.If(body=body) | ast.match_case(body=body) if branch.kind is not Kind.ELSE:
            return " ".join(lines[branch.line : body[0].lineno - 1])
        case _:
            return ""


@cache
def _probed_reference() -> tuple[list[CoveragePoint], set[int], list[Patch]]:
    """Return the points of coverage, a set, and the patches that report their indexes to it."""
    modules = (import_module(f"malachi_model.reference.{chapter}") for chapter in CHAPTERS)
    probed, hit = ProbedModules(modules, points_in, replaces_patches=True), set[int]()
    return probed.points, hit, code_patches(probed.codes(hit))


def bits_in(number: int) -> Iterator[int]:
    """Yield the value of each bit that is set in a number, lowest first."""
    while number:
        lowest = number & -number
        yield lowest
        number -= lowest


class ReferenceCoverage:
    """The branches, rules and pairs of rules of the reference that all runs have reached."""

    def __init__(self) -> None:
        self.branches = _probed_reference()[0]
        self.reached: set[int] = set()
        self.pairs = 0
        """The number of distinct pairs of rules that were reached one after the other.

        A pair (A, B) means that one call of a frontend reached A, and its next call reached B. The
        first must be a call that can change the frontend.
        """
        cited = sorted({one for branch in self.branches for one in branch.rule_ids})
        self._bits = {rule_id: 1 << index for index, rule_id in enumerate(cited)}
        """Maps each rule to one bit, so that a set of rules can be stored as an integer."""
        self._hit: set[int] = set()
        """The indices of the branches that the current call has taken. The probes add to it."""
        self._paths: dict[frozenset[int], int] = {}
        """Maps the set of branches that a call took to the bit set of its rules."""
        self._last: dict[str, int] = {}
        """For each frontend, the bit set of the rules that its last changing call reached."""
        self._after_call: dict[int, int] = {}
        """Maps the set of rules that a call reached to the rules that following calls reached.

        Both sets are stored as bits of an integer.
        """
        self._after_spec_rule = dict.fromkeys(self._bits.values(), 0)
        """For the bit of each rule, the bit set of the rules that a following call reached."""

    @contextmanager
    def measuring(self) -> Iterator[None]:
        """Measure the reference's coverage while the `with` block runs."""
        _, self._hit, patches = _probed_reference()
        self._last.clear()
        try:
            with patched(patches):
                yield
        finally:
            self.begin_call()
            self._hit = set()  # the shared set may next serve another measurement

    def begin_call(self) -> None:
        """Begin to collect the branches that a frontend's next call takes."""
        if self._hit:
            self.reached |= self._hit
            self._hit.clear()

    def end_call(self, node: str, *, is_query: bool) -> None:
        """Mark the end of a frontend's call, and record its branches and rule pairs."""
        path = frozenset(self._hit)
        self._hit.clear()
        if (rule_bits := self._paths.get(path)) is None:
            self.reached |= path
            cited = {one for index in path for one in self.branches[index].rule_ids}
            rule_bits = self._paths[path] = sum(map(self._bits.__getitem__, cited))
        last = self._last.get(node, 0)
        # Count the pairs only if this call reached a rule that is new after such a call.
        known = self._after_call.get(last, 0)
        if rule_bits & ~known:
            self._after_call[last] = known | rule_bits
            for bit in bits_in(last):
                self.pairs += (rule_bits & ~self._after_spec_rule[bit]).bit_count()
                self._after_spec_rule[bit] |= rule_bits
        if not is_query:
            self._last[node] = rule_bits

    def add(self, other: ReferenceCoverage) -> None:
        """Merge the branches and rule pairs that other runs reached into this coverage."""
        self.reached |= other.reached
        for bit, after in other._after_spec_rule.items():
            self.pairs += (after & ~self._after_spec_rule[bit]).bit_count()
            self._after_spec_rule[bit] |= after

    @property
    def rule_ids(self) -> set[str]:
        """The rules that were reached."""
        return {one for index in self.reached for one in self.branches[index].rule_ids}

    @property
    def missed(self) -> list[CoveragePoint]:
        """The branches that were never reached."""
        return sorted(one for index, one in enumerate(self.branches) if index not in self.reached)

    @property
    def missed_rule_ids(self) -> list[str]:
        """The rules that are cited only by branches that were never reached."""
        left = {one for branch in self.missed for one in branch.rule_ids} - self.rule_ids
        return sorted(left, key=lambda one: (one[:3], int(one[4:])))

    @property
    def score(self) -> int:
        """A number that grows with coverage, by which a campaign prefers some seeds to others."""
        return 100 * len(self.reached) + 10 * len(self._paths) + self.pairs // 10
