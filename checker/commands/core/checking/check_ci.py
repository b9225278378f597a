"""Reports the result of `check` to CI: a JUnit file, a Markdown summary and annotations."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from junitparser import Skipped, TestCase

from malachi_model.checker.commands.core.checking.check_edit import VIOLATED, EditCheck, probe_text
from malachi_model.checker.commands.core.checking.check_functions import difference_lines
from malachi_model.checker.commands.core.checking.check_state import CheckState
from malachi_model.checker.commands.core.checking.check_summary import (
    not_searched_lines,
    undecided_lines,
)
from malachi_model.checker.commands.core.checking.check_verdict import conclusion_of
from malachi_model.checker.commands.core.shared import check_report
from malachi_model.checker.commands.core.shared.check_report import Searched, change_messages
from malachi_model.checker.commands.error_reports import ErrorReport
from malachi_model.checker.conform.frontend.reports.markdown import (
    ANNOTATIONS,
    LEFT_OUT_BYTES,
    MOST_BYTES,
    escape,
)
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.report.lookup.citations import implementers, place_of_invariant
from malachi_model.checker.report.malachi.bugs.expectations import DefectsAndCounterexamples
from malachi_model.checker.report.malachi.runs.messages import replay_steps
from malachi_model.checker.report.run_harm import describe_harm
from malachi_model.checker.report.target.target_defects import TargetResult
from malachi_model.checker.search.report import InvariantReport, Report, Trace
from malachi_model.checker.support import ci_formats
from malachi_model.checker.support.ci_formats import (
    code_block,
    github_annotation,
    junit_case,
    junit_failure,
)
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import write_file
from malachi_model.checker.support.shards import Shard
from malachi_model.checker.support.verdicts import Conclusion
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.edits import Edit, edits_sentence
from malachi_model.spec.clauses import clauses

Unsearched = Mapping[str, Sequence[str]]
"""The names of the `scopes`, `defects` and `findings` for which a check has no result."""
STOPPED = "the search ended before every state was checked"
AS_RECORDED = "its size and goals are as recorded"
RUNS = "random runs"
NOT_AS_RECORDED = "The results differ from the recorded ones."
LEFT_OUT = "The rest is left out, because GitHub shows no longer summary."


class Results(NamedTuple):
    """All that a check has found."""

    searched: Searched
    expected: DefectsAndCounterexamples | None
    unsearched: Unsearched
    conclusion: Conclusion
    edits: Sequence[Edit] = ()
    """The edits that may have made it fail, the most likely first."""
    error: ErrorReport | None = None
    target_defects: Sequence[TargetResult] = ()
    edit_check: EditCheck | None = None
    shard: Shard | None = None
    failure: Sequence[str] = ()
    """The most harmful counterexample as the terminal shows it, unless an error came first."""
    bugs_of_runs: Sequence[tuple[str, Sequence[str]]] = ()
    """Each protocol whose random runs had known violations, with their bugs."""


def results_of(run: CheckState) -> Results:
    """Return what a check has found, even if an error has ended it."""
    conclusion = conclusion_of(run)
    return Results(
        run.reports,
        run.expected,
        run.unsearched(),
        conclusion,
        run.suspected_edits(conclusion),
        run.error,
        run.target_defects,
        run.edit_check,
        run.shard,
        run.failure or (),
        [(it.adjective, sorted(it.tally.bugs)) for it in run.campaigns.results if it.tally.bugs],
    )


def _run_text(scope: Scope, trace: Trace, searched: Searched, failure: Sequence[str]) -> str:
    """Return a counterexample with the same steps and numbers as on the terminal."""
    if _shows_failure(scope, searched, failure):
        return "\n".join(failure).strip()
    return check_report.run_report(scope, trace, scope.command)


def _shows_failure(scope: Scope, searched: Searched, failure: Sequence[str]) -> bool:
    """Return whether `failure` tells this scope's run, perhaps in other steps than the search."""
    if not (failure and (scope.is_target or scope.script)):
        return False
    return scope is check_report.broken_invariants(searched)[0].scope


def write_ci_reports(
    run: CheckState, *, junit_file: Path | None, markdown_file: Path | None
) -> None:
    """Write the requested files, and note in `run.unwritten` those that cannot be written.

    Such a failure changes the verdict, so a file that has the earlier verdict is written again.
    """
    results = results_of(run)
    written: list[Path] = []
    for path, render in ((junit_file, junit_report), (markdown_file, _markdown_report)):
        if path is None or path in run.unwritten:
            continue
        try:
            write_file(path, render(results))
        except CommandError as error:
            run.unwritten[path] = str(error)
            for outdated in written:
                with suppress(CommandError):  # the second attempt reports it
                    write_file(outdated, "")  # in case there is no room for the longer report
            write_ci_reports(run, junit_file=junit_file, markdown_file=markdown_file)
            return
        written.append(path)


def _markdown_report(results: Results) -> str:
    return within_size_limit(markdown_summary(results))


def junit_report(results: Results) -> str:
    """Return JUnit XML with a test for each invariant, defect and known counterexample."""
    expected, edited = results.expected, _edits_text(results.edits)
    suites = ci_formats.junit_error_suite(results.error.text) if results.error else {}
    for scope, report in results.searched:
        changes = [junit_failure(it, "changed", edited) for it in change_messages(scope, report)]
        ends = changes or ([Skipped(STOPPED)] if report.stopped_by is not None else [])
        if report.missed_goals and (reason := check_report.why_undetermined(report)):
            ends = ends or [Skipped(reason)]
        size = junit_case(AS_RECORDED, scope.name, *ends, seconds=report.seconds)
        invariants = (
            _invariant_test(scope, report, invariant, results) for invariant in report.laws
        )
        suites[scope.name] = [*invariants, size]
    recorded = {} if expected is None else expected.by_key()
    for kind, searched in recorded.items():
        suites[kind] = []
        for each in searched.caught:
            changes = [junit_failure(each.problem, "changed", edited)] if each.problem else []
            if not changes and check_report.bugs_behind([each.record.name]):
                changes = [_expected_failure([each.record.name])]
            suites[kind].append(
                junit_case(f"{each.record.name} {each.record.title}", kind, *changes)
            )
    for protocol, bugs in results.bugs_of_runs:
        name = f"no run of the {protocol} protocol violates an invariant"
        suites.setdefault(RUNS, []).append(junit_case(name, RUNS, _expected_failure(bugs)))
    for played in results.target_defects:
        name, kind = f"{played.defect.name} {played.defect.title}", "defects of the target"
        changes = [junit_failure(played.problem, "changed", edited)] if played.problem else []
        suites.setdefault(kind, []).append(junit_case(name, kind, *changes))
    if results.edit_check is not None:
        suites["edit"] = [_edit_test(results.edit_check)]
    for kind, names in results.unsearched.items():
        reason = "not searched: the check did not finish"
        suites[f"{kind} not searched"] = [junit_case(each, kind, Skipped(reason)) for each in names]
    return ci_formats.junit_xml(suites | ci_formats.junit_verdict_suite(results.conclusion))


def _expected_failure(causes: Sequence[str]) -> Skipped:
    """Return the result for a known violation. JUnit has no expected failures, so it is a skip."""
    return Skipped(f"expected failure: violated by {check_report.causes_text(causes)}")


def _edit_test(check: EditCheck) -> TestCase:
    """Return the JUnit test case for the outcome of an edit."""
    case, text = junit_case("the rules behave as recorded", "edit"), "\n".join(check.lines())
    if check.outcome in {"inherited", "not exercised", "unfinished"}:
        case.result = [Skipped(check.sentence)]
    elif check.outcome == "not equivalent" and not check.is_recorded:
        case.result = [Skipped(f"{check.sentence} {check.next_step}")]
    elif check.outcome != "same" and not check.is_recorded:
        case.result = [junit_failure(check.sentence, check.outcome, text)]
    case.system_out = text
    return case


def _edits_text(edits: Sequence[Edit]) -> str:
    """Return the sentence that names the edits; "" if there are none."""
    return edits_sentence(edits) if edits else ""


def _invariant_test(
    scope: Scope, report: Report, invariant: InvariantReport, results: Results
) -> TestCase:
    """Return the JUnit test case for one invariant in one scope: passed, failed or skipped."""
    case, trace = junit_case(f"{invariant.name} [{invariant.clause}]", scope.name), report.trace
    if invariant.verdict == "broken":
        text = ""
        if trace and trace.law.name == invariant.name:
            text = _run_text(scope, trace, results.searched, results.failure)
        text = f"{text}\n{_edits_text(results.edits)}".strip()
        case.result = [junit_failure(invariant.sentence, invariant.clause, text)]
    elif invariant.but_for:
        case.result = [_expected_failure(invariant.but_for)]
    elif invariant.verdict == "unfinished":
        case.result = [Skipped(STOPPED)]
    elif (reason := check_report.why_undetermined(report)) is not None:
        case.result = [Skipped(f"the scope shows nothing: {reason}")]
    elif invariant.name not in check_report.applied_invariants(report):
        case.result = [Skipped("not tested: it never applies in this scope")]
    return case


def within_size_limit(parts: Iterable[str]) -> str:
    """Join the parts of a summary, without the last ones if GitHub would reject the whole."""
    kept, room = [], MOST_BYTES - LEFT_OUT_BYTES
    for part in parts:
        room -= len(part.encode(errors="backslashreplace")) + 1
        if room < 0:
            kept.append(f"\n{LEFT_OUT}")
            break
        kept.append(part)
    return "".join(f"{each}\n" for each in kept)


def markdown_summary(results: Results) -> Iterator[str]:
    """Yield the Markdown summary of a check in parts: single lines, and whole blocks of code."""
    searched, expected = results.searched, results.expected
    edits, error = results.edits, results.error
    states = sum(report.states for _, report in searched)
    part = f" in {results.shard}, a part of the check" if results.shard else ""
    yield f"## Invariants: {results.conclusion.verdict}{part}"
    yield from ("", ci_formats.markdown_verdict(results.conclusion), "")
    caveat = check_report.sampled_phrase(searched)
    yield f"{counted(len(searched), 'scope')} searched with {counted(states, 'state')}{caveat}."
    invariants = {
        name for _, report in searched for name in check_report.applied_invariants(report)
    }
    yield f"{counted(len(invariants), 'invariant')} applied."
    if edits:
        yield from ("", escape(edits_sentence(edits)))
    yield from _edit_section(results.edit_check)
    if error is not None:
        yield from ("", "### Error", "", "\n".join(code_block(error.text)))
    if left := [*undecided_lines(searched), *not_searched_lines(results.unsearched)]:
        yield from ("", "### Without a verdict", "", *(f"- {escape(each)}" for each in left))
    if unreached := [*_unreached_lines(searched)]:
        yield from ("", "Goals of the listed scopes that these bounds do not reach:", "")
        yield from unreached
    if known := [*_expected_failure_lines(searched), *_other_expected_failure_lines(results)]:
        yield from ("", "### Expected failures", "", "Known bugs do not fail the check.", "")
        yield from (f"- {escape(each)}" for each in known)
    for broken in check_report.broken_invariants(searched):
        yield from _violation_section(broken, results)
    changed = [
        (scope, each) for scope, report in searched for each in change_messages(scope, report)
    ]
    if changed:
        yield from ("", "### Not as recorded", "")
        yield from (f"- {escape(f'{scope.name}: {each}')}" for scope, each in changed)
    if expected is not None:
        for found in (expected.defects, expected.counterexamples):
            yield from (f"- {escape(each.problem)}" for each in found.caught if each.problem)
    yield from (f"- {escape(each.problem)}" for each in results.target_defects if each.problem)


def _expected_failure_lines(searched: Searched) -> Iterator[str]:
    """Yield a line for each invariant that known bugs have violated in a scope."""
    for scope, report in searched:
        for invariant in report.laws:
            if invariant.but_for:
                causes = check_report.causes_text(invariant.but_for)
                yield f"{scope.name}: {invariant.name} is violated by {causes}"


def _other_expected_failure_lines(results: Results) -> Iterator[str]:
    """Yield the known bugs that the known counterexamples and the random runs have shown."""
    caught = results.expected.counterexamples.caught if results.expected else ()
    if shown := [each.record.name for each in caught if each.caught_by]:
        yield f"known counterexamples: {check_report.causes_text(shown)}"
    for protocol, bugs in results.bugs_of_runs:
        yield f"{RUNS} of the {protocol} protocol: {', '.join(bugs)}"


def _violation_section(broken: check_report.BrokenInvariant, results: Results) -> Iterator[str]:
    """Yield the part of the summary on one broken invariant."""
    invariant, scope = broken.invariant, broken.scope
    text = _run_text(scope, broken.trace, results.searched, results.failure)
    yield from ("", f"### {escape(invariant.name)} \\[{invariant.clause}\\]", "")
    if _shows_failure(scope, results.searched, results.failure):
        yield escape(_rule_sentence(invariant))  # the text has the harm, with its own step numbers
    else:
        yield escape(f"{_rule_sentence(invariant)} Harm: {describe_harm(scope, broken.trace)}")
    yield from ("", "\n".join(code_block(text)))


def _unreached_lines(searched: Searched) -> Iterator[str]:
    """Yield a line for each scope that holds without reaching goals that it does not need."""
    for scope, report in searched:
        names = ", ".join(goal.name for goal in report.goals if not goal.reached)
        if names and report.verdict == "holds" and not scope.needs_its_goals:
            yield f"- {escape(f'{scope.name}: {names}')}"


def _edit_section(check: EditCheck | None) -> Iterator[str]:
    """Yield the part of the summary on an edit that breaks no invariant."""
    if check is not None and check.outcome not in VIOLATED:
        block = code_block("\n".join(check.lines()))
        yield from ("", f"### The edit: {check.outcome}", "", "\n".join(block))


def annotations(
    searched: Searched,
    unsearched: Unsearched,
    edits: Sequence[Edit],
    edit_check: EditCheck | None = None,
    failure: Sequence[str] = (),
) -> Iterator[str]:
    """Yield GitHub annotations: errors for what failed, and warnings for work without a verdict.

    GitHub shows only the first few of each kind, so the last of those counts the others, and all
    expected failures share one notice.
    """
    left = (*undecided_lines(searched), *not_searched_lines(unsearched))
    warnings = [] if edit_check is None else list(_edit_warnings(edit_check))
    warnings += [(line, {"title": "Without a verdict"}) for line in left]
    is_changed = edit_check is not None and edit_check.outcome == "changed"
    change = "\n".join(edit_check.lines()) if edit_check and is_changed else NOT_AS_RECORDED
    errors = list(_errors(searched, edits, change, failure))
    for level, found in (("error", errors), ("warning", warnings)):
        for number, (said, properties) in enumerate(found[:ANNOTATIONS], 1):
            more = len(found) - ANNOTATIONS if number == ANNOTATIONS else 0
            rest = f"\n{more:,} more follow in the log" if more > 0 else ""
            yield github_annotation(level, said + rest, **properties)
    if known := "\n".join(_expected_failure_lines(searched)):
        yield github_annotation("notice", known, title="Expected failures")


def _edit_warnings(check: EditCheck) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the text and properties of a warning at each part of an edit that has shown nothing."""
    if check.outcome == "same":
        edit = check.edit.edits[0]
        yield check.sentence, {"file": edit.path, "line": edit.line, "title": "No difference"}
    elif check.outcome == "not equivalent":
        for result in check.differing_functions():
            text = "\n".join([*difference_lines(result), check.next_step])
            place = {"file": result.function.path, "line": result.function.line}
            yield text, {**place, "title": "Not equivalent"}
    elif check.outcome in {"changed", "not exercised"}:
        for probe in check.unexercised():
            yield (
                probe_text(probe),
                {"file": probe.path, "line": probe.line, "title": "Not exercised"},
            )


def _errors(
    searched: Searched, edits: Sequence[Edit], change: str, failure: Sequence[str]
) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the text and properties of an error at the likeliest edit, and for each invariant."""
    broken_invariants = check_report.broken_invariants(searched)
    for edit in edits[:1]:
        effects = [
            f"{each.invariant.name} is broken: {each.scope.command}" for each in broken_invariants
        ]
        effect = effects[0] if effects else change
        said = f"{effect}\n{edits_sentence(edits)}"
        yield said, {"file": edit.path, "line": edit.line, "title": f"Edited: {edit.name}"}
    for broken in broken_invariants:
        invariant = broken.invariant
        place = next(iter(implementers(invariant.clause)), None) or place_of_invariant(
            invariant.name
        )
        where = {} if place is None else {"file": place.file, "line": place.line}
        if broken.scope.is_target or _shows_failure(broken.scope, searched, failure):
            run = _run_text(broken.scope, broken.trace, searched, failure)
        else:
            told = replay_steps(broken.scope.build(), broken.trace)
            steps = (f"{number}. {step.label}" for number, step in enumerate(told, 1))
            run = f"{'; '.join(steps)}\n{broken.scope.command}"
        said = f"{_rule_sentence(invariant)}\n{run}\n{_edits_text(edits)}"
        yield said.strip(), {**where, "title": f"{invariant.clause}: {invariant.name}"}


def _rule_sentence(invariant: InvariantReport) -> str:
    """Return the sentence of an invariant's rule, or else the invariant's own."""
    return next(
        (each.sentence for each in clauses() if each.id == invariant.clause), invariant.sentence
    )
