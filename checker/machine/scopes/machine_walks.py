"""The random walks of a check, in *trials* that do not depend on each other.

Every check takes plain walks. After a change, further ones try its numbers as sizes, and others
are *aimed*: a walk that shows a new *sign* of the change is kept, and later walks extend it. A
sign is a changed branch that has run, a situation in which it has, or a way in which a step differs
from the unchanged one.
"""

from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from dataclasses import fields
from functools import partial
from random import Random
from typing import NamedTuple

from malachi_model.checker.machine.scopes.blaming import Failure, Judge
from malachi_model.checker.machine.scopes.comparing import Change, Log, Tried, plan_in, protocol_in
from malachi_model.checker.machine.scopes.lookup import listed_machine_scopes
from malachi_model.checker.machine.scopes.machine_scopes import why_left_out
from malachi_model.checker.machine.settings.budgets import CONSTANTS, MOST_RECORDS, MachineSettings
from malachi_model.checker.machine.walking.walk_plans import (
    Plan,
    Planner,
    all_kinds,
    draw_from,
    sizes_near,
    within_limits,
)
from malachi_model.checker.machine.walking.walks import ERROR, Run, Walker, draw_below
from malachi_model.checker.search.swarm import draw_weighted
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import REPLICAS, Step

TURNS = ("repaired", "documented", "repaired", "today", "documented")
"""The protocols of the walks, in turn."""
WALKS_OF_A_TRIAL = 25
RECORDS_FOR_A_NUMBER, FEWEST_WALKS, MOST_WALKS = 6_000, 7, 21
"""A number of an edit gets fewer walks the larger a batch it is, since those take longer."""
AIMED_STEPS = 14_000
"""The steps of an aimed trial. Those of its judge count a quarter."""
FRESH, REPLANNED = 0.25, 0.1
"""The shares of its walks that extend no other, and that repeat one with other settings."""
MOST_TIMES = 9
"""How often an extended walk may take one action."""
MOST_KEPT = 8
"""So many walks are kept for each sign."""
RARITY = 4
"""A difference is worth so many branches."""


class Kept(NamedTuple):
    """A walk that shows a sign in its last step."""

    settings: MachineSettings
    steps: Sequence[Step]


class Trial:
    """Some walks, or a small search. `failures` does the work."""

    def __init__(self, change: Change, work: Callable[[Trial], Iterator[Failure]]) -> None:
        self.change, self._work = change, work
        self.judge = Judge(change)
        self.walks = 0
        self.wants_contracts = change.exists
        """A contract is no longer news once one is broken."""

    def failures(self) -> Iterator[Failure]:
        """Yield any harm, and the first broken contract, as they are found."""
        self.judge, self.walks = Judge(self.change), 0
        self.wants_contracts = self.change.exists
        for failure in self._work(self):
            self.wants_contracts &= not failure.is_of_contract
            yield failure


class Walks:
    """Makes the trials of one command."""

    def __init__(self, change: Change, protocols: Collection[str]) -> None:
        self._change = change
        self._turns = [it for it in TURNS if it in protocols]
        kinds = [it for it in all_kinds() if not why_left_out([it], change.experiment)]
        listed = [plan_in(it.machine) for it in listed_machine_scopes() if it.machine]
        self._planner = Planner(kinds, listed, change.experiment.new_actions)

    def plain(self, seeds: range) -> Iterator[Trial]:
        """Yield the trials with a walk for each seed."""
        for at in range(0, len(seeds), WALKS_OF_A_TRIAL):
            draws = [(seed, Plan()) for seed in seeds[at : at + WALKS_OF_A_TRIAL]]
            yield Trial(self._change, partial(self._whole_walks, draws, is_plain=True))

    def near(self, number: int, first_seed: int) -> Trial:
        """Return the trial with sizes around a number."""
        count = min(max(RECORDS_FOR_A_NUMBER // number, FEWEST_WALKS), MOST_WALKS)
        count = count if number < MOST_RECORDS else MOST_WALKS
        draws = [(seed, sizes_near(number, seed)) for seed in range(first_seed, first_seed + count)]
        return Trial(self._change, partial(self._whole_walks, draws, is_plain=False))

    def aimed(self, seed: int) -> Trial:
        """Return a trial that aims at the change."""
        return Trial(self._change, partial(self._aimed_walks, seed))

    def drawn(self, dice: Random, protocol: str, sizes: Plan, *, is_safe: bool) -> MachineSettings:
        """Draw a budget. One that `is_safe` keeps within the limits of the repairs."""
        while True:
            plan = self._planner.plan(dice, sizes)
            if settings := self._fitted(protocol, within_limits(plan) if is_safe else plan):
                return settings

    def _fitted(self, protocol: str, plan: Plan) -> MachineSettings | None:
        if protocol == "today":  # only a broker with a frontend can lead
            faults = plan.get("stop", 0) + ("pause" in plan) + ("fail_over" in plan)
            most = min(
                max(plan.get("replicas", REPLICAS), REPLICAS) + 1, CONSTANTS["frontends"][-1]
            )
            leaders = min(plan.get("primaries", 1) + faults, most)
            plan = plan | {"frontends": leaders} if leaders > plan.get("frontends", 2) else plan
        return self._change.settings(protocol, plan)

    def _whole_walks(
        self, draws: Sequence[tuple[int, Plan]], trial: Trial, *, is_plain: bool
    ) -> Iterator[Failure]:
        """Take walks that are judged whether they differ or not."""
        for seed, sizes in draws:
            dice = Random(seed)  # noqa: S311 - repeatable, and no secret
            settings = self.drawn(dice, self._turns[seed % len(self._turns)], sizes, is_safe=True)
            walker, log = trial.judge.walker(settings), Log()
            take = log.take if self._change.exists else actions.take
            run = walker.judged(walker.drawn(dice, settings.budget, take))
            trial.walks += 1
            if failure := trial.judge.harm(settings, run, is_plain=is_plain):
                yield failure
            yield from _contracts(trial, settings, log, self._change.differences(settings, log))

    def _aimed_walks(self, seed: int, trial: Trial) -> Iterator[Failure]:
        dice, kept, spent = Random(f"aimed {seed}"), _Corpus(), 0  # noqa: S311 - as above
        while spent + trial.judge.work // 4 < AIMED_STEPS:
            settings, budget, around = self._next(dice, kept)
            walker, log = trial.judge.walker(settings), Log()
            run = walker.unjudged(walker.drawn(dice, budget, log.take, around))
            differences = self._change.differences(settings, log)
            trial.walks += 1
            spent += len(log) + sum(bool(it.ran) for it in log) + len(budget)
            if differences or run.harm:
                run = _judged(walker, run)
                trial.judge.work += run.work
                if failure := trial.judge.harm(settings, run):
                    yield failure
                # Past a known bug's harm, anything may happen.
                taken = [at for at, it in enumerate(log) if it.after is not None]
                del log[taken[len(run.steps)] if len(run.steps) < len(taken) else len(log) :]
                yield from _contracts(trial, settings, log, differences)
            kept.note(dice, settings, log, differences)

    def _next(
        self, dice: Random, corpus: _Corpus
    ) -> tuple[MachineSettings, Plan, tuple[Sequence[Step], Sequence[Step]]]:
        """Draw a budget, what is to be spent of it, and the steps before and after that."""
        is_safe = self._change.is_design or not self._change.is_comparable
        settings = self.drawn(dice, draw_from(dice, self._turns), {}, is_safe=is_safe)
        if not corpus.kept or (chance := dice.random()) < FRESH:
            return settings, dict(settings.budget), ((), ())
        old = corpus.draw(dice)
        more = self._planner.further(dice, old.settings.budget)
        done = Counter(step.action.__name__ for step in old.steps)
        plan = {word: done[word] or 1 for word in old.settings.budget}
        base = settings if chance < FRESH + REPLANNED else old.settings
        plan |= base.constants
        budget = {word: min(times, MOST_TIMES - done[word]) for word, times in more.items()}
        plan |= {word: done[word] + times for word, times in budget.items()}
        extended = self._fitted(protocol_in(base), within_limits(plan) if is_safe else plan)
        if extended is None:
            return settings, dict(settings.budget), ((), ())
        last = len(old.steps) - 1
        cut = draw_from(dice, (last + 1, last, last, draw_below(dice, last + 1)))
        budget = {word: times for word, times in budget.items() if word in extended.budget}
        return extended, budget, (old.steps[:cut], old.steps[cut:])


def _judged(walker: Walker, run: Run) -> Run:
    """Judge a walk that has been taken. If it has ended with an error, any harm comes first."""
    judged = walker.judged(run.path[1:], may_settle=run.harm != ERROR)
    return judged if judged.harm or not run.harm else run


def _contracts(
    trial: Trial, settings: MachineSettings, log: Log, differences: Collection[int]
) -> Iterator[Failure]:
    if differences and trial.wants_contracts:
        failure = next(trial.judge.contracts(settings, log, min(differences)), None)
        yield from [failure] if failure else []


def _situation(tried: Tried) -> Hashable:
    """Return roughly what a step's frontend knows, and what the step changes of that."""
    assert tried.after is not None, "the step is enabled"
    old, new = (it.frontends[tried.step.frontend] for it in (tried.before, tried.after))
    values = ((getattr(old, it.name), getattr(new, it.name)) for it in fields(old))
    return tried.before.live == tried.before.constants.brokers, *(
        (bool(a), a == b) for a, b in values
    )


class _Corpus:
    """The walks that an aimed trial has kept, by their signs."""

    def __init__(self) -> None:
        self.kept: dict[Hashable, list[Kept]] = {}
        self._worth: dict[Hashable, int] = {}
        self._seen = Counter[Hashable]()

    def note(
        self,
        dice: Random,
        settings: MachineSettings,
        log: Log,
        differences: dict[int, Collection[str]],
    ) -> None:
        """Keep a walk up to the first step with each of its signs."""
        steps: list[Step] = []
        shown: set[Hashable] = set()
        for at, tried in enumerate(log):
            signs: dict[Hashable, int] = dict.fromkeys(sorted(tried.ran), 1)
            if tried.ran and tried.after:
                signs[_situation(tried)] = 1
            signs |= dict.fromkeys(sorted(differences.get(at, ())), RARITY)
            for name, worth in signs.items():
                sign = protocol_in(settings), tried.step.action.__name__, name
                if sign not in shown:
                    shown.add(sign)
                    self._worth[sign] = worth
                    self._keep(dice, sign, Kept(settings, (*steps, tried.step)))
            if tried.after is not None:
                steps.append(tried.step)

    def _keep(self, dice: Random, sign: Hashable, walk: Kept) -> None:
        self._seen[sign] += 1
        walks = self.kept.setdefault(sign, [])
        walks.append(walk)
        if len(walks) > MOST_KEPT:  # of two, the shorter stays
            pair = draw_below(dice, len(walks)), draw_below(dice, len(walks))
            del walks[max(pair, key=lambda at: len(walks[at].steps))]

    def draw(self, dice: Random) -> Kept:
        """Draw a walk. A sign is the likelier the less often it was seen or drawn."""
        sign = draw_weighted(dice, {it: self._worth[it] / self._seen[it] for it in self.kept})
        self._seen[sign] += 1
        return draw_from(dice, self.kept[sign])
