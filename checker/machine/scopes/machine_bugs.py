"""The fixes of the known bugs, as initial states of the machine."""

from collections.abc import Iterator
from dataclasses import replace
from functools import cache, partial

from malachi_model.checker.bugs.bug_files import remainders_in
from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.protocol_bugs import (
    fixes_of,
    open_bugs,
)
from malachi_model.checker.bugs.today import absent_bugs
from malachi_model.checker.machine.counterexamples.causes import Fix, HarmfulRun
from malachi_model.checker.machine.scopes.machine_scopes import rules_of, start_of
from malachi_model.checker.machine.settings.budgets import MachineSettings
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.checker.versions.own_rules import without_own_rules
from malachi_model.reference.local_fixes import LOCAL_FIXES
from malachi_model.reference.machine.state import State
from malachi_model.reference.today_table import CODE_BUGS
from malachi_model.reference.variants import CHANGES

SMALLEST = -2
"""The size of a fix that only takes a mistake out of the code."""


def known_bugs_in(settings: MachineSettings, model: Model, trace: Trace) -> dict[str, int]:
    """Return the known bug that causes a violation, if one does, with the step that triggers it.

    None does if the run needs a seeded defect or a user's change to do its harm. Two bugs that have
    one fix cannot be told apart, and are both returned.
    """
    plain = replace(settings, defects={}, experiment=None, adapt=None)
    with without_own_rules():
        run, start = HarmfulRun(model, trace), start_of(plain)
        if not run.is_harmful_from(start):
            return {}
        for best in run.curing(_fixes_in(plain)):
            twins = _twins_of(best.bug) if best.basis is None else []
            return dict.fromkeys((best.bug, *twins), run.trigger(start, best.start()))
    return {}


def bug_met_by_new_actions(
    settings: MachineSettings, model: Model, trace: Trace
) -> tuple[str, list[str]] | None:
    """Return a known bug, and built-in actions that do the same harm as a run's new ones by it."""
    plain = replace(settings, defects={}, experiment=None, adapt=None)
    with without_own_rules():
        start = start_of(plain)
        for stand_ins, run in HarmfulRun(model, trace).with_stand_ins(start):
            if run.is_harmful_from(start) and (cures := run.curing(_fixes_in(plain))):
                return cures[0].bug, stand_ins
    return None


class KnownCauses:
    """Does the same for the many violations of one budget, which mostly have a few causes."""

    def __init__(self, settings: MachineSettings, model: Model) -> None:
        plain = replace(settings, defects={}, experiment=None, adapt=None)
        self._model, self._start = model, start_of(plain)
        self._fixes = [fix._replace(start=cache(fix.start)) for fix in _fixes_in(plain)]
        self._met: list[Fix] = []

    def bugs_in(self, trace: Trace) -> list[str]:
        """Return the known bug behind a violation, if any. One that was met before is preferred."""
        run = HarmfulRun(self._model, trace)
        if not run.is_harmful_from(self._start):
            return []
        best = next((fix for fix in self._met if run.is_harmless_from(fix.start())), None)
        if best is None and (best := next(iter(run.curing(self._fixes)), None)):
            self._met.append(best)
        return [best.bug] if best else []


def _twins_of(bug: str) -> list[str]:
    """Return the other bugs that have the same local fix."""
    same = (
        it for it, changes in LOCAL_FIXES.items() if changes and changes == LOCAL_FIXES.get(bug)
    )
    return [it for it in same if it != bug]


def size_of_local_fix(bug: str) -> int:
    """Return less than any repair has: least for a mistake of the code, most for two bugs' fix."""
    return SMALLEST if bug in CODE_BUGS else 0 if _twins_of(bug) else -1


def _fixes_in(settings: MachineSettings) -> Iterator[Fix]:
    """Yield the local fix and the repairs of each bug that a scope has, the worst bug first."""
    rules, is_today = rules_of(settings), settings.release is not None
    unrepaired = {bug.name: bug.repairs for bug in open_bugs(rules.repairs)}
    for bug in BUGS.values():
        # The documented protocol has this bug too, although it is meant to behave that way.
        if bug.model_run and not rules.repairs.issuperset(bug.repairs):
            unrepaired[bug.name] = tuple(bug.repairs)
    for left in remainders_in(rules.release):
        if not rules.repairs.issuperset(left.repairs):
            unrepaired.setdefault(left.owner, left.repairs)
    for name in sorted(settings.feature_bugs):
        fixed = replace(settings, fixed_features=settings.fixed_features | {name})
        yield Fix(name, SMALLEST, partial(start_of, fixed))
    for name in dict.fromkeys((*BUGS, *unrepaired)):
        # Today's code has a part of some repairs, so its bugs may be open all the same.
        if (name in absent_bugs(rules.release)) if is_today else (name not in unrepaired):
            continue
        is_repaired = name not in unrepaired and settings.repairs >= fixes_of(name, rules.release)
        if name in (CHANGES if is_today else LOCAL_FIXES) and not is_repaired:
            yield Fix(name, size_of_local_fix(name), partial(_with_local_fix, settings, name))
        if name in unrepaired:
            repairs = fixes_of(name, rules.release)
            basis = partial(_with_repairs, settings, repairs.difference(unrepaired[name]))
            yield Fix(name, len(repairs), partial(_with_repairs, settings, repairs), basis)


def _with_repairs(settings: MachineSettings, changes: frozenset[str]) -> State:
    return start_of(replace(settings, repairs=settings.repairs | changes))


def _with_local_fix(settings: MachineSettings, bug: str) -> State:
    if settings.release:
        return _with_repairs(settings, frozenset({bug}))
    return start_of(settings, rules_of(settings).with_changes(LOCAL_FIXES[bug]))
