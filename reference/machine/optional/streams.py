"""A producer that opens a stream, and sends nothing. That can leave a segment empty."""

from malachi_model.reference.machine import variants
from malachi_model.reference.machine.state import RIGHT, State, require
from malachi_model.spec.vocabulary import Record


def connect(state: State, key: bytes | None) -> None:
    """A frontend finds or opens the segment for a key, whichever node leads it (TDY-1)."""
    require(key in state.constants.keys or RIGHT in state.metadata.ranges)
    before = state.front
    variants.find_primary(state, Record(key, b""))
    require(state.front != before)


SPONTANEOUS = {connect: [(b"0",), (b"3",)]}
