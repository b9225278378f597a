"""Repeat the blind trial of `conform run`: mistakes and allowed variations of the JavaScript port.

    python -m bench.detection.porting [PATTERN ...]

Each change meets the scenarios of the default run, until one does not pass. That takes up to 20 CPU
seconds. A language model that had not seen the scenarios wrote and labelled the changes.
"""

from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.conform.frontend.scenarios.selected_walks import (
    selected_walk,
    selected_walk_names,
)
from malachi_model.checker.conform.frontend.scenarios.walks import walks
from malachi_model.checker.conform.frontend.selection import name_matches
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import start_over_pipes
from testbed.javascript_port import BLIND_TRIAL, patched_port_command

LIMITS = Limits(start_ms=120_000, turn_ms=60_000)


def first_failure(command: list[str]) -> str:
    """Return the first scenario that an adapter does not pass, and how; or else `pass`."""
    # The porting walks are stored last, and end most trials soonest.
    stored = map(selected_walk, reversed(selected_walk_names()))
    with closing(Bench(lambda: start_over_pipes(command, LIMITS), LIMITS)) as bench:
        for scenario in (*shipped_scenarios(), *stored, *walks(PROFILES, 3, 0)):
            result = run_scenario(bench, scenario, "L3", shrink=False)
            if result.outcome != "pass":
                how = result.mismatch.signature if result.mismatch else result.outcome
                return f"{scenario.id}: {how}"
    return "pass"


def main() -> None:
    """Print a line for each change."""
    parser = new_parser(__doc__)
    parser.add_argument("patterns", nargs="*", help="only the changes with these names")
    patterns = parser.parse_args().patterns
    for patch in sorted(BLIND_TRIAL.glob("*.diff")):
        if name_matches(patch.stem, patterns):
            with TemporaryDirectory() as folder:
                command = patched_port_command(patch, Path(folder))
                print(patch.stem, first_failure(command), flush=True)


if __name__ == "__main__":
    main()
