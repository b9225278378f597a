"""What a search holds in memory: rows go to files in time, and come back only in portions.

A *row* is a packed state. `Partition(words)` is one half of the visited set, for rows of so many
words. `make_room_or_stop(partitions, more_rows)` returns why the search must stop, or None.
"""

import errno
import os
import random
import re
from collections.abc import Sequence
from pathlib import Path

import pytest

from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.search.breadth_first import search as plain_search
from malachi_model.checker.search.compiled import budget as budgets
from malachi_model.checker.search.compiled.budget import (
    RamBudget,
    is_in_memory,
    memory_allowed,
    memory_budget,
    spill_folder,
)
from malachi_model.checker.search.compiled.layout import PRESENT
from malachi_model.checker.search.compiled.machinecode import load_kernels
from malachi_model.checker.search.compiled.memory import Block
from malachi_model.checker.search.compiled.partitions import Partition
from malachi_model.checker.search.explore import Options, search


def rows_of(owner: Partition) -> set[tuple[int, ...]]:
    """The packed states that a partition of the visited set holds."""
    return {tuple(owner.state_at(place)) for place in range(owner.count)}


def taken_in(owner: Partition, size: int | None) -> Partition:
    """Add 10,000 random states with duplicates to a partition, in passes limited to `size`."""
    draw = random.Random(3)
    for _ in range(4):
        words = [
            word
            for _ in range(2_500)
            for word in (PRESENT | draw.randrange(200), draw.randrange(300))
        ]
        given = Block(len(words))
        given.put(0, words)
        if size is not None:
            owner.limit_pass_size(size)
        owner.add_states(load_kernels(2), (given.address, len(words) // 2))
    return owner


def test_inserting_rows_in_chunks_on_disk_equals_inserting_them_at_once(tmp_path: Path) -> None:
    spilled = Partition(2)
    spilled.spill(tmp_path, "rows")

    whole, portions = taken_in(Partition(2), None), taken_in(spilled, 1 << 12)

    assert whole.count == portions.count > 8_000
    assert rows_of(whole) == rows_of(portions)


def test_rows_go_to_files_before_the_next_growth_would_pass_the_budget(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # `resident` fakes the memory in use: 80 of 100 MB, then 94, and 60 once the rows are in files.
    budget, resident = (
        RamBudget(100 << 20, tmp_path),
        iter([80 << 20, 94 << 20, 60 << 20, 60 << 20]),
    )
    monkeypatch.setattr(budgets, "resident_bytes", lambda: next(resident))

    owners = [Partition(1), Partition(1)]
    first = budget.make_room_or_stop(owners, 0), budget.is_spilled
    second = budget.make_room_or_stop(owners, 0), budget.is_spilled

    assert (first, second) == ((None, False), (None, True))


def test_a_search_stops_if_spilling_rows_cannot_meet_the_memory_budget(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """The process seems to use 150 of 100 MB, even with its rows in files."""
    budget = RamBudget(100 << 20, tmp_path)
    monkeypatch.setattr(budgets, "resident_bytes", lambda: 150 << 20)

    stop = budget.make_room_or_stop([Partition(1), Partition(1)], 0)

    assert stop is not None
    assert stop.reason == "memory"
    golden("check", stop.sentence, "150", "100")


@pytest.mark.long
def test_a_search_that_changes_its_layout_on_disk_stays_there(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Wider rows need new partitions. More than one spill shows that those went to files too.
    spilled: list[int] = []
    spill = RamBudget.spill

    def noted(self: RamBudget, owners: Sequence[Partition]) -> None:
        spilled.append(len(owners))
        spill(self, owners)

    monkeypatch.setattr(budgets, "resident_bytes", lambda: 1 << 30)
    monkeypatch.setattr(RamBudget, "spill", noted)
    scope = scope_named("roll:batches=1+1,faults=0,segments=2")
    assert scope is not None
    options = Options(engine="compiled", plain_states=20, memory=1 << 30, spill=tmp_path)

    report = search(scope.build(), options=options)

    assert len(spilled) > 1
    assert report.states == plain_search(scope.build()).states
    assert list(tmp_path.iterdir()) == []


@pytest.mark.linux("posix_fallocate")
def test_new_rows_stay_in_memory_where_the_disk_has_no_room_for_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The budget of one byte asks for files, but the disk is full. The partitions still work."""

    def full(_file: int, _start: int, _size: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    budget = RamBudget(1, tmp_path)
    monkeypatch.setattr(os, "posix_fallocate", full)

    owners = budget.new_partitions(2, 10_000)

    assert not budget.is_spilled
    assert taken_in(owners[0], None).count > 8_000


def test_a_block_keeps_its_contents_when_it_grows(tmp_path: Path) -> None:
    """Grow a block three times, in memory and in a file, and mark its last word each time."""
    log, on_disk = Block(10), Block(10, tmp_path / "log")
    for block in (log, on_disk):
        block.put(0, range(10))

        for words in (11, 5_000, 4_000_000):
            block.ensure_size(words)
            block.view[words - 1] = words

        assert list(block.view[:10]) == list(range(10))
        assert (block.view[10], block.view[4_999], block.view[3_999_999]) == (11, 5_000, 4_000_000)
        assert block.view[5_000] == 0


def test_without_a_budget_a_search_ends_before_the_system_would_end_it(
    monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """The default budget comes from the machine's memory.

    Just below it, 10 more rows fit, but a million do not. Just above it, even 10 do not.
    """
    budget, owners = memory_budget(None, None), [Partition(1), Partition(1)]
    resident = [budget.most - owners[0].index_bytes, budget.most + 1]
    monkeypatch.setattr(budgets, "resident_bytes", lambda: resident[0])

    assert budget.make_room_or_stop(owners, 10) is None
    stops = [budget.make_room_or_stop(owners, 1 << 20)]
    del resident[0]
    stops.append(budget.make_room_or_stop(owners, 10))

    for stop in stops:
        assert stop is not None
        assert stop.reason == "memory"
        golden("check", re.sub(r"\d[\d,]*", "N", stop.sentence), "--memory")


@pytest.mark.parametrize(
    ("group", "file"),
    [
        ("0::/user/mine", "sys/fs/cgroup/user/mine/memory.max"),
        ("0::/user/mine", "sys/fs/cgroup/user/memory.max"),
        ("0::/", "sys/fs/cgroup/memory.max"),
        ("4:memory:/docker/1", "sys/fs/cgroup/memory/memory.limit_in_bytes"),
        ("5:cpu,memory:/docker/1", "sys/fs/cgroup/memory/docker/1/memory.limit_in_bytes"),
    ],
)
def test_the_limit_of_a_container_is_the_memory_that_there_is(
    group: str, file: str, tmp_path: Path
) -> None:
    """Fake the files of cgroups v2 and v1. A search may use 15/16 of the limit: 60 of 64 MB."""
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/self/cgroup").write_text(f"1:name=systemd:/\n{group}\n")
    without = memory_allowed(tmp_path)
    limit = tmp_path / file
    limit.parent.mkdir(parents=True)

    limit.write_text("max\n")
    assert memory_allowed(tmp_path) == without
    limit.write_text(f"{64 << 20}\n")
    assert memory_allowed(tmp_path) == 60 << 20


def test_rows_that_do_not_fit_go_to_no_folder_in_memory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """The temporary folder is a RAM disk, so the search prefers `LASTING`, normally /var/tmp.

    It uses the RAM disk, with a warning, if `LASTING` is missing or the user asks for it.
    """
    in_memory, lasting, warned = tmp_path / "memory", tmp_path / "lasting", list[str]()
    in_memory.mkdir()
    monkeypatch.setattr(budgets, "gettempdir", lambda: str(in_memory))
    monkeypatch.setattr(budgets, "LASTING", lasting)
    monkeypatch.setattr(budgets, "is_in_memory", lambda folder: folder == in_memory)

    assert spill_folder(None, warned.append) == in_memory
    assert spill_folder(in_memory, warned.append) == in_memory
    lasting.mkdir()
    assert spill_folder(None, warned.append) == lasting
    assert spill_folder(tmp_path, warned.append) == tmp_path

    assert len(warned) == 2
    golden("check", warned, in_memory)
    assert all("--spill" in line for line in warned)


def test_a_folder_is_in_memory_where_the_system_mounts_it_so(tmp_path: Path) -> None:
    """Fake /proc/self/mountinfo, with each type of file system for the folder's device."""
    mounts, device = tmp_path / "mounts", tmp_path.stat().st_dev
    line = f"30 1 {os.major(device)}:{os.minor(device)} / /tmp rw shared:5 - %s none rw\n"

    for kind, expected in (("tmpfs", True), ("ramfs", True), ("ext4", False)):
        mounts.write_text("29 1 0:1 / / rw - tmpfs none rw\n" + line % kind)
        assert is_in_memory(tmp_path, mounts) is expected
    assert not is_in_memory(tmp_path, tmp_path / "none")
