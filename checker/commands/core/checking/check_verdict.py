"""The verdict of `check`: what a pass shows, where its limits are, and what to do next."""

from collections.abc import Iterator, Sequence

from malachi_model.checker.commands.core.checking import check_summary, check_table
from malachi_model.checker.commands.core.checking.check_items import items_of
from malachi_model.checker.commands.core.checking.check_state import CheckState
from malachi_model.checker.machine.model import ARRIVES, ONLY_THE_MACHINE, limit_of_liveness
from malachi_model.checker.model.common.own_design import with_overruled
from malachi_model.checker.model.scopes.counts import count_problem
from malachi_model.checker.protocols.protocols import (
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
    Untested,
    conclude,
    protocol_title,
)
from malachi_model.checker.support.wording import listed


def conclusion_of(run: CheckState) -> Conclusion:
    """Return the verdict on all that a check has found so far."""
    items = list(items_of(run))
    protocols = _protocols_of(run)
    causes = {cause for _, cause in check_summary.known_violations(run.reports, run.expected)}
    causes.update(*(sampled.tally.bugs for sampled in run.campaigns.results))
    has_known_bugs = bool(causes) or run.may_hide_known_bugs
    is_pass = all(map(allows_a_pass, items))
    if is_pass:
        limits = list(_limits_of_a_pass(run, protocols))
        if run.is_named and any(scope.machine for scope in run.scopes):
            limits.append(limit_of_liveness(it.machine.budget for it in run.scopes if it.machine))
        next_step = _further_reading(run, has_known_bugs=has_known_bugs)
        if run.experiment is not None:
            limits.insert(0, ONLY_THE_MACHINE)
            next_step = run.experiment.stronger_check()
    else:
        limits, next_step = limits_of_shrinking(), _remedy(run, items)
    if left_out := sorted({part for _, report in run.reports for part in report.left_out}):
        limits.insert(0, f"The covering search cannot run {listed(left_out)}.")
    for protocol in protocols:
        limits[:0] = protocol.own_design_limits()
    if run.shard is not None:
        limits.insert(0, f"{run.shard.partial_warning().capitalize()}.")
    claim = check_summary.pass_claim(has_known_bugs=has_known_bugs, causes=causes)
    checklist = Checklist(_title(protocols), claim, items, " ".join(limits), next_step)
    return conclude(with_overruled(checklist, run.evidence))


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


def _protocols_of(run: CheckState) -> list[Protocol]:
    """Return the protocol of the counterexample that is shown, or else all that were checked."""
    if broken := blame.broken_invariants(run.reports):
        return [protocol_of(broken[0].scope)]
    if run.is_named:
        found = [protocol_of(scope) for scope in run.scopes]
    else:
        found = [check_table.row_protocol(scope, run.protocols) for scope in run.scopes]
    found += [campaign.protocol for campaign in run.campaigns.campaigns]
    return sorted(dict.fromkeys(found or run.protocols), key=check_table.rank_of)


def _title(protocols: Sequence[Protocol]) -> str:
    if set(protocols) >= set(all_protocols()):
        return f"all {len(protocols)} protocols"
    names = list(dict.fromkeys(protocol.adjective for protocol in protocols))
    return protocol_title(names[0]) if len(names) == 1 else f"{listed(names)} protocols"


def _limits_of_a_pass(run: CheckState, protocols: Sequence[Protocol]) -> Iterator[str]:
    if any(protocol.is_of_malachi for protocol in protocols):
        yield "This checks a model, not Malachi's code."
    yield f"Larger clusters were {'only sampled' if run.campaigns.results else 'not tried'}."
    if run.is_target_sampled:
        yield "The target got only a sample of its scopes and runs; `--protocol target` has all."
    if run.skipped_defects:
        yield "Only a sample of the seeded defects was played; `--all-defects` plays all."
    if any(scope.file for scope in run.scopes):
        total = len({invariant.name for _, report in run.reports for invariant in report.laws})
        if run.invariants < total:
            yield f"Only {run.invariants} of {total} invariants applied; `-v` shows which."
    if sampled := sorted({part for _, report in run.reports for part in report.sampled}):
        searches = "The search" if len(run.reports) == 1 else "Some searches"
        yield f"{searches} only sampled {listed(sampled)}."
    if run.edit_check is None:
        if run.is_recording and run.are_rules_edited and not run.campaigns.campaigns:
            yield "The edited rules are not recorded, because that needs a check with random runs."
    elif run.edit_check.false_guarantee:
        yield "With your edit, a message breaks its guarantee."


def _further_reading(run: CheckState, *, has_known_bugs: bool) -> str:
    if run.edit_check is not None and not run.edit_check.is_recorded:
        return run.edit_check.next_step
    if run.is_verbose or run.is_named:  # such a report has already named the commands
        return ""
    bugs = "`malachi-model findings` lists the bugs, and " if has_known_bugs else ""
    return f"{bugs}`-v` adds the details."


def _remedy(run: CheckState, items: Sequence[Item]) -> str:
    """Return what to do after a check that has not passed. A counterexample has its own advice."""
    if run.is_broken or run.error is not None:
        return "Fix that fault first, and then check your edit again." if run.is_inherited else ""
    if run.recording_advice:
        return run.recording_advice
    if is_only_changed(items) and (advice := _how_to_record(run)):
        return advice
    is_up_to_the_user = run.edit_outcome in {"changed", "not exercised", "not equivalent"}
    if run.edit_check is not None and (is_up_to_the_user or run.proof_verdict == "refuted"):
        return run.edit_check.next_step
    if not (run.scopes or run.shard):
        return "`malachi-model scopes` lists the scopes."
    return _how_to_finish(run)


def _how_to_finish(run: CheckState) -> str:
    """Return what has kept a search from a result; an empty string if there is no advice."""
    stops = {report.stopped_by for _, report in run.reports}
    if run.max_states and "max_states" in stops:
        return "Raise --max-states, or leave it out."
    if run.max_seconds and "max_seconds" in stops:
        return "Raise --max-seconds, or leave it out."
    if any(goal.endswith(ARRIVES) for _, report in run.reports for goal in report.missed_goals):
        return "See whether a guard always blocks that message, or it only sends itself again."
    return ""


def _how_to_record(run: CheckState) -> str:
    """Return how to record numbers that have changed; an empty string if none has."""
    if not any(
        search_verdicts.size_mismatch(scope, report)
        or count_problem(scope, report, is_resized=False)
        for scope, report in run.reports
    ):
        return ""
    names = [scope.name for scope, _ in run.reports if run.is_named]
    command = " ".join(["malachi-model check", *names, "--record"])
    if any(check_summary.added_harm_lines(run.reports, is_whole=False)):
        return f"Only if you can explain the warning above, record the numbers: {command}"
    if run.edit_check is not None:
        return run.edit_check.next_step
    return f"If that is intended, record the numbers: {command}"
