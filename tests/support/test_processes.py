"""Tasks in worker processes give the same results as in sequence, and leave no worker behind."""

import os
import signal
import threading
import time
from collections.abc import Iterator
from functools import partial

import psutil
import pytest

from malachi_model.checker.support.exits import Exit, error_line
from malachi_model.checker.support.pool import NewPython, Pool, WorkerError, make_calls
from malachi_model.checker.support.processes import REQUEST, WorkerDiedError, map_in_workers


@pytest.fixture
def _as_if_alone(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Hide the test runner's threads, because a process with threads does not fork workers."""
    monkeypatch.setattr(threading, "active_count", lambda: 1)
    yield
    REQUEST.is_made = False


def children() -> set[int]:
    """Return the ids of this process's children."""
    return {child.pid for child in psutil.Process().children()}


@pytest.mark.usefixtures("_as_if_alone")
@pytest.mark.parametrize("count", [0, 1, 2, 7])
def test_every_task_is_answered_once(count: int) -> None:
    tasks = range(100, 100 + count)

    answers = dict(map_in_workers(lambda task: task * task, tasks, workers=2))

    assert answers == {index: task * task for index, task in enumerate(tasks)}


@pytest.mark.usefixtures("_as_if_alone")
def test_two_workers_are_two_other_processes() -> None:
    pids = dict(map_in_workers(lambda _: os.getpid(), range(4), workers=2))

    assert len(set(pids.values())) == 2
    assert os.getpid() not in pids.values()


def test_a_process_with_threads_does_the_work_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(threading, "active_count", lambda: 3)

    pids = dict(map_in_workers(lambda _: os.getpid(), range(3), workers=2))

    assert set(pids.values()) == {os.getpid()}


@pytest.mark.usefixtures("_as_if_alone")
def test_what_a_worker_raises_is_raised_here_and_no_worker_stays() -> None:
    before = children()

    with pytest.raises(ZeroDivisionError):
        list(map_in_workers(lambda task: 1 // task, [2, 1, 0, 3], workers=2))

    assert children() == before


@pytest.mark.usefixtures("_as_if_alone")
def test_an_interrupt_ends_the_workers_and_keeps_what_came() -> None:
    before = children()
    answers = map_in_workers(lambda task: time.sleep(60 * task), [0, 1, 1, 1], workers=2)

    first = next(answers)
    REQUEST.is_made = True
    rest = list(answers)

    assert (first, rest) == ((0, None), [])
    assert children() == before


@pytest.mark.usefixtures("_as_if_alone")
def test_a_worker_that_is_killed_is_not_taken_for_one_that_is_done(golden) -> None:
    with golden.raises("check", WorkerDiedError) as raised:
        list(map_in_workers(lambda _: os.kill(os.getpid(), signal.SIGKILL), range(4), workers=2))

    assert error_line(raised.value)[1] is Exit.UNFINISHED


@pytest.mark.slow
def test_a_pool_reuses_a_worker_until_it_fails_and_then_replaces_it(capfd) -> None:
    before = children()
    prints, raises, dies = partial(print, "noise"), partial(divmod, 1, 0), partial(os._exit, 0)
    tasks = [os.getpid, prints, os.getpid, raises, dies, os.getpid]

    with Pool(partial(NewPython, make_calls), 1) as pool:
        first, _, second, raised, died, last = (answer for _, answer in pool.map(tasks))

    assert first == second != last
    assert str(raised).startswith("ZeroDivisionError: ")
    assert (type(raised), type(died), type(last)) == (WorkerError, WorkerError, int)
    assert capfd.readouterr() == ("", "noise\n")
    assert children() == before


@pytest.mark.slow
def test_a_pool_that_is_left_early_ends_its_busy_workers() -> None:
    before = children()

    with Pool(partial(NewPython, make_calls), 2) as pool:
        answers = pool.map([partial(time.sleep, 600), int])
        assert next(answers) == (1, 0)

    assert children() == before
