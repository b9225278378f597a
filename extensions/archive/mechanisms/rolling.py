"""The steps that roll a segment (request, fence, seal, and their failures), and failover.

The state variable `f1/s0` holds frontend f1's fence of segment 0: None, a `Fence` on its way, or
one whose `closed` is the answer. `s0` holds the segment's copies, and is passed to rules as `held`.
A rule's outcome has the new values of the variables that its step `writes`.
"""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.invariants.table import unanswered_names
from malachi_model.checker.rules.first_topic import RANGE, TOPIC, segment_of
from malachi_model.checker.rules.rules import NOW, WINDOW, Delivery, Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.control_plane import (
    PAST,
    ControlPlane,
    offline_plane,
)
from malachi_model.extensions.archive.mechanisms.settings import FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import (
    Outcomes,
    done,
    fault,
    is_fence_answered,
    is_fence_sent,
    is_not_none,
    is_nothing,
    step,
)
from malachi_model.extensions.archive.mechanisms.storing import LogSlot, log_slots
from malachi_model.extensions.archive.mechanisms.variables import Closed, Copies, Fence
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Latch, Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import ByteSize, Fencing, Offset, SegmentId, State

FENCE, RECORD = ("store_fence",), ("record_fence",)


def roll_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield the steps of rolls and failovers, in the kinds of scope that have them."""
    if settings.is_reshaped or settings.is_calls_only:
        return
    places = [(place, segment_of(seq)) for seq, place in enumerate(log_slots(settings))]
    for name in settings.frontends:
        for place, segment_id in places:
            yield from _FenceSteps(rules, name, place, segment_id).steps(settings)
    for name in settings.sweepers:
        yield step(
            f"{name} sweeps",
            rule_name="sweep",
            reads=(name, "control"),
            writes=(name,),
            rule=_AgeSweep(rules, name),
            makes=["request_rolls"],
        )
    for place, segment_id in places if settings.may(FaultKind.FAILOVER) else ():
        variables, failover = ("control", place.variable), _FailoverRule(rules, place, segment_id)
        yield fault(
            f"{place.variable} fails over",
            rule_name="fail over",
            reads=variables,
            rule=failover,
            makes=["authority_command"],
        )


@dataclass(frozen=True, slots=True)
class _FenceSteps:
    """The steps of one frontend's fence of one segment."""

    rules: Rules
    name: str
    place: LogSlot
    segment_id: SegmentId

    def steps(self, settings: ScopeSettings) -> Iterator[Step]:
        """Yield the fence's steps in the order in which they happen, then its allowed faults."""
        name, place = self.name, self.place.variable
        slot = f"{name}/{place}"
        both, told = (name, slot), (name, slot, "control")
        free, asked, closed = {slot: is_nothing}, {slot: is_fence_sent}, {slot: is_fence_answered}
        yield step(
            f"{name} fences {place}",
            rule_name="fence",
            reads=both,
            rule=self.send,
            conditions=free,
            makes=["fences_to_send"],
        )
        stored = (slot, place)
        if not settings.has_brokers:
            yield step(
                f"{slot} closes",
                rule_name="close",
                reads=stored,
                rule=self.deliver,
                conditions=asked,
                makes=FENCE,
            )
        yield step(
            f"{slot} is recorded",
            rule_name="record",
            reads=told,
            rule=self.seal,
            conditions=closed,
            makes=RECORD,
        )
        yield step(
            f"{slot} is settled",
            rule_name="settle",
            reads=both,
            rule=self.settle,
            conditions=closed,
            makes=RECORD,
        )
        yield step(
            f"{slot} is late",
            rule_name="wait",
            reads=both,
            writes=(name,),
            rule=self.time_out,
            conditions=free,
            makes=["wait"],
        )
        if settings.may(FaultKind.DELAY):
            yield fault(
                f"{slot} is slow",
                rule_name="delay",
                reads=both,
                writes=(name,),
                rule=self.time_out,
                conditions={slot: is_not_none},
                makes=["wait"],
            )
        if settings.may(FaultKind.LOSS):
            yield fault(
                f"{slot} is lost",
                rule_name="lose fence",
                reads=(slot,),
                rule=self.lose,
                conditions={slot: is_not_none},
            )
        if settings.may(FaultKind.SILENCE):
            yield fault(
                f"{slot} is unheard",
                rule_name="record unheard",
                reads=told,
                rule=self.record_unanswered,
                conditions=closed,
                makes=unanswered_names(*RECORD),
            )
        if settings.may(FaultKind.FAILURE):
            yield fault(
                f"{slot} fails",
                rule_name="fail fence",
                reads=both,
                rule=self.fail,
                conditions=asked,
                makes=["forget_fence"],
            )

    def send(self, front: Frontend, _fence: None) -> Outcomes:
        """[ROL-47] Send or resend the fence of this segment's pending roll, if it is due."""
        calls = Recorder(self.rules, self.name)
        marked, rolls = calls.fences_to_send(front, NOW, WINDOW)
        if not rolls or rolls[0].segment_id != self.segment_id:
            return ()
        roll = replace(rolls[0], fence_sent_at=None)
        # This is None unless a seeded defect makes up an (end, byte size) without a fence.
        guess = self.rules.end_without_fence(front, roll)
        if guess is not None:
            label = f"{self.name} takes {guess[0]} for the end of {self.place.variable}"
            return [done(label, (marked, Fence(roll, Closed(*guess))), calls)]
        was_sent = front.rolling[roll.range_id].fence_sent_at is not None
        label = (
            f"{self.name} sends the fence of {self.place.variable}{' again' if was_sent else ''}"
        )
        return [done(label, (marked, Fence(roll)), calls)]

    def deliver(self, fence: Fence, held: Hashable) -> Outcomes:
        """Fence the segment's log at its primary."""
        calls = Recorder(self.rules, self.name)
        answered, closed, stored = fence_primary(calls, self.place, fence, held)
        label = f"{self.name}'s fence closes {self.place.variable} at {closed.end}"
        return [done(label, (answered, stored), calls)]

    def seal(self, front: Frontend, fence: Fence, view: View) -> Outcomes:
        """[ROL-46] Handle a fence's answer that requires a seal at the control plane."""
        plane = ControlPlane(self.rules, view)
        recorded, end, calls = self._record_answer(front, fence, plane)
        if not plane.was_asked:
            return ()
        label = f"{self.name} records that {self.place.variable} ends at {end}"
        return [done(label, (recorded, None, plane.view), calls)]

    def record_unanswered(self, front: Frontend, fence: Fence, view: View) -> Outcomes:
        """Send the seal to the control plane, and lose the command or its answer."""
        found: list[Outcome] = []
        for delivery in (Delivery.LOST, Delivery.UNANSWERED):
            plane = ControlPlane(self.rules, view, delivery)
            recorded, _, calls = self._record_answer(front, fence, plane)
            # Compared one by one: a view of unknown integers has no hash.
            if plane.was_asked and plane.view not in [each.values[-1] for each in found]:
                label = (
                    f"{self.name} seals {self.place.variable}, and the command is {delivery.value}"
                )
                found.append(done(label, (recorded, None, plane.view), calls))
        return found

    def settle(self, front: Frontend, fence: Fence) -> Outcomes:
        """[ROL-46] Handle a fence's answer that needs no command, as the view has the seal."""
        plane = offline_plane(self.rules, front.view)
        settled, _, calls = self._record_answer(front, fence, plane)
        if plane.was_asked:
            return ()
        label = f"{self.name} hears of its fence of {self.place.variable}, which it knows is sealed"
        return [done(label, (settled, None), calls)]

    def lose(self, fence: Fence) -> Outcomes:
        """Lose the fence or its answer."""
        what = "the answer to " if fence.closed else ""
        return [Outcome(f"{what}{self.name}'s fence of {self.place.variable} is lost", (None,))]

    def fail(self, front: Frontend, fence: Fence) -> Outcomes:
        """[ROL-46] Fail the fence with an error: it never reached the primary."""
        label = f"{self.name}'s fence of {self.place.variable} fails"
        calls = Recorder(self.rules, self.name)
        return [done(label, (calls.forget_fence(front, fence.roll), None), calls)]

    def time_out(self, front: Frontend, _fence: Fence | None) -> Outcomes:
        """Let the frontend's wait for this fence time out, even if the fence is still under way."""
        # The model has no clock. A timeout changes the time of sending from `NOW` to `PAST`.
        range_id = self.segment_id.range_id
        roll, fencing = front.rolling.get(range_id), front.fencing.get(range_id)
        rolling, awaited = front.rolling, front.fencing
        if roll and roll.segment_id == self.segment_id and roll.fence_sent_at == NOW:
            rolling = rolling.set(range_id, replace(roll, fence_sent_at=PAST))
        if fencing and fencing.segment_id == self.segment_id and fencing.sent_at == NOW:
            awaited = awaited.set(range_id, Fencing(self.segment_id, PAST))
        if rolling is front.rolling and awaited is front.fencing:
            return ()
        label = f"the window of {self.name}'s fence of {self.place.variable} passes"
        calls = Recorder(self.rules, self.name)
        later = replace(front, rolling=rolling, fencing=awaited)
        return [done(label, (calls.add("wait", {"range": range_id}, front, later),), calls)]

    def _record_answer(
        self, front: Frontend, fence: Fence, plane: ControlPlane
    ) -> tuple[Frontend, Offset, Recorder]:
        """Run `record_fence` on the fence's answer; return the frontend, end and recorder."""
        assert fence.closed is not None, "it is recorded once it is answered"
        end, byte_size = fence.closed
        calls = Recorder(self.rules, self.name)
        recorded, _ = calls.record_fence(front, fence.roll, end, byte_size, NOW, plane.tell)
        return recorded, end, calls


def fence_log(
    calls: Recorder, segment_id: SegmentId, log: Log, **known: object
) -> tuple[Log, Offset, ByteSize]:
    """Fence a log and record that event; return the fenced log, its end and its byte size."""
    after, end, byte_size = calls.rules.fence(log)
    latch = Latch(end, byte_size)
    calls.add_outer("store_fence", latch, segment=segment_id, start_offset=log.start, **known)
    return after, end, byte_size


def fence_primary(
    calls: Recorder, place: LogSlot, fence: Fence, held: Hashable
) -> tuple[Fence, Closed, Hashable]:
    """Fence a segment's log at its primary.

    Return the `Fence` with its answer filled in, that answer, and the new value of the state
    component that holds the log.
    """
    segment_id = fence.roll.segment_id
    copies = place.copies(held, segment_id, fence.roll.start_offset)
    primary, end, byte_size = fence_log(calls, segment_id, copies.primary)
    closed, after = Closed(end, byte_size), Copies(primary, copies.majority)
    return Fence(fence.roll, closed), closed, place.with_copies(held, segment_id, after)


@dataclass(frozen=True, slots=True)
class _AgeSweep:
    """The rule in which the periodic check of segment ages requests a roll of the head."""

    rules: Rules
    name: str

    def __call__(self, front: Frontend, view: View) -> Outcomes:
        """Ask the frontend to roll the segment that the control plane lists as active."""
        listed = active_segment(metadata_of(view, TOPIC), RANGE)
        if listed is None:
            return ()
        label = f"{self.name} is asked to roll s{listed[0].seq}"
        calls = Recorder(self.rules, self.name)
        return [done(label, (calls.request_rolls(front, (listed,)),), calls)]


@dataclass(frozen=True, slots=True)
class _FailoverRule:
    """The rule that fails over a segment whose primary is presumed dead, rightly or wrongly."""

    rules: Rules
    place: LogSlot
    segment_id: SegmentId

    def __call__(self, view: View, held: Hashable) -> Outcomes:
        """[HEA-8, HEA-9, HEA-10, HEA-11] Fence the followers, and seal the segment at their end."""
        metadata = metadata_of(view, TOPIC)
        segment = metadata.segments.get(self.segment_id)
        if segment is None or segment.state is not State.ACTIVE:
            return ()
        copies = self.place.copies(held, self.segment_id, segment.start_offset)
        # One log, `majority`, stands for all followers, so they all give the same answer.
        majority, end, byte_size = self.rules.fence(copies.majority)
        _, *live = segment.replica_set
        answers = {self.segment_id: [FenceAnswer(broker, end, byte_size) for broker in live]}
        after, calls = view, Recorder(self.rules)
        for command in self.rules.failover_plan(metadata, live, answers, NOW, ()):
            after, _ = calls.command_as_other(after, command)
        label = f"a failover seals {self.place.variable} at {end}"
        return [done(label, (after, Copies(copies.primary, majority)), calls)]
