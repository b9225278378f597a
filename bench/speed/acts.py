"""What one more act costs in the open search, and how much work its parts repeat.

Each search runs once, on one core, in a process of its own. Its CPU seconds leave out the imports.
"""

import resource
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from typing import NamedTuple

from bench.arguments import new_parser
from bench.peers.race import machine
from malachi_model.checker.commands.core.checking.check_selection import scopes_named
from malachi_model.checker.search.explore import search
from malachi_model.extensions.tools.distribution.search_parts import Part, split_search

HEADING = """\
| scope | acts | parts | states | CPU seconds | states of the largest | its CPU seconds | peak MB |
| --- | --- | --- | --- | --- | --- | --- | --- |"""


class Cost(NamedTuple):
    """What one search took."""

    states: int
    seconds: float
    peak_bytes: int


def cost_of(name: str, part: Part | None) -> Cost:
    """Search a scope or a part of it in this process."""
    model = scopes_named([name])[0].build()
    begun = time.process_time()
    report = search(part.narrow(model) if part else model)
    seconds, peak = time.process_time() - begun, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    assert report.trace is None, f"{name} is broken"
    assert report.stopped_by is None, f"{name} is stopped by {report.stopped_by}"
    return Cost(report.states, seconds, peak * (1 if sys.platform == "darwin" else 1024))


def row(scope: str, acts: int, total: int) -> None:
    """Search a scope in so many parts, and print their sums and the most that one of them took."""
    name = f"{scope}{',' if ':' in scope else ':'}acts={acts}"
    costs = []
    for part in split_search(acts, total) if total > 1 else [None]:
        with ProcessPoolExecutor(1, get_context("fork")) as process:
            costs.append(process.submit(cost_of, name, part).result())
    states, seconds, peaks = zip(*costs, strict=True)
    sums = f"{sum(states):,} | {sum(seconds):.1f}"
    most = f"{max(states):,} | {max(seconds):.1f} | {max(peaks) / 1e6:.0f}"
    print(f"| `{scope}` | {acts} | {total} | {sums} | {most} |", flush=True)


def main() -> None:
    """Measure what the command line asks for."""
    parser = new_parser(__doc__)
    parser.add_argument("scopes", nargs="*", default=["open-single", "open-pair"])
    parser.add_argument("--acts", type=int, nargs="+", default=[2, 3, 4], help="budgets (2 3 4)")
    parser.add_argument(
        "--parts", type=int, nargs="*", default=[4, 16], help="splits of the last budget (4 16)"
    )
    given = parser.parse_args()
    print(f"{machine()}\n\n{HEADING}", flush=True)
    for scope in given.scopes:
        for acts in given.acts:
            row(scope, acts, 1)
        for total in given.parts:
            row(scope, given.acts[-1], total)


if __name__ == "__main__":
    main()
