"""The harm of a counterexample is told from the run."""

from dataclasses import replace

import pytest

from malachi_model.checker.model.defects.defects import defect_named
from malachi_model.checker.model.defects.harms import HARMS
from malachi_model.checker.model.defects.seeding import judged_by
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.run_harm import describe_harm
from malachi_model.checker.search.explore import search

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
