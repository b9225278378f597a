"""Which branches of the reference some work reaches. A folder is measured without its folders."""

import json
import tomllib
from contextlib import contextmanager
from fnmatch import fnmatchcase
from pathlib import Path

from coverage import Coverage

ROOT = Path(__file__).parents[2]
LISTED = tomllib.loads((ROOT / "tests/data/unreached.toml").read_text("utf-8"))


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


@contextmanager
def missed_branches(report, folder="reference"):
    """Yield a list that, after the block, has the branches in a folder that it missed."""
    omit = [f"{each.parent}/*" for each in (ROOT / folder).glob("*/__init__.py")]
    measure = Coverage(
        data_file=None, branch=True, source=[str(ROOT / folder)], omit=omit, config_file=False
    )
    measure.set_option("run:disable_warnings", ["already-imported"])
    found = []
    with measure.collect():
        yield found
    measure.json_report(outfile=str(report))
    found += unreached(json.loads(report.read_text("utf-8")))


@contextmanager
def all_branches_reached(report, listed, folder="reference"):
    """Fail unless the block reaches exactly the branches in a folder that are not listed."""
    with missed_branches(report, folder) as found:
        yield

    patterns = [each for entry in listed if entry["reason"] for each in entry["branches"]]
    unlisted = [one for one in found if not any(fnmatchcase(one, each) for each in patterns)]
    assert not unlisted, "\n".join(unlisted)
    assert [each for each in patterns if not any(fnmatchcase(one, each) for one in found)] == []
