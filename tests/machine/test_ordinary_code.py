"""Correct code passes, in whichever ordinary way it is written and however busy the computer is."""

import os
import signal
import uuid
import weakref

import pytest

from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.watchdog import Watchdog
from malachi_model.checker.versions.observing import sources
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture

ONE = "machine-repaired:produce=1,frontends=1"


class Closing:
    """Looks at its process when it is collected, as a library's pool or temporary file does."""

    def __del__(self):
        os.getpid()


def test_what_interrupts_a_library_is_not_taken_for_its_randomness():
    refusals = []

    def interrupted():
        signal.raise_signal(signal.SIGUSR1)
        weakref.finalize(Closing(), os.getpid)

    before = signal.signal(signal.SIGUSR1, Watchdog(on_sample=METER.tick).sample)
    try:
        sources.profiled(interrupted, refusals.append)()
    finally:
        signal.signal(signal.SIGUSR1, before)

    assert refusals == []
    sources.profiled(uuid.uuid4, refusals.append)()
    assert refusals == [sources.CHANCE]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("replicas", "quorum"),
    [(5, "holders >= 3"), (3, "holders >= {1: 1, 3: 2, 5: 3}[len(replica_set)]")],
)
def test_a_majority_may_be_written_for_the_replicas_that_there_are(check, replicas, quorum):
    source = f"def is_quorum(original, holders, replica_set):\n    return {quorum}"

    code, printed, error = check(f"{ONE},replicas={replicas} --with a.py", a_py=source)

    assert code == Exit.OK, printed + error
