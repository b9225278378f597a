"""Checks the safety invariants during a run, after every step.

This is runtime verification with history variables. The `InvariantChecker` follows the steps of a
network, and keeps a `Truth`: the state of all disks, every version of the metadata, and every
request with its reply. No node can see it.

To check every invariant after every step would be slow, so it checks only what the step has
touched. For example, when b2 stores a record of t/r0/s0, it checks the invariants about that
segment's copies. When a frontend replies to a client, it checks those about that reply.

A `Played` is one step that has happened: its action, the node that it reached, that node's state
`before` it, and the messages `sent`. States are immutable, and a role keeps the same object for
whatever it does not change. So this module uses `is` to skip unchanged parts cheaply.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING

from malachi_model.checker.model.common import own_invariants
from malachi_model.extensions.target.model.invariants.answer_invariants import ANSWER_INVARIANTS
from malachi_model.extensions.target.model.invariants.client_results import (
    application_calls,
    blamed_on_client,
)
from malachi_model.extensions.target.model.invariants.copy_invariants import COPY_INVARIANTS
from malachi_model.extensions.target.model.invariants.listing_invariants import (
    LISTING_INVARIANTS,
    latest_change,
)
from malachi_model.extensions.target.model.invariants.liveness_invariants import LIVENESS_INVARIANTS
from malachi_model.extensions.target.model.invariants.losses import Losses
from malachi_model.extensions.target.model.invariants.message_checker import (
    RunHistory,
    each_message_keeps_its_guarantee,
)
from malachi_model.extensions.target.model.invariants.operator_invariants import (
    OPERATOR_INVARIANTS,
    Checkup,
    Flaws,
    Gone,
    Relisting,
    Removal,
    an_answer_on_health_is_true,
    flaws_now,
    no_lost_disk_is_listed_after_a_yes,
    no_needed_copy_is_removed,
    the_brokers_change_only_as_an_operator_asked,
)
from malachi_model.extensions.target.model.invariants.own import OwnInvariants
from malachi_model.extensions.target.model.invariants.partial_healing import (
    partly_healed_after,
    sealed_lengths,
    writes_between,
)
from malachi_model.extensions.target.model.invariants.terms import terms_of
from malachi_model.extensions.target.model.invariants.truth import (
    ApplicationCall,
    Call,
    Listing,
    Truth,
    Violation,
    next_listing,
    with_membership,
    with_new_records,
)
from malachi_model.extensions.target.model.simulator.actions import (
    Ask,
    DamageCopy,
    Fire,
    Interruption,
    LoseDisk,
)
from malachi_model.extensions.target.model.simulator.transport import Network, Played
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import CheckHealth, Health, Message, Request, Response
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Address, RequestId, Segment, Span
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.values import replace

if TYPE_CHECKING:
    from malachi_model.spec.vocabulary import SegmentId, TopicName


SAFETY_INVARIANTS = (
    *COPY_INVARIANTS,
    *LISTING_INVARIANTS,
    *ANSWER_INVARIANTS,
    *OPERATOR_INVARIANTS,
)
OWN = OwnInvariants(own_invariants.OWN, (*SAFETY_INVARIANTS, *LIVENESS_INVARIANTS))
OF_SEGMENTS = (*COPY_INVARIANTS, *OWN.added["segment"])
OF_CHANGES = (*LISTING_INVARIANTS, *OWN.added["change"])
OF_ANSWERS = (*ANSWER_INVARIANTS, *OWN.added["call"])


def violations_of[Subject](
    invariants: Iterable[Callable[[Truth, Subject], str | None]], truth: Truth, subject: Subject
) -> Iterator[Violation]:
    """Yield the violations of some invariants, for one segment, change or call.

    An invariant that the cluster's revision of the protocol does not guarantee is ignored.
    """
    for invariant in invariants:
        harm = OWN.replacing.get(invariant, invariant)(truth, subject)
        if harm is not None and invariant.__name__ not in truth.terms.unpromised:
            yield Violation(invariant.__name__, harm)


def violations_by_client(
    invariants: Iterable[Callable[[Truth, Call], str | None]], truth: Truth, call: ApplicationCall
) -> Iterator[Violation]:
    """Yield the violations in a result that a client hands to its application."""
    if call.result == truth.calls[call.request].result:
        # An invariant that a user has added has seen this result, with `wanted` and the attempts.
        built_in = {invariant.__name__ for invariant in ANSWER_INVARIANTS}
        invariants = [invariant for invariant in invariants if invariant.__name__ in built_in]
    return blamed_on_client(call, violations_of(invariants, truth, call))


class InvariantChecker:
    """Keeps the truth about a network up to date, from its first step on."""

    def __init__(self, network: Network, *, judges_messages: bool = False) -> None:
        self.network = network
        self.stores = {broker: network.store_of(broker) for broker in network.layout.brokers}
        self.listings: dict[TopicName, list[Listing]] = {
            name: [Listing(entry.topic, entry.positions)]
            for node in network.nodes.values()
            if isinstance(node, Vnode)
            for name, entry in node.entries.items()
        }
        self.written: dict[SegmentId, Span] = {}
        self.calls: dict[RequestId, Call] = {}
        settings = network.layout.settings
        self.truth = Truth(settings, self.stores, self.listings, self.written, self.calls)
        self.truth.joined = settings.first_ring
        self.truth.terms = terms_of(network.layout.revision)
        self.losses = Losses(network, self.truth)
        """What faults have destroyed so far."""
        self._layout = network.layout
        """The layout as last seen. The network replaces it when it gets a further store."""
        self._flaws: dict[RequestId, Flaws] = {}
        """For each check of health, what was wrong when it was asked for."""
        self._ruled_out = Gone()
        """The lost disks and retired brokers from before a health check with a healthy result."""
        self.history = RunHistory(network, self.truth) if judges_messages else None
        """What the guarantees of messages are about. None if they are not checked."""

    def observe(self, played: Played) -> list[Violation]:  # noqa: C901 - it runs at every step, so it avoids calls
        """Take note of the step that the network has just taken, and return its violations."""
        if self.network.layout is not self._layout:
            self._stores_installed(played)
        if played.message is None:
            self._note_request_or_fault(played)
        if played.node is None:
            return []
        violations: list[Violation] = []
        # A delivery that leaves its node as it was needs no check. A tick always does, because the
        # truth also follows the coordinators' clocks.
        if self.network.nodes[played.node] is not played.before or played.message is None:
            violations += self._node_changed(played, played.node)
        elif not played.sent:
            return []
        # A reply is checked when it is sent, because a client could get it at once.
        replies = [sent.message for sent in played.sent if isinstance(sent.message, Response)]
        if len(replies) > 1 and OWN.all:
            # A user's invariant may compare replies. A search shows it all those of the step, and
            # checks them in the order of their ids.
            replies.sort(key=lambda reply: reply.request)
            for reply in replies:
                self._record(reply)
        for reply in replies:
            violations += self._answered(reply)
        if OWN.added["segment"] and not violations:
            violations += self._in_any_segment(played, played.node, replies)
        if self.history is not None:
            self.history.observe(played)
            harms = (each_message_keeps_its_guarantee(self.history, each) for each in played.sent)
            name = each_message_keeps_its_guarantee.__name__
            false_guarantees = [Violation(name, harm) for harm in harms if harm is not None]
            violations += false_guarantees[:1]
        return violations

    def foresee_clients(self, played: Played) -> list[Violation]:
        """Check each way in which a request can end that an observed step has sent or answered."""
        violations: list[Violation] = []
        for sent in played.sent:
            message = sent.message
            if type(message) is Response or type(message) is Request:
                session = self.network.sessions.get(message.request.client)
                if session is not None and session.ask.request == message.request:
                    violations += self.end_request(message.request.client, session.endings())
        return violations

    def end_request(
        self, client: Address, endings: Iterable[Interruption | None]
    ) -> list[Violation]:
        """Return the violations of the first ending at which a client's result is wrong."""
        truth, session = self.truth, self.network.sessions[client]
        for call in application_calls(truth, self.network.client, session, endings):
            violations = list(violations_by_client(OF_ANSWERS, truth, call))
            if call.first in self._flaws:
                checkup = Checkup(call, self._flaws[call.first], self.losses)
                untrue = violations_of([an_answer_on_health_is_true], truth, checkup)
                violations += blamed_on_client(call, untrue)
            if violations:
                return violations
        return []

    def _in_any_segment(
        self, played: Played, name: Address, replies: list[Response]
    ) -> Iterator[Violation]:
        """Check the user's invariants of segments as a search does: they may read any segment."""
        node = self.network.nodes[name]
        if replies or (isinstance(node, Store | Vnode) and node is not played.before):
            for segment in self.truth.listed():
                yield from violations_of(OWN.added["segment"], self.truth, segment)

    def _record(self, response: Response) -> Call:
        """Add a reply to its call, and return that call."""
        begun = self.calls[response.request]
        call = replace(begun, result=response.result, until=self.truth.index_for(begun.operation))
        self.calls[call.request] = call
        return call

    def _stores_installed(self, played: Played) -> None:
        """Begin to follow the stores that were added to the network since the previous step."""
        self._layout = self.network.layout
        for broker in self._layout.brokers:
            # The truth has not seen this step yet, so it needs the store's state from before it.
            store = played.before if played.node == broker else self.network.nodes[broker]
            assert isinstance(store, Store)
            self.stores.setdefault(broker, store)

    def _note_request_or_fault(self, played: Played) -> None:
        """Record a step that delivers no message: a client's request, a tick or a fault."""
        self.losses.note_fault(played)
        action = played.action
        if isinstance(action, Ask):
            session = self.network.sessions[action.request.client]
            call = self.truth.begin_attempt(action, session.sent, session.first)
            self.calls[action.request] = call
            if isinstance(call.operation, CheckHealth) or isinstance(call.wanted, CheckHealth):
                self._flaws[action.request] = flaws_now(self.truth, self.losses)
        elif isinstance(action, Fire):
            self.truth.suspected |= action.suspects
        elif isinstance(action, DamageCopy):
            # A pending health check need not notice damage that comes after its request.
            for flaws in self._flaws.values():
                flaws.copies.discard((self.stores[action.broker].disk, action.segment_id))

    def _node_changed(self, played: Played, name: Address) -> Iterator[Violation]:
        """Update the truth with the new state of the node `name`, and yield the violations."""
        before, after, truth = played.before, self.network.nodes[name], self.truth
        if isinstance(after, Store) and isinstance(before, Store):
            self.stores[after.disk.broker] = after
            if after.copies is not before.copies:
                is_loss = isinstance(played.action, LoseDisk | DamageCopy)
                yield from self._copies_changed(before, after, is_loss=is_loss)
        elif isinstance(after, Vnode) and isinstance(before, Vnode):
            if after.ring is not before.ring and after.ring:  # Only a vnode that joined has one.
                truth.joined |= {after.name}
            if after.membership is not before.membership:
                yield from self._brokers_changed(after)
            if after.entries is not before.entries:
                yield from self._entries_changed(before, after, played.message)
        elif isinstance(after, Frontend):
            if not after.suspects <= truth.suspected:
                truth.suspected |= after.suspects  # It has given up on a primary.
        elif isinstance(after, Coordinator) and isinstance(played.action, Fire):
            truth.latest_clock = max(truth.latest_clock, self.network.clock_of(name))

    def _copies_changed(self, before: Store, after: Store, *, is_loss: bool) -> Iterator[Violation]:
        """Record a store's new records, and check each segment whose copy has changed there.

        `is_loss` says that a fault has made the change, and not the store itself.
        """
        old, new = before.copies, after.copies
        changed = [
            key for key, copy in new.items() if (was := old.get(key)) is not copy and was != copy
        ]
        # `changed` includes each added copy. So if any copy has disappeared, this sum is too large.
        if len(old) + len(changed) > len(new):
            changed += [key for key in old if key not in new]
        for segment_id in sorted(changed):
            if segment_id in new:
                span = new[segment_id].span
                self.written[segment_id] = with_new_records(self.written.get(segment_id), span)
            segment = self.truth.topic(segment_id.range_id.topic).segment(segment_id)
            if segment is not None:
                self._follow_healing(before, after, segment)
                yield from violations_of(OF_SEGMENTS, self.truth, segment)
                if not is_loss and _has_all(before, segment) and not _has_all(after, segment):
                    removal = Removal(before.disk, segment, self.losses)
                    yield from violations_of([no_needed_copy_is_removed], self.truth, removal)

    def _follow_healing(self, before: Store, after: Store, segment: Segment) -> None:
        """Update `Truth.partly_healed` after a store's step has changed its copy of a segment."""
        if segment.seal is None and not self.truth.partly_healed:
            return
        if writes := [*writes_between(before, after, [segment.id])]:
            # A damaged copy is partly healed from its first write until it has the sealed length.
            truth, lengths = self.truth, sealed_lengths([segment])
            truth.partly_healed = partly_healed_after(truth.partly_healed, writes, lengths)

    def _brokers_changed(self, vnode: Vnode) -> Iterator[Violation]:
        """Record and check a vnode's list of brokers, unless that version is already known."""
        truth, before = self.truth, self.truth.memberships[-1]
        truth.memberships = with_membership(truth.memberships, vnode.membership)
        if truth.memberships[-1] is not before:
            for disk in set(vnode.membership.added) - set(before.added):
                self.losses.note_joining(disk)
            yield from violations_of([the_brokers_change_only_as_an_operator_asked], truth, before)

    def _entries_changed(
        self, before: Vnode, after: Vnode, cause: Message | None
    ) -> Iterator[Violation]:
        """Record and check each new version of a topic that the message `cause` made at a vnode."""
        truth = self.truth
        for name in sorted(after.entries):
            if after.entries[name] is before.entries.get(name):
                continue
            history = self.listings.setdefault(name, list(truth.history(name)))
            now = self.network.clock_of(after.name)
            listing = next_listing(history[-1], after.entries[name], cause, now)
            if listing is None:
                continue
            history.append(replace(listing, latest_clock=truth.latest_clock))
            change = latest_change(truth, name)
            assert change is not None
            yield from violations_of(OF_CHANGES, truth, change)
            # `was` is the segment before the change, or None if it has just been opened.
            for was, segment in change.segments:
                if was is None:
                    self.losses.note_opening(before, segment)
                yield from violations_of(OF_SEGMENTS, truth, segment)
                relisting = Relisting(segment, self._ruled_out)
                yield from violations_of([no_lost_disk_is_listed_after_a_yes], truth, relisting)

    def _answered(self, response: Response) -> Iterator[Violation]:
        """Record a frontend's reply to a client, and yield the violations that it causes."""
        truth, call = self.truth, self._record(response)
        before, truth.promised = truth.promised, truth.promised_after(call)
        yield from violations_of(OF_ANSWERS, truth, call)
        if call.request in self._flaws:
            # The request is a health check.
            yield from self._health_told(call, self._flaws[call.request])
        # A reply that acknowledges or serves further records requires a majority to have them.
        if truth.promised is not before:
            for range_id, end in truth.promised.items():
                if before.get(range_id) != end:
                    for segment in truth.log(range_id).segments[-1:]:
                        yield from violations_of(OF_SEGMENTS, truth, segment)

    def _health_told(self, call: Call, flaws: Flaws) -> Iterator[Violation]:
        """Check the reply to a health check. `flaws` is what was wrong when it was requested."""
        if isinstance(call.result, Health) and call.result.is_healed:
            self.losses.note_yes(flaws.losses, flaws.gone.brokers)
            # From now on, no replica set may contain what was gone when this check was requested.
            disks, brokers = self._ruled_out
            self._ruled_out = Gone(disks | flaws.gone.disks, brokers | flaws.gone.brokers)
        checkup = Checkup(call, flaws, self.losses)
        return violations_of([an_answer_on_health_is_true], self.truth, checkup)


def _has_all(store: Store, segment: Segment) -> bool:
    """Whether a segment is sealed with some records, and a store has them all."""
    copy, seal = store.copies.get(segment.id), segment.seal
    return copy is not None and seal is not None and segment.start < seal.end <= copy.span.end
