"""`--protocol` chooses the protocol in every command that takes one."""

import click
import pytest

from malachi_model.checker.commands import options
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.repair_table import REPAIRS


@click.command()
@options.protocol_options
def chosen(repairs, is_target):
    """A command body that only returns the protocol options it was given."""
    return repairs, is_target


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("", ((), False)),
        ("--protocol documented", ((), False)),
        ("--protocol repaired", (tuple(REPAIRS), False)),
        ("--repaired", (tuple(REPAIRS), False)),
        ("--protocol repaired --repaired", (tuple(REPAIRS), False)),
        ("--protocol target", ((), True)),
    ],
)
def test_a_command_is_told_the_protocol_and_its_repairs(arguments, expected):
    assert chosen.main(arguments.split(), standalone_mode=False) == expected


@pytest.mark.parametrize("protocol", ["documented", "target"])
@pytest.mark.parametrize("other", ["--repaired", "--repairs=x"])
def test_only_the_repaired_protocol_has_repairs(protocol, other):
    with pytest.raises(click.UsageError, match=f"--protocol {protocol} has no repairs"):
        chosen.main(["--protocol", protocol, other], standalone_mode=False)


@pytest.mark.parametrize("command", ["compare", "cluster"])
def test_a_command_without_the_target_says_so_in_one_line(command, capsys):
    assert run([command, "--protocol", "target"]) == Exit.USAGE
    said = capsys.readouterr()

    assert said.out == ""
    assert said.err.count("\n") == 1
    assert f"`{command}` does not take --protocol target. For the target" in said.err
