"""Validates the settings of a scope of the target: its table `network` in a file of scopes."""

from collections.abc import Iterator, Mapping
from dataclasses import fields
from itertools import takewhile

from malachi_model.checker.scope_files.scopes_file import (
    Table,
    error_at,
    out_of_bounds,
    read_entries_of,
    type_mistakes,
)
from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.extensions.target.model.scopes.bounds import Bounds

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


def validate_networks(entries: Mapping[str, Table]) -> None:
    """Raise an error for the first mistake in the `network` of a listed or generated scope."""
    for name, entry in entries.items():
        for word, reason in network_mistakes(entry):
            file = "" if name in read_entries_of("") else generated_file()
            raise error_at(name, word, reason, file)


def network_mistakes(entry: Table) -> Iterator[tuple[str, str]]:
    """Yield (offending word, reason) for each mistake in an entry's table `network`."""
    network = entry.get("network", {})
    yield from type_mistakes(network, OF_A_NETWORK)
    for key, (least, most) in BOUNDS_OF_A_NETWORK.items():
        yield from out_of_bounds(key, network.get(key), least, most)
    if network.get("segment_max_bytes") == 0:
        yield "segment_max_bytes", "`segment_max_bytes` has to be 1 or more"
    goals = network.get("goals", {})
    yield from type_mistakes(goals, {goal: [""] for goal in goals})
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
        if bounds.is_lossy and table.get(key):
            reason = "the covering search cannot run the client: remove `most_segments`"
            raise error_at(name, key, reason)
    for key, reason in _network_conflicts(bounds, own):
        raise error_at(name, key, reason)
    return table


def _network_conflicts(bounds: Bounds, own: Table) -> Iterator[tuple[str, str]]:
    # Yield (setting, reason) for each conflict. `own` has only the settings that are not inherited,
    # and a scope is lossy if it sets `most_segments`.
    if bounds.racks and len(bounds.racks) != bounds.brokers:
        yield "racks", f"`racks` needs a name for each of the {bounds.brokers} `brokers`"
    if bounds.min_domains is not None and not bounds.racks:
        yield "min_domains", "`min_domains` counts racks: give each broker one in `racks`"
    if not bounds.is_lossy:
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


def generated_file() -> str:
    """Return the path of the tables from which further scopes are generated."""
    return str(INSTALLED / "extensions/target/scopes/generated.toml")
