"""`--protocol` chooses the protocol in every command that takes one."""

from io import StringIO

import click
import pytest

from malachi_model import reach
from malachi_model.checker.commands import options
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.repair_table import REPAIRS


@click.command()
@options.protocol_name_options("Choose.")
def chosen(repairs, protocol_name):
    """A command body that only returns the protocol options it was given."""
    return repairs, protocol_name


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("", ((), None)),
        ("--protocol documented", ((), "documented")),
        ("--protocol repaired", (tuple(REPAIRS), "repaired")),
        ("--repaired", (tuple(REPAIRS), None)),
        ("--protocol repaired --repaired", (tuple(REPAIRS), "repaired")),
        ("--protocol target", ((), "target")),
    ],
)
def test_a_command_is_told_the_protocol_and_its_repairs(arguments, expected):
    assert chosen.main(arguments.split(), standalone_mode=False) == expected


@pytest.mark.parametrize("protocol", ["documented", "target"])
@pytest.mark.parametrize("other", ["--repaired", "--repairs=x"])
def test_only_the_repaired_protocol_has_repairs(protocol, other):
    with pytest.raises(click.UsageError, match=f"--protocol {protocol} has no repairs"):
        chosen.main(["--protocol", protocol, other], standalone_mode=False)


def test_a_command_without_the_target_says_so_in_one_line(capsys):
    assert run(["compare", "--protocol", "target"]) == Exit.USAGE
    said = capsys.readouterr()

    assert said.out == ""
    assert said.err.count("\n") == 1
    assert "`compare` does not take --protocol target. For the target" in said.err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("own", "budget"),
    [("today", "machine:produce=1,callers=today"), ("repaired", "machine-repaired:produce=1")],
)
def test_judge_takes_only_the_protocol_of_a_case(own, budget, tmp_path, capsys):
    case = tmp_path / "case.toml"
    reach(budget, lambda state: bool(state.disks)).save(case)

    for name in ("today", "repaired", "target"):
        code = run(["judge", str(case), "--protocol", name])
        said = capsys.readouterr().err

        assert (code, said.count("\n")) == ((Exit.OK, 0) if name == own else (Exit.USAGE, 1))


@pytest.mark.slow
@pytest.mark.parametrize("what", [[], ["machine:produce=1"], ["machine:produce=1,callers=today"]])
def test_explore_opens_the_machine_in_todays_protocol(what, monkeypatch, capsys):
    monkeypatch.setattr("sys.stdin", StringIO())

    assert run(["explore", *what, "--protocol", "today", "--terminal"]) == Exit.OK
    assert "callers=today" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize("what", ["lesson-1", "roll", "target"])
def test_explore_refuses_today_for_something_of_another_protocol(what, capsys):
    assert run(["explore", what, "--protocol", "today", "--terminal"]) == Exit.USAGE
    assert capsys.readouterr().err.count("\n") == 1
