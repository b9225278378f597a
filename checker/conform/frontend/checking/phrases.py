"""Formats values, calls and steps briefly for the reports of `conform run`.

`t/r0` is a range, and `t/r0/s1` one of its segments.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import Enum
from typing import Any

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.calls.recorded_calls import write_reply
from malachi_model.checker.calls.recording_codecs import codec_for
from malachi_model.checker.conform.frontend.checking.steps import (
    BrokerCall,
    Fork,
    Load,
    StateCheck,
    Step,
    ViewOf,
)
from malachi_model.checker.support.differences import as_compound, format_scalar
from malachi_model.checker.support.wording import counted, id_text, in_brief
from malachi_model.reference.controlplane import Metadata
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply, Eof, Ok, Planned, Produced, Records, Refusal
from malachi_model.spec.vocabulary import Cursor, Head, Page, RangeId, Record, Roll, SegmentId

Naming = Callable[[Iterable[Record]], str]
"""A function that formats records for a report."""
SHORT = 12
"""The longest key or value that is printed, in bytes. A longer one is shown by its length."""
RANGE = re.compile(r"RangeId\(topic=([^,()]*), seq=(\d+)\)")
SEGMENT = re.compile(r"SegmentId\(range_id=([^,()]*), seq=(\d+)\)")


def with_short_ids(text: str) -> str:
    """Return the string with range ids shortened to `t/r0`, and segment ids to `t/r0/s1`."""
    return SEGMENT.sub(r"\1/s\2", RANGE.sub(r"\1/r\2", text))


def in_words(value: object) -> str:
    """Format any value without Python's syntax: `roll (segment_id t/r0/s1, primary b2)`.

    Classes are recognised by name, because `compare` loads those of two versions.
    """
    content, kind = as_compound(value), type(value).__name__
    if content is None:
        return str(value.value) if isinstance(value, Enum) else format_scalar(value)
    if not content.has_names:
        opening, closing = "{}" if content.opening == "{" else "[]"
        return opening + ", ".join(map(in_words, content.members.values())) + closing
    members = {
        with_short_ids(key.strip(".[]")): in_words(member)
        for key, member in content.members.items()
    }
    if kind in {"RangeId", "SegmentId"}:
        return ("/r" if kind == "RangeId" else "/s").join(members.values())
    if isinstance(value, Mapping):
        return f"{{{', '.join(f'{key}: {text}' for key, text in members.items())}}}"
    name = re.sub(r"(?<=.)(?=[A-Z])", "_", kind).lower()
    inside = ", ".join(f"{key} {text}" for key, text in members.items())
    return f"{name} ({inside})" if inside else name


def format_compactly(value: object) -> str | None:
    """Return the short form of a value such as a record or a command; None if it has none."""
    match value:
        case Record():
            return format_records([value])
        case environment.CommandEffect(command):
            return format_for_report(command, format_records)
        case environment.ReplicateEffect(primary, segment, replicas, base, records):
            where = f"{id_text(segment)} from {base}, at {primary} of {' '.join(replicas)}"
            return f"the batch {format_records(records)} for {where}"
        case _:
            return (
                reply_in_words(value, format_records) if isinstance(value, Records | Page) else None
            )


def format_records(records: Iterable[Record]) -> str:
    """Format records as `key=value@offset`, omitting a key or an offset that is None."""

    def format_bytes(raw: bytes) -> str:
        return repr(raw)[2:-1] or "''" if len(raw) <= SHORT else f"<{len(raw)} bytes>"

    text = (
        ("" if each.key is None else f"{format_bytes(each.key)}=")
        + format_bytes(each.value)
        + ("" if each.offset is None else f"@{each.offset}")
        for each in records
    )
    return " ".join(text) or "nothing"


def format_for_report(value: Any, naming: Naming) -> str:  # noqa: ANN401, PLR0911 # one case for each sort
    """Format a value briefly for a report; `naming` formats any records in it."""
    match value:
        case Head(id=segment) | Roll(segment_id=segment) | vocabulary.Fencing(segment_id=segment):
            return id_text(segment)
        case RangeId() | SegmentId():
            return id_text(value)
        case Cursor():
            return str(list(value))
        case (SegmentId() as segment, _):
            return id_text(segment)
        case tuple():
            return " ".join(format_for_report(each, naming) for each in value) or "none"
        case Record():
            return naming([value])
        case _ if hasattr(value, "items"):
            return ", ".join(
                f"{format_for_report(key, naming)} {format_for_report(value[key], naming)}"
                for key in sorted(value)
            )
        case _:
            return in_brief(
                codec_for(Command).encode(value) if isinstance(value, Command) else value
            )


def reply_in_words(reply: Any, naming: Naming) -> str | None:  # noqa: ANN401 # of any call
    """Return a reply in brief, which is empty for `Ok`; None if its kind has no short form."""
    if isinstance(reply, Planned):
        return ", ".join(f"{id_text(item.segment_id)} at {item.first}" for item in reply.dispatches)
    if isinstance(reply, Produced):
        return ", ".join(f"{id_text(item.range_id)} at {item.first}" for item in reply.placements)
    if hasattr(reply, "records"):
        text = naming(reply.records)
        if hasattr(reply, "cursor"):
            text += f", next {format_for_report(reply.cursor, naming)}"
        skips = getattr(reply, "skips", ())
        return text + "".join(f", skips {item.offsets or 'some'}" for item in skips)
    if type(reply) is tuple or isinstance(reply, Roll):
        return format_for_report(reply, naming)
    return "" if reply == Ok() else None


def as_verb_phrase(value: object) -> str:
    """Describe an effect or a reply as what the frontend did: `send seal_segment`, or `answer`."""
    match value:
        case environment.CommandEffect(command):
            return f"send {command.tag}"
        case environment.ReplicateEffect():
            return "send a batch"
        case environment.ReadEffect():
            return "read from a store"
        case _:
            return f"answer {value.name}" if isinstance(value, Refusal) else "answer"


def step_lines(steps: Sequence[Step], replies: Mapping[int, object], wrong: int) -> Iterator[str]:
    """Yield a line for each step of a scenario. `wrong` is the index of the one that failed."""
    for index, step in enumerate(steps):
        text = _format_reply(replies[index]) if index in replies else ""
        mark = "  <- not allowed" if index == wrong else ""
        faults = "".join(map(_format_fault, step.faults)) if isinstance(step, BrokerCall) else ""
        number = f"{index + 1:>{len(str(len(steps)))}}"
        yield f"{number}. {describe_step(step)}{text and f': {text}'}{faults}{mark}"


def describe_step(step: Step) -> str:
    """Describe one step of a scenario in a line."""
    match step:
        case BrokerCall(broker, op, args):
            arguments = (_format_argument(name, each) for name, each in args.items())
            return f"{broker} {op}({', '.join(filter(None, arguments))})"
        case Load(broker) | StateCheck(broker):
            return f"{broker} is {'put into a state' if isinstance(step, Load) else 'looked at'}"
        case Fork(broker, source):
            return f"{broker} becomes a copy of {source}"
        case OuterEvent(call, args):
            return _format_outer_event(call, args)


def _format_outer_event(call: str, args: Mapping[str, Any]) -> str:
    if call == "snapshot":
        return f"the control plane is read, as {args['name']}"
    if call == "authority_command":
        return f"somebody else sends {format_for_report(args['command'], format_records)}"
    segment = id_text(args["segment"])
    if "records" in args:
        forced = ", past its fence" if call == "store_force" else ""
        return f"the replicas store {format_records(args['records'])} in {segment}{forced}"
    return f"the replicas {'fence' if call == 'store_fence' else 'delete'} {segment}"


def _format_argument(name: str, value: Any) -> str:  # noqa: ANN401 # of any call
    """Format a call's argument; return an empty string for the current view or an unset option."""
    if name == "view":
        is_older = isinstance(value, ViewOf) and value.remembered is not None
        return f"the read {value.remembered}" if is_older else ""
    text = "" if value is None else format_for_report(value, format_records)
    if name in {"topic", "range", "segment", "records", "commands", "roll", "first", "second"}:
        return text
    return text and f"{name} {text}"


def _format_fault(fault: environment.Injected) -> str:
    """Describe a fault that was injected into a call, as the end of the call's line."""
    what = {"replicate": "batch"}.get(fault.kind, fault.kind)
    if fault.followers is not None:
        return f"; its batch reaches {' '.join(sorted(fault.followers)) or 'no follower'}"
    happens = ", and takes effect" if fault.is_applied else ""
    return f"; its {what} is answered {_format_reply(fault.answer) or 'ok'}{happens}"


def _format_reply(reply: Any) -> str:  # noqa: ANN401 # of any call or effect
    if (text := reply_in_words(reply, format_records)) is not None:
        return text
    if isinstance(reply, Metadata):
        return f"{counted(len(reply.ranges), 'range')}, {counted(len(reply.segments), 'segment')}"
    if isinstance(reply, CommandReply | Eof | Records) or hasattr(reply, "last"):
        return in_brief(write_reply(reply), 120)
    return format_for_report(reply, format_records)
