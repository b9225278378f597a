"""A budget is searched as it is written: with `true` and `false`, and in its own protocol."""

import json
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit

pytestmark = pytest.mark.slow

BUDGET = "machine:produce=1,roll=1"


@pytest.fixture
def command(tmp_path, monkeypatch, capsys):
    """Return a function that runs a command, where a.toml has a budget with one more setting."""
    monkeypatch.chdir(tmp_path)

    def ran(line, setting=""):
        Path("a.toml").write_text(f"[mine.budget]\nproduce = 1\nroll = 1\n{setting}", "utf-8")
        return run([*line.split(), "--format", "json"]), *capsys.readouterr()

    return ran


def states_in(result):
    code, printed, error = result
    assert code == Exit.OK, error
    return json.loads(printed)["scopes"][0]["states"]


def test_a_switch_takes_true_and_false(command):
    named = [states_in(command(f"check {BUDGET},wait={it}")) for it in (0, 1)]

    saved = [states_in(command("check a.toml", f"wait = {it}")) for it in ("false", "true")]

    assert saved == named
    assert named[0] != named[1]


@pytest.mark.parametrize(
    ("line", "setting"),
    [
        ("check a.toml --protocol today", 'callers = "documented"'),
        ("check a.toml --repaired", 'callers = "documented"'),
        ("check a.toml --protocol repaired", 'callers = "today"'),
        ("check a.toml --repaired", "repaired = false"),
        ("check a.toml --repairs keep-latch", "repairs = []"),
        ("check a.toml --repairs keep-latch", 'repairs = ["fetch-topic"]'),
        ("check a.toml --repaired", 'repaired = true\nwithout = ["keep-latch"]'),
        (f"check {BUDGET},callers=documented --protocol today", ""),
        (f"check {BUDGET},repairs=fetch-topic --repaired", ""),
        ("check machine-repaired:produce=1,without=keep-latch --repaired", ""),
        (f"simulate {BUDGET},repairs=fetch-topic --repaired", ""),
    ],
)
def test_an_option_does_not_override_the_protocol_of_a_budget(line, setting, command):
    code, _, error = command(line, setting)

    assert code == Exit.USAGE
    assert "names its protocol, and an option chooses another" in error


@pytest.mark.parametrize(
    ("option", "setting", "name"),
    [
        ("--protocol today", 'callers = "today"', f"{BUDGET},callers=today"),
        ("--protocol today", "repaired = false", f"{BUDGET},callers=today"),
        ("--repaired", "repaired = true", "machine-repaired:produce=1,roll=1"),
        ("--repairs fetch-topic", 'repairs = ["fetch-topic"]', f"{BUDGET},repairs=fetch-topic"),
        ("--repairs keep-latch", 'callers = "today"', f"{BUDGET},callers=today,repairs=keep-latch"),
    ],
)
def test_an_option_may_repeat_a_setting_or_add_another(option, setting, name, command):
    saved, named = command(f"check a.toml {option}", setting), command(f"check {name}")

    assert states_in(saved) == states_in(named)
