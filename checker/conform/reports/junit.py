"""Writes a run as JUnit XML that passes the validation of Jenkins and other tools."""

from pathlib import Path

from junitparser import Error, Failure, JUnitXml, Skipped, TestCase, TestSuite

from malachi_model.checker.conform.known import Weighed
from malachi_model.checker.conform.reports.summary import (
    UNDETERMINED,
    Rerun,
    Summary,
    plain,
    titled,
)
from malachi_model.checker.conform.reports.terminal import told_whole


def write(summary: Summary, path: Path) -> None:
    """Write the JUnit file for a run."""
    suite = TestSuite("malachi-model conform")
    suite.add_property("implementation", plain(summary.implementation))
    suite.add_property("level", summary.level)
    suite.add_property("claim", summary.claim)
    suite.add_property("whole", str(summary.is_whole).lower())
    if summary.interruption:
        suite.add_property("interrupted", summary.interruption)
    if summary.gaps:
        suite.add_property("not shown", plain("; ".join(summary.gaps)))
    if summary.unstarted:
        case = TestCase("the adapter starts", classname="adapter")
        case.result = [Error(plain(summary.unstarted), "error/start")]
        suite.add_testcase(case)
    if summary.interruption:
        case = TestCase("every scenario is played", classname="run", time=0)
        case.result = [Skipped(summary.interruption)]
        suite.add_testcase(case)
    for number, group in enumerate(summary.causes, 1):
        suite.add_property(f"cause {number}", plain(f"{group.title} ({group.counted})"))
    passed = [each for each in summary.weighed if each.is_expected]
    for weighed in (*summary.failed, *passed, *summary.untested):
        suite.add_testcase(case_of(weighed, summary.rerun))
    xml = JUnitXml()
    xml.add_testsuite(suite)
    xml.write(str(path), pretty=True)


def case_of(weighed: Weighed, rerun: Rerun) -> TestCase:
    """Return the JUnit test case for the result of one scenario."""
    result = weighed.result
    case = TestCase(result.scenario.id, classname="+".join(result.scenario.spoken_for))
    case.time = round(result.seconds, 3)
    said = "\n".join(plain(line) for line in told_whole(weighed, rerun))
    if weighed.is_expected and weighed.known is not None:
        case.result = [Skipped(plain(f"known: {weighed.known.reason} ({weighed.known.issue})"))]
    elif result.outcome in UNDETERMINED:
        case.result = [Skipped(plain(result.note))]
    elif result.outcome.startswith("error/"):
        case.result = [with_text(Error(message(weighed), result.outcome), said)]
    elif not weighed.is_expected:
        case.result = [with_text(Failure(message(weighed), result.outcome), said)]
    return case


def message(weighed: Weighed) -> str:
    """Return the failure message, which is the same for all results with the same cause."""
    return plain("; ".join(titled(weighed, each) for each in weighed.unknown or (None,)))


def with_text(entry: Error | Failure, text: str) -> Error | Failure:
    """Set the text of a JUnit error or failure, and return that entry."""
    entry.text = text
    return entry
