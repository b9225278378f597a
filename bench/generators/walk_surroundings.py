"""Draws what other frontends and the coordinators do to the cluster of a walk."""

from random import Random

from malachi_model.checker.conform.frontend.checking.steps import outer_event
from malachi_model.checker.conform.frontend.scenarios.random_values import GROUPS, POLICY_NAMES
from malachi_model.reference.controlplane import active_segment, segments_of
from malachi_model.reference.keyspace import are_buddies
from malachi_model.spec import commands
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    ByteSize,
    Count,
    Cursor,
    Offset,
    RangeId,
    Record,
    SegmentId,
    Sequence,
    State,
    TopicName,
)
from testbed.walks.walk_draft import Draft

BROKERS = tuple(Broker(f"b{number}") for number in (1, 2, 3, 4, 5, 10))
TOPICS = (TopicName("t"), TopicName("u"), TopicName("tt"))
KEYS = (None, b"", *(bytes([letter]) for letter in b"abcdefghij"))
FIRST_OFFSETS = (0, 7, 7, 254, 998, 2**16 - 2, 2**31 - 2, 2**32 - 2, 2**32 - 1, 2**40)
FIRST_SEQUENCES = (0, 0, 0, 0, 1, 8, 8, 9, 98, 254, 2**16 - 2)
"""Where a range with a long past goes on: mostly just below a number with one more digit or bit."""


def draw_brokers(chance: Random) -> tuple[Broker, ...]:
    """Draw a replica set."""
    return tuple(chance.sample(BROKERS, chance.choice((1, 2, 3, 3, 5))))


def draw_racks(chance: Random) -> Map[Broker, Attributes]:
    """Draw a rack for most brokers."""
    racks = ("east", "west", "north", "south")[: chance.choice((2, 3, 3, 4))]
    known = [each for each in BROKERS if chance.randrange(6)]
    return Map({each: Map({"rack": chance.choice(racks)}) for each in known})


def draw_records(chance: Random) -> tuple[Record, ...]:
    """Draw a batch. It has few keys, as a frontend may handle its ranges in any order."""
    keys = chance.sample(KEYS, 3)
    headers = [(), (), (), (), (), ((b"h", b"1"),), ((b"h", b""), (b"h", b"22"))]
    return tuple(
        Record(chance.choice(keys), b"%d" % chance.randrange(12), chance.choice(headers))
        for _ in range(chance.choice((1, 1, 1, 2, 2, 3, 4, 5, 11)))
    )


class Surroundings:
    """Adds to a draft the steps of others. They keep the protocol, and know the true state."""

    def __init__(self, draft: Draft) -> None:
        self.draft, self.chance = draft, draft.chance

    def event(self, call: str, **args: object) -> None:
        """Add a step from outside."""
        self.draft.add_step(outer_event(call, **args))

    def send(self, command: commands.Command) -> None:
        """Send a command to the control plane."""
        self.event("authority_command", command=command)

    def draw_topic(self) -> TopicName:
        """Draw a topic, nearly always one that exists."""
        return self.draft.choose(() if self.draft.rarely() else self.topics, TOPICS[0])

    @property
    def topics(self) -> list[TopicName]:
        """The topics that exist."""
        return sorted(self.draft.metadata().topics)

    def end_of(self, range_id: RangeId) -> tuple[Offset, Sequence]:
        """Return where a range ends, and the number of its next segment."""
        listed = segments_of(self.draft.metadata(), range_id)
        if not listed:
            return Offset(0), Sequence(0)
        segment_id, last = listed[-1]
        end = self.draft.stored_end(segment_id, last.start_offset)
        edge = end if last.length is None else Offset(last.start_offset + last.length)
        return edge, Sequence(segment_id.seq + 1)

    def buddy_of(self, range_id: RangeId) -> RangeId | None:
        """Return the active range with which a range can be merged, if there is one."""
        ranges = self.draft.metadata().ranges
        active = [each for each in self.draft.active_ranges() if each.topic == range_id.topic]
        if range_id not in active:
            return None
        return next((each for each in active if are_buddies(ranges[each], ranges[range_id])), None)

    def fence(self, segment_id: SegmentId, start: Offset) -> Offset:
        """Close a segment's log, and return its end."""
        log = self.draft.backend.logs.get(segment_id)
        if log is None or not log.fenced:
            self.event("store_fence", segment=segment_id, start_offset=start)
        return self.draft.stored_end(segment_id, start)

    def write(self, range_id: RangeId) -> None:
        """Append to a range, mostly. If it has no head, register one first."""
        if range_id not in self.draft.active_ranges():
            return
        if active_segment(self.draft.metadata(), range_id) is None:
            start, sequence = self.end_of(range_id)
            if sequence == 0:
                sequence = Sequence(self.chance.choice(FIRST_SEQUENCES))
                start = Offset(self.chance.choice(FIRST_OFFSETS) if sequence else 0)
            new = SegmentId(range_id, sequence)
            self.send(commands.RegisterSegment(range_id, new, draw_brokers(self.chance), start))
        head = active_segment(self.draft.metadata(), range_id)
        if head is not None and self.draft.mostly():
            batch = draw_records(self.chance)[:4]
            base = head[1].start_offset
            self.event("store_append", segment=head[0], base_offset=base, records=batch)

    def close_head(self, range_id: RangeId) -> None:
        """Fence and seal a range's head, if it has one. A failover may leave a record out."""
        if (head := active_segment(self.draft.metadata(), range_id)) is not None:
            stored = self.fence(head[0], head[1].start_offset) - head[1].start_offset
            length = Count(max(0, stored - self.chance.choice((0, 0, 0, 0, 1))))
            self.send(commands.SealSegment(head[0], length, ByteSize(41 * length), self.draft.now))

    def expire(self, range_id: RangeId) -> None:
        """Delete the oldest sealed segments of a range. Now and then one of them stays."""
        listed = segments_of(self.draft.metadata(), range_id)
        sealed = [segment_id for segment_id, each in listed if each.state is State.SEALED]
        for segment_id in sealed[: self.chance.randint(1, len(sealed) + 1)]:
            if self.draft.mostly():
                self.send(commands.DeleteSegment(segment_id))
                if self.draft.mostly():
                    self.event("store_drop", segment=segment_id)

    def split_or_merge(self, range_id: RangeId) -> None:
        """Split a range, or merge it with its buddy, after closing the heads."""
        buddy = self.buddy_of(range_id)
        self.close_head(range_id)
        if buddy is None or self.draft.half_the_time():
            self.send(commands.SplitRange(range_id))
        else:
            self.close_head(buddy)
            self.send(commands.MergeRanges(range_id, buddy))

    def outrun(self, range_id: RangeId) -> None:
        """Roll a range several times, and perhaps retire it, and let segments expire."""
        for _ in range(self.chance.choice((1, 1, 2, 2, 3, 5))):
            self.close_head(range_id)
            self.write(range_id)
        if self.chance.randrange(4) == 0:
            self.split_or_merge(range_id)
        elif self.chance.randrange(3) == 0:
            self.close_head(range_id)
        if self.draft.half_the_time():
            self.expire(range_id)

    def change_segment(self, range_id: RangeId) -> None:
        """Move one of a range's segments, or fence its head without a seal."""
        if listed := segments_of(self.draft.metadata(), range_id):
            segment_id, segment = self.chance.choice((listed[-1], self.chance.choice(listed)))
            if self.draft.half_the_time():
                self.fence(segment_id, segment.start_offset)
            else:
                self.send(commands.SetSegmentReplicas(segment_id, draw_brokers(self.chance)))

    def change_topic(self, range_id: RangeId) -> None:
        """Create, bind, seal or delete a topic, or commit a position."""
        chance, topic = self.chance, range_id.topic
        cursor = Cursor(chance.randrange(3), chance.choice((Offset(1), self.end_of(range_id)[0])))
        usual = (
            commands.CreateTopic(chance.choice(TOPICS), chance.choice((1, 2, 3, 8, 32))),
            commands.BindTopicPolicy(topic, chance.choice((None, *POLICY_NAMES))),
            commands.CommitOffset(chance.choice(GROUPS), topic, Map({range_id: cursor})),
        )
        final = commands.SealTopic(topic), commands.DeleteTopic(topic)
        self.send(chance.choice(final if self.topics[1:] and self.draft.rarely() else usual))

    def let_others_act(self) -> None:
        """Add one or two things that others do. A slow refresh may read the state before them."""
        if self.chance.randrange(5) == 0:
            self.event("snapshot", name="earlier")
            self.draft.remembered.add("earlier")
        acts = (
            *(self.write, self.write, self.write, self.close_head, self.outrun, self.expire),
            *(self.split_or_merge, self.change_segment, self.change_segment, self.change_topic),
        )
        for _ in range(self.chance.choice((1, 1, 2))):
            anywhere = self.draft.choose(
                self.draft.active_ranges(), RangeId(TOPICS[0], Sequence(0))
            )
            known = self.draft.focus or anywhere
            self.chance.choice(acts)(known if self.draft.half_the_time() else anywhere)
