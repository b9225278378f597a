"""Encodes and decodes a recorded call: its arguments, requests, reply and resulting state.

The arguments and the reply type are derived from the call's function. A recording omits some of the
state: which topics are migrating, the keyspace size of a range, when a segment was opened, the
frontend's options, and the record contents of a log. These are copied from the state of the running
reference.
"""

import json
from collections.abc import Callable, Mapping
from functools import cache
from inspect import Parameter, signature
from types import UnionType
from typing import Any, NamedTuple, Union, get_args, get_origin, get_type_hints

from malachi_model.checker.calls.calls import CALLS, Kind
from malachi_model.checker.calls.environment import (
    CommandEffect,
    Effect,
    ReadEffect,
    ReplicateEffect,
)
from malachi_model.checker.calls.recording_codecs import (
    NATURAL,
    PLANE,
    RANGE,
    STATE,
    STORE,
    codec_for,
    field_codecs,
)
from malachi_model.checker.calls.wire_values import is_refusal_type
from malachi_model.checker.json_codecs.terms import (
    MalformedError,
    Term,
    as_text,
    field,
    whole,
    wrong_value,
)
from malachi_model.checker.json_codecs.wire_codecs import Codec, Reader, fields_writer
from malachi_model.checker.support.values import field_names
from malachi_model.checker.support.wording import id_text
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, route
from malachi_model.spec import replies, vocabulary
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Roll, Segment, SegmentId, TopicName


def parse_if_json(said: str) -> Term:
    """Parse a string that holds a JSON list or object; return any other string unchanged."""
    try:
        found: Term = json.loads(said) if said[:1] in {"[", "{"} else said
    except ValueError:
        return said
    return found


@cache
def reply_field_codecs(kind: Any) -> Mapping[str, Codec[Any]]:  # noqa: ANN401 # a class
    """Return the codec of each field of a reply class."""
    return field_codecs(kind, *field_names(kind))


def write_reply(one: object) -> Term:  # noqa: PLR0911 # one case for each kind of reply
    """Encode a reply for a recording, such as `"ok"`, `{"ok": 4}` or `{"error": "timeout"}`."""
    match one:
        case replies.Ok():
            return "ok"
        case replies.Eof():
            return "eof"
        case replies.Unexpected(said):
            return parse_if_json(said)
        case replies.Failed(reason):
            return {"error": parse_if_json(reason)}
        case replies.InvalidArgument():
            return {"raise": "FunctionClauseError"}
        case replies.Created((only_one,)):
            return {"ok": RANGE.encode(only_one)}
        case replies.Exported(export):
            return {"ok": None if export is None else export.name}
        case None | str():
            return {"ok": one}
        case _:
            kind: Any = type(one)
            codecs = reply_field_codecs(kind).items()
            facts = [form.encode(getattr(one, name)) for name, form in codecs]
            if isinstance(one, Refusal):
                return {"error": [one.name, *facts] if facts else one.name}
            return {"ok": facts[0] if len(facts) == 1 else facts}


def reply_writer(kind: Any) -> Callable[[Any], Term]:  # noqa: ANN401 # the type of a reply
    """Return the function that encodes a call's replies of the given type."""
    if kind == Roll | None:
        return lambda roll: "none" if roll is None else codec_for(Roll).encode(roll)
    kinds = get_args(kind) if get_origin(kind) in {Union, UnionType} else (kind,)
    is_told = any(is_refusal_type(each) or each is replies.Ok for each in kinds)
    return write_reply if is_told else codec_for(kind).encode


REFUSALS: Mapping[str, Callable[..., Refusal]] = {
    each.name: each
    for each in vars(replies).values()
    if is_refusal_type(each) and each not in {Refusal, replies.Failed, replies.InvalidArgument}
}
"""The classes of refusals (error replies), by their names in a recording.

Two classes are named `sealed`; this map holds the one that carries an end offset.
"""


def read_refusal(term: Term, name: str) -> Refusal:
    """Decode an error reply from a recording. An unknown error becomes a `Failed`."""
    match term:
        case replies.RangeSealed.name:
            return replies.RangeSealed()
        case str(word) | [str(word), *_] if word in REFUSALS:
            facts = term[1:] if isinstance(term, list) else []
            forms = reply_field_codecs(REFUSALS[word])
            if len(facts) == len(forms):
                found = zip(forms.values(), facts, strict=True)
                return REFUSALS[word](*[form.decode(fact, name) for form, fact in found])
        case _:
            pass
    return replies.Failed(as_text(term))


def _read_command_reply(term: Term, name: str) -> replies.CommandReply:
    """Decode the reply to a command. A reply outside the protocol is kept as `Unexpected`."""
    match term:
        case "ok":
            return replies.Ok()
        case {"error": reason, **rest} if not rest:
            return read_refusal(reason, name)
        case {"ok": [str(), int()] as one, **rest} if not rest:
            return replies.Created((RANGE.decode(one, name),))
        case {"ok": [list() as one, list() as other], **rest} if not rest:
            return replies.Created((RANGE.decode(one, name), RANGE.decode(other, name)))
        case _:
            return replies.Unexpected(as_text(term))


def _read_replicate_reply(term: Term, name: str) -> replies.ReplicateReply:
    match term:
        case {"error": reason, **rest} if not rest:
            return read_refusal(reason, name)
        case {"ok": last, **rest} if not rest:
            return replies.Appended(vocabulary.Offset(whole(last, name)))
        case _:
            raise wrong_value(name, "the answer to a batch", term)


def _read_store_reply(term: Term, name: str) -> replies.ReadReply:
    """Decode a store's recorded reply to a read. Raises MalformedError if it is invalid."""
    match term:
        case "eof":
            return replies.Eof()
        case {"error": reason, **rest} if not rest:
            return read_refusal(reason, name)
        case {"ok": found, **rest} if not rest:
            return replies.Records(codec_for(tuple[vocabulary.Record, ...]).decode(found, name))
        case _:
            raise wrong_value(name, "the answer to a read", term)


ANSWERS: Mapping[Kind, Reader[Any]] = {
    "command": _read_command_reply,
    "replicate": _read_replicate_reply,
    "read": _read_store_reply,
}
"""For each kind of request (command, append, read), the decoder of its recorded answer."""
REQUESTS: Mapping[type, Callable[[Any], Term]] = {
    CommandEffect: lambda effect: codec_for(Command).encode(effect.command),
    **{
        kind: fields_writer(
            {name: codec_for(each) for name, each in get_type_hints(kind).items()}, "it.{}"
        )
        for kind in (ReplicateEffect, ReadEffect)
    },
}
"""For each class of request (command, append, read), its encoder for recordings."""


def write_effect(kind: Kind, effect: Effect, reply: object) -> dict[str, Term]:
    """Encode a call's request, such as a read, together with its answer for a recording."""
    return {"kind": kind, "request": REQUESTS[type(effect)](effect), "reply": write_reply(reply)}


class Argument(NamedTuple):
    """The name, codec and default of a call's argument in a recording."""

    said_as: str
    form: Codec[Any]
    is_needed: bool = True
    default: object = None
    """The value of the argument if it is omitted."""


Arguments = Mapping[str, Argument]


def arguments_of(function: Callable[..., Any], first: int = 1) -> Arguments:
    """Return the recorded name, codec and default of each parameter from index `first` on."""
    types, taken = get_type_hints(function), list(signature(function).parameters.values())[first:]
    return {
        each.name: Argument(
            each.name,
            NATURAL if types[each.name] is vocabulary.Offset else codec_for(types[each.name]),
            each.default is Parameter.empty,
            each.default,
        )
        for each in taken
    }


ARGUMENTS: Mapping[str, Arguments] = {
    call.name: {
        name: Argument(
            call.recorded.get(name, name),
            codec_for(kind),
            name not in call.later,
            call.later.get(name),
        )
        for name, kind in call.arguments.items()
        if kind is not View
    }
    for call in CALLS.values()
}
"""The recorded arguments of each call, keyed by their names in a message.

Views are left out: a recording shows the control plane's state, but not the views passed to calls.
"""


def read_args(arguments: Arguments, terms: dict[str, Term]) -> dict[str, Any]:
    """Decode the arguments of a recorded call."""
    return {
        name: form.decode(field(terms, said_as, "args"), f"args.{said_as}")
        if is_needed or said_as in terms
        else default
        for name, (said_as, form, is_needed, default) in arguments.items()
    }


def write_args(arguments: Arguments, args: Mapping[str, Any]) -> dict[str, Term]:
    """Encode the arguments of a call for a recording, omitting those that have their default."""
    return {
        said_as: form.encode(args[name])
        for name, (said_as, form, is_needed, default) in arguments.items()
        if is_needed or args.get(name, default) != default
    }


def read_frontend(term: Term, running: Frontend) -> Frontend:
    """Decode a recorded frontend; `guessed`, `durable` and `closed` are left empty.

    Its options, and the fields that recordings omit, come from `running`, the reference's frontend
    in the replay.
    """
    held = STATE.decode(term, "state")
    held["view"] = view_from_metadata(Metadata(**held["view"]), running.view)
    return Frontend(running.options, **held)


def read_view(term: Term, running: View, name: str) -> View:
    """Decode a recorded control plane, taking what recordings omit from the view `running`."""
    return view_from_metadata(Metadata(**PLANE.decode(term, name)), running)


def view_from_metadata(whole: Metadata, running: View) -> View:
    """Build a view from recorded metadata.

    The fields that recordings omit come from `running`, the reference's view in the replay.
    """
    ranges = {key: one for vnode in running.vnodes.values() for key, one in vnode.ranges.items()}
    segments = {
        key: one for vnode in running.vnodes.values() for key, one in vnode.segments.items()
    }
    sized = Map(
        (key, replace(one, keyspace_size=keyspace_size_of(key, ranges.get(key), whole.topics)))
        for key, one in whole.ranges.items()
    )
    filled = Map(
        (key, fill_segment(key, one, segments.get(key))) for key, one in whole.segments.items()
    )
    found = replace(whole, ranges=sized, segments=filled)
    vnodes = {
        vnode: metadata_of_vnode(found, vnode, running, known.migrating)
        for vnode, known in running.vnodes.items()
    }
    return replace(running, vnodes=Map(vnodes))


def keyspace_size_of(
    one: vocabulary.RangeId,
    running: vocabulary.Range | None,
    topics: Map[TopicName, vocabulary.Topic],
) -> int:
    """Return a range's keyspace size, from the replay's own range `running` or from its topic."""
    if running is not None:
        return running.keyspace_size
    if one.topic not in topics:
        raise MalformedError(f"range {id_text(one)} has no topic")
    return topics[one.topic].keyspace_size


def fill_segment(one: SegmentId, shown: Segment, running: Segment | None) -> Segment:
    """Return a recorded segment with the range id and opening time, which recordings omit.

    They come from `running`, the same segment in the replay, if there is one.
    """
    if running is None:
        return replace(shown, range_id=one.range_id)
    return replace(shown, range_id=running.range_id, opened_at=running.opened_at)


def metadata_of_vnode(
    whole_view: Metadata, vnode: vocabulary.VnodeId, running: View, migrating: frozenset[TopicName]
) -> Metadata:
    """Return the part of the whole control plane's metadata that one vnode owns.

    `migrating` becomes that vnode's record of the topics that are being migrated.
    """

    def is_owned(topic: TopicName) -> bool:
        return route(running, topic) == vnode

    # Each pair is a (key, value). The keys are topics, range ids, segment ids and (group, topic).
    return Metadata(
        topics=Map(pair for pair in whole_view.topics.items() if is_owned(pair[0])),
        ranges=Map(pair for pair in whole_view.ranges.items() if is_owned(pair[0].topic)),
        segments=Map(
            pair for pair in whole_view.segments.items() if is_owned(pair[1].range_id.topic)
        ),
        committed=Map(pair for pair in whole_view.committed.items() if is_owned(pair[0][1])),
        migrating=migrating,
    )


def read_logs(term: Term, running: Map[SegmentId, Log]) -> Map[SegmentId, Log]:
    """Decode the recorded log of each segment.

    Recordings omit the contents of records. A record gets its content from the one with the same
    key and offset in `running`, the logs of the replay.
    """
    logs = STORE.decode(term, "store")
    return Map((one, complete_log(log, running.get(one, log))) for one, log in logs.items())


def complete_log(log: Log, running: Log) -> Log:
    """Return a recorded log with its records' contents taken from `running`, the replay's log."""
    known = {(one.offset, one.key): one for one in running.records}
    return replace(log, records=tuple(known.get((one.offset, one.key), one) for one in log.records))
