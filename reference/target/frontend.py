"""The frontend: it turns each request of a client into a job, and sees the job through.

It has nothing to recover after a restart, and never changes a view itself. A job asks the vnode for
a view, and takes the next step that the view allows. After a tick or a refusal, it asks again.
"""

from dataclasses import dataclass, field
from typing import ClassVar

from malachi_model.reference.naming import is_topic_name
from malachi_model.reference.target import closing, consuming, operating, producing
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.jobs import Job, Wait
from malachi_model.reference.target.messages import (
    Absent,
    AddVnode,
    Closed,
    Commit,
    Consume,
    Decided,
    Describe,
    Fenced,
    Fetch,
    Forward,
    GetCommitted,
    Moved,
    Operation,
    Produce,
    RecordSeal,
    Request,
    Response,
    Result,
    Roll,
    Send,
    Sends,
    Served,
    Stored,
    ToFrontend,
    Unavailable,
    View,
)
from malachi_model.reference.target.ring import name_in, routed
from malachi_model.reference.target.values import Address, RequestId, Ring, Settings, Topic
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import InvalidArgument, InvalidTopicName, NoVnode, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Cursor, TopicName


@dataclass(frozen=True, slots=True)
class Frontend:
    """The state of a frontend."""

    DURABLE: ClassVar[tuple[str, ...]] = ("taken",)

    settings: Settings = field(hash=False, repr=False)
    taken: Map[Address, int] = Map()
    """The number of each client's latest request.

    A frontend whose clients use TCP needs no disk for this: no request outlives its connection.
    """
    joined: Ring = frozenset()
    """The vnodes that it has heard of, beside those of the first ring."""
    suspects: frozenset[Broker] = frozenset()
    views: Map[TopicName, Topic] = Map()
    """The views that produces have brought since the last tick. Only produces use them."""
    jobs: Map[RequestId, Job] = Map()


Stepped = tuple[Frontend, Sends]
Reply = View | Decided | Moved | Stored | Absent | Closed | Served


def step(front: Frontend, event: Delivery[ToFrontend] | Tick | Start) -> Stepped:
    """Return the frontend after an event, and the messages that it sends."""
    match event:
        case Delivery(_, message):
            if isinstance(message, Request):
                return take(front, message)
            if isinstance(message, Fenced):
                return hear_fence(front, message)
            return hear_reply(front, message)
        case Tick(_, suspects):
            return tick(front, suspects)
        case Start():
            return front, ()


def take(front: Frontend, message: Request) -> Stepped:
    """[TGT-35] Begin a job for a new request."""
    request, operation = message.request, message.operation
    latest = front.taken.get(request.client)
    if latest is not None and request.number <= latest:
        # The network has repeated the request. A second job could store its batch in a second
        # segment.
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
    """[TGT-36] Return the refusal of a request that is wrong whatever the state of the cluster."""
    match operation:
        case Produce(_, records) if len({record.key for record in records}) != 1:
            return InvalidArgument("records", "must be one or more, and have the same key")
        case Consume(max_records=count) if count < 1:
            return InvalidArgument("max_records", f"is {count}, and must be 1 or more")
        case Consume(cursor=Cursor() as cursor) | Commit(cursor=cursor) if min(cursor) < 0:
            return InvalidArgument("cursor", "must not be negative")
        case CreateTopic(name) if not is_topic_name(name):
            return InvalidTopicName()
        case AddVnode(name) if name not in settings.tokens:
            return NoVnode()
        case _:
            return None


def ask(front: Frontend, job: Job) -> Wait:
    """[TGT-37] Send the vnode the message with which a job begins, or tries again."""
    match job.operation:
        case Produce() as produce:
            return producing.ask(job, produce, front.suspects)
        case Commit() | GetCommitted() | AddVnode() as operation:
            return Wait(job, to_vnode=Forward(job.request, operation))
        case Consume(range_id) | Roll(range_id):
            return Wait(job, to_vnode=Fetch(job.request, range_id.topic))
        case Describe(name):
            return Wait(job, to_vnode=Fetch(job.request, name))
        case command:
            return Wait(job, to_vnode=Fetch(job.request, name_in(command)))


def proceed(front: Frontend, job: Job, view: Topic) -> Wait | Result:
    """Take the next step of a job that a view allows."""
    operation = job.operation
    assert not isinstance(operation, Commit | GetCommitted | AddVnode)
    match operation:
        case Produce():
            return producing.proceed(job, operation, view, front.suspects)
        case Consume():
            return consuming.proceed(job, operation, view)
        case Roll():
            return operating.roll(job, operation, view)
        case Describe():
            return operating.describe(view)
        case _:
            return operating.command(job, operation, view)


def hear_reply(front: Frontend, reply: Reply) -> Stepped:
    """[TGT-37] Pass a reply to the job that asked. So it was true during that job's request."""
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
                # One `OpenSegment` was refused, but another got a head, which may have the batch.
                return front, ()
            return _advance(front, job, result)
        case _:
            return _advance(front, job, _hear_store(front, job, reply))


def _hear_store(
    front: Frontend, job: Job, reply: Stored | Absent | Closed | Served
) -> Wait | Result:
    if job.segment is None or job.segment.id != reply.segment_id:
        # The job has left that segment. A late `Absent` would free a batch that the next one has.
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
    """[TGT-18] Pass a replica's end to each job that is closing the segment."""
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
    """[TGT-45] Forget the views, give up on what has taken too long, and let each job ask again."""
    front = replace(front, suspects=suspects, views=Map())
    sends: Sends = ()
    for request in sorted(front.jobs):
        job = front.jobs[request]
        job = replace(job, ticks=job.ticks + 1, silence=job.silence + 1)
        head = job.segment if job.segment is not None and job.segment.seal is None else None
        if head is not None and (
            job.silence >= front.settings.patience or head.primary.broker in suspects
        ):
            # A primary that is alive may still be cut off from its followers. No failure detector
            # sees that, so the frontend keeps the next head away from it.
            job = replace(job, given_up=head.id)
            front = replace(front, suspects=front.suspects | {head.primary.broker})
        is_late = job.ticks >= front.settings.timeout
        front, sent = _advance(front, job, Unavailable() if is_late else ask(front, job))
        sends += sent
    return front, sends


def _advance(front: Frontend, job: Job, outcome: Wait | Result) -> Stepped:
    """Keep a job that waits and send its messages, or end it with the answer to its client."""
    request = job.request
    if not isinstance(outcome, Wait):
        jobs = front.jobs.delete(request) if request in front.jobs else front.jobs
        return replace(front, jobs=jobs), (Send(request.client, Response(request, outcome)),)
    sends = outcome.to_stores
    if outcome.to_vnode is not None:
        ring = front.settings.first_ring | front.joined
        sends += (routed(front.settings, ring, outcome.to_vnode),)
    return replace(front, jobs=front.jobs.set(request, outcome.job)), sends
