"""The steps of the coordinator's duties that remove copies: self-healing and retention.

A *pass* is one duty on one segment. A rule gets the variables that its step `reads`: `held` is the
current pass, `view` the control plane, and `ups` says which brokers are up.
"""

from collections.abc import Hashable, Iterator, Sequence
from functools import partial

from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.control_plane import LATER, ControlPlane
from malachi_model.extensions.archive.mechanisms.duty_steps import DROP, IDLE, DutySteps
from malachi_model.extensions.archive.mechanisms.refreshing import REFRESH
from malachi_model.extensions.archive.mechanisms.stepping import (
    Conditions,
    Outcomes,
    done,
    is_down,
    is_up,
    step,
)
from malachi_model.extensions.archive.mechanisms.variables import (
    Answered,
    Copy,
    Expiring,
    Pass,
    Scrubbing,
    Sent,
    halves_by_broker,
)
from malachi_model.reference.calling import Healing
from malachi_model.reference.coordinating import (
    RetentionPolicy,
    healing_candidates,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, SetSegmentReplicas
from malachi_model.spec.replies import Appended, CommandReply, Ok
from malachi_model.spec.truth import Acknowledged, edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Dispatch, Millis

KEEPS_NOTHING = RetentionPolicy(max_age_ms=Millis(0))
"""A retention policy under which every sealed segment is too old."""


class _Removal(DutySteps):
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
        return step(
            name,
            rule_name="leave copy",
            reads=("coordinator", broker),
            writes=("coordinator",),
            rule=partial(self.skip, broker),
            conditions={**self.removal_condition(broker), broker: is_down},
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


class SelfHealingDuty(_Removal):
    """The coordinator's duty to replace a dead replica of a sealed segment.

    It copies the segment to a spare broker, records the new replica at the control plane, and
    deletes the old copy.
    """

    kind = Scrubbing

    def steps(self) -> Iterator[Step]:
        """Yield the steps that replace a dead replica, in the order in which they happen."""
        place, own, brokers = self.place, self.own_variables, self.settings.brokers
        yield step(
            f"{place} is short",
            rule_name="find short",
            reads=(*own, "control", *brokers),
            writes=own,
            rule=self.begin_heal,
            conditions=IDLE,
            makes=REFRESH,
        )
        writes, busy = ("coordinator", *self.copy_variables.values()), self.when_busy(Healing)
        reads = (*writes, *brokers)
        yield step(
            f"{place} is copied",
            rule_name="copy",
            reads=reads,
            writes=writes,
            rule=self.copy_to_spare,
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
            yield step(
                f"{copy} is scrubbed",
                rule_name="scrub",
                reads=reads,
                writes=reads[:2],
                rule=partial(self.delete_old_copy, broker),
                conditions={**self.removal_condition(broker), broker: is_up},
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


class RetentionDuty(_Removal):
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
        yield step(
            f"{place} is delisted",
            rule_name="delist",
            reads=(*listed, *slots),
            writes=listed,
            rule=self.delist,
            conditions=busy,
            makes=["delete_segment"],
        )
        for broker, copy in self.copy_variables.items():
            reads = ("coordinator", copy, broker, "control")
            yield step(
                f"{copy} is removed",
                rule_name="remove copy",
                reads=reads,
                writes=reads[:2],
                rule=partial(self.remove_copy, broker),
                conditions={**self.removal_condition(broker), broker: is_up},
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
