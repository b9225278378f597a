"""Judges a frontend by its jobs: the states that the clauses allow each after the same events.

A frontend has more choices than a store, and not each shows at once. So a request has a list of
possible jobs. An event takes each of them one step on, in every way that the free choices allow,
and those stay that explain what the program sends. The program fails when none is left.

A divided batch has a job for each part. These are followed together, as one request.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import product
from typing import TYPE_CHECKING, NamedTuple

from malachi_model.checker.conform.roles.evidence import Evidence, Flaw, whole_request
from malachi_model.checker.conform.roles.monitors import ClauseError, ProgramNode
from malachi_model.checker.conform.roles.positions import key_position, name_positions
from malachi_model.checker.conform.roles.programs import event_text
from malachi_model.checker.conform.roles.shadows import cause_of, comparison
from malachi_model.checker.model.network.playing.service import RECOVERY_ROUNDS
from malachi_model.checker.model.network.simulator.nodes import Event, Node
from malachi_model.reference.target import frontend
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.jobs import Job, close
from malachi_model.reference.target.ring import routed, subject_of
from malachi_model.reference.target.values import (
    Address,
    Log,
    RequestId,
    Ring,
    Segment,
    Settings,
    Topic,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import InvalidArgument
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker

if TYPE_CHECKING:
    from malachi_model.reference.target.closing import Closing

DECISIVE = m.Append | m.Read | m.Locate | m.Operate | m.Forward | m.ListCopies | m.Response
"""The messages that a job may send for the first time only when they are due."""
WITH_SUSPECTS = m.OpenSegment | m.Forward
LATER_CLAUSES: dict[type, str] = {
    m.Produce: "TGT-61",
    m.Consume: "TGT-62, TGT-63",
    m.Commit: "TGT-62",
    m.CheckHealth: "TGT-64",
}
"""What revision 2 has added for each operation."""
TRIES_EACH = 2
"""A job that has sent one message at so many ticks for each possible receiver has tried all."""


class Jobs(NamedTuple):
    """What a frontend may keep of one request: its job, or the jobs and results of its parts."""

    running: Map[RequestId, Job] = Map()
    parts: Map[RequestId, tuple[m.Part, ...]] = Map()

    def having(self, job: Job) -> "Jobs":
        """Return these jobs with another state of one."""
        return Jobs(self.running.set(job.request, job), self.parts)


class Outcome(NamedTuple):
    """One way in which a request may take a step."""

    jobs: Jobs
    due: m.Sends
    suspects: frozenset[Broker] = frozenset()
    """After a tick, the brokers that new heads have to avoid."""


@dataclass(slots=True)
class Progress:
    """What the events and the program's messages show of a request that is not yet answered."""

    operation: m.Operation
    possible: list[Jobs] = field(default_factory=lambda: [Jobs()])
    """The states that it may have."""
    views: list[m.View] = field(default_factory=list)
    under_way: set[m.Send] = field(default_factory=set)
    """What it has sent since the last tick, and need not repeat before the next."""
    tried_at: dict[m.Message, set[int]] = field(default_factory=dict)
    """The ticks at which it has sent a message that is due to any of several stores."""

    @property
    def jobs(self) -> list[Job]:
        """Each state that any of its jobs may have."""
        return [job for jobs in self.possible for job in jobs.running.values()]


class JobShadows(Evidence):
    """Demands of each job what its clause demands, beside the evidence for each message."""

    def __init__(self, program: ProgramNode) -> None:
        super().__init__(program)
        self.taken: dict[Address, int] = {}
        self.requests: dict[RequestId, Progress] = {}
        self.messages: set[m.Message] = set()
        """What it has sent in earlier steps, to whomever."""
        self.joined: Ring = frozenset()
        """The vnodes that it has to know."""
        self.heard_of: Ring = frozenset()
        """The vnodes that it may know."""
        self.ticks = 0
        self.detected: frozenset[Broker] = frozenset()
        """The suspects of the last tick."""
        self.suspects: frozenset[Broker] = frozenset()
        """The brokers that it has to suspect."""
        self.doubted_at: dict[Broker, int] = {}
        """The last tick at which it had a reason to suspect a broker."""
        self.closings: list[Closing] = []
        """At a `Fenced`, what any job may have heard of that head before."""

    def step(self, node: Node, event: Event) -> tuple[Node, m.Sends]:
        """Return a node with possible jobs, and what the program sends. Raises ClauseError."""
        assert isinstance(node, Frontend)
        _, sends = super().step(node, event)
        new = [each for each in sends if _normal(each.message) not in self.messages]
        addressed = self._addressed_by(event)
        for send in new:
            self._check_aside(event, send, addressed)
        for send in sends:
            if (asker := _request_of(send)) is not None and asker in self.requests:
                self.requests[asker].under_way.add(send)
        suspects = self.suspects
        for request in addressed:
            suspects |= self._follow(node.settings, request, event, sends, new)
        self.suspects = suspects
        self.messages.update(_normal(each.message) for each in new)
        jobs = Map(job for it in self.requests.values() for job in it.possible[0].running.items())
        return replace(node, jobs=jobs), sends

    def _addressed_by(self, event: Event) -> list[RequestId]:
        """Note what an event tells the node as a whole, and return the requests that it is for."""
        for progress in self.requests.values():
            waited_for = [job.segment for job in progress.jobs if job.segment is not None]
            self.doubted_at.update((it.primary.broker, self.ticks) for it in waited_for)
        match cause_of(event):
            case Start():
                self.requests, self.joined, self.suspects = {}, frozenset(), frozenset()
                return []
            case Tick(_, suspects):
                self.ticks += 1
                self.detected = self.suspects = suspects
                self.doubted_at.update(dict.fromkeys(suspects, self.ticks))
                for progress in self.requests.values():
                    progress.under_way.clear()
                return list(self.requests)
            case m.Fenced(head):
                closings = (job.closing for it in self.requests.values() for job in it.jobs)
                self.closings = [
                    it for it in dict.fromkeys(closings) if it and it.segment.id == head
                ]
                return list(self.requests)
            case m.Request(request, operation):
                if request.number <= self.taken.get(request.client, request.number - 1):
                    return []
                self.taken[request.client] = request.number
                self.requests[request] = Progress(operation)
                return [request]
            case reply:
                assert isinstance(reply, frontend.Reply)
                return self._addressed_by_reply(reply)

    def _addressed_by_reply(self, reply: frontend.Reply) -> list[RequestId]:
        if isinstance(reply, m.Moved):
            self.heard_of |= reply.ring
        if reply.request is None or (request := whole_request(reply.request)) not in self.requests:
            return []
        progress = self.requests[request]
        if isinstance(reply, m.Moved) and all(
            reply.request in it.running for it in progress.possible
        ):
            self.joined |= reply.ring
        if isinstance(reply, m.View) and reply not in progress.views:
            progress.views.append(reply)
        if isinstance(reply, m.View | m.Moved | m.Decided):
            questions = [it for it in progress.under_way if isinstance(it.message, m.Routed)]
            progress.under_way -= {it for it in questions if _job_of(it.message) == reply.request}
        return [request]

    def _check_aside(self, event: Event, send: m.Send, addressed: list[RequestId]) -> None:
        """Judge what no job's step explains in a new message."""
        request, message = _request_of(send), send.message
        if request is None or isinstance(message, m.RecordSeal):
            return
        if request not in self.requests:
            clause, flaw = "TGT-35", "is for a request that has no job"
        elif isinstance(message, DECISIVE) and request not in addressed:
            clause, flaw = "TGT-37", "follows from no reply to its own request"
        elif isinstance(message, WITH_SUSPECTS) and not all(map(self._may_doubt, message.suspects)):
            clause, flaw = "TGT-45", "suspects a broker without a recent reason"
        else:
            return
        self.forbid(event, send, Flaw(clause, flaw))

    def _may_doubt(self, broker: Broker) -> bool:
        return broker in self.doubted_at and self.ticks - self.doubted_at[broker] <= RECOVERY_ROUNDS

    def _follow(
        self,
        settings: Settings,
        request: RequestId,
        event: Event,
        sends: m.Sends,
        new: list[m.Send],
    ) -> frozenset[Broker]:
        """Keep the jobs of a request that explain a step, and return whom they all suspect."""
        progress = self.requests[request]
        own = [it for it in new if _request_of(it) == request and isinstance(it.message, DECISIVE)]
        outcomes = list(self._outcomes(settings, request, event, sends))
        kept = [
            each
            for each in outcomes
            if not _undue(own, each) and not self._missing(settings, request, each, sends)
        ]
        if not kept:
            missing = self._missing(settings, request, outcomes[0], sends)
            details = comparison(self.name, sends, missing, _undue(own, outcomes[0]), sends)
            details += self._hashes(settings, progress.operation, missing, sends)
            harm = f"at {event_text(event)}, {self.name} gives a wrong answer"
            clauses = _clauses(cause_of(event), progress.operation)
            if not self.is_first_revision and type(progress.operation) in LATER_CLAUSES:
                clauses += f", {LATER_CLAUSES[type(progress.operation)]}"
            raise ClauseError(clauses, harm, details)
        progress.possible = []
        for each in kept:
            if each.jobs.running and each.jobs not in progress.possible:
                progress.possible.append(each.jobs)
            for send in each.due:
                if isinstance(send.message, m.ToStore) and send in sends:
                    progress.under_way.add(send)
                    progress.tried_at.setdefault(_normal(send.message), set()).add(self.ticks)
        if not progress.possible:
            del self.requests[request]
        return frozenset.intersection(*(each.suspects for each in kept))

    def _outcomes(
        self,
        settings: Settings,
        request: RequestId,
        event: Event,
        sends: m.Sends,
    ) -> Iterator[Outcome]:
        """Yield the steps that a request may take. The rules name the first."""
        progress, cause = self.requests[request], cause_of(event)
        node = Frontend(settings, joined=self.joined, suspects=self.suspects)
        reaches_a_store = any(isinstance(it, m.Fence | m.Append) for _, it in sends)
        has_parts = any(_job_of(it.message) != _request_of(it) for it in sends)
        for jobs in progress.possible:
            outcomes = self._steps(node, jobs, event, sends)
            yield from outcomes
            if reaches_a_store or has_parts:
                yield from self._with_kept_views(node, request, outcomes[0], sends)
            if isinstance(cause, m.View):
                # A view that another has overtaken may be ignored, or replaced by that one.
                for view in progress.views:
                    if view.request == cause.request and _is_newer(view.topic, cause.topic):
                        yield Outcome(jobs, ())
                        yield from self._steps(node, jobs, Delivery("", view, 0), sends)
            if isinstance(cause, m.Fenced) and not self.is_first_revision:
                yield from self._with_shared_closings(node, jobs, event)

    def _take_step(self, node: Frontend, jobs: Jobs, event: Event) -> Outcome:
        """Take the step that the rules name, at a frontend that has no other request."""
        before = replace(node, jobs=jobs.running, parts=jobs.parts)
        after, due = self.reference.frontend(before, event)
        if isinstance(event, Tick):
            # The order of jobs is free, so one need not know whom another gives up at this tick.
            due = tuple(
                m.Send(to, replace(it, suspects=it.suspects & event.suspects))
                if isinstance(it, WITH_SUSPECTS)
                else m.Send(to, it)
                for to, it in due
            )
        return Outcome(Jobs(after.jobs, after.parts), due, after.suspects)

    def _steps(self, node: Frontend, jobs: Jobs, event: Event, sends: m.Sends) -> list[Outcome]:
        """Return the rules' step, and those that give a head up early or close another first."""
        outcomes, reply = [self._take_step(node, jobs, event)], cause_of(event)
        if not isinstance(reply, m.View | m.Served) or reply.request is None:
            return outcomes
        if (job := jobs.running.get(reply.request)) is None:
            return outcomes
        if isinstance(job.operation, m.Produce | m.Consume | m.Commit):
            for head_id in {it.segment.id for _, it in sends if isinstance(it, m.Fence)}:
                early = self._take_step(node, jobs.having(replace(job, given_up=head_id)), event)
                if early.due != outcomes[0].due:
                    outcomes.append(early)
        elif isinstance(job.operation, m.TopicCommand) and isinstance(reply, m.View):
            waits = (close(job, head) for head in retired_heads(reply.topic))
            outcomes += (Outcome(jobs.having(wait.job), wait.to_stores) for wait in waits)
        return outcomes

    def _with_kept_views(
        self, node: Frontend, request: RequestId, asking: Outcome, sends: m.Sends
    ) -> list[Outcome]:
        """Return the steps in which produces take earlier views instead of asking for heads."""
        outcomes = [asking]
        appending = {it.request for _, it in sends if isinstance(it, m.Append)}
        for question in asking.due:
            asked = question.message
            if not isinstance(asked, m.OpenSegment):
                continue
            if asked.request != request and question in sends and asked.request not in appending:
                continue  # The choices of many parts would multiply.
            views = [m.View(asked.request, it) for it in self.topics if it.name == asked.topic]
            for before, view in product(outcomes.copy(), views):
                others = tuple(each for each in before.due if each != question)
                for step in self._steps(node, before.jobs, Delivery("", view, 0), sends):
                    outcome = Outcome(step.jobs, others + step.due, asking.suspects)
                    if outcome not in outcomes and not self._missing(
                        node.settings, request, step, sends
                    ):
                        outcomes.append(outcome)
        return outcomes[1:]

    def _with_shared_closings(self, node: Frontend, jobs: Jobs, event: Event) -> Iterator[Outcome]:
        """[TGT-19] Yield the steps in which a request goes on from what another has heard."""
        for closing in self.closings:
            sharing = jobs
            for job in jobs.running.values():
                if job.closing is not None and job.closing.segment.id == closing.segment.id:
                    sharing = sharing.having(replace(job, closing=closing))
            if sharing != jobs:
                yield self._take_step(node, sharing, event)

    def _missing(
        self, settings: Settings, request: RequestId, outcome: Outcome, sends: m.Sends
    ) -> list[m.Send]:
        """Return the due messages that are neither sent nor under way, up to the free choices."""
        progress = self.requests[request]
        sent = progress.under_way.union(sends)
        sealed = {
            it.segment_id
            for _, it in sent
            if isinstance(it, m.RecordSeal) and it.request and whole_request(it.request) == request
        }
        missing = []
        for due in outcome.due:
            message = due.message
            if isinstance(message, m.Fence | m.SendTail) and message.segment.id in sealed:
                continue
            if isinstance(message, m.Routed):
                is_sent = any(self._asks_the_same(settings, each, message) for each in sent)
            elif isinstance(message, m.Fence | m.Audit | m.ListCopies):
                is_sent = due in sent
            else:
                receivers = {to for to, it in outcome.due if it == message}
                is_sent = any(to in receivers and _does_for(it, message) for to, it in sent)
                tries = len(progress.tried_at.get(_normal(message), ()))
                if tries >= TRIES_EACH * len(receivers) and due.to not in self.detected:
                    is_sent &= any(to == due.to and _does_for(it, message) for to, it in self.sent)
            if not is_sent:
                missing.append(due)
        return missing

    def _asks_the_same(self, settings: Settings, send: m.Send, due: m.Routed) -> bool:
        """Whether a message is the one that is due, for the owner in a ring that it may have."""
        if not _does_for(send.message, due):
            return False
        ring = settings.first_ring | self.joined
        rings = [ring, *(ring | {vnode} for vnode in self.heard_of - ring)]
        return any(routed(settings, each, due).to == send.to for each in rings)

    def _hashes(
        self, settings: Settings, operation: m.Operation, missing: list[m.Send], sends: m.Sends
    ) -> Iterator[str]:
        """Yield the positions of a name that went to another vnode, and of a produce's key."""
        astray = [
            subject_of(due)
            for _, due in missing
            if isinstance(due, m.Routed) and any(_does_for(it, due) for _, it in sends)
        ]
        yield from name_positions(settings, settings.first_ring | self.joined, astray)
        if isinstance(operation, m.Produce) and operation.records and not astray:
            views = [each for each in self.topics if each.name == operation.topic]
            if views:
                latest = max(views, key=lambda view: view.version)
                yield from key_position(latest, operation.records[0].key)


def retired_heads(view: Topic) -> list[Segment]:
    """Return the heads of the ranges that are not active."""
    return [
        log.head
        for range_id, log in view.logs.items()
        if log.head is not None and not view.is_active(range_id)
    ]


def _is_newer(view: Topic, other: Topic) -> bool:
    """Whether a view shows a command, a segment, a seal or an expiry that another lacks."""

    def age(log: Log) -> tuple[int, bool, int]:
        return log.next_seq, log.head is None, log.first_seq

    return view.version > other.version or any(
        age(log) > age(other.logs.get(range_id, Log())) for range_id, log in view.logs.items()
    )


def _job_of(message: m.Message) -> RequestId | None:
    return getattr(message, "request", None)


def _request_of(send: m.Send) -> RequestId | None:
    job = _job_of(send.message)
    return None if job is None else whole_request(job)


def _normal(message: m.Message) -> m.Message:
    """Return a message without the fields in which two of the same meaning may differ."""
    match message:
        case m.Read():
            return replace(message, max_records=1)
        case m.Response(request, InvalidArgument()):
            return m.Response(request, InvalidArgument("", ""))
        case m.Response(request, m.Parts(parts)):
            return m.Response(request, m.Parts(tuple(sorted(parts, key=lambda it: it.places))))
        case m.Response(request, m.Health(obstacles)):
            return m.Response(request, m.Health(tuple(sorted(obstacles, key=repr))))
        case m.Response(request, m.LastPage() as page):
            successors = (replace(it, after=tuple(sorted(it.after))) for it in page.successors)
            return m.Response(
                request, replace(page, successors=tuple(sorted(successors, key=repr)))
            )
        case _:
            return message


def _does_for(message: m.Message, due: m.Message) -> bool:
    """Whether a message is the one that is due, up to the free choices."""
    match message, due:
        case (m.OpenSegment() | m.Forward()) as got, (m.OpenSegment() | m.Forward()) as wanted:
            return got == replace(wanted, suspects=wanted.suspects | got.suspects)
        case m.RecordSeal() as seal, m.RecordSeal(request, segment_id):
            # Any end will do for which it has the evidence.
            return (seal.request, seal.segment_id) == (request, segment_id)
        case m.Fetch(request, topic, None, None), m.Fetch() as brief:
            return (request, topic) == (brief.request, brief.topic)
        case m.Read() as read, m.Read(max_records=most) if read.max_records > most:
            return False
        case _:
            return _normal(message) == _normal(due)


def _undue(new: list[m.Send], outcome: Outcome) -> list[m.Send]:
    return [it for it in new if not any(_does_for(it.message, due) for _, due in outcome.due)]


def _clauses(cause: object, operation: m.Operation) -> str:
    """Name the clauses that decide a job's step."""
    by_event: dict[type, str] = {
        Tick: "TGT-45",
        m.Request: "TGT-35 to TGT-37",
        m.Fenced: "TGT-18, TGT-19",
        m.Stored: "TGT-37, TGT-38",
        m.Absent: "TGT-37, TGT-39",
        m.Served: "TGT-37, TGT-42",
    }
    with_a_view: dict[type, str] = {
        m.Produce: "TGT-38, TGT-39, TGT-45",
        m.Consume: "TGT-40, TGT-41, TGT-45",
        m.Commit: "TGT-41",
        m.Roll: "TGT-44",
        m.Describe: "TGT-21",
    }
    if isinstance(cause, m.View):
        if cause.must_yield and isinstance(operation, m.Produce):
            return f"{with_a_view[m.Produce]}, TGT-67"
        return with_a_view.get(type(operation), "TGT-43")
    return by_event.get(type(cause), "TGT-37")
