"""Says what a user's Python file offers: its public functions, its lists, and what it only uses."""

import ast
import linecache
import sys
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from functools import cached_property, lru_cache, wraps
from inspect import Parameter, Signature, getclosurevars
from types import ModuleType
from typing import Any

from malachi_model.checker.support.checkouts import PROGRAM_FOLDERS, path_in_model
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.signatures import signature
from malachi_model.checker.support.values import values_in
from malachi_model.checker.versions.probed_invariants import written_function
from malachi_model.reference.machine import actions, invariants

Function = Callable[..., Any]

OURS = tuple(f"malachi_model.{it}." for it in (*PROGRAM_FOLDERS, "reference", "spec.laws"))
OF_STATE = ("state",)
"""The parameters of an invariant or a condition."""
OF_STEP = ("before", "after")
"""Those of an action property, which gets the states around a step."""
CHECKS: tuple[tuple[str, ...], ...] = (OF_STATE, OF_STEP)
OF_LIBRARIES = ("logging", "typing", "malachi_model.", "enum")
"""The objects of these modules are no lists of the user's, whatever they hold."""
_VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


class UserSource:
    """A module that a user has written."""

    def __init__(self, module: ModuleType) -> None:
        self.module = module
        self.path = str(module.__file__)

    @cached_property
    def used(self) -> set[str]:
        """The names that its code reads. To put a function into a list is no such use."""
        statements = (it for it in syntax_of(self.module).body if not _only_lists(it))
        nodes = (node for statement in statements for node in ast.walk(statement))
        return {it.id for it in nodes if isinstance(it, ast.Name) and isinstance(it.ctx, ast.Load)}

    @cached_property
    def functions(self) -> dict[str, Function]:
        """Its public functions, and those that it imports from other code than ours."""
        public = (pair for pair in vars(self.module).items() if not pair[0].startswith("_"))
        return {name: value for name, value in public if self.is_users(value)}

    def is_exported(self, name: str) -> bool:
        """Return whether `__all__` has a name, if the file has that list."""
        return name in vars(self.module).get("__all__", [name])

    def is_set(self, name: str) -> bool:
        """Return whether the file itself assigns True to a name, and does not just import it."""
        nodes = ast.walk(syntax_of(self.module))
        stored = {it.id for it in nodes if isinstance(it, ast.Name) and type(it.ctx) is ast.Store}
        return name in stored and vars(self.module).get(name) is True

    def is_users(self, value: object) -> bool:
        """Return whether a value is a function, and neither ours nor Python's."""
        home = _home_of(value)
        is_foreign = home.startswith(OURS) or home.partition(".")[0] in sys.stdlib_module_names
        return home == self.module.__name__ or (bool(home) and not is_foreign)

    def is_written_here(self, value: object) -> bool:
        """Return whether a function is this file's own, and no import."""
        return _home_of(value) == self.module.__name__

    def collections(self) -> Iterator[tuple[str, dict[str, Function]]]:
        """Yield each unused list, class or module that holds checks, with those by their names."""
        for name, value in vars(self.module).items():
            if name.startswith("_") or name in self.used:
                continue
            members = {key: it for key, it in _members_of(name, value) if self.is_users(it)}
            if checks := {key: it for key, it in members.items() if parameters_of(it) in CHECKS}:
                yield name, checks

    def containers(self) -> Iterator[tuple[str, list[Function]]]:
        """Yield each unused value that holds functions at any depth, with the user's among them."""
        checks = dict(self.collections())
        for name, value in vars(self.module).items():
            if isinstance(value, ModuleType | type):
                if name in checks:
                    yield name, [*checks[name].values()]
            elif not (name.startswith("_") or name in self.used or callable(value)):
                is_imported = any(vars(it).get(name) is value for it in (actions, invariants))
                if not is_imported and (found := list(_functions_inside(value, set()))):
                    yield name, [*filter(self.is_users, found)]

    def named(self, listing: str, functions: object) -> Iterator[tuple[str, Function]]:
        """Yield the functions of a list with the names that reports give them."""
        if not isinstance(functions, list | tuple | set | frozenset | Mapping):
            raise RuleError(f"{listing} is no list: write {listing} = [...]", self.path)
        is_ordered = not isinstance(functions, set | frozenset)
        members = list(functions) if is_ordered else sorted(functions, key=self._name_of)
        names = [self._name_of(member) for member in members]
        for number, (name, member) in enumerate(zip(names, members, strict=True), 1):
            if not callable(member):
                raise RuleError(f"{listing} has {member!r}, which is no function", self.path)
            # A factory gives all its functions one name, and a lambda has none.
            is_shared = any(
                it == name and other is not member for it, other in zip(names, members, strict=True)
            )
            yield f"{listing}_{number}" if is_shared or not name.isidentifier() else name, member

    def _name_of(self, function: object) -> str:
        bound = (name for name, value in vars(self.module).items() if value is function)
        return next(bound, "") or str(getattr(_innermost(function), "__name__", ""))


def _only_lists(statement: ast.stmt) -> bool:
    """Whether a statement only lists names, or runs only if the file is a program."""
    match statement:
        case ast.Assign(value=value) | ast.AnnAssign(value=ast.expr() as value):
            return not any(
                isinstance(it, ast.Call | ast.Lambda) for it in ast.walk(value)
            ) and not isinstance(value, ast.Name)
        case ast.If(ast.Compare(ast.Name("__name__"))):
            return True
        case _:
            return False


def _functions_inside(value: object, seen: set[int]) -> Iterator[Function]:
    if callable(value) or isinstance(value, ModuleType):
        yield from [value] if callable(value) and not isinstance(value, type) else []
    elif id(value) not in seen and not type(value).__module__.startswith(OF_LIBRARIES):
        seen.add(id(value))
        members = value if isinstance(value, deque) else values_in(value)
        for member in (*members, *getattr(value, "__dict__", {}).values()):
            yield from _functions_inside(member, seen)


def _members_of(name: str, value: object) -> Iterator[tuple[str, Any]]:
    if isinstance(value, ModuleType | type):
        public = (key for key in vars(value) if not key.startswith("_"))
        yield from ((f"{name}.{key}", getattr(value, key, None)) for key in public)
    elif isinstance(value, Mapping):
        yield from ((f"{name}[{key!r}]", member) for key, member in value.items())
    elif isinstance(value, list | tuple | set | frozenset):
        yield from ((f"{name}[{at}]", member) for at, member in enumerate(value))


def _innermost(function: object) -> Any:  # noqa: ANN401 - a function, or None
    """Return the function as its author wrote it, even below a decorator that lacks `wraps`."""
    written = (
        None if isinstance(function, type) or not callable(function) else written_function(function)
    )
    if written is None or not _takes_anything(signature(written)):
        return written
    inner = [it for it in getclosurevars(written).nonlocals.values() if _innermost(it)]
    return _innermost(inner[0]) if len(inner) == 1 else written


def _takes_anything(declared: Signature) -> bool:
    kinds = {parameter.kind for parameter in declared.parameters.values()}
    return bool(kinds) and kinds.issubset(_VARIADIC)


def _home_of(value: object) -> str:
    return str(getattr(_innermost(value), "__module__", ""))


def _signature_of(function: Function) -> Signature:
    declared = signature(function)
    return signature(_innermost(function) or function) if _takes_anything(declared) else declared


def parameters_of(function: Function) -> tuple[str, ...]:
    """Return the names of the parameters that a caller has to fill, without any leading _."""
    parameters = _signature_of(function).parameters.values()
    return tuple(
        it.name.lstrip("_")
        for it in parameters
        if it.default is it.empty and it.kind is not Parameter.VAR_KEYWORD
    )


def plain_check(name: str, function: Function) -> Function:
    """Return a check that has this name and takes states by position, however it is written."""
    while hasattr(function, "cache_info"):  # a state has no hash, and the search is a cache itself
        function = function.__wrapped__  # type: ignore[attr-defined] # each cache has it
    declared = _signature_of(function).parameters.values()
    required = [it for it in declared if it.default is it.empty and it.kind not in _VARIADIC]

    @wraps(function)
    def check(*states: object) -> object:
        if any(it.kind is Parameter.KEYWORD_ONLY for it in required):
            return function(**{it.name: state for it, state in zip(required, states, strict=True)})
        return function(*states)

    positional = [it.replace(kind=Parameter.POSITIONAL_OR_KEYWORD) for it in required]
    vars(check)["__signature__"] = Signature(positional)
    check.__name__, check.__doc__ = name, getattr(_innermost(function), "__doc__", None)
    return check


def syntax_of(module: ModuleType) -> ast.Module:
    """Return the syntax tree of a module's file."""
    file = getattr(module, "__file__", "")
    linecache.checkcache(file)
    return _parsed("".join(linecache.getlines(file)))


@lru_cache
def _parsed(text: str) -> ast.Module:
    return ast.parse(text)


def refuse_namesakes(module: ModuleType, name: str) -> None:
    """Raise RuleError if a module binds a name twice, so that Python has kept only the second."""
    lines = {
        ast.dump(statement): statement.lineno
        for statement in syntax_of(module).body
        if name in _names_bound_by(statement)
    }
    if len(lines) > 1:
        first, second, *_ = lines.values()
        said = f"{name} hides the invariant of that name in line {first}: rename one"
        raise RuleError(said, path_in_model(str(module.__file__)) or module.__file__, second)


def _names_bound_by(statement: ast.stmt) -> Iterator[str]:
    match statement:
        case ast.FunctionDef(name):
            yield name
        case ast.ImportFrom(str(source)) if f"{source}.".startswith(OURS):
            return  # A replacement may hide its original.
        case ast.ImportFrom(str(source), [ast.alias("*")]) if source in sys.modules:
            yield from vars(sys.modules[source])
        case ast.ImportFrom(names=aliases):
            yield from (alias.asname or alias.name for alias in aliases)
        case ast.Assign([ast.Name(name)], value):
            # In `mine = cache(mine)`, the first one lives on.
            if not any(isinstance(it, ast.Name) and it.id == name for it in ast.walk(value)):
                yield name
        case _:
            return
