"""The machine's further inputs, and how its optional modules follow a user's file."""

import ast
from dataclasses import replace
from pathlib import Path

import pytest

import malachi_model
from malachi_model.checker.check import select, selected_scopes, walks, wider_faults
from malachi_model.checker.check.plan import Result
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.settings.budgets import BUDGETED, CONSTANTS
from malachi_model.checker.machine.settings.usages import usages
from malachi_model.checker.machine.steps.moves import start_in
from malachi_model.checker.model.scopes.scopes import no_such_scope, scope_named
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.machine import actions, invariants, optional
from malachi_model.reference.machine.optional.groups import commit, rejoin
from malachi_model.reference.machine.optional.racks import relabel
from malachi_model.reference.machine.optional.requests import write
from malachi_model.reference.machine.state import ROOT
from malachi_model.spec.replies import Eof
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow

MEGABYTE = 1 << 20


def start(budget):
    return start_in(scope_named(f"machine:{budget}").build())


def test_a_run_has_large_and_small_records_and_its_messages_stay_short():
    state = start(f"produce=1,batch=5,record_bytes={MEGABYTE}")

    (sent,) = actions.outcomes(state, actions.produce, "f1")

    (message,) = sent.network
    values = [record.value for record in message.arguments[0].records]
    assert [*map(len, values)] == [MEGABYTE, 5, MEGABYTE, MEGABYTE, 5]
    assert values[0].decode() == "rec-1"
    assert len(str(message)) < 2_000


def test_a_mistake_with_large_records_shows_only_at_their_size():
    def small_only(original, *given):
        reply = original(*given)
        return (
            Eof()
            if any(len(it.value) > MEGABYTE for it in getattr(reply, "records", ()))
            else reply
        )

    def verdict(size):
        budget = f"machine:produce=1,record_bytes={size}"
        return malachi_model.check(budget, rules={"serve": small_only}).verdict

    assert (verdict(MEGABYTE), verdict(MEGABYTE + 1)) == ("holds", "broken")


def test_a_symbolic_search_does_not_pass_large_records(check):
    assert check("machine-repaired:produce=1,record_bytes=99 --data symbolic")[0] == 3


@pytest.mark.parametrize(("soft", "is_stored"), [(0, False), (1, True)])
def test_only_a_soft_policy_places_a_segment_in_too_few_racks(soft, is_stored):
    state = start(f"produce=1,relabel=1,racks=3,soft_racks={soft}")
    state = invariants.run(state, ("f1",), relabel, "aaab")

    assert bool(invariants.run(state, ("f1",), actions.produce, b"0").acknowledged) == is_stored


def test_a_consumer_that_rejoins_is_back_at_its_last_commit():
    state = start("write=1,commit=1,rejoin=1,batch=3")
    for action, *arguments in (write, b"0"), (commit, 0), (actions.consume,):
        state = invariants.run(state, ("f1",), action, *arguments)

    resumed = invariants.run(state, ("f2",), rejoin)

    assert (state.cursors[ROOT].offset, resumed.cursors[ROOT].offset) == (3, 1)


BUDGETS = {
    **dict.fromkeys(("produce", "append", "replicate", "acknowledge"), "write=1"),
    **dict.fromkeys(("roll", "send_fences", "fence", "seal"), "write=1,close=1"),
    **dict.fromkeys(("split", "merge"), "write=1,reshape=2"),
    "refuse": "write=2,roll=1",
    "relist": "write=1,close=1,move=1",
    "expire": "write=1,close=1,drop=1",
}


@pytest.mark.parametrize("action", BUDGETS)
def test_an_optional_action_performs_the_users_version_of_a_step_that_it_stands_for(check, action):
    text = f"""
from malachi_model.reference.machine.state import State

class Noting(State):
    has_run: bool = False

def {action}(original, state, *arguments):
    original(state, *arguments)
    state.has_run = True

def never_runs(state):
    return not state.has_run

ALWAYS = [never_runs]
"""
    line = f"machine-repaired:{BUDGETS[action]},frontends=1 --with mine.py"

    assert check(f"{line} --without never_runs", mine_py=text)[0] == Exit.OK
    assert "broken: never_runs" in check(line)[1]


def test_a_seal_without_its_size_fails_as_an_action_too(check):
    text = "def seal(original, state, head, end, size):\n    original(state, head, end, 0)\n"

    code, out, _ = check("machine-retention --with mine.py", mine_py=text)

    assert code == Exit.BROKEN
    assert "broken: retention_keeps_to_its_limits" in out


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("def expire(state):\n    state.produced += 0\n", "needs your expire to take"),
        ("def retain(state):\n    pass\n\nSPONTANEOUS = {retain: [()]}\n", "has a retain too"),
    ],
)
def test_a_module_that_cannot_run_with_a_file_leaves_the_check_undecided(
    check, monkeypatch, text, reason
):
    scopes = [scope_named("machine-retention"), scope_named("machine-split")]
    monkeypatch.setattr(selected_scopes, "listed_machine_scopes", lambda: scopes)
    monkeypatch.setattr("malachi_model.checker.check.select.machine_jobs", lambda *_: [])

    code, out, _ = check("machine --with mine.py", mine_py=text)

    assert code == 3
    assert f"the optional retention.py {reason}" in " ".join(out.split())


def test_an_optional_action_needs_only_what_a_budget_can_name():
    needed = {word for usage in usages().values() for word in usage.needs}

    assert needed <= {*BUDGETED, *CONSTANTS, *usages()}


def test_a_module_says_which_action_leads_to_its_message():
    assert "write delay_command=1" in no_such_scope("machine:produce=1,land=1")


def test_no_optional_module_calls_a_private_function_of_another():
    for path in Path(optional.__file__).parent.glob("*.py"):
        nodes = [*ast.walk(ast.parse(path.read_text("utf-8")))]
        names = [it.name for it in nodes if isinstance(it, ast.alias)]
        names += (
            it.attr
            for it in nodes
            if isinstance(it, ast.Attribute) and ast.unparse(it.value) != "self"
        )
        assert not [name for name in names if name.startswith("_") and name != "_replace"], (
            path.name
        )


def test_a_fair_failover_replaces_a_primary_other_than_b1():
    timers = "refresh=any,consume=any,notice=any,fail_over=any,heal=any"
    budget = f"machine-repaired:write=1,stop=1,frontends=1,primaries=2,start=2,{timers}"

    assert malachi_model.check(budget).verdict == "holds"


def test_a_range_takes_writes_if_a_producers_second_try_succeeds(check):
    text = """
from malachi_model.reference.machine.state import NOW
from malachi_model.spec.vocabulary import Roll

def refuse(original, state, batch, end):
    original(state, batch, end)
    roll = Roll(batch.range_id, batch.segment_id, batch.primary, batch.base_offset)
    state.front, _ = state.rules.record_fence(state.front, roll, end, 0, NOW, state.tell)
"""
    line = (
        "machine:produce=1,roll=1,restart=1,refresh=any,frontends=1 --invariant range_takes_writes"
    )

    assert check(line)[0] == Exit.BROKEN
    assert check(f"{line} --with design.py", design_py=text)[0] == Exit.OK


THRIFTY = """
def replicate(original, state, batch, before, follower):
    if follower == batch.replica_set[-1]:
        original(state, batch, before, follower)
"""
WITH_A_STOP = "machine-repaired:produce=1,stop=1,notice=1"


def test_with_a_file_a_fault_can_hit_the_last_replica(check):
    assert check(f"{WITH_A_STOP} --with mine.py", mine_py=THRIFTY)[0] == Exit.BROKEN
    assert check(f"{WITH_A_STOP},anywhere=0 --with mine.py")[0] == Exit.OK


def test_with_a_programs_rule_a_fault_can_hit_the_last_replica():
    def needing_b3(original, metadata, live, *rest):
        return original(metadata, live, *rest) if "b3" in live else 1 // 0

    with pytest.raises(malachi_model.FunctionError):
        malachi_model.check(WITH_A_STOP, rules={"failover_candidates": needing_b3})


def test_a_run_in_which_a_question_has_widened_the_faults_can_be_saved_and_judged(check):
    text = "def b3_is_down(state):\n    return 'b3' not in state.live\n"

    assert check(f"{WITH_A_STOP} --reach ask.py --out saved", ask_py=text)[0] == Exit.OK
    assert run(["judge", "saved"]) == Exit.OK


def test_after_an_edit_a_budget_is_searched_again_with_faults_on_any_broker(check, monkeypatch):
    monkeypatch.setattr(wider_faults, "are_rules_edited", lambda: True)
    monkeypatch.setattr(select, "with_edit", lambda plan, _: replace(plan, are_rules_edited=True))

    code, out, _ = check("machine-stop machine-outage machine-wait")

    assert code == Exit.OK
    assert "1 wider budget" in out


@pytest.mark.parametrize(
    ("returning", "violated"),
    [("", "fenced_segment_is_sealed"), pytest.param(",resume=any", None, marks=pytest.mark.long)],
)
def test_a_seal_waits_for_one_of_two_paused_followers(returning, violated):
    """This is a stated limit of the repairs."""
    timers = f"seal_orphans=any,notice=any,fail_over=any,heal=any{returning}"

    found = malachi_model.check(f"machine-repaired:write=1,roll=1,pause=2,frontends=1,{timers}")

    assert (found.invariant, found.verdict) == (violated, "broken" if violated else "holds")


def test_a_known_bug_has_not_gone_if_a_file_only_takes_a_write_off_its_path(check, monkeypatch):
    scopes = [scope_named("machine-wait"), scope_named("machine:write=2,roll=1,callers=today")]
    scopes[1] = replace(scopes[1], level=None)
    monkeypatch.setattr(selected_scopes, "listed_machine_scopes", lambda: scopes)
    monkeypatch.setattr(walks, "play", lambda *_: Result())
    text = "def refuse(original, state, *rest):\n    original(state, *rest)\n"

    _, out, _ = check("machine --with mine.py", mine_py=text)

    assert "Left out, since known bugs break them: machine:write=2,roll=1" in out
    assert "Good news" not in out
