"""Lists the repairs that the durability proof needs, and the steps that fail without each."""

from collections.abc import Collection, Mapping
from typing import NamedTuple


class RepairNeed(NamedTuple):
    """Why the durability proof needs one repair: the bug it closes, and the steps that need it."""

    protocol_bug: str
    """The name of the bug that the repair closes, as the command `findings` prints it."""
    steps: tuple[str, ...]
    """The names of the proof steps that fail if only this repair is left out."""


NEEDED: Mapping[str, RepairNeed] = {
    "fetch-topic": RepairNeed("refused-command", ("a reply brings a view",)),
    "no-replay": RepairNeed("stale-replay", ("a read is installed",)),
    "read-horizon": RepairNeed(
        "uncommitted-read",
        (
            "an offset is read",
            "a page is read",
            "a page of a history is read",
            "a history is read",
            "a recovery decides",
        ),
    ),
    "keep-edge": RepairNeed("expired-range", ("a deletion lands", "a registration lands")),
    "fixed-head": RepairNeed("moved-head", ("a move of an active segment lands",)),
    "listed-replicas": RepairNeed("moved-head", ("a move is sent", "a failover is sent")),
    "expected-replicas": RepairNeed(
        "late-move",
        (
            "a move of a sealed segment lands",
            "a new replica is named",
            "a failover is decided",
            "a move is sent",
        ),
    ),
    "keep-latch": RepairNeed("forgotten-fence", ("a copy is removed", "an old copy is cleared")),
    "numbered-removals": RepairNeed("late-removal", ("a healing copy arrives",)),
}


def missing_repairs(step: str, repairs: Collection[str]) -> list[str]:
    """Return the repairs that a step of the proof needs, and that are missing from `repairs`."""
    return [name for name, need in NEEDED.items() if name not in repairs and step in need.steps]
