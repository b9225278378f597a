"""Puts the values and the states of Malachi's protocol into words, in the notation of reports.

Saved cases and JSON have the texts of `Scope.show` instead, which must not change.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import fields
from typing import TYPE_CHECKING, Any

from malachi_model.checker.calls.errors import error_of
from malachi_model.checker.machine.searching.model import is_machine
from malachi_model.checker.machine.steps.labels import shortened
from malachi_model.checker.machine.steps.variables import fields_in, frontends_in
from malachi_model.checker.report.malachi.runs.notation import (
    range_text,
    record_text,
    script_text,
    segment_text,
    small_model_text,
)
from malachi_model.checker.search.model import Parts
from malachi_model.checker.support.wording import counted
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.machine.state import Ack
from malachi_model.reference.repairs import horizon
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec import commands, replies
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import Cursor, RangeId, Record, Roll, SegmentId

if TYPE_CHECKING:
    from malachi_model.checker.model.malachi.cluster.state import Disks

SURROUNDINGS = "surroundings"
"""The variable that only the cluster has."""
Show = Callable[[Parts], Parts]
Entries = Iterator[tuple[str, Hashable]]
UNTOLD = ("control", "restarts", "holders", "produced", "ordered", "expired", "withheld", "retried")
"""The variables of the machine that a story does not show under their own names."""
OF_MACHINE: Mapping[str, Callable[[Any], str]] = {
    "acknowledged": lambda acks: _joined(
        shortened([f"{it.value.decode()} at {it.offset}" for it in sorted(acks, key=_as_produced)])
    ),
    "delivered": lambda values: _joined(shortened([value.decode() for value in values])),
    "held": lambda held: _joined(sorted(it.records[0].value.decode() for _, it in held)),
    "cursors": lambda cursors: brief(cursors) or "none",
    "live": lambda live: brief(live),  # noqa: PLW0108 - it is defined below
    "last_batch": lambda batch: _joined(shortened([it.value.decode() for it in batch])),
    "confirmed": lambda values: _joined(sorted(f"{brief(it)} by {name}" for name, _, it in values)),
    "repeated": lambda segments: _joined(map(brief, sorted(segments))),
    "streams": lambda streams: _joined(dict.fromkeys(map(_stream_text, streams))),
}
"""How a story words the machine's other variables."""


def _as_produced(ack: Ack) -> tuple[int, Ack]:
    return len(ack.value), ack


def _stream_text(stream: Any) -> str:  # noqa: ANN401 - its module is optional
    values = " ".join(shortened([value.decode() for value in stream.values])) or "nothing"
    error = f" ({brief(stream.error)})" if stream.error else ""
    return f"{values}{error} in {brief(stream.range_id)}"


def is_cluster(state: Parts) -> bool:
    """Return whether a state is one of the cluster model, which runs scripts."""
    if SURROUNDINGS not in state:
        return False
    from malachi_model.checker.model.malachi.cluster.state import Surroundings  # noqa: PLC0415 - a run of the machine needs none of it

    return isinstance(state[SURROUNDINGS], Surroundings)


def is_of_malachi(state: Parts) -> bool:
    """Return whether a state belongs to one of our models of Malachi's protocol."""
    if any(isinstance(value, View | Frontend) for value in state.values()):
        return True
    from malachi_model.checker.model.scopes import fencecore  # noqa: PLC0415 - a run of the machine needs none of it

    return any(isinstance(value, fencecore.Store) for value in state.values())


def label_text(label: str, state: Parts) -> str:
    """Translate a label of the model that has this state. Those of other models stay as is."""
    if is_cluster(state):
        return script_text(label)
    if is_machine(state):
        return label
    return small_model_text(label) if is_of_malachi(state) else label


def state_text(state: Parts, show: Show = dict) -> Parts:
    """Return a state in words. `show` is its scope's function, which a cluster does not need."""
    if is_cluster(state):
        return dict(entry for name, value in state.items() for entry in _entries(name, value))
    if is_machine(state):
        return machine_text(state)
    if not is_of_malachi(state):
        return show(state)
    return {
        small_model_text(name): small_model_text(value) if isinstance(value, str) else value
        for name, value in show(state).items()
    }


def machine_text(state: Mapping[str, Any]) -> Parts:
    """Return a state of the machine in words, without what its steps already tell."""
    words: dict[str, Hashable] = {}
    for name in (*frontends_in(state), "control", "disks", *OF_MACHINE):
        # After an edit, a variable may be gone, or have a type that these words do not fit.
        with suppress(Exception):
            value = state[name]
            words |= (
                {name: OF_MACHINE[name](value)}
                if name in OF_MACHINE
                else dict(_entries(name, value))
            )
    # What remains are the variables that a user has added.
    others = (name for name in fields_in(state) if name not in {*words, *UNTOLD, "disks"})
    return words | {name: state[name] for name in others}


def whole_machine_text(state: Parts) -> Parts:
    """Return all of a state from `format_state` in words: also its messages and its budget."""
    words = machine_text(state)
    rest = {name: it for name, it in state.items() if not isinstance(it, Frontend | View)}
    return {**words, **{name: it for name, it in rest.items() if name not in words}}


def _entries(name: str, value: Any) -> Entries:  # noqa: ANN401 - any variable
    """Describe a variable of the cluster. The steps tell of the script, and of the clients."""
    match value:
        case Frontend():
            yield from _frontend_entries(name, value)
        case View():
            yield "control plane lists", _listing(value)
        case Map():
            # The brokers' disks.
            yield name, Map(_copy_entries(value))
        case _ if name == SURROUNDINGS:
            yield "time", value.now
            yield "brokers down", _joined(sorted(value.down))
            damaged = (f"{brief(segment)} at {broker}" for segment, broker in sorted(value.damaged))
            yield "damaged copies", _joined(damaged)
        case int():
            yield f"{name} left", value
        case _:
            pass


def _frontend_entries(name: str, front: Frontend) -> Entries:
    yield f"{name} counters", _joined(counter_text(front, it) for it in sorted(front.offsets))
    yield f"{name} heads", _joined(sorted(brief(head.id) for head in front.heads.values()))
    yield f"{name} brokers", " ".join(front.options.brokers)
    yield f"{name} lists", _listing(front.view)
    rolls = Map((brief(it.segment_id), _roll_text(it)) for it in front.rolling.values())
    yield f"{name} pending roll", rolls
    yield f"{name} awaits", _joined(sorted(brief(it.segment_id) for it in front.fencing.values()))
    yield f"{name} has not recovered", _joined(map(brief, sorted(front.unrecovered)))


def _roll_text(roll: Roll) -> str:
    sent_at = roll.fence_sent_at
    return "fence not sent yet" if sent_at is None else f"fence sent at time {sent_at}"


def _listing(view: View) -> Map[str, str]:
    texts, flat = view_texts(view), merged(view)
    for topic in flat.migrating:
        texts[topic] = "migrating"
    return Map(texts)


def _copy_entries(disks: Disks) -> Entries:
    for segment_id, copies in disks.items():
        for broker, log in copies.items():
            yield f"{brief(segment_id)} at {broker}", copy_text(log)


def copy_text(log: Log) -> str:
    """Return what a broker's copy of a segment holds."""
    held = " ".join(shortened([*map(brief, log.records)])) or "no record"
    fenced = ", fenced" if log.fenced else ""
    return f"{held} from {log.start}{fenced}"


def _joined(words: Iterable[str]) -> str:
    return ", ".join(words) or "none"


def brief(value: object) -> str:  # noqa: C901, PLR0911 - a case for each kind of value
    """Return an argument or a reply in a few words."""
    match value:
        case SegmentId():
            return segment_text(value)
        case RangeId():
            return range_text(value)
        case Cursor(source, offset):
            return f"source {source}, offset {offset}"
        case Record():
            return record_text(value.value)
        case tuple() | None:
            return " ".join(map(brief, value or ())) or "nothing"
        case Map():
            return ", ".join(f"{brief(key)} at {brief(each)}" for key, each in value.items())
        case replies.Appended(last):
            return f"stored, last offset {last}"
        case replies.Created(range_ids):
            return f"ok: {brief(range_ids)}"
        case replies.Failed() | replies.Unexpected():
            return f"fails: {error_of(value)}"
        case replies.Refusal():
            details = (brief(getattr(value, each.name)) for each in fields(value))
            return " ".join(("refused:", value.name, *details))
        case replies.Ok() | replies.Eof():
            return type(value).__name__.lower()
        case _:
            return brief(value.records) if hasattr(value, "records") else str(value)


def view_texts(view: View) -> dict[str, str]:
    """Return a description of each topic, range, segment and group position in a view, by name."""
    flat = merged(view)
    listed = {
        f"topic {name}": f"{it.keyspace_size} keys" + f", policy {it.policy}" * bool(it.policy)
        for name, it in sorted(flat.topics.items())
    }
    for each, block in sorted(flat.ranges.items()):
        origin = f", child of {brief(block.parents)}, keys [{block.key_start}, {block.key_end})"
        listed[brief(each)] = block.state.value + origin * bool(block.parents)
    for name, one in sorted(flat.segments.items()):
        span = f"from {one.start_offset}" + f" to {edge_of(one)}" * (one.length is not None)
        listed[brief(name)] = f"{one.state.value} {span} on {brief(one.replica_set)}"
    for (group, topic), positions in sorted(flat.committed.items()):
        listed[f"position of group {group} in {topic}"] = brief(positions)
    return listed


def command_text(command: commands.Command) -> str:
    """Return a command under Malachi's name for it, with the arguments that matter."""
    match command:
        case commands.RegisterSegment(_, segment, brokers, start):
            said = f"{brief(segment)} from {start} on {brief(brokers)}"
        case commands.SealSegment(segment, length):
            said = f"{brief(segment)} with length {length}"
        case commands.SetSegmentReplicas(segment, brokers):
            said = f"{brief(segment)} to {brief(brokers)}"
        case commands.CreateTopic(topic, bits):
            said = f"{topic} with {counted(bits, 'bit')}"
        case commands.CommitOffset(group, topic, positions):
            said = f"of group {group} in {topic}: {brief(positions)}"
        case _:
            said = " ".join(brief(getattr(command, each.name)) for each in fields(command))
    return f"{command.tag} {said}"


def counter_text(front: Frontend, range_id: RangeId) -> str:
    """Format a frontend's next offset in a range, with its horizon if that is lower."""
    counter = front.offsets.get(range_id, 0)
    limit = horizon(front, range_id) if range_id in front.durable else counter
    return f"{brief(range_id)} at {counter}" + f" (read horizon {limit})" * (limit < counter)
