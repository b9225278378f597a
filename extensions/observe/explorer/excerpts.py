"""An excerpt of an event log: pictures of the few events that lead to a verdict.

A link to a log contains only this excerpt.
"""

import json
import re
from dataclasses import astuple, dataclass
from functools import lru_cache
from typing import Any, get_args, get_origin, get_type_hints

from malachi_model.checker.support.inputs import FILE_BYTES
from malachi_model.extensions.tools.explorer.views.links import DAMAGED, ExplorerError, pack, unpack
from malachi_model.extensions.tools.explorer.views.picture import Box


@dataclass(frozen=True, slots=True)
class Frame:
    """One event of a log, with a picture of the state that is known after it."""

    label: str
    picture: list[Box]
    values: dict[str, str]
    notes: list[str]


@dataclass(frozen=True, slots=True)
class Excerpt:
    """A few consecutive events of a log with their pictures, and `judge`'s verdict on one event."""

    title: str
    about: str
    frames: list[Frame]
    """A picture of the state before the events, followed by a picture for each event."""
    at: int
    word: str
    """The verdict on the event: `impossible` or `harm`. Empty if `judge` found nothing."""
    text: str
    rule_id: str
    contradicts: list[int]
    report: list[str]

    def pack(self) -> str:
        """Return the excerpt compressed and encoded for a link. Raises ExplorerError if too big."""
        text = json.dumps(astuple(self), separators=(",", ":"))
        if len(text) > FILE_BYTES:
            raise ExplorerError("these events are too large to draw: use `malachi-model judge`")
        return pack(text)


hints_of = lru_cache(get_type_hints)


def decode_as(kind: Any, term: Any) -> Any:  # noqa: ANN401 - by the annotation
    """Rebuild an `Excerpt` or its part from JSON. Raises ValueError for a bad type or style."""
    if type(term) is kind:
        return term
    if type(term) is list is get_origin(kind):
        return [decode_as(get_args(kind)[0], each) for each in term]
    if type(term) is dict is get_origin(kind):
        return {name: decode_as(str, each) for name, each in term.items()}
    if type(term) is list and kind in {Excerpt, Frame, Box}:
        made = kind(*(decode_as(*pair) for pair in zip(hints_of(kind).values(), term, strict=True)))
        if kind is not Box or re.fullmatch("[a-z]+", made.kind + made.style):
            return made
    raise ValueError(kind)


@lru_cache(maxsize=4)
def unpack_excerpt(word: str) -> Excerpt:
    """Decode an excerpt from its packed form in a link. Raises ExplorerError."""
    damaged = ExplorerError(DAMAGED.format("its events cannot be read"))
    try:
        found: Excerpt = decode_as(Excerpt, json.loads(unpack(word)))
    except ValueError, RecursionError:
        raise damaged from None
    if not all(0 <= each < len(found.frames) for each in (found.at, *found.contradicts)):
        raise damaged
    return found
