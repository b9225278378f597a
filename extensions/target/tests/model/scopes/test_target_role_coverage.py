"""The default scopes reach nearly all branches of the roles, and `check -v` says which not."""

import inspect
import re
from dataclasses import replace

import pytest

from malachi_model.checker.check import selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.parallel.parallel_searches import Searches
from malachi_model.checker.model.scopes.scopes import TARGET_SCOPES, scope_named
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.commands.protocol import TARGET
from malachi_model.extensions.target.model import role_coverage
from malachi_model.extensions.target.model.scope_model import build_model
from malachi_model.extensions.target.model.scopes.bounds import Bounds, LineError
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.reference.target import coordinator, store, vnode

PRODUCE, ROLL = "p0 asks f1 to produce a", "o0 asks f1 to roll t/r0"
ONE_BROKER = Bounds(brokers=1, replicas=1, repeats=True, most_segments=1)


def functions_reached(**settings):
    """The functions of the roles in which a search with one broker reaches some branch."""
    reached = role_coverage.reached_in("mine", replace(ONE_BROKER, **settings))
    return {each.function for each in role_coverage.all_outcomes() if each.name in reached}


@pytest.mark.slow
def test_only_the_steps_of_the_search_count():
    """Opening a segment calls `choose_brokers`.

    That counts in a searched request, but not in the setup or in a liveness check. Afterwards, the
    roles have their uninstrumented code back.
    """
    code = store.step.__code__

    searched = functions_reached(requests=(PRODUCE,))
    prepared = functions_reached(first=(PRODUCE,), service_samples=4)

    assert "choose_brokers" in searched - prepared
    assert store.step.__code__ is code


@pytest.mark.slow
def test_a_function_with_an_assertion_counts_too():
    """If pytest rewrote the `assert` in `vnode.serve`, its branches could not be measured."""
    assert "assert " in inspect.getsource(vnode.serve)

    assert "serve" in functions_reached(requests=(PRODUCE,))


@pytest.mark.slow
def test_a_verbose_check_lists_what_its_scopes_do_not_reach(monkeypatch, capsys):
    """The only scope has too few racks for its policy, so the check of racks never succeeds.

    `-v` lists that outcome, and as many others as its count says are missing.
    """
    monkeypatch.setattr(selected_scopes, "SCOPES", [scope_named("target-cramped-request-crash")])

    assert run(["check", "--protocol", "target"]) == Exit.OK
    assert "Branch outcomes" not in capsys.readouterr().out
    assert run(["check", "--protocol", "target", "-v"]) == Exit.OK

    said = capsys.readouterr().out
    reached, total = re.search(r"Branch outcomes .*: (\d+) of ([\d,]+) ", said).groups()
    listed = re.findall(r"^  reference/target/\w+\.py:\d+ in (.*)", said, re.MULTILINE)
    assert 0 < int(reached) == int(total.replace(",", "")) - len(listed)
    assert "choose_brokers: `covered < policy.min_domains` was never false" in listed
    assert "choose_brokers: `covered < policy.min_domains` was never true" not in listed


@pytest.mark.long
def test_the_default_scopes_reach_95_of_100_branch_outcomes():
    scopes = [each for each in TARGET_SCOPES if each.level is Level.QUICK]

    with Searches() as searches:
        coverage = TARGET.coverage(scopes, searches, 1)

    assert coverage.reached >= 0.95 * coverage.total, coverage.unreached


@pytest.mark.slow
@pytest.mark.parametrize(("ms", "verdict"), [(50, "broken"), (51, "holds")])
def test_a_search_checks_retention_by_age_at_the_time_that_has_passed(ms, verdict):
    """A segment may expire once it is over 50 ms old, so 1 ms too early does harm only at 50."""

    def early(node, event):
        """The coordinator takes every segment for one millisecond older than it is."""
        is_timed = hasattr(event, "now")
        return coordinator.step(node, replace(event, now=event.now + 1) if is_timed else event)

    first = (PRODUCE, ROLL, f"{ms} ms pass")
    bounds = replace(ONE_BROKER, coordinators=1, retention_max_age_ms=50, first=first)

    assert search(build_model("mine", bounds, Roles(coordinator=early))).verdict == verdict


def test_time_passes_only_before_the_search():
    with pytest.raises(LineError, match="belongs in `first`"):
        build_model("mine", replace(ONE_BROKER, ticks=("5 ms pass",)))


@pytest.mark.parametrize(
    ("setting", "said"),
    [('racks = ["x"]', "each of the 3"), ("min_domains = 2", "give each broker one")],
)
def test_a_scope_with_wrong_racks_is_refused(tmp_path, capsys, setting, said):
    (tmp_path / "mine.toml").write_text(f"[mine.network]\n{setting}\n")

    assert run(["check", str(tmp_path / "mine.toml")]) == Exit.USAGE
    assert said in capsys.readouterr().err
