"""The third stage: the verdict, with what a pass shows, where its limits are, and what to do next.

`judge_search` judges one search, `checklist.py` lists all items, and `conclude` weighs them.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from malachi_model.checker.check import summary, table
from malachi_model.checker.check.checklist import items_of, routine_omissions
from malachi_model.checker.check.plan import Results
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE
from malachi_model.checker.machine.searching.model import (
    ARRIVES,
    ONLY_THE_MACHINE,
    limit_of_liveness,
)
from malachi_model.checker.model.common.own_design import with_overruled
from malachi_model.checker.model.scopes.counts import count_problem
from malachi_model.checker.protocols.protocols import (
    TODAY,
    Protocol,
    all_protocols,
    protocol_of,
)
from malachi_model.checker.report.searches import blame, search_verdicts
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.shrinking import limits_of_shrinking
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Failed,
    Item,
    Passed,
    Title,
    Untested,
    conclude,
    without_early_doubts,
)
from malachi_model.checker.support.wording import listed
from malachi_model.checker.versions.watched_edits import NOT_EXERCISED
from malachi_model.reference.releases import NEWEST


def judge(results: Results) -> Conclusion:
    """Return the verdict on all that a check has found so far."""
    items, subject = without_early_doubts([*items_of(results)]), results.plan.subject
    checklist = subject.checklist(results, items) if subject else _checklist(results, items)
    conclusion = conclude(checklist)
    if conclusion.verdict != "PASS" or not _is_routine(results):
        return conclusion
    # The line of limits sums up what is left out. `-v` and the JSON report have each item.
    details: list[Item] = [*routine_omissions(results)]
    details += (it for it in items if isinstance(it, Passed) and it.unit not in table.UNITS)
    shown = [item for item in items if item not in details]
    return replace(conclusion, lines=conclude(replace(checklist, items=shown)).lines)


def _is_routine(results: Results) -> bool:
    """Return whether this is a plain check of code that is as recorded."""
    plan = results.plan
    return plan.left_out.has_defects and len(plan.protocols) > 1 and not plan.request.is_verbose


def _checklist(results: Results, items: Sequence[Item]) -> Checklist:
    """Return the items of a check of our own rules, with the words of its verdict."""
    protocols = _protocols_of(results)
    causes = {cause for _, cause in summary.known_violations(results.reports, results.expected)}
    causes.update(*(sampled.tally.bugs for sampled in results.plan.campaigns.results))
    is_pass = all(map(allows_a_pass, items))
    if is_pass:
        limits = list(_limits_of_a_pass(results, protocols))
        if results.request.is_named and any(scope.machine for scope in results.plan.scopes):
            budgets = (it.machine.budget for it in results.plan.scopes if it.machine)
            limits.append(limit_of_liveness(budgets, results.request.without))
        next_step = _further_reading(results, has_known_bugs=bool(causes))
        if results.plan.experiment is not None:
            limits.insert(0, ONLY_THE_MACHINE)
            next_step = results.plan.experiment.stronger_check()
    else:
        limits, next_step = limits_of_shrinking(), _remedy(results, items)
    if left_out := sorted({part for _, report in results.reports for part in report.left_out}):
        limits.insert(0, f"The covering search cannot run {listed(left_out)}.")
    for protocol in protocols:
        limits[:0] = protocol.own_design_limits()
    if results.request.shard is not None:
        limits.insert(0, f"{results.request.shard.partial_warning().capitalize()}.")
    claim = summary.pass_claim(has_known_bugs=bool(causes), causes=causes)
    title = _title(protocols, results.plan.left_out.protocols)
    checklist = Checklist(title, claim, items, " ".join(limits), next_step)
    return with_overruled(checklist, results.evidence)


def json_verdict(conclusion: Conclusion, *, has_error: bool = False) -> str:
    """Return the field `verdict` of the JSON report."""
    if any(isinstance(item, Failed) for item in conclusion.items):
        return "broken"
    if has_error or conclusion.exit_code is Exit.UNFINISHED:
        return "unfinished"
    return "holds" if conclusion.verdict == "PASS" else "undetermined"


def is_only_changed(items: Sequence[Item]) -> bool:
    """Return whether a check fails without a violation, because its results have changed."""
    return {item.kind for item in items if isinstance(item, Failed)} == {"changed"}


def allows_a_pass(item: Item) -> bool:
    """Return whether a check can pass with this item on its checklist."""
    return isinstance(item, Passed) or (isinstance(item, Untested) and item.is_optional)


def _protocols_of(results: Results) -> list[Protocol]:
    """Return the protocol of the counterexample that is shown, or else all that were checked."""
    if broken := blame.broken_invariants(results.reports):
        return [protocol_of(broken[0].scope)]
    if results.request.is_named:
        found = [protocol_of(scope) for scope in results.plan.scopes]
    else:
        found = [table.row_protocol(scope, results.plan.protocols) for scope in results.plan.scopes]
    found += [campaign.protocol for campaign in results.plan.campaigns.campaigns]
    return sorted(dict.fromkeys(found or results.plan.protocols), key=table.rank_of)


def _title(protocols: Sequence[Protocol], left_out: Sequence[Protocol]) -> str | Title:
    def with_release(name: str) -> str | Title:
        text = f"{name}, with Malachi {NEWEST.version} as today's"
        return Title(text, name, NEWEST.version) if TODAY in protocols else name

    if set(protocols) >= set(all_protocols()):
        return with_release(f"all {len(protocols)} protocols")
    if {*protocols, *left_out} >= set(all_protocols()):
        return f"{len(protocols)} protocols"  # a sample for a hook, whose lines have to be short
    names = list(dict.fromkeys(protocol.adjective for protocol in protocols))
    return protocols[0].title if len(names) == 1 else with_release(f"{listed(names)} protocols")


def _limits_of_a_pass(results: Results, protocols: Sequence[Protocol]) -> Iterator[str]:
    if _is_routine(results):
        left_out = results.plan.left_out
        skipped = [*(f"the {it.name}" for it in left_out.protocols), "seeded defects"]
        skipped += ["slow work"] * bool(left_out.scopes or left_out.runs)
        yield f"It checks a model, not Malachi's code, and skips {listed(skipped)}."
    else:
        if any(protocol.is_of_malachi for protocol in protocols):
            yield "This checks a model, not Malachi's code."
        is_sampled = results.plan.campaigns.results
        yield f"Larger clusters were {'only sampled' if is_sampled else 'not tried'}."
    if results.request.goes_past_bugs and any(report.but_for for _, report in results.reports):
        yield f"Known bugs violate invariants. {summary.PAST_BUGS_LIMIT}"
    if any(scope.file for scope in results.plan.scopes):
        total = len({invariant.name for _, report in results.reports for invariant in report.laws})
        if results.invariants < total:
            yield f"Only {results.invariants} of {total} invariants applied; `-v` shows which."
    if sampled := sorted({part for _, report in results.reports for part in report.sampled}):
        searches = "The search" if len(results.reports) == 1 else "Some searches"
        yield f"{searches} only sampled {listed(sampled)}."
    yield from _limits_of_an_edit(results)


def _limits_of_an_edit(results: Results) -> Iterator[str]:
    if results.plan.edit_check is None:
        if (
            results.request.is_recording
            and results.plan.are_rules_edited
            and not results.plan.campaigns.campaigns
        ):
            yield "The edited rules are not recorded, because that needs a check with random runs."
    elif results.plan.edit_check.false_guarantee:
        yield "With your edit, a message breaks its guarantee."


def _further_reading(results: Results, *, has_known_bugs: bool) -> str:
    if results.plan.edit_check is not None and not results.plan.edit_check.is_recorded:
        return results.plan.edit_check.next_step
    if (
        results.request.is_verbose or results.request.is_named
    ):  # such a report has already named the commands
        return ""
    bugs = "`malachi-model findings` lists the bugs, and " if has_known_bugs else ""
    more = "`--all-defects` skips nothing" if _is_routine(results) else "`-v` adds the details"
    return f"{bugs}{more}."


def _remedy(results: Results, items: Sequence[Item]) -> str:
    """Return what to do after a check that has not passed. A counterexample has its own advice."""
    if results.is_broken or results.error is not None:
        return (
            "Fix that fault first, and then check your edit again." if results.is_inherited else ""
        )
    if results.recording_advice:
        return results.recording_advice
    if is_only_changed(items) and (advice := _how_to_record(results)):
        return advice
    is_up_to_the_user = results.edit_outcome in {"changed", "not exercised", "not equivalent"}
    if results.plan.edit_check is not None and (
        is_up_to_the_user or results.proof_verdict == "refuted"
    ):
        return results.plan.edit_check.next_step
    if not (results.plan.scopes or results.request.shard):
        return "`malachi-model scopes` lists the scopes."
    return _how_to_finish(results) or _how_to_reach(results, items)


def _how_to_reach(results: Results, items: Sequence[Item]) -> str:
    kinds = {it.kind for it in items if isinstance(it, Untested) and not it.is_optional}
    if NOT_EXERCISED in kinds and MACHINE in results.request.names:
        return "Beside `machine`, name a budget that reaches that code."
    return ""


def _how_to_finish(results: Results) -> str:
    """Return what has kept a search from a result; an empty string if there is no advice."""
    stops = {report.stopped_by for _, report in results.reports}
    if results.request.max_states and "max_states" in stops:
        return "Raise --max-states, or leave it out."
    if results.request.max_seconds and "max_seconds" in stops:
        return "Raise --max-seconds, or leave it out."
    if any(goal.endswith(ARRIVES) for _, report in results.reports for goal in report.missed_goals):
        return "See whether a guard always blocks that message, or it only sends itself again."
    return ""


def _how_to_record(results: Results) -> str:
    """Return how to record numbers that have changed; an empty string if none has."""
    if not any(
        search_verdicts.size_mismatch(scope, report)
        or count_problem(scope, report, is_resized=False)
        for scope, report in results.reports
    ):
        return ""
    names = [scope.name for scope, _ in results.reports if results.request.is_named]
    command = " ".join(["malachi-model check", *names, "--record"])
    if any(summary.added_harm_lines(results.reports, is_whole=False)):
        return f"Only if you can explain the warning above, record the numbers: {command}"
    if results.plan.edit_check is not None:
        return results.plan.edit_check.next_step
    return f"If that is intended, record the numbers: {command}"
