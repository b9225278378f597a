"""The observable state of a frontend: everything but its options, with its vnodes merged."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any

from malachi_model.checker.protocol.calls import OPTIONS
from malachi_model.checker.protocol.codecs import Codec, fields_writer, once, record_of
from malachi_model.checker.protocol.terms import Term, fields, text_of
from malachi_model.checker.protocol.values import BOOK, as_listed, parts_of, record_codec
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Fencing, Head, Offset, RangeId, Roll, Sequence

BLANK = Frontend(Options(()), vnodes.single())
"""The frontend that represents a broker before it is opened."""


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


merged: Callable[[vnodes.View], Metadata] = once(lambda view: as_listed(vnodes.merged(view)))
"""Merges the metadata of all vnodes of a view, with caching."""


def state_of(front: Frontend) -> State:
    """Return the observable state of a frontend of the reference."""
    return State(
        front.offsets,
        front.heads,
        front.sequences,
        front.rolling,
        front.fencing,
        front.unrecovered,
        front.journal,
        merged(front.view),
    )


PARTS: Mapping[str, Codec[Any]] = MappingProxyType(parts_of(State))
"""Each part of a state with its codec."""
state: Codec[State] = record_of(State, **PARTS)

options: Codec[Options] = record_codec(Options, *OPTIONS)
BOOK.update({"State": state.schema, "Options": options.schema})


class StateReader:
    """Decodes the states that one adapter reports, and reuses recently decoded parts."""

    def __init__(self, opaque: Collection[str] = ()) -> None:
        self.names = tuple(name for name in PARTS if name not in opaque)
        self._last: dict[str, tuple[bytes, object]] = {}

    def read(self, term: Term, path: str = "state") -> dict[str, object]:
        """Decode every part of a reported state, except those the adapter says it cannot report."""
        found = fields(term, path)
        missing = [name for name in self.names if name not in found]
        if missing or found.keys() - PARTS.keys():
            state.decode(term, path)
        return {name: self._part(name, found[name], path) for name in self.names}

    def _part(self, name: str, term: Term, path: str) -> object:
        # Texts are compared, not terms: Python holds 1 for equal to true.
        text = text_of(term)
        last = self._last.get(name)
        if last is not None and last[0] == text:
            return last[1]
        value: object = PARTS[name].decode(term, f"{path}.{name}")
        self._last[name] = text, value
        return value


ONCE: Mapping[str, Codec[Any]] = MappingProxyType(
    {name: replace(codec, encode=once(codec.encode)) for name, codec in PARTS.items()}
)
"""The codecs of `PARTS` with caching: an unchanged part is encoded only once."""
_write = fields_writer({name: codec for name, codec in ONCE.items() if name != "view"}, "it.{}")
TEXTS = tuple((name, once(text_of)) for name in PARTS)
SHAPE = b"{%b}" % b",".join(b'"%b":%%b' % name.encode() for name in PARTS)
"""The JSON template of a state, with a placeholder for each part."""


@once
def written(front: Frontend) -> dict[str, Term]:
    """Encode the state of a frontend as a JSON term."""
    found = _write(front)
    found["view"] = ONCE["view"].encode(merged(front.view))
    return found


@once
def written_text(front: Frontend) -> bytes:
    """Encode the state of a frontend as JSON text."""
    terms = written(front)
    return SHAPE % tuple([text(terms[name]) for name, text in TEXTS])
