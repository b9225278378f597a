"""What the manual says of the API document: its stories and its functions."""

import re
from functools import partial
from pathlib import Path

import pytest

from malachi_model import check
from malachi_model.checker.calls.calls import CALL_OF_RULE
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes.machine_scopes import model_of
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.rules.rules import RAFT, with_changes
from malachi_model.checker.search.explore import search
from malachi_model.checker.traceability.broker_map import FUNCTIONS
from malachi_model.checker.traceability.machine_stories import all_stories, stories_about
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import initial
from malachi_model.spec.clauses import page
from tests.support.machine.comparing import compared
from tests.support.machine.sources import Machine, Sources

HARMS = {
    "issue 41": "consumer_catches_up",
    "seal without a fence": "acknowledged_is_durable",
    "set, not max": "produce_succeeds",
    "dropping the fence's answer": "produce_succeeds",
    "journal replay": "own_writes_are_served",
    "unrecovered range": "own_writes_are_served",
    "stale roll": "owed_roll_blocks_nothing",
    "adopt offsets after a seal": "produce_succeeds",
}
"""Some words for each story, and the invariant that its command violates."""


def violated_by(command, capsys):
    code = run([*command.split()[1:], "--jobs", "1"])
    found = re.search(r"(?m)^broken: (\w+)", capsys.readouterr().out)
    assert code == bool(found)
    return found and found[1]


def test_each_story_has_its_own_words():
    assert [stories_about(words) for words in HARMS] == [[story] for story in all_stories()]
    assert stories_about("how does a roll of a range begin") == stories_about("") == []


@pytest.mark.slow
@pytest.mark.parametrize("words", HARMS)
def test_a_command_shows_the_harm_and_needs_each_of_its_defects(words, capsys):
    (story,) = stories_about(words)
    setting, mistake, unguarded = re.search(r"(,defects=(\w+)\+?(\w*))", story.command).groups()
    corrected = story.command.replace(setting, unguarded and f",defects={unguarded}")

    assert violated_by(story.command, capsys) == HARMS[words]
    assert violated_by(corrected, capsys) is None
    assert bool(story.safeguard) == bool(unguarded)
    if unguarded:
        guarded = story.command.replace(setting, f",defects={mistake}")
        left = "split_succeeds" if mistake == "split_fences_cache" else None
        assert violated_by(guarded, capsys) == left


@pytest.mark.slow
@pytest.mark.parametrize("words", HARMS)
def test_explain_finds_a_story_by_its_words(words, capsys):
    (story,) = stories_about(words)
    for query in (words, story.name):
        assert run(["explain", query]) == 0
        assert story.command in capsys.readouterr().out


@pytest.mark.slow
def test_in_issue_41_the_node_that_splits_has_never_written():
    (story,) = stories_about("issue 41")

    steps = [step.partition("(")[0] for step in check(story.command.split()[-1]).steps]

    assert steps[:4] == ["f1: produce", "f2: refresh", "f2: install", "f2: split"]
    assert "f1: acknowledge" in steps[4:]


def test_a_stale_view_does_the_harm_of_issue_41_unless_the_control_plane_refuses():
    assert check("machine:produce=1,split=1,consume=1,defects=D71").invariant == HARMS["issue 41"]


def test_a_defect_that_never_runs_leaves_the_search_undecided(capsys):
    name = "machine:produce=1,defects=D14"

    assert check(name).verdict == "undecided"
    assert run(["check", name]) == 3
    assert "record_fence of D14" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("wait", "steps", "is_acknowledged"),
    [
        (True, "refuse seal retry", True),
        (True, "seal refuse retry", True),
        (False, "refuse seal", False),
        (True, "refuse fail_fence", False),
        (True, "fail_fence refuse", False),
        (True, "refuse restart seal", False),
        (True, "refuse seal retry fence append refuse seal", False),
    ],
)
def test_a_produce_waits_once_for_its_own_fence(wait, steps, is_acknowledged):
    state = initial(RAFT, segment_records=1, wait=wait)
    for name in f"produce fence append {steps}".split():
        (state,) = actions.outcomes(state, getattr(actions, name), "f1")

    assert not state.held
    assert bool(invariants.settled(state).acknowledged) == is_acknowledged


@pytest.mark.slow
def test_the_search_of_a_waiting_produce_finds_what_a_plain_walk_finds():
    budget = {"produce": 1, "fail_fence": 1}

    found = compared(Machine(), budget, replicas=1, segment_records=1, wait=True)

    assert (found.report.verdict, found.fallbacks) == ("holds", [])


@pytest.mark.slow
def test_the_chapter_is_right_that_the_machine_calls_every_function():
    called = set()

    def note(name, original, *given):
        called.add(name)
        return original(*given)

    rules = with_changes(RAFT, {rule: partial(note, it.name) for rule, it in CALL_OF_RULE.items()})
    optional = "machine:write=1,audit=1,commit=1,bind=1,look_up=1,frontends=1"
    listed = ("split", "unrecovered", "wait", "clock", "topics", "racks")
    for name in (*(f"machine-{it}" for it in listed), optional):
        search(model_of(name, scope_named(name).machine, rules))

    assert [it.signature for it in FUNCTIONS if it.call.name not in called] == []
    assert f"calls all {len(FUNCTIONS)} functions" in page("machine")


def test_the_machine_stays_small():
    lines = {name: text.count("\n") for name, text in Sources().texts.items()}

    assert lines["state"] + lines["actions"] + lines["invariants"] <= 1_250
    files = Path(actions.__file__).parent.rglob("*.py")
    assert sum(path.read_text("utf-8").count("\n") for path in files) < 3_100
