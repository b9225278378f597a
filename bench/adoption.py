"""Can each repair be adopted alone, with what it needs?

Runs `malachi-model check --repairs NAME` for each repair, or for those that are named, and ends
with 1 unless each ends with 0.

    python -m bench.adoption [NAME...]
"""

import subprocess
import sys
import time

from malachi_model.checker.model.calls.repairs import REPAIRS


def main() -> int:
    """Check each repair, and print its exit code with the last line of its report."""
    codes = []
    for name in sys.argv[1:] or REPAIRS:
        command = [sys.executable, "-m", "malachi_model.checker", "check", "--repairs", name]
        begun = time.monotonic()
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        said = done.stdout if done.returncode else done.stdout.splitlines()[-1]
        print(f"{name}: {done.returncode} in {time.monotonic() - begun:.0f} s; {said}", flush=True)
        codes.append(done.returncode)
    return int(any(codes))


if __name__ == "__main__":
    sys.exit(main())
