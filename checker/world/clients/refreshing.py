"""The acts by which a frontend catches up: refreshes, recoveries and restarts."""

from malachi_model.checker.world.behaviours.parts import TOPIC
from malachi_model.checker.world.clients.parts import Exposure, Setting
from malachi_model.checker.world.clients.scene import Scene, act, message
from malachi_model.reference import ranges, vnodes
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.refreshing import is_unrecovered
from malachi_model.reference.store import Log
from malachi_model.spec.answers import Written
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Offset, SegmentId, Sequence

Ends = tuple[tuple[SegmentId, Offset | None], ...]
"""The last segment of each range with its end; none where its primary did not answer."""


@act("F refreshes")
def refresh(scene: Scene) -> None:
    """Read the control plane. What clients were told by now is due once the read is installed."""
    view, history, reads = scene.control, scene.history, scene.surroundings.reads
    unread = frozenset(
        each for _, each in view.ring if scene.goes_wrong("vnodes", f"{each} does not answer")
    )
    promised, confirmed = history.promised - history.expired, history.confirmed
    if unread:
        view = replace(view, vnodes=view.vnodes.update(dict.fromkeys(unread, vnodes.NOTHING)))
        promised = frozenset(
            each for each in promised if vnodes.route(view, each.range_id.topic) not in unread
        )
        confirmed = Map(
            (key, each)
            for key, each in confirmed.items()
            if vnodes.route(view, key[0]) not in unread
        )
    else:
        scene.expose(is_overtaken=False)
    read = PendingRead(view, unread)
    scene.surround(reads=reads.set(scene.name, (*reads[scene.name], read)))
    scene.detail("it reads the control plane")
    scene.then(install, read, len(scene.front.journal or ()), promised, confirmed)


@message
def install(
    scene: Scene,
    read: PendingRead,
    journaled: int,
    promised: frozenset[Written],
    confirmed: Map[Setting, int],
) -> None:
    """[RFR-3, RFR-4] Install a read and recover, unless a later read was installed."""
    rules, reads = scene.rules, scene.surroundings.reads
    begun = reads[scene.name]
    if read not in begun:
        scene.detail(f"{scene.name} gives up an older read")
        return
    scene.detail(f"{scene.name} installs what it read, and recovers")
    scene.surround(reads=reads.set(scene.name, rules.still_to_install(begun, begun.index(read))))
    since = (scene.front.journal or ())[journaled:]
    tell = (scene.tell,) if rules.is_told_again else ()
    scene.front = rules.install(scene.front, replace(read, since=since), *tell)
    held = scene.exposure.versions
    versions = held.update({key: max(each, held.get(key, 0)) for key, each in confirmed.items()})
    scene.expose(versions=versions, is_behind=scene.exposure.is_overtaken)
    _seed(scene, _ends(scene), promised)


@act("F recovers")
def recover(scene: Scene) -> None:
    """Ask the primaries where the ranges end. Their answers may be old when they come."""
    scene.then(ends_are_answered, _ends(scene))


@message
def ends_are_answered(scene: Scene, ends: Ends) -> None:
    """Take the answers. A range that listed no segment is seeded with 0."""
    scene.detail(f"{scene.name} hears where its ranges ended")
    _seed(scene, ends, frozenset())
    for range_id in ranges.active_range_ids(scene.front, TOPIC):
        if all(each.range_id != range_id for each, _ in ends):
            scene.front = scene.rules.seed_range_state(
                scene.front, range_id, Offset(0), Sequence(0)
            )


@act("F restarts")
def restart(scene: Scene) -> None:
    """[RFR-28] Forget everything but the options, read the control plane, and recover."""
    history, told = scene.history, scene.exposure
    scene.front = scene.rules.restart(scene.front, scene.control)
    fresh = Exposure(told.brokers, told.racks, versions=history.confirmed)
    scene.note(exposures=history.exposures.set(scene.name, fresh))
    scene.surround(reads=scene.surroundings.reads.set(scene.name, ()))
    _seed(scene, _ends(scene), history.promised - history.expired)


def _ends(scene: Scene) -> Ends:
    """[RFR-29] Where each range ends: as its last segment is listed, or as its primary says."""
    listed = ranges.metadata(scene.front).segments
    found = []
    for segment_id in {each.range_id: each for each in sorted(listed)}.values():
        segment = listed[segment_id]
        end = edge_of(segment)
        for primary in filter(scene.is_up, segment.replica_set[:1] if end is None else ()):
            mute = f"the primary of r{segment_id.range_id.seq} is mute"
            if not scene.goes_wrong("recoveries", mute):
                end = scene.copies(segment_id).get(primary, Log(segment.start_offset)).end
        found.append((segment_id, end))
    return tuple(found)


def _seed(scene: Scene, ends: Ends, promised: frozenset[Written]) -> None:
    rules, told = scene.rules, scene.exposure
    for (range_id, seq), end in ends if rules.is_recovering(scene.front) else ():
        if end is None:
            scene.front = rules.seed_unrecovered_range(scene.front, range_id, Sequence(seq + 1))
        else:
            scene.front = rules.seed_range_state(scene.front, range_id, end, Sequence(seq + 1))
    # RFR-23: behind a mute primary a frontend goes on with an end that it has heard before.
    stale = (told.ends | told.old_ends) & {each.range_id for each, end in ends if end is None}
    scene.expose(
        due=told.due | {each for each in promised if each.range_id not in stale},
        ends=told.ends | {each.range_id for each, end in ends if end is not None},
    )
    for (range_id, _), end in ends:
        if end is None and is_unrecovered(scene.front, range_id):
            scene.say(f"r{range_id.seq} is unrecovered")
