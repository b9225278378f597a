"""The levels of a check, and the size that is recorded for a scope."""

from dataclasses import dataclass
from enum import StrEnum


class Level(StrEnum):
    """The thoroughness of a check, by how long it may take."""

    QUICK = "quick"
    """The default check: seconds."""
    DEEP = "deep"
    """The nightly check: at most two CPU hours."""
    EXHAUSTIVE = "exhaustive"
    """The full check, with no limit on its time."""


@dataclass(frozen=True, slots=True)
class Size:
    """The exact size of a model: its numbers of states and transitions, and its depth."""

    states: int
    transitions: int
    depth: int
