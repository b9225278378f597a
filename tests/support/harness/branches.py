"""Measures which branches of the reference a block of code takes, with coverage.py.

A search says nothing about code that it never runs. So each branch has to be either reached, or
listed with a reason in `tests/data/unreached.toml`. Subfolders are not measured.
"""

import json
import tomllib
from contextlib import contextmanager
from fnmatch import fnmatchcase
from pathlib import Path

from coverage import Coverage

ROOT = Path(__file__).parents[3]
LISTED = tomllib.loads((ROOT / "tests/data/unreached.toml").read_text("utf-8"))


def unreached(report):
    """Yield each missed branch of a JSON report, as `module:function: line -> next line`."""
    for path, measured in report["files"].items():
        lines = ["", *(line.strip() for line in Path(path).read_text("utf-8").splitlines())]
        for name, function in measured["functions"].items():
            place = f"{Path(path).stem}:{name}"
            # Code outside any function has the name "", and does not count.
            if name and not function["executed_lines"]:
                yield f"{place}: never called"
            elif name:
                for start, end in function["missing_branches"]:
                    yield f"{place}: {lines[start]} -> {lines[end] if end > 0 else 'no case'}"


@contextmanager
def missed_branches(report, folder="reference"):
    """Yield a list that, after the block, holds the branches that the block did not take.

    `report` is the path at which coverage.py may write its JSON report.
    """
    omit = [f"{each.parent}/*" for each in (ROOT / folder).glob("*/__init__.py")]
    measure = Coverage(
        data_file=None, branch=True, source=[str(ROOT / folder)], omit=omit, config_file=False
    )
    measure.set_option("run:disable_warnings", ["already-imported"])
    missed = []
    with measure.collect():
        yield missed
    measure.json_report(outfile=str(report))
    missed += unreached(json.loads(report.read_text("utf-8")))


@contextmanager
def all_branches_reached(report, listed, folder="reference"):
    """Fail unless the block reaches exactly the branches in a folder that are not listed."""
    with missed_branches(report, folder) as missed:
        yield

    patterns = [pattern for entry in listed if entry["reason"] for pattern in entry["branches"]]
    unlisted = [
        branch for branch in missed if not any(fnmatchcase(branch, pattern) for pattern in patterns)
    ]
    outdated = [
        pattern
        for pattern in patterns
        if not any(fnmatchcase(branch, pattern) for branch in missed)
    ]
    # A measurement takes many minutes, so one failure names everything that is wrong.
    problems = [f"missed, but not listed: {branch}" for branch in unlisted]
    problems += [f"listed, but matches no missed branch: {pattern}" for pattern in outdated]
    assert not problems, "\n".join(problems)
