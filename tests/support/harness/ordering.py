"""Runs first the tests that an uncommitted change is most likely to break.

A test file's rank is its distance from a changed file in the graph of imports. After an edit of
`rolling.py`, `test_rolling.py` runs first, then the other tests that import that module, and then
those that import it indirectly. Imports are only guessed from the text, since no test is left out.
"""

import re
import subprocess
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

FOLDERS = ("spec", "reference", "checker", "extensions", "bench", "testbed", "tests")
IMPORT = re.compile(r"^ *(?:from ([\w.]+) )?import (\([^)]*|.*)", re.MULTILINE)


def changed_files(root):
    """The files that differ from the last commit, or are new; none outside a repository."""
    found = []
    for arguments in (
        "diff --name-only --relative -z HEAD",
        "ls-files -z --others --exclude-standard",
    ):
        with suppress(OSError):
            command = ["git", *arguments.split()]
            done = subprocess.run(command, cwd=root, capture_output=True, check=False)
            found += done.stdout.decode(errors="replace").split("\0")[:-1]
    return [root / name for name in found]


def users_of(root, data):
    """Map each module to its importers, and each file in `data` to the modules that name it."""
    users = defaultdict(set)
    for path in (path for folder in FOLDERS for path in root.glob(f"{folder}/**/[!.]*.py")):
        text = path.read_text("utf-8")
        for module, names in IMPORT.findall(text):
            # `from a import b` may mean a.py, a/__init__.py or a/b.py.
            for name in ("", "__init__", *re.findall(r"[\w.]+", names)):
                dotted = f"{module}.{name}".strip(".").removeprefix("malachi_model.")
                users[root / f"{dotted.replace('.', '/')}.py"].add(path)
        for data_file in data:
            if data_file.name in text:
                users[data_file].add(path)
    return users


def rank_by_changes(root: Path):
    """A sort key for test files: the fewer imports lead to a change, the sooner."""
    changed = changed_files(root)
    users = users_of(root, [each for each in changed if each.suffix != ".py"]) if changed else {}
    distance, queue = dict.fromkeys(changed, 0), list(changed)
    # A breadth-first search: the loop also visits what it appends.
    for path in queue:
        for user in users[path] - distance.keys():
            distance[user] = distance[path] + 1
            queue.append(user)
    namesakes = tuple(f"test_{each.stem}" for each in changed)
    return lambda path: (distance.get(path, len(distance)), not path.name.startswith(namesakes))
