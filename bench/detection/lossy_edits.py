"""Does the proof of the target pass an edit that loses records?

    python -m bench.detection.lossy_edits [PATCH_OR_FOLDER...] [--whole] [--runs N]

Each patch is applied to `reference/` of a copy of the source. A row has the verdict and the CPU
time of `prove --protocol target --edited`, which stops at its first counterexample. It tries the
obligations that run edited code, then a sample of them with wider bounds, then runs if the edit is
undecided, and last the other obligations that the edit touches. The exit code is 1 if a patch is
proved or cannot be judged.
"""

import sys
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from bench.detection.blind_defects import cpu_seconds_of_children
from testbed.checkouts import Checkout
from testbed.outcomes import PROVE, verdict_of
from testbed.pinned_patches import LOSSY_EDITS, PatchError, patched


def main() -> int:
    """Print a row for each patch, and the number of each verdict."""
    parser = new_parser(__doc__)
    parser.add_argument(
        "paths", nargs="*", type=Path, default=[LOSSY_EDITS], metavar="PATCH_OR_FOLDER"
    )
    parser.add_argument("--whole", action="store_true", help="also run the untouched obligations")
    parser.add_argument("--runs", default="200", metavar="N", help="the most runs near an edit")
    given = parser.parse_args()
    patches = [
        patch
        for path in given.paths
        for patch in (sorted(path.glob("*.patch")) if path.is_dir() else [path])
    ]
    if not patches:
        parser.error("there is no file *.patch")
    command = PROVE if given.whole else (*PROVE, "--edited")
    verdicts: Counter[str] = Counter()
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for patch in patches:
            begun = cpu_seconds_of_children()
            try:
                with patched(copy, patch):
                    verdict, reason = verdict_of(copy.run(*command, "--runs", given.runs), patch)
            except PatchError as error:
                verdict, reason = "does not fit", str(error)
            verdicts[verdict] += 1
            seconds = cpu_seconds_of_children() - begun
            print(f"{patch.stem:<36} {verdict:<8} {seconds:4.0f} CPU s  {reason}", flush=True)
    print(", ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common()))
    return int(not verdicts.keys() <= {"refuted", "unknown"})


if __name__ == "__main__":
    sys.exit(main())
