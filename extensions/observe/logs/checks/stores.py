"""Checks the events of one store against the reference's store.

Each answer of a store shows where its copy of a segment ends, and whether it is fenced. The next
answer must follow from that. For example, after a fence has answered with the end 5, an append must
be refused with `sealed` and 5.

`report.tally["stores", reason]` counts the events that could not be checked for that reason. The
empty reason counts those that were checked.
"""

from collections import OrderedDict
from typing import NamedTuple

from malachi_model.checker.calls import recorded_calls
from malachi_model.checker.json_codecs.terms import MalformedError, count, field, whole
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.wording import id_text
from malachi_model.extensions.observe.logs.calls.logged_calls import Mismatch
from malachi_model.extensions.observe.logs.formats.log_format import (
    EventPlace,
    LogEvent,
    parse_segment_id,
)
from malachi_model.extensions.observe.logs.results.log_report import LogReport, LogViolation
from malachi_model.extensions.observe.logs.results.repair_coverage import KEEP_LATCH
from malachi_model.reference import store
from malachi_model.reference.store import Latch, Log
from malachi_model.spec.replies import Appended, Sealed
from malachi_model.spec.vocabulary import ByteSize, Offset, Record, SegmentId

COPIES = 4096
"""The most segment copies that are remembered for one store."""
ONE = (Record(None, b""),)
GROWING = frozenset({"append", "copy"})
"""The kinds of store events that add records to a segment copy that is not fenced."""


class CopyState(NamedTuple):
    """The state of a store's copy of a segment after an event."""

    segment_id: SegmentId
    end: int
    is_fenced: bool
    place: EventPlace
    size: int | None = None
    """The size in bytes that a fence reported."""
    failed: frozenset[str] = frozenset()
    """The kinds of requests to the store that failed since the copy was in this state.

    They may still have taken effect.
    """

    def has_same_end_and_fence(self, later: CopyState) -> bool:
        """Whether the copy has neither changed its length nor gained or lost its fence since."""
        return self.end == later.end and self.is_fenced == later.is_fenced


def copy_after(event: LogEvent, segment_id: SegmentId) -> CopyState | None:
    """Return the state of a copy after a store's event; None after an error other than `sealed`."""
    line, place = event.fields, event.place
    if place.name == "copy":
        return CopyState(segment_id, whole(field(line, "end", ""), "end"), False, place)
    match place.name, field(line, "reply", ""):
        case "append", {"ok": int(last)}:
            count(field(line, "count", ""), "count")
            return CopyState(segment_id, last + 1, False, place)
        case "append", {"error": ["sealed", int(end)]}:
            return CopyState(segment_id, end, True, place)
        case "fence", {"ok": [int(end), int() | None as size]}:
            return CopyState(segment_id, end, True, place, size)
        case _, {"error": _}:
            return None
        case _:
            expected = '{"ok": LAST}' if place.name == "append" else '{"ok": [END, BYTES]}'
            raise MalformedError(f"reply is neither an error nor {expected} in integers")


class StoreChecker:
    """Judges the events of one store, and tracks its copies of segments."""

    def __init__(self, report: LogReport, first: LogEvent) -> None:
        self._report = report
        self._copies: OrderedDict[SegmentId, CopyState] = OrderedDict()
        self._unsure: set[SegmentId] = set()
        """The segments whose copy may have been changed by events that are missing from the log."""
        self._dropped: OrderedDict[SegmentId, EventPlace] = OrderedDict()
        """[REP-18] The segments whose copy the store has removed or truncated, with that event."""
        self.last = first
        self.since = first.place.time if first.header.since is None else first.header.since
        """The time from which the log has every event of this store."""

    def note_gap(self, event: LogEvent) -> None:
        """Note that events are missing before this one, so any known copy may have changed."""
        self._unsure = set(self._copies)
        self.since = event.until

    def judge_event(self, event: LogEvent) -> CopyState | None:
        """Judge a store's event, and return the copy's new state; None after a drop or failure."""
        if event.is_behind_gap:
            self.note_gap(event)
        self.last = event
        segment_id = parse_segment_id(field(event.fields, "segment", ""), "segment")
        before = self._copies.pop(segment_id, None)
        after = None if event.name == "drop" else copy_after(event, segment_id)
        if KEEP_LATCH in event.header.repairs:
            self._check_kept_latch(event, segment_id, before, after)
        if after is None:
            if before is not None and event.name != "drop":
                self._copies[segment_id] = before._replace(failed=before.failed | {event.name})
            return None
        if before is not None and is_written_back(event, before, after):
            self._copies[segment_id] = before
            self._report.tally["stores", ""] += 1
            return after
        if before is not None:
            self._check_change(event, before, after)
        # If the end and the fence are unchanged, keep the first event that showed them.
        is_same = before is not None and before.has_same_end_and_fence(after) and after.size is None
        is_same = is_same and segment_id not in self._unsure
        self._unsure.discard(segment_id)
        self._copies[segment_id] = before if before and is_same else after
        if len(self._copies) > COPIES:
            self._copies.popitem(last=False)
        return after

    def _check_kept_latch(
        self,
        event: LogEvent,
        segment_id: SegmentId,
        before: CopyState | None,
        after: CopyState | None,
    ) -> None:
        """[REP-18] Note a drop, and report a batch that the store takes for a dropped copy.

        Missing events excuse nothing, because no event opens such a copy again. A drop counts only
        for a copy that the log has shown: a store that had none has nothing to keep.
        """
        if event.name == "drop" and before is not None:
            self._dropped[segment_id] = event.place
            if len(self._dropped) > COPIES:
                self._dropped.popitem(last=False)
        if event.name != "append" or after is None or segment_id not in self._dropped:
            return
        self._report.tally["stores", ""] += 1
        if after.is_fenced:
            self._report.shown_repairs.add(KEEP_LATCH)
            return
        said = f"a batch is stored in {id_text(segment_id)}, whose copy this store has dropped"
        dropped, about = self._dropped.pop(segment_id), frozenset({segment_id})
        self._report.add_impossible(
            LogViolation(event.place, "stores", "REP-18", said, (dropped,), about)
        )

    def _check_change(self, event: LogEvent, before: CopyState, after: CopyState) -> None:
        """Report a copy's impossible change, or count it as undecided if events may be missing."""
        if not event.header.kinds & {"append", "fence"}:
            self._report.tally["stores", "a copy may have been removed unseen"] += 1
            return
        is_unsure = after.segment_id in self._unsure
        # The kinds of requests that cannot have changed the copy without the log showing it.
        logged = frozenset() if is_unsure else event.header.kinds - before.failed
        mismatch = store_mismatch(event, logged, before, after)
        if mismatch and is_unsure:
            said = f"{event.place}: {mismatch}. Since {before.place} the store has lost data"
            self._report.add_flaw("store", Exit.UNDETERMINED, f"{said}, or a `drop` is not logged")
            self._report.tally["stores", "a copy may have been removed unseen"] += 1
            return
        self._report.tally["stores", ""] += 1
        if mismatch:
            about = frozenset({after.segment_id})
            violation = LogViolation(
                event.place, "stores", mismatch.rule_id, str(mismatch), (before.place,), about
            )
            self._report.add_impossible(violation)


def is_written_back(event: LogEvent, before: CopyState, after: CopyState) -> bool:
    """[REP-20] Return whether an event extends a fenced copy as the repair `write-back` allows."""
    is_growing = event.name == "copy" and before.is_fenced and after.end > before.end
    return is_growing and "write-back" in event.header.repairs


def store_mismatch(
    event: LogEvent, logged_kinds: frozenset[str], before: CopyState, after: CopyState
) -> Mismatch | None:
    """Return a mismatch if the reference's store cannot give the logged answer, else None.

    The copy's state before the event may not be known exactly. The reference then starts from the
    possible state that best fits the event.
    """
    name = event.name
    if name == "copy":
        if after.end == before.end or (after.end > before.end and not before.is_fenced):
            return None
        return Mismatch("end", before.end, after.end, "ROL-2" if before.is_fenced else "ROL-34")
    batch_size = count(field(event.fields, "count", ""), "count") if name == "append" else 0
    end = before.end
    # Unlogged appends may have extended the copy, and an unlogged fence may have closed it.
    if not before.is_fenced and not logged_kinds >= GROWING:
        end = max(end, after.end if after.is_fenced else after.end - batch_size)
    is_fenced = before.is_fenced or (after.is_fenced and "fence" not in logged_kinds)
    latch = Latch(Offset(end), ByteSize(before.size or 0)) if is_fenced else None
    if name == "fence":
        _, expected, size_in_bytes = store.fence(Log(Offset(end), (), latch))
        answered = after.size if None in {before.size, after.size} else size_in_bytes
        if (expected, answered) == (after.end, after.size):
            return None
        rule_id = "ROL-1" if before.is_fenced else "ROL-43"
        return Mismatch("reply", {"ok": [expected, answered]}, event.fields["reply"], rule_id)
    # The last record stands for its batch, however long that is.
    _, reply = store.append(Log(Offset(end + batch_size - 1), (), latch), ONE)
    if reply == (Sealed(Offset(after.end)) if after.is_fenced else Appended(Offset(after.end - 1))):
        return None
    rule_id = "ROL-2" if is_fenced else "ROL-31"
    return Mismatch("reply", recorded_calls.write_reply(reply), event.fields["reply"], rule_id)
