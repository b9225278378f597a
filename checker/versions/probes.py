"""Makes functions report which of their branches they take. No other module inserts probes.

A *probe* is an inserted call that adds a label to a set. A tool chooses some of the branches that
`branches` lists, and gives each a label. With probes for the call and for both outcomes,

    def fits(size):                    def fits(size):
        return size < 8     becomes        notebook.add("called")
                                           return notebook.decide(size < 8, "fits", "too large")

That costs far less than a tracer, which doubles the time of a search. `insert_probes` changes the
syntax tree, and `reporting_to` then connects the compiled code with a set. `ProbedModules` does
both for modules that are loaded already.

A tool that needs more than a branch, such as by how much a comparison was false, passes values
through an observer of its own: see `insert_observers`.
"""

import ast
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import chain
from operator import attrgetter
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple, TypeVar

from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.rule_loader import codes_in, compile_file, functions_in
from malachi_model.checker.versions.branches import Branch, Kind, branches_in
from malachi_model.checker.versions.definitions import definitions_by_name, is_docstring
from malachi_model.checker.versions.patching import code_patches, patched

Label = str | int
Labels = Mapping[int, Label]
"""The label of each branch that gets a probe, by the number of the branch."""
Value = TypeVar("Value")
_FILE_AND_NAME = attrgetter("co_filename", "co_qualname")
_NOTEBOOK = "replaced by a _Notebook"
_OBSERVER = "_observer"


class Probe(NamedTuple):
    """A probed branch, as a report names it if no run has taken it."""

    name: str
    """Its label."""
    within: str | None
    """The probe that a run has to pass first; None for the call of a function."""
    path: str
    line: int
    function: str
    missing: str
    """What has not happened, if no run has passed it."""
    is_recorded: bool = False
    """Whether it is in the recorded code, which an edit has removed or replaced."""


def probes_for(branches: Sequence[Branch], call: Probe) -> dict[int, Probe]:
    """Return a `Probe` for each of some branches of one function, by the branch's number.

    `branches` begins with the call of the function, and `call` is the probe for that. The other
    probes take their path and function from it, and extend its name by a counter.
    """
    probes = {branches[0].number: call}
    for branch in branches[1:]:
        outer = branch.within
        # Not every branch has a probe, so look for the nearest enclosing branch that has one.
        while outer is not None and outer.number not in probes:
            outer = outer.within
        probes[branch.number] = call._replace(
            name=f"{call.name}:{len(probes)}",
            within=(call if outer is None else probes[outer.number]).name,
            line=branch.line,
            missing=branch.missing,
        )
    return probes


def unexercised(probes: Iterable[Probe], taken: Collection[str]) -> list[Probe]:
    """Return the probes that no run has passed, without those inside another such probe.

    The probes in a function's recorded code are returned only if all of its new code has run, so
    that a report does not name the same gap twice.
    """
    missed = [
        probe
        for probe in probes
        if probe.name not in taken and (probe.within is None or probe.within in taken)
    ]
    with_new_gap = {(probe.path, probe.function) for probe in missed if not probe.is_recorded}
    return [it for it in missed if not (it.is_recorded and (it.path, it.function) in with_new_gap)]


def insert_probes(function: ast.FunctionDef, labels: Labels) -> None:
    """Add a probe to each labelled branch of a function. Its code then needs `reporting_to`."""
    by_node: dict[ast.AST, dict[Kind, Label]] = {}
    for branch in branches_in(function):
        if branch.number in labels:
            by_node.setdefault(branch.node, {})[branch.kind] = labels[branch.number]
    ast.fix_missing_locations(_Inserter(by_node).visit(function))


class _Inserter(ast.NodeTransformer):
    """Rewrites each node that has labels, after the nodes inside it."""

    def __init__(self, labels: Mapping[ast.AST, Mapping[Kind, Label]]) -> None:
        self._labels = labels

    def visit(self, node: ast.AST) -> Any:  # noqa: ANN401 - a node, or a probe and its statement
        """Return what takes the place of a node."""
        self.generic_visit(node)
        labels = self._labels.get(node)
        if labels is None:
            return node
        if isinstance(node, ast.expr):
            return _probed_expression(node, labels)
        if isinstance(node, ast.comprehension):
            # A probe returns None, so this filter lets every element through.
            probe = _call("add", node.iter, labels[Kind.ELEMENT])
            node.ifs.insert(0, ast.UnaryOp(ast.Not(), probe))
            return node
        # Any other branch is taken when a block is entered, so its probe goes first in that block.
        for kind in labels.keys() - {Kind.STATEMENT}:
            block = getattr(node, "orelse" if kind is Kind.ELSE else "body")
            # Behind the docstring, which would otherwise cease to be one.
            at = 1 if kind is Kind.CALL and block and is_docstring(block[0]) else 0
            place = getattr(node, "pattern", node)  # of a `case`, only the pattern has a line
            block.insert(at, _statement(place, labels[kind]))
        if Kind.STATEMENT in labels:
            return [_statement(node, labels[Kind.STATEMENT]), node]
        return node


def _probed_expression(node: ast.expr, labels: Mapping[Kind, Label]) -> ast.expr:
    """Wrap an expression so that it reports its labels, and still has the same value."""
    probed = node
    if Kind.CALLBACK in labels:
        probed = _call("watch", node, probed, labels[Kind.CALLBACK])
    if Kind.TRUE in labels:
        probed = _call("decide", node, probed, labels[Kind.TRUE], labels[Kind.FALSE])
    for kind in labels.keys() - {Kind.CALLBACK, Kind.TRUE, Kind.FALSE}:
        # A probe returns None, so `probe or value` is the value.
        either = ast.BoolOp(ast.Or(), [_call("add", node, labels[kind]), probed])
        probed = ast.copy_location(either, node)
    return probed


class AssertsAsIfs(ast.NodeTransformer):
    """Spells out each `assert`, whose condition otherwise has no branches to probe."""

    def visit_Assert(self, node: ast.Assert) -> ast.If:
        """Return the `if` that does the same."""
        error = ast.Call(ast.Name("AssertionError", ast.Load()), [node.msg] if node.msg else [], [])
        check = ast.If(ast.UnaryOp(ast.Not(), node.test), [ast.Raise(error)], [])
        return ast.fix_missing_locations(ast.copy_location(check, node))


def insert_observers(
    function: ast.FunctionDef, name: str, observed: Mapping[ast.expr, Sequence[tuple[str, str]]]
) -> None:
    """Pass the values of some expressions through an observer. The code then needs `observed_by`.

    Each call of the function gets an observer of its own. For each pair `(method, label)` of an
    expression, the expression becomes `observer.method(label, expression)`.

    `name` identifies the function to the code that creates the observers.
    """
    _Observing(observed).visit(function)
    arguments = ast.Call(ast.Name("locals", ast.Load()), [], [])
    # The function now begins with `_observer = begin(name, locals())`. Here `begin` is the function
    # that `observed_by` will put in the place of the notebook.
    begin = _call("__call__", function, name, arguments)
    function.body.insert(0, ast.Assign([ast.Name(_OBSERVER, ast.Store())], begin))
    ast.fix_missing_locations(function)


class _Observing(ast.NodeTransformer):
    """Wraps each observed expression, after the expressions inside it."""

    def __init__(self, observed: Mapping[ast.expr, Sequence[tuple[str, str]]]) -> None:
        self._observed = observed

    def visit(self, node: ast.AST) -> ast.AST:
        """Return what takes the place of a node."""
        self.generic_visit(node)
        if not isinstance(node, ast.expr):
            return node
        wrapped = node
        for method, label in self._observed.get(node, ()):
            function = ast.Attribute(ast.Name(_OBSERVER, ast.Load()), method, ast.Load())
            wrapped = ast.Call(function, [ast.Constant(label), wrapped], [])
        return ast.copy_location(wrapped, node)


def _statement(place: ast.AST, label: Label) -> ast.stmt:
    """Return a statement that reports a label, at the line of `place`."""
    return ast.copy_location(ast.Expr(_call("add", place, label)), place)


def _call(method: str, place: ast.AST, *arguments: ast.expr | Label) -> ast.expr:
    """Return the call `notebook.method(*arguments)`, in which a label becomes a constant.

    The notebook is still a placeholder string, which `_with_notebook` replaces after compilation.
    The call gets the line of `place`, so that tracebacks stay right.
    """
    function = ast.Attribute(ast.Constant(_NOTEBOOK), method, ast.Load())
    values = [it if isinstance(it, ast.expr) else ast.Constant(it) for it in arguments]
    return ast.copy_location(ast.Call(function, values, []), place)


class _Notebook:
    """The object whose methods the probes call, to add their labels to a set.

    It becomes a constant of the probed code. The set itself cannot, because it is not hashable.
    """

    __slots__ = ("add",)

    def __init__(self, taken: set[Any]) -> None:
        self.add = taken.add

    def decide(self, value: Value, if_true: Label, if_false: Label) -> Value:
        """Note the outcome of a condition, and return its value."""
        self.add(if_true if value else if_false)
        return value

    def watch(self, function: Callable[..., object] | None, label: Label) -> object:
        """Return a function that notes its call, and otherwise does what `function` does."""
        # As in `sorted(some, key=None)`. Nothing can ever be called, so count the branch as taken.
        if function is None:
            self.add(label)
            return None

        def watched(*arguments: object) -> object:
            self.add(label)
            return function(*arguments)

        return watched


def reporting_to(taken: set[Any], code: CodeType) -> CodeType:
    """Return a copy of some code whose probes add their labels to `taken`."""
    return _with_notebook(_Notebook(taken), code)


def observed_by(begin: Callable[[str, Mapping[str, object]], object], code: CodeType) -> CodeType:
    """Return a copy of some code in which `begin(name, arguments)` gives each call its observer."""
    return _with_notebook(begin, code)


def _with_notebook(notebook: object, code: CodeType) -> CodeType:
    """Return a copy of some code in which `notebook` replaces the placeholder `_NOTEBOOK`.

    The probes are compiled as method calls on that placeholder string, also in nested functions. A
    global name instead would change the hash of the module, and so the keys of cached verdicts.
    """

    def filled(constant: object) -> object:
        if isinstance(constant, CodeType):
            return constant.replace(co_consts=tuple(map(filled, constant.co_consts)))
        return notebook if isinstance(constant, str) and constant == _NOTEBOOK else constant

    return code.replace(co_consts=tuple(map(filled, code.co_consts)))


class ProbedModules[Point]:
    """Some loaded modules, compiled again with probes at the branches that a tool has chosen."""

    def __init__(
        self,
        modules: Iterable[ModuleType],
        choose: Callable[[Probe, ast.FunctionDef], Mapping[int, Point]],
        *,
        replaces_patches: bool = False,
    ) -> None:
        """`choose` gets the probe for a function's call, and its definition.

        It returns a *point* for each chosen branch, by the branch's number. A `Probe` reports its
        name, and any other point its index in `points`. A function that no longer runs what its
        file says, as after a patch, gets probes only with `replaces_patches`.
        """
        self.points: list[Point] = []
        self._modules, self._replaces_patches = list(modules), replaces_patches
        self._plain: dict[tuple[str, str], CodeType] = {}
        self._probed: dict[tuple[str, str], CodeType] = {}
        for module in self._modules:
            file = str(module.__file__)
            tree, path = ast.parse(Path(file).read_bytes()), path_in_model(file) or file
            self._plain |= _compiled(tree, file)
            chosen = set()
            for name, definition in definitions_by_name(tree).items():
                if isinstance(node := definition.node, ast.FunctionDef):
                    full_name = f"{module.__name__}.{name}"
                    call = Probe(full_name, None, path, node.lineno, name, "never called")
                    if points := choose(call, node):
                        insert_probes(node, {at: self._add(it) for at, it in points.items()})
                        chosen.add((file, name))
            self._probed |= {key: it for key, it in _compiled(tree, file).items() if key in chosen}

    def _add(self, point: Point) -> Label:
        self.points.append(point)
        return point.name if isinstance(point, Probe) else len(self.points) - 1

    def functions(self) -> Iterator[FunctionType]:
        """Yield the loaded functions that may get probes."""
        for function in chain.from_iterable(map(functions_in, self._modules)):
            code = function.__code__
            if self._replaces_patches or self._plain.get(_FILE_AND_NAME(code)) == code:
                yield function

    def codes(self, taken: set[Any]) -> dict[FunctionType, CodeType]:
        """Return the code that reports to `taken`, for each function that has probes."""
        return {
            function: reporting_to(taken, code)
            for function in self.functions()
            if (code := self._probed.get(_FILE_AND_NAME(function.__code__)))
        }

    @contextmanager
    def measuring(self) -> Iterator[set[Any]]:
        """Within the block, the probes report to the yielded set."""
        taken: set[Any] = set()
        with patched(code_patches(self.codes(taken))):
            yield taken


def _compiled(tree: ast.Module, file: str) -> dict[tuple[str, str], CodeType]:
    """Return the code of all that is defined in a module, by file and qualified name."""
    return {_FILE_AND_NAME(it): it for it in codes_in(compile_file(tree, file))}
