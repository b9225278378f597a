"""The part of a proof that `check` runs after an edit in which it found no harm."""

from malachi_model.checker.protocols.protocols import ProofNews
from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.checker.prove.contracts.record import Record
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.prove.reports.contracts import ContractProof, refutation_in_words
from malachi_model.checker.registry import PROOFS
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.wording import counted

LIMIT = 60.0
"""After so many CPU seconds, no further obligation is begun. Nor may one alone take longer."""
MOST_NAMED = 3
COMMAND = "malachi-model prove --protocol target --edited"


def proof_after_edit(jobs: int, limit: float = LIMIT) -> ProofNews:
    """Repeat those parts of the target's proof that an edit touches."""
    (proof,) = PROOFS.parts()
    return ProofNews(*proof.proof_after_edit(jobs, limit))


def contracts_after_edit(
    protocol: str, repairs: tuple[str, ...], jobs: int, limit: float = LIMIT / 2
) -> ProofNews:
    """Prove the contracts that run edited code, up to a refutation or a limit."""
    proof = ContractProof(CLAIMS[protocol], ProofSetup(timeout=limit, repairs=repairs))
    record = Record(proof.claims)
    title = f"The proof of contracts ({protocol})"
    names = record.running_edits()
    if names:
        complain(f"proving the contracts ({protocol}), which --no-proof or Ctrl-C leaves out")
    try:
        proof.run(record, names, jobs, limit)
    except RuleError as error:
        return ProofNews("unknown", [f"{title} is undecided: {error}"], [], names)
    left = [name for name in names if all(it["step"] != name for it in proof.results)]
    others = (name for name in record.obligations if name not in names or name in left)
    due = sorted({*proof.claims.invariants}.difference(*map(record.proved_in, others)))
    wanted = due if names else []
    if left:  # the obligations that are left may run the rest of the edit
        outcome = proof.outcome_so_far(wanted)
    else:
        outcome = proof.outcome(record, wanted, is_uniform=False)
    failed = {step for step, _ in (*outcome.refuted, *outcome.unknown)}
    held = [name for name in names if name not in left and name not in failed]
    again = f"For the details: {proof.command} --edited"
    for step, verdict in outcome.refuted:
        lines = [
            f"{title} is refuted:",
            f"  {refutation_in_words(proof.claims, step, verdict)}",
            again,
        ]
        return ProofNews("refuted", lines, held, left)
    points = [f"  {what}: {why}" for what, why in outcome.unknown[:MOST_NAMED]]
    if left:
        points.append(f"  not tried in {limit:g} CPU s: {counted(len(left), 'obligation')}")
    if points:
        return ProofNews("unknown", [f"{title} is undecided:", *points, again], held, left)
    touched = f"the {counted(len(names), 'obligation')} that the edit touches"
    return ProofNews("proved", [f"{title} still holds for {touched}."] if names else [], held, left)
