"""What a plain check leaves out, because nothing that it depends on has been edited."""

from math import ceil

from malachi_model.checker.commands.core.checking.check_state import CheckState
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


def choose_samples(run: CheckState) -> None:
    """Skip most seeded defects, random runs and slow scopes, as far as no edit concerns them."""
    if run.plays_all_defects or not run.campaigns.campaigns:
        return
    unedited = [each for each in run.campaigns.begun_here if not _is_edited(run, each)]
    edits = edited_definitions()
    if len(run.protocols) > 1 and not run.records_rules:
        for protocol in unedited:
            if not protocol.is_of_malachi:
                _sample_extension(run, protocol)
        is_edited = run.are_rules_edited or edits or has_own_invariants()
        if not is_edited and MALACHI_INVARIANTS.are_recorded():
            _sample_slow_scopes(run)
            if not run.campaigns.first_seed:  # no earlier check has played other seeds
                _sample_runs_of_malachi(run)
    # A weakened invariant shows in nothing but a defect that it no longer catches.
    if any(edit.path.startswith("spec/") for edit in edits):
        return
    for protocol in unedited:
        run.skipped_defects |= _left_out(run, [defect.name for defect in protocol.defects()])


def _is_edited(run: CheckState, protocol: Protocol) -> bool:
    if run.edit and protocol.is_concerned(run.edit):
        return True
    if protocol.is_of_malachi:
        return False
    return any(protocol.own_design_limits()) or not protocol.invariant_files.are_recorded()


def _sample_extension(run: CheckState, protocol: Protocol) -> None:
    skipped = _left_out(run, [scope.name for scope in run.scopes if protocol.can_search(scope)])
    run.scopes = [scope for scope in run.scopes if scope.name not in skipped]
    campaign = next(each for each in run.campaigns.campaigns if each.protocol == protocol)
    run.is_target_sampled = bool(skipped) or len(campaign.seeds) > SAMPLED_RUNS
    campaign.seeds = campaign.seeds[:SAMPLED_RUNS]


def _sample_slow_scopes(run: CheckState) -> None:
    # A scope without a recorded size is new, so no earlier check vouches for it.
    slow = [
        scope.name
        for scope in run.scopes
        if scope.size and not (scope.machine or scope.is_target)
        if scope.size.states > MANY_STATES or scope.name.startswith("open-")
    ]
    run.unsampled_scopes += sorted(_left_out(run, slow))
    run.scopes = [scope for scope in run.scopes if scope.name not in run.unsampled_scopes]


def _sample_runs_of_malachi(run: CheckState) -> None:
    """Keep the last seeds. Today's seed 0 meets so many known bugs that it costs fifty runs."""
    for campaign in run.campaigns.campaigns:
        if campaign.protocol.is_of_malachi:
            kept = max(FEWEST_RUNS, ceil(SHARE_OF_RUNS * len(campaign.seeds)))
            run.unsampled_runs += len(campaign.seeds[:-kept])
            campaign.seeds = campaign.seeds[-kept:]


def _left_out(run: CheckState, names: list[str], stride: int = STRIDE) -> set[str]:
    return set(names).difference(names[run.campaigns.first_seed % stride :: stride])
