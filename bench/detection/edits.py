"""Does the checker tell harmful edits of the rules from correct ones?

    python -m bench.detection.edits [PATH...] [--only PATTERN] [--method NAME] [--options=TEXT]

A PATH is a patch, a folder of patches, or a file of defects such as
`testbed/defects/blind_defects.toml`. The default is every patch of `tests/data/patches.toml`, which
takes many hours. Each edit is made in a copy of the source, and judged by one of these methods:

    check     `check -x --no-proof`
    machine   the same, with the machine alone
    search    only the default scopes of the target
    simulate  only random runs
    prove     `prove --protocol target --edited`
    role      `conform run --role`, for a patch that is named `harmful-ROLE-...` or
              `correct-ROLE-...`, or a defect with the key `role`
    frontend  `conform run`

The exit code is 1 if an edit cannot be judged, or has another outcome than the table expects. The
copy has one cache, so only the first check that gets to an unaffected protocol pays for it.
"""

import re
import shlex
import sys
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from testbed.checkouts import Checkout, cpu_seconds_of_children
from testbed.edit_trials import METHODS, Result
from testbed.pinned_patches import PatchError
from testbed.stored_edits import Edit, edits_in, listed_edits


def result_of(copy: Checkout, edit: Edit, options: Sequence[str]) -> Result:
    """Make an edit in the copy, judge it, and undo it."""
    try:
        with edit.applied_to(copy):
            return METHODS[edit.method](copy, edit, options)
    except PatchError as error:
        return Result("error", f"the patch does not fit: {error}")


def judge_all(edits: Sequence[Edit], options: Sequence[str]) -> bool:
    """Print a row for each edit, and the number of each outcome. Return whether all is well."""
    outcomes = Counter[str]()
    unexpected = 0
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for edit in edits:
            begun = cpu_seconds_of_children()
            outcome, evidence = result_of(copy, edit, options)
            seconds = cpu_seconds_of_children() - begun
            outcomes[outcome] += 1
            if edit.expected and outcome not in edit.expected:
                unexpected += 1
                evidence = f"EXPECTED {' or '.join(edit.expected)}; {evidence}"
            print(f"{edit.name:<64} {outcome:<14} {seconds:4.0f} CPU s  {evidence}", flush=True)
    print(", ".join(f"{count} {outcome}" for outcome, count in outcomes.most_common()))
    return not (unexpected or outcomes["error"] or outcomes["not tried"] == len(edits))


def main() -> int:
    """Judge the edits that the command line selects."""
    parser = new_parser(__doc__)
    parser.add_argument("paths", nargs="*", type=Path, metavar="PATH")
    parser.add_argument("--only", default="", metavar="PATTERN", help="select edits by name")
    parser.add_argument("--method", choices=METHODS, help="default: the table's, or else check")
    parser.add_argument(
        "--options",
        type=shlex.split,
        default=[],
        metavar="TEXT",
        help="for the method's command, as in --options='--first-seed 5000'",
    )
    given = parser.parse_args()
    for path in given.paths:
        if not path.exists():
            parser.error(f"there is no file {path}")
    stored = [edit for path in given.paths for edit in edits_in(path)]
    if not given.paths:
        stored = list(listed_edits())
    edits = [edit for edit in stored if re.search(given.only, edit.name)]
    if not edits:
        parser.error("these arguments select no edit")
    if given.method:
        # The table's outcomes hold only for its own method.
        edits = [
            edit if edit.method == given.method else replace(edit, method=given.method, expected=())
            for edit in edits
        ]
    return 0 if judge_all(edits, given.options) else 1


if __name__ == "__main__":
    sys.exit(main())
