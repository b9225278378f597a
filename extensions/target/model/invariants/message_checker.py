"""Checks in a run that each message keeps the guarantee on which the proof relies.

The guarantees (`guarantees.py`) are statements about the past, such as "b2 once confirmed the
records below 5". `RunHistory` records that past while a run goes on, so that the same functions
which the proof gives to a solver can be evaluated on real values. A false guarantee harms no client
by itself, but it shows that the proof does not fit the roles.

The `Truth` is the checker's record of all disks, metadata and requests. Segments are numbered from
0 within their range, so "the number below which" something holds is also a count of segments. A
coordinator's *view* is its cached copy of a topic's metadata.
"""

from collections.abc import Iterator

from malachi_model.extensions.target.model.invariants.guarantees import keeps_guarantee, sentence_of
from malachi_model.extensions.target.model.invariants.history import (
    OPEN,
    STATUSES,
    CopyHistory,
    History,
    RangeHistory,
    SegmentHistory,
    limits_of,
    needs_policy,
    segments_due,
)
from malachi_model.extensions.target.model.invariants.truth import Truth
from malachi_model.extensions.target.model.simulator.actions import Envelope, Fire
from malachi_model.extensions.target.model.simulator.revisions import FIRST
from malachi_model.extensions.target.model.simulator.transport import Network, Played
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.hashing import position_of
from malachi_model.reference.producing import encoded_size
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.messages import Consume, Produce, Status
from malachi_model.reference.target.store import Copy, Store
from malachi_model.reference.target.values import (
    PART_MARK,
    Address,
    Disk,
    RequestId,
    Segment,
    Settings,
    Span,
    Topic,
)
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Cursor, RangeId, Record, SegmentId, Sequence


def each_message_keeps_its_guarantee(history: History, sent: Envelope) -> str | None:
    """[TGT-8, TGT-18] Every message that a node sends satisfies the guarantee that the table of
    messages gives for it.
    """
    if keeps_guarantee(history, sent.id.to, sent.message):
        return None
    sentence = (sentence_of(type(sent.message)) or "").removesuffix(".")
    return f"the {sent.id.kind} of {sent.id.sender} to {sent.id.to} breaks this: {sentence}"


class RunHistory(History):
    """The history of a run: the `Truth`, plus what the disks and the metadata no longer show."""

    def __init__(self, network: Network, truth: Truth) -> None:
        self.network, self.truth, self.settings = network, truth, truth.settings
        self.terms = truth.terms
        self.copies: dict[tuple[SegmentId, Disk], Copy] = {}
        """The last state of each copy, also of a lost or forgotten one."""
        self.confirmed: dict[tuple[SegmentId, Disk], int] = {}
        """Where each copy ended when it was last open."""
        self.opened: dict[SegmentId, Segment] = {}
        self.latest: dict[SegmentId, Segment] = {}
        """Each segment as a vnode recorded it first, and last."""
        self.covered: dict[RangeId, int] = {}
        """For each range, the number below which segments may expire, whatever the policy is."""
        self.exceeded: dict[tuple[RangeId, RetentionPolicy], int] = {}
        """For a range and some limits, the number below which segments have exceeded them."""

    def observe(self, played: Played) -> None:
        """Record a step. Call this after the `Truth` has been updated with the same step."""
        before = played.before
        after = None if played.node is None else self.network.nodes[played.node]
        if isinstance(after, Store) and isinstance(before, Store):
            known = before.copies if after.disk is before.disk else Map()
            for segment_id, copy in after.copies.items():
                if copy is known.get(segment_id):
                    continue
                self.copies[segment_id, after.disk] = copy
                if copy.status is Status.OPEN:
                    self.confirmed[segment_id, after.disk] = copy.span.end
        elif isinstance(after, Vnode) and isinstance(before, Vnode):
            if after.entries is before.entries:
                return
            for segment in self.truth.listed():
                self.opened.setdefault(segment.id, segment)
                self.latest[segment.id] = segment
        elif isinstance(before, Coordinator) and isinstance(played.action, Fire):
            self._note_expirable(before, self.network.clock_of(played.action.node))

    def _note_expirable(self, coordinator: Coordinator, now: int) -> None:
        """Record which segments a coordinator may ask to expire, given its views at this tick."""
        for view in coordinator.views.values():
            settings = self._settings_for(view)
            for range_id in view.logs:
                due = [it for it, is_due in segments_due(settings, view, range_id, now) if is_due]
                if not due:
                    continue
                count = due[-1].seq + 1
                # In a topic that still exists, they may expire only while it has these limits.
                if needs_policy(self.terms, view, range_id):
                    key = (range_id, limits_of(settings, view))
                    self.exceeded[key] = max(count, self.exceeded.get(key, 0))
                else:
                    self.covered[range_id] = max(count, self.covered.get(range_id, 0))

    def _settings_for(self, view: Topic) -> Settings:
        """Return the settings. In revision 1, a policy that is not defined meant the default."""
        settings, listed = self.settings, view.metadata.topics.get(view.name)
        if self.network.layout.revision != FIRST or listed is None or listed.policy is None:
            return settings
        policy = settings.policies.get(listed.policy, settings.default_policy)
        return replace(settings, policies=settings.policies.set(listed.policy, policy))

    def range(self, range_id: RangeId) -> RangeHistory:
        """Return how far the segments of a range have come."""
        log = self.truth.log(range_id)
        expired = log.next_seq - len(log.segments)
        return RangeHistory(log.next_seq, expired, self.covered.get(range_id, 0))

    def over_limits(self, range_id: RangeId, limits: RetentionPolicy) -> int:
        """Return the number below which a range's segments have been seen to exceed some limits."""
        return self.exceeded.get((range_id, limits), 0)

    def segment(self, segment_id: SegmentId) -> SegmentHistory:
        """Return the history of a segment."""
        return _RunSegment(self, segment_id)

    def some_segments(self, range_id: RangeId) -> Iterator[SegmentHistory]:
        """Yield every segment that a range has had."""
        return (self.segment(each) for each in self.latest if each.range_id == range_id)

    def is_watched(self, request: RequestId) -> bool:  # noqa: ARG002 - all are
        """A run follows the batch of every request."""
        return True

    def count_of(self, request: RequestId) -> int:
        """Return how many records a request produces."""
        return len(self._batch_of(request))

    def is_batch_of(self, request: RequestId, records: tuple[Record, ...]) -> bool:
        """Whether these are the records that the client has sent with a request."""
        return bool(records) and records == self._batch_of(request)

    def _batch_of(self, request: RequestId) -> tuple[Record, ...]:
        """Return the records that belong to a request, or none if the request is not a produce.

        The id of a part, such as `p1#2`, has the client's name and then the numbers of ranges. It
        stands for those records of the client's batch whose keys all these ranges own.
        """
        call = self.truth.calls.get(request)
        range_numbers: list[str] = []
        if call is None:
            client, *range_numbers = request.client.split(PART_MARK)
            call = self.truth.calls.get(RequestId(client, request.number))
        if call is None or not isinstance(call.operation, Produce):
            return ()
        topic, records = call.operation.topic, call.operation.records
        for number in range_numbers:
            if not number.isdecimal():
                return ()
            key_range = self.truth.block(RangeId(topic, Sequence(int(number))))
            if key_range is None:
                return ()
            owned = range(key_range.key_start, key_range.key_end)
            records = tuple(
                it for it in records if position_of(it.key, key_range.keyspace_size) in owned
            )
        return records

    def some_parts(self, batch: RequestId) -> set[RequestId]:
        """Return the ids under which records of a batch were written: its own, or its parts'."""
        return {
            request
            for span in self.truth.written.values()
            for request in span.requests
            if (request.client.partition(PART_MARK)[0], request.number) == batch
        }

    def is_part(self, part: RequestId, batch: RequestId, places: tuple[int, ...]) -> bool:
        """Whether the records of `part` are those at the indices `places` of `batch`."""
        whole = dict(enumerate(self._batch_of(batch)))
        return self._batch_of(part) == tuple(map(whole.get, places))

    def is_coordinator(self, node: Address) -> bool:
        """Whether an address is that of a coordinator."""
        return isinstance(self.network.nodes.get(node), Coordinator)

    def source_of(self, request: RequestId, cursor: Cursor) -> RangeId | None:
        """Return the range that a cursor of a consume points into: its own, or an ancestor."""
        operation = self.truth.calls[request].operation
        sources = self.truth.sources(operation.range_id) if isinstance(operation, Consume) else ()
        return sources[cursor.source] if 0 <= cursor.source < len(sources) else None


class _RunSegment(SegmentHistory):
    """The history of one segment in a run."""

    def __init__(self, history: RunHistory, segment_id: SegmentId) -> None:
        # A segment that was never opened gets arbitrary values, and its `is_opened` is false.
        unopened = Segment(segment_id, start=0, replicas=history.settings.first_disks, opened_at=0)
        latest = history.latest.get(segment_id, unopened)
        self.id, self.range = segment_id, history.range(segment_id.range_id)
        self.start, self.listed, self.moves = latest.start, latest.replicas, latest.moves
        self.first = history.opened.get(segment_id, unopened).replicas
        self.is_sealed = latest.seal is not None
        self.seal_end = 0 if latest.seal is None else latest.seal.end
        self.sealed_at = 0 if latest.seal is None else latest.seal.sealed_at
        self._history = history
        self._span = history.truth.written.get(segment_id, Span(self.start))
        """All records that were written to the segment, each with the id of its request."""
        self.written = self._span.end

    def copy(self, disk: Disk) -> CopyHistory:
        """Return what a disk has of the segment. Without a copy, it has an empty, open one."""
        copy = self._history.copies.get((self.id, disk))
        if copy is None:
            return CopyHistory(OPEN, end=self.start, confirmed=self.start, move=0)
        confirmed = self._history.confirmed.get((self.id, disk), self.start)
        return CopyHistory(STATUSES.index(copy.status), copy.span.end, confirmed, copy.move)

    def bytes_below(self, end: int) -> int:
        """Return how many bytes the written records below an offset take."""
        return sum(map(encoded_size, self._span.records[: max(0, end - self.start)]))

    def splits_no_batch(self, end: int) -> bool:
        """Whether the records just below and at an offset belong to different requests."""
        requests, place = self._span.requests, end - self.start
        # An offset at or beyond either end of the records lies inside no batch.
        return not 0 < place < len(requests) or requests[place - 1] != requests[place]

    def place_of(self, request: RequestId) -> tuple[bool, int]:
        """Return whether a request's batch was written, and if so at which offset."""
        offset = self._span.offset_of(request)
        return offset is not None, offset or 0

    def contains(self, span: Span) -> bool:
        """Whether each record of a span is the one that was written at its offset."""
        is_empty = not span.records and not span.requests
        return is_empty or span == self._span.between(max(self.start, span.start), span.end)

    def contains_record(self, record: Record) -> bool:
        """Whether a record is the one that was written at the record's offset."""
        if record.offset is None or not self.start <= record.offset < self.written:
            return False
        written = self._span.records[record.offset - self.start]
        return record == replace(written, offset=record.offset)
