"""The shrinker that all kinds of runs share."""

from random import Random

import pytest

from malachi_model.checker.support.errors import EndlessRuleError, RuleError
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.shrinking import Shrinker


def shrunk(steps, fails):
    """Return what the shrinker keeps of some steps, given a test of whether a run still fails."""
    return list(Shrinker(steps, lambda fewer: fewer if fails(fewer) else None).shrink())


@pytest.mark.parametrize("seed", range(10))
def test_exactly_the_needed_steps_stay_in_their_order(seed):
    dice = Random(seed)
    steps = range(dice.randrange(5, 200))
    needed = set(dice.sample(steps, dice.randrange(5)))

    assert shrunk(steps, needed.issubset) == sorted(needed)


def test_each_removal_may_allow_the_next():
    def fails(steps):  # only the first step of the last failing run can go
        is_next = steps == last[0][1:] and 9 in steps
        if is_next:
            last[0] = steps
        return is_next

    last = [tuple(range(10))]

    assert shrunk(last[0], fails) == [9]


def test_nothing_is_tried_once_the_budget_is_used_up():
    tried = []

    assert Shrinker(range(40), tried.append, lambda: len(tried) < 3).shrink() == range(40)
    assert len(tried) == 3


@pytest.mark.parametrize("error", [ValueError, RuleError, EndlessRuleError])
def test_an_error_leaves_the_shortest_run_so_far_and_is_reported_once(error, capsys):
    def fails(steps):
        if len(steps) < 4:
            raise error("in a candidate")
        return True

    assert shrunk(range(8), fails) == [0, 1, 2, 3]
    assert capsys.readouterr().err.count("could not finish shrinking") == 1


@pytest.mark.parametrize("error", [KeyboardInterrupt, BrokenPipeError, CommandError])
def test_what_ends_a_command_also_ends_its_shrinking(error):
    def fails(_steps):
        raise error("stop")

    with pytest.raises(error):
        shrunk(range(8), fails)
