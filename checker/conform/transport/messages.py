"""The messages between harness and adapter: their constructors, parsers and JSON Schema.

Each message is one line of JSON. The harness begins with `hello`, and the adapter answers
`welcome`. Each `call` is followed by any number of `effect` and `answer` pairs, and ends with a
`reply` or a `crash`.

A `Term` is any JSON value.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any, Literal, get_args

from malachi_model.checker.calls.calls import Kind
from malachi_model.checker.calls.environment import EFFECTS, Backend, Effect
from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.calls.wire_values import BOOK, LoggedView, ring, view
from malachi_model.checker.conform.transport.reported_state import PARTS, options, state_of
from malachi_model.checker.conform.transport.reported_state import state as state_codec
from malachi_model.checker.json_codecs import wire_codecs
from malachi_model.checker.json_codecs.json_schemas import (
    Schema,
    any_of,
    array,
    record,
    ref,
    with_field_descriptions,
)
from malachi_model.checker.json_codecs.terms import (
    MalformedError,
    Term,
    count,
    fields,
    items,
    text,
    wrong_value,
)
from malachi_model.checker.json_codecs.wire_codecs import Codec, boolean, word_codec
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.checker.support.wording import printable
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repair_table import REPAIRS

PROTOCOL = 1
SUITE = "malachi-model"
SCHEMA = "malachi-model/protocol/1"
Message = dict[str, Term]

IMPLEMENTATION = 1_000
"""The maximum length of the name that an adapter gives itself; a longer name is cut."""

Level = Literal["L0", "L1", "L2", "L3"]
LEVELS: tuple[Level, ...] = get_args(Level)
Choice = Literal["oracle", "phash2"]

OPAQUE = frozenset({*PARTS, "opened_at", "migrating"})
"""The fields of a frontend's state that an adapter may leave out, if it declares that."""


@dataclass(frozen=True, slots=True)
class Limits:
    """The time and size limits of a run. All can be configured."""

    start_ms: int = 30_000
    turn_ms: int = 5_000
    line_bytes: int = 16 * 2**20
    nesting: int = 64
    effects: int = 10_000
    """The most effects (commands, appends, reads) that an adapter may request in one call."""
    stderr_bytes: int = 256 * 2**10
    restarts: int = 200
    """The maximum number of times that an adapter is restarted before the run is aborted."""

    @property
    def exit_seconds(self) -> float:
        """How long a process gets to end after the test, and to write its coverage or profile."""
        return max(5, self.turn_ms / 1000)


@dataclass(frozen=True, slots=True)
class Capabilities:
    """An adapter's optional features, and the state it cannot report. All fields have defaults."""

    load: bool = False
    fork: bool = False
    show: bool = False
    """Whether the adapter includes its state in a reply when the call asks for that."""
    clock: Literal["injected", "opaque"] = "opaque"
    position: Choice = "phash2"
    placement: Choice = "phash2"
    view: Literal["value", "log"] = "value"
    opaque: frozenset[str] = frozenset()
    brokers: int = 1
    """The maximum number of frontends that can be open at once."""
    defensive: bool = True
    """Whether the adapter is also tested with inputs that no real caller or control plane sends."""
    unseen: frozenset[str] = frozenset()
    """The repairs that cannot be tested, because the adapter does not run the real code.

    For example, the adapter may contain its own imitation of the code that a repair changes.
    """
    exports: frozenset[str] = frozenset()
    """The frontend's public functions, if the adapter can tell which of them a scenario ran."""


@dataclass(frozen=True, slots=True)
class Welcome:
    """An adapter's reply to `hello`: its name, calls, conformance level and capabilities."""

    implementation: str
    ops: frozenset[str]
    level: Level
    capabilities: Capabilities = field(default_factory=Capabilities)
    token: str = ""
    version: str = ""
    """The version of Malachi that it drives, such as `0.30.0`; empty for a port."""
    out_of_date: str = ""
    """Which calls it cannot make or translate, and what to do. Nothing is tested then."""


UNTRANSLATED = "adapter"
"""The kind of a `crash` of the adapter's own code, which says nothing about the frontend."""


def out_of_date_reason(said: str) -> str:
    """Return the reason for a verdict, given an adapter's words on a call that it cannot make."""
    return f"the adapter is out of date: {printable(said[:1_500])}"


def hello_message(limits: Limits) -> Message:
    """Return the `hello` message with which the harness opens the conversation."""
    announced_limits: Message = {name: getattr(limits, name) for name in TOLD}
    return {
        "type": "hello",
        "protocols": [PROTOCOL],
        "suite": SUITE,
        "schema": SCHEMA,
        "limits": announced_limits,
    }


TOLD = ("turn_ms", "line_bytes", "nesting", "effects")
"""The limits that are sent to the adapter in `hello`."""


def call_message(
    number: int,
    broker: str,
    op: str,
    args: dict[str, Term],
    now: int,
    *,
    show: bool = False,
    digest: bool = False,
) -> Message:
    """Return a `call` message, which may ask for the frontend's state and digest in the reply."""
    message: Message = {"type": "call", "id": number, "broker": broker, "op": op, "args": args}
    message["now"] = now
    if show:
        message["show"] = True
    if digest:
        message["digest"] = True
    return message


def reply_message(number: Term, value: Term) -> Message:
    """Return the message by which an adapter replies to a call."""
    return {"type": "reply", "id": number, "value": value}


def answer_message(number: Term, value: Term) -> Message:
    """Return the message by which the harness answers an adapter's request, such as a read."""
    return {"type": "answer", "id": number, "value": value}


def snapshot_message(number: int, broker: str) -> Message:
    """Return the message that asks for the state of the frontend named `broker`."""
    return {"type": "snapshot", "id": number, "broker": broker}


def load_message(
    number: int, broker: str, frontend: Frontend, log: LoggedView | None = None
) -> Message:
    """Return the message that puts the adapter's frontend `broker` into the state `frontend`.

    `log` holds commands that build the view, for an adapter that cannot load one directly.
    """
    view_field = {} if log is None else {"view": view.encode(log)}
    return {
        "type": "load",
        "id": number,
        "broker": broker,
        "options": options.encode(frontend.options),
        "state": state_codec.encode(state_of(frontend)),
        "ring": ring.encode(frontend.view.ring),
        **view_field,
    }


def fork_message(number: int, broker: str, source: str) -> Message:
    """Return the message that makes the frontend `broker` a copy of the frontend `source`."""
    return {"type": "fork", "id": number, "broker": broker, "from": source}


def reset_message(number: int) -> Message:
    """Return the message that tells the adapter to discard all frontends."""
    return {"type": "reset", "id": number}


BYE: Message = {"type": "bye"}


def string_set_codec(codec: Codec[str]) -> Codec[Any]:
    """Return a codec for a set of strings, encoded as a plain list in any order."""

    def decode(term: Term, path: str) -> frozenset[str]:
        return frozenset(codec.decode(each, path) for each in items(term, path))

    return Codec(list, decode, array(codec.schema))


def _check_version(term: Term, path: str) -> Term:
    """Return the protocol version; raise MalformedError if it is not supported."""
    if term != PROTOCOL or term is True:
        raise wrong_value(path, f"{PROTOCOL}, the only supported version", term)
    return term


VERSION = re.compile(r"[0-9]{1,9}\.[0-9]{1,9}\.[0-9]{1,9}([-+][0-9A-Za-z.+-]{1,100})?")
WORD = wire_codecs.string_codec(str)
NAMES = string_set_codec(WORD)
NUMBER: Codec[int] = Codec(lambda value: value, count, {"type": "integer", "minimum": 0})
WELCOME: Mapping[str, Codec[Any]] = MappingProxyType(
    {
        "protocol": Codec(lambda value: value, _check_version, {"const": PROTOCOL}),
        "implementation": WORD,
        "ops": NAMES,
        "level": word_codec(*LEVELS),
    }
)
"""The required fields of a `welcome` message, with their codecs."""
CAPABILITIES: Mapping[str, Codec[Any]] = MappingProxyType(
    {
        "load": boolean,
        "fork": boolean,
        "show": boolean,
        "clock": word_codec("injected", "opaque"),
        "position": word_codec(*get_args(Choice)),
        "placement": word_codec(*get_args(Choice)),
        "view": word_codec("value", "log"),
        "opaque": string_set_codec(word_codec(*sorted(OPAQUE))),
        "brokers": NUMBER,
        "defensive": boolean,
        "unseen": string_set_codec(word_codec(*REPAIRS)),
        "exports": NAMES,
    }
)


def type_of(message: Message) -> str:
    """Return the `type` field of a message. Raises MalformedError if it is not a string."""
    return text(message.get("type"), "type")


def check_fields(message: Message, *names: str) -> None:
    """Raise MalformedError unless a message has exactly the fields `type` and `names`."""
    wanted = {"type", *names}
    if message.keys() != wanted:
        missing, unknown = wanted - message.keys(), message.keys() - wanted
        which = f"{min(missing)} is missing" if missing else f"{min(unknown)[:60]} is unknown"
        raise MalformedError(f"{type_of(message)}: {which}")


def read_digest(reply: Message) -> str | None:
    """Return a reply's digest, or None if it has none. Raises MalformedError.

    A snapshot leaves out a part of what a frontend holds, so only the digest identifies its state.
    """
    return text(reply["digest"], "reply.digest") if "digest" in reply else None


def read_welcome(message: Message) -> Welcome:
    """Decode a `welcome` message, cutting a long implementation name. Raises MalformedError."""
    if type_of(message) != "welcome":
        raise wrong_value("type", "welcome", message["type"])
    rest = {"capabilities": {}, "token": "", "version": "", "out_of_date": "", **message}
    check_fields(rest, *WELCOME, "capabilities", "token", "version", "out_of_date")
    found = {name: codec.decode(message[name], name) for name, codec in WELCOME.items()}
    capabilities = read_capabilities(fields(rest["capabilities"], "capabilities"))
    implementation = found["implementation"][:IMPLEMENTATION]
    token, version = text(rest["token"], "token"), text(rest["version"], "version")
    if version and not VERSION.fullmatch(version):
        raise wrong_value("version", "a version such as 0.30.0", version)
    misfit = text(rest["out_of_date"], "out_of_date")
    ops, level = found["ops"], found["level"]
    return Welcome(implementation, ops, level, capabilities, token, version, misfit)


def read_capabilities(terms: dict[str, Term]) -> Capabilities:
    """Decode a welcome's `capabilities`. Raises MalformedError for an unknown or invalid one."""
    found: dict[str, Any] = {}
    for name, term in terms.items():
        path = f"capabilities.{name}"
        if name not in CAPABILITIES:
            raise MalformedError(f"{path[:80]} is unknown")
        found[name] = CAPABILITIES[name].decode(term, path)
    return Capabilities(**found)


def read_effect(message: Message) -> tuple[Kind, Effect]:
    """Decode an `effect` message into its kind and its request."""
    check_fields(message, "id", "call", "kind", "args")
    kind = message["kind"]
    for known, codec in EFFECTS.items():
        if kind == known:
            return known, codec.decode(message["args"], f"effect.{known}")
    raise wrong_value("kind", " or ".join(EFFECTS), kind)


FETCH = "fetch"
"""The request by which an adapter reads a topic from the control plane's log (REP-1).

It changes nothing.
"""
FETCHED = wire_codecs.optional_of(view)


def is_fetch(message: Message) -> bool:
    """Return whether a message asks for a topic's metadata; raise if it does so in a wrong form."""
    if message.get("kind") != FETCH or message.get("type") != "effect":
        return False
    check_fields(message, "id", "call", "kind", "args")
    text(fields(message["args"], "effect.fetch").get("topic"), "effect.fetch.topic")
    return True


def answer_fetch(message: Message, backend: Backend, *, is_logged: bool) -> Message:
    """Answer an adapter's `fetch` request with the control plane's view.

    With `is_logged` it is sent as the commands that build it. In the mode `memory` it is null.
    """
    listed = backend.as_log if is_logged else backend.authority
    return answer_message(
        message["id"], FETCHED.encode(None if backend.mode == "memory" else listed)
    )


def protocol_schema() -> Schema:
    """Return the published JSON Schema of all messages, and of the calls' arguments and replies."""
    messages = {**harness_schemas(), **adapter_schemas()}
    calls: dict[str, Schema] = {}
    for name, operation in WIRE_OPERATIONS.items():
        calls[f"Arguments.{name}"] = operation.schema
        calls[f"Reply.{name}"] = operation.reply.used()
    meanings = shipped_toml("malachi_model.checker.conform.transport", "field_descriptions.toml")
    one_of = [ref(f"Message.{name}") for name in messages]
    defined = {**BOOK, **calls, **{f"Message.{name}": schema for name, schema in messages.items()}}
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$id": SCHEMA,
        "title": "A message of protocol 1: one line of JSON",
        "oneOf": one_of,
        "$defs": {
            name: with_field_descriptions(schema, meanings["anywhere"] | meanings.get(name, {}))
            for name, schema in defined.items()
        },
    }


def message_schema(
    kind: str, optional: Mapping[str, Schema] | None = None, /, **held: Schema
) -> Schema:
    """Return the JSON Schema of the message type `kind`; `held` gives its required fields."""
    return record({"type": {"const": kind}, **held}, **(optional or {}))


def harness_schemas() -> dict[str, Schema]:
    """Return the schemas of the messages that the harness sends, by type."""
    number, name = NUMBER.schema, WORD.schema
    limits = dict.fromkeys(TOLD, number)
    limits_schema = {"type": "object", "properties": limits, "required": list(limits)}
    to_broker = {"id": number, "broker": name}
    options = ref("Options")
    state = {"options": options, "state": ref("State"), "ring": {"type": "array"}}
    calls = [
        message_schema(
            "call",
            {"show": boolean.schema, "digest": boolean.schema},
            **to_broker,
            op={"const": op},
            args=ref(f"Arguments.{op}"),
            now=number,
        )
        for op in WIRE_OPERATIONS
    ]
    answers = any_of(*(ref(f"Answer.{kind}") for kind in EFFECTS), FETCHED.used())
    return {
        "hello": message_schema(
            "hello", protocols=array(number), suite=name, schema=name, limits=limits_schema
        ),
        "call": {"oneOf": calls},
        "answer": message_schema("answer", id=number, value=answers),
        "snapshot": message_schema("snapshot", **to_broker),
        "load": message_schema("load", {"view": ref("View")}, **to_broker, **state),
        "fork": message_schema("fork", **to_broker, **{"from": name}),
        "reset": message_schema("reset", {"show": boolean.schema}, id=number),
        "bye": message_schema("bye"),
    }


def adapter_schemas() -> dict[str, Schema]:
    """Return the schemas of the messages that the adapter sends, by type.

    A reported state may lack the parts that the adapter declares it cannot report.
    """
    number, name, state = NUMBER.schema, WORD.schema, {"type": "object"}
    properties = {name: codec.schema for name, codec in CAPABILITIES.items()}
    capabilities = {"type": "object", "properties": properties, "additionalProperties": False}
    effect_args = {kind: ref(f"Effect.{kind}") for kind in EFFECTS}
    effects = [
        message_schema("effect", id=number, call=number, kind={"const": kind}, args=args)
        for kind, args in (
            *effect_args.items(),
            (FETCH, wire_codecs.record_schema({"topic": WORD})),
        )
    ]
    replies = any_of(*(ref(f"Reply.{op}") for op in WIRE_OPERATIONS))
    return {
        "welcome": message_schema(
            "welcome",
            {"capabilities": capabilities, "token": name, "version": name, "out_of_date": name},
            **{each: codec.schema for each, codec in WELCOME.items()},
        ),
        "effect": {"oneOf": effects},
        "reply": message_schema(
            "reply", {"state": state, "digest": name}, id=number, value=replies
        ),
        "crash": message_schema("crash", id=number, kind=name, message=name),
        "state": message_schema("state", id=number, value=state),
        "ready": message_schema("ready", {"ran": NAMES.schema}, id=number),
    }
