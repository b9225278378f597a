"""The progress meter, on a clock that the tests move."""

import io
import os
import re
import sys
from itertools import pairwise

import pytest

from malachi_model.checker.support import output, progress
from malachi_model.checker.support.progress import METER, rough_duration
from malachi_model.checker.support.watchdog import Watchdog
from tests.support.harness.fake_clock import MOST_SILENCE, FakeClock

ERASE_LINE = "\x1b[2K"


@pytest.fixture
def clock(monkeypatch):
    return FakeClock(monkeypatch)


class _Terminal(io.StringIO):
    def isatty(self):
        return True


def test_work_that_reports_nothing_is_never_silent_for_long(clock):
    with clock.listening(), METER.running("shrinking"):
        clock.work(100)

    assert clock.lines[0] == (10, "malachi-model: [0:10] shrinking")
    assert max(b - a for (a, _), (b, _) in pairwise(clock.lines)) < MOST_SILENCE
    assert len(clock.lines) == 10


def test_the_timer_of_the_watchdog_moves_the_meter(clock):
    with clock.listening(), METER.running():
        clock.now += 15
        Watchdog(on_sample=METER.tick).sample(0, None)

    assert len(clock.lines) == 1


def test_progress_is_by_expected_time_and_a_cached_task_does_not_count(clock):
    with clock.listening(), METER.running("searching"):
        METER.expect({"cached": 500, "short": 1, "long": 9})
        METER.skip("cached")
        clock.work(5)
        METER.advance("short")
        clock.work(5)
        METER.advance("long", 0.5)
        clock.work(10)

    assert [line.removeprefix("malachi-model: ") for _, line in clock.lines] == [
        "[0:10] 10%, about 40 s left: searching",
        "[0:20] 55%: searching",  # the estimate has run out
    ]


def test_a_time_limit_bounds_the_estimate(clock):
    with clock.listening(), METER.running("simulating"):
        METER.expect({"runs": 1 << 48})
        METER.expect_end(40)
        clock.work(10)

    assert clock.lines == [(10, "malachi-model: [0:10] 25%, about 30 s left: simulating")]


def test_nothing_is_shown_outside_a_command_by_a_fork_or_if_it_is_switched_off(clock, monkeypatch):
    with clock.listening():
        clock.work(60)
        with METER.running(), monkeypatch.context() as fork:
            fork.setattr(os, "getpid", lambda: -1)
            clock.work(60)
        monkeypatch.setenv(progress.SWITCH, "1")
        with METER.running():
            METER.announce("starting")
            clock.work(60)

    assert clock.lines == []


def test_a_terminal_gets_a_bar_that_fits_and_gives_way_to_other_text(clock, monkeypatch):
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr(sys, "stderr", terminal := _Terminal())

    with METER.running("[red]" * 40):
        METER.expect({"done": 1, "left": 3})
        METER.advance("done")
        clock.work(1)
        output.complain("a warning")
        clock.work(1)

    before, after = terminal.getvalue().split("malachi-model: a warning\n")
    bar = re.sub(r"\x1b\[[\d;?]*[a-zA-Z]", "", before).split("\r")[1]
    assert "[0:01] 25%: [red][red]" in bar
    assert len(bar) == 80
    assert (before.endswith(ERASE_LINE), after.endswith(ERASE_LINE)) == (True, True)


@pytest.mark.parametrize(
    ("seconds", "said"), [(0.2, "5 s"), (41, "45 s"), (97, "2 min"), (9_000, "2 h")]
)
def test_an_estimate_is_rounded(seconds, said):
    assert rough_duration(seconds) == said
