"""The lines on a node's TCP connections: one JSON envelope each, with `src`, `dest` and `body`.

Besides the protocol's messages, a body can be one of the host's own, which no role ever sees.
`extensions/target/docs/serve.md` describes them.
"""

from dataclasses import dataclass
from functools import cache
from typing import Any, NamedTuple

import orjson

from malachi_model.checker.json_codecs import terms
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.json_codecs.wire_codecs import Codec
from malachi_model.checker.support.wording import cut_middle
from malachi_model.extensions.target.model.formats.cached_codecs import CachedCodecs
from malachi_model.reference.target.messages import Inventory, Message
from malachi_model.reference.target.values import Address, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Cursor, Group, RangeId

HOST = "127.0.0.1"
HELLO, WELCOME, PING, PONG, ERROR = "Hello", "Welcome", "Ping", "Pong", "Error"
INSPECT, INSPECTED = "Inspect", "Inspected"
DOWN, TOO_MANY_CONNECTIONS = "down", "too_many_connections"
"""The codes of the errors that refuse a connection."""
MALFORMED, WRONG_CLUSTER = "malformed", "wrong_cluster"
"""The codes of the errors that close a connection."""
TOO_LARGE, OVERLOADED = "too_large", "overloaded"
"""The codes of the errors that refuse one request, which has then had no effect."""
CODECS = CachedCodecs(caches_records=False, is_brief=True)
"""For files and between nodes. It leaves out each field that has its default."""
FULL_CODECS = CachedCodecs(caches_records=False)
"""For clients, which should not have to know the defaults."""
LONGEST_ERROR = 500

Body = dict[str, Any]
Positions = Map[tuple[Group, RangeId], Cursor]


class HostError(Exception):
    """A host has refused a line, before any role has seen it."""

    def __init__(self, code: str, text: str, body: Body | None = None) -> None:
        super().__init__(text)
        self.code = code
        self.body = body or {}


@dataclass(frozen=True, slots=True)
class Inspected:
    """What a node shows of its state."""

    inventory: Inventory | None = None
    topics: tuple[Topic, ...] = ()
    positions: Positions | None = None
    """No message lists them, so they are unknown if the vnode is a program."""


class Envelope(NamedTuple):
    """One line."""

    src: Address
    dest: Address
    body: Body

    def line(self) -> bytes:
        """Return the bytes to send."""
        fields = {"src": self.src, "dest": self.dest, "body": self.body}
        return orjson.dumps(fields, option=orjson.OPT_APPEND_NEWLINE)

    def message(self) -> Message:
        """Return the body as a message of the protocol. Raises MalformedError."""
        message: Message = _message_codec().decode(self.body, "body")
        return message


@cache
def _message_codec() -> Codec[Any]:
    """Look the codec up only once, because a union of many classes is slow to hash."""
    return CODECS.of(Message)


def parse_object(line: bytes, name: str = "the line") -> Body:
    """Return the JSON object on a line. Raises MalformedError."""
    try:
        return terms.fields(orjson.loads(line), name)
    except orjson.JSONDecodeError as error:
        raise MalformedError(f"{name} is not JSON ({error})") from None


def parse_envelope(line: bytes) -> Envelope:
    """Return the envelope on a line. Its body has a `type`. Raises MalformedError."""
    given = parse_object(line)
    src = terms.text(terms.field(given, "src", ""), "src")
    dest = terms.text(terms.field(given, "dest", ""), "dest")
    body = terms.fields(terms.field(given, "body", ""), "body")
    terms.text(terms.field(body, "type", "body"), "body.type")
    return Envelope(src, dest, body)


def encode(message: Message, codecs: CachedCodecs = CODECS) -> Body:
    """Return a message as the body of an envelope."""
    return terms.fields(codecs.of(type(message)).encode(message), "body")


def error(code: str, text: str) -> Body:
    """Return the body of a refusal."""
    return {"type": ERROR, "code": code, "text": cut_middle(text, LONGEST_ERROR)}
