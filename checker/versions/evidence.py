"""Counts what a user's own code has done, so that a verdict can say what was tested.

Probes and wrappers call `note`. A search or a batch of runs takes what was noted meanwhile into its
result, so the counts also arrive from other processes and from the cache.

To have run is not to have been tested. For example, the test of recovery tries a split, and looks
only at whether that succeeds. So code also calls `note_seen`, which counts only where the
invariants see the state that follows.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager

Evidence = Counter[str]
"""How often each label was noted."""

_CACHE_IGNORES = ("_GATHERING", "_SEEING")  # no rule or invariant reads them
_GATHERING: list[Evidence] = []
_SEEING: list[Callable[[str], None] | None] = []
"""The last of these takes the labels of `note_seen`. None drops them."""
SEEN = "seen: "


def note(label: str) -> None:
    """Count a label, in each `gathering` that is under way."""
    for evidence in _GATHERING:
        evidence[label] += 1


def note_seen(label: str) -> None:
    """Note that the invariants see the effect of some code, if they do."""
    if take := _SEEING[-1] if _SEEING else note:
        take(SEEN + label)


def seen_in(evidence: Evidence) -> Evidence:
    """Return the labels of `note_seen`."""
    return Counter({it.removeprefix(SEEN): evidence[it] for it in evidence if it.startswith(SEEN)})


@contextmanager
def seeing_by(take: Callable[[str], None] | None) -> Iterator[None]:
    """Within the block, `note_seen` hands its labels to `take`. With None, nothing is seen."""
    _SEEING.append(take)
    try:
        yield
    finally:
        _SEEING.pop()


def is_unseen() -> bool:
    """Return whether no invariant will see the effect of the code that is running."""
    return bool(_SEEING) and _SEEING[-1] is None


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


class NotingSeen(Noting):
    """The same, for probes that also say whether the invariants see their effect."""

    def add(self, label: str, /) -> None:
        """Note a label in both ways."""
        note(label)
        note_seen(label)
