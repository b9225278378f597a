"""`check --reach` writes the files for CI, and a file for each witness."""

from pathlib import Path

import pytest
from junitparser import JUnitXml

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit

pytestmark = pytest.mark.slow


@pytest.fixture
def reach(tmp_path, monkeypatch):
    """Return a function that asks, under each name, for a state with so many produces."""
    monkeypatch.chdir(tmp_path)

    def asked(produces, *more):
        lines = (f"def {name}(state): return state.produced == {n}" for name, n in produces.items())
        Path("ask.py").write_text("\n".join(lines), "utf-8")
        return run(["check", "machine:produce=2", "--reach", "ask.py", "--jobs", "1", *more])

    return asked


def test_the_reports_have_each_condition_and_do_not_outlive_an_error(reach):
    files = "--junit=junit.xml", "--markdown=summary.md"

    assert reach({"one": 1, "three": 3}, *files) == Exit.BROKEN

    tests = {it.name.split()[0]: it for suite in JUnitXml.fromfile("junit.xml") for it in suite}
    assert (tests["one"].is_passed, tests["three"].is_passed) == (True, False)
    assert "1. f1: produce(key=0)" in Path("summary.md").read_text("utf-8")
    assert reach({}, *files) == Exit.USAGE
    assert Path("summary.md").read_text("utf-8").startswith("## No result")
