"""Codecs for the values in a recording (`malachi-trace/1`).

An id is a list, a command is a list of its tag and its fields, and any other value is an object of
its fields. Codecs are derived from the classes of `spec`; only the exceptions are written out here.

A `Codec` is built from an encoder, a decoder and a JSON Schema. A decoder takes a JSON value (a
*term*), and a name for it in error messages. `codec.used()` is the schema to embed in another.
"""

import json
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import cache, lru_cache, partial
from types import NoneType, UnionType
from typing import Any, Literal, NewType, Union, get_args, get_origin, get_type_hints

from malachi_model.checker.json_codecs.json_schemas import (
    COUNT,
    FLAG,
    WHOLE,
    WORD,
    Schema,
    any_of,
    array,
    fixed_array,
    or_null,
    record,
    with_description,
)
from malachi_model.checker.json_codecs.terms import (
    MalformedError,
    Term,
    as_boolean,
    check_known_fields,
    count,
    field,
    fields,
    items,
    text,
    whole,
    wrong_value,
)
from malachi_model.checker.json_codecs.wire_codecs import (
    Codec,
    enum_codec,
    fields_writer,
    memoize,
    string_map_of,
    word_codec,
)
from malachi_model.checker.support.values import field_names
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import FenceAnswer, RetentionPolicy
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.releases.v0_30_0.frontend import JOURNAL_ENTRIES
from malachi_model.reference.store import Latch, Log
from malachi_model.reference.vnodes import View
from malachi_model.spec import commands, vocabulary
from malachi_model.spec.commands import Command, OtherCommand, Positions
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Attributes,
    Broker,
    ConsumeCursor,
    Cursor,
    Fencing,
    Group,
    Head,
    HistoryCursor,
    Placement,
    Range,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    Skip,
    Source,
    State,
    Topic,
    TopicName,
)

NOUNS: dict[str, Schema] = {}
"""The named definitions (`$defs`) of the published JSON Schema of recordings."""
DEFINED: Mapping[Any, tuple[str, str]] = {
    RangeId: ("range", "A range: its topic, and its number there."),
    SegmentId: ("segment", "A segment: its range, and its number there."),
    Record: ("record", "Key and value as text. The offset is there once the record is stored."),
    ConsumeCursor: (
        "position",
        "Where a consumer continues: the index of the source among the ancestors, and the offset.",
    ),
    HistoryCursor: ("cursor", ""),
    Positions: ("positions", "What a group commits, by range."),
    Map[Broker, Attributes]: ("attributes", "By broker, its attributes by name."),
    Roll: ("roll", "A pending fence."),
    Command: ("command", "A command to the control plane: its word, then its arguments."),
    Metadata: ("metadata", "The control plane, all vnodes together."),
    Frontend: ("state", ""),
    Map[SegmentId, Log]: ("store", "The log of each segment."),
}
"""The types that the published schema defines by name, each with its name and description."""
FROM_0 = {
    vocabulary.Offset,
    vocabulary.Sequence,
    vocabulary.Position,
    (vocabulary.Head, "bytes"),
    (vocabulary.Topic, "keyspace_size"),
}
"""The types and fields that must not be negative when they are nested in a recorded value.

As direct arguments of a call, they may be any integer.
"""
LISTS = {tuple, Collection, Iterable, Sequence}
IDS = 4096
"""How many encoded range ids or segment ids are cached; the same few recur all the time."""
KEPT = 20_000
"""The number of encoded values of one type to cache by object identity."""


@cache
def codec_for(kind: Any) -> Codec[Any]:  # noqa: ANN401 # any type that an annotation names
    """Return a type's codec for recordings, and register a named type's schema in `NOUNS`."""
    codec = OWN[kind]() if kind in OWN else _derive_codec(kind)
    if kind not in DEFINED:
        return codec
    name, description = DEFINED[kind]
    NOUNS[name] = with_description(description, codec.schema) if description else codec.schema
    return Codec(codec.encode, codec.decode, codec.schema, name)


def _derive_codec(kind: Any) -> Codec[Any]:  # noqa: ANN401, PLR0911 # one case for each kind of type
    """Build a type's recording codec from its annotation, or from its fields if it is a class."""
    origin, args = get_origin(kind), get_args(kind)
    if isinstance(kind, NewType):
        return codec_for(kind.__supertype__)
    if origin in {Union, UnionType}:
        (other,) = (each for each in args if each is not NoneType)
        return _nullable_codec(codec_for(other))
    if origin is tuple and args[-1] is not ...:
        return _fixed_list_codec(lambda *parts: parts, *map(codec_for, args))
    if origin in LISTS:
        return _list_codec(codec_for(args[0]))
    if origin is frozenset:
        several = _list_codec(codec_for(args[0]))
        return replace(
            several,
            encode=lambda some: several.encode(sorted(some)),
            decode=lambda term, name: frozenset(several.decode(term, name)),
        )
    if origin in {Map, Mapping}:
        of_ids = args[0] in {RangeId, SegmentId}
        values = NATURAL if args[1] in FROM_0 - {vocabulary.Offset} else codec_for(args[1])
        return _pairs_codec(codec_for(args[0]), values) if of_ids else string_map_of(values)
    if issubclass(kind, tuple):
        ids = _fixed_list_codec(kind, *field_codecs(kind, *field_names(kind)).values())
        return replace(ids, encode=lru_cache(IDS)(ids.encode))
    return object_codec(kind, *field_names(kind))


def field_codecs(kind: type, *names: str) -> dict[str, Codec[Any]]:
    """Return the recording codec of each named field of a class."""
    types = get_type_hints(kind)
    return {
        name: NATURAL if {types[name], (kind, name)} & FROM_0 else codec_for(types[name])
        for name in names
    }


def object_codec(
    kind: type, *names: str, make: Callable[..., Any] | None = None, is_open: bool = False
) -> Codec[Any]:
    """Return the codec that writes the named fields of a class as a JSON object.

    Decoding builds the value with `make`, if given. With `is_open` it ignores unknown fields.
    """
    parts, maker = field_codecs(kind, *names), make or kind
    known = frozenset(parts)

    def decode(term: Term, name: str) -> object:
        found = fields(term, name)
        if not is_open:
            check_known_fields(found, known, name)
        decoded = {
            each: part.decode(field(found, each, name), f"{name}.{each}")
            for each, part in parts.items()
        }
        return maker(**decoded)

    schema = record({name: part.used() for name, part in parts.items()})
    return Codec(fields_writer(parts, "it.{}"), decode, schema)


def state_codec(kind: type, *names: str, **unshown: object) -> Codec[Any]:
    """Return the codec of a class that occurs inside a recorded state, such as `Segment`.

    Recordings omit some fields. When decoding, these get the values in the keyword arguments
    (`unshown`). Unknown JSON fields are ignored.
    """
    shown = names or tuple(name for name in field_names(kind) if name not in unshown)
    return id_cached(object_codec(kind, *shown, make=partial(kind, **unshown), is_open=True))


def id_cached(form: Codec[Any]) -> Codec[Any]:
    """Wrap a codec so that it caches the encodings of recent objects, by their identity."""
    return replace(form, encode=memoize(form.encode, KEPT))


def _renamed_keys_codec(kind: type, told: Mapping[str, tuple[str, str]]) -> Codec[Any]:
    """Return the codec of an object whose JSON keys differ from its class's field names.

    `told` maps each key to a field name and a description. Decoding gives a dictionary by field
    name, because the caller has to add the fields that recordings omit.
    """
    types = get_type_hints(kind)
    forms = {word: id_cached(codec_for(types[name])) for word, (name, _) in told.items()}
    names = {word: name for word, (name, _) in told.items()}

    def encode(value: object) -> Term:
        return {word: form.encode(getattr(value, names[word])) for word, form in forms.items()}

    def decode(term: Term, name: str) -> object:
        found = fields(term, name)
        return {
            names[word]: form.decode(field(found, word, name), f"{name}.{word}")
            for word, form in forms.items()
        }

    schema = {
        word: with_description(told[word][1], form.schema) if told[word][1] else form.used()
        for word, form in forms.items()
    }
    return Codec(encode, decode, record(schema))


def _nullable_codec(form: Codec[Any]) -> Codec[Any]:
    write, read = form.encode, form.decode
    return Codec(
        lambda value: None if value is None else write(value),
        lambda term, name: None if term is None else read(term, name),
        or_null(form.used()),
    )


def _list_codec(form: Codec[Any]) -> Codec[Any]:
    write, read = form.encode, form.decode
    return Codec(
        lambda values: [write(each) for each in values],
        lambda term, name: tuple([read(each, name) for each in items(term, name)]),
        array(form.used()),
    )


def _fixed_list_codec(make: Callable[..., Any], *parts: Codec[Any]) -> Codec[Any]:
    """Return the codec of a list with one item per codec; `make(*items)` builds the value."""
    writes, reads = [part.encode for part in parts], [part.decode for part in parts]

    def encode(value: Iterable[object]) -> Term:
        return [write(part) for write, part in zip(writes, value, strict=True)]

    def decode(term: Term, name: str) -> object:
        found = items(term, name, len(reads))
        return make(*[read(part, name) for read, part in zip(reads, found, strict=True)])

    return Codec(encode, decode, fixed_array(*(part.used() for part in parts)))


def _pairs_codec(keys: Codec[Any], values: Codec[Any]) -> Codec[Any]:
    """Return the codec of a map that is written as a sorted list of `[key, value]` pairs."""

    def decode(term: Term, name: str) -> object:
        pairs = [items(pair, name, 2) for pair in items(term, name)]
        return Map((keys.decode(key, name), values.decode(value, name)) for key, value in pairs)

    return Codec(
        lambda some: [[keys.encode(key), values.encode(some[key])] for key in sorted(some)],
        decode,
        array(fixed_array(keys.used(), values.used())),
    )


def _record_codec() -> Codec[Record]:
    """Return the codec of a record. Its headers are optional, and written only if it has any."""
    headers = codec_for(tuple[tuple[bytes, bytes], ...])
    known = frozenset({"offset", "key", "value", "headers"})
    key = codec_for(bytes | None)
    value = codec_for(bytes)
    offset = codec_for(vocabulary.Offset | None)

    def encode(one: Record) -> Term:
        key_text = None if one.key is None else one.key.decode()
        term: dict[str, Term] = {"offset": one.offset, "key": key_text, "value": one.value.decode()}
        if one.headers:
            term["headers"] = headers.encode(one.headers)
        return term

    def decode(term: Term, name: str) -> Record:
        found = fields(term, name)
        check_known_fields(found, known, name)
        return Record(
            key=key.decode(field(found, "key", name), name),
            value=value.decode(field(found, "value", name), name),
            headers=headers.decode(found.get("headers", []), name),
            offset=offset.decode(found.get("offset"), name),
        )

    schema = record(
        {"key": key.schema, "value": value.schema}, headers=headers.schema, offset=offset.schema
    )
    return Codec(encode, decode, schema)


def _decode_cursor(term: Term, name: str) -> HistoryCursor:
    """Decode a history cursor: `"start"`, `"done"` or `[source, offset]`."""
    if term == START:
        return START
    if term == DONE:
        return DONE
    source, offset = items(term, name, 2)
    return Cursor(count(source, name), vocabulary.Offset(count(offset, name)))


def _decode_consume_cursor(term: Term, name: str) -> ConsumeCursor:
    """Decode a consumer's cursor, which is any history cursor except `"done"`."""
    found = _decode_cursor(term, name)
    if found == DONE:
        raise wrong_value(name, "a position", term)
    return found


def _encode_cursor(value: HistoryCursor) -> Term:
    return value if isinstance(value, str) else list(value)


def _segment_pair_codec() -> Codec[tuple[SegmentId, Segment]]:
    """Return the codec of a pair (segment id, segment), as `request_rolls` receives it."""
    one = codec_for(SegmentId)
    rest = object_codec(Segment, "range_id", "replica_set", "start_offset", "state")

    def decode(term: Term, name: str) -> tuple[SegmentId, Segment]:
        found = dict(fields(term, name))
        segment_id = one.decode(field(found, "id", name), f"{name}.id")
        del found["id"]
        return segment_id, rest.decode(found, name)

    properties: Any = rest.schema["properties"]
    return Codec(
        lambda pair: {"id": one.encode(pair[0]), **rest.encode(pair[1])},  # type: ignore[dict-item] # `rest` encodes to a JSON object
        decode,
        record({"id": one.used(), **properties}),
    )


COMMANDS: Mapping[str, type] = {
    each.tag: each for each in (*get_args(Command), *JOURNAL_ENTRIES) if each is not OtherCommand
} | {"replace_segment_replicas": commands.ReplaceSegmentReplicas}
"""The command classes of the protocol, by tag."""
MOVES = (commands.ExtractTopic, commands.InsertTopic)
"""The commands that move a topic between vnodes. Recordings cannot contain them."""


def _command_codec() -> Codec[Command]:
    """Return the codec of commands. Those that move a topic can be encoded, but not decoded."""
    shown = {tag: kind for tag, kind in COMMANDS.items() if kind not in MOVES}
    parts = {tag: field_codecs(kind, *field_names(kind)) for tag, kind in shown.items()}
    tags = {kind: tag for tag, kind in shown.items()}

    def encode(one: Command) -> Term:
        match one:
            case OtherCommand(known):
                other: Term = json.loads(known)
                return other
            case commands.ExtractTopic(topic):
                return [one.tag, topic]
            case commands.InsertTopic(export):
                return [one.tag, export.name]
            case _:
                found = parts[tag := tags[type(one)]]
                return [tag, *(part.encode(getattr(one, key)) for key, part in found.items())]

    def decode(term: Term, name: str) -> Command:
        match items(term, name):
            case [str(tag), *_] if tag not in COMMANDS:
                return OtherCommand(json.dumps(term))
            case [str(tag), *args] if tag in parts and len(args) == len(parts[tag]):
                found = zip(parts[tag].values(), args, strict=True)
                made: Command = shown[tag](*[part.decode(arg, name) for part, arg in found])
                return made
            case [str(tag), _, *_]:
                raise MalformedError(f"{name} gives {tag} the wrong arguments")
            case _:
                raise wrong_value(name, "a command", term)

    unknown = {"type": "string", "not": {"enum": list(COMMANDS)}}
    tagged = (
        fixed_array({"const": tag}, *(part.used() for part in found.values()))
        for tag, found in parts.items()
    )
    schema = any_of(*tagged, {"type": "array", "prefixItems": [unknown], "minItems": 1})
    return Codec(memoize(encode, KEPT), decode, schema)


def _retention_codec() -> Codec[RetentionPolicy]:
    """Return the codec of a retention policy, whose age and size limits are both optional."""
    limits = dict.fromkeys(field_names(RetentionPolicy), _nullable_codec(NATURAL))

    def decode(term: Term, name: str) -> RetentionPolicy:
        given = fields(term, name)
        check_known_fields(given, frozenset(limits), name)
        decoded = {key: limits[key].decode(value, f"{name}.{key}") for key, value in given.items()}
        return RetentionPolicy(**decoded)

    schemas = {key: limit.schema for key, limit in limits.items()}
    return Codec(fields_writer(limits, "it.{}"), decode, record({}, **schemas))


def _fence_answer_codec() -> Codec[FenceAnswer]:
    """Return the codec that writes a replica's answer to a fence as a list."""
    form = _fixed_list_codec(FenceAnswer, *map(codec_for, get_type_hints(FenceAnswer).values()))
    return replace(form, encode=lambda one: [one.broker, one.end_offset, one.byte_size])


def encode_as_is(value: Any) -> Term:  # noqa: ANN401 # a number, a word or a flag
    """Return the value unchanged: the encoder for integers, strings and booleans."""
    found: Term = value
    return found


def write_only_codec(encode: Callable[[Any], Term]) -> Codec[Any]:
    """Return a write-only codec, whose decoder always raises MalformedError."""

    def decode(term: Term, name: str) -> object:
        raise wrong_value(name, "read from a recording", term)

    return Codec(encode, decode, {})


def _encode_skip(one: Skip) -> Term:
    """Encode a skip: the offsets that a read passed over, and whether their count is exact."""
    known = "exact" if one.source is Source.SELF else "upper_bound"
    return {
        "range_id": RANGE.encode(one.range_id),
        "source_range_id": RANGE.encode(one.source_range_id),
        "from": one.from_offset,
        "offsets": "unknown" if one.offsets is None else one.offsets,
        "origin": one.origin.value,
        "source": one.source.value,
        "span": "unknown" if one.offsets is None else known,
    }


AUTHORITY: Literal["authority"] = "authority"
"""The string that a recording writes for an argument that is the control plane's whole state."""


def _commits_codec() -> Codec[Map[tuple[Group, TopicName], Positions]]:
    """Return the codec of committed offsets, written as `[group, topic, positions]` items."""
    one = _fixed_list_codec(lambda *parts: parts, *map(codec_for, (Group, TopicName, Positions)))

    def decode(term: Term, name: str) -> Map[tuple[Group, TopicName], Positions]:
        rows = [one.decode(each, name) for each in items(term, name)]
        return Map(((group, topic), positions) for group, topic, positions in rows)

    return Codec(
        lambda some: [one.encode((*key, some[key])) for key in sorted(some)],
        decode,
        array(one.schema),
    )


def _log_codec() -> Codec[Log]:
    """Return the codec of a log: its start, end and fence, and only the keys of its records."""
    keys = codec_for(tuple[bytes | None, ...])
    ends = _nullable_codec(_fixed_list_codec(Latch, NATURAL, NATURAL))

    def encode(one: Log) -> Term:
        latch = one.latch
        fence: Term = None if latch is None else [latch.end, latch.byte_size]
        held = keys.encode(each.key for each in one.records)
        return {"start": one.start, "end": one.end, "fence": fence, "keys": held}

    def decode(term: Term, name: str) -> Log:
        found = fields(term, name)
        start = count(field(found, "start", name), f"{name}.start")
        several = enumerate(keys.decode(field(found, "keys", name), f"{name}.keys"), start)
        records = (Record(key, b"", offset=vocabulary.Offset(at)) for at, key in several)
        latch = ends.decode(field(found, "fence", name), f"{name}.fence")
        return Log(vocabulary.Offset(start), tuple(records), latch)

    schema = {
        "start": COUNT,
        "end": COUNT,
        "fence": with_description("End and bytes that the fence answered.", ends.schema),
        "keys": with_description("The keys of its records, in order.", keys.schema),
    }
    return Codec(encode, decode, record(schema))


def _view_codec() -> Codec[Any]:
    """Return the codec that writes a view with the metadata of all vnodes merged."""
    whole_view, merged = codec_for(Metadata), memoize(vnodes.merged)
    return replace(whole_view, encode=lambda view: whole_view.encode(merged(view)))


HELD = {
    "offsets": ("offsets", "The next offset of each range."),
    "segments": ("heads", "The segment that each range is written to."),
    "segment_seq": ("sequences", "The next segment number of each range."),
    "rolling": ("rolling", "The pending fences."),
    "fencing": ("fencing", "The fences that are under way."),
    "unrecovered": ("unrecovered", "The ranges whose end is not known."),
    "journal": ("journal", "The commands that changed the view; null where no journal is kept."),
    "metadata": ("view", ""),
}
"""Maps each JSON key of a recorded frontend to the name of its field and a description."""
LISTED = {
    "topics": ("topics", ""),
    "ranges": ("ranges", ""),
    "segments": ("segments", ""),
    "committed_offsets": ("committed", "Group, topic, and what the group committed."),
}
"""Maps each JSON key of a recorded control plane to its field's name and a description."""
NATURAL: Codec[Any] = Codec(encode_as_is, count, COUNT, inline="{}")
OWN: dict[Any, Callable[[], Codec[Any]]] = {
    int: lambda: Codec(encode_as_is, whole, WHOLE, inline="{}"),
    str: lambda: Codec(encode_as_is, text, WORD, inline="{}"),
    bool: lambda: Codec(encode_as_is, as_boolean, FLAG, inline="{}"),
    bytes: lambda: Codec(bytes.decode, lambda term, name: text(term, name).encode(), WORD),
    Any: lambda: Codec(encode_as_is, lambda term, _: term, {}),
    Literal["hard", "soft"]: lambda: codec_for(str),
    Literal["authority"]: lambda: replace(word_codec(AUTHORITY), schema={"const": AUTHORITY}),
    State: lambda: enum_codec(State),
    Record: _record_codec,
    ConsumeCursor: lambda: Codec(
        _encode_cursor, _decode_consume_cursor, any_of({"const": START}, fixed_array(COUNT, COUNT))
    ),
    HistoryCursor: lambda: Codec(
        _encode_cursor, _decode_cursor, any_of({"const": DONE}, codec_for(ConsumeCursor).used())
    ),
    tuple[SegmentId, Segment]: _segment_pair_codec,
    Command: _command_codec,
    RetentionPolicy: _retention_codec,
    FenceAnswer: _fence_answer_codec,
    Topic: lambda: state_codec(Topic),
    Range: lambda: state_codec(Range, keyspace_size=0),
    Segment: lambda: state_codec(
        Segment,
        *("state", "start_offset", "length", "byte_size", "sealed_at", "replica_set"),
        range_id=RANGE.decode(["", 0], ""),
    ),
    Head: lambda: state_codec(Head),
    Fencing: lambda: state_codec(Fencing),
    Map[tuple[Group, TopicName], Positions]: _commits_codec,
    Metadata: lambda: id_cached(_renamed_keys_codec(Metadata, LISTED)),
    View: _view_codec,
    Frontend: lambda: id_cached(_renamed_keys_codec(Frontend, HELD)),
    Log: lambda: id_cached(_log_codec()),
    Placement: lambda: write_only_codec(
        lambda one: [RANGE.encode(one.range_id), [one.first, one.last]]
    ),
    Skip: lambda: write_only_codec(_encode_skip),
}
"""Custom codecs, for the types whose codec cannot be derived from their annotations."""
RANGE: Codec[RangeId] = codec_for(RangeId)
SEGMENT: Codec[SegmentId] = codec_for(SegmentId)
STATE: Codec[Any] = codec_for(Frontend)
PLANE: Codec[Any] = codec_for(View)
STORE: Codec[Map[SegmentId, Log]] = id_cached(codec_for(Map[SegmentId, Log]))
