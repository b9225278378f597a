"""The functions that the machine calls. Which ones it gets decides which protocol it runs.

In the documented protocol, `state.rules.record_fence` is `rolling.record_fence`, and so on. Today's
protocol, a repair or a seeded defect replaces some of them. A new action may also call any other
function of a frontend in this way. Only the type checker needs it to be listed here.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Protocol

from malachi_model.reference.calling import Candidates, Commanded, Ends, Healing, PendingRead
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import Copy, Overrun, RetentionPolicy
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.repairs import Versions
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, Positions
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    Appended,
    CommandReply,
    InvalidArgument,
    Planned,
    Produced,
    ReadFun,
    ReadReply,
    Records,
    Refusal,
    ReplicateReply,
    Sealed,
)
from malachi_model.spec.truth import Listing
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    ConsumeCursor,
    Count,
    Dispatch,
    Millis,
    Offset,
    Page,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    Sequence,
    TopicName,
)

Brokers = tuple[Broker, ...]
Copies = Map[Broker, Log]


class Rules(Protocol):
    """The functions of one protocol, grouped by their files in `reference/`."""

    # commanding.py, as `raft_reply` and `raft_view`
    command: Callable[[View, Command], tuple[View, CommandReply]]
    bring: Callable[[View, View, Command, CommandReply], View]

    # ranges.py, placing.py, producing.py and reading.py
    metadata: Callable[[Frontend], Metadata]
    active_range_ids: Callable[[Frontend, TopicName], tuple[RangeId, ...]]
    delete_segment: Callable[[Frontend, SegmentId, CommandFun], Commanded]
    set_brokers: Callable[[Frontend, Brokers], Frontend | InvalidArgument]
    produce_plan: Callable[..., tuple[Frontend, Planned | Refusal]]
    read_consume: Callable[[Frontend, RangeId, ConsumeCursor, Count, ReadFun], Page | Refusal]

    # The same files, for the optional modules
    produce: Callable[..., tuple[Frontend, Produced | Refusal]]
    read: Callable[[Frontend, RangeId, Offset, Count, ReadFun], ReadReply]
    stream_history: Callable[..., object]
    read_history: Callable[[Frontend, RangeId, ReadFun], Records | Refusal]
    commit_offset: Callable[..., Commanded]
    committed_offsets: Callable[..., Positions]
    bind_topic_policy: Callable[..., Commanded]
    topic_policy_name: Callable[..., object]
    topics_bound_to: Callable[..., tuple[TopicName, ...]]
    create_topic: Callable[[Frontend, TopicName, int, CommandFun], Commanded]
    set_broker_attributes: Callable[..., Frontend]
    domain_violations: Callable[[Frontend], Map[TopicName, Count]]
    domain_violations_over: Callable[[Frontend, View], Map[TopicName, Count]]

    # rolling.py
    active_roll: Callable[[Frontend, RangeId], Roll | None]
    request_rolls: Callable[[Frontend, Listing], Frontend]
    fences_to_send: Callable[[Frontend, Millis, Millis], tuple[Frontend, tuple[Roll, ...]]]
    due_rolls: Callable[[Frontend], tuple[Roll, ...]]
    is_awaiting_fence: Callable[[Frontend, RangeId, SegmentId, Millis, Millis], bool]
    range_awaiting_fence: Callable[[Frontend, TopicName, Millis, Millis], RangeId | None]
    forget_fence: Callable[[Frontend, Roll], Frontend]
    record_fence: Callable[[Frontend, Roll, Offset, ByteSize, Millis, CommandFun], Commanded]
    record_seal: Callable[[Frontend, Roll, Offset, ByteSize, Millis, CommandFun], Commanded]
    forget_sealed: Callable[[Frontend, RangeId, SegmentId, Offset], Frontend]

    # refreshing.py and healing.py
    journal: Callable[[Frontend], Frontend]
    seed_unrecovered_range: Callable[[Frontend, RangeId, Sequence], Frontend]
    is_unrecovered: Callable[[Frontend, RangeId], bool]
    apply_heal: Callable[[Frontend, Iterable[Command], CommandFun], Frontend]
    apply_heal_reply: Callable[[Frontend, Iterable[Command], CommandFun], Commanded]

    # store.py
    append: Callable[[Log, tuple[Record, ...]], tuple[Log, Appended | Sealed]]
    append_with_quorum: Callable[..., tuple[Copies, ReplicateReply]]
    is_quorum: Callable[[int, Brokers], bool]
    fence: Callable[[Log], tuple[Log, Offset, ByteSize]]
    probe: Callable[[Log | None], tuple[Log, Offset, ByteSize] | None]
    serve: Callable[[Copies, Brokers, Broker, Offset, Count], ReadReply]
    cut: Callable[[Log, Offset], Log]
    come_back: Callable[[Log], Log]
    remove: Callable[[Log | None], Log | None]

    # coordinating.py
    failover_candidates: Callable[[Metadata, Brokers, Collection[Copy]], Candidates]
    failover_plan: Callable[..., tuple[Command, ...]]
    orphaned_fence_plan: Callable[..., tuple[Command, ...]]
    sealed_overrun: Callable[..., tuple[Overrun, ...]]
    retention_expired: Callable[[Metadata, RetentionPolicy, Millis], tuple[SegmentId, ...]]

    # calling.py
    adopt_answer: Callable[[Frontend, Dispatch, Offset], tuple[Frontend, bool]]
    is_planned_again: Callable[[bool, bool], bool]
    is_released: Callable[[bool, bool], bool]
    is_let_go: Callable[[bool, bool], bool]
    end_without_fence: Callable[[Frontend, Roll], tuple[Offset, ByteSize] | None]
    reshape: Callable[[Frontend, tuple[RangeId, ...], CommandFun], Commanded]
    install: Callable[[Frontend, PendingRead], Frontend]
    last_segments: Callable[[Metadata], Listing]
    recovered_end: Callable[[Segment, Mapping[Broker, Offset]], Offset | None]
    recover: Callable[[Frontend, Ends], Frontend]
    restart: Callable[[Frontend, View], Frontend]
    may_fence: Callable[[Brokers, Brokers], bool]
    whole_copies: Callable[[Healing, Mapping[Broker, Log]], Brokers]
    edges: Callable[[Frontend, View], Metadata]
    may_name: Callable[[Healing], bool]
    healed_set: Callable[[Healing], Brokers]
    may_clear_old_copy: Callable[[CommandReply], bool]
    is_removal_repeated: Callable[[CommandReply], bool]
    may_remove_copies: Callable[[bool], bool]

    # today.py
    code_bugs: frozenset[str]
    """The names of those bugs of Malachi's code that the protocol has."""
    open_stream: Callable[..., tuple[Frontend, Broker | Refusal]]
    takes_append: Callable[[Broker, Broker], bool]
    serving_node: Callable[[Frontend, Broker, RangeId], Broker]
    is_beyond_the_end: Callable[[Frontend, RangeId, ConsumeCursor], bool]
    recovers_apart: Callable[[], bool]
    sweeps_own_view: Callable[[int], bool]
    heads_to_measure: Callable[[Frontend, Broker], Listing]
    durable_mark: Callable[[Segment, Mapping[Broker, Offset]], Offset | None]
    send_failover: Callable[..., Frontend]
    recover_mark: Callable[..., Frontend]
    closed_heads: Callable[..., Candidates] | None

    # repairs.py and local_fixes.py
    is_shut: Callable[[Brokers, Copies], bool]
    """Whether fenced followers are a reason to fence their primary. As documented, never."""
    may_expire: Callable[[Frontend, SegmentId], bool]
    """Whether retention may remove a segment that is too old. As documented, always."""
    with_tail: Callable[[Log, Log], Log]
    may_seal: Callable[[Segment, Broker, Offset, Copies], bool] | None
    confirmed_end: Callable[[Log], Offset] | None
    followers_behind: Callable[[Segment, Mapping[Broker, Offset]], Brokers] | None
    with_move: Callable[[Log, Log | None, int], Log] | None
    is_as_planned: Callable[[Segment, Segment | None], bool] | None
    may_clear: Callable[[Log | None, int], bool] | None
    count_version: Callable[[Versions, Command, CommandReply], Versions] | None
    is_outdated: Callable[[int, int], bool] | None
    keep_sets_full: Callable[..., Frontend | InvalidArgument] | None
