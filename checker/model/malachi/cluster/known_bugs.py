"""Detects the moment at which a run triggers a bug: a known flaw of the documented protocol.

Each detector looks at one kind of internal event, and returns whether a repair would have prevented
it. If the event spans several topics, it returns those for which that is so. A bug is suspected
of a violation only if it was triggered earlier in the same topic, and that repair is off.

The event is called `it`. In a `Replied`, `held` is the sender's view before the command and `came`
its view after the reply. In an `Applied`, `before` and `after` are the control plane, and `caller`
is empty if nobody waits. In a `Turned`, they are the frontend around a call. In an `Installed`, a
refresh has turned the view `before` into `view`. A segment whose `length` is None is active.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator
from functools import cache
from typing import Any, NamedTuple, Protocol, TypeVar, get_type_hints

from malachi_model.checker.bugs.bug_files import (
    bugs_not_in,
)
from malachi_model.checker.model.malachi.cluster.state import Callers, Disks, Setup, Surroundings
from malachi_model.checker.model.malachi.guarantees.internal_events import (
    Applied,
    BatchRefused,
    Cleared,
    Copied,
    Installed,
    Measured,
    Missed,
    Naming,
    Paged,
    Passed,
    Promised,
    Replied,
    Served,
    SourceMissing,
    Turned,
    Unanswered,
    Wiped,
)
from malachi_model.checker.rules.rules import Copies, Rules
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import (
    active_segment,
    is_held_by_migration,
    sealed_edge,
    segments_of,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.today import (
    ancestors_of,
    gaps_before_empty,
    is_beyond_the_end,
    waits_behind_seal,
)
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import commands
from malachi_model.spec.replies import (
    Created,
    Failed,
    NoSuchSegment,
    Ok,
    Records,
    Refusal,
    SegmentOverlap,
)
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import Broker, Cursor, RangeId, Segment, SegmentId, TopicName

Topics = Iterable[TopicName]
Notices = TypeVar("Notices", bound=Callable[..., bool | Topics])
RESHAPES = (commands.SplitRange, commands.MergeRanges)


class Cluster(Protocol):
    """The members of `cluster.Cluster` that the detectors of bugs read."""

    name: str
    setup: Setup
    rules: Rules

    @property
    def front(self) -> Frontend:
        """The frontend that runs the current step."""

    @property
    def control(self) -> View:
        """The control plane."""

    @property
    def callers(self) -> Callers:
        """The remaining state, such as waiting produces, pending reads and cursors."""

    @property
    def surroundings(self) -> Surroundings:
        """The environment: the clocks, and the current failures of nodes."""

    @property
    def disks(self) -> Disks:
        """The copies of each segment."""

    def copies(self, segment_id: SegmentId) -> Copies:
        """Return each broker's copy of a segment."""

    def is_up(self, broker: Broker) -> bool:
        """Return whether a broker is up."""


class Opening(NamedTuple):
    """One way to trigger a known bug, with the function that detects it."""

    protocol_bug: str
    repair: str | None
    """The repair that prevents this trigger or makes it harmless; None for a bug of the code."""
    notices: Callable[[Any, Cluster], bool | Topics]
    left_by: str = ""
    """A bug that covers this trigger until Malachi closes it."""


OPENINGS: list[tuple[type, Opening]] = []
"""All detectors of known bugs, each with the class of internal event that it inspects."""


def detects(
    bug: str, repair: str | None = None, *, left_by: str = ""
) -> Callable[[Notices], Notices]:
    """Return a decorator that registers a detector of `bug`, which runs unless `repair` is on.

    Without a repair, `bug` is one of `CODE_BUGS`, and its detector runs while the rules have it.
    With `left_by`, it runs only in the releases that have closed that other bug.
    """

    def register(function: Notices) -> Notices:
        kind = get_type_hints(function)["it"]
        OPENINGS.append((kind, Opening(bug, repair, function, left_by)))
        return function

    return register


@cache
def _active_detectors(
    repairs: frozenset[str], code_bugs: frozenset[str], release: str, bugs: frozenset[str] | None
) -> dict[type, list[Opening]]:
    """Return by event class the detectors of `bugs` (None for all) that are still open."""
    found: dict[type, list[Opening]] = {}
    closed = bugs_not_in(release)
    for kind, opening in OPENINGS:
        bug = opening.protocol_bug
        is_open = opening.repair not in repairs if opening.repair else bug in code_bugs
        is_in_release = bug not in closed and opening.left_by in {"", *closed}
        if is_open and is_in_release and (bugs is None or bug in bugs):
            found.setdefault(kind, []).append(opening)
    return found


def triggered_bugs(cluster: Cluster, happening: object) -> Iterator[tuple[str, TopicName]]:
    """Yield each known bug that an internal event triggers, with the topic that it touches."""
    rules = cluster.rules
    detectors = _active_detectors(rules.repairs, rules.code_bugs, rules.release, cluster.setup.bugs)
    for opening in detectors.get(type(happening), ()):
        if found := opening.notices(happening, cluster):
            topics = _topics_of(happening) if found is True else found
            yield from ((opening.protocol_bug, topic) for topic in sorted(set(topics)))


# Bugs of Malachi's code that its protocol does not have


@detects("mute-ancestor")
def ancestor_is_unrecovered(it: Paged, cluster: Cluster) -> bool:
    """Return whether a range is served while one of its ancestors is unrecovered."""
    return not cluster.front.unrecovered.isdisjoint(ancestors_of(cluster.front, it.range_id))


@detects("gap-before-empty")
def read_meets_gap_before_empty(it: Paged, cluster: Cluster) -> bool:
    """Return whether a served range or an ancestor has a gap that an empty segment follows."""
    sources = (*ancestors_of(cluster.front, it.range_id), it.range_id)
    return any(any(gaps_before_empty(cluster.front, source)) for source in sources)


@detects("empty-before-last")
def ancestor_ends_at_empty_segment(it: Paged, cluster: Cluster) -> bool:
    """Return whether a range is served while an empty segment hides an ancestor's last one."""
    front = cluster.front
    return any(_hides_last_segment(front, each) for each in ancestors_of(front, it.range_id))


@detects("empty-before-last")
def segment_opens_at_empty_segment(it: Replied, cluster: Cluster) -> bool:
    """Return whether a registration is refused because an empty segment hides the last one."""
    if not isinstance(it.command, commands.RegisterSegment):
        return False
    is_refused = isinstance(it.reply, SegmentOverlap)
    return is_refused and _hides_last_segment(cluster.front, it.command.range_id)


def _hides_last_segment(front: Frontend, range_id: RangeId) -> bool:
    """Return whether a counter is short of a sealed last segment that follows an empty one."""
    match segments_of(metadata_of(front.view, range_id.topic), range_id):
        case (*_, (_, before), (_, last)) if last.length and range_id in front.offsets:
            is_short = front.offsets[range_id] < last.start_offset + last.length
            return is_short and before.start_offset == last.start_offset
    return False


@detects("expired-fence")
def rolled_segment_has_expired(it: Replied, cluster: Cluster) -> bool:
    """Return whether a pending roll's segment is gone, although the view lists it as active."""
    if not isinstance(it.command, commands.SealSegment) or it.reply != NoSuchSegment():
        return False
    listed = _listed_segment(it.held, it.command.segment_id)
    rolled = {roll.segment_id for roll in cluster.front.rolling.values()}
    return listed is not None and listed.length is None and it.command.segment_id in rolled


@detects("stale-head")
def expired_head_stays_cached(it: Installed, cluster: Cluster) -> Topics:
    """Return where a refresh kept a cached head that the view lacks, beside a later segment."""
    return [
        range_id.topic
        for range_id, head in cluster.front.heads.items()
        if _listed_segment(it.view, head.id) is None
        for listed, *_ in _segment_layout(it.view, range_id)
        if listed > head.id
    ]


@detects("first-source")
def only_a_later_copy_is_complete(it: SourceMissing, _cluster: Cluster) -> bool:
    """Return whether healing gave up at a short first copy, although another one is complete."""
    edge = edge_of(it.segment) or 0
    are_complete = [log is not None and log.end >= edge for log in it.answers.values()]
    return any(are_complete) and not are_complete[0]


@detects("refusal-horizon")
def unsealed_tail_is_served(it: Served, cluster: Cluster) -> bool:
    """Return whether a minority's record is served, up to a fence's end that no seal confirms."""
    range_id = it.segment_id.range_id
    own = _listed_segment(cluster.front.view, it.segment_id)
    if own is None or own.length is not None or not minority_record_is_served(it, cluster):
        return False
    mark = cluster.front.durable.get(range_id)
    listed = segments_of(metadata_of(cluster.control, range_id.topic), range_id)
    return any(
        copy.fenced and copy.end == mark
        for segment_id, segment in listed
        if edge_of(segment) != mark
        for copy in cluster.copies(segment_id).values()
    )


@detects("horizon-wait")
def sealed_range_is_refused(it: Paged, cluster: Cluster) -> bool:
    """Return whether a range is read while it waits for the mark of a sealed segment."""
    return waits_behind_seal(cluster.front, it.range_id)


@detects("refused-cursor")
def active_segment_is_past_every_end(it: Paged, cluster: Cluster) -> bool:
    """Return whether a range is read at a node that would refuse its active segment's start."""
    metadata = metadata_of(cluster.front.view, it.range_id.topic)
    if (listed := active_segment(metadata, it.range_id)) is None:
        return False
    start = Cursor(len(ancestors_of(cluster.front, it.range_id)), listed[1].start_offset)
    return is_beyond_the_end(cluster.front, it.range_id, start)


# Views that the log has never had


@detects("refused-command", "fetch-topic")
def refused_command_is_applied(it: Replied, cluster: Cluster) -> bool:
    """Return whether a frontend has applied a refused command to its view, making it wrong."""
    is_applied = isinstance(it.reply, Refusal) and it.came != it.held
    return is_applied and not _agree_on_topic(it.came, cluster.control, vnodes.topic_of(it.command))


@detects("uncommitted-read", "fetch-topic", left_by="refused-command")
def refused_seal_is_applied(it: Replied, cluster: Cluster) -> bool:
    """Return whether a frontend has applied a refused seal to its view, making it wrong."""
    return isinstance(it.command, commands.SealSegment) and refused_command_is_applied(it, cluster)


@detects("split-ids", "fetch-topic", left_by="refused-command")
def refused_reshape_is_applied(it: Replied, cluster: Cluster) -> bool:
    """Return whether a frontend has applied a refused split or merge, making its view wrong."""
    return isinstance(it.command, RESHAPES) and refused_command_is_applied(it, cluster)


@detects("split-ids", "fetch-topic")
def reshape_leaves_wrong_bounds(it: Replied, cluster: Cluster) -> bool:
    """Return whether a split or merge left wrong key bounds for a range in its sender's view."""
    return isinstance(it.command, RESHAPES) and _has_wrong_key_bounds(it.came, cluster.control)


@detects("stale-end", "fetch-topic")
def parent_lacks_segments(it: Replied, cluster: Cluster) -> bool:
    """Return whether a split or merge left a parent range's segments wrong in its sender's view."""
    if not isinstance(it.command, RESHAPES) or it.came == it.held:
        return False
    listed = vnodes.merged(it.came).ranges
    retired = {parent for block in listed.values() for parent in block.parents}
    return any(
        _segment_layout(it.came, each) != _segment_layout(cluster.control, each) for each in retired
    )


@detects("partial-view", "fetch-topic")
def view_lacks_a_segment(it: Replied, cluster: Cluster) -> bool:
    """Return whether a registration or seal succeeded while its sender's view lacks a segment."""
    if not isinstance(it.command, commands.RegisterSegment | commands.SealSegment):
        return False
    range_id = it.command.segment_id.range_id
    own, listed = (
        {each for each, *_ in _segment_layout(v, range_id)} for v in (it.came, cluster.control)
    )
    return it.reply == Ok() and not listed <= own


@detects("partial-view", "fetch-topic")
def view_lacks_the_parent(it: Replied, _cluster: Cluster) -> bool:
    """Return whether a split or merge succeeded, but could not be applied to its sender's view."""
    return isinstance(it.command, RESHAPES) and isinstance(it.reply, Created) and it.came == it.held


@detects("partial-view", "fetch-topic")
def view_still_shows_migration(it: Replied, _cluster: Cluster) -> bool:
    """Return whether a command succeeded, but its sender's view refuses it as `migrating`."""
    topic = vnodes.topic_of(it.command)
    is_done = it.reply == Ok() or isinstance(it.reply, Created)
    if topic is None or not is_done:
        return False
    return is_held_by_migration(metadata_of(it.held, topic), it.command)


@detects("partial-view", "fetch-topic")
def view_lacks_the_topic(it: Replied, _cluster: Cluster) -> bool:
    """Return whether a binding or a commit succeeded for a topic that its sender's view lacks."""
    if not isinstance(it.command, commands.BindTopicPolicy | commands.CommitOffset):
        return False
    topic = it.command.topic
    return it.reply == Ok() and topic not in metadata_of(it.came, topic).topics


@detects("stale-replay", "no-replay")
def replay_yields_false_state(it: Installed, cluster: Cluster) -> Topics:
    """Return the topics for which a refresh produced metadata that matches no real state.

    A refresh reads the control plane, and replays the frontend's own commands on the result. Here
    the outcome matches neither that read nor the control plane.
    """
    return [
        topic
        for topic in _topics_of_commands(it.replayed)
        if not _agree_on_topic(it.view, it.read, topic)
        and not _agree_on_topic(it.view, cluster.control, topic)
    ]


@detects("stale-replay", "no-replay")
def replay_is_held_by_migration(it: Installed, cluster: Cluster) -> Topics:
    """Return the topics whose replayed command is lost, because the read shows a migration."""
    return [
        topic
        for command in it.since
        for topic in _topics_of_commands([command])
        if is_held_by_migration(metadata_of(it.read, topic), command)
        and not _agree_on_topic(it.view, cluster.control, topic)
    ]


@detects("stale-replay", "no-replay")
def topic_command_is_not_journaled(it: Replied, cluster: Cluster) -> bool:
    """Return whether a topic was bound or sealed during a refresh without changing the view.

    A refresh replays only the commands that changed the frontend's view, so it loses this one. That
    matters for a seal only if the view lacks the topic, and not if it shows the topic as sealed.
    """
    match it.command:
        case commands.SealTopic(topic) if topic in metadata_of(it.held, topic).topics:
            return False
        case commands.SealTopic() | commands.BindTopicPolicy():
            is_silent = it.came == it.held and it.reply == Ok()
            return is_silent and cluster.name in cluster.callers.refreshes
        case _:
            return False


@detects("stale-replay", "no-replay")
def commit_is_not_journaled(it: Replied, cluster: Cluster) -> bool:
    """Return whether a refresh under way will lose a commit for a range that the view lacks.

    Such a commit leaves the view unchanged, so the refresh does not replay it.
    """
    if not isinstance(it.command, commands.CommitOffset) or it.came != it.held:
        return False
    unknown = {*it.command.positions} - {*metadata_of(it.held, it.command.topic).ranges}
    return bool(unknown) and it.reply == Ok() and cluster.name in cluster.callers.refreshes


@detects("older-read", "no-replay")
def refresh_reverts_topic(it: Installed, cluster: Cluster) -> Topics:
    """Return the topics whose up-to-date metadata a refresh replaced by an older version.

    Only topics to which the frontend sent a command during the refresh count.
    """
    return [
        topic
        for topic in _topics_of_commands(it.replayed)
        if _agree_on_topic(it.before, cluster.control, topic)
        and not _agree_on_topic(it.view, it.before, topic)
    ]


@detects("older-read", "no-replay")
def refresh_forgets_own_segment(it: Installed, cluster: Cluster) -> Topics:
    """Return where a refresh dropped a listed segment that the frontend registered meanwhile."""
    own = (each.segment_id for each in it.replayed if isinstance(each, commands.RegisterSegment))
    return [
        each.range_id.topic
        for each in own
        if _listed_segment(it.before, each)
        and _listed_segment(cluster.control, each)
        and not _listed_segment(it.view, each)
    ]


@detects("unread-vnode", "keep-topics")
def topic_is_lost(it: Installed, cluster: Cluster) -> Topics:
    """Return the topics that a refresh dropped, and that the control plane still has."""
    held = vnodes.merged(it.before).topics
    lost = (each for each in held if each not in metadata_of(it.view, each).topics)
    return [each for each in lost if each in vnodes.merged(cluster.control).topics]


@detects("unread-vnode", "keep-topics")
def moved_topic_is_kept(it: Installed, _cluster: Cluster) -> Topics:
    """Return the topics that have moved away from a silent vnode, whose copy a refresh kept."""
    return [
        topic
        for vnode in it.unread
        for topic in it.view.vnodes[vnode].topics
        if vnodes.route(it.view, topic) != vnode
    ]


# Counters and heads


@detects("closed-head", "pass-closed")
def view_lacks_refusing_seal(it: BatchRefused, cluster: Cluster) -> bool:
    """Return whether the frontend's view still lacks the seal of a segment that refused a batch."""
    listed = _listed_segment(cluster.front.view, it.segment_id)
    return listed is None or listed.length is None


@detects("counter-off-edge", "open-at-edge")
def registration_misses_the_edge(it: Replied, _cluster: Cluster) -> bool:
    """Return whether a refused registration of a segment contradicts its sender's own view.

    Either the new segment does not start at the sealed end of the view's last segment, or its id is
    not higher.
    """
    if not isinstance(it.command, commands.RegisterSegment) or not isinstance(it.reply, Refusal):
        return False
    listed = segments_of(metadata_of(it.held, it.command.range_id.topic), it.command.range_id)
    if not listed or (edge := edge_of(listed[-1][1])) is None:
        return False
    is_off = isinstance(it.reply, SegmentOverlap) and it.command.start_offset != edge
    return is_off or it.command.segment_id <= listed[-1][0]


@detects("late-message", "steady-horizon")
def counter_moves_back(it: Turned, cluster: Cluster) -> Topics:
    """Return where an offset counter moved back, to or below the start of a nonempty segment."""
    if it.after.offsets is it.before.offsets:
        return ()
    return [
        range_id.topic
        for range_id, end in it.after.offsets.items()
        if end < it.before.offsets.get(range_id, 0)
        for segment_id, start, _, _ in _segment_layout(cluster.control, range_id)
        if end <= start and any(each.records for each in cluster.copies(segment_id).values())
    ]


@detects("moved-head", "listed-replicas")
def cached_replicas_diverge(it: Turned, cluster: Cluster) -> Topics:
    """Return where a cached head got new replicas, but is listed with others or as sealed."""
    if it.after.heads is it.before.heads:
        return ()
    return [
        range_id.topic
        for range_id, head in it.after.heads.items()
        if (old := it.before.heads.get(range_id)) and old.id == head.id
        if old.replica_set != head.replica_set
        and (listed := _listed_segment(cluster.control, head.id))
        if listed.replica_set != head.replica_set or listed.length is not None
    ]


@detects("moved-head", "fetch-topic")
def head_is_moved_in_the_view(it: Replied, cluster: Cluster) -> bool:
    """Return whether a move gave an unfenced primary to a segment that its sender calls active."""
    if not isinstance(it.command, commands.SetSegmentReplicas) or it.came == it.held:
        return False
    listed = _listed_segment(it.came, it.command.segment_id)
    if listed is None or listed.length is not None:
        return False
    fenced = {broker for broker, log in cluster.copies(it.command.segment_id).items() if log.fenced}
    return fenced.isdisjoint(listed.replica_set[:1])


# Reads


@detects("stale-end", "known-ends")
def end_is_not_known(it: Paged, cluster: Cluster) -> bool:
    """Return whether a range is served while the frontend does not know where it ends.

    Either the end of the range or of an ancestor has not been recovered, or the offset counter of
    an ancestor differs from its sealed end.
    """
    front = cluster.front
    metadata = metadata_of(front.view, it.range_id.topic)
    return it.range_id in front.unrecovered or any(
        each in front.unrecovered or front.offsets.get(each, 0) != edge
        for each in metadata.ranges[it.range_id].parents
        if (edge := sealed_edge(metadata, each)) is not None
    )


@detects("stale-end", "steady-horizon")
def counter_stays_behind(it: Promised, cluster: Cluster) -> Topics:
    """Return where a frontend acknowledges a record at or above its own offset counter."""
    return [
        each.range_id.topic
        for each in it.placements
        if cluster.front.offsets.get(each.range_id, 0) <= each.last
    ]


@detects("stale-end", "steady-horizon")
def unconfirmed_range_is_served(it: Unanswered, cluster: Cluster) -> bool:
    """Return whether a frontend still serves a range whose primary is silent.

    It has a cached head, or it served up to a counter before the recovery, such as the edge of its
    own seal, above which a later head has records.
    The observer ignores this if an answer has told the frontend an end, which it may keep (RFR-23).
    """
    front, range_id = cluster.front, it.range_id
    if range_id in front.unrecovered:
        return False
    if range_id in front.heads:
        return True
    if range_id in it.before.unrecovered or range_id not in it.before.offsets:
        return False
    listed = segments_of(metadata_of(front.view, range_id.topic), range_id)
    logs = (log for each, _ in listed[-1:] for log in cluster.copies(each).values())
    return any(log.end > it.before.offsets[range_id] for log in logs)


@detects("uncommitted-read", "read-horizon")
def minority_record_is_served(it: Served, cluster: Cluster) -> bool:
    """Return whether a broker's reply ends in a record that no majority of the replicas holds."""
    replicas = cluster.setup.options.replication_factor
    if not isinstance(it.reply, Records) or not it.reply.records or replicas == 1:
        return False
    copies = cluster.copies(it.segment_id).values()
    return 2 * sum(it.reply.records[-1] in each.records for each in copies) <= replicas


@detects("returning-primary", "any-replica")
def short_copy_answers_eof(it: Served, cluster: Cluster) -> bool:
    """Return whether a broker answers `eof` below a sealed end because its copy is too short."""
    return it.has_copy and _is_eof_below_edge(it, cluster)


@detects("missing-copy", "any-replica")
def missing_copy_answers_eof(it: Served, cluster: Cluster) -> bool:
    """Return whether a broker answers `eof` below a sealed end because it has no copy."""
    return not it.has_copy and _is_eof_below_edge(it, cluster)


@detects("missing-copy", "keep-latch")
def missing_head_answers_eof(it: Served, cluster: Cluster) -> bool:
    """Return whether a broker answers `eof` for a deleted copy that the view lists as active."""
    if it.has_copy or isinstance(it.reply, Refusal | Records):
        return False
    own, listed = (
        _listed_segment(each, it.segment_id) for each in (cluster.front.view, cluster.control)
    )
    if own is None or own.length is not None:
        return False
    if listed is None or listed.length:
        return True
    # `keep-edge` lists an expired segment as an empty one at its end.
    return "keep-edge" in cluster.rules.repairs and listed.start_offset > own.start_offset


@detects("missing-copy", "any-replica")
@detects("missing-copy", "read-horizon")
def damaged_head_is_believed(it: Served, cluster: Cluster) -> bool:
    """Return whether a primary answers `eof` for an active segment because its copy is damaged.

    `any-replica` doubts that answer only below the mark that `read-horizon` keeps.
    """
    listed = _listed_segment(cluster.front.view, it.segment_id)
    if isinstance(it.reply, Refusal | Records) or listed is None or listed.length is not None:
        return False
    return (it.segment_id, *listed.replica_set[:1]) in cluster.surroundings.damaged


@detects("dead-replica", "any-replica")
def dead_replica_is_asked(it: Served, cluster: Cluster) -> bool:
    """Return whether a read of a sealed record fails at a dead broker, and a live one has it."""
    listed = _listed_segment(cluster.front.view, it.segment_id)
    if it.reply != Failed("unavailable") or listed is None or listed.length is None:
        return False
    copies = cluster.copies(it.segment_id).items()
    return any(cluster.is_up(broker) and log.end > it.offset for broker, log in copies)


@detects("low-horizon", "confirm-end")
def end_is_not_confirmed(it: Measured, _cluster: Cluster) -> bool:
    """Return whether a recovered end differs from the primary's while some replica is silent."""
    replicas = it.segment.replica_set
    return len(it.answers) < len(replicas) and it.end != it.answers.get(replicas[0], it.end)


def _is_eof_below_edge(it: Served, cluster: Cluster) -> bool:
    """Return whether a store answered `eof` below the sealed end that the frontend's view lists."""
    listed = _listed_segment(cluster.front.view, it.segment_id)
    is_empty = not isinstance(it.reply, Refusal | Records)
    return is_empty and listed is not None and it.offset < (edge_of(listed) or 0)


# The control plane


@detects("expired-range", "keep-edge")
def last_segment_is_removed(it: Applied, _cluster: Cluster) -> bool:
    """Return whether a command removes the last listed segment of a range."""
    if not isinstance(it.command, commands.DeleteSegment) or it.reply != Ok():
        return False
    # A row of the layout includes the segment's id, so this compares it with the last segment's.
    return it.command.segment_id in _segment_layout(it.before, it.command.segment_id.range_id)[-1]


@detects("recreated-topic", "new-range-ids")
def range_ids_become_reusable(it: Applied, _cluster: Cluster) -> bool:
    """Return whether a topic is deleted, after which nothing remembers the ids of its ranges."""
    return isinstance(it.command, commands.DeleteTopic) and it.after != it.before


@detects("late-message", "commit-upward")
def late_commit_moves_group(it: Applied, _cluster: Cluster) -> bool:
    """Return whether a late commit, which nobody waits for, changes a group's position."""
    return isinstance(it.command, commands.CommitOffset) and not it.caller and it.after != it.before


@detects("moved-head", "fixed-head")
def head_is_moved(it: Applied, _cluster: Cluster) -> bool:
    """Return whether the replica set of an active segment is changed."""
    if not isinstance(it.command, commands.SetSegmentReplicas) or it.after == it.before:
        return False
    listed = _listed_segment(it.after, it.command.segment_id)
    return listed is not None and listed.length is None


@detects("late-move", "expected-replicas")
def move_lands_late(it: Applied, _cluster: Cluster) -> bool:
    """Return whether a late command, which nobody waits for, replaces a replica set."""
    is_late = isinstance(it.command, commands.SetSegmentReplicas) and not it.caller
    return is_late and it.after != it.before


@detects("late-move", "expected-replicas")
def unseen_move_is_undone(it: Applied, cluster: Cluster) -> bool:
    """Return whether a move replaces a set with other members than its sender's view lists.

    For example, a slow failover reorders the replicas after healing has replaced one of them.
    """
    if not isinstance(it.command, commands.SetSegmentReplicas) or it.after == it.before:
        return False
    if not it.caller:
        return False  # `move_lands_late` covers it
    own = _listed_segment(cluster.front.view, it.command.segment_id)
    listed = _listed_segment(it.before, it.command.segment_id)
    return own is not None and listed is not None and {*own.replica_set} != {*listed.replica_set}


@detects("unanswered-removal", "orphan-sweep")
def removal_is_unanswered(it: Replied, _cluster: Cluster) -> bool:
    """Return whether the command that removes a segment gets no answer."""
    return isinstance(it.command, commands.DeleteSegment) and not it.is_answered


@detects("unanswered-removal", "orphan-sweep")
def order_is_lost(it: Missed, _cluster: Cluster) -> bool:  # noqa: ARG001 - it selects the event
    """Return True: every lost order to a broker triggers the bug, as nobody repeats it."""
    return True


@detects("unanswered-removal", "orphan-sweep")
def copy_is_made_too_late(it: Copied, cluster: Cluster) -> bool:
    """Return whether a broker gets a copy of a segment that has expired meanwhile."""
    if it.action != "copy" or cluster.setup.has_instant_delivery:
        return False
    listed = _listed_segment(cluster.control, it.segment_id)
    return listed is None or listed.length == 0


@detects("unanswered-removal", "orphan-sweep")
def deleted_topic_leaves_copies(it: Applied, cluster: Cluster) -> bool:
    """Return whether a topic is deleted while brokers have copies of it, which nobody removes."""
    if not isinstance(it.command, commands.DeleteTopic) or cluster.setup.has_instant_delivery:
        return False
    has_copies = any(each.range_id.topic == it.command.topic for each in cluster.disks)
    return has_copies and it.reply == Ok()


@detects("late-move", "expected-replicas")
def move_is_outdated(it: Naming, cluster: Cluster) -> bool:
    """Return whether healing records a new replica although the replica set has since changed."""
    listed = _listed_segment(cluster.control, it.segment_id)
    return listed is not None and listed.replica_set != it.seen.replica_set


@detects("late-deletion", "topic-versions")
def topic_command_lands_late(it: Applied, _cluster: Cluster) -> bool:
    """Return whether a create, seal or delete of a topic takes effect while nobody waits for it."""
    kinds = commands.CreateTopic | commands.SealTopic | commands.DeleteTopic
    return isinstance(it.command, kinds) and not it.caller and it.after != it.before


@detects("late-binding", "topic-versions")
def binding_lands_late(it: Applied, _cluster: Cluster) -> bool:
    """Return whether a command that nobody waits for changes a topic's policy."""
    is_late = isinstance(it.command, commands.BindTopicPolicy) and not it.caller
    return is_late and it.after != it.before


@detects("late-wipe", "wipe-first")
def topic_is_recreated_early(it: Applied, cluster: Cluster) -> bool:
    """Return whether a topic is recreated before all copies of its old heads are deleted."""
    if not isinstance(it.command, commands.CreateTopic) or it.after == it.before:
        return False
    return any(each.range_id.topic == it.command.topic for each in cluster.callers.wipes)


@detects("late-wipe", "new-range-ids")
def namesake_is_wiped(it: Wiped, cluster: Cluster) -> bool:
    """Return whether an order for a deleted topic's segment hits the new topic's with that id."""
    return _listed_segment(cluster.control, it.segment_id) is not None


# Stores and failovers


@detects("late-removal", "numbered-removals")
def listed_copy_is_deleted(it: Cleared, cluster: Cluster) -> bool:
    """Return whether a broker deletes a replaced copy after it has become a replica again."""
    listed = _listed_segment(cluster.control, it.segment_id)
    return listed is not None and it.broker in listed.replica_set


@detects("late-removal", "numbered-removals")
def deleted_copy_is_listed(it: Naming, cluster: Cluster) -> bool:
    """Return whether healing records a new replica whose copy has been deleted meanwhile."""
    copy = cluster.copies(it.segment_id).get(it.spare)
    return it.is_copied and bool(it.seen.length) and (copy is None or not copy.records)


@detects("late-removal", "numbered-removals")
def deleted_copy_is_listed_late(it: Applied, cluster: Cluster) -> bool:
    """Return whether a late command lists a new replica whose copy is gone by now."""
    command = it.command
    if not isinstance(command, commands.SetSegmentReplicas) or not move_lands_late(it, cluster):
        return False
    if cluster.setup.has_instant_delivery:
        return False  # no order to delete can be late
    old, copies = _listed_segment(it.before, command.segment_id), cluster.copies(command.segment_id)
    if old is None or not old.length:
        return False
    added = set(command.replica_set).difference(old.replica_set)
    return any(each not in copies or not copies[each].records for each in added)


@detects("thin-tail", "write-back")
def seal_includes_minority_record(it: Applied, cluster: Cluster) -> bool:
    """Return whether a seal includes a record that some majority of the replicas lacks."""
    if not isinstance(it.command, commands.SealSegment) or it.after == it.before:
        return False
    listed = _listed_segment(it.after, it.command.segment_id)
    copies = cluster.copies(it.command.segment_id)
    if listed is None or not listed.length:
        return False
    edge = listed.start_offset + listed.length
    lacking = [each for each in listed.replica_set if each not in copies or copies[each].end < edge]
    return 2 * len(lacking) > len(listed.replica_set)


@detects("forgotten-fence", "keep-latch")
def deleted_copy_is_recreated(it: Copied, cluster: Cluster) -> bool:
    """Return whether a batch creates a new log for a segment that is sealed or not listed."""
    if it.dispatch is None or it.before is not None:
        return False
    listed = _listed_segment(cluster.control, it.segment_id)
    return listed is None or listed.length is not None


@detects("returning-primary", "fence-primary")
def fenced_follower_is_overlooked(it: Passed, cluster: Cluster) -> Topics:
    """Return where the coordinator leaves a segment open although a follower is fenced."""
    return [
        segment_id.range_id.topic
        for segment_id, segment in _active_segments(it.view)
        for broker, log in cluster.copies(segment_id).items()
        if log.fenced and broker in segment.replica_set[1:]
    ]


@detects("no-majority", "enough-fences")
def open_with_half_down(it: Passed, cluster: Cluster) -> Topics:
    """Return where the coordinator leaves a segment open with half of its replicas down."""
    return [
        segment_id.range_id.topic
        for segment_id, segment in _active_segments(it.view)
        if 2 * sum(map(cluster.is_up, segment.replica_set)) == len(segment.replica_set)
    ]


def _topics_of(happening: Any) -> Topics:  # noqa: ANN401 - any event with one of these fields
    """Return the topic of an event that is about one command, segment or range."""
    if isinstance(happening, Applied | Replied):
        return _topics_of_commands([happening.command])
    return [getattr(happening, "segment_id", happening).range_id.topic]


def _topics_of_commands(sent: Iterable[commands.Command]) -> Topics:
    return {topic for topic in map(vnodes.topic_of, sent) if topic is not None}


def _active_segments(view: View) -> Iterator[tuple[SegmentId, Segment]]:
    return (pair for pair in vnodes.merged(view).segments.items() if pair[1].length is None)


def _listed_segment(view: View, segment_id: SegmentId) -> Segment | None:
    return metadata_of(view, segment_id.range_id.topic).segments.get(segment_id)


def _segment_layout(view: View, range_id: RangeId) -> list[tuple[Any, ...]]:
    """Return the id, start, length and replicas of each segment that a view lists for a range."""
    listed = segments_of(metadata_of(view, range_id.topic), range_id)
    return [(each, one.start_offset, one.length, one.replica_set) for each, one in listed]


def _agree_on_topic(one: View, other: View, topic: TopicName | None) -> bool:
    """Return whether two views agree on a topic, ignoring timestamps; True if `topic` is None."""
    if topic is None or metadata_of(one, topic) == metadata_of(other, topic):
        return True
    return _topic_summary(one, topic) == _topic_summary(other, topic)


def _topic_summary(view: View, topic: TopicName) -> tuple[Hashable, object, object]:
    """Return a topic's entry, its ranges with their segments, and its committed positions."""
    metadata = metadata_of(view, topic)
    blocks = {each: block for each, block in metadata.ranges.items() if each.topic == topic}
    ranges = {each: (block, _segment_layout(view, each)) for each, block in blocks.items()}
    positions = {key: each for key, each in metadata.committed.items() if key[1] == topic}
    return metadata.topics.get(topic), ranges, positions


def _has_wrong_key_bounds(view: View, log: View) -> bool:
    """Return whether a range of `view` is missing from `log`, or has other key bounds there."""
    listed = vnodes.merged(log).ranges
    return any(
        each not in listed
        or (block.key_start, block.key_end) != (listed[each].key_start, listed[each].key_end)
        for each, block in vnodes.merged(view).ranges.items()
    )
