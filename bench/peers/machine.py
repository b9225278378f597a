"""Searches budgets of the machine with TLC and with malachi-model, and compares the results.

    python -m bench.peers.machine machine-repaired:produce=2,roll=1 machine:produce=2,roll=1

Where a budget holds, both must count the same states and transitions, and the same depth. Where it
is broken, their shortest counterexamples must be equally long. Any difference ends with 1.

With --race, TLC gets symmetry and all cores. It then counts the states that our search stores, and
its depth may be too high, so only the states are compared. The times are those of whole commands.
Ours has no cached verdicts, but its loops are compiled already.

TLC reads Machine.tla, which shares no code with the machine. It needs Java, and pip fetches TLC.
"""

import json
import re
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from bench.arguments import new_parser
from bench.peers import tlc
from bench.peers.measuring import FailedError, Run, run
from bench.peers.tlc import Counts
from malachi_model.checker.support.processes import cores
from malachi_model.checker.versions.definitions import form_of, hash_of_text, parse_stripped
from testbed.checkouts import COMMAND

HERE = Path(__file__).parent
ROOT = HERE.parent.parent
BUDGETS = (
    "machine-repaired:produce=2,roll=1",
    "machine-repaired:produce=1,split=1,merge=1,expire=1,consume=1",
    "machine-repaired:produce=1,roll=1,fail_over=1,trim=1",
    "machine:produce=2,roll=1",
    "machine:produce=1,fail_over=1,expire=1",
)
"""What is compared by default. Three hold, one loses a record, and one fails at rest."""
RULES_HASH = "6c5e90b97fd1"
"""That of the rules with which Machine.tla was last compared."""
RULES = (
    *("calling", "commanding", "controlplane", "coordinating", "frontend", "healing", "placing"),
    *("producing", "ranges", "reading", "refreshing", "repair_table", "repairs", "rolling"),
    *("store", "machine/actions", "machine/invariants", "machine/state", "machine/variants"),
)
"""The files of `reference/` that it states anew."""
IS_REPAIRED = {"machine": "FALSE", "machine-repaired": "TRUE"}
MODULE = "---- MODULE Run ----\nEXTENDS Machine\nGiven == [{budget}]\nAll == 1..{ranges}\n====\n"
CONFIG = """CONSTANTS Repaired = {repaired} None = None Frontends = {{f1, f2}}
CONSTANTS Budget <- Given Ranges <- All
INIT Init
NEXT Next
INVARIANTS Always AtRest
"""


class Broken(NamedTuple):
    """The result of a search that has found a violation."""

    steps: int
    """Those of a shortest counterexample. Coming to rest counts as one."""


class Search(NamedTuple):
    """What one checker has found, and what that cost."""

    checker: str
    result: Counts | Broken
    cost: Run


def outdated_note() -> str:
    """Return what to do if the rules have changed since Machine.tla was compared; or else ""."""
    texts = ((ROOT / f"reference/{name}.py").read_text("utf-8") for name in RULES)
    found = hash_of_text("".join(form_of(parse_stripped(it, is_typed=False)) for it in texts))
    if found == RULES_HASH:
        return ""
    return (
        "The rules have changed since Machine.tla was written. Make it follow them, compare"
        f" budgets that reach the change, and set RULES_HASH in bench/peers/machine.py to {found}."
    )


def tlc_files(budget: str) -> dict[str, str]:
    """Return the module and the configuration of a budget. Raises ValueError if TLC lacks it."""
    protocol, _, words = budget.partition(":")
    actions = re.findall(r'Spend\("(\w+)"', (HERE / "Machine.tla").read_text("utf-8"))
    word = rf"({'|'.join(actions)})=\d"
    if protocol not in IS_REPAIRED or not re.fullmatch(rf"{word}(,{word})*", words):
        raise ValueError(
            f"Machine.tla lacks {budget}: after {' or '.join(IS_REPAIRED)} and a colon, give"
            f" numbers to some of {', '.join(sorted(actions))}"
        )
    times = {name: int(count) for name, count in re.findall(word.replace(r"\d", r"(\d)"), words)}
    ranges = 1 + 2 * times.get("split", 0) + times.get("merge", 0)
    return {
        "Run.tla": MODULE.format(budget=words.replace("=", " |-> "), ranges=ranges),
        "Run.cfg": CONFIG.format(repaired=IS_REPAIRED[protocol]),
    }


def by_tlc(budget: str, folder: Path, *, is_race: bool) -> Search:
    """Search a budget with TLC. Only with one worker are its counterexamples the shortest."""
    files = tlc_files(budget)
    files["Run.cfg"] += "SYMMETRY Symmetry\n" if is_race else ""
    for name, text in files.items():
        (folder / name).write_text(text, "utf-8")
    for name in ("Machine.tla", "Rules.tla"):
        shutil.copy(HERE / name, folder)
    command = tlc.command(folder, "Run", cores() if is_race else 1)
    cost = run(command, folder, codes=(0, tlc.VIOLATED))
    version = re.findall(r"TLC2 Version (\S+)", cost.output)[0]
    if not (violated := re.search(r"Invariant (\w+) is violated", cost.output)):
        return Search(f"TLC {version}", tlc.counts(cost.output), cost)
    steps = len(re.findall(r"(?m)^State \d+:", cost.output)) - 1
    return Search(f"TLC {version}", Broken(steps + (violated[1] == "AtRest")), cost)


def by_us(budget: str, folder: Path, *, is_race: bool) -> Search:
    """Search a budget with malachi-model."""
    command = (*COMMAND, "check", budget, "--no-cache", "--format", "json")
    cost = run(command, folder, codes=(0, 1))
    (scope,) = json.loads(cost.output)["scopes"]
    if scope["verdict"] == "broken":
        return Search("malachi-model", Broken(len(scope["trace"]["steps"])), cost)
    stored = re.search(r"with symmetry: ([\d,]+) stored", " ".join(scope["notes"]))
    if stored is None:
        raise FailedError(f"{budget} is too large: our search no longer counts exactly")
    states = int(stored[1].replace(",", "")) if is_race else scope["states"]
    return Search("malachi-model", Counts(states, scope["transitions"], scope["depth"]), cost)


def compare(budget: str, folder: Path, *, is_race: bool = False) -> bool:
    """Print what both checkers find in a budget, and return whether they agree."""
    theirs = by_tlc(budget, folder, is_race=is_race)
    ours = by_us(budget, folder, is_race=is_race)
    found = [_summary(it.result, is_race=is_race) for it in (theirs, ours)]
    print(f"{budget}: {'equal' if found[0] == found[1] else 'DIFFERENT'}")
    for (checker, _, cost), text in zip((theirs, ours), found, strict=True):
        print(f"  {checker}: {text}; {cost.cpu_seconds:.1f} CPU s, {cost.seconds:.1f} s in all")
    if is_race:
        print(f"  TLC takes {theirs.cost.cpu_seconds / ours.cost.cpu_seconds:.0f} times the CPU")
    return found[0] == found[1]


def _summary(result: Counts | Broken, *, is_race: bool) -> str:
    if isinstance(result, Broken):
        return "broken" if is_race else f"broken after {result.steps} steps"
    if is_race:
        return f"{result.states:,} stored states"
    return f"{result.states:,} states, {result.transitions:,} transitions, depth {result.depth}"


def main() -> None:
    """Compare each budget of the command line."""
    parser = new_parser(__doc__)
    parser.add_argument("budgets", nargs="*", default=BUDGETS, metavar="BUDGET")
    parser.add_argument("--race", action="store_true", help="compare the times")
    given = parser.parse_args()
    try:
        for budget in given.budgets:
            tlc_files(budget)
    except ValueError as error:
        parser.error(str(error))
    if note := outdated_note():
        print(note)
    with TemporaryDirectory() as name:
        folder = Path(name)
        try:
            by_us(BUDGETS[0], folder, is_race=False)  # it compiles the loops
            agreed = [compare(it, folder, is_race=given.race) for it in given.budgets]
        except FailedError as error:
            parser.exit(2, f"{error}\n")
    sys.exit(not all(agreed))


if __name__ == "__main__":
    main()
