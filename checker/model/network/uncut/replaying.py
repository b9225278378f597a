"""Plays the events that the covering search has found on the plain model of their scope.

The plain model has no reduction. So what happens here can happen, whatever the search has assumed.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

from malachi_model.checker.model.network.ghosts import Judges
from malachi_model.checker.model.network.links import (
    Arrival,
    Happening,
    NodeRule,
    Offer,
    link_name,
)
from malachi_model.checker.model.network.uncut.rounds import Heard
from malachi_model.checker.model.network.uncut.system import TargetSystem
from malachi_model.checker.search.contract import model_error_from
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.report import Move
from malachi_model.checker.search.traces import failed_run
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.shrinking import Shrinker

Event = Happening | Offer | Heard


class Replay(NamedTuple):
    """A run of the plain model, up to its first breach."""

    happenings: tuple[Happening, ...]
    moves: tuple[Move, ...]
    last: Parts
    broken: tuple[str, ...]


class Replayer:
    """Replays events, and leaves out those that cannot happen or have no effect."""

    def __init__(self, model: Model, system: TargetSystem, judges: Judges) -> None:
        self.model, self.system, self.judges = model, system, judges
        self._steps: dict[str | None, list[tuple[Step, NodeRule]]] = {}
        """The steps of each link; and under None, those of requests, ticks and faults."""
        for step in model.steps:
            assert isinstance(step.rule, NodeRule)
            source = step.rule.reactions.source
            link = source.variable if source.rule_name == "deliver" else None
            self._steps.setdefault(link, []).append((step, step.rule))

    def play(self, events: Iterable[Event]) -> Replay:
        """Play events. Raises ModelError, with the run, if a role or an invariant raises."""
        state, happenings, moves = self.model.initial, [], list[Move]()
        try:
            harms = self.judges.in_state(state)
            for event in events:
                if harms:
                    break
                happening = self._happening(event, state)
                if (move := self._move(happening, state)) is not None:
                    happenings.append(happening)
                    moves.append(move)
                    before, state = state, move.parts
                    harms = {**self.judges.in_step(None, before, state)}
                    harms |= self.judges.in_state(state)
        except ModelError as error:
            error.run = failed_run(self.model, (each.label for each in moves), error)
            raise
        except Exception as error:
            made = model_error_from(self.model.name, error)
            made.run = failed_run(self.model, (each.label for each in moves), made)
            raise made from error
        return Replay(tuple(happenings), tuple(moves), state, tuple(harms))

    def shrunk(self, replay: Replay, still_fails: Callable[[Replay], bool]) -> Replay:
        """Return a run that still fails, and from which no single step can be taken out."""

        def attempt(happenings: Sequence[Happening]) -> Sequence[Happening] | None:
            shorter = self.play(happenings)
            return shorter.happenings if still_fails(shorter) else None

        return self.play(Shrinker(replay.happenings, attempt).shrink())

    def _happening(self, event: Event, state: Parts) -> Happening:
        if isinstance(event, Offer):
            return event.happening
        if not isinstance(event, Heard):
            return event
        sender, to, _, _ = event.arrival
        link: Any = state.get(link_name(sender, to), ())
        wholes = self.system.free[to].wholes_of(event)
        return next((each for each in wholes if (each.message, 0) in link), event.arrival)

    def _move(self, happening: Happening, state: Parts) -> Move | None:
        link = link_name(*happening[:2]) if isinstance(happening, Arrival) else None
        for step, rule in self._steps.get(link, ()):
            values: list[Any] = [state[name] for name in step.reads]
            for index, reaction in enumerate(rule.taken(*values[:2])):
                if reaction.offer.happening == happening:
                    label, written = rule(*values)[index]
                    changed = dict(zip(step.writes, written, strict=True))
                    return Move(step.name, label, {**state, **changed})
        return None
