"""The acts that close segments: rolls by size and by age, splits, merges, and the passing time."""

from malachi_model.checker.protocol.rules import WINDOW, RangeIds
from malachi_model.checker.world.behaviours.parts import TOPIC, place
from malachi_model.checker.world.clients.operating import RANGE, range_named
from malachi_model.checker.world.clients.parts import FRONTENDS
from malachi_model.checker.world.clients.producing import TIMEOUT, release
from malachi_model.checker.world.clients.refreshing import refresh
from malachi_model.checker.world.clients.scene import Scene, act, message
from malachi_model.reference import coordinating, vnodes
from malachi_model.spec.answers import Closure, Timeout
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import ByteSize, Millis, Offset, Roll

OPERATOR = "the operator"


@act("F fences")
def send_fences(scene: Scene) -> None:
    """[ROL-47] Send the fences that are due."""
    before = scene.front
    scene.front, rolls = scene.rules.fences_to_send(before, scene.now, WINDOW)
    for roll in rolls:
        scene.detail(f"the fence of {place(roll.segment_id)} is on its way")
        scene.answers.append(Closure(roll.segment_id in scene.history.closed_by, is_failing=False))
        guess = scene.rules.end_without_fence(before, roll)
        if guess is None:
            scene.then(fence_arrives, roll)
        else:
            scene.then(fence_is_answered, roll, *guess)


@message
def fence_arrives(scene: Scene, roll: Roll) -> None:
    """Close the primary's log, unless something goes wrong."""
    if not scene.is_up(roll.primary) or scene.goes_wrong("fences", "the fence fails"):
        scene.detail(f"{scene.name} hears that {place(roll.segment_id)} was not fenced")
        scene.front = scene.rules.forget_fence(scene.front, roll)
        release(scene)
    elif closed := _fence(scene, scene.name, roll):
        scene.then(fence_is_answered, roll, *closed)


@message
def fence_is_answered(scene: Scene, roll: Roll, end: Offset, size: ByteSize) -> None:
    """[ROL-46] Record the answer, and go on with what waited for it."""
    scene.say(f"{scene.name} records that {place(roll.segment_id)} ends at {end}")
    scene.front, _ = scene.rules.record_fence(scene.front, roll, end, size, scene.now, scene.tell)
    scene.has_recorded(scene.name, roll.segment_id)
    release(scene)


def _fence(scene: Scene, who: str, roll: Roll) -> tuple[Offset, ByteSize] | None:
    if not scene.is_up(roll.primary) or scene.goes_wrong("fences", "the fence is lost"):
        return None
    closed = scene.close(who, roll.segment_id, roll.primary, roll.start_offset)
    if scene.goes_wrong("fences", "the fence gets no answer"):
        scene.note(is_disturbed=True)
        return None
    return closed


@act(r"F sweeps(?: what is (\d) old)?")
def sweep(scene: Scene, age: str | None = None) -> None:
    """[HEA-24] Ask for a roll of the heads of `t` that have this age; others have no limit."""
    limit = Millis(int(age or 0))
    old = coordinating.age_rolls(vnodes.merged(scene.control), {TOPIC: limit}, scene.now)
    scene.front = scene.rules.request_rolls(scene.front, old)
    for segment_id, opened_at in scene.history.opened_at.items():
        if segment_id.range_id.topic == TOPIC and scene.now - opened_at >= limit:
            scene.expect_closed(segment_id)


@act("F rolls")
def sweep_and_fence(scene: Scene) -> None:
    """Sweep, and send the fences."""
    sweep(scene)
    send_fences(scene)


@act(f"F (?:splits(?!.* and )|merges(?=.* and )) {RANGE}(?: and {RANGE})?")
def reshape(scene: Scene, *names: str | None) -> None:
    """[ROL-40] Close the head of each parent, and then send the command."""
    next_parent(scene, tuple(range_named(each) for each in names if each), ())


@message
def next_parent(scene: Scene, parents: RangeIds, ready: RangeIds) -> None:
    """Fence the next head, or send the command when none is left."""
    if scene.rules.is_due(parents, ready):
        scene.detail(
            f"{scene.name} asks to retire {' and '.join(f'r{each.seq}' for each in parents)}"
        )
        scene.front, reply = scene.rules.reshape(scene.front, parents, scene.tell)
        # Between the steps of a reshape a producer may open the next head.
        scene.respond(reply, may_fail=not scene.act.is_whole)
        return
    ready = parents[: len(ready) + 1]
    roll = scene.rules.active_roll(scene.front, ready[-1])
    if roll is None:
        next_parent(scene, parents, ready)
    elif closed := _fence(scene, OPERATOR, roll):
        scene.then(parent_is_closed, parents, ready, roll, *closed)
    else:
        scene.respond(TIMEOUT, what="the reshape")


@message
def parent_is_closed(
    scene: Scene, parents: RangeIds, ready: RangeIds, roll: Roll, end: Offset, size: ByteSize
) -> None:
    """[ROL-48] Record the seal; without it there is no reshape."""
    scene.detail(f"{scene.name} records that {place(roll.segment_id)} ends at {end}")
    scene.front, reply = scene.rules.record_seal(
        scene.front, roll, end, size, scene.now, scene.tell
    )
    scene.has_recorded(OPERATOR, roll.segment_id)
    if isinstance(reply, Refusal):
        scene.respond(reply, what="the reshape")
    else:
        scene.then(next_parent, parents, ready)


@act("time passes")
def pass_time(scene: Scene) -> None:
    """Let the window of every fence pass. A fence that takes so long is a fault."""
    scene.surround(now=scene.now + WINDOW)
    if scene.history.closing:
        scene.note(is_disturbed=True)
    for scene.name in FRONTENDS:
        release(scene)
    scene.answers.append(Timeout(len(scene.surroundings.held)))


@act("things settle")
def settle(scene: Scene) -> None:
    """Let the timers of both frontends run. Earlier faults excuse nothing from then on."""
    pass_time(scene)
    for task in (send_fences, refresh):
        for scene.name in FRONTENDS:
            scene.then(task)
    scene.then(has_settled)


@message
def has_settled(scene: Scene) -> None:
    """Note that there was time for all that is owed."""
    closed_by = scene.history.closed_by
    now = {each: scene.now for each, time in closed_by.items() if time is None}
    scene.note(closed_by=closed_by.update(now), closing=frozenset(), is_disturbed=False)
