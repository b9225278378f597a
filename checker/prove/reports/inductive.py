"""The reports of the proofs of Malachi's protocols, in the modes `authoritative` and `raft`."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from malachi_model.checker.model.malachi.mechanisms.formatting import format_one_range
from malachi_model.checker.prove.documented.closure import SHAPE
from malachi_model.checker.prove.documented.obligations import (
    CUT,
)
from malachi_model.checker.prove.documented.refuting import Reach
from malachi_model.checker.prove.documented.unknown_batches import collapse_batches
from malachi_model.checker.prove.engine.proxies import PREMISES
from malachi_model.checker.prove.proof_run import Plain, ProofSetup
from malachi_model.checker.prove.repaired.proof import PARTS
from malachi_model.checker.prove.reports import durability
from malachi_model.checker.prove.reports.checklists import raft_checklist
from malachi_model.checker.prove.reports.outcome import ProofOutcome
from malachi_model.checker.report.malachi.runs.counterexamples import format_trace
from malachi_model.checker.search.model import Parts
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import Format, say
from malachi_model.checker.support.verdicts import Conclusion, conclude
from malachi_model.checker.support.wording import counted


def print_invariant_table(outcome: ProofOutcome, *, is_long: bool) -> None:
    """Print a line for each invariant; with `is_long`, also one for each of its proof steps."""
    rows = sorted(outcome.rows.values(), key=lambda row: row.invariant)
    width = max((len(row.invariant) for row in rows), default=0)
    for row in rows:
        say(
            f"{row.invariant:<{width}}  {row.rule_id:<7}{row.verdict:<8}"
            f" {counted(row.steps, 'step'):>8}"
            f" {row.paths:>8,} paths {row.seconds:>7.1f} s"
        )
        if is_long:
            print_step_results(outcome, row.invariant)


def print_authoritative_report(
    outcome: ProofOutcome, asked: ProofSetup, *, is_long: bool, is_verbose: bool = False
) -> None:
    """Print the report of the proof in the mode `authoritative`."""
    rows = outcome.rows.values()
    say("In the mode authoritative, a frontend gets fresh metadata with each command.")
    if is_long or is_verbose:
        print_invariant_table(outcome, is_long=is_long)
    for step, invariant in outcome.refuted:
        print_refutation(step, invariant, outcome.reach)
    broken_by_run: dict[tuple[str, ...], list[str]] = {}
    for name, trace in sorted(outcome.reach.traces.items()):
        broken_by_run.setdefault(tuple(move.label for move in trace.moves), []).append(name)
    for broken in broken_by_run.values():
        print_counterexample(outcome.reach, broken)
    print_open_points(outcome.unknown)
    say(
        f"bound: at most {counted(asked.segments, 'segment')}; any number of frontends, batches,"
        " fences and reads; every integer"
    )
    for what, why in CUT.items():
        say(f"CUT: {what}: {why}")
    for premise in PREMISES:
        say(f"it assumes: {premise}")
    drawing = sum(float(str(each["drawing"])) for each in outcome.results)
    say(
        f"time: {drawing:,.1f} s to build the start states and take the steps, once for all"
        f" invariants; {sum(row.seconds for row in rows):,.1f} s to check"
        f" {counted(len(rows), 'invariant')} on them (each when it was proved)"
    )


def print_open_points(points: Sequence[tuple[str, str]]) -> None:
    """List what keeps a proof undecided. A single point is left to the verdict, which quotes it."""
    if len(points) > 1:
        for what, why in points:
            say(f"not proved: {what}: {why}")


def print_step_results(outcome: ProofOutcome, invariant: str) -> None:
    """Print the result of one invariant at each step."""
    for result in outcome.results:
        found: Any = result["laws"]
        for each in found:
            if each["law"] == invariant:
                say(
                    f"  {result['step']:<24} {result['shapes']:>7,} shapes"
                    f" {each['paths']:>7,} paths  {each['verdict']:<8} {each['seconds']:>7.1f} s"
                )


def print_refutation(step: str, invariant: Mapping[str, Any], reach: Reach) -> None:
    """Print a step that breaks an invariant, with the state before it and what it changes.

    Also print whether a run from the initial state reaches such a violation.
    """
    told = invariant["refuted"]
    say(f"REFUTED {invariant['law']} [{invariant['clause']}] at {step}")
    say("  before:")
    for line in told["before"]:
        say(f"    {line}")
    say(f"  {told['label']}:")
    for line in told["changes"] or ["nothing changes"]:
        say(f"    {line}")
    if invariant["law"] == SHAPE:
        say("  no step is proved from the state after it, so the induction is not closed")
        return
    trace = reach.traces.get(invariant["law"])
    if trace is not None:
        steps = counted(len(trace.moves), "step")
        say(f"  reached: a run of {steps} from the start violates this invariant, see below")
    else:
        states = ", ".join(f"{count:,} of {scope}" for scope, count in reach.scopes)
        say(f"  not reached: no run violates this invariant in the searched states ({states})")
    if told["excluded_by"]:
        say(f"  invariants that exclude the state before: {', '.join(told['excluded_by'])}")
    elif trace is None:
        say(
            "  no known invariant excludes the state before: such an invariant is missing,"
            " or a run reaches that state in a larger scope"
        )


def print_counterexample(reach: Reach, broken: Sequence[str]) -> None:
    """Print a run from the initial state, headed by all invariants that the same steps break."""
    trace = reach.traces[broken[0]]
    numbers = reach.numbers.get(trace.law.name)
    show = format_one_range if numbers is None else _format_with_merged_batches
    moves = tuple(replace(move, parts=show(move.parts)) for move in trace.moves)
    said = "" if numbers is None else f", with {format_values(numbers)}"
    say(f"a run that breaks {' and '.join(broken)}{said}:")
    for line in format_trace(replace(trace, initial=show(trace.initial), moves=moves)).splitlines():
        say(f"  {line}")


def format_values(numbers: Mapping[str, int]) -> str:
    """Format the values that the solver chose for unknowns, such as `f1.1.records = 1,000,000`."""
    return ", ".join(f"{name} = {value:,}" for name, value in numbers.items())


def _format_with_merged_batches(variables: Parts) -> Parts:
    """Return a state formatted for display, with each batch's consecutive records shown as one."""
    return format_one_range({name: collapse_batches(value) for name, value in variables.items()})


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
        print_invariant_table(outcome, is_long=False)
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
