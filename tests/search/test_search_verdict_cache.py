"""Stored verdicts: which changes make them stale, which do not, and what damage does.

Each number from 100 to 139 in `RULES` reaches the result of `rule` in another way. The second
argument of `write_verdict` has the hashes of the functions that ran, and `read_verdict` returns the
result only if it is given all of them.

A verdict is stored under a *key*, a hash of what the search depends on. The *runner* is the module
that starts the search, and a *memo* is a function with `functools.cache`.
"""

import ast
import os
import random
import sys
import threading
from inspect import signature
from pathlib import Path
from types import ModuleType

import pytest

from malachi_model.checker.model.parallel import parallel_searches
from malachi_model.checker.prove import proof_run
from malachi_model.checker.search import verdict_cache
from malachi_model.checker.search.cache import FOLDER_VARIABLE
from malachi_model.checker.search.fingerprints import UnknownValueError
from malachi_model.checker.search.reached_sources import reached_sources
from malachi_model.checker.search.verdict_cache import (
    VerdictCache,
    prune_verdicts,
    read_verdict,
    write_verdict,
)
from malachi_model.checker.support.checkouts import JUDGING
from malachi_model.checker.support.processes import map_in_workers

ROOT = Path(__file__).parents[2]
NAME, NO_CALLS = "malachi_model.rules", frozenset()
RUNNER = "malachi_model.checker.part.runner"
RULES = """
import enum, re
from dataclasses import dataclass, field
from functools import cache, cached_property, partial, wraps
from operator import add as combine, itemgetter
from typing import Literal, NamedTuple, get_type_hints
from malachi_model.spec.maps import Map

LIMIT, ROW, TABLE, SET, MAP = 100, (0, [101]), {"a": 102, "b": 0}, frozenset({103}), Map(a=104)
PATTERN, GETTER, FLAG = re.compile("105"), itemgetter(106), True
def at_import(): return 107
COMPUTED = at_import()
def deep(): return 108
def helper(by_place=109, *, by_name=110): return deep(), by_place, by_name, 111
def behind_memo(): return 112
@cache
def memo(): return behind_memo(), 113
memo()
def making(held): return lambda: (held, 114)
CLOSURE, PARTIAL, LAMBDAS = making(115), partial(helper, 116, by_name=117), [lambda: 118]
def generator(): yield 119
def decorating(function):
    @wraps(function)
    def around(): return function(), 120
    return around
@decorating
def decorated(): return 121
class Kind(enum.Enum):
    ONE = 122
class Pair(NamedTuple):
    left: int = 123
class Base:
    SHARED = 124
    def inherited(self): return 125
def in_a_field(): return 126
@dataclass(frozen=True)
class Options(Base):
    size: int = 127
    made: int = field(default_factory=lambda: 128)
    @property
    def derived(self): return 129
    @cached_property
    def kept(self): return 130
    @staticmethod
    def static(): return 131
    @classmethod
    def of_class(cls): return 132
OPTIONS = Options(133, in_a_field)
helper.mark = 134
def in_a_class():
    class Local:
        value = INNER
    return Local.value
INNER = 135
def quoted(value: "Alias"): return 0
Alias = Literal[136]
GENERIC = dict[str, tuple[139, ...]]
def unused(): return "never"
@dataclass(frozen=True, slots=True, repr=True)
class Slots:
    held: object = field(default=0, repr=True, compare=True)
    def __hash__(self): return 137
SLOTS = Slots([138])

def rule():
    it = Options()
    return repr((
        LIMIT, ROW, TABLE, SET, MAP["a"], PATTERN, GETTER, FLAG, COMPUTED, helper(), memo(),
        CLOSURE(), PARTIAL(), LAMBDAS[0](), *generator(), decorated(), Kind.ONE, Pair(), it,
        it.SHARED, it.inherited(), it.derived, it.kept, it.static(), it.of_class(), OPTIONS.size,
        OPTIONS.made(), helper.mark, in_a_class(), combine(2, 3), 1 < LIMIT,
        get_type_hints(quoted), LIMIT or unused(), {SLOTS: 0}.popitem(), SLOTS.__hash__(),
        SLOTS == Slots(), "Slots(" in str(SLOTS), GENERIC,
    ))
"""
CHANGES = [
    *((str(number), "999") for number in range(100, 140)),
    ("tuple[139", "list[139"),
    ("tuple[139", "*tuple[139"),
    ("add as", "mul as"),
    ("default=0, repr=True", "default=0, repr=False"),
    ("compare=True", "compare=False"),
    ("slots=True, repr=True", "slots=True, repr=False"),
    ("), True", "), 1"),
    ("1 < LIMIT", "1 > LIMIT"),
    ('"a": 102, "b": 0', '"b": 0, "a": 102'),
    ("def rule()", "def repr(_): return 0\ndef rule()"),
]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    """The folder of an empty verdict cache. The test's toy modules are unloaded afterwards."""
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path))
    monkeypatch.setattr(verdict_cache, "STARTED", float("inf"))
    monkeypatch.setattr(verdict_cache, "INSTALLED", tmp_path)
    for name in (NAME, "malachi_model.shared", "elsewhere"):
        monkeypatch.setitem(sys.modules, name, None)
    return tmp_path / verdict_cache.FOLDER


def module_of(text, name=NAME):
    """Load source text as a module."""
    module = sys.modules[name] = ModuleType(name)
    exec(text, vars(module))  # noqa: S102 - the texts of this file
    return module


def loaded(text):
    """Load source text as a module, and return it with a verdict cache for its `rule`."""
    module = module_of(text)
    return module, VerdictCache(module.rule, (f"{NAME}.",), runner=RUNNER)


def checked(text):
    """What the rule returns, and whether that was cached. A cached result has to be the same."""
    module, found = loaded(text)
    stored = found.read(found.key(None))
    with found.recording_calls():
        answer = module.rule()
        assert found.write(found.key(None), answer) is None
    assert stored in {None, answer}
    return answer, stored is not None


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(("old", "new"), CHANGES)
def test_a_change_through_a_helper_a_constant_or_a_default_is_noticed(old, new):
    """Each edit changes the rule's result and misses the cache. Undoing it hits the cache again."""
    before, _ = checked(RULES)

    after, is_cached = checked(RULES.replace(old, new))

    assert after != before
    assert not is_cached
    assert checked(RULES) == (before, True)


@pytest.mark.parametrize(("old", "new"), [('"never"', "0"), ("def quo", "\n# Why.\ndef quo")])
def test_comments_and_functions_that_did_not_run_change_nothing(old, new):
    before, _ = checked(RULES)

    assert checked(RULES.replace(old, new)) == (before, True)


def test_a_watched_function_keeps_its_signature_and_gets_its_code_back():
    """`recording_calls` swaps the code of functions to see which ones run.

    Callers must not notice.
    """
    module, found = loaded(RULES)
    before = signature(module.helper), module.unused.__code__

    with found.recording_calls():
        during = signature(module.helper)
        assert module.helper(by_name=1) == (108, 109, 1, 111)

    assert (during, module.unused.__code__) == before


@pytest.mark.parametrize(
    ("top", "body", "said"),
    [
        ("import os", "os.environ.get('A')", "os"),
        ("from os import environ", "environ.get('A')", "os._Environ"),
        ("from os import getenv as get", "get('A')", "os.getenv"),
        ("import os; TABLE = {'a': [os.environ.get]}", "TABLE", "os._Environ"),
        ("import sys", "sys.argv", "sys"),
        ("", "open('a').read()", "open"),
        ("READ = open", "READ('a')", "io.open"),
        ("from pathlib import Path; FILE = Path('a')", "FILE.read_text()", "pathlib"),
        ("from importlib import import_module", "import_module('a')", "importlib"),
        ("", "__import__('os')", "__import__"),
        ("", "eval('1')", "eval"),
        ("class A: pass", "A.__subclasses__()", "__subclasses__"),
        ("", "globals()['A']", "globals"),
        ("", "hash('a') % 2", "hash"),
        ("", "[id(each) for each in 'a']", "id"),
        ("from time import time", "time()", "time.time"),
        ("from datetime import datetime", "datetime.now()", "datetime"),
        ("from random import random", "random()", "random.Random"),
        ("import subprocess", "subprocess.run(['true'])", "subprocess"),
        ("import socket", "socket.gethostname()", "socket"),
        ("import click", "click.prompt('a')", "click"),
        ("import elsewhere", "elsewhere.SLACK", "elsewhere"),
        ("from elsewhere import slack", "slack()", "elsewhere.slack"),
        ("def f():\n import os", "f()", "os"),
        ("def f():\n from time import time", "f()", "time.time"),
        ("def f():\n from .math import pi", "f()", ".math"),
        ("def f():\n from malachi_model.unloaded import A", "f()", "malachi_model.unloaded"),
        ("import os\nclass A:\n def __eq__(self, _): return os.getpid()", "A()", "os"),
        ("import os\ndef f(read=os.getpid): return read()", "f()", "getpid"),
        ("import os, functools\nf = functools.cache(lambda a: os.getenv(a))", "f('A')", "os"),
        ("import os, functools\nf = functools.lru_cache(0)(lambda: os.getpid())", "f()", "os"),
        ("import functools\nf = functools.cache(lambda: 1 // 0)", "f()", "ZeroDivisionError"),
        ("import itertools; NEXT = itertools.count()", "next(NEXT)", "count"),
        ("A = (a for a in ())", "A", "generator"),
        ("import os", f"{', '.join(f'rule.a{at}' for at in range(200))}, os", "os"),
    ],
)
def test_a_rule_that_can_read_anything_outside_the_key_has_no_key(top, body, said):
    """Each rule uses something that cannot be hashed, such as the clock.

    The error names it as `said`.
    """
    module_of("SLACK = 0\ndef slack(): return 0", "elsewhere")

    with pytest.raises(UnknownValueError, match=rf"^rules\.\w+ depends on .*{said}"):
        loaded(f"{top}\ndef rule(): return {body}")


@pytest.mark.parametrize(
    "text",
    [
        "import os; SLACK = os.environ['SLACK']\ndef rule(): return SLACK",
        "import os\ndef rule(slack=os.environ['SLACK']): return slack",
        "import os; A = open(os.environ['FILE']); B = A.read(); A.close()\ndef rule(): return B",
        (
            "import functools, os, pathlib\n@functools.cache\n"
            "def read(): return pathlib.Path(os.environ['FILE']).read_text()\n"
            "def rule(): return read()"
        ),
        "from malachi_model import shared\ndef rule(): return getattr(shared, 'SLACK')",
        "from malachi_model.shared import slack\ndef rule(): return slack()",
        "def rule():\n from malachi_model.shared import slack\n return slack()",
        "from elsewhere import SLACK\ndef rule(): return SLACK",
    ],
)
def test_what_an_import_or_a_memo_without_parameters_reads_is_in_the_key(
    text, monkeypatch, tmp_path
):
    """Each rule returns a value from the environment, a file or another module.

    That value is 0, 0, 1 and 0 in turn, so the second and the fourth result come from the cache.
    """

    def given(slack):
        (tmp_path / "slack").write_text(slack)
        monkeypatch.setenv("SLACK", slack)
        monkeypatch.setenv("FILE", str(tmp_path / "slack"))
        for name in ("malachi_model.shared", "elsewhere"):
            module_of(f"SLACK = {slack!r}\ndef slack(): return {slack!r}", name)
        return checked(text)

    assert [*map(given, "0010")] == [("0", False), ("0", True), ("1", False), ("0", True)]


@pytest.mark.parametrize(
    ("top", "body"),
    [
        ("KEPT = {}", "KEPT[0] = 1"),
        ("KEPT = ({'a': []},)", "KEPT[0]['a'].append(1)"),
        ("KEPT = set()", "KEPT.add(1)"),
        ("from collections import deque; KEPT = deque()", "KEPT.append(1)"),
        ("from collections import Counter; KEPT = Counter(a=1)", "KEPT['a'] += 1"),
        ("KEPT = 0", "global KEPT; KEPT += 1"),
        ("", "global NEW; NEW = 1"),
        ("", "rule.kept = 1"),
        ("class A: kept = 0", "A.kept = 1"),
        ("class A: pass\nKEPT = A()", "KEPT.value = 1"),
        ("class A: __slots__ = ('a',)\nKEPT = A()", "KEPT.a = 1"),
        ("def f(kept=[]): kept.append(1)", "f()"),
        ("import functools; f = functools.cache(lambda: [])", "f().append(1)"),
        ("def make(n):\n def f():\n  nonlocal n; n += 1\n return f\nf = make(0)", "f()"),
    ],
)
def test_nothing_is_stored_once_a_rule_has_left_state_for_the_next_search(
    top, body, folder, golden
):
    """Each rule changes something outside itself, so its next result could differ."""
    module, found = loaded(f"{top}\ndef rule():\n {body}")

    with found.recording_calls():
        assert found.why_uncacheable() is None
        module.rule()
        reason = found.write(found.key(None), "holds")

    golden("check", reason)
    assert not folder.exists()


def test_a_memo_of_the_rules_is_empty_when_the_next_search_begins():
    module, found = loaded("import functools\n@functools.cache\ndef rule(_): return []")
    module.rule(0).append(1)

    found.clear_memos()

    assert module.rule(0) == []


def test_a_key_covers_what_its_value_reaches_whatever_was_asked_for_before():
    # `one` and `two` both call the changed `f`, so both keys must change. `rule` does not call it.
    text = "def rule(): pass\ndef f(): return {}\ndef one(): return f()\ndef two(): return f()"
    (old, before), (new, after) = (loaded(text.format(number)) for number in (0, 1))
    sys.modules[NAME] = old
    first = [before.key(each) for each in (old.one, old.two, old.rule)]
    sys.modules[NAME] = new

    second = [after.key(each) for each in (new.one, new.two, new.rule)]

    assert [one == other for one, other in zip(first, second, strict=True)] == [False, False, True]
    assert loaded(text.format(1))[1].key(sys.modules[NAME].two) == second[1]


@pytest.mark.parametrize(
    ("line", "edited", "is_reached"),
    [
        ("", "part/runner.py", True),
        ("", "part/__init__.py", True),
        ("", "part/other.py", False),
        ("", "far/a.py", False),
        ("from {}.far.a import A", "far/a.py", True),
        ("from {}.far.a import A", "far/__init__.py", True),
        ("from {}.far.a import A", "far/imported_by_a.py", True),
        ("from {}.far.a import b", "far/b.py", False),
        ("import {}.far.a", "far/a.py", True),
        ("def f():\n    from {}.far import a, b as c", "far/b.py", True),
        ("from {}.far import (\n    a,  # (why)\n    b,\n)", "far/b.py", True),
        ("import_module('{}.far.b')", "far/b.py", True),
        ("", "far/ignored_by_a_model.py", True),
        ("from {}.registry import SCHEMAS", "../extensions/observe/manifest.py", True),
        (
            "from {}.registry import SCHEMAS",
            "../extensions/observe/logs/formats/log_schema.py",
            True,
        ),
        (
            "from {}.registry import SCHEMAS as ADDED",
            "../extensions/target/model/formats/codecs.py",
            True,
        ),
        ("from {}.registry import SCHEMAS", "../extensions/observe/commands/judge.py", False),
    ],
)
def test_the_key_has_the_files_that_the_runner_reaches(line, edited, is_reached, tmp_path):
    """Build a toy checker whose runner consists of `line`, and add a comment to one file.

    The key must change if the runner imports that file, even indirectly. A file also counts if it
    is imported by a module next to the runner that defines `_CACHE_IGNORES`.
    """
    package = "malachi_model.checker"
    files = {
        edited: "",
        "part/runner.py": line.format(package),
        "part/model.py": f"from {package}.far.ignored_by_a_model import A\n_CACHE_IGNORES = ('A',)",
        "far/a.py": f"from {package}.far import imported_by_a",
    }
    checker = tmp_path / "checker"
    for name, text in files.items():
        (checker / name).parent.mkdir(parents=True, exist_ok=True)
        (checker / name).write_text(text)
    before = VerdictCache(None, runner=RUNNER).key(None)

    (checker / edited).write_text(f"{files[edited]}\n# A comment.")

    assert (VerdictCache(None, runner=RUNNER).key(None) != before) is is_reached


def files_in_the_key(runner):
    """The source files that are hashed into the cache key for this runner module."""
    return {*reached_sources(ROOT, runner.__name__)}


@pytest.mark.parametrize(("runner", "others"), [(parallel_searches, ()), (proof_run, ("prove",))])
def test_the_key_has_the_search_and_no_part_that_it_cannot_reach(runner, others):
    parts = {each.relative_to(ROOT).parts[1] for each in files_in_the_key(runner)}

    needed = {"search", *(it.removeprefix("checker/") for it in JUDGING), *others}
    at_top = {"__init__.py", "registry.py"}
    assert (
        needed <= parts <= {*needed, *at_top, "support", "versions", "report", "target", "archive"}
    )


def test_the_key_has_every_file_of_the_engines():
    engines = {
        *(ROOT / "checker/search/compiled").glob("*.py"),
        *(ROOT / "checker/search/explore").glob("*.py"),
        *(ROOT / "checker/search" / f"{each}.py" for each in ("breadth_first", "progress")),
        *(
            ROOT / "checker/model" / f"{each}.py"
            for each in ("malachi/cluster/search/searching", "parallel/campaign")
        ),
    }

    assert engines - files_in_the_key(parallel_searches) == set()


def test_the_key_changes_with_the_version_of_a_library(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    before = VerdictCache(None, runner=RUNNER).key(None)

    (tmp_path / "numpy-9.dist-info").mkdir()

    assert VerdictCache(None, runner=RUNNER).key(None) != before


def test_the_key_stays_when_an_unrelated_package_is_installed(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    before = VerdictCache(None, runner=RUNNER).key(None)

    for name in ("six-1.16.0", "pytest-99", "numpydoc-1.8"):
        (tmp_path / f"{name}.dist-info").mkdir()

    assert VerdictCache(None, runner=RUNNER).key(None) == before


@pytest.mark.slow
def test_the_key_has_every_package_that_the_rules_a_search_or_a_proof_import():
    """Each third-party import must be in `LIBRARIES`, whose versions are part of the key."""
    files = files_in_the_key(parallel_searches) | files_in_the_key(proof_run)
    of_target = (f"extensions/target/{it}" for it in ("covering", "model", "prove", "scopes"))
    for folder in (
        "spec",
        "reference",
        "checker/search",
        *JUDGING,
        "checker/prove",
        *of_target,
    ):
        assert (ROOT / folder).is_dir()
        files.update((ROOT / folder).rglob("*.py"))
    imported = set()
    for node in (each for file in files for each in ast.walk(ast.parse(file.read_bytes()))):
        if isinstance(node, ast.Import):
            imported |= {each.name for each in node.names}
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, "the key does not follow relative imports"
            imported.add(node.module)

    foreign = {each.partition(".")[0] for each in imported} - sys.stdlib_module_names
    packages = {{"z3": "z3_solver"}.get(each, each) for each in foreign - {"malachi_model"}}

    assert "numpy" in packages
    assert packages - {"click", "rich"} <= {*verdict_cache.LIBRARIES}  # these two only print


def test_nothing_is_stored_if_the_checker_was_saved_during_the_run(tmp_path, monkeypatch, golden):
    """With the start time 0, the runner's file is newer than the process.

    `write` returns why it refuses.
    """
    (tmp_path / "checker/part").mkdir(parents=True)
    (tmp_path / "checker/part/runner.py").touch()
    monkeypatch.setattr(verdict_cache, "STARTED", 0)

    golden("check", VerdictCache(None, runner=RUNNER).write("key", "holds"))


def test_a_damaged_file_is_never_believed_and_is_written_anew(folder):
    """Try an empty file, an extra byte, another key's file, 50 truncations and 50 flipped bits."""
    write_verdict("other", NO_CALLS, "holds")
    write_verdict("key", NO_CALLS, "holds")
    whole, draw = (folder / "key").read_bytes(), random.Random(0)
    damaged = [b"", whole + b"A", (folder / "other").read_bytes()]
    for at in draw.sample(range(len(whole)), 50):
        flipped = bytes([whole[at] ^ 1 << draw.randrange(8)])
        damaged += [whole[:at], whole[:at] + flipped + whole[at + 1 :]]

    for content in damaged:
        (folder / "key").write_bytes(content)
        assert read_verdict("key", NO_CALLS) is None

    write_verdict("key", NO_CALLS, "holds")
    assert read_verdict("key", NO_CALLS) == "holds"


@pytest.mark.slow
def test_processes_that_write_one_file_at_once_never_read_a_wrong_report(monkeypatch):
    """Three processes store different results under one key, and each reads back only its own.

    The thread count is faked, because `map_in_workers` forks only in a single-threaded process.
    """
    monkeypatch.setattr(threading, "active_count", lambda: 1)

    def work(number):
        found = set()
        for _ in range(30):
            write_verdict("key", frozenset({str(number)}), [number])
            found.update(read_verdict("key", {str(number)}) or ())
        return found

    assert dict(map_in_workers(work, range(3), 3)) == {0: {0}, 1: {1}, 2: {2}}


def test_the_files_that_were_used_last_are_kept(folder, monkeypatch):
    # Reading "a" makes it the newest file. Pruning leaves half of `MOST_FILES`.
    monkeypatch.setattr(verdict_cache, "MOST_FILES", 4)
    for age, key in enumerate("abcde"):
        write_verdict(key, NO_CALLS, "holds")
        os.utime(folder / key, (age, age))
    read_verdict("a", NO_CALLS)

    prune_verdicts()

    assert {each.name for each in folder.iterdir()} == {"a", "e"}
