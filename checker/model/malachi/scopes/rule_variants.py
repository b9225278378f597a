"""The variants of `Rules` that some scopes use."""

from typing import Any

from malachi_model.checker.invariants.projection import segments_in
from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.checker.rules.rules import NOW, Rules
from malachi_model.reference import store, vnodes
from malachi_model.reference.calling import Healing
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, RegisterSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, ReadReply, SegmentExists
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Count, Offset, SegmentId


def keep_the_newest(front: Frontend, segment_id: SegmentId) -> bool:
    """Return whether a segment may expire under the rule that the last listed one is kept."""
    return segments_in(front.view, TOPIC)[-1][0] != segment_id


def keep_the_latch(copies: Any) -> Any:  # noqa: ANN401 - the `Copies` of a small model
    """Return a segment's copies without their records, each fenced at its end."""
    primary, majority = _empty_fenced_log(copies.primary), _empty_fenced_log(copies.majority)
    return replace(copies, primary=primary, majority=majority)


def register_above_the_listed(view: View, request: Command) -> tuple[View, CommandReply]:
    """Apply a command, but register a segment only if its id is above all ids in its range."""
    if isinstance(request, RegisterSegment):
        listing = segments_of(metadata_of(view, request.range_id.topic), request.range_id)
        if listing and request.segment_id <= listing[-1][0]:
            return view, SegmentExists()
    return vnodes.command(view, request, NOW)


def _empty_fenced_log(log: Log) -> Log:
    """Return a fenced log without records that starts where `log` ends."""
    closed, _, _ = store.fence(log)
    return Log(closed.end, (), closed.latch)


def serve_what_a_majority_holds(
    held: Map[Broker, Log],
    replica_set: tuple[Broker, ...],
    broker: Broker,
    offset: Offset,
    at_most: Count,
) -> ReadReply:
    """[RDG-37] Serve a read, but only with records that a majority of the replicas holds."""
    if broker not in held:
        return store.serve(None, offset, at_most)
    log = held[broker]
    ends = [_shared_end(log, held.get(each)) for each in replica_set]
    # The highest end that a majority has reached: of three ends, the second highest.
    sure = sorted(ends, reverse=True)[len(replica_set) // 2]
    return store.serve(replace(log, records=log.records[: sure - log.start]), offset, at_most)


def _shared_end(log: Log, other: Log | None) -> Offset:
    """Return the offset up to which another copy holds the same records as `log`."""
    shared = log.start
    for one, same in zip(log.records, () if other is None else other.records, strict=False):
        if one != same:
            break
        shared = Offset(shared + 1)
    return shared


def in_set_order(healed: Healing) -> tuple[Broker, ...]:
    """Return a healed replica set: the survivors in their order, and then the new replica."""
    kept = tuple(each for each in healed.replica_set if each != healed.dead)
    return (*kept, healed.spare)


LATCHED = Rules(remove_copies=keep_the_latch)
"""Rules under which a broker remembers that a deleted copy was fenced."""
REMEMBERED = Rules(
    command=register_above_the_listed, may_expire=keep_the_newest, remove_copies=keep_the_latch
)
"""The rules under which an expired segment's end, id and fence are not forgotten."""
