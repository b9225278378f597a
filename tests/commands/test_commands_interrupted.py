"""How commands handle signals, unwritable output, and Python without docstrings."""

import json
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path
from subprocess import PIPE

import pytest

from malachi_model.checker.commands import entry
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.parallel import parallel_searches
from malachi_model.checker.search.breadth_first import search as plain_search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Report
from malachi_model.checker.support import processes
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.processes import REQUEST
from tests.support.outputs.verdict_blocks import verdict_block

SMALL, LARGE = "fencecore-2-1-1", "fencecore-2-3-2"
LONG_AFTER_THE_START = 2.5
"""Processor seconds after which a check is busy with LARGE, and far from its end."""


def one_line(text: str) -> str:
    """The only line of a text."""
    (line,) = text.splitlines()
    return line


@pytest.mark.long_except(every=3)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("scopes > /dev/full", Exit.USAGE),
        ("scopes >&-", Exit.USAGE),
        ("spec ROL-7 >&-", Exit.USAGE),
        ("site /proc/x", Exit.USAGE),
        ("draw --graphs /proc/x", Exit.USAGE),
        ("site spec", Exit.USAGE),
        ("judge ''", Exit.USAGE),
        ("check nothing 2>/dev/full", Exit.USAGE),
        ("check nothing 2>&-", Exit.USAGE),
    ],
)
@pytest.mark.linux("/dev/full and /proc")
def test_an_unwritable_output_stream_gives_one_error_line_and_the_right_exit_code(
    line: str, code: Exit, golden
) -> None:
    command = f"{sys.executable} -m malachi_model.checker {line}"

    done = subprocess.run(  # noqa: S602 # the redirections are what is tested
        command, shell=True, capture_output=True, text=True, check=False
    )

    assert done.returncode == code
    assert len(done.stderr.splitlines()) == ("2>" not in line)
    golden(line.split(), done.stderr)


@pytest.mark.slow
def test_python_with_docstrings_stripped_is_refused() -> None:
    command = [sys.executable, "-OO", "-m", "malachi_model.checker", "check", SMALL]

    done = subprocess.run(command, capture_output=True, text=True, check=False)

    assert done.returncode == Exit.USAGE
    assert "PYTHONOPTIMIZE=2" in one_line(done.stderr)


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_ends_a_check_with_what_it_found(number: signal.Signals) -> None:
    command = [sys.executable, "-m", "malachi_model.checker", "check", SMALL, LARGE]
    with subprocess.Popen(command, stdout=PIPE, stderr=PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        first = process.stdout.readline()

        process.send_signal(number)
        out, err = process.stdout.read(), process.stderr.read()

    assert process.returncode == Exit.UNFINISHED
    assert first.startswith(f"{SMALL}: holds, ")
    assert verdict_block(out).startswith("UNDECIDED (unfinished): ")
    assert one_line(err)


@pytest.mark.slow
@pytest.mark.skipif(not Path("/proc").is_dir(), reason="the system does not tell processor time")
def test_a_signal_ends_a_check_for_programs_with_what_it_found(golden) -> None:
    """JSON is printed only at the end, so the test watches the CPU time to send its signal during
    LARGE.
    """
    command = [
        sys.executable,
        "-m",
        "malachi_model.checker",
        "check",
        SMALL,
        LARGE,
        "--format",
        "json",
    ]
    with subprocess.Popen(command, stdout=PIPE, stderr=PIPE, text=True) as process:
        while processor_seconds(process.pid) < LONG_AFTER_THE_START:
            time.sleep(0.05)

        process.send_signal(signal.SIGTERM)
        out, err = process.communicate(timeout=60)

    report = json.loads(out)
    assert process.returncode == Exit.UNFINISHED
    assert [each["verdict"] for each in report["scopes"]] == ["holds", "unfinished"]
    assert report["scopes"][1]["stopped_by"] == "interrupt"
    golden("check", err.splitlines())


def processor_seconds(pid: int) -> float:
    """The CPU time of a process: `utime` plus `stime`, at indexes 11 and 12 after its name in
    `stat`.
    """
    fields = Path(f"/proc/{pid}/stat").read_text("ascii").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def test_an_interrupt_shows_the_defects_that_were_searched_before_it(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Ctrl-C arrives as the second of two searches begins."""
    searched: list[str] = []

    def search(model: Model, **_: object) -> Report:
        searched.append(model.name)
        REQUEST.is_made = len(searched) > 1
        return plain_search(model)

    monkeypatch.setattr(threading, "active_count", lambda: 2)  # searched here, and in no fork
    monkeypatch.setattr(parallel_searches, "search", search)
    try:
        code = run(["defects", "D02", "D09", "--format", "json"])
    finally:
        REQUEST.is_made = False

    report = json.loads(capsys.readouterr().out)
    assert code == Exit.UNFINISHED
    assert [each["name"] for each in report["defects"]] == ["D02"]
    assert report["unsearched"] == ["D09"]


def test_an_error_message_contains_no_terminal_escape_codes(
    capsys: pytest.CaptureFixture[str],
) -> None:
    run(["check", "a\nb\x1b[2J"])

    assert "\x1b" not in one_line(capsys.readouterr().err)


def test_an_interrupt_while_the_program_is_loaded_is_told_in_one_line(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupted() -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(processes, "install_handlers", interrupted)

    with pytest.raises(SystemExit) as end:
        entry.main()

    assert end.value.code == Exit.UNFINISHED
    assert one_line(capsys.readouterr().err).startswith("malachi-model: interrupted")


@pytest.mark.slow
def test_a_slow_reader_gets_the_whole_report_of_an_unbuffered_python() -> None:
    """The report is larger than a pipe's 64 KiB, so the command blocks while the test sleeps.

    The command's watchdog timer interrupts that write, and the rest must not be lost.
    """
    command = [sys.executable, "-u", "-m", "malachi_model.checker", "scopes", "--format", "json"]

    with subprocess.Popen(command, stdout=PIPE, bufsize=0) as process:
        report = process.stdout.read(1)
        time.sleep(0.5)
        report += process.stdout.read()

    assert len(report) > 1 << 16
    assert json.loads(report)["scopes"]
