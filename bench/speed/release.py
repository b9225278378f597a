"""This checkout beside a release, in one run: medians of whole processes, taken in turn."""

import json
import re
import shutil
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from bench.peers.measuring import Run, run
from bench.peers.race import machine
from malachi_model.checker.support.checkouts import has_sources
from malachi_model.checker.support.exits import Exit
from testbed.checkouts import COMMAND, ROOT, Checkout

LIMIT = 3_600
ROWS = ("start", "busy", "cold", "unchanged", "fencecore", "memory", "conform", "roles", "tests")
OPEN, STATES = "open-split-repaired:acts=4", (40_000, 400_000)
"""The search whose memory is measured, and the two sizes at which it is stopped."""
HEADING = """\
| what | version | states, calls, runs or tests | seconds | CPU seconds | peak MB |
| --- | --- | --- | --- | --- | --- |"""


def check(copy: Checkout, *arguments: str, code: Exit = Exit.OK) -> Run:
    """Run `check` once."""
    command = [*COMMAND, "check", *arguments, "--format", "json"]
    return run(command, copy.root, LIMIT, copy.variables, [code])


def cold_check(copy: Checkout, *scopes: str) -> Run:
    """Run a check with nothing cached or compiled."""
    shutil.rmtree(copy.cache, ignore_errors=True)
    return check(copy, *scopes)


def conform_run(copy: Checkout) -> Run:
    """Run the default `conform run` on the reference, which a second process serves."""
    command = [*COMMAND, "conform", "run", "--", *COMMAND, "conform", "serve"]
    return run(command, copy.root, LIMIT, copy.variables)


def figures_of_conformance(done: Run) -> tuple[float, ...]:
    """Return the calls, the seconds, the CPU seconds and the peak bytes of `conform run`."""
    return int(re.findall(r"([\d,]+) calls: ", done.output)[0].replace(",", "")), *done[:3]


def role_run(copy: Checkout, role: str) -> Run:
    """Run the default test of a role on the reference, in the harness's process."""
    command = [*COMMAND, "conform", "run", "--role", role, "--reference"]
    return run(command, copy.root, LIMIT, copy.variables)


def figures_of_role(done: Run) -> tuple[float, ...]:
    """Return the runs, the seconds, the CPU seconds and the peak bytes of a role's test."""
    # A release ends with "the store passes 80 runs", or with "PASS: ... (...; 80 runs)".
    runs = re.findall(r"(?:passes|PASS: .*;) ([\d,]+) run", done.output)[-1]
    return int(runs.replace(",", "")), *done[:3]


def make_test(checkout: Path, cache: Path) -> Run:
    """Run `make test` in a checkout, with a cache of its own."""
    return run(["make", "test"], checkout, LIMIT, {"XDG_CACHE_HOME": str(cache)})


def figures_of_tests(done: Run) -> tuple[float, ...]:
    """Return the tests that passed, the seconds, the CPU seconds and the peak bytes of pytest."""
    return int(re.findall(r"(\d+) passed", done.output)[-1]), *done[:3]


def figures(done: Run) -> tuple[float, ...]:
    """Return the states, the seconds, the CPU seconds and the peak bytes of a check."""
    report, _ = json.JSONDecoder().raw_decode(done.output, done.output.index('{\n  "schema"'))
    return sum(each["states"] for each in report["scopes"]), *done[:3]


class Bench:
    """Measures rows. Each has two lines of figures and a line with their ratios."""

    def __init__(self, folder: Path, release: Path, runs: int) -> None:
        self.release, self.runs = release, runs
        self.old, self.new = Checkout(folder / "old", release), Checkout(folder / "new", ROOT)

    def pair(
        self,
        what: str,
        names: Sequence[str],
        both: Sequence[Callable[[], Run]],
        read: Callable[[Run], tuple[float, ...]] = figures,
    ) -> None:
        """Run two commands in turn, so that a change of load hits both, and print the medians."""
        turns = [[read(once()) for once in both] for _ in range(self.runs)]
        first, second = (
            [median(each) for each in zip(*runs, strict=True)] for runs in zip(*turns, strict=True)
        )
        for name, (states, seconds, cpu, peak) in zip(names, (first, second), strict=True):
            cells = f"{states:,.0f} | {seconds:.2f} | {cpu:.2f} | {peak / 1e6:.0f}"
            print(f"| {what} | {name} | {cells} |")
        ratios = " | ".join(f"{new / old:.3g}" for old, new in zip(first, second, strict=True))
        print(f"| {what} | {names[1]} / {names[0]} | {ratios} |", flush=True)

    def versions(self, what: str, once: Callable[[Checkout], Run]) -> None:
        """Measure one command in the release and here."""
        self.pair(what, ("release", "now"), [partial(once, each) for each in (self.old, self.new)])

    def scope(self, name: str) -> None:
        """Measure one scope, searched anew with machine code that is compiled already."""
        for copy in (self.old, self.new):
            check(copy, "fencecore-2-2-1", "--no-cache")
        self.versions(f"`check {name} --no-cache`", lambda copy: check(copy, name, "--no-cache"))

    def start(self) -> None:
        """Measure two small commands, whose time goes mostly to loading code."""
        small = "machine:produce=1,roll=1"
        for copy, source in ((self.old, self.release), (self.new, ROOT)):
            shutil.copytree(source / "docs", copy.root / "docs")
        self.versions(f"`check {small}`, empty cache", lambda copy: cold_check(copy, small))
        self.versions(f"`check {small}`, again", lambda copy: check(copy, small))
        command = [*COMMAND, "explain", "record_seal/5"]
        both = [partial(run, command, it.root, LIMIT, it.variables) for it in (self.old, self.new)]
        self.pair("`explain record_seal/5`", ("release", "now"), both, lambda it: (1, *it[:3]))

    def busy(self) -> None:
        """Measure a scope of the whole cluster."""
        self.scope("client-busy")

    def cold(self) -> None:
        """Measure the default check with an empty cache."""
        self.versions("`check`, nothing cached or compiled", cold_check)

    def unchanged(self) -> None:
        """Measure the default check with a full cache. A first run fills it."""
        for copy in (self.old, self.new):
            check(copy)
        self.versions("`check`, nothing changed", check)

    def fencecore(self) -> None:
        """Measure the search in machine code."""
        self.scope("fencecore-2-3-2")

    def memory(self) -> None:
        """Measure the open search, which the release lacks, at two sizes."""
        stopped = partial(check, self.new, OPEN, "--max-states", code=Exit.UNFINISHED)
        both = [partial(stopped, str(states)) for states in STATES]
        self.pair(f"`check {OPEN} --max-states`", ("small", "large"), both)

    def conform(self) -> None:
        """Measure the default test of a frontend."""
        both = [partial(conform_run, each) for each in (self.old, self.new)]
        self.pair("`conform run`", ("release", "now"), both, figures_of_conformance)

    def roles(self) -> None:
        """Measure the default test of each role of the target."""
        for role in ("store", "vnode", "coordinator", "frontend"):
            both = [partial(role_run, each, role) for each in (self.old, self.new)]
            self.pair(f"`conform run --role {role}`", ("release", "now"), both, figures_of_role)

    def tests(self) -> None:
        """Measure `make test` in the two checkouts themselves. Their setup is not timed."""
        places = (self.release, self.old.cache), (ROOT, self.new.cache)
        for checkout, _ in places:
            run(["make", "setup"], checkout, LIMIT)
        both = [partial(make_test, *each) for each in places]
        self.pair("`make test`", ("release", "now"), both, figures_of_tests)


def main() -> None:
    """Measure what the command line asks for."""
    parser = new_parser(__doc__)
    parser.add_argument(
        "release", type=Path, help="a checkout of the release; only the row `tests` writes there"
    )
    parser.add_argument("--only", nargs="+", choices=ROWS, default=ROWS, help="some of the rows")
    parser.add_argument("--runs", type=int, default=3, help="the median counts (3)")
    given = parser.parse_args()
    if not has_sources(given.release):
        parser.error(f"{given.release} is no checkout: make one with `git worktree add`")
    print(f"{machine()}\n\n{HEADING}", flush=True)
    with TemporaryDirectory() as folder:
        bench = Bench(Path(folder), given.release.resolve(), max(1, given.runs))
        for row in given.only:
            getattr(bench, row)()


if __name__ == "__main__":
    main()
