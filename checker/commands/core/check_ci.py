"""Reports the result of `check` to CI: a JUnit file, a Markdown summary and annotations."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from junitparser import Skipped, TestCase

from malachi_model.checker.commands.core import check_report
from malachi_model.checker.commands.core.check_report import Searched, change_messages
from malachi_model.checker.commands.core.check_summary import not_searched_lines, undecided_lines
from malachi_model.checker.conform.reports.markdown import escape
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.report.citations import implementers, place_of_invariant
from malachi_model.checker.report.counterexamples import trace_report
from malachi_model.checker.report.expectations import DefectsAndFindings
from malachi_model.checker.report.run_harm import describe_harm
from malachi_model.checker.search.report import LawReport, Report
from malachi_model.checker.support import ci_formats
from malachi_model.checker.support.ci_formats import github_annotation, junit_case, junit_failure
from malachi_model.checker.support.output import write_file
from malachi_model.checker.support.wording import counted
from malachi_model.spec.clauses import clauses

Unsearched = Mapping[str, Sequence[str]]
"""The names of the `scopes`, `defects` and `findings` for which a check has no result."""
STOPPED = "the search ended before every state was judged"
AS_RECORDED = "its size and goals are as recorded"


def write_ci_reports(
    searched: Searched,
    expected: DefectsAndFindings | None,
    unsearched: Unsearched,
    verdict: str,
    *,
    junit_file: Path | None,
    markdown_file: Path | None,
) -> None:
    """Write the JUnit file and the Markdown summary, each if it was requested."""
    if junit_file is not None:
        write_file(junit_file, junit_report(searched, expected, unsearched))
    if markdown_file is not None:
        lines = markdown_summary(searched, expected, unsearched, verdict)
        write_file(markdown_file, "".join(f"{line}\n" for line in lines))


def junit_report(
    searched: Searched, expected: DefectsAndFindings | None, unsearched: Unsearched
) -> str:
    """Return JUnit XML with a test for each invariant of a scope, each defect and each finding."""
    suites = {}
    for scope, report in searched:
        changes = [junit_failure(each, "changed") for each in change_messages(scope, report)]
        results = changes or ([Skipped(STOPPED)] if report.stopped_by is not None else [])
        size = junit_case(AS_RECORDED, scope.name, *results, seconds=report.seconds)
        suites[scope.name] = [*(_invariant_test(scope, report, law) for law in report.laws), size]
    for kind in ("defects", "findings") if expected is not None else ():
        suites[kind] = []
        for each in getattr(expected, kind).caught:
            changes = [junit_failure(each.problem, "changed")] if each.problem else []
            suites[kind].append(
                junit_case(f"{each.record.name} {each.record.title}", kind, *changes)
            )
    for kind, names in unsearched.items():
        reason = "not searched: the check did not finish"
        suites[f"{kind} not searched"] = [junit_case(each, kind, Skipped(reason)) for each in names]
    return ci_formats.junit_xml(suites)


def _invariant_test(scope: Scope, report: Report, law: LawReport) -> TestCase:
    """Return the JUnit test case for one invariant in one scope: passed, failed or skipped."""
    case, trace = junit_case(f"{law.name} [{law.clause}]", scope.name), report.trace
    if law.verdict == "broken":
        text = (
            trace_report(scope, trace, scope.command)
            if trace and trace.law.name == law.name
            else ""
        )
        case.result = [junit_failure(law.sentence, law.clause, text)]
    elif law.verdict == "unfinished":
        case.result = [Skipped(STOPPED)]
    elif (reason := check_report.why_undetermined(report)) is not None:
        case.result = [Skipped(f"the scope shows nothing: {reason}")]
    elif law.but_for:
        case.system_out = f"holds but for {', '.join(law.but_for)}"
    return case


def markdown_summary(
    searched: Searched, expected: DefectsAndFindings | None, unsearched: Unsearched, verdict: str
) -> Iterator[str]:
    """Yield the lines of the Markdown summary of a check."""
    states = sum(report.states for _, report in searched)
    yield f"## Invariants: {verdict}"
    yield ""
    yield f"{counted(len(searched), 'scope')} searched with {counted(states, 'state')}."
    laws = {name for _, report in searched for name in check_report.applied_invariants(report)}
    yield f"{counted(len(laws), 'invariant')} applied."
    if left := [*undecided_lines(searched), *not_searched_lines(unsearched)]:
        yield from ("", "### Without a verdict", "", *(f"- {escape(each)}" for each in left))
    known = [(scope, ", ".join(report.but_for)) for scope, report in searched if report.but_for]
    if known:
        yield from ("", "Known findings occurred, which do not fail the check:", "")
        yield from (f"- {escape(scope.name)} (mode {scope.mode}): {said}" for scope, said in known)
    for broken in check_report.broken_invariants(searched):
        law, command = broken.law, broken.scope.command
        yield from ("", f"### {escape(law.name)} \\[{law.clause}\\]", "")
        yield escape(f"{_rule_sentence(law)} Harm: {describe_harm(broken.scope, broken.trace)}")
        yield from ("", "```text", trace_report(broken.scope, broken.trace, command), "```")
    changed = [
        (scope, each) for scope, report in searched for each in change_messages(scope, report)
    ]
    if changed:
        yield from ("", "### Not as recorded", "")
        yield from (f"- {escape(f'{scope.name}: {each}')}" for scope, each in changed)
    if expected is not None:
        for found in (expected.defects, expected.findings):
            yield from (f"- {escape(each.problem)}" for each in found.caught if each.problem)


def annotations(searched: Searched, unsearched: Unsearched) -> Iterator[str]:
    """Yield a GitHub annotation for each broken invariant, and for the work without a verdict."""
    for broken in check_report.broken_invariants(searched):
        law = broken.law
        place = next(iter(implementers(law.clause)), None) or place_of_invariant(law.name)
        where = {} if place is None else {"file": place.file, "line": place.line}
        steps = "; ".join(
            f"{number}. {move.label}" for number, move in enumerate(broken.trace.moves, 1)
        )
        said = f"{_rule_sentence(law)}\n{steps}\n{broken.scope.command}"
        yield github_annotation("error", said, **where, title=f"{law.clause}: {law.name}")
    for line in (*undecided_lines(searched), *not_searched_lines(unsearched)):
        yield github_annotation("warning", line, title="Without a verdict")


def _rule_sentence(law: LawReport) -> str:
    """Return the sentence of an invariant's clause, or else the invariant's own."""
    return next((each.sentence for each in clauses() if each.id == law.clause), law.sentence)
