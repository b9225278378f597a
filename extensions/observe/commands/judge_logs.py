"""Judges the event logs of a running cluster for `malachi-model judge`."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from importlib.resources import files
from io import RawIOBase
from itertools import chain
from pathlib import Path

import click

from malachi_model.checker.judge.file_verdicts import JudgeOutcome
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.job_logs import without_commands
from malachi_model.checker.support.pipes import STANDARD_INPUT
from malachi_model.checker.support.verdicts import (
    Checklist,
    Untested,
    conclude,
)
from malachi_model.checker.support.wording import cut_middle, printable
from malachi_model.extensions.observe.histories.anomalies import HistoryVerdict
from malachi_model.extensions.observe.histories.formats import judge_native
from malachi_model.extensions.observe.histories.history_files import open_sources
from malachi_model.extensions.observe.logs.anomaly_causes import TracedAnomaly, Tracer
from malachi_model.extensions.observe.logs.log_checker import WAITING, EventLogChecker, judge_events
from malachi_model.extensions.observe.logs.reading.lines import events_from_files
from malachi_model.extensions.observe.logs.reading.mapping import PACKAGE, read_mapping
from malachi_model.extensions.observe.logs.results.log_report import (
    INVARIANTS,
    KEPT,
    PARTIAL,
    LogReport,
    LogViolation,
)

AT_THE_END = frozenset({"open", "empty", "end"})
"""The problems of a log that are not printed as warnings, because the report follows at once."""


def known_check(name: str, option: click.Parameter, context: click.Context) -> object:
    """Return the name of a check of event logs. Raises BadParameter if there is none such."""
    return click.Choice(list(INVARIANTS)).convert(name, option, context)


def recorder_source() -> str:
    """Return the Elixir code that makes Malachi write an event log."""
    parts = (files(PACKAGE) / name for name in ("recorder.ex", "events.ex"))
    return "\n".join(each.read_text("utf-8") for each in parts)


def judge_logs(
    paths: Sequence[Path],
    streams: Mapping[Path, RawIOBase],
    *,
    mapping: str | None,
    clients: Path | None,
    is_all: bool,
    require: Sequence[str],
    allow_harm: bool,
    repairs: Sequence[str],
) -> JudgeOutcome:
    """Merge event logs by time, and report the first forbidden event, or more with `is_all`.

    `streams` has the content of each pipe that is already open. Raises CommandError.
    """
    report = LogReport(repairs=frozenset(repairs))
    judging = EventLogChecker(report)
    history = judge_client_history(clients, report) if clients else None
    anomalies = history.anomalies if history else []
    tracer = Tracer(judging, anomalies)
    events = events_from_files(paths, report, read_mapping(mapping) if mapping else None, streams)
    # In a file, a later line may show an earlier event to be impossible. A pipe is not waited for.
    beyond = WAITING if all(each != STANDARD_INPUT and each.is_file() for each in paths) else 0
    if not beyond:
        report.announce = partial(print_violation, is_all=is_all or bool(anomalies))
        report.warn = warn_of_damage
    is_interrupted = False
    try:
        with infrequent_gc():
            watched = tracer.watch(events) if anomalies else events
            judge_events(watched, judging, None if is_all or anomalies else beyond)
    except (KeyboardInterrupt, CommandError) as error:
        if not report.events:
            raise
        is_interrupted = isinstance(error, KeyboardInterrupt)
        code = error.code if isinstance(error, CommandError) else Exit.UNFINISHED
        report.add_flaw(
            "end", code, f"{str(error) or 'interrupted'}; the events up to that point were checked"
        )
        judging.finish()
    traced = list(tracer.traced_anomalies())
    causes = anomaly_lines(clients, traced, len(anomalies), is_judged=report.has_history)
    lines = chain(causes, report.report_lines(KEPT if is_all else 1, require))
    checklist = report.checklist(require or None, allows_harm=allow_harm)
    # An inconclusive history is already on the list, as a flaw of the report.
    if history and (anomalies or report.has_history):
        items = [*history.checklist_items(str(clients)), *checklist.items]
        checklist = replace(checklist, items=items)
    return JudgeOutcome(
        replace(checklist, next_step=next_step(checklist)),
        "judge",
        lambda: report.as_json() | {"anomalies": list(map(anomaly_json, traced))},
        (printable(cut_middle(line)) for line in lines),
        is_interrupted=is_interrupted,
    )


def next_step(checklist: Checklist) -> str:
    """Return what to do about a log that only lacks the events for some checks."""
    is_partial = any(
        isinstance(item, Untested) and item.kind == PARTIAL for item in checklist.items
    )
    if is_partial and conclude(checklist).exit_code is Exit.UNDETERMINED:
        return "log the missing events, or choose the checks that matter with --require."
    return ""


def print_violation(word: str, found: LogViolation, *, is_all: bool) -> None:
    """Print a violation at once if judging goes on after it: with `is_all`, or if it is a harm.

    The final report may come much later: a pipe can stay open for months.
    """
    if is_all or word == "harm":
        click.echo(
            without_commands(printable(cut_middle(f"{found.place}: {word}: {found.text}"))),
            err=True,
        )


def warn_of_damage(sort: str, text: str) -> None:
    """Warn at once about a damaged log, unless this sort of damage is left to the final report.

    On an open pipe, a damaged log would otherwise look like a healthy cluster.
    """
    if sort not in AT_THE_END:
        click.echo(without_commands(printable(cut_middle(text))), err=True)


def judge_client_history(path: Path, report: LogReport) -> HistoryVerdict:
    """Judge a client history, and note in `report` if it is inconclusive."""
    with open_sources([path]) as (source,):
        found = judge_native(source)
    if found.cut:
        report.add_flaw("history", Exit.USAGE, found.cut)
    elif found.unread:
        said = f"{path}: no reading to the end shows {found.unread:,} of the acknowledged records"
        report.add_flaw("history", Exit.UNDETERMINED, said)
    elif not found.delivered:
        report.add_flaw("history", Exit.UNDETERMINED, f"{path}: no client read a record")
    elif not found.anomalies and (doubt := next(iter(found.doubts()), None)):
        report.add_flaw("history", Exit.UNDETERMINED, f"{path}: {doubt}")
    else:
        report.has_history = True
    return found


def anomaly_lines(
    path: Path | None, traced: list[TracedAnomaly], total: int, *, is_judged: bool
) -> Iterator[str]:
    """Yield each traced anomaly with its cause, then a count of the rest, or `no anomaly`."""
    for anomaly, cause, text in traced:
        yield f"{path}:{anomaly.line}: {anomaly.kind}: {anomaly.text}"
        yield f"  cause: {cause or 'unknown'}: {text}"
    if total > len(traced):
        yield f"{path}: {total - len(traced):,} more anomalies are not traced"
    elif path and not total and is_judged:
        yield f"{path}: no anomaly"


def anomaly_json(one: TracedAnomaly) -> dict[str, object]:
    """Return an anomaly and its cause as a JSON object."""
    said = {"kind": one.anomaly.kind, "line": one.anomaly.line, "text": one.anomaly.text}
    return {**said, "cause": one.cause and one.cause._asdict(), "how": one.text}
