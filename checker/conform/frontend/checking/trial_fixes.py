"""The experimental fixes that a frontend can make alone, arranged by the calls that they change.

Each counterexample of a known bug has such a fix, its `remedy`. For example, that of F52 raises the
next segment number in `record_seal`. A frontend may have one without declaring it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache

from malachi_model.checker.conform.frontend.checking.mismatches import unobserved_spec_rules
from malachi_model.checker.model.malachi.calls.operations import ALIKE, OPERATIONS
from malachi_model.checker.model.malachi.calls.rules import Function
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    KnownCounterexample,
)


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

    def changes(self, op: str) -> bool:
        """Return whether the fix can change this call."""
        return op in self.rules or (self.bring is not None and "command" in OPERATIONS[op].effects)


@cache
def trial_fixes() -> tuple[TrialFix, ...]:
    """Return each fix that needs no change outside the frontend, once."""
    found: dict[object, TrialFix] = {}
    for fix in filter(None, map(_fix_of, COUNTEREXAMPLES)):
        key = fix.bring, *fix.rules.items()
        earlier = found[key].names if key in found else ()
        found[key] = replace(fix, names=earlier + fix.names)
    return tuple(found.values())


@cache
def trial_fix_for(counterexample: str) -> TrialFix:
    """Return the fix that removes the counterexample with this name."""
    return next(fix for fix in trial_fixes() if counterexample in fix.names)


def _fix_of(counterexample: KnownCounterexample) -> TrialFix | None:
    """Return a counterexample's fix, unless it is invisible or harmful in a frontend alone."""
    remedy, names = counterexample.remedy, (counterexample.name,)
    if remedy is None or remedy.is_harmful_alone:
        return None
    if "command" in remedy.functions or unobserved_spec_rules().keys() >= {*remedy.amends}:
        return None
    functions = {name: rule for name, rule in remedy.functions.items() if callable(rule)}
    rules = {op: functions[name] for op in OPERATIONS if (name := ALIKE.get(op, op)) in functions}
    if rules and remedy.is_of_any_call:
        # The fix is written for one call, and applies to all that make the same kind of request.
        ((op, rule), *_) = rules.items()
        kind = OPERATIONS[op].effects[0]
        rules = {op: rule for op, operation in OPERATIONS.items() if kind in operation.effects}
        return TrialFix(names, rules, is_of_views=kind == "command")
    if rules:  # It only borrows any `bring` from another fix.
        return TrialFix(names, rules)
    if "bring" in functions:
        return TrialFix(names, {}, functions["bring"], is_of_views=True)
    return None
