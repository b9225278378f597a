"""Shrunk runs of rare seeds, in which a known bug is easily taken for a new one."""

import pytest

from malachi_model.checker.model.malachi.fixes.fix_check import script_named
from malachi_model.checker.model.malachi.random.experiments import causes_in
from malachi_model.checker.model.malachi.random.rule_invariants import TracedPlayer
from malachi_model.checker.model.parallel.campaign import ClusterSampler

HISTORY = "a_history_holds_what_is_listed"
UNCOMMITTED_TAIL = (
    "brokers=3,replicas=3,steps=1: f1 produces a0 at once;"
    " 2: f1 produces b0 at once, but it misses every follower;"
    " 3: the whole history is read through f1 at once"
)
DAMAGED_BESIDE_UNCOMMITTED = (
    "brokers=4,replicas=3,leaders=hashed,messages=apart,steps=1: f1 splits r0 at once;"
    " 2: f1 produces a0 b2 at once; 3: f1 produces c2 at once, but it misses b1 and it misses b2;"
    " 4: the copies at b2 are damaged; 5: the whole history is read through f1 at once"
)
EXPIRED_HEAD_IS_READ = (
    "messages=apart,steps=1: f1 produces a0 at once; 2: f2 commits r0 at start for g;"
    " 3: f1 rolls at once; 4: f1 drops r0.s0; 5: f2 produces b0 at once; 4: goes on;"
    " 6: the consumer reads a page of 1 through f2"
)
MOVED_BACK_LATE = (
    "brokers=2,messages=apart,steps=1: f1 produces a0 at once; 2: f1 splits r0 at once;"
    " 3: f1 replaces b1 by b2 in r0.s0; 3: goes on; 3: goes on;"
    " 4: f1 replaces b2 by b1 in r0.s0 at once, but set_segment_replicas is late;"
    " 3: goes on; 4: goes on"
)


def played(run, repairs=(), callers="documented"):
    sampler = ClusterSampler(frozenset(repairs), callers)
    script = script_named(f"run:callers={callers},{run}")
    return TracedPlayer(script, sampler.rules, (), sampler.tolerance).play_script()


@pytest.mark.parametrize(
    ("run", "repairs", "callers", "invariant", "bug"),
    [
        (DAMAGED_BESIDE_UNCOMMITTED, (), "documented", HISTORY, "missing-copy"),
        (
            EXPIRED_HEAD_IS_READ,
            ("fetch-topic", "keep-edge"),
            "documented",
            "a_page_with_room_has_read_to_the_known_end",
            "missing-copy",
        ),
        (MOVED_BACK_LATE, (), "documented", "no_acknowledged_record_is_lost", "late-removal"),
        (MOVED_BACK_LATE, (), "today", "no_acknowledged_record_is_lost", "late-removal"),
    ],
    ids=["history", "expired-head", "moved-back", "moved-back-today"],
)
def test_the_bug_whose_fix_ends_the_violation_is_blamed(run, repairs, callers, invariant, bug):
    player = played(run, repairs, callers)
    causes = causes_in(player)

    assert not player.broken
    assert None not in causes.values()
    assert {causes[each] for each in causes if each.invariant == invariant} == {bug}


def test_a_history_may_end_at_the_horizon_of_the_repair():
    assert not played(UNCOMMITTED_TAIL, ["read-horizon"]).violations
