"""The durability proof's steps for the control plane, the brokers and the coordinators.

Delivering a message never uses it up, so each message may be lost, late, or delivered any number of
times. In this module "the log" is the control plane's Raft log.
"""

from collections.abc import Iterator, Mapping
from dataclasses import fields
from functools import partial
from itertools import permutations
from typing import Any, cast

from malachi_model.checker.model.mechanisms.variables import RANGE, TOPIC
from malachi_model.checker.prove.durability import invariant
from malachi_model.checker.prove.durability.invariant import NO_COPY, Lifetime
from malachi_model.checker.prove.durability.scenes import (
    FIRST_VIEW,
    FLAGS,
    Listed,
    Scene,
    Step,
    any_integer,
    lifetime_of,
    precondition_of,
    view_with,
)
from malachi_model.checker.prove.durability.symbols import broker_number, broker_numbers, entry_of
from malachi_model.checker.prove.paths import ExcludedError
from malachi_model.checker.support.formulas import any_of, equal, implies, negation
from malachi_model.reference import calling, coordinating
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.reference.repairs import SET_CHANGED
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import replies
from malachi_model.spec.commands import (
    Command,
    DeleteSegment,
    RegisterSegment,
    ReplaceSegmentReplicas,
    SealSegment,
    SetSegmentReplicas,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, CommandReply, Failed, NoSuchSegment, Ok, Sealed
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Segment, SegmentId

SegmentCommand = RegisterSegment | SealSegment | SetSegmentReplicas | DeleteSegment


def initially(scene: Scene) -> None:
    """Prove that the invariant holds at the start, when no segment, copy or message exists."""
    scene.require(not scene.claim_view_shape(FIRST_VIEW))
    never: dict[str, Any] = dict.fromkeys(FLAGS, False)
    it = replace(lifetime_of(scene.segment_id("any").seq), copy_at=lambda _: NO_COPY, **never)
    scene.claims += invariant.segment_facts(it, (any_integer("any.broker"),))
    scene.conclude(invariant.segments_share_no_offset, it, it)
    scene.conclude(invariant.the_newest_segment_stays_listed, it, it)


# The log


def replies_to(command: Command) -> tuple[CommandReply, ...]:
    """Return every reply that the control plane may give to a command.

    The function `apply_and_claim` proves that the control plane gives no other reply.
    """
    if isinstance(command, RegisterSegment):
        kinds = replies.SegmentExists, replies.ActiveSegmentExists, replies.SegmentOverlap
        return Ok(), *(kind() for kind in kinds)
    if isinstance(command, SealSegment):
        return Ok(), NoSuchSegment(), replies.AlreadySealed(any_integer("reply.length"))
    is_named = isinstance(command, ReplaceSegmentReplicas)
    return Ok(), NoSuchSegment(), replies.SegmentActive(), *([SET_CHANGED] if is_named else [])


def reply_guarantee(command: Command, reply: CommandReply) -> tuple[Any, ...]:
    """Return what a reply guarantees, as the tuple (invariant, *arguments).

    The result is empty if the reply guarantees nothing.
    """
    if isinstance(command, RegisterSegment) and isinstance(reply, Ok):
        replicas = broker_numbers(command.replica_set)
        return invariant.a_head_is_as_it_was_opened, command.start_offset, replicas
    if isinstance(command, DeleteSegment) and isinstance(reply, Ok | NoSuchSegment):
        return (invariant.only_expired_records_are_removed,)
    return ()


class RaftLog:
    """The control plane's symbolic segment list, and the one segment that a command concerns.

    That segment, the target, may or may not be in the list.
    """

    def __init__(self, scene: Scene) -> None:
        self.scene, self.listed = scene, scene.entries("log")
        place = scene.pick("it is about", *range(len(self.listed)), None)
        self.target = scene.segment_id("target") if place is None else self.listed[place][0]
        self.segment = None if place is None else self.listed[place][1]
        if place is None:
            scene.assumed.append(negation(lifetime_of(self.target.seq).is_listed))
        elif self.listed[place][1].length is not None and scene.may("it has never moved"):
            plain = {each.name: getattr(self.segment, each.name) for each in fields(Segment)}
            self.listed[place] = self.target, Segment(**plain)
        self.view = view_with(self.listed)
        self.ids = [each for each, _ in self.listed] + ([self.target] if place is None else [])
        self.unlisted = lifetime_of(scene.segment_id("unlisted").seq)
        """An arbitrary segment that the control plane does not list, other than the target.

        It represents all such segments in the proof.
        """
        self.newest = lifetime_of(scene.segment_id("newest").seq)
        self._assume_invariant()

    def _assume_invariant(self) -> None:
        scene, newest = self.scene, self.newest
        for segment_id, segment in self.listed:
            scene.assume(invariant.the_log_lists_a_segment_as_it_is, segment_id, entry_of(segment))
        known = [*map(scene.assume_valid, self.ids), self.unlisted]
        scene.assumed += (
            negation(self.unlisted.is_listed),
            negation(equal(self.unlisted.seq, self.target.seq)),
            invariant.a_history_is_in_order(self.unlisted),
            invariant.acknowledged_records_are_listed_below_the_edge(self.unlisted),
            implies(newest.is_listed, any_of(*(equal(newest.seq, k.seq) for k, _ in self.listed))),
            *(invariant.the_newest_segment_stays_listed(each, newest) for each in known),
            *(invariant.segments_share_no_offset(*pair) for pair in permutations(known, 2)),
        )

    def claim_after(self, after: View, *, has_expired: bool) -> Lifetime:
        """Record as proof goals the invariants of the segment list after a command.

        Only the segment that the command concerns may have changed. Return that segment's new
        `Lifetime`.
        """
        scene, old = self.scene, lifetime_of(self.target.seq)
        now = Map(scene.claim_view_shape(after))
        others = [pair for pair in self.listed if pair[0] is not self.target]
        segment = now.get(self.target)
        scene.require(len(now) == len(others) + (segment is not None))
        for segment_id, _ in others:
            scene.require(segment_id in now)
            entry = entry_of(now[segment_id])
            scene.claim(invariant.the_log_lists_a_segment_as_it_is, segment_id, entry)
        new = self._lifetime_after(old, segment)
        new = replace(new, is_expired=has_expired or new.is_expired)
        if segment is not None:
            scene.conclude(invariant.the_log_lists_a_segment_as_it_is, new, entry_of(segment))
        is_new = self.segment is None and segment is not None
        is_newest = is_new or equal(self.newest.seq, old.seq)
        for each in (new, self.unlisted, *(lifetime_of(one.seq) for one, _ in others)):
            part = invariant.the_newest_segment_stays_listed
            scene.claims.append((part, implies(is_newest, part(each, new))))
            scene.claims.append((part, any_of(is_newest, part(each, self.newest))))
            scene.conclude(invariant.segments_share_no_offset, each, new)
            scene.conclude(invariant.segments_share_no_offset, new, each)
        return new

    def _lifetime_after(self, old: Lifetime, segment: Segment | None) -> Lifetime:
        """Return the target's new `Lifetime`; if newly listed, claim it was not opened before."""
        if segment is None:
            return replace(old, is_listed=False)
        start, edge, replicas, moves = entry_of(segment)
        new = replace(old, is_listed=True, replicas=replicas, moves=moves)
        if self.segment is None:
            self.scene.claims.append((invariant.a_history_is_in_order, negation(old.is_opened)))
            new = replace(new, is_opened=True, start=start, first_replicas=replicas)
            new = replace(new, written=start, acknowledged=start)
        if edge is not None and (self.segment is None or self.segment.length is None):
            new = replace(new, is_sealed=True, edge=edge)
        return new


def apply_and_claim(
    scene: Scene, log: RaftLog, command: SegmentCommand
) -> tuple[Lifetime, CommandReply]:
    """Apply a command at the symbolic control plane, and record the invariants to prove.

    Return the new `Lifetime` of the segment that the command concerns, and the reply.
    """
    if not isinstance(command, RegisterSegment):
        part, *given = precondition_of(command)
        scene.assume(part, log.target, *given)
    after, reply = scene.rules.command(log.view, command)
    scene.require(type(reply) in map(type, replies_to(command)))
    new = log.claim_after(after, has_expired=isinstance(command, DeleteSegment) and reply == Ok())
    if promise := reply_guarantee(command, reply):
        scene.conclude(promise[0], new, *promise[1:])
    return new, reply


def registration_lands(scene: Scene) -> None:
    """Prove the step in which the control plane receives a `register_segment`.

    The command has any id, any start offset and any three brokers.
    """
    log, replicas = RaftLog(scene), scene.brokers("command.replica")
    command = RegisterSegment(RANGE, log.target, replicas, any_integer("command.start"))
    scene.claim_change(lifetime_of(log.target.seq), apply_and_claim(scene, log, command)[0])


def any_seal(segment_id: SegmentId) -> SealSegment:
    """Return a `seal_segment` command whose length, byte size and time are unknown integers."""
    return SealSegment(segment_id, *(any_integer(f"seal.{n}") for n in ("length", "bytes", "at")))


def seal_lands(scene: Scene) -> None:
    """Prove the step in which the control plane receives a `seal_segment`."""
    log = RaftLog(scene)
    sealed = apply_and_claim(scene, log, any_seal(log.target))[0]
    scene.claim_change(lifetime_of(log.target.seq), sealed)


def deletion_lands(scene: Scene) -> None:
    """Prove the step in which the control plane receives a `delete_segment` of any segment."""
    log = RaftLog(scene)
    scene.claim_change(
        lifetime_of(log.target.seq), apply_and_claim(scene, log, DeleteSegment(log.target))[0]
    )


def move_lands(scene: Scene, *, is_active: bool) -> None:
    """Prove the step in which the control plane receives a new replica set for a segment.

    Afterwards a broker outside that set may delete its copy.
    """
    log, replicas = RaftLog(scene), scene.brokers("command.replica")
    if is_active != (log.segment is not None and log.segment.length is None):
        raise ExcludedError("the step for the other kind of segment (active or sealed) covers this")
    command = SetSegmentReplicas(log.target, replicas)
    if scene.counts_moves:
        named = scene.brokers("command.expected"), any_integer("command.moves")
        command = ReplaceSegmentReplicas(log.target, replicas, *named)
    old = scene.assume_valid(log.target, replicas)
    new, reply = apply_and_claim(scene, log, command)
    if not is_active and scene.rules.may_clear_old_copy(reply) and scene.may("a copy is deleted"):
        (broker,) = scene.brokers("replaced", 1)
        scene.assumed.append(invariant.are_different(broker_numbers((broker, *replicas))))
        left = scene.rules.remove(scene.copy(old, broker, "replaced copy"))
        new = scene.with_copies(new, {broker: left})
    scene.claim_change(old, new)


def log_is_read(scene: Scene) -> None:
    """Prove the step in which the control plane's segment list is read.

    A frontend gets the list as its view, by a refresh or with a reply. A broker reads it to find
    its copies of segments that are no longer listed.
    """
    log = RaftLog(scene)
    scene.claim_view(log.view)
    (broker,) = scene.brokers("broker", 1)
    it = scene.assume_valid(log.target, (broker,))
    for each in scene.rules.orphans(metadata_of(log.view, TOPIC), (log.target,)):
        part = invariant.only_expired_records_are_removed
        is_stored = it.copy_at(broker_number(broker)).is_stored
        scene.claims.append((part, implies(is_stored, part(lifetime_of(each.seq)))))


# The stores


class AnySubset:
    """An arbitrary subset of the given brokers.

    Whether a broker is a member is decided only when that is first tested.
    """

    def __init__(self, scene: Scene, name: str, among: tuple[Broker, ...]) -> None:
        self.scene, self.name, self.among = scene, name, among

    def __contains__(self, broker: Broker) -> bool:
        if broker not in self.among:
            return False
        name = f"{self.name} {self.among.index(broker)}"
        return self.scene.draw.once(name, lambda _: self.scene.may(name))

    def __iter__(self) -> Iterator[Broker]:
        return (each for each in self.among if each in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)


def batch_arrives(scene: Scene) -> None:
    """Prove the step in which a primary takes a batch, and copies it to any of its followers."""
    written = any_integer("written before")
    sent = scene.dispatch(scene.batch(written))
    it = scene.assume_valid(sent.segment_id)
    scene.assumed.append(equal(written, it.written))
    drawn = {each: scene.copy(it, each, f"copy {n}") for n, each in enumerate(sent.replica_set)}
    before = Map(pair for pair in drawn.items() if pair[1] is not None)
    reached = AnySubset(scene, "it reaches replica", sent.replica_set)
    given: Any = before, sent.replica_set, sent.base_offset, sent.records, reached
    after, reply = scene.rules.append_with_quorum(*given)
    changed = {b: after.get(b) for b in (*drawn, *after) if after.get(b) is not before.get(b)}
    new = scene.with_copies(it, changed)
    if sent.primary in changed:
        new = replace(new, written=written + sent.count)
    scene.require(isinstance(reply, Appended | Sealed | Failed))
    if isinstance(reply, Appended):
        part = invariant.a_batch_is_acknowledged_where_it_was_written
        scene.conclude(part, written, sent.count, reply.last)
        new = replace(new, acknowledged=written + sent.count)
    scene.claim_change(it, new)


def fence_arrives(scene: Scene) -> None:
    """Prove the step in which any broker's copy is fenced, for a roll or by a coordinator."""
    segment_id, (broker,) = scene.segment_id("fence"), scene.brokers("broker", 1)
    it, start = scene.assume_valid(segment_id), any_integer("fence.start")
    scene.assumed += (it.is_opened, equal(start, it.start))
    held = scene.copy(it, broker, "copy")
    log, end, _ = scene.rules.fence(Log(start) if held is None else held)
    new = scene.with_copies(it, {broker: log})
    scene.conclude(
        invariant.a_fence_answers_the_end_of_a_closed_copy, new, broker_number(broker), end
    )
    scene.claim_change(it, new)


def _any_copy(scene: Scene, segment_id: SegmentId) -> tuple[Lifetime, Broker, Log | None]:
    """Return a segment's assumed-valid `Lifetime`, an arbitrary broker, and its copy or None."""
    it, (broker,) = scene.assume_valid(segment_id), scene.brokers("broker", 1)
    return it, broker, scene.copy(it, broker, "copy")


def broker_restarts(scene: Scene) -> None:
    """Prove the step in which a broker restarts with its disk intact."""
    it, broker, log = _any_copy(scene, scene.segment_id("segment"))
    if log is not None:
        scene.claim_change(it, scene.with_copies(it, {broker: scene.rules.come_back(log)}))


def copy_is_removed(scene: Scene) -> None:
    """Prove the step in which a broker deletes its copy of an expired or unlisted segment."""
    segment_id = scene.segment_id("segment")
    scene.assume(invariant.only_expired_records_are_removed, segment_id)
    it, broker, log = _any_copy(scene, segment_id)
    scene.claim_change(it, scene.with_copies(it, {broker: scene.rules.remove(log)}))


# The coordinators. Each acts on a view of any age, and fails over or heals segment by segment.


def _any_metadata(scene: Scene) -> Metadata:
    return metadata_of(scene.view("view"), TOPIC)


def _pick_segment(scene: Scene, metadata: Metadata) -> Listed:
    if not metadata.segments:
        raise ExcludedError("the view lists no segment")
    return scene.pick("it is about", *metadata.segments.items())


def overrun_is_cut(scene: Scene) -> None:
    """Prove the step in which a copy is truncated to the sealed end that a view lists.

    The end that the copy's broker had reported is arbitrary.
    """
    metadata = _any_metadata(scene)
    segment_id, _ = _pick_segment(scene, metadata)
    (reporter,) = scene.brokers("reporter", 1)
    for each in scene.rules.sealed_overrun(metadata, [(segment_id, reporter, any_integer("end"))]):
        it, broker, log = _any_copy(scene, each.segment_id)
        if log is not None:
            scene.claim_change(it, scene.with_copies(it, {broker: scene.rules.cut(log, each.edge)}))


def claim_valid_plan(
    scene: Scene, metadata: Metadata, plan: tuple[Command, ...], it: Lifetime
) -> None:
    """Record the proof goal that a coordinator's commands are as `plan_is_sent` assumes.

    They must be a seal, a new replica set, or both, for a segment that the coordinator's view
    lists.
    """
    kinds = tuple(map(type, plan))
    scene.require(kinds in {(), *PLANS})
    for command in cast("tuple[SealSegment | SetSegmentReplicas, ...]", plan):
        scene.require(command.segment_id.range_id == RANGE, equal(command.segment_id.seq, it.seq))
        segment = metadata.segments[command.segment_id]
        part, *given = plan_precondition(scene, segment, command)
        scene.conclude(part, it, *given)
        if isinstance(command, SealSegment):
            scene.require(segment.length is None)
            scene.require(command.byte_size is not None, command.sealed_at is not None)


PLANS = ((SealSegment,), (SetSegmentReplicas,), (SealSegment, SetSegmentReplicas))


def plan_precondition(
    scene: Scene, segment: Segment, command: SealSegment | SetSegmentReplicas
) -> tuple[Any, ...]:
    """Return the invariant that a coordinator's command must satisfy, and its arguments.

    A new replica set is checked against `segment` as the coordinator's view lists it.
    """
    if isinstance(command, SetSegmentReplicas) and scene.counts_moves:
        replicas = broker_numbers(command.replica_set)
        return invariant.a_move_keeps_a_majority, replicas, entry_of(segment).moves
    return precondition_of(command)


def _any_health_beliefs(
    scene: Scene, segment_id: SegmentId, brokers: tuple[Broker, ...]
) -> tuple[Any, Any]:
    """Return a coordinator's arbitrary beliefs: the brokers alive, and the copies that failed.

    These beliefs may be wrong.
    """
    failed = tuple((segment_id, each) for each in AnySubset(scene, "failed is replica", brokers))
    return AnySubset(scene, "alive is replica", brokers), failed


def failover_begins(scene: Scene) -> None:
    """Prove the step in which a coordinator chooses the segments to fence for a failover.

    It takes their start offsets from its view.
    """
    metadata, segment_id, segment = scene.lone_segment()
    live, failed = _any_health_beliefs(scene, segment_id, segment.replica_set)
    for each, _ in scene.rules.failover_candidates(metadata, live, failed):
        found = metadata.segments[each]
        replicas = broker_numbers(found.replica_set)
        scene.claim(invariant.a_head_is_as_it_was_opened, each, found.start_offset, replicas)


def failover_is_decided(scene: Scene) -> None:
    """Prove the step in which a coordinator plans a failover's seal from its fences' answers.

    The answers come from any subset of the replicas, and possibly from one broker that is not a
    replica.
    """
    metadata, segment_id, segment = scene.lone_segment()
    (stray,), replicas = scene.brokers("stray", 1), segment.replica_set
    scene.assumed.append(invariant.are_different(broker_numbers((stray, *replicas))))
    live, failed = _any_health_beliefs(scene, segment_id, replicas)

    def answers() -> Iterator[FenceAnswer]:
        """Yield, each twice, valid fence answers of any replicas and of one other broker."""
        for broker in (*AnySubset(scene, "heard is replica", replicas), stray):
            name = f"answer {(*replicas, stray).index(broker)}"
            answer = FenceAnswer(broker, any_integer(f"{name}.end"), any_integer(f"{name}.bytes"))
            part = invariant.a_fence_answers_the_end_of_a_closed_copy
            scene.assume(part, segment_id, broker_number(broker), answer.end_offset)
            yield from (answer, answer)

    it = scene.assume_valid(segment_id)
    heard = cast("Mapping[SegmentId, Any]", Map({segment_id: _Reiterable(answers)}))
    plan = scene.rules.failover_plan(metadata, live, heard, any_integer("now"), failed)
    claim_valid_plan(scene, metadata, plan, it)


class _Reiterable:
    """An iterable that calls a generator function again each time a loop over it starts."""

    def __init__(self, values: Any) -> None:  # noqa: ANN401 - a generator function
        self._values = values

    def __iter__(self) -> Any:  # noqa: ANN401 - its values
        return self._values()


def orphaned_fence_is_sealed(scene: Scene) -> None:
    """Prove the step in which a coordinator seals an active segment whose primary is fenced.

    The coordinator first asks the primary whether it is fenced, and then plans the seal.
    """
    metadata = _any_metadata(scene)
    live = tuple(each for one in metadata.segments.values() for each in one.replica_set)
    for primary, asked in coordinating.orphaned_fence_candidates(metadata, live[::-1]):
        for segment_id, _ in asked:
            it = scene.assume_valid(segment_id)
            if probed := scene.rules.probe(scene.copy(it, primary, "copy")):
                new = scene.with_copies(it, {primary: probed[0]})
                answers = [(segment_id, *probed[1:])]
                plan = scene.rules.orphaned_fence_plan(metadata, answers, any_integer("now"))
                claim_valid_plan(scene, metadata, plan, new)
                scene.claim_change(it, new)


def segment_is_healed(scene: Scene) -> None:
    """Prove the step in which a coordinator copies a sealed segment to another broker.

    It then plans the command that lists that broker as a replica.
    """
    rules, segment_id = scene.rules, scene.segment_id("segment")
    _, segment = scene.assume_listed(segment_id, scene.segment("segment", is_active=False))
    *_, spare = brokers = scene.brokers("segment.replica", invariant.REPLICAS + 1)
    replicas, start = brokers[:-1], segment.start_offset
    edge: Any = entry_of(segment).edge
    it = new = scene.assume_valid(segment_id, brokers)
    dead = scene.pick("replaced is replica", *replicas)
    work = calling.Healing(segment_id, replicas, dead, spare, start, edge)
    whole: dict[Broker, Log] = {}
    for broker in AnySubset(scene, "whole is replica", replicas):
        log = scene.copy(it, broker, f"copy {replicas.index(broker)}") or Log(start)
        scene.draw.assume(lambda: log.start <= start and log.end >= edge)  # noqa: B023 - called at once
        whole[broker] = log
    if whole:
        new = scene.with_copies(it, {spare: rules.cut(next(iter(whole.values())), edge)})
        work = replace(work, holders=(*(each for each in whole if each != dead), spare))
    if rules.may_name(work):
        command = SetSegmentReplicas(segment_id, rules.healed_set(work))
        scene.require(dead not in command.replica_set)
        view = view_with([(segment_id, replace(segment, replica_set=replicas))])
        claim_valid_plan(scene, metadata_of(view, TOPIC), (command,), new)
    scene.claim_change(it, new)


STEPS: Mapping[str, Step] = {
    "initially": initially,
    "a registration lands": registration_lands,
    "a seal lands": seal_lands,
    "a deletion lands": deletion_lands,
    "a move of an active segment lands": partial(move_lands, is_active=True),
    "a move of a sealed segment lands": partial(move_lands, is_active=False),
    "the log is read": log_is_read,
    "a batch arrives": batch_arrives,
    "a fence arrives": fence_arrives,
    "a broker restarts": broker_restarts,
    "a copy is removed": copy_is_removed,
    "an overrun is cut": overrun_is_cut,
    "a failover begins": failover_begins,
    "a failover is decided": failover_is_decided,
    "an orphaned fence is sealed": orphaned_fence_is_sealed,
    "a segment is healed": segment_is_healed,
}
