"""Checks the invariants of the repairs on the cluster's internal events.

Each monitor takes one kind of event, and yields the arguments of each case that it shows to its
invariant. The invariant's spec rule names the repair that puts it in force.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from functools import cache
from typing import Any, NamedTuple, TypeVar, get_args, get_type_hints

from malachi_model.checker.invariants.projection import sources_of
from malachi_model.checker.model.malachi.cluster.known_bugs import Cluster
from malachi_model.checker.model.malachi.cluster.refinement import Judged, abstract_steps
from malachi_model.checker.model.malachi.guarantees.facts import Checked
from malachi_model.checker.model.malachi.guarantees.internal_events import (
    Applied,
    BatchRefused,
    BatchSent,
    Cleared,
    Doubting,
    FailingOver,
    Installed,
    Landed,
    Measured,
    Naming,
    OrphansChosen,
    Probed,
    Read,
    Removed,
    Replied,
    Turned,
    VersionCounted,
)
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.reference.controlplane import active_segment, segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.repairs import HealedLog, MovedSegment, RememberingMetadata
from malachi_model.reference.vnodes import View, metadata_of, route, topic_of
from malachi_model.spec import commands
from malachi_model.spec.laws import repairs as invariants
from malachi_model.spec.maps import Map
from malachi_model.spec.premises import Judgement, clause_cited, premise_of
from malachi_model.spec.replies import Created, Migrating, Ok, Records, Refusal
from malachi_model.spec.truth import Listing
from malachi_model.spec.vocabulary import (
    DONE,
    Cursor,
    Offset,
    Page,
    RangeId,
    Segment,
    SegmentId,
    TopicName,
)

Cases = Iterator[tuple[object, ...]]
Showing = TypeVar("Showing", bound=Callable[..., Cases])


class Monitor(NamedTuple):
    """Connects an invariant to a kind of internal event, or to a union of kinds."""

    invariant: Judgement
    kind: type
    cases: Callable[[Any, Cluster], Cases]
    repairs: frozenset[str]
    """The repairs that must all be on."""
    is_for_today: bool


MONITORS: list[Monitor] = []
FOR_DURABILITY = REPAIRS.keys() - {"full-sets"}
"""With these repairs, a majority of a segment's own replicas keeps each acknowledged record."""


def monitor_for(
    invariant: Judgement, beside: Iterable[str] = (), *, is_for_today: bool = True
) -> Callable[[Showing], Showing]:
    """Return a decorator that registers the monitor of an invariant.

    It is in force with the invariant's repair, those `beside` it, and all that they need.
    """

    def register(function: Showing) -> Showing:
        (own,) = (each.name for each in REPAIRS.values() if each.rule_id == clause_cited(invariant))
        kind, needed = get_type_hints(function)["it"], frozenset(with_dependencies((own, *beside)))
        MONITORS.append(Monitor(invariant, kind, function, needed, is_for_today))
        return function

    return register


@cache
def monitored_names(repairs: frozenset[str], is_today: bool) -> frozenset[str]:
    """Return the names of the invariants that are checked in a cluster with these repairs."""
    chosen = (each for each in MONITORS if each.is_for_today or not is_today)
    return frozenset(each.invariant.__name__ for each in chosen if each.repairs <= repairs)


@cache
def _monitors_by_event(names: frozenset[str]) -> dict[type, list[Monitor]]:
    found: dict[type, list[Monitor]] = {}
    for each in MONITORS:
        if each.invariant.__name__ in names:
            for kind in get_args(each.kind) or (each.kind,):
                found.setdefault(kind, []).append(each)
    return found


class Returned(NamedTuple):
    """A call that sent commands has returned."""

    before: Frontend
    after: Frontend
    replies: tuple[tuple[Replied, View], ...]
    """Each reply, with the control plane at that time."""


class Sending(NamedTuple):
    """A frontend sends a batch."""

    segment_id: SegmentId
    has_registered: bool
    """Whether it has sent a registration in this step."""


class Monitors:
    """The monitors of the named invariants. They remember nothing from one step to the next."""

    def __init__(self, names: frozenset[str]) -> None:
        self._of = _monitors_by_event(names)
        self.begin_step()

    def begin_step(self) -> None:
        """Forget the commands and replies of the previous step."""
        self._replies: tuple[tuple[Replied, View], ...] = ()
        self._has_registered = False

    def check(self, cluster: Cluster, happening: object) -> Iterator[Checked]:
        """Yield the result of each invariant whose precondition an internal event meets."""
        for event in self._derive_events(cluster, happening) if self._of else ():
            for monitor in self._of.get(type(event), ()):
                invariant, is_met = monitor.invariant, premise_of(monitor.invariant).is_met
                if cases := [each for each in monitor.cases(event, cluster) if is_met(*each)]:
                    yield Checked(invariant.__name__, all(invariant(*each) for each in cases))

    def _derive_events(self, cluster: Cluster, it: object) -> tuple[object, ...]:
        """Return the events to check for an internal event, and remember replies to commands."""
        # `Turned` marks the end of a frontend's call, which thus gets the replies collected so far.
        if isinstance(it, Replied):
            self._has_registered |= isinstance(it.command, commands.RegisterSegment)
            self._replies += ((it, cluster.control if it.is_answered else it.held),)
        elif isinstance(it, Turned) and self._replies:
            replies, self._replies = self._replies, ()
            return it, Returned(it.before, it.after, replies)
        elif isinstance(it, BatchSent):
            return (Sending(it.segment_id, self._has_registered),)
        return (it,)


# Views


@monitor_for(invariants.a_reply_leaves_the_logs_copy_of_its_topic)
def _answered_topic_cases(it: Returned, _: Cluster) -> Cases:
    """Return each answered command's topic, as the view and the control plane have it."""
    logs = {topic_of(each.command): log for each, log in it.replies if each.is_answered}
    return (
        (_topic_data(it.after.view, each), _topic_data(log, each))
        for each, log in logs.items()
        if each
    )


@monitor_for(invariants.a_refresh_keeps_what_replies_brought_and_replays_nothing)
def _refreshed_topic_cases(it: Installed, _: Cluster) -> Cases:
    """Yield each topic that a refresh read, as the old view, the read and the new view have it."""
    brought, views = {*map(topic_of, it.since)}, (it.before, it.read, it.view)
    for topic in _topics_in_any(views):
        if route(it.read, topic) not in it.unread:
            yield *(_topic_data(each, topic) for each in views), topic in brought


@monitor_for(invariants.a_topic_that_a_reply_brought_is_journaled)
def _journal_cases(it: Returned, _: Cluster) -> Cases:
    """Yield the topics that a call's replies updated, with those that it added to the journal."""
    brought = frozenset(
        topic_of(each.command)
        for each, _log in it.replies
        if isinstance(each.reply, Ok | Created) or each.came != each.held
    )
    if brought and it.before.journal is not None:
        yield brought, frozenset(map(topic_of, (it.after.journal or ())[len(it.before.journal) :]))


@monitor_for(invariants.a_topic_outlives_a_silent_vnode)
def _silent_vnode_cases(it: Installed, _: Cluster) -> Cases:
    """Yield each topic whose vnode did not answer a refresh, as it was before and after."""
    for topic in _topics_in_any([it.before]) if it.unread else ():
        if route(it.read, topic) in it.unread:
            yield _topic_data(it.before, topic), _topic_data(it.view, topic)


# Produces


@monitor_for(invariants.a_segment_is_registered_at_the_listed_edge)
def _registration_cases(it: Returned, _: Cluster) -> Cases:
    """Yield, for each registration that a call sent, the view's segments and the command."""
    for each, _log in it.replies:
        if isinstance(each.command, commands.RegisterSegment):
            yield _listed_segments(it.before.view, each.command.range_id), each.command


@monitor_for(invariants.a_sealed_refusal_is_remembered)
def _sealed_refusal_cases(it: BatchRefused, cluster: Cluster) -> Cases:
    """Yield the segment that refused a batch, and the one that the frontend knows as closed."""
    # `closed` is None, or a pair that begins with the id of the closed segment.
    closed = cluster.front.closed.get(it.segment_id.range_id)
    yield it.segment_id, closed and closed[0]


@monitor_for(invariants.a_refused_producer_tries_the_next_segment_first)
def _retry_target_cases(it: Sending, cluster: Cluster) -> Cases:
    """Yield where a batch goes, if the frontend knows of a closed segment in that range."""
    if closed := cluster.front.closed.get(it.segment_id.range_id):
        yield it.segment_id, closed[0], it.has_registered


# Reads


@monitor_for(invariants.no_record_is_served_at_or_above_the_horizon)
def _horizon_cases(it: Read, cluster: Cluster) -> Cases:
    """Yield the last offset that a read served, the range's segments and its durable offset."""
    if cluster.setup.is_today and it.call != "read_consume" and not cluster.rules.has_our_horizon:
        return  # [TDY-5] Malachi's own horizon bounds no other read
    if (end := _end_of_served_records(it, it.range_id)) and not isinstance(it.reply, Refusal):
        front = cluster.front
        yield end - 1, _listed_segments(front.view, it.range_id), front.durable.get(it.range_id, 0)


# Today's Malachi recovers a range at its primary's end, and asks a majority only afterwards.
@monitor_for(invariants.a_recovery_takes_what_a_majority_holds, is_for_today=False)
def _recovery_cases(it: Measured, _: Cluster) -> Cases:
    """Yield the recovered segment, its replicas' answers, and the end that was chosen."""
    yield it.segment, it.answers, it.end


# While other bugs are open, an acknowledgement may be false or outlive its topic.
@monitor_for(invariants.a_majority_holds_what_a_frontend_takes_for_durable, beside=FOR_DURABILITY)
def _raised_mark_cases(it: Turned, cluster: Cluster) -> Cases:
    """Yield each durable offset that rose, with the range's head and the ends of its copies."""
    for range_id, mark in () if it.after.durable is it.before.durable else it.after.durable.items():
        is_higher = mark > it.before.durable.get(range_id, 0)
        if is_higher and (
            head := active_segment(metadata_of(cluster.control, range_id.topic), range_id)
        ):
            ends = {each: (log.latch or log).end for each, log in cluster.copies(head[0]).items()}
            yield mark, head[1], ends


@monitor_for(invariants.a_read_reaches_what_is_known_to_be_durable)
def _range_end_cases(it: Read, cluster: Cluster) -> Cases:
    """Yield where a read assumed its own range to end, with the segments and the durable offset."""
    front = cluster.front
    for source, stop in _assumed_ends(it, front.view):
        if source == it.range_id:
            yield stop, _listed_segments(front.view, source), front.durable.get(source, 0)


@monitor_for(invariants.an_ancestor_ends_at_its_listed_edge)
def _ancestor_end_cases(it: Read, cluster: Cluster) -> Cases:
    """Yield where a read assumed each ancestor to end, for comparison with the listed segments."""
    view, skips = cluster.front.view, it.reply.skips if isinstance(it.reply, Page) else ()
    for source, stop in _assumed_ends(it, view):
        if source != it.range_id:
            own = (each for each in skips if each.source_range_id == source)
            skipped = max((each.from_offset + (each.offsets or 0) for each in own), default=0)
            yield stop, _listed_segments(view, source), skipped


@monitor_for(
    invariants.a_view_is_as_the_proof_of_pages_assumes, beside=FOR_DURABILITY, is_for_today=False
)
def _read_view_cases(it: Read, cluster: Cluster) -> Cases:
    """Yield what a reading frontend knows of the range, and of each of its ancestors."""
    front = cluster.front
    for source in sources_of(front, it.range_id):
        yield _listed_segments(front.view, source), source != it.range_id, front.offsets.get(source)


@monitor_for(invariants.every_kind_of_read_refuses_an_unrecovered_range)
def _unrecovered_read_cases(it: Read, cluster: Cluster) -> Cases:
    """Yield whether the range that was read is unrecovered, and whether the read was refused."""
    yield it.range_id in cluster.front.unrecovered, isinstance(it.reply, Refusal)


@monitor_for(invariants.a_sealed_record_is_read_from_any_replica_or_the_read_fails)
def _sealed_read_cases(it: Read, cluster: Cluster) -> Cases:
    """Yield which replicas gave records, for each offset of a sealed segment that a read tried."""
    gave: dict[tuple[SegmentId, Offset], dict[str, bool]] = {}
    for broker, segment_id, offset, records in it.asked:
        gave.setdefault((segment_id, offset), {})[broker] = bool(records)
    for (segment_id, _), each in gave.items():
        if (listed := _placement_of(cluster.front.view, segment_id)) and not listed.is_active:
            yield listed.replicas, each, isinstance(it.reply, Refusal)


def _end_of_served_records(it: Read, source: RangeId) -> int:
    """Return the offset after the last record of a range that a store gave to a read, or 0."""
    given = (each.records for each in it.asked if each.segment_id.range_id == source)
    return max(((each[-1].offset or 0) + 1 for each in given if each), default=0)


def _assumed_ends(it: Read, view: View) -> Iterator[tuple[RangeId, int]]:
    """Yield each range and offset where a read assumed the end without asking a store."""
    block = metadata_of(view, it.range_id.topic).ranges.get(it.range_id)
    if block is None or isinstance(it.reply, Refusal) or it.start == DONE:
        return
    # The read has finished `sources[first:last]`, from its start up to its new cursor. A page may
    # end after any record (RDG-17), so only an empty one has also finished its cursor's range.
    sources = (it.range_id,) if it.call == "read" else (*block.parents, it.range_id)
    first, offset = it.start if isinstance(it.start, Cursor) else (0, 0)
    cursor = getattr(it.reply, "cursor", None)
    last = cursor.source if isinstance(cursor, Cursor) else len(sources)
    if isinstance(it.reply, Page):
        last += not it.reply.records
    elif it.call == "read" and isinstance(it.reply, Records):
        return
    for source in sources[first:last]:
        stop = max(offset if source == sources[first] else 0, _end_of_served_records(it, source))
        if not any(each.segment_id.range_id == source and each.offset >= stop for each in it.asked):
            yield source, stop


# The control plane


@monitor_for(invariants.a_range_keeps_its_edge)
def _listing_change_cases(it: Applied, _: Cluster) -> Cases:
    """Yield a nonempty range's segments before and after a registration or removal."""
    if isinstance(it.command, commands.DeleteSegment | commands.RegisterSegment):
        segment_id = it.command.segment_id
        is_deleted = isinstance(it.command, commands.DeleteSegment) and it.reply == Ok()
        if before := _listed_segments(it.before, segment_id.range_id):
            after = _listed_segments(it.after, segment_id.range_id)
            yield before, after, segment_id if is_deleted else None


@monitor_for(invariants.no_range_id_is_given_twice)
def _range_id_cases(it: Applied, _: Cluster) -> Cases:
    """Yield each topic's first unused range id before and after a command, and the new ids."""
    own = it.after is not it.before and topic_of(it.command)
    for topic in {own, *_once_deleted_topics(it.before)} if own else ():
        old, new = (metadata_of(each, topic).ranges for each in (it.before, it.after))
        given = [each.seq for each in new if each.topic == topic and each not in old]
        unused = _first_unused_range_id(it.before, topic)
        yield unused, _first_unused_range_id(it.after, topic), given


@monitor_for(invariants.a_commit_that_would_move_its_group_back_is_refused)
def _commit_cases(it: Applied, _: Cluster) -> Cases:
    """Yield a commit's old, requested and new positions, and whether it was refused."""
    if isinstance(it.command, commands.CommitOffset):
        key, views = (it.command.group, it.command.topic), (it.before, it.after)
        before, now = (metadata_of(each, key[1]).committed.get(key, Map()) for each in views)
        yield before, it.command.positions, now, isinstance(it.reply, Refusal)


@monitor_for(invariants.an_active_segment_keeps_its_replicas)
def _move_cases(it: Applied, _: Cluster) -> Cases:
    """Yield a segment's placement before and after a replica change, and whether it was refused."""
    if isinstance(it.command, commands.SetSegmentReplicas) and (
        before := _placement_of(it.before, it.command.segment_id)
    ):
        yield before, _placement_of(it.after, it.command.segment_id), isinstance(it.reply, Refusal)


# Healing, stores and retention


@monitor_for(invariants.a_cached_head_has_the_listed_replicas)
def _cached_head_cases(it: Returned, _: Cluster) -> Cases:
    """After a replica change, yield each cached head's old replicas, listing and new replicas."""
    if any(isinstance(each.command, commands.SetSegmentReplicas) for each, _log in it.replies):
        for range_id, head in it.after.heads.items():
            had = it.before.heads.get(range_id)
            yield had and had.replica_set, _placement_of(it.after.view, head.id), head.replica_set


@monitor_for(invariants.a_move_names_what_its_sender_saw)
def _sent_move_cases(it: Returned, _: Cluster) -> Cases:
    """Yield each move that a call sent, with the placement that its sender's view had listed."""
    sent = [each.command for each, _log in it.replies]
    sealed = {each.segment_id for each in sent if isinstance(each, commands.SealSegment)}
    for move in (each for each in sent if isinstance(each, commands.SetSegmentReplicas)):
        if seen := _placement_of(it.before.view, move.segment_id):
            yield move, seen, move.segment_id in sealed


@monitor_for(invariants.a_move_replaces_only_what_its_sender_saw)
def _applied_move_cases(it: Applied, cluster: Cluster) -> Cases:
    """Yield a replica change with its old and new placement, unless refused and without effect."""
    for before, now, is_refused in _move_cases(it, cluster):
        if not is_refused or now != before:
            yield it.command, before, now


@monitor_for(invariants.a_fenced_follower_closes_its_head)
def _probed_head_cases(it: Probed, cluster: Cluster) -> Cases:
    """Yield each head with a live primary: its replicas, its fenced ends and its planned edge."""
    seals = {each.segment_id: each for each in it.plan if isinstance(each, commands.SealSegment)}
    for segment_id, head in it.metadata.segments.items():
        if segment_id in it.left_to_failover:
            continue
        if head.length is None and head.replica_set and cluster.is_up(head.replica_set[0]):
            copies, seal = cluster.copies(segment_id).items(), seals.get(segment_id)
            fenced = {
                each: log.latch.end for each, log in copies if log.latch and cluster.is_up(each)
            }
            yield head.replica_set, fenced, seal and head.start_offset + seal.length


@monitor_for(invariants.a_failover_goes_on_exactly_with_enough_fences)
def _failover_cases(it: FailingOver, cluster: Cluster) -> Cases:
    """Yield each head's listed, live, damaged and reached brokers, and whether it fails over."""
    seals_the_fenced = it.heard is not None and cluster.rules.closed_heads is not None
    for segment_id, head in it.metadata.segments.items():
        if head.length is None and head.replica_set:
            damaged = frozenset(broker for each, broker in it.damaged if each == segment_id)
            heard = (one.broker for each, one in it.heard or () if each == segment_id)
            reached = frozenset(it.live if it.heard is None else heard)
            brokers = head.replica_set, frozenset(it.live), damaged, reached
            yield *brokers, segment_id in it.chosen, seals_the_fenced


@monitor_for(invariants.a_deleted_copy_stays_fenced_at_its_end)
def _removal_cases(it: Removed, _: Cluster) -> Cases:
    """Yield a deleted copy's end, then the fenced end, start and record count of what is left."""
    if it.before is not None:
        ended, left = (it.before.latch or it.before).end, it.left
        if left is None:
            yield ended, None, None, 0
        else:
            yield ended, left.latch and left.latch.end, left.start, len(left.records)


@monitor_for(invariants.a_sweep_deletes_exactly_the_copies_without_a_listed_record)
def _sweep_cases(it: OrphansChosen, _: Cluster) -> Cases:
    """Return for each stored segment: its entry, whether it is in doubt, whether it is deleted."""
    listed = it.metadata.segments
    return ((listed.get(each), each in it.unsure, each in it.chosen) for each in it.stored)


# Tails, late commands and late orders


@monitor_for(invariants.every_majority_has_a_copy_up_to_a_seal)
def _seal_cases(it: Applied, cluster: Cluster) -> Cases:
    """Yield a newly sealed segment, and where the copies of its replicas end.

    Without `fixed-head` a head can move away from its copies, and such a segment is left out.
    """
    if isinstance(it.command, commands.SealSegment) and it.after != it.before:
        segment_id = it.command.segment_id
        sealed = metadata_of(it.after, segment_id.range_id.topic).segments[segment_id]
        copies = cluster.copies(segment_id).items()
        if "fixed-head" in cluster.rules.repairs or dict(copies).keys() <= {*sealed.replica_set}:
            yield sealed, {each: log.end for each, log in copies if each in sealed.replica_set}


@monitor_for(invariants.an_unconfirmed_end_is_not_hidden_behind_an_empty_page)
def _unconfirmed_end_cases(it: Doubting, cluster: Cluster) -> Cases:
    # `it.end` is a primary's end that no majority has confirmed. `mark` is how far the frontend
    # both knows the range and takes it for durable.
    front, range_id = cluster.front, it.segment_id.range_id
    mark = min(front.durable.get(range_id, 0), front.offsets.get(range_id, 0))
    yield _listed_segments(front.view, range_id), it.segment_id, it.end, mark, it.is_refused


@monitor_for(invariants.each_command_of_an_operator_makes_a_new_version)
def _topic_version_cases(it: VersionCounted, _: Cluster) -> Cases:
    # The topic's version before and after an operator's command, and whether the command was
    # refused for another reason than a migration.
    yield it.before, it.after, isinstance(it.reply, Refusal) and it.reply != Migrating()


@monitor_for(invariants.no_command_lands_on_a_later_version)
def _late_command_cases(it: Landed, _: Cluster) -> Cases:
    """Yield a late command's version, the current version, and whether it was applied."""
    yield it.version, it.current, it.is_applied


@monitor_for(invariants.no_order_deletes_the_copy_of_a_later_move)
def _delete_order_cases(it: Cleared, cluster: Cluster) -> Cases:
    """Yield the move numbers of a delete order and of the copy, and whether it was obeyed."""
    copy = cluster.copies(it.segment_id).get(it.broker)
    yield it.move, copy.move if isinstance(copy, HealedLog) else 0, it.is_obeyed


@monitor_for(invariants.a_new_replica_knows_its_move)
def _new_replica_cases(it: Naming, cluster: Cluster) -> Cases:
    """Yield the move numbers of a segment and its new copy, unless that copy is empty or stale."""
    copy = cluster.copies(it.segment_id).get(it.spare)
    seen = _placement_of(cluster.control, it.segment_id)
    if copy and copy.records and seen and seen.moves == _move_count(it.seen):
        yield seen.moves, copy.move if isinstance(copy, HealedLog) else 0


@monitor_for(invariants.no_old_head_takes_a_batch_once_its_name_is_used_again)
def _recreated_topic_cases(it: Applied, cluster: Cluster) -> Cases:
    """When a topic is created, yield each unwiped old head's replicas, and which are fenced."""
    if isinstance(it.command, commands.CreateTopic) and it.after != it.before:
        for segment_id, wipe in cluster.callers.wipes.items():
            if segment_id.range_id.topic == it.command.topic:
                copies = cluster.copies(segment_id).items()
                yield wipe.replicas, frozenset(each for each, log in copies if log.fenced)


@monitor_for(invariants.a_segment_is_opened_with_all_its_replicas)
def _opened_set_cases(it: Returned, cluster: Cluster) -> Cases:
    """Yield the replicas of each registration that a call sent, and the cluster's configuration."""
    options = cluster.setup.options
    for each, _log in it.replies:
        if isinstance(each.command, commands.RegisterSegment):
            yield each.command.replica_set, options.replication_factor, options.brokers


@monitor_for(
    invariants.each_step_is_one_that_the_proof_allows, beside=FOR_DURABILITY, is_for_today=False
)
def _abstract_step_cases(it: Judged, cluster: Cluster) -> Cases:
    """Return one case for each condition of the abstract log that this step must meet."""
    return ((each,) for each in abstract_steps(it, cluster))


def _listed_segments(view: View, range_id: RangeId) -> Listing:
    return segments_of(metadata_of(view, range_id.topic), range_id)


def _placement_of(view: View, segment_id: SegmentId) -> invariants.Placed | None:
    """Return a segment's replicas, its move count and whether it is active; None if unlisted."""
    it = metadata_of(view, segment_id.range_id.topic).segments.get(segment_id)
    return (
        None
        if it is None
        else invariants.Placed(it.replica_set, _move_count(it), it.length is None)
    )


def _move_count(segment: Segment) -> int:
    return segment.moves if isinstance(segment, MovedSegment) else 0


def _topics_in_any(views: Collection[View]) -> set[TopicName]:
    return {topic for view in views for each in view.vnodes.values() for topic in each.topics}


def _topic_data(view: View, topic: TopicName) -> Hashable:
    """Return all that a view holds on one topic, as a hashable value."""
    it = metadata_of(view, topic)
    # The keys are range ids, segment ids and, in `committed`, (group, topic).
    return (
        it.topics.get(topic),
        frozenset(pair for pair in it.ranges.items() if pair[0].topic == topic),
        frozenset(pair for pair in it.segments.items() if pair[0].range_id.topic == topic),
        frozenset(pair for pair in it.committed.items() if pair[0][1] == topic),
        topic in it.migrating,
    )


def _once_deleted_topics(view: View) -> set[TopicName]:
    """Return the names under which the control plane remembers used range ids."""
    remembering = (each for each in view.vnodes.values() if isinstance(each, RememberingMetadata))
    return {name for each in remembering for name in each.next_range_seq}


def _first_unused_range_id(view: View, topic: TopicName) -> int:
    """Return a topic's next range number, above every number listed or remembered as used."""
    listed = (each.seq + 1 for each in metadata_of(view, topic).ranges if each.topic == topic)
    remembering = (each for each in view.vnodes.values() if isinstance(each, RememberingMetadata))
    return max([0, *listed, *(each.next_range_seq.get(topic, 0) for each in remembering)])
