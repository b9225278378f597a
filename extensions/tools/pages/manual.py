"""Generates the manual page that lists every command, from the program itself.

`python -m malachi_model.extensions.tools.pages.manual` prints it, and `docs/reference/commands.md`
holds the output.
"""

from collections.abc import Iterator

import click

from malachi_model.checker.commands.main import GROUPS, cli

INTRODUCTION = (
    "# Commands\n\n"
    "Each command describes its arguments and options, as in `malachi-model check --help`."
    " All commands use the same [exit codes](exit-codes.md).\n"
)


def page() -> str:
    """Return the manual page as Markdown."""
    lines = [INTRODUCTION]
    for title, commands in GROUPS.items():
        lines.append(f"## {title}\n")
        for name, summary in commands.items():
            lines += [f"- `{name}`: {summary}", *_subcommand_items(name)]
        lines.append("")
    return "\n".join(lines)


def _subcommand_items(name: str) -> Iterator[str]:
    """Yield a list item for each subcommand of a command."""
    context = click.Context(cli)
    group = cli.get_command(context, name)
    if not isinstance(group, click.Group):
        return
    for inner in group.list_commands(context):
        command = group.get_command(context, inner)
        if command is not None:
            yield f"  - `{name} {inner}`: {command.get_short_help_str(limit=100)}"


if __name__ == "__main__":
    click.echo(page(), nl=False)
