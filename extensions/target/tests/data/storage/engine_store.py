"""engine_store.py ENGINE [unsynced] [unguarded]: the rules of store.js on a storage engine.

It follows the advice of spec/target: it syncs what it finds at its start, writes each step in one
transaction, keeps a checksum of all rows, and copies the number of transactions to a second file.
It exits if it finds damage. STORE_JS has the path of store.js.
"""

import json
import os
import shutil
import subprocess
import sys
import zlib
from pathlib import Path

SYNCS = "unsynced" not in sys.argv
COUNT_BYTES = 9
# This runs store.js on files in memory. After each answer, it prints the files that have changed.
RULES = r"""
let rows = {}, changed = {}, draft;
const base = require("path").basename, nothing = () => {};
const remove = (file) => { changed[base(file)] = null; };
const memory = {
  openSync: nothing, fsyncSync: nothing, closeSync: nothing, unlinkSync: remove, rmSync: remove,
  readdirSync: () => Object.keys(rows),
  readFileSync: (file) => rows[base(file)],
  writeFileSync: (_, text) => { draft = text; },
  renameSync: (_, file) => { changed[base(file)] = draft; },
};
eval(require("fs").readFileSync(process.env.STORE_JS, "utf8")
  .replace('require("node:fs")', "memory")
  .replace("store = new Store(", "rows = body.rows; $&")
  .replace("done })}\\n`);", "done })}\\n${JSON.stringify(changed)}\\n`); changed = {};"));
"""


def sync(*paths):
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY)
        os.fsync(descriptor)
        os.close(descriptor)


class Lmdb:
    def __init__(self, path):
        import lmdb

        self.database = lmdb.open(str(path), map_size=2**25, sync=SYNCS)
        self.close = self.database.close

    def rows(self):
        with self.database.begin() as transaction:
            return dict(transaction.cursor())

    def commit(self, changes):
        with self.database.begin(write=True) as transaction:
            fill(transaction, changes)


class RocksDb:
    def __init__(self, path):
        import rocksdict

        self.module = rocksdict
        options = rocksdict.Options(raw_mode=True)
        options.set_max_file_opening_threads(1)
        # The binding rewrites this file of its own in place, and needs nothing from it here.
        (path / "rocksdict-config.json").unlink(missing_ok=True)
        if "unguarded" not in sys.argv:
            guard_current(path)
        self.database = rocksdict.Rdict(str(path), options)
        self.close = self.database.close

    def rows(self):
        return dict(self.database.items())

    def commit(self, changes):
        batch = self.module.WriteBatch(raw_mode=True)
        fill(batch, changes)
        options = self.module.WriteOptions()
        options.sync = SYNCS
        self.database.write(batch, options)


def guard_current(path):
    """Keep a copy of CURRENT, and go back to it if a power loss has taken the new MANIFEST."""
    current, copy, draft = path / "CURRENT", path / "saved-current", path / "draft"
    if not current.exists():
        return
    is_usable = (path / current.read_text().strip()).is_file()
    source, target = (current, copy) if is_usable else (copy, current)
    draft.write_bytes(source.read_bytes())
    sync(draft)
    draft.rename(target)
    sync(path)


class LevelDb:
    def __init__(self, path):
        import plyvel

        self.database = plyvel.DB(str(path), create_if_missing=True)
        self.close = self.database.close
        sync(*path.iterdir(), path)

    def rows(self):
        return dict(self.database.iterator())

    def commit(self, changes):
        with self.database.write_batch(sync=SYNCS) as batch:
            fill(batch, changes)


class UnnamedDraft:
    """No engine, but one file that is replaced by a draft from O_TMPFILE."""

    def __init__(self, path):
        self.state = path / "state"
        self.folder = os.open(path, os.O_RDONLY)

    def rows(self):
        saved = json.loads(self.state.read_bytes()) if self.state.exists() else {}
        return {key.encode(): value.encode() for key, value in saved.items()}

    def commit(self, changes):
        rows = {key.decode(): it.decode() for key, it in (self.rows() | changes).items() if it}
        draft = os.open(self.state.parent, os.O_TMPFILE | os.O_WRONLY)
        os.write(draft, json.dumps(rows).encode())
        os.fsync(draft)
        named = self.state.with_name("draft")
        named.unlink(missing_ok=True)
        os.link(f"/proc/self/fd/{draft}", named.name, dst_dir_fd=self.folder)
        os.close(draft)
        named.rename(self.state)
        os.fsync(self.folder)

    def close(self):
        os.close(self.folder)


ENGINES = {"lmdb": Lmdb, "rocksdb": RocksDb, "leveldb": LevelDb, "unnamed-draft": UnnamedDraft}


def fill(batch, changes):
    for key, value in changes.items():
        if value is None:
            batch.delete(key)
        else:
            batch.put(key, value)


def digest(rows):
    sums = sorted((key, zlib.crc32(value)) for key, value in rows.items())
    return b"%d" % zlib.crc32(repr(sums).encode())


class Storage:
    def __init__(self, folder):
        engine, path = ENGINES[sys.argv[1]], folder / "db"
        if not path.exists():
            # An engine may refuse a database whose creation was interrupted.
            new = folder / "new"
            shutil.rmtree(new, ignore_errors=True)
            new.mkdir()
            engine(new).close()
            (new / "lock.mdb").unlink(missing_ok=True)
            sync(*new.iterdir(), new)
            new.rename(path)
        sync(*path.iterdir(), path, folder)
        self.engine = engine(path)
        self.rows = self.engine.rows()
        if self.rows.pop(b"digest", digest({})) != digest(self.rows):
            sys.exit("the rows are damaged")
        self.count_file = os.open(folder / "count", os.O_RDWR | os.O_CREAT)
        counted = os.read(self.count_file, COUNT_BYTES).strip(b"\0")
        if len(counted) == COUNT_BYTES and int(counted) > int(self.rows.get(b"count", 0)):
            sys.exit("the engine has dropped transactions")

    def commit(self, changes):
        count = b"%0*d" % (COUNT_BYTES, int(self.rows.get(b"count", 0)) + 1)
        changes[b"count"] = count
        self.rows = {key: it for key, it in (self.rows | changes).items() if it is not None}
        self.engine.commit(changes | {b"digest": digest(self.rows)})
        os.pwrite(self.count_file, count, 0)

    def close(self):
        self.engine.close()
        os.close(self.count_file)


def serve(rules):
    storage = None
    for line in sys.stdin.buffer:
        event = json.loads(line)
        if event["body"]["type"] == "Init":
            if storage is not None:
                storage.close()
            storage = Storage(Path(event["body"]["folder"]))
            event["body"]["rows"] = {key.decode(): it.decode() for key, it in storage.rows.items()}
        rules.stdin.write(json.dumps(event).encode() + b"\n")
        rules.stdin.flush()
        answer = rules.stdout.readline()
        if changed := json.loads(rules.stdout.readline()):
            storage.commit({key.encode(): it and it.encode() for key, it in changed.items()})
        sys.stdout.buffer.write(answer)
        sys.stdout.buffer.flush()


with subprocess.Popen(["node", "-e", RULES], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as node:
    serve(node)
