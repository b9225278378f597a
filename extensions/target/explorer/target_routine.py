"""What a cluster of the target does when it is left alone, and which of that is routine polling."""

from collections.abc import Collection, Iterator
from functools import cache

from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.stage import small_layout
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    Ask,
    Deliver,
    Elapse,
    Fire,
    MessageId,
)
from malachi_model.extensions.target.model.simulator.revisions import FIRST
from malachi_model.extensions.target.model.simulator.transport import Network, Played
from malachi_model.reference.target.messages import AddVnode, Replicate, RetireBroker
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.vocabulary import Broker, VnodeId

MOST_IDLE_MESSAGES = 50
"""So many messages at most follow one action in the cluster that shows what is routine."""

Traffic = tuple[type, type, str]
"""A kind of message, after the roles of its sender and its receiver."""


def ticks(player: Player) -> Iterator[Fire]:
    """Yield a tick of each running node that has work at one. It suspects the stopped brokers."""
    network, layout = player.network, player.network.layout
    dead = frozenset(each for each in layout.brokers if each in network.stopped)
    stores = () if layout.revision == FIRST else layout.brokers
    for node in (*layout.frontends, *layout.coordinators, *sorted(player.truth.joined), *stores):
        if node not in network.stopped:
            yield Fire(node, dead)


def next_by_itself(player: Player, held: Collection[MessageId] = ()) -> Action | None:
    """Return the arrival of the oldest message, or else a tick; None if the cluster is at rest.

    Polling comes last. Its answers are then up to date, and no node does its work twice.
    """
    network = player.network
    free = [each for each in network.in_flight if each not in held]
    if free:
        return Deliver(min(free, key=lambda each: is_polling(network, each)))
    return _next_tick(player)


def _next_tick(player: Player) -> Fire | None:
    """Return the tick that has waited longest, or None if a round of ticks has changed no node."""
    waiting = list(ticks(player))
    earlier = dict(player.network.nodes)
    # Walk back through the run, and strike off each tick that has fired. `earlier` rewinds the
    # nodes. Reaching the last tick that is left means that a whole round has been seen.
    for played in reversed(player.played):
        action = played.action
        if not isinstance(action, Deliver | Fire):
            break
        if played.node is not None and played.before is not None:
            earlier[played.node] = played.before
        if waiting == [action]:
            return None if earlier == player.network.nodes else waiting[0]
        waiting = [tick for tick in waiting if tick != action]
    return waiting[0] if waiting else None


def is_polling(network: Network, message_id: MessageId) -> bool:
    """Whether an idle cluster sends such a message too, or it is a reminder."""
    message = network.sent.get(message_id)
    if isinstance(message, Replicate) and not message.span.records:
        # A stopped follower gets one at each tick.
        return True
    return _traffic(network, message_id) in _idle_traffic()


def is_routine(network: Network, played: Played) -> bool:
    """Whether an action only moves the polling on."""
    match played.action:
        case Deliver(message_id, is_repeated=False, is_old=False):
            is_usual = is_polling(network, message_id)
        case action:
            is_usual = isinstance(action, Fire | Elapse)
    return is_usual and all(is_polling(network, sent.id) for sent in played.sent)


def _traffic(network: Network, message_id: MessageId) -> Traffic:
    nodes = network.nodes
    return type(nodes.get(message_id.sender)), type(nodes.get(message_id.to)), message_id.kind


@cache
def _idle_traffic() -> frozenset[Traffic]:
    """Return the kinds of messages that a round of ticks causes in a cluster with no work."""
    network = Network(small_layout(brokers=4))
    # Vnodes tell each other of the brokers only once these have changed.
    _settled(network, Ask(RequestId("p1", 1), "f1", AddVnode(VnodeId("v2"))))
    _settled(network, Ask(RequestId("p1", 2), "f1", RetireBroker(Broker("b4"))))
    for node in network.nodes:
        _settled(network, Fire(node))
    sent = [message_id for node in network.nodes for message_id in _settled(network, Fire(node))]
    return frozenset(_traffic(network, message_id) for message_id in sent)


def _settled(network: Network, action: Action) -> list[MessageId]:
    """Carry out an action, and deliver and return the messages that follow from it."""
    network.do(action)
    arrived: list[MessageId] = []
    while network.in_flight and len(arrived) < MOST_IDLE_MESSAGES:
        arrived.append(next(iter(network.in_flight)))
        network.do(Deliver(arrived[-1]))
    return arrived
