"""Defects of the frontend.

The arguments of `@seeded` are the defect's number, the events at which it replaces the correct
`frontend.step`, a scripted run that shows it, and the invariant that breaks there. A defect returns
the new state and the messages to send, or None to leave the event to the correct step.

A *job* is a request in progress, and a *view* is a topic's metadata as a vnode has sent it. For a
produce, `job.segment` is the one segment that may have the batch. Setting it to None makes the
frontend believe that the batch is stored nowhere.
"""

from collections.abc import Callable
from dataclasses import replace

from malachi_model.extensions.target.model.defects import arrangements as runs
from malachi_model.extensions.target.model.defects import client_arrangements as client_runs
from malachi_model.extensions.target.model.defects import load_arrangements as load_runs
from malachi_model.extensions.target.model.defects import operator_arrangements as operator_runs
from malachi_model.extensions.target.model.defects.seeding import (
    seeder,
    with_logs,
    with_messages,
    without,
)
from malachi_model.extensions.target.model.invariants import answer_invariants as answers
from malachi_model.extensions.target.model.invariants import copy_invariants as copies
from malachi_model.extensions.target.model.invariants import liveness_invariants as liveness
from malachi_model.extensions.target.model.invariants import operator_invariants as operators
from malachi_model.reference.target import consuming, frontend
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.frontend import Frontend, Stepped
from malachi_model.reference.target.jobs import Job, Wait
from malachi_model.reference.target.values import Log, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Ok
from malachi_model.spec.vocabulary import Cursor, Offset, Page, RangeId

seeded = seeder("frontend")


def _job_of(node: Frontend, reply: frontend.Reply, kind: type) -> Job | None:
    """Return the job that a reply is for, if its operation is of this kind."""
    job = None if reply.request is None else node.jobs.get(reply.request)
    return job if job is not None and isinstance(job.operation, kind) else None


def _seeing(node: Frontend, event: Delivery[m.View], topic: Topic) -> Stepped:
    """Take a step as if a view had shown this topic."""
    return frontend.step(node, replace(event, message=replace(event.message, topic=topic)))


def _with_job(node: Frontend, job: Job) -> Frontend:
    return replace(node, jobs=node.jobs.set(job.request, job))


def _with_results(stepped: Stepped, change: Callable[[m.Result], m.Result]) -> Stepped:
    """Return a step in which each answer to a client is changed."""
    return with_messages(stepped, m.Response, lambda it: replace(it, result=change(it.result)))


# Requests.


@seeded(21, m.Request, runs.repeated_request, answers.a_producer_is_told_where_its_records_are)
def repeated_request_is_served_again(node: Frontend, event: Delivery[m.Request]) -> Stepped | None:
    """[TGT-35] A frontend forgets a request when it has replied it."""
    if event.message.request in node.jobs:
        return None
    # `taken` has each client's latest request number, by which the frontend detects duplicates.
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


@seeded(24, m.Moved, runs.stale_ring, liveness.every_valid_request_succeeds)
def ring_stays_stale(node: Frontend, _event: Delivery[m.Moved]) -> Stepped:
    """[TGT-20] A frontend does not learn of a vnode that has joined."""
    # Ignore the redirect `Moved`, which carries the new ring.
    return node, ()


# Producing.


@seeded(
    25,
    m.Closed,
    runs.fence_before_the_confirmations,
    answers.a_producer_is_told_where_its_records_are,
)
def closed_is_taken_for_absent(node: Frontend, event: Delivery[m.Closed]) -> Stepped | None:
    """[TGT-39] A frontend sends a batch to the next segment though the last may have it."""
    # `Closed` leaves open whether the segment has the batch. `Absent` says that it does not.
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
    # Relabel the reply with the job's current segment, so that the check always passes.
    return frontend.step(node, replace(event, message=m.Absent(job.request, job.segment.id)))


@seeded(27, m.View, runs.expiry_before_the_answer, answers.a_producer_is_told_where_its_records_are)
def expired_batch_is_sent_again(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-39] A frontend sends a batch again when the segment that may have it has expired."""
    job = _job_of(node, event.message, m.Produce)
    if job is None or job.segment is None or not event.message.topic.has_expired(job.segment.id):
        return None
    return frontend.step(_with_job(node, replace(job, segment=None)), event)


@seeded(28, m.Decided, runs.repeated_opening, answers.a_refused_request_has_no_effect)
def sent_batch_is_refused(node: Frontend, event: Delivery[m.Decided]) -> Stepped | None:
    """[TGT-37] A frontend passes a refusal on, although it has sent the batch to a primary."""
    job = _job_of(node, event.message, m.Produce)
    if job is None:
        return None
    # The correct step ignores the vnode's refusal (`Decided`) while the job has a segment.
    return frontend.step(_with_job(node, replace(job, segment=None)), event)


# Closing.


@seeded(29, m.Fenced, runs.roll_at_a_short_copy, copies.no_acknowledged_record_lies_above_a_seal)
def roll_seals_after_one_fence(node: Frontend, event: Delivery[m.Fenced]) -> Stepped:
    """[TGT-18] A frontend seals an active segment where the first replica that replies ends."""
    # Pretend that every replica has reported this same end, which makes a majority at once.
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
    # The correct step has kept the job, to wait for the seal. End it now instead.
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
    # Begin the job, drop its `Fetch`, and deliver the cached view as if it were the reply.
    begun, _ = frontend.step(node, event)
    if request in node.jobs or request not in begun.jobs:
        return None
    cached = m.View(request, node.views[consume.range_id.topic])
    return frontend.step(begun, Delivery(event.sender, cached, event.now))


@seeded(32, m.View, runs.unfinished_split, answers.no_cursor_leaves_a_range_that_takes_records)
def cursor_leaves_an_open_ancestor(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-41] A consume passes the active segment of a retired range, and does not close it."""
    topic = event.message.topic
    if _job_of(node, event.message, m.Consume) is None:
        return None

    # Hide the active segment (`head`) of each retired range, as if it had never been opened.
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

    # Make that segment look expired, so that the consumer is told of a gap.
    def without_oldest(_range_id: RangeId, log: Log) -> Log:
        for oldest in log.segments[:1]:
            if oldest.seal is not None and oldest.primary.broker in node.suspects:
                return replace(log, start=oldest.seal.end, segments=log.segments[1:])
        return log

    return _seeing(node, event, with_logs(event.message.topic, without_oldest))


@seeded(34, m.View | m.Served, runs.use_after_expiry, answers.a_page_has_what_its_cursor_passes)
def skip_is_not_reported(node: Frontend, event: Delivery[m.View | m.Served]) -> Stepped:
    """[TGT-40] A page passes expired records in silence."""

    def silenced(result: m.Result) -> m.Result:
        return replace(result, skips=()) if isinstance(result, Page) else result

    return _with_results(frontend.step(node, event), silenced)


@seeded(35, Tick, runs.reading_on_limited_links, liveness.repeated_consumes_make_progress)
def consume_begins_again_at_each_tick(node: Frontend, event: Tick) -> Stepped:
    """[TGT-42] At a tick, a consume forgets the records that its cursor has passed."""
    # `job.page` holds the cursor so far. Without it, the job starts at the client's cursor.
    jobs = Map((request, replace(job, page=None)) for request, job in node.jobs.items())
    return frontend.step(replace(node, jobs=jobs), event)


@seeded(92, m.Served, client_runs.quiet_half, liveness.repeated_consumes_make_progress)
def consume_times_out_despite_progress(node: Frontend, event: Delivery[m.Served]) -> Stepped | None:
    """[TGT-42] The timeout of a consume also counts the ticks in which its cursor has moved."""
    job = _job_of(node, event.message, m.Consume)
    after, sends = frontend.step(node, event)
    if job is None or job.request not in after.jobs:
        return None
    # The correct step resets `ticks` to 0 when the cursor moves. Undo that.
    return _with_job(after, replace(after.jobs[job.request], ticks=job.ticks)), sends


@seeded(
    93,
    m.Served,
    client_runs.read_into_an_omitted_segment,
    answers.a_page_has_what_its_cursor_passes,
)
def omitted_segment_is_passed(node: Frontend, event: Delivery[m.Served]) -> Stepped | None:
    """[TGT-40] A consume takes a gap in a partial view for the end of the sealed segments."""
    after, sends = frontend.step(node, event)
    job = _job_of(after, event.message, m.Consume)
    if job is None or job.page is None or job.view is None:
        return None
    # At a gap, the correct step sends a `Fetch` for the segment at the cursor. Instead, jump to the
    # end of the sealed segments (`edge`) of the range or ancestor that the cursor is in.
    for _, message in sends:
        if isinstance(message, m.Fetch) and message.place is not None:
            range_id, index = message.place.range_id, message.place.cursor.source
            edge = job.view.logs[job.view.sources_of(range_id)[index]].edge
            passed = replace(job, page=replace(job.page, cursor=Cursor(index, Offset(edge))))
            return frontend.use_view(after, passed, job.view)
    return None


# The end of a range.


@seeded(94, m.View, client_runs.cursor_beyond_the_end, answers.a_cursor_beyond_the_end_is_refused)
def wild_cursor_is_caught_up(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-62] A consume gets an empty page where a view shows its cursor to be beyond the end."""
    job = _job_of(node, event.message, m.Consume)
    if job is None:
        return None
    assert isinstance(job.operation, m.Consume)
    empty = Page((), job.operation.cursor)
    stepped = frontend.step(node, event)
    return _with_results(stepped, lambda it: empty if it == consuming.BEYOND_THE_END else it)


@seeded(95, m.View, client_runs.cursor_beyond_the_end, answers.a_cursor_beyond_the_end_is_refused)
def wild_cursor_is_committed(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-62] A frontend passes a commit on without checking its cursor."""
    job = _job_of(node, event.message, m.Commit)
    if job is None or job.is_checked:
        return None
    # A `Moved` makes a job ask the vnode again, and a commit marked as checked is then forwarded.
    unchecked = _with_job(node, replace(job, is_checked=True))
    return frontend.hear_reply(unchecked, m.Moved(job.request, node.joined))


@seeded(
    96,
    m.View,
    client_runs.consume_with_an_overtaken_view,
    answers.a_cursor_beyond_the_end_is_refused,
)
def late_view_refuses_a_consume(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-62] An old view refuses a cursor that the frontend itself has moved by a newer one."""
    job = _job_of(node, event.message, m.Consume)
    if job is None or job.page is None:
        return None
    assert isinstance(job.operation, m.Consume)
    # The correct step refuses only the client's own cursor, so pass the moved one off as that.
    as_asked = replace(job, operation=replace(job.operation, cursor=job.page.cursor))
    after, sends = frontend.step(_with_job(node, as_asked), event)
    refusal = m.Send(job.request.client, m.Response(job.request, consuming.BEYOND_THE_END))
    return (after, sends) if refusal in sends else None


@seeded(
    97, m.View, client_runs.commit_with_an_overtaken_view, answers.a_refused_request_has_no_effect
)
def late_view_refuses_a_commit(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-62] A frontend checks a commit again that it has passed on to the vnode."""
    job = _job_of(node, event.message, m.Commit)
    if job is None:
        return None
    return frontend.step(_with_job(node, replace(job, is_checked=False)), event)


@seeded(
    98,
    m.View | m.Served,
    client_runs.end_of_a_merged_range,
    answers.a_last_page_ends_a_retired_range,
)
def retired_range_seems_idle(node: Frontend, event: Delivery[m.View | m.Served]) -> Stepped:
    """[TGT-63] At the end of a retired range, a consumer gets an ordinary empty page."""

    def ordinary(result: m.Result) -> m.Result:
        return Page((), result.cursor, result.skips) if isinstance(result, m.LastPage) else result

    return _with_results(frontend.step(node, event), ordinary)


# Batches with many keys.


def _would_divide(job: Job, view: Topic) -> bool:
    """Whether the keys of a job's batch fall into several ranges."""
    assert isinstance(job.operation, m.Produce)
    return len({view.range_for(record.key) for record in job.operation.records}) > 1


@seeded(
    99, m.View, client_runs.batch_for_two_ranges, answers.a_producer_is_told_where_its_records_are
)
def batch_follows_its_first_key(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-61] A frontend sends an entire batch to the range of its first key."""
    job = _job_of(node, event.message, m.Produce)
    if job is None or not _would_divide(job, event.message.topic):
        return None
    # Calling `proceed` directly skips the division into parts, and it routes by the first key.
    wait = frontend.proceed(node, job, event.message.topic)
    if not isinstance(wait, Wait) or wait.to_vnode is not None:
        return None
    return _with_job(node, wait.job), wait.to_stores


@seeded(
    100,
    m.View,
    client_runs.split_before_the_answer,
    answers.a_producer_is_told_where_its_records_are,
)
def sent_batch_is_divided(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    """[TGT-61] A frontend divides a batch although a segment may have all of it."""
    job = _job_of(node, event.message, m.Produce)
    if job is None or not _would_divide(job, event.message.topic):
        return None
    return frontend.step(_with_job(node, replace(job, segment=None)), event)


@seeded(
    101, m.Stored, client_runs.batch_for_two_ranges, answers.each_record_of_a_batch_is_in_one_part
)
def first_part_ends_a_batch(node: Frontend, event: Delivery[m.Stored]) -> Stepped | None:
    """[TGT-61] A frontend answers a divided batch as soon as one part is stored."""
    job = _job_of(node, event.message, m.Produce)
    if job is None or job.batch is None:
        return None
    # The client is answered when the last job of its batch ends, so forget the other parts' jobs.
    others = Map(pair for pair in node.jobs.items() if pair[1].batch != job.batch)
    return frontend.step(_with_job(replace(node, jobs=others), job), event)


# Health.


def _overlooking(reason: m.Reason, stepped: Stepped) -> Stepped:
    """Return a step whose answers on health lack the obstacles of one kind."""

    def hopeful(result: m.Result) -> m.Result:
        if not isinstance(result, m.Health):
            return result
        return m.Health(tuple(each for each in result.obstacles if each.reason is not reason))

    return _with_results(stepped, hopeful)


@seeded(
    102,
    m.Inventory | Tick,
    operator_runs.health_with_a_dead_broker,
    operators.an_answer_on_health_is_true,
)
def health_ignores_a_silent_node(node: Frontend, event: Delivery[m.Inventory] | Tick) -> Stepped:
    """[TGT-64] A health check reports healthy although a node has not replied."""
    return _overlooking(m.Reason.SILENT, frontend.step(node, event))


@seeded(
    103,
    m.Inventory | Tick,
    operator_runs.health_with_an_unknown_disk,
    operators.no_lost_disk_is_listed_after_a_yes,
)
def health_ignores_a_stale_vnode(node: Frontend, event: Delivery[m.Inventory] | Tick) -> Stepped:
    """[TGT-64] A health check reports healthy although a vnode has missed a new disk or a
    retirement.
    """
    return _overlooking(m.Reason.BEHIND, frontend.step(node, event))


@seeded(
    104, m.Inventory | Tick, operator_runs.replaced_broker, operators.an_answer_on_health_is_true
)
def health_ignores_a_retired_broker(node: Frontend, event: Delivery[m.Inventory] | Tick) -> Stepped:
    """[TGT-64] A health check reports healthy although a segment lists a retired broker."""
    return _overlooking(m.Reason.RETIRED, frontend.step(node, event))


@seeded(
    105,
    m.Inventory | Tick,
    operator_runs.health_with_a_lost_disk,
    operators.an_answer_on_health_is_true,
)
def health_ignores_a_lost_disk(node: Frontend, event: Delivery[m.Inventory] | Tick) -> Stepped:
    """[TGT-64] A health check reports healthy although a segment lists a lost disk."""
    return _overlooking(m.Reason.LOST, frontend.step(node, event))


@seeded(
    106,
    m.Inventory | Tick,
    operator_runs.health_with_a_damaged_copy,
    operators.an_answer_on_health_is_true,
)
def health_ignores_a_damaged_copy(node: Frontend, event: Delivery[m.Inventory] | Tick) -> Stepped:
    """[TGT-64] A health check reports healthy although a listed copy is damaged."""
    return _overlooking(m.Reason.DAMAGED, frontend.step(node, event))


@seeded(
    107,
    m.Inventory | Tick,
    operator_runs.health_with_a_short_copy,
    operators.an_answer_on_health_is_true,
)
def health_ignores_a_short_copy(node: Frontend, event: Delivery[m.Inventory] | Tick) -> Stepped:
    """[TGT-64] A health check reports healthy although a listed copy ends below its seal."""
    return _overlooking(m.Reason.SHORT, frontend.step(node, event))


@seeded(
    108,
    m.Inventory,
    operator_runs.health_with_a_damaged_copy,
    operators.an_answer_on_health_is_true,
)
def health_trusts_an_old_report(node: Frontend, event: Delivery[m.Inventory]) -> Stepped | None:
    """[TGT-64] A check of health counts an inventory that answers an earlier request."""
    # Only health checks have a `survey`. Readdress the stale inventory to one that is in progress.
    checks = [job.request for job in node.jobs.values() if job.survey is not None]
    if not checks or event.message.request in checks:
        return None
    return frontend.hear_reply(node, replace(event.message, request=min(checks)))


@seeded(
    109, m.Audited, operator_runs.health_with_a_lost_disk, operators.an_answer_on_health_is_true
)
def health_misses_a_new_vnode(node: Frontend, event: Delivery[m.Audited]) -> Stepped:
    """[TGT-64] A check of health asks only the vnodes of the first ring."""
    # The check learns of further vnodes only from the ring in each reply.
    return frontend.hear_reply(node, replace(event.message, ring=node.settings.first_ring))


@seeded(
    110,
    m.Audited,
    operator_runs.handover_after_a_retirement,
    liveness.health_says_yes_once_all_is_healed,
)
def health_waits_for_a_retired_broker(node: Frontend, event: Delivery[m.Audited]) -> Stepped:
    """[TGT-64] A health check treats retired brokers as if they were not retired."""
    everyone = replace(event.message.membership, retired=frozenset())
    return frontend.hear_reply(node, replace(event.message, membership=everyone))


# Load.

Asking = m.View | m.Absent | m.Fenced | Tick
"""The events at which a produce that has already waited asks for a segment."""


@seeded(127, Asking, load_runs.crowd, liveness.every_valid_request_succeeds)
def producers_hide_their_age(node: Frontend, event: Delivery[m.ToFrontend] | Tick) -> Stepped:
    """[TGT-37] A frontend does not tell the vnode how long a produce has waited."""
    return with_messages(frontend.step(node, event), m.OpenSegment, lambda it: replace(it, ticks=0))


@seeded(135, m.Fenced, load_runs.scattered_producers, liveness.every_valid_request_succeeds)
def overdue_produce_gets_no_head_start(node: Frontend, event: Delivery[m.Fenced]) -> Stepped:
    """[TGT-38] A produce that has waited long asks for the next segment only after the seal."""
    # The correct step sends this `OpenSegment` right behind the seal, which saves a round trip.
    return without(frontend.step(node, event), lambda message: isinstance(message, m.OpenSegment))


@seeded(138, m.View, load_runs.crowd_with_a_latecomer, liveness.every_valid_request_succeeds)
def produce_never_yields(node: Frontend, event: Delivery[m.View]) -> Stepped:
    """[TGT-67] A produce sends its batch at once, although an older one has to go first."""
    return frontend.step(node, replace(event, message=replace(event.message, must_yield=False)))


@seeded(
    144,
    m.Fenced,
    load_runs.scattered_producers_with_high_patience,
    liveness.every_valid_request_succeeds,
)
def head_start_waits_for_patience(node: Frontend, event: Delivery[m.Fenced]) -> Stepped:
    """[TGT-38] A produce is overdue only after `patience` ticks, however high that setting is."""
    younger = {job.request for job in node.jobs.values() if job.ticks < node.settings.patience}
    return without(
        frontend.step(node, event),
        lambda message: isinstance(message, m.OpenSegment) and message.request in younger,
    )


@seeded(148, m.View, load_runs.crowd_that_pauses, liveness.every_valid_request_succeeds)
def yielding_produce_caches_its_view(node: Frontend, event: Delivery[m.View]) -> Stepped:
    """[TGT-67] A frontend caches a view that says to yield, so a new produce jumps the queue."""
    after, sends = frontend.step(node, event)
    cached, _ = produce_never_yields(node, event)
    return replace(after, views=cached.views), sends
