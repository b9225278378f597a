"""Advises on those of our fixes that a failing frontend seems to have, but has not declared.

Its scenarios still fail: a fix can do harm, and the search tests that only once it is declared.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.conform.frontend.checking.mismatches import DIFFERENCES
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario, shipped_scenario
from malachi_model.checker.conform.frontend.scenarios.targeted import (
    SHOWN_BY,
    probes,
    todays_scenarios,
)
from malachi_model.checker.conform.transport.messages import Level
from malachi_model.checker.model.malachi.fixes.fix_options import options_of
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.reference.repair_table import REPAIRS

MOST_REPLAYED = 12
"""How many of the failed scenarios are played again with each fix."""


def undeclared_fixes(
    adapter: AdapterSpec, bench: Bench, results: Sequence[ScenarioResult], level: Level
) -> str:
    """Return the setting or the option with which failed scenarios would pass; "" if none would.

    It adds one fix at a time, as long as that lets more scenarios pass. A fix counts only if its
    own scenarios pass too. Otherwise a regression, such as a lost replay, could pass for one.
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
