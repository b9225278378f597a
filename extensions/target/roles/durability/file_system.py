"""The model of a file system: which changes a power loss can undo.

The model follows ALICE (Pillai et al., OSDI 2014) and Ferrite (Bornholt et al., ASPLOS 2016), and
`spec/target/model.md` states it for implementers. Contents and names are separate. A change of a
file's content is safe once that file is synced, and a change of a name once its directory is.

A folder after a power loss is the result of all changes so far, less some that were not yet safe.
For example, after "create a, write a, sync a, rename a to b", the content is safe and both changes
of names are not. So the folder may be empty, or have the complete file as a or as b.

The tests compare this module with a brute-force reading of the chapter's table, so change both.

A *position* is an index into the recorded file operations. Two kinds of changes reach the disk in
order: a write after the one that ends where it begins, and the changes of one name.
"""

import os
import shutil
from collections.abc import Collection, Hashable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import NamedTuple

from malachi_model.checker.support.wording import counted

ROOT = 0
"""The inode of the node's folder."""
SECTOR = 512
"""A disk overwrites this many aligned bytes either completely or not at all."""
CHUNK = 2**15


class Entry(NamedTuple):
    """A name in a directory."""

    directory: int
    name: str


class Inode(NamedTuple):
    """A file or a directory, whatever its names are."""

    number: int
    is_directory: bool = False


class Content(NamedTuple):
    """What a file holds.

    It is kept in chunks, so that a write to a large file copies little. The zeros at the end of a
    chunk are left out, because logs are often preallocated.
    """

    chunks: tuple[bytes, ...] = ()
    size: int = 0

    def used(self) -> bytes:
        """Return the file without the zeros at its end."""
        return b"".join(chunk.ljust(CHUNK, b"\0") for chunk in self.chunks).rstrip(b"\0")

    def read(self, offset: int, count: int) -> bytes:
        """Return some bytes of the file."""
        count = max(0, min(count, self.size - offset))
        return self.used()[offset : offset + count].ljust(count, b"\0")

    def written(self, offset: int, data: bytes) -> Content:
        """Return the content after a write."""
        if not data:
            return self
        end = offset + len(data)
        last = (end - 1) // CHUNK
        chunks = [*self.chunks, *[b""] * (last + 1 - len(self.chunks))]
        for index in range(offset // CHUNK, last + 1):
            old = chunks[index]
            chunk_offset = index * CHUNK
            # Where the write begins within this chunk, and the bytes that fall into the chunk.
            start = max(0, offset - chunk_offset)
            part = data[chunk_offset + start - offset : chunk_offset + CHUNK - offset]
            new = old[:start].ljust(start, b"\0") + part + old[start + len(part) :]
            chunks[index] = new.rstrip(b"\0")
        return _content(chunks, max(self.size, end))

    def resized(self, size: int) -> Content:
        """Return the content after it was cut or extended."""
        whole, rest = divmod(size, CHUNK)
        cut = [chunk[:rest].rstrip(b"\0") for chunk in self.chunks[whole : whole + 1]]
        return _content([*self.chunks[:whole], *cut], size)


def _content(chunks: list[bytes], size: int) -> Content:
    """Return a content in the one form that equal files share."""
    while chunks and not chunks[-1]:
        chunks.pop()
    return Content(tuple(chunks), size)


@dataclass(frozen=True, slots=True)
class Write:
    """Bytes are written to a file."""

    file: int
    path: str
    """The file's name at that time, relative to the folder."""
    offset: int
    data: bytes
    old_size: int
    is_synchronous: bool = False
    """Whether it has `O_SYNC` or the like. A `Sync` of it follows, when the call returns."""

    @property
    def end(self) -> int:
        """The offset after the last byte."""
        return self.offset + len(self.data)

    @property
    def sector_cuts(self) -> range:
        """After how many bytes the part that overwrites can be torn."""
        return range(SECTOR - self.offset % SECTOR, self.append_cuts.start, SECTOR)

    @property
    def append_cuts(self) -> range:
        """After how many bytes the part that appends can be torn."""
        size = len(self.data)
        return range(min(size, max(0, self.old_size - self.offset)), size)

    def __str__(self) -> str:
        return f"write of {counted(len(self.data), 'byte')} at {self.offset:,} to {self.path}"


@dataclass(frozen=True, slots=True)
class Resize:
    """A file is cut or extended."""

    file: int
    path: str
    size: int

    def __str__(self) -> str:
        return f"truncate of {self.path} to {counted(self.size, 'byte')}"


@dataclass(frozen=True, slots=True)
class Naming:
    """An inode gets a name, loses one, or both at once."""

    inode: Inode
    old: Entry | None
    new: Entry | None
    path: str
    """The new name, if there is one."""
    old_path: str = ""

    @property
    def entries(self) -> set[Entry]:
        """The names that change."""
        return {entry for entry in (self.old, self.new) if entry is not None}

    def __str__(self) -> str:
        if self.new is None:
            return f"deletion of {self.path}"
        if self.old is None:
            return f"creation of {self.path}"
        return f"rename of {self.old_path} to {self.path}"


Change = Write | Resize | Naming


@dataclass(frozen=True, slots=True)
class Sync:
    """A sync of a file or a directory returns."""

    inode: int | None
    """None if the whole file system is synced."""
    path: str
    covers: range
    """The positions of the operations that it covers. It misses those that it overlapped."""

    def __str__(self) -> str:
        return f"sync of {self.path}"


class Tear(NamedTuple):
    """A write of which only the first bytes reach the disk."""

    position: int
    kept: int
    has_zeros: bool = False
    """Whether the file has its new length nevertheless."""


class Loss(NamedTuple):
    """What a power loss undoes."""

    positions: frozenset[int] = frozenset()
    """The changes of which nothing reaches the disk."""
    tears: tuple[Tear, ...] = ()

    @property
    def affected(self) -> frozenset[int]:
        """The changes that are lost or torn."""
        return self.positions.union(tear.position for tear in self.tears)


Image = Mapping[str, tuple[Inode, Content]]
"""The files and directories of a folder by their relative paths, each after its parent."""


@dataclass(slots=True)
class Tree:
    """The names and the contents in a folder."""

    directories: dict[int, dict[str, Inode]] = field(default_factory=dict)
    contents: dict[int, Content] = field(default_factory=dict)

    def copy(self) -> Tree:
        """Return a tree that can be changed independently."""
        directories = {number: dict(names) for number, names in self.directories.items()}
        return Tree(directories, dict(self.contents))

    def content(self, file: int) -> Content:
        """Return what a file holds."""
        return self.contents.get(file, Content())

    def inode_at(self, entry: Entry) -> Inode | None:
        """Return what has a name, if anything does."""
        return self.directories.get(entry.directory, {}).get(entry.name)

    def apply(self, change: Change) -> None:
        """Carry out a change."""
        match change:
            case Write(file, _, offset, data):
                self.contents[file] = self.content(file).written(offset, data)
            case Resize(file, _, size):
                self.contents[file] = self.content(file).resized(size)
            case Naming(inode, old, new):
                if old is not None:
                    self.directories.get(old.directory, {}).pop(old.name, None)
                if new is not None:
                    self.directories.setdefault(new.directory, {})[new.name] = inode

    def apply_torn(self, write: Write, tear: Tear) -> None:
        """Carry out the first part of a write."""
        content = self.content(write.file)
        cut = write.offset + tear.kept
        if cut < content.size:
            # An append that has overtaken a truncate lands on old bytes, and tears as they do.
            cut = max(write.offset, cut - cut % SECTOR)
        content = content.written(write.offset, write.data[: cut - write.offset])
        if tear.has_zeros:
            content = content.resized(max(content.size, write.end))
        self.contents[write.file] = content

    def image(self) -> Image:
        """Return what can be reached from the folder."""
        return dict(self._walk(ROOT, "", frozenset()))

    def _walk(
        self, directory: int, prefix: str, parents: frozenset[int]
    ) -> Iterator[tuple[str, tuple[Inode, Content]]]:
        """Yield the path, inode and content of all that is under a directory, parents first."""
        for name, inode in sorted(self.directories.get(directory, {}).items()):
            if inode.number in parents:
                continue  # Undoing one of two renames of directories can make a cycle.
            yield prefix + name, (inode, self.content(inode.number))
            if inode.is_directory:
                yield from self._walk(inode.number, f"{prefix}{name}/", parents | {inode.number})


class FileSystem:
    """Follows the operations on a folder."""

    def __init__(self, safe: Tree | None = None) -> None:
        self.unsynced: dict[int, Change] = {}
        """The changes that a power loss can undo, by their positions among the operations."""
        self._base = safe or Tree()
        self._recent: dict[int, Change] = {}
        """The changes that `_base` lacks: the unsynced ones, and those that have to follow one."""

    def copy(self) -> FileSystem:
        """Return a file system that can be changed independently."""
        other = FileSystem(self._base.copy())
        other.unsynced = dict(self.unsynced)
        other._recent = dict(self._recent)
        return other

    def change(self, position: int, change: Change) -> None:
        """Note a change, which is not safe yet."""
        if isinstance(change, Write) and change.is_synchronous:
            # A synchronous write also makes the file's earlier changes of length safe.
            resizes = {
                at
                for at, earlier in self.unsynced.items()
                if isinstance(earlier, Resize) and earlier.file == change.file
            }
            self._make_safe(resizes)
        self.unsynced[position] = self._recent[position] = change

    def sync(self, sync: Sync) -> None:
        """Make the changes safe that a sync covers."""
        covered = {
            position
            for position, change in self.unsynced.items()
            if position in sync.covers and _is_synced_by(change, sync.inode)
        }
        self._make_safe(covered)

    def _make_safe(self, positions: Collection[int]) -> None:
        """Take some changes to the disk, and with them those that they cannot overtake."""
        # Go backwards, so that each safe change pulls in the earlier ones that it depends on.
        needed: set[Hashable] = set()
        for position, change in reversed(list(self.unsynced.items())):
            if position in positions or not needed.isdisjoint(_end_points(change)):
                needed.update(_start_points(change))
                del self.unsynced[position]
        # Fold the safe changes into `_base`. One that follows an unsynced change of the same file
        # or name stays in `_recent`, because the two have to be applied in order.
        blocked: set[int | Entry] = set()
        for position, change in list(self._recent.items()):
            subjects = change.entries if isinstance(change, Naming) else {change.file}
            if position in self.unsynced or not blocked.isdisjoint(subjects):
                blocked.update(subjects)
            else:
                self._base.apply(self._recent.pop(position))

    def with_dependents(self, positions: Collection[int]) -> frozenset[int]:
        """Return some unsynced changes, and those that cannot reach the disk before them."""
        lost: set[int] = set()
        missing: set[Hashable] = set()
        for position, change in self.unsynced.items():
            if position in positions or not missing.isdisjoint(_start_points(change)):
                lost.add(position)
                missing.update(_end_points(change))
        return frozenset(lost)

    def tears(self, position: int) -> list[Tear]:
        """Return the ways to tear an unsynced write that are most likely to expose a bug."""
        write = self.unsynced[position]
        if not isinstance(write, Write):
            return []
        sectors, appended = write.sector_cuts, write.append_cuts
        tears = [Tear(position, kept) for kept in (*sectors[:1], *sectors[-1:])]
        if appended:
            # The first cut is inside the header of a record, and the last one inside its trailer.
            half = appended[len(appended) // 2]
            cuts = (appended.start + 3, half, appended[-1])
            tears += [Tear(position, kept) for kept in cuts if kept in appended[1:]]
            tears += [Tear(position, kept, has_zeros=True) for kept in (appended.start, half)]
        return list(dict.fromkeys(tears))

    def random_loss(self, dice: Random) -> Loss:
        """Draw a loss. Every folder that the model allows can come out."""
        lost: set[int] = set()
        tears: list[Tear] = []
        missing: set[Hashable] = set()
        for position, change in self.unsynced.items():
            # A change survives half of the time, unless one that it depends on is missing.
            may_arrive = missing.isdisjoint(_start_points(change))
            if may_arrive and dice.choice((True, False)):
                continue
            missing.update(_end_points(change))
            kept, has_zeros = 0, False
            if isinstance(change, Write):
                if may_arrive:
                    # Keep nothing, some whole sectors, or a part of the appended bytes.
                    kinds = [it for it in (range(1), change.sector_cuts, change.append_cuts) if it]
                    kept = dice.choice(dice.choice(kinds))
                has_zeros = bool(change.append_cuts) and dice.choice((True, False))
            if kept or has_zeros:
                tears.append(Tear(position, kept, has_zeros))
            else:
                lost.add(position)
        return Loss(frozenset(lost), tuple(tears))

    def tree(self, loss: Loss) -> Tree:
        """Return the files after a loss, including those that have no name."""
        tree = self._base.copy()
        tears = {tear.position: tear for tear in loss.tears}
        for position, change in self._recent.items():
            if position in tears:
                assert isinstance(change, Write)
                tree.apply_torn(change, tears[position])
            elif position not in loss.positions:
                tree.apply(change)
        return tree

    def image(self, loss: Loss = Loss()) -> Image:  # noqa: B008 - it is immutable
        """Return the folder after a power loss, or after a kill if nothing is lost."""
        return self.tree(loss).image()


def _start_points(change: Change) -> Collection[Hashable]:
    """Return where a change begins. It cannot overtake an earlier change that ends there."""
    if isinstance(change, Write):
        return [(change.file, change.offset)]
    return change.entries if isinstance(change, Naming) else ()


def _end_points(change: Change) -> Collection[Hashable]:
    """Return where a change ends: at an offset of a file, or at the names that it changes."""
    return [(change.file, change.end)] if isinstance(change, Write) else _start_points(change)


def _is_synced_by(change: Change, inode: int | None) -> bool:
    """Whether a sync of this file or directory covers a change. None syncs everything."""
    if inode is None:
        return True
    if isinstance(change, Naming):
        entry = change.new or change.old
        return entry is not None and entry.directory == inode
    return change.file == inode


def write_image(image: Image, folder: Path) -> None:
    """Replace all that a folder has with an image."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(exist_ok=True)
    first_names: dict[Inode, Path] = {}
    for name, (inode, content) in image.items():
        path = folder / name
        if inode.is_directory:
            path.mkdir()
        elif inode in first_names:
            os.link(first_names[inode], path)
        else:
            first_names[inode] = path
            with path.open("wb") as file:
                file.write(content.used())
                file.truncate(content.size)
