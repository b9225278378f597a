"""Which harmful changes of the target's design do its default searches catch, without random runs?

    python -m bench.detection.searched_changes [--scopes PATTERN] [PATCH ...]

Each patch is applied to a copy of the source, which searches until a scope is broken. A row says so
if the harm has shown only in a sample of liveness.
"""

import json
import re
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from malachi_model.checker.commands.core.checking.check_searches import recorded_states
from malachi_model.checker.model.common.scope_levels import Level
from malachi_model.checker.model.scopes.scopes import TARGET_SCOPES
from testbed.checkouts import ROOT, Checkout
from testbed.pinned_patches import patched

BLIND = sorted((ROOT / "tests/data/blind_changes").glob("harmful-*.patch"))


def first_violation(copy: Checkout, names: list[str]) -> str | None:
    """Search these scopes, and describe the first counterexample."""
    done = copy.run("check", *names, "-x", "--format", "json", "--workers", "1")
    report = json.loads(done.stdout or "{}")
    if "scopes" not in report:
        raise SystemExit(done.stderr)
    for scope in report["scopes"]:
        if trace := scope.get("trace"):
            where = ", in a sampled run" if "remark" in trace else ""
            return f"{scope['name']}, {trace['law']['name']}{where}"
    return None


def main() -> None:
    """Print the first scope that catches each change, and the share that is caught."""
    parser = new_parser(__doc__)
    parser.add_argument("patches", nargs="*", type=Path, default=BLIND, metavar="PATCH")
    parser.add_argument("--scopes", default="", help="take the default scopes whose names match")
    asked = parser.parse_args()
    scopes = sorted((it for it in TARGET_SCOPES if it.level is Level.QUICK), key=recorded_states)
    names = [scope.name for scope in scopes if re.search(asked.scopes, scope.name)]
    if not names:
        parser.error("no default scope matches")
    caught = 0
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for patch in asked.patches:
            with patched(copy, patch):
                found = first_violation(copy, names)
            caught += found is not None
            print(f"{patch.stem}: {found or 'MISSED'}", flush=True)
    print(f"{caught} of {len(asked.patches)} caught")


if __name__ == "__main__":
    main()
