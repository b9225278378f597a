"""The steps of producing: plan, open a segment, reach a store, receive or lose the answer, wait.

Each batch has a state variable, its *slot*: `f1.2` is the second batch of the frontend `f1`. It
goes from None through `Sent` and `Answered` to `Acknowledged` or `Failed`, or is `Held` for a
second try. A rule takes the variables that its step `reads`, and returns new values for those that
it `writes`.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.invariants.table import HEARING, unanswered_names
from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.checker.rules.rules import NOW, WINDOW, Delivery, Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.control_plane import (
    ControlPlane,
    give_up_batch,
    offline_plane,
    without_guesses,
)
from malachi_model.extensions.archive.mechanisms.settings import FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import (
    Outcomes,
    done,
    fault,
    is_a,
    is_under_way,
    is_unplanned,
    step,
)
from malachi_model.extensions.archive.mechanisms.storing import append_steps
from malachi_model.extensions.archive.mechanisms.variables import (
    Answered,
    Batch,
    Failed,
    Held,
    Sent,
    stored_at,
)
from malachi_model.reference.calling import is_own_fence
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.rolling import is_sealed
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.replies import Appended, Planned, Refusal, Sealed
from malachi_model.spec.truth import Acknowledged
from malachi_model.spec.vocabulary import Dispatch, Offset, Record, SegmentId

PLAN = ("produce_plan",)


def batch_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield every step of every batch that the scope produces."""
    for slot, records in settings.records.items():
        yield from BatchSteps(settings, rules, slot, records).steps()


@dataclass(frozen=True, slots=True)
class BatchSteps:
    """The steps of one batch, from reserving its offsets to its acknowledgement or failure."""

    settings: ScopeSettings
    rules: Rules
    slot: str
    records: tuple[Record, ...]

    @property
    def name(self) -> str:
        """The name of the frontend that produces the batch."""
        return self.slot.partition(".")[0]

    @property
    def plan_reads(self) -> tuple[str, ...]:
        """The names of the state variables that are read to open a segment for this batch."""
        number = int(self.slot.partition(".")[2])
        # A batch waits until the frontend's previous batch has begun, so it reads that slot too.
        before = (f"{self.name}.{number - 1}",) if number > 1 else ()
        return (self.name, self.slot, "control", *before)

    def steps(self) -> Iterator[Step]:
        """Yield the batch's steps, in the order in which it takes them."""
        name, slot, is_free = self.name, self.slot, {self.slot: is_unplanned}
        both, told = (name, slot), (name, slot, "control")
        if self.settings.is_reshaped:
            yield step(
                f"{slot} is sent",
                rule_name="send",
                reads=self.plan_reads,
                writes=told,
                rule=self.register,
                conditions=is_free,
                makes=PLAN,
            )
        else:
            alone = tuple(variable for variable in self.plan_reads if variable != "control")
            yield step(
                f"{slot} is planned",
                rule_name="plan",
                reads=alone,
                writes=both,
                rule=self.plan,
                conditions=is_free,
                makes=PLAN,
            )
            yield step(
                f"{slot} opens a segment",
                rule_name="open",
                reads=self.plan_reads,
                writes=told,
                rule=self.register,
                conditions=is_free,
                makes=PLAN,
            )
        yield step(
            f"{slot} is answered",
            rule_name="hear",
            reads=both,
            rule=self.receive_answer,
            conditions={slot: is_a(Answered)},
            makes=HEARING,
        )
        if not self.settings.is_reshaped:
            yield step(
                f"{slot} is held too long",
                rule_name="hold",
                reads=both,
                writes=(slot,),
                rule=self.time_out,
                conditions={slot: is_a(Held)},
            )
            if self.settings.may(FaultKind.SILENCE):
                yield fault(
                    f"{slot} opens unheard",
                    rule_name="open unheard",
                    reads=self.plan_reads,
                    writes=(name, "control"),
                    rule=self.open_unheard,
                    conditions=is_free,
                    makes=unanswered_names(*PLAN),
                )
        if not self.settings.has_brokers:
            yield from append_steps(self.settings, self.rules, slot)
        if self.settings.may(FaultKind.LOSS):
            yield fault(
                f"{slot} is lost",
                rule_name="lose",
                reads=both,
                rule=self.lose,
                conditions={slot: is_under_way},
                makes=["give_up"],
            )

    def plan(self, front: Frontend, slot: Batch, *earlier: Batch) -> Outcomes:
        """Plan the batch for an active segment that the frontend knows, without any command."""
        if not self._may_plan(front, slot, earlier):
            return ()
        # This control plane only notes whether it was asked. If so, `register` takes the step.
        plane = offline_plane(self.rules, front.view)
        planned, sent, calls = self._plan_batch(front, slot, plane)
        if plane.was_asked or not isinstance(sent, Sent):
            return ()
        return [done(self._label_for_send(sent.dispatch, "sends"), (planned, sent), calls)]

    def register(self, front: Frontend, slot: Batch, view: View, *earlier: Batch) -> Outcomes:
        """Plan the batch, and let the frontend register a new segment at the control plane.

        In scopes that split or merge ranges, this step also covers plans for an existing active
        segment.
        """
        if not self._may_plan(front, slot, earlier):
            return ()
        plane = ControlPlane(self.rules, view)
        planned, sent, calls = self._plan_batch(front, slot, plane)
        if not plane.was_asked and not self.settings.is_reshaped:
            return ()
        if not isinstance(sent, Sent):
            label = f"{self.name} cannot open a segment: its registration is refused"
            if self.settings.is_reshaped and isinstance(sent, Refusal):
                label = f"{self.name} cannot send {self.slot}: {sent.name}"
            return [done(label, (planned, slot, plane.view), calls)]
        if sent.dispatch.segment_id.seq >= self.settings.segments:
            return ()
        verb = "is refused, adopts" if plane.view == view else "opens"
        return [done(self._label_for_send(sent.dispatch, verb), (planned, sent, plane.view), calls)]

    def hits_segment_bound(self, front: Frontend, slot: Batch, view: View, *earlier: Batch) -> bool:
        """Return whether only the bound on segments keeps the batch from opening a segment."""
        most = self.settings.segments
        if max(front.sequences.values(), default=0) < most or not self._may_plan(
            front, slot, earlier
        ):
            return False
        _, sent, _ = self._plan_batch(front, slot, ControlPlane(self.rules, view))
        return isinstance(sent, Sent) and sent.dispatch.segment_id.seq >= most

    def open_unheard(self, front: Frontend, slot: Batch, view: View, *earlier: Batch) -> Outcomes:
        """Open a segment for the batch if possible, but lose the registration's answer."""
        if not self._may_plan(front, slot, earlier):
            return ()
        plane = ControlPlane(self.rules, view, Delivery.UNANSWERED)
        planned, _, calls = self._plan_batch(front, slot, plane)
        opened = metadata_of(plane.view, TOPIC).segments
        if plane.view == view or len(opened) > self.settings.segments:
            return ()
        label = f"{self.name} registers a segment and gets no answer"
        return [done(label, (planned, plane.view), calls)]

    def receive_answer(self, front: Frontend, slot: Answered) -> Outcomes:
        """[PRD-34] Deliver the primary's answer for the batch to the frontend."""
        dispatch, calls = slot.dispatch, Recorder(self.rules, self.name)
        fate: Batch = Failed()
        match slot.reply:
            case Appended(last):
                heard, is_acknowledged = calls.adopt_answer(front, dispatch, last)
                if is_acknowledged:
                    first = Offset(last - dispatch.count + 1)
                    fate = Acknowledged(dispatch.segment_id, first, last, dispatch.records)
                label = f"{self.name} hears that {self.slot} is {stored_at(dispatch, last)}"
            case Sealed(end):
                heard = calls.forget_sealed(front, dispatch.range_id, dispatch.segment_id, end)
                label, fate = self._hold_or_fail(front, slot, end)
            case _:
                heard = give_up_batch(calls, front, dispatch)
                label = f"{self.name} hears that {self.slot} failed"
        calls.annotate(
            records=dispatch.records,
            answer=slot.reply,
            acknowledged=fate if isinstance(fate, Acknowledged) else None,
            is_again=slot.is_again,
            is_held=isinstance(fate, Held),
        )
        return [done(label, (heard, fate), calls)]

    def time_out(self, front: Frontend, slot: Held) -> Outcomes:
        """[ROL-42] Fail a batch that waits for its segment's seal, once the wait has timed out."""
        waits = self._awaits_fence(front, slot.segment_id)
        if not self.rules.is_let_go(waits, is_sealed(front, slot.segment_id)):
            return ()
        label = f"{self.name} waits for its fence no longer and fails {self.slot}"
        return [Outcome(label, (Failed(),))]

    def lose(self, front: Frontend, slot: Sent | Answered) -> Outcomes:
        """Lose the batch or its answer; the client is told that it failed."""
        is_sent = isinstance(slot, Sent)
        where = "" if self.settings.is_reshaped else " on its way"
        label = f"{self.slot} is lost{where}" if is_sent else f"the answer to {self.slot} is lost"
        calls = Recorder(self.rules, self.name)
        return [done(label, (give_up_batch(calls, front, slot.dispatch), Failed()), calls)]

    def _may_plan(self, front: Frontend, slot: Batch, earlier: tuple[Batch, ...]) -> bool:
        """Return whether the frontend may plan the batch now.

        A new batch waits until the `earlier` ones have begun, and a held one until it is released.
        """
        if isinstance(slot, Held):
            is_waiting = self._awaits_fence(front, slot.segment_id)
            return self.rules.is_released(is_waiting, is_sealed(front, slot.segment_id))
        return slot is None and None not in earlier

    def _awaits_fence(self, front: Frontend, segment_id: SegmentId) -> bool:
        return self.rules.is_awaiting_fence(front, segment_id.range_id, segment_id, NOW, WINDOW)

    def _plan_batch(
        self, front: Frontend, slot: Batch, plane: ControlPlane
    ) -> tuple[Frontend, Sent | Planned | Refusal, Recorder]:
        """Run `produce_plan` for the batch, and return the new frontend, a result and the events.

        The result is a `Sent` if the plan has one message to send, and otherwise the call's reply.
        """
        calls = Recorder(self.rules, self.name)
        planned, reply = calls.produce_plan(front, TOPIC, self.records, plane.tell)
        # Only a recovery with a silent primary reads which counters are guesses. Where there is
        # none, forgetting them merges equivalent states.
        settings = self.settings
        if (
            settings.is_reshaped
            or self.name not in settings.readers
            or not settings.may(FaultKind.MUTENESS)
        ):
            planned = without_guesses(planned)
        match reply:
            case Planned(_, (dispatch,)):
                return planned, Sent(dispatch, is_again=slot is not None), calls
            case _:
                return planned, reply, calls

    def _hold_or_fail(self, front: Frontend, slot: Answered, end: Offset) -> tuple[str, Batch]:
        """Return the trace label and new state of a batch that a fenced segment refused."""
        segment_id = slot.dispatch.segment_id
        label = (
            f"{self.name} hears that {self.settings.segment_name(segment_id)} is sealed at {end}"
        )
        if self.settings.is_reshaped:
            return label, Failed()
        is_own = is_own_fence(front, segment_id, NOW, WINDOW, self.rules)
        if self.rules.is_planned_again(is_own, slot.is_again):
            return f"{label}, and holds {self.slot}", Held(segment_id)
        return f"{label}, and fails {self.slot}", Failed()

    def _label_for_send(self, dispatch: Dispatch, verb: str) -> str:
        place = self.settings.segment_name(dispatch.segment_id)
        if self.settings.is_reshaped:
            return f"{self.name} sends {self.slot} to {place}"
        last = f" to {dispatch.last}" if dispatch.last > dispatch.first else ""
        end = f"{self.slot} at {dispatch.first}{last}"
        if verb == "sends":
            return f"{self.name} sends {end} to {place}"
        return f"{self.name} {verb} {place} and sends {end}"
