"""Misbehaving adapters get the right outcome and message, within the time limit."""

import json
import os
import re
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.conform.frontend.checking.session import AdapterSession, greet
from malachi_model.checker.conform.transport.channel import ChannelError
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import StartError, start_over_pipes
from malachi_model.checker.support.exits import Exit
from tests.support.adapters.conformance import created, opened

HOSTILE = Path(__file__).parents[2] / "support/adapters/hostile_adapter.py"
LIMITS = Limits(start_ms=120_000, turn_ms=60_000, effects=300)
IMPATIENT = replace(LIMITS, turn_ms=250)
MEGABYTES = 200
"""So much memory may the harness take at most."""
SECONDS = 60.0
"""So long may each take, the start of its Python included, on a machine that is busy."""

CASES = {
    "log_lines": "error/protocol",
    "half_a_line": "error/timeout",
    "half_a_line_and_leave": "error/exit",
    "silence": "error/timeout",
    "flood": "error/timeout",
    "chatter": "error/exit",
    "leave": "error/exit",
    "killed": "error/exit",
    "grandchild": "error/exit",
    "not_a_number": "error/protocol",
    "a_fraction": "error/protocol",
    "a_key_twice": "error/protocol",
    "deep": "error/protocol",
    "huge": "error/protocol",
    "many_values": "error/protocol",
    "many_digits": "error/protocol",
    "wrong_id": "error/protocol",
    "a_reply_too_many": "error/protocol",
    "effect_after_reply": "error/protocol",
    "effect_of_another_call": "error/protocol",
    "endless_effects": "error/protocol",
    "slow_drip": "error/timeout",
    "not_utf8": "error/protocol",
    "unknown_type": "error/protocol",
    "not_an_object": "error/protocol",
    "old_id": "error/protocol",
    "closed_input": "error/exit",
    "closed_output": "error/exit",
    "flood_behind_closed_output": "error/exit",
    "daemon": "error/exit",
    "deaf_to_signals": "error/timeout",
    "stopped": "error/timeout",
    "odd_signal": "error/exit",
    "crash": "fail/crash",
}


def without_drops(text):
    """Cut off the spaces that `slow_drip` wrote: their number depends on the machine's load."""
    return re.sub(r"(?m);[^;\n]*: +$", "", text)


@pytest.mark.slow_except(every=9)
@pytest.mark.parametrize("behaviour", CASES)
def test_a_hostile_adapter_gives_its_own_outcome_in_time(behaviour: str, golden) -> None:
    outcome = CASES[behaviour]
    started = time.monotonic()
    limits = IMPATIENT if outcome == "error/timeout" else LIMITS
    channel = start_over_pipes([sys.executable, str(HOSTILE), behaviour], limits)
    try:
        session = AdapterSession(channel, greet(channel, limits), new_backend("memory"))

        found = session.run((opened(), created()))
    finally:
        channel.close()

    assert found is not None
    assert found.outcome == outcome
    golden("conform run", without_drops(found.text))
    assert time.monotonic() - started < SECONDS


RUNS = """
import contextlib, io, json, pathlib, re, sys, time
from malachi_model.checker.commands.main import run
for behaviour, turn_ms in json.loads(sys.argv[2]):
    told, started = io.StringIO(), time.monotonic()
    given = ["--start-ms", "120000", "--turn-ms", str(turn_ms), "--effects", "300"]
    with contextlib.redirect_stdout(told):
        only = ["--only", "core-a-keyspace-has-1-to-32-bits"]
        code = run(["conform", "run", *only, *given, "--", sys.executable, sys.argv[1], behaviour])
    # What getrusage says began with the process that started this one.
    status = pathlib.Path("/proc/self/status").read_text()
    peak = int(re.search("VmHWM: *([0-9]+)", status.expandtabs(1))[1]) // 1024
    print(json.dumps([behaviour, code, told.getvalue(), time.monotonic() - started, peak]))
"""


@pytest.mark.long
@pytest.mark.linux("the peak memory in /proc")
def test_a_run_survives_every_hostile_adapter_with_its_exit_code_in_little_memory(golden) -> None:
    """One process runs `conform run` on each adapter, so its peak memory bounds them all."""
    turns = [
        (name, 250 if outcome == "error/timeout" else 60_000) for name, outcome in CASES.items()
    ]
    done = subprocess.run(
        [sys.executable, "-c", RUNS, str(HOSTILE), json.dumps(turns)],
        cwd=HOSTILE.parent.parent,
        capture_output=True,
        check=True,
        text=True,
    )

    found = [json.loads(line) for line in done.stdout.splitlines()]

    assert [each[0] for each in found] == list(CASES)
    for behaviour, code, told, seconds, peak in found:
        outcome = CASES[behaviour]
        assert code == Exit.BROKEN, behaviour
        assert f": {outcome}" in told, behaviour
        golden("conform run", without_drops(told), f"{outcome} at ")
        assert seconds < 3 * SECONDS, behaviour
        assert peak < MEGABYTES, (behaviour, peak)


def test_what_an_adapter_wrote_on_standard_error_is_kept_up_to_a_size() -> None:
    channel = start_over_pipes([sys.executable, str(HOSTILE), "chatter"], LIMITS)
    try:
        AdapterSession(channel, greet(channel, LIMITS), new_backend("memory")).run((opened(),))
        kept = channel.stderr_tail()
    finally:
        channel.close()

    assert len(kept) == LIMITS.stderr_bytes
    assert kept.endswith(b"the last word")


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(
    ("behaviour", "outcome"),
    [
        ("another_protocol", "error/protocol"),
        ("deaf", "error/timeout"),
        ("banner", "error/protocol"),
    ],
)
def test_a_greeting_that_fails_says_how(behaviour: str, outcome: str, golden) -> None:
    limits = Limits(start_ms=1_000 if behaviour == "deaf" else 120_000)
    channel = start_over_pipes([sys.executable, str(HOSTILE), behaviour], limits)
    try:
        with pytest.raises(ChannelError) as raised:
            greet(channel, limits)
    finally:
        channel.close()

    assert raised.value.outcome == outcome
    golden("conform run", raised.value)


def test_closing_an_adapter_also_ends_its_child_processes() -> None:
    mark = f"grandchild-of-{os.getpid()}"
    channel = start_over_pipes([sys.executable, str(HOSTILE), "grandchild", mark], LIMITS)
    AdapterSession(channel, greet(channel, LIMITS), new_backend("memory")).run((opened(),))
    assert marked(mark)

    channel.close()

    # A process that was killed is gone a moment later.
    deadline = time.monotonic() + 5
    while marked(mark) and time.monotonic() < deadline:
        time.sleep(0.05)
    assert not marked(mark)


def marked(mark: str) -> list[int]:
    """The ids of the running processes that have `mark` among their arguments."""
    found = psutil.process_iter(["pid", "cmdline", "status"])
    return [
        one.info["pid"]
        for one in found
        if mark in (one.info["cmdline"] or []) and one.info["status"] != psutil.STATUS_ZOMBIE
    ]


def test_a_program_that_is_missing_cannot_be_started(golden) -> None:
    with pytest.raises(StartError) as raised:
        start_over_pipes(["/no/such/program"], LIMITS)

    golden("conform run", raised.value, "'/no/such/program'")
