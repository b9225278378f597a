"""Defines `Rules`, an object that holds every function of the protocol that a model runs.

By default they are the reference's own. A seeded defect, a remedy or a repair replaces one of the
functions, and so affects every model that runs these rules.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from functools import partial, wraps
from typing import Any, Literal, TypeVar

from malachi_model.reference import (
    calling,
    commanding,
    coordinating,
    frontend,
    healing,
    placing,
    producing,
    ranges,
    reading,
    refreshing,
    repairs,
    rolling,
    store,
    today,
    vnodes,
)
from malachi_model.reference.calling import Calls, Commanded, Ends, Healing, PendingRead
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import Copy, FenceAnswer, Overrun, RetentionPolicy
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.repair_table import Changes
from malachi_model.reference.repairs import Versions
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, CreateTopic, DeleteTopic, Positions
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    Appended,
    CommandReply,
    Failed,
    InvalidArgument,
    NoSuchTopic,
    Ok,
    Planned,
    Produced,
    ReadFun,
    ReadReply,
    Records,
    Refusal,
    Sealed,
)
from malachi_model.spec.truth import Listing
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    ByteSize,
    ConsumeCursor,
    Count,
    Dispatch,
    Group,
    HistoryCursor,
    HistoryPage,
    Millis,
    Offset,
    Page,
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

NOW = Millis(0)
"""The current time in models whose clock does not advance. Other times are relative to it."""
WINDOW = Millis(1)
"""How long a frontend waits for the answer to a fence before it may send it again."""

Function = Callable[..., Any]
Result = TypeVar("Result")
Profile = Literal[
    "core", "plan", "roll", "reshape", "history", "heal", "recover", "cache", "policy"
]
"""A group of calls that an implementation may offer or leave out as a whole."""
RangeIds = tuple[RangeId, ...]
Copies = Map[Broker, Log]
Appending = tuple[Copies, Appended | Sealed | Failed]
Exchange = Callable[[View, View, Command, Millis], tuple[View, View, CommandReply]]
Recording = Callable[
    [Frontend, Roll, Offset, ByteSize, Millis, CommandFun], tuple[Frontend, Ok | Refusal]
]
COMPOSITE = frozenset({"install", "adopt_answer", "reshape", "restart", "recover"})
"""The names of the rules that combine several calls of a frontend, such as a refresh.

They are methods of `Rules`, so that their calls use the same instance's functions, with any defect
or repair.
"""


def command_in_authoritative(view: View, request: Command) -> tuple[View, CommandReply]:
    """[RNG-42] Apply a command at the control plane, in the mode `authoritative`.

    The control plane holds its own view, as a node in the mode `memory` does (RNG-41).
    """
    return commanding.in_memory(view, request, NOW)


def command_in_raft(view: View, request: Command) -> tuple[View, CommandReply]:
    """[RNG-43] Apply a command at the control plane, in the mode `raft`."""
    return commanding.raft_reply(view, request, NOW)


def newest_view(newest: View, _held: View, _request: Command, _reply: CommandReply) -> View:
    """[RNG-42] Return a frontend's view after a reply in the mode `authoritative`: the newest."""
    return newest


def view_with_own_command(
    _newest: View, held: View, request: Command, _reply: CommandReply
) -> View:
    """[RNG-43] Return the view after a reply in the mode `raft`: the old one plus the command."""
    return commanding.raft_view(held, request, NOW)


def serve_own_copy(
    held: Copies, _replica_set: tuple[Broker, ...], broker: Broker, offset: Offset, at_most: Count
) -> ReadReply:
    """[RDG-35] Answer a read from the broker's own copy."""
    return store.serve(held.get(broker), offset, at_most)


def ignore_fenced_followers(_replica_set: tuple[Broker, ...], _held: Copies) -> bool:
    """[HEA-14] Return False: by default, fenced followers are no reason for a failover."""
    return False


def expire_anything(_front: Frontend, _segment_id: SegmentId) -> bool:
    """[HEA-20] Return True: by default retention may remove any segment that has expired."""
    return True


def oldest_sealed(sealed: tuple[SegmentId, ...]) -> tuple[SegmentId, ...]:
    """[HEA-22] Return the oldest sealed segment as a tuple: only that one may expire next."""
    return sealed[:1]


def delete_with_latch(_copies: object) -> None:
    """[HEA-22] Return None: by default, nothing is left of deleted copies, not even the fence."""


def own_view_metadata(front: Frontend, _newest: View) -> Metadata:
    """Return the metadata in which the coordinator looks up sealed ends: its frontend's view."""
    return ranges.metadata(front)


def whole_log(log: Log, _acknowledged: Offset) -> Log:
    """[RDG-35] Return the readable part of a log: all of it, acknowledged or not."""
    return log


def recreate_topic(view: View, bits: int) -> View:
    """[RNG-8] Delete the only topic and create it again, so that its range ids restart."""
    (topic,) = vnodes.merged(view).topics
    gone, _ = vnodes.command(view, DeleteTopic(topic), NOW)
    return vnodes.command(gone, CreateTopic(topic, bits), NOW)[0]


def open_(  # the parameters are the arguments of the message
    front: Frontend,
    brokers: tuple[Broker, ...],
    replication_factor: int,
    segment_max_bytes: ByteSize,
    spread_by: str | None,
    broker_attributes: Map[Broker, Attributes],
    min_domains: int | None,
    placement_policy: Literal["hard", "soft"],
    view: View,
) -> Frontend | InvalidArgument:
    """Open an empty frontend that uses the same hash and ranking functions as `front`."""
    try:
        opened = frontend.open(
            brokers=brokers,
            replication_factor=replication_factor,
            segment_max_bytes=segment_max_bytes,
            spread_by=spread_by,
            broker_attributes=broker_attributes,
            min_domains=min_domains,
            placement_policy=placement_policy,
            view=view,
        )
    except ValueError as error:
        return InvalidArgument("options", str(error))
    given = front.options
    hashed = replace(opened.options, position_fun=given.position_fun, rank_fun=given.rank_fun)
    return replace(opened, options=hashed)


def domain_violations(front: Frontend) -> Map[TopicName, Count]:
    """Count each topic's segments that span too few failure domains, in the frontend's view."""
    return placing.domain_violations(front)


def domain_violations_over(front: Frontend, view: View) -> Map[TopicName, Count]:
    """Count each topic's segments that span too few failure domains, in the given view."""
    return placing.domain_violations(front, vnodes.merged(view))


def call[Rule: Function](
    function: Rule, profile: Profile, *, on_wire: Function | None = None, **details: Changes
) -> Rule:
    """Declare a field of `Rules` as a call of a frontend, with `function` as its default.

    Messages, events and schemas follow from its signature, or from that of `on_wire` if adapters
    get other arguments. `details` are further fields of `calls.Call`: `recorded` and `later`.
    """
    declared = {"function": on_wire or function, "profile": profile, **details}
    return field(default=function, metadata=declared)


@dataclass(frozen=True, slots=True)
class Rules(Calls):
    """All functions of the protocol: of frontends, their callers, stores and control plane."""

    # The calls of a frontend, also those that `Calls` has for the decisions of callers
    create_topic: Callable[[Frontend, TopicName, int, CommandFun], Commanded] = call(
        ranges.create_topic, "core", recorded={"topic": "name"}
    )
    active_range_ids: Callable[[Frontend, TopicName], RangeIds] = call(
        ranges.active_range_ids, "core"
    )
    metadata: Callable[[Frontend], Metadata] = call(ranges.metadata, "core")
    split_range: Callable[[Frontend, RangeId, CommandFun], Commanded] = call(
        ranges.split_range, "reshape"
    )
    merge_ranges: Callable[[Frontend, RangeId, RangeId, CommandFun], Commanded] = call(
        ranges.merge_ranges, "reshape", recorded={"first": "a", "second": "b"}
    )
    delete_segment: Callable[[Frontend, SegmentId, CommandFun], Commanded] = call(
        ranges.delete_segment, "reshape"
    )
    commit_offset: Callable[[Frontend, Group, TopicName, Positions, CommandFun], Commanded] = call(
        ranges.commit_offset, "history", recorded={"positions": "offsets"}
    )
    committed_offsets: Callable[[Frontend, Group, TopicName], Positions] = call(
        ranges.committed_offsets, "history"
    )
    bind_topic_policy: Callable[[Frontend, TopicName, PolicyName | None, CommandFun], Commanded] = (
        call(ranges.bind_topic_policy, "policy")
    )
    topic_policy_name: Callable[[Frontend, TopicName], PolicyName | NoSuchTopic | None] = call(
        ranges.topic_policy_name, "policy"
    )
    topics_bound_to: Callable[[Frontend, PolicyName], tuple[TopicName, ...]] = call(
        ranges.topics_bound_to, "policy"
    )
    reopen: Callable[[Frontend, View], Frontend] = call(calling.reopen, "core", on_wire=open_)
    set_brokers: Callable[[Frontend, Iterable[Broker]], Frontend | InvalidArgument] = call(
        placing.set_brokers, "policy"
    )
    set_broker_attributes: Callable[[Frontend, Map[Broker, Attributes]], Frontend] = call(
        placing.set_broker_attributes, "policy"
    )
    domain_violations: Callable[[Frontend], Map[TopicName, Count]] = call(
        placing.domain_violations, "policy", on_wire=domain_violations
    )
    domain_violations_over: Callable[[Frontend, View], Map[TopicName, Count]] = call(
        domain_violations_over, "policy"
    )
    produce: Callable[..., tuple[Frontend, Produced | Refusal]] = call(producing.produce, "core")
    produce_plan: Callable[..., tuple[Frontend, Planned | Refusal]] = call(
        producing.produce_plan, "plan"
    )
    adopt_offsets: Callable[[Frontend, RangeId, SegmentId, Offset], Frontend] = call(
        producing.adopt_offsets, "plan"
    )
    active_roll: Callable[[Frontend, RangeId], Roll | None] = call(rolling.active_roll, "roll")
    due_rolls: Callable[[Frontend], tuple[Roll, ...]] = call(rolling.due_rolls, "roll")
    request_rolls: Callable[[Frontend, Iterable[tuple[SegmentId, Segment]]], Frontend] = call(
        rolling.request_rolls, "roll"
    )
    fences_to_send: Callable[[Frontend, Millis, Millis], tuple[Frontend, tuple[Roll, ...]]] = call(
        rolling.fences_to_send, "roll"
    )
    is_awaiting_fence: Callable[[Frontend, RangeId, SegmentId, Millis, Millis], bool] = call(
        rolling.is_awaiting_fence, "roll"
    )
    range_awaiting_fence: Callable[[Frontend, TopicName, Millis, Millis], RangeId | None] = call(
        rolling.range_awaiting_fence, "roll"
    )
    forget_fence: Callable[[Frontend, Roll], Frontend] = call(rolling.forget_fence, "roll")
    record_fence: Recording = call(rolling.record_fence, "roll")
    record_seal: Recording = call(rolling.record_seal, "roll")
    forget_sealed: Callable[[Frontend, RangeId, SegmentId, Offset], Frontend] = call(
        rolling.forget_sealed, "roll"
    )
    put_cache: Callable[[Frontend, View, Iterable[VnodeId]], Frontend] = call(
        refreshing.put_cache, "cache"
    )
    drop_stale_active_segments: Callable[[Frontend], Frontend] = call(
        refreshing.drop_stale_active_segments, "cache"
    )
    journal: Callable[[Frontend], Frontend] = call(refreshing.journal, "cache")
    take_journal: Callable[[Frontend], tuple[tuple[Command, ...], Frontend]] = call(
        refreshing.take_journal, "cache"
    )
    replay_journal: Callable[[Frontend, Iterable[Command]], Frontend] = call(
        refreshing.replay_journal, "cache"
    )
    seed_range_state: Callable[[Frontend, RangeId, Offset, Sequence], Frontend] = call(
        refreshing.seed_range_state, "recover"
    )
    seed_unrecovered_range: Callable[[Frontend, RangeId, Sequence], Frontend] = call(
        refreshing.seed_unrecovered_range, "recover"
    )
    is_unrecovered: Callable[[Frontend, RangeId], bool] = call(refreshing.is_unrecovered, "recover")
    apply_heal: Callable[[Frontend, Iterable[Command], CommandFun], Frontend] = call(
        healing.apply_heal, "heal"
    )
    apply_heal_reply: Callable[[Frontend, Iterable[Command], CommandFun], Commanded] = call(
        healing.apply_heal_reply, "heal"
    )
    read: Callable[[Frontend, RangeId, Offset, Count, ReadFun], ReadReply] = call(
        reading.read, "core"
    )
    read_consume: Callable[[Frontend, RangeId, ConsumeCursor, Count, ReadFun], Page | Refusal] = (
        call(reading.read_consume, "history")
    )
    stream_history: Callable[
        [Frontend, RangeId, HistoryCursor, Count, ReadFun], HistoryPage | Refusal
    ] = call(reading.stream_history, "history")
    read_history: Callable[[Frontend, RangeId, ReadFun], Records | Refusal] = call(
        reading.read_history, "history"
    )

    # What callers decide. From here on, the docstring of each default states the decision and cites
    # the specification.
    give_up: Callable[[Frontend, RangeId, Count], Frontend] = calling.give_up
    """Returns the frontend after one of its batches has failed."""
    is_planned_again: Callable[[bool, bool], bool] = calling.is_planned_again
    """Whether a produce that a fence refused is held, to be tried again after the seal."""
    is_released: Callable[[bool, bool], bool] = calling.is_released
    """Whether a held produce is tried again now."""
    is_let_go: Callable[[bool, bool], bool] = calling.is_let_go
    """Whether a held produce fails now."""
    end_without_fence: Callable[[Frontend, Roll], tuple[Offset, ByteSize] | None] = (
        calling.end_without_fence
    )
    """Always None: only a fence tells where a segment ends. Defects such as D02 guess an end."""
    is_due: Callable[[RangeIds, RangeIds], bool] = calling.is_due
    """Whether a split or merge is sent now, given its parents and those without an open head."""
    still_to_install: Callable[[tuple[PendingRead, ...], int], tuple[PendingRead, ...]] = (
        calling.still_to_install
    )
    is_told_again: bool = False
    """Whether a refresh sends the commands that it replays to the control plane again."""
    is_recovering: Callable[[Frontend], bool] = calling.is_recovering
    last_segments: Callable[[Metadata], Listing] = calling.last_segments
    recovered_end: Callable[[Segment, Mapping[Broker, Offset]], Offset | None] = (
        calling.recovered_end
    )
    after_page: Callable[[Frontend, RangeId, Page | Refusal], Frontend] | None = None
    """A function that changes a frontend after it serves a read; None by default (RDG-34)."""

    # What coordinators decide
    failover_candidates: Callable[
        [Metadata, Collection[Broker], Collection[Copy]],
        tuple[tuple[SegmentId, tuple[Broker, ...]], ...],
    ] = coordinating.failover_candidates
    is_shut: Callable[[tuple[Broker, ...], Copies], bool] = ignore_fenced_followers
    """Whether the coordinator fences a head's live primary, given the copies of that head."""
    may_fence: Callable[[tuple[Broker, ...], tuple[Broker, ...]], bool] = calling.may_fence
    failover_plan: Callable[
        [
            Metadata,
            Collection[Broker],
            Mapping[SegmentId, Iterable[FenceAnswer]],
            Millis,
            Collection[Copy],
        ],
        tuple[Command, ...],
    ] = coordinating.failover_plan
    orphaned_fence_plan: Callable[
        [Metadata, Iterable[tuple[SegmentId, Offset, ByteSize]], Millis], tuple[Command, ...]
    ] = coordinating.orphaned_fence_plan
    sealed_overrun: Callable[
        [Metadata, Iterable[tuple[SegmentId, Broker, Offset]]], tuple[Overrun, ...]
    ] = coordinating.sealed_overrun
    edges: Callable[[Frontend, View], Metadata] = own_view_metadata
    """Returns the metadata whose sealed ends `sealed_overrun` compares the copies with."""
    whole_copies: Callable[[Healing, Mapping[Broker, Log]], tuple[Broker, ...]] = (
        calling.whole_copies
    )
    may_name: Callable[[Healing], bool] = calling.may_name
    """Whether healing may list the new replica in the control plane."""
    healed_set: Callable[[Healing], tuple[Broker, ...]] = calling.healed_set
    may_clear_old_copy: Callable[[CommandReply], bool] = calling.may_clear_old_copy
    retention_expired: Callable[[Metadata, RetentionPolicy, Millis], tuple[SegmentId, ...]] = (
        coordinating.retention_expired
    )
    may_expire: Callable[[Frontend, SegmentId], bool] = expire_anything
    expirable: Callable[[tuple[SegmentId, ...]], tuple[SegmentId, ...]] = oldest_sealed
    may_remove_copies: Callable[[bool], bool] = calling.may_remove_copies
    is_removal_repeated: Callable[[CommandReply], bool] = calling.is_removal_repeated
    orphans: Callable[[Metadata, Iterable[SegmentId]], tuple[SegmentId, ...]] = calling.orphans
    sweepable: Callable[..., tuple[SegmentId, ...]] = repairs.sweepable

    # The control plane
    command: Callable[[View, Command], tuple[View, CommandReply]] = command_in_authoritative
    bring: Callable[[View, View, Command, CommandReply], View] = newest_view
    """Returns the view that a frontend has after the reply to its command."""
    remake: Callable[[View, int], View] = recreate_topic
    is_raft: bool = False
    """Whether the mode is `raft`, even if a defect or a repair has replaced `bring`."""

    # The stores
    append: Callable[[Log, tuple[Record, ...]], tuple[Log, Appended | Sealed]] = store.append
    append_with_quorum: Callable[
        [Copies, tuple[Broker, ...], Offset, tuple[Record, ...], frozenset[Broker]], Appending
    ] = store.append_with_quorum
    is_quorum: Callable[[int, tuple[Broker, ...]], bool] = store.is_quorum
    fence: Callable[[Log], tuple[Log, Offset, ByteSize]] = store.fence
    probe: Callable[[Log | None], tuple[Log, Offset, ByteSize] | None] = store.probe
    serve: Callable[[Copies, tuple[Broker, ...], Broker, Offset, Count], ReadReply] = serve_own_copy
    visible: Callable[[Log, Offset], Log] = whole_log
    cut: Callable[[Log, Offset], Log] = store.cut
    remove: Callable[[Log | None], Log | None] = store.remove
    remove_copies: Callable[[Any], Any] = delete_with_latch
    """Takes the place of `remove` in scopes that keep all copies of a segment in one value."""
    come_back: Callable[[Log], Log] = store.come_back
    may_return_blank: bool = True
    """Whether a broker that has lost its disk comes back under its old name."""

    # Decisions that only today's Malachi makes. Models ask for them only with `callers=today`.
    open_stream: Callable[..., tuple[Frontend, Broker | Refusal]] = today.open_stream
    takes_append: Callable[[Broker, Broker], bool] = today.takes_append
    serving_node: Callable[[Frontend, Broker, RangeId], Broker] = today.serving_node
    is_beyond_the_end: Callable[[Frontend, RangeId, ConsumeCursor], bool] = today.is_beyond_the_end
    recovers_apart: Callable[[], bool] = today.recovers_apart
    current_ends: Callable[[Listing, Ends], Ends] = today.current_ends
    may_begin_task: Callable[[int], bool] = today.may_begin_task
    heads_to_measure: Callable[[Frontend, Broker], Listing] = today.heads_to_measure
    durable_mark: Callable[[Segment, Mapping[Broker, Offset]], Offset | None] = today.majority_end
    """Where a recovery sets a range's horizon, beside the counter of `recovered_end`."""
    recover_mark: Callable[..., Frontend] = today.recover_mark
    reshapes_at_once: Callable[[], bool] = today.reshapes_at_once
    send_failover: Callable[..., Frontend] = today.send_failover
    sweeps_own_view: Callable[[int], bool] = today.sweeps_own_view
    closed_heads: Callable[..., calling.Candidates] | None = None
    """Which heads with a live primary need a failover (TDY-35). Before v0.30.0, none do."""

    # Steps that only a local fix adds: see `reference/local_fixes.py`
    refreshes_after_refusal: bool = False
    """Whether a frontend begins a refresh when another's fence has refused its batch."""
    clears_only_failed_copies: bool = False
    """Whether a broker deletes a replaced copy only while that copy is marked as failed."""

    # Decisions that only a repair makes. None: the documented protocol has no such step.
    # `reference/repairs.py` has a function of the same name for each.
    is_as_planned: Callable[[Segment, Segment | None], bool] | None = None
    may_seal: Callable[[Segment, Broker, Offset, Copies], bool] | None = None
    with_tail: Callable[[Log, Log], Log] = repairs.with_tail
    confirmed_end: Callable[[Log], Offset] | None = None
    followers_behind: Callable[[Segment, Mapping[Broker, Offset]], tuple[Broker, ...]] | None = None
    is_in_doubt: Callable[[Frontend, SegmentId, Offset], bool] | None = None
    count_version: Callable[[Versions, Command, CommandReply], Versions] | None = None
    is_outdated: Callable[[int, int], bool] | None = None
    with_move: Callable[[Log, Log | None, int], Log] | None = None
    may_clear: Callable[[Log | None, int], bool] | None = None
    is_name_free: (
        Callable[[Iterable[tuple[tuple[Broker, ...], frozenset[Broker]]]], bool] | None
    ) = None
    keep_sets_full: Callable[..., Frontend | InvalidArgument] | None = None

    repairs: frozenset[str] = frozenset()
    """The names of the repairs that were applied to these rules."""
    code_bugs: frozenset[str] = frozenset()
    """The names of the bugs of `CODE_BUGS` that these rules have."""
    release: str = ""
    """The version of Malachi whose rules these are; empty for the documented and repaired ones."""
    around: tuple[tuple[str, Function], ...] = ()
    """The defects and repairs that wrap the methods in `COMPOSITE`, by name, innermost first."""

    def install(self, front: Frontend, read: View | PendingRead, *tell: CommandFun) -> Frontend:
        """[RFR-3] Install a snapshot that was read from the control plane into the frontend."""
        return self._with_wrappers("install", self._install)(front, read, *tell)

    def adopt_answer(self, front: Frontend, sent: Dispatch, last: Offset) -> tuple[Frontend, bool]:
        """[PRD-31] Let the frontend adopt the offsets that a primary assigned to a batch.

        Returns the new frontend, and whether to acknowledge the batch.
        """
        adopt = self._with_wrappers("adopt_answer", partial(calling.adopt_answer, calls=self))
        return adopt(front, sent, last)

    def reshape(self, front: Frontend, parents: RangeIds, tell: CommandFun) -> Commanded:
        """[RNG-14] Split one parent range, or merge two."""
        reshape = self._with_wrappers("reshape", partial(calling.reshape, calls=self))
        return reshape(front, parents, tell)

    def restart(self, front: Frontend, view: View) -> Frontend:
        """[RFR-28] Return a frontend restarted with `view` as its view of the control plane."""
        restart = self._with_wrappers("restart", partial(calling.restart, calls=self))
        return restart(front, view)

    def recover(self, front: Frontend, ends: Ends) -> Frontend:
        """[RFR-29] Initialize each range's state from the end offset that its primary reported."""
        recover = self._with_wrappers("recover", partial(calling.recover, calls=self))
        return recover(front, ends)

    def with_changes(self, changes: Changes) -> Rules:
        """Return these rules with some changes. The reference builds its variants with this."""
        return with_changes(self, changes)

    @property
    def whole_mode(self) -> Exchange | None:
        """[RNG-42, RNG-43] The reference's function that does both `command` and `bring`.

        None if a defect or a repair has replaced one of the two.
        """
        if self.command is command_in_raft and self.bring is view_with_own_command:
            return commanding.raft
        if self.command is command_in_authoritative and self.bring is newest_view:
            return commanding.authoritative
        return None

    @property
    def has_our_horizon(self) -> bool:
        """Whether the rules have REP-6 itself, which also changes how an end is recovered."""
        return protocols_version(self.recovered_end) is not calling.recovered_end

    def _install(self, front: Frontend, read: View | PendingRead, *tell: CommandFun) -> Frontend:
        """Install a snapshot without wrappers; if `is_told_again`, resend replayed commands."""
        calls: Calls = self
        if self.is_told_again:
            replay: Function = self.replay_journal
            calls = replace(self, replay_journal=lambda *given: replay(*given, *tell))
        return calling.install(front, PendingRead(read) if isinstance(read, View) else read, calls)

    def _with_wrappers(self, name: str, function: Callable[..., Result]) -> Callable[..., Result]:
        """Return `function` wrapped in the defects and repairs that apply to the rule `name`."""
        for each, change in self.around:
            if each == name:
                function = partial(change, function)
        return function


def with_changes(rules: Rules, changes: Changes) -> Rules:
    """Return `rules` with changes applied: a function wraps its rule, another value replaces it."""
    found: dict[str, Any] = {"around": rules.around}
    for name, change in changes.items():
        if name in COMPOSITE:
            found["around"] += ((name, change),)
        else:
            found[name] = wrap_rule(change, getattr(rules, name)) if callable(change) else change
    return replace(rules, **found)


def wrap_rule(change: Function, original: Function | None) -> Function:
    """Return a function that calls `change` with `original` followed by its own arguments."""

    @wraps(change)
    def call_change(*given: object) -> Any:  # noqa: ANN401 # whatever the original returns
        return change(original, *given)

    return call_change


def protocols_version(rule: Function) -> Function:
    """Return the function that tells which version of a rule this is, also behind a user's."""
    return getattr(rule, "__wrapped__", rule)


def in_raft_mode(rules: Rules) -> Rules:
    """Return the same rules in the mode `raft`."""
    decide = command_in_raft if rules.command is command_in_authoritative else rules.command
    return replace(rules, command=decide, bring=view_with_own_command, is_raft=True)


REFERENCE = Rules()
"""The documented protocol in the mode `authoritative`."""
RAFT = in_raft_mode(REFERENCE)
"""The documented protocol in the mode `raft`, which production runs."""


class Delivery(Enum):
    """Whether a command reaches the control plane, and whether its reply comes back."""

    ANSWERED = "answered"
    LOST = "lost"
    """The command never arrives."""
    UNANSWERED = "unanswered"
    """The command is applied, but its reply is lost."""
