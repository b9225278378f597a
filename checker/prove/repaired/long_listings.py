"""Steps that run the reference once on very long listings, with plain integers.

They prove nothing. They check what the other steps assume: that the reference treats thousands of
segments, and hundreds of ranges or replicas, as it treats a few.

`scene.require(...)` and `scene.conclude(condition, ...)` act as assertions here. `IS_A_STEP` is the
condition that the abstract log, the specification of the control plane, allows what happened. `ONE`
is 1, typed so that it can be an offset, a size or a time.
"""

from collections.abc import Mapping
from typing import Any

from malachi_model.checker.invariants import abstract_log
from malachi_model.checker.prove.repaired import invariant
from malachi_model.checker.prove.repaired.control_steps import IS_A_STEP
from malachi_model.checker.prove.repaired.scenes import FIRST_VIEW, Scene, Step
from malachi_model.checker.rules.first_topic import BROKERS, TOPIC
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.vnodes import DEFAULT_VNODE, View, metadata_of
from malachi_model.spec import commands
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Head, Range, RangeId, Segment, SegmentId, State, Topic

SEGMENTS: Any = 3_000
RANGES: Any = 300
ONE: Any = 1


def _segment_id(range_seq: Any, seq: Any = 0) -> SegmentId:  # noqa: ANN401 - sequence numbers
    return SegmentId(RangeId(TOPIC, range_seq), seq)


def _large_view() -> tuple[View, list[SegmentId]]:
    """Return a view of two buddy ranges with many ancestors, and the first one's segment ids.

    Each ancestor has one segment. Each segment is sealed, with one record of one byte.
    """
    own = [_segment_id(RANGES, seq) for seq in range(SEGMENTS)]
    older = [_segment_id(seq) for seq in range(RANGES)]
    # The keyspace has 4 keys. Each ancestor has them all, and the buddies have 0 to 2 and 2 to 4.
    parents, keys = tuple(each.range_id for each in older), (ONE - 1, 2 * ONE, 4 * ONE)
    ranges = dict.fromkeys(parents, Range(keys[0], keys[2], keys[2], State.SEALED))
    for n in (0, 1):
        ranges[RangeId(TOPIC, RANGES + n)] = Range(keys[n], keys[n + 1], keys[2], parents=parents)
    # Segment n starts at the offset n. Its length, its size and both of its times are 1.
    segments = {
        each: Segment(each.range_id, BROKERS, each.seq * ONE, State.SEALED, ONE, ONE, ONE, ONE)
        for each in older + own
    }
    topics = Map({TOPIC: Topic(keys[2], next_range_seq=RANGES + 2)})
    metadata = Metadata(topics, Map(ranges), Map(segments))
    return replace(FIRST_VIEW, vnodes=Map({DEFAULT_VNODE: metadata})), own


def commands_land(scene: Scene) -> None:
    """Check that commands on a range of many segments change it as the abstract log allows."""
    view, own = _large_view()
    first, new = own[0].range_id, _segment_id(RANGES, SEGMENTS)
    # The registration at offset 1 overlaps old segments, and the other is at the range's end.
    tried: tuple[commands.Command, ...] = (
        *(commands.RegisterSegment(first, new, BROKERS, at) for at in (ONE, SEGMENTS)),
        *map(commands.DeleteSegment, (own[0], own[1], own[-1])),
        commands.SplitRange(first),
        commands.MergeRanges(first, RangeId(TOPIC, RANGES + 1)),
    )
    for command in tried:
        # Compare the metadata before and after, with committed ends of 0 and every removal
        # requested.
        logs = (metadata_of(each, TOPIC) for each in (view, scene.rules.command(view, command)[0]))
        is_step = abstract_log.is_allowed_change(TOPIC, next(logs), next(logs), lambda *_: 0, True)
        scene.conclude(IS_A_STEP, is_step)


def removals_are_chosen(scene: Scene) -> None:
    """Check that retention keeps what fits, and that the sweep keeps what is listed or new."""
    (view, own), rules = _large_view(), scene.rules
    metadata, part = metadata_of(view, TOPIC), invariant.retention_chooses_only_what_is_over_a_limit
    # At the time 1 nothing is too old, and a limit of `kept` bytes must spare the last `kept`
    # segments.
    for kept in (ONE, SEGMENTS // 2):
        chosen = rules.retention_expired(metadata, RetentionPolicy(ONE, kept), ONE)
        scene.conclude(part, False, {*chosen} <= {*own[:-kept]})
    # The disks also have two unlisted segments, which the sweep's earlier listing did not show.
    stored = [*metadata.segments, *(_segment_id(RANGES + n, SEGMENTS) for n in (0, 1))]
    swept = rules.orphans(metadata, rules.sweepable(view, (), {*metadata.segments}, stored))
    scene.conclude(IS_A_STEP, not swept)


def ranges_are_kept_apart(scene: Scene) -> None:
    """Check that a frontend with many ranges does not mix up their heads or durable offsets."""
    (view, _), rules = _large_view(), scene.rules
    ids = [_segment_id(seq) for seq in range(RANGES)]
    heads: Map[RangeId, Head] = Map(
        {each.range_id: Head(each, ONE - 1, ONE, BROKERS) for each in ids}
    )
    front = Frontend(Options(BROKERS), view, heads=heads)

    def apply_command(held: View, command: commands.Command) -> Any:  # noqa: ANN401 - a view and a reply
        return rules.command(held, command)

    moves = [commands.SetSegmentReplicas(each, BROKERS[::-1]) for each in (ids[0], ids[-1])]
    after = rules.apply_heal_reply(front, moves, apply_command)[0]
    scene.require(all(heads[each] == head for each, head in after.heads.items()))
    # The ends rise with the range's number, and then fall, so any mix-up makes some mark too high.
    for sign in (1, -1):
        ends = {each.range_id: RANGES + sign * each.range_id.seq for each in ids}
        marks = rules.recover(front, tuple((each, ends[each.range_id]) for each in ids)).durable
        scene.conclude(IS_A_STEP, all(mark <= ends[each] for each, mark in marks.items()))


def replicas_are_counted(scene: Scene) -> None:
    """Check that a quorum is a majority, and overlaps any set of replicas that failover fences."""
    brokers: Any = tuple(f"b{n}" for n in range(100))
    for count in range(1, len(brokers) + 1):
        replicas, sizes = brokers[:count], range(count + 1)
        quorum = min(n for n in sizes if scene.rules.is_quorum(n, replicas))
        fences = min(n for n in sizes if scene.rules.may_fence(replicas[:n], replicas))
        scene.require(2 * quorum > count, quorum + fences > count)


STEPS: Mapping[str, Step] = {
    "commands land on a long listing": commands_land,
    "removals are chosen from a long listing": removals_are_chosen,
    "a frontend has many ranges": ranges_are_kept_apart,
    "many replicas are counted": replicas_are_counted,
}
