"""The files for CI are valid, fit GitHub's limits, and never outlive an error."""

import errno
from dataclasses import replace

import pytest

from malachi_model.checker.check import ci_reports, selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.explore import search
from malachi_model.checker.support import output
from malachi_model.checker.support.ci_formats import (
    ANNOTATIONS,
    LEFT_OUT,
    MOST_BYTES,
    markdown_page,
)
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.report_files import ReportFiles
from malachi_model.checker.support.verdicts import Checklist, conclude
from tests.support.outputs.junit_files import is_red, schema_errors
from tests.support.searches.search_models import below, counters

SMALL = "fencecore-1-1-1"


@pytest.fixture
def green(tmp_path):
    """The JUnit file and the page of a check that passed, and the options that name them."""
    junit, page = tmp_path / "junit.xml", tmp_path / "page.md"
    options = ["--junit", str(junit), f"--markdown={page}"]
    assert run(["check", SMALL, *options]) == Exit.OK
    return junit, page, options


def test_the_junit_file_of_a_check_fits_its_schema(green):
    assert (is_red(green[0]), schema_errors(green[0])) == (False, [])


@pytest.mark.parametrize(
    "command", ["check nothing", "check --nothing", "conform run --exhaustive nothing"]
)
def test_an_error_replaces_the_reports_of_an_earlier_run(green, command):
    junit, page, options = green

    assert run([*command.split(), *options]) == Exit.USAGE

    assert (is_red(junit), schema_errors(junit)) == (True, [])
    assert "nothing" in page.read_text()
    assert "holds" not in page.read_text()


def test_a_full_disk_leaves_no_report_of_an_earlier_run(green, monkeypatch):
    junit, page, options = green

    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(output, "replace_atomically", fail)

    assert run(["check", SMALL, *options]) == Exit.USAGE
    assert (junit.read_text(), page.read_text()) == ("", "")


@pytest.mark.parametrize(
    ("line", "options", "is_its_report"),
    [
        (b"sede = 3", "", True),
        (b"seed = 'three'", "", True),
        (b"seed = [", "", True),
        (b"# \xff", "", True),
        (b"", "--config=malachi-conform.toml --seed=three", True),
        (b"sede = 3", "--junit other.xml", False),
        (b"", "--role store --seed=three", False),
        (b"", "--config other.toml", False),
    ],
)
def test_a_failed_start_replaces_the_report_that_its_configuration_names(
    green, line, options, is_its_report, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "malachi-conform.toml").write_bytes(line + b'\njunit = "junit.xml" # for CI')

    assert run(["conform", "run", *options.split()]) == Exit.USAGE

    assert is_red(green[0]) == is_its_report


def test_a_command_that_is_killed_leaves_no_earlier_report(green):
    """A command calls `outdate` as it starts.

    If nothing follows, the JUnit file must already show a failure.
    """
    ReportFiles(["check", *green[2]]).outdate()

    assert is_red(green[0])


def test_an_error_after_a_report_was_written_is_added_to_it(tmp_path):
    """The JUnit file is written, and then the Markdown page fails because its folder is missing."""
    junit = tmp_path / "junit.xml"

    code = run(["check", SMALL, "--junit", str(junit), "--markdown", str(tmp_path / "no/page")])

    assert (code, is_red(junit), schema_errors(junit)) == (Exit.USAGE, True, [])
    assert SMALL in junit.read_text()


def test_a_wrong_command_line_overwrites_no_other_file(tmp_path):
    notes = tmp_path / "notes.md"
    notes.write_text("## Notes")

    assert run(["check", "--markdown", str(notes), "--nothing"]) == Exit.USAGE
    assert notes.read_text() == "## Notes"


def test_a_rule_that_exits_does_not_choose_the_exit_code(monkeypatch):
    def build():
        raise SystemExit(0)

    monkeypatch.setattr(selected_scopes, "SCOPES", (Scope("toy", "", build, level=Level.QUICK),))
    monkeypatch.setattr(
        "malachi_model.checker.report.malachi.bugs.expectations.expected_records", list
    )

    assert run(["check"]) != Exit.OK


def test_no_more_annotations_are_written_than_github_shows():
    invariants = [replace(below(1), name=f"law_{at}") for at in range(ANNOTATIONS + 3)]
    scopes = [
        Scope(invariant.name, "", lambda invariant=invariant: counters(2, laws=(invariant,)))
        for invariant in invariants
    ]

    lines = list(ci_reports.annotations([(it, search(it.build())) for it in scopes], {}, []))

    assert len(lines) == ANNOTATIONS
    assert "3 more" in lines[-1]


def test_a_summary_is_cut_between_its_blocks_to_the_size_that_github_accepts():
    conclusion = conclude(Checklist("target protocol", "", []))

    page = markdown_page("Title", conclusion, [f"```\n{'é' * 100_000}\n```"] * 6)

    assert len(page.encode()) <= MOST_BYTES
    assert page.endswith(f"```\n\n{LEFT_OUT}\n")
