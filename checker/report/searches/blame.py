"""Ranks the violations that searches have found, and says which edits may have caused them."""

from dataclasses import dataclass, replace

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.common.narrators import narrator_of
from malachi_model.checker.report.common.severity import severity_of
from malachi_model.checker.report.malachi.runs.known_causes import first_changed_step
from malachi_model.checker.report.searches.search_verdicts import Searched
from malachi_model.checker.search.report import InvariantReport, Report, Trace
from malachi_model.checker.versions import edits
from malachi_model.checker.versions.edits import Edit
from malachi_model.spec.premises import laws_read


@dataclass(frozen=True, slots=True)
class BrokenInvariant:
    """A broken invariant, and the scope with its shortest counterexample."""

    invariant: InvariantReport
    scope: Scope
    trace: Trace
    scopes: tuple[str, ...]
    """All scopes in which the invariant is broken."""


def broken_invariants(searched: Searched) -> tuple[BrokenInvariant, ...]:
    """Return each broken invariant with its shortest counterexample, invariants of harm first."""
    found: dict[str, list[tuple[Scope, Trace]]] = {}
    for scope, report in searched:
        if report.trace is not None:
            found.setdefault(report.trace.law.name, []).append((scope, report.trace))
    invariants = []
    for places in found.values():
        names = tuple(scope.name for scope, _ in places)
        scope, trace = min(places, key=lambda each: (is_inherited(each[1]), len(each[1].moves)))
        invariants.append(BrokenInvariant(trace.law, scope, trace, names))
    return tuple(sorted(invariants, key=lambda it: (is_inherited(it.trace), _sort_key(it))))


def _sort_key(broken: BrokenInvariant) -> tuple[bool, int, int]:
    """Return the sort key of a broken invariant.

    Invariants of harm come first: they show the damage that the others only make possible.
    """
    if narrator := narrator_of(broken.scope):
        return True, narrator.rank(broken.invariant.name), len(broken.trace.moves)
    from malachi_model.spec import laws  # noqa: F401, PLC0415 - slow, and registers the invariants

    module = getattr(laws_read().get(broken.invariant.name), "__module__", "")
    return (
        not module.endswith(".laws.harm"),
        severity_of(broken.invariant.clause),
        len(broken.trace.moves),
    )


def is_inherited(trace: Trace) -> bool:
    """Return whether the recorded rules have a violation too. The edit's own are shown first."""
    return trace.control == "inherited"


def with_controls(searched: Searched) -> list[tuple[Scope, Report]]:
    """After an edit, give counterexamples their `control`, until one is not inherited."""
    results = list(searched)
    if not broken_invariants(results):
        return results
    edited = [edit for edit in edits.edited_definitions() if edit.is_rule]
    while edited and (first := broken_invariants(results)[0]).trace.control is None:
        from malachi_model.checker.report.control import control_of  # noqa: PLC0415 - slow to import

        trace = replace(first.trace, control=control_of(first.scope, first.trace, edited))
        results = [
            (scope, replace(report, trace=trace) if report.trace is first.trace else report)
            for scope, report in results
        ]
    return results


def edits_to_blame(trace: Trace) -> list[Edit]:
    """Return the edits that may have caused a violation. A control clears only those of rules."""
    return [it for it in edits.edited_definitions() if not (it.is_rule and is_inherited(trace))]


def suspected_edits(searched: Searched) -> list[Edit]:
    """Return the edits, beginning with those that change the most harmful counterexample."""
    edited = edits.edited_definitions()
    for broken in broken_invariants(searched)[:1]:
        edited = edits_to_blame(broken.trace)
        if (blamed := first_changed_step(broken.scope, broken.trace, edited)) is not None:
            return edits.ranked(edited, blamed)
    return edited
