"""Measures which branch outcomes of the target's roles the exhaustive searches reach.

An *outcome* is a condition that is true, a condition that is false, or a case of a `match` that is
chosen. For example, `if copy is None or copy.is_fenced` has four outcomes. Conditions that only
guard a `raise` are left out, because no correct run takes them.

Only the steps of a search count. The setup steps of a scope, its samples of liveness and the
invariants run the same functions, but they try one order of events and not all of them.
"""

import ast
import sys
from collections.abc import Collection
from dataclasses import dataclass, field, replace
from functools import cache
from types import ModuleType
from typing import NamedTuple

from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.versions.branches import OUTCOMES, Kind, branches_in
from malachi_model.checker.versions.probes import Probe, ProbedModules
from malachi_model.extensions.target.model.scope_model import build_model
from malachi_model.extensions.target.model.scopes.bounds import Bounds
from malachi_model.extensions.target.model.simulator.nodes import Event, Node, Roles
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
    with _probed(_modules()).measuring() as reported:
        roles = _CountingRoles(reported=reported)
        model = build_model(name, replace(bounds, service_samples=0), roles)
        search(model, max_states=bounds.most_states, options=Options(workers=1))
    return frozenset(roles.reached)


def all_outcomes() -> list[Probe]:
    """Return the outcomes of the roles, by file and function."""
    return _probed(_modules()).points


def coverage_of(reached: Collection[str]) -> RoleCoverage:
    """Return the coverage that some reached outcomes amount to."""
    outcomes = all_outcomes()
    return RoleCoverage(len(outcomes), [each for each in outcomes if each.name not in reached])


def _modules() -> tuple[ModuleType, ...]:
    """Return the imported modules of `reference/target` that nodes run."""
    prefix = f"{target.__name__}."
    names = sorted(sys.modules.keys() - {f"{prefix}client"})
    return tuple(sys.modules[name] for name in names if name.startswith(prefix))


@cache
def _probed(modules: tuple[ModuleType, ...]) -> ProbedModules[Probe]:
    return ProbedModules(modules, _outcomes_in)


def _outcomes_in(call: Probe, function: ast.FunctionDef) -> dict[int, Probe]:
    return {
        it.number: call._replace(name=f"{call.name}:{it.number}", line=it.line, missing=it.missing)
        for it in branches_in(function)
        if it.kind in KINDS and not it.is_failure  # A failure only guards a `raise`.
    }
