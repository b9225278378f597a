"""Liveness under faults that last.

`stage.is_cut` selects the messages that are always lost, and `kind(None, ...)` matches every type.
`edited(module, old, new)` takes a guard out of a role, to show that the test depends on it.
"""

import pytest

from extensions.target.tests.support.target_stage import Stage, batch, either, kind
from malachi_model.extensions.target.model.defects.arrangements import (
    acknowledge_without_one,
    first_replicas,
)
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.random.random_runs import play_script
from malachi_model.extensions.target.model.simulator.actions import LoseDisk
from malachi_model.reference.target.messages import CheckHealth, Unavailable
from malachi_model.spec.vocabulary import Placement
from testbed.defects.target_edits import edited

# This edit keeps resetting the count of a primary's silent ticks, so it is never given up.
WAITS_FOR_EVER = "jobs", "silence=job.silence if is_same else 0", "silence=0"


def violations_with_a_cut_off_primary(**settings):
    found = []
    for seed in range(4):
        stage = Stage(**settings)
        stage.produce("a")
        plan = Serve(seed, ("t",), cuts_off_a_primary=True)
        found += play_script(stage.network.layout, [*stage.script, plan]).broken
    return found


@pytest.mark.parametrize("settings", [{}, {"patience": 10, "timeout": 22}], ids=["default", "slow"])
def test_a_frontend_that_waits_for_a_primary_that_is_cut_off_breaks_liveness(settings):
    assert violations_with_a_cut_off_primary(**settings) == []
    with edited(*WAITS_FOR_EVER):
        assert "every_valid_request_succeeds" in violations_with_a_cut_off_primary(**settings)


def test_a_request_may_time_out_if_its_timeout_is_too_short_for_two_waits():
    with edited(*WAITS_FOR_EVER):
        assert violations_with_a_cut_off_primary(patience=10, timeout=21) == []


def test_a_produce_gets_past_a_lost_disk_that_is_the_only_one_not_suspected():
    """[TGT-24] The frontend suspects b2 and b3, so b1 is chosen as the primary, but its disk is
    lost.

    The produce must end up on b1's new disk.
    """
    stage = Stage()
    stage.do(LoseDisk("b1"))
    stage.tick("f1", suspects=("b2", "b3"))

    request = stage.begin(batch("a"))

    assert isinstance(stage.result(request), Placement)
    assert stage.segment().primary == stage.network.store_of("b1").disk


# The liveness phase cuts none of the following links, so no seeded defect can show these guards.


def test_a_head_opens_beside_brokers_that_only_the_vnode_cannot_reach():
    """[TGT-56] The vnode cannot reach two of the three brokers that it prefers for a new segment.

    It must remember all that stayed silent. With the edit it avoids only the latest, and the
    produce times out.
    """

    def result():
        stage = Stage(brokers=5)
        unreached = first_replicas(stage)[:2]
        stage.is_cut = either(*(kind(None, sender="v1", to=broker) for broker in unreached))
        return stage.produce("a")

    assert isinstance(result(), Placement)
    with edited("vnode", "vnode.avoided | brokers", "brokers"):
        assert result() == Unavailable()


def test_a_copy_is_healed_although_its_first_source_cannot_reach_it():
    """[TGT-65] The primary cannot reach a short copy, so healing has to try the other follower as a
    source.
    """

    def is_healed():
        stage = Stage()
        primary, _, short = acknowledge_without_one(stage)
        stage.is_cut = kind(None, sender=primary, to=short)
        stage.roll(lose=kind("Tail"))
        stage.coordinate(3 * stage.network.layout.settings.healing_patience)
        return stage.ask(CheckHealth()).is_healed

    assert is_healed()
    with edited("pacing", "sources[tries[segment_id] % len(sources)]", "sources[0]"):
        assert not is_healed()
