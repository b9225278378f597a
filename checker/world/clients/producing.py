"""The acts of producers: a planned produce with its messages, and one that sends by itself."""

from functools import partial

from malachi_model.checker.protocol.rules import WINDOW
from malachi_model.checker.world.behaviours.parts import TOPIC, place
from malachi_model.checker.world.clients.operating import POLICIES, wish_for
from malachi_model.checker.world.clients.parts import (
    BITS,
    RECORD_SIZE,
    Request,
    position_of,
    record_named,
    size_of,
)
from malachi_model.checker.world.clients.scene import Scene, act, message, values_of
from malachi_model.reference.rolling import range_awaiting_fence
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.answers import Receipt, Spread, Written
from malachi_model.spec.laws.placing import domains_of
from malachi_model.spec.replies import Appended, Failed, Ok, Refusal, ReplicateReply, Sealed
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Dispatch,
    Offset,
    Placement,
    Record,
    SegmentId,
    State,
    TopicName,
)

RECORDS = r"([a-z][0-3_-](?: [a-z][0-3_-])*)(?: to (\w+))?"
"""Such as `a0 b3 to u`: see `record_named`."""

TIMEOUT = Failed("timeout")


@act(f"F produces {RECORDS}")
def produce(scene: Scene, names: str, topic: str | None) -> None:
    """Plan the records, and send a batch to each range."""
    plan(scene, _request(scene, names, topic))


@act(f"F produces {RECORDS} and waits")
def produce_and_wait(scene: Scene, names: str, topic: str | None) -> None:
    """[PRD-20] Call `produce`, which sends each batch by itself."""
    request, written = _request(scene, names, topic), scene.history.written
    scene.front, reply = scene.rules.produce(
        scene.front,
        request.topic,
        request.records,
        partial(_store_and_count, scene),
        scene.tell,
        POLICIES.get,
    )
    awaited = range_awaiting_fence(scene.front, request.topic, scene.now, WINDOW)
    is_untouched = scene.history.written == written
    if isinstance(reply, Sealed) and awaited is not None and is_untouched:
        _hold(scene, scene.front.fencing[awaited].segment_id, request)
    elif isinstance(reply, Refusal):
        # A produce of which a part is stored is not repeated, even behind an own fence.
        is_cut_off = bool(scene.history.closing) and not is_untouched
        scene.respond(reply, may_fail=request.may_fail or is_cut_off)
    else:
        _acknowledge(scene, request.records, reply.placements)


@message
def plan(scene: Scene, request: Request) -> None:
    """Reserve offsets. What a plan that succeeds sends nowhere is acknowledged as it is."""
    scene.front, reply = scene.rules.produce_plan(
        scene.front, request.topic, request.records, scene.tell, POLICIES.get
    )
    if isinstance(reply, Refusal):
        _fail(scene, request, reply)
        return
    for sent in reply.dispatches:
        scene.detail(f"{scene.name} sends {values_of(sent.records)} to {place(sent.segment_id)}")
        _count(scene, sent)
        scene.then(batch_arrives, request._replace(records=sent.records), sent)
    planned = {record for sent in reply.dispatches for record in sent.records}
    if unsent := tuple(each for each in request.records if each not in planned):
        _acknowledge(scene, unsent, ())


@message
def batch_arrives(scene: Scene, request: Request, sent: Dispatch) -> None:
    """Let the primary take or refuse a batch."""
    reply = _store(scene, sent)
    may_fail = isinstance(reply, Refusal) and (request.may_fail or scene.may_fail)
    scene.then(batch_is_answered, request._replace(may_fail=may_fail), sent, reply)


@message
def batch_is_answered(
    scene: Scene, request: Request, sent: Dispatch, reply: ReplicateReply
) -> None:
    """[PRD-29, PRD-34] Hand the primary's answer to the frontend, and then to the client."""
    rules, segment_id = scene.rules, sent.segment_id
    match reply:
        case Appended(last):
            scene.front, is_safe = rules.adopt_answer(scene.front, sent, last)
            if is_safe:
                placed = Placement(sent.range_id, Offset(last - sent.count + 1), last)
                _acknowledge(scene, sent.records, (placed,))
            else:
                _fail(scene, request, Failed("another offset"))
        case Sealed(end):
            is_own = _is_waiting(scene, segment_id) or _is_recorded(scene, segment_id)
            scene.front = rules.forget_sealed(scene.front, sent.range_id, segment_id, end)
            if rules.is_planned_again(is_own, request.is_again):
                _hold(scene, segment_id, request)
            else:
                _fail(scene, request._replace(may_fail=request.may_fail or request.is_again), reply)
        case _:
            scene.front = rules.give_up(scene.front, sent.range_id, sent.count)
            _fail(scene, request, reply)


def _hold(scene: Scene, segment_id: SegmentId, request: Request) -> None:
    scene.say(f"{scene.name} hears that {values_of(request.records)} was refused")
    held = (scene.name, segment_id, request._replace(is_again=True))
    scene.surround(held=(*scene.surroundings.held, held))
    release(scene)


def release(scene: Scene) -> None:
    """[ROL-42] Plan again, or fail, what the acting frontend holds and waits for no longer."""
    for held in scene.surroundings.held:
        name, segment_id, request = held
        if name != scene.name:
            continue
        is_waiting, is_recorded = _is_waiting(scene, segment_id), _is_recorded(scene, segment_id)
        if is_recorded and not is_waiting:
            scene.then(plan, request)
        elif scene.rules.is_let_go(is_waiting, is_recorded):
            _fail(scene, request, Failed("sealed"))
        else:
            continue
        scene.surround(held=tuple(each for each in scene.surroundings.held if each != held))


def _is_waiting(scene: Scene, segment_id: SegmentId) -> bool:
    return scene.rules.is_awaiting_fence(
        scene.front, segment_id.range_id, segment_id, scene.now, WINDOW
    )


def _is_recorded(scene: Scene, segment_id: SegmentId) -> bool:
    segment = metadata_of(scene.front.view, segment_id.range_id.topic).segments.get(segment_id)
    return segment is not None and segment.state is State.SEALED


def _request(scene: Scene, names: str, topic: str | None) -> Request:
    """A client's request. Its records follow all of their key that were acknowledged by now."""
    records, history = tuple(map(record_named, names.split())), scene.history
    earlier, order = list(history.acknowledged), set(history.order)
    for record in records:
        order |= {(each, record.value) for each in earlier if each[1:] == record.value[1:]}
        earlier.append(record.value)
    scene.note(order=frozenset(order))
    name = TopicName(topic or TOPIC)
    wish = wish_for(scene, name)
    has_no_place = wish.is_hard and domains_of(wish.brokers, wish) < (wish.min_domains or 0)
    return Request(name, records, scene.may_fail or has_no_place)


def _store(scene: Scene, sent: Dispatch) -> ReplicateReply:
    """Take a batch to its primary, and through it to the followers."""
    names, segment_id = values_of(sent.records), sent.segment_id
    if not scene.is_up(sent.primary):
        scene.say(f"{names} finds {sent.primary} down")
        return TIMEOUT
    if scene.goes_wrong("batches", "the batch is lost"):
        return TIMEOUT
    before = scene.copies(segment_id)
    reply = _append(scene, sent)
    if isinstance(reply, Sealed):
        scene.detail(f"{place(segment_id)} is fenced and refuses {names}")
        return reply
    copies = scene.copies(segment_id)
    holders = tuple(
        sorted(each for each in copies if copies[each].records and copies[each] != before.get(each))
    )
    scene.detail(f"{names} reaches {place(segment_id)} at {' '.join(holders)}")
    _note_stored(scene, sent, copies[sent.primary])
    if not before and not scene.may_fail and not scene.surroundings.down:
        scene.answers.append(Spread(holders, wish_for(scene, sent.range_id.topic)))
    if scene.goes_wrong("batches", "the answer is lost"):
        return TIMEOUT
    return reply


def _store_and_count(scene: Scene, sent: Dispatch) -> ReplicateReply:
    reply = _store(scene, sent)
    if isinstance(reply, Appended):
        _count(scene, sent)
    return reply


def _count(scene: Scene, sent: Dispatch) -> None:
    """[ROL-11] Note when a frontend has filled a segment."""
    if scene.script.roll_at:
        size = scene.exposure.sent.get(sent.segment_id, 0) + size_of(sent.records)
        scene.expose(sent=scene.exposure.sent.set(sent.segment_id, size))
        if size >= scene.script.roll_at * RECORD_SIZE:
            scene.expect_closed(sent.segment_id)


def _append(scene: Scene, sent: Dispatch) -> ReplicateReply:
    copies = scene.copies(sent.segment_id)
    followers = tuple(each for each in sent.replica_set if each != sent.primary)
    if not followers:
        log, answer = scene.rules.append(
            copies.get(sent.primary, Log(sent.base_offset)), sent.records
        )
        scene.keep(sent.segment_id, sent.primary, log)
        return answer
    for each in filter(scene.is_up, followers):
        copies = copies.set(each, copies.get(each, Log(sent.base_offset)))
    is_alone = scene.goes_wrong("followers", "it misses every follower")
    reached = frozenset(
        each
        for each in (() if is_alone else filter(scene.is_up, followers))
        if not scene.goes_wrong("followers", f"it misses {each}")
    )
    copies, reply = scene.rules.append_with_quorum(
        copies, (sent.primary, *followers), sent.base_offset, sent.records, reached
    )
    scene.disks = scene.disks.set(sent.segment_id, copies)
    return reply


def _note_stored(scene: Scene, sent: Dispatch, log: Log) -> None:
    values = {each.value for each in sent.records}
    stored = {
        Written(
            each.value,
            position_of(produced.key, 1 << BITS),
            sent.range_id,
            Offset(each.offset or 0),
            replace(produced, offset=each.offset),
        )
        for each in log.records
        if each.value in values
        for produced in [record_named(each.value.decode())]
    }
    written_at = scene.history.written_at.set(sent.segment_id, scene.now)
    scene.note(written=scene.history.written | stored, written_at=written_at)


def _acknowledge(
    scene: Scene, records: tuple[Record, ...], placements: tuple[Placement, ...]
) -> None:
    scene.respond(Ok())
    scene.say(f"{scene.name} acknowledges {values_of(records)}")
    stored = scene.promise(records)
    scene.note(acknowledged=scene.history.acknowledged | {each.value for each in records})
    told = scene.exposure
    is_late = any(
        log.fenced and any(each.value == records[0].value for each in log.records)
        for copies in scene.disks.values()
        for log in copies.values()
    )
    heard = {each.range_id for each in stored} - told.ends
    if is_late:
        scene.expose(due=told.due | stored, old_ends=told.old_ends | heard)
    else:
        scene.expose(due=told.due | stored, ends=told.ends | heard)
    reported = frozenset(
        (each.range_id, offset)
        for each in placements
        for offset in range(each.first, each.last + 1)
    )
    scene.answers.append(
        Receipt(reported, frozenset((each.range_id, each.offset) for each in stored))
    )


def _fail(scene: Scene, request: Request, reply: Refusal) -> None:
    scene.respond(reply, may_fail=request.may_fail, what=values_of(request.records))
