"""`check --reach` writes the files for CI, and no two saved runs share a file."""

import tomllib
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


def saved_cases():
    """Return the cases in the folder `out`, which has to have no backup of a replaced one."""
    assert list(Path("out").glob("*~")) == []
    return [tomllib.loads(path.read_text("utf-8")) for path in Path("out").glob("*.toml")]


@pytest.mark.parametrize("names", [("é", "ü"), ("一", "二"), ("a_b", "a__b"), ("few", "Few")])
def test_each_witness_gets_its_own_file(reach, names):
    assert reach(dict(zip(names, (1, 2), strict=True)), "--out=out") == Exit.OK

    assert sorted(len(case["steps"]) for case in saved_cases()) == [1, 2]
    assert len({path.name.lower() for path in Path("out").glob("*.toml")}) == 2


def test_the_witness_of_an_earlier_command_is_kept(reach):
    reach({"é": 1}, "--out=out")
    reach({"ü": 2}, "--out=out")

    assert len({path.read_text("utf-8") for path in Path("out").glob("*.toml*")}) == 2


def test_each_counterexample_gets_its_own_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    budget = "budget = { produce = 1, fail_over = 1, roll = %d }\n"
    Path("a.toml").write_text(f"[a_b]\n{budget % 0}[a-b]\n{budget % 1}", "utf-8")

    assert run(["check", "a.toml", "--out=out", "--jobs=1"]) == Exit.BROKEN

    assert len(saved_cases()) == 2
    for number, case in enumerate(Path("out").glob("*.toml")):
        Path(str(number)).mkdir()
        case.rename(f"{number}/same.toml")
    assert run(["judge", "0", "1", "--out=exported"]) == Exit.OK
    assert len(list(Path("exported").glob("*.itf.json"))) == 2
