"""Defects of the frontend."""

from dataclasses import replace

from malachi_model.checker.model.defects.target import arrangements as runs
from malachi_model.checker.model.defects.target.seeding import (
    seeder,
    with_logs,
)
from malachi_model.checker.model.network import answer_invariants as answers
from malachi_model.checker.model.network import copy_invariants as copies
from malachi_model.checker.model.network import service_invariants as service
from malachi_model.reference.target import frontend
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.frontend import Frontend, Stepped
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.values import Log, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Ok
from malachi_model.spec.vocabulary import Page, RangeId

seeded = seeder("frontend")


def _job_of(node: Frontend, reply: m.View | m.Decided | m.Absent, kind: type) -> Job | None:
    """Return the job that a reply is for, if its operation is of this kind."""
    job = None if reply.request is None else node.jobs.get(reply.request)
    return job if job is not None and isinstance(job.operation, kind) else None


def _seeing(node: Frontend, event: Delivery[m.View], topic: Topic) -> Stepped:
    """Take a step as if a view had shown this topic."""
    return frontend.step(node, replace(event, message=replace(event.message, topic=topic)))


# Requests.


@seeded(21, m.Request, runs.repeated_request, answers.a_producer_is_told_where_its_records_are)
def repeated_request_is_served_again(node: Frontend, event: Delivery[m.Request]) -> Stepped | None:
    """[TGT-35] A frontend forgets a request when it has answered it."""
    if event.message.request in node.jobs:
        return None
    others = Map(pair for pair in node.taken.items() if pair[0] != event.message.request.client)
    return frontend.step(replace(node, taken=others), event)


@seeded(
    22,
    Start,
    runs.repeated_request_after_a_restart,
    answers.a_producer_is_told_where_its_records_are,
)
def restart_forgets_requests(node: Frontend, _event: Start) -> Stepped:
    """[TGT-35] A frontend that restarts does not know which requests it has taken."""
    return replace(node, taken=Map()), ()


@seeded(23, m.Request, runs.plain_requests, answers.a_wrong_request_is_refused)
def wrong_argument_is_accepted(node: Frontend, event: Delivery[m.Request]) -> Stepped | None:
    """[TGT-36] A consume of no records is taken for one of a single record."""
    consume = event.message.operation
    if not isinstance(consume, m.Consume) or consume.max_records > 0:
        return None
    accepted = replace(event.message, operation=replace(consume, max_records=1))
    return frontend.step(node, replace(event, message=accepted))


@seeded(24, m.Moved, runs.stale_ring, service.every_valid_request_succeeds)
def ring_stays_stale(node: Frontend, _event: Delivery[m.Moved]) -> Stepped:
    """[TGT-20] A frontend does not learn of a vnode that has joined."""
    return node, ()


# Producing.


@seeded(
    25,
    m.Closed,
    runs.fence_before_the_confirmations,
    answers.a_producer_is_told_where_its_records_are,
)
def closed_is_taken_for_absent(node: Frontend, event: Delivery[m.Closed]) -> Stepped | None:
    """[TGT-39] A frontend sends a batch to the next head though the last may have it."""
    absent = m.Absent(event.message.request, event.message.segment_id)
    if _job_of(node, absent, m.Produce) is None:
        return None
    return frontend.step(node, Delivery(event.sender, absent, event.now))


@seeded(26, m.Absent, runs.repeated_refusal, answers.a_producer_is_told_where_its_records_are)
def late_absent_frees_a_batch(node: Frontend, event: Delivery[m.Absent]) -> Stepped | None:
    """[TGT-39] A frontend does not check which segment a batch is absent from."""
    job = _job_of(node, event.message, m.Produce)
    if job is None or job.segment is None:
        return None
    return frontend.step(node, replace(event, message=m.Absent(job.request, job.segment.id)))


@seeded(27, m.View, runs.expiry_before_the_answer, answers.a_producer_is_told_where_its_records_are)
def expired_batch_is_sent_again(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-39] A frontend sends a batch again when the segment that may have it has expired."""
    job = _job_of(node, event.message, m.Produce)
    if job is None or job.segment is None or not event.message.topic.has_expired(job.segment.id):
        return None
    freed = node.jobs.set(job.request, replace(job, segment=None))
    return frontend.step(replace(node, jobs=freed), event)


@seeded(28, m.Decided, runs.repeated_opening, answers.a_refused_request_has_no_effect)
def sent_batch_is_refused(node: Frontend, event: Delivery[m.Decided]) -> Stepped | None:
    """[TGT-37] A frontend passes a refusal on, although it has sent the batch to a head."""
    job = _job_of(node, event.message, m.Produce)
    if job is None:
        return None
    unsent = node.jobs.set(job.request, replace(job, segment=None))
    return frontend.step(replace(node, jobs=unsent), event)


# Closing.


@seeded(29, m.Fenced, runs.roll_at_a_short_copy, copies.no_acknowledged_record_lies_above_a_seal)
def roll_seals_after_one_fence(node: Frontend, event: Delivery[m.Fenced]) -> Stepped:
    """[TGT-18] A frontend seals a head where the first replica that answers ends."""
    fenced, jobs = event.message, node.jobs
    for job in node.jobs.values():
        if job.closing is not None and job.closing.segment.id == fenced.segment_id:
            ends = Map((disk, fenced.end) for disk in job.closing.segment.replicas)
            jobs = jobs.set(job.request, replace(job, closing=replace(job.closing, ends=ends)))
    return frontend.step(replace(node, jobs=jobs), event)


@seeded(30, m.View, runs.plain_requests, answers.what_is_confirmed_as_closed_takes_no_records)
def roll_is_confirmed_before_the_seal(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-44] A frontend confirms a roll when it has sent the fences."""
    job = _job_of(node, event.message, m.Roll)
    after, sends = (node, ()) if job is None else frontend.step(node, event)
    if job is None or job.request not in after.jobs:
        return None
    confirmation = m.Send(job.request.client, m.Response(job.request, Ok()))
    return replace(after, jobs=after.jobs.delete(job.request)), (*sends, confirmation)


# Consuming.


@seeded(
    31,
    m.Request,
    runs.read_at_a_stale_frontend,
    answers.no_consumer_is_caught_up_while_records_are_stored,
)
def consume_uses_a_cached_view(node: Frontend, event: Delivery[m.Request]) -> Stepped | None:
    """[TGT-40] A consume uses the view that a produce has left, and fetches none."""
    request, consume = event.message.request, event.message.operation
    if not isinstance(consume, m.Consume) or consume.range_id.topic not in node.views:
        return None
    begun, _ = frontend.step(node, event)
    if request in node.jobs or request not in begun.jobs:
        return None
    cached = m.View(request, node.views[consume.range_id.topic])
    return frontend.step(begun, Delivery(event.sender, cached, event.now))


@seeded(32, m.View, runs.unfinished_split, answers.no_cursor_leaves_a_range_that_takes_records)
def cursor_leaves_an_open_ancestor(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-41] A consume passes the head of a retired range, and does not close it."""
    topic = event.message.topic
    if _job_of(node, event.message, m.Consume) is None:
        return None

    def without_head(range_id: RangeId, log: Log) -> Log:
        is_kept = log.head is None or topic.is_active(range_id)
        if is_kept:
            return log
        return replace(log, segments=log.segments[:-1], next_seq=log.next_seq - 1)

    return _seeing(node, event, with_logs(topic, without_head))


@seeded(33, m.View, runs.read_with_a_suspected_primary, answers.no_loss_is_told_that_did_not_happen)
def suspected_segment_is_skipped(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-40] A consume skips a range's oldest segment if its first replica is suspected."""
    if _job_of(node, event.message, m.Consume) is None:
        return None

    def without_oldest(_range_id: RangeId, log: Log) -> Log:
        for oldest in log.segments[:1]:
            if oldest.seal is not None and oldest.primary.broker in node.suspects:
                return replace(log, start=oldest.seal.end, segments=log.segments[1:])
        return log

    return _seeing(node, event, with_logs(event.message.topic, without_oldest))


@seeded(34, m.View | m.Served, runs.use_after_expiry, answers.a_page_has_what_its_cursor_passes)
def skip_is_not_reported(node: Frontend, event: Delivery[m.View | m.Served]) -> Stepped:
    """[TGT-40] A page passes expired records in silence."""

    def silenced(message: m.Message) -> m.Message:
        if isinstance(message, m.Response) and isinstance(message.result, Page):
            return replace(message, result=replace(message.result, skips=()))
        return message

    after, sends = frontend.step(node, event)
    return after, tuple(m.Send(to, silenced(message)) for to, message in sends)


@seeded(35, Tick, runs.reading_on_limited_links, service.repeated_consumes_make_progress)
def consume_begins_again_at_each_tick(node: Frontend, event: Tick) -> Stepped:
    """[TGT-42] At a tick, a consume forgets the records that its cursor has passed."""
    jobs = Map((request, replace(job, page=None)) for request, job in node.jobs.items())
    return frontend.step(replace(node, jobs=jobs), event)
