"""Copies of this checkout whose rules may be changed, each with a cache of its own."""

import os
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import ClassVar

from malachi_model.checker.support.checkouts import FOLDERS

ROOT = Path(__file__).resolve().parents[1]
COMMAND = (sys.executable, "-m", "malachi_model.checker")
NO_TESTS = shutil.ignore_patterns("tests")


class Checkout:
    """A copy of the sources in an empty folder."""

    warm_cache: ClassVar[Path | None] = None
    """A cache whose machine code each new copy gets. Benchmarks have none."""

    def __init__(self, folder: Path, source: Path = ROOT) -> None:
        self.root, self.cache = folder / "checkout", folder / "cache"
        for name in (*FOLDERS, "src"):
            if (source / name).is_dir():  # an earlier release has fewer source roots
                shutil.copytree(source / name, self.root / name, symlinks=True, ignore=NO_TESTS)
        self.variables = {
            "PYTHONPATH": str(self.root / "src"),
            # Python would miss a second edit of the same size within one second.
            "PYTHONDONTWRITEBYTECODE": "1",
            "MALACHI_MODEL_CACHE": str(self.cache),
            "MALACHI_MODEL_NO_CACHE": "",
            "GITHUB_ACTIONS": "",
        }
        subprocess.run([sys.executable, "-m", "compileall", "-q", self.root], check=True)
        # The checker distrusts byte code that is older than the copy of its source.
        for compiled in self.root.rglob("*.pyc"):
            compiled.touch()
        if self.warm_cache is not None:
            self.cache.mkdir()
            for file in self.warm_cache.glob("kernels-*.txt"):
                shutil.copy(file, self.cache)

    def run(self, *arguments: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        """Run its `malachi-model`, by default in its own folder."""
        return subprocess.run(
            [*COMMAND, *arguments],
            cwd=cwd or self.root,
            env=os.environ | self.variables,
            capture_output=True,
            text=True,
            check=False,
        )

    @contextmanager
    def edited(self, name: str, text: str) -> Iterator[None]:
        """Give a file another text for a while."""
        path = self.root / name
        before, times = path.read_bytes(), path.stat()
        path.write_text(text, "utf-8")
        try:
            yield
        finally:
            path.write_bytes(before)
            os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))

    def with_first_line(self, name: str, function: str, line: str) -> str:
        """Answer the text of a file in which a function has one more line, behind its docstring."""
        text = (self.root / name).read_text("utf-8")
        end = text.index('"""\n', text.index(f"def {function}(")) + len('"""\n')
        return f"{text[:end]}    {line}\n{text[end:]}"


def reported_faults(root: Path) -> Iterator[tuple[dict[str, str], str, int, str]]:
    """Each reported fault that a scope notices, with its file, its line and the file's new text."""
    listed = tomllib.loads((ROOT / "tests/data/reported_bugs.toml").read_text("utf-8"))
    for fault in (each for each in listed["fault"] if "scope" in each):
        module, function = fault["function"].split(":")
        name = f"reference/{module}.py"
        text = (root / name).read_text("utf-8")
        at = text.index(fault["old"], text.index(f"def {function}("))
        edited = text[:at] + fault["new"] + text[at + len(fault["old"]) :]
        yield fault, name, text.count("\n", 0, at) + 1, edited


def commit_all(root: Path) -> None:
    """Commit all files of a folder, to a new repository if it is none."""
    settings = "-c user.name=test -c user.email=test@example.org -c commit.gpgsign=false"
    for command in ("init -q", "add -- . :!*.pyc", f"{settings} commit -qm sources"):
        subprocess.run(["git", *command.split()], cwd=root, check=True)


def cpu_seconds_of_children() -> float:
    """Return the CPU time of all commands that have ended."""
    times = os.times()
    return times.children_user + times.children_system
