"""The stored schedules on Malachi itself, for whoever has a compiled checkout of v0.30.0."""

import os

import pytest

from malachi_model import check_servers
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit

CHECKOUT = os.environ.get("MALACHI_CHECKOUT")

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not CHECKOUT, reason="MALACHI_CHECKOUT names no compiled v0.30.0"),
]


def test_each_stored_schedule_shows_its_bug_and_its_control_does_not():
    result = check_servers(CHECKOUT, runs=100)

    stored = result.as_json()["stored"]
    assert result, str(result)
    assert [it["name"] for it in stored if not it["shown"] or it["shown_by_control"]] == []


def test_a_bug_that_is_only_said_to_be_fixed_fails():
    result = check_servers(CHECKOUT, runs=0, fixed=["blank-primary"], shrink=False)

    assert result.as_json()["failure"]["fixed_bugs"] == ["blank-primary"]


def test_a_damaged_copy_gets_the_time_that_the_scrubber_needs_by_default(tmp_path):
    moves = ["produce n1", "wait 0", "roll n1", "wait 1100", "damage n2 1", "crash n2"]
    (file := tmp_path / "damage.toml").write_text(f'format = "malachi-schedule/1"\nmoves = {moves}')

    assert run(["conform", "servers", CHECKOUT, "--schedule", str(file)]) == Exit.OK


def test_the_servers_follow_walks_of_the_machine():
    result = check_servers(CHECKOUT, walks=50)

    assert result, str(result)


@pytest.mark.parametrize(
    ("budget", "is_confirmed"),
    [
        ("machine:produce=1,roll=1,fail_over=1,consume=1,callers=today", True),
        ("machine-low-horizon:callers=today", False),
    ],
)
def test_a_counterexample_is_confirmed_or_impossible(budget, is_confirmed):
    report = check_servers(CHECKOUT, follow=budget).as_json()

    assert (report["confirmed"], bool(report["impossible"])) == (is_confirmed, not is_confirmed)
