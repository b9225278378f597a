"""Works out from a run's events which answers clients got, for the invariants of harm.

This is for runs that are only a list of calls. Unlike a simulated cluster, they do not say which
client asked, or what each frontend has been told. Two log records may have equal values, so each
is identified here by its segment and offset.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from malachi_model.checker.calls.events import Event
from malachi_model.checker.invariants.projection import (
    listing_in,
    range_entry,
    sources_of,
)
from malachi_model.checker.invariants.queries import as_cursor
from malachi_model.checker.invariants.run_history import (
    AckedBatch,
    RunLog,
    kept_prefix_length,
    record_at,
)
from malachi_model.checker.invariants.run_state import RunState
from malachi_model.checker.invariants.subjects import effects_of
from malachi_model.spec.answers import Answer, Consumed, Holding, Receipt, Stream, Written
from malachi_model.spec.replies import Produced, Records
from malachi_model.spec.truth import Passed, entry_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Count, Cursor, Offset, Page, RangeId, Record, Skip

_CACHE_IGNORES = ("id",)  # it only tells apart the objects of one run
EXPOSURE = "it needs to know what a frontend has been told, and a case makes up its refreshes"
CAUSE = "it needs to know whether a request has a cause to fail, which a case does not say"
CALLERS = "it is about timers or retention, which a case does not run"
UNANSWERED: Mapping[str, str] = {
    "no_acknowledged_record_is_hidden": EXPOSURE,
    "no_cursor_passes_a_promised_record": "a case does not say which consumer read a page",
    "no_consumer_is_caught_up_while_records_are_stored": EXPOSURE,
    "nothing_that_was_confirmed_is_forgotten": EXPOSURE,
    "records_are_kept_where_the_operator_asked": EXPOSURE,
    "no_batch_goes_back_to_a_sealed_segment": EXPOSURE,
    "a_consumer_is_never_stuck": CAUSE,
    "no_request_fails_without_a_cause": CAUSE,
    "a_wrong_request_is_refused": "a case does not say which requests are wrong",
    "no_producer_waits_for_ever": CALLERS,
    "no_record_expires_before_its_time": CALLERS,
    "no_record_outlives_its_retention": CALLERS,
    "no_segment_is_closed_without_a_cause": CALLERS,
}
"""The invariants of harm that a stream of events cannot check, each with the reason."""


@dataclass(slots=True)
class ConsumerProgress:
    """The records delivered to one consumer so far.

    Events do not say which consumer read a page. So a page is assigned to this consumer if it
    begins at the cursor where the consumer's last page ended.
    """

    given: set[bytes] = field(default_factory=set)
    last: dict[bytes | None, Written] = field(default_factory=dict)
    """For each key, the record that the consumer received last."""


class ClientAnswers:
    """Derives the answers that clients get in each step of one run."""

    def __init__(self, history: RunLog) -> None:
        self.history = history
        self._consumers: dict[tuple[RangeId, Cursor], ConsumerProgress] = {}

    def answers_in_step(self, before: RunState, after: RunState) -> Iterator[Answer]:
        """Yield the answers that clients get in one step, and track each consumer's progress."""
        yield from self._replica_counts(after)
        event = after.event
        if after.is_made_up:
            return
        if isinstance(event.reply, Produced):
            yield self._produce_receipt(after)
        elif (
            isinstance(event, Event)
            and isinstance(event.reply, Page)
            and sources_of(event.before, event.args["range"])
        ):
            yield self._record_page(before)

    def _replica_counts(self, state: RunState) -> Iterator[Holding]:
        """Yield how many replicas hold each acknowledged batch that the last event affected.

        A batch is affected if it is new, or if a copy of its segment lost records.
        """
        batches, copies = list(self.history.latest), state.now.copies
        for each in filter(copies.__contains__, state.touched):
            own = state.before.copies.get(each)
            # The (broker, log) pairs before the event. None stands for one log shared by all
            # replicas.
            old = [(None, state.before.logs.get(each))] if own is None else [*own.items()]
            now = copies.get(each, {})
            if any(
                log
                and (
                    it is None
                    or it not in now
                    or kept_prefix_length(log, now[it]) < len(log.records)
                )
                for it, log in old
            ):
                listed = self.history.topic_of(each.range_id).batches.get(each.range_id, ())
                batches += [it for it in listed if it.said.segment_id == each]
        for said, is_stored, *_ in batches:
            segment = entry_of(listing_in(state.plane, said.segment_id.range_id), said.segment_id)
            if is_stored and segment and segment.replica_set and said.segment_id in copies:
                logs = copies[said.segment_id].values()
                fewest = min(
                    sum(record_at(log, it.offset or 0) == it for log in logs) for it in said.records
                )
                yield Holding(fewest, len(segment.replica_set))

    def _produce_receipt(self, state: RunState) -> Receipt:
        """Return the offsets that a produce reported, and those where its records really are."""
        reported = (
            (each.range_id, offset)
            for each in state.event.reply.placements
            for offset in range(each.first, each.last + 1)
        )
        # Pair each acknowledged batch with its request to a store, whose `asked[0]` is the batch
        # sent.
        stored = (
            (batch.said.segment_id.range_id, each.offset or 0)
            for batch, made in zip(
                self.history.latest, effects_of(state.event, "replicate"), strict=False
            )
            for each in batch.said.records
            if record_at(state.log(batch.said.segment_id, made.asked[0].primary), each.offset or 0)
            == each
        )
        return Receipt(frozenset(reported), frozenset(stored))

    def _record_page(self, state: RunState) -> Consumed:
        """Add a page to its consumer's progress, and return it in the form for the invariants.

        The result also has the consumer's earlier records, if the page repeats them or has more
        records of their key.
        """
        event, page = state.event, state.event.reply
        assert isinstance(event, Event), "a frontend serves pages"
        range_id = event.args["range"]
        asked = as_cursor(event.args["cursor"])
        cursor = as_cursor(page.cursor)
        sources = sources_of(event.before, range_id)
        block = range_entry(event.before.view, range_id)
        assert block is not None, "it has sources"

        def as_written(source: RangeId, record: Record) -> Written:
            value = f"{source} {record.offset} {record.value!r}".encode()
            position = state.position(record.key, block.keyspace_size)
            return Written(
                value, position, source, record.offset or Offset(0), replace(record, value=value)
            )

        # The records that stores returned. `asked[1]` is the segment that was read.
        read = {
            id(record): as_written(made.asked[1].range_id, record)
            for made in effects_of(event, "read")
            if isinstance(made.answer, Records)
            for record in made.answer.records
        }
        consumer = self._consumers.pop((range_id, asked), None) or ConsumerProgress()
        self._consumers[range_id, cursor] = consumer
        new = [read.get(id(each)) or as_written(range_id, each) for each in page.records]
        earlier = {each.value: each for each in new if each.value in consumer.given}
        earlier |= {it.value: it for each in new if (it := consumer.last.get(each.record.key))}
        order = set()
        for each in new:
            last = consumer.last.get(each.record.key)
            if last is not None and self._is_acked_before(each, last):
                order.add((each.value, last.value))
            consumer.given.add(each.value)
            consumer.last[each.record.key] = each
        streamed = state.records_between(event.before, range_id, asked, cursor)
        passed = [(sources[it.source], it) for it in streamed]
        expired = frozenset(
            as_written(*it) for it in ((s, p.record) for s, p in passed if self._has_expired(s, p))
        )
        records = tuple(each.record for each in (*earlier.values(), *new))
        skips = tuple(_split_skips(page.skips, passed))
        stream = Stream(range_id, range(block.key_start, block.key_end), records, skips, "paused")
        stored = frozenset((*read.values(), *earlier.values())) | expired
        # No record is due (the empty set), as the events do not say what the frontend must know.
        return Consumed(
            (stream,), frozenset(), stored, expired, frozenset(order), event.args["max"], len(new)
        )

    def _batches_at(self, range_id: RangeId, offset: int) -> list[AckedBatch]:
        return self.history.topic_of(range_id).by_offset.get(range_id, {}).get(offset, [])

    def _has_expired(self, source: RangeId, passed: Passed) -> bool:
        """Return whether a record that a consumer has passed was removed with its segment."""
        batches = self._batches_at(source, passed.offset)
        return not passed.is_stored and any(
            it.said.segment_id in self.history.gone for it in batches
        )

    def _is_acked_before(self, one: Written, other: Written) -> bool:
        """Return whether one record was certainly acknowledged before another was sent."""
        first, second = (self._batches_at(each.range_id, each.offset) for each in (one, other))
        is_known = len(first) == len(second) == 1 and first[0].is_stored and second[0].is_stored
        return is_known and first[0].acknowledged_at < second[0].sent_at


def _split_skips(skips: tuple[Skip, ...], passed: list[tuple[RangeId, Passed]]) -> Iterator[Skip]:
    """Split a page's skips (reports of lost offsets) into one skip for each lost record.

    Only records that the run has seen count, because a recorded run may begin above offset 0. A
    skip of unknown length is kept as it is.
    """
    for skip in skips:
        if skip.offsets is None:
            yield skip
            continue
        covered = range(skip.from_offset, skip.from_offset + skip.offsets)
        known = {it.offset for source, it in passed if source == skip.source_range_id}
        for offset in sorted(filter(covered.__contains__, known)):
            yield replace(skip, from_offset=offset, offsets=Count(1))
