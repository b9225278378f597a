"""Runs `check` in this process, on files that a test writes."""

import shlex
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run


@pytest.fixture(name="check")
def check_files(tmp_path, monkeypatch, capsys):
    """Return a function that writes some files and runs `check`.

    The key `a_py` is for a.py, and `a__b_py` for a/b.py.
    """
    monkeypatch.chdir(tmp_path)

    def checked(line, **files):
        for name, text in files.items():
            path = Path(".".join(name.replace("__", "/").rsplit("_", 1)))
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, "utf-8")
        capsys.readouterr()
        jobs = [] if "--jobs" in line else ["--jobs", "1"]
        return run(["check", *shlex.split(line), *jobs]), *capsys.readouterr()

    return checked
