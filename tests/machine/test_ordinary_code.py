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


USUAL = """
import enum, io, json, logging, struct, sys, textwrap, threading, time, unittest
from dataclasses import field
from malachi_model.reference.machine.state import State
from malachi_model.spec.maps import Map

TRACE, LOCK, HEADER, CASE = io.StringIO(), threading.Lock(), struct.Struct("i"), unittest.TestCase()
LOG = logging.Logger("mine", logging.DEBUG)
LOG.addHandler(logging.StreamHandler(TRACE))
SPARES = {"b3", "b4"}
RACK = {broker: "east" for broker in SPARES} | dict.fromkeys({"b1", "b2"}, "west")

class Limit(enum.Enum):
    NONE = enum.auto()

class Drained(State):
    drained: frozenset = field(default=frozenset(SPARES))
    weights: Map = field(default=Map({"b1": 1, "b2": 2}))

def drain(state, broker):
    LOG.debug("%s at %s", id(state), time.time())
    print("drained", broker, file=TRACE)
    with LOCK, io.StringIO() as text:
        text.write(RACK[broker])
        CASE.assertEqual(len(text.getvalue()), HEADER.size)
    if len(state.live) is not Limit.NONE:
        state.drained -= {broker}

def few_records(state):
    if state.produced > 5:
        return json.dumps({"produced": state.produced})
    return None

def messages_differ(state):
    if any(one == other and one is not other for one in state.network for other in state.network):
        return textwrap.dedent("    two messages are equal").capitalize()
    return None

SPONTANEOUS = {drain: [(broker,) for broker in SPARES]}
ALWAYS = [few_records, messages_differ]
"""


@pytest.mark.slow
def test_logs_libraries_and_tables_from_sets_change_no_verdict(check):
    code, printed, error = check(f"{ONE} --with a.py", a_py=USUAL)

    assert code == Exit.OK, printed + error
    assert "slower" not in error


@pytest.mark.slow
def test_a_lazy_import_is_like_any_other(check):
    """This list makes the imports lazy from Python 3.15 on, as the keyword `lazy` does."""
    source = """__lazy_modules__ = ["math", "beside"]
import math
from beside import append

def is_quorum(original, holders, replica_set):
    return holders > math.floor(len(replica_set) / 2)
"""
    beside = "def append(original, log, records):\n    return original(log, records)"

    code, printed, error = check(f"{ONE} --with a.py", a_py=source, beside_py=beside)

    assert code == Exit.OK, printed + error
    assert "append" in printed


TALKATIVE = """
import json, logging, sys

log = logging.getLogger(__name__)

def _place(stored):
    return f"at {stored.end}"

def append(original, stored, records):
    print("appending", [record.key for record in records], _place(stored), file=sys.stderr)
    log.debug("%d records at %s", len(records), json.dumps(stored.end))
    try:
        blocks, rest = divmod(stored.end, 4)
    except Exception:
        log.exception("no blocks")
        raise
    assert 4 * blocks + rest == stored.end
    return original(stored, records)

def offsets_are_natural(state):
    for ack in sorted(state.acknowledged):
        log.debug(f"checking {ack}")
        if ack.offset < LOWEST:
            return json.dumps({"key": ack.frontend})
    return None

ALWAYS = [offsets_are_natural]
"""


@pytest.mark.slow
@pytest.mark.parametrize(("lowest", "expected"), [(0, Exit.OK), (1, Exit.BROKEN)])
def test_output_and_messages_change_no_symbolic_verdict(check, lowest, expected):
    line = f"{ONE},replicas=1 --with a.py --data symbolic"

    code, printed, error = check(line, a_py=f"LOWEST = {lowest}\n{TALKATIVE}")

    assert code == expected, printed + error


@pytest.mark.slow
def test_text_that_a_print_also_keeps_is_still_a_doubt(check):
    source = """
def append(original, log, records):
    print(text := str(log.end))
    return original(log, () if text == "123456" else records)
"""

    code, printed, _ = check(f"{ONE},replicas=1 --with a.py --data symbolic", a_py=source)

    assert (code, "makes text" in printed) == (Exit.UNDETERMINED, True)
