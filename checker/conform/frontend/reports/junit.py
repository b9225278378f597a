"""Writes a run as JUnit XML that passes the validation of Jenkins and other tools."""

from pathlib import Path

from junitparser import Skipped, TestCase

from malachi_model.checker.conform.frontend.reports.checklists import conclusion_of
from malachi_model.checker.conform.frontend.reports.summary import (
    UNDETERMINED,
    Rerun,
    Summary,
    escape_text,
    result_title,
)
from malachi_model.checker.conform.frontend.reports.terminal import failure_with_rerun
from malachi_model.checker.conform.frontend.runner.known_failures import CheckedResult
from malachi_model.checker.support.ci_formats import (
    junit_case,
    junit_failure,
    junit_verdict_suite,
    junit_xml,
)
from malachi_model.checker.support.output import write_file


def write_junit(summary: Summary, path: Path) -> None:
    """Write a run's results to `path` as JUnit XML, with one test case per scenario."""
    facts = {"implementation": escape_text(summary.implementation), "level": summary.level}
    facts |= {"claim": summary.claim, "whole": str(summary.is_whole).lower()}
    cases = []
    if summary.unstarted:
        error = junit_failure(escape_text(summary.unstarted), "error/start")
        cases.append(junit_case("the adapter starts", "adapter", error, seconds=None))
    if summary.interruption:
        facts["interrupted"] = summary.interruption
        cases.append(junit_case("every scenario is run", "run", Skipped(summary.interruption)))
    if summary.gaps:
        facts["not shown"] = escape_text("; ".join(gap.reason for gap in summary.gaps))
    for number, group in enumerate(summary.causes, 1):
        facts[f"cause {number}"] = escape_text(f"{group.title} ({group.scenario_count_text})")
    passed = [each for each in summary.weighed if each.is_expected]
    reported = (*summary.failed, *passed, *summary.untested)
    cases += (_test_case(each, summary.rerun) for each in reported)
    suites = {"malachi-model conform": cases, **junit_verdict_suite(conclusion_of(summary))}
    xml = junit_xml(suites, *facts.items(), is_strict=True)
    write_file(path, xml)


def _test_case(checked: CheckedResult, rerun: Rerun) -> TestCase:
    """Return the JUnit test case for the result of one scenario."""
    result = checked.result
    case = junit_case(
        result.scenario.id, "+".join(result.scenario.reported_profiles), seconds=result.seconds
    )
    if checked.is_expected and checked.known is not None:
        case.result = [
            Skipped(escape_text(f"known: {checked.known.reason} ({checked.known.issue})"))
        ]
    elif result.outcome in UNDETERMINED:
        case.result = [Skipped(escape_text(result.note))]
    elif result.outcome.startswith("error/") or not checked.is_expected:
        titles = (result_title(checked, each) for each in checked.unknown or (None,))
        message = escape_text("; ".join(titles))
        text = "\n".join(escape_text(line) for line in failure_with_rerun(checked, rerun))
        case.result = [junit_failure(message, result.outcome, text)]
    return case
