"""The script acts of producers, with `produce_plan` and messages or the blocking `produce`.

`@act` declares a script line (`F` is any frontend), its kind, and the lines that it offers. A
`@message` is a later step, which `cluster.then` queues. An `@arrival` is one that runs even if its
sender has restarted.
"""

from collections.abc import Iterator
from itertools import product

from malachi_model.checker.calls.errors import error_of
from malachi_model.checker.model.malachi.cluster.acts.leading import NOT_PRIMARY, route_to_leader
from malachi_model.checker.model.malachi.cluster.acts.refreshing import refresh
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.control_plane import TIMEOUT
from malachi_model.checker.model.malachi.cluster.registry import act, arrival, message
from malachi_model.checker.model.malachi.cluster.reporting import records_text
from malachi_model.checker.model.malachi.cluster.situation import (
    LETTERS,
    Lines,
    Situation,
    topic_suffix,
)
from malachi_model.checker.model.malachi.cluster.state import (
    POLICIES,
    TOPIC,
    Request,
    record_named,
    segment_name,
)
from malachi_model.checker.model.malachi.cluster.variables import segment_entry
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.internal_events import (
    BatchRefused,
    BatchSent,
    Copied,
    Promised,
)
from malachi_model.checker.rules.rules import Appending
from malachi_model.reference import calling
from malachi_model.reference.controlplane import ranges_of
from malachi_model.reference.frontend import DEFAULT_SEGMENT_MAX_BYTES
from malachi_model.reference.releases.v0_30_0.opening import TOO_FEW_REPLICAS, replica_floor
from malachi_model.reference.rolling import is_sealed
from malachi_model.reference.store import NO_QUORUM, Log
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.replies import (
    Appended,
    Failed,
    InsufficientDomains,
    Refusal,
    ReplicateReply,
    Sealed,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Dispatch,
    Fencing,
    Millis,
    Offset,
    Placement,
    Record,
    SegmentId,
    State,
    TopicName,
)

RECORDS = r"([a-z]+[0-9_-](?: [a-z]+[0-9_-])*)(?: to (\w+))?"
"""The regex for records and their topic in a script line, such as `a0 b3 to u`.

`record_named` explains the names of records.
"""


BATCHES = (*"0123_-", "00", "03", "12", "30_", "0123")
"""The keys of the records in a produce of a random run."""


def _produce_lines(now: Situation, ending: str = "") -> Lines:
    """Yield the lines that produce records. The open search takes one record for each range."""
    if now.is_random_run:
        for topic, keys in product(now.open_topics, BATCHES):
            yield f"F produces {now.new_records(keys)}{topic_suffix(topic, 'to')}{ending}"
        yield from _stream_lines(now)
        return
    # A record's name is its frontend's next unused letter, followed by its key.
    for name, letters, made in zip(now.setup.frontends, LETTERS, now.used.records, strict=False):
        if made < len(letters):
            yield from (f"{name} produces {letters[made]}{it.key_start}" for _, it in now.active)


@act(f"F produces {RECORDS}", "produce", _produce_lines, is_searched=True)
def produce(cluster: Cluster, names: str, topic: str | None) -> None:
    """Begin a produce: reserve offsets for the records, and send a batch to each range."""
    for request in _begin_requests(cluster, names, topic):
        plan(cluster, request)


@act(f"F produces {RECORDS} and waits", "produce", lambda now: _produce_lines(now, " and waits"))
def produce_and_wait(cluster: Cluster, names: str, topic: str | None) -> None:
    """[PRD-20] Produce records with the blocking call `produce`, which sends each batch itself."""
    for request in _begin_requests(cluster, names, topic):
        _send_and_wait(cluster, request)


def _stream_lines(now: Situation) -> Lines:
    """Yield the lines of a producer that sends nothing. Only today's Malachi has streams."""
    if now.setup.is_today:
        for topic, key in product(now.open_topics, "03"):
            yield f"F opens a stream for key {key}{topic_suffix(topic, 'in')}"


@act(r"F opens a stream for key (\d)(?: in (\w))?", "", _stream_lines)
def open_idle_stream(cluster: Cluster, key: str, topic: str | None) -> None:
    """[TDY-1] Find a key's leader, and send nothing. This may leave a head without any copy."""
    request = Request(TopicName(topic or TOPIC), (record_named(f"stream{key}"),))
    _route_or_fail(cluster, request)


def _send_and_wait(cluster: Cluster, request: Request) -> None:
    """Run the blocking `produce`, then acknowledge, fail or postpone the request."""
    rules = cluster.rules
    tried: list[tuple[Dispatch, ReplicateReply]] = []

    def replicate(sent: Dispatch) -> ReplicateReply:
        """Deliver and report a batch, note it in `tried`, and return its reply."""
        cluster.report(facts.Aimed(sent.segment_id))
        cluster.emit(BatchSent(sent.segment_id))
        answer = _deliver_batch(cluster, sent)
        tried.append((sent, answer))
        if isinstance(answer, Appended):
            _report_sent(cluster, sent)
        return answer

    before = cluster.control
    cluster.front, reply = rules.produce(
        cluster.front, request.topic, request.records, replicate, cluster.tell, POLICIES.get
    )
    if not isinstance(reply, Refusal):
        _acknowledge(cluster, request.records, reply.placements)
        return
    if isinstance(reply, Sealed) and tried:
        _report_if_sealed(cluster, tried[-1][0].segment_id)
    window = cluster.setup.window
    awaited = rules.range_awaiting_fence(cluster.front, request.topic, cluster.uptime, window)
    is_own = isinstance(reply, Sealed) and awaited is not None
    if is_own and len(tried) == 1:
        _hold_for_retry(cluster, tried[0][0].segment_id, request)
        return
    # A produce of which a part is stored is not repeated, even after an own fence.
    is_cut_short = len(tried) > 1 and _hits_unsealed_fence(cluster, *tried[-1])
    _fail_produce(cluster, request, reply, is_overlapped=is_cut_short, what="it")
    if tried and cluster.control != before and "fetch-topic" not in rules.repairs:
        # [PRD-20] The frontend forgets a segment that it registered for the failed batch.
        cluster.report(facts.Changed(is_known=False))


def _hits_unsealed_fence(cluster: Cluster, sent: Dispatch, reply: ReplicateReply) -> bool:
    """Return whether a store has refused a batch for a fence whose seal is not recorded yet."""
    segment = segment_entry(cluster.control, sent.segment_id)
    return isinstance(reply, Sealed) and segment is not None and segment.length is None


@message
def plan(cluster: Cluster, request: Request) -> None:
    """Call `produce_plan` to reserve offsets for a request, and send the planned batches.

    If the call succeeds but puts some records in no batch, these records are acknowledged at once.
    """
    cluster.front, reply = cluster.rules.produce_plan(
        cluster.front, request.topic, request.records, cluster.tell, POLICIES.get
    )
    if isinstance(reply, Refusal):
        _fail_produce(cluster, request, reply)
        return
    for sent in reply.dispatches:
        where = segment_name(sent.segment_id)
        cluster.detail(f"{cluster.name} sends {records_text(sent.records)} to {where}")
        cluster.report(facts.Aimed(sent.segment_id))
        cluster.emit(BatchSent(sent.segment_id))
        _report_sent(cluster, sent)
        cluster.then(batch_arrives, request._replace(records=sent.records), sent)
    planned = {record for sent in reply.dispatches for record in sent.records}
    if unsent := tuple(each for each in request.records if each not in planned):
        _acknowledge(cluster, unsent, ())


@message
def plan_at_the_leader(cluster: Cluster, request: Request) -> None:
    """Retry a produce that waited for a fence at its range's current leader, or fail it.

    The next segment may have another primary than the sealed one.
    """
    if _route_or_fail(cluster, request):
        plan(cluster, request)


@arrival
def batch_arrives(cluster: Cluster, request: Request, sent: Dispatch) -> None:
    """Deliver a batch to its primary. A fault may lose or duplicate the batch."""
    if cluster.setup.has_instant_delivery or len(sent.replica_set) <= 1:
        reply: ReplicateReply | None = _deliver_batch(cluster, sent)
    else:
        reply = TIMEOUT if _is_lost(cluster, sent) else _append_and_forward(cluster, request, sent)
    if cluster.injects_fault("duplicates", "the batch is duplicated", sent.segment_id):
        cluster.later(batch_arrives_again, request, sent)
    if reply is not None:
        cluster.then(batch_is_answered, request, sent, reply)


@arrival
def batch_arrives_again(cluster: Cluster, _request: Request, sent: Dispatch) -> None:
    """Deliver a duplicate of a batch if its primary is up; the primary takes it for a new batch."""
    cluster.detail(f"{records_text(sent.records)} comes again")
    if cluster.is_up(sent.primary) and cluster.setup.has_instant_delivery:
        _append_batch(cluster, sent, _reached_followers(cluster, sent), is_duplicate=True)
    elif cluster.is_up(sent.primary):
        _append_and_forward(cluster, None, sent)


def _append_and_forward(cluster: Cluster, request: Request | None, sent: Dispatch) -> Sealed | None:
    """Store a batch at its primary, and send it to each follower. Return the refusal, if any.

    `request` is None for a duplicate, whose answer nobody waits for.
    """
    before = cluster.copies(sent.segment_id).get(sent.primary, Log(sent.base_offset))
    reply = _append_batch(cluster, sent, frozenset(), is_duplicate=request is None)
    if isinstance(reply, Sealed):
        return reply
    followers = [each for each in sent.replica_set if each != sent.primary]
    if request is not None:
        # Count the batch's holders (the primary) and the awaited followers.
        key = sent.segment_id, before.end, sent.records
        tally = cluster.callers.appends.set(key, (1, len(followers)))
        cluster.set_callers(appends=tally)
    for each in followers:
        cluster.then(batch_reaches_follower, request, sent, before, each)
    return None


@arrival
def batch_reaches_follower(
    cluster: Cluster, request: Request | None, sent: Dispatch, before: Log, follower: Broker
) -> None:
    """[ROL-32] Deliver a batch to one follower. `before` is the primary's copy without the batch.

    The primary answers as soon as a majority holds the batch, or once no follower is left.
    """
    segment_id, names = sent.segment_id, records_text(sent.records)
    old = cluster.copies(segment_id).get(follower)
    is_reached = _reaches_follower(cluster, sent, follower)
    log, reply = calling.append_at_follower(
        cluster.rules.append_with_quorum, sent, before, follower, old, is_reached=is_reached
    )
    if log != old:
        cluster.change_copy(Copied("copy", follower, segment_id, old, log, None, sent))
    is_held = isinstance(reply, Appended)
    cluster.detail(f"{follower} {'holds' if is_held else 'does not take'} {names}")
    key = segment_id, before.end, sent.records
    appends = cluster.callers.appends
    if request is None or key not in appends:
        return
    holders, waiting = appends[key]
    holders += is_held
    waiting -= 1
    if waiting and not cluster.rules.is_quorum(holders, sent.replica_set):
        cluster.set_callers(appends=appends.set(key, (holders, waiting)))
        return
    cluster.set_callers(appends=appends.delete(key))
    answer = reply if cluster.rules.is_quorum(holders, sent.replica_set) else NO_QUORUM
    is_lost = cluster.injects_fault("batches", "the answer is lost", sent.segment_id)
    cluster.then(batch_is_answered, request, sent, TIMEOUT if is_lost else answer)


def _reaches_follower(cluster: Cluster, sent: Dispatch, follower: Broker) -> bool:
    """Return whether a primary's message reaches a follower. A fault may be injected here."""
    if sent.primary in cluster.surroundings.isolated or not cluster.is_up(follower):
        return False
    return not cluster.injects_fault("followers", f"it misses {follower}", sent.segment_id)


@message
def batch_is_answered(
    cluster: Cluster, request: Request, sent: Dispatch, reply: ReplicateReply
) -> None:
    """[PRD-29, PRD-34] Give the frontend the primary's answer; it answers the client or retries."""
    rules, segment_id = cluster.rules, sent.segment_id
    match reply:
        case Appended(last):
            cluster.front, is_safe = rules.adopt_answer(cluster.front, sent, last)
            if is_safe:
                placed = Placement(sent.range_id, Offset(last - sent.count + 1), last)
                _acknowledge(cluster, sent.records, (placed,))
            else:
                _fail_produce(cluster, request, Failed("another offset"))
        case Sealed(end):
            window = cluster.setup.window
            is_own = calling.is_own_fence(cluster.front, segment_id, cluster.uptime, window, rules)
            cluster.front = rules.forget_sealed(cluster.front, sent.range_id, segment_id, end)
            _report_if_sealed(cluster, segment_id)
            if rules.is_planned_again(is_own, request.is_again):
                _hold_for_retry(cluster, segment_id, request)
            else:
                _fail_produce(cluster, request, reply, is_overlapped=request.is_again)
                if rules.refreshes_after_refusal:
                    cluster.later(refresh)
        case _:
            cluster.front = rules.give_up(cluster.front, sent.range_id, sent.count)
            _fail_produce(cluster, request, reply)


def _report_if_sealed(cluster: Cluster, segment_id: SegmentId) -> None:
    """Report that a segment turned a batch away, if the control plane lists it as sealed."""
    segment = segment_entry(cluster.control, segment_id)
    if segment is not None and segment.length is not None:
        cluster.report(facts.TurnedAway(segment_id))
        cluster.emit(BatchRefused(segment_id))


def _hold_for_retry(cluster: Cluster, segment_id: SegmentId, request: Request) -> None:
    """Keep a refused produce until the frontend's own fence has ended, to try it again then."""
    cluster.say(f"{cluster.name} hears that {records_text(request.records)} was refused")
    held = (cluster.name, segment_id, request._replace(is_again=True))
    cluster.set_callers(held=(*cluster.callers.held, held))
    release(cluster)


def keep_deadlines(cluster: Cluster, earlier: Fencing) -> None:
    """[ROL-42] Let the produces that wait for a fence time out with it, though another follows.

    The frontend remembers only its latest fence, so Malachi's server has a timer for them.
    """
    held, deadline = [], Millis(earlier.sent_at + cluster.setup.window)
    for name, segment_id, request in cluster.callers.held:
        if (name, segment_id) == (cluster.name, earlier.segment_id) and request.deadline is None:
            held.append((name, segment_id, request._replace(deadline=deadline)))
        else:
            held.append((name, segment_id, request))
    cluster.set_callers(held=tuple(held))


@message
def release(cluster: Cluster) -> None:
    """[ROL-42] Retry or fail each produce whose wait for the frontend's own fence is over."""
    rules = cluster.rules
    for held in cluster.callers.held:
        name, segment_id, request = held
        if name != cluster.name:
            continue
        front, window = cluster.front, cluster.setup.window
        is_waiting = rules.is_awaiting_fence(
            front, segment_id.range_id, segment_id, cluster.uptime, window
        )
        if request.deadline is not None and cluster.uptime >= request.deadline:
            is_waiting = False
        is_recorded = is_sealed(front, segment_id)
        if rules.is_released(is_waiting, is_recorded):
            cluster.then(plan_at_the_leader if cluster.setup.is_today else plan, request)
        elif rules.is_let_go(is_waiting, is_recorded):
            _fail_produce(cluster, request, Failed("sealed"))
        else:
            continue
        cluster.set_callers(held=tuple(each for each in cluster.callers.held if each != held))


def _begin_requests(cluster: Cluster, names: str, topic: str | None) -> Iterator[Request]:
    """Report and yield the produce requests for the named records, to be run one by one.

    Normally there is one request. Clients of today's Malachi send one for each key, to the node
    that leads the key's range. That node becomes the cluster's current frontend before its request
    is yielded.
    """
    request = Request(TopicName(topic or TOPIC), tuple(map(record_named, names.split())))
    if not cluster.setup.is_today:
        cluster.report(facts.Requested(request.topic, request.records))
        yield request
        return
    asked = cluster.name
    for key in dict.fromkeys(each.key for each in request.records):
        cluster.switch_to(asked)
        part = request._replace(records=tuple(each for each in request.records if each.key == key))
        if _route_or_fail(cluster, part):
            yield part


def _route_or_fail(cluster: Cluster, request: Request) -> bool:
    """Switch to the node that leads a produce's range, or fail the produce and return False."""
    refusal, circle = route_to_leader(cluster, request)
    cluster.report(facts.Requested(request.topic, request.records))
    if refusal is not None:
        # A script may have no frontend on the leader's node, which is no fault of the protocol.
        is_unreachable = refusal == NOT_PRIMARY and not circle
        _fail_produce(cluster, request, refusal, is_overlapped=is_unreachable, circle=circle)
    return refusal is None


def _deliver_batch(cluster: Cluster, sent: Dispatch) -> ReplicateReply:
    """Deliver a batch to its primary; return the reply, or a timeout if either of them is lost."""
    if _is_lost(cluster, sent):
        return TIMEOUT
    reply = _append_batch(cluster, sent, _reached_followers(cluster, sent))
    if not isinstance(reply, Sealed) and cluster.injects_fault(
        "batches", "the answer is lost", sent.segment_id
    ):
        return TIMEOUT
    return reply


def _is_lost(cluster: Cluster, sent: Dispatch) -> bool:
    """Return whether a batch fails to reach its primary. A fault may be injected here."""
    if not cluster.is_up(sent.primary):
        cluster.say(f"{records_text(sent.records)} finds {sent.primary} down")
        return True
    return cluster.injects_fault("batches", "the batch is lost", sent.segment_id)


def _append_batch(
    cluster: Cluster, sent: Dispatch, reached: frozenset[Broker], *, is_duplicate: bool = False
) -> ReplicateReply:
    """Append a batch at its primary and the followers in `reached`, and return the reply."""
    names, segment_id, primary = records_text(sent.records), sent.segment_id, sent.primary
    before = cluster.copies(segment_id)
    copies, reply = _copies_after_append(cluster, sent, reached)
    old, log = before.get(primary), copies.get(primary, Log(sent.base_offset))
    own = reply if isinstance(reply, Sealed) else Appended(Offset(log.end - 1))
    cluster.change_copy(Copied("append", primary, segment_id, old, log, own, sent, reached))
    copied = [
        each for each in sorted(copies) if each != primary and copies[each] != before.get(each)
    ]
    for each in copied:
        change = Copied("copy", each, segment_id, before.get(each), copies[each], None, sent)
        cluster.change_copy(change)
    if isinstance(reply, Sealed):
        cluster.detail(f"{segment_name(segment_id)} is fenced and refuses {names}")
        return reply
    holders = tuple(sorted(each for each in (primary, *copied) if copies[each].records))
    cluster.detail(f"{names} reaches {segment_name(segment_id)} at {' '.join(holders)}")
    produced, around = {each.value: each for each in sent.records}, cluster.surroundings
    records = tuple(
        replace(produced[each.value], offset=each.offset)
        for each in log.records[0 if old is None else len(old.records) :]
        if each.value in produced
    )
    is_closing = any(each.fenced for each in copies.values())
    is_wiping = not cluster.setup.has_instant_delivery and segment_id in cluster.callers.wipes
    stored = facts.Stored(segment_id, records, around.now, is_closing, is_duplicate, is_wiping)
    cluster.report(stored)
    return reply


def _reached_followers(cluster: Cluster, sent: Dispatch) -> frozenset[Broker]:
    """Return the followers that a batch reaches. Faults may be injected here."""
    followers = [each for each in sent.replica_set if each != sent.primary]
    if not followers or sent.primary in cluster.surroundings.isolated:
        return frozenset()
    if cluster.injects_fault("followers", "it misses every follower", sent.segment_id):
        return frozenset()
    return frozenset(each for each in followers if _reaches_follower(cluster, sent, each))


def _copies_after_append(cluster: Cluster, sent: Dispatch, reached: frozenset[Broker]) -> Appending:
    """Return a segment's copies after a batch reaches its primary and `reached`, and the reply."""
    copies, primary, rules = cluster.copies(sent.segment_id), sent.primary, cluster.rules
    followers = tuple(each for each in sent.replica_set if each != primary)
    if followers:
        replicas = (primary, *followers)
        return rules.append_with_quorum(copies, replicas, sent.base_offset, sent.records, reached)
    log, answer = rules.append(copies.get(primary, Log(sent.base_offset)), sent.records)
    return copies.set(primary, log), answer


def _report_sent(cluster: Cluster, sent: Dispatch) -> None:
    """Report a sent batch to the observer, if segments roll by size in this cluster."""
    if cluster.setup.options.segment_max_bytes < DEFAULT_SEGMENT_MAX_BYTES:
        cluster.report(facts.Sent(sent.segment_id, sent.records))


def _acknowledge(
    cluster: Cluster, records: tuple[Record, ...], placements: tuple[Placement, ...]
) -> None:
    """Report records as acknowledged at `placements`, and recount the copies on the disks."""
    cluster.say(f"{cluster.name} acknowledges {records_text(records)}")
    cluster.report(facts.Acknowledged(records, placements, cluster.fenced_end(records[0])))
    cluster.report_copy_counts()
    cluster.emit(Promised(placements))


def _fail_produce(
    cluster: Cluster,
    request: Request,
    reply: Refusal,
    *,
    is_overlapped: bool = False,
    what: str = "",
    circle: tuple[str, ...] = (),
) -> None:
    """Report a produce as refused; `is_overlapped` says that a concurrent act excuses that."""
    if request.is_again and error_of(reply) == "unroutable":
        # An operator may have sealed or deleted the topic while the produce waited for a fence.
        listed = ranges_of(metadata_of(cluster.control, request.topic), request.topic)
        is_overlapped |= not any(block.state is State.ACTIVE for _, block in listed)
    if reply == TOO_FEW_REPLICAS:
        # [TDY-28] The frontend was told that most brokers are down, even if they are not.
        is_overlapped |= len(cluster.front.options.brokers) < replica_floor(cluster.setup.options)
    unplaced = request.topic if isinstance(reply, InsufficientDomains) else None
    error = error_of(reply)
    cluster.report(
        facts.Refused(request.records, error, is_overlapped, unplaced, circle, request.topic)
    )
    cluster.say(f"{what or records_text(request.records)} fails with {error}")
