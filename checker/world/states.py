"""What a state shows to the invariants, by the parameters that they have.

A state is shown once for each range, segment, batch or frontend that an invariant speaks of.
"""

import re
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping
from functools import cache
from itertools import combinations
from typing import Any, NamedTuple

from malachi_model.checker.protocol.rules import NOW, WINDOW
from malachi_model.checker.search.model import Parts
from malachi_model.checker.world.behaviours.consuming import serving
from malachi_model.checker.world.behaviours.parts import SPARE, Copies, past_of, position_of
from malachi_model.checker.world.projection import (
    Remembering,
    blocks_of,
    copies_in,
    end_of,
    is_topic_listed,
    listed_of,
    listing_in,
    listing_of,
    queue_at,
    seen_by,
    shown,
    sources_of,
    stored_in,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.replies import Eof, ReadReply, Refusal
from malachi_model.spec.truth import (
    Acknowledged,
    Copy,
    Expired,
    Passed,
    Replicas,
    Stored,
    entry_of,
)
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Broker,
    Count,
    Cursor,
    HistoryCursor,
    HistoryPage,
    Offset,
    Page,
    Position,
    RangeId,
    SegmentId,
)

KINDS: Mapping[str, re.Pattern[str]] = {
    "control": re.compile("control"),
    "frontends": re.compile(r"f\d+"),
    "slots": re.compile(r"f\d+\.\d+"),
    "batches": re.compile(r"f\d+\.\d+|expired"),
    "stores": re.compile(r"s\d+|logs"),
    "any stores": re.compile(r"s\d+|logs|b\d+\.s\d+"),
    "copies": re.compile(r"b\d+\.s\d+"),
    "spare copies": re.compile(rf"{SPARE}\.s\d+"),
    "gone": re.compile("gone"),
    "past": re.compile("past"),
    "consumer": re.compile("consumer"),
    "reader": re.compile("f1|logs"),
    "c1": re.compile("c1"),
}
"""The names of the parts of each kind."""
MOST_PAGES = 30
"""More pages than any history of these worlds has."""
ONE = Count(1)


class Answers:
    """What frontends answer to questions that change nothing, asked once of each."""

    def __init__(self, rules: Any) -> None:  # noqa: ANN401 - those of any world
        self.rules = rules
        self.due = Remembering(self._due)
        self.awaited = Remembering(self._awaited)
        self.page = Remembering(self._page)

    def _due(self, front: Frontend) -> frozenset[RangeId]:
        """The ranges whose fences would be sent now."""
        return frozenset(roll.range_id for roll in self.rules.fences_to_send(front, NOW, WINDOW)[1])

    def _awaited(self, front: Frontend, range_id: RangeId) -> bool:
        """Whether the answer to a fence is taken for under way."""
        awaited = front.fencing.get(range_id)
        return awaited is not None and self.rules.is_awaiting_fence(
            front, range_id, awaited.segment_id, NOW, WINDOW
        )

    def _page(self, front: Frontend, range_id: RangeId) -> object:
        """What a reader is answered where the stores hold nothing."""
        return self.rules.read_consume(front, range_id, START, ONE, lambda *_: Eof())


class State:
    """Some parts of a state."""

    def __init__(self, parts: Parts, answers: Answers) -> None:
        self.parts: Mapping[str, Any] = parts
        self.answers = answers

    @property
    def plane(self) -> View:
        """What the control plane lists."""
        view: View = self.parts["control"]
        return view

    def of_kind(self, kind: str) -> list[tuple[str, Any]]:
        """The parts of a kind, with their names."""
        return [(name, self.parts[name]) for name in _names_of(kind, *self.parts)]

    def ever(self, range_id: RangeId) -> tuple[Acknowledged | Expired, ...]:
        """All that was acknowledged in a range; what expires does so where there is only one."""
        return tuple(
            each
            for _, each in self.of_kind("slots")
            if isinstance(each, Expired)
            or (isinstance(each, Acknowledged) and each.segment_id.range_id == range_id)
        )

    @property
    def batches(self) -> Iterator[Acknowledged]:
        """The batches that were acknowledged and have not expired."""
        expired = self.parts.get("expired", ())
        for name, slot in self.of_kind("slots"):
            if isinstance(slot, Acknowledged) and name not in expired:
                yield slot

    def replicas(self, segment_id: SegmentId) -> Replicas:
        """The copies of a segment that are there, by the brokers that hold them."""
        ending = f".s{segment_id.seq}"
        return tuple(
            (Broker(name.removesuffix(ending)), shown(log))
            for name, log in self.parts.items()
            if name.endswith(ending) and log is not None
        )

    def stored(self, segment_id: SegmentId) -> Stored | None:
        """The copies of a segment at its primary and at the others."""
        if "logs" in self.parts:
            copy = copies_in(self.parts["logs"]).get(segment_id)
            return None if copy is None else Stored(copy, copy)
        held = self.parts.get(f"s{segment_id.seq}")
        return stored_in(held) if isinstance(held, Copies) else None

    def copies(self, segment_id: SegmentId) -> tuple[Copy, ...]:
        """Every copy of a segment."""
        return self.stored(segment_id) or tuple(copy for _, copy in self.replicas(segment_id))


@cache
def _names_of(kind: str, *parts: str) -> tuple[str, ...]:
    return tuple(filter(KINDS[kind].fullmatch, parts))


def of_kind(kind: str, parts: Collection[str]) -> tuple[str, ...]:
    """The parts of a kind. Where nothing is stored, what looks like a batch is a call."""
    found = _names_of(kind, *parts)
    return found if kind not in {"slots", "batches"} or of_kind("any stores", parts) else ()


def position_in(batch: Acknowledged) -> Position:
    """Where the key of a batch's first record falls."""
    return position_of(batch.records[0].key, 0)


class Subject(NamedTuple):
    """What a law speaks of in a state; the rest is none."""

    range_id: Any = None
    segment_id: Any = None
    batch: Any = None
    other: Any = None
    front: Any = None
    offset: Any = None


def each_whole(state: State) -> Iterator[Subject]:
    """The state as a whole, while there is a topic."""
    if is_topic_listed(state.plane):
        yield Subject()


def each_past(state: State) -> Iterator[Subject]:
    """The ranges of all that was ever acknowledged."""
    return map(Subject, {each.range_id for each in state.parts["past"]})


def each_range(state: State) -> Iterator[Subject]:
    """The ranges that the control plane lists."""
    return (Subject(range_id) for range_id, _ in blocks_of(state.plane))


def each_segment(state: State) -> Iterator[Subject]:
    """The segments that the control plane lists."""
    return (Subject(each.range_id, each) for each, _ in listing_of(state.plane))


def each_batch(state: State) -> Iterator[Subject]:
    """The batches that were acknowledged and have not expired."""
    return (Subject(one.segment_id.range_id, one.segment_id, one) for one in state.batches)


def each_listed_batch(state: State) -> Iterator[Subject]:
    """Those of them whose segment is listed."""
    listing = listing_of(state.plane)
    return (each for each in each_batch(state) if entry_of(listing, each.segment_id) is not None)


def each_written(state: State) -> Iterator[Subject]:
    """The ranges in which a batch was acknowledged."""
    slots = (each for _, each in state.of_kind("slots"))
    return map(
        Subject, {each.segment_id.range_id for each in slots if isinstance(each, Acknowledged)}
    )


def each_pair(state: State) -> Iterator[Subject]:
    """Every two batches of a range that were acknowledged, expired ones too."""
    for range_id, *_ in each_written(state):
        several = (each for each in state.ever(range_id) if isinstance(each, Acknowledged))
        for one, other in combinations(several, 2):
            yield Subject(batch=one, other=other)


def each_frontend(state: State) -> Iterator[Subject]:
    """Every frontend, with each range that it lists."""
    return (
        Subject(range_id, front=front)
        for _, front in state.of_kind("frontends")
        for range_id, _ in blocks_of(front.view)
    )


def each_delivered(state: State) -> Iterator[Subject]:
    """Every record that a consumer was given."""
    given = state.parts["consumer"].delivered
    return (Subject(each.segment_id.range_id, other=each) for each in given)


def each_offset(state: State) -> Iterator[Subject]:
    """Every offset of a range up to where the frontend that reads takes it to end."""
    front: Frontend = state.parts["f1"]
    return (
        Subject(range_id, front=front, offset=Offset(offset))
        for range_id, _ in blocks_of(front.view)
        if listed_of(front, state.parts["logs"], range_id, range_id) is not None
        for offset in range(front.offsets.get(range_id, 0) + 1)
    )


def each_history(state: State) -> Iterator[Subject]:
    """Every range whose history the stores still hold."""
    front: Frontend = state.parts["f1"]
    for range_id, _ in blocks_of(front.view):
        if history_of(front, state.parts["logs"], range_id) is not None:
            yield Subject(range_id, front=front)


def each_consumer(state: State) -> Iterator[Subject]:
    """The source that a consumer stands in, if it is listed still."""
    front, consumer = state.parts["f1"], state.parts["c1"]
    sources, cursor = sources_of(front, consumer.range_id), consumer.cursor
    if isinstance(cursor, Cursor) and cursor.source < len(sources):
        source = sources[cursor.source]
        if source in dict(blocks_of(state.plane)):
            yield Subject(source)


@Remembering
def history_of(front: Frontend, logs: Any, range_id: RangeId) -> tuple[Passed, ...] | None:  # noqa: ANN401
    """What a frontend lists of a range and its ancestors; none where a store has lost some."""
    found: list[Passed] = []
    for source in sources_of(front, range_id):
        listed = listed_of(front, logs, range_id, source)
        if listed is None:
            return None
        found += listed
    return tuple(found)


def pages_of(state: State, subject: Subject) -> tuple[HistoryPage, ...]:
    """The pages of a range's history, as far as anybody would turn them."""
    cursor: HistoryCursor = START
    pages: list[HistoryPage] = []
    while len(pages) < MOST_PAGES and cursor != DONE:
        page = state.answers.rules.stream_history(
            subject.front, subject.range_id, cursor, Count(2), serving(state.parts["logs"], [])
        )
        if isinstance(page, Refusal):
            break
        pages.append(page)
        cursor = page.cursor
    return tuple(pages)


VALUES: Mapping[Hashable, Callable[[State, Subject], object]] = {
    "listing": lambda state, it: listing_in(state.plane, it.range_id),
    "blocks": lambda state, _: blocks_of(state.plane),
    "block": lambda state, it: dict(blocks_of(state.plane)).get(it.range_id),
    "gone": lambda state, _: state.parts["gone"],
    "batch": lambda _, it: it.batch,
    "one": lambda _, it: it.batch,
    "other": lambda _, it: it.other,
    "delivered": lambda _, it: it.other,
    "batches": lambda state, it: state.ever(it.range_id),
    "acknowledged": lambda state, it: past_of(state.parts["past"], it.range_id),
    "position": lambda _, it: position_in(it.batch),
    "standing": lambda state, it: queue_at(state.plane, state.parts["logs"], position_in(it.batch)),
    ("stored", Stored): lambda state, it: state.stored(it.segment_id),
    ("stored", Iterable[Copy] | None): lambda state, it: state.copies(it.segment_id),
    "segment": lambda state, it: entry_of(listing_of(state.plane), it.segment_id),
    "segment_id": lambda _, it: it.segment_id,
    "replicas": lambda state, it: state.replicas(it.segment_id),
    "broker": lambda *_: SPARE,
    "seen": lambda _, it: seen_by(it.front, it.range_id),
    "due": lambda state, it: it.range_id in state.answers.due(it.front),
    "is_awaited": lambda state, it: state.answers.awaited(it.front, it.range_id),
    ("reply", Page | Refusal): lambda state, it: state.answers.page(it.front, it.range_id),
    "now": lambda *_: NOW,
    "window": lambda *_: WINDOW,
    "retry_after": lambda *_: WINDOW,
    "end": lambda state, it: end_of(
        state.plane, state.parts["logs"], state.parts["past"], it.range_id
    ),
    "cursor": lambda state, _: state.parts["c1"].cursor,
    "offset": lambda _, it: it.offset,
    "budget": lambda *_: ONE,
    ("reply", ReadReply): lambda state, it: state.answers.rules.read(
        it.front, it.range_id, it.offset, ONE, serving(state.parts["logs"], [])
    ),
    "stretch": lambda state, it: (
        history_of(it.front, state.parts["logs"], it.range_id)
        if it.offset is None
        else listed_of(it.front, state.parts["logs"], it.range_id, it.range_id)
    ),
    "pages": pages_of,
}
"""How the value of each parameter is found: by its name, and by its type where one name has several
meanings."""

CONTROL, BATCHES = ("control",), ("batches",)
PARTS: Mapping[Hashable, tuple[str, ...]] = {
    **dict.fromkeys(("listing", "blocks", "block", "segment", "segment_id"), CONTROL),
    **dict.fromkeys(("batch", "position"), BATCHES),
    **dict.fromkeys(("one", "batches"), ("slots",)),
    "gone": ("gone",),
    "acknowledged": ("past",),
    "delivered": ("consumer",),
    "standing": ("control", "stores"),
    ("stored", Stored): ("stores",),
    ("stored", Iterable[Copy] | None): ("any stores",),
    "replicas": ("copies",),
    "broker": ("spare copies",),
    "seen": ("frontends",),
    "end": ("reader", "control", "past", "c1"),
    "pages": ("reader",),
    "offset": ("reader",),
}
"""Which kinds of parts are read for the value of a parameter."""
