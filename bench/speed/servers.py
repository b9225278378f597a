"""How many random runs `conform servers` plays on a compiled checkout of Malachi.

It counts the CPU time of Python and of the VMs. A first campaign fills the cache, and a second one
shows what the start costs, which is taken off.
"""

import os
import sys
from pathlib import Path

from bench.arguments import new_parser
from malachi_model import check_servers


def cpu_seconds_and_events(checkout: Path, runs: int, seed: int) -> tuple[float, int]:
    """Play random runs on all cores. They have to pass."""
    before = sum(os.times()[:4])
    result = check_servers(checkout, stored=False, runs=runs, seed=seed, shrink=False)
    if not result:
        sys.exit(str(result))
    return sum(os.times()[:4]) - before, result.outcome.events


def main() -> None:
    """Measure, and print one line."""
    parser = new_parser(__doc__)
    parser.add_argument("checkout", type=Path, help="a compiled checkout of Malachi")
    parser.add_argument("--runs", type=int, default=300, help="how many runs to measure")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the runs")
    given = parser.parse_args()
    few = 2 * (os.process_cpu_count() or 1)
    _, start, whole = (
        cpu_seconds_and_events(given.checkout, runs, given.seed)
        for runs in (given.runs // 10, few, few + given.runs)
    )
    seconds, events = whole[0] - start[0], whole[1] - start[1]
    print(
        f"{given.runs / seconds:.1f} runs and {events / seconds:,.0f} messages and timers for each"
        f" CPU second, after a start of {start[0]:.1f} CPU seconds"
    )


if __name__ == "__main__":
    main()
