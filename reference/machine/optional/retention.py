"""Retention with a limit on the age or on the size of a range's segments. Ages are in days."""

from collections import Counter
from dataclasses import dataclass

from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import NOW, RECORD_BYTES, State
from malachi_model.reference.producing import encoded_size
from malachi_model.reference.vnodes import View
from malachi_model.spec.additions import Usage
from malachi_model.spec.commands import Command, SealSegment
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Millis, RangeId, SegmentId

DAY = 86_400_000
LIMITS = [(0, None), (1, None), (None, RECORD_BYTES), (None, 3 * RECORD_BYTES - 1), (0, 0)]
"""The most days and the most bytes to keep."""


@dataclass
class WithRetention(State):
    """A state with a calendar."""

    calendar: Millis = NOW
    evenings: tuple[frozenset[object], ...] = ()
    """The values that were stored, and the segments that were sealed, on each past evening."""
    retaining: RetentionPolicy | None = None
    """The limits of `retain`, during that step."""
    expired_early: frozenset[bytes] = frozenset()

    def tell(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Apply a command. The time of a seal counts from today."""
        if isinstance(command, SealSegment):
            command = replace(command, sealed_at=Millis(command.sealed_at + self.calendar))
        return super().tell(view, command)

    def too_old(self, metadata: Metadata) -> tuple[SegmentId, ...]:
        """Return the segments that retention removes now."""
        if self.retaining is None:
            return super().too_old(metadata)
        return self.rules.retention_expired(metadata, self.retaining, self.calendar)


def pass_day(state: WithRetention) -> None:
    """A day ends."""
    sealed = (it for it, segment in state.metadata.segments.items() if segment.length)
    values = (record.value for it in state.disks for record in state.listed_records(it))
    state.calendar = Millis(state.calendar + DAY)
    state.evenings += (frozenset({*sealed, *values}),)


def retain(state: WithRetention, days: int | None, size: int | None) -> None:
    """Retention removes the sealed segments that are older than `days`, or beyond `size`."""
    due = _due(state, days, size) | state.expired
    state.retaining = RetentionPolicy(days and days * DAY, size)
    state.do(actions.expire)
    state.retaining = None
    state.expired_early |= state.expired - due


def _due(state: WithRetention, days: int | None, size: int | None) -> set[object]:
    """Return the sealed segments and the values that are beyond a limit."""
    due = {*state.evenings[-1 - days]} if days is not None and days < len(state.evenings) else set()
    sealed = sorted(it for it, segment in state.metadata.segments.items() if segment.length)
    kept = Counter[RangeId]()
    for segment_id in reversed(sealed):
        records = {*state.listed_records(segment_id)}
        kept[segment_id.range_id] += sum(map(encoded_size, records))
        if size is not None and kept[segment_id.range_id] > size:
            due.update((segment_id, *(record.value for record in records)))
    return due


def nothing_expires_early(state: WithRetention) -> str | None:
    """Retention removes no record that is within its limits."""
    early = state.expired_early
    return f"{min(early).decode()} expired, although it was within the limits" if early else None


def retention_keeps_to_its_limits(state: WithRetention) -> str | None:
    """At rest, retention removes each sealed segment that is beyond a limit, and no other."""
    for days, size in LIMITS:
        after = invariants.run(state, state.constants.frontends[:1], retain, days, size)
        assert isinstance(after, WithRetention), "a step keeps the class of its state"
        if harm := nothing_expires_early(after):
            return f"with days={days} and size={size}, {harm}"
        front, due = after.frontends["f1"], _due(after, days, size)
        left = (it for it, segment in after.metadata.segments.items() if segment.length)
        if any(it in due and state.rules.may_expire(front, it) for it in left):
            return f"with days={days} and size={size}, a segment outlives its retention"
    return None


SPONTANEOUS = {pass_day: [()], retain: LIMITS}
ALWAYS = (nothing_expires_early,)
AT_REST = (retention_keeps_to_its_limits,)
USAGE = {
    pass_day: Usage(needs=("close",), steers=(actions.expire,)),
    retain: Usage(needs=("close", "pass_day"), is_endless=True, steers=(actions.expire,)),
}
