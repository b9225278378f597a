"""Tells a failing run: as numbered steps, as a sequence diagram, and as a history for `judge`."""

import json
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from malachi_model.checker.conform.servers.history import History, Segment, Violation, segments_of
from malachi_model.checker.conform.servers.schedules import CONTROL_PLANE, FAULTS, KINDS, move_text
from malachi_model.checker.conform.servers.vm import Fields
from malachi_model.checker.report.malachi.runs.sequence_diagrams import SequenceDiagram
from malachi_model.checker.report.malachi.runs.shown_steps import (
    CLIENT,
    PLANE,
    Kind,
    Message,
    ShownStep,
)
from malachi_model.checker.support.wording import counted, listed

MOST_ARRIVALS = 4
"""A message that arrives more often is a heartbeat or a probe, unless it carries a record."""
RECORD = re.compile(r"rec-\d+")
AT_REST = "the faults end, the cluster comes to rest, and clients try it"


def steps_of(history: History, violation: Violation) -> tuple[ShownStep, ...]:
    """Return the moves of a traced run, each with what followed, up to a violation."""
    events = history.events
    first = next(at for at, event in enumerate(events) if event["kind"] in {"move", "rest"})
    # An earlier violation with the same words may have been excused.
    last = events.index({"kind": "violation", "time": violation.time, "harm": violation.harm})
    arrivals = Counter(event["label"] for event in events[:last] if event["kind"] == "message")
    requests = {event["id"]: event for event in events if event["kind"] == "request"}
    steps: list[ShownStep] = []
    for event in events[first:last]:
        if event["kind"] in {"move", "rest"}:
            steps.append(ShownStep(_label_of(event)))
            continue
        message = _message_of(event, requests, arrivals)
        # A client that retries, or a job that does, would fill the page with one line.
        if message and message not in steps[-1].messages:
            steps[-1] = replace(steps[-1], messages=(*steps[-1].messages, message))
    return tuple(steps)


def _label_of(event: Fields) -> str:
    if event["kind"] == "rest":
        return AT_REST
    if tuple(event["move"]) == ("wait", 0):
        return "the messages that are under way arrive"
    name, *arguments = event["move"]
    return KINDS[name].story.format(
        *(f"the {PLANE}" if it == CONTROL_PLANE else it for it in arguments)
    )


def _message_of(
    event: Fields, requests: dict[int, Fields], arrivals: Counter[str]
) -> Message | None:
    node = event.get("node", "")
    match event["kind"]:
        case "message" if CONTROL_PLANE not in {event["from"], node}:
            records = [*dict.fromkeys(RECORD.findall(event["text"]))]
            if records or arrivals[event["label"]] <= MOST_ARRIVALS:
                kind: Kind = "answers" if event["label"].endswith(".reply") else "says"
                return Message(kind, event["from"], node, " ".join([event["label"], *records]))
        case "command":
            return Message("says", event["sender"], PLANE, _command_text(event))
        case "answer" if requests[event["id"]]["do"] != "look":
            return Message("answers", node, CLIENT, _answer_text(requests[event["id"]], event))
        case "crashed" if event["name"]:
            return Message("does", node, node, f"{event['name']} crashes")
        case "halted":
            return Message("does", node, node, "its supervisor gives up, and the node stops")
        case _:
            pass
    return None


def _command_text(event: Fields) -> str:
    effects = [f"{it.name} is removed" for it in segments_of(event, "removed")]
    effects += map(segment_text, segments_of(event, "changed"))
    if event["refusal"]:
        effects = [f"refused with {event['refusal']}"]
    return f"{event['name']}: {'; '.join(effects)}" if effects else event["name"]


def _answer_text(request: Fields, answer: Fields) -> str:
    asked = listed(request["values"]) if "values" in request else request["do"]
    if "error" in answer:
        return f"{asked}: {answer['error']}"
    if "offset" in answer:
        return f"{asked}: acknowledged at offset {answer['offset']}"
    if "records" in answer:
        values = [value for _, _, value in answer["records"]]
        return f"the {request['client']} gets {listed(values) if values else 'an empty page'}"
    return f"{asked}: {'the range was split' if 'children' in answer else 'ok'}"


def segment_text(segment: Segment) -> str:
    """Return a phrase such as `s0 is sealed at 2, on n1, n2 and n3`."""
    state = f"active from {segment.start}" if segment.end is None else f"sealed at {segment.end}"
    return f"{segment.name} is {state}, on {listed(segment.replicas)}"


def story_lines(history: History, violation: Violation) -> Iterator[str]:
    """Yield the lines that tell a violation, with the disks at its end."""
    setup = history.setup
    settings = [f"{name} = {json.dumps(value)}" for name, value in setup.settings.items()]
    yield f"{violation.harm}. This violates {violation.invariant}."
    described = listed(settings or ["default settings"])
    yield f"The run has {counted(setup.nodes, 'node')}, and {described}:"
    for number, step in enumerate(steps_of(history, violation), 1):
        yield f"{number:>3}. {step.label}"
        for message in step.messages:
            yield f"       {' -> '.join(message.participants)}: {message.text}"
    for segment in violation.audit:
        yield f"In the end, {segment_text(segment)}."
        for node, records in sorted(segment.copies.items()):
            held = [_record_text(segment, *it) for it in records.items()]
            holder = node if node in segment.replicas else f"{node}, which is no replica,"
            yield f"       {holder} has {listed(held or ['an empty copy'])}"


def _record_text(segment: Segment, offset: int, value: str) -> str:
    is_cut_off = segment.end is not None and offset >= segment.end
    return f"{value} at {offset}{' (beyond the seal)' if is_cut_off else ''}"


def diagram_of(history: History, violation: Violation) -> SequenceDiagram:
    """Return a diagram with a lane for each node."""
    lanes = (CLIENT, *history.setup.names, PLANE)
    return SequenceDiagram(lanes, steps_of(history, violation), {}, opening=violation.harm)


def history_text(history: History) -> str:
    """Return the clients' produces and reads, in the format that `malachi-model judge` reads."""
    header = {"format": "malachi-history/1", "delivery": "at-least-once"}
    if history.expired():
        header["retention"] = "unreported"
    lines = [*_history_lines(history)]
    return "".join(
        f"{json.dumps(it)}\n" for it in (header, *lines, {"footer": {"events": len(lines)}})
    )


def _history_lines(history: History) -> Iterator[Fields]:
    def keyed(values: list[str]) -> list[Fields]:
        return [{"key": history.records[value].key, "value": value} for value in values]

    pending = set()
    for event in history.events:
        number = event.get("id")
        if event["kind"] == "move" and event["move"][0] in FAULTS:
            yield {"fault": move_text(event["move"])}
        elif event["kind"] == "request" and ("values" in event or "cursor" in event):
            pending.add(number)
            line = {"invoke": number, "topic": history.setup.topic, "node": event["node"]}
            if "values" in event:
                yield line | {"client": number, "op": "produce", "records": keyed(event["values"])}
            else:
                page = {"stream": event["range"], "from": event["cursor"] or "start"}
                client = f"{event['client']} of range {event['range']}"
                yield (
                    line
                    | page
                    | {"client": client, "op": "consume", "final": client.startswith("new")}
                )
        elif event["kind"] == "answer" and number in pending:
            pending.remove(number)
            if "records" in event:
                records = keyed([value for _, _, value in event["records"]])
                yield {"ok": number, "records": records, "cursor": event["cursor"]}
            else:
                yield {"ok" if "offset" in event else "lost": number}
    yield from ({"lost": number} for number in sorted(pending, key=str))
