"""A command that a user would naturally try next works, or says what to run instead."""

import io
import re
import shlex
from pathlib import Path

import pytest

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit

GUIDE = Path(__file__).resolve().parents[2] / "docs/guides/reproduce-an-incident.md"


@pytest.fixture(autouse=True)
def with_incident(tmp_path, monkeypatch):
    """Work in a temporary folder that has the guide's `incident.toml`, with empty stdin."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.stdin", io.StringIO())
    Path("incident.toml").write_text(re.search(r"(?s)```toml\n(.*?)```", GUIDE.read_text())[1])


@pytest.mark.slow
def test_a_bug_opens_in_the_explorer_by_its_name(capsys):
    assert run(["explore", "expired-range", "--terminal"]) == Exit.OK
    assert capsys.readouterr().out.startswith("expired-range: ")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "title"),
    [
        ("blank-primary", "blank-primary: "),
        ("empty-before-last", "empty-before-last: "),
    ],
)
def test_a_bug_that_is_no_protocol_bug_opens_in_the_explorer_by_its_name(bug, title, capsys):
    assert run(["explore", bug, "--terminal"]) == Exit.OK
    assert capsys.readouterr().out.startswith(title)


@pytest.mark.parametrize("bug", ["stale-ring"])
def test_the_explorer_sends_a_bug_that_it_cannot_open_to_its_description(bug, capsys):
    assert run(["explore", bug, "--terminal"]) == Exit.USAGE
    (line,) = capsys.readouterr().err.splitlines()
    assert f"because {BUGS[bug].no_run}: `malachi-model findings {bug}`" in line


@pytest.mark.parametrize(
    ("command", "last_exit"),
    [
        ("judge incident.toml --repaired", Exit.BROKEN),
        pytest.param("explore F15 --repairs keep-edge", Exit.OK, marks=pytest.mark.slow),
    ],
)
def test_the_commands_that_a_refusal_suggests_work(command, last_exit, capsys):
    """Each command is refused with advice.

    All commands in that advice are run, and none may be refused.
    """
    assert run(command.split()) == Exit.USAGE
    suggested = re.findall(r"malachi-model ((?:judge|explore) [^;`\n]+)", capsys.readouterr().err)

    exits = [run(shlex.split(it) + ["--terminal"] * ("explore" in it)) for it in suggested]

    assert Exit.USAGE not in exits
    assert exits[-1] == last_exit


def test_a_log_in_place_of_a_scope_is_told_where_it_belongs(capsys):
    assert run(["check", "my-log.jsonl"]) == Exit.USAGE
    assert "malachi-model judge" in capsys.readouterr().err
