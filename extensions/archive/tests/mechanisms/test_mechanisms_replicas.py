"""The model with a separate store for each replica: failover, healing and retention.

The segment s0 has the primary b3 and the followers b1 and b2. `b1.s0` is b1's copy, `f1/s0` the
frontend f1's fence, `f1.1` its first batch, and `f1.1.1` that batch's first record. The variable
`coordinator` has the task in progress, or None.

A *head* is an active segment, and the *edge* is where a sealed one ends. "Leads to" shows a
segment's replicas, the primary first.
"""

import pytest

from malachi_model.checker.model.malachi.scopes.naming import model_named
from malachi_model.checker.search import textbook
from malachi_model.checker.search.explore import search
from malachi_model.extensions.archive.mechanisms.formatting import of_copies
from malachi_model.extensions.archive.mechanisms.settings import Duty, FaultKind, ScopeSettings
from malachi_model.extensions.archive.scopes.building import build_model
from malachi_model.extensions.archive.scopes.naming import settings_named
from tests.support.searches.stepping import Run


def run(scope: str) -> Run:
    """A `Run` in the initial state of the named scope."""
    return Run(model_named(scope), of_copies, has_choices=True)


def test_a_batch_is_copied_to_the_followers_that_are_up() -> None:
    """[ROL-32] b2 is down, but b3 and b1 are a majority, so the batch is acknowledged."""
    walk = run("failover")

    walk.take("f1.1 opens a segment", "b2 stops", "f1.1 reaches s0", "f1.1 is answered")

    assert walk.shown()["s0 at b1"] == walk.shown()["s0 at b3"] == "f1.1.1 from 0"
    assert walk.shown()["s0 at b2"] == "nothing"
    assert walk.shown()["batch f1.1"] == "acknowledged in s0 at 0 to 0"


def test_a_batch_that_finds_its_primary_down_fails() -> None:
    """[ROL-34] No follower takes the batch in place of the primary b3."""
    walk = run("failover")

    walk.take("f1.1 opens a segment", "b3 stops", "f1.1 finds b3 down")

    assert walk.shown()["batch f1.1"] == "failed"


def test_a_failover_seals_what_a_majority_answers_and_moves_the_head() -> None:
    """[HEA-9, HEA-10, HEA-11] The primary stops, and the coordinator needs two fences to decide.

    It seals after the one record, and lists b1, which has that record, before the dead b3.
    """
    walk = run("failover")
    walk.take("f1.1 opens a segment", "f1.1 reaches s0", "b3 stops", "s0 is to fail over")

    walk.take("b1.s0 is fenced")
    assert not walk.outcomes("s0: decide")
    walk.take("b2.s0 is fenced", "s0: decide")

    assert walk.shown()["control plane lists"] == "s0 sealed from 0 to 1"
    assert walk.shown()["control plane leads to"] == "s0: b1 b3 b2"


def test_a_restarted_broker_keeps_its_records_and_its_fence() -> None:
    """[ROL-34] The primary stores a record, is fenced, and restarts."""
    walk = run("failover")
    walk.take("f1.1 opens a segment", "f1.1 reaches s0", "f1 fences s0", "f1/s0 closes b3.s0")

    walk.take("b3 stops", "b3 comes back")

    assert walk.shown()["s0 at b3"] == "f1.1.1 from 0, fenced"


def test_a_late_batch_lands_above_the_edge_and_is_cut_there() -> None:
    """[HEA-18] A failover seals s0 empty while its primary is down.

    The primary returns and stores a delayed batch, which the fenced followers refuse. The
    coordinator then truncates that copy.
    """
    walk = run("failover")
    walk.take("f1.1 opens a segment", "b3 stops", "s0 is to fail over", "b1.s0 is fenced")
    walk.take("b2.s0 is fenced", "s0: decide", "b3 comes back", "f1.1 reaches s0")
    assert walk.shown()["s0 at b3"] == "f1.1.1 from 0"
    assert walk.shown()["batch f1.1"] == "answered: failed"

    walk.take("b3.s0 is cut")

    assert walk.shown()["s0 at b3"] == "no record from 0, fenced"


def test_an_orphaned_fence_is_found_and_sealed() -> None:
    """[HEA-15] f1 fences the primary but records no seal.

    The coordinator's probe finds and seals it.
    """
    walk = run("failover")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1/s0 closes b3.s0")

    walk.take("s0 is probed", "s0: adopt")

    assert walk.shown()["control plane lists"] == "s0 sealed from 0 to 0"


def test_a_new_replica_is_named_behind_one_that_holds_the_segment() -> None:
    """[HEA-17, HEA-26, HEA-27, HEA-28] The primary b3 of a sealed segment stops, and b4 replaces
    it. The coordinator may list ("name") b4 only after copying, and lists it last. b3's copy is
    deleted when it returns.
    """
    walk = run("healing")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1.1 reaches s0", "f1/s0 closes b3.s0")
    walk.take("f1/s0 is recorded", "b3 stops", "s0 is short")
    assert not walk.outcomes("s0: name")

    walk.take("s0 is copied", "s0: name", "b3 comes back", "b3.s0 is scrubbed")

    assert walk.shown()["control plane leads to"] == "s0: b1 b2 b4"
    assert walk.shown()["s0 at b4"] == "f1.1.1 from 0, fenced"
    assert walk.shown()["s0 at b3"] == "nothing"


def test_a_command_that_is_lost_leads_to_no_removal() -> None:
    """[HEA-7] The command that lists the new replica is lost.

    The coordinator ends its task there, and does not go on to delete the old copy.
    """
    walk = run("healing")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1/s0 closes b3.s0", "f1/s0 is recorded")
    walk.take("b3 stops", "s0 is short", "s0 is copied", "s0: name unheard")

    assert walk.variables["coordinator"] is None


def test_a_repair_reaches_the_head_of_the_frontend_that_it_goes_through() -> None:
    """[HEA-29] The coordinator sends its seal through f2, so f2 drops s0 as its
    cached head at once.
    """
    walk = run("unheard")
    walk.take("f2.1 opens a segment", "b3 stops", "s0 is to fail over")
    assert walk.shown()["f2 head"] == "s0"

    walk.take("b1.s0 is fenced", "b2.s0 is fenced", "s0: decide")

    assert walk.shown()["f2 head"] == "none"


def test_retention_removes_the_listing_and_then_the_copies() -> None:
    """[HEA-23] No copy can be deleted while s0 is listed, so no reader is sent
    to a missing copy.
    """
    walk = run("retention")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1.1 reaches s0", "f1/s0 closes b3.s0")
    walk.take("f1/s0 is recorded", "s0 expires")
    assert not walk.outcomes("b1.s0 is removed")

    walk.take("s0 is delisted", "b1.s0 is removed", "b2.s0 is removed", "b3.s0 is removed")

    assert walk.shown()["control plane lists"] == "no segment"
    assert walk.shown()["s0 at b3"] == "nothing"
    assert walk.shown()["expired"] == "f1.1"
    assert walk.variables["coordinator"] is None


def test_a_segment_whose_removal_is_refused_keeps_its_copies() -> None:
    """[HEA-23] The coordinator's deletion is refused, so it gives up and deletes no copy.

    One coordinator alone is never refused, so the test empties the control plane by hand.
    """
    walk = run("retention")
    empty = walk.variables["control"]
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1.1 reaches s0", "f1/s0 closes b3.s0")
    walk.take("f1/s0 is recorded", "s0 expires")
    walk.variables["control"] = empty

    (refused,) = walk.outcomes("s0 is delisted")
    walk.take("s0 is delisted")

    assert refused.label == "the coordinator is refused to remove s0"
    assert walk.variables["coordinator"] is None
    assert walk.variables["control"] == empty
    assert walk.shown()["expired"] == "nothing"
    assert not any(walk.outcomes(f"{broker}.s0 is removed") for broker in ("b1", "b2", "b3"))


def test_a_segment_that_a_batch_is_under_way_to_does_not_expire() -> None:
    """[HEA-19] s0 is sealed while f1.1 is still in flight.

    It may expire only with the setting `late=1`.
    """
    names = ("f1.1 opens a segment", "f1 fences s0", "f1/s0 closes b3.s0", "f1/s0 is recorded")
    punctual, late = run("retention"), run("retention:late=1")
    punctual.take(*names)
    late.take(*names)

    assert not punctual.outcomes("s0 expires")
    assert late.outcomes("s0 expires")


def test_a_broken_failover_leaves_a_range_that_nobody_looks_at() -> None:
    """[HEA-15, P2] A failover fences both followers, and breaks off before its seal (assumption
    A9). The primary is back and unfenced, so the coordinator sees nothing to do, but no batch gets
    a majority.
    """
    walk = run("quiet:breaks=1")
    walk.take("f1.1 opens a segment", "b3 stops", "s0 is to fail over", "b3 comes back")
    walk.take("b1.s0 is fenced", "b2.s0 is fenced", "s0 breaks off")

    assert not walk.outcomes("s0 is to fail over")
    assert not walk.outcomes("s0 is probed")
    assert [each.label for each in walk.outcomes("f1.1 reaches s0")] == [
        "f1.1 reaches s0 at b3 and b1 and b2, where no majority takes it"
    ]


def test_a_consumer_can_read_records_that_only_the_primary_has() -> None:
    """[RDG-37] The batch reaches no follower ("short"), yet today's rules serve it.

    The scope "served" serves only what a majority has.
    """
    short = ("f1.1 opens a segment", "f1.1 reaches s0 short")
    today, served = run("readers"), run("served")
    today.take(*short)
    served.take(*short)

    assert today.outcomes("the consumer reads s0")
    assert not served.outcomes("the consumer reads s0")


@pytest.mark.long
def test_the_search_with_replicas_counts_the_same_as_a_textbook_search() -> None:
    bounds = ScopeSettings(
        batches=((1,), ()),
        segments=1,
        faults=1,
        kinds=frozenset({FaultKind.STOP}),
        duties=frozenset({Duty.FAILOVER, Duty.ORPHANS, Duty.OVERRUNS}),
    )
    model = build_model("small", bounds)

    report, counted = search(model), textbook.search(model)

    assert (report.states, report.transitions, report.depth) == (
        counted.states,
        counted.transitions,
        counted.depth,
    )
    assert report.states > 600


@pytest.mark.slow
def test_a_range_eventually_takes_writes_and_settles_its_rolls_after_faults_stop() -> None:
    """[HEA-15, RFR-15, P2, P10] Both scopes hold, and they do check these two liveness goals."""
    reports = [search(model_named(name)) for name in ("quiet", "sweep")]

    assert [report.verdict for report in reports] == ["holds", "holds"]
    judged_in_the_end = {invariant.name for report in reports for invariant in report.laws}
    assert "a_range_takes_writes_again" in judged_in_the_end
    assert "an_unanswered_roll_of_f2_is_settled_at_last" in judged_in_the_end


def test_a_scope_name_can_encode_other_bounds() -> None:
    bounds = settings_named("failover:batches=2+0,segments=2,faults=0")

    assert bounds is not None
    assert bounds.batches == ((1, 1), ())
    assert (bounds.segments, bounds.faults) == (2, 0)


def test_a_scope_name_can_add_a_fault_or_a_coordinator_task() -> None:
    bounds = settings_named("quiet:breaks=1,cuts=1,late=1")

    assert bounds is not None
    assert bounds.may(FaultKind.BREAK)
    assert bounds.has_duty(Duty.OVERRUNS)
    assert bounds.is_late


@pytest.mark.parametrize(
    "name",
    [
        "fail",
        "quiet:brakes=1",
        "quiet:breaks=2",
        "failover:",
        "failover:faults=x",
        "failover:segments=0",
    ],
)
def test_an_invalid_scope_name_gives_no_settings(name: str) -> None:
    assert settings_named(name) is None
