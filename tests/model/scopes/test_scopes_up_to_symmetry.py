"""Searches up to symmetry agree with whole ones: a quick part of `bench.cross_checks.agreement`.

`compared(name, model)` searches in both ways. `fencecore(frontends, segments, batches)` is a small
model of fencing, and `relay` a toy model with a liveness goal.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.model.scopes.fencecore import fencecore
from testbed.agreement import compared
from tests.support.searches.toy_models import relay

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("size", "has_defect"), [((2, 1, 1), False), ((2, 2, 1), True)])
def test_symmetry_changes_no_verdict(size, has_defect):
    found = compared("counted", fencecore(*size, has_defect=has_defect))

    assert list(found.disagreements()) == []
    assert (found.whole.trace is not None) == has_defect
    assert found.line().startswith("counted ")


def test_a_model_with_progress_goals_is_not_compared():
    assert compared("relay", relay(0)) is None


def test_two_searches_with_different_verdicts_are_reported(golden):
    """Pair the full search of a correct model with the symmetric search of a defective one."""
    holds = compared("counted", fencecore(2, 1, 1))
    broken = compared("counted", fencecore(2, 1, 1, has_defect=True))

    mixed = replace(holds, symmetric=broken.symmetric)

    golden("check", list(mixed.disagreements()))
