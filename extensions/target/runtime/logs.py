"""The lines in a node's log: one for each thing that an operator would want to know."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from malachi_model.checker.support.wording import printable
from malachi_model.extensions.target.model.simulator.nodes import Event, Node
from malachi_model.extensions.target.runtime.links import Link
from malachi_model.reference.target.events import Damage, Delivery, Start
from malachi_model.reference.target.messages import MoveReplica, RecordSeal, Tail
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Address, Segment
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.vocabulary import SegmentId


def log(root: Path, node: Address, text: str) -> None:
    """Append a line to a node's log. A log that cannot be written stops nothing."""
    now = datetime.now().astimezone().isoformat(timespec="milliseconds")
    with suppress(OSError), (root / f"{node}.log").open("a", encoding="utf-8") as file:
        file.write(f"{now} {node} {printable(text)}\n")


def news_of(before: Node, event: Event, after: Node, links: Mapping[Address, Link]) -> str | None:
    """Return the line for a step, if it deserves one. A repeated message changes nothing."""
    cause = event.message if isinstance(event, Delivery) else event
    if isinstance(before, Store) and isinstance(after, Store):
        return _news_of_store(before, cause, after)
    if isinstance(cause, RecordSeal | MoveReplica):
        old, new = (_segment(vnode, cause.segment_id) for vnode in (before, after))
        if new is None or new == old:
            return None
        if isinstance(cause, MoveReplica):
            where = f"from a disk of {cause.old.broker} to one of {cause.new.broker}"
            return f"move: a replica of {_name(new.id)} has moved {where}"
        sealed = f"{_name(new.id)} is sealed at offset {cause.end}"
        primary = links[new.primary.broker]
        if primary.is_suspected or primary.broken_at >= new.opened_at:
            return f"failover: {sealed}, after its primary {new.primary.broker} stopped answering"
        return f"seal: {sealed}"
    return None


def _news_of_store(before: Store, cause: object, after: Store) -> str | None:
    match cause:
        case Start() if before.disk != after.disk:
            return f"format: the disk is empty, and gets the id {after.disk.id}"
        case Damage(segment_id):
            return f"damage: the copy of {_name(segment_id)} cannot be read, and has to be healed"
        case Tail(segment) if segment.seal is not None:
            old, new = before.copies.get(segment.id), after.copies.get(segment.id)
            if new is not None and (old is None or old.span.end < new.span.end):
                return f"heal: the copy of {_name(segment.id)} now ends at offset {new.span.end}"
    return None


def _segment(vnode: Node, segment_id: SegmentId) -> Segment | None:
    assert isinstance(vnode, Vnode)
    entry = vnode.entries.get(segment_id.range_id.topic)
    return None if entry is None else entry.topic.segment(segment_id)


def _name(segment_id: SegmentId) -> str:
    return f"{segment_id.range_id.topic}/r{segment_id.range_id.seq}/s{segment_id.seq}"
