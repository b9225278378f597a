"""Makes a small search keep its visited states in files."""

import os

from malachi_model.checker.search.compiled import budget

BUDGET = 1 << 30


def fill_memory(monkeypatch, after_states):
    """Let the process seem to fill `BUDGET` once the search has so many states.

    Returns a function that counts the visited states whose rows and index are both in files.
    """
    latest = []
    make_room = budget.RamBudget.make_room_or_stop

    def note_partitions(self, partitions, rows):
        latest[:] = partitions
        return make_room(self, partitions, rows)

    def resident_bytes():
        return BUDGET if sum(partition.count for partition in latest) >= after_states else 0

    monkeypatch.setattr(budget.RamBudget, "make_room_or_stop", note_partitions)
    monkeypatch.setattr(budget, "resident_bytes", resident_bytes)
    return lambda: sum(partition.count for partition in latest if _is_in_files(partition))


def _is_in_files(partition):
    # The files have no names, so only their descriptors lead to them.
    rows, index = partition._log._file, partition._seen._file  # noqa: SLF001 - see above
    if rows is None or index is None:
        return False
    packed = partition.packed_bytes(0, partition.count)
    return os.pread(rows, len(packed), 0) == packed
