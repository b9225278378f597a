"""The report of the proof in the mode `raft`, and what the other proofs share with it."""

from collections.abc import Sequence
from pathlib import Path

from malachi_model.checker.prove.proof_run import Plain, ProofSetup
from malachi_model.checker.prove.repaired.proof import PARTS
from malachi_model.checker.prove.reports import durability
from malachi_model.checker.prove.reports.checklists import raft_checklist
from malachi_model.checker.prove.reports.outcome import ProofOutcome
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import Format, say
from malachi_model.checker.support.verdicts import Conclusion, conclude
from malachi_model.checker.support.wording import counted


def print_invariant_table(outcome: ProofOutcome) -> None:
    """Print a line for each invariant."""
    rows = sorted(outcome.rows.values(), key=lambda row: row.invariant)
    width = max((len(row.invariant) for row in rows), default=0)
    for row in rows:
        say(
            f"{row.invariant:<{width}}  {row.rule_id:<7}{row.verdict:<8}"
            f" {counted(row.steps, 'step'):>8}"
            f" {row.paths:>8,} paths {row.seconds:>7.1f} s"
        )


def print_open_points(points: Sequence[tuple[str, str]]) -> None:
    """List what keeps a proof undecided. A single point is left to the verdict, which quotes it."""
    if len(points) > 1:
        for what, why in points:
            say(f"not proved: {what}: {why}")


def report_durability(
    results: list[Plain], asked: ProofSetup, defect: str | None, form: Format, *, is_verbose: bool
) -> Conclusion:
    """Print the result of the proof in the mode `raft`, and return its verdict."""
    outcome, repairs = ProofOutcome(results, (each.__name__ for each in PARTS)), asked.repairs or ()
    conclusion = conclude(raft_checklist(outcome, asked, defect))
    functions = durability.covered_functions(results)
    if form == "json":
        about = {
            "theorem": durability.THEOREM,
            "repairs": list(repairs),
            "assumptions": durability.assumptions(asked),
            "replicas": asked.replicas,
            "holes": durability.explaining_bugs(outcome.refuted, repairs),
            **functions,
        }
        outcome.write_json(conclusion, asked, defect, durability.LEFT_OUT, durability=about)
        return conclusion
    durability.print_theorem(conclusion, asked)
    durability.print_covered_functions(functions, is_verbose=is_verbose)
    if is_verbose:
        print_invariant_table(outcome)
    durability.print_failures(outcome.refuted, repairs, shows_all=is_verbose or defect is not None)
    print_open_points(outcome.unknown)
    say("")
    conclusion.show()
    return conclusion


def write_ci_files(junit: Path | None, markdown: Path | None, conclusion: Conclusion) -> Exit:
    """Write the verdict of a proof to the files that are given, and return the exit code."""
    if junit or markdown:
        from malachi_model.checker.support import ci_formats  # noqa: PLC0415 - slow to import

        if junit:
            output.write_file(junit, ci_formats.junit_report(conclusion, {}))
        if markdown:
            heading = f"Proof: {conclusion.verdict}"
            output.write_file(markdown, ci_formats.markdown_page(heading, conclusion))
    return conclusion.exit_code
