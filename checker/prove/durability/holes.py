"""At which steps the proof fails without each repair that the theorem needs."""

from collections.abc import Collection, Mapping
from typing import NamedTuple


class Need(NamedTuple):
    """Why the theorem needs a repair."""

    hole: str
    """The hole that it closes, as `findings` names it."""
    steps: tuple[str, ...]
    """The steps that fail if this repair alone is left out."""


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
    """Return the repairs that a step needs, and that are not among these."""
    return [name for name, need in NEEDED.items() if name not in repairs and step in need.steps]
