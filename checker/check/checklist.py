"""The checklist of `check`: what became of each scope, random run, self-test and edit.

The items follow from what the check was asked for, and not from what it got round to. So work that
an interrupt or a lost worker has prevented is untested, wherever the check stopped.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from malachi_model.checker.check.plan import Results
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.steps.moves import actions_without_effect
from malachi_model.checker.model.common.own_design import own_items
from malachi_model.checker.model.scopes.missing_repairs import missing_repairs
from malachi_model.checker.protocols.protocols import all_protocols, protocol_of
from malachi_model.checker.report.searches import blame
from malachi_model.checker.report.searches.search_verdicts import (
    judge_search,
    recorded_mismatch,
    unfinished,
)
from malachi_model.checker.scope_files.name_parts import RUN, parse_name
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import (
    CUT_SHORT,
    Failed,
    Item,
    Passed,
    Untested,
    the_protocol,
)
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.watched_edits import NOT_EXERCISED
from malachi_model.reference.repair_table import REPAIRS

if TYPE_CHECKING:
    from malachi_model.checker.machine.additions.own_code import OwnCode

SELF_TEST = "the self-test"
"""The searches and runs that have to find each seeded defect and each known bug again."""
BROKEN_BY_BUGS = "known bugs break them, and `--past-known-bugs` searches them"
UNSAMPLED = "as recorded, so left to `--all-defects`"


def items_of(results: Results) -> Iterator[Item]:
    """Yield the items of a check. Among those with one exit code, the most telling comes first."""
    plan = results.plan
    if results.error is not None:
        yield Untested("the check", results.error.line, results.error.code, "unfinished")
    yield from (Untested("the reports", it, Exit.USAGE) for it in results.unwritten.values())
    yield from plan.out.items() if plan.out else ()
    items = _items_of_subject(results) if plan.subject else _items_of_our_rules(results)
    names = plan.request.names or (MACHINE,) * plan.request.has_adapter
    yield from map(requiring_all_code, items) if MACHINE in names else items


def requiring_all_code(item: Item) -> Item:
    """Let no pass do without code that never ran. Only a single scope may well miss some."""
    if isinstance(item, Untested) and item.kind == NOT_EXERCISED:
        return replace(item, is_optional=False)
    return item


def _items_of_subject(results: Results) -> Iterator[Item]:
    plan, request = results.plan, results.request
    yield from (*plan.untested, *results.untested)
    yield from _left_out_items(results)
    yield from _job_items(results)
    yield from results.closing.items
    searched = [item for result in results.done for item in result.items]
    if not results.jobs_left and all(isinstance(item, Passed) for item in searched):
        yield from (Passed(name, 1, "liveness goal") for name in plan.liveness)
    # A witness needs no more code than its run has, and `reach` doubts any other answer itself.
    if plan.own_code and not (results.is_broken or results.error or request.conditions):
        yield from map(uncounted, _items_of_files(results, plan.own_code))


def _items_of_our_rules(results: Results) -> Iterator[Item]:
    plan, request = results.plan, results.request
    if not (plan.scopes or results.reports or (request.shard and results.records())):
        yield Untested("the selection", "it has no scope", Exit.NOTHING, "undetermined")
        if not results.records():
            return
    yield from _violations(results)
    yield from missing_repairs(plan.scopes if request.is_named else ())
    yield from results.unrecorded
    yield from plan.edit_check.items() if plan.edit_check else ()
    yield from _scope_items(results)
    yield from _random_run_items(results)
    yield from () if results.is_broken else _job_items(results)
    yield from _self_test_items(results)
    yield from (*plan.untested, *results.untested)
    if plan.rule_files is not None and not (results.is_broken or results.error):
        from malachi_model.checker.check import rule_files  # noqa: PLC0415 - slow to import

        yield from rule_files.untested_items(results, plan.rule_files)
    yield from _left_out_items(results)
    if results.error is None and not results.is_broken:
        own = _items_of_own_code(results)
        yield from map(uncounted, own) if all(scope.machine for scope in plan.scopes) else own
    elif plan.own_code is not None:
        broken = {it.invariant.name for it in blame.broken_invariants(results.reports)}
        left = (name for name in plan.own_code.probed.failures if name not in broken)
        yield from (unfinished(name, _why_left(results)) for name in left)
    yield from _liveness_items(results)
    for protocol in all_protocols():
        is_proved = results.proof_verdict_of(protocol) == "proved"
        if results.error is None and not is_proved and protocol.is_unproved():
            command = f"malachi-model prove{protocol.options} --record"
            reason = f"it does not cover these rules: run `{command}`"
            yield Untested(f"the {protocol.name}'s proof", reason, is_optional=True)


def _job_items(results: Results) -> Iterator[Item]:
    for result in results.done:
        yield from result.items
    for job in results.jobs_left:
        if job.is_asked_for or not results.is_broken:
            yield unfinished(job.name, _why_left(results))


def _items_of_files(results: Results, code: OwnCode) -> Iterator[Item]:
    return code.items(results.evidence, results.request.without)


def _items_of_own_code(results: Results) -> Iterator[Item]:
    """Yield what became of the user's invariants, and of an edit at which no run was aimed."""
    evidence = results.evidence
    left_out = results.request.without
    ran_target = not all(protocol_of(scope).is_of_malachi for scope in results.plan.scopes)
    # Without all random runs, a correct invariant may well have no occasion to apply.
    passed = [
        it
        for it in results.plan.protocols
        if results.request.shard is None and results.plan.campaigns.has_passed(it)
    ]
    is_partial = all(protocol.is_of_malachi for protocol in passed)
    has_searched_malachi = any(protocol.is_of_malachi for protocol in passed)
    for item in own_items(
        evidence,
        ran_target=ran_target,
        is_optional=is_partial,
        has_searched_malachi=has_searched_malachi,
    ):
        if item.name not in left_out:
            yield item
    if results.plan.own_code is not None:
        yield from _items_of_files(results, results.plan.own_code)
    if results.plan.watched_edits is not None:
        yield from results.plan.watched_edits.untested(evidence)
        yield from actions_without_effect(results.plan.watched_edits.functions_of_machine, evidence)


def uncounted(item: Item) -> Item:
    """Leave out an invariant's number of calls: in the machine, one stands for many states."""
    return Passed(item.name, 1, "own invariant") if isinstance(item, Passed) else item


def _liveness_items(results: Results) -> Iterator[Item]:
    for name in results.plan.liveness:
        found = [it for _, report in results.reports for it in report.laws if it.name == name]
        if sum(it.verdict == "holds" for it in found) == len(results.plan.scopes):
            if all(it.met for it in found):  # otherwise its scope has missed a goal
                yield Passed(name, 1, "liveness goal")
        elif all(it.verdict != "broken" for it in found):
            yield unfinished(name, _why_left(results))


def short_name(scope_name: str) -> str:
    """Return what the verdict calls a scope. The name of a single run lists all of its steps."""
    return "the script" if parse_name(scope_name).base == RUN else scope_name


def _violations(results: Results) -> Iterator[Item]:
    failed_run = results.plan.campaigns.failed_run
    failed = {scope.name: (scope, report) for scope, report in results.reports if report.trace}
    for broken in blame.broken_invariants(results.reports):
        for name in dict.fromkeys([broken.scope.name, *broken.scopes]):
            is_random = failed_run is not None and name == failed_run.scope.name
            yield judge_search("the random runs" if is_random else short_name(name), *failed[name])
    for name, analyses in results.seen.items():
        if analyses.complaints:
            reason = "the rules or the invariants are not deterministic"
            yield Failed(short_name(name), reason, "broken")


def _scope_items(results: Results) -> Iterator[Item]:
    """Yield an item for each scope that `_violations` does not have."""
    for scope, report in results.reports:
        analyses = results.seen.get(scope.name)
        if report.trace is None and not (analyses and analyses.complaints):
            yield _search_item(results, scope, report)
    for scope in results.skipped:
        yield unfinished(short_name(scope.name), _why_left(results))


def _search_item(results: Results, scope: Scope, report: Report) -> Item:
    request, check = results.request, results.plan.edit_check
    # Nothing is recorded of a symbolic search, and an edit that is being accepted may differ.
    is_compared = not (request.is_symbolic or (check is not None and check.is_intended))
    differs = is_compared and recorded_mismatch(scope, report) is not None
    item = judge_search(
        short_name(scope.name),
        scope,
        report,
        unit="symbolic state" if request.is_symbolic else "state",
        has_changed=differs or report.verdict == "broken",
    )
    return (
        Passed(item.name, 1, "scope") if isinstance(item, Passed) and not request.is_named else item
    )


def _why_left(results: Results) -> str:
    if results.is_broken:
        return "the check stopped at a violation"
    return CUT_SHORT


def _random_run_items(results: Results) -> Iterator[Item]:
    for campaign in results.plan.campaigns.campaigns:
        tallies = campaign.ended_tallies()
        name = f"{the_protocol(campaign.protocol.adjective)}'s random runs"
        played = sum(tally.runs for tally in tallies)
        seeds = [tally.failing for tally in tallies if tally.failing is not None]
        if seeds:
            if campaign.failed_run not in results.reports:
                reason = f"the run with seed {min(seeds)} violates an invariant"
                yield Failed(name, reason, "broken")
        elif played < campaign.size:
            yield unfinished(name, _why_left(results))
        else:
            yield Passed(name, played, "random run")


def _self_test_items(results: Results) -> Iterator[Item]:
    problems = [result.problem for result in results.caught]
    problems += [result.problem for result in results.target_defects]
    for problem in filter(None, problems):
        if (
            results.request.is_recording
        ):  # the user accepts the change, and has yet to adapt the defect to it
            yield Untested(SELF_TEST, problem, is_optional=True)
        else:
            yield Failed(SELF_TEST, problem, "changed")
    if len(results.caught) < len(results.records()) or results.are_defects_left:
        yield unfinished(SELF_TEST, _why_left(results))
    elif problems and not any(problems):
        yield Passed(SELF_TEST, len(problems), "self-test")


def routine_omissions(results: Results) -> Iterator[Untested]:
    """Yield what a check leaves out by itself, whatever the user has written."""
    left_out = results.plan.left_out
    names = [the_protocol(protocol.adjective) for protocol in left_out.protocols]
    names += ["the seeded defects"] * left_out.has_defects
    counts = {"slow scope": len(left_out.scopes), "further random run": left_out.runs}
    names += (counted(count, unit) for unit, count in counts.items() if count)
    yield from (Untested(name, UNSAMPLED, is_optional=True) for name in names)
    for scope in results.plan.scopes:
        if scope.machine and (count := len(scope.machine.unchecked)):
            name = f"{counted(count, 'invariant')} in {scope.name}"
            yield Untested(name, "left out, since an open bug violates them", is_optional=True)


def _left_out_items(results: Results) -> Iterator[Untested]:
    """Yield what the check or the user has left out, and the repairs that a scope cannot take."""
    if omitted := omitted_budgets(results):
        yield Untested(counted(len(omitted), "further budget"), BROKEN_BY_BUGS, is_optional=True)
    for invariant in dict.fromkeys(results.request.without):
        yield Untested(invariant, "left out by --without", is_optional=True)
    yield from routine_omissions(results)
    if len(results.plan.protocols) == 1:
        yield from refused_repairs(results.plan.protocols[0].repairs, results.plan.scopes)


def omitted_budgets(results: Results) -> list[str]:
    """Return the budgets that known bugs break, as far as the name `machine` has left them out."""
    return [name for name in results.plan.broken_budgets if name not in results.seen]


def refused_repairs(repairs: Sequence[str], scopes: Sequence[Scope]) -> Iterator[Untested]:
    """Yield an item for each of the requested repairs that some of these scopes run without.

    A repair that the user has named must be tried in at least one scope. `--repaired` names none.
    """
    are_named = len(repairs) < len(REPAIRS)
    for repair in repairs:
        if lacking := sum(repair not in protocol_of(scope).repairs for scope in scopes):
            name = f"the repair {repair} in {counted(lacking, 'scope')}"
            reason = "the script asks for what the repair refuses"
            yield Untested(name, reason, is_optional=lacking < len(scopes) or not are_named)
