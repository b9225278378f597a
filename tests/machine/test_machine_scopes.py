"""The search of the machine: what it visits, what it finds, and how a user asks for it."""

import re
from dataclasses import replace
from inspect import signature
from types import NoneType
from typing import get_args, get_type_hints

import pytest

from malachi_model import check
from malachi_model.checker.bugs.bugs import BUGS, FIRST
from malachi_model.checker.check.selected_scopes import scopes_named, with_repairs
from malachi_model.checker.machine.scopes.machine_scopes import model_of, rules_of
from malachi_model.checker.machine.settings.budgets import ANY
from malachi_model.checker.machine.steps.moves import harm_in
from malachi_model.checker.machine.steps.variables import values_of
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.model.scopes.scopes import MACHINE_SCOPES, no_such_scope, scope_named
from malachi_model.checker.protocols.protocols import protocol_of
from malachi_model.checker.report.malachi.bugs.expectations import RecordResult, broken_budgets
from malachi_model.checker.rules.rules import RAFT, with_changes
from malachi_model.checker.rules.todays_rules import todays_rules_with
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.errors import RuleError
from malachi_model.reference import rolling
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.rules import Rules
from malachi_model.reference.machine.state import initial
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.variants import add_repairs, with_todays_behaviour
from malachi_model.spec.maps import Map

DEFAULT = [scope for scope in MACHINE_SCOPES if scope.level is Level.QUICK]
BROKEN = {record.name: record for record in broken_budgets()}


def searched(name, rules):
    return search(model_of(name, scope_named(name).machine, rules))


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    [
        "machine:produce=1,roll=1,lose=1,callers=today",
        "machine-repaired:produce=1,restart=1,stop=1",
        "machine:produce=1,refresh=2",
    ],
)
def test_the_search_visits_as_many_states_as_a_plain_walk_over_successors(name):
    scope = scope_named(name)
    budget = scope.machine.budget
    start = initial(rules_of(scope.machine), is_today="today" in name)
    waiting, seen = [(start, ())], set()
    while waiting:
        state, spent = waiting.pop()
        if (key := (*values_of(state).values(), spent)) in seen:
            continue
        seen.add(key)
        for after in actions.successors(state):
            action = after.step.action.__name__
            if after.step.action in actions.MESSAGES:
                waiting.append((after, spent))
            elif spent.count(action) < budget.get(action, 0):
                waiting.append((after, tuple(sorted((*spent, action)))))

    assert check(name).states == len(seen)


@pytest.mark.long_except("today")
@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["documented", "today", "repaired"])
def test_the_default_budgets_of_a_protocol_hold_and_take_every_action(protocol):
    """As documented, one produce and one failover already fail, unless there is one frontend."""
    untaken = {action.__name__ for action in actions.ACTIONS}
    for scope in DEFAULT:
        if protocol_of(scope).name == protocol:
            report = search(replace(scope.build(), review=None))
            assert report.trace is None
            # The goals are to use up each budget, and for each kind of message to arrive.
            reached = " ".join(goal.name for goal in report.goals if goal.reached)
            untaken -= {*re.findall(r"(\w+)(?:=\d| that was sent arrives)", reached)}
            timers = {action for action, times in scope.machine.budget.items() if times == ANY}
            untaken -= timers.difference(report.dead_rules)

    expected = {
        "documented": {"copy_tail"},
        "today": {"copy_tail"},
        "repaired": set(),
    }
    assert untaken == expected[protocol]
    assert check("machine:produce=1,fail_over=1").verdict == "broken"


@pytest.mark.slow
@pytest.mark.parametrize("bug", FIRST)
def test_the_machine_finds_a_leading_bug_without_a_script_and_not_after_its_fix(bug):
    records = (it for name, it in BROKEN.items() if it.bug == bug and "callers=today" in name)
    record = min(records, key=lambda it: "repairs=" in it.name)

    report = search(scope_named(record.name).build())

    assert record.bug == bug
    assert RecordResult(record, report.trace, report.states).problem is None
    if not BUGS[bug].unrepaired:
        assert searched(record.name, todays_rules_with(frozenset({bug}))).trace is None


@pytest.mark.slow
@pytest.mark.parametrize("name", ["machine-roll", "machine-failover"])
def test_an_expected_counterexample_has_to_trigger_its_own_bug(name):
    record = BROKEN[name]
    trace = search(record.build()).trace

    assert RecordResult(record, trace, 0).problem is None
    assert "late-move" in RecordResult(replace(record, bug="late-move"), trace, 0).problem


@pytest.mark.parametrize(
    ("budget", "bug"),
    [("produce=2,roll=1", "refused-command"), ("produce=1,fail_over=1", "counter-off-edge")],
)
def test_a_report_names_only_the_bug_whose_fix_cures_the_run(budget, bug):
    """These runs also trigger the detectors of other bugs, such as late-message."""
    text = " ".join(str(check(f"machine:{budget}")).split())

    assert re.findall(r"known bug ([\w-]+)", text) == [bug]


def test_the_checkers_rules_have_each_function_of_the_machine_with_its_arguments():
    for name, declared in get_type_hints(Rules).items():
        function = getattr(RAFT, name)
        if name == "code_bugs":
            continue
        if function is not None and isinstance(arguments := get_args(declared)[0], list):
            signature(function).bind(*arguments)
        assert callable(function) or NoneType in get_args(declared)


def test_no_check_counts_a_broken_budget_among_its_scopes():
    assert {scope_named(name).level for name in BROKEN} == {None}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("defect", "name", "invariant"),
    [
        ("D01", "machine-split", "split_succeeds"),
        ("D02", "machine-heal", "acknowledged_is_durable"),
        ("D09", "machine-loss", "produce_succeeds"),
        ("D120", "machine-unrecovered", "own_writes_are_served"),
        ("D34", "machine-restart", "own_writes_are_served"),
    ],
)
def test_a_default_budget_catches_a_mistake_that_the_document_warns_of(defect, name, invariant):
    report = searched(name, with_changes(RAFT, defect_named(defect).changes))

    assert scope_named(name) in DEFAULT
    assert report.trace.law.name == invariant


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", ["machine-order", "machine-order:callers=today", "machine-order-repaired:roll=1"]
)
def test_a_default_budget_judges_the_order_of_a_key_across_a_split(name):
    def backwards(front, range_id, cursor, most, read):
        page = rules_of(scope_named(name).machine).read_consume(front, range_id, cursor, most, read)
        is_reversed = hasattr(page, "records") and range_id.seq > 0
        return replace(page, records=page.records[::-1]) if is_reversed else page

    rules = replace(rules_of(scope_named(name).machine), read_consume=backwards)

    assert scope_named(name) in DEFAULT
    assert searched(name, rules).trace.law.name == "keys_keep_their_order"


@pytest.mark.long
@pytest.mark.parametrize("scope", DEFAULT, ids=lambda scope: scope.name)
def test_d18_harms_no_client_within_the_default_budgets(scope):
    """The manual says so. In `client-unrecovered`, it takes a primary that is mute for a while."""
    rules = with_changes(RAFT, defect_named("D18").changes)
    is_today = scope.machine.callers == "today"
    rules = with_todays_behaviour(rules) if is_today else add_repairs(rules, scope.machine.repairs)

    assert searched(scope.name, rules).trace is None


def two_records():
    state = invariants.run(initial(RAFT), ("f1", "f1"), actions.produce, b"0")
    return invariants.run(state, ("f1",), actions.consume)


DAMAGE = {
    "acknowledged_is_durable": lambda state: {"disks": initial(state.rules).disks},
    "offsets_are_unique": lambda state: {
        "acknowledged": {ack._replace(offset=0) for ack in state.acknowledged}
    },
    "delivered_is_final": lambda state: {"delivered": (*state.delivered, b"rec-3")},
    "keys_keep_their_order": lambda state: {"delivered": state.delivered[::-1]},
    "own_writes_are_served": lambda state: {"withheld": state.acknowledged},
    "consumer_catches_up": lambda state: {"delivered": state.delivered[1:]},
    "new_consumer_catches_up": lambda _: {"live": ()},
    "produce_succeeds": lambda _: {"live": ("b1",)},
    "split_succeeds": lambda _: {"live": ("b2", "b3")},
    "sealed_records_are_held": lambda state: {
        "control": invariants.run(state, ("f1",), actions.roll).control,
        "disks": initial(state.rules).disks,
    },
    "new_record_is_read": lambda state: {
        "cursors": Map({it: at._replace(offset=9) for it, at in state.cursors.items()})
    },
}


@pytest.mark.parametrize("name", DAMAGE)
def test_an_invariant_holds_in_a_healthy_cluster_and_fails_in_a_damaged_one(name):
    state, invariant = invariants.settled(two_records()), getattr(invariants, name)

    assert invariant in (*invariants.ALWAYS, *invariants.AT_REST)
    assert invariant(state) is None
    assert invariant(replace(state, **DAMAGE[name](state)))


def test_an_invariant_with_a_result_of_another_type_does_not_pass():
    with pytest.raises(RuleError, match="not frozenset"):
        harm_in(initial(RAFT), lambda state: state.acknowledged)


def test_a_users_rule_gets_the_blame_and_no_known_bug_does():
    def only_if_cached(front, range_id):
        return rolling.active_roll(front, range_id) if range_id in front.heads else None

    result = check("machine:produce=1,split=1", rules={"active_roll": only_if_cached})

    assert result.invariant == "split_succeeds"
    assert "known bug" not in str(result)


def test_a_users_invariant_of_the_library_is_searched():
    def nothing_is_sealed(metadata):
        return all(segment.length is None for segment in metadata.segments.values())

    result = check("machine:produce=1,roll=1", invariants=[nothing_is_sealed])

    assert result.steps[-1] == "f1: seal(t/r0/s0, end=0)"


def test_the_name_machine_stands_for_its_default_scopes_and_never_for_others():
    scopes = scopes_named(["machine"])

    assert [(it.name, it.machine) for it in scopes] == [(it.name, it.machine) for it in DEFAULT]
    repaired = with_repairs(REPAIRS, scopes, are_named=False)
    assert [*repaired] == [scope for scope in scopes if "-repaired" in scope.name]
    assert with_repairs(["keep-latch"], scopes, are_named=False) == ()


def test_a_name_raises_a_budget_and_keeps_the_rest():
    settings = scope_named("machine-roll-repaired:produce=3,stop=1").machine

    assert settings.budget == {"produce": 3, "roll": 1, "refresh": 1, "stop": 1}


@pytest.mark.parametrize("budget", ["heal=1", "stop=2"])
def test_a_budget_that_no_run_can_use_up_is_undecided(budget):
    assert check(f"machine:produce=1,{budget}").verdict == "undecided"


@pytest.mark.parametrize(
    ("name", "hint"),
    [
        ("machine:roll=1", "needs a produce"),
        ("machine-roll:seal=1", "write roll=1"),
        ("machine:produce=1,fence=1", "write roll=1"),
        ("machine:produce=1;roll=1", "by commas"),
        ("machine:produce=1,batch=20;roll=1", "by commas, as in produce=2,roll=1"),
        ("machine-roll:failover=1", "did you mean fail_over"),
        ("machine:produce=2,produce=1", "given twice"),
        ("machine-today:produce=1", "callers=today"),
        ("machine-roll-repaired:callers=today", "two protocols"),
        ("machine-roll:repairs=nothing", "lists the repairs"),
        ("machine-roll:produce=10000", "a number below 10000"),
        ("machine-roll:defects=D02+D999", "D999"),
        ("machine-roll:defects=", "malachi-model defects"),
        ("machine-roll:retry=1", "write wait=1"),
        ("machine-roll:replicas=0", "from 1 to 5"),
        ("machine-roll:frontends=two", "from 1 to 5"),
        ("machine-roll:replica=1", "did you mean replicas"),
        ("machine-roll:brokers=2", "write replicas=2"),
        ("machine-roll:frontends=5,callers=today", "write brokers=5"),
        ("machine-stop:frontends=1,callers=today", "write frontends=2"),
        ("machine-roll:callers=us", "callers=today"),
        ("machine-roll-authoritative", "only the mode raft"),
    ],
)
def test_a_wrong_name_is_refused_with_a_hint(name, hint):
    assert scope_named(name) is None
    assert hint in no_such_scope(name)
