"""Where copies belong: the replicas of a new segment, and the next move of healing."""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from malachi_model.reference.placing import domains_covered, ranking
from malachi_model.reference.target.values import Disk, Policy, Segment, Settings
from malachi_model.spec.replies import InsufficientDomains
from malachi_model.spec.vocabulary import Broker, SegmentId


def choose_brokers(
    settings: Settings,
    policy: Policy,
    segment_id: SegmentId,
    suspects: Collection[Broker],
    disputed: Collection[Broker] = (),
) -> tuple[Broker, ...] | InsufficientDomains:
    """[TGT-23] Choose the brokers of a new segment; the first is its primary.

    Each choice takes the broker with the highest `merit`, and among equals follows the segment's
    ranking. Suspected brokers fill the set if need be: with a smaller set, a single disk could
    acknowledge a record.
    """
    others = list(ranking(segment_id, (disk.broker for disk in settings.first_disks)))
    chosen: list[Broker] = []
    while len(chosen) < settings.replicas:
        best = max(
            others,
            key=lambda broker: merit(settings, policy, [*chosen, broker], suspects, disputed),
        )
        chosen.append(best)
        others.remove(best)
    covered = _domains(settings, policy, chosen)
    if policy.min_domains is not None and covered < policy.min_domains:
        return InsufficientDomains(covered, policy.min_domains)
    return tuple(chosen)


class Merit(NamedTuple):
    """What speaks for a broker as the next replica, the most important reason first."""

    keeps_policy: bool
    is_usable: bool
    domains: int
    is_unsuspected: bool


def merit(
    settings: Settings,
    policy: Policy,
    brokers: Sequence[Broker],
    suspects: Collection[Broker],
    disputed: Collection[Broker],
) -> Merit:
    """[TGT-23] Rate the last of some brokers as the next replica after the others.

    The `disputed` brokers are those of the `suspects` that may well be running.
    """
    *earlier, broker = brokers
    domains = _domains(settings, policy, brokers)
    # Once a majority is chosen, a hard policy comes before suspicion. Otherwise a spare broker in
    # one rack would take the place of a restarting one in another, and the segment be refused.
    has_majority = len(earlier) > settings.replicas // 2
    reachable = domains + settings.replicas - len(brokers)
    keeps_policy = not has_majority or reachable >= (policy.min_domains or 0)
    # A frontend only has to reach the primary. If it could keep a follower away, then a coordinator
    # that reaches this broker would close one segment after another to bring it in.
    is_usable = broker not in suspects or (len(earlier) > 0 and broker in disputed)
    return Merit(keeps_policy, is_usable, domains, broker not in suspects)


def most_domains(settings: Settings, policy: Policy, brokers: Iterable[Broker]) -> int:
    """[TGT-58] Return how many domains a segment on some of these brokers can span."""
    return min(settings.replicas, _domains(settings, policy, brokers))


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
            if not keeps_domains(settings, policy, segment, old, disk_of[broker]):
                continue
            covered = _domains(settings, policy, [*kept, broker])
            if (gain := (old in gone, covered)) > best_gain:
                best, best_gain = (old, disk_of[broker]), gain
    return best


def keeps_domains(
    settings: Settings, policy: Policy, segment: Segment, old: Disk, new: Disk
) -> bool:
    """[TGT-26, TGT-48] Whether a move leaves a segment the domains that a hard policy demands.

    A hard policy would rather wait for a rack than have two copies in another.
    """
    if policy.min_domains is None:
        return True
    before = [disk.broker for disk in segment.replicas]
    after = [new.broker if disk == old else disk.broker for disk in segment.replicas]
    needed = min(_domains(settings, policy, before), policy.min_domains)
    return _domains(settings, policy, after) >= needed


def _domains(settings: Settings, policy: Policy, brokers: Iterable[Broker]) -> int:
    return domains_covered(brokers, policy.spread_by, settings.attributes)
