"""Draws a cluster of the target protocol: its nodes, and the copies on their disks."""

from collections.abc import Collection, Iterator
from dataclasses import fields

from malachi_model.checker.support.differences import shown
from malachi_model.checker.support.wording import counted, printable
from malachi_model.extensions.target.explorer.target_copies import Column, columns_of
from malachi_model.extensions.target.explorer.target_harms import (
    lost_requests,
    marks_of,
    wrongly_answered,
)
from malachi_model.extensions.target.model.invariants.harms import cursor_text
from malachi_model.extensions.target.model.invariants.truth import (
    disk_name,
    range_name,
    request_name,
    segment_name,
)
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.simulator.nodes import Node
from malachi_model.extensions.target.model.simulator.transport import Network
from malachi_model.extensions.tools.explorer.views.picture import Box
from malachi_model.reference.target.closing import Closing
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Membership, RequestId
from malachi_model.reference.target.vnode import Vnode

WORDS = {
    "v1, f1, b1, c1": "A vnode, a frontend, a broker with its store, and a coordinator.",
    "p1.2": "The second request of the client p1.",
    "p1#2.3": "The part of the batch of the request p1.3 that belongs to the range r2.",
    "t/r0/s1": "The segment s1 in the range r0 of the topic t.",
    "on b1 b2 b3": "The disks that a segment lists. The first is its primary.",
    "proposed": "The vnode has chosen these disks for a new segment, which opens once a majority"
    " of them has replied.",
    "b1#2": "A new disk of the broker b1, after it lost one.",
    "retired": "A range that takes no more records, or a broker that gets no more copies.",
    "away 1 of 2": "The broker was suspected at one tick. After two, its copies move.",
    "[0: p1.1]": "The record at offset 0, which the request p1.1 produced.",
    "holds below 2": "The primary knows that this replica has the offsets 0 and 1.",
    "✓, acked 2": "Clients were told of the records below offset 2. These must never be lost.",
    "fence 2": "The copy ends at 2, and takes no more batches.",
    "missing": "This replica lacks a record that is acknowledged, or below the seal.",
    "✗, disk lost": "The segment still lists a disk that this broker has lost.",
    "cut off": "The record lies above the seal, so no consumer gets it.",
    "✗ lost, ✗ skipped": "A violation has harmed this record or this reply.",
    "closes": "The node fences a segment's replicas, levels their copies, and asks for the seal.",
    "seal 2": "The vnode has recorded the segment's end. Its last record has the offset 1.",
    "view": "A node's copy of a topic. It is often a little old.",
    "ring": "The vnodes that a node knows of. They divide the topics among them.",
    "tick": "A node's timer fires. The node repeats what has not been answered.",
    "suspects": "The brokers that a node takes for dead.",
    "inventory": "A store's list of the copies on its disk.",
    "source 0": "In a cursor, the first of the ranges that a consumer has to read.",
}
"""The words of the picture and of the steps, with their meanings, for the explorer's help."""

CLIENTS = "the clients"
"""The one place in the picture that all clients share. No node can have this name."""

Facts = Iterator[tuple[str, str]]


def draw_network(player: Player, requests: Collection[RequestId]) -> list[Box]:
    """Return the picture: those who ask, and those who list and store the segments."""
    network, layout = player.network, player.network.layout
    # A defect can give a new disk the id of a lost one.
    in_use = {network.store_of(each).disk for each in layout.brokers if each not in network.dead}
    proposed = [each.head for vnode in _vnodes(network) for each in vnode.proposals.values()]
    columns = list(
        columns_of(player.truth, player.losses.disks - in_use, marks_of(player), proposed)
    )
    membership = membership_of(network)

    def draw(name: str) -> Box:
        node = network.nodes[name]
        boxes = [
            *(Box("fact", *each) for each in _facts(node, membership)),
            *_segments(node, columns),
        ]
        state = "stopped" if name in network.stopped else ""
        note = "dead" if name in network.dead else state
        return Box("node", name, type(node).__name__.lower(), boxes, style=state, note=note)

    clients = Box("node", CLIENTS, boxes=list(_calls(player, requests)))
    callers = [clients, *map(draw, (*layout.frontends, *layout.coordinators))]
    ruler = Box("ruler", "offsets", boxes=[column.ruler() for column in columns])
    keepers = [*map(draw, sorted(layout.settings.tokens)), ruler, *map(draw, layout.brokers)]
    return [Box("callers", boxes=callers), Box("keepers", boxes=keepers)]


def membership_of(network: Network) -> Membership:
    """Return the newest membership that a vnode has."""
    return max((vnode.membership for vnode in _vnodes(network)), key=lambda each: each.version)


def _vnodes(network: Network) -> list[Vnode]:
    return [node for node in network.nodes.values() if isinstance(node, Vnode)]


def _segments(node: Node, columns: list[Column]) -> Iterator[Box]:
    """Yield what a store has of each segment, or what a vnode lists of it."""
    for column in columns:
        if isinstance(node, Store):
            yield column.copy_at(node)
        elif isinstance(node, Vnode):
            yield _listing(node, column)


def _listing(vnode: Vnode, column: Column) -> Box:
    """Draw a segment as a vnode lists or proposes it, or a gap if the vnode does neither."""
    range_id = column.segment.id.range_id
    entry, proposal = vnode.entries.get(range_id.topic), vnode.proposals.get(range_id)
    segment = None if entry is None else entry.topic.segment(column.segment.id)
    if segment is not None:
        text = wording.segment_text(segment).removeprefix(column.name).strip()
        style = "active" if segment.seal is None else "sealed"
    elif proposal is not None and proposal.head.id == column.segment.id:
        disks = " ".join(map(disk_name, proposal.head.replicas))
        text, style = f"on {disks}, proposed: {len(proposal.present)} present", "proposed"
    else:
        return Box("gap", column.name)
    lost = " ".join(map(disk_name, column.lost))
    return Box("listed", column.name, text, style=style, note=lost and f"lost: {lost}")


def node_values(player: Player) -> dict[str, str]:
    """Return every field of every node, apart from the settings."""
    return {
        f"{name}.{each.name}": shown(getattr(node, each.name), names=wording.NAMES)
        for name, node in player.network.nodes.items()
        for each in fields(node)
        if each.name != "settings"
    }


def _facts(node: Node, membership: Membership) -> Facts:
    match node:
        case Vnode():
            return _of_vnode(node)
        case Store():
            return _of_store(node, membership)
        case Frontend():
            return _of_frontend(node)
        case Coordinator():
            return _of_coordinator(node)


def _of_vnode(vnode: Vnode) -> Facts:
    if vnode.ring != {vnode.name}:
        yield "ring", " ".join(sorted(vnode.ring)) or "not joined"
    yield from (("hands over to", name) for name in sorted(vnode.handovers))
    for name in sorted(vnode.entries):
        topic, positions = vnode.entries[name].topic, vnode.entries[name].positions
        if not topic.exists:
            yield printable(name), "no such topic"
        for range_id in sorted(topic.logs):
            log = topic.logs[range_id]
            expired = f", expired below {log.start}" if log.start else ""
            yield (
                range_name(range_id),
                ("active" if topic.is_active(range_id) else "retired") + expired,
            )
        for group, range_id in sorted(positions):
            cursor = cursor_text(positions[group, range_id])
            yield f"{group} in {range_name(range_id)}", cursor
    for broker in vnode.membership.in_service(vnode.settings):
        counts = [count for (_, absent), count in vnode.absences.items() if absent == broker]
        if counts:
            yield broker, f"away {max(counts)} of {vnode.settings.grace}"
    if vnode.avoided:
        yield "avoids", " ".join(sorted(vnode.avoided))


def _of_store(store: Store, membership: Membership) -> Facts:
    note = ""
    if store.disk.broker in membership.retired:
        note = " (retired)"
    elif store.disk.broker not in membership.in_service(store.settings):
        note = " (not joined)"
    elif store.disk not in membership.first_disks(store.settings):
        note = " (new)"
    yield "disk", disk_name(store.disk) + note


def _of_frontend(frontend: Frontend) -> Facts:
    if frontend.joined:
        yield "ring", " ".join(sorted(frontend.joined))
    if frontend.suspects:
        yield "suspects", " ".join(sorted(frontend.suspects))
    for request in sorted(frontend.jobs):
        yield request_name(request), _job(frontend.jobs[request])
    for name in sorted(frontend.views):
        yield f"view of {name}", wording.topic_text(frontend.views[name])


def _job(job: Job) -> str:
    """Describe a request that a frontend is working on, and what it waits for."""
    parts = [wording.operation_text(job.operation)]
    if job.closing is not None:
        parts.append(f"closes {segment_name(job.closing.segment.id)}, {_fences(job.closing)}")
    elif job.segment is not None:
        parts.append(f"waits for {segment_name(job.segment.id)}")
    elif job.survey is not None:
        parts.append(f"has heard {' '.join(sorted([*job.survey.audits, *job.survey.inventories]))}")
    if job.ticks:
        parts.append(f"for {counted(job.ticks, 'tick')}")
    return "; ".join(parts)


def _fences(closing: Closing) -> str:
    ends = [f"{disk_name(it)} at {closing.ends[it]}" for it in sorted(closing.ends)]
    return f"fenced: {', '.join(ends) or 'none'}"


def _of_coordinator(coordinator: Coordinator) -> Facts:
    for segment_id in sorted(coordinator.closings):
        yield f"closes {segment_name(segment_id)}", _fences(coordinator.closings[segment_id])
    for broker in sorted(coordinator.transfers):
        tried = [key for key, transfer in coordinator.transfers[broker].items() if transfer.tries]
        yield f"fills {broker}", " ".join(map(segment_name, sorted(tried)))
    if coordinator.joined:
        yield "ring", " ".join(sorted(coordinator.joined))
    for name in sorted(coordinator.views):
        yield f"view of {name}", wording.topic_text(coordinator.views[name])
    if coordinator.inventories:
        yield (
            "inventories",
            " ".join(sorted(disk_name(it.disk) for it in coordinator.inventories.values())),
        )


def _calls(player: Player, requests: Collection[RequestId]) -> Iterator[Box]:
    lost, wrong = lost_requests(player), wrongly_answered(player)
    for call in (each for each in player.truth.calls.values() if each.request in requests):
        result = "no answer yet" if call.result is None else wording.result_text(call.result)
        name = request_name(call.request)
        text = f"{wording.operation_text(call.operation)} => {result}"
        if call.request in lost:
            yield Box("fact", name, f"{text}, ✗ lost", style="harmed")
        elif call.request in wrong:
            yield Box("fact", name, f"{text}, ✗ wrong", style="harmed")
        else:
            yield Box("fact", name, text)
