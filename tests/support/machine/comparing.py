"""Asserts that the search of a machine finds what the textbook search and a plain walk find."""

from typing import NamedTuple
from unittest.mock import patch

from malachi_model.checker.search import textbook
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.explore.options import Options
from malachi_model.checker.search.report import Report
from tests.support.machine.plain_walk import walk

FALLBACK = "each step gets the whole state"


class Searched(NamedTuple):
    """The report of a search, and the warnings that it has not used its trees."""

    report: Report
    fallbacks: list[str]

    @property
    def broken(self):
        """The names of the violated invariants."""
        return {invariant.name for invariant in self.report.laws if invariant.verdict == "broken"}


def searched(model, **options):
    """Search a model as `check` does."""
    warnings = []
    report = search(model, options=Options(warn=warnings.append, **options))
    return Searched(report, [it for it in warnings if FALLBACK in it])


def reduced(machine, model, **options):
    """Search a model with each reduction that applies, however small it is."""
    with patch.object(machine.passes, "EXACT_STATES", 0):
        return searched(model, **options)


def compared(machine, budget, protocol="documented", **constants):
    """Search a machine in four ways, assert that they agree, and return the usual search."""
    model = machine.model_of(budget, protocol, **constants)
    plain = walk(machine, machine.start(protocol, **constants), budget)
    size = plain.states, plain.transitions, plain.depth
    assert textbook.search(model) == (*size, plain.broken), "the model's steps are wrong"

    exact, smaller = searched(model), reduced(machine, model)
    for found in (exact, smaller):
        report = found.report
        assert found.broken == plain.broken, (found.broken, plain.broken)
        assert report.verdict == ("broken" if plain.broken else "holds"), report.verdict
        assert {*report.missed_goals} == {f"a {it} that was sent arrives" for it in plain.stuck}
        if plain.broken:
            assert len(report.trace.moves) == plain.depth, (report.trace.moves, plain.depth)
            assert report.trace.law.name in plain.broken
            assert len(machine.transitions.run_of(model, report.trace)) == plain.depth
            assert machine.transitions.harm_at_end(model, report.trace)
    found_size = exact.report.states, exact.report.transitions, exact.report.depth
    assert found_size == size, (found_size, size)
    assert smaller.report.states <= plain.states, (smaller.report.states, plain.states)
    assert smaller.fallbacks == exact.fallbacks, smaller.fallbacks
    return exact
