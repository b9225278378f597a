"""What faults have destroyed in a run, and whether each loss was within the promise.

A loss is weighed once, when it happens. If the protocol later lists a disk that is gone, or gives a
copy up by itself, that is its own doing and excuses nothing. A loss that a yes of health has
permitted excuses nothing either, whatever it destroys.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from malachi_model.checker.model.network.actions import DamageCopy, LoseDisk, Stop
from malachi_model.checker.model.network.transport import Network, Played
from malachi_model.checker.model.network.truth import Truth
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Disk, Segment
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.vocabulary import Broker, SegmentId, VnodeId


class Proposed(NamedTuple):
    """One proposal of a head. If it is dropped, the next one has the same segment id."""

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
        """The disks that were replaced by blank ones, and those of dead brokers."""
        self.damaged: set[tuple[Disk, SegmentId]] = set()
        self.whole_copies: dict[SegmentId, dict[Disk, int]] = {}
        """The whole copies that faults have destroyed, each with its segment's moves by then."""
        self.count = 0
        """How many losses there were, without those of drained brokers."""
        self._forfeited: set[Stake] = set()
        self._opened: set[Proposed] = set()
        self._drained: set[Broker] = set()
        self._count_at_yes = -1

    @property
    def forfeited(self) -> set[SegmentId]:
        """The segments that a fault has left without a majority. Nothing is promised for them."""
        return self.segments_among(self._forfeited)

    @property
    def is_permitted(self) -> bool:
        """Whether health has said yes, and nothing has been lost since it was asked."""
        return self._count_at_yes == self.count and self.truth.settings.replicas > self.majority

    def note_fault(self, played: Played) -> None:
        """Weigh a step if it is a loss. The truth must still have the store from before it."""
        if not isinstance(played.before, Store):
            return
        disk = played.before.disk
        match played.action:
            case LoseDisk() | Stop(is_final=True):
                self._forfeited |= self._in_need_of({disk})
                self._note_loss(disk, self.truth.listed())
                self.disks.add(disk)
            case DamageCopy(_, segment_id):
                self._forfeited |= self._in_need_of({disk}) & {segment_id}
                self._note_loss(disk, (it for it in self.truth.listed() if it.id == segment_id))
                self.damaged.add((disk, segment_id))
            case _:
                pass

    def _note_loss(self, disk: Disk, segments: Iterable[Segment]) -> None:
        self.count += disk.broker not in self._drained
        for segment in segments:
            if self.truth.is_whole(disk, segment):
                self.whole_copies.setdefault(segment.id, {})[disk] = segment.moves

    def note_opening(self, before: Vnode, head: Segment) -> None:
        """Note which of a vnode's proposals has become a head."""
        for proposed in _proposals_of(before):
            if (proposed.head.id, proposed.head.replicas) == (head.id, head.replicas):
                self._opened.add(proposed)

    def note_joining(self, disk: Disk) -> None:
        """Count it as a loss if an operator adds a disk that is gone."""
        self.count += self.is_lost(disk)

    def note_yes(self, count: int, retired: Iterable[Broker]) -> None:
        """Note a yes of health, with the `count` and the retired brokers at its request."""
        self._count_at_yes = max(self._count_at_yes, count)
        self._drained.update(retired)

    def is_lost(self, disk: Disk) -> bool:
        """Whether a disk is gone, or has never been there."""
        store = self.truth.stores.get(disk.broker)
        return store is None or store.disk != disk or disk in self.disks

    def allows(self, broker: Broker, segment_id: SegmentId | None = None) -> bool:
        """Whether the promise covers it if a broker loses its disk, or its copy of a segment."""
        in_need = self.forfeited_without({broker})
        return not in_need if segment_id is None else segment_id not in in_need

    def forfeited_without(self, brokers: Collection[Broker]) -> set[Stake]:
        """Return what would be left without a majority if these brokers died now."""
        return self._in_need_of({self.truth.stores[each].disk for each in brokers} - self.disks)

    def segments_among(self, stakes: Iterable[Stake]) -> set[SegmentId]:
        """Return the segments, and the heads of those proposals that have opened by now."""
        return {
            stake.head.id if isinstance(stake, Proposed) else stake
            for stake in stakes
            if not isinstance(stake, Proposed) or stake in self._opened
        }

    def _in_need_of(self, disks: set[Disk]) -> set[Stake]:
        disks = {disk for disk in disks if disk.broker not in self._drained}
        if not disks or (self.is_permitted and len(disks) == 1):
            return set()
        stakes: set[Stake] = {each.id for each in self.truth.listed() if self._needs(each, disks)}
        for node in self.network.nodes.values():
            if isinstance(node, Vnode):
                stakes.update(it for it in _proposals_of(node) if self._needs(it.head, disks))
        return stakes

    def _needs(self, segment: Segment, disks: set[Disk]) -> bool:
        left = self.intact(segment) - disks
        if len(left) >= self.majority:
            return False
        if not disks.isdisjoint(segment.replicas):
            return True
        # Faults have taken the listed copies, so one that a move has left behind is the source.
        holders = self.holders(segment)
        return holders.isdisjoint(left) and not holders.isdisjoint(disks)

    def holders(self, segment: Segment) -> set[Disk]:
        """Return the disks that have a whole copy of a sealed segment, listed or not."""
        disks = {store.disk for store in self.truth.stores.values()} - self.disks
        return {disk for disk in disks if self.truth.is_whole(disk, segment)}

    def intact(self, segment: Segment, down: Collection[Broker] = ()) -> set[Disk]:
        """Return the listed disks that are not down, and whose copies no fault has destroyed."""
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
