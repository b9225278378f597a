"""Draws what clients ask for. They may name any topic or range, also a retired or deleted one."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from malachi_model.checker.model.network.truth import Truth
from malachi_model.reference.keyspace import are_buddies
from malachi_model.reference.target.messages import (
    AddVnode,
    Commit,
    Consume,
    Describe,
    GetCommitted,
    Operation,
    Produce,
    Roll,
    Unavailable,
)
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.commands import (
    BindTopicPolicy,
    CreateTopic,
    DeleteTopic,
    MergeRanges,
    SealTopic,
    SplitRange,
)
from malachi_model.spec.vocabulary import (
    START,
    ConsumeCursor,
    Cursor,
    Group,
    Millis,
    Offset,
    Page,
    PolicyName,
    RangeId,
    Record,
    TopicName,
    VnodeId,
)
from malachi_model.spec.vocabulary import Sequence as Seq

if TYPE_CHECKING:
    from random import Random  # the cache of verdicts could not follow it

KEYS = (None, b"", b"a", b"c", b"l", b"o")
"""They spread over the small keyspaces of a run, so that both halves of a split get records."""
EXTRAS = (((b"h", b"v"),), Millis(7))
"""The headers and the timestamp that some batches have."""
SHORT_BATCHES = (1, 1, 2, 3)
GROUPS = (Group("g"), Group("h"))
KINDS: Mapping[str, int] = {
    "consume": 5,
    "roll": 2,
    "reshape": 3,
    "topic": 2,
    "bind": 1,
    "commit": 3,
    "describe": 1,
    "vnode": 2,
    "wrong": 1,
}
"""The kinds of requests that a run may have beside produces, each with its weight."""


class Workload:
    """The requests of one run, or of one phase of it."""

    def __init__(
        self,
        dice: "Random",
        truth: Truth,
        names: Sequence[TopicName],
        kinds: Sequence[str],
        produce_weight: int = 8,
    ) -> None:
        self.dice = dice
        self.truth = truth
        self.names = names
        self.kinds = ["produce", *kinds]
        self.weights = [produce_weight, *(KINDS[kind] for kind in kinds)]
        self.batches: Sequence[int] = SHORT_BATCHES
        """The lengths from which that of a batch is drawn."""

    def draw(self, request: RequestId) -> Operation:
        """Draw the operation of a request."""
        dice = self.dice
        last = self.truth.calls.get(RequestId(request.client, request.number - 1))
        if last is not None and isinstance(last.result, Unavailable) and self._chance(0.5):
            return last.operation  # the client tries again
        name = self.names[0] if self._chance(0.5) else dice.choice(self.names)
        topic = self.truth.topic(name)
        if not topic.exists and self._chance(0.6):
            return CreateTopic(name, dice.randint(1, 3))
        if topic.range_for(None) is None and self._chance(0.3):
            return DeleteTopic(name)  # a sealed topic would leave the rest of the run idle
        return self.of_kind(dice.choices(self.kinds, self.weights)[0], request, name)

    def of_kind(self, kind: str, request: RequestId, name: TopicName) -> Operation:  # noqa: PLR0911 - one case for each kind
        """Draw an operation of one of the `KINDS`, or a produce."""
        dice = self.dice
        match kind:
            case "produce":
                return self.produce(request, name)
            case "consume":
                range_id = self._range(name)
                return Consume(range_id, self._cursor(range_id), dice.choice((1, 2, 100)))
            case "roll":
                return Roll(self._range(name))
            case "reshape":
                return self._reshape(name)
            case "topic":
                return dice.choice(
                    (DeleteTopic(name), DeleteTopic(name), SealTopic(name), CreateTopic(name, 2))
                )
            case "bind":
                policies = sorted(self.truth.settings.policies)
                return BindTopicPolicy(name, dice.choice([*policies, None, PolicyName("unknown")]))
            case "commit":
                return self._commit(name)
            case "describe":
                return Describe(name)
            case "vnode":
                vnodes = sorted(self.truth.settings.tokens)
                waiting = [each for each in vnodes if each not in self.truth.joined]
                return AddVnode(dice.choice(waiting if waiting and self._chance(0.8) else vnodes))
            case _:
                return self._wrong(name)

    def produce(self, request: RequestId, name: TopicName) -> Produce:
        """Draw a batch. Its values say which request sent them first."""
        key, count = self.dice.choice(KEYS), self.dice.choice(self.batches)
        values = (f"{request.client}.{request.number}.{place}" for place in range(count))
        extras = EXTRAS if self._chance(0.1) else ((), Millis(0))
        return Produce(name, tuple(Record(key, value.encode(), *extras) for value in values))

    def read_of_the_end(self) -> Consume:
        """Draw a consume that has to get the last acknowledged record of a range."""
        range_id = self._range(self.names[0])
        return Consume(range_id, self._near_the_end(range_id, 1), 100)

    def _near_the_end(self, range_id: RangeId, lag: int) -> Cursor:
        index = len(self.truth.sources(range_id)) - 1
        end = self.truth.promised.get(range_id, 0) - lag
        return Cursor(max(index, 0), Offset(max(end, 0)))

    def _chance(self, probability: float) -> bool:
        return self.dice.random() < probability

    def _range(self, name: TopicName) -> RangeId:
        """Draw an active range, or now and then any that has existed, or the next one."""
        topic = self.truth.topic(name)
        active = [each for each in sorted(topic.logs) if topic.is_active(each)]
        if active and self._chance(0.85):
            return self.dice.choice(active)
        return RangeId(name, Seq(self.dice.randint(0, len(topic.logs))))

    def _cursor(self, range_id: RangeId) -> ConsumeCursor:
        """Draw the start, or a cursor that a page of this range has brought."""
        cursors = [
            call.result.cursor
            for call in self.truth.calls.values()
            if isinstance(call.result, Page)
            and isinstance(call.operation, Consume)
            and call.operation.range_id == range_id
        ]
        if self._chance(0.3):
            # A consumer that has followed the range, and lacks at most its last record.
            return self._near_the_end(range_id, self.dice.randint(0, 1))
        if not cursors or self._chance(0.2):
            return START
        return cursors[-1] if self._chance(0.7) else self.dice.choice(cursors)

    def _reshape(self, name: TopicName) -> Operation:
        topic, first = self.truth.topic(name), self._range(name)
        ranges = topic.metadata.ranges
        if first in ranges and self._chance(0.7):
            for second in sorted(ranges):
                if topic.is_active(second) and are_buddies(ranges[first], ranges[second]):
                    return MergeRanges(first, second)
        return SplitRange(first) if self._chance(0.9) else MergeRanges(first, self._range(name))

    def _commit(self, name: TopicName) -> Operation:
        group = GROUPS[0] if self._chance(0.8) else GROUPS[1]
        if self._chance(0.4):
            return GetCommitted(group, self._range(name))
        cursor = Cursor(self.dice.randint(0, 1), Offset(self.dice.randint(0, 5)))
        return Commit(group, self._range(name), cursor)

    def _wrong(self, name: TopicName) -> Operation:
        range_id, negative = self._range(name), Cursor(0, Offset(-1))
        return self.dice.choice(
            (
                Produce(name, ()),
                Produce(name, (Record(b"a", b"1"), Record(b"b", b"2"))),
                Consume(range_id, START, 0),
                Consume(range_id, negative, 1),
                Consume(range_id, Cursor(9, Offset(0)), 1),
                Commit(GROUPS[0], range_id, negative),
                CreateTopic(TopicName(".."), 1),
                CreateTopic(name, 0),
                AddVnode(VnodeId("unknown")),
            )
        )
