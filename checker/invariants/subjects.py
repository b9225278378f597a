"""Functions that list the items on which invariants are checked: ranges, segments, batches.

Such an item is a `Subject`, and an invariant is evaluated once for each. `table.py` says which
function here lists the subjects of which invariant.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import combinations
from typing import Any, ClassVar

from malachi_model.checker.calls.event_recorder import AnyEvent
from malachi_model.checker.calls.events import EffectDone, Event
from malachi_model.checker.invariants import projection
from malachi_model.checker.invariants.projection import (
    blocks_in,
    range_entry,
    ranges_in,
    sources_of,
)
from malachi_model.checker.invariants.queries import ENDLESS, NoValueError, Queries
from malachi_model.checker.rules.rules import NOW, WINDOW
from malachi_model.reference import store
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec import replies, vocabulary
from malachi_model.spec.commands import Command, RegisterSegment
from malachi_model.spec.truth import Acknowledged
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Broker,
    Count,
    HistoryCursor,
    HistoryPage,
    Offset,
    RangeId,
    SegmentId,
    TopicName,
)

UNANSWERED = " unanswered"
"""The suffix added to the name of an event's call if one of its commands got no answer."""
MOST_PAGES = 30
"""An upper bound on the number of pages needed to read a range and its ancestors."""
ONE = Count(1)


class Subject(dict[str, Any]):
    """One item that an invariant is checked on, such as a range or a batch.

    It is a mapping from the invariant's parameters to their values for this item.
    """

    __slots__ = ("after", "before", "event", "range_id", "segment_id")
    values_by_key: ClassVar[Mapping[str, Callable[[Subject], object]]] = {}
    """For each key, the function that computes its value on first use. `table` sets this."""

    def __init__(
        self,
        step: StepEvents,
        event: Any = None,  # noqa: ANN401 # of any call
        range_id: Any = None,  # noqa: ANN401 # None only where no parameter needs it
        segment_id: Any = None,  # noqa: ANN401 # the same
    ) -> None:
        self.before, self.after, self.event = step.before, step.after, event
        self.range_id, self.segment_id = range_id, segment_id

    def __missing__(self, key: str) -> object:
        value = self[key] = self.values_by_key[key](self)
        return value

    def bind(self, values: Mapping[str, object]) -> Subject:
        """Set the values of some of the invariant's parameters, and return this subject."""
        self.update(values)
        return self


Selection = Callable[["StepEvents"], Sequence[Subject]]


class StepEvents(dict[Selection, Sequence[Subject]]):
    """A step's events, with the states before and after it.

    It also caches the lists of items, such as ranges or batches, on which invariants are checked in
    this step.
    """

    __slots__ = ("after", "before", "events")

    def __init__(self, events: Iterable[AnyEvent], before: Queries, after: Queries) -> None:
        self.events = [(event_kind(each), each) for each in events]
        self.before, self.after = before, after

    def __missing__(self, select: Selection) -> Sequence[Subject]:
        found = self[select] = select(self)
        return found


# Events


def effects_of(event: AnyEvent, kind: str) -> list[EffectDone]:
    """Return an event's side effects of one kind, such as its commands or its reads."""
    return [each for each in getattr(event, "effects", ()) if each.kind == kind]


def commands_in(event: AnyEvent) -> tuple[tuple[Command, replies.CommandReply], ...]:
    """Return the commands that an event sent, each with its reply."""
    if event.call == "authority_command":
        return ((event.args["command"], event.reply),)
    # A command's `asked` is (old view, command), and its `answer` is (new view, reply).
    return tuple([(each.asked[1], each.answer[1]) for each in effects_of(event, "command")])


def is_unanswered(reply: object) -> bool:
    """Return whether the control plane gave no usable reply: neither success nor refusal."""
    return isinstance(reply, replies.Failed | replies.Unexpected)


def event_kind(event: AnyEvent) -> str:
    """Return an event's call name, with the suffix `UNANSWERED` if its command got no answer."""
    if not isinstance(event, Event):
        is_lost = event.call.endswith("_plan") and is_unanswered(event.reply)
        return event.call + UNANSWERED if is_lost else event.call
    # A command's `answer` is (new view, reply).
    for each in event.effects:
        if each.kind == "command" and is_unanswered(each.answer[1]):
            return event.call + UNANSWERED
    return event.call


def event_as_subject(step: StepEvents, event: AnyEvent) -> Iterable[Subject]:
    """Return the event as the only item to check, for invariants that concern no one range."""
    return (Subject(step, event),)


def each_named_item(step: StepEvents, event: AnyEvent) -> Iterable[Subject]:
    """Return the segments or ranges that an event names, as items for an invariant to check.

    If the event names none, return every range in its frontend's view.
    """
    args, segments = event.args, None
    if "segment" in args:
        range_id = args.get("range", args["segment"].range_id)
        return (Subject(step, event, range_id, args["segment"]),)
    if "roll" in args:
        return (Subject(step, event, args["roll"].range_id, args["roll"].segment_id),)
    if "range" in args:
        return (Subject(step, event, args["range"]),)
    if "first" in args:
        return [Subject(step, event, args[each]) for each in ("first", "second")]
    if isinstance(event.reply, replies.Planned):
        segments = [each.segment_id for each in event.reply.dispatches]
    elif event.call == "fences_to_send":
        segments = [each.segment_id for each in event.reply]
    elif event.call == "request_rolls":
        segments = [each for each, _ in args["segments"]]
    elif "commands" in args:
        named = (getattr(each, "segment_id", None) for each in args["commands"])
        segments = [*dict.fromkeys(filter(None, named))]
    if segments is None:
        return each_range_of_frontend(step, event)
    return [Subject(step, event, each.range_id, each) for each in segments]


def each_range_of_frontend(step: StepEvents, event: Any) -> Iterable[Subject]:  # noqa: ANN401 - any event of a frontend
    """Return each range in the frontend's view before or after the event, as an item to check."""
    ranges = dict.fromkeys((*ranges_in(event.before.view), *ranges_in(event.after.view)))
    return [Subject(step, event, each) for each in ranges]


def each_listed_range(step: StepEvents, event: AnyEvent) -> Iterable[Subject]:
    """Return each range that the control plane lists after the step, as an item to check."""
    return [Subject(step, event, each) for each in ranges_in(step.after.plane)]


def each_placement(step: StepEvents, event: AnyEvent) -> Iterator[Subject]:
    """Yield the replica set of each segment that a call registered, as an item to check."""
    for command, reply in commands_in(event):
        if isinstance(command, RegisterSegment) and isinstance(reply, replies.Ok):
            yield Subject(step, event).bind({"replica_set": command.replica_set})


def each_removed_copy(step: StepEvents, event: AnyEvent) -> Iterator[Subject]:
    """Yield each broker that removes its copy of a segment, as an item to check."""
    segment_id, before = event.args["segment"], step.before
    brokers = [event.args["broker"]] if "broker" in event.args else []
    segment = metadata_of(before.plane, segment_id.range_id.topic).segments.get(segment_id)
    if not brokers and segment is not None:
        brokers = [each for each in segment.replica_set if before.log(segment_id, each)]
    for broker in brokers:
        yield Subject(step, event, segment_id.range_id, segment_id).bind({"broker": broker})


def each_commit(step: StepEvents, event: AnyEvent) -> Iterator[Subject]:
    """Yield each commit in an active range that a frontend confirmed, as an item to check.

    Each item has the confirmed position, and the position at which the group would now resume.
    """
    # The event is a call of `committed_offsets`, whose arguments are the group and the topic.
    after = step.after
    for range_id, promised in after.confirmed_commits(event.frontend, *event.args.values()):
        block = range_entry(after.plane, range_id)
        if block is not None and block.state is vocabulary.State.ACTIVE:
            resumed = event.reply.get(range_id, START)
            yield Subject(step, event, range_id).bind({"promised": promised, "resumed": resumed})


# States


def each_range(step: StepEvents) -> Iterable[Subject]:
    """Return each listed range that the step may have affected, as an item to check."""
    return [Subject(step, None, each) for each in step.after.ranges()]


def each_segment_group(step: StepEvents) -> Iterator[Subject]:
    """Yield each sequence of consecutive segments in a range, as an item to check."""
    for range_id in step.after.ranges():
        for row in step.after.segment_groups(range_id):
            yield Subject(step, None, range_id).bind({"listing": row})


def _is_topic_active(state: Queries, topic: TopicName) -> bool:
    listed = metadata_of(state.plane, topic).topics.get(topic)
    return listed is not None and listed.state is vocabulary.State.ACTIVE


def each_range_of_active_topic(step: StepEvents) -> Iterable[Subject]:
    """Return the items of `each_range` whose topic is active, even if the range is retired."""
    return [each for each in each_range(step) if _is_topic_active(step.after, each.range_id.topic)]


def each_active_topic(step: StepEvents) -> Iterator[Subject]:
    """Yield each active topic that the step may have affected, as an item to check."""
    for topic in step.after.topics():
        if _is_topic_active(step.after, topic):
            yield Subject(step).bind({"blocks": blocks_in(step.after.plane, topic)})


def each_segment(step: StepEvents) -> Iterable[Subject]:
    """Return each listed segment that the step may have affected, as an item to check."""
    return [Subject(step, None, each.range_id, each) for each in step.after.segments()]


def each_added_replica(step: StepEvents) -> Iterator[Subject]:
    """Yield each replica that was added to a segment after its seal, as an item to check."""
    for each in step.after.segments():
        for broker in step.after.spares(each):
            yield Subject(step, None, each.range_id, each).bind({"broker": broker})


def _batch_subject(step: StepEvents, batch: Acknowledged) -> Subject:
    subject = Subject(step, None, batch.segment_id.range_id, batch.segment_id)
    subject["batch"] = batch
    return subject


def each_batch(step: StepEvents) -> Iterable[Subject]:
    """Return each acknowledged batch that the step may have affected, as an item to check."""
    return [_batch_subject(step, each) for each in step.after.batches()]


def each_stored_batch(step: StepEvents) -> Iterable[Subject]:
    """Return each acknowledged, unexpired batch that a store received, as an item to check."""
    return [_batch_subject(step, each) for each in step.after.stored_batches()]


def each_listed_batch(step: StepEvents) -> Iterable[Subject]:
    """Return each stored batch whose segment is listed and has replicas, as an item to check."""
    return [it for it in each_stored_batch(step) if it["segment"] and it["segment"].replica_set]


def each_key_position(step: StepEvents) -> Iterator[Subject]:
    """Yield each acknowledged record, with its key's keyspace position, as an item to check."""
    after = step.after
    for batch in after.batches():
        topic = batch.segment_id.range_id.topic
        listed = metadata_of(after.plane, topic).topics.get(topic)
        for record in batch.records if listed is not None else ():
            position = after.position(record.key, listed.keyspace_size)  # type: ignore[union-attr] # without a topic the loop is empty
            yield _batch_subject(step, batch).bind({"position": position})


def each_batch_with_queue(step: StepEvents) -> Iterator[Subject]:
    """Yield each acknowledged batch, with all records of its key in order, as an item to check."""
    for batch, queue in step.after.batches_with_queues():
        yield _batch_subject(step, batch).bind({"standing": queue})


def each_range_with_batches(step: StepEvents) -> Iterator[Subject]:
    """Yield each range, with all batches ever acknowledged in it, as an item to check."""
    for range_id, batches in step.after.batches_by_range().items():
        yield Subject(step, None, range_id).bind({"batches": batches})


def each_batch_pair(step: StepEvents) -> Iterator[Subject]:
    """Yield each pair of acknowledged batches in the same range, as an item to check."""
    for range_id, batches in step.after.batches_by_range().items():
        for one, other in combinations([it for it in batches if isinstance(it, Acknowledged)], 2):
            yield Subject(step, None, range_id).bind({"one": one, "other": other})


def each_range_with_records(step: StepEvents) -> Iterator[Subject]:
    """Yield each range, with all records ever acknowledged in it, as an item to check."""
    for range_id in step.after.written_ranges():
        records = tuple(step.after.acknowledged(range_id, range(-ENDLESS, ENDLESS)))
        yield Subject(step, None, range_id).bind({"acknowledged": records})


def each_delivered(step: StepEvents) -> Iterator[Subject]:
    """Yield each delivered record that the step may have affected, as an item to check."""
    for each in step.after.delivered():
        subject = Subject(step, None, each.segment_id.range_id, each.segment_id)
        yield subject.bind({"delivered": each})


def each_cursor(step: StepEvents) -> Iterator[Subject]:
    """Yield each consumer's cursor and its range's end, if the control plane lists the range."""
    for source, cursor in step.after.cursors():
        if range_entry(step.after.plane, source) is not None:
            yield Subject(step, None, source).bind(
                {"cursor": cursor, "end": step.after.end(source)}
            )


def each_frontend_range(step: StepEvents) -> Iterator[Subject]:
    """Yield each pair of a frontend and a range in its view, as an item to check."""
    for front in step.after.fronts():
        for each in ranges_in(front.view):
            yield Subject(step, None, each).bind({"seen": projection.seen_by(front, each)})


# Changes


def step_as_subject(step: StepEvents) -> Iterable[Subject]:
    """Return the whole step as the only item for an invariant to check."""
    return (Subject(step),)


def each_remaining_topic(step: StepEvents) -> Iterator[Subject]:
    """Yield each topic's ranges before and after a step, except for deleted or moved topics."""
    for topic in step.after.topics():
        if topic not in step.after.replaced:
            before, after = (blocks_in(each.plane, topic) for each in (step.before, step.after))
            yield Subject(step).bind({"before: Blocks": before, "after: Blocks": after})


def each_changed_copy(step: StepEvents) -> Iterator[Subject]:
    """Yield each segment copy that the step may have changed, as a before-and-after item."""
    copy_of = projection.copy_of
    for before, after in step.after.changed_logs():
        yield Subject(step).bind({"before: Copy": copy_of(before), "after: Copy": copy_of(after)})


def each_changed_queue(step: StepEvents) -> Iterator[Subject]:
    """Yield each key's ordered records, before and after the step, as an item to check."""
    for range_id, before, after in step.after.changed_queues():
        yield Subject(step, None, range_id).bind({"before: Queue": before, "after: Queue": after})


# Questions that a search asks in every state, because they change nothing


def _query_subject(
    step: StepEvents,
    front: Frontend,
    call: str,
    reply: object,
    **args: Any,  # noqa: ANN401 - the arguments of any call
) -> Subject:
    """Return an item to check whose event is the read-only `call` of `front`, with `reply`."""
    return Subject(step, Event("", call, args, (), reply, front, front), args.get("range"))


def ask_for_fences(step: StepEvents) -> Iterator[Subject]:
    """Call `fences_to_send` on each frontend, and yield the results for an invariant to check."""
    rules: Any = step.after.rules
    for front in step.after.fronts():
        # Keep the rolls that are due, and discard the changed frontend.
        rolls = rules.fences_to_send(front, NOW, WINDOW)[1]
        for each in ranges_in(front.view):
            yield _query_subject(
                step, front, "fences_to_send", rolls, range=each, now=NOW, retry_after=WINDOW
            )


def ask_is_awaiting_fence(step: StepEvents) -> Iterator[Subject]:
    """Ask each frontend whether it awaits a fence in each range, and yield the answers to check."""
    rules: Any = step.after.rules
    for front in step.after.fronts():
        for each in ranges_in(front.view):
            sent = front.fencing.get(each)
            reply = sent is not None and rules.is_awaiting_fence(
                front, each, sent.segment_id, NOW, WINDOW
            )
            yield _query_subject(
                step, front, "awaiting_fence", reply, range=each, now=NOW, window=WINDOW
            )


def ask_for_pages(step: StepEvents) -> Iterator[Subject]:
    """Read a first page of each range through each frontend, and yield the pages to be checked.

    The stores answer every read as if they were empty.
    """
    rules: Any = step.after.rules
    for front in step.after.fronts():
        for each in ranges_in(front.view):
            page = rules.read_consume(front, each, START, ONE, lambda *_: replies.Eof())
            yield _query_subject(step, front, "read_consume", page, range=each)


def _store_reader(
    state: Queries,
) -> Callable[[Broker, SegmentId, Offset, Count], replies.ReadReply]:
    """Return a read callback that serves a segment's log in `state`, whichever broker is asked."""

    def read(_: Broker, segment_id: SegmentId, offset: Offset, at_most: Count) -> replies.ReadReply:
        log = state.log(segment_id)
        return replies.Failed("unavailable") if log is None else store.read(log, offset, at_most)

    return read


def ask_for_records(step: StepEvents) -> Iterator[Subject]:
    """Read each range at every known offset, and yield each reply as an item to check."""
    state, rules = step.after, step.after.rules
    assert rules is not None, "a search asks"
    front = state.reader()
    for each in ranges_in(front.view):
        with suppress(NoValueError):
            stretch = {"stretch": state.records_in(front, each, each)}
            for offset in map(Offset, range(front.offsets.get(each, 0) + 1)):
                reply = rules.read(front, each, offset, ONE, _store_reader(state))
                asked = _query_subject(
                    step, front, "read", reply, range=each, offset=offset, max=ONE
                )
                yield asked.bind(stretch)


def ask_for_histories(step: StepEvents) -> Iterator[Subject]:
    """Read up to `MOST_PAGES` pages of each range's history, and yield them as an item to check.

    A range is left out if a copy of one of its segments is missing.
    """
    state, rules = step.after, step.after.rules
    assert rules is not None, "a search asks"
    front = state.reader()
    for each in ranges_in(front.view):
        with suppress(NoValueError):
            stretch = stored_history(state, front, each)
            cursor: HistoryCursor = START
            pages: list[HistoryPage] = []
            while len(pages) < MOST_PAGES and cursor != DONE:
                page = rules.stream_history(front, each, cursor, Count(2), _store_reader(state))
                if isinstance(page, replies.Refusal):
                    break
                pages.append(page)
                cursor = page.cursor
            yield Subject(step, None, each).bind({"pages": pages, "stretch": stretch})


def stored_history(state: Queries, front: Frontend, range_id: RangeId) -> tuple[Any, ...]:
    """Return the stored records of a range and its ancestors, according to a frontend's view."""
    sources = sources_of(front, range_id)
    return tuple(each for source in sources for each in state.records_in(front, range_id, source))
