"""Finds hints in an event log that a consumer missed records, and was not told.

These are records that were acknowledged or read before. Whether the consumer really missed one
depends on the keys and on the consumers' positions, which only a client history shows. So such a
hint counts neither as harm nor as a pass.
"""

from collections import OrderedDict
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from malachi_model.checker.model.calls.environment import ReadEffect
from malachi_model.checker.model.calls.wire_codecs import key_text
from malachi_model.checker.observe.logs.log_format import EventPlace, LogEvent
from malachi_model.checker.observe.logs.log_report import LogReport, LossHint
from malachi_model.checker.observe.logs.logged_calls import LoggedCall
from malachi_model.checker.observe.logs.segment_facts import SegmentFacts
from malachi_model.checker.observe.logs.stamped import stamp_before
from malachi_model.spec.replies import Records
from malachi_model.spec.vocabulary import Cursor, RangeId, Record

RANGES = 8192
"""The most ranges for which the acknowledged and the read offsets are tracked."""
RECORDS = 20_000
"""The most records that are remembered for comparison with later reads."""


class Top(NamedTuple):
    """The highest offset of a range that was acknowledged or read."""

    offset: int
    place: EventPlace
    facts: SegmentFacts


@dataclass(slots=True)
class RangeProgress:
    """What is known of one range: its highest acknowledged and read offsets, and its keys.

    It also holds the offset at which consumers left the range for a descendant.
    """

    top: Top | None = None
    read: Top | None = None
    block: tuple[object, EventPlace] | None = None
    """The range's key bounds and ancestors as a frontend logged them, with that event."""
    left: tuple[float, EventPlace] | None = None
    """The lowest offset at which a consumer left this range to go on in a descendant range."""


class Consumers:
    """Compares the offsets that consumers read or skip with those that were acknowledged."""

    def __init__(self, report: LogReport) -> None:
        self._report = report
        self._sources: OrderedDict[RangeId, RangeProgress] = OrderedDict()
        self._read: OrderedDict[tuple[RangeId, int], tuple[int, EventPlace]] = OrderedDict()

    def _progress_of(self, range_id: RangeId) -> RangeProgress:
        """Return a range's progress. Adding a new range may check and evict the oldest one."""
        if range_id not in self._sources:
            self._sources[range_id] = RangeProgress()
            if len(self._sources) > RANGES:
                self._warn_if_skipped(*self._sources.popitem(last=False))
        return self._sources[range_id]

    def note_acknowledged(self, range_id: RangeId, new: Top) -> None:
        """Note a range's acknowledged offset, and warn if a newer segment reuses old offsets."""
        source = self._progress_of(range_id)
        top, began = source.top, new.facts.registered
        if top is None or top.offset < new.offset:
            source.top = new
        elif began and began[1].time > top.place.time + self._report.margin:
            source.top = new
            text = (
                f"{key_text(range_id)} goes back to offset {new.offset}, though"
                f" {top.offset} is acknowledged at {top.place}"
            )
            self._add_loss_hint(new.place, range_id, text)

    def note_delivered(self, range_id: RangeId, records: tuple[Record, ...], new: Top) -> None:
        """Note how far a range was read, and warn if a remembered offset has another record."""
        source = self._progress_of(range_id)
        if source.read is None or source.read.offset < new.offset:
            source.read = new
        for record in records:
            at, content = (range_id, record.offset or 0), hash((record.key, record.value))
            known = self._read.setdefault(at, (content, new.place))
            if known[0] != content:
                self._read[at] = content, new.place
                text = (
                    f"offset {at[1]} of {key_text(range_id)} holds another record"
                    f" than at {known[1]}"
                )
                self._add_loss_hint(new.place, range_id, text)
        while len(self._read) > RECORDS:
            self._read.popitem(last=False)

    def note_ranges(self, event: LogEvent) -> None:
        """Note the keys and ancestors of an event's child ranges, and warn if views disagree."""
        if "before" not in event.fields:
            return
        for range_id, one in stamp_before(event).ranges.items():
            if one.block and one.block.parents:
                source = self._progress_of(range_id)
                block = one.block.key_start, one.block.key_end, one.block.parents
                if source.block is None or source.block[0] != block:
                    if source.block:
                        text = (
                            f"{key_text(range_id)} has other keys or ancestors"
                            f" than at {source.block[1]}"
                        )
                        self._add_loss_hint(event.place, range_id, text)
                    source.block = block, event.place

    def note_page(self, event: LogEvent, seen: LoggedCall, parents: tuple[RangeId, ...]) -> None:
        """Note how far a page of `read_consume` read each ancestor range before it moved on."""
        cursor = seen.args["cursor"]
        first, offset = cursor if isinstance(cursor, Cursor) else (0, 0)
        match event.fields:
            case {"reply": {"ok": [_, [int(last), _], list(skips)]}} if last > first:
                passed = parents[first:last]
            case _:
                return
        for each in passed:
            source = self._progress_of(each)
            left = (first_unread(offset, each, seen, skips), event.place)
            source.left, offset = min(source.left or left, left), 0

    def check_and_forget(self, topic: str | None = None) -> None:
        """Warn of skipped records in all ranges, or in a deleted `topic`, and forget the ranges."""
        for each in [one for one in self._sources if topic in {None, one.topic}]:
            self._warn_if_skipped(each, self._sources.pop(each))
        for at in [one for one in self._read if one[0].topic == topic]:
            del self._read[at]

    def _warn_if_skipped(self, range_id: RangeId, source: RangeProgress) -> None:
        """[RDG-20] Warn if a consumer skipped records of a range and was not told so.

        A consumer must be told of expired records too.
        """
        for top, verb in ((source.top, "acknowledged"), (source.read, "read")):
            if top and source.left and source.left[0] <= top.offset:
                offset, place = source.left
                self._add_loss_hint(
                    place,
                    range_id,
                    f"a consumer leaves {key_text(range_id)} at offset {offset} without a"
                    f" skip, though {top.offset} is {verb} at {top.place}",
                )
                return

    def _add_loss_hint(self, place: EventPlace, range_id: RangeId, text: str) -> None:
        """Add a hint to the report that consumers may have missed records of a range."""
        self._report.add_hint("passed", LossHint(place, range_id, text))


def intervals_read(seen: LoggedCall, source: RangeId) -> list[tuple[int, int]]:
    """Return the offset intervals (first, end) that a logged call read from a range."""
    return [
        (got.records[0].offset or 0, (got.records[-1].offset or 0) + 1)
        for effect, got in seen.effects
        if isinstance(effect, ReadEffect) and effect.segment.range_id == source
        if isinstance(got, Records) and got.records
    ]


def first_unread(offset: float, source: RangeId, seen: LoggedCall, skips: list[object]) -> float:
    """Return the first offset of a range, from `offset` on, that a page neither reads nor skips."""
    stretches: list[tuple[int, float]] = [*intervals_read(seen, source)]
    for skip in skips:
        match skip:
            case {"source_range_id": [source.topic, source.seq], "from": int(at), "offsets": many}:
                stretches.append((at, at + many if isinstance(many, int) else inf))
            case _:
                pass
    for start, end in sorted(stretches):
        offset = max(offset, end) if start <= offset else offset
    return offset
