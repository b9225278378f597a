"""The fixes of the known bugs, as initial states of the machine."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from malachi_model.checker.machine.budgets import MachineSettings
from malachi_model.checker.machine.causes import Fix, HarmfulRun
from malachi_model.checker.model.malachi.bugs.bugs import BUGS
from malachi_model.checker.model.malachi.bugs.protocol_bugs import (
    PROTOCOL_BUGS,
    fixes_of,
    open_bugs,
)
from malachi_model.checker.model.malachi.bugs.today import ABSENT_BUGS
from malachi_model.checker.model.scopes.machine_scopes import rules_of, start_of
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.checker.versions.own_rules import without_own_rules
from malachi_model.reference.local_fixes import LOCAL_FIXES
from malachi_model.reference.machine.state import State
from malachi_model.reference.today_table import CODE_BUGS
from malachi_model.reference.variants import CHANGES


def known_bugs_in(settings: MachineSettings, model: Model, trace: Trace) -> dict[str, int]:
    """Return the known bug that causes a violation, if one does, with the step that triggers it.

    None does if the run needs a seeded defect or a user's change to do its harm. Two bugs that have
    one fix cannot be told apart, and are both returned.
    """
    plain = replace(settings, defects={}, experiment=None)
    with without_own_rules():
        run, start = HarmfulRun(model, trace), start_of(plain)
        if not run.is_harmful_from(start):
            return {}
        for best in run.curing(_fixes_in(plain)):
            twins = [best.bug]
            if changes := LOCAL_FIXES.get(best.bug) if best.basis is None else None:
                twins += (bug for bug, other in LOCAL_FIXES.items() if other == changes)
            return dict.fromkeys(twins, run.trigger(start, best.start()))
    return {}


def _fixes_in(settings: MachineSettings) -> Iterator[Fix]:
    """Yield the local fix and the repairs of each bug that a scope has, the worst bug first."""
    rules, is_today = rules_of(settings), settings.callers == "today"
    unrepaired = {bug.name: bug for bug in open_bugs(rules.repairs)}
    of_protocol = {bug.name for bug in PROTOCOL_BUGS}
    for name in dict.fromkeys((*BUGS, *unrepaired)):
        is_open = name in unrepaired if name in of_protocol else is_today
        if not is_open or (is_today and name in ABSENT_BUGS):
            continue
        if name in (CHANGES if is_today else LOCAL_FIXES):
            # To take out a mistake of the code changes less than any other fix.
            yield Fix(
                name, -1 if name in CODE_BUGS else 0, partial(_with_local_fix, settings, name)
            )
        if name in unrepaired:
            repairs = fixes_of(name)
            basis = partial(_with_repairs, settings, repairs.difference(unrepaired[name].repairs))
            yield Fix(name, len(repairs), partial(_with_repairs, settings, repairs), basis)


def _with_repairs(settings: MachineSettings, changes: frozenset[str]) -> State:
    return start_of(replace(settings, repairs=settings.repairs | changes))


def _with_local_fix(settings: MachineSettings, bug: str) -> State:
    if settings.callers == "today":
        return _with_repairs(settings, frozenset({bug}))
    return start_of(settings, rules_of(settings).with_changes(LOCAL_FIXES[bug]))
