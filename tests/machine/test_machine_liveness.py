"""Budgets of `any`, the machine's liveness, and its traced search against a plain one."""

from dataclasses import replace
from functools import cache
from random import Random

import pytest

from malachi_model import check
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.additions.optional_modules import optional_modules
from malachi_model.checker.machine.scopes.machine_scopes import parse_machine, start_of
from malachi_model.checker.machine.searching import traced_graph
from malachi_model.checker.machine.settings.budgets import ANY, BUDGETED, has_to_end
from malachi_model.checker.machine.settings.liveness import built_in_pairs, with_built_in
from malachi_model.checker.model.scopes.added_invariants import with_leads_to, with_own_invariants
from malachi_model.checker.model.scopes.scopes import MACHINE_SCOPES, no_such_scope, scope_named
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import Step
from tests.support.machine.fair_cycles import FairGraph
from tests.support.machine.owed_roll import model_after_expiry

pytestmark = pytest.mark.slow

DEFAULT = [scope for scope in MACHINE_SCOPES if scope.level is Level.QUICK]
PROTOCOLS = ["machine:{}", "machine:{},callers=today", "machine-repaired:{}"]


def traced(model, **limits):
    """Search a model, and fail if the traced search gives up."""
    return search(model, options=Options(warn=pytest.fail), **limits)


def broken_in(report):
    return {it.name for it in report.laws if it.verdict == "broken"}


def only_liveness(name):
    return traced(replace(scope_named(name).build(), laws=()))


@pytest.mark.parametrize(("times", "code"), [("1", Exit.BROKEN), ("any", Exit.OK)])
def test_a_fenced_segment_is_sealed_only_if_the_coordinator_has_to_run(times, code, capsys):
    scope = f"machine-repaired:produce=1,roll=1,lose=1,seal_orphans={times}"

    assert run(["check", scope, "--invariant", "fenced_segment_is_sealed"]) == code
    assert ("1 liveness goal" if code == Exit.OK else "That is fair") in capsys.readouterr().out


@pytest.mark.parametrize(
    "scope", [it for it in DEFAULT if ANY in it.machine.budget.values()], ids=lambda it: it.name
)
def test_a_default_budget_with_timers_owes_and_keeps_each_property(scope):
    report = traced(scope.build())

    assert {it.name for it in report.laws if it.verdict == "holds" and it.met} == {
        *built_in_pairs()
    }
    assert not report.missed_goals


SEEDED = {
    "acknowledged_is_delivered": "machine-timers:defects=fence_one_short",
    "owed_roll_ends": "machine-timers:defects=D44",
    "fenced_segment_is_sealed": "machine-timers:defects=orphans_ignored",
    "range_takes_writes": "machine-timers:defects=D09",
}


@pytest.mark.parametrize("name", built_in_pairs())
def test_a_seeded_defect_violates_each_property(name):
    assert name in broken_in(only_liveness(SEEDED[name]))


def test_liveness_finds_a_defect_that_the_test_of_recovery_misses():
    """[ROL-47] With D144, a frontend that does not write to a range never fences its roll."""
    model = scope_named("machine-owed:defects=D144").build()

    report = traced(model)

    assert broken_in(report) == {"owed_roll_ends"}
    assert "The loop is fair: it takes" in report.trace.remark
    assert "never takes" not in report.trace.remark
    assert traced(replace(model, progress=())).verdict == "holds"


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_roll_stays_owed(protocol):
    """[ROL-38] Its primary has stopped, and its segment has expired."""
    assert broken_in(traced(model_after_expiry(protocol))) == {"owed_roll_ends"}


def test_a_loop_that_needs_strong_fairness_says_so():
    """[TDY-7] A coordinator's job overtakes a refresh, and recovers nothing itself.

    Since v0.30.0, a produce learns the end from its refused registration.
    """
    budget = "produce=1,roll=1,restart=1,frontends=1,refresh=any,seal_orphans=any"

    report = only_liveness(f"machine:{budget},callers=v0.28.3")

    assert broken_in(report) == {"range_takes_writes"}
    assert "It never takes f1 install" in " ".join(report.trace.remark.split())
    assert "strong fairness" in " ".join(report.trace.remark.split())


def test_a_search_that_keeps_growing_names_the_variable():
    result = check("machine:produce=1,tick=any", max_states=300)

    assert result.verdict == "undecided"
    assert "`clock` keeps growing" in str(result)


def test_a_finite_search_that_is_stopped_blames_no_variable():
    report = traced(scope_named("machine-timers").build(), max_states=300)

    assert (report.verdict, report.growth) == ("unfinished", "")
    assert "holds" not in {it.verdict for it in report.laws}


def test_a_part_of_the_graph_can_show_a_violation(monkeypatch):
    model = replace(scope_named("machine-owed:defects=D144").build(), laws=())
    limited = traced(model, max_states=8_000)
    monkeypatch.setattr(traced_graph, "FIRST_LOOK", 10)

    for report in limited, traced(model):
        assert (broken_in(report), report.stopped_by) == ({"owed_roll_ends"}, None)
        assert "holds" not in {it.verdict for it in report.laws}
    assert traced(scope_named("machine-timers").build()).verdict == "holds"


def test_a_timer_that_never_fires_is_undecided():
    assert "heal=any happens" in str(check("machine:produce=1,heal=any"))


def test_only_timers_and_reading_can_be_any():
    words = {*BUDGETED, *(word for module in optional_modules() for word in module.actions)}

    assert {word for word in words if not has_to_end(word)} == {
        *("roll", "send_fences", "refresh", "notice", "fail_over", "seal_orphans", "heal"),
        *("trim", "expire", "tick", "resume", "consume", "audit", "look_up", "retain"),
    }
    assert "has to end" in no_such_scope("machine:produce=1,lose=any")


@pytest.mark.parametrize("question", ["leads_to", "invariants"])
def test_an_error_in_a_property_is_reported_with_its_run(question):
    def fails(state):
        return 1 // (1 - len(state.acknowledged)) > 1

    def fails_after(before, after):
        return fails(after) or bool(before)

    given = [(fails, invariants.has_produced)] if question == "leads_to" else [fails_after]

    with pytest.raises(Exception, match="ZeroDivisionError"):
        check("machine:produce=1", **{question: given})


# Generated questions

ATOMS = [
    *(condition for pair in built_in_pairs().values() for condition in pair[:1]),
    invariants.is_at_rest,
    lambda state: bool(state.acknowledged),
    lambda state: bool(state.delivered),
    lambda state: bool(state.frontends["f1"].rolling),
    lambda state: state.frontends["f1"].view == state.control,
    lambda state: all(front.view == state.control for front in state.frontends.values()),
    lambda state: any(it.length is not None for it in state.metadata.segments.values()),
    lambda state: any(it.action is actions.install for it in state.network),
    lambda state: any(it.action is actions.fence for it in state.network),
    lambda state: any(it.frontend == "f1" for it in state.network),
]
BUDGETS = [
    "machine:produce=1,roll=1,replicas=1,lose=1,send_fences=any",
    "machine:produce=1,roll=1,replicas=1,frontends=1,refresh=any,seal_orphans=any,consume=any",
    "machine:produce=1,replicas=1,refresh=any,consume=1",
    "machine-repaired:produce=1,frontends=1,roll=any,send_fences=any,restart=1,replicas=2",
    "machine:produce=1,replicas=1,roll=1,seal_orphans=any,lose=1,callers=today",
]


def drawn_condition(dice, name):
    literals = [(dice.choice(ATOMS), dice.random() < 0.5) for _ in range(dice.randint(1, 2))]
    joined = dice.choice([all, any])

    def condition(state):
        return joined(atom(state) == wanted for atom, wanted in literals)

    condition.__name__ = name
    return condition


@cache
def plain_graph(name):
    settings = scope_named(name).machine
    return FairGraph(start_of(settings), settings.budget)


@pytest.fixture(params=BUDGETS)
def generated(request):
    """Return a budget's model without its own properties, its plain graph, and some dice."""
    model = replace(scope_named(request.param).build(), laws=(), progress=())
    return model, plain_graph(request.param), Random(request.param)


@pytest.mark.long_except(every=2)
def test_generated_liveness_has_the_verdicts_of_a_plain_search_for_fair_cycles(generated):
    model, graph, dice = generated
    pairs = [[drawn_condition(dice, f"{it}{number}") for it in "pq"] for number in range(30)]

    report = traced(with_leads_to(model, pairs))

    expected = [graph.leads_to(*pair) for pair in pairs]
    assert [it.verdict == "holds" for it in report.laws] == expected
    assert report.states == len(graph.states)
    assert 3 <= sum(expected) <= 27


def test_generated_action_properties_fail_after_as_many_steps_as_in_a_plain_search(generated):
    model, graph, dice = generated
    depths = set()
    while len(depths) < 3 or None not in depths:
        kept = lasts_until(drawn_condition(dice, "p"), drawn_condition(dice, "q"))

        trace = traced(with_own_invariants(model, [kept], is_scripted=False)).trace

        depths.add(depth := graph.steps_to_violation(kept))
        assert (trace and len(trace.moves)) == depth


def lasts_until(first, second):
    def lasts(before, after):
        return not first(before) or first(after) or second(after)

    return lasts


def test_the_search_of_whole_states_agrees_on_a_budget_with_timers():
    model = scope_named(
        "machine:produce=1,roll=1,lose=1,frontends=1,replicas=1,seal_orphans=any"
    ).build()
    for name in built_in_pairs():
        model = with_built_in(model, name, is_asked=True)

    fast, plain = traced(model), search(model, options=Options(engine="plain"))

    assert (fast.states, fast.transitions) == (plain.states, plain.transitions)
    assert fast.laws == plain.laws
    assert fast.trace.loop == plain.trace.loop


def test_an_action_property_that_fails_first_comes_before_an_invariant():
    def nothing_is_fenced(before, after):
        return invariants.has_fenced_segment(after) <= invariants.has_fenced_segment(before)

    result = check("machine:produce=2,roll=1", invariants=[nothing_is_fenced])

    assert (result.invariant, len(result.steps)) == ("nothing_is_fenced", 3)


def test_a_coordinator_begins_no_failover_while_its_own_is_under_way():
    """[TDY-35] Otherwise the fences of ever new passes could keep its seal waiting."""
    state = start_of(parse_machine("machine:produce=1,callers=today"))
    state = invariants.run(state, ("f1",), actions.produce, b"0")
    stalled = actions.take(state, Step(actions.fail_over, ("b1",), "f1", 0))

    assert actions.take(stalled, Step(actions.seal_orphans, (), "f1", 0)) is None
    assert actions.take(stalled, Step(actions.seal_orphans, (), "f2", 0)) is not None
