"""The runs of the machine that the servers are given. None of this needs Elixir."""

from itertools import islice

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.servers.machine_runs import machine_run
from malachi_model.checker.conform.servers.steering import FOLLOWED, obstacles
from malachi_model.checker.conform.servers.walks import BUDGETED, start_of_walks, walk
from malachi_model.checker.machine.counterexamples.transitions import harm_by_name
from malachi_model.checker.machine.settings.connections import delay_of, link_of, node_of
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import ROOT, Step
from malachi_model.reference.releases import NEWEST

BLANK_PRIMARY = "machine:write=2,wipe=1,callers=today"


def names_in(strides):
    return [stride.step.action.__name__ for stride in strides]


def saved_case(budget, folder):
    assert run(["check", budget, "--out", str(folder)]) == Exit.BROKEN
    return str(next(folder.glob("*.toml")))


@pytest.mark.slow
def test_a_budget_gives_its_counterexample():
    found = machine_run(BLANK_PRIMARY, NEWEST, None)

    assert names_in(found.strides) == ["write", "wipe", "write"]
    assert harm_by_name(found.end, found.invariant)
    assert not found.impossible


@pytest.mark.slow
def test_a_case_keeps_its_harm_after_a_restart_of_its_frontend(tmp_path):
    found = machine_run(
        saved_case("machine:produce=2,crash=1,callers=today", tmp_path), NEWEST, None
    )

    assert (found.invariant, found.impossible) == ("acknowledged_is_durable", "")
    assert [it for stride in found.strides for it in obstacles(stride)] == [
        "the servers cannot follow crash"
    ]


@pytest.mark.slow
def test_a_case_that_needs_another_order_is_impossible_and_says_why(tmp_path, golden):
    found = machine_run(saved_case("machine-low-horizon:callers=today", tmp_path), NEWEST, None)

    assert "overtake" in found.impossible
    golden("conform servers", found.impossible)


def test_a_search_that_runs_out_of_time_is_unfinished():
    found = machine_run("machine:produce=3,roll=3,callers=today", NEWEST, 1e-9)

    assert found.unfinished
    assert (found.strides, found.impossible) == ([], "")


@pytest.mark.slow_except("machine:produce=1")
@pytest.mark.parametrize(
    "given",
    [
        "machine:produce=1",
        "machine:produce=1,callers=v0.28.3",
        "machine:produc3=1,callers=today",
        "machine:produce=1,start=5,callers=today",
        "machine:produce=1,brokers=7,callers=today",
        "machine:produce=1,frontends=1,callers=today",
        "no-such-case.toml",
        "tests/data/cases/defects/D02.toml",
    ],
)
def test_what_cannot_be_followed_is_refused_in_one_line(given, golden):
    with golden.raises("conform servers", CommandError):
        machine_run(given, NEWEST, None)


@pytest.mark.slow
def test_the_walks_take_each_action_of_their_budgets_and_repeat():
    start, missing = start_of_walks(NEWEST), set(BUDGETED)
    for seed in range(20):
        if missing:
            missing -= set(names_in(walk(start, str(seed))))

    assert missing == set()
    assert {*BUDGETED} <= {*FOLLOWED}
    assert [it.step for it in walk(start, "0")] == [it.step for it in walk(start, "0")]


def test_a_split_waits_for_the_link_to_a_head_that_its_view_does_not_list():
    state = [*islice(walk(start_of_walks(NEWEST), "7/502"), 25)][-1].after
    front = state.frontends["f1"]
    assert front.heads[ROOT].id not in state.rules.metadata(front).segments

    delay = delay_of(state, Step(actions.split, (ROOT,), "f1", 0))

    assert link_of(delay.first) == ("n1", node_of(front.heads[ROOT].replica_set[0]))
