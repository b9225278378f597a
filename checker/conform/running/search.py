"""The second half of `conform run`: a search of the machine with the user's frontend.

Comparing calls finds nearly every regression, but cannot judge another design. The search can, and
it shows what a difference means for a client.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from malachi_model.checker.conform.frontend.reports.summary import SearchResults, Summary
from malachi_model.checker.conform.running.options import RunOptions
from malachi_model.checker.conform.searching.bug_budgets import limit_of_variations
from malachi_model.checker.conform.searching.process import MISSING
from malachi_model.checker.conform.searching.search import AdapterSearch, Setup
from malachi_model.checker.conform.searching.selection import Selection, select
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE
from malachi_model.checker.support.verdicts import Conclusion, Item, Untested
from malachi_model.checker.support.wording import counted

Search = Callable[[AdapterSearch, Selection, int, Path | None], tuple[Conclusion, list[str]]]
"""Takes a selection through the stages of `check`, and returns its verdict and its lines."""
AFTER_A_DIFFERENCE = (
    "machine:produce=2,roll=1,fail_over=1",
    "machine:produce=2,split=1,lose_command=1,consume=1,keys=2,batch=2,frontends=1",
)
"""Further budgets in which mistakes of ports have done harm. They are too dear for every run."""
SMALL = 2_000
"""A frontend that makes our calls is searched only in the budgets with at most so many states."""
AGAIN = "See it again: "


def searched(asked: RunOptions, summary: Summary, search: Search) -> SearchResults:
    """Search the machine after some scenarios, or say why not."""
    selection = selection_for(asked, summary)
    if not selection.budgets:
        return SearchResults(tuple(selection.untested))
    shares = len({*selection.shares})
    with AdapterSearch(selection.setup, shares=shares) as engine:
        if not engine.sends_digest(selection.budgets[0]):
            return asked.without_search("the adapter sends no digest")
        conclusion, lines = search(engine, selection, asked.jobs, asked.config)
    if not asked.is_as_configured:  # `check --adapter` would test something else
        lines = [line for line in lines if not line.startswith(AGAIN)]
    advice = next((it[6:] for it in conclusion.lines if it.startswith("Next: ")), "")
    items = tuple(_keeping_the_verdict(conclusion, has_own_ways=bool(asked.adapter.fixed.own_ways)))
    return SearchResults(items, tuple(lines), advice, limit_of_variations(items))


def selection_for(asked: RunOptions, summary: Summary) -> Selection:
    """Return the budgets that are searched after some scenarios."""
    setup = Setup(asked.adapter, asked.limits)
    further = AFTER_A_DIFFERENCE if summary.causes else ()
    selection = select(setup, [MACHINE, *further], None, asked.repairs)
    excused = selection.budgets[-len(further) - 1].excused
    budgets = [
        it if it.is_chosen else it._replace(excused=excused, is_default=True)
        for it in selection.budgets
    ]
    fixed = asked.adapter.fixed
    if summary.known_count and not fixed.own_ways:
        # A known failure must not fail the run, but it never excuses a declared fix.
        kept, reason = [it for it in budgets if it.bug], "known failures may break them"
    elif summary.causes or fixed.own_ways or fixed.own:
        return selection._replace(budgets=budgets)
    else:
        kept = [it for it in budgets if not it.scope.size or it.scope.size.states <= SMALL]
        reason = "no scenario shows a difference; `check machine --adapter` searches them"
    name = counted(len(budgets) - len(kept), "further budget")
    left_out = [Untested(name, reason, is_optional=True)] * (len(kept) < len(budgets))
    return selection._replace(budgets=kept, untested=[*left_out, *selection.untested])


def _keeping_the_verdict(conclusion: Conclusion, *, has_own_ways: bool) -> Iterator[Item]:
    """Let a pass do without a call that an adapter may lack, if the scenarios judge all fixes."""
    for item in conclusion.items:
        if isinstance(item, Untested) and item.kind == MISSING and not has_own_ways:
            yield replace(item, is_optional=True)
        else:
            yield item
