"""Reads `scopes.toml`, and reports each mistake in it in one line, with its location.

This module validates the keys that every entry has. Each protocol validates its own settings, in
`malachi_settings` and `target_settings`.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import fields
from functools import cache
from pathlib import Path
from typing import Any

from malachi_model.checker.bugs.bug_files import (
    bug_files,
    where_shown,
)
from malachi_model.checker.scope_files.scope_levels import Level, Size
from malachi_model.checker.support.checkouts import EXTENDING, INSTALLED
from malachi_model.checker.support.inputs import UnreadableError, read_text, read_toml
from malachi_model.checker.support.wording import DataFileError, unknown

_CACHE_IGNORES = (
    "_path_of",
    "_file",
    "read_text",
)  # models use them only to find the line of a mistake

Table = Mapping[str, Any]

KEYS: Table = {
    "sentence": "",
    "level": "",
    "counted": False,
    "size": [0],
    "findings": [""],
    "refused_by": "",
    "idle": [""],
    "world": {},
    "network": {},
    "budget": {},
    "shows": {},
    "unchecked": [""],
    "spares_brokers": False,
    "needs": {},
    "beyond": {},
}
"""The keys that a scope's entry may have, each with an example value of its type."""
NO_SETTINGS = "the name means no world: add a table `world`, or write as `roll:faults=2`"
TYPES = {str: "string", int: "natural number", bool: "boolean", dict: "table", list: "list"}


def _file() -> Path:
    """Return the path of `scopes.toml`."""
    return INSTALLED / "checker/model/scopes/scopes.toml"


def files_of_extensions(name: str = "scopes.toml") -> list[Path]:
    """Return the file of this name in the folder `scopes/` of each extension that has one."""
    return sorted(it for top in EXTENDING for it in INSTALLED.glob(f"{top}/*/scopes/{name}"))


def _path_of(file: str, scope: str = "") -> Path:
    """Return the path of a user's file of scopes, or else of the file that lists a scope."""
    if file:
        return Path(file)
    heading = re.compile(rf'^\["?{re.escape(scope.partition(":")[0])}[].":]', re.MULTILINE)
    listing = (path for path in files_of_extensions() if heading.search(read_text(path)))
    return next(listing, _file())


def read_entries_of(file: str) -> Mapping[str, Table]:
    """Read a user's file of scopes, or else the listed scopes, and validate nothing yet."""
    entries: dict[str, Table] = {}
    for path in [Path(file)] if file else [_file(), *files_of_extensions()]:
        try:
            entries |= read_toml(path)
        except UnreadableError as error:
            raise DataFileError(error.with_location(path)) from None
    return entries


def read_listed_entries() -> Mapping[str, Table]:
    """Read `scopes.toml` and the bugs' budgets, and validate all but `world` and `network`."""
    entries = {**read_entries_of("")}
    for name, entry in _budgets_of_bugs():
        entries[name] = {**entries.get(name, {}), **entry}
    for name, entry in entries.items():
        for word, reason in entry_mistakes(entry):
            raise error_at(name, word, reason)
    return entries


def _budgets_of_bugs() -> Iterator[tuple[str, Table]]:
    """Yield the entry of each budget that a known bug breaks. Its key `shows` says how."""
    for bug, file in bug_files().items():
        for name, budget in file.get("budgets", {}).items():
            shown = {key: budget[key] for key in ("invariant", "steps") if key in budget}
            others = {key: value for key, value in budget.items() if key not in shown}
            yield where_shown(name, bug, name), {**others, "shows": {"bug": bug, **shown}}


listed_entries = cache(read_listed_entries)


class ScopeError(DataFileError):
    """A mistake in a scope's entry. It keeps the arguments of `error_at`, to be located anew."""

    scope = words = reason = ""


def error_at(scope: str, words: str, reason: str, file: str = "") -> DataFileError:
    """Return an error about a scope, with its location in `file` or else in `scopes.toml`.

    The location is the first line of the scope's entry that contains `words`, or else its heading.
    """
    if "steps=" in scope:  # the name itself is the script
        return DataFileError(reason)
    path = _path_of(file, scope)
    text = read_text(path)
    entry = scope if f'["{scope}"' in text else scope.partition(":")[0]
    heading = re.compile(rf'\["?{re.escape(entry)}[]."]')
    lines, is_inside = {}, False
    for number, line in enumerate(text.split("\n"), 1):
        is_inside = bool(heading.match(line)) if line.startswith("[") else is_inside
        if is_inside and not line.startswith(("sentence", "#")):
            lines[number] = line
    at = next((at for at, line in lines.items() if words in line), min(lines, default=0))
    shown = scope if scope.isprintable() else repr(scope)
    error = ScopeError(f"{path}{f':{at}' if at else ''}: in {shown}, {reason}")
    error.scope, error.words, error.reason = scope, words, reason
    return error


def entry_mistakes(entry: object) -> Iterator[tuple[str, str]]:
    """Yield (offending word, reason) for each mistake in the keys that both protocols share."""
    if not isinstance(entry, dict):
        yield "", "a setting comes before the heading of the first scope"
        return
    yield from type_mistakes(entry, KEYS)
    yield from unknown_words("level", [entry.get("level", Level.QUICK)], [*map(str, Level)])
    if "size" in entry and len(entry["size"]) != len(fields(Size)):
        yield "size", "`size` has to be [states, transitions, depth]"
    if "level" in entry and "sentence" not in entry:
        yield "level", "a scope with a `level` needs a `sentence` that says what it is for"
    budget = {word: times for word, times in entry.get("budget", {}).items() if times != "any"}
    yield from type_mistakes(budget, dict.fromkeys(budget, 0))
    if "shows" in entry and entry["shows"].keys() != {"bug", "invariant", "steps"}:
        yield "shows", "a bug's budget has to have `invariant` and `steps`"
    needs = entry.get("needs", {})
    yield from type_mistakes(needs, dict.fromkeys(needs, ""))
    for bound, found in entry.get("beyond", {}).items():
        if not isinstance(found, list) or [*map(type, found)] not in ([str, int], [str, int, str]):
            yield (
                "beyond",
                f"`beyond.{bound}` has to be [settings, states] or [settings, states, end]",
            )


def out_of_bounds(key: str, value: object, least: int, most: int) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) for each number in a setting, at any depth, that is out of bounds."""
    if isinstance(value, dict):
        for name, each in value.items():
            yield from out_of_bounds(name, each, least, most)
    elif isinstance(value, list):
        for each in value:
            yield from out_of_bounds(key, each, least, most)
    elif isinstance(value, int) and not least <= value <= most:
        yield key, f"`{key}` has to be from {least} to {most}"


def unknown_words(
    kind: str, words: Collection[str], known: Collection[str]
) -> Iterator[tuple[str, str]]:
    """Yield (word, error message) for each of `words` that is not in `known`."""
    return ((each, unknown(kind, each, known)) for each in words if each not in known)


def type_mistakes(table: Table, examples: Table) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) for each setting that is unknown or has the wrong type.

    The caller must stop after an unknown setting, or else gets a KeyError.
    """
    yield from unknown_words("setting", table, examples)
    for key, value in table.items():
        if not _has_type_of(value, examples[key]):
            yield key, f"`{key}` has to be a {_type_name(examples[key])}"


def _has_type_of(value: object, example: object) -> bool:
    """Return whether a value has the type of `example`. Negative integers never match.

    A tuple of examples allows the type of any of them.
    """
    if isinstance(example, tuple):
        return any(_has_type_of(value, each) for each in example)
    if isinstance(value, list) and isinstance(example, list):
        return all(_has_type_of(each, example[0]) for each in value)
    return type(value) is type(example) and not (isinstance(value, int) and value < 0)


def _type_name(example: object, plural: str = "") -> str:
    """Name the type of `example` in words; a tuple stands for any one of its items' types."""
    if isinstance(example, tuple):
        return " or ".join(_type_name(each, plural) for each in example)
    inner = f" of {_type_name(example[0], 's')}" if isinstance(example, list) else ""
    return TYPES[type(example)] + plural + inner
