"""Checks the safety invariants in an exhaustive search, with the help of two history variables.

Many invariants are about the past, such as "no acknowledged record is lost". A single run can
simply remember its past, as `InvariantChecker` does, but a search has only the current state.
So each state gets two *history variables*, which the roles cannot read:

- `facts` has all versions of the metadata, the records that were written, how far clients were told
  that each range reaches, and which damaged copies healing has rebuilt only in part.
- `calls` has each client's request, with its reply if there is one.

Together with the stores, these two make up the `Truth` that the invariants take, so the search and
the random runs share their invariants. Whatever a history variable remembers multiplies the states,
so the functions here forget each detail that no invariant will ask about.

A `Listing` is one version of a topic's metadata. A `Call` notes in `since` and `until` which
version was the latest when the request began and ended, and in `promised` how far clients had been
told that each range reaches. The search's `Model` calls an invariant a `Law`, and a state `Parts`.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import cache, partial
from typing import Any, NamedTuple, cast

from malachi_model.checker.search.model import Law, Parts, Step, StepLaw
from malachi_model.checker.support.statements import title_of
from malachi_model.extensions.target.model.invariants.answer_invariants import ANSWER_INVARIANTS
from malachi_model.extensions.target.model.invariants.client_results import application_calls
from malachi_model.extensions.target.model.invariants.copy_invariants import COPY_INVARIANTS
from malachi_model.extensions.target.model.invariants.invariant_checker import (
    OF_ANSWERS,
    OF_CHANGES,
    OF_SEGMENTS,
    OWN,
    violations_by_client,
    violations_of,
)
from malachi_model.extensions.target.model.invariants.listing_invariants import (
    LISTING_INVARIANTS,
    Change,
    latest_change,
)
from malachi_model.extensions.target.model.invariants.liveness_invariants import (
    Answered,
    every_valid_request_succeeds,
)
from malachi_model.extensions.target.model.invariants.own import Rest
from malachi_model.extensions.target.model.invariants.partial_healing import (
    Write,
    partly_healed_after,
    sealed_lengths,
    writes_between,
)
from malachi_model.extensions.target.model.invariants.truth import (
    Call,
    Copies,
    Listing,
    Truth,
    next_listing,
    with_membership,
    with_new_records,
)
from malachi_model.extensions.target.model.scopes.withheld import NO_CALLS, NO_STORES, guarded
from malachi_model.extensions.target.model.simulator.actions import Ask
from malachi_model.extensions.target.model.simulator.clients import (
    ClientStep,
    bypass,
    session_after,
)
from malachi_model.extensions.target.model.simulator.nodes import Layout
from malachi_model.reference.target.messages import (
    Entry,
    Forward,
    Message,
    Operate,
    Operation,
    Response,
    TopicCommand,
)
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import (
    Address,
    Membership,
    RequestId,
    Segment,
    Span,
    Topic,
)
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, RangeId, SegmentId, TopicName, VnodeId

FACTS, CALLS = "facts", "calls"
FAULTS = "faults"
"""The variable with the indices of the faults that have happened."""

Calls = Map[RequestId, Call]
Attempt = tuple[RequestId, Operation]
"""The id of a client's first request for an operation, and what the client sends this time."""
Harms = Mapping[str, str]
"""The harm in words, by the name of each invariant that is broken."""


@dataclass(frozen=True, slots=True)
class Invariants:
    """The invariants of a search, by what they are given. A user's own go at the end."""

    of_segments: tuple[Callable[[Truth, Segment], str | None], ...] = COPY_INVARIANTS
    """Their truth has no calls."""
    of_changes: tuple[Callable[[Truth, Change], str | None], ...] = LISTING_INVARIANTS
    """Their truth has no stores. A change is checked in each state until the next change, except
    by the invariants of `spec/own_invariants.py`.
    """
    of_answers: tuple[Callable[[Truth, Call], str | None], ...] = ANSWER_INVARIANTS
    """Their truth has no stores."""


BUILT_IN = Invariants()
SAFETY = Invariants(
    *(OWN.in_force(invariants, guarded) for invariants in (OF_SEGMENTS, OF_CHANGES, OF_ANSWERS))
)
"""The built-in invariants, with those that `spec/own_invariants.py` adds or replaces."""


@dataclass(frozen=True, slots=True)
class Facts:
    """What was ever recorded by a vnode, written to a disk, or told to a client. See `Truth`."""

    listings: Map[TopicName, tuple[Listing, ...]]
    written: Map[SegmentId, Span]
    promised: Map[RangeId, int]
    joined: frozenset[VnodeId]
    memberships: tuple[Membership, ...]
    partly_healed: Copies


def history_variables_of(truth: Truth) -> tuple[Facts, Calls]:
    """Return the history variables for the state that a run has reached."""
    listings = Map((name, tuple(history)) for name, history in truth.listings.items())
    facts = Facts(
        listings,
        Map(truth.written),
        truth.promised,
        truth.joined,
        truth.memberships,
        truth.partly_healed,
    )
    return facts, Map(truth.calls)


def after_store_step(facts: Facts, before: Store, after: Store) -> Facts:
    """Return `facts` after a store's step, which may have written new records or healed a copy."""
    written = facts.written.update(
        (segment_id, with_new_records(facts.written.get(segment_id), copy.span))
        for segment_id, copy in after.copies.items()
    )
    writes = writes_between(before, after, after.copies)
    return after_writes(replace(facts, written=written), writes)


def after_writes(facts: Facts, writes: Iterable[Write]) -> Facts:
    """Return `facts` with the copies that are partly healed after a store has written to some."""
    logs = (log for history in facts.listings.values() for log in history[-1].topic.logs.values())
    lengths = sealed_lengths(segment for log in logs for segment in log.segments)
    return replace(facts, partly_healed=partly_healed_after(facts.partly_healed, writes, lengths))


class Clocks(NamedTuple):
    """What the clocks show during a search. They move only in the steps of the setup."""

    of_node: Mapping[Address, int]
    """The time that each node's clock shows."""
    latest: int
    """The highest time that a coordinator has seen at a tick, or can see in the search.

    Retention counts a segment's age up to this time: see `Truth.latest_clock`.
    """


class Listed(NamedTuple):
    """The part of a vnode's state that the history variable `facts` follows."""

    name: VnodeId
    has_joined: bool
    entries: Map[TopicName, Entry]
    membership: Membership

    @staticmethod
    def by(vnode: Vnode) -> Listed:
        """Return that part of a vnode's state. A vnode has a ring only once it has joined."""
        return Listed(vnode.name, bool(vnode.ring), vnode.entries, vnode.membership)


def after_vnode_step(
    facts: Facts, before: Listed, after: Listed, cause: Message | None, clocks: Clocks
) -> Facts:
    """Return `facts` after a step of a vnode, which the message `cause` has led to."""
    listings, now = facts.listings, clocks.of_node[after.name]
    # The invariants ask only which command or commit made a change. Any other cause would tell
    # states apart that have the same future.
    cause = cause if isinstance(cause, Operate | Forward) else None
    for name, entry in after.entries.items():
        if entry != before.entries.get(name):
            # The history of a new name begins with a version in which the topic does not exist.
            history = listings.get(name) or (Listing(Topic(name)),)
            if (listing := next_listing(history[-1], entry, cause, now)) is not None:
                listings = listings.set(name, (*history, listing))
    joined = facts.joined | {after.name} if after.has_joined else facts.joined
    memberships = with_membership(facts.memberships, after.membership)
    return replace(facts, listings=listings, joined=joined, memberships=memberships)


class ScopeChecker:
    """Checks the invariants on the states and the replies of one search."""

    def __init__(
        self,
        layout: Layout,
        invariants: Invariants,
        suspected: frozenset[Broker],
        clocks: Clocks,
        client: ClientStep = bypass,
    ) -> None:
        self.client = client
        self.layout = layout
        self.clocks = clocks
        self.suspected = suspected
        """The brokers that a node may come to suspect in this search."""
        self.invariants = invariants
        timely = {invariant.__name__ for invariant in SAFETY.of_changes}
        self.at_changes = tuple(
            invariant
            for invariant in invariants.of_changes
            if invariant.__name__ in timely and invariant not in BUILT_IN.of_changes
        )
        """The user's invariants about changes, which need not stay true when a reply follows.

        As in a single run, they are checked only in the step that makes the change.
        """
        self._after_changes = [it for it in invariants.of_changes if it not in self.at_changes]
        self.of_rest = OWN.in_force(OWN.added["rest"], guarded)
        # The search asks for each invariant by itself, and one call checks all of a kind.
        self._of_segments = cache(self._judge_segments)
        self._of_changes = cache(self._judge_changes)
        self._of_new_changes = cache(self._judge_new_changes)
        self._of_answers = cache(self._judge_answers)

    def truth(
        self, facts: Facts, calls: Calls | None = None, stores: Iterable[Store] | None = None
    ) -> Truth:
        """Put together what the invariants look at. Reading a part that is left out is an error."""
        return Truth(
            self.layout.settings,
            NO_STORES if stores is None else {store.disk.broker: store for store in stores},
            facts.listings,
            facts.written,
            NO_CALLS if calls is None else calls,
            facts.promised,
            facts.joined,
            latest_clock=self.clocks.latest,
            memberships=facts.memberships,
            suspected=self.suspected,
            partly_healed=facts.partly_healed,
        )

    def after_ask(
        self, facts: Facts, calls: Calls, ask: Ask, attempt: Attempt | None = None
    ) -> Calls:
        """Return `calls` with a request that a client has just made. See `Offer.attempt`."""
        first, operation = attempt or (ask.request, ask.operation)
        return calls.set(ask.request, self.truth(facts).begin_attempt(ask, operation, first))

    def after_answers(
        self, facts: Facts, calls: Calls, responses: Iterable[Response]
    ) -> tuple[Facts, Calls]:
        """Return the history variables after a frontend has sent these replies to clients."""
        for response in responses:
            truth, begun = self.truth(facts), calls[response.request]
            call = replace(begun, result=response.result, until=truth.index_for(begun.operation))
            facts = replace(facts, promised=truth.promised_after(call))
            # The reply is checked in this step. Later, the invariants only ask when a command
            # ended, to see whether it is applied too late. So the call's other records of time are
            # erased, because they would tell states apart that have the same future.
            until = call.until if isinstance(call.operation, TopicCommand) else 0
            calls = calls.set(call.request, replace(call, since=0, promised=Map(), until=until))
        return facts, calls

    def state_invariants(self) -> tuple[Law, ...]:
        """Return the invariants of segments and of changes, as invariants of states."""
        reads = (FACTS, *self.layout.brokers)
        of_segments = _of_states(self.invariants.of_segments, reads, self._of_segments)
        return of_segments + _of_states(self._after_changes, (FACTS, CALLS), self._of_changes)

    def step_invariants(self, rule_names: frozenset[str]) -> tuple[StepLaw, ...]:
        """Return the invariants about replies, for the named rules' steps, and `at_changes`."""
        # An empty set of rule names makes an invariant apply to every step.
        of_changes = tuple(
            StepLaw(*title_of(each), frozenset(), partial(_holds, each.__name__, self.in_step))
            for each in self.at_changes
        )
        return of_changes + tuple(
            StepLaw(*title_of(each), rule_names, partial(_holds, each.__name__, self.in_step))
            for each in self.invariants.of_answers
        )

    def in_state(self, state: Parts) -> Harms:
        """Return the violations that a state shows, in its segments or its latest metadata."""
        stores = (state[broker] for broker in self.layout.brokers)
        of_segments = self._of_segments(state[FACTS], *stores)
        return {**of_segments, **self._of_changes(state[FACTS], state[CALLS])}

    def rest_invariants(self, nodes: tuple[str, ...], links: tuple[str, ...]) -> tuple[Law, ...]:
        """Return the user's invariants of the states in which all links are empty."""
        check = partial(self._judge_rest, nodes)
        return _of_states(self.of_rest, (FACTS, CALLS, *nodes, *links), check)

    def _judge_rest(
        self, names: tuple[str, ...], facts: Facts, calls: Calls, *values: object
    ) -> Harms:
        nodes, links = values[: len(names)], values[len(names) :]
        return (
            {} if any(links) else self.at_rest(facts, calls, dict(zip(names, nodes, strict=True)))
        )

    def at_rest(self, facts: Facts, calls: Calls, nodes: Mapping[Address, Any]) -> Harms:
        """Return the violations of `of_rest`, in a state without a message in flight."""
        truth = self.truth(facts, calls, (nodes[broker] for broker in self.layout.brokers))
        return _harms(self.of_rest, truth, [Rest(nodes)])

    def in_step(self, _step: Step | None, before: Parts, after: Parts) -> Harms:
        """Return the violations in the replies and the changes between two states."""
        if CALLS not in before:  # A step that does not read the calls makes neither.
            return {}
        harms = self._of_answers(before[FACTS], before[CALLS], after[CALLS])
        old, new = cast("Facts", before[FACTS]), cast("Facts", after[FACTS])
        return {**harms, **self.in_change(old, new, cast("Calls", after[CALLS]))}

    def in_change(self, before: Facts, after: Facts, calls: Calls) -> Harms:
        """Return the violations of `at_changes` in the versions that only `after` has."""
        return self._of_new_changes(before, after, calls) if self.at_changes else {}

    def in_history(self, before: tuple[Facts, Calls], after: tuple[Facts, Calls]) -> Harms:
        """Return those violations of a step that show in the history variables alone."""
        old_facts, old_calls = before
        new_facts, new_calls = after
        # A step without a request or a reply passes the same map of calls on.
        is_same = new_calls is old_calls
        of_answers = {} if is_same else self._judge_answers(old_facts, old_calls, new_calls)
        return {**of_answers, **self._judge_changes(new_facts, new_calls)}

    def unserved(self, facts: Facts, calls: Calls) -> str | None:
        """Say which request has not succeeded so far, or return None."""
        truth, live = self.truth(facts, calls), frozenset(self.layout.brokers)
        for request in sorted(calls):
            answered = Answered(calls[request], live)
            for violation in violations_of([every_valid_request_succeeds], truth, answered):
                return violation.harm
        return None

    def _judge_segments(self, facts: Facts, *stores: Store) -> Harms:
        """Check the invariants about copies, for every segment that has not expired."""
        truth = self.truth(facts, stores=stores)
        return _harms(self.invariants.of_segments, truth, truth.listed())

    def _judge_changes(self, facts: Facts, calls: Calls) -> Harms:
        """Check the invariants about the metadata, for the latest change of every topic."""
        truth = self.truth(facts, calls)
        changes = (latest_change(truth, name) for name in sorted(facts.listings))
        return _harms(self._after_changes, truth, filter(None, changes))

    def _judge_new_changes(self, before: Facts, after: Facts, calls: Calls) -> Harms:
        # A topic has changed in this step if its list of versions has grown.
        truth = self.truth(after, calls)
        changes = (
            latest_change(truth, name)
            for name in sorted(after.listings)
            if len(after.listings[name]) > len(before.listings.get(name, ()))
        )
        return _harms(self.at_changes, truth, filter(None, changes))

    def _judge_answers(self, facts: Facts, before: Calls, after: Calls) -> Harms:
        """Check the invariants about replies, for each one that `after` has and `before` lacks."""
        truth, harms = self.truth(facts, after), dict[str, str]()
        for request in sorted(after):
            ended = after[request]
            # A request that is made and answered in one step is not in `before`.
            begun = before.get(request) or truth.begin(request, ended.operation)
            if ended.result != begun.result:
                # `after_answers` has erased when the request began, so that comes from `before`.
                until = truth.index_for(ended.operation)
                call = replace(ended, since=begun.since, promised=begun.promised, until=until)
                truth.calls = after.set(request, call)
                truth.promised = truth.promised_after(call)
                harms |= _harms(self.invariants.of_answers, truth, [call])
            if not harms and (ended.result != begun.result or request not in before):
                harms |= self._judge_client(truth, request)
        return harms

    def _judge_client(self, truth: Truth, request: RequestId) -> Harms:
        """Check each way in which a request can end now, if its client still waits for it."""
        if self.client is bypass:
            return {}
        session = None
        for own in sorted(other for other in truth.calls if other.client == request.client):
            call = truth.calls[own]
            ask = call.ask or Ask(own, self.layout.frontends[0], call.operation)
            session = session_after(self.client, session, ask)._replace(reply=call.result)
        if session is not None and session.ask.request == request:
            for told in application_calls(truth, self.client, session, session.endings()):
                if harms := dict(violations_by_client(self.invariants.of_answers, truth, told)):
                    return harms
        return {}


def _harms(invariants: Iterable[Any], truth: Truth, subjects: Iterable[object]) -> Harms:
    """Check some invariants on each subject, and return the harms by the invariants' names."""
    return dict(
        violation for each in subjects for violation in violations_of(invariants, truth, each)
    )


def _of_states(
    invariants: Iterable[Any], reads: tuple[str, ...], check: Callable[..., Harms]
) -> tuple[Law, ...]:
    """Return invariants for the search, all of which `check` checks on the variables `reads`."""
    return tuple(
        Law(*title_of(it), reads, partial(_holds, it.__name__, check)) for it in invariants
    )


def _holds(name: str, check: Callable[..., Harms], *values: object) -> bool:
    """Whether the invariant `name` is not among the violations that `check` finds in `values`."""
    return name not in check(*values)
