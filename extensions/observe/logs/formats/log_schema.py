"""The JSON Schema of one line of an event log; arguments are derived from the table of calls."""

from malachi_model.checker.calls.recorded_calls import ARGUMENTS
from malachi_model.checker.calls.recording_codecs import NOUNS
from malachi_model.checker.json_codecs import json_schemas
from malachi_model.checker.json_codecs.json_schemas import COUNT, WORD, Schema, array, open_record
from malachi_model.extensions.observe.logs.formats.log_format import (
    FORMAT,
    FRONTEND_KINDS,
    KINDS,
    MODES,
)
from malachi_model.extensions.observe.logs.formats.stamps import stamp_schema
from malachi_model.extensions.observe.logs.formats.times import UNITS

TIME = json_schemas.with_description(
    "A number in the header's unit, or a date of RFC 3339.", {"type": ["number", "string"]}
)
REPLY = json_schemas.with_description(
    'As in a recording: "ok", {"ok": ...}, {"error": ...}, or a plain value.', {}
)
HEADER = open_record(
    {"format": {"const": FORMAT}},
    kinds=json_schemas.with_description(
        "The kinds of which the nodes log every event.", array({"enum": list(KINDS)})
    ),
    version=json_schemas.with_description(
        "The version of Malachi that the nodes run.", json_schemas.or_null(WORD)
    ),
    mode={"enum": list(MODES)},
    repairs=json_schemas.with_description("The repairs that the nodes have.", array(WORD)),
    skew_ms=json_schemas.with_description("By how much a clock is off at most.", COUNT),
    since=TIME,
    time_unit=json_schemas.with_description(
        "The unit of times that are numbers. The default is ms.", {"enum": list(UNITS)}
    ),
    vnodes=json_schemas.with_description(
        "Each vnode with its token.", array(json_schemas.fixed_array(WORD, json_schemas.WHOLE))
    ),
    segment_max_bytes=COUNT,
    placement={"enum": ["phash2", "own"]},
)
EFFECT = open_record(
    {"kind": {"enum": ["command", "replicate", "read", "policy"]}, "request": {}, "reply": REPLY},
    index=json_schemas.with_description(
        "Of a command: its entry in the replicated log.", json_schemas.or_null(COUNT)
    ),
    view=json_schemas.ref("stamp"),
    learned=json_schemas.with_description(
        "Of a refused registration: a `learn_segment` for each segment that the refusal names.",
        array(json_schemas.ref("command")),
    ),
)
RECORD = json_schemas.any_of(
    open_record(
        {"key": json_schemas.or_null(WORD), "value": WORD},
        offset=json_schemas.or_null(json_schemas.WHOLE),
    ),
    open_record({"hash": COUNT, "size": COUNT}, offset=json_schemas.or_null(json_schemas.WHOLE)),
)


def arguments_schema(name: str) -> Schema:
    """Return the schema of the named call's arguments."""
    arguments = ARGUMENTS[name].values()
    needed = {each.said_as: each.form.used() for each in arguments if each.is_needed}
    others = {each.said_as: each.form.used() for each in arguments if not each.is_needed}
    return open_record(needed, **others)


def call_schema(name: str) -> Schema:
    """Return the schema of the event for the named call of a frontend."""
    return {**json_schemas.ref("call"), "properties": {"args": arguments_schema(name)}}


def events_schema() -> Schema:
    """Return the JSON Schema of one line of an event log."""
    segment, entry = {"segment": json_schemas.ref("segment")}, {"index": COUNT}
    fields = {
        "command": open_record(
            {**entry, "command": json_schemas.ref("command"), "reply": REPLY},
            vnode=WORD,
            previous=COUNT,
        ),
        "snapshot": open_record({**entry, "state": json_schemas.ref("stamp")}, vnode=WORD),
        "append": open_record(
            {**segment, "count": COUNT, "reply": REPLY}, records=array(json_schemas.ref("record"))
        ),
        "fence": open_record({**segment, "reply": REPLY}),
        "copy": open_record({**segment, "end": COUNT}),
        "drop": open_record(segment),
        **{name: call_schema(name) for names in FRONTEND_KINDS.values() for name in names},
    }
    event = open_record(
        {"event": {"enum": list(fields)}, "node": WORD, "time": TIME},
        until=TIME,
        n=json_schemas.with_description(
            "Counts the logged events of the node's incarnation from 1.", COUNT
        ),
        incarnation=json_schemas.with_description(
            "Another value after each restart.", {"type": ["integer", "string"]}
        ),
    )
    cases = [
        {"if": open_record({"event": {"const": name}}), "then": one} for name, one in fields.items()
    ]
    call = open_record(
        {},
        reply=REPLY,
        effects=array(EFFECT),
        index=json_schemas.with_description(
            "Up to which entry a view was read.",
            json_schemas.any_of(COUNT, json_schemas.string_map(COUNT)),
        ),
        options=json_schemas.with_description(
            "Of a produce: the frontend's options.", arguments_schema("open")
        ),
        unlogged=json_schemas.with_description(
            "By kind, the calls so far that have no event.", json_schemas.string_map(COUNT)
        ),
        durable=json_schemas.with_description(
            "Of a `read_consume`: the range's high-water mark, if it is not the counter.", COUNT
        ),
        before=json_schemas.ref("stamp"),
        after=json_schemas.ref("stamp"),
    )
    own = {"stamp": stamp_schema(), "call": call, "record": RECORD}
    nouns = {name: NOUNS[name] for name in sorted(NOUNS.keys() - {"state", "store", "metadata"})}
    footer = open_record({"footer": open_record({}, events=COUNT)})
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": f"A line of {FORMAT}: the header, an event, or the footer",
        "oneOf": [HEADER, footer, {**event, "allOf": cases}],
        "$defs": nouns | own,
    }
