"""How many random runs `conform servers` plays on compiled checkouts of Malachi.

It counts the CPU time of Python and of the VMs. A first campaign fills the cache, and a second one
shows what the start costs, which is taken off. With `--seeds`, each checkout has a bug, and the
figure is the time until the first failing run, with the start.
"""

import os
import sys
from pathlib import Path
from statistics import median_high
from typing import Any

from bench.arguments import new_parser
from malachi_model import check_servers
from malachi_model.checker.conform.servers.reports import ServersResult


def timed(checkout: Path, **options: Any) -> tuple[float, ServersResult]:  # noqa: ANN401 - passed on
    """Play random runs, and return their CPU seconds."""
    before = sum(os.times()[:4])
    result = check_servers(checkout, stored=False, shrink=False, **options)
    if result.verdict == "UNDECIDED":
        sys.exit(str(result))
    return sum(os.times()[:4]) - before, result


def rate(checkout: Path, runs: int, without: list[str]) -> str:
    """Return the runs and events for each CPU second. The runs have to pass."""
    few = 2 * (os.process_cpu_count() or 1)
    _, (start, first), (whole, result) = (
        timed(checkout, runs=count, without=without) for count in (runs // 10, few, few + runs)
    )
    if not result:
        sys.exit(str(result))
    seconds, events = whole - start, result.outcome.events - first.outcome.events
    return (
        f"{runs / seconds:.1f} runs and {events / seconds:,.0f} messages and timers for each"
        f" CPU second, after a start of {start:.1f} CPU seconds"
    )


def time_to_fail(checkout: Path, runs: int, seeds: int) -> str:
    """Return the first failing run of each seed, and the median of their times."""
    timed(checkout, runs=1, jobs=1)
    tries = [timed(checkout, runs=runs, seed=seed, jobs=1) for seed in range(seeds)]
    failing = ["none" if result else result.as_json()["runs"] for _, result in tries]
    is_missed, seconds = median_high((bool(result), seconds) for seconds, result in tries)
    return f"fails at the runs {failing}, in {'over ' * is_missed}{seconds:.1f} CPU seconds"


def main() -> None:
    """Measure, and print a line for each checkout."""
    parser = new_parser(__doc__)
    parser.add_argument("checkouts", type=Path, nargs="+", help="compiled checkouts of Malachi")
    parser.add_argument("--runs", type=int, default=300, help="how many runs to play")
    parser.add_argument("--seeds", type=int, help="search with so many seeds until a run fails")
    parser.add_argument("--without", nargs="+", default=[], help="moves to leave out of the rate")
    given = parser.parse_args()
    for checkout in given.checkouts:
        if given.seeds:
            print(checkout.name, time_to_fail(checkout, given.runs, given.seeds), flush=True)
        else:
            print(checkout.name, rate(checkout, given.runs, given.without), flush=True)


if __name__ == "__main__":
    main()
