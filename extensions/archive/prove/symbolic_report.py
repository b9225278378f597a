"""`check SCOPE --data symbolic` for a scope of the small models."""

from collections.abc import Iterator
from contextlib import ExitStack

from malachi_model.checker.check.request import Request
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.scopes.naming import tolerated_counterexamples
from malachi_model.checker.report.malachi.runs.counterexamples import (
    steps_without_messages,
    trace_report,
)
from malachi_model.checker.report.malachi.runs.known_causes import causes_text
from malachi_model.checker.report.searches import search_verdicts
from malachi_model.checker.report.searches.check_report import (
    INCOMPLETE,
    ExtraAnalyses,
    bound_lines,
    invariant_lines,
    summary_lines,
)
from malachi_model.checker.report.searches.search_verdicts import verdict_of
from malachi_model.checker.search.report import Limits, Report
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.archive.prove.symbolic_search import (
    SymbolicResult,
    search_all_integers,
)
from malachi_model.extensions.archive.prove.unknown_batches import symbolic_scope


def search_small_model(
    plain: Scope, request: Request, limits: Limits, _resources: ExitStack
) -> tuple[Scope, Report, ExtraAnalyses]:
    """Search a scope of the small models."""
    scope = symbolic_scope(plain)
    found = search_all_integers(scope.build(), limits, request.memory)
    report = search_verdicts.with_milder_verdict(scope, found.report)
    names = ("shapes", "covered", "regions", "questions")
    numbers = {"numbers": dict(found.numbers)} if found.numbers else {}
    fields = {"symbolic": {name: getattr(found, name) for name in names} | numbers}
    text = _small_model_lines(scope, report, found, is_whole=request.is_verbose or request.is_named)
    return scope, report, ExtraAnalyses(fields=fields, text=tuple(text))


def _small_model_lines(
    scope: Scope, report: Report, result: SymbolicResult, *, is_whole: bool
) -> Iterator[str]:
    """Yield the text report of one symbolic search."""
    verdict, let_pass = verdict_of(report), ""
    # This search tolerates the known violations without noting which of them occur.
    if known := tolerated_counterexamples(scope.name):
        verdict = "no new violation" if verdict == "holds" else verdict
        let_pass = f", tolerating any of {causes_text(known)}"
    yield (
        f"{scope.name}: {verdict} for all batches and bytes{let_pass},"
        f" {counted(report.states, 'symbolic state')}, {counted(report.transitions, 'step')},"
        f" depth {report.depth}, {report.seconds:.1f} s"
    )
    yield (
        f"  {counted(result.shapes, 'shape')}; {counted(result.covered, 'state')} covered by"
        f" others; {counted(result.regions, 'set')} of integers told apart, by"
        f" {counted(result.questions, 'question')} to the solver"
    )
    for line in invariant_lines(scope, report) if is_whole else summary_lines(scope, report):
        yield f"  {line}"
    if known:
        yield "  an invariant that only those known bugs violate is counted as holding here"
    if report.stopped_by is not None:
        yield f"  stopped by {report.stopped_by}: {INCOMPLETE}"
    yield from (f"  {line}" for line in bound_lines(report))
    if report.trace is not None:
        yield f"with {', '.join(f'{name} = {value:,}' for name, value in result.numbers.items())}:"
        again = f"malachi-model check --data symbolic {scope.name}"
        yield trace_report(scope, report.trace, again, steps_without_messages(report.trace))
