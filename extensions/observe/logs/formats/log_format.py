"""The format malachi-events/1: kinds of events, the header, and the values in an event.

Arguments, effects and replies are written as in a recording.

A log has one JSON object per line: a header, the events, and a footer. Each event gives its name,
its node and its time. The header lists the *kinds* (groups of event names) that are logged
completely, so that the checks know when the absence of an event means something.

Each parser takes a JSON value (`term`), and the `name` of its field for error messages.
"""

import json
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Self, TypeVar, cast

from orjson import dumps, loads

from malachi_model.checker.calls import recorded_calls
from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.calls.recording_codecs import RANGE, codec_for
from malachi_model.checker.json_codecs import terms
from malachi_model.checker.json_codecs.terms import MalformedError, count, items, text, whole
from malachi_model.checker.json_codecs.wire_codecs import Reader
from malachi_model.checker.rules.repairs import repairs_in_header, rules_with
from malachi_model.checker.rules.rules import view_with_own_command
from malachi_model.checker.support.wording import unknown
from malachi_model.extensions.observe.logs.formats.times import UNITS, parse_time
from malachi_model.reference import hashing, vnodes
from malachi_model.reference.producing import encoded_size
from malachi_model.reference.releases import Release, release_for
from malachi_model.reference.releases.v0_30_0.opening import LearnSegment
from malachi_model.reference.vnodes import View
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Command, RegisterSegment, SealSegment
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Offset, RangeId, Roll, Segment, SegmentId, VnodeId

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
"""The calls of a frontend, grouped by kind. An event is named after its call."""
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
"""The roles of a node, each with the kinds of events it logs. A node may have all three."""
ROLE_OF = {kind: role for role, kinds in ROLES.items() for kind in kinds}
RECOMMENDED = ("produce", "read", "seal", "roll", "refresh", "recover")
"""The kinds of events that are most worth logging, the most valuable first."""
MODES: tuple[Mode, ...] = ("raft", "authoritative")
KEPT = 1024
"""The most decoded values that each decoder of JSON values keeps in its cache."""

VERSION = re.compile(r"v?(\d{1,9})\.(\d{1,9})\.(\d{1,9})([-+][\w.+-]{1,50})?", re.ASCII)
FIRST_MODELLED = "0.27.0"
"""The version that a node reports if it is built from the commit of the oldest modelled release."""

ZEROS = bytes.maketrans(b"-123456789", b"0" * 10)
LONG = b"0" * 20
"""A run of 20 zeros, used to find numbers that may not fit into 64 bits.

It is searched for in a line after all its digits were replaced by 0 (see `ZEROS`).
"""

Value = TypeVar("Value")
Line = dict[str, Any]


@dataclass(eq=False, slots=True)
class LogHeader:
    """The header of an event log, which describes the events that follow it."""

    kinds: frozenset[str] = frozenset()
    """The kinds of events of which the nodes in this file log every occurrence."""
    mode: Mode = "raft"
    skew: float | None = None
    """The greatest error of a node's clock, in milliseconds."""
    since: float | None = None
    """The time from which this file has the events of all its nodes."""
    time_unit: str | None = None
    """The unit of numeric times, if the header names one."""
    ring: View = field(default_factory=vnodes.single)
    segment_max_bytes: int | None = None
    is_placement_own: bool = False
    repairs: frozenset[str] = frozenset()
    """The repairs that the nodes in this file have to follow."""
    release: Release | None = None
    """The release whose rules they have to follow; None for the documented protocol."""
    is_ended: bool = False
    """Whether the file's footer has been read."""
    has_gap: bool = False
    """Whether the events' sequence numbers show that lines of the file are missing.

    If so, a footer does not prove that the file is complete.
    """
    until: float = 0
    """The time of the file's latest event so far."""

    @property
    def brings_views(self) -> bool:
        """Whether the reply to a command brings the control plane's state to its sender."""
        return self.mode != "raft" or rules_with(self.repairs).bring is not view_with_own_command


def parse_header(line: Line) -> LogHeader:
    """Parse the header line of an event log. Raises MalformedError."""
    if line["format"] != FORMAT:
        raise terms.wrong_value("format", FORMAT, line["format"])
    line = without_nulls(line)
    kinds = [text(each, "kinds") for each in items(line.get("kinds", []), "kinds")]
    for kind in kinds:
        if kind not in KINDS:
            raise MalformedError(unknown("kind of event", kind, KINDS, "malachi-model judge -h"))
    choices = {"mode": MODES, "placement": ("phash2", "own"), "time_unit": tuple(UNITS)}
    for name, known in choices.items():
        if line.get(name, known[0]) not in known:
            raise terms.wrong_value(name, " or ".join(known), line[name])
    header = LogHeader(frozenset(kinds), line.get("mode", "raft"), repairs=repairs_in_header(line))
    header.is_placement_own = line.get("placement") == "own"
    header.time_unit = line.get("time_unit")
    header.release = parse_release(line.get("version"))
    if "skew_ms" in line:
        header.skew = min(count(line["skew_ms"], "skew_ms"), 1 << 64)  # it is added to floats
    if "since" in line:
        header.since = parse_time(line["since"], "since", header.time_unit)
    if "segment_max_bytes" in line:
        header.segment_max_bytes = count(line["segment_max_bytes"], "segment_max_bytes")
    if line.get("vnodes"):
        tokens = codec_for(tuple[tuple[VnodeId, int], ...]).decode(line["vnodes"], "vnodes")
        header.ring = vnodes.sharded(tokens)
    return header


def parse_release(version: terms.Term) -> Release | None:
    """Return the release by which a version of Malachi is judged. Raises MalformedError.

    Versions before `FIRST_MODELLED` lack features of every release. They, and a log that gives no
    version, are judged by the documented protocol.
    """
    if version is None:
        return None
    if not (isinstance(version, str) and (found := VERSION.fullmatch(version))):
        raise terms.wrong_value("version", 'a version of Malachi, such as "0.30.0"', version)
    numbers = ".".join(found.groups()[:3])
    return release_for(numbers) if Release(numbers, "").has(FIRST_MODELLED) else None


def parse_json(raw: bytes) -> Any:  # noqa: ANN401 # any value of JSON
    """Parse JSON, keeping large integers exact. Raises orjson's JSONDecodeError.

    A bug in the protocol lets offsets double, and orjson would round those beyond 64 bits.
    """
    found = loads(raw)
    return json.loads(raw) if LONG in raw.translate(ZEROS) else found


def contains_event(log_text: str) -> bool:
    """Return whether a text contains the `event` field of a known event, even if escaped."""
    return any(
        name in KIND_OF for name in re.findall(r'"event[\\"]*"\s*:\s*[\\"]*"(\w+)', log_text)
    )


def without_nulls(term: Line) -> Line:
    """Return an object without its fields that are null. Such a field counts as left out."""
    return {key: each for key, each in term.items() if each is not None}


class EventPlace(NamedTuple):
    """Identifies an event by its time, file, line, node and name. Places sort by time."""

    time: float
    file: str
    line: int
    node: str
    name: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line} ({self.name} at {self.node})"


@dataclass(eq=False, slots=True)
class LogEvent:
    """One event of a log, with its location and the header of its file."""

    name: str
    node: str
    place: EventPlace
    until: float
    """The latest time at which the logged call or operation can have ended."""
    fields: Line
    header: LogHeader
    is_behind_gap: bool = False
    """Whether events of the same node may be missing just before this one."""
    ahead: Collection[LogEvent] = ()
    """The later events of the same file that have already been read."""
    prepared: object = None
    """The parsed call with the results of its checks, if they were computed in advance.

    `stamped.precheck_calls` computes them.
    """


def with_cache[Value](read: Reader[Value]) -> Reader[Value]:
    """Wrap a decoding function with a cache of its results, which is emptied when it is full."""
    known: dict[bytes, Value] = {}

    def read_cached(term: terms.Term, name: str) -> Value:
        """Decode a JSON value, or return its cached result."""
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

    return read_cached


class Unshown(str):
    """A placeholder string for a record's key or value that the log omits."""

    __slots__ = ()


def with_placeholders(record: Line) -> Line:
    """Return a logged record, with placeholders in place of a missing key or value."""
    key, value = f"hash {record.get('hash')}", f"{record.get('size')} bytes"
    return {"key": Unshown(key), "value": Unshown(value), **record}


class Withheld(bytes):
    """A placeholder for a key or a value of which the log gives only the hash or the size."""

    shown: Any
    size: int
    hash: int | None

    def __new__(cls, shown: str | None, size: int, hashed: int | None = None) -> Self:
        """Create a placeholder that compares by its `shown` text and its hash."""
        made = super().__new__(cls, f"{shown} {hashed}".encode())
        made.shown, made.size, made.hash = shown, size, hashed
        return made

    def __len__(self) -> int:
        return self.size

    def decode(self, *_: str, **__: str) -> Any:  # noqa: ANN401 # text or none
        """Return the text that is shown in place of the key or value."""
        return self.shown


def position_of(key: bytes | None, size: int) -> vocabulary.Position:
    """Return a key's position in the keyspace, using the logged hash if there is one."""
    if isinstance(key, Withheld) and key.hash is not None:
        return vocabulary.Position(key.hash % size)
    return hashing.position_of(key, size)


@with_cache
def parse_record(term: terms.Term, name: str) -> vocabulary.Record:
    """Parse a record that is logged with its key and value, or with its hash and size."""
    given: Any = terms.fields(term, name)
    key, value, offset = given.get("key", 0), given.get("value"), given.get("offset")
    # The fast path, for a record with just a key and a value.
    is_plain = type(value) is str and "hash" not in given and "headers" not in given
    if is_plain and type(key) is str and (offset is None or type(offset) is int):
        return vocabulary.Record(key.encode(), value.encode(), offset=given.get("offset"))
    shown = {each: given[each] for each in ("key", "value", "headers", "offset") if each in given}
    if shown.get("headers", ()) is None:
        del shown["headers"]
    if given.get("hash") is None:
        plain: vocabulary.Record = codec_for(vocabulary.Record).decode(shown, name)
        return plain
    # The content is withheld. Build a record with the logged hash and size, because these decide
    # its range and when its segment is full.
    record: vocabulary.Record = codec_for(vocabulary.Record).decode(
        {"key": None, "value": "", **shown}, name
    )
    key, value = map(with_placeholders(given).get, ("key", "value"))
    bare = replace(record, key=Withheld(key, 0, count(given["hash"], f"{name}.hash")), value=b"")
    size = count(terms.field(given, "size", name), f"{name}.size")
    if not encoded_size(bare) <= size < 1 << 62:
        raise terms.wrong_value(f"{name}.size", f"an encoded size, from {encoded_size(bare)}", size)
    return replace(bare, value=Withheld(value, size - encoded_size(bare)))


def parse_records(term: terms.Term, name: str) -> tuple[vocabulary.Record, ...]:
    """Parse a JSON list of records; `name` names the field in a MalformedError."""
    return tuple([parse_record(each, name) for each in items(term, name)])


range_id_of: Reader[RangeId] = with_cache(RANGE.decode)


@with_cache
def parse_segment_id(term: terms.Term, name: str) -> SegmentId:
    """Parse a segment id from `[range id, number]`; `name` names the field in a MalformedError."""
    range_id, number = items(term, name, 2)
    return SegmentId(range_id_of(range_id, name), vocabulary.Sequence(count(number, name)))


@with_cache
def parse_command(term: terms.Term, name: str) -> Command:
    """Parse a command, accepting a negative start offset in a registration.

    A bug in the protocol lets correct frontends register such offsets. Since v0.30.0, registrations
    and seals have more fields, which no check needs.
    """
    match term:
        case [SealSegment.tag, segment_id, length, size, _stored_size, sealed_at, *_]:
            return parse_command([SealSegment.tag, segment_id, length, size, sealed_at], name)
        case [LearnSegment.tag, *_]:
            entry: LearnSegment = codec_for(Command).decode(term, name)
            return replace(entry, segment=replace(entry.segment, range_id=entry.range_id))
        case [RegisterSegment.tag, range_id, segment_id, replicas, start, *_]:
            ids = range_id_of(range_id, name), parse_segment_id(segment_id, name)
            return RegisterSegment(*ids, brokers_of(replicas, name), Offset(whole(start, name)))
        case _:
            found: Command = codec_for(Command).decode(term, name)
            return found


def parse_listed_segment(term: terms.Term, name: str) -> tuple[SegmentId, Segment]:
    """Parse a (segment id, segment) pair from an element of a call's `segments` argument.

    The segment's start offset may be negative.
    """
    given = terms.fields(term, name)
    start = Offset(whole(terms.field(given, "start_offset", name), name))
    known = {each: given.get(each) for each in ("id", "range_id", "replica_set", "state")}
    # The codec refuses a negative offset, so the real one is put in afterwards.
    segment_id, segment = codec_for(tuple[SegmentId, Segment]).decode(
        {**known, "start_offset": 0}, name
    )
    return segment_id, replace(segment, start_offset=start)


brokers_of: Reader[tuple[Broker, ...]] = with_cache(codec_for(tuple[Broker, ...]).decode)
command_reply_of = with_cache(recorded_calls.ANSWERS["command"])


def parse_roll(term: Any, name: str) -> Roll:  # noqa: ANN401 # any value of JSON
    """Parse a pending roll: a segment that the frontend still has to fence and seal.

    Only its fields are cached and not the whole roll, because each roll has a different time.
    """
    match term:
        case {"primary": str(primary), "start_offset": int(start), "fence_sent_at": int() | None}:
            segment_id = parse_segment_id(term.get("segment_id"), f"{name}.segment_id")
            range_id = range_id_of(term.get("range_id"), f"{name}.range_id")
            return Roll(range_id, segment_id, Broker(primary), Offset(start), term["fence_sent_at"])
        case _:
            roll: Roll = codec_for(Roll).decode(term, name)
            return roll


OWN: Mapping[str, Reader[Any]] = {
    "records": parse_records,
    "range": range_id_of,
    "segment": parse_segment_id,
    "roll": parse_roll,
    "segments": lambda term, name: tuple(
        parse_listed_segment(each, name) for each in items(term, name)
    ),
    "commands": lambda term, name: tuple([parse_command(each, name) for each in items(term, name)]),
}
"""The arguments that are parsed differently in an event log than in a recording."""
READERS = {
    call: [
        (name, one.said_as, f"args.{one.said_as}", OWN.get(name, one.form.decode))
        for name, one in arguments.items()
    ]
    for call, arguments in recorded_calls.ARGUMENTS.items()
}
"""For each argument of each call: its name, its JSON key, its path for errors, and its parser."""


def parse_arguments(call: str, term: terms.Term) -> dict[str, Any]:
    """Parse the arguments of a logged call. Raises MalformedError if a required one is missing."""
    given, arguments = terms.fields(term, "args"), {}
    for name, json_key, path, read in READERS[call]:
        if json_key in given:
            value = given[json_key]
            arguments[name] = value if read is whole and type(value) is int else read(value, path)
        elif recorded_calls.ARGUMENTS[call][name].is_needed:
            raise MalformedError(f"{path} is missing")
    return arguments


def ids_in(term: Any) -> Iterator[RangeId | SegmentId]:  # noqa: ANN401 # any value of JSON
    """Yield the range and segment ids in a JSON value, except under `error` and `records`."""
    pending = [term]
    while pending:
        value = pending.pop()
        if type(value) is dict:
            pending += [each for key, each in value.items() if key not in {"error", "records"}]
        elif type(value) is list:
            match value:
                case [str(), int()]:
                    yield RangeId(*value)
                case [[str(), int()], int()]:
                    yield SegmentId(RangeId(*value[0]), value[1])
                case _:
                    pending += value


def ids_named_by(line: Line) -> set[RangeId | SegmentId]:
    """Return the range and segment ids in an event, ignoring its `before` and `after` states."""
    effects = [[each.get("request"), each.get("reply")] for each in effects_in(line)]
    return set(ids_in([*effects, *map(line.get, ("args", "reply", "segment", "command"))]))


def effects_in(line: Line) -> list[Line]:
    """Return an event's list of effects. Raises MalformedError if one is not an object."""
    effects: Any = items(line.get("effects", []), "effects")
    for each in effects:
        terms.fields(each, "effects")
    return cast("list[Line]", effects)


def range_of(some_id: RangeId | SegmentId) -> RangeId:
    """Return the range that an id belongs to; the id may be of a range or of a segment."""
    return some_id.range_id if isinstance(some_id, SegmentId) else some_id
