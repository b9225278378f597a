"""Generates the manual page that lists every command and option, from the program itself.

`python -m malachi_model.checker.commands.manual` prints it, and `docs/commands.md` holds the
output.
"""

import inspect
import re
from collections.abc import Iterator

import click

from malachi_model.checker.commands.main import GROUPS, cli

WORDS = re.compile(r"`[^`]*`|[^`]+")
LIMITS = re.compile(r"\s*\[([^\]]*)\]$")
"""Matches the suffix that click adds to an option's help: `[default: 3; 1<=x<=8]`."""

INTRODUCTION = (
    "# Commands\n\n"
    "Each command answers `--help`. All of them end with the same"
    " [exit codes](formats.md#exit-codes). `--format json` writes one JSON object, whose schema"
    " `malachi-model schema COMMAND` prints.\n"
)


def page() -> str:
    """Return the manual page as Markdown."""
    return "\n".join(_lines())


def _lines() -> Iterator[str]:
    yield INTRODUCTION
    context = click.Context(cli, info_name="malachi-model")
    for title, commands in GROUPS.items():
        yield f"## {title}\n"
        for name in commands:
            command = cli.get_command(context, name)
            assert command is not None
            yield from _command(command, click.Context(command, context, name))


def _command(command: click.Command, context: click.Context) -> Iterator[str]:
    yield f"### {context.command_path}\n"
    usage = " ".join(command.collect_usage_pieces(context))
    yield f"`{context.command_path} {usage}`\n"
    for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
        yield f"{_escaped(' '.join(paragraph.split()))}\n"
    rows = [row for each in command.get_params(context) for row in _option(each, context)]
    if rows:
        yield from ("| option | what it does |", "| --- | --- |", *rows, "")
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            inner = command.get_command(context, name)
            assert inner is not None
            yield from _command(inner, click.Context(inner, context, name))


def _option(parameter: click.Parameter, context: click.Context) -> Iterator[str]:
    """Yield the table row of an option; nothing for an argument or for `--help`."""
    record = parameter.get_help_record(context)
    if record is None or "--help" in parameter.opts or isinstance(parameter, click.Argument):
        return
    names, said = (each.replace("|", "\\|") for each in record)
    limits = LIMITS.search(said)
    text = _escaped(said[: limits.start()] if limits else said)
    yield f"| `{names.replace(' RANGE', '')}` | {text}{_limits(limits[1]) if limits else ''} |"


def _limits(said: str) -> str:
    """Reword click's note on an option's default and range, for the end of a table row."""
    found = []
    for each in said.split("; "):
        at_least = re.fullmatch(r"x>=(\S+)", each)
        between = re.fullmatch(r"(\S+)<=x<=(\S+)", each)
        if at_least:
            found.append(f"at least {at_least[1]}")
        elif between:
            found.append(f"{between[1]} to {between[2]}")
        else:
            found.append(each.replace("default: ", "default "))
    return f" ({', '.join(found)})"


def _escaped(text: str) -> str:
    """Escape the Markdown characters in a string, except between backticks."""
    return "".join(
        each if each.startswith("`") else re.sub(r"([*_<\[\]])", r"\\\1", each)
        for each in WORDS.findall(text)
    )


if __name__ == "__main__":
    click.echo(page(), nl=False)
