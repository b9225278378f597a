"""The steps that the porting walks have in common."""

from collections.abc import Iterable
from itertools import count
from random import Random
from typing import Any

from bench.generators.porting.values import BROKERS, draw_key
from bench.generators.walk_surroundings import Surroundings
from malachi_model.checker.calls.calls import plain_options
from malachi_model.checker.calls.environment import Backend, Injected, new_backend
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, ViewOf
from malachi_model.checker.conform.frontend.scenarios.selected_walks import FRONTEND
from malachi_model.checker.conform.transport.reported_state import BLANK
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.hashing import position_of
from malachi_model.spec import commands
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Count,
    Offset,
    RangeId,
    Record,
    Segment,
    SegmentId,
    Sequence,
    TopicName,
)
from testbed.walks.walk_draft import Coverage, Draft

RAFT = new_backend("raft")


class Tour(Surroundings):
    """Builds one walk. Its steps run on the reference, so each state is one that calls reach."""

    def __init__(self, chance: Random, backend: Backend = RAFT) -> None:
        super().__init__(Draft(chance, backend, [], Coverage()))
        self._values = count()

    def call(self, op: str, *faults: Injected, **args: object) -> Any:  # noqa: ANN401 - any reply
        """Add a call of the frontend, and return the reference's reply."""
        self.draft.add_step(BrokerCall(FRONTEND, op, args, faults))
        return self.draft.calls[-1].did.reply

    def open(self, **options: object) -> None:
        """Start or restart the frontend."""
        usual = {"brokers": self.draw_brokers(4), "replication_factor": 2, "view": ViewOf()}
        self.call("open", **{**plain_options(BLANK.options), **usual, **options})

    def refresh(self, *unreachable: str) -> None:
        """Give the frontend the newest metadata of the vnodes that can be read."""
        blank: Any = unreachable
        self.call("put_cache", view=ViewOf(None, blank), unreachable=unreachable)

    def recover(self, range_id: RangeId) -> None:
        """Tell the frontend where a range ends."""
        end, sequence = self.end_of(range_id)
        self.call("seed_range_state", range=range_id, next_offset=end, min_seq=sequence)

    def produce(self, *ranges: RangeId, op: str = "produce") -> Any:  # noqa: ANN401 - its reply
        """Produce or plan one record for each of these ranges of a topic."""
        return self.call(op, topic=ranges[0].topic, records=self.draw_records(ranges))

    def draw_brokers(self, how_many: int = 2) -> tuple[Broker, ...]:
        """Draw distinct brokers."""
        return tuple(map(Broker, self.chance.sample(BROKERS, how_many)))

    def draw_records(self, ranges: Iterable[RangeId]) -> tuple[Record, ...]:
        """Draw a record for each range. No two have the same value."""
        return tuple(Record(self._key_in(each), b"%d" % next(self._values)) for each in ranges)

    def _key_in(self, range_id: RangeId) -> bytes:
        key = draw_key(self.chance)
        while not self.owns(range_id, key):
            key = draw_key(self.chance)
        return key

    def owns(self, range_id: RangeId, key: bytes) -> bool:
        """Return whether a key belongs to a range."""
        block = self.draft.metadata().ranges[range_id]
        return block.key_start <= position_of(key, block.keyspace_size) < block.key_end

    def head_of(self, range_id: RangeId) -> tuple[SegmentId, Segment]:
        """Return the active segment of a range."""
        head = active_segment(self.draft.metadata(), range_id)
        assert head is not None
        return head

    # What other frontends and the coordinators do.

    def create(self, topic: str, bits: int = 32) -> RangeId:
        """Create a topic, and return its range."""
        self.send(commands.CreateTopic(TopicName(topic), bits))
        return RangeId(TopicName(topic), Sequence(0))

    def reshape(self, command: commands.SplitRange | commands.MergeRanges) -> list[RangeId]:
        """Split or merge, and return the new ranges."""
        before = self.draft.active_ranges()
        self.send(command)
        return [each for each in self.draft.active_ranges() if each not in before]

    def register(self, range_id: RangeId, at: tuple[int, int] | None = None) -> SegmentId:
        """Register a range's next segment, or one with the start and the number in `at`."""
        start, sequence = at or self.end_of(range_id)
        new = SegmentId(range_id, Sequence(sequence))
        self.send(commands.RegisterSegment(range_id, new, self.draw_brokers(), Offset(start)))
        return new

    def append(self, range_id: RangeId, records: tuple[Record, ...]) -> None:
        """Store records in a range's active segment."""
        segment_id, segment = self.head_of(range_id)
        if records:
            base = segment.start_offset
            self.event("store_append", segment=segment_id, base_offset=base, records=records)

    def fence_head(self, range_id: RangeId) -> commands.SealSegment:
        """Fence a range's active segment, and return the command that seals it."""
        segment_id, segment = self.head_of(range_id)
        length = Count(self.fence(segment_id, segment.start_offset) - segment.start_offset)
        size = ByteSize(length * self.chance.choice((60, 2**31)))
        return commands.SealSegment(segment_id, length, size, self.draft.now)

    def add_segment(
        self, range_id: RangeId, records: tuple[Record, ...], at: tuple[int, int] | None = None
    ) -> SegmentId:
        """Add a sealed segment with these records to a range."""
        segment_id = self.register(range_id, at)
        self.append(range_id, records)
        self.send(self.fence_head(range_id))
        return segment_id
