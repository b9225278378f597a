"""The format malachi-events/1: kinds of events, the header, and the values in an event.

Arguments, effects and replies are written as in a recording.
"""

import json
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Self, TypeVar, cast

from orjson import dumps, loads

from malachi_model.checker.judge.logs.times import UNITS, time_of
from malachi_model.checker.protocol import recorded, terms
from malachi_model.checker.protocol.codecs import Reader
from malachi_model.checker.protocol.environment import Mode
from malachi_model.checker.protocol.forms import RANGE, form_of
from malachi_model.checker.protocol.terms import (
    MalformedError,
    Term,
    count,
    items,
    text,
    whole,
    wrong,
)
from malachi_model.checker.wording import unknown
from malachi_model.reference import hashing, vnodes
from malachi_model.reference.producing import encoded_size
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, RegisterSegment
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Offset,
    Position,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    Sequence,
    VnodeId,
)

FORMAT = "malachi-events/1"
FRONTEND_KINDS: Mapping[str, tuple[str, ...]] = {
    "produce": ("produce", "produce_plan", "adopt_offsets", "forget_sealed"),
    "roll": (
        *("request_rolls", "fences_to_send", "forget_fence", "active_roll", "due_rolls"),
        *("awaiting_fence", "range_awaiting_fence"),
    ),
    "seal": ("record_fence", "record_seal"),
    "refresh": ("take_journal", "put_cache", "replay_journal", "drop_stale_active_segments"),
    "recover": ("seed_range_state", "seed_unrecovered_range", "unrecovered"),
    "read": ("read", "read_consume", "stream_history", "read_history"),
    "heal": ("apply_heal", "apply_heal_reply"),
    "admin": (
        *("create_topic", "split_range", "merge_ranges", "delete_segment", "commit_offset"),
        *("bind_topic_policy", "committed_offsets", "topic_policy_name", "active_range_ids"),
    ),
    "start": ("open", "journal", "set_brokers", "set_broker_attributes"),
}
"""The calls of a frontend, by kind. An event has the name of its call."""
STORE_KINDS: Mapping[str, tuple[str, ...]] = {
    "append": ("append", "drop"),
    "fence": ("fence", "drop"),
    "copy": ("copy",),
}
KINDS = {"command": ("command", "snapshot"), **STORE_KINDS, **FRONTEND_KINDS}
KIND_OF = {name: kind for kind, names in KINDS.items() for name in names}
ROLES: Mapping[str, tuple[str, ...]] = {
    "frontend": tuple(FRONTEND_KINDS),
    "store": tuple(STORE_KINDS),
    "log replica": ("command",),
}
"""What a node can be, with the kinds that it then logs. One node may be all three."""
ROLE_OF = {kind: role for role, kinds in ROLES.items() for kind in kinds}
RECOMMENDED = ("produce", "read", "seal", "roll", "refresh", "recover")
"""What to log first, the most valuable in front."""
MODES: tuple[Mode, ...] = ("raft", "authoritative")
KEPT = 1024
"""So many terms of one sort are known again without being read."""

ZEROS = bytes.maketrans(b"-123456789", b"0" * 10)
LONG = b"0" * 20
"""With `ZEROS`, what a number becomes that may not fit into 64 bits."""

Value = TypeVar("Value")
Line = dict[str, Any]


@dataclass(eq=False, slots=True)
class Header:
    """What a file says of the events that follow."""

    kinds: frozenset[str] = frozenset()
    """The kinds of which its nodes log every event."""
    mode: Mode = "raft"
    skew: float | None = None
    """By how many milliseconds a clock is off at most."""
    since: float | None = None
    """From when on all its nodes were recorded."""
    time_unit: str | None = None
    """The unit of its times that are numbers, where it names one."""
    ring: View = field(default_factory=vnodes.single)
    segment_max_bytes: int | None = None
    is_placement_own: bool = False
    is_ended: bool = False
    """Whether the footer of its file has come."""
    has_gap: bool = False
    """Whether numbers show that lines are missing. Its footer then vouches for nothing."""
    until: float = 0
    """The time of its last event so far."""


def header_of(line: Line) -> Header:
    """The header that a line holds. Raises MalformedError."""
    if line["format"] != FORMAT:
        raise wrong("format", FORMAT, line["format"])
    line = without_nulls(line)
    kinds = [text(each, "kinds") for each in items(line.get("kinds", []), "kinds")]
    for kind in kinds:
        if kind not in KINDS:
            raise MalformedError(unknown("kind of event", kind, KINDS, "malachi-model judge -h"))
    choices = {"mode": MODES, "placement": ("phash2", "own"), "time_unit": tuple(UNITS)}
    for name, known in choices.items():
        if line.get(name, known[0]) not in known:
            raise wrong(name, " or ".join(known), line[name])
    header = Header(frozenset(kinds), line.get("mode", "raft"))
    header.is_placement_own = line.get("placement") == "own"
    header.time_unit = line.get("time_unit")
    if "skew_ms" in line:
        header.skew = min(count(line["skew_ms"], "skew_ms"), 1 << 64)  # it is added to floats
    if "since" in line:
        header.since = time_of(line["since"], "since", header.time_unit)
    if "segment_max_bytes" in line:
        header.segment_max_bytes = count(line["segment_max_bytes"], "segment_max_bytes")
    if line.get("vnodes"):
        tokens = form_of(tuple[tuple[VnodeId, int], ...]).decode(line["vnodes"], "vnodes")
        header.ring = vnodes.sharded(tokens)
    return header


def json_of(raw: bytes) -> Any:  # noqa: ANN401 # any value of JSON
    """The value of a text. Raises the JSONDecodeError of orjson.

    Through a hole of the protocol, offsets can double. orjson would round those beyond 64 bits.
    """
    found = loads(raw)
    return json.loads(raw) if LONG in raw.translate(ZEROS) else found


def holds_event(said: str) -> bool:
    """Whether a text has the beginning of an event in it, quoted or not."""
    return any(name in KIND_OF for name in re.findall(r'"event[\\"]*"\s*:\s*[\\"]*"(\w+)', said))


def without_nulls(term: Line) -> Line:
    """Return an object without its fields that are null. Such a field counts as left out."""
    return {key: each for key, each in term.items() if each is not None}


class Place(NamedTuple):
    """Which event is meant. Places sort by time."""

    time: float
    file: str
    line: int
    node: str
    name: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line} ({self.name} at {self.node})"


@dataclass(eq=False, slots=True)
class Event:
    """One event."""

    name: str
    node: str
    place: Place
    until: float
    """When it had ended."""
    fields: Line
    header: Header
    is_behind_gap: bool = False
    """Whether events of its node may be lost just before it."""
    ahead: Collection["Event"] = ()
    """Later events of its file that have been read already."""
    prepared: object = None
    """What the judge has worked out ahead of its turn."""


def remembered(read: Reader[Value]) -> Reader[Value]:
    """The reader, which reads equal terms once."""
    known: dict[bytes, Value] = {}

    def recall(term: Term, name: str) -> Value:
        try:
            key = dumps(term)  # unlike `==`, it tells 1 from 1.0 and true
        except TypeError:  # nested too deep, or a number of more than 64 bits
            return read(term, name)
        found = known.get(key)
        if found is None:
            if len(known) >= KEPT:
                known.clear()
            found = read(term, name)
            known[bytes(memoryview(key))] = found  # a copy, as `dumps` leaves kilobytes of room
        return found

    return recall


class Unshown(str):
    """Stands for a key or a value that the log leaves out."""

    __slots__ = ()


def stand_ins(record: Line) -> Line:
    """The key and the value of a record that is logged by its hash and size."""
    key, value = f"hash {record.get('hash')}", f"{record.get('size')} bytes"
    return {"key": Unshown(key), "value": Unshown(value), **record}


class Withheld(bytes):
    """A key or a value that the log does not show: it gives the hash, or the size."""

    shown: Any
    size: int
    hash: int | None

    def __new__(cls, shown: str | None, size: int, hashed: int | None = None) -> Self:
        """It compares as what the log shows in its place, with its hash."""
        made = super().__new__(cls, f"{shown} {hashed}".encode())
        made.shown, made.size, made.hash = shown, size, hashed
        return made

    def __len__(self) -> int:
        return self.size

    def decode(self, *_: str, **__: str) -> Any:  # noqa: ANN401 # text or none
        """What the log shows."""
        return self.shown


def position_of(key: bytes | None, size: int) -> Position:
    """Where a key falls, by the hash in the log if there is one."""
    if isinstance(key, Withheld) and key.hash is not None:
        return Position(key.hash % size)
    return hashing.position_of(key, size)


@remembered
def record_of(term: Term, name: str) -> Record:
    """A record, with its key and value or with its hash and size."""
    given: Any = terms.fields(term, name)
    key, value, offset = given.get("key", 0), given.get("value"), given.get("offset")
    is_plain = type(value) is str and "hash" not in given and "headers" not in given
    if is_plain and type(key) is str and (offset is None or type(offset) is int):
        return Record(key.encode(), value.encode(), offset=given.get("offset"))
    shown = {each: given[each] for each in ("key", "value", "headers", "offset") if each in given}
    if shown.get("headers", ()) is None:
        del shown["headers"]
    if given.get("hash") is None:
        plain: Record = form_of(Record).decode(shown, name)
        return plain
    record: Record = form_of(Record).decode({"key": None, "value": "", **shown}, name)
    key, value = map(stand_ins(given).get, ("key", "value"))
    bare = replace(record, key=Withheld(key, 0, count(given["hash"], f"{name}.hash")), value=b"")
    size = count(terms.field(given, "size", name), f"{name}.size")
    if not encoded_size(bare) <= size < 1 << 62:
        raise wrong(f"{name}.size", f"an encoded size, from {encoded_size(bare)}", size)
    return replace(bare, value=Withheld(value, size - encoded_size(bare)))


def records_of(term: Term, name: str) -> tuple[Record, ...]:
    """A list of records."""
    return tuple([record_of(each, name) for each in items(term, name)])


range_id_of: Reader[RangeId] = remembered(RANGE.decode)


@remembered
def segment_of(term: Term, name: str) -> SegmentId:
    """The id of a segment."""
    range_id, number = items(term, name, 2)
    return SegmentId(range_id_of(range_id, name), Sequence(count(number, name)))


@remembered
def command_of(term: Term, name: str) -> Command:
    """A command. Through a hole of the protocol, correct frontends register starts below 0."""
    match term:
        case [RegisterSegment.tag, range_id, segment_id, replicas, start]:
            ids = range_id_of(range_id, name), segment_of(segment_id, name)
            return RegisterSegment(*ids, brokers_of(replicas, name), Offset(whole(start, name)))
        case _:
            found: Command = form_of(Command).decode(term, name)
            return found


def listed_of(term: Term, name: str) -> tuple[SegmentId, Segment]:
    """A segment as a sweep hands it over, with any start."""
    given = terms.fields(term, name)
    start = Offset(whole(terms.field(given, "start_offset", name), name))
    known = {each: given.get(each) for each in ("id", "range_id", "replica_set", "state")}
    one, segment = form_of(tuple[SegmentId, Segment]).decode({**known, "start_offset": 0}, name)
    return one, replace(segment, start_offset=start)


brokers_of: Reader[tuple[Broker, ...]] = remembered(form_of(tuple[Broker, ...]).decode)
command_reply_of = remembered(recorded.ANSWERS["command"])


def roll_of(term: Any, name: str) -> Roll:  # noqa: ANN401 # any value of JSON
    """A roll. Each has another time, so only its parts are known again."""
    match term:
        case {"primary": str(primary), "start_offset": int(start), "fence_sent_at": int() | None}:
            one = segment_of(term.get("segment_id"), f"{name}.segment_id")
            range_id = range_id_of(term.get("range_id"), f"{name}.range_id")
            return Roll(range_id, one, Broker(primary), Offset(start), term["fence_sent_at"])
        case _:
            found: Roll = form_of(Roll).decode(term, name)
            return found


OWN: Mapping[str, Reader[Any]] = {
    "records": records_of,
    "range": range_id_of,
    "segment": segment_of,
    "roll": roll_of,
    "segments": lambda term, name: tuple(listed_of(each, name) for each in items(term, name)),
    "commands": lambda term, name: tuple([command_of(each, name) for each in items(term, name)]),
}
READERS = {
    call: [
        (name, one.said_as, f"args.{one.said_as}", OWN.get(name, one.form.decode))
        for name, one in arguments.items()
    ]
    for call, arguments in recorded.ARGUMENTS.items()
}


def arguments_in(call: str, term: Term) -> dict[str, Any]:
    """The arguments of a call as values."""
    given, found = terms.fields(term, "args"), {}
    for name, said_as, path, read in READERS[call]:
        if said_as in given:
            value = given[said_as]
            found[name] = value if read is whole and type(value) is int else read(value, path)
        elif recorded.ARGUMENTS[call][name].is_needed:
            raise MalformedError(f"{path} is missing")
    return found


def ids_in(term: Any) -> Iterator[RangeId | SegmentId]:  # noqa: ANN401 # any value of JSON
    """The ranges and segments that a term names."""
    left = [term]
    while left:
        one = left.pop()
        if type(one) is dict:
            left += [each for key, each in one.items() if key not in {"error", "records"}]
        elif type(one) is list:
            match one:
                case [str(), int()]:
                    yield RangeId(*one)
                case [[str(), int()], int()]:
                    yield SegmentId(RangeId(*one[0]), one[1])
                case _:
                    left += one


def named_by(line: Line) -> set[RangeId | SegmentId]:
    """The ranges and segments that an event names outside its stamps."""
    effects = [[each.get("request"), each.get("reply")] for each in effects_in(line)]
    return set(ids_in([*effects, *map(line.get, ("args", "reply", "segment", "command"))]))


def effects_in(line: Line) -> list[Line]:
    """The effects that an event lists."""
    effects: Any = items(line.get("effects", []), "effects")
    for each in effects:
        terms.fields(each, "effects")
    return cast("list[Line]", effects)


def range_of(one: RangeId | SegmentId) -> RangeId:
    """A range, or that of a segment."""
    return one.range_id if isinstance(one, SegmentId) else one
