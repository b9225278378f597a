"""The last stage: writes the files for CI, and prints the report as text or JSON."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.check import text_report
from malachi_model.checker.check.checklist import omitted_budgets
from malachi_model.checker.check.judge import json_verdict, judge
from malachi_model.checker.check.plan import Results
from malachi_model.checker.check.progress import opening_lines
from malachi_model.checker.report.common.failures import wrap_sentence
from malachi_model.checker.report.searches import blame, failure_report, search_json
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.job_logs import is_on_github
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Conclusion, Untested

# ruff: noqa: PLC0415 - the formats for CI are slow to import


class Reported(NamedTuple):
    """How a check has ended."""

    exit_code: Exit
    repeatable_text: str | None = None
    """The last part of its text, if the same inputs would give the very same again."""


def report(results: Results, conclusion: Conclusion) -> Reported:
    """Write and print the reports. Raises the error that has ended the check, or of a write."""
    conclusion = _write_files(results, conclusion)
    out = results.plan.out
    unwritten = [*dict.fromkeys(out.problems if out else ()), *results.unwritten.values()]
    if results.raised is not None:
        for problem in unwritten:
            output.complain(problem)
        if results.request.form == "json" and results.error and results.error.rule:
            output.write_json("check", _as_json(results, conclusion))
        else:
            _show_unreported_violation(results)
        raise results.raised
    METER.show("shrinking the counterexample" if results.is_broken else "writing the report")
    lines = []
    if results.request.form == "json":
        output.write_json("check", _as_json(results, conclusion))
    else:
        for line in chain(_last_lines(results, conclusion), [conclusion.text()]):
            output.say(line)
            lines.append(line)
    if unwritten:
        raise CommandError("; ".join(unwritten), conclusion.exit_code)
    is_repeatable = _is_repeatable(results, conclusion)
    return Reported(conclusion.exit_code, "\n".join(lines) if is_repeatable else None)


def _write_files(results: Results, conclusion: Conclusion) -> Conclusion:
    """Write the files for CI, and return the verdict, which a file that fails changes."""
    written = list[Path]()
    for path, render in ((results.request.junit, _junit), (results.request.markdown, _markdown)):
        if path is None or path in results.unwritten:
            continue
        try:
            output.write_file(path, render(results, conclusion))
        except CommandError as error:
            results.unwritten[path] = str(error)
            for outdated in written:
                with suppress(CommandError):  # the second attempt reports it
                    output.write_file(outdated, "")  # in case there is no room for the longer one
            return _write_files(results, judge(results))
        written.append(path)
    return conclusion


def _junit(results: Results, conclusion: Conclusion) -> str:
    from malachi_model.checker.check import ci_reports
    from malachi_model.checker.support import ci_formats

    if (subject := results.plan.subject) is None:
        return ci_reports.junit_report(results, conclusion)
    return ci_formats.junit_of_items(conclusion, subject.title, "\n".join(results.lines))


def _markdown(results: Results, conclusion: Conclusion) -> str:
    from malachi_model.checker.check import ci_reports
    from malachi_model.checker.support import ci_formats

    if (subject := results.plan.subject) is None:
        return ci_reports.markdown_report(results, conclusion)
    details = [ci_formats.code_block(*opening_lines(results.plan), *results.lines)]
    return ci_formats.markdown_page(f"{subject.heading}: {conclusion.verdict}", conclusion, details)


def _last_lines(results: Results, conclusion: Conclusion) -> Iterator[str]:
    """Yield what the text has between the lines that were printed at once and the verdict."""
    if (subject := results.plan.subject) is None:
        yield from text_report.report_lines(results, conclusion)
    elif conclusion.verdict == "FAIL" and is_on_github():
        from malachi_model.checker.support.ci_formats import github_annotation

        message = "\n".join([conclusion.lines[0], *results.lines])
        yield github_annotation("error", message, title=subject.title)
    if not results.is_broken and (omitted := omitted_budgets(results)):
        yield wrap_sentence(f"Left out, since known bugs break them: {' '.join(omitted)}")
    if results.lines[-1:] != [""]:
        yield ""


def _show_unreported_violation(results: Results) -> None:
    """Print the steps of any violation to standard error, since an error ends the check."""
    found = [(it, results.ahead[it.name]) for it in results.skipped if it.name in results.ahead]
    found += filter(None, [*results.reports, results.plan.campaigns.failed_run])
    for broken in blame.broken_invariants(found)[:1]:
        said = "before the error below, the check has found a violation"
        output.complain(said, failure_report.plain_failure_lines(broken))


def _is_repeatable(results: Results, conclusion: Conclusion) -> bool:
    """Return whether the check has ended without a violation, and nothing has cut it short."""
    plan = results.plan
    codes = {item.exit_code for item in conclusion.items if isinstance(item, Untested)}
    if results.is_broken or results.error or REQUEST.is_made or Exit.UNFINISHED in codes:
        return False
    has_proof = any(runs.protocol.proves_edits for runs in plan.guided)
    is_proof_due = has_proof and not results.request.skips_proof
    # The solver has time limits, so an undecided proof may be decided next time.
    is_decided = not is_proof_due or results.proof_verdict in {"proved", "refuted"}
    return is_decided and plan.searcher.cache.is_all_cacheable


def _as_json(results: Results, conclusion: Conclusion) -> dict[str, object]:
    plan = results.plan
    unsearched = [name for names in results.unsearched().values() for name in names]
    content: dict[str, object] = {
        "scopes": [
            search_json.as_json(scope, report) | results.seen[scope.name].as_json(scope)
            for scope, report in results.reports
        ],
        "unsearched": [job.name for job in results.jobs_left] if plan.subject else unsearched,
        "verdict": json_verdict(conclusion, has_error=results.error is not None),
        "conclusion": conclusion.as_json(),
    }
    if plan.subject is None:
        content["invariants_applied"] = results.invariants
        if edited := results.suspected_edits(conclusion):
            content["edits"] = [each.as_json() for each in edited]
    if results.error is not None:
        content["error"] = results.error.as_json()
    return content | dict(_further_fields(results))


def _further_fields(results: Results) -> Iterator[tuple[str, object]]:
    """Yield the fields of the JSON report that only some checks have."""
    plan, request = results.plan, results.request
    yield from plan.subject.as_json(results).items() if plan.subject else ()
    if request.is_symbolic:
        yield "data", "symbolic"
        yield "refused", [{"name": name, "reason": why} for name, why in plan.not_symbolic.items()]
    yield from ((kind, found.rows(has_traces=False)) for kind, found in results.expected.items())
    yield from plan.campaigns.as_json().items()
    if experiment := plan.rule_files.experiment if plan.rule_files else plan.experiment:
        content: dict[str, object] = {"files": experiment.files, **experiment.changes}
        content["no_longer_shown"] = text_report.no_longer_shown(results)
        if plan.rule_files is not None:
            from malachi_model.checker.check.rule_files import changed_records

            content["changed_records"] = [*chain(*changed_records(results))]
        yield "experiment", content
    if plan.edit_check is not None:
        yield "edit", plan.edit_check.as_json()
    if results.target_defects:
        yield "target_defects", [it.as_json(has_trace=False) for it in results.target_defects]
    yield from request.shard.as_json().items() if request.shard else ()
