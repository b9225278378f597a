"""Writes a run as JUnit XML that passes the validation of Jenkins and other tools."""

from pathlib import Path

from malachi_model.checker.conform.frontend.checking.mismatches import BREAKDOWNS
from malachi_model.checker.conform.frontend.formats.terminal import failure_with_rerun
from malachi_model.checker.conform.frontend.results.causes import UNDETERMINED, result_title
from malachi_model.checker.conform.frontend.results.known_failures import CheckedResult
from malachi_model.checker.conform.frontend.results.summary import Summary
from malachi_model.checker.support.ci_formats import Case, Failure, junit_report
from malachi_model.checker.support.output import write_file
from malachi_model.checker.support.verdicts import Conclusion
from malachi_model.checker.support.wording import counted


def write_junit(summary: Summary, conclusion: Conclusion, path: Path) -> None:
    """Write a run's results to `path` as JUnit XML, with one test case per scenario."""
    facts = {"implementation": summary.implementation, "level": summary.level}
    facts |= {"claim": summary.claim, "whole": str(summary.is_whole).lower()}
    cases = []
    if summary.unstarted:
        error = Failure(summary.unstarted, "error/start")
        cases.append(Case("the adapter starts", "adapter", [error], seconds=None))
    if summary.interruption:
        facts["interrupted"] = summary.interruption
        cases.append(Case("every scenario is run", "run", skipped=summary.interruption))
    if summary.gaps:
        facts["not shown"] = "; ".join(gap.reason for gap in summary.gaps)
    for number, group in enumerate(summary.causes, 1):
        facts[f"cause {number}"] = f"{group.title} ({group.scenario_count_text})"
    passed = [each for each in summary.weighed if each.is_expected]
    reported = (*summary.failed, *passed, *summary.untested)
    cases += (_test_case(each, summary) for each in reported)
    cases += (
        Case(item.name, "not tested", skipped=item.reason)
        for item in (*summary.unmet, *summary.unseen)
    )
    for bug, count in summary.bugs_met.items():
        reason = f"expected failure in {counted(count, 'scenario')}"
        cases.append(Case(bug, "open bugs", skipped=reason))
    if harm := summary.search.violation:
        text = "\n".join(summary.search.report_lines(is_verbose=False))
        cases.append(Case(harm.name, "search", [Failure(harm.reason, "fail/harm", text)]))
    suites = {"malachi-model conform": cases}
    write_file(path, junit_report(conclusion, suites, *facts.items(), is_strict=True))


def _test_case(checked: CheckedResult, summary: Summary) -> Case:
    result, failures, skipped = checked.result, [], None
    if checked.is_expected and checked.known is not None:
        skipped = f"known: {checked.known.reason} ({checked.known.issue})"
    elif result.outcome in UNDETERMINED:
        skipped = result.note
    elif result.outcome in BREAKDOWNS or not checked.is_expected:
        titles = (result_title(checked, each) for each in checked.unknown or (None,))
        text = "\n".join(failure_with_rerun(checked, summary.rerun))
        failures = [Failure("; ".join(titles), result.outcome, text)]
    group = "+".join(result.scenario.reported_profiles)
    return Case(result.scenario.id, group, failures, skipped, result.seconds)
