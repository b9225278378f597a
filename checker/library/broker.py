"""`Broker`: the functions of the source document as methods, on the documented rules."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Literal, ParamSpec, Self, TypeVar

from malachi_model.checker.library import arguments
from malachi_model.checker.library.backend import Backend
from malachi_model.checker.library.broker_repairs import repairs_for
from malachi_model.checker.library.requests import RequestError
from malachi_model.checker.overrides.result_types import fits, wrong_field, wrong_result
from malachi_model.checker.rules.repairs import rules_with
from malachi_model.reference import frontend, placing
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import DEFAULT_SEGMENT_MAX_BYTES, CommandFun, Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    CommandReply,
    Created,
    Eof,
    Failed,
    Ok,
    Planned,
    Produced,
    ReadFun,
    ReadReply,
    Records,
    Refusal,
    ReplicateFun,
    ReplicateReply,
)
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Attributes,
    ByteSize,
    ConsumeCursor,
    Count,
    Dispatch,
    HistoryCursor,
    HistoryPage,
    Millis,
    Offset,
    Page,
    Placement,
    PolicyName,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    Sequence,
    TopicName,
    VnodeId,
)

Reply = TypeVar("Reply")
Given = ParamSpec("Given")
MOST_REPLICAS = 1_000


class Broker:
    """One frontend of the documented protocol, with the functions of `Malachi.Broker`.

    Create one with `Broker.open`. Where Malachi's function returns a new broker, the method changes
    this broker in place. A method returns `x` in place of `{:ok, x}`, and None in place of `:ok`,
    `:none` and `:eof`. In place of `{:error, reason}`, it raises `RequestError`. Names that end
    with a question mark in Elixir have none here.

    If your `command_fun`, `replicate_fun` or `read_fun` returns a value of the wrong type, the call
    raises TypeError, and leaves the broker and its backend as they were before the call.
    """

    def __init__(self, *_values: object, **_named: object) -> None:
        raise TypeError("call Broker.open() to make a broker, not Broker()")

    @classmethod
    def open(
        cls,
        *,
        brokers: Iterable[str] = ("b1",),
        replication_factor: int = 1,
        segment_max_bytes: int = DEFAULT_SEGMENT_MAX_BYTES,
        command_fun: CommandFun | None = None,
        dsrsm: View | None = None,
        spread_by: str | None = None,
        min_domains: int | None = None,
        placement_policy: Literal["hard", "soft"] = "soft",
        broker_attributes: Mapping[str, Mapping[str, str]] | None = None,
        backend: Backend | None = None,
        protocol: Literal["documented", "repaired"] = "documented",
        repairs: Iterable[str] | None = None,
    ) -> Self:
        """Open a broker that remembers nothing, as after a restart.

        As in Malachi, a `replication_factor` above the number of brokers is not an error, and
        segments simply get fewer replicas. If the replicas of a new segment would span fewer than
        `min_domains` failure domains, the segment is refused only if `placement_policy` is
        `"hard"`.

        Without a `backend`, the broker gets private stores, and its own view serves as the control
        plane. `dsrsm` is the broker's initial view, which by default is the backend's newest state.
        A backend that is still empty starts from `dsrsm` too. If the backend already has data,
        `dsrsm` may contain only ranges that have existed in that backend. If you pass a
        `command_fun`, the broker sends its commands there instead of to the backend.

        With `protocol="repaired"`, the broker applies every repair that it can apply alone. It
        warns you about the others, which need a change to its caller or to a coordinator. With
        `repairs`, it applies only the named repairs and those that they depend on, and raises
        ValueError if it cannot.
        """
        arguments.optional("dsrsm", dsrsm, View)
        arguments.function("command_fun", command_fun)
        arguments.one_of("placement_policy", placement_policy, ("hard", "soft"))
        if min_domains is not None:
            arguments.integer("min_domains", min_domains, 0, MOST_REPLICAS)
        backend = arguments.optional("backend", backend, Backend) or Backend("memory")
        front = frontend.open(
            brokers=_broker_names(brokers),
            replication_factor=arguments.integer(
                "replication_factor", replication_factor, 1, MOST_REPLICAS
            ),
            segment_max_bytes=ByteSize(arguments.integer("segment_max_bytes", segment_max_bytes)),
            spread_by=arguments.optional("spread_by", spread_by, str),
            broker_attributes=_attributes(broker_attributes or {}),
            min_domains=min_domains,
            placement_policy=placement_policy,
        )
        applied = repairs_for(protocol, repairs, has_command_fun=command_fun is not None)
        if dsrsm is not None and command_fun is None:
            backend._require_own(dsrsm)  # noqa: SLF001 - only a broker may
        broker = cls.__new__(cls)
        front = Frontend(front.options, backend._admit(broker, applied, dsrsm))  # noqa: SLF001 - as above
        broker._begin(front, backend, command_fun, applied)  # noqa: SLF001 - it is this class's
        return broker

    def _begin(
        self,
        front: Frontend,
        backend: Backend,
        command_fun: CommandFun | None,
        repairs: frozenset[str],
    ) -> None:
        self._front = front
        self._backend = backend
        self._own_command_fun = command_fun
        self._rules = rules_with(repairs)

    def __repr__(self) -> str:
        repairs = f", repairs {' '.join(sorted(self.repairs))}" if self.repairs else ""
        return f"<Broker: places on {' '.join(self._front.options.brokers)}{repairs}>"

    @property
    def backend(self) -> Backend:
        """The control plane and the stores that the broker uses by default."""
        return self._backend

    @property
    def repairs(self) -> frozenset[str]:
        """The names of the repairs that the broker applies."""
        return self._rules.repairs

    @property
    def state(self) -> Frontend:
        """The broker's view, counters, active segments and pending rolls, as an immutable value."""
        return self._front

    # Topics and ranges.

    def create_topic(self, topic: str, bits: int) -> RangeId:
        """Create a topic whose keyspace has 2^bits positions, and return its root range."""
        self._front, reply = self._rules.create_topic(
            self._front, _topic(topic), arguments.integer("bits", bits), self._command_fun
        )
        return _expect("create_topic", reply, Created).range_ids[0]

    def active_range_ids(self, topic: str) -> list[RangeId]:
        """Return the active ranges of a topic, according to this broker's view."""
        return list(self._rules.active_range_ids(self._front, _topic(topic)))

    def metadata(self) -> Metadata:
        """Return this broker's view of all vnodes, merged into one."""
        return self._rules.metadata(self._front)

    def split_range(self, range_id: RangeId) -> tuple[RangeId, RangeId]:
        """Split a range that has no active segment, and return its lower and its upper half."""
        self._front, reply = self._rules.split_range(
            self._front, arguments.range_id(range_id), self._command_fun
        )
        lower, upper = _expect("split_range", reply, Created).range_ids
        return lower, upper

    def merge_ranges(self, first: RangeId, second: RangeId) -> RangeId:
        """Merge two halves of one block of keys, and return the new range.

        Neither range may have an active segment.
        """
        self._front, reply = self._rules.merge_ranges(
            self._front, arguments.range_id(first), arguments.range_id(second), self._command_fun
        )
        return _expect("merge_ranges", reply, Created).range_ids[0]

    def delete_segment(self, segment_id: SegmentId) -> None:
        """Remove a sealed segment from the control plane. `Backend.remove` deletes its copies."""
        self._front, reply = self._rules.delete_segment(
            self._front, arguments.segment_id(segment_id), self._command_fun
        )
        _expect("delete_segment", reply, Ok)

    # Producing.

    def produce(
        self, topic: str, records: Iterable[Record], replicate_fun: ReplicateFun | None = None
    ) -> list[Placement]:
        """Route records to their ranges, replicate each batch, and return the assigned offsets.

        If the batch for one range fails, the batches that were already stored for other ranges
        remain.
        """
        arguments.function("replicate_fun", replicate_fun)
        send = self._checked(
            "replicate_fun", replicate_fun or self._backend.replicate, ReplicateReply
        )
        replies: list[ReplicateReply] = []

        def replicate(dispatch: Dispatch) -> ReplicateReply:
            replies.append(send(dispatch))
            return replies[-1]

        self._front, reply = self._rules.produce(
            self._front,
            _topic(topic),
            arguments.records(records),
            replicate,
            self._command_fun,
            self._backend._policy,  # noqa: SLF001 - only a broker may
        )
        is_partial = any(not isinstance(each, Refusal) for each in replies)
        return list(_expect("produce", reply, Produced, is_partial=is_partial).placements)

    def produce_plan(
        self, topic: str, records: Iterable[Record]
    ) -> tuple[list[Placement], list[Dispatch]]:
        """Reserve offsets for records, and return them with the batches that you have to send."""
        self._front, reply = self._rules.produce_plan(
            self._front,
            _topic(topic),
            arguments.records(records),
            self._command_fun,
            self._backend._policy,  # noqa: SLF001 - only a broker may
        )
        planned = _expect("produce_plan", reply, Planned)
        return list(planned.placements), list(planned.dispatches)

    def adopt_offsets(self, range_id: RangeId, segment_id: SegmentId, last: int) -> None:
        """Raise a range's offset counter past `last`, the last offset that the primary assigned."""
        self._front = self._rules.adopt_offsets(
            self._front,
            arguments.range_id(range_id),
            arguments.segment_id(segment_id),
            _offset("last", last),
        )

    # Reading.

    def read(
        self, range_id: RangeId, offset: int, max_records: int, read_fun: ReadFun | None = None
    ) -> list[Record] | None:
        """Read a range's own records from an offset. Return None if the offset is past the end."""
        reply = self._rules.read(
            self._front,
            arguments.range_id(range_id),
            _offset("offset", offset),
            _page_size(max_records),
            self._reader(read_fun),
        )
        return None if isinstance(reply, Eof) else list(_expect("read", reply, Records).records)

    def read_consume(
        self,
        range_id: RangeId,
        cursor: ConsumeCursor,
        max_records: int,
        read_fun: ReadFun | None = None,
    ) -> Page:
        """Read the page after a cursor or after `"start"`, beginning with the range's ancestors."""
        reply = self._rules.read_consume(
            self._front,
            arguments.range_id(range_id),
            _position(cursor),
            _page_size(max_records),
            self._reader(read_fun),
        )
        return _expect("read_consume", reply, Page)

    def stream_history(
        self,
        range_id: RangeId,
        cursor: HistoryCursor,
        max_records: int,
        read_fun: ReadFun | None = None,
    ) -> HistoryPage:
        """Read one page of a range and its ancestors. The last page has the cursor `"done"`."""
        reply = self._rules.stream_history(
            self._front,
            arguments.range_id(range_id),
            DONE if cursor == "done" else _position(cursor),
            _page_size(max_records),
            self._reader(read_fun),
        )
        return _expect("stream_history", reply, HistoryPage)

    def read_history(self, range_id: RangeId, read_fun: ReadFun | None = None) -> list[Record]:
        """Read all records of a range's history, which begins in the range's ancestors."""
        reply = self._rules.read_history(
            self._front, arguments.range_id(range_id), self._reader(read_fun)
        )
        return list(_expect("read_history", reply, Records).records)

    def commit_offset(
        self, group: str, topic: str, offsets: Mapping[RangeId, ConsumeCursor]
    ) -> None:
        """Record a consumer group's position in each of these ranges."""
        positions = Map(
            (arguments.range_id(range_id), _position(cursor))
            for range_id, cursor in arguments.pairs("offsets", offsets)
        )
        self._front, reply = self._rules.commit_offset(
            self._front, arguments.group(group), _topic(topic), positions, self._command_fun
        )
        _expect("commit_offset", reply, Ok)

    def committed_offsets(self, group: str, topic: str) -> dict[RangeId, ConsumeCursor]:
        """Return a consumer group's positions in this broker's view."""
        found = self._rules.committed_offsets(self._front, arguments.group(group), _topic(topic))
        return {range_id: found[range_id] for range_id in sorted(found)}

    # Rolling.

    def active_roll(self, range_id: RangeId) -> Roll | None:
        """Return the roll that would seal a range's active segment, or None if there is none."""
        return self._rules.active_roll(self._front, arguments.range_id(range_id))

    def due_rolls(self) -> list[Roll]:
        """Return this broker's pending rolls, one for each segment that it still has to seal."""
        return list(self._rules.due_rolls(self._front))

    def request_rolls(self, segments: Mapping[SegmentId, Segment]) -> None:
        """Add a pending roll for each of these segments that is active.

        Take the segments from `metadata().segments`.
        """
        listed = [
            (arguments.segment_id(segment_id), arguments.well_formed("a segment", segment, Segment))
            for segment_id, segment in arguments.pairs("segments", segments)
        ]
        self._front = self._rules.request_rolls(self._front, sorted(listed))

    def fences_to_send(self, now_ms: int, retry_after_ms: int) -> list[Roll]:
        """Return the pending rolls whose fence should be sent now, and mark them as sent."""
        self._front, rolls = self._rules.fences_to_send(
            self._front, _time("now_ms", now_ms), _time("retry_after_ms", retry_after_ms, 0)
        )
        return list(rolls)

    def awaiting_fence(
        self, range_id: RangeId, segment_id: SegmentId, now_ms: int, window_ms: int
    ) -> bool:
        """Return whether this segment has an unanswered fence from the last `window_ms`."""
        return self._rules.is_awaiting_fence(
            self._front,
            arguments.range_id(range_id),
            arguments.segment_id(segment_id),
            _time("now_ms", now_ms),
            _time("window_ms", window_ms, 0),
        )

    def range_awaiting_fence(self, topic: str, now_ms: int, window_ms: int) -> RangeId | None:
        """Return the lowest range of a topic that awaits the reply to a fence, or None."""
        return self._rules.range_awaiting_fence(
            self._front, _topic(topic), _time("now_ms", now_ms), _time("window_ms", window_ms, 0)
        )

    def forget_fence(self, roll: Roll) -> None:
        """Stop waiting for a fence that has failed. The roll remains pending."""
        self._front = self._rules.forget_fence(self._front, arguments.roll(roll))

    def record_fence(self, roll: Roll, end_offset: int, byte_size: int, sealed_at: int) -> None:
        """Record the reply to a fence, unless the view already shows the segment as sealed."""
        self._front, reply = self._rules.record_fence(
            self._front, *_seal(roll, end_offset, byte_size, sealed_at), self._command_fun
        )
        _expect("record_fence", reply, Ok)

    def record_seal(self, roll: Roll, end_offset: int, byte_size: int, sealed_at: int) -> None:
        """Seal a segment at the end offset and the size that its fence returned."""
        self._front, reply = self._rules.record_seal(
            self._front, *_seal(roll, end_offset, byte_size, sealed_at), self._command_fun
        )
        _expect("record_seal", reply, Ok)

    def forget_sealed(self, range_id: RangeId, segment_id: SegmentId, end_offset: int) -> None:
        """Forget an active segment that turned out to be sealed, and continue at its end."""
        self._front = self._rules.forget_sealed(
            self._front,
            arguments.range_id(range_id),
            arguments.segment_id(segment_id),
            _offset("end_offset", end_offset),
        )

    # Refreshing and recovering.

    def put_cache(self, dsrsm: View, unreachable: Iterable[str] = ()) -> None:
        """Replace the broker's view, but keep the old metadata of the `unreachable` vnodes.

        The method raises ValueError for a vnode that is in neither the old view nor the new one.
        """
        view = arguments.of_type("dsrsm", dsrsm, View)
        known = sorted({*view.vnodes, *self._front.view.vnodes})
        vnodes = [
            VnodeId(arguments.one_of("a vnode", each, known))
            for each in arguments.many("unreachable", unreachable)
        ]
        self._front = self._rules.put_cache(self._front, view, vnodes)

    def drop_stale_active_segments(self) -> None:
        """Compare cached active segments and pending rolls with the view, and drop stale ones."""
        self._front = self._rules.drop_stale_active_segments(self._front)

    def journal(self) -> None:
        """Start recording the commands that change the view, for `take_journal`."""
        self._front = self._rules.journal(self._front)

    def take_journal(self) -> list[Command]:
        """Return the commands that changed the view since the last call, oldest first."""
        commands, self._front = self._rules.take_journal(self._front)
        return list(commands)

    def replay_journal(self, commands: Iterable[Command]) -> None:
        """Apply commands to the view alone, and ignore their replies."""
        self._front = self._rules.replay_journal(self._front, _commands(commands))

    def seed_range_state(self, range_id: RangeId, next_offset: int, min_seq: int) -> None:
        """Raise a range's offset counter and its next segment number, as after a restart."""
        self._front = self._rules.seed_range_state(
            self._front,
            arguments.range_id(range_id),
            _offset("next_offset", next_offset),
            Sequence(arguments.integer("min_seq", min_seq, 0)),
        )

    def seed_unrecovered_range(self, range_id: RangeId, min_seq: int) -> None:
        """Note that a range's end is unknown, so that consumers get an error until it is known."""
        self._front = self._rules.seed_unrecovered_range(
            self._front,
            arguments.range_id(range_id),
            Sequence(arguments.integer("min_seq", min_seq, 0)),
        )

    def recover(self) -> None:
        """Restore each range's counters from its last segment, as Malachi does after a restart.

        If that segment is active, the broker asks the backend's stores where it ends. In Malachi
        the server does this work, so this is the only method without a counterpart in Malachi's
        `Broker`.
        """
        ends = tuple(
            (segment_id, self._backend._end_of(segment_id, segment))  # noqa: SLF001 - only a broker may
            for segment_id, segment in self._rules.last_segments(self.metadata())
        )
        self._front = self._rules.recover(self._front, ends)

    def unrecovered(self, range_id: RangeId) -> bool:
        """Return whether the broker still has to find out where a range ends."""
        return self._rules.is_unrecovered(self._front, arguments.range_id(range_id))

    # Healing and placement.

    def apply_heal(self, commands: Iterable[Command]) -> None:
        """Send the commands of healing or failover, and ignore their replies."""
        self._front = self._rules.apply_heal(self._front, _commands(commands), self._command_fun)

    def apply_heal_reply(self, commands: Iterable[Command]) -> None:
        """Send all commands as `apply_heal` does, and then raise the first refusal."""
        sent = _commands(commands)
        self._front, reply = self._rules.apply_heal_reply(self._front, sent, self._command_fun)
        _expect("apply_heal_reply", reply, Ok, is_partial=len(sent) > 1)

    def set_brokers(self, brokers: Iterable[str]) -> None:
        """Replace the brokers on which new segments are placed."""
        front = self._rules.set_brokers(self._front, _broker_names(brokers))
        if isinstance(front, Refusal):
            raise ValueError(f"brokers is empty: {front.reason}")  # noqa: TRY004 - it is a value
        self._front = front

    def set_broker_attributes(self, attributes: Mapping[str, Mapping[str, str]]) -> None:
        """Replace the attributes of the brokers, such as `{"b1": {"rack": "a"}}`."""
        self._front = self._rules.set_broker_attributes(self._front, _attributes(attributes))

    def domain_violations(self, metadata: Metadata | None = None) -> dict[str, int]:
        """Count, for each topic, the segments whose replicas span too few failure domains.

        It examines `metadata` if you pass it, and otherwise the broker's view.
        """
        over = arguments.optional("metadata", metadata, Metadata)
        return dict(sorted(placing.domain_violations(self._front, over).items()))

    def bind_topic_policy(self, topic: str, policy_name: str | None) -> None:
        """Bind a topic to the name of a policy, or unbind it with None."""
        name = None if policy_name is None else _policy_name(policy_name)
        self._front, reply = self._rules.bind_topic_policy(
            self._front, _topic(topic), name, self._command_fun
        )
        _expect("bind_topic_policy", reply, Ok)

    def topic_policy_name(self, topic: str) -> str | None:
        """Return the name of a topic's policy, or None if it is bound to none."""
        reply = self._rules.topic_policy_name(self._front, _topic(topic))
        return None if reply is None else _expect("topic_policy_name", reply, str)

    def topics_bound_to(self, policy_name: str) -> list[str]:
        """Return the topics that are bound to a policy, sorted."""
        return list(self._rules.topics_bound_to(self._front, _policy_name(policy_name)))

    def _reader(self, read_fun: ReadFun | None) -> ReadFun:
        arguments.function("read_fun", read_fun)
        read = self._checked("read_fun", read_fun or self._backend.read, ReadReply)

        def numbered(
            broker: vocabulary.Broker, segment_id: SegmentId, offset: Offset, most: Count
        ) -> ReadReply:
            reply = read(broker, segment_id, offset, most)
            return _with_offsets(reply, offset) if isinstance(reply, Records) else reply

        return numbered

    @property
    def _command_fun(self) -> CommandFun:
        self._backend._require_admitted(self)  # noqa: SLF001 - only a broker may
        function = self._own_command_fun or self._backend.command
        return self._checked("command_fun", function, tuple[View, CommandReply])

    def _checked(
        self, name: str, function: Callable[Given, Reply], kind: object
    ) -> Callable[Given, Reply]:
        """Return a function for one call of the broker, which it undoes at a wrong result.

        By then the call may have changed the backend, as a produce does that opens a segment.
        """
        restore = self._backend._checkpoint()  # noqa: SLF001 - only a broker may

        def checked(*values: Given.args, **named: Given.kwargs) -> Reply:
            result = function(*values, **named)
            if (flaw := _flaw_in(result, kind)) is not None:
                restore()
                raise TypeError(f"{name} {flaw}; the replies are in malachi_model.spec.replies")
            return result

        return checked


def _with_offsets(reply: Records, first: Offset) -> Records:
    """Give each record that has no offset the one after its predecessor's, or else `first`.

    A record keeps a higher offset, because a read may step over a gap (RDG-11). A lower one, such
    as a constant 0, is only a placeholder: with it, the cursor would never advance.
    """
    records, expected = [], first
    for record in reply.records:
        offset = expected if record.offset is None else max(expected, record.offset)
        records.append(replace(record, offset=offset))
        expected = Offset(offset + 1)
    return Records(tuple(records))


def _flaw_in(result: object, kind: object) -> str | None:
    """Say what is wrong with a result, which is a reply or ends with one, or return None."""
    if not fits(result, kind):
        return wrong_result(result, kind)
    reply = result[-1] if isinstance(result, tuple | list) else result
    flaw = wrong_field(reply)
    return None if flaw is None else f"returns {flaw}"


def _expect[Reply](
    call: str, reply: object, kind: type[Reply], *, is_partial: bool = False
) -> Reply:
    """Return a reply of this kind, or raise RequestError. `is_partial`: some of it took effect."""
    if isinstance(reply, kind):
        return reply
    error = RequestError(call, reply if isinstance(reply, Refusal) else Failed(repr(reply)))
    error.may_have_taken_effect |= is_partial
    raise error


def _topic(name: str) -> TopicName:
    """Return any string as a topic's name: the rules decide which ones are valid."""
    return TopicName(arguments.of_type("topic", name, str))


def _policy_name(name: str) -> PolicyName:
    return PolicyName(arguments.of_type("policy_name", name, str))


def _offset(name: str, value: int) -> Offset:
    return Offset(arguments.integer(name, value, 0))


def _time(name: str, value: int, least: int | None = None) -> Millis:
    return Millis(arguments.integer(name, value, least))


def _page_size(value: int) -> Count:
    return Count(arguments.integer("max_records", value, 1))


def _position(cursor: object) -> ConsumeCursor:
    return START if cursor == START else arguments.cursor(cursor)


def _commands(commands: Iterable[Command]) -> list[Command]:
    return [arguments.command(each) for each in arguments.many("commands", commands)]


def _seal(roll: Roll, end: int, size: int, at: int) -> tuple[Roll, Offset, ByteSize, Millis]:
    byte_size = ByteSize(arguments.integer("byte_size", size, 0))
    return arguments.roll(roll), _offset("end_offset", end), byte_size, _time("sealed_at", at, 0)


def _broker_names(brokers: Iterable[object]) -> list[vocabulary.Broker]:
    return [
        vocabulary.Broker(arguments.of_type("a broker", each, str))
        for each in arguments.many("brokers", brokers)
    ]


def _attributes(given: object) -> Map[vocabulary.Broker, Attributes]:
    return Map(
        (
            vocabulary.Broker(arguments.of_type("a broker", broker, str)),
            Map(
                (arguments.of_type("an attribute", name, str), arguments.of_type(name, value, str))
                for name, value in arguments.pairs("a broker's attributes", attributes)
            ),
        )
        for broker, attributes in arguments.pairs("attributes", given)
    )
