"""Says which of the fixes that a configuration declares a run was able to see.

A pass shows a fix only if a frontend without it would have failed. For a repair, that is what its
probe is for. For any other fix, the run's scenarios are played on the reference without that fix.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import closing
from dataclasses import replace

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.calls.serving_calls import SERVING_CALLS
from malachi_model.checker.conform.frontend.checking.mismatches import FAILURES
from malachi_model.checker.conform.frontend.checking.variants import (
    DEMANDED_TODAY,
    FETCH,
    LocalFix,
    local_fixes_of,
)
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.playing.lacking_queries import (
    OPTIONAL_QUERIES,
    OPTIONAL_READS,
)
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.targeted import SHOWN_BY, probes
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Level, Limits, Welcome
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.support.verdicts import Untested

OUTSIDE = "an adapter shows only the frontend's calls"
IMITATED = "the adapter imitates that code"
UNSHOWN = "no scenario of this run tells it from the old behaviour"


def unseen_rules(adapter: AdapterSpec, welcome: Welcome) -> Iterator[Untested]:
    """Yield an item for the rules of the declared protocol that no scenario can show."""
    for repair in sorted(welcome.capabilities.unseen.intersection(adapter.repairs)):
        yield Untested(f"the repair {repair}", IMITATED)
    if not adapter.today:
        return
    needed = (op for op in SERVING_CALLS if op not in OPTIONAL_QUERIES)
    if lacking := ", ".join(op for op in needed if op not in welcome.ops):
        yield Untested(f"the scenarios with {lacking}", "not in this adapter", is_optional=True)
    if FETCH in welcome.capabilities.unseen:
        yield Untested("TDY-14 on refused commands", IMITATED, is_optional=True)


def unseen_fixes(
    adapter: AdapterSpec, welcome: Welcome, results: Sequence[ScenarioResult], level: Level
) -> Iterator[Untested]:
    """Yield an item for each declared change whose absence these scenarios would not show."""
    if level == "L0":  # it compares no behaviour
        results = ()
    fixed = adapter.fixed
    played = [result.scenario for result in results if OPTIONAL_READS.issuperset(result.skipped)]
    failed = _failed_changes(results)
    names = {scenario.id for scenario in played}
    unseen = welcome.capabilities.unseen
    reasons = {}
    for repair in fixed.repairs:
        bug = next(fix.bug.name for fix in fixed.entries if repair in fix.changes)
        if repair not in failed:
            reasons[f"{repair} for {bug}"] = _why_repair_is_unseen(repair, adapter, unseen, names)
    for fix in local_fixes_of(fixed):
        if fix.bug in failed:
            reason = ""
        elif adapter.today and fix.bug in SHOWN_BY:
            reason = "" if names.issuperset(SHOWN_BY[fix.bug]) else UNSHOWN
        elif own_scenarios := BUGS[fix.bug].scenarios:
            reason = UNSHOWN if names.isdisjoint(own_scenarios) else ""
        elif not fix.is_demanded:
            reason = OUTSIDE if fix.rules or adapter.today else UNSHOWN
        elif fix.is_imitated(unseen):
            reason = IMITATED
        else:
            reason = "" if _fails_without(fix, adapter, played, level) else UNSHOWN
        reasons[f"the fix of {fix.bug}"] = reason
    return (Untested(name, why, is_optional=True) for name, why in reasons.items() if why)


def changes_outside(fixed: DeclaredFixes) -> list[str]:
    """Return the declared repairs and local fixes that no run of today's protocol can show."""
    repairs = [repair for repair in fixed.repairs if repair not in DEMANDED_TODAY]
    allowed = [fix.bug for fix in local_fixes_of(fixed) if not fix.is_demanded]
    return [bug for bug in allowed if bug not in SHOWN_BY and not BUGS[bug].scenarios] + repairs


def _failed_changes(results: Sequence[ScenarioResult]) -> set[str]:
    """Return the repairs and bugs on which the frontend failed.

    To pass, a change needs all of its scenarios. To fail, one is enough.
    """
    failed = [result for result in results if result.outcome in FAILURES]
    names = {result.scenario.id for result in failed}
    changes = {change for change, own in SHOWN_BY.items() if not names.isdisjoint(own)}
    changes.update(probe.repair for probe in probes() if probe.id in names)
    return changes


def _why_repair_is_unseen(
    repair: str, adapter: AdapterSpec, imitated: Collection[str], played: set[str]
) -> str:
    if repair not in adapter.shown_repairs:
        return OUTSIDE
    if repair in imitated:
        return IMITATED
    own_probes = (probe.id for probe in probes() if probe.repair == repair)
    if played.isdisjoint(own_probes):
        return UNSHOWN
    if adapter.today:
        return "" if played.issuperset(SHOWN_BY.get(repair, ())) else UNSHOWN
    return "only --protocol today sees if newer topics are kept" if repair == "no-replay" else ""


def _fails_without(
    fix: LocalFix, adapter: AdapterSpec, scenarios: Sequence[Scenario], level: Level
) -> bool:
    """Return whether the reference fails a scenario if it has all declared fixes but this one."""
    fixed, limits = adapter.fixed, Limits()
    others = tuple(other for other in local_fixes_of(fixed) if other.rules != fix.rules)
    reference = adapter.reference_with(fixed.repairs, others)
    bench = replace(adapter.new_bench(limits), connect=lambda: InProcess(reference, limits.effects))
    with closing(bench):
        return any(bench.play(scenario, scenario.steps, level).mismatch for scenario in scenarios)
