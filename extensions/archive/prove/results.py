"""Proves one obligation, and describes its result as JSON."""

from collections.abc import Hashable, Mapping
from dataclasses import replace

from malachi_model.checker.prove.engine.implication import (
    condition_json,
    obligation_json,
)
from malachi_model.checker.prove.engine.paths import ReplayedDraw, using_draw
from malachi_model.checker.prove.engine.stand_ins import AnyRun, symbolic_lengths
from malachi_model.checker.prove.proof_run import Plain, ProofSetup
from malachi_model.checker.rules.rules import REFERENCE, Rules
from malachi_model.checker.search.model import Parts
from malachi_model.checker.support.differences import differences
from malachi_model.checker.support.differences import shown as words
from malachi_model.extensions.archive.mechanisms.formatting import format_one_range
from malachi_model.extensions.archive.mechanisms.variables import Copies
from malachi_model.extensions.archive.prove.obligations import obligations
from malachi_model.extensions.archive.prove.proving import (
    Attempt,
    Obligation,
    ObligationResult,
    StepCounterexample,
    prove_obligation,
    replay_refuted,
    violated_invariants,
)
from malachi_model.spec.vocabulary import Record


def run_obligation(name: str, asked: ProofSetup, rules: Rules = REFERENCE) -> Plain:
    """Try to prove one obligation, and return its result as a dict."""
    stage = obligations(rules, asked.segments, asked.without)[name]
    hear = asked.hearer(name)
    worked = prove_obligation(name, stage, lambda it: it not in asked.without, asked.timeout, hear)
    attempts = worked.invariants.values()
    judging = sum(attempt.seconds for attempt in attempts)
    return {
        **obligation_json(name, worked.shapes, worked.paths, worked.seconds, judging),
        "unknown": worked.unknown,
        "laws": [_invariant_json(stage, worked, attempt) for attempt in attempts],
    }


def _invariant_json(stage: Obligation, worked: ObligationResult, judged: Attempt) -> Plain:
    """Return one invariant's result as JSON. It is never "proved" in an undecided obligation."""
    unknown = judged.unknown or worked.unknown
    name = judged.invariant
    refuted = judged.refuted and counterexample_json(stage, judged.refuted, name)
    return condition_json(name, judged.rule_id, judged.paths, judged.seconds, unknown, refuted)


def counterexample_json(stage: Obligation, refuted: StepCounterexample, invariant: str) -> Plain:
    """Replay the step that refutes `invariant`, and describe it and its states as JSON."""
    taken = replay_refuted(stage, refuted, invariant)
    with symbolic_lengths(), using_draw(ReplayedDraw(refuted.values, refuted.picks)):
        before, after = brief_state(taken.before), brief_state(taken.after)
        excluded_by = violated_invariants(taken.before)
    changes = [
        f"{each.path.strip('[]')}: {words(each.before)} -> {words(each.after)}"
        for each in differences(before, after)
    ]
    return {
        "label": taken.label,
        "before": state_lines(before),
        "changes": changes,
        "after": state_lines(after),
        "excluded_by": list(excluded_by),
        "picks": dict(refuted.picks),
        "values": dict(refuted.values),
    }


def brief_state(variables: Parts) -> dict[str, object]:
    """Return a short form of a proof state for display, by variable name."""
    known = {name: _brief_copies(value) for name, value in variables.items() if name != "faults"}
    return dict(format_one_range(known))


def state_lines(state: Mapping[str, object]) -> list[str]:
    """Return one line of text for each variable of a state."""
    return [f"{name}: {words(said)}" for name, said in state.items()]


def _brief_copies(value: Hashable) -> Hashable:
    """Return a segment's copies with their symbolic records replaced by short descriptions."""
    if not isinstance(value, Copies):
        return value
    logs = (value.primary, value.majority)
    return Copies(*(replace(log, records=_brief_records(log.records)) for log in logs))


def _brief_records(records: tuple[Record, ...]) -> tuple[Record, ...]:
    """Replace symbolic records, for display, by at most one that says how many there are."""
    count = sum(each.count for each in records if isinstance(each, AnyRun))
    said = f"{count} record{'' if count == 1 else 's'}".encode()
    return (Record(key=None, value=said),) if count else ()
