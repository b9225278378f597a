"""What a plain check leaves out, because nothing that it depends on has been edited."""

from dataclasses import replace
from math import ceil

from malachi_model.checker.check.plan import Plan
from malachi_model.checker.check.request import Request
from malachi_model.checker.model.common.own_design import has_own_invariants
from malachi_model.checker.protocols.protocols import Protocol, all_protocols
from malachi_model.checker.registry import SMALL_MODELS
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.versions import edits
from malachi_model.checker.versions.invariant_files import MALACHI_INVARIANTS

PARTS = 10
"""The slow scopes are divided by size. The first seed chooses a part, and 0 the smallest."""
MANY_STATES = 10_000
"""A scope of the older models is slow if it has so many states, or if it is an open one."""
SHARE_OF_RUNS, FEWEST_RUNS = 0.25, 25
"""How many of the random runs of each of Malachi's protocols a sample has."""
NO_RULES_OF_MALACHI = ("reference/target/", "reference/machine/invariants.py")


def sampled(plan: Plan) -> Plan:
    """Leave out the target and the seeded defects, and sample the slow work, unless edited."""
    request = plan.request
    wants_all = request.plays_all_defects or request.level or request.is_recording or request.shard
    if wants_all or request.files or not plan.campaigns.campaigns:
        return plan
    edited = [*edits.edited_definitions(), *(plan.edit.edits if plan.edit else ())]
    if not all(map(_is_rule_of_malachi, edited)) or _are_checks_edited():
        return plan
    is_edited = bool(edited) or plan.are_rules_edited
    if len(plan.protocols) > 1 and not request.records_rules:
        for protocol in plan.protocols:
            if not (protocol.is_of_malachi or (plan.edit and protocol.is_concerned(plan.edit))):
                plan = _without_protocol(plan, protocol)
        if not is_edited:
            plan = _sample_slow_scopes(plan)
            if not request.first_seed:  # no earlier check has played other seeds
                plan = _sample_runs(plan)
    if is_edited:
        return plan
    return replace(plan, left_out=plan.left_out._replace(has_defects=True))


def needs_small_models(request: Request) -> bool:
    """Return whether a check without names includes the small models, if they are installed.

    Only they check some of the invariants, and pin each seeded defect to its own.
    """
    if not SMALL_MODELS.places():
        return False
    if request.is_recording or request.level is Level.EXHAUSTIVE:
        return True
    return not MALACHI_INVARIANTS.are_recorded()


def _is_rule_of_malachi(edit: edits.Edit) -> bool:
    return edit.path.startswith("reference/") and not edit.path.startswith(NO_RULES_OF_MALACHI)


def _are_checks_edited() -> bool:
    """Return whether an invariant or a seeded defect is not as recorded. This needs no Git."""
    return has_own_invariants() or any(
        any(protocol.own_design_limits()) or not protocol.invariant_files.are_recorded()
        for protocol in all_protocols()
    )


def _without_protocol(plan: Plan, protocol: Protocol) -> Plan:
    campaigns = [each for each in plan.campaigns.campaigns if each.protocol != protocol]
    return replace(
        plan,
        protocols=[each for each in plan.protocols if each != protocol],
        scopes=[scope for scope in plan.scopes if not protocol.can_search(scope)],
        campaigns=replace(plan.campaigns, campaigns=campaigns),
        left_out=plan.left_out._replace(protocols=(*plan.left_out.protocols, protocol)),
    )


def _sample_slow_scopes(plan: Plan) -> Plan:
    # A scope without a recorded size is new, so no earlier check vouches for it.
    slow = sorted(
        (scope.size.transitions, scope.name)
        for scope in plan.scopes
        if scope.size and not scope.machine
        if scope.size.states > MANY_STATES or scope.name.startswith("open-")
    )
    part = plan.request.first_seed % PARTS
    skipped = tuple(name for at, (_, name) in enumerate(slow) if at * PARTS // len(slow) != part)
    scopes = [scope for scope in plan.scopes if scope.name not in skipped]
    return replace(plan, scopes=scopes, left_out=plan.left_out._replace(scopes=skipped))


def _sample_runs(plan: Plan) -> Plan:
    """Keep the last seeds. Today's seed 0 meets so many known bugs that it costs fifty runs."""
    runs = 0
    for campaign in plan.campaigns.campaigns:
        kept = max(FEWEST_RUNS, ceil(SHARE_OF_RUNS * len(campaign.seeds)))
        runs += len(campaign.seeds[:-kept])
        campaign.seeds = campaign.seeds[-kept:]
    return replace(plan, left_out=plan.left_out._replace(runs=runs))
