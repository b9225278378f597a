"""Formats a run as a Markdown summary for CI, and as GitHub annotations."""

import re
from collections.abc import Iterator
from itertools import accumulate

from malachi_model.checker.conform.frontend.reports.checklists import conclusion_of
from malachi_model.checker.conform.frontend.reports.summary import (
    FailureGroup,
    Rerun,
    Summary,
    causes_line,
    counts_line,
)
from malachi_model.checker.conform.frontend.reports.terminal import ending_lines, untested_lines
from malachi_model.checker.support.ci_formats import github_annotation, markdown_verdict
from malachi_model.checker.support.wording import printable

ANNOTATIONS = 10
"""The most annotations of one kind that GitHub shows."""
SPECIAL = re.compile(r"([\\`*_{}\[\]()#+!|<>~&$])")
"""Matches the characters that start markup, an HTML entity or a formula in Markdown."""
MOST_BYTES = 1_024 * 1_024
"""The maximum size of a step summary that GitHub accepts."""
LEFT_OUT_BYTES = 100
"""The bytes reserved for the line that says how many table rows are left out."""
WIDTH = 1_000
"""The maximum length of a string from an adapter or a user in the report."""


def markdown_report(summary: Summary) -> str:
    """Return the Markdown report, with its last rows dropped to fit GitHub's size limit."""
    above = "".join(f"{line}\n" for line in heading_lines(summary))
    below = "".join(f"\n{escape(line)}.\n" for line in untested_lines(summary))
    rows = [f"{cause_row(each, summary.rerun)}\n" for each in summary.causes]
    taken = len((above + below).encode(errors="backslashreplace")) + LEFT_OUT_BYTES
    sizes = accumulate(len(each.encode(errors="backslashreplace")) for each in rows)
    shown = sum(size <= MOST_BYTES - taken for size in sizes)
    left_out = len(rows) - shown
    more = f"\n{left_out:,} more rows are left out.\n" if left_out else ""
    return above + "".join(rows[:shown]) + more + below


def heading_lines(summary: Summary) -> Iterator[str]:
    """Yield the lines of the Markdown report that precede the rows of its table."""
    conclusion = conclusion_of(summary)
    yield f"## Conformance: {escape(summary.implementation)}, {conclusion.verdict}"
    yield ""
    yield markdown_verdict(conclusion)
    yield ""
    yield f"{escape(counts_line(summary))}."
    yield ""
    if summary.interruption:
        yield f"**The run was {escape(summary.stop_message)}.**"
        yield ""
    yield f"Level reached: **{escape(summary.level_reached)}**"
    if summary.causes:
        yield ""
        yield f"{causes_line(summary)}:"
        yield ""
        yield "| what is wrong | rule | scenarios | see it again |"
        yield "| --- | --- | --- | --- |"


def cause_row(group: FailureGroup, rerun: Rerun) -> str:
    """Return a Markdown table row for a failure cause: title, rule, count and rerun command."""
    command = f"<code>{escape(rerun.command_for(group.first.id))}</code>"
    wrong = "<br>".join(map(escape, (group.title, *group.crash_messages)))
    return f"| {wrong} | {group.rule_id} | {len(group.shown):,} | {command} |"


def github_annotations(summary: Summary) -> Iterator[str]:
    """Yield GitHub annotations: errors for the first ten causes, warnings for untested parts."""
    causes = summary.causes
    for number, group in enumerate(causes[:ANNOTATIONS], 1):
        more = len(causes) - ANNOTATIONS if number == ANNOTATIONS else 0
        follow = [f"{more:,} more causes follow"] if more > 0 else []
        text = "\n".join([*group.lines(summary.rerun), *follow])
        yield github_annotation("error", text, title=f"{group.title} ({group.scenario_count_text})")
    if summary.bad_endings and len(causes) < ANNOTATIONS:
        text = "\n".join(ending_lines(summary.bad_endings))
        yield github_annotation("error", text, title="The adapter did not exit with 0")
    for line in filter(None, (summary.interruption, *untested_lines(summary))):
        yield github_annotation("warning", line, title="Not tested")


def escape(text: str) -> str:
    """Escape a string for Markdown, as one line of at most `WIDTH` visible characters."""
    line = printable(" ".join(text.split()))
    return SPECIAL.sub(r"\\\1", line if len(line) <= WIDTH else f"{line[: WIDTH - 3]}...")
