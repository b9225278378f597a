"""`prove --protocol target`: runs the target's proof and reports its result."""

from collections.abc import Sequence

from malachi_model.checker.commands.options import Format
from malachi_model.checker.commands.proofs import reaching, target
from malachi_model.checker.commands.proofs.checklists import (
    IF_UNDECIDED,
    obligation_items,
    with_defect,
)
from malachi_model.checker.commands.proofs.outcome import ProofOutcome
from malachi_model.checker.commands.proofs.reports import print_invariant_table, print_open_points
from malachi_model.checker.commands.proofs.target import TargetOptions
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.support.output import say
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Item,
    Passed,
    Untested,
    conclude,
    protocol_title,
)
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.watched_edits import edits_of_other_protocols


def report_target(
    words: Sequence[str],
    asked: ProofSetup,
    defect: str | None,
    jobs: int,
    form: Format,
    wanted: TargetOptions,
) -> Conclusion:
    """Prove the target protocol, print the result, and return its verdict."""
    changed = None if defect is None else target.defect_name(defect)
    outcome = ProofOutcome(target.prove_target(words, asked, changed, jobs, wanted))
    is_by_step = any(target.is_an_obligation(step) for step, _ in outcome.refuted)
    reached = reaching.look_for_harm(changed, wanted.runs if is_by_step else 0, jobs)
    is_harm_shown = not is_by_step or reached.harmful is not None
    conclusion = conclude(_checklist(outcome, changed, wanted, is_harm_shown=is_harm_shown))
    if form == "json":
        about = {"target": target.about(asked), "reached": reached.as_json()}
        outcome.write_json(conclusion, asked, changed, target.LEFT_OUT, **about)
        return conclusion

    if conclusion.verdict == "PASS":
        target.print_theorem(asked)
    tried = [result for result in outcome.results if result["paths"]]
    if wanted.is_verbose:
        target.print_narrowings(asked)
        for result in tried:
            say(f"{result['step']:<32} {result['paths']:>7,} paths {result['seconds']:>7.1f} s")
        print_invariant_table(outcome, is_long=False)
    for step, invariant in outcome.refuted:
        target.print_refutation(step, invariant)
    if is_by_step and (lines := list(reached.lines())):
        say("\n".join(lines))
    if not outcome.refuted:
        print_open_points([(what, why) for what, why in outcome.unknown if what != target.REST])
    paths = counted(sum(result["paths"] for result in tried), "execution path")
    say(f"tried: {counted(len(tried), 'obligation')}, {paths}\n")
    conclusion.show()
    return conclusion


def _checklist(
    outcome: ProofOutcome, defect: str | None, wanted: TargetOptions, *, is_harm_shown: bool
) -> Checklist:
    """Return the proof's checklist. `is_harm_shown` says if a whole run confirms a refutation."""
    items = obligation_items(outcome)
    limits, next_step = "", ""
    if outcome.refuted:
        limits = "The proof stops at its first counterexample, so other steps may fail too."
        if not is_harm_shown:
            next_step = (
                "Look for a harmful run with `malachi-model check -x --protocol target --deep`."
                " If the change is safe, follow docs/guides/prove-a-change.md."
            )
    elif part := _part_that_holds(outcome, items):
        items = [part, *(item for item in items if item.name != target.REST)]
        next_step = "`malachi-model prove --protocol target` proves all of them."
    elif outcome.unknown:
        next_step = IF_UNDECIDED
    else:
        limits = _limits_of_the_theorem(wanted)
    return Checklist(
        protocol=with_defect(protocol_title("target"), defect),
        claim="it is proved that acknowledged records are kept",
        items=[*items, *edits_of_other_protocols(is_target=True)],
        limits=limits,
        next_step=next_step,
    )


def _part_that_holds(outcome: ProofOutcome, items: Sequence[Item]) -> Untested | None:
    """Return the item of the theorem, if only some obligations were chosen and all of them hold."""
    open_points = dict(outcome.unknown)
    if open_points.keys() - {target.UNREACHED} != {target.REST}:
        return None
    held = sum(isinstance(item, Passed) for item in items)
    chosen = "the chosen obligation holds" if held == 1 else f"the {held} chosen obligations hold"
    reason = f"{open_points[target.REST]}, although {chosen}"
    return Untested(target.REST, reason, kind="partial proof")


def _limits_of_the_theorem(wanted: TargetOptions) -> str:
    """Return sentences on what a successful proof has taken for granted."""
    sentences = ["The theorem rests on the bounds and assumptions above."]
    if wanted.is_edited:
        sentences.append("The recorded proof stands for the obligations that no edit touches.")
    if wanted.is_uniform:
        sentences.append("You have vouched for the edited code on larger inputs.")
    return " ".join(sentences)
