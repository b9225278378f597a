"""Draws a cluster as a tree of boxes, which the web page and the terminal each lay out.

From top to bottom: the control plane, the frontends with their messages, the brokers' logs, and all
other participants. A frontend's view is drawn like the control plane, so that the two can be
compared.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from malachi_model.checker.report.malachi.runs.notation import range_text, segment_text
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.tools.explorer.views import snapshots
from malachi_model.extensions.tools.explorer.views.marks import Mark, worst
from malachi_model.extensions.tools.explorer.views.snapshots import (
    CONSUMERS,
    LEFT,
    PRIMARY,
    DrawnCluster,
    StoredRecord,
)
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import merged
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Command
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import ConsumeCursor, RangeId, Record, Segment, SegmentId, State

MOST_RECORDS = 12
"""The most records of a log that are drawn. A longer log shows only its last records."""
FRONTEND_ROWS = {
    "view": "A frontend's cached copy of the control plane's metadata. It may be out of date.",
    "writes to": "The segment to which a frontend sends the next batch of a range.",
    "counter": "A frontend's guess of the next offset in a range.",
    "pending roll": "A segment that the frontend has decided to end, but has not yet sealed.",
    "awaits": "A fence that the frontend has sent, and whose answer it has not yet got.",
    "unrecovered": "A range whose end the frontend could not learn, so it refuses consumers.",
    "journal": "A frontend's own commands since its last refresh.",
    "places on": "The brokers among which a frontend chooses the replicas of a new segment.",
}
"""What each row of a frontend's box means."""
NO_COPY = "no copy"
GONE = {
    "fact": ("fact", "none"),
    "listed": ("nothing", "not listed"),
    "latch": ("nothing", "none"),
    "copy": ("nothing", "no copy"),
    "record": ("nothing", "none"),
}
"""The placeholder to draw where an element of the picture has disappeared.

It maps each kind of box to the placeholder's kind and text.
"""


@dataclass(slots=True)
class Box:
    """One element of the picture, which may contain other boxes."""

    kind: str
    title: str = ""
    text: str = ""
    boxes: list[Box] = field(default_factory=list)
    style: str = ""
    note: str = ""
    """A remark on how the box relates to the rest of the picture.

    The remark may change between steps while the box's own content does not.
    """
    is_changed: bool = False
    was: str = ""


def mark_changes(now: list[Box], before: list[Box]) -> None:
    """Mark the boxes in `now` that differ from `before`; add placeholders for vanished ones."""
    known = dict(_with_keys(before))
    for key, box in _with_keys(now):
        old = known.get(key)
        if old is None:
            box.is_changed = not box.boxes or box.kind == "read"
        elif (old.text, old.style) != (box.text, box.style):
            box.is_changed, box.was = True, old.text if box.kind == "fact" else ""
        titles = {each.title for each in box.boxes}
        for each in () if old is None else old.boxes:
            if each.kind in GONE and each.title not in titles and _is_gone(each, box):
                kind, text = GONE[each.kind]
                title = f"offset {each.title}" if each.kind == "record" else each.title
                box.boxes.append(Box(kind, title, text))
        if old is not None or not box.is_changed:
            mark_changes(box.boxes, [] if old is None else old.boxes)


def _is_gone(box: Box, parent: Box) -> bool:
    """Whether a box that is no longer drawn stood for something. A long log only hides records."""
    if box.kind == "record":
        is_cut = any("earlier record" in each.text for each in parent.boxes)
        return box.style != "missing" and not is_cut
    return box.title != NO_COPY


def _with_keys(boxes: list[Box]) -> Iterator[tuple[object, Box]]:
    """Yield each box with a key that identifies it in the next picture too."""
    seen = Counter[tuple[str, str]]()
    for box in boxes:
        seen[box.kind, box.title] += 1
        yield (box.kind, box.title, seen[box.kind, box.title]), box


def draw_clusters(*clusters: DrawnCluster, has_ranges: bool = False) -> list[list[Box]]:
    """Return a picture (a list of boxes) of each cluster, with the same detail in all.

    Ranges are drawn if there are several, or if `has_ranges` is set.
    """
    views = [front.view for each in clusters for front in each.frontends.values()]
    views += [each.plane for each in clusters if each.plane is not None]
    listed = [merged(view) for view in views]
    ranges = {each for one in listed for each in one.ranges}
    ranges |= {each.range_id for cluster in clusters for each in cluster.copies}
    sets = {(each, one.replica_set) for some in listed for each, one in some.segments.items()}
    has_topics = len({each.topic for each in ranges}) > 1 or any(len(v.vnodes) > 1 for v in views)
    # `dict(sets)` is shorter if a segment is listed with two different sets of replicas.
    has_sets = has_topics or len(sets) > len(dict(sets)) or any(each.brokers for each in clusters)
    detail = Detail(has_topics, has_topics or has_ranges or len(ranges) > 1, has_sets)
    return [list(ClusterDrawing(each, detail).boxes()) for each in clusters]


@dataclass(frozen=True, slots=True)
class Detail:
    """The level of detail in a picture: whether it names topics, ranges and replicas."""

    has_topics: bool
    has_ranges: bool
    has_replicas: bool
    range_name: Callable[[RangeId], str] = range_text
    segment_name: Callable[[SegmentId], str] = segment_text

    def describe_segment(self, segment: Segment) -> str:
        """Describe a segment as the control plane or a view lists it."""
        start, edge = segment.start_offset, edge_of(segment)
        said = f"sealed {start} → {'?' if edge is None else edge}"
        said = f"open from {start}" if segment.state is State.ACTIVE else said
        return said + f" on {' '.join(segment.replica_set) or 'no broker'}" * self.has_replicas

    def describe_command(self, command: Command) -> str:
        """Describe a command in a frontend's journal."""
        segment_id = getattr(command, "segment_id", None)
        verb = command.tag.replace("_segment", "").replace("ed_at", "ed_topic").replace("_", " ")
        return verb if segment_id is None else f"{verb} {self.segment_name(segment_id)}"


class ClusterDrawing:
    """Draws one cluster."""

    def __init__(self, cluster: DrawnCluster, detail: Detail) -> None:
        self.cluster, self.detail = cluster, detail
        self.plane = Metadata() if cluster.plane is None else merged(cluster.plane)
        self.truth = list(self.metadata_boxes(self.plane))

    def boxes(self) -> Iterator[Box]:
        """Yield the top-level boxes of the picture."""
        cluster = self.cluster
        yield Box("plane", "Control plane", "what is agreed", self.truth)
        yield Box("lanes", boxes=[self.column_box(*each) for each in cluster.frontends.items()])
        yield Box("brokers", "Brokers", "what is stored", list(self.broker_boxes()))
        consumers = {CONSUMERS: self.consumer_boxes()}
        cards = [
            Box("card", title, boxes=facts)
            for title in (snapshots.PRODUCERS, CONSUMERS, snapshots.COORDINATOR, snapshots.OTHERS)
            if (facts := [*consumers.get(title, ()), *self.fact_boxes(title)])
        ]
        if cards:
            yield Box("cards", boxes=cards)
        if left := self.fact_boxes(LEFT):
            yield Box("left", LEFT, boxes=left)

    def fact_boxes(self, owner: str) -> list[Box]:
        """Return a box for each line of text about a participant, such as a frontend."""
        facts = [Box("fact", *each) for each in self.cluster.facts.get(owner, {}).items()]
        for fact in facts:
            marks = map(self.mark_of, self.cluster.receipts.get(fact.title, ()))
            if mark := worst(filter(None, marks)):
                fact.text, fact.style = f"{fact.text.removeprefix('✓ ')}, ✗ {mark}", "harmed"
        return facts

    def mark_of(self, record: StoredRecord) -> Mark | None:
        """Return the worst that the run's violations have done to a record, if anything."""
        return worst(each.mark for each in self.cluster.harmed if each.is_about(record))

    def vanished_boxes(self) -> Iterator[Box]:
        """Yield a box with the lost records that no copy has, and that would else not be drawn."""
        stored = [each for each, _ in self.cluster.stored_records()]
        gone = {
            each.value
            for each in self.cluster.harmed
            if each.mark is Mark.LOST and not any(map(each.is_about, stored))
        }
        cells = [
            Box(
                "record", "", f"{self.cluster.record_name(value)} ✗", style="harmed", note=Mark.LOST
            )
            for value in sorted(gone)
        ]
        if cells:
            yield Box("segment", "on no broker", boxes=[Box("copy", NO_COPY, boxes=cells)])

    def metadata_boxes(self, listed: Metadata) -> Iterator[Box]:
        """Yield boxes for the metadata: ranges, segments, topic policies and committed offsets."""
        detail = self.detail
        for range_id, block in sorted(listed.ranges.items()):
            segments = [
                Box(
                    "listed",
                    detail.segment_name(each),
                    detail.describe_segment(one),
                    style=one.state.value,
                )
                for each, one in sorted(listed.segments.items())
                if each.range_id == range_id
            ] or [Box("nothing", text="no segment")] * (len(listed.ranges) == 1)
            first, last = block.key_start, block.key_end - 1
            keys = f"key {first}" if first == last else f"keys {first}-{last}"
            keys += ", retired" * (block.state is State.SEALED)
            title, text = (detail.range_name(range_id), keys) if detail.has_ranges else ("", "")
            yield Box("range", title, text, segments)
        if not listed.topics:
            yield Box("nothing", text="no topic")
        for name, topic in sorted(listed.topics.items()):
            said = [f"policy {topic.policy}"] * bool(topic.policy)
            said += ["sealed"] * (topic.state is State.SEALED)
            if said:
                yield Box("fact", f"topic {name}", ", ".join(said))
        for (group, _), positions in sorted(listed.committed.items()):
            for range_id, at in sorted(positions.items()):
                where = f"source {at[0]}, offset {at[1]}" if isinstance(at, tuple) else at
                yield Box(
                    "fact", f"group {group}", f"committed {detail.range_name(range_id)} at {where}"
                )

    def column_box(self, name: str, front: Frontend) -> Box:
        """Return a frontend's column in the picture: its pending reads, state and messages."""
        reads = [
            Box("read", "read", "not installed yet", list(self.metadata_boxes(merged(view))))
            for owner, view in self.cluster.reads
            if owner == name
        ]
        messages = [self.message_box(it) for it in self.cluster.messages if it.frontend == name]
        listing = list(self.metadata_boxes(merged(front.view)))
        note = "" if listing == self.truth else "differs from the control plane"
        view = Box("view", "view", "", listing, note=note)
        held = [view, *self.local_state_boxes(front), *self.fact_boxes(name)]
        own = Box("frontend", f"Frontend {name}", "what it believes", held)
        return Box("lane", boxes=[Box("wire", boxes=reads), own, Box("wire", boxes=messages)])

    def message_box(self, message: snapshots.MessageInFlight) -> Box:
        """Return the box for a message in flight."""
        style = "up" if message.is_answer else "down"
        if message.segment_id is None:
            return Box("message", message.name, message.says, style=style)
        title = f"answer to {message.name}" if message.is_answer else message.name
        segment = self.detail.segment_name(message.segment_id)
        way = f"from {segment}" if message.is_answer else f"to {segment}"
        return Box("message", title, way + f": {message.says}" * bool(message.says), style=style)

    def local_state_boxes(self, front: Frontend) -> Iterator[Box]:
        """Yield boxes for a frontend's local state, such as head segments and counters."""
        detail, now = self.detail, self.cluster.now

        def fact_box(title: str, words: Iterable[str], nothing: str = "") -> list[Box]:
            """Return one box with `words`, or else with `nothing`; no box if both are empty."""
            text = ", ".join(words) or nothing
            return [Box("fact", title, text)] if text else []

        heads = (
            detail.segment_name(head.id) + f" on {' '.join(head.replica_set)}" * detail.has_replicas
            for _, head in sorted(front.heads.items())
        )
        counters = (
            str(offset) + f" in {detail.range_name(each)}" * detail.has_ranges
            for each, offset in sorted(front.offsets.items())
        )
        # `rolling` has the pending rolls, and `fencing` the fences that await their replies.
        pending = sorted(detail.segment_name(each.segment_id) for each in front.rolling.values())
        awaited = sorted(
            detail.segment_name(each.segment_id)
            + " (overdue)" * (now is not None and each.sent_at < now)
            for each in front.fencing.values()
        )
        yield from fact_box("writes to", heads, "none")
        yield from fact_box("counter", counters, "none")
        yield from fact_box("pending roll", pending)
        yield from fact_box("awaits", (f"the end of {each}" for each in awaited))
        yield from fact_box("unrecovered", map(detail.range_name, sorted(front.unrecovered)))
        yield from fact_box("journal", map(detail.describe_command, front.journal or ()))
        yield from fact_box("places on", front.options.brokers if detail.has_topics else ())

    def broker_boxes(self) -> Iterator[Box]:
        """Yield boxes that show which brokers are up, and a box for each segment.

        A segment is shown if it is listed, stored or has acknowledged records.
        """
        cluster = self.cluster
        states = ((name, "up" if is_up else "down") for name, is_up in cluster.brokers.items())
        if machines := [Box("broker", name, said, style=said) for name, said in states]:
            yield Box("machines", boxes=machines)
        known = {
            *cluster.copies,
            *self.plane.segments,
            *(each.segment_id for each in cluster.acknowledged),
        }
        yield from map(self.segment_box, sorted(known))
        yield from self.vanished_boxes()
        if not known:
            yield Box("nothing", text="no record")

    def segment_box(self, segment_id: SegmentId) -> Box:
        """Return the box that shows the copies of a segment, the primary's first."""
        listed, held = self.plane.segments.get(segment_id), self.cluster.copies.get(segment_id, {})
        first = listed.replica_set[:1] if listed else ()
        edge = None if listed is None else edge_of(listed)
        if listed is not None and self.cluster.brokers:
            held = dict.fromkeys(listed.replica_set, Log(listed.start_offset)) | held
        rows = []
        for holder in sorted(held, key=lambda each: (each not in {*first, PRIMARY}, each)):
            cells = list(self.record_boxes(segment_id, held[holder], edge))
            part = "primary" * (holder in first)
            if listed and holder in self.cluster.brokers and holder not in listed.replica_set:
                # No consumer is sent to this copy, so none has a position in it.
                part, cells = "not listed", [each for each in cells if each.kind != "cursor"]
            note = "" if self.cluster.brokers.get(holder, True) else "down"
            rows.append(Box("copy", holder, part, cells, note=note))
        if not rows:
            lost = [at for each, at, _ in self.cluster.acknowledged if each == segment_id]
            cells = [Box("record", str(at), "gone", style="missing") for at in sorted(lost)]
            if listed is not None:
                cells = list(self.record_boxes(segment_id, Log(listed.start_offset), edge))
            if all(each.kind == "nothing" for each in cells):
                cells = [Box("nothing", text="no broker stores this segment")]
            rows = [Box("copy", NO_COPY, boxes=cells[-MOST_RECORDS:])]
        note = "not listed by the control plane" if listed is None and held else ""
        title = f"segment {self.detail.segment_name(segment_id)}"
        return Box("segment", title, boxes=rows, note=note)

    def record_boxes(self, segment_id: SegmentId, log: Log, edge: int | None) -> Iterator[Box]:
        """Yield boxes for the last `MOST_RECORDS` records in one copy of a segment.

        Markers between them show the fence, the sealed end and the positions of consumers.
        """
        hidden = max(0, len(log.records) - MOST_RECORDS)
        if hidden:
            yield Box("nothing", text=counted(hidden, "earlier record"))
        placed: list[tuple[int, Box]] = []
        if edge is not None:
            placed.append((edge, Box("edge", "seal", str(edge))))
        if log.latch is not None:
            placed.append((log.latch.end, Box("latch", "fence", str(log.latch.end))))
        for name, range_id, cursor in self.cluster.cursors:
            source, offset = self.read_position(range_id, cursor)
            if source == segment_id.range_id and self.segment_at(source, offset) == segment_id:
                placed.append((offset, Box("cursor", name, f"at {offset}")))
        for offset, record in enumerate(log.records[hidden:], log.start + hidden):
            placed.append((offset, self.record_box(segment_id, offset, record, edge)))
        if edge is not None and edge > log.end:
            offsets = str(log.end) if edge == log.end + 1 else f"{log.end}-{edge - 1}"
            placed.append((log.end, Box("record", offsets, "missing", style="missing")))
        elif not log.records:
            yield Box("nothing", text="empty")
        yield from (box for _, box in sorted(placed, key=lambda each: each[0]))

    def record_box(
        self, segment_id: SegmentId, offset: int, record: Record, edge: int | None
    ) -> Box:
        """Return the box for one stored record."""
        stored = StoredRecord(segment_id, offset, record.value)
        name = self.cluster.record_name(record.value)
        is_acknowledged = stored in self.cluster.acknowledged
        if mark := self.mark_of(stored):
            return Box("record", str(offset), f"{name} ✗", style="harmed", note=mark)
        if edge is not None and offset >= edge:
            note = "acknowledged, but cut off" if is_acknowledged else "cut off"
            return Box("record", str(offset), name, style="beyond", note=note)
        cell = Box("record", str(offset), f"{name} ✓" if is_acknowledged else name)
        if record.key is not None and len(self.plane.ranges) > 1:
            cell.note = f"key {snapshots.format_bytes(record.key)}"
        return cell

    def segment_at(self, range_id: RangeId, offset: int) -> SegmentId | None:
        """Return the last stored segment of a range that holds or ends at an offset, or None."""
        found = (
            each
            for each, held in self.cluster.copies.items()
            if each.range_id == range_id and any(e.start <= offset <= e.end for e in held.values())
        )
        return max(found, default=None)

    def read_position(self, range_id: RangeId, cursor: ConsumeCursor) -> tuple[RangeId | None, int]:
        """Return the range and the offset at which a consumer's cursor continues to read.

        That is the consumer's range or one of its ancestors. The range is None if the cursor is
        past all of them.
        """
        block = self.plane.ranges.get(range_id)
        sources = dict(enumerate((*(block.parents if block else ()), range_id)))
        source, offset = (0, 0) if cursor == vocabulary.START else cursor
        return sources.get(source), offset

    def consumer_boxes(self) -> Iterator[Box]:
        """Yield a box with the read position of each consumer."""
        for name, range_id, cursor in self.cluster.cursors:
            source, offset = self.read_position(range_id, cursor)
            where = "at the start" if cursor == vocabulary.START else f"at offset {offset}"
            if source != range_id:
                ancestor = source and f"its ancestor {self.detail.range_name(source)}"
                where += f" of {ancestor or 'no range'}"
            yield Box("fact", name, f"reads {self.detail.range_name(range_id)}, {where}")
