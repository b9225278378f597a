"""Says which known bug or edit, if any, explains a violation that a search has reported.

A function imports the known bugs and the cluster itself, because a passing search needs neither.
"""

# ruff: noqa: PLC0415 - see above

from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from malachi_model.checker.bugs.bug_files import (
    is_in,
)
from malachi_model.checker.invariants import UNLISTED
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.search.model import Law, Model, Parts, StepLaw
from malachi_model.checker.search.report import Trace
from malachi_model.checker.search.traces import holds_at_the_end, is_move_possible
from malachi_model.checker.versions.edits import Edit, edited_definitions, old_functions
from malachi_model.checker.versions.patching import clear_caches
from malachi_model.checker.versions.tracing import tracing_calls

if TYPE_CHECKING:
    from malachi_model.checker.bugs.protocol_bugs import ProtocolBug

UNLISTED_HARM = "a harm that no listed bug explains, but that our fixes cure"


def with_counterexamples(verdict: str, causes: Sequence[str]) -> str:
    """Return a verdict for people, to whom `holds` means that not even a known bug violates it."""
    if causes and verdict == "holds":
        known = "" if UNLISTED in causes else "known "
        return f"{known}violation{'s' if causes[1:] else ''} by {causes_text(causes)}"
    return verdict


def bugs_behind(causes: Sequence[str]) -> list[str]:
    """Return the known bugs behind some names, each of a counterexample or of a bug."""
    from malachi_model.checker.bugs.bugs import bug_name_of

    return list(dict.fromkeys(bug for cause in causes if (bug := bug_name_of(cause))))


def causes_text(causes: Sequence[str]) -> str:
    """Return the causes of known violations with their bugs, as in `F7, F8 (refused-command)`."""
    bugs = ", ".join(bug for bug in bugs_behind(causes) if bug not in causes)
    names = ("an unlisted bug" if cause == UNLISTED else cause for cause in causes)
    return ", ".join(names) + (f" ({bugs})" if bugs else "")


def may_be_known(scope: Scope) -> bool:
    """Return whether a violation in a scope may be a known counterexample.

    It is new if the scope is recorded to hold, or if each bug is repaired or tolerated in it.
    A run of the machine needs no such guess, because the fixes name its bugs.
    """
    if scope.size or scope.extension or scope.machine:
        return False
    from malachi_model.checker.bugs.protocol_bugs import open_bugs
    from malachi_model.checker.model.malachi.scopes.naming import tolerated_counterexamples

    tolerated = tolerated_counterexamples(scope.name)
    return any(bug.name not in tolerated for bug in open_bugs(parse_name(scope.name).repairs))


def counterexamples_shown_by(scope: Scope) -> list[str]:
    """Return the known counterexamples that a scope's script was written to show,
    with any settings.
    """
    from malachi_model.checker.bugs.today import STATUSES

    base = parse_name(scope.name).base
    return [name for name, each in STATUSES.items() if parse_name(each.scope).base == base]


def triggered_causes(scope: Scope, trace: Trace) -> list[str]:
    """Return the known bugs that a script's run triggers, and that can cause its violation."""
    from malachi_model.checker.bugs.today import bugs_open_in
    from malachi_model.checker.report.malachi.runs.messages import replay_steps

    triggered = {bug for step in replay_steps(scope.build(), trace) for bug in step.triggered}
    release = scope.script.release if scope.script else None
    harms = bugs_open_in(release.version if release else "", triggered)
    return [bug for bug, invariants in harms if trace.law.name in invariants]


def explaining_bug(scope: Scope, trace: Trace) -> ProtocolBug | None:
    """Return the bug that a scope was written to show, if the counterexample is that bug's.

    It is not if an edit has changed one of its steps.
    """
    from malachi_model.checker.bugs.protocol_bugs import open_bugs, protocol_bug_of

    if not may_be_known(scope):
        return None
    still_open = open_bugs(parse_name(scope.name).repairs)
    shown = counterexamples_shown_by(scope)
    if scope.script and (release := scope.script.release):
        shown = [
            it for it in shown if (bug := protocol_bug_of(it)) and is_in(release, bug.name, it)
        ]
    for bug in map(protocol_bug_of, shown):
        if bug and bug in still_open and trace.law.name in bug.breaks:
            return bug if first_changed_step(scope, trace, edited_definitions()) is None else None
    return None


def first_changed_step(
    scope: Scope, trace: Trace, edits: Collection[Edit]
) -> tuple[str, ...] | None:
    """Replay a trace on the old code; return the edited functions of the first step that differs.

    A step differs if that code does not lead to its label and state. The last one also differs if
    that code keeps the invariant. None if no step differs, or if the old code does not run with the
    other edits, such as a renamed field.
    """
    if not edits:
        return None
    called: dict[str | None, None] = {}  # an ordered set, with None for any unedited function
    with suppress(Exception), old_functions(edits) as names:
        model, before = scope.build(), trace.initial
        for number, move in enumerate(trace.moves, 1):
            is_last = number == len(trace.moves)
            clear_caches()  # a memoised step calls no function
            called.clear()
            with tracing_calls(lambda frame, *_: called.setdefault(names.get(frame.f_code))):
                if not is_move_possible(model, before, move) or (
                    is_last and _keeps_invariant(model, trace, before)
                ):
                    return tuple(filter(None, called))
            before = move.parts
    return None


def _keeps_invariant(model: Model, trace: Trace, before: Parts) -> bool:
    """Return whether the invariant that `trace` breaks holds for its last step in `model`.

    `before` is the state before that step. For a progress goal, the result is always False.
    """
    step = next(each for each in model.steps if each.name == trace.moves[-1].step)
    invariants: list[Law | StepLaw] = [*model.laws]
    invariants += (
        it for it in model.step_laws if not it.rule_names or step.rule_name in it.rule_names
    )
    broken = [each for each in invariants if each.name == trace.law.name]
    return bool(broken) and all(holds_at_the_end(each, trace, step, before) for each in broken)
