"""A check of health at a frontend: has healing finished, so that the next disk may be lost?

The frontend asks all vnodes, and then all brokers that are in service. Each answer carries the
request's id, so it is newer than any loss before the request.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from malachi_model.reference.target.messages import (
    Audit,
    Audited,
    Health,
    Inventory,
    ListCopies,
    Obstacle,
    Reason,
    Send,
    Sends,
    Status,
)
from malachi_model.reference.target.values import (
    Address,
    Disk,
    Membership,
    RequestId,
    Segment,
    Settings,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, VnodeId


@dataclass(frozen=True, slots=True)
class Survey:
    """The answers that a check of health has got so far."""

    audits: Map[VnodeId, Audited] = Map()
    inventories: Map[Broker, Inventory] = Map()

    @property
    def membership(self) -> Membership:
        """The newest that a vnode has reported."""
        reported = [audit.membership for audit in self.audits.values()]
        return max(reported, key=lambda each: each.version, default=Membership())


def hear(survey: Survey, report: Audited | Inventory) -> Survey:
    """[TGT-64] Note an answer. Of a vnode, the first one stays, so that the survey ends."""
    if isinstance(report, Inventory):
        return replace(survey, inventories=survey.inventories.set(report.disk.broker, report))
    first = survey.audits.get(report.vnode)
    kept = report if first is None else _without_expired(first, report)
    return replace(survey, audits=survey.audits.set(report.vnode, kept))


def _without_expired(first: Audited, other: Audited) -> Audited:
    """Drop the segments that another answer shows as expired. Nobody will heal their copies."""
    # A range that the other answer lacks may have moved to another vnode, so its segments stay.
    oldest = {segment.id.range_id: segment.id.seq for segment in reversed(other.segments)}
    listed = (each for each in first.segments if each.id.seq >= oldest.get(each.id.range_id, 0))
    return replace(first, segments=tuple(listed))


def questions(settings: Settings, request: RequestId, survey: Survey) -> Sends:
    """[TGT-64] Ask the vnodes that have not answered, or if all have, the brokers."""
    if vnodes := _silent_vnodes(settings, survey):
        return tuple(Send(vnode, Audit(request)) for vnode in vnodes)
    if brokers := _silent_brokers(settings, survey):
        return tuple(Send(broker, ListCopies(request)) for broker in brokers)
    if lagging := _lagging_brokers(settings, survey):
        audits = tuple(Send(vnode, Audit(request)) for vnode in sorted(survey.audits))
        return tuple(Send(broker, ListCopies(request)) for broker in lagging) + audits
    return ()


def verdict(settings: Settings, survey: Survey) -> Health:
    """[TGT-64] List all that keeps healing from being finished."""
    if vnodes := _silent_vnodes(settings, survey):
        return Health(tuple(Obstacle(Reason.SILENT, vnode) for vnode in vnodes))
    # A dead broker is an obstacle even if it has no copies: the next segment may be put on it.
    obstacles = [Obstacle(Reason.SILENT, broker) for broker in _silent_brokers(settings, survey)]
    for vnode in sorted(survey.audits):
        obstacles += _obstacles_at(survey, survey.audits[vnode])
    return Health(tuple(obstacles))


def _obstacles_at(survey: Survey, audit: Audited) -> Iterator[Obstacle]:
    membership = survey.membership
    knows_disks = all(
        audit.disks.get(broker) == inventory.disk
        for broker, inventory in survey.inventories.items()
    )
    if audit.membership != membership or not knows_disks:
        # The vnode could still open a segment on a lost disk, which would not survive another loss.
        yield Obstacle(Reason.BEHIND, audit.vnode)
    for segment in audit.segments:
        for disk in segment.replicas:
            if disk.broker in membership.retired:
                yield Obstacle(Reason.RETIRED, disk.broker, segment.id)
            elif reason := _flaw_of(survey.inventories.get(disk.broker), disk, segment):
                yield Obstacle(reason, disk.broker, segment.id)


def _flaw_of(inventory: Inventory | None, disk: Disk, segment: Segment) -> Reason | None:
    """Return what is wrong with a replica's copy. A copy of an active segment is allowed to lag."""
    if inventory is None:
        return Reason.SILENT
    if inventory.disk != disk:
        return Reason.LOST
    report = inventory.copies.get(segment.id)
    if report is not None and report.status is Status.DAMAGED:
        return Reason.DAMAGED
    end = segment.start if report is None else report.end
    return Reason.SHORT if segment.seal is not None and end < segment.seal.end else None


def _silent_vnodes(settings: Settings, survey: Survey) -> list[VnodeId]:
    # A vnode that has handed topics over names their new owner in its ring, so none is missed.
    ring = settings.first_ring.union(*(audit.ring for audit in survey.audits.values()))
    return [vnode for vnode in sorted(ring) if vnode not in survey.audits]


def _silent_brokers(settings: Settings, survey: Survey) -> list[Broker]:
    brokers = survey.membership.in_service(settings)
    return [broker for broker in brokers if broker not in survey.inventories]


def _lagging_brokers(settings: Settings, survey: Survey) -> list[Address]:
    """Return the brokers with short copies, if nothing else is in the way.

    A seal needs only a majority, so a busy cluster always has a copy that is short for a few ticks.
    If the check did not wait for those that it has seen, it would never say yes.
    """
    obstacles = verdict(settings, survey).obstacles
    if any(obstacle.reason is not Reason.SHORT for obstacle in obstacles):
        return []
    return sorted({obstacle.node for obstacle in obstacles})
