"""Judges what the clients of a running cluster saw, for `malachi-model judge`."""

from collections.abc import Sequence

from malachi_model.checker.judge.file_verdicts import JudgeOutcome
from malachi_model.checker.judge.inputs import Input
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.wording import printable
from malachi_model.extensions.observe.histories import history_report
from malachi_model.extensions.observe.histories.formats import judge_files
from malachi_model.extensions.observe.histories.history_files import open_sources


def judge_histories(
    inputs: Sequence[Input], *, tool: str | None, is_complete: bool = False
) -> JudgeOutcome:
    """Judge one history, or Kafka's logs of one run. Raises CommandError.

    `tool` names the format (`history`, `kafka` or `jepsen`), which is otherwise detected.
    """
    paths = [each.path for each in inputs]
    copies = {each.path: each.content_path for each in inputs if each.pipe}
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
