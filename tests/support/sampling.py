"""The mark `slow_except`, which keeps a few cases of a parametrised test in `make test`."""

import pytest


def mark_slow_cases(cases):
    """Mark the cases of one test function as slow, except those that its `slow_except` keeps.

    `slow_except("D02", "D09")` keeps two cases by their ids. `slow_except(every=10)` keeps the
    first case, the eleventh, and so on.
    """
    mark = cases[0].get_closest_marker("slow_except") if cases else None
    if mark is None:
        return
    ids = [case.callspec.id for case in cases]
    kept = mark.args or ids[:: mark.kwargs["every"]]
    if unknown := sorted({*kept} - {*ids}):
        pytest.fail(f"{cases[0].originalname} has no case {unknown[0]}: fix its slow_except")
    for case in cases:
        if case.callspec.id not in kept:
            case.add_marker(pytest.mark.slow)
