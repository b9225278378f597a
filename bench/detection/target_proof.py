"""How far the proof of the target protocol can be trusted, and what it costs.

    python -m bench.detection.target_proof [cost] [edits] [cvc5] [replicas] [runs]

Each part prints its figures. The exit code is 1 if one of them is not as expected.
"""

import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from malachi_model.checker.prove.engine.solving import Hearer, smt_script
from malachi_model.extensions.target.model.random.random_runs import play_seed, with_messages_judged
from malachi_model.extensions.target.prove.bounds.narrowing import Bounds
from malachi_model.extensions.target.prove.induction.obligations import obligations
from malachi_model.extensions.target.prove.proof import prove_obligation
from testbed.checkouts import ROOT, Checkout, cpu_seconds_of_children
from testbed.defects.target_edits import EDITS, seeded
from testbed.second_solver import second

EARLIER, MOST_TIMES = "0434f99f", 3
MOST_ADDED = 0.1
"""The share by which the judging of messages may slow the random runs."""


def verdict_of(name: str, replicas: int = 3, hear: Hearer | None = None) -> str:
    """Return `proved`, `refuted` or `unknown`."""
    result = prove_obligation(name, Bounds(replicas), 3_600, hear)
    if any(invariant["refuted"] for invariant in result["laws"]):
        return "refuted"
    return "proved" if result["unknown"] is None else "unknown"


def cost() -> bool:
    """Compare the CPU time of the whole command with that of an earlier release."""
    seconds = []
    with TemporaryDirectory() as name:
        folder = Path(name)
        archive = subprocess.check_output(["git", "archive", EARLIER], cwd=ROOT)
        subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
        for copy in (Checkout(folder / "then", folder), Checkout(folder / "now")):
            begun = cpu_seconds_of_children()
            copy.run("prove", "--protocol", "target", "--jobs", "1").check_returncode()
            seconds.append(cpu_seconds_of_children() - begun)
    then, now = seconds
    print(f"{EARLIER}: {then:.0f} CPU s; now: {now:.0f} CPU s, {now / then:.2f} times as much")
    return now <= MOST_TIMES * then


def edits() -> bool:
    """Make each edit that breaks the theorem: always, and only with a large number."""
    found = Counter[str]()
    for name, edit in EDITS.items():
        for is_large in (False, True):
            with seeded(name, is_large=is_large):
                verdict = verdict_of(edit.obligation)
            found[verdict] += 1
            print(f"{name}{', if large' * is_large}: {verdict}", flush=True)
    print(dict(found))
    return found.keys() == {"refuted"}


def cvc5() -> bool:
    """Put every query of the proof to a second solver. It must decide 99 %, and contradict none."""
    found = Counter[str]()

    def hear(text: str, answer: str) -> None:
        said = second("(set-option :tlimit-per 20000)\n" + smt_script("it", text, answer))
        found["same" if said == answer else "unknown" if "unknown" in said else "differs"] += 1

    for name in obligations():
        print(f"{name}: {verdict_of(name, hear=hear)}, so far {dict(found)}", flush=True)
    return "differs" not in found and found["same"] >= 0.99 * found.total()


def replicas() -> bool:
    """Prove every obligation with two replicas."""
    failing = [name for name in obligations() if verdict_of(name, 2) != "proved"]
    print(f"with 2 replicas: {', '.join(failing) or 'proved'}")
    return not failing


def runs() -> bool:
    """Judge the messages of 100 random runs, and compare the time with that of the runs."""
    playing = judging = 0.0
    broken = []
    for seed in range(100):
        started = time.process_time()
        run = play_seed(seed)
        between = time.process_time()
        broken += with_messages_judged(run).player.violations
        playing, judging = playing + between - started, judging + time.process_time() - between
    added = judging / playing
    print(f"judging its messages adds {added:.1%} to the time; broken: {broken}")
    return not broken and added <= MOST_ADDED


PARTS: dict[str, Callable[[], bool]] = {
    each.__name__: each for each in (cost, edits, cvc5, replicas, runs)
}


def main() -> int:
    """Run the parts that are named, or all, and go on after one that fails."""
    parser = new_parser(__doc__)
    parser.add_argument("parts", nargs="*", choices=PARTS, metavar="PART")
    results = [PARTS[name]() for name in parser.parse_args().parts or PARTS]
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
