"""The covering search on the target's roles: what it reaches, finds, and refuses to decide.

That search keeps every message for ever, and a set of states for each node. A *wide* search merges
similar states, a *loose* one merges still more, and a *slim* one replaces values that nobody should
read by placeholders. A *history* is one value of the history variables.

The *plain* search visits whole cluster states one by one. A coordinator that may tick at any time
is not searched, but run in *rounds*: restart, reports, tick, replies. Random walks test that it can
send nothing else.
"""

import copy
import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, fields, replace
from itertools import combinations, product
from typing import get_args
from unittest.mock import ANY

import pytest

from malachi_model import check
from malachi_model.checker.check import selected_scopes
from malachi_model.checker.check.request import Request
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.scopes.scopes import TARGET_SCOPES
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Law
from malachi_model.checker.search.report import Limits
from malachi_model.checker.search.traces import confirm_moves
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.covering.system import members
from malachi_model.extensions.target.model.covering import phases
from malachi_model.extensions.target.model.covering.excerpts import (
    LastItem,
    OneCopy,
    ReadsMoreError,
    SomeFields,
    WriteOnly,
)
from malachi_model.extensions.target.model.covering.read_cache import ReadCache, StandIn
from malachi_model.extensions.target.model.covering.rounds import CoordinatorSlice
from malachi_model.extensions.target.model.covering.searching import Attempt, Method
from malachi_model.extensions.target.model.defects.catalogue import target_defect_named
from malachi_model.extensions.target.model.random.random_runs import play_script
from malachi_model.extensions.target.model.scope_model import build_model
from malachi_model.extensions.target.model.scopes.bounds import Bounds
from malachi_model.extensions.target.model.scopes.history_variables import SAFETY
from malachi_model.extensions.target.model.scopes.plain_scope import TargetScope
from malachi_model.extensions.target.model.scopes.scope_runs import (
    IN_RUNS_ONLY,
    THEN_LIVENESS,
    harm_of,
    run_of,
)
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.scopes.generated_scopes import each_pair_once
from malachi_model.extensions.target.scopes.target_scopes import bounds_of, target_entries
from malachi_model.extensions.tools.distribution.shared_check import ScopeSearch
from malachi_model.reference.target import coordinator, frontend, store
from malachi_model.reference.target.events import Start, Tick
from malachi_model.reference.target.messages import (
    Absent,
    CopyReport,
    Fence,
    Fenced,
    Health,
    Inventory,
    Locate,
    Operation,
    Produce,
    RecordSeal,
    Response,
    Send,
    Status,
    Tail,
)
from malachi_model.spec.maps import Map
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow

WRITTEN = ("p0 asks f1 to produce a",)
PRODUCE, ROLL = "p1 asks f1 to produce a", "o1 asks f2 to roll t/r0"
READ = "r1 asks f2 to consume t/r0"


def lossy(*requests, brokers=2, **more):
    """The bounds of a small scope with arbitrary message loss, delay and duplication."""
    usual = {"replicas": brokers, "frontends": 2, "first": WRITTEN, "most_segments": 2}
    return Bounds(brokers, requests=requests, repeats=True, **usual | more)


def listed(name):
    """The bounds of a named scope."""
    return bounds_of(name, target_entries())


def searched(bounds, **roles):
    """Search a scope with some roles replaced, and return the report."""
    return search(build_model("test", bounds, Roles(**roles)))


def attempt(bounds, method, invariants=SAFETY):
    """A covering search of the reference roles within these bounds, by the given method."""
    scope = TargetScope(bounds, Roles(), invariants)
    return Attempt(scope, scope.model("test"), Limits(), method)


def message_of(event):
    """The message that an event delivers, or None for another event such as a tick."""
    return getattr(event, "message", None)


SMALL = {
    "roll": lossy(PRODUCE, ROLL),
    "read": lossy(PRODUCE, READ, brokers=3),
    "restart": lossy(PRODUCE, brokers=3, faults=("b3 restarts",), most_segments=1),
    "disk": lossy(PRODUCE, faults=("b1 loses its disk", "b2 loses its disk"), ticks=("v1 ticks",)),
    "damage": lossy(READ, brokers=3, faults=("b3 finds t/r0/s0 damaged",)),
    "death": lossy(PRODUCE, brokers=3, faults=("b1 dies", "b2 restarts"), most_faults=2),
    "full": lossy(PRODUCE, segment_max_bytes=1),
    "writers": lossy(PRODUCE, "p2 asks f2 to produce a", first=()),
    "split": lossy(PRODUCE, "o1 asks f2 to split t/r0", brokers=1, most_segments=1),
    "timeout": lossy("o1 asks f2 to delete t", timeout=2, ticks=("f2 ticks", "f2 ticks")),
    "vnodes": lossy("o1 asks f2 to add v2", "r1 asks f1 to commit 0:1 in t/r0", vnodes=2),
    "ticks": lossy(coordinators=1, ticks=("c1 ticks", "c1 ticks and suspects b1")),
    "reminder": lossy(PRODUCE, ticks=("b1 ticks",)),
    "proposal": lossy(PRODUCE, first=(), patience=1, ticks=("v1 ticks",), faults=("v1 restarts",)),
    "members": lossy("o1 asks f2 to add b3", "o2 asks f1 to retire b1", newcomers=1),
    "health": lossy("o1 asks f2 to check the health", faults=("b1 finds t/r0/s0 damaged",)),
    "free": lossy(brokers=1, coordinators=1, retention_max_bytes=0),
}


def comparable(facts, calls, *nodes):
    """Leave out the empty copies in `written`, which the plain search notes only now and then."""
    written = Map(pair for pair in facts.written.items() if pair[1].records)
    return replace(facts, written=written), calls, *nodes


def reached(made):
    """Expand the state sets of a covering search, for comparison with a plain search."""
    # Each of `state.sets` is a bit mask of one node's states. A history begins with `facts` and
    # `calls`.
    numbers = {
        (state.history, each)
        for state in made.search
        for each in product(*map(members, state.sets))
    }
    return {
        comparable(
            *made.histories.values[history][:2],
            *(node.states[number].node for node, number in zip(made.nodes, each, strict=True)),
        )
        for history, each in numbers
    }


@pytest.mark.parametrize("name", SMALL)
def test_the_exact_search_reaches_the_node_states_of_the_plain_one_and_the_wide_no_fewer(name):
    """An invariant that is always true collects each state of the plain search.

    The exact covering search must reach just those states. The wide and loose ones may reach more.
    """
    exact, expected = attempt(SMALL[name], Method(is_wide=False, is_slim=False)), set()
    reads = ("facts", "calls", *exact.system.first_states)
    collect = Law("collect", "", "", reads, lambda *it: expected.add(comparable(*it)) or True)

    plain = search(replace(exact.model, laws=(collect,)), options=Options(workers=1))

    assert (plain.stopped_by, plain.trace, plain.is_reduced) == (None, None, False)
    assert len(expected) > 4
    assert reached(exact) == expected
    assert reached(attempt(SMALL[name], Method(is_slim=False))) >= expected
    assert reached(attempt(SMALL[name], Method(is_slim=False, is_loose=True))) >= expected


def short_copy_locates(node, event):
    """A faulty store that denies having a batch when its copy is too short to know."""
    after, sends = store.step(node, event)
    if isinstance(locate := message_of(event), Locate) and not sends:
        return after, (Send(event.sender, Absent(locate.request, locate.segment.id)),)
    return after, sends


def test_a_counterexample_is_a_short_run_of_the_plain_model_and_of_the_network():
    """A store wrongly denies having a batch, so the frontend stores it a second time.

    The counterexample must be valid in the plain model, and give the same violation in the
    simulator.
    """
    roles = Roles(store=short_copy_locates)
    model = build_model("test", listed("target-uncut-roll"), roles)

    trace = search(model).trace

    confirm_moves(model, trace)
    played = run_of(model, trace)
    again = play_script(played.player.network.layout, played.script, roles)
    assert again.player.violations == [(trace.law.name, harm_of(model, trace))]
    assert "more than once" in harm_of(model, trace)
    assert len(trace.moves) < 30


def test_a_false_alarm_of_the_wide_search_leads_to_the_exact_one(monkeypatch):
    """The patch makes the wide search forget that a message's sender has taken its step.

    It then finds an impossible violation, and must fall back on the exact search.
    """
    monkeypatch.setattr(phases.TargetPhase, "is_binding", lambda _phase, _event: False)

    report = searched(SMALL["roll"])

    assert (report.verdict, report.engine) == ("holds", "covering, exact")


def test_a_role_that_raises_is_reported_with_a_run():
    def raising(node, event):
        if isinstance(message_of(event), Locate):
            raise KeyError
        return store.step(node, event)

    with pytest.raises(ModelError, match="KeyError") as raised:
        searched(SMALL["roll"], store=raising)

    assert "Locate" in raised.value.run.steps[-1]


# Roles with more state.


@dataclass(frozen=True)
class _CountingStore(store.Store):
    count: int = 0


@dataclass(frozen=True)
class _CountingCoordinator(coordinator.Coordinator):
    count: int = 0


def with_count(kind, node, count):
    """Copy a node's state into the subclass `kind`, which has an extra field `count`."""
    return kind(**{it.name: getattr(node, it.name) for it in fields(node)} | {"count": count})


def test_a_counter_without_a_bound_is_named_and_decides_nothing():
    def counting(node, event):
        after, sends = store.step(node, event)
        return with_count(_CountingStore, after, getattr(node, "count", 0) + 1), sends

    report = searched(SMALL["roll"], store=counting)

    assert (report.verdict, report.has_given_up) == ("unfinished", True)
    assert report.stopped_by.endswith("Store.count")


WATCHED = lossy(coordinators=1, most_segments=1, goals={"failover": ("t/r0/s0 is sealed",)})


def test_a_grace_period_is_outlasted():
    # This coordinator acts on a suspicion only at the third tick. "holds" requires that the search
    # still reaches the goal of `WATCHED`, a failover.
    def patient(node, event):
        count = getattr(node, "count", 0)
        if isinstance(event, Tick):
            count = count + 1 if event.suspects else 0
            event = event if count >= 3 else Tick(event.now)
        after, sends = coordinator.step(node, event)
        return with_count(_CountingCoordinator, after, count), sends

    assert searched(WATCHED, coordinator=patient).verdict == "holds"


def test_a_mistake_that_needs_the_reports_on_two_segments_is_found():
    """This coordinator expires a segment as soon as a store reports two copies.

    Rounds look at one segment at a time, but the search must still find the early expiry.
    """

    def confused(node, event):
        if isinstance(event, Tick) and any(len(it.copies) > 1 for it in node.inventories.values()):
            first = min(key for it in node.inventories.values() for key in it.copies)
            return node, (Send("v1", coordinator.Expire(first)),)
        return coordinator.step(node, event)

    report = searched(lossy(PRODUCE, brokers=1, coordinators=1), coordinator=confused)

    assert report.trace.law.name == "no_record_expires_before_its_time"


def test_a_coordinator_that_does_not_fit_the_round_abstraction_is_undecided():
    """This coordinator reacts to a second inventory from one broker, which no round contains."""

    def eager(node, event):
        report = message_of(event)
        if isinstance(report, Inventory) and report.disk.broker in node.inventories:
            return node, (Send(event.sender, store.CheckDisk(report.disk)),)
        return coordinator.step(node, event)

    report = searched(WATCHED, coordinator=eager)

    assert (report.verdict, "rounds" in report.stopped_by) == ("unfinished", True)


ONE_HEAD = lossy(PRODUCE, brokers=3, frontends=1, coordinators=1, most_segments=1)


@pytest.mark.long_except(every=2)
@pytest.mark.parametrize("delay", [2, 3])
def test_a_mistake_at_a_later_tick_after_a_restart_is_found(delay):
    """The bug strikes only `delay` ticks after a restart, so a round with one tick
    cannot show it.
    """

    def resuming(node, event):
        """Seal at the end of any fenced copy, some ticks after a restart."""
        count = 1 if isinstance(event, Start) else getattr(node, "count", 0)
        after, sends = coordinator.step(node, event)
        if isinstance(event, Tick) and count == delay:
            for inventory in node.inventories.values():
                for key, line in inventory.copies.items():
                    if line.status is Status.FENCED:
                        sends += (Send("v1", RecordSeal(None, key, line.end, line.size)),)
        if isinstance(event, Tick) and 0 < count <= delay:
            count += 1
        return with_count(_CountingCoordinator, after, count), sends

    report = searched(ONE_HEAD, coordinator=resuming)

    assert "seal" in report.trace.law.name
    assert any("c1 restarts" in move.label for move in report.trace.moves)


@dataclass(frozen=True)
class _ResentfulCoordinator(coordinator.Coordinator):
    """A coordinator with a field in which to accumulate the brokers that it has suspected."""

    down: frozenset = frozenset()


def test_a_coordinator_whose_suspicions_add_up_does_not_pass():
    """The bug needs two brokers that were suspected at different ticks, which no round has.

    The search must notice that its rounds miss something, and give up.
    """

    def resentful(node, event):
        """Seal without the brokers that were suspected since their last report."""
        down, fenced = getattr(node, "down", frozenset()), message_of(event)
        after, sends = coordinator.step(node, event)
        if isinstance(event, Tick):
            down = (down | event.suspects).difference(node.inventories)
        is_awaited = isinstance(fenced, Fenced) and fenced.segment_id in node.closings
        if is_awaited and len(down - {fenced.disk.broker}) == 2:
            sends = (Send("v1", RecordSeal(None, fenced.segment_id, fenced.end, fenced.size)),)
        values = {it.name: getattr(after, it.name) for it in fields(after)}
        return _ResentfulCoordinator(**values | {"down": down}), sends

    report = searched(ONE_HEAD, coordinator=resentful)

    assert (report.verdict, "rounds" in report.stopped_by) == ("unfinished", True)


def test_the_verdict_says_that_the_coordinator_is_only_sampled(capsys, tmp_path):
    """Of these two scopes, only the first has a coordinator, so only it gets the caveat."""
    name, caveat = "target-expiring-read-crash", "; only sampled: the coordinator"

    assert (
        run(["check", name, "target-empty-roll-restart", "--markdown", str(tmp_path / "md")]) == 0
    )
    lines = capsys.readouterr().out.splitlines()
    assert [line.split(":")[0] for line in lines if caveat in line] == [name]
    assert lines[-1].endswith("Some searches only sampled the coordinator.")
    assert f"{caveat} in 1 scope" in (tmp_path / "md").read_text()
    assert caveat in str(check(name))


def test_the_rounds_that_are_not_played_would_send_nothing_else(monkeypatch):
    """The search skips a tick if an earlier one has read the same values.

    With that cache, `_masked_rounds`, switched off, it runs more ticks and must find the same
    messages.
    """

    def sent_and_ticks():
        made = attempt(lossy(PRODUCE, coordinators=1, most_segments=1), Method())
        values = made.system.signals.values
        sent = {frozenset(values[it] for it in members(state.sent)) for state in made.search}
        return sent, made.system.free["c1"].ticked

    sent, ticks = sent_and_ticks()
    monkeypatch.setattr(CoordinatorSlice, "_masked_rounds", lambda _slice, _reports: [])
    all_sent, all_ticks = sent_and_ticks()

    assert sent == all_sent
    assert ticks < all_ticks


FENCED = CopyReport(Status.FENCED, 1, ANY, 0)


@pytest.mark.parametrize(
    "is_special",
    [
        lambda line: line.status is Status.FENCED,
        lambda line: line == FENCED,
        lambda line: isinstance(line, CopyReport) and line.status is Status.FENCED,
        lambda line: replace(line, end=0).status is Status.FENCED,
    ],
    ids=["field", "equality", "class", "copy"],
)
def test_a_coordinator_may_use_the_lines_of_an_inventory_in_any_way(is_special):
    """This coordinator deletes every fenced copy, and recognises one in four different ways.

    The search wraps the copy reports to track what is read. That must never hide the lost record.
    """

    def hasty(node, event):
        if isinstance(event, Tick):
            for inventory in node.inventories.values():
                for key, line in inventory.copies.items():
                    if is_special(line):
                        return node, (Send(inventory.disk.broker, store.Remove(key, None)),)
        return coordinator.step(node, event)

    assert searched(WATCHED, coordinator=hasty).trace.law.name == "no_acknowledged_record_is_lost"


def view_by_match(views):
    """Look up the topic's view with a mapping pattern."""
    match views:
        case {"t": view}:
            return view
    return None


def view_unless_it_raises(views):
    """Look up the topic's view, and swallow any exception."""
    with suppress(Exception):
        return views["t"]
    return None


@pytest.mark.parametrize(
    "view_in",
    [
        lambda views: views.get("t"),
        view_by_match,
        view_unless_it_raises,
        lambda views: views.get("t") if isinstance(views, Map) else None,
        lambda views: views.get("t") if "Topic" in repr(views) else None,
    ],
    ids=["get", "match", "caught", "class", "repr"],
)
def test_a_frontend_that_reads_its_views_after_its_last_produce_still_has_them(view_in):
    """This frontend answers from cached metadata, and so describes a topic that was deleted.

    A slim search drops that cache after the last produce. However the frontend reads the cache, the
    search must notice, and find the stale answer.
    """

    def stale(node, event):
        operation = getattr(message_of(event), "operation", None)
        after, sends = frontend.step(node, event)
        if operation and not isinstance(operation, Produce) and (view := view_in(node.views)):
            return frontend.use_view(after, after.jobs[event.message.request], view)
        return after, sends

    asked = PRODUCE, "p1 asks f2 to delete t", "p1 asks f1 to describe t"

    trace = searched(lossy(*asked, brokers=1), frontend=stale).trace

    assert trace.law.name == "an_answer_was_true_during_its_request"


def matches_a_pattern(value):
    """Inspect a value with mapping, sequence and class patterns."""
    match value:
        case {"t": _} | [_, _] | Map():
            return True
    return False


USES = {
    "match": matches_a_pattern,
    "equal": lambda value: value == Map(),
    "unequal": lambda value: Map() != value,
    "order": lambda value: value < 1,
    "class": lambda value: isinstance(value, Mapping),
    "format": lambda value: f"{value}",
    "attribute": lambda value: getattr(value, "_other", None),
    "member": lambda value: "t" in value,
    **{use.__name__: use for use in (hash, repr, str, len, list, dict, vars, dir, copy.copy)},
}


@pytest.mark.parametrize("use", USES)
def test_a_placeholder_raises_on_an_unsupported_read_and_sets_its_tripwire(use):
    """The tripwire is a flag that tells the search of the read, even if a role
    catches the error.
    """
    cache = ReadCache()
    wire = cache.tripwire
    for stand_in in (
        WriteOnly(wire),
        OneCopy(wire, "key", None),
        LastItem(wire, 1),
        SomeFields(wire, disk=1),
        StandIn(FENCED, cache),
    ):
        wire.is_tripped = False
        with pytest.raises(ReadsMoreError):
            USES[use](stand_in)
        assert wire.is_tripped


# Judges that see more.


def no_store_has_two_copies(truth, segment):
    """A user's invariant that fails once a store holds copies of two segments."""
    has_two = any(len(each.copies) > 1 for each in truth.stores.values())
    return f"a store has more than {segment.id}" if has_two else None


def no_produce_begins_after_the_seal(_truth, call):
    """An invariant that reads the time of a call, which a search may leave out of its states."""
    return "it does" if call.request.client == "p1" and call.since > 1 else None


@pytest.mark.parametrize(
    "more",
    [
        {"of_segments": (no_store_has_two_copies,)},
        {"of_answers": (no_produce_begins_after_the_seal,)},
    ],
    ids=["copies", "history"],
)
def test_a_checker_that_reads_what_a_slim_search_leaves_out_is_noticed(more):
    """The slim search raises at such an invariant. The full search then finds its violation."""
    invariants = replace(SAFETY, **more)
    slim = attempt(SMALL["roll"], Method(), invariants)

    def search_and_audit():
        for state in slim.search:
            slim.checker.violation_in(state)
        slim.histories.audit()

    with pytest.raises(ReadsMoreError):
        search_and_audit()
    assert search(build_model("test", SMALL["roll"], Roles(), invariants)).trace is not None


def test_a_program_checks_its_own_invariant():
    result = check("target-uncut-roll", invariants=[no_store_has_two_copies])

    assert result.invariant == "no_store_has_two_copies"
    assert "shortest" not in str(result)


# Dead ends, and what only a run shows.


@pytest.mark.parametrize("defect", ["T78", "T71"], ids=["no-probe", "blank-disk-answers"])
def test_a_head_that_opens_on_two_lost_disks_is_a_dead_end(defect):
    """Both seeded bugs let a segment open on lost disks, from which the cluster never recovers.

    T78 does not probe the disks, and in T71 a new disk answers for the one that it has replaced.
    """
    roles = target_defect_named(defect).roles

    trace = search(build_model("test", listed("target-bereft-open-disk"), roles)).trace

    assert trace.remark == THEN_LIVENESS
    assert any("loses its disk" in move.label for move in trace.moves)


@pytest.mark.parametrize("changes", [{}, {"goals": {}}], ids=["listed goal", "implied goal"])
def test_a_premature_healthy_result_is_a_counterexample(changes):
    """The scope begins with a lost disk of b1, and this frontend reports "healthy" anyway.

    Only sampled runs check that answer, and the counterexample says so.
    """

    def hopeful(node, event):
        after, sends = frontend.step(node, event)
        if isinstance(report := message_of(event), Inventory) and sends:
            return after, (Send("o1", Response(report.request, Health(()))),)
        return after, sends

    bounds = replace(listed("target-wiped-health-damage"), **changes)
    model = build_model("test", replace(bounds, service_samples=0), Roles(frontend=hopeful))

    trace = search(model).trace

    assert (trace.law.name, trace.remark) == ("an_answer_on_health_is_true", IN_RUNS_ONLY)
    assert "lists the lost disk b1" in harm_of(model, trace)


def test_a_state_from_which_the_cluster_cannot_heal_is_a_counterexample():
    """A store on a replacement disk (id above 0) ignores healing and fences.

    So one move, the loss of b1's disk, leads to a state that fails the liveness check.
    """

    def unhealed(node, event):
        is_deaf = node.disk.id and isinstance(message_of(event), Tail | Fence)
        return (node, ()) if is_deaf else store.step(node, event)

    bounds = lossy(PRODUCE, brokers=3, faults=("b1 loses its disk",), service_samples=8)
    model = build_model("test", bounds, Roles(store=unhealed))

    trace = search(model).trace

    assert (len(trace.moves), trace.remark) == (1, THEN_LIVENESS)
    assert (trace.law.name, harm_of(model, trace)) in run_of(model, trace).player.violations


# Generated scopes.


def test_pairwise_rows_cover_every_pair_of_values_from_two_columns():
    for sizes in product(range(1, 6), repeat=3):
        columns = [range(size) for size in sizes]
        rows = list(each_pair_once(columns))
        for one, other in combinations(range(3), 2):
            assert {(it[one], it[other]) for it in rows} == {*product(columns[one], columns[other])}


def test_the_default_lossy_scopes_lose_nothing_and_have_each_operation():
    """No default scope cuts a link for good with `lost`, which would leave runs out."""
    default = [
        listed(each.name) for each in TARGET_SCOPES if each.level is Level.QUICK and each.is_uncut
    ]
    asks = [ask for each in default for ask in TargetScope(each, Roles(), SAFETY).requests]

    assert not any(each.lost for each in default)
    assert {each.replicas for each in default} == {1, 3, 5}
    assert {type(it.operation) for it in asks} == {*get_args(Operation)}


# Files.

OWN = f'[mine.network]\nrequests = ["{PRODUCE}"]\n'
LOSSY = "repeats = true\nmost_segments = 1\n"


@pytest.mark.parametrize(
    ("settings", "code", "said"),
    [
        (LOSSY + 'goals.late = ["b3 -> b1: Replicate", "b2 has t/r0/s0 open"]', Exit.OK, "holds"),
        (LOSSY + 'goals.never = ["t/r0/s0 is sealed"]', Exit.UNDETERMINED, "never"),
        (LOSSY + 'faults = ["b1 finds t/r0/s1 damaged"]', Exit.UNDETERMINED, "fault 1"),
        (LOSSY + 'first = ["o1 asks f1 to seal t"]', Exit.UNDETERMINED, "p1.1 succeeds"),
        (LOSSY + "most_states = 2", Exit.UNFINISHED, "most_states"),
        ("must_succeed = true\nmost_states = 2", Exit.UNFINISHED, "its setting most_states"),
        ("repeats = true\nmost_segments = [0]", Exit.UNDETERMINED, "p1.1 succeeds"),
        ("most_segments = 1", Exit.USAGE, "repeats = true"),
        ("most_moves = 1", Exit.USAGE, "most_segments"),
        ("repeats = true\nmost_segments = [1, 99]", Exit.USAGE, "from 0 to 9"),
        (LOSSY + "must_succeed = true", Exit.USAGE, "service_samples"),
        (LOSSY + 'coordinators = 1\nfaults = ["c1 restarts"]', Exit.USAGE, "list its `ticks`"),
        (f'repeats = true\nmost_segments = 0\nfirst = ["{WRITTEN[0]}"]', Exit.USAGE, "too low"),
    ],
)
def test_a_scope_in_a_file_passes_only_on_evidence(capsys, tmp_path, settings, code, said):
    (tmp_path / "mine.toml").write_text(OWN + settings)

    assert run(["check", str(tmp_path / "mine.toml"), "--no-cache"]) == code
    assert said in "".join(capsys.readouterr())


def test_each_default_scope_gives_up_if_an_edit_makes_it_huge():
    names = [scope.name for scope in TARGET_SCOPES if scope.level is Level.QUICK]

    assert [name for name in names if not bounds_of(name, target_entries()).most_states] == []


def test_a_listed_plain_scope_gives_up_only_if_it_is_not_named(monkeypatch):
    """A scope's `default_limit` on states applies only if the user has not asked for it by name.

    With a limit of 10, the unnamed search gives up, also on a worker. The named one runs on to the
    user's own limit of 100.
    """
    (named,) = selected_scopes.scopes_named(["target-service"])
    small = replace(named, default_limit=10, level=Level.QUICK)
    monkeypatch.setattr(selected_scopes, "SCOPES", [small])
    monkeypatch.setattr(selected_scopes, "scope_named", lambda *_: small)
    on_a_worker = ScopeSearch(named.name, Request(names=(named.name,), max_states=100))

    (unnamed,) = selected_scopes.scopes_named([])

    assert (named.default_limit, named.build().most_states) == (2_000_000, None)
    assert search(unnamed.build()).has_given_up
    assert on_a_worker.report(None).stopped_by == "max_states"
    assert replace(on_a_worker, request=Request(max_states=100)).report(None).has_given_up


def test_a_scope_that_is_like_a_plain_one_may_be_larger():
    """A user's scope does not inherit the limit on states from the scope that it is `like`."""
    entries = {**target_entries(), "mine": {"network": {"like": "target-service"}}}

    assert bounds_of("mine", entries).most_states is None


def test_a_limit_stops_the_search_and_the_report_says_what_was_sampled(capsys):
    command = ["check", "target-uncut-roll", "--no-cache", "--format", "json"]
    assert run([*command, "--max-states", "10"]) == Exit.UNFINISHED
    assert json.loads(capsys.readouterr().out)["scopes"][0]["stopped_by"] == "max_states"

    assert run(command) == Exit.OK
    report = json.loads(capsys.readouterr().out)
    validator("check").validate(report)
    *_, liveness, operators = report["scopes"][0]["notes"]
    assert "a sample of 4 states" in liveness
    assert "only on a sample of runs" in operators
