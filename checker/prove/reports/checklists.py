"""Turns the results of a proof into the checklist from which its verdict follows.

The items are the proof's obligations, and not its invariants. An obligation holds by itself,
whereas an induction proves no invariant until all of its obligations hold.
"""

from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.prove.reports.outcome import ProofOutcome
from malachi_model.checker.report.malachi.runs.protocol_titles import protocol_with
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    Untested,
)
from malachi_model.checker.versions.watched_edits import edits_of_other_protocols

THEOREMS = (
    "To prove that acknowledged records are kept, run `malachi-model prove --protocol target` for"
    " the target protocol, or `malachi-model prove --repaired` for Malachi's with our repairs."
)
IF_UNDECIDED = 'The section "When it fails" of docs/reference/proof.md lists the causes.'


def obligation_items(outcome: ProofOutcome) -> list[Item]:
    """Return an item for each refutation, each open point and each obligation that holds."""
    items: list[Item] = [
        Failed(
            step, f"a counterexample violates {invariant['law']} [{invariant['clause']}]", "refuted"
        )
        for step, invariant in outcome.refuted
    ]
    items += (Untested(what, why) for what, why in outcome.unknown)
    for result in outcome.results:
        if result["unknown"] is None and all(
            invariant["verdict"] == "proved" for invariant in result["laws"]
        ):
            items.append(Passed(result["step"], result["paths"], "execution path"))
    return items


def with_defect(protocol: str, defect: str | None) -> str:
    """Return the title of a protocol, followed by its seeded defect if it has one."""
    return protocol if defect is None else f"{protocol} with the defect {defect}"


def raft_checklist(outcome: ProofOutcome, asked: ProofSetup, defect: str | None) -> Checklist:
    """Return the checklist of the proof in the mode `raft`, with the repairs in `asked`."""
    next_step = ""
    if outcome.refuted:
        next_step = "With -v, the report shows a state for each failing step."
    elif outcome.unknown:
        next_step = IF_UNDECIDED
    return Checklist(
        protocol=f"{with_defect(protocol_with(asked.repairs or ()), defect)}, mode raft",
        claim="it is proved that acknowledged records are kept",
        items=[*obligation_items(outcome), *edits_of_other_protocols(is_target=False)],
        limits="The theorem allows no lost disk, and rests on the assumptions above.",
        next_step=next_step,
    )
