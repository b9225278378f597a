"""Time that passes. It ends the wait for a fence; every other timer may fire in any state."""

from dataclasses import dataclass

from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import NOW, TOPIC, State
from malachi_model.spec.additions import Usage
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
    actions.release_held_produces(state)
    state.overdue |= {frontend for frontend, _ in state.held if frontend == state.step.frontend}


def no_produce_is_held_too_long(state: WithClock) -> str | None:
    """A produce waits for a fence no longer than the fence's timeout."""
    return f"{min(state.overdue)} holds a produce after its timeout" if state.overdue else None


def awaited_fences_are_shown(state: WithClock) -> str | None:
    """A frontend names its lowest range that awaits a fence, if it has one."""
    rules, times = state.rules, (state.now, actions.WINDOW)
    for frontend, front in sorted(state.frontends.items()):
        sent = sorted(it.segment_id for key, it in front.fencing.items() if key.topic == TOPIC)
        awaited = [it for it in sent if rules.is_awaiting_fence(front, it.range_id, it, *times)]
        lowest = awaited[0].range_id if awaited else None
        if rules.range_awaiting_fence(front, TOPIC, *times) != lowest:
            return f"{frontend} is wrong about which range awaits a fence"
    return None


SPONTANEOUS = {tick: [()]}
ALWAYS = (no_produce_is_held_too_long, awaited_fences_are_shown)
USAGE = {tick: Usage(needs=("roll", "wait"), is_endless=True)}
