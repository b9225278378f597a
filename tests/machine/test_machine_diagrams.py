"""A trace of the machine says who acts, and its sequence diagram has an arrow for each message."""

import re
import tomllib
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.malachi.runs.messages import replay_step
from malachi_model.checker.search.traces import moves_of
from tests.support.outputs.diagram_grammar import faults_of

ROOT = Path(__file__).resolve().parents[2]
SEAL_AT_COUNTER = """
def record_fence(original, front, roll, end, *rest):
    return original(front, roll, front.offsets.get(roll.range_id, 0), *rest)
"""


def last_step(budget, names):
    """Take the first outcome of each named step. Return the last one's text and arrows."""
    model = scope_named(budget).build()
    steps, state, shown = {it.name: it for it in model.steps}, model.initial, []
    for name in names.split(", "):
        move = moves_of(steps[name], state)[0]
        shown.append(replay_step(steps[name], state, move, shown))
        state = move.parts
    return shown[-1].label, [" ".join((it.kind, *it.participants)) for it in shown[-1].messages]


WRITTEN = "f1 produce, f1 append, f1 replicate"
TOLD = ["says f2 control plane", "answers control plane f2"]


@pytest.mark.parametrize(
    ("budget", "names", "text", "arrows"),
    [
        ("", "f1 produce, f1 append", "b1: append(rec-1 for t/r0/s0)", ["says f1 b1"]),
        ("", WRITTEN, "b2: replicate(", ["says b1 b2", "answers b2 b1"]),
        ("", f"{WRITTEN}, f1 acknowledge", "f1: ack", ["answers b1 f1", "answers f1 client"]),
        (",roll=1", "f1 produce, f2 roll", "f2: roll()", ["does f2"]),
        (",roll=1", "f1 produce, f2 roll, f2 fence", "b1: fence(t/r0/s0) for f2", ["says f2 b1"]),
        (",roll=1", "f1 produce, f2 roll, f2 fence, f2 seal", "f2: seal", ["answers b1 f2", *TOLD]),
        # This defect asks no broker, so no broker may seem to answer.
        (",roll=1,defects=D02", "f1 produce, f2 roll, f2 seal", "f2: seal", ["does f2", *TOLD]),
        (",lose=1", "f1 produce, f1 lose append", "f1: lose(append", ["loses f1 b1"]),
        (",stop=1", "f1 produce, f1 stop", "stop(broker=b1)", ["does b1"]),
        (",stop=1", "f1 produce, f1 stop, f1 append", "b1: append", ["loses f1 b1"]),
        (",restart=1", f"{WRITTEN}, f1 restart, f1 acknowledge", "f1: ack", ["loses b1 f1"]),
        (",refresh=1", "f2 refresh", "f2: refresh()", TOLD[:1]),
        (",refresh=1", "f2 refresh, f2 install", "f2: install()", TOLD[1:]),
        (
            ",split=1",
            "f2 produce, f2 split",
            "f2: split",
            ["says f2 b1", "answers b1 f2", *TOLD * 2],
        ),
        (",fail_over=1", "f1 produce, f2 fail_over", "f2: fail", ["says f2 b2", "answers b2 f2"]),
        (",consume=1", "f1 consume", "f1: consume()", ["says client f1", "answers f1 client"]),
        (
            ",delay_command=1",
            "f2 delay_command, f2 produce, f2 land",
            "control plane: land(RegisterSegment) for f2",
            TOLD[:1],
        ),
    ],
)
def test_a_step_names_who_acts_and_has_its_arrows(budget, names, text, arrows):
    label, drawn = last_step(f"machine:produce=1{budget}", names)

    assert label.startswith(text)
    assert drawn == arrows


@pytest.mark.slow
def test_out_draws_the_race_that_the_guide_shows(tmp_path, monkeypatch, capsys):
    """After a change of the drawing, copy the SVG that this test writes to diagrams/race.svg."""
    monkeypatch.chdir(tmp_path)
    Path("race.py").write_text(SEAL_AT_COUNTER, "utf-8")
    budget, stem = "machine:produce=1,roll=1", "machine-produce-1-roll-1"

    assert run(["check", budget, "--with", "race.py", "--out", "found", "--jobs", "1"]) == 1
    assert run(["judge", "found", "--with", "race.py", "--out", "again"]) == 0

    assert " 5. b1: fence(t/r0/s0) for f2\n" in capsys.readouterr().out
    case = tomllib.loads(Path(f"found/{stem}.toml").read_text("utf-8"))
    assert case["steps"][4]["outcome"] == "f2: fence(t/r0/s0)"
    mermaid = Path(f"found/{stem}.mmd").read_text("utf-8")
    assert faults_of(mermaid) == []
    assert mermaid == Path(f"again/{stem}.mmd").read_text("utf-8")
    assert Path(f"found/{stem}.svg").read_bytes() == (ROOT / "diagrams/race.svg").read_bytes()
    assert "/diagrams/race.svg)" in (ROOT / "docs/guides/search-a-budget.md").read_text("utf-8")


FENCE_ALL = """
from dataclasses import replace
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import ROOT, require

def fence_all(state):
    head = state.rules.active_roll(state.front, ROOT)
    require(head)
    for broker in state.live:
        state.send(actions.fence, replace(head, primary=broker))

def stays_open(state):
    return not any("WHO" in it and it["WHO"].fenced for it in state.disks.values())

SPONTANEOUS = {fence_all: [()]}
ALWAYS = [stays_open]
"""
MARKING = r"""
from malachi_model.reference.machine.state import State

class Marking(State):
    mark: str = ""

def set_mark(state, key):
    state.mark = key

def is_unmarked(state):
    return state.mark

SPONTANEOUS = {set_mark: [('"orders" \x00\x1b[2J',)]}
ALWAYS = [is_unmarked]
"""


@pytest.mark.slow
@pytest.mark.parametrize("broker", ["b1", "b3"])
def test_of_messages_with_the_same_words_a_run_names_the_one_that_arrived(broker, tmp_path, capsys):
    (mine := tmp_path / "mine.py").write_text(FENCE_ALL.replace("WHO", broker))

    assert run(["check", "machine:produce=1,frontends=1", "--with", str(mine), "--jobs=1"]) == 1
    assert re.findall(r"\d\. (b\d): fence\(", capsys.readouterr().out) == [broker]


@pytest.mark.slow
def test_a_users_word_is_escaped_and_is_not_explained_as_a_record(tmp_path, capsys):
    (mine := tmp_path / "mine.py").write_text(MARKING)

    run(["check", "machine:set_mark=1", f"--with={mine}", f"--out={tmp_path / 'runs'}", "-v"])

    (picture,) = tmp_path.glob("runs/*.svg")
    drawn = "\n".join(ET.parse(picture).getroot().itertext())  # noqa: S314 - our own file
    for text in (drawn, capsys.readouterr().out):
        assert r'set_mark(key="orders" \x00\x1b[2J)' in text
        assert not re.search('[\0\x1b]|"orders" is a record', text)
