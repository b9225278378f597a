"""Safety and liveness have no excuse: runs that a lenient checker would pass, and their repairs.

Each entry of `changes` wraps the rule of that name, and gets the original as its first argument.
"The audit" is a final act that writes to the cluster and reads everything back.

In a script, f1 is a frontend, b1 a broker and p0 a record. To *roll* is to fence and seal the
active segment. A *promise* is a guarantee to clients. A *sweep* deletes the copies that no metadata
lists.
"""

import re
from dataclasses import replace

import pytest

from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.model.malachi.cluster.acts.auditing import LivenessScript
from malachi_model.checker.model.malachi.cluster.search.model import ScriptSpace, scripted_model
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import Surroundings
from malachi_model.checker.model.malachi.cluster.steps.stepping import Stepper, initial_variables
from malachi_model.checker.rules.rules import RAFT, with_changes
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.reference import calling, ranges, repairs, store, vnodes
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.store import Log
from malachi_model.reference.variants import add_repairs
from malachi_model.spec.commands import RegisterSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import RangeId, Record, SegmentId

LOST, STUCK = "no_acknowledged_record_is_lost", "a_consumer_is_never_stuck"
CAUGHT_UP = "no_consumer_is_caught_up_while_records_are_stored"
WRITTEN = ("f1 produces p0", "f2 refreshes")
FOUR, THREE = {"brokers": 4, "replicas": 3}, {"brokers": 3, "replicas": 3}
ROUND = (
    "things settle",
    "f1 fails over",
    "f1 looks for orphaned fences",
    "f1 heals",
    "things settle",
)
SERVED = ("service is due", "a new consumer reads through f1", "a new consumer reads through f2")
SEGMENT = SegmentId(RangeId("t", 0), 0)


def broken(script, faults=0, *, without="", changes=None):
    """The promise to clients that a script breaks with all repairs but one, or None."""
    rules = with_changes(add_repairs(RAFT, REPAIRS.keys() - {without}), changes or {})
    report = search(judged_by(scripted_model("", script, faults, rules), INVARIANTS.keys()))
    assert report.stopped_by is None
    return report.trace and report.trace.law.name


def run(*first, **settings):
    """A script that takes these actions in order, by default with no final actions."""
    return Script(first, **{"last": (), "messages": "apart", **settings})


def away_and_back(there, **settings):
    """Script settings in which a replica's move from b1 to `there` races with the move back."""
    moves = (f"f1 replaces b1 by {there} in r0.s0",), (f"f2 replaces {there} by b1 in r0.s0",)
    return {"together": moves, "last": ("the audit",), **settings}


NEEDING = {
    "one dead broker": (
        "write-back",
        STUCK,
        run(
            *("f1 produces p0", "f1 produces q0, but it misses every follower", "f1 rolls"),
            *("f1 produces o0", "b1 stops", *ROUND, *SERVED),
            **FOUR,
            leaders="alternating",
            messages="joined",
        ),
    ),
    "a follower is down": (
        "confirm-end",
        STUCK,
        run(
            *WRITTEN,
            "f1 produces q0, but it misses b2",
            "b3 stops",
            "f2 restarts",
            *ROUND,
            *SERVED,
            **FOUR,
        ),
    ),
    "one of two replicas is down": (
        "confirm-end",
        CAUGHT_UP,
        run(
            *WRITTEN,
            "f1 produces q0",
            "b2 stops",
            "f2 refreshes",
            "the consumer reads through f2",
            brokers=3,
            replicas=2,
        ),
    ),
    "a late deletion": (
        "topic-versions",
        LOST,
        run(
            "f1 produces p0",
            together=(
                (
                    "f1 deletes t, but delete_topic is late",
                    "f1 deletes t and creates it again",
                    "f1 produces q0",
                ),
            ),
            last=("the audit",),
        ),
    ),
    "a late creation": (
        "topic-versions",
        "nothing_that_was_confirmed_is_forgotten",
        run(
            together=(("f1 creates u, but create_topic is late", "f1 creates u", "f1 deletes u"),),
            last=("f2 refreshes", "f2 is asked"),
        ),
    ),
    "a late removal": (
        "numbered-removals",
        LOST,
        run("f1 produces p0, but it misses b2", "f1 rolls", **away_and_back("b4", **FOUR)),
    ),
    "a late removal of the only copy": (
        "numbered-removals",
        LOST,
        run("f1 produces p0", "f1 rolls", **away_and_back("b2", brokers=2)),
    ),
    "a late wipe": (
        "wipe-first",
        LOST,
        run(
            *WRITTEN,
            together=(("f1 deletes t and creates it again", "f2 produces a0"),),
            last=("the audit",),
        ),
    ),
}
"""Runs with the repair that each needs, and the promise that it breaks without."""


@pytest.mark.parametrize(("repair", "promise", "script"), NEEDING.values(), ids=list(NEEDING))
def test_a_run_breaks_a_promise_without_its_repair_and_holds_with_it(repair, promise, script):
    """[REP-20, REP-21, REP-22, REP-23, REP-24]"""
    assert (broken(script, without=repair), broken(script)) == (promise, None)


@pytest.mark.long
@pytest.mark.parametrize(("repair", "promise"), [("write-back", STUCK), ("confirm-end", CAUGHT_UP)])
def test_the_audit_with_a_dead_broker_finds_a_short_tail(repair, promise):
    """Try any three produces, rolls or broker stops, with one batch that may miss followers.

    Without the repair, some order leaves the last record unreadable while a broker is down.
    """
    kinds, faults = ("produce", "roll", "stop"), ("followers",)
    script = Script(WRITTEN, acts=3, anytime=kinds, unreliable=faults, **FOUR)

    assert (broken(script, 1, without=repair), broken(script, 1)) == (promise, None)


def test_a_sweep_that_reads_the_log_before_the_disks_loses_records():
    """[REP-19] A sweep may delete only what was on disk before it read the metadata.

    The defect passes the disk's later contents (`now`) instead, so the segment that a0 opens
    meanwhile is deleted.
    """
    sweep, write = "f1 expires what is more than 9 records", "f2 produces a0"
    script = run(*WRITTEN, "f2 rolls", together=((sweep,), (write,)), **THREE)
    log_first = {"sweepable": lambda it, view, unread, _, now: it(view, unread, now, now)}

    assert (broken(script, changes=log_first), broken(script)) == (LOST, None)


def test_a_sweep_that_believes_a_silent_vnode_loses_records():
    """[REP-19] The defect ignores that a metadata shard (vnode) did not answer,
    and deletes its segments.
    """
    together = (("f1 expires what is more than 9 records",),)
    script = run("f2 produces a0", together=together, unreliable=("vnodes",), **THREE)
    believing = {"sweepable": lambda it, view, _, *disks: it(view, (), *disks)}

    assert (broken(script, 1, changes=believing), broken(script, 1)) == (LOST, None)


def test_a_recovery_that_never_succeeds_is_not_taken_for_a_mute_primary():
    """The primary answers, but the defect discards the end.

    So f2 has no excuse for missing f1's q0.
    """
    acts = "f2 produces p0", "f1 produces q0", "things settle", "the consumer reads through f2"

    assert broken(run(*acts), changes={"recovered_end": lambda *_: None}) == CAUGHT_UP


def test_a_jump_of_a_clock_does_not_end_the_check_of_retention_by_size():
    """Frontend f1's clock is ahead, so the older segment gets the later seal time.

    The defect orders segments by that time and expires the wrong one, which the jump must not
    excuse.
    """

    def by_the_clock(expired, metadata, *given):
        listed = metadata.segments.items()
        swapped = {each: replace(one, start_offset=one.sealed_at or 0) for each, one in listed}
        return expired(replace(metadata, segments=Map(swapped)), *given)

    first = "f1 produces p0", "the clock of f1 jumps by 5", "f1 rolls", "things settle"
    script = run(*first, "f2 produces q0", "f2 rolls", "f2 expires what is more than 1 record")

    assert broken(script) is None
    assert broken(script, changes={"retention_expired": by_the_clock}) is not None


@pytest.mark.parametrize(("age", "promise"), [(0, None), (1, "no_record_expires_before_its_time")])
def test_a_limit_by_age_allows_for_the_jumps_of_clocks_and_for_no_more(age, promise):
    """Frontend f2's clock jumps by 5, so a new segment may look older than 4.

    A rule that adds 1 to the time finds it older than 5, which the jump does not explain.
    """
    acts = "f1 produces p0", "f1 rolls", "the clock of f2 jumps by 5"
    ahead = {"retention_expired": lambda it, listed, policy, now: it(listed, policy, now + age)}
    script = run(*acts, f"f2 finds what is older than {4 + age}")

    assert broken(script, changes=ahead) == promise


def test_a_call_that_deletes_every_sealed_segment_loses_records():
    """The defect deletes segments while it binds a policy.

    Nobody asked for that, so p0 counts as lost.
    """

    def and_purge(bind, front, topic, policy, tell):
        for segment_id in sorted(ranges.metadata(front).segments):
            front, _ = ranges.delete_segment(front, segment_id, tell)
        return bind(front, topic, policy, tell)

    script = run("f1 produces p0", "f1 rolls", "f1 binds t to anywhere")

    assert (broken(script, changes={"bind_topic_policy": and_purge}), broken(script)) == (
        LOST,
        None,
    )


def test_a_request_covers_the_segment_that_it_names_and_no_other():
    """The operator deletes s0, but the defect deletes s1. So q0 counts as lost."""
    acts = "f1 produces p0", "f1 rolls", "f1 produces q0", "f1 rolls", "f1 deletes r0.s0"
    the_next = {"delete_segment": lambda it, front, one, tell: it(front, one._replace(seq=1), tell)}

    assert (broken(run(*acts), changes=the_next), broken(run(*acts))) == (LOST, None)


def test_a_forced_move_accounts_for_the_copies_that_it_names_and_for_no_more():
    """The operator's move keeps two brokers that have p0. The defect lists three that do not."""
    acts = "f1 produces p0", "f1 rolls", "f1 moves r0.s0 to b1 b2 b4"

    def to_strangers(heal, front, commands, tell):
        return heal(front, [replace(it, replica_set=("b4", "b5", "b6")) for it in commands], tell)

    script = run(*acts, brokers=6, replicas=3)
    assert (broken(script, changes={"apply_heal_reply": to_strangers}), broken(script)) == (
        LOST,
        None,
    )


def test_no_cursor_passes_a_record_that_its_frontend_has_not_heard_of():
    """Frontend f1 writes q0 between two records of f2.

    The defect drops it from f2's page, and the cursor moves on.
    """

    def without_q0(read, *given):
        page = read(*given)
        kept = tuple(each for each in page.records if each.value != b"q0")
        return replace(page, records=kept)

    acts = (
        "f2 produces p0",
        "f1 produces q0",
        "f2 produces o0",
        "a new consumer reads in pages of 9 through f2",
    )

    assert (
        broken(run(*acts), changes={"read_consume": without_q0})
        == "no_cursor_passes_a_promised_record"
    )


def stories(space, state):
    """All runs from a state, each as the labels of its steps."""
    moves = space.moves(state)
    ways = [[space.label(state, it), *rest] for it in moves for rest in stories(space, it[1])]
    return ways or [[]]


def test_a_fence_can_come_between_the_appends_to_two_followers():
    """[ROL-32] In some order, b2 stores a0, a failover fences, and b3 refuses a0.

    No order harms a client.
    """
    together = ("f1 produces a0",), ("f2 fails over from b1 at once",)
    script = run(*WRITTEN, together=together, **THREE)
    space = ScriptSpace(script, 0, Stepper(script.setup, add_repairs(RAFT)))

    told = [" / ".join(each) for each in stories(space, space.first)]

    assert any(re.search("b2 holds a0 / f2 fails over.* b3 does not take a0", it) for it in told)
    assert broken(replace(script, last=("the audit",))) is None


@pytest.mark.parametrize(
    ("replicas", "down", "needed"),
    [
        ("b1 b2 b3", "b1 b4", ""),
        ("b1 b2 b3", "b1 b2", "b1"),
        ("b1 b2", "b2", "b2"),
        ("b1", "b1 b2", "b1"),
    ],
)
def test_the_fewest_brokers_return_that_leave_each_segment_a_majority(replicas, down, needed):
    # The first state variable is a frontend, whose view has the topic.
    setup = Script(brokers=4).setup
    opened = RegisterSegment(SEGMENT.range_id, SEGMENT, tuple(replicas.split()), 0)
    control, _ = vnodes.command(initial_variables(setup)[0].view, opened)

    around = Surroundings(down=frozenset(down.split()))

    assert LivenessScript(setup, control, around).needed == tuple(needed.split())


def log(start, count):
    """A log of `count` records from the offset `start`."""
    return store.append(Log(start), (Record(None, b"x"),) * count)[0]


def test_only_a_copy_from_the_start_to_the_edge_is_whole():
    """[HEA-30]"""
    # The segment starts at offset 1, and is sealed at 3. The dead b5 and the spare b6 play no part.
    healing = calling.Healing(SEGMENT, ("b1", "b2", "b3", "b4"), "b5", "b6", 1, 3)
    copies = {"b1": log(1, 1), "b2": log(1, 2), "b3": log(1, 3), "b4": log(3, 0)}

    assert calling.whole_copies(healing, copies) == ("b2", "b3")


def test_a_tail_extends_a_fenced_copy_without_raising_its_confirmed_end():
    """[REP-20] A copy that is fenced at 2 receives the records up to 4.

    A deleted copy receives none.
    """
    fenced, deleted = store.fence(log(1, 1))[0], repairs.remove_but_keep_the_latch(log(1, 1))

    longer = repairs.with_tail(fenced, log(1, 3))

    assert (longer.end, longer.latch, repairs.confirmed_end(longer)) == (4, fenced.latch, 2)
    assert repairs.with_tail(deleted, log(1, 3)) == deleted
