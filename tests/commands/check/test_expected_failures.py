"""Each report of `check` shows a known violation as an expected failure, and names its bug."""

import json

import pytest
from junitparser import JUnitXml

from malachi_model.checker.check import selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.protocols import protocols
from malachi_model.checker.report.malachi.bugs import expectations
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.support.ci_formats import escape
from malachi_model.checker.support.exits import Exit
from tests.support.outputs.junit_files import is_red, schema_errors
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow


def check_with_reports(folder, *arguments):
    """Run a check that passes. Return why each skipped test is skipped, and the summary."""
    junit, page = folder / "junit.xml", folder / "page.md"
    options = ["--jobs", "1", "--junit", str(junit), "--markdown", str(page)]
    assert run(["check", *arguments, *options]) == Exit.OK
    assert not schema_errors(junit)
    assert not is_red(junit)
    cases = [case for suite in JUnitXml.fromfile(str(junit)) for case in suite]
    skipped = {case.name: case.result[0].message for case in cases if case.is_skipped}
    return skipped, page.read_text("utf-8")


@pytest.mark.parametrize(
    ("scope", "invariant", "bug"),
    [
        ("client-late-deletion", "no_acknowledged_record_is_lost", "late-deletion"),
        # This scope lists a counterexample, and not its bug.
        ("doubts-raft:cuts=1", "a_cut_copy_ends_at_the_edge", "refused-command"),
    ],
)
def test_every_format_names_the_bug(scope, invariant, bug, tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    skipped, page = check_with_reports(tmp_path, scope)
    lines = capsys.readouterr().out.splitlines()
    assert run(["check", scope, "--jobs", "1", "--format", "json"]) == Exit.OK
    report = json.loads(capsys.readouterr().out)

    validator("check").validate(report)
    results = {each["name"]: each for each in report["scopes"][0]["laws"]}
    assert results[invariant]["expected_failure"] == [bug]
    for name, result in results.items():
        reason = skipped.get(f"{name} [{result['clause']}]", "")
        assert (reason.startswith("expected failure") and bug in reason) == ("but_for" in result)
        assert reason.startswith("not tested") == (0 in {result.get("met"), result.get("cases")})
    notice = next(line for line in lines if line.startswith("::notice title=Expected failures"))
    assert bug in notice.partition(f"{invariant} is violated by")[2]
    assert escape(bug) in page.partition(escape(f"{invariant} is violated by"))[2]
    assert any(bug in line.partition("known violation")[2] for line in lines)


def test_counterexamples_and_random_runs_name_their_bugs(tmp_path, monkeypatch):
    known = expectations.expectation_of(counterexample_named("F84"))
    monkeypatch.setattr(expectations, "expected_records", lambda: [known])
    monkeypatch.setattr(selected_scopes, "SCOPES", (scope_named("client-roll"),))
    monkeypatch.setitem(protocols.RUNS, Level.QUICK, 10)

    skipped, page = check_with_reports(tmp_path, "--protocol", "documented")

    assert skipped[f"F84 {known.title}"] == "expected failure: violated by F84 (late-deletion)"
    assert escape("F84 (late-deletion)") in page
    of_runs = skipped["no run of the documented protocol violates an invariant"]
    bugs = of_runs.removeprefix("expected failure: violated by ")
    assert escape(f"random runs of the documented protocol: {bugs}") in page
