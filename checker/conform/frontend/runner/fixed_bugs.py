"""Says which of the fixes that a configuration declares a run was able to see.

A pass shows a fix only if a frontend without it would have failed. For a repair, that is what its
probe is for. For any other fix, the run's scenarios are played on the reference without that fix.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import closing
from dataclasses import replace

from malachi_model.checker.conform.frontend.checking.variants import (
    OF_FRONTENDS,
    LocalFix,
    local_fixes_of,
)
from malachi_model.checker.conform.frontend.runner.suite_run import Bench
from malachi_model.checker.conform.frontend.scenarios.probes import probes
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Level, Limits, Welcome
from malachi_model.checker.model.malachi.bugs.bugs import BUGS
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.support.verdicts import Untested

OUTSIDE = "an adapter shows only the frontend's calls"
IMITATED = "the adapter imitates that code"
UNSHOWN = "no scenario of this run tells it from the old behaviour"


def unseen_fixes(
    fixed: DeclaredFixes, welcome: Welcome, played: Sequence[Scenario], level: Level
) -> Iterator[Untested]:
    """Yield an item for each declared change whose absence these scenarios would not show."""
    if level == "L0":  # it compares no behaviour
        played = ()
    names = {scenario.id for scenario in played}
    unseen = welcome.capabilities.unseen
    reasons = {}
    for repair in fixed.repairs:
        bug = next(fix.bug.name for fix in fixed.entries if repair in fix.changes)
        reasons[f"{repair} for {bug}"] = _why_repair_is_unseen(repair, unseen, names)
    for fix in local_fixes_of(fixed):
        if own_scenarios := BUGS[fix.bug].scenarios:
            reason = UNSHOWN if names.isdisjoint(own_scenarios) else ""
        elif not fix.is_demanded:
            reason = OUTSIDE if fix.rules else UNSHOWN
        elif fix.is_imitated(unseen):
            reason = IMITATED
        else:
            reason = "" if _fails_without(fix, fixed, played, level) else UNSHOWN
        reasons[f"the fix of {fix.bug}"] = reason
    return (Untested(name, why, is_optional=True) for name, why in reasons.items() if why)


def _why_repair_is_unseen(repair: str, imitated: Collection[str], played: set[str]) -> str:
    if repair not in OF_FRONTENDS:
        return OUTSIDE
    if repair in imitated:
        return IMITATED
    own_probes = (probe.scenario.id for probe in probes() if probe.repair == repair)
    return UNSHOWN if played.isdisjoint(own_probes) else ""


def _fails_without(
    fix: LocalFix, fixed: DeclaredFixes, scenarios: Sequence[Scenario], level: Level
) -> bool:
    """Return whether the reference fails a scenario if it has all declared fixes but this one."""
    every, limits = local_fixes_of(fixed), Limits()
    others = tuple(other for other in every if other.rules != fix.rules)
    adapter = reference_adapter(repairs=fixed.repairs, fixes=others)
    demanded = OF_FRONTENDS.intersection(fixed.repairs)
    with closing(Bench(lambda: InProcess(adapter, limits.effects), limits, fixes=every)) as bench:
        bench.detect_repairs(level)
        return any(
            bench.play(replace(scenario, demanded=demanded), scenario.steps, level).mismatch
            for scenario in scenarios
        )
