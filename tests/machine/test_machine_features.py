"""Redirects, cuts, a stale coordinator, TTL, group commit and the manual seal."""

import re

import pytest

from malachi_model import check
from malachi_model.checker.machine.steps.moves import start_in
from malachi_model.checker.model.scopes.scopes import no_such_scope, scope_named
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.optional.manual_seal import lose_followers
from malachi_model.reference.machine.optional.requests import close, write
from malachi_model.reference.machine.optional.streams import connect
from malachi_model.reference.machine.optional.ttl import lapse
from malachi_model.reference.machine.state import ROOT
from malachi_model.spec.vocabulary import SegmentId

S0, S1 = SegmentId(ROOT, 0), SegmentId(ROOT, 1)
HARMS = {
    "forked-tail": ("produce=2,crash=1", "acknowledged_is_durable", "produce=2,restart=1"),
    "gap-before-empty": (
        "write=2,close=3,connect=1,lapse=1,frontends=1",
        "new_record_is_read",
        "write=2,close=2,lapse=1,frontends=1",
    ),
    "manual-cut": (
        "produce=1,roll=1,lose_followers=1,seal_by_hand=1",
        "sealed_records_are_held",
        "produce=1,lose_followers=1,seal_by_hand=1",
    ),
    "uncommitted-read": (
        "produce=1,roll=1,fail_over=1,trim=1",
        "sealed_records_are_held",
        "produce=1,roll=1,fail_over=1",
    ),
}
"""For each bug a budget, the invariant that it violates, and a control that lacks one step."""


def after(budget, *steps):
    """Return the state after some steps, each a frontend, an action and its arguments."""
    state = start_in(scope_named(f"machine:{budget}").build())
    for frontend, action, *arguments in steps:
        state = invariants.run(state, (frontend,), action, *arguments)
    return state


@pytest.mark.slow
@pytest.mark.parametrize("bug", HARMS)
def test_a_feature_does_its_harm_by_a_named_bug_and_its_control_holds(bug):
    budget, invariant, control = HARMS[bug]

    result = check(f"machine:{budget},callers=today")

    assert result.invariant == invariant
    assert re.findall(r"known bug ([\w-]+)", " ".join(str(result).split())) == [bug]
    assert check(f"machine:{control},callers=today").verdict == "holds"


@pytest.mark.slow
@pytest.mark.parametrize("bug", ["forked-tail", "gap-before-empty", "manual-cut"])
def test_the_fix_of_a_bug_ends_the_harm_of_its_feature(bug):
    assert check(f"machine:{HARMS[bug][0]},callers=today,fixes={bug}").verdict == "holds"


@pytest.mark.parametrize(
    "budget", ["produce=1,callers=today", "produce=1,seal_by_hand=1,callers=v0.28.3"]
)
def test_the_fix_of_a_bug_that_a_budget_lacks_is_refused(budget):
    assert "has no such bug" in no_such_scope(f"machine:{budget},fixes=manual-cut")


@pytest.mark.slow
def test_a_manual_seal_can_leave_a_record_on_one_replica_despite_the_repairs():
    """This is a stated limit."""
    budget = "machine-repaired:produce=1,pause=2,resume=2,seal_by_hand=1,stop=1"

    assert check(budget).invariant == "new_record_is_read"


def test_a_range_without_followers_takes_writes_again_only_after_a_manual_seal():
    steps = ("f1", actions.produce, b"0"), ("f1", lose_followers)
    blocked = after("produce=1,lose_followers=1,callers=today", *steps)
    with_operator = blocked.constants.added.replacements[invariants.settled]

    assert invariants.produce_succeeds(invariants.settled(blocked))
    assert invariants.produce_succeeds(with_operator(blocked)) is None


def test_a_node_that_redirects_has_registered_the_segment_and_sends_nothing():
    """[TDY-1] f2 registers s0 on b1."""
    state = after("produce=1,callers=today", ("f2", actions.produce, b"0"))

    assert state.frontends["f2"].heads[ROOT].id == S0
    assert state.metadata.segments[S0].replica_set[0] == "b1"
    assert not state.disks


def test_a_stream_without_a_batch_leaves_an_empty_segment():
    state = after("connect=1,close=1", ("f1", connect, b"0"), ("f1", close))

    assert state.metadata.segments[S0].length == 0


def test_ttl_spares_the_segment_that_a_range_ends_with():
    sealed = ("f1", write, b"0"), ("f1", close)
    budget, lapsed = "write=2,lapse=1", ("f1", lapse, 0)

    assert [*after(budget, *sealed, lapsed).metadata.segments] == [S0]
    assert [*after(budget, *sealed, sealed[0], lapsed).metadata.segments] == [S1]


@pytest.mark.parametrize("is_stale", [0, 1])
def test_a_stale_coordinator_does_not_see_what_another_frontend_has_sealed(is_stale):
    steps = ("f1", write, b"0"), ("f1", close), ("f2", actions.expire)

    state = after(f"write=1,stale_coordinator={is_stale}", *steps)

    assert (S0 in state.metadata.segments) == bool(is_stale)


def test_a_trim_cuts_the_record_that_only_a_deposed_primary_has():
    """[HEA-18] The followers never get the record."""
    state = after("produce=1")
    for action in (actions.produce, actions.append):
        (state,) = actions.outcomes(state, action, "f1")
    state.network = frozenset()
    deposed = invariants.run(state, ("f1",), actions.fail_over, "b1")

    trimmed = invariants.run(deposed, ("f1",), actions.trim)

    assert [it.copies(S0)["b1"].end for it in (deposed, trimmed)] == [1, 0]
