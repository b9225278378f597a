"""Golden files: `tests/golden/COMMAND.txt` has the exact words that a command prints.

A test asserts behaviour, and hands the words to the fixture `golden`. They are compared with the
entry that has the test's name. `pytest --update-golden` runs these tests alone, and rewrites the
entry of each one whose own assertions hold.
"""

import difflib
import fcntl
import os
import re
import sys
import zlib
from collections import defaultdict
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from tempfile import gettempdir

import pytest

from malachi_model.checker.support.checkouts import folders_named

TESTS = Path(__file__).resolve().parents[2]
FOLDER = TESTS / "golden"
INDENT = "    "
VARYING = (
    (r"\b(127\.0\.0\.1|localhost):\d{4,5}\b", r"\1:PORT"),
    (r" *\b\d+\.\d+ s\b", " TIME s"),
    (r"\b((?:spec|reference|checker|extensions|tests)/[\w/]+\.(?:py|md)):\d+", r"\1:LINE"),
    (r"\b0x[0-9a-f]{9,}\b", "ADDRESS"),
    (r"\([0-9a-f]{12}\)", "(HASH)"),
    (r"\bcommit [0-9a-f]{7,}\b", "commit HASH"),
    (r"\bElixir \d+\.\d+\.\d+", "Elixir VERSION"),
)
"""Patterns of what differs from run to run, each with its replacement."""
UNPRINTABLE = re.compile(r"[\x00-\x09\x0b-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]| $", re.MULTILINE)
REPEATED = re.compile(r"(\S)\1{49,}")
SIBLINGS = pytest.StashKey[frozenset]()
"""The names of all cases of an item's test function, whichever of them are selected."""


def path_of(command):
    """The golden file of a command, such as `check` or `conform run`, or of a list of arguments."""
    if not isinstance(command, str):
        names = (" ".join(command[:2]), command[0])
        command = next((name for name in names if path_of(name).exists()), "malachi-model")
    return FOLDER / f"{command.replace(' ', '-')}.txt"


def parsed(text):
    """The entries of a golden file by name. A name is at the margin, and its lines are indented."""
    parts = re.split(r"^(\S.*)\n", text, flags=re.MULTILINE)
    return {
        name: re.sub(f"(?m)^{INDENT}", "", body).rstrip("\n")
        for name, body in zip(parts[1::2], parts[2::2], strict=True)
    }


def formatted(entries):
    """The text of a golden file: the command lines first, then the tests, each sorted by name."""
    return "\n".join(
        f"{name}\n" + re.sub(r"(?m)^(?=.)", INDENT, entries[name]) + "\n"
        for name in sorted(entries)
    )


def stored():
    """Read all golden files, and return their entries by path and name."""
    return {path: parsed(path.read_text("utf-8")) for path in sorted(FOLDER.glob("*.txt"))}


stored_once = cache(stored)


@contextmanager
def rewriting():
    """Yield all entries, and write back what was changed. Other processes wait meanwhile."""
    folder = os.open(FOLDER, os.O_RDONLY)
    try:
        fcntl.flock(folder, fcntl.LOCK_EX)
        before = stored()
        files = defaultdict(dict, {path: dict(entries) for path, entries in before.items()})
        yield files
        for path, entries in files.items():
            if entries != before.get(path):
                path.write_text(formatted(entries), "utf-8")
    finally:
        os.close(folder)


def name_of(item):
    """The name of a test's entry: its command line if it has one, or else its shortened id."""
    if line := item.get_closest_marker("transcript"):
        return f"$ {line.args[0]}"
    case = item.name.removeprefix(item.originalname)
    case = case.replace(sys.executable, "python").replace(f"{TESTS.parent}/", "")
    # The checksum keeps two long ids apart after they are cut.
    if len(case) > 70:
        case = f"{case[:60]}...{zlib.crc32(case.encode()):08x}]"
    return f"{item.path.name}::{item.originalname}{case}"


def function_of(name):
    """The test file and the test function that an entry belongs to."""
    if name.startswith("$ "):
        return "test_golden.py", "test_a_command_prints_its_transcript"
    file, _, test = name.partition("::")
    return file, test.partition("[")[0]


def orphans(files):
    """The path and name of each entry whose test function is gone or no longer takes `golden`."""
    folders = {TESTS, *folders_named("tests", TESTS.parent)}

    @cache
    def users(file):
        """Return the test functions of a file that have the parameter `golden`."""
        found = (it for folder in folders for it in folder.rglob(file))
        source = "".join(each.read_text("utf-8") for each in found)
        return re.findall(r"(?ms)^def (test_\w+)\((?:(?!:\n).)*?\bgolden\b", source)

    return [
        (path, name)
        for path, entries in files.items()
        for name in entries
        if function_of(name)[1] not in users(function_of(name)[0])
    ]


class Golden:
    """Collects the output that one test wants compared, without what differs between machines."""

    def __init__(self, temporary):
        self.texts = defaultdict(list)
        self.places = (
            (re.escape(str(temporary)) + r"/[\w.-]+", "TMP"),
            (re.escape(gettempdir()) + r"/malachi-model-[\w-]+", "TMP"),
            (re.escape(sys.executable), "python"),
            (re.escape(f"{TESTS.parent}/") + "(src/malachi_model/)?", ""),
            (re.escape(str(TESTS.parent)) + r"\b", "CHECKOUT"),
        )

    def __call__(self, command, text, *naming):
        """Add the output of a command: a message, an error or a list of lines.

        Each of `naming` (an id, an option, a file) must occur in it, and only the lines that
        contain one of them are stored.
        """
        text = "\n".join(map(str, text)) if isinstance(text, list | tuple) else str(text)
        if naming := [str(each) for each in naming]:
            assert [each for each in naming if each not in text] == [], text
            lines = text.splitlines()
            text = "\n".join(line for line in lines if any(each in line for each in naming))
        for pattern, replacement in (*self.places, *VARYING):
            text = re.sub(pattern, replacement, text)
        text = UNPRINTABLE.sub(lambda found: f"<{ord(found[0]):02x}>", text).rstrip("\n")
        text = REPEATED.sub(lambda found: f"<{len(found[0])} times {found[1]}>", text)
        self.texts[path_of(command)].append(text or "<nothing>")

    @contextmanager
    def raises(self, command, kind, *naming):
        """Like `pytest.raises`, and add the error's message to the output."""
        with pytest.raises(kind) as raised:
            yield raised
        self(command, raised.value, *naming)

    def entries(self):
        """Return the collected output, by the path of its golden file."""
        return {path: "\n".join(texts) for path, texts in self.texts.items()}


def left_over(files, item):
    """The path and name of each entry for a case that the item's test function no longer has."""
    function = function_of(name_of(item))
    return [
        (path, name)
        for path, entries in files.items()
        for name in entries
        if name not in item.stash[SIBLINGS] and function_of(name) == function
    ]


def update(item, output):
    """Replace the entries of a test, and remove those of its cases that are gone."""
    name = name_of(item)
    with rewriting() as files:
        for entries in files.values():
            entries.pop(name, None)
        for path, gone in left_over(files, item):
            del files[path][gone]
        for path, text in output.items():
            files[path][name] = text


def differences(item, output):
    """Yield the lines that say how the golden files differ from a test's output."""
    name, files = name_of(item), stored_once()
    for path in sorted({*files, *output}):
        old, new = files.get(path, {}).get(name, ""), output.get(path, "")
        where = f"tests/golden/{path.name}"
        yield from difflib.unified_diff(
            old.splitlines(), new.splitlines(), where, "now", lineterm=""
        )
    for path, gone in left_over(files, item):
        yield f"tests/golden/{path.name} has an entry that belongs to no test: {gone}"


@pytest.fixture
def golden(tmp_path_factory, monkeypatch):
    """Call it with a command's name and what it printed; see `Golden`."""
    monkeypatch.setenv("COLUMNS", "80")
    return Golden(tmp_path_factory.getbasetemp())


def pytest_addoption(parser):
    parser.addoption(
        "--update-golden",
        action="store_true",
        help="Run only the tests that use tests/golden, and rewrite their entries.",
    )


def pytest_configure(config):
    config.addinivalue_line("markers", "transcript(line): names a golden entry by a command line")


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem():
    """Note the names of all cases of a test, so that a deselected case does not look deleted."""
    collected = yield
    if isinstance(collected, list):
        items = [each for each in collected if "golden" in getattr(each, "fixturenames", ())]
        names = frozenset(map(name_of, items))
        for item in items:
            item.stash[SIBLINGS] = names
    return collected


def pytest_collection_modifyitems(config, items):
    """With `--update-golden`, select the tests that use `golden`, and drop outdated entries."""
    if config.getoption("update_golden"):
        config.hook.pytest_deselected(items=[each for each in items if SIBLINGS not in each.stash])
        items[:] = [each for each in items if SIBLINGS in each.stash]
        with rewriting() as files:
            for path, name in orphans(files):
                del files[path][name]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """After a test has passed, compare its output with the golden files, or store it there."""
    result = yield  # if the test failed this raises, so its words are never stored
    if SIBLINGS in item.stash:
        output = item.funcargs["golden"].entries()
        if item.config.getoption("update_golden"):
            update(item, output)
        elif lines := list(differences(item, output)):
            advice = "If the change is intended, run `pytest --last-failed --update-golden`."
            pytest.fail("\n".join([*lines, advice]), pytrace=False)
    return result
