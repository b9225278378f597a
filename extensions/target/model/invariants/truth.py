"""What the invariants read: every disk, all that was ever written and recorded, and every request.

No node knows this much, so the class that holds it is called `Truth`. These terms are used:

- A `Listing` is one version of a topic's metadata. A segment is *listed* while the latest version
  has it, which is from its opening until it expires.
- A range's `Log` has its listed segments. The log's `head` is the active segment, if there is one,
  and its `edge` is the offset at which the sealed segments end.
- The *sources* of a range are its ancestors, oldest first, and then the range itself. A consumer
  reads them in that order, so its cursor is an index into the sources, and an offset.
- A frontend divides a batch whose keys belong to several ranges into *parts*. The part of p1's
  batch for range 2 has a request id with the client name `p1#2`.

For example, t/r0 is sealed at offset 5 and split into t/r1 and t/r2. The sources of t/r1 are then
t/r0 and t/r1, and the cursor (0, 3) points to offset 3 of t/r0.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from malachi_model.checker.model.common.refused_reads import refusing_unset_fields
from malachi_model.extensions.target.model.invariants.terms import CURRENT, Terms
from malachi_model.extensions.target.model.simulator.actions import Ask, Interruption
from malachi_model.extensions.target.model.simulator.new_requests import is_new
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.placing import domains_covered
from malachi_model.reference.target.messages import (
    AddBroker,
    AddVnode,
    BrokerChange,
    CheckHealth,
    Commit,
    Consume,
    Describe,
    Entry,
    Forward,
    GetCommitted,
    Message,
    Operate,
    Operation,
    Parts,
    Produce,
    Result,
    RetireBroker,
    Roll,
    Status,
)
from malachi_model.reference.target.store import Copy, Store
from malachi_model.reference.target.values import (
    PART_MARK,
    Disk,
    Log,
    Membership,
    Policy,
    RequestId,
    Segment,
    Settings,
    Span,
    Topic,
)
from malachi_model.reference.vnodes import topic_of
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Ok
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Cursor,
    Group,
    Offset,
    Page,
    Placement,
    Range,
    RangeId,
    Record,
    SegmentId,
    TopicName,
    VnodeId,
)

Copies = frozenset[tuple[Disk, SegmentId]]
"""Some copies, each named by its disk and its segment."""


class Violation(NamedTuple):
    """An invariant that does not hold, and the harm in words."""

    invariant: str
    harm: str


@dataclass(frozen=True, slots=True)
class Listing:  # noqa: PLW1641 - `dataclass` adds the hash
    """One version of a topic's metadata."""

    topic: Topic
    positions: Map[tuple[Group, RangeId], Cursor] = Map()
    expired: tuple[Segment, ...] = ()
    """The segments that have been removed from the metadata so far."""
    cause: Message | None = None
    """The message that led to this state. A search keeps it only for a command or a commit."""
    now: int = 0
    """The vnode's clock at that step."""
    latest_clock: int | None = None
    """`Truth.latest_clock` at that step. A search does not keep it."""
    request: RequestId | None = None
    """The client's request that the vnode decided in that step, such as a command or a commit."""

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Listing):
            return NotImplemented
        # Most listings can be told apart without the fields that a search may have left out.
        return self is other or (
            (self.topic, self.positions) == (other.topic, other.positions)
            and _REST_OF_LISTING(self) == _REST_OF_LISTING(other)
        )

    if not TYPE_CHECKING:  # A type checker would accept every misspelt field.
        __getattr__ = refusing_unset_fields(
            "a search does not keep this listing's `{}`: compare the listing with the one before"
        )


@dataclass(frozen=True, slots=True)
class Call:  # noqa: PLW1641 - `dataclass` adds the hash
    """A client's request, with some facts about the cluster at the time when it was sent."""

    request: RequestId
    operation: Operation
    since: int
    """The version at that time of what the request concerns: a topic, or the list of brokers."""
    promised: Map[RangeId, int]
    """`Truth.promised` at that time."""
    result: Result | None = None
    until: int | None = None
    """The version of the topic's metadata when the frontend responded."""
    retry_of: RequestId | None = None
    """If the client has sent it of its own accord, the first request for the same operation."""
    ask: Ask | None = None
    """The action that sent it, unless the client has simply passed an operation on."""

    @property
    def first(self) -> RequestId:
        """The id of the first attempt, which is the same for all of a client's retries."""
        return self.retry_of or self.request

    @property
    def wanted(self) -> Operation:
        """What the application wanted, whereas `operation` is what its client has sent."""
        return self.operation if self.ask is None else self.ask.operation

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Call):
            return NotImplemented
        # Two requests can be told apart without the fields that a search may have left out.
        return self is other or (
            self.request == other.request and _REST_OF_CALL(self) == _REST_OF_CALL(other)
        )

    if not TYPE_CHECKING:
        __getattr__ = refusing_unset_fields(
            "a call's `{}` is forgotten after its answer: read it from the argument of an"
            " invariant with the parameters (truth, call)"
        )


@dataclass(frozen=True, slots=True, eq=False)
class ApplicationCall(Call):
    """What an application wanted, with the result that its client hands it."""

    requests: tuple[RequestId, ...] = ()
    """All that the client has sent for it. The last one is `request`."""
    after: Interruption | None = None
    """How the last request has ended, if not with its reply."""


def requests_of(call: Call) -> tuple[RequestId, ...]:
    """Return the requests whose effects a call's result speaks for."""
    return call.requests if isinstance(call, ApplicationCall) else (call.request,)


class StoredRecord(NamedTuple):
    """A record in the log."""

    range_id: RangeId
    offset: int
    record: Record
    request: RequestId
    """The client's request under whose id it is stored."""


def _fields_except(kind: type, *names: str) -> Callable[[object], object]:
    """Return a function that reads all fields of a dataclass but the named ones."""
    return attrgetter(*(field.name for field in fields(kind) if field.name not in names))


EMPTY_LOG = Log()
_REST_OF_LISTING = _fields_except(Listing, "topic", "positions")
_REST_OF_CALL = _fields_except(Call, "request")


@dataclass(slots=True)
class Truth:
    """The state of the whole cluster, which invariants can inspect but no node can see.

    In a search, invariants about segments cannot read `calls`, and the others cannot read `stores`.
    """

    settings: Settings
    stores: Mapping[Broker, Store]
    listings: Mapping[TopicName, Sequence[Listing]]
    """All versions of the metadata under each topic name, oldest first. See `history`."""
    written: Mapping[SegmentId, Span]
    """The records that were first stored at each offset of a segment, even if they are gone."""
    calls: Mapping[RequestId, Call]
    promised: Map[RangeId, int] = Map()
    """For each range, the offset after the last record that was acknowledged or consumed."""
    joined: frozenset[VnodeId] = frozenset()
    """The vnodes that have joined the ring."""
    latest_clock: int = 0
    """The highest time that a coordinator's clock has shown at a tick. In a search this is a
    constant, so a user's invariant cannot read it there.
    """
    memberships: tuple[Membership, ...] = (Membership(),)
    """All versions of the list of brokers, oldest first."""
    terms: Terms = CURRENT
    """What the cluster's revision of the protocol guarantees."""
    suspected: frozenset[Broker] = frozenset()
    """The brokers that some node has had a reason to suspect so far. A search does not track this,
    so a user's invariant cannot read it there.
    """
    partly_healed: Copies = frozenset()
    """The damaged copies that healing has begun to rebuild, and has not yet made complete."""

    def history(self, name: TopicName) -> Sequence[Listing]:
        """Return all versions of a topic's metadata. The first one is from before the run."""
        return self.listings.get(name) or (Listing(Topic(name)),)

    def topic(self, name: TopicName) -> Topic:
        """Return the current metadata of the topic with this name."""
        return self.history(name)[-1].topic

    def log(self, range_id: RangeId) -> Log:
        """Return the segments that a range has now."""
        return self.topic(range_id.topic).logs.get(range_id, EMPTY_LOG)

    def block(self, range_id: RangeId) -> Range | None:
        """Return a range, also one of a deleted topic, or None if there has never been one."""
        for listing in reversed(self.history(range_id.topic)):
            if range_id in listing.topic.metadata.ranges:
                return listing.topic.metadata.ranges[range_id]
        return None

    def listed(self) -> Iterator[Segment]:
        """Yield every segment that is listed now."""
        for name in sorted(self.listings):
            logs = self.topic(name).logs
            for range_id in sorted(logs):
                yield from logs[range_id].segments

    def segments_ever(self, name: TopicName) -> Iterator[Segment]:
        """Yield the expired and the listed segments of a name."""
        listing = self.history(name)[-1]
        yield from listing.expired
        for range_id in sorted(listing.topic.logs):
            yield from listing.topic.logs[range_id].segments

    def forms_of(self, segment_id: SegmentId) -> list[Segment]:
        """Return each form in which a segment has been listed, oldest first."""
        forms = (each.topic.segment(segment_id) for each in self.history(segment_id.range_id.topic))
        return list(dict.fromkeys(form for form in forms if form is not None))

    def content(self, segment: Segment) -> Span:
        """Return a segment's records: those below its seal, or all of them if it is active."""
        written = self.written.get(segment.id) or Span(segment.start)
        if segment.seal is None or segment.seal.end == written.end:
            return written
        return written.between(written.start, segment.seal.end)

    def copy_on(self, disk: Disk, segment: Segment) -> Copy | None:
        """Return a disk's copy of a segment, or None if the disk is lost or the copy damaged.

        So None means that a fault destroyed the records. If an intact disk simply has no copy of
        the segment, the result is an empty copy.
        """
        store = self.stores.get(disk.broker)
        if store is None or store.disk != disk:
            return None
        copy = store.copies.get(segment.id)
        if copy is None:
            return Copy(Span(segment.start))
        # A copy that healing has rebuilt only in part still counts as damaged. That ends if its
        # store removes it, because then the protocol has deleted the records, and not the fault.
        is_damaged = copy.status is Status.DAMAGED or (
            copy.status is not Status.REMOVED and (disk, segment.id) in self.partly_healed
        )
        return None if is_damaged else copy

    def is_whole(self, disk: Disk, segment: Segment) -> bool:
        """Whether a segment is sealed, and a disk has all its records."""
        copy = self.copy_on(disk, segment)
        return copy is not None and segment.seal is not None and copy.span.end >= segment.seal.end

    def needs_healing(self, disk: Disk, segment: Segment) -> bool:
        """Whether a disk is lost, or its copy is damaged or ends below the seal."""
        copy = self.copy_on(disk, segment)
        return copy is None or (segment.seal is not None and copy.span.end < segment.seal.end)

    # Brokers and policies. The roles have functions for these too, but those are under test.

    def members(self, membership: Membership | None = None) -> frozenset[Broker]:
        """Return the brokers that have joined, retired or not: by now, or in an earlier state."""
        added = (membership or self.memberships[-1]).added
        return frozenset(disk.broker for disk in (*self.settings.first_disks, *added))

    @property
    def retired(self) -> frozenset[Broker]:
        """The brokers that are retired by now."""
        return self.memberships[-1].retired

    def in_service(self) -> frozenset[Broker]:
        """Return the brokers that have joined, and are not retired."""
        return self.members() - self.retired

    def domains(self, brokers: Iterable[Broker], policy: Policy) -> int:
        """Count the domains that some brokers span, by the attributes that operators gave them."""
        attributes = self.settings.attributes
        for disk, given in self.memberships[-1].added.items():
            attributes = attributes.set(disk.broker, given)
        return domains_covered(brokers, policy.spread_by, attributes)

    def policy_of(self, topic: Topic) -> Policy:
        """Return the policy that the operator has chosen for a topic.

        If the topic is bound to a name that no policy has, it gets the default placement. Its data
        is then kept for ever, except in a revision that applies the default retention too.
        """
        default, listed = self.settings.default_policy, topic.metadata.topics.get(topic.name)
        if listed is None or listed.policy is None:
            return default
        if listed.policy in self.settings.policies:
            return self.settings.policies[listed.policy]
        if self.terms.keeps_data_of_undefined_policies:
            return replace(default, retention=RetentionPolicy())
        return default

    # Requests.

    def origin_of(self, request: RequestId) -> RequestId:
        """Return the client's request that an id belongs to, which may be the id of a part."""
        if request in self.calls:
            return request
        return RequestId(request.client.partition(PART_MARK)[0], request.number)

    def begin(self, request: RequestId, operation: Operation) -> Call:
        """Return the call for a request that is made now."""
        return Call(request, operation, self.index_for(operation), self.promised)

    def begin_attempt(self, ask: Ask, sent: Operation, first: RequestId) -> Call:
        """Return the call for what a client has `sent`, whose `first` attempt may be this one."""
        call = self.begin(ask.request, sent)
        if ask.after is None and not ask.is_retry and sent == ask.operation:
            return call
        return replace(call, retry_of=first if ask.is_retry else None, ask=ask)

    def attempts(self, call: Call) -> list[Call]:
        """Return all requests that a client has sent for a call's operation, oldest first."""
        found = (other for other in self.calls.values() if other.first == call.first)
        return sorted(found, key=attrgetter("request"))

    def stored(self, name: TopicName) -> list[StoredRecord]:
        """Return what a topic has stored for good, even if it has expired, by range and offset.

        A record in an active segment counts once a client was told of it or of a later one.
        """
        found = []
        for segment in sorted(self.segments_ever(name), key=attrgetter("id")):
            range_id, span = segment.id.range_id, self.content(segment)
            end = span.end if segment.seal else self.promised.get(range_id, 0)
            rows = zip(range(span.start, end), span.records, span.requests, strict=False)
            for offset, record, request in rows:
                found.append(StoredRecord(range_id, offset, record, self.origin_of(request)))
        return found

    def index_for(self, operation: Operation) -> int:
        """Return the index of the latest version of the state that an operation is about.

        For a change of the brokers, that is an index into `memberships`. For any other operation it
        is an index into the `history` of its topic, or 0 if it has no topic.
        """
        if isinstance(operation, BrokerChange):
            return len(self.memberships) - 1
        name = name_of(operation)
        return 0 if name is None else len(self.history(name)) - 1

    def during(self, call: Call) -> Sequence[Listing]:
        """Return the states that a call's topic has had since the call began."""
        name = name_of(call.operation)
        return () if name is None else self.history(name)[call.since :]

    def promised_after(self, call: Call) -> Map[RangeId, int]:
        """Return `promised`, raised by what a call's result acknowledges, serves or accepts.

        A `Placement` acknowledges the offsets from its `first` to its `last`. A `Page` serves those
        that its cursor passes. A consume or a commit that succeeds accepts the client's cursor.
        """
        promised = self.promised
        placed = [each for each in results_in(call.result) if isinstance(each, Placement)]
        ends = [(each.range_id, each.last + 1) for each in placed]
        if isinstance(call.operation, Consume | Commit) and isinstance(call.result, Page | Ok):
            ends += self._accepted(call.operation)
        if isinstance(call.result, Page) and isinstance(call.operation, Consume):
            passed = self.passed(call.operation, call.result)
            ends += [(source, end) for source, start, end in passed if start < end]
        for range_id, end in ends:
            promised = promised.set(range_id, max(end, promised.get(range_id, 0)))
        return promised

    def _accepted(self, operation: Consume | Commit) -> Iterator[tuple[RangeId, int]]:
        """Yield the range and offset of a client's accepted cursor, if it is in an active segment.

        Accepting the cursor guarantees that the segment will not be sealed below it. Otherwise the
        next segment would put new records at offsets that the cursor has already passed.
        """
        index, offset = as_cursor(operation.cursor)
        # The slice is empty if the cursor names a source that does not exist.
        for source in self.sources(operation.range_id)[index : index + 1]:
            if self.terms.checks_cursors and self.log(source).edge < offset <= self.end_of(source):
                yield source, offset

    def end_of(self, range_id: RangeId) -> int:
        """Return where a range ends, counting every record written to its active segment."""
        log = self.log(range_id)
        return log.edge if log.head is None else self.content(log.head).end

    def passed(self, consume: Consume, page: Page) -> list[tuple[RangeId, int, int]]:
        """Return the offsets that a page's cursor has passed: a start and an end in each source."""
        before, after = as_cursor(consume.cursor), as_cursor(page.cursor)
        stretches = []
        for index, source in enumerate(self.sources(consume.range_id)):
            if before.source <= index <= after.source:
                start = before.offset if index == before.source else 0
                end = after.offset if index == after.source else max(start, self.log(source).edge)
                stretches.append((source, start, end))
        return stretches

    def sources(self, range_id: RangeId) -> tuple[RangeId, ...]:
        """Return the ranges whose records make up a range's stream, oldest first."""
        block = self.block(range_id)
        return () if block is None else (*block.parents, range_id)


def as_cursor(cursor: Cursor | str) -> Cursor:
    """Return a cursor, with the start of a stream as a cursor too."""
    return cursor if isinstance(cursor, Cursor) else Cursor(0, Offset(0))


def results_in(result: Result | None) -> list[Result | None]:
    """Return the result of each part, or the one result of any other answer."""
    return [part.result for part in result.parts] if isinstance(result, Parts) else [result]


def name_of(operation: Operation) -> TopicName | None:
    """Return the name of the topic that an operation is about, if it is about one."""
    match operation:
        case Produce(name) | Describe(name):
            return name
        case Consume() | Roll() | Commit() | GetCommitted():
            return operation.range_id.topic
        case AddVnode() | AddBroker() | RetireBroker() | CheckHealth():
            return None
        case _ if is_new(type(operation)):
            return _topic_in(operation)
        case _:
            return topic_of(operation)


def _topic_in(operation: Operation) -> TopicName | None:
    """Return the topic of the first field that names a topic, a range or a segment."""
    for field in fields(operation):
        value = getattr(operation, field.name)
        if isinstance(value, SegmentId):
            return value.range_id.topic
        if isinstance(value, RangeId):
            return value.topic
        if field.name == "topic" or field.type is TopicName:
            return TopicName(value)
    return None


def next_listing(last: Listing, entry: Entry, cause: Message | None, now: int) -> Listing | None:
    """Return the listing that follows from a vnode's entry, or None if it says nothing new."""
    if entry.topic == last.topic and entry.positions == last.positions:
        return None
    gone = []
    for range_id in sorted(last.topic.logs):
        before, after = last.topic.logs[range_id], entry.topic.logs.get(range_id, EMPTY_LOG)
        if after is not before:
            # A vnode keeps the same object for a log that it has not changed.
            kept = {segment.id for segment in after.segments}
            gone += [segment for segment in before.segments if segment.id not in kept]
    request = cause.request if isinstance(cause, Operate | Forward) else None
    expired = (*last.expired, *gone)
    return Listing(entry.topic, entry.positions, expired, cause, now, request=request)


def with_membership(known: tuple[Membership, ...], held: Membership) -> tuple[Membership, ...]:
    """Return the `known` versions of the list of brokers, plus a vnode's (`held`) if it is new."""
    return known if held in known else (*known, held)


def changes_in(membership: Membership) -> set[BrokerChange]:
    """Return the changes that have led to a state of the brokers."""
    added = [AddBroker(disk, attributes) for disk, attributes in membership.added.items()]
    return {*added, *(RetireBroker(broker) for broker in membership.retired)}


def with_new_records(written: Span | None, stored: Span) -> Span:
    """Return what was written to a segment, with the records by which a copy goes beyond it."""
    if written is None:
        return stored
    count = len(written.records)
    if len(stored.records) <= count:
        return written
    records = written.records + stored.records[count:]
    return Span(written.start, records, written.requests + stored.requests[count:])


def segment_name(segment_id: SegmentId) -> str:
    """Return a segment's id as reports print it: `t/r0/s1`."""
    return f"{range_name(segment_id.range_id)}/s{segment_id.seq}"


def range_name(range_id: RangeId) -> str:
    """Return a range's id as reports print it: `t/r0`."""
    return f"{range_id.topic}/r{range_id.seq}"


def disk_name(disk: Disk) -> str:
    """Return `b1` for a broker's first disk, and `b1#2` for a later one with the id 2."""
    return f"{disk.broker}#{disk.id}" if disk.id else disk.broker


def request_name(request: RequestId) -> str:
    """Return a request's id as reports print it: `p1.2`."""
    return f"{request.client}.{request.number}"
