"""A search up to symmetry that is stopped, or killed, goes on as if it never was.

`fencecore(frontends, segments, batches)` has interchangeable frontends. The toy model `trio` has
interchangeable counters, and `painted` interchangeable colours.
"""

import random
import shutil
import signal
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Law, Model
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.errors import CheckpointError
from tests.search.test_search_symmetry import painted, trio
from tests.support.harness.sampling import sample_and_sweep

OPTIONS = Options(engine="compiled", plain_states=100, checkpoint_seconds=0.0, symmetry=True)


def kept(folder: Path, **changes: object) -> Options:
    """Return options that keep a checkpoint before every round."""
    return replace(OPTIONS, checkpoint=folder, resume=True, **changes)


def timeless(report: Report) -> Report:
    """The report with its duration set to zero, for comparisons."""
    return replace(report, seconds=0.0)


def both_three(a: int, c: int) -> bool:
    """Return whether two counters are not both at 3."""
    return (a, c) != (3, 3)


BROKEN = trio(laws=(Law("apart", "T-1", "Apart.", ("a", "c"), both_three),))


@pytest.mark.slow_except("broken")
@pytest.mark.parametrize(
    ("model", "stops", "plain_states"),
    [(fencecore(2, 1, 1), (200, 201, 900), 100), (BROKEN, (8, 9), 4)],
    ids=["fencecore", "broken"],
)
def test_a_search_up_to_symmetry_goes_on_after_stops(
    tmp_path: Path, model: Model, stops: tuple[int, ...], plain_states: int
) -> None:
    """Stop at each number of states in `stops`. The final report equals an uninterrupted one."""
    options = kept(tmp_path, plain_states=plain_states)
    whole = search(model, options=replace(OPTIONS, plain_states=plain_states))

    stopped = [search(model, max_states=most, options=options) for most in stops]
    last = search(model, options=options)

    assert [each.verdict for each in stopped] == ["unfinished"] * len(stops)
    assert timeless(last) == timeless(whole)


KILLED = """
import os, signal, sys
from dataclasses import replace
from pathlib import Path
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.explore import search
from tests.search.compiled.test_search_checkpoints_with_symmetry import kept, timeless

size, moment = map(int, sys.argv[2].split(",")), int(sys.argv[3])
sync = os.fsync

def sync_or_die(number):
    global moment
    moment -= 1
    if moment == 0:
        os.kill(os.getpid(), signal.SIGKILL)
    sync(number)

os.fsync = sync_or_die
print(timeless(search(fencecore(*size), options=kept(Path(sys.argv[1])))))
"""


def run_and_kill(folder: Path, size: str, moment: int) -> str | None:
    """Search in a process that dies at its nth `fsync`, or never if `moment` is 0.

    Return its report, or None if it was killed.
    """
    command = [sys.executable, "-c", KILLED, str(folder), size, str(moment)]
    run = subprocess.run(command, capture_output=True, text=True, check=False)
    assert run.returncode in {0, -signal.SIGKILL}, run.stderr
    return None if run.returncode else run.stdout


@pytest.mark.slow
def test_a_search_up_to_symmetry_that_is_killed_as_it_writes_goes_on(tmp_path: Path) -> None:
    whole = search(fencecore(2, 1, 1), options=OPTIONS)

    # A checkpoint calls `fsync` five times, so these moments hit different stages of writing one.
    said = [run_and_kill(tmp_path, "2,1,1", moment) for moment in (3, 9, 12, 1)]
    last = search(fencecore(2, 1, 1), options=kept(tmp_path))

    assert said == [None] * 4
    assert timeless(last) == timeless(whole)


@pytest.mark.slow
@sample_and_sweep("kills", 1, 5)
def test_kills_change_nothing_up_to_symmetry(kills, tmp_path: Path) -> None:
    """Kill a search at random moments, and resume it.

    If it finishes first, a new one starts in a new folder. Each finished search must equal an
    uninterrupted one.
    """
    draw = random.Random(22)
    whole = f"{timeless(search(fencecore(3, 1, 1), options=OPTIONS))}\n"
    killed = searches = 0

    while killed < kills:
        found = run_and_kill(tmp_path / str(searches), "3,1,1", draw.randint(1, 80))
        killed += found is None
        searches += found is not None
        assert found in {None, whole}

    assert run_and_kill(tmp_path / str(searches), "3,1,1", 0) == whole


@pytest.mark.parametrize("first", ["whole", "up to symmetry"])
def test_a_checkpoint_of_the_other_kind_of_search_is_refused(
    tmp_path: Path, first: str, golden
) -> None:
    # Each kind has its own folder, so copy the checkpoint to where the other kind looks.
    was_reduced = first == "up to symmetry"
    begun = kept(tmp_path, symmetry=was_reduced, plain_states=10)
    search(painted(6), max_states=60, options=begun)
    (made,) = tmp_path.iterdir()
    shutil.copytree(made, tmp_path / ("painted" if was_reduced else "painted-up-to-symmetry"))

    with golden.raises("check", CheckpointError):
        search(painted(6), options=replace(begun, symmetry=not was_reduced))
