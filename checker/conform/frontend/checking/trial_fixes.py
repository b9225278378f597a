"""The experimental fixes that a frontend can make alone, arranged by the calls that they change.

Each counterexample of a known bug has such a fix, its `remedy`. For example, that of F52 raises the
next segment number in `record_seal`. A call in a log may follow any of them.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

from malachi_model.checker.bugs import trial_fixes as remedies
from malachi_model.checker.calls.operations import ALIKE, OPERATIONS
from malachi_model.checker.conform.frontend.checking.mismatches import unobserved_spec_rules
from malachi_model.checker.rules.rules import Function
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.reference import local_fixes


@dataclass(frozen=True, eq=False)
class TrialFix:
    """One experimental fix."""

    names: tuple[str, ...]
    """The counterexamples that it removes."""
    rules: Mapping[str, Function]
    """Its wrapper for each call that it changes."""
    bring: Function | None = None
    """The function that computes the view after a command, if the fix changes only that."""
    is_of_views: bool = False
    """Whether the fix matters only after a refused command, a split or a merge."""

    def wrappers(self, op: str) -> tuple[Function, ...]:
        """Return what the fix puts around a call."""
        return (self.rules[op],) if op in self.rules else ()

    def changes(self, op: str) -> bool:
        """Return whether the fix can change this call."""
        return op in self.rules or (self.bring is not None and "command" in OPERATIONS[op].effects)


@cache
def trial_fixes() -> tuple[TrialFix, ...]:
    """Return each fix that needs no change outside the frontend, once."""
    found: dict[object, TrialFix] = {}
    # The module of the catalogue would load the models in which each counterexample is searched.
    listed = shipped_toml("malachi_model.checker.model.malachi.counterexamples", "catalogue.toml")
    for fix in filter(None, map(_fix_of, listed["counterexample"])):
        key = fix.bring, *fix.rules.items()
        earlier = found[key].names if key in found else ()
        found[key] = replace(fix, names=earlier + fix.names)
    return tuple(found.values())


@cache
def trial_fix_for(counterexample: str) -> TrialFix:
    """Return the fix that removes the counterexample with this name."""
    return next(fix for fix in trial_fixes() if counterexample in fix.names)


def _fix_of(counterexample: Mapping[str, Any]) -> TrialFix | None:
    """Return a counterexample's fix, unless it is invisible or harmful in a frontend alone."""
    remedy, names = counterexample.get("remedy", {}), (counterexample["name"],)
    named, amends = remedy.get("functions", {}), remedy.get("amends", ())
    if remedy.get("is_harmful_alone"):
        return None
    if "command" in named or unobserved_spec_rules().keys() >= {*amends}:
        return None
    rules = {
        op: _function(named[name]) for op in OPERATIONS if (name := ALIKE.get(op, op)) in named
    }
    if rules and remedy.get("is_of_any_call"):
        # The fix is written for one call, and applies to all that make the same kind of request.
        ((op, rule), *_) = rules.items()
        kind = OPERATIONS[op].effects[0]
        rules = {op: rule for op, operation in OPERATIONS.items() if kind in operation.effects}
        return TrialFix(names, rules, is_of_views=kind == "command")
    if rules:  # It only borrows any `bring` from another fix.
        return TrialFix(names, rules)
    if "bring" in named:
        return TrialFix(names, {}, _function(named["bring"]), is_of_views=True)
    return None


def _function(name: str) -> Function:
    function: Function = getattr(remedies, name, None) or getattr(local_fixes, name)
    return function
