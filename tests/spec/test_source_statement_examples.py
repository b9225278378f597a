"""Examples for the decisions on statements of Malachi's source in `spec/statements.toml`.

Frontends share one control plane, in the mode raft unless a test names another. Where Malachi
itself has a flaw, the test shows it.

A frontend has a *view* (its copy of the metadata) and a *journal* of its own recent commands, which
a refresh replays. For each range it caches a *head* (the segment that it writes to) and a *counter*
(the next offset, in `offsets`). A *roll* fences the head at its store, and then seals it.

`ROOT` is the topic's first range, and `LEFT` its left child after a split. `opened(id, start)` and
`sealed(id, length)` are commands about its segments. `Cursor(n, offset)` has finished n ancestor
ranges. After a restart, `seed_range_state(front, range, end, sequence)` gives a frontend a range's
end and next segment number. `seed_unrecovered_range` gives only the number, as the primary did not
answer.
"""

from dataclasses import replace

import pytest

from malachi_model.reference import (
    coordinating,
    healing,
    producing,
    ranges,
    reading,
    refreshing,
    rolling,
    store,
    vnodes,
)
from malachi_model.reference import frontend as frontends
from malachi_model.spec.commands import (
    BindTopicPolicy,
    CommitOffset,
    DeleteSegment,
    SealTopic,
    SetSegmentReplicas,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    ActiveSegmentExists,
    Eof,
    Failed,
    MetadataUnavailable,
    Migrating,
    NoSuchSegment,
    Ok,
    Produced,
    Sealed,
    SegmentExists,
)
from malachi_model.spec.vocabulary import START, Cursor, Page
from tests.support.oracles.values import (
    B1,
    B2,
    LEFT,
    NOW,
    ROOT,
    S0,
    S1,
    S2,
    TOPIC,
    ControlPlane,
    answering,
    batch,
    opened,
    roll_of,
    sealed,
    view_after,
)
from tests.support.oracles.writers import transparent


class Cluster:
    """A control plane with one topic, and one log for each segment. All keys fall to the left."""

    def __init__(self, mode="raft"):
        self.control = ControlPlane(mode=mode)
        self.logs = {}

    def open(self, **options):
        """A frontend with a journal that has read the control plane just now."""
        front = frontends.open(brokers=(B1,), view=self.control.view, **options)
        return refreshing.journal(transparent(front))

    def tell(self, *commands):
        """Let somebody else send commands."""
        self.control.view = view_after(*commands, view=self.control.view)

    def append(self, dispatch):
        """Store a batch."""
        log = self.logs.get(dispatch.segment_id, store.Log(dispatch.base_offset))
        self.logs[dispatch.segment_id], answer = store.append(log, dispatch.records)
        return answer

    def read(self, _broker, segment_id, offset, count):
        """Read from a log."""
        return (
            store.read(self.logs[segment_id], offset, count) if segment_id in self.logs else Eof()
        )

    def produce(self, front, count=1):
        """Produce so many records."""
        return producing.produce(front, TOPIC, batch(count), self.append, self.control)

    def write(self, front, count=1):
        """The frontend after a produce that has to succeed."""
        front, reply = self.produce(front, count)
        assert isinstance(reply, Produced)
        return front

    def plan(self, front):
        """The frontend after a plan whose batch never arrives."""
        return producing.produce_plan(front, TOPIC, batch(1), self.control)[0]

    def roll(self, front):
        """Fence and seal the root range's head, as before a split; return frontend and reply."""
        roll = rolling.active_roll(front, ROOT)
        log = self.logs.get(roll.segment_id, store.Log(roll.start_offset))
        self.logs[roll.segment_id], end, size = store.fence(log)
        return rolling.record_seal(front, roll, end, size, NOW, self.control)

    def refresh(self, front, read=None):
        """Install an older read, or what the control plane lists now."""
        taken, front = refreshing.take_journal(front)
        front = refreshing.put_cache(front, read or self.control.view)
        return refreshing.drop_stale_active_segments(refreshing.replay_journal(front, taken))

    def consume(self, front, range_id=ROOT, cursor=START):
        """One large page."""
        return reading.read_consume(front, range_id, cursor, 100, self.read)

    def split_behind(self, *lengths):
        """The frontend that has sealed segments of these lengths, and split their range."""
        front = self.open()
        for length in lengths:
            front, _ = self.roll(self.write(front, length) if length else self.plan(front))
        return self.refresh(ranges.split_range(front, ROOT, self.control)[0])


@pytest.fixture
def cluster():
    return Cluster()


def skipped(page):
    """The skips of a page, as (first offset, count)."""
    return [(each.from_offset, each.offsets) for each in page.skips]


def commit(offset):
    """The command that commits this offset of the root range for the group "g"."""
    return CommitOffset("g", TOPIC, Map({ROOT: Cursor(0, offset)}))


# Rolls and seals


def test_a_cached_head_that_the_view_calls_sealed_has_no_roll(cluster):
    """[ROL-24] Another frontend seals the head.

    Once the writer's view shows that, it has nothing to roll.
    """
    front = cluster.write(cluster.open())
    cluster.roll(cluster.open())

    assert rolling.active_roll(refreshing.put_cache(front, cluster.control.view), ROOT) is None


def test_a_sweep_that_is_older_than_the_view_asks_for_no_roll(cluster):
    """[ROL-15] A list of segments to roll is made, and then `front` seals the only one.

    It ignores the outdated list, while a frontend with the older view starts a roll.
    """
    front = cluster.write(cluster.open())
    swept = list(cluster.control.metadata.segments.items())
    behind = cluster.open()
    front, _ = cluster.roll(front)

    assert rolling.request_rolls(front, swept) == front
    assert rolling.due_rolls(rolling.request_rolls(behind, swept)) == (roll_of(S0),)


def test_a_late_refusal_hides_no_record_of_the_open_head(cluster):
    """[ROL-29, ROL-30] The first segment is sealed with one record, and the second has two.

    A late reply that the first is sealed at 1 must not lower the counter, so all three stay
    readable.
    """
    front = cluster.write(cluster.roll(cluster.write(cluster.open()))[0], 2)

    heard = rolling.forget_sealed(rolling.owe_roll(front, roll_of(S0)), ROOT, S0, 1)

    assert heard == front
    assert len(cluster.consume(heard).records) == 3


def test_a_fence_is_awaited_after_its_segment_stopped_being_the_cached_head(cluster):
    """[ROL-19, ROL-46] A fence is sent at time 0, with a window of 10.

    A refused produce then makes the frontend drop its head. At time 1 it still awaits the fence of
    that segment, until it records the answer.
    """
    front = cluster.write(cluster.open(segment_max_bytes=1))
    front, (roll,) = rolling.fences_to_send(front, 0, 10)
    refused = rolling.forget_sealed(front, ROOT, S0, 1)
    recorded, _ = rolling.record_fence(refused, roll, 1, 40, NOW, cluster.control)

    assert not refused.heads
    assert rolling.is_awaiting_fence(refused, ROOT, S0, 1, 10)
    assert not rolling.is_awaiting_fence(refused, ROOT, S1, 1, 10)
    assert not rolling.is_awaiting_fence(recorded, ROOT, S0, 1, 10)


@pytest.mark.parametrize("mode", ["raft", "authoritative"])
def test_a_refused_frontend_returns_to_the_closed_segment_until_it_refreshes(mode):
    """[RFR-30, PRD-9, PRD-22] Two frontends write a record each, and then `other` rolls.

    The view of `front` still lists the old segment as active, so every retry goes there and is
    refused.
    """
    cluster = Cluster(mode)
    other = cluster.write(cluster.open())
    front = cluster.write(cluster.open())
    cluster.write(cluster.roll(other)[0])

    for _ in range(3):
        front, reply = cluster.produce(front)
        assert (reply, front.heads, front.offsets[ROOT]) == (Sealed(2), Map(), 2)

    assert cluster.write(cluster.refresh(front)).heads[ROOT].id == S1


def test_a_seal_for_a_split_that_fails_leaves_the_sequence_behind_until_a_recovery(cluster):
    """[ROL-37] A frontend seals a segment that another one opened, and then its split times out.

    It tries to use that segment's id again, even after a refresh, until a recovery raises its
    sequence number.
    """
    cluster.write(cluster.open())
    front, _ = cluster.roll(cluster.open())
    front, _ = ranges.split_range(front, ROOT, answering(Failed("timeout")))

    assert (
        cluster.produce(front)[1] == cluster.produce(cluster.refresh(front))[1] == SegmentExists()
    )
    assert cluster.write(refreshing.seed_range_state(front, ROOT, 1, 1)).heads[ROOT].id == S1


def test_an_answer_that_an_old_view_lets_through_lowers_the_counter(cluster):
    """[ROL-25] After a roll and two more records, the frontend installs a view from before the
    roll.

    A late answer to the fence then seals the first segment again, which sets the counter back from
    3 to 1.
    """
    front = cluster.write(cluster.open())
    old = front.view
    front = refreshing.put_cache(cluster.write(cluster.roll(front)[0], 2), old)

    after, reply = rolling.record_fence(front, roll_of(S0), 1, 40, NOW, cluster.control)

    assert (reply, after.heads[ROOT].id, front.offsets[ROOT], after.offsets[ROOT]) == (
        Ok(),
        S1,
        3,
        1,
    )


def test_a_range_is_split_only_once_its_head_is_sealed(cluster):
    """[RNG-9]"""
    front = cluster.write(cluster.open())

    assert ranges.split_range(front, ROOT, cluster.control) == (front, ActiveSegmentExists())
    assert LEFT in ranges.split_range(cluster.roll(front)[0], ROOT, cluster.control)[1].range_ids


def test_the_control_plane_takes_a_sequence_below_a_listed_one(cluster):
    """[ROL-37] Segment 2 is listed and ends at offset 1.

    Segment 0 can still be registered after it.
    """
    cluster.tell(opened(S2), sealed(S2, 1))

    assert vnodes.command(cluster.control.view, opened(S0, 1))[1] == Ok()


@pytest.mark.parametrize("reply", [Failed("timeout"), Migrating(), NoSuchSegment()])
def test_a_failed_replica_move_still_changes_the_cached_head(cluster, reply):
    """[HEA-2] The control plane does not confirm the move to B2, so the view stays, but the head
    moves.
    """
    front = cluster.write(cluster.open())

    healed = healing.apply_heal(front, [SetSegmentReplicas(S0, (B2,))], answering(reply))

    assert (healed.view, healed.heads[ROOT].replica_set) == (front.view, (B2,))


def test_an_adopted_offset_is_that_of_the_last_record(cluster):
    """[PRD-23] The store put the last record at offset 9, so the next offset is 10."""
    assert producing.adopt_offsets(cluster.plan(cluster.open()), ROOT, S0, 9).offsets[ROOT] == 10


def test_a_failover_does_not_look_at_a_segment_that_is_sealed_already(cluster):
    """[HEA-8, HEA-11] Only B2 is alive, so the segment on B1 and B2 needs a failover until it is
    sealed.
    """
    cluster.tell(opened(S0, 0, (B1, B2)))
    assert coordinating.failover_candidates(cluster.control.metadata, (B2,))

    cluster.tell(sealed(S0, 1))
    assert not coordinating.failover_candidates(cluster.control.metadata, (B2,))


# Refreshes


@pytest.mark.parametrize("since", [(), (sealed(S1, 2),), (sealed(S1, 2), opened(S2, 3))])
def test_a_head_that_expired_behind_a_later_segment_goes_with_its_roll(cluster, since):
    """[RFR-36, RFR-15] The frontend's head is full and due to roll.

    Others seal it, open the next segment and delete the first. A refresh drops both the head and
    the roll, whatever has happened since.
    """
    front = cluster.plan(cluster.refresh(cluster.write(cluster.open(segment_max_bytes=1))))
    cluster.tell(sealed(S0, 1), opened(S1, 1), DeleteSegment(S0), *since)

    after = cluster.refresh(front)

    assert (after.heads, after.rolling, after.offsets[ROOT]) == (Map(), Map(), 1)


def test_a_head_that_is_newer_than_all_listed_segments_stays(cluster):
    """[RFR-14] The frontend opens a second segment, and then installs a view from before it did."""
    front, _ = cluster.roll(cluster.write(cluster.open()))
    behind = refreshing.put_cache(cluster.write(front), front.view)

    assert refreshing.drop_stale_active_segments(behind) == behind


def test_an_expired_head_of_a_range_that_lists_nothing_fails_every_split(cluster):
    """[RFR-14, ROL-48] Others seal and delete the only segment.

    No refresh drops the cached head, so the roll that precedes a split fails every time.
    """
    front = cluster.refresh(cluster.write(cluster.open()))
    cluster.tell(sealed(S0, 1), DeleteSegment(S0))

    for _ in range(3):
        front, reply = cluster.roll(cluster.refresh(front))
        assert reply == NoSuchSegment()


def test_a_later_head_without_replicas_overtakes_a_roll(cluster):
    """[RFR-17] A roll of the first segment is pending.

    A second segment cancels it, even with no replicas.
    """
    front = rolling.owe_roll(cluster.open(), roll_of(S0))
    cluster.tell(opened(S1, 1, ()))

    assert not cluster.refresh(front).rolling


def test_the_open_head_of_a_sealed_topic_is_dropped(cluster):
    """[RFR-13]"""
    front = cluster.write(cluster.open())
    cluster.tell(SealTopic(TOPIC))

    assert not cluster.refresh(front).heads


def test_an_unreachable_vnode_that_the_read_leaves_out_is_gone(cluster):
    """[RFR-2] The view has two metadata shards (vnodes).

    The new one lacks v1, so v1 is dropped although it is reported as unreachable.
    """
    front = replace(cluster.open(), view=vnodes.sharded([("v0", 0), ("v1", 1 << 31)]))

    after = refreshing.put_cache(front, vnodes.sharded([("v0", 0)]), ["v1"])

    assert list(after.view.vnodes) == ["v0"]


@pytest.mark.parametrize("mode", ["raft", "authoritative"])
def test_a_refused_registration_that_changed_the_view_is_journaled(mode):
    """[RFR-6] Two frontends register the same first segment, and the control plane accepts only one
    command.

    The loser's view gains the segment all the same, so its journal has the command.
    """
    cluster = Cluster(mode)
    front = cluster.open()
    cluster.write(cluster.open())

    assert cluster.write(front).journal == (opened(S0),)
    assert (len(cluster.control.sent), len(cluster.control.took)) == (2, 1)


def test_a_journal_replay_cannot_distinguish_a_rewound_group_from_an_advanced_one():
    """[RFR-10, RFR-33] In one cluster a group commits 5 and then 2, and in the other 2 and then 5.

    In both, a frontend has the 2 in its journal and reads metadata with the 5, so their states are
    equal. The replay keeps 5, which is wrong for the rewound group until the next refresh.
    """
    back, on = Cluster(), Cluster()
    back.tell(commit(5))
    older = back.control.view
    one, other = (
        ranges.commit_offset(each.open(), "g", TOPIC, commit(2).positions, each.control)[0]
        for each in (back, on)
    )
    on.tell(commit(5))

    assert refreshing.put_cache(one, older) == refreshing.put_cache(other, on.control.view)
    wrong = back.refresh(one, older)
    assert ranges.committed_offsets(wrong, "g", TOPIC) == commit(5).positions
    assert ranges.committed_offsets(back.refresh(wrong), "g", TOPIC) == commit(2).positions


def test_a_binding_that_the_read_already_carries_is_replayed_over_a_later_one(cluster):
    """[RFR-9] The frontend binds the policy "old", and somebody else then binds "new".

    The refresh reads "new", but replays the journal over it.
    """
    front, _ = ranges.bind_topic_policy(cluster.open(), TOPIC, "old", cluster.control)
    cluster.tell(BindTopicPolicy(TOPIC, "new"))

    assert ranges.topic_policy_name(cluster.refresh(front), TOPIC) == "old"


@pytest.mark.parametrize(("mode", "seen"), [("raft", None), ("authoritative", "gold")])
def test_an_older_metadata_read_undoes_changes_learned_from_a_reply(mode, seen):
    """[RFR-1, RNG-42, RNG-43] Somebody binds a policy after the frontend has read the metadata.

    The reply to its next command shows the policy only in the mode authoritative. After it installs
    the earlier read, it has no policy in either mode.
    """
    cluster = Cluster(mode)
    front, read = cluster.open(), cluster.control.view
    cluster.tell(BindTopicPolicy(TOPIC, "gold"))
    front = cluster.write(front)

    assert ranges.topic_policy_name(front, TOPIC) == seen
    assert ranges.topic_policy_name(cluster.refresh(front, read), TOPIC) is None


# Recoveries and pages


def test_an_unanswered_plan_on_an_adopted_head_is_no_learned_end(cluster):
    """[RFR-35, RFR-22] The range has three records.

    A new frontend plans a batch and gets no answer, so its counter of 1 is a guess. After a failed
    recovery it must refuse to read, and not treat 1 as the end.
    """
    cluster.write(cluster.open(), 3)

    front = refreshing.seed_unrecovered_range(cluster.plan(cluster.open()), ROOT, 1)

    assert (front.offsets[ROOT], front.guessed) == (1, frozenset())
    assert cluster.consume(front, ROOT, Cursor(0, 1)) == MetadataUnavailable()


def test_a_frontend_learns_the_end_from_an_answer_a_seal_a_seed_or_a_registration(cluster):
    """[RFR-35, RFR-23] Each of these frontends has learned the end in another way.

    A failed recovery marks a range only if its end is unknown, so it changes none of them.
    """
    registered = cluster.plan(cluster.open())
    guessing = cluster.plan(cluster.open())

    for front in (
        registered,
        producing.adopt_offsets(guessing, ROOT, S0, 0),
        refreshing.seed_range_state(guessing, ROOT, 0, 1),
        cluster.plan(refreshing.seed_range_state(cluster.open(), ROOT, 0, 1)),
        rolling.forget_sealed(guessing, ROOT, S0, 0),
        cluster.roll(guessing)[0],
    ):
        assert refreshing.seed_unrecovered_range(front, ROOT, 1) == front


def test_a_consumer_waits_for_an_unrecovered_ancestor_that_has_records_for_it(cluster):
    """[RDG-41] The parent range has three records, and a new frontend fails to recover its end.

    A consumer of the child is refused below offset 3, and moves on from there. After a recovery it
    gets all three.
    """
    cluster.split_behind(1, 2, 0)
    front = refreshing.seed_unrecovered_range(cluster.open(), ROOT, 3)

    assert cluster.consume(front, LEFT) == MetadataUnavailable()
    assert cluster.consume(front, LEFT, Cursor(0, 2)) == MetadataUnavailable()
    assert cluster.consume(front, LEFT, Cursor(0, 3)) == Page((), Cursor(1, 0), ())
    assert len(cluster.consume(refreshing.seed_range_state(front, ROOT, 3, 3), LEFT).records) == 3


def test_a_counter_that_is_behind_ends_a_read_and_an_ancestor_early(cluster):
    """[RDG-1, RDG-32] The parent range has three records, but the frontend believes that it ends at
    1.

    A consumer gets one record and moves on to the child, without being told of a skip.
    """
    cluster.split_behind(1, 2)
    front = refreshing.seed_range_state(cluster.open(), ROOT, 1, 1)

    page = cluster.consume(front, LEFT)

    assert reading.read(front, ROOT, 1, 9, cluster.read) == Eof()
    assert (len(page.records), page.cursor, page.skips) == (1, Cursor(1, 0), ())


@pytest.mark.parametrize("behind", [(), (4,), (0,), (0, 0), (0, 4)])
def test_a_gap_in_an_ancestor_is_reported_whatever_segments_follow_it(cluster, behind):
    """[RDG-20, RDG-22] The parent's second segment is deleted, so the consumer skips 8 offsets from
    offset 4.

    `behind` has the lengths of the later segments.
    """
    front = cluster.split_behind(4, 8, *behind)
    cluster.tell(DeleteSegment(S1))

    assert skipped(cluster.consume(cluster.refresh(front), LEFT)) == [(4, 8)]


def test_an_empty_segment_reveals_a_skip_to_a_frontend_that_never_learned_the_end(cluster):
    """[RDG-22, RDG-41] The parent's four records are deleted.

    Its empty second segment starts at 4, which shows how many are missing.
    """
    cluster.split_behind(4, 0)
    cluster.tell(DeleteSegment(S0))

    for front in (cluster.open(), refreshing.seed_unrecovered_range(cluster.open(), ROOT, 2)):
        assert skipped(cluster.consume(front, LEFT)) == [(0, 4)]


def test_a_store_that_answers_eof_below_the_edge_ends_an_ancestor_without_a_skip(cluster):
    """[RDG-20] The store has lost the first segment, which is still listed.

    The consumer moves on to the child, and silently misses all 12 records.
    """
    front = cluster.split_behind(4, 8)
    del cluster.logs[S0]

    assert cluster.consume(front, LEFT) == Page((), Cursor(1, 0), ())


def test_an_empty_page_stays_before_a_hole_and_moves_past_an_expired_beginning(cluster):
    """[RDG-38, RDG-19] The consumer is at offset 1, whose segment is deleted, and no record
    follows.

    It stays there while an earlier segment exists. Once that is deleted too, it moves to 2 and is
    told of the skip.
    """
    cluster.tell(opened(S0), sealed(S0, 1), opened(S1, 1), sealed(S1, 1), opened(S2, 2))
    front = cluster.plan(cluster.open())

    cluster.tell(DeleteSegment(S1))
    hole = cluster.consume(cluster.refresh(front), ROOT, Cursor(0, 1))
    cluster.tell(DeleteSegment(S0))
    beginning = cluster.consume(cluster.refresh(front), ROOT, Cursor(0, 1))

    assert (hole.cursor, skipped(hole)) == (Cursor(0, 1), [])
    assert (beginning.cursor, skipped(beginning)) == (Cursor(0, 2), [(1, 1)])
