"""Defects in the control plane, and in how a frontend applies the control plane's answers.

Each defect runs in place of the function `rule`, and gets that function as its first argument. In
`scope`, it violates `invariant` after `steps` steps. Any further keyword replaces one more rule.
"""

from collections.abc import Callable

from malachi_model.checker.defects.registering import change, defect
from malachi_model.checker.rules.rules import NOW, view_with_own_command
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata, active_segment, segments_of
from malachi_model.reference.frontend import CommandFun, Frontend, keep_view
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import (
    Command,
    CommitOffset,
    DeleteSegment,
    MergeRanges,
    RegisterSegment,
    SealSegment,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    ActiveSegmentExists,
    AlreadySealed,
    CommandReply,
    Created,
    Ok,
    Refusal,
    SegmentActive,
    SegmentOverlap,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    ByteSize,
    Count,
    Millis,
    Offset,
    RangeId,
    Segment,
    SegmentId,
    State,
    TopicName,
)

Answered = tuple[View, CommandReply]
Answering = Callable[[View, Command], Answered]
Commanded = tuple[Frontend, CommandReply]
EQUAL = "a_seal_that_comes_second_moves_nothing"


def with_metadata(view: View, topic: TopicName, metadata: Metadata) -> View:
    """Return the view with the metadata of the vnode that owns `topic` replaced."""
    vnode = vnodes.route(view, topic)
    assert vnode is not None, "somebody owns the topic"
    return replace(view, vnodes=view.vnodes.set(vnode, metadata))


def with_segment(view: View, segment_id: SegmentId, segment: Segment | None) -> View:
    """Return the view with a segment's entry replaced, or removed if `segment` is None."""
    topic = segment_id.range_id.topic
    metadata = metadata_of(view, topic)
    listed = metadata.segments
    listed = listed.delete(segment_id) if segment is None else listed.set(segment_id, segment)
    return with_metadata(view, topic, replace(metadata, segments=listed))


def register_unchecked(view: View, request: RegisterSegment) -> Answered:
    """Add the requested segment to the view without any checks, and answer ok."""
    segment = Segment(request.range_id, request.replica_set, request.start_offset)
    return with_segment(view, request.segment_id, segment), Ok()


@defect("D12", rule="command", scope="roll", steps=6, invariant="a_recorded_length_is_final")
def conflict_overwrites(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-19] The control plane lets a second seal overwrite a segment's recorded length."""
    answered, reply = original(view, request)
    if not isinstance(reply, AlreadySealed) or not isinstance(request, SealSegment):
        return answered, reply
    segment = metadata_of(answered, request.segment_id.range_id.topic).segments[request.segment_id]
    sealed = replace(
        segment, state=State.SEALED, length=request.length, byte_size=request.byte_size
    )
    return with_segment(answered, request.segment_id, sealed), Ok()


def alter_repeated_seal(
    original: Answering, view: View, request: Command, move: Callable[[Segment], Segment]
) -> Answered:
    """Run a command; if it repeats an earlier seal, change the segment's entry with `move`."""
    answered, reply = original(view, request)
    if not isinstance(request, SealSegment) or not isinstance(reply, Ok) or answered != view:
        return answered, reply
    segment = metadata_of(view, request.segment_id.range_id.topic).segments[request.segment_id]
    return with_segment(view, request.segment_id, move(segment)), reply


@change(rule="command", scope="roll", invariant=EQUAL)
def equal_seal_moves_the_bytes(original: Answering, view: View, request: Command) -> Answered:
    """Repeating a seal with the same length changes the segment's recorded byte size."""
    return alter_repeated_seal(
        original, view, request, lambda one: replace(one, byte_size=ByteSize(1))
    )


@change(rule="command", scope="roll", invariant=EQUAL)
def equal_seal_moves_the_time(original: Answering, view: View, request: Command) -> Answered:
    """Repeating a seal with the same length changes the recorded time of the seal."""
    return alter_repeated_seal(
        original, view, request, lambda one: replace(one, sealed_at=Millis(7))
    )


@change(rule="command", scope="roll", invariant=EQUAL)
def equal_seal_moves_the_replicas(original: Answering, view: View, request: Command) -> Answered:
    """Repeating a seal with the same length removes the segment's first replica."""
    return alter_repeated_seal(
        original, view, request, lambda one: replace(one, replica_set=one.replica_set[1:])
    )


@defect("D96", rule="command", scope="race", steps=3, invariant="a_range_has_at_most_one_head")
def second_head_registered(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-17] The control plane registers a new segment for a range that already has an active
    segment.
    """
    answered, reply = original(view, request)
    if isinstance(reply, ActiveSegmentExists) and isinstance(request, RegisterSegment):
        return register_unchecked(view, request)
    return answered, reply


@change(rule="command", scope="roll", invariant="the_segments_of_a_range_tile_its_offsets")
def registers_anywhere(original: Answering, view: View, request: Command) -> Answered:
    """The control plane registers a segment that does not start where the previous one ends."""
    answered, reply = original(view, request)
    if isinstance(reply, SegmentOverlap) and isinstance(request, RegisterSegment):
        return register_unchecked(view, request)
    return answered, reply


@defect(
    "D117",
    rule="command",
    scope="expire-remembered",
    steps=14,
    invariant="a_range_has_at_most_one_head",
)
def expired_id_taken(_: object, view: View, request: Command) -> Answered:
    """[RNG-16] The control plane registers a segment with a lower id than those that the range
    lists.
    """
    # This scope's own `command` rule adds the check of the id. The plain command lacks it.
    return vnodes.command(view, request, NOW)


@defect(
    "D80", rule="command", scope="refresh", steps=2, invariant="only_a_sealed_segment_is_removed"
)
def head_removed(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-20] The control plane removes a segment without checking that it is sealed."""
    now, reply = original(view, request)
    if not isinstance(reply, SegmentActive) or not isinstance(request, DeleteSegment):
        return now, reply
    return with_segment(view, request.segment_id, None), Ok()


def bring_newest_view(_: object, newest: View, *_given: object) -> View:
    """[RNG-42] Return the control plane's newest state, as in the mode `authoritative`."""
    return newest


@defect(
    "D69",
    rule="command",
    scope="read-group-raft",
    steps=4,
    invariant="a_group_resumes_where_it_committed",
    bring=bring_newest_view,
)
def commit_lost(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-24] The control plane answers ok to a commit, but does not store the position."""
    # `view` is the state before the command, so returning it discards the commit.
    answered, reply = original(view, request)
    return (view if isinstance(request, CommitOffset) else answered), reply


@defect(
    "D114", rule="command", scope="journal", steps=2, invariant="a_commit_that_is_answered_stands"
)
def first_commit_stays(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-24] The control plane answers ok to a later commit, but keeps the old position."""
    now, reply = original(view, request)
    if not isinstance(request, CommitOffset):
        return now, reply
    held = metadata_of(view, request.topic).committed
    return (view if (request.group, request.topic) in held else now), reply


@defect(
    "D163",
    rule="commit_offset",
    scope="journal",
    steps=1,
    invariant="a_request_is_answered_by_the_control_plane",
)
def commit_always_ok(
    original: Callable[..., Commanded], front: Frontend, *given: object
) -> Commanded:
    """[RNG-39] A frontend answers ok to a commit, whatever the control plane said."""
    return original(front, *given)[0], Ok()


def is_first_parent_ready(
    _: object, parents: tuple[RangeId, ...], ready: tuple[RangeId, ...]
) -> bool:
    """[ROL-40] Allow a merge as soon as the active segment of its first parent range is closed."""
    return ready[:1] == parents[:1]


def always_due(*_: object) -> bool:
    """[ROL-40] Allow a split or a merge at once, before any active segment is fenced."""
    return True


@defect("D71", rule="command", scope="split", steps=3, invariant="a_retired_range_has_no_head")
def split_under_a_head(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-9, RNG-11] The control plane splits or merges a range with an active segment."""
    answered, reply = original(view, request)
    if not isinstance(reply, ActiveSegmentExists) or not isinstance(
        request, SplitRange | MergeRanges
    ):
        return answered, reply
    topic = (request.range_id if isinstance(request, SplitRange) else request.first).topic
    metadata = metadata_of(view, topic)
    # Repeat the refused command with all segments hidden, so that it succeeds. Then put them back.
    emptied = with_metadata(view, topic, replace(metadata, segments=Map()))
    retired, reply = original(emptied, request)
    after = replace(metadata_of(retired, topic), segments=metadata.segments)
    return with_metadata(view, topic, after), reply


@defect(
    "D50",
    rule="command",
    scope="split",
    steps=4,
    invariant="a_retired_range_takes_no_record",
    is_due=always_due,
)
def split_before_fence(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-9, RNG-11] The control plane splits a range before its active segment is fenced."""
    # `always_due` makes the frontend ask before it fences, and here the control plane agrees.
    return split_under_a_head(original, view, request)


@defect(
    "D51",
    rule="command",
    scope="merge",
    steps=6,
    invariant="a_queue_grows_at_its_back_alone",
    is_due=is_first_parent_ready,
)
def merge_fences_one(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-9, RNG-11] The control plane lets a merge fence only one of its two parent ranges."""
    # `is_first_parent_ready` makes the frontend ask for the merge while the second parent still has
    # an active segment. The control plane would refuse that, so its check is removed too.
    return split_under_a_head(original, view, request)


@defect(
    "D61",
    rule="command",
    scope="merge",
    steps=3,
    invariant="an_ancestor_is_listed_once_and_after_its_own",
)
def shared_ancestor_twice(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-12] A merged range lists an ancestor twice if both its parents descend from it."""
    answered, reply = original(view, request)
    if not isinstance(request, MergeRanges) or not isinstance(reply, Created):
        return answered, reply
    topic, (child,) = request.first.topic, reply.range_ids
    metadata = metadata_of(answered, topic)
    first, second = (metadata.ranges[each] for each in (request.first, request.second))
    parents = (*first.parents, request.first, *second.parents, request.second)
    joined = replace(metadata.ranges[child], parents=parents)
    ranges = metadata.ranges.set(child, joined)
    return with_metadata(answered, topic, replace(metadata, ranges=ranges)), reply


def alter_split(
    original: Answering,
    view: View,
    request: Command,
    change: Callable[[Metadata, RangeId, RangeId, RangeId], Metadata],
) -> Answered:
    """Run a command; if it splits a range, change the resulting metadata with `change`.

    `change` takes the metadata, the id of the parent range, and the ids of its two children.
    """
    answered, reply = original(view, request)
    if not isinstance(request, SplitRange) or not isinstance(reply, Created):
        return answered, reply
    topic = request.range_id.topic
    metadata = change(metadata_of(answered, topic), request.range_id, *reply.range_ids)
    return with_metadata(answered, topic, metadata), reply


@defect(
    "D76", rule="command", scope="split", steps=2, invariant="the_active_ranges_tile_the_keyspace"
)
def children_overlap(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-10] The first child of a split gets all the parent's keys instead of half."""

    def widen_first_child(
        metadata: Metadata, _: RangeId, left: RangeId, right: RangeId
    ) -> Metadata:
        ranges = metadata.ranges
        whole = replace(ranges[left], key_end=ranges[right].key_end)
        return replace(metadata, ranges=ranges.set(left, whole))

    return alter_split(original, view, request, widen_first_child)


@defect(
    "D77",
    rule="command",
    scope="split",
    steps=2,
    invariant="a_range_that_was_listed_keeps_its_block",
)
def id_taken_again(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-8] The first child of a split reuses the id of its parent range."""

    def reuse_parent_id(metadata: Metadata, parent: RangeId, left: RangeId, _: RangeId) -> Metadata:
        ranges = metadata.ranges
        lower = replace(ranges[left], parents=ranges[parent].parents)
        return replace(metadata, ranges=ranges.delete(left).set(parent, lower))

    return alter_split(original, view, request, reuse_parent_id)


@defect("D78", rule="command", scope="split", steps=5, invariant="a_reshape_moves_no_segment")
def segments_carried(original: Answering, view: View, request: Command) -> Answered:
    """[RNG-47] A split gives the segments of the parent to the first child."""

    def move_segments(metadata: Metadata, parent: RangeId, left: RangeId, _: RangeId) -> Metadata:
        of_parent = segments_of(metadata, parent)
        moved = {each: replace(segment, range_id=left) for each, segment in of_parent}
        return replace(metadata, segments=metadata.segments.update(moved))

    return alter_split(original, view, request, move_segments)


@defect(
    "D72", rule="split_range", scope="split", steps=3, invariant="a_refused_reshape_changes_nothing"
)
def refused_reshape_kept(
    _: object, front: Frontend, range_id: RangeId, tell: CommandFun
) -> Commanded:
    """[RNG-15] A frontend keeps the view that came with the refusal of its split."""
    request = SplitRange(range_id)
    view, reply = tell(front.view, request)
    return keep_view(front, view, request), reply


@defect(
    "D49",
    rule="split_range",
    scope="split",
    steps=7,
    invariant="an_acknowledged_record_stands_in_the_queue_of_its_key",
    is_due=always_due,
)
def split_seals_itself(
    original: Callable[..., Commanded], front: Frontend, range_id: RangeId, tell: CommandFun
) -> Commanded:
    """[RNG-14] A split seals the range's active segment at the frontend's offset counter, without a
    fence.
    """
    listed = active_segment(metadata_of(front.view, range_id.topic), range_id)
    if listed is not None:
        length = Count(front.offsets.get(range_id, Offset(0)) - listed[1].start_offset)
        seal = SealSegment(listed[0], length, ByteSize(0), NOW)
        front = keep_view(front, tell(front.view, seal)[0], seal)
    return original(front, range_id, tell)


@defect(
    "D40",
    rule="bring",
    scope="roll",
    steps=3,
    invariant="a_command_brings_the_control_planes_own_view",
)
def refused_applied_locally(
    original: Callable[..., View], newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """[RNG-42] A command that the control plane refused is applied to the frontend's view."""
    if isinstance(reply, Refusal):
        return vnodes.command(held, request, NOW)[0]
    return original(newest, held, request, reply)


@defect(
    "D115",
    rule="bring",
    scope="journal",
    steps=2,
    invariant="a_command_changes_the_view_only_by_its_answer",
)
def own_view_comes_back(_: object, *given: object) -> View:
    """[RNG-43] A command's answer carries the frontend's own view, not the control plane's."""
    # `bring` chooses the view that comes with a reply. `given` holds the control plane's view, the
    # frontend's view, the command and the reply.
    return view_with_own_command(*given)  # type: ignore[arg-type] # as bring is called
