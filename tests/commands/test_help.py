"""`--help` lists the common commands, `--help-all` lists all, and every option is explained."""

import re
import subprocess
import sys

import click

from malachi_model.checker.commands.main import COMMANDS, cli, run


def every_command(group=cli, path=""):
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        yield path + name, command
        if isinstance(command, click.Group):
            yield from every_command(command, f"{path}{name} ")


def listed(option, capsys):
    assert run([option]) == 0
    return re.findall(r"(?m)^  ([a-z]+(?: [a-z-]+)?)  +[A-Z]", capsys.readouterr().out)


def test_the_short_help_lists_ten_commands_and_the_full_help_all(capsys):
    short, full = listed("--help", capsys), listed("--help-all", capsys)

    assert len(short) == 10
    assert {"check", "judge", "explain", "explore", "conform"} < {*short} < {*COMMANDS}
    assert sorted(full) == sorted(name for name, _ in every_command())


def test_every_command_and_option_has_a_sentence_of_help():
    texts = {
        f"{name} {each.name}": each.help
        for name, command in every_command()
        for each in (command, *command.params)
        if not isinstance(each, click.Argument)
    }

    assert [name for name, text in texts.items() if not (text or "").strip().endswith(".")] == []


def test_the_short_help_imports_no_command():
    modules = {place.partition(":")[0] for place in COMMANDS.values()}
    probe = (
        "import sys; from malachi_model.checker.commands.main import run; run(['--help']);"
        f"sys.exit(sorted({modules!r} & set(sys.modules)) or 0)"
    )

    done = subprocess.run([sys.executable, "-c", probe], capture_output=True, check=False)

    assert (done.returncode, done.stderr) == (0, b"")
