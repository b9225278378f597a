"""The requests that a simulated cluster and the client of a real one have in common."""

from abc import ABC, abstractmethod
from collections.abc import Iterable
from typing import TypeVar

from malachi_model.checker.library import arguments
from malachi_model.reference.naming import KEYSPACE_BITS_MAX
from malachi_model.reference.target import messages
from malachi_model.spec import commands
from malachi_model.spec.replies import Created, Ok
from malachi_model.spec.vocabulary import (
    START,
    ConsumeCursor,
    Cursor,
    Offset,
    Page,
    Placement,
    RangeId,
    Record,
)

Answer = TypeVar("Answer")
PAGE = 1_000


class _HealthVerdict(messages.Health):
    """True only if healing has finished, so that `assert cluster.health()` can fail."""

    __slots__ = ()

    def __bool__(self) -> bool:
        return self.is_healed

    def __repr__(self) -> str:
        return repr(messages.Health(self.obstacles))


class TopicRequests(ABC):
    """The requests that both a simulated `Cluster` and the `Client` of a real cluster have."""

    # Producers and consumers.

    def produce(
        self, topic: str, *values: bytes, key: bytes | None = None, frontend: str | None = None
    ) -> Placement:
        """Append one batch, and return its range and its offsets."""
        name = arguments.topic_name(topic)
        if not values:
            raise ValueError("produce needs at least one value")
        if key is not None:
            arguments.of_type("key", key, bytes)
        records = tuple(Record(key, arguments.of_type("a value", each, bytes)) for each in values)
        return self._ask(messages.Produce(name, records), frontend, Placement)

    def produce_batch(
        self, topic: str, records: Iterable[Record], *, frontend: str | None = None
    ) -> list[messages.Part]:
        """Append records with any keys, and return one part for each range that they belong to.

        Each part has its own result, so some parts may fail while others succeed. The method raises
        `RequestError` only if the batch fails before it has been divided.
        """
        produce = messages.Produce(arguments.topic_name(topic), arguments.records(records))
        if not produce.records:
            raise ValueError("produce_batch needs at least one record")
        result = self._ask(produce, frontend, object)
        if isinstance(result, messages.Parts):
            return list(result.parts)
        assert isinstance(result, Placement)
        return [messages.Part(tuple(range(len(produce.records))), result)]

    def consume(self, topic: str, *, frontend: str | None = None) -> list[Record]:
        """Read a whole topic as a new consumer, range by range. Each key's records are in order."""
        return self._read_topic(topic, frontend, "p")

    def read(
        self,
        range_id: RangeId,
        cursor: ConsumeCursor | None = START,
        max_records: int = PAGE,
        *,
        frontend: str | None = None,
    ) -> Page:
        """Read the page after a cursor. An empty page means that the reader has caught up.

        At the end of a retired range, the empty page is a `LastPage`, which names the successor
        ranges. The cursor None means `"start"`, so you can pass the result of `committed` even for
        a new group.

        A cursor beyond the end of the range is refused. Cursors do not name their range, so a
        cursor from another range is taken as the same position in this range.
        """
        consume = messages.Consume(
            arguments.range_id(range_id),
            START if cursor is None or cursor == START else arguments.cursor(cursor),
            arguments.integer("max_records", max_records, 1),
        )
        return self._ask(consume, frontend, Page)

    def commit(
        self, group: str, range_id: RangeId, cursor: ConsumeCursor, *, frontend: str | None = None
    ) -> None:
        """Advance a consumer group's position in a range.

        A cursor below the current position changes nothing, and `"start"` is the lowest position. A
        cursor beyond the end of the range is refused. Cursors do not name their range, so a cursor
        from another range is taken as the same position in this range.
        """
        position = Cursor(0, Offset(0)) if cursor == START else arguments.cursor(cursor)
        commit = messages.Commit(arguments.group(group), arguments.range_id(range_id), position)
        self._ask(commit, frontend, Ok)

    def committed(
        self, group: str, range_id: RangeId, *, frontend: str | None = None
    ) -> Cursor | None:
        """Return a consumer group's position in a range, or None if it has committed none."""
        asked = messages.GetCommitted(arguments.group(group), arguments.range_id(range_id))
        return self._ask(asked, frontend, messages.Committed).cursor

    # Operators.

    def create_topic(self, topic: str, bits: int = 8, *, frontend: str | None = None) -> RangeId:
        """Create a topic whose keyspace has 2^bits positions, and return its one range."""
        bits = arguments.integer("bits", bits, 1, KEYSPACE_BITS_MAX)
        create = commands.CreateTopic(arguments.topic_name(topic), bits)
        return self._ask(create, frontend, Created).range_ids[0]

    def seal_topic(self, topic: str, *, frontend: str | None = None) -> None:
        """Close a topic for new records. It can still be read."""
        self._ask(commands.SealTopic(arguments.topic_name(topic)), frontend, Ok)

    def delete_topic(self, topic: str, *, frontend: str | None = None) -> None:
        """Delete a topic. Its name can be used again at once."""
        self._ask(commands.DeleteTopic(arguments.topic_name(topic)), frontend, Ok)

    def ranges(self, topic: str, *, frontend: str | None = None) -> list[RangeId]:
        """Return the ranges that a consumer of the whole topic reads, lowest keys first."""
        describe = messages.Describe(arguments.topic_name(topic))
        blocks = dict(self._ask(describe, frontend, messages.Ranges).ranges)
        ancestors = {parent for block in blocks.values() for parent in block.parents}
        return sorted(blocks.keys() - ancestors, key=lambda each: blocks[each].key_start)

    def roll(self, topic: str | RangeId, *, frontend: str | None = None) -> None:
        """Seal the active segment of one range, or of every range of a topic."""
        ranges = [topic] if isinstance(topic, RangeId) else self.ranges(topic, frontend=frontend)
        for each in ranges:
            self._ask(messages.Roll(arguments.range_id(each)), frontend, Ok)

    def split(self, range_id: RangeId, *, frontend: str | None = None) -> tuple[RangeId, RangeId]:
        """Split a range, and return its lower and its upper half."""
        split = commands.SplitRange(arguments.range_id(range_id))
        lower, upper = self._ask(split, frontend, Created).range_ids
        return lower, upper

    def merge(self, first: RangeId, second: RangeId, *, frontend: str | None = None) -> RangeId:
        """Merge the two halves of a range, and return the new range."""
        merge = commands.MergeRanges(arguments.range_id(first), arguments.range_id(second))
        return self._ask(merge, frontend, Created).range_ids[0]

    def health(self, *, frontend: str | None = None) -> messages.Health:
        """Ask whether healing has finished, so that the cluster can survive the loss of a disk.

        You can test the result in an `if`, which reads its field `is_healed`. While healing is
        unfinished, the field `obstacles` says what each segment is waiting for. If a broker is
        dead, you must retire it before healing can finish. Healing also needs timers to fire, so in
        a simulated cluster call `settle` or `tick` before you ask again.

        Surviving a lost disk takes at least three replicas, even in a healed cluster. With only one
        or two replicas, a segment needs all of them to form a majority.
        """
        health = self._ask(messages.CheckHealth(), frontend, messages.Health)
        return _HealthVerdict(health.obstacles)

    @abstractmethod
    def _ask(
        self,
        operation: messages.Operation,
        frontend: str | None,
        kind: type[Answer],
        role: str = "p",
    ) -> Answer:
        """Return a result, or raise RequestError. `role` begins the client's name in a history."""

    def _read_topic(self, topic: str, frontend: str | None, role: str) -> list[Record]:
        records: list[Record] = []
        for range_id in self.ranges(topic, frontend=frontend):
            page = self._ask(messages.Consume(range_id, START, PAGE), frontend, Page, role)
            while page.records:
                records += page.records
                page = self._ask(
                    messages.Consume(range_id, page.cursor, PAGE), frontend, Page, role
                )
        return records
