"""Mutants in a process of their own: planted, probed, and noticed by a test or an invariant.

A mutant is the reference with one small edit. Its verdict is "killed" if an assertion or the search
of a scope (a small cluster) fails, "raised" if it only crashes or hangs, and otherwise "survived".
Probes record which statements a test runs.
"""

import os
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import psutil
import pytest

from malachi_model.checker.model.scopes.scopes import fencecore_scope
from malachi_model.checker.scope_files.scope_levels import Size
from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.tools.commands.mutants import run_to_end
from malachi_model.extensions.tools.mutants import mutation_run as running
from malachi_model.extensions.tools.mutants.mutant_worker import (
    FailureRecorder,
    Overtime,
    cpu_time_limit,
    run_in_fork,
    scope_failure,
)
from malachi_model.extensions.tools.mutants.mutants import Mutant
from malachi_model.extensions.tools.mutants.mutation_run import (
    ROOT,
    Answer,
    Journal,
    MutationRun,
    Plan,
    Pool,
    scopes_for_mutants,
)
from malachi_model.extensions.tools.mutants.operators import modules_in
from malachi_model.extensions.tools.mutants.patches import CoverageProbes, mutated, probe_of
from malachi_model.reference import hashing, rolling, store, vnodes
from malachi_model.reference.target import values
from malachi_model.spec.vocabulary import Offset
from tests.support.harness.named_mutants import mutant_named

FENCES = "tests/reference/rolling/test_rolling_fences.py"


@pytest.fixture(scope="module")
def pool() -> Iterator[Pool]:
    """A pool with one worker process, which runs one file of tests."""
    with Pool(ROOT, [FENCES], 1) as served:
        yield served


def changed(name: str, old: str, new: str) -> Callable[[object], Answer]:
    """Plant a change of one module and answer what a few calls then say."""

    def answer(_: object) -> Answer:
        page = next(page for page in modules_in(ROOT / "reference") if page.name == name)
        assert old in page.source
        with mutated(name, compile(page.source.replace(old, new), str(page.path), "exec")):
            return {
                "end": store.Log(Offset(3)).end,
                "hash": hashing.phash2("a"),
                "bits": vnodes.single().ring_bits,
                "outside": rolling.raise_sequence.__module__,
            }

    return answer


UNCHANGED = {
    "end": 3,
    "hash": hashing.phash2("a"),
    "bits": 32,
    "outside": "malachi_model.reference.rolling",
}


@pytest.mark.long_except(every=3)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "old", "new", "moved"),
    [
        ("store", "return Offset(self.start + len", "return Offset(7 + len", {"end": 7}),
        ("hashing", "return _hash_alone(term) % size", "return 5", {"hash": 5}),
        ("vnodes", "RING_BITS = 32", "RING_BITS = 31", {"bits": 31}),
    ],
)
def test_a_planted_change_reaches_everybody_who_imported_it(
    name: str, old: str, new: str, moved: dict[str, int]
) -> None:
    """In a forked process, the edit changes just the value in `moved`.

    This process is unaffected.
    """
    answer = run_in_fork(changed(name, old, new), {})

    assert answer == UNCHANGED | moved
    assert store.Log(Offset(3)).end == 3


@pytest.mark.long
@pytest.mark.parametrize("patience", [2, 5])
def test_a_mutant_changes_only_the_default_that_it_is_about(patience: int) -> None:
    """Mutating `patience` must leave the default policy equal to a new `Policy()`."""
    page = next(each for each in modules_in(ROOT / "reference") if each.name == "target.values")
    source = page.source.replace("patience: int = 2", f"patience: int = {patience}")

    def defaults(_: object) -> Answer:
        with mutated(page.name, compile(source, str(page.path), "exec")):
            settings = values.Settings((values.Disk("b1", 0),), replicas=1)
            return {
                "patience": settings.patience,
                "same": settings.default_policy == values.Policy(),
            }

    assert run_in_fork(defaults, {}) == {"patience": patience, "same": True}


@pytest.mark.long
def test_probes_say_which_statements_ran() -> None:
    mutant = mutant_named("store:fence:operand_dropped:1")

    def reached(_: object) -> Answer:
        probing = CoverageProbes(modules_in(ROOT / "reference"))
        with probing.measuring():
            store.fence(store.Log(Offset(0)))
        return {"reached": [list(probe) for probe in probing.executed_statements()]}

    lines = run_in_fork(reached, {})["reached"]

    assert list(probe_of(mutant) or ()) in lines
    assert {module for module, _ in lines} == {"store"}


def tried(pool: Pool, mutant: Mutant, scopes: list[tuple[str, float]]) -> Answer:
    """Run the pool's tests and then these scopes on a mutant, and return the verdict."""
    request = {
        "name": mutant.name,
        "module": mutant.page.name,
        "source": mutant.source,
        "tests": [(name, 10.0) for name in pool.tests],
        "scopes": scopes,
    }
    ((_, answer),) = pool.run_requests([request])
    return answer


@pytest.mark.slow
def test_a_test_that_judges_kills_a_mutant(pool: Pool) -> None:
    answer = tried(pool, mutant_named("rolling:_is_open:comparison_changed:1"), [])

    assert (answer["verdict"], answer["how"]) == ("killed", "assertion")
    assert answer["by"].startswith(FENCES)


@pytest.mark.slow
def test_a_mutant_that_only_raises_is_not_killed(pool: Pool) -> None:
    mutant = mutant_named("rolling:_clear_fencing:guard_dropped:1")
    raising = replace(mutant, edit=replace(mutant.edit, text="raise KeyError"))

    answer = tried(pool, raising, [])

    assert (answer["verdict"], answer["how"]) == ("raised", "exception")


def endless_mutant_tried(pool: Pool, seconds: float) -> Answer:
    """Run the tests on a mutant that loops forever, with a time limit for each test."""
    mutant = mutant_named("rolling:_clear_fencing:guard_dropped:1")
    endless = replace(mutant, edit=replace(mutant.edit, text="while True: pass"))
    request: dict[str, Any] = {"name": "", "module": "rolling", "source": endless.source}
    request |= {"tests": [(name, seconds) for name in pool.tests], "scopes": []}

    ((_, answer),) = pool.run_requests([request])
    return answer


@pytest.mark.slow
def test_a_mutant_that_never_ends_is_not_killed(pool: Pool) -> None:
    answer = endless_mutant_tried(pool, 0.2)

    assert (answer["verdict"], answer["how"]) == ("raised", "time")


@pytest.mark.slow
def test_a_timeout_that_interrupts_pytest_itself_kills_no_mutant(pool: Pool) -> None:
    """The limit of 2 ms is so short that it can expire in pytest's own code, outside the test."""
    assert endless_mutant_tried(pool, 0.002)["verdict"] == "raised"


@pytest.mark.slow
def test_a_mutant_survives_if_no_test_is_run_against_it(pool: Pool) -> None:
    """The pool has only the tests of fences, which do not notice a wrong size of a record."""
    mutant = mutant_named("producing:encoded_size:sum_changed:1")

    assert tried(pool, mutant, [])["verdict"] == "survived"


@pytest.mark.slow
def test_an_invariant_kills_what_no_test_notices(pool: Pool) -> None:
    """The search of "settling" notices the mutant by an invariant ("law") or its state count."""
    mutant = mutant_named("producing:_reserve:sum_changed:2")

    answer = tried(pool, mutant, [("settling", 60.0)])

    assert (answer["verdict"], answer["how"]) in {("killed", "law"), ("killed", "size")}
    assert answer["by"].startswith("settling: ")


@pytest.mark.slow
def test_a_server_that_cannot_collect_says_so(tmp_path: Path) -> None:
    broken = tmp_path / "test_broken.py"
    broken.write_text("import nothing_of_this_name\n", "utf-8")

    with pytest.raises(CommandError, match="cannot be"), Pool(ROOT, [str(broken)], 1):
        pass


@pytest.mark.slow
def test_an_invalid_request_to_a_worker_raises_a_pool_error(pool: Pool, golden) -> None:
    with golden.raises("mutants", CommandError):
        list(pool.run_requests([{"probe": ["no such test"]}]))


def run_with_tests(monkeypatch, tmp_path, text):
    """Try one mutant of `rolling._is_open` with only the tests in a text."""
    tests = tmp_path / "test_own.py"
    tests.write_text(f"from malachi_model.reference import rolling\n{text}", "utf-8")
    monkeypatch.setattr(running, "relevant_test_files", lambda _: [FENCES, str(tests)])
    journal = Journal(None, "", resume=False)
    journal.append_line("refused", [])
    mutant = mutant_named("rolling:_is_open:comparison_changed:1")
    run = MutationRun(Plan(by="tests", workers=1), [mutant], journal, None)
    run.try_mutants()
    return run


@pytest.mark.long
def test_a_test_that_only_the_probes_disturb_is_left_out(monkeypatch, tmp_path):
    """Probes replace a function's code object, so this test fails under them without any mutant."""
    text = """
CODE = rolling._is_open.__code__
def test_same_code(): assert rolling._is_open.__code__ is CODE
"""
    run = run_with_tests(monkeypatch, tmp_path, text)

    (result,) = run.found.values()
    assert [name.rpartition("::")[2] for name in run.disturbed_tests()] == ["test_same_code"]
    assert result["by"].startswith(FENCES)


@pytest.mark.slow
def test_a_test_that_always_fails_stops_the_run(monkeypatch, tmp_path):
    with pytest.raises(CommandError, match="test_wrong fails without any mutant"):
        run_with_tests(monkeypatch, tmp_path, "def test_wrong(): assert not rolling")


@pytest.mark.long
def test_a_pool_that_closes_leaves_no_mutant_running() -> None:
    """The pool is closed once its worker has forked an endless mutant.

    Both processes have to end.
    """
    mutant = mutant_named("rolling:_clear_fencing:guard_dropped:1")
    endless = replace(mutant, edit=replace(mutant.edit, text="while True: pass"))
    with Pool(ROOT, [FENCES], 1) as served:
        tests = [(name, 3600.0) for name in served.tests]
        request = {"module": "rolling", "source": endless.source, "tests": tests, "scopes": []}
        (worker,) = served.workers
        server = worker.process
        worker.send(request)
        while not group_of(server.pid) - {server.pid}:
            time.sleep(0.01)

    deadline = time.monotonic() + 60
    while group_of(server.pid) and time.monotonic() < deadline:
        time.sleep(0.01)
    assert group_of(server.pid) == set()


def group_of(leader: int) -> set[int]:
    """The processes of a group that still run."""
    running_now = {each.pid: each for each in psutil.process_iter()}
    return {
        number
        for number, each in running_now.items()
        if is_in_group(number, leader) and each.status() != psutil.STATUS_ZOMBIE
    }


def is_in_group(number: int, leader: int) -> bool:
    """Whether a process is one of a group; not if it has ended."""
    try:
        return os.getpgid(number) == leader
    except ProcessLookupError:
        return False


def test_an_interrupt_ends_a_run_with_what_it_found() -> None:
    class Interrupted(MutationRun):
        def __init__(self) -> None:
            """Nothing is looked for."""

        def try_mutants(self) -> None:
            raise KeyboardInterrupt

    assert not run_to_end(Interrupted())


def test_a_forked_process_that_dies_gets_the_verdict_raised() -> None:
    answer = run_in_fork(lambda _: os._exit(1), {})

    assert (answer["verdict"], answer["how"]) == ("raised", "exception")


@pytest.mark.long
def test_a_run_tries_only_the_mutants_missing_from_its_journal(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    chosen = [mutant_named(f"rolling:_is_open:comparison_changed:{number}") for number in (1, 2)]
    monkeypatch.setattr(running, "relevant_test_files", lambda _: [FENCES])
    journal = Journal(tmp_path / "journal", "these", resume=False)
    journal.append_line("refused", [])
    journal.append_line(
        "tried", {"name": chosen[0].name, "verdict": "survived", "by": None, "how": None}
    )

    run = MutationRun(Plan(by="tests", workers=1), chosen, journal, None)
    run.try_mutants()

    # The first verdict is the journal's invention. A new trial would have killed that mutant.
    assert [run.found[mutant.name]["verdict"] for mutant in chosen] == ["survived", "killed"]
    again = MutationRun(Plan(), chosen, Journal(tmp_path / "journal", "these", resume=True), None)
    assert again.untried() == []


def raised(action: Callable[[], object]) -> pytest.ExceptionInfo[BaseException]:
    """What an action raises."""
    with pytest.raises(BaseException) as info:  # noqa: PT011 - whatever it is
        action()
    return info


def test_failed_assertions_are_distinguished_from_other_exceptions() -> None:
    failures = FailureRecorder(ROOT)

    def wrong() -> None:
        assert UNCHANGED == {}

    assert failures.classify(raised(wrong)) == "assertion"
    assert failures.classify(raised(lambda: pytest.fail("did not raise"))) == "assertion"
    assert failures.classify(raised(lambda: UNCHANGED["a"])) == "exception"
    # An `assert` in the checker's own code is an exception. Here the scope lacks a recorded size.
    assert (
        failures.classify(raised(lambda: scope_failure(fencecore_scope(1, 1, 1), 1.0)))
        == "exception"
    )


def test_an_endless_loop_is_stopped_by_the_timeout() -> None:
    def endless() -> None:
        with cpu_time_limit(0.05):
            while True:
                pass

    assert isinstance(raised(endless).value, Overtime)


@pytest.mark.long
def test_a_timeout_stays_a_timeout_whatever_a_test_or_a_plugin_makes_of_it(tmp_path):
    """Two tests of `HIDE_A_TIMEOUT` swallow the timeout, and in the third a plugin wraps it."""
    (tmp_path / "conftest.py").write_text(WRAPS_A_TIMEOUT, "utf-8")
    (tmp_path / "test_own.py").write_text(HIDE_A_TIMEOUT, "utf-8")
    mutant = mutant_named("rolling:_is_open:comparison_changed:1")
    request = {"name": "", "module": "rolling", "source": mutant.source, "scopes": []}

    with Pool(ROOT, [FENCES, str(tmp_path)], 1) as served:
        requests = [request | {"tests": [(name, 0.2)]} for name in served.tests[-3:]]
        answers = [answer for _, answer in served.run_requests(requests)]

    assert [(answer["verdict"], answer["how"]) for answer in answers] == [("raised", "time")] * 3


WRAPS_A_TIMEOUT = """
def pytest_runtest_makereport(item):
    try:
        while item.name == "test_in_a_plugin": pass
    except BaseException as error:
        raise RuntimeError from error
"""
HIDE_A_TIMEOUT = """
def spin():
    try:
        while True: pass
    except BaseException:
        return False

def test_passes_after_it(): spin()
def test_fails_after_it(): assert spin()
def test_in_a_plugin(): pass
"""


def test_a_changed_state_count_is_reported_as_a_failure_of_the_scope() -> None:
    # The smallest scope, with a recorded size that is wrong on purpose.
    scope = fencecore_scope(1, 1, 1, Size(1, 2, 3))

    notice = scope_failure(scope, 60.0)

    assert notice is not None
    assert (notice.by, notice.how) == ("fencecore-1-1-1: its size", "size")


def test_the_scopes_that_judge_are_those_of_the_quick_check_that_are_small() -> None:
    sizes = [scope.size.states for scope in scopes_for_mutants() if scope.size is not None]

    assert sizes == sorted(sizes)
    assert {"race", "machine-split"} <= {scope.name for scope in scopes_for_mutants()}
    assert "roll-raft" not in {scope.name for scope in scopes_for_mutants()}
