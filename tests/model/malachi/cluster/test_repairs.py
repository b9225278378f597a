"""The repaired protocol: each repair does what its rule says, and none can be left out.

In the scripts, f1 is a frontend, b1 a broker, `r0.s0` a segment of the range r0, and p0 a record. A
*head* is an active segment, and an *edge* the end of a sealed one. `Played.last` is the result of
the last step, and `history.holes` names the known bugs that a run has triggered.

To *roll* is to fence and seal the head. A frontend's *view* is its cached metadata, and its
*counter* the next offset that it expects. A *vnode* is a shard of the control plane. "Is asked"
queries a frontend.
"""

import re
from dataclasses import replace

import pytest

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.check.selected_scopes import scopes_named, with_repairs
from malachi_model.checker.invariants.known_counterexamples import Tolerance
from malachi_model.checker.model.malachi.cluster.known_bugs import OPENINGS
from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.scopes.naming import (
    rules_of,
    scope_entries,
    settings_named,
)
from malachi_model.checker.model.scopes.defect_harms import HARMS
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.rules.repairs import rules_with, with_dependencies
from malachi_model.checker.rules.rules import RAFT, with_changes
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.reference import commanding, frontend, repairs
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.variants import add_repairs
from malachi_model.reference.vnodes import merged
from malachi_model.spec.clauses import clause_of, page
from malachi_model.spec.commands import (
    WHILE_ACTIVE,
    ReplaceSegmentReplicas,
    SealSegment,
    SetSegmentReplicas,
)
from malachi_model.spec.replies import Appended, Eof, Ok, Records, Refusal
from malachi_model.spec.vocabulary import RangeId, Record

NO_EXCUSES = Tolerance(tuple((each.name, ()) for each in PROTOCOL_BUGS))
"""Records which known bugs a run triggers, but excuses no violation."""
SHOWN_IN = {
    "fetch-topic": "empty",
    "no-replay": "operated:kinds=commit+topic+refresh",
    "keep-topics": "operated:kinds=commit+topic+refresh",
    "open-at-edge": "lagging:kinds=produce+stop+failover+refresh",
    "pass-closed": "rolled",
    "read-horizon": "lagging:kinds=produce+stop+read",
    "steady-horizon": "rolled",
    "known-ends": "split",
    "any-replica": "replicated:kinds=roll+stop",
    "keep-edge": "expired",
    "new-range-ids": "operated",
    "commit-upward": "operated:kinds=commit",
    "fixed-head": "lagging:kinds=produce+move+stop",
    "listed-replicas": "lagging:kinds=produce+move+read",
    "expected-replicas": "single",
    "fence-primary": "lagging:kinds=failover+restart",
    "enough-fences": "pair",
    "keep-latch": "expired",
    "orphan-sweep": "expired:kinds=produce+roll+expire",
    "write-back": "lagging:kinds=produce+roll+stop",
    "confirm-end": "lagging:kinds=produce+stop",
    "topic-versions": "operated:kinds=commit+topic",
    "numbered-removals": "orders:kinds=move",
    "wipe-first": "orders:kinds=produce+topic",
}
"""For each repair, a start and kinds of acts with which a search finds harm if it is left out."""
NO_SPARE = {"any-replica", "confirm-end"}
"""The audit heals these bugs away if a broker is spare."""


def strictly(name, rules=None, invariants=(), **settings):
    """Search a named script with no known bug excused, optionally for some invariants only."""
    scope_settings = settings_named(name)
    model = scripted_model(
        name,
        replace(scope_settings.script, **settings),
        scope_settings.faults,
        rules or rules_of(name),
        NO_EXCUSES,
    )
    return search(judged_by(model, invariants) if invariants else model)


@pytest.mark.slow_except("enough-fences")
@pytest.mark.long_except(every=8)
@pytest.mark.parametrize("repair", [each for each in REPAIRS if each != "full-sets"])
def test_without_one_repair_the_open_search_finds_its_bug_again(repair):
    """A client is harmed, and the run has triggered a bug that lists the missing repair.

    The open search never tells a frontend of too few brokers, so the machine shows `full-sets`.
    """
    start, _, kinds = SHOWN_IN[repair].partition(":")

    name = f"open-{start}-repaired:{kinds and f'{kinds},'}without={repair}"

    report = strictly(name, invariants=HARMS, **({"brokers": 3} if repair in NO_SPARE else {}))

    opened = report.trace.moves[-1].parts["history"].holes
    assert [each for each in PROTOCOL_BUGS if each.name in opened and repair in each.repairs]


@pytest.mark.slow
@pytest.mark.long_except(every=2)
@pytest.mark.parametrize("start", ["rolled", "split"])
def test_fetching_the_topic_only_after_a_refusal_is_not_enough(start):
    """[REP-1] A cheaper repair, which updates the view only after a refused
    command, still harms clients.
    """

    def on_refusal(fetch, newest, held, command, reply):
        bring = fetch if isinstance(reply, Refusal) else RAFT.bring
        return bring(newest, held, command, reply)

    name = f"open-{start}-repaired:faults=0"

    cheaper = with_changes(add_repairs(RAFT), {"bring": on_refusal})
    unwatched = replace(cheaper, repairs=cheaper.repairs - {"fetch-topic"})  # only harm counts

    assert strictly(name, unwatched, HARMS).trace is not None


@pytest.mark.long
def test_every_script_passes_with_the_repairs_that_do_not_refuse_it(capsys, golden):
    """A script may do on purpose what one repair forbids, and names that repair as `refused_by`.

    `check` leaves only that repair out, and says so. With it, a request of the script fails.
    """
    scopes = with_repairs(tuple(REPAIRS), scopes_named([]), are_named=False)
    of_clusters = [scope for scope in scopes if not scope.machine]
    scripts = [each for each in of_clusters if not settings_named(each.name).script.acts]
    refused = {
        name: each["refused_by"] for name, each in scope_entries().items() if "refused_by" in each
    }

    assert len(scripts) > 60
    assert [each.name for each in scripts if strictly(each.name).verdict != "holds"] == []
    assert {
        parse_name(each.name).base: "".join(REPAIRS.keys() - parse_name(each.name).repairs)
        for each in scripts
        if "without" in each.name
    } == refused
    for name in refused:
        trace = search(scope_named(f"{name}-repaired").build()).trace
        assert trace.law.name == "no_request_fails_without_a_cause"
    golden("check", capsys.readouterr().err, *refused)


@pytest.mark.parametrize("command", ["seals u", "binds u to zones"])
def test_a_refresh_forgets_a_command_on_a_topic_that_the_view_lacked(command):
    """The command leaves f2's view unchanged, so it is not journaled, as in F77."""
    steps = f"1: f1 creates u at once; 2: f2 refreshes; 3: f2 {command}; 2: goes on; 4: f2 is asked"
    report = search(scope_named(f"run:messages=apart,steps={steps}").build())

    assert report.trace is None
    assert "stale-replay" in {bug for invariant in report.laws for bug in invariant.but_for}


def test_the_chapter_the_bugs_and_the_code_name_the_same_repairs():
    rows = re.findall(r"(?m)^\| `(.+?)` \| (\S+) \|.+?\|.+?\|(.*?)\|", page("repairs"))

    assert [
        (name, rule_id, tuple(re.findall("`(.+?)`", needs))) for name, rule_id, needs in rows
    ] == [(each.name, each.rule_id, each.needs) for each in REPAIRS.values()]
    assert all(clause_of(each.rule_id).sentence for each in REPAIRS.values())
    # What a closed bug has left to another one keeps the repair of the closed one.
    own = [each for _, each in OPENINGS if each.repair and not each.left_by]
    assert {(each.protocol_bug, each.repair) for each in own} == {
        (each.name, repair) for each in PROTOCOL_BUGS for repair in each.repairs
    }
    bugs = (*PROTOCOL_BUGS, BUGS["short-set"])
    assert {repair for each in bugs for repair in each.repairs} == REPAIRS.keys()


# Each rule, as a short run


class Played:
    """The end of a script under all repairs, which must break nothing."""

    def __init__(self, *acts, together=(), last=(), **settings):
        script = Script(first=acts, together=together, last=last, **settings)
        model = scripted_model("", script, 0, add_repairs(RAFT))
        assert search(model).trace is None
        self.variables, self.said = dict(model.initial), []
        while ways := [way for step in model.steps for way in step.rule(*self.variables.values())]:
            self.said.append(ways[0].label)
            self.variables = dict(zip(self.variables, ways[0].values, strict=True))
        self.last = self.said[-1].partition(": ")[2]

    def listed(self, who="control"):
        """Each segment of a view: range, sequence, start, length and replicas."""
        view = self.variables[who] if who == "control" else self.variables[who].view
        return [
            (each.range_id.seq, each.seq, one.start_offset, one.length, " ".join(one.replica_set))
            for each, one in sorted(merged(view).segments.items())
        ]


WRITTEN = ("f1 produces p0", "f2 refreshes")
THREE = {"brokers": 3, "replicas": 3}


def test_a_reply_updates_the_view_of_its_own_topic_only():
    """[REP-1] f1 never refreshes.

    The replies to its commands bring all of t, and nothing of f2's topic u.
    """
    run = Played("f2 creates u", "f2 produces a0", "f1 rolls", "f1 produces b0")

    assert run.listed("f1") == run.listed() == [(0, 0, 0, 1, "b1"), (0, 1, 1, None, "b1")]
    assert [*merged(run.variables["f1"].view).topics] == ["t"]


@pytest.mark.parametrize(
    ("lists", "replicas"),
    [
        (["b4"], "b4 b1 b2"),
        (["b3 b4 b4"], "b3 b4 b1"),
        (["b2 b3 b4", "b4"], "b4 b2 b3"),
        (["b3", "nobody in vain"], "b3 b1 b2"),
        (["b3", "b1 b2 b3 b4"], "b1 b2 b3"),
        (["b2 b3 b4"], "b2 b3 b4"),
    ],
)
def test_a_short_list_is_filled_with_the_brokers_last_seen_and_those_rank_last(lists, replicas):
    """[REP-25] Otherwise b1 ranks first, then b2, and so on."""
    news = (f"f1 hears that the brokers are {each}" for each in lists)

    run = Played(*news, "f1 produces a0", brokers=4, replicas=3)

    assert run.listed() == [(0, 0, 0, None, replicas)]


def test_a_refresh_keeps_a_newer_topic_and_replays_nothing():
    """[REP-2] A refresh that races with a produce keeps the new segment.

    A refresh after f2's later binding does not bring back f1's own.
    """
    # The audit writes x0 and x_ itself, and then reads everything.
    overtaken = Played(
        together=(("f1 refreshes",), ("f1 produces a0 at once",)), last=("the audit",)
    )
    rebound = Played("f1 binds t to anywhere", "f2 binds t to zones", "f1 refreshes", "f1 is asked")

    assert overtaken.last == "r0 gives a0 x0 x_"
    assert "policy of t: zones" in rebound.last


def test_a_command_that_undoes_another_outlasts_an_older_read():
    """[REP-2] f1 binds a policy, and f2 removes it during its own refresh.

    f2 then reports no policy.
    """
    script = settings_named("client-unjournaled").script

    run = Played(*script.first, together=script.together, last=script.last)

    assert run.last == "keys of t: 4"


def test_a_commit_for_a_range_that_the_view_lacked_outlasts_an_older_read():
    """[REP-1, REP-2] f1 splits r0. f2 commits 0.1 in the new r1, and 0.2 during a refresh.

    It reports 0.2.
    """
    script = settings_named("client-unknown-range").script

    run = Played(*script.first, together=script.together, last=script.last)

    assert "g in r1 of t: 0.2" in run.last


def test_a_commit_shows_in_a_view_that_was_read_during_a_migration():
    """[REP-1] f2 refreshes while t is migrating, and commits afterwards. It reports that commit."""
    script = settings_named("client-held-view").script

    assert "g in r0 of t: 0.1" in Played(*script.first, last=script.last).last


def test_a_topic_stays_when_its_new_vnode_is_silent():
    """[REP-3] t moves to a new vnode, which does not answer f1's refresh.

    f1 still knows the topic.
    """
    script = settings_named("client-new-vnode").script

    run = Played(*script.first, last=script.last, vnodes=script.vnodes)

    assert "keys of t: 4" in run.last


def test_a_segment_opens_at_the_edge_whatever_the_counter_says():
    """[REP-4] The failed q0 moves f2's counter to 2, but the failover seals at 1.

    Segment 1 starts at 1.
    """
    failed = "f2 produces q0, but it misses every follower"
    sealed = "f2 fails over from b1, but seal_segment gets no answer"

    run = Played(*WRITTEN, failed, sealed, "things settle", "f2 produces i0", **THREE)

    assert run.listed()[-1] == (0, 1, 1, None, "b1 b2 b3")


@pytest.mark.parametrize("waits", ["", " and waits"])
def test_a_refused_producer_goes_on_to_the_next_segment(waits):
    """[REP-5] f2 does not know of f1's roll, so i0 is refused.

    j0 then succeeds without a refresh.
    """
    run = Played(*WRITTEN, "f1 rolls", f"f2 produces i0{waits}", f"f2 produces j0{waits}")

    assert run.said[-2].endswith("fails with sealed")
    assert run.last == "f2 acknowledges j0"


@pytest.mark.parametrize("learns", [(), ("f1 refreshes",), ("f1 restarts",)])
def test_a_record_without_a_majority_is_not_served(learns):
    """[REP-6] Only the primary has q0.

    The consumer does not get it, even after f1 asks for the end again.
    """
    failed = "f1 produces q0, but it misses every follower"

    run = Played(*WRITTEN, failed, *learns, "the consumer reads through f1", **THREE)

    assert run.last == "r0 gives p0"


def test_a_recovery_takes_only_an_end_that_no_silent_replica_can_change():
    """[REP-6] Given the ends of the replicas that answered, the result is the end that a majority
    has. It is None if a silent replica could change that, or if the primary b1 is silent.
    """
    segment = next(iter(merged(Played(*WRITTEN, **THREE).variables["control"]).segments.values()))

    assert repairs.durable_end(segment, {"b1": 5, "b2": 4, "b3": 2}) == 4
    assert repairs.durable_end(segment, {"b1": 5, "b2": 5}) == 5
    assert repairs.durable_end(segment, {"b1": 5, "b2": 4}) is None
    assert repairs.durable_end(replace(segment, replica_set=()), {"b1": 5}) is None
    assert repairs.durable_end(segment, {"b2": 4, "b3": 4}) is None


def test_a_late_seal_hides_no_record():
    """[REP-7] f2's split seals the old s0 again, while a refresh tells it of q0 in s1.

    q0 stays readable.
    """
    script = settings_named("client-late-seal-no-head").script

    assert (
        Played(*script.first, together=script.together, last=script.last).last == "r0 gives p0 q0"
    )


def test_an_ancestor_is_read_to_its_edge_before_any_recovery():
    """[REP-8] f2 learns of the split, but asks no primary for an end.

    It still serves the parent's q0.
    """
    unseen = "f1 produces q0", "f1 splits r0", "f2 refreshes its view"

    run = Played(*WRITTEN, *unseen, "the consumer reads through f2")

    assert run.last == "r1 gives p0 q0; r2 gives nothing"


def test_a_short_copy_is_passed_and_a_missing_record_is_an_error():
    """[REP-9] The primary's copy is damaged.

    A follower serves p0, and without followers the read fails.
    """
    damaged = *WRITTEN, "f1 rolls", "the copies at b1 are damaged", "the consumer reads through f1"

    assert Played(*damaged, **THREE).last == "r0 gives p0"
    assert Played(*damaged).last == "r0 gives nothing, then sealed_segment_unreadable"


@pytest.mark.parametrize("nothing", [Eof(), Records(())])
def test_a_primary_that_returns_nothing_below_the_durable_mark_fails_the_page(nothing):
    """[REP-9] An empty page would tell the consumer that it has caught up."""
    rules, tell = rules_with(frozenset(REPAIRS)), commanding.in_memory
    front, _ = rules.create_topic(frontend.open(brokers=["b1"]), "t", 1, tell)
    front, _ = rules.produce(front, "t", (Record(None, b"a"),), lambda _: Appended(0), tell)

    page = rules.read_consume(front, RangeId("t", 0), "start", 5, lambda *_: nothing)

    assert page == repairs.SHORT_COPY


def test_a_range_that_has_expired_keeps_its_edge_and_its_ids():
    """[REP-10] The expired s0 stays listed as empty at offset 1, so the next
    segment is s1 from offset 1.
    """
    expired = "f1 rolls", "f1 expires what is more than 0 records"

    run = Played("f1 produces p0", *expired, "f2 produces i0", "f2 produces j0")

    assert run.listed() == [(0, 0, 1, 0, "b1"), (0, 1, 1, None, "b1")]


def test_a_topic_that_is_created_again_gets_new_range_ids():
    """[REP-11] The deleted topic had the ranges 0 to 2, so the new one begins with range 3."""
    run = Played("f1 splits r0", "f1 deletes t and creates it again", "f1 produces a0")

    assert run.listed() == [(3, 0, 0, None, "b1")]


def test_a_commit_that_would_move_a_group_back_is_refused():
    """[REP-12]"""
    run = Played("f1 commits r0 at 0.2 for g", "f2 commits r0 at 0.1 for g in vain", "f2 is asked")

    assert "g in r0 of t: 0.2" in run.last


def test_a_head_keeps_its_replicas_in_the_log_and_in_the_cache():
    """[REP-13, REP-14] Moving the active segment is refused.

    The control plane and f1 both keep b1.
    """
    run = Played(*WRITTEN, "f1 tries to move r0.s0 to b2", "f1 produces q0", brokers=2)

    assert run.listed() == [(0, 0, 0, None, "b1")]
    assert [each.replica_set for each in run.variables["f1"].heads.values()] == [("b1",)]


def test_a_head_does_not_follow_the_move_of_its_sealed_segment():
    """[REP-14] f2 still takes s0 for active after f1 has sealed it and moved it off b1.

    A reply then shows f2 the new replicas. If it sent b0 to them, the unfenced b2 would acknowledge
    it above the edge.
    """
    moved = "f1 rolls", "f1 produces a0", "f1 replaces b1 by b4 in r0.s0"
    heard = "f2 tries to move r0.s1 to b1 b2 b4"
    first = ("f1 produces p0", "f2 refreshes", "f2 produces q0", *moved, heard, "f2 produces b0")

    report = search(
        scripted_model("it", Script(first, brokers=4, replicas=3), 0, add_repairs(RAFT))
    )

    assert report.verdict == "holds"


def test_a_late_move_is_refused_even_if_the_replica_has_moved_back():
    """[REP-15] A move from b1 to b2 is delayed while the segment goes to b2 and back.

    The replicas match again, but the count of moves does not.
    """
    late = "f1 replaces b1 by b2 in r0.s0, but set_segment_replicas is late"
    moves = late, "f1 replaces b1 by b2 in r0.s0", "f1 replaces b2 by b1 in r0.s0"

    run = Played("f1 produces p0", "f1 rolls", *moves, brokers=2)

    assert run.said[-1] == "a late set_segment_replicas is refused"
    assert run.listed() == [(0, 0, 0, 1, "b1")]


def test_a_late_move_of_a_head_is_refused_after_its_seal():
    """[REP-13, REP-15] A move that was meant for the active segment arrives after the roll."""
    late = "f1 tries to move r0.s0 to b1 b3, but set_segment_replicas is late"

    run = Played("f1 produces p0", late, "f1 rolls", brokers=3, replicas=2)

    assert run.said[-1] == "a late set_segment_replicas is refused"
    assert run.listed() == [(0, 0, 0, 1, "b1 b2")]


@pytest.mark.parametrize(
    ("is_sealed", "moves", "is_taken"),
    [(False, WHILE_ACTIVE, True), (False, 1, False), (True, WHILE_ACTIVE, False), (True, 0, True)],
)
def test_a_move_is_taken_only_for_the_segment_that_its_sender_saw(is_sealed, moves, is_taken):
    """[REP-15]"""
    # The command moves the segment to b2, if it is still on b1 and its count of moves is `moves`.
    view = Played("f1 produces p0", *["f1 rolls"][:is_sealed]).variables["control"]
    (segment,) = merged(view).segments
    command = ReplaceSegmentReplicas(segment, ("b2",), ("b1",), moves)

    assert (repairs.replace_only_the_expected(RAFT.command, view, command)[1] == Ok()) is is_taken


@pytest.mark.parametrize(
    ("acts", "seals", "moves"),
    [((), False, WHILE_ACTIVE), ((), True, 0), (("f1 rolls",), False, 0)],
)
def test_a_move_is_meant_for_the_active_segment_unless_its_plan_seals_it(acts, seals, moves):
    """[REP-15] A move names the count of moves that it expects: `WHILE_ACTIVE`, or 0 once sealed.

    With `seals`, a seal (one record, 52 bytes, time 0) comes first in the same plan.
    """
    # The lambda stands in for the original rule, and returns the commands that it would send.
    front = Played("f1 produces p0", *acts).variables["f1"]
    (segment,) = merged(front.view).segments
    plan = *[SealSegment(segment, 1, 52, 0)][:seals], SetSegmentReplicas(segment, ("b2",))

    sent = repairs.heal_naming_the_old_set(lambda _, commands, __: commands, front, plan, None)

    assert sent[-1] == ReplaceSegmentReplicas(segment, ("b2",), ("b1",), moves)


@pytest.mark.parametrize("deletes", ["f1 deletes t", "f1 deletes t and creates it again"])
def test_a_frontend_may_tell_of_expired_records_until_it_hears_that_the_topic_is_deleted(deletes):
    """Frontend f2 expires p0, and does not hear that f1 deletes the topic.

    Reporting the skip is no violation.
    """
    expired = "f1 produces p0", "f1 rolls", "f2 expires what is more than 0 records"

    run = Played(*expired, deletes, "the consumer reads through f2")

    assert run.last == "r0 gives nothing, skips 1 of r0"


def test_a_failed_fence_excuses_produces_if_an_earlier_one_has_closed_the_segment():
    """[PRD-29] Two rolls race with two produces. One fence closes the segment, and the other fails.

    f1 then stops waiting for a seal, so a refused produce is no violation.
    """
    again = "f1 rolls, but the fence fails", "f1 produces b0"
    script = Script(("f1 produces p0",), (("f1 produces a0",), ("f1 rolls",), again))

    assert search(scripted_model("", script, 0, add_repairs(RAFT))).verdict == "holds"


def test_a_head_with_a_fenced_follower_is_sealed():
    """[REP-16] A failover fences only b2, and gives up.

    The coordinator's next check seals the segment.
    """
    # `[0][3]` is the first segment's length, which is None until it is sealed.
    broken_off = "f1 fails over from b1, but the fence does not reach b3"

    assert Played(*WRITTEN, "f1 looks for orphaned fences", **THREE).listed()[0][3] is None
    assert Played(*WRITTEN, broken_off, "f1 looks for orphaned fences", **THREE).listed()[0][3] == 1


@pytest.mark.parametrize("dead", ["b1", "b2"])
def test_one_of_two_replicas_is_enough_for_a_failover_and_one_of_three_is_not(dead):
    """[REP-17]"""
    # Only a segment that the failover has sealed has a length (item 3).
    pair = Played(*WRITTEN, f"{dead} stops", "f1 fails over", brokers=2, replicas=2)
    triple = Played(*WRITTEN, f"{dead} stops", "b3 stops", "f1 fails over", **THREE)

    assert (pair.listed()[0][3], triple.listed()[0][3]) == (1, None)


def test_a_deleted_copy_refuses_a_batch():
    """[REP-18] f2 still writes to s0 after it has expired.

    The store has kept the fence, and refuses.
    """
    run = Played(*WRITTEN, "f1 rolls", "f1 expires what is more than 0 records", "f2 produces i0")

    assert run.last == "i0 fails with sealed"


def test_copies_that_nobody_lists_are_deleted_and_no_others():
    """[REP-19] The deletion of s0 gets no answer, so its copy stays.

    The next sweep removes it, and keeps q0.
    """
    unanswered = "f1 expires what is more than 0 records, but delete_segment gets no answer"

    run = Played(
        *WRITTEN, "f1 rolls", "f1 produces q0", unanswered, "f1 finds what is older than 9"
    )

    held = [
        each
        for one in run.variables["disks"].values()
        for log in one.values()
        for each in log.records
    ]
    assert [each.value for each in held] == [b"q0"]


@pytest.mark.slow
@pytest.mark.long_except(every=12)
@pytest.mark.parametrize("repair", REPAIRS)
def test_a_repair_can_be_adopted_alone_with_what_it_needs(repair):
    """Three small searches find no new harm.

    `python -m bench.cross_checks.adoption` tries all scopes.
    """
    names = "+".join(with_dependencies([repair]))

    for scope in ("open-single:", "open-expired:acts=2,", "open-pair:acts=2,"):
        assert search(scope_named(f"{scope}repairs={names}").build()).verdict == "holds"
