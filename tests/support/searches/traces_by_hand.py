"""Builds a trace from steps that a test names, without a search."""

from malachi_model.checker.model.cases.case_types import Heading, ScopeCase, ScopeStep, Setup
from malachi_model.checker.model.cases.scope_cases import new_scope_run
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace


def taken(scope: str, steps: list[tuple[str, str | None]]) -> tuple[Model, Trace]:
    """Take some steps, each as (name, outcome), in a scope. Return its model and the trace."""
    case = ScopeCase(
        Heading("a trace"), Setup(scope), tuple(ScopeStep(step, outcome) for step, outcome in steps)
    )
    run = new_scope_run(case)
    run.result()
    return run.model, run.trace()
