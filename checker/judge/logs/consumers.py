"""Acknowledged records that are in the log, and that a consumer may pass without being told.

Whether it misses one depends on the keys and on where consumers stand, which a client history
shows. So what is found here is no harm, and no pass either.
"""

from collections import OrderedDict
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from malachi_model.checker.exits import Exit
from malachi_model.checker.judge.logs.calls import Observed
from malachi_model.checker.judge.logs.events import Event, Place
from malachi_model.checker.judge.logs.facts import Facts
from malachi_model.checker.judge.logs.frontends import before_of
from malachi_model.checker.judge.logs.report import Report
from malachi_model.checker.protocol.codecs import key_text
from malachi_model.checker.protocol.environment import ReadEffect
from malachi_model.spec.replies import Records
from malachi_model.spec.vocabulary import Cursor, RangeId

RANGES = 8192
"""So many ranges are followed."""


class Top(NamedTuple):
    """The highest acknowledged offset of a range."""

    offset: int
    place: Place
    facts: Facts


@dataclass(slots=True)
class Source:
    """A range as consumers read it."""

    top: Top | None = None
    left: tuple[float, Place] | None = None
    """The lowest offset at which a consumer of a descendant has left it."""
    passed: tuple[float, Place, Top] | None = None
    """The first consumer that left it too early."""


class Consumers:
    """Compares where consumers go with what was acknowledged."""

    def __init__(self, report: Report) -> None:
        self._report = report
        self._sources: OrderedDict[RangeId, Source] = OrderedDict()

    def _of(self, range_id: RangeId) -> Source:
        if range_id not in self._sources:
            self._sources[range_id] = Source()
            if len(self._sources) > RANGES:
                self._close(*self._sources.popitem(last=False))
        return self._sources[range_id]

    def acknowledged(self, range_id: RangeId, new: Top) -> None:
        """Note an acknowledged offset."""
        source = self._of(range_id)
        top, began = source.top, new.facts.registered
        if top is None or top.offset < new.offset:
            source.top = new
        elif began and began[1].time > top.place.time + self._report.margin:
            source.top = new
            self._warn(
                f"{new.place}: {key_text(range_id)} goes back to offset {new.offset}, though"
                f" {top.offset} is acknowledged at {top.place}"
            )
        compare(source, source.left)

    def paged(self, event: Event, seen: Observed) -> None:
        """Note where a page of `read_consume` leaves ancestors."""
        cursor = seen.args["cursor"]
        first, offset = cursor if isinstance(cursor, Cursor) else (0, 0)
        match event.fields:
            case {"reply": {"ok": [_, [int(last), _], list(skips)]}, "before": term} if (
                last > first
            ):
                stamp = before_of(term, "before")[0].ranges.get(seen.args["range"])
            case _:
                return
        is_shown = "effects" in event.fields
        for each in stamp.block.parents[first:last] if is_shown and stamp and stamp.block else ():
            source, left = self._of(each), (max([offset, *ends_in(each, seen, skips)]), event.place)
            source.left, offset = min(source.left or left, left), 0
            compare(source, left)

    def end(self, topic: str | None = None) -> None:
        """No event follows, at all or for a topic that is deleted."""
        for each in [one for one in self._sources if topic in {None, one.topic}]:
            self._close(each, self._sources.pop(each))

    def _close(self, range_id: RangeId, source: Source) -> None:
        if source.passed is None:
            return
        offset, place, top = source.passed
        gone = top.facts.deleted
        if top.facts.registered and not (gone and gone.time <= place.time + self._report.margin):
            self._warn(
                f"{place}: a consumer leaves {key_text(range_id)} at offset {offset} without a"
                f" skip, though {top.offset} is acknowledged at {top.place}"
            )

    def _warn(self, text: str) -> None:
        said = f"{text}. Consumers may have missed records; --history decides that"
        self._report.flawed("passed", Exit.OK, said)
        self._report.tally["durability", "a consumer may have passed records"] += 1


def compare(source: Source, left: tuple[float, Place] | None) -> None:
    """Keep a consumer that has left a source below its top, unless that had expired."""
    top = source.top
    if left and top and left[0] <= top.offset and not source.passed and not top.facts.deleted:
        source.passed = *left, top


def ends_in(source: RangeId, seen: Observed, skips: list[object]) -> list[float]:
    """Up to where a page has read a source, or has told that it skips it."""
    ends: list[float] = [
        (got.records[-1].offset or 0) + 1
        for effect, got in seen.effects
        if isinstance(effect, ReadEffect) and effect.segment.range_id == source
        if isinstance(got, Records) and got.records
    ]
    for skip in skips:
        match skip:
            case {"source_range_id": [source.topic, source.seq], "from": int(at), "offsets": many}:
                ends.append(at + many if isinstance(many, int) else inf)
            case _:
                pass
    return ends
