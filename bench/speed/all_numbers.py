"""How much CPU time does `check --data symbolic` take, beside the search of the same budget?

    python -m bench.speed.all_numbers [--race]

Each whole command runs once, with its loops compiled and no cached verdict. The exit code is 1 if
the first budget takes over ten times as long. `--race` adds one that takes minutes.
"""

import re
import subprocess

from bench.arguments import new_parser
from testbed.checkouts import COMMAND, cpu_seconds_of_children

ROLL, RACE = "machine-repaired:produce=2,roll=1", "machine-race-repaired"
MOST_RATIO = 10


def measured(*arguments: str) -> tuple[float, str]:
    """Return the CPU seconds and the output of a check, which has to pass."""
    begun = cpu_seconds_of_children()
    command = [*COMMAND, "check", "--no-cache", "--jobs", "1", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(done.stdout + done.stderr)
    return cpu_seconds_of_children() - begun, done.stdout


def ratio_of(budget: str, symbolic_budget: str) -> float:
    """Measure both searches, print the figures, and return their ratio."""
    concrete, _ = measured(budget)
    symbolic, said = measured(symbolic_budget, "--data", "symbolic")
    cases = re.findall(r"\d+ cases? from Z3", said)[0]
    print(f"{symbolic_budget}: {cases}, {symbolic:.1f} / {concrete:.1f} CPU s", flush=True)
    return symbolic / concrete


def main() -> None:
    """Measure, and compare with the goal."""
    parser = new_parser(__doc__)
    parser.add_argument("--race", action="store_true", help="also search the five-way race")
    with_race = parser.parse_args().race
    measured(ROLL)  # it compiles the loops
    ratio = ratio_of(ROLL, ROLL)
    if with_race:
        ratio_of(RACE, f"{RACE}:start=0")
    if ratio > MOST_RATIO:
        raise SystemExit(f"{ROLL} takes {ratio:.1f} times as long, and the goal is {MOST_RATIO}")


if __name__ == "__main__":
    main()
