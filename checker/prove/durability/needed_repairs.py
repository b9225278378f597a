"""Lists the repairs that the durability proof needs, and the steps that fail without each."""

from collections.abc import Collection, Mapping
from typing import NamedTuple


class Need(NamedTuple):
    """Why the durability proof needs one repair: the hole it closes, and the steps that need it."""

    hole: str
    """The name of the hole that the repair closes, as the command `findings` prints it."""
    steps: tuple[str, ...]
    """The names of the proof steps that fail if only this repair is left out."""


NEEDED: Mapping[str, Need] = {
    "fetch-topic": Need("refused-command", ("a reply brings a view",)),
    "no-replay": Need("stale-replay", ("a read is installed",)),
    "keep-edge": Need("expired-range", ("a deletion lands", "a registration lands")),
    "fixed-head": Need("moved-head", ("a move of an active segment lands",)),
    "listed-replicas": Need("moved-head", ("a move is sent", "a failover is sent")),
    "expected-replicas": Need(
        "late-move",
        ("a move of a sealed segment lands", "a failover is decided", "a segment is healed"),
    ),
    "keep-latch": Need(
        "forgotten-fence", ("a copy is removed", "a move of a sealed segment lands")
    ),
}


def lacking(step: str, repairs: Collection[str]) -> list[str]:
    """Return the repairs that a step of the proof needs, and that are missing from `repairs`."""
    return [name for name, need in NEEDED.items() if name not in repairs and step in need.steps]
