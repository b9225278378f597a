"""A wrong role fails the default test, and a role that only chooses otherwise passes.

A role is a kind of node in the target protocol, and a race is a scripted run, which has a `remark`
if it did not go as written. `first_failure` plays the named runs, or all default ones for None. A
head is a range's active segment.
"""

from dataclasses import replace
from typing import get_args

import pytest

from extensions.target.tests.support.roles import ROLES, first_failure, play, programs_of
from malachi_model.extensions.target.model.defects.catalogue import (
    TARGET_DEFECTS,
    target_defect_named,
)
from malachi_model.extensions.target.model.defects.seeding import without
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.roles import trials
from malachi_model.extensions.target.roles.default_runs import default_names, races_for
from malachi_model.extensions.target.roles.scenarios.races import RACES, name_of
from malachi_model.extensions.target.roles.under_test.serving import RoleServer
from malachi_model.reference.target import (
    coordinator,
    frontend,
    pacing,
    placement,
    store,
    topics,
    views,
    vnode,
)
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.placement import choose_brokers
from malachi_model.spec.commands import SealTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Created
from malachi_model.spec.vocabulary import Cursor, Page, Placement, RangeId

NOWHERE = RangeId("x", 9)
INVENTED_RESULTS = (
    Placement(NOWHERE, 5, 2),
    Page((), Cursor(7, -1)),
    Created((NOWHERE,)),
    m.Committed(Cursor(7, 7)),
    m.Ranges(()),
)
SAMPLE_RUNS = (
    "plain-requests",
    "two-seals",
    "stores-tick",
    "restart-during-a-handover",
    "offsets-around-100",
    "late-orders-of-earlier-moves",
)


@pytest.mark.long_except(every=5)
@pytest.mark.slow_except(every=10)
@pytest.mark.parametrize("defect", TARGET_DEFECTS, ids=lambda defect: defect.name)
def test_a_seeded_defect_fails_a_race_of_the_default_test(defect, tmp_path):
    programs = programs_of(defect.role, tmp_path, getattr(defect.roles, defect.role))
    name = name_of(defect.shown_in)

    assert name in default_names([defect.role])
    assert first_failure(programs, [name]) is not None


@pytest.mark.long
@pytest.mark.parametrize("role", ROLES)
def test_the_reference_passes_and_reaches_every_race(role, tmp_path):
    programs = programs_of(role, tmp_path)

    played = {name: play(programs, name) for name in {*races_for([role]), *default_names([role])}}

    assert [name for name, trial in played.items() if trial.failure or trial.remark] == []


# Correct roles that make other choices.


def backwards(role):
    """A role that sends each message twice, and in reverse order where that is allowed."""

    def step(node, event):
        after, sends = getattr(Roles(), role)(node, event)
        # The producers that wait for a new segment have to be answered oldest first (TGT-55).
        return after, (sends if may_open_a_segment(event) else sends[::-1]) * 2

    return step


def may_open_a_segment(event):
    """Whether the event is a store's answer to a probe, which can make a vnode open a segment."""
    return isinstance(event, Delivery) and isinstance(event.message, m.Present)


def sparing_store(node, event):
    """Serves one record at a time."""
    if isinstance(event, Delivery) and isinstance(event.message, m.Read):
        event = replace(event, message=replace(event.message, max_records=1))
    return store.step(node, event)


def having(role, module, **functions):
    """Return the reference's step with other functions in one module."""

    def step(node, event):
        with pytest.MonkeyPatch.context() as patch:
            for name, function in functions.items():
                patch.setattr(module, name, function)
            return getattr(Roles(), role)(node, event)

    return step


def with_new_heads(change):
    """Return a vnode that chooses other brokers for each new head."""
    return having("vnode", topics, choose_brokers=change)


def store_that_reminds_with_records(node, event):
    """A store that resends all unconfirmed records to its followers at each tick."""
    if not isinstance(event, Tick):
        return store.step(node, event)
    sends = ()
    for key, lead in node.leads.items():
        fed, tails = store.feed_followers(lead.segment, node.copies[key], replace(lead, sent=Map()))
        node, sends = replace(node, leads=node.leads.set(key, fed)), sends + tails
    return node, sends


def store_that_replicates_each_batch_at_once(node, event):
    """A store that resends all unconfirmed records with each new batch."""
    asked = getattr(event, "message", None)
    if isinstance(asked, m.Append) and (lead := node.leads.get(asked.segment.id)):
        node = replace(node, leads=node.leads.set(asked.segment.id, replace(lead, sent=Map())))
    return store.step(node, event)


def vnode_that_counts_proposals_downward(node, event):
    """A vnode whose proposal numbers are unique, but decrease."""
    after, sends = vnode.step(node, event)
    if after.next_proposal > node.next_proposal:
        after = replace(after, next_proposal=node.next_proposal - 1_000)
    return after, sends


def coordinator_that_skips_ticks(node, event):
    """A coordinator that ignores every fifth tick."""
    is_skipped = isinstance(event, Tick) and event.now // 10 % 5 == 0
    return (node, ()) if is_skipped else coordinator.step(node, event)


@with_new_heads
def otherwise_ranking_vnode(settings, policy, segment_id, *suspicion):
    """Choose replicas with another ranking of the brokers than the reference uses."""
    return choose_brokers(settings, policy, segment_id._replace(seq=segment_id.seq + 7), *suspicion)


def eager_vnode(node, event):
    """Repeats what a tick sends with each answer to a frontend."""
    after, sends = vnode.step(node, event)
    if any(isinstance(message, m.Decided | m.Moved) for _, message in sends):
        sends += vnode.step(after, Tick(0))[1]
    return after, sends


def forgetful_frontend(node, event):
    """Keeps no view for later produces, and so asks the vnode more often."""
    after, sends = frontend.step(node, event)
    return replace(after, views=Map()), sends


def eager_coordinator(node, event):
    """Repeats its fences with each inventory."""
    after, sends = coordinator.step(node, event)
    if isinstance(getattr(event, "message", None), m.Inventory):
        heads = [each.segment for each in after.closings.values()]
        sends += tuple(m.Send(disk.broker, m.Fence(it)) for it in heads for disk in it.replicas)
    return after, sends


CORRECT = {
    **{f"backwards-{role}": (role, backwards(role)) for role in ROLES},
    "sparing-store": ("store", sparing_store),
    "reminding-store": ("store", store_that_reminds_with_records),
    "counting-vnode": ("vnode", vnode_that_counts_proposals_downward),
    "verbose-vnode": ("vnode", having("vnode", views, brief=lambda topic, _wanted=None: topic)),
    "unpaced-coordinator": (
        "coordinator",
        having("coordinator", pacing, pace=lambda *given: (Map(), list(given[-1]))),
    ),
    "ranking-coordinator": (
        "coordinator",
        having("coordinator", placement, ranking=lambda _, brokers: sorted(brokers)),
    ),
    "skipping-coordinator": ("coordinator", coordinator_that_skips_ticks),
    "eager-vnode": ("vnode", eager_vnode),
    "ranking-vnode": ("vnode", otherwise_ranking_vnode),
    "forgetful-frontend": ("frontend", forgetful_frontend),
    "eager-coordinator": ("coordinator", eager_coordinator),
}


@pytest.mark.parametrize(
    "names",
    [
        pytest.param(SAMPLE_RUNS, id="few", marks=pytest.mark.slow),
        pytest.param(None, id="many", marks=pytest.mark.long),
    ],
)
@pytest.mark.parametrize("variant", CORRECT)
def test_a_role_that_makes_other_free_choices_passes(variant, names, tmp_path):
    role, step = CORRECT[variant]

    failure = first_failure(programs_of(role, tmp_path, step), names)

    assert failure is None, "\n".join(failure.lines())


# Mistakes that the seeded defects do not have.


def test_a_store_that_sends_all_unconfirmed_records_with_each_batch_is_too_costly(tmp_path):
    programs = programs_of("store", tmp_path, store_that_replicates_each_batch_at_once)

    assert "no_record_is_replicated_over_and_over" in first_failure(programs, SAMPLE_RUNS).rule


@pytest.mark.slow
def test_a_vnode_that_lets_the_newest_producers_go_first_breaks_the_rule_of_turns(tmp_path):
    """When a segment opens, this vnode inverts which of the waiting producers have to yield."""

    def newest_first(node, event):
        after, sends = vnode.step(node, event)
        if may_open_a_segment(event) and any(getattr(it, "must_yield", False) for _, it in sends):
            sends = tuple(m.Send(to, replace(it, must_yield=not it.must_yield)) for to, it in sends)
        return after, sends

    failure = first_failure(programs_of("vnode", tmp_path, newest_first), ["crowd"])

    assert "TGT-67" in failure.rule


def test_a_vnode_that_ignores_suspicion_breaks_the_rule_of_placement(tmp_path):
    """This vnode always picks the same three brokers, even if one is suspected to be down."""
    step = with_new_heads(lambda *_: ("b1", "b2", "b3"))

    failure = first_failure(programs_of("vnode", tmp_path, step), ["suspected-broker"])

    assert failure.rule == "TGT-23"
    assert "is not suspected" in failure.harm


def test_a_vnode_that_places_each_head_by_the_default_policy_is_noticed(tmp_path):
    def heedless(node, event):
        return vnode.step(replace(node, settings=replace(node.settings, policies=Map())), event)

    failure = first_failure(programs_of("vnode", tmp_path, heedless), ["heads-under-each-policy"])

    assert "TGT-23" in failure.rule


def test_a_vnode_that_decides_a_command_beside_a_retired_head_is_noticed(tmp_path):
    # The mistake: it seals a topic while a retired range still has an active segment.
    def hasty(node, event):
        asked = getattr(event, "message", None)
        if isinstance(asked, m.Operate) and isinstance(asked.command, SealTopic):
            entry = node.entries[asked.command.topic]
            if asked.request.client not in entry.decided and entry.topic.retired_head():
                topic, _ = topics.apply(entry.topic, asked.command)
                entries = node.entries.set(topic.name, replace(entry, topic=topic))
                view = m.Send(event.sender, m.View(asked.request, topic))
                return replace(node, entries=entries), (view,)
        return vnode.step(node, event)

    failure = first_failure(programs_of("vnode", tmp_path, hasty), ["unfinished-split"])

    assert failure.rule == "TGT-28 to TGT-31"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("role", "field"),
    [
        *(("store", it) for it in ("copies", "expired")),
        *(("vnode", it) for it in vnode.Vnode.DURABLE if it != "name"),
    ],
)
def test_a_durable_field_that_a_restart_loses_is_noticed(role, field, tmp_path):
    """At each start, one field is reset to its value in a new node.

    Only runs with a restart fail.
    """

    class Forgetting(RoleServer):
        def _load(self, name, init):
            super()._load(name, replace(init, folder=str(tmp_path / "empty")))
            new = getattr(self._machine.state, field)
            super()._load(name, init)
            self._machine.state = replace(self._machine.state, **{field: new})

    programs = programs_of(role, tmp_path, server=Forgetting)

    assert first_failure(programs, ["plain-requests"]) is None
    assert first_failure(programs, [it for it in RACES if it.startswith("restart-")]) is not None


@pytest.mark.slow
@pytest.mark.parametrize("status", [m.Status.REMOVED, m.Status.DAMAGED])
def test_a_marker_that_a_restart_loses_is_noticed(status, tmp_path):
    """[TGT-14] This store forgets at a restart which of its copies were removed or damaged."""

    class Forgetting(RoleServer):
        def _load(self, name, init):
            super()._load(name, init)
            kept = Map(
                it for it in self._machine.state.copies.items() if it[1].status is not status
            )
            self._machine.state = replace(self._machine.state, copies=kept)

    programs = programs_of("store", tmp_path, server=Forgetting)

    failure = first_failure(programs, ["restart-with-all-kinds-of-copies"])

    assert "TGT-14" in failure.rule
    assert "after Start" in failure.harm


def test_a_message_with_a_wrong_field_is_shown_once_with_that_field(tmp_path):
    """The primary sends a wrong `opened_at` to one of its two followers.

    The report has a line for each message, with a label of 11 characters, and one for the field.
    """

    def miscounting(node, event):
        after, sends = store.step(node, event)
        return after, tuple(
            m.Send(to, replace(it, segment=replace(it.segment, opened_at=-7)))
            if isinstance(it, m.Replicate) and to == it.segment.replicas[1].broker
            else m.Send(to, it)
            for to, it in sends
        )

    failure = first_failure(programs_of("store", tmp_path, miscounting), ["plain-requests"])

    right, wrong, field = failure.details
    assert (right[:11], wrong[:11]) == ("it sends:  ", "wrong:     ")
    assert right[11:] != wrong[11:]
    assert field.startswith("  body.segment.opened_at is -7, and must be ")


def test_a_message_that_the_reference_could_not_take_is_blamed_on_the_program(tmp_path):
    """This frontend sends all its messages to the store b1, including those for other roles."""

    def misdirecting(node, event):
        after, sends = frontend.step(node, event)
        return after, tuple(m.Send("b1", message) for _, message in sends)

    failure = first_failure(programs_of("frontend", tmp_path, misdirecting), ["plain-requests"])

    assert "is not for b1" in failure.harm


@pytest.mark.slow
@pytest.mark.parametrize("result", INVENTED_RESULTS, ids=lambda result: type(result).__name__)
def test_an_invented_answer_of_any_kind_is_a_failure_and_no_error(result, tmp_path):
    for operation in get_args(m.Operation):

        def inventing(node, event, operation=operation):
            asked = getattr(event, "message", None)
            if isinstance(asked, m.Request) and isinstance(asked.operation, operation):
                return node, (m.Send(event.sender, m.Response(asked.request, result)),)
            return frontend.step(node, event)

        programs = programs_of("frontend", tmp_path, inventing)

        assert first_failure(programs, ["every-operation"]) is not None, operation


def test_a_silent_frontend_breaks_the_rule_of_a_new_request(tmp_path):
    programs = programs_of("frontend", tmp_path, lambda node, _: (node, ()))

    failure = first_failure(programs, ["idle-head"])

    assert failure.rule == "TGT-35 to TGT-37, TGT-61"
    assert "it sends nothing" in failure.details


def test_a_silent_coordinator_breaks_a_promise_of_liveness(tmp_path):
    programs = programs_of("coordinator", tmp_path, lambda node, _: (node, ()))

    failure = first_failure(programs, ["idle-head"])

    assert failure.rule.split()[0] in trials.LIVENESS
    assert "c1 last sent about t/r0/s0: nothing" in failure.details


def test_a_failure_of_liveness_shows_the_last_reports_and_orders_about_its_segment(tmp_path):
    """This coordinator copies records but never sends `MoveReplica`, so healing never finishes."""

    def never_moving(node, event):
        return without(coordinator.step(node, event), lambda it: isinstance(it, m.MoveReplica))

    failure = first_failure(programs_of("coordinator", tmp_path, never_moving), ["real-records"])

    heard, _, sent = "\n".join(failure.details).partition("c1 last sent about t/r0/s0:")
    assert failure.rule.startswith("healing_finishes")
    assert "v1 -> c1: View with t/r0/s0" in heard
    assert "Inventory of disk 1: fenced" in heard
    assert "SendTail" in sent


@pytest.mark.long
@pytest.mark.parametrize("name", ["T09", "T34"])
def test_a_shrunk_run_is_shorter_and_fails_again_but_not_with_the_reference(name, tmp_path):
    defect = target_defect_named(name)
    programs = programs_of(defect.role, tmp_path, getattr(defect.roles, defect.role))
    failure = trials.play_race(defect.shown_in, programs).failure

    shrunk = trials.shrink(failure, programs)

    saved = (shrunk.run.player.network.layout, shrunk.run.script)
    assert len(shrunk.run.script) < len(failure.run.script)
    assert trials.play_saved(*saved, programs).failure.rule == failure.rule
    assert trials.play_saved(*saved, programs_of(defect.role, tmp_path)).failure is None


def test_a_store_fails_whose_short_copy_locates_a_batch_that_it_has(tmp_path):
    # The mistake: it answers from its own copy, even if that ends before the seal.
    def step(node, event):
        match event:
            case Delivery(sender, m.Locate(request, segment)) if segment.id in node.copies:
                offset = node.copies[segment.id].span.offset_of(request)
                if offset is not None and offset < segment.seal.end:
                    return node, (m.Send(sender, m.Stored(request, segment.id, offset)),)
        return store.step(node, event)

    race = ["short-copy-has-the-batch"]

    assert first_failure(programs_of("store", tmp_path), race) is None
    assert first_failure(programs_of("store", tmp_path, step), race).rule == "TGT-16"
