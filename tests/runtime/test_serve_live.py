"""`conform live --serve`, with the commands of the guide."""

import json
import os
import re
import shlex
import shutil
import sys
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit

ROOT = Path(__file__).parents[2]
GUIDE = (ROOT / "docs/guides/run-a-cluster.md").read_text("utf-8")
CORRECT, DEFECTIVE = re.findall(r"(?m)^malachi-model (conform live .*)", GUIDE)


@pytest.fixture
def live(tmp_path, monkeypatch, capsys):
    """A function that runs a live test for one second, and returns exit code and output."""
    monkeypatch.chdir(ROOT)
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)

    def tested(line):
        options = ["--seconds=1", "--patience=120", "--format=json", f"--out={tmp_path}"]
        return run([*shlex.split(line), *options]), capsys.readouterr()

    return tested


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("node"), reason="node is missing: apt-get install nodejs")
def test_a_cluster_with_the_example_store_passes(live, tmp_path):
    """The guide's first command runs b2 as the JavaScript store, under every kind of fault.

    Its `disk.json` shows that it has run, and no process is left afterwards.
    """
    code, printed = live(CORRECT)

    assert code == Exit.OK, printed
    names = {item["name"] for item in json.loads(printed.out)["conclusion"]["items"]}
    assert {f"the fault {it}" for it in ("kill", "pause", "wipe", "failover", "kill-all")} <= names
    assert [*tmp_path.glob("*.cluster/b2/data/disk.json")] != []
    assert [*tmp_path.glob("*.cluster/*.pid")] == []


@pytest.mark.slow
def test_a_store_that_acknowledges_too_early_loses_records(live):
    """The guide's second command gives b2 a seeded bug: it acknowledges without a majority."""
    code, printed = live(DEFECTIVE)

    assert code == Exit.BROKEN, printed
    assert "lost" in json.loads(printed.out)["conclusion"]["lines"][0]


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--serve --demo", "--demo is not for --serve"),
        ("--serve --faults faults.toml", "--faults is not for --serve"),
        ("--demo --program b2=true", "--program needs --serve"),
        pytest.param("--serve --program b2=false", "b2 cannot start", marks=pytest.mark.slow),
    ],
)
def test_a_test_that_cannot_begin_says_why(options, said, live):
    code, printed = live(f"conform live {options}")

    assert code == Exit.USAGE
    assert said in printed.err
