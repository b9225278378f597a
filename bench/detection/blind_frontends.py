"""How many mistakes in a frontend, written without sight of scenarios, does `conform run` catch?

    python -m bench.detection.blind_frontends FILE [NAME...] [--judge CHECKOUT]

FILE has `[[defect]]` tables, as `blind_defects.toml` has. Each is made as an edit of a copy of the
source, and that copy is the frontend under test. The unedited default `conform run` judges it.

An edit of a file that no frontend runs, such as `reference/calling.py`, is named and not counted.
"""

import tomllib
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from bench.arguments import new_parser
from testbed.checkouts import ROOT, Checkout
from testbed.defects.blind_defects import text_with
from testbed.outcomes import failures_of
from testbed.walks.conditions import OF_FRONTEND, OF_VIEW

FILES = {f"reference/{name}.py" for name in (*OF_FRONTEND, *OF_VIEW, "hashing", "naming")}
"""The files of the reference that a frontend of the documented protocol runs."""


def verdict(failures: list[dict[str, Any]]) -> str:
    """Say whether a defect was caught, and where."""
    if not failures:
        return "MISSED"
    first = failures[0]
    return f"caught by {len(failures)}, first {first['id']}: {first['signature']}"


def judge_all(defects: Iterable[dict[str, str]], checker_root: Path) -> None:
    """Print a row for each defect, and the number that is caught."""
    caught = []
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        if failures := failures_of(copy, checker_root):
            raise SystemExit(f"the unedited frontend fails: {verdict(failures)}")
        for defect in defects:
            if defect["file"] not in FILES:
                print(f"{defect['name']:<48} not counted: no frontend runs {defect['file']}")
                continue
            with copy.edited(defect["file"], text_with(defect, copy.root)):
                failures = failures_of(copy, checker_root)
            caught.append(bool(failures))
            print(f"{defect['name']:<48} {verdict(failures)}", flush=True)
    print(f"{sum(caught)} of {len(caught)} caught")


def main() -> None:
    """Judge the defects that the command line names."""
    parser = new_parser(__doc__)
    parser.add_argument("file", type=Path, metavar="FILE")
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--judge", type=Path, default=ROOT, help="judge with another checkout")
    given = parser.parse_args()
    defects = tomllib.loads(given.file.read_text("utf-8"))["defect"]
    if unknown := {*given.names} - {each["name"] for each in defects}:
        parser.error(f"{given.file} has no defect {min(unknown)}")
    chosen = (each for each in defects if each["name"] in given.names or not given.names)
    judge_all(chosen, given.judge.resolve())


if __name__ == "__main__":
    main()
