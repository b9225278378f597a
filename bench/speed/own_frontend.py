"""How much longer does a search take with a frontend in Elixir than with the reference?

It checks one budget of 1.4 million states twice: with the reference, and with `--adapter` and the
repaired stand-in of `tests/elixir`. Seconds are processor seconds of the whole command, with its
adapter, but without the compiler. It fails if the second takes more than 6 times as long.
"""

import json
import os
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from malachi_model.reference.repair_table import REPAIRS
from testbed.checkouts import COMMAND, cpu_seconds_of_children
from testbed.elixir import ELIXIRC, compiled_program_of, compiled_with_adapter, sources_of

BUDGET = "machine-race-repaired"
MOST_RATIO = 6


def seconds_of(*options: str) -> float:
    """Check the budget, which has to hold, and return the seconds."""
    before = cpu_seconds_of_children()
    command = [*COMMAND, "check", BUDGET, "--no-cache", "--jobs", "1", *options]
    subprocess.run(command, env=os.environ | {"REPAIRS": ",".join(REPAIRS)}, check=True)
    return cpu_seconds_of_children() - before


def main() -> None:
    """Measure, and print the ratio."""
    new_parser(__doc__).parse_args()
    if ELIXIRC is None:
        raise SystemExit("elixirc is not installed: apt-get install elixir")
    with TemporaryDirectory() as folder:
        modules = compiled_with_adapter(Path(folder), *sources_of("malachi", "today"))
        config = Path(folder, "adapter.toml")
        program = json.dumps(compiled_program_of(modules))
        config.write_text(f"program = {program}\nstart_ms = 120000\nturn_ms = 60000\n", "utf-8")
        ours, theirs = seconds_of(), seconds_of("--adapter", "--config", str(config))
    print(f"reference: {ours:.1f} s, Elixir: {theirs:.1f} s, {theirs / ours:.1f} times as long")
    if theirs > MOST_RATIO * ours:
        raise SystemExit(f"that is more than {MOST_RATIO} times")


if __name__ == "__main__":
    main()
