"""How much processor time does a maintainer's `conform run` take, against the former workflow?

It runs `mix compile` and `conform run` on the Elixir stand-in. Then it runs the six commands that
f7eb8e75 asked for, with that installation's `malachi-model`. Each gets a new checkout and an empty
cache. It fails if the first takes more than 0.6 of the second.
"""

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from testbed.checkouts import COMMAND, cpu_seconds_of_children
from testbed.elixir import write_checkout

MOST_RATIO = 0.6
NOW = ("mix compile", "conform run")
FORMERLY = (
    *NOW,
    "findings --exunit test/holes",
    "mix test test/holes",
    "check --protocol today",
    "check machine --adapter",
)
NO_SPINNING = "+sbwt none +sbwtdcpu none +sbwtdio none"
"""An idle scheduler of Erlang would count as work."""


def seconds_of(program: Sequence[str], commands: Sequence[str]) -> float:
    """Run some commands, which have to pass, and print and return their seconds."""
    total = 0.0
    with TemporaryDirectory() as folder:
        write_checkout(Path(folder))
        env = os.environ | {"ERL_FLAGS": NO_SPINNING, "MALACHI_MODEL_CACHE": f"{folder}/cache"}
        for command in ("conform init --lang elixir", *commands):
            words = command.split() if command.startswith("mix") else [*program, *command.split()]
            before = cpu_seconds_of_children()
            subprocess.run(words, cwd=folder, env=env, check=True, capture_output=True)
            if command in commands:
                total += (seconds := cpu_seconds_of_children() - before)
                print(f"{seconds:6.1f} s  {command}", flush=True)
    return total


def main() -> None:
    """Measure, and print the ratio."""
    parser = new_parser(__doc__)
    parser.add_argument("former", type=Path, help="the command `malachi-model` of f7eb8e75")
    former = str(parser.parse_args().former.absolute())
    now, formerly = seconds_of(COMMAND, NOW), seconds_of([former], FORMERLY)
    print(f"now: {now:.1f} s, formerly: {formerly:.1f} s, ratio {now / formerly:.2f}")
    if now > MOST_RATIO * formerly:
        raise SystemExit(f"that is more than {MOST_RATIO}")


if __name__ == "__main__":
    main()
