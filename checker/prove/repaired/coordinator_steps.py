"""The proof's steps of the coordinators: failover, healing and retention.

Each decides on a view of any age, with several segments in two ranges. What it believes about the
health of brokers may be wrong.

A step runs the real rule (`scene.rules`) on unknowns, which the strings name. It states premises
with `scene.assume`, and goals with `claim`, `conclude` and `require`. `AnySubset` and `scene.pick`
try every choice. A *head* is an active segment, whose `length` is None. Segments on the broker pool
"replica" share their replicas, and that pool's last broker is none of them.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import groupby
from typing import Any, cast

from malachi_model.checker.prove.engine.proxies import StandIn
from malachi_model.checker.prove.repaired import invariant, lemma
from malachi_model.checker.prove.repaired.scenes import (
    RANGE,
    AnySubset,
    Listed,
    Scene,
    Step,
    any_integer,
    precondition_of,
)
from malachi_model.checker.prove.repaired.symbols import (
    broker_number,
    broker_numbers,
    entry_of,
)
from malachi_model.checker.support.formulas import (
    any_of,
    ascending,
    equal,
)
from malachi_model.reference import calling, coordinating, repairs
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.store import Log
from malachi_model.spec.commands import (
    SealSegment,
    SetSegmentReplicas,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Offset,
    Segment,
    SegmentId,
)

PLANS = ((SealSegment,), (SetSegmentReplicas,), (SealSegment, SetSegmentReplicas))
"""The kinds of commands that a plan may have for one segment."""
Answers = Mapping[SegmentId, Iterable[tuple[int, int]]]
"""The ends and sizes that fences have answered."""


def plan_precondition(
    scene: Scene, segment: Segment, command: SealSegment | SetSegmentReplicas
) -> tuple[Any, ...]:
    """Return the invariant that a coordinator's command must satisfy, and its arguments.

    A new replica set is checked against `segment` as the coordinator's view lists it.
    """
    if isinstance(command, SetSegmentReplicas) and scene.counts_moves:
        replicas = broker_numbers(command.replica_set)
        return invariant.a_move_lists_only_replicas_and_spares, replicas, entry_of(segment).moves
    return precondition_of(command)


def claim_valid_plan(
    scene: Scene, metadata: Metadata, plan: Iterable[Any], answers: Answers
) -> None:
    """Record the proof goal that a plan's commands for each segment are as `plan_is_sent` assumes.

    A seal has the end and the size of one of the `answers`, and the time `now`.
    """
    # Only a path with an effect and a goal shows that the step is possible.
    scene.has_effect = bool(plan)
    scene.require(True)
    for segment_id, group in groupby(plan, lambda each: each.segment_id):
        segment, commands = metadata.segments[segment_id], tuple(group)
        scene.require(tuple(map(type, commands)) in PLANS)
        scene.assume_valid(segment_id, segment.replica_set)
        for command in commands:
            part, *given = plan_precondition(scene, segment, command)
            scene.claim(part, segment_id, *given)
            if isinstance(command, SealSegment):
                scene.require(segment.length is None)
                part = invariant.a_seal_has_the_true_size_and_time
                found = segment.start_offset + command.length, command.byte_size, command.sealed_at
                true = ((*each, any_integer("now")) for each in answers[segment_id])
                scene.claims.append((part, any_of(*(part(found, each) for each in true))))


def _any_heads(scene: Scene) -> tuple[Metadata, list[Listed]]:
    """Return arbitrary valid metadata of two ranges, and the active segments that it lists."""
    listed = scene.entries("view", "replica") + scene.neighbours(0, has_head=True)
    return scene.metadata_with(listed), [each for each in listed if each[1].length is None]


def _any_health_beliefs(scene: Scene, metadata: Metadata) -> tuple[Any, Any]:
    """Return any brokers believed alive, and any copies of `RANGE`'s head believed failed."""
    brokers = tuple(each for it in metadata.segments.values() for each in it.replica_set)

    def failed() -> Iterator[tuple[SegmentId, Broker]]:
        """Yield any subset of the copies of the range's active segments, as failed ones."""
        for each, it in metadata.segments.items():
            if it.length is None and each.range_id is RANGE:
                yield from ((each, b) for b in AnySubset(scene, "failed is", it.replica_set))

    return AnySubset(scene, "alive is", brokers), _Reiterable(failed)


class _Reiterable(StandIn):
    """A set that calls a generator function again each time a loop over it starts."""

    real_type = frozenset

    def __init__(self, values: Callable[[], Iterator[Any]]) -> None:
        self._values = values

    def __iter__(self) -> Iterator[Any]:
        return self._values()

    def __contains__(self, value: object) -> bool:
        return value in self._values()


def failover_begins(scene: Scene) -> None:
    """Prove the step in which a coordinator chooses the replicas of heads to fence."""
    metadata, _ = _any_heads(scene)
    found = scene.rules.failover_candidates(metadata, *_any_health_beliefs(scene, metadata))
    scene.require([each for each, _ in found] == sorted(dict(found)))
    scene.has_effect = bool(found)
    for each, asked in found:
        it = metadata.segments[each]
        scene.require(it.length is None, all(broker in it.replica_set for broker in asked))


def failover_is_decided(scene: Scene) -> None:
    """Prove the step in which a coordinator plans a failover's seals from its fences' answers.

    Any replicas of the head of `RANGE` answer twice, and so does one other broker. The head of the
    neighbouring range has the fewest answers that can be enough.
    """
    # The plan is proved with a stub for `seal_at_highest`. A separate path proves that stub right.
    if scene.pick("it checks", "the summary", "the plan") == "the summary":
        lemma.claim_seal_summary(scene)
        return
    (metadata, heads), answers = _any_heads(scene), {}
    for segment_id, head in heads:
        brokers = head.replica_set[len(head.replica_set) // 2 :]
        if segment_id.range_id is RANGE:
            brokers = (
                *AnySubset(scene, "heard is", head.replica_set),
                scene.broker_pool("replica")[-1],
            )
        answers[segment_id] = found = [*map(lemma.any_answer, brokers)] * 2
        for each in found:
            part = invariant.a_fence_answers_the_end_of_a_closed_copy
            scene.assume(part, segment_id, broker_number(each.broker), each.end_offset)
    live, failed = _any_health_beliefs(scene, metadata)
    plan = scene.rules.failover_plan(metadata, live, answers, any_integer("now"), failed)
    told = {each: [(it.end_offset, it.byte_size) for it in own] for each, own in answers.items()}
    claim_valid_plan(scene, metadata, plan, told)


def orphaned_fence_is_sealed(scene: Scene) -> None:
    """Prove the step in which a coordinator probes the primaries, and seals the fenced heads."""
    (metadata, _), told = _any_heads(scene), dict[SegmentId, list[tuple[int, int]]]()

    def probe(segment_id: SegmentId, primary: Broker) -> Any:  # noqa: ANN401 - an end and a size
        # The rule returns nothing, or (the copy afterwards, its end, its size). The copy must be
        # unchanged, and a seal may use only what its fence (`latch`) has recorded.
        held = scene.copy(segment_id, primary, f"copy of {segment_id.seq}")
        if not (probed := scene.rules.probe(held)):
            return None
        scene.require(probed[0] is held)
        told[segment_id] = [(held.latch.end, held.latch.byte_size)] if held and held.latch else []
        return probed[1:]

    live, plan_seals = _any_health_beliefs(scene, metadata)[0], scene.rules.orphaned_fence_plan
    plan = calling.seal_fenced_heads(plan_seals, metadata, live, any_integer("now"), probe)
    claim_valid_plan(scene, metadata, plan, told)


def overruns_are_found(scene: Scene) -> None:
    """Prove that a coordinator orders cuts only at sealed ends, whatever ends brokers report."""
    metadata, (broker,) = _any_heads(scene)[0], scene.brokers("broker", 1)
    ends = [(each, broker, any_integer(f"end of {each.seq}")) for each in metadata.segments]
    for each in scene.rules.sealed_overrun(metadata, ends):
        it = scene.assume_valid(each.segment_id)
        scene.conclude(invariant.an_order_to_cut_names_the_edge, it, each.edge)


def healing_begins(scene: Scene) -> None:
    """Prove the step in which a coordinator chooses a replica to replace, and a spare broker."""
    metadata = _any_heads(scene)[0]
    live = AnySubset(scene, "alive is", scene.broker_pool("replica"))
    for each, dead, spare in coordinating.healing_candidates(metadata, cast("Any", live)):
        it = metadata.segments[each]
        scene.require(it.length is not None, dead in it.replica_set, spare not in it.replica_set)


def _any_sealed_segment(scene: Scene) -> Listed:
    """Return the id and the entry of an arbitrary sealed segment, as a valid view lists it."""
    seen = scene.segment("seen", RANGE, "replica", is_active=False)
    return scene.assume_listed(scene.segment_id("segment"), seen)


def healing_copy_is_sent(scene: Scene) -> None:
    """Prove the step in which healing takes a copy from one of the replicas that answer."""
    (segment_id, seen), (dead, spare) = _any_sealed_segment(scene), scene.brokers("moved", 2)
    work = calling.begin_healing(segment_id, seen, dead, spare)
    heard = AnySubset(scene, "heard is", seen.replica_set)
    # The 2 limits the kinds of copy to open and healed, which here also stands for fenced.
    answers: Any = {
        it: scene.lazy_copy(segment_id, it, f"copy at {broker_number(it)}", 2) for it in heard
    }

    def cut(log: Log, edge: Offset) -> Log:
        # A lazy copy has to become a real `Log` first.
        return scene.rules.cut(getattr(log, "chosen", log), edge)

    if found := calling.copy_for_spare(scene.rules.whole_copies, cut, work, answers):
        # `found` is (the brokers with complete copies, the copy to send).
        whole, copy = found[0], scene.claim_well_formed(found[1])
        scene.require(whole == tuple(each for each in seen.replica_set if each in whole))
        scene.require(copy.is_fenced, equal(copy.latch, copy.end))
        scene.claim(invariant.a_healing_copy_is_whole, work.segment_id, copy.start, copy.end)


def new_replica_is_named(scene: Scene) -> None:
    """Prove the step in which healing plans the command that replaces a replica by a spare."""
    rules, (segment_id, seen) = scene.rules, _any_sealed_segment(scene)
    dead, moves = scene.pick("replaced is", *seen.replica_set), entry_of(seen).moves
    work = calling.begin_healing(segment_id, seen, dead, scene.broker_pool("replica")[-1])
    if whole := tuple(AnySubset(scene, "whole is", seen.replica_set)):
        work = calling.after_copying(work, whole)
        part = invariant.a_spare_keeps_its_copy_until_its_move
        scene.assume(part, segment_id, broker_number(work.spare), moves)
    # Healing began on the entry `seen`. By now, the view may list the segment differently.
    now = scene.segment("listed", RANGE, is_active=scene.may("it is listed as active"))
    metadata = scene.metadata_with([(segment_id, now)])
    if (rules.is_as_planned is None or rules.is_as_planned(seen, now)) and rules.may_name(work):
        command = SetSegmentReplicas(segment_id, rules.healed_set(work))
        claim_valid_plan(scene, metadata, (command,), {})
        is_of_this_move = equal(repairs.next_move(seen), entry_of(now).moves + 1)
        scene.require(work.dead not in command.replica_set, is_of_this_move)


def retention_chooses(scene: Scene) -> None:
    """Prove that retention chooses only sealed segments that are over a limit, for any limits."""
    listed = scene.assume_in_order(scene.entries("view")) + scene.neighbours(1, has_head=False)
    metadata, now = scene.metadata_with(listed), any_integer("now")
    age, size = (scene.pick(each, None, any_integer(each)) for each in ("max_age", "max_bytes"))
    for segment_id in scene.rules.retention_expired(metadata, RetentionPolicy(age, size), now):
        it = metadata.segments[segment_id]
        later = (one for each, one in listed if each.range_id == it.range_id and each >= segment_id)
        total = sum(entry_of(one).size for one in later)
        # `ascending(limit + 1, x)` is the formula limit < x.
        is_old = age is not None and ascending(age + 1, now - entry_of(it).sealed_at)
        is_too_much = size is not None and ascending(size + 1, total)
        scene.require(it.length is not None)
        scene.conclude(invariant.retention_chooses_only_what_is_over_a_limit, is_old, is_too_much)


def request_covers_a_segment(scene: Scene) -> None:
    """Prove the step in which a retention limit or an operator asks to remove a sealed segment."""
    it = scene.assume_valid(scene.segment_id("segment"))
    scene.assumed.append(it.is_sealed)
    scene.claim_change(it, replace(it, is_covered=True))


DECIDED = "a failover is decided"
STEPS: Mapping[str, Step] = {
    DECIDED: failover_is_decided,
    "retention chooses": retention_chooses,
    "a failover begins": failover_begins,
    "a healing copy is sent": healing_copy_is_sent,
    "a new replica is named": new_replica_is_named,
    "healing begins": healing_begins,
    "an orphaned fence is sealed": orphaned_fence_is_sealed,
    "overruns are found": overruns_are_found,
    "a request covers a segment": request_covers_a_segment,
}
