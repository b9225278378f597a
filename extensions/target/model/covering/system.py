"""Presents the nodes of a scope to the covering search. Each step runs one of the real roles.

The search needs a pure function from a node's state and an event to the next state and a *label*.
The label is the set of the messages that the step sends, plus at most one `Note`, which tells the
history variables what the step has done. Sets of this kind are integers (`Bits`).

For example, the primary b1 takes an Append, stores the record and forwards it. The label has one
event for the arrival of Replicate at each follower, and a note with the copy's new records. A reply
to a client is only part of a note, because clients are not nodes of the search.

A *slim* search takes one shortcut here: it forgets a frontend's cached views once that frontend has
taken its last produce. A stand-in from `excerpts` notices if the role reads them after all.

The *loose*, *wide* and *exact* searches differ in how many states they merge (see `phases`). A
*free* coordinator may tick and restart at any time, and `rounds` computes its messages. `Signals`
gives each event and note its bit, so the label 0 is a step without any output.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from malachi_model.checker.search.contract import model_error_from
from malachi_model.extensions.target.covering.system import Bits, Signals, Stateless
from malachi_model.extensions.target.model.covering.excerpts import (
    LeftOut,
    ReadsMoreError,
    Tripwire,
    WriteOnly,
)
from malachi_model.extensions.target.model.covering.rounds import (
    FreeCoordinator,
    Rounds,
    possible_segments,
)
from malachi_model.extensions.target.model.invariants.partial_healing import Write
from malachi_model.extensions.target.model.scopes.history_variables import Listed
from malachi_model.extensions.target.model.scopes.links import (
    Arrival,
    Offer,
    is_possible,
    passed_bound,
    take_step,
    writes_in_step,
)
from malachi_model.extensions.target.model.scopes.plain_scope import TargetScope
from malachi_model.extensions.target.model.simulator.actions import Fire
from malachi_model.extensions.target.model.simulator.nodes import Node
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import (
    Fenced,
    Forward,
    Message,
    Operate,
    Produce,
    Response,
    Sends,
    Status,
)
from malachi_model.reference.target.store import Lead, Store
from malachi_model.reference.target.values import Address, Disk, Span
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import SegmentId


class NodeState(NamedTuple):
    """A role's state, with the counters that keep the node within the scope's bounds."""

    node: Node
    ticks: int = 0
    """How many of the ticks that the scope lists for this node have fired."""
    faults: frozenset[int] = frozenset()
    """The index of the fault that the node has had, in a scope that allows only one fault.

    The loosest search leaves some faults out of the history variables (see `phases`), so only this
    field keeps the node from having them again and again.
    """


@dataclass(frozen=True, slots=True)
class Note:
    """What one step tells the history variables, which the invariants read."""

    offer: Offer | None = None
    """The request or the fault, if the step is one."""
    stored: tuple[tuple[SegmentId, Span], ...] = ()
    """The copies whose records have changed in this step, with their new contents."""
    listed: tuple[Listed, Listed, Message | None] | None = None
    """A vnode's metadata before and after a change, and the command that caused the change."""
    responses: tuple[Response, ...] = ()
    """The replies that the step sends to clients."""
    writes: tuple[Write, ...] = ()
    """The step's writes to copies, which may begin or finish the healing of a damaged copy."""


class CaughtUp(NamedTuple):
    """A marker for a step in which a store adds records to a copy and also replies `Fenced`.

    No node receives the marker. It lets a wide search keep this step apart from the steps in which
    the store sends the same reply without storing anything.
    """

    segment_id: SegmentId
    disk: Disk
    end: int


class CopySummary(NamedTuple):
    """What a store has of one segment. A wide search merges only states that agree in this."""

    segment_id: SegmentId
    status: Status
    records: int = 0
    move: int = 0
    lead: Lead | None = None

    @staticmethod
    def at(store: Store, key: SegmentId) -> CopySummary:
        """Summarise a store's copy. A missing copy counts as empty, or as removed if expired."""
        copy = store.copies.get(key)
        if copy is None:
            # `expired` has, for each range, the number below which all segments have expired.
            has_expired = key.seq < store.expired.get(key.range_id, 0)
            return CopySummary(key, Status.REMOVED if has_expired else Status.OPEN)
        return CopySummary(
            key, copy.status, len(copy.span.records), copy.move, store.leads.get(key)
        )


class TargetSystem:
    """The nodes of a scope, as a `System` of the covering search.

    An event is the `Arrival` of a message, the `Fire` of a tick, or the `Offer` of a client's
    request or of a fault.
    """

    def __init__(
        self,
        scope: TargetScope,
        rounds: Rounds,
        check_limits: Callable[[], None],
        *,
        is_slim: bool = False,
    ) -> None:
        self.scope, self.signals = scope, Signals()
        self.failure = self.signals.event(None, "a role has failed")
        """A marker that a step sends if its role raises an exception or misbehaves.

        The search treats it as a violation. The replay then meets the same error, and reports it
        together with the run that leads to it.
        """
        self.is_slim = is_slim
        self.tripwire = Tripwire()
        """Notices when a role or an invariant reads what a slim search has left out."""
        self._left_out: Any = LeftOut(self.tripwire)
        """The marker that a stored frontend has in place of its views, once they are forgotten."""
        self._produces = [ask for ask in scope.asks if isinstance(ask.operation, Produce)]
        self._segments = possible_segments(scope)
        self.hit_bounds: set[str] = set()
        """The names of the scope's bounds that have dropped a step or a message."""
        self._events_by_message: dict[tuple[Address, Address, Message], Bits] = {}
        self.first_states: Mapping[Address, Hashable] = {
            name: NodeState(node) for name, node in scope.nodes.items() if name not in scope.free
        }
        self.free: dict[Address, FreeCoordinator] = {
            name: FreeCoordinator(self, name, rounds, check_limits) for name in scope.free
        }
        """The coordinators that may tick and restart at any time. Their states are not tracked."""
        self.stateless: Mapping[Hashable, Stateless] = {
            part: part for coordinator in self.free.values() for part in coordinator.slices
        }
        self.first_events: Bits = 0
        """The events that are possible from the start: messages in flight, and listed ticks."""
        for sent, message in scope.first.network.in_flight.items():
            self.first_events |= self.post(sent.sender, sent.to, message)
        # A listed tick is always in its node's inbox. `_count_tick_or_fault` enforces the order.
        for tick in scope.ticks:
            self.first_events |= self.signals.event(tick.node, tick)

    def post(self, sender: Address, to: Address, message: Message) -> Bits:
        """Return the events that become possible when a message is sent. The result is cached."""
        events = self._events_by_message.get((sender, to, message))
        if events is None:
            arrival = Arrival(sender, to, message, is_repeated=True)
            events = self._events_by_message[sender, to, message] = self._events_of(arrival)
        return events

    def _events_of(self, arrival: Arrival) -> Bits:
        """Return the events by which a message can reach its receiver. There may be none."""
        sender, to, message, _ = arrival
        kind = type(message).__name__
        # A reply to a client goes into the step's note instead.
        if isinstance(message, Response):
            return 0
        # The scope may declare that some messages are always lost.
        if losses := [
            pattern for pattern in self.scope.wiring.lost if pattern.matches(sender, to, kind)
        ]:
            # The report shows each pattern that has lost a message as a bound that was hit.
            self.hit_bounds.update(pattern.bound for pattern in losses)
            return 0
        if to in self.free:
            return self.free[to].events_of(arrival)
        # A message to a node that does not exist is a mistake of the role.
        return self.signals.event(to, arrival) if to in self.first_states else self.failure

    def traits(self, state: NodeState) -> Iterator[Hashable]:
        """Yield the properties of a node's state that a wide search keeps apart.

        These are the number of its ticks, a summary of each copy of a store, and a vnode's
        metadata.
        """
        yield state.ticks
        if isinstance(state.node, Store):
            for key in self._segments:
                yield CopySummary.at(state.node, key)
        elif isinstance(state.node, Vnode):
            yield Listed.by(state.node)

    def step(
        self, node: Address, state: NodeState, event: Arrival | Fire | Offer
    ) -> tuple[NodeState, Bits]:
        """Return a node's state after an event, and the messages and the note of that step."""
        try:
            return self._step(node, state, event)
        except KeyboardInterrupt, MemoryError, ReadsMoreError:
            raise
        except Exception, SystemExit:  # noqa: BLE001 - the replay reports the error
            return state, self.failure
        except BaseException as error:  # a role was stopped in an endless loop: do not replay it
            raise model_error_from(node, error) from error

    def _step(
        self, name: Address, state: NodeState, event: Arrival | Fire | Offer
    ) -> tuple[NodeState, Bits]:
        """Do the work of `step`. An event that cannot happen leaves the state as it is."""
        before = state.node
        counted = self._count_tick_or_fault(name, state, event)
        # `take_step` wants an `Offer`. Only requests and faults already come wrapped in one.
        offer = event if isinstance(event, Offer) else Offer(event, left=None)
        if counted is None or not is_possible(before, offer.happening):
            return state, 0
        after, sends = self._take_step(before, offer)
        label, responses = 0, []
        for to, message in sends:
            label |= self.post(name, to, message)
            if isinstance(message, Response):
                responses.append(message)
        # The common case: the node ignores the message, or only replies to another node. A role
        # that changes nothing usually returns the same object, which is cheap to test.
        if after is before and isinstance(event, Arrival) and not responses:
            return state, label
        if not isinstance(after, type(before)):
            return state, self.failure  # The role has returned something that is not its state.
        # A step that leaves the scope, for example by opening one segment too many, is dropped
        # together with its messages.
        if bound := passed_bound(self.scope.bounds, after):
            self.hit_bounds.add(bound)
            return state, 0
        request_or_fault = offer if offer is event else None
        if stored := _changed_copies(before, after):
            label |= self._caught_up(sends)
        note_fields = (
            request_or_fault,
            stored,
            _metadata_change(before, after, event),
            tuple(responses),
            writes_in_step(before, after),
        )
        if any(note_fields):
            label |= self.signals.note(Note(*note_fields))
        if self.is_slim and isinstance(after, Frontend):
            after = self._without_idle_views(name, after)
        return NodeState(after, counted.ticks, counted.faults), label

    def _take_step(self, node: Node, offer: Offer) -> tuple[Node, Sends]:
        """Run a role on one event, and return the node's next state and its messages.

        If a frontend's cached views were left out, the role gets a stand-in that it may write to.
        If it reads the stand-in, ReadsMoreError makes the search start again with the views kept.
        """
        wiring = self.scope.wiring
        if not (isinstance(node, Frontend) and node.views is self._left_out):
            return take_step(wiring, node, offer)
        unreadable: Any = WriteOnly(self.tripwire)
        given = replace(node, views=unreadable)
        try:
            after, sends = take_step(wiring, given, offer)
        finally:
            # The role may have caught the stand-in's error.
            self.tripwire.require_intact()
        if after is given:
            return node, sends  # The role has changed nothing.
        views: object = getattr(after, "views", None)
        if isinstance(after, Frontend) and type(views) is WriteOnly:
            # States are hashed and compared, which only the marker `_left_out` allows.
            after = replace(after, views=self._left_out)
        return after, sends

    def _count_tick_or_fault(
        self, name: Address, state: NodeState, event: Arrival | Fire | Offer
    ) -> NodeState | None:
        """Return the state with this tick or fault counted, or None if it cannot happen now.

        A node's ticks fire once each, in the order in which the scope lists them.

        The history variables normally limit the number of faults. But in a scope that allows only
        one, the loosest search may leave it out of them, so the node has to remember it instead.
        """
        if isinstance(event, Fire):
            remaining = [tick for tick in self.scope.ticks if tick.node == name][state.ticks :]
            is_next = bool(remaining) and remaining[0] == event
            return state._replace(ticks=state.ticks + 1) if is_next else None
        has_one_fault = self.scope.bounds.most_faults == 1
        # Only the offer of a fault has a set in `left`: the faults that will then have happened.
        if isinstance(event, Offer) and isinstance(event.left, frozenset) and has_one_fault:
            return None if state.faults else state._replace(faults=event.left)
        return state

    def _caught_up(self, sends: Sends) -> Bits:
        """Return a `CaughtUp` marker for each `Fenced` reply among the messages of a step."""
        label = 0
        for _, sent in sends:
            if isinstance(sent, Fenced):
                label |= self.signals.event(None, CaughtUp(sent.segment_id, sent.disk, sent.end))
        return label

    def _without_idle_views(self, name: Address, front: Frontend) -> Frontend:
        """Forget a frontend's cached views if it has taken all of its produces.

        Only a new produce reads the views, so states that differ only in them have the same future.
        """
        if front.views is self._left_out:
            return front
        requests = (ask.request for ask in self._produces if ask.frontend == name)
        # `taken` has the number of the latest request that the frontend has taken from each client.
        if any(front.taken.get(client, 0) < number for client, number in requests):
            return front
        return replace(front, views=self._left_out)


def _changed_copies(before: Node, after: Node) -> tuple[tuple[SegmentId, Span], ...]:
    """Return the non-empty copies whose records a store's step has changed, as they are now."""
    if not (isinstance(before, Store) and isinstance(after, Store)):
        return ()
    changed = [
        (key, copy.span)
        for key, copy in after.copies.items()
        if copy.span.records
        and (old := before.copies.get(key)) is not copy
        and (old is None or old.span != copy.span)
    ]
    return tuple(sorted(changed))


def _metadata_change(
    before: Node, after: Node, event: object
) -> tuple[Listed, Listed, Message | None] | None:
    """Return a vnode's metadata before and after a step, and its cause, or None if it is unchanged.

    The cause is kept only if it is a client's command or commit, because the invariants ask for no
    other. Any other cause would keep states apart that have the same future.
    """
    if not (isinstance(before, Vnode) and isinstance(after, Vnode)):
        return None
    old, new = Listed.by(before), Listed.by(after)
    if old == new:
        return None
    cause = event.message if isinstance(event, Arrival) else None
    return old, new, cause if isinstance(cause, Operate | Forward) else None
