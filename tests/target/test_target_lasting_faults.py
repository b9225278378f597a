"""Service under faults that last."""

from malachi_model.checker.model.network.actions import LoseDisk
from malachi_model.checker.model.network.random_runs import play_script
from malachi_model.checker.model.network.service import Serve
from malachi_model.spec.vocabulary import Placement
from tests.support.target_edits import edited
from tests.support.target_stage import Stage, batch


def test_a_frontend_that_waits_for_a_primary_that_is_cut_off_breaks_service():
    def breaches():
        found = []
        for seed in range(4):
            stage = Stage()
            stage.produce("a")
            plan = Serve(seed, ("t",), cuts_off_a_primary=True)
            found += play_script(stage.network.layout, [*stage.script, plan]).broken
        return found

    assert breaches() == []
    with edited("jobs", "silence=job.silence if is_same else 0", "silence=0"):
        assert "every_valid_request_succeeds" in breaches()


def test_a_produce_gets_past_a_lost_disk_that_is_the_only_one_not_suspected():
    """[TGT-24]"""
    stage = Stage()
    stage.do(LoseDisk("b1"))
    stage.tick("f1", suspects=("b2", "b3"))

    request = stage.begin(batch("a"))

    assert isinstance(stage.result(request), Placement)
    assert stage.segment().primary == stage.network.store_of("b1").disk
