"""A command that runs out of memory ends with one line and exit code 4."""

import json
import resource
import subprocess
import sys
import weakref
from functools import partial

import pytest

from malachi_model.checker.commands import main
from malachi_model.checker.support.exits import Exit, error_line
from malachi_model.checker.support.pool import NewPython, Pool, make_calls


@pytest.fixture(scope="module")
def history(tmp_path_factory):
    path = tmp_path_factory.mktemp("memory") / "history.jsonl"
    with path.open("w") as file:
        print(json.dumps({"format": "malachi-history/1"}), file=file)
        for n in range(100_000):
            call = {"invoke": n, "client": "p", "op": "produce", "topic": "t"}
            print(json.dumps(call | {"records": [{"key": "k", "value": f"v{n}"}]}), file=file)
            print(json.dumps({"ok": n}), file=file)
    return path


@pytest.mark.linux("a limit on the address space")
@pytest.mark.slow
@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("megabytes", range(58, 90, 4))
def test_a_history_that_does_not_fit_is_neither_a_loss_nor_a_crash(history, megabytes):
    done = subprocess.run(
        [sys.executable, "-m", "malachi_model.checker", "judge", history],
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_AS, (megabytes << 20,) * 2),
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )

    assert done.returncode == Exit.UNFINISHED, done.stderr
    (line,) = done.stderr.splitlines()
    assert "out of memory" in line


def test_the_memory_of_any_command_is_freed_before_the_error_is_reported(monkeypatch):
    held, alive_at_report = weakref.WeakValueDictionary(), []

    def fill_memory(_context):
        held["states"] = _states = set()
        raise MemoryError

    monkeypatch.setattr(main.cli, "invoke", fill_memory)
    monkeypatch.setattr(main, "complain", lambda _: alive_at_report.append(len(held)))

    assert main.run(["scopes"]) == Exit.UNFINISHED
    assert alive_at_report == [0]


@pytest.mark.slow
def test_a_worker_that_runs_out_of_memory_is_no_internal_error():
    with Pool(partial(NewPython, make_calls), 1) as pool:
        ((_, answer),) = pool.map([partial(bytes, 1 << 60)])

    assert error_line(answer)[1] == Exit.UNFINISHED
