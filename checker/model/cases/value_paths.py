"""Looks up paths inside nested values, and finds the paths at which two values differ."""

import json
import re
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import zip_longest

from malachi_model.checker.json_codecs.terms import MalformedError, Term
from malachi_model.checker.support.differences import ABSENT, as_compound, shown
from malachi_model.checker.support.wording import unknown

BRACKETS = re.compile(r"\[[^\]]*\]")
MISSING = "(absent)"
"""The placeholder for a value that one side of a comparison lacks."""
KEYED = frozenset(
    {
        "offsets",
        "segments",
        "segment_seq",
        "rolling",
        "fencing",
        "ranges",
        "committed_offsets",
        "store",
    }
)
"""The recorded fields that are maps, written as lists of `[key, value]` rows."""
BY_SEGMENT = re.compile(
    r"\b((?:metadata|authority|plane)\.segments|store)\[([^]]+)\.(\d+)\.(\d+)\]"
)
BY_RANGE = re.compile(r"\b(offsets|segments|segment_seq|rolling|fencing|ranges)\[([^]]+)\.(\d+)\]")
"""These match the ids in a path. The field tells what `a.1.0` is, since a topic may have dots."""
AS_PRINTED = re.compile(r"/r(\d+)(?:/s(\d+))?(?![\w./])")


@dataclass(frozen=True, slots=True)
class Divergence:
    """One path at which a recording differs from the reference."""

    path: str
    expected: Term
    """The value according to the reference."""
    observed: Term
    """The recorded value."""


def without_indices(path: str) -> str:
    """Return a path without its bracketed indices, such as `effects.request.max`."""
    return BRACKETS.sub("", path)


def differences(path: str, expected: Term, observed: Term) -> Iterator[Divergence]:
    """Yield each difference between two JSON values, with its path prefixed by `path`."""
    if isinstance(expected, dict) and isinstance(observed, dict):
        for key in [*expected, *sorted(observed.keys() - expected.keys())]:
            below = f"{path}.{key}" if path else key
            yield from differences(below, expected.get(key, MISSING), observed.get(key, MISSING))
    elif isinstance(expected, list) and isinstance(observed, list):
        yield from diff_lists(path, expected, observed)
    elif expected != observed or isinstance(expected, bool) is not isinstance(observed, bool):
        yield Divergence(path, expected, observed)


def diff_lists(path: str, expected: list[Term], observed: list[Term]) -> Iterator[Divergence]:
    """Yield the differences between two lists, by key if they encode maps and else by index."""
    if path.rpartition(".")[2] in KEYED:
        ours, theirs = rows_as_dict(expected), rows_as_dict(observed)
        if ours is not None and theirs is not None:
            found = list(diff_maps(path, ours, theirs))
            if not found and expected != observed:  # The rows are in another order.
                found = [Divergence(path, expected, observed)]
            yield from found
            return
    for at, (one, other) in enumerate(zip_longest(expected, observed, fillvalue=MISSING)):
        yield from differences(f"{path}[{at}]", one, other)


def diff_maps(path: str, ours: dict[str, Term], theirs: dict[str, Term]) -> Iterator[Divergence]:
    """Yield the differences between two maps, comparing the values that have the same key."""
    for key in [*ours, *(key for key in theirs if key not in ours)]:
        yield from differences(f"{path}[{key}]", ours.get(key, MISSING), theirs.get(key, MISSING))


def rows_as_dict(rows: Iterable[Term]) -> dict[str, Term] | None:
    """Convert a list of `[key, value]` or `[key, key, value]` items to a dict.

    Returns None if the items have another form, or their keys are not unique.
    """
    found: dict[str, Term] = {}
    for row in rows:
        if not isinstance(row, list) or len(row) not in {2, 3}:
            return None
        names = [id_in_path(one) for one in row[:-1]]
        key = ".".join(name for name in names if name is not None)
        if None in names or key in found:
            return None
        found[key] = row[-1]
    return found


def id_in_path(term: Term) -> str | None:
    """Format an id for use in a path, such as `t.0`. Return None if the value is not an id."""
    match term:
        case str():
            return term
        case [inner, int(seq)]:
            name = id_in_path(inner)
            return None if name is None else f"{name}.{seq}"
        case _:
            return None


def path_text(path: str) -> str:
    """Return a path for people: `offsets[t/r0]`, where files and JSON have `offsets[t.0]`."""
    return BY_RANGE.sub(r"\1[\2/r\3]", BY_SEGMENT.sub(r"\1[\2/r\3/s\4]", path))


def with_stored_ids(text: str) -> str:
    """Return a text with its ids as paths and links hold them: `t.0` for `t/r0`."""
    return AS_PRINTED.sub(lambda it: "".join(f".{n}" for n in it.groups() if n), text)


class PathReader:
    """Reads paths of one displayed state. A large set is taken apart once for all its members."""

    def __init__(self, variables: Mapping[str, object]) -> None:
        self._variables = variables
        self._members: dict[str, Mapping[str, object]] = {}

    def text_at(self, path: str) -> str:
        """Return the value at a path such as `f1.heads[t.0].end`, formatted as a string.

        Raises MalformedError if the path's first name is unknown. If only a later name is missing,
        returns the string `nothing`.
        """
        known = _longest_prefix(self._variables, path)
        if known is None:
            raise MalformedError(unknown("variable called", path, self._variables))
        value = self._variables[known]
        while rest := path.removeprefix(known):
            if known not in self._members:
                content = as_compound(value)
                self._members[known] = {} if content is None else content.members
            members = self._members[known]
            if (name := _longest_prefix(members, rest)) is None:
                return shown(ABSENT)
            value, known = members[name], known + name
        return shown(value)


def _longest_prefix(names: Container[str], path: str) -> str | None:
    """Return the longest name with which a path begins, followed by `.`, `[` or nothing."""
    ends = [len(path), *(at for at in reversed(range(len(path))) if path[at] in ".[")]
    return next((path[:end] for end in ends if path[:end] in names), None)


def walk_paths(term: Term, path: str = "") -> Iterator[tuple[str, Term]]:
    """Yield a JSON value and each value inside it, with its path, such as `offsets[t.0]`."""
    yield path, term
    if isinstance(term, dict):
        for key, each in term.items():
            yield from walk_paths(each, f"{path}.{key}" if path else key)
    elif isinstance(term, list):
        rows = rows_as_dict(term) if path.rpartition(".")[2] in KEYED else None
        keyed = dict(enumerate(term)) if rows is None else rows
        for name, each in keyed.items():
            yield from walk_paths(each, f"{path}[{name}]")


def term_at(term: Term, path: str) -> tuple[bool, Term]:
    """Return whether a path exists in a JSON value, and the value at that path."""
    return next(((True, each) for name, each in walk_paths(term) if name == path), (False, None))


def abridged_json(term: Term, longest: int = 400) -> str:
    """Format a value as JSON. Text beyond `longest` characters is replaced by the total length."""
    text = json.dumps(term)
    return text if len(text) <= longest else f"{text[:longest]}... ({len(text)} characters)"
