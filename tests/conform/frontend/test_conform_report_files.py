"""Where the reports of a conformance run go: each to a file of its own."""

from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit

ONLY = "core-a-keyspace-*"


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (("--events", "zz"), ("--junit", "zz")),
        (("--transcript", "zz"), ("--html", "there/../zz")),
        (("--markdown", "zz"), ("--sarif", "linked")),
        (("--junit", "zz"), ("--out", "zz")),
        (("--known", "known"), ("--events", "known")),
        (("--known", "known"), ("--sarif", "hard")),
    ],
)
def test_two_reports_to_one_file_are_refused_before_the_run(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    first: tuple[str, str],
    second: tuple[str, str],
    golden,
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "linked").symlink_to("zz")
    (tmp_path / "known").write_text("kept")
    (tmp_path / "hard").hardlink_to("known")
    (tmp_path / "there").mkdir()

    code = run(["conform", "run", "--only", ONLY, *first, *second, "--reference"])

    told = capsys.readouterr()
    assert code == Exit.USAGE
    assert told.out == ""
    assert told.err.count("\n") == 1
    golden("conform run", told.err, first[0], *second)
    assert not (tmp_path / "zz").exists()
    assert (tmp_path / "known").read_text() == "kept"


def test_two_reports_may_both_go_to_dev_null(capsys: pytest.CaptureFixture[str]) -> None:
    reports = ("--events", "/dev/null", "--junit", "/dev/null")

    assert run(["conform", "run", "--only", ONLY, *reports, "--reference"]) == Exit.OK
    assert capsys.readouterr().err == ""
