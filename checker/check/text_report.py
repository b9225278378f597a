"""The text that `check` prints after its last search."""

import math
from collections.abc import Iterator, Sequence

from malachi_model.checker.check import summary, table
from malachi_model.checker.check.judge import is_only_changed
from malachi_model.checker.check.plan import Results
from malachi_model.checker.model.scopes.counts import count_problem
from malachi_model.checker.protocols.protocols import DOCUMENTED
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

FEW_SKIPPED = 5
"""Up to so many named scopes that were not searched get a line each."""


def report_lines(results: Results, conclusion: Conclusion) -> Iterator[str]:
    """Yield the text report, after what was printed at once and up to the verdict."""
    if results.request.is_symbolic:
        yield from _symbolic_lines(results)
        return
    if results.plan.rule_files is not None and not results.is_broken:
        from malachi_model.checker.check import rule_files  # noqa: PLC0415 - slow to import

        yield from rule_files.record_lines(results)
    yield from _explicit_lines(results, conclusion)
    for name, bug in no_longer_shown(results).items():
        yield f"Good news: {name} no longer shows the known bug {bug}, and holds."


def no_longer_shown(results: Results) -> dict[str, str]:
    """Return each search that the user's files have rid of a known bug, with that bug."""
    if results.plan.rule_files is not None:
        from malachi_model.checker.check import rule_files  # noqa: PLC0415 - slow to import

        return rule_files.no_longer_shown(results)
    return {name: bug for name, bug in results.plan.broken_budgets.items() if name in results.seen}


def _symbolic_lines(results: Results) -> Iterator[str]:
    if any(report.trace for scope, report in results.reports if scope.machine):
        yield from results.failure
    yield from (f"{scope.name}: not searched" for scope in results.skipped)
    refused = results.plan.not_symbolic
    for why in dict.fromkeys(refused.values()):
        yield f"not offered: {', '.join(name for name in refused if refused[name] == why)}: {why}"


def _explicit_lines(results: Results, conclusion: Conclusion) -> Iterator[str]:
    """Unless scopes are named, these lines end with the table."""
    yield from _detail_lines(results, conclusion)
    if results.request.is_verbose:
        yield _totals_line(results)
    yield from (
        results.failure
        if results.request.is_verbose
        else abridged(results.failure, results.request.folder)
    )
    if not results.request.is_named and (rows := [*table.rows_of(results)]):
        yield from ("", *table.table_lines(rows))


def _detail_lines(results: Results, conclusion: Conclusion) -> Iterator[str]:
    """Yield what has changed, what was left undone, and all that `-v` adds."""
    skipped, unsearched = results.skipped, results.unsearched()
    has_passed, is_changed = conclusion.verdict == "PASS", is_only_changed(conclusion.items)
    is_cut_short = results.request.is_brief and not results.expected and results.is_broken
    if is_on_github():
        # Imported for a CI alone: what it needs takes a quarter of a second.
        from malachi_model.checker.check.ci_reports import annotations  # noqa: PLC0415 - see above

        left = {} if is_cut_short and not skipped else unsearched
        yield from annotations(
            results.reports,
            left,
            results.suspected_edits(conclusion),
            results.plan.edit_check,
            results.failure,
        )
    yield from _difference_lines(results) if results.request.is_named else _scope_lines(results)
    has_rows = results.request.is_named or results.request.is_verbose
    if has_rows and any(scope.mode == "authoritative" for scope, _ in results.reports):
        yield f"mode {mode_in_words('authoritative')}"
    if results.request.is_verbose:
        yield from (line for each in results.plan.campaigns.results for line in each.race_lines())
        if results.plan.campaigns.has_passed(DOCUMENTED) and not results.is_broken:
            yield from _branch_lines(results.untaken)
        yield from _role_coverage_lines(results)
    yield from (line for each in results.plan.campaigns.results for line in each.seed_lines())
    sampled = results.plan.campaigns.lines()
    is_told = not has_passed and (results.request.is_verbose or results.plan.campaigns.failed_run)
    yield from sampled if is_told else ()
    if has_passed:
        yield from _passed_lines(results, sampled)
    elif is_changed:
        yield from _warning_lines(results)
    is_each_told = has_rows and (results.request.is_verbose or len(skipped) <= FEW_SKIPPED)
    yield from (f"{scope.name}: not searched" for scope in skipped if is_each_told)
    told = {"scopes"} if is_each_told else set()
    told |= {"defects", "findings", "budgets"} if is_cut_short else set()
    yield from summary.not_searched_lines(
        {kind: unsearched[kind] for kind in unsearched if kind not in told}
    )
    if results.plan.has_self_test and is_cut_short:
        yield (
            "seeded defects and known bugs: not searched while an invariant is violated, unless"
            " you pass -v"
        )
    if is_changed:
        yield from failure_report.edit_lines(results.suspected_edits(conclusion))
    if results.plan.edit_check is not None:
        yield from results.plan.edit_check.lines()


def _passed_lines(results: Results, sampled: Sequence[str]) -> Iterator[str]:
    """Yield what a check that passed has shown, beyond its table or the rows of named scopes."""
    if results.request.is_named:
        if not summary.known_violations(results.reports):
            return  # the verdict says all there is to say
        yield from summary.protocol_lines(results.reports)
        yield from summary.next_command_lines(results.reports, results.expected)
    elif results.request.is_verbose:
        yield ""
        yield from summary.passed_lines(
            results.reports,
            results.expected,
            sampled,
            has_target_defects=bool(results.target_defects),
        )
        yield ""


def _warning_lines(results: Results) -> Iterator[str]:
    """Yield any warning against recording the numbers that have changed."""
    is_resized = any(search_verdicts.size_mismatch(*each) for each in results.reports)
    if is_resized:
        from malachi_model.checker.calls.unread_fields import unread_field_lines  # noqa: PLC0415 - slow to import

        yield from unread_field_lines()
    elif not any(count_problem(*each, is_resized=False) for each in results.reports):
        return
    yield from summary.added_harm_lines(results.reports, is_whole=results.request.is_verbose)


def _scope_lines(results: Results) -> Iterator[str]:
    """Yield the report lines about individual scopes, for a run that has not printed them yet.

    They include the differences from recorded results, and the searches without a verdict.
    """
    if results.request.is_verbose:
        yield from check_report.table_rows(results.reports)
    for scope, report in results.reports:
        seen = results.seen[scope.name]
        if seen.complaints or seen.traces or seen.parts:
            yield from detail_lines(scope, report, seen, is_verbose=False)
    yield from recorded_change_lines(
        results.reports, results.expected, is_whole=results.request.is_verbose
    )
    yield from (f"changed: {each.problem}" for each in results.target_defects if each.problem)
    yield from _difference_lines(results)
    yield from summary.undecided_lines(results.reports)


def _difference_lines(results: Results) -> Iterator[str]:
    """Yield the lines that show the new and missing states of a resized scope, if any."""
    for seen in results.seen.values():
        yield from ("", *seen.difference, "") if seen.difference else ()


def _totals_line(results: Results) -> str:
    """Return the line with the numbers of scopes, states and invariants."""
    totals = [counted(len(results.reports), "scope")]
    totals += [counted(sum(report.states for _, report in results.reports), "state")]
    totals += [counted(results.invariants, "invariant")]
    return f"In total: {', '.join(totals)}{check_report.sampled_phrase(results.reports)}"


def _branch_lines(untaken: Sequence[Probe] | None) -> Iterator[str]:
    """Yield the branches of the reference that no scope or random run has taken."""
    if untaken is None:
        yield "Branches of reference/ were not measured: that needs the cache, and one machine."
        return
    yield f"Branches of reference/ (without target/) that no scope or run reached: {len(untaken)}"
    yield from _probe_lines(untaken)


def _role_coverage_lines(results: Results) -> Iterator[str]:
    """Yield how much of the target's roles the scopes have reached, and what they have not."""
    if results.role_coverage is None:
        return
    total, unreached = results.role_coverage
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
