"""How long people wait for commands: medians of whole processes, in a copy of the checkout."""

import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from bench.peers import spin
from bench.peers.fencecore import Size
from bench.peers.figures import disagreement
from bench.peers.measuring import FailedError, Run, run
from bench.peers.race import machine
from bench.peers.workshop import MissingError, Ready, Workshop
from testbed.checkouts import COMMAND, ROOT, Checkout

LIMIT = 3_600
PARTS = ("start", "check", "large", "spin", "tests")
ROLLING = "reference/rolling.py"
CLEARS_THE_FENCE = (
    "if segment_id in (getattr(front.heads.get(range_id), 'id', None),"
    " getattr(front.rolling.get(range_id), 'segment_id', None)):"
    " front = replace(front, fencing=without(front.fencing, range_id))"
)
SIZES = {"fencecore-2-2-2": Size(2, 2, 2), "fencecore-2-3-2": Size(2, 3, 2)}


class Bench:
    """Measures rows, and prints each as a line of a table."""

    def __init__(self, folder: Path, source: Path, runs: int) -> None:
        self.folder, self.source, self.runs = folder, source, runs
        self.copy = Checkout(folder, source)

    def row(self, what: str, once: Callable[[], Run]) -> float:
        """Measure one row; answer its seconds."""
        runs = [once()[:3] for _ in range(self.runs)]
        seconds, cpu, peak = (float(median(each)) for each in zip(*runs, strict=True))
        print(f"| {what} | {seconds:.2f} | {cpu:.2f} | {peak / 1e6:.0f} |", flush=True)
        return seconds

    def command(self, line: str, code: int = 0, **variables: str) -> Run:
        """Run `malachi-model` once."""
        more = self.copy.variables | variables
        return run([*COMMAND, *line.split()], self.copy.root, LIMIT, more, [code])

    def start(self) -> None:
        """Commands that search little or nothing."""
        for line in ("check --help", "scopes", "explain D02"):
            self.row(f"`{line}`", partial(self.command, line))

    def check(self) -> None:
        """The default check: with an empty cache, a full one, and after a change."""
        cache, full = self.copy.cache, self.folder / "full"

        def cold() -> Run:
            shutil.rmtree(cache, ignore_errors=True)
            return self.command("check")

        def changed() -> Run:
            shutil.rmtree(cache)
            shutil.copytree(full, cache)
            return self.command("check", code=1)

        self.row("`check`, nothing cached or compiled", cold)
        self.row("`check`, nothing changed", lambda: self.command("check"))
        shutil.copytree(cache, full)
        text = self.copy.with_first_line(ROLLING, "forget_sealed", CLEARS_THE_FENCE)
        with self.copy.edited(ROLLING, text):
            self.row("`check` after `forget_sealed` also clears the awaited fence", changed)

    def scope(self, name: str) -> float:
        """One large scope, searched anew with machine code that is compiled already."""
        once = partial(self.command, f"check {name}", MALACHI_MODEL_NO_CACHE="1")
        once()
        return self.row(f"`check {name} --no-cache`", once)

    def large(self) -> None:
        """A large scope of the reference."""
        self.scope("roll:faults=2")

    def spin(self) -> None:
        """FenceCore, against each exact search of SPIN."""
        workshop = Workshop(self.folder, may_install=False)
        for name, size in SIZES.items():
            ours, theirs = self.scope(name), []
            try:
                for entrant in spin.ENTRANTS:
                    ready = entrant.prepare(workshop, size)
                    theirs.append(
                        self.row(f"{name}: {entrant.title}", partial(_whole, ready, size))
                    )
            except MissingError as reason:
                print(f"| {name}: not compared, as {reason} | | | |")
            else:
                print(f"| {name}: SPIN's best to ours | {min(theirs) / ours:.1f} times | | |")

    def tests(self) -> None:
        """All tests, in the checkout itself."""
        self.row("`make test`", lambda: run(["make", "test"], self.source, LIMIT))


def _whole(ready: Ready, size: Size) -> Run:
    """Run SPIN, which has to count what everybody counts."""
    ended = run(ready.command, ready.folder, LIMIT)
    if wrong := disagreement(size, ready.counts(ended.output)):
        raise FailedError(wrong)
    return ended


def main() -> None:
    """Measure what the command line asks for."""
    parser = new_parser(__doc__)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="some of the rows")
    parser.add_argument("--runs", type=int, default=3, help="the median counts (3)")
    parser.add_argument("--checkout", type=Path, default=ROOT, help="measure another version")
    given = parser.parse_args()
    print(f"{machine()}\n\n| what | seconds | CPU seconds | peak MB |\n| --- | --- | --- | --- |")
    with TemporaryDirectory() as folder:
        bench = Bench(Path(folder), given.checkout.resolve(), max(1, given.runs))
        for part in given.only:
            getattr(bench, part)()


if __name__ == "__main__":
    main()
