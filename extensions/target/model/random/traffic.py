"""Decides at random what happens to the messages of a run: most arrive, some late, some twice.

If every message were delayed independently, few requests would ever finish, and a run would not get
far. So the trouble is correlated, as in swarm testing: for a while, all messages of a few kinds are
*held*, which means that they stay in flight until they are released, and the rest arrive at once.
For example, if `RecordSeal` is held, a roll fences its segment and then stalls, while other
requests go on. The module `episodes` decides which requests and faults come between the deliveries.

Old messages also arrive again. Those of a *potent* kind are preferred, which is a kind that has
changed a node's durable state in this run, because their duplicates can do the most harm.

No kind of message is named here, so a new one gets the same trouble as all others.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager

from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.random.mixes import Dice
from malachi_model.extensions.target.model.simulator.actions import Action, Deliver, Fire, MessageId
from malachi_model.extensions.target.model.simulator.transport import Played
from malachi_model.reference.target.values import Address

LONGEST_FLOW = 300
"""After so many messages, the next episode begins although the nodes are still talking."""
LAGGING_RUNS = 0.35
"""The share of runs in which a minority of the brokers lags, so that each other copy matters."""
HELD_WHEN_LAGGING = 0.97
"""Such a broker still gets a few messages, which leaves its copy short and not only empty."""
NARROW_RUNS = 0.08
"""The share of runs whose links carry only a few messages between two ticks."""
HOLDING_RATES = (0.02, 0.06, 0.12)
"""How often a kind of message is chosen to be held. Each run draws one of these rates."""
HOLDING_RATE_WHEN_SLOW = 0.3
"""The same rate for the kinds that a run treats as slow."""
HELD_OF_A_KIND = 0.9
"""The share of a held kind's messages that are held. The others overtake them."""
ECHO_RATES = (0, 0, 0.1, 0.3)
"""How often a message is followed by an earlier one of its request. Each run draws one rate."""
MOST_ECHOED = 12
"""After a node has got so many messages for one request, none of them is echoed any more."""

# The exact values in this module are guesses. An entry listed twice is twice as likely.
CAPACITIES = (2, 4, 8)  # messages between two ticks; few enough that a burst has to queue
HELD_FACTOR_IF_RARE = 2  # for a kind that is new in the run, or that stores send to each other
HELD_FACTOR_IF_COMMON = 0.5  # most are queries and views; held often, they would stop each request
SPARED_BROKERS = (0, 0, 1, 2)  # they still get a held kind, so that the replicas come to differ
CALM_BLOCK = 0.75  # not always, or no message of a run's preparations would ever be held
KINDS_REPEATED = (2, 4, 8)  # most duplicates do nothing, so several are tried at once
REPEATED_OF_A_KIND = (1, 2)  # two can arrive in the wrong order
REPEATED_OF_A_POTENT_KIND = 3  # one for each replica of a usual segment
WEIGHT_OF_POTENT_KIND = 4  # against 1 for a kind that has changed no durable state
REPEAT_AFTER_REQUEST_ENDED = 0.05  # a frontend mostly ignores such a reply

Link = tuple[Address, Address]


class Traffic:
    """Plays actions, and draws what becomes of the messages that they send.

    Each message in flight is in `held` or in `_moving`, and the network does not update those
    lists. So whoever drops a message has to remove it from its list. An episode may also keep some
    held messages across a fault, and then pass them to `release`, which expects them in flight.
    """

    def __init__(self, dice: Dice, player: Player, slow: Collection[str]) -> None:
        self.dice = dice
        self.player = player
        self.network = player.network
        self.brokers = player.network.layout.brokers
        self.slow = slow
        """The kinds of messages that are held often."""
        self.held: list[MessageId] = []
        """The messages in flight that wait for `release`, oldest first."""
        self.cut: set[Link] = set()
        """The links whose messages are all held."""
        minority = (player.truth.settings.replicas - 1) // 2
        self.lagging = dice.sample(self.brokers, minority) if dice.chance(LAGGING_RUNS) else []
        """Brokers that hear little from other stores, so that a majority has no copy to spare."""
        self.capacity = dice.choice(CAPACITIES) if dice.chance(NARROW_RUNS) else None
        """How many messages a link carries between two ticks."""
        self._carried: Counter[Link] = Counter()
        self._holding = dice.choice(HOLDING_RATES)
        self._is_calm = False
        self._echoing = dice.choice(ECHO_RATES)
        self._moving: list[MessageId] = []
        """The messages in flight that are not held."""
        self._held_from: dict[str, Collection[Address]] = {}
        """For each kind of message, the receivers that it does not reach for now."""
        self._of_kind: defaultdict[str, list[MessageId]] = defaultdict(list)
        """All messages that were sent to a node so far, by their kind."""
        self._of_request: defaultdict[object, list[MessageId]] = defaultdict(list)
        """The messages that have arrived so far, by their receiver and their request."""
        self._potent: set[str] = set()
        """The kinds of messages that have changed what a node keeps durably."""

    def do(self, action: Action) -> None:
        """Play an action. Each message that it sends is held, or arrives in the next `flow`."""
        played, nodes = self.player.do(action), self.network.nodes
        if isinstance(action, Fire):
            self._carried.clear()
        potent = self._potent
        if type(action) is Deliver and action.id.kind not in potent and self._has_written(played):
            potent.add(action.id.kind)
        for message_id, _ in played.sent:
            # To hold a client's request or its reply would only waste the request.
            is_between_nodes = message_id.to in nodes and message_id.sender in nodes
            is_held = is_between_nodes and self._is_held(message_id)
            (self.held if is_held else self._moving).append(message_id)
            if message_id.to in nodes:
                self._of_kind[message_id.kind].append(message_id)

    def _has_written(self, played: Played) -> bool:
        """Whether a step has changed a field that its node keeps across a crash."""
        if played.node is None:
            return False
        before, after = played.before, self.network.nodes[played.node]
        return before is not after and any(
            getattr(before, name) is not getattr(after, name) for name in after.DURABLE
        )

    def flow(self, most: int = LONGEST_FLOW) -> None:
        """Deliver up to `most` messages that are not held, in a random order.

        If the links have a `capacity`, the messages beyond it wait for a later call.
        """
        moving, queued = self._moving, []
        for _ in range(most):
            if not moving:
                break
            message_id = moving.pop(int(self.dice.random() * len(moving)))
            if self.capacity is not None:
                link = (message_id.sender, message_id.to)
                self._carried[link] += 1
                if self._carried[link] > self.capacity:
                    queued.append(message_id)
                    continue
            self.do(Deliver(message_id))
            if self._echoing:
                self._echo(message_id)
        moving += queued

    # Held messages.

    def hold_all(self) -> None:
        """Hold the messages that were about to arrive."""
        self.held += self._moving
        self._moving.clear()

    def draw_anew(self) -> None:
        """Forget which kinds of messages are held, so that this is drawn anew."""
        self._held_from.clear()

    @contextmanager
    def mostly_calm(self) -> Iterator[None]:
        """Mostly stop holding messages by kind in a `with` block, so that requests get through."""
        was_calm, self._is_calm = self._is_calm, self.dice.chance(CALM_BLOCK)
        yield
        self._is_calm = was_calm

    def _is_held(self, message_id: MessageId) -> bool:
        """Draw whether a message that has just been sent is held.

        The first message of a kind decides to which receivers that kind is held from now on.
        Messages between stores, and kinds that are new in this run, are chosen more often.
        """
        dice = self.dice
        sender, to, kind = message_id.sender, message_id.to, message_id.kind
        if kind not in self._held_from:
            is_rare = (sender in self.brokers and to in self.brokers) or kind not in self._of_kind
            usual_rate = self._holding * (HELD_FACTOR_IF_RARE if is_rare else HELD_FACTOR_IF_COMMON)
            rate = HOLDING_RATE_WHEN_SLOW if kind in self.slow else usual_rate
            self._held_from[kind] = self._draw_receivers() if dice.chance(rate) else ()
        if to in self.lagging and sender in self.brokers and dice.chance(HELD_WHEN_LAGGING):
            return True
        if (sender, to) in self.cut:
            return True
        return not self._is_calm and to in self._held_from[kind] and dice.chance(HELD_OF_A_KIND)

    def _draw_receivers(self) -> Collection[Address]:
        """Draw the nodes that a held kind does not reach: all, or all but one or two brokers."""
        spared = self.dice.choices(self.brokers, k=self.dice.one_of(SPARED_BROKERS))
        return self.network.nodes.keys() - spared

    def some_of_a_kind(self, messages: Sequence[MessageId], most: int) -> list[MessageId]:
        """Draw one of the kinds among some messages, and then messages of that kind."""
        if not messages:
            return []
        kind = self._draw_kind({message.kind for message in messages})
        return self._some([message for message in messages if message.kind == kind], most)

    def release(self, messages: Iterable[MessageId]) -> None:
        """Let held messages arrive, with all that they cause."""
        for message_id in messages:
            self.held.remove(message_id)
            self.do(Deliver(message_id))
        self.flow()

    # Old messages.

    def repeat_some(self, to: Address | None) -> set[Address]:
        """Let some old messages arrive once more, at one node or at any. Return the receivers."""
        chosen = []
        draws = self.dice.choice(KINDS_REPEATED) if self._of_kind else 0
        for _ in range(draws):
            of_kind = self._of_kind[self._draw_kind(self._of_kind)]
            fitting = [old for old in of_kind if to in (None, old.to) and self._is_awaited(old)]
            chosen += self._some(fitting, self.dice.choice(REPEATED_OF_A_KIND))
        self._repeat(chosen)
        return {message_id.to for message_id in chosen}

    def repeat_each_kind(self) -> None:
        """Deliver again a few old messages of each kind that has changed a node's durable state."""
        chosen = []
        for kind in sorted(self._potent):
            chosen += self._some(self._of_kind[kind], REPEATED_OF_A_POTENT_KIND)
        self._repeat(chosen)

    def _repeat(self, messages: Sequence[MessageId]) -> None:
        """Deliver these old messages again in a random order, and then all that they cause."""
        for message_id in self._some(messages, len(messages)):
            self.do(Deliver(message_id, is_old=True))
        self.flow()

    def _echo(self, arrived: MessageId) -> None:
        """After a message has arrived, perhaps repeat one that its node got for that request."""
        request = getattr(self.network.sent[arrived], "request", None)
        if request is not None and arrived.to in self.network.nodes:
            earlier = self._of_request[arrived.to, request]
            earlier.append(arrived)
            # Each echo causes further messages, so they have to end.
            is_few = len(earlier) < MOST_ECHOED
            if is_few and self.dice.chance(self._echoing) and self._is_awaited(arrived):
                self.do(Deliver(self.dice.one_of(earlier), is_old=True))

    def _is_awaited(self, message_id: MessageId) -> bool:
        """Whether a message is worth repeating.

        A node's reply to a frontend rarely is, once the client's request has ended.
        """
        network = self.network
        if message_id.to not in network.layout.frontends or message_id.sender not in network.nodes:
            return True
        request = getattr(network.sent[message_id], "request", None)
        truth = self.player.truth
        call = truth.calls.get(truth.origin_of(request)) if request else None
        return call is None or call.result is None or self.dice.chance(REPEAT_AFTER_REQUEST_ENDED)

    def _draw_kind(self, kinds: Iterable[str]) -> str:
        """Draw a kind of message, however rare. Those that change durable state are more likely."""
        ordered = sorted(kinds)
        weights = [WEIGHT_OF_POTENT_KIND if kind in self._potent else 1 for kind in ordered]
        return self.dice.choices(ordered, weights)[0]

    def _some(self, messages: Sequence[MessageId], most: int) -> list[MessageId]:
        """Draw up to `most` of these messages, in a random order."""
        return self.dice.sample(messages, min(len(messages), most))
