"""Does `conform run --role` fail a wrong program, and pass one that only takes a freedom?

    python -m bench.detection.role_changes [PATCH...]

A patch is named `harmful-ROLE-...` or `correct-ROLE-...`. A copy of the source with that patch
serves the role, and the default run of this checkout judges it. The exit code is 1 if a correct
program fails.
"""

import compileall
import sys
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from bench.detection.blind_defects import failure_of_role
from testbed.checkouts import ROOT, Checkout
from testbed.pinned_patches import patched

PATCHES = ROOT / "tests/data/role_changes"


def main() -> int:
    """Print a row for each patch, and how many of each label fail."""
    parser = new_parser(__doc__)
    parser.add_argument("patches", nargs="*", type=Path, metavar="PATCH")
    patches = parser.parse_args().patches or sorted(PATCHES.glob("*.patch"))
    tried: Counter[str] = Counter()
    failed: Counter[str] = Counter()
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for patch in patches:
            label, role, _ = patch.stem.split("-", 2)
            with patched(copy, patch):
                compileall.compile_dir(copy.root / "reference", quiet=1)
                failure = failure_of_role(copy, role)
            tried[label] += 1
            failed[label] += bool(failure)
            print(f"{patch.stem:<56} {failure or 'passes'}", flush=True)
    print("; ".join(f"{failed[label]} of {count} {label} fail" for label, count in tried.items()))
    return int(failed["correct"] > 0)


if __name__ == "__main__":
    sys.exit(main())
