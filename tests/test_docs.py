"""The manual is true: its commands are run, its links lead somewhere, its example files are used.

A block marked `console` is typed line by line in a folder that has what a clone has, and shows what
comes back; `...` stands for anything. A line "`NAME`:" before another block names the file that
this block is saved as.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from malachi_model.checker.commands import manual

ROOT = Path(__file__).resolve().parent.parent
PAGES = sorted((ROOT / "docs").glob("*.md"))
BLOCK = re.compile(r"(?:^`([^`\n]+)`:\n\n)?^```(\w*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
LINK = re.compile(r"\]\(([^)\s]+)\)")


def typed(block: str) -> list[tuple[str, str]]:
    """The commands of a block, each with what the page shows below it."""
    parts = re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]
    found = []
    for part in parts:
        command = re.match(r"(?:.*\\\n)*.*\n", part)[0]
        found.append((command.replace("\\\n", " ").strip(), part[len(command) :]))
    return found


def is_shown(shown: str, printed: str) -> bool:
    """Whether a page shows what was printed."""
    pattern = ".*".join(map(re.escape, shown.strip().split("...")))
    return re.fullmatch(pattern, printed.strip(), re.DOTALL) is not None


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """A folder that has what a clone has, and takes new files."""
    for each in ROOT.iterdir():
        if not each.name.startswith("."):
            (tmp_path / each.name).symlink_to(each)
    return tmp_path


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_commands_of_a_page_print_what_it_shows(page: Path, clone: Path) -> None:
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = {**os.environ, "PATH": path, "COLUMNS": "80"}
    environment.pop("GITHUB_ACTIONS", None)  # it adds annotations
    for name, kind, text in BLOCK.findall(page.read_text("utf-8")):
        if name:
            (clone / name).parent.mkdir(parents=True, exist_ok=True)
            (clone / name).write_text(text, "utf-8")
        for command, shown in typed(text) if kind == "console" else ():
            done = subprocess.run(
                ["bash", "-c", command],  # noqa: S607 - the shell of the reader
                cwd=clone,
                env=environment,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=600,
                check=False,
            )
            assert is_shown(shown, done.stdout), f"$ {command}\n{done.stdout}"


@pytest.mark.parametrize("page", [ROOT / "README.md", *PAGES], ids=lambda page: page.stem)
def test_the_links_of_a_page_lead_somewhere(page: Path) -> None:
    links = [each.partition("#") for each in LINK.findall(page.read_text("utf-8"))]
    for target, _, anchor in links:
        if "://" in target:
            continue
        found = page.parent / target if target else page
        assert found.exists(), target
        if anchor and found.suffix == ".md":
            headings = re.findall(r"^#+ (.+)$", found.read_text("utf-8"), re.MULTILINE)
            slugs = {re.sub(r"[^\w\- ]", "", each.lower()).replace(" ", "-") for each in headings}
            assert anchor in slugs, f"{target}#{anchor}"


def test_the_readme_lists_every_page() -> None:
    readme = (ROOT / "README.md").read_text("utf-8")

    assert [page.name for page in PAGES if f"(docs/{page.name})" not in readme] == []


def test_the_page_of_commands_is_made_from_the_program() -> None:
    written = (ROOT / "docs" / "commands.md").read_text("utf-8")

    assert written == manual.page(), (
        "python -m malachi_model.checker.commands.manual > docs/commands.md"
    )
