"""The functions that the steps of a world run, and the control plane as one step meets it.

Most are the reference's own; a few are decisions of its callers. A world is built from a `Rules`
value, so that a seeded fault is one function exchanged for another.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from enum import Enum

from malachi_model.checker.world.behaviours.parts import (
    TOPIC,
    Begun,
    Copies,
    Expiring,
    Healing,
    Pass,
    Scrubbing,
)
from malachi_model.checker.world.projection import listing_of
from malachi_model.reference import (
    coordinating,
    healing,
    placing,
    producing,
    ranges,
    reading,
    refreshing,
    rolling,
    store,
    vnodes,
)
from malachi_model.reference.controlplane import Metadata, segments_of
from malachi_model.reference.coordinating import Copy, FenceAnswer, Overrun, RetentionPolicy
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import (
    Command,
    CreateTopic,
    DeleteTopic,
    Positions,
    RegisterSegment,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    Appended,
    CommandReply,
    Failed,
    InvalidArgument,
    Ok,
    Planned,
    Produced,
    ReadFun,
    ReadReply,
    Refusal,
    Sealed,
    SegmentExists,
)
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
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
)

NOW = Millis(0)
"""All times are relative to now."""
WINDOW = Millis(1)
"""A fence is awaited, and not sent again, for this long."""
PAST = Millis(-1)
"""A mark whose window has passed."""
RangeIds = tuple[RangeId, ...]
Called = tuple[Frontend, CommandReply]


def install(front: Frontend, read: View | Begun, *_tell: CommandFun) -> Frontend:
    """[RFR-3] What a caller does with a read, in one step."""
    view, unread = (read.view, read.unread) if isinstance(read, Begun) else (read, frozenset())
    taken, emptied = refreshing.take_journal(front)
    renewed = refreshing.replay_journal(refreshing.put_cache(emptied, view, unread), taken)
    return refreshing.drop_stale_active_segments(renewed)


def still_to_install(begun: tuple[Begun, ...], place: int) -> tuple[Begun, ...]:
    """[RFR-4] The reads that may be installed behind this one: those that began later."""
    return begun[place + 1 :]


def adopt_answer(front: Frontend, dispatch: Dispatch, last: Offset) -> tuple[Frontend, bool]:
    """[PRD-31] What a caller does with an answer that reports offsets: adopt, acknowledge."""
    return producing.adopt_offsets(front, dispatch.range_id, dispatch.segment_id, last), True


def give_up(front: Frontend, _range_id: RangeId, _count: Count) -> Frontend:
    """[PRD-18] What a caller does with a batch that failed: nothing."""
    return front


def is_planned_again(is_own: bool, is_again: bool) -> bool:
    """[PRD-29] Whether a caller holds a refused batch: once, and behind its own fence alone."""
    return is_own and not is_again


def is_let_go(is_waiting: bool, is_recorded: bool) -> bool:
    """[ROL-42] Whether a caller fails a held batch: once it waits no longer, and in vain."""
    return not is_waiting and not is_recorded


def ask_the_store(_front: Frontend, _roll: Roll) -> tuple[Offset, ByteSize] | None:
    """[ROL-36] What a caller knows of a segment's end before the fence has answered: nothing."""
    return None


def command(view: View, request: Command) -> tuple[View, CommandReply]:
    """Tell the control plane."""
    return vnodes.command(view, request, NOW)


def bring(newest: View, _held: View, _request: Command, _reply: CommandReply) -> View:
    """[RNG-42] What view comes back with a reply: the control plane's own."""
    return newest


def bring_own(_newest: View, held: View, request: Command, _reply: CommandReply) -> View:
    """[RNG-43] In the mode `raft`: the caller's own view with the command applied to it."""
    return vnodes.command(held, request, NOW)[0]


def reshape(front: Frontend, parents: RangeIds, command_fun: CommandFun) -> Called:
    """[RNG-14] Split the one parent, or merge the two."""
    match parents:
        case (parent,):
            return ranges.split_range(front, parent, command_fun)
        case (first, second):
            return ranges.merge_ranges(front, first, second, command_fun)
        case _:
            raise ValueError(f"{len(parents)} ranges: one is split, two are merged")


def is_due(parents: RangeIds, ready: RangeIds) -> bool:
    """[ROL-41] A caller sends the command once no parent has a head any more."""
    return ready == parents


def expire_anything(_front: Frontend, _segment_id: SegmentId) -> bool:
    """[HEA-20] Retention asks for nothing but that a segment is sealed."""
    return True


def keep_the_newest(front: Frontend, segment_id: SegmentId) -> bool:
    """Keep of a range its last segment, so that something remembers where it ends."""
    return listing_of(front.view)[-1][0] != segment_id


def forget_the_latch(_copies: Copies) -> Copies | None:
    """[HEA-22] A copy that is deleted leaves nothing behind."""
    return None


def keep_the_latch(copies: Copies) -> Copies | None:
    """Remember of a deleted copy that it was closed, and where."""
    return Copies(_emptied(copies.primary), _emptied(copies.majority))


def register_above_the_listed(view: View, request: Command) -> tuple[View, CommandReply]:
    """Refuse a registration whose id is not above those that its range lists."""
    if isinstance(request, RegisterSegment):
        listing = segments_of(metadata_of(view, request.range_id.topic), request.range_id)
        if listing and request.segment_id <= listing[-1][0]:
            return view, SegmentExists()
    return vnodes.command(view, request, NOW)


def restart(front: Frontend, view: View) -> Frontend:
    """[RFR-28] What a frontend holds after a restart: its options, and the view that it reads."""
    return refreshing.journal(Frontend(front.options, view))


def is_oldest_sealed(view: View, segment_id: SegmentId) -> bool:
    """Whether a segment is the first that a view lists of the range, and sealed."""
    listing = listing_of(view)
    return bool(listing) and listing[0][0] == segment_id and edge_of(listing[0][1]) is not None


def _emptied(log: Log) -> Log:
    closed, _, _ = store.fence(log)
    return Log(closed.end, (), closed.latch)


LATER = Millis(1)
"""When retention looks: everything that is sealed by then is older than no time at all."""
Asked = tuple[tuple[SegmentId, tuple[Broker, ...]], ...]
Appending = tuple[Map[Broker, Log], Appended | Sealed | Failed]


def may_fence(asked: tuple[Broker, ...], replica_set: tuple[Broker, ...]) -> bool:
    """[HEA-25] Whether enough copies can be asked for the fences of a failover to be sent."""
    return 2 * len(asked) > len(replica_set)


def come_back(log: Log) -> Log:
    """[ROL-34] What a broker that comes back has of a log: the records, and the latch."""
    return log


def probe(log: Log | None) -> tuple[Log, Offset, ByteSize] | None:
    """[HEA-16] What a primary answers that is asked whether it is fenced; none where it is not."""
    if log is None or log.latch is None:
        return None
    return log, log.latch.end, log.latch.byte_size


def serve(
    held: Map[Broker, Log],
    _replica_set: tuple[Broker, ...],
    broker: Broker,
    offset: Offset,
    at_most: Count,
) -> ReadReply:
    """[RDG-35] What a broker answers to a read: what its own copy holds."""
    return store.read(held[broker], offset, at_most)


def serve_what_a_majority_holds(
    held: Map[Broker, Log],
    replica_set: tuple[Broker, ...],
    broker: Broker,
    offset: Offset,
    at_most: Count,
) -> ReadReply:
    """[RDG-37] An overlay: serve nothing that no majority of the replicas holds."""
    log = held[broker]
    ends = [_shared_end(log, held.get(each)) for each in replica_set]
    sure = sorted(ends, reverse=True)[len(replica_set) // 2]
    return store.read(replace(log, records=log.records[: sure - log.start]), offset, at_most)


def _shared_end(log: Log, other: Log | None) -> Offset:
    """Up to where another copy holds the same."""
    shared = log.start
    for one, same in zip(log.records, () if other is None else other.records, strict=False):
        if one != same:
            break
        shared = Offset(shared + 1)
    return shared


def may_remove_copies(expiring: Expiring) -> bool:
    """[HEA-23] Whether the copies of an expired segment may go: not before its listing."""
    return not expiring.is_listed


def is_removal_repeated(_reply: CommandReply) -> bool:
    """[HEA-23] Whether retention sends a removal again: it leaves that to its next run."""
    return False


def remove(_copy: Log | None) -> Log | None:
    """What a broker keeps of a copy that it removes: nothing, and no latch either."""
    return None


def as_listed_here(front: Frontend, _newest: View) -> Metadata:
    """What the coordinator takes the sealed edges from: the frontend that it runs on."""
    return metadata_of(front.view, TOPIC)


def is_not_looked_at(_replica_set: tuple[Broker, ...], _held: Map[Broker, Log]) -> bool:
    """[HEA-14] Whether a closed follower is a cause for a failover: nobody looks."""
    return False


def may_name(healing: Healing) -> bool:
    """[HEA-17] Whether a new replica may be named: once it is copied."""
    return bool(healing.holders)


def in_set_order(healed: Healing) -> tuple[Broker, ...]:
    """The set less the dead replica, in its order, and the new one behind it."""
    kept = tuple(each for each in healed.replica_set if each != healed.dead)
    return (*kept, healed.spare)


def holders_first(healed: Healing) -> tuple[Broker, ...]:
    """[HEA-26] Those first that hold all of the segment, the new replica behind them."""
    rest = tuple(each for each in in_set_order(healed) if each not in healed.holders)
    return (*healed.holders, *rest)


def after_naming(held: Pass, reply: CommandReply) -> Pass:
    """[HEA-7] Clear the old copy away only if the command took that leads readers elsewhere."""
    if isinstance(held, Healing) and isinstance(reply, Ok):
        return Scrubbing(held.segment_id, held.dead)
    return None


def is_recovering(_front: Frontend) -> bool:
    """[RFR-29] A frontend recovers whenever it has installed a read."""
    return True


def expirable(sealed: tuple[SegmentId, ...]) -> tuple[SegmentId, ...]:
    """[HEA-22] What retention may remove next of a range's sealed segments: the oldest."""
    return sealed[:1]


def visible(log: Log, _acknowledged: Offset) -> Log:
    """[RDG-35] What a store shows of a log: all of it, acknowledged or not."""
    return log


def remake(view: View, bits: int) -> View:
    """[RNG-8] Delete the topic and create it again: its range ids start anew."""
    gone, _ = vnodes.command(view, DeleteTopic(TOPIC), NOW)
    return vnodes.command(gone, CreateTopic(TOPIC, bits), NOW)[0]


@dataclass(frozen=True, slots=True)
class Rules:
    """Every rule that a step of the world runs."""

    produce_plan: Callable[..., tuple[Frontend, Planned | Refusal]] = producing.produce_plan
    produce: Callable[..., tuple[Frontend, Produced | Refusal]] = producing.produce
    adopt_answer: Callable[[Frontend, Dispatch, Offset], tuple[Frontend, bool]] = adopt_answer
    forget_sealed: Callable[[Frontend, RangeId, SegmentId, Offset], Frontend] = (
        rolling.forget_sealed
    )
    give_up: Callable[[Frontend, RangeId, Count], Frontend] = give_up
    is_planned_again: Callable[[bool, bool], bool] = is_planned_again
    is_let_go: Callable[[bool, bool], bool] = is_let_go
    request_rolls: Callable[[Frontend, Iterable[tuple[SegmentId, Segment]]], Frontend] = (
        rolling.request_rolls
    )
    fences_to_send: Callable[[Frontend, Millis, Millis], tuple[Frontend, tuple[Roll, ...]]] = (
        rolling.fences_to_send
    )
    end_without_fence: Callable[[Frontend, Roll], tuple[Offset, ByteSize] | None] = ask_the_store
    is_awaiting_fence: Callable[[Frontend, RangeId, SegmentId, Millis, Millis], bool] = (
        rolling.is_awaiting_fence
    )
    forget_fence: Callable[[Frontend, Roll], Frontend] = rolling.forget_fence
    record_fence: Callable[
        [Frontend, Roll, Offset, ByteSize, Millis, CommandFun], tuple[Frontend, Ok | Refusal]
    ] = rolling.record_fence
    install: Callable[..., Frontend] = install
    still_to_install: Callable[[tuple[Begun, ...], int], tuple[Begun, ...]] = still_to_install
    is_told_again: bool = False
    """Whether an install sends commands to the control plane."""
    seed_range_state: Callable[[Frontend, RangeId, Offset, Sequence], Frontend] = (
        refreshing.seed_range_state
    )
    seed_unrecovered_range: Callable[[Frontend, RangeId, Sequence], Frontend] = (
        refreshing.seed_unrecovered_range
    )
    command: Callable[[View, Command], tuple[View, CommandReply]] = command
    bring: Callable[[View, View, Command, CommandReply], View] = bring
    append: Callable[[Log, tuple[Record, ...]], tuple[Log, Appended | Sealed]] = store.append
    fence: Callable[[Log], tuple[Log, Offset, ByteSize]] = store.fence
    active_roll: Callable[[Frontend, RangeId], Roll | None] = rolling.active_roll
    record_seal: Callable[
        [Frontend, Roll, Offset, ByteSize, Millis, CommandFun], tuple[Frontend, Ok | Refusal]
    ] = rolling.record_seal
    is_due: Callable[[RangeIds, RangeIds], bool] = is_due
    reshape: Callable[[Frontend, RangeIds, CommandFun], Called] = reshape
    restart: Callable[[Frontend, View], Frontend] = restart
    delete_segment: Callable[[Frontend, SegmentId, CommandFun], Called] = ranges.delete_segment
    may_expire: Callable[[Frontend, SegmentId], bool] = expire_anything
    remove_copies: Callable[[Copies], Copies | None] = forget_the_latch
    read_consume: Callable[[Frontend, RangeId, ConsumeCursor, Count, ReadFun], Page | Refusal] = (
        reading.read_consume
    )
    append_with_quorum: Callable[
        [Map[Broker, Log], tuple[Broker, ...], Offset, tuple[Record, ...], frozenset[Broker]],
        Appending,
    ] = store.append_with_quorum
    come_back: Callable[[Log], Log] = come_back
    failover_candidates: Callable[[Metadata, Collection[Broker], Collection[Copy]], Asked] = (
        coordinating.failover_candidates
    )
    may_fence: Callable[[tuple[Broker, ...], tuple[Broker, ...]], bool] = may_fence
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
    probe: Callable[[Log | None], tuple[Log, Offset, ByteSize] | None] = probe
    orphaned_fence_plan: Callable[
        [Metadata, Iterable[tuple[SegmentId, Offset, ByteSize]], Millis], tuple[Command, ...]
    ] = coordinating.orphaned_fence_plan
    heal: Callable[[Frontend, tuple[Command, ...], CommandFun], Called] = healing.apply_heal_reply
    sealed_overrun: Callable[
        [Metadata, Iterable[tuple[SegmentId, Broker, Offset]]], tuple[Overrun, ...]
    ] = coordinating.sealed_overrun
    edges: Callable[[Frontend, View], Metadata] = as_listed_here
    cut: Callable[[Log, Offset], Log] = store.cut
    serve: Callable[[Map[Broker, Log], tuple[Broker, ...], Broker, Offset, Count], ReadReply] = (
        serve
    )
    retention_expired: Callable[[Metadata, RetentionPolicy, Millis], tuple[SegmentId, ...]] = (
        coordinating.retention_expired
    )
    may_remove_copies: Callable[[Expiring], bool] = may_remove_copies
    is_removal_repeated: Callable[[CommandReply], bool] = is_removal_repeated
    is_shut: Callable[[tuple[Broker, ...], Map[Broker, Log]], bool] = is_not_looked_at
    may_return_blank: bool = True
    """Whether a broker that has lost its disk comes back as the one that it was."""
    remove: Callable[[Log | None], Log | None] = remove
    may_name: Callable[[Healing], bool] = may_name
    healed_set: Callable[[Healing], tuple[Broker, ...]] = holders_first
    after_naming: Callable[[Pass, CommandReply], Pass] = after_naming
    read: Callable[[Frontend, RangeId, Offset, Count, ReadFun], ReadReply] = reading.read
    stream_history: Callable[
        [Frontend, RangeId, HistoryCursor, Count, ReadFun], HistoryPage | Refusal
    ] = reading.stream_history
    commit_offset: Callable[
        [Frontend, Group, TopicName, Positions, CommandFun], tuple[Frontend, CommandReply]
    ] = ranges.commit_offset
    committed_offsets: Callable[[Frontend, Group, TopicName], Positions] = ranges.committed_offsets
    after_page: Callable[[Frontend, RangeId, Page | Refusal], Frontend] | None = None
    """What becomes of a frontend that has served a page: nothing (RDG-34)."""
    is_recovering: Callable[[Frontend], bool] = is_recovering
    expirable: Callable[[tuple[SegmentId, ...]], tuple[SegmentId, ...]] = expirable
    visible: Callable[[Log, Offset], Log] = visible
    remake: Callable[[View, int], View] = remake
    create_topic: Callable[[Frontend, TopicName, int, CommandFun], Called] = ranges.create_topic
    bind_topic_policy: Callable[[Frontend, TopicName, PolicyName | None, CommandFun], Called] = (
        ranges.bind_topic_policy
    )
    apply_heal_reply: Callable[[Frontend, Iterable[Command], CommandFun], Called] = (
        healing.apply_heal_reply
    )
    set_brokers: Callable[[Frontend, Iterable[Broker]], Frontend | InvalidArgument] = (
        placing.set_brokers
    )
    set_broker_attributes: Callable[[Frontend, Map[Broker, Attributes]], Frontend] = (
        placing.set_broker_attributes
    )
    domain_violations: Callable[[Frontend], Map[TopicName, Count]] = placing.domain_violations

    is_raft: bool = False
    """Whether the mode is `raft`, also where a fault or a remedy takes the place of `bring`."""


REFERENCE = Rules()
"""The mode `authoritative`."""
RAFT = Rules(bring=bring_own, is_raft=True)
"""The mode `raft`: the log decides the reply, whatever the caller's view becomes."""
LATCHED = Rules(remove_copies=keep_the_latch)
"""As if a broker remembered of a copy that it has deleted that it was closed."""
REMEMBERED = Rules(
    command=register_above_the_listed,
    may_expire=keep_the_newest,
    remove_copies=keep_the_latch,
)
"""As if something remembered of what has expired where it ended, its id and its latch."""


class Delivery(Enum):
    """What becomes of a command."""

    ANSWERED = "answered"
    LOST = "lost"
    """It never arrives."""
    UNANSWERED = "unanswered"
    """It is applied, and nobody is told."""


class ControlPlane:
    """Takes the commands of one step, and holds what they leave behind.

    In the mode `authoritative`, the newest view comes back with each reply. The delivery is that of
    all commands, or that of one alone: `missed` is how many come before it.
    """

    def __init__(
        self,
        rules: Rules,
        view: View,
        delivery: Delivery = Delivery.ANSWERED,
        missed: int | None = None,
    ) -> None:
        self.view = view
        self.rules = rules
        self.delivery = delivery
        self.missed = missed
        self.told = 0

    @property
    def was_asked(self) -> bool:
        """Whether any command was sent."""
        return self.told > 0

    def tell(self, held: View, request: Command) -> tuple[View, CommandReply]:
        """[RNG-42] Take a command: the `command_fun` of this step."""
        delivery = self.delivery if self.missed in {None, self.told} else Delivery.ANSWERED
        self.told += 1
        if delivery is Delivery.LOST:
            return held, Failed("lost")
        self.view, reply = self.rules.command(self.view, request)
        if delivery is Delivery.UNANSWERED:
            return held, Failed("unanswered")
        return self.rules.bring(self.view, held, request, reply), reply


def out_of_reach(rules: Rules, held: View) -> ControlPlane:
    """Stand in for the control plane in a step that must do without it."""
    return ControlPlane(rules, held, Delivery.LOST)


def unmarked(front: Frontend) -> Frontend:
    """A frontend that never meets a mute primary, without its marks of guessed counters.

    No step reads them then (RFR-35), and they would only tell equal states apart.
    """
    return replace(front, guessed=frozenset()) if front.guessed else front
