"""Each branch of the reference is reached by `check --deep`, and by runs alone, or is listed.

`Sample(repairs, seeds).play()` plays one random run for each seed. `LISTED` has the branches that
nothing reaches ("unreached"), those that only `RARE_MIXES` reach ("rare"), and those that no random
run reaches ("not_run").
"""

from fnmatch import fnmatchcase

import pytest

from malachi_model.checker.bugs.plan import FIX_ORDER
from malachi_model.checker.model.malachi.cluster.registry import ACTS, TASKS
from malachi_model.checker.model.malachi.cluster.settings import UNRELIABLE
from malachi_model.checker.model.malachi.random import drawing
from malachi_model.checker.model.parallel.campaign import Sample
from malachi_model.checker.model.scopes.defect_harms import CLIENT_SCOPES
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.explore import search
from malachi_model.reference.repair_table import REPAIRS
from tests.support.harness.branches import LISTED, all_branches_reached, missed_branches

pytestmark = pytest.mark.slow

REPAIRED = ("rolled", "split", "lagging", "healing", "expired", "operated", "pair", "single")
SCOPES = (*CLIENT_SCOPES, "race", "read-overrun-raft", *(f"open-{it}-repaired" for it in REPAIRED))
"""Two archived scopes and some of `check --deep`, of the open ones two acts.

They reach all that is not listed.
"""
SEEDS = range(850)
"""The first random runs of `check --deep` add the faults and the third acts."""
FEW_SEEDS = range(40)
"""Enough for a failover, the only step that a repair changes just for today's callers."""
ALL_FIXED = frozenset({*REPAIRS, *FIX_ORDER[-1].after})
RARE_MIXES = (
    ((), ("restart", "produce", "reshape", "refresh_view", "consume"), {"recoveries"}),
    ((), ("move_segment", "produce", "refresh", "reshape"), set()),
    ((), ("refresh", "produce", "reshape", "move_topic"), {"vnodes"}),
    (REPAIRS, ("produce", "sweep_and_fence", "replace_replica"), {"followers"}),
)
"""Few seeds draw these acts and faults together. They lead to an unrecovered ancestor, to a split
of a head without replicas or entry, to the replay of a refused merge, and to the order to delete a
copy that never was."""
NOT_DRAWN = {"demand_service", "plan_at_the_leader", "probes_are_answered", "nothing_arrives"}
NOT_DRAWN |= {"finish_healing", "come_back_blank", "open_idle_stream"}
"""The audit's own acts, the tasks of today's callers, and what only a script does."""
WITHIN_A_STEP = {
    *("has_healed", "finish_settling", "has_settled", "release", "sweep_again"),
    *("orphans_are_held", "parent_answers", "primary_answers", "send_failover"),
}
"""These run within another step, such as the last of a write-back, and are not counted."""


@pytest.mark.long
def test_a_sample_of_runs_reaches_no_branch_that_is_listed_as_unreached(tmp_path):
    # `found` names the branches that the runs missed. A listed pattern was reached if its function
    # ran and it matches none of them. `record_seal` is a control that the measurement works.
    with missed_branches(tmp_path / "report.json") as found:
        assert Sample(frozenset(REPAIRS), range(20)).play().failing is None

    never_called = {each.rpartition(": ")[0] for each in found if each.endswith(": never called")}
    patterns = [each for entry in LISTED["unreached"] for each in entry["branches"]]
    reached = [
        each
        for each in patterns
        if each.partition(": ")[0] not in never_called
        and not any(fnmatchcase(one, each) for one in found)
    ]
    assert "rolling:record_seal" not in never_called
    assert reached == []


@pytest.mark.long
def test_random_runs_soon_reach_each_act_message_and_fault():
    """Play 20 seeds at a time, and at most 600, until nothing is missing."""
    missing = {name for name, each in ACTS.items() if each.kind} | {*UNRELIABLE}
    missing |= TASKS.keys() - NOT_DRAWN - WITHIN_A_STEP

    for first in range(0, 600, 20):
        missing -= Sample(frozenset(REPAIRS), range(first, first + 20)).play().reached
        if not missing:
            break

    assert missing == set()


@pytest.mark.long
@pytest.mark.early
def test_each_branch_is_reached_by_a_search_or_listed(tmp_path):
    with all_branches_reached(tmp_path / "report.json", LISTED["unreached"] + LISTED["rare"]):
        for name in SCOPES:
            assert scope_named(name).is_searched_at(Level.DEEP)
            fewer = f"{name}:acts=2,faults=0" if name.startswith("open-") else name
            assert search(scope_named(fewer).build()).verdict == "holds"
        assert Sample(frozenset(REPAIRS), SEEDS).play().failing is None
        assert Sample(frozenset(), SEEDS, callers="today").play().failing is None
        assert Sample(ALL_FIXED, FEW_SEEDS, callers="today").play().failing is None


@pytest.mark.long
@pytest.mark.early
def test_random_runs_alone_reach_each_branch(tmp_path, monkeypatch):
    """Play the usual runs, and then force each of `RARE_MIXES`.

    The `with` block asserts the coverage. The repaired protocol must show no known bug, and the
    documented one at least eight.
    """
    usual_mix = drawing.draw_mix

    with all_branches_reached(tmp_path / "report.json", LISTED["unreached"] + LISTED["not_run"]):
        repaired = Sample(frozenset(REPAIRS), SEEDS).play()
        documented = Sample(frozenset(), SEEDS).play()
        assert Sample(frozenset(), SEEDS, callers="today").play().failing is None
        assert Sample(ALL_FIXED, FEW_SEEDS, callers="today").play().failing is None
        for repairs, names, faults in RARE_MIXES:
            mix = {"acts": [ACTS[it] for it in names], "faults": faults, "fault_rate": 0.5}
            mix["troubled"] = {ACTS[names[0]].kind}
            monkeypatch.setattr(
                drawing, "draw_mix", lambda *it, mix=mix: usual_mix(*it)._replace(**mix)
            )
            assert Sample(frozenset(repairs), range(100)).play().failing is None

    assert (repaired.runs, repaired.failing, repaired.bugs) == (len(SEEDS), None, {})
    assert (documented.runs, documented.failing) == (len(SEEDS), None)
    assert len(documented.bugs) >= 8
