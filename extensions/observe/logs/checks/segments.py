"""Compares what different nodes log about one segment, in whatever order their events come.

A frontend or the control plane *claims* that a store gave some answer. The claim waits until an
earlier event of a store supports it. It is refuted only once every replica is logged from before
the segment was registered until after the claim, allowing for clock skew.

For example, the control plane seals a segment with 5 records, which claims that a fence answered
so. If the complete logs of its replicas show only fences at 7, the seal is a violation. If one
replica's log is missing, the claim is undecided.

Lost records (see `segment_facts`) are reported with the same caution: only if no missing or later
command could explain them. `margin` is the most by which two nodes' clocks differ.
"""

from collections import Counter, OrderedDict, deque
from collections.abc import Mapping
from itertools import chain
from math import inf
from typing import Literal, NamedTuple

from malachi_model.checker.calls.environment import ReadEffect
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.wording import id_text
from malachi_model.extensions.observe.logs.checks import delivery
from malachi_model.extensions.observe.logs.checks.batch_spans import (
    AcknowledgedSpans,
    take_least_size,
)
from malachi_model.extensions.observe.logs.checks.consumers import Consumers, Top
from malachi_model.extensions.observe.logs.checks.delivery import DeliveryChecker, Duties
from malachi_model.extensions.observe.logs.checks.segment_facts import (
    ConfirmedAppend,
    LoggedBatch,
    LoggedOffset,
    Loss,
    OffsetSpan,
    Omission,
    SegmentFacts,
    permanent_losses,
    provisional_losses,
    signs_of_loss,
    widen_span,
)
from malachi_model.extensions.observe.logs.checks.stores import GROWING, CopyState, StoreChecker
from malachi_model.extensions.observe.logs.formats.log_format import (
    KIND_OF,
    EventPlace,
    LogEvent,
    LogHeader,
)
from malachi_model.extensions.observe.logs.results.log_report import (
    LogReport,
    LogViolation,
    LossHint,
)
from malachi_model.spec import commands
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply, Created, Ok, Refusal, SegmentExists
from malachi_model.spec.vocabulary import RangeId, Record, Segment, SegmentId, Sequence, VnodeId

SEGMENTS = 8192
"""The most segments that are tracked. Those that were mentioned least recently are dropped."""
CLAIMS = 20_000
"""The most reported store answers that may wait for the store's own log to confirm them.

It is also the most batches that are kept for comparison with later ones.
"""
GAPS = 64
"""The most gaps in the control plane's log that are tracked singly; older ones are merged."""
LAG = 60_000
"""How many milliseconds to wait for a store to log an answer that another node reported."""
STALE = 600_000
"""The longest time, in milliseconds, that the repair of a segment's replicas is assumed to take.

A frontend is also assumed to use a segment that the control plane does not list for at most this
long.
"""
LATE = 1_000
"""The most milliseconds by which a store may log an answer after giving it."""
OTHER_START = "a command that the log lacks may have named another start"
STRANGER = "only a broker that no command names as its replica has answered that"
Sort = Literal["stored", "refused", "fenced", "length"]


class ClaimCheck(NamedTuple):
    """How to check one sort of store answer that another node reports."""

    invariant: str
    event_kind: str
    """The kind of store event that must confirm the answer."""
    rule: str


NEEDS: Mapping[Sort, ClaimCheck] = {
    "stored": ClaimCheck("answers", "append", "PRD-34"),
    "refused": ClaimCheck("answers", "append", "PRD-34"),
    "fenced": ClaimCheck("answers", "fence", "ROL-46"),
    "length": ClaimCheck("lengths", "fence", "ROL-3"),
}


class ReportedAnswer(NamedTuple):
    """A node's statement that a store answered with a certain end offset or length."""

    place: EventPlace
    until: float
    header: LogHeader
    segment_id: SegmentId
    sort: Sort
    number: int


class Segments:
    """Tracks recent segments, and checks that stores gave the answers that other nodes report."""

    def __init__(self, report: LogReport, stores: Mapping[str, StoreChecker]) -> None:
        self._report = report
        self._stores = stores
        self.consumers = Consumers(report)
        self.delivery = DeliveryChecker(report)
        self._facts: OrderedDict[SegmentId, SegmentFacts] = OrderedDict()
        self._claims: deque[ReportedAnswer] = deque()
        self._forgotten = -inf
        """The time before which the checker no longer remembers what was logged about segments."""
        self._gaps: list[tuple[float, float]] = []
        """The time intervals in which commands are missing from the log."""
        self._created: OrderedDict[RangeId, float] = OrderedDict()
        """The creation time of each recently created range."""
        self._edges: OrderedDict[RangeId, float] = OrderedDict()
        """For each range, the offset below which no new segment can start."""
        self._last_entry: LogEvent | None = None
        self._entries: dict[VnodeId | None, LogEvent] = {}
        """The latest log entry of each vnode (shard of the control plane)."""
        self._batches: OrderedDict[tuple[SegmentId, int], LoggedBatch] = OrderedDict()
        """The appends and acknowledgements of each batch, by its segment and last offset."""
        self._spans = AcknowledgedSpans(CLAIMS)
        self._suspects: set[SegmentId] = set()
        """The segments that seem to have lost records, but are not reported yet.

        They wait until the control plane's log has been read up to the time of the loss.
        """

    def note_missing_commands(self, since: float, until: float) -> None:
        """Record that the commands between two times are missing from the log."""
        self._gaps.append((since, until))
        if len(self._gaps) > GAPS:
            begins, ends = zip(*self._gaps[:2], strict=True)
            self._gaps[:2] = [(min(begins), max(ends))]

    def _may_lack_commands(self, since: float, until: float = inf) -> bool:
        """Return whether commands may be missing from the log between two times."""
        return any(begin < until and since < end for begin, end in self._gaps)

    def note_snapshot(self, event: LogEvent, listed: Mapping[SegmentId, Segment]) -> None:
        """Treat each active segment of a control plane snapshot as registered, if it is not yet."""
        for segment_id, segment in listed.items():
            if (
                segment.length is None
                and not (facts := self.facts_of(segment_id, event.until)).registered
            ):
                facts.registered = LoggedOffset(segment.start_offset, event.place)
                facts.listed = segment.replica_set
                facts.replicas.update(segment.replica_set)
                facts.starts.add(segment.start_offset)

    def facts_of(self, segment_id: SegmentId, time: float) -> SegmentFacts:
        """Return a segment's facts. Adding a new segment may judge and evict an old one."""
        facts = self._facts.get(segment_id)
        if facts is None:
            facts = self._facts[segment_id] = SegmentFacts()
            if len(self._facts) > SEGMENTS:
                oldest_id, oldest = self._facts.popitem(last=False)
                self._forgotten = max(self._forgotten, oldest.latest)
                self._judge_losses(oldest_id, oldest)
                self.delivery.forget_segment(oldest_id)
        self._facts.move_to_end(segment_id)
        facts.latest = max(facts.latest, time)
        return facts

    def note_command(self, event: LogEvent, command: Command, reply: CommandReply) -> None:
        """Update what is known of a segment from a logged registration or change of replicas."""
        if isinstance(command, commands.RegisterSegment | commands.SetSegmentReplicas):
            facts = self.facts_of(command.segment_id, event.until)
            facts.replicas.update(command.replica_set)
            if event.name == "command" and isinstance(reply, Ok):
                facts.listed = command.replica_set
            if isinstance(command, commands.RegisterSegment):
                facts.starts.add(command.start_offset)
                if isinstance(reply, Ok):
                    facts.opened = min(facts.opened, event.place.time)

    def note_entry(
        self, event: LogEvent, vnode: VnodeId, command: Command, reply: CommandReply
    ) -> None:
        """Update segments and ranges from a control plane entry, and recheck suspected losses."""
        self.note_command(event, command, reply)
        self._last_entry = self._entries[vnode] = event
        match command, reply:
            case commands.RegisterSegment(segment_id=segment_id, start_offset=start), Ok():
                facts = self.facts_of(segment_id, event.until)
                facts.is_reused |= bool(facts.registered or facts.deleted)
                facts.registered = LoggedOffset(start, event.place)
                facts.sealed, facts.vnode = None, vnode
            case commands.RegisterSegment(segment_id=segment_id), SegmentExists():
                facts = self.facts_of(segment_id, event.until)
                facts.is_reused |= facts.registered is None
            case commands.RegisterSegment(segment_id=segment_id), Refusal():
                facts = self.facts_of(segment_id, event.until)
                facts.refused, facts.vnode = facts.refused or event.place, vnode
            case commands.SealSegment(segment_id, length), Ok():
                facts = self.facts_of(segment_id, event.until)
                facts.is_reused |= facts.registered is None
                facts.vnode = vnode
                if facts.registered and not facts.sealed:
                    facts.sealed = LoggedOffset(facts.registered.offset + length, event.place)
                    self._raise_edge(segment_id.range_id, facts.sealed.offset)
                self.add_claim(event, segment_id, "length", length)
            case commands.DeleteSegment(segment_id), Ok():
                self._note_segment_deleted(event, segment_id)
            case commands.DeleteTopic(topic), Ok():
                self._note_topic_deleted(event, topic)
            case _, Created(ranges):
                self._note_new_ranges(event, command, ranges)
            case _:
                pass
        for segment_id in sorted(self._suspects):
            self._report_or_defer(segment_id, self._facts[segment_id])

    def _raise_edge(self, range_id: RangeId, edge: float) -> None:
        """Note that a range's next segment must start at or above `edge`."""
        self._edges[range_id] = max(edge, self._edges.pop(range_id, edge))
        if len(self._edges) > SEGMENTS:
            self._edges.popitem(last=False)

    def _note_new_ranges(
        self, event: LogEvent, command: Command, ranges: tuple[RangeId, ...]
    ) -> None:
        """Note when ranges were created, and that a split or merge has closed their parents."""
        if isinstance(command, commands.SplitRange):
            self._raise_edge(command.range_id, inf)
        elif isinstance(command, commands.MergeRanges):
            self._raise_edge(command.first, inf)
            self._raise_edge(command.second, inf)
        for each in ranges:
            self._edges.pop(each, None)  # a deleted topic had a range with this id
        self._created.update(dict.fromkeys(ranges, event.place.time))
        while len(self._created) > SEGMENTS:
            self._created.popitem(last=False)

    def _note_segment_deleted(self, event: LogEvent, segment_id: SegmentId) -> None:
        """Note that the control plane deleted a segment, unless the deletion is a repeat."""
        facts = self.facts_of(segment_id, event.until)
        is_repeat = facts.deleted and facts.registered and facts.registered.place < facts.deleted
        if is_repeat and not self._may_lack_commands(facts.deleted.time if facts.deleted else inf):
            return  # [REP-10] a range's last segment stays listed, and may be deleted again
        facts.deleted = event.place
        if facts.sealed and facts.sealed.offset == self._edges.get(segment_id.range_id):
            del self._edges[segment_id.range_id]  # the control plane forgets that edge too

    def _note_topic_deleted(self, event: LogEvent, topic: str) -> None:
        """Mark a topic's segments as deleted, and check for records that its consumers missed."""
        self.consumers.check_and_forget(topic)
        for segment_id, facts in self._facts.items():
            if segment_id.range_id.topic == topic:
                facts.deleted = facts.deleted or event.place

    def note_drop(self, event: LogEvent, segment_id: SegmentId) -> None:
        """Record that a store dropped its copy of a segment.

        The event is ignored if the segment is unknown, or if the store does not log all appends and
        copies: it could then get the segment back unnoticed.
        """
        if segment_id in self._facts and event.header.kinds >= GROWING:
            self.facts_of(segment_id, event.until).dropped[event.node] = event.place

    def note_answer(self, event: LogEvent, copy: CopyState) -> None:
        """Update a segment's facts from a store's logged answer, and note any loss of records.

        Then check again the answers that other nodes reported and that no store had confirmed.
        """
        facts, place = self.facts_of(copy.segment_id, event.until), event.place
        is_appended = place.name == "append" and not copy.is_fenced
        if is_appended:
            span = OffsetSpan(copy.end - event.fields["count"], copy.end, place)
            widen_span(facts.appended, span)
            is_highest = facts.stored is None or facts.stored.offset < copy.end
            facts.stored = LoggedOffset(copy.end, place) if is_highest else facts.stored
            facts.is_rising &= is_highest and len(facts.appended) == 1
            batch = self._batch_ending_at(copy.segment_id, copy.end - 1)
            if batch.appended is None:
                batch.appended, batch.count = place, event.fields["count"]
            elif (batch.appended.time, batch.appended.node) != (place.time, place.node):
                batch.again = batch.again or place
            self._note_confirmed(facts, copy.end - 1, batch)
        if is_appended and facts.acknowledged:
            # A batch that starts below the copy's previous end may replace acknowledged records.
            first = copy.end - event.fields["count"]
            end, acknowledged = facts.acknowledged
            overwrites = first < min(end, facts.ends.get(place.node, first))
            if (
                overwrites
                and not facts.rewound
                and acknowledged.time + self._report.margin < place.time
            ):
                why = f"whose store goes back to offset {first} afterwards"
                facts.rewound = Loss(end - 1, acknowledged, why, place)
                self._report_or_defer(copy.segment_id, facts)
        facts.ends[place.node] = copy.end
        facts.dropped.pop(place.node, None)
        if copy.is_fenced:
            facts.latches.setdefault((copy.end, place.node), place)
        self.decide_claims()

    def note_planned(self, event: LogEvent, segment_id: SegmentId, count: int) -> None:
        """Record that a frontend sends a batch of `count` records to a segment."""
        facts = self.facts_of(segment_id, event.until)
        facts.in_flight.setdefault(event.node, Counter())[count] += 1

    def take_planned(self, event: LogEvent, segment_id: SegmentId, last: int, since: float) -> int:
        """Return the least number of records in the planned batch that is answered with `last`.

        The log has all of the frontend's plans after the time `since`. In an older segment, the
        answer may be for a plan that it lacks.
        """
        facts = self.facts_of(segment_id, event.until)
        is_repeat = self._batch_ending_at(segment_id, last).acknowledged is not None
        if is_repeat or not max(since, self._forgotten) < facts.opened - self._report.margin < inf:
            return 1
        return take_least_size(facts.in_flight.get(event.node, Counter()))

    def note_acknowledged(
        self, event: LogEvent, duties: Duties, segment_id: SegmentId, last: int, count: int
    ) -> None:
        """Record that a frontend acknowledged a batch ending at `last`, and check it for losses."""
        facts, place = self.facts_of(segment_id, event.until), event.place
        self._report.acknowledged += 1
        if facts.acknowledged is None or facts.acknowledged.offset <= last:
            facts.acknowledged = LoggedOffset(last + 1, place)
        if facts.lowest is None or last - count + 1 < facts.lowest.offset:
            facts.lowest = LoggedOffset(last - count + 1, place)
        batch = self._batch_ending_at(segment_id, last)
        batch.acknowledged = batch.acknowledged or place
        batch.latest = max(batch.latest, event.until)
        self._note_confirmed(facts, last, batch)
        self._note_overlap(segment_id, facts, OffsetSpan(last + 1 - max(count, 1), last + 1, place))
        top = Top(last, place, facts)
        self.consumers.note_acknowledged(segment_id.range_id, top)
        self.delivery.note_acknowledged(segment_id, top)
        duties.note_acknowledged(segment_id.range_id, top)
        self.add_claim(event, segment_id, "stored", last + 1)

    def _note_overlap(self, segment_id: SegmentId, facts: SegmentFacts, new: OffsetSpan) -> None:
        """Note a loss if another acknowledged batch has some of the offsets of this one."""
        old = self._spans.add(segment_id, new)
        if old is None or facts.overwritten or old.place.time <= self._forgotten:
            return
        # One frontend may be handed the same answer twice.
        is_other_call = new.place.name == "produce" and old.place.time != new.place.time
        if old.end != new.end or old.place.node != new.place.node or is_other_call:
            earlier, later = sorted((old.place, new.place))
            shared = min(old.end, new.end) - 1
            facts.overwritten = Loss(shared, earlier, "and once more for another batch", later)

    def note_eof(self, event: LogEvent, read: ReadEffect) -> None:
        """Record a segment's first `eof` from its primary for an offset that it should hold.

        This is only a sign of loss, because a new primary may still catch up.
        """
        facts = self._facts.get(read.segment)
        if not facts or facts.deleted or facts.unanswered or read.primary not in facts.listed[:1]:
            return
        # Consumers do not get past a sealed segment that is shorter than it is listed.
        for end, shown_by in filter(None, (facts.acknowledged, facts.sealed)):
            if read.offset < end and shown_by.time + self._report.margin < event.place.time:
                facts.unanswered = LoggedOffset(read.offset, event.place)

    def note_read(self, event: LogEvent, read: ReadEffect, records: tuple[Record, ...]) -> None:
        """Record that a page read these records from a store, so later pages must not omit them."""
        facts, place = self.facts_of(read.segment, event.until), event.place
        appended = facts.appended.get(read.primary)
        if (
            appended
            and facts.sealed
            and facts.sealed.place.time + self._report.margin < appended.place.time
        ):
            facts.rewritten = facts.rewritten or place
        first = LoggedOffset(records[0].offset or 0, place)
        last = LoggedOffset(records[-1].offset or 0, place)
        lowest, highest = facts.read or (first, last)
        facts.read = min(lowest, first), max(highest, last)
        self.consumers.note_delivered(read.segment.range_id, records, Top(*last, facts))
        if not facts.acknowledged or facts.acknowledged.offset <= last.offset:
            self.delivery.note_acknowledged(read.segment, Top(*last, facts))

    def _batch_ending_at(self, segment_id: SegmentId, last: int) -> LoggedBatch:
        """Return what is logged of the batch that ends at `last`, adding an entry if it is new."""
        if len(self._batches) > CLAIMS:
            self._batches.popitem(last=False)
        return self._batches.setdefault((segment_id, last), LoggedBatch())

    def _note_confirmed(self, facts: SegmentFacts, last: int, batch: LoggedBatch) -> None:
        """Update what is known of a segment once a batch is both appended and acknowledged."""
        appended, acknowledged, margin = batch.appended, batch.acknowledged, self._report.margin
        if appended is None or acknowledged is None:
            return
        # An acknowledgement can only be for an append that may have preceded it.
        if batch.again and max(appended, batch.again).time <= batch.latest + margin:
            facts.doubled = facts.doubled or LoggedOffset(last, batch.again)
        if appended.time <= acknowledged.time + margin:
            begun = LoggedOffset(last - batch.count + 1, appended)
            widen_span(facts.confirmed, OffsetSpan(begun.offset, last + 1, appended))
            facts.begun = min(facts.begun or begun, begun)
            if not facts.newest or facts.newest.appended <= appended:
                facts.newest = ConfirmedAppend(appended, last, acknowledged)

    def add_claim(self, event: LogEvent, segment_id: SegmentId, sort: Sort, number: int) -> None:
        """Record that a node reports a store's answer, which the store's own events must confirm.

        `number` is the reported end offset or length.
        """
        facts = self.facts_of(segment_id, event.until)
        if sort in {"stored", "length"}:
            self._report_or_defer(segment_id, facts)
        claim = ReportedAnswer(event.place, event.until, event.header, segment_id, sort, number)
        if self._is_confirmed(claim, facts):
            self._report.tally[NEEDS[sort].invariant, ""] += 1
            return
        self._claims.append(claim)
        self.decide_claims()

    def _matching_answers(self, claim: ReportedAnswer, facts: SegmentFacts) -> list[EventPlace]:
        """Return the events in which a store gave the answer that `claim` reports.

        If a store reached the offset by an unknown append, the claim's own event is returned.
        """
        if claim.sort != "stored":
            # A fence answers with an end offset, and a length is that end minus the start.
            starts = facts.starts if claim.sort == "length" else {0}
            return [at for (end, _), at in facts.latches.items() if end - claim.number in starts]
        if facts.stored is None or facts.stored.offset < claim.number:
            return []
        batch = self._batches.get((claim.segment_id, claim.number - 1))
        # Which append was the first to reach so far is known only while they rise.
        return [batch.appended if batch and batch.appended and facts.is_rising else claim.place]

    def _timely_answers(self, claim: ReportedAnswer, facts: SegmentFacts) -> list[EventPlace]:
        """Return the store events that match a reported answer and may precede that report."""
        latest = inf if claim.header.skew is None else claim.until + self._report.margin + LATE
        return [each for each in self._matching_answers(claim, facts) if each.time <= latest]

    def _is_confirmed(self, claim: ReportedAnswer, facts: SegmentFacts) -> bool:
        """Return whether a store's own event confirms the answer that `claim` reports.

        For the sealed length of a registered segment, that store must be one of its replicas.
        """
        any_store_counts = claim.sort != "length" or not facts.registered
        answers = self._timely_answers(claim, facts)
        return any(any_store_counts or each.node in facts.replicas for each in answers)

    def decide_claims(self, *, is_last: bool = False) -> None:
        """Check the store answers that others reported against the stores' own events, in order.

        Each is confirmed, refuted or left undecided. Stops at the first one that later events may
        still decide, unless `is_last` is set or the queue is full.
        """
        while self._claims:
            claim = self._claims[0]
            facts = self._facts.get(claim.segment_id) or SegmentFacts()
            reason = ""
            if not self._is_confirmed(claim, facts):
                reason = self._why_unsure(claim, facts)
                must_decide = is_last or len(self._claims) > CLAIMS
                if not must_decide and self._may_be_decided_later(claim, reason):
                    return
                if not reason:
                    answers = tuple(self._matching_answers(claim, facts))
                    self._report.add_impossible(unconfirmed_violation(claim, facts, answers))
                elif reason in {OTHER_START, STRANGER}:
                    text = unconfirmed_violation(claim, facts).text
                    said = f"{claim.place}: {text}; undecided, as {reason}"
                    self._report.add_flaw("length", Exit.OK, said)
            self._report.tally[NEEDS[claim.sort].invariant, reason] += 1
            self._claims.popleft()

    def _may_be_decided_later(self, claim: ReportedAnswer, doubt: str) -> bool:
        """Return whether later events may yet confirm or refute a store's reported answer.

        While this `claim` waits, all claims after it in the queue wait too.
        """
        if NEEDS[claim.sort].event_kind not in self._report.kinds:
            return False
        if not self._stores or not all(
            is_read_past(store, claim) for store in self._stores.values()
        ):
            return True
        latest = max(store.last.until for store in self._stores.values())
        return bool(doubt) and latest < claim.until + 2 * (claim.header.skew or 0) + LAG

    def _why_unsure(self, claim: ReportedAnswer, facts: SegmentFacts) -> str:  # noqa: PLR0911 - one for each reason
        """Return why the stores' logs may lack an answer that another node reports in `claim`.

        Returns an empty string if a real answer would certainly have been logged.
        """
        kind = NEEDS[claim.sort].event_kind
        stores = [self._stores.get(each) for each in sorted(facts.replicas)]
        if claim.header.skew is None or any(one and one.last.header.skew is None for one in stores):
            return "the header gives no skew_ms"
        begun = facts.opened - self._report.margin
        if not self._forgotten < begun < claim.until or facts.is_reused:
            return "the log does not show how the segment began"
        if claim.sort == "length" and self._may_lack_commands(begun - 1):
            return "commands are missing"
        if self._timely_answers(claim, facts):
            return STRANGER  # a frontend may keep the replicas of a heal that was lost (HEA-2)
        for store in stores:
            if store is None:
                return "a replica has no events near that point in the log"
            if kind not in store.last.header.kinds:
                return f"not every replica logs the kind {kind}"
            if store.since >= begun or not is_read_past(store, claim):
                return "the log of a replica does not cover that time"
        is_start_unsure = claim.sort == "length" and self._may_have_other_start(
            claim.segment_id, begun
        )
        return OTHER_START if is_start_unsure else ""

    def _may_have_other_start(self, segment_id: SegmentId, begun: float) -> bool:
        """Return whether a frontend may have used another start offset for a segment (F6).

        That is possible if its refused registration may be among the commands that are missing from
        the log.
        """
        if not self._may_lack_commands(self._created.get(segment_id.range_id, -inf)):
            return False
        previous = self._facts.get(SegmentId(segment_id.range_id, Sequence(segment_id.seq - 1)))
        return not (previous and previous.registered) or self._may_lack_commands(
            min(previous.opened, begun - STALE)
        )

    def finish(self) -> None:
        """At the end of the log, decide all unconfirmed store answers and all suspected losses."""
        self.decide_claims(is_last=True)
        self.consumers.check_and_forget()
        self.delivery.check_remaining()
        for pair in self._facts.items():
            self._judge_losses(*pair)

    def _report_or_defer(self, segment_id: SegmentId, facts: SegmentFacts) -> None:
        """Report a segment's permanent loss if proven, or defer it until more commands are read."""
        self._suspects.discard(segment_id)
        margin = self._report.margin
        loss = next(permanent_losses(facts, margin), None)
        if loss is None or facts.is_told or facts.deleted:
            return
        last = self._newest_entry(facts)
        if not last or last.place.time <= max(loss.acknowledged, loss.cause).time + margin:
            self._suspects.add(segment_id)
        elif not self._why_undecided(segment_id, facts, loss):
            self._report_loss(segment_id, facts, loss)

    def _why_undecided(self, segment_id: SegmentId, facts: SegmentFacts, loss: Loss | None) -> str:
        """Return why the log cannot decide whether a segment lost records; empty if it can."""
        if facts.is_reused or not (facts.registered or loss):
            return "the log does not show exactly one registration of the segment"
        # Find the time from which a missing command could explain the loss.
        since = facts.registered.place.time if facts.registered else -inf
        if loss and loss.acknowledged.time < since:
            since = -inf  # that may have been in an earlier segment with this id
        elif loss and facts.registered and facts.registered.place.name == "command":
            # So may a late answer, unless its batch was appended after the registration.
            appended = self._batches.get((segment_id, loss.offset), LoggedBatch()).appended
            if (
                loss is facts.overwritten
                or not appended
                or appended.time <= since + self._report.margin
            ):
                since = min(since, loss.acknowledged.time - self._report.margin - LAG)
        is_final = facts.deleted or (facts.sealed and not facts.dropped)
        if self._may_lack_commands(since, facts.latest + self._report.margin if is_final else inf):
            return "commands are missing"
        return self._why_reversible(segment_id, facts, loss) if loss else ""

    def _why_reversible(self, segment_id: SegmentId, facts: SegmentFacts, loss: Loss) -> str:
        """Return why events after the log's end may undo a loss of records; empty if none can."""
        last, place = self._newest_entry(facts), max(loss.acknowledged, loss.cause)
        if last is None:
            return ""
        is_log_complete = last.header.is_ended and last.place.file == place.file
        margin = self._report.margin
        if (
            loss in provisional_losses(facts)
            and not is_log_complete
            and last.until <= place.time + margin
        ):
            return "the replicated log ends before that"
        is_refused = facts.refused and not facts.registered and not facts.deleted
        is_deleted = facts.deleted and facts.deleted.time <= loss.acknowledged.time + margin
        is_cut_off_soon = not last.header.is_ended and last.until < place.time + STALE
        edge = self._edges.get(segment_id.range_id, -inf)
        if (is_refused or is_deleted) and is_cut_off_soon and edge <= loss.offset:
            return "the log is cut off, and the segment may still be registered"
        # A retired range registers nothing, so its sealed segments are never replaced.
        is_final = facts.deleted or (facts.sealed and edge == inf)
        if not is_final and log_ends_before(last, loss, margin):
            return "the replicated log is cut off before that, and may have replaced the segment"
        if loss.cause.name == "drop" and self._may_be_copied_back(facts):
            return "the log is cut off, and a heal may still copy it from another store"
        return ""

    def _may_be_copied_back(self, facts: SegmentFacts) -> bool:
        """Return whether a heal after the end of a cut-off log may restore a dropped segment."""
        for last in (self._stores[each].last for each in facts.listed if each in self._stores):
            if last.header.is_ended or last.until >= facts.latest + STALE:
                continue
            for other in {*facts.replicas, *facts.ends} - {last.node}:
                gone = facts.dropped.get(other)
                if gone is None or last.until <= gone.time + self._report.margin:
                    return True
        return False

    def _newest_entry(self, facts: SegmentFacts) -> LogEvent | None:
        """Return the control plane log entry up to which a segment's commands are known.

        This is the latest entry of any vnode. But if the segment's vnode has its own file, which
        may be cut off, it is that vnode's last entry.
        """
        last, own = self._last_entry, self._entries.get(facts.vnode)
        is_apart = own and last and own.header is not last.header and not own.header.is_ended
        return own if is_apart else last

    def _judge_losses(self, segment_id: SegmentId, facts: SegmentFacts) -> None:
        """Give the final verdict on whether a segment lost records, or pages omitted them."""
        self._suspects.discard(segment_id)
        margin = self._report.margin
        loss = next(chain(permanent_losses(facts, margin), provisional_losses(facts)), None)
        if not loss:
            self._judge_pages(segment_id, facts)
        if facts.acknowledged is None:
            return
        reason = "" if facts.is_told else self._why_undecided(segment_id, facts, loss)
        self._report.tally["durability", reason] += 1
        if loss is None or facts.is_told or facts.is_reused:
            return
        if reason:
            said = f"{loss.acknowledged}: {loss_sentence(segment_id, loss)}; undecided, as {reason}"
            self._report.add_flaw("loss", Exit.OK, said)
        else:
            self._report_loss(segment_id, facts, loss)

    def _judge_pages(self, segment_id: SegmentId, facts: SegmentFacts) -> None:
        """Report a page that omits a stored record of a segment, or else the first sign of loss."""
        report, name = self._report, id_text(segment_id)
        losses = signs_of_loss(facts, report.margin)
        signs = [(at, f"in segment {name}, {why}") for at, why in losses]
        # If the registration is not logged, the deletion may not be; `durability` then says so.
        # An omission that is certain comes first.
        found = sorted(facts.omitted.items(), reverse=True) if facts.registered else []
        for is_due, omitted in found:
            omission = omitted.omission
            if is_due and self._is_proven_unexpired(facts, omission):
                # One page may omit records of several segments.
                if not facts.is_told and all(each.place != omission.page for each in report.harm):
                    report.add_harm(delivery.omission_violation(segment_id, omitted))
                return
            if not omission.may_follow(facts.deleted, report.margin):
                said = f"{delivery.omission_text(segment_id, omitted)} at {omitted.acknowledged}"
                signs.append((omission.page, said))
        for place, text in signs[:1]:
            report.add_hint("sign", LossHint(place, segment_id.range_id, text))

    def _is_proven_unexpired(self, facts: SegmentFacts, omission: Omission) -> bool:
        """Return whether the log proves that a segment had not expired when a page was read.

        The replica that logs commands may learn of a deletion later than a frontend does.
        """
        last, margin = self._newest_entry(facts), self._report.margin + LAG
        if not last or not facts.registered or facts.is_reused or last.header.skew is None:
            return False
        header, until = last.header, omission.until + margin
        is_covered = header is omission.header or header.until >= omission.until
        is_log_complete = is_covered and header.is_ended and not header.has_gap
        return (
            "command" in header.kinds
            and (is_log_complete or last.place.time > until)
            and not self._may_lack_commands(facts.registered.place.time, until)
            and not omission.may_follow(facts.deleted, margin)
        )

    def _report_loss(self, segment_id: SegmentId, facts: SegmentFacts, loss: Loss) -> None:
        """Report the loss of an acknowledged record as harm."""
        facts.is_told = True
        text, about = loss_sentence(segment_id, loss), frozenset({segment_id})
        self._report.add_harm(
            LogViolation(loss.acknowledged, "durability", "ROL-35", text, (loss.cause,), about)
        )


def loss_sentence(segment_id: SegmentId, loss: Loss) -> str:
    """Describe the loss of an acknowledged offset in one sentence."""
    return f"offset {loss.offset} is acknowledged in segment {id_text(segment_id)}, {loss.why}"


def log_ends_before(last: LogEvent, loss: Loss, margin: float) -> bool:
    """Return whether the control plane's log ends before the events that show a lost record."""
    shown = (each for each in (loss.acknowledged, loss.cause) if KIND_OF[each.name] != "command")
    time, header = max(shown).time + margin, last.header
    return not header.is_ended and last.until <= time and header.until <= time + LAG


def is_read_past(store: StoreChecker, claim: ReportedAnswer) -> bool:
    """Return whether a store's log has been read past the time of another node's `claim`.

    A claim is that node's report of a store's answer. Clock skew is allowed for.
    """
    last = store.last
    if last.header.is_ended and last.header is claim.header:
        return True
    until = last.header.until if last.header.is_ended else last.place.time
    return until > claim.until + (claim.header.skew or 0) + (last.header.skew or 0)


def unconfirmed_violation(
    claim: ReportedAnswer, facts: SegmentFacts, late: tuple[EventPlace, ...] = ()
) -> LogViolation:
    """Return the violation for a reported store answer that no store's log confirms.

    `late` holds the events in which a store gave that answer, but only after `claim` reported it.
    """
    invariant, _, rule_id = NEEDS[claim.sort]
    name, end = id_text(claim.segment_id), claim.number
    answers = {at: place for (at, node), place in facts.latches.items() if node in facts.replicas}
    if claim.sort == "stored":
        answers = dict([facts.stored] if facts.stored else [])
    elif claim.sort == "length":
        end += facts.registered.offset if facts.registered else min(facts.starts)
    allowed = " or ".join(map(str, answers)) or "nothing, as no store has answered"
    text = f"segment {name} is said to end at {end}; allowed: {allowed}"
    if late:
        text = f"segment {name} is said to end at {end} before any store has answered that"
    about = frozenset({claim.segment_id})
    return LogViolation(
        claim.place, invariant, rule_id, text, late or tuple(answers.values()), about
    )
