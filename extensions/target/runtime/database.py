"""A node's SQLite database, with the checksums and syncs that SQLite does not provide.

It has two tables. `state` holds keys and values, which are all read at the start and verified
against one sum of their checksums. `chunks` holds the pieces of long lists, such as the records of
a copy. A chunk has its own checksum, and is verified when it is read.

SQLite takes a damaged write-ahead log for a torn one, and silently drops the later transactions.
So the number of commits is copied to a second file, and a database with fewer is damaged.
"""

import os
import sqlite3
import weakref
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any

from malachi_model.checker.support.exits import CommandError

FORMAT = 1
DATABASE, LOG, COMMITS = "db", "db-wal", "commits"
SET_ASIDE = "damaged-"
"""Begins the names of the files that a store has given up."""
SCHEMA = f"""
    BEGIN;
    CREATE TABLE state (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID;
    CREATE TABLE chunks (list BLOB, stop INTEGER, data BLOB, PRIMARY KEY (list, stop));
    PRAGMA user_version = {FORMAT};
    COMMIT;
"""
SUMMARY = b"#summary"
"""The key of the row with the number of commits, and the sum of the other rows' checksums."""
CHECKSUM_BYTES = 4
LOG_BYTES = 8 * 2**20
"""The log is cut back to this size after a large transaction."""
SPARE_PAGES, PAGES_PER_SHRINK = 16, 2_048
"""Shrinking moves pages through the log. In small steps, it needs little time and space."""
DAMAGE_CODES = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR)
"""Other errors, such as a full disk, are no reason to give up any data."""


class DamageError(Exception):
    """A file does not hold what was written to it."""


@contextmanager
def recognising_damage() -> Iterator[None]:
    """Raise DamageError where SQLite meets a damaged file, whether in a read or in a write."""
    try:
        yield
    except UnicodeDecodeError:  # SQLite's complaint quotes a damaged schema.
        raise DamageError from None
    except sqlite3.Error as error:
        if error.sqlite_errorcode & 0xFF in DAMAGE_CODES:
            raise DamageError from None
        raise


def with_checksum(data: bytes, place: bytes = b"") -> bytes:
    """Return data behind a checksum, which also covers the place where the data belongs."""
    return zlib.crc32(data, zlib.crc32(place)).to_bytes(CHECKSUM_BYTES) + data


def verified(stored: object, place: bytes = b"") -> bytes:
    """Return the data behind a checksum. Raises DamageError."""
    if not isinstance(stored, bytes) or stored != with_checksum(stored[CHECKSUM_BYTES:], place):
        raise DamageError
    return stored[CHECKSUM_BYTES:]


def sync(*paths: Path) -> None:
    """Make the contents of some files or folders survive a power loss."""
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


class Database:
    """Writes take effect together, at the next `commit`. The first write creates the files."""

    def __init__(self, folder: Path, *, syncs: bool) -> None:
        self._folder, self._syncs = folder, syncs
        self._connection: sqlite3.Connection | None = None
        self._checksums: dict[bytes, int] = {}
        self._sum = self._commits = 0
        self._open_files = ExitStack()
        weakref.finalize(self, self._open_files.close)

    def load(self) -> dict[bytes, bytes]:
        """Return all keys with their values. Raises DamageError and CommandError."""
        # A killed process may have left writes that are not synced, and SQLite would trust them.
        if found := [path for path in self._folder.glob("*") if path.is_file()]:
            self._sync(*found, self._folder)
        sizes = {path.name: path.stat().st_size for path in found}
        if sizes.get(LOG) and not sizes.get(DATABASE):
            raise DamageError  # SQLite would delete this log.
        rows = {}
        if DATABASE in sizes:
            rows = dict(self._select("SELECT key, value FROM state"))
        if rows:
            self._commits, self._sum = map(int, verified(rows.pop(SUMMARY, None)).split())
        if not all(isinstance(part, bytes) for row in rows.items() for part in row):
            raise DamageError
        self._checksums = {key: zlib.crc32(key + b"=" + value) for key, value in rows.items()}
        if sum(self._checksums.values()) != self._sum or self._commits < self._noted_commits():
            raise DamageError
        return rows

    def put(self, key: bytes, value: bytes | None) -> None:
        """Set the value of a key, or with None delete the key."""
        self._sum -= self._checksums.pop(key, 0)
        if value is None:
            self._sql.execute("DELETE FROM state WHERE key = ?", (key,))
            return
        self._sql.execute("REPLACE INTO state VALUES (?, ?)", (key, value))
        self._checksums[key] = zlib.crc32(key + b"=" + value)
        self._sum += self._checksums[key]

    def add_chunk(self, key: bytes, stop: int, data: bytes) -> None:
        """Add the piece of a list that ends before the index `stop`."""
        stored = with_checksum(data, f"{key!r} {stop}".encode())
        self._sql.execute("REPLACE INTO chunks VALUES (?, ?, ?)", (key, stop, stored))

    def chunks(self, key: bytes, start: int) -> Iterator[tuple[int, bytes]]:
        """Yield a list's pieces from an index on, each with its `stop`. Raises DamageError."""
        query = "SELECT stop, data FROM chunks WHERE list = ? AND stop > ? ORDER BY stop"
        for stop, stored in self._select(query, key, start):
            yield stop, verified(stored, f"{key!r} {stop}".encode())

    def delete_chunks(self, key: bytes) -> None:
        """Delete all pieces of a list."""
        self._sql.execute("DELETE FROM chunks WHERE list = ?", (key,))

    def commit(self) -> None:
        """Make all writes since the last commit durable, with one sync."""
        if self._connection is None or not self._connection.in_transaction:
            return
        self._commits += 1
        summary = with_checksum(b"%d %d" % (self._commits, self._sum))
        self._sql.execute("REPLACE INTO state VALUES (?, ?)", (SUMMARY, summary))
        self._sql.commit()
        # This needs no sync, because a number that is too low or torn accuses nobody.
        os.pwrite(self._commits_file, with_checksum(b"%020d" % self._commits), 0)

    def shrink(self) -> None:
        """After a commit, give some of the space of deleted rows back to the file system."""
        if self._connection is None or (free := self._pragma("freelist_count")) <= SPARE_PAGES:
            return
        if self._pragma("auto_vacuum"):
            self._sql.executescript(f"PRAGMA incremental_vacuum({PAGES_PER_SHRINK})")
        elif 2 * free > self._pragma("page_count"):
            # A file that was created without this option gets it only by being rewritten.
            self._sql.executescript("PRAGMA auto_vacuum = INCREMENTAL; VACUUM")
        else:
            return
        self._pragma("wal_checkpoint(TRUNCATE)")

    def set_aside(self, *other_files: str) -> Path:
        """Rename the files, and go on empty. Return the pattern of their new names."""
        prefixes = (f"{SET_ASIDE}{number}." for number in count(1))
        prefix = next(it for it in prefixes if not any(self._folder.glob(f"{it}*")))
        # In another order, a crash could leave a database that has gone back in time unnoticed.
        for name in (*other_files, DATABASE, LOG, COMMITS):
            with suppress(FileNotFoundError):
                (self._folder / name).rename(self._folder / f"{prefix}{name}")
                self._sync(self._folder)
        # Before the renaming, this would delete the log, with all that follows the damage in it.
        self.close()
        self._checksums = {}
        self._sum = self._commits = 0
        return self._folder / f"{prefix}*"

    def close(self) -> None:
        """Move the log into the main file, and release it. Writes without a commit are lost."""
        self._open_files.close()
        self._connection = None

    @property
    def _sql(self) -> sqlite3.Connection:
        if self._connection is None:
            self._connection = self._connect()
        return self._connection

    def _connect(self) -> sqlite3.Connection:
        connection = sqlite3.connect(self._folder / DATABASE, timeout=0, check_same_thread=False)
        self._open_files.callback(connection.close)
        connection.text_factory = bytes  # A flipped bit can turn a blob into invalid text.
        connection.execute("PRAGMA locking_mode = EXCLUSIVE")
        connection.execute(f"PRAGMA synchronous = {'EXTRA' if self._syncs else 'OFF'}")
        # Some builds overwrite deleted rows, so that a deletion needs as much space as it frees.
        connection.execute("PRAGMA secure_delete = OFF")
        if connection.execute("PRAGMA page_count").fetchone() == (0,):
            connection.execute("PRAGMA auto_vacuum = INCREMENTAL")
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute(f"PRAGMA journal_size_limit = {LOG_BYTES}")
        (version,) = connection.execute("PRAGMA user_version").fetchone()
        if version == 0:
            connection.executescript(SCHEMA)
        elif version != FORMAT:
            said = f"{self._folder} has the format {version}, and this release reads {FORMAT}"
            raise CommandError(f"{said}: upgrade malachi-model")
        self._commits_file = os.open(self._folder / COMMITS, os.O_WRONLY | os.O_CREAT, 0o666)
        self._open_files.callback(os.close, self._commits_file)
        self._sync(self._folder)
        return connection

    def _pragma(self, name: str) -> int:
        return int(self._sql.execute(f"PRAGMA {name}").fetchone()[0])

    def _select(self, query: str, *values: object) -> Iterator[tuple[Any, Any]]:
        try:
            with recognising_damage():
                yield from self._sql.execute(query, values)
        except sqlite3.Error as error:
            if error.sqlite_errorcode & 0xFF == sqlite3.SQLITE_BUSY:
                raise CommandError(f"another node uses {self._folder}: stop it first") from None
            raise

    def _noted_commits(self) -> int:
        with suppress(FileNotFoundError, DamageError):
            return int(verified((self._folder / COMMITS).read_bytes()) or 0)
        return 0

    def _sync(self, *paths: Path) -> None:
        if self._syncs:
            sync(*paths)
