"""Finds out from a recording whether a node has compacted its files.

An engine that compacts at 64 MiB never does so in our workloads, and a pass then says nothing about
that code. A rename or a deletion is no evidence by itself, since it may be that of a lock file or a
manifest. So a step counts as a compaction only if it discards a good part of the older data.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby

from malachi_model.checker.support.wording import counted, listed
from malachi_model.extensions.target.roles.durability.file_system import Change, Naming, Tree
from malachi_model.extensions.target.roles.durability.recordings import Recording
from malachi_model.extensions.target.roles.durability.sampling import shape_of

DISCARDED_SHARE = 0.1
SHOWN_FILES = 3

Steps = Sequence[Sequence[Change]]
"""The changes of a folder in each step of a workload."""


def steps_of(recording: Recording) -> Steps:
    """Return the changes of a recording, step by step."""
    steps = groupby(recording.replay(), lambda replayed: replayed.turn.before.step)
    return [[it.operation for it in step if isinstance(it.operation, Change)] for _, step in steps]


def has_compaction(steps: Steps) -> bool:
    """Whether some step deletes, replaces or cuts the files with a good part of the older data."""
    tree = Tree()
    before: dict[int, int] = {}
    for changes in steps:
        for change in changes:
            tree.apply(change)
        files = tree.image().values()
        after = {inode.number: sum(map(len, content.chunks)) for inode, content in files}
        discarded = sum(max(0, size - after.get(file, 0)) for file, size in before.items())
        if discarded > DISCARDED_SHARE * sum(before.values()):
            return True
        before = after
    return False


def summary(workloads: Sequence[Steps]) -> str:
    """Return a phrase such as `3 rotations (#.log), 1 rename (snapshot) and no deletions`."""
    paths_by_kind: dict[str, list[str]] = {"rotation": [], "rename": [], "deletion": []}
    for steps in workloads:
        for kind, path in _changes_of_names(steps):
            paths_by_kind[kind].append(path)
    phrases = []
    for kind, paths in paths_by_kind.items():
        shapes = list(dict.fromkeys(map(shape_of, paths)))
        if len(shapes) > SHOWN_FILES:
            shapes[SHOWN_FILES:] = ["others"]
        phrases.append(
            f"{counted(len(paths), kind)} ({listed(shapes)})" if paths else f"no {kind}s"
        )
    return listed(phrases)


def _changes_of_names(steps: Steps) -> Iterator[tuple[str, str]]:
    """Yield the kind and path of each. A rotation creates the next file of a numbered series."""
    first_of_series: dict[str, str] = {}
    for changes in steps:
        for change in changes:
            if not isinstance(change, Naming):
                continue
            if change.new is None:
                yield "deletion", change.path
            elif change.old is not None:
                yield "rename", change.path
            elif first_of_series.setdefault(shape_of(change.path), change.path) != change.path:
                yield "rotation", change.path
