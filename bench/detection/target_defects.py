"""How many random runs of the target protocol does it take to catch each seeded defect?

    python -m bench.detection.target_defects [--runs 1500] [--seed 0] [DEFECT ...]

Each seed is played once with the true roles, and again only with those defects that would have
taken another step in it.
"""

import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import fields
from typing import Any

from bench.arguments import new_parser
from malachi_model.checker.search.report import collector_paused
from malachi_model.checker.support.errors import ModelError
from malachi_model.extensions.target.model.defects.catalogue import TARGET_DEFECTS
from malachi_model.extensions.target.model.defects.seeding import TargetDefect
from malachi_model.extensions.target.model.playing.role_errors import StepFunction
from malachi_model.extensions.target.model.random.swarm_runs import play_sampled_seed
from malachi_model.extensions.target.model.simulator.nodes import Event, Node, Roles


def defects_that_differ(seed: int, defects: Sequence[TargetDefect]) -> list[TargetDefect]:
    """Return the defects whose role differs from the true one in some step of a seed's run."""
    roles, found = watching(defects)
    assert not play_sampled_seed(seed, roles).broken, f"the true roles fail with seed {seed}"
    return found


def watching(defects: Sequence[TargetDefect]) -> tuple[Roles, list[TargetDefect]]:
    """Return the true roles, and a list to which they add each defect that would act otherwise."""
    found: list[TargetDefect] = []

    def watched(role: str) -> StepFunction:
        true_step = getattr(Roles(), role)
        waiting = [each for each in defects if each.role == role]

        def step(node: Node, event: Event) -> Any:  # noqa: ANN401 - the step of any role
            stepped = true_step(node, event)
            for defect in tuple(waiting):
                if defect.wrong_step(node, event) not in (None, stepped):
                    waiting.remove(defect)
                    found.append(defect)
            return stepped

        return step

    steps: dict[str, Any] = {each.name: watched(each.name) for each in fields(Roles)}
    return Roles(**steps), found


def rows(defects: Sequence[TargetDefect], seeds: range) -> Iterator[str]:
    """Yield a line for each defect when it is caught, and at the end for each that is not."""
    left, differing = list(defects), Counter[str]()
    for runs, seed in enumerate(seeds, 1):
        with collector_paused():
            for defect in defects_that_differ(seed, left):
                differing[defect.name] += 1
                try:
                    outcome = ", ".join(sorted(play_sampled_seed(seed, defect.roles).broken))
                except ModelError as error:
                    outcome = f"an error: {error}"
                if outcome:
                    left.remove(defect)
                    yield f"{defect.name} {defect.title}: run {runs:,}, {outcome}"
        if not left:
            return
    for defect in left:
        differs = f"it acts differently in {differing[defect.name]:,}"
        yield f"{defect.name} {defect.title}: MISSED by {len(seeds):,} runs; {differs}"


def main() -> None:
    """Print the first run that catches each defect."""
    parser = new_parser(__doc__)
    every = [each.name for each in TARGET_DEFECTS]
    parser.add_argument("names", nargs="*", choices=every, metavar="DEFECT")
    parser.add_argument("--runs", type=int, default=1_500)
    parser.add_argument("--seed", type=int, default=0)
    asked = parser.parse_args()
    chosen = [each for each in TARGET_DEFECTS if not asked.names or each.name in asked.names]
    for row in rows(chosen, range(asked.seed, asked.seed + asked.runs)):
        sys.stdout.write(f"{row}\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
