"""The random walks of the machine, and its search for added harm past the known bugs."""

from random import Random

import pytest

from malachi_model.checker.check import selected_scopes, walks
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes import machine_harms, machine_walks
from malachi_model.checker.machine.walk_plans import KINDS, SETTINGS, draw_plan
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.support.exits import Exit
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow

PROTOCOLS = {"documented", "today", "repaired"}
BOUNDED = """
from dataclasses import replace

LIMIT = 40

def append(original, log, records):
    log, reply = original(log, records)
    return replace(log, records=log.records[:LIMIT]), reply
"""
MOVES_OLDER_HEADS = """
from dataclasses import replace

def apply_heal_reply(original, front, commands, tell):
    front, reply = original(front, commands, tell)
    for command in commands:
        head = front.heads.get(command.segment_id.range_id)
        if head and head.id < command.segment_id and hasattr(command, "replica_set"):
            moved = replace(head, replica_set=command.replica_set)
            front = replace(front, heads=front.heads.set(head.id.range_id, moved))
    return front, reply
"""
REVERSES_FOLLOWERS = """
def healed_set(original, healing):
    first, *others = original(healing)
    return (first, *reversed(others))
"""


@pytest.fixture
def few_budgets(monkeypatch):
    """Let `machine` stand for one small budget of the documented protocol, and a few walks."""
    monkeypatch.setattr(
        selected_scopes, "listed_machine_scopes", lambda: [scope_named("machine-timeout")]
    )
    monkeypatch.setattr(machine_harms, "broken_by_known_bugs", lambda *_: [])
    monkeypatch.setattr(walks, "THOROUGH_WALKS", 10)


def test_the_plans_use_every_kind_and_setting():
    words = {word for seed in range(200) for word in draw_plan(Random(seed), {}, (), "repaired")}

    assert words >= {it.name for it in (*KINDS, *SETTINGS)}


@pytest.mark.parametrize(
    "seeds",
    [range(100, 200), pytest.param(range(200, 10_000), marks=pytest.mark.long)],
    ids=["sample", "all"],
)
def test_the_walks_of_the_unchanged_rules_find_nothing(seeds):
    walks = machine_walks.Walks(PROTOCOLS, lambda scope: scope)

    assert [found[0].name for seed in seeds if (found := walks.failure_of(seed, {}))] == []
    assert walks.played == len(seeds)


@pytest.mark.usefixtures("few_budgets")
def test_a_number_of_a_change_is_tried_as_a_size_and_the_walk_is_shrunk_to_a_budget(check):
    code, out, _ = check("machine --with bounded.py --out saved", bounded_py=BOUNDED)
    again = out.split("FAIL (broken): ")[1].split(": a run")[0]

    assert code == Exit.BROKEN
    assert "The run has 1 step, in machine:write=1," in out
    assert "batch=41" in again
    assert check(f"{again} --with bounded.py")[0] == Exit.BROKEN
    assert run(["judge", "saved", "--with", "bounded.py"]) == Exit.OK


@pytest.mark.usefixtures("few_budgets")
@pytest.mark.parametrize(
    ("text", "code"),
    [(MOVES_OLDER_HEADS, Exit.BROKEN), (REVERSES_FOLLOWERS, Exit.OK)],
    ids=["harm", "choice"],
)
def test_beside_a_known_bug_a_change_is_blamed_for_added_harm_but_not_for_a_choice(
    check, monkeypatch, text, code
):
    monkeypatch.setattr(
        machine_harms, "broken_by_known_bugs", lambda *_: [scope_named("machine-move")]
    )

    found, out, _ = check("machine --with mine.py", mine_py=text)

    assert found == code, out


@pytest.mark.usefixtures("few_budgets")
def test_a_rule_that_raises_in_a_walk_is_reported_with_its_line_and_the_run(check):
    text = "def append(original, log, records):\n    1 / (len(records) - 31)\n"
    text += "    return original(log, records)\n"

    code, _, error = check("machine --with mine.py", mine_py=text)

    assert code == Exit.USAGE
    assert "mine.py:2" in error
    assert "write(key=" in error
