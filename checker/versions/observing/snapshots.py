"""Notices that a variable outside the state has changed.

A snapshot follows all that some code can reach: globals, closures, defaults, attributes of classes
and functions, and whatever those contain. For each object that can change, it keeps what that holds
now. To compare is then a test of identity, which costs some microseconds for a whole file.

Some objects do not show what they hold, such as a stream or a database. A snapshot lists those as
*opaque*, and the observer refuses their use.
"""

import ast
import gc
import linecache
import sys
import sysconfig
import types
from _thread import LockType, RLock
from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import is_dataclass
from enum import Enum
from functools import cache, cached_property, partial
from inspect import getattr_static
from io import IOBase
from operator import is_, length_hint
from types import (
    BuiltinFunctionType,
    CellType,
    FunctionType,
    MethodType,
    ModuleType,
    NoneType,
    WrapperDescriptorType,
)
from typing import Any, NamedTuple

from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.rule_loader import codes_in
from malachi_model.spec.maps import Map

LIBRARIES = tuple(sysconfig.get_path(it) for it in ("stdlib", "purelib", "platlib"))
ATOMS = (NoneType, int, float, str, bytes, range, Enum)
CONTAINERS = (dict, list, set, deque)
KEPT_BY_PYTHON = frozenset({"_abc_impl", "_value2member_map_", "_member_map_"})
UNREAD = ("logging", "typing", "dataclasses", "malachi_model.checker", "unittest.case")
"""The modules whose objects keep nothing on which a result could depend."""
SHOWN = frozenset({"builtins", "itertools", "_contextvars", "_struct", "_thread"})
"""The modules whose objects cannot be pickled, although `_contents` sees all that can change."""
LAZY_IMPORT = getattr(types, "LazyImportType", None)  # since Python 3.15
CACHE = type(cache(int))
REMEDY = "make it a field of State, or use `functools.cache` if it only saves work"
MISSING = object()


class HiddenStateError(RuleError):
    """Some code has changed a variable outside the state."""


class Variable(NamedTuple):
    """The name by which code reaches a value."""

    kind: str
    name: str
    file: str


class Holder(NamedTuple):
    """An object that can change."""

    variable: Variable
    read: Callable[[], list[Any]]
    held: list[Any]
    owner: object = None
    """If it is a namespace, the module, class, function or instance that has it."""


def is_users(names: Mapping[str, Any]) -> bool:
    """Return whether the module with these globals is neither ours nor a library's."""
    package = str(names.get("__name__")).partition(".")[0]
    if package == "malachi_model" or package in sys.stdlib_module_names:
        return False
    return package == "malachi_own" or not str(names.get("__file__")).startswith(LIBRARIES)


class Snapshot:
    """What some modules and functions can reach, as it is now."""

    def __init__(
        self, roots: Iterable[object], is_followed: Callable[[Mapping[str, Any]], bool] = is_users
    ) -> None:
        """`is_followed` says of a module's globals whether to look into its code."""
        self._is_followed = is_followed
        self._holders: list[Holder] = []
        self._seen: dict[int, object] = {}
        self.functions: list[FunctionType] = []
        self.caches: list[Any] = []
        self.opaque: dict[int, Variable] = {}
        """The objects whose content cannot be seen, by their ids."""
        self.unread: dict[int, Variable] = {}
        """Those whose attributes are not watched: the opaque ones, and loggers and the like."""
        for root in roots:
            self.add(Variable("variable", getattr(root, "__name__", "self"), ""), root)

    def require_unchanged(self) -> None:
        """Raise HiddenStateError, which names a variable that has changed."""
        for variable, read, held, owner in self._holders:
            now = read()
            if len(now) != len(held) or not all(map(is_, now, held)):
                if owner is None:
                    raise _error_about(variable, read)
                if name := _changed_name(owner, held, now):
                    raise _error_about(_attribute(variable, owner, name))
                held[:] = now

    def add(self, variable: Variable, value: object) -> None:
        """Watch a value too, with all that it leads to."""
        waiting = deque([(variable, value)])
        while waiting:
            variable, value = waiting.popleft()
            if not issubclass(type(value), ATOMS) and id(value) not in self._seen:
                self._seen[id(value)] = value
                waiting += self._parts_of(variable, value)

    def _hold(self, variable: Variable, read: Callable[[], list[Any]]) -> list[Any]:
        self._holders.append(Holder(variable, read, read()))
        return read()

    def _namespace(
        self, variable: Variable, owner: object, names: Collection[str] | None = None
    ) -> Iterator[tuple[Variable, object]]:
        """Watch the attributes of an object, or only some of them, and yield their values."""
        space = owner if isinstance(owner, dict) else vars(owner)
        if isinstance(owner, dict | ModuleType):
            resolve_lazy_imports(space, [*space] if names is None else names)

        def read() -> list[Any]:
            if names is None:
                return [*space, *space.values()]
            return [*names, *(space.get(name, MISSING) for name in names)]

        self._holders.append(Holder(variable, read, read(), owner))
        for name, value in _named(read()).items():
            if value is not MISSING and (callable(value) or not _is_pythons(name)):
                yield _attribute(variable, owner, name), value

    def _parts_of(self, variable: Variable, value: Any) -> Iterable[tuple[Variable, object]]:  # noqa: ANN401 - any value
        if isinstance(value, FunctionType):
            return self._parts_of_function(variable, value)
        if isinstance(value, ModuleType | type):
            home = value if isinstance(value, ModuleType) else sys.modules.get(value.__module__)
            if home is None or not self._is_followed(vars(home)):
                return ()
            variable = variable._replace(file=getattr(home, "__file__", None) or variable.file)
            bases = [(variable, it) for it in getattr(value, "__bases__", ())]
            return [*self._namespace(variable, value), *bases]
        if _is_opaque(value):
            self.opaque[id(value)] = variable
        if id(value) in self.opaque or type(value).__module__.startswith(UNREAD):
            self.unread[id(value)] = variable
            return ()
        members = [(variable, it) for it in self._members_of(variable, value)]
        if hasattr(value, "__dict__") and not (
            _is_constant(value) or isinstance(value, MethodType)
        ):
            members += self._namespace(variable, value)
        return [*members, (variable, type(value))]

    def _members_of(self, variable: Variable, value: Any) -> Iterable[object]:  # noqa: ANN401 - any value
        if is_cache(value):
            self.caches.append(value)
            return [getattr(value, "__wrapped__", None)]
        if isinstance(value, Mapping):
            read = partial(_entries, value)
            return read() if isinstance(value, Map) else self._hold(variable, read)
        if isinstance(value, CONTAINERS):
            return self._hold(variable, partial(list, value))
        if isinstance(value, MethodType | BuiltinFunctionType):
            return [value.__self__, getattr(value, "__func__", None)]
        if isinstance(value, partial | property | staticmethod | classmethod | tuple | frozenset):
            return gc.get_referents(value)
        return () if _is_constant(value) else self._hold(variable, partial(_contents, value))

    def _parts_of_function(
        self, variable: Variable, function: FunctionType
    ) -> Iterator[tuple[Variable, object]]:
        if not self._is_followed(function.__globals__):
            yield variable, getattr(function, "__wrapped__", None)
            return
        self.functions.append(function)
        code = function.__code__
        own = Variable("attribute", function.__name__, code.co_filename)
        yield from self._namespace(own, function)
        for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
            if _is_pythons(name):
                continue
            enclosed = Variable("enclosed variable", name, own.file)
            yield from ((enclosed, it) for it in self._hold(enclosed, partial(_in_cell, cell)))
        positional = reversed(code.co_varnames[: code.co_argcount])
        defaults = dict(zip(positional, reversed(function.__defaults__ or ()), strict=False))
        for name, default in (defaults | (function.__kwdefaults__ or {})).items():
            yield Variable("default of", name, own.file), default
        names = sorted({name for it in codes_in(code) for name in it.co_names})
        for found, value in self._namespace(own, function.__globals__, names):
            yield found, value
            # The code may keep something in a library's container, as in `os.environ`.
            if isinstance(value, ModuleType) and value is not sys:
                inside = ((name, vars(value).get(name)) for name in names)
                for name, it in inside:
                    if isinstance(it, (Mapping, *CONTAINERS)):
                        yield found._replace(name=name), it


def resolve_lazy_imports(space: dict[str, Any], names: Iterable[str]) -> None:
    """Import now what some globals would import at their first use, and so would seem to change."""
    for name in names:
        if type(space.get(name)) is LAZY_IMPORT:
            with suppress(ImportError):  # the code may never need it
                space[name] = space[name].resolve()


def is_cache(value: object) -> bool:
    """Return whether a value is a function with `functools.cache` or `lru_cache`, or its method."""
    return type(value.__func__ if type(value) is MethodType else value) is CACHE


def _is_opaque(value: object) -> bool:
    """Whether an object keeps something outside Python's view, and so cannot be pickled either."""
    kind = type(value)
    if issubclass(kind, IOBase):
        return True
    if kind.__module__ in SHOWN or hasattr(value, "__dict__") or _is_constant(value):
        return False
    if not _is_of_library(kind) or isinstance(value, (Mapping, *CONTAINERS)):
        return False
    try:
        value.__reduce_ex__(2)
    except TypeError:
        return True
    return False


def _is_of_library(kind: type) -> bool:
    names = getattr(sys.modules.get(kind.__module__), "__dict__", {})
    return not (is_users(names) or kind.__module__.startswith("malachi_"))


def _entries(mapping: Mapping[Any, Any]) -> list[Any]:
    if isinstance(mapping, dict | Map):
        return [*mapping, *mapping.values()]
    return [sys.intern(repr(mapping))]  # its values may be made anew for each read


def _in_cell(cell: CellType) -> list[Any]:
    return gc.get_referents(cell)


def _is_constant(value: object) -> bool:
    """Whether a library's value has a hash of its content, and so only caches in its attributes."""
    kind = type(value)
    is_own = is_dataclass(kind) or is_users(
        getattr(sys.modules.get(kind.__module__), "__dict__", {})
    )
    hashing = getattr_static(kind, "__hash__")  # that of a mock is no function, and notes its calls
    is_of_content = isinstance(hashing, FunctionType | WrapperDescriptorType)
    return not is_own and is_of_content and hashing is not object.__hash__


def _contents(value: Any) -> list[Any]:  # noqa: ANN401 - any value
    """Return what an object holds beside its `__dict__`, even if it is written in C."""
    own = getattr(value, "__dict__", None)
    held = [it for it in gc.get_referents(value) if it is not own and not isinstance(it, type)]
    if isinstance(value, ContextVar):
        return [value.get(None)]
    has_state = hasattr(type(value), "getstate")
    if own is not None and not has_state:
        return [getattr(value, name, None) for name in getattr(type(value), "__slots__", ())]
    marks: list[object] = [getattr(getattr(value, "gi_frame", None), "f_lasti", None)]
    with suppress(TypeError):
        marks.append(bytes(memoryview(value)))
    if isinstance(value, Iterator):
        marks += length_hint(value), repr(value)
    if isinstance(value, LockType | RLock):
        marks.append(repr(value))
    if has_state:
        marks.append(hash(value.getstate()))
    return [*held, sys.intern(repr(marks))]


def _named(held: list[Any]) -> dict[str, object]:
    half = len(held) // 2
    return dict(zip(held[:half], held[half:], strict=True))


def _is_pythons(name: str) -> bool:
    return name in KEPT_BY_PYTHON or (name.startswith("__") and name.endswith("__"))


def _changed_name(owner: object, held: list[Any], now: list[Any]) -> str:
    """Return an attribute that has changed, unless Python, a cache or an import has done that."""
    old, new = _named(held), _named(now)
    for name in (*new, *old):
        is_cached = isinstance(getattr(type(owner), name, None), cached_property)
        is_imported = name not in old and isinstance(new[name], ModuleType)
        is_same = old.get(name, MISSING) is new.get(name, MISSING)
        if not (is_same or is_cached or is_imported or _is_pythons(name)):
            return name
    return ""


def _attribute(variable: Variable, owner: object, name: str) -> Variable:
    if isinstance(owner, dict | ModuleType):
        return Variable("global variable", name, variable.file)
    if isinstance(owner, type | FunctionType):
        return Variable("attribute", f"{owner.__name__}.{name}", variable.file)
    return variable


def _error_about(variable: Variable, read: object = None) -> HiddenStateError:
    """Return an error at a line that uses a variable, if possible at one that changes it."""
    kind, name, file = variable
    uses = _uses_of(name.rpartition(".")[2], file)
    *_, line, function = min(uses, default=(None, "the code"))
    said = f"{function} changes the {kind} {name}: {REMEDY}"
    if any(isinstance(it, defaultdict) for it in getattr(read, "args", ())):
        said += ". To look a key up without adding it, use `.get`"
    return HiddenStateError(said, path_in_model(file) or file, line, function)


def _uses_of(name: str, file: str) -> Iterator[tuple[int, bool, bool, int, str]]:
    """Yield each use of a name within a function: three ranks, its line, and that function."""
    nodes = ast.walk(ast.parse("".join(linecache.getlines(file))))
    for function in (it for it in nodes if isinstance(it, ast.FunctionDef)):
        for node in ast.walk(function):
            # In `seen[key] = 1` and `seen.add(key)`, the node above the name tells more.
            for used in (node, getattr(node, "value", None)):
                if (
                    isinstance(used, ast.Name | ast.Attribute)
                    and ast.unparse(used).rpartition(".")[2] == name
                ):
                    is_read = not isinstance(getattr(node, "ctx", None), ast.Store)
                    is_bare = node is used or not isinstance(node, ast.Attribute)
                    yield -function.col_offset, is_read, is_bare, used.lineno, function.name
