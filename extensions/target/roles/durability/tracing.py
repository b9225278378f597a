"""Starts a program under strace, with the options that `strace_lines` and `operations` expect."""

import shutil
import subprocess
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from malachi_model.extensions.target.roles.durability.operations import CALLS, READS

LONGEST_WRITE = 2**26
SYNC_DELAY_MICROSECONDS = 2000
"""A slow disk lets an answer that does not wait for another thread's sync overtake that sync."""
PROBE_SECONDS = 30


def traced(argv: Sequence[str], trace: Path) -> list[str]:
    """Return the command that runs a program, and writes its system calls to a file."""
    expressions = (
        f"trace={_known(CALLS)}",
        f"raw={_known(READS)}",
        "signal=none",
        f"inject=fsync,fdatasync:delay_enter={SYNC_DELAY_MICROSECONDS}",
        # A ring would hide writes and syncs. Most programs use ordinary calls if there is none.
        "inject=?io_uring_setup:error=ENOSYS",
    )
    # Follow threads (-f), show the paths of descriptors (-y), and print all data as hex (-xx).
    options = ["-f", "-qq", "-y", "-xx", "--seccomp-bpf", f"-s{LONGEST_WRITE}", f"-o{trace}"]
    return ["strace", *options, *(f"-e{each}" for each in expressions), "--", *argv]


def _known(calls: Sequence[str]) -> str:
    """Return a list of calls from which strace drops those that this architecture lacks."""
    return ",".join(f"?{name}" for name in calls)


def why_no_tracing() -> str | None:
    """Say why no program can be traced on this machine, or return None if one can."""
    found = shutil.which("strace")
    return "strace is not installed (it needs Linux)" if found is None else _why_refused(found)


@cache
def _why_refused(strace: str) -> str | None:
    """Let strace trace a trivial command, and return why that fails, or None if it works."""
    with TemporaryDirectory(prefix="malachi-strace-") as folder:
        command = [strace, *traced([strace, "-V"], Path(folder, "trace"))[1:]]
        try:
            ended = subprocess.run(command, capture_output=True, timeout=PROBE_SECONDS, check=False)  # noqa: S603 - a fixed command
        except (OSError, subprocess.TimeoutExpired) as error:
            return f"strace does not work here ({error})"
    if ended.returncode == 0:
        return None
    lines = ended.stderr.decode(errors="replace").strip().split("\n")
    # Warnings can precede the refusal, and the errors of strace's cleanup follow it.
    refusals = (line for line in lines if "ptrace" in line.lower() or "not permitted" in line)
    complaint = next(refusals, lines[-1])
    return f"strace may not trace here ({complaint})"
