"""From the lines of files to events. What is skipped, damaged or missing is told."""

import heapq
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import orjson

from malachi_model.checker.exits import CommandError, Exit
from malachi_model.checker.inputs import UnreadableError, read_lines
from malachi_model.checker.judge.formats import OURS, PACKED
from malachi_model.checker.judge.logs.events import (
    FORMAT,
    KIND_OF,
    ROLE_OF,
    Event,
    Header,
    Line,
    Place,
    header_of,
    holds_event,
    time_of,
)
from malachi_model.checker.judge.logs.mapping import LogMapping
from malachi_model.checker.judge.logs.report import Report
from malachi_model.checker.protocol.terms import MalformedError, count, field, quoted, text
from malachi_model.checker.wording import unknown
from malachi_model.spec.values import replace

STANDARD_INPUT = Path("-")
NODES = 4096
"""Of so many nodes the number of the last event is kept."""
ROLES = {name: ROLE_OF[kind] for name, kind in KIND_OF.items()}
"""One node may be a frontend, a store and a replica of the log. Each counts its own events."""
OBJECT = re.compile(rb'\{\s*"[^"]*("\s*(:|$)|$)|^\{\s*$')
"""How an object of JSON begins, also one that is cut off. Terms of Elixir begin otherwise."""
OTHERS = {**OURS, "malachi-history": "a client history: give it as --history"}


class Numbering:
    """Finds lost and repeated events by their numbers, over all files."""

    def __init__(self, report: Report) -> None:
        self._report = report
        self._last: dict[tuple[str, str], tuple[object, int | None, int, Header]] = {}
        self.damaged = 0
        """How many lines could not be read. Each may have been an event of any node."""

    def checked(self, events: Iterable[Event]) -> Iterator[Event]:
        """The events without repetitions, each marked if something is lost before it."""
        for event in events:
            place, line = event.place, event.fields
            incarnation, number = line.get("incarnation"), line.get("n")
            role = place.node, ROLES[place.name]
            known = self._last.pop(role, None)
            before, last, damaged, header = known or (incarnation, 0, 0, event.header)
            if known is None or header is not event.header:
                self._report.meet(role[1], place, event.header)
            if before != incarnation or (number == 1 and incarnation is None):
                # A node that started again may have lost its last lines.
                is_lost = known is not None or number not in {1, None}
            elif number is None or last is None:
                is_lost = damaged != self.damaged
                if header is not event.header:
                    is_lost = True
                    said = (
                        f"{place} goes on behind another header; without `n`, lines may be missing"
                    )
                    self._report.flawed("seam", Exit.UNDETERMINED, said)
            elif known and number <= last:
                said = f"{place} is skipped: it is event {number} of its node, behind {last}"
                self._report.flawed("repeated", Exit.UNDETERMINED, said)
                self._last[role] = known
                continue
            elif (is_lost := number > last + 1) and known:
                said = f"{place} is event {number} of its node, behind {last}: lines are missing"
                self._report.flawed("gap", Exit.UNDETERMINED, said)
            self._last[role] = incarnation, number, self.damaged, event.header
            if len(self._last) > NODES:
                del self._last[next(iter(self._last))]
            yield event._replace(is_behind_gap=True) if is_lost else event


class LogFile:
    """One file, or a pipe."""

    def __init__(
        self, name: str, report: Report, numbering: Numbering, mapping: LogMapping | None = None
    ) -> None:
        self._name = name
        self._report = report
        self._numbering = numbering
        self._mapping = mapping
        self._header = replace(mapping.header) if mapping and mapping.header else None
        self._count = 0
        """How many events came since the last footer."""
        self._has_footer = False
        if self._header:
            report.begin(self._header)

    def events(self, lines: Iterable[tuple[int, bytes]]) -> Iterator[Event]:
        """The events of numbered lines. Raises CommandError for a file of another format."""
        number = 0
        for number, raw in lines:
            try:
                for line in self._objects(number, raw):
                    if event := self._take(number, raw, line):
                        yield event
            except (MalformedError, RecursionError) as error:
                self._numbering.damaged += 1
                self._flawed("damaged", Exit.USAGE, number, str(error))
        if self._header is None:
            said = f"{self._name} holds no event of {FORMAT}; --mapping reads other logs"
            self._report.flawed("empty", Exit.USAGE, said)
        elif self._count or not self._has_footer:
            said = "the log ends without a footer: it was cut off, or is still being written"
            self._flawed("open", Exit.UNDETERMINED, number, said)

    def _objects(self, number: int, raw: bytes) -> list[Line]:
        """What a line holds. A logger may have put something around the object."""
        try:
            found = orjson.loads(raw) if raw.startswith(b"{") else object_in(raw)
        except orjson.JSONDecodeError:
            try:
                found = object_in(raw)
            except orjson.JSONDecodeError as error:
                self._refuse_packed(number, raw)
                raise MalformedError(why_unread(raw, error)) from None
        if found is None:
            self._refuse_packed(number, raw)
        if self._mapping is None:
            return [found or {}]
        lines = self._mapping.lines_of(found, raw) or [{}]
        if found is None and any(lines) and not raw.endswith(b"\n"):
            said = "not judged: this line has no line end, so it may be cut off in the middle"
            self._flawed("cut", Exit.UNDETERMINED, number, said)
            return []
        return lines

    def _refuse_packed(self, number: int, raw: bytes) -> None:
        for magic, said in PACKED.items() if number == 1 else ():
            if raw.startswith(magic):
                raise CommandError(f"{self._name} is {said}")
        if b"\0" in raw and self._header is None:
            raise CommandError(f"{self._name} is neither UTF-8 nor UTF-16: save it as UTF-8")
        if b"\0" in raw:
            raise MalformedError("damaged or in another encoding, and taken for a lost event")

    def _take(self, number: int, raw: bytes, line: Line) -> Event | None:
        name = line.get("event")
        if type(name) is str and name in KIND_OF:
            return self._event(number, name, line)
        if str(line.get("format")).startswith("malachi-"):
            self._begin(number, line)
        elif isinstance(line.get("footer"), dict) and self._header is not None:
            counted, self._count, self._has_footer = self._count, 0, True
            if (due := line["footer"].get("events", counted)) != counted:
                said = f"the footer counts {due} events, and there are {counted}"
                said += "; without `n`, lost or repeated lines can make an event look impossible"
                self._flawed("footer", Exit.USAGE, number, said)
            self._header.is_ended = due == counted
        elif isinstance(name, str) and "node" in line:
            said = unknown("event", name, KIND_OF, "malachi-model schema events")
            self._flawed("unknown", Exit.UNDETERMINED, number, f"skipped, as {said}")
        elif "resourceLogs" in line:
            self._flawed("otlp", Exit.USAGE, number, "this is OpenTelemetry: add --mapping otlp")
        elif self._mapping is None and self._header and holds_event(raw.decode(errors="replace")):
            raise MalformedError("an event is wrapped in other JSON; --mapping reads such lines")
        elif self._mapping and self._mapping.is_otlp:
            self._flawed("other", Exit.OK, number, "a record is skipped, as it is no event")
        else:
            self._flawed("other", Exit.OK, number, f"skipped, as it is no event: {quoted(raw)}")
        return None

    def _begin(self, number: int, line: Line) -> None:
        for ours, said in OTHERS.items():
            if line["format"].startswith(ours):
                raise CommandError(f"{self._name} is {said}")
        if self._count:
            said = "another recording begins, and the one before it has no footer"
            self._flawed("open", Exit.UNDETERMINED, number, said)
        self._count, self._has_footer = 0, False
        try:
            self._header = header_of(line)
        except MalformedError as error:
            raise CommandError(f"{self._name}:{number}: {error}") from None
        self._report.begin(self._header)

    def _event(self, number: int, name: str, line: Line) -> Event:
        if self._header is None:
            said = "no header stands before the first event, so no kind counts as complete"
            said += "; join rotated files in their order: `cat OLD NEW | malachi-model judge -`"
            self._flawed("header", Exit.UNDETERMINED, number, said)
            self._header = Header()
        self._count += 1
        if None in line.values():  # an optional field that is null is not there
            line = {key: each for key, each in line.items() if each is not None or key == "reply"}
        node, time = line.get("node"), line.get("time")
        if type(node) is not str or type(time) is not int or type(line.get("n", 0)) is not int:
            count(line.get("n", 0), "n")
            node, time = (
                text(field(line, "node", ""), "node"),
                time_of(field(line, "time", ""), "time"),
            )
        until = time_of(line["until"], "until") if "until" in line else time
        self._header.is_ended, self._header.until = False, time
        place = Place(time, self._name, number, node, name)
        return Event(place, until, line, self._header, False)

    def _flawed(self, sort: str, code: Exit, number: int, said: str) -> None:
        self._report.flawed(sort, code, f"{self._name}:{number}: {said}")


def object_in(raw: bytes) -> Line | None:
    """The object among the text of a line. Raises JSONDecodeError where one is damaged."""
    begun = OBJECT.search(raw)
    if b'"event":' in raw[: begun.start() if begun else None]:
        raise MalformedError("the beginning of this line is missing; it is taken for a lost event")
    if begun is None:
        return None
    end = raw.rfind(b"}") + 1
    found: Line = orjson.loads(raw[begun.start() : None if b"{" in raw[end:] else end])
    return found


def why_unread(raw: bytes, error: orjson.JSONDecodeError) -> str:
    """Why a line is no JSON."""
    if raw.strip() == b"{" or re.match(rb"\[\s*\{", raw):
        return "not one object a line: `jq -c .` rewrites objects so, and `jq -c '.[]'` a list"
    if not raw.endswith(b"\n"):
        return "the log was cut off in the middle of this line"
    try:
        raw.decode()
    except UnicodeDecodeError as undecodable:
        return f"not UTF-8 at byte {undecodable.start}: save the file as UTF-8"
    return f"not JSON, and taken for a lost event: {error.msg}, column {error.colno}"


def numbered(path: Path) -> Iterator[tuple[int, bytes]]:
    """The lines of a file or of standard input. Raises CommandError."""
    try:
        yield from read_lines(Path("/dev/stdin") if path == STANDARD_INPUT else path)
    except UnreadableError as error:
        raise CommandError(error.located(path)) from None


def events_of(
    paths: Sequence[Path], report: Report, mapping: LogMapping | None = None
) -> Iterator[Event]:
    """The events of some files, merged by time. Those of one file keep their order."""
    numbering = Numbering(report)
    files = [
        LogFile(str(path), report, numbering, mapping).events(numbered(path)) for path in paths
    ]
    return numbering.checked(heapq.merge(*files, key=lambda event: event.place.time))


def events_in(lines: Iterable[bytes], report: Report) -> Iterator[Event]:
    """The events of lines that are in memory."""
    numbering = Numbering(report)
    return numbering.checked(LogFile("log", report, numbering).events(enumerate(lines, 1)))
