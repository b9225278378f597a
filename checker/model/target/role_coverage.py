"""Measures which branch outcomes of the target's roles the exhaustive searches reach.

An *outcome* is a condition that is true, a condition that is false, or a case of a `match` that is
chosen. For example, `if copy is None or copy.is_fenced` has four outcomes. Conditions that only
guard a `raise` are left out, because no correct run takes them.

Only the steps of a search count. The setup steps of a scope, its samples of liveness and the
invariants run the same functions, but they try one order of events and not all of them.

To measure this, each module of the roles is compiled again with a *probe* at each outcome. A probe
is an added call that puts the outcome's *label*, a unique name, into a set when the outcome
happens. A `ProbedFile` holds the code with probes, and `patched` lets the loaded functions run that
code for a while.
"""

import ast
import sys
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field, replace
from functools import cache
from types import CodeType, FunctionType, ModuleType
from typing import NamedTuple

from malachi_model.checker.model.target.scope_model import build_model
from malachi_model.checker.model.target.scopes.bounds import Bounds
from malachi_model.checker.model.target.simulator.nodes import Event, Node, Roles
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.support.rule_loader import functions_in
from malachi_model.checker.versions.branches import OUTCOMES, Kind, branches_in
from malachi_model.checker.versions.patching import code_patches, patched
from malachi_model.checker.versions.probes import Labels, Probe, ProbedFile
from malachi_model.reference import target
from malachi_model.reference.target.messages import Sends
from malachi_model.reference.target.values import Address

KINDS = OUTCOMES | {Kind.CASE}


class RoleCoverage(NamedTuple):
    """How many outcomes the roles have, and those that no search has reached."""

    total: int
    unreached: list[Probe]

    @property
    def reached(self) -> int:
        """How many outcomes some search has reached."""
        return self.total - len(self.unreached)


@dataclass(frozen=True, slots=True)
class _CountingRoles(Roles):
    """The true roles. They keep what the probes report during the steps of a search."""

    reported: set[str] = field(default_factory=set, compare=False)
    """The set into which the probes put their labels, whoever has called the role."""
    reached: set[str] = field(default_factory=set, compare=False)
    """The labels that were reported during a step of a search."""

    def step(self, node: Node, event: Event) -> tuple[Node, Sends]:
        """Take a step of a search, and add the outcomes of this step alone to `reached`."""
        self.reported.clear()
        stepped = Roles.step(self, node, event)
        self.reached.update(self.reported)
        return stepped

    def step_at(self, _name: Address, node: Node, event: Event) -> tuple[Node, Sends]:
        """Take a step of a single run, which does not count."""
        return Roles.step(self, node, event)


def reached_in(name: str, bounds: Bounds) -> frozenset[str]:
    """Search a scope with probes in the roles, and return the labels of the outcomes it reaches."""
    roles = _CountingRoles()
    codes: dict[FunctionType, CodeType] = {}
    for module in _modules():
        file = _probed(module).file
        # A function that was replaced at run time no longer matches its file, and is left alone.
        unpatched = filter(file.is_source_of, functions_in(module))
        codes |= file.codes(unpatched, roles.reported)
    with patched(code_patches(codes)):
        model = build_model(name, replace(bounds, service_samples=0), roles)
        search(model, max_states=bounds.most_states, options=Options(workers=1))
    return frozenset(roles.reached)


def all_outcomes() -> list[Probe]:
    """Return the outcomes of the roles, by file and function."""
    return [probe for module in _modules() for probe in _probed(module).probes]


def coverage_of(reached: Collection[str]) -> RoleCoverage:
    """Return the coverage that some reached outcomes amount to."""
    outcomes = all_outcomes()
    return RoleCoverage(len(outcomes), [each for each in outcomes if each.name not in reached])


def _modules() -> Iterator[ModuleType]:
    """Yield the imported modules of `reference/target` that nodes run."""
    prefix = f"{target.__name__}."
    names = sorted(sys.modules.keys() - {f"{prefix}client"})
    return (sys.modules[name] for name in names if name.startswith(prefix))


class _ProbedModule(NamedTuple):
    """The code of a module with its probes, and a description of each probe."""

    file: ProbedFile
    probes: list[Probe]


@cache
def _probed(module: ModuleType) -> _ProbedModule:
    """Return a module's source with a probe at each branch outcome, and those probes."""
    path, probes = str(module.__file__), list[Probe]()

    def choose_probes(function: str, node: ast.FunctionDef) -> Labels:
        """Return the labels of a function's outcomes by number, and add each to `probes`."""
        labels = {}
        for branch in branches_in(node):
            if branch.kind in KINDS and not branch.is_failure:  # A failure only guards a `raise`.
                label = f"{module.__name__}.{function}:{branch.number}"
                labels[branch.number] = label
                probes.append(
                    Probe(
                        name=label,
                        within=None,
                        path=path,
                        line=branch.line,
                        function=function,
                        missing=branch.missing,
                    )
                )
        return labels

    file = ProbedFile(path, choose_probes)  # It calls `choose_probes` for each function.
    return _ProbedModule(file, probes)
