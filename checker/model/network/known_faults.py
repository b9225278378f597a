"""The faults that the target protocol is known to have, and the signature of each.

A signature names the cause of a fault, and covers only the requests and segments that this cause
blocks. The same harm from another cause is a breach. No signature covers a promise of safety.
"""

from collections.abc import Mapping, Sequence
from itertools import pairwise

from malachi_model.checker.model.network.actions import Ask, Deliver, Fire, Restart
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.service_invariants import (
    BACKLOG_INVARIANTS,
    Answered,
    Backlog,
    Starved,
)
from malachi_model.checker.model.network.transport import Played
from malachi_model.checker.model.network.truth import Call, Truth, name_of
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import (
    Consume,
    Formatted,
    MoveReplica,
    Produce,
    Roll,
    Served,
    TopicCommand,
    Unavailable,
)
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Disk, Log, Segment, owns
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.vocabulary import Broker

KNOWN_FAULTS: Mapping[str, str] = {
    "dead-head": "a head opens on disks that are already lost, and nobody can ever close it",
    "last-copy": "a move lists a spare that was just lost, and the last whole copy is given up",
    "quiet-half": "a consume times out on its parent's other records, and each retry begins again",
}
UNJUDGED_FAULTS = ("wild-cursor", "storms")
"""No promise covers these, so no run can meet them."""
WARNINGS = 3
"""A node knows that a broker is dead when so many ticks in a row have suspected it."""


def known_fault_in(player: Player, unserved: Answered | Backlog | Starved) -> str | None:
    """Return the known fault that explains why a promise of service is broken, if there is one."""
    if isinstance(unserved, Starved):
        return "quiet-half" if _is_quiet_half(player, unserved.call) else None
    truth = player.truth
    down = frozenset(truth.stores) - unserved.live
    stuck: dict[Segment, str] = {}
    for segment in truth.listed():
        # Service is due, so no fault has taken this majority: lost disks were listed.
        if not player.losses.has_majority(segment, down):
            if segment.seal is None and _is_dead_head(player, segment, down):
                stuck[segment] = "dead-head"
            if segment.seal is not None and _is_last_copy(player, segment, down):
                stuck[segment] = "last-copy"
    if isinstance(unserved, Answered):
        return next((stuck[each] for each in stuck if _blocks(truth, each, unserved.call)), None)
    rest = unserved._replace(segments=unserved.segments - {segment.id for segment in stuck})
    if any(invariant(truth, rest) for invariant in BACKLOG_INVARIANTS):
        return None
    return min(stuck.values(), default=None)


def _blocks(truth: Truth, segment: Segment, call: Call) -> bool:  # noqa: PLR0911 - one case for each operation
    """Whether a request has timed out that needs this segment."""
    range_id, operation = segment.id.range_id, call.operation
    if not isinstance(call.result, Unavailable) or name_of(operation) != range_id.topic:
        return False
    if isinstance(operation, Consume):
        return range_id in truth.sources(operation.range_id)
    if segment.seal is not None:
        return False
    if isinstance(operation, Produce):
        block = truth.block(range_id)
        owner = truth.topic(range_id.topic).range_for(operation.records[0].key)
        if owner is None:
            return block is not None and owns(block, operation.records[0].key)
        return range_id in truth.sources(owner)
    if isinstance(operation, TopicCommand):
        return not truth.topic(range_id.topic).is_active(range_id)
    return operation == Roll(range_id)


# dead-head


def _is_dead_head(player: Player, head: Segment, down: frozenset[Broker]) -> bool:
    """Whether a head has opened without a majority, at a vnode that could not know better."""
    steps = _up_to_the_opening(player, head)
    unnoticed = [
        disk
        for disk in set(head.replicas) - player.losses.intact(head, down)
        if (
            _is_death_unnoticed(player, steps, disk.broker, down)
            if disk.broker in down
            else _is_new_disk_unnoticed(player, steps, disk)
        )
    ]
    return len(head.replicas) - len(unnoticed) < player.losses.majority


def _up_to_the_opening(player: Player, head: Segment) -> Sequence[Played]:
    """Return the steps of a run, up to and with the one in which a vnode has opened a head."""
    range_id, count = head.id.range_id, 0
    for number, played in enumerate(player.played, 1):
        if isinstance(played.before, Vnode) and range_id.topic in played.before.entries:
            log = played.before.entries[range_id.topic].topic.logs.get(range_id, Log())
            if log.next_seq > head.id.seq:
                break
            count = number
    return player.played[:count]


def _is_new_disk_unnoticed(player: Player, steps: Sequence[Played], lost: Disk) -> bool:
    """Whether the news that a disk is replaced has reached the vnode, but after the opening."""
    opener = steps[-1].before
    assert isinstance(opener, Vnode)
    today = player.network.nodes[opener.name]
    assert isinstance(today, Vnode)
    was_told = any(
        played.node == opener.name
        and isinstance(played.message, Formatted)
        and played.message.old == lost
        for played in steps
    )
    return not was_told and lost in opener.disks.values() and lost not in today.disks.values()


def _is_death_unnoticed(
    player: Player, steps: Sequence[Played], dead: Broker, down: frozenset[Broker]
) -> bool:
    """Whether the node that asked for a head was not warned of a broker, or of too many others."""
    opening, truth = steps[-1], player.truth
    if not isinstance(opening.action, Deliver):
        return False
    asker = opening.action.id.sender
    suspects: frozenset[Broker] = getattr(opening.message, "suspects", frozenset())
    if dead in suspects:
        today = player.network.nodes[asker]
        if isinstance(today, Frontend):
            # A false suspicion that never ends is another fault.
            primaries = {each.primary.broker for each in truth.listed() if each.seal is None}
            suspects -= today.suspects - down - primaries
        return len(truth.stores) - len(suspects) < truth.settings.replicas
    warnings = 0
    for played in steps:
        if played.node == asker and isinstance(played.action, Fire | Restart):
            is_warned = isinstance(played.action, Fire) and dead in played.action.suspects
            warnings = warnings + 1 if is_warned else 0
        if any(envelope.id == opening.action.id for envelope in played.sent):
            break
    return warnings < WARNINGS


# last-copy


def _is_last_copy(player: Player, segment: Segment, down: frozenset[Broker]) -> bool:
    """Whether no listed copy is whole, after a move in due order to a copy that a fault has hit."""
    truth, intact = player.truth, player.losses.intact(segment, down)
    if any(truth.is_whole(disk, segment) for disk in intact):
        return False
    for before, after in pairwise(truth.history(segment.id.range_id.topic)):
        move, was = after.cause, before.topic.segment(segment.id)
        if (
            isinstance(move, MoveReplica)
            and was is not None
            and (move.segment_id, move.moves) == (was.id, was.moves)
            and move.new in set(segment.replicas) - intact
            and _was_whole(player, move.new, segment)
        ):
            return True
    return False


def _was_whole(player: Player, disk: Disk, segment: Segment) -> bool:
    assert segment.seal is not None
    return any(
        isinstance(played.before, Store)
        and played.before.disk == disk
        and segment.id in played.before.copies
        and played.before.copies[segment.id].span.end >= segment.seal.end
        for played in player.played
    )


# quiet-half


def _is_quiet_half(player: Player, call: Call) -> bool:
    """Whether a consume has timed out while it was still passing the records of other ranges."""
    assert isinstance(call.operation, Consume)
    block = player.truth.block(call.operation.range_id)
    if block is None or not isinstance(call.result, Unavailable):
        return False
    frontend, ticks = None, 0
    first_served: dict[object, int] = {}
    for played in player.played:
        action, message = played.action, played.message
        if isinstance(action, Ask) and action.request == call.request:
            frontend = action.frontend
        elif isinstance(action, Fire) and action.node == frontend:
            ticks += 1
        elif isinstance(message, Served) and message.request == call.request:
            if ticks >= player.truth.settings.timeout:
                break
            if any(owns(block, record.key) for record in message.span.records):
                return False
            first_served.setdefault((message.segment_id, message.span.start), ticks)
    # It has read on at the pace of the links, and not only at its ticks.
    return len(first_served) > ticks >= player.truth.settings.timeout
