"""The machine and the cluster model reach the same states by the same steps."""

import random

import pytest

from malachi_model.checker.machine.counterexamples.transitions import run_of
from malachi_model.checker.machine.scopes.machine_bugs import known_bugs_in
from malachi_model.checker.machine.scopes.machine_scopes import rules_of
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.malachi.bugs.expectations import broken_budgets
from malachi_model.checker.rules.rules import RAFT
from malachi_model.checker.rules.todays_rules import rules_for_callers
from malachi_model.checker.search.explore import search
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import initial
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec.values import replace
from tests.support.machine.cluster_replay import REPLAYED, DriftError, Replay, triggered_bugs

RULES = {
    "documented": RAFT,
    "today": rules_for_callers("today", frozenset()),
    "repaired": rules_for_callers("documented", frozenset(REPAIRS)),
}
ACTIONS = [action for action in actions.ACTIONS if action.__name__ in REPLAYED]


def random_run(state, seed):
    """Yield the states of a run, which has its own budget and its own weight for each action."""
    dice = random.Random(seed)
    budget = {it: dice.choice((0, 1, 2)) for it in ACTIONS if it not in actions.MESSAGES}
    budget[actions.produce] = dice.choice((2, 3, 4))
    budget[actions.split] = dice.choice((0, 0, 1, 3))
    weights = {
        (action, frontend): dice.choice((0.2, 1, 1, 3)) * (1 if action in budget else 10)
        for action in ACTIONS
        for frontend in state.constants.frontends
    }
    while True:
        for action, frontend in sorted(weights, key=lambda it: dice.expovariate(weights[it])):
            if budget.get(action, 1) and (found := [*actions.outcomes(state, action, frontend)]):
                break
        else:
            return
        if action in budget:
            budget[action] -= 1
        state = dice.choice(sorted(found, key=lambda after: str(after.step)))
        yield state


def replayed_actions(start, rules, seeds):
    taken = set()
    for seed in seeds:
        replay, before = Replay(start, rules), start
        for after in random_run(start, seed):
            try:
                replay.follow(before, after)
            except DriftError as error:
                raise DriftError(f"seed {seed}: {error}") from None
            taken.add(after.step.action.__name__)
            before = after
    return taken


@pytest.mark.slow
@pytest.mark.parametrize("runs", [100, pytest.param(2_000, marks=pytest.mark.long)])
@pytest.mark.parametrize("protocol", RULES)
def test_random_runs_of_the_machine_replay_with_equal_states(protocol, runs):
    rules = RULES[protocol]

    taken = replayed_actions(initial(rules, is_today=protocol == "today"), rules, range(runs))

    only_of_repairs = set() if protocol == "repaired" else {"copy_tail"}
    assert {action.__name__ for action in actions.ACTIONS} - taken == {
        "retry",
        "trim",  # the cluster model refreshes first
        *only_of_repairs,
    }


@pytest.mark.slow
@pytest.mark.parametrize("runs", [12, pytest.param(200, marks=pytest.mark.long)])
@pytest.mark.parametrize("replicas", range(1, 6))
@pytest.mark.parametrize("protocol", RULES)
def test_runs_with_other_constants_replay(protocol, replicas, runs):
    rules, taken = RULES[protocol], set()
    for frontends, segment_records, wait in ((2, 1, True), (3, 2, replicas % 2)):
        start = initial(
            rules,
            is_today=protocol == "today",
            frontends=frontends,
            replicas=replicas,
            segment_records=segment_records,
            wait=wait,
        )
        taken |= replayed_actions(start, rules, range(runs))

    assert {"acknowledge", "retry", "fail_fence"} <= taken


def test_a_failover_of_two_segments_replays():
    rules = RULES["repaired"]

    assert {"split", "seal_highest"} <= replayed_actions(initial(rules), rules, [33])


@pytest.mark.parametrize(
    ("rule", "function", "complaint"),
    [
        ("forget_sealed", lambda front, *_: front, "differ in frontends"),
        ("forget_fence", lambda front, _: front, "after fail_fence"),
        ("remove", lambda log: log, "differ in disks"),
        ("end_without_fence", lambda *_: (0, 0), "has not sent this seal"),
    ],
)
def test_the_replay_notices_a_machine_that_decides_differently(rule, function, complaint):
    with pytest.raises(DriftError, match=complaint):
        replayed_actions(initial(replace(RAFT, **{rule: function})), RAFT, range(100))


@pytest.mark.slow
@pytest.mark.parametrize(
    "record",
    [it for it in broken_budgets() if not it.name.startswith("machine:")],
    ids=lambda record: record.name,
)
def test_the_bug_that_a_fix_names_is_one_that_the_cluster_model_detects(record):
    settings, model = scope_named(record.name).machine, record.build()
    trace = search(model).trace

    (named,) = known_bugs_in(settings, model, trace)

    assert named in triggered_bugs(run_of(model, trace), rules_of(settings))
