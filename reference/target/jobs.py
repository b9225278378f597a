"""A job: one request of a client, while a frontend works on it."""

from dataclasses import dataclass

from malachi_model.reference.target.closing import Closing, fences
from malachi_model.reference.target.messages import Operation, Routed, Sends
from malachi_model.reference.target.values import RequestId, Segment, Topic
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Page, SegmentId


@dataclass(frozen=True, slots=True)
class Job:
    """What a frontend remembers of a request. Jobs do not depend on each other."""

    request: RequestId
    operation: Operation
    ticks: int = 0
    """How many ticks the request has lasted."""
    segment: Segment | None = None
    """The segment that it writes, reads or rolls. No other segment can have a produce's batch."""
    silence: int = 0
    """How many ticks it has waited for that segment."""
    given_up: SegmentId | None = None
    """A head that has refused it or kept silent, and that it will close if it is still listed."""
    closing: Closing | None = None
    view: Topic | None = None
    """Of a consume: the view in which it found its segment."""
    page: Page | None = None
    """Of a consume: the cursor and the skips so far."""


@dataclass(frozen=True, slots=True)
class Wait:
    """A job that is not finished, with the messages whose answers it waits for."""

    job: Job
    to_stores: Sends = ()
    to_vnode: Routed | None = None
    """The frontend addresses it, by its ring."""


def turn_to(job: Job, segment: Segment) -> Job:
    """Return a job that waits for a segment. The count of ticks begins anew with a new one."""
    is_same = job.segment is not None and job.segment.id == segment.id
    return replace(job, segment=segment, silence=job.silence if is_same else 0, closing=None)


def close(job: Job, head: Segment) -> Wait:
    """Begin to close a head. The job goes on with the view that the seal brings."""
    if job.closing is None or job.closing.segment.id != head.id:
        job = replace(job, closing=Closing(head))
    return Wait(job, fences(head))
