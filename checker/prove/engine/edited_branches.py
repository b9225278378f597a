"""Keeps a proof from passing an edited line that none of its paths has run.

A proof runs only a part of the rules outside `reference/target`, so it cannot be asked to take all
their branches. It is asked to take those that were edited since the rules were recorded, in the
functions that it calls. For example, if `record_seal` gains a guard that no path makes true, the
proof is undecided. For the roles of the target, `branches` asks for more.
"""

import ast
from collections.abc import Collection, Mapping
from contextlib import AbstractContextManager
from functools import cache
from importlib import import_module

from malachi_model.checker.support.checkouts import module_name
from malachi_model.checker.versions.probes import (
    Probe,
    ProbedModules,
    unexercised,
)
from malachi_model.checker.versions.recorded_rules import are_rules_edited
from malachi_model.checker.versions.rule_edits import rule_edit

EXERCISED = "exercised"
"""The field of a result that has the probes which its paths have passed."""


@cache
def _probes_by_function() -> Mapping[tuple[str, str], Mapping[int, Probe]]:
    edit = rule_edit()
    return {} if edit is None else edit.current_probes


def edited_probes_in(call: Probe, _function: ast.FunctionDef) -> Mapping[int, Probe]:
    """Return the probes of an edited function by the numbers of their branches; else none."""
    return _probes_by_function().get((call.path, call.function), {})


def edited_probes() -> list[Probe]:
    """Return the probes of the edited code outside the target."""
    functions = _probes_by_function().values() if are_rules_edited() else ()
    probes = (probe for function in functions for probe in function.values())
    return [it for it in probes if not it.path.startswith("reference/target/")]


def probing_edits() -> AbstractContextManager[set[str]]:
    """Within the block, edited code adds the probes that it passes to the yielded set."""
    modules = {import_module(module_name(probe.path)) for probe in edited_probes()}
    return ProbedModules(modules, edited_probes_in, replaces_patches=True).measuring()


def complaint_about(probe: Probe) -> str:
    """Say where an edited branch is, and what no path has done there."""
    return f"{probe.path}:{probe.line} in {probe.function}: in the proof, {probe.missing}"


def untried_probes(taken: Collection[str]) -> list[Probe]:
    """Return each edited branch that was not taken, although its function was called."""
    return [probe for probe in unexercised(edited_probes(), taken) if probe.within is not None]


def untried_edits(taken: Collection[str]) -> list[str]:
    """Describe each of the `untried_probes` in a sentence."""
    return [complaint_about(probe) for probe in untried_probes(taken)]
