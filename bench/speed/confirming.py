"""What it costs to confirm the search of a harmless file, by the CPU time of whole commands.

The other side is the same command without hooks, repeated traces, snapshots and plain walks. Both
run at the same time, on one core each, so that other load slows them alike.
"""

import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from bench.speed.machine_ratios import HARMLESS, WITH_A_FILE

CONFIRMED = """
from malachi_model.checker.commands.entry import main
main()
"""
UNCONFIRMED = f"""
from contextlib import nullcontext
from malachi_model.checker.versions.observing import observer
observer.with_hooks = lambda tree: tree
observer.observed = lambda call, repeats: (call(), False)
from malachi_model.checker.machine import hidden_state
hidden_state.refusing_hidden_state = nullcontext
from malachi_model.checker.overrides.confirmation import Confirmation
Confirmation.__call__ = lambda *given: ()
{CONFIRMED}"""


def cpu_seconds(check: subprocess.Popen[bytes]) -> float:
    """Wait for a check that has to pass, and return its CPU time with that of its children."""
    _, status, used = os.wait4(check.pid, 0)
    check.returncode = os.waitstatus_to_exitcode(status)
    if check.returncode:
        sys.exit(f"the check has ended with {check.returncode}")
    return used.ru_utime + used.ru_stime


def main() -> None:
    """Measure, and print a line for each scope."""
    new_parser(__doc__).parse_args()
    with TemporaryDirectory() as folder:
        (file := Path(folder, "harmless.py")).write_text(HARMLESS, "utf-8")
        for scope in WITH_A_FILE:
            words = "check", scope, "--with", str(file), "--jobs", "1"
            both = [
                subprocess.Popen([sys.executable, "-c", it, *words], stdout=subprocess.DEVNULL)
                for it in (CONFIRMED, UNCONFIRMED)
            ]
            confirmed, plain = map(cpu_seconds, both)
            print(f"{scope}: {confirmed:.1f} s against {plain:.1f}, ratio {confirmed / plain:.2f}")


if __name__ == "__main__":
    main()
