"""Codecs for the values of `spec` and `reference` in the messages of the conformance protocol.

The encoder, decoder and published schema of a class are derived from its annotations. Only the
exceptions are listed here.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, is_dataclass
from enum import Enum
from functools import cache, reduce
from operator import or_
from types import NoneType, UnionType
from typing import Any, Literal, NewType, TypeGuard, Union, get_args, get_origin, get_type_hints

from malachi_model.checker.json_codecs.json_schemas import Schema
from malachi_model.checker.json_codecs.terms import Term
from malachi_model.checker.json_codecs.wire_codecs import (
    INTEGER_SCHEMA,
    Codec,
    UnionCase,
    blob,
    boolean,
    cached_codec,
    constant_case,
    enum_codec,
    integer_codec,
    list_of,
    map_of,
    named_codec,
    one_field_case,
    optional_of,
    record_case,
    record_of,
    record_schema,
    set_of,
    string_codec,
    tuple_of,
    union_of,
)
from malachi_model.checker.support.values import field_names
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.releases.v0_30_0.frontend import JOURNAL_ENTRIES
from malachi_model.reference.repairs import MovedSegment, RememberingMetadata
from malachi_model.reference.vnodes import View
from malachi_model.spec import commands, replies
from malachi_model.spec.commands import Command, ExtractTopic, InsertTopic, OtherCommand, Positions
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Exported, InvalidArgument, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Attributes,
    Broker,
    ConsumeCursor,
    Cursor,
    HistoryCursor,
    Millis,
    Segment,
    SegmentId,
    TopicPolicy,
    VnodeId,
)

BOOK: dict[str, Schema] = {"Integer": INTEGER_SCHEMA}
"""The named definitions (`$defs`) of the conformance protocol's published JSON Schema."""
NAMES: Mapping[Any, str] = {
    Map[Broker, Attributes]: "Attributes",
    tuple[SegmentId, Segment]: "Listed",
    ConsumeCursor: "ConsumeCursor",
    HistoryCursor: "HistoryCursor",
    Positions: "Positions",
    Command: "Command",
    Refusal: "Refusal",
    replies.CommandReply: "CommandReply",
    replies.ReplicateReply: "ReplicateReply",
    replies.ReadReply: "ReadReply",
    replies.Produced | Refusal: "Produced",
    replies.Planned | Refusal: "Planned",
    TopicPolicy | None: "PolicyAnswer",
}
"""Maps each type that is not a single class to its name in the published schema."""
EXTENDED: Mapping[type, type] = {Segment: MovedSegment, Metadata: RememberingMetadata}
"""Maps a class to the subclass in which a repair adds a field.

Messages of the unrepaired protocol never contain that field.
"""
NOT_SENT = {ExtractTopic, InsertTopic, OtherCommand, Exported}
"""The command and reply classes that never occur in a message."""
TAGS: Mapping[type, str] = {
    replies.Created: "created",
    replies.Unexpected: "unexpected",
    replies.Eof: "eof",
    replies.RangeSealed: "range_sealed",
}
"""The JSON tags of the reply classes that use neither `ok` nor their error name as tag."""
INVALID_ARGUMENT = InvalidArgument("", "")
"""The `InvalidArgument` reply without details: messages name neither argument nor reason."""


def as_transmitted(reply: object) -> object:
    """Return a reply without the details that conformance messages omit.

    These are the fields of `InvalidArgument`, and the ids that metadata keeps of deleted topics.
    """
    if isinstance(reply, RememberingMetadata):
        return without_deleted_ids(reply)
    return INVALID_ARGUMENT if isinstance(reply, InvalidArgument) else reply


def without_deleted_ids(found: Metadata) -> Metadata:
    """Return a vnode's metadata without the ids of deleted topics that the repair REP-11 keeps."""
    if type(found) is Metadata:
        return found
    return Metadata(found.topics, found.ranges, found.segments, found.committed, found.migrating)


@cache
def codec_of(kind: Any) -> Codec[Any]:  # noqa: ANN401 # any type that an annotation names
    """Return a type's codec for messages, and register a named type's schema in `BOOK`."""
    codec = OWN[kind]() if kind in OWN else _derive_codec(kind)
    if kind in NAMES:
        return cached_codec(named_codec(NAMES[kind], codec, BOOK))
    if kind in OWN or not is_record_class(kind):
        return codec
    codec = named_codec(kind.__name__, codec, BOOK)
    return cached_codec(codec, by_value=issubclass(kind, tuple))


def record_codec(kind: type, *names: str) -> Codec[Any]:
    """Return the codec that writes a class as an object of all its fields, or the named ones."""
    return record_of(kind, **codecs_of(kind, *names))


def codecs_of(kind: type, *names: str) -> dict[str, Codec[Any]]:
    """Return the codec of each field of a class, or only of the named fields."""
    types = get_type_hints(kind)
    return {name: codec_of(types[name]) for name in names or field_names(kind)}


def is_record_class(kind: object) -> TypeGuard[type]:
    """Return whether a type is a dataclass or a named tuple."""
    return isinstance(kind, type) and (is_dataclass(kind) or hasattr(kind, "_fields"))


def _derive_codec(kind: Any) -> Codec[Any]:  # noqa: ANN401, PLR0911 # one case for each kind of type
    """Build a type's message codec from its annotation, or from its fields if it is a class."""
    origin, args = get_origin(kind), get_args(kind)
    if isinstance(kind, NewType):
        return integer_codec(kind) if kind.__supertype__ is int else string_codec(kind)
    if origin in {Union, UnionType}:
        return _union_codec(args)
    if origin is tuple and args[-1] is not ...:
        return tuple_of(lambda *parts: parts, *map(codec_of, args))
    if origin in {tuple, Iterable, Sequence}:
        return list_of(codec_of(args[0]))
    if origin is Map:
        return cached_codec(map_of(codec_of(args[0]), codec_of(args[1])))
    if origin is frozenset:
        return set_of(codec_of(args[0]))
    if issubclass(kind, Enum):
        return enum_codec(kind)
    if issubclass(kind, tuple):
        return tuple_of(kind, *codecs_of(kind).values())
    return _extended_codec(kind, EXTENDED[kind]) if kind in EXTENDED else record_codec(kind)


def _extended_codec(kind: type, subclass: type) -> Codec[Any]:
    """Return the codec of a record that may also have the further fields of a subclass."""
    plain, longer, names = record_codec(kind), record_codec(subclass), field_names(kind)

    def decode(term: Term, path: str) -> object:
        is_longer = isinstance(term, dict) and len(term) > len(names)
        return (longer if is_longer else plain).decode(term, path)

    return Codec(
        lambda value: (plain if type(value) is kind else longer).encode(value),
        decode,
        {**record_schema(codecs_of(subclass)), "required": list(names)},
    )


def _union_codec(kinds: Collection[Any]) -> Codec[Any]:
    """Return the codec of a union, which must have a refusal or None among its alternatives."""
    others = [each for each in kinds if not is_refusal_type(each) and each not in NOT_SENT]
    if len(others) < len(kinds):
        error = UnionCase("error", lambda value: isinstance(value, Refusal), codec_of(Refusal))
        return union_of(*_success_cases(others), error)
    if NoneType not in kinds:
        raise TypeError(f"protocol 1 has no encoding for the union of {kinds}")
    return optional_of(codec_of(reduce(or_, [each for each in kinds if each is not NoneType])))


def _success_cases(kinds: Collection[Any]) -> Iterable[UnionCase]:
    """Return the union alternatives that encode the successful replies of a call."""
    if all(getattr(each, "__module__", "") == replies.__name__ for each in kinds):
        return [reply_case(each) for each in kinds]
    answer = codec_of(reduce(or_, kinds))
    return [UnionCase("ok", lambda value: not isinstance(value, Refusal), answer)]


def reply_case(kind: type) -> UnionCase:
    """Return the union alternative that encodes a reply class as a tag with its fields."""
    tag = TAGS.get(kind) or (kind.name if issubclass(kind, Refusal) else "ok")
    match field_names(kind):
        case ():
            return constant_case(tag, kind())
        case (name,):
            return one_field_case(tag, kind, name, codecs_of(kind)[name])
        case _:
            return record_case(tag, kind, **codecs_of(kind))


def is_refusal_type(kind: object) -> TypeGuard[type[Refusal]]:
    """Return whether a type is a subclass of `Refusal`, the base class of error replies."""
    return isinstance(kind, type) and issubclass(kind, Refusal)


def _refusal_codec() -> Codec[Refusal]:
    # `InvalidArgument` comes last and matches any value, so it is sent without its details.
    return union_of(
        *(
            reply_case(each)
            for each in vars(replies).values()
            if is_refusal_type(each) and each not in {Refusal, InvalidArgument}
        ),
        replace(constant_case(InvalidArgument.name, INVALID_ARGUMENT), is_mine=lambda _: True),
    )


def _command_codec() -> Codec[Command]:
    sent = [each for each in get_args(Command) if each not in NOT_SENT]
    tags = {each: each.tag for each in sent}
    tags[commands.ReplaceSegmentReplicas] = "replace_segment_replicas"
    tags |= {entry: entry.tag for entry in JOURNAL_ENTRIES}
    return union_of(*(record_case(tag, each, **codecs_of(each)) for each, tag in tags.items()))


def _cursor_codec(*words: str) -> Codec[Any]:
    """Return the codec of a cursor: a (source, offset) pair, or one of the constants `words`."""
    place = tuple_of(Cursor, *codecs_of(Cursor).values())
    at = UnionCase("at", lambda value: isinstance(value, Cursor), place)
    start, *others = (constant_case(word, word) for word in words)
    return union_of(start, at, *others)


OWN: Mapping[Any, Callable[[], Codec[Any]]] = {
    int: lambda: integer_codec(int),
    str: lambda: string_codec(str),
    bool: lambda: boolean,
    bytes: lambda: blob,
    Literal["hard", "soft"]: lambda: string_codec(str),
    replies.Ok: lambda: union_of(reply_case(replies.Ok)),
    Refusal: _refusal_codec,
    replies.Records | Refusal: lambda: codec_of(replies.ReadReply),
    Command: _command_codec,
    ConsumeCursor: lambda: _cursor_codec(START),
    HistoryCursor: lambda: _cursor_codec(START, DONE),
    TopicPolicy | None: lambda: optional_of(record_codec(TopicPolicy)),
}
"""Custom codecs, for the types whose codec cannot be derived from their annotations."""


@dataclass(frozen=True, slots=True)
class LoggedView:
    """A view given as the list of commands that build it.

    It is sent to tested implementations that cannot load a view directly.
    """

    ring: tuple[tuple[int, VnodeId], ...]
    commands: tuple[tuple[Command, Millis | None], ...]
    """The commands, each with its timestamp. With several vnodes, each is routed by its topic."""


ring: Codec[tuple[tuple[int, VnodeId], ...]] = codec_of(tuple[tuple[int, VnodeId], ...])
view: Codec[View | LoggedView] = cached_codec(
    named_codec(
        "View",
        union_of(
            record_case("value", View, **codecs_of(View, "ring", "vnodes")),
            record_case("log", LoggedView, **codecs_of(LoggedView)),
        ),
        BOOK,
    )
)


def as_view(told: View | LoggedView) -> View:
    """Return a view unchanged, or build it by replaying the commands of a `LoggedView`."""
    if isinstance(told, View):
        return told
    view = vnodes.sharded((one, token) for token, one in told.ring)
    for one, now in told.commands:
        if isinstance(one, commands.BeginMigration | commands.EndMigration):
            owner = vnodes.route(view, one.topic)
            view = view if owner is None else vnodes.submit_to(view, owner, one)[0]
        else:
            view = vnodes.command(view, one, now)[0]
    return view


def empty_unread_vnodes(
    view: View, log: LoggedView, unread: Collection[VnodeId]
) -> tuple[View, LoggedView]:
    """Return a view and its command log with the vnodes in `unread` emptied."""
    blank = {one for one in unread if one in view.vnodes}
    kept = tuple(pair for pair in log.commands if owner_of(view, pair[0]) not in blank)
    return without_vnodes(view, blank), replace(log, commands=kept)


def without_vnodes(view: View, unread: Collection[VnodeId]) -> View:
    """Return the view with empty metadata for the vnodes that could not be read."""
    blank = {one: Metadata() for one in unread if one in view.vnodes}
    return replace(view, vnodes=view.vnodes.update(blank)) if blank else view


def owner_of(view: View, command: Command) -> VnodeId | None:
    """Return the vnode that a command is routed to, or None."""
    if isinstance(command, commands.BeginMigration | commands.EndMigration):
        return vnodes.route(view, command.topic)
    topic = vnodes.topic_of(command)
    return None if topic is None else vnodes.route(view, topic)
