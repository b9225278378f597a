"""Walks in which two topics with like names each recover, write and roll across an `Edge`.

One topic is always a step ahead, so a frontend that confuses the two gives a wrong answer. Each way
in which a roll can end meets each edge, and each pair of names.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from random import Random

from bench.generators.porting.tour import Tour
from bench.generators.porting.values import EDGES, TOPIC_TWINS, Edge
from malachi_model.extensions.target.roles.scenarios.real_values import TODAY
from malachi_model.spec import commands
from malachi_model.spec.vocabulary import START, Count, Dispatch, RangeId, Roll

Ending = Callable[[Tour, Roll], None]


def rolls(chance: Random) -> Iterator[Tour]:
    """Rolls in topics with like names, at times, offsets and segment numbers of each size."""
    for edge, twins in zip(EDGES, chance.sample(TOPIC_TWINS, len(EDGES)), strict=True):
        endings = chance.sample(ENDINGS, len(ENDINGS))
        for turn, pair in enumerate(zip(endings[::2], endings[1::2], strict=True)):
            tour = Tour(chance)
            _roll_twins(tour, edge, twins[::-1] if turn % 2 else twins, pair)
            yield tour


def _roll_twins(tour: Tour, edge: Edge, topics: Sequence[str], endings: Sequence[Ending]) -> None:
    tour.draft.clock = TODAY if edge.time else 0
    ranges = [tour.create(topic) for topic in topics]
    if edge.offset:
        for range_id in ranges:
            at = edge.offset - 3, edge.sequence - 2
            tour.add_segment(range_id, tour.draw_records([range_id]), at)
    tour.open()
    _recover(tour, *ranges)
    batches = [tour.produce(each, op="produce_plan").dispatches[0] for each in ranges]
    # At the edge 0, the fences overtake these batches, so that the segments end at 0.
    if edge.offset:
        _write_past_edge(tour, batches)
    sent = _send_fences(tour, edge, *ranges)
    for roll, ending in zip(sent, endings, strict=True):
        ending(tour, roll)
        tour.produce(roll.range_id)
    tour.call("due_rolls")
    tour.call("read_consume", range=tour.chance.choice(ranges), cursor=START, max=10)


def _recover(tour: Tour, first: RangeId, second: RangeId) -> None:
    """A recovery fails before one succeeds in the first range, and after it in the second."""
    _, sequence = tour.end_of(first)
    tour.call("seed_unrecovered_range", range=first, min_seq=sequence)
    tour.recover(second)
    tour.call("seed_unrecovered_range", range=second, min_seq=sequence)
    tour.call("unrecovered", range=second)
    tour.recover(first)


def _write_past_edge(tour: Tour, batches: list[Dispatch]) -> None:
    """Deliver the planned batches, and write on. Then answers from before the edge come late."""
    for batch in batches:
        tour.append(batch.range_id, batch.records)
        tour.produce(batch.range_id, batch.range_id)
        tour.append(batch.range_id, tour.draw_records([batch.range_id]))
    late = tour.chance.choice(batches)
    range_id, sequence = late.segment_id
    tour.call("adopt_offsets", range=range_id, segment=late.segment_id, last=late.last)
    tour.call("seed_unrecovered_range", range=range_id, min_seq=sequence)
    tour.call("seed_range_state", range=range_id, next_offset=late.last + 1, min_seq=sequence)


def _send_fences(tour: Tour, edge: Edge, first: RangeId, second: RangeId) -> list[Roll]:
    """Send a fence for each range, and wait until just before they are due again."""
    now, window = edge.time, edge.window
    sent: list[Roll] = []
    for range_id in (first, second):
        tour.call("request_rolls", segments=(tour.head_of(range_id),))
        sent += tour.call("fences_to_send", now=now, retry_after=window)
        if range_id == second:
            now += window - 1
        segment, _ = tour.head_of(second)
        tour.call("awaiting_fence", range=second, segment=segment, now=now, window=window)
        tour.call("range_awaiting_fence", topic=second.topic, now=now, window=window)
    tour.call("fences_to_send", now=now, retry_after=window)
    return sent


def _overtake(tour: Tour, roll: Roll) -> None:
    """Another frontend seals the segment, and registers the next."""
    tour.send(tour.fence_head(roll.range_id))
    tour.register(roll.range_id)


def _record(tour: Tour, roll: Roll, op: str) -> None:
    end = tour.fence(roll.segment_id, roll.start_offset)
    size = (end - roll.start_offset) * tour.chance.choice((60, 2**31))
    tour.call(op, roll=roll, end_offset=end, byte_size=size, sealed_at=tour.draft.now)


def _failed_then_sealed(tour: Tour, roll: Roll) -> None:
    tour.call("forget_fence", roll=roll)
    _record(tour, tour.call("active_roll", range=roll.range_id), "record_seal")


def _sealed_shorter(tour: Tour, roll: Roll, op: str) -> None:
    """A failover has left out a record that only the primary had."""
    end, _ = tour.end_of(roll.range_id)
    tour.append(roll.range_id, tour.draw_records([roll.range_id]))
    seal = tour.fence_head(roll.range_id)
    tour.send(replace(seal, length=Count(end - roll.start_offset)))
    _record(tour, roll, op)
    tour.refresh()


def _healed(tour: Tour, roll: Roll, op: str) -> None:
    move = commands.SetSegmentReplicas(roll.segment_id, tour.draw_brokers(3))
    tour.call(op, commands=(move,))
    tour.call(op, commands=(tour.fence_head(roll.range_id),))


def _refused(tour: Tour, roll: Roll) -> None:
    _overtake(tour, roll)
    tour.produce(roll.range_id)
    tour.refresh()


def _seen_sealed(tour: Tour, roll: Roll) -> None:
    _overtake(tour, roll)
    tour.refresh()
    tour.call("drop_stale_active_segments")


def _seen_expired(tour: Tour, roll: Roll) -> None:
    _overtake(tour, roll)
    tour.send(commands.DeleteSegment(roll.segment_id))
    tour.refresh()
    tour.call("drop_stale_active_segments")


def _refused_twice(tour: Tour, roll: Roll) -> None:
    """The second refusal finds the frontend writing to the next segment, with the roll owed."""
    range_id, swept = roll.range_id, tour.head_of(roll.range_id)
    _overtake(tour, roll)
    end, _ = tour.end_of(range_id)
    tour.call("forget_sealed", range=range_id, segment=roll.segment_id, end_offset=end)
    tour.call("request_rolls", segments=(swept,))
    tour.refresh()
    tour.produce(range_id)
    tour.call("forget_sealed", range=range_id, segment=roll.segment_id, end_offset=end)


ENDINGS: Sequence[Ending] = (
    partial(_record, op="record_fence"),
    _failed_then_sealed,
    partial(_sealed_shorter, op="record_fence"),
    partial(_sealed_shorter, op="record_seal"),
    partial(_healed, op="apply_heal"),
    partial(_healed, op="apply_heal_reply"),
    _refused,
    _seen_sealed,
    _seen_expired,
    _refused_twice,
)
