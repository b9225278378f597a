"""The parts of a batch whose keys fall into several ranges.

The history gives the id `client#n` those records of a request whose keys the range n owns. A range
keeps its keys, so an id means the same records whenever a frontend makes it, and with any view.
"""

from functools import partial

from malachi_model.checker.model.network.guarantees import is_stored_at, is_true_part
from malachi_model.checker.model.network.history import History
from malachi_model.checker.prove.integers import NotSymbolicError
from malachi_model.checker.prove.target import arbitrary, listings
from malachi_model.checker.prove.target.names import POSITIONS
from malachi_model.checker.prove.target.scene import Scene
from malachi_model.checker.prove.target.typed import build
from malachi_model.checker.support.formulas import Formula
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.messages import Part, Produce, Unavailable
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.vocabulary import Offset, Placement, RangeId


def a_part_knows_its_places(history: History, job: Job) -> Formula:
    """[TGT-61] A part has the records that its client's batch has at its places."""
    if job.batch is None:
        return True
    return isinstance(job.operation, Produce) and history.is_part(
        job.request, job.batch, job.places
    )


def a_finished_part_is_true(history: History, batch: RequestId, part: Part) -> Formula:
    """[TGT-61] A frontend keeps offsets only for the records that are durable there."""
    return is_true_part(history, batch, part)


def named_for_a_part(scene: Scene, request: RequestId, range_id: RangeId) -> RequestId:
    """Return a request with letters for its client. Let the history know its part in a range."""
    for number, (whole, records) in enumerate(scene.batches):
        if whole is request:
            named = RequestId(f"client{number}", request.number)
            part = RequestId(f"{named.client}#{int(range_id.seq)}", request.number)
            owned = scene.owned.get((range_id.topic, range_id.seq), ())
            places = tuple(n for n, record in enumerate(records) if POSITIONS[record.key] in owned)
            scene.assume(scene.before.is_part(part, request, places))
            _keep_apart(scene, part, request)
            return named
    raise NotSymbolicError("it names a part of a batch that has one key")


def _keep_apart(scene: Scene, part: RequestId, whole: RequestId) -> None:
    others = (whole, *getattr(scene.states[0], "jobs", ()))
    scene.draw.assume(lambda: all(other.client != part.client for other in others))


def any_places(scene: Scene, name: str, part: RequestId, batch: RequestId) -> tuple[int, ...]:
    """Return the places that the records of a part have in a batch."""
    count = next((len(records) for whole, records in scene.batches if whole is part), None)
    if count is None:
        count = scene.pick(f"the length of {name}", *range(1, scene.case.elements + 1))
    places = tuple(scene.integer(f"{name}.{place}") for place in range(count))
    scene.assume(scene.before.is_part(part, batch, places))
    scene.parts.append(part)
    return places


def any_finished_part(scene: Scene, name: str, batch: RequestId) -> Part:
    """Return any result that a frontend keeps for a part of a batch."""
    request = arbitrary.request(scene, f"{name} request")

    def result() -> Placement | Unavailable:
        if not scene.may(f"{name} is placed"):
            return Unavailable()
        it = scene.before.segment(listings.segment_id(scene, f"{name} segment"))
        first = Offset(scene.integer(f"{name}.first"))
        scene.assume(is_stored_at(scene.before, it, request, first))
        return Placement(it.id.range_id, first, Offset(first + len(part.places) - 1))

    places = partial(any_places, scene, f"{name}.places", request, batch)
    part: Part = build(scene, Part, name, places=places, result=result)
    return scene.give(part, batch)
