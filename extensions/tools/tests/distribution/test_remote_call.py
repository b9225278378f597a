"""The process that runs one call on a worker."""

import pickle
import select
import subprocess
import sys

import pytest

from malachi_model.checker.support.checkouts import INSTALLED

HURRIED = """
from malachi_model.extensions.tools.distribution import remote_call

remote_call.SECONDS_BETWEEN_MESSAGES = 0.001
remote_call.main()
"""
HANG = """
import signal

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])  # so another thread gets it
signal.setitimer(signal.ITIMER_REAL, 0.0003, 0.0003)
signal.pause()
"""


class Hang:
    """Never returns from being unpickled."""

    def __reduce__(self):
        return exec, (HANG, {})


@pytest.mark.slow
def test_a_call_that_hangs_goes_on_reporting_whenever_signals_come():
    """A hanging call keeps sending empty progress reports, even under a flood of timer signals.

    The worker checks for cancellation only after a report, so a silent call could never be stopped.
    """
    command = [sys.executable, "-c", HURRIED, str(INSTALLED)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen(command, **pipes) as process:
        try:
            process.stdin.write(pickle.dumps(Hang()))
            for reports in range(1500):
                is_ready, _, _ = select.select([process.stdout], [], [], 30)
                assert is_ready, f"silent after {reports} reports"
                assert pickle.load(process.stdout) == ""  # noqa: S301 - from our own process
        finally:
            process.kill()
