"""The control plane where two topics, ranges or vnodes meet: what one must not do to the other."""

from malachi_model.reference.controlplane import Metadata, active_segment, apply, segments_of
from malachi_model.reference.vnodes import (
    View,
    begin_vnode_split,
    command,
    merged,
    metadata_of,
    retain,
    sharded,
    single,
    topics_moving,
)
from malachi_model.spec.commands import (
    BeginMigration,
    Command,
    CreateTopic,
    DeleteTopic,
    ExtractTopic,
    RegisterSegment,
    SealSegment,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Created, Exported, Ok
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Count,
    Millis,
    Offset,
    RangeId,
    SegmentId,
    Sequence,
    TopicName,
    VnodeId,
)

HERE, THERE = RangeId(TopicName("t"), Sequence(0)), RangeId(TopicName("u"), Sequence(0))
V0, V1 = VnodeId("v0"), VnodeId("v1")
LAST = (1 << 32) - 1


def after(*told: Command) -> Metadata:
    """The metadata of one vnode after these commands, which must all succeed."""
    metadata = Metadata()
    for one in told:
        metadata, reply = apply(metadata, one)
        assert isinstance(reply, Ok | Created), (one, reply)
    return metadata


def registered(range_id: RangeId, segment_id: SegmentId) -> RegisterSegment:
    """A registration on one broker."""
    return RegisterSegment(range_id, segment_id, (Broker("b1"),), Offset(0))


BOTH = (CreateTopic(HERE.topic, 4), CreateTopic(THERE.topic, 4))
MISNAMED = SegmentId(THERE, Sequence(7))
"""An id that names another range than the one that it is registered under."""


def test_a_segment_belongs_to_the_range_that_registered_it_whatever_its_id_says() -> None:
    """[RNG-2, RNG-17] The id names `THERE`, but the command registers it under `HERE`."""
    metadata = after(*BOTH, registered(HERE, MISNAMED))
    segment = metadata.segments[MISNAMED]

    assert segments_of(metadata, HERE) == ((MISNAMED, segment),)
    assert segments_of(metadata, THERE) == ()
    assert active_segment(metadata, HERE) == (MISNAMED, segment)
    assert active_segment(metadata, THERE) is None


def test_a_topic_is_removed_with_the_segments_of_its_ranges_whatever_their_ids_say() -> None:
    """[RNG-23] Both ids name `THERE`, but `MISNAMED` is deleted with the topic of `HERE`."""
    metadata = after(
        *BOTH, registered(HERE, MISNAMED), registered(THERE, SegmentId(THERE, Sequence(0)))
    )

    here, _ = apply(metadata, DeleteTopic(HERE.topic))
    there, _ = apply(metadata, DeleteTopic(THERE.topic))

    assert set(here.segments) == {SegmentId(THERE, Sequence(0))}
    assert set(there.segments) == {MISNAMED}


def test_a_topic_is_taken_out_with_its_own_segments_alone() -> None:
    """[RNG-36] Extracting a topic, to move it to another vnode, exports just its segments.

    These include one whose id names another topic.
    """
    mine, other = SegmentId(HERE, Sequence(0)), SegmentId(THERE, Sequence(0))
    metadata = after(*BOTH, registered(HERE, mine), registered(THERE, other))
    strange = after(*BOTH, registered(HERE, MISNAMED))

    kept, answer = apply(metadata, ExtractTopic(HERE.topic))
    _, moved = apply(strange, ExtractTopic(HERE.topic))

    assert isinstance(answer, Exported)
    assert answer.topic is not None
    assert (set(answer.topic.segments), set(kept.segments)) == ({mine}, {other})
    assert isinstance(moved, Exported)
    assert moved.topic is not None
    assert set(moved.topic.segments) == {MISNAMED}


def test_a_segment_of_a_topic_that_stays_is_sealed_while_another_topic_moves() -> None:
    """[RNG-34] A migration holds up its own topic and no other."""
    mine = SegmentId(HERE, Sequence(0))
    metadata = after(*BOTH, registered(HERE, mine), BeginMigration(THERE.topic))

    _, reply = apply(metadata, SealSegment(mine, Count(0), ByteSize(0), Millis(0)))

    assert reply == Ok()


def test_a_ring_has_32_bits_by_default() -> None:
    """[RNG-30] That is the width of the hash of a topic's name."""
    assert single().ring_bits == sharded([(V0, 0)]).ring_bits == 32


def test_a_vnode_that_was_not_held_before_is_taken_as_it_was_read() -> None:
    """[RFR-2, S21] `retain(new, old, unread)` keeps the old metadata of unreadable vnodes.

    The old view has no `V1`, so there is nothing to keep.
    """
    new = sharded([(V0, 5), (V1, LAST)])

    assert retain(new, sharded([(V0, 5)]), [V1]) == new


def test_retaining_the_metadata_of_an_unread_vnode_still_takes_the_new_ring() -> None:
    """[RFR-2] `V0` could not be read, so it keeps its topic, but its token changes to 5."""
    held = after(CreateTopic(HERE.topic, 4))
    old = View(((LAST, V0),), Map({V0: held}))
    new = sharded([(V0, 5), (V1, LAST)])

    kept = retain(new, old, [V0])

    assert (kept.ring, kept.vnodes[V0]) == (new.ring, held)


def several() -> View:
    """Some topics on one vnode at the end of the ring."""
    view = sharded([(V0, LAST)])
    for number in range(4):
        view, _ = command(view, CreateTopic(TopicName(f"topic-{number}"), 1))
    return view


def test_topics_that_move_are_listed_in_ascending_order_and_all_of_them_are_held() -> None:
    """[RNG-44] A new vnode just before `V0` takes over almost the whole ring.

    So all four topics move away from `V0`, and are marked as migrating.
    """
    view = several()
    names = sorted(merged(view).topics)

    assert topics_moving(view, V1, LAST - 1) == tuple((name, V0) for name in names)
    assert metadata_of(begin_vnode_split(view, V1, LAST - 1), names[0]).migrating == set(names)
