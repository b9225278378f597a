"""Does each repair of `findings --plan --all` pass the random runs, with the repairs up to there?

    python -m bench.cross_checks.plan_steps [--seed 0] [--runs 2000] [--adopted] [STEP ...]

It plays and judges the runs as `malachi-model simulate --repairs` does, in one process, but goes on
after a failure. Steps and seeds can be shared out among several commands. It ends with 1 if a run
fails, and prints the command that shows that run.
"""

import time
from collections.abc import Iterator

from bench.arguments import new_parser
from malachi_model.checker.model.malachi.bugs.plan import PLAN, repairs_after
from malachi_model.checker.model.malachi.calls.repairs import with_dependencies
from malachi_model.checker.model.parallel.campaign import Sample, Tally


def tallies(repairs: frozenset[str], seeds: range) -> Iterator[Tally]:
    """Play all seeds. A sample ends at its first failure, so yield a tally for each stretch."""
    while seeds:
        tally = Sample(repairs, seeds).play()
        yield tally
        seeds = seeds[tally.runs :]


def count_failures(step: int, seeds: range, *, has_adopted: bool) -> int:
    """Play the seeds with the repairs up to a step, print a row, and return how many runs fail."""
    names = repairs_after(step) if has_adopted else list(PLAN)[:step]
    begun = time.process_time()
    parts = list(tallies(frozenset(with_dependencies(names)), seeds))
    total, spent = Tally.sum_of(parts), time.process_time() - begun
    failing = [each.failing for each in parts if each.failing is not None]
    print(
        f"{step:>2}. {names[-1]:<18} seeds {seeds[0]} to {seeds[-1]}: {len(failing)} fail,"
        f" {total.bugs.total()} end at a known bug, {spent:.0f} s of CPU",
        flush=True,
    )
    for seed in failing:
        command = f"malachi-model simulate --repairs {','.join(names)} --seed {seed} --runs 1"
        print(f"    {command}", flush=True)
    return len(failing)


def main() -> None:
    """Print a row for each step."""
    parser = new_parser(__doc__)
    numbers = [each.number for each in PLAN.values()]
    parser.add_argument("steps", nargs="*", type=int, metavar="STEP")
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--runs", type=int, default=2000, help="the number of seeds for each step")
    parser.add_argument("--adopted", action="store_true", help="add the repairs that Malachi has")
    given = parser.parse_args()
    if given.runs < 1 or not {*given.steps} <= {*numbers}:
        parser.error(f"the steps are 1 to {len(numbers)}, and --runs must be at least 1")
    seeds = range(given.seed, given.seed + given.runs)
    failures = [
        count_failures(step, seeds, has_adopted=given.adopted) for step in given.steps or numbers
    ]
    raise SystemExit(any(failures))


if __name__ == "__main__":
    main()
