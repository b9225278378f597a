"""Plays the walks and small searches of a check on all cores.

A worker only says what a trial has found, since a user's states cannot be sent to another process.
The first trial with a failure is repeated here, so no result depends on the number of workers.
"""

from collections.abc import Collection, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from malachi_model.checker.machine.scopes import machine_harms
from malachi_model.checker.machine.scopes.blaming import Failure
from malachi_model.checker.machine.scopes.comparing import Change
from malachi_model.checker.machine.scopes.machine_walks import Trial, Walks
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.settings.budgets import MachineSettings
from malachi_model.checker.search.report import Limits, Trace
from malachi_model.checker.support.processes import map_in_order
from malachi_model.checker.versions.evidence import Evidence, gathering


@dataclass
class Tally:
    """What some trials have come to."""

    found: tuple[Scope, Trace] | None = None
    walks: int = 0
    evidence: Evidence = field(default_factory=Evidence)
    is_complete: bool = False


class _Outcome(NamedTuple):
    has_harm: bool
    has_contract: bool
    walks: int
    evidence: Evidence


def trials_of(
    change: Change,
    protocols: Collection[str],
    numbers: Sequence[int],
    first_seed: int,
    counts: tuple[int, int],
) -> list[Trial]:
    """Return the trials of a check. `counts` are those of its plain walks and aimed trials."""
    plain, aimed = counts
    walks = Walks(change, protocols)
    trials = [*walks.plain(range(first_seed, first_seed + plain))]
    if change.exists:
        trials[:0] = (walks.near(number, first_seed) for number in numbers)
        trials += map(walks.aimed, range(first_seed, first_seed + aimed))
        trials += machine_harms.small_searches(change, protocols)
    return trials


def play(trials: Sequence[Trial], workers: int, limits: Limits, *, is_fail_fast: bool) -> Tally:
    """Play trials up to the first harm. A broken contract ends them only if `is_fail_fast`."""
    tally, failed, failures = Tally(), None, dict[tuple[Trial, bool], Failure]()
    work = partial(_outcome_of, failures, is_fail_fast=is_fail_fast)
    with closing(map_in_order(work, trials, workers)) as outcomes:
        for place, (trial, outcome) in enumerate(zip(trials, outcomes, strict=False), 1):
            tally.walks += outcome.walks
            tally.evidence.update(outcome.evidence)
            tally.is_complete = place == len(trials)
            if outcome.has_harm or (outcome.has_contract and failed is None):
                failed = trial, not outcome.has_harm
            if outcome.has_harm or (failed and is_fail_fast) or limits.passed(0):
                break
    if failed is not None:
        trial, is_of_contract = failed
        alike = (it for it in trial.failures() if it.is_of_contract == is_of_contract)
        tally.found = trial.judge.reported(failures.get(failed) or next(alike))
    return tally


def _outcome_of(
    failures: dict[tuple[Trial, bool], Failure], trial: Trial, *, is_fail_fast: bool
) -> _Outcome:
    with gathering() as evidence:
        for failure in trial.failures():
            failures[trial, failure.is_of_contract] = failure
            if is_fail_fast or not failure.is_of_contract:
                break
    return _Outcome((trial, False) in failures, (trial, True) in failures, trial.walks, evidence)


def contracts_broken_in(change: Change, budgets: Sequence[MachineSettings]) -> dict[str, str]:
    """Return the contracts that a change breaks in some budgets, each with its sentence."""
    budgets = budgets if change.exists else ()
    names = [name for it in budgets for name in machine_harms.broken_contracts_in(change, it)]
    if not names:
        return {}
    from malachi_model.checker.machine.scopes.contracts import quoted  # noqa: PLC0415 - slow to import

    return {name: quoted(name) for name in names}
