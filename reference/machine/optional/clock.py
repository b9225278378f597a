"""Time that passes. It ends the wait for a fence; every other timer may fire in any state."""

from dataclasses import dataclass

from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import NOW, State
from malachi_model.spec.vocabulary import Millis


@dataclass
class WithClock(State):
    """A state whose clock moves."""

    clock: Millis = NOW
    overdue: frozenset[str] = frozenset()
    """The frontends that have held a produce beyond their fence's timeout."""

    @property
    def now(self) -> Millis:
        """The time by which a frontend awaits its fences."""
        return self.clock


def tick(state: WithClock) -> None:
    """The time for which a fence is awaited passes, and a frontend fails what it has held."""
    state.clock = Millis(state.clock + actions.WINDOW)
    actions._release_held_produces(state)
    state.overdue |= {frontend for frontend, _ in state.held if frontend == state.step.frontend}


def no_produce_is_held_too_long(state: WithClock) -> str | None:
    """A produce waits for a fence no longer than the fence's timeout."""
    return f"{min(state.overdue)} holds a produce after its timeout" if state.overdue else None


SPONTANEOUS = {tick: [()]}
ALWAYS = (no_produce_is_held_too_long,)
