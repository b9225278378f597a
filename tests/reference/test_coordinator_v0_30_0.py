"""The coordinator of Malachi v0.30.0, with that of v0.28.3 as the control.

A failover `STALLS`: it fences both followers of s0, and never sends its seal.
"""

import pytest

from malachi_model.checker.model.malachi.cluster.search.ordered import parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.rules.todays_rules import protocol_rules
from malachi_model.reference import calling, vnodes
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.reference.releases.v0_30_0 import coordinator
from malachi_model.reference.store import Log, append, fence
from malachi_model.spec.commands import SealSegment
from malachi_model.spec.vocabulary import RangeId, Record, SegmentId

S0 = SegmentId(RangeId("t", 0), 0)
WRITE = "1: f1 produces a0 at once"
STALLS = ("2: f2 fails over from b1", "2: goes on")
REPLICAS = ("b1", "b2", "b3")


def after(callers, *lines, brokers=3):
    """Return a cluster of a release after some steps."""
    script = Script(callers=callers, brokers=brokers, replicas=3, frontends=3)
    player = Player(script, protocol_rules(callers, frozenset()))
    for line in lines:
        player.play(parse_step(line))
    return player


def metadata_after(*lines, callers="v0.30.0", brokers=3):
    return vnodes.merged(after(callers, *lines, brokers=brokers).control)


def copy_with(records, *, is_fenced=False):
    log, _ = append(Log(0), (Record(b"k", b"v"),) * records)
    return fence(log)[0] if is_fenced else log


@pytest.mark.parametrize(("callers", "length"), [("v0.30.0", 1), ("v0.28.3", None)])
def test_the_next_pass_finishes_a_stalled_failover(callers, length):
    """[TDY-35]"""
    looks = "3: f3 looks for orphaned fences at once"

    assert metadata_after(WRITE, *STALLS, looks, callers=callers).segments[S0].length == length


@pytest.mark.parametrize(
    ("primary", "follower", "is_closed"),
    [
        (copy_with(1), copy_with(1), False),
        (copy_with(1), copy_with(2), False),
        (copy_with(1, is_fenced=True), copy_with(1), False),
        (copy_with(1, is_fenced=True), copy_with(2), True),
        (copy_with(2), copy_with(1, is_fenced=True), True),
    ],
)
def test_a_follower_that_is_fenced_or_beyond_the_fence_closes_its_head(
    primary, follower, is_closed
):
    """[TDY-35] b3 is dead, so it is not asked, and its fence does not count."""
    copies = {"b1": primary, "b2": follower, "b3": copy_with(3, is_fenced=True)}

    closed = coordinator.closed_heads(metadata_after(WRITE), ("b1", "b2"), lambda _: copies, ())

    assert closed == (((S0, ("b1", "b2")),) if is_closed else ())


@pytest.mark.parametrize(
    ("answering", "length"),
    [(("b1", "b2"), 2), (("b2", "b2"), None), (("b2", "b4"), None), (("b2", "b3"), None)],
)
def test_a_seal_needs_two_sound_replicas_of_three(answering, length):
    """[TDY-35] b4 is no replica, and the copy at b3 has failed."""
    answers = {S0: [FenceAnswer(broker, int(broker[1]), 0) for broker in answering]}

    plan = coordinator.seal_what_was_fenced(
        metadata_after(WRITE), (*REPLICAS, "b4"), answers, 0, [(S0, "b3")]
    )

    assert next((it.length for it in plan if isinstance(it, SealSegment)), None) == length


@pytest.mark.parametrize(("callers", "is_listed"), [("v0.30.0", True), ("v0.28.3", False)])
def test_a_slow_failover_leaves_a_later_move_alone(callers, is_listed):
    """[TDY-36] f3 seals and heals s0 between the fences and the commands of f2."""
    overtaking = ("3: f3 fails over from b1 at once", "4: f3 replaces b1 by b4 in r0.s0 at once")
    steps = (WRITE, *STALLS, *overtaking, "2: goes on", "2: goes on")

    replicas = metadata_after(*steps, callers=callers, brokers=4).segments[S0].replica_set

    assert ("b4" in replicas) == is_listed


@pytest.mark.parametrize(
    ("callers", "expected"), [("v0.30.0", ("b2", "b3", "b4")), ("v0.28.3", ("b2", "b4", "b3"))]
)
def test_a_short_survivor_stays_ahead_of_the_new_copy(callers, expected):
    """[TDY-37] b1 is dead, and only b2 and the spare hold the whole segment."""
    healing = calling.Healing(S0, REPLICAS, "b1", "b4", 0, 1, holders=("b2", "b4"))

    assert protocol_rules(callers, frozenset()).healed_set(healing) == expected
