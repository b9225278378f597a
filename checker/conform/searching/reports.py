"""Words the results of searches with a user's frontend, for the command and the library."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.plan import advised_changes
from malachi_model.checker.conform.searching.bug_budgets import CUT_OFF, limit_of_variations
from malachi_model.checker.conform.searching.growth import GROWING
from malachi_model.checker.conform.searching.search import AdapterSearch, Result
from malachi_model.checker.conform.searching.selection import Selection
from malachi_model.checker.conform.searching.shares import Audit
from malachi_model.checker.machine.counterexamples.transitions import harm_at_end
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.cases.case_files import case_to_toml
from malachi_model.checker.model.cases.case_types import Setup
from malachi_model.checker.model.cases.scope_runs import case_of
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.model.scopes.missing_repairs import missing_repairs
from malachi_model.checker.report.common.failures import broken_lines, heading_line
from malachi_model.checker.report.malachi.runs.counterexamples import displayed_trace, trace_json
from malachi_model.checker.report.malachi.runs.malachi_stories import story_of
from malachi_model.checker.search.chosen_invariants import build_without_invariants
from malachi_model.checker.support.verdicts import Checklist, Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import counted

LIMIT = (
    "This checks your frontend inside our model of its callers, stores and control plane."
    " Larger clusters were not tried."
)
PARTIAL_FIX = " A partial fix can pass if only a larger cluster shows what it leaves."
ADD_A_DIGEST = (
    "Let each reply to a call with `digest` identify all that the frontend holds. `conform init`"
    " writes a function `digest` for your language. Its comment says what it misses, such as what"
    " a frontend keeps in a closure, a channel, an atomic or a named table."
)
ADVICE_FOR_KIND = {
    GROWING: (
        "If it is a counter that changes no reply or request, leave it out of the adapter's digest"
        " (`ignored_fields` in a binding). If only its first values matter, put it there with an"
        " upper bound."
    ),
    "hidden state": (
        "Let the digest cover all that a frontend holds, and let a fork share nothing. A function"
        " must not depend on chance, the clock or the order of a hash map. Leave out of the digest"
        " any cache that a query fills."
    ),
}


def without_invariants(scope: Scope, names: Collection[str]) -> Scope:
    """Return a budget without those of some invariants that it has."""
    if not names:
        return scope
    return replace(scope, build=lambda: build_without_invariants(scope.build, invariants=names))


def heading(engine: AdapterSearch) -> str:
    """Return the first line of a report."""
    welcome = engine.process.welcome
    version = f" (version {welcome.version})" if welcome.version else ""
    return f"frontend: {welcome.implementation}{version}"


def result_lines(result: Result) -> Iterator[str]:
    """Yield the line of a budget, or its counterexample."""
    scope, item, name = result.scope, result.item, result.budget.argument
    if result.trace is not None:
        model = scope.build()
        harm = f"{harm_at_end(model, result.trace) or result.trace.law.sentence.rstrip('.')}."
        told = story_of(scope, model, result.trace)
        heading = heading_line(scope, result.trace)
        if result.budget.saved:
            heading = f"The saved run, in {scope.name}:"
        yield from ("", *told.lines(harm, heading, is_whole=False), "")
        yield from broken_lines(scope, result.trace.law, harm)
        yield "A new process of your adapter has played this run."
    elif isinstance(item, Passed):
        known = " apart from open bugs" * result.has_known_bugs
        own = f" (for the fix of {result.budget.bug})" * bool(result.budget.bug)
        yield f"{name}{own}: no violation{known}, {counted(item.count, item.unit)}"
    elif isinstance(item, Untested) and item.kind == CUT_OFF:
        yield f"{name} (for the fix of {result.budget.bug}): {item.reason}, without a violation"
    else:
        cause = "" if item.name == scope.name else f"{item.name}: "
        verdict = "fails" if isinstance(item, Failed) else "undecided"
        yield f"{name}: {verdict}: {cause}{item.reason}"
    yield from result.notes


class Searched(NamedTuple):
    """What a verdict needs of one budget. Unlike a `Result`, it can leave a worker process."""

    name: str
    bug: str
    item: Item
    states: int | None
    """None if there was no search, as for a saved run."""
    trace: object
    """The counterexample as JSON, if there is one."""
    has_known_bugs: bool
    audit: Audit | None
    """That of the share which this budget ends."""
    gone: tuple[str, ...] = ()

    @staticmethod
    def of(result: Result, audit: Audit | None = None) -> Searched:
        """Return that part of a result."""
        trace = result.trace and trace_json(displayed_trace(result.scope, result.trace))
        states, budget = result.report.states if result.report else None, result.budget
        return Searched(
            budget.scope.name,
            budget.bug,
            result.item,
            states,
            trace,
            result.has_known_bugs,
            audit,
            result.gone,
        )


def coverage_lines(audit: Audit) -> Iterator[str]:
    """Yield how much of the frontend the searches have run."""
    yield f"different calls of your frontend: {len(audit.calls):,}"
    yield f"functions that never ran: {', '.join(sorted(audit.never_ran)) or 'none'}"


def as_json(engine: AdapterSearch, audit: Audit, results: Sequence[Searched]) -> dict[str, object]:
    """Return the field `adapter` of a JSON report, without its lines."""
    today = engine.setup.adapter.today
    return {
        "implementation": engine.process.welcome.implementation,
        **({"release": today.release.version} if today else {}),
        "calls": len(audit.calls),
        "never_ran": sorted(audit.never_ran),
        "budgets": [
            {"name": it.name, "states": it.states or 0, "trace": it.trace} for it in results
        ],
    }


def checklist(
    audit: Audit, selection: Selection, results: Sequence[Searched], items: Sequence[Item]
) -> Checklist:
    """Return what the verdict follows from."""
    claim = "your frontend violates no invariant"
    if any(it.has_known_bugs for it in results):
        claim += " apart from the open bugs"
    if all(it.states is None for it in results):
        claim = "the saved run violates no invariant"
    elif audit.calls and any(isinstance(it, Passed) for it in items):
        items = [*items, Passed("the calls", len(audit.calls), "different call")]
    items = [*items, *missing_repairs(it.scope for it in selection.budgets if not it.bug)]
    fixed = selection.setup.adapter.fixed
    has_failed = any(isinstance(it, Failed) for it in items)
    beyond = f"{LIMIT}{PARTIAL_FIX * bool(fixed)} {limit_of_variations(items)}"
    limits = "" if has_failed else beyond.rstrip()
    return Checklist(selection.title, claim, items, limits, _advice(audit, fixed, results, items))


def _advice(
    audit: Audit, fixed: DeclaredFixes, results: Sequence[Searched], items: Sequence[Item]
) -> str:
    for result in (it for it in results if isinstance(it.item, Failed)):
        bug = result.bug if result.trace else ""
        if not bug or bug in {it.bug.name for it in fixed.around.entries} or _is_of_broker(bug):
            return ""
        if bug in {it.bug.name for it in fixed.own_ways}:
            return f'Only your frontend has run. For a fix outside it, declare "{bug}:FILE.py".'
        return (
            "Only your frontend has run. If you have also changed its server, stores or control"
            f' plane as we advise, add outside = ["{bug}"] to the configuration.'
        )
    if not audit.has_digest:
        return ADD_A_DIGEST
    kinds = {it.kind for it in items if isinstance(it, Untested)}
    return next((advice for kind, advice in ADVICE_FOR_KIND.items() if kind in kinds), "")


def _is_of_broker(bug: str) -> bool:
    """Whether all that we advise against a bug is one change of Malachi's `Broker`."""
    return BUGS[bug].is_fixed_in_frontend and advised_changes(BUGS[bug]) == (bug,)


def case_text(result: Result) -> str:
    """Return a counterexample as a case. It expects no states, since a fix will change them."""
    assert result.trace is not None, "it has one"
    scope = result.budget.scope
    about = "A run of your frontend. Give it to `check` or `explore`, with --adapter"
    setup = Setup(
        scope.full_name or scope.name,
        is_of_adapter=True,
        excuses_open_bugs=result.budget.excused != "nothing",
    )
    case = case_of(result.trace, setup, scope.show, scope.name, about)
    return case_to_toml(replace(case, steps=tuple(replace(it, state={}) for it in case.steps)))
