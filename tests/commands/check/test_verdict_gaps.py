"""No violation is lost in the cache, the search of a cluster, the check of a fix or JUnit."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from malachi_model.checker.check import ci_reports
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.parallel.parallel_searches import Searches
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.protocols.protocols import DOCUMENTED, TODAY
from malachi_model.checker.search.explore import search

pytestmark = pytest.mark.slow

HEAL = """
[heal-once]
sentence = "the copying may fail"
world.faults = 1
[heal-once.world.script]
callers = "today"
brokers = 4
replicas = 3
unreliable = ["followers"]
first = ["f1 produces a0, but it misses b3", "f1 rolls", "b1 stops"]
together = [["f2 heals"]]
last = []
"""


def test_todays_runs_do_not_take_the_cached_result_of_the_documented_ones(tmp_path, monkeypatch):
    monkeypatch.setenv("MALACHI_MODEL_CACHE", str(tmp_path))
    monkeypatch.delenv("MALACHI_MODEL_NO_CACHE", raising=False)
    documented, today = (each.sampler().sample(range(1), None) for each in (DOCUMENTED, TODAY))
    with Searches() as searches:
        list(searches.run_all([], 1, [documented]))

        assert (searches.has_result(documented), searches.has_result(today)) == (True, False)


def test_the_search_of_the_cluster_reports_a_step_invariant_of_the_control_plane():
    model = scope_named("client-split").build()
    of_plane = next(each for each in model.step_laws if not each.together)
    false = replace(of_plane, holds=lambda *_: False)

    report = search(replace(model, step_laws=(false,)))

    assert (report.engine, report.verdict) == ("cluster", "broken")


def test_a_fix_that_does_harm_only_after_a_fault_fails_in_a_scope(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("malachi-conform.toml").write_text('fixed = ["late-removal:mine.py"]\n')
    Path("mine.py").write_text("def may_name(original, healing):\n    return True\n")
    Path("heal.toml").write_text(HEAL)

    assert run(["check", "--jobs", "1", "heal.toml"]) == 1


def test_junit_fails_an_invariant_that_a_known_bug_and_a_new_one_violate():
    scope = scope_named("client-late-deletion")
    report = search(scope.build())
    both = replace(next(each for each in report.laws if each.but_for), verdict="broken")

    case = ci_reports._invariant_test(scope, report, both, SimpleNamespace(), "")  # noqa: SLF001 - no scope has both

    assert case.failures
