"""`Traced`: a cluster that records an event for everything that happens in it.

The events of a run are checked against the invariants of `invariants/table.py`, and can be saved as
a test case.
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from malachi_model.checker.calls.calls import Answered, Arguments, Call
from malachi_model.checker.calls.event_recorder import OK, AnyEvent, OuterEvent
from malachi_model.checker.calls.events import (
    Callbacks,
    EffectDone,
    Event,
    intercept_calls,
    run_call,
)
from malachi_model.checker.invariants.run_history import Instant
from malachi_model.checker.invariants.subjects import commands_in, is_unanswered
from malachi_model.checker.model.malachi.cluster.acts.coordinating import COORDINATOR
from malachi_model.checker.model.malachi.cluster.acts.refreshing import ends_are_answered
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.state import Setup, Task
from malachi_model.checker.model.malachi.guarantees.internal_events import Applied, Copied
from malachi_model.checker.rules.rules import Function, Rules, with_changes
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.store import NO_QUORUM, Latch
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.truth import Asking
from malachi_model.spec.vocabulary import Broker, ByteSize, Dispatch, Offset, SegmentId

_CACHE_IGNORES = ("id",)  # it only tells apart the objects of one run
ABORTED = object()
"""The value that an event has as its reply if the call did not return."""


class Happened(NamedTuple):
    """One event of a run, with the control plane and the stores after it."""

    event: AnyEvent
    after: Instant
    also: Sequence[AnyEvent] = ()
    """Further events, for the coordinator's decisions (a failover, say) that `event` executes."""


class Traced(Cluster):
    """A cluster that records its events in `events`. A refresh or a restart is a single event."""

    def __init__(self, setup: Setup, rules: Rules, variables: Sequence[Hashable]) -> None:
        self.plain = rules
        """The functions of the reference, without recording. `make_call` runs them by default."""
        changes = {
            "install": self._traced_install,
            "restart": self._traced_restart,
            "give_up": self._traced_give_up,
            "failover_plan": self._traced_failover_plan,
            "orphaned_fence_plan": self._traced_orphan_plan,
        }
        super().__init__(
            setup, with_changes(intercept_calls(rules, self._make_traced_call), changes), variables
        )
        self._events: list[Happened] = []
        self._moment = Instant(self.control, self.disks)
        self._depth = 0
        """The nesting depth of the calls and decisions that are under way."""
        self._commands: list[EffectDone] = []
        self._inner: list[Copied] = []
        """The changes that stores made to their copies during the current call."""
        self._decided: list[tuple[str, Arguments]] = []
        self._append: OuterEvent | None = None
        """The event of the latest append, held back while followers may still copy the batch."""
        self._delivered: dict[int, Dispatch] = {}
        self._who = self._task = ""

    @property
    def events(self) -> list[Happened]:
        """The events that this cluster has recorded so far."""
        self._record_pending_append()
        return self._events

    def perform(self, task: Task) -> None:
        """Run a script line or a message, and remember its name for the events that it causes."""
        self._task = task.name
        super().perform(task)

    def events_of_task(self, task: Task, fault_at: int | None) -> list[Happened]:
        """Run a task as one step, with a fault at the point `fault_at`, and return all events."""
        self.fault_at = fault_at
        self.perform_step(task)
        return self.events

    def make_call(
        self, call: Call, front: Frontend, args: Arguments, functions: Callbacks
    ) -> Answered:
        """Run one call on the acting frontend, and return the new frontend and the reply."""
        return run_call(self.plain, call, front, args, functions)

    def _record_event(self, event: AnyEvent, also: Sequence[AnyEvent] = ()) -> None:
        """Record an event together with the current control plane and disks."""
        if self._moment.plane is not self.control or self._moment.copies is not self.disks:
            self._moment = Instant(self.control, self.disks)
        self._events.append(Happened(event, self._moment, also))

    def _record_pending_append(self) -> None:
        if self._append is not None:
            self._record_event(self._append)
            self._append = None

    # Calls

    def _make_traced_call(
        self, call: Call, front: Frontend, args: Arguments, functions: Callbacks
    ) -> Answered:
        return self._run_and_record(
            call.name, front, args, functions, self.make_call, call, front, args, functions
        )

    def _run_and_record(
        self,
        name: str,
        front: Frontend,
        args: Arguments,
        functions: Callbacks | None,
        function: Function,
        *given: object,
    ) -> Answered:
        """Return the frontend and reply of `function(*given)`; record the call unless nested."""
        if self._depth:
            return function(*given)  # type: ignore[no-any-return] # it returns a frontend and a reply
        self._record_pending_append()
        self._depth, self._commands, self._inner = 1, [], []
        after, reply = front, ABORTED
        try:
            after, reply = function(*given)
        finally:
            self._depth = 0
            made = [each for each in functions.made if each.kind != "command"] if functions else []
            if name == "produce":
                args = {**args, "deliveries": [*self._followers_reached(made)]}
            if name == "seed_range_state" and self._task == ends_are_answered.__name__:
                args = {**args, "is_late": True}  # the log may have grown since it was asked
            event = Event(self.name, name, args, (*self._commands, *made), reply, front, after)
            self._record_event(event, [*self._pop_decision_events(event)] if self._decided else ())
            for each in self._inner:
                if each.dispatch is None:
                    self._record_event(self._make_store_event(each))
        return after, reply

    def _followers_reached(self, made: Iterable[EffectDone]) -> Iterator[frozenset[Broker] | None]:
        """Yield, for each batch of a call, the followers that got it, or None if it was lost."""
        reached = {it.segment_id: it.reached for it in self._inner if it.action == "append"}
        # The first argument of a `replicate` request is the batch.
        return (reached.get(each.asked[0].segment_id) for each in made if each.kind == "replicate")

    def _record_update(
        self, name: str, args: Arguments, original: Function, front: Frontend, *given: object
    ) -> Frontend:
        """Run a rule that returns only a frontend, and record it as an event called `name`."""
        ran = self._run_and_record(name, front, args, None, lambda: (original(front, *given), OK))
        return ran[0]

    def _traced_install(
        self, original: Function, front: Frontend, read: PendingRead, *tell: object
    ) -> Frontend:
        return self._record_update("refresh", {"read": read}, original, front, read, *tell)

    def _traced_restart(self, original: Function, front: Frontend, view: View) -> Frontend:
        return self._record_update("restart", {}, original, front, view)

    def _traced_give_up(self, original: Function, front: Frontend, *given: object) -> Frontend:
        # `given` is the failed batch's range and its number of records.
        return self._record_update("give_up", {"range": given[0]}, original, front, *given)

    # The coordinator

    def _traced_failover_plan(self, original: Function, *given: Any) -> Any:  # noqa: ANN401 # see `Rules`
        """Return the plan of a failover, and keep its inputs for the events of its commands."""
        _, _, answers, _, damaged = given
        self._decided = []
        for segment_id, heard in sorted(answers.items()):
            ends = tuple((each.broker, each.end_offset) for each in heard)
            failed = tuple(broker for each, broker in damaged if each == segment_id)
            asking = Asking(segment_id, tuple(dict(ends)), failed, ends)
            self._decided.append(("failover_plan", {"segment": segment_id, "asking": asking}))
        return original(*given)

    def send_as_one_event(
        self,
        send_failover: Function,
        heal: Function,
        front: Frontend,
        plan: tuple[Command, ...],
        tell: CommandFun,
    ) -> Frontend:
        """[TDY-16] Send a failover's commands one by one, but record them as a single heal.

        The invariants of a failover compare the states before its first command and after its last.
        """
        args: dict[str, tuple[Command, ...]] = {"commands": ()}
        replies: list[CommandReply] = []

        def send_one(before: Frontend, commands: tuple[Command, ...], *given: object) -> Answered:
            args["commands"] += commands
            after, reply = heal(before, commands, *given)
            replies.append(reply)
            return after, reply

        def send_all() -> Answered:
            after = send_failover(send_one, front, plan, tell)
            return after, next((each for each in replies if each != OK), OK)

        return self._run_and_record("apply_heal_reply", front, args, None, send_all)[0]

    def _traced_orphan_plan(self, original: Function, *given: Any) -> Any:  # noqa: ANN401 # the same
        """Return the plan that seals fenced heads, and keep their ends for later events."""
        # `given` is the metadata, the (segment, end, byte size) of each fenced head, and the time.
        plan = original(*given)
        self._decided = [
            ("orphaned_fence_plan", {"segment": each, "end_offset": end})
            for each, end, _ in (given[1] if plan else ())
        ]
        return plan

    def _pop_decision_events(self, event: Event) -> Iterator[OuterEvent]:
        """Clear the coordinator's pending decisions, and return an event for each.

        `event` is the call that has just sent the commands for these decisions.
        """
        decided, self._decided = self._decided, []
        reply = next((it for _, it in commands_in(event) if is_unanswered(it)), OK)
        return (OuterEvent(call, args, reply) for call, args in decided)

    # The control plane and the stores

    def tell(self, held: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command to the control plane, and record it as an effect of the current call."""
        answer = super().tell(held, command)
        self._commands.append(EffectDone("command", (held, command), answer))
        return answer

    def adopt_applied(self, applied: Applied) -> None:
        """Update the control plane after a command. Outside a frontend's call, record an event."""
        self._record_pending_append()
        super().adopt_applied(applied)
        if not self._depth:
            event = OuterEvent("authority_command", {"command": applied.command}, applied.reply)
            self._record_event(event)

    def fence_copy(
        self, who: str, segment_id: SegmentId, broker: Broker, start: Offset
    ) -> tuple[Offset, ByteSize]:
        """Fence one copy of a segment, and remember the fence's sender for the event."""
        self._who = who
        return super().fence_copy(who, segment_id, broker, start)

    def change_copy(self, change: Copied) -> None:
        """Change one copy, and record the event. An append and its replication are one event."""
        is_follower = change.action == "copy" and change.dispatch is not None
        is_follower &= self.setup.has_instant_delivery or bool(self._depth)
        if not is_follower:
            self._record_pending_append()
        super().change_copy(change)
        if self._depth:
            self._inner.append(change)
        elif change.action == "append":
            self._append = self._make_store_event(change)
        elif not is_follower:
            self._record_event(self._make_store_event(change))

    def _make_store_event(self, change: Copied) -> OuterEvent:
        """Return the event for a change to a copy, and remember a batch as delivered."""
        args: dict[str, Any] = {"segment": change.segment_id, "broker": change.broker}
        sent, log = change.dispatch, change.log
        if sent is not None and change.action == "append":
            is_first = id(sent) not in self._delivered  # a duplicate counts as sent once more
            self._delivered[id(sent)] = sent
            args |= {"records": sent.records, "base_offset": sent.base_offset}
            args |= {"reached": change.reached, "is_planned": is_first}
            args |= {} if self._may_find_quorum(change, sent) else {"answer": NO_QUORUM}
            return OuterEvent("store_append", args, change.reply, self.name)
        if change.action == "fence" and log is not None:
            args |= {"start_offset": log.start} | (
                {"is_failover": True} if self._who == COORDINATOR else {}
            )
            # An edited fence may leave its copy open, which the invariants then report.
            latch = log.latch or Latch(log.end, ByteSize(0))
            return OuterEvent("store_fence", args, latch, self.name)
        call = "store_copy" if change.action == "copy" else "store_cut" if log else "store_drop"
        return OuterEvent(call, args | {"log": log, "view": self.front.view}, OK, self.name)

    def _may_find_quorum(self, change: Copied, sent: Dispatch) -> bool:
        """Return whether a batch can still reach enough unfenced replicas for a quorum."""
        copies = self.copies(change.segment_id)
        followers = change.reached if self.setup.has_instant_delivery else sent.replica_set[1:]
        taking = [each for each in followers if not (each in copies and copies[each].fenced)]
        return self.rules.is_quorum(1 + len(taking), sent.replica_set)
