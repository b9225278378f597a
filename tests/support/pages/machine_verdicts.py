"""Decides each invariant of the machine in each protocol, by searching the listed budgets.

A search stops at its first violation, and then says nothing about the other invariants. So it is
repeated without the violated ones, until it exhausts its budget or no invariant is left.
"""

import tomllib
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from malachi_model.checker.machine.settings.liveness import built_in_pairs, names_due_in
from malachi_model.checker.model.malachi.defects.seeding import build_skipping
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.scope_files.scopes_file import listed_entries
from malachi_model.checker.search.explore import search
from malachi_model.reference.machine.invariants import ALWAYS, AT_REST
from tests.support.machine.owed_roll import model_after_expiry

LISTED = tomllib.loads(Path(__file__).with_name("machine_budgets.toml").read_text("utf-8"))
LIVENESS = {name: outcome for name, (_, outcome) in built_in_pairs().items()}
INVARIANTS = {invariant.__name__: invariant for invariant in (*ALWAYS, *AT_REST)} | LIVENESS
SCRIPTED = "pytest tests/machine/test_machine_liveness.py -k test_a_roll_stays_owed"
SCOPE_NAMES = {
    "documented": "machine:{}",
    "today": "machine:{},callers=today",
    "repaired": "machine-repaired:{}",
}


@dataclass(frozen=True)
class Search:
    """One search that has ended with a counterexample or an exhausted budget."""

    scope: str
    without: tuple[str, ...]
    violated: tuple[str, ...]
    states: int
    is_scripted: bool = False

    @property
    def command(self):
        """The command that repeats it."""
        if self.is_scripted:
            return SCRIPTED
        return " --without ".join((f"malachi-model check {self.scope}", *self.without))


@dataclass(frozen=True)
class Verdict:
    """The results for one invariant in one protocol."""

    violation: Search | None = None
    held: Search | None = None
    """An exhausted budget, if none violates the invariant."""
    seeded: Search | None = None
    """The counterexample in that budget with a seeded defect."""


def budgets():
    """Return the listed budgets, as they are written in a scope's name."""
    built_in = [
        ",".join(f"{word}={number}" for word, number in entry["budget"].items())
        for entry in listed_entries().values()
        if "budget" in entry
    ]
    return list(dict.fromkeys((*built_in, LISTED["shown"], *LISTED["budgets"])))


@cache
def searched(scope, without):
    """Search a scope without some invariants."""
    report = search(build_skipping(scope_named(scope).build, without))
    violated = tuple(it.name for it in report.laws if it.verdict == "broken")
    is_exhausted = report.verdict == "holds" and all(goal.reached for goal in report.goals)
    assert violated or is_exhausted, f"{scope} is undecided"
    return Search(scope, without, violated, report.states)


def deciding_search(scope, invariant):
    """Return the search that violates an invariant, or that exhausts the budget with it."""
    found = searched(scope, ())
    # Several can fail at the same depth, and `check` prints the run of only one.
    while others := [name for name in found.violated if name != invariant]:
        found = searched(scope, (*found.without, *others))
    return found


def is_judged_in(scope, invariant):
    """Whether a scope checks a property. Today, one with a stop needs two frontends."""
    if "=any" not in scope:
        return invariant not in LIVENESS
    found = scope_named(scope)
    return found is not None and (
        invariant not in LIVENESS or invariant in names_due_in(found.machine.budget)
    )


def with_enough_nodes(scope):
    """Give a budget of today with two stops the third node that may then have to lead."""
    return f"{scope},frontends=3" if "stop=2" in scope and scope_named(scope) is None else scope


def verdict_on(invariant, protocol, listed):
    """Return what the listed budgets say about an invariant."""
    for scope in map(with_enough_nodes, map(SCOPE_NAMES[protocol].format, listed)):
        if is_judged_in(scope, invariant) and (found := deciding_search(scope, invariant)).violated:
            return Verdict(found)
    if invariant == "owed_roll_ends":
        report = search(model_after_expiry(SCOPE_NAMES[protocol]))
        if report.trace is not None:
            return Verdict(Search(report.model, (), (invariant,), report.states, is_scripted=True))
    shown = SCOPE_NAMES[protocol].format(LISTED["fair" if invariant in LIVENESS else "shown"])
    defect = LISTED["defects"].get(invariant)
    seeded = defect and deciding_search(f"{shown},defects={defect}", invariant)
    assert seeded and seeded.violated, f"machine_budgets.toml needs a defect against {invariant}"  # noqa: PT018 - one advice
    return Verdict(None, deciding_search(shown, invariant), seeded)
