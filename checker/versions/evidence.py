"""Counts what a user's own code has done, so that a verdict can say what was tested.

Probes and wrappers call `note`. A search or a batch of runs takes what was noted meanwhile into its
result, so the counts also arrive from other processes and from the cache.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

Evidence = Counter[str]
"""How often each label was noted."""

_CACHE_IGNORES = ("_GATHERING",)  # no rule or invariant reads it
_GATHERING: list[Evidence] = []


def note(label: str) -> None:
    """Count a label, in each `gathering` that is under way."""
    for evidence in _GATHERING:
        evidence[label] += 1


def note_all(found: Evidence) -> None:
    """Count what another process has gathered."""
    for evidence in _GATHERING:
        evidence.update(found)


@contextmanager
def gathering() -> Iterator[Evidence]:
    """Yield a counter of the labels that this process notes within the block."""
    _GATHERING.append(Counter())
    try:
        yield _GATHERING[-1]
    finally:
        _GATHERING.pop()


class Noting(set[str]):
    """A set for `probes.reporting_to`. It stays empty, or the cache would take it for a memo."""

    def add(self, label: str, /) -> None:
        """Note a label."""
        note(label)
