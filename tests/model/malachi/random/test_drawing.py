"""What a seed draws, and the acts and promises that the drawn values need.

An act "at once" completes with all its messages. `window` is how long a frontend waits for the
answer to a fence, and `tick` is the period of its timer. `finish()` ends a run with the *audit*,
which writes and reads back. `history.holes` names the known bugs that the run has triggered.

In a script, f1 is a frontend, b1 a broker, a0 a record, and r0.s0 a segment of the range r0. To
*roll* is to fence and seal the active segment. A *mute* primary does not tell where its range ends.
"""

import re
from dataclasses import replace

import pytest

from malachi_model.checker.defects.refreshing import serve_unknown_end
from malachi_model.checker.model.malachi.cluster.acts.auditing import audit_lines
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.search.ordered import parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random.arguments import is_offered, with_drawn_arguments
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.drawing import Drawer
from malachi_model.checker.model.malachi.random.mixes import draw_cluster
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.scopes.naming import name_of_run, parse_run, settings_named
from malachi_model.checker.model.parallel.campaign import ClusterSampler
from malachi_model.checker.rules.repairs import rules_with
from malachi_model.checker.rules.rules import with_changes
from malachi_model.reference import coordinating, rolling
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.vnodes import merged

DOCUMENTED, REPAIRED = rules_with(frozenset()), rules_with(frozenset(REPAIRS))
LOST_FENCE = ("f1 produces a0 at once", "f1 rolls at once, but the fence is lost")
HELD = ("f1 produces a0 at once", "f1 rolls at once, but seal_segment is lost")
HELD += ("f1 produces c0 at once",)
"""The segment is fenced but its seal is lost, so f1 holds the produce of c0 back."""


def played(*lines, rules=DOCUMENTED, **settings):
    """Play the lines of a script, and return the player. Only the last may violate anything."""
    player = Player(Script(messages="apart", **settings), rules)
    for number, line in enumerate(lines, 1):
        assert not player.broken
        player.play(parse_step(f"{number}: {line}"))
    return player


def broken_at_the_end(*lines, **settings):
    """Play the lines, finish the run, and return the names of the violated invariants."""
    player = played(*lines, **settings)
    player.finish()
    return player.broken


def test_each_drawn_cluster_can_be_named_as_a_scope():
    """A cluster's settings survive being written as a name and parsed again.

    The drawn ticks include some that are shorter than the window (-1), equal to it (0) and longer
    (1).
    """
    scripts = [draw_cluster(Dice(seed)) for seed in range(100)]

    for each in scripts:
        script = replace(each, steps=("1: time passes by 7",), unreliable=())
        assert settings_named(name_of_run(script, ())).script == script
    assert {(it.tick > it.window) - (it.tick < it.window) for it in scripts if it.tick} == {
        -1,
        0,
        1,
    }


@pytest.mark.parametrize("setting", ["window=0", "bits=4", "domains=10"])
def test_a_setting_out_of_its_bounds_is_refused(setting):
    assert " has to be from " in parse_run(f":{setting},steps=1: time passes")


def test_a_line_with_drawn_arguments_still_counts_as_offered():
    """An act is *offered* if a run may take it now, and the shrinker drops any other.

    So an offered act must stay offered with random arguments. Dropping a missing segment, or giving
    a used topic a new start, is not.
    """
    dice, lines = Dice(1), set()
    rolled = played("f1 creates u", "f1 produces a0 at once", "f1 rolls at once", window=10, bits=3)
    now = rolled.situation()
    for act in ACTS.values():
        for line in [*act.lines(now)][:16]:
            drawn = with_drawn_arguments(line, dice, now)
            lines |= {drawn} - {line}

            assert is_offered(drawn, now), drawn
    for words in ("produces", "pages of", "older than", "bytes", "jumps", "begins at"):
        assert any(re.search(words, each) for each in lines), words
    assert not is_offered("f1 drops r0.s1", now)
    assert not is_offered("t begins at offset 9 in segment 9 at once", now)


@pytest.mark.slow
def test_the_first_runs_have_large_numbers_and_every_kind_of_step_of_time():
    # `steps` notes whether time passed by less than a window (-1), exactly one (0), or more (1).
    starts, numbers, steps = set(), set(), set()
    for seed in range(60):
        dice = Dice(seed)
        player = Player(draw_cluster(dice), DOCUMENTED)
        Drawer(dice, player).play()
        for each, segment in merged(player.control).segments.items():
            starts.add(segment.start_offset)
            numbers.add(each.seq)
        window = player.script.window
        for each in player.played:
            if said := re.match(r"time passes(?: by (\d+))?", each.step.line):
                steps.add((int(said[1] or window) > window) - (int(said[1] or window) < window))

    assert min(max(starts), max(numbers)) > 2**15
    assert steps == {-1, 0, 1}


@pytest.mark.parametrize("rules", [DOCUMENTED, REPAIRED], ids=["documented", "repaired"])
def test_an_old_topic_goes_on_at_its_offset_and_only_real_losses_count(rules):
    """Segment 9 gets one record at offset 999 and is dropped, which leaves segment 10 at 1000.

    The offsets below 999 never had records, so nothing counts as lost.
    """
    lines = ("t begins at offset 999 in segment 9 at once", "f2 produces a0 at once")
    lines += ("f2 rolls at once", "f2 produces c0 at once", "f2 drops r0.s9 at once")
    player = played(*lines, rules=rules)
    segments = merged(player.control).segments
    player.finish()

    assert [(each.seq, one.start_offset) for each, one in segments.items()] == [(10, 1000)]
    assert not player.broken


def test_a_topic_with_records_does_not_begin_again():
    player = played("f1 produces a0 at once", "t begins at offset 9 in segment 9 at once")

    assert [each.seq for each in merged(player.control).segments] == [0]


def test_a_timer_that_is_faster_than_the_window_must_not_put_off_a_retry():
    """The defect restarts the wait for a lost fence at every tick.

    If ticks are shorter than the window, the fence is never resent, so the segment is never sealed
    and cannot expire.
    """

    def restart_each_wait(front, now, retry_after):
        front, sent = rolling.fences_to_send(front, now, retry_after)
        owed = {at: replace(each, fence_sent_at=now) for at, each in front.rolling.items()}
        return replace(front, rolling=front.rolling.update(owed)), sent

    starving = replace(DOCUMENTED, fences_to_send=restart_each_wait)

    assert not broken_at_the_end(*LOST_FENCE, window=10, tick=3)
    assert not broken_at_the_end(*LOST_FENCE, rules=starving, window=10)
    assert broken_at_the_end(*LOST_FENCE, rules=starving, window=10, tick=3) == {
        "no_record_outlives_its_retention"
    }


def test_a_produce_waits_for_one_window_in_all_however_small_the_steps_of_time():
    """The held produce is released after 4 + 5 + 1 = 10 ms.

    A rule that waits 1 ms longer is caught.
    """

    def wait_longer(front, range_id, segment_id, now, window):
        return rolling.is_awaiting_fence(front, range_id, segment_id, now, window + 1)

    patient = replace(DOCUMENTED, is_awaiting_fence=wait_longer)
    steps = (*HELD, "time passes by 4", "time passes by 5")

    assert played(*steps, window=10).callers.held
    assert not played(*steps, "time passes by 1", window=10).callers.held
    assert played(*steps, "time passes by 1", rules=patient, window=10).broken == {
        "no_producer_waits_for_ever"
    }


def test_further_fences_do_not_prolong_the_wait_of_a_produce():
    """The wait ends after 10 ms, although a second fence went out after 5 ms."""
    again = "f1 rolls at once, but seal_segment is lost"
    steps = (*HELD, "time passes by 5", again, "time passes by 4")
    player = played(*steps, "time passes by 1", window=10)

    assert played(*steps, window=10).callers.held
    assert not player.callers.held
    assert not player.broken


def test_a_pending_fence_excuses_requests_only_after_a_whole_window():
    """A fence in flight counts as a fault (`is_disturbed`) only once it is 10 ms old."""
    lines = ("f1 produces a0 at once", "f1 rolls", "time passes by 9")

    assert not played(*lines, window=10).history.is_disturbed
    assert played(*lines, "time passes by 1", window=10).history.is_disturbed


def test_healing_is_demanded_with_two_dead_replicas(monkeypatch):
    """Two of a sealed segment's three replicas stop, and healing copies it from b3 to b4 and b5.

    A defect that heals only segments with a live majority is caught at the first attempt.
    """
    lines = ("f1 produces a0 at once", "f1 rolls at once", "b1 stops", "b2 stops")
    lines += ("f1 heals at once", "f1 heals at once")
    usual = coordinating.healing_candidates

    def only_with_a_majority(metadata, live):
        replicas = {each: {*one.replica_set} for each, one in metadata.segments.items()}
        return [it for it in usual(metadata, live) if len(replicas[it[0]] & {*live}) > 1]

    healed = played(*lines, brokers=5, replicas=3)
    monkeypatch.setattr(coordinating, "healing_candidates", only_with_a_majority)

    assert not healed.broken
    assert [{*it.replica_set} for it in merged(healed.control).segments.values()] == [
        {"b3", "b4", "b5"}
    ]
    assert played(*lines[:-1], brokers=5, replicas=3).broken == {
        "records_are_kept_where_the_operator_asked"
    }


@pytest.mark.parametrize("is_hard", [True, False])
def test_the_audit_writes_before_and_after_it_restores_racks_and_policies(is_hard):
    """No broker satisfies the policy `zones`. The audit writes twice with it, and twice without.

    If placement is strict (`is_hard`), only the last two writes succeed.
    """
    player = played("f1 binds t to zones", brokers=2, replicas=2, racks="a b", is_hard=is_hard)
    lines = [*audit_lines(player.situation())]
    writes = [at for at, each in enumerate(lines) if " produces " in each]
    player.finish()

    assert writes[0] < lines.index("f2 binds t to nothing") < writes[-1]
    assert not player.broken
    assert len(player.history.acknowledged) == (2 if is_hard else 4)


@pytest.mark.parametrize("fault", ["gets no answer", "is lost"])
def test_a_hard_policy_whose_binding_got_no_answer_may_refuse_the_audit_s_writes(fault):
    """The unsatisfiable policy `zones` may or may not be in force, so refused
    writes are no violation.
    """
    line = f"f1 binds t to zones at once, but bind_topic_policy {fault}"

    assert not broken_at_the_end(line, brokers=2, replicas=2, racks="a b")


def test_an_expired_copy_may_stay_only_while_the_order_to_delete_it_is_under_way():
    """Act 4 expires a segment. Its copy may stay while the order to delete it is in flight.

    Once that order is lost, the copy stays for ever, which violates retention.
    """
    lines = ("f1 produces a0 at once", "f1 rolls at once", "things settle at once")
    lines += ("f1 expires what is more than 0 records",)
    counterexample = parse_step("5: f1 finds what is more than 0 records at once")
    player = played(*lines)
    player.play(parse_step("4: goes on"))
    player.play(counterexample)
    assert player.disks
    assert not player.broken

    player.play(parse_step("4: goes on, but the order misses b1"))
    player.finish()

    assert player.broken == {"no_record_outlives_its_retention"}


def test_healing_that_a_stale_replay_misleads_belongs_to_that_bug():
    """Frontend f1 moves a replica away from b1, and f2 moves another one to b1.

    Then b1 and b2 stop. f1 replays its own older move, and so heals from a wrong replica set. The
    repair `no-replay` prevents that.
    """
    lines = ("f1 produces a0 c0 at once", "things settle at once")
    lines += ("f1 replaces b1 by b4 in r0.s0 at once", "f2 replaces b3 by b1 in r0.s0 at once")
    lines += ("b2 stops", "b1 stops", "f1 heals at once")
    cluster = {"brokers": 4, "replicas": 3, "roll_at": 2}
    player = played(*lines, **cluster)

    assert player.broken == {"records_are_kept_where_the_operator_asked"}
    assert (
        ClusterSampler(frozenset()).tolerance.protocol_bug_of(*player.broken, player.history.holes)
        == "stale-replay"
    )
    assert not played(*lines, rules=rules_with(frozenset({"no-replay"})), **cluster).broken


@pytest.mark.parametrize("rules", [DOCUMENTED, REPAIRED], ids=["documented", "repaired"])
def test_a_group_may_commit_its_start_and_repeat_its_positions(rules):
    """A run may repeat the commit of g, or commit "start" for the new group h, but not rewind g."""
    player = played("f1 commits r0 at 0.2 for g", rules=rules)
    repeats = ("f2 commits r0 at 0.2 for g", "f2 commits r0 at start for h")

    assert all(is_offered(each, player.situation()) for each in repeats)
    assert not is_offered("f2 commits r0 at start for g", player.situation())
    assert not broken_at_the_end("f1 commits r0 at 0.2 for g", *repeats, rules=rules)


def test_vnodes_join_anywhere_and_the_records_stay():
    """Three control plane shards join the first one, at the end, start and
    middle of the hash ring.
    """
    joins = [f"a vnode joins at token {each}" for each in (2**32 - 1, 7, 2**31)]
    player = played("f1 produces a0 at once", *joins)
    player.finish()

    assert len({name for _, name in player.control.ring}) == 4
    assert not player.broken


def test_an_early_end_after_a_frontends_own_seal_and_a_silent_primary_is_the_stale_end_bug():
    """Frontend f2 seals a segment, and f1 writes b0 to the next.

    f2 refreshes, but cannot learn the new end. It keeps the old end, and tells the consumer that it
    has caught up.
    """
    lines = ("f2 produces a0", "f2 rolls at once", "f1 refreshes at once", "f1 produces b0 at once")
    lines += ("f2 refreshes at once, but the primary of r0 is mute",)
    player = played(*lines, "the consumer reads through f2")

    assert player.broken == {"no_consumer_is_caught_up_while_records_are_stored"}
    assert "stale-end" in player.history.holes


def test_a_counter_that_a_mute_recovery_has_made_up_is_not_the_known_stale_end():
    """With the seeded defect, a restarted f2 serves a range whose end it does not know.

    The consumer misses a0, as with the known bug stale-end, but that bug must not excuse it.
    """
    rules = with_changes(DOCUMENTED, {"seed_unrecovered_range": serve_unknown_end})
    lines = ("f1 produces a0 at once", "f2 restarts at once, but the primary of r0 is mute")
    player = played(*lines, "the consumer reads through f2", rules=rules)

    assert player.broken == {"no_consumer_is_caught_up_while_records_are_stored"}
    assert not player.history.holes


def test_a_replica_that_is_listed_without_ever_getting_a_copy_is_no_late_removal():
    """The seeded defect lists b2 as the only replica although copying to it failed.

    The record is lost, and no known bug may excuse that.
    """
    rules = with_changes(DOCUMENTED, {"may_name": lambda *_: True})
    lines = ("f1 produces a0 at once", "f1 rolls at once")
    lines += ("f1 replaces b1 by b2 in r0.s0 at once, but the copying fails",)
    player = played(*lines, rules=rules, brokers=2)

    assert player.broken == {"no_acknowledged_record_is_lost"}
    assert not player.history.holes


def test_the_rules_decide_what_the_followers_of_a_mute_primary_tell_a_recovery():
    """The seeded defect lets the restarted f2 take the range's end from any replica that answers.

    That is b2, which lacks c0, so the consumer stops too early.
    """

    def any_answer(_original, _segment, answers):
        return next(iter(answers.values()), None)

    lines = ("f1 produces a0 at once", "f1 produces c0 at once, but it misses b2")
    lines += ("f2 restarts at once, but the primary of r0 is mute", "the consumer reads through f2")
    cluster = {"brokers": 3, "replicas": 3}
    rules = with_changes(DOCUMENTED, {"recovered_end": any_answer})
    player = played(*lines, rules=rules, **cluster)

    assert player.broken == {"no_consumer_is_caught_up_while_records_are_stored"}
    assert not player.history.holes
    assert not played(*lines, **cluster).broken
