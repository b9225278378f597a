"""The state of a frontend as adapters report it, and its JSON encoding.

It has all fields of a `Frontend` except `options`, `guessed`, `durable` and `closed`. The metadata
of all vnodes is merged into one.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any

from malachi_model.checker.calls import wire_values
from malachi_model.checker.calls.calls import OPTIONS
from malachi_model.checker.json_codecs.terms import Term, fields, to_json_bytes
from malachi_model.checker.json_codecs.wire_codecs import Codec, fields_writer, memoize, record_of
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Fencing, Head, Offset, RangeId, Roll, Sequence

BLANK = Frontend(Options(()), vnodes.single())
"""An empty frontend, used as the state of a frontend before its `open` call."""


@dataclass(frozen=True, slots=True)
class State:
    """The state of a frontend that an adapter reports."""

    offsets: Map[RangeId, Offset]
    heads: Map[RangeId, Head]
    sequences: Map[RangeId, Sequence]
    rolling: Map[RangeId, Roll]
    fencing: Map[RangeId, Fencing]
    unrecovered: frozenset[RangeId]
    journal: tuple[Command, ...] | None
    view: Metadata


merged: Callable[[vnodes.View], Metadata] = memoize(
    lambda view: wire_values.without_deleted_ids(vnodes.merged(view))
)
"""Merges the metadata of all vnodes of a view, with caching."""


def state_of(frontend: Frontend) -> State:
    """Return those fields of a reference frontend that an adapter reports, with the view merged."""
    return State(
        frontend.offsets,
        frontend.heads,
        frontend.sequences,
        frontend.rolling,
        frontend.fencing,
        frontend.unrecovered,
        frontend.journal,
        merged(frontend.view),
    )


PARTS: Mapping[str, Codec[Any]] = MappingProxyType(wire_values.codecs_of(State))
"""Maps each field of a frontend's state to the codec that converts it to and from JSON."""
state: Codec[State] = record_of(State, **PARTS)

options: Codec[Options] = wire_values.record_codec(Options, *OPTIONS)
wire_values.BOOK.update({"State": state.schema, "Options": options.schema})


class StateReader:
    """Decodes the states that one adapter reports. An unchanged field is not decoded again."""

    def __init__(self, opaque: Collection[str] = ()) -> None:
        self.names = tuple(name for name in PARTS if name not in opaque)
        self._last: dict[str, tuple[bytes, object]] = {}

    def decode(self, term: Term, path: str = "state") -> dict[str, object]:
        """Decode the fields of a state that this adapter reports. Raises MalformedError."""
        found = fields(term, path)
        missing = [name for name in self.names if name not in found]
        if missing or found.keys() - PARTS.keys():
            # The full codec raises the error that names the missing or unknown field.
            state.decode(term, path)
        return {name: self._decode_field(name, found[name], path) for name in self.names}

    def _decode_field(self, name: str, term: Term, path: str) -> object:
        """Decode one field of the state, or reuse its last value if its JSON has not changed."""
        # Texts are compared, not terms: Python holds 1 for equal to true.
        text = to_json_bytes(term)
        last = self._last.get(name)
        if last is not None and last[0] == text:
            return last[1]
        value: object = PARTS[name].decode(term, f"{path}.{name}")
        self._last[name] = text, value
        return value


ONCE: Mapping[str, Codec[Any]] = MappingProxyType(
    {name: replace(codec, encode=memoize(codec.encode)) for name, codec in PARTS.items()}
)
"""The codec of each field of a state, with a cache: an unchanged value is encoded once."""
_write = fields_writer({name: codec for name, codec in ONCE.items() if name != "view"}, "it.{}")


@memoize
def encode_state(frontend: Frontend) -> dict[str, Term]:
    """Encode the state of a frontend as a dict of JSON values."""
    found = _write(frontend)
    found["view"] = ONCE["view"].encode(merged(frontend.view))
    return found
