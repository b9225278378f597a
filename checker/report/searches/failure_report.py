"""Formats the end of a failed check: the violated invariants, and the story of the worst one."""

from collections.abc import Collection, Iterator, Sequence
from textwrap import shorten

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.common.failures import (
    MOST,
    WIDTH,
    broken_lines,
    heading_line,
    is_of_harm,
    wrap_sentence,
)
from malachi_model.checker.report.common.narrators import narrator_of
from malachi_model.checker.report.malachi.runs.known_causes import (
    bugs_behind,
    counterexamples_shown_by,
    first_changed_step,
    may_be_known,
    triggered_causes,
)
from malachi_model.checker.report.searches.blame import (
    BrokenInvariant,
    broken_invariants,
    edits_to_blame,
    is_inherited,
)
from malachi_model.checker.report.searches.search_verdicts import Searched
from malachi_model.checker.search.report import Report, Trace
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.shrinking import ALLOWANCE
from malachi_model.checker.support.wording import counted, printable
from malachi_model.checker.versions import edits
from malachi_model.checker.versions.edits import Edit

LONGEST = 270
"""The most characters that the summary prints of one difference: three lines."""

CONTROLS = {
    "inherited": "This fault was there before your edit: the recorded rules violate the same"
    " invariant in this run, for the same record or request.",
    "undecided": "This fault may have been there before your edit: a replay on the recorded rules"
    " could not decide that.",
}


def failure_lines(
    searched: Searched, *, is_whole: bool = False, is_named: bool = False
) -> Iterator[str]:
    """Yield the last lines of a failed check, which show the broken invariants, if there are any.

    The most harmful broken invariant comes last, with a run, and the others are named before it.
    With `is_whole`, a long run is printed with all that each step changes. The run of a script is
    shrunk, unless the user has named that very run (`is_named`).
    """
    invariants = broken_invariants(searched)
    if not invariants:
        return
    first, *others = invariants
    shown = others if len(others) <= MOST + 1 else others[:MOST]
    for each in shown:
        yield names_line(
            f"also violated: {each.invariant.name} [{each.invariant.clause}] in ", each.scopes
        )
    if len(shown) < len(others):
        yield f"also violated: {len(others) - len(shown)} more invariants; -v lists them"
    yield from control_lines(first.trace)
    try:
        story = _narrated_lines(first, is_named=is_named)
        which = " to the most harmful one" if others else ""
        story = story or [*_story_lines(first, which, is_whole=is_whole, is_named=is_named)]
    except Exception as error:  # noqa: BLE001 - the violation matters more than its story
        complain(
            "the checker could not explain a failing run, so the report has only its steps. The"
            " failure itself is real.",
            [shorten(repr(error), LONGEST)],
        )
        story = plain_failure_lines(first)
    yield from story


def plain_failure_lines(broken: BrokenInvariant) -> list[str]:
    """Return a counterexample as the search has left it, without running any rule again."""
    invariant, moves = broken.invariant, broken.trace.moves
    return [
        f"The run has {counted(len(moves), 'step')}:",
        *(printable(f"{number:>2}. {move.label}") for number, move in enumerate(moves, 1)),
        f"broken: {invariant.name} [{invariant.clause}]",
        f"See it again: {broken.scope.command}",
    ]


def _story_lines(
    first: BrokenInvariant, which: str, *, is_whole: bool, is_named: bool
) -> Iterator[str]:
    """Yield the report on a counterexample. `which` is as in `heading_line`."""
    from malachi_model.checker.report.malachi.runs.malachi_stories import story_of_scope  # noqa: PLC0415 - slow to import
    from malachi_model.checker.report.run_harm import describe_harm  # noqa: PLC0415 - as above

    invariant, scope, trace, source = first.invariant, first.scope, first.trace, ""
    if scope.script and not (is_named and scope.is_one_run) and not ALLOWANCE.has_run_out:
        from malachi_model.checker.report.malachi.runs.shrunk_runs import shrunk_counterexample  # noqa: PLC0415 - slow to import

        if shrunk := shrunk_counterexample(scope, trace):
            source, is_whole = "" if scope.is_one_run else scope.name, False
            scope, trace = shrunk
    edited = edits_to_blame(first.trace)
    blamed = first_changed_step(scope, trace, edited)
    told = story_of_scope(scope, trace, edited)
    is_abridged = told.is_long and not is_whole
    # The harm of a broken rule may need the acts that shrinking has removed.
    is_of_rule = source and not is_of_harm(invariant.name)
    harmful = (first.scope, first.trace) if is_of_rule else (scope, trace)
    harm = describe_harm(*harmful, is_edited=blamed is not None)
    heading = heading_line(scope, trace, which, source)
    yield from ("", *told.lines(harm, heading, is_whole=is_whole), "")
    yield from broken_lines(scope, invariant, harm)
    if earlier := scope.without[len(first.scope.without) :]:
        yield names_line("  On the way, it violates: ", earlier)
    if more := [name for name in first.scopes if name != first.scope.name]:
        yield names_line("  Also in: ", more)
    yield from known_counterexample_hint(scope, trace) if blamed is None else ()
    if not is_inherited(first.trace):
        yield from _experiment_lines(scope, invariant.name)
    yield from edit_lines(edited, blamed or ())
    if not scope.again:
        yield f"To see which other invariants are violated, add --without {invariant.name}"
    if ALLOWANCE.has_run_out and scope.script:
        yield f"Shrink it further: {scope.command} --shrink"
    yield f"See it again{', with what each step changes' * is_abridged}: {scope.command}"


def run_report(scope: Scope, trace: Trace, command: str) -> str:
    """Return a counterexample that is not shrunk, with its steps numbered as in its saved case."""
    from malachi_model.checker.report.malachi.runs.counterexamples import trace_report  # noqa: PLC0415 - slow to import

    if (narrator := narrator_of(scope)) and (told := narrator.story(scope, trace, is_named=True)):
        story, harm = told
        ending = [*broken_lines(scope, trace.law, harm), f"See it again: {command}"]
        return "\n".join([*story, "", *ending])
    return trace_report(scope, trace, command)


def _narrated_lines(broken: BrokenInvariant, *, is_named: bool) -> list[str]:
    """Return the report on a counterexample, or nothing if no extension tells it."""
    invariant, scope = broken.invariant, broken.scope
    narrator = narrator_of(scope)
    if not (narrator and (told := narrator.story(scope, broken.trace, is_named=is_named))):
        return []
    story, harm = told
    lines = ["", *story, "", *broken_lines(scope, invariant, harm)]
    if more := [name for name in broken.scopes if name != scope.name]:
        lines.append(names_line("  Also in: ", more))
    lines += edit_lines(edits_to_blame(broken.trace))
    if not scope.again:
        lines.append(f"To see which other invariants are violated, add --without {invariant.name}")
    return [*lines, f"See it again: {scope.command}"]


def _experiment_lines(scope: Scope, invariant: str) -> Iterator[str]:
    """Yield why a known bug does not excuse a run in which it is open, if that is the case."""
    if not scope.is_one_run:
        return
    from malachi_model.checker.model.scopes.excused_runs import refuted_excuse  # noqa: PLC0415 - slow to import

    if reason := refuted_excuse(scope, invariant):
        yield wrap_sentence(reason)


def first_violation_lines(scope: Scope, report: Report) -> Iterator[str]:
    """Yield a short form of a report's counterexample, for use while the check goes on."""
    from malachi_model.checker.report.malachi.runs.malachi_stories import story_of_scope  # noqa: PLC0415 - slow to import

    assert report.trace is not None, "an invariant is violated"
    invariant = report.trace.law
    yield from story_of_scope(scope, report.trace).step_lines(is_whole=False)
    yield f"This violates {invariant.name} [{invariant.clause}]. See it again: {scope.command}"


def control_lines(trace: Trace) -> list[str]:
    """Return what the recorded rules did in a run, unless that confirms the edit as its cause."""
    return [wrap_sentence(CONTROLS[trace.control])] if trace.control in CONTROLS else []


def edit_lines(edited: Sequence[Edit], first: Collection[str] = ()) -> Iterator[str]:
    """Yield a line that names the edited definitions, if any, starting with `first`."""
    if edited:
        yield wrap_sentence(edits.edits_sentence(edited, first))


def known_counterexample_hint(scope: Scope, trace: Trace) -> Iterator[str]:
    """Yield a hint that names the known bugs or counterexamples which may explain a violation.

    A script's run shows which bugs it triggers. The small models have no detectors, so there the
    hint names every counterexample that breaks the invariant.
    """
    if not may_be_known(scope):
        return
    from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES  # noqa: PLC0415 - slow to import

    names = counterexamples_shown_by(scope)
    if scope.script is None:
        names = names or [each.name for each in COUNTEREXAMPLES if each.invariant == trace.law.name]
    else:
        bugs = triggered_causes(scope, trace)
        names = [name for name in names if set(bugs_behind([name])) <= set(bugs)]
        if others := [bug for bug in bugs if bug not in bugs_behind(names)]:
            yield names_line("  This may be a known bug (`malachi-model findings NAME`): ", others)
    if names:
        yield names_line(
            "  This may be a known counterexample (`malachi-model explain ID`): ", names
        )


def names_line(heading: str, names: Sequence[str]) -> str:
    """Return one line with a heading, as many names as fit, and their total if some do not.

    The verdict shows fewer names of the same list, so two counts of the rest would disagree.
    """
    line = heading
    for shown in range(len(names), 0, -1):
        rest = f", ... ({len(names):,} in all)" if shown < len(names) else ""
        if len(line := f"{heading}{', '.join(names[:shown])}{rest}") <= WIDTH:
            break
    return line
