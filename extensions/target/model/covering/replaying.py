"""Confirms what the covering search has found, by replaying it one event at a time.

The covering search merges states, and may include runs that cannot happen. So before a violation or
a goal is reported, its events are replayed on the scope's *plain model*, which has one state for
each node and takes no shortcut. Whatever happens in that replay can really happen.

A state of the plain model (`Parts`) maps the name of each variable to its value. There is a
variable for each node, and one for each *link*, which holds the messages in flight from one node to
another. A `Happening` is an event of the plain model: an arrival, a request, a tick or a fault.
`ScopeChecker` checks the invariants, and returns the violations by the invariants' names.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple, cast

from malachi_model.checker.search.contract import model_error_from
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.report import Move
from malachi_model.checker.search.traces import failed_run
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.shrinking import Shrinker
from malachi_model.extensions.target.model.covering.rounds import SliceEvent
from malachi_model.extensions.target.model.covering.system import TargetSystem
from malachi_model.extensions.target.model.scopes.history_variables import ScopeChecker
from malachi_model.extensions.target.model.scopes.links import (
    Arrival,
    Happening,
    Link,
    NodeRule,
    Offer,
    link_name,
    link_of,
)

Event = Happening | Offer | SliceEvent


class Replay(NamedTuple):
    """A run of the plain model, which ends at its first violation if it has one."""

    happenings: tuple[Happening, ...]
    """The events that took effect."""
    moves: tuple[Move, ...]
    last: Parts
    """The state at the end of the run."""
    broken: tuple[str, ...]
    """The names of the invariants that the last step or state violates."""


class Replayer:
    """Replays events, and leaves out those that cannot happen or have no effect."""

    def __init__(self, model: Model, system: TargetSystem, checker: ScopeChecker) -> None:
        self.model, self.system, self.checker = model, system, checker
        self._steps: dict[str | None, list[tuple[Step, NodeRule]]] = {}
        """The model's steps for each link. Those for requests, ticks and faults are under None."""
        for step in model.steps:
            assert isinstance(step.rule, NodeRule)
            source = step.rule.reactions.source
            # A step that delivers messages takes them from the variable of one link.
            link = source.variable if source.rule_name == "deliver" else None
            self._steps.setdefault(link, []).append((step, step.rule))

    def play(self, events: Iterable[Event]) -> Replay:
        """Run the events from the initial state, until they end or an invariant is violated.

        If a role or an invariant raises an exception, this raises ModelError with the run so far.
        """
        state, happenings, moves = self.model.initial, [], list[Move]()
        try:
            violations = self.checker.in_state(state)
            for event in events:
                if violations:
                    break
                happening = self._happening(event, state)
                if (move := self._move(happening, state)) is not None:
                    happenings.append(happening)
                    moves.append(move)
                    before, state = state, move.parts
                    violations = {**self.checker.in_step(None, before, state)}
                    violations |= self.checker.in_state(state)
        except ModelError as error:
            error.run = failed_run(self.model, (taken.label for taken in moves), error)
            raise
        except Exception as error:
            model_error = model_error_from(self.model.name, error)
            model_error.run = failed_run(self.model, (taken.label for taken in moves), model_error)
            raise model_error from error
        return Replay(tuple(happenings), tuple(moves), state, tuple(violations))

    def shrunk(self, replay: Replay, still_fails: Callable[[Replay], bool]) -> Replay:
        """Return a run that still fails, and from which no single step can be taken out."""

        def attempt(happenings: Sequence[Happening]) -> Sequence[Happening] | None:
            """Replay a shorter run, and return the events that took effect if it still fails."""
            shorter = self.play(happenings)
            return shorter.happenings if still_fails(shorter) else None

        return self.play(Shrinker(replay.happenings, attempt).shrink())

    def _happening(self, event: Event, state: Parts) -> Happening:
        """Translate an event of the covering search into one of the plain model."""
        if isinstance(event, Offer):
            return event.happening
        if not isinstance(event, SliceEvent):
            return event
        # The search gave a coordinator only the part of a message that is about one segment.
        # Deliver a complete message with that part, which has really been sent in this run.
        sender, to, _, _ = event.arrival
        link = cast("Link", state.get(link_name(sender, to), frozenset()))
        for original in self.system.free[to].originals_of(event):
            if link_of(original.message) <= link:
                return original
        # No such message is in flight, so `play` will find no step for this event and leave it out.
        return event.arrival

    def _move(self, happening: Happening, state: Parts) -> Move | None:
        """Return the plain model's transition for an event in this state, or None."""
        link = link_name(happening.sender, happening.to) if isinstance(happening, Arrival) else None
        for step, rule in self._steps.get(link, ()):
            values: list[Any] = [state[name] for name in step.reads]
            # A step's first two variables are its node and the source of its events. The rule
            # returns one outcome for each reaction, in the same order.
            node, source_value = values[:2]
            for index, reaction in enumerate(rule.taken(node, source_value)):
                if reaction.offer.happening == happening:
                    label, written = rule(*values)[index]
                    changed = dict(zip(step.writes, written, strict=True))
                    return Move(step.name, label, {**state, **changed})
        return None
