"""The text report of the proof in the mode `authoritative`."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from malachi_model.checker.prove.engine.proxies import PREMISES
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.prove.reports.inductive import print_invariant_table, print_open_points
from malachi_model.checker.prove.reports.outcome import ProofOutcome, Reach
from malachi_model.checker.report.malachi.runs.counterexamples import format_trace
from malachi_model.checker.search.model import Parts
from malachi_model.checker.support.output import say
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.archive.mechanisms.formatting import format_one_range
from malachi_model.extensions.archive.prove.closure import SHAPE
from malachi_model.extensions.archive.prove.obligations import (
    CUT,
)
from malachi_model.extensions.archive.prove.unknown_batches import collapse_batches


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
