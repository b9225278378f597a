"""The harm of a counterexample is told from the run.

`HARMS` names the guarantees to clients, and `READINGS` those about reads. `SHOWN_IN` gives, for
some seeded defects, a scope in which they violate one.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.invariants.of_harm import broken_invariants
from malachi_model.checker.model.malachi.cluster.state import record_named
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.model.scopes.defect_harms import HARMS, witness_defects
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.malachi.runs.answer_harm import READINGS, describe_answer
from malachi_model.checker.report.run_harm import describe_harm
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.spec.answers import Consumed, Stream
from malachi_model.spec.vocabulary import RangeId

SHOWN_IN = {
    "D09": "client-roll",
    "D02": "client-roll",
    "D07": "client-age",
    "D33": "client-groups",
    "D150": "client-holes",
    "D21": "client-refused",
    "D03": "open-rolled:acts=2",
}


@pytest.mark.slow_except(every=12)
@pytest.mark.parametrize("name", SHOWN_IN)
def test_harm_is_what_a_client_meets_in_the_last_step(name, golden):
    model = judged_by(defect_named(name).put_into(SHOWN_IN[name]), HARMS)
    trace = search(model).trace

    said = describe_harm(replace(scope_named(SHOWN_IN[name]), build=lambda: model), trace)

    assert said.startswith(f"in step {len(trace.moves)}, ")
    golden("check", f"{trace.moves[-1].label}\n{trace.law.name}: {said}")


@pytest.mark.slow
@pytest.mark.parametrize("invariant", READINGS)
def test_the_harm_of_a_read_is_that_of_the_promise_which_breaks(invariant, golden):
    """Each guarantee has one seeded defect as its example, whose description is compared."""
    (defect,) = witness_defects(invariant)
    scope = replace(scope_named(defect.scope), build=defect.build)

    said = describe_harm(scope, search(defect.build()).trace)

    golden("check", f"{invariant}: {said}")


def test_a_record_that_two_ranges_deliver_is_named_with_both():
    """A consumer gets a0 from both r1 and r2. The other fields of the read do not matter here."""
    record, none = record_named("a0"), frozenset()
    streams = [Stream(RangeId("t", at), range(4), (record,), (), "caught up") for at in (1, 2)]
    read = Consumed(tuple(streams), none, none, none, none, 1, 1)

    assert "no_record_is_delivered_twice" in broken_invariants([read])
    said = describe_answer(read, "no_record_is_delivered_twice")
    assert said == "a consumer gets rec-a0 2 times, from t/r1 and t/r2"
