"""The JSON Schema of a recording's lines, for users who record their own frontend."""

from collections.abc import Mapping

from malachi_model.checker.calls.environment import MODES
from malachi_model.checker.calls.recording_codecs import NOUNS, STATE, STORE
from malachi_model.checker.json_codecs.json_schemas import (
    COUNT,
    FLAG,
    WHOLE,
    WORD,
    Schema,
    any_of,
    array,
    fixed_array,
    open_record,
    or_null,
    record,
    ref,
    string_map,
    with_description,
)
from malachi_model.checker.model.cases.machine import CALLS
from malachi_model.checker.model.cases.recordings import FORMAT
from malachi_model.checker.model.cases.request_faults import KINDS
from malachi_model.reference.vnodes import RING_BITS

NAMES = array(WORD)
SEGMENT, RECORDS = ref("segment"), array(ref("record"))

ANSWERS: Mapping[str, Schema] = {
    "error": with_description(
        "A reason: a word, or a word with its facts.", {"type": ["string", "array"]}
    ),
    "reply": with_description("Any other answer.", {}),
    "eof": {"const": True},
    "empty": {"const": True},
}
FAULT = with_description(
    "What the effects of a kind were made to answer. A reason alone is an error.",
    any_of(
        WORD,
        {
            **record(
                {},
                **ANSWERS,
                at=with_description(
                    "Only the effect of this number, from 0 among those of its kind.", COUNT
                ),
                tag=with_description("Only commands of this word.", WORD),
                applied=with_description(
                    "It was done all the same, and only its answer was lost.", FLAG
                ),
            ),
            "oneOf": [{"required": [name]} for name in ANSWERS],
        },
    ),
)
REFUSED = record({"error": {}})
LAST = record({"ok": WHOLE})
EFFECT = with_description(
    "The requests that the call made, and the replies that it got.",
    any_of(
        record({"kind": {"const": "command"}, "request": ref("command"), "reply": {}}),
        record(
            {
                "kind": {"const": "replicate"},
                "request": record(
                    {
                        "primary": or_null(WORD),
                        "segment": SEGMENT,
                        "replica_set": NAMES,
                        "base_offset": WHOLE,
                        "records": RECORDS,
                    }
                ),
                "reply": any_of(LAST, REFUSED),
            }
        ),
        record(
            {
                "kind": {"const": "read"},
                "request": record(
                    {"primary": or_null(WORD), "segment": SEGMENT, "offset": WHOLE, "max": WHOLE}
                ),
                "reply": any_of({"const": "eof"}, record({"ok": RECORDS}), REFUSED),
            }
        ),
    ),
)

OWN: Mapping[tuple[str, str], Schema] = {
    ("open", "brokers"): with_description("Names of brokers. What is no list is refused.", {}),
    ("domain_violations", "over"): {"enum": ["authority", None]},
}
"""Handwritten schemas for the arguments that accept more values than their type allows."""

HEADER = open_record(
    {
        "format": {"const": FORMAT},
        "name": WORD,
        "implementation": with_description("Who was recorded, with its version.", WORD),
        "options": record(
            {
                "mode": with_description(
                    "How commands reach the control plane.", {"enum": list(MODES)}
                )
            },
            vnodes=with_description(
                "Each vnode with its token; left out where one vnode owns everything.",
                array(fixed_array(WORD, {**COUNT, "exclusiveMaximum": 1 << RING_BITS})),
            ),
            policies=with_description(
                "Storage policies by name.",
                string_map({"type": "object", "properties": {"spread_by": or_null(WORD)}}),
            ),
            seed=WHOLE,
        ),
    },
    repairs=with_description("The repairs that the implementation has.", array(WORD)),
    footer=with_description(
        "A footer ends the recording: without one it was cut off.", {"const": True}
    ),
)
FOOTER = open_record(
    {"footer": record({"calls": with_description("How many calls stand before it.", COUNT)})}
)
CALL = {
    **open_record(
        {
            "n": with_description("The number of the call, from 0.", COUNT),
            "frontend": with_description("Who was called, by any name.", WORD),
            "call": {"enum": list(CALLS)},
            "args": {"type": "object"},
            "reply": with_description("What it answered.", {}),
            "effects": array(ref("effect")),
            "state": with_description(
                "What the frontend held afterwards; null where it was never opened.",
                or_null(ref("state")),
            ),
        },
        authority=with_description(
            "The control plane, in the first call and after a change.", ref("metadata")
        ),
        store=with_description("All logs, in the first call and after a change.", ref("store")),
    ),
    "allOf": [
        {
            "if": {"properties": {"call": {"const": name}}},
            "then": {"properties": {"args": ref(f"arguments.{name}")}},
        }
        for name in CALLS
    ],
}


def recording_schema() -> Schema:
    """Return the JSON Schema of one line of a recording."""
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "A line of a recording, as malachi-model judge reads it",
        "if": {"required": ["format"]},
        "then": ref("header"),
        "else": {"if": {"required": ["footer"]}, "then": ref("footer"), "else": ref("call")},
        "$defs": {
            "header": HEADER,
            "call": CALL,
            "footer": FOOTER,
            **NOUNS,
            "state": STATE.schema,
            "store": STORE.schema,
            "fault": FAULT,
            "effect": EFFECT,
            **{f"arguments.{name}": arguments_schema(name) for name in CALLS},
        },
    }


def arguments_schema(name: str) -> Schema:
    """Return the schema of the named call's arguments."""
    # `said_as` is an argument's name in a recording, and `form` its codec. `record` takes the
    # required properties first, and the optional ones as keywords.
    entry = CALLS[name]
    arguments = entry.arguments.values()
    taken = {each.said_as: OWN.get((name, each.said_as)) or each.form.used() for each in arguments}
    if entry.has_effects:
        taken["fault"] = record({}, **dict.fromkeys(KINDS, ref("fault")))
    required = {each: taken.pop(each) for each in sorted(entry.required)}
    return record(required, **dict(sorted(taken.items())))
