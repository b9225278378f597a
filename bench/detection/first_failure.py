"""After a harmful edit of Malachi's rules, how soon has `check -x` printed its report?

    python -m bench.detection.first_failure [--only PATTERN] [--most-seconds N]

Each harmful patch of Malachi in `tests/data/patches.toml` is checked once, with one job, without
cached results, and on the protocol that the table names, if any. The time is that of the whole
command. A check that exceeds its CPU time is stopped, which changes no median below that limit.
The exit code is 1 if the median misses its goal.
"""

import compileall
import os
import re
import resource
import shutil
import subprocess
import sys
import time
from functools import partial
from math import inf
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

from bench.arguments import new_parser
from testbed.checkouts import COMMAND, Checkout, cpu_seconds_of_children
from testbed.stored_edits import Edit, listed_edits

GOAL_SECONDS = 20


class Waiting(NamedTuple):
    """The seconds until the report of a violation, which are infinite if none came."""

    cpu: float
    wall: float
    verdict: str


def harmful_edits() -> list[Edit]:
    """Return the stored patches of Malachi's rules for which `check` may report a violation."""
    return [
        edit
        for edit in listed_edits()
        if edit.method == "check" and "broken" in edit.expected and not edit.is_of_target
    ]


def waiting_for(copy: Checkout, edit: Edit, most_seconds: int) -> Waiting:
    """Make an edit in the copy, time its check, and undo the edit."""
    protocol = ["--protocol", edit.protocol] if edit.protocol else []
    shutil.rmtree(copy.cache / "verdicts", ignore_errors=True)
    with edit.applied_to(copy):
        compileall.compile_dir(copy.root / "reference", quiet=1)  # the patch has left no byte code
        cpu, wall = cpu_seconds_of_children(), time.monotonic()
        done = subprocess.run(
            [*COMMAND, "check", "-x", "--jobs", "1", *protocol],
            cwd=copy.root,
            env=os.environ | copy.variables,
            preexec_fn=partial(resource.setrlimit, resource.RLIMIT_CPU, (most_seconds,) * 2),
            capture_output=True,
            text=True,
            check=False,
        )
        cpu, wall = cpu_seconds_of_children() - cpu, time.monotonic() - wall
    if found := re.search(r"(?m)^FAIL \(broken\): (.*)", done.stdout):
        return Waiting(cpu, wall, found[1])
    if done.returncode < 0:
        return Waiting(inf, inf, f"stopped after {cpu:.0f} CPU s")
    return Waiting(inf, inf, f"no violation, and exit code {done.returncode}")


def main() -> int:
    """Print a row for each patch, and the medians."""
    parser = new_parser(__doc__)
    parser.add_argument("--only", default="", metavar="PATTERN", help="select patches by name")
    parser.add_argument("--most-seconds", type=int, default=45, metavar="N", help="for each check")
    given = parser.parse_args()
    edits = [edit for edit in harmful_edits() if re.search(given.only, edit.name)]
    if not edits:
        parser.error("these arguments select no patch")
    times = []
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for edit in edits:
            times.append(waiting_for(copy, edit, given.most_seconds))
            cpu, wall, verdict = times[-1]
            print(f"{edit.name:<64} {cpu:5.1f} CPU s {wall:5.1f} s  {verdict[:80]}", flush=True)
    cpu, wall = median(it.cpu for it in times), median(it.wall for it in times)
    said = f"{cpu:.1f} CPU s, {wall:.1f} s" if cpu < inf else "unknown, as half gave no report"
    print(f"median of {len(times)}: {said} (goal {GOAL_SECONDS} s)")
    return 0 if cpu <= GOAL_SECONDS else 1


if __name__ == "__main__":
    sys.exit(main())
