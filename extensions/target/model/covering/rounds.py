"""Computes every message that a *free* coordinator can send: one that ticks and restarts at will.

Tracking such a coordinator's states would multiply the states of the search. But it has no durable
state, and old messages can reach it again after a restart. So what it can send depends only on the
messages that were ever sent to it, and the search needs no state for it.

This module computes those messages by running the real role in *rounds*. In a round, the
coordinator restarts, receives some *reports*, ticks, and then receives *replies* in any order. A
reply, such as Fenced, is about one segment. A report is any other message, such as a view or an
inventory, and a round has at most one from each sender and of each kind, in one fixed order.

For example, the coordinator was sent one view, and two different inventories of b1. A round has the
view or not, and one inventory or none, which makes 2 * 3 choices. Each choice is run with each
tick: one that suspects nobody, and one for each broker that it may suspect. If the tick suspects
the primary b1 and the view is there, the coordinator sends Fence. The round then goes on with the
Fenced replies in every order, and some of these orders send RecordSeal.

To keep the choices few, each segment has its own `CoordinatorSlice`, which sees only what the
messages say about that segment.

It is an assumption, and not proved, that no other run of the coordinator sends more. An edited
coordinator can break it by remembering something from tick to tick, by depending on the order of
the reports, or by acting on one segment because of another. `random_walk` tests the assumption, but
only on a sample of runs.

Events and states are numbered, and `Bits` is a set of such numbers. A node's *inbox* is the set of
events that it can take. `Signals` does the numbering: `values[n]` is the event with the number n,
and `events_for[node]` is the set of all events of a node. `take_step` runs the real role on an
event, which has to be wrapped in an `Offer`.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import fields
from functools import cache, partial
from itertools import product
from math import prod
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from malachi_model.checker.search.contract import model_error_from
from malachi_model.checker.support.errors import InternalError
from malachi_model.extensions.target.covering.node_sets import MOST_IN_AN_INBOX
from malachi_model.extensions.target.covering.system import Bits, EndlessError, Signals, members
from malachi_model.extensions.target.model.covering.read_cache import ReadCache, StandIn
from malachi_model.extensions.target.model.scopes.links import Arrival, Offer, take_step
from malachi_model.extensions.target.model.scopes.plain_scope import TargetScope
from malachi_model.extensions.target.model.scopes.scope_lines import TOPIC
from malachi_model.extensions.target.model.simulator.actions import Fire, Restart, segment_id_in
from malachi_model.extensions.target.model.simulator.nodes import Node, crashed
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
"""The most states that the replies in one round may lead to. More suggest an unbounded counter."""
MOST_TICKS = 500_000
"""The most ticks that the rounds of one coordinator may take before the search gives up."""
LONGEST_WALK = 16
"""The most ticks of a random walk, and so also the most repeats of a round that can be needed."""
FAMILIAR_FIELDS = frozenset(
    {"settings", "joined", "views", "inventories", "closings", "spared", "membership", "transfers"}
)
"""The coordinator's fields that rounds were designed for.

Another field may carry more from tick to tick, so the search then takes many more random walks.
"""
NEW_RANGES = {SplitRange: 2, MergeRanges: 1, CreateTopic: 1}
"""How many ranges each kind of command creates."""

# Each random walk draws one value from each of these tuples, so that the walks differ in kind.
SILENCE_RATES = (0, 0, 0.5)
"""The chance that a store's inventory never arrives, so that only its replies are heard."""
UNREST_RATES = (0, 0.2, 0.5)
"""The chance that a message is missing, or that another version arrives, before a tick.

A walk without unrest is steady enough to outlast a grace period.
"""
WALK_LENGTHS = (2, 4, LONGEST_WALK)
"""The number of ticks. Most walks are short, which is cheaper."""
RESTARTS_PER_UNREST = 1 / 4
"""Restarts are rarer than other unrest, because each erases what the role has built up."""


class SystemInterface(Protocol):
    """What a free coordinator needs of `system.TargetSystem`."""

    scope: TargetScope
    signals: Signals
    failure: Bits
    free: dict[Address, FreeCoordinator]

    def post(self, sender: Address, to: Address, message: Message) -> Bits:
        """Return the events that a message makes possible."""


class Rounds(NamedTuple):
    """Settings that decide how many of a coordinator's possible runs the rounds include."""

    is_by_segment: bool = True
    """Whether each segment is taken by itself, with only what the reports say about it."""
    repeats: int = 1
    """How often a round's reports and tick are repeated, for a role that counts ticks."""


ROUNDS_BY_COST = tuple(
    Rounds(is_by_segment, repeats)
    for is_by_segment in (True, False)
    for repeats in (1, 2, 3, 4, 6, 10, LONGEST_WALK)
)
"""The settings to try, cheapest first. The search takes the first that explains all walks."""


class UndecidedError(Exception):
    """The search cannot decide a scope with these roles. The text completes `stopped by`."""


class SliceEvent(NamedTuple):
    """The arrival of a message at a free coordinator, reduced to what it says about one segment.

    Several messages may say the same about the segment, and are then one event.
    """

    segment: SegmentId | None
    arrival: Arrival


class Walk(NamedTuple):
    """One random run of a coordinator: the messages that it could receive, and those it sent."""

    name: Address
    heard: tuple[Arrival, ...]
    sent: tuple[Arrival, ...]

    def is_explained_by(self, system: SystemInterface) -> bool:
        """Whether the rounds of `system` send all that this walk sent, given the same messages."""
        inbox = sent = 0
        for sender, to, message, _ in self.heard:
            inbox |= system.post(sender, to, message)
        for part in system.free[self.name].slices:
            sent |= part.sends(inbox & system.signals.events_for[part])
        return self.is_within(sent, system)

    def is_within(self, sent: Bits, system: SystemInterface) -> bool:
        """Whether every message that this walk sent is among the events in `sent`."""
        return not any(
            system.post(arrival.sender, arrival.to, arrival.message) & ~sent
            for arrival in self.sent
        )


def possible_segments(scope: TargetScope) -> list[SegmentId]:
    """Return the id of each segment that can exist within the bounds of a scope."""
    # The topic begins with one range, and each command of the scope may add some.
    ranges = 1 + sum(NEW_RANGES.get(type(ask.operation), 0) for ask in scope.asks)
    return [
        SegmentId(RangeId(TOPIC, Seq(number)), Seq(seq))
        for number in range(ranges)
        for seq in range(scope.bounds.segments_for(number))
    ]


class FreeCoordinator:
    """A coordinator that may tick and restart at any time.

    Its work is divided into one slice for each segment, or is one slice for all segments.
    """

    def __init__(
        self,
        system: SystemInterface,
        name: Address,
        rounds: Rounds,
        check_limits: Callable[[], None],
    ) -> None:
        self.system, self.name, self.rounds, self.check_limits = system, name, rounds, check_limits
        self.ticks = system.scope.free_ticks(name)
        """Its possible ticks: one that suspects nobody, and one for each suspected broker."""
        self.crashed = crashed(system.scope.nodes[name])
        """Its state after a crash, from which every round begins."""
        self.calls = self.ticked = 0
        """How many steps the role has taken in rounds, and how many of those were ticks."""
        self.has_new_fields = False
        """Whether a walk has ended in a state with more than the `FAMILIAR_FIELDS`."""
        self.arrivals: dict[Arrival, Bits] = {}
        """Each message that was ever sent to it, with the events that it is for the slices."""
        segments = possible_segments(system.scope) if rounds.is_by_segment else []
        # Without segments to divide the work by, the one slice for None takes all of it.
        subjects: Sequence[SegmentId | None] = segments or [None]
        self.slices = [CoordinatorSlice(self, segment) for segment in subjects]

    def events_of(self, arrival: Arrival) -> Bits:
        """Register a message to this coordinator, and return its events for all slices."""
        # The slices have different events, so the sum is their union.
        events = sum(part.event_of(arrival) for part in self.slices)
        self.arrivals[arrival] = events
        return events

    def originals_of(self, reduced: SliceEvent) -> list[Arrival]:
        """Return the complete messages that were reduced to this event of a slice."""
        part = next(each for each in self.slices if each.segment == reduced.segment)
        event = self.system.signals.event(part, reduced)
        return [arrival for arrival, events in self.arrivals.items() if events & event]

    def random_walk(self, sent: Bits, random: Random) -> Walk:
        """Run the real role from its initial state, on random inputs from the messages in `sent`.

        Unlike a round, a walk has many ticks, gets complete messages, and may restart anywhere.
        As a side effect, this sets `has_new_fields` if the role's state has an unfamiliar field.
        """
        self.check_limits()
        groups: dict[Hashable, list[Arrival]] = {}
        for arrival, events in self.arrivals.items():
            was_sent = not events & ~sent
            if was_sent:
                groups.setdefault(_group_of(arrival), []).append(arrival)
        silence = random.choice(SILENCE_RATES)
        audible = [
            arrivals
            for arrivals in groups.values()
            if not isinstance(arrivals[0].message, Inventory) or random.random() >= silence
        ]
        # Of each group of messages, the walk mostly gets one version, and sometimes a second.
        usual = [random.choice(versions) for versions in audible]
        others = [random.choice(versions) for versions in audible]
        node, sends = self.system.scope.nodes[self.name], []
        for event in self._random_events(usual, others, random):
            try:
                node, more = take_step(self.system.scope.wiring, node, Offer(event, None))
            except Exception as error:
                reason = f"{type(error).__name__} in a random run of {self.name}"
                raise UndecidedError(reason) from error
            self.require_nothing_durable(node)
            sends += [Arrival(self.name, to, message, is_repeated=True) for to, message in more]
        if not FAMILIAR_FIELDS.issuperset(field.name for field in fields(node)):
            self.has_new_fields = True
        return Walk(self.name, (*usual, *others), tuple(sends))

    def _random_events(
        self, usual: Sequence[Arrival], others: Sequence[Arrival], random: Random
    ) -> Iterator[Arrival | Fire | Restart]:
        """Yield the events of a walk: some messages in a random order, then a tick, and so on.

        Before each tick, most of the `usual` messages arrive, and a few of the `others`.
        """
        unrest = random.choice(UNREST_RATES)
        # In a third of the walks, the suspected broker is drawn again for every tick.
        tick_changes = random.choice((unrest, unrest, 1))
        tick = random.choice(self.ticks)
        # A role may act on a restart only some ticks later, when a round has long ended.
        if random.randrange(2):
            yield Restart(self.name)
        for _ in range(random.choice(WALK_LENGTHS)):
            heard: list[Arrival | Restart] = [each for each in usual if random.random() >= unrest]
            heard += [each for each in others if random.random() < unrest]
            if random.random() < unrest * RESTARTS_PER_UNREST:
                heard.append(Restart(self.name))
            random.shuffle(heard)
            yield from heard
            tick = random.choice(self.ticks) if random.random() < tick_changes else tick
            yield tick

    def require_nothing_durable(self, node: Node) -> None:
        """Raise UndecidedError if any of this state would survive a restart.

        Rounds all begin in the same state, which is only right if a restart erases everything.
        """
        if node.DURABLE and crashed(node) != self.crashed:
            raise UndecidedError(f"durable state in {self.name}, whose ticks the scope has to list")


def _group_of(arrival: Arrival) -> tuple[Address, str, SegmentId | None]:
    """Return a message's sender, kind and segment. Messages that share these are alternatives."""
    return arrival.sender, type(arrival.message).__name__, segment_id_in(arrival.message)


EventNumbers = tuple[int, ...]
EventPath = tuple[int | Fire, ...]
"""The inputs of a run, in their order: ticks, and the numbers of events."""


class _MaskedReport(NamedTuple):
    """A report in which each copy's entry of an inventory is replaced by a stand-in.

    The stand-ins log which fields the coordinator reads (see `read_cache`).
    """

    arrival: Arrival
    shape: int
    """A number that is the same for all reports that differ only within these entries."""
    entries: tuple[CopyReport, ...] = ()
    """The real entries, in the order of `stand_ins`."""
    stand_ins: tuple[StandIn, ...] = ()


class CoordinatorSlice:
    """Computes what a free coordinator can send about one segment, or about all if that is None.

    The search treats each slice as a stateless node.
    """

    def __init__(self, coordinator: FreeCoordinator, segment: SegmentId | None) -> None:
        self.coordinator, self.segment, self.system = coordinator, segment, coordinator.system
        self._views: dict[Hashable, Arrival] = {}
        """The first view with each `_view_key`, which stands for all later ones with that key."""
        self._states: list[Node] = []
        self._numbers: dict[Node, int] = {}
        """The number of each state of the role, which is its index in `_states`."""
        self._shapes: dict[Hashable, int] = {}
        """The `_MaskedReport.shape` of each inventory, by all of it except its copies' entries."""
        self._by_reads = ReadCache[tuple[Bits, Bits]]()
        """The messages and the next state of each tick, by the fields that the tick has read."""
        # Many rounds begin alike, and many inboxes have the same rounds, so each stage is cached.
        self._masked_report = cache(self._mask_report)
        self._state_after_masked_reports = cache(self._receive_masked_reports)
        self.sends = cache(self._sends)
        self._state_after_reports = cache(self._receive_reports)
        self._events_of_send = cache(self._post_if_relevant)
        self._results_of_rounds = cache(self._play_all_rounds)
        self._state_after_reply = cache(self._receive_reply)
        self._sends_after_replies = cache(self._hear_all_replies)

    def event_of(self, arrival: Arrival) -> Bits:
        """Reduce a message to what it says about this slice's segment, and return that event.

        Return the empty set for a message about another segment.
        """
        message, segment = arrival.message, self.segment
        if not self._is_about(message):
            return 0
        if segment is not None and isinstance(message, Inventory):
            copies = Map((key, entry) for key, entry in message.copies.items() if key == segment)
            arrival = arrival._replace(message=replace(message, copies=copies))
        elif segment is not None and isinstance(message, View):
            key = self._view_key(arrival, message.topic, segment)
            # The first view that says this stands for all others. `spared` names the suspected
            # brokers whose grace period is not over, which concerns every segment.
            arrival = self._views.setdefault((arrival.sender, message.spared, key), arrival)
        return self.system.signals.event(self, SliceEvent(segment, arrival))

    def _is_about(self, message: Message) -> bool:
        """Whether a message concerns this slice. One that names no segment concerns every slice."""
        return self.segment is None or segment_id_in(message) in (None, self.segment)

    def _view_key(self, arrival: Arrival, topic: Topic, segment: SegmentId) -> Hashable:
        """Return what a view says about a segment. Views with the same key count as one.

        Retention also depends on later segments. So the key includes what the role sends about this
        segment and later ones, if it ticks with nothing but this view.
        """
        listed, range_id = topic.segment(segment), segment.range_id
        if listed is None:
            return topic.has_expired(segment)
        wiring = self.system.scope.wiring
        try:
            restarted, _ = self._state_after_reports(())
            tick_without_suspects = self.coordinator.ticks[0]
            informed, _ = take_step(wiring, restarted, Offer(arrival, None))
            _, sends = take_step(wiring, informed, Offer(tick_without_suspects, None))
            later = tuple(
                message
                for _, message in sends
                if (subject := segment_id_in(message)) and subject >= segment
            )
        except Exception:  # noqa: BLE001 - a round on this very view raises it again
            return arrival  # With itself as its key, the view is merged with no other.
        return listed, range_id in topic.metadata.ranges, topic.is_active(range_id), later

    def _sends(self, inbox: Bits) -> Bits:
        """Return all messages that any round sends, given the reports and replies in `inbox`.

        Raises EndlessError or UndecidedError if the messages or the rounds are too many to try.
        """
        if inbox.bit_count() > MOST_IN_AN_INBOX:
            values = self.system.signals.values
            raise EndlessError(
                self.coordinator.name, [values[event].arrival for event in members(inbox)]
            )
        groups, replies = self._reports_and_replies(inbox)
        coordinator = self.coordinator
        # A round takes one report from each group, or none.
        ticks_needed = (
            prod(len(group) + 1 for group in groups)
            * len(coordinator.ticks)
            * coordinator.rounds.repeats
        )
        if max(ticks_needed, coordinator.ticked) > MOST_TICKS:
            raise UndecidedError(f"too many different rounds of {coordinator.name}")
        sends, states = self._results_of_rounds((), groups)
        for state in members(states):
            sends |= self._sends_after_replies(state, replies)
        return sends

    def run_that_sends(
        self, inbox: Bits, wanted: Bits
    ) -> tuple[Bits, Sequence[SliceEvent | Fire | Restart]]:
        """Find a round with the fewest reports that sends the message `wanted`.

        Return the part of `inbox` that the round uses, and the round's events in their order.
        """
        groups, replies = self._reports_and_replies(inbox)
        choices = product(*((None, *group) for group in groups))
        selections = (tuple(event for event in choice if event is not None) for choice in choices)
        for reports in sorted(selections, key=len):
            # The cached results say whether these reports suffice. Only then is the path sought.
            sends, states = self._results_of_rounds(reports, ())
            after_replies = (self._sends_after_replies(state, replies) for state in members(states))
            if any(sent & wanted for sent in after_replies) or sends & wanted:
                path = next(path for path, sent in self._paths(reports, replies) if sent & wanted)
                # A path has ticks as they are, and messages by their numbers.
                values = self.system.signals.values
                events = [values[step] if isinstance(step, int) else step for step in path]
                needed = sum({1 << step for step in path if isinstance(step, int)})
                return needed, [Restart(self.coordinator.name), *events]
        raise InternalError(f"no round of {self.coordinator.name} explains one of its messages")

    def _paths(
        self, reports: EventNumbers, replies: EventNumbers
    ) -> Iterator[tuple[EventPath, Bits]]:
        """Yield the inputs of each round on these reports, with messages that those inputs cause.

        Each round comes first without any reply, and then with each series of replies that sends.
        """
        for path, sends, state in self._rounds(reports):
            yield path, sends
            for more, sent in self._replies(state, replies):
                yield (*path, *more), sent

    def _reports_and_replies(self, inbox: Bits) -> tuple[tuple[EventNumbers, ...], EventNumbers]:
        """Split an inbox into the reports, grouped by sender and kind, and the replies."""
        groups: dict[tuple[Address, str], list[int]] = {}
        replies = []
        for event in members(inbox):
            sender, kind, subject = _group_of(self.system.signals.values[event].arrival)
            if subject is None:
                groups.setdefault((sender, kind), []).append(event)
            else:
                replies.append(event)
        return tuple(tuple(groups[key]) for key in sorted(groups, reverse=True)), tuple(replies)

    def _play_all_rounds(
        self, chosen: EventNumbers, groups: tuple[EventNumbers, ...]
    ) -> tuple[Bits, Bits]:
        """Run all rounds that have the `chosen` reports, and at most one from each of `groups`.

        Return all messages that the rounds send up to their ticks, and the states after the ticks.
        """
        if groups:
            choices = (chosen, *((*chosen, choice) for choice in groups[0]))
            results = [self._results_of_rounds(choice, groups[1:]) for choice in choices]
        else:
            results = self._masked_rounds(chosen)
        if not results:
            # `_masked_rounds` could not use its cache, so run the rounds on the real reports.
            results = [(sent, 1 << state) for _, sent, state in self._rounds(chosen)]
        sends = states = 0
        for sent, reached in results:
            sends |= sent
            states |= reached
        return sends, states

    def _masked_rounds(self, reports: EventNumbers) -> list[tuple[Bits, Bits]]:
        """Return the messages and the next state for each tick after these reports, from a cache.

        A tick reads few fields of the inventories, so it runs only if no earlier tick has read the
        same values. The result is empty if that cache cannot be used.
        """
        # The cache covers a single tick, and does not test for durable state after each report.
        if self.coordinator.rounds.repeats > 1 or self.coordinator.crashed.DURABLE:
            return []
        masked = [self._masked_report(report) for report in reports]
        if not self._by_reads.is_usable:
            return []
        shapes = tuple([report.shape for report in masked])
        entries = [entry for report in masked for entry in report.entries]
        results = []
        for tick_index, tick in enumerate(self.coordinator.ticks):
            result = self._by_reads.find((shapes, tick_index), entries)
            if result is None:
                stand_ins = [stand_in for report in masked for stand_in in report.stand_ins]
                play = partial(self._tick, *self._state_after_masked_reports(reports), tick)
                result = self._by_reads.call((shapes, tick_index), stand_ins, play)
            if result is None:
                return []
            sends, _ = result
            # A stand-in may have caused the failure, so let the real reports decide.
            if sends & self.system.failure:
                return []
            results.append(result)
        return results

    def _mask_report(self, event: int) -> _MaskedReport:
        """Put stand-ins into the report with this number, if it is an inventory."""
        arrival = self.system.signals.values[event].arrival
        inventory = arrival.message
        if not isinstance(inventory, Inventory):
            return _MaskedReport(arrival, shape=event)
        keys = sorted(inventory.copies)
        entries = tuple(inventory.copies[key] for key in keys)
        stand_ins = tuple(StandIn(entry, self._by_reads) for entry in entries)
        copies: Any = Map(zip(keys, stand_ins, strict=True))
        # The first event that agrees in all but the entries gives the shape its number.
        all_but_entries = arrival.sender, replace(inventory, copies=Map()), *keys
        shape = self._shapes.setdefault(all_but_entries, event)
        masked = arrival._replace(message=replace(inventory, copies=copies))
        return _MaskedReport(masked, shape, entries, stand_ins)

    def _receive_masked_reports(self, reports: EventNumbers) -> tuple[Node, Bits]:
        """Like `_receive_reports`, but the role gets the inventories with stand-ins in them."""
        if not reports:
            return self._state_after_reports(())
        node, sends = self._state_after_masked_reports(reports[:-1])
        node, sent = self._step(node, self._masked_report(reports[-1]).arrival)
        return node, sends | sent

    def _tick(self, node: Node, sends: Bits, tick: Fire) -> tuple[Bits, Bits]:
        """Run one tick. Return `sends` plus the tick's messages, and the next state as a set."""
        self.coordinator.check_limits()
        self.coordinator.ticked += 1
        node, sent = self._step(node, tick)
        return sends | sent, 1 << self._number(node)

    def _rounds(self, reports: EventNumbers) -> Iterator[tuple[EventPath, Bits, int]]:
        """Run the round on these reports with each possible tick, up to `repeats` times in a row.

        After each tick, yield the inputs so far, the messages sent so far, and the state's number.
        """
        self.coordinator.check_limits()
        for tick in self.coordinator.ticks:
            node, sends = self._state_after_reports(reports)
            path: EventPath = (*reports, tick)
            restarted, _ = self._state_after_reports(())
            seen = [restarted]
            for count in range(1, self.coordinator.rounds.repeats + 1):
                # The first time, `node` has received the reports already, and only ticks.
                for event in path[-1:] if count == 1 else path:
                    node, sent = self._step(node, event)
                    sends |= sent
                self.coordinator.ticked += 1
                yield path * count, sends, self._number(node)
                # From a state that it has had before, the role would only repeat itself.
                if node in seen:
                    break
                seen.append(node)

    def _receive_reports(self, reports: EventNumbers) -> tuple[Node, Bits]:
        """Return the role's state after a restart and these reports, and what it has sent."""
        if not reports:
            return self._step(self.coordinator.crashed, Restart(self.coordinator.name))
        node, sends = self._state_after_reports(reports[:-1])
        node, sent = self._step(node, reports[-1])
        self.coordinator.require_nothing_durable(node)  # it may restart before its next tick
        return node, sends | sent

    def _hear_all_replies(self, state: int, replies: EventNumbers) -> Bits:
        """Return all that the role can send from a state, if it gets these replies in any order."""
        sends = 0
        for _, sent in self._replies(state, replies):
            sends |= sent
        return sends

    def _replies(self, start: int, replies: EventNumbers) -> Iterator[tuple[EventPath, Bits]]:
        """Search breadth first through the states that these replies lead to, in any order.

        For each step that sends something, yield the replies up to that step, and what it sends.
        """
        self.coordinator.check_limits()
        paths: dict[int, EventPath] = {start: ()}
        queue = [start]
        for state in queue:  # The loop also visits the states that it appends.
            for reply in replies:
                after, sent = self._state_after_reply(state, reply)
                if sent:
                    yield (*paths[state], reply), sent
                if after not in paths:
                    paths[after] = (*paths[state], reply)
                    queue.append(after)
            if len(queue) > MOST_STATES:
                raise EndlessError(self.coordinator.name, [self._states[each] for each in queue])

    def _receive_reply(self, state: int, reply: int) -> tuple[int, Bits]:
        """Return the number of the role's state after one reply, and the messages that it sends."""
        node, sent = self._step(self._states[state], reply)
        return self._number(node), sent

    def _number(self, node: Node) -> int:
        """Return the number of a state of the role. A new state gets the next number."""
        number = self._numbers.setdefault(node, len(self._states))
        if number == len(self._states):
            self.coordinator.require_nothing_durable(node)
            self._states.append(node)
        return number

    def _step(self, node: Node, event: int | Arrival | Fire | Restart) -> tuple[Node, Bits]:
        """Run the real role on one event, or its number. Return the next state and the messages.

        If the role fails, the step sends the system's marker `failure` instead.
        """
        system, name = self.system, self.coordinator.name
        happening = system.signals.values[event].arrival if isinstance(event, int) else event
        self.coordinator.calls += 1
        try:
            after, sends = take_step(system.scope.wiring, node, Offer(happening, None))
            sent = 0
            for send in sends:
                sent |= self._events_of_send(send)
        except KeyboardInterrupt, MemoryError:
            raise
        except Exception, SystemExit:  # noqa: BLE001 - the replay reports the error
            return node, system.failure
        except BaseException as error:  # a role was stopped in an endless loop: do not replay it
            raise model_error_from(name, error) from error
        return (after, sent) if isinstance(after, type(node)) else (node, system.failure)

    def _post_if_relevant(self, send: Send) -> Bits:
        """Return the events for a message that the role sends, unless it is for another slice.

        This slice has seen only a part of the reports, so what the role sends about other segments
        may be wrong here.
        """
        to, message = send
        return (
            self.system.post(self.coordinator.name, to, message) if self._is_about(message) else 0
        )
