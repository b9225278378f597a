"""What lies between two stamps of one frontend: nothing, or calls of kinds that are not logged."""

from collections import OrderedDict
from collections.abc import Mapping
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple

from malachi_model.checker.judge.logs.calls import Mismatch
from malachi_model.checker.judge.logs.events import Place
from malachi_model.checker.judge.logs.stamps import FIELDS, HELD, RangeStamp, Stamp, written_range
from malachi_model.checker.protocol.codecs import key_text

if TYPE_CHECKING:
    from malachi_model.spec.vocabulary import RangeId

RANGES = 16_384
"""Of so many ranges a frontend's last stamp is kept."""
SETS: Mapping[str, set[str]] = {
    "produce": {"counter", "head", "roll", "unrecovered", "view", "journal"},
    "roll": {"roll", "fence"},
    "seal": {"counter", "head", "roll", "fence", "view", "journal"},
    "refresh": {"counter", "head", "roll", "fence", "view", "journal"},
    "recover": {"unrecovered"},
    "heal": {"counter", "head", "roll", "view", "journal"},
    "admin": {"view", "journal"},
}
"""The parts that calls of a kind may change in any way. A test holds the reference to this."""
RAISES: Mapping[str, set[str]] = {
    "produce": {"sequence"},
    "roll": {"sequence"},
    "recover": {"counter", "sequence"},
}
"""The parts that they only raise. The counter is bound so only while a head is cached."""


class Unseen(NamedTuple):
    """What may happen to a frontend without an event."""

    sets: frozenset[str]
    raises: frozenset[str]


@cache
def unseen(kinds: frozenset[str]) -> Unseen:
    """What the kinds may do that are not among these."""
    sets, raises = (
        frozenset(part for kind, parts in table.items() if kind not in kinds for part in parts)
        for table in (SETS, RAISES)
    )
    return Unseen(sets, raises)


def unexplained(last: RangeStamp, now: RangeStamp, may: Unseen, *, has_view: bool) -> str | None:
    """The first part of a range that changed, and that no unseen call can have changed so."""
    values: Any = zip(FIELDS, last, now, strict=False)
    for part, old, new in values if last[:HELD] != now[:HELD] else ():
        is_gone = part == "counter" and new is None  # no call takes a counter away (ROL-44)
        if old == new or (part in may.sets and not is_gone):
            continue
        is_free = old is None or (part == "counter" and last.head is None)
        if part not in may.raises or new is None or not (is_free or new > old):
            return str(part)
    if not has_view or "view" in may.sets:
        return None
    if last.block is not now.block and last.block != now.block:
        return "block"
    known = dict(last.segments)
    is_same = known | dict(now.segments) == dict(now.segments) | known
    return None if is_same and last.segments[-1:] == now.segments[-1:] else "segments"


class LastStamps:
    """The last stamp of each range of one frontend."""

    def __init__(self) -> None:
        self._ranges: OrderedDict[RangeId, tuple[RangeStamp, Place, int]] = OrderedDict()
        self._views = 0
        """How many views were installed. A stamp says nothing of a later view."""

    def compare(self, before: Stamp, may: Unseen) -> tuple[str, Mismatch, Place] | None:
        """The part in which a stamp cannot follow the last ones, and the event it contradicts."""
        for range_id, now in before.ranges.items():
            known = self._ranges.get(range_id)
            if known is None or known[0] is now:
                continue
            part = unexplained(known[0], now, may, has_view=known[2] == self._views)
            if part is not None:
                old, new = (written_range(range_id, each)[part] for each in (known[0], now))
                allowed = f"{old} or more" if part in may.raises else old
                allowed = "any number" if part in may.sets else allowed
                path = f"before the call, {part} of {key_text(range_id)}"
                return part, Mismatch(path, allowed, new), known[1]
        return None

    def keep(self, after: Stamp, place: Place, *, is_new_view: bool) -> None:
        """Remember a stamp, with the event that first showed each range so."""
        self._views += is_new_view
        for range_id, one in after.ranges.items():
            known = self._ranges.get(range_id)
            if known is None or known[0] is not one or known[2] != self._views:
                since = known[1] if known and known[0][:HELD] == one[:HELD] else place
                self._ranges[range_id] = one, since, self._views
        while len(self._ranges) > RANGES:
            self._ranges.popitem(last=False)

    def places(self, stamp: Stamp) -> tuple[Place, ...]:
        """The events that left the ranges of a stamp as they are."""
        known = {self._ranges[each][1] for each in stamp.ranges if each in self._ranges}
        return tuple(sorted(known)[-2:])
