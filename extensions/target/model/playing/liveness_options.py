"""Which options of a liveness phase a revision has to pass, and which a cluster may rule out."""

from dataclasses import replace
from typing import Any

from malachi_model.extensions.target.model.invariants.terms import Terms
from malachi_model.extensions.target.model.simulator.actions import Serve

LATER_OPTIONS = (
    "begins_idle",
    "heals_under_load",
    "serves_a_crowd",
    "suspects_a_live_broker",
    "retires_brokers",
)
"""The options of `Serve` that revision 3 has added. Earlier revisions do not meet their demands."""
CONDITIONAL_OPTIONS = (
    "cuts_off_a_primary",
    "limits_links",
    "heals_under_load",
    "serves_a_crowd",
    "suspects_a_live_broker",
    "retires_brokers",
    "adds_a_vnode",
)
"""The options of `Serve` whose checks are left out if the cluster or its settings forbid them."""
OPTION_OF_DETAIL = {
    "crowd_pause": "serves_a_crowd",
    "crowd": "serves_a_crowd",
    "slow_frontends": "varies_order",
    "mistaken_frontend": "suspects_a_live_broker",
}
"""The fields of `Serve` that make a choice in the seed's place, with the option that each needs."""


def unused_details(plan: Serve) -> list[str]:
    """Name the details that a plan gives although their options are off."""
    return [
        detail
        for detail, option in OPTION_OF_DETAIL.items()
        if getattr(plan, detail) is not None and not getattr(plan, option)
    ]


def without_unused_details(plan: Serve) -> Serve:
    """Return a plan that plays like this one, and is valid in a case file."""
    unset: dict[str, Any] = dict.fromkeys(unused_details(plan))
    return replace(plan, **unset)


def demand_beyond(terms: Terms, plan: Serve) -> str | None:
    """Name something that a plan demands and a revision does not guarantee, if there is any."""
    for option in LATER_OPTIONS:
        if getattr(plan, option) and not terms.is_live_when_idle_or_busy:
            return option
    if plan.serves_a_crowd and plan.varies_order and not terms.is_fair_between_frontends:
        return "serves_a_crowd with varies_order"
    if plan.crowd_pause and not terms.is_fair_between_frontends:
        return "crowd_pause"
    if plan.adds_a_vnode and not terms.heals_while_a_vnode_joins:
        return "adds_a_vnode"
    return None


def with_varied_order(plan: Serve, terms: Terms) -> Serve:
    """Return a plan whose links differ in speed, unless a revision need not pass that plan."""
    varied = replace(plan, varies_order=True)
    return plan if demand_beyond(terms, varied) else varied
