"""The model of a file system, against a brute-force reading of "What a power loss can leave".

The oracle shares no code with the model. It gives each change every fate that its row of the
chapter's table allows, and drops the combinations that break a sentence below the table.
"""

from itertools import combinations, product
from random import Random

import pytest

from malachi_model.extensions.target.roles.durability.file_system import (
    ROOT,
    Entry,
    FileSystem,
    Inode,
    Naming,
    Resize,
    Sync,
    Write,
)
from malachi_model.extensions.target.roles.durability.power_losses import (
    smaller_losses,
    usual_losses,
)

SUBFOLDER, FIRST_FILE = 1, 2
NAMES = (Entry(ROOT, "a"), Entry(ROOT, "b"), Entry(SUBFOLDER, "a"))
WHOLE, NOTHING = "whole", (0, False)
"""Any other fate is the number of bytes that arrive, and whether the file has its new length."""


def is_safe(operations, position):
    """Whether a later sync has made the change at `position` durable."""
    change, later = operations[position], operations[position + 1 :]
    synced = {it.inode for it in later if isinstance(it, Sync) and position in it.covers}
    if isinstance(change, Naming):
        return None in synced or (change.new or change.old).directory in synced
    if isinstance(change, Resize):
        synced |= {it.file for it in later if isinstance(it, Write) and it.is_synchronous}
    return None in synced or change.file in synced


def fates(change):
    """What a power loss may leave of an unsynced change: all, nothing, or a torn write."""
    if not isinstance(change, Write):
        return [WHOLE, NOTHING]
    places = range(change.offset, change.offset + len(change.data))
    cuts = [it for it in places if it == change.offset or it % 512 == 0 or it >= change.old_size]
    lengths = (False, True) if places.stop > change.old_size else (False,)
    return [WHOLE, *((cut - change.offset, is_long) for cut in cuts for is_long in lengths)]


def keeps_order(earlier, later):
    """Whether two changes reach the disk in order: adjacent writes, or changes of one name."""
    if isinstance(earlier, Write) and isinstance(later, Write):
        return earlier.file == later.file and earlier.offset + len(earlier.data) == later.offset
    if isinstance(earlier, Naming) and isinstance(later, Naming):
        return bool(({earlier.old, earlier.new} & {later.old, later.new}) - {None})
    return False


def carried_out(changes_with_fates):
    """Return names and contents, or None if a write is torn inside a sector of old bytes."""
    names, contents = {}, {}
    for change, fate in changes_with_fates:
        if fate == NOTHING:
            continue
        if isinstance(change, Naming):
            names.pop(change.old, None)
            if change.new:
                names[change.new] = change.inode.number
            continue
        data = contents.get(change.file, b"")
        if isinstance(change, Resize):
            contents[change.file] = data[: change.size].ljust(change.size, b"\0")
            continue
        kept, is_long = (len(change.data), True) if fate == WHOLE else fate
        start, cut = change.offset, change.offset + kept
        if fate != WHOLE and kept and cut < len(data) and cut % 512:
            return None
        if kept:
            data = data[:start].ljust(start, b"\0") + change.data[:kept] + data[cut:]
        contents[change.file] = data.ljust(start + len(change.data), b"\0") if is_long else data
    return names, contents


def allowed_folders(operations):
    """Every folder that a power loss may leave after these operations, found by brute force."""
    changes = {at: it for at, it in enumerate(operations) if not isinstance(it, Sync)}
    choices = [[WHOLE] if is_safe(operations, at) else fates(it) for at, it in changes.items()]
    ordered = [(a, b) for a, b in combinations(changes, 2) if keeps_order(changes[a], changes[b])]
    folders = set()
    for chosen in product(*choices):
        fate = dict(zip(changes, chosen, strict=True))
        # Of two ordered changes, no byte of the later one arrives unless the earlier one is whole.
        if any(fate[a] != WHOLE and (fate[b] == WHOLE or fate[b][0]) for a, b in ordered):
            continue
        if (result := carried_out(zip(changes.values(), chosen, strict=True))) is None:
            continue
        names, contents = result
        folder = {
            (name if directory == ROOT else f"d/{name}", contents.get(file, b""))
            for (directory, name), file in names.items()
            if directory == ROOT or SUBFOLDER in names.values()
        }
        folders.add(frozenset(folder))
    return folders


def random_operations(dice):
    """Begin with a safe file that ends near the edge of a sector, and an unsynced subfolder."""
    # The fields are `Naming(inode, old name, new name, path)`, `Write(file, path, offset, data, old
    # size)` and `Sync(inode or None for all, path, positions covered)`. No path is needed here.
    operations = [
        Naming(Inode(FIRST_FILE), None, NAMES[0], ""),
        Write(FIRST_FILE, "", 0, b"." * dice.randrange(510, 516), 0),
        Sync(None, "", range(2)),
        Naming(Inode(SUBFOLDER, is_directory=True), None, Entry(ROOT, "d"), ""),
    ]
    for _ in range(6):
        operations += next_operations(dice, operations)
    return operations


def next_operations(dice, operations):
    """Draw a random write, resize, change of names or sync to follow `operations`."""
    names, contents = carried_out((it, WHOLE) for it in operations if not isinstance(it, Sync))
    position = len(operations)
    name, other = dice.sample(NAMES, 2)
    file = names.get(name, FIRST_FILE)
    size = len(contents.get(file, b""))
    near_end = max(0, size + dice.randrange(-4, 2))
    kind = dice.choice(["write", "write", "resize", "name", "name", "sync"])
    if kind == "write":
        data = bytes([position]) * dice.randint(1, 3)
        write = Write(file, "", dice.choice([size, near_end]), data, size, dice.random() < 0.2)
        own_sync = Sync(file, "", range(position, position + 1))
        return [write, own_sync] if write.is_synchronous else [write]
    if kind == "resize":
        return [Resize(file, "", dice.choice([0, near_end]))]
    if kind == "sync":
        began = position - dice.choice([0, 0, 1])  # It may overlap the previous operation.
        return [Sync(dice.choice([file, ROOT, SUBFOLDER, None]), "", range(began))]
    if name not in names:
        return [Naming(Inode(position), None, name, "")]
    return [Naming(Inode(file), name, dice.choice([other, other, None]), "")]


class LoadedDice:
    """Makes the given choices and then always the first, and notes the paths that it passes by."""

    def __init__(self, path, passed_by):
        self.path, self.passed_by, self.made = path, passed_by, 0

    def choice(self, options):
        """Return the option that the path names."""
        if self.made == len(self.path):
            self.passed_by += [(*self.path, other) for other in range(1, len(options))]
            self.path += (0,)
        self.made += 1
        return options[self.path[self.made - 1]]


def every_random_loss(files):
    """Yield each power loss that `random_loss` can draw, by enumerating its random choices."""
    paths = [()]
    while paths:
        yield files.random_loss(LoadedDice(paths.pop(), paths))


def folders_after(files, losses):
    """The distinct folders that the power losses leave, each as a set of (name, bytes)."""
    return {
        frozenset((name, it.read(0, it.size)) for name, (_, it) in files.image(loss).items())
        for loss in set(losses)
    }


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [15, pytest.param(1000, marks=pytest.mark.long)])
def test_the_model_leaves_exactly_the_folders_that_the_chapter_allows(seeds):
    """After each random operation, the model's power losses leave the same folders as the oracle.

    The losses that the checker picks on purpose, or while shrinking, have to be among them.
    """
    for seed in range(seeds):
        dice, files = Random(seed), FileSystem()
        operations = random_operations(dice)
        for position, operation in enumerate(operations):
            if isinstance(operation, Sync):
                files.sync(operation)
            else:
                files.change(position, operation)
            # The first three operations only set up the safe file.
            if position < 3:
                continue
            allowed = allowed_folders(operations[: position + 1])
            chosen = [
                *usual_losses(files, position),
                *smaller_losses(files.random_loss(dice), files),
            ]

            assert folders_after(files, every_random_loss(files)) == allowed, (seed, position)
            assert folders_after(files, chosen) <= allowed, (seed, position)
