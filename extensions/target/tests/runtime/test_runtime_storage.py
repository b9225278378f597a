"""The SQLite storage that real nodes and `conform serve --role` share.

A *store* keeps copies of segments, and a *vnode* keeps metadata. `crashed(state)` is the part of a
node's state that has to survive a restart.
"""

import json
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.target.model.formats.codecs import BRIEF, field_types
from malachi_model.extensions.target.model.simulator.nodes import Roles, crashed
from malachi_model.extensions.target.runtime import database
from malachi_model.extensions.target.runtime.machine import Machine, first_state
from malachi_model.extensions.target.runtime.storage import Storage
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.values import Disk, RequestId, Seal, Segment, Settings, Span
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import RangeId, Record, SegmentId

RELEASED = Path(__file__).parents[4] / "extensions/target/tests/data/storage/written-by-8c3ac871"
DISK = Disk("b1", 7)
SETTINGS = Settings((DISK,), replicas=1, segment_max_bytes=2**20)
HEAD = Segment(SegmentId(RangeId("t", 0), 0), 0, (DISK,), 0)
RECORDS = tuple(Record(None, b"value %d;" % number) for number in range(600))
SEALED = replace(HEAD, seal=Seal(len(RECORDS), 0, 0))
REQUEST = RequestId("p", 1)


def opened(folder, role="store"):
    """A context with a node that keeps its state in `folder`, without syncing."""
    first = first_state(role, "b1" if role == "store" else "v1", SETTINGS)
    return closing(Machine(Roles().step, first, Storage(folder, syncs=False)))


def tell(machine, *messages):
    """Deliver messages from f1 to a node, and return the messages that it sends."""
    return [it for _, it in machine.run([Delivery("f1", message, 0) for message in messages])]


def fill(store):
    """Start a store, and append `RECORDS` to it."""
    store.run([Start(DISK.id)])
    tell(store, m.Append(REQUEST, HEAD, RECORDS))


def alter(file, old, new):
    """Corrupt a file by replacing bytes in it."""
    assert old in file.read_bytes()
    file.write_bytes(file.read_bytes().replace(old, new))


def add_segment(vnode):
    """Make the vnode open a segment, and seal it with one record."""
    (probe,) = tell(vnode, m.OpenSegment(REQUEST, "t", None, frozenset()))
    (view,) = tell(vnode, m.Present(DISK, probe.proposal))
    head = view.topic.logs[HEAD.id.range_id].head
    tell(vnode, m.RecordSeal(None, head.id, head.start + 1, 1))


@pytest.fixture
def written(monkeypatch):
    """The size of everything that is given to the database."""
    sizes = []
    for name in ("put", "add_chunk"):

        def count(*given, original=getattr(database.Database, name)):  # noqa: B008 - of this turn
            sizes.append(len(given[-1] or b""))
            original(*given)

        monkeypatch.setattr(database.Database, name, count)
    return sizes


def test_an_append_writes_only_its_own_records(tmp_path, written):
    """Appending one record to 600 writes under 100 bytes, and a restart still finds them all."""
    with opened(tmp_path) as store:
        fill(store)
        written.clear()
        tell(store, m.Append(RequestId("p", 2), HEAD, RECORDS[:1]))

    assert 0 < sum(written) < 100
    with opened(tmp_path) as again:
        assert again.state == crashed(store.state)


def test_a_vnode_writes_only_the_segment_that_has_changed(tmp_path, written):
    """Adding the 30th segment and expiring the first write under 400 bytes together."""
    with opened(tmp_path, "vnode") as vnode:
        tell(vnode, m.Operate(REQUEST, CreateTopic("t", 8), 0))
        for _ in range(30):
            written.clear()
            add_segment(vnode)
        tell(vnode, m.Expire(HEAD.id, SETTINGS.default_policy.retention))

    assert 0 < sum(written) < 400
    with opened(tmp_path, "vnode") as again:
        assert again.state == crashed(vnode.state)


def test_a_group_of_steps_has_one_commit_and_a_read_has_none(tmp_path):
    """The file `COMMITS` counts two transactions: one for the start, and one for
    all three appends.
    """
    with opened(tmp_path) as store:
        store.run([Start(DISK.id)])
        stored = tell(store, *(m.Append(RequestId(it, 1), HEAD, RECORDS[:1]) for it in "pqr"))
        tell(store, m.Read(REQUEST, HEAD, 0, 10))

    assert [it.offset for it in stored] == [0, 1, 2]
    assert int(database.verified((tmp_path / database.COMMITS).read_bytes())) == 2


@pytest.mark.parametrize(("start", "count"), [(0, 1), (255, 2), (256, 256), (100, 1000)])
def test_a_closed_copy_leaves_the_memory_and_is_read_from_the_disk(start, count, tmp_path):
    """After a fence and a tick, the records are read from the database.

    They are stored in chunks of 256, so the reads lie in, across and exactly on a chunk, and past
    the end.
    """
    with opened(tmp_path) as store:
        fill(store)
        tell(store, m.Fence(HEAD))
        store.run([Tick(0)])
        served, found = tell(
            store, m.Read(REQUEST, SEALED, start, count), m.Locate(REQUEST, SEALED)
        )

    assert store.state.copies[HEAD.id].span.records.backing.in_memory == []
    assert served.span.records == RECORDS[start : start + count]
    assert found == m.Stored(REQUEST, HEAD.id, 0)


def test_an_altered_record_marks_its_copy_as_damaged_until_it_is_healed(tmp_path):
    """One byte of a record changes on the disk, and the store does not answer the next read.

    The copy is still marked after a restart. A `Tail` with the right records repairs it for good.
    """
    read = m.Read(REQUEST, SEALED, 0, 1000)
    with opened(tmp_path) as store:
        fill(store)
        (served,) = tell(store, read)
    alter(tmp_path / "db", b"value 300;", b"value 301;")

    with opened(tmp_path) as store:
        assert tell(store, read) == []
    with opened(tmp_path) as store:
        assert (store.state.disk, store.state.copies[HEAD.id].status) == (DISK, m.Status.DAMAGED)
        tell(store, m.Tail(SEALED, served.span, "c1"))
    with opened(tmp_path) as store:
        assert tell(store, read) == [served]


def test_a_store_whose_log_has_lost_a_commit_starts_as_a_new_disk(tmp_path):
    """Copying the open folder imitates a kill, with the append still in SQLite's write-ahead log.

    SQLite silently drops the corrupted commit. The store must notice, and take the new disk id 8.
    """
    (tmp_path / "own").mkdir()
    with opened(tmp_path / "own") as store:
        fill(store)
        killed = shutil.copytree(tmp_path / "own", tmp_path / "killed")
    alter(killed / "db-wal", b"value 300;", b"value 301;")
    files = {file.name: file.read_bytes() for file in killed.iterdir()}

    with opened(killed) as store:
        store.run([Start(8)])

    assert (store.state.disk.id, len(store.state.copies)) == (8, 0)
    assert {name: (killed / f"damaged-1.{name}").read_bytes() for name in files} == files


def test_a_log_without_its_database_is_set_aside_each_time(tmp_path):
    for content in (b"first", b"second"):
        (tmp_path / "db").write_bytes(b"")
        (tmp_path / "db-wal").write_bytes(content)
        with opened(tmp_path) as store:
            fill(store)

    assert [it.read_bytes() for it in sorted(tmp_path.glob("*.db-wal"))] == [b"first", b"second"]


def test_a_tail_extends_a_copy_that_has_left_the_memory(tmp_path):
    longer = replace(HEAD, seal=Seal(601, 0, 0))
    with opened(tmp_path) as store:
        fill(store)
    with opened(tmp_path) as store:
        tell(store, m.Tail(longer, Span(600, RECORDS[:1], (REQUEST,)), "c1"))
    with opened(tmp_path) as store:
        (served,) = tell(store, m.Read(REQUEST, longer, 0, 1000))

    assert served.span.records == RECORDS + RECORDS[:1]


@pytest.mark.parametrize("auto_vacuum", [None, "NONE"], ids=["new", "released"])
def test_expired_records_give_their_space_back(auto_vacuum, tmp_path):
    """The records of another topic lie behind them in the file, and stay."""

    def size():
        return sum(file.stat().st_size for file in tmp_path.iterdir())

    large = replace(HEAD, id=SegmentId(RangeId("large", 0), 0))
    with opened(tmp_path) as store:
        store.run([Start(DISK.id)])
        tell(store, m.Append(REQUEST, large, (Record(None, b"x" * 2_000_000),)))
        fill(store)
    if auto_vacuum:
        with closing(sqlite3.connect(tmp_path / "db")) as connection:
            connection.executescript(f"PRAGMA auto_vacuum = {auto_vacuum}; VACUUM")

    with opened(tmp_path) as store:
        tell(store, m.Remove(large.id, None))
        assert 2_000_000 < size() < 2_200_000
        store.run([Tick(0)])
        assert size() < 100_000
    with opened(tmp_path) as store:
        assert store.state.copies[HEAD.id].span.records == RECORDS


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_vnode_with_a_damaged_or_deleted_database_never_starts(is_deleted, tmp_path):
    """The altered 256 is the topic's key space of 8 bits.

    A second start must fail like the first.
    """
    with opened(tmp_path, "vnode") as vnode:
        tell(vnode, m.Operate(REQUEST, CreateTopic("t", 8), 0))
    alter(tmp_path / "db", b":256", b":257")
    if is_deleted:
        (tmp_path / "db").unlink()

    for _ in range(2):
        with pytest.raises(CommandError, match="damaged"):
            opened(tmp_path, "vnode")


def test_a_folder_in_use_or_of_a_later_format_is_refused_and_kept(tmp_path):
    with opened(tmp_path) as store:
        fill(store)
        with pytest.raises(CommandError, match="another node uses"):
            opened(tmp_path)
    with closing(sqlite3.connect(tmp_path / "db")) as connection:
        connection.execute(f"PRAGMA user_version = {database.FORMAT + 1}")

    with pytest.raises(CommandError, match="upgrade"):
        opened(tmp_path)
    assert b"value 300;" in (tmp_path / "db").read_bytes()


@pytest.mark.parametrize("role", ["store", "vnode"])
def test_a_folder_that_the_release_wrote_is_opened_and_converted(role, tmp_path):
    """The release kept one file, `state`, with a checksum of four bytes and then JSON.

    The first start moves it into the database, and the second reads the same values from there.
    """
    folder = shutil.copytree(RELEASED / role, tmp_path / role)
    saved = json.loads((folder / "state").read_bytes()[4:])

    for _ in range(2):
        with opened(folder, role) as node:
            types = field_types(type(node.state))
            assert {
                it: BRIEF.of(types[it]).encode(getattr(node.state, it)) for it in saved
            } == saved
        assert not (folder / "state").exists()


@pytest.mark.slow
def test_a_node_imports_no_search_proof_or_invariant():
    program = """if True:
        import importlib, pkgutil, sys
        from malachi_model.extensions.target import runtime
        for module in pkgutil.iter_modules(runtime.__path__, f"{runtime.__name__}."):
            importlib.import_module(module.name)
        import malachi_model.checker.commands.main, malachi_model.checker.commands.conform.group
        import malachi_model.checker.commands.conform.serve
        import malachi_model.extensions.target.commands.serve
        from malachi_model import connect
        print(*sys.modules)"""
    banned = {"search", "prove", "invariants", "laws", "scopes", "defects", "z3", "llvmlite"}

    imported = subprocess.check_output([sys.executable, "-c", program], text=True).split()

    assert "malachi_model.extensions.target.runtime.node" in imported
    assert [name for name in imported if banned & {*name.split(".")}] == []
