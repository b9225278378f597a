"""What clients were told in the course of a case, and what has become of it since."""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

from malachi_model.checker.cases.machine import Called, Machine
from malachi_model.checker.protocol.environment import World, log_at
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Latch, Log
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec.commands import (
    Command,
    CommitOffset,
    CommittedPosition,
    CreateTopic,
    RegisterSegment,
    SealSegment,
)
from malachi_model.spec.replies import (
    AlreadySealed,
    Appended,
    Ok,
    Planned,
    Produced,
    Records,
    Refusal,
)
from malachi_model.spec.truth import Acknowledged, Delivered
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    Cursor,
    Group,
    HistoryCursor,
    Offset,
    Page,
    RangeId,
    Record,
    Segment,
    SegmentId,
    State,
    TopicName,
)

Said = tuple[TopicName, bytes | None, bytes]
"""A topic, a key and a value that a client sent."""
APPENDS = frozenset({"store_append", "store_force"})


@dataclass(frozen=True, slots=True)
class Moment:
    """All that there is between two steps."""

    plane: View
    """The control plane; of a frontend that is its own, what that one holds."""
    world: World
    fronts: Mapping[str, Frontend]
    listed: Metadata
    """What the control plane lists, of all vnodes."""

    def log(self, segment_id: SegmentId, broker: Broker | None = None) -> Log | None:
        """What a broker holds of a segment, or its primary."""
        segment = self.listed.segments.get(segment_id)
        if broker is None and segment is not None and segment.replica_set:
            broker = segment.replica_set[0]
        return log_at(self.world, segment_id, broker)

    def segments(self, topic: TopicName) -> tuple[tuple[SegmentId, Segment], ...]:
        """The segments that are listed for a topic, by ascending id."""
        return tuple(
            sorted(pair for pair in self.listed.segments.items() if pair[0].range_id.topic == topic)
        )


def moment(machine: Machine, caller: str) -> Moment:
    """Everything as it is now, as the caller's control plane has it."""
    world, front = machine.world, machine.frontends.get(caller)
    own = world.mode == "memory" and front is not None
    plane = front.view if own and front is not None else world.authority
    return Moment(plane, world, dict(machine.frontends), merged(plane))


@dataclass(frozen=True, slots=True)
class Batch:
    """A batch that a client was told is safe."""

    said: Acknowledged
    is_shown: bool
    """Whether a log of the case gave the answer. What a case makes up is in no log."""


@dataclass(slots=True)
class History:
    """What was acknowledged, delivered and removed so far."""

    batches: list[Batch] = field(default_factory=list)
    """Those that clients were told are safe, less what has expired."""
    latest: list[Batch] = field(default_factory=list)
    """Those of them that the last step has brought."""
    read_last: list[Delivered] = field(default_factory=list)
    """What the last step has delivered."""
    expired: list[Acknowledged] = field(default_factory=list)
    """The batches whose segments were removed."""
    gone: set[SegmentId] = field(default_factory=set)
    """The segments that were removed from the listing."""
    delivered: list[Delivered] = field(default_factory=list)
    standing: dict[RangeId, set[Cursor]] = field(default_factory=dict)
    """Where the consumers of a range stand that have not gone on from there."""
    given: dict[RangeId, set[Cursor]] = field(default_factory=dict)
    """Every cursor that a consumer of a range was given, also of an earlier topic of its name."""
    sent: Counter[Said] = field(default_factory=Counter)
    """How often clients sent each record."""
    safe: Counter[Said] = field(default_factory=Counter)
    """How often clients were told that it is safe."""
    stored: Counter[Said] = field(default_factory=Counter)
    """How often stores took it, or were said to. No log holds it more often."""
    by_offset: dict[RangeId, dict[int, list[Batch]]] = field(default_factory=dict)
    """The acknowledged batches, expired ones included, under each offset that they cover."""
    promised: dict[tuple[str, Group, RangeId], CommittedPosition] = field(default_factory=dict)
    """By frontend and group, where its last commit in a range stands that was answered."""
    ends: dict[SegmentId, dict[Broker, Offset]] = field(default_factory=dict)
    """Where the replicas of a segment ended that were closed one by one."""
    refused: set[SegmentId] = field(default_factory=set)
    """The segments whose registration the control plane has refused."""
    seconded: set[SegmentId] = field(default_factory=set)
    """The segments whose seal came second."""
    moved: set[SegmentId] = field(default_factory=set)
    """The segments that were given other replicas while they were open."""
    created: set[TopicName] = field(default_factory=set)
    made_again: set[TopicName] = field(default_factory=set)
    """The topics that were created after another one of their name."""
    viewed: dict[str, str] = field(default_factory=dict)
    """By frontend, the call that has changed its view last."""
    landed: dict[tuple[SegmentId, Offset], tuple[Record, ...]] = field(default_factory=dict)
    """By segment and last offset, the batches that stores have taken and nobody has adopted."""
    planned: dict[SegmentId, list[tuple[Record, ...]]] = field(default_factory=dict)
    """The batches that were planned for a segment and that no store has taken, oldest first."""

    def take(self, made: Called, before: Moment, after: Moment, *, is_again: bool) -> None:
        """Take over what a call has brought.

        A batch that is brought to its store again was sent once.
        """
        for command in commands_of(made):
            if isinstance(command, CreateTopic) and is_new(command.topic, before, after):
                self.forget(command.topic)
        if made.call == "replica" and isinstance(made.reply, Latch):
            ends = self.ends.setdefault(made.args["segment"], {})
            ends[Broker(made.frontend)] = made.reply.end
        self.promise(made)
        self.mark(made, before, after)
        self.expire(before, after)
        self.produce(made, is_again=is_again)
        self.latest = list(self.acknowledged_by(made))
        self.batches += self.latest
        self.index(before, after)
        self.consume(made)

    def index(self, before: Moment, after: Moment) -> None:
        """Count and index the records that the last step has stored or acknowledged."""
        for segment_id, log in after.world.logs.items():
            for record in log.records[shared(before.world.logs.get(segment_id), log) :]:
                self.stored[topic_of(segment_id), record.key, record.value] += 1
        for one in self.latest:
            range_id = one.said.segment_id.range_id
            for offset, record in enumerate(one.said.records, one.said.first):
                self.safe[range_id.topic, record.key, record.value] += 1
                self.stored[range_id.topic, record.key, record.value] += not one.is_shown
                self.by_offset.setdefault(range_id, {}).setdefault(offset, []).append(one)

    def overlapping(self, one: Batch) -> list[Batch]:
        """Return the other acknowledged batches that share an offset with a batch."""
        index = self.by_offset.get(one.said.segment_id.range_id, {})
        offsets = range(one.said.first, one.said.last + 1)
        return [other for offset in offsets for other in index[offset] if other is not one]

    def promise(self, made: Called) -> None:
        """Note the last commit of each group, and forget what somebody else has moved since."""
        for command in commands_of(made):
            if isinstance(command, CommitOffset):
                for range_id, position in command.positions.items():
                    moved = (command.group, range_id)
                    for each in [each for each in self.promised if each[1:] == moved]:
                        del self.promised[each]
                    if made.call == "commit_offset" and made.reply == Ok():
                        self.promised[made.frontend, *moved] = position

    def mark(self, made: Called, before: Moment, after: Moment) -> None:
        """Note what tells one known finding from another."""
        for command, reply in made.told:
            match command, reply:
                case RegisterSegment(_, segment_id), Refusal():
                    self.refused.add(segment_id)
                case SealSegment(segment_id), AlreadySealed():
                    self.seconded.add(segment_id)
                case _:
                    pass
        for segment_id, segment in after.listed.segments.items():
            held = before.listed.segments.get(segment_id)
            is_open = held is not None and held.state is segment.state is State.ACTIVE
            if is_open and held is not None and held.replica_set != segment.replica_set:
                self.moved.add(segment_id)
        held_front, front = (one.fronts.get(made.frontend) for one in (before, after))
        if front is not None and (held_front is None or held_front.view != front.view):
            self.viewed[made.frontend] = made.call

    def forget(self, topic: TopicName) -> None:
        """A topic that is created is another than the one that had its name."""
        if topic in self.created:
            self.made_again.add(topic)
        self.created.add(topic)
        self.batches = [one for one in self.batches if topic_of(one.said.segment_id) != topic]
        self.delivered = [one for one in self.delivered if topic_of(one.segment_id) != topic]
        self.gone = {one for one in self.gone if topic_of(one) != topic}
        self.expired = [one for one in self.expired if topic_of(one.segment_id) != topic]
        self.promised = {one: each for one, each in self.promised.items() if one[2].topic != topic}
        self.standing = {one: each for one, each in self.standing.items() if one.topic != topic}
        self.by_offset = {one: each for one, each in self.by_offset.items() if one.topic != topic}
        for counted in (self.sent, self.safe):
            for one in [each for each in counted if each[0] == topic]:
                del counted[one]

    def expire(self, before: Moment, after: Moment) -> None:
        """Move what stood in segments that were removed, where their topic is still there."""
        if before.listed.segments is after.listed.segments:
            return
        removed = {
            each
            for each in before.listed.segments
            if each not in after.listed.segments and topic_of(each) in after.listed.topics
        }
        self.expired += [one.said for one in self.batches if one.said.segment_id in removed]
        self.batches = [one for one in self.batches if one.said.segment_id not in removed]
        self.delivered = [one for one in self.delivered if one.segment_id not in removed]
        self.gone |= removed

    def produce(self, made: Called, *, is_again: bool) -> None:
        """Count what clients sent, and note what stores took."""
        args, reply = made.args, made.reply
        if made.call in {"produce", "produce_plan"}:
            topic = args["topic"]
            for each in reply.dispatches if isinstance(reply, Planned) else ():
                self.planned.setdefault(each.segment_id, []).append(each.records)
        elif made.call in APPENDS:
            segment_id, records = args["segment"], args["records"]
            topic = topic_of(segment_id)
            if isinstance(reply, Appended):
                self.landed[segment_id, reply.last] = records
                if records in self.planned.get(segment_id, ()):
                    self.planned[segment_id].remove(records)
        else:
            return
        if not is_again or made.call == "produce_plan":
            for record in args["records"]:
                self.sent[topic, record.key, record.value] += 1

    def consume(self, made: Called) -> None:
        """Note what a consumer was given, and where it stands."""
        self.read_last = []
        if made.call not in {"read_consume", "read", "stream_history"}:
            return
        for effect, read in made.reads():
            if isinstance(read.answer, Records):
                found = read.answer.records
                self.read_last += [Delivered(effect.segment, each) for each in found]
        self.delivered += self.read_last
        if made.call == "read_consume" and isinstance(made.reply, Page):
            if not isinstance(made.reply.cursor, Cursor):
                return
            cursor, before = made.reply.cursor, place_of(made.args["cursor"])
            given = self.given.setdefault(made.args["range"], {place_of(START)})
            if before == cursor and before not in given:
                # Nobody was given it, and the page has only repeated it.
                return
            standing = self.standing.setdefault(made.args["range"], set())
            standing.discard(before)
            standing.add(cursor)
            given.add(cursor)

    def acknowledged_by(self, made: Called) -> Iterator[Batch]:
        """The batches that a client is told are safe by a call.

        Of a produce that fails, the client is not told which of its groups stay. An answer that is
        adopted is that of a batch that a store has taken, or of a planned one, where the case does
        not show the store.
        """
        if made.call == "produce" and isinstance(made.reply, Produced):
            for effect, sent in made.sent():
                if isinstance(sent.answer, Appended):
                    yield batch(effect.segment, sent.answer.last, effect.records, sent.is_true)
        elif made.call == "adopt_offsets":
            segment_id, last = made.args["segment"], made.args["last"]
            landed, planned = self.landed.pop((segment_id, last), None), self.planned
            if landed is not None:
                yield batch(segment_id, last, landed, True)
            elif planned.get(segment_id):
                yield batch(segment_id, last, planned[segment_id].pop(0), False)


def batch(
    segment_id: SegmentId, last: Offset, records: tuple[Record, ...], is_shown: bool
) -> Batch:
    """A batch by where it ends. Each record has its offset."""
    first = Offset(last - len(records) + 1)
    placed = tuple(replace(one, offset=Offset(first + at)) for at, one in enumerate(records))
    return Batch(Acknowledged(segment_id, first, last, placed), is_shown)


def shared(old: Log | None, new: Log) -> int:
    """Return the length of a log if a later one begins with all its records, and else 0."""
    if old is None or old.start != new.start:
        return 0
    size = len(old.records)
    return size if old is new or old.records == new.records[:size] else 0


def commands_of(made: Called) -> Iterator[Command]:
    """What the control plane was told by a call, whoever told it."""
    if made.call == "authority_command":
        yield made.args["command"]
    yield from (command for command, _ in made.told)


def is_new(topic: TopicName, before: Moment, after: Moment) -> bool:
    """Whether a topic has come."""
    return topic in after.listed.topics and topic not in before.listed.topics


def topic_of(segment_id: SegmentId) -> TopicName:
    """The topic of a segment."""
    return segment_id.range_id.topic


def place_of(cursor: HistoryCursor) -> Cursor:
    """A cursor, also where it is the start."""
    return cursor if isinstance(cursor, Cursor) else Cursor(0, Offset(0))
