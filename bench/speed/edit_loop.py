"""How soon does `check -x` show the counterexample of a wrong edit, and does it name the edit?

    python -m bench.speed.edit_loop RELEASE [NAME...]

T is the CPU time of a cold `check` in the checkout RELEASE. A cold and an unchanged `check` of this
checkout come next, and fill its cache. Then each blind and each seeded defect is made as an edit of
the source, and `check -x` gets a third of T. Times are CPU seconds, with wall seconds beside them.
The order is shuffled, so that the totals after a Ctrl-C are those of a fair sample.

A seeded defect wraps a function. Its edit makes that function call the defect, and moves the
correct body to a new one. That outdates the whole cache, which an edit of one line seldom does.
"""

import ast
import inspect
import os
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory, TemporaryFile
from types import FunctionType
from typing import NamedTuple

import psutil

from bench.arguments import new_parser
from bench.speed.release import check
from malachi_model.checker.model.malachi.calls.rules import COMPOSITE, RAFT, REFERENCE
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.malachi.scopes.naming import rules_of
from malachi_model.reference import calling
from testbed.checkouts import COMMAND, Checkout, commit_all
from testbed.defects import blind_defects

SCREEN = 24
RULES = "checker/model/malachi/calls/rules.py"
LOOKUP = """

def _defect(rule):
    from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
    return DEFECTS_BY_NAME[{name!r}].changes[rule]
"""


@dataclass
class WrongEdit:
    """A defect as new texts of source files, with the names that a report has to give."""

    name: str
    texts: dict[str, str] = field(default_factory=dict)
    functions: list[str] = field(default_factory=list)


class Outcome(NamedTuple):
    """What `check -x` did with one edit."""

    cpu_seconds: float
    seconds: float
    scope: str
    """The scope of the counterexample; empty if none was shown in time."""
    is_named: bool
    is_marked: bool


def blind_edits(root: Path) -> Iterator[WrongEdit]:
    """Yield the blind defects, each with the top-level function that holds its line."""
    for defect in blind_defects.DEFECTS:
        edited, text = blind_defects.text_with(defect, root), (root / defect["file"]).read_text()
        line = text.count("\n", 0, text.index(defect["old"])) + 1
        holder = [each for each in ast.parse(text).body if each.lineno <= line][-1]
        name = (
            holder.name if isinstance(holder, ast.FunctionDef) else ast.unparse(holder).split()[0]
        )
        yield WrongEdit(defect["name"], {defect["file"]: edited}, [name])


def seeded_edit(defect: Defect, root: Path) -> WrongEdit:
    """Return the edit that puts a seeded defect into each function that it replaces."""
    edit = WrongEdit(defect.name)

    def text_of(path: str) -> str:
        return edit.texts.get(path) or (root / path).read_text() + LOOKUP.format(name=defect.name)

    for rule, change in defect.changes.items():
        for now in replaced_by(defect, rule):
            if isinstance(now, FunctionType):
                edit.texts[path_of(now)] = calling_defect(text_of(path_of(now)), now, rule, change)
                edit.functions.append(now.__name__)
                if is_called_by(change, now):  # it would call itself without end
                    use = rf'(?<!["`]){now.__name__}\b'
                    own = path_of(change)
                    edit.texts[own] = re.sub(use, r"_correct_\g<0>", text_of(own))
            else:
                value = f"lambda *it: _defect({rule!r})(None, *it)" if callable(change) else change
                default = rf"(?m)^(    {rule}: .* = )\w+$"
                edit.texts[RULES] = re.sub(default, rf"\g<1>{value}", text_of(RULES))
                edit.functions.append(f"Rules.{rule}")
    return edit


def replaced_by(defect: Defect, rule: str) -> list[object]:
    """Return a rule as both modes have it, or its variant if the defect's scope uses one."""
    if rule in COMPOSITE:
        return [getattr(calling, rule)]
    usual = [*dict.fromkeys(getattr(each, rule) for each in (REFERENCE, RAFT))]
    own = getattr(rules_of(defect.scope), rule)
    return usual if own in usual else [own]


def path_of(function: object) -> str:
    """Return the file that defines a function, relative to a checkout."""
    return function.__module__.partition(".")[2].replace(".", "/") + ".py"


def is_called_by(change: object, function: FunctionType) -> bool:
    """Return whether a defect names a function, directly or as an attribute of a module."""
    assert isinstance(change, FunctionType), "a function is replaced by a function"
    name, used = function.__name__, inspect.getclosurevars(change).globals.values()
    return name in change.__code__.co_names and any(
        getattr(each, name, each) is function for each in used
    )


def calling_defect(text: str, function: FunctionType, rule: str, change: object) -> str:
    """Return a module's text in which `function` calls the defect `change` with its own body."""
    name, lines = function.__name__, text.splitlines(keepends=True)
    node = next(each for each in ast.parse(text).body if getattr(each, "name", "") == name)
    assert isinstance(node, ast.FunctionDef), "it is a function"
    assert callable(change), "a function is replaced by a function"
    passed, kept = [each.arg for each in node.args.args], list[str]()
    taken = inspect.getfullargspec(change)
    while not taken.varargs and len(passed) >= len(taken.args):  # optional, and unknown to it
        kept.insert(0, passed.pop())
    correct = f"lambda *it: _correct_{name}({', '.join(['*it', *(f'{x}={x}' for x in kept)])})"
    call = f"    return _defect({rule!r})({correct}, {', '.join(passed)})\n"
    whole = "".join(lines[node.lineno - 1 : node.end_lineno])
    lines[node.body[1].lineno - 1 if node.body[1:] else node.end_lineno : node.end_lineno] = [call]
    return "".join([*lines, "\n\n", whole.replace(f"def {name}(", f"def _correct_{name}(", 1)])


def cpu_seconds_of(process: psutil.Process) -> float:
    """Return the CPU time so far of a process and all its children, ended or not."""
    total = 0.0
    with suppress(psutil.Error):
        for each in (process, *process.children(recursive=True)):
            total += sum(each.cpu_times()[:4])
    return total


def try_edit(copy: Checkout, edit: WrongEdit, most_cpu_seconds: float) -> Outcome:
    """Run `check -x` with an edit, and interrupt it once it has used so much CPU time."""
    with ExitStack() as stack, TemporaryFile("w+") as output:
        for path, text in edit.texts.items():
            stack.enter_context(copy.edited(path, text))
        begun, before, is_late = time.monotonic(), os.times(), False
        command, variables = [*COMMAND, "check", "-x"], os.environ | copy.variables
        with psutil.Popen(
            command, cwd=copy.root, env=variables, stdout=output, stderr=subprocess.STDOUT
        ) as process:
            while process.poll() is None:
                time.sleep(0.1)
                if not is_late and (is_late := cpu_seconds_of(process) > most_cpu_seconds):
                    process.terminate()
        spent = sum(os.times()[2:4]) - sum(before[2:4]), time.monotonic() - begun
        output.seek(0)
        said = output.read()
    screen = " ".join(said.splitlines()[-SCREEN:])
    shown = (
        None
        if is_late
        else re.search(r"(?m)^The (?:shortest )?run.* steps?(?:.* in )?([^:]*)", said)
    )
    if not (shown or is_late):
        verdict = said.rpartition("\n\n")[2].strip()
        print(f"{edit.name} ends with: {verdict}")
    is_named = any(
        re.search(rf" {re.escape(it)} +\(\S+\.py:\d+\)", screen) for it in edit.functions
    )
    is_marked = "^ THE EDIT MATTERS HERE" in said
    return Outcome(
        *spent, (shown[1] or "run") if shown else "", bool(shown) and is_named, is_marked
    )


def cold_and_unchanged(name: str, copy: Checkout) -> float:
    """Print the times of a first and a second `check`, and return the CPU time of the first."""
    runs = {"cold": check(copy), "unchanged": check(copy)}
    for kind, run in runs.items():
        said = f"{run.cpu_seconds:.2f} CPU s, {run.seconds:.2f} s, {run.peak_bytes / 1e6:.0f} MB"
        print(f"{name}, {kind}: {said}", flush=True)
    return runs["cold"].cpu_seconds


def print_summary(kind: str, outcomes: list[Outcome], whole: float) -> None:
    """Print the figures of some edits; one without a counterexample counts as endless."""
    if outcomes:
        cpu = median(each.cpu_seconds if each.scope else float("inf") for each in outcomes)
        wall = median(each.seconds if each.scope else float("inf") for each in outcomes)
        print(
            f"{len(outcomes)} {kind}: median {cpu:.1f} CPU s (T/{whole / cpu:.0f}), {wall:.1f} s;"
            f" {sum(bool(each.scope) for each in outcomes)} within T/3,"
            f" {sum(each.is_named for each in outcomes)} named,"
            f" {sum(each.is_marked for each in outcomes)} with a marked step"
        )


def main() -> None:
    """Measure T and this checkout's passes, print a row for each edit, and then the totals."""
    parser = new_parser(__doc__)
    parser.add_argument("release", type=Path)
    parser.add_argument("names", nargs="*", metavar="NAME")
    given = parser.parse_args()
    with TemporaryDirectory() as folder:
        whole = cold_and_unchanged("release", Checkout(Path(folder) / "old", given.release))
        copy = Checkout(Path(folder) / "new")
        commit_all(copy.root)
        cold_and_unchanged("this checkout", copy)
        edits = [("blind", each) for each in blind_edits(copy.root)]
        edits += [("seeded", seeded_edit(each, copy.root)) for each in DEFECTS]
        Random(0).shuffle(edits)  # noqa: S311 - an order, and no secret
        found: dict[str, list[Outcome]] = {"blind": [], "seeded": []}
        with suppress(KeyboardInterrupt):
            for kind, edit in (it for it in edits if it[1].name in given.names or not given.names):
                found[kind].append(it := try_edit(copy, edit, whole / 3))
                notes = " not named" * (not it.is_named) + " not marked" * (not it.is_marked)
                times = f"{it.cpu_seconds:5.1f} CPU s {it.seconds:5.1f} s"
                print(f"{edit.name:<40} {times}  {it.scope or 'NONE'}{notes}", flush=True)
    for kind, outcomes in found.items():
        print_summary(kind, outcomes, whole)
    print_summary("in all", [each for outcomes in found.values() for each in outcomes], whole)


if __name__ == "__main__":
    main()
