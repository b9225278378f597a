"""Generates the manual page that lists every command and option, from the program itself.

`python -m malachi_model.checker.commands.manual` prints it, and `docs/reference/commands.md` holds
the output.
"""

import inspect
import re
from collections import Counter
from collections.abc import Iterator

import click

from malachi_model.checker.commands.main import GROUPS, cli
from malachi_model.checker.support.exits import PROGRAM

WORDS = re.compile(r"`[^`]*`|[^`]+")
LIMITS = re.compile(r"\s*\[([^\]]*)\]$")
"""Matches the suffix that click adds to an option's help: `[default: 3; 1<=x<=8]`."""
PAGE = re.compile(r"docs/([\w/-]+\.md)")
SHARED = 3
"""The manual describes an option only once if at least this many commands share its help text."""
OPTIONS = ("| option | what it does |", "| --- | --- |")

INTRODUCTION = (
    "# Commands\n\n"
    "`malachi-model --help` lists the common commands, and `--help-all` lists all. Each command has"
    " its own `--help`. [Exit codes](exit-codes.md) are on their own page. `malachi-model schema`"
    " lists the schemas of the JSON reports.\n"
)


def page() -> str:
    """Return the manual page as Markdown."""
    return "\n".join(_page_lines())


def _page_lines() -> Iterator[str]:
    """Yield the lines of the page: a table of the commands, then a section for each."""
    top = click.Context(cli, info_name=PROGRAM)
    sections = {
        title: [each for name in commands for each in _command_contexts(top, name)]
        for title, commands in GROUPS.items()
    }
    rows = Counter(
        row for section in sections.values() for each in section for row in _option_rows(each)
    )
    shared = [row for row, count in rows.items() if count >= SHARED]
    yield from (INTRODUCTION, "| command | what it does |", "| --- | --- |")
    for commands in GROUPS.values():
        yield from (f"| [`{name}`](#{name}) | {said} |" for name, said in commands.items())
    yield from ("", "## Shared options\n", *OPTIONS, *shared, "")
    for title, section in sections.items():
        yield f"## {title}\n"
        for context in section:
            yield from _command_section(context, shared)


def _command_contexts(parent: click.Context, name: str) -> Iterator[click.Context]:
    """Yield the context of a command, and then those of its subcommands; none for an alias."""
    assert isinstance(parent.command, click.Group)
    command = parent.command.get_command(parent, name)
    assert command is not None
    if command.hidden:
        return
    context = click.Context(command, parent, name)
    yield context
    for inner in command.list_commands(context) if isinstance(command, click.Group) else ():
        yield from _command_contexts(context, inner)


def _command_section(context: click.Context, shared: list[str]) -> Iterator[str]:
    """Yield the manual's section on a command, with a link in place of the `shared` options."""
    command, name = context.command, context.command_path.removeprefix(f"{PROGRAM} ")
    yield f"### {name}\n"
    usage = " ".join([name, *command.collect_usage_pieces(context)[1:]])
    paragraphs = inspect.cleandoc(command.help or "").split("\n\n")
    yield f"Usage: `{usage}`\n"
    for paragraph in paragraphs:
        if not paragraph.startswith("Exit codes:"):
            yield f"{_escape_markdown(' '.join(paragraph.split()))}\n"
    rows = _option_rows(context)
    own = [row for row in rows if row not in shared]
    names = [f"`{row.split('`')[1].split()[0]}`" for row in rows if row in shared]
    if own:
        also = [f"| {', '.join(names)} | See [shared options](#shared-options). |"] * bool(names)
        yield from (*OPTIONS, *own, *also, "")
    elif names:
        yield f"[Shared options](#shared-options): {', '.join(names)}.\n"


def _option_rows(context: click.Context) -> list[str]:
    params = context.command.get_params(context)
    return [row for each in params for row in _option_row(each, context)]


def _option_row(parameter: click.Parameter, context: click.Context) -> Iterator[str]:
    """Yield the table row of an option; nothing for an argument or for `--help`."""
    record = parameter.get_help_record(context)
    if record is None or "--help" in parameter.opts or isinstance(parameter, click.Argument):
        return
    names, said = (each.replace("|", "\\|") for each in record)
    limits = LIMITS.search(said)
    text = _escape_markdown(said[: limits.start()] if limits else said)
    yield f"| `{names.replace(' RANGE', '')}` | {text}{_range_note(limits[1]) if limits else ''} |"


def _range_note(said: str) -> str:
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


def _escape_markdown(text: str) -> str:
    """Escape Markdown characters outside backticks, and turn names of manual pages into links."""
    escaped = "".join(
        each if each.startswith("`") else re.sub(r"([*_<\[\]])", r"\\\1", each)
        for each in WORDS.findall(text)
    )
    return PAGE.sub(r"[\1](../\1)", escaped)


if __name__ == "__main__":
    click.echo(page(), nl=False)
