"""Builds the explorer's excerpt from an event log of any length.

The log is read twice. In the first pass, `judge` picks an event, which determines the relevant
ranges. The second pass follows the events of these ranges. It draws only the last events before the
picked one, and those that the picked one contradicts.
"""

import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import PurePath

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.support.wording import counted, id_text, in_brief
from malachi_model.extensions.observe.explorer.excerpts import Excerpt, Frame
from malachi_model.extensions.observe.explorer.logged_state import LoggedState, stamps_of
from malachi_model.extensions.observe.logs.formats.log_format import (
    FRONTEND_KINDS,
    KIND_OF,
    EventPlace,
    LogEvent,
    ids_in,
    ids_named_by,
    range_of,
)
from malachi_model.extensions.observe.logs.formats.stamps import required_ranges, view_of
from malachi_model.extensions.observe.logs.log_checker import WAITING, EventLogChecker, judge_events
from malachi_model.extensions.observe.logs.reading.lines import events_from_lines
from malachi_model.extensions.observe.logs.results.log_report import LogReport, LogViolation
from malachi_model.extensions.tools.explorer.views.call_lines import event_in_words
from malachi_model.extensions.tools.explorer.views.links import ExplorerError
from malachi_model.extensions.tools.explorer.views.picture import mark_changes
from malachi_model.spec.vocabulary import RangeId, SegmentId

EVENTS = 30
"""The number of events that are drawn before the event that `judge` reports."""
RANGES, FRONTENDS, NAMED = 4, 3, 8
"""The most ranges, frontends and segments that are drawn.

The limit on segments applies to those that the reported event names.
"""
RECENT = 256
"""The number of recent events kept in memory.

If `judge` rejects an older event, the log is read again to find it.
"""
UNREAD = (MalformedError, RecursionError)
"""The exceptions raised for an event that `judge` reports as unreadable."""
Reading = Callable[[LogReport], Iterable[LogEvent]]
"""A function that reads the log from its beginning."""


def excerpt_of(name: str, read: Reading) -> Excerpt:
    """Return the excerpt that leads to a log's first impossible event. `read` reopens the log.

    If there is none, the excerpt leads to the first harm to clients, or else to the end of the log.
    """
    report, found, event = judge_log(read)
    ranges = ranges_of(event, found)
    named = sorted(each for each in (found.about if found else ()) if isinstance(each, SegmentId))
    logged = LoggedState(ranges, named[-NAMED:], report.kinds)
    others = found.contradicts if found else ()
    drawn = Frames(logged, event.place, others)
    drawn.draw_frames(read(LogReport()))
    word = "impossible" if report.impossible else "harm" if found else ""
    goal = f"the first {word}{' event' * bool(report.impossible)}" if found else "the last one"
    of = f" of {', '.join(map(id_text, sorted(ranges)))}" * bool(ranges)
    return Excerpt(
        f"Log {name}",
        f"The events{of} that lead to {goal}: {len(drawn.frames) - 1} of the {report.events:,}"
        " that were checked. The picture shows only what the log tells.",
        drawn.frames,
        drawn.numbers[event.place],
        word,
        found.text if found else "",
        found.rule_id if found else "",
        sorted({drawn.numbers[each] for each in others}),
        list(report.report_lines(1)),
    )


def excerpt_of_text(name: str, text: str) -> Excerpt:
    """Return the excerpt of a log that is given as a string."""
    lines = text.encode().splitlines(keepends=True)
    return excerpt_of(name, lambda report: events_from_lines(lines, report, name))


def judge_log(read: Reading) -> tuple[LogReport, LogViolation | None, LogEvent]:
    """Judge a log; return its report, its first violation or None, and the violation's event.

    Without a violation, the event is the last one that concerns a range.
    """
    report, recent, refused = LogReport(), deque[LogEvent](maxlen=RECENT), list[LogEvent]()

    def buffering_events() -> Iterator[LogEvent]:
        """Yield the log's events, and keep those that lead up to the first violation."""
        first = None
        for event in read(report):
            recent.append(event)
            yield event
            if report.impossible and report.impossible[0] is not first:
                first = report.impossible[0]
                refused[:] = recent

    judge_events(buffering_events(), EventLogChecker(report), WAITING)
    if not recent:
        raise ExplorerError("; ".join(["this log has no event", *report.flaw_lines()[-1:]]))
    found = next(iter(report.impossible or report.harm), None)
    if found is None:
        return report, None, next((e for e in reversed(recent) if ranges_of(e, None)), recent[-1])
    for some in (refused, recent, read(LogReport())):
        for event in some:
            if event.place == found.place:
                return report, found, event
    raise log_changed_error(found.place)


def log_changed_error(place: EventPlace) -> ExplorerError:
    """Return the error for an event that is missing when the log is read again."""
    return ExplorerError(f"{place.file} changed while it was read: open a copy of it")


def ranges_of(event: LogEvent, found: LogViolation | None) -> set[RangeId]:
    """Return at most `RANGES` ranges that the violation, if any, or the event concerns."""
    ranges = sorted(set(map(range_of, found.about))) if found else []
    with suppress(*UNREAD):
        # A stamp is the state that a frontend logs before or after a call.
        before, after = stamps_of(event.fields)
        ranges += sorted(required_ranges(event.fields, ids_named_by(event.fields), view_of(before)))
        # The ranges that the violation's sentence names come first.
        told = [
            each
            for each in sorted({*after.ranges, *ranges})
            if found and re.search(rf"(?<![\w.-]){re.escape(id_text(each))}\b", found.text)
        ]
        ranges = told + ranges or sorted(after.ranges)
    return set(islice(dict.fromkeys(ranges), RANGES))


class Frames:
    """Draws a picture for each of the events just before one position of a log.

    It also draws the events at some other given positions.
    """

    def __init__(
        self, logged: LoggedState, place: EventPlace, others: Iterable[EventPlace]
    ) -> None:
        self._logged, self._place, self._pinned = logged, place, {place, *others}
        self._topics = [each.topic for each in logged.ranges]
        self._frontends = {each.node for each in self._pinned if is_from_frontend(each)}
        self._skipped = 0
        self.frames: list[Frame] = []
        self.numbers: dict[EventPlace, int] = {}

    def draw_frames(self, events: Iterable[LogEvent]) -> None:
        """Read the log up to its last pinned event, and draw those and the events near them."""
        # An event is pinned if the verdict names it. `due` has those that are still to come, and
        # `waiting` is a sliding window of the latest events.
        due, waiting = set(self._pinned), deque[LogEvent]()
        for event in filter(self._is_relevant, events):
            waiting.append(event)
            due.discard(event.place)
            if len(waiting) > EVENTS + 1:
                self._draw_or_skip(waiting.popleft())
            if event.place == self._place or not due:
                for each in reversed(waiting):
                    if is_from_frontend(each.place) and len(self._frontends) < FRONTENDS:
                        self._frontends.add(each.place.node)
                while waiting:
                    self._draw(waiting.popleft())
            if not due:
                return
        raise log_changed_error(min(due))

    def _is_relevant(self, event: LogEvent) -> bool:
        """Return whether an event must be shown, or may affect the ranges in the picture."""
        place, line, ranges = event.place, event.fields, self._logged.ranges
        if place in self._pinned or place.name in {"open", "snapshot"} or not ranges:
            return True
        if is_from_frontend(place) and CALLS[place.name].is_query and KIND_OF[place.name] != "read":
            return False
        match line.get("command"):
            # A logged command is its name and its arguments. The first may be a topic.
            case [_, str(topic), *_] if topic in self._topics:
                return True
        try:
            named = ids_named_by(line)
        except UNREAD:
            return False
        # An event of the reported frontend that names no range or segment.
        is_own = not named and place.node == self._place.node and is_from_frontend(place)
        if is_own and ("before" not in line or KIND_OF[place.name] == "start"):
            return True
        return any(range_of(e) in ranges for ids in (named, ids_in(line.get("after"))) for e in ids)

    def _draw_or_skip(self, event: LogEvent) -> None:
        """Draw an event if the verdict names it; otherwise only update the known state."""
        if event.place in self._pinned:
            self._draw(event)
            return
        self._skipped += 1
        with suppress(*UNREAD):
            self._logged.apply_event(event)

    def _draw(self, event: LogEvent) -> None:
        """Apply an event and add a frame for it; for the first event, also a frame before it."""
        logged, place, nodes = self._logged, event.place, sorted(self._frontends)
        notes = [f"Left out here, but in the picture: {counted(self._skipped, 'earlier event')}."]
        notes, self._skipped = notes * bool(self._skipped), 0
        if not self.frames:
            picture = logged.picture(nodes, logged.segments_to_draw())
            self.frames.append(Frame("Before these events", picture, {}, notes))
            notes = []
        notes += [f"Events of {place.node} may be lost before this one."] * event.is_behind_gap
        if is_from_frontend(place) and place.name != "open":
            with suppress(*UNREAD):  # both stamps of a call show the same segments
                logged.record_frontend(event, stamps_of(event.fields)[0])
        shown = logged.segments_to_draw()
        before = logged.picture(nodes, shown)
        try:
            logged.apply_event(event)
        except UNREAD as error:
            notes.append(f"This event cannot be read: {error}")
        picture = logged.picture(nodes, shown | logged.segments_to_draw())
        mark_changes(picture, before)
        values = {name: in_brief(term, 1000) for name, term in event.fields.items()}
        label = event_in_words(place.node, event.fields)
        self.numbers.setdefault(place, len(self.frames))
        where = f"{PurePath(place.file).name}:{place.line}"
        self.frames.append(Frame(f"{label} ({where})", picture, values, notes))


def is_from_frontend(place: EventPlace) -> bool:
    """Return whether the event at a position in the log comes from a frontend."""
    return KIND_OF[place.name] in FRONTEND_KINDS
