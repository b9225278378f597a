"""The frontend of revision 1."""

from malachi_model.checker.model.revision1 import consuming
from malachi_model.reference.target import closing, producing
from malachi_model.reference.target import frontend as latest
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.frontend import Frontend, Stepped, _advance
from malachi_model.reference.target.jobs import Job, Wait
from malachi_model.reference.target.messages import (
    Absent,
    Closed,
    Commit,
    Consume,
    Decided,
    Fenced,
    Fetch,
    Forward,
    Moved,
    Operation,
    Produce,
    RecordSeal,
    Request,
    Result,
    Sends,
    Served,
    Stored,
    ToFrontend,
    Unavailable,
    View,
)
from malachi_model.reference.target.values import Settings, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import InvalidArgument, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker

Reply = View | Decided | Moved | Stored | Absent | Closed | Served


def step(front: Frontend, event: Delivery[ToFrontend] | Tick | Start) -> Stepped:
    """Return the frontend after an event, and the messages that it sends."""
    match event:
        case Delivery(_, message):
            if isinstance(message, Request):
                return take(front, message)
            if isinstance(message, Fenced):
                return hear_fence(front, message)
            assert isinstance(message, Reply)
            return hear_reply(front, message)
        case Tick(_, suspects):
            return tick(front, suspects)
        case Start():
            return front, ()


def take(front: Frontend, message: Request) -> Stepped:
    """Begin a job for a new request."""
    request, operation = message.request, message.operation
    latest = front.taken.get(request.client)
    if latest is not None and request.number <= latest:
        return front, ()
    front = replace(front, taken=front.taken.set(request.client, request.number))
    job = Job(request, operation)
    refusal = check_arguments(front.settings, operation)
    if refusal is not None:
        return _advance(front, job, refusal)
    if isinstance(operation, Produce) and operation.topic in front.views:
        return _advance(front, job, proceed(front, job, front.views[operation.topic]))
    return _advance(front, job, ask(front, job))


def check_arguments(settings: Settings, operation: Operation) -> Refusal | None:
    """Refuse a wrong request, and also a batch with several keys."""
    if isinstance(operation, Produce) and len({record.key for record in operation.records}) != 1:
        return InvalidArgument("records", "must be one or more, and have the same key")
    return latest.check_arguments(settings, operation)


def ask(front: Frontend, job: Job) -> Wait:
    """Ask the vnode. A fetch is for the whole topic, and a commit is passed on unchecked."""
    match job.operation:
        case Produce(name) if job.segment is not None:
            return Wait(job, to_vnode=Fetch(job.request, name))
        case Consume(range_id):
            return Wait(job, to_vnode=Fetch(job.request, range_id.topic))
        case Commit() as commit:
            return Wait(job, to_vnode=Forward(job.request, commit))
        case _:
            return latest.ask(front, job)


def proceed(front: Frontend, job: Job, view: Topic) -> Wait | Result:
    """Take the next step of a job that a view allows."""
    if isinstance(job.operation, Consume):
        return consuming.proceed(job, job.operation, view)
    return latest.proceed(front, job, view)


def hear_reply(front: Frontend, reply: Reply) -> Stepped:
    """Pass a reply to the job that asked."""
    job = None if reply.request is None else front.jobs.get(reply.request)
    if job is None:
        return front, ()
    match reply:
        case View(_, view):
            if isinstance(job.operation, Produce):
                front = replace(front, views=front.views.set(view.name, view))
            return _advance(front, job, proceed(front, job, view))
        case Moved(_, ring):
            front = replace(front, joined=front.joined | ring)
            return _advance(front, job, ask(front, job))
        case Decided(_, result):
            if job.segment is not None:
                return front, ()
            return _advance(front, job, result)
        case _:
            return _advance(front, job, _hear_store(front, job, reply))


def _hear_store(
    front: Frontend, job: Job, reply: Stored | Absent | Closed | Served
) -> Wait | Result:
    if job.segment is None or job.segment.id != reply.segment_id:
        return Wait(job)
    match reply:
        case Closed():
            return ask(front, replace(job, given_up=reply.segment_id))
        case Stored():
            assert isinstance(job.operation, Produce)
            return producing.acknowledge(job.operation, reply)
        case Absent():
            assert isinstance(job.operation, Produce)
            return producing.leave_segment(job, job.operation, reply, front.suspects)
        case Served():
            assert isinstance(job.operation, Consume)
            return consuming.deliver(job, job.operation, reply)


def hear_fence(front: Frontend, fenced: Fenced) -> Stepped:
    """Pass a replica's end to each job that is closing the segment. Each levels it anew."""
    sends: Sends = ()
    for request in sorted(front.jobs):
        job = front.jobs[request]
        if job.closing is None or job.closing.segment.id != fenced.segment_id:
            continue
        heard = closing.hear(job.closing, fenced)
        if closing.is_agreed(heard, fenced.end):
            seal = RecordSeal(request, fenced.segment_id, fenced.end, fenced.size)
            wait = Wait(replace(job, closing=None), to_vnode=seal)
        else:
            wait = Wait(replace(job, closing=heard), closing.write_backs(heard))
        front, sent = _advance(front, job, wait)
        sends += sent
    return front, sends


def tick(front: Frontend, suspects: frozenset[Broker]) -> Stepped:
    """Forget the views, give up on what has taken too long, and let each job ask again."""
    front = replace(front, suspects=suspects, views=Map())
    sends: Sends = ()
    for request in sorted(front.jobs):
        job = front.jobs[request]
        job = replace(job, ticks=job.ticks + 1, silence=job.silence + 1)
        head = job.segment if job.segment is not None and job.segment.seal is None else None
        if head is not None and (
            job.silence >= front.settings.patience or head.primary.broker in suspects
        ):
            job = replace(job, given_up=head.id)
            front = replace(front, suspects=front.suspects | {head.primary.broker})
        is_late = job.ticks >= front.settings.timeout
        front, sent = _advance(front, job, Unavailable() if is_late else ask(front, job))
        sends += sent
    return front, sends
