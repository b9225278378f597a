"""Reads and writes stamps: the part of a frontend's state that an event logs for one call.

A stamp is parsed into a small frontend. For that call, the reference behaves on it as on the full
one.

For example, a frontend may know a thousand ranges, but the stamp of a produce to r0 has only r0:
its next offset, its active segment, and the few segments of the view (the cached metadata) that the
call can look at. So each event stays small, and can be checked without the earlier ones.
"""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from itertools import pairwise
from operator import itemgetter
from types import NoneType
from typing import Any, NamedTuple

from malachi_model.checker.calls.recorded_calls import ARGUMENTS
from malachi_model.checker.calls.recording_codecs import RANGE, codec_for
from malachi_model.checker.json_codecs import json_schemas, terms
from malachi_model.checker.json_codecs.json_schemas import COUNT, FLAG, WHOLE, WORD, Schema, array
from malachi_model.checker.json_codecs.terms import field, fields, items, text, wrong_value
from malachi_model.checker.json_codecs.wire_codecs import memoize
from malachi_model.extensions.observe.logs.formats import log_format
from malachi_model.extensions.observe.logs.formats.log_format import (
    KEPT,
    KIND_OF,
    Line,
    without_nulls,
)
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.repairs import MovedSegment
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Positions
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Head, Range, RangeId, Segment, SegmentId, State, TopicName

Listed = tuple[SegmentId, Segment]


class RangeStamp(NamedTuple):
    """The logged state of one range: the frontend's own fields, and the entries in its view."""

    counter: vocabulary.Offset | None
    """The next offset."""
    sequence: vocabulary.Sequence | None
    """The number of the next segment."""
    head: Head | None
    """The active segment."""
    roll: vocabulary.Roll | None
    """The segment that the frontend still has to fence and seal."""
    fence: vocabulary.Fencing | None
    """The fence whose answer the frontend awaits."""
    unrecovered: bool
    block: Range | None
    """The range's keys, state and ancestors, according to the view."""
    segments: tuple[Listed, ...]


FIELDS = {
    "counter": "offsets",
    "sequence": "sequences",
    "head": "heads",
    "roll": "rolling",
    "fence": "fencing",
    "unrecovered": "unrecovered",
}
"""Maps each field of a range's logged state, except the view, to its field in `Frontend`."""
HELD = len(FIELDS)
"""How many leading fields of a `RangeStamp` are the frontend's own, and not from its view."""
NOTHING = RangeStamp(None, None, None, None, None, False, None, ())


class TopicStamp(NamedTuple):
    """The logged state of one topic, as the frontend's view lists it."""

    topic: vocabulary.Topic | None
    migrating: bool
    committed: Map[vocabulary.Group, Positions]


@dataclass(slots=True)
class Stamp:
    """The logged part of a frontend's state: some ranges and topics, and the journal's length."""

    ranges: Mapping[RangeId, RangeStamp]
    topics: Mapping[TopicName, TopicStamp]
    journal: int | None
    """The number of commands in the frontend's journal; None if it keeps no journal."""


class StampSelection(NamedTuple):
    """The ranges, segments and topics to include when a frontend's state is logged."""

    ranges: Mapping[RangeId, Collection[SegmentId]]
    topics: Collection[TopicName]
    has_positions: bool


UNKNOWN_OPTIONS = Options((), position_fun=log_format.position_of)
ONE_VNODE = vnodes.single()
EMPTY: Map[Any, Any] = Map()


# From a stamp to a frontend, and back


VIEWS: dict[tuple[int, ...], tuple[View, object]] = {}
"""A cache of the views built from logged states, as most calls do not change the view.

The key is the `id` of each part of the state. Each entry keeps these parts alive, so that their ids
stay unique.
"""


def view_of(stamp: Stamp, ring: View = ONE_VNODE) -> View:
    """Build a view that contains the topics, ranges and segments of a logged state."""
    key = (id(ring), *map(id, stamp.topics.values()))
    for range_stamp in stamp.ranges.values():
        key += id(range_stamp.block), id(range_stamp.segments)
    if cached := VIEWS.get(key):
        return cached[0]
    topics, blocks, segments, committed, migrating = EMPTY, EMPTY, EMPTY, EMPTY, set()
    for range_id, range_stamp in stamp.ranges.items():
        blocks = blocks.set(range_id, range_stamp.block) if range_stamp.block else blocks
        segments = segments.update(range_stamp.segments)
    for name, (topic, is_migrating, groups) in stamp.topics.items():
        topics = topics.set(name, topic) if topic else topics
        migrating |= {name} if is_migrating else set()
        for group, positions in groups.items():
            committed = committed.set((group, name), positions)
    metadata = Metadata(topics, blocks, segments, committed, frozenset(migrating))
    view = View(ring.ring, Map(dict.fromkeys(ring.vnodes, metadata)))
    if len(VIEWS) >= KEPT:
        VIEWS.clear()
    VIEWS[key] = view, (stamp, ring)
    return view


def frontend_of(stamp: Stamp) -> Frontend:
    """Build a frontend from a logged state, with unknown options and no journal entries."""
    offsets = sequences = heads = rolling = fencing = EMPTY
    unrecovered: frozenset[RangeId] = frozenset()
    for range_id, range_stamp in stamp.ranges.items():
        counter, sequence, head, roll, fence, is_unrecovered, _, _ = range_stamp
        offsets = offsets if counter is None else offsets.set(range_id, counter)
        sequences = sequences if sequence is None else sequences.set(range_id, sequence)
        heads = heads if head is None else heads.set(range_id, head)
        rolling = rolling if roll is None else rolling.set(range_id, roll)
        fencing = fencing if fence is None else fencing.set(range_id, fence)
        unrecovered = unrecovered | {range_id} if is_unrecovered else unrecovered
    journal = None if stamp.journal is None else ()
    view = view_of(stamp)
    return Frontend(
        UNKNOWN_OPTIONS, view, offsets, heads, sequences, rolling, fencing, unrecovered, journal
    )


def local_fields(frontend: Frontend, range_id: RangeId) -> tuple[Any, ...]:
    """Return what a frontend stores for one range outside its view, in the order of `FIELDS`."""
    return (
        frontend.offsets.get(range_id),
        frontend.sequences.get(range_id),
        frontend.heads.get(range_id),
        frontend.rolling.get(range_id),
        frontend.fencing.get(range_id),
        range_id in frontend.unrecovered,
    )


def stamp_of(frontend: Frontend, selection: StampSelection) -> Stamp:
    """Return the stamp (logged state) of the selected ranges and topics of a frontend."""
    ranges, topics = {}, {}
    for range_id, ids in selection.ranges.items():
        metadata = metadata_of(frontend.view, range_id.topic)
        listed = [
            (segment_id, without_size_and_times(metadata.segments[segment_id]))
            for segment_id in sorted(ids)
            if segment_id in metadata.segments
        ]
        parts = (*local_fields(frontend, range_id), metadata.ranges.get(range_id), tuple(listed))
        ranges[range_id] = RangeStamp._make(parts)
    for name in selection.topics:
        metadata = metadata_of(frontend.view, name)
        rows = metadata.committed.items() if selection.has_positions else ()
        committed = Map({group: positions for (group, topic), positions in rows if topic == name})
        topics[name] = TopicStamp(metadata.topics.get(name), name in metadata.migrating, committed)
    return Stamp(ranges, topics, None if frontend.journal is None else len(frontend.journal))


def without_size_and_times(segment: Segment) -> Segment:
    """Return a segment without its size and its times, which no frontend uses."""
    if segment.byte_size is None and segment.opened_at is None:
        return segment
    return replace(segment, byte_size=None, opened_at=None, sealed_at=None)


# What a stamp has to show

OF_HELD = frozenset(
    {"fences_to_send", "due_rolls", "range_awaiting_fence", "drop_stale_active_segments"}
)
"""The calls that look at all ranges in which the frontend has work in progress.

These are the ranges with a head segment, a pending roll or an awaited fence.
"""


def logs_committed_positions(event: Line) -> bool:
    """Return whether the logged states of an event include the groups' committed positions."""
    name = event["event"]
    return KIND_OF[name] in {"admin", "heal"} or name in {"replay_journal", "put_cache", "open"}


def required_topics(event: Line, ranges: Iterable[RangeId]) -> set[TopicName]:
    """Return the topics that a call's logged states must include.

    These are the topics that the call names. If the call may change the view, the topics of
    `ranges` are included too.
    """
    args = event.get("args", {})
    named = [args.get("topic"), args.get("name")]
    if logs_committed_positions(event) or KIND_OF[event["event"]] == "seal":
        named += [each.topic for each in ranges]
    if "commands" in ARGUMENTS[event["event"]]:
        for command in args["commands"]:
            # A command is a list. Its topic, if any, follows the tag, or in a commit the group.
            named += command[2:3] if command[0] == "commit_offset" else command[1:2]
    return {TopicName(each) for each in named if isinstance(each, str)}


def required_ranges(event: Line, named: Iterable[RangeId | SegmentId], view: View) -> set[RangeId]:
    """Return the ranges that a call's logged states must include, given the ids that it names."""
    ranges = set(map(log_format.range_of, named))
    # A consumer's read goes through the range's ancestors too.
    if KIND_OF[event["event"]] == "read" and event["event"] != "read":
        for each in list(ranges):
            block = metadata_of(view, each.topic).ranges.get(each)
            ranges.update(block.parents if block else ())
    return ranges


def select_parts(
    event: Line, before: Frontend, after: Frontend, *between: Frontend
) -> StampSelection:
    """Return the ranges, segments and topics that a call's logged states must include."""
    named, name = log_format.ids_named_by(event), event["event"]
    ranges, frontends = required_ranges(event, named, before.view), (before, after, *between)
    topics = required_topics(event, ranges)
    is_placed = name not in {"produce", "produce_plan"} or "ok" in event["reply"]
    # These calls, and a failed produce, may depend on active ranges that they do not name.
    if logs_committed_positions(event) or not is_placed:
        for listed in (one for frontend in frontends for one in frontend.view.vnodes.values()):
            topics.update(listed.topics if name in {"put_cache", "open"} else ())
            active = (each for each, block in listed.ranges.items() if block.state is State.ACTIVE)
            ranges.update(each for each in active if each.topic in topics)
    if name in OF_HELD:
        ranges.update(before.heads, before.rolling, before.fencing)
    # Add every range that the call changed.
    if after is not before:
        held = {
            one
            for frontend in frontends
            for part in FIELDS.values()
            for one in getattr(frontend, part)
        }
        ranges.update(one for one in held if local_fields(before, one) != local_fields(after, one))
    args = event.get("args", {})
    cursor = args.get("cursor")
    offset = cursor[1] if isinstance(cursor, list) else args.get("offset")
    ids = [each for each in named if isinstance(each, SegmentId)]
    shown = {each: required_segments(before, each, ids, offset) for each in sorted(ranges)}
    for frontend in (after, *between):
        if frontend.view is not before.view:
            for each in shown:
                shown[each] |= required_segments(frontend, each, ids, offset)
    return StampSelection(shown, sorted(topics), logs_committed_positions(event))


@memoize
def segments_by_range(metadata: Metadata) -> Mapping[RangeId, list[Listed]]:
    """Group the segments in the metadata by range, each list sorted by id."""
    found: dict[RangeId, list[Listed]] = {}
    for pair in sorted(metadata.segments.items()):
        found.setdefault(pair[0].range_id, []).append(pair)
    return found


def required_segments(
    frontend: Frontend, range_id: RangeId, named: Iterable[SegmentId], offset: int | None
) -> set[SegmentId]:
    """Return the segments of a range that a call may look at, and so must be logged.

    These are the first, the last, those that the call refers to, and their neighbours. If the
    listed segments may overlap, all are returned.
    """
    listed = segments_by_range(metadata_of(frontend.view, range_id.topic)).get(range_id, [])
    ids = [each for each, _ in listed]
    if any(
        one.length is None or one.start_offset + max(one.length, 0) > other.start_offset
        for (_, one), (_, other) in pairwise(listed)
    ):
        return set(ids)
    head, roll = frontend.heads.get(range_id), frontend.rolling.get(range_id)
    wanted = [*named, *([head.id] if head else []), *([roll.segment_id] if roll else [])]
    anchors = {-1, len(ids)} | {bisect_left(ids, one) for one in wanted if one[0] == range_id}
    if offset is not None:
        anchors.add(bisect_left(listed, offset, key=lambda pair: pair[1].start_offset))
    kept = set(anchors)
    # Reads pass over empty segments, so go on in each direction until one has records.
    for anchor in anchors:
        for side in (range(anchor + 1, len(ids)), range(anchor - 1, -1, -1)):
            for index in side:
                kept.add(index)
                if (listed[index][1].length or 0) > 0:
                    break
    return {ids[index] for index in kept if 0 <= index < len(ids)}


# How a stamp is written

TOPIC = codec_for(vocabulary.Topic | None)
COMMITTED = codec_for(Map[vocabulary.Group, Positions])


@lru_cache(KEPT)
def encode_range(range_id: RangeId, stamp: RangeStamp) -> Line:
    """Encode the logged state of one range as JSON."""
    head, roll, fence, block = stamp.head, stamp.roll, stamp.fence, stamp.block
    return {
        "range": RANGE.encode(range_id),
        "counter": stamp.counter,
        "sequence": stamp.sequence,
        "head": head and [head.id.seq, head.start_offset, head.bytes, list(head.replica_set)],
        "roll": roll and [roll.segment_id.seq, roll.start_offset, roll.primary, roll.fence_sent_at],
        "fence": fence and [fence.segment_id.seq, fence.sent_at],
        "unrecovered": stamp.unrecovered,
        "block": block
        and [
            *(block.key_start, block.key_end, block.keyspace_size, block.state.value),
            [each.seq for each in block.parents],
        ],
        "segments": [
            [each.seq, segment.start_offset, segment.length, list(segment.replica_set)]
            + ([segment.moves] if isinstance(segment, MovedSegment) else [])
            for each, segment in stamp.segments
        ],
    }


def encode_topic(name: TopicName, stamp: TopicStamp) -> Line:
    """Encode the logged state of one topic as JSON."""
    term: Line = {"name": name, "topic": TOPIC.encode(stamp.topic)}
    if stamp.migrating:
        term["migrating"] = True
    if stamp.committed:
        term["committed"] = COMMITTED.encode(stamp.committed)
    return term


def encode_stamp(stamp: Stamp, before: Stamp | None = None) -> Line:
    """Encode a logged state as JSON, without the ranges and topics unchanged since `before`."""
    ranges, topics = ({}, {}) if before is None else (before.ranges, before.topics)
    term: Line = {
        "ranges": [encode_range(*one) for one in stamp.ranges.items() if one not in ranges.items()],
        "topics": [encode_topic(*one) for one in stamp.topics.items() if one not in topics.items()],
    }
    return {name: some for name, some in term.items() if some} | {"journal": stamp.journal}


ROWS = {
    "head": "number, start, bytes, replicas",
    "roll": "number, start, primary, fence sent at",
    "fence": "number, sent at",
    "block": "key start, key end, keyspace size, state, ancestors",
    "segments": "number, start, length, replicas",
}
"""The fields of a range's logged state that are JSON lists, with the names of their items."""
PARTS = itemgetter("range", *RangeStamp._fields)
NUMBER = (int, NoneType)
SHAPES: Mapping[str, set[tuple[type, ...]]] = {
    "head": {(int, int, int, list)},
    "roll": {(int, int, str, each) for each in NUMBER},
    "fence": {(int, int)},
    "block": {(int, int, int, str, list)},
    "segments": {(int, int, each, list, *moves) for each in NUMBER for moves in ((), (int,))},
}
"""The allowed types of the items in each list of `ROWS`."""


@log_format.with_cache
def parse_row(term: Any, name: str) -> Any:  # noqa: ANN401 # by the part
    """Parse a field of a range's logged state that is written as a JSON list.

    `term` holds the field's name, the range, and the list.
    """
    part, range_id, row = term[0], log_format.range_id_of(term[1], name), term[2]
    if type(row) is not list or tuple(map(type, row)) not in SHAPES[part]:
        raise wrong_value(f"{name}.{part}", f"[{ROWS[part]}]", row)
    segment_id = SegmentId(range_id, row[0])
    match part:
        case "head":
            _, start, size, replicas = row
            return Head(segment_id, start, size, log_format.brokers_of(replicas, name))
        case "roll":
            _, start, primary, sent_at = row
            return vocabulary.Roll(range_id, segment_id, primary, start, sent_at)
        case "fence":
            _, sent_at = row
            return vocabulary.Fencing(segment_id, sent_at)
        case "block":
            key_start, key_end, size, state_name, ancestors = row
            parents = tuple(
                log_format.range_id_of([range_id.topic, each], name) for each in ancestors
            )
            return Range(
                key_start, key_end, max(size, 1), codec_for(State).decode(state_name, name), parents
            )
        case _:
            _, start, length, replicas, *moves = row
            state = State.ACTIVE if length is None else State.SEALED
            parts = range_id, log_format.brokers_of(replicas, name), start, state, length
            return segment_id, MovedSegment(*parts, moves=moves[0]) if moves else Segment(*parts)


@log_format.with_cache
def parse_view_range(term: Any, name: str) -> tuple[RangeId, Range | None, tuple[Listed, ...]]:  # noqa: ANN401 - a term of the log
    """Parse what a logged view says about one range: its id, its `Range` and its segments."""
    raw_id, block, segments = term
    listed = dict([parse_row(["segments", raw_id, each], name) for each in items(segments, name)])
    range_id = log_format.range_id_of(raw_id, f"{name}.range")
    parsed_block = None if block is None else parse_row(["block", raw_id, block], name)
    return range_id, parsed_block, tuple(sorted(listed.items()))


@log_format.with_cache
def parse_range_stamp(term: terms.Term, name: str) -> tuple[RangeId, RangeStamp]:
    """Parse the logged state of one range. Every part must be present, even if it is null."""
    try:
        raw_id, counter, sequence, head, roll, fence, is_unrecovered, block, listed = PARTS(
            fields(term, name)
        )
    except KeyError as error:
        raise terms.MalformedError(f"{name}.ranges: {error.args[0]} is missing") from None
    if (
        type(counter) not in NUMBER
        or type(sequence) not in NUMBER
        or type(is_unrecovered) is not bool
    ):
        said = "counter and sequence are whole numbers or null, and unrecovered is true or false"
        raise terms.MalformedError(f"{name}.ranges: {said}")
    range_id, block, listed = parse_view_range([raw_id, block, listed], name)
    parts = (
        counter,
        sequence,
        None if head is None else parse_row(["head", raw_id, head], name),
        None if roll is None else parse_row(["roll", raw_id, roll], name),
        None if fence is None else parse_row(["fence", raw_id, fence], name),
        is_unrecovered,
        block,
        listed,
    )
    return range_id, tuple.__new__(RangeStamp, parts)


@log_format.with_cache
def parse_topic_stamp(term: terms.Term, name: str) -> tuple[TopicName, TopicStamp]:
    """Parse the logged state of one topic."""
    given = fields(term, name)
    return TopicName(text(field(given, "name", name), f"{name}.name")), TopicStamp(
        TOPIC.decode(field(given, "topic", name), f"{name}.topic"),
        terms.as_boolean(without_nulls(given).get("migrating", False), f"{name}.migrating"),
        COMMITTED.decode(without_nulls(given).get("committed", {}), f"{name}.committed"),
    )


def parse_stamp(term: terms.Term, name: str, before: Stamp | None = None) -> Stamp:
    """Parse a logged state. Ranges and topics that it omits are taken from `before`."""
    given = fields(term, name)
    ranges, topics = ({}, {}) if before is None else ({**before.ranges}, {**before.topics})
    if given.get("ranges") is not None:
        ranges.update([parse_range_stamp(each, name) for each in items(given["ranges"], name)])
    if given.get("topics") is not None:
        topics.update([parse_topic_stamp(each, name) for each in items(given["topics"], name)])
    journal = given.get("journal")
    if journal is not None and type(journal) is not int:
        raise wrong_value(f"{name}.journal", "a number of commands, or null", journal)
    return Stamp(ranges, topics, journal)


def stamp_schema() -> Schema:
    """Return the JSON Schema of a stamp, the logged state of a frontend."""

    def row_schema(description: str, *parts: Schema) -> Schema:
        """Return the schema of a JSON list with exactly these items."""
        shape = {"prefixItems": list(parts), "minItems": len(parts), "items": False}
        return {"description": description, "type": "array", **shape}

    number, brokers = json_schemas.or_null(WHOLE), array(WORD)
    block = (COUNT, COUNT, COUNT, codec_for(State).schema, array(COUNT))
    listed = row_schema(f"{ROWS['segments']}, and optionally moves", WHOLE, WHOLE, number, brokers)
    of_range = {
        "range": RANGE.used(),
        "counter": number,
        "sequence": number,
        "head": json_schemas.or_null(row_schema(ROWS["head"], WHOLE, WHOLE, WHOLE, brokers)),
        "roll": json_schemas.or_null(row_schema(ROWS["roll"], WHOLE, WHOLE, WORD, number)),
        "fence": json_schemas.or_null(row_schema(ROWS["fence"], WHOLE, WHOLE)),
        "unrecovered": FLAG,
        "block": json_schemas.or_null(row_schema(ROWS["block"], *block)),
        "segments": array({**listed, "items": COUNT, "maxItems": 5}),
    }
    topic = json_schemas.open_record(
        {"name": WORD, "topic": TOPIC.used()}, migrating=FLAG, committed=COMMITTED.used()
    )
    return json_schemas.open_record(
        {}, ranges=array(json_schemas.open_record(of_range)), topics=array(topic), journal=number
    )
