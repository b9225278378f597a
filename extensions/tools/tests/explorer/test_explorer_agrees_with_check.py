"""The explorer gives the answers of `check`, and shows what a saved run was saved for."""

import re
import sys
from pathlib import Path

import pytest

from extensions.tools.tests.explorer.test_explorer import after, look
from malachi_model.checker.commands.main import run as main
from malachi_model.checker.model.cases.case_files import case_to_toml, load_case, parse
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.tools.commands.explore import link_to, link_to_model
from malachi_model.extensions.tools.explorer.stepping.open_run import Walk
from malachi_model.extensions.tools.explorer.stepping.subjects import PROGRAMS

pytestmark = pytest.mark.slow

PINGPONG = """
def fence(original, state, head):
    original(state, head)
    state.send(ping, head)

def ping(state, head):
    state.send(pong, head)

def pong(state, head):
    state.send(ping, head)

TO_FRONTENDS = [ping]
TO_BROKERS = [pong]
"""
NEVER_RUNS = "def relist(original, state, move, seen):\n    original(state, move, seen)\n"
MINE = '''
def everywhere(state):
    """Each replica has every acknowledged record."""
    held = [record for it in state.disks for record in state.listed_records(it)]
    return "a replica lacks rec-1" if state.acknowledged and len(held) < 3 else None

def produced(state):
    return state.produced > 0

def acknowledged(state):
    """A producer has its answer."""
    return bool(state.acknowledged)
'''
JUST_SENT = """
from malachi_model import check
def just_sent(state): return state.produced > 0 and not state.disks
def acknowledged(state): return bool(state.acknowledged)
check("machine:produce=1,lose=2,frontends=1", leads_to=[(just_sent, acknowledged)])
"""
STAYS = "may stay in this state for ever"
STUCK = "machine:produce=1,fail_over=1,refresh=any,seal_orphans=any"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    Path("mine.py").write_text(MINE, "utf-8")
    yield
    PROGRAMS.clear()


def with_change(what, text):
    Path("change.py").write_text(text, "utf-8")
    return link_to_model((what,), None, (), TriedChange([Path("change.py")]), None)


def saved_by(line):
    """The link to the run that a `check` saves."""
    main(["check", *line.split(), "--out", "saved"])
    return link_to("saved")


def verdict_on(case_text):
    Path("explored.toml").write_text(case_text, "utf-8")
    return main(["judge", "explored.toml"])


def test_messages_that_loop_are_found_from_the_start_and_from_a_later_step():
    link = with_change("machine:produce=1,roll=1", PINGPONG)

    for at in (0, 3):
        found = look(link, at=at, search=60).searched

        assert found.words.startswith(f"Yes, in {8 - at} steps.")
        assert "runs_come_to_rest" in found.words
        assert look(link, at=at, take=found.way).breaking == [8]


def test_a_change_that_check_leaves_undecided_gets_no_no():
    link = with_change("machine:produce=1", NEVER_RUNS)

    assert main(["check", "machine:produce=1", "--with", "change.py"]) == Exit.UNDETERMINED
    assert re.match(r"Not known.*relist", look(link, search=60).searched.words)


@pytest.mark.parametrize(
    ("scope", "code", "answer"),
    [
        ("machine:produce=1", Exit.OK, "No."),
        ("machine:produce=1,merge=1", Exit.UNDETERMINED, "Not known"),
        ("machine:produce=2,roll=1", Exit.BROKEN, "Yes"),
    ],
)
def test_the_answer_at_the_start_is_the_verdict_of_check(scope, code, answer):
    assert main(["check", scope]) == code
    assert look(scope, search=60).searched.words.startswith(answer)


def test_the_search_remembers_an_outcome_that_an_earlier_step_has_made_due():
    Path("sent.py").write_text(JUST_SENT, "utf-8")
    stored = after(f"{link_to('sent.py')}&at=0", "f1: produce", "b1: append")

    found = look(stored.link, search=60).searched

    assert found.words.startswith("Yes, in 2 steps.")
    assert STAYS in found.words


def test_a_saved_run_opens_at_the_harm_of_the_users_invariant():
    link = saved_by("machine:produce=1 --invariant mine.py:everywhere")

    screen = look(link)

    (violation,) = screen.sides[0].violations
    assert (screen.at, screen.breaking) == (4, [4])
    assert violation.sentence == "A replica lacks rec-1."
    assert violation.invariant.startswith("everywhere: Each replica")
    assert look(link, at=0, search=60).searched.words.startswith("Yes, at step 4")
    assert look(after(f"{link}&at=0", "f2: produce").link, search=60).searched.words.startswith(
        "Not known"
    )
    assert parse(look(link, save=True).saved).found.harm == "a replica lacks rec-1"


@pytest.mark.parametrize(
    "line",
    [
        "machine:produce=1,roll=1 --leads-to mine.py:produced mine.py:acknowledged",
        "machine-repaired:produce=1,roll=1,lose=1 --invariant fenced_segment_is_sealed",
    ],
)
def test_a_saved_run_opens_at_the_end_that_misses_its_outcome(line):
    screen = look(saved_by(line))

    assert screen.breaking == [screen.at] == [len(screen.labels) - 1]
    assert STAYS in screen.sides[0].violations[0].sentence
    assert main(["judge", "saved"]) == Exit.OK


def test_a_witness_opens_at_the_state_that_it_reaches_and_violates_nothing():
    screen = look(saved_by("machine:produce=1 --reach mine.py:acknowledged"))

    assert (screen.at, screen.breaking) == (4, [])
    assert "reaches acknowledged" in screen.flags[4]


def test_a_run_that_an_earlier_version_saved_opens_at_its_end_too():
    saved_by("machine:produce=1 --invariant mine.py:everywhere")
    (file,) = Path("saved").glob("*.toml")
    assert parse(case_to_toml(load_case(file))) == load_case(file)
    about = "This run was found for everywhere, which is not checked when it is played."
    text = re.sub(r"(?s)\[found\].*?(?=\[\[steps)", "", file.read_text("utf-8"))
    file.write_text(re.sub(r"(?m)^about = .*", f'about = "{about}"', text), "utf-8")

    screen = look(link_to("saved"))

    assert (screen.at, screen.breaking) == (4, [4])


def test_a_built_in_violation_of_liveness_is_saved_as_expected_by_check_and_the_explorer():
    link = saved_by(f"{STUCK} --without produce_succeeds")
    screen = look(link, save=True)
    own = look(f"scope={STUCK}&steps={steps_of(link)}&at={screen.at}", save=True)

    assert "not" not in screen.about
    for case in (load_case(next(Path("saved").glob("*.toml"))), parse(screen.saved)):
        assert (case.breaks.invariant, case.breaks.step) == ("range_takes_writes", len(case.steps))
    assert parse(own.saved).breaks == parse(screen.saved).breaks
    assert "range_takes_writes" in own.saved_remark
    assert verdict_on(own.saved) == Exit.OK


def steps_of(link):
    return ",".join(Walk(link).tokens)
