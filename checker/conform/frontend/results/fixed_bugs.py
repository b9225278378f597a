"""Says which declared fixes a run was able to see, and which others the frontend seems to have.

A pass shows a fix only if a frontend without it would have failed. For a repair, that is what its
probe is for. For any other fix, the run's scenarios are played on the reference without that fix.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import closing
from dataclasses import replace

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.calls.serving_calls import SERVING_CALLS
from malachi_model.checker.conform.frontend.checking.mismatches import DIFFERENCES, FAILURES
from malachi_model.checker.conform.frontend.checking.variants import (
    DEMANDED_TODAY,
    FETCH,
    LocalFix,
    local_fixes_of,
)
from malachi_model.checker.conform.frontend.playing.bench import (
    OPTIONAL_QUERIES,
    OPTIONAL_READS,
    Bench,
)
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario, shipped_scenario
from malachi_model.checker.conform.frontend.scenarios.targeted import (
    SHOWN_BY,
    probes,
    todays_scenarios,
)
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Level, Limits, Welcome
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.model.malachi.fixes.fix_options import options_of
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.support.verdicts import Untested
from malachi_model.reference.repair_table import REPAIRS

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


MOST_REPLAYED = 12
"""How many of the failed scenarios are played again with each fix."""


def undeclared_fixes(
    adapter: AdapterSpec, bench: Bench, results: Sequence[ScenarioResult], level: Level
) -> str:
    """Return the setting or the option with which failed scenarios would pass; "" if none would.

    It adds one fix at a time, as long as that lets more scenarios pass. A fix counts only if its
    own scenarios pass too. Otherwise a regression, such as a lost replay, could pass for one.

    Its scenarios still fail: a fix can do harm, and the search tests that only once it is declared.
    """
    differing = (result.scenario for result in results if result.outcome in DIFFERENCES)
    failed = sorted(differing, key=lambda scenario: len(scenario.steps))[:MOST_REPLAYED]
    advised, left, starts = adapter, failed, bench.restarts

    def passes(scenario: Scenario, tried: AdapterSpec) -> bool:
        # An adapter that has broken down in one of these plays may hang in all.
        return bench.restarts <= starts + 1 and bench.passes(
            scenario, max(level, "L1"), tried.declared
        )

    def gain_of(tried: AdapterSpec) -> int:
        old = {scenario.id for scenario in _own_scenarios(advised)}
        own = [scenario for scenario in _own_scenarios(tried) if scenario.id not in old]
        is_demanded = any(
            fix.is_demanded and fix.bug not in advised.fixed.changes for fix in tried.declared.fixes
        )
        if not (own or is_demanded) or not all(passes(scenario, tried) for scenario in own):
            return 0
        gain = sum(not passes(scenario, advised) for scenario in own)
        return gain + sum(passes(scenario, tried) for scenario in left)

    while failed:
        gains = [(gain_of(tried), tried) for tried in _with_one_more_fix(advised)]
        gain, best = max(gains, key=lambda pair: pair[0], default=(0, advised))
        if not gain:
            break
        advised, left = best, [scenario for scenario in left if not passes(scenario, best)]
    if len(left) == len(failed):
        return ""
    return advised.fixed.setting if adapter.today else f"--repairs {','.join(advised.repairs)}"


def _with_one_more_fix(adapter: AdapterSpec) -> Iterator[AdapterSpec]:
    """Yield the adapter with each further declaration. Those that claim the least come first."""
    if adapter.today is None:
        for name in REPAIRS:
            yield replace(adapter, repairs=with_dependencies((*adapter.repairs, name)))
        return
    named = {fix.bug.name for fix in adapter.fixed.entries}
    bugs = (bug for bug in BUGS.values() if bug.is_in(adapter.today.release))
    options = (it for bug in bugs if bug.name not in named for it in options_of(bug) if it.changes)
    for option in sorted(options, key=lambda option: (len(option.changes), not option.is_advised)):
        yield replace(adapter, fixed=adapter.fixed.with_entries([option.entry]))


def _own_scenarios(adapter: AdapterSpec) -> list[Scenario]:
    """Return the scenarios that were written to show what an adapter declares."""
    changes = sorted(adapter.fixed.changes) if adapter.today else ()
    names = (name for change in changes for name in SHOWN_BY.get(change, ()))
    shown = adapter.shown_repairs
    return [
        *(probe for probe in probes() if probe.repair in shown),
        *(todays_scenarios().get(name) or shipped_scenario(name) for name in names),
    ]
