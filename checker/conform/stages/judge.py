"""The third stage: derives the one verdict that all reports show.

Each part of the test becomes an item that is `Passed`, `Failed` or `Untested`. For example, a
scenario that needs a call which the adapter lacks is `Untested`, and prevents a pass. An item with
`is_optional` is only mentioned. `Summary.weighed` has the results of all played scenarios.
"""

from collections.abc import Iterator
from dataclasses import replace

from malachi_model.checker.conform.frontend.checking.variants import VISIBLE
from malachi_model.checker.conform.frontend.formats.terminal import CHECKED, missing_calls_phrase
from malachi_model.checker.conform.frontend.results.summary import CHANGED, HARM, Summary
from malachi_model.checker.conform.frontend.scenarios.targeted import probes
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
    joined_title,
)
from malachi_model.checker.support.wording import counted, listed
from malachi_model.reference.releases import release_for

BEYOND_A_FRONTEND = (
    "No server runs, so routing, recovery and the coordinators are not tested. Our model lacks"
    " generations of groups, purges, legal holds, batch formats and inherited positions."
)
RANKS = {HARM: 0, CHANGED: 2}


def judge(summary: Summary) -> Conclusion:
    """Return the verdict on a run."""
    items: list[Item] = [
        *summary.errors,
        *_scenarios(summary),
        *dict.fromkeys(ending.item for ending in summary.bad_endings),
        *summary.gaps,
        *_unplayed(summary),
    ]
    if summary.weighed:
        items += (*summary.unmet, *summary.unseen)
        items += _beyond_the_adapter(summary)
        items += _parts_of_scopes(summary)
        items += _untried_repairs(summary)
        items += summary.search.items
    # The first failure names the outcome, so a mere change must not stand before a worse one.
    items.sort(key=lambda item: RANKS.get(item.kind, 1) if isinstance(item, Failed) else 1)
    claim = f"the frontend conforms at {summary.level}, which checks {CHECKED[summary.level]}"
    apart = {"known failure": summary.known_count, "accepted change": len(summary.changes)}
    if any(apart.values()):
        claim += f", apart from {listed([counted(n, name) for name, n in apart.items() if n])}"
    if any(isinstance(item, Passed) for item in summary.search.items):
        claim += ", and the search finds no new harm"
    protocol = release_title(summary.release) if summary.release else protocol_with(summary.repairs)
    if summary.fixed:
        protocol = joined_title("; ".join, protocol, summary.fixed.title)
    beyond = BEYOND_A_FRONTEND if summary.release and summary.weighed else ""
    limits = f"{summary.search.limits} {beyond}".strip()
    checklist = Checklist(protocol, claim, items, limits, _next_step(summary))
    has_passed = conclude(checklist).verdict == "PASS"
    if summary.accepts_into:
        advice = _after_accepting(summary, has_passed=has_passed)
        checklist = replace(checklist, next_step=f"{advice} {checklist.next_step}".strip())
    # Only a pass names every untested item, and no declared fix may go unmentioned.
    if summary.unseen and not has_passed:
        unseen = f"This run says nothing about: {'; '.join(it.name for it in summary.unseen)}."
        checklist = replace(checklist, limits=f"{unseen} {checklist.limits}".strip())
    return conclude(checklist)


def _scenarios(summary: Summary) -> Iterator[Item]:
    """Yield an item for each cause of failure, for the passes, and for the undecided scenarios."""
    for cause in summary.causes:
        # The title of a known failure that now passes begins with its scenario.
        title = cause.title.removeprefix(f"{cause.first.id} ")
        yield Failed(cause.first.id, title, CHANGED if cause.is_change else "")
    for function in summary.edited_again:
        yield Failed(function, "its code has changed again since it was accepted", CHANGED)
    recorded = (found.earlier.functions for found in summary.changes if found.earlier)
    if not summary.acceptance.checkout and any(recorded):
        reason = "the adapter's folder lacks their source"
        yield Untested("edits of the accepted functions", reason, is_optional=True)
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
        yield Untested(name, "no scenario ran them", is_optional=True)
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
    if outside := [repair for repair in summary.repairs if repair not in VISIBLE]:
        name = f"{counted(len(outside), 'repair')} outside the frontend"
        yield Untested(name, "an adapter shows only a frontend", is_optional=True)
    required = VISIBLE.intersection(summary.repairs)
    if required and summary.is_whole:
        played = {each.result.scenario.id for each in summary.weighed}
        probed = {probe.repair for probe in probes() if probe.id in played}
        if unprobed := required - probed:
            name = f"the probes for {counted(len(unprobed), 'repair')}"
            yield Untested(name, "not selected", is_optional=True)


def _after_accepting(summary: Summary, *, has_passed: bool) -> str:
    """Return what has become of `--accept`."""
    if not has_passed:
        return "Nothing was accepted, since that takes a pass with a finished search."
    if new := sum(found.is_new for found in summary.changes):
        entries = counted(new, "new change")
        return f"Give the reason for {entries} in {summary.accepts_into}, and commit that file."
    if any(found.entry != found.earlier for found in summary.changes):
        return f"The entries of {summary.accepts_into} are up to date again: commit that file."
    return "There was nothing new to accept."


def _next_step(summary: Summary) -> str:
    if summary.search.violation:
        return summary.search.advice
    if summary.causes or summary.edited_again:
        return _after_a_difference(summary)
    if any(each.result.missing for each in summary.untested):
        return "Add the missing calls to the adapter, or select less with --profile or --only."
    if summary.weighed and any(not item.is_optional for item in summary.unmet):
        return "Widen the selection, or leave out the options that select nothing."
    return summary.search.advice


def _after_a_difference(summary: Summary) -> str:
    fitting = release_for(summary.version) if summary.release and summary.version else None
    if summary.causes and fitting and fitting != summary.release:
        return (
            f"Your checkout has the version {summary.version}, for which we have the rules of"
            f" {fitting.version}. Choose those with `--protocol {fitting.version}`."
        )
    if summary.undeclared:
        return (
            "Failed scenarios pass with fixes of ours. If you have made those, with all of their"
            f" changes, declare `{summary.undeclared}`."
        )
    advice = "Repeat a failure with the command after `See it again:`." * bool(summary.causes)
    only_differs = all(cause.is_change for cause in summary.causes)
    if only_differs and not (summary.search.has_run or summary.accepts_into):
        advice += " If you meant the change, run all scenarios and the search with --accept."
    if summary.search.is_clean and only_differs:
        advice = (
            "The search has found no new harm, which does not prove the change right. If you"
            " meant it, run this command again with --accept."
        )
    elif summary.release and not summary.version:
        advice += " If your frontend follows another release, name that with --protocol."
    if len(summary.fixed.entries) > len(summary.fixed.own_ways):
        advice += ' For a fix that is not ours, write "BUG:own" in `fixed`.'
    return advice.strip()
