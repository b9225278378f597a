"""Finds the code that a model can run, by following its references.

A user's code comes in by many doors: `--with`, `--invariant`, the library, a neighbour's import, or
an assignment to a module of the reference. Whatever the door, the model or the reference then holds
one of its functions.
"""

import ast
import gc
import sys
import sysconfig
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from copy import copy
from dataclasses import dataclass, field
from functools import cache
from types import FrameType, FunctionType, ModuleType
from typing import Any

from malachi_model.checker.machine.user_code.user_sources import syntax_of
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.rule_errors import OWN_RULES, PACKAGE
from malachi_model.spec.vocabulary import RangeId, SegmentId, Sequence, TopicName

REFERENCE = f"{PACKAGE}reference."
_LIBRARIES = tuple(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib"))
_TABLES = (dict, set, list)
_MEMO = type(cache(int))


@dataclass(slots=True)
class Subject:
    """What a search is about: the reference, and the user's files."""

    reference: list[ModuleType]
    own: list[ModuleType] = field(default_factory=list)
    """The user's files."""
    memos: list[object] = field(default_factory=list)
    """The functions with `functools.cache` or `lru_cache`, also in a class or a closure."""
    tables: list[Any] = field(default_factory=list)
    """The dicts, sets and lists that the user's files hold. Each could be a memo."""
    segment_ids: list[SegmentId] = field(default_factory=list)
    """The constants that equal a segment's id."""
    numbers: set[int] = field(default_factory=set)
    """The whole constants of the user's files."""

    @contextmanager
    def keeping_tables(self) -> Iterator[None]:
        """After the block, let each table have what it had before, and so nothing of a case."""
        saved = [copy(table) for table in self.tables]
        try:
            yield
        finally:
            for table, members in zip(self.tables, saved, strict=True):
                if table != members:  # refilling a set may change its order
                    table.clear()
                    (table.extend if isinstance(table, list) else table.update)(members)


def subject_of(model: Model) -> Subject:
    """Return what a model with plain numbers can run."""
    names = sorted(it for it in sys.modules if it.startswith(REFERENCE) and ".target" not in it)
    subject = Subject([sys.modules[name] for name in names])
    values = [*_reachable([model, *subject.reference], _is_subject)]
    subject.own = [it for it in values if isinstance(it, ModuleType) and is_own(it.__name__)]
    subject.memos = [it for it in values if isinstance(it, _MEMO) and _is_subject(it.__module__)]
    subject.tables = [it for it in _reachable(subject.own, is_own) if isinstance(it, _TABLES)]
    constants = [it for module in subject.own for it in _constants_of(module)]
    subject.numbers = {it for it in constants if type(it) is int}
    for value in (*values, *constants):
        match value if isinstance(value, tuple) else None:
            case ((str(topic), int(number)), int(sequence)):
                range_id = RangeId(TopicName(topic), Sequence(number))
                subject.segment_ids.append(SegmentId(range_id, Sequence(sequence)))
            case _:
                pass
    return subject


def _constants_of(module: ModuleType) -> Iterator[object]:
    """Yield a module's globals, and each literal in its source."""
    yield from vars(module).values()
    for node in ast.walk(syntax_of(module)):
        if isinstance(node, ast.Constant | ast.Tuple):
            with suppress(ValueError, TypeError):
                yield ast.literal_eval(node)


def is_own(module: str) -> bool:
    """Return whether a module is a user's file, and neither ours nor a library."""
    file = getattr(sys.modules.get(module), "__file__", None)
    is_foreign = f"{module}.".startswith(PACKAGE) or str(file).startswith(_LIBRARIES)
    return bool(file) and (module.startswith(OWN_RULES) or not is_foreign)


def _is_subject(module: str) -> bool:
    return module.startswith(REFERENCE) or is_own(module)


def _reachable(roots: Iterable[object], is_wanted: Callable[[str], bool]) -> Iterator[object]:
    """Yield some values and all that they hold. Only the wanted modules are looked into."""
    left, seen = list(roots), dict[int, object]()
    while left:
        if id(value := left.pop()) not in seen:
            seen[id(value)] = value
            yield value
            left += _held_by(value, is_wanted)


def _held_by(value: object, is_wanted: Callable[[str], bool]) -> Iterator[object]:
    match value:
        case ModuleType():
            if is_wanted(value.__name__):
                yield from (it for name, it in vars(value).items() if not name.startswith("__"))
        case type():
            if is_wanted(value.__module__):
                yield from (sys.modules[value.__module__], *vars(value).values(), *value.__bases__)
        case FunctionType():
            yield from (value.__closure__, value.__defaults__, value.__kwdefaults__, vars(value))
            if is_own(module := value.__globals__.get("__name__", "")):
                yield sys.modules[module]
        case FrameType():
            return
        case _ if isinstance(value, _MEMO):  # its entries are left over from earlier searches
            yield value.__wrapped__
        case _:
            yield from gc.get_referents(value)
