"""`malachi-model findings --remedies`: confirms the cause of each known counterexample.

A *remedy* is an experimental fix: the smallest change of a rule that removes one counterexample.
"""

from collections.abc import Iterator, Sequence

from malachi_model.checker.findings.selection import select_counterexamples
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    KnownCounterexample,
    RemedyResult,
    remedy_scopes,
    try_remedy,
)
from malachi_model.checker.report.common.endings import (
    DOCUMENTED,
    end_with_json,
    end_with_verdict,
    interrupted_items,
    recorded_item,
)
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import Format, say
from malachi_model.checker.support.verdicts import (
    Checklist,
    Untested,
)
from malachi_model.checker.support.wording import counted


def try_remedies(names: Sequence[str], chosen: Sequence[KnownCounterexample], form: Format) -> Exit:
    """Check that each counterexample's remedy removes it in all its scopes,
    and print the results.
    """
    tasks = [
        (counterexample, scope)
        for counterexample in chosen
        for scope in remedy_scopes(counterexample)
    ]
    found, untried = output.run_in_parallel(
        lambda task: try_remedy(*task), tasks, lambda task: f"{task[0].name} in {task[1]}"
    )
    tried = [(tasks[index][0], closed) for index, closed in found.items()]
    for counterexample in (
        each for each in chosen if each.remedy is None and len(chosen) < len(COUNTEREXAMPLES)
    ):
        output.complain(
            f"{counterexample.name} has no experimental fix:"
            f" try `check {counterexample.scope} --repaired`"
        )
    items = [
        recorded_item(
            f"{counterexample.name} in {closed.scope}", "; ".join(closed.problems), "scope"
        )
        for counterexample, closed in tried
    ]
    items += [*interrupted_items(untried), *items_without_remedy(names, chosen)]
    checked = Checklist(DOCUMENTED, "each experimental fix removes its counterexample", items)
    if form == "json":
        rows = [remedy_json(counterexample, closed) for counterexample, closed in tried]
        return end_with_json(checked, "remedies", {"remedies": rows, "untried": list(untried)})
    for line in remedy_lines(tried):
        say(line)
    return end_with_verdict(checked)


def items_without_remedy(
    names: Sequence[str], chosen: Sequence[KnownCounterexample]
) -> list[Untested]:
    """Return what cannot be tried. Each of the user's names needs at least one remedy to pass."""
    reason = "there is no experimental fix"
    bare = [
        name for name in names if not any(each.remedy for each in select_counterexamples([name]))
    ]
    if bare:
        return [Untested(name, reason, Exit.NOTHING) for name in bare]
    if lacking := sum(counterexample.remedy is None for counterexample in chosen):
        return [Untested(counted(lacking, "counterexample"), reason, is_optional=True)]
    return []


def remedy_lines(tried: Sequence[tuple[KnownCounterexample, RemedyResult]]) -> Iterator[str]:
    """Yield each remedy, the invariants that fail with it, and its result in each scope."""
    told: set[str] = set()
    yield (
        "Each of these fixes is tried alone, and they conflict with each other. Adopt the repairs"
        " instead: malachi-model spec repairs"
    )
    for counterexample, closed in tried:
        if counterexample.name not in told and counterexample.remedy is not None:
            told.add(counterexample.name)
            rule = counterexample.remedy.rule
            yield f"{counterexample.name} {counterexample.title}  closed by: {rule}"
            for each in counterexample.remedy.gives_up:
                yield f"  it violates {each.invariant}: {each.reason}"
            for each in counterexample.remedy.leaves:
                yield f"  it leaves {each.invariant} violated: {each.reason}"
        end = "as declared" if not closed.problems else "NOT AS DECLARED"
        yield f"  {closed.scope}: {counted(closed.states, 'state')}, {end}"
        yield from (f"    {problem}" for problem in closed.problems)
    bad = sum(bool(each.problems) for _, each in tried)
    said = f"experimental fixes for {counted(len(told), 'counterexample')}"
    yield f"{said}, {counted(len(tried), 'scope')} searched, {bad} not as declared"


def remedy_json(counterexample: KnownCounterexample, closed: RemedyResult) -> dict[str, object]:
    """Return the result of one remedy in one scope as a JSON object."""
    remedy = counterexample.remedy
    return {
        "name": counterexample.name,
        "title": counterexample.title,
        "rule": "" if remedy is None else remedy.rule,
        "scope": closed.scope,
        "states": closed.states,
        "falls": sorted(remedy.failing_in(closed.scope, counterexample.scope) if remedy else ()),
        "problems": list(closed.problems),
    }
