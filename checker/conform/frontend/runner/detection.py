"""Decides from the probes which one protocol a frontend follows.

A frontend need not declare its repairs and fixes, but it cannot change them from call to call. For
example, one fix leaves splits and merges to the next refresh. A frontend that applies its splits
does not have that fix, so a merge that is missing from its view is a mistake.

Only the probes decide. So no scenario's result depends on which others run, or in which process.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from malachi_model.checker.conform.frontend.checking.trial_fixes import TrialFix, trial_fixes
from malachi_model.checker.conform.frontend.checking.variants import Repairs, bring_through
from malachi_model.checker.conform.frontend.scenarios.probes import ProbeResults, probes
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.reference import today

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
