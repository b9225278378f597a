"""Reads and validates `scopes.toml`. Each mistake is reported in one line, with its location."""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import fields
from itertools import takewhile
from pathlib import Path
from typing import Any

from malachi_model.checker.model.cluster.settings import CHOICES, UNRELIABLE, Script
from malachi_model.checker.model.mechanisms.settings import Duty, FaultKind, World
from malachi_model.checker.model.mechanisms.variables import Left, Troubles
from malachi_model.checker.model.network.scopes.bounds import Bounds
from malachi_model.checker.model.scopes.generated_scopes import generated_entries
from malachi_model.checker.model.scopes.scope_types import Level, Size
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
    "needs": {},
    "beyond": {},
}
"""The keys that a scope's entry may have, each with an example value of its type."""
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
BOUNDS_OF_A_NETWORK = {
    "brokers": (1, 9),
    "frontends": (1, 9),
    "coordinators": (0, 9),
    "vnodes": (1, 2),
    "newcomers": (0, 9),
    "grace": (0, 1_000_000),
    "patience": (0, 1_000_000),
    "timeout": (0, 1_000_000),
    "most_faults": (0, 999),
    "most_segments": (0, 9),
    "most_moves": (0, 9),
    "most_states": (1, 999_999_999),
    "service_samples": (0, 999_999),
    "min_domains": (1, 9),
    "healing_window": (1, 999),
    "healing_patience": (1, 999),
    "client_retries": (0, 9),
    "client_timeouts": (0, 99),
    "client_restarts": (0, 99),
}
BOUNDS_OF_A_WORLD = {
    "segments": (1, 99),
    "batches": (1, 99),
    "tries": (1, 99),
    "at_once": (1, 99),
    "bits": (1, 8),
    "spares": (0, 1),
    "budgets": (1, 999_999),
    "roll_at": (0, 999_999),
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
OF_LEFT: Table = {
    **{each.name: each.default for each in fields(Left)},
    "keys": [0],
    "shapes": [[0]],
    "own": [[0]],
}
TABLES: Mapping[str, Table] = {
    "future": OF_LEFT,
    "before": OF_LEFT,
    "troubles": {each.name: each.default for each in fields(Troubles)},
}
"""For each sub-table of a scope's settings in `scopes.toml`, the keys that it allows.

Only scopes with a consumer have these sub-tables.
"""
OF_A_WORLD: Table = {
    **{each.name: each.default for each in fields(World) if isinstance(each.default, int)},
    **dict.fromkeys(("like", "retainer", "settles"), ""),
    **{key: [""] for key in ("sweepers", "kinds", "duties", "idle")},
    **{key: [0] for key in ("refreshes", "splits", "budgets")},
    **{key: {} for key in ("restarts", "script", *TABLES)},
    "batches": [[(0, "")]],
    "reshapes": [[0]],
}
"""The settings of `World` that `scopes.toml` may give, each with a sample value of its type.

Where the sample is a tuple, the setting may have the type of any of its items.
"""
OF_A_NETWORK: Table = {
    **{each.name: [""] if each.default == () else each.default for each in fields(Bounds)},
    "retention_max_bytes": 0,
    "retention_max_age_ms": 0,
    "segment_max_age_ms": 0,
    "min_domains": 0,
    "most_segments": (0, [0]),
    "most_states": 0,
    "goals": {},
    "like": "",
}
"""The settings of a scope of the target protocol, each with a sample value of its type."""
MOST_IN_OPEN = 3
"""The maximum number of frontends in an open search (one that follows no fixed script).

Such a search has names for the records of only this many frontends.
"""
TYPES = {str: "string", int: "natural number", bool: "boolean", dict: "table", list: "list"}


def _file() -> Path:
    """Return the path of `scopes.toml`."""
    return Path(__file__).resolve().with_name("scopes.toml")


def _path_of(file: str) -> Path:
    """Return the path of a user's file of scopes, or without one that of `scopes.toml`."""
    return Path(file) if file else _file()


def read_entries() -> Mapping[str, Table]:
    """Read and validate the table of each scope in `scopes.toml`, and of each generated one.

    A scope's script (its list of client and cluster actions) is parsed only later, when its model
    is built.
    """
    entries = read_entries_of("")
    for name, entry in entries.items():
        for word, reason in mistakes_in(entry):
            raise error_at(name, word, reason)
    file = str(Path(__file__).resolve().with_name("generated.toml"))
    generated = generated_entries(read_entries_of(file))
    for name, entry in generated.items():
        for word, reason in _network_mistakes(entry):
            raise error_at(name, word, reason, file)
    return {**entries, **generated}


def read_entries_of(file: str) -> Mapping[str, Table]:
    """Read a user's file of scopes, or without one `scopes.toml`, and validate nothing yet."""
    path = _path_of(file)
    try:
        return read_toml(path)
    except UnreadableError as error:
        raise DataFileError(error.with_location(path)) from None


class ScopeError(DataFileError):
    """A mistake in a scope's entry. It keeps the arguments of `error_at`, to be located anew."""

    scope = words = reason = ""


def error_at(scope: str, words: str, reason: str, file: str = "") -> DataFileError:
    """Return an error about a scope, with its location in `file` or else in `scopes.toml`.

    The location is the first line of the scope's entry that contains `words`, or else its heading.
    """
    if "steps=" in scope:  # the name itself is the script
        return DataFileError(reason)
    path = _path_of(file)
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


def mistakes_in(entry: object) -> Iterator[tuple[str, str]]:
    """Yield the mistakes in a scope's table in `scopes.toml`, as (offending word, reason).

    Callers should use only the first mistake.
    """
    if not isinstance(entry, dict):
        yield "", "a setting comes before the heading of the first scope"
        return
    yield from _type_mistakes(entry, KEYS)
    yield from _unknown_words("level", [entry.get("level", Level.QUICK)], [*map(str, Level)])
    if "size" in entry and len(entry["size"]) != len(fields(Size)):
        yield "size", "`size` has to be [states, transitions, depth]"
    if "level" in entry and "sentence" not in entry:
        yield "level", "a scope with a `level` needs a `sentence` that says what it is for"
    needs = entry.get("needs", {})
    yield from _type_mistakes(needs, dict.fromkeys(needs, ""))
    for bound, found in entry.get("beyond", {}).items():
        if not isinstance(found, list) or [*map(type, found)] not in ([str, int], [str, int, str]):
            yield (
                "beyond",
                f"`beyond.{bound}` has to be [settings, states] or [settings, states, end]",
            )
    yield from _network_mistakes(entry)
    world = entry.get("world", {})
    if "script" in world:
        yield from _type_mistakes(world, BESIDE_A_SCRIPT)
        yield from _type_mistakes(world["script"], OF_A_SCRIPT)
        yield from _out_of_bounds("faults", world.get("faults"), *COUNTS)
        yield from _script_mistakes(Script(**world["script"]), world.get("faults"))
        return
    yield from _type_mistakes(world, OF_A_WORLD)
    for key, examples in TABLES.items():
        yield from _type_mistakes(world.get(key, {}), examples)
    restarts = world.get("restarts", {})
    yield from _type_mistakes(restarts, dict.fromkeys(restarts, 0))
    for key, value in world.items():
        yield from _out_of_bounds(key, value, *BOUNDS_OF_A_WORLD.get(key, COUNTS))
    for key, kind in (("kinds", FaultKind), ("duties", Duty)):
        named = [str(each).lower() for each in world.get(key, ())]
        yield from _unknown_words(
            kind.__name__.lower(), named, [each.name.lower() for each in kind]
        )


def _network_mistakes(entry: Table) -> Iterator[tuple[str, str]]:
    network = entry.get("network", {})
    yield from _type_mistakes(network, OF_A_NETWORK)
    for key, (least, most) in BOUNDS_OF_A_NETWORK.items():
        yield from _out_of_bounds(key, network.get(key), least, most)
    if network.get("segment_max_bytes") == 0:
        yield "segment_max_bytes", "`segment_max_bytes` has to be 1 or more"
    goals = network.get("goals", {})
    yield from _type_mistakes(goals, {goal: [""] for goal in goals})
    if "network" in entry and "world" in entry:
        yield "world", "a scope has a `world` or a `network`, and not both"


def network_table(name: str, entries: Mapping[str, Table]) -> Table:
    """Return the settings of a scope of the target, with those of the scope that it is like."""
    table = dict(entries[name]["network"])
    if like := table.pop("like", ""):
        if like not in takewhile(name.__ne__, entries) or "network" not in entries[like]:
            raise error_at(name, "like", f"no network {like!r} is defined earlier in the file")
        inherited = dict(network_table(like, entries))
        if "most_segments" not in inherited:
            inherited.pop("most_states", None)  # one more request can multiply a plain scope
        table = inherited | table
    bounds = Bounds(**table)
    if not 1 <= bounds.replicas <= bounds.brokers:
        raise error_at(name, "replicas", f"`replicas` has to be from 1 to {bounds.brokers}")
    own = entries[name]["network"]
    if own.get("faults") and not bounds.most_faults:
        raise error_at(name, "most_faults", "no fault can happen: raise `most_faults`")
    for key in ("client_retries", "client_timeouts", "client_restarts"):
        if bounds.is_uncut and table.get(key):
            reason = "the covering search cannot run the client: remove `most_segments`"
            raise error_at(name, key, reason)
    for key, reason in _network_conflicts(bounds, own):
        raise error_at(name, key, reason)
    return table


def _network_conflicts(bounds: Bounds, own: Table) -> Iterator[tuple[str, str]]:
    if bounds.racks and len(bounds.racks) != bounds.brokers:
        yield "racks", f"`racks` needs a name for each of the {bounds.brokers} `brokers`"
    if bounds.min_domains is not None and not bounds.racks:
        yield "min_domains", "`min_domains` counts racks: give each broker one in `racks`"
    if not bounds.is_uncut:
        for key in ("most_moves", "service_samples"):
            if key in own:
                yield key, f"`{key}` is for the covering search: set `most_segments` and `repeats`"
        if bounds.repeats and bounds.must_succeed:
            # Each duplicate causes one more reply, and `must_succeed` keeps all of them in flight.
            reason = (
                "with both `repeats` and `must_succeed` the search has no end: take one out, or"
                " set `most_segments` and use `service_samples` in place of `must_succeed`"
            )
            yield "must_succeed" if "must_succeed" in own else "repeats", reason
    elif not bounds.repeats:
        yield "most_segments", "`most_segments` chooses the covering search: set `repeats = true`"
    elif bounds.must_succeed:
        yield "must_succeed", "the covering search has `service_samples`, and no `must_succeed`"


def conflicts_in(world: World) -> Iterator[tuple[str, str]]:
    """Yield each conflict between a scope's settings, as (offending word, reason)."""
    if len(world.refreshes) != (count := len(world.frontends)):
        yield "refreshes", f"`refreshes` needs a number for each frontend: `batches` has {count}"
    if len(world.frontends) > (most := BOUNDS_OF_A_SCRIPT["frontends"][1]):
        yield "batches", f"`batches` has a list for each frontend, and there are at most {most}"
    named = [*world.sweepers, *world.restarts, *filter(None, [world.retainer])]
    yield from _unknown_words("frontend", named, world.frontends)
    if world.script is None:
        yield from _feature_conflicts(world)
        yield from _key_mistakes(world)
        yield from _range_mistakes(world)


def _feature_conflicts(world: World) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) for each setting that excludes another, or lacks one that it needs."""
    features = {
        "reshapes": world.is_reshaped,
        "duties": world.has_brokers,
        "budgets": world.has_consumer,
        "like": world.is_calls_only,
    }
    chosen = [key for key, is_on in features.items() if is_on]
    if len(chosen) > 1:
        yield chosen[0], f"`{chosen[0]}` and `{chosen[1]}` do not go together"
    for key in TABLES:
        if getattr(world, key) != getattr(World(), key) and not world.has_consumer:
            yield key, f"`{key}` needs a consumer: give `future`, and do not empty `budgets`"
    if world.has_consumer and world.batches:
        yield "budgets", "with `budgets`, the records come from `future`, and not from `batches`"
    if not (world.has_consumer or world.frontends):
        yield "batches", "`batches` needs a list for each frontend, and there has to be one"
    if world.reads and not world.has_brokers:
        yield "reads", "`reads` needs `duties`"
    for name in sorted(world.restarts.keys() - world.readers):
        yield "restarts", f"{name} cannot restart without a refresh: give it one in `refreshes`"


def _key_mistakes(world: World) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) if a record's key is no position of the keyspace, where it must be."""
    last = (1 << world.bits) - 1
    if any(key > last for key in (*world.before.keys, *world.future.keys)):
        yield "keys", f"`keys` has to be from 0 to {last}: or raise `bits`"
    positions = {str(each) for each in range(last + 1)}
    if world.is_reshaped and not all(positions.issuperset(each) for each in world.batches):
        yield "batches", f'with `reshapes`, each of `batches` is a key from "0" to "{last}"'


def _range_mistakes(world: World) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) for each split or merge of a range that no other one can have made."""
    shapes: dict[str, list[tuple[int, ...]]] = {
        "splits": [(each,) for each in world.splits],
        "reshapes": [each for each in world.reshapes if each],
        "shapes": [*world.before.shapes, *world.future.shapes],
        "own": [*world.before.own, *world.future.own],
    }
    last = 2 * (sum(map(len, shapes.values())) - 1)  # each of the others makes at most two ranges
    for key, listed in shapes.items():
        for parents in listed:
            if len(parents) not in {1, 2}:
                yield key, f"each of `{key}` is one range to split, or two to merge"
            elif max(parents) > last:
                yield key, f"`{key}` names r{max(parents)}, which no split or merge makes"


def _script_mistakes(script: Script, faults: int | None) -> Iterator[tuple[str, str]]:
    yield from _unknown_words("unreliable part", script.unreliable, UNRELIABLE)
    for key, words in CHOICES.items():
        yield from _unknown_words(f"choice of {key}", [getattr(script, key)], words)
    for key, (least, most) in BOUNDS_OF_A_SCRIPT.items():
        yield from _out_of_bounds(key, getattr(script, key), least, most)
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


def _out_of_bounds(key: str, value: object, least: int, most: int) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) for each number in a setting, at any depth, that is out of bounds."""
    if isinstance(value, dict):
        for name, each in value.items():
            yield from _out_of_bounds(name, each, least, most)
    elif isinstance(value, list):
        for each in value:
            yield from _out_of_bounds(key, each, least, most)
    elif isinstance(value, int) and not least <= value <= most:
        yield key, f"`{key}` has to be from {least} to {most}"


def _unknown_words(
    kind: str, words: Collection[str], known: Collection[str]
) -> Iterator[tuple[str, str]]:
    """Yield (word, error message) for each of `words` that is not in `known`."""
    return ((each, unknown(kind, each, known)) for each in words if each not in known)


def _type_mistakes(table: Table, examples: Table) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) for each setting that is unknown or has the wrong type.

    The caller must stop after an unknown setting, or else gets a KeyError.
    """
    yield from _unknown_words("setting", table, examples)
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
