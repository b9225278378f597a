"""Writes a simulated run as an event log in the format malachi-events/1.

This is the log that a real cluster would have written, so `judge` can check it. It can be made as
imperfect as a real one: with skewed clocks, with only some kinds of events, or without *stamps*
(the states that a frontend logs before and after a call).
"""

from collections import Counter
from collections.abc import Collection, Iterator
from typing import Any
from zlib import crc32

from malachi_model.checker.calls import environment, recorded_calls
from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.calls.environment import CommandAnswer
from malachi_model.checker.calls.recorded_calls import ARGUMENTS, write_reply
from malachi_model.checker.calls.recording_codecs import SEGMENT, codec_for
from malachi_model.checker.conform.transport.reported_state import BLANK
from malachi_model.checker.model.malachi.cluster.state import BITS, POLICIES
from malachi_model.extensions.observe.logs.calls.continuity import COUNTED, SETS
from malachi_model.extensions.observe.logs.calls.effects import POLICY
from malachi_model.extensions.observe.logs.calls.stamped import PRODUCES, policies_named
from malachi_model.extensions.observe.logs.formats import stamps
from malachi_model.extensions.observe.logs.formats.log_format import FORMAT, KINDS, Line
from malachi_model.reference.frontend import PositionFun
from malachi_model.reference.producing import encoded_size
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import InsufficientDomains, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Record
from testbed.simulation import run_types
from testbed.simulation.frontend_calls import encode_reply
from testbed.simulation.run_types import (
    CallRecord,
    PlaneEntry,
    SeedRun,
    Step,
)


class Unlogged:
    """Counts the calls that an event log omits, for each frontend since its last restart."""

    def __init__(self, logged: Collection[str]) -> None:
        self._kinds = [each for each in SETS if each not in logged]
        self._counts: Counter[tuple[object, str | None]] = Counter()

    def count(self, process: object, name: str) -> None:
        """Count an event that the log omits. `process` is its node and that node's incarnation."""
        self._counts[process, COUNTED.get(name)] += 1

    def field(self, process: object) -> Line:
        """Return the `unlogged` field, which counts the calls omitted since a frontend started."""
        counts = {each: self._counts[process, each] for each in self._kinds}
        return {"unlogged": counts} if counts else {}


def event_log_lines(
    run: SeedRun, kinds: Collection[str] = KINDS, skew: int = 0, *, has_stamps: bool = True
) -> Iterator[Line]:
    """Yield the lines of a run's event log: header, events of the given kinds, and footer.

    Each node's clock is off by up to `skew`, and the lines are ordered by these skewed times. The
    format has one fixed ring, so the log ends without a footer where a new vnode joins.
    """
    names = {name for kind in kinds for name in KINDS[kind]}
    hashing = run.blank.options
    yield {
        "format": FORMAT,
        "kinds": [each for each in KINDS if each in kinds],
        "mode": run.begun.mode,
        **({"repairs": list(repairs)} if (repairs := run.schedule.shape.repairs) else {}),
        "skew_ms": skew,
        "since": -3 * skew - 1,
        "vnodes": [[vnode, token] for token, vnode in run.begun.authority.ring],
        "segment_max_bytes": run.schedule.settings.segment_bytes,
        "placement": "phash2" if hashing.rank_fun is BLANK.options.rank_fun else "own",
    }
    timed = []
    for step in run.steps[: run.steps_until_move]:
        name, node = event_name_and_node(step)
        if name in names or name in COUNTED:
            clock_error = crc32(f"{run.schedule.seed} {node}".encode()) % (2 * skew + 1) - skew
            timed.append((step.time + clock_error, step))
    options = dict(placement_options(run))
    numbers: Counter[tuple[str, int]] = Counter()
    unlogged = Unlogged(kinds)
    for time, step in sorted(timed, key=lambda pair: pair[0]):
        name, node = event_name_and_node(step)
        process = node, getattr(step, "incarnation", 0)
        if name not in names:
            unlogged.count(process, name)
            continue
        numbers[process] += 1
        event: Line = {"event": name, "node": node, "time": time, "n": numbers[process]}
        event |= fields_of(step)
        if isinstance(step, CallRecord) and has_stamps:
            event |= stamp_fields(step, event) | options.get(id(step), {}) | unlogged.field(process)
        has_own_hash = hashing.position_fun is not BLANK.options.position_fun
        yield with_hashes(event, hashing.position_fun) if has_own_hash else event
    if run.steps_until_move is None:
        yield {"footer": {"events": numbers.total()}}


def placement_options(run: SeedRun) -> Iterator[tuple[int, Line]]:
    """Yield (`id(step)`, the field `options`) for each produce that places a new segment."""
    options_by_node: dict[str, dict[str, Any]] = {}
    for step in (each for each in run.steps if isinstance(each, CallRecord)):
        options = options_by_node.get(step.node)
        if step.op == "open":
            options_by_node[step.node] = dict(step.args)
        elif options and step.op == "set_brokers" and not isinstance(step.reply, Refusal):
            options["brokers"] = step.args["brokers"]
        elif options and step.op == "set_broker_attributes":
            options["broker_attributes"] = step.args["attributes"]
        elif (
            options
            and step.op in PRODUCES
            and (
                isinstance(step.reply, InsufficientDomains)
                or any(isinstance(each.answer, CommandAnswer) for each in step.effects)
            )
        ):
            yield id(step), {"options": recorded_calls.write_args(ARGUMENTS["open"], options)}


def event_name_and_node(step: Step) -> tuple[str, str]:
    """Return the event name and the node of a step; both empty if the step has no event."""
    if isinstance(step, CallRecord):
        return step.op, step.node
    if isinstance(step, run_types.StoreStep):
        return step.name, step.broker
    return ("command", step.vnode) if isinstance(step, PlaneEntry) else ("", "")


def fields_of(step: Step) -> Line:
    """Return the fields of a step's event, apart from its name, node, time and number."""
    if isinstance(step, CallRecord):
        return fields_of_call(step)
    if isinstance(step, PlaneEntry):
        command = codec_for(Command).encode(step.command)
        entry = {"command": command, "reply": write_reply(step.reply)}
        return {"vnode": step.vnode, "index": step.number, **entry}
    assert isinstance(step, run_types.StoreStep), "no other step is an event"
    fields: Line = {"segment": SEGMENT.encode(step.segment_id)}
    if step.name == "append":
        records = codec_for(tuple[Record, ...]).encode(step.records)
        fields |= {"count": len(step.records), "reply": write_reply(step.reply), "records": records}
    elif step.log and step.name == "fence":
        fields["reply"] = write_reply(step.log.latch)
    elif step.log and step.name == "copy":
        fields["end"] = step.log.end
    return fields


def fields_of_call(step: CallRecord) -> Line:
    """Return the fields of a call's event, apart from the states before and after."""
    args = recorded_calls.write_args(ARGUMENTS[step.op], step.args)
    fields: Line = {"incarnation": step.incarnation, "args": args, "reply": encode_reply(step)}
    if step.read is not None:
        fields["index"] = step.read.indexes
    if step.effects or CALLS[step.op].effects:
        fields["effects"] = [encode_effect(each) for each in step.effects]
    is_placing = step.effects or isinstance(step.reply, InsufficientDomains)
    if "policy" in CALLS[step.op].effects and step.before and is_placing:
        views = [step.before.view, *(each.view for each in step.effects if each.view)]
        fields["effects"] += [
            {"kind": "policy", "request": each, "reply": POLICY.encode(POLICIES.get(each))}
            for each in policies_named(step.args["topic"], views)
        ]
    return fields


def encode_effect(exchange: run_types.Exchanged) -> Line:
    """Encode an effect and its answer for an event log."""
    reply = exchange.answer.reply if isinstance(exchange.answer, CommandAnswer) else exchange.answer
    term: Line = recorded_calls.write_effect(
        environment.KINDS[type(exchange.effect)], exchange.effect, reply
    )
    return term if exchange.entry is None else term | {"index": exchange.entry}


def stamp_fields(step: CallRecord, event: Line) -> Line:
    """Return the logged states (`before`, `after`) of a call, if the implementation shows them.

    The views that came with the answers to commands are added to the effects in `event`.
    """
    if step.before is None or step.after is None:
        return {}
    effects = zip(step.effects, event.get("effects", ()), strict=False)
    brought = [(term, replace(step.before, view=one.view)) for one, term in effects if one.view]
    selection = stamps.select_parts(event, step.before, step.after, *(one for _, one in brought))
    for term, front in brought:
        term["view"] = stamps.encode_stamp(stamps.stamp_of(front, selection))
    before = stamps.stamp_of(step.before, selection)
    after = before if step.after is step.before else stamps.stamp_of(step.after, selection)
    changed = {} if after == before else {"after": stamps.encode_stamp(after, before)}
    return {"before": stamps.encode_stamp(before), **changed}


def with_hashes(term: Any, position: PositionFun) -> Any:  # noqa: ANN401 # any value of JSON
    """Return a JSON value with each record's key hash and size added.

    A log needs these if the frontends use their own hash function.
    """
    if isinstance(term, list):
        return [with_hashes(each, position) for each in term]
    if not isinstance(term, dict):
        return term
    if "key" not in term:
        return {key: with_hashes(each, position) for key, each in term.items()}
    record = codec_for(Record).decode(term, "record")
    return term | {"hash": position(record.key, 1 << BITS), "size": encoded_size(record)}
