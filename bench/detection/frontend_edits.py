"""Does `conform run` pass the right fixes of the Elixir stand-in, and fail all other edits?

It makes each edit of `frontend_edits.toml` in a new checkout, and declares a fix as "BUG:own". It
prints the verdict, whether the report has a run with harm, and the processor seconds. It fails if a
verdict does not fit its label.
"""

import json
import subprocess
import tomllib
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from bench.arguments import new_parser
from testbed.checkouts import COMMAND, cpu_seconds_of_children
from testbed.elixir import write_checkout

EDITS = tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8"))
HARM = "A new process of your adapter has played this run."


def make_edit(edit: dict[str, Any], folder: Path) -> None:
    """Write a checkout with an edit and its configuration."""
    write_checkout(folder)
    for change in edit["changes"]:
        path = folder / "lib/malachi" / change["file"]
        before, _, after = path.read_text("utf-8").partition(change["old"])
        if not after:
            raise ValueError(f"{change['file']} no longer has {change['old']}")
        path.write_text(before + change["new"] + after, "utf-8")
    init = [*COMMAND, "conform", "init", "--lang", "elixir"]
    subprocess.run(init, cwd=folder, check=True, capture_output=True)
    if "fixed" in edit:
        with (folder / "malachi-conform.toml").open("a", encoding="utf-8") as config:
            config.write(f"fixed = {json.dumps([edit['fixed']])}\n")


def main() -> None:
    """Try the edits."""
    parser = new_parser(__doc__)
    parser.add_argument("names", nargs="*", choices=EDITS, help="the edits; by default all")
    parser.add_argument("-x", action="store_true", help="end at a mismatch, and so seek no harm")
    given, wrong = parser.parse_args(), []
    for name in given.names or EDITS:
        with TemporaryDirectory() as folder:
            make_edit(EDITS[name], Path(folder))
            subprocess.run(["mix", "compile"], cwd=folder, check=True, capture_output=True)
            before = cpu_seconds_of_children()
            command = [*COMMAND, "conform", "run", "--no-shrink", *["-x"] * given.x]
            command += ["--accept"] * ("fixed" in EDITS[name])  # only harm judges a fix
            done = subprocess.run(command, cwd=folder, check=False, capture_output=True, text=True)
        seconds, label = cpu_seconds_of_children() - before, EDITS[name]["label"]
        verdicts = [it for it in done.stdout.splitlines() if it.startswith(("PASS", "FAIL", "UND"))]
        harm = ", with harm" * (HARM in done.stdout)
        print(f"{name} ({label}): exit {done.returncode}{harm}, {seconds:.0f} s", flush=True)
        print(*(f"  {line[:300]}" for line in verdicts), flush=True)
        wrong += [name] * (done.returncode != (label != "right"))
    if wrong:
        raise SystemExit(f"wrong verdicts: {', '.join(wrong)}")


if __name__ == "__main__":
    main()
