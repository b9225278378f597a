"""Finds the acknowledged records that a page omits although it had to deliver them.

A page omits the offsets that its cursor passes unread. If it says that nothing is left, it also
omits all higher offsets. That is harmless if the records there have expired, or if the frontend
does not have to know of them yet. It has to know of a record once it has acknowledged it, or has
refreshed its view and recovered the range since another frontend did.

For example, a frontend acknowledges offset 7, and later tells a consumer at offset 5 that nothing
is left. That page (the reply to one read) omits the offsets from 5 on, although 7 was *due*: the
frontend had to deliver it.

A `Top` is an acknowledged offset with its event. `margin` is the most by which two nodes' clocks
differ, so two events are ordered only if their times differ by more.
"""

from bisect import bisect_left, insort
from collections import OrderedDict, deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple

from malachi_model.checker.support.wording import id_text
from malachi_model.extensions.observe.logs.calls.logged_calls import LoggedCall
from malachi_model.extensions.observe.logs.checks import consumers
from malachi_model.extensions.observe.logs.checks.consumers import (
    RANGES,
    RECORDS,
    Top,
    first_unread,
)
from malachi_model.extensions.observe.logs.checks.segment_facts import (
    Omission,
    Omitted,
    SegmentFacts,
)
from malachi_model.extensions.observe.logs.formats.log_format import EventPlace, LogEvent
from malachi_model.extensions.observe.logs.results.log_report import LogReport, LogViolation
from malachi_model.reference import vnodes
from malachi_model.spec.vocabulary import DONE, Cursor, RangeId, SegmentId, VnodeId

PAGES = frozenset({"read_consume", "stream_history", "read_history"})
"""The calls that give records to consumers."""
WINDOW = RECORDS // 2
"""For how many later acknowledgements and omissions an omission waits before it is checked.

An acknowledgement may come later in the log than a page that it preceded.
"""
OFFSET, FIRST = attrgetter("offset"), attrgetter("first")


class VnodeRead(NamedTuple):
    """What the log shows about the time at which a frontend read one vnode."""

    installed: EventPlace
    entry: EventPlace | None
    """The last command that the read saw, if it is logged."""
    earliest: float
    """A time before which the read cannot have happened."""


class RangeDuty(NamedTuple):
    """What a frontend has to know of one range."""

    own: Top | None = None
    """The highest offset that the frontend has acknowledged itself."""
    refresh: VnodeRead | None = None
    """The last refresh after which the frontend has recovered the range."""
    end: int | None = None
    """The highest end that a recovery has brought."""


@dataclass(slots=True)
class Duties:
    """What one frontend has to know, from the calls that it has logged since its start."""

    refreshes: dict[VnodeId | None, VnodeRead] = field(default_factory=dict)
    ranges: OrderedDict[RangeId, RangeDuty] = field(default_factory=OrderedDict)

    def duty_for(self, range_id: RangeId) -> RangeDuty:
        """Return what the frontend must know of a range; an empty `RangeDuty` if nothing."""
        return self.ranges.get(range_id) or RangeDuty()

    def note_view(
        self, event: LogEvent, entries: Mapping[VnodeId, EventPlace | None], previous_time: float
    ) -> None:
        """Note that the frontend installed a view; `entries` has each vnode's last command.

        `previous_time` is that of the frontend's previous event. A restart reads its view later.
        """
        for vnode, entry in entries.items():
            earliest = min(entry.time, event.place.time) if entry else -inf
            earliest = max(earliest, previous_time) if event.name == "open" else earliest
            self.refreshes[vnode] = VnodeRead(event.place, entry, earliest)

    def note_acknowledged(self, range_id: RangeId, new: Top) -> None:
        """Note an offset that the frontend has acknowledged, if it is the range's highest."""
        duty = self.duty_for(range_id)
        if duty.own is None or duty.own.offset < new.offset:
            self._store_duty(range_id, duty._replace(own=new))

    def note_recovery(self, event: LogEvent, range_id: RangeId, end: int | None) -> None:
        """[RFR-23] Note that the frontend recovered a range's `end`; None means no answer."""
        duty = self.duty_for(range_id)
        if end is None and (duty.own or duty.end is not None):
            return  # the frontend may go on with the end that it knows
        refresh = self.refreshes.get(vnodes.route(event.header.ring, range_id.topic))
        end = end if duty.end is None or end is None else max(end, duty.end)
        self._store_duty(range_id, RangeDuty(duty.own, refresh, end))

    def _store_duty(self, range_id: RangeId, duty: RangeDuty) -> None:
        """Store what the frontend must know of a range; beyond `RANGES`, drop the oldest entry."""
        self.ranges[range_id] = duty
        self.ranges.move_to_end(range_id)
        if len(self.ranges) > RANGES:
            self.ranges.popitem(last=False)


class SegmentAcks(NamedTuple):
    """The acknowledgements of one segment."""

    first: int
    """The offset of the first one in the log."""
    facts: SegmentFacts
    steps: list[Top]
    """The recent ones, by offset. One is left out if a higher offset was acknowledged earlier."""

    def add(self, new: Top) -> None:
        """Add an acknowledgement, keeping only the earliest one that covers each offset."""
        steps = self.steps
        begin = end = bisect_left(steps, new.offset, key=OFFSET)
        # An offset at least as high was acknowledged no later, so the new one adds nothing.
        if end < len(steps) and steps[end].place.time <= new.place.time:
            return
        # Likewise, the new one replaces the lower offsets that were acknowledged after it.
        while begin and steps[begin - 1].place.time > new.place.time:
            begin -= 1
        steps[begin:end] = [new]

    def earliest_omitted(self, omission: Omission) -> Top | None:
        """Return the earliest known acknowledgement of an offset that a page omits."""
        index = bisect_left(self.steps, omission.start, key=OFFSET)
        lowest = [Top(*self.facts.lowest, self.facts)] if self.facts.lowest else []
        omitted = (
            each for each in lowest + self.steps[index : index + 1] if omission.covers(each.offset)
        )
        return min(omitted, key=attrgetter("place"), default=None)


class DeliveryChecker:
    """Compares the offsets that pages omit with those that are acknowledged.

    What it finds goes into the facts of the segment, because a deletion may still be logged.
    """

    def __init__(self, report: LogReport) -> None:
        self._report = report
        self._segments: dict[SegmentId, SegmentAcks] = {}
        self._ranges: dict[RangeId, list[SegmentAcks]] = {}
        self._recent: deque[tuple[list[Top], int]] = deque()
        """The remembered acknowledgements, oldest first: their segment's list, and the offset."""
        self._waiting: deque[tuple[int, Omission, RangeDuty]] = deque()
        """The unchecked omissions, each with the value of `_count` when it was queued."""
        self._count = 0

    def note_acknowledged(self, segment_id: SegmentId, new: Top) -> None:
        """[RDG-37] Note that an offset was acknowledged or read, so that pages must not omit it."""
        if (acks := self._segments.get(segment_id)) is None:
            acks = self._segments[segment_id] = SegmentAcks(new.offset, new.facts, [])
            insort(self._ranges.setdefault(segment_id.range_id, []), acks, key=FIRST)
        acks.add(new)
        self._recent.append((acks.steps, new.offset))
        if len(self._recent) > RECORDS:
            # Forget the oldest acknowledgement to bound memory, but keep each segment's highest.
            steps, offset = self._recent.popleft()
            del steps[: min(bisect_left(steps, offset + 1, key=OFFSET), len(steps) - 1)]
        self._advance_window()

    def forget_segment(self, segment_id: SegmentId) -> None:
        """Drop a segment that the checker no longer tracks."""
        if gone := self._segments.pop(segment_id, None):
            listed = self._ranges[segment_id.range_id]
            at = bisect_left(listed, gone.first, key=FIRST)
            del listed[next(each for each in range(at, len(listed)) if listed[each] is gone)]
            if not listed:
                del self._ranges[segment_id.range_id]

    def note_omission(self, omission: Omission, duty: RangeDuty) -> None:
        """Queue a page's omitted offsets for a later check, and run the oldest check if due."""
        self._waiting.append((self._count, omission, duty))
        self._advance_window()

    def check_remaining(self) -> None:
        """Check each queued interval of offsets that a page omits against the acknowledgements."""
        while self._waiting:
            _, omission, duty = self._waiting.popleft()
            self._check_omission(omission, duty)

    def _advance_window(self) -> None:
        """Count an event, and check the oldest omission once it has waited `WINDOW` events."""
        self._count += 1
        if self._waiting and self._waiting[0][0] < self._count - WINDOW:
            _, omission, duty = self._waiting.popleft()
            self._check_omission(omission, duty)

    def _check_omission(self, omission: Omission, duty: RangeDuty) -> None:
        """Find acknowledged records among a page's omitted offsets; note them in their segments."""
        margin, listed = self._report.margin, self._ranges.get(omission.range_id, [])
        own = duty.own
        # The frontend's own acknowledgement has the same clock as the page, so it needs no margin.
        if own and omission.covers(own.offset) and own.place.time <= omission.page.time:
            note_omitted(own, omission, is_due=True)
        begin = max(0, bisect_left(listed, omission.start, key=FIRST) - 1)
        for index in range(begin, len(listed)):
            acks = listed[index]
            facts = acks.facts
            if facts.lowest and facts.lowest.offset >= omission.stop:
                return
            if omission.may_follow(facts.deleted, margin):
                continue  # the segment may have expired before the page was read
            record = acks.earliest_omitted(omission)
            if not record:
                continue
            is_due = is_record_due(record, omission, duty, margin)
            # Later segments have later records, or were noted together with this one.
            if is_due is False or not note_omitted(record, omission, is_due=bool(is_due)):
                return


def note_omitted(record: Top, omission: Omission, *, is_due: bool) -> bool:
    """Note in a record's segment that a page omitted the record.

    Returns False if an earlier page omitted at least as far, so later segments need no check.
    """
    # The page that read a record may have failed, or dropped it for its key.
    is_certain = is_due and omission.is_certain and record.place.name not in PAGES
    new = Omitted(record.offset, record.place, omission)
    old = record.facts.omitted.get(is_certain)
    if old is None or omission.page < old.omission.page:
        record.facts.omitted[is_certain] = new
        return True
    return old.omission.page == omission.page or old.omission.stop < omission.stop


def is_record_due(record: Top, omission: Omission, duty: RangeDuty, margin: float) -> bool | None:
    """Return whether a page had to deliver a record, whoever acknowledged it.

    Returns None if the log cannot tell. It shows when a view was installed, but not when the view
    was read or when a recovery began.
    """
    refresh, acknowledged_at, registered = duty.refresh, record.place.time, record.facts.registered
    if omission.is_passed:
        # A later segment has these offsets only if they start again, which `Consumers` notices.
        began = min(acknowledged_at, registered.place.time if registered else inf)
        return None if abs(began - omission.page.time) < margin else began <= omission.page.time
    # The page only says that nothing is left. That is wrong only if the frontend refreshed its view
    # after the acknowledgement.
    if refresh is None or acknowledged_at + margin >= omission.page.time:
        return False
    if refresh.entry and registered and refresh.entry < registered.place:
        return False  # the view was read before the segment began
    is_recovered = duty.end is not None and record.offset < duty.end
    # Only after a restart can no older recovery be under way.
    if acknowledged_at + margin < refresh.earliest and (
        is_recovered or refresh.installed.name == "open"
    ):
        return True
    may_precede_refresh = (
        acknowledged_at + (-margin if is_recovered else margin) <= refresh.installed.time
    )
    return None if may_precede_refresh else False


def logs_reads(event: LogEvent) -> bool:
    """Return whether a page's event lists its reads in `effects`, or the page has no records."""
    match event.fields.get("reply"):
        case {"ok": [] | [[], *_]}:
            return True
        case _:
            return "effects" in event.fields


def omissions_of(
    event: LogEvent, logged: LoggedCall, parents: tuple[RangeId, ...], *, is_certain: bool
) -> Iterator[Omission]:
    """Yield each interval of offsets that a page omits, in its range and in the ancestors.

    `is_certain` says that `parents` are the ancestors in the frontend's own view.
    """
    # A cursor is an index into `sources`, with an offset in that range. The page moves the cursor
    # from (first, start) to (last, stop).
    sources, cursor = (*parents, logged.args["range"]), logged.args.get("cursor")
    first, start = cursor if isinstance(cursor, Cursor) else (0, 0)
    is_stream = logged.op == "read_consume"
    skips: list[Any] = []
    match logged.op, logged.reply:
        case "read_consume", {"ok": [list(records), [int(last), int(stop)], list(skips)]}:
            is_end = not records
        case "stream_history", {"ok": [_, [int(last), int(stop)]]}:
            is_end = False
        case ("stream_history", {"ok": [_, "done"]}) | ("read_history", {"ok": _}):
            last, stop, is_end = len(parents), 0, True
        case _:
            return
    if cursor == DONE or min(first, start) < 0:
        return
    for index in range(first, min(last + 1, len(sources))):
        source = sources[index]
        is_own = index == len(parents)
        unread = start if index == first else 0
        gaps, unread = _gaps_before_reads(logged, source, unread)
        passed: float = stop if index == last else inf
        if index != last and is_stream:
            # A consumer that leaves an ancestor without a skip is noticed by `Consumers`.
            passed = first_unread(unread, source, logged, skips)
        intervals = [(*each, is_stream) for each in (*gaps, (unread, passed))]
        if is_own and is_end:
            intervals.append((max(unread, passed), inf, False))
        # An ancestor also holds records of other keys, which the page does not have to deliver.
        is_sure = is_certain and is_own and event.header.skew is not None
        for low, high, is_passed in intervals:
            if low < high:
                yield Omission(
                    event.place, event.until, event.header, source, low, high, is_passed, is_sure
                )


def _gaps_before_reads(
    logged: LoggedCall, source: RangeId, unread: int
) -> tuple[list[tuple[float, float]], int]:
    """Return the offsets left out before each read of a range, and where the reads end.

    `unread` is the offset at which the page begins. A gap (start, stop) may be empty.
    """
    gaps: list[tuple[float, float]] = []
    for begin, end in sorted(consumers.intervals_read(logged, source)):
        gaps.append((unread, begin))
        unread = max(unread, end)
    return gaps, unread


def omission_text(segment_id: SegmentId, omitted: Omitted) -> str:
    """Describe an omitted record in one sentence."""
    start, stop = omitted.omission.start, omitted.omission.stop
    name = id_text(segment_id.range_id)
    told = f"told that {name} ends at {start}" if stop == inf else f"moved from {start} to {stop}"
    verb = "read" if omitted.acknowledged.name in PAGES else "acknowledged"
    record = f"offset {omitted.offset} is {verb} in segment {id_text(segment_id)}"
    return f"a consumer is {told}, but {record}"


def omission_violation(segment_id: SegmentId, omitted: Omitted) -> LogViolation:
    """Return the violation for a stored record that a page had to deliver, and omits."""
    omission, about = omitted.omission, frozenset({segment_id})
    rule_id = "RDG-18" if omission.stop == inf else "RDG-14"
    text = f"{omission_text(segment_id, omitted)}, which has not expired"
    return LogViolation(omission.page, "durability", rule_id, text, (omitted.acknowledged,), about)
