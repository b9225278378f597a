"""Checks a fix on today's rules: which known bugs it ends, and which harm it adds.

Every fix gets the same four trials, each with and without it:

1. An exhaustive search of each *case*, a script that shows a known bug. This says what it closes.
2. A search of all short sequences of operations, in `paired_search`.
3. The runs that any fix has made worse before.
4. Random runs, in `paired_runs`.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import cache
from typing import NamedTuple

from malachi_model.checker.model.malachi.bugs.bugs import BUGS, FIRST
from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.cluster.search.model import ScriptSpace
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.steps.stepping import Stepper
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of, change_sets_of
from malachi_model.checker.model.malachi.fixes.fix_results import (
    UNSAFE,
    ChangeSet,
    FixResult,
    Harm,
    Harms,
)
from malachi_model.checker.model.malachi.fixes.local_fixes import todays_rules_with
from malachi_model.checker.model.malachi.fixes.paired_runs import (
    HarmPlayer,
    added_harms,
    harm_added_to,
    harms_of,
    random_run,
    shrink_run,
)
from malachi_model.checker.model.malachi.fixes.paired_search import Side, search_pairs
from malachi_model.checker.model.malachi.scopes.naming import name_of_run, settings_named
from malachi_model.checker.search.report import collector_paused


class Start(NamedTuple):
    """Where a paired search begins: after the first acts of a listed open search."""

    scope: str
    nodes: int
    faults: int = 0
    has_reader: bool = True


STARTS = (
    Start("open-rolled", nodes=1, faults=1),
    Start("open-rolled", nodes=2),
    Start("open-lagging", nodes=2),
    # A reader would lose records here without any fix, and that would hide every lesser harm.
    Start("open-expired", nodes=1, has_reader=False),
)
"""Faults, stale views, unequal copies and expiry each get a search, as one for all is too slow."""
RUNS_OF_LEADING_FIX = 100
RUNS_OF_OTHER_FIX = 50
CASES: Mapping[str, str] = {
    case: scope for bug in BUGS.values() for case, scope in cases_of(bug).items()
}
TODAY = todays_rules_with(())


def random_runs_for(changes: ChangeSet) -> int:
    """Return how many random runs some changes get: more if they fix a leading bug."""
    is_leading = changes in change_sets_of(BUGS[name] for name in FIRST)
    return RUNS_OF_LEADING_FIX if is_leading else RUNS_OF_OTHER_FIX


def check_fix(changes: ChangeSet, random_runs: int, harmful_runs: Iterable[str] = ()) -> FixResult:
    """Run all trials on today's rules with these changes."""
    rules = todays_rules_with(changes)
    with collector_paused():
        closes, in_cases = _search_cases(rules)
        added = in_cases | _search_short_runs(rules)
        harms = {harm: example for harm, example in added.items() if harm in UNSAFE}
        # Costs come from the searches alone, so that they do not depend on the number of runs.
        costs = tuple(harm for harm in Harm if harm in added.keys() - UNSAFE)
        harms = _replay(rules, harmful_runs) | harms
        played = 0
        while played < random_runs and Harm.LOSS not in harms:  # nothing worse can be found
            player = random_run(played, rules)
            played += 1
            for harm in harm_added_to(player, TODAY).difference(harms):
                harms[harm] = name_of_run(shrink_run(player, TODAY, harm), ())
    return FixResult(closes, _worst_first(harms), costs, played)


def with_further_runs(changes: ChangeSet, result: FixResult, runs: Iterable[str]) -> FixResult:
    """Return a result with the harm that the changes add to some more runs."""
    harms = {**_replay(todays_rules_with(changes), runs), **result.harms}
    return replace(result, harms=_worst_first(harms))


def _worst_first(examples: Mapping[Harm, str]) -> dict[Harm, str]:
    return {harm: examples[harm] for harm in Harm if harm in examples}


def _search_cases(rules: Rules) -> tuple[tuple[str, ...], dict[Harm, str]]:
    """Return the cases that the rules close, and a case's scope for each harm that they add."""
    closes, added = [], dict[Harm, str]()
    for case, scope in CASES.items():
        without, with_fix = harms_today(scope), harms_in(scope, rules)
        # A fix may turn a loss into an error. It then closes the case, at a cost.
        remaining = with_fix & UNSAFE if without & UNSAFE else with_fix & (without | UNSAFE)
        if without and not remaining:
            closes.append(case)
        for harm in added_harms(with_fix, without) | (with_fix - without - UNSAFE):
            added.setdefault(harm, scope)
    return tuple(closes), added


def _search_short_runs(rules: Rules) -> dict[Harm, str]:
    """Return a run for each harm that the rules add in the paired searches."""
    added: dict[Harm, str] = {}
    for start in STARTS:
        found = search_pairs(_todays_side(start), rules, start.faults, has_reader=start.has_reader)
        for harm, run in found.items():
            added.setdefault(harm, name_of_run(run, ()))
    return added


def _replay(rules: Rules, runs: Iterable[str]) -> dict[Harm, str]:
    """Return the shortest of these runs for each unsafe harm that the rules add to one."""
    added: dict[Harm, str] = {}
    for run in sorted(runs, key=len):
        for harm in added_harms(harms_in(run, rules), harms_today(run)) & UNSAFE:
            added.setdefault(harm, run)
    return added


@cache
def _todays_side(start: Start) -> Side:
    """Return the half of a paired search that has no fix, and that all fixes share."""
    listed = script_named(start.scope)
    cluster = Script(
        brokers=listed.replicas, replicas=listed.replicas, frontends=start.nodes, callers="today"
    )
    first = tuple(line for line in listed.first if line.startswith(cluster.setup.frontends))
    return Side(replace(cluster, first=first), TODAY)


@cache
def harms_today(scope: str) -> Harms:
    """Return the kinds of harm in a scope without any fix."""
    return harms_in(scope, TODAY)


def harms_in(scope: str, rules: Rules) -> Harms:
    """Return the kinds of harm in all runs of a scripted scope."""
    settings, script = settings_named(scope), script_named(scope)
    if script.steps:
        return HarmPlayer(script, rules).play_script().harms
    space = ScriptSpace(script, settings.faults if settings else 0, Stepper(script.setup, rules))
    stack, seen, harms = [space.first], {space.first}, set[Harm]()
    while stack:
        for _, after, verdict, _, _ in space.moves(stack.pop()):
            harms |= harms_of(verdict.broken)
            if after not in seen:
                seen.add(after)
                stack.append(after)
    return frozenset(harms)


def script_named(scope: str) -> Script:
    """Return the script of a listed scope or of a run's name."""
    settings = settings_named(scope)
    assert settings is not None, f"{scope} names a scope"
    assert settings.script is not None, f"{scope} has a script"
    return settings.script
