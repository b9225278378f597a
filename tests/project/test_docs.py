"""The manual is true: its commands are run, its links lead somewhere, its example files are used.

A block marked `console` is typed line by line in a folder that has what a clone has, and shows what
comes back; `...` matches anything. A line "`NAME`:" before another block names the file that this
block is saved as, and "add ... to `NAME`:" a file that it is appended to. Any other block with
shell commands names the test that runs it, or has a sentence next to it that says that the tests
do not run it.
"""

import ast
import fnmatch
import os
import re
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import click
import pytest

from malachi_model.checker.commands.main import cli

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
TARGET = [ROOT / "spec/target.md", *sorted((ROOT / "spec/target").glob("*.md"))]
PAGES = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", *sorted(DOCS.rglob("*.md")), *TARGET]
PAGES.append(ROOT / "spec/machine.md")
PAGES += sorted([*ROOT.glob("extensions/*/README.md"), *ROOT.glob("extensions/*/docs/*.md")])
LONG_PAGES = (
    "guides/change-a-rule",
    "guides/all-sizes",
    "guides/ask-the-machine",
    "docs/test-a-broker",
    "docs/try-a-design-change",
    "docs/roles",
    "docs/target-scopes",
)
"""These have many searches or run the target, which takes too long for CI."""
SOURCES = ("spec", "reference", "checker", "extensions", "src")
FOLDERS = (*SOURCES, "tests", "bench", "testbed", "docs", "diagrams", ".ci")

BLOCK = re.compile(r"(?:^`([^`\n]+)`:\n\n)?^```(\w*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
ADD_TO = re.compile(r"[Aa]dd [^\n]*?to (?:the class `(\w+)` in )?`([\w/.]+)`:\n\n\Z")
LINK = re.compile(r"\]\(([^)\s]+)\)")
SHELLS = frozenset({"sh", "bash", "shell", "yaml"})
"""The kinds of block that always hold commands. The manual's YAML is workflows."""
COMMAND = re.compile(r"""^\$ |(?:^\s*|["'])(?:malachi-model|docker|kubectl) """, re.MULTILINE)
NOT_RUN = re.compile(r"not\s+run\s+by\s+the\s+tests|tests\s+do\s+not\s+run")
RUN_BY = re.compile(r"<!-- run by ([\w/]+\.py)::(\w+) -->")
CALL = re.compile(r"(?:^|[\s(]|bin/)malachi-model ([^|;&<>#)\n]*)")


def name_of(page: Path) -> str:
    """The relative path of a page, without its suffix."""
    return page.relative_to(DOCS if DOCS in page.parents else ROOT).with_suffix("").as_posix()


def blocks_of(page: Path) -> list[tuple[str, str, str]]:
    """The blocks of a page: the file that each is saved as, its kind, and its content."""
    return BLOCK.findall(page.read_text("utf-8"))


every_page = pytest.mark.parametrize("page", PAGES, ids=name_of)


def typed(block: str) -> list[tuple[str, str]]:
    """The commands of a block, each with what the page shows below it."""
    parts = re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]
    found = []
    for part in parts:
        command = re.match(r"(?:.*\\\n)*.*\n", part)[0]
        found.append((command.replace("\\\n", " ").strip(), part[len(command) :]))
    return found


def in_fixed_order(text: str) -> str:
    """`check` tells each protocol's result when it has it, which depends on the cache."""
    results = r"(?m)(?:^Checked the [\w-]+ protocol.*\n)+"
    return re.sub(results, lambda found: "".join(sorted(found[0].splitlines(keepends=True))), text)


def is_shown(shown: str, printed: str) -> bool:
    """Whether a page shows what was printed."""
    shown, printed = in_fixed_order(shown), in_fixed_order(printed)
    pattern = "".join(
        r"(?:.*\n)?" if line == "..." else ".*".join(map(re.escape, line.split("..."))) + r"\n"
        for line in shown.strip().split("\n")
    )
    return re.fullmatch(pattern, f"{printed.strip()}\n", re.DOTALL) is not None


@pytest.mark.parametrize(
    ("printed", "is_same"),
    [("a 1 b", True), ("waiting\na\nb\nmore", True), ("x a b", False), ("a b c", False)],
)
def test_a_line_of_dots_is_any_number_of_lines_even_none(printed: str, is_same: bool) -> None:
    """Pages use such a line for progress messages, which a fast machine does not print at all."""
    assert is_shown("...\na...b\n...\n", printed) is is_same


def cloned_into(tmp_path: Path) -> Path:
    """Give a folder what a clone has. Its source is a copy in Git, so a page can edit it."""
    for each in ROOT.iterdir():
        if each.name in SOURCES:
            shutil.copytree(each, tmp_path / each.name, symlinks=True)
        elif not each.name.startswith("."):
            (tmp_path / each.name).symlink_to(each)
    shutil.copy(ROOT / ".gitignore", tmp_path)
    git = ["git", "-C", tmp_path, "-c", "user.name=reader", "-c", "user.email=reader@example.org"]
    for arguments in (
        ["init", "--initial-branch=main"],
        ["add", *SOURCES],
        ["commit", "--no-gpg-sign", "--message=Start"],
    ):
        subprocess.run([*git, *arguments], check=True, capture_output=True)
    return tmp_path


def append(text: str, file: Path, class_name: str | None) -> None:
    """Append text to a file, or to the class of that name in it."""
    lines = file.read_text("utf-8").splitlines(keepends=True)
    end = len(lines)
    if class_name:
        body = ast.parse("".join(lines)).body
        end = next(each.end_lineno for each in body if getattr(each, "name", "") == class_name)
        text = textwrap.indent(text, "    ")
    file.write_text("".join([*lines[:end], "\n", text, *lines[end:]]), "utf-8")


def has_commands(page: Path) -> bool:
    """Whether a page has a `console` block."""
    return any(kind == "console" for _, kind, _ in blocks_of(page))


def page_with_marks(page: Path):
    """A page that shows the default `check` runs after CI's cold one, and takes its verdicts."""
    is_checking = "$ malachi-model check\n" in page.read_text("utf-8")
    marks = [pytest.mark.after_check] if is_checking else []
    if name_of(page).endswith(LONG_PAGES):
        marks.append(pytest.mark.long)
    return pytest.param(page, id=name_of(page), marks=marks)


WITH_COMMANDS = [each for each in PAGES if has_commands(each)]
OF_OBSERVERS = [each for each in WITH_COMMANDS if each.is_relative_to(ROOT / "extensions/observe")]
"""That extension runs these pages among its own tests, so that CI can defer them."""


@pytest.mark.slow
@pytest.mark.parametrize(
    "page", [page_with_marks(each) for each in WITH_COMMANDS if each not in OF_OBSERVERS]
)
def test_the_commands_of_a_page_print_what_it_shows(page: Path, tmp_path: Path, request) -> None:
    run_page(page, cloned_into(tmp_path), request)


def run_page(page: Path, clone: Path, request) -> None:
    """Type the commands of a page in a clone, and compare their output with the page."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    is_cached = request.node.get_closest_marker("after_check")
    variables = request.getfixturevalue("with_cache_of_check") if is_cached else os.environ
    environment = {**variables, "PATH": path, "COLUMNS": "80", "PYTHONPATH": str(clone / "src")}
    for block in BLOCK.finditer(page.read_text("utf-8")):
        name, kind, text = block.groups()
        if added := ADD_TO.search(block.string, 0, block.start()):
            append(text, clone / added[2], added[1])
        if name:
            (clone / name).parent.mkdir(parents=True, exist_ok=True)
            (clone / name).write_text(text, "utf-8")
        for command, shown in typed(text) if kind == "console" else ():
            done = subprocess.run(
                ["bash", "-c", command],
                cwd=clone,
                env=environment,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=600,
                check=False,
            )
            assert is_shown(shown, done.stdout), f"$ {command}\n{done.stdout}"


def is_run_by_a_test(words: str, file_name: str) -> bool:
    """Whether the words name a test that exists, in a file that reads the page."""
    named = RUN_BY.search(words)
    if not named or not (ROOT / named[1]).exists():
        return False
    source = (ROOT / named[1]).read_text("utf-8")
    return f"def {named[2]}(" in source and file_name in source


def silently_not_run(text: str, file_name: str) -> Iterator[str]:
    """The first line of each block with commands that nothing runs, unless the page says so."""
    commands = " ".join(
        command
        for _, kind, block in BLOCK.findall(text)
        if kind == "console"
        for command, _ in typed(block)
    )
    for found in BLOCK.finditer(text):
        name, kind, block = found.groups()
        if kind == "console" or (name and name in commands):
            continue
        before = text[: found.start()].rstrip().rpartition("\n\n")[2]
        after = text[found.end() :].lstrip().partition("\n\n")[0]
        is_explained = any(
            NOT_RUN.search(each) or is_run_by_a_test(each, file_name) for each in (before, after)
        )
        if (kind in SHELLS or COMMAND.search(block)) and not is_explained:
            yield block.partition("\n")[0]
    prose = BLOCK.sub("", text)
    yield from re.findall(
        r"^ *```.*|(?<=\n\n) {4,}(?:\$|make|pip|malachi-model) .*", prose, re.MULTILINE
    )


@every_page
def test_the_commands_of_a_page_are_run_or_it_says_that_they_are_not(page: Path) -> None:
    assert list(silently_not_run(page.read_text("utf-8"), page.name)) == []


@pytest.mark.parametrize(
    ("text", "is_found"),
    [
        ("```sh\nls\n```\n", True),
        ("```text\n$ ls\n```\n", True),
        ('```toml\nkill = "docker kill a"\n```\n', True),
        ("Type:\n\n    make check\n", True),
        ("1. Type:\n   ```console\n   $ ls\n   ```\n", True),
        ("The tests do not run it.\n\nAnother paragraph.\n\n```sh\nls\n```\n", True),
        (
            "<!-- run by tests/project/test_docs.py::test_that_is_missing -->\n\n```sh\nls\n```\n",
            True,
        ),
        ("<!-- run by tests/project/test_docs.py::typed -->\n\n```sh\nls\n```\n", False),
        ("```sh\nls\n```\n\nThe tests do not run it.\n", False),
        ("`a.sh`:\n\n```sh\nls\n```\n\n```console\n$ sh a.sh\n```\n", False),
        ("```json\n{}\n```\n", False),
    ],
)
def test_a_block_that_nothing_runs_is_found(text: str, is_found: bool) -> None:
    """`is_found` means that the text has commands which no test runs, and no valid note beside
    them.
    """
    assert bool(list(silently_not_run(text, "page.md"))) is is_found


def unknown_words(arguments: str) -> Iterator[str]:
    """The commands and options in a command line that the program does not have."""
    command, context = cli, click.Context(cli)
    for word in re.sub(r"\"[^\"]*\"|'[^']*'", "VALUE", arguments).split():
        if word == "--":
            return
        if re.match(r"--?[a-z]", word):
            options = command.get_params(context)
            known = {"-h", *(name for each in options for name in each.opts + each.secondary_opts)}
            if word.partition("=")[0] not in known:
                yield word
        elif isinstance(command, click.Group):
            if not word.islower():  # a placeholder
                return
            command = command.get_command(context, word)
            if command is None:
                yield word
                return
            context = click.Context(command, parent=context)


@every_page
def test_the_commands_and_options_that_a_page_names_exist(page: Path) -> None:
    text = page.read_text("utf-8").replace("\\\n", " ")
    inline = re.findall(r"`(malachi-model [^`]+)`", BLOCK.sub("", text))
    scripts = [block for _, kind, block in BLOCK.findall(text) if kind in SHELLS]
    lines = [line for each in inline + scripts for line in each.splitlines()]
    calls = [call for line in lines if "docker " not in line for call in CALL.findall(line)]

    assert [(call, word) for call in calls for word in unknown_words(call)] == []


def test_an_unknown_command_or_option_is_found() -> None:
    assert list(unknown_words("conform run --junit=a.xml --no-such 3")) == ["--no-such"]
    assert list(unknown_words("conform walk --junit")) == ["walk"]


@every_page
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


@cache
def project_paths() -> tuple[str, ...]:
    """Every file and folder of the project's code and data, each with a slash before it."""
    found = (each for folder in FOLDERS for each in (ROOT / folder, *(ROOT / folder).rglob("*")))
    return tuple(
        f"/{each.relative_to(ROOT).as_posix()}" for each in found if "__pycache__" not in each.parts
    )


def missing_paths(text: str) -> Iterator[str]:
    """The paths and benchmarks that a page's prose names, and that the project does not have.

    A path is the project's if it begins with one of its folders. So is a bare Python file, unless
    the page has it in an example or in a longer path. A path that does not begin at the top may be
    the end of a longer one, and a word in capitals is a placeholder.
    """
    prose = BLOCK.sub("", text)
    examples = " ".join(found[0] for found in BLOCK.finditer(text))
    inner = {each.name for each in (ROOT / "checker").glob("**/") if each.name != "__pycache__"}
    benchmarks = [f"{it.replace('.', '/')}.py" for it in re.findall(r"\bbench(?:\.\w+)+", prose)]
    for path in re.findall(r"`([\w./*-]+)`", prose) + benchmarks:
        first, slash, _ = path.partition("/")
        is_bare = path.endswith(".py") and path not in examples and f"/{path}`" not in prose
        if first in {*FOLDERS, *inner} if slash else is_bare:
            start = "/" if first in FOLDERS else "*/"
            pattern = start + re.sub(r"[A-Z]{3,}", "*", path).rstrip("/")
            if not fnmatch.filter(project_paths(), pattern):
                yield path


@every_page
def test_the_paths_that_a_page_names_exist(page: Path) -> None:
    assert list(missing_paths(page.read_text("utf-8"))) == []


@pytest.mark.parametrize(
    ("text", "is_found"),
    [
        ("`tests/project/test_docs.py`", False),
        ("`tests/test_docs.py`", True),
        ("`tests/reference/CHAPTER/test_CHAPTER.py`", False),
        ("`tests/test_CHAPTER_laws.py`", True),
        ("`model/malachi/`", False),
        ("`model/gone/`", True),
        ("`gone.py`", True),
        ("`python -m bench.gone`", True),
        ("`lib/malachi/recorder.ex`", False),
        ("`mine.py`:\n\n```python\n```\n\nRun `mine.py`.", False),
    ],
)
def test_a_path_that_the_project_lacks_is_found(text: str, is_found: bool) -> None:
    assert bool(list(missing_paths(text))) is is_found


def test_the_index_lists_every_page() -> None:
    index = DOCS / "index.md"
    listed = {(DOCS / each).resolve() for each in LINK.findall(index.read_text("utf-8"))}

    assert {*PAGES, *(ROOT / "spec").rglob("*.md")} - listed == {index}
