"""Lists what a run of `conform live` has tested, and what it has not."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import Checklist, Failed, Item, Untested
from malachi_model.extensions.observe.histories.anomalies import (
    HISTORY_CLAIM,
    HISTORY_PROTOCOL,
    HistoryVerdict,
)
from malachi_model.extensions.observe.live.fault_evidence import FaultEvidence
from malachi_model.extensions.observe.live.live_run import RunFacts
from malachi_model.extensions.observe.live.program_client import NOT_TESTED

INTERRUPTED = "the run was interrupted: the topic was not read to the end"
CONFIRM = (
    "Try the fault's command by hand. If it works, give the fault a `verify` command, or raise"
    " `lasts` and `every` so that there are more calls to compare."
)
FIND_THE_WRITE = "Test that program with `conform run --role store`, which traces its writes."
SIMULATED = "The demo is a simulation, and says nothing about a real cluster."


def run_checklist(
    run: RunFacts, verdict: HistoryVerdict, evidence: Sequence[FaultEvidence], page: Path, demo: str
) -> Checklist:
    """Return the checklist of a run of the random workload."""
    items: list[Item] = [Untested("the run", problem, Exit.USAGE) for problem in run.problems]
    if run.is_interrupted:
        items.append(Untested("the final reads", INTERRUPTED, Exit.UNFINISHED))
    results = [
        *run.gaps,
        *verdict.checklist_items("the topic"),
        *run.stores,
        *(item for fault in evidence for item in fault.items),
        *run.omissions,
    ]
    # An interrupt explains whatever the run has left open. An empty history is no empty selection.
    open_code = Exit.UNFINISHED if run.is_interrupted else Exit.UNDETERMINED
    items += [
        replace(item, exit_code=open_code) if isinstance(item, Untested) else item
        for item in results
    ]
    items += _optional_items(run, verdict)
    limits = "" if verdict.anomalies else _limits(evidence, demo)
    next_step = ""
    if verdict.anomalies:
        next_step = f"Open {page}, which shows who sent and who read each record."
    elif any(isinstance(store, Failed) for store in run.stores):
        next_step = FIND_THE_WRITE
    elif not all(fault.confirmed for fault in evidence):
        next_step = CONFIRM
    return Checklist(protocol_of(run), HISTORY_CLAIM, items, limits, next_step)


def protocol_of(run: RunFacts) -> str:
    """Return what the verdict names as the protocol of a run."""
    if run.generation == "program":
        return HISTORY_PROTOCOL
    return f"Malachi's client protocol {run.generation}"


def _optional_items(run: RunFacts, verdict: HistoryVerdict) -> Iterator[Untested]:
    """Yield what a run may leave out and still pass."""
    if run.generation == "program":
        for name in reversed(NOT_TESTED):
            yield Untested(name, "a client program has no requests for them", is_optional=True)
    elif "commit" not in verdict.calls or not verdict.calls["commit"]["ok"]:
        yield Untested("the consumer group", "no commit was acknowledged", is_optional=True)
    if run.allows_repeats:
        why = f"in {run.generation}, a split makes the readers start again"
        yield Untested("duplicates across reads", why, is_optional=True)
    if not run.has_fault_plan:
        yield Untested("faults", "no --faults was given", is_optional=True)


def _limits(evidence: Sequence[FaultEvidence], demo: str) -> str:
    """Return the sentences that say what a pass of this run does not show."""
    if demo:
        return SIMULATED
    return "A power loss is tested only if one of your faults causes one." if evidence else ""
