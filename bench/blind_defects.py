"""How many defects that were written without sight of scopes or runs does `check` catch?

    python -m bench.blind_defects [--only-runs] [NAME...]

Each defect of `blind_defects.toml` is made as an edit of a copy of the source. Only a broken
invariant counts, and no changed number. The random runs of `check` go first, as they end at the
first violation; if they pass, the whole `check` runs.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
import tomllib
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parent.parent
DEFECTS = tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8"))["defect"]


def broken_invariant(copy: Path, *command: str) -> str:
    """Run a command on a copy of the source, and return where which invariant breaks, if any."""
    done = subprocess.run(
        [sys.executable, "-m", "malachi_model.checker", *command, "--format", "json"],
        env=os.environ | {"PYTHONPATH": str(copy / "src")},
        cwd=copy,
        capture_output=True,
        text=True,
        check=False,
    )
    report = json.loads(done.stdout or "{}")
    for each in report.get("scopes", [report]):
        if "trace" in each:
            where = each.get("name") or f"seed {report['sampled']['failing_seed']}"
            return f"{each['trace']['law']['name']} in {where}"
    return ""


def main() -> None:
    """Print a row for each defect, and the number that is caught."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--only-runs", action="store_true", help="leave out the searches")
    given, results = parser.parse_args(), []
    for defect in (each for each in DEFECTS if each["name"] in given.names or not given.names):
        with TemporaryDirectory() as folder:
            copy, begun = Path(folder), time.monotonic()
            for part in ("src", "spec", "reference", "checker"):
                shutil.copytree(ROOT / part, copy / part, symlinks=True)
            text = (copy / defect["file"]).read_text("utf-8")
            if text.count(defect["old"]) != 1:
                parser.error(f"{defect['name']} no longer fits {defect['file']}")
            (copy / defect["file"]).write_text(text.replace(defect["old"], defect["new"]), "utf-8")
            found = broken_invariant(copy, "simulate", "--repaired")
            if not (found or given.only_runs):
                found = broken_invariant(copy, "check")
        results.append(bool(found))
        spent = time.monotonic() - begun
        print(f"{defect['name']:<40} {spent:5.0f} s  {found or 'MISSED'}", flush=True)
    print(f"{sum(results)} of {len(results)} caught")


if __name__ == "__main__":
    main()
