"""Brokers that pause and return, or lose their disks."""

from collections.abc import Callable
from dataclasses import dataclass

from malachi_model.reference.machine import invariants
from malachi_model.reference.machine.state import B1, B2, B3, State, require
from malachi_model.reference.store import Log
from malachi_model.spec.additions import Usage
from malachi_model.spec.vocabulary import Broker


@dataclass
class WithPauses(State):
    """A state in which some brokers are down only for a while."""

    paused: frozenset[Broker] = frozenset()


def pause(state: WithPauses, broker: Broker) -> None:
    """A broker goes down for a while, however many are down already."""
    require(broker in state.live)
    state.live = tuple(other for other in state.live if other != broker)
    state.paused |= {broker}


def resume(state: WithPauses, *brokers: Broker) -> None:
    """Some paused brokers return with their disks."""
    require(brokers and state.paused.issuperset(brokers))
    for segment_id, copies in state.disks.items():
        for broker in (it for it in brokers if it in copies):
            state.store(segment_id, broker, state.rules.come_back(copies[broker]))
    state.live = tuple(it for it in state.constants.brokers if it in (*state.live, *brokers))
    state.paused -= {*brokers}


def wipe(state: State, broker: Broker) -> None:
    """A broker loses its disk, and is back at once. Every other replica has all of its records."""
    held = [segment_id for segment_id, copies in state.disks.items() if broker in copies]
    require(held and broker in state.live)
    for segment_id in held:
        copies, segment = state.copies(segment_id), state.metadata.segments.get(segment_id)
        if segment is not None:
            ends = (copies.get(it, Log(segment.start_offset)).end for it in segment.replica_set)
            require(min(ends) >= copies[broker].end)
        state.store(segment_id, broker, None)


def settled(original: Callable[[State], State], state: WithPauses) -> State:
    """The paused brokers return before the periodic jobs run."""
    anybody = state.constants.frontends[:1]
    return original(invariants.run(state, anybody, resume, *sorted(state.paused)))


FIRST_THREE = [(B1,), (B2,), (B3,)]
SPONTANEOUS = {pause: FIRST_THREE, resume: FIRST_THREE, wipe: [(B1,), (B2,)]}
USAGE = {
    pause: Usage(needs=("resume",), takes_broker_down=True),
    resume: Usage(needs=("pause",), is_endless=True),
    wipe: Usage(is_beyond_limits=True),
}
