"""How long do the searches of the target take, beside the plain ones that they replace?

    python -m bench.speed.target_speed [--release FOLDER | --ladder | --deep] [--states 30000000]

It searches the default scopes. With `--release`, a checkout of a release then searches its own.
`--ladder` gives three lossy scopes to the covering search, and to the plain one up to `--states`.
`--deep` searches the three largest. All runs on one core. Seconds are processor seconds, and
include building the model; the machine code is loaded before.
"""

import os
import resource
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

from bench.arguments import new_parser
from malachi_model.checker.model.scopes.scopes import TARGET_SCOPES, scope_named
from malachi_model.checker.search.explore import Options, search

WARM_UP = "fencecore-2-2-1"
LADDER = ("target-uncut-roll", "target-uncut-writers", "target-uncut-failover")
DEEP = ("target-uncut-refresh", "target-uncut-two", "target-uncut-split")


def measure(name: str, plain_states: int | None = None) -> float:
    """Search a scope, print a line, and return the seconds. With a limit, it is not reduced."""
    scope, start = scope_named(name), time.process_time()
    assert scope is not None, f"{name} is listed"
    model = scope.build()
    if plain_states:
        model = replace(model, reduced_search=None, most_states=None)
    report = search(model, max_states=plain_states, options=Options("compiled", workers=1))
    seconds = time.process_time() - start
    if report.verdict != "holds" and report.stopped_by != "max_states":
        raise SystemExit(f"{name} is {report.verdict}: {scope.command}")
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 10
    size = f"{report.states:>11,} states {seconds:6.1f} s, {peak:,} MB so far"
    print(f"{name:<32} {report.verdict:<10} {size}, {report.engine}", flush=True)
    return seconds


def seconds_of(release: Path) -> float:
    """Run this benchmark on the sources of another checkout."""
    if not (release / "src/malachi_model").is_dir():
        raise SystemExit(f"{release} is no checkout: make one with `git worktree add`")
    variables = os.environ | {"PYTHONPATH": str(release.resolve() / "src")}
    command = [sys.executable, "-m", __spec__.name]
    printed = subprocess.check_output(command, env=variables, text=True)
    print(printed, end="")
    return float(printed.split()[-1])


def main() -> None:
    """Measure, and print the ratios."""
    parser = new_parser(__doc__)
    parser.add_argument("--release", type=Path, metavar="FOLDER")
    parser.add_argument("--ladder", action="store_true")
    parser.add_argument("--deep", action="store_true")
    parser.add_argument("--states", type=int, default=30_000_000)
    asked = parser.parse_args()
    measure(WARM_UP)
    if asked.deep:
        for name in DEEP:
            measure(name)
    elif asked.ladder:
        for name in LADDER:
            share = measure(name) / measure(name, asked.states)
            print(f"  the covering search takes {share:.1%} of that time")
    else:
        # A release runs this file too, and may have `Level` in another module.
        now = sum(measure(each.name) for each in TARGET_SCOPES if each.level == "quick")
        print(f"seconds of the default scopes: {now:.1f}", flush=True)
        if asked.release:
            before = seconds_of(asked.release)
            print(f"the release takes {before:.1f} s, so that is {now / before:.2f} times as long")


if __name__ == "__main__":
    main()
