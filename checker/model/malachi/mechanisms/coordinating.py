"""The steps of the coordinator, the background task that fixes and removes segments.

It fails over segments whose primary is dead, seals segments that were fenced but never sealed,
truncates copies that extend past the sealed end, replaces dead replicas, and removes expired
segments.

One such job on one segment is a *pass*, and the coordinator runs one pass at a time. A pass begins
with a refresh of the coordinator's frontend. It does not see what others change after that.

A rule's arguments are the state variables that its step `reads`, and an outcome holds new values
for those that it `writes`. `held` is the current pass (the variable `coordinator`, None if idle),
`view` the control plane, and `ups` says which brokers are up. `makes` lists a step's kinds of
events.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from malachi_model.checker.model.malachi.calls.event_recorder import Recorder
from malachi_model.checker.model.malachi.calls.rules import (
    NOW,
    Delivery,
    Rules,
    ignore_fenced_followers,
)
from malachi_model.checker.model.malachi.invariants.table import unanswered_names
from malachi_model.checker.model.malachi.mechanisms.orders import describe
from malachi_model.checker.model.malachi.mechanisms.refreshing import REFRESH
from malachi_model.checker.model.malachi.mechanisms.rolling import FENCE, fence_log
from malachi_model.checker.model.malachi.mechanisms.rule_variants import LATER, ControlPlane
from malachi_model.checker.model.malachi.mechanisms.settings import Duty, FaultKind, ScopeSettings
from malachi_model.checker.model.malachi.mechanisms.stepping import (
    Conditions,
    Outcomes,
    done,
    fault,
    is_down,
    is_nothing,
    is_up,
    relabel,
    step,
)
from malachi_model.checker.model.malachi.mechanisms.variables import (
    TOPIC,
    Answered,
    Copy,
    Expiring,
    FailingOver,
    Pass,
    Probed,
    Scrubbing,
    Sent,
    copy_name,
    halves_by_broker,
    segment_of,
)
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.reference.calling import Healing
from malachi_model.reference.coordinating import (
    FenceAnswer,
    RetentionPolicy,
    healing_candidates,
    orphaned_fence_candidates,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, SetSegmentReplicas
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, CommandReply, Failed, Ok
from malachi_model.spec.truth import Acknowledged, edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Dispatch, Millis, SegmentId, State

Decide = Callable[[Any, Frontend], tuple[Command, ...]]
"""A function that returns the commands for the coordinator's job; empty if it is undecided."""
Finish = Callable[[Any, CommandReply], Pass]
"""A function that returns what remains of the coordinator's job after its commands' answers."""
KEEPS_NOTHING = RetentionPolicy(max_age_ms=Millis(0))
"""A retention policy under which every sealed segment is too old."""
IDLE: Conditions = {"coordinator": is_nothing}
HEAL, DROP = ("apply_heal_reply",), ("store_drop",)
PLANS: Mapping[type, str] = {FailingOver: "failover_plan", Probed: "orphaned_fence_plan"}
"""For each kind of coordinator job, the name of the operation that plans its commands."""
BEGIN = (*REFRESH, "failover_candidates")


def coordinator_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield every step of the coordinator, and the steps that move replicas of active segments."""
    is_moved = settings.may(FaultKind.MOVE) or settings.may(FaultKind.TURN)
    tasks: tuple[tuple[type[_DutySteps], bool], ...] = (
        (_FailoverDuty, settings.has_duty(Duty.FAILOVER)),
        (_Replacement, is_moved),
        (_OrphanedFence, settings.has_duty(Duty.ORPHANS)),
        (_Overrun, settings.has_duty(Duty.OVERRUNS)),
        (_SelfHealing, settings.has_duty(Duty.HEALING)),
        (_Retention, settings.has_duty(Duty.RETENTION)),
    )
    for task, is_done in tasks:
        for seq in range(settings.segments if is_done else 0):
            yield from task(settings, rules, segment_of(seq)).steps()


def is_active(front: Frontend, segment_id: SegmentId) -> bool:
    """Return whether a segment is active in a frontend's view."""
    segment = metadata_of(front.view, TOPIC).segments.get(segment_id)
    return segment is not None and segment.state is State.ACTIVE


@dataclass(frozen=True, slots=True)
class _DutySteps:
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
        name, variables, busy = (
            f"{self.place}: {rule_name}",
            (*self.own_variables, "control"),
            self.when_busy(kind),
        )
        send = _CommandSender(self.rules, self.settings.coordinator, decide, finish)
        makes = (*HEAL, *([PLANS[kind]] if kind in PLANS else []))
        yield step(
            name,
            rule_name=rule_name,
            reads=variables,
            writes=variables,
            rule=send.send_answered,
            conditions=busy,
            makes=makes,
        )
        if self.settings.may(FaultKind.UNHEARD):
            unheard = f"{rule_name} unheard"
            title = f"{self.place}: {unheard}"
            rule = send.send_unanswered
            yield fault(
                title,
                rule_name=unheard,
                reads=variables,
                writes=variables,
                rule=rule,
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


class _FailoverDuty(_DutySteps):
    """The duty that fails over a segment whose primary is dead, or that has a failed copy.

    It fences the other copies, and seals the segment.
    """

    def steps(self) -> Iterator[Step]:
        """Yield the steps of a failover, in the order in which they happen."""
        place, own, brokers = self.place, self.own_variables, self.settings.brokers
        reads, busy = (*own, "control", *brokers), self.when_busy(FailingOver)
        yield step(
            f"{place} is to fail over",
            rule_name="find dead",
            reads=reads,
            writes=own,
            rule=self.begin_if_dead,
            conditions=IDLE,
            makes=BEGIN,
        )
        if self.rules.is_shut is not ignore_fenced_followers:
            seen = (*reads, *self.copy_variables.values())
            yield step(
                f"{place} is shut",
                rule_name="find shut",
                reads=seen,
                writes=own,
                rule=self.begin_if_fenced,
                conditions=IDLE,
                makes=BEGIN,
            )
        if self.settings.may(FaultKind.SUSPICION):
            suspected = self.begin_on_suspicion
            yield fault(
                f"{place}: suspect",
                rule_name="suspect",
                reads=reads,
                writes=own,
                rule=suspected,
                conditions=IDLE,
                makes=BEGIN,
            )
        if self.settings.may(FaultKind.REPORT):
            reported = self.begin_on_failed_copy
            yield fault(
                f"{place}: report",
                rule_name="report",
                reads=reads,
                writes=own,
                rule=reported,
                conditions=IDLE,
                makes=BEGIN,
            )
        for broker, copy in self.copy_variables.items():
            variables, up = ("coordinator", copy), {**busy, broker: is_up}
            ask, unheard = partial(self.fence, broker), partial(self.fence_unheard, broker)
            yield step(
                f"{copy} is fenced",
                rule_name="ask",
                reads=(*variables, broker),
                writes=variables,
                rule=ask,
                conditions=up,
                makes=FENCE,
            )
            if self.settings.may(FaultKind.BREAK):
                name = f"{copy} is fenced unheard"
                yield fault(
                    name,
                    rule_name="ask unheard",
                    reads=(*variables, broker),
                    writes=(copy,),
                    rule=unheard,
                    conditions=up,
                    makes=FENCE,
                )
        yield step(
            f"{place} is given up",
            rule_name="give up",
            reads=(*own, *brokers),
            writes=own[:1],
            rule=self.give_up,
            conditions=busy,
        )
        if self.settings.may(FaultKind.BREAK):
            yield fault(
                f"{place} breaks off",
                rule_name="break off",
                reads=own[:1],
                writes=own[:1],
                rule=self.abandon,
                conditions=busy,
            )
        yield from self.sending_steps("decide", FailingOver, self.plan_commands)

    def begin_failover(
        self, front: Frontend, view: View, live: list[Broker], failed: tuple[Broker, ...] = ()
    ) -> Outcomes:
        """[HEA-8, HEA-25] Read the control plane, and begin a failover if the segment needs one.

        The `live` brokers must hold a majority of its replicas, not counting `failed` copies.
        """
        calls = self.recorder()
        installed = calls.install(front, view)
        metadata = metadata_of(installed.view, TOPIC)
        reported = tuple((self.segment_id, broker) for broker in failed)
        found = dict(self.rules.failover_candidates(metadata, live, reported))
        asked = found.get(self.segment_id, ())
        segment = metadata.segments.get(self.segment_id)
        if segment is None or not self.rules.may_fence(asked, segment.replica_set):
            return ()
        begun = FailingOver(self.segment_id, segment.start_offset, asked, failed)
        label = f"the coordinator fences {self.place} at {' and '.join(asked)}"
        calls.add_outer("failover_candidates", segment=self.segment_id, asking=begun.asking)
        return [done(label, (begun, installed), calls)]

    def begin_if_dead(self, _: None, front: Frontend, view: View, *ups: bool) -> Outcomes:
        """Begin a failover if the segment's primary is down and most of its replicas are up."""
        return self.begin_failover(front, view, self.live_brokers(ups))

    def begin_if_fenced(
        self, _: None, front: Frontend, view: View, *variables: Hashable
    ) -> Outcomes:
        """If fenced followers block the segment, begin a failover as if its primary were dead."""
        # `variables` says whether each broker is up, and then holds each broker's copy.
        ups, copies = halves_by_broker(self.settings.brokers, variables)
        segment = metadata_of(view, TOPIC).segments.get(self.segment_id)
        there = Map({broker: log for broker, log in copies.items() if log is not None})
        if segment is None or not self.rules.is_shut(segment.replica_set, there):
            return ()
        live = [each for each, is_up in ups.items() if is_up and each != segment.replica_set[0]]
        return self.begin_failover(front, view, live)

    def begin_on_suspicion(self, _: None, front: Frontend, view: View, *ups: bool) -> Outcomes:
        """For each live broker, return the outcomes of a failover begun because it seems dead."""
        live = self.live_brokers(ups)
        return [
            relabel(found, f"{doubted} is taken for dead, and {found.label}", found.values)
            for doubted in live
            for found in self.begin_failover(
                front, view, [each for each in live if each != doubted]
            )
        ]

    def begin_on_failed_copy(self, _: None, front: Frontend, view: View, *ups: bool) -> Outcomes:
        """For each broker, return the outcomes of a failover begun because its copy failed."""
        return [
            relabel(found, f"the copy at {broker} is reported, and {found.label}", found.values)
            for broker in self.settings.brokers
            for found in self.begin_failover(front, view, self.live_brokers(ups), (broker,))
        ]

    def fence(self, broker: Broker, held: FailingOver, copy: Copy, _is_up: bool) -> Outcomes:
        """Fence a broker's copy and record its end, if the failover still awaits that broker."""
        if not held.is_waiting_for(broker):
            return ()
        calls, log = self.recorder(), copy or Log(held.start)
        log, end, byte_size = fence_log(
            calls, self.segment_id, log, broker=broker, is_failover=True
        )
        label = f"{broker} is fenced and answers that {self.place} ends at {end}"
        return [done(label, (held.with_answer(FenceAnswer(broker, end, byte_size)), log), calls)]

    def fence_unheard(self, broker: Broker, held: FailingOver, copy: Copy, is_up: bool) -> Outcomes:
        """Fence one broker's copy for the failover, and lose the answer."""
        label = f"{broker} is fenced, and its answer is lost"
        outcomes = self.fence(broker, held, copy, is_up)
        # `fence` gives (pass with the answer, fenced copy). Only the copy changes here.
        return [relabel(each, label, each.values[1:]) for each in outcomes]

    def give_up(self, held: FailingOver, front: Frontend, *ups: bool) -> Outcomes:
        """Give up a failover that awaits a stopped broker, or whose segment is not active."""
        down = {*held.asked} - {*self.live_brokers(ups)}
        if is_active(front, self.segment_id) and not any(map(held.is_waiting_for, down)):
            return ()
        return [Outcome(f"the failover of {self.place} is given up", (None,))]

    def abandon(self, _: FailingOver) -> Outcomes:
        """Abandon the failover: the coordinator moves to another node, or stops waiting."""
        return [Outcome(f"the failover of {self.place} breaks off", (None,))]

    def plan_commands(self, held: FailingOver, front: Frontend) -> tuple[Command, ...]:
        """[HEA-9, HEA-10, HEA-11, HEA-12] Return the failover's commands for the answers so far."""
        metadata, answers = metadata_of(front.view, TOPIC), {self.segment_id: held.answers}
        failed = tuple((self.segment_id, broker) for broker in held.failed)
        return self.rules.failover_plan(metadata, held.asked, answers, NOW, failed)


class _Replacement(_DutySteps):
    """[RNG-21] The fault in which somebody replaces a replica of a segment that is still active."""

    def steps(self) -> Iterator[Step]:
        """Yield the single step that changes the segment's replicas."""
        reads = (*self.own_variables, "control")
        title = f"{self.place} is moved"
        makes = REFRESH + HEAL
        yield fault(
            title,
            rule_name="replace",
            reads=reads,
            writes=reads[1:],
            rule=self.change_replicas,
            conditions=IDLE,
            makes=makes,
        )

    def change_replicas(self, _: None, front: Frontend, view: View) -> Outcomes:
        """Return one outcome for each other replica set that an active segment may be given."""
        calls, outcomes = self.recorder(), list[Outcome]()
        installed = calls.install(front, view)
        if not is_active(installed, self.segment_id):
            return ()
        segment = metadata_of(installed.view, TOPIC).segments[self.segment_id]
        for replicas in self._other_replica_sets(segment.replica_set):
            plane = ControlPlane(self.rules, view)
            command = SetSegmentReplicas(self.segment_id, replicas)
            more = Recorder(self.rules, calls.name, *calls.events)
            moved = more.apply_heal_reply(installed, (command,), plane.tell)[0]
            outcomes.append(done(f"somebody {describe(command)}", (moved, plane.view), more))
        return outcomes

    def _other_replica_sets(self, replica_set: tuple[Broker, ...]) -> Iterator[tuple[Broker, ...]]:
        """Yield the replica sets into which the scope's faults can change `replica_set`."""
        first, *followers = replica_set
        if self.settings.may(FaultKind.TURN):
            yield (*followers, first)
        for spare in self.settings.brokers if self.settings.may(FaultKind.MOVE) else ():
            if spare not in replica_set:
                yield (*replica_set[:-1], spare)


class _OrphanedFence(_DutySteps):
    """The coordinator's duty to seal an active segment whose primary is up but fenced."""

    def steps(self) -> Iterator[Step]:
        """Yield the steps that find a fenced primary and seal its segment, in order."""
        own, copies = self.own_variables, tuple(self.copy_variables.values())
        reads, writes = (*own, "control", *self.settings.brokers, *copies), (*own, *copies)
        makes = (*REFRESH, "store_probe")
        yield step(
            f"{self.place} is probed",
            rule_name="probe",
            reads=reads,
            writes=writes,
            rule=self.probe,
            conditions=IDLE,
            makes=makes,
        )
        yield from self.sending_steps("adopt", Probed, self.seal_commands)
        busy = self.when_busy(Probed)
        yield step(
            f"{self.place} is no orphan",
            rule_name="leave",
            reads=own,
            writes=own[:1],
            rule=self.end_job,
            conditions=busy,
        )

    def probe(self, _: None, front: Frontend, view: View, *variables: Hashable) -> Outcomes:
        """[HEA-14, HEA-16] Begin to seal an active segment if a probe finds its primary fenced."""
        # `variables` says whether each broker is up, and then holds each broker's copy.
        ups, copies = halves_by_broker(self.settings.brokers, variables)
        calls, outcomes = self.recorder(), list[Outcome]()
        installed = calls.install(front, view)
        live = [each for each, is_up in ups.items() if is_up]
        candidates = orphaned_fence_candidates(metadata_of(installed.view, TOPIC), live)
        for primary, segments in candidates:
            answer = (
                self.rules.probe(copies[primary]) if self.segment_id in dict(segments) else None
            )
            if answer is not None:
                log, end, byte_size = answer
                probed = Probed(self.segment_id, end, byte_size)
                values = (probed, installed, *(copies | {primary: log}).values())
                label = f"{primary} answers that {self.place} is fenced at {end}"
                calls.add_outer("store_probe", segment=self.segment_id)
                outcomes.append(done(label, values, calls))
        return outcomes

    def seal_commands(self, held: Probed, front: Frontend) -> tuple[Command, ...]:
        """[HEA-15] Return the commands that seal the segment at its fenced primary's end."""
        answers = [(held.segment_id, held.end, held.byte_size)]
        return self.rules.orphaned_fence_plan(metadata_of(front.view, TOPIC), answers, NOW)

    def end_job(self, _: Probed, front: Frontend) -> Outcomes:
        """End the coordinator's job if its frontend no longer lists the segment as active."""
        if is_active(front, self.segment_id):
            return ()
        return [Outcome(f"the coordinator finds {self.place} sealed", (None,))]


class _Overrun(_DutySteps):
    """The duty that truncates a copy which extends past its segment's sealed end."""

    def steps(self) -> Iterator[Step]:
        """Yield one truncation step for each copy of the segment."""
        for broker, copy in self.copy_variables.items():
            reads = ("coordinator", copy, self.settings.coordinator, broker, "control")
            cut, up = partial(self.truncate, broker), {**IDLE, str(broker): is_up}
            yield step(
                f"{copy} is cut",
                rule_name="cut",
                reads=reads,
                writes=(copy,),
                rule=cut,
                conditions=up,
                makes=["store_cut"],
            )

    def truncate(
        self, broker: Broker, _: None, copy: Copy, front: Frontend, _is_up: bool, view: View
    ) -> Outcomes:
        """[HEA-18] Truncate and fence a broker's copy, if it extends past the sealed end."""
        ends = [(self.segment_id, broker, copy.end)] if copy else []
        overruns = self.rules.sealed_overrun(self.rules.edges(front, view), ends)
        label = f"the coordinator cuts {self.place} at {broker} at"
        calls = self.recorder()
        calls.add_outer("store_cut", segment=self.segment_id, broker=broker, view=front.view)
        return [
            done(f"{label} {each.edge}", (self.rules.cut(copy, each.edge),), calls)
            for each in overruns
            if copy
        ]


class _Removal(_DutySteps):
    """The base class for duties that remove copies. A broker that is down keeps its copy."""

    kind: type[Expiring | Scrubbing]

    def removal_condition(self, broker: Broker) -> Conditions:
        """Return a step condition: the coordinator's job may now remove this broker's copy."""
        return {"coordinator": partial(self._may_remove_copy_at, broker)}

    def _may_remove_copy_at(self, broker: Broker, held: Pass) -> bool:
        if not isinstance(held, self.kind) or held.segment_id != self.segment_id:
            return False
        may_go = isinstance(held, Scrubbing) or self.rules.may_remove_copies(held.is_listed)
        return may_go and broker in held.brokers

    def skip_step(self, broker: Broker, name: str) -> Step:
        """Return the step in which a broker is down, and so keeps its copy."""
        variables, down = (
            ("coordinator", broker),
            {**self.removal_condition(broker), broker: is_down},
        )
        return step(
            name,
            rule_name="leave copy",
            reads=variables,
            writes=variables[:1],
            rule=partial(self.skip, broker),
            conditions=down,
        )

    def skip(self, broker: Broker, held: Expiring | Scrubbing, _is_up: bool) -> Outcomes:
        """Skip a broker that is down, leaving its copy in place."""
        label = f"{broker} is down and keeps its copy of {self.place}"
        return [Outcome(label, (held.without(broker),))]

    def removal_outcome(self, label: str, left: Pass, broker: Broker, copy: Copy) -> Outcome:
        """Return the outcome in which a broker removes its copy; `left` is the remaining job."""
        calls = self.recorder()
        calls.add_outer("store_drop", segment=self.segment_id, broker=broker)
        return done(label, (left, self.rules.remove(copy)), calls)

    def must_await_batch(self, slots: Sequence[Hashable]) -> bool:
        """Return whether removal must wait for a batch that is on its way to the segment."""
        return not self.settings.is_late and any(
            isinstance(slot, Sent) and slot.dispatch.segment_id == self.segment_id for slot in slots
        )


class _SelfHealing(_Removal):
    """The coordinator's duty to replace a dead replica of a sealed segment.

    It copies the segment to a spare broker, records the new replica at the control plane, and
    deletes the old copy.
    """

    kind = Scrubbing

    def steps(self) -> Iterator[Step]:
        """Yield the steps that replace a dead replica, in the order in which they happen."""
        place, own, brokers = self.place, self.own_variables, self.settings.brokers
        seen = (*own, "control", *brokers)
        yield step(
            f"{place} is short",
            rule_name="find short",
            reads=seen,
            writes=own,
            rule=self.begin_heal,
            conditions=IDLE,
            makes=REFRESH,
        )
        writes, busy = ("coordinator", *self.copy_variables.values()), self.when_busy(Healing)
        reads = (*writes, *brokers)
        copying = self.copy_to_spare
        yield step(
            f"{place} is copied",
            rule_name="copy",
            reads=reads,
            writes=writes,
            rule=copying,
            conditions=busy,
            makes=["store_copy"],
        )
        yield step(
            f"{place} cannot be copied",
            rule_name="leave short",
            reads=reads,
            writes=own[:1],
            rule=self.give_up,
            conditions=busy,
        )
        yield from self.sending_steps("name", Healing, self.replica_commands, self.remaining_work)
        for broker, copy in self.copy_variables.items():
            reads = ("coordinator", copy, broker, "control", *self.settings.batch_variables)
            up = {**self.removal_condition(broker), broker: is_up}
            clear = partial(self.delete_old_copy, broker)
            yield step(
                f"{copy} is scrubbed",
                rule_name="scrub",
                reads=reads,
                writes=reads[:2],
                rule=clear,
                conditions=up,
                makes=DROP,
            )
            yield self.skip_step(broker, f"{copy} is not there")

    def begin_heal(self, _: None, front: Frontend, view: View, *ups: bool) -> Outcomes:
        """[HEA-27, HEA-28] Refresh, and begin to heal the sealed segment if a replica is dead."""
        calls, outcomes = self.recorder(), list[Outcome]()
        installed = calls.install(front, view)
        metadata = metadata_of(installed.view, TOPIC)
        for segment_id, dead, spare in healing_candidates(metadata, self.live_brokers(ups)):
            segment = metadata.segments[segment_id]
            edge, start = edge_of(segment), segment.start_offset
            if segment_id == self.segment_id and edge is not None:
                healing = Healing(segment_id, segment.replica_set, dead, spare, start, edge)
                label = f"the coordinator finds {dead} dead, and copies {self.place} to {spare}"
                outcomes.append(done(label, (healing, installed), calls))
        return outcomes

    def copy_to_spare(self, held: Healing, *variables: Hashable) -> Outcomes:
        """[HEA-17] Copy the segment up to its sealed end from a live replica to a spare broker."""
        holders = self._copy_sources(held, variables)
        copies, _ = halves_by_broker(self.settings.brokers, variables)
        # `held.holders` is empty until the copy has been made.
        if held.holders or not holders:
            return ()
        copied = self.rules.cut(copies[holders[0]] or Log(held.start), held.edge)
        after = replace(held, holders=(*holders, held.spare))
        label = f"{held.spare} copies {self.place} from {holders[0]}"
        calls = self.recorder()
        calls.add_outer("store_copy", segment=self.segment_id, broker=held.spare)
        return [done(label, (after, *(copies | {held.spare: copied}).values()), calls)]

    def give_up(self, held: Healing, *variables: Hashable) -> Outcomes:
        """Stop healing if no copy was made yet, and no live source or target is left."""
        if held.holders or self._copy_sources(held, variables):
            return ()
        return [Outcome(f"the coordinator cannot copy {self.place}", (None,))]

    def remaining_work(self, held: Healing, reply: CommandReply) -> Pass:
        """[HEA-7] Return the job of deleting the old copy, or None if `reply` does not allow it."""
        may_go = self.rules.may_clear_old_copy(reply)
        return Scrubbing(held.segment_id, held.dead) if may_go else None

    def replica_commands(self, held: Healing, _front: Frontend) -> tuple[Command, ...]:
        """[HEA-17] Return the command that replaces the dead replica, once the rules allow it."""
        if not self.rules.may_name(held):
            return ()
        return (SetSegmentReplicas(self.segment_id, self.rules.healed_set(held)),)

    def delete_old_copy(
        self, broker: Broker, _: Pass, copy: Copy, _is_up: bool, _view: View, *slots: Hashable
    ) -> Outcomes:
        """[HEA-7] Delete a former replica's copy, unless it must wait for a batch in transit."""
        if self.must_await_batch(slots):
            return ()
        label = f"{broker} clears {'its copy' if copy else 'nothing'} of {self.place} away"
        return [self.removal_outcome(label, None, broker, copy)]

    def _copy_sources(self, held: Healing, variables: tuple[Hashable, ...]) -> tuple[Broker, ...]:
        """Return the replicas from which the spare broker can now copy the whole segment."""
        # `variables` holds each broker's copy, and then says whether each broker is up.
        copies, ups = halves_by_broker(self.settings.brokers, variables)
        return tuple(
            each
            for each in held.replica_set
            if ups[held.spare] and ups[each] and each != held.dead
            if (copies[each] or Log(held.start)).end >= held.edge
        )


class _Retention(_Removal):
    """The coordinator's duty to remove an expired segment.

    It removes the segment from the control plane first, and then deletes the copies.
    """

    kind = Expiring

    def steps(self) -> Iterator[Step]:
        """Yield the steps that remove an expired segment, in the order in which they happen."""
        place, own, slots = self.place, self.own_variables, self.settings.batch_variables
        listed, busy = (*own, "control", "expired"), self.when_busy(Expiring)
        yield step(
            f"{place} expires",
            rule_name="expire",
            reads=(*listed[:3], *slots),
            writes=own,
            rule=self.begin_expiry,
            conditions=IDLE,
            makes=REFRESH,
        )
        title = f"{place} is delisted"
        read = (*listed, *slots)
        yield step(
            title,
            rule_name="delist",
            reads=read,
            writes=listed,
            rule=self.delist,
            conditions=busy,
            makes=["delete_segment"],
        )
        for broker, copy in self.copy_variables.items():
            reads = ("coordinator", copy, broker, "control")
            up = {**self.removal_condition(broker), broker: is_up}
            remove = partial(self.remove_copy, broker)
            yield step(
                f"{copy} is removed",
                rule_name="remove copy",
                reads=reads,
                writes=reads[:2],
                rule=remove,
                conditions=up,
                makes=DROP,
            )
            yield self.skip_step(broker, f"{copy} stays")

    def begin_expiry(self, _: None, front: Frontend, view: View, *slots: Hashable) -> Outcomes:
        """[HEA-19, HEA-20] Begin to remove an expired segment, unless a batch must arrive first."""
        if self.must_await_batch(slots):
            return ()
        calls = self.recorder()
        installed = calls.install(front, view)
        metadata = metadata_of(installed.view, TOPIC)
        if self.segment_id not in self.rules.retention_expired(metadata, KEEPS_NOTHING, LATER):
            return ()
        replicas = tuple(sorted(metadata.segments[self.segment_id].replica_set))
        label = f"the coordinator finds that {self.place} has expired"
        return [done(label, (Expiring(self.segment_id, replicas), installed), calls)]

    def delist(
        self, held: Expiring, front: Frontend, view: View, expired: frozenset[str], *slots: Hashable
    ) -> Outcomes:
        """[HEA-23, HEA-29] Remove the segment from the control plane; a refusal ends the job."""
        if not held.is_listed:
            return ()
        plane, calls = ControlPlane(self.rules, view), self.recorder()
        removed, reply = calls.delete_segment(front, self.segment_id, plane.tell)
        if not isinstance(reply, Ok):
            label = f"the coordinator is refused to remove {self.place}"
            return [done(label, (None, removed, plane.view, expired), calls)]
        # `expired` names the batches that were stored in removed segments. Invariants skip them.
        names = zip(self.settings.batch_variables, slots, strict=True)
        gone = expired | {name for name, slot in names if self._is_appended_here(slot)}
        left = replace(held, is_listed=False) if held.brokers else None
        label = f"the coordinator removes {self.place}"
        return [done(label, (left, removed, plane.view, gone), calls)]

    def remove_copy(
        self, broker: Broker, held: Expiring, copy: Copy, _is_up: bool, _view: View
    ) -> Outcomes:
        """[HEA-23] Remove a broker's copy of the expired segment, and note that broker as done."""
        label = f"{broker} removes its copy of {self.place}"
        return [self.removal_outcome(label, held.without(broker), broker, copy)]

    def _is_appended_here(self, slot: Hashable) -> bool:
        """Return whether `slot` holds a batch that was successfully appended to this segment."""
        match slot:
            case Acknowledged(segment_id) | Answered(Dispatch(segment_id=segment_id), Appended()):
                return segment_id == self.segment_id
            case _:
                return False
