"""sqlite_store.py JOURNAL_MODE SYNCHRONOUS: the reference's store, with its state in SQLite.

It follows the advice of spec/target/store.md: a checksum of all rows, and in WAL mode a second
file with the number of transactions.
"""

import json
import os
import sqlite3
import sys
import zlib

from whole_state import WholeState, serve


def digest(rows):
    return zlib.crc32(json.dumps(sorted(rows.items())).encode())


class SqliteStore(WholeState):
    def close(self):
        self.database.close()

    def read(self):
        folder = self.folder
        self.count_file = folder / "count"
        if sys.argv[2] != "OFF":  # SQLite does not sync the log that it recovers after a kill.
            for found in (*folder.iterdir(), folder):
                descriptor = os.open(found, os.O_RDONLY)
                os.fsync(descriptor)
                os.close(descriptor)
        try:
            self.rows = self._rows_in(folder)
        except (sqlite3.Error, ValueError, TypeError):
            self.database.close()
            for file in folder.iterdir():
                file.unlink()
            self.rows = self._rows_in(folder)
        if not self.rows:
            return None
        copies = [json.loads(it) for key, it in self.rows.items() if key.startswith("{")]
        return {key: json.loads(self.rows[key]) for key in ("disk", "expired")} | {"copies": copies}

    def _rows_in(self, folder):
        self.database = sqlite3.connect(folder / "db")
        self.database.execute(f"PRAGMA journal_mode={sys.argv[1]}")
        self.database.execute(f"PRAGMA synchronous={sys.argv[2]}")
        self.database.execute("CREATE TABLE IF NOT EXISTS state (key PRIMARY KEY, value)")
        rows = dict(self.database.execute("SELECT * FROM state"))
        stored = rows.pop("digest", digest({}))
        counted = self.count_file.read_bytes().strip(b"\0") if self.count_file.exists() else b""
        if stored != digest(rows) or (len(counted) == 9 and int(counted) > rows.get("count", 0)):
            raise ValueError("damaged")
        return rows

    def write(self, saved):
        rows = {json.dumps(pair[0]): json.dumps(pair) for pair in saved.pop("copies")}
        rows |= {key: json.dumps(value) for key, value in saved.items()}
        rows["count"] = self.rows.get("count", 0) + 1
        changed = [*(rows.items() - self.rows.items()), ("digest", digest(rows))]
        with self.database:
            self.database.executemany("REPLACE INTO state VALUES (?, ?)", sorted(changed))
            gone = [(key,) for key in self.rows if key not in rows]
            self.database.executemany("DELETE FROM state WHERE key = ?", gone)
        self.rows = rows
        if sys.argv[1] == "WAL":
            self.count_file.write_bytes(b"%09d" % rows["count"])


serve("store", SqliteStore)
