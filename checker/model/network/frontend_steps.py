"""The invariants of one step of a frontend. `step_judge` says what they are for."""

from typing import Any, NamedTuple

from malachi_model.checker.model.network.definitions import (
    after_report,
    fences_of,
    head_of,
    heads_in_line,
    is_active,
    is_expired,
    is_key_of,
    listed_in,
    range_of,
    retired_heads,
    to_owner,
)
from malachi_model.checker.model.network.steps import Due, Step, StepInvariants, expect
from malachi_model.checker.model.network.truth import as_cursor, name_of
from malachi_model.reference import controlplane
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.closing import Closing
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.values import RequestId, Segment, Topic
from malachi_model.spec import replies
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    START,
    Count,
    Cursor,
    Offset,
    Origin,
    Page,
    Placement,
    Skip,
    Source,
)

WRONG_ARGUMENTS = (replies.InvalidArgument, replies.InvalidTopicName, replies.NoVnode)
FORWARDED = (m.Commit, m.GetCommitted, m.AddVnode)


class Outcome(NamedTuple):
    """What a clause makes of one job."""

    job: Job | None
    """None if it has ended."""
    due: list[Due]


def a_request_begins_one_job(step: Step[Frontend, Delivery[m.Request]]) -> str | None:
    """[TGT-35] Only a client's newest request begins a job, and only a produce uses a kept view."""
    front, request, operation = (
        step.before,
        step.event.message.request,
        step.event.message.operation,
    )
    if request.client in front.taken and request.number <= front.taken[request.client]:
        return expect(step)
    job = Job(request, operation, ticks=0, silence=0)
    answer = step.sends[0][1] if step.sends else None
    if isinstance(answer, m.Response) and isinstance(answer.result, WRONG_ARGUMENTS):
        outcome = _end(job, answer.result)  # the invariants of answers judge the refusal
    elif isinstance(operation, m.Produce) and operation.topic in front.views:
        outcome = _produce(front, job, operation, front.views[operation.topic])
    else:
        outcome = _ask(front, job)
    return _leads_to(step, request, outcome, taken=front.taken.set(request.client, request.number))


def each_job_asks_again_or_gives_up(step: Step[Frontend, Tick]) -> str | None:
    """[TGT-45] A tick drops the views, ages each job, and gives up silent heads and late jobs."""
    front, settings = step.before, step.before.settings
    jobs, due, suspects = front.jobs, [], step.event.suspects
    for request in sorted(jobs):
        job = jobs[request]
        job = replace(job, ticks=job.ticks + 1, silence=job.silence + 1)
        if job.segment is not None and job.segment.seal is None:
            primary = job.segment.replicas[0].broker
            if job.silence >= settings.patience or primary in step.event.suspects:
                job, suspects = replace(job, given_up=job.segment.id), suspects | {primary}
        if job.ticks >= settings.timeout:
            jobs = jobs.delete(request)
            due += _end(job, m.Unavailable()).due
        else:
            jobs = jobs.set(request, job)
            due += _ask(replace(front, suspects=suspects), job).due
    return expect(step, due, suspects=suspects, views=Map(), jobs=jobs)


def a_job_goes_on_as_its_view_allows(step: Step[Frontend, Delivery[m.View]]) -> str | None:
    """[TGT-38, TGT-39, TGT-40, TGT-41, TGT-43, TGT-44] A view takes its own job one step on."""
    front, view = step.before, step.event.message.topic
    job = _job_for(step)
    if job is None:
        return expect(step)
    match operation := job.operation:
        case m.Produce():
            outcome = _produce(front, job, operation, view)
            return _leads_to(step, job.request, outcome, views=front.views.set(view.name, view))
        case m.Consume():
            outcome = _consume(job, operation, view)
        case m.Roll():
            outcome = _roll(job, operation, view)
        case m.Describe():
            ranges = m.Ranges(controlplane.ranges_of(view.metadata, view.name))
            outcome = _end(job, ranges if view.metadata.topics else replies.NoSuchTopic())
        case _:
            outcome = _command(step, job, view)
    return _leads_to(step, job.request, outcome)


def a_redirected_job_asks_again(step: Step[Frontend, Delivery[m.Moved]]) -> str | None:
    """[TGT-37] `Moved` adds to the ring, and its job asks the owner in the new ring."""
    job = _job_for(step)
    if job is None:
        return expect(step)
    joined = step.before.joined | step.event.message.ring
    outcome = _ask(replace(step.before, joined=joined), job)
    return _leads_to(step, job.request, outcome, joined=joined)


def a_decision_ends_a_job_without_a_segment(
    step: Step[Frontend, Delivery[m.Decided]],
) -> str | None:
    """[TGT-37] `Decided` ends its job, unless a segment may have that job's batch."""
    job = _job_for(step)
    if job is None or job.segment is not None:
        return expect(step)
    return _leads_to(step, job.request, _end(job, step.event.message.result))


def a_store_is_heard_only_on_the_jobs_segment(
    step: Step[Frontend, Delivery[m.Stored | m.Absent | m.Closed | m.Served]],
) -> str | None:
    """[TGT-37, TGT-38, TGT-39, TGT-42] A job acts on a store's reply about its own segment."""
    front, reply = step.before, step.event.message
    job = _job_for(step)
    if job is None or job.segment is None or job.segment.id != reply.segment_id:
        return expect(step)
    match reply, job.operation:
        case m.Stored(_, segment_id, first), m.Produce(_, records):
            last = first + len(records) - 1
            outcome = _end(job, Placement(segment_id.range_id, Offset(first), Offset(last)))
        case m.Absent(), _:
            outcome = _ask(front, replace(job, segment=None, given_up=reply.segment_id))
        case m.Served() as served, m.Consume() as consume:
            outcome = _page(job, consume, served)
        case _:
            outcome = _ask(front, replace(job, given_up=reply.segment_id))
    return _leads_to(step, job.request, outcome)


def a_job_seals_where_a_majority_is_fenced(step: Step[Frontend, Delivery[m.Fenced]]) -> str | None:
    """[TGT-18, TGT-19] Each job that closes the head notes the end, and seals or levels."""
    front, fenced = step.before, step.event.message
    jobs, due = front.jobs, []
    for request, job in front.jobs.items():
        if job.closing is not None and job.closing.segment.id == fenced.segment_id:
            closing, tails = after_report(job.closing, fenced)
            jobs = jobs.set(request, replace(job, closing=closing))
            due += tails
            if closing is None:
                seal = m.RecordSeal(request, fenced.segment_id, fenced.end, fenced.size)
                due.append(to_owner(front.settings, front.joined, seal))
    return expect(step, due, jobs=jobs)


def _job_for(step: Step[Frontend, Delivery[Any]]) -> Job | None:
    return step.before.jobs.get(step.event.message.request)


def _leads_to(
    step: Step[Frontend, object], request: RequestId, outcome: Outcome, **changes: object
) -> str | None:
    """Expect a step that brings one job to this outcome, and leaves the others alone."""
    jobs = step.before.jobs
    if outcome.job is not None:
        jobs = jobs.set(request, outcome.job)
    elif request in jobs:
        jobs = jobs.delete(request)
    return expect(step, outcome.due, jobs=jobs, **changes)


# What each operation does with a view.


def _produce(front: Frontend, job: Job, produce: m.Produce, view: Topic) -> Outcome:
    if job.segment is None:
        range_id = range_of(view, produce.records[0].key)
        heads = [] if range_id is None else heads_in_line(view, range_id)
        if not heads:
            return _ask(front, job)
        segment = heads[0]
    elif (listed := listed_in(view, job.segment.id)) is not None:
        segment, range_id = listed, listed.id.range_id
    else:
        return _end(job, m.Unavailable()) if is_expired(view, job.segment.id) else Outcome(job, [])
    if segment.seal is not None:
        return _turn_to(job, segment, m.Locate(job.request, segment))
    if segment.id.range_id != range_id or segment.id == job.given_up:
        return _close(job, segment)
    return _turn_to(job, segment, m.Append(job.request, segment, produce.records))


def _consume(job: Job, consume: m.Consume, view: Topic) -> Outcome:
    if consume.range_id not in view.metadata.ranges:
        return _end(job, replies.NoSuchRange())
    page = job.page or Page((), consume.cursor, ())
    cursor, skips = as_cursor(page.cursor), page.skips
    for source in (*view.metadata.ranges[consume.range_id].parents, consume.range_id)[
        cursor.source :
    ]:
        log, is_own = view.logs[source], source == consume.range_id
        if cursor.offset < log.start:
            origin = Origin.START if consume.cursor == START else Origin.CURSOR
            count, kind = log.start - cursor.offset, Source.SELF if is_own else Source.ANCESTOR
            skips += (Skip(consume.range_id, source, cursor.offset, Count(count), origin, kind),)
            cursor = Cursor(cursor.source, Offset(log.start))
        for segment in log.segments:
            if segment.seal is not None and segment.seal.end <= cursor.offset:
                continue
            job = replace(job, view=view, page=Page((), cursor, skips))
            if segment.seal is None and (segment.id == job.given_up or not is_active(view, source)):
                return _close(job, segment)
            read = m.Read(job.request, segment, cursor.offset, consume.max_records)
            return _turn_to(job, segment, read)
        if not is_own:
            cursor = Cursor(cursor.source + 1, Offset(0))
    return _end(job, Page((), cursor, skips))


def _page(job: Job, consume: m.Consume, served: m.Served) -> Outcome:
    assert job.view is not None
    assert job.page is not None
    block, cursor = job.view.metadata.ranges[consume.range_id], as_cursor(job.page.cursor)
    source, span = (*block.parents, consume.range_id)[cursor.source], served.span
    if (served.segment_id.range_id, span.start) != (source, cursor.offset):
        return Outcome(job, [])
    records = tuple(
        replace(record, offset=Offset(offset))
        for offset, record in enumerate(span.records, span.start)
        if is_key_of(block, record.key)
    )
    page = Page(records, Cursor(cursor.source, Offset(span.end)), job.page.skips)
    if span.records and not records:
        return _consume(replace(job, page=page), consume, job.view)
    return _end(job, page)


def _roll(job: Job, roll: m.Roll, view: Topic) -> Outcome:
    if job.segment is not None:
        listed = listed_in(view, job.segment.id)
        is_closed = is_expired(view, job.segment.id) if listed is None else listed.seal is not None
        return _end(job, replies.Ok()) if is_closed else _close(job, job.segment)
    if roll.range_id not in view.metadata.ranges:
        return _end(job, replies.NoSuchRange())
    head = head_of(view.logs[roll.range_id])
    if head is None:
        return _end(job, replies.Ok())
    return _close(replace(job, segment=head, silence=0), head)


def _command(step: Step[Frontend, object], job: Job, view: Topic) -> Outcome:
    front, heads = step.before, retired_heads(view)
    if heads:
        # Which of them it closes first is free.
        fenced = [it.segment for _, it in step.sends if isinstance(it, m.Fence)]
        return _close(job, next((head for head in heads if head in fenced), heads[0]))
    assert isinstance(job.operation, m.TopicCommand)
    operate = m.Operate(job.request, job.operation, view.version)
    return Outcome(job, [to_owner(front.settings, front.joined, operate)])


# The phrases of the chapter.


def _ask(front: Frontend, job: Job) -> Outcome:
    operation = job.operation
    question: m.Routed
    if isinstance(operation, FORWARDED):
        question = m.Forward(job.request, operation)
    elif isinstance(operation, m.Produce) and job.segment is None:
        key = operation.records[0].key if operation.records else None
        question = m.OpenSegment(job.request, operation.topic, key, front.suspects)
    else:
        name = name_of(operation)
        assert name is not None
        question = m.Fetch(job.request, name)
    return Outcome(job, [to_owner(front.settings, front.joined, question)])


def _turn_to(job: Job, segment: Segment, message: m.Message) -> Outcome:
    """Send a message to the primary of a head, or to all replicas of a sealed segment."""
    is_new = job.segment is None or job.segment.id != segment.id
    job = replace(job, segment=segment, silence=0 if is_new else job.silence, closing=None)
    disks = segment.replicas[:1] if segment.seal is None else segment.replicas
    return Outcome(job, [(disk.broker, message) for disk in disks])


def _close(job: Job, head: Segment) -> Outcome:
    is_begun = job.closing is not None and job.closing.segment.id == head.id
    return Outcome(job if is_begun else replace(job, closing=Closing(head, Map())), fences_of(head))


def _end(job: Job, result: m.Result) -> Outcome:
    return Outcome(None, [(job.request.client, m.Response(job.request, result))])


FRONTEND_INVARIANTS: StepInvariants = {
    Tick: (each_job_asks_again_or_gives_up,),
    m.Request: (a_request_begins_one_job,),
    m.View: (a_job_goes_on_as_its_view_allows,),
    m.Moved: (a_redirected_job_asks_again,),
    m.Decided: (a_decision_ends_a_job_without_a_segment,),
    m.Stored: (a_store_is_heard_only_on_the_jobs_segment,),
    m.Absent: (a_store_is_heard_only_on_the_jobs_segment,),
    m.Closed: (a_store_is_heard_only_on_the_jobs_segment,),
    m.Served: (a_store_is_heard_only_on_the_jobs_segment,),
    m.Fenced: (a_job_seals_where_a_majority_is_fenced,),
}
