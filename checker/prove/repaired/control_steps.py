"""The proof's steps of the control plane, whose Raft log is called "the log" here.

Each command runs on a few neighbouring segments and ranges. It must keep the invariant of its own
segment, and be a step of the abstract log. Delivering a command never uses it up, so it may be
lost, late or repeated.

The *abstract log* is the specification of which changes to ranges and segments are allowed. A
`Lifetime` is the true history of one segment, and a segment is active while its `length` is None.
`scene.pick(name, *options)` and `scene.may(name)` explore each choice on a path of its own.
`scene.assume` adds a premise, and `claim`, `conclude` and `require` add goals. At least one path
must have `has_effect`, or the proof would be vacuous. `ascending(a, b)` is the formula a <= b.
"""

from collections.abc import Mapping
from dataclasses import fields
from functools import partial
from typing import Any, cast

from malachi_model.checker.invariants import abstract_log
from malachi_model.checker.prove.engine.paths import ExcludedError
from malachi_model.checker.prove.repaired import invariant
from malachi_model.checker.prove.repaired.invariant import NO_COPY, Lifetime
from malachi_model.checker.prove.repaired.scenes import (
    FIRST_VIEW,
    FLAGS,
    OTHER,
    RANGE,
    WHOLE,
    Listed,
    Scene,
    Step,
    any_integer,
    lifetime_of,
    precondition_of,
    view_with,
)
from malachi_model.checker.prove.repaired.symbols import (
    broker_numbers,
    entry_of,
)
from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.checker.support.formulas import (
    all_of,
    any_of,
    ascending,
    equal,
    implies,
    negation,
)
from malachi_model.reference import vnodes
from malachi_model.reference.naming import KEYSPACE_BITS_MAX
from malachi_model.reference.repairs import SET_CHANGED
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import replies
from malachi_model.spec.commands import (
    Command,
    CreateTopic,
    DeleteSegment,
    MergeRanges,
    RegisterSegment,
    ReplaceSegmentReplicas,
    SealSegment,
    SetSegmentReplicas,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Created, NoSuchSegment, Ok
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Position, Range, RangeId, Segment, SegmentId, State

SegmentCommand = RegisterSegment | SealSegment | SetSegmentReplicas | DeleteSegment
IS_A_STEP = invariant.each_step_is_one_of_the_abstract_log
LENGTHS = tuple(1 << bits for bits in range(KEYSPACE_BITS_MAX + 1))
"""How many keys a range can have."""


def initially(scene: Scene) -> None:
    """Prove that the invariant holds of a new topic, which has one range and no segment."""
    bits = scene.pick("its bits", *range(1, KEYSPACE_BITS_MAX + 1))
    first = metadata_of(scene.rules.command(vnodes.single(), CreateTopic(TOPIC, bits))[0], TOPIC)
    ((root_id, root),), next_range = first.ranges.items(), first.topics[TOPIC].next_range_seq
    # The root has the keys from 0 up to the size of the keyspace.
    is_root = root == Range(*cast("Any", (0, 1 << bits, 1 << bits))) and root_id.seq < next_range
    scene.conclude(IS_A_STEP, is_root and not first.segments)
    # Any segment id is still unused: all its flags are false, and no broker has a copy.
    never: dict[str, Any] = dict.fromkeys(FLAGS, False)
    it = lifetime_of(scene.segment_id("any"), scene.replicas)
    it = replace(it, copy_at=lambda _: NO_COPY, **never)
    scene.claims += invariant.segment_facts(it, (any_integer("any.broker"),))


def replies_to(command: Command) -> tuple[CommandReply, ...]:
    """Return every kind of reply that the control plane may give to a command.

    The steps in which a command lands prove that it gives no other.
    """
    refusals = replies.RangeSealed(), replies.ActiveSegmentExists()
    if isinstance(command, RegisterSegment):
        return Ok(), replies.SegmentExists(), replies.SegmentOverlap(), *refusals
    if isinstance(command, SplitRange | MergeRanges):
        return Created(()), replies.CannotSplit(), replies.NotBuddies(), *refusals
    if isinstance(command, SealSegment):
        return Ok(), NoSuchSegment(), replies.AlreadySealed(any_integer("reply.length"))
    is_named = isinstance(command, ReplaceSegmentReplicas)
    return Ok(), NoSuchSegment(), replies.SegmentActive(), *([SET_CHANGED] if is_named else [])


def reply_guarantee(command: Command, reply: CommandReply) -> tuple[Any, ...]:
    """Return what a reply guarantees as (invariant, *arguments), or () if it guarantees nothing."""
    if isinstance(command, RegisterSegment) and isinstance(reply, Ok):
        replicas = broker_numbers(command.replica_set)
        return invariant.a_head_is_as_it_was_opened, command.start_offset, replicas
    if isinstance(command, DeleteSegment) and isinstance(reply, Ok | NoSuchSegment):
        return (invariant.only_expired_records_are_removed,)
    return ()


class RaftLog:
    """The control plane's symbolic segment list, and the one segment that a command concerns.

    That segment, the target, may or may not be in the list. Its range may be retired.
    """

    def __init__(self, scene: Scene) -> None:
        # `own` has the range's (id, segment) pairs. `place` is the target's index, or None if it is
        # unlisted.
        self.scene, own = scene, scene.entries("log")
        place = scene.pick("it is about", *range(len(own)), None)
        self.target = scene.segment_id("target") if place is None else own[place][0]
        self.segment = None if place is None else own[place][1]
        self.old = scene.assume_valid(self.target)
        if place is None:
            scene.assumed.append(negation(self.old.is_listed))
        elif own[place][1].length is not None and scene.may("it has never moved"):
            # Sealed entries are generated with a count of moves. Also try the class without one.
            plain = {each.name: getattr(self.segment, each.name) for each in fields(Segment)}
            own[place] = self.target, Segment(**plain)
        self.listed = own + scene.neighbours(1, has_head=True)
        is_closed = all(each.length is not None for _, each in own)
        state = State.SEALED if is_closed and scene.may("its range is retired") else State.ACTIVE
        self.view = view_with(self.listed, {RANGE: replace(WHOLE, state=state), OTHER: WHOLE})
        for segment_id, segment in self.listed:
            scene.assume(invariant.the_log_lists_a_segment_as_it_is, segment_id, entry_of(segment))

    def claim_after(self, after: View, *, has_expired: bool) -> Lifetime:
        """Record proof goals on the segments after a command; return the target's `Lifetime`.

        Only the target may have changed, and by a step of the abstract log.
        """
        scene, part = self.scene, invariant.the_log_lists_a_segment_as_it_is
        now = Map(scene.claim_view_shape(after, self.view))
        others = [each for each, _ in self.listed if each is not self.target]
        segment = now.get(self.target)
        scene.require(len(now) == len(others) + (segment is not None))
        for segment_id in others:
            scene.claim(part, segment_id, entry_of(now[segment_id]))
        new = self._lifetime_after(segment)
        new = replace(new, is_expired=has_expired or new.is_expired)
        if segment is not None:
            scene.conclude(part, new, entry_of(segment))
        # For the seal of an active segment: any offset up to which its records are committed.
        end, old = any_integer("committed"), self.old
        is_below = invariant.committed_records_lie_below_the_edge(new, end)
        given = (
            is_below,
            implies(old.is_opened, invariant.is_committed(old, end), ascending(old.start, end)),
        )
        before, changed = (metadata_of(each, TOPIC) for each in (self.view, after))
        is_step = abstract_log.is_allowed_change(
            TOPIC, before, changed, lambda *_: end, old.is_covered
        )
        scene.conclude(IS_A_STEP, implies(all_of(*given), is_step))
        return new

    def _lifetime_after(self, segment: Segment | None) -> Lifetime:
        """Return the target's `Lifetime` once the control plane lists it as `segment`, or drops it.

        For a newly listed segment, this also assumes that it was never opened before.
        """
        if segment is None:
            return replace(self.old, is_listed=False)
        start, edge, replicas, moves, size, sealed_at = entry_of(segment)
        new = replace(self.old, is_listed=True, replicas=replicas, moves=moves)
        if self.segment is None:
            self.scene.assumed.append(invariant.a_segment_is_opened_once(self.old.is_opened))
            new = replace(new, is_opened=True, start=start, first_replicas=replicas)
        if edge is not None and (self.segment is None or self.segment.length is None):
            new = replace(new, is_sealed=True, edge=edge, size=size, sealed_at=sealed_at)
        return new


def apply_and_claim(
    scene: Scene, log: RaftLog, command: SegmentCommand
) -> tuple[Lifetime, CommandReply]:
    """Apply a command symbolically, assuming any precondition it needs; record what to prove.

    Return the new `Lifetime` of the segment that the command concerns, and the reply.
    """
    is_active = log.segment is not None and log.segment.length is None
    is_always_safe = isinstance(command, DeleteSegment) and is_active  # it has to be refused
    if not (isinstance(command, RegisterSegment) or is_always_safe):
        part, *given = precondition_of(command)
        scene.assume(part, log.target, *given)
    after, reply = scene.rules.command(log.view, command)
    scene.require(type(reply) in map(type, replies_to(command)))
    has_expired = isinstance(command, DeleteSegment) and reply == Ok()
    new, scene.has_effect = log.old, after is not log.view
    if scene.has_effect or has_expired:
        new = log.claim_after(after, has_expired=has_expired)
        scene.claim_change(log.old, new)
    if promise := reply_guarantee(command, reply):
        scene.conclude(promise[0], new, *promise[1:])
    return new, reply


def registration_lands(scene: Scene) -> None:
    """Prove the step in which the control plane receives any `register_segment`."""
    log, replicas = RaftLog(scene), scene.brokers("command.replica")
    command = RegisterSegment(RANGE, log.target, replicas, any_integer("command.start"))
    apply_and_claim(scene, log, command)


def any_seal(segment_id: SegmentId) -> SealSegment:
    """Return a `seal_segment` command whose length, byte size and time are unknown integers."""
    return SealSegment(segment_id, *(any_integer(f"seal.{n}") for n in ("length", "bytes", "at")))


def seal_lands(scene: Scene) -> None:
    """Prove the step in which the control plane receives a `seal_segment`."""
    log = RaftLog(scene)
    new = apply_and_claim(scene, log, seal := any_seal(log.target))[0]
    if scene.has_effect:
        part = invariant.a_seal_has_the_true_size_and_time
        scene.conclude(part, (new.size, new.sealed_at), (seal.byte_size, seal.sealed_at))


def deletion_lands(scene: Scene) -> None:
    """Prove the step in which the control plane receives a `delete_segment`."""
    log = RaftLog(scene)
    apply_and_claim(scene, log, DeleteSegment(log.target))


def move_lands(scene: Scene, *, is_active: bool) -> None:
    """Prove the step in which the control plane receives a new replica set for a segment.

    Afterwards a broker outside that set may be ordered to delete its copy, for this move.
    """
    log, replicas = RaftLog(scene), scene.brokers("command.replica")
    if is_active != (log.segment is not None and log.segment.length is None):
        raise ExcludedError("the step for the other kind of segment (active or sealed) covers this")
    command, moves = SetSegmentReplicas(log.target, replicas), any_integer("command.moves")
    if scene.counts_moves:
        command = ReplaceSegmentReplicas(
            log.target, replicas, scene.brokers("command.expected"), moves
        )
    new, reply = apply_and_claim(scene, log, command)
    scene.has_effect |= is_active  # that it is refused is all that there is to show
    if not is_active and scene.rules.may_clear_old_copy(reply):
        (broker,) = broker_numbers(scene.brokers("replaced", 1))
        scene.assumed.append(invariant.are_different((broker, *broker_numbers(replicas))))
        scene.conclude(invariant.an_order_to_clear_spares_listed_copies, new, broker, moves + 1)


def _any_range(
    scene: Scene, name: str, range_id: RangeId, parents: tuple[RangeId, ...]
) -> tuple[Range, list[Listed]]:
    """Return a range with any keys, active or retired, and the segments that it lists."""
    low, length = scene.draw.integer(f"{name}.low", 0), scene.draw.integer(f"{name}.keys", 1)
    size, kind = any_integer("keyspace"), scene.pick(name, "empty", "closed", "open", "retired")
    scene.draw.assume(lambda: low + length <= size <= LENGTHS[-1])
    scene.assumed.append(any_of(*(equal(length, each) for each in LENGTHS)))
    state = State.SEALED if kind == "retired" else State.ACTIVE
    listed = scene.listing(name, range_id, int(kind != "empty"), has_head=kind == "open")
    return Range(Position(low), Position(low + length), size, state, parents), listed


def reshape_lands(scene: Scene, *, is_merge: bool) -> None:
    """Prove the step in which the control plane receives a split of a range, or a merge of two."""
    # Ancestors have lower ids than both ranges, and all ids are below the next unused one.
    older = [RangeId(TOPIC, any_integer(f"ancestor {n}.seq")) for n in range(3)]
    ids, next_range = (*older, RANGE, OTHER), any_integer("next_range")
    scene.draw.assume(lambda: older[0] < older[1] < older[2] < RANGE < RangeId(TOPIC, next_range))
    scene.draw.assume(lambda: older[2] < OTHER < RangeId(TOPIC, next_range))
    # Either neither range has ancestors, or they share one and have one more each.
    own, others = scene.pick("the ancestors", ((), ()), (ids[:2], (ids[0], ids[2])))
    first, listed = _any_range(scene, "first", RANGE, own)
    second, beside = _any_range(scene, "second", OTHER, others)
    ranges = dict.fromkeys((*own, *others), replace(WHOLE, state=State.SEALED))
    before = metadata_of(view_with(listed + beside, ranges | {RANGE: first, OTHER: second}), TOPIC)
    topic = replace(
        before.topics[TOPIC], next_range_seq=next_range, keyspace_size=first.keyspace_size
    )
    before = replace(before, topics=Map({TOPIC: topic}))
    command = MergeRanges(RANGE, OTHER) if is_merge else SplitRange(RANGE)
    view = replace(FIRST_VIEW, vnodes=Map({vnodes.DEFAULT_VNODE: before}))
    view, reply = scene.rules.command(view, command)
    after = metadata_of(view, TOPIC)
    scene.has_effect = after is not before
    scene.require(type(reply) in map(type, replies_to(command)), after.segments == before.segments)
    # No segment changes, so committed ends do not matter (0), and no removal is requested (False).
    scene.conclude(
        IS_A_STEP, abstract_log.is_allowed_change(TOPIC, before, after, lambda *_: 0, False)
    )
    for it in (it for each, it in after.ranges.items() if each not in before.ranges):
        scene.require(any_of(*(equal(it.key_end - it.key_start, each) for each in LENGTHS)))
        scene.require(equal(it.keyspace_size, first.keyspace_size))


def log_is_read(scene: Scene) -> None:
    """Prove the step in which a frontend copies a range's segments from the log into its view."""
    listed = scene.entries("log")
    for segment_id, segment in listed:
        scene.assume(invariant.the_log_lists_a_segment_as_it_is, segment_id, entry_of(segment))
        scene.assume_valid(segment_id)
    scene.claim_view(view_with(listed))


def disks_are_swept(scene: Scene) -> None:
    """Prove the step in which the sweep reads the control plane, and chooses copies to delete.

    It has listed the disks before, and the vnode may fail to answer.
    """
    log, unread = RaftLog(scene), scene.pick("unread", (), (vnodes.DEFAULT_VNODE,))
    # The target comes last. Its copy may be newer than the earlier listing of the disks.
    stored = [*(each for each, _ in log.listed if each is not log.target), log.target]
    before = stored if scene.may("it was stored before") else stored[:-1]
    scene.assumed += [scene.assume_valid(each).is_opened for each in before]
    read, true = vnodes.single() if unread else log.view, metadata_of(log.view, TOPIC)
    found = scene.rules.sweepable(read, unread, before, stored)
    scene.has_effect = bool(chosen := scene.rules.orphans(vnodes.merged(read), found))
    scene.has_effect |= "orphan-sweep" not in scene.rules.repairs
    # A path counts as taken only if it has a goal, even if nothing is chosen.
    scene.require(True)
    for each in chosen:
        scene.claim(invariant.only_expired_records_are_removed, each)
        scene.conclude(IS_A_STEP, abstract_log.may_discard(abstract_log.entry_in(true, each)))


STEPS: Mapping[str, Step] = {
    "a move of a sealed segment lands": partial(move_lands, is_active=False),
    "a merge lands": partial(reshape_lands, is_merge=True),
    "a split lands": partial(reshape_lands, is_merge=False),
    "a registration lands": registration_lands,
    "a seal lands": seal_lands,
    "a deletion lands": deletion_lands,
    "a move of an active segment lands": partial(move_lands, is_active=True),
    "the disks are swept": disks_are_swept,
    "the log is read": log_is_read,
    "initially": initially,
}
