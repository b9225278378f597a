"""Two ways in which a new invariant could hold without checking anything.

It could never be called, or it could read a field of `truth` that a search leaves empty. Invariants
of segments get no client `calls`, and those of changes and answers get no `stores`.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.search.explore import search
from malachi_model.checker.support.errors import ModelError
from malachi_model.extensions.target.model.invariants import invariant_checker
from malachi_model.extensions.target.model.invariants.listing_invariants import Change
from malachi_model.extensions.target.model.invariants.truth import Call
from malachi_model.extensions.target.model.random.random_runs import play_seed
from malachi_model.extensions.target.model.scope_model import build_model
from malachi_model.extensions.target.model.scopes.bounds import Bounds
from malachi_model.extensions.target.model.scopes.history_variables import SAFETY
from malachi_model.extensions.target.model.scopes.withheld import NO_CALLS, NO_STORES, visible_calls
from malachi_model.reference.target.values import Segment

pytestmark = pytest.mark.slow
RUNS = 60


@pytest.fixture
def called(monkeypatch):
    """The invariants that runs have called. Those of a search get only what a search gives them."""
    found = set()
    violations_of = invariant_checker.violations_of

    def as_in_a_search(invariants, truth, subject):
        found.update(invariants)
        if isinstance(subject, Segment):
            truth = replace(truth, calls=NO_CALLS)
        elif isinstance(subject, Change | Call):
            truth = replace(truth, stores=NO_STORES, calls=visible_calls(truth.calls, subject))
        return violations_of(invariants, truth, subject)

    monkeypatch.setattr(invariant_checker, "violations_of", as_in_a_search)
    return found


def test_each_safety_invariant_is_called_and_reads_nothing_that_a_search_leaves_out(called):
    for seed in range(RUNS):
        assert not play_seed(seed).broken

    assert called == set(invariant_checker.SAFETY_INVARIANTS)


@pytest.mark.usefixtures("called")
@pytest.mark.parametrize(
    ("kind", "field"),
    [
        ("OF_SEGMENTS", "calls"),
        ("OF_CHANGES", "stores"),
        ("OF_ANSWERS", "stores"),
    ],
)
def test_an_invariant_that_reads_what_a_search_leaves_out_is_noticed(monkeypatch, kind, field):
    def reads_too_much(truth, _subject):
        list(getattr(truth, field))

    monkeypatch.setattr(invariant_checker, kind, (reads_too_much,))

    with pytest.raises(ModelError, match=f"truth.{field} is only for"):
        list(map(play_seed, range(RUNS)))


@pytest.mark.parametrize("is_lossy", [False, True], ids=["plain", "covering"])
@pytest.mark.parametrize(
    ("kind", "field"),
    [("of_segments", "calls"), ("of_changes", "stores"), ("of_answers", "stores")],
)
def test_a_search_stops_at_an_invariant_that_reads_what_it_leaves_out(kind, field, is_lossy):
    def reads_too_much(truth, _subject):
        list(getattr(truth, field))

    bounds = Bounds(2, replicas=2, requests=("p1 asks f1 to produce a",), repeats=is_lossy)
    invariants = replace(SAFETY, **{kind: (reads_too_much,)})

    with pytest.raises(ModelError, match=f"truth.{field} is only for"):
        search(build_model("test", bounds, invariants=invariants))
