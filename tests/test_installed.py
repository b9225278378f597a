"""Away from a checkout, as a wheel is installed, the commands work or say what they need."""

import os
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest

from malachi_model.checker.exits import Exit
from malachi_model.checker.pages.citations import ROOT

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """What a wheel installs, with no checkout beside it."""
    made, there = tmp_path_factory.mktemp("made"), tmp_path_factory.mktemp("installed")
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]
    build = [*pip, "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", made, ROOT]
    subprocess.run(build, check=True)
    (wheel,) = made.glob("*.whl")
    subprocess.run([*pip, "install", "--no-deps", "--target", there, wheel], check=True)
    return there


def told(installed: Path, *words: str) -> subprocess.CompletedProcess[str]:
    """What a command comes to there."""
    return subprocess.run(
        [sys.executable, "-m", "malachi_model.checker", *words],
        cwd=installed,
        env=os.environ | {"PYTHONPATH": str(installed), "PYTHONDONTWRITEBYTECODE": "1"},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("spec", "ROL-7"), "Continue behind a seal"),
        (("explain", "D02"), "sequenceDiagram"),
        (("check", "race"), "holds: 1 scope"),
        (("conform", "list"), "core-a-topic-needs-a-name"),
        (("--version",), f"malachi-model {version('malachi-model')}\n"),
    ],
)
def test_what_reads_and_searches_needs_no_checkout(
    words: tuple[str, ...], said: str, installed: Path
) -> None:
    ended = told(installed, *words)

    assert (ended.returncode, ended.stderr) == (Exit.OK, "")
    assert said in ended.stdout


@pytest.mark.parametrize("words", [("spec", "--trace"), ("spec", "--break", "ROL-7"), ("draw",)])
def test_what_needs_a_checkout_says_so_in_one_line(
    words: tuple[str, ...], installed: Path, golden
) -> None:
    ended = told(installed, *words)

    assert (ended.returncode, ended.stdout) == (Exit.USAGE, "")
    golden(words, ended.stderr.replace(str(installed), "INSTALLED"), "INSTALLED/malachi_model")
