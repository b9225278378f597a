"""`malachi-model conform history`: judges what the clients of a running cluster saw."""

from collections.abc import Mapping, Sequence
from pathlib import Path

import click

from malachi_model.checker.commands.file_verdicts import JudgeOutcome
from malachi_model.checker.commands.options import Format, complete_option, format_option
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.wording import printable
from malachi_model.extensions.observe.histories import history_report
from malachi_model.extensions.observe.histories.formats import judge_files
from malachi_model.extensions.observe.histories.history_files import open_sources


@click.command(hidden=True)
@click.argument(
    "paths", nargs=-1, required=True, type=click.Path(path_type=Path), metavar="FILE..."
)
@complete_option
@format_option
def history(paths: tuple[Path, ...], form: Format, *, is_complete: bool) -> Exit:
    """Like `judge`, for client histories only.

    FILE is a client history, a history of Jepsen or Maelstrom, or all logs of Kafka's verifiable
    producers and consumers. `-` is standard input.
    """
    if paths.count(Path("-")) > 1:
        raise CommandError("standard input can be read once")
    return judge_histories(paths, {}, is_complete=is_complete).show(form)


def judge_histories(
    paths: Sequence[Path],
    copies: Mapping[Path, Path],
    *,
    tool: str | None = None,
    is_complete: bool = False,
) -> JudgeOutcome:
    """Judge one history, or Kafka's logs of one run. Raises CommandError.

    `copies` has a file with the content of each pipe that was already read. `tool` names the format
    (`history`, `kafka` or `jepsen`), which is otherwise detected.
    """
    with open_sources(paths, copies) as sources, infrequent_gc():
        verdict = judge_files(sources, is_complete=is_complete, tool=tool)
        name = sources[0].name if len(sources) == 1 else "Kafka's logs"
    lines = map(printable, history_report.report_lines(verdict))
    warnings = [verdict.cut] if verdict.cut else []
    return JudgeOutcome(
        verdict.checklist(name),
        "conform-history",
        lambda: history_report.json_report(verdict),
        lines,
        warnings,
    )
