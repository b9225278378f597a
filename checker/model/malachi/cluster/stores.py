"""The brokers' copies of segments: how a step reads, changes, fences and deletes them."""

from collections.abc import Hashable, Iterable, Sequence
from typing import Literal

from malachi_model.checker.model.malachi.cluster.network import Network
from malachi_model.checker.model.malachi.cluster.registry import arrival
from malachi_model.checker.model.malachi.cluster.state import Setup, Wipe, segment_name
from malachi_model.checker.model.malachi.cluster.variables import DISKS, segment_entry
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.internal_events import Copied, Removed, Wiped
from malachi_model.checker.rules.rules import Copies, Rules
from malachi_model.reference import calling, vnodes
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import Broker, ByteSize, Offset, Record, Segment, SegmentId

NO_COPIES: Copies = Map()


class Stores(Network):
    """Changes the copies on the disks, and reports what that means for their records."""

    def __init__(self, setup: Setup, rules: Rules, variables: Sequence[Hashable]) -> None:
        super().__init__(setup, rules, variables)
        self._has_lost = False
        """Whether a copy or the listing of a segment may have lost a record in this step."""

    def copies(self, segment_id: SegmentId) -> Copies:
        """Return the copies of a segment."""
        return self.disks.get(segment_id, NO_COPIES)

    def records_of(self, segment_id: SegmentId, view: View) -> tuple[Record, ...]:
        """Return the records in any copy of a segment, up to its sealed end in `view`."""
        segment = segment_entry(view, segment_id)
        edge = None if segment is None else edge_of(segment)
        held = (each for _, log in sorted(self.copies(segment_id).items()) for each in log.records)
        return tuple(dict.fromkeys(each for each in held if edge is None or each.offset < edge))  # type: ignore[operator] # a stored record has an offset

    def change_copy(self, change: Copied) -> None:
        """Apply and emit a change to a broker's copy. If `change.log` is None, the copy is gone."""
        self.emit(change)
        copies = self.copies(change.segment_id)
        if change.log is not None:
            copies = copies.set(change.broker, change.log)
        elif change.broker in copies:
            copies = copies.delete(change.broker)
        if copies:
            self.variables[DISKS] = self.disks.set(change.segment_id, copies)
        elif change.segment_id in self.disks:
            self.variables[DISKS] = self.disks.delete(change.segment_id)
        # A record may be lost unless the old records are a prefix of the new ones.
        old, new = (() if each is None else each.records for each in (change.before, change.log))
        self._has_lost |= new[: len(old)] != old

    def set_copy(
        self,
        action: Literal["copy", "fence", "drop"],
        segment_id: SegmentId,
        broker: Broker,
        log: Log | None,
    ) -> None:
        """Set one broker's copy to `log`, or remove it if None; `action` labels the event."""
        old = self.copies(segment_id).get(broker)
        self.change_copy(Copied(action, broker, segment_id, old, log))

    def remove(self, segment_id: SegmentId, brokers: Iterable[Broker]) -> None:
        """Make the given brokers delete their copies of a segment."""
        for broker in brokers:
            held = self.copies(segment_id).get(broker)
            if (left := self.rules.remove(held)) != held:
                self.set_copy("drop", segment_id, broker, left)
            self.emit(Removed(held, left))

    def report_copy_counts(self) -> None:
        """Tell the observer how many listed replicas hold each record of a listed segment.

        Called after an acknowledgement, and after whatever may lower that number.
        """
        self._has_lost = False
        found: dict[bytes, facts.Copies] = {}
        for segment_id, copies in sorted(self.disks.items()):
            if (segment := segment_entry(self.control, segment_id)) is None:
                continue
            edge, replicas = edge_of(segment), {*segment.replica_set}
            held: dict[bytes, set[Broker]] = {}
            for broker, log in copies.items():
                # Count only the records between the segment's start and its sealed end.
                first = max(0, segment.start_offset - log.start)
                for each in log.records[first : None if edge is None else max(0, edge - log.start)]:
                    held.setdefault(each.value, set()).add(broker)
            for value, brokers in held.items():
                own = facts.Copies(len(brokers & replicas), len(replicas), segment_id)
                found[value] = max(own, found.get(value, own))
        self.report(facts.OnDisks(Map(found)))

    def fenced_end(self, record: Record) -> Offset | None:
        """Return where a record's segment ends, if a fenced copy holds the record; else None.

        Until the seal its open copies count too: a fenced minority stops no acknowledgement.
        """
        ends: list[Offset] = []
        for segment_id, copies in self.disks.items():
            fenced = [log for log in copies.values() if log.fenced]
            if any(each.value == record.value for log in fenced for each in log.records):
                listed = vnodes.merged(self.control).segments.get(segment_id)
                is_active = listed is not None and listed.length is None
                ends += (log.end for log in (copies.values() if is_active else fenced))
        return max(ends, default=None)

    def fence_copy(
        self, who: str, segment_id: SegmentId, broker: Broker, start: Offset
    ) -> tuple[Offset, ByteSize]:
        """Let `who` fence a broker's copy; return its end and size. A damaged one seems empty."""
        held = self.copies(segment_id).get(broker)
        log, end, size = calling.fence_copy(self.rules.fence, held, start)
        self.set_copy("fence", segment_id, broker, log)
        self.report(facts.Fenced(who, segment_id))
        if (segment_id, broker) in self.surroundings.damaged:
            end, size = start, ByteSize(0)
        self.detail(
            f"{who}'s fence closes {segment_name(segment_id)} at {broker}, where it ends at {end}"
        )
        return end, size

    def _order_wipes(self, segment_id: SegmentId, segment: Segment | None) -> None:
        """Tell every broker that has a copy of a segment, or should have one, to delete it."""
        replicas, start = (segment.replica_set, segment.start_offset) if segment else ((), None)
        if segment and segment.length is None and replicas and not self.setup.has_instant_delivery:
            wipe = Wipe(replicas, frozenset(), segment.start_offset)
            self.set_callers(wipes=self.callers.wipes.set(segment_id, wipe))
        for broker in sorted({*self.copies(segment_id), *replicas}):
            self.order(wipe_arrives, segment_id, broker, start)


@arrival
def wipe_arrives(
    cluster: Stores, segment_id: SegmentId, broker: Broker, start: Offset | None
) -> None:
    """If the request is delivered, let a broker delete its copy of a deleted topic's segment."""
    if not cluster.is_delivered(broker, "wipe", segment_id):
        return
    if broker in cluster.copies(segment_id):
        cluster.emit(Wiped(segment_id, broker))
        cluster.remove(segment_id, (broker,))
    # Under rules that keep a fence after a deletion, a broker without a copy gets one too.
    elif start is not None and (left := cluster.rules.remove(Log(start))):
        cluster.set_copy("drop", segment_id, broker, left)
    if not cluster.setup.has_instant_delivery and (wipe := cluster.callers.wipes.get(segment_id)):
        wiped = wipe.wiped | {broker}.intersection(wipe.replicas)
        wipes = cluster.callers.wipes.set(segment_id, wipe._replace(wiped=wiped))
        cluster.set_callers(wipes=wipes.delete(segment_id) if wiped == {*wipe.replicas} else wipes)
