"""What all nodes together say of one segment, and which acknowledged records that shows lost."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from malachi_model.checker.judge.logs.events import Place
from malachi_model.spec.vocabulary import VnodeId


class Loss(NamedTuple):
    """An acknowledged offset that no reader gets."""

    offset: int
    acknowledged: Place
    why: str
    cause: Place


@dataclass(slots=True)
class Batch:
    """The events that name one offset of a segment as the last of a batch."""

    appended: Place | None = None
    count: int = 1
    again: Place | None = None
    """The append of another batch."""
    acknowledged: Place | None = None
    latest: float = -inf
    """When it was last acknowledged."""


@dataclass(slots=True)
class Facts:
    """What the log says of one segment id."""

    latest: float = -inf
    opened: float = inf
    """When a registration first succeeded."""
    starts: set[int] = field(default_factory=set)
    """The starts that frontends asked for. One whose request was refused may believe it."""
    replicas: set[str] = field(default_factory=set)
    """All brokers that were ever named as its replicas."""
    listed: tuple[str, ...] = ()
    """Its replicas in the control plane."""
    latches: dict[tuple[int, str], Place] = field(default_factory=dict)
    """By end and store: the first answer of a fenced copy."""
    stored: tuple[int, Place] | None = None
    """The highest end that an append reached."""
    is_rising: bool = True
    """Whether one store took all appends, and each ended above the one before."""
    ends: dict[str, int] = field(default_factory=dict)
    """Where the copy of each store was last seen to end."""
    dropped: dict[str, Place] = field(default_factory=dict)
    """The stores whose last event is a `drop`."""
    lowest: tuple[int, Place] | None = None
    """The lowest offset that was acknowledged."""
    acknowledged: tuple[int, Place] | None = None
    """The highest end that was acknowledged."""
    begun: tuple[int, Place] | None = None
    """The lowest offset of an append that ends at an acknowledged offset."""
    overwritten: Loss | None = None
    """The first offset that was acknowledged twice."""
    newest: tuple[Place, int, Place] | None = None
    """The latest append that was acknowledged, its last offset, and the acknowledgement."""
    rewound: Loss | None = None
    """The first time that a store took a batch below what it had acknowledged."""
    read: tuple[tuple[int, Place], tuple[int, Place]] | None = None
    """The lowest and the highest offset that a consumer's page has read."""
    unanswered: tuple[int, Place] | None = None
    """The first offset for which the primary answered `eof` though it should hold a record."""
    appended: dict[str, Place] = field(default_factory=dict)
    """The last batch that each store took."""
    rewritten: Place | None = None
    """A page that was read from a store which took a batch behind the seal."""
    doubled: tuple[int, Place] | None = None
    """An offset at which a second batch was stored, which may be the acknowledged one."""
    vnode: VnodeId | None = None
    """Whose replicated log has its commands."""
    registered: tuple[int, Place] | None = None
    """Its start in the control plane."""
    refused: Place | None = None
    sealed: tuple[int, Place] | None = None
    """Its edge."""
    deleted: Place | None = None
    is_reused: bool = False
    """Whether the id may stand for another segment than the one that was seen to be registered."""
    is_told: bool = False
    """Whether a loss in it has been reported."""


def lasting_losses(facts: Facts, margin: float) -> Iterator[Loss]:
    """[ROL-35] The losses that nothing repairs. Times that differ by the margin have an order."""
    if not facts.acknowledged or not facts.lowest or not facts.registered:
        return
    (end, place), (start, registration) = facts.acknowledged, facts.registered
    if facts.sealed and facts.sealed[0] < end:
        yield Loss(end - 1, place, f"which is sealed at {facts.sealed[0]}", facts.sealed[1])
    if facts.lowest[0] < start:
        yield Loss(*facts.lowest, f"which starts at {start}", registration)
    if facts.sealed and facts.newest and facts.sealed[1].time + margin < facts.newest[0].time:
        yield Loss(*facts.newest[1:], "which was sealed before that batch came", facts.sealed[1])
    if facts.overwritten:
        yield facts.overwritten
    # Behind the seal, a replica may have been replaced or have expired.
    back, closed = facts.rewound, facts.sealed[1] if facts.sealed else facts.deleted
    is_open = back and (not closed or back.cause.time + margin < closed.time)
    if back and is_open and back.cause.node in facts.listed:
        yield back


def signs_of_loss(facts: Facts, margin: float) -> Iterator[tuple[Place, str]]:
    """What may have cost consumers a record, and has a harmless explanation too."""
    expiry = facts.deleted.time - margin if facts.deleted else inf
    if facts.unanswered and facts.unanswered[1].time < expiry:
        yield facts.unanswered[1], f"its primary answers eof for offset {facts.unanswered[0]}"
    if facts.doubled:
        yield facts.doubled[1], f"two batches are stored at acknowledged offset {facts.doubled[0]}"
    if facts.rewritten:
        yield facts.rewritten, "a page is read from a store that took batches behind the seal"
    start = facts.registered[0] if facts.registered else -inf
    if facts.begun and facts.begun[0] < start:
        yield facts.begun[1], f"a batch is stored from {facts.begun[0]}, below the start {start}"
    for offset, place in facts.read or ():
        if offset < start:
            yield place, f"offset {offset} is read, below the start {start}"
        elif facts.sealed and facts.sealed[0] <= offset:
            yield place, f"offset {offset} is read, and the seal is at {facts.sealed[0]}"
        elif facts.refused and not facts.registered:
            yield place, f"offset {offset} is read, and the registration was refused"


def open_losses(facts: Facts) -> Iterator[Loss]:
    """[ROL-35] The losses that a later registration, copy or deletion would take back."""
    if not facts.acknowledged or facts.deleted:
        return
    end, place = facts.acknowledged
    if facts.refused and not facts.registered:
        yield Loss(end - 1, place, "whose registration was refused", facts.refused)
    # A copy that reached above the edge may only have been cut.
    edge = facts.sealed[0] if facts.sealed else inf
    removed = {node: at for node, at in facts.dropped.items() if facts.ends.get(node, inf) <= edge}
    if facts.listed and removed.keys() >= set(facts.listed):
        last = max(removed[each] for each in facts.listed)
        yield Loss(end - 1, place, "whose listed replicas have all dropped it", last)
