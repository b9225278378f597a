"""Examples for the invariants of Malachi's protocol: arguments that satisfy or violate each one.

An invariant that is too weak passes every search. So a test removes each condition of each
invariant in turn, and requires that some case here notices. This module has the shared values and
the first cases, and its siblings have the rest.

The range `HERE` has the segments `FIRST` and `SECOND`, on the brokers `A` and `B`. A *listing* is a
range's segments, as pairs of an id and metadata: `OPEN` is active from offset 0, `CLOSED` is sealed
with three records, and `NEXT` is active from offset 3.

`SEEN` is an idle frontend's state for that range. Its `counter`, the next offset, is 3. It may
cache an active segment as its `head` (`HEAD` for the first, `LATER` for the second). It *owes a
roll* while it still has to fence a segment (stop its writes) and seal it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from malachi_model.spec.commands import Positions
from malachi_model.spec.laws import placing, producing, ranges, reading, refreshing, rolling
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, InsufficientDomains, NoBrokers, Sealed
from malachi_model.spec.truth import (
    Acknowledged,
    Closing,
    Heard,
    Known,
    Passage,
    Passed,
    Seen,
    Shard,
    Viewed,
    Wish,
)
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    ByteSize,
    Count,
    Cursor,
    Fencing,
    Group,
    Head,
    Millis,
    Offset,
    Origin,
    Page,
    Position,
    Range,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    Sequence,
    Skip,
    Source,
    State,
    Topic,
    TopicName,
    VnodeId,
)

TOPIC = TopicName("t")
HERE, CHILD = RangeId(TOPIC, Sequence(0)), RangeId(TOPIC, Sequence(1))
FIRST, SECOND = SegmentId(HERE, Sequence(0)), SegmentId(HERE, Sequence(1))
A, B, C = Broker("a"), Broker("b"), Broker("c")
OPEN = Segment(HERE, (A, B), Offset(0))
CLOSED = replace(OPEN, state=State.SEALED, length=Count(3), byte_size=ByteSize(30))
NEXT = Segment(HERE, (A, B), Offset(3))
HEAD = Head(FIRST, Offset(0), ByteSize(0), (A, B))
LATER = Head(SECOND, Offset(3), ByteSize(0), (A, B))
ROLL = Roll(HERE, FIRST, A, Offset(0))
SEEN = Seen(Offset(3), None, None, None, None, (), (), is_recovered=True)
NOW = Millis(7)
POSITIONS: Positions = Map({HERE: Cursor(0, Offset(1))})


@dataclass(frozen=True, slots=True)
class Case:
    """Arguments for an invariant, and whether it should hold for them."""

    invariant: Callable[..., bool]
    values: tuple[object, ...]
    broken: str
    """Which condition the arguments violate; empty if the invariant holds."""
    named: Mapping[str, bool] = field(default_factory=dict)

    def holds(self, invariant: Callable[..., bool]) -> bool:
        """Call an invariant, or a weakened version of it, with these arguments."""
        return invariant(*self.values, **self.named)


def cases_of(
    invariant: Callable[..., bool], holds: tuple[object, ...], /, **broken: tuple[object, ...]
) -> Iterator[Case]:
    """Yield one case in which an invariant holds, and one for each named way to violate it."""
    yield Case(invariant, holds, "")
    for what, values in broken.items():
        yield Case(invariant, values, what)


def tell(
    invariant: Callable[..., bool],
    *,
    holds: Iterable[tuple[object, ...]],
    broken: Iterable[tuple[object, ...]],
) -> Iterator[Case]:
    """Yield a case for each tuple of arguments: `holds` satisfy the invariant, `broken` do not."""
    yield from (Case(invariant, values, "") for values in holds)
    yield from (Case(invariant, values, f"broken {index}") for index, values in enumerate(broken))


def record(offset: int, value: bytes = b"v") -> Record:
    """Return a record that is stored at an offset."""
    return Record(None, value, offset=Offset(offset))


def of_placing() -> Iterator[Case]:
    """Cases for a refused placement, which must count the failure domains correctly."""
    wish = Wish((A, B, C), 3, None, Map[Broker, Attributes](), 4, is_hard=True)
    # Arguments: reply, wish
    invariant = placing.a_placement_is_refused_only_where_domains_are_missing
    yield from cases_of(
        invariant,
        (InsufficientDomains(3, 4), wish),
        covered=(InsufficientDomains(2, 4), wish),
        required=(InsufficientDomains(3, 5), wish),
        missing=(InsufficientDomains(3, 3), replace(wish, min_domains=3)),
    )
    yield Case(invariant, (NoBrokers(), wish), "")


def of_producing() -> Iterator[Case]:
    """Cases for acknowledging a batch at the offsets that its primary has reported."""
    heard = Heard(FIRST, (record(3), record(4)), Appended(Offset(4)))
    acknowledged = Acknowledged(FIRST, Offset(3), Offset(4), heard.records)
    # Arguments: heard, acknowledged
    invariant = producing.an_answered_batch_is_acknowledged_where_it_stands
    yield from cases_of(
        invariant,
        (heard, acknowledged),
        first=(heard, replace(acknowledged, first=Offset(2))),
        last=(heard, replace(acknowledged, last=Offset(5))),
        nothing=(heard, None),
        refused=(replace(heard, reply=Sealed(Offset(3))), acknowledged),
    )
    yield Case(invariant, (replace(heard, reply=Sealed(Offset(3))), None), "")


def of_ranges() -> Iterator[Case]:
    """Cases for a range that must keep its keys and its ancestors, and stay retired."""
    block = Range(Position(0), Position(2), 4, State.SEALED, (HERE,))
    before = ((CHILD, block),)
    # Arguments: before, after
    invariant = ranges.a_range_that_was_listed_keeps_its_block
    yield from cases_of(
        invariant,
        (before, before),
        gone=(before, ()),
        start=(before, ((CHILD, replace(block, key_start=Position(1))),)),
        end=(before, ((CHILD, replace(block, key_end=Position(3))),)),
        parents=(before, ((CHILD, replace(block, parents=())),)),
        state=(before, ((CHILD, replace(block, state=State.ACTIVE)),)),
    )
    alive = ((CHILD, replace(block, state=State.ACTIVE)),)
    yield Case(invariant, (alive, alive), "")
    yield Case(invariant, (alive, before), "")


def of_refreshing() -> Iterator[Case]:
    """Cases for what a frontend keeps after a refresh, or when a primary does not answer."""
    writing = replace(SEEN, head=HEAD, listing=((FIRST, OPEN),))
    sealed = replace(SEEN, listing=((FIRST, CLOSED),))
    # Arguments: before, after
    invariant = refreshing.no_sealed_head_survives_a_refresh
    yield from cases_of(
        invariant,
        (writing, writing),
        head=(writing, replace(writing, head=None)),
        counter=(writing, replace(writing, counter=Offset(4))),
        stale=(writing, replace(sealed, head=HEAD)),
        edge=(writing, replace(sealed, counter=Offset(4))),
        new=(SEEN, writing),
    )
    yield Case(invariant, (replace(writing, counter=Offset(5)), sealed), "")
    retired = replace(SEEN, listing=(), is_retired=True)
    yield Case(invariant, (writing, retired), "")
    yield Case(
        invariant, (replace(writing, counter=Offset(5)), replace(sealed, is_retired=True)), ""
    )
    yield Case(invariant, (writing, replace(retired, head=HEAD)), "the head of a retired range")
    yield Case(
        invariant, (writing, replace(retired, counter=Offset(4))), "the counter of a retired range"
    )
    yield Case(invariant, (replace(writing, listing=()), replace(writing, listing=())), "")
    yield Case(invariant, (SEEN, SEEN), "")
    # Arguments: before, after
    invariant = refreshing.a_known_end_survives_a_mute_primary
    unknown = replace(SEEN, is_recovered=False)
    yield from cases_of(
        invariant,
        (SEEN, SEEN),
        recovered=(SEEN, unknown),
        counter=(SEEN, replace(SEEN, counter=Offset(2))),
    )
    yield Case(invariant, (unknown, unknown), "")
    yield Case(invariant, (replace(SEEN, counter=None), unknown), "")
    yield from of_unread()


def of_unread() -> Iterator[Case]:
    """Cases for a vnode that did not answer: the frontend keeps its cached topics and commits."""
    key = (Group("g"), TOPIC)
    shard = Shard(Map({TOPIC: Topic(4)}), Map(), Map(), Map({key: POSITIONS}))
    vnode = VnodeId("v")

    def known(held: Shard) -> Known:
        return Known(Map({vnode: held}), Map(), ())

    read = Viewed(Map(), frozenset({vnode}), ())
    yield from cases_of(
        # Arguments: before, read, after
        refreshing.an_unread_vnode_keeps_what_was_held,
        (known(shard), read, known(shard)),
        topics=(known(shard), read, known(replace(shard, topics=Map()))),
        committed=(known(shard), read, known(replace(shard, committed=Map()))),
    )


def of_rolling() -> Iterator[Case]:
    """Cases for a seal that another frontend has recorded first, and for a fence that was sent."""
    closing = Closing(FIRST, Offset(0), Offset(3), ByteSize(30))
    recorded = ((FIRST, CLOSED),)
    before = replace(SEEN, head=HEAD, counter=Offset(5), listing=((FIRST, OPEN),))
    after = replace(SEEN, listing=recorded)
    # Arguments: recorded, closing, before, after
    invariant = rolling.a_conflict_takes_the_length_on_record
    yield from cases_of(
        invariant,
        (recorded, closing, before, after),
        counter=(recorded, closing, before, replace(after, counter=Offset(5))),
        head=(recorded, closing, before, replace(after, head=HEAD)),
        owed=(recorded, closing, before, replace(after, owed=ROLL)),
    )
    yield Case(invariant, ((), closing, before, before), "")
    yield Case(invariant, (before.listing, closing, before, before), "")
    yield Case(invariant, (recorded, closing, replace(before, listing=recorded), before), "")
    sent = replace(SEEN, owed=replace(ROLL, fence_sent_at=NOW), awaited=Fencing(FIRST, NOW))
    yield from cases_of(
        # Arguments: after, now
        rolling.a_sent_fence_is_marked,
        (sent, NOW),
        owed=(replace(sent, owed=None), NOW),
        marked=(replace(sent, owed=ROLL), NOW),
        awaited=(replace(sent, awaited=None), NOW),
        segment=(replace(sent, awaited=Fencing(SECOND, NOW)), NOW),
    )


def of_reading() -> Iterator[Case]:
    """Cases for skips, the gaps that a page reports: in order, not empty, and really gaps."""
    stored = Passed(0, record(4), is_stored=True, is_in_slice=True, is_known=True)
    gone = Skip(HERE, HERE, Offset(0), Count(2), Origin.START, Source.SELF)
    later = replace(gone, from_offset=Offset(3), offsets=Count(1))

    def page(*skips: Skip) -> tuple[Passage]:
        shown = Page((), Cursor(0, Offset(5)), skips)
        return (Passage((HERE,), "start", Count(9), shown, (stored,)),)

    invariant = reading.a_skip_covers_nothing_that_is_stored
    yield from cases_of(
        invariant,
        page(gone, later),
        order=page(later, gone),
        empty=page(gone, replace(later, offsets=Count(0))),
        covers=page(gone, replace(later, offsets=Count(2))),
    )
    yield Case(invariant, page(replace(gone, from_offset=Offset(5), offsets=None)), "")


CASES = (
    *of_placing(),
    *of_producing(),
    *of_ranges(),
    *of_refreshing(),
    *of_rolling(),
    *of_reading(),
)
