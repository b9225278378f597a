"""How far the proof of the target protocol can be trusted, and what it costs.

    python -m bench.target_proof [cost] [edits] [cvc5] [replicas] [runs]

Each part prints its figures. The exit code is 1 if one of them is not as expected.
"""

import sys
import time
from collections import Counter
from collections.abc import Callable

from malachi_model.checker.model.calls.repairs import REPAIRS
from malachi_model.checker.model.network.random_runs import (
    play_seed,
    with_messages_judged,
)
from malachi_model.checker.prove.durability.proof import STEPS, prove_step, rules_with
from malachi_model.checker.prove.solving import Hearer, smt_script
from malachi_model.checker.prove.target.obligations import obligations
from malachi_model.checker.prove.target.proof import prove_obligation
from malachi_model.checker.prove.target.scene import Bounds
from tests.prove.test_prove_refuted import second
from tests.support.target_edits import EDITS, seeded

MOST_ADDED = 0.1
"""The share by which the judging of messages may slow the random runs."""


def verdict_of(name: str, replicas: int = 3, hear: Hearer | None = None) -> str:
    """Return `proved`, `refuted` or `unknown`."""
    result = prove_obligation(name, Bounds(replicas), 3_600, hear)
    if any(law["refuted"] for law in result["laws"]):
        return "refuted"
    return "proved" if result["unknown"] is None else "unknown"


def cost() -> bool:
    """Compare the CPU time with that of the proof of the repaired protocol."""
    started = time.process_time()
    verdicts = Counter(map(verdict_of, obligations()))
    between = time.process_time()
    for step in STEPS:
        prove_step(step, rules_with(REPAIRS), 3, 3_600)
    target, repaired = between - started, time.process_time() - between
    print(f"target: {target:.0f} s, {dict(verdicts)}; repaired: {repaired:.0f} s")
    return verdicts.keys() == {"proved"} and target <= 2 * repaired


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
    """Judge the messages of 96 random runs, and compare the time with that of the runs."""
    playing = judging = 0.0
    broken = []
    for seed in range(100):
        started = time.process_time()
        run = play_seed(seed)
        between = time.process_time()
        broken += with_messages_judged(run).player.breaches
        playing, judging = playing + between - started, judging + time.process_time() - between
    added = judging / playing
    print(f"judging its messages adds {added:.1%} to the time; broken: {broken}")
    return not broken and added <= MOST_ADDED


PARTS: dict[str, Callable[[], bool]] = {
    each.__name__: each for each in (cost, edits, cvc5, replicas, runs)
}

if __name__ == "__main__":
    sys.exit(not all([PARTS[name]() for name in sys.argv[1:] or PARTS]))  # noqa: C419 - all of them run
