"""Chooses the runs of a role that kill the most mutants within a budget."""

from collections.abc import Sequence

from malachi_model.extensions.target.roles.default_runs import (
    fixed_names,
    plays_named,
)
from testbed.mutants.role_mutants import MutatedRole, Outcome, Recording


def select(
    role: str, runs: Sequence[Recording], mutants: Sequence[MutatedRole], budget: int
) -> list[Recording]:
    """Return the runs to play beyond the fixed ones, the most telling first."""
    by_cost = sorted(runs, key=lambda run: run.messages[role])
    fixed_plays = plays_named([role], fixed_names([role]))
    fixed = [run for run in by_cost if run.name in fixed_plays]
    spare = [run for run in by_cost if run.name not in fixed_plays and run.is_as_written]
    killed: dict[Recording, list[MutatedRole]] = {}
    for mutant in mutants:
        if mutant.killer_among(fixed) is None:
            others = [run for run in spare if run not in killed]
            if (run := mutant.killer_among([*killed, *others])) is not None:
                killed.setdefault(run, []).append(mutant)
    ranked = sorted(killed, key=lambda run: run.messages[role] / len(killed[run]))
    ranked += (run for run in runs if run.name.startswith("random-") and run not in killed)
    chosen = []
    for run in ranked:
        if run.messages[role] <= budget:
            budget -= run.messages[role]
            chosen.append(run)
        else:
            for mutant in killed.get(run, ()):
                mutant.outcome = Outcome.KILLED_BEYOND_THE_BUDGET
    return chosen
