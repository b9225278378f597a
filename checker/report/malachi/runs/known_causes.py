"""Says which known bug, if any, explains a violation that a search has reported."""

from malachi_model.checker.model.malachi.bugs.protocol_bugs import (
    ProtocolBug,
    open_bugs,
    protocol_bug_of,
)
from malachi_model.checker.model.malachi.scopes.naming import parse_name, tolerated_counterexamples
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.report.malachi.runs.edit_effects import first_changed_step
from malachi_model.checker.search.report import Trace
from malachi_model.checker.versions.edits import edited_definitions


def may_be_known(scope: Scope) -> bool:
    """Return whether a violation in a scope may be a known counterexample.

    It is new if the scope is recorded to hold, or if each bug is repaired or tolerated in it.
    """
    if scope.size or scope.is_target:
        return False
    tolerated = tolerated_counterexamples(scope.name)
    return any(bug.name not in tolerated for bug in open_bugs(parse_name(scope.name).repairs))


def counterexamples_shown_by(scope: Scope) -> list[str]:
    """Return the known counterexamples that a scope's script was written to show,
    with any settings.
    """
    from malachi_model.checker.model.malachi.bugs.today import STATUSES  # noqa: PLC0415 - slow to import

    base = parse_name(scope.name).base
    return [name for name, each in STATUSES.items() if parse_name(each.scope).base == base]


def explaining_bug(scope: Scope, trace: Trace) -> ProtocolBug | None:
    """Return the bug that a scope was written to show, if the counterexample is that bug's.

    It is not if an edit has changed one of its steps.
    """
    if not may_be_known(scope):
        return None
    still_open = open_bugs(parse_name(scope.name).repairs)
    for bug in map(protocol_bug_of, counterexamples_shown_by(scope)):
        if bug and bug in still_open and trace.law.name in bug.breaks:
            return None if first_changed_step(scope, trace, edited_definitions()) else bug
    return None
