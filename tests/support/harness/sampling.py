"""Sorts the cases of a parametrised test into quick, slow and long ones.

A test of every seeded defect may take an hour. With these marks, `make test` runs a few of its
cases, CI runs a larger sample, and `make test-long` runs the rest.
"""

import tomllib
from pathlib import Path
from random import Random

import pytest

PROJECT = Path(__file__).parents[3] / "pyproject.toml"
VERSION = tomllib.loads(PROJECT.read_text("utf-8"))["project"]["version"]


def mark_cases(cases):
    """Mark the cases of one test function as its `slow_except` and `long_except` say.

    `slow_except("D02", "D09")` marks all cases as slow, except two with these ids.
    `slow_except(every=10)` leaves out the first case, the eleventh, and so on. `long_except` takes
    the same arguments, and also leaves out the cases that `slow_except` keeps quick. A long test
    is always slow too.
    """
    quick, sampled = kept_by(cases, "slow_except"), kept_by(cases, "long_except")
    for index, case in enumerate(cases):
        if sampled is not None and index not in sampled | (quick or set()):
            case.add_marker(pytest.mark.long)
        if case.get_closest_marker("long") or (quick is not None and index not in quick):
            case.add_marker(pytest.mark.slow)


def kept_by(cases, name):
    """Return the indexes of the cases that a mark keeps; None if the test lacks the mark."""
    mark = cases[0].get_closest_marker(name) if cases else None
    if mark is None:
        return None
    ids = [case.callspec.id for case in cases]
    if unknown := sorted({*mark.args} - {*ids}):
        pytest.fail(f"{cases[0].originalname} has no case {unknown[0]}: fix its {name}")
    kept = {index for index, each in enumerate(ids) if each in mark.args}
    if not mark.args or "every" in mark.kwargs:
        kept.update(range(0, len(ids), mark.kwargs["every"]))
    return kept


def sample_and_sweep(name, sample, sweep):
    """Parametrise a test by the value `sample` for CI, and by `sweep` for `make test-long`."""
    whole = pytest.param(sweep, id="sweep", marks=pytest.mark.long)
    return pytest.mark.parametrize(name, [pytest.param(sample, id="sample"), whole])


def sample_of_version(names, count, version=VERSION):
    """Draw from cases that are too costly even for `long`. Each version draws anew."""
    # Each name has its own lot, so that a new one does not replace the whole sample.
    return sorted(names, key=lambda name: Random(f"{version} {name}").random())[:count]
