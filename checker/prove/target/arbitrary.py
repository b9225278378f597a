"""Any segment, span, view or message, with unknown integers."""

from collections.abc import Callable, Mapping
from functools import cache
from itertools import compress
from typing import Any, cast

from malachi_model.checker.model.network.guarantees import (
    has_reported,
    keeps_guarantee,
    was_head,
    was_log,
)
from malachi_model.checker.model.network.history import History
from malachi_model.checker.prove.target.lazy import AnySet, lazy
from malachi_model.checker.prove.target.records import Piece, Records, Requests
from malachi_model.checker.prove.target.scene import BITS, KEYS, OWNER, SUCCESSOR, Scene
from malachi_model.checker.support.formulas import Formula, all_of, equal
from malachi_model.reference.target import messages, topics
from malachi_model.reference.target.closing import Closing
from malachi_model.reference.target.events import Delivery
from malachi_model.reference.target.messages import CopyReport, Message, Status, TopicCommand
from malachi_model.reference.target.values import (
    Address,
    Disk,
    Log,
    RequestId,
    Seal,
    Segment,
    Span,
    Topic,
)
from malachi_model.spec.commands import (
    BindTopicPolicy,
    CreateTopic,
    DeleteTopic,
    MergeRanges,
    SealTopic,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import NoSuchTopic, Ok
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    Cursor,
    Group,
    Offset,
    RangeId,
    Record,
    SegmentId,
    Sequence,
    TopicName,
)

NAME = TopicName("t")
ROOT, LEFT, RIGHT = (RangeId(NAME, Sequence(seq)) for seq in range(3))
CREATE = CreateTopic(NAME, BITS)
PASTS: Mapping[str, tuple[TopicCommand, ...]] = {
    "created": (CREATE,),
    "split": (CREATE, SplitRange(ROOT)),
    "deleted": (CREATE, DeleteTopic(NAME)),
}
"""The commands that a topic of the proof has behind it."""
COMMANDS: tuple[TopicCommand, ...] = (
    *(CREATE, SealTopic(NAME), DeleteTopic(NAME), BindTopicPolicy(NAME, None)),
    *(SplitRange(ROOT), MergeRanges(LEFT, RIGHT)),
)
RESULTS: tuple[messages.Result, ...] = (Ok(), NoSuchTopic())
SUBJECT = "segment"
"""The name of the segment that a message is about."""


# Segments and records.


def segment_id(scene: Scene, name: str = SUBJECT, range_id: RangeId | None = None) -> SegmentId:
    """Return any segment id. Unless a role has fixed it before, its range is `ROOT` or `LEFT`."""

    def make(_: object) -> SegmentId:
        owner = range_id or scene.pick(f"the range of {name}", ROOT, LEFT)
        return SegmentId(owner, Sequence(scene.integer(f"{name}.seq")))

    found = scene.draw.once(f"{name}.id", make)
    scene.consider(found)
    return found


def any_range(scene: Scene, name: str) -> RangeId:
    """Return a range id with any number."""
    return RangeId(NAME, Sequence(scene.integer(f"{name}.range")))


def disk_on(scene: Scene, name: str, broker: Broker) -> Disk:
    """Return any formatted disk of a broker."""
    return Disk(broker, scene.integer(f"{name}.disk {broker}", 0))


def any_disk(scene: Scene, name: str) -> Disk:
    """Return any disk of any broker."""
    return disk_on(scene, name, scene.pick(f"the broker of {name}", *scene.brokers))


def first_disks(scene: Scene, name: str = SUBJECT) -> tuple[Disk, ...]:
    """Return the replicas of a head. Brokers are numbered so that these are 1, 2 and so on."""
    return tuple(disk_on(scene, name, broker) for broker in scene.brokers[:-1])


def start_of(scene: Scene, name: str = SUBJECT) -> int:
    """Return the offset at which a segment starts."""
    return scene.integer(f"{name}.start")


def segment_at(
    scene: Scene, name: str, its_id: SegmentId, start: int, *, is_sealed: bool
) -> Segment:
    """Return any listing of a segment with this id and start."""
    opened_at = scene.integer(f"{name}.opened_at")
    if not is_sealed:
        return Segment(its_id, start, first_disks(scene, name), opened_at)
    end = start + scene.integer(f"{name}.length", 0)
    seal = Seal(end, scene.integer(f"{name}.size"), scene.integer(f"{name}.sealed_at"))
    replicas, moves = first_disks(scene, f"{name}.listed"), scene.integer(f"{name}.moves", 0)
    return Segment(its_id, start, replicas, opened_at, seal, moves)


def head(scene: Scene, name: str = SUBJECT) -> Segment:
    """Return any segment without a seal."""
    return segment_at(scene, name, segment_id(scene, name), start_of(scene, name), is_sealed=False)


def segment(scene: Scene, name: str = SUBJECT) -> Segment:
    """Return any segment, with or without a seal."""
    its_id, start = segment_id(scene, name), start_of(scene, name)
    return segment_at(scene, name, its_id, start, is_sealed=scene.may(f"{name} is sealed"))


def offset_in(scene: Scene, name: str) -> int:
    """Return any offset from the start of the message's segment on."""
    return start_of(scene) + scene.integer(name, 0)


def span_of(scene: Scene, source: SegmentId, start: int, length: int) -> Span:
    """Return the records that the primary of a segment wrote at some offsets."""
    piece = Piece(source, start, length)
    return Span(start, cast("Any", Records(scene, piece)), cast("Any", Requests(scene, piece)))


def span(scene: Scene) -> Span:
    """Return any records of the message's segment."""
    scene.assume(equal(start_of(scene), scene.before.segment(segment_id(scene)).start))
    start, length = offset_in(scene, "span.start"), scene.integer("span.length", 0)
    return span_of(scene, segment_id(scene), start, length)


def request(scene: Scene, name: str = "request") -> RequestId:
    """Return any request. One client stands for all."""
    return RequestId("p1", scene.integer(f"{name}.number"))


def batch(scene: Scene, of: RequestId, name: str = "batch") -> tuple[Record, ...]:
    """Return the records of a request: any number from one on."""
    count = scene.integer(f"{name}.count", 1)
    scene.assume(equal(count, scene.before.count_of(of)))
    return cast("tuple[Record, ...]", Records(scene, Piece(of, 0, count)))


# Listings.


def log(scene: Scene, name: str, range_id: RangeId, most: int) -> Log:
    """Return any listing of a range with up to so many segments."""
    count = scene.pick(f"the segments of {name}", *range(most + 1))
    has_head = count > 0 and scene.may(f"{name} has a head")
    first_seq, start = scene.integer(f"{name}.first_seq", 0), scene.integer(f"{name}.start")
    segments, edge = [], start
    for place in range(count):
        its_id = SegmentId(range_id, Sequence(first_seq + place))
        scene.consider(its_id)
        is_sealed = place < count - 1 or not has_head
        listed = segment_at(scene, f"{name}.{place}", its_id, edge, is_sealed=is_sealed)
        segments.append(listed)
        edge = edge if listed.seal is None else listed.seal.end
    return Log(start, tuple(segments), first_seq + count)


@cache
def topic_after(commands: tuple[TopicCommand, ...]) -> Topic:
    """Return the topic, without segments, that some commands make."""
    topic = Topic(NAME)
    for command in commands:
        topic, _ = topics.apply(topic, command)
    return topic


def most_segments(past: str, range_id: RangeId, most: int) -> int:
    """Return how many segments a range may list. Only a topic with one range has a long listing."""
    return most if past == "created" else min(most, int(range_id != RIGHT))


def view(scene: Scene, name: str, most: int, pasts: tuple[str, ...] = tuple(PASTS)) -> Topic:
    """Return any topic as a vnode once had it. Each range is chosen when a step reads it."""

    def past() -> str:
        return scene.pick(f"the topic of {name} was", *pasts)

    def lazy_log(range_id: RangeId) -> Log:
        @cache
        def chosen() -> Log:
            limit = most_segments(past(), range_id, most)
            found = log(scene, f"{name}.r{range_id.seq}", range_id, limit)
            scene.assume(was_log(scene.before, range_id, found))
            return found

        return lazy(
            Log,
            start=lambda: chosen().start,
            segments=lambda: chosen().segments,
            next_seq=lambda: chosen().next_seq,
        )

    topic = lazy(
        Topic,
        name=lambda: NAME,
        metadata=lambda: topic_after(PASTS[past()]).metadata,
        logs=lambda: Map((each, lazy_log(each)) for each in topic_after(PASTS[past()]).logs),
        version=lambda: scene.integer(f"{name}.version"),
    )
    return scene.give(topic)


def report(scene: Scene, name: str, statuses: tuple[Status, ...]) -> CopyReport:
    """Return any line of an inventory."""
    end, size, move = (scene.integer(f"{name}.{each}") for each in ("end", "size", "move"))
    return CopyReport(scene.pick(f"{name}.status", *statuses), end, size, move)


def closing(scene: Scene, name: str = "closing", range_id: RangeId | None = None) -> Closing:
    """Return any head that a node is closing, with any answers so far."""
    segment_id(scene, name, range_id)
    its_head = head(scene, name)
    scene.assume(was_head(scene.before, its_head))

    def ends() -> Map[Disk, int]:
        heard = [scene.may(f"b{disk.broker} has answered") for disk in its_head.replicas]
        found = Map(
            (disk, scene.integer(f"{name}.end {disk.broker}"))
            for disk in compress(its_head.replicas, heard)
        )
        scene.assume(_were_reported(scene.before, its_head, found))
        return found

    return scene.give(lazy(Closing, segment=lambda: its_head, ends=ends))


def a_closing_has_only_answers_to_its_fences(history: History, it: Closing) -> Formula:
    """[TGT-18] A node closes a head that was listed, and counts each end for its own replica."""
    return all_of(was_head(history, it.segment), _were_reported(history, it.segment, it.ends))


def _were_reported(history: History, its_head: Segment, ends: Map[Disk, int]) -> Formula:
    it = history.segment(its_head.id)
    return all_of(*(has_reported(it, disk, end) for disk, end in ends.items()))


def suspects(scene: Scene, name: str) -> frozenset[Broker]:
    """Return any set of suspected brokers."""
    return cast("frozenset[Broker]", AnySet(name, scene.brokers))


# Operations.


def cursor(scene: Scene, name: str) -> Cursor:
    """Return any cursor into a range or its parent, or past both."""
    return Cursor(scene.pick(f"{name}.source", 0, 1, 2), Offset(scene.integer(f"{name}.offset")))


def vnode_operation(scene: Scene) -> messages.VnodeOperation:
    """Return any operation that a vnode decides alone."""
    group, position = Group("g"), Cursor(0, Offset(scene.integer("committed")))
    options: list[messages.VnodeOperation] = [
        messages.Commit(group, ROOT, position),
        messages.GetCommitted(group, ROOT),
        messages.AddVnode(SUCCESSOR),
    ]
    return scene.pick("the vnode is asked for", *options)


def operation(scene: Scene, of: RequestId) -> messages.Operation:
    """Return any operation that a frontend accepts. A frontend treats all commands alike."""
    kind = scene.pick("the operation", "produce", "consume", "roll", "describe", "command", "other")
    if kind == "produce":
        return messages.Produce(NAME, batch(scene, of))
    if kind == "consume":
        range_id = scene.pick("the consumed range", ROOT, LEFT)
        return lazy(
            messages.Consume,
            range_id=lambda: range_id,
            cursor=lambda: cursor(scene, "cursor") if scene.may("it has a cursor") else START,
            max_records=lambda: scene.integer("max_records", 1),
        )
    if kind == "other":
        return vnode_operation(scene)
    simple: dict[str, messages.Operation] = {
        "roll": messages.Roll(ROOT),
        "describe": messages.Describe(NAME),
        "command": SplitRange(ROOT),
    }
    return simple[kind]


def _any_request(scene: Scene) -> messages.Request:
    its_id = request(scene)
    wrong = messages.Produce(NAME, ()), messages.Consume(ROOT, START, 0)
    refused = scene.pick("wrong arguments", None, *wrong)
    return messages.Request(its_id, operation(scene, its_id) if refused is None else refused)


def _any_inventory(scene: Scene) -> messages.Inventory:
    statuses = Status.OPEN, Status.FENCED, Status.DAMAGED
    copies = {segment_id(scene): report(scene, "report", statuses)}
    return messages.Inventory(any_disk(scene, "inventory"), Map(copies))


def _ring(scene: Scene) -> frozenset[Any]:
    return scene.pick("the message's ring", frozenset({OWNER}), frozenset({OWNER, SUCCESSOR}))


def _maybe_request(scene: Scene) -> RequestId | None:
    return request(scene) if scene.may("it has a request") else None


def _end_and_size(scene: Scene) -> tuple[int, int]:
    return scene.integer("message.end"), scene.integer("message.size")


MESSAGES: Mapping[type, Callable[[Scene], Message]] = {
    messages.Request: _any_request,
    messages.Append: lambda it: messages.Append(request(it), head(it), batch(it, request(it))),
    messages.Replicate: lambda it: messages.Replicate(head(it), span(it)),
    messages.Holds: lambda it: messages.Holds(
        head(it), it.pick("the follower", *first_disks(it)[1:]), offset_in(it, "message.end")
    ),
    messages.Fence: lambda it: messages.Fence(head(it)),
    messages.SendTail: lambda it: messages.SendTail(
        segment(it), offset_in(it, "message.start"), cast("Broker", it.integer("receiver"))
    ),
    messages.Tail: lambda it: messages.Tail(segment(it), span(it), "c1"),
    messages.Read: lambda it: messages.Read(
        request(it), segment(it), offset_in(it, "message.start"), it.integer("max_records")
    ),
    messages.Locate: lambda it: messages.Locate(request(it), segment(it)),
    messages.ListCopies: lambda _: messages.ListCopies(),
    messages.Remove: lambda it: messages.Remove(segment_id(it), it.maybe("message.moves")),
    messages.CheckDisk: lambda it: messages.CheckDisk(any_disk(it, "listed")),
    messages.Stored: lambda it: messages.Stored(
        request(it), segment_id(it), it.integer("message.offset")
    ),
    messages.Absent: lambda it: messages.Absent(request(it), segment_id(it)),
    messages.Closed: lambda it: messages.Closed(request(it), segment_id(it)),
    messages.Served: lambda it: messages.Served(request(it), segment_id(it), span(it)),
    messages.Fenced: lambda it: messages.Fenced(
        segment_id(it), it.pick("the replica", *first_disks(it)), *_end_and_size(it)
    ),
    messages.Inventory: _any_inventory,
    messages.Formatted: lambda it: messages.Formatted(any_disk(it, "old"), any_disk(it, "new")),
    messages.Fetch: lambda it: messages.Fetch(request(it), NAME),
    messages.OpenSegment: lambda it: messages.OpenSegment(
        request(it), NAME, KEYS[0], suspects(it, "the frontend suspects")
    ),
    messages.RecordSeal: lambda it: messages.RecordSeal(
        _maybe_request(it), segment_id(it), *_end_and_size(it)
    ),
    messages.Operate: lambda it: messages.Operate(
        request(it), it.pick("the command", *COMMANDS), it.integer("message.version")
    ),
    messages.Forward: lambda it: messages.Forward(request(it), vnode_operation(it)),
    messages.MoveReplica: lambda it: messages.MoveReplica(
        segment_id(it),
        it.integer("message.moves"),
        *(Disk(cast("Broker", it.integer(f"{n}.broker")), it.integer(n)) for n in ("old", "new")),
    ),
    messages.Expire: lambda it: messages.Expire(segment_id(it)),
    messages.ListTopics: lambda it: messages.ListTopics(_ring(it)),
    messages.Handover: lambda it: messages.Handover(_ring(it), Map(), Map()),
    messages.Joined: lambda _: messages.Joined(),
    messages.View: lambda it: messages.View(
        _maybe_request(it), view(it, "view", min(2, it.bounds.segments))
    ),
    messages.Decided: lambda it: messages.Decided(request(it), it.pick("the result", *RESULTS)),
    messages.Moved: lambda it: messages.Moved(_maybe_request(it), _ring(it)),
}
"""For each kind of message to a role, a function that returns any message of that kind."""


def delivery(scene: Scene, kind: type, to: Address, sender: Address = "f1") -> Delivery[Any]:
    """Return the arrival, at any time, of any message of a kind that keeps its guarantee."""
    message = MESSAGES[kind](scene)
    if not isinstance(message, messages.View):  # whose ranges are assumed when they are read
        scene.assume(keeps_guarantee(scene.before, to, message))
    return Delivery(sender, scene.give(message), scene.integer("now"))
