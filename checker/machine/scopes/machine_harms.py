"""Searches small budgets in plain Python, for what the search of a budget cannot tell of a change.

That search knows no contracts. And it ends at a known bug, while a repair may hide the change. So
this one goes on past each harmful run, and leaves it to the judge.
"""

from collections import Counter
from collections.abc import Collection, Hashable, Iterator
from functools import partial
from itertools import islice
from operator import attrgetter
from random import Random
from typing import NamedTuple

from malachi_model.checker.machine.scopes import machine_scopes
from malachi_model.checker.machine.scopes.blaming import Failure
from malachi_model.checker.machine.scopes.comparing import Change, Log, Tried, plan_in, protocol_in
from malachi_model.checker.machine.scopes.lookup import listed_machine_scopes
from malachi_model.checker.machine.scopes.machine_walks import Trial
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.settings.budgets import ANY, MachineSettings
from malachi_model.checker.machine.steps.variables import fields_of
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.machine.walking.walks import ERROR, Run, Walker, in_order
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, Step

MOST_STATES = 6_000
"""The size up to which a budget is searched past its known bug."""
STATES_FOR_CONTRACTS = 300
"""The same for any other default budget. Of a named one, so many states are searched."""
WALKS_FOR_CONTRACTS, MOST_STEPS = 20, 100


def broken_by_known_bugs(
    protocols: Collection[str], experiment: Experiment = NO_EXPERIMENT
) -> Iterator[Scope]:
    """Yield the small default budgets of the repaired protocol in those that do without them."""
    defaults = {it.name: it for it in listed_machine_scopes() if it.is_counted}
    for name, scope in defaults.items():
        if name.endswith("-repaired") and scope.size and scope.size.states <= MOST_STATES:
            base = name.removesuffix("-repaired")
            for protocol, other in ("documented", base), ("today", f"{base}:callers=today"):
                found = machine_scopes.machine_scope(other, scope.sentence)
                if found and found.machine and protocol in protocols and other not in defaults:
                    is_misfit = machine_scopes.why_left_out(found.machine.budget, experiment)
                    yield from [] if is_misfit else [found]


def small_searches(change: Change, protocols: Collection[str]) -> Iterator[Trial]:
    """Yield a trial for each small default budget, and each that a known bug breaks."""
    small = (
        it
        for it in listed_machine_scopes()
        if it.is_counted and it.size and it.size.states <= STATES_FOR_CONTRACTS
    )
    for scope in (*small, *broken_by_known_bugs(protocols, change.experiment)):
        assert scope.machine is not None, "it is a budget"
        protocol, plan = protocol_in(scope.machine), plan_in(scope.machine)
        is_fit = protocol in protocols and not machine_scopes.why_left_out(plan, change.experiment)
        plan = {word: 1 if it == ANY else it for word, it in plan.items()}
        if is_fit and (settings := change.settings(protocol, plan)):
            yield Trial(change, partial(_failures_in, settings, MOST_STATES))


def broken_contracts_in(change: Change, settings: MachineSettings) -> list[str]:
    """Return the contracts that a change breaks near the start of a budget, or in a few walks."""
    trial = Trial(change, lambda _: iter(()))
    found = [*_Search(trial, settings, STATES_FOR_CONTRACTS).contracts()]
    walker = trial.judge.walker(settings)
    for seed in range(WALKS_FOR_CONTRACTS):
        log, dice = Log(), Random(seed)  # noqa: S311 - repeatable, and no secret
        walker.unjudged(islice(walker.drawn(dice, settings.budget, log.take), MOST_STEPS))
        if differences := change.differences(settings, log):
            known = [str(it.run.harm) for it in found]
            found += trial.judge.contracts(settings, log, min(differences), known)
    return [str(failure.run.harm) for failure in found]


def _failures_in(settings: MachineSettings, most_states: int, trial: Trial) -> Iterator[Failure]:
    search = _Search(trial, settings, most_states)
    yield from islice(search.harms(), 1)
    yield from islice(search.contracts(), 1)


class _Node(NamedTuple):
    """A state that the search has reached."""

    state: State
    places: tuple[int, ...]
    """Where the log has the steps that lead to it."""


class _Search:
    """Visits the states of a budget breadth first, and notes the steps that the change alters."""

    def __init__(self, trial: Trial, settings: MachineSettings, most_states: int) -> None:
        self._trial, self._settings = trial, settings
        self._walker, self._log = trial.judge.walker(settings), Log()
        self._earlier: list[tuple[int, ...]] = []
        """For each step of the log, the places of those before it."""
        self._harmful: list[tuple[tuple[int, ...], Run]] = []
        self._budget = {**dict.fromkeys(settings.added, 1), **settings.budget}
        self._visit(most_states)
        self._differences = trial.change.differences(settings, self._log)

    def _visit(self, most_states: int) -> None:
        nodes, seen = [_Node(self._walker.start, ())], set[Hashable]()
        variables = attrgetter("frontends", "network", *fields_of(self._walker.start))
        for state, places in islice(nodes, most_states):
            spent = Counter(self._log[at].step.action.__name__ for at in places)
            for step in _steps_in(self._walker, state, self._budget, spent):
                try:
                    after = self._log.take(state, step)
                except Exception:  # noqa: BLE001 - whoever reports it takes that step again
                    self._note(places, ERROR, step)
                    continue
                self._earlier.append(places)
                if after is None:
                    continue
                name, longer = step.action.__name__, (*places, len(self._log) - 1)
                count = len(seen)
                seen.add((variables(after), *(spent[it] + (it == name) for it in self._budget)))
                if len(seen) > count:
                    if harm := self._walker.judged_step(state, after):
                        self._note(longer, harm)
                    else:
                        nodes.append(_Node(after, longer))

    def _note(self, places: tuple[int, ...], harm: str, *failing: Step) -> None:
        tried = [self._log[at] for at in places]
        path = [self._walker.start, *(it.after for it in tried if it.after)]
        self._harmful.append((places, Run(path, [*(it.step for it in tried), *failing], harm)))

    def harms(self) -> Iterator[Failure]:
        """Yield the harmful runs for which the change is to blame, the shortest first."""
        for places, run in self._harmful:
            is_altered = run.harm == ERROR or not self._differences.keys().isdisjoint(places)
            if is_altered and (failure := self._trial.judge.harm(self._settings, run)):
                yield failure

    def contracts(self) -> Iterator[Failure]:
        """Yield a run for each contract that the change breaks."""
        if not self._differences:
            return
        from malachi_model.checker.machine.scopes.contracts import broken_contracts  # noqa: PLC0415 - slow to import

        left_out, judged = {*self._trial.change.without}, set()
        for at in self._differences:
            tried = self._log[at]
            # Many states differ only in what a step does not touch.
            if (key := _gist(tried)) in judged:
                continue
            judged.add(key)
            for name in broken_contracts(tried.before, tried.events, left_out):
                steps = [self._log[it].step for it in (*self._earlier[at], at)]
                if failure := self._trial.judge.contract(self._settings, steps, name):
                    left_out.add(name)
                    yield failure


def _gist(tried: Tried) -> Hashable:
    before = tried.before
    return tried.step, before.frontends[tried.step.frontend], before.control, before.disks


def _steps_in(
    walker: Walker, state: State, budget: dict[str, int], spent: Counter[str]
) -> Iterator[Step]:
    mail = in_order(state.network)
    for name in (it for it, times in budget.items() if spent[it] != times):
        for frontend in state.constants.frontends:
            lost = actions.lose, [(it,) for it in mail if it.frontend == frontend]
            action, choices = walker.choices.get(name, lost)
            yield from (Step(action, it, frontend, state.restarts[frontend]) for it in choices)
    yield from mail
