"""The sandbox: a small cluster of the target protocol, with a producer and a consumer at work.

The two clients take turns, so that a viewer can follow each request. They keep no state of their
own. Their next request follows from the run so far, so a link only has to name the steps.
"""

from collections.abc import Collection
from dataclasses import replace

from malachi_model.extensions.target.explorer.target_routine import next_by_itself
from malachi_model.extensions.target.model.invariants.truth import request_name
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.stage import TOPIC, small_layout
from malachi_model.extensions.target.model.simulator.actions import Action, Ask, Deliver, MessageId
from malachi_model.extensions.target.model.simulator.nodes import Layout
from malachi_model.reference.target.messages import Consume, LastPage, Probe, Produce
from malachi_model.reference.target.values import Settings, owns
from malachi_model.spec.vocabulary import START, Page, RangeId, Record

PRODUCER, CONSUMER = WORKING_CLIENTS = ("p1", "p2")
FRONTEND = "f1"
KEY = b"a"
PAGE_SIZE = 10
OPENING_REQUESTS = 5
"""The sandbox opens with two records written and read, and a third on its way."""
MOST_OPENING_STEPS = 300
"""The opening also ends here, in case edited roles never come to rest."""
ABOUT = (
    f"The client {PRODUCER} produces records, and {CONSUMER} consumes them."
    " Click a broker to crash it or to destroy its disk, and watch the cluster recover."
)


def sandbox_layout(grace: int) -> Layout:
    """Return the smallest cluster that can heal after a broker has died."""
    large = small_layout(brokers=4)
    settings = Settings(large.settings.first_disks, grace=grace)
    return replace(large, settings=settings, frontends=(FRONTEND,), coordinators=("c1",))


def play_opening(player: Player) -> tuple[Action, ...]:
    """Play and return the steps that have already happened when the sandbox opens."""
    for _ in range(MOST_OPENING_STEPS):
        action = next_in_sandbox(player)
        if action is None or player.violations or len(player.truth.calls) == OPENING_REQUESTS:
            break
        player.do(action)
    return tuple(played.action for played in player.played)


def next_in_sandbox(player: Player, held: Collection[MessageId] = ()) -> Action | None:
    """Return what the cluster does next, or else a client's request; None if nobody can act."""
    request = next_request(player)
    if request is not None and _was_uneventful(player):
        # Ticks would only add polling to the run, which is replayed for every frame.
        return request
    return next_by_itself(player, held) or request


def next_request(player: Player) -> Ask | None:
    """Return the request of the client whose turn it is, or None if it cannot make one.

    A client gives up on its last request once the cluster has lost all trace of it.
    """
    network = player.network
    active = player.truth.topic(TOPIC).range_for(KEY)
    ends = {end for message_id in network.in_flight for end in (message_id.sender, message_id.to)}
    if active is None or FRONTEND in network.stopped or ends.intersection(WORKING_CLIENTS):
        return None
    turns = [request.client for request in player.truth.calls if request.client in WORKING_CLIENTS]
    if turns and turns[-1] == PRODUCER:
        return Ask(player.next_request(CONSUMER), FRONTEND, _next_consume(player, active))
    request = player.next_request(PRODUCER)
    record = Record(KEY, request_name(request).encode())
    return Ask(request, FRONTEND, Produce(TOPIC, (record,)))


def _next_consume(player: Player, active: RangeId) -> Consume:
    """Continue after the consumer's last page, and follow its key through splits and merges."""
    ranges = player.truth.topic(TOPIC).metadata.ranges
    for call in reversed(list(player.truth.calls.values())):
        consume, page = call.operation, call.result
        if call.request.client != CONSUMER or not isinstance(consume, Consume):
            continue
        if consume.range_id not in ranges:
            # The topic was deleted, and has been created again.
            break
        if isinstance(page, LastPage):
            for successor in page.successors:
                if owns(ranges[successor.range_id], KEY):
                    return Consume(successor.range_id, successor.cursor, PAGE_SIZE)
        if isinstance(page, Page):
            return Consume(consume.range_id, page.cursor, PAGE_SIZE)
    return Consume(active, START, PAGE_SIZE)


def _was_uneventful(player: Player) -> bool:
    """Whether the last request was answered with no fault, no tick and no new segment."""
    if player.network.in_flight:
        return False
    for played in reversed(player.played):
        match played.action:
            case Ask(request) if request.client in WORKING_CLIENTS:
                return player.truth.calls[request].result is not None
            # A vnode sends a `Probe` before it opens a segment.
            case Deliver() if not isinstance(played.message, Probe):
                continue
            case _:
                return False
    return True
