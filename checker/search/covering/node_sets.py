"""One node in the covering search: the set of states that it can be in, and how that set moves on.

A step is *quiet* if no judge sees it and it sends nothing new. Nobody can tell whether a node has
taken a quiet step, so its set has both states. Every other step is a *move*.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from functools import cache
from typing import Any, NamedTuple

from malachi_model.checker.search.covering.system import Bits, EndlessError, Phase, System, members

MOST_IN_A_ROW = 32
"""How many steps a node may need to get from a set to another state, on the same messages."""
MOST_IN_A_SET = 20_000
MOST_IN_AN_INBOX = 150

Steps = dict[Bits, Bits]
"""For each label, the states to which a step with that label leads."""


class Attention:
    """The signals that can make a step a move, in one phase."""

    def __init__(self, system: System, phase: Phase, *, is_wide: bool) -> None:
        self.signals, self.phase, self.is_wide = system.signals, phase, is_wide
        self._loud: Bits = 0
        self._count = 0
        self.essence = cache(phase.essence)

    def loud(self) -> Bits:
        """Return the notes that are seen and the messages that bind, of all that are known."""
        values = self.signals.values
        while self._count < len(values):
            bit, value = 1 << self._count, values[self._count]
            if bit & self.signals.notes:
                is_loud = self.phase.is_seen(value)
            else:
                is_loud = not self.is_wide or self.phase.is_binding(value)
            if is_loud:
                self._loud |= bit
            self._count += 1
        return self._loud


class Settled(NamedTuple):
    """A node that has done all that takes no choice away from it."""

    states: Bits
    sends: Bits
    moves: tuple[tuple[Bits, Bits], ...]
    """The label of each move, with the states to which it leads."""


@dataclass(slots=True)
class _Image:
    """The steps from one set of states, but for those that stay in it and have no label."""

    tried: Bits = 0
    effective: Bits = 0
    """Those of the tried events that cause such a step."""
    causes: dict[tuple[Bits, Bits], Bits] = field(default_factory=dict)
    """For a label and its targets, the events that lead there."""
    steps: dict[Bits, Steps] = field(default_factory=dict)
    """By the effective events of an inbox."""


@dataclass(slots=True)
class _Effects:
    """What one event does to the states of a node."""

    tried: Bits = 0
    steps: dict[int, tuple[int, Bits]] = field(default_factory=dict)
    """The target and the label for each tried state."""
    changing: Bits = 0
    """The states that it changes."""
    answering: dict[Bits, Bits] = field(default_factory=dict)
    """For each label, the states that give it and stay as they are."""


class NodeSets:
    """Computes on sets of one node's states. It asks the system once for each state and event."""

    def __init__(self, system: System, name: Hashable, watch: Callable[[], None]) -> None:
        self.system, self.name = system, name
        self.watch = watch
        """Is called now and then, and may raise to end the search."""
        self.states: list[Any] = [system.first_states[name]]
        self.calls = self.lookups = self.misses = 0
        self._numbers = {self.states[0]: 0}
        self.emitted: Bits = 0
        """The union of the labels of its steps so far."""
        self._effects: defaultdict[int, _Effects] = defaultdict(_Effects)
        self._images: defaultdict[Bits, _Image] = defaultdict(_Image)
        self._settled: dict[tuple[Bits, Bits, Bits], Settled] = {}
        self.traits = cache(self._traits_of_set)
        self._traits = cache(lambda state: frozenset(system.traits(self.states[state])))
        self._known_traits: dict[frozenset[Hashable], frozenset[Hashable]] = {}

    def _traits_of_set(self, states: Bits) -> frozenset[Hashable]:
        """Return the traits that any of these states has. Equal results are one object."""
        traits = frozenset[Hashable]().union(*map(self._traits, members(states)))
        return self._known_traits.setdefault(traits, traits)

    def step(self, state: int, event: int) -> tuple[int, Bits]:
        """Return the state after an event, and the label of that step."""
        effects = self._effects[event]
        if state not in effects.steps:
            before = self.states[state]
            after, label = self.system.step(self.name, before, self.system.signals.values[event])
            number = state if after is before else self._numbers.setdefault(after, len(self.states))
            if number == len(self.states):
                self.states.append(after)
            self.emitted |= label
            self.calls += 1
            effects.steps[state] = number, label
            effects.tried |= 1 << state
            if number != state:
                effects.changing |= 1 << state
            elif label:
                effects.answering[label] = effects.answering.get(label, 0) | 1 << state
        return effects.steps[state]

    def settle(self, states: Bits, inbox: Bits, sent: Bits, attention: Attention) -> Settled:
        """Take all quiet steps, and all moves after which the node can still be in each state."""
        found = self._settled.get((states, inbox, attention.loud() & self.emitted & ~sent))
        self.lookups += 1
        if found is None:
            self.misses += 1
            found = self._settle(states, inbox, sent, attention)
            # The steps may have brought new signals, which belong in the key.
            self._settled[states, inbox, attention.loud() & self.emitted & ~sent] = found
        return found

    def _settle(self, states: Bits, inbox: Bits, sent: Bits, attention: Attention) -> Settled:
        signals, sends = self.system.signals, 0
        while True:
            states, quiet_sends = self._closure(states, inbox, ~(sent | sends), attention)
            sends |= quiet_sends & ~signals.notes
            steps = self._steps_from(states, inbox)
            loud = attention.loud()
            moves = _moves_among(steps, loud & ~(sent | sends), signals.notes & ~loud)
            free = 0
            for label, targets in moves:
                if not label & signals.notes and self._can_return(
                    targets, states, inbox, attention
                ):
                    free |= label
            if not free:
                return Settled(states, sends, moves)
            sends |= free

    def _can_return(self, start: Bits, states: Bits, inbox: Bits, attention: Attention) -> bool:
        """Whether steps that no judge sees lead from `start` to each of `states`."""
        return not (states & ~start and states & ~self._closure(start, inbox, None, attention)[0])

    def _closure(
        self, states: Bits, inbox: Bits, unsent: Bits | None, attention: Attention
    ) -> tuple[Bits, Bits]:
        """Return where quiet steps lead, and their labels. Without `unsent`, all counts as sent."""
        labels, newest = 0, states
        for _ in range(MOST_IN_A_ROW):
            steps = self._steps_from(newest, inbox)
            loud = attention.loud() & (self.system.signals.notes if unsent is None else unsent)
            reached = 0
            for label, targets in steps.items():
                if not label & loud:
                    labels |= label
                    reached |= targets
            newest = reached & ~states
            if not newest:
                return states, labels
            states |= newest
            if states.bit_count() > MOST_IN_A_SET:
                break
        raise EndlessError(self.name, [self.states[each] for each in members(states)])

    def _steps_from(self, states: Bits, inbox: Bits) -> Steps:
        image = self._images[states]
        if inbox & ~image.tried:
            self._try_events(states, inbox, image)
        steps = image.steps.get(inbox & image.effective)
        if steps is None:
            steps = image.steps[inbox & image.effective] = {}
            for (label, targets), events in image.causes.items():
                if events & inbox:
                    steps[label] = steps.get(label, 0) | targets
        return steps

    def _try_events(self, states: Bits, inbox: Bits, image: _Image) -> None:
        self.watch()
        if inbox.bit_count() > MOST_IN_AN_INBOX:
            raise EndlessError(self.name, [self.system.signals.values[it] for it in members(inbox)])
        for event in members(inbox & ~image.tried):
            for step in self._steps_on(states, event).items():
                image.causes[step] = image.causes.get(step, 0) | 1 << event
                image.effective |= 1 << event
        image.tried |= inbox

    def _steps_on(self, states: Bits, event: int) -> Steps:
        effects = self._effects[event]
        if untried := states & ~effects.tried:
            for state in members(untried):
                self.step(state, event)
        steps: Steps = {}
        for label, answering in effects.answering.items():
            if staying := states & answering:
                steps[label] = staying
        if changing := states & effects.changing:
            for state in members(changing):
                target, label = effects.steps[state]
                if label or not states >> target & 1:
                    steps[label] = steps.get(label, 0) | 1 << target
        return steps


def _moves_among(steps: Steps, news: Bits, unseen: Bits) -> tuple[tuple[Bits, Bits], ...]:
    """Return the steps that have `news`. Those with the same news are one move."""
    moves: dict[Bits, tuple[Bits, Bits]] = {}
    for label, targets in steps.items():
        if told := label & news:
            labels, reached = moves.get(told, (0, 0))
            moves[told] = labels | label & ~unseen, reached | targets
    return tuple(moves.values())
