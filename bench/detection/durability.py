"""How far the proof of durability can be trusted, and what it costs.

    python -m bench.detection.durability [defects] [blind] [repairs] [replicas] [reached] [cvc5]

Each part prints its figures. The exit code is 1 if one of them is not as expected.
"""

import sys
import tomllib
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib import import_module
from inspect import isfunction
from pathlib import Path
from typing import Any

from bench.arguments import new_parser
from malachi_model.checker.prove.engine.solving import smt_script
from malachi_model.checker.prove.repaired.needed_repairs import NEEDED
from malachi_model.checker.prove.repaired.proof import STEPS, prove_step, rules_with
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.versions.patching import code_patches, patched
from malachi_model.reference.repair_table import REPAIRS
from testbed.defects.blind_defects import text_with
from testbed.defects.large_defects import DEFECTS, seeded
from testbed.reached_states import judge_search
from testbed.second_solver import second

SCOPES = (
    "open-replicated-repaired",
    "open-lagging-repaired",
    "open-healing-repaired",
    "open-apart-repaired",
    "open-orders-repaired",
)
"""The open searches with several replicas."""


def verdict_of(step: str, rules: Rules, replicas: int = 3, segments: int = 1) -> str:
    """Return `proved`, `refuted` or `unknown`."""
    result: Any = prove_step(step, rules, segments, 3_600, replicas=replicas, stops_at_first=True)
    if any(invariant["refuted"] for invariant in result["laws"]):
        return "refuted"
    return "proved" if result["unknown"] is None else "unknown"


def defects() -> bool:
    """Seed each defect. One that is not refuted must also do no harm with a threshold of 0."""
    rules, found = rules_with(REPAIRS), Counter[str]()
    for defect in DEFECTS:
        if "step" in defect:
            with seeded(defect):
                verdict = verdict_of(defect["step"], rules)
        else:
            with seeded(defect):
                is_proved = all(verdict_of(step, rules) == "proved" for step in STEPS)
            with seeded(defect, large=0):
                is_kept = not judge_search(SCOPES[1], acts=2)[2]
            verdict = "harmless" if is_proved and is_kept else "not harmless"
        found[verdict] += 1
        print(f"{defect['function']}: {verdict}", flush=True)
    print(dict(found))
    return found.keys() <= {"refuted", "harmless"}


@contextmanager
def with_edit(defect: dict[str, str]) -> Iterator[None]:
    """Within the block, let the functions of a defect's module have their edited code."""
    module = vars(import_module(f"malachi_model.{defect['file'][:-3].replace('/', '.')}"))
    edited = dict(module)
    exec(text_with(defect, Path(__file__).parents[2]), edited)  # noqa: S102 - the reference's source
    codes = {each: edited[name].__code__ for name, each in module.items() if isfunction(each)}
    with patched(code_patches(codes)):
        yield


def blind() -> bool:
    """Make each edit of `durability_defects.toml`, and prove steps until one is refuted."""
    listed = Path(__file__).with_name("durability_defects.toml").read_text("utf-8")
    rules, found = rules_with(REPAIRS), list[bool]()
    for defect in tomllib.loads(listed)["defect"]:
        tries = [(defect["step"], 1), (defect["step"], 3), *((each, 3) for each in STEPS)]
        with with_edit(defect):
            refuted = (it for it, n in tries if verdict_of(it, rules, segments=n) == "refuted")
            step = next(refuted, None)
        found.append(step is not None)
        print(f"{defect['name']:<40} {step or 'NOT REFUTED'}", flush=True)
    print(f"{sum(found)} of {len(found)} refuted")
    return all(found)


def repairs() -> bool:
    """Leave out each needed repair, and then all the others at once."""
    is_right = True
    for name, need in NEEDED.items():
        rules = rules_with(REPAIRS.keys() - {name})
        failing = [step for step in need.steps if verdict_of(step, rules) == "refuted"]
        print(f"without {name}: {', '.join(failing)}", flush=True)
        is_right &= {*failing} == {*need.steps}
    failing = [step for step in STEPS if verdict_of(step, rules_with(NEEDED)) != "proved"]
    print(f"with only these {len(NEEDED)}: {', '.join(failing) or 'proved'}")
    return is_right and not failing


def replicas() -> bool:
    """Prove every step with two replicas, and with five."""
    is_right = True
    for count in (2, 5):
        failing = [it for it in STEPS if verdict_of(it, rules_with(REPAIRS), count) != "proved"]
        print(f"with {count} replicas: {', '.join(failing) or 'proved'}", flush=True)
        is_right &= not failing
    return is_right


def reached() -> bool:
    """Evaluate the invariant in every state of the open searches."""
    is_right = True
    for name in SCOPES:
        states, judged, broken = judge_search(name)
        print(
            f"{name}: {states:,} states, {len(judged)} parts, broken: {sorted(broken)}", flush=True
        )
        is_right &= not broken
    return is_right


def cvc5() -> bool:
    """Put every question of the proof with three segments to a second solver."""
    found = Counter[str]()

    def hear(text: str, answer: str) -> None:
        said = second(smt_script("it", text, answer))
        found[said if said == answer or said.startswith("unknown") else "differs"] += 1

    for step in STEPS:
        prove_step(step, rules_with(REPAIRS), 3, 3_600, hear)
    print(f"cvc5: {dict(found)}")
    return "differs" not in found


PARTS: dict[str, Callable[[], bool]] = {
    each.__name__: each for each in (defects, blind, repairs, replicas, reached, cvc5)
}


def main() -> int:
    """Run the parts that are named, or all, and go on after one that fails."""
    parser = new_parser(__doc__)
    parser.add_argument("parts", nargs="*", choices=PARTS, metavar="PART")
    results = [PARTS[name]() for name in parser.parse_args().parts or PARTS]
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
