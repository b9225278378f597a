"""The search of the machine without trees, for code that the traced search cannot follow.

It takes the model's steps in their order, and so finds what the ordinary search finds. But that
builds a state anew for each step, invariant and goal, and gives each outcome a label. This one
works on the machine's own states. It only notices an error, and leaves it to the other to explain.
"""

import random
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from operator import attrgetter, not_
from typing import Any, NamedTuple, cast

from malachi_model.checker.machine.counterexamples.confirming import confirmed_trace
from malachi_model.checker.machine.searching import growth
from malachi_model.checker.machine.searching.tracer import SAMPLED
from malachi_model.checker.machine.searching.value_keys import ValueKeys
from malachi_model.checker.machine.steps.lists import always_of, messages_of
from malachi_model.checker.machine.steps.moves import (
    FAILED,
    Acting,
    Arriving,
    Asking,
    Holding,
    changes_nothing,
    failures_at_rest,
    harm_in,
    listed_successors,
    note_effect,
    start_in,
)
from malachi_model.checker.machine.steps.plumbing import edited_plumbing
from malachi_model.checker.machine.steps.slips import require_valid_state
from malachi_model.checker.machine.steps.variables import (
    CONSTANTS,
    fields_of,
    values_of,
    variables_of,
)
from malachi_model.checker.search.compiled.budget import memory_allowed
from malachi_model.checker.search.evaluation import with_verdict
from malachi_model.checker.search.model import Goal, Law, Model, Parts
from malachi_model.checker.search.report import (
    BoundReport,
    GoalReport,
    InvariantReport,
    Limits,
    Progress,
    Report,
    Trace,
    Verdict,
)
from malachi_model.checker.search.tables import require_bool
from malachi_model.checker.support.process_memory import resident_bytes
from malachi_model.checker.versions.observing.observer import observed
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, Step
from malachi_model.spec.maps import Map
from malachi_model.spec.typed import Typed

BATCH = 256
"""So many states are expanded between two looks at the limits."""
FRONTENDS, NETWORK = range(2)
"""The places of two variables. The fields follow them."""


class Node(NamedTuple):
    """A state of the model."""

    ids: tuple[int, ...]
    """The id of each variable's value."""
    left: tuple[int, ...]
    """What is left of each budget."""


class Choice(NamedTuple):
    """A step of the model."""

    rule: Acting
    budget: int | None
    """The place of its budget in `Node.left`."""
    needs_message: bool


def is_acyclic[Cause](causes: Mapping[Cause, Iterable[Cause]]) -> bool:
    """Return whether no message leads to itself. Then the delivery of messages always ends."""
    try:
        TopologicalSorter(causes).prepare()
    except CycleError:
        return False
    return True


class Values:
    """Gives ids to the values of variables. Most steps change few, and only those are hashed."""

    def __init__(self, start: State) -> None:
        self._start, self._names = start, ("frontends", "network", *fields_of(start))
        self._values_in = attrgetter(*self._names)
        self._values: list[Any] = list(self._values_in(start))
        self._keys = ValueKeys()
        self._ids = [{self._key_of(at, value): at} for at, value in enumerate(self._values)]
        self.first = tuple(range(len(self._names)))

    def _key_of(self, place: int, value: Any) -> Hashable:  # noqa: ANN401 - a variable of any type
        if place == FRONTENDS and type(value) is Map:
            return frozenset((name, self._keys.of(front)) for name, front in value.items())
        is_set = place == NETWORK and type(value) is frozenset
        if is_set and all(type(it) is Step and type(it.arguments) is Typed for it in value):
            return frozenset(value)
        return self._keys.of(value)

    def _add(self, place: int, value: Any) -> None:  # noqa: ANN401 - a variable of any type
        self._values.append(value)
        for each in value.values() if place == FRONTENDS else (value,):
            self._keys.keep_parts_of(each)

    def state(self, ids: Sequence[int]) -> State:
        """Return a new state with these values."""
        state = object.__new__(type(self._start))
        for name in CONSTANTS:
            setattr(state, name, getattr(self._start, name))
        for name, number in zip(self._names, ids, strict=True):
            setattr(state, name, self._values[number])
        return state

    def ids_after(self, ids: Sequence[int], before: State, after: State) -> tuple[int, ...]:
        """Return the ids after a step. Raises an error if it leaves what cannot be stored."""
        values, found = self._values, list(ids)
        known = len(values)
        for place, value in enumerate(self._values_in(after)):
            if value is not values[found[place]]:
                found[place] = self._ids[place].setdefault(self._key_of(place, value), len(values))
                if found[place] == len(values):
                    self._add(place, value)
        is_odd = hasattr(after, "__dict__") or any(
            getattr(after, name) is not getattr(before, name) for name in CONSTANTS
        )
        if is_odd or len(values) > known:
            require_valid_state(before, after)
        return tuple(found)


class PlainSearch:
    """One search of a model whose only checks are invariants, and the machine's own goals."""

    def __init__(self, model: Model, limits: Limits) -> None:
        self.model, self._limits, self._start = model, limits, start_in(model)
        self._values = Values(self._start)
        variables = {*variables_of(self._start), FAILED}
        self._budgets = [name for name in model.initial if name not in variables]
        self._choices = list(self._all_choices())
        self._always = [it for it in model.laws if self._is_of_each_state(it)]
        self._awaited = {
            it.name: it.reached for it in model.goals if isinstance(it.reached, Arriving)
        }
        """The goals of the kinds of message that have not arrived yet."""
        self._reached: set[str] = set()
        left = tuple(cast("int", model.initial[name]) for name in self._budgets)
        first = Node(self._values.first, left)
        self._parents: dict[Node, Node | None] = {first: None}
        self._nodes = [first]
        self._starts = [0]
        """For each depth, the number of states at smaller depths."""
        self._transitions = self._failures_at_rest = 0
        self._broken: set[str] = set()
        self._culprit: tuple[Node, bool] | None = None
        """The first violating state, and whether it has to settle. One that need not is better."""
        self._calls = Counter[int]()
        """For each choice, in how many states it was enabled."""
        self._sample: list[tuple[Node, int, list[Hashable]]] = []
        self._effective: set[object] = set()
        self._causes: dict[Step, set[Step]] = {}
        """For each step, the messages that it may send."""
        self._text_of = cache(str)
        self._broken_always = cache(self._find_broken_always)
        self._broken_at_rest = cache(lambda ids: failures_at_rest(self._values.state(ids)))

    def _all_choices(self) -> Iterator[Choice]:
        for step in self.model.steps:
            if isinstance(rule := step.rule, Acting):
                last = step.reads[-1]
                budget = self._budgets.index(last) if last in self._budgets else None
                is_message = rule.action in messages_of(self._start)
                yield Choice(rule, budget, is_message and step.guard is not None)

    def _is_of_each_state(self, invariant: Law) -> bool:
        holds = invariant.holds
        return not isinstance(holds, Holding) or holds.invariant in always_of(self._start)

    def report(self) -> Report | None:
        """Search, and return the report; None if some code of the machine goes wrong."""
        seed = random.getstate()
        try:
            # The ordinary search tries each step in the other orders of a set.
            stopped_by, _ = observed(self._search, lambda _: False)
            if random.getstate() != seed or not self._is_repeatable():
                return None
        except MemoryError:
            self._parents.clear()
            return self._report(None, "memory")
        except Exception, SystemExit:  # noqa: BLE001 - the ordinary search will raise it again
            return None
        if self._culprit is None:
            return self._report(None, stopped_by)
        node, is_settled = self._culprit
        trace = confirmed_trace(self.model, self._path_to(node), is_settled=is_settled)
        return None if trace is None else self._report(trace, stopped_by)

    def _search(self) -> str | None:
        """Expand layer by layer, and return the limit that has ended the search, if one has."""
        nodes, most_bytes = self._nodes, memory_allowed()
        self._note_violations(nodes[0], self._broken_always(nodes[0].ids), is_settled=False)
        while self._starts[-1] < len(nodes) and not self._broken:
            layer = range(self._starts[-1], len(nodes))
            self._starts.append(layer.stop)
            if self.model.termination and len(self._starts) > growth.STEPS:
                return growth.ENDLESS
            for number in layer:
                if number % BATCH == 0:
                    if limit := self._limits.passed(len(nodes)):
                        return limit
                    if resident_bytes() > most_bytes:
                        return "memory"
                    self._limits.report_progress(self._progress)
                self._expand(nodes[number])
        return None

    def _expand(self, node: Node) -> None:
        state = self._values.state(node.ids)
        self._note_arrivals(state)
        for place, afters in self._outcomes(node, state):
            left, budget = list(node.left), self._choices[place].budget
            if budget is not None:
                left[budget] -= 1
            found = [self._values.ids_after(node.ids, state, after) for after in afters]
            self._calls[place] += 1
            if self._calls[place] in SAMPLED:
                self._sample.append((node, place, [*found]))
            self._note_effects(state, afters)
            self._transitions += len(found)
            for ids in found:
                if (successor := Node(ids, tuple(left))) not in self._parents:
                    self._parents[successor] = node
                    self._nodes.append(successor)
                    self._note_violations(successor, self._broken_always(ids), is_settled=False)
        if failed := self._broken_at_rest(node.ids):
            self._failures_at_rest += 1
            self._note_violations(node, failed, is_settled=True)

    def _outcomes(self, node: Node, state: State) -> Iterator[tuple[int, list[State]]]:
        """Yield the place of each choice that is enabled, with the states after it."""
        waiting = {(message.action, message.frontend) for message in state.network}
        every = list(listed_successors(state)) if "successors" in edited_plumbing() else None
        losses: dict[str, list[State]] = {}
        for place, (rule, budget, needs_message) in enumerate(self._choices):
            own = rule.action, rule.frontend
            is_spent = budget is not None and not node.left[budget]
            if is_spent or (needs_message and own not in waiting):
                continue
            if every is not None:
                afters = [it for it in every if (it.step.action, it.step.frontend) == own]
            elif rule.lost is None:
                afters = list(actions.outcomes(state, *own))
            elif rule.frontend in losses:
                afters = losses[rule.frontend]
            else:
                afters = losses[rule.frontend] = list(actions.outcomes(state, *own))
            if afters := [it for it in afters if rule.is_meant(it.step)]:
                if len(afters) > 1:
                    afters.sort(key=lambda after: self._text_of(after.step))
                yield place, afters

    def _is_repeatable(self) -> bool:
        """Whether a sample of the steps does the same again, in another order."""
        for node, place, found in reversed(self._sample):
            state = self._values.state(node.ids)
            afters = self._choices[place].rule.states_after(state)
            if [self._values.ids_after(node.ids, state, after) for after in afters] != found:
                return False
        return True

    def _note_effects(self, before: State, afters: Sequence[State]) -> None:
        for after in afters:
            sent = after.network - (before.network - {after.step})
            self._causes.setdefault(after.step, set()).update(sent)
            if (action := after.step.action) not in self._effective:
                has_effect = not changes_nothing(before, after)
                note_effect(action, has_effect=has_effect)
                if has_effect:
                    self._effective.add(action)

    def _note_arrivals(self, state: State) -> None:
        """Evaluate the goals of the messages under way, until one of their kind has arrived."""
        kinds = {message.action for message in state.network}
        for name, goal in self._awaited.items():
            if goal.action in kinds and goal(*values_of(state).values()):
                self._reached.add(name)
                if not goal.is_blocked:
                    awaited = self._awaited.items()
                    self._awaited = {key: it for key, it in awaited if it.action is not goal.action}

    def _find_broken_always(self, ids: tuple[int, ...]) -> tuple[str, ...]:
        return tuple(it.name for it in self._always if not self._holds(it, ids))

    def _holds(self, invariant: Law, ids: tuple[int, ...]) -> bool:
        state = self._values.state(ids)
        if isinstance(invariant.holds, Holding | Asking):
            return harm_in(state, invariant.holds.invariant) is None
        values = values_of(state)
        return require_bool(invariant.name, invariant.holds(*map(values.get, invariant.reads)))

    def _note_violations(self, node: Node, names: Sequence[str], *, is_settled: bool) -> None:
        if names:
            self._broken.update(names)
            if self._culprit is None or (self._culprit[1] and not is_settled):
                self._culprit = node, is_settled

    def _path_to(self, node: Node) -> list[Parts]:
        path: list[Parts] = []
        while (parent := self._parents[node]) is not None:
            left = dict(zip(self._budgets, node.left, strict=True))
            path.append({**values_of(self._values.state(node.ids)), **left, FAILED: ()})
            node = parent
        return path[::-1]

    def _progress(self, seconds: float) -> Progress:
        return Progress(
            model=self.model.name,
            layer=len(self._starts) - 2,
            states=len(self._nodes),
            transitions=self._transitions,
            frontier=self._starts[-1] - self._starts[-2],
            rule_calls=self._transitions,
            lookups=self._transitions,
            misses=self._transitions,
            seconds=seconds,
        )

    def _goal_report(self, goal: Goal) -> GoalReport:
        if goal.reached is not not_:
            return GoalReport(goal.name, goal.name in self._reached)
        place = self._budgets.index(goal.reads[0])
        states = sum(not node.left[place] for node in self._nodes)
        return GoalReport(goal.name, states > 0, states)

    def _report(self, trace: Trace | None, stopped_by: str | None) -> Report:
        model, is_whole = self.model, trace is None and stopped_by is None
        states = len(self._nodes) + self._failures_at_rest
        layers = tuple(end - at for at, end in pairwise([*self._starts, states]) if end > at)
        otherwise: Verdict = "holds" if is_whole else "unfinished"
        broken = self._broken if trace else ()
        results = (
            InvariantReport(
                it.name, it.clause, it.sentence, "broken" if it.name in broken else otherwise
            )
            for it in model.laws
        )
        fired = {self._choices[place].rule.action.__name__ for place in self._calls}
        report = Report(
            model=model.name,
            verdict="holds" if stopped_by is None else "unfinished",
            states=states,
            transitions=self._transitions + self._failures_at_rest,
            depth=len(layers) - 1,
            seconds=self._limits.seconds(),
            laws=tuple(results),
            goals=tuple(map(self._goal_report, model.goals)),
            dead_rules=tuple(sorted(model.bounds.keys() - fired)) if is_whole else (),
            woken_rules=(),
            bounds=tuple(BoundReport(name, text, "always") for name, text in model.bounds.items()),
            rule_calls=self._transitions,
            engine="plain",
            stopped_by=stopped_by,
            trace=trace,
            layers=layers if is_whole else (),
            is_loop_free=is_whole and is_acyclic(self._causes),
            has_given_up=stopped_by == growth.ENDLESS,
        )
        return with_verdict(report)
