"""Reports the result of `check` to CI: a JUnit file, a Markdown summary and annotations."""

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from malachi_model.checker.check.checklist import UNSAMPLED
from malachi_model.checker.check.plan import Results
from malachi_model.checker.check.summary import (
    not_searched_lines,
    undecided_lines,
)
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.common.failures import rule_sentence
from malachi_model.checker.report.common.narrators import narrator_of
from malachi_model.checker.report.lookup.citations import implementers, place_of_invariant
from malachi_model.checker.report.malachi.runs.known_causes import bugs_behind, causes_text
from malachi_model.checker.report.run_harm import describe_harm
from malachi_model.checker.report.searches import (
    blame,
    check_report,
    failure_report,
    search_verdicts,
)
from malachi_model.checker.report.searches.search_verdicts import Searched, change_messages
from malachi_model.checker.search.report import InvariantReport, Report, Trace
from malachi_model.checker.support import ci_formats
from malachi_model.checker.support.ci_formats import ANNOTATIONS, Case, Failure, code_block, escape
from malachi_model.checker.support.verdicts import Conclusion, the_protocol
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.edits import Edit, edits_sentence

if TYPE_CHECKING:
    from malachi_model.checker.check.edit_check import EditCheck

Unsearched = Mapping[str, Sequence[str]]
"""The names of the `scopes`, `defects` and `findings` for which a check has no result."""
STOPPED = "the search ended before every state was checked"
AS_RECORDED = "its size and goals are as recorded"
RUNS = "random runs"
NOT_AS_RECORDED = "The results differ from the recorded ones."


def _run_text(scope: Scope, trace: Trace, searched: Searched, failure: Sequence[str]) -> str:
    """Return a counterexample with the same steps and numbers as on the terminal."""
    if _shows_failure(scope, searched, failure):
        return "\n".join(failure).strip()
    return failure_report.run_report(scope, trace, scope.command)


def _shows_failure(scope: Scope, searched: Searched, failure: Sequence[str]) -> bool:
    """Return whether `failure` tells this scope's run, perhaps in other steps than the search."""
    if not (failure and (narrator_of(scope) or scope.script)):
        return False
    return scope is blame.broken_invariants(searched)[0].scope


def junit_report(results: Results, conclusion: Conclusion) -> str:
    """Return JUnit XML with a test for each invariant, defect and known counterexample."""
    edited = _edits_text(results.suspected_edits(conclusion))

    def changed(*problems: str | None) -> list[Failure]:
        return [Failure(problem, "changed", edited) for problem in problems if problem]

    suites = ci_formats.error_suite(results.error.text) if results.error else {}
    for scope, report in results.reports:
        doubt = search_verdicts.why_undetermined(report) if report.missed_goals else None
        skipped = doubt if report.stopped_by is None else STOPPED
        changes = changed(*change_messages(scope, report))
        suites[scope.name] = [
            _invariant_test(scope, report, it, results, edited) for it in report.laws
        ]
        suites[scope.name].append(Case(AS_RECORDED, scope.name, changes, skipped, report.seconds))
    for kind, searched in results.expected.items():
        suites[kind] = []
        for each in searched.caught:
            name, title = each.record.name, each.record.title
            causes = [each.record.bug or name]
            skipped = _expected_failure(causes) if bugs_behind(causes) else None
            suites[kind].append(Case(f"{name} {title}", kind, changed(each.problem), skipped))
    for protocol, bugs in _bugs_of_runs(results):
        name = f"no run of {the_protocol(protocol)} violates an invariant"
        suites.setdefault(RUNS, []).append(Case(name, RUNS, skipped=_expected_failure(bugs)))
    for played in results.target_defects:
        name, kind = f"{played.defect.name} {played.defect.title}", "defects of the target"
        suites.setdefault(kind, []).append(Case(name, kind, changed(played.problem)))
    if results.plan.edit_check is not None:
        suites["edit"] = [_edit_test(results.plan.edit_check)]
    for kind, names in results.unsearched().items():
        reason = "not searched: the check did not finish"
        suites[f"{kind} not searched"] = [Case(each, kind, skipped=reason) for each in names]
    if results.plan.left_out.scopes:
        kind = "scopes outside the sample"
        suites[kind] = [
            Case(name, kind, skipped=UNSAMPLED) for name in results.plan.left_out.scopes
        ]
    return ci_formats.junit_report(conclusion, suites)


def _bugs_of_runs(results: Results) -> list[tuple[str, list[str]]]:
    """Return each protocol whose random runs had known violations, with their bugs."""
    return [
        (it.adjective, sorted(it.tally.bugs))
        for it in results.plan.campaigns.results
        if it.tally.bugs
    ]


def _expected_failure(causes: Sequence[str]) -> str:
    """Return why a known violation is skipped. JUnit has no expected failures."""
    return f"expected failure: violated by {causes_text(causes)}"


def _edit_test(check: EditCheck) -> Case:
    """Return the JUnit test case for the outcome of an edit."""
    failures, skipped, text = [], None, "\n".join(check.lines())
    if check.outcome in {"inherited", "not exercised", "unfinished"}:
        skipped = check.sentence
    elif check.outcome == "not equivalent" and not check.is_recorded:
        skipped = f"{check.sentence} {check.next_step}"
    elif check.outcome == "changed" and not check.fails_if_changed:
        skipped = check.sentence
    elif check.outcome != "same" and not check.is_recorded:
        failures = [Failure(check.sentence, check.outcome, text)]
    return Case("the rules behave as recorded", "edit", failures, skipped, output=text)


def _edits_text(edits: Sequence[Edit]) -> str:
    """Return the sentence that names the edits; "" if there are none."""
    return edits_sentence(edits) if edits else ""


def _invariant_test(
    scope: Scope, report: Report, invariant: InvariantReport, results: Results, edited: str
) -> Case:
    """Return the JUnit test case for one invariant in one scope: passed, failed or skipped."""
    failures, skipped, trace = [], None, report.trace
    if invariant.verdict == "broken":
        text = ""
        if trace and trace.law.name == invariant.name:
            text = _run_text(scope, trace, results.reports, results.failure)
        text = f"{text}\n{edited}".strip()
        failures = [Failure(invariant.sentence, invariant.clause, text)]
    elif invariant.but_for:
        skipped = _expected_failure(invariant.but_for)
    elif invariant.verdict == "unfinished":
        skipped = STOPPED
    elif (reason := search_verdicts.why_undetermined(report)) is not None:
        skipped = f"the scope shows nothing: {reason}"
    elif invariant.name not in search_verdicts.applied_invariants(report):
        skipped = "not tested: it never applies in this scope"
    elif results.plan.own_code is not None and (
        reason := results.plan.own_code.why_idle(invariant.name, report.evidence)
    ):
        skipped = f"not tested: {reason}"
    return Case(f"{invariant.name} [{invariant.clause}]", scope.name, failures, skipped)


def markdown_report(results: Results, conclusion: Conclusion) -> str:
    """Return the summary of a check."""
    edited = _edits_text(results.suspected_edits(conclusion))
    part = f" in {results.request.shard}, a part of the check" if results.request.shard else ""
    heading = f"Invariants: {conclusion.verdict}{part}"
    return ci_formats.markdown_page(heading, conclusion, _details(results, edited))


def _details(results: Results, edited: str) -> Iterator[str]:
    searched = results.reports
    states = sum(report.states for _, report in searched)
    caveat = check_report.sampled_phrase(searched)
    yield f"{counted(len(searched), 'scope')} searched with {counted(states, 'state')}{caveat}."
    yield f"{counted(results.invariants, 'invariant')} applied."
    if results.plan.experiment is not None:
        yield from ("", escape(results.plan.experiment.summary()))
    if edited:
        yield from ("", escape(edited))
    if (check := results.plan.edit_check) is not None and not check.is_violated:
        yield from ("", f"### The edit: {check.outcome}", "", code_block(*check.lines()))
    if results.error is not None:
        yield from ("", "### Error", "", code_block(results.error.text))
    if left := [*undecided_lines(searched), *not_searched_lines(results.unsearched())]:
        yield from ("", "### Without a verdict", "", *(f"- {escape(each)}" for each in left))
    if unreached := [*_unreached_lines(searched)]:
        yield from ("", "Goals of the listed scopes that these bounds do not reach:", "")
        yield from unreached
    if known := [*_expected_failure_lines(searched), *_other_expected_failure_lines(results)]:
        yield from ("", "### Expected failures", "", "Known bugs do not fail the check.", "")
        yield from (f"- {escape(each)}" for each in known)
    for broken in blame.broken_invariants(searched):
        yield from _violation_section(broken, results)
    changed = [
        (scope, each) for scope, report in searched for each in change_messages(scope, report)
    ]
    if changed:
        yield from ("", "### Not as recorded", "")
        yield from (f"- {escape(f'{scope.name}: {each}')}" for scope, each in changed)
    yield from (f"- {escape(each.problem)}" for each in results.caught if each.problem)
    yield from (f"- {escape(each.problem)}" for each in results.target_defects if each.problem)


def _expected_failure_lines(searched: Searched) -> Iterator[str]:
    """Yield a line for each invariant that known bugs have violated in a scope."""
    for scope, report in searched:
        for invariant in report.laws:
            if invariant.but_for:
                causes = causes_text(invariant.but_for)
                yield f"{scope.name}: {invariant.name} is violated by {causes}"


def _other_expected_failure_lines(results: Results) -> Iterator[str]:
    """Yield the known bugs that the known counterexamples and the random runs have shown."""
    caught = results.expected["findings"].caught if results.expected else ()
    if shown := [each.record.name for each in caught if each.caught_by]:
        yield f"known counterexamples: {causes_text(shown)}"
    for protocol, bugs in _bugs_of_runs(results):
        yield f"{RUNS} of {the_protocol(protocol)}: {', '.join(bugs)}"


def _violation_section(broken: blame.BrokenInvariant, results: Results) -> Iterator[str]:
    """Yield the part of the summary on one broken invariant."""
    invariant, scope = broken.invariant, broken.scope
    text = _run_text(scope, broken.trace, results.reports, results.failure)
    yield from ("", f"### {escape(invariant.name)} \\[{invariant.clause}\\]", "")
    if _shows_failure(scope, results.reports, results.failure):
        yield escape(rule_sentence(invariant))  # the text has the harm, with its own step numbers
    else:
        yield escape(f"{rule_sentence(invariant)} Harm: {describe_harm(scope, broken.trace)}")
    yield from ("", code_block(text))


def _unreached_lines(searched: Searched) -> Iterator[str]:
    """Yield a line for each scope that holds without reaching goals that it does not need."""
    for scope, report in searched:
        names = ", ".join(goal.name for goal in report.goals if not goal.reached)
        if names and report.verdict == "holds" and not scope.needs_its_goals:
            yield f"- {escape(f'{scope.name}: {names}')}"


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
            yield ci_formats.github_annotation(level, said + rest, **properties)
    if known := "\n".join(_expected_failure_lines(searched)):
        yield ci_formats.github_annotation("notice", known, title="Expected failures")


def _edit_warnings(check: EditCheck) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the text and properties of a warning at each part of an edit that has shown nothing."""
    from malachi_model.checker.check.edit_check import probe_text  # noqa: PLC0415 - only after an edit
    from malachi_model.checker.check.edit_functions import difference_lines  # noqa: PLC0415 - as above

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
    broken_invariants = blame.broken_invariants(searched)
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
        if narrator_of(broken.scope) or _shows_failure(broken.scope, searched, failure):
            run = _run_text(broken.scope, broken.trace, searched, failure)
        else:
            from malachi_model.checker.report.malachi.runs.malachi_stories import story_of  # noqa: PLC0415 - slow to import

            told = story_of(broken.scope, broken.scope.build(), broken.trace).run.steps
            steps = (f"{number}. {step.label}" for number, step in enumerate(told, 1))
            run = f"{'; '.join(steps)}\n{broken.scope.command}"
        said = f"{rule_sentence(invariant)}\n{run}\n{_edits_text(edits)}"
        yield said.strip(), {**where, "title": f"{invariant.clause}: {invariant.name}"}
