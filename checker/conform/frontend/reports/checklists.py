"""Lists what the test of a frontend was asked to check, so that all reports share one verdict.

Each part of the test becomes an item that is `Passed`, `Failed` or `Untested`. For example, a
scenario that needs a call which the adapter lacks is `Untested`, and prevents a pass. An item with
`is_optional` is only mentioned. `Summary.weighed` has the results of all played scenarios.
"""

import re
from collections.abc import Iterator
from dataclasses import replace

from malachi_model.checker.conform.frontend.checking.variants import OF_FRONTENDS
from malachi_model.checker.conform.frontend.reports.summary import Summary
from malachi_model.checker.conform.frontend.reports.terminal import CHECKED, missing_calls_phrase
from malachi_model.checker.conform.frontend.scenarios.probes import probes
from malachi_model.checker.report.malachi.runs.protocol_titles import protocol_with, release_title
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Failed,
    Item,
    Passed,
    Untested,
    conclude,
)
from malachi_model.checker.support.wording import counted, listed


def conclusion_of(summary: Summary) -> Conclusion:
    """Return the verdict on a run."""
    items: list[Item] = [
        *summary.errors,
        *_scenarios(summary),
        *dict.fromkeys(ending.item for ending in summary.bad_endings),
        *summary.gaps,
        *_unplayed(summary),
    ]
    if summary.weighed:
        items += summary.unmet
        items += _beyond_the_adapter(summary)
        items += _parts_of_scopes(summary)
        items += _untried_repairs(summary)
        items += summary.search.items
    if summary.fixed.own_ways:  # what a client suffers says more about such a fix than a mismatch
        items.sort(key=lambda item: item is not summary.search.violation)
    claim = f"the frontend conforms at {summary.level}, which checks {CHECKED[summary.level]}"
    if summary.known_count:
        claim += f", apart from {counted(summary.known_count, 'known failure')}"
    if any(isinstance(item, Passed) for item in summary.search.items):
        claim += ", and the search finds no new harm"
    protocol = release_title(summary.release) if summary.release else protocol_with(summary.repairs)
    if summary.fixed:
        protocol += f"; {summary.fixed.title}"
    checklist = Checklist(protocol, claim, items, summary.search.limits, _next_step(summary))
    conclusion = conclude(checklist)
    # Only a pass names every untested item, and no declared fix may go unmentioned.
    said = "\n".join(conclusion.lines[1:])
    unnamed = [item.name for item in summary.unmet if not _is_named(item.name, said)]
    if not (summary.fixed and unnamed) or conclusion.verdict == "PASS":
        return conclusion
    limits = f"Nor does this run say anything about: {'; '.join(unnamed)}. {checklist.limits}"
    return conclude(replace(checklist, limits=limits.rstrip()))


def _is_named(name: str, text: str) -> bool:
    return re.search(rf"{re.escape(name)}(,| and | \()", text) is not None


def _scenarios(summary: Summary) -> Iterator[Item]:
    """Yield an item for each cause of failure, for the passes, and for the undecided scenarios."""
    for cause in summary.causes:
        # The title of a known failure that now passes begins with its scenario.
        yield Failed(cause.first.id, cause.title.removeprefix(f"{cause.first.id} "))
    if passed := summary.counts.get("pass"):
        yield Passed("the scenarios", passed, "scenario")
    untested = [each.result for each in summary.untested]
    if unsupported := [result for result in untested if result.outcome == "unsupported"]:
        reason = f"the adapter lacks {missing_calls_phrase(unsupported)}"
        yield Untested(counted(len(unsupported), "scenario"), reason)
    for result in untested:
        if result.outcome != "unsupported":
            yield Untested(result.scenario.id, result.note)


def _unplayed(summary: Summary) -> Iterator[Untested]:
    """Yield an item if the adapter did not start, the run was interrupted, or it played nothing."""
    if summary.unstarted:
        name = counted(summary.unplayed, "scenario")
        yield Untested(name, summary.unstarted, summary.unstarted_code)
    elif not summary.is_whole:
        yield Untested("the rest of the test", summary.interruption, Exit.UNFINISHED)
    elif not summary.weighed:
        reason = "it has no scenario"
        if summary.left_out:
            reason = "its scenarios need Malachi's hash, and the adapter has another"
        yield Untested("the selection", reason, Exit.NOTHING)


def _beyond_the_adapter(summary: Summary) -> Iterator[Untested]:
    """Yield what was not tested because the adapter has declared that it cannot support it."""
    if summary.left_out:
        name = f"{counted(len(summary.left_out), 'scenario')} of routing"
        yield Untested(name, "the adapter does not use Malachi's hash", is_optional=True)
    if skipped := [op for each in summary.weighed for op in each.result.skipped]:
        name = f"{counted(len(skipped), 'step')} with {listed(sorted({*skipped}))}"
        yield Untested(name, "the adapter lacks such queries", is_optional=True)
    if unrun := summary.never_ran:
        name = f"{len(unrun)} of the frontend's {len(summary.exports)} public functions"
        failures = (failure for each in summary.weighed for failure in each.result.failures)
        # An adapter that hangs or exits cannot say what ran in that scenario.
        is_lost = any(failure.mismatch.outcome.startswith("error/") for failure in failures)
        said = f"ran in no scenario{' that the adapter survived' * is_lost}: {', '.join(unrun)}"
        passed = (each.result for each in summary.weighed if each.result.outcome == "pass")
        if calls := sorted({op for it in passed for op in it.scenario.ops}.intersection(unrun)):
            said += f"; other functions answer the adapter's {listed(calls)}"
        yield Untested(name, said, is_optional=True)
    if summary.opaque:
        name = f"{counted(len(summary.opaque), 'field')} of the state"
        yield Untested(name, f"the adapter cannot show {listed(summary.opaque)}", is_optional=True)


def _parts_of_scopes(summary: Summary) -> Iterator[Untested]:
    """Yield what was left out of the scopes that `--exhaustive` names."""
    played = {each.result.scenario.id for each in summary.weighed}
    selected = played.union(summary.left_out)
    for scope in summary.exhausted:
        yield from scope.doubts
        unselected = sum(scenario.id not in selected for scenario in scope.scenarios)
        if 0 < unselected < len(scope.scenarios) and summary.is_whole:
            name = f"{counted(unselected, 'scenario')} of {scope.scope}"
            yield Untested(name, "not selected", is_optional=True)
        if scope.left_out and not scope.unsupported:
            name = f"{counted(len(scope.left_out), 'transition')} of {scope.scope}"
            yield Untested(name, "-v gives the reasons", is_optional=True)


def _untried_repairs(summary: Summary) -> Iterator[Untested]:
    """Yield the required repairs that are outside a frontend, or whose scenarios did not run."""
    if outside := [repair for repair in summary.repairs if repair not in OF_FRONTENDS]:
        name = f"{counted(len(outside), 'repair')} outside the frontend"
        yield Untested(name, "an adapter shows only a frontend", is_optional=True)
    required = OF_FRONTENDS.intersection(summary.repairs)
    if required and summary.is_whole:
        played = {each.result.scenario.id for each in summary.weighed}
        probed = {probe.repair for probe in probes() if probe.scenario.id in played}
        if unprobed := required - probed:
            name = f"the probes for {counted(len(unprobed), 'repair')}"
            yield Untested(name, "not selected", is_optional=True)


def _next_step(summary: Summary) -> str:
    """Return the advice that follows the verdict, or an empty string."""
    if bugs := summary.fixed.without_own_ways(summary.undeclared):
        fixed = summary.fixed.with_entries(f"{bug}:A" for bug in bugs)
        return (
            f"A failed scenario passes with option A of {', and one with that of '.join(bugs)}. If"
            f" you meant that, declare `{fixed.setting}`, and see `malachi-model findings"
            f' {bugs[0]}` for what else it needs. For a fix of your own, write "{bugs[0]}:own".'
        )
    if summary.causes:
        advice = "Repeat a failure with the command after `See it again:`."
        if summary.is_today:
            advice += (
                " Check that `fixed` names exactly the bugs that you have fixed, as"
                ' "BUG:own" if your fix is not ours.'
            )
        return advice
    if any(each.result.missing for each in summary.untested):
        return "Add the missing calls to the adapter, or select less with --profile or --only."
    if summary.weighed and any(not item.is_optional for item in summary.unmet):
        return "Widen the selection, or leave out the options that select nothing."
    return summary.search.advice
