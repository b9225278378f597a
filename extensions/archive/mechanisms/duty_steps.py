"""What all duties of the coordinator share, above all the steps that send their commands.

A *pass* is one duty on one segment. The rules get the current one as `held`.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.invariants.table import unanswered_names
from malachi_model.checker.rules.rules import (
    Delivery,
    Rules,
)
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.control_plane import ControlPlane
from malachi_model.extensions.archive.mechanisms.orders import describe
from malachi_model.extensions.archive.mechanisms.settings import FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import (
    Conditions,
    Outcomes,
    done,
    fault,
    is_nothing,
    relabel,
    step,
)
from malachi_model.extensions.archive.mechanisms.variables import (
    FailingOver,
    Pass,
    Probed,
    copy_name,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply, Failed, Ok
from malachi_model.spec.vocabulary import Broker, SegmentId

Decide = Callable[[Any, Frontend], tuple[Command, ...]]
"""A function that returns the commands for the coordinator's job; empty if it is undecided."""
Finish = Callable[[Any, CommandReply], Pass]
"""A function that returns what remains of the coordinator's job after its commands' answers."""
IDLE: Conditions = {"coordinator": is_nothing}
HEAL, DROP = ("apply_heal_reply",), ("store_drop",)
PLANS: Mapping[type, str] = {FailingOver: "failover_plan", Probed: "orphaned_fence_plan"}
"""For each kind of coordinator job, the name of the operation that plans its commands."""


@dataclass(frozen=True, slots=True)
class DutySteps:
    """The base class for the steps of one coordinator duty, such as failover, on one segment."""

    settings: ScopeSettings
    rules: Rules
    segment_id: SegmentId

    def steps(self) -> Iterator[Step]:
        """Yield the steps of this coordinator duty, in the order in which they happen."""
        raise NotImplementedError

    @property
    def place(self) -> str:
        """The segment's short name for traces, such as `s1`."""
        return f"s{self.segment_id.seq}"

    @property
    def copy_variables(self) -> dict[Broker, str]:
        """For each broker, the name of the state variable that holds its copy of the segment."""
        return {each: copy_name(each, self.segment_id.seq) for each in self.settings.brokers}

    @property
    def own_variables(self) -> tuple[str, str]:
        """The names of the state variables for the coordinator's job and for its frontend."""
        return ("coordinator", self.settings.coordinator)

    def recorder(self) -> Recorder:
        """Return an event recorder for the frontend that the coordinator runs on."""
        return Recorder(self.rules, self.settings.coordinator)

    def when_busy(self, kind: type[Pass]) -> Conditions:
        """Return a step condition: the coordinator has a job of type `kind` on this segment."""
        return {"coordinator": partial(self._is_job_on_segment, kind)}

    def _is_job_on_segment(self, kind: type[Pass], held: Pass) -> bool:
        return held is not None and isinstance(held, kind) and held.segment_id == self.segment_id

    def live_brokers(self, ups: Sequence[bool]) -> list[Broker]:
        """Return the brokers that are up; `ups` has a flag for each of `settings.brokers`."""
        return [each for each, is_up in zip(self.settings.brokers, ups, strict=True) if is_up]

    def sending_steps(
        self, rule_name: str, kind: type[Pass], decide: Decide, finish: Finish | None = None
    ) -> Iterator[Step]:
        """Yield the steps that send the commands which `decide` plans for a job of `kind`.

        In one step all commands are answered. In the other a command or its answer is lost, and a
        later job finds the unfinished work again.
        """
        variables = (*self.own_variables, "control")
        busy = self.when_busy(kind)
        send = _CommandSender(self.rules, self.settings.coordinator, decide, finish)
        makes = (*HEAL, *([PLANS[kind]] if kind in PLANS else []))
        yield step(
            f"{self.place}: {rule_name}",
            rule_name=rule_name,
            reads=variables,
            rule=send.send_answered,
            conditions=busy,
            makes=makes,
        )
        if self.settings.may(FaultKind.UNHEARD):
            yield fault(
                f"{self.place}: {rule_name} unheard",
                rule_name=f"{rule_name} unheard",
                reads=variables,
                rule=send.send_unanswered,
                conditions=busy,
                makes=unanswered_names(*makes),
            )


@dataclass(frozen=True, slots=True)
class _CommandSender:
    """The rules that send the coordinator's commands to the control plane through its frontend."""

    rules: Rules
    name: str
    decide: Decide
    finish: Finish | None

    def send_answered(self, held: Pass, front: Frontend, view: View) -> Outcomes:
        """[HEA-29] Send the coordinator's commands, and receive every answer."""
        commands = self.decide(held, front)
        plane = ControlPlane(self.rules, view)
        return [self._send_commands(held, front, commands, plane)] if commands else ()

    def send_unanswered(self, held: Pass, front: Frontend, view: View) -> Outcomes:
        """Return each distinct outcome of losing one of a coordinator's commands or its answer."""
        commands, found = self.decide(held, front), list[Outcome]()
        for missed, command in enumerate(commands):
            for how, fate in ((Delivery.LOST, "is lost"), (Delivery.UNANSWERED, "gets no answer")):
                plane = ControlPlane(self.rules, view, how, missed)
                outcome = self._send_commands(held, front, commands, plane)
                label, values = outcome
                # One by one: there are few, and offsets that nobody knows have no hash.
                if all(values != each.values for each in found):
                    found.append(
                        relabel(outcome, f"{label}; what {describe(command)} {fate}", values)
                    )
        return found

    def _send_commands(
        self, held: Pass, front: Frontend, commands: tuple[Command, ...], plane: ControlPlane
    ) -> Outcome:
        """Send a job's commands to the control plane as a heal, and return the step's outcome."""
        calls = Recorder(self.rules, self.name)
        healed, reply = calls.apply_heal_reply(front, commands, plane.tell)
        fate = Ok() if plane.delivery is Delivery.ANSWERED else Failed(plane.delivery.value)
        if isinstance(held, FailingOver):
            calls.add_outer("failover_plan", fate, segment=held.segment_id, asking=held.asking)
        elif isinstance(held, Probed):
            calls.add_outer(
                "orphaned_fence_plan", fate, segment=held.segment_id, end_offset=held.end
            )
        left = self.finish(held, reply) if self.finish else None
        label = f"the coordinator {' and '.join(map(describe, commands))}"
        return done(label, (left, healed, plane.view), calls)
