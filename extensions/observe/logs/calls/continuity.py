"""Checks that unlogged calls can explain each change between two logged states of a frontend.

A logged state is called a stamp. The arguments and answers of unlogged calls are unknown. Tables
say which parts of the state each kind of call can change, and how. If the stamps reveal everything
that a call depends on, the reference is run on it.

For example, one event leaves a range's offset counter at 5, and the next finds it at 8. If produce
calls are not logged, one of them may have done that. If every call is logged, it is a violation.

The stamp of a range has the frontend's own fields first (`stamp[:HELD]`): the next offset
(`counter`), the next segment number (`sequence`), the active segment (`head`), the segment that it
has to fence and seal (`roll`), the fence whose answer it awaits (`fence`), and whether it has yet
to learn the range's end (`unrecovered`). The rest (`stamp[HELD:]`) is from its view, the cached
metadata: the range's keys and state (`block`), and its `segments`.
"""

from collections import OrderedDict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from math import inf
from typing import Any, NamedTuple

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.json_codecs.terms import MalformedError, Term, count, fields
from malachi_model.checker.support.wording import id_text, unknown
from malachi_model.extensions.observe.logs.calls.logged_calls import (
    UNSAID,
    LoggedCall,
    Mismatch,
    judge_call,
)
from malachi_model.extensions.observe.logs.formats import stamps
from malachi_model.extensions.observe.logs.formats.log_format import (
    KIND_OF,
    KINDS,
    EventPlace,
    LogEvent,
)
from malachi_model.extensions.observe.logs.formats.stamps import (
    FIELDS,
    HELD,
    RangeStamp,
    Stamp,
    frontend_of,
)
from malachi_model.reference import rolling
from malachi_model.reference.frontend import Frontend
from malachi_model.spec import vocabulary
from malachi_model.spec.replies import Ok
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, ByteSize, Fencing, Millis, RangeId, Roll, State

RANGES = 16_384
"""The most ranges per frontend whose last logged state is kept."""
SETS: Mapping[str, set[str]] = {
    "produce": {"counter", "head", "roll", "view", "journal"},
    "roll": set(),
    "seal": {"counter", "view", "journal"},
    "refresh": {"view", "journal"},
    "recover": {"unrecovered"},
    "heal": {"view", "journal"},
    "admin": {"view", "journal"},
}
"""For each kind of call, the parts of a frontend's state that it may set to any value.

A test checks this table against the reference. Calls of the kind `roll` change pending rolls and
awaited fences only in the ways that `can_change_roll` and `can_change_fence` allow.
"""
RAISES: Mapping[str, set[str]] = {
    "produce": {"sequence"},
    "roll": {"sequence"},
    "seal": {"sequence"},
    "recover": {"counter", "sequence"},
}
"""For each kind of call, the parts of a frontend's state that it can only increase.

For a range's offset counter, this holds only while the frontend has a head segment for the range.
"""
SEQUENCING = RAISES.keys() - {"recover"}
"""The kinds of calls that may raise a range's segment number even if it has no offset counter."""
CLEARS: Mapping[str, set[str]] = {
    "produce": {"unrecovered"},
    "seal": {"head", "roll", "fence"},
    "refresh": {"head", "roll", "fence"},
    "heal": {"head", "roll"},
}
"""For each kind of call, the parts of a frontend's state that it can only clear.

A call that clears a range's head segment or pending roll may also set its offset counter.
"""
COUNTED = {op: kind for op, kind in KIND_OF.items() if kind in SETS and not CALLS[op].is_query}
"""The calls that an event's `unlogged` field counts, each mapped to its kind.

These are the calls that can change a frontend's state.
"""
REFRESH = len(KINDS["refresh"])
"""[RFR-3] The number of consecutive calls that make up one refresh of a frontend's view."""
DROP = LoggedCall("drop_stale_active_segments", {}, (), UNSAID, "raft")
"""The last call of a refresh, which drops the active segments that the new view has closed."""
ALL = frozenset(SETS)
"""The kinds of calls that change a running frontend."""
Counts = Mapping[str, float]
"""A number of unlogged calls for each kind."""


class UnloggedCalls(NamedTuple):
    """The kinds of calls that are not logged, and the parts of the state that they may change."""

    kinds: frozenset[str]
    sets: frozenset[str]
    raises: frozenset[str]
    clears: frozenset[str]


@cache
def unlogged_calls(kinds: frozenset[str]) -> UnloggedCalls:
    """Return the kinds of calls outside the logged `kinds`, and the state that they may change."""
    parts = (
        frozenset(part for kind, parts in table.items() if kind not in kinds for part in parts)
        for table in (SETS, RAISES, CLEARS)
    )
    return UnloggedCalls(ALL - kinds, *parts)


def calls_between(last: Counts, now: Counts, unlogged: UnloggedCalls) -> Counts:
    """Count the unlogged calls of each kind between two events, with `inf` for unknown."""
    call_counts = {}
    for kind in unlogged.kinds:
        # Events give running totals. If one is missing or has gone down, the number is unknown.
        if number := now.get(kind, inf) - last.get(kind, -inf):
            call_counts[kind] = number if number > 0 else inf
    return call_counts


def unexplained_field(
    last: RangeStamp, now: RangeStamp, unlogged: UnloggedCalls, *, has_view: bool
) -> str | None:
    """Return the first part of a range's state whose change no unlogged call explains, or None.

    `has_view` says that no logged call installed a view between the two states.
    """
    if last[:HELD] != now[:HELD]:
        for part, old, new in zip(FIELDS, last, now, strict=False):
            if old != new and not can_change_field(part, last, now, unlogged):
                return part
    # A refresh or a heal can change the view in any way.
    if not has_view or last[HELD:] == now[HELD:] or unlogged.kinds & {"refresh", "heal"}:
        return None
    # An admin call can create a range, or seal it by a split or a merge.
    retired = last.block and replace(last.block, state=State.SEALED)
    if last.block != now.block and not ("admin" in unlogged.kinds and retired in {None, now.block}):
        return "block"
    if "produce" in unlogged.kinds or can_change_segments(last, now, unlogged):
        return None
    return "segments"


def can_change_field(part: str, last: RangeStamp, now: RangeStamp, unlogged: UnloggedCalls) -> bool:
    """Return whether unlogged calls can explain the change to one part of a range's state."""
    old, new = getattr(last, part), getattr(now, part)
    match part:
        case "counter":
            return new is not None and (
                part in unlogged.sets or can_change_counter(last, now, unlogged)
            )
        case "sequence":
            is_seeded = now.counter is not None or not unlogged.kinds.isdisjoint(SEQUENCING)
            is_higher = new is not None and (old is None or new > old)
            return part in unlogged.raises and is_higher and is_seeded
        case "head" if new:
            # A heal changes only the replicas. A produce opens a segment, and uses up its number.
            is_moved = old and replace(old, replica_set=new.replica_set) == new
            is_opened = part in unlogged.sets and (now.sequence or 0) > new.id.seq
            return is_opened or (is_moved and "heal" in unlogged.kinds)
        case "roll" if new:
            return can_change_roll(old, new, unlogged) and (now.sequence or 0) > new.segment_id.seq
        case "fence":
            return can_change_fence(last, now, unlogged)
        case _:
            return part in unlogged.sets or (part in unlogged.clears and not new)


def can_change_roll(old: Roll | None, new: Roll, unlogged: UnloggedCalls) -> bool:
    """[ROL-13, ROL-17] Return whether unlogged calls can turn the pending roll `old` into `new`.

    A pending roll is a fence that the frontend still owes. Sending the fence adds the send time to
    the roll. A pending roll is never replaced by another.
    """
    if "roll" not in unlogged.kinds:
        # Sending the fence would have been logged, so a new roll must still be unsent.
        return "roll" in unlogged.sets and new.fence_sent_at is None
    if old is None or "roll" in unlogged.clears or "roll" in unlogged.sets:
        return True
    return new.fence_sent_at is not None and replace(old, fence_sent_at=new.fence_sent_at) == new


def can_change_fence(last: RangeStamp, now: RangeStamp, unlogged: UnloggedCalls) -> bool:
    """[ROL-17, ROL-22] Return whether unlogged calls can change the awaited fence as logged.

    The frontend begins to wait for a fence's answer when it marks the pending roll as sent. While
    that roll stays pending, only `forget_fence` ends the wait.
    """
    roll, fence = now.roll, now.fence
    if "roll" not in unlogged.kinds:
        is_owed = roll and last.fence and roll.segment_id == last.fence.segment_id
        return not fence and "fence" in unlogged.clears and (not is_owed or "roll" in unlogged.sets)
    if fence and roll and roll.fence_sent_at is not None:
        return fence == Fencing(roll.segment_id, roll.fence_sent_at)
    return not fence or "roll" in unlogged.clears or "roll" in unlogged.sets


def can_change_counter(last: RangeStamp, now: RangeStamp, unlogged: UnloggedCalls) -> bool:
    """[ROL-44] Return whether unlogged calls can explain a change of a range's offset counter.

    They may raise it, or set it to the end offset of a segment that was closed: the former head, or
    the segment of a pending roll.
    """
    closed = {last.head.id} if last.head and not now.head else set()
    if "heal" in unlogged.kinds and last.roll and last.roll != now.roll:
        closed.add(last.roll.segment_id)
    # In the next two cases, a segment may have been closed at an end that the stamp does not show.
    if unlogged.kinds >= {"roll", "heal"} or (closed and "refresh" in unlogged.kinds):
        return True
    listed = dict(now.segments)
    if not closed <= listed.keys():
        return True
    known_values = {last.counter, *(edge_of(listed[each]) for each in closed)}
    if "counter" not in unlogged.raises:
        return now.counter in known_values
    # A recovery may have run. With an active segment, it can only raise the counter.
    may_be_reset = last.counter is None or now.head is None
    return may_be_reset or any(
        each is not None and each <= (now.counter or 0) for each in known_values
    )


def can_change_segments(last: RangeStamp, now: RangeStamp, unlogged: UnloggedCalls) -> bool:
    """Return whether unlogged seals and deletions explain how a view's list of segments changed."""
    known = dict(last.segments)
    for segment_id, new in now.segments:
        old = known.get(segment_id, new)
        if old is not new and old != new:
            before_seal = replace(new, state=State.ACTIVE, length=None)
            if not ("seal" in unlogged.kinds and old == before_seal):
                return False

    # A stamp need not list every segment, but it always has the newest. That may be deleted.
    old_newest = [segment_id for segment_id, _ in last.segments[-1:]]
    newest = [segment_id for segment_id, _ in now.segments[-1:]]
    return newest == old_newest or ("admin" in unlogged.kinds and newest < old_newest)


def segments_in_use(stamp: RangeStamp) -> list[vocabulary.SegmentId]:
    """Return the ids of a range's head segment and of those whose fence is pending or awaited."""
    owed = [each.segment_id for each in (stamp.roll, stamp.fence) if each]
    return [stamp.head.id, *owed] if stamp.head else owed


def field_mismatch(range_id: RangeId, part: str, expected: RangeStamp, now: RangeStamp) -> Mismatch:
    """Return the mismatch for one field of a range's logged state."""
    allowed, observed = (stamps.encode_range(range_id, each)[part] for each in (expected, now))
    return Mismatch(f"before the call, {part} of {id_text(range_id)}", allowed, observed, part)


def unreachable_mismatch(
    range_id: RangeId, frontend: Frontend, now: RangeStamp, unlogged: UnloggedCalls
) -> Mismatch | None:
    """Return a mismatch if unlogged calls cannot lead from `frontend` to `now`, views aside."""
    expected = RangeStamp._make(stamps.local_fields(frontend, range_id) + now[HELD:])
    if "roll" in unlogged.kinds:
        # The fence may have been sent before the reference ran.
        expected = expected._replace(fence=now.fence)
    part = unexplained_field(expected, now, unlogged, has_view=False)
    return None if part is None else field_mismatch(range_id, part, expected, now)


def refresh_mismatch(
    range_id: RangeId, last: RangeStamp, now: RangeStamp, unlogged: UnloggedCalls
) -> Mismatch | None:
    """Return a mismatch if no refresh leads from the range state `last` to `now`, else None.

    The refresh installs the view that `now` shows. The unlogged calls in `unlogged` can follow it.
    """
    frontend = frontend_of(Stamp({range_id: RangeStamp._make(last[:HELD] + now[HELD:])}, {}, None))
    mismatch = judge_call(
        [frontend], DROP, lambda after: unreachable_mismatch(range_id, after, now, unlogged)
    )
    return mismatch if isinstance(mismatch, Mismatch) else None


def seals_mismatch(
    range_id: RangeId, last: RangeStamp, now: RangeStamp, unlogged: UnloggedCalls
) -> Mismatch | None:
    """Return a mismatch if unlogged seals cannot lead from the range state `last` to `now`.

    The other unlogged calls in `unlogged` can follow the seals.
    """
    frontend, known = frontend_of(Stamp({range_id: last}, {}, None)), dict(last.segments)
    for segment_id, segment in now.segments:
        edge = edge_of(segment)
        # The segment was active and is now sealed, so replay that seal.
        if edge is not None and segment_id in known and known[segment_id].length is None:
            roll = Roll(range_id, segment_id, Broker("any"), segment.start_offset)
            frontend, _ = rolling.record_seal(
                frontend, roll, edge, ByteSize(0), Millis(0), lambda view, _: (view, Ok())
            )
    return unreachable_mismatch(range_id, frontend, now, unlogged)


def replay_unlogged(
    range_id: RangeId, last: RangeStamp, now: RangeStamp, call_counts: Counts, journal: int | None
) -> Mismatch | None:
    """Replay the unlogged refreshes or seals between two logged states of a range.

    Returns a mismatch if the reference cannot reach `now` from `last` that way. Returns None if it
    can, or if the states do not show enough to replay them. `call_counts` counts the unlogged
    calls of each kind.
    """
    in_use = segments_in_use(last)
    if not in_use or last == now or "produce" in call_counts:
        return None
    others = unlogged_calls(ALL.difference(call_counts) | {"refresh"})
    if "refresh" not in call_counts:
        is_sealing = (
            "seal" in call_counts and "heal" not in call_counts and last.segments != now.segments
        )
        return seals_mismatch(range_id, last, now, others) if is_sealing else None
    # If exactly one refresh changed the view, then `now` shows the view that it installed.
    is_single_refresh = (
        call_counts["refresh"] == REFRESH and "view" not in others.sets and journal is not None
    )
    if is_single_refresh and dict(now.segments).keys() >= set(in_use):
        return refresh_mismatch(range_id, last, now, others)
    # Only a refused heal can leave a stale head behind, and then the journal holds its command.
    if (
        last[HELD:] == now[HELD:]
        or not (now.head or now.roll)
        or ("heal" in call_counts and journal != 0)
    ):
        return None
    if "roll" in call_counts:
        now = now._replace(roll=None)  # a sweep may ask for any segment
    # A refresh drops stale segments, so one more must change nothing. If the earlier state was
    # stale already, these calls are not to blame.
    stale = refresh_mismatch(range_id, now, now, unlogged_calls(ALL))
    return None if stale and refresh_mismatch(range_id, last, last, unlogged_calls(ALL)) else stale


@dataclass(slots=True)
class LastRangeState:
    """The last logged state of a range in one frontend.

    It also holds how many views the frontend had installed by then, and how many unlogged calls of
    each kind it had made.
    """

    stamp: RangeStamp
    place: EventPlace
    """The first event that logged this state of the range."""
    views: int
    counts: Counts


def parse_unlogged(term: Term) -> Counts:
    """Parse an event's `unlogged` field: the number of unlogged calls of each kind."""
    given = fields(term, "unlogged")
    for kind in given:
        if kind not in KINDS:
            raise MalformedError(f"in unlogged, {unknown('kind of event', kind, KINDS)}")
    return {kind: count(each, "unlogged") for kind, each in given.items()}


class LastStamps:
    """Keeps the last logged state of each range of a frontend, and checks the next against it."""

    def __init__(self) -> None:
        self._ranges: OrderedDict[RangeId, LastRangeState] = OrderedDict()
        self._views = 0
        """The number of views that the frontend has installed so far.

        A range's logged view is compared with the next only if this number has not changed.
        """
        self._counts: Counts = {}
        self._journal: tuple[int, EventPlace] | None = None
        """The journal's last logged length, with its event."""
        self._sealed: tuple[float, RangeId] | None = None
        """The count of unlogged seal calls, and the range that the last one must have sealed.

        It is kept so that one seal call cannot explain changes in two ranges.
        """

    def compare_stamp(
        self, event: LogEvent, before: Stamp, learned: set[RangeId]
    ) -> tuple[Mismatch, EventPlace] | None:
        """Check the state `before` a call against the frontend's last logged state.

        Returns the first change that no unlogged call explains, with the event that logged the
        earlier state; or None. `learned` are the ranges whose end offsets the frontend knows.
        """
        unlogged, earlier_counts = unlogged_calls(event.header.kinds), self._counts
        if unlogged.kinds and (logged_counts := event.fields.get("unlogged", {})) != earlier_counts:
            self._counts = parse_unlogged(logged_counts)
        for range_id, now in before.ranges.items():
            known = self._ranges.get(range_id)
            if known is None or known.stamp is now:
                continue
            call_counts = calls_between(known.counts, self._counts, unlogged)
            for mismatch in self._mismatches(
                event, range_id, before, call_counts, range_id in learned
            ):
                return mention_unlogged(mismatch, call_counts), known.place
        if self._journal is None or before.journal is None:
            return None
        last_length, place = self._journal
        if before.journal == last_length and earlier_counts is self._counts:
            return None
        call_counts = calls_between(earlier_counts, self._counts, unlogged)
        least, most = journal_bounds(event, last_length, call_counts)
        if least <= before.journal <= most:
            return None
        allowed = f"{least} or more" if before.journal < least else f"{most} at most"
        path = "before the call, the length of the journal"
        mismatch = Mismatch(path, allowed, before.journal, "journal")
        return mention_unlogged(mismatch, call_counts), place

    def _mismatches(
        self,
        event: LogEvent,
        range_id: RangeId,
        before: Stamp,
        call_counts: Counts,
        is_learned: bool,
    ) -> Iterator[Mismatch]:
        """Yield the changes to a range's state that no unlogged call explains.

        The `rule_id` of each mismatch holds the name of the changed part, not a rule id.
        """
        known, now = self._ranges[range_id], before.ranges[range_id]
        last, unlogged = known.stamp, unlogged_calls(ALL.difference(call_counts))
        has_view = known.views == self._views
        if not has_view or (event.header.brings_views and "view" in unlogged.sets):
            # Another view may have come.
            unlogged = unlogged._replace(kinds=unlogged.kinds | {"refresh"})
        if part := unexplained_field(last, now, unlogged, has_view=has_view):
            mismatch = field_mismatch(range_id, part, last, now)
            allowed: Any = (
                f"{mismatch.allowed} or more" if part in unlogged.raises else mismatch.allowed
            )
            yield mismatch._replace(allowed=allowed)
        if is_learned and now.unrecovered and not last.unrecovered:
            yield field_mismatch(range_id, "unrecovered", last, now)
        if not has_view or event.header.brings_views or is_sampled_refresh(event, call_counts):
            return
        yield from filter(None, [replay_unlogged(range_id, last, now, call_counts, before.journal)])
        # If this change needs the only unlogged seal, no other range may have needed it.
        if call_counts.get("seal") == 1 and (
            part := unexplained_field(
                last, now, unlogged_calls(ALL.difference(call_counts) | {"seal"}), has_view=True
            )
        ):
            other, self._sealed = self._sealed, (self._counts["seal"], range_id)
            if other and other[0] == self._sealed[0] and other[1] != range_id:
                mismatch = field_mismatch(range_id, part, last, now)
                yield mismatch._replace(path=f"{id_text(other[1])} was sealed, and {mismatch.path}")

    def remember(self, after: Stamp, place: EventPlace, *, is_new_view: bool) -> None:
        """Keep the state after a call, to compare it with the state before the next one."""
        self._views += is_new_view
        self._journal = None if after.journal is None else (after.journal, place)
        views, counts = self._views, self._counts
        for range_id, stamp in after.ranges.items():
            known = self._ranges.get(range_id)
            if known is None:
                self._ranges[range_id] = LastRangeState(stamp, place, views, counts)
                continue
            if known.stamp is not stamp and known.stamp[:HELD] != stamp[:HELD]:
                known.place = place
            known.stamp, known.views, known.counts = stamp, views, counts
        while len(self._ranges) > RANGES:
            self._ranges.popitem(last=False)

    def latest_changes(self, stamp: Stamp) -> tuple[EventPlace, ...]:
        """Return the two latest events that changed a range of this logged state."""
        known = {self._ranges[each].place for each in stamp.ranges if each in self._ranges}
        return tuple(sorted(known)[-2:])


def is_sampled_refresh(event: LogEvent, call_counts: Counts) -> bool:
    """Return whether an event may belong to a refresh of which only some calls are logged."""
    return "refresh" in call_counts and KIND_OF[event.name] == "refresh"


def journal_bounds(event: LogEvent, last_length: int, call_counts: Counts) -> tuple[float, float]:
    """[RFR-6, RFR-7] Return the least and greatest length of the journal after unlogged calls.

    The journal lists the commands that changed the frontend's view. `last_length` is its last
    logged length, and `call_counts` counts the unlogged calls of each kind.
    """
    # A complete refresh empties the journal. A seal or an admin call adds at most one command.
    was_emptied = REFRESH <= call_counts.get("refresh", 0) < inf and not is_sampled_refresh(
        event, call_counts
    )
    is_unbounded = "produce" in call_counts or "heal" in call_counts
    added = inf if is_unbounded else call_counts.get("seal", 0) + call_counts.get("admin", 0)
    least = 0 if "refresh" in call_counts else last_length
    most = added if was_emptied else added + last_length
    return least, most


def mention_unlogged(mismatch: Mismatch, call_counts: Counts) -> Mismatch:
    """Return a mismatch whose text also names the kinds of unlogged calls before it."""
    prefix = f"behind unlogged calls ({', '.join(sorted(call_counts))}), " if call_counts else ""
    return mismatch._replace(path=prefix + mismatch.path)
