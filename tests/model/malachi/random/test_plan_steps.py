"""Random runs with the repairs up to a step of the plan.

The *plan* is the order in which to adopt the repairs. An *alarm* is a violation that no known bug
excuses. In a run, "2: goes on" delivers the next message of act 2.

`played` returns the player and the alarms. To *roll* is to fence and seal the active segment. A
frontend's *journal* has its recent commands, oldest first.
"""

import pytest

from malachi_model.checker.bugs.plan import PLAN
from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.invariants.in_force import exemptions
from malachi_model.checker.model.malachi.cluster.search.ordered import parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.fixes.fix_check import script_named
from malachi_model.checker.model.malachi.guarantees.violations import Violation
from malachi_model.checker.model.malachi.random.rule_invariants import TracedPlayer
from malachi_model.checker.model.parallel.campaign import ClusterSampler
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.rules.rules import with_changes
from malachi_model.checker.rules.todays_rules import todays_rules_with
from malachi_model.reference import calling, producing, rolling
from malachi_model.reference.frontend import keep_view
from malachi_model.reference.releases import OLDEST
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.today_table import ADOPTED
from malachi_model.spec.commands import SealSegment
from malachi_model.spec.values import replace

EACH_STEP = [pytest.param(list(PLAN)[: it.number], id=it.name) for it in PLAN.values()]
REFUSED_SPLIT = "1: f2 produces a0 at once; 2: f1 splits r0 at once"
EXPIRED_EDGE = "1: f1 produces a0 at once; 2: f1 rolls at once; 3: f1 drops r0.s0 at once"
FENCED_AGAIN = (
    "1: f1 produces a0 at once; 2: f2 rolls; 3: f1 rolls at once; 4: f1 drops r0.s0 at once;"
    " 2: goes on"
)
FENCED_AFTER_EXPIRY = (
    "1: f2 produces a0 at once; 2: f2 rolls; 3: f1 refreshes at once; 4: f1 rolls at once;"
    " 5: f1 drops r0.s0 at once; 6: f2 fences at once; 2: goes on; 2: goes on"
)
UNRECOVERED_READ = (
    "1: f2 produces a0 at once; 2: b1 stops; 3: f1 refreshes at once;"
    " 4: r0 is read at 0 in a page of 3 through f1"
)
REMOVED_TWICE = (
    "1: f2 produces a0 b0 and waits; 2: f2 rolls at once; 3: f1 deletes r0.s0;"
    " 4: f1 produces c0 and waits; 5: f2 looks for orphaned fences at once;"
    " 6: f2 expires what is more than 1 record at once"
)
SWEPT_EMPTY = (
    "1: f1 produces a0 at once, but the batch is lost; 2: f1 rolls at once;"
    " 3: f1 expires what is older than 99 at once"
)
LOSS = Violation("no_acknowledged_record_is_lost", "t", b"b0", "f2 deletes t and creates it again")
WIPED_NAMESAKE = (
    "1: f2 produces a0 and waits; 2: f1 rolls at once; 3: f2 deletes t and creates it again;"
    " 4: f1 deletes t and creates it again at once; 5: f3 produces b0 and waits; 3: goes on"
)


def played(steps, repairs):
    """Return the player of a run that checks the rules' invariants too, and its alarms."""
    protocol = ClusterSampler(frozenset(with_dependencies(repairs)))
    player = protocol.new_player(0, Script(frontends=3, messages="apart"))
    for step in steps.split("; "):
        if not player.broken:
            player.play(parse_step(step))
    return player, protocol.new_violations(player)


@pytest.mark.parametrize("repairs", EACH_STEP)
def test_what_a_repair_is_meant_to_do_raises_no_alarm(repairs):
    """Repairs change how these four runs go.

    At no step of the plan may that count as a violation.
    """
    for steps in (REFUSED_SPLIT, EXPIRED_EDGE, FENCED_AGAIN, UNRECOVERED_READ):
        assert played(steps, repairs)[1] == set(), steps


def test_records_whose_removal_was_requested_cannot_expire_too_early():
    """An operator asks to delete r0.s0, and then retention runs. All six steps pass."""
    player, alarms = played(REMOVED_TWICE, ["no-replay"])

    assert (alarms, len(player.played)) == (set(), 6)


def test_the_sweep_that_malachi_has_may_delete_the_copy_of_an_empty_segment():
    """The only batch is lost, so the segment is sealed empty."""
    player, alarms = played(SWEPT_EMPTY, ADOPTED)

    assert alarms == set()
    assert not any(player.disks.values())


def test_keep_edge_does_not_excuse_deleting_the_copy_of_a_listed_record(monkeypatch):
    """The defect sends no deletion, and returns the frontend (`given[2]`) with "no longer listed".

    So the copy of a segment that the control plane still lists is deleted.
    """
    monkeypatch.setattr(calling, "expire_segment", lambda *given: (given[2], False))

    assert "no_copy_goes_that_the_control_plane_names" in played(EXPIRED_EDGE, ["keep-edge"])[1]


def test_fetch_topic_may_journal_a_refused_seal_that_record_fence_hides():
    """Frontend f1 seals and drops the segment while f2's fence is in flight, so f2's seal is
    refused. With `fetch-topic`, the refusal updates f2's view, so the seal rightly enters its
    journal.
    """
    player, alarms = played(FENCED_AFTER_EXPIRY, ["fetch-topic"])

    assert isinstance(player.frontend("f2").journal[-1], SealSegment)
    assert alarms == player.doubted == set()


def test_fetch_topic_does_not_excuse_a_reversed_journal(monkeypatch):
    """The defect puts each command at the front of the journal, instead of the end."""

    def newest_first(front, view, command):
        kept = keep_view(front, view, command)
        return front if kept is front else replace(kept, journal=(command, *front.journal))

    for module in (producing, rolling):
        monkeypatch.setattr(module, "keep_view", newest_first)

    assert played(EXPIRED_EDGE, ["fetch-topic"])[1] == {"the_journal_takes_what_changed_the_view"}


def test_a_follower_may_serve_what_a_sealed_segments_primary_lacks_but_only_once():
    """A roll seals at 3, which only b1 has. A late failover then makes b2, with 1, the primary."""
    script = script_named(
        "run:brokers=3,replicas=3,frontends=3,callers=v0.28.3,messages=apart,steps="
        "1: f1 produces a0 at once; 2: f2 fails over from b1; 2: goes on;"
        " 3: f1 produces b0 c0 at once; 4: f1 rolls at once; 2: goes on;"
        " 5: a new consumer reads in pages of 9 through f1 at once"
    )

    def serve_twice(serve, *given):
        answer = serve(*given)
        records = getattr(answer, "records", None)
        return answer if records is None else replace(answer, records=(records[0], *records))

    def violated(rules):
        player = TracedPlayer(script, rules, without=all_invariants()).play_script()
        assert player.situation().sealed[0][1].replica_set[0] == "b2"
        return {violation.invariant for violation in player.violations}

    between = "a_page_delivers_what_is_stored_between_its_cursors"
    assert between not in violated(todays_rules_with((), release=OLDEST))
    assert between in violated(
        with_changes(todays_rules_with((), release=OLDEST), {"serve": serve_twice})
    )


def test_nothing_is_exempt_with_all_repairs_or_with_none():
    assert exemptions(frozenset(REPAIRS)) == exemptions(frozenset()) == {}


@pytest.mark.parametrize("repairs", [[], ["wipe-first"], *EACH_STEP])
def test_a_wipe_that_hits_the_next_topic_s_segment_is_a_known_bug(repairs):
    """Frontend f2's order to wipe a deleted topic arrives after f3 has written b0 to the new topic
    t. If that loses b0, the bug late-wipe must be blamed.
    """
    player, alarms = played(WIPED_NAMESAKE, repairs)

    assert alarms == set()
    assert LOSS not in player.violations or "late-wipe" in player.excused[LOSS]


def test_new_range_ids_end_that_loss():
    """If a recreated topic gets new range ids, a late wipe of the old one
    cannot hit its segments.
    """
    assert LOSS in played(WIPED_NAMESAKE, ["fetch-topic"])[0].violations
    repaired, alarms = played(WIPED_NAMESAKE, ["new-range-ids"])
    assert not alarms
    assert LOSS not in repaired.violations
