"""Checks the invariants after each step of a case that lists calls."""

from collections.abc import Iterator
from functools import cache

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.calls.environment import start_of
from malachi_model.checker.calls.event_recorder import AnyEvent, OuterEvent
from malachi_model.checker.calls.events import Event
from malachi_model.checker.calls.wire_values import without_vnodes
from malachi_model.checker.invariants.bindings import all_invariants, bindings_of
from malachi_model.checker.invariants.run_checker import RunChecker, why_not_judged
from malachi_model.checker.invariants.run_history import APPENDS, Instant
from malachi_model.checker.invariants.subjects import commands_in, is_unanswered
from malachi_model.checker.model.cases.case_types import Plane, Violated
from malachi_model.checker.model.cases.machine import MadeCall, Testbed
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Latch
from malachi_model.spec.commands import Command
from malachi_model.spec.premises import clause_cited, in_words, is_tempting
from malachi_model.spec.replies import Created, Failed, Ok
from malachi_model.spec.truth import Asking
from malachi_model.spec.vocabulary import Broker, Offset, SegmentId

TEMPTING = (
    "a_delivered_record_lies_below_the_edge",
    "a_sealed_segment_is_led_by_a_copy_that_holds_it",
    "a_page_lists_every_loss_that_it_passed",
)
"""Invariants that are checked on cases, although known counterexamples already break them.

They are checked because clients notice when they break.
"""
OPERATIONS = frozenset({"authority_command", "store_fence", "store_drop", *APPENDS})
KINDS = frozenset(
    {*CALLS, *OPERATIONS, "refresh", "restart", "store_copy", "failover_plan"}
    | {f"{name} unanswered" for name in CALLS}
)
"""The names of the events that the steps of a case can produce."""


def why_not_in_cases(name: str) -> str | None:
    """Return why an invariant is not checked on cases that list calls, or None if it is."""
    invariant = all_invariants()[name]
    if is_tempting(invariant) and name not in TEMPTING:
        return "it is known to be false, and what harms clients breaks another invariant"
    # A binding names the events at which the invariant is checked. One without any always counts.
    calls = [each.calls for each in bindings_of(invariant) if each.subject_kind != "question"]
    if calls and all(each and not each & KINDS for each in calls):
        return "it is about what a caller or a coordinator does, for which a case has no step"
    return why_not_judged(name)


@cache
def checked_invariants() -> tuple[str, ...]:
    """Return the names of the invariants that are checked on a case that lists calls."""
    return tuple(name for name in all_invariants() if why_not_in_cases(name) is None)


def take_snapshot(machine: Testbed, caller: str) -> Instant:
    """Return a snapshot of the stores and the control plane.

    In the mode `memory` there is no shared control plane, so the view of the frontend `caller` is
    used.
    """
    backend, front = machine.backend, machine.frontends.get(caller)
    plane = front.view if backend.mode == "memory" and front is not None else backend.authority
    return Instant(plane, backend.copies, backend.logs)


class CaseChecker:
    """Checks the invariants on each step of a case that lists calls.

    In the mode `memory`, frontends share no control plane, so each is checked as a separate run.
    """

    def __init__(self, machine: Testbed, plane: Plane) -> None:
        self.machine, self.plane = machine, plane
        self._checkers: dict[str, RunChecker] = {}
        self._reported: set[str] = set()
        self._ends: dict[SegmentId, dict[Broker, Offset]] = {}
        """The end offset of each replica that was fenced individually, by segment."""
        self._took: dict[str, list[Command]] = {}
        """The commands of each frontend that the control plane has accepted."""
        self._read_at: dict[str, dict[str, int]] = {}
        """For each saved snapshot, how many commands of each frontend had been accepted by then."""
        self.begin_step("")

    def checker_for(self, caller: str) -> RunChecker:
        """Return the invariant checker for a frontend's calls, creating it if needed.

        All frontends share one, except in the mode `memory`.
        """
        name = caller if self.plane.mode == "memory" else ""
        if name not in self._checkers:
            self._checkers[name] = RunChecker(self.plane.mode, self.plane.policies, TEMPTING)
        return self._checkers[name]

    def begin_step(self, caller: str) -> None:
        """Save the state before a step of the frontend `caller`, for `check_step`."""
        self._caller, self._before = caller, take_snapshot(self.machine, caller)
        self._front = self.machine.frontends.get(caller)

    def check_step(self, number: int, made: MadeCall, *, is_planned: bool) -> tuple[Violated, ...]:
        """Check the step that just ran; return the invariants that it is the first to break.

        Set `is_planned` if the step delivers a batch that an earlier step sent, so that the batch
        is not counted twice.
        """
        event = self._as_event(made, self._front, is_planned=is_planned)
        if made.call == "snapshot":
            self._read_at[made.args["name"]] = {name: len(its) for name, its in self._took.items()}
        elif isinstance(event, Event):
            took = (each for each, reply in commands_in(event) if isinstance(reply, Ok | Created))
            self._took.setdefault(made.frontend, []).extend(took)
        # Find the requests whose injected answer is neither the real one nor a failure. Policy
        # lookups have no exchange, so they are skipped in pairing the two lists.
        places = [at for at, each in enumerate(made.made) if each.kind != "policy"]
        placed = zip(places, made.exchanges, strict=True)
        made_up = [
            at for at, each in placed if not (each.is_true or isinstance(each.reply, Failed))
        ]
        after, checker = take_snapshot(self.machine, self._caller), self.checker_for(self._caller)
        found = []
        failovers = self._failover_events(event)
        for invariant, counterexamples in checker.check_event(
            event, self._before, after, failovers, made_up
        ):
            name = invariant.__name__
            if name not in self._reported:
                self._reported.add(name)
                title = _title_of(counterexamples[0]) if counterexamples else None
                rule_id = clause_cited(invariant)
                found.append(Violated(number, name, rule_id, in_words(invariant), title))
        return tuple(found)

    def _as_event(self, made: MadeCall, before: Frontend | None, *, is_planned: bool) -> AnyEvent:
        """Convert a call into the event on which the invariants are checked.

        A call that no invariant covers becomes an `OuterEvent` named `other`.
        """
        call, args, after = made.call, {**made.args}, self.machine.frontends.get(made.frontend)
        if call == "replica":
            return self._replica_event(made)
        if call in OPERATIONS:
            return OuterEvent(call, args | {"is_planned": is_planned}, made.reply, made.frontend)
        has_raised = isinstance(made.shown, dict) and "raise" in made.shown
        if after is None or has_raised or call not in {*CALLS, "refresh", "restart"}:
            return OuterEvent("other", args)
        if call == "refresh":
            args = {"read": self._installed_read(made, before or after)}
        elif args.get("over"):
            call = "domain_violations_over"
        return Event(made.frontend, call, args, made.made, made.reply, before or after, after)

    def _installed_read(self, made: MadeCall, front: Frontend) -> PendingRead:
        """Return the control plane state that a `refresh` call installs.

        For a saved snapshot, the result also lists the frontend's commands that were accepted after
        it, if its journal still holds them all.
        """
        name, unread = made.args["snapshot"], made.args["unreachable"]
        view, since = self.machine.backend.authority, list[Command]()
        if name is not None:
            view, at = self.machine.snapshot(name), self._read_at[name].get(made.frontend, 0)
            took = self._took.get(made.frontend, [])[at:]
            since = took if all(each in (front.journal or ()) for each in took) else []
        return PendingRead(
            without_vnodes(view, unread), frozenset(unread).intersection(view.vnodes), tuple(since)
        )

    def _replica_event(self, made: MadeCall) -> OuterEvent:
        """Return the event for a step that changes a replica, and note its end if it is fenced."""
        segment_id, broker = made.args["segment"], Broker(made.frontend)
        args = {"segment": segment_id, "broker": broker}
        if not isinstance(made.reply, Latch):
            return OuterEvent("store_copy", args)
        self._ends.setdefault(segment_id, {})[broker] = made.reply.end
        start = start_of(self.machine.backend, segment_id)
        return OuterEvent("store_fence", args | {"start_offset": start}, made.reply)

    def _failover_events(self, event: AnyEvent) -> Iterator[OuterEvent]:
        """Yield a `failover_plan` event for each segment whose replicas the case fenced one by one.

        This lets the failover invariants judge a seal of that segment. Yields nothing unless
        `event` is a call that can seal a segment.
        """
        if event.call in {"apply_heal", "apply_heal_reply", "authority_command"}:
            lost = (reply for _, reply in commands_in(event) if is_unanswered(reply))
            reply = next(lost, Ok())
            for segment_id, ends in self._ends.items():
                asking = Asking(segment_id, tuple(ends), (), tuple(ends.items()))
                yield OuterEvent("failover_plan", {"segment": segment_id, "asking": asking}, reply)


def _title_of(counterexample: str) -> str | None:
    from malachi_model.checker.model.malachi.counterexamples import catalogue  # noqa: PLC0415 - it loads the small models

    known = catalogue.counterexample_named(counterexample)
    return None if known is None else f"{known.name} {known.title}"
