"""Finds hints in an event log that a consumer missed records, and was not told.

These are records that were acknowledged or read before. Whether the consumer really missed one
depends on the keys and on the consumers' positions, which only a client history shows. So such a
hint counts neither as harm nor as a pass.

For example, r0 is split, and offset 9 of r0 is acknowledged. A consumer of a child range reads r0
up to offset 6, and then moves on to the child. Its page (the reply to one read) reports no skip, so
it may have missed the offsets 7 to 9.
"""

from collections import OrderedDict
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from malachi_model.checker.calls.environment import ReadEffect
from malachi_model.checker.support.wording import id_text
from malachi_model.extensions.observe.logs.calls.logged_calls import LoggedCall
from malachi_model.extensions.observe.logs.calls.stamped import stamp_before
from malachi_model.extensions.observe.logs.checks.segment_facts import SegmentFacts
from malachi_model.extensions.observe.logs.formats.log_format import EventPlace, LogEvent
from malachi_model.extensions.observe.logs.results.log_report import LogReport, LossHint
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
        self._progress: OrderedDict[RangeId, RangeProgress] = OrderedDict()
        self._read: OrderedDict[tuple[RangeId, int], tuple[int, EventPlace]] = OrderedDict()
        """For each recently read (range, offset): the hash of its record, and the event."""

    def _progress_of(self, range_id: RangeId) -> RangeProgress:
        """Return a range's progress. Adding a new range may check and evict the oldest one."""
        if range_id not in self._progress:
            self._progress[range_id] = RangeProgress()
            if len(self._progress) > RANGES:
                self._warn_if_skipped(*self._progress.popitem(last=False))
        return self._progress[range_id]

    def note_acknowledged(self, range_id: RangeId, new: Top) -> None:
        """Note a range's acknowledged offset, and warn if a newer segment reuses old offsets."""
        progress = self._progress_of(range_id)
        top, registered = progress.top, new.facts.registered
        if top is None or top.offset < new.offset:
            progress.top = new
        elif registered and registered.place.time > top.place.time + self._report.margin:
            # The segment began after `top` was acknowledged, so this is not just a late reply.
            progress.top = new
            text = (
                f"{id_text(range_id)} goes back to offset {new.offset}, though"
                f" {top.offset} is acknowledged at {top.place}"
            )
            self._add_loss_hint(new.place, range_id, text)

    def note_delivered(self, range_id: RangeId, records: tuple[Record, ...], new: Top) -> None:
        """Note how far a range was read, and warn if a remembered offset has another record."""
        progress = self._progress_of(range_id)
        if progress.read is None or progress.read.offset < new.offset:
            progress.read = new
        for record in records:
            offset = record.offset or 0
            content = hash((record.key, record.value))
            old_content, old_place = self._read.setdefault((range_id, offset), (content, new.place))
            if old_content != content:
                self._read[range_id, offset] = content, new.place
                text = (
                    f"offset {offset} of {id_text(range_id)} holds another record"
                    f" than at {old_place}"
                )
                self._add_loss_hint(new.place, range_id, text)
        while len(self._read) > RECORDS:
            self._read.popitem(last=False)

    def note_ranges(self, event: LogEvent) -> None:
        """Note the keys and ancestors of an event's child ranges, and warn if views disagree."""
        if "before" not in event.fields:
            return
        for range_id, stamp in stamp_before(event).ranges.items():
            if stamp.block and stamp.block.parents:
                progress = self._progress_of(range_id)
                block = stamp.block.key_start, stamp.block.key_end, stamp.block.parents
                if progress.block is None or progress.block[0] != block:
                    if progress.block:
                        text = (
                            f"{id_text(range_id)} has other keys or ancestors"
                            f" than at {progress.block[1]}"
                        )
                        self._add_loss_hint(event.place, range_id, text)
                    progress.block = block, event.place

    def note_page(self, event: LogEvent, logged: LoggedCall, parents: tuple[RangeId, ...]) -> None:
        """Note how far a page of `read_consume` read each ancestor range before it moved on."""
        cursor = logged.args["cursor"]
        # A cursor is an index into the range's ancestors, with an offset in that ancestor.
        first, offset = cursor if isinstance(cursor, Cursor) else (0, 0)
        match event.fields:
            case {"reply": {"ok": [_, [int(last), _], list(skips)]}} if last > first:
                passed = parents[first:last]
            case _:
                return
        for ancestor in passed:
            progress = self._progress_of(ancestor)
            left = (first_unread(offset, ancestor, logged, skips), event.place)
            progress.left = min(progress.left or left, left)
            offset = 0  # the next ancestor is read from its beginning

    def check_and_forget(self, topic: str | None = None) -> None:
        """Warn of skipped records in all ranges, or in a deleted `topic`, and forget the ranges."""
        for range_id in [one for one in self._progress if topic in {None, one.topic}]:
            self._warn_if_skipped(range_id, self._progress.pop(range_id))
        for key in [one for one in self._read if one[0].topic == topic]:
            del self._read[key]

    def _warn_if_skipped(self, range_id: RangeId, progress: RangeProgress) -> None:
        """[RDG-20] Warn if a consumer skipped records of a range and was not told so.

        A consumer must be told of expired records too.
        """
        for top, verb in ((progress.top, "acknowledged"), (progress.read, "read")):
            if top and progress.left and progress.left[0] <= top.offset:
                offset, place = progress.left
                self._add_loss_hint(
                    place,
                    range_id,
                    f"a consumer leaves {id_text(range_id)} at offset {offset} without a"
                    f" skip, though {top.offset} is {verb} at {top.place}",
                )
                return

    def _add_loss_hint(self, place: EventPlace, range_id: RangeId, text: str) -> None:
        """Add a hint to the report that consumers may have missed records of a range."""
        self._report.add_hint("passed", LossHint(place, range_id, text))


def intervals_read(logged: LoggedCall, source: RangeId) -> list[tuple[int, int]]:
    """Return the offset intervals (first, end) that a logged call read from a range."""
    return [
        (answer.records[0].offset or 0, (answer.records[-1].offset or 0) + 1)
        for effect, answer in logged.effects
        if isinstance(effect, ReadEffect) and effect.segment.range_id == source
        if isinstance(answer, Records) and answer.records
    ]


def first_unread(offset: float, source: RangeId, logged: LoggedCall, skips: list[object]) -> float:
    """Return the first offset of a range, from `offset` on, that a page neither reads nor skips."""
    covered: list[tuple[int, float]] = [*intervals_read(logged, source)]
    for skip in skips:
        match skip:
            case {
                "source_range_id": [source.topic, source.seq],
                "from": int(skip_start),
                "offsets": length,
            }:
                covered.append(
                    (skip_start, skip_start + length if isinstance(length, int) else inf)
                )
            case _:
                pass
    for start, end in sorted(covered):
        offset = max(offset, end) if start <= offset else offset
    return offset
