"""Collects what all nodes log about one segment, and finds the lost records that this shows.

For example, a frontend acknowledges offset 7 in a segment, and the control plane seals that segment
at 5. No reader can get offset 7 any more, so the loss is *permanent*. If instead the segment's
registration was refused, the loss is *provisional*, because a later registration may succeed.

`margin` is the most by which two nodes' clocks differ. A *page* is the reply to a consumer's read.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import product
from math import inf
from typing import NamedTuple

from malachi_model.extensions.observe.logs.formats.log_format import EventPlace, LogHeader
from malachi_model.spec.vocabulary import RangeId, VnodeId


class LoggedOffset(NamedTuple):
    """An offset, with the event that shows it."""

    offset: int
    place: EventPlace


class ConfirmedAppend(NamedTuple):
    """A batch that a store appended and a frontend acknowledged, with its last offset."""

    appended: EventPlace
    last: int
    acknowledged: EventPlace


class Loss(NamedTuple):
    """An acknowledged offset that no reader can get, with the reason and the causing event."""

    offset: int
    acknowledged: EventPlace
    why: str
    cause: EventPlace


class Omission(NamedTuple):
    """Consecutive offsets of a range that a page passes unread, or says to be empty."""

    page: EventPlace
    until: float
    header: LogHeader
    range_id: RangeId
    start: float
    stop: float
    is_passed: bool
    """Whether a consumer's cursor moves past the offsets, so that no later page delivers them."""
    is_certain: bool
    """Whether every record at these offsets is known to belong to the page's stream."""

    def covers(self, offset: int) -> bool:
        """Return whether an offset is among the omitted ones."""
        return self.start <= offset < self.stop

    def may_follow(self, event: EventPlace | None, margin: float) -> bool:
        """Return whether the page may have ended after an event, if clocks differ by `margin`."""
        return event is not None and event.time <= self.until + margin


class Omitted(NamedTuple):
    """An acknowledged offset that a page omits."""

    offset: int
    acknowledged: EventPlace
    omission: Omission


class OffsetSpan(NamedTuple):
    """The offsets from the lowest to the highest of some batches, with the latest append."""

    start: int
    end: int
    place: EventPlace


def widen_span(spans: dict[str, OffsetSpan], new: OffsetSpan) -> None:
    """Widen a store's entry in `spans` to cover `new`, a span of offsets that the store logged."""
    old = spans.get(new.place.node, new)
    spans[new.place.node] = OffsetSpan(min(old.start, new.start), max(old.end, new.end), new.place)


@dataclass(slots=True)
class LoggedBatch:
    """The logged appends and acknowledgements of one batch, identified by its last offset."""

    appended: EventPlace | None = None
    count: int = 1
    again: EventPlace | None = None
    """The append of a second batch that ends at the same offset, if any."""
    acknowledged: EventPlace | None = None
    latest: float = -inf
    """The time of the batch's latest acknowledgement."""


@dataclass(slots=True)
class SegmentFacts:
    """Everything that the event log shows about the segment with one id."""

    latest: float = -inf
    """The time of the latest event that names the segment."""
    opened: float = inf
    """When the segment was first registered successfully in the control plane."""
    starts: set[int] = field(default_factory=set)
    """The start offsets with which frontends tried to register the segment.

    Refused attempts count too, because such a frontend may go on using its own start offset.
    """
    replicas: set[str] = field(default_factory=set)
    """All brokers that were ever named as replicas of the segment."""
    listed: tuple[str, ...] = ()
    """The segment's replicas according to the control plane."""
    latches: dict[tuple[int, str], EventPlace] = field(default_factory=dict)
    """The first event in which a store's fenced copy reported an end offset.

    The key is the pair (end offset, store).
    """
    stored: LoggedOffset | None = None
    """The highest end offset that an append reached, with its event."""
    is_rising: bool = True
    """Whether all appends to the segment went to one store, with ever higher end offsets."""
    ends: dict[str, int] = field(default_factory=dict)
    """The last known end offset of each store's copy."""
    dropped: dict[str, EventPlace] = field(default_factory=dict)
    """The stores whose last action was to drop their copy of the segment, with that event."""
    in_flight: dict[str, Counter[int]] = field(default_factory=dict)
    """For each frontend, the sizes of the batches that it has planned and not yet acknowledged."""
    lowest: LoggedOffset | None = None
    """The lowest acknowledged offset in the segment, with its event."""
    acknowledged: LoggedOffset | None = None
    """The highest acknowledged end offset, with its event."""
    begun: LoggedOffset | None = None
    """The lowest start offset of any acknowledged append, with its event."""
    overwritten: Loss | None = None
    """The lost record at the first offset that was acknowledged for two different batches."""
    newest: ConfirmedAppend | None = None
    """The latest append that was acknowledged."""
    rewound: Loss | None = None
    """The first loss caused by a store that wrote a batch over acknowledged offsets."""
    read: tuple[LoggedOffset, LoggedOffset] | None = None
    """The lowest and the highest offset that a consumer's page has read."""
    unanswered: LoggedOffset | None = None
    """The first offset at which the primary answered `eof` though it should hold a record."""
    omitted: dict[bool, Omitted] = field(default_factory=dict)
    """The first page that omits a record, by whether it certainly had to deliver it if stored."""
    appended: dict[str, OffsetSpan] = field(default_factory=dict)
    """The batches that each store accepted."""
    confirmed: dict[str, OffsetSpan] = field(default_factory=dict)
    """The batches that each store accepted, and that were then acknowledged."""
    rewritten: EventPlace | None = None
    """The first read from a store that had accepted a batch after the segment was sealed."""
    doubled: LoggedOffset | None = None
    """An acknowledged offset at which two batches were stored, with the second append.

    The log does not show which of the two was acknowledged.
    """
    vnode: VnodeId | None = None
    """The vnode (shard of the control plane) whose log holds the segment's commands."""
    registered: LoggedOffset | None = None
    """The segment's start offset in the control plane, with the registering event."""
    refused: EventPlace | None = None
    """The first command whose registration of the segment was refused."""
    sealed: LoggedOffset | None = None
    """The end offset at which the segment is sealed, with the sealing event."""
    deleted: EventPlace | None = None
    is_reused: bool = False
    """Whether several segments may have had this id, so that their facts may be mixed up."""
    is_told: bool = False
    """Whether a loss in the segment has already been reported."""


def permanent_losses(facts: SegmentFacts, margin: float) -> Iterator[Loss]:
    """[ROL-35] Yield the losses of acknowledged records that no later event can undo.

    Two events count as ordered only if their times differ by more than `margin`.
    """
    if not facts.acknowledged or not facts.lowest or not facts.registered:
        return
    (end, place), (start, registration) = facts.acknowledged, facts.registered
    if facts.sealed and facts.sealed.offset < end:
        yield Loss(end - 1, place, f"which is sealed at {facts.sealed.offset}", facts.sealed.place)
    if facts.lowest.offset < start:
        yield Loss(*facts.lowest, f"which starts at {start}", registration)
    newest = facts.newest
    if facts.sealed and newest and facts.sealed.place.time + margin < newest.appended.time:
        why = "which was sealed before that batch came"
        yield Loss(newest.last, newest.acknowledged, why, facts.sealed.place)
    if facts.overwritten:
        yield facts.overwritten
    # A store that goes back counts only before the seal. Later, its copy may have been replaced or
    # have expired.
    rewound = facts.rewound
    closed = facts.sealed.place if facts.sealed else facts.deleted
    was_active = rewound and (not closed or rewound.cause.time + margin < closed.time)
    if rewound and was_active and rewound.cause.node in facts.listed:
        yield rewound


def signs_of_loss(facts: SegmentFacts, margin: float) -> Iterator[tuple[EventPlace, str]]:
    """Yield each event that suggests, but does not prove, a lost record, with a description."""
    expiry = facts.deleted.time - margin if facts.deleted else inf
    if facts.unanswered and facts.unanswered.place.time < expiry:
        offset, place = facts.unanswered
        yield place, f"its primary answers eof for offset {offset}"
    if facts.doubled:
        offset, place = facts.doubled
        yield place, f"two batches are stored at acknowledged offset {offset}"
    yield from conflicting_appends(facts)
    if facts.rewritten:
        yield facts.rewritten, "a page is read from a store that took batches behind the seal"
    start = facts.registered.offset if facts.registered else -inf
    if facts.begun and facts.begun.offset < start:
        offset, place = facts.begun
        yield place, f"a batch is stored from {offset}, below the start {start}"
    for offset, place in facts.read or ():
        if offset < start:
            yield place, f"offset {offset} is read, below the start {start}"
        elif facts.sealed and facts.sealed.offset <= offset:
            yield place, f"offset {offset} is read, and the seal is at {facts.sealed.offset}"
        elif facts.refused and not facts.registered:
            yield place, f"offset {offset} is read, and the registration was refused"


def conflicting_appends(facts: SegmentFacts) -> Iterator[tuple[EventPlace, str]]:
    """Yield (event, message) where a non-primary acknowledged offsets that another store took."""
    for (store, own), (other, span) in product(facts.confirmed.items(), facts.appended.items()):
        is_shared = store != other and max(own.start, span.start) < min(own.end, span.end)
        if is_shared and facts.listed and store != facts.listed[0]:
            yield own.place, f"{store} is not the primary, and {other} took the same offsets"


def provisional_losses(facts: SegmentFacts) -> Iterator[Loss]:
    """[ROL-35] Yield the losses that a later registration, copy or deletion could still undo."""
    if not facts.acknowledged or facts.deleted:
        return
    end, place = facts.acknowledged
    if facts.refused and not facts.registered:
        yield Loss(end - 1, place, "whose registration was refused", facts.refused)
    # A store also logs `drop` when it truncates a copy that reached above the sealed end.
    edge = facts.sealed.offset if facts.sealed else inf
    removed = {node: at for node, at in facts.dropped.items() if facts.ends.get(node, inf) <= edge}
    if facts.listed and removed.keys() >= set(facts.listed):
        last = max(removed[each] for each in facts.listed)
        yield Loss(end - 1, place, "whose listed replicas have all dropped it", last)
