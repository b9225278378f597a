"""How much CPU time does `check` take, cold and after a correct edit, beside the last release?

    python -m bench.speed.check_speed RELEASE [PATCH]

RELEASE is a checkout of 8c3ac871, and the rules of this checkout have to be recorded. Each of the
two runs a cold check, and then a check after the patch, with the cache of the cold one as a user's
has. The patch should be a correct change, since a violation ends a check early. The default one
changes a step of most runs. The checks after the edit have no proof. Each check runs once.
"""

import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from malachi_model.checker.support.checkouts import has_sources
from malachi_model.checker.versions.recorded_rules import are_rules_edited
from testbed.checkouts import ROOT, Checkout, cpu_seconds_of_children
from testbed.outcomes import outcome_of
from testbed.pinned_patches import change_rules

PATCH = ROOT / "tests/data/earlier_changes/correct-followers-survive-restart.patch"
MOST_COLD, MOST_AFTER_AN_EDIT = 1.1, 1.3


def cpu_seconds(title: str, copy: Checkout, expected: str, *options: str) -> float:
    """Measure a check. It has to end with the expected outcome, or its time says nothing."""
    begun = cpu_seconds_of_children()
    done = copy.run("check", "--format", "json", *options)
    seconds = cpu_seconds_of_children() - begun
    outcome, evidence = outcome_of(done)
    if outcome != expected or (outcome == "no edit" and done.returncode):
        said = f"{title}: {outcome}, exit {done.returncode}, {seconds:.0f} CPU s: {evidence}"
        raise SystemExit(said)
    print(f"{title:<28} {seconds:5.0f} CPU s", flush=True)
    return seconds


def main() -> None:
    """Print the four times and their ratios, and fail if a ratio is too high."""
    parser = new_parser(__doc__)
    parser.add_argument("release", type=Path)
    parser.add_argument("patch", type=Path, nargs="?", default=PATCH)
    parser.add_argument("--cold-edit", action="store_true", help="empty the caches before the edit")
    given = parser.parse_args()
    if not has_sources(given.release):
        parser.error(f"{given.release} is no checkout: make one with `git worktree add`")
    if not given.patch.is_file():
        parser.error(f"{given.patch} is no file")
    if are_rules_edited():
        parser.error("a cold check would also try the edit of the rules: run `make record` first")
    with TemporaryDirectory() as folder:
        new = Checkout(Path(folder) / "new")
        old = Checkout(Path(folder) / "old", given.release.resolve())
        cold = cpu_seconds("cold", new, "no edit")
        old_cold = cpu_seconds("cold, the release", old, "no edit")
        print(f"cold: {cold / old_cold:.2f} times the release's (at most {MOST_COLD})", flush=True)
        for copy in (new, old) if given.cold_edit else ():
            shutil.rmtree(copy.cache)
        for copy in (new, old):
            change_rules(copy.root, given.patch)
        edited = cpu_seconds("after the edit", new, "changed", "--no-proof")
        old_edited = cpu_seconds("after the edit, the release", old, "changed", "--no-proof")
    print(
        f"after the edit: {edited / old_edited:.2f} times the release's (at most"
        f" {MOST_AFTER_AN_EDIT}), and {edited / old_cold:.2f} times the release's cold check"
    )
    raise SystemExit(cold > MOST_COLD * old_cold or edited > MOST_AFTER_AN_EDIT * old_edited)


if __name__ == "__main__":
    main()
