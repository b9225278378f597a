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
from malachi_model.checker.conform.real_values import TODAY
from malachi_model.spec import commands
from malachi_model.spec.vocabulary import START, Count, RangeId, Roll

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
    for range_id in ranges:
        _write(tour, range_id, is_delivered=edge.offset > 0)
    sent = _send_fences(tour, edge, *ranges)
    for roll, ending in zip(sent, endings, strict=True):
        ending(tour, roll)
        tour.call("due_rolls")
        tour.produce(roll.range_id)
    tour.call("read_consume", range=tour.chance.choice(ranges), cursor=START, max=10)


def _recover(tour: Tour, first: RangeId, second: RangeId) -> None:
    """A recovery fails before one succeeds in the first range, and after it in the second."""
    _, sequence = tour.end_of(first)
    tour.call("seed_unrecovered_range", range=first, min_seq=sequence)
    tour.recover(second)
    tour.call("seed_unrecovered_range", range=second, min_seq=sequence)
    tour.call("unrecovered", range=second)
    tour.recover(first)


def _write(tour: Tour, range_id: RangeId, *, is_delivered: bool) -> None:
    """Write past the edge. Then an answer from before the edge comes late."""
    (batch,) = tour.produce(range_id, op="produce_plan").dispatches
    if not is_delivered:
        return
    tour.append(range_id, batch.records)
    tour.produce(range_id, range_id)
    segment, sequence = batch.segment_id, batch.segment_id.seq
    # The two ranges of a walk take turns, so that each call meets each edge.
    if len(tour.draft.front.heads) == 1:
        tour.call("adopt_offsets", range=range_id, segment=segment, last=batch.last)
        tour.call("seed_unrecovered_range", range=range_id, min_seq=sequence)
    else:
        tour.call("seed_range_state", range=range_id, next_offset=batch.last + 1, min_seq=sequence)
    tour.append(range_id, tour.draw_records([range_id]))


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


def _sealed_shorter(tour: Tour, roll: Roll) -> None:
    """A failover has left out a record that only the primary had."""
    end, _ = tour.end_of(roll.range_id)
    tour.append(roll.range_id, tour.draw_records([roll.range_id]))
    seal = tour.fence_head(roll.range_id)
    tour.send(replace(seal, length=Count(end - roll.start_offset)))
    _record(tour, roll, "record_seal")
    tour.refresh()


def _healed(tour: Tour, roll: Roll) -> None:
    move = commands.SetSegmentReplicas(roll.segment_id, tour.draw_brokers(3))
    moving, sealing = tour.chance.sample(("apply_heal", "apply_heal_reply"), 2)
    tour.call(moving, commands=(move,))
    tour.call(sealing, commands=(tour.fence_head(roll.range_id),))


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
    _sealed_shorter,
    _healed,
    _refused,
    _seen_sealed,
    _seen_expired,
    _refused_twice,
)
