"""In somebody else's process, we add one finder behind Python's own, and replace nothing."""

import json
import subprocess
import sys

import pytest

from tests.support.harness.installs import PLAIN, ROOT, environment, run_there

pytestmark = pytest.mark.slow

FOOTPRINT = """
import sys
from importlib.machinery import PathFinder
ours = [each for each in sys.meta_path if "malachi" in each.__module__]
assert len(ours) == 1, ours
assert sys.meta_path.index(ours[0]) > sys.meta_path.index(PathFinder)
print(*sorted(name for name in sys.modules if "malachi" in name))
"""
AT_THE_START = "malachi_model malachi_model.last_finder\n"
SAME_MODULES = """
import spec.laws.supporting as short, malachi_model.spec.laws.supporting as long
from spec import commands
assert short is long and commands.__name__ == "malachi_model.spec.commands"
"""
WATCHING = """
import asyncio, builtins, dataclasses, os, random, signal, socket, subprocess, sys, threading, time
import contextlib, pytest
with contextlib.suppress(ImportError):
    import typing_extensions  # it patches `typing`, whichever package imports it

def standard_functions():
    found = {
        (name, key): value
        for name, module in list(sys.modules.items())
        if name.partition(".")[0] in sys.stdlib_module_names
        for key, value in vars(module).items()
        if callable(value)
    }
    handlers = {number: signal.getsignal(number) for number in signal.valid_signals()}
    return found | handlers | {"trace": sys.gettrace(), "profile": sys.getprofile()}

before = standard_functions()
exec(sys.argv[1])
after = standard_functions()
print([name for name, value in before.items() if after[name] is not value])
"""
LIBRARY = """
from malachi_model import *
from malachi_model.reference import rolling
cluster = Cluster()
cluster.create_topic("t")
cluster.produce("t", b"a")
check("roll", rules={"record_fence": lambda *given: rolling.record_fence(*given)}, max_states=50)
"""
PLUGIN = 'assert pytest.main(["-p", "no:cacheprovider", "malachi-conform.toml"]) == 0'
GUARD = "from malachi_model.checker.support.supervision import *; supervise_rules()"


@pytest.fixture
def python(tmp_path_factory, tmp_path):
    """Runs a program where only the wheel is installed, and returns what it prints."""

    def run(program):
        done = run_there(environment(tmp_path_factory, PLAIN), tmp_path, "python", "-c", program)
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout

    return run


def test_a_process_that_does_not_use_us_gets_one_finder_behind_the_standard_ones(python):
    assert python(FOOTPRINT) == AT_THE_START


@pytest.mark.parametrize("file", ["spec/__init__.py", "spec/other.py"])
def test_a_package_of_the_user_keeps_a_short_name(file, python, tmp_path):
    (tmp_path / "spec").mkdir()
    (tmp_path / file).touch()
    (tmp_path / "spec/commands.py").write_text("print('mine')")
    missing = "import importlib.util; print(importlib.util.find_spec('spec.replies'))"

    assert python(f"import spec.commands{FOOTPRINT}{missing}") == f"mine\n{AT_THE_START}None\n"


@pytest.mark.parametrize("folder", ["other", "spec"])
def test_a_short_name_is_the_same_module_even_beside_a_folder_without_python(
    folder, python, tmp_path
):
    (tmp_path / folder).mkdir()
    (tmp_path / folder / "notes.md").touch()

    assert python(SAME_MODULES) == ""


def test_a_short_name_is_the_same_module_in_a_checkout():
    """There, Python finds the folder `spec` by itself. `-S` lets only this source's file run."""
    start = f"import site, sys; site.addsitedir('src'); sys.path += {sys.path!r}"

    subprocess.run([sys.executable, "-S", "-c", start + SAME_MODULES], cwd=ROOT, check=True)


def replaced_by(program, folder):
    """The standard functions and signal handlers that a program leaves replaced, as text."""
    command = [sys.executable, "-c", WATCHING, program]
    return subprocess.check_output(command, cwd=folder, text=True).splitlines()[-1]


def test_the_library_replaces_no_standard_function(tmp_path):
    assert replaced_by(LIBRARY, tmp_path) == "[]"


def test_the_pytest_plugin_replaces_no_standard_function(tmp_path):
    adapter = [sys.executable, str(ROOT / "checker/conform/adapters/sample.py")]
    (tmp_path / "malachi-conform.toml").write_text(
        f'program = {json.dumps(adapter)}\nonly = ["roll-a-range-owes-one-roll"]\n'
        "walks = 0\nstart_ms = 120000\nturn_ms = 60000\n"
    )

    assert replaced_by(PLUGIN, tmp_path) == "[]"


def test_our_own_processes_do_guard_against_a_rule_that_exits(tmp_path):
    assert "('os', '_exit')" in replaced_by(GUARD, tmp_path)
