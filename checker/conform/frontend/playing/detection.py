"""Finds out from the probes which repairs and fixes a frontend has.

Under a release of Malachi, one that is not declared is only advice. Under the documented protocol
a frontend need not declare them, but it cannot change them from call to call. For example, one fix
leaves splits and merges to the next refresh. A frontend that applies its splits does not have that
fix, so a merge that is missing from its view is a mistake.

Only fixed scenarios decide. So no result depends on which others run, or in which process.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from malachi_model.checker.bugs.plan import PLAN
from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.conform.frontend.checking.todays_calls import Today
from malachi_model.checker.conform.frontend.checking.trial_fixes import TrialFix, trial_fixes
from malachi_model.checker.conform.frontend.checking.variants import (
    LocalFix,
    LocalFixes,
    Repairs,
    bring_through,
    fix_wrappers,
)
from malachi_model.checker.conform.frontend.scenarios.probes import (
    LISTED,
    ProbeResults,
    RepairProbe,
    Seen,
    probes,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    Scenario,
    shipped_scenario,
    shipped_scenarios,
)
from malachi_model.checker.conform.frontend.scenarios.todays_scenarios import (
    SHOWN_BY,
    todays_scenarios,
)
from malachi_model.reference import today
from malachi_model.reference.repair_table import REPAIRS

Passes = Callable[[Scenario, Repairs], bool]
TODAYS_VIEWS = TrialFix(("TDY-14",), {}, partial(bring_through, (today.keep_view_if_refused,)))
"""The fix that today's Malachi has made itself."""


def with_protocol(
    found: ProbeResults, fix_probes: Sequence[Scenario], passes: Passes
) -> ProbeResults:
    """Return the results of the repairs' probes, with what every scenario can then require."""
    trials = _fixes_that_explain(fix_probes, found.repairs, passes)

    def is_certain(repair: str) -> bool:
        own = [probe.scenario for probe in probes() if probe.repair == repair]
        with_it = Repairs(found.repairs, trials=trials, certain=frozenset({repair}))
        without = Repairs(found.repairs - {repair}, trials=trials)
        return (
            found.has_repair(repair)
            and all(passes(probe, with_it) for probe in own)
            and not all(passes(probe, without) for probe in own)
        )

    return replace(
        found, trials=trials, certain=frozenset(filter(is_certain, sorted(found.repairs)))
    )


def _fixes_that_explain(
    scenarios: Sequence[Scenario], repairs: frozenset[str], passes: Passes
) -> tuple[TrialFix, ...]:
    """Add fixes for as long as one makes more of the scenarios pass, and none fail."""

    def passing(some: Sequence[Scenario], fixes: tuple[TrialFix, ...]) -> list[Scenario]:
        return [scenario for scenario in some if passes(scenario, Repairs(repairs, trials=fixes))]

    chosen: tuple[TrialFix, ...] = ()
    explained = passing(scenarios, chosen)
    while rest := [scenario for scenario in scenarios if scenario not in explained]:
        gains = {}
        for fix in (TODAYS_VIEWS, *trial_fixes()):
            gain = passing(rest, (*chosen, fix))
            if gain and passing(explained, (*chosen, fix)) == explained:
                gains[fix] = gain
        if not gains:
            break
        best = max(gains, key=lambda fix: len(gains[fix]))
        chosen += (best,)
        explained += gains[best]
    return chosen


def probe_declared(
    declared: frozenset[str], why_unplayable: Callable[[RepairProbe], Seen | None], passes: Passes
) -> ProbeResults:
    """Return which of its declared repairs a frontend of today's protocol has."""
    seen: dict[str, Seen] = {}
    for probe in probes():
        if probe.repair not in declared:
            continue
        if reason := why_unplayable(probe):
            seen[probe.scenario.id] = reason
        else:
            has_it = passes(_with_listing(probe), Repairs(declared, probe.scenario.demanded))
            seen[probe.scenario.id] = "repaired" if has_it else "neither"
    return ProbeResults(seen)


def undeclared_repairs(
    known: frozenset[str], why_unplayable: Callable[[RepairProbe], Seen | None], passes: Passes
) -> tuple[str, ...]:
    """Return the further repairs of our plan that a frontend of today's protocol has.

    A repair counts only with those that it needs, and only if all of its scenarios pass with it.
    Otherwise a regression, such as a journal that is no longer replayed, could pass for one.
    """
    found = known
    for name in filter(PLAN.__contains__, REPAIRS):
        own = [probe for probe in probes() if probe.repair == name]
        if name in found or any(map(why_unplayable, own)) or not found >= {*REPAIRS[name].needs}:
            continue
        scenarios = [
            *map(_with_listing, own),
            *(todays_scenarios()[one] for one in SHOWN_BY.get(name, ())),
        ]
        without, with_it = Repairs(demanded=found), Repairs(demanded=found | {name})
        is_needed = not all(passes(scenario, without) for scenario in scenarios)
        if is_needed and all(passes(scenario, with_it) for scenario in scenarios):
            found = with_it.demanded
    return tuple(sorted(found - known))


def _with_listing(probe: RepairProbe) -> Scenario:
    """End a probe with the metadata. Below L3, only that shows whether moves are counted."""
    return replace(probe.scenario, steps=(*probe.scenario.steps, LISTED))


def absent_bugs(protocol: Today, repairs: Repairs, passes: Passes) -> list[str]:
    """Return the open bugs of Malachi's code whose scenarios the frontend answers correctly."""

    def is_absent(bug: str) -> bool:
        fixed = replace(repairs, today=protocol.with_fixed(bug))
        own = (todays_scenarios().get(name) or shipped_scenario(name) for name in SHOWN_BY[bug])
        return all(passes(scenario, fixed) for scenario in own)

    visible = protocol.open_bugs(repairs.all_names).intersection(SHOWN_BY)
    return [bug for bug in sorted(visible) if is_absent(bug)]


def settle_fix(fix: LocalFix, passes: Callable[[Scenario, LocalFixes], bool]) -> LocalFixes:
    """Return an optional fix as a demanded one if the frontend has it, and nothing if not.

    Such a fix may have been made in the frontend's callers instead. The first built-in scenario
    that passes only with it, or only without it, decides. If there is none, it stays optional.
    """
    changed = {op for op in CALLS if fix_wrappers(op, [fix])}
    if "bring" in fix.rules:
        changed.update(op for op, call in CALLS.items() if "command" in call.effects)
    if fix.is_demanded or not changed:
        return (fix,)
    choices = ((replace(fix, is_demanded=True),), ())
    for scenario in shipped_scenarios():
        if scenario.ops & changed:
            passing = [choice for choice in choices if passes(scenario, choice)]
            if len(passing) == 1:
                return passing[0]
    return (fix,)
