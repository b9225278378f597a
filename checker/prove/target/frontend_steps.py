"""The obligations of a frontend: it passes on only what is true, to stores, vnodes and clients."""

from typing import Any

from malachi_model.checker.model.network.history import History
from malachi_model.checker.model.network.nodes import crashed
from malachi_model.checker.prove.target import arbitrary, listings, requests
from malachi_model.checker.prove.target.closure import (
    a_view_is_kept_under_its_name,
    require_closure,
)
from malachi_model.checker.prove.target.lazy import changed_fields, is_kept
from malachi_model.checker.prove.target.narrowing import Varies
from malachi_model.checker.prove.target.scene import Scene
from malachi_model.checker.prove.target.typed import build
from malachi_model.checker.support.formulas import Formula, ascending
from malachi_model.reference.target.events import Start, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.messages import (
    Consume,
    Fenced,
    Operate,
    Produce,
    Request,
    Response,
    Roll,
    Served,
    Stored,
)
from malachi_model.reference.target.values import RequestId, Segment
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Cursor, Page, RangeId

# What the state of a frontend guarantees.


def a_job_keeps_its_request(history: History, key: RequestId, job: Job, asked: object) -> Formula:
    """[TGT-36] A job has the id and the operation of its request, whose arguments are valid."""
    if key != job.request or job.operation is not asked:
        return False
    if isinstance(asked, Consume) and isinstance(asked.cursor, Cursor):
        return ascending(0, asked.cursor.source)
    return not isinstance(asked, Produce) or history.is_batch_of(key, asked.records)


def a_roll_waits_for_a_head(job: Job) -> Formula:
    """[TGT-44] A roll keeps its segment as it first saw it, without a seal."""
    return not isinstance(job.operation, Roll) or job.segment is None or job.segment.seal is None


def a_job_holds_no_records_back(page: Page) -> Formula:
    """[TGT-42] A consume that goes on has only a cursor and skips, and no records yet."""
    cursor = page.cursor
    return not page.records and isinstance(cursor, Cursor) and ascending(0, cursor.source)


# Any frontend.


def _any_job(scene: Scene, name: str, kind: type, **fixed: object) -> Job:
    def operation() -> object:
        return arbitrary.operation(scene, f"{name}.operation", job.request, is_checked=True)

    def segment() -> Segment | None:
        if not scene.may(f"{name} has a segment"):
            return None
        choose = listings.head if isinstance(job.operation, Roll) else listings.segment
        return choose(scene, f"{name}.segment")

    def page() -> Page | None:
        if not scene.may(f"{name} has a page"):
            return None
        cursor = arbitrary.cursor(scene, f"{name}.page.cursor", 0)
        return build(scene, Page, f"{name}.page", records=(), cursor=cursor, skips=())

    narrowed: dict[str, object] = {"operation": operation, "segment": segment, "page": page}
    if Varies.JOBS not in scene.case.varies:
        narrowed |= {"given_up": None, "closing": None}
        narrowed |= {} if kind is Served else {"segment": None}
    job: Job = build(scene, Job, name, **narrowed | fixed)
    return job


def _any_jobs(scene: Scene, kind: type) -> list[Job]:
    """Return a job that the event may be about, and one that it is not about."""
    job = _any_job(scene, "job", kind)
    if kind is Tick:  # which is about all jobs
        return [job]
    if kind is Fenced:
        closing = arbitrary.closing(scene, "other closing")
        ranges = closing.segment.id.range_id, listings.segment_id(scene).range_id
        other = _any_job(scene, "other job", kind, closing=closing)
        pair = job.request.client, other.request.client
        scene.draw.assume(lambda: ranges[0] != ranges[1] and pair[0] < pair[1])
        return [job, other]
    other = _any_job(scene, "other job", kind)
    request, known = other.request, (job.request, arbitrary.request(scene))
    if kind is Stored:
        scene.draw.assume(lambda: request not in known)
    else:
        scene.draw.assume(lambda: all(request.client != each.client for each in known))
    return [job, other]


def take_step(scene: Scene, kind: type) -> None:
    """Let any frontend take one step on any event of a kind."""
    jobs = _any_jobs(scene, kind)
    before = build(scene, Frontend, "frontend", jobs=Map((job.request, job) for job in jobs))
    event = arbitrary.event(scene, kind, "f1")
    scene.sources = lambda: _sources(jobs[0])
    after: Any = scene.step(crashed(before) if kind is Start else before, event)

    def asked(request: RequestId) -> object:
        """Return the operation that a client has sent with a request, if the frontend knows it."""
        known = [event.message, *jobs] if kind is Request else jobs
        return next((each.operation for each in known if each.request == request), None)

    if not is_kept(before, after, "views"):
        scene.require(a_view_is_kept_under_its_name, after.views)
    for request, job in after.jobs.items():
        new = changed_fields(before.jobs.get(request), job)
        if new.keys() & {"request", "operation"}:
            scene.require(a_job_keeps_its_request, scene.history, request, job, asked(request))
        if new.keys() & {"segment", "operation"}:
            scene.require(a_roll_waits_for_a_head, job)
        if new.get("page") is not None:
            scene.require(a_job_holds_no_records_back, new["page"])
    for _, sent in scene.sends:
        if isinstance(sent, Operate):
            scene.require(requests.a_command_is_that_of_its_client, event, sent, asked)
        elif isinstance(sent, Response):
            scene.require(requests.only_the_vnode_confirms_a_command, event, sent, asked)
    require_closure(scene, may_send=(Operate, Response))


def _sources(job: Job) -> tuple[RangeId, ...]:
    """Return the ranges that a consume reads: the ancestors of its range, and that range."""
    if not isinstance(job.operation, Consume) or job.view is None:
        return ()
    block = job.view.metadata.ranges.get(job.operation.range_id)
    return () if block is None else (*block.parents, job.operation.range_id)
