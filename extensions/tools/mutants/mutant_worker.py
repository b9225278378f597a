"""The worker process of mutation testing: it collects all tests, and forks for each mutant.

Forks cannot affect each other.
"""

import json
import os
import signal
import sys
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass
from functools import partial
from itertools import chain, zip_longest
from pathlib import Path
from types import FrameType
from typing import Any, Literal

import pytest
from _pytest import runner
from _pytest.runner import runtestprotocol

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.scope_files.scope_levels import Size
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.support.checkouts import FOLDERS, folders_named
from malachi_model.checker.support.pool import Serve
from malachi_model.checker.support.processes import Fork
from malachi_model.extensions.tools.mutants.operators import modules_in
from malachi_model.extensions.tools.mutants.patches import CoverageProbes, mutated

How = Literal["assertion", "law", "size", "goal", "exception", "time"]
"""How a mutant was caught: by a wrong result, or only by an exception or a timeout."""
JUDGEMENTS = {"assertion", "law", "size", "goal"}
PATIENCE = 2
"""Testing a mutant stops after this many tests have timed out with it."""


@dataclass(frozen=True, slots=True)
class Catch:
    """The test or scope that caught a mutant, and the way in which it failed."""

    by: str
    """The name of the test, or the name of the scope followed by what failed in it."""
    how: How


class Overtime(BaseException):
    """Raised when a test exceeds its time limit with a mutant.

    `except Exception` does not catch it.
    """


class FailureRecorder:
    """A pytest plugin that records how each test in this process failed."""

    def __init__(self, root: Path) -> None:
        # A timeout can interrupt pytest in the middle of a setup or a teardown. One of pytest's own
        # assertions then fails in the next test, and that says nothing about the mutant either.
        of_pytest = Path(runner.__file__).parent
        # An `assert` that fails in these folders is an exception, not a test that kills the mutant.
        self.base = (*(str(root / name) for name in FOLDERS), str(of_pytest))
        self.tests = tuple(map(str, folders_named("tests", root)))
        self.raised: list[How] = []

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Record how a test failed in its setup, its call or its teardown."""
        report = yield
        if report.failed:
            self.raised.append(self.classify(call.excinfo))
        return report

    def classify(self, raised: pytest.ExceptionInfo[BaseException] | None) -> How:
        """Return how a test failed: by its own `assertion`, or by an `exception`."""
        if raised is None or isinstance(raised.value, pytest.fail.Exception):
            return "assertion"
        place = str(raised.traceback[-1].path)
        is_in_test = place.startswith(self.tests) or not place.startswith(self.base)
        is_judged = isinstance(raised.value, AssertionError) and is_in_test
        return "assertion" if is_judged else "exception"


def run_tests(
    tests: Sequence[tuple[pytest.Item, float]], failures: FailureRecorder
) -> Iterator[Catch]:
    """Run each test within its CPU limit, and yield failures; stop after `PATIENCE` timeouts."""
    late = 0
    later = [item for item, _ in tests[1:]]
    for (item, limit), following in zip_longest(tests, later):
        failures.raised.clear()
        try:
            with cpu_time_limit(limit):
                runtestprotocol(item, log=False, nextitem=following)
        except Overtime:
            # The timeout may have caused the test's other failures, so they do not count.
            failures.raised = ["time"]
        if failures.raised:
            how = min(failures.raised, key=lambda each: each not in JUDGEMENTS)
            yield Catch(item.nodeid, how)
            late += how == "time"
        if late == PATIENCE:
            return


def scope_failure(scope: Scope, limit: float) -> Catch | None:
    """Search a scope within `limit` CPU seconds, and return how it failed, or None if it passed."""
    assert scope.size is not None, "a scope that judges mutants has a size"
    most = scope.size.states
    options = Options(workers=1, expected_states=most)
    try:
        with cpu_time_limit(limit):
            report = search(scope.build(), max_states=most, options=options)
    except Overtime:
        return Catch(f"{scope.name}: it takes too long", "time")
    except Exception as error:  # noqa: BLE001 - whatever a mutant raises in a rule
        return Catch(f"{scope.name}: {type(error).__name__}", "exception")
    if report.trace is not None:
        return Catch(f"{scope.name}: {report.trace.law.name}", "law")
    found = Size(report.states, report.transitions, report.depth)
    if report.stopped_by is not None or found != scope.size:
        return Catch(f"{scope.name}: its size", "size")
    if report.verdict != "holds":
        return Catch(f"{scope.name}: its goals and rules", "goal")
    return None


@contextmanager
def cpu_time_limit(seconds: float) -> Iterator[None]:
    """Raise Overtime inside the `with` block if it uses more than `seconds` of CPU time.

    The block then ends with Overtime, even if its code catches the exception or wraps it in another
    one, as pytest and its plugins do.
    """
    has_expired = False

    def raise_overtime(_number: int, _frame: FrameType | None) -> None:
        nonlocal has_expired
        has_expired = True
        raise Overtime

    signal.signal(signal.SIGPROF, raise_overtime)
    try:
        # The timer repeats each second, in case the block catches the exception and goes on.
        signal.setitimer(signal.ITIMER_PROF, seconds, 1.0)
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        if has_expired:
            raise Overtime


Request = Mapping[str, Any]
Answer = dict[str, Any]


class MutantServer:
    """A pytest plugin that replaces the test loop with a loop that answers requests."""

    def __init__(self, root: Path, serve: Serve) -> None:
        self.root = root
        self.serve = serve
        self.failures = FailureRecorder(root)
        self.items: dict[str, pytest.Item] = {}

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        """Register the plugin that records failures, and turn off Hypothesis's shrinking.

        Nobody reads the shrunk examples here.
        """
        from hypothesis import Phase, settings  # noqa: PLC0415 - pytest wants to import it first

        session.config.pluginmanager.register(self.failures)
        steady = settings.get_profile("steady")
        phases = [Phase.explicit, Phase.generate]
        settings.register_profile(
            "mutants", parent=steady, phases=phases, report_multiple_bugs=False
        )
        settings.load_profile("mutants")

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        """Answer each request until the input ends."""
        self.items = {item.nodeid: item for item in session.items}
        self.serve(lambda request: (request, self.answer(session, request)))
        return True

    def answer(self, session: pytest.Session, request: Request) -> Answer:
        """Report the collected tests, or carry out another request in a fork."""
        if "collect" in request:
            return {"tests": list(self.items), "failed": session.testsfailed}
        if "source" in request:
            return run_in_fork(self.try_mutant, request)
        if "search" in request:
            return run_in_fork(partial(self.measure, _scope_fails), [request["search"]])
        answer = run_in_fork(partial(self.measure, self.test_fails), request["probe"])
        # The probes change the code of the reference. That can disturb a test which looks at the
        # code itself, for example at the lines that have run. Such a test passes without them.
        for test in answer.get("probed", ()):
            if test["failed"]:
                plain = run_in_fork(lambda name: {"ok": not self.test_fails(name)}, test["name"])
                test["is_disturbed"] = plain.get("ok", False)
        return answer

    def test_fails(self, name: str) -> bool:
        """Run one test, and return whether it has failed."""
        self.failures.raised.clear()
        runtestprotocol(self.items[name], log=False, nextitem=None)
        return bool(self.failures.raised)

    def measure(self, fails: Callable[[str], bool], names: Sequence[str]) -> Answer:
        """Run some tests or scopes; return each one's time, whether it failed, and its coverage."""
        probing = CoverageProbes(modules_in(self.root / "reference"))
        found: list[Answer] = []
        for name in names:
            with probing.measuring():
                begun = time.process_time()
                failed = fails(name)
                seconds = time.process_time() - begun
            reached = probing.executed_statements()
            found.append({"name": name, "seconds": seconds, "failed": failed, "reached": reached})
        return {"probed": found}

    def try_mutant(self, request: Request) -> Answer:
        """Install a mutant, run the requested tests and scopes, and return its verdict."""
        page = next(p for p in modules_in(self.root / "reference") if p.name == request["module"])
        with ExitStack() as undo:
            try:
                code = compile(request["source"], str(page.path), "exec")
                undo.enter_context(mutated(page.name, code))
            except Exception as error:  # noqa: BLE001 - whatever the changed module raises
                why = f"{type(error).__name__}: {error}"
                return {"verdict": "unimportable", "by": why, "how": None}
            tests = [(self.items[name], limit) for name, limit in request["tests"]]
            scopes = (scope_failure(_scope_named(name), limit) for name, limit in request["scopes"])
            return verdict_of(chain(run_tests(tests, self.failures), filter(None, scopes)))


def verdict_of(catches: Iterable[Catch]) -> Answer:
    """Return a mutant's verdict, and the first failure that justifies it.

    It is `killed` by a wrong result, and `raised` if there are only exceptions and timeouts.
    """
    first: Catch | None = None
    for catch in catches:
        if catch.how in JUDGEMENTS:
            return {"verdict": "killed", **asdict(catch)}
        first = first or catch
    if first is None:
        return {"verdict": "survived", "by": None, "how": None}
    return {"verdict": "raised", **asdict(first)}


def run_in_fork(action: Callable[[Any], Answer], request: object) -> Answer:
    """Run `action(request)` in a fork. Return its answer, or the verdict `raised` if it dies."""
    child = Fork(partial(_answer_or_error, action), [request], [0])
    text = child.receive()
    child.stop()
    if child.has_failed:
        return verdict_of([Catch("the end of the process", "exception")])
    return dict(json.loads(text))


def _answer_or_error(action: Callable[[Any], Answer], request: object) -> str:
    """Return `action(request)` as JSON for the journal, or an `error` field if it raises."""
    try:
        return json.dumps(action(request))
    except Exception as error:  # noqa: BLE001 - whatever it is, somebody has to hear of it
        return json.dumps({"error": f"{type(error).__name__}: {error}"})


def _scope_fails(name: str) -> bool:
    return scope_failure(_scope_named(name), 3600.0) is not None


def _scope_named(name: str) -> Scope:
    scope = scope_named(name)
    assert scope is not None, f"{name} names a scope"
    return scope


def main(root: Path, files: Sequence[str], serve: Serve) -> None:
    """Collect the tests in some files of a checkout, and answer requests to run them."""
    os.chdir(root)
    sys.path.insert(0, str(root))
    quiet = ["-p", "no:cacheprovider", "-p", "no:xdist", "--tb=native"]
    without_sweeps = ["-m", "not long"]  # measuring their coverage would take most of a run
    pytest.main([*quiet, *without_sweeps, *files], plugins=[MutantServer(root, serve)])
