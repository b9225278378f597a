"""Renders the result of any command for CI: as JUnit XML, as Markdown, and as annotations.

The verdict comes from the command's checklist. The command adds its test cases and its details.
"""

import re
from collections.abc import Iterable, Sequence
from io import BytesIO
from itertools import accumulate
from typing import NamedTuple

import junitparser

from malachi_model.checker.support.job_logs import Annotation
from malachi_model.checker.support.verdicts import Conclusion, Failed, Passed
from malachi_model.checker.support.wording import escape_text, printable

IN_MESSAGE = {ord(each): f"%{ord(each):02X}" for each in "%\r\n"}
IN_PROPERTY = IN_MESSAGE | {ord(":"): "%3A", ord(","): "%2C"}
ANNOTATIONS = 10
"""The most annotations of one kind that GitHub shows."""
SPECIAL = re.compile(r"([\\`*_{}\[\]()#+!|<>~&$])")
"""Matches the characters that start markup, an HTML entity or a formula in Markdown."""
MOST_BYTES = 1_024 * 1_024
"""The maximum size of a step summary that GitHub accepts."""
LEFT_OUT_BYTES = 100
"""The bytes reserved for the line that says what is left out."""
WIDTH = 1_000
"""The maximum length of a string from an adapter or a user in the report."""
LEFT_OUT = "The rest is left out, because GitHub shows no longer summary."


class Failure(NamedTuple):
    """Why a test case has failed. It is a JUnit error if `kind` begins with `error/`."""

    message: str
    kind: str
    text: str = ""


class Case(NamedTuple):
    """A JUnit test case. It has passed unless it has failures, or a reason why it was skipped."""

    name: str
    group: str
    failures: Sequence[Failure] = ()
    skipped: str | None = None
    seconds: float | None = 0
    output: str = ""


Suites = dict[str, list[Case]]


def junit_report(
    conclusion: Conclusion, suites: Suites, *properties: tuple[str, str], is_strict: bool = False
) -> str:
    """Return some suites and the verdict as XML. The strict form is indented, without totals.

    UNDECIDED is an error and not a skipped test, because CI systems show skipped tests as green.
    """
    block = "\n".join(conclusion.lines)
    kind = {"FAIL": "verdict", "UNDECIDED": "error/undecided"}.get(conclusion.verdict)
    failures = [Failure(conclusion.lines[0], kind, block)] if kind else []
    verdict = Case("the verdict is PASS", "verdict", failures, output=block)
    xml, written = junitparser.JUnitXml(), BytesIO()
    _add_suites(xml, suites | {"the verdict": [verdict]}, *properties)
    if is_strict:
        xml.write(written, pretty=True)
        return written.getvalue().decode()
    return _with_totals(xml)


def junit_of_items(conclusion: Conclusion, suite: str, text: str) -> str:
    """Return a report with a test for each item of a checklist. A failed one shows `text`."""
    tests = []
    for item in conclusion.items:
        if isinstance(item, Failed):
            tests.append(Case(item.name, suite, [Failure(item.reason, item.kind, text)]))
        elif isinstance(item, Passed):
            tests.append(Case(item.name, suite))
        else:
            tests.append(Case(item.name, suite, skipped=item.reason))
    return junit_report(conclusion, {suite: tests})


def error_suite(text: str) -> Suites:
    """Return the test suite that shows the error, in `text`, with which a command ended."""
    error = Failure(text.partition("\n")[0], "error/command", text)
    return {"malachi-model": [Case("the command finishes", "malachi-model", [error])]}


def junit_with_error(text: str, report: str = "<testsuites/>") -> str:
    """Return a JUnit report with one more suite, that of `error_suite`."""
    xml = junitparser.JUnitXml.fromstring(report.encode())
    _add_suites(xml, error_suite(text))
    return _with_totals(xml)


def _add_suites(xml: junitparser.JUnitXml, suites: Suites, *properties: tuple[str, str]) -> None:
    for name, cases in suites.items():
        suite = junitparser.TestSuite(printable(name))
        for key, value in properties:
            suite.add_property(key, escape_text(value))
        suite.add_testcases([_element_of(case) for case in cases])
        xml.add_testsuite(suite)


def _element_of(case: Case) -> junitparser.TestCase:
    """Return a test case with all its text escaped, since XML forbids control characters."""
    seconds = case.seconds and round(case.seconds, 3)
    element = junitparser.TestCase(printable(case.name), printable(case.group), seconds)
    for message, kind, text in case.failures:
        result_type = junitparser.Error if kind.startswith("error/") else junitparser.Failure
        result = result_type(escape_text(message), kind)
        result.text = escape_text(text)
        element.result = [*element.result, result]
    if case.skipped is not None and not case.failures:
        element.result = [junitparser.Skipped(escape_text(case.skipped))]
    if case.output:
        element.system_out = escape_text(case.output)
    return element


def _with_totals(xml: junitparser.JUnitXml) -> str:
    """Format test suites as JUnit XML, with the overall totals that the schema allows."""
    xml.update_statistics()  # type: ignore[no-untyped-call] # junitparser has some types
    del xml._elem.attrib["skipped"]  # noqa: SLF001 - the schema has it only for a suite
    return str(xml.tostring().decode())  # type: ignore[no-untyped-call] # see above


def github_annotation(level: str, message: str, **properties: object) -> Annotation:
    """Return the line with which GitHub Actions shows an `error` or a `warning`."""
    said = (f"{name}={str(each).translate(IN_PROPERTY)}" for name, each in properties.items())
    return Annotation(printable(f"::{level} {','.join(said)}::{message.translate(IN_MESSAGE)}"))


def markdown_page(heading: str, conclusion: Conclusion, details: Iterable[str] = ()) -> str:
    """Return a job's summary: a heading, the verdict, and as many details as GitHub accepts.

    Each detail is a line of Markdown, or a whole block of code.
    """
    top = f"## {heading}\n\n{code_block(*conclusion.lines)}\n"
    parts = [f"{each}\n" for each in details]
    if (shown := count_fitting(parts, beside=top)) < len(parts):
        parts[shown:] = [f"\n{LEFT_OUT}\n"]
    return f"{top}\n{''.join(parts)}" if parts else top


def count_fitting(parts: Iterable[str], beside: str) -> int:
    """Return how many of the first parts fit into a summary, beside some other text."""
    room = MOST_BYTES - LEFT_OUT_BYTES - len(beside.encode(errors="backslashreplace"))
    sizes = accumulate(len(each.encode(errors="backslashreplace")) for each in parts)
    return sum(size <= room for size in sizes)


def code_block(*lines: str) -> str:
    """Return a Markdown block that shows any text as it is."""
    text = escape_text("\n".join(lines))
    fence = "`" * max([3, *(len(each) + 1 for each in re.findall("`+", text))])
    return f"{fence}text\n{text}\n{fence}"


def escape(text: str) -> str:
    """Escape a string for Markdown, as one line of at most `WIDTH` visible characters."""
    line = printable(" ".join(text.split()))
    return SPECIAL.sub(r"\\\1", line if len(line) <= WIDTH else f"{line[: WIDTH - 3]}...")
