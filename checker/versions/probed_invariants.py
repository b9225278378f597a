"""Puts probes on the `last_conditions` of a user's invariants, and reads what they have noted.

An invariant may be any callable. The probes go into the function that is written in the user's
file, below any decorator or `partial`, and into the helpers whose results it uses.
"""

import ast
import linecache
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial, wraps
from inspect import getclosurevars, ismethod, unwrap
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any, NamedTuple

from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.rule_loader import codes_in, compile_file
from malachi_model.checker.support.verdicts import Item, Passed, Untested
from malachi_model.checker.versions.branches import Kind, branches_in
from malachi_model.checker.versions.data_flow import DataFlow, Way
from malachi_model.checker.versions.evidence import Evidence, note
from malachi_model.checker.versions.last_conditions import Failures, Function
from malachi_model.checker.versions.probes import AssertsAsIfs, insert_probes, reporting_to

UNIT = "own-invariant check"
_PASSED: set[str] = set()
"""The probes that the running invariant has passed. Several invariants may share a helper."""


class Failure(NamedTuple):
    """One way in which an invariant can fail."""

    labels: tuple[str, ...]
    """Those of the probes on its last conditions. Without any, a call is enough."""
    missing: str
    """What a verdict says if none has reported."""
    inputs: Sequence[Sequence[Failure]] = ()
    """For each value that those conditions read, the ways in which it can come about."""


def noting_calls(name: str, invariant: Callable[..., Any]) -> Callable[..., Any]:
    """Return an invariant that has this name, and notes its calls and the probes that it passes."""

    @wraps(invariant)
    def noting(*values: object) -> object:
        _PASSED.clear()
        result = invariant(*values)
        note(name)
        while _PASSED:
            note(f"{name} {_PASSED.pop()}")
        return result

    noting.__name__ = name
    if isinstance(invariant, partial):
        noting.__doc__ = invariant.func.__doc__
    return noting


def items_of_invariant(
    name: str, failures: list[Failure] | None, evidence: Evidence, *, is_optional: bool
) -> Iterator[Item]:
    """Yield how often an invariant could have failed, and a line that it has never got to."""
    untested = partial(Untested, kind="not exercised", is_optional=is_optional)
    if failures is None:
        if evidence[name]:
            yield untested(f"whether {name} applied", "its source cannot be read", is_optional=True)
        else:
            yield untested(name, "it was never called")
        return
    count, missed = _reached(name, failures, evidence)
    if count:
        yield Passed(name, count, UNIT)
        yield from (untested(f"part of {name}", missing, is_optional=True) for missing in missed)
    else:
        yield untested(name, missed[0] if missed else "it has no `return` that can fail")


def _reached(name: str, ways: Sequence[Failure], evidence: Evidence) -> tuple[int, list[str]]:
    """Return how often the most tested of some ways was evaluated, and what never was."""
    most, missed = 0, []
    for labels, missing, inputs in ways:
        count = max((evidence[f"{name} {label}"] for label in labels), default=evidence[name])
        if not count:
            missed.append(missing)
            continue
        # The input that was tested least comes first, because a verdict may name only one line.
        for fed, lines in sorted(_reached(name, it, evidence) for it in inputs):
            count = min(count, fed)
            missed += lines
        most = max(most, count)
    return most, list(dict.fromkeys(missed))


def written_function(given: Any) -> FunctionType | None:  # noqa: ANN401 - any callable
    """Return the Python function that does the work of a callable, if there is one."""
    given = unwrap(given)
    if isinstance(given, partial):
        return written_function(given.func)
    if ismethod(given):
        return written_function(given.__func__)
    if callable(given) and not isinstance(given, FunctionType):
        given = type(given).__call__
    return given if isinstance(given, FunctionType) else None


def _can_feed(given: object, file: str) -> bool:
    """Whether to probe a function whose result an invariant in `file` reads."""
    helper = written_function(given)
    if helper is None or hasattr(given, "cache_info"):
        return False  # A result from a cache passes no probe.
    # In another file of the model it may be a rule, whose code has to stay as it is.
    return helper.__code__.co_filename == file or not path_in_model(helper.__code__.co_filename)


def _calls_in(function: Function) -> Iterator[ast.expr]:
    """Yield the calls that a function makes for their effect, or for a result that it drops."""
    for node in ast.walk(function):
        if isinstance(node, ast.Expr | ast.Assign) and isinstance(node.value, ast.Call):
            yield node.value


class _Source:
    """A file with invariants or their helpers, and the probes that it is to get."""

    def __init__(self, file: str) -> None:
        linecache.checkcache(file)
        self._file = file
        self._tree = ast.parse("".join(linecache.getlines(file)))
        self._plain = self._compile()
        AssertsAsIfs().visit(self._tree)
        self.functions: set[FunctionType] = set()
        self.parents = {
            child: node for node in ast.walk(self._tree) for child in ast.iter_child_nodes(node)
        }
        # As the body of one function, the file has branches in its lambdas and closures too.
        whole = ast.parse("def file(): pass").body[0]
        assert isinstance(whole, ast.FunctionDef)
        whole.body = self._tree.body
        self._whole = whole
        self._branches: dict[ast.AST, list[int]] = {}
        """For a node, the numbers of the branches of which one is taken whenever it runs."""
        for branch in branches_in(whole):
            if isinstance(branch.node, ast.expr) or branch.kind is Kind.STATEMENT:
                self._branches.setdefault(branch.node, []).append(branch.number)
        self._labels: dict[int, str] = {}

    def _compile(self) -> list[CodeType]:
        return list(codes_in(compile_file(self._tree, self._file)))

    def definition_of(self, code: CodeType) -> Function | None:
        """Return the syntax of some code, or None if the file does not say what that code does."""
        if code not in self._plain:
            return None
        starts = {(line, column) for line, _, column, _ in code.co_positions()}
        for node in self.parents:
            if isinstance(node, ast.FunctionDef) and node.name == code.co_name:
                if code.co_firstlineno in {node.lineno, *(it.lineno for it in node.decorator_list)}:
                    return node
            elif isinstance(node, ast.Lambda) and code.co_name == "<lambda>":
                # A line may have several lambdas.
                parts = (part for part in ast.walk(node.body) if isinstance(part, ast.expr))
                if any((part.lineno, part.col_offset) in starts for part in parts):
                    return node
        return None

    def probe(self, condition: ast.AST) -> str:
        """Plan a probe that reports when a condition is evaluated, and return its label."""
        while condition not in self._branches:
            condition = self.parents[condition]
        numbers = self._branches[condition]
        label = f"{Path(self._file).name}:{numbers[0]}"
        self._labels |= dict.fromkeys(numbers, label)
        return label

    def missing(self, condition: ast.AST) -> str:
        """Say that a condition was never evaluated, and where it is."""
        assert isinstance(condition, ast.expr | ast.stmt)
        code, _, _ = ast.unparse(condition).partition("\n")
        place = f"{path_in_model(self._file) or self._file}:{condition.lineno}"
        said = f"{place}: `{code}` was never evaluated"
        match self.parents[condition]:
            case ast.BoolOp(ast.Or(), [first, *_]) if first is not condition:
                return f"{said}, and counts as the claim: if another side of `or` is, put that last"
            case _:
                return said

    def probed_codes(self) -> Iterator[tuple[FunctionType, CodeType]]:
        """Insert the planned probes, and yield the new code of each of `functions`."""
        insert_probes(self._whole, self._labels)
        probed = self._compile()
        for function in self.functions:
            yield function, reporting_to(_PASSED, probed[self._plain.index(function.__code__)])


class ProbedInvariants:
    """The ways in which some invariants can fail, and the code that reports how near they came."""

    def __init__(self, invariants: Mapping[str, Callable[..., Any]]) -> None:
        self._sources: dict[str, _Source] = {}
        self._analysed: dict[FunctionType, Failures] = {}
        self.failures: dict[str, list[Failure] | None] = {}
        """By the invariant's name. It is None if the source cannot be read."""
        for name, invariant in invariants.items():
            found = self._conditions_in(written_function(invariant), callers=())
            self.failures[name] = None if found is None else list(map(self._probe, found.found))
        self.codes = dict(it for source in self._sources.values() for it in source.probed_codes())
        """The code that the user's functions have to run."""

    def _conditions_in(
        self, function: FunctionType | None, callers: tuple[FunctionType, ...]
    ) -> Failures | None:
        if function is None or function in callers:
            return None
        file = function.__code__.co_filename
        if callers and Path(file).parent != Path(callers[0].__code__.co_filename).parent:
            return None  # It is no helper of the user's.
        if function in self._analysed:
            return self._analysed[function]
        try:
            source = self._sources[file] = self._sources.get(file) or _Source(file)
            names = {**function.__globals__, **getclosurevars(function).nonlocals}
        except SyntaxError, ValueError:
            return None
        if (definition := source.definition_of(function.__code__)) is None:
            return None
        source.functions.add(function)

        def of_helper(callee: ast.expr) -> Failures | None:
            helper = written_function(names.get(ast.unparse(callee)))
            return self._conditions_in(helper, (*callers, function))

        def flow_of_helper(callee: ast.expr) -> DataFlow | None:
            is_followed = _can_feed(names.get(ast.unparse(callee)), file)
            analysed = of_helper(callee) if is_followed else None
            return analysed.flow if analysed else None

        failures = self._analysed[function] = Failures(definition, of_helper, flow_of_helper)
        # A replacement that looks at the original's result has evaluated the original's conditions.
        variables = (node for node in ast.walk(definition) if isinstance(node, ast.Name))
        looks = [node for node in variables if node.id == "built_in"]
        if failures.found and looks:
            failures.found.append(Way(looks))
        if not (failures.found or callers):
            # Its source shows no failure, but whatever it calls may raise. So observe the calls.
            failures.found += (Way([call]) for call in _calls_in(definition))
        return failures

    def _probe(self, way: Way) -> Failure:
        labels, missing = [], "it was never called"
        for condition in way.conditions:
            source = next(it for it in self._sources.values() if condition in it.parents)
            labels.append(source.probe(condition))
            missing = source.missing(condition)
        inputs = tuple(tuple(map(self._probe, ways)) for ways in way.inputs)
        return Failure(tuple(labels), missing, inputs)
