"""The checklist of `check`: what became of each scope, random run, self-test and edit.

The items follow from what the check was asked for, and not from what it got round to. So work that
an interrupt or a lost worker has prevented is untested, wherever the check stopped.
"""

from collections.abc import Iterator, Sequence

from malachi_model.checker.commands.core.checking.check_state import CheckState
from malachi_model.checker.machine.moves import actions_without_effect
from malachi_model.checker.model.common.own_design import own_items
from malachi_model.checker.model.malachi.scopes.name_parts import RUN, parse_name
from malachi_model.checker.model.scopes.missing_repairs import missing_repairs
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import all_protocols, protocol_of
from malachi_model.checker.report.searches import blame, search_verdicts
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import Failed, Item, Passed, Untested, the_protocol
from malachi_model.checker.support.wording import counted
from malachi_model.reference.repair_table import REPAIRS

STOPS = {
    "max_states": "it reached its limit of states",
    "max_seconds": "--max-seconds ran out",
    "memory": "the memory ran out",
    "disk": "the disk is full",
    "interrupt": "it was interrupted",
}
"""The usual values of `Report.stopped_by`, in words."""
SELF_TEST = "the self-test"
"""The searches and runs that have to find each seeded defect and each known bug again."""
UNSAMPLED = "Malachi's unedited rules get a sample; `--all-defects` has all"


def items_of(run: CheckState) -> Iterator[Item]:
    """Yield the items of a check. Among those with one exit code, the most telling comes first."""
    if run.error is not None:
        yield Untested("the check", run.error.line, run.error.code, "unfinished")
    for problem in run.unwritten.values():
        yield Untested("the reports", problem, Exit.USAGE)
    if not (run.scopes or run.reports or (run.shard and run.records())):
        yield Untested("the selection", "it has no scope", Exit.NOTHING, "undetermined")
        if not run.records():
            return
    yield from _violations(run)
    yield from missing_repairs(run.scopes if run.is_named else ())
    yield from run.unrecorded
    if run.edit_check is not None:
        yield from run.edit_check.items()
    yield from _scope_items(run)
    yield from _random_run_items(run)
    yield from _self_test_items(run)
    yield from run.untested
    yield from _left_out_items(run)
    if run.error is None and not run.is_broken:
        own = _items_of_own_code(run)
        yield from map(_uncounted, own) if all(scope.machine for scope in run.scopes) else own
    elif run.own_code is not None:
        broken = {it.invariant.name for it in blame.broken_invariants(run.reports)}
        yield from (
            unfinished(it, _why_left(run))
            for it in run.own_code.probed.failures
            if it not in broken
        )
    yield from _liveness_items(run)
    for protocol in all_protocols():
        is_proved = run.proof_verdict_of(protocol) == "proved"
        if run.error is None and not is_proved and protocol.is_unproved():
            command = f"malachi-model prove{protocol.options} --record"
            reason = f"it does not cover these rules: run `{command}`"
            yield Untested(f"the {protocol.name}'s proof", reason, is_optional=True)


def _items_of_own_code(run: CheckState) -> Iterator[Item]:
    """Yield what became of the user's invariants, and of an edit at which no run was aimed."""
    evidence = run.evidence
    left_out = {name for scope in run.scopes for name in scope.without}
    ran_target = not all(protocol_of(scope).is_of_malachi for scope in run.scopes)
    # Without all random runs, a correct invariant may well have no occasion to apply.
    passed = [it for it in run.protocols if run.shard is None and run.campaigns.has_passed(it)]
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
    if run.own_code is not None:
        yield from run.own_code.items(evidence, left_out)
    if run.watched_edits is not None:
        yield from run.watched_edits.untested(evidence)
        yield from actions_without_effect(run.watched_edits.functions_of_machine, evidence)


def _uncounted(item: Item) -> Item:
    """Leave out an invariant's number of calls: in the machine, one stands for many states."""
    return Passed(item.name, 1, "own invariant") if isinstance(item, Passed) else item


def _liveness_items(run: CheckState) -> Iterator[Item]:
    for name in run.liveness:
        results = [it for _, report in run.reports for it in report.laws if it.name == name]
        if sum(it.verdict == "holds" for it in results) == len(run.scopes):
            if all(it.met for it in results):  # otherwise its scope has missed a goal
                yield Passed(name, 1, "liveness goal")
        elif all(it.verdict != "broken" for it in results):
            yield unfinished(name, _why_left(run))


def unfinished(name: str, reason: str) -> Untested:
    """Return the item for work that a limit, an interrupt or an earlier failure has cut short."""
    return Untested(name, reason, Exit.UNFINISHED, "unfinished")


def short_name(scope_name: str) -> str:
    """Return what the verdict calls a scope. The name of a single run lists all of its steps."""
    return "the script" if parse_name(scope_name).base == RUN else scope_name


def _violations(run: CheckState) -> Iterator[Failed]:
    failed_run = run.campaigns.failed_run
    for broken in blame.broken_invariants(run.reports):
        for name in dict.fromkeys([broken.scope.name, *broken.scopes]):
            is_random = failed_run is not None and name == failed_run.scope.name
            subject = "the random runs" if is_random else short_name(name)
            reason = f"a run violates {broken.invariant.name}"
            if blame.is_inherited(broken.trace):
                yield Failed(subject, f"{reason}, as it did before your edit", "inherited")
            else:
                yield Failed(subject, reason, "broken")
    for name, analyses in run.seen.items():
        if analyses.complaints:
            reason = "the rules or the invariants are not deterministic"
            yield Failed(short_name(name), reason, "broken")


def _scope_items(run: CheckState) -> Iterator[Item]:
    """Yield an item for each scope that `_violations` does not have."""
    for scope, report in run.reports:
        analyses = run.seen.get(scope.name)
        if report.trace is None and not (analyses and analyses.complaints):
            yield _search_item(run, scope, report)
    for scope in run.skipped:
        yield unfinished(short_name(scope.name), _why_left(run))


def _search_item(run: CheckState, scope: Scope, report: Report) -> Item:
    name = short_name(scope.name)
    if report.verdict == "broken" or run.differs_from_record(scope, report):
        reason = "no new violation was found, but its results differ from the recorded ones"
        return Failed(name, reason, "changed")
    if report.verdict == "unfinished":
        cause = STOPS.get(report.stopped_by or "", f"it was stopped by {report.stopped_by}")
        return unfinished(name, f"the search is incomplete, because {cause}")
    if (doubt := search_verdicts.why_undetermined(report)) is not None:
        return Untested(name, doubt, kind="undetermined")
    if run.is_named:
        return Passed(name, report.states, run.state_unit)
    return Passed(name, 1, "scope")


def _why_left(run: CheckState) -> str:
    if run.is_broken:
        return "the check stopped at a violation"
    return "the check ended before there was a result"


def _random_run_items(run: CheckState) -> Iterator[Item]:
    for campaign in run.campaigns.campaigns:
        tallies = campaign.ended_tallies()
        name = f"{the_protocol(campaign.protocol.adjective)}'s random runs"
        played = sum(tally.runs for tally in tallies)
        seeds = [tally.failing for tally in tallies if tally.failing is not None]
        if seeds:
            if campaign.failed_run not in run.reports:
                reason = f"the run with seed {min(seeds)} violates an invariant"
                yield Failed(name, reason, "broken")
        elif played < campaign.size:
            yield unfinished(name, _why_left(run))
        else:
            yield Passed(name, played, "random run")
    if run.walks is not None and not run.is_broken:
        yield from run.walks.items()
    if run.any_numbers is not None and not run.is_broken:
        yield from run.any_numbers.items()


def _self_test_items(run: CheckState) -> Iterator[Item]:
    problems = [result.problem for result in run.caught]
    problems += [result.problem for result in run.target_defects]
    for problem in filter(None, problems):
        if run.is_recording:  # the user accepts the change, and has yet to adapt the defect to it
            yield Untested(SELF_TEST, problem, is_optional=True)
        else:
            yield Failed(SELF_TEST, problem, "changed")
    if len(run.caught) < len(run.records()) or run.are_defects_left:
        yield unfinished(SELF_TEST, _why_left(run))
    elif problems and not any(problems):
        yield Passed(SELF_TEST, len(problems), "self-test")


def _left_out_items(run: CheckState) -> Iterator[Untested]:
    """Yield what the sample or the user has left out, and the repairs that a scope cannot take."""
    unsampled = {"slow scope": len(run.unsampled_scopes), "further random run": run.unsampled_runs}
    for unit, count in unsampled.items():
        if count:
            yield Untested(counted(count, unit), UNSAMPLED, is_optional=True)
    for invariant in dict.fromkeys(name for scope in run.scopes for name in scope.without):
        yield Untested(invariant, "left out by --without", is_optional=True)
    for scope in run.scopes:
        if scope.machine and (count := len(scope.machine.unchecked)):
            name = f"{counted(count, 'invariant')} in {scope.name}"
            yield Untested(name, "left out, since an open bug violates them", is_optional=True)
    if len(run.protocols) == 1:
        yield from refused_repairs(run.protocols[0].repairs, run.scopes)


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
