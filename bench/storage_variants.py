"""Does the test of a store fail each store that loses data, and pass each correct one?

    python -m bench.storage_variants [--times N] [--whole] [VARIANT...]
    python -m bench.storage_variants --cost RELEASE

The stores are in extensions/target/tests/data/storage. Some of them have threads, so each is tested
several times. A verdict is right only if a failure also names the file operation at fault. Without
`--whole`, only the runs of durability are played. The stores in the folders `blind` and `recovery`
were written without a look at the test, and their names say whether they are right or wrong.

`--cost` compares the CPU time of the default test of `store.js` with that in a checkout of an
earlier release. The exit code is 1 if a verdict is wrong, or if the test takes over 1.5 times as
long.
"""

import os
import resource
import subprocess
import sys
from pathlib import Path

from bench.arguments import new_parser
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.roles.durability.fault_injection import NAMES
from testbed.checkouts import COMMAND, ROOT
from testbed.defects.stores import STORE_JS, VARIANTS, Variant

TEST = (*COMMAND, "conform", "run", "--role", "store", "--turn-ms", "60000", "--no-shrink")
MOST_COST = 1.5


def verdict_of(variant: Variant, *, is_whole: bool) -> tuple[bool, str]:
    """Test a store once. Return whether the verdict is right, and the line that says most."""
    only = [] if is_whole else [f"--only={name}" for name in NAMES]
    command = [*TEST, *only, "--", *variant.argv]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    wanted = "durability: " if variant.is_correct else ("This violates ", "At fault: ")
    said = [line for line in ended.stdout.splitlines() if line.startswith(wanted)]
    code = Exit.OK if variant.is_correct else Exit.BROKEN
    is_right = ended.returncode == code and bool(said) and "'s durability" not in ended.stdout
    return is_right, said[-1] if is_right else ended.stdout + ended.stderr


def cpu_seconds(checkout: Path) -> float:
    """Return the CPU time of the default test of a checkout's store, with all its processes."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    variables = os.environ | {"PYTHONPATH": str(checkout / "src")}
    subprocess.run([*TEST, "--", "node", STORE_JS], cwd=checkout, env=variables, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> int:
    """Print a row for each variant, or the two times."""
    parser = new_parser(__doc__)
    parser.add_argument("variants", nargs="*", choices=VARIANTS, metavar="VARIANT")
    parser.add_argument("--times", type=int, default=5)
    parser.add_argument("--whole", action="store_true")
    parser.add_argument("--cost", type=Path, metavar="RELEASE")
    asked = parser.parse_args()
    if asked.cost is not None:
        old, new = cpu_seconds(asked.cost.resolve()), cpu_seconds(ROOT)
        print(f"CPU seconds: {old:.1f} in the release, {new:.1f} now, ratio {new / old:.2f}")
        return int(new > MOST_COST * old)
    wrong = 0
    for name in asked.variants or VARIANTS:
        if not VARIANTS[name].is_installed:
            print(f"{name:<34} not tested: pip install {VARIANTS[name].package}")
            continue
        verdicts = [verdict_of(VARIANTS[name], is_whole=asked.whole) for _ in range(asked.times)]
        right = sum(is_right for is_right, _ in verdicts)
        wrong += asked.times - right
        print(f"{name:<34} {right} of {asked.times} right  {min(verdicts)[1]}", flush=True)
    return int(wrong > 0)


if __name__ == "__main__":
    sys.exit(main())
