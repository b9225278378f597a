"""Does `check` tell a harmful change of the design from a correct one?

    python -m bench.detection.design_changes [PATCH_OR_FOLDER...] [--first-seeds N...]
        [--protocol NAME]

Each patch is applied to `reference/` of a copy of the source, as `pinned_patches.py` describes. A
row has the outcome, the exit code and the CPU time of `check -x --no-proof`. The copy has one
cache, so only the first check that gets to an unaffected protocol pays for it.
"""

from collections import Counter
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from bench.detection.blind_defects import cpu_seconds_of_children
from testbed.checkouts import Checkout
from testbed.outcomes import outcome_of
from testbed.pinned_patches import DESIGN_CHANGES, REFACTORINGS, PatchError, patched


def main() -> None:
    """Print a row for each patch and first seed, and the number of each outcome."""
    parser = new_parser(__doc__)
    parser.add_argument(
        "paths",
        nargs="*",
        type=Path,
        default=[DESIGN_CHANGES, REFACTORINGS],
        metavar="PATCH_OR_FOLDER",
    )
    parser.add_argument("--first-seeds", nargs="+", type=int, default=[0], metavar="N")
    parser.add_argument("--protocol", help="check only this protocol")
    parser.add_argument("--workers", default="1", help="the cores of each check")
    given = parser.parse_args()
    patches = [
        patch
        for path in given.paths
        for patch in (sorted(path.glob("*.patch")) if path.is_dir() else [path])
    ]
    if not patches:
        parser.error("there is no file *.patch")
    command = ["check", "-x", "--no-proof", "--format", "json", "--workers", given.workers]
    command += ["--protocol", given.protocol] if given.protocol else []
    outcomes: Counter[str] = Counter()
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for patch, seed in product(patches, given.first_seeds):
            begun = cpu_seconds_of_children()
            try:
                with patched(copy, patch):
                    done = copy.run(*command, "--first-seed", str(seed))
                (outcome, evidence), code = outcome_of(done), str(done.returncode)
            except PatchError as error:
                outcome, evidence, code = "does not fit", str(error), "-"
            outcomes[outcome] += 1
            row = f"{patch.stem:<32} seed {seed:<8} {outcome:<14} exit {code}"
            print(f"{row} {cpu_seconds_of_children() - begun:4.0f} CPU s  {evidence}", flush=True)
    print(", ".join(f"{count} {outcome}" for outcome, count in outcomes.most_common()))


if __name__ == "__main__":
    main()
