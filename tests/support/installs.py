"""Environments that hold the wheel and one extra, as users install it, and nothing else."""

import fcntl
import os
import subprocess
import sys
from pathlib import Path

from tests.support import sharing

ROOT = Path(__file__).resolve().parents[2]
PLAIN = "plain"
"""Stands for no extra."""


def once(tmp_path_factory, name, make):
    """A folder that `make` fills once, however many processes run the tests."""
    folder = (sharing.folder_in_use() or tmp_path_factory.getbasetemp()) / name
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "done").exists():
            make(folder)
            (folder / "done").touch()
    return folder


def uv(*words):
    subprocess.run([sys.executable, "-m", "uv", "--quiet", *words], check=True)


def wheel(tmp_path_factory):
    """The wheel, built from the source archive."""

    def build(folder):
        uv("build", "--no-build-isolation", "--python", sys.executable, "--out-dir", folder, ROOT)

    (found,) = once(tmp_path_factory, "wheel", build).glob("*.whl")
    return found


def environment(tmp_path_factory, extra):
    """The folder of an environment with this extra alone. Nothing in it may need a compiler."""

    def install(folder):
        wanted = f"{wheel(tmp_path_factory)}{'' if extra == PLAIN else f'[{extra}]'}"
        pins = ("--constraint", ROOT / "requirements.lock", "--only-binary", ":all:")
        uv("venv", "--python", sys.executable, folder)
        uv("pip", "install", "--python", folder / "bin" / "python", *pins, wanted)

    return once(tmp_path_factory, f"installed-{extra}", install)


def variables(installed):
    """The variables of a user who has activated an environment, and has no checkout."""
    kept = {name: each for name, each in os.environ.items() if not name.startswith("PYTHON")}
    return kept | {"PATH": f"{installed / 'bin'}{os.pathsep}{os.environ['PATH']}"}


def run_there(installed, folder, program, *words):
    """Run a program of an environment in a folder."""
    return subprocess.run(
        [installed / "bin" / program, *words],
        cwd=folder,
        env=variables(installed),
        input="1\n",
        capture_output=True,
        text=True,
        timeout=900,
        check=False,
    )
