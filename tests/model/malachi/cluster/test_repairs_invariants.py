"""Each repair has its own invariants, which catch a faulty version of it in a short script.

A defect wraps a rule: it gets the repaired rule first, and then that rule's arguments. A *monitor*
checks one invariant whenever the repairs that it names are in force.
"""

from dataclasses import replace
from typing import NamedTuple

import pytest

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.model.malachi.cluster.monitors import MONITORS
from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.defects.seeding import build_skipping
from malachi_model.checker.model.malachi.random.rule_invariants import TracedPlayer
from malachi_model.checker.model.malachi.scopes.naming import settings_named
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.rules.rules import RAFT, with_changes
from malachi_model.checker.search.chosen_invariants import (
    build_without_invariants,
    invariant_names_of,
    judged_by,
)
from malachi_model.checker.search.explore import search
from malachi_model.reference import vnodes
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.store import Log
from malachi_model.reference.today_table import ADOPTED
from malachi_model.reference.variants import add_repairs
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.laws import repairs as invariants
from malachi_model.spec.premises import clause_cited
from malachi_model.spec.replies import Eof, Records, Refusal
from testbed.simulation import simulator
from testbed.simulation.implementations import LocalMember
from testbed.simulation.schedule import Shape, schedule_of
from testbed.simulation.seeded_run import create_topics, open_frontends

OWNERS = {each.rule_id: each.name for each in REPAIRS.values()}
WRITTEN = ("f1 produces p0", "f2 refreshes")
THREE = {"brokers": 3, "replicas": 3}
LAGGING = (*WRITTEN, "f1 produces q0, but it misses every follower")
UNSEEN = ("f1 rolls", "f1 produces q0", "f1 splits r0")
REMADE = ("f1 deletes t", "t moves to a new vnode", "f1 creates t")
LATE_MOVE = "f1 replaces b1 by b2 in r0.s0, but set_segment_replicas is late"


class Slip(NamedTuple):
    """A wrong repair. The rules named in `undone` stay unrepaired, and `changes` wrap the rest."""

    invariant: object
    script: Script
    undone: str = ""
    changes: dict = {}  # noqa: RUF012 - never changed


def run(*first, **settings):
    """A script that takes these actions in order, by default with no final actions."""
    return Script(first, **{"last": (), **settings})


def listed(name):
    """The script of a named scope, without its optional faults."""
    return replace(settings_named(name).script, unreliable=())


def only_on_success(fetch, newest, held, command, reply):
    """A defect: the frontend does not fetch the topic after a refused command."""
    return held if isinstance(reply, Refusal) else fetch(newest, held, command, reply)


def one_too_high(adopt, front, range_id, *given):
    """A defect: the frontend's high-water mark is one too high."""
    front = adopt(front, range_id, *given)
    return replace(front, durable=front.durable.set(range_id, front.durable[range_id] + 1))


def one_eof_outvotes_the_errors(_repaired, front, *given):
    """Ask all replicas, and take one `eof` among errors for the end."""
    # The last argument of `read_consume` is the function that reads from a store.

    def in_turn(_broker, *asked):
        replies = [given[-1](each, *asked) for each in front.options.brokers]
        found = [each for each in replies if isinstance(each, Records)]
        return found[0] if found else Eof() if Eof() in replies else replies[0]

    return RAFT.read_consume(front, *given[:-1], in_turn)


def only_the_owner_remembers(decide, view, command):
    """A defect: creating a topic ignores what vnodes other than its owner remember of it."""
    if not isinstance(command, CreateTopic):
        return decide(view, command)
    owner = vnodes.route(view, command.topic)
    others = {each: vnodes.NOTHING for each in view.vnodes if each != owner}
    after, reply = decide(replace(view, vnodes=view.vnodes.update(others)), command)
    return replace(view, vnodes=view.vnodes.set(owner, after.vnodes[owner])), reply


def latch_without_the_start(remove, copy):
    """A defect: a deleted copy keeps its fence, but its start offset does not advance."""
    return copy and Log(copy.start, (), remove(copy).latch)


def seal_below_the_start(decide, view, command):
    """A defect: the control plane records a negative length."""
    return decide(view, replace(command, length=-1) if hasattr(command, "length") else command)


SLIPS = {
    "a segment ends before it starts": Slip(
        invariants.a_view_is_as_the_proof_of_pages_assumes,
        run("f1 produces p0", "f1 rolls", "the consumer reads through f1"),
        changes={"command": seal_below_the_start},
    ),
    "a roll does not wait for the tail": Slip(
        invariants.every_majority_has_a_copy_up_to_a_seal,
        run(*LAGGING, "f1 rolls", **THREE),
        "may_seal",
    ),
    "a doubt is not told": Slip(
        invariants.an_unconfirmed_end_is_not_hidden_behind_an_empty_page,
        run(
            *WRITTEN,
            "f1 produces q0",
            "b2 stops",
            "f2 refreshes",
            "the consumer reads through f2",
            brokers=2,
            replicas=2,
        ),
        changes={"is_in_doubt": lambda *_: False},
    ),
    "a version is not counted": Slip(
        invariants.each_command_of_an_operator_makes_a_new_version,
        run("f1 binds t to nothing"),
        changes={"count_version": lambda _, versions, *_given: versions},
    ),
    "a version is not compared": Slip(
        invariants.no_command_lands_on_a_later_version, listed("client-late-binding"), "is_outdated"
    ),
    "an order is always obeyed": Slip(
        invariants.no_order_deletes_the_copy_of_a_later_move,
        listed("client-late-removal"),
        "may_clear",
    ),
    "a copy forgets its move": Slip(
        invariants.a_new_replica_knows_its_move, listed("client-late-removal"), "with_move"
    ),
    "a name is free at once": Slip(
        invariants.no_old_head_takes_a_batch_once_its_name_is_used_again,
        replace(
            listed("client-late-wipe"),
            brokers=2,
            replicas=2,
            together=(("b2 stops", "f1 deletes t and creates it again"),),
        ),
        "is_name_free",
    ),
    "a short list is not filled": Slip(
        invariants.a_segment_is_opened_with_all_its_replicas,
        run("f1 hears that the brokers are b2 b3", "f1 produces p0", **THREE),
        "keep_sets_full",
    ),
    "a refusal brings nothing": Slip(
        invariants.a_reply_leaves_the_logs_copy_of_its_topic,
        run("f1 produces p0", "f2 produces q0"),
        changes={"bring": only_on_success},
    ),
    "a failed split drops the view": Slip(
        invariants.a_reply_leaves_the_logs_copy_of_its_topic,
        run("f1 splits r0", "f2 splits r0"),
        "split_range",
    ),
    "a refused seal drops the view": Slip(
        invariants.a_reply_leaves_the_logs_copy_of_its_topic,
        run(*WRITTEN, "t is held by its vnode", "f1 rolls"),
        "record_fence",
    ),
    "an older read wins": Slip(
        invariants.a_refresh_keeps_what_replies_brought_and_replays_nothing,
        run(together=(("f1 refreshes",), ("f1 produces a0 at once",))),
        "install",
    ),
    "a binding that changes no view is not journaled": Slip(
        invariants.a_topic_that_a_reply_brought_is_journaled,
        run("f1 binds t to zones", "f2 binds t to anywhere", "f1 binds t to zones"),
        "bind_topic_policy",
    ),
    "a commit that changes no view is not journaled": Slip(
        invariants.a_topic_that_a_reply_brought_is_journaled,
        run(*(f"f{at} commits r0 at 0.{at} for g" for at in (1, 2, 1))),
        "commit_offset",
    ),
    "a new vnode loses its topic": Slip(
        invariants.a_topic_outlives_a_silent_vnode, listed("client-new-vnode"), "put_cache"
    ),
    "a segment opens at the counter": Slip(
        invariants.a_segment_is_registered_at_the_listed_edge,
        run("f1 produces p0", "f1 rolls", "f2 refreshes its view", "f2 produces q0"),
        "produce_plan",
    ),
    "a refusal is forgotten": Slip(
        invariants.a_sealed_refusal_is_remembered,
        run(*WRITTEN, "f1 rolls", "f2 produces i0"),
        "forget_sealed",
    ),
    "a blocking produce forgets its refusal": Slip(
        invariants.a_sealed_refusal_is_remembered,
        run(*WRITTEN, "f1 rolls", "f2 produces i0 and waits"),
        "produce",
    ),
    "a plan ignores the refusal": Slip(
        invariants.a_refused_producer_tries_the_next_segment_first,
        run(*WRITTEN, "f1 rolls, but seal_segment is lost", "f2 produces i0", "f2 produces j0"),
        "produce_plan",
    ),
    "a history is read to the counter": Slip(
        invariants.no_record_is_served_at_or_above_the_horizon,
        run(*LAGGING, "the history is read through f1", **THREE),
        "stream_history",
    ),
    "a recovery believes the primary": Slip(
        invariants.a_recovery_takes_what_a_majority_holds,
        run(*LAGGING, "f2 recovers", **THREE),
        "recovered_end",
    ),
    "the mark is one too high": Slip(
        invariants.a_majority_holds_what_a_frontend_takes_for_durable,
        run("f1 produces p0", **THREE),
        changes={"adopt_offsets": one_too_high},
    ),
    "a late seal lowers the horizon": Slip(
        invariants.a_read_reaches_what_is_known_to_be_durable,
        listed("client-late-seal-no-head"),
        "read_consume",
    ),
    **{
        f"{call} ends an ancestor at the counter": Slip(
            invariants.an_ancestor_ends_at_its_listed_edge,
            run(*WRITTEN, *UNSEEN, "f2 refreshes its view", line),
            call,
        )
        for call, line in (
            ("read_consume", "the consumer reads through f2"),
            ("stream_history", "the history is read through f2"),
            ("read_history", "the whole history is read through f2"),
        )
    },
    "an unrecovered range is read by offset": Slip(
        invariants.every_kind_of_read_refuses_an_unrecovered_range,
        run("f1 produces p0", "b1 stops", "f2 refreshes", "each offset is read through f2"),
        "read",
    ),
    "only the primary is asked": Slip(
        invariants.a_sealed_record_is_read_from_any_replica_or_the_read_fails,
        run(*WRITTEN, "f1 rolls", "b1 stops", "the consumer reads through f1", **THREE),
        "read_consume",
    ),
    "one eof outvotes the errors": Slip(
        invariants.a_sealed_record_is_read_from_any_replica_or_the_read_fails,
        run(
            *("f1 produces p0, but it misses b3", "f1 rolls", "b1 stops", "b2 stops"),
            "the consumer reads through f1",
            **THREE,
        ),
        changes={"read_consume": one_eof_outvotes_the_errors},
    ),
    "the last segment goes with its edge": Slip(
        invariants.a_range_keeps_its_edge,
        run("f1 produces p0", "f1 rolls", "f1 drops r0.s0"),
        "command",
    ),
    "a deleted topic is forgotten": Slip(
        invariants.no_range_id_is_given_twice, run("f1 deletes t"), "command"
    ),
    "only the owner remembers": Slip(
        invariants.no_range_id_is_given_twice,
        run(*REMADE),
        changes={"command": only_the_owner_remembers},
    ),
    "a commit moves back": Slip(
        invariants.a_commit_that_would_move_its_group_back_is_refused,
        run("f1 commits r0 at 0.0 for g", "f2 commits r0 at start for g"),
        "command",
    ),
    "a head moves": Slip(
        invariants.an_active_segment_keeps_its_replicas,
        run("f1 produces p0", "f1 tries to move r0.s0 to b2", brokers=2),
        "command",
    ),
    "a head follows a lost move": Slip(
        invariants.a_cached_head_has_the_listed_replicas,
        run("f1 produces p0", "f1 moves r0.s0 to b2, but set_segment_replicas is lost", brokers=2),
        "apply_heal_reply",
    ),
    "a move names nothing": Slip(
        invariants.a_move_names_what_its_sender_saw,
        run("f1 produces p0", "f1 moves r0.s0 to b2", brokers=2),
        "apply_heal_reply",
    ),
    "a late move is taken": Slip(
        invariants.a_move_replaces_only_what_its_sender_saw,
        run("f1 produces p0", "f1 rolls", LATE_MOVE, "f1 replaces b1 by b3 in r0.s0", brokers=3),
        "command",
    ),
    "only all followers close a head": Slip(
        invariants.a_fenced_follower_closes_its_head,
        run(
            *("f1 produces p0", "f1 fails over from b1, but the fence does not reach b3"),
            "f1 looks for orphaned fences",
            **THREE,
        ),
        changes={"is_shut": lambda _, replicas, held: all(held[e].fenced for e in replicas[1:])},
    ),
    **{
        f"{rule} needs a majority": Slip(
            invariants.a_failover_goes_on_exactly_with_enough_fences,
            run("f1 produces p0", "b2 stops and f1 fails over", brokers=2, replicas=2),
            rule,
        )
        for rule in ("may_fence", "failover_candidates", "failover_plan")
    },
    "one fence of three is enough": Slip(
        invariants.a_failover_goes_on_exactly_with_enough_fences,
        run("f1 produces p0", "b2 stops", "b1 stops and f1 fails over", **THREE),
        changes={"may_fence": lambda *_: True},
    ),
    "a deleted copy is forgotten": Slip(
        invariants.a_deleted_copy_stays_fenced_at_its_end,
        run("f1 produces p0", "f1 deletes t"),
        "remove",
    ),
    "a deleted copy answers eof": Slip(
        invariants.a_deleted_copy_stays_fenced_at_its_end,
        run("f1 produces p0", "f1 deletes t"),
        changes={"remove": latch_without_the_start},
    ),
    "an orphan stays": Slip(
        invariants.a_sweep_deletes_exactly_the_copies_without_a_listed_record,
        run("f1 produces p0", "f1 rolls", "f1 deletes r0.s0", "f1 finds what is older than 9"),
        "orphans",
    ),
    "the sweep sees only the three newest segments": Slip(
        invariants.each_step_is_one_that_the_proof_allows,
        run(
            *(it for n in "pqrs" for it in (f"f1 produces {n}0", "f1 rolls")),
            "f1 finds what is older than 9",
        ),
        changes={"orphans": lambda _, __, stored: tuple(sorted(stored)[:-3])},
    ),
    "a seal lies below what is committed": Slip(
        invariants.each_step_is_one_that_the_proof_allows,
        run("f1 produces p0", "f1 rolls"),
        changes={"fence": lambda fence, log: (fence(log)[0], log.start, 0)},
    ),
    "a mark lies above what is committed": Slip(
        invariants.each_step_is_one_that_the_proof_allows,
        run("f1 produces p0"),
        changes={"adopt_offsets": one_too_high},
    ),
    "a consumer is served above the mark": Slip(
        invariants.each_step_is_one_that_the_proof_allows,
        run(*LAGGING, "the consumer reads through f1", **THREE),
        changes={"read_consume": lambda _, *given: RAFT.read_consume(*given)},
    ),
    "a head is swept": Slip(
        invariants.a_sweep_deletes_exactly_the_copies_without_a_listed_record,
        run("f1 produces p0", "f1 finds what is older than 9"),
        changes={"orphans": lambda _, __, stored: tuple(stored)},
    ),
}


def searched(slip):
    """Search the slip's script with the fewest repairs that put its invariant in force."""
    (monitor,) = (each for each in MONITORS if each.invariant is slip.invariant)
    own, rules = OWNERS[clause_cited(slip.invariant)], RAFT
    for name in with_dependencies(monitor.repairs):
        changes = REPAIRS[name].changes.items()
        rules = with_changes(rules, {k: v for k, v in changes if (name, k) != (own, slip.undone)})
    rules = replace(with_changes(rules, slip.changes), repairs=monitor.repairs)
    return search(judged_by(scripted_model("", slip.script, 0, rules), {slip.invariant.__name__}))


@pytest.mark.parametrize("slip", SLIPS.values(), ids=list(SLIPS))
def test_the_invariant_of_a_repair_holds_for_it_and_fails_for_a_faulty_version(slip):
    # `right` has no mistake. `met` counts the cases in which the invariant's precondition held.
    right = searched(Slip(slip.invariant, slip.script))

    assert searched(slip).trace.law.name == slip.invariant.__name__
    assert (right.verdict, right.laws[0].met > 0) == ("holds", True)


def test_each_repair_has_an_invariant_a_monitor_and_a_faulty_version():
    invariants = {*OF_REPAIRS.values()}

    assert {*map(clause_cited, invariants)} == OWNERS.keys()
    assert {each.invariant for each in MONITORS} == invariants
    assert {each.invariant for each in SLIPS.values()} == invariants


def test_no_bug_excuses_the_invariant_of_a_repair():
    assert not {name for each in PROTOCOL_BUGS for name in each.breaks} & OF_REPAIRS.keys()


def rule_ids_in(scope):
    """The repairs whose invariants are checked in the named scope."""
    names = invariant_names_of(scope_named(scope).build()) & OF_REPAIRS.keys()
    return {OWNERS[clause_cited(OF_REPAIRS[each])] for each in names}


@pytest.mark.parametrize("repair", REPAIRS)
def test_an_invariant_is_in_force_with_its_repair_and_what_that_needs(repair):
    """Adding a repair checks it and its prerequisites.

    Leaving it out unchecks all that depend on it.
    """
    names = with_dependencies([repair])

    assert rule_ids_in(f"open-single:repairs={'+'.join(names)}") == {*names}
    assert rule_ids_in(f"open-single-repaired:without={repair}") == {
        each for each in REPAIRS if repair not in with_dependencies([each])
    }


def test_the_documented_protocol_has_none_and_today_has_those_of_its_own_fixes():
    """Today's Malachi is checked for the repairs that it has adopted, including
    most of `read-horizon`.
    """
    assert rule_ids_in("open-single") == set()
    assert rule_ids_in("open-single:callers=today") == {*ADOPTED, "read-horizon"}


def test_an_invariant_of_a_repair_can_be_left_out_by_name():
    slip = SLIPS["a deleted copy answers eof"]
    rules = with_changes(add_repairs(RAFT), slip.changes)

    def build():
        return scripted_model("", slip.script, 0, rules)

    assert search(build()).trace.law.name == slip.invariant.__name__
    assert search(build_without_invariants(build, [slip.invariant.__name__])).verdict == "holds"


def test_a_simulation_does_not_blame_a_faulty_repair_on_a_known_bug(monkeypatch):
    """The faulty repair runs in a simulated cluster with one frontend and no random actions.

    Its violation names no known bug (`holes`).
    """
    slip = SLIPS["a deleted copy answers eof"]
    monkeypatch.setattr(
        simulator, "add_repairs", lambda *it: with_changes(add_repairs(*it), slip.changes)
    )
    shape = Shape(1, 0, faults=(), repairs=tuple(REPAIRS))
    cluster = simulator.Simulation(schedule_of("1", shape), [LocalMember(repairs=REPAIRS)])
    create_topics(cluster)
    open_frontends(cluster)

    cluster.run_lines(*slip.script.first)

    assert [(each.invariant, each.clause, each.holes) for each in cluster.run.harm] == [
        (slip.invariant.__name__, "REP-18", ())
    ]


def test_an_open_search_goes_on_to_the_harm_behind_a_skipped_invariant():
    """The defect deletes a copy together with its fence, which the repair's invariant catches
    first. With that skipped, the search finds the harm: the stale f2 writes to the expired segment.
    """
    slip = SLIPS["a deleted copy answers eof"]
    rules = replace(add_repairs(RAFT), remove=lambda _: None)
    script = Script(
        first=("f1 produces a0", "f2 refreshes", "f1 rolls"),
        acts=2,
        anytime=("expire", "produce"),
    )

    def build():
        return scripted_model("", script, 0, rules)

    assert search(build()).trace.law.name == slip.invariant.__name__
    harm = search(build_skipping(build, [slip.invariant.__name__])).trace.law.name
    assert harm == "a_producer_is_told_where_its_records_are"


@pytest.mark.parametrize("repairs", [(), tuple(REPAIRS)], ids=["documented", "repaired"])
def test_a_page_may_end_after_its_first_record(repairs):
    """[RDG-17] Only an empty page says that the range ends."""

    def one_record(read_consume, front, range_id, cursor, _most, read):
        return read_consume(front, range_id, cursor, 1, read)

    rules = with_changes(add_repairs(RAFT, repairs), {"read_consume": one_record})
    steps = ("1: f1 produces p0 q0 at once", "2: the consumer reads a page of 3 through f1")

    player = TracedPlayer(Script(messages="apart", steps=steps), rules).play_script()

    assert (player.violations, player.broken) == ({}, set())
