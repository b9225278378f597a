"""Each branch of the reference is reached by a default scope, or listed with its reason."""

import json
import tomllib
from fnmatch import fnmatchcase
from pathlib import Path

import pytest
from coverage import Coverage

from malachi_model.checker.model.calls.repairs import REPAIRS
from malachi_model.checker.model.defects.harms import CLIENT_SCOPES
from malachi_model.checker.model.sampling.campaign import Sample
from malachi_model.checker.model.scopes.scope_types import Level
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.search.explore import search

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
LISTED = tomllib.loads((ROOT / "tests/data/unreached.toml").read_text("utf-8"))["unreached"]

REPAIRED = ("rolled", "split", "lagging", "healing", "expired", "operated", "pair", "single")
SCOPES = (*CLIENT_SCOPES, "race", "read-overrun-raft", *(f"open-{it}-repaired" for it in REPAIRED))
"""Some scopes of `check --deep`, of the open ones two acts. They reach all that is not listed."""
RUNS = 300
"""The first random runs of `check` add the faults and the third acts."""


def unreached(report):
    """Each branch as `module:function: its line -> the line that it leads to`."""
    for path, measured in report["files"].items():
        lines = ["", *(line.strip() for line in Path(path).read_text("utf-8").splitlines())]
        for name, function in measured["functions"].items():
            place = f"{Path(path).stem}:{name}"
            if name and not function["executed_lines"]:
                yield f"{place}: never called"
            elif name:
                for start, end in function["missing_branches"]:
                    yield f"{place}: {lines[start]} -> {lines[end] if end > 0 else 'no case'}"


def test_each_branch_is_reached_by_a_search_or_listed(tmp_path):
    measure = Coverage(
        data_file=None, branch=True, source=[str(ROOT / "reference")], config_file=False
    )
    measure.set_option("run:disable_warnings", ["already-imported"])
    with measure.collect():
        for name in SCOPES:
            assert scope_named(name).is_searched_at(Level.DEEP)
            fewer = f"{name}:acts=2,faults=0" if name.startswith("open-") else name
            assert search(scope_named(fewer).build()).verdict == "holds"
        assert Sample(frozenset(REPAIRS), range(RUNS)).play().failing is None
    measure.json_report(outfile=str(tmp_path / "report.json"))

    found = list(unreached(json.loads((tmp_path / "report.json").read_text("utf-8"))))
    patterns = [each for entry in LISTED if entry["reason"] for each in entry["branches"]]
    assert [one for one in found if not any(fnmatchcase(one, each) for each in patterns)] == []
    assert [each for each in patterns if not any(fnmatchcase(one, each) for one in found)] == []
