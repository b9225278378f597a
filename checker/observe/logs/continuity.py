"""Checks that unlogged calls can explain each change between two logged states of a frontend.

A logged state is called a stamp. The arguments and answers of unlogged calls are unknown. Tables
say which parts of the state each kind of call can change, and how. If the stamps reveal everything
that a call depends on, the reference is run on it.
"""

from collections import OrderedDict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from math import inf
from typing import Any, NamedTuple

from malachi_model.checker.model.calls.calls import CALLS
from malachi_model.checker.model.calls.terms import MalformedError, Term, count, fields
from malachi_model.checker.model.calls.wire_codecs import key_text
from malachi_model.checker.observe.logs import stamps
from malachi_model.checker.observe.logs.log_format import KIND_OF, KINDS, EventPlace, LogEvent
from malachi_model.checker.observe.logs.logged_calls import UNSAID, LoggedCall, Mismatch, judge_call
from malachi_model.checker.observe.logs.stamps import FIELDS, HELD, RangeStamp, Stamp, frontend_of
from malachi_model.checker.support.wording import unknown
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
ALL = frozenset(SETS)
Counts = Mapping[str, float]
Broken = tuple[str, Mismatch, EventPlace]
"""A change between two logged states of a frontend that no unlogged call explains.

It holds the name of the changed part, the mismatch, and the event that logged the earlier state.
"""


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


def calls_between(last: Counts, now: Counts, may: UnloggedCalls) -> Counts:
    """Count the unlogged calls of each kind between two events, with `inf` for unknown."""
    made = {}
    for kind in may.kinds:
        if number := now.get(kind, inf) - last.get(kind, -inf):
            made[kind] = number if number > 0 else inf
    return made


def unexplained_field(
    last: RangeStamp, now: RangeStamp, may: UnloggedCalls, *, has_view: bool
) -> str | None:
    """Return the first part of a range's state whose change no unlogged call explains, or None."""
    if last[:HELD] != now[:HELD]:
        for part, old, new in zip(FIELDS, last, now, strict=False):
            if old != new and not can_change_field(part, last, now, may):
                return part
    if not has_view or last[HELD:] == now[HELD:] or may.kinds & {"refresh", "heal"}:
        return None
    retired = last.block and replace(last.block, state=State.SEALED)
    if last.block != now.block and not ("admin" in may.kinds and retired in {None, now.block}):
        return "block"
    return None if "produce" in may.kinds or can_change_segments(last, now, may) else "segments"


def can_change_field(part: str, last: RangeStamp, now: RangeStamp, may: UnloggedCalls) -> bool:
    """Return whether unlogged calls can explain the change to one part of a range's state."""
    old, new = getattr(last, part), getattr(now, part)
    match part:
        case "counter":
            return new is not None and (part in may.sets or can_change_counter(last, now, may))
        case "sequence":
            is_seeded = now.counter is not None or not may.kinds.isdisjoint(SEQUENCING)
            is_higher = new is not None and (old is None or new > old)
            return part in may.raises and is_higher and is_seeded
        case "head" if new:
            is_moved = old and replace(old, replica_set=new.replica_set) == new
            is_opened = part in may.sets and (now.sequence or 0) > new.id.seq
            return is_opened or (is_moved and "heal" in may.kinds)
        case "roll" if new:
            return can_change_roll(old, new, may) and (now.sequence or 0) > new.segment_id.seq
        case "fence":
            return can_change_fence(last, now, may)
        case _:
            return part in may.sets or (part in may.clears and not new)


def can_change_roll(old: Roll | None, new: Roll, may: UnloggedCalls) -> bool:
    """[ROL-13, ROL-17] Return whether unlogged calls can turn the pending roll `old` into `new`.

    A pending roll is a fence that the frontend still owes. Sending the fence adds the send time to
    the roll. A pending roll is never replaced by another.
    """
    if "roll" not in may.kinds:
        return "roll" in may.sets and new.fence_sent_at is None
    if old is None or "roll" in may.clears or "roll" in may.sets:
        return True
    return new.fence_sent_at is not None and replace(old, fence_sent_at=new.fence_sent_at) == new


def can_change_fence(last: RangeStamp, now: RangeStamp, may: UnloggedCalls) -> bool:
    """[ROL-17, ROL-22] Return whether unlogged calls can change the awaited fence as logged.

    The frontend begins to wait for a fence's answer when it marks the pending roll as sent. While
    that roll stays pending, only `forget_fence` ends the wait.
    """
    roll, fence = now.roll, now.fence
    if "roll" not in may.kinds:
        is_owed = roll and last.fence and roll.segment_id == last.fence.segment_id
        return not fence and "fence" in may.clears and (not is_owed or "roll" in may.sets)
    if fence and roll and roll.fence_sent_at is not None:
        return fence == Fencing(roll.segment_id, roll.fence_sent_at)
    return not fence or "roll" in may.clears or "roll" in may.sets


def can_change_counter(last: RangeStamp, now: RangeStamp, may: UnloggedCalls) -> bool:
    """[ROL-44] Return whether unlogged calls can explain a change of a range's offset counter.

    They may raise it, or set it to the end offset of a segment that was closed: the former head, or
    the segment of a pending roll.
    """
    closed = {last.head.id} if last.head and not now.head else set()
    if "heal" in may.kinds and last.roll and last.roll != now.roll:
        closed.add(last.roll.segment_id)
    if may.kinds >= {"roll", "heal"} or (closed and "refresh" in may.kinds):
        return True
    listed = dict(now.segments)
    if not closed <= listed.keys():
        return True
    floors = {last.counter, *(edge_of(listed[each]) for each in closed)}
    if "counter" not in may.raises:
        return now.counter in floors
    is_free = last.counter is None or now.head is None
    return is_free or any(each is not None and each <= (now.counter or 0) for each in floors)


def can_change_segments(last: RangeStamp, now: RangeStamp, may: UnloggedCalls) -> bool:
    """Return whether unlogged seals and deletions explain how a view's list of segments changed."""
    known = dict(last.segments)
    for each, new in now.segments:
        old = known.get(each, new)
        opened = old is not new and old != new and replace(new, state=State.ACTIVE, length=None)
        if opened and not ("seal" in may.kinds and old == opened):
            return False
    was, top = ([each for each, _ in one.segments[-1:]] for one in (last, now))
    return top == was or ("admin" in may.kinds and top < was)


def segments_in_use(one: RangeStamp) -> list[vocabulary.SegmentId]:
    """Return the ids of a range's head segment and of those whose fence is pending or awaited."""
    owed = [each.segment_id for each in (one.roll, one.fence) if each]
    return [one.head.id, *owed] if one.head else owed


def field_mismatch(range_id: RangeId, part: str, due: RangeStamp, now: RangeStamp) -> Mismatch:
    """Return the mismatch for the field `part` of a range's logged state; `due` was expected."""
    allowed, observed = (stamps.encode_range(range_id, each)[part] for each in (due, now))
    return Mismatch(f"before the call, {part} of {key_text(range_id)}", allowed, observed, part)


def unreachable_mismatch(
    range_id: RangeId, front: Frontend, now: RangeStamp, may: UnloggedCalls
) -> Mismatch | None:
    """Return a mismatch if unlogged calls cannot lead from `front` to `now`, ignoring the view."""
    due = RangeStamp._make(stamps.local_fields(front, range_id) + now[HELD:])
    if "roll" in may.kinds:
        due = due._replace(fence=now.fence)  # it may have been sent before the reference ran
    part = unexplained_field(due, now, may, has_view=False)
    return None if part is None else field_mismatch(range_id, part, due, now)


def refresh_mismatch(
    range_id: RangeId, held: RangeStamp, now: RangeStamp, may: UnloggedCalls
) -> Mismatch | None:
    """Return a mismatch if no refresh leads from the range state `held` to `now`, else None.

    The refresh installs the view that `now` shows. The unlogged calls in `may` can follow it.
    """
    front = frontend_of(Stamp({range_id: RangeStamp._make(held[:HELD] + now[HELD:])}, {}, None))
    found = judge_call([front], DROP, lambda one: unreachable_mismatch(range_id, one, now, may))
    return found if isinstance(found, Mismatch) else None


def seals_mismatch(
    range_id: RangeId, last: RangeStamp, now: RangeStamp, may: UnloggedCalls
) -> Mismatch | None:
    """Return a mismatch if unlogged seals cannot lead from the range state `last` to `now`.

    The other unlogged calls in `may` can follow the seals.
    """
    front, known = frontend_of(Stamp({range_id: last}, {}, None)), dict(last.segments)
    for each, segment in now.segments:
        edge = edge_of(segment)
        if edge is not None and each in known and known[each].length is None:
            roll = Roll(range_id, each, Broker("any"), segment.start_offset)
            front, _ = rolling.record_seal(
                front, roll, edge, ByteSize(0), Millis(0), lambda view, _: (view, Ok())
            )
    return unreachable_mismatch(range_id, front, now, may)


def replay_unlogged(
    range_id: RangeId, last: RangeStamp, now: RangeStamp, made: Counts, journal: int | None
) -> Mismatch | None:
    """Replay the unlogged refreshes or seals between two logged states of a range.

    Returns a mismatch if the reference cannot reach `now` from `last` that way. Returns None if it
    can, or if the states do not show enough to replay them. `made` counts the unlogged calls of
    each kind.
    """
    held = segments_in_use(last)
    if not held or last == now or "produce" in made:
        return None
    others = unlogged_calls(ALL.difference(made) | {"refresh"})
    if "refresh" not in made:
        is_sealing = "seal" in made and "heal" not in made and last.segments != now.segments
        return seals_mismatch(range_id, last, now, others) if is_sealing else None
    is_alone = made["refresh"] == REFRESH and "view" not in others.sets and journal is not None
    if is_alone and dict(now.segments).keys() >= set(held):
        return refresh_mismatch(range_id, last, now, others)
    # Only a refused heal can leave a stale head behind, and then the journal holds its command.
    if last[HELD:] == now[HELD:] or not (now.head or now.roll) or ("heal" in made and journal != 0):
        return None
    if "roll" in made:
        now = now._replace(roll=None)  # a sweep may ask for any segment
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


def parse_unlogged(told: Term) -> Counts:
    """Parse an event's `unlogged` field: the number of unlogged calls of each kind."""
    given = fields(told, "unlogged")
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
        self._sealed: tuple[float, RangeId] | None = None
        """The count of unlogged seal calls, and the range that the last one must have sealed.

        It is kept so that one seal call cannot explain changes in two ranges.
        """

    def compare_stamp(self, event: LogEvent, before: Stamp, learned: set[RangeId]) -> Broken | None:
        """Check the state `before` a call against the frontend's last logged state.

        Returns the first change that no unlogged call explains, or None. `learned` are the ranges
        whose end offsets the frontend knows.
        """
        may, counted = unlogged_calls(event.header.kinds), self._counts
        if may.kinds and (told := event.fields.get("unlogged", {})) != counted:
            self._counts = parse_unlogged(told)
        for range_id, now in before.ranges.items():
            known = self._ranges.get(range_id)
            if known is None or known.stamp is now:
                continue
            made = calls_between(known.counts, self._counts, may)
            for found in self._mismatches(event, range_id, before, made, range_id in learned):
                return found.clause, mention_unlogged(found, made), known.place
        if self._journal is None or before.journal is None:
            return None
        held, place = self._journal
        if before.journal == held and counted is self._counts:
            return None
        made = calls_between(counted, self._counts, may)
        least, most = journal_bounds(event, held, made)
        if least <= before.journal <= most:
            return None
        allowed = f"{least} or more" if before.journal < least else f"{most} at most"
        found = Mismatch("before the call, the length of the journal", allowed, before.journal)
        return "journal", mention_unlogged(found, made), place

    def _mismatches(
        self, event: LogEvent, range_id: RangeId, before: Stamp, made: Counts, is_learned: bool
    ) -> Iterator[Mismatch]:
        """Yield the changes to a range's state that no unlogged call explains.

        The `clause` of each mismatch holds the name of the changed part, not a clause id.
        """
        known, now = self._ranges[range_id], before.ranges[range_id]
        last, may = known.stamp, unlogged_calls(ALL.difference(made))
        has_view = known.views == self._views
        if not has_view or (event.header.brings_views and "view" in may.sets):
            may = may._replace(kinds=may.kinds | {"refresh"})  # another view may have come
        if part := unexplained_field(last, now, may, has_view=has_view):
            found = field_mismatch(range_id, part, last, now)
            allowed: Any = f"{found.allowed} or more" if part in may.raises else found.allowed
            yield found._replace(allowed=allowed)
        if is_learned and now.unrecovered and not last.unrecovered:
            yield field_mismatch(range_id, "unrecovered", last, now)
        if not has_view or event.header.brings_views or is_sampled_refresh(event, made):
            return
        yield from filter(None, [replay_unlogged(range_id, last, now, made, before.journal)])
        if made.get("seal") == 1 and (
            part := unexplained_field(
                last, now, unlogged_calls(ALL.difference(made) | {"seal"}), has_view=True
            )
        ):
            other, self._sealed = self._sealed, (self._counts["seal"], range_id)
            if other and other[0] == self._sealed[0] and other[1] != range_id:
                found = field_mismatch(range_id, part, last, now)
                yield found._replace(path=f"{key_text(other[1])} was sealed, and {found.path}")

    def remember(self, after: Stamp, place: EventPlace, *, is_new_view: bool) -> None:
        """Keep the state after a call, to compare it with the state before the next one."""
        self._views += is_new_view
        self._journal = None if after.journal is None else (after.journal, place)
        views, counts = self._views, self._counts
        for range_id, one in after.ranges.items():
            known = self._ranges.get(range_id)
            if known is None:
                self._ranges[range_id] = LastRangeState(one, place, views, counts)
                continue
            if known.stamp is not one and known.stamp[:HELD] != one[:HELD]:
                known.place = place
            known.stamp, known.views, known.counts = one, views, counts
        while len(self._ranges) > RANGES:
            self._ranges.popitem(last=False)

    def latest_changes(self, stamp: Stamp) -> tuple[EventPlace, ...]:
        """Return the two latest events that changed a range of this logged state."""
        known = {self._ranges[each].place for each in stamp.ranges if each in self._ranges}
        return tuple(sorted(known)[-2:])


def is_sampled_refresh(event: LogEvent, made: Counts) -> bool:
    """Return whether an event may belong to a refresh of which only some calls are logged."""
    return "refresh" in made and KIND_OF[event.name] == "refresh"


def journal_bounds(event: LogEvent, held: int, made: Counts) -> tuple[float, float]:
    """[RFR-6, RFR-7] Return the least and greatest length of the journal after unlogged calls.

    The journal lists the commands that changed the frontend's view. `held` is its last logged
    length, and `made` counts the unlogged calls of each kind.
    """
    is_taken = REFRESH <= made.get("refresh", 0) < inf and not is_sampled_refresh(event, made)
    is_open = "produce" in made or "heal" in made
    added = inf if is_open else made.get("seal", 0) + made.get("admin", 0)
    return 0 if "refresh" in made else held, added + (0 if is_taken else held)


def mention_unlogged(found: Mismatch, made: Counts) -> Mismatch:
    """Return a mismatch whose text also names the kinds of unlogged calls before it."""
    said = f"behind unlogged calls ({', '.join(sorted(made))}), " if made else ""
    return found._replace(path=said + found.path)
