"""Can each repair be adopted alone, and can Malachi stop after any step of the plan?

Runs `malachi-model check --repairs` for each repair with what it needs, and for each beginning of
`findings --plan --all` with the repairs that Malachi has. Ends with 1 unless each ends with 0.
A NAME selects one repair, and a NUMBER the first so many repairs of the plan.

    python -m bench.cross_checks.adoption [NAME|NUMBER...]
"""

import subprocess
import sys
import time

from bench.arguments import new_parser
from malachi_model.checker.model.malachi.bugs.plan import PLAN, repairs_after
from malachi_model.reference.repair_table import REPAIRS


def main() -> int:
    """Check each set of repairs, and print its exit code with its verdict."""
    every = [*REPAIRS, *(str(each.number) for each in PLAN.values())]
    parser = new_parser(__doc__)
    parser.add_argument("names", nargs="*", choices=every, metavar="NAME|NUMBER")
    codes = []
    for name in parser.parse_args().names or every:
        repairs = ",".join(repairs_after(int(name))) if name.isdecimal() else name
        command = [sys.executable, "-m", "malachi_model.checker", "check", "--repairs", repairs]
        begun = time.monotonic()
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        verdict = done.stdout.rpartition("\n\n")[2].partition("\n")[0]
        said = done.stdout + done.stderr if done.returncode else verdict
        print(f"{name}: {done.returncode} in {time.monotonic() - begun:.0f} s; {said}", flush=True)
        codes.append(done.returncode)
    return int(any(codes))


if __name__ == "__main__":
    sys.exit(main())
