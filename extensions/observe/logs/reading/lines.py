"""Reads events from the lines of log files, and reports skipped, damaged or missing lines.

`LogFile` parses one file: a header, events, and a footer that marks the file as complete. The
events of all files are merged by time, and `Numbering` then checks their sequence numbers (`n`).
For example, if a node's event 7 follows its event 4, it is marked `is_behind_gap`. The checks then
forget that node's state, so that the lost events cause no false alarm.

A *flaw* is a problem of the log itself, as opposed to one of the cluster. A *mapping* is a user's
file of rules that convert the lines of another log format into events.
"""

import heapq
import re
from collections import OrderedDict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from io import DEFAULT_BUFFER_SIZE, RawIOBase
from itertools import islice
from math import inf
from operator import attrgetter
from pathlib import Path
from typing import cast

import orjson

from malachi_model.checker.json_codecs.terms import (
    MalformedError,
    count,
    field,
    line_excerpt,
    text,
)
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.inputs import UnreadableError, read_batches
from malachi_model.checker.support.pipes import STANDARD_INPUT
from malachi_model.checker.support.wording import unknown
from malachi_model.extensions.observe.histories.formats import OURS, PACKED
from malachi_model.extensions.observe.inputs.json_documents import Batch, one_object_per_line
from malachi_model.extensions.observe.logs.formats import log_format
from malachi_model.extensions.observe.logs.formats.log_format import (
    KIND_OF,
    Line,
    LogEvent,
    contains_event,
)
from malachi_model.extensions.observe.logs.formats.times import looks_like_milliseconds, parse_time
from malachi_model.extensions.observe.logs.reading import otlp
from malachi_model.extensions.observe.logs.reading.broker_names import BrokerNames
from malachi_model.extensions.observe.logs.reading.mapping import Item, LogMapping
from malachi_model.extensions.observe.logs.results.log_report import LogReport
from malachi_model.spec.values import replace

NODES = 4096
"""The most nodes whose last sequence number is remembered, to detect lost events."""
AHEAD = 1 << 18
"""The most bytes that are buffered ahead of the checker, summed over all files."""
LINE = 512
"""The usual size in bytes of an event that includes the frontend's state."""
ROLES = {name: log_format.ROLE_OF[kind] for name, kind in KIND_OF.items()}
"""Maps each event name to the role, such as frontend or store, of the node that logs it.

A node numbers its events separately in each role.
"""
OBJECT = re.compile(rb'\{\s*"[^"]*("\s*(:|$)|$)|^\{\s*$')
"""Matches the start of a JSON object, even a truncated one, but not an Elixir tuple."""
PIECE = re.compile(rb'\{("[^"{]*("\s*)?)?$')
"""Matches a JSON object that is truncated before its first colon."""
COLOUR = re.compile(rb"\x1b\[[0-9;]*m")
PLAIN = re.compile(rb"[ -~]{40,}")
"""Matches a long run of printable ASCII."""
SWAPPED = re.compile("[" + "".join(chr(each << 8) for each in range(0x20, 0x7F)) + "]{40,}")
"""Matches ASCII text that was decoded as UTF-16 in the wrong byte order."""
VARIED = 16
"""How many distinct characters a text needs before it counts as wrongly decoded ASCII.

This applies to matches of `PLAIN` and `SWAPPED`. Matches in real Chinese text and in box drawings
have fewer.
"""
DISORDER = 1000
"""By how many milliseconds a node's events may be out of time order without a warning."""
TIME = attrgetter("place.time")
OTHERS = {**OURS, "malachi-history": "a client history: give it as --history"}
"""Our other file formats, each with what to tell a user who gives it as an event log."""


@dataclass(slots=True)
class LastEvent:
    """The last event that a node logged in one role, such as frontend or store."""

    incarnation: object
    number: int | None
    damaged: int
    """The number of unreadable lines before this event."""
    header: log_format.LogHeader
    begun: float | None = None
    """The time of the node's first event, the one with sequence number 1."""
    time: float = -inf
    """The time of the node's last event, if that event has no sequence number."""


class Numbering:
    """Finds lost and repeated events in all log files, by their sequence numbers."""

    def __init__(self, report: LogReport) -> None:
        self._report = report
        self._last: OrderedDict[tuple[str, str], LastEvent] = OrderedDict()
        self.names = BrokerNames(report)
        self.damaged = 0
        """How many lines could not be read. Each may have been an event of any node."""

    def deduplicate(self, events: Iterable[LogEvent]) -> Iterator[LogEvent]:
        """Yield the events that are not duplicates, marking each one that follows lost events."""
        for event in events:
            line, role = event.fields, (event.node, ROLES[event.name])
            number, last = line.get("n"), self._last.get(role)
            # The usual case: the next number, from the same process and the same file.
            if (
                last is not None
                and last.number
                and number == last.number + 1
                and last.header is event.header
                and last.incarnation == line.get("incarnation")
            ):
                last.number, last.damaged = number, self.damaged
            elif not self._accept_jump(event, role, last):
                continue
            self._last.move_to_end(role)
            yield event

    def _accept_jump(self, event: LogEvent, role: tuple[str, str], known: LastEvent | None) -> bool:
        """Check an event that may not directly follow its node's last one for gaps and repeats.

        Returns False if the event is a duplicate and should be skipped.
        """
        place = event.place
        incarnation = event.fields.get("incarnation")
        number = event.fields.get("n")
        self._report.has_unnumbered |= number is None
        last = known or LastEvent(incarnation, 0, 0, event.header)
        if known is None or last.header is not event.header:
            self._report.register_node(role[1], place, event.header)
        # A second event 1 at the same time is a repeated line. At another time, it is a restart.
        is_restart = number == 1 and incarnation is None and place.time != last.begun
        if last.incarnation != incarnation or is_restart:
            # A node that started again may have lost its last lines.
            is_lost = known is not None or number not in {1, None}
        elif number is None or last.number is None:
            # Without numbers, any unreadable line in between may have been this node's event.
            is_lost = last.damaged != self.damaged
            if last.header is not event.header:
                is_lost = True
                said = f"{place} goes on behind a footer or another header; without `n`, lines may"
                self._report.add_flaw("seam", Exit.UNDETERMINED, f"{said} be missing or repeated")
        elif known and number <= last.number:
            said = f"{place} is skipped: it is event {number} of its node, behind {last.number}"
            said += "; lines are repeated, or files are joined in the wrong order"
            self._report.add_flaw("repeated", Exit.UNDETERMINED, said)
            self._last.move_to_end(role)
            return False
        elif (is_lost := number > last.number + 1) and known:
            said = f"{place} is event {number} of its node, behind {last.number}: lines are missing"
            self._report.add_flaw("gap", Exit.UNDETERMINED, said)
            event.header.has_gap = True
        is_lost |= self._report_if_out_of_order(event, last)
        begun = place.time if number == 1 else last.begun
        time = place.time if number is None else -inf
        self._last[role] = LastEvent(incarnation, number, self.damaged, event.header, begun, time)
        if len(self._last) > NODES:
            self._last.popitem(last=False)
        event.is_behind_gap = is_lost
        return True

    def _report_if_out_of_order(self, event: LogEvent, last: LastEvent) -> bool:
        """Report an unnumbered event that is far older than the previous event of its node.

        Returns whether it was reported.
        """
        if is_back := event.until + self._report.margin + DISORDER < last.time:
            said = f"{event.place} is {last.time - event.until:,.0f} ms older than its node's last"
            said += " event: a time is damaged, or lines are repeated or out of order"
            self._report.add_flaw("disorder", Exit.UNDETERMINED, said)
        return is_back


class LogFile:
    """Parses the lines of one log file, or of a pipe, into events."""

    def __init__(
        self, name: str, report: LogReport, numbering: Numbering, mapping: LogMapping | None = None
    ) -> None:
        self._name = name
        self._report = report
        self._numbering = numbering
        self._mapping = mapping
        self._header = replace(mapping.header) if mapping and mapping.header else None
        self._count = 0
        """How many events came since the last footer."""
        self._has_events = False
        self._has_footer = False
        self._first_unmatched_line = 0
        """The number of the first line since the last footer that may be a damaged event.

        This is a line that no rule of the mapping file matches.
        """
        self._has_damage = False
        """Whether a line since the last footer could not be read."""
        if self._header:
            report.note_header(self._header)

    def parse_events(self, batches: Iterable[Batch]) -> Iterator[LogEvent]:
        """Parse batches of numbered lines; yield their events, and report the file's flaws.

        Raises CommandError for a file of another format. Consecutive events in a batch are parsed
        together. Any other line, such as a header or a footer, is processed only after the events
        before it have been yielded.
        """
        number = 0
        ahead: list[LogEvent] = []
        for batch in batches:
            for number, raw in batch:
                for item in self._objects_or_error(number, raw):
                    try:
                        if type(item) is dict and (name := known_event_name(item)):
                            ahead.append(self._parse_event(number, name, item))
                        else:
                            yield from drain_events(ahead)
                            self._handle_non_event(number, raw, item)
                    except (MalformedError, RecursionError) as error:
                        yield from drain_events(ahead)
                        self._numbering.damaged += 1
                        self._has_damage = True
                        self._report_flaw("damaged", Exit.USAGE, number, str(error))
            yield from drain_events(ahead)
        self._report_unmatched()
        if self._header is None:
            said = f"{self._name} holds no event of {log_format.FORMAT}; --mapping reads other logs"
            self._report.add_flaw("empty", Exit.USAGE, said)
        elif self._count or not self._has_footer:
            said = "the log ends without a footer, so it may be incomplete"
            if self._mapping:
                said += '; if it is complete, append the line {"footer": {}}'
            self._report_flaw("open", Exit.UNDETERMINED, number, said)
        elif not self._has_events:
            said = f"{self._name} holds no event: check its recorder, or leave the file out"
            self._report.add_flaw("idle", Exit.UNDETERMINED, said)

    def _objects_or_error(self, number: int, raw: bytes) -> Sequence[Item]:
        """Return the JSON objects in a line. If the line is malformed, return `[error]` instead."""
        try:
            return self._parse_line(number, raw)
        except (MalformedError, RecursionError) as error:
            return [error]

    def _parse_line(self, number: int, raw: bytes) -> Sequence[Item]:
        """Return a line's JSON object, or the mapping's events for it; raise if it is damaged."""
        # The fast path, for a line that is one JSON object and nothing else.
        if raw.startswith(b"{"):
            try:
                found = log_format.parse_json(raw)
            except orjson.JSONDecodeError:
                pass
            else:
                return [found] if self._mapping is None else self._apply_mapping(number, raw, found)
        raw = COLOUR.sub(b"", raw)
        try:
            is_otlp = self._mapping is not None and self._mapping.is_otlp
            text = otlp.replace_surrogates(raw) if is_otlp else raw
            found = json_object_in(text, is_native=not self._mapping)
        except orjson.JSONDecodeError as error:
            if self._mapping and self._mapping.ignores(raw.decode(errors="replace")):
                return [{}]
            self._refuse_binary(number, raw)
            raise MalformedError(why_invalid(raw, error)) from None
        if found is None or b"\0" in raw:
            self._refuse_binary(number, raw)
        return self._apply_mapping(number, raw, found)

    def _apply_mapping(self, number: int, raw: bytes, found: Line | None) -> Sequence[Item]:
        """Convert a line to events with the mapping, if there is one, and report doubtful lines."""
        if self._mapping is None:
            return [found or {}]
        lines = self._mapping.convert_line(found, raw) or [{}]
        if not self._first_unmatched_line and self._mapping.has_unmatched_text(found, raw):
            self._first_unmatched_line = number
        is_unwarned = "wide" not in self._report.flaws
        if is_unwarned and any(lines) and self._mapping.ignores_line(found, raw):
            said = (
                "the mapping's `skip` also fits this event, so it may hide damaged ones: narrow it"
            )
            self._report_flaw("wide", Exit.OK, number, said)
        if found is None and any(lines) and not raw.endswith(b"\n"):
            said = "not checked: this line has no line end, so it may be cut off in the middle"
            self._report_flaw("cut", Exit.UNDETERMINED, number, said)
            return []
        return lines

    def _refuse_binary(self, number: int, raw: bytes) -> None:
        """Raise an error if a line is compressed, binary or in another encoding."""
        if number == 1:
            for magic, said in PACKED.items():
                if raw.startswith(magic):
                    raise CommandError(f"{self._name} is {said}")
        if b"\0" in raw and self._header is None:
            raise CommandError(f"{self._name} is neither UTF-8 nor UTF-16: save it as UTF-8")
        if b"\0" in raw or has_other_encoding(raw):
            raise MalformedError("damaged or in another encoding, and counted as a lost event")

    def _handle_non_event(self, number: int, raw: bytes, line: Item) -> None:
        """Handle a line that is not an event: a header, a footer, an error or other text."""
        if isinstance(line, Exception):
            raise line
        if isinstance(line, otlp.TruncatedBody):
            self._first_unmatched_line, line = self._first_unmatched_line or number, {}
        name = line.get("event")
        if str(line.get("format")).startswith("malachi-"):
            self._read_header(number, line)
        elif isinstance(line.get("footer"), dict) and self._header is not None:
            self._header.is_ended = (
                self._read_footer(number, line["footer"]) and not self._header.has_gap
            )
        elif isinstance(name, str) and "node" in line:
            said = unknown("event", name, KIND_OF, "malachi-model schema events")
            self._report_flaw("unknown", Exit.UNDETERMINED, number, f"skipped, as {said}")
        elif "resourceLogs" in line:
            self._report_flaw(
                "otlp", Exit.USAGE, number, "this is OpenTelemetry: add --mapping otlp"
            )
        elif (
            self._mapping is None and self._header and contains_event(raw.decode(errors="replace"))
        ):
            raise MalformedError(
                "an event is wrapped in other JSON or CSV; --mapping reads such lines"
            )
        elif self._mapping and self._mapping.is_otlp:
            self._report_flaw("other", Exit.OK, number, "a record is skipped, as it is no event")
        else:
            self._report_flaw(
                "other", Exit.OK, number, f"skipped, as it is no event: {line_excerpt(raw)}"
            )

    def _read_footer(self, number: int, footer: Line) -> bool:
        """Check a footer, reset the event count, and return whether no event is missing."""
        given = footer.get("events")
        declared = None if given is None else count(given, "footer.events")
        counted, self._count, self._has_footer = self._count, 0, True
        is_complete = declared == counted
        if declared is None:
            is_complete = not (self._has_damage or self._first_unmatched_line)
            self._report_unmatched()
        elif not is_complete:
            said = f"the footer counts {declared} events, and there are {counted}"
            if self._report.has_unnumbered:
                said += "; without `n`, lost or repeated lines can make an event look impossible"
            self._report_flaw("footer", Exit.USAGE, number, said)
        self._first_unmatched_line, self._has_damage = 0, False
        return is_complete

    def _report_unmatched(self) -> None:
        """Report text that fits no mapping rule as a possible lost event, once a footer is read."""
        if self._first_unmatched_line and self._has_footer:
            said = "text here fits no rule, and may be a damaged event: name other text in the"
            said += " mapping's `skip`, or give the footer the number of events"
            self._report_flaw("unfit", Exit.UNDETERMINED, self._first_unmatched_line, said)

    def _read_header(self, number: int, line: Line) -> None:
        """Begin a new recording with this header. Raises CommandError if the header is invalid."""
        for ours, said in OTHERS.items():
            if line["format"].startswith(ours):
                raise CommandError(f"{self._name} is {said}")
        if self._count:
            said = "another recording begins, and the one before it has no footer"
            self._report_flaw("open", Exit.UNDETERMINED, number, said)
        self._count, self._has_footer = 0, False
        try:
            self._header = log_format.parse_header(line)
        except MalformedError as error:
            raise CommandError(f"{self._name}:{number}: {error}") from None
        self._report.note_header(self._header)

    def _parse_event(self, number: int, name: str, line: Line) -> LogEvent:
        """Convert a line to a `LogEvent`, and count it as part of the current recording."""
        if self._header is None:
            said = "no header comes before the first event, so no kind counts as complete"
            said += "; join rotated files in their order: `cat OLD NEW | malachi-model judge -`"
            self._report_flaw("header", Exit.UNDETERMINED, number, said)
            self._header = log_format.LogHeader(repairs=self._report.repairs)
        elif not self._count and self._has_footer:
            self._header = replace(self._header, has_gap=False)  # another recording
        self._count, self._has_events = self._count + 1, True
        if None in line.values():  # an optional field that is null is not there
            line = {key: each for key, each in line.items() if each is not None or key == "reply"}
        if self._numbering.names.rewrite_event(line) and not self._header.is_placement_own:
            self._header.is_placement_own = True
            said = "the choice of replicas is not checked, as brokers are not named by strings"
            self._report_flaw("placement", Exit.OK, number, said)
        node, time, unit = line.get("node"), line.get("time"), self._header.time_unit
        if type(node) is not str or type(line.get("n", 0)) is not int:
            # One of these two raises the error that names the invalid field.
            count(line.get("n", 0), "n")
            node = text(field(line, "node", ""), "node")
        if unit or type(time) is not int or not looks_like_milliseconds(time):
            time = parse_time(field(line, "time", ""), "time", unit)
        until = parse_time(line["until"], "until", unit) if "until" in line else time
        self._header.is_ended, self._header.until = False, time
        # This takes half the time of calling `EventPlace`.
        place = tuple.__new__(log_format.EventPlace, (time, self._name, number, node, name))
        return LogEvent(name, node, place, until, line, self._header)

    def _report_flaw(self, sort: str, code: Exit, number: int, message: str) -> None:
        """Report a problem of the log at a line of this file."""
        self._report.add_flaw(sort, code, f"{self._name}:{number}: {message}")


def known_event_name(line: Line) -> str | None:
    """Return the event name of a JSON object, or None if it is not a known event."""
    name = line.get("event")
    return name if type(name) is str and name in KIND_OF else None


def drain_events(ahead: list[LogEvent]) -> list[LogEvent]:
    """Return the buffered events, and clear the buffer `ahead`.

    The first event gets the others in its `ahead` field, so that the checker can prepare them
    together.
    """
    events = ahead.copy()
    ahead.clear()
    if events:
        events[0].ahead = events[1:]
    return events


def json_object_in(raw: bytes, *, is_native: bool) -> Line | None:
    """Return a line's JSON object, or None. Raises JSONDecodeError or MalformedError if damaged.

    A logger may have put text around the object, as in `12:00 [info] {"event": ...} pid=7`.
    """
    opening = OBJECT.search(raw)
    prefix = raw[: opening.start() if opening else None]
    if b'"event":' in prefix:
        raise MalformedError("the beginning of this line is missing; it counts as a lost event")
    if opening is None:
        return None
    if PIECE.search(prefix):
        raise MalformedError("a line that was cut off runs into this one; both count as lost")
    end = raw.rfind(b"}") + 1
    try:
        found = log_format.parse_json(raw[opening.start() : None if b"{" in raw[end:] else end])
    except orjson.JSONDecodeError as error:
        # Only in our own format can an event be told from a logger's object behind it.
        if not is_native or not is_logger_suffix(error.doc[error.pos :]):
            raise
        found = log_format.parse_json(error.doc[: error.pos].encode())
    return cast("Line", found)


def is_logger_suffix(suffix: str) -> bool:
    """Return whether the text after a JSON object looks like a logger's metadata, not an event."""
    is_closed = suffix.count("{") == suffix.count("}") and suffix.find("{") < suffix.find("}")
    return is_closed and not re.search(r'"(event|node|footer|format)"', suffix)


def has_other_encoding(raw: bytes) -> bool:
    """Return whether a line seems to be binary, or in another encoding than its file."""
    if raw.isascii():
        return False
    decoded = raw.decode(errors="replace")
    # Undo each possible wrong decoding as UTF-16, and see whether ASCII text appears.
    ascii_runs = PLAIN.findall(decoded.encode("utf-16-le")) + SWAPPED.findall(decoded)
    is_binary = decoded.count("\N{REPLACEMENT CHARACTER}") > max(len(decoded) // 3, VARIED)
    return is_binary or any(len(set(each)) >= VARIED for each in ascii_runs)


def why_invalid(raw: bytes, error: orjson.JSONDecodeError) -> str:
    """Explain why a line is not valid JSON, with a hint on how to fix it."""
    if raw.strip() == b"{" or re.match(rb"\[\s*\{", raw):
        return "not one object a line: `jq -c .` rewrites objects so, and `jq -c '.[]'` a list"
    if not raw.endswith(b"\n"):
        return "the log was cut off in the middle of this line"
    try:
        raw.decode()
    except UnicodeDecodeError as undecodable:
        return f"not UTF-8 at byte {undecodable.start}: save the file as UTF-8"
    return f"not JSON, and counted as a lost event: {error.msg}, column {error.colno}"


def read_line_batches(path: Path, size: int, stream: RawIOBase | None = None) -> Iterator[Batch]:
    """Yield a file's numbered lines in batches, one JSON object per line. Raises CommandError."""
    try:
        source = Path("/dev/stdin") if path == STANDARD_INPUT else path
        yield from one_object_per_line(read_batches(stream or source, size=size))
    except UnreadableError as error:
        raise CommandError(error.with_location(path)) from None


def events_from_files(
    paths: Sequence[Path],
    report: LogReport,
    mapping: LogMapping | None = None,
    streams: Mapping[Path, RawIOBase] | None = None,
) -> Iterator[LogEvent]:
    """Yield the events of several files, merged by time and without repeated events.

    `streams` has the content of each path that is already open.
    """
    streams = streams or {}
    numbering, size = Numbering(report), max(AHEAD // (len(paths) or 1), DEFAULT_BUFFER_SIZE)
    files = [
        LogFile(str(path), report, numbering, mapping).parse_events(
            read_line_batches(path, size, streams.get(path))
        )
        for path in paths
    ]
    return numbering.deduplicate(heapq.merge(*files, key=TIME))


def events_from_lines(
    lines: Iterable[bytes], report: LogReport, name: str = "log"
) -> Iterator[LogEvent]:
    """Yield the events of a log whose lines are already in memory."""
    numbering = Numbering(report)
    numbered = (each for each in enumerate(lines, 1) if not each[1].isspace())
    batches = iter(lambda: list(islice(numbered, AHEAD // LINE)), [])
    return numbering.deduplicate(
        LogFile(name, report, numbering).parse_events(one_object_per_line(batches))
    )
