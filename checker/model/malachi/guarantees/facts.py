"""The facts that the cluster reports to the observer: requests, answers, faults, disk contents.

No fact shows a frontend's internal state, such as its offset counters or pending rolls. A plain
string among the facts is a phrase for the reader of a trace.
"""

from collections.abc import Hashable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from malachi_model.spec.commands import CommitOffset
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    Millis,
    Offset,
    Page,
    Placement,
    RangeId,
    Record,
    SegmentId,
    TopicName,
)

Setting = tuple[TopicName, str]
"""Identifies a value that clients can set and look up: a topic, and the value's name.

The name is `keys` for the size of the keyspace, or `policy`. For the position of group g in range
r1, it is `g in r1`.
"""


@dataclass(frozen=True, slots=True)
class Acting:
    """Tells the observer that the following facts of this step happen at the given frontend."""

    frontend: str


# Faults and time


@dataclass(frozen=True, slots=True)
class Faulted:
    """A fault, such as a loss, has hit a message in this step."""


@dataclass(frozen=True, slots=True)
class Disturbed:
    """A fault has a lasting effect, such as a broker that is down or an unanswered command."""


@dataclass(frozen=True, slots=True)
class ClockJumped:
    """A frontend's clock is now ahead of the true time by `skew`, or behind it."""

    skew: int


@dataclass(frozen=True, slots=True)
class TimePassed:
    """The clock has advanced by `step`. `window` is the timeout for a fence's answer."""

    step: Millis
    window: Millis


class Waiting(NamedTuple):
    """A produce that waits for the answer to its frontend's fence of a segment."""

    frontend: str
    segment_id: SegmentId
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class StillHeld:
    """The produces that still wait for a fence, after the time `step` has passed."""

    held: tuple[Waiting, ...]
    step: Millis
    window: Millis


@dataclass(frozen=True, slots=True)
class Settled:
    """The cluster has settled: every frontend had time to send its fences and to refresh."""

    now: Millis


@dataclass(frozen=True, slots=True)
class LivenessRequired:
    """The faults have ended and the background jobs have had their rounds: every excuse ends."""

    ranges: frozenset[RangeId]
    """All ranges that exist."""
    now: Millis


@dataclass(frozen=True, slots=True)
class Began:
    """A range begins at this offset: no record of this run was ever below it."""

    range_id: RangeId
    offset: Offset


# Produces


@dataclass(frozen=True, slots=True)
class Requested:
    """A client asks a frontend to produce (append) records."""

    topic: TopicName
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Sent:
    """The frontend has sent records to a segment, so they count towards its size."""

    segment_id: SegmentId
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Aimed:
    """The frontend has chosen a segment for a batch."""

    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class TurnedAway:
    """The frontend learns that a segment, which is already sealed, has refused its batch."""

    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class Stored:
    """A primary has stored records."""

    segment_id: SegmentId
    records: tuple[Record, ...]
    """The stored records, with their offsets."""
    now: Millis
    is_closing: bool
    """Whether a copy is fenced, so that the segment's age stays fixed."""
    is_duplicate: bool = False
    """Whether the network delivered the batch a second time."""
    is_wiping: bool = False
    """Whether the segment's topic is deleted, its name unused, and its wipe still under way."""


@dataclass(frozen=True, slots=True)
class Acknowledged:
    """The client is told that its records are stored."""

    records: tuple[Record, ...]
    placements: tuple[Placement, ...]
    closed_at: Offset | None
    """Where the first record's segment ends, if it is already fenced."""


@dataclass(frozen=True, slots=True)
class Refused:
    """The client is told that its produce failed."""

    records: tuple[Record, ...]
    error: str
    is_overlapped: bool = False
    """Whether another act came between its steps: a restart, a second fence, a change of leader."""
    topic: TopicName | None = None
    """The topic for which the frontend found no place for a new segment, if that is the error."""
    circle: tuple[str, ...] = ()
    """The frontends that redirect the client to each other, if that is the error."""
    sent_to: TopicName | None = None
    """The topic of the produce."""


class Copies(NamedTuple):
    """How many of the replicas that the control plane lists for a segment hold one record."""

    held: int
    listed: int
    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class OnDisks:
    """The copies of each record that lies inside a listed segment, by its value."""

    copies: Map[bytes, Copies]


# Other requests


@dataclass(frozen=True, slots=True)
class Responded:
    """A client gets the answer to a request other than a produce."""

    what: str
    error: str
    is_overlapped: bool = False
    """Whether other acts may have come between its steps."""
    topic: TopicName | None = None
    """The topic of the request's command, if it got as far as to send one."""


@dataclass(frozen=True, slots=True)
class Set:
    """A request may have changed settings: a topic's keyspace or policy, or a group's position."""

    values: tuple[tuple[Setting, Hashable], ...]
    is_confirmed: bool


@dataclass(frozen=True, slots=True)
class CommitLanded:
    """[REP-12] A commit that nobody waits for has taken effect, where positions can only rise."""

    values: tuple[tuple[Setting, Hashable], ...]


@dataclass(frozen=True, slots=True)
class Shown:
    """A frontend has answered a lookup of keyspaces, policies and group positions."""

    values: tuple[tuple[Setting, Hashable], ...]


@dataclass(frozen=True, slots=True)
class Pruned:
    """Lists the split or merged ranges in which a group still has positions after a commit."""

    left: frozenset[RangeId]


@dataclass(frozen=True, slots=True)
class Counted:
    """A frontend reports how many segments are placed on too few racks."""

    thin: Map[TopicName, int]
    placed: tuple[tuple[TopicName, tuple[Broker, ...]], ...]
    """Where each segment really is: its topic, and the brokers of its replicas."""


@dataclass(frozen=True, slots=True)
class Informed:
    """A frontend learns which brokers exist, or which racks they are in."""

    brokers: tuple[Broker, ...] | None = None
    racks: Map[Broker, Attributes] | None = None


# The control plane


@dataclass(frozen=True, slots=True)
class Changed:
    """Topics, ranges or segments changed at the control plane."""

    is_known: bool
    """Whether the frontend that runs this step made the change, and so knows of it."""


@dataclass(frozen=True, slots=True)
class Opened:
    """A new segment is registered at the control plane."""

    segment_id: SegmentId
    now: Millis
    replica_set: tuple[Broker, ...] | None
    """Its replicas; None if the command is late, so that its sender's knowledge has changed."""


@dataclass(frozen=True, slots=True)
class MoveAsked:
    """An operator has asked for other replicas of a segment, and may get them."""

    segment_id: SegmentId
    dropped: int
    """How many of the present replicas the request leaves out."""


@dataclass(frozen=True, slots=True)
class RemovalAsked:
    """An operator has asked to remove a segment that holds these records."""

    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class DeletionAsked:
    """An operator has asked to delete a topic, which exists at this moment."""

    topic: TopicName


@dataclass(frozen=True, slots=True)
class Expired:
    """The control plane has removed a segment, whoever asked for it.

    `records` are the records that the segment held below its sealed end.
    """

    segment_id: SegmentId
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class TopicDeleted:
    """The control plane has deleted a topic, whoever asked for it."""

    topic: TopicName


# Fences


@dataclass(frozen=True, slots=True)
class Swept:
    """A frontend is asked to roll a topic's segments that were opened at or before `opened_by`."""

    topic: TopicName
    opened_by: Millis


@dataclass(frozen=True, slots=True)
class FenceSent:
    """The frontend sends a fence to the primary of a segment that it rolls."""

    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class FailoverBegan:
    """A coordinator is about to fence a copy."""

    is_failing: bool
    """Whether the primary is presumed dead, or a copy is damaged or fenced."""


@dataclass(frozen=True, slots=True)
class Fenced:
    """A fence closes a copy of a segment; `who` is the frontend or coordinator that sent it."""

    who: str
    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class FenceEnded:
    """A fence sent by `who` is finished: its answer was recorded, or it never reached a copy."""

    who: str
    segment_id: SegmentId
    is_recorded: bool = True
    is_given_up: bool = False
    """Whether the sender hears that the fence failed, and so no longer holds produces for it."""


# Refreshes and recoveries. A number tells apart those that are under way at one frontend.


@dataclass(frozen=True, slots=True)
class ReadBegan:
    """The frontend begins a read of the control plane."""

    number: int
    unread: frozenset[TopicName] | None
    """The topics whose vnodes (control plane shards) did not answer; None if all answered."""


@dataclass(frozen=True, slots=True)
class ReadEnded:
    """The frontend replaces its view with a read of the control plane, or discards the read."""

    number: int
    is_installed: bool


@dataclass(frozen=True, slots=True)
class RecoveryBegan:
    """The frontend begins a recovery: it asks the primaries where its ranges end."""

    number: int


@dataclass(frozen=True, slots=True)
class RecoveryEnded:
    """The frontend gets the primaries' answers on where its ranges end, finishing a recovery."""

    number: int
    answered: frozenset[RangeId]
    mute: frozenset[RangeId]
    """The ranges whose primary did not answer."""
    unconfirmed: frozenset[RangeId]
    """The ranges in which a replica was silent, and no majority answered with the primary's end."""


@dataclass(frozen=True, slots=True)
class RecoveryDiscarded:
    """The frontend discards the answers of a recovery."""

    number: int


@dataclass(frozen=True, slots=True)
class Restarted:
    """The frontend has restarted: it loses its memory, and reads the control plane."""

    unfenced: frozenset[SegmentId]
    """The active segments that no fence has reached.

    If the frontend was about to fence one of them, the restart makes it forget that.
    """


# Consumers


@dataclass(frozen=True, slots=True)
class Pages:
    """The pages, and any error, that a consumer gets when it reads one range."""

    range_id: RangeId
    positions: range
    sources: tuple[RangeId, ...]
    """The ranges that the pages may read: the range itself, and its ancestors with segments."""
    asked: Hashable
    """The cursor of the first request."""
    pages: tuple[Page, ...]
    error: str
    is_endless: bool
    is_elsewhere: bool = False
    """Whether the consumer is sent to another node for this range."""


@dataclass(frozen=True, slots=True)
class Consuming:
    """A consumer reads the ranges that are active in the frontend's view."""

    consumer: str
    """The consumer's name; empty for a one-off consumer that reads from the start."""
    topic: TopicName
    ranges: tuple[Pages, ...]
    budget: int
    is_once: bool = False
    """Whether the consumer asks for only one page of each range."""
    has_skips: bool = True
    has_ancestors: bool = True
    is_judged: bool = True
    """Whether to check the consumer's records now. If False, a later read checks them."""
    unlisted: frozenset[RangeId] = frozenset()
    """The ranges that were read, and that the control plane no longer lists."""


@dataclass(frozen=True, slots=True)
class RedirectedForEver:
    """The frontends in `circle` redirect a range's consumer to each other, so none serves it."""

    range_id: RangeId
    circle: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Fetched:
    """A client reads at one offset. No invariant checks this fact."""

    range_id: RangeId
    offset: Offset
    records: tuple[Record, ...]


# Coordinators


@dataclass(frozen=True, slots=True)
class Healed:
    """The coordinator has tried to heal a segment that lost a replica.

    `holders` are the segment's replicas that are up afterwards. There have to be `wanted` of them,
    if so many brokers are `live`.
    """

    segment_id: SegmentId
    holders: tuple[Broker, ...]
    live: tuple[Broker, ...]
    wanted: int


@dataclass(frozen=True, slots=True)
class Retaining:
    """Retention has been asked to apply these limits, and has chosen the segments to remove."""

    max_age: int | None
    max_bytes: int | None
    now: Millis
    """The true time, whatever the coordinator's clock says."""
    chosen: frozenset[SegmentId]
    stored: tuple[tuple[SegmentId, tuple[Record, ...]], ...]
    """The records of each segment that has some on a disk."""
    is_removing: bool
    """Whether it removes what it has chosen, or only looks."""
    is_overlapped: bool
    """Whether orders to delete copies may still be under way."""


@dataclass(frozen=True, slots=True)
class BugTriggered:
    """The run has just triggered the named bug, a known flaw of the documented protocol."""

    name: str
    topic: TopicName
    unless_heard: RangeId | None = None
    """The bug stays closed if an answer has told the frontend where this range ends."""


@dataclass(frozen=True, slots=True)
class Checked:
    """The cluster has checked the invariant of a repair, whose precondition was met."""

    invariant: str
    holds: bool


Fact = object
"""One report to the observer: a fact of this module, an answer, or a phrase for the trace."""


def settings_of(commit: CommitOffset) -> dict[Setting, Hashable]:
    """Return the positions of a commit, as the settings that it changes."""
    return {
        (commit.topic, f"{commit.group} in r{range_id.seq}"): position
        for range_id, position in sorted(commit.positions.items())
    }


def size_of(records: tuple[Record, ...]) -> int:
    """Return the encoded size of records in bytes (PRD-1), computed without the reference."""
    # A record has 39 bytes of fixed overhead, and each header has 8.
    return sum(
        39 + len(each.key or b"") + len(each.value) + sum(8 + len(k + v) for k, v in each.headers)
        for each in records
    )


def repair_verdicts(facts: Iterable[Fact]) -> tuple[frozenset[str], frozenset[str]]:
    """Return the names of the repair invariants that a step broke, and of all that it checked."""
    found = [each for each in facts if type(each) is Checked]
    broken = frozenset(each.invariant for each in found if not each.holds)
    return broken, frozenset(each.invariant for each in found)
