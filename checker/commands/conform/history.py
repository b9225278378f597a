"""`malachi-model conform history`: judges what the clients of a running cluster saw."""

from pathlib import Path

import click

from malachi_model.checker.commands.options import Format, format_option
from malachi_model.checker.conform.parallel import rarely_collecting
from malachi_model.checker.exits import CommandError, Exit
from malachi_model.checker.judge import report
from malachi_model.checker.judge.formats import judge_files
from malachi_model.checker.judge.sources import HistoryError, opened
from malachi_model.checker.output import say, write_json
from malachi_model.checker.protocol.terms import printable


@click.command()
@click.argument(
    "paths", nargs=-1, required=True, type=click.Path(path_type=Path), metavar="FILE..."
)
@click.option(
    "--complete",
    is_flag=True,
    help="Clients read everything, from beginning to end: what they were not given is lost.",
)
@format_option
def history(paths: tuple[Path, ...], form: Format, *, complete: bool) -> Exit:
    """Judge a history of clients: lost, duplicated, reordered and phantom records.

    FILE is a history in malachi-history/1, which holds a line of JSON for each call of a client and
    for each answer (`malachi-model schema history`), a history.edn of Jepsen or Maelstrom, or the
    logs of Kafka's verifiable producers and consumers, all of them at once. `-` is standard input.
    docs/histories.md shows how to record one, docs/histories-from-other-tools.md how to get logs.
    """
    if paths.count(Path("-")) > 1:
        raise CommandError("standard input can be read once")
    try:
        with opened(paths) as sources, rarely_collecting():
            verdict = judge_files(sources, is_complete=complete)
    except HistoryError as error:
        raise CommandError(str(error)) from None
    if form == "json":
        write_json("conform-history", report.content(verdict))
    else:
        for line in report.lines(verdict):
            say(printable(line))
    if verdict.cut:
        raise CommandError(verdict.cut, verdict.exit())
    return verdict.exit()
