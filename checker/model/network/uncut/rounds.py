"""All that a free coordinator can send: one that ticks and restarts any number of times.

It has nothing durable, and old messages can reach it again. So what it can send depends only on
what was ever sent to it, and the search keeps no state for it. This module runs the real role in
*rounds*: after a restart it hears at most one report of each node and ticks, and then it hears the
replies about a segment in any order. That no other run sends more is an assumption, which
`FreeCoordinator.random_walk` tests on samples.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import fields
from functools import cache, partial
from itertools import product
from math import prod
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from malachi_model.checker.model.network.actions import Fire, Restart
from malachi_model.checker.model.network.links import Arrival, Offer, take_step
from malachi_model.checker.model.network.nodes import Node, crashed
from malachi_model.checker.model.network.plain_scope import TargetScope
from malachi_model.checker.model.network.scope_lines import TOPIC
from malachi_model.checker.model.network.uncut.read_cache import ReadCache, StandIn
from malachi_model.checker.search.contract import model_error_from
from malachi_model.checker.search.covering.node_sets import MOST_IN_AN_INBOX
from malachi_model.checker.search.covering.system import Bits, EndlessError, Signals, members
from malachi_model.checker.support.errors import InternalError
from malachi_model.reference.target.messages import CopyReport, Inventory, Message, Send, View
from malachi_model.reference.target.values import Address, Topic
from malachi_model.spec.commands import CreateTopic, MergeRanges, SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import RangeId, SegmentId
from malachi_model.spec.vocabulary import Sequence as Seq

if TYPE_CHECKING:
    from random import Random


MOST_STATES = 3_000
"""How many states the replies to one round may lead to."""
MOST_TICKS = 500_000
LONGEST_WALK = 16
"""The most ticks of a random walk."""
FAMILIAR_FIELDS = frozenset(
    {"settings", "joined", "views", "inventories", "closings", "spared", "membership", "transfers"}
)
"""The coordinator's fields that rounds were designed for. Another may carry more across ticks."""
NEW_RANGES = {SplitRange: 2, MergeRanges: 1, CreateTopic: 1}


class Surroundings(Protocol):
    """What a free coordinator needs of `system.TargetSystem`."""

    scope: TargetScope
    signals: Signals
    failure: Bits
    free: "dict[Address, FreeCoordinator]"

    def post(self, sender: Address, to: Address, message: Message) -> Bits:
        """Return the events that a message makes possible."""


class Rounds(NamedTuple):
    """How much of a coordinator's runs is tried."""

    is_by_segment: bool = True
    """Whether each segment is taken by itself, with only what the reports say about it."""
    repeats: int = 1
    """How often a round is played in a row. A grace period takes several."""


EFFORTS = tuple(
    Rounds(is_by_segment, repeats)
    for is_by_segment in (True, False)
    for repeats in (1, 2, 3, 4, 6, 10, LONGEST_WALK)
)
"""From the cheapest on. The search takes the first that explains all random walks."""


class UndecidedError(Exception):
    """The search cannot decide a scope with these roles. The text completes `stopped by`."""


class Heard(NamedTuple):
    """An event of a free coordinator: what any of several messages says about one segment."""

    segment: SegmentId | None
    arrival: Arrival


class Walk(NamedTuple):
    """The messages that a coordinator has got in one run, and those that it has sent."""

    name: Address
    heard: tuple[Arrival, ...]
    sent: tuple[Arrival, ...]

    def is_explained_by(self, system: Surroundings) -> bool:
        """Whether the rounds of a system send as much, on the same messages."""
        inbox = sent = 0
        for sender, to, message, _ in self.heard:
            inbox |= system.post(sender, to, message)
        for share in system.free[self.name].shares:
            sent |= share.sends(inbox & system.signals.events_for[share])
        return self.is_within(sent, system)

    def is_within(self, sent: Bits, system: Surroundings) -> bool:
        """Whether all that it has sent is among these events."""
        return not any(system.post(it.sender, it.to, it.message) & ~sent for it in self.sent)


def subject_of(message: Message) -> SegmentId | None:
    """Return the segment that a message is about, if it is about one."""
    subject = getattr(message, "segment_id", None) or getattr(message, "segment", None)
    subject = getattr(subject, "id", subject)
    return subject if isinstance(subject, SegmentId) else None


def possible_segments(scope: TargetScope) -> list[SegmentId]:
    """Return each segment that the bounds of a scope allow."""
    ranges = 1 + sum(NEW_RANGES.get(type(each.operation), 0) for each in scope.asks)
    return [
        SegmentId(RangeId(TOPIC, Seq(number)), Seq(seq))
        for number in range(ranges)
        for seq in range(scope.bounds.segments_for(number))
    ]


class FreeCoordinator:
    """One free coordinator, with a share of its work for each segment, or one for all."""

    def __init__(
        self, system: Surroundings, name: Address, rounds: Rounds, watch: Callable[[], None]
    ) -> None:
        self.system, self.name, self.rounds, self.watch = system, name, rounds, watch
        self.ticks = system.scope.free_ticks(name)
        self.crashed = crashed(system.scope.nodes[name])
        self.calls = self.ticked = 0
        self.has_new_fields = False
        """Whether a walk has ended in a state with more than the `FAMILIAR_FIELDS`."""
        self.arrivals: dict[Arrival, Bits] = {}
        """Each message that was ever sent to it, with its events."""
        segments = possible_segments(system.scope) if rounds.is_by_segment else []
        self.shares = [Share(self, each) for each in segments] or [Share(self, None)]

    def events_of(self, arrival: Arrival) -> Bits:
        """Return what a message says to each share."""
        events = sum(share.event_of(arrival) for share in self.shares)
        self.arrivals[arrival] = events
        return events

    def wholes_of(self, heard: Heard) -> list[Arrival]:
        """Return the messages that say this."""
        share = next(each for each in self.shares if each.segment == heard.segment)
        event = self.system.signals.event(share, heard)
        return [arrival for arrival, events in self.arrivals.items() if events & event]

    def random_walk(self, sent: Bits, random: "Random") -> Walk:
        """Run the role from its first state, on some of the messages in a state of the search."""
        self.watch()
        slots: dict[Hashable, list[Arrival]] = {}
        for arrival, events in self.arrivals.items():
            if not events & ~sent:
                slots.setdefault(_slot_of(arrival), []).append(arrival)
        # In some walks, nodes never report, and only their replies arrive.
        silence = random.choice((0, 0, 0.5))
        audible = [
            arrivals
            for arrivals in slots.values()
            if not isinstance(arrivals[0].message, Inventory) or random.random() >= silence
        ]
        usual = [random.choice(each) for each in audible]
        others = [random.choice(each) for each in audible]
        node, sends = self.system.scope.nodes[self.name], []
        for event in self._random_events(usual, others, random):
            try:
                node, more = take_step(self.system.scope.wiring, node, Offer(event, None))
            except Exception as error:
                said = f"{type(error).__name__} in a random run of {self.name}"
                raise UndecidedError(said) from error
            self.require_nothing_durable(node)
            sends += [Arrival(self.name, to, message, is_repeated=True) for to, message in more]
        self.has_new_fields |= not FAMILIAR_FIELDS.issuperset(each.name for each in fields(node))
        return Walk(self.name, (*usual, *others), tuple(sends))

    def _random_events(
        self, usual: Sequence[Arrival], others: Sequence[Arrival], random: "Random"
    ) -> Iterator[Arrival | Fire | Restart]:
        """Yield the events of a walk: messages in a random order, a tick, and so on."""
        # Some walks are steady, to outlast a grace period. In others, all changes at each tick.
        unrest = random.choice((0, 0.2, 0.5))
        tick_changes = random.choice((unrest, unrest, 1))
        tick = random.choice(self.ticks)
        # A role may act on a restart only some ticks later, when a round has long ended.
        if random.randrange(2):
            yield Restart(self.name)
        for _ in range(random.choice((2, 4, LONGEST_WALK))):
            heard: list[Arrival | Restart] = [each for each in usual if random.random() >= unrest]
            heard += [each for each in others if random.random() < unrest]
            if random.random() < unrest / 4:
                heard.append(Restart(self.name))
            random.shuffle(heard)
            yield from heard
            tick = random.choice(self.ticks) if random.random() < tick_changes else tick
            yield tick

    def require_nothing_durable(self, node: Node) -> None:
        """Raise UndecidedError unless a restart takes this state back to the first."""
        if node.DURABLE and crashed(node) != self.crashed:
            raise UndecidedError(f"durable state in {self.name}, whose ticks the scope has to list")


def _slot_of(arrival: Arrival) -> tuple[Address, str, SegmentId | None]:
    return arrival.sender, type(arrival.message).__name__, subject_of(arrival.message)


Reports = tuple[int, ...]
Way = tuple[int | Fire, ...]
"""Ticks, and the numbers of events."""


class _Masked(NamedTuple):
    """A report, with a stand-in for each line of an inventory."""

    arrival: Arrival
    shape: int
    """The number of an event that differs only within these lines."""
    lines: tuple[CopyReport, ...] = ()
    stand_ins: tuple[StandIn, ...] = ()


class Share:
    """What a free coordinator can send about one segment, or about all."""

    def __init__(self, whole: FreeCoordinator, segment: SegmentId | None) -> None:
        self.whole, self.segment, self.system = whole, segment, whole.system
        self._views: dict[Hashable, Arrival] = {}
        self._states: list[Node] = []
        self._numbers: dict[Node, int] = {}
        self._shapes: dict[Hashable, int] = {}
        self._by_reads = ReadCache[tuple[Bits, Bits]]()
        self._masked = cache(self._mask)
        self._informed_masked = cache(self._inform_masked)
        self.sends = cache(self._sends)
        self._informed = cache(self._inform)
        self._posted = cache(self._post)
        self._all_rounds = cache(self._play_all_rounds)
        self._replied = cache(self._reply)
        self._all_replies = cache(self._hear_all_replies)

    def event_of(self, arrival: Arrival) -> Bits:
        """Return the event that a message is for this share, if it is one."""
        message, segment = arrival.message, self.segment
        if not self._is_about(message):
            return 0
        if segment is not None and isinstance(message, Inventory):
            copies = Map(pair for pair in message.copies.items() if pair[0] == segment)
            arrival = arrival._replace(message=replace(message, copies=copies))
        elif segment is not None and isinstance(message, View):
            gist = self._gist(arrival, message.topic, segment)
            arrival = self._views.setdefault((arrival.sender, message.spared, gist), arrival)
        return self.system.signals.event(self, Heard(segment, arrival))

    def _is_about(self, message: Message) -> bool:
        return self.segment is None or subject_of(message) in (None, self.segment)

    def _gist(self, arrival: Arrival, topic: Topic, segment: SegmentId) -> Hashable:
        """Return what a view says about a segment.

        Retention also looks at later segments. So this has what the role does on the view alone.
        """
        listed, range_id = topic.segment(segment), segment.range_id
        if listed is None:
            return topic.has_expired(segment)
        wiring = self.system.scope.wiring
        try:
            informed, _ = take_step(wiring, self._informed(())[0], Offer(arrival, None))
            _, sends = take_step(wiring, informed, Offer(self.whole.ticks[0], None))
            later = tuple(it for _, it in sends if (key := subject_of(it)) and key >= segment)
        except Exception:  # noqa: BLE001 - a round on this very view raises it again
            return arrival
        return listed, range_id in topic.metadata.ranges, topic.is_active(range_id), later

    def _sends(self, inbox: Bits) -> Bits:
        if inbox.bit_count() > MOST_IN_AN_INBOX:
            values = self.system.signals.values
            raise EndlessError(self.whole.name, [values[it].arrival for it in members(inbox)])
        slots, replies = self._sorted(inbox)
        whole = self.whole
        due = prod(len(slot) + 1 for slot in slots) * len(whole.ticks) * whole.rounds.repeats
        if max(due, whole.ticked) > MOST_TICKS:
            raise UndecidedError(f"too many different rounds of {whole.name}")
        sends, states = self._all_rounds((), slots)
        for state in members(states):
            sends |= self._all_replies(state, replies)
        return sends

    def way_to(self, inbox: Bits, wanted: Bits) -> tuple[Bits, Sequence[Heard | Fire | Restart]]:
        """Return the events that it needs to send a message, and all that it does for that."""
        slots, replies = self._sorted(inbox)
        choices = product(*((None, *slot) for slot in slots))
        for reports in sorted((tuple(filter(None, each)) for each in choices), key=len):
            sends, states = self._all_rounds(reports, ())
            if any(self._all_replies(it, replies) & wanted for it in members(states)) or (
                sends & wanted
            ):
                way = next(it for it, sent in self._ways(reports, replies) if sent & wanted)
                values = self.system.signals.values
                events = [values[each] if isinstance(each, int) else each for each in way]
                needed = sum({1 << each for each in way if isinstance(each, int)})
                return needed, [Restart(self.whole.name), *events]
        raise InternalError(f"no round of {self.whole.name} explains one of its messages")

    def _ways(self, reports: Reports, replies: Reports) -> Iterator[tuple[Way, Bits]]:
        for way, sends, state in self._rounds(reports):
            yield way, sends
            for more, sent in self._replies(state, replies):
                yield (*way, *more), sent

    def _sorted(self, inbox: Bits) -> tuple[tuple[Reports, ...], Reports]:
        """Return the reports of each node and kind, and the replies."""
        slots: dict[tuple[Address, str], list[int]] = {}
        replies = []
        for event in members(inbox):
            sender, kind, subject = _slot_of(self.system.signals.values[event].arrival)
            if subject is None:
                slots.setdefault((sender, kind), []).append(event)
            else:
                replies.append(event)
        return tuple(tuple(slots[key]) for key in sorted(slots, reverse=True)), tuple(replies)

    def _play_all_rounds(self, chosen: Reports, slots: tuple[Reports, ...]) -> tuple[Bits, Bits]:
        """Return the messages and the last states of the rounds that begin with these reports."""
        if slots:
            choices = (chosen, *((*chosen, each) for each in slots[0]))
            results = [self._all_rounds(each, slots[1:]) for each in choices]
        else:
            results = self._masked_rounds(chosen)
        if not results:
            results = [(sent, 1 << state) for _, sent, state in self._rounds(chosen)]
        sends = states = 0
        for sent, reached in results:
            sends |= sent
            states |= reached
        return sends, states

    def _masked_rounds(self, reports: Reports) -> list[tuple[Bits, Bits]]:
        """Return the result of each tick, or nothing if the role does not work on stand-ins.

        A tick reads few fields of the inventories, so most rounds need not be played.
        """
        if self.whole.rounds.repeats > 1 or self.whole.crashed.DURABLE:
            return []
        masked = [self._masked(each) for each in reports]
        if not self._by_reads.is_usable:
            return []
        shapes = tuple([each.shape for each in masked])
        lines = [line for each in masked for line in each.lines]
        results = []
        for number, tick in enumerate(self.whole.ticks):
            result = self._by_reads.find((shapes, number), lines)
            if result is None:
                stand_ins = [stand_in for each in masked for stand_in in each.stand_ins]
                play = partial(self._tick, *self._informed_masked(reports), tick)
                result = self._by_reads.call((shapes, number), stand_ins, play)
            if result is None or result[0] & self.system.failure:
                return []
            results.append(result)
        return results

    def _mask(self, event: int) -> _Masked:
        arrival = self.system.signals.values[event].arrival
        inventory = arrival.message
        if not isinstance(inventory, Inventory):
            return _Masked(arrival, event)
        keys = sorted(inventory.copies)
        lines = tuple(inventory.copies[key] for key in keys)
        stand_ins = tuple(StandIn(line, self._by_reads) for line in lines)
        copies: Any = Map(zip(keys, stand_ins, strict=True))
        rest = arrival.sender, replace(inventory, copies=Map()), *keys
        masked = arrival._replace(message=replace(inventory, copies=copies))
        return _Masked(masked, self._shapes.setdefault(rest, event), lines, stand_ins)

    def _inform_masked(self, reports: Reports) -> tuple[Node, Bits]:
        if not reports:
            return self._informed(())
        node, sends = self._informed_masked(reports[:-1])
        node, sent = self._step(node, self._masked(reports[-1]).arrival)
        return node, sends | sent

    def _tick(self, node: Node, sends: Bits, tick: Fire) -> tuple[Bits, Bits]:
        self.whole.watch()
        self.whole.ticked += 1
        node, sent = self._step(node, tick)
        return sends | sent, 1 << self._number(node)

    def _rounds(self, reports: Reports) -> Iterator[tuple[Way, Bits, int]]:
        """Yield each way to play rounds on these reports, what it sends, and its last state."""
        self.whole.watch()
        for tick in self.whole.ticks:
            node, sends = self._informed(reports)
            way: Way = (*reports, tick)
            seen = [self._informed(())[0]]
            for count in range(1, self.whole.rounds.repeats + 1):
                for event in way[-1:] if count == 1 else way:
                    node, sent = self._step(node, event)
                    sends |= sent
                self.whole.ticked += 1
                yield way * count, sends, self._number(node)
                if node in seen:
                    break
                seen.append(node)

    def _inform(self, reports: Reports) -> tuple[Node, Bits]:
        if not reports:
            return self._step(self.whole.crashed, Restart(self.whole.name))
        node, sends = self._informed(reports[:-1])
        node, sent = self._step(node, reports[-1])
        self.whole.require_nothing_durable(node)  # it may restart before its next tick
        return node, sends | sent

    def _hear_all_replies(self, state: int, replies: Reports) -> Bits:
        sends = 0
        for _, sent in self._replies(state, replies):
            sends |= sent
        return sends

    def _replies(self, start: int, replies: Reports) -> Iterator[tuple[Way, Bits]]:
        """Yield each step on a reply that sends something, with the replies that lead to it."""
        self.whole.watch()
        ways: dict[int, Way] = {start: ()}
        queue = [start]
        for state in queue:
            for reply in replies:
                after, sent = self._replied(state, reply)
                if sent:
                    yield (*ways[state], reply), sent
                if after not in ways:
                    ways[after] = (*ways[state], reply)
                    queue.append(after)
            if len(queue) > MOST_STATES:
                raise EndlessError(self.whole.name, [self._states[each] for each in queue])

    def _reply(self, state: int, reply: int) -> tuple[int, Bits]:
        node, sent = self._step(self._states[state], reply)
        return self._number(node), sent

    def _number(self, node: Node) -> int:
        number = self._numbers.setdefault(node, len(self._states))
        if number == len(self._states):
            self.whole.require_nothing_durable(node)
            self._states.append(node)
        return number

    def _step(self, node: Node, event: int | Arrival | Fire | Restart) -> tuple[Node, Bits]:
        system, name = self.system, self.whole.name
        happening = system.signals.values[event].arrival if isinstance(event, int) else event
        self.whole.calls += 1
        try:
            after, sends = take_step(system.scope.wiring, node, Offer(happening, None))
            sent = 0
            for send in sends:
                sent |= self._posted(send)
        except (KeyboardInterrupt, MemoryError):
            raise
        except (Exception, SystemExit):  # noqa: BLE001 - see `TargetSystem.failure`
            return node, system.failure
        except BaseException as error:  # an endless loop, which is not run again
            raise model_error_from(name, error) from error
        return (after, sent) if isinstance(after, type(node)) else (node, system.failure)

    def _post(self, send: Send) -> Bits:
        to, message = send
        return self.system.post(self.whole.name, to, message) if self._is_about(message) else 0
