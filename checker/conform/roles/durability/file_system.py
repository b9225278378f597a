"""The model of a file system: which changes a power loss can undo.

The model follows ALICE (Pillai et al., OSDI 2014) and Ferrite (Bornholt et al., ASPLOS 2016), and
`spec/target/model.md` states it for implementers. Contents and names are separate. A change of a
file's content is safe once that file is synced, and a change of a name once its directory is.

A folder after a power loss is the result of all changes so far, less some that were not yet safe.
For example, after "create a, write a, sync a, rename a to b", the content is safe and both changes
of names are not. So the folder may be empty, or have the complete file as a or as b.
"""

import os
import shutil
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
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

    def written(self, offset: int, data: bytes) -> "Content":
        """Return the content after a write."""
        if not data:
            return self
        end = offset + len(data)
        last = (end - 1) // CHUNK
        chunks = [*self.chunks, *[b""] * (last + 1 - len(self.chunks))]
        for index in range(offset // CHUNK, last + 1):
            old, start = chunks[index], max(0, offset - index * CHUNK)
            part = data[index * CHUNK + start - offset : (index + 1) * CHUNK - offset]
            new = old[:start].ljust(start, b"\0") + part + old[start + len(part) :]
            chunks[index] = new.rstrip(b"\0")
        return _content(chunks, max(self.size, end))

    def resized(self, size: int) -> "Content":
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

    @property
    def end(self) -> int:
        """The offset after the last byte."""
        return self.offset + len(self.data)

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
    tear: Tear | None = None


Image = Mapping[str, tuple[Inode, Content]]
"""The files and directories of a folder by their relative paths, each after its parent."""


@dataclass(slots=True)
class Tree:
    """The names and the contents in a folder."""

    directories: dict[int, dict[str, Inode]] = field(default_factory=dict)
    contents: dict[int, Content] = field(default_factory=dict)

    def copy(self) -> "Tree":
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

    def image(self) -> Image:
        """Return what can be reached from the folder."""
        return dict(self._below(ROOT, "", frozenset()))

    def _below(
        self, directory: int, prefix: str, parents: frozenset[int]
    ) -> Iterator[tuple[str, tuple[Inode, Content]]]:
        for name, inode in sorted(self.directories.get(directory, {}).items()):
            if inode.number in parents:
                continue  # Undoing one of two renames of directories can make a cycle.
            yield prefix + name, (inode, self.content(inode.number))
            if inode.is_directory:
                yield from self._below(inode.number, f"{prefix}{name}/", parents | {inode.number})


class FileSystem:
    """Follows the operations on a folder that begins empty."""

    def __init__(self) -> None:
        self.unsynced: dict[int, Change] = {}
        """The changes that a power loss can undo, by their positions among the operations."""
        self._base = Tree()
        self._recent: dict[int, Change] = {}
        """The changes that `_base` lacks: the unsynced ones, and those that have to follow one."""

    def change(self, position: int, change: Change) -> None:
        """Note a change, which is not safe yet."""
        self.unsynced[position] = self._recent[position] = change

    def sync(self, sync: Sync) -> None:
        """Make the changes safe that a sync covers."""
        self.unsynced = {
            position: change
            for position, change in self.unsynced.items()
            if position not in sync.covers or not _is_synced_by(change, sync.inode)
        }
        waiting: set[int | Entry] = set()
        for position, change in list(self._recent.items()):
            subjects = change.entries if isinstance(change, Naming) else {change.file}
            if position in self.unsynced or not waiting.isdisjoint(subjects):
                waiting.update(subjects)
            else:
                self._base.apply(self._recent.pop(position))

    def with_dependents(self, positions: Collection[int]) -> frozenset[int]:
        """Return some unsynced changes, and those that cannot reach the disk before them."""
        lost: set[int] = set()
        names: set[Entry] = set()
        resized: set[int] = set()
        ends: set[tuple[int, int]] = set()
        for position, change in self.unsynced.items():
            if isinstance(change, Naming):
                follows = not names.isdisjoint(change.entries)
            else:
                continues = isinstance(change, Write) and (change.file, change.offset) in ends
                follows = continues or change.file in resized
            if not follows and position not in positions:
                continue
            lost.add(position)
            match change:
                case Naming():
                    names |= change.entries
                case Resize(file):
                    resized.add(file)
                case Write(file):
                    ends.add((file, change.end))
        return frozenset(lost)

    def tears(self, position: int) -> list[Tear]:
        """Return some ways in which an unsynced write can be torn."""
        write = self.unsynced[position]
        if not isinstance(write, Write):
            return []
        size = len(write.data)
        overwritten = min(size, max(0, write.old_size - write.offset))
        sectors = range(SECTOR - write.offset % SECTOR, overwritten, SECTOR)
        tears = [Tear(position, kept) for kept in (*sectors[:1], *sectors[-1:])]
        if overwritten < size:
            # The first cut is inside the header of a record, and the last one inside its trailer.
            half = (overwritten + size) // 2
            cuts = (overwritten + 3, half, size - 1)
            tears += [Tear(position, kept) for kept in cuts if overwritten < kept < size]
            tears += [Tear(position, kept, has_zeros=True) for kept in (overwritten, half)]
        return list(dict.fromkeys(tears))

    def image(self, loss: Loss = Loss()) -> Image:  # noqa: B008 - it is immutable
        """Return the folder after a power loss, or after a kill if nothing is lost."""
        tree = self._base.copy()
        for position, change in self._recent.items():
            if loss.tear is not None and loss.tear.position == position:
                assert isinstance(change, Write)
                data = change.data[: loss.tear.kept]
                zeros = len(change.data) - len(data) if loss.tear.has_zeros else 0
                tree.apply(replace(change, data=data + bytes(zeros)))
            elif position not in loss.positions:
                tree.apply(change)
        return tree.image()


def _is_synced_by(change: Change, inode: int | None) -> bool:
    if inode is None:
        return True
    if isinstance(change, Naming):
        # A rename is atomic, so the sync of either directory takes all of it to the disk.
        return any(entry.directory == inode for entry in change.entries)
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
