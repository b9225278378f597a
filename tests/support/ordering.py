"""Tests that depend on what was changed since the last commit run first."""

import re
import subprocess
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

FOLDERS = ("spec", "reference", "checker", "bench", "testbed", "tests")
IMPORT = re.compile(r"^ *(?:from ([\w.]+) )?import (\([^)]*|.*)", re.MULTILINE)


def changed_files(root):
    """The files that differ from the last commit, or are new; none outside a repository."""
    found = []
    for asked in ("diff --name-only --relative -z HEAD", "ls-files -z --others --exclude-standard"):
        with suppress(OSError):
            command = ["git", *asked.split()]
            done = subprocess.run(command, cwd=root, capture_output=True, check=False)
            found += done.stdout.decode(errors="replace").split("\0")[:-1]
    return [root / name for name in found]


def users_of(root, data):
    """For each module those that import it, and for each data file those that name it."""
    users = defaultdict(set)
    for path in (path for folder in FOLDERS for path in root.glob(f"{folder}/**/[!.]*.py")):
        text = path.read_text("utf-8")
        for module, names in IMPORT.findall(text):
            for name in ("", "__init__", *re.findall(r"[\w.]+", names)):
                dotted = f"{module}.{name}".strip(".").removeprefix("malachi_model.")
                users[root / f"{dotted.replace('.', '/')}.py"].add(path)
        for each in data:
            if each.name in text:
                users[each].add(path)
    return users


def rank_by_changes(root: Path):
    """A sort key for test files: the fewer imports lead to a change, the sooner."""
    changed = changed_files(root)
    users = users_of(root, [each for each in changed if each.suffix != ".py"]) if changed else {}
    distance, queue = dict.fromkeys(changed, 0), list(changed)
    for path in queue:
        for user in users[path] - distance.keys():
            distance[user] = distance[path] + 1
            queue.append(user)
    own = tuple(f"test_{each.stem}" for each in changed)
    return lambda path: (distance.get(path, len(distance)), not path.name.startswith(own))
