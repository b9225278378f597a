"""Draws a cluster of the target protocol: a card for each node, and one for the clients."""

from collections.abc import Collection, Iterator
from dataclasses import fields

from malachi_model.checker.model.network import wording
from malachi_model.checker.model.network.nodes import Node
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.truth import (
    disk_name,
    range_name,
    request_name,
    segment_name,
)
from malachi_model.checker.support.wording import counted, printable
from malachi_model.checker.tools.explorer.picture import MOST_RECORDS, Box
from malachi_model.reference.target.closing import Closing
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import RequestId, Span
from malachi_model.reference.target.vnode import Vnode

WORDS = {
    "v1, f1, b1, c1": "A vnode, a frontend, a broker with its store, and a coordinator.",
    "p1.2": "The second request of the client p1.",
    "t/r0/s1": "The segment s1 in the range r0 of the topic t.",
    "on b1 b2 b3": "The disks that a segment lists. The first is its primary.",
    "b1#2": "A new disk of the broker b1, after it lost one.",
    "[0: p1.1]": "The record at offset 0, which the request p1.1 produced.",
    "holds below 2": "The primary knows that this replica has the offsets 0 and 1.",
    "fenced": "The copy takes no more batches.",
    "closes": "The node fences a segment's replicas, levels their copies, and asks for the seal.",
    "sealed at 2": "The vnode has recorded the segment's end. Its last record has the offset 1.",
    "view": "A node's copy of a topic. It is often a little old.",
    "ring": "The vnodes that a node knows of. They divide the topics among them.",
    "tick": "A node's timer fires. The node repeats what has not been answered.",
    "suspects": "The brokers that a node takes for dead.",
    "inventory": "A store's list of the copies on its disk.",
    "cursor 0.1": "A consumer goes on at offset 1, in the first of the ranges that it has to read.",
}
"""The words of the picture and of the steps, with their meanings, for the explorer's help."""

Facts = Iterator[tuple[str, str]]


def draw_network(player: Player, requests: Collection[RequestId]) -> list[Box]:
    """Return the picture: a card for each node, and one with these requests of the clients."""
    network, layout = player.network, player.network.layout

    def card(name: str) -> Box:
        node = network.nodes[name]
        title, state = f"{type(node).__name__} {name}", "stopped" * (name in network.stopped)
        return Box("card", title, state, [Box("fact", *each) for each in _facts(node)])

    rows = (
        sorted(layout.settings.tokens),
        (*layout.frontends, *layout.coordinators),
        layout.brokers,
    )
    picture = [Box("cards", boxes=[card(name) for name in row]) for row in rows]
    if calls := [Box("fact", *each) for each in _calls(player, requests)]:
        picture.append(Box("cards", boxes=[Box("card", "Clients", boxes=calls)]))
    return picture


def node_values(player: Player) -> dict[str, str]:
    """Return every field of every node as Python prints it, apart from the settings."""
    return {
        f"{name}.{each.name}": repr(getattr(node, each.name))
        for name, node in player.network.nodes.items()
        for each in fields(node)
        if each.name != "settings"
    }


def _facts(node: Node) -> Facts:
    match node:
        case Vnode():
            return _of_vnode(node)
        case Store():
            return _of_store(node)
        case Frontend():
            return _of_frontend(node)
        case Coordinator():
            return _of_coordinator(node)


def _of_vnode(vnode: Vnode) -> Facts:
    yield "ring", " ".join(sorted(vnode.ring)) or "it has not joined"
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
            for segment in log.segments:
                title, _, rest = wording.segment_text(segment).partition(" ")
                yield title, f"from {segment.start}, {rest}"
        for group, range_id in sorted(positions):
            cursor = wording.cursor_text(positions[group, range_id])
            yield f"{group} in {range_name(range_id)}", cursor


def _of_store(store: Store) -> Facts:
    if store.disk.id:
        yield "disk", disk_name(store.disk)
    for segment_id in sorted(store.copies):
        copy, lead = store.copies[segment_id], store.leads.get(segment_id)
        parts = [copy.status.value, _records(copy.span)]
        if lead is not None:
            parts += [f"{disk_name(it)} holds below {lead.held[it]}" for it in sorted(lead.held)]
            parts += [f"{request_name(it.answer.request)} waits" for it in lead.waiters]
        yield segment_name(segment_id), ", ".join(parts)


def _records(span: Span) -> str:
    """Name each record by its offset and its request."""
    cells = [f"[{at}: {request_name(it)}]" for at, it in enumerate(span.requests, span.start)]
    if len(cells) > MOST_RECORDS:
        cells[:-MOST_RECORDS] = [counted(len(cells) - MOST_RECORDS, "earlier record")]
    return " ".join(cells) or "empty"


def _of_frontend(frontend: Frontend) -> Facts:
    if frontend.joined:
        yield "ring", " ".join(sorted(frontend.joined))
    if frontend.suspects:
        yield "suspects", " ".join(sorted(frontend.suspects))
    for name in sorted(frontend.views):
        yield f"view of {name}", wording.topic_text(frontend.views[name])
    for request in sorted(frontend.jobs):
        yield request_name(request), _job(frontend.jobs[request])


def _job(job: Job) -> str:
    parts = [wording.operation_text(job.operation)]
    if job.closing is not None:
        parts.append(f"closes {segment_name(job.closing.segment.id)}, {_fences(job.closing)}")
    elif job.segment is not None:
        parts.append(f"waits for {segment_name(job.segment.id)}")
    if job.ticks:
        parts.append(f"for {counted(job.ticks, 'tick')}")
    return "; ".join(parts)


def _fences(closing: Closing) -> str:
    ends = [f"{disk_name(it)} at {closing.ends[it]}" for it in sorted(closing.ends)]
    return f"fenced: {', '.join(ends) or 'none'}"


def _of_coordinator(coordinator: Coordinator) -> Facts:
    if coordinator.joined:
        yield "ring", " ".join(sorted(coordinator.joined))
    for name in sorted(coordinator.views):
        yield f"view of {name}", wording.topic_text(coordinator.views[name])
    if coordinator.inventories:
        yield "inventories", " ".join(sorted(coordinator.inventories))
    for segment_id in sorted(coordinator.closings):
        yield f"closes {segment_name(segment_id)}", _fences(coordinator.closings[segment_id])


def _calls(player: Player, requests: Collection[RequestId]) -> Facts:
    for call in (each for each in player.truth.calls.values() if each.request in requests):
        result = "no answer yet" if call.result is None else wording.result_text(call.result)
        yield request_name(call.request), f"{wording.operation_text(call.operation)} => {result}"
