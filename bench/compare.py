"""Does `compare` tell changes from refactorings? `python -m bench.compare [PART...]`

faults        every defect and every remedy differs from the reference
reported      so does each reported fault that an invariant notices, as an edit of the source
refactorings  20 commits that were to change no behaviour show no difference
redesign      nor do the 230 commits that followed the first release
request       the whole command for a change of one rule takes less than a minute

Refactorings and redesign need the history of the repository. Exits with 1 where a claim fails.
"""

import json
import os
import shutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

from bench.checkouts import Checkout, reported_faults
from malachi_model.checker.model.defects.defects import DEFECTS
from malachi_model.checker.model.findings.findings import FINDINGS
from malachi_model.checker.support.checkouts import FOLDERS
from malachi_model.checker.tools.compare.comparison import CompareSelection, compare
from malachi_model.checker.tools.compare.versions import open_versions

ROOT = Path(__file__).resolve().parent.parent
REFACTORINGS = (
    *("0238968", "f67a4e7", "78caf25", "307150e", "4648b63", "c0c5ae5", "807adfe", "0523a91"),
    *("84b88d4", "7021a6f", "4471ef3", "aecb3b3", "7263b21", "a06fa65", "539271a", "4cf81da"),
    *("7ba8543", "de97e59", "5fe52d7", "1d2b666"),
)
"""Rewrites of the reference, the worlds, the protocol and the cases."""
MINUTE = 60
CHANGE = """
    front = replace(front, fencing=without(front.fencing, range_id))"""
"""`forget_sealed` also clears the awaited fence."""


def faults() -> Iterator[bool]:
    """Compare each defect and remedy in its scope; in all of it, if the first states agree."""
    for name in [*(x.name for x in DEFECTS), *(x.name for x in FINDINGS if x.remedy)]:
        for most in (5_000, CompareSelection().max_states):
            with open_versions(name) as pair:
                found = compare(
                    pair, CompareSelection(skipped=("findings", "scenarios"), max_states=most)
                )
            if found.differences:
                break
        said = ", ".join(f"{x.kind} after {len(x.run)} steps" for x in found.differences)
        print(f"{name}: {said or f'NOT TOLD APART {found.gaps}'}", flush=True)
        yield bool(found.differences)


def reported() -> Iterator[bool]:
    """Compare each reported fault in the scope that notices it."""
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for fault, name, _, text in reported_faults(copy.root):
            chosen = CompareSelection([fault["scope"]], skipped=("findings", "scenarios"))
            with copy.edited(name, text), open_versions(str(ROOT), str(copy.root)) as pair:
                found = compare(pair, chosen)
            said = ", ".join(f"{x.kind} in {x.cause.function}" for x in found.differences)
            print(f"{fault['name']}: {said or f'NOT TOLD APART {found.gaps}'}", flush=True)
            yield bool(found.differences)


def command(old: str, new: str) -> tuple[dict[str, Any], float]:
    """Run the whole command, and print a line of its report."""
    words = [sys.executable, "-m", "malachi_model.checker", "compare", old, new, "--format=json"]
    began, used = time.perf_counter(), sum(os.times()[:4])
    done = subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=False)
    seconds, used = time.perf_counter() - began, sum(os.times()[:4]) - used
    if not done.stdout:
        print(f"{old} to {new}: {done.stderr.strip()}", flush=True)
        return {}, seconds
    report = json.loads(done.stdout)
    compared = ", ".join(f"{len(some)} {what}" for what, some in report["compared"].items())
    gaps = Counter(each["subject"] for each in report["not_compared"])
    print(
        f"{old} to {new}: {report['verdict']}, {len(report['differences'])} differences in"
        f" {compared}; not compared: {dict(gaps)}; {seconds:.0f} s, {used:.0f} s of CPU",
        flush=True,
    )
    return report, seconds


def is_alike(old: str, new: str) -> bool:
    """Whether scopes were searched to their ends, and nothing differs."""
    report, _ = command(old, new)
    if not report or report["verdict"] == "different":
        return False
    return {each["is_finished"] for each in report["compared"]["scopes"]} == {True}


def refactorings() -> Iterator[bool]:
    """Compare each refactoring with its parent."""
    return (is_alike(f"{each}^", each) for each in REFACTORINGS)


def redesign() -> Iterator[bool]:
    """Compare the first release with the end of the redesign."""
    yield is_alike("b3ba119", "64bebea")


def request() -> Iterator[bool]:
    """Time a change of one rule against the last commit: the median of three runs."""
    with TemporaryDirectory() as folder:
        for each in FOLDERS:
            shutil.copytree(ROOT / each, Path(folder, each))
        file = Path(folder, "reference", "rolling.py")
        before, name, rest = file.read_text("utf-8").partition("def forget_sealed(")
        file.write_text(before + name + rest.replace('"""\n', f'"""{CHANGE}\n', 1), "utf-8")
        runs = [command("HEAD", folder) for _ in range(3)]
    is_told = all(report.get("differences") for report, _ in runs)
    yield is_told and median(seconds for _, seconds in runs) < MINUTE


def main() -> None:
    """Run the parts that are named, or all."""
    parts = {each.__name__: each for each in (faults, reported, refactorings, redesign, request)}
    if not parts.keys() >= {*sys.argv[1:]}:
        sys.exit(__doc__)
    found = {name: [*parts[name]()] for name in sys.argv[1:] or parts}
    for name, claims in found.items():
        print(f"{name}: {sum(claims)} of {len(claims)} as claimed")
    sys.exit(not all(map(all, found.values())))


if __name__ == "__main__":
    main()
