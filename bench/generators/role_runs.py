"""Choose the default runs of `conform run --role` by the mutants that they kill.

    python -m bench.generators.role_runs [--seeds N]

The candidates are all races, also with high offsets, the stored counterexamples, and random runs.
A mutant that passes a role's fixed races is tried on them, the cheapest first. The runs that kill
most for their cost are taken, and other random runs fill the rest of the budget. It writes
`selected_runs.json`, and the mutants that survive, which `bench.generators.survivors` sorts. It
takes about ten CPU minutes.
"""

import json
import os
import sys
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from bench.arguments import new_parser
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.extensions.target.roles.default_runs import (
    SELECTED,
    case_names,
    edge_names,
    plays_named,
    races_for,
    seeded_names,
)
from malachi_model.extensions.tools.mutants.mutants import Mutant
from malachi_model.extensions.tools.mutants.operators import last_line
from testbed.mutants.role_mutants import ROLES, MutatedRole, Outcome, Recording, target_mutants
from testbed.mutants.run_selection import select

SURVIVORS = Path(__file__).with_name("role_survivors.json")
BUDGETS = {"store": 20_000, "vnode": 14_000, "coordinator": 15_000, "frontend": 24_000}
"""How many events and messages a role has in its runs beyond the fixed races.

They decide how long the default `conform run --role` takes.
"""
SEEDS = 39


def candidates(roles: Sequence[str], seeds: int) -> dict[str, list[Recording]]:
    """Record the runs that each role may get. One recording serves all roles, where it can."""
    shared = [*races_for([]), *edge_names(), *seeded_names([], 0, seeds)]
    recorded = [Recording(name, play, roles) for name, play in plays_named([], shared).items()]
    runs = {}
    for role in roles:
        names = [*races_for([role]), *case_names(), *seeded_names([role], 0, seeds // 3)]
        own = plays_named([role], (name for name in names if name not in shared))
        runs[role] = [*recorded, *(Recording(name, play, [role]) for name, play in own.items())]
    return runs


def mutants_for(role: str, runs: Sequence[Recording], every: Sequence[Mutant]) -> list[MutatedRole]:
    """Return the mutants of the functions that a role calls."""
    reached = {place for run in runs for who, place in run.reaching if who == role}
    found = []
    for mutant in every:
        assert mutant.function is not None
        file = str(mutant.page.path)
        lines = range(mutant.function.lineno, last_line(mutant.function) + 1)
        if any((file, line) in reached for line in lines):
            found.append(MutatedRole(mutant, role))
    return found


def update(path: Path, key: str, value: object) -> None:
    """Write one entry of a JSON file."""
    stored = json.loads(path.read_text("utf-8")) if path.exists() else {}
    path.write_text(json.dumps(stored | {key: value}, indent=1) + "\n", "utf-8")


def main() -> None:
    """Choose the runs of each role, and write them."""
    parser = new_parser(__doc__)
    parser.add_argument("--seeds", type=int, default=SEEDS, help="how many random runs are tried")
    given = parser.parse_args()
    # A mutant may look at only some entries of a map, and their order depends on the hash seed.
    if os.environ.get("PYTHONHASHSEED") != "0":
        os.execve(sys.executable, sys.orig_argv, os.environ | {"PYTHONHASHSEED": "0"})  # noqa: S606 - this program
    every = target_mutants()
    best = {each.name: Outcome.UNREACHED for each in every}
    with infrequent_gc():
        for role, runs in candidates(ROLES, given.seeds).items():
            mutants = mutants_for(role, runs, every)
            chosen = select(role, runs, mutants, BUDGETS[role])
            update(SELECTED, role, [run.name for run in chosen])
            for each in mutants:
                best[each.mutant.name] = max(best[each.mutant.name], each.outcome)
            print(
                f"{role}: {len(chosen)} runs; {_counts([it.outcome for it in mutants])}", flush=True
            )
    print(f"in any role: {_counts(list(best.values()))}")
    survivors = {name: it.name.lower() for name, it in best.items() if it is not Outcome.KILLED}
    SURVIVORS.write_text(json.dumps(survivors, indent=1) + "\n", "utf-8")


def _counts(outcomes: Sequence[Outcome]) -> str:
    counts = (f"{count:,} {it.name.lower()}" for it, count in Counter(outcomes).most_common())
    return f"of {len(outcomes):,} mutants, {', '.join(counts)}"


if __name__ == "__main__":
    main()
