"""With the wheel in an empty environment, every command works or says what it needs."""

import re
import shlex
import signal
import subprocess
import tomllib

import pytest

from malachi_model.checker.commands.main import cli
from malachi_model.checker.support.exits import Exit
from testbed.releases import DATA, unpack
from tests.commands.test_every_command import (
    KNOWN,
    PLACES,
    RUNS,
    SCENARIO,
    SMALL,
    names_in,
    write_a_run,
)
from tests.support.harness.installs import PLAIN, ROOT, environment, run_there, variables

pytestmark = pytest.mark.slow

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
EXTRAS = [each for each in PROJECT["optional-dependencies"] if each != "dev"]
"""The extras for users. `dev` needs a checkout, and is what the other tests run in."""

WORKING = RUNS | {
    "conform live": (["conform live --demo --seconds 1 --rate 30"], "PASS: no record was lost"),
}
REFUSED = {
    "site": ("site pages", "malachi-model[site]"),
    "draw": ("draw pictures", "needs a checkout"),
    "mutants": ("mutants --sample 1", "need the tests of a checkout"),
    "conform trace": ("conform trace node@127.0.0.1 --out log --cookie-file none", "cookie"),
}
"""The commands that lack something here, each with the words that name it."""
SERVER = "conform demo-server"
IN_CI = {(PLAIN, name) for name in ("check", "conform init", "conform run", "explain", "site")}
CASES = [
    pytest.param(extra, name, marks=[] if (extra, name) in IN_CI else pytest.mark.long)
    for extra in (PLAIN, *EXTRAS)
    for name in names_in(cli)
    if name
    not in {
        SERVER,
        "serve",
    }  # extensions/target/tests/runtime/test_serve_manual.py runs the wheel's `serve`
    if (extra, name)
    != ("site", "site")  # extensions/tools/tests/site/test_site.py reads what that writes
]
"""CI runs a few commands without an extra, and imports every module in a test below. For `prove`,
it runs a shorter test, and `.ci/lowest` runs the proof of Malachi's protocol."""

OF_EXTRAS = {
    "site": r"tools\.site\.\w+",
    "pytest": r"conform\.plugin(\.\w+)?|tools\.mutants\.mutant_worker",
    "dask": r"(?!)",
    "hypothesis": r"target\.library\.stateful",
}
"""For each extra, the modules of the checker that cannot be imported without it."""
IMPORTS = """
import importlib, pathlib, malachi_model
root = pathlib.Path(malachi_model.__file__).parent
for path in sorted(root.rglob("*.py")):
    parts = path.relative_to(root.parent).with_suffix("").parts
    name = ".".join(parts).removesuffix(".__init__")
    try:
        if parts[-1] != "__main__":
            importlib.import_module(name)
    except ModuleNotFoundError:
        print(name.split(".", 2)[-1])
print("done")
"""
WITH_DASK = """
import subprocess, sys, distributed
with distributed.LocalCluster(
    n_workers=1, threads_per_worker=1, processes=False, protocol="tcp://",
    host="127.0.0.1", dashboard_address="127.0.0.1:0", worker_dashboard_address="127.0.0.1:0",
) as dask:
    subprocess.run([*sys.argv[1:], "--scheduler", dask.scheduler_address], check=True)
"""
each_environment = pytest.mark.parametrize("extra", [PLAIN, *EXTRAS])


@pytest.fixture
def there(tmp_path_factory, tmp_path):
    """Runs a program of the environment with an extra."""
    return lambda extra, *words: run_there(environment(tmp_path_factory, extra), tmp_path, *words)


def assert_refused(done, words):
    """Assert that a process ended with a usage error of one line that contains `words`."""
    assert (done.returncode, done.stdout) == (Exit.USAGE, ""), done.stderr
    assert [words in line for line in done.stderr.splitlines()] == [True], done.stderr


@pytest.mark.parametrize(("extra", "name"), CASES)
def test_a_command_works_or_names_what_it_lacks(extra, name, there, tmp_path, monkeypatch):
    if name in REFUSED:
        line, words = REFUSED[name]
        assert_refused(there(extra, "malachi-model", *line.split()), words)
        return
    lines, expected = WORKING[name]
    (tmp_path / "known.toml").write_text(KNOWN)
    if name == "judge":
        monkeypatch.chdir(tmp_path)
        write_a_run(monkeypatch)
    places = PLACES | {"PYTHON": "python"}

    for line in lines:
        done = there(extra, "malachi-model", *(places.get(it, it) for it in shlex.split(line)))
        assert done.returncode == Exit.OK, done

    assert expected in done.stdout


def test_the_solver_proves_an_obligation_without_an_extra(there):
    done = there(PLAIN, "malachi-model", "prove", "--protocol", "target", "Fence", "--jobs", "1")

    assert done.returncode == Exit.UNDETERMINED, done  # the theorem needs the other obligations too
    assert "the chosen obligation holds" in done.stdout


@pytest.mark.long_except(PLAIN)
@each_environment
def test_the_demo_server_serves_until_ctrl_c(extra, tmp_path_factory):
    installed = environment(tmp_path_factory, extra)
    command = [installed / "bin" / "malachi-model", *SERVER.split()]

    with subprocess.Popen(
        command, cwd=installed, env=variables(installed), stdout=subprocess.PIPE, text=True
    ) as server:
        line = server.stdout.readline()
        server.send_signal(signal.SIGINT)

    assert (line.count("127.0.0.1:"), server.returncode) == (3, Exit.OK)


@pytest.mark.long_except(PLAIN)
@each_environment
def test_a_module_imports_only_what_is_installed_with_it(extra, there):
    """`IMPORTS` prints each module that fails to import, and then "done".

    Only modules of the other extras may fail. This also covers what a command imports only for a
    rare option or input.
    """
    lacking = "|".join(OF_EXTRAS[each] for each in EXTRAS if each != extra)

    done = there(extra, "python", "-c", IMPORTS)

    assert [it for it in done.stdout.split() if not re.fullmatch(lacking, it)] == ["done"], done


@pytest.mark.long
def test_a_scheduler_needs_the_extra_dask_and_no_other(there):
    check = ("malachi-model", "check", SMALL)

    assert_refused(there(PLAIN, *check, "--scheduler", "127.0.0.1:0"), "malachi-model[dask]")
    done = there("dask", "python", "-c", WITH_DASK, *check)
    assert done.returncode == Exit.OK, done


@pytest.mark.long
def test_the_extra_pytest_makes_a_test_of_a_scenario(there, tmp_path):
    settings = 'program = ["malachi-model", "conform", "serve"]\nwalks = 0\n'
    (tmp_path / "malachi-conform.toml").write_text(settings)

    done = there("pytest", "pytest", "-k", SCENARIO, "malachi-conform.toml")

    assert (done.returncode, "1 passed" in done.stdout) == (0, True), done


def test_the_wheel_has_the_frozen_revisions(there, tmp_path):
    """These cases come from an earlier release, so they run on a frozen copy of that release's
    rules.
    """
    unpack(DATA / "0434f99f" / "files.tgz", tmp_path)

    done = there(PLAIN, "malachi-model", "judge", "one-record.toml", "target-defects/T05.toml")

    assert done.returncode == Exit.OK, done


def test_the_version_is_that_of_the_wheel(there):
    done = there(PLAIN, "malachi-model", "--version")

    assert done.stdout == f"malachi-model {PROJECT['version']}\n"


@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("words", [("spec", "--trace"), ("spec", "--break", "ROL-7"), ("draw",)])
def test_what_needs_a_checkout_says_so_in_one_line(words, there, golden):
    done = there(PLAIN, "malachi-model", *words)

    assert (done.returncode, done.stdout) == (Exit.USAGE, "")
    golden(
        words, re.sub(r"/\S+/site-packages", "INSTALLED", done.stderr), "INSTALLED/malachi_model"
    )
