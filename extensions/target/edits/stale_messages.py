"""Chooses old messages that take a node's knowledge back to an earlier time.

One old duplicate seldom misleads a node that hears from several senders. For example, a coordinator
believes that a segment is empty only if the inventories of all replicas are older than its first
record. Random duplicates hardly ever agree like that, but a slow link in front of the node would
make them agree. So *stale news* is the same kind of message from every sender, as of one time.
"""

from collections.abc import Sequence
from random import Random

from malachi_model.extensions.target.model.simulator.actions import Deliver, MessageId
from malachi_model.extensions.target.model.simulator.transport import Played
from malachi_model.reference.target.values import Address


def draw_stale_news(dice: Random, played: Sequence[Played], node: Address) -> list[Played]:
    """Draw old messages to deliver to `node` again, from the steps that were `played`.

    It draws a kind of message and a past time, and returns the last message of that kind that had
    arrived from each sender by then.
    """
    by_kind: dict[str, list[tuple[MessageId, Played]]] = {}
    for arrival in played:
        if arrival.node == node and isinstance(arrival.action, Deliver):
            message_id = arrival.action.id
            by_kind.setdefault(message_id.kind, []).append((message_id, arrival))
    if not by_kind:
        return []
    arrivals = dice.choice([*by_kind.values()])
    earlier = arrivals[: dice.randint(1, len(arrivals))]
    last_by_sender = {message_id.sender: arrival for message_id, arrival in earlier}
    return list(last_by_sender.values())


def once_more(arrival: Played) -> Deliver:
    """Return the action that delivers a duplicate of a message that has arrived before."""
    assert isinstance(arrival.action, Deliver)
    return Deliver(arrival.action.id, is_old=True)
