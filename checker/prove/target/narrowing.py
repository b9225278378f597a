"""All that narrows the inputs of the proof. Whatever is not named here takes every value.

`typed.build` refuses to narrow a field that this module does not list with its present type. So a
new field, and a field whose type has grown, is never left at the values that the proof knew.
"""

from collections.abc import Iterator, Mapping
from enum import Flag, auto
from typing import Any, NamedTuple

from malachi_model.checker.support.wording import counted
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target import messages
from malachi_model.reference.target.closing import Closing
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Delivery, Message_co, Start
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.messages import CopyReport, Entry, Handover, Inventory, Status
from malachi_model.reference.target.store import Copy, Lead, Store, Waiter
from malachi_model.reference.target.values import (
    Disk,
    Log,
    Policy,
    RequestId,
    Ring,
    Seal,
    Segment,
    Settings,
    Span,
    Topic,
)
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import CreateTopic, Positions
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Broker,
    ConsumeCursor,
    Page,
    PolicyName,
    Position,
    Range,
    RangeId,
    Record,
    SegmentId,
    State,
    TopicName,
    VnodeId,
)


class Bounds(NamedTuple):
    """The bounds that the user chooses."""

    replicas: int = 3
    segments: int = 3
    """The most segments of a topic that a step sees."""


MOST_ELEMENTS = 2
MOST_SOURCES = 4
QUORUM_SIZES = (1, 2, 3, 4, 5)
"""The numbers of replicas for which the functions that count a majority are proved."""

TYPES = (
    f"A tuple or a set has up to {MOST_ELEMENTS} elements, and a map up to one entry.",
    "An event is about the topic t. Stores, vnodes and coordinators also know a topic u.",
    "There are the vnodes v1 and v2, one group, the policy p, and an undefined vnode and policy.",
    f"No range has a negative number. A cursor's source is from -1 to {MOST_SOURCES}.",
    "A key is None, which falls into the lower half of the keyspace, or one of the upper half.",
    "Only at a Stored may two jobs have one client. At a Fenced, the second closes another head.",
    "Brokers are ranked upward or downward.",
)
"""What narrows each value of a type, wherever it occurs."""

FIELDS: Mapping[str, Mapping[type, Mapping[str, Any]]] = {
    "Only the invariant, or the guarantee of the message, narrows these": {
        Segment: {"id": SegmentId, "start": int, "seal": Seal | None, "moves": int},
        Seal: {"end": int},
        Log: {"start": int, "next_seq": int},
        Span: {"start": int, "records": tuple[Record, ...], "requests": tuple[RequestId, ...]},
        Closing: {"segment": Segment, "ends": Map[Disk, int]},
        Metadata: {
            "segments": Map[SegmentId, vocabulary.Segment],
            "committed": Map[tuple[vocabulary.Group, TopicName], Positions],
            "migrating": frozenset[TopicName],
        },
        Copy: {"span": Span, "size": int, "status": Status, "move": int},
        Lead: {"held": Map[Disk, int]},
        Waiter: {"answer": messages.Stored | messages.Absent},
        Job: {"operation": messages.Operation, "segment": Segment | None, "page": Page | None},
        Page: {"records": tuple[Record, ...], "cursor": ConsumeCursor},
        Entry: {"topic": Topic},
        Vnode: {"disks": Map[Broker, Disk]},
        Handover: {"ring": Ring, "disks": Map[Broker, Disk], "entries": Map[TopicName, Entry]},
        messages.Consume: {"cursor": ConsumeCursor},
        messages.Append: {"records": tuple[Record, ...]},
        messages.Replicate: {"span": Span},
        messages.Holds: {"disk": Disk, "end": int},
        messages.SendTail: {"start": int},
        messages.Tail: {"span": Span},
        messages.Read: {"start": int},
        messages.Served: {"span": Span},
        messages.Fenced: {"disk": Disk},
    },
    "Each kind of message has its own obligation, and comes from anybody": {
        Delivery: {"message": Message_co, "sender": str},
    },
    "The id of a formatted disk is not negative": {Start: {"fresh_id": int}, Store: {"disk": Disk}},
    "Each segment that a step sees lists the brokers b1, b2 and so on, in this order": {
        Segment: {"replicas": tuple[Disk, ...]},
    },
    "There is one spare broker. It shares a zone with b1, and b1 shares a rack with b2": {
        Settings: {
            "first_disks": tuple[Disk, ...],
            "replicas": int,
            "attributes": Map[Broker, vocabulary.Attributes],
        },
        Policy: {"spread_by": str | None},
    },
    "v1 begins alone, and hands t over when v2 joins": {
        Settings: {"tokens": Map[VnodeId, int], "first_ring": Ring},
        Vnode: {
            "name": VnodeId,
            "ring": Ring,
            "entries": Map[TopicName, Entry],
            "handovers": Map[VnodeId, Handover],
        },
    },
    "A topic has four positions. It is missing, new, split, merged, deleted or created again": {
        Topic: {"name": TopicName, "metadata": Metadata, "logs": Map[RangeId, Log]},
        Metadata: {"topics": Map[TopicName, vocabulary.Topic], "ranges": Map[RangeId, Range]},
        vocabulary.Topic: {
            "keyspace_size": int,
            "state": State,
            "next_range_seq": vocabulary.Sequence,
        },
        Range: {
            "key_start": Position,
            "key_end": Position,
            "keyspace_size": int,
            "state": State,
            "parents": tuple[RangeId, ...],
        },
        CreateTopic: {"bits": int},
    },
    "The records of a batch share a key, and a role cannot look into their values": {
        messages.Request: {"operation": messages.Operation},
        messages.Produce: {"records": tuple[Record, ...]},
        Record: {"key": bytes | None, "value": bytes},
    },
    "Of wrong arguments, there are 0 records, 0 bits and the name `.`": {
        messages.Consume: {"max_records": int},
        CreateTopic: {"topic": TopicName},
    },
    "A store has five more copies: two that it leads, and three with one status": {
        Store: {"copies": Map[SegmentId, Copy], "leads": Map[SegmentId, Lead]},
    },
    "A primary holds back up to one earlier answer, or two Stored at a Holds": {
        Lead: {"waiters": tuple[Waiter, ...]}
    },
    "No job has skipped yet. Except at a Tick there is a second, which the event is not about": {
        Frontend: {"jobs": Map[RequestId, Job]},
        Page: {"skips": tuple[vocabulary.Skip, ...]},
    },
    "A vnode remembers up to one result for a topic: Ok, or one refusal": {
        Entry: {"decided": Map[str, tuple[int, messages.Result]]},
    },
    "A coordinator closes one head, and an inventory has up to one copy in most cases": {
        Coordinator: {"closings": Map[SegmentId, Closing]},
        Inventory: {"disk": Disk, "copies": Map[SegmentId, CopyReport]},
    },
    "At a Tick the case says who has reported, and otherwise at most b1 and b2 have": {
        Coordinator: {"inventories": Map[Broker, Inventory]},
    },
    "The cases below narrow these": {
        Log: {"segments": tuple[Segment, ...]},
        Settings: {"policies": Map[PolicyName, Policy]},
        vocabulary.Topic: {"policy": PolicyName | None},
        Policy: {"min_domains": int | None},
        RetentionPolicy: {"max_age_ms": int | None, "max_bytes": int | None},
        Coordinator: {"views": Map[TopicName, Topic]},
        Job: {"given_up": SegmentId | None, "closing": Closing | None},
        CopyReport: {"status": Status, "end": int},
    },
}
"""The fields that are narrowed, with the types for which that was written, by the reason."""


class Varies(Flag):
    """What a case of a costly obligation leaves open."""

    RANGES = auto()
    """Otherwise a topic is new, and not sealed."""
    MERGES = auto()
    JOBS = auto()
    """Otherwise a job has given up no head, and closes none. Only at a Served has it a segment."""
    DECISIONS = auto()
    """Otherwise a vnode remembers no result."""
    POLICIES = auto()
    """Otherwise a topic is bound to no policy."""
    AGE_LIMITS = auto()
    BYTE_LIMITS = auto()
    RACKS = auto()
    SUSPECTS = auto()
    RANKINGS = auto()
    RINGS = auto()
    """Otherwise a node has heard of no further vnode, and v2 does not own t."""


ALL = ~Varies(0)
SHAPES = Varies.RANGES | Varies.MERGES
RETENTION = Varies.AGE_LIMITS | Varies.BYTE_LIMITS
PLACEMENT = Varies.RACKS | Varies.SUSPECTS | Varies.RANKINGS


class Case(NamedTuple):
    """A part of the inputs of an obligation. All combinations would have millions of paths."""

    name: str
    varies: Varies
    segments: int | None
    """The most segments of a topic; None for as many as the bounds allow."""


ANY = Case("any", ALL, None)
NO_VIEW = Case("one inventory and no view", ALL & ~SHAPES, 0)
ANY_COPY = Case("any copy at b1 or the spare", SHAPES, 1)
TWO_COPIES = Case("two copies at b1", Varies.RANGES, 0)
ONE_INVENTORY = Case("one inventory, about the listed segment", Varies.SUSPECTS, 1)
WITH_RACKS = Case("the same with racks", Varies.RACKS, 1)
TWO_INVENTORIES = Case("two inventories, about a sealed segment", Varies(0), 1)
ALL_INVENTORIES = Case("all listed disks report one status and end", RETENTION, 1)
TWO_TOPICS = Case("two topics", Varies.POLICIES | Varies.BYTE_LIMITS, 1)

_ONE_RANGE, _ONE_RING = ALL & ~SHAPES & ~Varies.RINGS, ALL & ~Varies.RINGS
_SIMPLE_JOB = Case("a simple job", _ONE_RING & ~Varies.JOBS & ~Varies.MERGES, 1)
_OF_A_FRONTEND = (Case("one range", _ONE_RANGE, 2), _SIMPLE_JOB, Case("any ranges", _ONE_RING, 0))
_OF_A_VNODE = (Case("one range", _ONE_RANGE, None), Case("any ranges", _ONE_RING, 1))

CASES: Mapping[str, tuple[Case, ...]] = {
    "a coordinator gets Tick": (
        NO_VIEW,
        Case("any ranges", SHAPES | Varies.POLICIES | RETENTION, 1),
        Case("one range", Varies.POLICIES | RETENTION, None),
        Case("two segments in any ranges", Varies.RANGES | Varies.BYTE_LIMITS, 2),
        Case("no inventory", Varies.SUSPECTS | RETENTION, 1),
        *(TWO_TOPICS, TWO_TOPICS._replace(varies=Varies.POLICIES | Varies.AGE_LIMITS), TWO_COPIES),
        *(ALL_INVENTORIES, ANY_COPY, TWO_INVENTORIES, ONE_INVENTORY, WITH_RACKS),
    ),
    "a coordinator gets Fenced": (Case("any ranges", _ONE_RING, 1),),
    "a frontend gets Fenced": (Case("any ranges", _ONE_RING, 1),),
    "a frontend gets Request": _OF_A_FRONTEND,
    "a frontend gets View": _OF_A_FRONTEND,
    "a frontend gets Served": (Case("one range", _ONE_RANGE, 1), _SIMPLE_JOB),
    "a vnode gets OpenSegment": (
        Case("one range", Varies.POLICIES | RETENTION, None),
        Case("any ranges", SHAPES | Varies.POLICIES | RETENTION, 1),
        Case("suspects", Varies.SUSPECTS, 1),
        Case("placement", PLACEMENT | RETENTION, 0),
    ),
    "a vnode gets RecordSeal": _OF_A_VNODE,
    "a vnode gets Operate": (
        Case("earlier results", _ONE_RING & ~Varies.MERGES & ~Varies.POLICIES, 0),
        Case("one range", _ONE_RANGE & ~Varies.DECISIONS, None),
        Case("any ranges", _ONE_RING & ~Varies.DECISIONS, 1),
    ),
    "a vnode gets MoveReplica": _OF_A_VNODE,
    "a vnode gets Expire": _OF_A_VNODE,
}
"""The obligations that are proved case by case. Each other one has the case `ANY`."""

SAMPLED = {
    *("max_age_ms", "max_bytes", "retention", "policy", "policies", "default_policy", "policy_of"),
    *("spread_by", "min_domains", "attributes", "suspects", "ranking", "inventories"),
    *("tokens", "position_of", "key_start", "key_end", "keyspace_size", "bits"),
    *("given_up", "decided", "value", "encoded_size"),
}
"""The names of what has only sample values, or varies only in some cases: see `uniformity`."""

UNTAKEN: Mapping[str, str] = {
    "target.values.Log.edge: `segment.seal is not None` is false": (
        "Only a range without a head is asked for its edge."
    ),
    "target.values.Settings.policy_of: `listed is None` is true": (
        "Nobody asks for the policy of a deleted topic."
    ),
    "target.values.Settings.__post_init__": "It only refuses settings. Its hash is checked.",
}
"""The branches, or whole functions, that no path takes, each with the reason why none needs to."""


def narrowings(bounds: Bounds) -> Iterator[str]:
    """Yield one sentence for each thing that narrows an input."""
    yield from TYPES
    for reason, kinds in FIELDS.items():
        names = (f"{kind.__name__}.{name}" for kind in kinds for name in kinds[kind])
        yield f"{reason}: {', '.join(names)}."
    for obligation, cases in CASES.items():
        yield f"Where {obligation}: {'; '.join(_case_text(case, bounds) for case in cases)}."


def most_segments(case: Case, bounds: Bounds) -> int:
    """Return how many segments a topic may list."""
    return bounds.segments if case.segments is None else min(case.segments, bounds.segments)


def _case_text(case: Case, bounds: Bounds) -> str:
    def words(some: Varies) -> str:
        return ", ".join(str(each.name).lower().replace("_", " ") for each in some)

    fixed, varied = ~case.varies, words(case.varies) or "nothing"
    said = f"all but {words(fixed)}" if len(fixed) < len(case.varies) else varied
    return f"{case.name} (up to {counted(most_segments(case, bounds), 'segment')}; varied: {said})"
