"""What Malachi's `Broker` does where the model of today's Malachi is less exact.

The model has two of our repairs whole, and makes only the calls that a client can cause. A test
makes every call, and compares every field. These wrappers fill that gap. Like a repair, each takes
the function that it wraps before the call's arguments, of which the callbacks come last.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from malachi_model.checker.calls.freedoms import entry_of
from malachi_model.checker.invariants.projection import sources_of
from malachi_model.checker.rules.rules import Function
from malachi_model.reference import producing, rolling, today
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, SetSegmentReplicas
from malachi_model.spec.replies import CommandReply, Eof, Ok, ReadFun, Records, Refusal, Sealed
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Count,
    Cursor,
    Dispatch,
    Offset,
    Origin,
    Page,
    RangeId,
    Record,
    Segment,
    SegmentId,
    Skip,
    Source,
    TopicName,
)


class RecordsInOrder(tuple[Record, ...]):  # noqa: SLOT001 - a tuple can have no slots
    """The records of a produce, with the ranges that the frontend was seen to take first."""

    first: Sequence[RangeId] = ()


def route_in_order(
    front: Frontend, topic: TopicName, records: Sequence[Record]
) -> producing.Groups | Refusal:
    """[PRD-7] Group records by range, in the order that they ask for, or else ascending."""
    groups = producing.route(front, topic, records)
    if isinstance(groups, Refusal) or not isinstance(records, RecordsInOrder):
        return groups
    order = [*records.first, *dict(groups)]
    return sorted(groups, key=lambda group: order.index(group[0]))


def move_heads_if_accepted(
    heal: Function, front: Frontend, commands: Iterable[Command], tell: CommandFun
) -> object:
    """[REP-14] Give a cached head new replicas exactly if the control plane accepts its move."""
    replicas = {head.id: head.replica_set for head in front.heads.values()}

    def send(held: View, command: Command) -> tuple[View, CommandReply]:
        view, reply = tell(held, command)
        if isinstance(command, SetSegmentReplicas) and reply == Ok():
            replicas[command.segment_id] = command.replica_set
        return view, reply

    after, reply = heal(front, commands, send)
    heads = {key: replace(head, replica_set=replicas[head.id]) for key, head in after.heads.items()}
    return replace(after, heads=after.heads.update(heads)), reply


def mark_refused_produce(produce: Function, front: Frontend, *given: Any) -> object:  # noqa: ANN401 - those of the call
    """[TDY-6] Set the mark also when `produce` handles a `sealed` refusal itself."""
    topic, records, replicate_fun, *callbacks = given
    sent: list[Dispatch] = []

    def replicate(dispatch: Dispatch) -> object:
        sent.append(dispatch)
        return replicate_fun(dispatch)

    after, reply = produce(front, topic, records, replicate, *callbacks)
    if not (sent and isinstance(reply, Sealed)):
        return after, reply
    refusal = sent[-1].range_id, sent[-1].segment_id, reply.end_offset
    marked = today.copy_counters_to_durable(rolling.forget_sealed, front, *refusal)
    return replace(after, durable=marked.durable), reply


def recover_end_and_mark(
    seed: Function, front: Frontend, range_id: RangeId, end: Offset, *given: object
) -> Frontend:
    """[TDY-13] Take a recovered end as what a majority holds, as an adapter is told to."""
    return today.recover_mark(seed, seed(front, range_id, end, *given), range_id, end)


def read_heads_to_the_counter(read: Function, front: Frontend, *given: Any) -> object:  # noqa: ANN401 - those of any read
    """[TDY-5] Read no record of an active segment at or above the offset counter."""
    *arguments, read_fun = given

    def below(broker: Broker, segment_id: SegmentId, offset: Offset, most: int) -> object:
        segment = entry_of(front, segment_id)
        if segment is not None and segment.length is None:
            most = min(most, front.offsets.get(segment_id.range_id, 0) - offset)
        return read_fun(broker, segment_id, offset, most) if most > 0 else Eof()

    return read(front, *arguments, below)


def begin_at_first_stored(
    read: Function, front: Frontend, range_id: RangeId, *given: object
) -> object:
    """[RDG-2] Raise an offset to the first listed one before it is compared with the counter."""
    for source in sources_of(front, range_id):
        listed = _listed(front, source)
        if listed and 0 < front.offsets.get(source, 0) <= listed[0].start_offset:
            front = replace(front, offsets=front.offsets.set(source, Offset(0)))
    return read(front, range_id, *given)


def stop_any_read_at_gap(
    read: Function, front: Frontend, range_id: RangeId, *given: object
) -> object:
    """[TDY-19] Apply that rule to any read: from a cursor, from an offset or from the start."""
    start = given[0] if isinstance(given[0], Cursor) else Cursor(0, Offset(0))
    if isinstance(offset := given[0], int):
        start = Cursor(len(today.ancestors_of(front, range_id)), Offset(offset))
        # Only this read does not begin at the first listed offset, so it has one more gap.
        listed = _listed(front, range_id)
        if listed and listed[0].length == 0 and offset < listed[0].start_offset:
            front = replace(front, offsets=front.offsets.set(range_id, Offset(0)))
    stopping = today.stop_at_gap_before_empty(lambda seen, *_: seen, front, range_id, start)
    return read(stopping, range_id, *given)


def skip_to_the_counter(
    read: Function,
    front: Frontend,
    range_id: RangeId,
    cursor: object,
    most: Count,
    read_fun: ReadFun,
    *,
    is_empty_stored: bool,
) -> object:
    """[RDG-22] On leaving an ancestor, report one skip for its expired start and its expired end.

    The end is the counter. With `is_empty_stored`, which is a part of the bug `gap-before-empty`,
    the offsets below an empty segment count as stored.
    """
    sources = sources_of(front, range_id)
    start = cursor if isinstance(cursor, Cursor) else Cursor(0, Offset(0))
    origin = Origin.CURSOR if isinstance(cursor, Cursor) else Origin.START
    reached = {start.source: start.offset}

    def note_progress(broker: Broker, segment: SegmentId, offset: Offset, count: Count) -> object:
        reply = read_fun(broker, segment, offset, count)
        if isinstance(reply, Records) and reply.records:
            reached[sources.index(segment.range_id)] = Offset((reply.records[-1].offset or 0) + 1)
        return reply

    page = read(front, range_id, cursor, most, note_progress)
    if not (isinstance(page, Page) and isinstance(page.cursor, Cursor)):
        return page
    skips: list[Skip] = []
    for index, source in enumerate(sources):
        reported = [skip for skip in page.skips if skip.source_range_id == source]
        listed = _listed(front, source)
        if not (listed and start.source <= index < page.cursor.source):
            skips += reported
            continue
        at = reached.get(index, Offset(0))
        skips += (skip for skip in reported if skip.from_offset < at)
        stored = (segment for segment in listed if segment.length or is_empty_stored)
        first = max(at, listed[0].start_offset)
        last = max([first, *(segment.start_offset + (segment.length or 0) for segment in stored)])
        if passed := first - at + max(0, front.offsets.get(source, 0) - last):
            skips.append(Skip(range_id, source, at, Count(passed), origin, Source.ANCESTOR))
    return replace(page, skips=tuple(skips))


def _listed(front: Frontend, range_id: RangeId) -> list[Segment]:
    listed = segments_of(metadata_of(front.view, range_id.topic), range_id)
    return sorted((segment for _, segment in listed), key=lambda segment: segment.start_offset)
