"""The rules of today's Malachi, on the states that short runs leave.

A node is a frontend and a broker in one process, such as f1 and b1. A range's *head* is its active
segment, and its *leader* is the node of that segment's primary, here f1. The *mark* is the high-
water mark, in `durable`. `WRITE` stores two records. An operation runs to its end if it says "at
once", and otherwise takes only its first step.
"""

from functools import partial

import pytest

from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep, parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.rules.rules import RAFT
from malachi_model.reference import calling, ranges, reading, refreshing, repairs, rolling, today
from malachi_model.reference.local_fixes import accept_the_active_start
from malachi_model.reference.variants import with_todays_behaviour
from malachi_model.spec.commands import (
    CommitOffset,
    DeleteSegment,
    ReplaceSegmentReplicas,
    SealSegment,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Failed, MetadataUnavailable, NoSuchSegment, Ok
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import START, Cursor, Page, RangeId, SegmentId, State

R0 = RangeId("t", 0)
S0, S1 = SegmentId(R0, 0), SegmentId(R0, 1)
WRITE = "f1 produces a0 b0 at once"


def after(*lines, **settings):
    """Return a cluster of today's Malachi in which these acts have begun."""
    player = Player(Script(callers="today", **settings), with_todays_behaviour(RAFT))
    for number, line in enumerate(lines, 1):
        player.play(parse_step(f"{number}: {line}"))
    return player


def test_a_node_that_redirects_a_producer_has_reserved_nothing():
    """[TDY-1] f2 is not the leader, so it counts no offset and no byte, and starts no roll."""
    asked = after("f2 produces a0 at once", roll_at=1).frontend("f2")

    assert (asked.offsets[R0], asked.heads[R0].bytes, len(asked.rolling)) == (0, 0, 0)


def test_the_leader_acknowledges_what_another_node_was_asked_to_write():
    """[TDY-2] f2 redirects the producer to f1, so only f1 gets a mark."""
    cluster = after("f2 produces a0 at once")

    assert [cluster.frontend(name).durable.get(R0) for name in ("f1", "f2")] == [1, None]


def test_a_node_serves_a_range_unless_it_knows_another_leader():
    """[TDY-3] f2 serves consumers itself, until a refresh tells it that b1 is the leader."""
    assert today.serving_node(after(WRITE).frontend("f2"), "b2", R0) == "b2"
    assert today.serving_node(after(WRITE, "f2 refreshes at once").frontend("f2"), "b2", R0) == "b1"


def test_only_a_cursor_past_a_known_end_is_refused():
    """[TDY-4] The range ends at 2. While it is unrecovered, that end counts as unknown."""
    front = after(WRITE).frontend("f1")

    assert today.is_beyond_the_end(front, R0, Cursor(0, 3))
    assert not today.is_beyond_the_end(front, R0, Cursor(0, 2))
    assert today.is_beyond_the_end(replace(front, durable=Map({R0: 3})), R0, Cursor(0, 3))
    assert not today.is_beyond_the_end(front, R0, START)
    assert not today.is_beyond_the_end(replace(front, unrecovered={R0}), R0, Cursor(0, 3))


def test_a_consumer_gets_no_record_at_or_above_the_mark():
    """[TDY-5] With the mark lowered to 1, a consumer gets one record. A plain read gets both."""
    cluster = after(WRITE)
    front = replace(cluster.frontend("f1"), durable=Map({R0: 1}))

    def serve(broker, segment_id, offset, most):
        return RAFT.serve(cluster.copies(segment_id), (), broker, offset, most)

    page = today.consume_to_the_horizon(reading.read_consume, front, R0, START, 5, serve)

    assert [record.offset for record in page.records] == [0]
    assert len(cluster.rules.read(front, R0, 0, 5, serve).records) == 2


@pytest.mark.parametrize("end", [1, 3])
def test_a_sealed_end_becomes_the_mark_even_if_it_is_lower(end):
    """[TDY-6] The mark is 2 when the frontend learns that the segment was sealed at `end`."""
    front = after(WRITE).frontend("f1")

    sealed = today.copy_counters_to_durable(rolling.forget_sealed, front, R0, S0, end)

    assert (front.durable[R0], sealed.durable[R0]) == (2, end)


@pytest.mark.parametrize(("sealed", "mark"), [(S0, 2), (S1, None)])
def test_the_seal_of_the_head_sets_the_mark_although_the_counter_stays(sealed, mark):
    """[TDY-6] The counter is already 2. The seal of another segment sets nothing."""
    front = replace(after(WRITE).frontend("f1"), durable=Map())

    told = today.copy_counters_to_durable(rolling.forget_sealed, front, R0, sealed, 2)

    assert (told.durable.get(R0), told.guessed) == (mark, frozenset())


def test_a_recovery_drops_the_answer_about_a_segment_that_is_no_longer_active():
    """[TDY-7] The primary has answered that s0 ends at 2."""
    head, answers = ranges.metadata(after(WRITE).frontend("f1")).segments[S0], ((S0, 2),)
    sealed = replace(head, length=1, state=State.SEALED)

    assert today.current_ends([(S0, head)], answers) == answers
    assert today.current_ends([(S0, sealed)], answers) == ((S0, 1),)
    assert today.current_ends([(S1, head)], answers) == ()


def test_a_new_view_is_installed_before_the_ends_are_known():
    """[TDY-7] `RunStep(2)` continues the refresh. f2 then knows the segment, but not its end."""
    cluster = after(WRITE, "f2 refreshes")
    cluster.play(RunStep(2))

    assert S0 in ranges.metadata(cluster.frontend("f2")).segments
    assert R0 not in cluster.frontend("f2").offsets


@pytest.mark.parametrize("line", ["f1 refreshes", "f1 recovers"])
def test_a_task_is_skipped_while_another_of_its_kind_runs(line):
    """[TDY-8] The task is started twice, but only one request is in flight."""
    assert len(after(line, line).messages) == 1


def test_a_cached_head_takes_the_listed_replicas():
    """[TDY-9] The cached replica b9 is wrong, and the refresh restores the listed one."""
    front = after(WRITE).frontend("f1")
    stale = replace(front, heads=Map({R0: replace(front.heads[R0], replica_set=("b9",))}))

    assert today.update_heads_from_view(refreshing.drop_stale_active_segments, stale) == front


@pytest.mark.parametrize(("length", "recovered"), [(1, 0), (None, None)])
def test_an_empty_segment_hides_the_next_one_unless_that_is_active(length, recovered):
    """[TDY-10] An empty segment and its successor start at the same offset.

    Recovery wrongly uses the empty one's length 0, which is a known bug. It uses the successor only
    if that is active, with the length None.
    """
    metadata = ranges.metadata(after(WRITE).frontend("f1"))
    head = metadata.segments[S0]
    listed = Map({S0: replace(head, length=0), S1: replace(head, length=length)})

    found = today.first_at_last_start(calling.last_segments, replace(metadata, segments=listed))

    assert [(segment_id, segment.length) for segment_id, segment in found] == [(S1, recovered)]


def test_only_a_leader_without_a_mark_asks_the_replicas():
    """[TDY-11]"""
    marked = after(WRITE).frontend("f1")
    unmarked = replace(marked, durable=Map())

    assert [*dict(today.heads_to_measure(unmarked, "b1"))] == [S0]
    assert today.heads_to_measure(unmarked, "b2") == today.heads_to_measure(marked, "b1") == ()


@pytest.mark.parametrize(("ends", "mark"), [((7, 2, 5), 5), ((7, 2), 2), ((7,), None)])
def test_the_mark_of_three_replicas_is_the_second_highest_answer(ends, mark):
    """[TDY-12]"""
    head = ranges.metadata(after(WRITE, brokers=3, replicas=3).frontend("f1")).segments[S0]

    assert today.majority_end(head, dict(zip(head.replica_set, ends, strict=False))) == mark


def test_a_range_waits_until_its_end_and_its_mark_are_known():
    """[TDY-13] The last argument of `recover_mark` is the end that a majority has reported.

    None leaves a range without a mark unrecovered, and an unrecovered range gets no mark. Otherwise
    the mark rises to that end, at most to the counter, and never falls.
    """
    cluster = after(WRITE)
    wait, marked = cluster.rules.seed_unrecovered_range, cluster.frontend("f1")
    unmarked = replace(marked, durable=Map())

    waiting = cluster.rules.recover_mark(wait, unmarked, R0, None)

    assert R0 in waiting.unrecovered
    assert cluster.rules.recover_mark(wait, waiting, R0, 2) == waiting
    assert cluster.rules.recover_mark(wait, unmarked, R0, 2) == marked
    assert cluster.rules.recover_mark(wait, unmarked, R0, 3) == marked
    assert cluster.rules.recover_mark(wait, marked, R0, 1) == marked


@pytest.mark.parametrize(
    ("command", "reply", "view"),
    [
        (CommitOffset("g", "t", Map()), Ok(), "applied"),
        (CommitOffset("g", "t", Map()), repairs.GOES_BACK, "held"),
        (ReplaceSegmentReplicas(S0, ("b1",), ("b2",), 0), repairs.SET_CHANGED, "held"),
        (DeleteSegment(S0), NoSuchSegment(), "applied"),
    ],
)
def test_only_two_kinds_of_refused_commands_leave_the_view_alone(command, reply, view):
    """[TDY-14] The two kinds are commits and replacements of replicas.

    Strings stand in for the metadata: "held" is the frontend's old view, and "applied" is the view
    with the command applied.
    """
    assert today.keep_view_if_refused(lambda *_: "applied", "new", "held", command, reply) == view


def test_a_split_ends_in_the_step_in_which_it_begins():
    """[TDY-15] The split is not run "at once", but both halves exist after its first step."""
    assert len(ranges.active_range_ids(after(WRITE, "f1 splits r0").frontend("f1"), "t")) == 2


def test_a_failover_goes_on_after_a_refusal_and_stops_without_an_answer():
    """[TDY-16] Command b is refused, and c times out, so d is never sent.

    The tuple of sent commands stands in for the frontend.
    """
    replies = {"a": Ok(), "b": NoSuchSegment(), "c": Failed("timeout"), "d": Ok()}

    def send(sent, commands, _command_fun):
        return sent + commands, replies[commands[0]]

    assert today.send_failover(send, (), tuple(replies), None) == ("a", "b", "c")


@pytest.mark.parametrize(("vnodes", "is_listed"), [(1, True), (2, False)])
def test_only_with_several_vnodes_a_frontend_rolls_a_head_that_it_lacks(vnodes, is_listed):
    """[TDY-17] f2 sweeps for old heads, and starts a roll of the one that f1 has opened.

    With one vnode it finds that head in its own metadata. With two it asks the vnodes, so its
    metadata need not list the head.
    """
    front = after(WRITE, "f2 sweeps", vnodes=vnodes).frontend("f2")

    assert R0 in front.rolling
    assert (S0 in ranges.metadata(front).segments) == is_listed


def consume(rules, cluster, front, range_id, cursor=START):
    """Return the reply to a consumer's read."""

    def serve(broker, segment_id, offset, most):
        return RAFT.serve(cluster.copies(segment_id), (), broker, offset, most)

    return rules.read_consume(front, range_id, cursor, 5, serve)


def test_a_consumer_passes_an_unrecovered_ancestor():
    """[TDY-18] Only the unrecovered range itself is refused."""
    cluster, child = after(WRITE, "f1 splits r0 at once"), RangeId("t", 1)
    front = replace(cluster.frontend("f1"), offsets=Map(), unrecovered=frozenset({R0}))

    assert consume(cluster.rules, cluster, front, child) == Page((), Cursor(1, 0), ())
    assert consume(cluster.rules, cluster, front, R0) == MetadataUnavailable()
    assert consume(RAFT, cluster, front, child) == MetadataUnavailable()


def test_a_consumer_gets_nothing_behind_a_gap_and_an_empty_segment():
    """[TDY-19] s1 is gone, s2 is empty, and s3 has the third record that is still stored."""
    roll, lost = "f1 rolls at once", "f1 produces d0 at once, but the batch is lost"
    written = (WRITE, roll, "f1 produces c0 at once", roll, lost, roll, "f1 produces e0 at once")
    cluster = after(*written, "f1 drops r0.s1 at once")
    front = cluster.frontend("f1")

    assert len(consume(cluster.rules, cluster, front, R0).records) == 2
    assert len(consume(cluster.rules, cluster, front, R0, Cursor(0, 3)).records) == 1
    assert len(consume(RAFT, cluster, front, R0).records) == 3


def test_a_fence_is_not_recorded_if_a_listed_segment_is_gone():
    """[TDY-20]"""
    cluster = after(WRITE, "f1 rolls")
    front = cluster.frontend("f1")
    given = (front, front.rolling[R0], 2, 0, 0, lambda view, _: (view, NoSuchSegment()))

    assert cluster.rules.record_fence(*given) == (front, NoSuchSegment())
    assert RAFT.record_fence(*given)[1] == Ok()


def test_two_nodes_name_each_other_after_a_cached_head_has_expired():
    """[TDY-21] f2 caches s0, which b1 leads, and first refreshes when only s1 on b2 is left."""
    lines = ("f2 produces a0", "f1 rolls", "f1 produces b0", "f1 drops r0.s0", "things settle")
    cluster = after(*(f"{line} at once" for line in lines), brokers=2, leaders="alternating")

    assert [today.leader_of(cluster.frontend(name), R0) for name in ("f1", "f2")] == ["b2", "b1"]


def test_a_guessed_counter_survives_a_silent_primary():
    """[TDY-22] f2 has only redirected a producer, so its counter is the segment's start."""
    cluster = after(WRITE, "f2 refreshes its view at once", "f2 produces c0 at once")
    front = cluster.frontend("f2")

    assert R0 not in cluster.rules.seed_unrecovered_range(front, R0, 1).unrecovered
    assert R0 in RAFT.seed_unrecovered_range(front, R0, 1).unrecovered


def test_a_late_seal_sets_the_counter_below_the_records_of_a_later_head():
    """[TDY-23] s0 ends at 2 and s1 at 3, and the roll of s0 is still pending."""
    cluster = after(WRITE, "f1 rolls at once", "f1 produces c0 at once")
    front = replace(cluster.frontend("f1"), rolling=after(WRITE, "f1 rolls").frontend("f1").rolling)
    seal = [SealSegment(S0, 2, 0, 0)]

    for rules, counter in ((cluster.rules, 2), (RAFT, 3)):
        assert rules.forget_sealed(front, R0, S0, 2).offsets[R0] == counter
        assert rules.apply_heal(front, seal, lambda view, _: (view, Ok())).offsets[R0] == counter


@pytest.mark.parametrize(("short", "is_healed"), [("b2", False), ("b3", True)])
def test_a_segment_is_healed_only_if_its_first_live_copy_is_complete(short, is_healed):
    """[TDY-24]"""
    lines = (f"{WRITE}, but it misses {short}", "f1 rolls at once", "b1 stops", "f1 heals at once")

    assert ("b4" in after(*lines, brokers=4, replicas=3).copies(S0)) == is_healed


def test_a_refusal_raises_the_mark_over_a_record_that_only_the_primary_has():
    """[TDY-6]"""
    fenced = (
        "f1 produces a0 at once, but it misses every follower",
        "f1 rolls at once, but the fence gets no answer",
    )

    waiting = after(*fenced, brokers=3, replicas=3).frontend("f1")
    refused = after(*fenced, "f1 produces b0 at once", brokers=3, replicas=3).frontend("f1")

    assert (waiting.durable.get(R0, 0), refused.durable[R0]) == (0, 1)


@pytest.mark.parametrize(
    ("later", "waits"),
    [
        (["f2 rolls at once"], True),
        (["f1 rolls at once"], False),
        (["f2 rolls at once", "f1 refreshes at once", "f1 produces c0 at once"], False),
        ([], False),
    ],
)
def test_a_seal_by_another_node_leaves_a_range_waiting_for_its_mark(later, waits):
    """[TDY-13]"""
    restart = (WRITE, "b2 stops", "b3 stops", "f1 restarts at once", "all brokers come back")

    cluster = after(*restart, *later, "f1 refreshes at once", brokers=3, replicas=3)

    assert (R0 in cluster.frontend("f1").unrecovered) == waits


def test_the_start_of_the_only_segment_is_refused_until_that_is_fixed():
    """[TDY-4] f2 has never recovered r0, whose only segment starts at 2."""
    rolled = (WRITE, "f1 rolls at once", "f1 produces c0 at once", "f1 drops r0.s0 at once")
    front = after(*rolled, "f2 refreshes its view at once").frontend("f2")
    is_beyond_once_fixed = partial(accept_the_active_start, today.is_beyond_the_end, front, R0)

    assert today.is_beyond_the_end(front, R0, Cursor(0, 2))
    assert not is_beyond_once_fixed(Cursor(0, 2))
    assert is_beyond_once_fixed(Cursor(0, 3))
