"""How much CPU time does `check` take, cold and after an edit, beside a cold one of a release?

    python -m bench.check_speed RELEASE [PATCH]

RELEASE is a checkout of 0434f99f. The patch should be a correct change, since a breach ends a check
early. The default one changes a step of most runs. The check after the edit has no proof. It has
the cache of the cold one, as a user's has, or with `--cold-edit` none. Each check runs once.
"""

import argparse
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.blind_defects import cpu_seconds_of_children
from bench.checkouts import ROOT, Checkout
from bench.design_changes import outcome_of
from bench.pinned_patches import patched
from malachi_model.checker.support.checkouts import has_sources

PATCH = ROOT / "tests/data/earlier_changes/correct-followers-survive-restart.patch"
MOST_COLD, MOST_AFTER_AN_EDIT = 1.4, 2.25


def cpu_seconds(copy: Checkout, expected: str, *options: str) -> float:
    """Measure a check. It has to end with the expected outcome, or its time says nothing."""
    begun = cpu_seconds_of_children()
    done = copy.run("check", "--format", "json", *options)
    seconds = cpu_seconds_of_children() - begun
    outcome, evidence = outcome_of(done)
    if outcome != expected or (outcome == "no edit" and done.returncode):
        raise SystemExit(f"{outcome}, exit {done.returncode}, {seconds:.0f} CPU s: {evidence}")
    return seconds


def main() -> None:
    """Print the three times and the two ratios, and fail if a ratio is too high."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", type=Path)
    parser.add_argument("patch", type=Path, nargs="?", default=PATCH)
    parser.add_argument("--cold-edit", action="store_true")
    given = parser.parse_args()
    if not has_sources(given.release):
        parser.error(f"{given.release} is no checkout: make one with `git worktree add`")
    if not given.patch.is_file():
        parser.error(f"{given.patch} is no file")
    with TemporaryDirectory() as folder:
        new = Checkout(Path(folder) / "new")
        cold = cpu_seconds(new, "no edit")
        print(f"cold               {cold:5.0f} CPU s", flush=True)
        base = cpu_seconds(Checkout(Path(folder) / "old", given.release.resolve()), "no edit")
        print(f"cold, the release  {base:5.0f} CPU s", flush=True)
        if given.cold_edit:
            shutil.rmtree(new.cache)
        with patched(new, given.patch):
            edited = cpu_seconds(new, "changed", "--no-proof")
        print(f"after the edit     {edited:5.0f} CPU s")
    print(f"cold: {cold / base:.2f} times the release's (at most {MOST_COLD})")
    print(f"after the edit: {edited / base:.2f} times (at most {MOST_AFTER_AN_EDIT})")
    raise SystemExit(cold > MOST_COLD * base or edited > MOST_AFTER_AN_EDIT * base)


if __name__ == "__main__":
    main()
