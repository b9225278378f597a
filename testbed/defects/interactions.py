"""Defects that need two or three mechanisms, and that only one start of the open search shows.

A language model wrote them without sight of the scopes.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace

from malachi_model.reference.calling import Commanded
from malachi_model.reference.controlplane import Metadata, active_segment, sealed_edge, segments_of
from malachi_model.reference.coordinating import Copy, FenceAnswer, RetentionPolicy
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, CommitOffset, CommittedPosition, SetSegmentReplicas
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import ReadFun, Refusal
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    ConsumeCursor,
    Count,
    Cursor,
    Millis,
    Offset,
    Page,
    RangeId,
    Roll,
    SegmentId,
    State,
    VnodeId,
)

Consume = Callable[[Frontend, RangeId, ConsumeCursor, Count, ReadFun], Page | Refusal]
Plan = Callable[..., tuple[Command, ...]]
Answers = Mapping[SegmentId, Iterable[FenceAnswer]]


def _listing(front: Frontend, range_id: RangeId) -> Metadata:
    return metadata_of(front.view, range_id.topic)


def _parents(front: Frontend, range_id: RangeId) -> tuple[RangeId, ...]:
    block = _listing(front, range_id).ranges.get(range_id)
    return () if block is None else block.parents


def _with_vnodes(view: View, change: Callable[[VnodeId, Metadata], Metadata]) -> View:
    return replace(view, vnodes=Map((name, change(name, one)) for name, one in view.vnodes.items()))


def replay_keeps_only_the_last_commit_of_a_group(
    original: Callable[[Frontend, Iterable[Command]], Frontend],
    front: Frontend,
    commands: Iterable[Command],
) -> Frontend:
    """[RFR-8] A replay applies only a group's last commit, though others name other ranges."""
    journal = tuple(commands)
    last = {(each.group, each.topic): each for each in journal if isinstance(each, CommitOffset)}
    kept = (
        each
        for each in journal
        if not isinstance(each, CommitOffset) or last[each.group, each.topic] is each
    )
    return original(front, tuple(kept))


def restart_discards_positions_below_the_earliest_segment(
    original: Callable[[Frontend, View], Frontend], front: Frontend, view: View
) -> Frontend:
    """[RFR-28] A frontend that starts does not load the positions that retention has overtaken."""

    def is_overtaken(metadata: Metadata, range_id: RangeId, at: CommittedPosition) -> bool:
        block = metadata.ranges.get(range_id)
        if block is None or not isinstance(at, Cursor) or at.source > len(block.parents):
            return False
        listed = segments_of(metadata, (*block.parents, range_id)[at.source])
        return bool(listed) and at.offset < listed[0][1].start_offset

    def loaded(_: VnodeId, metadata: Metadata) -> Metadata:
        committed = Map(
            (key, Map(pair for pair in positions.items() if not is_overtaken(metadata, *pair)))
            for key, positions in metadata.committed.items()
        )
        return replace(metadata, committed=committed)

    return original(front, _with_vnodes(view, loaded))


def size_limit_is_shared_by_ranges_with_the_same_number(
    original: Callable[[Metadata, RetentionPolicy, Millis], tuple[SegmentId, ...]],
    metadata: Metadata,
    policy: RetentionPolicy,
    now: Millis,
) -> tuple[SegmentId, ...]:
    """[HEA-20] Retention groups segments by range number without the topic, so too much goes."""
    group = {each.seq: each for each in sorted(metadata.ranges)}
    segments = Map(
        (segment_id, replace(segment, range_id=group.get(segment.range_id.seq, segment.range_id)))
        for segment_id, segment in metadata.segments.items()
    )
    return original(replace(metadata, segments=segments), policy, now)


def repairs_of_retired_ranges_are_dropped_as_obsolete(
    original: Callable[[Frontend, Iterable[Command], CommandFun], Commanded],
    front: Frontend,
    commands: Iterable[Command],
    command_fun: CommandFun,
) -> Commanded:
    """[HEA-1] A new replica set for a segment of a retired range is confirmed but never sent."""

    def is_obsolete(command: Command) -> bool:
        if not isinstance(command, SetSegmentReplicas):
            return False
        range_id = command.segment_id.range_id
        block = _listing(front, range_id).ranges.get(range_id)
        return block is not None and block.state is State.SEALED

    return original(front, tuple(each for each in commands if not is_obsolete(each)), command_fun)


def reshape_leaves_the_fence_to_an_owed_roll(
    original: Callable[[Frontend, RangeId], Roll | None], front: Frontend, range_id: RangeId
) -> Roll | None:
    """[ROL-40] A split or a merge does not fence a head that is owed a roll, and is refused."""
    return None if range_id in front.rolling else original(front, range_id)


def failover_mixes_up_the_answers_of_topics(
    original: Plan,
    metadata: Metadata,
    live: Collection[Broker],
    answers: Answers,
    now: Millis,
    failed: Collection[Copy] = (),
) -> tuple[Command, ...]:
    """[HEA-10] A failover stores fence answers by range and segment number, without the topic."""
    stored = {(each.range_id.seq, each.seq): tuple(heard) for each, heard in answers.items()}
    mixed = {each: stored[each.range_id.seq, each.seq] for each in answers}
    return original(metadata, live, mixed, now, failed)


def roll_is_sealed_at_the_counter_when_its_primary_has_left(
    original: Callable[[Frontend, Roll], tuple[Offset, ByteSize] | None],
    front: Frontend,
    roll: Roll,
) -> tuple[Offset, ByteSize] | None:
    """[ROL-36] A roll whose primary has left is sealed at the local counter, without a fence."""
    head = front.heads.get(roll.range_id)
    if (
        head is not None
        and head.id == roll.segment_id
        and roll.primary not in front.options.brokers
    ):
        return front.offsets[roll.range_id], head.bytes
    return original(front, roll)


def cursor_above_the_last_sealed_edge_is_pulled_back(
    original: Consume,
    front: Frontend,
    range_id: RangeId,
    cursor: ConsumeCursor,
    max_records: Count,
    read_fun: ReadFun,
) -> Page | Refusal:
    """[RDG-14] Where the view lists no head, a cursor above the sealed edge is moved back to it."""
    listing = _listing(front, range_id)
    edge = sealed_edge(listing, range_id)
    is_closed = active_segment(listing, range_id) is None
    is_own = isinstance(cursor, Cursor) and cursor.source == len(_parents(front, range_id))
    if isinstance(cursor, Cursor) and is_own and is_closed and edge is not None:
        cursor = Cursor(cursor.source, min(cursor.offset, edge))
    return original(front, range_id, cursor, max_records, read_fun)


GROUPED, SHARED = "open-grouped:acts=2", "open-shared:acts=2"
HARMFUL: list[tuple[Callable[..., object], str, str]] = [
    (restart_discards_positions_below_the_earliest_segment, "reopen", GROUPED),
    (size_limit_is_shared_by_ranges_with_the_same_number, "retention_expired", SHARED),
    (repairs_of_retired_ranges_are_dropped_as_obsolete, "apply_heal_reply", "open-retired"),
    (reshape_leaves_the_fence_to_an_owed_roll, "active_roll", "open-owing"),
    (failover_mixes_up_the_answers_of_topics, "failover_plan", SHARED),
    (roll_is_sealed_at_the_counter_when_its_primary_has_left, "end_without_fence", "open-owing"),
    (cursor_above_the_last_sealed_edge_is_pulled_back, "read_consume", "open-reading"),
]
"""Each defect, with the rule that it replaces and the default scope that shows it."""
