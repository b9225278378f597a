"""Judges runs of a release of Malachi with the fixes that a maintainer has declared.

Dropping the excuses of the fixed bugs is not enough, because another known bug is often triggered
in the same run. So a harmful run is also played on other rules. It counts against the fixes if:

1. it does harm that it does not do today;
2. no bug that is left explains its violation, by the experiment of `experiments`;
3. it meets a bug that a maintainer's file fixes, and does harm that our fix of that bug ends; or
4. such a file makes it violate the invariant of a repair, which shows harm before a client does.

Some of our own fixes have a *cost*: a request fails for a while, records expire late, or a read
fails that today misses a record in silence. A cost is only reported, unless a maintainer's file has
it in a run in which our fix does not.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.protocol_bugs import bugs_left_in
from malachi_model.checker.invariants import UNLISTED
from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.model.malachi.cluster.monitors import Monitors, monitored_names
from malachi_model.checker.model.malachi.cluster.search.model import ScriptSpace
from malachi_model.checker.model.malachi.cluster.search.open_search import OpenSpace
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.steps.stepping import Stepper
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.model.malachi.fixes.fix_check import (
    CASES,
    Comparison,
    closed_cases,
    script_named,
    unfixed,
)
from malachi_model.checker.model.malachi.fixes.fix_results import UNSAFE, Harm
from malachi_model.checker.model.malachi.fixes.paired_runs import Damage, HarmPlayer, harms_of
from malachi_model.checker.model.malachi.fixes.paired_search import prefixes_of
from malachi_model.checker.model.malachi.fixes.varied_cases import after_a_split, variations_of
from malachi_model.checker.model.malachi.guarantees.violations import Violation
from malachi_model.checker.model.malachi.random.experiments import Causes, causes_by_fixes
from malachi_model.checker.model.malachi.random.paths import script_of_tasks
from malachi_model.checker.model.malachi.random.player import AUDIT, Player
from malachi_model.checker.model.malachi.random.replaying import play_varied
from malachi_model.checker.model.malachi.random.shrinking import PathShrinker, script_of
from malachi_model.checker.model.malachi.scopes.building import tolerance_for
from malachi_model.checker.model.scopes.excused_runs import harmful_paths
from malachi_model.checker.rules.rules import Rules
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec.premises import clause_cited

ADDED = "which does not happen without the fixes"
UNEXPLAINED = "and none of the remaining bugs explains that"


class Objection(NamedTuple):
    """Why a run counts against the fixes."""

    harm: Harm | None
    reason: str
    """The rest of a sentence that begins with the harm, if a client sees any."""


class Counterexample(NamedTuple):
    """A run that counts against the fixes."""

    run: Script
    objection: Objection
    case: str = ""
    """The case of a fixed bug that it is a run of, if any."""


class FixTrial(Comparison):
    """Tries declared fixes on some runs, and keeps the first counterexample.

    The rules `before` have our smallest fix in the place of each file. So guided runs aim at the
    steps in which a maintainer's fix differs from ours.
    """

    def __init__(self, fixed: DeclaredFixes) -> None:
        self.fixed = fixed
        self.unfixed = unfixed(fixed.release)
        """The release without any of the fixes."""
        super().__init__(fixed.ours.rules(), fixed.rules())
        self.counterexample: Counterexample | None = None
        self.skipped_runs = 0
        """How many harmful paths of a search could not be written as a script."""

    def try_case(self, case: str, bug: str) -> None:
        """Search a case of a fixed bug. No other bug excuses its harm."""
        if closed_cases(self.after, [case]):
            return
        script = script_named(CASES[case])
        runs = self._harmful_runs(script, faults=0)
        harms = {run: HarmPlayer(run, self.after).play_script().harms for run in runs}
        worst_first = ((run, harm) for harm in Harm for run in harms if harm in harms[run])
        run, harm = next(worst_first, (script, Harm.WRONG_ANSWER))
        self.counterexample = Counterexample(run, Objection(harm, f"so {bug} is not fixed"), case)

    def try_case_after_a_split(self, case: str) -> None:
        """Play a case in a range that has a parent and a sibling, which a fix may overlook."""
        for run in prefixes_of(script_named(CASES[case]), self.after):
            self.try_script(after_a_split(run))

    def try_variations(self, case: str) -> None:
        """Play a case with further acts. Harm that our own fix does there too is not counted."""
        for run in dict.fromkeys(variations_of(script_named(CASES[case]), self.after)):
            player = HarmPlayer(run, self.after).play_script()
            if self.added_to(player):
                self.compare(player)
            if self.counterexample:
                return

    def try_scope(self, script: Script, faults: int) -> None:
        """Search a scope, and judge a run to each of its violations."""
        for run in self._harmful_runs(script, faults):
            self.try_script(run)
            if self.counterexample:
                return

    def _harmful_runs(self, script: Script, faults: int) -> Iterator[Script]:
        if script.steps:
            yield script
            return
        stepper = Stepper(replace(script.setup, bugs=None), self.after)
        space = (OpenSpace if script.acts else ScriptSpace)(script, faults, stepper)
        for tasks in harmful_paths(space):
            if run := script_of_tasks(script, self.after, tasks):
                yield run
            else:
                self.skipped_runs += 1

    def try_script(self, script: Script) -> None:
        """Play and judge one run."""
        if not self.counterexample:
            self.compare(HarmPlayer(script, self.after).play_script())

    def compare(self, player: HarmPlayer) -> None:
        """Judge a finished run."""
        if not self.counterexample and (objection := self._objection_to(player)):
            self.counterexample = Counterexample(script_of(player), objection)

    def _objection_to(self, player: HarmPlayer) -> Objection | None:
        if player.damage and (objection := self._objection_to_harm(player)):
            return objection
        if self.fixed.own:
            run = script_of(player)
            broken = _broken_repairs(run, self.after)
            if broken:
                broken -= _broken_repairs(run, self.unfixed) | _broken_repairs(run, self.before)
            if broken:
                return Objection(None, f"only with your fix, the run violates {min(broken)}")
        return None

    def _objection_to_harm(self, player: HarmPlayer) -> Objection | None:
        run = script_of(player)
        beyond_ours: frozenset[Damage] = frozenset()
        if self.fixed.own:
            beyond_ours = self.added_to(player, frozenset(Harm))

        added = Comparison(self.unfixed, self.after).added_to(player, frozenset(Harm))
        serious = (
            UNSAFE - {Harm.OUTAGE} if added and _reveals_a_loss(player, self.unfixed) else UNSAFE
        )
        if harms := [new.harm for new in added if new.harm in serious or new in beyond_ours]:
            return Objection(_worst(harms), ADDED)
        self.costs.update(damage.harm for damage in added)

        if player.harms & UNSAFE and (unexplained := _unexplained(run, self.fixed)):
            return Objection(_worst(unexplained), UNEXPLAINED)

        if beyond_ours:
            triggered = bugs_met_in(run, self.unfixed)
            for fix in self.fixed.own:
                if fix.bug.name in triggered:
                    harm = _worst(damage.harm for damage in beyond_ours)
                    return Objection(harm, "which our fix prevents and yours does not")
        return None

    def missing_fix(self, run: Script) -> str | None:
        """Return an open bug that a failing run meets, and with whose advised fix it passes."""
        met = bugs_met_in(run, self.after).difference(self.fixed.bugs)
        for bug in BUGS.values():
            if bug.name in met:
                trial = FixTrial(self.fixed.with_advised_fix(bug))
                trial.try_script(run)
                if not trial.counterexample:
                    return bug.name
        return None

    def shortened(self, found: Counterexample) -> Counterexample:
        """Return a short run with the same objection."""

        def still_fails(player: Player) -> bool:
            assert isinstance(player, HarmPlayer), "the shrinker gets no other"
            return self._objection_to(player) == found.objection

        new_player = partial(HarmPlayer, rules=self.after)
        shrinker = PathShrinker(new_player(found.run).play_script(), new_player, still_fails)
        run = script_of(shrinker.shrink())
        return found._replace(run=run) if still_fails(new_player(run).play_script()) else found


def bugs_met_in(run: Script, rules: Rules) -> frozenset[str]:
    """Return the known bugs that a run triggers, even after its first violation."""
    return frozenset(Player(run, rules, {*INVARIANTS, *OF_REPAIRS}).play_script().history.holes)


def _reveals_a_loss(player: HarmPlayer, before: Rules) -> bool:
    """Return whether each request that fails in a run misses a record today, or fails as well."""
    today = HarmPlayer(script_of(player), before).play_script()
    wrong_today = Counter(
        step.line for step in today.log if harms_of(step.broken) & {Harm.LOSS, Harm.ERRORS}
    )
    failing = Counter(step.line for step in player.log if Harm.ERRORS in harms_of(step.broken))
    return Harm.LOSS in today.harms and failing <= wrong_today


def _worst(harms: Iterable[Harm]) -> Harm:
    return min(harms, key=list(Harm).index)


def _broken_repairs(run: Script, rules: Rules) -> frozenset[str]:
    """Return the first invariants that a run violates, of the repairs that the rules have.

    An ordinary check leaves out those that open bugs can violate. A comparison need not.
    """
    rule_ids = {REPAIRS[name].rule_id for name in rules.repairs}
    names = monitored_names(frozenset(REPAIRS), is_today=True)
    player = Player(run, rules, without=INVARIANTS)
    player.monitors = Monitors(
        frozenset(name for name in names if clause_cited(OF_REPAIRS[name]) in rule_ids)
    )
    return player.play_script().broken


def _unexplained(run: Script, fixed: DeclaredFixes) -> frozenset[Harm]:
    """Return the harm that known bugs explain in a run today, but no open bug does any more."""
    causes = _causes_in(run, fixed)
    doubtful = [violation for violation, bug in causes.items() if bug in {None, UNLISTED}]
    if not doubtful:
        return frozenset()
    today = defaultdict[object, set[str | None]](set)
    for violation, bug in _causes_in(run, DeclaredFixes(release=fixed.release)).items():
        today[_unsafe_harms(violation), violation.record].add(bug)

    unexplained = frozenset[Harm]()
    for violation in doubtful:
        harms = _unsafe_harms(violation)
        blamed_today = today[harms, violation.record]
        has_lost_its_cure = causes[violation] is None and blamed_today and None not in blamed_today
        # All fixes together are no excuse here, since they may also replace a faulty fix.
        is_of_a_fixed_bug = not blamed_today.isdisjoint(fixed.bugs)
        if has_lost_its_cure or is_of_a_fixed_bug:
            unexplained |= harms
    return unexplained


def _causes_in(run: Script, fixed: DeclaredFixes) -> Causes:
    """Return the cause of each unsafe violation of a run, among the bugs that are still open."""
    rules = fixed.rules()
    open_bugs = set(bugs_left_in(rules)).difference(fixed.bugs)
    tolerance = tolerance_for(open_bugs, rules)._replace(has_all=True)
    player = Player(run, rules, OF_REPAIRS, tolerance).play_script()
    suspects = {it: bugs for it, bugs in player.excused.items() if _unsafe_harms(it)}
    return causes_by_fixes(
        suspects,
        tolerance,
        fixed.changes,
        lambda variation: play_varied(run, fixed.rules, variation).violations,
    )


def _unsafe_harms(violation: Violation) -> frozenset[Harm]:
    return harms_of([violation.invariant], is_audit=violation.request.startswith(AUDIT)) & UNSAFE
