"""Tracks and draws the state of selected ranges as the events of a log report it.

Only what an event says is drawn, even if it cannot be true. The reference is not run here, so a log
may begin in the middle of a run, and state that is not logged is never drawn as empty or missing.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field, replace
from itertools import groupby

from malachi_model.checker.json_codecs.terms import Term, count
from malachi_model.checker.support.wording import id_text
from malachi_model.extensions.observe.logs.checks.stores import copy_after
from malachi_model.extensions.observe.logs.formats import log_format
from malachi_model.extensions.observe.logs.formats.log_format import (
    KIND_OF,
    Line,
    LogEvent,
    Unshown,
    Withheld,
)
from malachi_model.extensions.observe.logs.formats.stamps import (
    RangeStamp,
    Stamp,
    frontend_of,
    parse_stamp,
)
from malachi_model.extensions.tools.explorer.views.picture import Box, ClusterDrawing, Detail
from malachi_model.extensions.tools.explorer.views.snapshots import DrawnCluster, format_bytes
from malachi_model.spec import commands
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import RangeId, Record, Segment, SegmentId, State

SEGMENTS, RECORDS = 3, 5
"""How many of a range's last segments, and how many records of a copy, are drawn."""
PARTIAL = "a stamp may leave out segments"
REMEMBERED = 1024
"""The maximum number of segments whose copies are remembered."""


NAMES = Detail(
    has_topics=False, has_ranges=True, has_replicas=True, range_name=id_text, segment_name=id_text
)
"""Names ranges and segments as `judge` prints them, such as `t/r0` and `t/r0/s1`."""


@dataclass(slots=True)
class LoggedCopy:
    """The state of one copy of a segment, as its store's events report it."""

    first: int
    """The lowest offset that appears in the events of this copy."""
    end: int = 0
    latch: int | None = None
    records: dict[int, Record] = field(default_factory=dict)


def stamps_of(line: Line) -> tuple[Stamp, Stamp]:
    """Return the frontend's state before and after a call, as a line of an event log gives it.

    The states are empty if the line has none. Raises MalformedError.
    """
    before = parse_stamp(line.get("before", {}), "before")
    return before, parse_stamp(line["after"], "after", before) if "after" in line else before


def latest_segments(ids: Iterable[SegmentId]) -> Iterator[SegmentId]:
    """Yield the ids of the last `SEGMENTS` segments of each range."""
    for _, some in groupby(sorted(ids), lambda each: each.range_id):
        yield from list(some)[-SEGMENTS:]


class LoggedState:
    """Builds up the state of some ranges from the events of a log, given in log order.

    The segments in `named` are always drawn, however old they are.
    """

    def __init__(
        self, ranges: Collection[RangeId], named: Collection[SegmentId], kinds: Collection[str]
    ) -> None:
        self.ranges, self.named = ranges, named
        self._has_commands = "command" in kinds
        self._indexes: dict[str, int] = {}
        self._listed: dict[SegmentId, Segment | str] = {}
        """The segments that the control plane lists, by id.

        The value is a describing string if the segment is deleted, or if its registration is not
        logged.
        """
        self._retired: set[RangeId] = set()
        self._copies: dict[SegmentId, dict[str, LoggedCopy | None]] = {}
        self._held: dict[str, dict[RangeId, RangeStamp]] = {}
        self._incarnations: dict[str, Term] = {}

    def apply_event(self, event: LogEvent) -> None:
        """Update the known state from an event. Raises MalformedError."""
        line, kind = event.fields, KIND_OF[event.place.name]
        if kind == "command":
            self._update_plane(event)
        elif kind in log_format.STORE_KINDS:
            self._update_copy(event)
        else:
            self.record_frontend(event, stamps_of(line)[1])
            for each in () if self._has_commands else log_format.effects_in(line):
                if each.get("kind") == "command":
                    self._apply_command(each.get("request"), each.get("reply"))

    def record_frontend(self, event: LogEvent, stamp: Stamp) -> None:
        """Update what is known of a frontend's ranges from `stamp`, the state that it logged.

        If the frontend has restarted, its earlier state is forgotten first.
        """
        node, incarnation = event.place.node, event.fields.get("incarnation")
        if event.place.name == "open" or self._incarnations.get(node) != incarnation:
            self._held.pop(node, None)
        self._incarnations[node] = incarnation
        own = {each: one for each, one in stamp.ranges.items() if each in self.ranges}
        self._held.setdefault(node, {}).update(own)

    def _update_plane(self, event: LogEvent) -> None:
        """Update the listed segments from a command or a snapshot of the control plane."""
        line = event.fields
        vnode, index = str(line.get("vnode")), count(line.get("index"), "index")
        last = self._indexes.get(vnode, 0)
        self._indexes[vnode] = max(last, index)
        if event.place.name == "command" and index > last:  # replicas may repeat an entry
            self._apply_command(line.get("command"), line.get("reply"))
        elif event.place.name == "snapshot" and index >= last:
            for range_id, one in parse_stamp(line.get("state"), "state").ranges.items():
                if range_id in self.ranges:
                    # The snapshot replaces the range's segments. `pair[0][0]` is the range in a
                    # segment's id.
                    others = (pair for pair in self._listed.items() if pair[0][0] != range_id)
                    self._listed = dict([*others, *one.segments])
                    self._retired.update([range_id] * is_retired(one))

    def _apply_command(self, command: Term, reply: Term) -> None:  # noqa: C901 - a case a command
        """Apply a logged command to the known segments and retired ranges, if it succeeded."""
        if reply != "ok" and not (isinstance(reply, dict) and "ok" in reply):
            return
        listed = self._listed
        match log_format.parse_command(command, "command"):
            case commands.RegisterSegment(range_id, one, replicas, start):
                listed[one] = Segment(range_id, replicas, start)
            case commands.SealSegment(one, length) if isinstance(old := listed.get(one), Segment):
                listed[one] = replace(old, state=State.SEALED, length=length)
            case commands.SealSegment(one, length):
                listed[one] = f"sealed with length {length}"
            case commands.SetSegmentReplicas(one, to) if isinstance(
                old := listed.get(one), Segment
            ):
                listed[one] = replace(old, replica_set=to)
            case commands.DeleteSegment(one) if one in self.named:
                listed[one] = "deleted"
            case commands.DeleteSegment(one):
                listed.pop(one, None)
            case commands.SplitRange(range_id):
                self._retired.add(range_id)
            case commands.MergeRanges(first, second):
                self._retired |= {first, second}
            case commands.DeleteTopic(topic):
                self._listed = {e: one for e, one in listed.items() if e.range_id.topic != topic}
                self._retired = {each for each in self._retired if each.topic != topic}
            case _:
                pass

    def _update_copy(self, event: LogEvent) -> None:
        """Update a segment's copy from its store's event; forget the oldest beyond a limit."""
        line, node = event.fields, event.place.node
        segment_id = log_format.parse_segment_id(line.get("segment"), "segment")
        if event.place.name == "drop":
            self._copies.setdefault(segment_id, {})[node] = None
        elif said := copy_after(event, segment_id):
            held = self._copies.setdefault(segment_id, {})
            copy = held[node] = held.get(node) or LoggedCopy(said.end)
            # `said` is what the event tells of the copy. The latch is the end at its fence.
            copy.end, copy.latch = said.end, said.end if said.is_fenced else copy.latch
            if event.place.name == "append" and not said.is_fenced:
                first = said.end - count(line.get("count"), "count")
                new = enumerate(log_format.parse_records(line.get("records", []), "records"), first)
                copy.first = min(copy.first, first)
                copy.records = dict([*copy.records.items(), *new][-RECORDS:])
        if len(self._copies) > REMEMBERED + len(self.named):
            del self._copies[next(each for each in self._copies if each not in self.named)]

    def segments_to_draw(self) -> set[SegmentId]:
        """Return the segments to draw: those in `named`, and the latest ones of each range."""
        # Of a frontend's view, only the last segment of each range counts.
        views = (dict(one.segments[-1:]) for held in self._held.values() for one in held.values())
        known: list[Iterable[SegmentId]] = [self._listed, self._copies, *views]
        return {*self.named, *(each for some in known for each in latest_segments(some))}

    def picture(self, frontends: Iterable[str], shown: set[SegmentId]) -> list[Box]:
        """Draw the control plane, these frontends and the brokers, with the segments `shown`."""
        plane = [
            range_box(each, self._listed, shown, "no segment is known", each in self._retired)
            for each in sorted(self.ranges)
        ]
        stored = [self._segment_copies_box(each) for each in sorted(shown & self._copies.keys())]
        source = "its logged commands" if self._has_commands else "what frontends were answered"
        nothing = [Box("nothing", text="no store has logged anything of this")]
        return [
            Box("plane", "Control plane", f"by {source}", plane),
            Box("lanes", boxes=[self._frontend_box(each, shown) for each in frontends]),
            Box("brokers", "Brokers", "by their last answers", stored or nothing),
        ]

    def _frontend_box(self, node: str, shown: set[SegmentId]) -> Box:
        boxes = [Box("nothing", text="its state is not logged up to here")]
        if held := dict(sorted(self._held.get(node, {}).items())):
            view = [
                range_box(each, dict(one.segments), shown, "no segment", is_retired(one))
                for each, one in held.items()
            ]
            front = frontend_of(Stamp(held, {}, None))
            ids = ", ".join(map(id_text, sorted(front.sequences.items())))
            memory = ClusterDrawing(DrawnCluster(), NAMES).local_state_boxes(front)
            boxes = [Box("view", "view", "", view, note=PARTIAL), *memory]
            boxes.append(Box("fact", "next segment", ids or "none"))
        own = Box("frontend", f"Frontend {node}", "by its last stamps", boxes)
        # A lane always has three parts: reads in flight, the frontend, and messages in flight.
        return Box("lane", boxes=[Box("wire"), own, Box("wire")])

    def _segment_copies_box(self, segment_id: SegmentId) -> Box:
        listed = self._listed.get(segment_id)
        segment = listed if isinstance(listed, Segment) else None
        copies = sorted(self._copies[segment_id].items())
        rows = [Box("copy", node, boxes=copy_boxes(copy, segment)) for node, copy in copies]
        return Box("segment", f"segment {id_text(segment_id)}", boxes=rows)


def is_retired(stamp: RangeStamp) -> bool:
    """Return whether a logged state shows its range as split or merged."""
    return stamp.block is not None and stamp.block.state is State.SEALED


def range_box(
    range_id: RangeId,
    listed: dict[SegmentId, Segment | str],
    shown: set[SegmentId],
    nothing: str,
    is_over: bool,
) -> Box:
    """Return the box that draws a range's segments, with dots for those not in `shown`."""
    boxes: list[Box] = []
    ids = sorted(each for each in listed if each.range_id == range_id)
    for is_shown, some in groupby(ids, shown.__contains__):
        boxes += [] if is_shown else [Box("nothing", text="…")]
        for each in some if is_shown else ():
            one = listed[each]
            if isinstance(one, str):
                text, state = (one, State.SEALED)
            else:
                text, state = (NAMES.describe_segment(one), one.state)
            boxes.append(Box("listed", id_text(each), text, style=state.value))
    boxes = boxes or [Box("nothing", text=nothing)]
    return Box("range", id_text(range_id), "retired" * is_over, boxes)


def copy_boxes(copy: LoggedCopy | None, listed: Segment | None) -> list[Box]:
    """Return the picture elements for a copy: its last records, its fence and the sealed edge."""
    if copy is None:
        return [Box("nothing", text="removed or cut")]
    first = copy.first if listed is None else min(copy.first, listed.start_offset)
    edge = None if listed is None else edge_of(listed)
    marks = (("edge", "seal", edge), ("latch", "fence", copy.latch))
    placed = [(at, Box(kind, label, str(at))) for kind, label, at in marks if at is not None]
    for offset in range(max(first, copy.end - RECORDS), copy.end):
        cell, record = Box("record", str(offset), "record"), copy.records.get(offset)
        if record is not None and not isinstance(record.value.decode(errors="replace"), Unshown):
            value = record.value
            shown = value.decode().encode() if isinstance(value, Withheld) else value
            cell.text = f"“{format_bytes(shown)}”" if shown else cell.text
        if edge is not None and offset >= edge:
            cell.style, cell.note = "beyond", "cut off"
        placed.append((offset, cell))
    boxes = [box for _, box in sorted(placed, key=lambda each: each[0])]
    if first >= copy.end:
        return [Box("nothing", text=f"ends at {copy.end}"), *boxes]
    may_hold_more = first < copy.end - RECORDS or (listed is None and first > 0)
    return [Box("nothing", text="…")] * may_hold_more + boxes
