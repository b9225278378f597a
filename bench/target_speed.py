"""How much faster is the search of the target protocol than the open search?

It searches the largest default scope of the target and `open-split-repaired`, each once, on one
core and with empty tables. Seconds are processor seconds, and include building the model. The
machine code is loaded before. With `--all`, it also searches the target's other default scopes.
"""

import argparse
import resource
import time

from malachi_model.checker.commands.core.check_run import job_of, recorded_states
from malachi_model.checker.model.scopes.scope_types import Level, Scope
from malachi_model.checker.model.scopes.scopes import TARGET_SCOPES, scope_named

OPEN = "open-split-repaired"
WARM_UP = "fencecore-2-2-1"


def named(name: str) -> Scope:
    """Return a listed scope."""
    scope = scope_named(name)
    assert scope is not None, f"{name} is listed"
    return scope


def measure(scope: Scope) -> tuple[int, float]:
    """Search a scope as `check` does, print a line, and return its states and seconds."""
    job, start = job_of(scope), time.process_time()
    report = job.search(job.build())
    seconds = time.process_time() - start
    if report.verdict != "holds":
        raise SystemExit(f"{scope.name} is {report.verdict}: {scope.command}")
    speed = report.states / seconds
    print(f"{scope.name:<22} {report.states:>10,} states {seconds:6.2f} s {speed:>10,.0f}/s")
    return report.states, seconds


def main() -> None:
    """Measure, and print the ratio."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--all", action="store_true", help="search every default scope")
    is_all = parser.parse_args().all
    default = [each for each in TARGET_SCOPES if each.level is Level.QUICK]
    default.sort(key=recorded_states, reverse=True)
    warm_up = job_of(named(WARM_UP))
    warm_up.search(warm_up.build())

    measured = [measure(each) for each in (default if is_all else default[:1])]
    states, seconds = map(sum, zip(*measured, strict=True))
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 10
    print(f"the target: {states:,} states in {seconds:.1f} s, with at most {peak:,} MB")
    open_states, open_seconds = measure(named(OPEN))
    ratio = measured[0][0] / measured[0][1] / (open_states / open_seconds)
    print(f"{default[0].name} makes {ratio:,.0f} times as many states a second as {OPEN}")


if __name__ == "__main__":
    main()
