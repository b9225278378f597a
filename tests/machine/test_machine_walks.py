"""The machine's random walks and contracts, and its search for harm past the known bugs."""

import re
from random import Random

import pytest

from malachi_model.checker.check import selected_scopes, walks
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes import machine_harms, machine_walks
from malachi_model.checker.machine.scopes.comparing import Change, Log
from malachi_model.checker.machine.scopes.contracts import broken_contracts
from malachi_model.checker.machine.settings.budgets import CONSTANTS
from malachi_model.checker.machine.walking.walk_plans import all_kinds
from malachi_model.checker.machine.walking.walks import Walker
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.support.exits import Exit
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow

PROTOCOLS = ("documented", "today", "repaired")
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
TIMEOUT_IS_DONE = """
from malachi_model.spec.replies import Failed, Ok

def apply_heal_reply(original, front, commands, tell):
    front, reply = original(front, commands, tell)
    return front, Ok() if isinstance(reply, Failed) else reply
"""
FORGETS_ITS_WAIT = """
from dataclasses import replace

def fences_to_send(original, front, now, retry_after):
    after, rolls = original(front, now, retry_after)
    return replace(after, fencing=front.fencing), rolls
"""
WAIT = "a_sent_fence_is_marked"
OTHER_PRIMARY = """
def failover_plan(original, metadata, live, answers, *rest):
    last = {it: heard[::-1] for it, heard in sorted(answers.items())}
    plan = original(metadata, live, answers, *rest)
    return tuple(reordered(command, last) for command in plan)

def reordered(command, answers):
    if not hasattr(command, "replica_set"):
        return command
    first = max(answers[command.segment_id], key=lambda it: it.end_offset).broker
    others = [it for it in command.replica_set if it != first]
    return type(command)(command.segment_id, (first, *others))
"""
NEW_ACTION = """
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import require

def tidy(state):
    {}

SPONTANEOUS = {{tidy: [()]}}
"""


@pytest.fixture
def few_budgets(monkeypatch):
    """Let `machine` stand for one small budget of the documented protocol, and a few walks."""
    monkeypatch.setattr(
        selected_scopes, "listed_machine_scopes", lambda: [scope_named("machine-timeout")]
    )
    monkeypatch.setattr(machine_harms, "STATES_FOR_CONTRACTS", 0)
    monkeypatch.setattr(machine_harms, "broken_by_known_bugs", lambda *_: [])
    monkeypatch.setattr(walks, "USUAL", (10, 0))


@pytest.fixture
def aimed(few_budgets, monkeypatch):  # noqa: ARG001 - it builds on that
    """Add two short aimed trials."""
    monkeypatch.setattr(walks, "USUAL", (10, 2))
    monkeypatch.setattr(machine_walks, "AIMED_STEPS", 4_000)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_the_walks_of_each_protocol_have_every_action_and_setting(protocol):
    drawn = machine_walks.Walks(Change(), [protocol]).drawn
    budgets = [drawn(Random(seed), protocol, {}, is_safe=False) for seed in range(150)]

    words = {word for it in budgets for word in (*it.budget, *it.constants)}

    assert words >= {*all_kinds(), *CONSTANTS} - {"brokers", "soft_racks", "written", "in_order"}
    assert {it.constants.get("frontends", 2) for it in budgets} >= {2, 3}


@pytest.mark.parametrize(
    "seeds",
    [range(100, 200), pytest.param(range(200, 10_000), marks=pytest.mark.long)],
    ids=["sample", "all"],
)
def test_the_walks_of_the_unchanged_rules_find_nothing(seeds):
    plain = [*machine_walks.Walks(Change(), PROTOCOLS).plain(seeds)]

    assert [failure.run.harm for trial in plain for failure in trial.failures()] == []
    assert sum(trial.walks for trial in plain) == len(seeds)


@pytest.mark.parametrize(
    "seeds",
    [range(60), pytest.param(range(60, 3_000), marks=pytest.mark.long)],
    ids=["sample", "all"],
)
def test_the_repaired_protocol_keeps_every_contract(seeds):
    change, broken, calls = Change(), {}, set()
    drawn = machine_walks.Walks(change, ["repaired"]).drawn
    for seed in seeds:
        dice, log = Random(seed), Log()
        settings = drawn(dice, "repaired", {}, is_safe=True)
        list(Walker(change.start(settings)).drawn(dice, settings.budget, log.take))
        for tried in log:
            broken |= dict.fromkeys(broken_contracts(tried.before, tried.events), seed)
            calls.update(it.event.call for it in tried.events)

    assert broken == {}
    assert calls >= {"produce", "refresh", "store_append", "store_fence", "failover_plan"}


@pytest.mark.usefixtures("few_budgets")
def test_a_number_of_a_change_is_tried_as_a_size_and_the_walk_is_shrunk_to_a_budget(check):
    code, out, _ = check("machine --with bounded.py --out saved", bounded_py=BOUNDED)
    again = out.split("FAIL (broken): ")[1].split(": a run")[0]

    assert code == Exit.BROKEN
    assert int(re.search(r"The run has (\d+) steps?, in machine:\w+=1,", out)[1]) <= 4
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


@pytest.mark.usefixtures("few_budgets")
def test_a_number_of_a_change_is_tried_as_the_size_of_a_record(check):
    text = "def serve(original, *given):\n    reply = original(*given)\n"
    text += "    large = any(len(it.value) >= 50_000 for it in getattr(reply, 'records', ()))\n"
    text += "    return Eof() if large else reply\n"

    code, out, _ = check(
        "machine --with mine.py", mine_py=f"from malachi_model.spec.replies import Eof\n{text}"
    )

    assert code == Exit.BROKEN
    assert "record_bytes=50000" in out


@pytest.mark.usefixtures("aimed")
def test_a_broken_contract_fails_the_machine_with_its_sentence_unless_it_is_turned_off(check):
    code, out, _ = check("machine -x --with mine.py --out saved", mine_py=FORGETS_ITS_WAIT)

    assert code == Exit.BROKEN
    assert f"broken: {WAIT} [ROL-" in out
    assert "Contract: The roll and the awaited fence carry the time of the last send." in out
    assert "See it again: malachi-model check machine -x --with mine.py" in out
    assert run(["judge", "saved", "--with", "mine.py"]) == Exit.OK
    assert check(f"machine --with mine.py --without {WAIT}")[0] == Exit.OK


@pytest.mark.parametrize(("most", "is_broken"), [(1, False), (0, True)])
def test_a_page_may_end_early_unless_it_is_empty(check, most, is_broken):
    short = f"""
from malachi_model.spec.vocabulary import Page
def read_consume(original, front, range_id, cursor, most, read):
    page = original(front, range_id, cursor, 1, read)
    return page if {most} or not isinstance(page, Page) else Page((), cursor, ())
"""
    without = "--without own_writes_are_served --without consumer_catches_up"
    without += " --without new_consumer_catches_up --without new_record_is_read"
    budget = f"machine:write=2,consume=1,frontends=1 {without}"

    _, out, errors = check(f"{budget} --with mine.py", mine_py=short)

    assert "PASS" in out, errors
    assert ("broken contract: a_page_with_room" in out) == is_broken


def test_a_named_budget_only_lists_a_broken_contract(check):
    code, out, _ = check("machine:produce=1,roll=1 --with mine.py", mine_py=FORGETS_ITS_WAIT)

    assert code == Exit.OK
    assert f"broken contract: {WAIT} [ROL-" in out
    assert WAIT in out.partition("PASS: ")[2]


@pytest.mark.usefixtures("aimed")
def test_harm_is_reported_before_a_broken_contract(check):
    text = FORGETS_ITS_WAIT + BOUNDED.replace("LIMIT = 40", "LIMIT = len('....')")

    code, out, _ = check("machine --with mine.py", mine_py=text)

    assert code == Exit.BROKEN
    assert "broken: acknowledged_is_durable" in out


@pytest.mark.usefixtures("aimed")
def test_a_walk_of_the_documented_protocol_loses_a_command_on_any_number_of_cores(check):
    one, two = (
        check(f"machine -x --with mine.py --jobs {jobs}", mine_py=TIMEOUT_IS_DONE)
        for jobs in (1, 2)
    )

    assert one[0] == two[0] == Exit.BROKEN
    assert "_command(after=" in one[1]
    assert one[1].partition("The run has")[2] == two[1].partition("The run has")[2] != ""


@pytest.mark.usefixtures("aimed")
def test_another_free_choice_is_not_blamed_and_the_counts_do_not_depend_on_the_cores(check):
    one, two = (
        check(f"machine --with mine.py --jobs {jobs}", mine_py=OTHER_PRIMARY) for jobs in (1, 2)
    )

    assert one[0] == two[0] == Exit.OK, one[1]
    assert one[1].partition("PASS")[2] == two[1].partition("PASS")[2]


@pytest.mark.usefixtures("aimed")
@pytest.mark.parametrize(
    ("body", "code"),
    [
        ("state.do(actions.refresh)", Exit.OK),
        ("require(len(state.live) < 4); state.disks = type(state.disks)()", Exit.BROKEN),
    ],
    ids=["known bugs", "own harm"],
)
def test_with_a_new_action_a_harm_counts_unless_a_known_bug_explains_it(check, body, code):
    found, out, _ = check("machine --with mine.py", mine_py=NEW_ACTION.format(body))

    assert found == code, out
