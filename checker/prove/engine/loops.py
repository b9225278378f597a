"""Keeps a proof from passing a loop that treats one value as many records.

A *run* is one value for any number of records, so a loop takes one turn for all of them. That is
right for `sum(encoded_size(it) for it in batch)`, and wrong for `sum(1 for it in batch)`, which
gives 1 for a run of a thousand. No execution path shows the difference.

So a sequence of runs tells this module when the reference goes through it, and the module reads the
source at that place. It knows three forms in which one turn does what many turns would do:

- a sum of sizes: `sum(encoded_size(it) for it in records)`, or the same with `map`;
- a selection: `tuple(it for it in records if ...)`, which may also give the records their offsets;
- a grouping: a `for` statement that appends each record to a list, which only becomes a tuple.

Anything else leaves the proof undecided, be it a counter, a `break`, `zip`, `max` or `list`. The
paths are still followed, so that a counterexample is found if there is one.
"""

from __future__ import annotations  # a cache cannot hash the classes of `ast`

import ast
import linecache
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from inspect import currentframe
from itertools import islice
from traceback import walk_stack
from typing import NamedTuple

from malachi_model.checker.prove.engine import proxies

# They find the running code and its source. That code is part of a cache's key already.
_CACHE_IGNORES = ("_WATCHES", "_calling_place", "ast", "linecache")
_PACKAGE = "malachi_model."


class _Place(NamedTuple):
    """The expression or statement at which the reference begins to go through runs."""

    module: str
    file: str
    position: tuple[int | None, ...]
    """Its first and last line, and its first and last column."""
    keeps_runs: bool
    """Whether `tuple` is replaced in this module. Python's own counts a run as one element."""
    splits_runs: bool


class Watch:
    """Checks each place at which the reference goes through runs."""

    def __init__(self) -> None:
        self._judged: set[_Place] = set()
        self.doubt: str | None = None
        """Why the proof is undecided, if some loop has none of the known forms."""

    def judge(self, place: _Place) -> None:
        """Check the loop that begins at a place."""
        if self.doubt is None and place not in self._judged and not _is_uniform_at(place):
            path = place.module.removeprefix(_PACKAGE).replace(".", "/")
            self.doubt = (
                f"{path}.py:{place.position[0]}: one value stands for many records, and this loop"
                " may tell them apart: give it a form that checker/prove/engine/loops.py lists"
            )
        self._judged.add(place)


_WATCHES: list[Watch] = []


@contextmanager
def watching_loops() -> Iterator[Watch]:
    """Within the block, each loop of the reference over runs is checked."""
    _WATCHES.append(Watch())
    try:
        yield _WATCHES[-1]
    finally:
        _WATCHES.pop()


def note_loop(*, splits_runs: bool = False) -> None:
    """Report that whoever has called the calling function begins to go through runs.

    With `splits_runs`, a comparison of an offset or an index splits a run where its result changes.
    Otherwise the loop sees only the offset of a run's first record.
    """
    if _WATCHES and (place := _calling_place(splits_runs=splits_runs)):
        _WATCHES[-1].judge(place)


def _calling_place(*, splits_runs: bool) -> _Place | None:
    """Return where the reference goes through runs, or None if the checker does."""
    for frame, _ in islice(walk_stack(currentframe()), 3, None):  # above `note_loop`'s caller
        module, code = frame.f_globals.get("__name__", ""), frame.f_code
        if module.startswith(f"{_PACKAGE}reference."):
            # Each instruction takes two bytes.
            position = next(islice(code.co_positions(), frame.f_lasti // 2, None))
            keeps_runs = "tuple" in frame.f_globals
            return _Place(module, code.co_filename, position, keeps_runs, splits_runs)
        # A library or a lazy value goes through the runs on behalf of its own caller.
        if module.startswith(_PACKAGE) and module not in (proxies.__name__, f"{_PACKAGE}spec.maps"):
            break
    return None


def _is_uniform_at(place: _Place) -> bool:
    for definition in ast.parse("".join(linecache.getlines(place.file))).body:
        for node in ast.walk(definition):
            if isinstance(node, ast.expr | ast.For) and _position_of(node) == place.position:
                return _Forms(definition, place).is_uniform(node)
    return False


def _position_of(node: ast.expr | ast.stmt) -> tuple[int | None, ...]:
    return node.lineno, node.end_lineno, node.col_offset, node.end_col_offset


def _uses(name: str, *nodes: ast.AST) -> list[ast.Name]:
    found = (part for node in nodes for part in ast.walk(node))
    return [part for part in found if isinstance(part, ast.Name) and part.id == name]


class _Forms:
    """Recognises the three forms in one definition of the reference."""

    def __init__(self, definition: ast.AST, place: _Place) -> None:
        self._definition = definition
        self._keeps_runs, self._splits_runs = place.keeps_runs, place.splits_runs
        self._parents = {
            child: node for node in ast.walk(definition) for child in ast.iter_child_nodes(node)
        }

    def is_uniform(self, node: ast.AST) -> bool:
        """Whether the loop that begins at a node does in one turn what it would do in many."""
        if any(isinstance(part, ast.Nonlocal | ast.Global) for part in self._parents):
            return False
        # Python attributes the start of a loop to the whole loop, or to what it goes through.
        parent = self._parents.get(node)
        if isinstance(parent, ast.comprehension | ast.For) and parent.iter is node:
            is_plain = isinstance(node, ast.Name | ast.Attribute | ast.Subscript)
            if not (is_plain or _is_call_of("enumerate", node)):
                return False
            node = parent if isinstance(parent, ast.For) else self._parents[parent]
        if isinstance(node, ast.For):
            return self._is_grouping(node)
        return self._is_sum_of_sizes(node) or self._is_selection(node)

    def _is_sum_of_sizes(self, node: ast.AST) -> bool:
        match node:
            case ast.Call(ast.Name("map"), [ast.Name("encoded_size"), _]):
                return _is_call_of("sum", self._parents[node])
            case ast.GeneratorExp(
                ast.Call(ast.Name("encoded_size"), [ast.Name(measured)]),
                [ast.comprehension(ast.Name(record), _, conditions)],
            ) if measured == record:
                is_summed = _is_call_of("sum", self._parents[node])
                return is_summed and self._are_alike(conditions, record)
        return False

    def _is_selection(self, node: ast.AST) -> bool:
        match node:
            case ast.GeneratorExp(element, [ast.comprehension(target, source, conditions)]):
                pass
            case _:
                return False
        match target:
            case ast.Name(record):
                place = ""
            case ast.Tuple([ast.Name(place), ast.Name(record)]) if _is_call_of("enumerate", source):
                pass
            case _:
                return False
        if not (self._becomes_a_tuple(node) and self._are_alike(conditions, record, place)):
            return False
        match element:  # type: ignore[exhaustive-match] # no other is uniform
            case ast.Name(kept):
                return kept == record
            case ast.Call(ast.Name("replace"), [ast.Name(kept)], [ast.keyword("offset", offset)]):
                return kept == record and self._is_consecutive(offset, record, place)
        return False

    def _is_consecutive(self, offset: ast.expr, record: str, place: str) -> bool:
        """Whether an expression gives the records of a run consecutive offsets."""
        match offset:
            case ast.Call(ast.Name("Offset"), [inner]):
                return self._is_consecutive(inner, record, place)
            case ast.BinOp(left, ast.Add(), right) if _uses(place, right):
                rising, fixed = right, left
            case ast.BinOp(rising, ast.Add() | ast.Sub(), fixed):
                pass
            case _:
                return isinstance(offset, ast.Name) and offset.id == place
        is_fixed = not _uses(place, fixed) and self._are_alike([fixed], record)
        return is_fixed and self._is_consecutive(rising, record, place)

    def _is_grouping(self, loop: ast.For) -> bool:
        match loop:
            case ast.For(ast.Name(record), _, [*steps, ast.Expr(last)], []):
                pass
            case _:
                return False
        match last:
            case ast.Call(ast.Attribute(collection, "append"), [ast.Name(kept)]) if kept == record:
                pass
            case _:
                return False
        match collection:
            case ast.Name(name):
                keys = []
            case ast.Call(ast.Attribute(ast.Name(name), "setdefault"), [key, ast.List([])]):
                keys = [key]
            case _:
                return False
        # After the loop, its variable would be the whole run, and not the last record.
        if len(_uses(record, self._definition)) != len(_uses(record, loop)):
            return False
        others = [it for it in _uses(name, self._definition) if it not in _uses(name, last)]
        return (
            self._are_independent(steps, record)
            and self._are_alike(keys, record)
            and not _uses(name, *steps, *keys)
            and all(self._counts_no_runs(use, is_map=bool(keys)) for use in others)
        )

    def _are_independent(self, steps: list[ast.stmt], record: str) -> bool:
        """Whether statements carry nothing from one turn of a loop into the next."""
        for at, step in enumerate(steps):
            match step:
                case ast.Assign([ast.Name(name)], value) if name != record:
                    if _uses(name, *steps[:at], value) or not self._are_alike([value], record):
                        return False
                case ast.If(_, [ast.Return() | ast.Raise() | ast.Continue()], []):
                    if not self._are_alike([step], record):
                        return False
                case _:
                    return False
        return True

    def _counts_no_runs(self, use: ast.Name, *, is_map: bool) -> bool:
        """Whether a use of a list of runs, or of a map of such lists, sees no single elements."""
        match parent := self._parents[use]:
            case ast.AnnAssign(value=empty) | ast.Assign([_], empty):
                return empty is not None and ast.unparse(empty) in ("[]", "{}")
            case ast.Subscript() if is_map:
                return self._becomes_a_tuple(parent)
        return _is_call_of("sorted", parent) if is_map else self._becomes_a_tuple(use)

    def _becomes_a_tuple(self, node: ast.AST) -> bool:
        return self._keeps_runs and _is_call_of("tuple", self._parents[node])

    def _are_alike(self, nodes: Iterable[ast.AST], record: str, place: str = "") -> bool:
        """Whether some code has the same result for all records of a run, and changes nothing."""
        fields = ("key", "offset") if self._splits_runs else ("key",)
        for part in (part for node in nodes for part in ast.walk(node)):
            match part:
                case ast.NamedExpr() | ast.Name("next") | ast.Call(ast.Attribute()):
                    return False  # a method may change its object, as in `seen.add(key)`
                case ast.Name(name) if name == place and not self._splits_runs:
                    return False
                case ast.Name(name) if name == record:
                    parent = self._parents[part]
                    if not (isinstance(parent, ast.Attribute) and parent.attr in fields):
                        return False
        return True


def _is_call_of(function: str, node: ast.AST) -> bool:
    """Whether a node calls the named function with one argument, or `enumerate` with a start."""
    match node:
        case ast.Call(ast.Name(name), arguments, keywords) if name == function:
            return name == "enumerate" or (len(arguments) == 1 and not keywords)
    return False
