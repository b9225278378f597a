"""How soon do the edit-guided runs find the harm of a change of the target, and what do they cost?

    python -m bench.detection.guided_runs PATCH_OR_FOLDER... [--first-seeds N...] [--budget N]

Each patch is applied as `pinned_patches.py` describes. For each first seed, the benchmark plays
those edit-guided runs that `check --first-seed N` plays, up to the first that violates an
invariant. It leaves out the scopes and the ordinary random runs, so `check` finds at least as much.
"""

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from malachi_model.checker.model.common.scope_levels import Level
from malachi_model.checker.model.edits.near_edit import NearEdit, Trial
from malachi_model.checker.versions.rule_edits import rule_edit
from malachi_model.extensions.target.commands.protocol import TARGET
from testbed.checkouts import ROOT, Checkout
from testbed.pinned_patches import patched


def kind_of(trial: Trial) -> str:
    """Say what kind of run a trial is."""
    if trial.follow_ups:
        return "a follow-up"
    if trial.turns:
        return "a long continuation"
    return "a new seed" if trial.arranged is None else "a scripted run"


def measure(name: str, first_seeds: list[int], most: int | None) -> None:
    """Print a row for each first seed. The rules that this process has imported are the edited."""
    edit = rule_edit()
    assert edit is not None, "the patch changes a rule"
    watcher, fixed = TARGET.watcher(edit), len(TARGET.seeds(Level.QUICK))
    budget = most or TARGET.guided_runs(fixed)
    for seed in first_seeds:
        begun, near = time.process_time(), NearEdit(watcher, seed + fixed)
        tally = near.tally
        while tally.spent < budget and tally.failing is None:
            near.play_round(budget - tally.spent, workers=1)
        seconds = time.process_time() - begun
        outcome = "changed" if tally.mattered else "no difference"
        notes = ["a guarantee is false"] if tally.false_guarantee else []
        if tally.failing is not None:
            outcome = "broken"
            notes.append(f"found by {kind_of(tally.failing)}")
        row = f"{name:<36} seed {seed:<6} {outcome:<8} {tally.runs:>5} runs {seconds:5.1f} CPU s"
        print(f"{row}  {'; '.join(notes)}", flush=True)


def measure_in(copy: Checkout, patch: Path, *options: str) -> subprocess.CompletedProcess[str]:
    """Apply a patch to a copy of the source, and return the rows that are measured there."""
    command = [sys.executable, "-m", __spec__.name, str(patch), "--applied", *options]
    with patched(copy, patch):
        return subprocess.run(
            command,
            cwd=ROOT,
            env=os.environ | copy.variables,
            capture_output=True,
            text=True,
            check=False,
        )


def main() -> None:
    """Print a row for each patch and first seed."""
    parser = new_parser(__doc__)
    parser.add_argument("paths", nargs="+", type=Path, metavar="PATCH_OR_FOLDER")
    parser.add_argument("--first-seeds", nargs="+", type=int, default=[0], metavar="N")
    parser.add_argument("--budget", type=int, metavar="N", help="in runs of the usual length")
    parser.add_argument("--applied", action="store_true", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.applied:
        measure(given.paths[0].stem, given.first_seeds, given.budget)
        return
    options = ["--first-seeds", *map(str, given.first_seeds)]
    options += ["--budget", str(given.budget)] if given.budget else []
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for path in given.paths:
            for patch in sorted(path.glob("*.patch")) if path.is_dir() else [path]:
                done = measure_in(copy, patch.resolve(), *options)
                print(done.stdout + done.stderr, end="", flush=True)


if __name__ == "__main__":
    main()
