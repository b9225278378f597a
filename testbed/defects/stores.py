"""The stores in the folder `STORES`: how each is started, and whether it is correct."""

import sys
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

from testbed.checkouts import ROOT

STORES = ROOT / "extensions/target/tests/data/storage"
STORE_JS = Path("checker/conform/adapters/store.js")


class Variant(NamedTuple):
    """A store, and whether it keeps its promises."""

    argv: tuple[str, ...]
    is_correct: bool
    package: str | None = None
    """The Python package of its engine, if that has to be installed."""

    @property
    def is_installed(self) -> bool:
        """Whether it can run here."""
        return self.package is None or find_spec(self.package) is not None


def with_log(bug: str, *, is_correct: bool = False) -> Variant:
    """Return the store with a write-ahead log and an I/O thread."""
    settings = (f"STORE_JS={ROOT / STORE_JS}", f"BUG={bug}")
    return Variant(("env", *settings, "node", str(STORES / "walstore.js")), is_correct)


def with_sqlite(journal_mode: str, synchronous: str) -> Variant:
    """Return the store on SQLite."""
    argv = (sys.executable, str(STORES / "sqlite_store.py"), journal_mode, synchronous)
    return Variant(argv, is_correct=synchronous != "OFF")


def with_engine(package: str | None, *arguments: str, is_correct: bool) -> Variant:
    """Return the store on a key-value engine."""
    program = (sys.executable, str(STORES / "engine_store.py"), *arguments)
    return Variant(("env", f"STORE_JS={ROOT / STORE_JS}", *program), is_correct, package)


BUGS = (
    *("ack-before-write", "no-fsync", "torn-tail-panics", "torn-tail-kept", "rot-truncates"),
    *("no-checksum", "length-unchecked", "fence-in-memory", "cut-not-synced"),
)
BUGS_OF_NUMBERED_LOGS = (
    "repair-not-synced",
    "repair-in-place",
    "deletions-in-order",
    "old-logs-unchecked",
)
VARIANTS = {
    "none": with_log("", is_correct=True),
    "group-commit": with_log("group-commit", is_correct=True),
    **{bug: with_log(bug) for bug in BUGS},
    "answers-before-it-writes": Variant(
        ("env", f"STORE_JS={ROOT / STORE_JS}", "node", str(STORES / "late_store.js")),
        is_correct=False,
    ),
    **{
        f"sqlite-{mode}-{synchronous}".lower(): with_sqlite(mode, synchronous)
        for mode in ("WAL", "DELETE")
        for synchronous in ("FULL", "OFF")
    },
    **{
        bug: Variant(("node", str(STORES / "numbered_logs.js"), bug), is_correct=False)
        for bug in BUGS_OF_NUMBERED_LOGS
    },
    "lmdb": with_engine("lmdb", "lmdb", is_correct=True),
    "lmdb-unsynced": with_engine("lmdb", "lmdb", "unsynced", is_correct=False),
    "rocksdb": with_engine("rocksdict", "rocksdb", is_correct=True),
    "rocksdb-unguarded": with_engine("rocksdict", "rocksdb", "unguarded", is_correct=False),
    "leveldb": with_engine("plyvel", "leveldb", is_correct=False),
    "unnamed-draft": with_engine(None, "unnamed-draft", is_correct=True),
    **{
        path.stem: Variant(("node", str(path)), is_correct=path.name.startswith("right-"))
        for path in sorted([*STORES.glob("blind/*.js"), *STORES.glob("recovery/*.js")])
        if not path.name.startswith("lib-")
    },
}
