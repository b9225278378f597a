"""The mutable cluster that one step works on, and the decorators that declare acts and messages.

A *script* says which acts happen. In this one, a produce races with a roll:

    first = ["f1 produces a0"]
    together = [["f1 produces b0"], ["f2 rolls"]]
    last = ["the consumer reads through f1"]

`f1 produces b0` matches the phrase of the `@act` on `producing.produce`, and so becomes a `Task`.
`model.py` gives the search one step for each list, which runs the list's next task on a `Cluster`.
The produce takes three such steps, and those of the roll may come between them:

1. `produce` lets the reference plan a batch, and queues the message `batch_arrives`.
2. `batch_arrives` stores the batch at the brokers, and queues `batch_is_answered`.
3. `batch_is_answered` reports the fact `Acknowledged`, which the promises then judge.

The acts of `first` and `last` are *atomic*: one step includes their messages. The *open search* and
the random runs need no such lists. In each state they choose among the lines that the acts offer.

    method   sends                            which arrives
    then     the act's next message           in the act's next step
    later    a duplicate or a late command    in a step that the act does not wait for
    send     a message to or from a broker    now if `has_instant_delivery`, or else as with `then`
    order    an order to a broker             likewise, but as with `later` unless the act is atomic

A step `report`s *facts* to the observer, which judges what clients see. It `emit`s *happenings*,
which show internals, to the detectors of bugs and the monitors of repairs.
"""

import re
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any, Concatenate, Literal, NamedTuple, ParamSpec, TypeVar

from malachi_model.checker.model.malachi.calls.rules import NOW, Copies, Rules
from malachi_model.checker.model.malachi.cluster.known_bugs import triggered_bugs
from malachi_model.checker.model.malachi.cluster.monitors import Monitors, monitored_names
from malachi_model.checker.model.malachi.cluster.situation import Lines, Situation
from malachi_model.checker.model.malachi.cluster.state import (
    SHARED,
    STALE,
    Callers,
    Disks,
    Request,
    Setup,
    Surroundings,
    Task,
    Wipe,
    segment_in,
    segment_name,
)
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.facts import Fact
from malachi_model.checker.model.malachi.guarantees.internal_events import (
    Applied,
    Copied,
    Happening,
    Landed,
    Missed,
    Removed,
    Replied,
    Turned,
    Unanswered,
    VersionCounted,
    Wiped,
)
from malachi_model.reference import calling, repairs, vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec import commands
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Failed, Refusal, Unexpected
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Millis,
    Offset,
    Record,
    Segment,
    SegmentId,
)

Given = ParamSpec("Given")
Function = TypeVar("Function", bound=Callable[..., None])

TIMEOUT = Failed("timeout")
TASKS: dict[str, Callable[..., None]] = {}
"""The function of every act (such as a produce) and of each of its later steps, by name."""
ARRIVING: set[str] = set()
"""The messages to a store or the control plane, which arrive even if their sender restarts."""
CONTROL, DISKS, SURROUNDINGS, CALLERS = range(-len(SHARED), 0)
NO_COPIES: Copies = Map()


class Act(NamedTuple):
    """Something that a client, an operator or a timer starts. Its steps are in `TASKS`."""

    phrase: str
    """The regular expression of the script lines that name it."""
    kind: str
    """Its group, such as `roll`. Open searches and random runs choose their acts by kind."""
    offers: Callable[[Situation], Iterable[str]]
    """Yields the lines with which it can begin in a state. `F` stands for each frontend."""
    is_searched: bool
    """Whether the open search tries it too, and not only the random runs."""

    def lines(self, now: Situation) -> Lines:
        """Return the lines that can begin the act now; none in a search unless `is_searched`."""
        return now.by_each_frontend(
            self.offers(now) if now.is_random_run or self.is_searched else ()
        )


ACTS: dict[str, Act] = {}
"""Every act, by the name of its function."""


def act(
    phrase: str,
    kind: str,
    offers: Callable[[Situation], Iterable[str]] | None = None,
    *,
    is_searched: bool = False,
) -> Callable[[Function], Function]:
    """Return a decorator that declares a function as the first step of an `Act`.

    The function receives the groups of the regular expression `phrase`, in which `F` matches a
    frontend. Without `offers`, the phrase itself is the act's line, and can always begin.
    """

    def register(function: Function) -> Function:
        pattern = re.sub(r"\bF\b", r"(?P<front>f\\d+)", phrase)
        ACTS[function.__name__] = Act(pattern, kind, offers or (lambda _: [phrase]), is_searched)
        return message(function)

    return register


def message(function: Function) -> Function:
    """Register a function as a later step of an act, which is dropped if its frontend restarts."""
    assert function.__name__ not in TASKS, "each task has a name of its own"
    TASKS[function.__name__] = function
    return function


def arrival(function: Function) -> Function:
    """Register a function as a message that arrives even if its sender has restarted."""
    ARRIVING.add(function.__name__)
    return message(function)


class Cluster:
    """A mutable copy of the cluster's state, on which one script line or message is run."""

    def __init__(self, setup: Setup, rules: Rules, variables: Sequence[Hashable]) -> None:
        self.setup, self.rules = setup, rules
        self.variables: list[Any] = list(variables)
        """The components of the state: the frontends, and then those named in `SHARED`."""
        self.name, self._own = "", 0
        """The name and index of the frontend that runs the current step."""
        self.is_atomic = False
        """Whether the act and all its messages run as one step."""
        self.has_sender_restarted = False
        """Whether the task's frontend has restarted since it sent this message."""
        self.fault_at: int | None = None
        """The number of the point in this step at which a fault is injected (from 1), or None."""
        self.scripted: list[str] = []
        """The faults that the script requests and that have not happened yet."""
        self.chances = 0
        """The number of points so far at which `fault_at` could have injected a fault."""
        self.possible: list[str] = []
        """The phrase of each fault that was considered so far."""
        self._endangered: list[tuple[str, SegmentId | None]] = []
        """The faults that the current task has considered, each with the segment concerned."""
        self.has_failed = False
        self._has_lost = False
        """Whether a copy or the listing of a segment may have lost a record in this step."""
        self.following: list[Task] = []
        self.late: list[Task] = []
        """Messages that nobody waits for: late commands and duplicates."""
        self.facts: list[Fact] = []
        self.monitors = Monitors(monitored_names(rules.repairs, setup.is_today))

    def perform_step(self, task: Task) -> list[str]:
        """Run a task, with all its messages if it is atomic. Return the faults that could hit."""
        self.is_atomic, self.late = task.is_whole, []
        self.scripted = task.fault.split(" and ") if task.fault else []
        pending, chances = [task], []
        while pending:
            self.following, self.possible, self.has_failed = [], [], False
            self.perform(pending.pop())
            chances += self.possible
            # `pending` is a stack, so the messages are reversed to run in the order of sending.
            if task.is_whole:
                pending += reversed(self.following)
        return chances

    def perform(self, task: Task) -> None:
        """Run a task; if its frontend has restarted since, drop it unless it is an `@arrival`."""
        self.switch_to(task.front)
        self.monitors.begin_step()
        self._endangered = []
        self.has_sender_restarted = task.incarnation is not None and not calling.is_heard(
            task.incarnation, self.incarnation
        )
        if self.has_sender_restarted:
            self.report_disruption()
        if not self.has_sender_restarted or task.name in ARRIVING:
            TASKS[task.name](self, *task.given)
            if self._has_lost:
                self.report_copy_counts()
            return
        self.detail(f"{self.name} has restarted, and waits for nothing")
        if task.given and isinstance(request := task.given[0], Request):
            self.report(facts.Refused(request.records, "restarted", is_overlapped=True))

    def switch_to(self, name: str) -> None:
        """Make the named frontend run the rest of the current step."""
        self.name, self._own = name, self.setup.frontends.index(name)
        self.report(facts.Acting(name))

    # The variables

    @property
    def front(self) -> Frontend:
        """The frontend that runs the current step."""
        front: Frontend = self.variables[self._own]
        return front

    @front.setter
    def front(self, front: Frontend) -> None:
        before = self.front
        if front is not before:
            self.variables[self._own] = front
        self.emit(Turned(before, front))

    @property
    def control(self) -> View:
        """The true state of the control plane."""
        view: View = self.variables[CONTROL]
        return view

    @control.setter
    def control(self, view: View) -> None:
        self.variables[CONTROL] = view

    @property
    def disks(self) -> Disks:
        """Every copy of every segment."""
        disks: Disks = self.variables[DISKS]
        return disks

    @property
    def surroundings(self) -> Surroundings:
        """The environment: the clocks, and the current failures of nodes."""
        surroundings: Surroundings = self.variables[SURROUNDINGS]
        return surroundings

    @property
    def callers(self) -> Callers:
        """The remaining state, such as waiting produces, pending reads and cursors."""
        callers: Callers = self.variables[CALLERS]
        return callers

    def set_surroundings(self, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Update the given fields of `surroundings`, which holds the clocks and node failures."""
        self.variables[SURROUNDINGS] = replace(self.surroundings, **changes)

    def set_callers(self, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Update the given fields of `callers`."""
        self.variables[CALLERS] = replace(self.callers, **changes)

    @property
    def now(self) -> Millis:
        """The current time on the acting frontend's clock, including its skew."""
        around = self.surroundings
        return Millis(max(0, around.now + around.skews.get(self.name, 0)))

    @property
    def uptime(self) -> Millis:
        """The time on a monotonic clock, which never jumps. Malachi uses one to time fences."""
        return self.surroundings.now

    @property
    def incarnation(self) -> int:
        """How often the acting frontend has restarted."""
        return self.surroundings.incarnations.get(self.name, 0)

    def count_restart(self) -> None:
        """Count a restart of the acting frontend, which makes its pending messages stale."""
        counts = self.surroundings.incarnations
        self.set_surroundings(incarnations=counts.set(self.name, self.incarnation + 1))

    # Messages, faults and reports

    def then(
        self,
        task: Callable[Concatenate["Cluster", Given], None],
        *given: Given.args,
        **_: Given.kwargs,
    ) -> None:
        """Queue a message as the next step of this act. Steps of other acts may run before it."""
        incarnation = STALE if self.has_sender_restarted else self.incarnation
        self.following.append(Task(task.__name__, self.name, given, incarnation=incarnation))

    def later(
        self,
        task: Callable[Concatenate["Cluster", Given], None],
        *given: Given.args,
        **_: Given.kwargs,
    ) -> None:
        """Queue a message that nobody waits for, such as a duplicate or a delayed command."""
        incarnation = None if task.__name__ in ARRIVING else self.incarnation
        self.late.append(Task(task.__name__, self.name, given, incarnation=incarnation))

    def send(
        self,
        task: Callable[Concatenate["Cluster", Given], None],
        *given: Given.args,
        **named: Given.kwargs,
    ) -> None:
        """Send a message to or from a broker, which the act waits for."""
        if self.setup.has_instant_delivery:
            task(self, *given, **named)
        else:
            self.then(task, *given, **named)

    def order(
        self,
        task: Callable[Concatenate["Cluster", Given], None],
        *given: Given.args,
        **named: Given.kwargs,
    ) -> None:
        """Send a broker an order, such as to delete a copy, which the act does not wait for."""
        if self.setup.has_instant_delivery or self.is_atomic:
            self.send(task, *given, **named)
        else:
            self.later(task, *given, **named)

    def is_delivered(self, broker: Broker, verb: str, segment_id: SegmentId) -> bool:
        """Return whether an order about a segment reaches a broker. A fault may hit it here."""
        if self.setup.has_instant_delivery:
            return True
        what, fault = f"{verb} {segment_name(segment_id)}", f"the order misses {broker}"
        if self.is_up(broker) and not self.injects_fault("followers", fault, segment_id):
            self.detail(f"the order to {what} reaches {broker}")
            return True
        self.detail(f"{broker} never gets the order to {what}")
        self.report_disruption()
        self.emit(Missed(broker))
        return False

    def injects_fault(self, kind: str, phrase: str, segment_id: SegmentId | None = None) -> bool:
        """Return whether the fault `phrase`, of this `kind`, is injected here; if so, report it.

        The search repeats the step once for each call of this method, with the fault at that call.
        `segment_id` is the segment that the endangered message is about, if it is about one.
        """
        self.possible.append(phrase)
        self._endangered.append((phrase, segment_id))
        if self.scripted and (named := self.last_fault_by_segment()) in self.scripted:
            self.scripted.remove(named)
        elif self.scripted and (numbered := self.last_fault_phrase()) in self.scripted:
            self.scripted.remove(numbered)
        elif kind in self.setup.unreliable and self.is_fault_chosen(kind):
            self.say(phrase)
        else:
            return False
        self.has_failed = True
        self.report(facts.Faulted())
        return True

    def last_fault_phrase(self) -> str:
        """Return a script's words for the fault last considered, such as `a read fails (2)`."""
        phrase = self.possible[-1]
        count = self.possible.count(phrase)
        return phrase if count == 1 or phrase in self.scripted else f"{phrase} ({count})"

    def last_fault_by_segment(self) -> str:
        """Return the fault last considered with what it hits, as in `a read fails for r1.s0`."""
        phrase, segment_id = last = self._endangered[-1]
        if segment_id is not None:
            phrase += f" for {segment_name(segment_id)}"
        count = self._endangered.count(last)
        return phrase if count == 1 or phrase in self.scripted else f"{phrase} ({count})"

    def is_fault_chosen(self, _kind: str) -> bool:
        """Count one more place where a fault could happen; return whether one is injected here."""
        self.chances += 1
        return self.chances == self.fault_at

    def report(self, fact: Fact) -> None:
        """Report a fact to the observer, which tracks what clients were told."""
        self.facts.append(fact)

    def emit(self, happening: Happening) -> None:
        """Pass a happening to the bug detectors and the monitors, and report what they find."""
        unless_heard = happening.range_id if isinstance(happening, Unanswered) else None
        for bug in triggered_bugs(self, happening):
            self.report(facts.BugTriggered(bug, unless_heard))
        for result in self.monitors.check(self, happening):
            self.report(result)

    def report_disruption(self) -> None:
        """Report a fault with a lasting effect; requests may fail until the cluster settles."""
        self.report(facts.Disturbed())

    def say(self, phrase: str) -> None:
        """Add a phrase to this step's description in the trace."""
        self.report(phrase)

    def about(self, _topic: str, phrase: str) -> str:
        """Return a phrase that names ranges without their topic, as saved cases expect it.

        A report overrides this hook to learn the topic.
        """
        return phrase

    def detail(self, phrase: str) -> None:
        """Add a phrase about a single message to the trace, unless the act is atomic."""
        if not self.is_atomic:
            self.say(phrase)

    def report_reply(self, reply: object, *, is_overlapped: bool = False, what: str = "it") -> bool:
        """Report the reply to the request `what` to the observer; return whether it succeeded."""
        error = error_of(reply)
        self.report(facts.Responded(what, error, is_overlapped))
        if error:
            self.say(f"{what} fails with {error}")
        return not error

    # The control plane

    def on_view_read(self, view: View) -> View:
        """Return a view that was just read. The simulator overrides this hook to note the time."""
        return view

    def tell(self, held: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command to the control plane, and return the frontend's new view and the reply.

        The reference calls this as its `command_fun`. A fault may hit the command or the reply.
        """
        # `held` is the sender's view. `Replied` takes the command, the reply, the sender's view
        # before and after, and whether a proper answer arrived.
        tag, failure = command.tag, None
        segment_id = segment_in([command])
        if self.injects_fault("commands", f"{tag} is lost", segment_id):
            failure = Failed("lost")
        elif self.injects_fault("replies", f"{tag} gets no answer", segment_id):
            failure = Failed("unanswered")
            self.apply(command, self.name)
        elif self.injects_fault("replies", f"{tag} gets a garbled answer", segment_id):
            self.report_disruption()
            self.emit(Replied(command, Unexpected("garbled"), held, held, False))
            return held, Unexpected("garbled")
        elif self.injects_fault("late commands", f"{tag} is late", segment_id):
            failure = TIMEOUT
            self.later(command_lands, command, self.version_for(command))
        if failure is not None:
            self.report_disruption()
            self.emit(Replied(command, failure, held, held, False))
            return held, failure
        version = self.version_for(command)
        came, reply = self._exchange(held, command)
        if self.injects_fault("duplicates", f"{tag} is duplicated", segment_id):
            self.later(command_lands, command, version)
        self.emit(Replied(command, reply, held, came, True))
        return came, reply

    def _exchange(self, held: View, command: Command) -> tuple[View, CommandReply]:
        """Apply a command whose reply arrives, and return the frontend's new view and the reply."""
        # `bring` chooses the view that comes with the reply. If `whole_mode` is set, that one
        # function both applies the command and chooses the view.
        if (whole_mode := self.rules.whole_mode) is None:
            reply = self.apply(command, self.name)
            return self.rules.bring(self.control, held, command, reply), reply
        after, came, reply = whole_mode(self.control, held, command, NOW)
        self._take_effect(command, self.name, after, reply)
        # The control plane's own view comes with the opening time that it has just got.
        return (self.control if came is after and not self.rules.is_raft else came), reply

    def version_for(self, command: Command) -> int:
        """[REP-22] Return the topic's version for an operator's command, and 0 for any other."""
        if not isinstance(command, repairs.OF_OPERATORS):
            return 0
        return repairs.version_for(self.callers.versions, command)

    def apply(self, command: Command, caller: str = "") -> CommandReply:
        """Apply a command at the control plane, report its effects, and return the reply."""
        after, reply = self.rules.command(self.control, command)
        self._take_effect(command, caller, after, reply)
        return reply

    def _take_effect(self, command: Command, caller: str, after: View, reply: CommandReply) -> None:
        """Make `after` the control plane's state after a command, and report the effects."""
        before = self.control
        if after is not before and isinstance(command, commands.RegisterSegment):
            after = with_opening_time(after, command.segment_id, self.surroundings.now)
        if self.rules.count_version and isinstance(command, repairs.OF_OPERATORS):
            old = self.version_for(command)
            versions = self.rules.count_version(self.callers.versions, command, reply)
            self.set_callers(versions=versions)
            self.emit(VersionCounted(reply, old, self.version_for(command)))
        self.adopt_applied(Applied(command, reply, caller, before, after))
        if after is not before and not isinstance(command, commands.CommitOffset):
            self._report_effects(command, before, caller)

    def adopt_applied(self, applied: Applied) -> None:
        """Set the control plane to its state after a command, and emit the command's event."""
        self.control = applied.after
        self.emit(applied)

    def _report_effects(self, command: Command, before: View, caller: str) -> None:
        """Report a command's effects to the observer. Deleting a topic also deletes its copies."""
        self.report(facts.Changed(is_known=bool(caller)))
        match command:
            case commands.RegisterSegment(_, segment_id, replica_set):
                placed = replica_set if caller else None
                self.report(facts.Opened(segment_id, self.surroundings.now, placed))
            case commands.SealSegment() | commands.SetSegmentReplicas():
                self._has_lost = True
            case commands.DeleteSegment(segment_id):
                self._has_lost = True
                self.report(facts.Expired(segment_id, self.records_of(segment_id, before)))
            case commands.CreateTopic(topic) if not self.setup.has_instant_delivery:
                wipes = self.callers.wipes.items()
                self.set_callers(wipes=Map(it for it in wipes if it[0].range_id.topic != topic))
            case commands.DeleteTopic(topic):
                self._has_lost = True
                self.report(facts.TopicDeleted(topic))
                listed = vnodes.metadata_of(before, topic).segments
                for segment_id in sorted({*self.disks, *listed}):
                    if segment_id.range_id.topic == topic:
                        self._order_wipes(segment_id, listed.get(segment_id))
            case _:
                pass

    def _order_wipes(self, segment_id: SegmentId, segment: Segment | None) -> None:
        """Tell every broker that has a copy of a segment, or should have one, to delete it."""
        replicas, start = (segment.replica_set, segment.start_offset) if segment else ((), None)
        if segment and segment.length is None and replicas and not self.setup.has_instant_delivery:
            wipe = Wipe(replicas, frozenset(), segment.start_offset)
            self.set_callers(wipes=self.callers.wipes.set(segment_id, wipe))
        for broker in sorted({*self.copies(segment_id), *replicas}):
            self.order(wipe_arrives, segment_id, broker, start)

    # The stores

    def copies(self, segment_id: SegmentId) -> Copies:
        """Return the copies of a segment."""
        return self.disks.get(segment_id, NO_COPIES)

    def records_of(self, segment_id: SegmentId, view: View) -> tuple[Record, ...]:
        """Return the records in any copy of a segment, up to its sealed end in `view`."""
        segment = segment_entry(view, segment_id)
        edge = None if segment is None else edge_of(segment)
        held = (each for _, log in sorted(self.copies(segment_id).items()) for each in log.records)
        return tuple(dict.fromkeys(each for each in held if edge is None or each.offset < edge))  # type: ignore[operator] # a stored record has an offset

    def change_copy(self, change: Copied) -> None:
        """Apply and emit a change to a broker's copy. If `change.log` is None, the copy is gone."""
        self.emit(change)
        copies = self.copies(change.segment_id)
        if change.log is not None:
            copies = copies.set(change.broker, change.log)
        elif change.broker in copies:
            copies = copies.delete(change.broker)
        if copies:
            self.variables[DISKS] = self.disks.set(change.segment_id, copies)
        elif change.segment_id in self.disks:
            self.variables[DISKS] = self.disks.delete(change.segment_id)
        # A record may be lost unless the old records are a prefix of the new ones.
        old, new = (() if each is None else each.records for each in (change.before, change.log))
        self._has_lost |= new[: len(old)] != old

    def set_copy(
        self,
        action: Literal["copy", "fence", "drop"],
        segment_id: SegmentId,
        broker: Broker,
        log: Log | None,
    ) -> None:
        """Set one broker's copy to `log`, or remove it if None; `action` labels the event."""
        old = self.copies(segment_id).get(broker)
        self.change_copy(Copied(action, broker, segment_id, old, log))

    def remove(self, segment_id: SegmentId, brokers: Iterable[Broker]) -> None:
        """Make the given brokers delete their copies of a segment."""
        for broker in brokers:
            held = self.copies(segment_id).get(broker)
            if (left := self.rules.remove(held)) != held:
                self.set_copy("drop", segment_id, broker, left)
            self.emit(Removed(held, left))

    def report_copy_counts(self) -> None:
        """Tell the observer how many listed replicas hold each record of a listed segment.

        Called after an acknowledgement, and after whatever may lower that number.
        """
        self._has_lost = False
        found: dict[bytes, facts.Copies] = {}
        for segment_id, copies in sorted(self.disks.items()):
            if (segment := segment_entry(self.control, segment_id)) is None:
                continue
            edge, replicas = edge_of(segment), {*segment.replica_set}
            held: dict[bytes, set[Broker]] = {}
            for broker, log in copies.items():
                # Count only the records between the segment's start and its sealed end.
                first = max(0, segment.start_offset - log.start)
                for each in log.records[first : None if edge is None else max(0, edge - log.start)]:
                    held.setdefault(each.value, set()).add(broker)
            for value, brokers in held.items():
                own = facts.Copies(len(brokers & replicas), len(replicas), segment_id)
                found[value] = max(own, found.get(value, own))
        self.report(facts.OnDisks(Map(found)))

    def fenced_end(self, record: Record) -> Offset | None:
        """Return where a record's segment ends, if a fenced copy holds the record; else None.

        Until the seal its open copies count too: a fenced minority stops no acknowledgement.
        """
        ends: list[Offset] = []
        for segment_id, copies in self.disks.items():
            fenced = [log for log in copies.values() if log.fenced]
            if any(each.value == record.value for log in fenced for each in log.records):
                listed = vnodes.merged(self.control).segments.get(segment_id)
                is_active = listed is not None and listed.length is None
                ends += (log.end for log in (copies.values() if is_active else fenced))
        return max(ends, default=None)

    def is_up(self, broker: Broker) -> bool:
        """Return whether a broker answers."""
        return broker not in self.surroundings.down

    @property
    def live(self) -> tuple[Broker, ...]:
        """The brokers that are up."""
        return tuple(filter(self.is_up, self.setup.options.brokers))

    def fence_copy(
        self, who: str, segment_id: SegmentId, broker: Broker, start: Offset
    ) -> tuple[Offset, ByteSize]:
        """Let `who` fence a broker's copy; return its end and size. A damaged one seems empty."""
        held = self.copies(segment_id).get(broker)
        log, end, size = calling.fence_copy(self.rules.fence, held, start)
        self.set_copy("fence", segment_id, broker, log)
        self.report(facts.Fenced(who, segment_id))
        if (segment_id, broker) in self.surroundings.damaged:
            end, size = start, ByteSize(0)
        self.detail(
            f"{who}'s fence closes {segment_name(segment_id)} at {broker}, where it ends at {end}"
        )
        return end, size


@arrival
def command_lands(cluster: Cluster, command: Command, version: int) -> None:
    """Apply a delayed command whose sender no longer waits, unless its version is outdated."""
    current = cluster.version_for(command)
    is_outdated = cluster.rules.is_outdated and cluster.rules.is_outdated(version, current)
    is_taken = not (is_outdated or error_of(cluster.apply(command)))
    cluster.emit(Landed(command, version, current, is_taken))
    only_rises = "commit-upward" in cluster.rules.repairs
    if is_taken and only_rises and isinstance(command, commands.CommitOffset):
        cluster.report(facts.CommitLanded(tuple(facts.settings_of(command).items())))
    cluster.report_disruption()
    cluster.say(f"a late {command.tag} is {'applied' if is_taken else 'refused'}")


@arrival
def wipe_arrives(
    cluster: Cluster, segment_id: SegmentId, broker: Broker, start: Offset | None
) -> None:
    """If the request is delivered, let a broker delete its copy of a deleted topic's segment."""
    if not cluster.is_delivered(broker, "wipe", segment_id):
        return
    if broker in cluster.copies(segment_id):
        cluster.emit(Wiped(segment_id, broker))
        cluster.remove(segment_id, (broker,))
    # Under rules that keep a fence after a deletion, a broker without a copy gets one too.
    elif start is not None and (left := cluster.rules.remove(Log(start))):
        cluster.set_copy("drop", segment_id, broker, left)
    if not cluster.setup.has_instant_delivery and (wipe := cluster.callers.wipes.get(segment_id)):
        wiped = wipe.wiped | {broker}.intersection(wipe.replicas)
        wipes = cluster.callers.wipes.set(segment_id, wipe._replace(wiped=wiped))
        cluster.set_callers(wipes=wipes.delete(segment_id) if wiped == {*wipe.replicas} else wipes)


def segment_entry(view: View, segment_id: SegmentId) -> Segment | None:
    """Return a view's entry for a segment, or None if the view does not list it."""
    return vnodes.metadata_of(view, segment_id.range_id.topic).segments.get(segment_id)


def with_opening_time(view: View, segment_id: SegmentId, now: Millis) -> View:
    """Return the view with a listed segment's opening time set to `now`, unless it has one.

    The control plane's rules have no clock, and give every segment the time 0.
    """
    vnode, segment = vnodes.route(view, segment_id.range_id.topic), segment_entry(view, segment_id)
    if vnode is None or segment is None or segment.opened_at != NOW:
        return view
    metadata = view.vnodes[vnode]
    segments = metadata.segments.set(segment_id, replace(segment, opened_at=now))
    return replace(view, vnodes=view.vnodes.set(vnode, replace(metadata, segments=segments)))


def error_of(reply: object) -> str:
    """Return the error that a client sees for a reply, or an empty string for a success."""
    match reply:
        case Failed(reason) | Unexpected(reason):
            return reason
        case Refusal():
            return reply.name
        case _:
            return ""


def records_text(records: Iterable[Record]) -> str:
    """Return the records' values as one string for a trace, or `nothing` if there are none."""
    return " ".join(each.value.decode(errors="replace") for each in records) or "nothing"
