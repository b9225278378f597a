"""Walks that bring awkward names to the calls that sort, group or match them."""

from collections.abc import Iterator, Sequence
from itertools import product
from random import Random

from bench.generators.porting import values
from bench.generators.porting.tour import Tour
from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.conform.frontend.checking.steps import ViewOf
from malachi_model.spec import commands
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    START,
    Cursor,
    Offset,
    PolicyName,
    RangeId,
    Roll,
    SegmentId,
    TopicPolicy,
)


def names(chance: Random) -> Iterator[Tour]:
    """Topics, groups and policies with like names, in keyspaces of 32 bits."""
    for topics, others, edge in zip(
        values.TOPIC_TWINS, values.NAME_TWINS, values.EDGES, strict=True
    ):
        tour = Tour(chance)
        tour.open(spread_by="rack", min_domains=2, placement_policy="soft")
        tour.call("journal")
        ranges = []
        for topic in chance.sample(topics, 2):
            tour.call("topic_policy_name", topic=topic)
            ranges += tour.call("create_topic", topic=topic, bits=32).range_ids
        _read_nothing(tour, ranges[0])
        _bind_and_commit(tour, ranges, others, edge.offset)
        _read_and_reshape(tour, ranges, edge)
        _end_topics(tour, ranges)
        yield tour
    yield _joined_names(Tour(chance))


def _read_nothing(tour: Tour, range_id: RangeId) -> None:
    """Read a range that is known to end at 0."""
    tour.recover(range_id)
    tour.call("read", range=range_id, offset=0, max=1)
    tour.call("stream_history", range=range_id, cursor=START, max=1)


def _commit(tour: Tour, group: str, range_id: RangeId, offset: int) -> None:
    positions = Map[RangeId, Cursor]({range_id: Cursor(0, Offset(offset))})
    tour.call("commit_offset", group=group, topic=range_id.topic, positions=positions)


def _bind_and_commit(tour: Tour, ranges: list[RangeId], twins: Sequence[str], offset: int) -> None:
    """Use two names for policies and for groups. Then replay that on an older view."""
    tour.event("snapshot", name="earlier")
    for range_id, name in zip(ranges, twins, strict=True):
        tour.call("bind_topic_policy", topic=range_id.topic, policy=name)
    for name in twins:
        tour.call("topics_bound_to", policy=name)
    tour.call("topic_policy_name", topic=ranges[0].topic)
    readers = [(twins[0], ranges[0]), (twins[1], ranges[0]), (twins[0], ranges[1])]
    for behind, (group, range_id) in enumerate([*readers, readers[0]]):
        _commit(tour, group, range_id, abs(offset - behind))
    taken = tour.call("take_journal")
    tour.call("put_cache", view=ViewOf("earlier"), unreachable=())
    tour.call("replay_journal", commands=taken)
    for group, range_id in [*readers, (twins[1], ranges[1])]:
        tour.call("committed_offsets", group=group, topic=range_id.topic)


def _read_and_reshape(tour: Tour, ranges: list[RangeId], edge: values.Edge) -> None:
    """Split and merge the topic with the shorter name, and read what its new ranges inherit."""
    root, other = sorted(ranges, key=lambda range_id: len(range_id.topic))
    start = max(0, edge.offset - 3)
    for range_id in (other, root):
        at = start, max(0, edge.sequence - 2)
        tour.add_segment(range_id, tour.draw_records([range_id] * 2), at)
    middle = tour.add_segment(root, tour.draw_records([root] * 2))
    tour.add_segment(root, tour.draw_records([root] * 2))
    for range_id in ranges:
        tour.recover(range_id)
    tour.register(other)
    tour.refresh()
    _roll_beside(tour, other, middle)
    tour.call("domain_violations")
    tour.call("domain_violations_over", view=ViewOf())
    tour.call("read", range=root, offset=start + 3, max=max(1, edge.offset))
    halves = tour.call("split_range", range=root).range_ids
    for range_id in ranges:
        tour.call("active_range_ids", topic=range_id.topic)
    tour.call("read_history", range=halves[1])
    first, second = tour.chance.sample(halves, 2)
    (whole,) = tour.call("merge_ranges", first=first, second=second).range_ids
    tour.call("stream_history", range=whole, cursor=Cursor(0, Offset(start + 2)), max=10)
    tour.call("delete_segment", segment=middle)
    tour.call("read_consume", range=whole, cursor=START, max=10)


def _roll_beside(tour: Tour, range_id: RangeId, namesake: SegmentId) -> None:
    """Write to a segment and fence it. An old fence fails for its namesake in the other topic."""
    tour.call("request_rolls", segments=(tour.head_of(range_id),))
    (batch,) = tour.produce(range_id, op="produce_plan").dispatches
    tour.append(range_id, tour.draw_records([range_id]) + batch.records)
    tour.call("adopt_offsets", range=range_id, segment=batch.segment_id, last=batch.last + 1)
    tour.call("active_roll", range=namesake.range_id)
    tour.call("fences_to_send", now=0, retry_after=0)
    old = tour.draft.metadata().segments[namesake]
    tour.call(
        "forget_fence", roll=Roll(old.range_id, namesake, old.replica_set[0], old.start_offset)
    )
    tour.call("range_awaiting_fence", topic=range_id.topic, now=0, window=1)
    tour.call("range_awaiting_fence", topic=range_id.topic, now=2**32, window=1)
    tour.call("awaiting_fence", range=range_id, segment=batch.segment_id, now=2**32, window=1)


def _end_topics(tour: Tour, ranges: list[RangeId]) -> None:
    """Seal and delete the topic with the shorter name. The other has to stay."""
    topic = min((range_id.topic for range_id in ranges), key=len)
    tour.call("replay_journal", commands=(commands.SealTopic(topic), commands.DeleteTopic(topic)))
    tour.call("metadata")


def _joined_names(tour: Tour) -> Tour:
    """Commit for pairs of a group and a topic that are equal once they are joined into one text."""
    plain = tour.create("b")
    readers = [("", plain)]
    for separator in ("", ".", "-", "_"):
        readers += [(f"b{separator}b", plain), ("b", tour.create(f"b{separator}b"))]
    tour.open()
    for offset, (group, range_id) in enumerate(readers):
        _commit(tour, group, range_id, offset)
    for group, range_id in readers:
        tour.call("committed_offsets", group=group, topic=range_id.topic)
    for topic in values.NEARLY_TOPICS:
        tour.call("create_topic", topic=topic, bits=tour.chance.choice((31, 32)))
    tour.call("metadata")
    return tour


def racks(chance: Random) -> Iterator[Tour]:
    """Placement on many brokers, with awkward names of brokers, racks and attributes."""
    for attribute, other in chance.sample(values.NAME_TWINS, len(values.NAME_TWINS)):
        defined = Map({PolicyName(name): TopicPolicy(name) for name in (attribute, other)})
        tour = Tour(chance, new_backend("raft", policies=defined))
        _place(tour, attribute, other)
        yield tour


def _place(tour: Tour, attribute: str, other: str) -> None:
    """Spread over all racks, so that two names that are taken for one leave a domain too few."""
    chance = tour.chance
    brokers = [*values.BROKERS, *values.TIED_BROKERS, *(f"b{number}" for number in range(16))]
    chance.shuffle(brokers)
    # The last four brokers form one more domain: two lack the attribute, and two are not listed.
    labels = {broker: {other: chance.choice(values.RACKS)} for broker in brokers[:-2]}
    for broker, rack in zip(brokers[:-4], values.RACKS * 2, strict=False):
        labels[broker][attribute] = rack
    attributes = Map({broker: Map(each) for broker, each in labels.items()})
    domains = len(values.RACKS) + 1
    ranges = [tour.create(topic) for topic in chance.sample(values.draw_topics(chance, 16), 4)]
    tour.send(commands.BindTopicPolicy(ranges[1].topic, PolicyName(other)))
    options = {"brokers": tuple(brokers), "spread_by": attribute, "broker_attributes": attributes}

    factor = chance.randint(domains, len(brokers))
    tour.open(**options, replication_factor=factor, min_domains=domains, placement_policy="hard")
    tour.produce(ranges[0], op="produce_plan")
    tour.call("domain_violations")
    tour.call("domain_violations_over", view=ViewOf())
    tour.produce(ranges[1])

    tour.open(**options, replication_factor=9, min_domains=10, placement_policy="soft")
    tour.produce(ranges[1])
    tour.call("set_brokers", brokers=(*chance.choices(brokers, k=8), *values.TIED_BROKERS))
    tour.produce(ranges[2])
    fewer = Map({broker: attributes[broker] for broker in chance.sample(brokers[:-2], 9)})
    tour.call("set_broker_attributes", attributes=fewer)
    tour.produce(ranges[3], op="produce_plan")
    tour.call("domain_violations")
    tour.call("domain_violations_over", view=ViewOf())


def policies(chance: Random) -> Iterator[Tour]:
    """Place on racks and zones so uneven that each way to spread gives another order."""
    defined = Map(
        {PolicyName("plain"): TopicPolicy(None), PolicyName("zones"): TopicPolicy("zone")}
    )
    for spread_by in (None, "rack"):
        tour = Tour(chance, new_backend("raft", policies=defined))
        brokers = tour.draw_brokers(12)
        labels = zip(brokers, "aaaaaaaaabcd", "wxyzzzzzzzzz", strict=True)
        attributes = Map({it: Map({"rack": rack, "zone": zone}) for it, rack, zone in labels})
        cases = [*product((None, "plain", "zones", "undefined"), ("produce", "produce_plan"))]
        roots = [tour.create(topic) for topic in values.draw_topics(chance, len(cases))]
        tour.open(
            brokers=brokers,
            replication_factor=5,
            spread_by=spread_by,
            broker_attributes=attributes,
            min_domains=4,
            placement_policy="hard",
        )
        for root, (policy, op) in zip(roots, cases, strict=True):
            tour.call("bind_topic_policy", topic=root.topic, policy=policy)
            tour.produce(root, op=op)
        tour.call("domain_violations")
        tour.call("metadata")
        yield tour
