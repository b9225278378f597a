"""The second half of `conform run`: a search of the machine with the user's frontend.

Comparing calls finds nearly every regression, but cannot judge another design. The search can, and
it shows what a difference means for a client.
"""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from malachi_model.checker.conform.frontend.results.summary import HARM, SearchResults, Summary
from malachi_model.checker.conform.searching.bug_budgets import limit_of_variations
from malachi_model.checker.conform.searching.process import MISSING
from malachi_model.checker.conform.searching.search import AdapterSearch, Setup
from malachi_model.checker.conform.searching.selection import Selection, select
from malachi_model.checker.conform.stages.options import RunOptions
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE
from malachi_model.checker.support.verdicts import Failed, Item, Untested
from malachi_model.checker.support.wording import counted

Search = Callable[[AdapterSearch, Selection, int, Path | None, Path | None], SearchResults]
"""Takes a selection through the stages of `check`, and returns what it has found."""
AFTER_A_DIFFERENCE = (
    "machine:produce=2,roll=1,fail_over=1",
    "machine:produce=2,split=1,lose_command=1,consume=1,keys=2,batch=2,frontends=1",
)
"""Further budgets in which mistakes of ports have done harm. They are too dear for every run."""
SMALL = 2_000
"""A frontend that makes our calls is searched only in the budgets with at most so many states."""


def searched(asked: RunOptions, summary: Summary, search: Search) -> SearchResults:
    """Search the machine after some scenarios, or say why not."""
    selection = selection_for(asked, summary)
    if not selection.budgets:
        return SearchResults(tuple(selection.untested))
    shares = len({*selection.shares})
    with AdapterSearch(selection.setup, shares=shares) as engine:
        if not engine.sends_digest(selection.budgets[0]):
            return asked.without_search("the adapter sends no digest")
        # `check --adapter` repeats a counterexample only if the configuration names this frontend.
        config = asked.config if asked.is_as_configured else None
        found = search(engine, selection, asked.jobs, config, asked.reports.save)
    needs_all = asked.accept or bool(asked.adapter.fixed.own_ways)
    items = tuple(_in_this_verdict(item, needs_all=needs_all) for item in found.items)
    return found._replace(items=items, limits=limit_of_variations(items))


def selection_for(asked: RunOptions, summary: Summary) -> Selection:
    """Return the budgets that are searched after some scenarios."""
    setup, fixed = Setup(asked.adapter, asked.limits), asked.adapter.fixed
    further = AFTER_A_DIFFERENCE if summary.differs else ()
    selection = select(setup, [MACHINE, *further])
    excused = selection.budgets[-len(further) - 1].excused
    budgets = [
        # The default budgets that an open bug breaks have no recorded size.
        it._replace(seeks_fixes=summary.differs and it.is_default and not it.scope.size)
        if it.is_chosen
        else it._replace(excused=excused, is_default=True)
        for it in selection.budgets
    ]
    if summary.differs or fixed.own_ways or fixed.own:
        return selection._replace(budgets=budgets)
    kept = [it for it in budgets if not it.scope.size or it.scope.size.states <= SMALL]
    name = counted(len(budgets) - len(kept), "further budget")
    reason = "no scenario shows a difference; `check machine --adapter` searches them"
    left_out = [Untested(name, reason, is_optional=True)] * (len(kept) < len(budgets))
    return selection._replace(budgets=kept, untested=[*left_out, *selection.untested])


def _in_this_verdict(item: Item, *, needs_all: bool) -> Item:
    """Name a violation as harm. A pass can do without a call that an adapter may lack."""
    if isinstance(item, Failed) and item.kind == "broken":
        return replace(item, kind=HARM)
    if isinstance(item, Untested) and item.kind == MISSING and not needs_all:
        return replace(item, is_optional=True)
    return item
