"""The text that `check` prints after its last search."""

import math
from collections.abc import Iterator, Sequence

from malachi_model.checker.commands.core.checking import check_summary, check_table
from malachi_model.checker.commands.core.checking.check_state import CheckState
from malachi_model.checker.commands.core.checking.check_verdict import is_only_changed
from malachi_model.checker.model.scopes.counts import count_problem
from malachi_model.checker.report.malachi.runs.modes import mode_in_words
from malachi_model.checker.report.searches import check_report, failure_report, search_verdicts
from malachi_model.checker.report.searches.check_report import (
    detail_lines,
    recorded_change_lines,
)
from malachi_model.checker.report.searches.long_runs import abridged
from malachi_model.checker.support.job_logs import is_on_github
from malachi_model.checker.support.verdicts import Conclusion
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.probes import Probe


def report_lines(run: CheckState, conclusion: Conclusion) -> Iterator[str]:
    """Yield the text report up to the verdict. Unless scopes are named, it ends with the table."""
    yield from _detail_lines(run, conclusion)
    if run.is_verbose:
        yield _totals_line(run)
    yield from run.failure_lines() if run.is_verbose else abridged(run.failure_lines(), run.folder)
    if not run.is_named and (rows := [*check_table.rows_of(run)]):
        yield from ("", *check_table.table_lines(rows))


def _detail_lines(run: CheckState, conclusion: Conclusion) -> Iterator[str]:
    """Yield what has changed, what was left undone, and all that `-v` adds."""
    skipped, unsearched = run.skipped, run.unsearched()
    has_passed, is_changed = conclusion.verdict == "PASS", is_only_changed(conclusion.items)
    is_cut_short = run.is_brief and not run.expected and run.is_broken
    if is_on_github():
        # Imported for a CI alone: what it needs takes a quarter of a second.
        from malachi_model.checker.commands.core.checking.check_ci import annotations  # noqa: PLC0415 - see above

        left = {} if is_cut_short and not skipped else unsearched
        yield from annotations(
            run.reports, left, run.suspected_edits(conclusion), run.edit_check, run.failure_lines()
        )
    yield from _difference_lines(run) if run.is_named else _scope_lines(run)
    has_rows = run.is_named or run.is_verbose
    if has_rows and any(scope.mode == "authoritative" for scope, _ in run.reports):
        yield f"mode {mode_in_words('authoritative')}"
    if run.is_verbose:
        yield from (line for each in run.campaigns.results for line in each.race_lines())
        yield from _branch_lines(run.untaken) if run.lists_branches else ()
        yield from _role_coverage_lines(run)
    yield from (line for each in run.campaigns.results for line in each.seed_lines())
    sampled = run.campaigns.lines()
    is_told = not has_passed and (run.is_verbose or run.campaigns.failed_run)
    yield from sampled if is_told else ()
    if has_passed:
        yield from _passed_lines(run, sampled)
    elif is_changed:
        yield from _warning_lines(run)
    yield from (f"{scope.name}: not searched" for scope in skipped if has_rows)
    told = {"scopes"} if has_rows else set()
    told |= {"defects", "findings", "budgets"} if is_cut_short else set()
    yield from check_summary.not_searched_lines(
        {kind: unsearched[kind] for kind in unsearched if kind not in told}
    )
    if run.has_records and is_cut_short:
        yield (
            "seeded defects and known bugs: not searched while an invariant is violated, unless"
            " you pass -v"
        )
    if is_changed:
        yield from failure_report.edit_lines(run.suspected_edits(conclusion))
    if run.edit_check is not None:
        yield from run.edit_check.lines()


def _passed_lines(run: CheckState, sampled: Sequence[str]) -> Iterator[str]:
    """Yield what a check that passed has shown, beyond its table or the rows of named scopes."""
    if run.is_named:
        if not check_summary.known_violations(run.reports):
            return  # the verdict says all there is to say
        yield from check_summary.protocol_lines(run.reports)
        yield from check_summary.next_command_lines(run.reports, run.expected)
    elif run.is_verbose:
        yield ""
        yield from check_summary.passed_lines(
            run.reports, run.expected, sampled, has_target_defects=bool(run.target_defects)
        )
        yield ""


def _warning_lines(run: CheckState) -> Iterator[str]:
    """Yield any warning against recording the numbers that have changed."""
    is_resized = any(search_verdicts.size_mismatch(*each) for each in run.reports)
    if is_resized:
        from malachi_model.checker.model.malachi.calls.unread_fields import unread_field_lines  # noqa: PLC0415 - slow to import

        yield from unread_field_lines()
    elif not any(count_problem(*each, is_resized=False) for each in run.reports):
        return
    yield from check_summary.added_harm_lines(run.reports, is_whole=run.is_verbose)


def _scope_lines(run: CheckState) -> Iterator[str]:
    """Yield the report lines about individual scopes, for a run that has not printed them yet.

    They include the differences from recorded results, and the searches without a verdict.
    """
    if run.is_verbose:
        yield from check_report.table_rows(run.reports)
    for scope, report in run.reports:
        seen = run.seen[scope.name]
        if seen.complaints or seen.traces or seen.parts:
            yield from detail_lines(scope, report, seen, is_verbose=False)
    yield from recorded_change_lines(run.reports, run.expected, is_whole=run.is_verbose)
    yield from (f"changed: {each.problem}" for each in run.target_defects if each.problem)
    yield from _difference_lines(run)
    yield from check_summary.undecided_lines(run.reports)


def _difference_lines(run: CheckState) -> Iterator[str]:
    """Yield the lines that show the new and missing states of a resized scope, if any."""
    for seen in run.seen.values():
        yield from ("", *seen.difference, "") if seen.difference else ()


def _totals_line(run: CheckState) -> str:
    """Return the line with the numbers of scopes, states and invariants."""
    totals = [counted(len(run.reports), "scope")]
    totals += [counted(sum(report.states for _, report in run.reports), "state")]
    totals += [counted(run.invariants, "invariant")]
    return f"In total: {', '.join(totals)}{check_report.sampled_phrase(run.reports)}"


def _branch_lines(untaken: Sequence[Probe] | None) -> Iterator[str]:
    """Yield the branches of the reference that no scope or random run has taken."""
    if untaken is None:
        yield "Branches of reference/ were not measured: that needs the cache, and one machine."
        return
    yield f"Branches of reference/ (without target/) that no scope or run reached: {len(untaken)}"
    yield from _probe_lines(untaken)


def _role_coverage_lines(run: CheckState) -> Iterator[str]:
    """Yield how much of the target's roles the scopes have reached, and what they have not."""
    if run.role_coverage is None:
        return
    total, unreached = run.role_coverage
    reached = total - len(unreached)
    share = math.floor(1_000 * reached / total) / 10
    yield (
        f"Branch outcomes of reference/target/ that the scopes reached: {reached:,} of"
        f" {total:,} ({share}%).{' Not reached:' if unreached else ''}"
    )
    yield from _probe_lines(unreached)


def _probe_lines(probes: Sequence[Probe]) -> Iterator[str]:
    for each in probes:
        yield f"  {each.path}:{each.line} in {each.function}: {each.missing}"
