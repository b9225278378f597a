"""Faults from public bug reports of other log systems, put into the reference's own source."""

import inspect
import tomllib
from importlib import import_module
from pathlib import Path

import pytest

from malachi_model.checker.model.scopes.defect_harms import HARMS
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.checker.versions.patching import code_patches, patched

LIST = Path(__file__).parents[3] / "data/reported_bugs.toml"
FAULTS = tomllib.loads(LIST.read_text("utf-8"))["fault"]
NOTICED = [each for each in FAULTS if "invariant" in each]


def put_in(fault):
    """Exchange the code of the function, so that all who have imported it run the fault."""
    page, name = fault["function"].split(":")
    module, made = import_module(f"malachi_model.reference.{page}"), {}
    source = inspect.getsource(getattr(module, name))
    assert source.count(fault["old"]) == 1, f"{name} has changed: write the fault anew in {LIST}"
    exec(source.replace(fault["old"], fault["new"]), vars(module), made)  # noqa: S102 - our data
    return patched(code_patches({getattr(module, name): made[name].__code__}))


@pytest.mark.slow_except(every=17)
@pytest.mark.long_except(every=8)
@pytest.mark.parametrize("fault", NOTICED, ids=lambda fault: fault["name"])
def test_a_default_scope_notices_a_reported_fault(fault):
    scope = scope_named(fault["scope"])

    with put_in(fault):
        trace = search(judged_by(scope.build(), {fault["invariant"]})).trace

    assert scope.level is Level.QUICK
    assert trace is not None


def test_90_percent_of_reported_bugs_are_caught_and_70_percent_by_harm_to_clients():
    """There are at least 20 faults, and each that is not caught gives a reason
    under `unnoticed`.
    """
    assert len(NOTICED) >= 0.9 * len(FAULTS) >= 18
    assert sum(each["invariant"] in HARMS for each in NOTICED) >= 0.7 * len(FAULTS)
    assert all(each["unnoticed"] for each in FAULTS if each not in NOTICED)
