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

from collections.abc import Hashable, Iterator
from functools import partial

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.rules.first_topic import TOPIC, segment_of
from malachi_model.checker.rules.rules import (
    NOW,
    Rules,
    ignore_fenced_followers,
)
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.control_plane import ControlPlane
from malachi_model.extensions.archive.mechanisms.duty_steps import HEAL, IDLE, DutySteps
from malachi_model.extensions.archive.mechanisms.orders import describe
from malachi_model.extensions.archive.mechanisms.refreshing import REFRESH
from malachi_model.extensions.archive.mechanisms.removing import RetentionDuty, SelfHealingDuty
from malachi_model.extensions.archive.mechanisms.rolling import FENCE, fence_log
from malachi_model.extensions.archive.mechanisms.settings import Duty, FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import (
    Outcomes,
    done,
    fault,
    is_up,
    relabel,
    step,
)
from malachi_model.extensions.archive.mechanisms.variables import (
    Copy,
    FailingOver,
    Probed,
    halves_by_broker,
)
from malachi_model.reference.coordinating import (
    FenceAnswer,
    orphaned_fence_candidates,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, SetSegmentReplicas
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker, SegmentId, State

BEGIN = (*REFRESH, "failover_candidates")


def coordinator_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield every step of the coordinator, and the steps that move replicas of active segments."""
    is_moved = settings.may(FaultKind.MOVE) or settings.may(FaultKind.TURN)
    tasks: tuple[tuple[type[DutySteps], bool], ...] = (
        (_FailoverDuty, settings.has_duty(Duty.FAILOVER)),
        (_Replacement, is_moved),
        (_OrphanedFence, settings.has_duty(Duty.ORPHANS)),
        (_Overrun, settings.has_duty(Duty.OVERRUNS)),
        (SelfHealingDuty, settings.has_duty(Duty.HEALING)),
        (RetentionDuty, settings.has_duty(Duty.RETENTION)),
    )
    for task, is_done in tasks:
        for seq in range(settings.segments if is_done else 0):
            yield from task(settings, rules, segment_of(seq)).steps()


def is_active(front: Frontend, segment_id: SegmentId) -> bool:
    """Return whether a segment is active in a frontend's view."""
    segment = metadata_of(front.view, TOPIC).segments.get(segment_id)
    return segment is not None and segment.state is State.ACTIVE


class _FailoverDuty(DutySteps):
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
            yield step(
                f"{place} is shut",
                rule_name="find shut",
                reads=(*reads, *self.copy_variables.values()),
                writes=own,
                rule=self.begin_if_fenced,
                conditions=IDLE,
                makes=BEGIN,
            )
        if self.settings.may(FaultKind.SUSPICION):
            yield fault(
                f"{place}: suspect",
                rule_name="suspect",
                reads=reads,
                writes=own,
                rule=self.begin_on_suspicion,
                conditions=IDLE,
                makes=BEGIN,
            )
        if self.settings.may(FaultKind.REPORT):
            yield fault(
                f"{place}: report",
                rule_name="report",
                reads=reads,
                writes=own,
                rule=self.begin_on_failed_copy,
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
                yield fault(
                    f"{copy} is fenced unheard",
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


class _Replacement(DutySteps):
    """[RNG-21] The fault in which somebody replaces a replica of a segment that is still active."""

    def steps(self) -> Iterator[Step]:
        """Yield the single step that changes the segment's replicas."""
        reads = (*self.own_variables, "control")
        yield fault(
            f"{self.place} is moved",
            rule_name="replace",
            reads=reads,
            writes=reads[1:],
            rule=self.change_replicas,
            conditions=IDLE,
            makes=REFRESH + HEAL,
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


class _OrphanedFence(DutySteps):
    """The coordinator's duty to seal an active segment whose primary is up but fenced."""

    def steps(self) -> Iterator[Step]:
        """Yield the steps that find a fenced primary and seal its segment, in order."""
        own, copies = self.own_variables, tuple(self.copy_variables.values())
        reads, writes = (*own, "control", *self.settings.brokers, *copies), (*own, *copies)
        yield step(
            f"{self.place} is probed",
            rule_name="probe",
            reads=reads,
            writes=writes,
            rule=self.probe,
            conditions=IDLE,
            makes=(*REFRESH, "store_probe"),
        )
        yield from self.sending_steps("adopt", Probed, self.seal_commands)
        yield step(
            f"{self.place} is no orphan",
            rule_name="leave",
            reads=own,
            writes=own[:1],
            rule=self.end_job,
            conditions=self.when_busy(Probed),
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


class _Overrun(DutySteps):
    """The duty that truncates a copy which extends past its segment's sealed end."""

    def steps(self) -> Iterator[Step]:
        """Yield one truncation step for each copy of the segment."""
        for broker, copy in self.copy_variables.items():
            cut, up = partial(self.truncate, broker), {**IDLE, str(broker): is_up}
            yield step(
                f"{copy} is cut",
                rule_name="cut",
                reads=("coordinator", copy, self.settings.coordinator, broker, "control"),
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
