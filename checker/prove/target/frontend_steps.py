"""The obligations of a frontend: it passes on only what is true, to stores, vnodes and clients."""

from typing import Any

from malachi_model.checker.model.network.guarantees import was_listed, was_topic
from malachi_model.checker.model.network.history import History
from malachi_model.checker.model.network.nodes import Event, crashed
from malachi_model.checker.prove.target import arbitrary
from malachi_model.checker.prove.target.arbitrary import LEFT, NAME, ROOT
from malachi_model.checker.prove.target.lazy import changed_fields, lazy
from malachi_model.checker.prove.target.scene import Scene
from malachi_model.checker.support.formulas import Formula, all_of, equal
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.messages import Consume, Operation, Produce, Request, Roll
from malachi_model.reference.target.values import RequestId, Segment, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Page, RangeId

# What the state of a frontend guarantees.


def a_view_was_once_true(history: History, view: Topic) -> Formula:
    """[TGT-37] A node keeps a view as a vnode has sent it."""
    return was_topic(history, view)


def a_job_has_a_segment_that_was_listed(history: History, segment: Segment) -> Formula:
    """[TGT-39] A job waits for a segment as a vnode once listed it."""
    return was_listed(history, segment)


def a_job_keeps_its_request(
    history: History, key: RequestId, job: Job, asked: Operation
) -> Formula:
    """[TGT-36] A job has the id and the operation of its request. A batch is not empty."""
    is_batch = not isinstance(asked, Produce) or history.is_batch_of(key, asked.records)
    return all_of(equal(key.number, job.request.number), job.operation is asked, is_batch)


def a_roll_waits_for_a_head(job: Job) -> Formula:
    """[TGT-44] A roll keeps its segment as it first saw it, without a seal."""
    return not isinstance(job.operation, Roll) or job.segment is None or job.segment.seal is None


def a_job_holds_no_records_back(page: Page) -> Formula:
    """[TGT-42] A consume that goes on has only a cursor and skips, and no records yet."""
    return not page.records


# Any frontend.


def _any_job(scene: Scene) -> Job:
    request = arbitrary.request(scene, "job")

    def segment() -> Segment | None:
        if not scene.may("the job has a segment"):
            return None
        choose = arbitrary.head if isinstance(job.operation, Roll) else arbitrary.segment
        found = choose(scene, "job.segment")
        scene.assume(a_job_has_a_segment_that_was_listed(scene.before, found))
        return scene.give(found)

    def page() -> Page | None:
        return Page((), arbitrary.cursor(scene, "page")) if scene.may("it has a page") else None

    job = lazy(
        Job,
        request=lambda: request,
        operation=lambda: arbitrary.operation(scene, request),
        ticks=lambda: scene.integer("job.ticks"),
        segment=segment,
        silence=lambda: scene.integer("job.silence"),
        given_up=lambda: (
            arbitrary.segment_id(scene, "given_up") if scene.may("it has given up") else None
        ),
        closing=lambda: arbitrary.closing(scene) if scene.may("it is closing") else None,
        view=lambda: arbitrary.view(scene, "job.view", 1) if scene.may("it has a view") else None,
        page=page,
    )
    return job


def take_step(scene: Scene, kind: type) -> None:
    """Let any frontend with one job take one step on any event of a kind."""
    job = _any_job(scene)
    has_cache = kind is not Request or scene.may("a view is cached")
    views = Map({NAME: arbitrary.view(scene, "cached", 2)}) if has_cache else Map()
    is_first = kind is Request and scene.may("it is the client's first request")
    taken: Map[str, int] = Map() if is_first else Map(p1=scene.integer("taken"))
    suspects = arbitrary.suspects(scene, "it suspected")
    front = Frontend(scene.settings, taken, frozenset(), suspects, views, Map({job.request: job}))

    event: Event
    if kind is Start:
        event, front = Start(scene.integer("fresh_id", 0)), crashed(front)  # type: ignore[assignment]
    elif kind is Tick:
        event = Tick(scene.integer("now"), arbitrary.suspects(scene, "it suspects"))
    else:
        event = arbitrary.delivery(scene, kind, "f1")
    asked: Any = event.message if isinstance(event, Delivery) and kind is Request else job
    scene.sources = lambda: _sources(asked.operation)
    after = scene.step(front, event)

    require_views(scene, *after.views.values())
    for request, each in after.jobs.items():
        if each is not job or request is not job.request:
            _require_job(scene, request, each, changed_fields(job, each), asked)
    scene.require_guarantees(*scene.sends)


def _sources(operation: Operation) -> tuple[RangeId, ...]:
    if not isinstance(operation, Consume):
        return ()
    return (ROOT, LEFT) if operation.range_id == LEFT else (ROOT,)


def require_views(scene: Scene, *views: Topic | None) -> None:
    """Claim that the views which a node keeps were once true."""
    for view in views:
        scene.require_unless_given(a_view_was_once_true, view)


def _require_job(
    scene: Scene, request: RequestId, job: Job, new: dict[str, Any], asked: Job | Request
) -> None:
    if request is not asked.request or new.keys() & {"request", "operation"}:
        scene.require(a_job_keeps_its_request, scene.history, request, job, asked.operation)
    scene.require_unless_given(a_job_has_a_segment_that_was_listed, new.get("segment"))
    scene.require_unless_given(
        arbitrary.a_closing_has_only_answers_to_its_fences, new.get("closing")
    )
    require_views(scene, new.get("view"))
    if "segment" in new:
        scene.require(a_roll_waits_for_a_head, job)
    if new.get("page") is not None:
        scene.require(a_job_holds_no_records_back, new["page"])
