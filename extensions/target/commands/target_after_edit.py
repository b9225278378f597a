"""The part of the target's proof that `check` repeats after an edit: a `RecordedProof`."""

from typing import Any

from malachi_model.checker.protocols.protocols import ProofNews
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.prove.reports.after_edit import COMMAND, MOST_NAMED
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.target.commands import prove as target
from malachi_model.extensions.target.commands.reaching import TOO_NARROW
from malachi_model.extensions.target.prove.bounds.sampling import Sample, names_of
from malachi_model.extensions.target.prove.guards import (
    Doubt,
    doubts,
    doubts_of_source,
    doubts_of_uniformity,
)
from malachi_model.extensions.target.prove.induction.obligations import obligations
from malachi_model.extensions.target.prove.last_proof import PROVER, RULES, TYPES, LastProof


def unproved_hash() -> str:
    """Return the prover's hash of today's rules; an empty string if the last proof is of them."""
    last = LastProof()
    return last._source[RULES] if last.edited - {PROVER, TYPES} else ""  # noqa: SLF001 - the hash that a proof would record


def proof_after_edit(jobs: int, limit: float) -> ProofNews:
    """Prove what has been touched since the last recorded proof, up to a refutation or a limit."""
    last = LastProof()
    names = last.touched(obligations())
    samples = last.samples(names)
    # All that runs edited code comes first, since a counterexample ends the proof.
    first = last.running(names) or names
    tasks: list[str | Sample] = [*first, *samples, *(name for name in names if name not in first)]
    try:
        done = target.prove_until_refuted(tasks, ProofSetup(timeout=limit), None, jobs, limit)
    except RuleError as error:
        return ProofNews("unknown", [f"The proof is undecided: {error}"], [], names)
    results = target.without_quiet_samples(done, samples)
    refuted: dict[str, Any] = {
        result["step"]: invariant
        for result in results
        for invariant in result["laws"]
        if invariant["refuted"]
    }
    held = [it["step"] for it in results if not it["unknown"] and it["step"] not in refuted]
    left = [name for name in names_of(tasks) if all(result["step"] != name for result in done)]
    for name, invariant in refuted.items():
        condition = invariant["refuted"]["label"].removeprefix(f"{name}: ")
        lines = [
            f'The proof is refuted, at the obligation "{name}". This no longer holds:',
            f"  {condition} [{invariant['clause']}]",
            TOO_NARROW,
            f"To see the step: {COMMAND}",
            "What to do then: extensions/target/docs/prove-a-change.md",
        ]
        return ProofNews("refuted", lines, held, left)

    open_points = [Doubt(it["step"], it["unknown"]) for it in results if it["unknown"]]
    if left:
        more = f" and {len(left) - MOST_NAMED} more" if left[MOST_NAMED:] else ""
        named = ", ".join(left[:MOST_NAMED]) + more
        open_points.append(Doubt(f"not tried in {limit:g} CPU s", named))
    else:
        open_points += doubts(results, last.called_outside(names))
    open_points += [*doubts_of_uniformity(last), *doubts_of_source(last)]
    touched = f"{counted(len(names), 'obligation')} that the edit touches"
    if not open_points:
        return ProofNews("proved", [f"Still proved: the {touched}."], held, left)
    lines = [f"The proof is undecided. It holds for {len(held)} of the {touched}."]
    lines += [f"  {doubt.subject}: {doubt.why}" for doubt in open_points]
    return ProofNews("unknown", [*lines, f"Without a limit: {COMMAND}"], held, left)
