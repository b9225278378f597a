"""Seeded, plain inputs with longer lists than the proof has, but under its other assumptions.

In each run, one kind of list is long, and the others have a few elements. Each run also has its own
odds. With even ones, thirty ranges would never all owe a roll, nor thirty commands all succeed.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import cycle, islice
from random import Random
from typing import Any, cast

from malachi_model.checker.prove.contracts.arbitrary import (
    Bounds,
    Drawn,
    Value,
    integer,
    pick,
    view_of,
)
from malachi_model.checker.prove.contracts.streams import COUNTER, Shape, Stream
from malachi_model.checker.prove.engine.paths import Draw, active_draw
from malachi_model.checker.rules.first_topic import RANGE, TOPIC
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.spec import commands, replies, vocabulary
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Broker,
    Cursor,
    Position,
    Range,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    State,
    Topic,
    TopicName,
    VnodeId,
)

LISTS = ("ranges", "segments", "arguments", "replicas")
"""The kinds of list. A journal and a batch count as arguments, and ancestors as ranges."""
FEW = 4
OUTAGES = 0.1
"""The share of runs in which every request fails."""
MOST_PLACES = 300
"""A page is checked at so many offsets, since each check reads all of it."""


class Dice(Draw):
    """The random choices of one run."""

    def __init__(self, seed: int, size: int) -> None:
        super().__init__()
        self.random = Random(seed)  # noqa: S311 - no secret
        self.most = {kind: self.random.randint(1, min(size, FEW)) for kind in LISTS}
        long = LISTS[seed % len(LISTS)]
        self.most[long] = size
        if long == "ranges":
            self.most["arguments"] = size
        self._size = size

    def is_odd(self, what: str) -> bool:
        """Whether something departs from the normal case, by this run's odds for it."""
        odds = self.once(
            f"odds of {what}", lambda _: self.random.choice((0, 0, 1 / self._size, 0.5))
        )
        return self.random.random() < odds

    def length(self, kind: str, at_least: int = 0) -> int:
        """Return a length for a kind of list."""
        most = self.most[kind]
        return self.random.randint(at_least, most) if self.is_odd(f"few {kind}") else most

    def integer(self, name: str, at_least: int | None = None) -> int:
        """Return a number that often equals another, such as that of a range's last segment."""
        del name
        if self.is_odd("lowest number"):  # such as a head that all listed segments follow
            return at_least or 0
        last = self.most["segments"] - 1
        near = last, last, last + 1, self.random.randint(0, last), self.random.randint(0, last + 9)
        return (at_least or 0) + self.random.choice(near)

    def pick(self, name: str, options: Sequence[Value]) -> Value:
        """Return one of the options. Among replies, success is the normal case."""
        if options[0] in (replies.Ok, replies.Appended) and self.most["arguments"] > 2:  # noqa: PLR2004 - a short list needs no help
            if self.once("outage", lambda _: self.random.random() < OUTAGES):
                return cast("Value", replies.Failed)
            return self.random.choice(options) if self.is_odd("reply") else options[0]
        del name
        return self.random.choice(options)


def dice() -> Dice:
    """Return the dice of the current run."""
    return cast("Dice", active_draw())


def any_brokers(at_least: int = 0) -> tuple[Broker, ...]:
    """Return a replica set."""
    numbers = dice().random.sample(
        range(dice().most["replicas"] + 1), dice().length("replicas", at_least)
    )
    return tuple(Broker(f"b{number}") for number in numbers)


def _range_ids(topic: str, count: int) -> list[RangeId]:
    return [RangeId(TopicName(topic), vocabulary.Sequence(seq)) for seq in range(count)]


@dataclass(frozen=True)
class LargeBounds(Bounds):
    """Makes plain values for many ranges, of up to three topics on two vnodes."""

    focus: RangeId = RANGE
    """The range that a value names. Each element of a collection has its own."""

    @classmethod
    def drawn(cls) -> LargeBounds:
        """Return the bounds of the current run."""
        others = [it for name in "su" if dice().is_odd("topics") for it in _range_ids(name, 1)]
        ranges = (*_range_ids(TOPIC, dice().most["ranges"]), *others)
        return cls(ranges=ranges, focus=pick("range", *ranges))

    def _most_ranges(self, name: str) -> list[RangeId]:
        """Return nearly all ranges, or in some runs nearly none."""
        is_sparse = dice().once(f"sparse {name}", lambda it: it.pick(name, (False, False, True)))
        return [it for it in self.ranges if dice().is_odd(name) == is_sparse]

    def any_value(self, kind: Drawn, name: str) -> Drawn:
        """Return a value of a type."""
        if kind is RangeId and name.endswith("second"):  # of a merge, so mostly the buddy
            return self.focus._replace(seq=vocabulary.Sequence(self.focus.seq ^ 1))
        if kind in _PLAIN:
            return _PLAIN[kind](self, name)
        return super().any_value(kind, name)

    def _any_collection(self, origin: object, parts: tuple[Any, ...], name: str) -> Drawn:
        if origin is Map:
            each = [replace(self, focus=it) for it in self._most_ranges(name)]
            if parts[0] is not RangeId:
                each = each[:1]  # there is only one string to use as a key
            return Map((it.any_value(parts[0], name), it.any_value(parts[1], name)) for it in each)
        if origin is tuple and ... not in parts:
            return tuple(self.any_value(part, name) for part in parts)
        ranges = dice().random.sample(self.ranges, len(self.ranges))
        chosen = islice(cycle(ranges), dice().length("arguments"))
        return tuple(replace(self, focus=it).any_value(parts[0], name) for it in chosen)

    def any_record(self, _name: str) -> Record:
        """Return a record whose key is its position in the keyspace."""
        return Record(b"%d" % (2 * self.focus.seq), b"x" * dice().random.randrange(3))

    def any_batch(self, name: str) -> tuple[Record, ...]:
        """Return at least one record."""
        return tuple(self.any_record(name) for _ in range(dice().length("arguments", 1)))

    def any_segment(self, name: str, *, is_active: bool) -> Segment:
        """Return a segment with any offsets."""
        return replace(super().any_segment(name, is_active=is_active), range_id=self.focus)

    def _listing(self, range_id: RangeId, *, has_head: bool) -> dict[SegmentId, Segment]:
        """Normally, segment n has just the offset n, and only the last can be active."""
        kept = range(1 if dice().is_odd("first expired") else 0, dice().length("segments"))
        seqs: Drawn = [it for it in kept if not dice().is_odd("gap")]
        if dice().is_odd("order"):
            dice().random.shuffle(seqs)
        listed, replicas = {}, any_brokers()
        for seq in seqs:
            start, edge = (
                (integer("start"), integer("edge")) if dice().is_odd("offsets") else (seq, seq + 1)
            )
            segment = Segment(range_id, replicas, start, opened_at=seq)
            if not has_head or seq != seqs[-1]:
                segment = replace(
                    segment, state=State.SEALED, length=edge - start, byte_size=seq, sealed_at=seq
                )
            listed[SegmentId(range_id, seq)] = segment
        return listed

    def any_view(self, name: Drawn) -> vnodes.View:
        """Return a view. After the first few of a run, they repeat, since each is dear."""
        views: list[vnodes.View] = dice().once("views", lambda _: [])
        if len(views) == FEW:
            return dice().random.choice(views)
        views.append(self._new_view(name))
        return views[-1]

    def _new_view(self, name: Drawn) -> vnodes.View:
        """Return a view in which each range has two keys."""
        view = vnodes.sharded([(VnodeId("v0"), 0), (VnodeId("v1"), 1 << 31)])
        size, heads = 2 << len(self.ranges).bit_length(), {*self._most_ranges(f"{name} heads")}
        topic = Topic(size, next_range_seq=vocabulary.Sequence(len(self.ranges)), policy=name)
        shards: Drawn = dict(view.vnodes.items())
        for range_id in self.ranges:
            low: Drawn = 2 * range_id.seq
            state = State.SEALED if dice().is_odd("retired") else State.ACTIVE
            may_write = state is State.ACTIVE or dice().is_odd("retired with a head")
            listing = self._listing(range_id, has_head=may_write and range_id in heads)
            vnode = vnodes.route(view, range_id.topic)
            shards[vnode] = Metadata(
                shards[vnode].topics.set(range_id.topic, topic),
                shards[vnode].ranges.set(range_id, Range(low, low + 2, size, state)),
                shards[vnode].segments.update(listing),
                migrating=frozenset([range_id.topic] if dice().is_odd("migrating") else ()),
            )
        return replace(view, vnodes=Map(shards))

    def any_frontend(self, name: str) -> Frontend:
        """Return a frontend in which only a counter can be a guess."""
        keys = 2 * sum(it.topic == self.focus.topic for it in self.ranges)
        brokers, limit = any_brokers(1), 20 * integer("limit", 1)
        position: Drawn = lambda key, _: int(key) % keys  # noqa: E731 - typed as `Drawn`
        options = Options(
            brokers, len(brokers), limit, position_fun=position, rank_fun=lambda *_: 0
        )
        journaled = replace(
            self,
            command=commands.SealSegment
            | commands.RegisterSegment
            | commands.DeleteSegment
            | commands.CommitOffset,
        )
        journal = journaled.any_value(tuple[commands.Command, ...] | None, "journal")
        front = self.any_instance(Frontend, name, options=options, journal=journal)
        return replace(front, guessed=front.guessed & frozenset(front.offsets))


_PLAIN: Mapping[object, Callable[[LargeBounds, str], object]] = {
    TopicName: lambda it, _: it.focus.topic,
    RangeId: lambda it, _: it.focus,
    frozenset[RangeId]: lambda it, name: frozenset(one for one in it.ranges if dice().is_odd(name)),
    tuple[Broker, ...]: lambda *_: any_brokers(),
    Record: LargeBounds.any_record,
    Segment: lambda it, name: it.any_segment(name, is_active=not dice().is_odd("sealed")),
    commands.Positions: lambda it, name: Map[RangeId, Cursor](
        {it.focus: it.any_value(Cursor, name)}
    ),
    Roll: lambda it, name: it.any_instance(Roll, name),
    vnodes.View: LargeBounds.any_view,
}
"""The types for which `Bounds` has a stand-in, or knows only one range."""


class LargeStream(Stream):
    """A stream with many ancestors, segments, replicas or records, and any number of reads."""

    def __init__(self, premises: frozenset[str]) -> None:
        self.own = dice().length("ranges")
        self.sources = tuple(dice().random.sample(_range_ids(TOPIC, self.own + 1), self.own + 1))
        super().__init__(Shape({}), premises)
        if self.own > FEW:
            dice().most["arguments"] = FEW
        self._first: int = pick("source", 0, self.own, dice().random.randint(0, self.own))
        for source in range(self.own + 1):
            if not dice().is_odd("no segment"):
                self._add_segments(source, dice().length("segments"))
            self._add_counter(source)
        range_id, end = self.sources[self.own], self.ends[self.own]
        mark: Drawn = dice().random.randint(0, end) if dice().is_odd("mark") else end
        self.block = replace(self.block, key_start=Position(dice().random.randrange(2)))
        view = view_of(ranges=Map({range_id: self.block}), segments=Map(self.listed))
        self.front = Frontend(
            self.front.options,
            view,
            Map(self._counters),
            unrecovered=frozenset(self._unrecovered),
            durable=Map({range_id: mark}),
        )

    def _add_segments(self, source: int, count: int) -> None:
        for seq in range(count):
            start = self.ends[source] + (2 if dice().is_odd("gap") else 0)
            length: Drawn = dice().length("arguments")
            if seq + 1 == count and pick("an empty segment keeps the end", False, False, True):
                start, length = start + 1, 0
            segment = Segment(self.sources[source], any_brokers(1), start)
            if (source, seq + 1) != (self.own, count) or pick("sealed", False, True):
                segment = replace(segment, state=State.SEALED, length=length)
            self.listed[SegmentId(self.sources[source], vocabulary.Sequence(seq))] = segment
            self.ends[source] = start + length

    def _add_counter(self, source: int) -> None:
        range_id = self.sources[source]
        # A page seldom gets past an unrecovered ancestor, unless it begins there.
        begins_here = source == self._first != self.own
        if (begins_here and pick("unrecovered", False, True)) or dice().is_odd("unrecovered"):
            self._unrecovered.add(range_id)
            if source != self.own:
                return
        if COUNTER in self._premises and source != self.own and dice().is_odd("expired"):
            self.ends[source] += 2
        self._counters[range_id] = self.ends[source]
        if COUNTER not in self._premises and dice().is_odd("counter"):
            self._counters[range_id] = dice().random.randint(0, 2 * self.ends[source])

    def _any_reply(self, name: Drawn, segment_id: Drawn, offset: Drawn, most: int) -> Drawn:
        if dice().is_odd("fault"):
            return pick(name, *self._faults())
        if self.listed[segment_id].length is None:
            most = min(most, self.ends[self.own] - offset)
        if most < 1:
            return replies.Eof()
        count = dice().random.randint(1, most) if dice().is_odd("short read") else most
        offsets: Drawn = range(offset, offset + count)
        return replies.Records(tuple(Record(b"%d" % at, segment_id, offset=at) for at in offsets))

    def any_request(self) -> tuple[Cursor, Drawn]:
        """Return a cursor, and a budget that is often enough for the whole stream."""
        random, total = dice().random, sum(self.ends) + 1
        source = self._first
        end = self.ends[source]
        offset = pick("at", 0, max(0, end - 1), end, *random.choices(range(end + 2), k=2))
        return Cursor(source, offset), pick("budget", total, random.randint(0, total))

    def places(self, *sources: int) -> Iterable[tuple[int, Drawn]]:
        """Return all offsets of these sources, or a sample if they are many."""
        every = [(source, at) for source in sources for at in range(self.ends[source] + 1)]
        return dice().random.sample(every, min(len(every), MOST_PLACES))
