"""Tries the other side of a guard that both versions have, and that always went the same way.

Suppose that a loop with `if record.offset is not None` becomes a comprehension with the same
filter. No stored record lacks an offset, so the condition is never false, before or after the edit.
But the edit may have moved it to where it guards something else. So we *turn* it: both versions run
as if it were false for one record. They have to give the same result, and the edited one must not
use that record's offset in a new way, since the real offset would be None.

Code is compared by its *shape*, which leaves out the names of local variables.
"""

import ast
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from malachi_model.checker.versions.branches import OUTCOMES, Kind, branches_in
from malachi_model.checker.versions.definitions import form_of
from malachi_model.checker.versions.probes import Probe
from malachi_model.checker.versions.rule_copies import RuleCopy

Run = Callable[[], bool | None]
"""Calls both versions on one input, and says whether they agree; None if it cannot tell."""
Values = tuple[object, ...]

GUARD, USE = "__guard__", "__use__"
MOST_TURNS = 4
"""For how many of its values a guard is turned in one input, one value at a time."""


class _Guard(NamedTuple):
    shape: str
    variables: list[str]
    subjects: set[str]
    """The shapes of the values that it tests, such as that of `record.offset`."""


class _Use(NamedTuple):
    """A place that reads a local variable or one of its fields."""

    subject: str
    context: str
    """The shape of the code around it."""
    guards: set[str]
    """The shapes of the conditions that it is part of."""
    variable: str
    is_recorded: bool


class SharedGuards:
    """The conditions in both versions of the edited functions."""

    def __init__(self, taken: set[str]) -> None:
        """`taken` is the set to which the probes report."""
        self._taken = taken
        self._probes: dict[tuple[Kind, str], list[Probe]] = defaultdict(list)
        self._guards: dict[ast.AST, _Guard] = {}
        self._uses: dict[ast.AST, _Use] = {}
        self._shape: str | None = None
        """The guard that is being tried."""
        self._turned: Values | None = None
        self._met: list[Values] = []
        self._used: list[tuple[_Use, object]] = []

    def add(self, function: ast.FunctionDef, probes: Mapping[int, Probe]) -> None:
        """Take note of one version of an edited function, before its probes are inserted."""
        local = _bound_in(function)
        around: dict[ast.AST, set[str]] = defaultdict(set)
        for branch in branches_in(function):
            node, shape = branch.node, _shape_of(branch.node, local)
            if branch.number in probes:
                self._probes[branch.kind, shape].append(probes[branch.number])
            if branch.kind is Kind.TRUE:
                self._guards[node] = _guard_at(node, local)
                for part in ast.walk(node):
                    around[part].add(shape)
        for parent in (node for statement in function.body for node in ast.walk(statement)):
            for node in ast.iter_child_nodes(parent):
                if (name := _variable_of(node)) in local:
                    shapes = _shape_of(node, local), _shape_of(parent, local)
                    self._uses[node] = _Use(*shapes, around[node], name, probes[0].is_recorded)

    def attach(self, *copies: RuleCopy) -> None:
        """Rewrite the copies, none of whose modules may be loaded yet, so that guards can turn."""
        shared = {shape for kind, shape in self._twins(()) if kind in OUTCOMES}
        guards = {node: it for node, it in self._guards.items() if it.shape in shared}
        subjects = {subject for guard in guards.values() for subject in guard.subjects}
        uses = {node: it for node, it in self._uses.items() if it.subject in subjects}
        numbered = list(uses.values())

        def note_use(number: int, value: object, owner: object) -> object:
            if self._turned is not None:
                self._used.append((numbered[number], owner))
            return value

        if not guards:
            return
        wrapper = _Wrapper(guards, uses)
        for copy in copies:
            copy.define(GUARD, self._decide)
            copy.define(USE, note_use)
            for tree in copy.trees.values():
                wrapper.visit(tree)

    def _decide(self, shape: str, outcome: object, *values: object) -> object:
        if shape != self._shape:
            return outcome
        if values not in self._met:
            self._met.append(values)
        return not outcome if values == self._turned else outcome

    def _twins(self, taken: Collection[str]) -> dict[tuple[Kind, str], set[str]]:
        """Return the labels of the branches that both versions have, and neither has taken."""
        untaken = {
            key: [probe for probe in probes if probe.name not in taken]
            for key, probes in self._probes.items()
        }
        return {
            key: {probe.name for probe in probes}
            for key, probes in untaken.items()
            if {probe.is_recorded for probe in probes} == {True, False}
        }

    def confirmed(self, taken: Collection[str], runs: Sequence[Run]) -> set[str]:
        """Return the untaken branches in which both versions agree once a guard is turned.

        New code behind such a guard is not among them, since it has not met its real arguments.
        """
        twins, passed = self._twins(taken), set[str]()
        for shape in dict.fromkeys(shape for kind, shape in twins if kind in OUTCOMES):
            self._shape = shape
            passed |= self._passed_if_all_agree(runs)
            self._shape = self._turned = None
        return passed & set().union(*twins.values())

    def _passed_if_all_agree(self, runs: Sequence[Run]) -> set[str]:
        passed = set[str]()
        for run in runs:
            self._turned, self._met = None, []
            run()
            for values in self._met[:MOST_TURNS]:
                self._turned, self._used = values, []
                self._taken.clear()
                if (do_agree := run()) is None:
                    continue
                if not do_agree or self._has_new_use(values):
                    return set()
                passed |= self._taken
        return passed

    def _has_new_use(self, turned: Values) -> bool:
        """Whether only the edited version has used a value that the guard was to keep away."""
        subjects = next(it.subjects for it in self._guards.values() if it.shape == self._shape)
        before, after = set[str](), set[str]()
        for use, owner in self._used:
            if use.subject in subjects and self._shape not in use.guards and owner in turned:
                (before if use.is_recorded else after).add(use.context)
        return not after <= before


class _Wrapper(ast.NodeTransformer):
    """Passes the outcome of each guard, and each use of what it tests, through a function."""

    def __init__(self, guards: Mapping[ast.AST, _Guard], uses: Mapping[ast.AST, _Use]) -> None:
        self._guards, self._uses = guards, uses
        self._numbers = {node: number for number, node in enumerate(uses)}

    def visit(self, node: ast.AST) -> ast.AST:
        """Return what takes the place of a node."""
        wrapped = self.generic_visit(node)
        if (use := self._uses.get(node)) is not None:
            wrapped = _call(USE, self._numbers[node], wrapped, [use.variable])
        if (guard := self._guards.get(node)) is not None:
            wrapped = _call(GUARD, guard.shape, wrapped, guard.variables)
        return wrapped


def _call(function: str, key: int | str, node: ast.AST, variables: Sequence[str]) -> ast.AST:
    assert isinstance(node, ast.expr), "guards and uses are expressions"
    arguments = [ast.Constant(key), node, *(ast.Name(name, ast.Load()) for name in variables)]
    return ast.copy_location(ast.Call(ast.Name(function, ast.Load()), arguments, []), node)


def _guard_at(condition: ast.AST, local: set[str]) -> _Guard:
    outer = local - _bound_in(condition)
    tested = [node for node in _whole_values_in(condition) if _variable_of(node) in outer]
    variables = list(dict.fromkeys(map(_variable_of, tested)))
    subjects = {_shape_of(node, local) for node in tested}
    return _Guard(_shape_of(condition, local), variables, subjects)


def _whole_values_in(node: ast.AST) -> Iterator[ast.AST]:
    """Yield each variable that some code reads, or the field of it that it reads."""
    if _variable_of(node):
        yield node
        return
    for child in ast.iter_child_nodes(node):
        yield from _whole_values_in(child)


def _variable_of(node: ast.AST) -> str:
    """Return `a` for an expression that reads `a` or `a.b.c`, and "" for any other code."""
    match node:
        case ast.Name(name, ast.Load()):
            return name
        case ast.Attribute(owner, _, ast.Load()):
            return _variable_of(owner)
        case _:
            return ""


def _bound_in(code: ast.AST) -> set[str]:
    """Return the parameters and the variables that some code assigns."""
    names = set()
    for node in ast.walk(code):
        match node:
            case ast.arg(name) | ast.Name(name, ast.Store()) | ast.MatchAs(_, str(name)):
                names.add(name)
            case _:
                pass
    return names


def _shape_of(code: ast.AST, local: Collection[str]) -> str:
    """Return the form of some code, with its local variables numbered as they appear."""
    numbers: dict[str, int] = {}

    def numbered(found: re.Match[str]) -> str:
        return f"#{numbers.setdefault(found[1], len(numbers))}" if found[1] in local else found[0]

    return re.sub(r"\bid='(\w+)'", numbered, form_of(code))
