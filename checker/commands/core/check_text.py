"""The text that `check` prints after its last search."""

import math
import os
from collections.abc import Iterable, Iterator, Sequence

from malachi_model.checker.commands.core import check_report, check_summary, check_table
from malachi_model.checker.commands.core.check_report import detail_lines, recorded_change_lines
from malachi_model.checker.commands.core.check_state import CheckState
from malachi_model.checker.commands.core.check_summary import holes_phrase
from malachi_model.checker.model.scopes.counts import count_problem
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.report.modes import mode_in_words
from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.probes import Probe


def report_lines(
    run: CheckState, skipped: Sequence[Scope], notices: Iterable[str]
) -> Iterator[str]:
    """Yield the text report. The `notices` come right after the verdict.

    The check of named scopes ends with their totals, or with the invariant that broke. Any other
    check ends with the table of the protocols and the verdict.
    """
    yield from _detail_lines(run, skipped)
    left_out = [f"not checked: {law}" for scope, _ in run.reports[:1] for law in scope.without]
    if run.is_named:
        yield from (*left_out, _totals_line(run), *notices)
        is_whole = len(run.reports) == 1 and not run.is_verbose
        yield from check_report.failure_lines(run.reports, is_whole=is_whole, is_named=True)
        return
    if run.is_verbose:
        yield _totals_line(run)
    yield from check_report.failure_lines(run.reports)
    yield ""
    if rows := [*check_table.rows_of(run, skipped)]:
        yield from (*check_table.table_lines(rows), "")
    yield from (check_table.verdict_line(run), *notices, *left_out)
    if run.verdict == "holds":
        yield from check_table.unchecked_lines(run)


def _detail_lines(run: CheckState, skipped: Sequence[Scope]) -> Iterator[str]:
    """Yield what has changed, what was left undone, and all that `-v` adds."""
    unsearched = run.unsearched(skipped)
    is_cut_short = run.is_brief and run.expected is None and run.display_verdict == "broken"
    if os.environ.get("GITHUB_ACTIONS") == "true":
        # Imported for a CI alone: what it needs takes a quarter of a second.
        from malachi_model.checker.commands.core.check_ci import annotations  # noqa: PLC0415 - see above

        left = {} if is_cut_short and not skipped else unsearched
        yield from annotations(run.reports, left, run.suspected_edits(), run.edit_check)
    yield from _difference_lines(run) if run.is_named else _scope_lines(run)
    has_rows = run.is_named or run.is_verbose
    if has_rows and any(scope.mode == "authoritative" for scope, _ in run.reports):
        yield f"mode {mode_in_words('authoritative')}"
    if run.is_verbose:
        yield from run.campaigns.race_lines()
        yield from _branch_lines(run.untaken) if run.lists_branches else ()
        yield from _role_coverage_lines(run)
    sampled = run.campaigns.lines()
    is_told = run.verdict != "holds" and (run.is_verbose or run.campaigns.failed_run)
    yield from sampled if is_told else ()
    if run.verdict == "holds":
        yield from _passed_lines(run, sampled)
    elif run.display_verdict == "changed":
        yield from _record_lines(run)
    yield from (f"{scope.name}: not searched" for scope in skipped if has_rows)
    told = {"scopes"} if has_rows else set()
    told |= {"defects", "findings"} if is_cut_short else set()
    yield from check_summary.not_searched_lines(
        {kind: unsearched[kind] for kind in unsearched if kind not in told}
    )
    if run.has_records and is_cut_short:
        yield (
            "seeded defects and known bugs: not searched while an invariant is violated, unless"
            " you pass -v"
        )
    if run.display_verdict == "changed":
        yield from check_report.edit_lines(run.suspected_edits())
    if run.edit_check is not None:
        yield from run.edit_check.lines()


def _passed_lines(run: CheckState, sampled: Sequence[str]) -> Iterator[str]:
    """Yield what a check that passed has shown, beyond its table or the rows of named scopes."""
    if run.is_named:
        yield from check_summary.protocol_lines(run.reports)
        yield from check_summary.next_command_lines(run.reports, run.expected)
    elif run.is_verbose:
        yield ""
        yield from check_summary.passed_lines(
            run.reports, run.expected, sampled, has_target_defects=bool(run.target_defects)
        )
        yield ""


def _record_lines(run: CheckState) -> Iterator[str]:
    """Yield how to record numbers that have changed, after any warning against it."""
    is_resized = any(check_report.size_mismatch(*each) for each in run.reports)
    if is_resized:
        from malachi_model.checker.model.calls.unread_fields import unread_field_lines  # noqa: PLC0415 - slow to import

        yield from unread_field_lines()
    elif not any(count_problem(*each, is_resized=False) for each in run.reports):
        return
    names = [scope.name for scope, _ in run.reports if run.is_named]
    command = " ".join(["malachi-model check", *names, "--record"])
    warning = [*check_summary.added_harm_lines(run.reports, is_whole=run.is_verbose)]
    yield from warning
    if run.edit_check is not None and not warning:
        return  # the report on the edit names the command
    condition = "Only if you can explain that" if warning else "If that is intended"
    yield f"{condition}, record the numbers: {command}"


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
    """Return the line with the verdict, and the numbers of scopes, states and invariants."""
    totals = [counted(len(run.reports), "scope")]
    totals += [counted(sum(report.states for _, report in run.reports), "state")]
    totals += [counted(run.invariants, "invariant")]
    word = run.display_verdict + (
        holes_phrase(run.reports, run.expected) if run.display_verdict == "holds" else ""
    )
    caveat = "" if run.display_verdict == "broken" else check_report.sampled_phrase(run.reports)
    if run.edit_check is not None and run.edit_check.outcome == "changed":
        caveat += "; a message breaks its guarantee" if run.edit_check.false_guarantee else ""
    return f"{word}: {'searched ' * (run.verdict == 'broken')}{', '.join(totals)}{caveat}"


def _branch_lines(untaken: Sequence[Probe] | None) -> Iterator[str]:
    """Yield the branches of the reference that no scope or random run has taken."""
    if untaken is None:
        yield "Branches of reference/ were not measured: that needs the cache, and one machine."
        return
    yield f"Branches of reference/ (without target/) that no scope or run reached: {len(untaken)}"
    yield from _probe_lines(untaken)


def _role_coverage_lines(run: CheckState) -> Iterator[str]:
    """Yield how much of the target's roles the scopes have reached, and what they have not."""
    if (coverage := run.role_coverage) is None:
        return
    share = math.floor(1_000 * coverage.reached / coverage.total) / 10
    yield (
        f"Branch outcomes of reference/target/ that the scopes reached: {coverage.reached:,} of"
        f" {coverage.total:,} ({share}%).{' Not reached:' if coverage.unreached else ''}"
    )
    yield from _probe_lines(coverage.unreached)


def _probe_lines(probes: Sequence[Probe]) -> Iterator[str]:
    for each in probes:
        place = path_in_model(each.path) or each.path
        yield f"  {place}:{each.line} in {each.function}: {each.missing}"
