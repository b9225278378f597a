"""The steps that discard state: frontends restart, and retention removes segments."""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.rules.first_topic import segment_of
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Step
from malachi_model.extensions.archive.mechanisms.control_plane import (
    ControlPlane,
    is_oldest_sealed,
)
from malachi_model.extensions.archive.mechanisms.refreshing import last_segments
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import (
    Outcomes,
    done,
    has_budget,
    is_a,
    step,
)
from malachi_model.extensions.archive.mechanisms.storing import (
    APPEND,
    LogSlot,
    log_slots,
    note_append,
)
from malachi_model.extensions.archive.mechanisms.variables import (
    Answered,
    Copies,
    Failed,
    Held,
    Orphan,
    Reading,
    Sent,
    stored_at,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.replies import Appended, Ok, Sealed
from malachi_model.spec.truth import Acknowledged, Expired
from malachi_model.spec.vocabulary import SegmentId

is_orphan = is_a(Orphan)
"""A step condition: a batch is still in transit, but its frontend has restarted."""


def restart_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield the steps that restart a frontend, and that deliver its earlier batches afterwards."""
    for name in sorted(settings.restarts):
        # The names of the state variables with this frontend's batches and fences in transit.
        slots = tuple(slot for slot in settings.batch_variables if slot.startswith(f"{name}."))
        fences = tuple(f"{name}/{place}" for place in settings.places)
        left = f"{name}.restarts"
        own = (name, f"{name}.read", left, *slots, *fences)
        yield step(
            f"{name} restarts",
            rule_name="restart",
            reads=(*own, "control"),
            writes=own,
            rule=_Restart(rules, name, len(slots)),
            conditions={left: has_budget},
            makes=["restart"],
        )
        for slot in slots:
            for place in log_slots(settings):
                lands, variables = f"{slot} lands at {place.variable}", (slot, place.variable)
                yield step(
                    lands,
                    rule_name="land",
                    reads=variables,
                    rule=_OrphanArrival(rules, slot, place),
                    conditions={slot: is_orphan},
                    makes=APPEND,
                )


def expiry_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield the retention steps: each removes the oldest sealed segment, and then its copies."""
    if settings.retainer is None:
        return
    for seq, place in enumerate(settings.places):
        variables = (
            settings.retainer,
            "control",
            place,
            "gone",
            "expiries",
            *settings.batch_variables,
        )
        yield step(
            f"{place} expires",
            rule_name="expire",
            reads=variables,
            rule=_RetentionRule(rules, settings.retainer, segment_of(seq)),
            conditions={"expiries": has_budget},
            makes=["delete_segment", "store_drop"],
        )


@dataclass(frozen=True, slots=True)
class _Restart:
    """[RFR-28] The rule that restarts one frontend."""

    rules: Rules
    name: str
    batches: int

    def __call__(self, front: Frontend, reading: Reading, left: int, *rest: Hashable) -> Outcomes:
        """Restart the frontend; `rest` holds its batches, its fences, and the control plane."""
        *own, view = rest
        assert isinstance(view, View)
        calls = Recorder(self.rules, self.name)
        fresh = calls.restart(front, view)
        begun = Reading(reading.left, is_recovering=bool(last_segments(fresh)))
        batches = map(_batch_after_restart, own[: self.batches])
        forgotten = (*batches, *(None for _ in own[self.batches :]))
        return [done(f"{self.name} restarts", (fresh, begun, left - 1, *forgotten), calls)]


@dataclass(frozen=True, slots=True)
class _OrphanArrival:
    """The rule in which a batch reaches its segment after its frontend has restarted."""

    rules: Rules
    slot: str
    place: LogSlot

    def __call__(self, slot: Orphan, held: Hashable) -> Outcomes:
        """Let the primary store or refuse the batch; nobody receives the answer."""
        # `held` is the value of the state variable `place`, which holds the segment's copies.
        segment_id = slot.dispatch.segment_id
        if not self.place.holds(segment_id):
            return ()
        copies = self.place.copies(held, segment_id, slot.dispatch.base_offset)
        primary, reply = self.rules.append(copies.primary, slot.dispatch.records)
        end = "refused" if isinstance(reply, Sealed) else stored_at(slot.dispatch, reply.last)
        label = f"{self.slot} reaches {self.place.variable} after the restart and is {end}"
        stored = self.place.with_copies(held, segment_id, Copies(primary, copies.majority))
        calls = Recorder(self.rules, self.slot.partition(".")[0])
        return [done(label, (Failed(), stored), note_append(calls, slot.dispatch, reply))]


@dataclass(frozen=True, slots=True)
class _RetentionRule:
    """The rule in which retention removes one segment."""

    rules: Rules
    name: str
    segment_id: SegmentId

    def __call__(
        self,
        front: Frontend,
        view: View,
        copies: Copies | None,
        gone: frozenset[SegmentId],
        left: int,
        *slots: Hashable,
    ) -> Outcomes:
        """[HEA-20, RNG-20] Remove the oldest sealed segment, if it may expire and awaits no ack."""
        if copies is None or not is_oldest_sealed(front.view, self.segment_id):
            return ()
        if not self.rules.may_expire(front, self.segment_id) or any(
            map(self._has_pending_ack, slots)
        ):
            return ()
        plane, calls = ControlPlane(self.rules, view), Recorder(self.rules, self.name)
        after, reply = calls.delete_segment(front, self.segment_id, plane.tell)
        if not isinstance(reply, Ok):
            return ()
        removed, now = self.rules.remove_copies(copies), map(self._slot_after_expiry, slots)
        values = (after, plane.view, removed, gone | {self.segment_id}, left - 1, *now)
        if removed is None:
            calls.add_outer("store_drop", segment=self.segment_id)
        return [done(f"s{self.segment_id.seq} expires, and {self.name} removes it", values, calls)]

    def _has_pending_ack(self, slot: Hashable) -> bool:
        """Return whether `slot` is a batch whose ack from this segment is still under way."""
        if not isinstance(slot, Answered) or not isinstance(slot.reply, Appended):
            return False
        return slot.dispatch.segment_id == self.segment_id

    def _slot_after_expiry(self, slot: Hashable) -> Hashable:
        """Return a batch's state after this segment expires: `Expired` if acknowledged here."""
        match slot:
            case Acknowledged(segment_id, first, last) if segment_id == self.segment_id:
                return Expired(first, last)
            case _:
                return slot


def _batch_after_restart(slot: Hashable) -> Hashable:
    """Return a batch's state after its frontend has restarted and no longer waits for it."""
    match slot:
        case Sent(dispatch):
            return Orphan(dispatch)
        case Answered() | Held():
            return Failed()
        case _:
            return slot
