"""Walks with dozens of ranges, segments, ancestors, topics or vnodes.

Each is large in one way only, because a frontend reports its whole state after every call.
"""

from collections.abc import Iterator
from random import Random

from bench.generators.porting import values
from bench.generators.porting.tour import Tour
from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.conform.frontend.checking.steps import ViewOf
from malachi_model.reference.hashing import phash2
from malachi_model.reference.reading import HISTORY_PAGE
from malachi_model.spec import commands
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    START,
    Cursor,
    Group,
    Offset,
    PolicyName,
    RangeId,
    Record,
    VnodeId,
)

MANY = 34
"""Above 32 keys, a map of Erlang no longer keeps them in order."""


def _split_often(tour: Tour, root: RangeId, count: int, *spared: int) -> list[RangeId]:
    """Split a topic into `count` ranges. Those with the numbers `spared` stay whole."""
    ranges = [root]
    while len(ranges) < count:
        oldest = next(each for each in ranges if each.seq not in spared)
        ranges.remove(oldest)
        ranges += tour.reshape(commands.SplitRange(oldest))
    return tour.chance.sample(ranges, count)


def ranges(chance: Random) -> Iterator[Tour]:
    """Batches, rolls and commits in dozens of ranges."""
    yield _roll_all(Tour(chance))
    yield _maintain_all(Tour(chance))
    for bits in (31, 32):
        yield _merge_all(Tour(chance), bits)


def _roll_all(tour: Tour) -> Tour:
    every = _split_often(tour, tour.create("events"), MANY, 5, 9)
    tour.open(segment_max_bytes=1)
    tour.call("active_range_ids", topic="events")
    tour.produce(*every, *every[:12])
    tour.call("due_rolls")
    tour.call("fences_to_send", now=0, retry_after=10)
    tour.call("range_awaiting_fence", topic="events", now=0, window=10)
    tour.produce(*every[::-1], op="produce_plan")
    return tour


def _maintain_all(tour: Tour) -> Tour:
    """Range 1 of `t1` and range 11 of `t` are alike once their ids are joined into one text."""
    every = _split_often(tour, tour.create("t"), 8, 1)
    others = _split_often(tour, tour.create("t1"), 3, 1)
    tour.open()
    tour.call("journal")
    tour.event("snapshot", name="earlier")
    tour.produce(*others)
    tour.produce(*every, *every[:3])
    heads = tour.chance.sample([*map(tour.head_of, every + others)], len(every + others))
    tour.call("request_rolls", segments=tuple(heads))
    moves = [commands.SetSegmentReplicas(head, tour.draw_brokers()) for head, _ in heads]
    tour.call("apply_heal", commands=tuple(moves))
    tour.call("fences_to_send", now=0, retry_after=10)
    tour.call("range_awaiting_fence", topic="t", now=9, window=10)
    tour.call("apply_heal_reply", commands=tuple(map(tour.fence_head, every[:4])))
    positions = Map[RangeId, Cursor]({each: Cursor(0, Offset(0)) for each in every})
    tour.call("commit_offset", group="g", topic="t", positions=positions)
    for policy in ("p", None, "p"):  # a journal keeps equal commands
        tour.call("bind_topic_policy", topic="t", policy=policy)
    taken = tour.call("take_journal")
    tour.call("put_cache", view=ViewOf("earlier"), unreachable=())
    tour.call("replay_journal", commands=taken)
    tour.call("committed_offsets", group="g", topic="t")
    for range_id in every[4:]:
        tour.send(tour.fence_head(range_id))
    tour.refresh()
    tour.call("drop_stale_active_segments")
    tour.call("due_rolls")
    for range_id in (min(every), max(every)):
        tour.call("read_consume", range=range_id, cursor=START, max=10)
    tour.produce(*every, op="produce_plan")
    return tour


def _merge_all(tour: Tour, bits: int) -> Tour:
    """Split a keyspace, try to merge ranges that are no buddies, and merge all back."""
    tour.open()
    every = [*tour.call("create_topic", topic="t", bits=bits).range_ids]
    for _ in range(7):
        every += tour.call("split_range", range=every.pop(0)).range_ids
    for first, second in ((3, 4), (5, 6), (0, 4), (7, 0)):
        tour.call("merge_ranges", first=every[first], second=every[second])
    while every[1:]:
        first, second = tour.chance.sample([every.pop(0), every.pop(0)], 2)
        every += tour.call("merge_ranges", first=first, second=second).range_ids
    tour.call("metadata")
    return tour


def segments(chance: Random) -> Iterator[Tour]:
    """A range with dozens of segments, and one with more records than a page of history."""
    tour = Tour(chance)
    root = tour.create("t")
    lengths = chance.choices((0, 1, 2, 3), k=MANY + 2)
    listed = [tour.add_segment(root, tour.draw_records([root] * each)) for each in lengths]
    tour.open(spread_by="rack", min_domains=2, placement_policy="soft")
    tour.recover(root)
    tour.produce(root)
    tour.call("read_history", range=root)
    for segment_id in (listed[1], listed[0], listed[9]):
        tour.call("delete_segment", segment=segment_id)
    tour.call("read_consume", range=root, cursor=START, max=100)
    for offset in (0, sum(lengths[:9]), chance.randrange(sum(lengths))):
        tour.call("read", range=root, offset=offset, max=10)
        tour.call("stream_history", range=root, cursor=Cursor(0, Offset(offset)), max=10)
    tour.call("active_roll", range=root)
    tour.call("domain_violations")
    yield tour

    tour = Tour(chance)
    root = tour.create("t")
    tour.register(root)
    tour.append(root, tuple(Record(None, b"%d" % number) for number in range(HISTORY_PAGE)))
    tour.open()
    tour.produce(*[root] * 130)
    tour.call("read_history", range=root)
    tour.call("read_consume", range=root, cursor=Cursor(0, Offset(HISTORY_PAGE - 1)), max=128)
    yield tour


def _grow_lineage(tour: Tour, ancestors: int) -> list[RangeId]:
    """Split and merge around one range. Return its sources, which hold records of both halves."""
    range_id = tour.create("t")
    while len(tour.draft.metadata().ranges[range_id].parents) < ancestors:
        buddy = tour.buddy_of(range_id)
        retired = [range_id, buddy] if buddy and tour.draft.half_the_time() else [range_id]
        for source in retired:
            tour.add_segment(source, tour.draw_records([source] * 4))
        if retired[1:]:
            (range_id,) = tour.reshape(commands.MergeRanges(*tour.chance.sample(retired, 2)))
        else:
            range_id = tour.chance.choice(tour.reshape(commands.SplitRange(range_id)))
    return [*tour.draft.metadata().ranges[range_id].parents, range_id]


def lineage(chance: Random) -> Iterator[Tour]:
    """Ranges with a dozen ancestors that hold records, and with as many as 32 bits allow."""
    tour = Tour(chance)
    *ancestors, range_id = _grow_lineage(tour, 12)
    tour.open()
    for source in ancestors:
        tour.recover(source)
    tour.produce(range_id)
    tour.call("read_history", range=range_id)
    tour.call("read_consume", range=range_id, cursor=START, max=100)
    for index in (2, 9, 10):
        for op in ("read_consume", "stream_history"):
            tour.call(op, range=range_id, cursor=Cursor(index, Offset(3)), max=3)
    positions = [Map[RangeId, Cursor]({range_id: Cursor(at, Offset(12 - at))}) for at in (9, 10, 9)]
    commits = [commands.CommitOffset(Group("g"), range_id.topic, each) for each in positions]
    tour.call("replay_journal", commands=tuple(commits))
    tour.call("committed_offsets", group="g", topic=range_id.topic)
    yield tour
    yield _split_to_one_position(Tour(chance))


def _split_to_one_position(tour: Tour) -> Tour:
    keys = [values.draw_key(tour.chance) for _ in range(4)]
    key = max(keys, key=lambda each: phash2(each, 2**32))
    records = tuple(Record(each, b"v") for each in keys)
    root = range_id = tour.create("t")
    tour.add_segment(root, records)
    for _ in range(31):
        halves = tour.reshape(commands.SplitRange(range_id))
        (range_id,) = (half for half in halves if tour.owns(half, key))
    tour.open()
    tour.recover(root)
    halves = tour.call("split_range", range=range_id).range_ids
    tour.call("split_range", range=halves[1])
    tour.call("produce", topic=root.topic, records=records)
    for half in halves:
        tour.call("read_consume", range=half, cursor=START, max=10)
    return tour


def topics(chance: Random) -> Iterator[Tour]:
    """Dozens of topics, on one vnode and on dozens."""
    tour = Tour(chance)
    roots = [tour.create(topic) for topic in values.draw_topics(chance, MANY)]
    for root in roots:
        tour.send(commands.BindTopicPolicy(root.topic, PolicyName("p")))
        tour.register(root)
    tour.open(spread_by="rack", min_domains=2)
    tour.call("topics_bound_to", policy="p")
    tour.call("domain_violations")
    tour.call("request_rolls", segments=tuple(map(tour.head_of, roots)))
    tour.call("due_rolls")
    tour.call("fences_to_send", now=0, retry_after=0)
    yield tour
    yield _on_many_vnodes(chance, values.draw_topics(chance, 16))


def _draw_ring(chance: Random, names: list[str]) -> list[tuple[VnodeId, int]]:
    """Draw tokens at and around the topics' hashes, and short ones. One topic is above them all."""
    *hashes, _ = sorted(phash2(name, 2**32) for name in names)
    tokens = {chance.randrange(10**digits) for digits in range(1, 10)}
    for position in hashes:
        tokens.update(chance.sample((position - 1, position, position + 1), 2))
    ring = sorted(tokens)
    owners = {next((it for it in ring if it >= position), ring[0]) for position in hashes}
    # The vnodes that own a topic get the names that are alike.
    ordered = [*chance.sample(sorted(owners), len(owners)), *sorted(tokens - owners)]
    alike = (name for pair in values.NAME_TWINS for name in pair)
    vnodes = [*alike, *(f"vnode_{number}" for number in range(len(ring)))]
    return [*zip(map(VnodeId, vnodes), ordered, strict=False)]


def _on_many_vnodes(chance: Random, names: list[str]) -> Tour:
    ring = _draw_ring(chance, names)
    tour = Tour(chance, new_backend("raft", ring))
    roots = [tour.create(name) for name in names]
    tour.open()
    for name in names:
        tour.call("bind_topic_policy", topic=name, policy="p")
    tour.call("topics_bound_to", policy="p")
    # Of two vnodes with like names, first one cannot be read, and then the other.
    for policy, unread in (("q", ring[::2]), ("r", ring[1::2])):
        for root in roots:
            tour.send(commands.BindTopicPolicy(root.topic, PolicyName(policy)))
        tour.refresh(*(vnode for vnode, _ in unread))
        tour.call("topics_bound_to", policy=policy)
    for root in roots[:3]:
        tour.produce(root)
        tour.call("read_consume", range=root, cursor=START, max=10)
    tour.call("metadata")
    return tour
