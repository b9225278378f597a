"""Keeps a proof from passing an edited line that none of its paths has run.

This is for the rules outside `reference/target`, of which each proof runs only a part. So it looks
only at what was edited since the rules were recorded, in the functions that the proof calls.
"""

import ast
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from importlib import import_module

from malachi_model.checker.support.rule_loader import functions_in
from malachi_model.checker.versions.probes import Labels, Probe, ProbedFile, running, unexercised
from malachi_model.checker.versions.recorded_rules import are_rules_edited
from malachi_model.checker.versions.rule_copies import module_of
from malachi_model.checker.versions.rule_edits import RuleEdit, rule_edit

EXERCISED = "exercised"
"""The field of a result that has the probes which its paths have passed."""


@cache
def _edit() -> RuleEdit | None:
    return rule_edit() if are_rules_edited() else None


def edited_probes() -> list[Probe]:
    """Return the probes of the edited code."""
    edit = _edit()
    probes = () if edit is None else edit.probes
    return [it for it in probes if not (it.is_recorded or it.path.startswith("reference/target/"))]


@contextmanager
def probing_edits() -> Iterator[set[str]]:
    """Within the block, edited code adds the probes that it passes to the yielded set."""
    taken: set[str] = set()
    with ExitStack() as undo:
        for path in {probe.path for probe in edited_probes()}:
            module = import_module(module_of(path.removeprefix("reference/")))
            probed = ProbedFile(str(module.__file__), partial(_labels, path))
            undo.enter_context(running(probed.codes(functions_in(module), taken)))
        yield taken


def _labels(path: str, function: str, _node: ast.FunctionDef) -> Labels:
    edit = _edit()
    probes = {} if edit is None else edit.current_probes.get((path, function), {})
    return {number: probe.name for number, probe in probes.items()}


def untried_edits(taken: Collection[str]) -> list[str]:
    """Describe each edited branch that was not taken, although its function was called."""
    return [
        f"{probe.path}:{probe.line} in {probe.function}: in the proof, {probe.missing}"
        for probe in unexercised(edited_probes(), taken)
        if probe.within is not None
    ]
