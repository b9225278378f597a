"""The events of a client history, in the format malachi-history/1.

A history has one JSON object per line: a header, the events, and a footer that counts them. A call
takes two lines with the same number. For example, `{"invoke": 1, "op": "produce", ...}` begins a
call, and `{"ok": 1}` ends it. In place of `ok`, `fail` says that the call certainly had no effect,
and `lost` that its outcome is unknown.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path
from typing import Any, ClassVar, Literal, NamedTuple, cast, get_args

from malachi_model.checker.json_codecs.terms import as_text
from malachi_model.extensions.observe.histories.anomalies import HistoryClient, Outcome
from malachi_model.extensions.observe.histories.history_files import (
    Cutoff,
    HistoryError,
    HistoryFile,
)

FORMAT = "malachi-history/1"
START = "start"
UNKNOWN = "unknown"
OUTCOMES = ("ok", "fail", "lost")
KINDS = {"invoke", *OUTCOMES}
WIDTH = 60
"""The most characters of a value that an error message quotes."""


Delivery = Literal["exactly-once", "at-least-once"]
WithoutKey = Literal["one-queue", "spread"]
Retention = Literal["reported", "unreported"]
Topics = Literal["new", "used"]
SETTINGS = {
    "delivery": Delivery,
    "without_key": WithoutKey,
    "retention": Retention,
    "topics": Topics,
}


@dataclass(frozen=True, slots=True)
class Promise:
    """The first event of a history: the guarantees that its header claims for the tested system."""

    delivery: Delivery = "exactly-once"
    """Whether a reader may receive the same record more than once."""
    without_key: WithoutKey = "one-queue"
    """Whether records without a key keep their order, or are spread over several streams."""
    retention: Retention = "reported"
    """Whether the system tells a reader when a page skips expired records."""
    topics: Topics = "new"
    """Whether the topics may hold records from before the history."""
    retention_ms: float | None = None
    """The age below which unreported retention removes no record; None if it is not known."""

    @property
    def allows_repeats(self) -> bool:
        """Return whether a reader may be given a record again."""
        return self.delivery == "at-least-once"


@dataclass(frozen=True, slots=True)
class Produce:
    """The start of a produce call, in which a client sends a list of records."""

    op: ClassVar[str] = "produce"
    id: int
    client: HistoryClient
    topic: str
    records: tuple[tuple[str | None, str], ...]
    """The key and the value of each record."""
    time: float | None = None
    """The line's time in milliseconds, if it has one."""


@dataclass(frozen=True, slots=True)
class Consume:
    """The start of a consume call, in which a client asks for a page of a stream."""

    op: ClassVar[str] = "consume"
    id: int
    client: HistoryClient
    topic: str
    stream: str
    origin: str | None
    """The cursor that the read starts from: `start` for the beginning, None if unknown."""
    is_final: bool = False
    """Whether the call belongs to a read to the stream's end, made after all produces."""


@dataclass(frozen=True, slots=True)
class CommitCall:
    """The start of a call in which a consumer group commits its position in a stream."""

    op: ClassVar[str] = "commit"
    id: int
    client: HistoryClient
    group: str
    topic: str
    stream: str
    cursor: str


@dataclass(frozen=True, slots=True)
class Committed:
    """The start of a call in which a client asks for a consumer group's committed position."""

    op: ClassVar[str] = "committed"
    id: int
    client: HistoryClient
    group: str
    topic: str
    stream: str


Invoked = Produce | Consume | CommitCall | Committed


@dataclass(frozen=True, slots=True)
class CallOutcome:
    """The end of a call: it succeeded, certainly failed, or has an unknown outcome."""

    outcome: Outcome
    id: int
    records: tuple[tuple[str | None, str], ...] = ()
    cursor: str | None = None
    skipped: float = 0
    """The number of records reported as skipped; infinite if the number is unknown."""
    time: float | None = None
    """The line's time in milliseconds, if it has one and the call succeeded."""


@dataclass(frozen=True, slots=True)
class FaultNote:
    """A line of a history that belongs to no call, such as a note that a node was killed."""

    fields: Mapping[str, Any]


Event = Promise | Invoked | CallOutcome | FaultNote
"""An event of a history.

The start and the end of a call are two events with the same unique `id`, which has no other
meaning.
"""


def read_events(file: Path | HistoryFile) -> Iterator[tuple[int, Event]]:
    """Yield the events of a file with the numbers of their lines. Raises HistoryError."""
    source = HistoryFile(file, str(file)) if isinstance(file, Path) else file
    return parse_events(source.json_values(), source.name)


def parse_events(
    lines: Iterator[tuple[int, Any]], name: str = "the history"
) -> Iterator[tuple[int, Event]]:
    """Parse numbered JSON values, and yield each event with its line. Raises HistoryError."""
    calls = Calls()
    count = -1  # the header does not count as an event
    faults = 0
    for number, line in lines:
        try:
            event = parse_header(line) if count < 0 else parse_event(line, calls)
        except HistoryError as error:
            raise HistoryError(f"{name}, line {number}: {error}") from None
        if isinstance(event, int):
            # This is the footer's count, which may or may not include the notes on faults.
            if event not in {count, count - faults}:
                said = f"its footer counts {quote(event)} events, and there are {count}"
                raise Cutoff(f"{name} was cut off: {said}")
            if next(lines, None) is not None:
                raise HistoryError(f"{name}, line {number}: something follows the footer")
            return
        count += 1
        faults += isinstance(event, FaultNote)
        yield number, event
    if count < 0:
        raise Cutoff(f"{name} was cut off: it is empty")
    footer = '{"footer": {"events": N}}'
    raise Cutoff(f"{name} was cut off: after {count} events, it has no footer such as {footer}")


def parse_header(header: object) -> Promise:
    """Parse the guarantees that the header of a history declares."""
    if not isinstance(header, dict) or header.get("format") != FORMAT:
        raise HistoryError(f"it is not a header of {FORMAT}")
    given = {name: header[name] for name in SETTINGS if header.get(name) is not None}
    for name, value in given.items():
        known = get_args(SETTINGS[name])
        if value not in known:
            raise HistoryError(f"{name} is {quote(value)}, and not one of {', '.join(known)}")
    if (age := header.get("retention_ms")) is not None:
        if (number := parse_time(age)) is None or number < 0:
            raise HistoryError(f"retention_ms is {quote(age)}, and not a number of 0 or more")
        given |= {"retention": "unreported", "retention_ms": number}
    return Promise(**given)


def parse_time(value: object, _name: str = "time") -> float | None:
    """Return a number of milliseconds, or None for any other value, such as a date."""
    if isinstance(value, bool) or not isinstance(value, int | float):
        return None
    return value if abs(value) < 1 << 64 else None


class OpenCall(NamedTuple):
    """A call that has not ended, with the `client` and `process` fields of its first line."""

    id: int
    client: object
    process: object


class Calls:
    """Tracks the unfinished calls of a history, and pairs each result line with its call.

    Calls are paired by number. Several recorders may each number their own calls. If two open calls
    have the same number, the `client` or `process` field of the result line decides.
    """

    def __init__(self) -> None:
        self._open: dict[int, list[OpenCall]] = {}
        self._count = 0
        self._clients: dict[HistoryClient, HistoryClient] = {}

    def intern_client(self, name: str, node: str | None) -> HistoryClient:
        """Return the one `HistoryClient` for a client name and a node, creating it if new."""
        client = HistoryClient(name, node)
        return self._clients.setdefault(client, client)

    def open_call(self, line: dict[str, Any]) -> int:
        """Register a call's start and return a new id. Raises HistoryError if already open."""
        number = parse_count(line["invoke"], "invoke")
        client, process = line.get("client"), line.get("process")
        same_number = self._open.get(number)
        if same_number is None:
            same_number = self._open[number] = []
        elif any((each.client, each.process) == (client, process) for each in same_number):
            raise HistoryError(f"invoke {number} of {quote(client)} is there, and has not ended")
        self._count += 1
        same_number.append(OpenCall(self._count, client, process))
        return self._count

    def close_call(self, outcome: str, line: dict[str, Any]) -> int:
        """Find the open call that a line ends, close it, and return its id."""
        number = parse_count(line[outcome], outcome)
        same_number = self._open.get(number, [])
        if len(same_number) == 1 and "client" not in line and "process" not in line:
            return self._open.pop(number)[0].id
        of_client = (each for each in same_number if line.get("client", each.client) == each.client)
        matching = [each for each in of_client if line.get("process", each.process) == each.process]
        if not matching:
            raise HistoryError(f"{outcome} {number} ends a call that is not open")
        if len(matching) > 1:
            clients = " or ".join(quote(each.client) for each in matching)
            said = f"{outcome} {number} may end a call of {clients}"
            raise HistoryError(f"{said}: say `client` (or `process`) in it")
        if len(same_number) > 1:
            same_number.remove(matching[0])
        else:
            del self._open[number]
        return matching[0].id


def parse_event(line: object, calls: Calls) -> Event | int:
    """Parse a line into its event, updating the open `calls`. A footer gives its event count."""
    if not isinstance(line, dict):
        raise HistoryError("it is not an object")
    if "footer" in line:
        return parse_footer(line)
    kinds = KINDS & line.keys()
    if not kinds and is_fault_note(line):
        return FaultNote(line)
    if len(kinds) != 1:
        both = " and ".join(each for each in line if each in KINDS)
        said = f"has both {both}" if both else f"has none of invoke, {', '.join(OUTCOMES)}, footer"
        named = f": it has {', '.join(map(quote, list(line)[:9]))}" if line and not kinds else ""
        raise HistoryError(f"it {said}{named}")
    (kind,) = kinds
    if kind == "invoke":
        return parse_invoke(line, calls)
    return parse_outcome(cast("Outcome", kind), line, calls)


def parse_footer(line: dict[str, Any]) -> int:
    """Return the number of events that a history's footer declares."""
    match line:
        case {"footer": {"events": int(count), **more}, **others} if not more and not others:
            return count
        case _:
            raise HistoryError('a footer is {"footer": {"events": COUNT}}')


def is_fault_note(line: dict[str, Any]) -> bool:
    """Return whether a line that belongs to no call is a note, for example on a killed node.

    Returns False if the line looks like a mistyped start or end of a call.
    """
    if "fault" in line:
        return True
    if not line or line.keys() & {"records", "cursor", "format"} or line.get("op") in [*INVOKED]:
        return False
    numbered = (name[:WIDTH].lower() for name, value in line.items() if type(value) is int)
    return not any(get_close_matches(name, KINDS, cutoff=0.65) for name in numbered)


def parse_invoke(line: dict[str, Any], calls: Calls) -> Invoked:
    """Parse an `invoke` line into its event, and register the call as open in `calls`."""
    if "op" not in line:
        raise HistoryError(missing_field_message("op", line))
    op = line["op"]
    if not isinstance(op, str) or op not in INVOKED:
        raise HistoryError(f"op is {quote(op)}, and not one of {', '.join(INVOKED)}")
    event_class, needed, optional = INVOKED[op]
    try:
        name = parse_name(line["client"], "client")
        values = [READERS[each](line[each], each) for each in needed]
    except KeyError as error:
        raise HistoryError(missing_field_message(error.args[0], line)) from None
    values += (
        default if line.get(each) is None else READERS[each](line[each], each)
        for each, default in optional.items()
    )
    node = line.get("frontend")
    if node is None and isinstance(line.get("node"), str | int):
        node = line["node"]
    client = calls.intern_client(name, None if node is None else parse_name(node, "frontend"))
    return event_class(calls.open_call(line), client, *values)


def missing_field_message(name: str, line: dict[str, Any]) -> str:
    """Return the error message for a missing field; it also names the first unknown field."""
    strange = next((each for each in line if each not in FIELDS), None)
    return f"{name} is missing" + ("" if strange is None else f", and {quote(strange)} is unknown")


def parse_outcome(outcome: Outcome, line: dict[str, Any], calls: Calls) -> CallOutcome:
    """Parse an `ok`, `fail` or `lost` line into its event, and close the call in `calls`."""
    number = calls.close_call(outcome, line)
    if outcome != "ok" or len(line) == 1:
        return CallOutcome(outcome, number)
    records = () if line.get("records") is None else parse_records(line["records"], "records")
    raw_cursor = line.get("cursor")
    skipped = 0 if line.get("skipped") is None else line["skipped"]
    if skipped == UNKNOWN:
        skipped = float("inf")
    elif type(skipped) is not int or not 0 <= skipped < 1 << 64:
        raise HistoryError(f"skipped is {quote(skipped)}, and neither a count nor {UNKNOWN!r}")
    cursor = None if raw_cursor is None else parse_cursor(raw_cursor, "cursor")
    return CallOutcome(outcome, number, records, cursor, skipped, parse_time(line.get("time")))


def parse_records(value: object, name: str) -> tuple[tuple[str | None, str], ...]:
    """Parse a list of records into pairs of key and value."""
    if not isinstance(value, list):
        raise HistoryError(f"{name} is {quote(value)}, and not a list")
    records = []
    for record in value:
        if not isinstance(record, dict) or "value" not in record:
            raise HistoryError(f"a record is {quote(record)}, and has no value")
        key = record.get("key")
        records.append((None if key is None else as_text(key), as_text(record["value"])))
    return tuple(records)


def parse_count(value: object, name: str) -> int:
    """Return the value of the field `name` if it is an integer >= 0, or raise HistoryError."""
    if type(value) is not int or value < 0:
        raise HistoryError(f"{name} is {quote(value)}, and not an integer of 0 or more")
    return value


def parse_flag(value: object, name: str) -> bool:
    """Return the value of the field `name` if it is a boolean, or raise HistoryError."""
    if not isinstance(value, bool):
        raise HistoryError(f"{name} is {quote(value)}, and neither true nor false")
    return value


def parse_name(value: object, name: str) -> str:
    """Return the value of the field `name`, a string or integer, as text. Raises HistoryError."""
    if not isinstance(value, str) and type(value) is not int:
        raise HistoryError(f"{name} is {quote(value)}, and neither a string nor an integer")
    return str(value)


def parse_cursor(value: object, name: str) -> str:
    """Return a cursor as an opaque string, or `START` for the beginning. Raises HistoryError."""
    if isinstance(value, str):
        return START if value == "0" else value
    numbers = value if isinstance(value, list) else [value]
    if any(type(each) is not int for each in numbers):
        said = "a cursor is a string, an integer or a list of integers"
        raise HistoryError(f"{name} is {quote(value)}: {said}")
    # 0 and a list of zeros, such as [0, 0], are the beginning too.
    return str(value) if any(numbers) or not numbers else START


def cursor_json(cursor: object) -> object:
    """Convert a cursor of the reference to its JSON form in a history."""
    return list(cursor) if isinstance(cursor, tuple) else cursor


def quote(value: object) -> str:
    """Format a value as JSON for an error message, truncated if it is long."""
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= WIDTH else text[: WIDTH - 3] + "..."


POSITION = ("group", "topic", "stream")
INVOKED: Mapping[str, tuple[Callable[..., Invoked], tuple[str, ...], Mapping[str, object]]] = {
    "produce": (Produce, ("topic", "records"), {"time": None}),
    "consume": (Consume, ("topic", "stream"), {"from": None, "final": False}),
    "commit": (CommitCall, (*POSITION, "cursor"), {}),
    "committed": (Committed, POSITION, {}),
}
"""For each operation: its event class, its required fields, and its optional fields' defaults."""
READERS: Mapping[str, Callable[[object, str], Any]] = {
    **dict.fromkeys(("topic", "group", "stream"), parse_name),
    **dict.fromkeys(("from", "cursor"), parse_cursor),
    "records": parse_records,
    "final": parse_flag,
    "time": parse_time,
}
FIELDS = {"invoke", "op", "client", "frontend", "node", *READERS}
