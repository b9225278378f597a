"""How much CPU time does `check` take, beside the last release?

    python -m bench.speed.check_speed RELEASE [--only PART] [--seed N]

RELEASE is a checkout of 78e80300, and the rules of this checkout have to be recorded. Each check
runs once, with one job and without the proof. The exit code is 1 if a ratio misses its goal.

    machine  the five-way race of the machine, before and after its loops are compiled, and with a
             failover, which is compared with the release's time for the race alone
    cold     a check with an empty cache, and then an unchanged one
    edit     both of those, and then a check after a correct edit of the target, with their cache
    news     the median time until a check without -x first tells of a violation, for eight stored
             harmful edits that the seed draws. A check is stopped once it cannot change the result.
"""

import math
import os
import re
import shutil
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random
from resource import RUSAGE_CHILDREN, getrusage
from statistics import mean, median, median_high
from tempfile import TemporaryDirectory

import psutil

from bench.arguments import new_parser
from malachi_model.checker.support.checkouts import has_sources
from malachi_model.checker.versions.recorded_rules import edited_files
from testbed.checkouts import COMMAND, ROOT, Checkout, cpu_seconds_of_children
from testbed.pinned_patches import change_rules
from testbed.stored_edits import Edit, listed_edits

CHECK = "check", "--jobs", "1", "--no-proof"
PATCH = ROOT / "tests/data/earlier_changes/correct-followers-survive-restart.patch"
RACE = "machine-repaired:produce=2,roll=1,stop=1,heal=1,refresh=1"
GOALS = {
    "race, empty cache": 1 / 7,
    "race, loops compiled": 1 / 7,
    "race with a failover": 2,
    "cold": 0.55,
    "unchanged": 1.2,
    "after a correct edit": 1.2,
    "first news": 1.2,
}
"""The highest ratios. One of 1.2 means that a check must not be slower, beyond the noise."""
NEWS = re.compile(r".*(violates an invariant|an invariant is broken|FAIL \(broken\)).*")
EDITS, MOST_SECONDS = 8, 90


def meets_goal(title: str, new: float, old: float) -> bool:
    """Print a ratio, and return whether it is low enough."""
    ratio = f"{new:.1f} / {old:.1f} CPU s = {new / old:.3f}"
    print(f"{title}: {ratio} (goal {GOALS[title]:.3g})", flush=True)
    return new <= GOALS[title] * old


def cpu_seconds(copy: Checkout, verdict: str, *scopes: str) -> float:
    """Measure a check. It has to end with the expected verdict, or its time says nothing."""
    begun = cpu_seconds_of_children()
    done = copy.run(*CHECK, *scopes)
    seconds = cpu_seconds_of_children() - begun
    if f"\n{verdict}" not in done.stdout:
        said = done.stderr[-500:] + done.stdout[-2_000:]
        raise SystemExit(f"{said}\nno {verdict} in {copy.root}, after {seconds:.0f} CPU s")
    return seconds


def side_by_side(verdict: str, *copies: Checkout) -> list[float]:
    """Measure some checks at the same time, since a shared machine's speed drifts by a fifth."""
    with ProcessPoolExecutor(len(copies)) as pool:
        return list(pool.map(partial(cpu_seconds, verdict=verdict), copies))


def races(new: Checkout, old: Checkout) -> Iterator[bool]:
    """Measure the searches of the machine, and yield whether each meets its goal."""
    for title in ("race, empty cache", "race, loops compiled"):
        ours, theirs = (cpu_seconds(copy, "PASS", RACE) for copy in (new, old))
        yield meets_goal(title, ours, theirs)
        for copy in (new, old):
            shutil.rmtree(copy.cache / "verdicts")
    yield meets_goal(
        "race with a failover", cpu_seconds(new, "PASS", f"{RACE},fail_over=1"), theirs
    )
    print(f"  the largest of these processes: {getrusage(RUSAGE_CHILDREN).ru_maxrss >> 10:,} MB")


def cold_seconds(copy: Checkout, times: int) -> float:
    """Return the mean time of some checks that each begin with an empty cache."""
    seconds = []
    for _ in range(times):
        shutil.rmtree(copy.cache, ignore_errors=True)
        seconds.append(cpu_seconds(copy, "PASS"))
    return mean(seconds)


def whole_checks(new: Checkout, old: Checkout, *, with_edit: bool) -> Iterator[bool]:
    """Measure the checks that run to their end, and yield whether each meets its goal."""
    # Ours takes about half as long. It runs twice, so that the release does not end on idle cores.
    with ProcessPoolExecutor(2) as pool:
        yield meets_goal("cold", *pool.map(cold_seconds, (new, old), (2, 1)))
    yield meets_goal("unchanged", *side_by_side("PASS", new, old))
    if with_edit:
        for copy in (new, old):
            change_rules(copy.root, PATCH)
        yield meets_goal("after a correct edit", *side_by_side("FAIL (changed)", new, old))


def first_news(copy: Checkout, edit: Edit, most_seconds: float) -> float:
    """Return the CPU seconds until the news of a violation; infinity if there is none in time."""
    # A pinned patch outdates the whole cache, where a user has the other protocols' results.
    protocol = "target" if edit.is_of_target else edit.protocol
    command = [*COMMAND, *CHECK, *(["--protocol", protocol] if protocol else [])]
    variables = os.environ | copy.variables | {"MALACHI_MODEL_CACHE": f"{copy.cache}-news"}
    shutil.rmtree(f"{copy.cache}-news/verdicts", ignore_errors=True)
    log, seconds = copy.root.parent / "log", 0.0
    with edit.applied_to(copy), log.open("w") as output:
        process = psutil.Popen(command, cwd=copy.root, env=variables, stdout=output, stderr=output)
        try:
            while process.poll() is None and seconds < most_seconds:
                time.sleep(0.1)
                with suppress(psutil.Error):
                    family = process, *process.children(recursive=True)
                    seconds = sum(sum(each.cpu_times()[:4]) for each in family)
                if NEWS.search(log.read_text()):
                    break
        finally:
            with suppress(psutil.Error):
                process.kill()
            process.wait()
    news = NEWS.search(text := log.read_text())
    if not (news or seconds >= most_seconds or "\nFAIL (changed)" in text):
        raise SystemExit(f"{text[-2_000:]}\n{edit.name} cannot be checked in {copy.root}")
    said = news[0][:110] if news else "no news"
    print(f"  {copy.root.parent.name} {edit.name}: {seconds:.1f} CPU s, {said}", flush=True)
    return seconds if news else math.inf


def is_news_early(new: Checkout, old: Checkout, edits: Sequence[Edit]) -> bool:
    """Compare the median times to the first news. The release's may be only a lower bound."""
    times = [math.inf] * len(edits)
    for at, edit in enumerate(edits):
        times[at] = first_news(new, edit, min(MOST_SECONDS, median_high(times)))
    if (needed := median(times) / GOALS["first news"]) == math.inf:
        print(f"first news: half of the edits take more than {MOST_SECONDS} CPU s")
        return False
    least, exact = [0.0] * len(edits), set[int]()
    # The median lies between two times. If only the lower is known, the others need more time.
    for limit in (needed, 2 * needed):
        for at, edit in enumerate(edits):
            if at not in exact and median(least) < needed:
                least[at] = min(limit, first_news(old, edit, limit))
                if least[at] < limit:
                    exact.add(at)
        if 2 * len(exact) > len(edits):
            break
    if median(least) >= needed:
        print("The release's median is a lower bound, so the ratio is an upper bound.")
    return meets_goal("first news", median(times), median(least))


def drawn_edits(release: Path, seed: int) -> list[Edit]:
    """Draw from the harmful edits that both checkouts have stored."""
    harmful = [
        edit
        for edit in listed_edits()
        if edit.method == "check" and "broken" in edit.expected
        if (release / f"tests/data/{edit.name}.patch").exists()
    ]
    return Random(seed).sample(sorted(harmful, key=lambda it: it.name), EDITS)  # noqa: S311 - no secret


def main() -> None:
    """Print the times and their ratios, and fail if a ratio is too high."""
    parser = new_parser(__doc__)
    parser.add_argument("release", type=Path)
    parser.add_argument("--only", choices=["machine", "cold", "edit", "news"])
    parser.add_argument("--seed", type=int, default=0)
    given = parser.parse_args()
    if not has_sources(given.release):
        parser.error(f"{given.release} is no checkout: make one with `git worktree add`")
    if edited_files():
        parser.error("a cold check would also try the edit of the rules: run `make record` first")
    results: list[bool] = []
    with TemporaryDirectory() as folder:
        new = Checkout(Path(folder) / "new")
        old = Checkout(Path(folder) / "old", given.release.resolve())
        if given.only in {None, "machine"}:
            results += races(new, old)
        if given.only in {None, "news"}:
            results.append(is_news_early(new, old, drawn_edits(given.release, given.seed)))
        if given.only not in {"machine", "news"}:
            results += whole_checks(new, old, with_edit=given.only != "cold")
    raise SystemExit(not all(results))


if __name__ == "__main__":
    main()
