"""How many defects that were written without sight of scopes or runs does `check` catch?

    python -m bench.detection.blind_defects [--target] [--only-runs] [--roles] [NAME...]

Each defect of `testbed/defects/blind_defects.toml` is made as an edit of a copy of the source. Only
a broken invariant counts, and no changed number. `--target` takes the defects of the target's
roles, in `blind_target_defects.toml`. With `--roles`, the edited copy serves the defect's role, and
the default `conform run --role` of this checkout judges it.
"""

import os
import subprocess
import tomllib
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from testbed.checkouts import COMMAND, Checkout
from testbed.defects.blind_defects import DEFECTS, OF_THE_TARGET, text_with
from testbed.outcomes import broken_invariant


def failure_of_role(copy: Checkout, role: str) -> str:
    """Let a copy of the source serve a role, and return the line with the verdict if that fails."""
    variables = [f"{name}={value}" for name, value in copy.variables.items()]
    program = ["env", *variables, *COMMAND, "conform", "serve", "--role", role]
    command = [*COMMAND, "conform", "run", "--role", role, "--no-shrink", "--", *program]
    done = subprocess.run(
        command, cwd=copy.root.parent, capture_output=True, text=True, check=False
    )
    if done.returncode not in {0, 1}:
        raise SystemExit(done.stderr or done.stdout)
    if not done.returncode:
        return ""
    return next(line for line in reversed(done.stdout.splitlines()) if line.startswith("FAIL"))


def main() -> None:
    """Print a row for each defect, and the number that is caught."""
    parser = new_parser(__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--only-runs", action="store_true", help="leave out the searches")
    parser.add_argument("--target", action="store_true", help="edit the target's roles")
    parser.add_argument("--roles", action="store_true", help="test conformance, and not `check`")
    given = parser.parse_args()
    defects = DEFECTS
    commands = [["simulate", "--repaired"], ["simulate"]] if given.only_runs else [["check", "-x"]]
    if given.target or given.roles:
        defects = tomllib.loads(OF_THE_TARGET.read_text("utf-8"))["defect"]
        commands = [[*commands[-1], "--protocol", "target"]]
    if given.roles:
        defects = [each for each in defects if "role" in each]
    if unknown := {*given.names} - {each["name"] for each in defects}:
        parser.error(f"there is no defect {min(unknown)} among those that these options select")
    results, seconds = [], []
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for defect in (each for each in defects if each["name"] in given.names or not given.names):
            begun = cpu_seconds_of_children()
            with copy.edited(defect["file"], text_with(defect, copy.root)):
                found = (
                    failure_of_role(copy, defect["role"])
                    if given.roles
                    else next(filter(None, (broken_invariant(copy, *it) for it in commands)), "")
                )
            results.append(bool(found))
            seconds.append(cpu_seconds_of_children() - begun)
            print(f"{defect['name']:<48} {seconds[-1]:5.0f} CPU s  {found or 'MISSED'}", flush=True)
    print(
        f"{sum(results)} of {len(results)} caught, after {median(seconds):.1f} CPU s at the median"
    )


def cpu_seconds_of_children() -> float:
    """Return the CPU time of all commands that have ended."""
    times = os.times()
    return times.children_user + times.children_system


if __name__ == "__main__":
    main()
