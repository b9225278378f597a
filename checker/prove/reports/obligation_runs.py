"""Runs the proof obligations of Malachi's protocols, or takes their results from the cache."""

from typing import Any

from malachi_model.checker.prove import proof_run
from malachi_model.checker.prove.engine.edited_branches import EXERCISED, untried_edits
from malachi_model.checker.prove.proof_run import UNCACHED, Plain, Proofs, ProofSetup
from malachi_model.checker.prove.repaired.proof import STEPS
from malachi_model.checker.search.verdict_cache import prune_verdicts
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.wording import counted

KEPT = "what is proved is kept until the code changes"


def prove_all(asked: ProofSetup, defect: str | None, jobs: int, *, is_fresh: bool) -> list[Plain]:
    """Return the result of each step of the durability proof, from the cache or newly computed."""
    names = list(STEPS)
    proofs = None if is_fresh else Proofs(asked, asked.rules(defect))
    results = {name: found for name in names if proofs and (found := proofs.cached_result(name))}
    left = [name for name in names if name not in results]
    if left:
        complain(f"{counted(len(left), 'step')} to prove, which can take some minutes; {KEPT}")
        prune_verdicts()
    reasons: list[object] = []

    def note_result(result: Plain) -> None:
        """Store the result of one proof obligation, and update the meter."""
        name = str(result["step"])
        results[name] = result
        if UNCACHED in result:
            reasons.append(result.pop(UNCACHED))
        METER.show(f"{len(results)} of {len(names)} steps, last: {name}")

    # The steps differ too much in cost for a count of them to tell the time that is left.
    with METER.running(f"{len(results)} of {len(names)} steps"):
        proof_run.prove_in_parallel(left, asked, defect, jobs, note_result)
    if reasons:
        complain(f"proofs are not cached: {reasons[0]}")
    return with_untried_edits([results[name] for name in names])


def with_untried_edits(results: list[Any]) -> list[Plain]:
    """Return the results, and an undecided one for each edited branch that none has taken."""
    taken = {probe for result in results for probe in result.pop(EXERCISED, ())}
    return results + [proof_run.crashed_result("an edit", why) for why in untried_edits(taken)]
