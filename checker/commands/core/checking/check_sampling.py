"""What a plain check leaves out, because nothing that it depends on has been edited."""

from malachi_model.checker.commands.core.checking.check_state import CheckState
from malachi_model.checker.commands.core.shared.protocols import TARGET, Protocol
from malachi_model.checker.model.target.own_design import limits_of_own_design
from malachi_model.checker.versions.edits import edited_definitions
from malachi_model.checker.versions.recorded_invariants import are_invariants_recorded

STRIDE = 10
"""A sample has one in so many seeded defects or scopes. The first seed says which."""
SAMPLED_RUNS = 100
"""How many random runs a sample of the target has."""


def choose_samples(run: CheckState) -> None:
    """Skip most seeded defects of each unedited protocol, and most of an unedited target."""
    if run.plays_all_defects or not run.campaigns.campaigns:
        return
    unedited = [each for each in run.campaigns.begun_here if not _is_edited(run, each)]
    if TARGET in unedited and len(run.protocols) > 1 and not run.records_rules:
        _sample_the_target(run)
    # A weakened invariant shows in nothing but a defect that it no longer catches.
    if any(edit.path.startswith("spec/") for edit in edited_definitions()):
        return
    for protocol in unedited:
        run.skipped_defects |= _left_out(run, [defect.name for defect in protocol.defects()])


def _is_edited(run: CheckState, protocol: Protocol) -> bool:
    if run.edit and protocol.is_concerned(run.edit):
        return True
    return protocol == TARGET and (any(limits_of_own_design()) or not are_invariants_recorded())


def _sample_the_target(run: CheckState) -> None:
    skipped = _left_out(run, [scope.name for scope in run.scopes if scope.is_target])
    run.scopes = [scope for scope in run.scopes if scope.name not in skipped]
    campaign = next(each for each in run.campaigns.campaigns if each.protocol == TARGET)
    run.is_target_sampled = bool(skipped) or len(campaign.seeds) > SAMPLED_RUNS
    campaign.seeds = campaign.seeds[:SAMPLED_RUNS]


def _left_out(run: CheckState, names: list[str]) -> set[str]:
    return set(names).difference(names[run.campaigns.first_seed % STRIDE :: STRIDE])
