"""Formats a run as a Markdown summary for CI, and as GitHub annotations."""

from collections.abc import Iterator

from malachi_model.checker.conform.frontend.formats.terminal import ending_lines, untested_lines
from malachi_model.checker.conform.frontend.formats.tested import lines_on_tested_code
from malachi_model.checker.conform.frontend.results.causes import FailureGroup
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.conform.frontend.results.summary import Summary, causes_line, counts_line
from malachi_model.checker.support import ci_formats
from malachi_model.checker.support.ci_formats import ANNOTATIONS, escape, github_annotation
from malachi_model.checker.support.verdicts import Conclusion


def markdown_report(summary: Summary, conclusion: Conclusion) -> str:
    """Return the Markdown report, with its last rows dropped to fit GitHub's size limit."""
    heading = f"Conformance: {escape(summary.implementation)}, {conclusion.verdict}"
    above = ci_formats.markdown_page(heading, conclusion, _lines_above_rows(summary))
    notes = (*lines_on_tested_code(summary, is_verbose=False), *untested_lines(summary))
    below = "".join(f"\n{escape(line)}.\n" for line in notes)
    if summary.search.violation:
        below += f"\n{ci_formats.code_block(*summary.search.report_lines(is_verbose=False))}\n"
    rows = [f"{cause_row(each, summary.rerun)}\n" for each in summary.causes]
    shown = ci_formats.count_fitting(rows, beside=above + below)
    left_out = len(rows) - shown
    more = f"\n{left_out:,} more rows are left out.\n" if left_out else ""
    return above + "".join(rows[:shown]) + more + below


def _lines_above_rows(summary: Summary) -> Iterator[str]:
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
    if (harm := summary.search.violation) and len(causes) < ANNOTATIONS:
        text = "\n".join(summary.search.report_lines(is_verbose=False))
        yield github_annotation("error", text, title=f"{harm.name}: {harm.reason}")
    if summary.bad_endings and len(causes) < ANNOTATIONS:
        text = "\n".join(ending_lines(summary.bad_endings))
        yield github_annotation("error", text, title="The adapter did not exit with 0")
    for line in filter(None, (summary.interruption, *untested_lines(summary))):
        yield github_annotation("warning", line, title="Not tested")
