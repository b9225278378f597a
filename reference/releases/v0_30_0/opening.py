"""How a frontend of Malachi v0.30.0 opens a segment.

For example, f2 has an old view, and registers s0 at offset 0. But f1 has opened s0 already, and has
sealed it at 5. The refusal names that segment. So f2 adds it to its view, and registers s1 at 5 in
the same call.

Each try is one documented produce for one range, with a `command_fun` that watches the
registration.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, fields
from functools import partial, reduce
from typing import Any, ClassVar, TypeVar

from malachi_model.reference import placing, producing, rolling, vnodes
from malachi_model.reference.controlplane import active_segment, register_segment, segments_of
from malachi_model.reference.frontend import CommandFun, Frontend, Options, PolicyFun, no_policy
from malachi_model.reference.producing import Batch
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Command, RegisterSegment
from malachi_model.spec.replies import (
    ActiveSegmentExists,
    CommandReply,
    Failed,
    InvalidArgument,
    Planned,
    Produced,
    Refusal,
    ReplicateFun,
    Sealed,
    SegmentExists,
    SegmentOverlap,
)
from malachi_model.spec.truth import Listing, edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, RangeId, Record, Segment, SegmentId, TopicName

TRIES = 3
"""How many registrations one call may send for a range."""
LOST_RACE = (SegmentExists, SegmentOverlap, ActiveSegmentExists)
TOO_FEW_REPLICAS = Failed("insufficient_replicas")
SERVING, JOINING = "serving", "false"
"""The attribute that says whether a broker takes clients, and its value while it does not."""

_Result = TypeVar("_Result")
_Called = tuple[Frontend, Any]
_Try = Callable[[Frontend, CommandFun, PolicyFun], _Called]
"""Produces or plans the batch of one range."""


@dataclass(frozen=True, slots=True)
class OutdatedView(View):
    """The view that the refusal of a lost race brings, with the segments that it has named."""

    ahead: Listing = ()


@dataclass(frozen=True, slots=True)
class LearnSegment(RegisterSegment):
    """A journal entry for a segment that a refusal has named. It is never sent."""

    tag: ClassVar[str] = "learn_segment"

    segment: Segment


@dataclass(frozen=True, slots=True)
class ResizedOptions(Options):
    """The options of a frontend whose brokers no longer show the floor that it opened with."""

    full_set: int = 1
    """The replicas of a segment while all configured brokers are alive."""


# What a refusal teaches


def segments_ahead(log: View, request: RegisterSegment) -> Listing:
    """[TDY-25] Return what the control plane names if a registration has lost a race."""
    metadata = metadata_of(log, request.range_id.topic)
    if not isinstance(register_segment(metadata, request)[1], LOST_RACE):
        return ()

    def is_ahead(segment_id: SegmentId, segment: Segment) -> bool:
        end = edge_of(segment)
        return segment_id == request.segment_id or end is None or end >= request.start_offset

    ahead = (pair for pair in segments_of(metadata, request.range_id) if is_ahead(*pair))
    return tuple(sorted(ahead, key=lambda pair: (pair[1].start_offset, pair[0])))


def name_missed_segments(
    bring: Callable[[View, View, Command, CommandReply], View],
    newest: View,
    held: View,
    request: Command,
    reply: CommandReply,
) -> View:
    """[TDY-25] Apply no refused registration. After a lost race, add what the refusal names."""
    if not (isinstance(request, RegisterSegment) and isinstance(reply, Refusal)):
        return bring(newest, held, request, reply)
    if not isinstance(reply, LOST_RACE):
        return held
    ahead = segments_ahead(newest, request)
    view = reduce(learn_segment, _entries_of(ahead), held)
    return OutdatedView(view.ring, view.vnodes, view.ring_bits, ahead)


def heal_without_learning(
    heal: Callable[..., _Result], front: Frontend, commands: Iterable[Command], tell: CommandFun
) -> _Result:
    """[TDY-25] Send a coordinator's commands. Only a produce learns from a refusal."""

    def send(held: View, request: Command) -> tuple[View, CommandReply]:
        view, reply = tell(held, request)
        return (held if isinstance(view, OutdatedView) else view), reply

    return heal(front, commands, send)


def learn_segment(view: View, entry: LearnSegment) -> View:
    """[TDY-26] Add a segment to a view that lacks it, or that lacks its seal."""
    owner = vnodes.route(view, entry.range_id.topic)
    metadata = metadata_of(view, entry.range_id.topic)
    known = metadata.segments.get(entry.segment_id)
    is_news = known is None or (known.length is None and entry.segment.length is not None)
    if owner is None or entry.range_id not in metadata.ranges or not is_news:
        return view
    learned = replace(metadata, segments=metadata.segments.set(entry.segment_id, entry.segment))
    return replace(view, vnodes=view.vnodes.set(owner, learned))


def _entries_of(ahead: Listing) -> tuple[LearnSegment, ...]:
    return tuple(
        LearnSegment(segment.range_id, name, segment.replica_set, segment.start_offset, segment)
        for name, segment in ahead
    )


def _learn(front: Frontend, view: View, ahead: Listing) -> Frontend:
    """[TDY-26] Take the view of a refusal with the named segments. Journal them if that is news."""
    entries = _entries_of(ahead)
    view = reduce(learn_segment, entries, view)
    if view == front.view:
        return front
    journal = None if front.journal is None else (*front.journal, *entries)
    return replace(front, view=view, journal=journal)


# Trying again


def produce_with_retries(
    produce: Callable[..., _Called],
    front: Frontend,
    topic: TopicName,
    records: Sequence[Record],
    replicate_fun: ReplicateFun,
    command_fun: CommandFun,
    policy_fun: PolicyFun = no_policy,
    *,
    route: Callable[..., producing.Groups | Refusal] = producing.route,
) -> tuple[Frontend, Produced | Refusal]:
    """[TDY-27] Produce range by range. A failure keeps what the earlier ranges have done."""

    def send(
        range_id: RangeId, batch: Batch, seen: Frontend, tell: CommandFun, policy: PolicyFun
    ) -> _Called:
        if _is_active(seen, range_id):
            return produce(seen, topic, batch, replicate_fun, tell, policy)
        return producing.produce_groups(seen, [(range_id, batch)], replicate_fun, tell, policy)

    groups = route(front, topic, records)
    if isinstance(groups, Refusal):
        return front, groups
    done = Produced(())
    for range_id, batch in groups:
        one_try = partial(send, range_id, batch)
        front, reply = _with_retries(one_try, front, range_id, command_fun, policy_fun)
        if isinstance(reply, Refusal):
            return front, reply
        done = Produced(done.placements + reply.placements)
    return front, done


def plan_with_retries(
    plan: Callable[..., _Called],
    front: Frontend,
    topic: TopicName,
    records: Sequence[Record],
    command_fun: CommandFun,
    policy_fun: PolicyFun = no_policy,
    *,
    route: Callable[..., producing.Groups | Refusal] = producing.route,
) -> tuple[Frontend, Planned | Refusal]:
    """[TDY-27] Plan range by range. A failure leaves the frontend unchanged."""

    def reserve(
        range_id: RangeId, batch: Batch, seen: Frontend, tell: CommandFun, policy: PolicyFun
    ) -> _Called:
        if _is_active(seen, range_id):
            return plan(seen, topic, batch, tell, policy)
        return producing.plan_groups(seen, [(range_id, batch)], tell, policy)

    groups = route(front, topic, records)
    if isinstance(groups, Refusal):
        return front, groups
    planned, done = front, Planned((), ())
    for range_id, batch in groups:
        one_try = partial(reserve, range_id, batch)
        planned, reply = _with_retries(one_try, planned, range_id, command_fun, policy_fun)
        if isinstance(reply, Refusal):
            return front, reply
        done = Planned(done.placements + reply.placements, done.dispatches + reply.dispatches)
    return planned, done


def _is_active(front: Frontend, range_id: RangeId) -> bool:
    """Whether a batch still routes to its range. An earlier range's reply may have retired it."""
    block = metadata_of(front.view, range_id.topic).ranges.get(range_id)
    return block is not None and block.state is vocabulary.State.ACTIVE


def _with_retries(
    one_try: _Try, front: Frontend, range_id: RangeId, tell: CommandFun, policy_fun: PolicyFun
) -> _Called:
    """[TDY-27] Send one range's batch. After a lost race, adopt the head or register again."""
    lessons: list[tuple[View, Listing]] = []
    register = partial(_register, front.options, tell, lessons.append)
    after, reply = _led_by_a_server(one_try, front, range_id, register, policy_fun)
    wiser, lost = front, 0
    while lessons:
        view, ahead = lessons.pop()
        wiser, lost = _learn(wiser, view, ahead), lost + 1
        if not _can_adopt(wiser, range_id):
            if lost == TRIES:
                break
            wiser = _count_past(wiser, range_id, ahead)
        after, reply = _led_by_a_server(one_try, wiser, range_id, register, policy_fun)
    if not lost or not isinstance(reply, Refusal):
        return after, reply
    # A failure forgets what was learned. But a fenced primary still settles a pending roll.
    roll = front.rolling.get(range_id)
    if isinstance(reply, Sealed) and roll is not None and range_id not in after.rolling:
        return rolling.forget_sealed(front, range_id, roll.segment_id, reply.end_offset), reply
    return front, reply


def _register(
    options: Options,
    tell: CommandFun,
    note: Callable[[tuple[View, Listing]], None],
    held: View,
    request: Command,
) -> tuple[View, CommandReply]:
    """[TDY-25, TDY-28] Send a registration with enough replicas, and note what a refusal names."""
    assert isinstance(request, RegisterSegment), "a produce sends no other command"
    if len(request.replica_set) < replica_floor(options):
        return held, TOO_FEW_REPLICAS
    view, reply = tell(held, request)
    if not isinstance(reply, LOST_RACE):
        return view, reply
    if isinstance(view, OutdatedView):
        ahead = view.ahead
        view = held
    else:  # the reply has brought the control plane's own state
        ahead = segments_ahead(view, request)
    if ahead:
        note((view, ahead))
    return held, reply


def _can_adopt(front: Frontend, range_id: RangeId) -> bool:
    """[PRD-9] Whether the view lists an active segment that has a primary."""
    listed = active_segment(metadata_of(front.view, range_id.topic), range_id)
    return listed is not None and bool(listed[1].replica_set)


def _count_past(front: Frontend, range_id: RangeId, ahead: Listing) -> Frontend:
    """[TDY-27] Raise the counter and the next segment's number past each sealed segment."""
    for segment_id, segment in ahead:
        if (end := edge_of(segment)) is not None:
            front = producing.raise_counter(front, range_id, end)
            front = rolling.raise_sequence(front, range_id, vocabulary.Sequence(segment_id.seq + 1))
    return front


# The replicas


def replica_floor(options: Options) -> int:
    """[TDY-28] Return the fewest replicas of a new segment: a majority of three or more."""
    full_set = _full_set(options)
    return full_set // 2 + 1 if full_set >= 3 else 1  # noqa: PLR2004 - two survive no loss either


def keep_the_floor(
    set_brokers: Callable[[Frontend, Iterable[Broker]], Frontend | InvalidArgument],
    front: Frontend,
    brokers: Iterable[Broker],
) -> Frontend | InvalidArgument:
    """[TDY-28] Take the live brokers, and go on measuring the floor by the configured ones."""
    after = set_brokers(front, brokers)
    if isinstance(after, InvalidArgument):
        return after
    return replace(after, options=with_floor_of(front.options, after.options))


def with_floor_of(before: Options, after: Options) -> Options:
    """[TDY-28] Return the options `after`, with the floor of the options `before`."""
    plain = {option.name: getattr(after, option.name) for option in fields(Options)}
    if _full_set(Options(**plain)) == _full_set(before):
        return Options(**plain)
    return ResizedOptions(**plain, full_set=_full_set(before))


def _full_set(options: Options) -> int:
    if isinstance(options, ResizedOptions):
        return options.full_set
    return min(options.replication_factor, len(set(options.brokers)))


def spread_key(options: Options, topic: vocabulary.Topic | None, lookup: PolicyFun) -> str | None:
    """[PLC-14] Return the attribute over which a topic's replicas are spread."""
    policy = None if topic is None or topic.policy is None else lookup(topic.policy)
    return options.spread_by if policy is None else policy.spread_by


def _led_by_a_server(
    one_try: _Try, front: Frontend, range_id: RangeId, tell: CommandFun, policy_fun: PolicyFun
) -> _Called:
    """[TDY-29] Try once. If that opens a segment, a joining broker is not its primary."""
    options = front.options
    if range_id in front.heads or all(_serves(options, broker) for broker in options.brokers):
        return one_try(front, tell, policy_fun)
    topic = metadata_of(front.view, range_id.topic).topics.get(range_id.topic)
    spread_by = spread_key(options, topic, policy_fun)
    placed = placing.place(
        SegmentId(range_id, front.sequences.get(range_id, vocabulary.Sequence(0))),
        options.brokers,
        options.replication_factor,
        spread_by,
        options.broker_attributes,
        options.min_domains,
        options.placement_policy,
        options.rank_fun,
    )
    if isinstance(placed, Refusal):
        return one_try(front, tell, policy_fun)
    # With these options, the documented placement can only choose that set, in that order.
    led = _with_serving_primary(placed, options, spread_by)
    forced = replace(options, brokers=led, spread_by=None, min_domains=None)
    forced = replace(forced, rank_fun=lambda _, broker: -led.index(broker))
    after, reply = one_try(replace(front, options=forced), tell, no_policy)
    return replace(after, options=options), reply


def _serves(options: Options, broker: Broker) -> bool:
    attributes = options.broker_attributes.get(broker)
    return attributes is None or attributes.get(SERVING) != JOINING


def _with_serving_primary(
    placed: tuple[Broker, ...], options: Options, spread_by: str | None
) -> tuple[Broker, ...]:
    """[TDY-29] Put a serving broker first: a replica if one serves, or else another broker."""
    servers = [broker for broker in (*placed, *options.brokers) if _serves(options, broker)]
    if not servers:
        return placed
    leader = servers[0]

    def share_a_domain(*brokers: Broker) -> bool:
        return placing.domains_covered(brokers, spread_by, options.broker_attributes) == 1

    backwards = placed[::-1]
    like_the_leader = [broker for broker in backwards if share_a_domain(broker, leader)]
    crowded = [
        broker
        for broker in backwards
        if any(other != broker and share_a_domain(broker, other) for other in placed)
    ]
    leaving = leader if leader in placed else (*like_the_leader, *crowded, *backwards)[0]
    return (leader, *(broker for broker in placed if broker != leaving))
