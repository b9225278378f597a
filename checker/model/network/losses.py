"""What faults have destroyed in a run, and whether each loss was within the promise.

A loss is weighed once, when it happens. If the protocol later lists a disk that is gone, or gives a
copy up by itself, that is its own doing and excuses nothing.
"""

from collections.abc import Collection

from malachi_model.checker.model.network.actions import DamageCopy, LoseDisk, Stop
from malachi_model.checker.model.network.transport import Played
from malachi_model.checker.model.network.truth import Truth
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Disk, Segment
from malachi_model.spec.vocabulary import Broker, SegmentId


class Losses:
    """Follows the faults of one run."""

    def __init__(self, truth: Truth) -> None:
        self.truth = truth
        self.majority = truth.settings.replicas // 2 + 1
        self.disks: set[Disk] = set()
        """The disks that were replaced by blank ones, and those of dead brokers."""
        self.forfeited: set[SegmentId] = set()
        """The segments that a fault has left without a majority. Nothing is promised for them."""
        self._damaged: set[tuple[Disk, SegmentId]] = set()

    def observe(self, played: Played) -> None:
        """Take note of the step that the network has just taken."""
        if played.message is not None or not isinstance(played.before, Store):
            return
        disk = played.before.disk
        match played.action:
            case LoseDisk() | Stop(is_final=True):
                self.forfeited |= self._in_need_of({disk})
                self.disks.add(disk)
            case DamageCopy(_, segment_id):
                self.forfeited |= self._in_need_of({disk}) & {segment_id}
                self._damaged.add((disk, segment_id))
            case _:
                pass

    def allows(self, broker: Broker, segment_id: SegmentId | None = None) -> bool:
        """Whether the promise covers it if a broker loses its disk, or its copy of a segment."""
        in_need = self.forfeited_without({broker})
        return not in_need if segment_id is None else segment_id not in in_need

    def forfeited_without(self, brokers: Collection[Broker]) -> set[SegmentId]:
        """Return the segments that would be left without a majority if these brokers died now."""
        return self._in_need_of({self.truth.stores[each].disk for each in brokers} - self.disks)

    def _in_need_of(self, disks: set[Disk]) -> set[SegmentId]:
        return {
            segment.id
            for segment in self.truth.listed()
            if not disks.isdisjoint(segment.replicas)
            and len(self.intact(segment) - disks) < self.majority
        }

    def intact(self, segment: Segment, down: Collection[Broker] = ()) -> set[Disk]:
        """Return the listed disks that are not down, and whose copies no fault has destroyed."""
        return {
            disk
            for disk in segment.replicas
            if disk not in self.disks
            and disk.broker not in down
            and ((disk, segment.id) not in self._damaged or self.truth.is_whole(disk, segment))
        }

    def has_majority(self, segment: Segment, down: Collection[Broker]) -> bool:
        """Whether a majority of a segment's copies is intact, on brokers that are not down."""
        return len(self.intact(segment, down)) >= self.majority
