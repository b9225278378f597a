"""Small real programs under strace: what a power loss leaves of their files, and what is unseen."""

import subprocess
import sys
from random import Random

import pytest

from malachi_model.extensions.target.roles.durability.file_system import (
    CHUNK,
    Change,
    Content,
    FileSystem,
    Loss,
    Sync,
    Tear,
    Write,
)
from malachi_model.extensions.target.roles.durability.operations import Translator, UnseenError
from malachi_model.extensions.target.roles.durability.strace_lines import read_calls
from malachi_model.extensions.target.roles.durability.tracing import traced, why_no_tracing

PRELUDE = """
import mmap, os, _thread
from os import *
chdir(environ["FOLDER"])
folder = open(".", O_RDONLY)
def new(name, flags=0):
    file = open(name, O_RDWR | O_CREAT | flags)
    fsync(folder)
    return file
"""
SURVIVORS = {
    "unsynced data": ("write(new('a'), b'x')", {"a": b""}),
    "synced data": ("f = new('a'); write(f, b'x'); fdatasync(f); write(f, b'y')", {"a": b"x"}),
    "unsynced name": ("f = open('a', O_WRONLY | O_CREAT); write(f, b'x'); fsync(f)", {}),
    "unsynced directory": ("mkdir('d'); fsync(open('d', O_RDONLY))", {}),
    "file in a directory": ("mkdir('d'); new('d/a')", {"d": b""}),
    "unsynced rename": ("new('a'); rename('a', 'b')", {"a": b""}),
    "rename before its data": (
        "write(new('a'), b'x'); rename('a', 'b'); fsync(folder)",
        {"b": b""},
    ),
    "unsynced deletion": ("new('a'); unlink('a', dir_fd=folder)", {"a": b""}),
    "O_DSYNC": ("write(new('a'), b'xy'); write(new('a', O_DSYNC), b'z')", {"a": b"z"}),
    "truncate with O_DSYNC": (
        "f = new('a', O_DSYNC); write(f, b'xy'); ftruncate(f, 0)",
        {"a": b"xy"},
    ),
    "truncate before a write with O_DSYNC": (
        "f = new('a', O_DSYNC); write(f, b'xy'); ftruncate(f, 0); pwrite(f, b'z', 0)",
        {"a": b"z"},
    ),
    "rename that syncs the old directory": (
        "mkdir('d'); new('a'); rename('a', 'd/a'); fsync(folder)",
        {"a": b"", "d": b""},
    ),
    "rename between two links": (
        "new('a'); link('a', 'b'); rename('a', 'b'); fsync(folder)",
        {"a": b"", "b": b""},
    ),
    "syncfs of its own file system and of others": (
        (
            "import ctypes; libc = ctypes.CDLL(None); syncfs = libc.syncfs;"
            " f = new('a'); write(f, b'x');"
            " syncfs(open('..', O_RDONLY)); write(f, b'y'); syncfs(pipe()[0]);"
            " syncfs(open('/proc', O_RDONLY)); syncfs(libc.memfd_create(b'm', 0))"
        ),
        {"a": b"x"},
    ),
    "O_APPEND": (
        "write(new('a'), b'x'); f = new('a', O_APPEND); writev(f, [b'y', b'z']); fsync(f)",
        {"a": b"xyz"},
    ),
    "offsets": (
        (
            "f = new('a'); pwrite(f, b'abcd', 0); read(f, 1); write(dup(f), b'x'); write(f, b'y');"
            " lseek(f, 5, 0); write(f, b'z'); fsync(f)"
        ),
        {"a": b"axyd\0z"},
    ),
    "lengths": (
        (
            "f = new('a'); write(f, b'abc'); truncate('a', 1); posix_fallocate(f, 0, 3); fsync(f);"
            " open('a', O_WRONLY | O_TRUNC)"
        ),
        {"a": b"a\0\0"},
    ),
    "child process": (
        "f = new('a')\nif not fork(): write(f, b'x'); _exit(0)\nwait(); write(f, b'y'); fsync(f)",
        {"a": b"xy"},
    ),
    "thread": (
        (
            "done, files = _thread.allocate_lock(), []; done.acquire()\n"
            "_thread.start_new_thread(lambda: (files.append(new('a')), done.release()), ())\n"
            "done.acquire(); write(files[0], b'x'); fsync(files[0])"
        ),
        {"a": b"x"},
    ),
    "mapping that is never synced": ("f = new('a'); ftruncate(f, 1); mmap.mmap(f, 1)", {"a": b""}),
    "copy and link": (
        (
            "f, g = new('a'), new('b'); write(f, b'xy'); sendfile(g, f, 1, 1); fsync(g);"
            " link('b', 'c'); fsync(folder)"
        ),
        {"a": b"", "b": b"y", "c": b"y"},
    ),
}
UNSEEN = {
    "shared mapping": "f = new('a'); ftruncate(f, 9); mmap.mmap(f, 9).flush()",
    "outside its folder": "f = new('../../a'); write(1, b'\\n'); write(f, b'x'); fsync(f)",
    "into or out of": "new('../a'); rename('../a', 'a')",
    "symbolic link": "symlink('..', 'a')",
}
needs_strace = pytest.mark.skipif(why_no_tracing() is not None, reason="apt-get install strace")


def translated(program, tmp_path):
    """Run Python code under strace. Return the translator that read the trace, and the folder."""
    folder, trace = tmp_path.resolve() / "nodes" / "folder", tmp_path / "trace"
    folder.mkdir(parents=True)
    command = traced([sys.executable, "-ISc", PRELUDE + program], trace)
    with (tmp_path / "answers").open("w") as answers:
        subprocess.run(command, env={"FOLDER": str(folder)}, stdout=answers, check=True)
    translator = Translator(str(folder), str(tmp_path.resolve() / "answers"))
    translator.follow(read_calls(trace.read_text().splitlines(keepends=True)))
    return translator, folder


def after(operations):
    """The model of a file system after the given changes and syncs."""
    files = FileSystem()
    for position, operation in enumerate(operations):
        if isinstance(operation, Sync):
            files.sync(operation)
        elif isinstance(operation, Change):
            files.change(position, operation)
    return files


def contents(image):
    """The bytes of each file in a disk image, by name."""
    return {name: content.read(0, content.size) for name, (_, content) in image.items()}


@needs_strace
@pytest.mark.slow
@pytest.mark.parametrize("name", SURVIVORS)
def test_a_kill_leaves_the_real_folder_and_a_power_loss_only_what_is_synced(name, tmp_path):
    """`SURVIVORS` has each program, and its files after all unsynced changes are lost."""
    program, survivors = SURVIVORS[name]
    translator, folder = translated(program, tmp_path)
    files = after(translator.operations)

    real = {
        str(path.relative_to(folder)): path.read_bytes() if path.is_file() else b""
        for path in folder.rglob("*")
    }
    assert contents(files.image()) == real
    assert contents(files.image(Loss(frozenset(files.unsynced)))) == survivors


@needs_strace
@pytest.mark.slow
@pytest.mark.parametrize("reason", UNSEEN)
def test_writes_that_the_trace_cannot_show_are_refused(reason, tmp_path):
    with pytest.raises(UnseenError, match=reason):
        translated(UNSEEN[reason], tmp_path)


def test_a_sync_misses_a_write_that_overlaps_it():
    # Thread 1 writes "x" to /d/a, and then "y" while thread 2 is inside its fsync.
    trace = r"""1 openat(AT_FDCWD, "", O_RDWR|O_CREAT, 0666) = 3<\x2f\x64\x2f\x61>
1 clone(child_stack=0x1, flags=CLONE_VM|CLONE_FILES) = 2
1 write(3<\x2f\x64\x2f\x61>, "\x78", 1) = 1
2 fsync(3<\x2f\x64\x2f\x61> <unfinished ...>
1 write(3<\x2f\x64\x2f\x61>, "\x79", 1) = 1
2 <... fsync resumed>) = 0
"""
    translator = Translator("/d", "pipe:[1]")
    translator.follow(read_calls(trace.splitlines(keepends=True)))

    unsynced = after(translator.operations).unsynced.values()
    assert [each.data for each in unsynced if isinstance(each, Write)] == [b"y"]


def test_unknown_calls_and_threads_that_end_in_a_call_are_passed_over():
    trace = r"""1 syscall_0x1c4(0x3, 0x1) = 0
1 write(4<anon_inode:[eventfd]>, "\x01", 1) = 1
2 ???( <unfinished ...>
3 read(0, <unfinished ...>
2 <... ??? resumed>) = ?
3 <... read resumed> <unfinished ...>) = ?
"""
    translator = Translator("/d", "pipe:[1]")
    translator.follow(read_calls(trace.splitlines(keepends=True)))

    assert translator.operations == []


def test_appends_are_lost_from_the_end_and_a_header_is_lost_alone():
    # `Write(file, path, offset, data, old size)`: an append, an overwrite at 0, and another append.
    # Losing the first takes the third with it.
    files = after([Write(1, "a", 8, b"x", 8), Write(1, "a", 0, b"h", 9), Write(1, "a", 9, b"y", 9)])

    assert files.with_dependents({0}) == {0, 2}
    assert files.with_dependents({1}) == {1}


def test_an_overwrite_is_torn_only_between_sectors_and_an_append_anywhere():
    # The file has 2,048 bytes, in sectors of 512. `Tear(0, n)` keeps n bytes of the only write.
    small, large, appended = (
        after([Write(1, "a", offset, b"x" * size, 2048)]).tears(0)
        for offset, size in ((0, 512), (500, 100), (2048, 10))
    )

    assert small == []
    assert large == [Tear(0, 12)]
    assert {Tear(0, 9), Tear(0, 5, has_zeros=True)} <= set(appended)


def test_a_content_in_chunks_behaves_like_plain_bytes():
    dice, content, plain = Random(0), Content(), b""
    for _ in range(200):
        at = max(0, dice.randrange(4) * CHUNK + dice.randrange(-2, 3))
        if dice.random() < 0.3:
            content, plain = content.resized(at), plain[:at].ljust(at, b"\0")
        else:
            data = bytes([dice.randrange(3)]) * dice.choice([1, 3, CHUNK + 1])
            content = content.written(at, data)
            plain = plain[:at].ljust(at, b"\0") + data + plain[at + len(data) :]

        assert content.read(0, content.size) == plain
        assert content == Content().written(0, plain)
