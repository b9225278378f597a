"""Reports the result of `check` to CI: a JUnit file, a Markdown summary and annotations."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from junitparser import Failure, JUnitXml, Skipped, TestCase, TestSuite

from malachi_model.checker.commands.reports import (
    Searched,
    applied,
    broken_laws,
    changes_of,
    why_undetermined,
)
from malachi_model.checker.commands.summary import left_open, not_searched
from malachi_model.checker.conform.reports.markdown import data_of, escaped, property_of
from malachi_model.checker.output import write_file
from malachi_model.checker.pages.citations import keeping, place_of_law
from malachi_model.checker.pages.recorded import Expected
from malachi_model.checker.pages.severity import harm_of
from malachi_model.checker.pages.traces import told
from malachi_model.checker.search.report import LawReport, Report
from malachi_model.checker.wording import counted
from malachi_model.checker.world.kinds import Scope
from malachi_model.spec.clauses import clauses

Unsearched = Mapping[str, Sequence[str]]
"""The names of the `scopes`, `defects` and `findings` for which a check has no result."""
STOPPED = "the search ended before every state was judged"


def publish(
    searched: Searched,
    expected: Expected | None,
    unsearched: Unsearched,
    verdict: str,
    *,
    junit_file: Path | None,
    markdown_file: Path | None,
) -> None:
    """Write the JUnit file and the Markdown summary, each if it was requested."""
    if junit_file is not None:
        write_file(junit_file, junit(searched, expected, unsearched))
    if markdown_file is not None:
        lines = page(searched, expected, unsearched, verdict)
        write_file(markdown_file, "".join(f"{line}\n" for line in lines))


def junit(searched: Searched, expected: Expected | None, unsearched: Unsearched) -> str:
    """Return JUnit XML with a suite per scope and a test per invariant.

    Defects and findings get suites of their own, and so does all that was not searched.
    """
    xml = JUnitXml()
    for scope, report in searched:
        suite = TestSuite(scope.name)
        for law in report.laws:
            suite.add_testcase(_law_case(scope, report, law))
        problems = list(changes_of(scope, report))
        size = _case("its size and goals are as recorded", scope.name, problems)
        if report.stopped_by is not None and not problems:
            size.result = [Skipped(STOPPED)]
        size.time = round(report.seconds, 3)
        suite.add_testcase(size)
        xml.add_testsuite(suite)
    for kind in ("defects", "findings") if expected is not None else ():
        suite = TestSuite(kind)
        for each in getattr(expected, kind).caught:
            named = f"{each.record.name} {each.record.title}"
            suite.add_testcase(_case(named, kind, [each.problem] if each.problem else []))
        xml.add_testsuite(suite)
    for kind, names in unsearched.items():
        suite = TestSuite(f"{kind} not searched")
        for name in names:
            case = TestCase(name, classname=kind, time=0)
            case.result = [Skipped("not searched: the check did not finish")]
            suite.add_testcase(case)
        xml.add_testsuite(suite)
    xml.update_statistics()  # type: ignore[no-untyped-call] # junitparser has some types
    return str(xml.tostring().decode())  # type: ignore[no-untyped-call] # see above


def _law_case(scope: Scope, report: Report, law: LawReport) -> TestCase:
    case = TestCase(f"{law.name} [{law.clause}]", classname=scope.name, time=0)
    if law.verdict == "broken":
        failure = Failure(law.sentence, law.clause)
        if report.trace is not None and report.trace.law.name == law.name:
            failure.text = told(scope, report.trace, scope.command)
        case.result = [failure]
    elif law.verdict == "unfinished":
        case.result = [Skipped(STOPPED)]
    elif (reason := why_undetermined(report)) is not None:
        case.result = [Skipped(f"the scope shows nothing: {reason}")]
    elif law.but_for:
        case.system_out = f"holds but for {', '.join(law.but_for)}"
    return case


def _case(name: str, group: str, problems: list[str]) -> TestCase:
    case = TestCase(name, classname=group, time=0)
    case.result = [Failure(each, "changed") for each in problems]
    return case


def page(
    searched: Searched, expected: Expected | None, unsearched: Unsearched, verdict: str
) -> Iterator[str]:
    """Yield the lines of the Markdown summary of a check."""
    states = sum(report.states for _, report in searched)
    yield f"## Invariants: {verdict}"
    yield ""
    yield f"{counted(len(searched), 'scope')} searched with {counted(states, 'state')}."
    laws = {name for _, report in searched for name in applied(report)}
    yield f"{counted(len(laws), 'invariant')} applied."
    if left := [*left_open(searched), *not_searched(unsearched)]:
        yield from ("", "### Without a verdict", "", *(f"- {escaped(each)}" for each in left))
    known = [(scope, ", ".join(report.but_for)) for scope, report in searched if report.but_for]
    if known:
        yield from ("", "Known findings occurred, which do not fail the check:", "")
        yield from (f"- {escaped(scope.name)} (mode {scope.mode}): {said}" for scope, said in known)
    for broken in broken_laws(searched):
        law, command = broken.law, broken.scope.command
        yield from ("", f"### {escaped(law.name)} \\[{law.clause}\\]", "")
        yield f"{harm_of(law.clause).sentence} {escaped(_sentence(law))}"
        yield from ("", "```text", told(broken.scope, broken.trace, command), "```")
    changed = [(scope, each) for scope, report in searched for each in changes_of(scope, report)]
    if changed:
        yield from ("", "### Not as recorded", "")
        yield from (f"- {escaped(f'{scope.name}: {each}')}" for scope, each in changed)
    if expected is not None:
        for found in (expected.defects, expected.findings):
            yield from (f"- {escaped(each.problem)}" for each in found.caught if each.problem)


def annotations(searched: Searched, unsearched: Unsearched) -> Iterator[str]:
    """Yield a GitHub annotation for each broken invariant, and for the work without a verdict."""
    for broken in broken_laws(searched):
        law = broken.law
        place = next(iter(keeping(law.clause)), None) or place_of_law(law.name)
        where = "" if place is None else f"file={property_of(place.file)},line={place.line},"
        title = property_of(f"{law.clause}: {law.name}")
        steps = "; ".join(
            f"{number}. {move.label}" for number, move in enumerate(broken.trace.moves, 1)
        )
        said = f"{_sentence(law)}\n{steps}\n{broken.scope.command}"
        yield f"::error {where}title={title}::{data_of(said)}"
    for line in (*left_open(searched), *not_searched(unsearched)):
        yield f"::warning title=Without a verdict::{data_of(line)}"


def _sentence(law: LawReport) -> str:
    return next((each.sentence for each in clauses() if each.id == law.clause), law.sentence)
