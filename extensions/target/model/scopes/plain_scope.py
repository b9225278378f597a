"""Turns the description of a scope of the target into a model for the exhaustive search.

A scope (`Bounds`) has setup lines in `first`, and lists of requests, ticks and faults. The setup
lines are run once, in order, and their last state is the initial state of the search. From there,
the search tries the requests, ticks, faults and message deliveries in every order.

The model has one variable for each node and each link, and a few that count which ticks and faults
have happened. For example, with the ticks `c1 ticks` and `c1 ticks and suspects b1`, the variable
`c1.ticks` goes from 0 to 2. A variable that offers events to a node in this way is a `Source`, and
`links` makes the steps from it.

The model is *plain* in that it uses no reduction. A lossy-network scope (`Bounds.is_lossy`) has too
many states for that, so the package `covering` searches the same model with the covering search.

An `Offer` is one event that a source has ready, with the source's value after that event. A *free*
coordinator is one that may tick and restart at any time. A *goal* is a state that the search has to
reach.
"""

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from malachi_model.checker.search.model import Law, Limit, Model, ProgressGoal
from malachi_model.checker.support.statements import title_of
from malachi_model.extensions.target.model.invariants.liveness_invariants import (
    every_valid_request_succeeds,
)
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.random.random_runs import Run
from malachi_model.extensions.target.model.scopes.bounds import Bounds, LineError
from malachi_model.extensions.target.model.scopes.client_offers import ScopeClient
from malachi_model.extensions.target.model.scopes.goals import goal_of
from malachi_model.extensions.target.model.scopes.history_variables import (
    CALLS,
    FACTS,
    FAULTS,
    Calls,
    Clocks,
    Facts,
    Invariants,
    ScopeChecker,
    history_variables_of,
)
from malachi_model.extensions.target.model.scopes.links import (
    Link,
    Offer,
    Reactions,
    Source,
    Wiring,
    arrivals,
    dead,
    link_name,
    passed_bound,
    steps_of,
    with_messages,
)
from malachi_model.extensions.target.model.scopes.scope_lines import (
    KINDS,
    Pattern,
    Reader,
    any_matches,
    layout_of,
    play_first,
)
from malachi_model.extensions.target.model.scopes.scope_runs import model_of_run
from malachi_model.extensions.target.model.simulator.actions import (
    Ask,
    Drop,
    Elapse,
    Fault,
    Fire,
    LoseDisk,
    Restart,
    SetClock,
    Stop,
)
from malachi_model.extensions.target.model.simulator.clients import Session, bypass, session_after
from malachi_model.extensions.target.model.simulator.nodes import Layout, Roles
from malachi_model.reference.target.messages import Request, Unavailable
from malachi_model.reference.target.values import Address
from malachi_model.spec.vocabulary import Broker


class TargetScope:
    """A scope whose lines have been parsed, and whose setup lines have been run."""

    def __init__(self, bounds: Bounds, roles: Roles, invariants: Invariants) -> None:
        self.bounds = bounds
        self.layout = layout_of(bounds)
        self.reader = reader = Reader(self.layout)
        self._client = roles.client
        if bounds.is_lossy:  # The covering search has to know all requests beforehand.
            roles = replace(roles, client=bypass)
        self.first = play_first(bounds.first, reader, roles)
        """The run of the setup lines. Its `violations` are those that ended it, if any."""
        reader.retries = bounds.client_retries
        self.requests: list[Ask] = self._read(bounds.requests, Ask, "request")
        self.ticks: list[Fire] = self._read(bounds.ticks, Fire, "tick")
        self.faults: list[Fault] = self._read(bounds.faults, Fault, "fault")
        ticking = {tick.node for tick in self.ticks}
        self.free = [it for it in self.layout.coordinators if bounds.is_lossy and it not in ticking]
        """The coordinators that tick and restart any number of times."""
        lost = tuple(map(reader.pattern, bounds.lost))
        peers = {node: _peers(self.layout, node, reader.nodes, lost) for node in reader.nodes}
        first = tuple(each.action for each in self.first.played)
        self.checker = ScopeChecker(
            self.layout, invariants, self._suspected(), self._clocks(), roles.client
        )
        self.asks = [each for each in (*first, *self.requests) if isinstance(each, Ask)]
        """All requests, with those of the setup."""
        self.wiring = Wiring(
            roles, self.checker, first, peers, lost, bounds, is_fair=bounds.must_succeed
        )
        self.nodes = dict(self.first.network.nodes)
        """The initial state of each node."""
        self.nodes |= {name: dead(self.nodes[name]) for name in self.first.network.stopped}
        self._check_lossy_lines()

    def needs_client(self) -> bool:
        """Whether the client, which a covering search leaves out, does more than pass things on."""
        # Let each request fail with `Unavailable`, and ask what the client would then do.
        sessions: dict[Address, Session] = {}
        for ask in self.asks:
            session = session_after(self._client, sessions.get(ask.request.client), ask)
            sessions[ask.request.client] = session = session._replace(reply=Unavailable())
            outputs = {session.end(self._client, after)[1] for after in session.endings()}
            if outputs - {Unavailable(), None} or session.sent != ask.operation:
                return True
        return False

    def _suspected(self) -> frozenset[Broker]:
        """Return the brokers that may be suspected when a vnode decides on a retirement."""
        # At any tick, a frontend can give up on a primary. What coordinators suspect counts only
        # if there is a grace period.
        if self.layout.settings.grace or any(it.node in self.layout.frontends for it in self.ticks):
            return frozenset(self.layout.brokers)
        return self.first.truth.suspected

    def _clocks(self) -> Clocks:
        """Return the clocks as the setup has left them."""
        network = self.first.network
        of_node = {name: network.clock_of(name) for name in network.nodes}
        # A coordinator expires segments only at a tick. If it never ticks, a clock that is ahead
        # must not excuse another coordinator's early expiry.
        ticking = {*self.free, *(tick.node for tick in self.ticks)}
        at_ticks = [of_node[name] for name in self.layout.coordinators if name in ticking]
        # A coordinator may also have ticked in the setup, before its clock was set back.
        return Clocks(of_node, latest=max([self.first.truth.latest_clock, *at_ticks]))

    def _check_lossy_lines(self) -> None:
        """Raise LineError if the setup exceeds a bound, or if a line cannot be searched.

        A fault or a goal cannot be about the state of a coordinator that may tick and restart at
        any time. Only a lossy-network scope has such bounds and such coordinators, so any
        other scope passes.
        """
        for node in self.nodes.values():
            if bound := passed_bound(self.bounds, node):
                raise LineError(bound, "is too low for what `first` has done: raise it")
        conditions = [line for lines in self.bounds.goals.values() for line in lines]
        for line in (*self.bounds.faults, *conditions):
            # A line is about the node that it begins with, unless it is about a link (`c1 -> b1`).
            words = line.split()
            if "->" not in line and words and words[0] in self.free:
                reason = "is about a coordinator that ticks and restarts freely: list its `ticks`"
                raise LineError(line, reason)

    def free_ticks(self, coordinator: Address) -> list[Fire]:
        """Return the ticks of a coordinator that may tick at any time: with no suspect, or one."""
        suspicions = [frozenset({broker}) for broker in self.layout.brokers]
        return [Fire(coordinator, each) for each in (frozenset(), *suspicions)]

    def _read(self, lines: Sequence[str], kind: Any, word: str) -> list[Any]:  # noqa: ANN401 - a class, or a union
        """Parse lines that must all be actions of one `kind`, which an error calls `word`."""
        actions = [self.reader.action(line) for line in lines]
        for line, action in zip(lines, actions, strict=True):
            if isinstance(action, Elapse | SetClock):
                raise LineError(line, "belongs in `first`: time stands still during the search")
            if not isinstance(action, kind):
                raise LineError(line, f"is no {word}")
        return actions

    def model(self, name: str) -> Model:
        """Return the model to search. If the setup violates an invariant, it has only that run."""
        if self.first.violations:
            labels = [wording.step_text(each) for each in self.first.played]
            return model_of_run(name, Run.of(self.first), labels)
        initial, nodes = self._initial(), self.first.network.nodes
        steps = tuple(
            step
            for node, source in self.sources()
            for step in steps_of(self.wiring, node, nodes[node], source)
        )
        rule_names = frozenset(step.rule_name for step in steps)
        waiting = [call for call in self.first.truth.calls.values() if call.result is None]
        # The report names each rule that never applies. Without a request, no step can reply.
        unused_rules = frozenset() if self.requests or waiting else frozenset({"answer"})
        # For liveness, every possible step must happen in the end, except that no fault has to.
        fair_rules = rule_names - {"fault"} if self.bounds.must_succeed else frozenset()
        return Model(
            name,
            initial,
            steps,
            laws=(*self.checker.state_invariants(), *self._rest_invariants()),
            # Only the steps of these two rules can send a reply to a client.
            step_laws=self.checker.step_invariants(rule_names & {"ask", "answer"}),
            goals=tuple(
                goal_of(goal, lines, self.reader, self.checker, initial)
                for goal, lines in self.bounds.goals.items()
            ),
            bounds=_in_words(self.bounds, self.free),
            expected_dead=unused_rules,
            progress=self._liveness(),
            fair=fair_rules,
        )

    def with_needed_losses(self, model: Model) -> Model:
        """Return the model with a further goal for each pattern of messages in the scope's `lost`.

        The goal is that some node really sends such a message, because otherwise the pattern has no
        effect. A pattern that matches a message left in flight by the setup needs no goal.
        """
        in_flight = self.first.network.in_flight
        patterns = [
            pattern
            for pattern in dict.fromkeys(self.wiring.lost)
            if not any(pattern.matches(each.sender, each.to, each.kind) for each in in_flight)
        ]
        # No state shows a lost message. So a `Limit` tests in each state whether one of the events
        # that the sender is offered would make it send one, and if so marks the bound as hit.
        # `needed_bounds` then turns "this bound was hit" into a goal.
        limits = tuple(
            Limit(
                pattern.bound,
                (node, source.variable),
                partial(Reactions(self.wiring, node, source).can_send, pattern),
            )
            for pattern in patterns
            for node, source in self.sources()
            if pattern.sender in {"*", node}
        )
        return replace(
            model,
            bounds={**model.bounds, **{each.bound: "it never arrives" for each in patterns}},
            limits=limits,
            needed_bounds={
                each.bound: f"a node sends {each}, which is `lost`" for each in patterns
            },
        )

    def _initial(self) -> dict[str, Hashable]:
        """Return the value of each variable of the model, in the state that the setup has left."""
        network, wiring = self.first.network, self.wiring
        links: dict[str, Link] = {
            link_name(sender, to): frozenset()
            for sender, peers in wiring.peers.items()
            for to in peers
        }
        links |= {link_name(*pair): frozenset() for pair in self._client_links()}
        for (sender, to, kind, _), message in network.in_flight.items():
            name = link_name(sender, to)
            if name in links and not any_matches(wiring.lost, sender, to, kind):
                links[name] = with_messages(links[name], [message], is_fair=wiring.is_fair)
        initial: dict[str, Hashable] = {**self.nodes, **links}
        initial |= {_ticks_name(name): 0 for name in self.free}
        initial |= {_ticks_name(tick.node): 0 for tick in self.ticks}
        initial |= {FAULTS: frozenset()} if self.faults else {}
        initial[FACTS], initial[CALLS] = history_variables_of(self.first.truth)
        return initial

    def _client_links(self) -> list[tuple[Address, Address]]:
        """Return the links on which the setup has left a client's request in flight."""
        in_flight = self.first.network.in_flight
        return sorted(
            {(sent.sender, sent.to) for sent in in_flight if sent.kind == Request.__name__}
        )

    def sources(self) -> Iterator[tuple[Address, Source]]:
        """Yield each node with each variable that offers it events."""
        # A source has its step's name, its rule's name, its variable, and what yields its offers.
        askers = [(ask.request.client, ask.frontend) for ask in self.requests]
        if self.bounds.client_retries:  # A retry may go to any frontend.
            askers = [(name, to) for name, _ in askers for to in self.layout.frontends]
        network = self.first.network
        for name, frontend in dict.fromkeys(askers):
            lines = tuple(ask for ask in self.requests if ask.request.client == name)
            client = ScopeClient(network.client, self.bounds, network.sessions.get(name), lines)
            offers = partial(client.offers, frontend)
            yield frontend, Source(f"{name} asks {frontend}", "ask", CALLS, offers)
        pairs = [(sender, to) for sender, peers in self.wiring.peers.items() for to in peers]
        for sender, to in (*self._client_links(), *pairs):
            name = link_name(sender, to)
            offers = partial(arrivals, sender, to, repeats=self.bounds.repeats)
            yield to, Source(name, "deliver", name, offers)
        for node in dict.fromkeys(tick.node for tick in self.ticks):
            offers = partial(_next_tick, [tick for tick in self.ticks if tick.node == node])
            yield node, Source(f"{node} ticks", "tick", _ticks_name(node), offers)
        for node in self.free:
            offers = partial(_any_of, [*self.free_ticks(node), Restart(node)])
            yield node, Source(f"{node} ticks", "tick", _ticks_name(node), offers)
        for node in dict.fromkeys(map(_victim, self.faults)):
            yield node, Source(f"{node} fails", "fault", FAULTS, partial(self._next_faults, node))

    def _next_faults(self, node: Address, past: frozenset[int]) -> Iterator[Offer]:
        """Offer the faults of a node. `past` has the indices of those that have happened."""
        if len(past) >= self.bounds.most_faults:
            return
        for index, fault in enumerate(self.faults):
            if index not in past and _victim(fault) == node:
                happened = past | {index}
                actions = [*self.wiring.first, *(self.faults[each] for each in happened)]
                # A new disk gets the number of disks lost so far as its id, as in a single run.
                lost_disks = sum(isinstance(action, LoseDisk) for action in actions)
                yield Offer(fault, left=happened, fresh_id=lost_disks)

    def _rest_invariants(self) -> tuple[Law, ...]:
        """Return the user's invariants at rest, if all messages arrive and nothing fails.

        After a fault or a loss, a correct design may need a tick, which a run need not have left.
        """
        has_faults = any(isinstance(it, Fault | Drop) for it in (*self.wiring.first, *self.faults))
        if has_faults or self.bounds.lost or not self.bounds.must_succeed:
            return ()
        links = (source.variable for _, source in self.sources() if source.rule_name == "deliver")
        return self.checker.rest_invariants(tuple(self.nodes), tuple(links))

    def _liveness(self) -> tuple[ProgressGoal, ...]:
        """Return the liveness property that all requests succeed, if the scope demands that."""
        if not self.bounds.must_succeed:
            return ()
        title = title_of(every_valid_request_succeeds)
        return (ProgressGoal(*title, "inevitable", (FACTS, CALLS), self._have_all_succeeded),)

    def _have_all_succeeded(self, facts: Facts, calls: Calls) -> bool:
        are_made = all(each.request in calls for each in self.requests)
        return are_made and self.checker.unserved(facts, calls) is None


def _peers(
    layout: Layout, node: Address, nodes: Sequence[Address], lost: Sequence[Pattern]
) -> tuple[Address, ...]:
    """Return the nodes to which a node has a link. That of a store to itself comes last.

    A scope that cuts links also leaves out those that today's roles never use.
    """
    peers = [to for to in nodes if to != node]
    if node in layout.brokers:
        peers.append(node)
    if not lost:
        return tuple(peers)
    # Frontends and coordinators never talk to each other. A link that loses every kind of message
    # is left out too.
    callers = {*layout.frontends, *layout.coordinators}
    return tuple(
        to
        for to in peers
        if not {node, to} <= callers
        and not all(any_matches(lost, node, to, kind) for kind in KINDS)
    )


def _ticks_name(node: Address) -> str:
    """Return the name of the variable that counts a node's ticks."""
    return f"{node}.ticks"


def _victim(fault: Fault) -> Address:
    return fault.node if isinstance(fault, Restart | Stop) else fault.broker


def _next_tick(own: Sequence[Fire], count: int) -> Iterator[Offer]:
    """Offer the next of a node's ticks, if there is one after the `count` that have happened."""
    return (Offer(tick, count + 1) for tick in own[count : count + 1])


def _any_of(happenings: Sequence[Fire | Restart], count: int) -> Iterator[Offer]:
    """Offer each of these events, and leave the counter unchanged so that they never run out."""
    return (Offer(each, count) for each in happenings)


def _in_words(bounds: Bounds, free: Sequence[Address]) -> dict[str, str]:
    """Describe each bound of a scope."""
    faults = f"at most {bounds.most_faults} of: {', '.join(bounds.faults)}"
    how_often = "any number of times" if bounds.repeats else "at most once"
    never = f"; never: {', '.join(bounds.lost)}" if bounds.lost else ""
    endless = [f"{name} ticks and restarts freely, and may suspect any one broker" for name in free]
    words = {
        "requests": ", ".join(bounds.requests) or "none",
        "ticks": ", ".join([*bounds.ticks, *endless]) or "none",
        "faults": faults if bounds.faults else "none",
        "messages": f"each arrives {how_often}, in any order{never}",
    }
    if bounds.client_retries or bounds.client_timeouts or bounds.client_restarts:
        words["clients"] = (
            f"retries of each request: {bounds.client_retries}; timeouts: {bounds.client_timeouts};"
            f" restarts: {bounds.client_restarts}"
        )
    if bounds.is_lossy:
        words["most_segments"] = f"segments for each range: {bounds.most_segments}"
        words["most_moves"] = f"replaced replicas: {bounds.most_moves}"
    return words
