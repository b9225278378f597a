"""Installs the wheel into fresh virtual environments, as a user would.

The development environment has every package, so it hides a missing dependency. Each environment
here has only the wheel and at most one of its extras, such as `malachi-model[site]`.
"""

import fcntl
import os
import subprocess
import sys
from pathlib import Path

from tests.support.harness import sharing

ROOT = Path(__file__).resolve().parents[3]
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


def uv(*arguments):
    """Run the package manager uv."""
    subprocess.run([sys.executable, "-m", "uv", "--quiet", *arguments], check=True)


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
    """Return the environment variables of a user who has activated the environment `installed`."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    return kept | {"PATH": f"{installed / 'bin'}{os.pathsep}{os.environ['PATH']}"}


def run_there(installed, folder, program, *arguments):
    """Run a program of the environment `installed` in a folder, and answer "1" if it prompts."""
    return subprocess.run(
        [installed / "bin" / program, *arguments],
        cwd=folder,
        env=variables(installed),
        input="1\n",
        capture_output=True,
        text=True,
        timeout=900,
        check=False,
    )
