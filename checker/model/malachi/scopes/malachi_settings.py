"""Validates the settings of a scope of Malachi: its table `world` in a file of scopes."""

from collections.abc import Iterator, Mapping
from dataclasses import fields

from malachi_model.checker.model.malachi.cluster.settings import CHOICES, UNRELIABLE, Script
from malachi_model.checker.model.malachi.scopes.small_models import small_models
from malachi_model.checker.scope_files.scopes_file import (
    Table,
    error_at,
    out_of_bounds,
    read_listed_entries,
    type_mistakes,
    unknown_words,
)

BESIDE_A_SCRIPT: Table = {"script": {}, "faults": 0, "is_sure": False, "like": ""}
BOUNDS_OF_A_SCRIPT = {
    "frontends": (1, 9),
    "brokers": (1, 9),
    "replicas": (1, 9),
    "vnodes": (1, 2),
    "window": (1, 999_999),
    "tick": (0, 999_999),
    "bits": (1, 3),  # a key is one digit, and the audit needs a key for each range
    "domains": (0, 9),
    "roll_at": (0, 999_999),
    "acts": (0, 99),
}
COUNTS = (0, 100)
"""The bounds of each other number in a table `world`. A search ends only far below the upper."""
OF_A_SCRIPT: Table = {
    **{each.name: each.default for each in fields(Script)},
    "first": [""],
    "together": [[""]],
    "last": [""],
    "unreliable": [""],
    "anytime": [""],
    "steps": [""],
}
MOST_IN_OPEN = 3
"""The maximum number of frontends in an open search (one that follows no fixed script).

Such a search has names for the records of only this many frontends.
"""


def read_entries(listed: Mapping[str, Table] | None = None) -> Mapping[str, Table]:
    """Read the table of each listed scope, and validate those that have a script.

    A scope's script (its list of client and cluster actions) is parsed only later, when its model
    is built. Pass `listed` if `scopes.toml` has been read already.
    """
    entries = listed or read_listed_entries()
    for name, entry in entries.items():
        if "script" in entry.get("world", {}):
            for word, reason in mistakes_beside_a_script(entry["world"]):
                raise error_at(name, word, reason)
    return entries


def malachi_mistakes(entry: Table) -> Iterator[tuple[str, str]]:
    """Yield (offending word, reason) for each mistake in an entry's table `world`."""
    settings = entry.get("world", {})
    if "script" in settings or settings.keys() <= BESIDE_A_SCRIPT.keys():
        return mistakes_beside_a_script(settings)
    return small_models("world").mistakes_in(settings)


def mistakes_beside_a_script(settings: Table) -> Iterator[tuple[str, str]]:
    """Yield the same for a table `world` that has a script, or is like one that has."""
    yield from type_mistakes(settings, BESIDE_A_SCRIPT)
    yield from type_mistakes(settings.get("script", {}), OF_A_SCRIPT)
    yield from out_of_bounds("faults", settings.get("faults"), *COUNTS)
    if "script" in settings:
        yield from _script_mistakes(Script(**settings["script"]), settings.get("faults"))


def _script_mistakes(script: Script, faults: int | None) -> Iterator[tuple[str, str]]:
    yield from unknown_words("unreliable part", script.unreliable, UNRELIABLE)
    for key, words in CHOICES.items():
        yield from unknown_words(f"choice of {key}", [getattr(script, key)], words)
    for key, (least, most) in BOUNDS_OF_A_SCRIPT.items():
        yield from out_of_bounds(key, getattr(script, key), least, most)
    if script.brokers <= script.replicas // 2:
        yield "replicas", f"{script.replicas} replicas never have a majority: set more `brokers`"
    if script.steps and (script.first or script.acts or script.anytime or script.unreliable):
        yield "steps", "`steps` is the entire run: take out all other actions, and `unreliable`"
    yield from (
        _open_script_mistakes(script) if script.is_open else _fixed_script_mistakes(script, faults)
    )


def _open_script_mistakes(script: Script) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) for each setting that an open script may not have."""
    if script.together or script.last != Script().last:
        yield "acts", "an open script has `first` alone: take out `together` and `last`"
    if script.acts and script.frontends > MOST_IN_OPEN:
        yield "frontends", f"an open script has at most {MOST_IN_OPEN} frontends"


def _fixed_script_mistakes(script: Script, faults: int | None) -> Iterator[tuple[str, str]]:
    if script.anytime:
        yield "anytime", "`anytime` is for an open script: say how many may begin, as in `acts = 3`"
    if faults and not (script.unreliable and any(script.together)):
        yield "faults", "no fault can happen: that takes `unreliable`, and actions in `together`"
    if script.unreliable and faults is None:
        yield "unreliable", "no fault can happen: say how many may, as in `world.faults = 1`"
    if not (script.first or any(script.together) or script.last):
        yield "last", "nothing happens: put an action into `first`, `together` or `last`"
