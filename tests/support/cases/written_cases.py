"""Checks that a counterexample survives every form in which a user can save or view it."""

from unittest.mock import Mock, patch
from xml.etree import ElementTree as ET

from malachi_model.checker.bugs.protocol_bugs import protocol_bug_of
from malachi_model.checker.model.cases.call_cases import run_case
from malachi_model.checker.model.cases.case_files import case_to_toml, parse
from malachi_model.checker.model.cases.case_types import Setup
from malachi_model.checker.model.cases.exporting import export_case
from malachi_model.checker.model.cases.scope_cases import case_model
from malachi_model.checker.model.cases.scope_runs import case_of
from malachi_model.checker.model.malachi.scopes.naming import is_scripted
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.malachi.runs.sequence_diagrams import (
    diagram_of_trace,
    sequence_mermaid,
    sequence_svg,
)
from malachi_model.checker.search.report import Trace
from malachi_model.extensions.tools.explorer.screens import ScreenRequest, handle_request
from malachi_model.extensions.tools.explorer.stepping import subjects
from malachi_model.extensions.tools.explorer.stepping.open_run import Walk
from malachi_model.extensions.tools.explorer.views.links import parse_link
from tests.support.outputs.diagram_grammar import faults_of


def verdict_of(trace: Trace, setup: Setup) -> str:
    """Save a trace as a case file, run that file, and return the verdict.

    On the way, assert that its diagrams are well formed, that it can be exported as calls of a
    frontend, and that the explorer replays it.
    """
    scope = scope_named(setup.scope)
    assert scope is not None
    case = parse(case_to_toml(case_of(trace, setup, scope.show, "case")))
    diagram = diagram_of_trace(case_model(setup).model, trace, protocol_bug_of(setup.finding or ""))
    assert faults_of(sequence_mermaid(diagram, ["the end"])) == []
    ET.fromstring(sequence_svg(diagram, "case", ["the end"]))  # noqa: S314 - our own
    exported = export_case(case)
    adds_vnode = any(" moves to a new " in each.label for each in trace.moves)
    has_other_rules = setup.defect is not None or "callers=today" in setup.scope
    # The exported calls run on the correct rules, and no call adds a vnode.
    assert exported.mismatch_at is None or has_other_rules or adds_vnode
    # Every counterexample for a known bug can be exported.
    assert exported.calls is not None or setup.finding is None
    if is_scripted(setup.scope):
        assert run_case(parse(exported.case)).verdict == "as expected"
    if name := setup.defect or setup.finding:
        assert_explorer_plays(name, trace)
    return run_case(case).verdict


def assert_explorer_plays(name: str, trace: Trace) -> None:
    """Assert that the explorer's link `name` leads through the states of this counterexample."""
    with patch.object(subjects, "search", return_value=Mock(trace=trace)):  # once is enough
        screen = handle_request(ScreenRequest(name, at=len(trace.moves)))
    walk = Walk(parse_link(screen.link))
    # The explorer lists harm to a client first, so the search's invariant may come later.
    violated = trace.law.sentence.removesuffix(".")
    shown = next(each for each in screen.sides[0].violations if each.invariant == violated)
    assert walk.notices == []
    assert [each.variables for each in walk.past] == [
        trace.initial,
        *(e.parts for e in trace.moves),
    ]
    assert shown.step == len(trace.moves)
    assert shown.rule
    # It names the harm, or else says what such a violation can cost.
    assert shown.cost or not shown.sentence.startswith("The cluster does not behave")
