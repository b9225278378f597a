"""Decides whether known bugs cause the harm of a simulated run, by the experiments of `check`.

Those play the run again, with our fixes or on the recorded rules. Other rules would draw other
lines from the same seeds, so a replay gives each action the line that it had in the first run.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import islice
from typing import NamedTuple

from malachi_model.checker.model.malachi.bugs.protocol_bugs import bugs_left_in
from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep
from malachi_model.checker.model.malachi.cluster.situation import Situation
from malachi_model.checker.model.malachi.cluster.state import Task
from malachi_model.checker.model.malachi.guarantees.violations import Violation
from malachi_model.checker.model.malachi.invariants import UNLISTED
from malachi_model.checker.model.malachi.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.model.malachi.random.arguments import is_offered
from malachi_model.checker.model.malachi.random.experiments import (
    Causes,
    added_by_edit,
    all_fixes,
    causes_by_fixes,
    further_read,
)
from malachi_model.checker.model.malachi.random.replaying import (
    NEW_IDS,
    Replayed,
    Variation,
    call_on_recorded_rules,
    with_new_ids,
)
from malachi_model.checker.model.malachi.scopes.building import tolerance_for
from malachi_model.checker.versions.recorded_rules import are_rules_edited
from malachi_model.extensions.observe.simulation.implementations import LocalMember, Member
from malachi_model.extensions.observe.simulation.run_types import Familiarity, SeedRun
from malachi_model.extensions.observe.simulation.schedule import Action, Schedule
from malachi_model.extensions.observe.simulation.seeded_run import play_actions
from malachi_model.extensions.observe.simulation.simulator import Simulation, harm_of, rules_of
from malachi_model.reference.frontend import Frontend


class Rerun(NamedTuple):
    """What it takes to play a simulated run again, with the reference as every frontend."""

    schedule: Schedule
    lines: Mapping[Action, str]
    blank: Frontend | None = None
    """A frontend with the run's hash functions; None for those of the reference."""

    def play(self, variation: Variation, *, reads_more: bool = False) -> _Replay:
        """Return the cluster at the end of a variation of the run."""
        cluster = _Replay(self, variation, reads_more=reads_more)
        play_actions(cluster)
        return cluster


class _Replay(Simulation):
    def __init__(self, rerun: Rerun, variation: Variation, *, reads_more: bool) -> None:
        member, shape = LocalMember(), rerun.schedule.shape
        member.blank = rerun.blank or member.blank
        super().__init__(rerun.schedule, [member], fixes=variation.fixes)
        self._lines, self._variation, self._reads_more = rerun.lines, variation, reads_more
        self._has_new_ids = NEW_IDS in variation.fixes.difference(shape.repairs)
        self.trail: list[object] = []
        """Each step, with the copies that there were before it. Equal trails are the same run."""

    def draw_line(self, action: Action, now: Situation) -> str:
        if not (line := self._lines.get(action, "")):
            return ""
        self._dice.random()  # as the first run did, so that the same faults follow
        if self._has_new_ids:
            line = with_new_ids(RunStep(0, line), self.control).line
        return "" if self._variation.keeps_to_offers and not is_offered(line, now) else line

    def begin(self, action: Action) -> None:
        super().begin(action)
        if self._reads_more and (line := further_read(self._lines.get(action, ""))):
            self.run_lines(line)

    def step(self, task: Task, action: Action | None = None) -> None:
        self.trail.append((task.name, frozenset(self.disks)))
        super().step(task, action)


def name_causes(run: SeedRun, members: Sequence[Member]) -> None:
    """Write into a finished run which known bugs cause the harms that it reports."""
    is_reference = not are_rules_edited() and not any(member.own for member in members)
    reported, named = {*_reported_in(run)}, []
    for violation, bug in causes_in(run, takes_short_cut=is_reference).items():
        bugs = [bug] if bug else []
        if bug and bug != UNLISTED and violation in reported:
            bugs += _other_causes(run, violation, bug)
        harm = harm_of(run, violation)
        named.append((harm, harm._replace(holes=tuple(bugs))))
    # One answer may miss two records for two reasons. The less familiar one counts.
    blamed = dict(sorted(named, key=lambda pair: -pair[1].familiarity))
    run.harm = [blamed.get(harm, harm) for harm in run.harm]
    run.isolated = [blamed.get(harm, harm) for harm in run.isolated]
    of_repairs = (harm for harm in run.harm if harm.invariant in OF_REPAIRS)
    least = min((*of_repairs, *blamed.values()), key=lambda harm: harm.familiarity, default=None)
    run.unfamiliar = [least] if least and least.familiarity < Familiarity.KNOWN else []


def causes_in(run: SeedRun, *, takes_short_cut: bool) -> Causes:
    """Return the cause of each violation of a run.

    Naming them all takes a replay for each set of fixes. If one replay with all fixes ends every
    violation, none is new, so the short cut names only those that the run reports.
    """
    if not run.violations:
        return {}
    rules, rerun = rules_of(run.schedule.shape), Rerun(run.schedule, run.lines, run.blank)
    tolerance = tolerance_for(bugs_left_in(rules), rules)
    suspects = {it: tolerance.suspects(it.invariant, bugs) for it, bugs in run.violations.items()}

    @cache
    def violations_in(variation: Variation) -> dict[Violation, frozenset[str]]:
        return rerun.play(variation).run.violations

    if takes_short_cut:
        with_all = Variation(fixes=all_fixes(tolerance, rules.repairs))
        left = {it._replace(stream=None) for it in violations_in(with_all)}
        if all(it._replace(stream=None) not in left for it in suspects):
            suspects = {violation: suspects[violation] for violation in _reported_in(run)}
    causes = causes_by_fixes(suspects, tolerance, rules.repairs, violations_in)
    of_edit = added_by_edit(causes, partial(_on_recorded_rules, rerun))
    return {**causes, **dict.fromkeys(of_edit)}


def _other_causes(run: SeedRun, violation: Violation, first: str) -> Iterator[str]:
    """Yield the other triggered bugs that can violate the same invariant, if their fix helps too.

    A fix may hide the harm of another bug. With both named, shrinking can drop the innocent one.
    """
    rules, rerun = rules_of(run.schedule.shape), Rerun(run.schedule, run.lines, run.blank)
    tolerance = tolerance_for(bugs_left_in(rules), rules)
    violations_in = cache(lambda variation: rerun.play(variation).run.violations)
    for bug in tolerance.protocol_bugs_of(violation.invariant, run.violations[violation]):
        if bug != first:
            causes = causes_by_fixes({violation: (bug,)}, tolerance, rules.repairs, violations_in)
            if causes[violation] == bug:
                yield bug


def _reported_in(run: SeedRun) -> Iterator[Violation]:
    for harm in run.reported.values():
        alike = (violation for violation in run.violations if violation.invariant == harm.invariant)
        yield from islice((it for it in alike if harm_of(run, it) == harm), 1)


def _on_recorded_rules(rerun: Rerun, *, reads_more: bool) -> Replayed | None:
    trail = [] if reads_more else rerun.play(Variation()).trail
    # An adapter's hash functions cannot be sent to another process.
    replay = partial(_replayed, rerun._replace(blank=None), trail, reads_more=reads_more)
    return call_on_recorded_rules(replay, is_whole=False)


def _replayed(rerun: Rerun, trail: list[object], *, reads_more: bool) -> Replayed:
    cluster = rerun.play(Variation(), reads_more=reads_more)
    return Replayed(frozenset(cluster.run.violations), cluster.trail == trail, {})
