"""Asks each node of a running cluster what it has, and puts the answers together."""

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.target.runtime import folders, wire
from malachi_model.extensions.target.runtime.connection import Connection
from malachi_model.extensions.target.runtime.wire import Body, HostError, Inspected, Positions
from malachi_model.reference.target.messages import Inventory, Status
from malachi_model.reference.target.values import Address, Disk, Log, Segment, Topic
from malachi_model.spec.vocabulary import Group, RangeId

TIMEOUT_SECONDS = 5

Inventories = Mapping[Address, Inventory]


def status_of(root: Path) -> Body:
    """Return what `serve --status` prints as JSON. Raises CommandError and OSError."""
    formation = folders.read_formation(root) if (root / folders.FORMATION).exists() else None
    if formation is None or not folders.is_running(root):
        raise CommandError(f"no cluster runs in {root}: start one with `malachi-model serve DIR`")
    answers: dict[Address, Inspected] = {}

    def ask(name: Address) -> Body:
        address = (root / f"{name}.address").read_text("utf-8").strip()
        try:
            with closing(Connection(address, TIMEOUT_SECONDS, formation.cluster)) as connection:
                answers[name] = connection.inspect()
            state = "up"
        except HostError as error:
            state = "full" if error.code == wire.TOO_MANY_CONNECTIONS else "down"
        except OSError as error:
            state = "silent" if isinstance(error, TimeoutError) else "down"
        return {"name": name, "role": formation.roles[name], "address": address, "state": state}

    with ThreadPoolExecutor(len(formation.roles)) as pool:
        nodes = list(pool.map(ask, formation.roles))
    inventories = {name: it.inventory for name, it in answers.items() if it.inventory is not None}
    topics = None
    if (vnode := answers.get(folders.VNODE)) is not None:
        topics = [
            topic_status(it, vnode.positions, inventories) for it in vnode.topics if it.exists
        ]
    return {
        "cluster": formation.cluster,
        "nodes": nodes,
        "topics": topics,
        "damaged_files": [str(path) for path in folders.damaged_files(root)],
    }


def topic_status(topic: Topic, positions: Positions | None, inventories: Inventories) -> Body:
    """Return a topic's ranges, each with its segments and the lag of each group."""
    groups = sorted({group for group, range_id in positions or () if range_id.topic == topic.name})
    ranges = []
    for range_id, block in sorted(topic.metadata.ranges.items()):
        log = topic.logs[range_id]
        end = _end_of(log, inventories)
        lag = None
        if positions is not None and end is not None:
            lag = {group: _lag(topic, range_id, end, group, positions) for group in groups}
        ranges.append(
            {
                "seq": range_id.seq,
                "state": block.state.value,
                "key_start": block.key_start,
                "key_end": block.key_end,
                "start": log.start,
                "end": end,
                "lag": lag,
                "segments": [_segment(segment, inventories) for segment in log.segments],
            }
        )
    return {"name": topic.name, "ranges": ranges}


def _segment(segment: Segment, inventories: Inventories) -> Body:
    return {
        "seq": segment.id.seq,
        "start": segment.start,
        "seal": None if segment.seal is None else segment.seal.end,
        "copies": [_copy(segment, disk, inventories) for disk in segment.replicas],
    }


def _copy(segment: Segment, disk: Disk, inventories: Inventories) -> Body:
    inventory = inventories.get(disk.broker)
    if inventory is None or inventory.disk != disk:
        return {"broker": disk.broker, "state": "lost" if inventory else "unknown", "end": None}
    report = inventory.copies.get(segment.id)
    if report is None:
        return {"broker": disk.broker, "state": "empty", "end": segment.start}
    end = None if report.status is Status.DAMAGED else report.end
    return {"broker": disk.broker, "state": report.status.value, "end": end}


def _end_of(log: Log, inventories: Inventories) -> int | None:
    """Return the offset up to which a majority has reported a range's records."""
    head = log.head
    if head is None:
        return log.edge
    reported = (_copy(head, disk, inventories)["end"] for disk in head.replicas)
    ends: list[int] = sorted(end for end in reported if end is not None)
    return ends[-head.majority] if len(ends) >= head.majority else None


def _lag(topic: Topic, range_id: RangeId, end: int, group: Group, positions: Positions) -> int:
    """Count a range's own records that lie beyond the commits of a group."""

    def reached_through(reader: RangeId) -> int:
        cursor = positions.get((group, reader))
        source = topic.sources_of(reader).index(range_id)
        if cursor is None or cursor.source < source:
            return 0
        return cursor.offset if cursor.source == source else end

    # A group reads a retired range either itself, or as an ancestor of all of today's ranges.
    ranges = topic.metadata.ranges
    retired = {parent for block in ranges.values() for parent in block.parents}
    heirs = [heir for heir in ranges if heir not in retired and range_id in topic.sources_of(heir)]
    reached = max(reached_through(range_id), min(map(reached_through, heirs)))
    return max(0, end - max(reached, topic.logs[range_id].start))
