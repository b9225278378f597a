"""Finds comparisons of two values that look alike, and are never equal.

A trace shows `rec-1`, `active` and `t/r0`, which are bytes, an enum and an id. An invariant that
compares them with a `str` would hold for no reason. So would one that compares the key of
`produce(key=0)` with the number 0, a tuple with a list, or a reply with its class.
"""

import re
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterable
from dataclasses import is_dataclass
from enum import Enum
from itertools import islice
from types import FunctionType
from typing import Any

from malachi_model.spec.maps import Map
from malachi_model.spec.typed import Typed
from malachi_model.spec.vocabulary import RangeId, Record, SegmentId

_MAPS: list[Any] = [{}, Map()]
_VIEWS = [type(view) for it in _MAPS for view in (it.keys(), it.values(), it.items())]
SEQUENCES = frozenset({tuple, list, Typed})
IDS = frozenset({RangeId, SegmentId})
COLLECTIONS = frozenset({set, frozenset, dict, Counter, OrderedDict, defaultdict, Map, *_VIEWS})
FAMILIES: dict[type, str] = {list: "list", set: "set", frozenset: "set", dict: "dict", Map: "Map"}
"""Two collections can be equal only within one of these, or if both are tuples."""
NOTATION = re.compile(r"^b'|'$|^State\.")
NUMBERED = re.compile(r"[bf]?\d+")
"""The name of a broker or a frontend, or a number as text."""
MEMBERS = 8
"""So many members of a collection are looked at."""


def mismatch(first: Any, second: Any) -> str:  # noqa: ANN401 - any values
    """Return what to write instead, if two values differ by their types alone; or else ""."""
    kinds = _kind_of(first), _kind_of(second)
    if (is_class := issubclass(kinds[0], type)) != issubclass(kinds[1], type):
        return _against_class(first, kinds[1]) if is_class else _against_class(second, kinds[0])
    if kinds == (str, str):
        return _misspelling(first, second)
    for kind, against in ((int, _against_number), (str, _against_text), (bytes, _against_bytes)):
        if kind in kinds:
            return against(second if kinds[0] is kind else first)
    one, other = _family_of(first), _family_of(second)
    if one and other and one != other:
        return f"a {one} with a {other}, which are never equal: convert one of them"
    if _is_sequence(first) and _is_sequence(second):
        return _mismatch_in_order(first, second) if len(first) == len(second) else ""
    return mismatch_of_members(first, second) if COLLECTIONS.issuperset(kinds) else ""


def _mismatch_in_order(first: Iterable[object], second: Iterable[object]) -> str:
    for one, other in islice(zip(first, second, strict=False), MEMBERS):
        if said := mismatch(one, other):
            return said
        # After another tag, such as the action of a message, the fields may well be others.
        if type(one) is type(other) and isinstance(one, str | FunctionType | Enum) and one != other:
            break
    return ""


def mismatch_among(value: object, collection: Any) -> str:  # noqa: ANN401 - any value
    """Return the same for a value that is looked for, if no member has its type."""
    return _unanimous(mismatch(value, it) for it in _members_of(collection))


def mismatch_of_members(first: object, second: object) -> str:
    """Return the same for the members of two collections."""
    return _unanimous(mismatch_among(it, second) for it in _members_of(first))


def _unanimous(complaints: Iterable[str]) -> str:
    said = ""
    for said in complaints:
        if not said:
            break
    return said


def _family_of(value: object) -> str:
    return FAMILIES.get(type(value), "tuple" if _is_sequence(value) else "")


def _is_sequence(value: object) -> bool:
    kind = type(value)
    return kind in SEQUENCES or (issubclass(kind, tuple) and hasattr(kind, "_fields"))


def _members_of(collection: Any) -> Iterable[object]:  # noqa: ANN401 - any value
    if type(collection) in {range, deque, *COLLECTIONS} or _is_sequence(collection):
        return (it for it in islice(collection, MEMBERS) if it is not None)
    return ()


def _misspelling(first: str, second: str) -> str:
    """Complain of two texts that differ only in case, or in the notation that `str` leaves."""
    one, other = (NOTATION.sub("", text).lower() for text in (first, second))
    if first == second or one != other:
        return ""
    return f"text with another spelling of it, {first!r} with {second!r}: spell both alike"


def _against_class(named: type, kind: type) -> str:
    """Complain if a value of some `kind` is compared with a class that is no mere marker."""
    if named in kind.__mro__[:-1] or (_has_fields(named) and _has_fields(kind)):
        name = named.__name__
        return (
            f"a value with the class {name}, which never equals it: use `isinstance(..., {name})`"
        )
    return ""


def _has_fields(kind: type) -> bool:
    return is_dataclass(kind) or (issubclass(kind, tuple) and hasattr(kind, "_fields"))


def _against_text(value: Any) -> str:  # noqa: ANN401 - any value
    kind = type(value)
    if kind is bytes:
        return f"text with bytes, which never equal it: write {value!r}, or decode them"
    if issubclass(kind, Enum) and not issubclass(kind, str):
        return f"text with the enum {kind.__name__}, which never equals it: compare its `.value`"
    if kind is FunctionType:
        return "text with a function, which never equals it: compare its `.__name__`"
    if kind in IDS:
        return f"text with a {kind.__name__}, which never equals it: compare its fields"
    return ""


def is_number(value: object) -> bool:
    """Return whether a value is a whole number, which may be an unknown one, and no bool."""
    return _kind_of(value) is int


def _kind_of(value: object) -> type:
    return int if getattr(type(value), "stands_for", None) is int else type(value)


def _against_number(value: Any) -> str:  # noqa: ANN401 - any value
    kind = type(value)
    if kind is bytes or (kind is str and NUMBERED.fullmatch(value)):
        what, advice = "bytes" if kind is bytes else "text", f"write {value!r}"
    elif kind in IDS:
        what, advice = f"a {kind.__name__}", "compare its `.seq`"
    elif issubclass(kind, Enum) and not issubclass(kind, int | float):
        what, advice = f"the enum {kind.__name__}", "compare its `.value`"
    elif kind in {tuple, *FAMILIES}:
        what, advice = f"a {_family_of(value)}", "compare its `len`"
    else:
        return ""
    return f"a number with {what}, and the two are never equal: {advice}"


def _against_bytes(value: object) -> str:
    kind = type(value)
    if kind in {Record, *IDS} or kind.__name__ == "Ack":
        return f"bytes with the whole {kind.__name__}, which never equals them: compare a field"
    return ""
