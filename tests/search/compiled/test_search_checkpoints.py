"""Long searches: checkpoints, kills, memory that runs short, disks that are full.

`SIZE` is the frontends, segments and batches of the benchmark model `fencecore`, and `FULL_COUNTS`
its states, transitions and depth. `counters(n)` has two counters that rise to n. A *row* is a
packed state, and machine code takes over after `plain_states` states.
"""

import errno
import json
import os
import random
import signal
import subprocess
import sys
import time
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.compiled import checkpoints as fingerprints
from malachi_model.checker.search.compiled.checkpoints import STATE, read_checkpoint, rules_hash
from malachi_model.checker.search.compiled.search import Compiled
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.errors import CheckpointError
from tests.support.harness.sampling import sample_and_sweep
from tests.support.searches.search_models import below, counters
from tests.support.searches.spilling import BUDGET, fill_memory

SIZE = (2, 3, 1)
FULL_COUNTS = (79_149, 411_228, 31)


def options(folder: Path | None, **changes: object) -> Options:
    """Return options that go over to machine code early and keep checkpoints often."""
    basis = Options(
        engine="compiled", plain_states=2_500, checkpoint=folder, checkpoint_seconds=0.0
    )
    return replace(basis, **changes)


def counts(report: Report) -> tuple[int, int, int]:
    """Return what a search counted."""
    return report.states, report.transitions, report.depth


@pytest.mark.slow
def test_a_search_that_was_stopped_goes_on_and_ends_as_if_it_never_was(tmp_path: Path) -> None:
    """Stop and resume a search four times, and compare it with an uninterrupted one."""
    whole = search(fencecore(*SIZE), options=options(None))

    stops = [
        search(fencecore(*SIZE), max_states=most, options=options(tmp_path, resume=True))
        for most in (5_000, 5_001, 20_000, 60_000)
    ]
    last = search(fencecore(*SIZE), options=options(tmp_path, resume=True))

    assert [each.verdict for each in stops] == ["unfinished"] * 4
    assert counts(last) == FULL_COUNTS == counts(whole)
    assert last.rule_calls == whole.rule_calls
    assert last.laws == whole.laws


@pytest.mark.slow
def test_a_trace_is_the_same_after_a_stop(tmp_path: Path) -> None:
    model = counters(80, laws=(below(60),))
    whole = search(model, options=options(None, plain_states=50))

    stopped = search(model, max_states=1_000, options=options(tmp_path, plain_states=50))
    last = search(model, options=options(tmp_path, plain_states=50, resume=True))

    assert stopped.verdict == "unfinished"
    assert last.trace == whole.trace
    assert last.trace is not None


RUN = """
import sys
from pathlib import Path
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.compiled.checkpoints import Keeper
from malachi_model.checker.search.explore import Options, search

def keep_and_tell(*given):
    keep(*given)
    print("kept", flush=True)

keep, Keeper.write_checkpoint = Keeper.write_checkpoint, keep_and_tell
options = Options(
    engine="compiled", plain_states=2_500, checkpoint=Path(sys.argv[1]), checkpoint_seconds=0.0,
    resume=True,
)
report = search(fencecore(2, 3, 1), options=options)
print(report.states, report.transitions, report.depth, report.verdict)
"""


@pytest.mark.slow
@sample_and_sweep("kills", 4, 20)
def test_kills_change_nothing(kills, tmp_path: Path) -> None:
    # The child prints "kept" at each checkpoint, and is killed soon after. The next child resumes
    # in the same folder, unless the search was over. Each finished search must have the right
    # counts.
    draw = random.Random(20)
    whole = " ".join(map(str, FULL_COUNTS)) + " holds\n"
    killed = 0
    searches = 0

    while killed < kills:
        command = [sys.executable, "-c", RUN, str(tmp_path / str(searches))]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as running:
            said = [running.stdout.readline() for _ in range(draw.randint(1, 4)) if running.stdout]
            time.sleep(draw.uniform(0.0, 0.05))
            is_over = said[-1] != "kept\n" or running.poll() is not None
            running.send_signal(signal.SIGKILL)
            rest = running.stdout.read() if running.stdout else ""
        killed += not is_over
        searches += is_over
        assert not is_over or whole in {*said, rest[-len(whole) :]}
    command = [sys.executable, "-c", RUN, str(tmp_path / str(searches))]
    last = subprocess.run(command, capture_output=True, text=True, check=True)

    assert last.stdout.endswith(whole)


def test_a_checkpoint_of_other_rules_is_refused_by_name(tmp_path: Path, golden) -> None:
    search(counters(80), max_states=1_000, options=options(tmp_path, plain_states=50))

    with golden.raises("check", CheckpointError):
        search(counters(81), options=options(tmp_path, plain_states=50, resume=True))


@pytest.mark.slow
def test_a_checkpoint_is_refused_if_the_rules_behave_differently_despite_an_equal_hash(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """All models get the same hash here, so only the rules' results can tell 12 from 80."""
    monkeypatch.setattr(fingerprints, "deep_hash", lambda *_, **__: "")
    search(counters(80), max_states=1_000, options=options(tmp_path, plain_states=50))

    with golden.raises("check", CheckpointError):
        search(counters(12), options=options(tmp_path, plain_states=50, resume=True))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["rows-0-0", "rows-0-1", "calls"])
def test_a_damaged_checkpoint_is_refused(tmp_path: Path, name: str, golden) -> None:
    """Flip one bit near the end of a file of states, or of recorded rule calls."""
    search(counters(80), max_states=1_000, options=options(tmp_path, plain_states=50))
    path = next(tmp_path.glob(f"*/{name}"))
    data = path.read_bytes()
    path.write_bytes(data[:-9] + bytes([data[-9] ^ 1]) + data[-8:])

    with golden.raises("check", CheckpointError):
        search(counters(80), options=options(tmp_path, plain_states=50, resume=True))


def test_a_checkpoint_of_another_version_or_no_checkpoint_at_all_is_refused(
    tmp_path: Path,
) -> None:
    for content, complaint in (
        ('{"version": 0}', "another version"),
        ("[]", "another version"),
        ("{", "cannot be read"),
    ):
        (tmp_path / STATE).write_text(content, "utf-8")

        with pytest.raises(CheckpointError, match=complaint):
            read_checkpoint(tmp_path, counters(), is_reduced=False)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["firsts", "ends", "counts", "transitions", "plain_states"])
def test_a_checkpoint_that_says_other_numbers_than_were_kept_is_refused(
    tmp_path: Path, name: str, golden
) -> None:
    """Add 1 to one field of the checkpoint's JSON file, and try to resume."""
    search(counters(80), max_states=1_000, options=options(tmp_path, plain_states=50))
    path = tmp_path / "counters" / STATE
    given = json.loads(path.read_text("utf-8"))
    other = [each + 1 for each in given[name]] if isinstance(given[name], list) else given[name] + 1
    path.write_text(json.dumps({**given, name: other}), "utf-8")

    with golden.raises("check", CheckpointError):
        search(counters(80), options=options(tmp_path, plain_states=50, resume=True))


@pytest.mark.slow
def test_where_there_is_no_checkpoint_the_search_begins_anew_and_says_so(
    tmp_path: Path, golden
) -> None:
    said: list[str] = []

    report = search(counters(80), options=options(tmp_path, resume=True, warn=said.append))

    assert report.verdict == "holds"
    golden("check", said)


@pytest.mark.slow
def test_a_search_stops_if_even_the_disk_cannot_meet_its_budget(tmp_path: Path) -> None:
    stopped = search(fencecore(*SIZE), options=options(None, memory=1, spill=tmp_path))

    assert (stopped.verdict, stopped.stopped_by) == ("unfinished", "memory")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fitting", "on_disk"),
    [(0, FULL_COUNTS[0]), (40_000, FULL_COUNTS[0]), (100_000, 0)],
    ids=["none fit", "half fit", "all fit"],
)
def test_rows_go_to_the_disk_exactly_if_they_do_not_fit_into_memory(
    fitting: int, on_disk: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    states_in_files = fill_memory(monkeypatch, after_states=fitting)

    report = search(fencecore(*SIZE), options=options(None, memory=BUDGET, spill=tmp_path))

    assert counts(report) == FULL_COUNTS
    assert states_in_files() == on_disk
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
@pytest.mark.linux("posix_fallocate")
def test_a_full_disk_is_a_clean_stop_from_which_the_search_goes_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """Memory seems full, so the rows go to files, and the disk fills after 12 allocations.

    A second search without the memory limit resumes and finishes.
    """
    allowed_allocations = iter(range(12))
    real_fallocate = os.posix_fallocate

    def fallocate(file: int, start: int, size: int) -> None:
        if next(allowed_allocations, None) is None:
            raise OSError(errno.ENOSPC, "No space left on device")
        real_fallocate(file, start, size)

    monkeypatch.setattr(
        "malachi_model.checker.search.compiled.budget.resident_bytes", lambda: 1 << 30
    )
    monkeypatch.setattr(os, "posix_fallocate", fallocate)
    said: list[str] = []
    tight = options(tmp_path, memory=1 << 30, spill=tmp_path, warn=said.append)

    stopped = search(fencecore(*SIZE), options=tight)
    last = search(fencecore(*SIZE), options=options(tmp_path, resume=True))

    assert (stopped.verdict, stopped.stopped_by) == ("unfinished", "disk")
    (line,) = said
    golden("check", line, tmp_path)
    assert counts(last) == FULL_COUNTS


@pytest.mark.linux("posix_fallocate")
def test_a_disk_that_is_full_from_the_start_is_a_clean_stop_as_well(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """Memory seems full, so the rows must go to files, but the first allocation fails."""

    def fallocate(_file: int, _start: int, _size: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(
        "malachi_model.checker.search.compiled.budget.resident_bytes", lambda: 1 << 30
    )
    monkeypatch.setattr(os, "posix_fallocate", fallocate)
    said: list[str] = []
    tight = options(tmp_path, memory=1 << 30, spill=tmp_path, warn=said.append)

    stopped = search(fencecore(*SIZE), options=tight)

    assert (stopped.verdict, stopped.stopped_by) == ("unfinished", "disk")
    (line,) = said
    golden("check", line, tmp_path)


@pytest.mark.slow
def test_an_interrupted_search_keeps_what_it_found(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Ctrl-C arrives in the sixth round, before any periodic checkpoint.

    A search that began again would end with the same counts, so the rounds are watched too.
    """
    finish_round = Compiled._finish_round  # noqa: SLF001 - where an interrupt hurts most
    states_by_round: list[int] = []

    def finish_unless_sixth(self: Compiled) -> None:
        states_by_round.append(self.states)
        if len(states_by_round) == 6:
            raise KeyboardInterrupt
        finish_round(self)

    monkeypatch.setattr(Compiled, "_finish_round", finish_unless_sixth)
    with pytest.raises(KeyboardInterrupt):
        search(fencecore(*SIZE), options=options(tmp_path, checkpoint_seconds=1e9))

    last = search(fencecore(*SIZE), options=options(tmp_path, resume=True))

    first, *_, interrupted, resumed = states_by_round[:7]
    assert first < interrupted <= resumed
    assert counts(last) == FULL_COUNTS


def add(step: int, value: int) -> int:
    """Return a sum."""
    return value + step


def test_a_hash_of_rules_tells_constants_closures_and_arguments_apart() -> None:
    def model(limit: int, holds: object) -> Model:
        return counters(3, laws=(replace(below(limit), holds=holds),))

    hashes = [
        rules_hash(each)
        for each in (
            counters(3),
            counters(4),
            model(1, partial(add, 1)),
            model(1, partial(add, 2)),
            model(1, lambda right: right < 1),
            model(1, lambda right: right < 2),
        )
    ]

    assert len(set(hashes)) == len(hashes)
    assert rules_hash(counters(3)) == hashes[0]
