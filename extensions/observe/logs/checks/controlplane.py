"""Replays the command log of one vnode (a shard of the control plane) and compares each reply.

A log that begins in the middle is judged as far as possible: a topic from its creation on, a range
from its first registration on, and everything from a snapshot on.

For example, entry 7 registers a segment and is answered `ok`. If the replayed metadata has an
active segment in that range, the reference refuses the command, and entry 7 is a violation.

`report.tally["commands", reason]` counts the entries that could not be checked for that reason. The
empty reason counts those that were checked.
"""

from collections import OrderedDict
from collections.abc import Iterable, Mapping
from math import inf
from typing import Any, NamedTuple

from malachi_model.checker.calls.recorded_calls import write_reply
from malachi_model.checker.json_codecs.terms import Term, count, field
from malachi_model.checker.model.cases.broken_rules import COMMANDS
from malachi_model.checker.rules.repairs import OF_PLANE, decide_command
from malachi_model.checker.support.wording import id_text, in_brief
from malachi_model.extensions.observe.logs.calls.logged_calls import Mismatch
from malachi_model.extensions.observe.logs.checks.repair_memory import (
    first_forgotten,
    is_kept_edge,
    with_unshown_memory,
)
from malachi_model.extensions.observe.logs.formats import log_format
from malachi_model.extensions.observe.logs.formats.log_format import (
    LogEvent,
    command_reply_of,
    parse_command,
)
from malachi_model.extensions.observe.logs.formats.stamps import (
    ONE_VNODE,
    Listed,
    parse_stamp,
    view_of,
)
from malachi_model.extensions.observe.logs.results.log_report import LogReport, LogViolation
from malachi_model.reference import controlplane, vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.releases.v0_30_0 import topics
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.vnodes import View
from malachi_model.spec import commands, replies
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Refusal
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Position, Range, RangeId, Segment, SegmentId

VERSIONS = 4096
"""How many past states are kept for each vnode (shard of the control plane)."""
ASSUMED = Range(Position(0), Position(2), 2)
"""A placeholder for a range that is known only because a segment was registered in it."""
OF_SEGMENT = commands.SealSegment | commands.DeleteSegment | commands.SetSegmentReplicas
"""The commands that change an existing segment."""
MIDDLE = "the log does not show how the range began: add a snapshot"
RECREATED = "a snapshot lacks what a repair keeps, unless its topic was created again unseen"


class VnodeVersion(NamedTuple):
    """The state of a vnode (shard of the control plane) after one entry of its log."""

    place: log_format.EventPlace
    entry: Term
    """The command and its reply; None for a snapshot."""
    metadata: Metadata | None
    """The vnode's metadata; None if only a part of it is known."""
    tops: Map[RangeId, tuple[SegmentId, ...]]
    """The result of `newest_segments` for each range."""


def newest_segments(listed: Iterable[Listed]) -> tuple[SegmentId, ...]:
    """Return a range's sealed segment with the highest end, and its active segment.

    Only these decide whether the control plane accepts the registration of a new segment.
    """
    edges = {each: edge_of(segment) for each, segment in listed}
    sealed = sorted((edge, each) for each, edge in edges.items() if edge is not None)
    return (*(each for _, each in sealed[-1:]), *(each for each in edges if edges[each] is None))


class CommandLog:
    """Replays and checks the command log of one vnode (shard of the control plane)."""

    def __init__(self, report: LogReport) -> None:
        self._report = report
        self.index = 0
        self.time = -inf
        """The time at which the vnode's latest log entry was logged."""
        self.versions: OrderedDict[int, VnodeVersion] = OrderedDict()
        self._metadata = Metadata()
        self._knows_all_state = True
        """Whether the vnode's whole state is known.

        If not, only the topics and segments in `_metadata` are known.
        """
        self._newest: Map[RangeId, tuple[SegmentId, ...]] = Map()
        """The result of `newest_segments` for each range."""
        self._repairs: frozenset[str] = frozenset()
        self._has_all_entries = True
        self._kept_edge: SegmentId | None = None
        """[REP-10] The latest segment that stayed listed, as an empty one, when it was deleted."""

    def load_snapshot(self, event: LogEvent) -> Mapping[SegmentId, Segment]:
        """Continue the replay from a snapshot of the control plane, and return its segments.

        If the replay is already that far, only compare it with the snapshot, and return no segment.
        """
        index = count(field(event.fields, "index", ""), "index")
        stamp = parse_stamp(field(event.fields, "state", ""), "state")
        snapshot = vnodes.merged(view_of(stamp))
        if index < self.index or (index == self.index and self._knows_all_state and self.versions):
            self._compare_snapshot(event, index, snapshot)
            return {}
        if repairs := event.header.repairs & OF_PLANE:
            self._check_memory(event, index, snapshot, repairs)
            snapshot = with_unshown_memory(self._metadata, snapshot)
        self.index, self._metadata, self._knows_all_state = index, snapshot, True
        self._has_all_entries = not index
        tops = {each: newest_segments(one.segments) for each, one in stamp.ranges.items()}
        self._newest = Map(tops)
        self._keep_version(event.place, None)
        return snapshot.segments

    def _check_memory(
        self, event: LogEvent, index: int, snapshot: Metadata, repairs: frozenset[str]
    ) -> None:
        """Report a later snapshot that lacks something which a repair keeps for good."""
        forgotten = first_forgotten(repairs, self._metadata, snapshot)
        if forgotten is None:
            self._note_kept_edge(snapshot)
        elif "new-range-ids" not in repairs and index - self.index > 1:
            # Two unlogged commands can delete the topic and create another with the same ids.
            self._report.tally["commands", RECREATED] += 1
        else:
            self._report.tally["commands", ""] += 1
            rule_id, about = REPAIRS[forgotten.repair].rule_id, frozenset({forgotten.range_id})
            earlier = (self.versions[self.index].place,) if self.index in self.versions else ()
            self._report.add_impossible(
                LogViolation(event.place, "commands", rule_id, forgotten.text, earlier, about)
            )

    def _note_kept_edge(self, snapshot: Metadata) -> None:
        """[REP-10] Count the repair as shown if a snapshot lists what a deletion has left."""
        kept = snapshot.segments.get(self._kept_edge) if self._kept_edge else None
        if kept is not None and kept.length == 0:
            self._report.shown_repairs.add("keep-edge")

    def _compare_snapshot(self, event: LogEvent, index: int, snapshot: Metadata) -> None:
        """Report the first segment in which a snapshot differs from the replay at its index."""
        known = self.versions.get(index)
        if known is None or known.metadata is None:
            return
        self._report.tally["commands", ""] += 1
        for segment_id in sorted({*known.metadata.segments, *snapshot.segments}):
            expected, listed = (
                snapshot_fields(metadata.segments.get(segment_id))
                for metadata in (known.metadata, snapshot)
            )
            if expected != listed:
                text = str(Mismatch(f"segment {id_text(segment_id)}", expected, listed))
                is_edge = "keep-edge" in event.header.repairs and is_kept_edge(
                    known.metadata, segment_id
                )
                rule_id = REPAIRS["keep-edge"].rule_id if is_edge else "RNG-43"
                violation = LogViolation(
                    event.place, "commands", rule_id, text, (known.place,), frozenset({segment_id})
                )
                self._report.add_impossible(violation)
                return
        self._note_kept_edge(snapshot)

    def judge_entry(self, event: LogEvent) -> tuple[Command, CommandReply] | None:
        """Judge a log entry, and return its command and reply.

        Returns None for an entry that was seen before, or that moves a topic between vnodes.
        """
        line = event.fields
        entry: Any = [field(line, "command", ""), field(line, "reply", "")]
        index = count(field(line, "index", ""), "index")
        if index <= self.index:
            self._compare_replicas(event, index, entry)
            return None
        moves = ["extract_topic"], ["insert_topic"]
        is_move = isinstance(entry[0], list) and entry[0][:1] in moves
        # After missing entries, or a topic's move, the replayed state is out of date.
        if is_move or line.get("previous", index - 1) != self.index:
            self._forget_state()
        if is_move:
            self.index = index
            self._report.tally["commands", "a topic moved between vnodes: add a snapshot"] += 1
            return None
        command, reply = parse_command(entry[0], "command"), command_reply_of(entry[1], "reply")
        self.index, self._repairs = index, event.header.repairs & OF_PLANE
        if self._creates_above_floor(event, command, reply):
            self._report.tally["commands", ""] += 1
        elif self._can_predict_reply(command, reply):
            self._check_reply(event, command, reply)
        else:
            self._report.tally["commands", MIDDLE] += 1
            self._apply_unchecked(command, reply)
        self._keep_version(event.place, entry)
        return command, reply

    def _creates_above_floor(self, event: LogEvent, command: Command, reply: CommandReply) -> bool:
        """[TDY-33] Apply the creation of a topic whose first range is not 0, if that is allowed.

        No snapshot shows the floor for range ids, so the reply is the only source for it.
        """
        release = event.header.release
        match command, reply:
            case commands.CreateTopic(topic), replies.Created([root]) if root.seq:
                if not (release and release.has("v0.30.0")) or topic in self._metadata.topics:
                    return False
                view = topics.follow_create(view_with(self._metadata), command, root.seq)
                self._metadata = view.vnodes[vnodes.DEFAULT_VNODE]
                return root in self._metadata.ranges
            case _:
                return False

    def _compare_replicas(self, event: LogEvent, index: int, entry: Term) -> None:
        """Report a violation if two control-plane replicas logged different entries at `index`."""
        known = self.versions.get(index)
        if known is None or known.entry is None:
            self._report.tally["commands", "an entry comes behind later ones"] += 1
            return
        self._report.tally["commands", ""] += 1
        if known.entry != entry:
            text = str(Mismatch(f"entry {index}", known.entry, entry))
            violation = LogViolation(event.place, "commands", "RNG-43", text, (known.place,))
            self._report.add_impossible(violation)

    def _check_reply(self, event: LogEvent, command: Command, reply: CommandReply) -> None:
        """Replay a command, and check its logged reply against the reference's.

        After a difference the replayed state is forgotten, because it may be wrong.
        """
        before = self._metadata
        expected = self._apply(command)
        is_expected = is_same_reply(expected, reply)
        if not is_expected and self._repairs and not self._has_all_entries:
            self._report.tally["commands", "a repair may remember commands that the log lacks"] += 1
            self._forget_state()
            return
        self._report.tally["commands", ""] += 1
        if is_expected:
            if isinstance(reply, Refusal | replies.Created):  # a repair changes no other reply
                others = self._replies_without_each_repair(before, command).items()
                changed = (name for name, other in others if not is_same_reply(other, reply))
                self._report.shown_repairs.update(changed)
            return
        about = frozenset(log_format.ids_named_by(event.fields))
        versions = self.versions.values()
        earlier = [each.place for each in versions if changed_same_target(each.entry, command)]
        path = f"the reply to {in_brief(event.fields['command'])}"
        text = str(Mismatch(path, write_reply(expected), write_reply(reply)))
        # If a control plane without one repair would reply so, cite that repair's rule.
        others = self._replies_without_each_repair(before, command).items()
        lacking = (REPAIRS[name].rule_id for name, other in others if is_same_reply(other, reply))
        rule_id = next(lacking, COMMANDS.get(command.tag))
        related = tuple(earlier[-2:])
        violation = LogViolation(event.place, "commands", rule_id or "RNG-4", text, related, about)
        self._report.add_impossible(violation)
        self._forget_state()

    def _replies_without_each_repair(
        self, before: Metadata, command: Command
    ) -> dict[str, CommandReply]:
        """Return for each repair the reply of a control plane that lacks only this one."""
        return {
            name: apply_repaired(self._repairs - {name}, before, command)[1]
            for name in sorted(self._repairs)
        }

    def _apply(self, command: Command) -> CommandReply:
        """Apply a command to the replayed control plane, and return the reference's reply.

        A registration is checked only against the segments that decide it: the range's last sealed
        and active ones, and one with the same id.
        """
        metadata = self._metadata
        if not isinstance(command, commands.RegisterSegment):
            self._metadata, reply = apply_repaired(self._repairs, metadata, command)
            if isinstance(command, commands.DeleteTopic):
                ranges = self._metadata.ranges
                self._newest = Map(
                    (each, ids) for each, ids in self._newest.items() if each in ranges
                )
            elif isinstance(command, commands.DeleteSegment):
                self._update_newest(command.segment_id)
                if reply == replies.Ok() and command.segment_id in self._metadata.segments:
                    self._kept_edge = command.segment_id
            return reply
        range_id = command.range_id
        ids = (*self._newest.get(range_id, ()), command.segment_id)
        deciding = {each: metadata.segments[each] for each in ids if each in metadata.segments}
        after, reply = apply_repaired(
            self._repairs, replace(metadata, segments=Map(deciding)), command
        )
        if not isinstance(reply, Refusal):
            self._metadata = replace(after, segments=metadata.segments.update(after.segments))
            self._newest = self._newest.set(range_id, newest_segments(after.segments.items()))
        return reply

    def _update_newest(self, gone: SegmentId) -> None:
        """Recompute a range's newest segments if the deleted segment `gone` was one of them."""
        range_id = gone.range_id
        if gone in self._newest.get(range_id, ()):
            listed = controlplane.segments_of(self._metadata, range_id)
            self._newest = self._newest.set(range_id, newest_segments(listed))

    def _can_predict_reply(self, command: Command, reply: CommandReply) -> bool:
        """Return whether enough of the state is known to determine the reply to a command."""
        known = self._metadata
        topic = getattr(command, "topic", None) or vnodes.topic_of(command)
        if self._knows_all_state or topic in known.topics:
            return True
        # The topic's creation was not seen. Only the segments registered since then are known.
        if isinstance(reply, replies.Migrating):
            return False
        if isinstance(command, OF_SEGMENT):
            return command.segment_id in known.segments
        if isinstance(command, commands.RegisterSegment):
            predates_log = (
                reply == replies.SegmentExists() and command.segment_id not in known.segments
            )
            newest = [known.segments[each] for each in self._newest.get(command.range_id, ())]
            return (
                bool(newest)
                and not predates_log
                and all((each.length or 0) >= 0 for each in newest)
            )
        # Of the other commands, only the split of a range with an active segment is predictable.
        return isinstance(command, commands.SplitRange) and bool(
            controlplane.active_segment(known, command.range_id)
        )

    def _apply_unchecked(self, command: Command, reply: CommandReply) -> None:
        """Update the known state for a command whose reply cannot be checked and is trusted."""
        match command:
            case _ if isinstance(reply, Refusal | replies.Unexpected):
                pass
            case commands.CreateTopic():
                self._forget_ranges(each for each in self._newest if each.topic == command.topic)
                self._apply(command)
            case commands.RegisterSegment(range_id):
                # The registration succeeded, so the range exists and this is its newest segment.
                self._forget_ranges([range_id])
                ranges = self._metadata.ranges.set(range_id, ASSUMED)
                self._metadata = replace(self._metadata, ranges=ranges)
                self._apply(command)
            case commands.SplitRange(range_id):
                self._forget_ranges([range_id])
            case commands.MergeRanges(first, second):
                self._forget_ranges([first, second])
            case commands.SealTopic(topic) | commands.DeleteTopic(topic):
                self._forget_ranges(each for each in self._newest if each.topic == topic)
            case _:
                pass

    def _forget_ranges(self, ranges: Iterable[RangeId]) -> None:
        """Drop all that is known of these ranges and their segments."""
        known, gone = self._metadata, {each for each in ranges if each in self._newest}
        if gone:
            self._newest = Map(item for item in self._newest.items() if item[0] not in gone)
            self._metadata = replace(
                known,
                ranges=Map(item for item in known.ranges.items() if item[0] not in gone),
                segments=Map(
                    item for item in known.segments.items() if item[1].range_id not in gone
                ),
            )

    def _forget_state(self) -> None:
        """Drop all that is known of the control plane's state."""
        self._metadata, self._knows_all_state, self._newest = Metadata(), False, Map()
        self._has_all_entries = False

    def _keep_version(self, place: log_format.EventPlace, entry: Term) -> None:
        """Remember the state after the current entry; keep only the latest states."""
        known = self._metadata if self._knows_all_state else None
        self.time = place.time
        self.versions[self.index] = VnodeVersion(place, entry, known, self._newest)
        if len(self.versions) > VERSIONS:
            self.versions.popitem(last=False)


def view_with(metadata: Metadata) -> View:
    """Return a view whose only vnode has this metadata."""
    return replace(ONE_VNODE, vnodes=Map({vnodes.DEFAULT_VNODE: metadata}))


def apply_repaired(
    repairs: frozenset[str], metadata: Metadata, command: Command
) -> tuple[Metadata, CommandReply]:
    """Apply a command, with these repairs; return the new metadata and the reply."""

    def apply_documented(view: View, request: Command) -> tuple[View, CommandReply]:
        """Apply a command as the documented control plane does."""
        after, reply = controlplane.apply(view.vnodes[vnodes.DEFAULT_VNODE], request)
        return view_with(after), reply

    if not repairs:
        return controlplane.apply(metadata, command)
    view, reply = decide_command(repairs, apply_documented, view_with(metadata), command)
    return view.vnodes[vnodes.DEFAULT_VNODE], reply


def is_same_reply(one: CommandReply, other: CommandReply) -> bool:
    """Return whether two replies are equal, or are written alike in a log."""
    return one == other or write_reply(one) == write_reply(other)


def snapshot_fields(segment: Segment | None) -> Term:
    """Return a segment's start, length and replicas to compare with a snapshot, or "not listed"."""
    if segment is None:
        return "not listed"
    return {
        "start": segment.start_offset,
        "length": segment.length,
        "replicas": list(segment.replica_set),
    }


def changed_same_target(entry: Any, command: Command) -> bool:  # noqa: ANN401 # a command and its reply
    """Return whether a log entry changed the segment, range or topic that a command targets."""
    if entry is None or isinstance(command_reply_of(entry[1], "reply"), Refusal):
        return False
    other = parse_command(entry[0], "command")
    segment_id = getattr(other, "segment_id", None)
    if isinstance(command, OF_SEGMENT):
        return segment_id == command.segment_id
    if isinstance(command, commands.RegisterSegment | commands.SplitRange):
        range_id = segment_id.range_id if segment_id else getattr(other, "range_id", None)
        return range_id == command.range_id
    return segment_id is None and vnodes.topic_of(other) == vnodes.topic_of(command)
