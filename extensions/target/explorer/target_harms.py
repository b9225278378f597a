"""Finds the records that a violation in a run of the target protocol has harmed."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from malachi_model.extensions.target.explorer.target_headlines import OF_INVARIANTS, OF_RECORDS
from malachi_model.extensions.target.model.invariants import (
    answer_invariants,
    copy_invariants,
    listing_invariants,
)
from malachi_model.extensions.target.model.invariants.statements import invariant_named
from malachi_model.extensions.target.model.invariants.truth import (
    Call,
    Truth,
    Violation,
    as_cursor,
    request_name,
    results_in,
)
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.tools.explorer.views.marks import (
    Mark,
    as_sentence,
    loss_sentence,
    records_named,
    worst,
)
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target.messages import Consume, Produce, Response
from malachi_model.reference.target.values import RequestId, Segment
from malachi_model.spec.vocabulary import Page, Placement, Record, SegmentId

Marks = Mapping[tuple[SegmentId, int], Mark]
"""The marks of harmed records, by segment and offset."""


class Written(NamedTuple):
    """The record that was first stored at an offset of a segment."""

    segment: Segment
    offset: int
    record: Record
    request: RequestId


Harmed = Iterator[tuple[Written, Mark]]


def marks_of(player: Player) -> Marks:
    """Return the mark of each record that a run's violations have harmed."""
    found: dict[tuple[SegmentId, int], Mark] = {}
    for violation in player.violations:
        for written, mark in _harmed(player, violation):
            place = written.segment.id, written.offset
            found[place] = worst([mark, found.get(place, mark)]) or mark
    return found


def lost_requests(player: Player) -> list[RequestId]:
    """Return the produces whose acknowledged records a run's violations have lost."""
    return [
        each for violation in player.violations for each in _requests(player, violation, Mark.LOST)
    ]


def wrongly_answered(player: Player) -> list[RequestId]:
    """Return the request whose reply has violated an invariant, if that is how the run ended."""
    invariants = {invariant_named(violation.invariant) for violation in player.violations}
    checks = invariants.intersection(answer_invariants.ANSWER_INVARIANTS)
    calls = _answered_calls(player) if checks else []
    # Of several replies in one step, the invariants tell the wrong ones.
    return [it.request for it in calls if any(check(player.truth, it) for check in checks)]


def harm_sentence(player: Player, violation: Violation) -> str:
    """Say what has happened to which records, and then what the invariant has found."""
    said = as_sentence(violation.harm)
    mark = worst(mark for _, mark in _harmed(player, violation))
    if mark is None:
        return f"{OF_INVARIANTS.get(violation.invariant, '')} {said}".lstrip()
    names = [request_name(each) for each in _requests(player, violation, mark)]
    if mark is Mark.LOST:
        return f"{loss_sentence(names)} {said}"
    return f"{OF_RECORDS[mark].format(records_named(names))} {said}"


def _requests(player: Player, violation: Violation, wanted: Mark) -> list[RequestId]:
    """Return the produces whose records have a mark from a violation."""
    marked = (written for written, mark in _harmed(player, violation) if mark is wanted)
    return [player.truth.origin_of(written.request) for written in marked]


def _harmed(player: Player, violation: Violation) -> Harmed:
    """Yield the records behind a violation. An invariant gives only a sentence about them."""
    truth = player.truth
    match invariant_named(violation.invariant):
        case copy_invariants.no_acknowledged_record_lies_above_a_seal:
            yield from _above_the_last_seal(truth)
        case copy_invariants.no_acknowledged_record_is_lost:
            yield from _on_a_minority(truth)
        case listing_invariants.no_record_expires_before_its_time:
            yield from _just_expired(player)
        case answer_invariants.a_page_has_what_its_cursor_passes:
            for call in _answered_calls(player):
                yield from _misread(truth, call)
        case answer_invariants.no_consumer_is_caught_up_while_records_are_stored:
            for call in _answered_calls(player):
                yield from _not_read(truth, call)
        case (
            answer_invariants.a_producer_is_told_where_its_records_are
            | listing_invariants.a_batch_is_stored_at_most_once
        ):
            yield from _stored_twice(truth)
        case _:
            pass  # the harm is not to a record


def _written(truth: Truth) -> Iterator[Written]:
    """Yield every record that the run has stored, also those of expired segments."""
    for name in sorted(truth.listings):
        for segment in truth.segments_ever(name):
            span = truth.written.get(segment.id)
            if span is not None:
                for place, request in enumerate(span.requests):
                    yield Written(segment, span.start + place, span.records[place], request)


def _is_promised(truth: Truth, written: Written) -> bool:
    """Whether a record lies below the end of its range that some client was told of."""
    return written.offset < truth.promised.get(written.segment.id.range_id, 0)


def _is_acknowledged(truth: Truth, written: Written) -> bool:
    """Whether a producer was told of a record. A consumer's cursor can pass others too."""
    call = truth.calls.get(truth.origin_of(written.request))
    return call is not None and any(
        isinstance(placed, Placement)
        and placed.range_id == written.segment.id.range_id
        and placed.first <= written.offset <= placed.last
        for placed in results_in(call.result)
    )


def _in_the_log(truth: Truth) -> Iterator[Written]:
    """Yield the records that are sealed in, or else acknowledged or served."""
    for each in _written(truth):
        seal = each.segment.seal
        if _is_promised(truth, each) if seal is None else each.offset < seal.end:
            yield each


def _above_the_last_seal(truth: Truth) -> Harmed:
    """Yield the acknowledged records that the seal of a range's newest segment cuts off."""
    for each in _written(truth):
        log = truth.log(each.segment.id.range_id)
        is_last = each.segment.id.seq + 1 == log.next_seq
        is_cut_off = is_last and log.head is None and each.offset >= log.edge
        if is_cut_off and _is_acknowledged(truth, each):
            yield each, Mark.LOST


def _on_a_minority(truth: Truth) -> Harmed:
    """Yield the records that clients were told of, and that at most half the replicas have."""
    listed = set(truth.listed())
    for each in _in_the_log(truth):
        if each.segment in listed and _is_promised(truth, each):
            copies = [truth.copy_on(disk, each.segment) for disk in each.segment.replicas]
            # As in the invariant, a copy that a fault has destroyed still counts.
            holders = [copy for copy in copies if copy is None or copy.span.end > each.offset]
            if 2 * len(holders) <= truth.settings.replicas:
                is_lost = not holders and _is_acknowledged(truth, each)
                yield each, Mark.LOST if is_lost else Mark.EXPOSED


def _just_expired(player: Player) -> Harmed:
    """Yield the acknowledged records of the segments that the last step's vnode has removed."""
    truth, removed = player.truth, set[SegmentId]()
    # A history has each version of one topic, with the message that caused it. Its list of expired
    # segments only grows.
    for history in truth.listings.values():
        if history[1:] and history[-1].cause == player.played[-1].message:
            removed |= {each.id for each in history[-1].expired[len(history[-2].expired) :]}
    for each in _in_the_log(truth):
        if each.segment.id in removed and _is_acknowledged(truth, each):
            yield each, Mark.LOST


def _stored_twice(truth: Truth) -> Harmed:
    """Yield the records that the log has more often than their batch, over all its retries."""
    places = defaultdict(list)
    for each in _in_the_log(truth):
        places[truth.origin_of(each.request), each.record].append(each)
    for (request, record), found in places.items():
        call = truth.calls.get(request)
        batch = call.operation if call else None
        if isinstance(batch, Produce) and len(found) > batch.records.count(record) > 0:
            yield from ((each, Mark.DUPLICATE) for each in found)


def _answered_calls(player: Player) -> list[Call]:
    sent = (message for _, message in player.played[-1].sent)
    return [player.truth.calls[each.request] for each in sent if isinstance(each, Response)]


def _stream(truth: Truth, consume: Consume) -> Iterator[tuple[tuple[int, int], Written]]:
    """Yield the listed records that a consumer has to get, each with its place as a cursor."""
    # A consumer reads the range's ancestors, and then the range: these are its sources. A cursor is
    # (index of the source, offset).
    block, sources = truth.block(consume.range_id), truth.sources(consume.range_id)
    if block is None:
        return
    keys, listed = range(block.key_start, block.key_end), set(truth.listed())
    for each in _in_the_log(truth):
        source = each.segment.id.range_id
        is_own = position_of(each.record.key, block.keyspace_size) in keys
        if is_own and source in sources and each.segment in listed:
            yield (sources.index(source), each.offset), each


def _misread(truth: Truth, call: Call) -> Harmed:
    """Yield the records that a page's cursor passes, and that the page has not exactly once."""
    consume, page = call.operation, call.result
    if not isinstance(consume, Consume) or not isinstance(page, Page):
        return
    given: list[tuple[int | None, bytes]] = [
        (record.offset, record.value) for record in page.records
    ]
    for place, each in _stream(truth, consume):
        if as_cursor(consume.cursor) <= place < as_cursor(page.cursor):
            times = given.count((each.offset, each.record.value))
            if times != 1:
                yield each, Mark.DUPLICATE if times else Mark.SKIPPED


def _not_read(truth: Truth, call: Call) -> Harmed:
    """Yield the records beyond an empty page that are sealed, or were promised before the call."""
    consume, page = call.operation, call.result
    if not isinstance(consume, Consume) or not isinstance(page, Page) or page.records:
        return
    for place, each in _stream(truth, consume):
        was_promised = each.offset < call.promised.get(each.segment.id.range_id, 0)
        if place >= as_cursor(page.cursor) and (was_promised or each.segment.seal is not None):
            yield each, Mark.UNREAD
