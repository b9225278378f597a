"""Writes a run as JUnit XML that passes the validation of Jenkins and other tools."""

from pathlib import Path

from junitparser import Skipped, TestCase

from malachi_model.checker.conform.known_failures import CheckedResult
from malachi_model.checker.conform.reports.summary import (
    UNDETERMINED,
    Rerun,
    Summary,
    result_title,
    sanitise,
)
from malachi_model.checker.conform.reports.terminal import failure_with_rerun
from malachi_model.checker.support.ci_formats import case_of, junit_failure, junit_xml


def write(summary: Summary, path: Path) -> None:
    """Write the JUnit file for a run."""
    facts = {"implementation": sanitise(summary.implementation), "level": summary.level}
    facts |= {"claim": summary.claim, "whole": str(summary.is_whole).lower()}
    cases = []
    if summary.unstarted:
        error = junit_failure(sanitise(summary.unstarted), "error/start")
        cases.append(case_of("the adapter starts", "adapter", error, seconds=None))
    if summary.interruption:
        facts["interrupted"] = summary.interruption
        cases.append(case_of("every scenario is played", "run", Skipped(summary.interruption)))
    if summary.gaps:
        facts["not shown"] = sanitise("; ".join(summary.gaps))
    for number, group in enumerate(summary.causes, 1):
        facts[f"cause {number}"] = sanitise(f"{group.title} ({group.counted})")
    passed = [each for each in summary.weighed if each.is_expected]
    reported = (*summary.failed, *passed, *summary.untested)
    cases += (_test_case(each, summary.rerun) for each in reported)
    xml = junit_xml({"malachi-model conform": cases}, *facts.items(), is_strict=True)
    path.write_text(xml, "utf-8")


def _test_case(weighed: CheckedResult, rerun: Rerun) -> TestCase:
    """Return the JUnit test case for the result of one scenario."""
    result = weighed.result
    case = case_of(result.scenario.id, "+".join(result.scenario.spoken_for), seconds=result.seconds)
    if weighed.is_expected and weighed.known is not None:
        case.result = [Skipped(sanitise(f"known: {weighed.known.reason} ({weighed.known.issue})"))]
    elif result.outcome in UNDETERMINED:
        case.result = [Skipped(sanitise(result.note))]
    elif result.outcome.startswith("error/") or not weighed.is_expected:
        titles = (result_title(weighed, each) for each in weighed.unknown or (None,))
        message = sanitise("; ".join(titles))
        said = "\n".join(sanitise(line) for line in failure_with_rerun(weighed, rerun))
        case.result = [junit_failure(message, result.outcome, said)]
    return case
