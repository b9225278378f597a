"""The steps of producing: plan, open a segment, reach a store, hear the answer, lose, wait."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from malachi_model.checker.protocol.rules import NOW, WINDOW, Delivery, Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.checker.world.behaviours.parts import TOPIC, Answered, Batch, Failed, Held, Sent
from malachi_model.checker.world.behaviours.rules import ControlPlane, out_of_reach, unmarked
from malachi_model.checker.world.behaviours.settings import Fault, World
from malachi_model.checker.world.behaviours.stepping import (
    Outcomes,
    being,
    fault,
    is_under_way,
    is_unplanned,
    step,
)
from malachi_model.checker.world.behaviours.storing import appending
from malachi_model.reference.calling import is_own_fence
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.rolling import is_sealed
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.replies import Appended, Planned, Refusal, Sealed
from malachi_model.spec.truth import Acknowledged
from malachi_model.spec.vocabulary import Dispatch, Offset, Record, SegmentId

Overflow = Callable[..., bool]


def producing(world: World, rules: Rules) -> Iterator[Step]:
    """Every step of every batch."""
    for slot, records in world.records.items():
        yield from Producing(world, rules, slot, records).steps()


def overflows(world: World, rules: Rules) -> Iterator[tuple[tuple[str, ...], Overflow]]:
    """What each batch reads when it is planned, and whether it would open a segment too many."""
    for slot, records in world.records.items():
        batch = Producing(world, rules, slot, records)
        yield batch.told, batch.overflows


@dataclass(frozen=True, slots=True)
class Producing:
    """The life of one batch."""

    world: World
    rules: Rules
    slot: str
    records: tuple[Record, ...]

    @property
    def name(self) -> str:
        """The frontend that produces it."""
        return self.slot.partition(".")[0]

    @property
    def told(self) -> tuple[str, ...]:
        """What a plan reads that may open a segment."""
        number = int(self.slot.partition(".")[2])
        before = (f"{self.name}.{number - 1}",) if number > 1 else ()
        return (self.name, self.slot, "control", *before)

    def steps(self) -> Iterator[Step]:
        """The steps, in the order of its life."""
        name, slot, is_free = self.name, self.slot, {self.slot: is_unplanned}
        both, told = (name, slot), (name, slot, "control")
        if self.world.is_reshaped:
            yield step(f"{slot} is sent", "send", self.told, told, self.open, is_free)
        else:
            alone = tuple(part for part in self.told if part != "control")
            yield step(f"{slot} is planned", "plan", alone, both, self.plan, is_free)
            yield step(f"{slot} opens a segment", "open", self.told, told, self.open, is_free)
        yield step(f"{slot} is answered", "hear", both, both, self.hear, {slot: being(Answered)})
        if not self.world.is_reshaped:
            held = {slot: being(Held)}
            yield step(f"{slot} is held too long", "hold", both, (slot,), self.let_go, held)
            if self.world.may(Fault.SILENCE):
                written = (name, "control")
                rule = self.unheard
                yield fault(
                    f"{slot} opens unheard", "open unheard", self.told, written, rule, is_free
                )
        if not self.world.has_brokers:
            yield from appending(self.world, self.rules, slot)
        if self.world.may(Fault.LOSS):
            yield fault(f"{slot} is lost", "lose", both, both, self.lose, {slot: is_under_way})

    def plan(self, front: Frontend, slot: Batch, *earlier: Batch) -> Outcomes:
        """Plan on a head that is cached or listed."""
        if not self._is_next(front, slot, earlier):
            return ()
        plane = out_of_reach(self.rules, front.view)
        planned, sent = self._plan(front, slot, plane)
        if plane.was_asked or not isinstance(sent, Sent):
            return ()
        return [Outcome(self._phrase(sent.dispatch, "sends"), (planned, sent))]

    def open(self, front: Frontend, slot: Batch, view: View, *earlier: Batch) -> Outcomes:
        """Plan on a head that the control plane has to be asked for, or on any at once."""
        if not self._is_next(front, slot, earlier):
            return ()
        plane = ControlPlane(self.rules, view)
        planned, sent = self._plan(front, slot, plane)
        if not plane.was_asked and not self.world.is_reshaped:
            return ()
        if not isinstance(sent, Sent):
            label = f"{self.name} cannot open a segment: its registration is refused"
            if self.world.is_reshaped and isinstance(sent, Refusal):
                label = f"{self.name} cannot send {self.slot}: {sent.name}"
            return [Outcome(label, (planned, slot, plane.view))]
        if sent.dispatch.segment_id.seq >= self.world.segments:
            return ()
        verb = "is refused, adopts" if plane.view == view else "opens"
        return [Outcome(self._phrase(sent.dispatch, verb), (planned, sent, plane.view))]

    def overflows(self, front: Frontend, slot: Batch, view: View, *earlier: Batch) -> bool:
        """Whether the batch would open a segment but for their number."""
        most = self.world.segments
        if max(front.sequences.values(), default=0) < most or not self._is_next(
            front, slot, earlier
        ):
            return False
        _, sent = self._plan(front, slot, ControlPlane(self.rules, view))
        return isinstance(sent, Sent) and sent.dispatch.segment_id.seq >= most

    def unheard(self, front: Frontend, slot: Batch, view: View, *earlier: Batch) -> Outcomes:
        """Register a segment, and never hear that it was."""
        if not self._is_next(front, slot, earlier):
            return ()
        plane = ControlPlane(self.rules, view, Delivery.UNANSWERED)
        planned, _ = self._plan(front, slot, plane)
        opened = metadata_of(plane.view, TOPIC).segments
        if plane.view == view or len(opened) > self.world.segments:
            return ()
        return [
            Outcome(f"{self.name} registers a segment and gets no answer", (planned, plane.view))
        ]

    def hear(self, front: Frontend, slot: Answered) -> Outcomes:
        """[PRD-34] Take the primary's answer."""
        dispatch = slot.dispatch
        match slot.reply:
            case Appended(last):
                heard, is_acknowledged = self.rules.adopt_answer(front, dispatch, last)
                first = Offset(last - dispatch.count + 1)
                done = Acknowledged(dispatch.segment_id, first, last, dispatch.records)
                label = f"{self.name} hears that {self.slot} ends at {last}"
                return [Outcome(label, (heard, done if is_acknowledged else Failed()))]
            case Sealed(end):
                return [self._hear_refusal(front, slot, end)]
            case _:
                heard = self.rules.give_up(front, dispatch.range_id, dispatch.count)
                return [Outcome(f"{self.name} hears that {self.slot} failed", (heard, Failed()))]

    def let_go(self, front: Frontend, slot: Held) -> Outcomes:
        """[ROL-42] Fail a held batch whose fence brought no seal in time."""
        waits = self._is_waiting(front, slot.segment_id)
        if not self.rules.is_let_go(waits, is_sealed(front, slot.segment_id)):
            return ()
        label = f"{self.name} waits for its fence no longer and fails {self.slot}"
        return [Outcome(label, (Failed(),))]

    def lose(self, front: Frontend, slot: Sent | Answered) -> Outcomes:
        """Lose the batch or its answer; the client is told that it failed."""
        is_sent = isinstance(slot, Sent)
        where = "" if self.world.is_reshaped else " on its way"
        label = f"{self.slot} is lost{where}" if is_sent else f"the answer to {self.slot} is lost"
        given_up = self.rules.give_up(front, slot.dispatch.range_id, slot.dispatch.count)
        return [Outcome(label, (given_up, Failed()))]

    def _is_next(self, front: Frontend, slot: Batch, earlier: tuple[Batch, ...]) -> bool:
        if isinstance(slot, Held):
            is_waiting = self._is_waiting(front, slot.segment_id)
            return self.rules.is_released(is_waiting, is_sealed(front, slot.segment_id))
        return slot is None and None not in earlier

    def _is_waiting(self, front: Frontend, segment_id: SegmentId) -> bool:
        return self.rules.is_awaiting_fence(front, segment_id.range_id, segment_id, NOW, WINDOW)

    def _plan(
        self, front: Frontend, slot: Batch, plane: ControlPlane
    ) -> tuple[Frontend, Sent | Planned | Refusal]:
        planned, reply = self.rules.produce_plan(front, TOPIC, self.records, plane.tell)
        world = self.world
        if world.is_reshaped or self.name not in world.readers or not world.may(Fault.MUTENESS):
            planned = unmarked(planned)
        match reply:
            case Planned(_, (dispatch,)):
                return planned, Sent(dispatch, is_again=slot is not None)
            case _:
                return planned, reply

    def _hear_refusal(self, front: Frontend, slot: Answered, end: Offset) -> Outcome:
        segment_id = slot.dispatch.segment_id
        heard = self.rules.forget_sealed(front, segment_id.range_id, segment_id, end)
        label = f"{self.name} hears that {self.world.name_of(segment_id)} is sealed at {end}"
        if self.world.is_reshaped:
            return Outcome(label, (heard, Failed()))
        is_own = is_own_fence(front, segment_id, NOW, WINDOW, self.rules)
        if self.rules.is_planned_again(is_own, slot.is_again):
            return Outcome(f"{label}, and holds {self.slot}", (heard, Held(segment_id)))
        return Outcome(f"{label}, and fails {self.slot}", (heard, Failed()))

    def _phrase(self, dispatch: Dispatch, verb: str) -> str:
        place = self.world.name_of(dispatch.segment_id)
        if self.world.is_reshaped:
            return f"{self.name} sends {self.slot} to {place}"
        last = f" to {dispatch.last}" if dispatch.last > dispatch.first else ""
        end = f"{self.slot} at {dispatch.first}{last}"
        if verb == "sends":
            return f"{self.name} sends {end} to {place}"
        return f"{self.name} {verb} {place} and sends {end}"
