"""Turns a program's system calls into the operations on its folder, and its answers.

A call such as `write(5, "ab")` does not say which file it changes, or where. So this module does
the kernel's bookkeeping: the descriptors of each process, the offset of each open file, and the
names in the folder. It is a sound basis only if it sees every write. Where the calls show that it
may not, it raises UnseenError, and the harness says that durability was not tested.

Stores to a shared mapping are no system calls. But until the program syncs the mapped file, a power
loss may undo all of them, so a folder without them is one that the program has to accept. That is
how the index of SQLite's WAL mode is tested. If the program does sync such a file, it relies on
bytes that are unknown here. The exception is a restarted node that syncs all the files that it
finds, as the specification tells it to. It cannot rely on those bytes, because the power might have
failed before its start.
"""

import os.path
import re
from bisect import bisect_left
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from malachi_model.extensions.target.roles.durability.file_system import (
    ROOT,
    Change,
    Entry,
    Inode,
    Naming,
    Resize,
    Sync,
    Tree,
    Write,
)
from malachi_model.extensions.target.roles.durability.strace_lines import (
    Call,
    Descriptor,
    bytes_in,
    descriptor_in,
    number_in,
    path_in,
)

WRITES = ("write", "writev", "pwrite64", "pwritev", "pwritev2")
READS = ("read", "readv")
"""They matter because they move a file's offset."""
COPIES = ("copy_file_range", "sendfile", "splice")
OPENS = ("open", "openat", "openat2", "creat")
FORKS = ("clone", "clone3", "fork", "vfork")
DESCRIPTORS = ("close", "dup", "dup2", "dup3", "fcntl", "lseek", "chdir", "fchdir")
RESIZES = ("truncate", "ftruncate", "fallocate")
SYNCS = ("fsync", "fdatasync", "sync", "syncfs", "msync")
NAMINGS = (
    *("rename", "renameat", "renameat2", "link", "linkat", "symlink", "symlinkat"),
    *("unlink", "unlinkat", "rmdir", "mkdir", "mkdirat"),
)
RING = "io_uring_setup"
OTHERS = ("mmap", "ioctl", "io_submit", RING)
CALLS = (
    *(*WRITES, *READS, *COPIES, *OPENS, *FORKS, *DESCRIPTORS),
    *(*RESIZES, *SYNCS, *NAMINGS, *OTHERS),
)
"""The system calls that have to be traced."""
REGULAR_FILE = re.compile(r"/(?!dev/(?!shm/)|proc/|sys/|memfd:)")


class UnseenError(Exception):
    """Raised when the trace may not show all that the program has stored. It gives the reason."""


@dataclass(frozen=True, slots=True)
class Answer:
    """The program completes a line to the harness."""

    number: int
    """It counts from 1."""


Operation = Change | Sync | Answer


@dataclass(slots=True)
class OpenFile:
    """A file in the folder that the program has opened. Duplicated descriptors share one."""

    inode: Inode
    appends: bool
    syncs: bool
    offset: int = 0


@dataclass(slots=True)
class Directory:
    """The working directory of some threads."""

    path: str


@dataclass(frozen=True, slots=True)
class Thread:
    """What a thread may share with others."""

    files: dict[int | None, OpenFile] = field(default_factory=dict)
    directory: Directory = field(default_factory=lambda: Directory(os.path.realpath(".")))


class Translator:
    """Collects the operations on a folder that was empty when the program began."""

    def __init__(self, folder: str, answers_to: str) -> None:
        """`answers_to` is the name of the harness's pipe, such as `pipe:[7]`."""
        self.operations: list[Operation] = []
        self.tree = Tree()
        self.mapped: dict[int, str] = {}
        """The files that the program can write through a shared mapping, with their paths."""
        self.answers = 0
        self.ring_request: int | None = None
        """How many answers the program had given when it last asked for an io_uring."""
        self.inherited: Mapping[int, Tree] = {}
        """After each of these answers, the folder is replaced."""
        self.starts: Iterable[range] = ()
        """For each start of the node, the values that `answers` has while it lasts."""
        self.last_inode = ROOT
        self._folder = folder
        self._answers_to = answers_to
        self._threads: dict[int, Thread] = {}
        self._lines: list[int] = []
        """The line of the trace at which each operation took effect."""
        self._mappings: dict[range, int] = {}
        self._written_outside: set[str] = set()
        self._mapped_at: dict[int, int] = {}
        """The value of `answers` when each file was last mapped."""

    def follow(self, calls: Iterable[Call]) -> None:
        """Take all calls of a trace. Raises UnseenError and UnreadableTraceError."""
        handlers = {
            WRITES: self._write,
            READS: self._read,
            COPIES: self._copy,
            OPENS: self._open,
            FORKS: self._fork,
            DESCRIPTORS: self._change_descriptor,
            RESIZES: self._resize,
            SYNCS: self._sync,
            NAMINGS: self._change_name,
            OTHERS: self._note_other,
        }
        by_name = {name: handler for names, handler in handlers.items() for name in names}
        # strace also shows the calls that are too new for it to know, whatever it is told.
        known = (it for it in calls if it.name in by_name and (it.has_succeeded or it.name == RING))
        for call in sorted(known, key=self._effective_line):
            by_name[call.name](call, self._threads.setdefault(call.thread, Thread()))

    def _effective_line(self, call: Call) -> int:
        """Return when a call counts: others can see some effects before the call has returned."""
        is_early = call.name in FORKS or call.name == "close" or self._is_answer(call)
        return call.began if is_early else call.ended

    def _is_answer(self, call: Call) -> bool:
        """Whether a call writes to the harness's pipe."""
        return call.name in WRITES and descriptor_in(call.arguments[0]).path == self._answers_to

    def _add(self, call: Call, operation: Operation) -> None:
        """Record an operation that a call has caused, and apply it to our picture of the folder."""
        self.operations.append(operation)
        self._lines.append(self._effective_line(call))
        if isinstance(operation, Change):
            self.tree.apply(operation)

    def _inherit(self, tree: Tree) -> None:
        """Go on with a folder that the harness has put in place, in which nothing is mapped yet."""
        self.tree, self.mapped, self._mappings = tree, {}, {}

    # Paths and descriptors.

    def _relative(self, path: str) -> str | None:
        """Return a path relative to the folder, or None if it is outside."""
        if path == self._folder:
            return "."
        return path[len(self._folder) + 1 :] if path.startswith(f"{self._folder}/") else None

    def _entry(self, path: str) -> Entry:
        """Resolve a relative path to its directory's inode and its last name."""
        *parents, name = path.split("/")
        directory = ROOT
        for parent in parents:
            directory = self._existing_inode(Entry(directory, parent)).number
        return Entry(directory, name)

    def _existing_inode(self, entry: Entry) -> Inode:
        """Return the inode that has this name. Raises UnseenError if we know of none."""
        if (inode := self.tree.inode_at(entry)) is None:
            raise UnseenError(f"the trace does not show how {entry.name} was created")
        return inode

    def _new_inode(self, *, is_directory: bool = False) -> Inode:
        self.last_inode += 1
        return Inode(self.last_inode, is_directory)

    def _file_of_descriptor(self, thread: Thread, text: str) -> tuple[OpenFile | None, str]:
        """Return the file of a descriptor and its relative path, or None and its full path."""
        number, path = descriptor_in(text)
        if (relative := self._relative(path)) is None:
            return None, path
        if number not in thread.files:
            raise UnseenError(f"the trace does not show how {relative} was opened")
        return thread.files[number], relative

    def _paths(self, call: Call, thread: Thread) -> list[str]:
        """Return the full paths in a call. Each may follow the descriptor of its directory."""
        paths = []
        base = Descriptor(None, "")
        for argument in call.arguments:
            if argument.startswith('"'):
                joined = os.path.join(base.path or thread.directory.path, path_in(argument))  # noqa: PTH118 - `..` has to go too
                paths.append(os.path.normpath(joined))
                base = Descriptor(None, "")
            elif "<" in argument:
                base = descriptor_in(argument)
        return paths

    def _fork(self, call: Call, thread: Thread) -> None:
        """Register a new thread or process, which shares or copies descriptors and directory."""
        flags = ",".join(call.arguments)
        self._threads[number_in(call.result)] = Thread(
            thread.files if "CLONE_FILES" in flags else dict(thread.files),
            thread.directory if "CLONE_FS" in flags else Directory(thread.directory.path),
        )

    def _change_descriptor(self, call: Call, thread: Thread) -> None:
        """Follow a call that changes a descriptor, its offset, or the working directory."""
        if call.name == "chdir":
            thread.directory.path = self._paths(call, thread)[0]
            return
        number, path = descriptor_in(call.arguments[0])
        file = thread.files.get(number) if self._relative(path) else None
        command = call.arguments[1] if call.name == "fcntl" else ""
        if call.name == "fchdir":
            thread.directory.path = path
        elif call.name == "close":
            thread.files.pop(number, None)
        elif call.name.startswith("dup") or command.startswith("F_DUPFD"):
            thread.files.pop(number_in(call.result), None)
            if file is not None:
                thread.files[number_in(call.result)] = file
        elif file is not None and call.name == "lseek":
            file.offset = number_in(call.result)
        elif file is not None and command == "F_SETFL":
            file.appends = "O_APPEND" in call.arguments[2]

    def _open(self, call: Call, thread: Thread) -> None:
        """Register a new descriptor, and record it if the call creates or truncates the file."""
        number, full_path = descriptor_in(call.result)
        flags = "O_WRONLY|O_TRUNC" if call.name == "creat" else ",".join(call.arguments)
        thread.files.pop(number, None)
        if (path := self._relative(full_path)) is None:
            self._note_opening_outside(full_path, flags)
            return
        if path == ".":
            inode = Inode(ROOT, is_directory=True)
        elif "O_TMPFILE" in flags:
            inode = self._new_inode()
        elif (found := self.tree.inode_at(self._entry(path))) is not None:
            inode = found
        elif "O_CREAT" in flags or call.name == "creat":
            inode = self._new_inode()
            self._add(call, Naming(inode, None, self._entry(path), path))
        else:
            raise UnseenError(f"the trace does not show how {path} was created")
        if "O_TRUNC" in flags and self.tree.content(inode.number).size:
            self._add(call, Resize(inode.number, path, 0))
        thread.files[number] = OpenFile(inode, "O_APPEND" in flags, _asks_for_sync(flags))

    # Contents.

    def _read(self, call: Call, thread: Thread) -> None:
        """Advance a file's offset by the bytes that were read."""
        if (file := thread.files.get(number_in(call.arguments[0]))) is not None:
            file.offset += number_in(call.result)

    def _write(self, call: Call, thread: Thread) -> None:
        """Record a write to a file, or an `Answer` for each line that is written to the harness."""
        count = number_in(call.result)
        if self._is_answer(call):
            for _ in range(bytes_in(call.arguments[1])[:count].count(b"\n")):
                self.answers += 1
                self._add(call, Answer(self.answers))
                if self.answers in self.inherited:
                    self._inherit(self.inherited[self.answers])
            return
        file, path = self._file_of_descriptor(thread, call.arguments[0])
        if file is None:
            self._note_write_outside(path)
            return
        # Only `pwrite64` and its relatives name an offset.
        offset = number_in(call.arguments[3]) if call.name.startswith("p") else -1
        flags = call.arguments[4] if call.name == "pwritev2" else ""
        self._add_write(call, file, path, bytes_in(call.arguments[1])[:count], offset, flags)

    def _add_write(
        self, call: Call, file: OpenFile, path: str, data: bytes, offset: int, flags: str = ""
    ) -> None:
        """Write at an offset, or at the file's own offset if that is -1."""
        if not data:
            return
        size = self.tree.content(file.inode.number).size
        start = file.offset if offset < 0 else offset
        if file.appends or "RWF_APPEND" in flags:
            start = size  # On Linux, that also holds for a write with an offset.
        if offset < 0:
            file.offset = start + len(data)
        is_synchronous = file.syncs or _asks_for_sync(flags)
        self._add(call, Write(file.inode.number, path, start, data, size, is_synchronous))
        if is_synchronous:
            position = len(self.operations) - 1
            self._add(call, Sync(file.inode.number, path, range(position, position + 1)))

    def _copy(self, call: Call, thread: Thread) -> None:
        """Record a copy between two descriptors as a write of the source's bytes."""
        if call.name == "sendfile":
            target_text, source_text, source_at, target_at = (*call.arguments[:3], "NULL")
        else:
            source_text, source_at, target_text, target_at = call.arguments[:4]
        count = number_in(call.result)
        source, _ = self._file_of_descriptor(thread, source_text)
        target, path = self._file_of_descriptor(thread, target_text)
        if source is None:
            if target is not None and count:
                raise UnseenError(f"it fills {path} with {call.name} from outside its folder")
            return
        # An offset of NULL means that the call uses and advances the file's own offset.
        start = source.offset if source_at == "NULL" else number_in(source_at)
        if source_at == "NULL":
            source.offset += count
        if target is not None:
            data = self.tree.content(source.inode.number).read(start, count)
            self._add_write(
                call, target, path, data, -1 if target_at == "NULL" else number_in(target_at)
            )

    def _resize(self, call: Call, thread: Thread) -> None:
        """Record a `truncate`, an `ftruncate` or a `fallocate` of a file in the folder."""
        if call.name == "truncate":
            if (path := self._relative(self._paths(call, thread)[0])) is not None:
                inode = self._existing_inode(self._entry(path))
                self._add(call, Resize(inode.number, path, number_in(call.arguments[1])))
            return
        file, path = self._file_of_descriptor(thread, call.arguments[0])
        if file is None:
            return
        if call.name == "ftruncate":
            self._add(call, Resize(file.inode.number, path, number_in(call.arguments[1])))
        else:
            self._allocate(call, file.inode.number, path)

    def _allocate(self, call: Call, file: int, path: str) -> None:
        """Record a `fallocate` as a write of zeros, an extension of the file, or both."""
        mode = call.arguments[1]
        offset, count = map(number_in, call.arguments[2:])
        size = self.tree.content(file).size
        if "COLLAPSE" in mode or "INSERT" in mode:
            raise UnseenError(f"it moves the bytes of {path} with fallocate")
        if ("PUNCH_HOLE" in mode or "ZERO_RANGE" in mode) and offset < size:
            self._add(call, Write(file, path, offset, bytes(min(count, size - offset)), size))
        if "KEEP_SIZE" not in mode and offset + count > size:
            self._add(call, Resize(file, path, offset + count))

    def _sync(self, call: Call, thread: Thread) -> None:
        """Record a sync. Raises UnseenError if it makes data durable that the trace cannot show."""
        # A sync covers only the operations that had finished when it began.
        covers = range(bisect_left(self._lines, call.began))
        if call.name == "msync":
            if "MS_SYNC" in call.arguments[2]:
                address = number_in(call.arguments[0])
                self._refuse_mapped(it for span, it in self._mappings.items() if address in span)
        elif call.name in {"sync", "syncfs"}:
            if call.name == "sync" or self._shares_device(descriptor_in(call.arguments[0]).path):
                self._refuse_mapped(it for it in self.mapped if not self._is_found_at_start(it))
                self._add(call, Sync(None, "the file system", covers))
        else:
            file, path = self._file_of_descriptor(thread, call.arguments[0])
            if file is None:
                self._refuse_outside(path)
            else:
                if not self._is_found_at_start(file.inode.number):
                    self._refuse_mapped([file.inode.number])
                name = "the folder" if path == "." else path
                self._add(call, Sync(file.inode.number, name, covers))

    def _shares_device(self, path: str) -> bool:
        """Whether a descriptor's file is on the same file system as the folder."""
        has_place = path.startswith("/") and not path.startswith("/memfd:")
        return has_place and _device_of(Path(path)) == _device_of(Path(self._folder))

    def _is_found_at_start(self, file: int) -> bool:
        """Whether the node is starting, and has not mapped a file since that start began."""
        mapped_at = self._mapped_at.get(file, 0)
        return any(self.answers in span and mapped_at < span.start for span in self.starts)

    # Names.

    def _change_name(self, call: Call, thread: Thread) -> None:
        """Record a rename, a link, a new directory or a deletion."""
        full_paths = self._paths(call, thread)
        if call.name.startswith("symlink"):
            if (link := self._relative(full_paths[-1])) is not None:
                raise UnseenError(f"{link} is a symbolic link")
            return
        *sources, path = map(self._relative, full_paths)
        if path == "." or "." in sources:
            raise UnseenError("it replaces its folder")
        if sources:
            self._rename_or_link(call, thread, full_paths[0], path)
        elif path is not None and call.name.startswith("mkdir"):
            inode = self._new_inode(is_directory=True)
            self._add(call, Naming(inode, None, self._entry(path), path))
        elif path is not None:
            entry = self._entry(path)
            self._add(call, Naming(self._existing_inode(entry), entry, None, path))

    def _rename_or_link(self, call: Call, thread: Thread, source: str, path: str | None) -> None:
        """Record that the file at the full path `source` gets the name `path` (None if outside)."""
        old_path = self._relative(source)
        if old_path is None and path is None:
            return
        is_link = call.name.startswith("link")
        # These are the two ways to name a file that was opened with `O_TMPFILE`.
        by_descriptor = None
        if is_link and source.startswith("/proc/"):
            by_descriptor = thread.files.get(number_in(source.rpartition("/")[2]))
        elif is_link and "AT_EMPTY_PATH" in call.arguments[-1]:
            by_descriptor, _ = self._file_of_descriptor(thread, call.arguments[0])
        if path is not None and by_descriptor is not None:
            self._add(call, Naming(by_descriptor.inode, None, self._entry(path), path))
            return
        if path is None or old_path is None:
            raise UnseenError(f"it moves {path or old_path} into or out of its folder")
        if "RENAME_EXCHANGE" in call.arguments[-1]:
            raise UnseenError(f"it exchanges {old_path} and {path}")
        old = self._entry(old_path)
        inode, new = self._existing_inode(old), self._entry(path)
        if self.tree.inode_at(new) == inode:
            return  # A rename between two names of one file does nothing.
        self._add(call, Naming(inode, None if is_link else old, new, path, old_path))

    # What a trace cannot show.

    def _note_other(self, call: Call, thread: Thread) -> None:
        """Note the use of io_uring or of a shared mapping, and refuse other invisible writes."""
        if call.name == "io_submit":
            raise UnseenError("it uses asynchronous I/O (io_submit)")
        if call.name == RING:
            self.ring_request = self.answers
        elif call.name == "ioctl" and "CLONE" in call.arguments[1]:
            file, path = self._file_of_descriptor(thread, call.arguments[0])
            if file is not None:
                raise UnseenError(f"it clones a file to {path}")
        elif call.name == "mmap":
            _, length, protection, flags, descriptor, _ = call.arguments
            if "MAP_SHARED" not in flags or "PROT_WRITE" not in protection:
                return
            file, path = self._file_of_descriptor(thread, descriptor)
            if file is None:
                self._note_write_outside(path)
                return
            address = number_in(call.result)
            self.mapped[file.inode.number] = path
            self._mapped_at[file.inode.number] = self.answers
            self._mappings[range(address, address + number_in(length))] = file.inode.number

    def _refuse_mapped(self, files: Iterable[int]) -> None:
        """Raise UnseenError if one of these synced files is writable through a shared mapping."""
        for file in files:
            if file in self.mapped:
                raise UnseenError(f"it writes {self.mapped[file]} through a shared mapping (mmap)")

    def _note_write_outside(self, path: str) -> None:
        """Remember a written file outside the folder, which may hold the node's data."""
        # Before the first answer, a program may compile itself. The harness's other folders are
        # next to this one.
        is_file = REGULAR_FILE.match(path)
        if self.answers and is_file and not path.startswith(f"{self._folder.rpartition('/')[0]}/"):
            self._written_outside.add(path)

    def _note_opening_outside(self, path: str, flags: str) -> None:
        """Raise UnseenError if the program opens an outside file to read what it wrote there."""
        if not any(flag in flags for flag in ("O_WRONLY", "O_APPEND", "O_TRUNC", "O_EXCL")):
            self._refuse_outside(path)

    def _refuse_outside(self, path: str) -> None:
        """Raise UnseenError if the program has written this outside file, which it syncs or reads.

        Writing alone is harmless, since the file may be a debug log.
        """
        if path in self._written_outside:
            raise UnseenError(f"it keeps data outside its folder, in {path}")


def _device_of(path: Path) -> int | None:
    """Return the device of a file, or of the directory that had it if the file is gone."""
    for place in (path, *path.parents):
        with suppress(OSError):
            return place.stat().st_dev
    return None


def _asks_for_sync(flags: str) -> bool:
    return any(flag in flags for flag in ("O_SYNC", "O_DSYNC", "RWF_SYNC", "RWF_DSYNC"))
