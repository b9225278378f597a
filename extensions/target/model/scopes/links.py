"""The steps of a search of the target: one node takes one event, and its messages join its links.

The search works on a model whose state is a set of named variables, and whose steps each read and
write a few of them. Here, each node is a variable, and so is each *link*, which holds the messages
in flight from one node to another. For example, the step `f1 -> b1` takes one message from that
link, runs the store b1 on it, and adds what b1 sends to b1's outgoing links. These terms are used:

- A `Source` is a variable from which a node gets its events: a link, or the list of the node's
  remaining ticks, faults or requests.
- An `Offer` is one event that a source has ready, with the source's value after that event.
- A `Reaction` is the node's new state and its messages, after it has taken an offer.

A reaction depends only on the node and its source. So the search calls a role once for each pair of
those two values, and not once for each state of the whole cluster. The *history* consists of the
variables `facts` and `calls`, which only the invariants read.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import fields
from functools import cache
from typing import Any, NamedTuple, cast

from malachi_model.checker.search.contract import model_error_from
from malachi_model.checker.search.model import Guard, Outcome, Step
from malachi_model.checker.support.errors import ModelError
from malachi_model.extensions.target.model.invariants.partial_healing import Write, writes_between
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.scopes.bounds import Bounds
from malachi_model.extensions.target.model.scopes.history_variables import (
    CALLS,
    FACTS,
    Attempt,
    Calls,
    Listed,
    ScopeChecker,
    after_store_step,
    after_vnode_step,
)
from malachi_model.extensions.target.model.scopes.scope_lines import Pattern, any_matches
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    Ask,
    DamageCopy,
    Fault,
    Fire,
    Stop,
)
from malachi_model.extensions.target.model.simulator.nodes import (
    Node,
    Roles,
    after_fault,
    crashed,
)
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import Message, Request, Response, Sends
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Address
from malachi_model.reference.target.vnode import Vnode

Link = frozenset[tuple[Message, int]]
"""The messages in flight from one node to another. Equal ones are numbered from 0."""


class DeadStore(Store):
    """The store of a broker that has died for good. It takes no more steps."""

    __slots__ = ()


def dead(store: Node) -> DeadStore:
    """Return what is left of a store when its broker dies."""
    left = crashed(store)
    return DeadStore(**{each.name: getattr(left, each.name) for each in fields(left)})


def passed_bound(bounds: Bounds, node: Node) -> str | None:
    """Return the name of the bound that a node's state exceeds, or None.

    Only a lossy-network scope has such bounds: on the segments of a range, and on moved replicas.
    """
    if not (bounds.is_lossy and isinstance(node, Vnode)):
        return None
    topics = (entry.topic for entry in node.entries.values())
    logs = [(range_id, log) for topic in topics for range_id, log in topic.logs.items()]
    # Ranges and segments are numbered from 0 (`seq`), so `next_seq` counts a range's segments.
    if any(log.next_seq > bounds.segments_for(range_id.seq) for range_id, log in logs):
        return "most_segments"
    # A segment that the vnode has only proposed to open counts too.
    proposed = (proposal.head.id for proposal in node.proposals.values())
    if any(head.seq >= bounds.segments_for(head.range_id.seq) for head in proposed):
        return "most_segments"
    moves = sum(segment.moves for _, log in logs for segment in log.segments)
    return "most_moves" if moves > bounds.most_moves else None


def link_name(sender: Address, to: Address) -> str:
    """Return the name of a link's state variable."""
    return f"{sender} -> {to}"


def link_of(message: Message) -> Link:
    """Return the link on which only this message is in flight."""
    return frozenset({(message, 0)})


def with_messages(link: Link, messages: Iterable[Message], *, is_fair: bool) -> Link:
    """Return a link with more messages in flight.

    If the link `is_fair`, every message has to arrive, so equal messages get numbers to keep them
    apart. Otherwise a message that is already in flight is not added again, as if it were lost.
    """
    for message in messages:
        number = 0
        while is_fair and (message, number) in link:
            number += 1
        link |= {(message, number)}
    return link


class Arrival(NamedTuple):
    """A message arrives. Unlike `Deliver`, it names the message by its content."""

    sender: Address
    to: Address
    message: Message
    is_repeated: bool


Happening = Arrival | Ask | Fire | Fault


class Offer(NamedTuple):
    """Something that can happen to a node, and what is left of its variable afterwards."""

    happening: Happening
    left: Hashable
    fresh_id: int = 0
    """The id that a store gives its disk, if this event makes it start with an empty one."""
    attempt: Attempt | None = None
    """For an `Ask`, what the client makes of it."""

    def request(self) -> Request:
        """Return the message that the client sends in an `Ask`."""
        ask = self.happening
        assert isinstance(ask, Ask)
        # An attempt is (the id of the first try, the operation that is sent this time).
        return Request(ask.request, self.attempt[1] if self.attempt else ask.operation)


class Source(NamedTuple):
    """A state variable that offers events to a node: a link, or a budget."""

    step_name: str
    rule_name: str
    variable: str
    offers: Callable[[Any], Iterable[Offer]]


class Reaction(NamedTuple):
    """What a node does with an offer. It depends on no other variable of the state."""

    offer: Offer
    label: str
    node: Node
    sent: tuple[tuple[int, tuple[Message, ...], Link], ...]
    """For each link that gets messages: its index among the node's, those messages, and a link
    that holds just those messages.
    """
    responses: tuple[Response, ...]
    is_noted: bool
    """Whether it can change a history variable."""


def arrivals(sender: Address, to: Address, link: Link, *, repeats: bool) -> Iterator[Offer]:
    """Offer the arrival of each message on a link. With `repeats`, the message also stays there.

    Loss needs no step of its own, because a lost message is one that the run never takes.
    """
    for message, number in link:
        if (message, number + 1) not in link:  # Of equal messages, only the last is offered.
            left = link if repeats else link - {(message, number)}
            yield Offer(Arrival(sender, to, message, repeats), left)


class Wiring(NamedTuple):
    """What all steps of a search share."""

    roles: Roles
    checker: ScopeChecker
    first: tuple[Action, ...]
    """The run that has built the initial state."""
    peers: Mapping[Address, tuple[Address, ...]]
    """For each node, those to which it has a link."""
    lost: tuple[Pattern, ...]
    bounds: Bounds
    is_fair: bool
    """Whether no message is lost: each arrives once, also where it has no effect."""


class Reactions:
    """Runs one node's role on the events of one source, once for each pair of their values."""

    def __init__(self, wiring: Wiring, name: Address, source: Source) -> None:
        self.wiring = wiring
        self.name = name
        self.source = source
        self.to = cache(self._all)
        """Returns the reactions of a node's state to a value of the source."""

    def _all(self, node: Node, offering: Hashable) -> tuple[Reaction, ...]:
        """Return the node's reactions to all that its source offers in the state `offering`."""
        offers = self.source.offers(offering)
        found = (self._one(node, offer) for offer in offers if is_possible(node, offer.happening))
        in_bounds = (each for each in found if not passed_bound(self.wiring.bounds, each.node))
        # A message that has no effect now may as well stay in flight: it can still be lost.
        kept = [
            reaction
            for reaction in in_bounds
            if self.wiring.is_fair
            or not isinstance(reaction.offer.happening, Arrival)
            or (reaction.sent or reaction.responses or reaction.node != node)
        ]
        # The order must not depend on the hashes in a set, even if two labels are equal.
        if len({each.label for each in kept}) < len(kept):
            kept.sort(key=lambda each: repr(each.offer.happening))
        return tuple(sorted(kept, key=lambda each: each.label))

    def can_send(self, pattern: Pattern, node: Node, offering: Hashable) -> bool:
        """Whether some offered event makes the node send another node a message of this pattern."""
        for offer in self.source.offers(offering):
            if not is_possible(node, offer.happening):
                continue
            with suppress(ModelError):  # the step itself raises it again
                _, sends = self._run_role(node, offer)
                for to, message in sends:
                    is_selected = pattern.matches(self.name, to, type(message).__name__)
                    if is_selected and not isinstance(message, Response):
                        return True
        return False

    def _run_role(self, node: Node, offer: Offer) -> tuple[Node, Sends]:
        """Let the node take an offered event. An exception of its role becomes a ModelError."""
        try:
            return take_step(self.wiring, node, offer)
        except KeyboardInterrupt, MemoryError:
            raise
        except BaseException as error:
            # Only here is it known which of a step's events the role has failed on.
            event = _label(self.name, offer, ())
            raise model_error_from(self.name, error, event) from error

    def _one(self, node: Node, offer: Offer) -> Reaction:
        """Run the node on one offered event, and return its reaction."""
        after, sends = self._run_role(node, offer)
        responses = tuple(message for _, message in sends if isinstance(message, Response))
        is_noted = (
            bool(responses)
            or isinstance(offer.happening, Ask)
            or _recorded_part(after) != _recorded_part(node)
            or bool(writes_in_step(node, after))
        )
        label = _label(self.name, offer, sends)
        return Reaction(offer, label, after, self._by_link(sends), responses, is_noted)

    def _by_link(self, sends: Sends) -> tuple[tuple[int, tuple[Message, ...], Link], ...]:
        """Group a node's messages by outgoing link, in the form of `Reaction.sent`.

        Replies to clients need no link, and the messages that the scope always loses are left out.
        """
        wiring, peers = self.wiring, self.wiring.peers[self.name]
        by_index: dict[int, list[Message]] = {}
        for to, message in sends:
            kind = type(message).__name__
            if isinstance(message, Response) or any_matches(wiring.lost, self.name, to, kind):
                continue
            if to not in peers:
                raise ValueError(f"{self.name} sends {kind} to {to}, and has no link to it")
            by_index.setdefault(peers.index(to), []).append(message)
        return tuple(
            (index, tuple(some), with_messages(frozenset(), some, is_fair=wiring.is_fair))
            for index, some in by_index.items()
        )


def is_possible(node: Node, happening: Happening) -> bool:
    """Whether something that is offered can happen to a node."""
    if isinstance(node, DeadStore):
        return False
    if isinstance(happening, DamageCopy) and isinstance(node, Store):
        return happening.segment_id in node.copies
    return True


def take_step(wiring: Wiring, node: Node, offer: Offer) -> tuple[Node, Sends]:
    """Let a node take the step that `transport.Network` would let it take."""
    roles, now = wiring.roles, wiring.checker.clocks.of_node
    match offer.happening:
        case Arrival(sender, to, message):
            return roles.step(node, Delivery(sender, message, now[to]))
        case Ask(request, frontend):
            return roles.step(node, Delivery(request.client, offer.request(), now[frontend]))
        case Fire(name, suspects):
            return roles.step(node, Tick(now[name], suspects))
        case Stop():
            return dead(node), ()
        case fault:
            return roles.step(*after_fault(fault, node, offer.fresh_id))


def _recorded_part(node: Node) -> object:
    """Return the part of a node's state that the history variables follow.

    That is the records in a store's copies, or the metadata of a vnode.
    """
    if isinstance(node, Store):
        return {key: copy.span for key, copy in node.copies.items() if copy.span.records}
    return Listed.by(node) if isinstance(node, Vnode) else None


def writes_in_step(before: Node, after: Node) -> tuple[Write, ...]:
    """Return a `Write` for each copy that a store's step has resized, or has repaired.

    The search needs these to follow a copy that is healed in several steps (see `partial_healing`).
    The records alone do not show that a copy has lost its mark of damage.
    """
    if not (isinstance(before, Store) and isinstance(after, Store)):
        return ()
    return tuple(sorted(writes_between(before, after, segment_ids=after.copies)))


def _label(name: Address, offer: Offer, sends: Sends) -> str:
    """Describe a step for a counterexample: its event, and any replies that it sends to clients."""
    happening = offer.happening
    if isinstance(happening, Ask):
        said = wording.action_text(happening, offer.request())
    elif isinstance(happening, Arrival):
        said = wording.envelope_text(happening.sender, name, happening.message)
    else:
        said = wording.action_text(happening)
    answers = (
        f"; {wording.envelope_text(name, to, message)}"
        for to, message in sends
        if isinstance(message, Response)
    )
    return said + "".join(answers)


class NodeRule:
    """Computes the outcomes of one step of the model, in which a node takes an event from a source.

    Each node and source have up to two such rules. The rule with `history` has the few reactions
    that change a history variable, and the rule without has all others. All nodes write the history
    variables, so a step that reads them can reuse its results far less often.
    """

    def __init__(self, reactions: Reactions, history: tuple[str, ...]) -> None:
        self.reactions = reactions
        self.history = history
        """The names of the history variables that this rule reads and writes."""
        self.wiring, name = reactions.wiring, reactions.name
        links = (link_name(name, to) for to in self.wiring.peers[name])
        self.links = tuple(link for link in links if link != reactions.source.variable)
        """The node's outgoing links, without the source if that is the node's link to itself."""

    def step(self, name: str, rule_name: str) -> Step:
        """Return the step that applies this rule."""
        node_and_source = (self.reactions.name, self.reactions.source.variable)
        variables = (*node_and_source, *self.links, *self.history)
        guard = Guard(node_and_source, self.is_enabled)
        return Step(name, rule_name, reads=variables, writes=variables, rule=self, guard=guard)

    def taken(self, node: Node, offering: Hashable) -> list[Reaction]:
        """Return the reactions that are this rule's outcomes, in their order."""
        is_noted = bool(self.history)
        return [each for each in self.reactions.to(node, offering) if each.is_noted == is_noted]

    def is_enabled(self, node: Node, offering: Hashable) -> bool:
        """Whether the rule has an outcome."""
        return bool(self.taken(node, offering))

    def __call__(self, node: Node, offering: Hashable, *rest: Any) -> list[Outcome]:  # noqa: ANN401 - links, then history
        """Return the possible outcomes, given the values of the step's variables.

        `offering` is the value of the source. `rest` has the node's outgoing links, and then any
        history variables. An outcome has the new values of all of these, in the same order.
        """
        count, outcomes = len(self.links), []
        for reaction in self.taken(node, offering):
            # The source's new value goes after the outgoing links. If the source is the node's link
            # to itself, that is its index too, so what the node sends itself is added to it.
            links: list[Any] = [*rest[:count], reaction.offer.left]
            for index, messages, alone in reaction.sent:
                if self.wiring.is_fair:
                    links[index] = with_messages(links[index], messages, is_fair=True)
                else:
                    links[index] |= alone  # the same, without hashing each message again
            history: Sequence[Any] = rest[count:]
            if isinstance(ask := reaction.offer.happening, Ask):
                # The request counts as made only now, when it arrives. That leaves the shortest
                # time in which its reply has to be true, and so is the strictest choice. Its source
                # is the variable `calls`, which says how far each client has come.
                checker, facts = self.wiring.checker, history[0]
                begun = checker.after_ask(
                    facts, cast("Calls", offering), ask, reaction.offer.attempt
                )
                facts, links[count] = checker.after_answers(facts, begun, reaction.responses)
                history = (facts,)
            elif history:
                history = self._history_after(node, reaction, history)
            values = (reaction.node, links[count], *links[:count], *history)
            outcomes.append(Outcome(reaction.label, values))
        return outcomes

    def _history_after(
        self, before: Node, reaction: Reaction, history: Sequence[Any]
    ) -> Sequence[Hashable]:
        """Return the history variables after a reaction. `before` is the node's earlier state."""
        after, happening, facts = reaction.node, reaction.offer.happening, history[0]
        if isinstance(before, Store) and isinstance(after, Store):
            return (after_store_step(facts, before, after),)
        if isinstance(before, Vnode) and isinstance(after, Vnode):
            cause = happening.message if isinstance(happening, Arrival) else None
            clocks = self.wiring.checker.clocks
            facts = after_vnode_step(facts, Listed.by(before), Listed.by(after), cause, clocks)
            return (facts, *history[1:])
        calls = history[1]  # The node is a frontend, whose rule has both history variables.
        return self.wiring.checker.after_answers(facts, calls, reaction.responses)


def steps_of(wiring: Wiring, name: Address, node: Node, source: Source) -> Iterator[Step]:
    """Yield the steps in which a node takes the events of a source.

    Most reactions share one step. Those that change a history variable get a second one.
    """
    reactions = Reactions(wiring, name, source)
    if source.variable == CALLS:
        yield NodeRule(reactions, (FACTS,)).step(source.step_name, source.rule_name)
        return
    yield NodeRule(reactions, ()).step(source.step_name, source.rule_name)
    if isinstance(node, Frontend):
        yield NodeRule(reactions, (FACTS, CALLS)).step(f"{source.step_name}, answering", "answer")
    elif isinstance(node, Store | Vnode):
        # An invariant that is checked in a step sees only the variables of that step.
        is_checked = isinstance(node, Vnode) and wiring.checker.at_changes
        history = (FACTS, CALLS) if is_checked else (FACTS,)
        yield NodeRule(reactions, history).step(f"{source.step_name}, writing", source.rule_name)
