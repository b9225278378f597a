"""The advised order has each complete fix once, after all that it builds on."""

from malachi_model.checker.model.malachi.bugs.bugs import BUGS
from malachi_model.checker.model.malachi.bugs.plan import FIX_ORDER, next_step, step_of


def test_the_next_step_is_the_first_with_a_bug_that_is_not_fixed():
    first, second, *_, last = FIX_ORDER

    assert next_step(()) == next_step(last.closes) == first
    assert next_step(first.closes) == step_of(BUGS[second.closes[0]]) == second
    assert next_step(BUGS) is None
