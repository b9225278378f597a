"""The stores in `tests/data/storage`: how each is started, and whether it is correct."""

import sys
from pathlib import Path
from typing import NamedTuple

from testbed.checkouts import ROOT

STORES = ROOT / "tests/data/storage"
STORE_JS = Path("checker/conform/adapters/store.js")


class Variant(NamedTuple):
    """A store, and whether it keeps its promises."""

    argv: tuple[str, ...]
    is_correct: bool


def with_log(bug: str, *, is_correct: bool = False) -> Variant:
    """Return the store with a write-ahead log and an I/O thread."""
    settings = (f"STORE_JS={ROOT / STORE_JS}", f"BUG={bug}")
    return Variant(("env", *settings, "node", str(STORES / "walstore.js")), is_correct)


def with_sqlite(journal_mode: str, synchronous: str) -> Variant:
    """Return the store on SQLite."""
    argv = (sys.executable, str(STORES / "sqlite_store.py"), journal_mode, synchronous)
    return Variant(argv, is_correct=synchronous != "OFF")


BUGS = (
    *("ack-before-write", "no-fsync", "torn-tail-panics", "torn-tail-kept", "rot-truncates"),
    *("no-checksum", "length-unchecked", "fence-in-memory"),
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
        path.stem: Variant(("node", str(path)), is_correct=path.name.startswith("right-"))
        for path in sorted(STORES.glob("blind/*.js"))
        if not path.name.startswith("lib-")
    },
}
