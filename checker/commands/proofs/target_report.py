"""`prove --protocol target`: runs the target's proof and reports its result."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from malachi_model.checker.commands.options import Format
from malachi_model.checker.commands.proofs.outcome import ProofOutcome
from malachi_model.checker.commands.proofs.reports import print_invariant_table
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import say
from malachi_model.checker.support.wording import counted


class TargetOptions(NamedTuple):
    """The options that only the report of the target's proof needs."""

    is_edited: bool
    records: bool
    is_uniform: bool
    runs: int
    is_verbose: bool


def report_target(
    words: Sequence[str],
    asked: ProofSetup,
    defect: str | None,
    jobs: int,
    form: Format,
    wanted: TargetOptions,
) -> Exit:
    """Prove the target protocol, print the result, and return the exit code."""
    from malachi_model.checker.commands.proofs import reaching, target  # noqa: PLC0415 - the other proofs start sooner

    changed = None if defect is None else target.defect_name(defect)
    results = target.prove_target(
        words,
        asked,
        changed,
        jobs,
        is_edited=wanted.is_edited,
        records=wanted.records,
        is_uniform=wanted.is_uniform,
        runs=wanted.runs,
    )
    outcome = ProofOutcome(results)
    is_by_step = any(target.is_an_obligation(step) for step, _ in outcome.refuted)
    reached = reaching.look_for_harm(changed, wanted.runs if is_by_step else 0, jobs)
    if form == "json":
        about = {**target.about(asked, changed), "reached": reached.as_json()}
        output.write_json("prove", {**outcome.as_json(), **about})
        return outcome.exit
    if outcome.verdict == "proved":
        target.print_theorem(asked)
    tried: list[Any] = [each for each in outcome.results if each["paths"]]
    if wanted.is_verbose:
        target.print_narrowings(asked)
        for each in tried:
            say(f"{each['step']:<32} {each['paths']:>7,} paths {each['seconds']:>7.1f} s")
        print_invariant_table(outcome, is_long=False)
    for step, law in outcome.refuted:
        target.print_refutation(step, law)
    if is_by_step and (lines := list(reached.lines())):
        say("\n".join(lines))
    for what, why in () if outcome.refuted else outcome.unknown:
        say(f"UNKNOWN {what}: {why}")
    paths = counted(sum(each["paths"] for each in tried), "path")
    said = counted(len(tried), "obligation")
    chosen = [it for it in outcome.results if it["step"] not in {target.REST, target.UNREACHED}]
    if len(chosen) < len(outcome.results) and not outcome.refuted:
        held = sum(each["unknown"] is None for each in chosen)
        verb = "holds" if len(chosen) == 1 else "hold"
        said = f"{held} of {counted(len(chosen), 'chosen obligation')} {verb}"
        if any(each["step"] == target.UNREACHED for each in outcome.results):
            said += ", but part of the edit was not reached"
    is_partly_old = wanted.is_edited and outcome.verdict == "proved"
    rest = "; the edit touches no other" if is_partly_old else ""
    say(f"{outcome.verdict}: {said}, {paths}{rest}")
    return outcome.exit
