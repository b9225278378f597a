"""Frontends and stored records for the tests of Malachi's read path.

The topic's first range is `ROOT`, which a split divides into `LEFT` and `RIGHT`. A frontend's
*counter* is the end offset that it knows for a range. A `Shelf` stands in for the stores.
"""

from dataclasses import replace

from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.reading import read_consume, stream_history
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Failed, ReadFun, ReadReply
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Broker,
    ConsumeCursor,
    Count,
    Cursor,
    HistoryCursor,
    HistoryPage,
    Offset,
    Page,
    Position,
    RangeId,
    Segment,
    SegmentId,
    Sequence,
    State,
)
from tests.support.oracles.values import (
    B1,
    LEFT,
    RIGHT,
    ROOT,
    S0,
    S1,
    S2,
    TOPIC,
    Shelf,
    frontend,
    opened,
    sealed,
    segment_of,
    stretch,
)

LOW, HIGH = b"\x00", b"\x0f"
L0, L1 = segment_of(0, LEFT), segment_of(1, LEFT)
CHILD = RangeId(TOPIC, Sequence(3))


def by_first_byte(key: bytes | None, keyspace_size: int) -> Position:
    """Hash a key to its first byte, so that a test can choose the key's range."""
    return Position((key or b"\x00")[0] % keyspace_size)


def reader(*commands: Command, **counters: int) -> Frontend:
    """Return a frontend that has the metadata after these commands, and counters as in `root=4`."""
    front = frontend(*commands)
    known = {"root": ROOT, "left": LEFT, "right": RIGHT, "child": CHILD}
    return replace(
        front,
        options=replace(front.options, position_fun=by_first_byte),
        offsets=Map({known[name]: Offset(counter) for name, counter in counters.items()}),
    )


def at(source: int, offset: int) -> Cursor:
    """Return a cursor. `source` is an index into the range's ancestors, followed by the range."""
    return Cursor(source, Offset(offset))


def consume(
    front: Frontend,
    cursor: ConsumeCursor,
    budget: int,
    read_fun: ReadFun,
    range_id: RangeId = ROOT,
) -> Page:
    """Read a page of at most `budget` records, which must not be refused."""
    page = read_consume(front, range_id, cursor, Count(budget), read_fun)
    assert isinstance(page, Page), page
    return page


def closed(start: int, length: int) -> Segment:
    """A sealed segment of the root range."""
    return Segment(ROOT, (B1,), Offset(start), State.SEALED, Count(length))


def view_of(segments: dict[SegmentId, Segment]) -> vnodes.View:
    """A view with the topic that lists exactly these segments."""
    view = frontend().view
    ((name, known),) = view.vnodes.items()
    return replace(view, vnodes=Map({name: replace(known, segments=Map(segments))}))


def three() -> tuple[Command, ...]:
    """Two sealed segments of two records each, and an open one."""
    return (opened(S0), sealed(S0, 2), opened(S1, 2), sealed(S1, 2), opened(S2, 4))


THREE = Shelf({S0: stretch(0, 2), S1: stretch(2, 2), S2: stretch(4, 2)})


def failing_at(segment_id: SegmentId, shelf: Shelf) -> ReadFun:
    """Return a read function that fails for one segment, and reads the others from `shelf`."""

    def answer(broker: Broker, asked: SegmentId, offset: Offset, at_most: Count) -> ReadReply:
        return Failed("away") if asked == segment_id else shelf(broker, asked, offset, at_most)

    return answer


def history(
    front: Frontend, range_id: RangeId, budget: int, read_fun: ReadFun
) -> list[HistoryPage]:
    """Read a range and its ancestors to the end, in pages of at most `budget` records."""
    pages: list[HistoryPage] = []
    cursor: HistoryCursor = START
    while cursor != DONE:
        page = stream_history(front, range_id, cursor, Count(budget), read_fun)
        assert isinstance(page, HistoryPage), page
        pages.append(page)
        cursor = page.cursor
        assert len(pages) < 100
    return pages
