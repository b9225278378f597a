"""What each kind of message guarantees, from when it is sent and for ever.

The proof uses assume-guarantee reasoning. It looks at one step of one node at a time, assumes the
guarantee of the message that the step receives, and shows those of the messages that it sends. For
example, a primary may count a `Holds` towards a majority, because that message guarantees that the
follower stored the records while its copy was open. A guarantee is about the past (see `history`),
so it stays true however late or often the message arrives.

Each function returns a `Formula`, which is a bool in a run and a term of the solver in the proof.
`ascending(a, b, c)` means `a <= b <= c`. In a segment's history, `first` is the replica set with
which it was opened, primary first, and `listed` is its current one. Its `moves` counts how often a
replica was replaced, and a copy's `move` is the number of the move for which it was made.

The variable `past` is always the history of the segment in question. `implies(a, b, c)` means that
a implies both b and c. The proof follows the batch of one arbitrary request, for which
`history.is_watched` holds, and a run follows all. `history.is_given` says that the proof already
assumes a value to be true, which is never so in a run.

The random runs check the same functions. Their docstrings are the sentences in the table of
messages of `spec/target/messages.md`.
"""

from collections.abc import Callable, Mapping
from typing import Any

from malachi_model.checker.support.formulas import (
    Formula,
    all_of,
    any_of,
    ascending,
    equal,
    implies,
    negation,
)
from malachi_model.extensions.target.model.invariants.history import (
    History,
    SegmentHistory,
    end_of,
    first_seq_of,
    is_among,
    majority,
    same_broker,
    same_disk,
    same_disks,
)
from malachi_model.reference.target import messages
from malachi_model.reference.target.values import (
    Address,
    Disk,
    Log,
    RequestId,
    Segment,
    Span,
    Topic,
)
from malachi_model.spec.vocabulary import Cursor, Page, Placement, RangeId, Record

Guarantee = Callable[[History, Address, Any], Formula]
"""Whether a message to this address keeps the guarantee of its kind."""
AboutRecords = Placement | messages.Parts | Page
"""The results that acknowledge or serve records."""


# What several messages, and the states of roles, have in common.


def was_listed(history: History, segment: Segment) -> Formula:
    """Whether a vnode once had the segment as described, in all fields that matter later."""
    if history.is_given(segment):
        return True
    past, seal = history.segment(segment.id), segment.seal
    is_known = all_of(past.is_opened, equal(segment.start, past.start))
    if seal is None:
        return all_of(is_known, equal(segment.moves, 0), same_disks(segment.replicas, past.first))
    # A disk that has joined the replica set since then has a copy that was made for a later move.
    # That protects the copy from a `Remove` which is based on this older description.
    newcomers = (
        any_of(is_among(disk, segment.replicas), ascending(segment.moves + 1, past.copy(disk).move))
        for disk in past.listed
    )
    return all_of(
        all_of(is_known, past.is_sealed, equal(seal.end, past.seal_end)),
        all_of(
            equal(seal.size, past.bytes_below(past.seal_end)), equal(seal.sealed_at, past.sealed_at)
        ),
        ascending(0, segment.moves, past.moves),
        len(segment.replicas) == len(past.listed),
        implies(equal(segment.moves, past.moves), same_disks(segment.replicas, past.listed)),
        *newcomers,
    )


def was_head(history: History, segment: Segment) -> Formula:
    """Whether a segment is described as its vnode had it while the segment was active."""
    return segment.seal is None and was_listed(history, segment)


def was_log(history: History, range_id: RangeId, log: Log) -> Formula:
    """Whether a vnode once had each segment of a range's log, and the log shows them in order.

    A partial view may leave segments out. But two segments with consecutive numbers must adjoin,
    and the last one must be the segment before `log.next_seq`.
    """
    if history.is_given(log, range_id):
        return True
    seq, edge = first_seq_of(log), log.start
    # The log begins no later than the first segment that has not expired, and only its last segment
    # may be active. In the loop, `seq` and `edge` are the number and the start that the next
    # segment has if the view leaves none out before it.
    claims = [ascending(0, seq, history.range(range_id).expired)]
    claims += [segment.seal is not None for segment in log.segments[:-1]]
    for segment in log.segments:
        is_later = all_of(ascending(seq, segment.id.seq), ascending(edge, segment.start))
        adjoins = implies(equal(seq, segment.id.seq), equal(edge, segment.start))
        claims += [segment.id.range_id == range_id, is_later, adjoins, was_listed(history, segment)]
        seq = segment.id.seq + 1
        edge = segment.start if segment.seal is None else segment.seal.end
    return all_of(*claims, equal(seq, log.next_seq))


def was_topic(history: History, topic: Topic) -> Formula:
    """Whether each range of a topic is described as its vnode once had it."""
    if history.is_given(topic):
        return True
    return all_of(*(was_log(history, range_id, log) for range_id, log in topic.logs.items()))


def omits_nothing(topic: Topic) -> Formula:
    """Whether a view shows all segments that its vnode had."""
    return all_of(*(equal(log.omitted, 0) for log in topic.logs.values()))


def has_reported(past: SegmentHistory, disk: Disk, end: int) -> Formula:
    """Whether a disk of the segment's first replica set may have answered a fence with this end."""
    # After the seal, healing may have made the copy anew. Its answer then decides nothing.
    is_final = any_of(past.is_sealed, past.is_fenced_at(disk, end))
    return all_of(past.is_opened, is_among(disk, past.first), past.is_end(end), is_final)


def has_confirmed(past: SegmentHistory, disk: Disk, end: int) -> Formula:
    """Whether a follower has stored the records below `end` while its copy was open."""
    is_follower = all_of(past.is_opened, is_among(disk, past.first[1:]))
    return all_of(is_follower, ascending(past.start, end, past.copy(disk).confirmed))


def is_written_at(history: History, past: SegmentHistory, request: RequestId, at: int) -> Formula:
    """Whether the primary has written a request's batch at an offset."""
    is_placed, offset = past.place_of(request)
    return implies(history.is_watched(request), is_placed, equal(offset, at))


def is_stored_at(history: History, past: SegmentHistory, request: RequestId, at: int) -> Formula:
    """Whether a request's batch begins at an offset of a segment, and is durable."""
    is_durable = implies(
        history.is_watched(request), past.is_durable(at + history.count_of(request))
    )
    return all_of(past.is_opened, is_written_at(history, past, request, at), is_durable)


def is_true_placement(history: History, request: RequestId, placement: Placement) -> Formula:
    """Whether a request's batch is durable at exactly these offsets of a range."""
    segments = history.some_segments(placement.range_id)
    is_stored = any_of(
        *(is_stored_at(history, past, request, placement.first) for past in segments)
    )
    return all_of(is_stored, equal(placement.last + 1 - placement.first, history.count_of(request)))


def is_true_part(history: History, batch: RequestId, part: messages.Part) -> Formula:
    """Whether the records at a part's places in a batch are where it says, if it names offsets."""
    if history.is_given(part, batch) or not isinstance(part.result, Placement):
        return True
    return any_of(
        *(
            all_of(
                history.is_part(request, batch, part.places),
                is_true_placement(history, request, part.result),
            )
            for request in history.some_parts(batch)
        )
    )


def _extends_a_copy(past: SegmentHistory, span: Span) -> Formula:
    """Whether a copy that reaches a span's start is still a prefix with the span's records."""
    # A copy may only end after a whole batch, so the span must be empty or end there too.
    is_complete = any_of(equal(span.start, end_of(span)), past.is_end(end_of(span)))
    return all_of(ascending(past.start, span.start), past.contains(span), is_complete)


# To a store.


def append(history: History, _to: Address, message: messages.Append) -> Formula:
    """The segment was once active as described, and the records are the request's whole batch."""
    is_batch = history.is_batch_of(message.request, message.records)
    return all_of(was_head(history, message.segment), is_batch)


def replicate(history: History, to: Address, message: messages.Replicate) -> Formula:
    """The primary wrote these records, and the follower has confirmed all before them."""
    past, start = history.segment(message.segment.id), message.span.start
    # The receiver is one of the followers, and its copy already reaches the span's start.
    leaves_no_gap = (
        all_of(same_broker(to, disk.broker), ascending(start, past.copy(disk).confirmed))
        for disk in past.first[1:]
    )
    is_true = _extends_a_copy(past, message.span)
    return all_of(was_head(history, message.segment), is_true, any_of(*leaves_no_gap))


def holds(history: History, _to: Address, message: messages.Holds) -> Formula:
    """The disk is a follower, and it stored the records below `end` while its copy was open."""
    past = history.segment(message.segment.id)
    return all_of(
        was_head(history, message.segment), has_confirmed(past, message.disk, message.end)
    )


def fence(history: History, _to: Address, message: messages.Fence) -> Formula:
    """The segment was once active, with exactly these replicas."""
    return was_head(history, message.segment)


def send_tail(
    history: History, _to: Address, message: messages.SendTail | messages.Resend
) -> Formula:
    """The vnode once had the segment as described, and `start` is not below the segment's start."""
    segment = message.segment
    return all_of(was_listed(history, segment), ascending(segment.start, message.start))


def tail(history: History, _to: Address, message: messages.Tail) -> Formula:
    """The primary wrote these records. They end with a whole batch, and reach the seal, if any."""
    segment, span = message.segment, message.span
    is_complete = segment.seal is None or ascending(segment.seal.end, end_of(span))
    is_true = _extends_a_copy(history.segment(segment.id), span)
    return all_of(was_listed(history, segment), is_true, is_complete)


def read(history: History, _to: Address, message: messages.Read) -> Formula:
    """The vnode once had the segment as described, and `start` is not below the segment's start."""
    segment = message.segment
    return all_of(was_listed(history, segment), ascending(segment.start, message.start))


def locate(history: History, _to: Address, message: messages.Locate) -> Formula:
    """The segment is sealed at the end that the message gives."""
    return message.segment.seal is not None and was_listed(history, message.segment)


def remove(history: History, to: Address, message: messages.Remove) -> Formula:
    """The segment has expired, or any replica on this broker has a `move` above `moves`."""
    past, moves = history.segment(message.segment_id), message.moves
    # A message without `moves` is about an expired segment. Any other is about a stale copy, and
    # the store ignores it if its copy was made for a later move.
    if moves is None:
        return past.is_expired
    spared = (
        implies(same_broker(to, disk.broker), ascending(moves + 1, past.copy(disk).move))
        for disk in past.listed
    )
    return all_of(past.is_opened, ascending(moves, past.moves), *spared)


# From a store.


def stored(history: History, _to: Address, message: messages.Stored) -> Formula:
    """The batch is at this offset, and it is either confirmed by a majority or below the seal."""
    past = history.segment(message.segment_id)
    return is_stored_at(history, past, message.request, message.offset)


def absent(history: History, _to: Address, message: messages.Absent) -> Formula:
    """The seal leaves the batch out, or the primary never wrote it and takes no more batches."""
    past = history.segment(message.segment_id)
    is_placed, offset = past.place_of(message.request)
    # `is_placed` says whether the primary has written the batch at all, and `offset` says where.
    is_left_out = all_of(past.is_sealed, implies(is_placed, ascending(past.seal_end, offset)))
    is_full = ascending(history.settings.segment_max_bytes, past.bytes_below(past.written))
    takes_no_more = any_of(is_full, negation(past.copy(past.first[0]).is_open))
    is_absent = any_of(is_left_out, all_of(negation(is_placed), takes_no_more))
    return all_of(past.is_opened, implies(history.is_watched(message.request), is_absent))


def served(history: History, _to: Address, message: messages.Served) -> Formula:
    """The primary wrote these records, and they are confirmed by a majority or below the seal."""
    past, span = history.segment(message.segment_id), message.span
    is_durable = any_of(equal(span.start, end_of(span)), past.is_durable(end_of(span)))
    return all_of(
        past.is_opened, ascending(past.start, span.start), past.contains(span), is_durable
    )


def fenced(history: History, _to: Address, message: messages.Fenced) -> Formula:
    """Until the seal, the disk confirms nothing above `end`, and keeps its records unless lost."""
    past = history.segment(message.segment_id)
    is_measured = equal(message.size, past.bytes_below(message.end))
    return all_of(has_reported(past, message.disk, message.end), is_measured)


def inventory(history: History, _to: Address, message: messages.Inventory) -> Formula:
    """Each segment was once opened, and each copy's true `move` is at least the reported one."""
    lines = []
    for segment_id, report in message.copies.items():
        past = history.segment(segment_id)
        is_healed = ascending(report.move, past.copy(message.disk).move)
        lines.append(all_of(past.is_opened, ascending(past.start, report.end), is_healed))
    return all_of(*lines)


# To a vnode.


def record_seal(history: History, _to: Address, message: messages.RecordSeal) -> Formula:
    """The segment is already sealed, or a majority of its replicas was fenced at this end."""
    past, end = history.segment(message.segment_id), message.end
    is_agreed = any_of(
        past.is_sealed, majority(past.is_fenced_at(disk, end) for disk in past.first)
    )
    return all_of(
        past.is_opened, past.is_end(end), equal(message.size, past.bytes_below(end)), is_agreed
    )


def move_replica(history: History, _to: Address, message: messages.MoveReplica) -> Formula:
    """The copy on `new` has a `move` above `moves`, and its broker holds no other replica."""
    past, new = history.segment(message.segment_id), message.new
    # The only replica that may be on the new disk's broker is the one that is being replaced.
    is_apart = (
        implies(same_broker(disk.broker, new.broker), same_disk(disk, message.old))
        for disk in past.listed
    )
    return all_of(
        all_of(past.is_opened, past.is_sealed, ascending(message.moves, past.moves)),
        ascending(message.moves + 1, past.copy(new).move),
        # The vnode applies the message only if no other move has come first.
        implies(equal(message.moves, past.moves), *is_apart),
    )


def expire(history: History, _to: Address, message: messages.Expire) -> Formula:
    """The segment is sealed. It and all earlier ones exceed `limits`, or else were deleted."""
    past, limits = history.segment(message.segment_id), message.limits
    # A message without limits is about a deleted topic, whose segments are *covered*: somebody has
    # asked for their removal. Otherwise `over_limits` counts the segments that exceed the limits.
    # Before revision 3, a vnode does not read the limits, so every `Expire` has to be covered.
    is_due = past.is_covered
    if limits is not None and history.terms.expires_by_policy_of_the_moment:
        is_due = ascending(past.id.seq + 1, history.over_limits(past.id.range_id, limits))
    return all_of(past.is_opened, past.is_sealed, is_due)


# From a vnode, and to a client.


def view(history: History, to: Address, message: messages.View) -> Formula:
    """The vnode once had each segment as shown. A view for a coordinator leaves none out."""
    # A coordinator needs all segments. If it expires one, all earlier ones go with it, so retention
    # would treat any that a partial view leaves out as if they were as old as the next one shown.
    needs_all = history.is_coordinator(to)
    # If that is plainly False, and not a term of the solver, the implication need not be built.
    is_enough = needs_all is False or implies(needs_all, omits_nothing(message.topic))
    return all_of(was_topic(history, message.topic), is_enough)


def decided(_history: History, _to: Address, message: messages.Decided) -> Formula:
    """The result neither acknowledges nor serves any record."""
    return not isinstance(message.result, AboutRecords)


def response(history: History, _to: Address, message: messages.Response) -> Formula:
    """Each record in the result is at its offset, and is confirmed by a majority or sealed."""
    request, result = message.request, message.result
    if isinstance(result, Placement):
        return is_true_placement(history, request, result)
    if isinstance(result, messages.Parts):
        return all_of(*(is_true_part(history, request, part) for part in result.parts))
    if isinstance(result, Page) and result.records:
        # A page's records all come from the range that its cursor points into, which is the
        # consumer's own range or an ancestor.
        cursor = result.cursor
        source = history.source_of(request, cursor) if isinstance(cursor, Cursor) else None
        return source is not None and _is_served_from(history, source, result)
    return True


def _is_served_from(history: History, source: RangeId, page: Page) -> Formula:
    """Whether one segment of a range has all records of a page, and they are durable there."""

    def has_for_good(past: SegmentHistory, record: Record) -> Formula:
        if record.offset is None:
            return False
        return all_of(
            past.is_opened, past.contains_record(record), past.is_durable(record.offset + 1)
        )

    segments = history.some_segments(source)
    return any_of(
        *(all_of(*(has_for_good(past, each) for each in page.records)) for past in segments)
    )


GUARANTEES: Mapping[type, Guarantee] = {
    messages.Append: append,
    messages.Replicate: replicate,
    messages.Holds: holds,
    messages.Fence: fence,
    messages.SendTail: send_tail,
    messages.Resend: send_tail,
    messages.Tail: tail,
    messages.Read: read,
    messages.Locate: locate,
    messages.Remove: remove,
    messages.Stored: stored,
    messages.Absent: absent,
    messages.Served: served,
    messages.Fenced: fenced,
    messages.Inventory: inventory,
    messages.RecordSeal: record_seal,
    messages.MoveReplica: move_replica,
    messages.Expire: expire,
    messages.View: view,
    messages.Decided: decided,
    messages.Response: response,
}
"""The guarantee of each kind of message. One without an entry guarantees nothing."""


def sentence_of(kind: type) -> str | None:
    """Return what a kind of message guarantees, or None if it guarantees nothing."""
    guarantee = GUARANTEES.get(kind)
    return None if guarantee is None else guarantee.__doc__


def keeps_guarantee(history: History, to: Address, message: messages.Message) -> Formula:
    """Whether a message keeps the guarantee of its kind."""
    guarantee = GUARANTEES.get(message.__class__)
    return True if guarantee is None else guarantee(history, to, message)
