"""Random runs: that they agree with the search, and what they have found.

A step begins with the number of its act. "At once" completes the act, and "2: goes on" delivers the
next message of act 2. A report's `but_for` names the known bugs whose violations were excused, so
`("holds", ())` means that nothing was violated.

In a step, f1 is a frontend, b1 a broker, a0 a record, and r0.s0 a segment of the range r0. A
*vnode* is a shard of the control plane. To *roll* is to fence and seal the active segment, or
*head*. The *audit* ends a run by writing and reading back. All repairs of the protocol apply,
unless a test passes others.
"""

import os
import random
import subprocess
import sys
from dataclasses import replace

import pytest

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.invariants.in_force import REPLACED, invariants_in_force
from malachi_model.checker.invariants.known_counterexamples import STRICT
from malachi_model.checker.invariants.run_checker import invariants_of_rules
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep, parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.random.rule_invariants import TracedPlayer
from malachi_model.checker.model.malachi.random.shrinking import script_of
from malachi_model.checker.model.malachi.scopes.naming import (
    model_named,
    name_of_run,
    settings_named,
)
from malachi_model.checker.model.parallel.campaign import ClusterSampler
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.search.explore import search
from malachi_model.reference import controlplane
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.vnodes import merged
from testbed.defects.missing_repairs import runs_without

ALL = frozenset(REPAIRS)


def searched(steps, repairs=ALL, **settings):
    """Search the scope that consists of these steps, and return the report."""
    script = Script(messages="apart", steps=tuple(steps), **settings)
    return search(scope_named(name_of_run(script, repairs)).build())


@pytest.mark.slow_except(every=10)
@pytest.mark.long_except(every=10)
@pytest.mark.parametrize("seed", range(1, 21))
@pytest.mark.parametrize("repairs", [ALL, frozenset()], ids=["repaired", "documented"])
def test_the_search_of_a_run_s_script_gives_the_run_s_verdict(repairs, seed):
    sampler = ClusterSampler(repairs)
    vars(sampler)["tolerance"] = STRICT
    player = sampler.play(seed)
    script = script_of(player)
    name = name_of_run(script, repairs)

    report = search(model_named(name))  # no bug is tolerated

    assert settings_named(name).script == script
    assert bool(report.trace) == bool(player.broken)
    assert report.trace is None or report.trace.law.name in player.broken
    assert report.states >= len(script.steps) + 1


@pytest.mark.long
def test_a_seed_gives_the_same_run_whatever_the_hashes():
    program = (
        "from malachi_model.checker.model.parallel.campaign import *\n"
        "from malachi_model.checker.rules.repairs import REPAIRS\n"
        "for seed in range(30): print(script_of(ClusterSampler(frozenset(REPAIRS)).play(seed)))"
    )

    one, other = (
        subprocess.check_output(
            [sys.executable, "-c", program], env=os.environ | {"PYTHONHASHSEED": each}
        )
        for each in "12"
    )

    assert one == other
    assert len({*one.splitlines()}) == 30


@pytest.mark.slow
@pytest.mark.long_except(every=2)
@pytest.mark.parametrize("repair", ["fetch-topic", "pass-closed", "keep-edge", "new-range-ids"])
def test_random_runs_soon_find_a_violation_when_one_repair_is_left_out(repair):
    """One of the first 400 runs fails.

    `python -m bench.detection.random_runs` tries every repair.
    """
    runs = zip(range(400), runs_without(repair, 0), strict=False)

    assert any(broken for _, (_, broken) in runs)


def test_a_repair_replaces_only_invariants_that_there_are():
    """`REPLACED` lists the invariants that each repair switches off. They must be a small share."""
    replaced = {name for names in REPLACED.values() for name in names}

    assert REPLACED.keys() <= ALL
    assert replaced == invariants_of_rules() - invariants_in_force(ALL)
    assert invariants_in_force(frozenset()) == invariants_of_rules()
    assert len(invariants_in_force(ALL)) > 3 * len(replaced)


def test_a_step_is_read_as_it_is_written():
    draw = random.Random(45)
    lines = ["", "f1 rolls", "f2 commits r1 at 0.2, r2 at start for g at once", "b1 stops"]
    faults = ["it misses b2", "a read fails (2)", "seal_segment is late"]
    for _ in range(300):
        line, some = draw.choice(lines), tuple(draw.sample(faults, draw.randrange(3)))
        step = RunStep(draw.randrange(1, 999), line, 1 if line else draw.randrange(1, 5), some)

        assert parse_step(str(step)) == step


def test_a_fault_numbered_2_hits_the_second_matching_message():
    """After the split, a0 and b3 travel in two batches.

    The second is lost, so only a0 is stored.
    """
    steps = ["1: f1 splits r0 at once", "2: f1 produces a0 b3 and waits, but the batch is lost (2)"]

    player = ClusterSampler(ALL).new_player(1, Script())
    for each in steps:
        player.play(parse_step(each))

    assert [each.value for each in player.history.written] == [b"a0"]


DAMAGED = ("1: f1 produces a0 at once", "2: the copies at b1 are damaged")


def test_a_damaged_primary_s_empty_answer_is_believed_only_without_the_repair():
    """The primary b1 has lost a0. Only with `any-replica` is its empty answer not trusted."""
    steps, cluster = (*DAMAGED, "3: the consumer reads through f1"), {"brokers": 3, "replicas": 3}

    assert searched(steps, **cluster).but_for == ()
    assert searched(steps, ALL - {"any-replica"}, **cluster).but_for == ("missing-copy",)


def test_a_silent_vnode_hides_no_topic_that_has_moved_away():
    """[REP-3] The topic leaves the vnode v2 and gets a policy. Then v2 misses f1's refresh.

    What f1 has cached of v2 still has the old topic, which must not override the new one.
    """
    steps = ("1: t moves to a new first vnode", "2: f2 binds t to zones")

    report = searched((*steps, "3: f1 refreshes at once, but v2 does not answer", "4: f1 is asked"))

    assert (report.verdict, report.but_for) == ("holds", ())


FALSE_ALARMS = {
    "a sealed topic is read": ("1: f1 produces a0 at once; 2: f1 seals t", {}),
    "a sealed topic's head takes a batch": ("1: f1 produces a0; 2: f1 seals t; 1: goes on", {}),
    "a damaged primary refuses a roll's fence": (
        f"{'; '.join(DAMAGED)}; 3: f1 rolls at once",
        {"brokers": 3, "replicas": 3},
    ),
    "a jump of the clock holds no producer": (
        (
            "1: f1 produces a0 at once; 2: f1 rolls at once, but seal_segment gets no answer;"
            " 3: f1 produces b0 at once; 4: the clock of f1 jumps by -3; 5: time passes"
        ),
        {},
    ),
    "a name waits for the broker of its old head": (
        "1: f1 produces a0 at once; 2: b1 stops; 3: f1 deletes t at once",
        {},
    ),
    "a refresh meets a new vnode that is silent": (
        "1: t moves to a new vnode; 2: f1 refreshes at once, but v3 does not answer",
        {"vnodes": 2},
    ),
    "a roll is owed in a retired range": (
        (
            "1: f2 produces a0 b0 at once; 2: f1 rolls at once; 3: f1 produces c0 at once;"
            " 4: f1 drops r0.s0 at once; 5: f1 splits r0 at once; 6: f2 refreshes at once"
        ),
        {"roll_at": 2},
    ),
    "the coordinator's fence excuses until its seal is sent": (
        (
            "1: f1 produces a0 at once; 2: f1 fails over from b1; 2: goes on;"
            " 3: f2 looks for orphaned fences; 4: f2 produces b0 and waits"
        ),
        {"brokers": 3, "replicas": 3},
    ),
    "a stale frontend serves a deleted topic after it has written to it": (
        (
            "1: f1 produces a0 at once; 2: f2 deletes t and creates it again at once, but the order"
            " misses b1 and the order misses b1; 3: f1 produces b3 and waits;"
            " 4: the consumer reads through f1"
        ),
        {"brokers": 2, "replicas": 2},
    ),
    "a hard policy is bound while a produce waits": (
        (
            "1: f1 produces a0 at once; 2: f1 produces b0; 3: f1 binds t to zones;"
            " 4: f1 rolls at once; 2: goes on"
        ),
        {"brokers": 3, "replicas": 3, "racks": "a b c"},
    ),
    "a frontend that still owes an older roll leaves the next to a later sweep": (
        (
            "1: f2 produces a0 at once; 2: f1 sweeps; 3: f2 rolls at once;"
            " 4: f2 produces b0 at once; 5: f1 sweeps; 6: things settle at once;"
            " 7: f1 finds what is more than 0 records at once"
        ),
        {},
    ),
    "an older roll at a damaged primary delays the next only until a refresh": (
        (
            "1: f1 produces a0 at once; 2: f2 rolls at once, but seal_segment gets no answer;"
            " 3: f1 refreshes at once; 4: the copies at b1 are damaged; 5: f1 produces b0 at once;"
            " 6: f2 sweeps"
        ),
        {"brokers": 4, "replicas": 3, "leaders": "alternating"},
    ),
    "a segment fills up while its frontend still owes an older roll": (
        (
            "1: f1 produces a0 at once; 2: f1 sweeps; 3: f2 rolls at once;"
            " 4: f1 binds t to zones; 5: f1 produces b0 c0 at once"
        ),
        {"roll_at": 2},
    ),
}
"""Runs in which the model or an invariant was wrong."""


@pytest.mark.slow_except(every=4)
@pytest.mark.parametrize("name", FALSE_ALARMS)
def test_runs_that_were_once_false_alarms_pass(name):
    steps, cluster = FALSE_ALARMS[name]

    report = searched(steps.split("; "), **cluster)

    assert (report.verdict, report.but_for) == ("holds", ())


def test_a_deleted_topic_s_deadlines_do_not_bind_the_next_topic_with_its_segment_ids():
    """Segments of r1 and r2 are sealed, and their topic is created and split anew.

    The new segments reuse these ids, and must not inherit the old ones' deadlines.
    """
    steps = ("1: f2 splits r0 at once", "2: f2 produces a0 b3 at once")
    again = ("3: f2 merges r1 and r2 at once", "4: f2 deletes t and creates it again at once")

    assert searched((*steps, *again, "5: f1 splits r0"), frozenset()).verdict == "holds"


def test_a_head_that_outlives_its_topic_rolls_the_next_topic_s_segment_too_early():
    """Frontend f2 still counts a0 for its cached head after f1 has recreated the topic.

    So the audit's writes fill the new segment too soon, which the known bug excuses.
    """
    steps = ("1: f2 produces a0 at once", "2: f1 deletes t and creates it again at once")

    report = searched((*steps, "3: b3 stops"), frozenset(), brokers=3, roll_at=2)

    assert (report.verdict, report.but_for) == ("holds", ("recreated-topic",))


def test_a_step_without_its_message_says_so():
    """Act 1 completes at once, so "1: goes on" has nothing to deliver."""
    script = replace(Script(), steps=("1: f1 produces a0 at once", "1: goes on", "2: f1 seals v"))

    trace = search(model_named(name_of_run(script, ALL))).trace

    assert trace.moves[1].label == "1: goes on: it has no such message under way"


def test_the_deletion_of_a_topic_excuses_no_change_to_the_ranges_of_another(monkeypatch):
    """The seeded defect also deletes t when u is deleted. The loss of t's range must be noticed."""
    delete = controlplane.delete_topic
    script = Script(vnodes=1, steps=("1: f1 creates u at once", "2: f1 deletes u at once"))
    assert not TracedPlayer(script, ClusterSampler(ALL).rules).play_script().broken

    def delete_both(metadata, command):
        return delete(delete(metadata, replace(command, topic="t"))[0], command)

    monkeypatch.setattr(controlplane, "delete_topic", delete_both)
    broken = TracedPlayer(script, ClusterSampler(ALL).rules).play_script().broken

    assert "a_range_that_was_listed_keeps_its_block" in broken


def test_a_split_that_is_replayed_on_an_older_read_belongs_to_stale_replay():
    """Frontend f2's refresh reads the metadata before a0 is written, and completes after f2's
    split. Replaying the split on that read gives a parent without its segment, so the consumer
    misses a0.
    """
    steps = ("1: f2 refreshes", "2: f1 produces a0 at once", "3: f1 rolls at once")
    steps += ("4: f2 splits r0 at once", "1: goes on", "5: the consumer reads through f2 at once")

    report = searched(steps, frozenset({"fetch-topic", "known-ends"}))

    causes = {invariant.name: invariant.but_for for invariant in report.laws}
    assert report.verdict == "holds"
    assert causes["no_acknowledged_record_is_hidden"] == ("stale-replay",)


@pytest.mark.parametrize("vnode", ["new", "new first"])
def test_the_positions_that_a_deleted_topic_left_at_its_old_vnode_hide_no_commit(vnode):
    """The group h commits, t is deleted and created on another vnode, and h commits again.

    The new commit must be visible, whether the new vnode sorts first or last.
    """
    steps = ("1: f1 commits r0 at 0.2 for h", "2: f1 deletes t at once")
    steps += (f"3: t moves to a {vnode} vnode", "4: f1 creates t at once")

    assert searched((*steps, "5: f1 commits r1 at 0.3 for h")).verdict == "holds"


def test_a_record_beyond_one_fenced_follower_is_still_of_the_same_segment():
    """The answer for a1 reaches f1 late, after c0, d0 and two failovers that fence only b2.

    The primary is down by then, so f1 may take its end from that old answer (RFR-23).
    """
    steps = (
        *("1: f1 produces a1", "1: goes on", "1: goes on", "1: goes on"),
        *("2: f2 produces c0 at once", "3: the consumer reads through f2 at once"),
        "4: f2 fails over from b1 at once, but the fence does not reach b3",
        "5: f2 produces d0 at once",
        "6: b1 stops and f1 fails over at once, but the fence does not reach b3",
        *("1: goes on", "7: the consumer reads through f1 at once"),
    )

    assert searched(steps, brokers=3, replicas=3).verdict == "holds"


def played(*lines, **settings):
    """Play the lines of a script with all repairs, and return the player."""
    player = ClusterSampler(ALL).new_player(1, Script(messages="apart", **settings))
    for number, line in enumerate(lines, 1):
        player.play(parse_step(f"{number}: {line}"))
    return player


def test_only_the_coordinator_settles_a_fence_without_its_seal():
    """A fence's answer is lost, so the segment is fenced but not sealed.

    A random run may draw (`offers`) "things settle" only after the coordinator has found that fence
    and sealed the segment.
    """
    lines = ("f1 produces a0 at once", "f1 rolls at once, but the fence gets no answer")
    lines += ("f1 produces c0 at once",)
    sealed = played(*lines, "f1 looks for orphaned fences at once")

    assert not [*ACTS["settle"].offers(played(*lines).situation())]
    assert [*ACTS["settle"].offers(sealed.situation())]
    assert searched(f"{at}: {it}" for at, it in enumerate(lines, 1)).verdict == "holds"


@pytest.mark.parametrize(("replicas", "may_damage"), [(1, False), (3, True)])
def test_damage_spares_a_majority_of_the_replicas_that_a_late_move_lists(replicas, may_damage):
    """A delayed command will make b4 a replica. A run may damage b4 only if it is one of three."""
    move = "f1 replaces b1 by b4 in r0.s0 at once, but set_segment_replicas is late"
    player = played(
        "f1 produces a0 at once", "f1 rolls at once", move, brokers=4, replicas=replicas
    )

    offered = [*ACTS["damage"].offers(player.situation())]

    assert ("the copies at b4 are damaged" in offered) == may_damage


def duplicated_during_a_migration(line):
    """Steps in which a command is sent during a migration, and its duplicate arrives after it."""
    steps = ("1: t is held by its vnode", f"2: f1 {line} is duplicated")
    return (*steps, "3: t is released by its vnode", "2: goes on")


@pytest.mark.parametrize(
    "line",
    [
        "seals t at once, but seal_topic",
        "deletes t at once, but delete_topic",
        "binds t to anywhere at once, but bind_topic_policy",
    ],
)
def test_a_command_that_a_migration_refused_never_takes_effect(line):
    """[REP-22] A command is refused during a migration, and its duplicate arrives afterwards.

    The duplicate changes the topic only without the repair `topic-versions`.
    """
    steps = duplicated_during_a_migration(line)
    with_it, without = (
        ClusterSampler(it).new_player(1, Script()) for it in (ALL, ALL - {"topic-versions"})
    )
    before = merged(with_it.control).topics
    for step in map(parse_step, steps):
        with_it.play(step)
        without.play(step)

    assert merged(with_it.control).topics == before != merged(without.control).topics
    assert searched(steps).verdict == searched(steps, ALL - {"topic-versions"}).verdict == "holds"


def test_the_duplicate_of_a_refused_commit_is_a_commit_without_an_answer():
    """The duplicate may take effect after the refusal, so the checker accepts either position."""
    steps = duplicated_during_a_migration("commits r0 at 0.1 for g at once, but commit_offset")

    assert searched(steps).verdict == "holds"


def overtaken_commit(late, confirmed):
    """Steps in which a commit of the offset `late` arrives after a commit of `confirmed`."""
    return (
        f"1: f2 commits r0 at {late} for g at once, but commit_offset is late",
        f"2: f1 commits r0 at {confirmed} for g",
        "1: goes on",
    )


@pytest.mark.parametrize("confirmed", ["start", "0.1"])
def test_a_late_commit_may_move_a_group_forward_only_where_no_commit_moves_it_back(confirmed):
    """A delayed commit of 0.2 overwrites a confirmed lower position.

    The documented protocol allows rewinding a group, so that undoes a client's wish. The repaired
    one only moves groups forward.
    """
    steps = overtaken_commit("0.2", confirmed)

    repaired, documented = searched(steps), searched(steps, frozenset())

    assert (repaired.verdict, repaired.but_for) == ("holds", ())
    assert documented.but_for == ("late-message",)


@pytest.mark.parametrize(("late", "confirmed"), [("start", "0.1"), ("0.1", "0.2")])
def test_a_late_commit_that_moves_a_group_back_harms_it_whatever_repairs_are_named(late, confirmed):
    """The rules claim the repair `commit-upward` without having it, and its own invariant is off.

    A delayed commit rewinds the group, which the guarantee to clients must still catch.
    """
    script = Script(messages="apart", steps=overtaken_commit(late, confirmed))
    rules = ClusterSampler(frozenset(with_dependencies(["fetch-topic"]))).rules
    in_name_only = replace(rules, repairs=rules.repairs | {"commit-upward"})
    of_the_repair = ("a_commit_that_would_move_its_group_back_is_refused",)

    player = Player(script, in_name_only, without=of_the_repair).play_script()

    assert player.broken == {"nothing_that_was_confirmed_is_forgotten"}


def test_the_audit_stops_no_majority_of_the_segment_that_a_waiting_produce_opens():
    """The produce of c0 waits for a seal while three of four brokers stop.

    The audit must keep a majority alive for the segment that c0 opens later, or it would raise a
    false alarm.
    """
    steps = ("1: f1 produces a0 at once", "2: f1 rolls at once, but seal_segment gets no answer")
    steps += ("3: f1 produces c0 at once", "4: b2 stops", "5: b3 stops", "6: f1 refreshes at once")

    assert searched((*steps, "7: b1 stops"), brokers=4, replicas=4).verdict == "holds"


def test_bytes_sent_to_a_refused_segment_roll_the_next_one_with_its_id_early():
    """With the only broker down, f2 sends two batches to a segment whose registration was refused.

    Their bytes count towards the real segment with that id, which rolls before it has three
    records.
    """
    steps = ("1: f1 produces aaa2 at once", "2: b1 stops", "3: f2 rolls at once")
    steps += ("4: f2 produces baa0 at once", "5: f2 produces caa0 at once")

    report = searched(steps, frozenset(), roll_at=3)

    assert (report.verdict, report.but_for) == ("holds", ("refused-command",))
    assert searched(steps, roll_at=3).verdict == "holds"


def test_a_frontend_need_not_count_a_segment_that_it_forgot_with_a_failed_batch():
    """Frontend f1 opens a segment with all replicas in one rack, but the produce fails and f1
    forgets it. Its answers to queries may then leave that badly placed segment out.
    """
    steps = (
        "1: f1 hears that the racks are a a a at once",
        "2: f1 produces a0 and waits, but it misses b2 and it misses b3",
        "3: f1 is asked at once",
    )
    script = Script(brokers=3, replicas=3, racks="a b c", is_hard=False, steps=steps)

    player = Player(
        replace(script, messages="apart"), ClusterSampler(frozenset()).rules
    ).play_script()

    assert (player.unmet, player.broken, player.is_audited) == ({}, frozenset(), True)


RARE_HARMS = {
    ("older-read", "no_loss_is_told_that_did_not_happen"): (
        "run:messages=apart,steps=1: f1 refreshes; 2: f1 refreshes; 3: f1 produces baa5 at once;"
        " 1: goes on; 4: f1 splits r0 at once; 2: goes on; 5: the consumer reads through f1"
    ),
    ("refused-command", "no_record_outlives_its_retention"): (
        "run:brokers=5,replicas=2,frontends=3,leaders=hashed,messages=apart,steps="
        "1: f2 produces aaa0 aab0 at once, but it misses b4; 2: b3 stops;"
        " 3: f3 hears that the brokers are b1 b2 b4 b5; 4: f1 rolls at once;"
        " 5: f3 produces baa_ at once, but it misses b5"
    ),
    ("stale-replay", "no_request_fails_without_a_cause"): (
        "run:brokers=3,replicas=3,racks=a b c,messages=apart,steps=1: f2 binds t to zones at once;"
        " 2: f1 binds t to undefined; 3: f2 refreshes at once; 4: f2 produces a0 at once"
    ),
    ("refused-command", "no_loss_is_told_that_did_not_happen"): (
        "run:messages=apart,steps=1: f1 produces a0 at once; 2: f1 rolls at once;"
        " 3: f1 produces c0 at once; 4: f1 rolls at once; 5: f1 produces d0 at once;"
        " 6: t begins to move to a new vnode; 7: f1 drops r0.s1; 8: the consumer reads through f1"
    ),
    ("older-read", "no_consumer_is_caught_up_while_records_are_stored"): (
        "run:messages=apart,steps=1: f1 creates u at once; 2: f1 splits r0 of u; 3: f1 refreshes;"
        " 4: f1 refreshes; 5: f1 produces a2 to u at once; 3: goes on;"
        " 6: f1 merges r2 of u and r1 of u at once, but seal_segment gets no answer; 4: goes on;"
        " 7: consumer 6 reads a page of 3 in u through f1"
    ),
    ("returning-primary", "every_loss_is_told"): (
        "run:brokers=3,replicas=3,messages=apart,steps=1: f2 produces a0 at once;"
        " 2: f2 rolls at once; 3: f2 produces c0 d3 at once; 4: f2 splits r0 at once;"
        " 5: f2 drops r0.s0 at once; 6: the copies at b1 are damaged"
    ),
    ("late-move", "a_consumer_is_never_stuck"): (
        "run:messages=apart,steps=1: f1 produces a0 at once; 2: f2 refreshes at once;"
        " 3: f2 tries to move r0.s0 to nobody at once, but set_segment_replicas is late;"
        " 4: f1 rolls at once; 3: goes on"
    ),
}


@pytest.mark.parametrize(("bug", "invariant"), RARE_HARMS)
def test_a_rare_harm_of_a_bug_is_known_and_ends_with_its_repairs(bug, invariant):
    """Each run violates its invariant, only its bug is blamed, and that bug's
    repairs make it pass.
    """
    script = settings_named(RARE_HARMS[bug, invariant]).script
    documented = ClusterSampler(frozenset())
    repairs = next(each for each in PROTOCOL_BUGS if each.name == bug).repairs

    harmed = Player(script, documented.rules).play_script()
    repaired = Player(
        script, ClusterSampler(frozenset(with_dependencies(repairs))).rules
    ).play_script()

    assert invariant in harmed.broken
    assert documented.tolerance.protocol_bugs_of(invariant, harmed.history.holes) == (bug,)
    assert repaired.is_audited
    assert not repaired.broken


def test_the_copies_of_a_deleted_topic_outlive_their_retention_until_orphans_are_swept():
    """A topic with a sealed segment is deleted, and retention no longer sees the copy on disk.

    Only the repair `orphan-sweep` removes it.
    """
    script = settings_named(
        "run:roll_at=2,messages=apart,steps=1: f2 produces aaa3 aab0 aac_ and waits at once;"
        " 2: things settle at once; 3: f1 deletes t;"
        " 4: f1 expires what is more than 3 records at once"
    ).script
    # The audit creates the topic again, which is another bug.
    without = ClusterSampler(frozenset(with_dependencies(["new-range-ids"])))
    sweeping = ClusterSampler(without.repairs | {"orphan-sweep"})

    harmed = Player(script, without.rules).play_script()
    repaired = Player(script, sweeping.rules).play_script()

    (invariant,) = harmed.broken
    assert invariant == "no_record_outlives_its_retention"
    assert without.tolerance.protocol_bugs_of(invariant, harmed.history.holes) == (
        "unanswered-removal",
    )
    assert repaired.is_audited
    assert not repaired.broken
