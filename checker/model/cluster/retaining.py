"""The script acts of retention, which removes sealed segments and their copies."""

from malachi_model.checker.model.cluster.cluster import Cluster, act, values_of
from malachi_model.checker.model.cluster.coordinating import begin_job
from malachi_model.checker.model.cluster.operating import SEGMENT, segment_named
from malachi_model.checker.model.cluster.state import RECORD_SIZE, place
from malachi_model.checker.model.promises import facts
from malachi_model.checker.model.promises.facts import size_of
from malachi_model.reference import calling, vnodes
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.spec.vocabulary import ByteSize, Millis, SegmentId


@act(r"F (expires|finds) what is (?:older than (\d+))?(?: or )?(?:more than (\d+) records?)?")
def expire(cluster: Cluster, verb: str, age: str | None, records: str | None) -> None:
    """[HEA-19, HEA-20, HEA-23] Run retention: find the segments over the age or size limit.

    They are removed if `verb` is `expires`.
    """
    policy = RetentionPolicy(
        None if age is None else Millis(int(age)),
        None if records is None else ByteSize(int(records) * RECORD_SIZE),
    )
    rules = cluster.rules
    found = rules.retention_expired(begin_job(cluster), policy, cluster.now)
    for segment_id in rules.orphans(vnodes.merged(cluster.control), sorted(cluster.disks)):
        cluster.remove(segment_id, sorted(cluster.copies(segment_id)))
    chosen = [each for each in found if rules.may_expire(cluster.front, each)]
    if not cluster.surroundings.skews:  # ages mean nothing once a clock has jumped
        control = cluster.control
        sizes = ((each, size_of(cluster.records_of(each, control))) for each in cluster.disks)
        limits, held = (policy.max_age_ms, policy.max_bytes), sorted(e for e in sizes if e[1])
        cluster.report(facts.Retaining(*limits, cluster.now, frozenset(found), tuple(held)))
    for segment_id in chosen if verb == "expires" else ():
        _remove(cluster, segment_id)


@act(f"F drops {SEGMENT}")
def drop(cluster: Cluster, *name: str) -> None:
    """Remove one sealed segment as retention does, without refreshing the frontend's view first."""
    _remove(cluster, segment_named(*name))


def _remove(cluster: Cluster, segment_id: SegmentId) -> None:
    rules, copies = cluster.rules, cluster.copies(segment_id)
    held = max((log.records for _, log in sorted(copies.items())), key=len, default=())
    cluster.say(f"{place(segment_id)} goes with {values_of(held)}")
    cluster.front, reply = rules.delete_segment(cluster.front, segment_id, cluster.tell)
    if rules.is_removal_repeated(reply):
        cluster.front, reply = rules.delete_segment(cluster.front, segment_id, cluster.tell)
    if rules.may_remove_copies(not calling.is_unlisted(reply)):
        cluster.remove(segment_id, sorted(copies))
