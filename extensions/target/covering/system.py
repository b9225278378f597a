"""The interface between the covering search and the system that it checks.

The system is a set of nodes on a *monotonic network*, as in specifications of Paxos. The network
keeps every message that was ever sent, and the receiver may take a message at any time and any
number of times. That models delay and duplication, and a lost message is one that is never taken.

The package uses these terms:

- An *event* is an input of one node, such as the arrival of a message, a tick or a fault. A node's
  *inbox* is the set of events that it can take now.
- A *history* is one value of the history variables, in which the invariants remember the past. No
  node reads the history, but the history decides which requests and faults are still possible.
- A *note* is what one step tells the history variables, such as "the client got its reply".
- A step's *label* is its output: the messages that it sends, and at most one note.
- A *wide* search is an over-approximation. It merges more states than the *exact* search does, and
  so may include runs that cannot happen.

Events and notes are together called *signals*. Signals, histories and the states of each node are
numbered, so that a set of them is an integer and a union or a subset test is one operation. For
example, if the signals 0 and 2 are messages and 3 is a note, the label 0b1101 has all three.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, Protocol

Bits = int
"""A set of small numbers: the number n is in it if bit n is set."""


def members(bits: Bits) -> Iterator[int]:
    """Yield the numbers of a set, the lowest first."""
    while bits:
        lowest = bits & -bits  # in two's complement, this keeps only the lowest set bit
        yield lowest.bit_length() - 1
        bits ^= lowest


class Signals:
    """Numbers the events and the notes of a system, in the order in which they turn up."""

    def __init__(self) -> None:
        self.values: list[Any] = []
        """The event or note that has each number."""
        self.events_for: defaultdict[Hashable, Bits] = defaultdict(int)
        """For each node, all events that are addressed to it."""
        self.notes: Bits = 0
        """The signals that are notes."""
        self._numbers: dict[Hashable, int] = {}
        """Each signal's number, by its key: (node, value) for an event, (value,) for a note."""

    def event(self, node: Hashable, value: Hashable) -> Bits:
        """Register an event of a node, and return the set that contains only this event."""
        bit = self._bit((node, value), value)
        self.events_for[node] |= bit
        return bit

    def note(self, value: Hashable) -> Bits:
        """Register a note, and return the set that contains only this note."""
        bit = self._bit((value,), value)
        self.notes |= bit
        return bit

    def _bit(self, key: Hashable, value: Hashable) -> Bits:
        """Return the bit for a key. A new key gets the next number, which stands for `value`."""
        number = self._numbers.setdefault(key, len(self.values))
        if number == len(self.values):
            self.values.append(value)
        return 1 << number


class Stateless(Protocol):
    """A node whose state the search does not track, because a restart always resets it.

    Old messages can reach the node again after a restart. What it can send therefore depends only
    on the messages that were ever sent to it.
    """

    def sends(self, inbox: Bits) -> Bits:
        """Return every message that the node can send if it may take the events in `inbox`.

        The search relies on two properties: the result is complete, and a larger inbox never gives
        a smaller result.
        """

    def run_that_sends(self, inbox: Bits, wanted: Bits) -> tuple[Bits, Sequence[Any]]:
        """Find a run of the node that sends the message `wanted`, for a counterexample.

        Return the part of `inbox` that the run uses, and the run's events in their order.
        """


class System(Protocol):
    """The nodes to be checked. Their steps must be pure functions, because they are cached."""

    signals: Signals
    first_states: Mapping[Any, Hashable]
    """The initial state of each node whose state the search tracks, by the node's name."""
    stateless: Mapping[Any, Stateless]
    first_events: Bits
    """The messages in flight at the start, and any other event that is always possible."""

    def step(self, node: Any, state: Any, event: Any) -> tuple[Hashable, Bits]:  # noqa: ANN401 - each system has its own types
        """Return a node's state after an event, and the messages and the note of that step."""

    def traits(self, state: Any) -> Iterable[Hashable]:  # noqa: ANN401 - the system's own type
        """Return the properties of a node's state that a wide search should keep apart.

        A wide search merges two of its states only if their nodes have the same traits. No result
        can make it miss a state. Fewer traits mean fewer states, but more false alarms.
        """


class Phase(Protocol):
    """Decides which steps the search has to keep apart, given the history so far.

    A phase is hashable. Many histories have the same phase, and then share cached results.
    """

    def is_visible(self, note: Any) -> bool:  # noqa: ANN401 - the system's own type
        """Whether a step with this note may change the history.

        The search ignores a note for which this returns False, so a wrong False can hide a bug.
        """

    def is_binding(self, event: Any) -> bool:  # noqa: ANN401 - the system's own type
        """Whether a wide search should remember that a message's sender has taken its step.

        For example, a follower that has confirmed a record must have stored it. If that message is
        not binding, the search also combines it with the follower's earlier states. That only adds
        runs, so no result can make the search miss a state.
        """

    def relevant_traits(self, traits: frozenset[Any]) -> Hashable:
        """Reduce the traits of a node's possible states to what matters in this phase.

        As with `System.traits`, the result only decides which states a wide search merges.
        """


class HistorySummary(NamedTuple):
    """What the search needs to know about one value of the history variables."""

    enabled: Bits
    """The events other than messages that are enabled, such as a client's next request.

    In an exact search, a step on such an event must have a visible note.
    """
    phase: Phase
    rank: int
    """Lower ranks are searched first. It is fastest if each note raises the rank."""


class Histories(Protocol):
    """The values that the history variables can take, by number. The initial value is number 0."""

    def after(self, history: int, note: int) -> int:
        """Return the number of the history after a step, given the number of that step's note."""

    def summary(self, history: int) -> HistorySummary:
        """Return the enabled events, the phase and the rank, given these history variables."""


class EndlessError(Exception):
    """A node has so many states or messages that it probably has an unbounded counter.

    This interrupts a saturation, whose states nobody has checked yet, although the counter may
    have caused a violation in them. A search with `ShallowNodeSets` can look for one.
    """

    def __init__(self, node: Hashable, values: Sequence[Any]) -> None:
        super().__init__(node)
        self.node = node
        self.values = values
        """The states or the events of which there are too many."""
