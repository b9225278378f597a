"""Compares the rules after a fix with those before it: which bugs end, and which runs get worse.

A *case* is a script that shows a known bug. `paired_search` lists the runs that are tried beside
random ones, and `paired_runs` says what counts as harm.
"""

from collections.abc import Collection, Iterable, Mapping
from functools import cache
from typing import NamedTuple

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.plan import PLAN_RELEASE
from malachi_model.checker.model.malachi.cluster.search.model import ScriptSpace
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.steps.stepping import Stepper
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of
from malachi_model.checker.model.malachi.fixes.fix_results import (
    UNSAFE,
    Harm,
    Harms,
)
from malachi_model.checker.model.malachi.fixes.paired_runs import (
    Damage,
    HarmPlayer,
    harms_of,
    random_run,
)
from malachi_model.checker.model.malachi.fixes.paired_search import prefixes_of
from malachi_model.checker.model.malachi.random.shrinking import script_of
from malachi_model.checker.model.malachi.scopes.naming import settings_named
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.rules.todays_rules import todays_rules_with
from malachi_model.reference.releases import NAMED, Release

CASES: Mapping[str, str] = {
    case: scope for bug in BUGS.values() for case, scope in cases_of(bug).items()
}


@cache
def unfixed(release: Release) -> Rules:
    """Return the rules of a release without any of our fixes."""
    return todays_rules_with((), release=release)


class WorseRun(NamedTuple):
    """A finished run with a fix, and the harm that it does not do without the fix."""

    player: HarmPlayer
    added: frozenset[Damage]

    @property
    def harm(self) -> Harm:
        """The worst kind of the added harm."""
        return min((damage.harm for damage in self.added), key=list(Harm).index)


class Comparison:
    """Plays runs on two versions of the rules, and keeps those that the second makes worse."""

    def __init__(self, before: Rules, after: Rules) -> None:
        self.before, self.after = before, after
        self.worse: list[WorseRun] = []
        self.costs: set[Harm] = set()
        """The lesser kinds of harm that were added to a script."""

    def added_to(self, player: HarmPlayer, kinds: Harms = UNSAFE) -> frozenset[Damage]:
        """Return the harm of these kinds that a finished run does not do on the earlier rules."""
        damage = frozenset(damage for damage in player.damage if damage.harm in kinds)
        if not damage:
            return damage
        return damage - HarmPlayer(script_of(player), self.before).play_script().damage

    def compare(self, player: HarmPlayer) -> None:
        """Keep a run that has finished on the later rules, if they make it worse."""
        if added := self.added_to(player):
            self.worse.append(WorseRun(player, added))

    def try_script(self, script: Script) -> None:
        """Compare one run."""
        player = HarmPlayer(script, self.after).play_script()
        added = {damage.harm for damage in self.added_to(player, frozenset(Harm))}
        if added & UNSAFE:
            self.compare(player)
        else:
            self.costs |= added

    def try_prefixes(self, scopes: Iterable[str]) -> int:
        """Compare each prefix of some cases or runs, and return how many there are."""
        runs = dict.fromkeys(
            prefix for scope in scopes for prefix in prefixes_of(script_named(scope), self.after)
        )
        for run in runs:
            self.try_script(run)
        return len(runs)

    def try_random_runs(self, count: int, first_seed: int = 0) -> None:
        """Compare the runs of some seeds."""
        for seed in range(first_seed, first_seed + count):
            self.compare(random_run(seed, self.after))


def closed_cases(rules: Rules, cases: Iterable[str] = CASES) -> tuple[str, ...]:
    """Return those of the cases whose harm has ended in every interleaving."""

    def is_closed(scope: str) -> bool:
        before = harms_without_fixes(scope, NAMED[rules.release])
        return bool(before) and has_ended(before, harms_in(scope, rules))

    return tuple(case for case in cases if is_closed(CASES[case]))


def has_ended(before: Harms, after: Harms) -> bool:
    """Return whether a case's harm is over. A fix may turn a loss into an error, at a cost."""
    return after.isdisjoint(UNSAFE if before & UNSAFE else UNSAFE | before)


@cache
def harms_without_fixes(scope: str, release: Release) -> Harms:
    """Return the kinds of harm that a scope does in a release."""
    return harms_in(scope, unfixed(release))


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
    assert settings is not None, f"{scope} names a script"
    return settings.script


def planned_rules(changes: Collection[str]) -> Rules:
    """Return the rules of the plan's release with some changes."""
    return todays_rules_with(changes, release=PLAN_RELEASE)
