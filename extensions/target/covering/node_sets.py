"""Computes the set of states that one node can be in, and the steps that lead out of that set.

The covering search keeps a set of possible states for each node, instead of listing the
combinations of all nodes' states. That is exact as long as nobody else can tell which of its states
a node is in. So this module divides a node's steps into two kinds:

- A step is *quiet* if it changes no history variable and sends no message that is new to the
  network. Nobody can tell whether it has happened, so the set gets the states before and after it.
- Any other step is a *move*, and leads to a new state of the search.

To *saturate* a set is to add all states that quiet steps reach, which is a least fixed point.
Saturation also takes each *reversible* move: one that only sends messages, and after which the node
can return to every state of its set. A reply to a query is the usual case. Such a move rules out
none of the node's states, so its messages simply count as sent.

For example, a store is in the set {empty}, and its inbox has Write and Query. On Write it silently
becomes full, and on Query it replies with its state. Write is quiet, so the set grows to {empty,
full}. The reply "empty" is reversible, since the store can still become full afterwards. The reply
"full" is a move to the set {full}, since the store cannot become empty again.

States and signals (events, and notes for the history variables) are numbered, and a set of them is
an integer of type `Bits`. A step's *label* is the set of its messages and its note, and a node's
*inbox* is the set of events that it can take.

In `Bits`, bit n is set if the number n is in the set. So `a & ~b` is a set difference, `a >> n & 1`
tests for a member, and `members` lists all members. The history variables are what the invariants
remember of the past. A *phase* says, given their present values, which notes can still change them.
A *wide* search is an over-approximation, which merges states whose nodes have the same *traits*:
the properties of a node's state that the system wants kept apart.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from functools import cache
from typing import Any, NamedTuple

from malachi_model.extensions.target.covering.system import (
    Bits,
    EndlessError,
    Phase,
    System,
    members,
)

# A node with an unbounded counter would keep the search busy for ever. These three limits detect
# that. Passing one raises EndlessError, so a limit never cuts a search short in silence.
MOST_IN_A_ROW = 32
"""The most rounds of quiet steps that one set may need until it stops growing."""
MOST_IN_A_SET = 20_000
"""The most states that one node's set may have."""
MOST_IN_AN_INBOX = 150
"""The most different events that one node may be able to take at a time."""
EVENTS_PER_DEPTH = 5
"""`ShallowNodeSets` takes this many different events for each step of its depth."""

Steps = dict[Bits, Bits]
"""For each label, the states to which a step with that label leads."""


class Visibility:
    """Knows which signals make a step a move, in one phase of an exact or a wide search."""

    def __init__(self, system: System, phase: Phase, *, is_wide: bool) -> None:
        self.signals, self.phase, self.is_wide = system.signals, phase, is_wide
        self._visible: Bits = 0
        """The visible signals among those that have been classified."""
        self._classified = 0
        """How many signals have been classified. New ones turn up while the search runs."""
        self.relevant_traits = cache(phase.relevant_traits)

    def visible(self) -> Bits:
        """Return the notes that may change the history variables, and the messages that count.

        In an exact search every message counts. A wide search counts only the *binding* ones, which
        commit their sender to something, and lets quiet steps send the others.
        """
        values = self.signals.values
        while self._classified < len(values):
            bit, value = 1 << self._classified, values[self._classified]
            if bit & self.signals.notes:
                is_visible = self.phase.is_visible(value)
            else:
                is_visible = not self.is_wide or self.phase.is_binding(value)
            if is_visible:
                self._visible |= bit
            self._classified += 1
        return self._visible


class Saturated(NamedTuple):
    """The result of taking all quiet steps and all reversible moves of a node."""

    states: Bits
    sends: Bits
    """The messages that those steps send."""
    moves: tuple[tuple[Bits, Bits], ...]
    """The label of each remaining move, with the states to which it leads."""


@dataclass(slots=True)
class _Image:
    """Caches the steps from one set of states, except those that stay in it and have no label."""

    tried: Bits = 0
    """The events whose steps have been computed."""
    effective: Bits = 0
    """Those of the tried events that cause such a step."""
    causes: dict[tuple[Bits, Bits], Bits] = field(default_factory=dict)
    """For a label and its targets, the events that lead there."""
    steps: dict[Bits, Steps] = field(default_factory=dict)
    """The steps for each inbox. The key has only the effective events, so many inboxes share it."""


@dataclass(slots=True)
class _Effects:
    """Caches what one event does to each state of a node."""

    tried: Bits = 0
    """The states in which the event has been tried."""
    steps: dict[int, tuple[int, Bits]] = field(default_factory=dict)
    """The target and the label for each tried state."""
    changing: Bits = 0
    """The states that the event changes."""
    looping: dict[Bits, Bits] = field(default_factory=dict)
    """For each label, the states that stay as they are and produce that label."""


class NodeSets:
    """Computes on sets of one node's states. It asks the system once for each state and event."""

    def __init__(self, system: System, name: Hashable, check_limits: Callable[[], None]) -> None:
        self.system, self.name = system, name
        self.most_in_a_row, self.most_in_an_inbox = MOST_IN_A_ROW, MOST_IN_AN_INBOX
        self.check_limits = check_limits
        """Is called now and then, and may raise to end the search."""
        self.states: list[Any] = [system.first_states[name]]
        """The node's state that has each number. The initial state is number 0."""
        self.calls = self.lookups = self.misses = 0
        """For progress reports: calls of the node's step function, and uses of `_saturated`."""
        self._numbers = {self.states[0]: 0}
        """The number of each state: the inverse of `states`."""
        self.emitted: Bits = 0
        """The union of the labels of its steps so far."""
        self._effects: defaultdict[int, _Effects] = defaultdict(_Effects)
        """For each event's number, what the event does to single states."""
        self._images: defaultdict[Bits, _Image] = defaultdict(_Image)
        """For each set of states, the steps from that set."""
        self._saturated: dict[tuple[Bits, Bits, Bits], Saturated] = {}
        """The results of `saturate`, by states, inbox and the node's visible new signals."""
        self.traits = cache(self._traits_of_set)
        """A cached function that returns the traits of a set of states."""
        self._traits = cache(lambda state: frozenset(system.traits(self.states[state])))
        """A cached function that returns the traits of the state with a given number."""
        self._known_traits: dict[frozenset[Hashable], frozenset[Hashable]] = {}
        """Maps each set of traits to the one object that stands for all equal sets."""

    def _traits_of_set(self, states: Bits) -> frozenset[Hashable]:
        """Return the traits that any of these states has. Equal results share one object."""
        traits = frozenset[Hashable]().union(*map(self._traits, members(states)))
        return self._known_traits.setdefault(traits, traits)

    def step(self, state: int, event: int) -> tuple[int, Bits]:
        """Return the number of the state after an event, and the label of that step.

        `state` and `event` are numbers. The first call for a pair runs the system's step function,
        and records the result in the event's `_Effects`.
        """
        effects = self._effects[event]
        if state not in effects.steps:
            before = self.states[state]
            after, label = self._step_of_system(before, event)
            # Most events change nothing, and the test for identity saves hashing the state.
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
                effects.looping[label] = effects.looping.get(label, 0) | 1 << state
        return effects.steps[state]

    def _step_of_system(self, before: Hashable, event: int) -> tuple[Hashable, Bits]:
        return self.system.step(self.name, before, self.system.signals.values[event])

    def saturate(self, states: Bits, inbox: Bits, sent: Bits, visibility: Visibility) -> Saturated:
        """Take all quiet steps and reversible moves from `states`, or return the cached result.

        `sent` has the messages that are in the network already.
        """
        # The rest of the system matters only in which of this node's outputs would be visible and
        # new. With just those in the key, many states of the search share one result.
        result = self._saturated.get((states, inbox, visibility.visible() & self.emitted & ~sent))
        self.lookups += 1
        if result is None:
            self.misses += 1
            result = self._saturate(states, inbox, sent, visibility)
            # The key is computed again, because the steps may have added signals to `emitted`.
            self._saturated[states, inbox, visibility.visible() & self.emitted & ~sent] = result
        return result

    def _saturate(self, states: Bits, inbox: Bits, sent: Bits, visibility: Visibility) -> Saturated:
        """Alternate between quiet steps and reversible moves, until neither adds anything."""
        signals, sends = self.system.signals, 0
        while True:
            # A note never counts as sent, so the complement also has all notes.
            states, quiet_sends = self._closure(states, inbox, ~(sent | sends), visibility)
            sends |= quiet_sends & ~signals.notes
            steps = self._steps_from(states, inbox)
            visible = visibility.visible()
            moves = _moves_among(steps, visible & ~(sent | sends), signals.notes & ~visible)
            reversible_sends = 0
            for label, targets in moves:
                if not label & signals.notes and self._can_return(
                    targets, states, inbox, visibility
                ):
                    reversible_sends |= label
            if not reversible_sends:
                return Saturated(states, sends, moves)
            # These messages are no longer new, so the steps that send them are quiet in the next
            # pass, which adds their targets to the set.
            sends |= reversible_sends

    def _can_return(self, start: Bits, states: Bits, inbox: Bits, visibility: Visibility) -> bool:
        """Whether the node can get from `start` to all of `states` and leave the history unchanged.

        It may send new messages on the way, because an extra message never prevents a step.
        """
        # `not a & ~b` says that the set `a` is a subset of `b`.
        if not states & ~start:
            return True
        reachable, _ = self._closure(start, inbox, None, visibility)
        return not states & ~reachable

    def _closure(
        self, states: Bits, inbox: Bits, unsent: Bits | None, visibility: Visibility
    ) -> tuple[Bits, Bits]:
        """Return all states that quiet steps reach from `states`, and the labels of those steps.

        A step is not quiet if it has a visible signal that is in `unsent`. If `unsent` is None,
        every message counts as sent already, and only a visible note stops a step.
        """
        labels, frontier = 0, states
        for _ in range(self.most_in_a_row):
            steps = self._steps_from(frontier, inbox)
            not_quiet = visibility.visible() & (
                self.system.signals.notes if unsent is None else unsent
            )
            reached = 0
            for label, targets in steps.items():
                if not label & not_quiet:
                    labels |= label
                    reached |= targets
            frontier = reached & ~states
            if not frontier:
                return states, labels
            states |= frontier
            if states.bit_count() > MOST_IN_A_SET:
                break
        # The set has grown for too many rounds, or has become too large.
        raise EndlessError(self.name, [self.states[state] for state in members(states)])

    def _steps_from(self, states: Bits, inbox: Bits) -> Steps:
        """Return the steps that the events in `inbox` cause in any of `states`, by their labels."""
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
        """Add to `image`, the cache for `states`, the steps on those events that it lacks."""
        self.check_limits()
        if inbox.bit_count() > self.most_in_an_inbox:
            values = self.system.signals.values
            raise EndlessError(self.name, [values[event] for event in members(inbox)])
        for event in members(inbox & ~image.tried):
            for step in self._steps_on(states, event).items():
                image.causes[step] = image.causes.get(step, 0) | 1 << event
                image.effective |= 1 << event
        image.tried |= inbox

    def _steps_on(self, states: Bits, event: int) -> Steps:
        """Return the steps that one event causes in any of `states`, by their labels."""
        effects = self._effects[event]
        if untried := states & ~effects.tried:
            for state in members(untried):
                self.step(state, event)
        steps: Steps = {}
        for label, looping_states in effects.looping.items():
            if staying := states & looping_states:
                steps[label] = staying
        if changing := states & effects.changing:
            for state in members(changing):
                target, label = effects.steps[state]
                # A step without a label that ends inside the set adds nothing.
                if label or not states >> target & 1:
                    steps[label] = steps.get(label, 0) | 1 << target
        return steps


class ShallowNodeSets(NodeSets):
    """Makes an endless node finite, by ignoring its later states and its later events.

    Every step that remains is real, so a search can find violations, but cannot show their absence.
    """

    def __init__(
        self, system: System, name: Hashable, check_limits: Callable[[], None], depth: int
    ) -> None:
        super().__init__(system, name, check_limits)
        self._steps_left = {self.states[0]: depth}
        """For each state, how many steps in a row may still lead from it to a new state."""
        self._most_events = EVENTS_PER_DEPTH * depth
        self.most_in_a_row = self.most_in_an_inbox = MOST_IN_A_SET

    def _step_of_system(self, before: Hashable, event: int) -> tuple[Hashable, Bits]:
        earlier_events = self.system.signals.events_for[self.name] & ((1 << event) - 1)
        if earlier_events.bit_count() >= self._most_events:
            return before, 0
        after, label = super()._step_of_system(before, event)
        if after is not before and after not in self._steps_left:
            if self._steps_left[before] == 0:
                return before, 0
            self._steps_left[after] = self._steps_left[before] - 1
        return after, label


def _moves_among(
    steps: Steps, new_signals: Bits, invisible_notes: Bits
) -> tuple[tuple[Bits, Bits], ...]:
    """Return the label and the target states of each move among `steps`.

    A step is a move if its label has one of `new_signals`. Steps that have the same new signals
    become one move, because nobody else can tell them apart. The `invisible_notes` change no
    history variable, and are removed from the labels.
    """
    moves: dict[Bits, tuple[Bits, Bits]] = {}
    for label, targets in steps.items():
        if observed := label & new_signals:
            labels, reached = moves.get(observed, (0, 0))
            moves[observed] = labels | label & ~invisible_notes, reached | targets
    return tuple(moves.values())
