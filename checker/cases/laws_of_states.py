"""The laws of what there is after a step: listed, stored, acknowledged and delivered."""

from collections.abc import Iterator
from dataclasses import replace

from malachi_model.checker.cases.history import Batch, Moment, commands_of, place_of, topic_of
from malachi_model.checker.cases.streams import Bound, Queues, Taken, end_of, marks_of, stored_at
from malachi_model.checker.world.projection import catalog_of, copy_of
from malachi_model.reference.hashing import position_of
from malachi_model.reference.store import Log
from malachi_model.spec.commands import DeleteTopic, ExtractTopic, InsertTopic
from malachi_model.spec.laws import healing, ideal, producing, ranges, reading, rolling
from malachi_model.spec.premises import Judgement
from malachi_model.spec.truth import Acknowledged, Asking, Blocks, Copy, Expired, Listing, Stored
from malachi_model.spec.vocabulary import ByteSize, Offset, RangeId, SegmentId, State, TopicName


def rows_of(listing: Listing) -> list[Listing]:
    """The segments whose numbers follow each other: between them one was removed, or none made."""
    rows: list[Listing] = []
    for entry in listing:
        if rows and rows[-1][-1][0].seq + 1 == entry[0].seq:
            rows[-1] = (*rows[-1], entry)
        else:
            rows.append((entry,))
    return rows


def on_rows(law: Judgement, taken: Taken) -> bool:
    """Show the segments that follow each other, range by range."""
    return all(law(row) for listing in taken.listings.values() for row in rows_of(listing))


def on_listings(law: Judgement, taken: Taken) -> bool:
    """Show what each range lists."""
    return all(map(law, taken.listings.values()))


def on_changes(law: Judgement, taken: Taken) -> bool:
    """Show what each range listed and lists."""
    return all(law(taken.earlier.get(each, ()), now) for each, now in taken.listings.items())


def blocks_of(now: Moment, topic: TopicName) -> Blocks:
    """The ranges of a topic."""
    return tuple(sorted(pair for pair in now.listed.ranges.items() if pair[0].topic == topic))


def on_blocks(law: Judgement, taken: Taken) -> bool:
    """Show the ranges of each topic that takes records."""
    return all(
        law(blocks_of(taken.after, topic))
        for topic in taken.topics
        if taken.after.listed.topics[topic].state is State.ACTIVE
    )


def on_kept_blocks(law: Judgement, taken: Taken) -> bool:
    """Show the ranges that a topic had and has, unless it was deleted or is moved."""
    moves = (DeleteTopic, ExtractTopic, InsertTopic)
    if any(isinstance(each, moves) for each in commands_of(taken.made)):
        return True
    return all(
        law(blocks_of(taken.before, topic), blocks_of(taken.after, topic))
        for topic in taken.before.listed.topics
    )


def on_catalogs(law: Judgement, taken: Taken) -> bool:
    """Show the control plane before and after."""
    return law(catalog_of(taken.before.plane), catalog_of(taken.after.plane))


def on_each_block(law: Judgement, taken: Taken) -> bool:
    """Show each range with its segments, where its topic takes records."""
    listed = taken.after.listed
    return all(
        law(block, taken.listings.get(range_id, ()))
        for range_id, block in listed.ranges.items()
        if listed.topics[range_id.topic].state is State.ACTIVE
    )


def on_gone(law: Judgement, taken: Taken) -> bool:
    """Show what each range lists, and the segments that were removed."""
    gone = frozenset(taken.history.gone)
    return all(law(listing, gone) for listing in taken.listings.values())


def on_lengths(law: Judgement, taken: Taken) -> bool:
    """Show each segment whose copies are all shown, and each of them.

    Who seals a segment and does not show its fence has closed it where its log ends.
    """
    return all(
        law(listing, segment_id, map(shut, copies))
        for listing in taken.listings.values()
        for segment_id, segment in listing
        if (copies := shown_copies(taken.after, segment_id, segment.replica_set)) is not None
    )


def shown_copies(
    now: Moment, segment_id: SegmentId, replica_set: tuple[str, ...]
) -> list[Copy] | None:
    """All copies of a segment; none where the case does not tell them apart."""
    held = now.world.copies.get(segment_id)
    if held is not None:
        return list(map(as_answered, held.values()))
    log = now.world.logs.get(segment_id)
    return [as_answered(log)] if log is not None and len(replica_set) == 1 else None


def as_answered(log: Log) -> Copy:
    """A copy as it was when it was closed: what a faulty one took since is behind its end."""
    copy = copy_of(log)
    if log.latch is None:
        return copy
    return replace(copy, records=copy.records[: log.latch.end - log.start])


def shut(copy: Copy) -> Copy:
    """A copy that was closed by now."""
    return copy if copy.is_fenced else replace(copy, answered=(copy.end, ByteSize(0)))


def safe(taken: Taken) -> Iterator[Acknowledged]:
    """The batches that clients were told are safe, where their topic is listed."""
    for one in taken.history.batches:
        if topic_of(one.said.segment_id) in taken.after.listed.topics:
            yield one.said


def due(taken: Taken) -> Iterator[Acknowledged]:
    """Those that the step may have harmed."""
    if taken.added is None:
        yield from safe(taken)
    else:
        yield from (one.said for one in taken.history.latest)


def on_edges(law: Judgement, taken: Taken) -> bool:
    """Show each acknowledged batch beside what its range lists."""
    return all(law(taken.listings.get(one.segment_id.range_id, ()), one) for one in due(taken))


def on_places(law: Judgement, taken: Taken) -> bool:
    """Show each acknowledged batch beside the log that it was stored in."""
    return all(
        law(Stored(copy, copy), one.said)
        for one in (taken.history.batches if taken.added is None else taken.history.latest)
        if one.is_shown and one.said.segment_id in taken.after.listed.segments
        for copy in (copy_of(taken.after.log(one.said.segment_id) or Log(one.said.first)),)
    )


def on_spans(law: Judgement, taken: Taken) -> bool:
    """Show the acknowledged batches of each range, those that have expired too."""
    history = taken.history
    if taken.added is not None and not any(map(history.overlapping, history.latest)):
        return True
    spans: dict[RangeId, list[Acknowledged | Expired]] = {}
    for one in safe(taken):
        spans.setdefault(one.segment_id.range_id, []).append(one)
    for one in taken.history.expired:
        spans.setdefault(one.segment_id.range_id, []).append(Expired(one.first, one.last))
    return all(law(tuple(several)) for several in spans.values())


def on_owners(law: Judgement, taken: Taken) -> bool:
    """Show where each acknowledged record's key falls, and the range that it is in."""
    ranges_now = taken.after.listed.ranges
    return all(
        law(position_of(record.key, block.keyspace_size), block)
        for one in due(taken)
        if (block := ranges_now.get(one.segment_id.range_id)) is not None
        for record in one.records
    )


def is_plain(taken: Taken) -> bool:
    """Return whether a step only appends, doubles no record and uses no offset again.

    Such a step cannot harm a batch that was acknowledged before it.
    """
    history = taken.history
    if taken.added is None or taken.after.world.copies:
        return False
    latest = (
        (topic_of(one.said.segment_id), record.key, record.value)
        for one in history.latest
        for record in one.said.records
    )
    is_doubled = any(history.stored[each] > history.sent[each] for each in (*taken.added, *latest))
    return not is_doubled and not any(map(history.overlapping, history.latest))


def on_queues(law: Judgement, taken: Taken) -> bool:
    """Show each acknowledged record beside the queue of its key."""
    latest = taken.history.latest
    if taken.added is not None and not (taken.added or latest):
        return True
    return (is_plain(taken) and in_queues(law, taken, latest)) or in_queues(law, taken, None)


def in_queues(law: Judgement, taken: Taken, only: list[Batch] | None) -> bool:
    """Show the records of some batches, or of all."""
    for topic in taken.topics:
        marks, batches = marks_of(taken.history, taken.after, topic, only)
        queues = Queues(taken.after, topic, marks)
        for batch in batches:
            for record in batch.records:
                one = Acknowledged(batch.segment_id, batch.first, batch.last, (record,))
                if not law(queues.standing(record.key, record.value), one):
                    return False
    return True


def on_growth(law: Judgement, taken: Taken) -> bool:
    """Show what clients know of each queue before and after, less what has expired."""
    before, after, history = taken.before, taken.after, taken.history
    if taken.added is not None:
        return True
    known = {
        (one.said.segment_id, record.offset, record.value)
        for one in history.batches
        for record in one.said.records
    } | {(one.segment_id, one.record.offset, one.record.value) for one in history.delivered}
    for topic in taken.topics:
        if topic not in before.listed.topics:
            continue
        there = places_in(before, topic)
        marks = {each[:2]: repr(each).encode() for each in there}
        marks_now = {each[:2]: repr(each).encode() for each in places_in(after, topic)}
        held = {repr(each).encode() for each in there}
        kept = {repr(each).encode() for each in known}
        earlier, now = Queues(before, topic, marks), Queues(after, topic, marks_now)
        for key in {one.record.key for one in history.delivered} | {
            record.key for one in history.batches for record in one.said.records
        }:
            old = tuple(one for one in earlier.at(key) if one.value in kept and one.key == key)
            new = tuple(
                one
                for one in now.at(key)
                if one.key == key and (one.value in kept or one.value not in held)
            )
            if not law(old, new):
                return False
    return True


def places_in(now: Moment, topic: TopicName) -> list[tuple[SegmentId, Offset, bytes]]:
    """What stands where in the logs of a topic."""
    return [
        (segment_id, record.offset or Offset(0), record.value)
        for segment_id, log in stored_at(now, topic).items()
        for record in log.records
    ]


def on_delivered(law: Judgement, taken: Taken) -> bool:
    """Show each record that a reader was given beside what its range lists."""
    history = taken.history
    return all(
        law(taken.listings.get(one.segment_id.range_id, ()), one)
        for one in (history.delivered if taken.added is None else history.read_last)
        if topic_of(one.segment_id) in taken.after.listed.topics
    )


def on_standing(law: Judgement, taken: Taken) -> bool:
    """Show where the consumers of each range stand, and how far the log reaches there."""
    asked = {}
    if taken.made.call == "read_consume":
        cursor = place_of(taken.made.args["cursor"])
        if cursor in taken.history.given.get(taken.range_id, ()):
            asked = {taken.range_id: {cursor}}
    return all(
        law(end_of(taken.history, taken.after, sources[cursor.source]), cursor)
        for several in (asked, taken.history.standing if taken.added is None else {})
        for range_id, cursors in several.items()
        if (block := taken.after.listed.ranges.get(range_id)) is not None
        for sources in ((*block.parents, range_id),)
        for cursor in cursors
        if cursor.source < len(sources)
    )


def on_leaders(law: Judgement, taken: Taken) -> bool:
    """Show each segment whose replicas are told apart, and each of them."""
    return all(
        law(segment, tuple((broker, copy_of(log)) for broker, log in sorted(held.items())))
        for segment_id, held in taken.after.world.copies.items()
        if (segment := taken.after.listed.segments.get(segment_id)) is not None
    )


def on_failovers(law: Judgement, taken: Taken) -> bool:
    """Show what the replicas of a segment answered that somebody else seals."""
    if taken.made.call not in {"apply_heal", "apply_heal_reply", "authority_command"}:
        return True
    return all(
        law(
            taken.earlier.get(segment_id.range_id, ()),
            Asking(segment_id, tuple(ends), (), tuple(ends.items())),
            taken.listings.get(segment_id.range_id, ()),
        )
        for segment_id, ends in taken.history.ends.items()
    )


EVER: tuple[Bound, ...] = (
    (producing.acknowledged_records_lie_below_the_edge, on_edges),
    (producing.an_acknowledged_record_stands_where_it_was_placed, on_places),
    (producing.no_two_acknowledged_batches_share_an_offset, on_spans),
    (producing.a_record_lies_in_the_range_that_owns_its_key, on_owners),
    (healing.a_delivered_record_lies_below_the_edge, on_delivered),
    (reading.a_consumer_stands_within_the_log, on_standing),
    (ideal.an_acknowledged_record_stands_in_the_queue_of_its_key, on_queues),
    (ideal.a_queue_grows_at_its_back_alone, on_growth),
    (rolling.a_sealed_length_is_what_closing_answered, on_lengths),
    (healing.a_failover_seals_only_what_a_majority_answered, on_failovers),
    (healing.a_failover_seals_at_the_highest_end, on_failovers),
    (healing.a_failover_puts_the_holder_first, on_failovers),
    (healing.a_sealed_segment_is_led_by_a_copy_that_holds_it, on_leaders),
    (ranges.the_segments_of_a_range_tile_its_offsets, on_rows),
    (ranges.a_range_has_at_most_one_head, on_listings),
    (ranges.a_recorded_length_is_final, on_changes),
    (ranges.a_new_segment_begins_where_the_sealed_ones_end, on_changes),
    (ranges.an_expired_id_is_not_given_again, on_gone),
    (ranges.only_a_sealed_segment_is_removed, on_catalogs),
    (ranges.the_active_ranges_tile_the_keyspace, on_blocks),
    (ranges.an_ancestor_is_listed_once_and_after_its_own, on_blocks),
    (ranges.a_range_that_was_listed_keeps_its_block, on_kept_blocks),
    (ranges.a_retired_range_has_no_head, on_each_block),
)
"""What is judged after every step: what clients were told, and then what is listed."""
