"""Registers defects, and builds models that contain them.

A defect is a function that differs from the reference in one detail. It is called with the function
that it replaces, followed by that function's arguments. So the model, the prover and the defective
brokers of the conformance tests can share a defect: each passes its own correct function.
"""

import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar

from malachi_model.checker.model.malachi.calls.rules import Function, with_changes
from malachi_model.checker.model.malachi.cluster.search.checked_model import go_on_after
from malachi_model.checker.model.malachi.scopes.building import build_model, build_script
from malachi_model.checker.model.malachi.scopes.naming import (
    rules_for,
    settings_named,
    tolerated_counterexamples,
    tolerated_in_script,
)
from malachi_model.checker.model.malachi.scopes.small_models import small_models
from malachi_model.checker.search.chosen_invariants import (
    build_without_invariants,
    judged_by,
)
from malachi_model.checker.search.model import Model
from malachi_model.reference.repair_table import Changes

Fault = TypeVar("Fault", bound=Function)
CITED = re.compile(r"^\[[^]]+\] ")
"""Matches the rule ids that a docstring begins with."""


def model_with(
    scope: str,
    changes: Changes,
    *,
    tempting: str = "",
    is_raft: bool = False,
    counterexamples: Collection[str] = (),
    **settings: Any,  # noqa: ANN401 # of any type
) -> Model:
    """Return a scope's model with the rules in `changes` and the `settings` replaced.

    The model checks all the scope's invariants. It also checks the one named by `tempting`, if any:
    an invariant that is plausible but false. Violations are tolerated only if one of
    `counterexamples` explains them.
    """
    scope_settings: Any = settings_named(scope) or small_models(scope).settings_named(scope)
    assert scope_settings is not None, f"{scope} names a scope"
    chosen = replace(scope_settings, **settings)
    rules = with_changes(rules_for(scope, scope_settings, is_raft=is_raft), changes)
    return build_model(scope, chosen, rules, counterexamples, [tempting])


def script_with(
    scope: str,
    changes: Changes,
    *,
    tempting: str = "",
    is_raft: bool = False,
    counterexamples: Collection[str] = (),
) -> Model:
    """Return the same for a script, without depending on the small models."""
    settings = settings_named(scope)
    assert settings is not None, f"{scope} names a script"
    rules = with_changes(rules_for(scope, settings, is_raft=is_raft), changes)
    return build_script(scope, settings, rules, counterexamples, [tempting])


def script_with_defect(scope: str, changes: Changes) -> Model:
    """Return a script's model with a defect's changes, checked by all its invariants."""
    return script_with(scope, changes, counterexamples=tolerated_in_script(scope))


def build_skipping(build: Callable[[], Model], invariants: Collection[str]) -> Model:
    """Build a model that skips the named invariants, and whose runs go on if one of them breaks."""
    model = build_without_invariants(build, invariants)
    go_on_after(model, invariants)
    return model


@dataclass(frozen=True, slots=True, eq=False)
class Defect:
    """A seeded bug, with the scope that shows it and the invariant that catches it."""

    function: Function
    """The defective function. Its name is the defect's title, and its docstring describes it."""
    rule: str
    """The name of the function that the defect replaces, or several names separated by spaces."""
    scope: str
    caught_by: str
    """The name of the invariant that catches the defect."""
    steps: int = 0
    """The length of the shortest counterexample; 0 if it is not recorded."""
    number: str = ""
    """The defect's id, such as `D09`; empty for a small defect that only tests an invariant."""
    beside: Changes = field(default_factory=dict)
    """Other rules that must be replaced too, for the defect to take effect."""

    @property
    def name(self) -> str:
        """The defect's id, such as `D09`, or else the name of its function."""
        return self.number or self.function.__name__

    @property
    def title(self) -> str:
        """The defect's title, such as `SEAL-KEEPS-MAX`, made from the name of its function."""
        return self.function.__name__.upper().replace("_", "-")

    @property
    def change(self) -> str:
        """The defect's description, taken from the first paragraph of its function's docstring."""
        first, *_ = (self.function.__doc__ or "").split("\n\n")
        said = CITED.sub("", " ".join(first.split())).removesuffix(".")
        return said[:1].lower() + said[1:]

    @property
    def changes(self) -> Changes:
        """All replacements that the defect makes, by the name of the replaced rule."""
        return dict.fromkeys(self.rule.split(), self.function) | dict(self.beside)

    def build(self) -> Model:
        """Return the model with this defect in it, checking only the invariant `caught_by`."""
        return judged_by(self.put_into(self.scope), {self.caught_by})

    def put_into(self, scope: str) -> Model:
        """Return the given scope's model with this defect in it, checked by all its invariants."""
        return model_with(scope, self.changes, counterexamples=tolerated_counterexamples(scope))


SEEDED: list[Defect] = []
"""All seeded defects, in the order of their definitions."""


def defect(  # each is named in the docstring
    number: str, rule: str, scope: str, steps: int, invariant: str, **beside: object
) -> Callable[[Fault], Fault]:
    """Register the decorated function as a numbered defect.

    The arguments are its number, the rule that it replaces, the scope that shows it, the length of
    the shortest trace and the invariant that catches it.
    """

    def register(function: Fault) -> Fault:
        SEEDED.append(Defect(function, rule, scope, invariant, steps, number, beside))
        return function

    return register


def change(rule: str, scope: str, invariant: str, **beside: object) -> Callable[[Fault], Fault]:
    """Register the decorated function as an unnumbered defect, which only tests an invariant."""
    return defect("", rule, scope, 0, invariant, **beside)
