"""Decides whether a change is to blame for a violation in a run of the machine.

With faults and several frontends, known bugs break many runs of the documented and today's
protocol. So a failing run is shrunk, and played without the change. The change is to blame if that
is harmless, and so is each *neighbour* of the run: the same steps with one left out, moved or
given another argument, or with two brokers exchanged. That spares a change which only makes
another free choice, such as another spare broker, and so meets a known bug in other runs.

A change of actions has runs that the unchanged machine cannot follow. So it is also spared if a
known bug explains the violation, which means that the repairs cure it.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import combinations, islice, pairwise, permutations
from operator import eq
from typing import NamedTuple

from malachi_model.checker.machine.counterexamples.confirming import (
    confirmed_trace,
    moves_through,
    raise_slip_after,
)
from malachi_model.checker.machine.scopes.comparing import Change, Tried, plan_in, protocol_in
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.scopes.tapping import tapped
from malachi_model.checker.machine.searching.model import parts_along
from malachi_model.checker.machine.settings.budgets import CONSTANTS, MachineSettings
from malachi_model.checker.machine.walking.walk_plans import is_within_limits
from malachi_model.checker.machine.walking.walks import ERROR, Run, Walker, shrunk
from malachi_model.checker.search.report import InvariantReport, Trace
from malachi_model.checker.support.errors import InternalError
from malachi_model.reference.machine.invariants import ALWAYS
from malachi_model.reference.machine.state import State, Step
from malachi_model.reference.repair_table import REPAIRS

# ruff: noqa: PLC0415 - the contracts are slow to import, and a harmless change needs none

OF_RECORDS = frozenset(it.__name__ for it in ALWAYS)
FARTHEST_MOVE = 6


class Failure(NamedTuple):
    """A run with a violation for which the change is to blame."""

    settings: MachineSettings
    run: Run
    is_of_contract: bool = False


class Judge:
    """Judges the runs of one command. `work` counts the states that this takes."""

    def __init__(self, change: Change) -> None:
        self.change, self.work = change, 0

    def walker(self, settings: MachineSettings) -> Walker:
        """Return the walker of a budget with the change."""
        left_out = {*self.change.without, *settings.unchecked}
        return Walker(self.change.start(settings), lambda name: name not in left_out)

    def harm(
        self, settings: MachineSettings, run: Run, *, is_plain: bool = False
    ) -> Failure | None:
        """Blame a run's harm, or return None. A *plain* walk is one that every check takes."""
        if run.harm is None:
            return None
        failure = Failure(settings, run)
        # Some of an edit may be left in the unchanged rules, which must not excuse it.
        is_strict = is_plain or not self.change.is_undone
        if is_strict and settings.repairs and is_within_limits(plan_in(settings)):
            return self._shrunk(failure)
        return self._blamed(failure)

    def contracts(
        self,
        settings: MachineSettings,
        log: Sequence[Tried],
        first: int,
        known: Collection[str] = (),
    ) -> Iterator[Failure]:
        """Yield the contracts that the change breaks in a walk, from its `first` step on."""
        from malachi_model.checker.machine.scopes.contracts import broken_contracts

        seen = {*self.change.without, *known}
        for at, tried in enumerate(log[first:], first):
            events = tried.events if tried.after else ()
            self.work += len(events)
            for name in broken_contracts(tried.before, events, seen):
                seen.add(name)
                steps = [it.step for it in log[: at + 1] if it.after is not None]
                if failure := self.contract(settings, steps, name):
                    yield failure

    def contract(self, settings: MachineSettings, steps: list[Step], name: str) -> Failure | None:
        """Blame a contract that some steps break, or return None."""
        failure = Failure(settings, Run([], steps, name), is_of_contract=True)
        if self._is_excused(failure, [steps]):
            return None
        run = self._failing(failure, self._changed(failure))(steps)
        return self._blamed(failure._replace(run=run)) if run else None

    def _blamed(self, failure: Failure) -> Failure | None:
        if self._is_excused(failure, [failure.run.steps]):
            return None
        failure = self._shrunk(failure)
        run, walker = failure.run, self._changed(failure)
        neighbours = _neighbours(walker, run, has_chosen=self._has_chosen(failure, walker))
        return None if self._is_excused(failure, [run.steps, *neighbours]) else failure

    def _has_chosen(self, failure: Failure, walker: Walker) -> bool:
        """Whether the change shows from outside before the step that fails, as a choice would."""
        path, steps, _ = failure.run
        if len(path) > 1 and walker.judged_step(*path[-2:]):
            path = path[:-1]
        with suppress(Exception), self.change.undone():
            old = Walker(self.change.old_start(failure.settings)).along(steps)
            return [*map(_outside, islice(old, len(path) - 1))] != [*map(_outside, path[1:])]
        return True

    def _shrunk(self, failure: Failure) -> Failure:
        failing = self._failing(failure, self._changed(failure))
        return failure._replace(run=shrunk(failure.run, failing))

    def _changed(self, failure: Failure) -> Walker:
        return self._judging(failure, self.change.start(failure.settings))

    def _judging(self, failure: Failure, start: State) -> Walker:
        """Return a walker that looks for a failure, and for any harm that is as bad."""
        name, left_out = failure.run.harm, {*self.change.without, *failure.settings.unchecked}
        # To lose a record is worse than a needless error, or a broken contract.
        if failure.is_of_contract:
            check = partial(_contract_broken, str(name))
            return Walker(start, (OF_RECORDS - left_out).__contains__, check, settles=False)
        if name in OF_RECORDS:
            return Walker(start, (OF_RECORDS - left_out).__contains__)
        return Walker(start, lambda it: it not in left_out)

    def _failing(self, failure: Failure, walker: Walker) -> Callable[[Sequence[Step]], Run | None]:
        def play(steps: Sequence[Step]) -> Run | None:
            run = self._played(walker, steps)
            return run if run.harm == failure.run.harm else None

        return play

    def _played(self, walker: Walker, steps: Sequence[Step]) -> Run:
        run = walker.played(steps)
        self.work += run.work
        return run

    def _is_excused(self, failure: Failure, runs: Sequence[Sequence[Step]]) -> bool:
        """Whether a failure's steps, which come first, or other runs fail without the change."""
        change, name = self.change, failure.run.harm
        is_new = change.is_design or not change.exists
        if change.exists:
            with change.undone():
                harms = self._old_harms(failure, runs)
                first = next(harms)
                if first == name or first not in {None, ERROR} or (not first and name in harms):
                    return True
            is_new |= first == ERROR
        return is_new and self._is_cured(failure, runs[0])

    def _old_harms(self, failure: Failure, runs: Sequence[Sequence[Step]]) -> Iterator[str | None]:
        own = self.change.own
        try:
            walker = self._judging(failure, self.change.old_start(failure.settings))
        except Exception:  # noqa: BLE001 - the old code does not run beside the other edits
            yield ERROR
            return
        for steps in runs:
            harm = self._played(walker, [it for it in steps if it.action.__name__ not in own]).harm
            yield None if harm in own else harm

    def _is_cured(self, failure: Failure, steps: Sequence[Step]) -> bool:
        """Whether known bugs explain a failure, or else a stated limit does."""
        settings = failure.settings
        if not is_within_limits(plan_in(settings)):
            return True
        if settings.repairs:
            return False
        repaired = replace(settings, callers="documented", repairs=frozenset(REPAIRS))
        walker = self._changed(failure._replace(settings=repaired))
        return self._failing(failure, walker)(steps) is None

    # Reporting

    def simplest(self, failure: Failure) -> Failure:
        """Return a failure in a budget without the settings and actions that it can spare."""
        protocol, plan = protocol_in(failure.settings), plan_in(failure.settings)
        is_excused = self._is_excused(failure, [failure.run.steps])
        for word in reversed([*plan]):
            fewer = {other: it for other, it in plan.items() if other != word}
            if settings := self.change.settings(protocol, fewer):
                other = failure._replace(settings=settings)
                steps = [it for it in failure.run.steps if it.action.__name__ != word]
                if run := self._failing(other, self._changed(other))(steps):
                    other = self._shrunk(other._replace(run=run))
                    if is_excused or not self._is_excused(other, [other.run.steps]):
                        failure, plan = other, fewer
        taken = Counter(step.action.__name__ for step in failure.run.steps)
        plan = {word: it if word in CONSTANTS else taken[word] or 1 for word, it in plan.items()}
        return failure._replace(settings=self.change.settings(protocol, plan) or failure.settings)

    def reported(self, failure: Failure) -> tuple[Scope, Trace]:
        """Return a failure as a run of a small budget. Raises ModelError for an error."""
        settings, run, is_of_contract = self.simplest(failure)
        scope = self.change.scope(protocol_in(settings), plan_in(settings))
        assert scope is not None, "a plan is a budget"
        if is_of_contract:
            return _with_contract(scope, run)
        trace = trace_of(scope, run)
        # A search of the budget may end at a known bug, or at a limit, before it gets to this run.
        if settings.repairs and is_within_limits(plan_in(settings)):
            return replace(scope, again=scope.command), trace  # so that no report calls it shortest
        return _found_only_by_walks(scope), trace


def trace_of(scope: Scope, run: Run) -> Trace:
    """Return a failing run as the search would. Raises ModelError if some code has raised."""
    model = scope.build()
    parts = parts_along(model, run.path[1:])
    if run.harm == ERROR:
        raise_slip_after(model, parts)
    for demand in (it for it in model.step_laws if it.name == run.harm):
        if len(moves := moves_through(model, parts)) == len(parts):
            broken = InvariantReport(demand.name, demand.clause, demand.sentence, "broken")
            return Trace(dict(model.initial), tuple(moves), broken)
    trace = confirmed_trace(model, parts, is_settled=False)
    trace = trace or confirmed_trace(model, parts, is_settled=True)
    if trace is None:
        raise InternalError(f"{model.name} does not confirm a walk that meets {run.harm}")
    return trace


def _with_contract(scope: Scope, run: Run) -> tuple[Scope, Trace]:
    from malachi_model.checker.machine.scopes.contracts import with_contract

    scope = _found_only_by_walks(scope.changed_by(partial(with_contract, name=str(run.harm))))
    return scope, trace_of(scope, run)


def _found_only_by_walks(scope: Scope) -> Scope:
    assert scope.machine is not None, "it is a budget"
    whole = replace(scope, name="machine")
    return replace(scope, again=whole.command.replace("check machine", "check machine -x", 1))


def _contract_broken(name: str, before: State, after: State) -> str | None:
    from malachi_model.checker.machine.scopes.contracts import breaks

    return (
        name
        if before is not after and breaks(name, before, tapped(before, after.step).events)
        else None
    )


def _outside(state: State) -> tuple[object, ...]:
    return state.control, state.disks, state.network, state.acknowledged, state.delivered


def _neighbours(walker: Walker, run: Run, *, has_chosen: bool) -> Iterator[Sequence[Step]]:
    """Yield the runs that differ from one in a small way.

    A fault may always hit something else. A request gets other arguments only after a choice.
    """
    path, steps, _ = run
    faults = {at for at, pair in enumerate(pairwise(path)) if eq(*map(_outside, pair))}
    for at, step in enumerate(steps):
        yield (*steps[:at], *steps[at + 1 :])
        _, choices = walker.choices.get(step.action.__name__, (None, ()))
        for arguments in choices if has_chosen or at in faults else ():
            yield (*steps[:at], step._replace(arguments=arguments), *steps[at + 1 :])
    for source, target in permutations(range(len(steps)), 2):
        if abs(source - target) <= FARTHEST_MOVE and source != target + 1:
            moved = [*steps]
            moved.insert(target, moved.pop(source))
            yield moved
    named = {it for step in steps for it in step.arguments if isinstance(it, str)}
    for pair in combinations(walker.start.constants.brokers, 2):
        if not named.isdisjoint(pair):
            yield [_exchanged(step, pair) for step in steps]


def _exchanged(step: Step, pair: Collection[str]) -> Step:
    first, second = pair
    other = {first: second, second: first}
    arguments = (other.get(it, it) if isinstance(it, str) else it for it in step.arguments)
    return step._replace(arguments=tuple(arguments))
