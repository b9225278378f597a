"""What faults have destroyed in a run, and whether the protocol still has to survive it.

No protocol survives the loss of most copies of a segment. For example, a segment on b1, b2 and b3
may lose b1. If it also loses b2 before b1's copy is rebuilt, the segment is *forfeited*, which
means that its records and its liveness are no longer guaranteed.

Each loss is assessed once, when it happens. If the protocol later puts a lost disk into a replica
set, or deletes a copy by itself, that is its own doing and excuses nothing. After a health check
has reported a healthy result, the next loss of one disk forfeits nothing, whatever it destroys,
because the operator was told that this loss is safe.

A vnode first *proposes* a segment, and opens it once the replicas have answered. A loss in between
can already leave the proposed segment without a majority, so proposals are assessed too. A *move*
replaces one replica of a sealed segment. `truth.listed()` yields the segments that are in the
metadata now, and `truth.is_whole` says whether a disk has all records of a sealed segment.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from malachi_model.extensions.target.model.invariants.truth import Truth
from malachi_model.extensions.target.model.simulator.actions import DamageCopy, LoseDisk, Stop
from malachi_model.extensions.target.model.simulator.transport import Network, Played
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Disk, Segment
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.vocabulary import Broker, SegmentId, VnodeId


class Proposed(NamedTuple):
    """A segment that a vnode has proposed to open. If it is dropped, the next has the same id."""

    vnode: VnodeId
    number: int
    head: Segment


Stake = SegmentId | Proposed
"""What a loss can leave without a majority."""


class Losses:
    """Follows the faults of one run."""

    def __init__(self, network: Network, truth: Truth) -> None:
        self.network = network
        self.truth = truth
        self.majority = truth.settings.replicas // 2 + 1
        self.disks: set[Disk] = set()
        """The disks that were replaced by empty ones, and those of dead brokers."""
        self.damaged: set[tuple[Disk, SegmentId]] = set()
        """The copies that a fault has ever damaged, even if they were healed since."""
        self.whole_copies: dict[SegmentId, dict[Disk, int]] = {}
        """The complete copies that faults have destroyed, each with its segment's `moves` then."""
        self.count = 0
        """How many losses there were, without those of drained brokers."""
        self._forfeited: set[Stake] = set()
        self._opened: set[Proposed] = set()
        """The proposals that have become real segments."""
        self._drained: set[Broker] = set()
        """The brokers that were retired before a healthy result, and so may be switched off."""
        self._count_at_yes = -1
        """What `count` was when the latest health check with a healthy result was requested.

        It is -1, which no count equals, until there is such a result.
        """

    @property
    def forfeited(self) -> set[SegmentId]:
        """The segments that a fault has left without a majority. Nothing is guaranteed for them."""
        return self.segments_among(self._forfeited)

    @property
    def is_permitted(self) -> bool:
        """Whether a healthy result permits the loss of one more disk.

        It does if nothing was lost since that health check was requested, and if a segment has more
        replicas than a majority needs.
        """
        return self._count_at_yes == self.count and self.truth.settings.replicas > self.majority

    def note_fault(self, played: Played) -> None:
        """Record a step if it destroys a disk or a copy. Call this before the truth is updated."""
        if not isinstance(played.before, Store):
            return
        disk = played.before.disk
        match played.action:
            case LoseDisk() | Stop(is_final=True):
                self._forfeited |= self._forfeited_by_loss_of({disk})
                self._note_loss(disk, self.truth.listed())
                self.disks.add(disk)
            case DamageCopy(_, segment_id):
                self._forfeited |= self._forfeited_by_loss_of({disk}) & {segment_id}
                self._note_loss(disk, (it for it in self.truth.listed() if it.id == segment_id))
                self.damaged.add((disk, segment_id))
            case _:
                pass

    def _note_loss(self, disk: Disk, segments: Iterable[Segment]) -> None:
        """Count one loss on a disk, and record which complete copies of `segments` it destroys."""
        if disk.broker not in self._drained:
            self.count += 1
        for segment in segments:
            if self.truth.is_whole(disk, segment):
                self.whole_copies.setdefault(segment.id, {})[disk] = segment.moves

    def note_opening(self, before: Vnode, head: Segment) -> None:
        """Record which of a vnode's proposals has become the new active segment `head`."""
        for proposed in _proposals_of(before):
            if (proposed.head.id, proposed.head.replicas) == (head.id, head.replicas):
                self._opened.add(proposed)

    def note_joining(self, disk: Disk) -> None:
        """Count it as a loss if an operator adds a disk that is gone."""
        if self.is_lost(disk):
            self.count += 1

    def note_yes(self, count: int, retired: Iterable[Broker]) -> None:
        """Record a healthy result, with `self.count` and the retired brokers as of its request."""
        self._count_at_yes = max(self._count_at_yes, count)
        self._drained.update(retired)

    def is_lost(self, disk: Disk) -> bool:
        """Whether a disk is gone, or has never been there."""
        store = self.truth.stores.get(disk.broker)
        return store is None or store.disk != disk or disk in self.disks

    def allows(self, broker: Broker, segment_id: SegmentId | None = None) -> bool:
        """Whether a broker can lose its disk, or its copy of one segment, and forfeit nothing."""
        forfeited = self.forfeited_without({broker})
        return not forfeited if segment_id is None else segment_id not in forfeited

    def forfeited_without(self, brokers: Collection[Broker]) -> set[Stake]:
        """Return what would be left without a majority if these brokers died now."""
        return self._forfeited_by_loss_of(
            {self.truth.stores[each].disk for each in brokers} - self.disks
        )

    def segments_among(self, stakes: Iterable[Stake]) -> set[SegmentId]:
        """Return the ids of the segments among `stakes`. A proposal counts once it has opened."""
        return {
            stake.head.id if isinstance(stake, Proposed) else stake
            for stake in stakes
            if not isinstance(stake, Proposed) or stake in self._opened
        }

    def _forfeited_by_loss_of(self, disks: set[Disk]) -> set[Stake]:
        """Return the segments and proposals that losing these disks now would forfeit."""
        disks = {disk for disk in disks if disk.broker not in self._drained}
        # A healthy result has told the operator that this loss is safe, so it excuses nothing.
        if not disks or (self.is_permitted and len(disks) == 1):
            return set()
        stakes: set[Stake] = {each.id for each in self.truth.listed() if self._needs(each, disks)}
        for node in self.network.nodes.values():
            if isinstance(node, Vnode):
                stakes.update(it for it in _proposals_of(node) if self._needs(it.head, disks))
        return stakes

    def _needs(self, segment: Segment, disks: set[Disk]) -> bool:
        """Whether a segment needs these disks for its majority, or for its last complete copy."""
        left = self.intact(segment) - disks
        if len(left) >= self.majority:
            return False
        if not disks.isdisjoint(segment.replicas):
            return True
        # The disks are not in the replica set, but faults have hit the copies that are. A stale
        # copy that a move has left behind may then be the only one that healing can read.
        holders = self.holders(segment)
        return holders.isdisjoint(left) and not holders.isdisjoint(disks)

    def holders(self, segment: Segment) -> set[Disk]:
        """Return the disks with a complete copy of a sealed segment, in its replica set or not."""
        disks = {store.disk for store in self.truth.stores.values()} - self.disks
        return {disk for disk in disks if self.truth.is_whole(disk, segment)}

    def intact(self, segment: Segment, down: Collection[Broker] = ()) -> set[Disk]:
        """Return the replicas of a segment that are not `down`, and have an intact copy."""
        return {
            disk
            for disk in segment.replicas
            if not self.is_lost(disk)
            and disk.broker not in down
            and ((disk, segment.id) not in self.damaged or self.truth.is_whole(disk, segment))
        }

    def has_majority(self, segment: Segment, down: Collection[Broker]) -> bool:
        """Whether a majority of a segment's copies is intact, on brokers that are not down."""
        return len(self.intact(segment, down)) >= self.majority


def _proposals_of(vnode: Vnode) -> Iterator[Proposed]:
    return (Proposed(vnode.name, each.number, each.head) for each in vnode.proposals.values())
