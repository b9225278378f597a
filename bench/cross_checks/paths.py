"""Run every function of the source on drawn integers, beside its paths on unknown ones.

    python -m bench.cross_checks.paths [INPUTS] [SCENE...]

With 10,000 inputs for each scene, as unless it is told otherwise, and on two processors, this
takes some minutes.
"""

import random
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from bench.arguments import new_parser
from malachi_model.checker.prove.engine.paths import ExcludedError
from malachi_model.checker.prove.engine.stand_ins import symbolic_lengths
from testbed.scenes.scene_cases import Difference, RandomDraw, explored, mismatch
from testbed.scenes.scenes import SCENES

INPUTS = 10_000
PROCESSES = 2
SEED = 1


@dataclass(frozen=True, slots=True)
class Compared:
    """One scene."""

    name: str
    paths: int
    inputs: int
    seconds: float
    """Of a processor."""
    met: Difference | None
    """The first difference; none where the two runs agree on all inputs."""

    def line(self) -> str:
        """Tell of it, for people."""
        verdict = "agrees" if self.met is None else f"departs: {self.met.why}"
        return (
            f"{self.name:<32} {self.paths:>5} paths {self.inputs:>7,} inputs"
            f" {self.seconds:>6.1f} s  {verdict}"
        )


def compared(inputs: int, name: str) -> Compared:
    """Compare one scene."""
    started = time.process_time()
    scene = next(each for each in SCENES if each.name == name)
    found = explored(scene)
    source = random.Random(SEED)  # noqa: S311 - the same tomorrow
    met, count = None, 0
    with symbolic_lengths():
        while met is None and count < inputs:
            # Some draws are none that the scene speaks of: they are no inputs.
            with suppress(ExcludedError):
                met = mismatch(scene, found, RandomDraw(source))
                count += 1
    paths = sum(len(each) for each in found.values())
    return Compared(name, paths, count, time.process_time() - started, met)


def main() -> int:
    """Compare the scenes that are named, or all."""
    every = [scene.name for scene in SCENES]
    parser = new_parser(__doc__)
    parser.add_argument("inputs", nargs="?", type=int, default=INPUTS, metavar="INPUTS")
    parser.add_argument("scenes", nargs="*", choices=every, metavar="SCENE")
    given = parser.parse_args()
    chosen = given.scenes or every
    started, seconds, departing = time.perf_counter(), 0.0, 0
    with ProcessPoolExecutor(PROCESSES) as pool:
        for each in pool.map(partial(compared, given.inputs), chosen):
            print(each.line(), flush=True)
            seconds += each.seconds
            departing += each.met is not None
    wall = time.perf_counter() - started
    print(
        f"{len(chosen)} scenes, {departing} depart, {seconds:.0f} s of a processor in {wall:.0f} s"
    )
    return 1 if departing else 0


if __name__ == "__main__":
    sys.exit(main())
