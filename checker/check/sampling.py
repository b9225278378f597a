"""What a plain check leaves out, because nothing that it depends on has been edited."""

from dataclasses import replace
from math import ceil

from malachi_model.checker.check.plan import Plan
from malachi_model.checker.model.common.own_design import has_own_invariants
from malachi_model.checker.protocols.protocols import Protocol
from malachi_model.checker.versions.edits import edited_definitions
from malachi_model.checker.versions.invariant_files import MALACHI_INVARIANTS

STRIDE = 10
"""A sample has one in so many seeded defects or scopes. The first seed says which."""
SAMPLED_RUNS = 100
"""How many random runs a sample of the target has."""
MANY_STATES = 10_000
"""A scope of the older models is slow if it has so many states, or if it is an open one."""
SHARE_OF_RUNS, FEWEST_RUNS = 0.25, 25
"""How many of the random runs of each of Malachi's protocols a sample has."""


def sampled(plan: Plan) -> Plan:
    """Skip most seeded defects, random runs and slow scopes, as far as no edit concerns them."""
    request = plan.request
    wants_all = request.plays_all_defects or request.level or request.is_recording or request.shard
    if wants_all or request.files or not plan.campaigns.campaigns:
        return plan
    unedited = [each for each in plan.campaigns.begun_here if not _is_edited(plan, each)]
    edits = edited_definitions()
    if len(plan.protocols) > 1 and not request.records_rules:
        for protocol in unedited:
            if not protocol.is_of_malachi:
                plan = _sample_extension(plan, protocol)
        is_edited = plan.are_rules_edited or edits or has_own_invariants()
        if not is_edited and MALACHI_INVARIANTS.are_recorded():
            plan = _sample_slow_scopes(plan)
            if not request.first_seed:  # no earlier check has played other seeds
                plan = _sample_runs_of_malachi(plan)
    # A weakened invariant shows in nothing but a defect that it no longer catches.
    if any(edit.path.startswith("spec/") for edit in edits):
        return plan
    skipped = (_left_out(plan, [it.name for it in protocol.defects()]) for protocol in unedited)
    return replace(plan, left_out=plan.left_out._replace(defects=frozenset[str]().union(*skipped)))


def _is_edited(plan: Plan, protocol: Protocol) -> bool:
    if plan.edit and protocol.is_concerned(plan.edit):
        return True
    if protocol.is_of_malachi:
        return False
    return any(protocol.own_design_limits()) or not protocol.invariant_files.are_recorded()


def _sample_extension(plan: Plan, protocol: Protocol) -> Plan:
    skipped = _left_out(plan, [scope.name for scope in plan.scopes if protocol.can_search(scope)])
    campaign = next(each for each in plan.campaigns.campaigns if each.protocol == protocol)
    has_target = bool(skipped) or len(campaign.seeds) > SAMPLED_RUNS
    campaign.seeds = campaign.seeds[:SAMPLED_RUNS]
    scopes = [scope for scope in plan.scopes if scope.name not in skipped]
    return replace(plan, scopes=scopes, left_out=plan.left_out._replace(has_target=has_target))


def _sample_slow_scopes(plan: Plan) -> Plan:
    # A scope without a recorded size is new, so no earlier check vouches for it.
    slow = [
        scope.name
        for scope in plan.scopes
        if scope.size and not (scope.machine or scope.is_target)
        if scope.size.states > MANY_STATES or scope.name.startswith("open-")
    ]
    skipped = tuple(sorted(_left_out(plan, slow)))
    scopes = [scope for scope in plan.scopes if scope.name not in skipped]
    return replace(plan, scopes=scopes, left_out=plan.left_out._replace(scopes=skipped))


def _sample_runs_of_malachi(plan: Plan) -> Plan:
    """Keep the last seeds. Today's seed 0 meets so many known bugs that it costs fifty runs."""
    runs = 0
    for campaign in plan.campaigns.campaigns:
        if campaign.protocol.is_of_malachi:
            kept = max(FEWEST_RUNS, ceil(SHARE_OF_RUNS * len(campaign.seeds)))
            runs += len(campaign.seeds[:-kept])
            campaign.seeds = campaign.seeds[-kept:]
    return replace(plan, left_out=plan.left_out._replace(runs=runs))


def _left_out(plan: Plan, names: list[str]) -> set[str]:
    return set(names).difference(names[plan.request.first_seed % STRIDE :: STRIDE])
