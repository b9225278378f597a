"""`.ci/run` runs every test once, goes on after a failure, and says how to repeat it.

It runs here in a folder where `make` and the other programs only note how they were called.
"""

import os
import re
import shlex
import shutil
import subprocess
from argparse import ArgumentParser
from collections import Counter
from pathlib import Path

import pytest
import yaml

from malachi_model.checker.report.lookup.citations import files_of_tests
from testbed.checkouts import commit_all

ROOT = Path(__file__).resolve().parents[2]
TOPS = ("tests", "extensions")
WORKFLOW = ROOT / ".github" / "workflows" / "ci.yml"
STUB = """#!/bin/sh
line="$(basename "$0") $*"
printf '%s\\n' "$line" >> called
times=$(printf '%s\\n' "$line" | sed -n 's/.*--list-times=\\([^ ]*\\).*/\\1/p')
[ -z "$times" ] || printf '2.5 tests/a/test_a.py::b\\n0.5 tests/a/c/test_c.py::d\\n' > "$times"
if printf '%s\\n' "$line" | grep -qFf faults; then
    file=$(printf '%s\\n' "$line" | sed -n 's/.*--list-failures=\\([^ ]*\\).*/\\1/p')
    [ -z "$file" ] || echo tests/test_a.py::test_b > "$file"
    exit 2
fi
"""
KINDS = ("", "slow", "slow after_check", "slow long", "slow longest", "slow long longest")
KINDS += ("slow without_extensions",)
"""The marks that a test can have."""


@pytest.fixture
def ci(tmp_path):
    """Runs `.ci/run`. A program fails if its command line contains one of `faults`."""
    scripts = (f".ci/{each.name}" for each in (ROOT / ".ci").iterdir())
    for name in ("bin/make", ".venv/bin/malachi-model", *scripts):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(STUB)
        (tmp_path / name).chmod(0o755)
    shutil.copy(ROOT / ".ci" / "run", tmp_path / ".ci")

    def run(*arguments, faults=()):
        (tmp_path / "faults").write_text("".join(f"{each}\n" for each in faults))
        (tmp_path / "called").write_text("")
        done = subprocess.run(
            [tmp_path / ".ci" / "run", *arguments],
            env=os.environ | {"PATH": f"{tmp_path / 'bin'}{os.pathsep}{os.environ['PATH']}"},
            capture_output=True,
            text=True,
            check=False,
        )
        done.called = (tmp_path / "called").read_text().splitlines()
        return done

    return run


def test_without_arguments_every_listed_part_runs_with_the_commands_of_the_readme(ci):
    """`--list` splits the slow tests into several parts, from `rest` on.

    A plain run has them as one part, `slow`.
    """
    done, listed = ci(), ci("--list").stdout.split()

    begun = [line[3:] for line in done.stdout.splitlines() if line.startswith("== ")]
    assert (done.returncode, begun) == (0, [*listed[: listed.index("rest")], "slow", "summary"])
    assert (done.called.count("lowest "), done.called.count("elixir today")) == (1, 1)
    targets = Counter(line.split()[1] for line in done.called if line.startswith("make "))
    assert [targets[each] for each in ("lint", "test", "check")] == [1, 1, 1]
    assert "make check CHECK=--all-defects" in done.called, "a plain check leaves much out"
    assert targets.keys().isdisjoint({"test-long", "mutants"})
    assert f"{3 * sum('--list-times' in line for line in done.called)} s  tests/a\n" in done.stdout


@pytest.mark.slow
def test_one_run_names_the_faults_of_several_parts_and_how_to_repeat_each(ci):
    """One command fails in each of three parts, and all other commands still run.

    The summary has a command for each failed part and test. These parts also fail alone, while
    others pass.
    """
    faults = {"lint": "make lint", "standalone": "elixir", "slow": "not\\ after_check"}

    done = ci(faults=faults.values())

    summary = done.stdout.partition("== summary")[2].splitlines()
    repeated = [line.rpartition(".ci/run ")[2] for line in summary if ".ci/run " in line]
    assert (done.returncode, sorted(repeated)) == (1, sorted(faults))
    assert summary.count("    .venv/bin/pytest tests/test_a.py::test_b") == 1
    assert len(done.called) == len(ci().called)
    assert [ci(part, faults=[fault]).returncode for part, fault in faults.items()] == [1, 1, 1]
    assert ci("quick", "check", faults=faults.values()).returncode == 0


@pytest.mark.parametrize("parts", [("lint", "standalone"), ("standalone", "lint")])
def test_standalone_runs_once_beside_lint_and_keeps_its_own_faults(parts, ci):
    """The two parts run at the same time.

    `.ci/lowest` belongs to `standalone`, so only that part fails.
    """
    done = ci(*parts, faults=["lowest"])

    assert (done.returncode, done.called.count("lowest ")) == (1, 1)
    assert "== standalone\n-- .ci/lowest\n" in done.stdout
    assert "FAILED standalone: .ci/lowest ended with 2" in done.stdout
    assert "FAILED lint" not in done.stdout


@pytest.mark.parametrize("tier", ["long", "longest"])
def test_a_tier_is_its_listed_parts_and_only_the_last_has_the_deep_check_and_the_mutants(tier, ci):
    done = ci(tier)

    begun = [line[3:] for line in done.stdout.splitlines() if line.startswith("== ")]
    assert begun == [*ci("--list", tier).stdout.split(), "summary"]
    for command in ("make check CHECK=--deep", "make mutants"):
        assert (command in done.called) == (tier == "longest")


def long_parts_in(done):
    """The values of `--part` with which a run has started pytest."""
    return re.findall(r"--part=(\S+)", " ".join(done.called))


@pytest.mark.slow
def test_long_resumes_with_the_parts_that_have_not_passed_on_the_same_files(ci, tmp_path):
    (tmp_path / ".gitignore").write_text("called\nfaults\n.cache\n")
    commit_all(tmp_path)

    every = long_parts_in(ci("long", faults=["--part=2/"]))
    resumed = ci("long")

    assert every == [f"{number}/{len(every)}" for number in range(1, len(every) + 1)]
    assert (resumed.returncode, long_parts_in(resumed)) == (0, [every[1]])
    assert "long-1 has passed before" in resumed.stdout

    # A named part always runs, and its failure outweighs the earlier pass.
    assert ci("long-1", faults=["--part=1/"]).returncode == 1
    assert long_parts_in(ci("long")) == [every[0]]

    (tmp_path / "committed").touch()
    commit_all(tmp_path)
    assert long_parts_in(ci("long")) == every
    (tmp_path / "uncommitted").touch()
    assert long_parts_in(ci("long")) == long_parts_in(ci("long")) == every


@pytest.mark.slow
def test_the_parts_share_the_chosen_cases_of_a_test_evenly(pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makepyfile(
        test_a="import pytest\n@pytest.mark.parametrize('it', range(6))\ndef test_a(it): pass"
    )

    def cases_of(part):
        options = ("-p", "tests.support.harness.long_parts", "-k", "not [1] and not [3]")
        passed, _, _ = pytester.inline_run(*options, part).listoutcomes()
        return [report.nodeid[-2] for report in passed]

    assert sorted([cases_of("--part=1/2"), cases_of("--part=2/2")]) == [["0", "4"], ["2", "5"]]


@pytest.mark.slow
def test_the_newest_python_runs_a_sample_by_default_and_all_quick_tests_in_long(ci):
    def calls(done):
        return [it.partition(" --numprocesses")[0] for it in done.called if it.startswith("newest")]

    assert calls(ci()) == ["newest --install", "newest --sample"]
    assert calls(ci("long")) == ["newest -m not slow"]
    failed = ci("newest", faults=["newest --sample"])
    assert failed.returncode == 1
    assert "    .ci/newest tests/test_a.py::test_b" in failed.stdout.splitlines()


def test_the_newest_python_is_not_skipped_where_it_cannot_be_installed(tmp_path):
    """The PATH has only four basic tools, and nothing that could install a Python."""
    (tmp_path / ".ci").mkdir()
    shutil.copy(ROOT / ".ci" / "newest", tmp_path / ".ci")
    for name in ("requirements.lock", "pyproject.toml"):
        (tmp_path / name).touch()
    for name in ("bash", "cat", "cksum", "dirname"):
        (tmp_path / name).symlink_to(shutil.which(name))

    done = subprocess.run(
        [tmp_path / ".ci" / "newest", "--sample"],
        env={"PATH": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.returncode == 2
    assert "install micromamba" in done.stderr


def test_an_unknown_part_is_refused_before_anything_runs(ci):
    done = ci("lint", "nothing")

    assert (done.returncode, done.called) == (2, [])
    assert "'nothing'" in done.stderr


def selections(called):
    """Yield what each call of make lets pytest select, by the recipes of the real Makefile."""
    parser = ArgumentParser()
    parser.add_argument("-m", dest="marks")
    parser.add_argument("--ignore", action="append", default=[])
    for line in (each for each in called if each.startswith("make test")):
        recipe = subprocess.run(
            ["make", "--dry-run", "--assume-old=.venv/.tools", *line.split(maxsplit=2)[1:]],
            cwd=ROOT,
            env={"PATH": os.environ["PATH"]},
            capture_output=True,
            text=True,
            check=True,
        )
        found, rest = parser.parse_known_args(shlex.split(recipe.stdout.partition("pytest")[2]))
        found.paths = [each for each in rest if each.startswith(TOPS)] or TOPS
        yield found


def is_selected(selection, file, marks):
    """Whether a pytest selection includes a test with this file and these marks."""
    values = {name: name in marks.split() for name in " ".join(KINDS).split()}
    return (
        any(map(file.is_relative_to, selection.paths))
        and not any(map(file.is_relative_to, selection.ignore))
        and eval(selection.marks, values)  # noqa: S307 - pytest's expressions are Python's
    )


@pytest.mark.slow
def test_every_test_is_in_exactly_one_part_even_in_a_new_folder(ci):
    """For each folder and kind of test, count the pytest calls that would select it.

    The counts are for a plain run, for all listed parts, for `long` and for `longest`. One part
    stands for `long`, since the others differ only in `--part`.
    """
    folders = {each.parent.relative_to(ROOT) for each in files_of_tests(ROOT)}
    folders |= {Path("tests"), Path("tests/new"), Path("tests/model/new"), Path("tests/models")}
    ways = [(), ci("--list").stdout.split(), ("long-1",), ("longest",)]
    runs = [list(selections(ci(*words).called)) for words in ways]
    beyond_ci = {"slow long": (0, 0, 1, 0), "slow long longest": (0, 0, 0, 1)}

    for marks in KINDS:
        is_only_in_project = "after_check" in marks or "without_extensions" in marks
        counts = {
            tuple(sum(is_selected(it, folder, marks) for it in parts) for parts in runs)
            for folder in ({Path("tests/project")} if is_only_in_project else folders)
        }
        assert counts == {beyond_ci.get(marks, (1, 1, 0, 0))}, marks
    assert all((ROOT / path).is_dir() for parts in runs for each in parts for path in each.paths)


@pytest.mark.slow
def test_pytest_lists_its_failures_for_a_shell_and_the_time_of_each_test(pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makepyfile(
        test_a="import pytest\n@pytest.mark.parametrize('it', ['', 'a - $b'])\n"
        "def test_fails(it): assert not it\ndef test_errs(missing): pass"
    )

    lists = ("--list-failures=failed", "--list-times=times")
    pytester.runpytest("-p", "tests.support.harness.ci_options", *lists)

    listed = shlex.split((pytester.path / "failed").read_text())
    assert listed == ["test_a.py::test_errs", "test_a.py::test_fails[a - $b]"]
    times = [line.split(" ", 1) for line in (pytester.path / "times").read_text().splitlines()]
    assert {test for _, test in times} == {*listed, "test_a.py::test_fails[]"}
    assert all(float(seconds) >= 0 for seconds, _ in times)


@pytest.mark.parametrize("which", ["", "long", "longest"])
def test_the_matrix_of_the_workflow_is_the_list_of_parts(which, ci, tmp_path):
    step = yaml.safe_load(WORKFLOW.read_text("utf-8"))["jobs"]["list"]["steps"][-1]
    variables = os.environ | {"WHICH": which, "GITHUB_OUTPUT": "output"}

    subprocess.run(["bash", "-ec", step["run"]], cwd=tmp_path, env=variables, check=True)

    listed = yaml.safe_load((tmp_path / "output").read_text().removeprefix("parts="))
    assert listed == ci("--list", *which.split()).stdout.split()


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [("actionlint", WORKFLOW), ("shellcheck", *(ROOT / ".ci").iterdir())],
    ids=lambda it: it[0],
)
def test_the_linters_find_nothing_in_the_workflow_and_the_scripts(command):
    if shutil.which(command[0]) is None:
        pytest.skip(f"{command[0]} is not installed: see .ci/tools")

    done = subprocess.run(command, capture_output=True, text=True, check=False)

    assert (done.returncode, done.stdout) == (0, "")


def test_a_list_of_something_unknown_is_refused(ci):
    done = ci("--list", "nonsense")

    assert done.returncode == 2
    assert "--list takes 'long', 'longest' or nothing, not 'nonsense'" in done.stderr
