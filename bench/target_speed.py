"""How long do the searches of the target take, beside the plain ones that they replace?

    python -m bench.target_speed [--ladder | --deep] [--states 30000000]

Without an option, it searches the default scopes, and the 13 that were the default in 0434f99f.
`--ladder` gives three uncut scopes to the covering search, and to the plain one up to `--states`.
`--deep` searches the three largest. All runs on one core. Seconds are processor seconds, and
include building the model; the machine code is loaded before.
"""

import argparse
import resource
import time
from dataclasses import replace

from malachi_model.checker.model.scopes.scope_types import Level
from malachi_model.checker.model.scopes.scopes import TARGET_SCOPES, scope_named
from malachi_model.checker.search.explore import Options, search

WARM_UP = "fencecore-2-2-1"
LADDER = ("target-uncut-roll", "target-uncut-writers", "target-uncut-failover")
DEEP = ("target-uncut-refresh", "target-uncut-two", "target-uncut-split")


def measure(name: str, plain_states: int | None = None) -> float:
    """Search a scope, print a line, and return the seconds. With a limit, it is not reduced."""
    scope, start = scope_named(name), time.process_time()
    assert scope is not None, f"{name} is listed"
    model = replace(scope.build(), reduced_search=None) if plain_states else scope.build()
    report = search(model, max_states=plain_states, options=Options("compiled", workers=1))
    seconds = time.process_time() - start
    if report.verdict != "holds" and report.stopped_by != "max_states":
        raise SystemExit(f"{name} is {report.verdict}: {scope.command}")
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 10
    size = f"{report.states:>11,} states {seconds:6.1f} s, {peak:,} MB so far"
    print(f"{name:<32} {report.verdict:<10} {size}, {report.engine}", flush=True)
    return seconds


def main() -> None:
    """Measure, and print the ratios."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ladder", action="store_true")
    parser.add_argument("--deep", action="store_true")
    parser.add_argument("--states", type=int, default=30_000_000)
    asked = parser.parse_args()
    measure(WARM_UP)
    if asked.deep:
        for name in DEEP:
            measure(name)
    elif asked.ladder:
        for name in LADDER:
            share = measure(name) / measure(name, asked.states)
            print(f"  the covering search takes {share:.1%} of that time")
    else:
        plain = [it for it in TARGET_SCOPES if not (it.is_uncut or it.name.endswith("-deep"))]
        before = sum(measure(each.name) for each in plain)
        now = sum(measure(each.name) for each in TARGET_SCOPES if each.level is Level.QUICK)
        print(
            f"the default scopes take {now:.1f} s, and the {len(plain)} plain ones {before:.1f} s"
        )
        print(f"that is {now / before:.2f} times as long")


if __name__ == "__main__":
    main()
