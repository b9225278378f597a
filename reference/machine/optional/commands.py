"""Faults of the control plane: commands that are lost or late, and vnodes that move or are silent.

A command is sent in the middle of a step. So its fault is an earlier step, which seals its fate.
"""

from collections.abc import Callable
from copy import copy
from dataclasses import dataclass

from malachi_model.reference import repairs, vnodes
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.hashing import position_of
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import TOPIC, State, require
from malachi_model.reference.repairs import Versions
from malachi_model.reference.vnodes import View
from malachi_model.spec.additions import Usage
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Failed
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import VnodeId

ANSWERED, LOST, LATE = "answered", "lost", "late"


@dataclass
class WithTimeouts(State):
    """A state in which a command may time out."""

    fates: tuple[str, ...] = ()
    """What will happen to the next commands."""
    versions: Versions = Map()
    """The count of operators' commands, with which a repair refuses a late one (REP-22)."""

    def tell(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Apply a command, unless it times out."""
        fate = self.fates[0] if self.fates else ANSWERED
        self.fates = self.fates[1:]
        if fate == LATE:
            self.send(land, command, repairs.version_for(self.versions, command))
        if fate != ANSWERED:
            return view, Failed("timeout")
        view, reply = super().tell(view, command)
        _count(self, command, reply)
        return view, reply


def lose_command(state: WithTimeouts, after: int) -> None:
    """After so many more commands, one will never reach the control plane."""
    require(not state.fates)
    state.fates = (*[ANSWERED] * after, LOST)


def delay_command(state: WithTimeouts, after: int) -> None:
    """After so many more commands, one will time out, and reach the control plane at any time."""
    require(not state.fates)
    state.fates = (*[ANSWERED] * after, LATE)


def land(state: State, command: Command, version: int) -> None:
    """A late command arrives, and nobody hears the reply."""
    assert isinstance(state, WithTimeouts), "only that sends this message"
    is_outdated = state.rules.is_outdated
    if not (is_outdated and is_outdated(version, repairs.version_for(state.versions, command))):
        state.control, reply = state.rules.command(state.control, command)
        _count(state, command, reply)


def _count(state: WithTimeouts, command: Command, reply: CommandReply) -> None:
    if state.rules.count_version:
        state.versions = state.rules.count_version(state.versions, command, reply)


def split_vnode(state: State) -> None:
    """The topic moves to a second vnode, in one step."""
    require(len(state.control.ring) == 1)
    token = position_of(TOPIC.encode(), 1 << vnodes.RING_BITS)
    state.control = vnodes.split_vnode(state.control, VnodeId("vnode_1"), token)


def miss(state: State) -> None:
    """A frontend refreshes, but the topic's vnode does not answer."""
    silent = vnodes.route(state.control, TOPIC)
    assert silent is not None, "the ring has a vnode"
    view = replace(state.control, vnodes=state.control.vnodes.set(silent, vnodes.NOTHING))
    state.cancel(actions.install)
    state.front = state.rules.install(state.front, PendingRead(view, frozenset([silent])))


def topic_stays_known(state: State) -> str | None:
    """No frontend forgets that the topic exists."""
    for frontend, front in sorted(state.frontends.items()):
        if not state.rules.active_range_ids(front, TOPIC):
            return f"{frontend} says that the topic does not exist"
    return None


def settled(original: Callable[[State], State], state: WithTimeouts) -> State:
    """No further command times out."""
    calm = copy(state)
    calm.fates = ()
    return original(calm)


SPONTANEOUS = {
    lose_command: [(0,), (1,)],
    delay_command: [(0,), (1,)],
    split_vnode: [()],
    miss: [()],
}
TO_BROKERS = (land,)
ALWAYS = (topic_stays_known,)
USAGE = {delay_command: Usage(sends=(land,))}
