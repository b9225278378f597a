"""The steps of a split or a merge: fence the head, record its seal, send the command, give up.

The state variable `f1.work` holds frontend f1's progress, as a `Reshaping`. A fresh
`Reshaping(left)` means that no attempt is under way, and that `left` attempts remain.
"""

from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass
from functools import partial

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.invariants.table import RESHAPING, unanswered_names
from malachi_model.checker.rules.first_topic import BROKERS, TOPIC
from malachi_model.checker.rules.rules import NOW, Delivery, RangeIds, Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.control_plane import ControlPlane
from malachi_model.extensions.archive.mechanisms.rolling import FENCE, fence_primary
from malachi_model.extensions.archive.mechanisms.settings import FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import (
    Outcomes,
    done,
    fault,
    is_fence_answered,
    is_fence_sent,
    relabel,
    step,
)
from malachi_model.extensions.archive.mechanisms.storing import log_slots, primary_logs
from malachi_model.extensions.archive.mechanisms.variables import Fence, Reshaping, range_of
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.replies import CommandReply, Created, Refusal
from malachi_model.spec.values import replace

Act = Callable[[Frontend, Reshaping, ControlPlane], Outcomes]
"""An action of a splitting or merging frontend that sends a command to the control plane."""


def reshape_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield the steps of splits and merges, and of any coordinator that seals heads left fenced."""
    for name, parents in settings.reshapers:
        yield from _ReshapeSteps(settings, rules, name, tuple(map(range_of, parents))).steps()
    if settings.is_healed:
        yield step(
            "a coordinator heals",
            rule_name="heal",
            reads=("control", *settings.places),
            writes=("control",),
            rule=_SealOrphans(settings, rules),
            makes=["authority_command"],
        )


@dataclass(frozen=True, slots=True)
class _ReshapeSteps:
    """The steps of one frontend's split or merge."""

    settings: ScopeSettings
    rules: Rules
    name: str
    parents: RangeIds

    def steps(self) -> Iterator[Step]:
        """Yield the steps of the split or merge in order, then those of the allowed faults."""
        name, work = self.name, f"{self.name}.work"
        told, free, closed = (name, work, "control"), {work: has_no_fence}, {work: has_fence_answer}
        yield step(
            f"{name} looks for a head",
            rule_name="look",
            reads=(name, work),
            writes=(work,),
            rule=self.send_fence,
            conditions=free,
            makes=["active_roll"],
        )
        yield step(
            f"{name}'s fence arrives",
            rule_name="close",
            reads=(work, *self.settings.places),
            rule=self.deliver_fence,
            conditions={work: has_sent_fence},
            makes=FENCE,
        )
        yield step(
            f"{name} records a seal",
            rule_name="record",
            reads=told,
            rule=partial(self.run_answered, self.seal),
            conditions=closed,
            makes=["record_seal"],
        )
        yield step(
            f"{name} reshapes",
            rule_name="reshape",
            reads=told,
            rule=partial(self.run_answered, self.reshape),
            conditions=free,
            makes=RESHAPING,
        )
        if self.settings.may(FaultKind.LOSS):
            yield fault(
                f"{name}'s fence is lost",
                rule_name="lose fence",
                reads=(work,),
                rule=self.lose,
                conditions={work: has_fence},
            )
        if self.settings.may(FaultKind.SILENCE):
            yield fault(
                f"{name} records unheard",
                rule_name="record unheard",
                reads=told,
                rule=partial(self.run_unanswered, self.seal),
                conditions=closed,
                makes=unanswered_names("record_seal"),
            )
            yield fault(
                f"{name} reshapes unheard",
                rule_name="reshape unheard",
                reads=told,
                rule=partial(self.run_unanswered, self.reshape),
                conditions=free,
                makes=unanswered_names(*RESHAPING),
            )

    def send_fence(self, front: Frontend, work: Reshaping) -> Outcomes:
        """[ROL-23] Fence the head of the next parent range, or mark it ready if it has no head."""
        parent = next((each for each in self.parents if each not in work.ready), None)
        if parent is None or self._is_command_due(work) or not (work.is_under_way or work.left):
            return ()
        if not work.is_under_way:
            work = Reshaping(work.left - 1, is_under_way=True)
        calls = Recorder(self.rules, self.name)
        roll = calls.active_roll(front, parent)
        if roll is None:
            label = f"{self.name} finds no head in r{parent.seq}"
            return [done(label, (replace(work, ready=(*work.ready, parent)),), calls)]
        label = f"{self.name} sends the fence of {self.settings.segment_name(roll.segment_id)}"
        return [done(label, (replace(work, fence=Fence(roll)),), calls)]

    def deliver_fence(self, work: Reshaping, held: Hashable) -> Outcomes:
        """Deliver the fence of a split or merge to the primary of the range's active segment."""
        (place,) = log_slots(self.settings)
        calls = Recorder(self.rules, self.name)
        fence, closed, stored = fence_primary(calls, place, fence_of(work), held)
        where = self.settings.segment_name(fence.roll.segment_id)
        label = f"{self.name}'s fence closes {where} at {closed.end}"
        return [done(label, (replace(work, fence=fence), stored), calls)]

    def lose(self, work: Reshaping) -> Outcomes:
        """Lose the fence or its answer; the caller gives up."""
        fence = fence_of(work)
        what = "answered fence" if fence.closed else "fence"
        place = self.settings.segment_name(fence.roll.segment_id)
        return [Outcome(f"{self.name}'s {what} of {place} is lost", (Reshaping(work.left),))]

    def run_answered(self, act: Act, front: Frontend, work: Reshaping, view: View) -> Outcomes:
        """Run the frontend's action `act`; the control plane answers its command."""
        return act(front, work, ControlPlane(self.rules, view))

    def run_unanswered(self, act: Act, front: Frontend, work: Reshaping, view: View) -> Outcomes:
        """Return the outcomes of action `act` in which its command or the answer is lost."""
        return [
            relabel(each, f"{each.label}, {delivery.value}", each.values)
            for delivery in (Delivery.LOST, Delivery.UNANSWERED)
            for each in act(front, work, ControlPlane(self.rules, view, delivery))
        ]

    def seal(self, front: Frontend, work: Reshaping, plane: ControlPlane) -> Outcomes:
        """[ROL-48] Seal a parent's head at the fence's end; if refused, abandon the reshaping."""
        fence = fence_of(work)
        assert fence.closed is not None, "it is recorded once it is answered"
        end, byte_size = fence.closed
        calls = Recorder(self.rules, self.name)
        recorded, reply = calls.record_seal(front, fence.roll, end, byte_size, NOW, plane.tell)
        place = self.settings.segment_name(fence.roll.segment_id)
        after = replace(work, ready=(*work.ready, fence.roll.range_id), fence=None)
        if isinstance(reply, Refusal):
            after = Reshaping(work.left)
        label = f"{self.name} records that {place} ends at {end}"
        return [done(label, (recorded, after, plane.view), calls)]

    def reshape(self, front: Frontend, work: Reshaping, plane: ControlPlane) -> Outcomes:
        """Send the command that splits one range or merges two, once the parents are ready."""
        if not self._is_command_due(work):
            return ()
        calls = Recorder(self.rules, self.name)
        reshaped, reply = calls.reshape(front, self.parents, plane.tell)
        is_done = isinstance(reply, Created)
        after = Reshaping(0 if is_done else work.left, is_done=is_done)
        names = " and ".join(f"r{parent.seq}" for parent in self.parents)
        act = f"{self.name} {'splits' if len(self.parents) == 1 else 'merges'} {names}"
        return [done(f"{act}: {_reply_text(reply)}", (reshaped, after, plane.view), calls)]

    def _is_command_due(self, work: Reshaping) -> bool:
        return work.is_under_way and self.rules.is_due(self.parents, work.ready)


@dataclass(frozen=True, slots=True)
class _SealOrphans:
    """The rule in which a coordinator seals the head segments that are fenced but not sealed."""

    settings: ScopeSettings
    rules: Rules

    def __call__(self, view: View, *stores: Hashable) -> Outcomes:
        """[HEA-15] Seal each fenced head segment at the end that its latch records."""
        metadata, held = metadata_of(view, TOPIC), primary_logs(self.settings, stores)
        heads = (active_segment(metadata, range_id) for range_id in sorted(metadata.ranges))
        fenced = [
            (head, latch.end, latch.byte_size)
            for head, _ in filter(None, heads)
            if head in held and (latch := held[head].latch) is not None
        ]
        after, calls = view, Recorder(self.rules)
        for command in self.rules.orphaned_fence_plan(metadata, fenced, NOW):
            after, _ = calls.command_as_other(after, command)
        if after == view:
            return ()
        names = ", ".join(self.settings.segment_name(head) for head, _, _ in fenced)
        return [done(f"a coordinator at {BROKERS[0]} seals {names}", (after,), calls)]


def has_no_fence(work: Reshaping) -> bool:
    """Return whether a split or merge has no fence under way."""
    return work.fence is None


def has_fence(work: Reshaping) -> bool:
    """Return whether a split or merge has a fence, or a fence's answer, under way."""
    return work.fence is not None


def has_sent_fence(work: Reshaping) -> bool:
    """Return whether the fence of a split or merge is on its way to the primary."""
    return is_fence_sent(work.fence)


def has_fence_answer(work: Reshaping) -> bool:
    """Return whether the answer to the fence of a split or merge is on its way back."""
    return is_fence_answered(work.fence)


def fence_of(work: Reshaping) -> Fence:
    """Return the pending fence of a split or merge, which must have one."""
    assert work.fence is not None, "a step of a fence needs one"
    return work.fence


def _reply_text(reply: CommandReply) -> str:
    match reply:
        case Created(range_ids):
            return f"{' and '.join(f'r{each.seq}' for each in range_ids)} take over"
        case Refusal():
            return reply.name
        case _:
            return type(reply).__name__
