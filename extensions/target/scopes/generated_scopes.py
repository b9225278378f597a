"""Generates scopes of the target from the tables in `generated.toml`."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Any

from malachi_model.checker.scope_files.scope_levels import Level

Table = Mapping[str, Any]
COLUMNS = ("starts", "pairs", "faults")
EACH_BROKER = "each broker "


def generated_entries(families: Mapping[str, Table]) -> dict[str, Table]:
    """Return an entry, as `scopes.toml` has them, for each combination in each family."""
    entries: dict[str, Table] = {}
    for family in families.values():
        columns = [list(family[column]) for column in COLUMNS]
        costly = {tuple(name.split("-")) for name in family.get("deep", ())}
        assert costly <= {*product(*columns)}, "`deep` names combinations of its family"
        default = set(each_pair_once(columns)) - costly
        for names in product(*columns):
            parts = [family[column][name] for column, name in zip(COLUMNS, names, strict=True)]
            entries["-".join(("target", *names))] = {
                "sentence": "; ".join(part["sentence"] for part in parts),
                "level": str(Level.QUICK if names in default else Level.DEEP),
                "network": _network([family["network"], *parts]),
                "is_generated": True,
            }
    return entries


def each_pair_once(columns: Sequence[Sequence[str]]) -> Iterator[tuple[str, ...]]:
    """Yield the fewest rows of three columns in which any two entries of two columns meet.

    The two longest columns are combined in full, and the shortest rotates, as in a Latin square.
    """
    short, middle, long = sorted(range(len(columns)), key=lambda at: len(columns[at]))
    for one, other in product(range(len(columns[middle])), range(len(columns[long]))):
        chosen = {middle: one, long: other, short: (one + other) % len(columns[short])}
        yield tuple(column[chosen[at]] for at, column in enumerate(columns))


def _network(parts: Sequence[Table]) -> Table:
    """Join settings. Lines and goals add up, and of any other setting the last counts."""
    network: dict[str, Any] = {}
    for part in parts:
        for key, value in part.items():
            if key in {"first", "requests", "ticks", "faults"}:
                network[key] = [*network.get(key, ()), *value]
            elif key == "goals":
                network[key] = {**network.get(key, {}), **value}
            elif key != "sentence":
                network[key] = value
    brokers = [f"b{number + 1} " for number in range(network["brokers"])]
    faults = (it.replace(EACH_BROKER, name) for it in network.get("faults", ()) for name in brokers)
    return {**network, "faults": list(dict.fromkeys(faults))}
