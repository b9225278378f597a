"""The second stage: does the work of a plan, until it is done, fails or is interrupted.

What can break an invariant comes first, and what only explains a changed size last.
"""

from collections.abc import Sequence
from contextlib import closing, nullcontext
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from malachi_model.checker.check import recording
from malachi_model.checker.check.judge import is_only_changed, judge
from malachi_model.checker.check.new_actions import short_of_known_bug
from malachi_model.checker.check.plan import Job, Plan, Result, Results, Subject
from malachi_model.checker.check.progress import Progress
from malachi_model.checker.check.searching import Search
from malachi_model.checker.check.turns import Turns
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.common.own_design import has_own_invariants
from malachi_model.checker.model.parallel.parallel_searches import Searches
from malachi_model.checker.model.scopes.counts import may_harm_more
from malachi_model.checker.protocols.protocols import DOCUMENTED, protocol_of
from malachi_model.checker.registry import SIZE_COMPARISONS
from malachi_model.checker.report.error_reports import error_report, show_error
from malachi_model.checker.report.searches import blame, failure_report, search_verdicts
from malachi_model.checker.report.searches.check_report import ExtraAnalyses
from malachi_model.checker.search.report import Limits, OutOfTimeError, Report
from malachi_model.checker.support.errors import InternalError
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.processes import REQUEST, map_in_workers
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.values import grouped
from malachi_model.checker.support.verdicts import CUT_SHORT, Conclusion, Untested
from malachi_model.checker.support.wording import DataFileError
from malachi_model.checker.versions.recorded_rules import are_rules_edited

if TYPE_CHECKING:
    from malachi_model.checker.protocols.random_runs import Playing


def run(plan: Plan) -> Results:
    """Return what the plan's work has found. An error ends it, and is a part of the results."""
    results = Results(plan)
    progress = Progress(results)
    try:
        plan.searcher.start(plan.scopes)
        progress.announce()
        if plan.subject is None:
            _check_our_rules(results, progress)
        else:
            _check_subject(plan.subject, results, progress)
    except BaseException as error:  # noqa: BLE001 - `report` raises it, after what was found
        results.error, results.raised = error_report(error), error
    return results


def judged(plan: Plan) -> tuple[Results, Conclusion]:
    """Run and judge a plan for a caller that words the report itself. Raises the run's error."""
    results = run(plan)
    if results.raised is not None:
        raise results.raised
    return results, judge(results)


def _check_subject(subject: Subject, results: Results, progress: Progress) -> None:
    METER.expect(dict.fromkeys(results.plan.jobs, 1))
    with REQUEST:
        _run_jobs(results, progress, results.request.workers if subject.is_parallel else 1)
    with results.plan.blaming():
        results.closing = subject.finish(results)
    done = zip(results.plan.jobs, results.done, strict=False)
    _confirm(results, [(job.budget, result.passed) for job, result in done if job.budget])
    progress.show_lines(results.closing.lines)


def _check_our_rules(results: Results, progress: Progress) -> None:
    plan, request = results.plan, results.request
    probing = plan.watched_edits.probing() if plan.watched_edits else nullcontext()
    with REQUEST, probing, _cache_for(plan) as plan.searcher.cache:
        progress.expect()
        playing = plan.searcher.remote_player()
        is_done = _search_scopes(results, progress, plays_runs=playing is None)
        _run_jobs(results, progress)
        _finish_random_runs(results, playing)
        if not (results.is_broken or results.error):
            _try_excused_runs(results, progress)
        _confirm(results, results.reports)
        if request.is_verbose and playing is None and request.is_plain_search:
            _measure_coverage(results)
        _conclude_edit(results)
        _run_self_test(results, progress, is_due=is_done)
    if request.is_recording:
        _record(results, progress)
    _locate_size_change(results)
    if not request.is_recording:
        _prove_edit(results)
    _explain_violation(results)


def _confirm(results: Results, searched: Sequence[tuple[Scope, Report | None]]) -> None:
    """Repeat one search of the user's code without short cuts, unless the check has failed."""
    plan = results.plan
    if plan.confirm and not (results.is_broken or results.error):
        try:
            with REQUEST.interrupting(), plan.blaming():
                results.untested += plan.confirm(searched)
        except KeyboardInterrupt:
            results.untested.append(search_verdicts.unfinished("the confirmation", CUT_SHORT))


def _cache_for(plan: Plan) -> Searches:
    # A user's invariants wrap the machine in code that needs the other models.
    is_only_machine = all(it.machine for it in plan.scopes) and not (
        plan.has_self_test or plan.campaigns.campaigns or has_own_invariants()
    )
    # A user's file may read anything, so no result that it has a part in is kept.
    is_cached = not (plan.request.is_fresh or plan.request.has_files)
    return Searches(is_cached=is_cached, is_only_machine=is_only_machine)


# Scopes and jobs


def _search_scopes(results: Results, progress: Progress, *, plays_runs: bool) -> bool:
    """Search the small scopes in workers and the others here. Return False if that is cut short."""
    plan, searcher = results.plan, results.plan.searcher
    samples = plan.campaigns.samples() if plays_runs and _has_work(plan) else []
    turns = Turns(results, progress)
    turns.work(searcher.parallel_scopes(plan.scopes), samples)
    scopes = plan.scopes
    if REQUEST.is_made:  # what has finished is reported
        scopes = sorted(scopes, key=lambda each: each.name not in results.ahead)
    changed = searcher.changed_budgets([it for it in scopes if it.name not in results.ahead])
    with closing(searcher.clear_in_workers(changed)) as cleared:
        for scope in scopes:
            is_dropped = results.request.is_fail_fast or scope.name in turns.overgrown
            is_left = searcher.is_only_for_workers(scope) and not REQUEST.is_made
            if scope.name not in results.ahead and (is_left or (is_dropped and results.is_broken)):
                continue
            found = next(cleared, None) if any(scope is it for it in changed) else None
            if not check_scope(results, progress, scope, found):
                return False
    return True


def _has_work(plan: Plan) -> bool:
    return bool(plan.scopes or plan.records())


def check_scope(
    results: Results, progress: Progress, scope: Scope, found: Search | None = None
) -> bool:
    """Add a scope's search to the check, which may be `found` already. Return whether to go on."""
    plan, ahead = results.plan, results.ahead.get(scope.name)
    if REQUEST.is_made and ahead is None and found is None:
        complain(f"interrupted before {scope.name}")
        return False
    try:
        with METER.running(), plan.blaming():
            search = found or plan.searcher.search(scope, ahead)
            if spared := short_of_known_bug(plan, search):
                search = plan.searcher.search(spared[0])
                results.untested.append(spared[1])
    except (Exception, KeyboardInterrupt) as error:
        if not results.reports or isinstance(error, DataFileError):
            raise
        # What the scopes before it came to is not lost with this one.
        results.error = error_report(error)
        show_error(replace(results.error, line=f"{scope.name}: {results.error.line}"))
        return False
    if search.report.verdict == "holds":
        search = search._replace(
            report=_with_faults_confirmed(results, search.scope, search.report)
        )
    _add_search(results, progress, search)
    if ahead is None and scope.size and not scope.is_moderate:
        progress.show_first_violation((search.scope, search.report))
    if search.report.stopped_by == "interrupt":
        complain(f"interrupted in {scope.name}")
        return False
    return True


def _with_faults_confirmed(results: Results, scope: Scope, report: Report) -> Report:
    """Raise if a fault of a user's script never happens. That gets the time the search has left."""
    request = results.request
    # Where the size has changed, it may be a rule that keeps a fault from happening.
    is_as_recorded = request.is_named and not search_verdicts.size_mismatch(scope, report)
    if not scope.machine and (request.is_recording or not scope.size or is_as_recorded):
        from malachi_model.checker.model.scopes.scopes import reject_unmet_faults  # noqa: PLC0415 - slow to import

        reject_unmet_faults(scope)
    if scope.confirm is None:
        return report
    limits = Limits(max_seconds=request.max_seconds)
    limits.started -= 0 if report.is_cached else report.seconds
    try:
        scope.confirm(scope.without, limits)
    except OutOfTimeError:
        report = replace(report, verdict="unfinished", stopped_by="max_seconds")
    return replace(report, seconds=limits.seconds())


def _add_search(results: Results, progress: Progress, search: Search) -> None:
    scope, report, analyses = search
    results.reports.append((scope, report))
    results.seen[scope.name] = analyses
    progress.note_scope(scope, report)
    if (out := results.plan.out) is not None and (shown := report.trace or report.stuck):
        traces = analyses.traces or (shown,)
        for place, trace in enumerate(traces, 1):
            name = scope.name if len(traces) == 1 else f"{scope.name}-{place}"
            if not analyses.fields:
                out.save_case(name, scope, trace)
            elif scope.machine:
                out.draw_only(name, scope, trace, "batches of different sizes")
            else:
                complain(f"{name} is not saved: a case cannot hold the numbers of that run")
    if not results.request.is_recording:
        progress.show_scope(scope, report)


def _run_jobs(results: Results, progress: Progress, workers: int = 1) -> None:
    """Take the results of the jobs in order, so that any number of cores gives one violation."""
    plan = results.plan
    if results.is_broken or results.error:
        return
    ended: dict[int, Result | None] = {}
    shares = grouped((job.share, at) for at, job in enumerate(plan.jobs))
    batches = None if None in shares else [*shares.values()]
    with closing(map_in_workers(partial(_result_of, plan), plan.jobs, workers, batches)) as answers:
        for index, (answer, problems) in answers:
            ended[index] = answer
            METER.advance(plan.jobs[index])
            if plan.out is not None:  # a worker has its own copy
                plan.out.problems[:] = dict.fromkeys([*plan.out.problems, *problems])
            while result := ended.get(len(results.done)):
                results.done.append(result)
                progress.show_lines(result.lines)
                if result.search is not None:
                    _add_search(results, progress, result.search)
                if result.is_violation or (result.search and result.search.report.trace):
                    return


def _result_of(plan: Plan, job: Job) -> tuple[Result | None, Sequence[str]]:
    with plan.blaming():
        result = None if REQUEST.is_made else job.run()
    return result, plan.out.problems if plan.out else ()


# Random runs, edits and the self-test


def _finish_random_runs(results: Results, playing: Playing | None) -> None:
    """Add the result of the random runs, unless a scope has failed. `playing` plays them first."""
    campaigns = results.plan.campaigns
    if any(report.trace for _, report in results.reports) or not _has_work(results.plan):
        campaigns.drop_results()
    elif campaigns.campaigns:
        campaigns.finish(playing)
        if (failed := campaigns.failed_run) is not None:
            results.reports.append(failed)
            results.seen[failed.scope.name] = ExtraAnalyses()


def _try_excused_runs(results: Results, progress: Progress) -> None:
    """After an edit, fail if a known bug excuses a run of a search that the edit harms."""
    name = "whether the edit worsens a known bug"
    if results.request.goes_past_bugs:
        if any(report.but_for for _, report in results.reports) and are_rules_edited():
            results.untested.append(Untested(name, "check it without --past-known-bugs"))
        return
    excusing = [
        scope
        for scope, report in sorted(results.reports, key=lambda each: each[1].states)
        if report.verdict == "holds" and may_harm_more(scope, report)
        # The model of a single run has tried its own excuse, but only for its first violation.
        if scope.without or not scope.is_one_run
    ]
    if not (excusing and are_rules_edited()):
        return
    from malachi_model.checker.model.scopes import excused_runs  # noqa: PLC0415 - slow to import

    METER.show("replaying runs with known bugs on the recorded rules")
    believed = []
    for scope in excusing:
        trial = excused_runs.try_runs_of(scope)
        if trial.wrongly_excused is not None:
            check_scope(results, progress, trial.wrongly_excused)
            if not (results.is_broken or results.error or REQUEST.is_made):
                raise InternalError(f"no search confirms {trial.wrongly_excused.command}")
            return
        if not trial.is_complete:
            believed.append(scope.name)
    if believed and REQUEST.is_made:
        results.untested.append(search_verdicts.unfinished(name, "the check was interrupted"))
    elif believed:
        reason = failure_report.names_line("not all runs were replayed in ", believed)
        results.untested.append(Untested(name, reason, is_optional=True))


def _measure_coverage(results: Results) -> None:
    """Find the branches of the rules that the check has not reached, for `-v`."""
    plan, cache = results.plan, results.plan.searcher.cache
    if plan.campaigns.has_passed(DOCUMENTED) and not results.is_broken:
        results.untaken = cache.untaken_branches()
    if results.request.is_named or results.is_broken or REQUEST.is_made:
        return
    held = [it for it, report in results.reports if it.is_moderate and report.verdict == "holds"]
    for protocol in plan.protocols:
        own = [scope for scope in held if protocol_of(scope) == protocol]
        if own and (found := protocol.coverage(own, cache, results.request.workers)):
            results.role_coverage = found


def _conclude_edit(results: Results) -> None:
    """Decide the outcome of the edit, once all that can break an invariant has run."""
    results.reports = blame.with_controls(results.reports)
    failed = results.plan.campaigns.failed_run
    if results.is_inherited and failed is not None and failed not in results.reports:
        # A scope's counterexample has displaced this run, which may show the edit's own harm.
        results.seen[failed.scope.name] = ExtraAnalyses()
        results.reports = blame.with_controls([*results.reports, failed])
    if (check := results.plan.edit_check) is not None:
        check.evidence = results.evidence
        check.conclude(
            is_broken=results.is_broken,
            is_inherited=results.is_inherited,
            is_finished=not (REQUEST.is_made or results.error),
            are_numbers_changed=any(
                search_verdicts.difference_from_record(*it) for it in results.reports
            ),
        )


def _run_self_test(results: Results, progress: Progress, *, is_due: bool) -> None:
    """Find each seeded defect and known counterexample again."""
    plan, request = results.plan, results.request
    is_cut_short = request.is_brief or request.is_fail_fast or request.is_recording
    if (
        plan.has_self_test
        and is_due
        and not (REQUEST.is_made or (results.is_broken and is_cut_short))
    ):
        _search_records(results, progress)
    METER.skip_rest()
    # Of several shards, the one with the first random run of a protocol plays its defects.
    protocols = [] if plan.left_out.has_defects else plan.campaigns.begun_here
    if is_due and not (results.is_broken or REQUEST.is_made):
        METER.show("replaying the seeded defects")
        played = (protocol.play_defects() for protocol in protocols)
        results.target_defects = [result for some in played for result in some]
    else:
        results.are_defects_left = not all(protocol.is_of_malachi for protocol in protocols)


def _search_records(results: Results, progress: Progress) -> None:
    from malachi_model.checker.report.malachi.bugs.expectations import split_results  # noqa: PLC0415 - slow to import

    records, ended = results.plan.records(), dict[int, Report]()
    for at, report in results.plan.searcher.run_all([], records):
        ended[at] = report
        progress.note_record(records[at], len(ended), len(records))
    results.expected = split_results(records, ended)
    if results.plan.rule_files is not None:
        results.differing = [result for result in results.caught if result.problem]
        results.expected = {kind: found.as_recorded() for kind, found in results.expected.items()}


# After the searches


def _record(results: Results, progress: Progress) -> None:
    """Try the proof, and record the rules and the numbers unless anything has failed."""
    # This is decided first, because an interrupt of the proof only leaves the proof out.
    has_failed = recording.refuses_to_record(results)
    _prove_edit(results)
    with REQUEST:
        if not (has_failed or recording.refuses_after_proof(results)):
            recording.write_records(results)
        failed = results.plan.campaigns.failed_run
        for scope, report in results.reports:
            if failed is None or scope is not failed.scope:
                progress.show_scope(scope, report)


def _prove_edit(results: Results) -> None:
    """Try the proof of an edit. The proofs read the source, and so cannot run a user's files."""
    plan, request = results.plan, results.request
    if plan.edit_check and not (request.skips_proof or plan.rule_files or REQUEST.is_made):
        plan.edit_check.prove(request.workers)


def _locate_size_change(results: Results) -> None:
    """If only sizes have changed, compare the smallest such scope with the old rules."""
    resized = [each for each in results.reports if search_verdicts.size_mismatch(*each)]
    if REQUEST.is_made or results.plan.rule_files or not resized:
        return
    if not is_only_changed(judge(results).items):
        return
    scope, report = min(resized, key=lambda each: each[1].states)
    for comparison in SIZE_COMPARISONS.parts():
        complain(
            f"no invariant broke, but sizes changed: comparing {scope.name} with the old rules,"
            f" for at most {comparison.MOST_SECONDS} s"
        )
        METER.show(f"comparing {scope.name} with the old rules")
        with REQUEST:
            found = comparison.state_change_lines(scope, report)
        results.seen[scope.name] = replace(results.seen[scope.name], difference=found)


def _explain_violation(results: Results) -> None:
    """Shrink the most harmful counterexample, and find the edits to blame for it."""
    request = results.request
    if not results.is_broken:
        return
    METER.show("shrinking the counterexample")
    with REQUEST:  # an interrupt only ends the shrinking
        if request.form == "text" or request.junit or request.markdown:
            lines = failure_report.failure_lines(
                results.reports,
                is_whole=request.is_named and len(results.reports) == 1 and not request.is_verbose,
                is_named=request.is_named and not request.shrinks_fully,
            )
            results.failure = list(lines)
        _ = results.suspects
