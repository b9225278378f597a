"""The small models run by name, and no default command loads them."""

import os
import subprocess
import sys

import pytest

from malachi_model.checker.check import selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.model.malachi.scopes.naming import is_archived
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.report.malachi.bugs import expectations
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.versions.invariant_files import InvariantFiles
from malachi_model.extensions.archive.scopes.naming import settings_by_name
from tests.support.harness.plans import unsampled_plan

LOADED = """
import sys
print(*(it for it in sys.modules if ".archive.mechanisms" in it))
"""
COMMAND = """
import sys
from malachi_model.checker.commands.main import run
assert run(sys.argv[1:]) == 0
"""
KEYS_OF_A_DEEP_CHECK = """
from malachi_model.checker.check.searching import job_of
from malachi_model.checker.model.parallel.parallel_searches import Searches
from tests.support.harness.plans import unsampled_plan

plan, cache = unsampled_plan("--deep", "--protocol", "documented"), Searches()
jobs = [*map(job_of, plan.scopes), *(it.job for it in plan.records())]
for task in (*jobs, *plan.campaigns.samples()):
    cache.has_result(task)
assert cache.is_all_cacheable
"""


def loaded_by(program, *arguments):
    """The modules of the archive's models that a program loads while the cache is on."""
    variables = os.environ | {"MALACHI_MODEL_NO_CACHE": "0"}
    command = [sys.executable, "-c", program + LOADED, *arguments]
    return subprocess.check_output(command, env=variables, text=True).splitlines()[-1].split()


def small_parts(plan):
    """Whether a plan has a small model among its scopes, and whether in its self-test."""
    in_self_test = any(is_archived(search.scope) for search in plan.records())
    return any(scope.is_archived for scope in plan.scopes), in_self_test


def test_the_core_knows_the_name_of_each_scope_without_loading_it():
    assert [name for name in settings_by_name() if not is_archived(name)] == []


@pytest.mark.long_except("scopes", "findings", "check client-roll")
@pytest.mark.slow
@pytest.mark.parametrize(
    "line", ["scopes", "findings", "findings refused-command", "check client-roll"]
)
def test_a_default_command_loads_no_small_model(line, tmp_path, monkeypatch):
    monkeypatch.setenv("MALACHI_MODEL_CACHE", str(tmp_path))

    assert loaded_by(COMMAND, *line.split()) == []


@pytest.mark.slow
def test_the_keys_of_a_deep_check_need_no_small_model():
    assert loaded_by(KEYS_OF_A_DEEP_CHECK) == []


@pytest.mark.slow
def test_a_named_scope_loads_them(tmp_path, monkeypatch):
    monkeypatch.setenv("MALACHI_MODEL_CACHE", str(tmp_path))

    assert loaded_by(COMMAND, "check", "overlap-raft") != []


@pytest.mark.parametrize("options", ["", "--all-defects", "--deep"])
def test_a_check_leaves_them_out(options):
    assert small_parts(unsampled_plan(*options.split())) == (False, False), "run `make record`"


@pytest.mark.parametrize("option", ["--record", "--exhaustive"])
def test_these_options_include_them(option):
    assert small_parts(unsampled_plan(option)) == (True, True)


def test_an_edited_invariant_includes_them(monkeypatch):
    monkeypatch.setattr(InvariantFiles, "are_recorded", lambda _: False)

    assert small_parts(unsampled_plan()) == (True, True)


def test_a_users_rule_leaves_them_out(tmp_path):
    file = tmp_path / "mine.py"
    file.write_text("def produce_plan(original, *given):\n    return original(*given)\n")

    assert small_parts(unsampled_plan("--with", str(file))) == (False, False)


@pytest.mark.slow
def test_a_defect_that_its_script_misses_fails_the_check(monkeypatch, capsys):
    record = expectations.expectation_of(defect_named("D02"))
    monkeypatch.setattr(selected_scopes, "SCOPES", ())
    monkeypatch.setattr(expectations, "expected_records", lambda: [record])
    monkeypatch.setattr(expectations, "host_of", lambda _: "client-nowhere")

    assert run(["check", "--all-defects", "--protocol", "documented", "--jobs", "1"]) == Exit.BROKEN
    assert "D02 is not caught" in capsys.readouterr().out


@pytest.mark.long
@pytest.mark.parametrize(
    "name", [it.name for it in SCOPES if it.is_archived and it.level is Level.QUICK]
)
def test_a_scope_has_its_recorded_numbers_and_reaches_its_goals(name):
    assert run(["check", name, "--jobs", "1"]) == Exit.OK
