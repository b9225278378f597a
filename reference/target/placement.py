"""Where copies belong: the replicas of a new segment, and the next move of healing."""

from collections.abc import Collection, Iterable

from malachi_model.reference.placing import domains_covered, ranking
from malachi_model.reference.target.values import Disk, Policy, Segment, Settings
from malachi_model.spec.replies import InsufficientDomains
from malachi_model.spec.vocabulary import Broker, SegmentId


def choose_brokers(
    settings: Settings, policy: Policy, segment_id: SegmentId, suspects: Collection[Broker]
) -> tuple[Broker, ...] | InsufficientDomains:
    """[TGT-23] Choose the brokers of a new segment; the first is its primary.

    Each choice prefers a broker that is not suspected, then a new domain, then the segment's
    ranking. Suspected brokers fill the set if need be: with a smaller set, a single disk could
    acknowledge a record.
    """
    others = list(ranking(segment_id, (disk.broker for disk in settings.first_disks)))
    chosen: list[Broker] = []
    while len(chosen) < settings.replicas:
        best = max(
            others,
            key=lambda broker: (
                broker not in suspects,
                _domains(settings, policy, [*chosen, broker]),
            ),
        )
        chosen.append(best)
        others.remove(best)
    covered = _domains(settings, policy, chosen)
    if policy.min_domains is not None and covered < policy.min_domains:
        return InsufficientDomains(covered, policy.min_domains)
    return tuple(chosen)


def best_move(
    settings: Settings,
    policy: Policy,
    segment: Segment,
    gone: Collection[Disk],
    live: Collection[Disk],
) -> tuple[Disk, Disk] | None:
    """[TGT-48] Return the replica to replace and its new disk, or None if no move helps.

    A move helps if it replaces a disk that is gone, or else if the segment then spans more domains.
    """
    if not gone and policy.spread_by is None:
        return None
    disk_of = {disk.broker: disk for disk in live}
    ranked = ranking(segment.id, disk_of)
    spanned = _domains(settings, policy, (disk.broker for disk in segment.replicas))
    best, best_gain = None, (False, spanned)
    for old in segment.replicas:
        kept = [disk.broker for disk in segment.replicas if disk != old]
        for broker in ranked:
            if broker in kept or disk_of[broker] == old:
                continue
            covered = _domains(settings, policy, [*kept, broker])
            if policy.min_domains is not None and covered < min(spanned, policy.min_domains):
                # A hard policy would rather wait for a rack than have two copies in another.
                continue
            if (gain := (old in gone, covered)) > best_gain:
                best, best_gain = (old, disk_of[broker]), gain
    return best


def _domains(settings: Settings, policy: Policy, brokers: Iterable[Broker]) -> int:
    return domains_covered(brokers, policy.spread_by, settings.attributes)
