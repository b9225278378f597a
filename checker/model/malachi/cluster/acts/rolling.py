"""The script acts that close segments: rolls by size and age, splits, merges, and timeouts.

`@act` takes the regex of a script line (`F` is a frontend), its kind, and the lines possible now. A
*window* is the timeout of a fence. `write_back(cluster, tails, f, *args)` copies a fenced segment's
last records to replicas that lack them, if the rules require it, and then calls `f`.
"""

from itertools import combinations

from malachi_model.checker.model.malachi.cluster.acts.producing import keep_deadlines, release
from malachi_model.checker.model.malachi.cluster.acts.refreshing import refresh, refresh_quietly
from malachi_model.checker.model.malachi.cluster.acts.tails import Tail, may_seal, write_back
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.control_plane import TIMEOUT
from malachi_model.checker.model.malachi.cluster.registry import act, arrival, message
from malachi_model.checker.model.malachi.cluster.situation import Lines, Situation, topic_suffix
from malachi_model.checker.model.malachi.cluster.state import (
    OTHER,
    TOPIC,
    range_name,
    range_named,
    segment_name,
)
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.rules.rules import RangeIds
from malachi_model.reference import coordinating, vnodes
from malachi_model.reference.keyspace import are_buddies, is_splittable
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import ByteSize, Millis, Offset, Roll, TopicName

OPERATOR = "the operator"
RANGE = r"(r\d+(?: of \w)?)"


@act("F fences", "roll")
def send_fences(cluster: Cluster) -> None:
    """[ROL-47] Send the fences that are due."""
    before, rules = cluster.front, cluster.rules
    cluster.front, rolls = rules.fences_to_send(before, cluster.uptime, cluster.setup.window)
    for roll in rolls:
        cluster.detail(f"the fence of {segment_name(roll.segment_id)} is on its way")
        cluster.report(facts.FenceSent(roll.segment_id))
        earlier = before.fencing.get(roll.range_id)
        if earlier and earlier.sent_at < cluster.uptime and cluster.callers.held:
            keep_deadlines(cluster, earlier)
        guess = rules.end_without_fence(before, roll)
        if guess is None:  # always so in the reference
            cluster.then(fence_arrives, roll)
        else:  # a seeded defect, such as D02, seals without a fence
            cluster.then(fence_is_answered, roll, *guess)


@arrival
def fence_arrives(cluster: Cluster, roll: Roll) -> None:
    """Deliver a roll's fence to the primary, which closes its log, unless a fault prevents it."""
    if not _can_fence(cluster, roll) or cluster.injects_fault(
        "fences", "the fence fails", roll.segment_id
    ):
        _fail_fence(cluster, roll)
    elif closed := _fence_primary(cluster, cluster.name, roll):
        write_back(cluster, [_tail_of(roll, closed[0])], primary_answers, roll, *closed)
    else:
        cluster.report(facts.FenceEnded(cluster.name, roll.segment_id, is_recorded=False))


@arrival
def primary_answers(cluster: Cluster, roll: Roll, end: Offset, size: ByteSize) -> None:
    """Send the primary's answer to a fence, or fail the fence if that end may not be sealed."""
    if not may_seal(cluster, _tail_of(roll, end)):
        _fail_fence(cluster, roll)
        return
    cluster.then(fence_is_answered, roll, end, size)
    is_duplicated = cluster.injects_fault(
        "duplicates", "the fence is answered twice", roll.segment_id
    )
    if is_duplicated and not cluster.has_sender_restarted:
        cluster.later(fence_is_answered, roll, end, size)


def _fail_fence(cluster: Cluster, roll: Roll) -> None:
    """Tell the frontend that its fence has failed, so that its produces stop waiting for it."""
    cluster.detail(f"{cluster.name} hears that {segment_name(roll.segment_id)} was not fenced")
    ended = facts.FenceEnded(cluster.name, roll.segment_id, is_recorded=False, is_given_up=True)
    cluster.report(ended)
    if not cluster.has_sender_restarted:
        cluster.front = cluster.rules.forget_fence(cluster.front, roll)
        release(cluster)


def _can_fence(cluster: Cluster, roll: Roll) -> bool:
    """Return whether a roll's primary is up and its copy sound; a failed copy refuses the fence."""
    is_damaged = (roll.segment_id, roll.primary) in cluster.surroundings.damaged
    return cluster.is_up(roll.primary) and not is_damaged


def _tail_of(roll: Roll, end: Offset) -> Tail:
    return Tail(roll.segment_id, roll.primary, end)


@message
def fence_is_answered(cluster: Cluster, roll: Roll, end: Offset, size: ByteSize) -> None:
    """[ROL-46] Seal a segment at the end that its fence returned, and resume waiting produces."""
    cluster.say(f"{cluster.name} records that {segment_name(roll.segment_id)} ends at {end}")
    record = cluster.rules.record_fence
    cluster.front, _ = record(cluster.front, roll, end, size, cluster.now, cluster.tell)
    cluster.report(facts.FenceEnded(cluster.name, roll.segment_id))
    release(cluster)


def _fence_primary(cluster: Cluster, who: str, roll: Roll) -> tuple[Offset, ByteSize] | None:
    """Let `who` fence a roll's primary. Return the copy's end and size, or None if unanswered."""
    if not _can_fence(cluster, roll) or cluster.injects_fault(
        "fences", "the fence is lost", roll.segment_id
    ):
        return None
    closed = cluster.fence_copy(who, roll.segment_id, roll.primary, roll.start_offset)
    if cluster.injects_fault("fences", "the fence gets no answer", roll.segment_id):
        cluster.report_disruption()
        return None
    return closed


def _sweep_lines(now: Situation) -> Lines:
    """Yield the script lines in which a frontend sweeps a topic for heads to roll by age."""
    for topic in dict.fromkeys(each.range_id.topic for each, _ in now.heads):
        for age in ("", f" what is {now.setup.window} old"):
            yield f"F sweeps{age}{topic_suffix(topic, 'in')}"


@act(r"F sweeps(?: what is (\d+) old)?(?: in (\w))?", "roll", _sweep_lines)
def sweep(cluster: Cluster, age: str | None = None, topic: str | None = None) -> None:
    """[HEA-24] Request a roll of each head segment of a topic that has reached the given age."""
    if cluster.setup.is_today and cluster.rules.sweeps_own_view(len(cluster.control.ring)):
        refresh_quietly(cluster)  # its frontend then lists every head that the sweep finds
    name, limit, now = TopicName(topic or TOPIC), Millis(int(age or 0)), cluster.now
    # Beside a limit of age, the other topic has one too, which none of its heads has reached.
    limits = dict.fromkeys((TOPIC, OTHER) if age else (), Millis(now + 1))
    old = coordinating.age_rolls(vnodes.merged(cluster.control), limits | {name: limit}, now)
    cluster.front = cluster.rules.request_rolls(cluster.front, old)
    cluster.report(facts.Swept(name, Millis(now - limit)))
    # A range has one pending roll at most. Heads behind an earlier roll are left to `sweep_again`.
    owed = cluster.front.rolling
    if left := {it for it, _ in old if it.range_id in owed and owed[it.range_id].segment_id < it}:
        cluster.set_callers(unswept=cluster.callers.unswept | {(cluster.name, it) for it in left})


@message
def sweep_again(cluster: Cluster) -> None:
    """[ROL-13] Begin the rolls by age that the frontend put off while it owed an earlier roll."""
    listed, unswept = vnodes.merged(cluster.control).segments, cluster.callers.unswept
    own = {each for each in unswept if each[0] == cluster.name}
    cluster.set_callers(unswept=unswept - own)
    if own and not all(_can_fence(cluster, each) for each in cluster.front.rolling.values()):
        refresh_quietly(cluster)  # only that ends an earlier roll whose primary has failed
    old = [(each, listed[each]) for _, each in sorted(own) if each in listed]
    cluster.front = cluster.rules.request_rolls(cluster.front, old)
    send_fences(cluster)


@act("F rolls", "roll", lambda now: ["F rolls"] if now.heads else (), is_searched=True)
def sweep_and_fence(cluster: Cluster) -> None:
    """Request a roll of every head segment of the topic, and send the fences."""
    sweep(cluster)
    send_fences(cluster)


def _reshape_lines(now: Situation) -> Lines:
    """Yield script lines that split or merge ranges; a random run adds up to two invalid ones."""
    is_valid = {f"F splits {range_name(each)}": is_splittable(block) for each, block in now.active}
    for (one, first), (other, second) in combinations(now.active, 2):
        line = f"F merges {range_name(one)} and {range_name(other)}"
        is_valid[line] = one.topic == other.topic and are_buddies(first, second)
    yield from (line for line in is_valid if is_valid[line])
    if now.is_random_run:
        invalid = [f"{line} in vain" for line in is_valid if not is_valid[line]]
        yield from invalid if len(invalid) <= 1 else (invalid[0], invalid[-1])


@act(
    f"F (?:splits(?!.* and )|merges(?=.* and )) {RANGE}(?: and {RANGE})?",
    "reshape",
    _reshape_lines,
    is_searched=True,
)
def reshape(cluster: Cluster, *names: str | None) -> None:
    """[ROL-40] Split or merge ranges: seal their active segments, then send the command.

    Today's Malachi does all of that in one callback.
    """
    next_parent(cluster, tuple(range_named(each) for each in names if each), (), False)


@message
def next_parent(cluster: Cluster, parents: RangeIds, handled: RangeIds, has_waited: bool) -> None:
    """Fence the head of the next range to split or merge. After the last, send the command.

    `handled` are the parents whose head is sealed by now, or that had none.
    """
    if cluster.rules.is_due(parents, handled):
        names = " and ".join(f"r{each.seq}" for each in parents)
        cluster.detail(cluster.about(parents[0].topic, f"{cluster.name} asks to retire {names}"))
        cluster.front, reply = cluster.rules.reshape(cluster.front, parents, cluster.tell)
        # Between the steps of a split, a producer may open the next head.
        # A script may also name a range that an earlier fault has kept from being made.
        listed = vnodes.merged(cluster.control).ranges
        has_cause = has_waited or not all(each in listed for each in parents)
        cluster.report_reply(reply, is_overlapped=has_cause and not cluster.is_atomic)
        return
    handled = parents[: len(handled) + 1]  # adds the next parent, whose head is sealed below
    roll = cluster.rules.active_roll(cluster.front, handled[-1])
    if roll is None:
        next_parent(cluster, parents, handled, has_waited)
    elif not (closed := _fence_primary(cluster, OPERATOR, roll)):
        cluster.report_reply(TIMEOUT, what="the reshape")
    else:
        tails = [_tail_of(roll, closed[0])]
        write_back(cluster, tails, parent_answers, parents, handled, roll, *closed)


@message
def parent_answers(
    cluster: Cluster, parents: RangeIds, handled: RangeIds, roll: Roll, end: Offset, size: ByteSize
) -> None:
    """Answer the fence of a split or merge, or fail if too few replicas hold the last records."""
    if not may_seal(cluster, _tail_of(roll, end)):
        cluster.report_reply(TIMEOUT, what="the reshape")
    elif cluster.setup.is_today and cluster.rules.reshapes_at_once():
        parent_is_closed(cluster, parents, handled, roll, end, size)
    else:
        cluster.then(parent_is_closed, parents, handled, roll, end, size)


@message
def parent_is_closed(
    cluster: Cluster, parents: RangeIds, handled: RangeIds, roll: Roll, end: Offset, size: ByteSize
) -> None:
    """[ROL-48] Seal a parent's fenced head, and go on with the split or merge if that succeeds."""
    cluster.detail(f"{cluster.name} records that {segment_name(roll.segment_id)} ends at {end}")
    record = cluster.rules.record_seal
    cluster.front, reply = record(cluster.front, roll, end, size, cluster.now, cluster.tell)
    cluster.report(facts.FenceEnded(OPERATOR, roll.segment_id))
    if isinstance(reply, Refusal):
        cluster.report_reply(reply, is_overlapped=not cluster.is_atomic, what="the reshape")
    elif cluster.setup.is_today and cluster.rules.reshapes_at_once():
        next_parent(cluster, parents, handled, True)
    else:
        cluster.then(next_parent, parents, handled, True)


@act(
    r"time passes(?: by ([1-9]\d{0,14}))?",
    "wait",
    lambda now: ["time passes"] if now.heads or now.is_random_run else (),
    is_searched=True,
)
def pass_time(cluster: Cluster, by: str | int | None = None) -> None:
    """Advance the clock, by default by a window, and resume the produces whose wait is over."""
    window = cluster.setup.window
    step = Millis(int(by or window))
    cluster.set_surroundings(now=cluster.surroundings.now + step)
    cluster.report(facts.TimePassed(step, window))
    for name in sorted({name for name, _, _ in cluster.callers.held}):
        cluster.switch_to(name)
        release(cluster)
    held = tuple(
        facts.Waiting(name, it, request.records) for name, it, request in cluster.callers.held
    )
    cluster.report(facts.StillHeld(held, step, window))


def _jump_lines(now: Situation) -> Lines:
    """Return the script lines in which a frontend's clock jumps backward or forward."""
    return (f"the clock of F jumps by {each * now.setup.window}" for each in (-3, -1, 1, 3))


@act(r"the clock of F jumps by (-?\d+)", "wait", _jump_lines)
def jump(cluster: Cluster, by: str) -> None:
    """Move the acting frontend's clock by `by` ms, which may be negative; report a disruption."""
    skew = cluster.surroundings.skews.get(cluster.name, 0) + int(by)
    cluster.set_surroundings(skews=cluster.surroundings.skews.set(cluster.name, skew))
    cluster.report(facts.ClockJumped(skew))
    cluster.report_disruption()


def _settle_lines(now: Situation) -> Lines:
    """Yield the line `things settle at once`, if no message is under way and no fault lasts.

    A fence without its seal lasts until a pass of the coordinator, which only the audit adds.
    """
    around = now.around
    lasting = around.down, around.isolated, around.damaged, around.skews, now.listed.migrating
    fences = (log.fenced for each, _ in now.heads for log in now.copies(each).values())
    if now.is_idle and not any(lasting) and not any(fences):
        yield "things settle at once"


@act("things settle", "wait", _settle_lines)
def settle(cluster: Cluster) -> None:
    """Let the cluster settle by running all frontends' timers.

    After that, no request may fail because of an earlier fault. A timer that is faster than the
    window also fires within it, which must not put off the retry of a fence.
    """
    window = cluster.setup.window
    tick = cluster.setup.tick or window
    if tick >= window:
        finish_settling(cluster, tick)
        return
    pass_time(cluster, tick)
    for name in cluster.setup.frontends:
        cluster.switch_to(name)
        cluster.then(send_fences)
    cluster.then(finish_settling, Millis(window - tick))


@message
def finish_settling(cluster: Cluster, wait: Millis) -> None:
    """Let the rest of a window pass; then each frontend sends its fences, and refreshes."""
    pass_time(cluster, wait)
    sweeps = [sweep_again] if cluster.callers.unswept else []
    for task in (send_fences, *sweeps, refresh):
        for name in cluster.setup.frontends:
            cluster.switch_to(name)
            cluster.then(task)
    cluster.then(has_settled)


@message
def has_settled(cluster: Cluster) -> None:
    """Tell the observer that the cluster has had time to finish all pending work."""
    cluster.report(facts.Settled(cluster.surroundings.now))
