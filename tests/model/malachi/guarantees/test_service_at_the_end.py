"""The end of a run demands service: of redirected clients, of saved cursors, and of healing."""

from dataclasses import replace
from itertools import pairwise

import pytest

from malachi_model.checker.calls.freedoms import keep_unlisted_heads
from malachi_model.checker.model.cases.old_labels import is_same_audit
from malachi_model.checker.model.malachi.cluster.search.ordered import parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random import drawing
from malachi_model.checker.model.malachi.random.arguments import is_offered
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.mixes import Theme
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.parallel.campaign import ClusterSampler
from malachi_model.checker.rules.rules import with_changes
from malachi_model.checker.rules.todays_rules import (
    rules_for_callers,
    todays_rules_with,
)
from malachi_model.reference import coordinating
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec.replies import Failed
from malachi_model.spec.vocabulary import Cursor

TODAY = rules_for_callers("today", frozenset())
REPAIRED = rules_for_callers("documented", frozenset(REPAIRS))
THREE_NODES = Script(callers="today", brokers=3, replicas=3, frontends=3)
STUCK, FAILED = "a_consumer_is_never_stuck", "no_request_fails_without_a_cause"


def played(*lines, rules=TODAY, without=(), **settings):
    """Return the player of a run that has these atomic acts, and then the final audit."""
    steps = tuple(
        f"{number}: {act} at once{but}{fault}"
        for number, (act, but, fault) in enumerate((it.partition(", but") for it in lines), 1)
    )
    return Player(replace(THREE_NODES, steps=steps, **settings), rules, without).play_script()


def to_another_node(_rule, _front, node, _range_id):
    return "b2" if node == "b1" else "b1"


@pytest.mark.parametrize(
    ("edit", "broken"),
    [
        ({}, set()),
        ({"takes_append": lambda *_: False}, {FAILED}),
        ({"serving_node": to_another_node}, {STUCK}),
    ],
)
def test_an_endless_redirect_is_an_outage(edit, broken):
    player = played("f1 refreshes", rules=with_changes(TODAY, edit))

    assert player.is_audited
    assert player.broken == broken


def test_an_expired_head_that_stays_cached_locks_out_consumers_and_producers():
    lines = ("f2 produces a0", "f1 rolls", "f1 produces b0", "f1 drops r0.s0")
    rules = with_changes(TODAY, {"drop_stale_active_segments": keep_unlisted_heads})

    assert played(*lines, rules=rules, leaders="alternating").broken == {STUCK}
    assert played(*lines, rules=rules, leaders="alternating", without={STUCK}).broken == {FAILED}


@pytest.mark.parametrize(
    ("bug", "fix", "broken", "acts"),
    [
        # f1 still takes itself for the leader, and serves only up to its old mark.
        (
            "stale-head",
            "stale-head",
            "no_consumer_is_caught_up_while_records_are_stored",
            "f2 produces a0; f2 rolls; f2 produces c0; f2 drops r0.s0",
        ),
        # f2 gives out a cursor for an r5 that has more ancestors than the real r5.
        (
            "split-ids",
            "fetch-topic",
            STUCK,
            (
                "f2 splits r0; f1 splits r1; f2 splits r2; f2 merges r3 and r4;"
                " consumer 2 reads through f2"
            ),
        ),
    ],
)
def test_a_known_bug_denies_service_until_it_is_fixed(bug, fix, broken, acts):
    player = played(*acts.split("; "), leaders="alternating")
    fixed = played(*acts.split("; "), leaders="alternating", rules=todays_rules_with([fix]))
    tolerance = ClusterSampler(frozenset(), "today").tolerance

    assert player.broken == {broken}
    assert tolerance.protocol_bug_of(broken, player.history.holes) == bug
    assert not fixed.broken


def test_a_circle_of_redirects_that_a_refresh_ends_is_excused():
    """After the roll f1 knows that b2 leads, while f2 still names b1."""
    lines = ("f2 produces a0", "f1 rolls", "f1 produces c0", "the consumer reads through f1")
    player = played(*lines, leaders="alternating")

    assert b"c0" not in player.history.acknowledged
    assert not player.broken


def test_a_leader_for_which_the_script_has_no_frontend_is_no_outage():
    assert not played("f1 produces a0", "f1 rolls", leaders="alternating", frontends=1).broken


def test_a_leader_that_waits_for_a_stopped_follower_is_an_outage():
    def wait_if_unequal(mark, segment, answers):
        is_in_doubt = len(answers) < len(segment.replica_set) and len({*answers.values()}) > 1
        return None if is_in_doubt else mark(segment, answers)

    lines = ("f1 produces a0", "f1 produces b0, but it misses every follower")
    lines += ("b3 stops", "f1 restarts")
    waiting = with_changes(TODAY, {"durable_mark": wait_if_unequal})

    assert STUCK not in played(*lines).broken
    assert played(*lines, rules=waiting).broken == {STUCK}


def test_a_new_record_has_to_be_delivered_before_stopped_brokers_return():
    def serve_only_from_three(serve, copies, *given):
        return serve(copies, *given) if len(copies) == 3 else Failed("unavailable")

    player = played("b3 stops", rules=with_changes(TODAY, {"serve": serve_only_from_three}))

    assert player.broken == {STUCK}
    assert player.surroundings.down == {"b3"}


@pytest.mark.parametrize("consumer", ["the consumer", "consumer 2"])
def test_a_saved_cursor_in_an_expired_ancestor_has_to_resume(consumer):
    def refuse_the_ancestor(_rule, _front, _range_id, cursor):
        return cursor == Cursor(0, 1)

    lines = ("f1 produces a0", "f1 splits r0", "f1 produces c0")
    lines += (f"{consumer} reads a page of 1 through f1", "f1 drops r0.s0")
    refused = played(*lines, rules=with_changes(TODAY, {"is_beyond_the_end": refuse_the_ancestor}))

    assert not played(*lines).broken
    assert refused.broken == {STUCK}
    assert refused.current.startswith(f"the final audit: {consumer} reads")


@pytest.mark.parametrize("has_lost_segment", [False, True])
def test_healing_may_take_many_passes_but_must_not_starve_a_segment(monkeypatch, has_lost_segment):
    """A pass tries only the oldest segment. That one cannot be healed if it is on b1 alone."""
    usual = coordinating.healing_candidates
    monkeypatch.setattr(coordinating, "healing_candidates", lambda *given: usual(*given)[:1])
    lines = ["f1 hears that the brokers are b1"] if has_lost_segment else []
    lines += ["f1 produces a0", "f1 rolls", "f1 hears that the brokers are b1 b2 b3"]
    lines += ["f1 produces c0", "f1 rolls", "f1 produces d0", "f1 rolls", "b1 stops"]

    rules = rules_for_callers("documented", frozenset(REPAIRS) - {"full-sets"})

    player = played(*lines, rules=rules, callers="documented", brokers=4)

    if has_lost_segment:
        assert player.broken == {"records_are_kept_where_the_operator_asked"}
    else:
        assert not player.broken
        assert all("b1" not in segment.replica_set for _, segment in player.situation().sealed)


@pytest.mark.parametrize(("callers", "rules"), [("today", TODAY), ("documented", REPAIRED)])
def test_a_restarted_frontend_knows_no_end_until_its_recovery_is_answered(callers, rules):
    player, ends = Player(replace(THREE_NODES, callers=callers), rules), []
    steps = ("1: f1 produces a0 at once", "2: f1 restarts and then recovers", *["2: goes on"] * 2)
    for step in steps:
        player.play(parse_step(step))
        ends.append(sum(player.frontend("f1").offsets.values()))
        player.play(parse_step("3: the consumer reads through f1"))
        assert not player.broken

    assert ends == [1, 0, 0, 1]


def test_a_stream_that_sends_nothing_leaves_a_head_without_copies():
    player = Player(THREE_NODES, TODAY)
    player.play(parse_step("1: f2 opens a stream for key 0"))

    assert len(player.situation().heads) == 1
    assert not player.disks
    player.finish()
    assert not player.broken


@pytest.mark.slow
def test_aged_runs_have_a_history_of_steps_that_the_shrinker_accepts(monkeypatch):
    monkeypatch.setattr(drawing, "draw_theme", lambda *_: Theme.AGED_CLUSTER)
    lines = []

    class Checked(Player):
        def play(self, step, is_hit=None):
            lines.append(step.line)
            assert not step.line or is_offered(step.line, self.situation())
            super().play(step, is_hit)

    for seed in range(8):
        drawing.Drawer(Dice(seed), Checked(Script(brokers=4, replicas=3), REPAIRED)).play()

    for words in ("the brokers are b1 at once", "splits", "merges", "drops", "stops", "heals"):
        assert any(words in line for line in lines), words
    assert ("b1 stops at once", "b2 stops at once") in pairwise(lines)


def test_a_saved_audit_matches_one_with_more_steps_only_if_it_fails_alike():
    saved = "the audit: f1 heals: r0.s0 moves / f1 produces x0: it fails"

    assert is_same_audit(saved, saved.replace(" / ", " / consumer 2 reads: r0 gives a0 / "))
    assert not is_same_audit(saved, "the audit: f1 heals: r0.s0 moves")
    assert not is_same_audit(saved, "the audit finds nothing")
