"""Builds the models of the cluster, and the small models, with a defect or another change."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from typing import Any

from malachi_model.checker.defects.registering import SeededDefect
from malachi_model.checker.model.malachi.cluster.search.checked_model import go_on_after
from malachi_model.checker.model.malachi.scopes.building import build_model, build_script
from malachi_model.checker.model.malachi.scopes.naming import (
    rules_for,
    settings_named,
    tolerated_counterexamples,
    tolerated_in_script,
)
from malachi_model.checker.model.malachi.scopes.small_models import small_models
from malachi_model.checker.rules.rules import with_changes
from malachi_model.checker.search.chosen_invariants import (
    build_without_invariants,
    judged_by,
)
from malachi_model.checker.search.model import Model
from malachi_model.reference.repair_table import Changes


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
class Defect(SeededDefect):
    """A seeded defect that can build the model of a scope."""

    def build(self) -> Model:
        """Return the model with this defect in it, checking only the invariant `caught_by`."""
        return judged_by(self.put_into(self.scope), {self.caught_by})

    def put_into(self, scope: str) -> Model:
        """Return the given scope's model with this defect in it, checked by all its invariants."""
        return model_with(scope, self.changes, counterexamples=tolerated_counterexamples(scope))
