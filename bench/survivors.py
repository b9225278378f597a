"""Sort the mutants that pass `conform run`: does `check` show them to do harm?

    python -m bench.survivors (documented | target) [PREFIX...] [--runs N] [--max-seconds S]

Each is made as an edit of a copy of the source. One that breaks an invariant is a gap in the test.
For the target, its counterexample is stored as a candidate for `bench.role_runs`. A mutant in which
nothing is found may still do harm.

The verdicts are kept in `sorted_survivors.json`, and a later call goes on with the others, in a
fixed random order. Mutants of the target that send other messages come first.
"""

import argparse
import json
import re
import shutil
import time
from collections import Counter
from collections.abc import Sequence
from hashlib import sha256
from math import inf
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.blind_defects import broken_in
from bench.checkouts import ROOT, Checkout
from bench.role_mutants import Outcome, target_mutants
from bench.role_runs import SURVIVORS, update
from bench.selected_walks import UNCOVERED
from bench.walk_mutants import frontend_mutants
from malachi_model.checker.conform.roles.default_runs import CASES
from malachi_model.checker.tools.mutants.mutants import Mutant

SORTED = Path(__file__).with_name("sorted_survivors.json")
HARM = "harm"


def surviving(protocol: str) -> list[Mutant]:
    """Return the listed survivors that today's source still has."""
    if protocol == "documented":
        names = set(json.loads(UNCOVERED.read_text("utf-8"))["mutants"])
        return sorted((each for each in frontend_mutants() if each.name in names), key=_lot)
    if not SURVIVORS.exists():
        said = "no survivors are listed: run `python -m bench.role_runs` first"
        raise SystemExit(said)
    listed = json.loads(SURVIVORS.read_text("utf-8"))
    outcomes = {name: Outcome[outcome.upper()] for name, outcome in listed.items()}
    found = (each for each in target_mutants() if each.name in outcomes)
    return sorted(found, key=lambda each: (-outcomes[each.name], _lot(each)))


def _lot(mutant: Mutant) -> bytes:
    return sha256(mutant.name.encode()).digest()


def verdict_on(mutant: Mutant, copy: Checkout, command: Sequence[str]) -> str:
    """Run a command on a copy with the mutant, and store a counterexample of the target."""
    out = copy.root / "counterexamples"
    shutil.rmtree(out, ignore_errors=True)
    file = str(mutant.page.path.resolve().relative_to(ROOT))
    with copy.edited(file, mutant.source):
        done = copy.run(*command, "--out", str(out), "--format", "json")
    broken = broken_in(json.loads(done.stdout or "{}"))
    if not broken:
        return f"{' '.join(command)} finds no harm, and ends with {done.returncode}"
    if "target" in command and (case := min(out.rglob("*.toml"), default=None)) is not None:
        CASES.mkdir(exist_ok=True)
        shutil.copy(case, CASES / f"mutant-{re.sub(r'[^A-Za-z0-9]+', '-', mutant.name)}.toml")
    return f"{HARM}: {broken}"


def main() -> None:
    """Sort the survivors that have no verdict yet, and count all verdicts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("protocol", choices=("documented", "target"))
    parser.add_argument("prefixes", nargs="*", metavar="PREFIX", help="of the names of mutants")
    parser.add_argument("--runs", type=int, help="play so many random runs in the place of `check`")
    parser.add_argument("--max-seconds", type=float, default=inf, help="then begin no other")
    given = parser.parse_args()
    command = ["simulate", "--walks", str(given.runs)] if given.runs else ["check", "-x"]
    if given.protocol == "target":
        command += ["--protocol", "target"]
    mutants = surviving(given.protocol)
    stored = (
        json.loads(SORTED.read_text("utf-8")).get(given.protocol, {}) if SORTED.exists() else {}
    )
    verdicts = {each.name: stored[each.name] for each in mutants if each.name in stored}
    deadline = time.monotonic() + given.max_seconds
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for mutant in mutants:
            is_sorted = verdicts.get(mutant.name, "").startswith(
                (HARM, "check", f"{' '.join(command)} ")
            )
            is_wanted = mutant.name.startswith(tuple(given.prefixes) or "")
            if is_wanted and not is_sorted and time.monotonic() < deadline:
                verdicts[mutant.name] = verdict_on(mutant, copy, command)
                update(SORTED, given.protocol, verdicts)
                print(f"{mutant.name}: {verdicts[mutant.name]}\n  {mutant.change}", flush=True)
    kinds = Counter(verdicts.get(each.name, "not sorted").partition(":")[0] for each in mutants)
    for kind, count in kinds.most_common():
        print(f"{count:5} {kind}")


if __name__ == "__main__":
    main()
