"""Draws the requests that clients send in a random run of the target.

Blindly drawn arguments would mostly be refused: a random cursor is beyond the end, and two random
ranges cannot be merged. So the generator looks at the true state of the cluster (`Truth`), and
mostly draws a request that makes sense now. For example, after the range r0 has been split into r1
and r2, it mostly consumes from r1 or r2, at a cursor that an earlier page has returned. Now and
then it names the retired r0 or a range that does not exist, as a client with old knowledge would.

The generator never predicts a reply. The invariants check each reply, whatever was asked.

The *sources* of a range are its ancestors, oldest first, and then the range itself. A cursor is the
index of a source, and an offset in that source. `truth.promised` has, for each range, the end of
what was acknowledged or served. A range is *retired* once it is split or merged, and a consumer
then gets a `LastPage` at its end, which names the *successors* in which its keys go on.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from malachi_model.extensions.target.model.invariants.truth import Truth
from malachi_model.reference.keyspace import are_buddies
from malachi_model.reference.target.messages import (
    AddBroker,
    AddVnode,
    CheckHealth,
    Commit,
    Consume,
    Describe,
    GetCommitted,
    LastPage,
    Operation,
    Produce,
    RetireBroker,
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
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    START,
    Attributes,
    Broker,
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
FIRST_KINDS: Mapping[str, int] = {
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
"""The kinds of revision 1. Saved liveness phases name them, so their draws must not change."""
LATER_KINDS: Mapping[str, int] = {
    "keys": 5,
    "follow": 3,
    "progress": 3,
    "wild": 1,
    "broker": 2,
    "health": 1,
}
KINDS = {**FIRST_KINDS, **LATER_KINDS}
"""The kinds of requests that a run may have beside produces of one key, each with its weight."""

# The probabilities of this module. A saved liveness phase stores only its seed, so a change here
# gives it other requests, and it may then miss the bug for which it was saved.

# Topics and ranges.
REPEAT = 0.5  # the application asks again after "unavailable", while the first may be under way
FIRST_TOPIC = 0.5  # otherwise any topic; races need several requests to meet in one
CREATE_MISSING_TOPIC = 0.6  # otherwise the request meets a topic that does not exist
DELETE_SEALED_TOPIC = 0.3  # a sealed topic would leave the rest of the run idle
ACTIVE_RANGE = 0.85  # otherwise any range that has existed, or the next one
MERGE_IF_POSSIBLE = 0.7  # few states have two ranges that can be merged
SPLIT = 0.9  # otherwise a merge of any two ranges, which is mostly refused
WITH_EXTRAS = 0.1  # headers and a timestamp are only carried along, and make a run harder to read

# Consumers.
CURSOR_AT_THE_END = 0.3  # a consumer that has caught up races with writes and seals
CURSOR_AT_THE_START = 0.2  # a new consumer also reads the ancestors, and what has expired
LATEST_CURSOR = 0.7  # otherwise an older one, as after a consumer's crash
FOLLOW_LAST_PAGE = 0.7  # otherwise the consumer jumps to the end of a retired range
CURSOR_IN_OWN_RANGE = 0.7  # otherwise it points into an ancestor
CURSOR_IN_NO_RANGE = 0.15  # its index is beyond the list of the range's ancestors
COMMIT_BEYOND_THE_END = 0.5  # otherwise a consume; both have to check their cursor
FIRST_GROUP = 0.8  # commits conflict only within one group
READ_PROGRESS = 0.35  # a wrong commit shows to a client only when it reads the position
READ_COMMIT = 0.4  # the same, for the kind "commit"

# Operators.
NEW_VNODE = 0.8  # otherwise the request may repeat an earlier one
NEW_BROKER = 0.6  # if one is waiting; it gives later retirements a place for their copies
REPEATED_JOIN = 0.25  # a repeat has to succeed, and a different join of that broker must not
JOIN_WITHOUT_RACK = 0.1  # placement has to cope with a missing attribute


@dataclass(frozen=True)
class Contents:
    """Draws the values that a request only carries. These are short, so that a run reads well."""

    def key(self, dice: Random) -> bytes | None:
        """Draw the key of a record."""
        return dice.choice(KEYS)

    def record(self, _dice: Random, plain: Record, /) -> Record:
        """Return a record with the key of a plain one. Different values have to stay different."""
        return plain

    def batch_length(self, dice: Random, usual: Sequence[int], /) -> int:
        """Draw how many records a batch has, given the lengths that the run has chosen."""
        return dice.choice(usual)

    def group(self, dice: Random) -> Group:
        """Draw a consumer group, mostly the same."""
        return GROUPS[0] if dice.random() < FIRST_GROUP else GROUPS[1]

    def page_size(self, dice: Random) -> int:
        """Draw the most records that a consumer asks for."""
        return dice.choice((1, 2, 100))

    def attributes(self, _dice: Random, rack: str, /) -> Attributes:
        """Return the attributes of a broker that joins in a rack."""
        return Map(rack=rack)


class Workload:
    """The requests of one run, or of one phase of it."""

    def __init__(
        self,
        dice: Random,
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
        self.contents = Contents()

    def draw(self, request: RequestId) -> Operation:
        """Draw the operation of a request: a repeat, the cure for an unusable topic, or any."""
        dice = self.dice
        last = self.truth.calls.get(RequestId(request.client, request.number - 1))
        if last is not None and isinstance(last.result, Unavailable) and self._chance(REPEAT):
            return last.wanted
        name = self.names[0] if self._chance(FIRST_TOPIC) else dice.choice(self.names)
        topic = self.truth.topic(name)
        if not topic.exists and self._chance(CREATE_MISSING_TOPIC):
            return CreateTopic(name, dice.randint(1, 3))  # the number of bits of its key space
        takes_no_records = topic.range_for(None) is None  # No active range owns even this key.
        if takes_no_records and self._chance(DELETE_SEALED_TOPIC):
            return DeleteTopic(name)
        return self.of_kind(dice.choices(self.kinds, self.weights)[0], request, name)

    def of_kind(self, kind: str, request: RequestId, name: TopicName) -> Operation:  # noqa: C901, PLR0911, PLR0912 - one case for each kind
        """Draw an operation of one of the `KINDS`, or a produce."""
        dice = self.dice
        match kind:
            case "produce":
                return self.produce(request, name)
            case "consume":
                range_id = self.some_range(name)
                return Consume(range_id, self._cursor(range_id), self.contents.page_size(dice))
            case "roll":
                return Roll(self.some_range(name))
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
                is_new = bool(waiting) and self._chance(NEW_VNODE)
                return AddVnode(dice.choice(waiting if is_new else vnodes))
            case "keys":
                keys = [self.contents.key(dice) for _ in range(1 + self._batch_length())]
                return self._batch(request, name, keys)
            case "follow":
                return self._follow(name)
            case "progress":
                return self._commit_progress(name)
            case "wild":
                return self._beyond_the_end(name)
            case "broker":
                return self._change_of_brokers()
            case "health":
                return CheckHealth()
            case _:
                return self._wrong(name)

    def produce(self, request: RequestId, name: TopicName) -> Produce:
        """Draw a batch with one key."""
        key, count = self.contents.key(self.dice), self._batch_length()
        return self._batch(request, name, [key] * count)

    def every_key(self, request: RequestId, name: TopicName) -> Produce:
        """Draw a batch with one record for each key, which therefore spans the ranges."""
        return self._batch(request, name, KEYS)

    def one_record(self, request: RequestId, name: TopicName, length: int) -> Produce:
        """Return a batch of one record without a key, whose value has at least `length` bytes."""
        value = f"{request.client}.{request.number}.0".encode().ljust(length, b"-")
        return Produce(name, (Record(None, value),))

    def _batch_length(self) -> int:
        return self.contents.batch_length(self.dice, self.batches)

    def _batch(self, request: RequestId, name: TopicName, keys: Sequence[bytes | None]) -> Produce:
        """Draw a record for each key. The values say which request sent them first."""
        extras = EXTRAS if self._chance(WITH_EXTRAS) else ((), Millis(0))
        plain = [
            Record(key, f"{request.client}.{request.number}.{place}".encode(), *extras)
            for place, key in enumerate(keys)
        ]
        return Produce(name, tuple(self.contents.record(self.dice, each) for each in plain))

    def joining(self, broker: Broker) -> AddBroker:
        """Draw the request that lets a broker join with its disk, mostly in a rack."""
        disk = self.truth.stores[broker].disk
        if self._chance(JOIN_WITHOUT_RACK):
            return AddBroker(disk)
        rack = self.dice.choice("abcf")
        return AddBroker(disk, self.contents.attributes(self.dice, rack))

    def read_of_the_end(self, lag: int = 1) -> Consume:
        """Draw a consume that has to get the last `lag` acknowledged records of a range."""
        range_id = self.some_range(self.names[0])
        return Consume(range_id, self._near_the_end(range_id, lag), max_records=100)

    def _near_the_end(self, range_id: RangeId, lag: int) -> Cursor:
        """Return the cursor that is `lag` records before the acknowledged end of a range."""
        index = len(self.truth.sources(range_id)) - 1  # A range that does not exist has no source.
        end = self.truth.promised.get(range_id, 0) - lag
        return Cursor(max(index, 0), Offset(max(end, 0)))

    def _chance(self, probability: float) -> bool:
        return self.dice.random() < probability

    def some_range(self, name: TopicName) -> RangeId:
        """Draw an active range, or now and then any that has existed, or the next one."""
        topic = self.truth.topic(name)
        active = [each for each in sorted(topic.logs) if topic.is_active(each)]
        if active and self._chance(ACTIVE_RANGE):
            return self.dice.choice(active)
        return RangeId(name, Seq(self.dice.randint(0, len(topic.logs))))

    def _cursor(self, range_id: RangeId) -> ConsumeCursor:
        """Draw a cursor near the end, the start, or a cursor that a page of this range has had."""
        cursors = [page.cursor for read, page in self._pages() if read == range_id]
        if self._chance(CURSOR_AT_THE_END):
            # A consumer that has followed the range, and lacks at most its last record.
            return self._near_the_end(range_id, self.dice.randint(0, 1))
        if not cursors or self._chance(CURSOR_AT_THE_START):
            return START
        return cursors[-1] if self._chance(LATEST_CURSOR) else self.dice.choice(cursors)

    def _pages(self) -> list[tuple[RangeId, Page]]:
        """Return each page that a consumer has got, with its range. The latest is last."""
        return [
            (call.operation.range_id, call.result)
            for call in self.truth.calls.values()
            if isinstance(call.result, Page) and isinstance(call.operation, Consume)
        ]

    def _follow(self, name: TopicName) -> Consume:
        """Draw the next request of a consumer that reads a range out, and then a successor."""
        dice, size = self.dice, self.contents.page_size(self.dice)
        pages = [(read, page) for read, page in self._pages() if read.topic == name]
        if pages and self._chance(FOLLOW_LAST_PAGE):
            range_id, page = pages[-1]
            if isinstance(page, LastPage) and page.successors:
                successor = dice.choice(page.successors)
                return Consume(successor.range_id, successor.cursor, size)
            return Consume(range_id, page.cursor, size)
        topic = self.truth.topic(name)
        retired = [each for each in sorted(topic.metadata.ranges) if not topic.is_active(each)]
        range_id = dice.choice(retired) if retired else self.some_range(name)
        return Consume(range_id, self._near_the_end(range_id, dice.choice((0, 0, 1))), size)

    def cursor_by_an_end(self, range_id: RangeId, distance: int) -> Cursor:
        """Draw a cursor `distance` beyond the acknowledged end of a range, or of an ancestor."""
        sources = self.truth.sources(range_id) or (range_id,)
        is_own = self._chance(CURSOR_IN_OWN_RANGE)
        index = len(sources) - 1 if is_own else self.dice.randrange(len(sources))
        end = max(self.truth.promised.get(sources[index], 0), self.truth.log(sources[index]).edge)
        return Cursor(index, Offset(max(0, end + distance)))

    def _commit_progress(self, name: TopicName) -> Operation:
        """Draw a commit of a position that a consumer can have reached, or a read of it."""
        group, range_id = self.contents.group(self.dice), self.some_range(name)
        if self._chance(READ_PROGRESS):
            return GetCommitted(group, range_id)
        lag = self.dice.choice((0, 0, 1, 2, 5, 1 << 64))  # The largest lag gives the offset 0.
        return Commit(group, range_id, self.cursor_by_an_end(range_id, -lag))

    def _beyond_the_end(self, name: TopicName) -> Operation:
        """Draw a read or a commit at a cursor that no page has brought."""
        dice, range_id = self.dice, self.some_range(name)
        cursor = self.cursor_by_an_end(range_id, dice.choice((1, 1, 1, 2, 1000)))
        if self._chance(CURSOR_IN_NO_RANGE):
            cursor = Cursor(len(self.truth.sources(range_id)), Offset(0))
        if self._chance(COMMIT_BEYOND_THE_END):
            return Commit(self.contents.group(dice), range_id, cursor)
        return Consume(range_id, cursor, self.contents.page_size(dice))

    def _change_of_brokers(self) -> Operation:
        """Let a newcomer join or any broker retire. Some requests are repeats, or mistakes."""
        dice, brokers = self.dice, sorted(self.truth.stores)
        operations = [call.operation for call in self.truth.calls.values()]
        joins = [each for each in operations if isinstance(each, AddBroker)]
        waiting = sorted(set(brokers) - self.truth.members())
        if waiting and self._chance(NEW_BROKER):
            return self.joining(dice.choice(waiting))
        if self._chance(REPEATED_JOIN):
            return dice.choice([*joins, self.joining(dice.choice(brokers))])
        return RetireBroker(dice.choice(brokers))

    def _reshape(self, name: TopicName) -> Operation:
        """Draw a split of a range, or a merge of two."""
        topic, first = self.truth.topic(name), self.some_range(name)
        ranges = topic.metadata.ranges
        if first in ranges and self._chance(MERGE_IF_POSSIBLE):
            # Only *buddies* can be merged: the two halves of one aligned block of keys.
            for second in sorted(ranges):
                if topic.is_active(second) and are_buddies(ranges[first], ranges[second]):
                    return MergeRanges(first, second)
        if self._chance(SPLIT):
            return SplitRange(first)
        return MergeRanges(first, self.some_range(name))

    def _commit(self, name: TopicName) -> Operation:
        """Draw a commit of a small position that may not exist, or a read of a position."""
        group = self.contents.group(self.dice)
        if self._chance(READ_COMMIT):
            return GetCommitted(group, self.some_range(name))
        cursor = Cursor(self.dice.randint(0, 1), Offset(self.dice.randint(0, 5)))
        return Commit(group, self.some_range(name), cursor)

    def _wrong(self, name: TopicName) -> Operation:
        """Draw a request with a bad argument. Only revision 1 refuses the batch with two keys."""
        range_id, negative = self.some_range(name), Cursor(0, Offset(-1))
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
