"""Can each repair be adopted alone?

Runs `malachi-model check --repairs` for each repair with what it needs, or for the named ones. Ends
with 1 unless each ends with 0.

    python -m bench.cross_checks.adoption [NAME...]
"""

import subprocess
import sys
import time

from bench.arguments import new_parser
from malachi_model.reference.repair_table import REPAIRS


def main() -> int:
    """Check each repair, and print its exit code with its verdict."""
    every = list(REPAIRS)
    parser = new_parser(__doc__)
    parser.add_argument("names", nargs="*", choices=every, metavar="NAME")
    codes = []
    for name in parser.parse_args().names or every:
        command = [sys.executable, "-m", "malachi_model.checker", "check", "--repairs", name]
        begun = time.monotonic()
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        verdict = done.stdout.rpartition("\n\n")[2].partition("\n")[0]
        said = done.stdout + done.stderr if done.returncode else verdict
        print(f"{name}: {done.returncode} in {time.monotonic() - begun:.0f} s; {said}", flush=True)
        codes.append(done.returncode)
    return int(any(codes))


if __name__ == "__main__":
    sys.exit(main())
