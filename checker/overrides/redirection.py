"""Copies functions so that they call a user's rules in place of the originals.

A function finds another through its globals, its closure or its defaults. In a copy, these lead to
copies again, and at a replaced rule to the user's function. No module is changed, and classes are
shared. So a method still calls the original: `Redirection.bypassed` notes where that happens.
"""

import dis
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial, update_wrapper, wraps
from types import CellType, FrameType, FunctionType, ModuleType
from typing import Any

from malachi_model.checker.rules.rules import Function
from malachi_model.checker.support.rule_loader import codes_in
from malachi_model.checker.versions.observing.snapshots import is_users
from malachi_model.checker.versions.tracing import tracing_calls


class Redirection:
    """The copies for one search."""

    def __init__(
        self, originals: Mapping[str, FunctionType], twins: Mapping[str, FunctionType] | None = None
    ) -> None:
        """`twins` are the same rules in a second copy of the reference, if that is called too."""
        self.own: dict[str, Function] = {}
        """The user's function for each rule, which takes `original` first. Set it before a call."""
        self.bypassed: set[str] = set()
        """The rules whose original has run where the user's function was due."""
        self.originals = originals
        self._names = {id(each.__code__): name for name, each in originals.items()}
        self._running: set[str] = set()
        self._rules = {each: name for name, each in (*originals.items(), *(twins or {}).items())}
        self._copies: dict[int, Any] = {
            id(each): self._switch(name, each) for each, name in self._rules.items()
        }
        self._inner = {each: self._function(each) for each in self._rules}

    def copy(self, value: Any) -> Any:  # noqa: ANN401 - whatever a function can name
        """Return a value whose functions call the user's rules; itself if it has none."""
        if not self.originals:
            return value
        if id(value) in self._copies:
            return self._copies[id(value)]
        if isinstance(value, ModuleType) and may_call_rules(vars(value)):
            return self._module(value)
        if isinstance(value, FunctionType) and _can_be_copied(value):
            return self._function(value)
        if isinstance(value, partial):
            named = {name: self.copy(each) for name, each in value.keywords.items()}
            bound = partial(self.copy(value.func), *map(self.copy, value.args), **named)
            vars(bound).update(vars(value))
            return bound
        return value

    def reaching(self, value: Any) -> Any:  # noqa: ANN401 - whatever a function can name
        """Return a copy only if it is needed. Some steps tell a rule by its identity."""
        return self.copy(value) if self.rules_below(value) else value

    def entry(self, name: str, rule: Function) -> Function:
        """Return the user's function for a rule, with this version of it as its `original`."""
        # The plain function inside `original` must not lead to the user's a second time.
        original = wraps(rule)(partial(self._inside, name, self.reaching(rule)))

        @wraps(rule)
        def enter(*values: object, **named: object) -> object:
            return self._inside(name, self.own[name], original, *values, **named)

        return enter

    def _inside(self, name: str, function: Function, /, *values: object, **named: object) -> object:
        """Call a function in which a call of this rule means the plain one."""
        outer, self._running = self._running, self._running | {name}
        try:
            return function(*values, **named)
        finally:
            self._running = outer

    def rules_below(self, function: object) -> set[str]:
        """Return the replaced rules that a function names, or one that it names, and so on."""
        seen, left = set(), [function]
        while left:
            value = left.pop()
            if id(value) not in seen:
                seen.add(id(value))
                left += named_by(value)
        return {name for each, name in self._rules.items() if id(each) in seen}

    def observed(self, function: Function) -> Function:
        """Return a function that does the same, and notes in `bypassed` what it calls."""

        @wraps(function)
        def observing(*values: object, **named: object) -> object:
            with tracing_calls(self._note_call):
                return function(*values, **named)

        return observing

    def _note_call(self, frame: FrameType, event: str, _argument: object) -> None:
        if event == "call" and (name := self._names.get(id(frame.f_code))):
            is_copy = frame.f_globals is not self.originals[name].__globals__
            if not is_copy and name not in self._running:
                self.bypassed.add(name)

    def _switch(self, name: str, original: FunctionType) -> Function:
        """Return the function that stands for a rule: the user's, and inside that the original."""

        @wraps(original)
        def switch(*values: object, **named: object) -> object:
            if name not in self._running:
                return self._inside(name, self.own[name], bound, *values, **named)
            # An original that calls itself gets the user's function again.
            self._running ^= {name}
            try:
                return self._inner[original](*values, **named)
            finally:
                self._running ^= {name}

        bound = wraps(original)(partial(self._inside, name, switch))
        return switch

    def _module(self, module: ModuleType) -> ModuleType:
        copy = self._copies[id(module)] = ModuleType(module.__name__)

        def attribute(name: str) -> object:
            return vars(copy).setdefault(name, self.copy(getattr(module, name)))

        vars(copy)["__getattr__"] = attribute
        return copy

    def _function(self, function: FunctionType) -> FunctionType:
        names, old_cells = dict(function.__globals__), function.__closure__ or ()
        cells = tuple(CellType() if _holds_code(each) else each for each in old_cells)
        copy = FunctionType(function.__code__, names, closure=cells)
        update_wrapper(copy, function)
        # It is known before it is filled in, because functions may call each other.
        self._copies.setdefault(id(function), copy)
        for code in codes_in(function.__code__):
            for name in names.keys() & code.co_names:
                names[name] = self.copy(function.__globals__[name])
        for cell, old in zip(cells, old_cells, strict=True):
            if cell is not old:
                cell.cell_contents = self.copy(old.cell_contents)
        copy.__defaults__ = tuple(map(self.copy, function.__defaults__ or ()))
        named = function.__kwdefaults__ or {}
        copy.__kwdefaults__ = {name: self.copy(each) for name, each in named.items()}
        return copy


def named_by(value: object) -> Iterator[object]:
    """Yield the values that a function can use without being given them."""
    if isinstance(value, partial):
        yield from (value.func, *value.args, *value.keywords.values())
    elif isinstance(value, property):
        yield value.fget
    elif isinstance(value, FunctionType) and may_call_rules(value.__globals__):
        yield from (each.cell_contents for each in value.__closure__ or () if _holds_code(each))
        yield from (*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values())
        names = {name for code in codes_in(value.__code__) for name in code.co_names}
        for found in map(value.__globals__.get, names):
            yield from map(vars(found).get, names) if isinstance(found, ModuleType) else [found]


def may_call_rules(names: Mapping[str, Any]) -> bool:
    """Whether the module with these globals is the project's or the user's, and no library."""
    return str(names.get("__name__")).partition(".")[0] == "malachi_model" or is_users(names)


def _can_be_copied(function: FunctionType) -> bool:
    """Whether a copy is of use, and does the same. It would assign to globals of its own."""
    return may_call_rules(function.__globals__) and not any(
        instruction.opname == "STORE_GLOBAL"
        for code in codes_in(function.__code__)
        for instruction in dis.get_instructions(code)
    )


def _holds_code(cell: CellType) -> bool:
    with suppress(ValueError):  # the cell is empty
        return isinstance(cell.cell_contents, FunctionType | ModuleType | partial)
    return False
