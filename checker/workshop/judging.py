"""The worker process of mutation testing: it collects all tests, and forks for each mutant.

It reads requests as lines of JSON on standard input, one at a time, and answers each with a line on
standard output. Forks cannot affect each other.

Other modules have imported the reference's functions by name, so replacing a module would have no
effect. Each function object therefore stays, and gets the code of its mutated version. Constants
are replaced in every module that imported them by name.
"""

import ast
import json
import os
import re
import signal
import sys
import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from importlib import import_module
from itertools import chain
from operator import itemgetter
from pathlib import Path
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import Any, Literal

import pytest
from _pytest.runner import runtestprotocol

from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.workshop.mutants import OUTSIDE, Mutant
from malachi_model.checker.workshop.operators import Page, functions, pages
from malachi_model.checker.world.kinds import Scope
from malachi_model.checker.world.scopes import scope_named
from malachi_model.spec.maps import Map

PLAIN = (int, str, bytes, tuple, frozenset, re.Pattern, Map, itemgetter)
"""The types of the constants that a mutant can replace."""
REFERENCE = "malachi_model.reference"
PACKAGES = {"malachi_model", "tests"}


def install_mutant(name: str, code: CodeType) -> None:
    """Patch a module of the reference in place with mutated code. Raises what that code raises."""
    real = import_module(f"{REFERENCE}.{name}")
    other = ModuleType(real.__name__)
    other.__file__ = real.__file__
    exec(code, other.__dict__)  # noqa: S102 - that is what a mutant is
    for key, new in list(vars(other).items()):
        old = vars(real).get(key)
        if isinstance(old, type) and old.__module__ == real.__name__:
            _install_class(old, new)
        elif (function := function_of(old)) is not None:
            if function.__module__ == real.__name__:
                _install_function(function, function_of(new))
        elif isinstance(new, PLAIN) and old != new:
            _exchange(key, old, new)
    clear_caches()


def function_of(value: object) -> FunctionType | None:
    """Unwrap a function, a property or a cached function to its plain function, or return None."""
    if isinstance(value, property):
        value = value.fget
    inner = getattr(value, "__wrapped__", value)
    return inner if isinstance(inner, FunctionType) else None


def clear_caches() -> None:
    """Clear the cache of every cached function in the project and its tests."""
    for name, module in sorted(sys.modules.items()):
        if name.split(".")[0] in PACKAGES:
            for value in list(vars(module).values()):
                if hasattr(value, "cache_clear") and not isinstance(value, type):
                    value.cache_clear()


def _install_class(old: type, new: Any) -> None:  # noqa: ANN401 - whatever the changed module has
    for key, value in vars(new).items():
        function = function_of(vars(old).get(key))
        if function is not None:
            _install_function(function, function_of(value))


def _install_function(old: FunctionType, new: FunctionType | None) -> None:
    if new is None:
        return
    if not old.__code__.co_freevars:
        old.__code__ = new.__code__
    old.__defaults__ = new.__defaults__
    old.__kwdefaults__ = new.__kwdefaults__


def _exchange(key: str, old: object, new: object) -> None:
    """Replace a constant in every module that holds its old value under the name `key`."""
    for module in list(sys.modules.values()):
        if type(vars(module).get(key)) is type(old) and vars(module)[key] == old:
            setattr(module, key, new)


def imports(name: str, code: CodeType) -> bool:
    """Return whether a mutated module of the reference can be loaded without an exception."""
    try:
        exec(code, ModuleType(f"{REFERENCE}.{name}").__dict__)  # noqa: S102 - a mutant
    except Exception:  # noqa: BLE001 - whatever the change raises
        return False
    return True


BODIES = ("body", "orelse", "finalbody")
HITS = "_hits"
"""The name of the global array that records which statements of a module have run."""

Probe = tuple[str, int]
"""Identifies a statement of the reference for coverage: its module's name and its line."""


def probes(page: Page) -> tuple[Probe, ...]:
    """Return (module name, line) of each statement in a module's functions, in source order."""
    return tuple((page.name, node.lineno) for node in _statements(page.tree))


def probe_of(mutant: Mutant) -> Probe | None:
    """Return (module name, line) of the innermost statement that a mutant changes.

    Return None for a change outside any function.
    """
    if mutant.name.split(":")[1] == OUTSIDE:
        return None
    page, edit = mutant.page, mutant.edit
    around = [
        node
        for node in _statements(page.tree)
        if page.start(node) <= edit.start and edit.end <= page.end(node)
    ]
    return page.name, max(around, key=page.start).lineno


class Probing:
    """Instruments each statement of the reference to record whether it runs.

    That cannot be undone, so use it in a forked process.
    """

    def __init__(self, pages: Sequence[Page]) -> None:
        self.known = [probe for page in pages for probe in probes(page)]
        self.hits = bytearray(len(self.known))
        first = 0
        for page in pages:
            install_mutant(page.name, compile(_with_probes(page, first), str(page.path), "exec"))
            vars(sys.modules[f"{REFERENCE}.{page.name}"])[HITS] = self.hits
            first += len(probes(page))

    def start(self) -> None:
        """Reset the record of which statements ran, and clear all function caches."""
        self.hits[:] = bytes(len(self.hits))
        clear_caches()

    def reached(self) -> list[Probe]:
        """Return (module name, line) of each statement that has run since `start`."""
        return [probe for probe, hit in zip(self.known, self.hits, strict=True) if hit]


def _statements(tree: ast.Module) -> Iterator[ast.stmt]:
    for _, function in functions(tree):
        yield from _inside(function.body)


def _inside(body: list[ast.stmt]) -> Iterator[ast.stmt]:
    """Yield every statement of a body, including nested ones, but not docstrings."""
    for node in body:
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            continue
        yield node
        for inner in _bodies(node):
            yield from _inside(inner)


def _bodies(node: ast.stmt) -> Iterator[list[ast.stmt]]:
    yield from (getattr(node, name) for name in BODIES if getattr(node, name, []))
    yield from (case.body for case in getattr(node, "cases", []))


def _with_probes(page: Page, first: int) -> ast.Module:
    """Return a module's syntax tree with a coverage marker added for each statement.

    The markers are numbered from `first`.
    """
    tree = ast.parse(page.source)
    numbers = {id(node): first + place for place, node in enumerate(_statements(tree))}
    for _, function in functions(tree):
        _put_in(function.body, numbers)
    return ast.fix_missing_locations(tree)


def _put_in(body: list[ast.stmt], numbers: dict[int, int]) -> None:
    for node in list(body):
        if id(node) in numbers:
            (probe,) = ast.parse(f"{HITS}[{numbers[id(node)]}] = 1").body
            body.insert(body.index(node), ast.copy_location(probe, node))
            for inner in _bodies(node):
                _put_in(inner, numbers)


How = Literal["assertion", "law", "size", "goal", "exception", "time"]
"""How a mutant was caught: by a wrong result, or only by an exception or a timeout."""
JUDGEMENTS = {"assertion", "law", "size", "goal"}
BASE = ("reference", "checker", "spec")
"""The folders of the project's own code, as opposed to its tests.

An `assert` that fails there counts as an exception, not as a test that kills the mutant.
"""
SLOWER = 6
"""A test times out if a mutant makes it slower by more than this factor."""
PATIENCE = 2
"""Testing a mutant stops after this many tests have timed out with it."""


@dataclass(frozen=True, slots=True)
class Notice:
    """The test or scope that caught a mutant, and the way in which it failed."""

    by: str
    """The name of the test, or the name of the scope followed by what failed in it."""
    how: How

    @property
    def is_judgement(self) -> bool:
        """Whether the mutant gave a wrong result, rather than only an exception or a timeout."""
        return self.how in JUDGEMENTS


class Overtime(BaseException):
    """Raised when a test exceeds its time limit with a mutant.

    `except Exception` does not catch it.
    """


class Failures:
    """A pytest plugin that records how each test in this process failed."""

    def __init__(self, root: Path) -> None:
        self.base = tuple(str(root / name) for name in BASE)
        self.raised: list[How] = []

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Record how a test failed in its setup, its call or its teardown."""
        report = yield
        if report.failed:
            self.raised.append(self.how(call.excinfo))
        return report

    def how(self, raised: pytest.ExceptionInfo[BaseException] | None) -> How:
        """Classify a test's failure as a failed assertion, a timeout or another exception."""
        if raised is None or isinstance(raised.value, pytest.fail.Exception):
            return "assertion"
        if isinstance(raised.value, Overtime):
            return "time"
        place = str(raised.traceback[-1].path)
        is_judged = isinstance(raised.value, AssertionError) and not place.startswith(self.base)
        return "assertion" if is_judged else "exception"


def by_tests(
    items: Sequence[pytest.Item], limits: Sequence[float], failures: Failures
) -> Iterator[Notice]:
    """Run tests in order, each with its time limit, and yield which ones failed and how."""
    late = 0
    for place, item in enumerate(items):
        following = items[place + 1] if place + 1 < len(items) else None
        failures.raised.clear()
        try:
            with within(limits[place]):
                runtestprotocol(item, log=False, nextitem=following)
        except Overtime:
            failures.raised.append("time")
        if failures.raised:
            how = min(failures.raised, key=lambda each: each not in JUDGEMENTS)
            yield Notice(item.nodeid, how)
            late += how == "time"
        if late == PATIENCE:
            return


def by_scope(scope: Scope, limit: float) -> Notice | None:
    """Search a scope with a mutant installed; return how the search failed, or None if it passed.

    It may find a broken invariant, a changed number of states or an unreached goal, or it may raise
    or time out.
    """
    assert scope.size is not None, "a scope that judges mutants has a size"
    most = scope.size.states
    options = Options(workers=1, expected_states=most)
    try:
        with within(limit):
            report = search(scope.build(), max_states=most, options=options)
    except Overtime:
        return Notice(f"{scope.name}: it takes too long", "time")
    except Exception as error:  # noqa: BLE001 - whatever a mutant raises in a rule
        return Notice(f"{scope.name}: {type(error).__name__}", "exception")
    if report.trace is not None:
        return Notice(f"{scope.name}: {report.trace.law.name}", "law")
    found = report.states, report.transitions, report.depth
    if report.stopped_by is not None or found != _pinned(scope):
        return Notice(f"{scope.name}: its size", "size")
    if report.verdict != "holds":
        return Notice(f"{scope.name}: its goals and rules", "goal")
    return None


def _pinned(scope: Scope) -> tuple[int, int, int]:
    assert scope.size is not None
    return scope.size.states, scope.size.transitions, scope.size.depth


def first_judgement(notices: Iterator[Notice]) -> Notice | None:
    """Return the first test or scope failure that shows a mutant's result to be wrong.

    If there are only exceptions and timeouts, return the first of those; if nothing failed, None.
    """
    first: Notice | None = None
    for notice in notices:
        if notice.is_judgement:
            return notice
        first = first or notice
    return first


@contextmanager
def within(seconds: float) -> Iterator[None]:
    """Raise Overtime inside the `with` block if it uses more than `seconds` of CPU time."""

    def end(_number: int, _frame: FrameType | None) -> None:
        raise Overtime

    signal.signal(signal.SIGPROF, end)
    signal.setitimer(signal.ITIMER_PROF, seconds, 1.0)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


Request = Mapping[str, Any]
Answer = dict[str, Any]


class Server:
    """A pytest plugin that replaces the test loop with a loop that answers requests."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.failures = Failures(root)
        self.items: dict[str, pytest.Item] = {}
        self.requests = os.fdopen(os.dup(0), encoding="utf-8")
        self.answers = os.fdopen(os.dup(1), "w", encoding="utf-8")
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        """Register the plugin that records failures, and turn off Hypothesis's shrinking.

        Nobody reads the shrunk examples here.
        """
        from hypothesis import Phase, settings  # noqa: PLC0415 - pytest wants to import it first

        session.config.pluginmanager.register(self.failures)
        settings.register_profile(
            "mutants",
            parent=settings.get_profile("steady"),
            phases=[Phase.explicit, Phase.generate],
            report_multiple_bugs=False,
        )
        settings.load_profile("mutants")

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        """Report the collected tests, and then answer each request until the input ends."""
        self.items = {item.nodeid: item for item in session.items}
        self.say({"tests": list(self.items), "failed": session.testsfailed})
        for line in self.requests:
            self.say(in_a_fork(self.answer, json.loads(line)))
        return True

    def say(self, answer: Answer) -> None:
        """Write one answer to the parent process, as a line of JSON."""
        self.answers.write(json.dumps(answer) + "\n")
        self.answers.flush()

    def answer(self, request: Request) -> Answer:
        """Answer one request, in a forked process.

        The request is to measure the coverage of tests or of a search, or to try a mutant.
        """
        match request:
            case {"probe": list(names)}:
                return self.probed(names)
            case {"search": str(name)}:
                return self.searched(name)
            case _:
                return self.tried(request)

    def probed(self, names: Sequence[str]) -> Answer:
        """Run the named tests; return each one's time, whether it failed, and its coverage."""
        probing = Probing(pages(self.root / "reference"))
        found: list[Answer] = []
        for name in names:
            probing.start()
            self.failures.raised.clear()
            begun = time.process_time()
            runtestprotocol(self.items[name], log=False, nextitem=None)
            seconds = time.process_time() - begun
            failed = bool(self.failures.raised)
            reached = probing.reached()
            found.append({"name": name, "seconds": seconds, "failed": failed, "reached": reached})
        return {"probed": found}

    def searched(self, name: str) -> Answer:
        """Search a scope; return the time, whether the search failed, and the statements it ran."""
        probing = Probing(pages(self.root / "reference"))
        probing.start()
        begun = time.process_time()
        notice = by_scope(_scope(name), 3600.0)
        seconds = time.process_time() - begun
        entry = {"name": name, "seconds": seconds, "failed": notice is not None}
        return {"probed": [entry | {"reached": probing.reached()}]}

    def tried(self, request: Request) -> Answer:
        """Install a mutant, run the requested tests and scopes, and return its verdict."""
        page = next(p for p in pages(self.root / "reference") if p.name == request["module"])
        try:
            install_mutant(page.name, compile(request["source"], str(page.path), "exec"))
        except Exception as error:  # noqa: BLE001 - whatever the changed module raises
            return {
                "verdict": "unimportable",
                "by": f"{type(error).__name__}: {error}",
                "how": None,
            }
        tests = [(self.items[name], limit) for name, limit in request["tests"]]
        told = by_tests([item for item, _ in tests], [limit for _, limit in tests], self.failures)
        searched = (by_scope(_scope(name), limit) for name, limit in request["scopes"])
        notice = first_judgement(chain(told, (each for each in searched if each is not None)))
        return verdict(notice)


def verdict(notice: Notice | None) -> Answer:
    """Return a mutant's verdict (`survived`, `killed` or `raised`), and what caught it."""
    if notice is None:
        return {"verdict": "survived", "by": None, "how": None}
    return {"verdict": "killed" if notice.is_judgement else "raised", **asdict(notice)}


def in_a_fork(action: Callable[[Request], Answer], request: Request) -> Answer:
    """Run `action` on a request in a forked process, and return its answer."""
    source, sink = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(source)
        code = 1
        try:
            with os.fdopen(sink, "w", encoding="utf-8") as stream:
                stream.write(json.dumps(_answered(action, request)))
            code = 0
        finally:
            os._exit(code)
    os.close(sink)
    with os.fdopen(source, encoding="utf-8") as stream:
        text = stream.read()
    os.waitpid(child, 0)
    return (
        dict(json.loads(text)) if text else verdict(Notice("the end of the process", "exception"))
    )


def _answered(action: Callable[[Request], Answer], request: Request) -> Answer:
    try:
        return action(request)
    except Exception as error:  # noqa: BLE001 - whatever it is, somebody has to hear of it
        return {"error": f"{type(error).__name__}: {error}"}


def _scope(name: str) -> Scope:
    scope = scope_named(name)
    assert scope is not None, f"{name} names a scope"
    return scope


def main() -> None:
    """Collect the tests named on the command line, and answer requests to run them."""
    server = Server(Path.cwd())
    quiet = ["-p", "no:cacheprovider", "-p", "no:xdist", "--tb=native"]
    sys.exit(pytest.main([*quiet, *sys.argv[1:]], plugins=[server]))


if __name__ == "__main__":
    main()
