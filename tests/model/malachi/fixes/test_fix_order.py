"""The advised order has each complete fix once, after all that it builds on."""

from malachi_model.checker.bugs.bugs import BUGS, FIRST
from malachi_model.checker.bugs.plan import (
    FIX_ORDER,
    PLAN,
    advised_changes,
    step_of,
)


def test_the_order_has_each_complete_fix_once_and_each_step_closes_a_bug():
    changes = [name for step in FIX_ORDER for name in step.changes]

    assert sorted(changes) == sorted({it for bug in BUGS.values() for it in advised_changes(bug)})
    assert [name for name in changes if name in PLAN] == list(PLAN)
    assert all(step.closes for step in FIX_ORDER)
    assert all(step_of(BUGS[name]) for name in FIRST if not BUGS[name].unrepaired)


def test_a_repair_comes_after_the_fixes_of_the_bugs_that_it_makes_more_likely():
    for step in FIX_ORDER:
        for name in PLAN.keys() & step.changes:
            assert step.before.issuperset(PLAN[name].after)
