"""Keeps a user's new action out of a default budget in which it only reaches a known bug.

A default budget stops just short of the known bugs, and any further action may cross that line.
"""

from dataclasses import replace

from malachi_model.checker.check import selected_scopes
from malachi_model.checker.check.plan import Plan
from malachi_model.checker.check.searching import Search
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import listed


def short_of_known_bug(plan: Plan, search: Search) -> tuple[Scope, Untested] | None:
    """Return a budget without the new actions, if built-in ones do the same harm in their place."""
    scope, trace, request = search.scope, search.report.trace, plan.request
    new = [*plan.experiment.new_actions] if plan.experiment else []
    is_default = scope.name not in request.names
    if not (new and is_default and scope.machine and trace and trace.loop is None):
        return None
    from malachi_model.checker.machine.scopes.machine_bugs import bug_met_by_new_actions  # noqa: PLC0415 - slow to import

    if not (found := bug_met_by_new_actions(scope.machine, scope.build(), trace)):
        return None
    (plain,) = selected_scopes.scopes_named([scope.name])
    assert plain.machine is not None, "it is a budget"
    budget = {**plain.machine.budget, **dict.fromkeys(new, 0)}
    plain = replace(plain, machine=replace(plain.machine, budget=budget))
    (narrow,) = selected_scopes.with_chosen_invariants([plain], request.without, plan.asked_of)
    reason = f"the known bug {found[0]} breaks that budget, as it would with {listed(found[1])}"
    return narrow, Untested(f"{listed(new)} in {scope.name}", reason, is_optional=True)
