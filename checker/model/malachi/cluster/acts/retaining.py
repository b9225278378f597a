"""The script acts of retention, which removes sealed segments and their copies."""

from malachi_model.checker.model.malachi.cluster.acts.coordinating import refreshed_metadata
from malachi_model.checker.model.malachi.cluster.acts.operating import SEGMENT, segment_named
from malachi_model.checker.model.malachi.cluster.acts.refreshing import read_control_plane
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.registry import act, arrival, message
from malachi_model.checker.model.malachi.cluster.reporting import records_text
from malachi_model.checker.model.malachi.cluster.situation import Lines, Situation
from malachi_model.checker.model.malachi.cluster.state import RECORD_SIZE, segment_name
from malachi_model.checker.model.malachi.cluster.variables import segment_entry
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.internal_events import OrphansChosen
from malachi_model.reference import calling, vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.vnodes import View
from malachi_model.spec.vocabulary import Broker, ByteSize, Millis, Record, SegmentId, VnodeId


def _retention_lines(now: Situation) -> Lines:
    """Yield the script lines that run retention; the open search uses limits of 0 or 1 record."""
    sizes = ["more than 0 records", "more than 1 record", "more than 3 records"]
    ages = [f"older than {each * now.setup.window}" for each in (0, 1, 3)]
    every_limit = [*sizes, *ages, f"{ages[1]} or {sizes[2]}"]
    # `either` takes its first argument in a search, and its second in a random run.
    for limit in now.either(sizes[: min(2, len(now.sealed))], every_limit):
        yield f"F expires what is {limit}"
    yield from now.either((), [f"F finds what is {limit}" for limit in (sizes[1], ages[1])])


@act(
    r"F (expires|finds) what is (?:older than (\d+))?(?: or )?"
    r"(?:more than (\d+) (?:record|(byte))s?)?",
    "expire",
    _retention_lines,
    is_searched=True,
)
def expire(
    cluster: Cluster, verb: str, age: str | None, size: str | None, in_bytes: str | None
) -> None:
    """[HEA-19, HEA-20, HEA-23] Sweep orphaned copies; find segments over the age or size limit.

    They are removed if `verb` is `expires`.
    """
    policy = RetentionPolicy(
        None if age is None else Millis(int(age)),
        None if size is None else ByteSize(int(size) * (1 if in_bytes else RECORD_SIZE)),
    )
    stored = _stored_segments(cluster)
    if cluster.setup.has_instant_delivery:
        sweep_disks(cluster, stored, cluster.control, frozenset())
    # Against empty metadata every copy is an orphan, so this tests whether the rules sweep any.
    elif cluster.rules.orphans(Metadata(), stored):
        cluster.then(sweep_reads_the_log, stored)
    cluster.send(apply_retention, policy, verb == "expires")


def _stored_segments(cluster: Cluster) -> tuple[SegmentId, ...]:
    """Return the segments of which some broker has a copy that is not deleted yet."""
    # A deletion may leave a fence behind. A copy is deleted if deleting it again changes nothing.
    remove, disks = cluster.rules.remove, sorted(cluster.disks.items())
    return tuple(each for each, copies in disks if any(remove(it) != it for it in copies.values()))


@message
def sweep_reads_the_log(cluster: Cluster, before: tuple[SegmentId, ...]) -> None:
    """[REP-19] Read the control plane, for a sweep that has already listed the disks."""
    cluster.detail("the sweep reads the control plane")
    view, unread = read_control_plane(cluster)
    if unread:
        cluster.report_disruption()
    cluster.then(sweep_disks, before, view, unread)


@message
def sweep_disks(
    cluster: Cluster, before: tuple[SegmentId, ...], view: View, unread: frozenset[VnodeId]
) -> None:
    """[REP-19] Delete the copies that `view` shows to be orphans, of those stored `before` it."""
    rules = cluster.rules
    if not cluster.setup.has_instant_delivery:
        cluster.detail("the sweep compares that with the disks")
    listed, stored = vnodes.merged(view), _stored_segments(cluster)
    orphans = rules.orphans(listed, rules.sweepable(view, unread, before, stored))
    unsure = [
        each
        for each in stored
        if each not in before or vnodes.route(view, each.range_id.topic) in unread
    ]
    cluster.emit(OrphansChosen(listed, stored, orphans, unsure))
    for segment_id in orphans:
        brokers = sorted(cluster.copies(segment_id))
        if not cluster.setup.has_instant_delivery:
            cluster.detail(f"the sweep deletes {segment_name(segment_id)}")
            brokers = list(filter(cluster.is_up, brokers))
        cluster.remove(segment_id, brokers)


@message
def apply_retention(cluster: Cluster, policy: RetentionPolicy, is_removing: bool) -> None:
    """Find the segments that are over a limit of `policy`, and if `is_removing` expire them."""
    rules = cluster.rules
    if not cluster.setup.has_instant_delivery:
        cluster.detail("retention reads the control plane")
    found = rules.retention_expired(refreshed_metadata(cluster), policy, cluster.now)
    chosen = [each for each in found if rules.may_expire(cluster.front, each)]
    cluster.report(
        facts.Retaining(
            policy.max_age_ms,
            policy.max_bytes,
            cluster.surroundings.now,
            frozenset(found),
            tuple(
                (each, held)
                for each in sorted(cluster.disks)
                if (held := _retained_records(cluster, each))
            ),
            is_removing,
            is_overlapped=not (cluster.is_atomic or cluster.setup.has_instant_delivery),
        )
    )
    for segment_id in chosen if is_removing else ():
        _expire_segment(cluster, segment_id)


def _retained_records(cluster: Cluster, segment_id: SegmentId) -> tuple[Record, ...]:
    """Return a segment's records, unless they have expired and each copy is excused.

    A copy is excused while its broker is down, or the order to delete it is under way.
    """
    segment, copies = segment_entry(cluster.control, segment_id), cluster.copies(segment_id)
    is_listed = segment is not None and segment.length != 0
    holders = (each for each, log in copies.items() if log.records and cluster.is_up(each))
    if is_listed or any((segment_id, each) not in cluster.callers.removals for each in holders):
        return cluster.records_of(segment_id, cluster.control)
    return ()


@act(
    f"F drops {SEGMENT}",
    "expire",
    lambda now: (f"F drops {segment_name(each)}" for each, _ in now.sealed),
)
def drop(cluster: Cluster, *name: str) -> None:
    """Remove one sealed segment as retention does, without refreshing the frontend's view first."""
    segment_id = segment_named(*name)
    cluster.report(facts.RemovalAsked(cluster.records_of(segment_id, cluster.control)))
    _expire_segment(cluster, segment_id)


def _expire_segment(cluster: Cluster, segment_id: SegmentId) -> None:
    """Remove a segment from the control plane, and if allowed order its copies deleted."""
    rules, copies = cluster.rules, cluster.copies(segment_id)
    held = max((log.records for _, log in sorted(copies.items())), key=len, default=())
    cluster.say(f"{segment_name(segment_id)} goes with {records_text(held)}")
    cluster.front, is_listed = calling.expire_segment(
        rules.delete_segment, rules.is_removal_repeated, cluster.front, segment_id, cluster.tell
    )
    if rules.may_remove_copies(is_listed):
        for broker in sorted(copies):
            removals = sorted((*cluster.callers.removals, (segment_id, broker)))
            cluster.set_callers(removals=tuple(removals))
            cluster.order(removal_arrives, segment_id, broker)


@arrival
def removal_arrives(cluster: Cluster, segment_id: SegmentId, broker: Broker) -> None:
    """Let a broker delete its copy of an expired segment, unless the order to do so is lost."""
    removals = [*cluster.callers.removals]
    removals.remove((segment_id, broker))
    cluster.set_callers(removals=tuple(removals))
    if cluster.is_delivered(broker, "delete", segment_id):
        cluster.remove(segment_id, (broker,))
