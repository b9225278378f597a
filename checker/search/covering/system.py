"""What the covering search is told of a system, and the numbers by which both name things.

The network keeps every message that was ever sent, and a lost message is one that is never taken.
A *ghost* is what the judges remember. No node reads it, and a step changes it by a *note*.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, Protocol

Bits = int
"""A set of small numbers: the number n is in it if bit n is set."""


def members(bits: Bits) -> Iterator[int]:
    """Yield the numbers of a set, the lowest first."""
    while bits:
        lowest = bits & -bits
        yield lowest.bit_length() - 1
        bits ^= lowest


class Signals:
    """Numbers the events and the notes of a system, in the order in which they turn up."""

    def __init__(self) -> None:
        self.values: list[Any] = []
        self.events_for: defaultdict[Hashable, Bits] = defaultdict(int)
        self.notes: Bits = 0
        self._numbers: dict[Hashable, int] = {}

    def event(self, node: Hashable, value: Hashable) -> Bits:
        """Return the set of one event that a node can take, such as the arrival of a message."""
        bit = self._bit((node, value), value)
        self.events_for[node] |= bit
        return bit

    def note(self, value: Hashable) -> Bits:
        """Return the set of one note."""
        bit = self._bit((value,), value)
        self.notes |= bit
        return bit

    def _bit(self, key: Hashable, value: Hashable) -> Bits:
        number = self._numbers.setdefault(key, len(self.values))
        if number == len(self.values):
            self.values.append(value)
        return 1 << number


class Stateless(Protocol):
    """A node that can always return to its first state, and so needs no state in the search."""

    def sends(self, inbox: Bits) -> Bits:
        """Return all that it can send, given these events. More events never give less."""

    def way_to(self, inbox: Bits, wanted: Bits) -> tuple[Bits, Sequence[Any]]:
        """Return the events that it needs to send one message, and all that it does for that."""


class System(Protocol):
    """The nodes, as pure functions."""

    signals: Signals
    first_states: Mapping[Any, Hashable]
    stateless: Mapping[Any, Stateless]
    first_events: Bits
    """The messages in flight at the start, and any other event that is always possible."""

    def step(self, node: Any, state: Any, event: Any) -> tuple[Hashable, Bits]:  # noqa: ANN401 - the system's own values
        """Return a node's next state, and the step's *label*: its messages and at most one note."""

    def traits(self, state: Any) -> Iterable[Hashable]:  # noqa: ANN401 - as above
        """Return what a wide search must not blur of a node's state, if it joins two states.

        Any answer is sound. Fewer traits add runs that cannot happen, and save states.
        """


class Phase(Protocol):
    """Says which signals matter under a ghost. It is hashable, and many ghosts share one."""

    def is_seen(self, note: Any) -> bool:  # noqa: ANN401 - as above
        """Whether a note may change the ghost. False is a promise that it does not."""

    def is_binding(self, event: Any) -> bool:  # noqa: ANN401 - as above
        """Whether a wide search remembers that the sender of this message has taken its step.

        Any answer is sound. False adds runs that cannot happen, and saves states.
        """

    def essence(self, traits: frozenset[Any]) -> Hashable:
        """Return what matters now of the traits of a node's set. Any answer is sound."""


class Outlook(NamedTuple):
    """What the search needs to know of a ghost."""

    offers: Bits
    """The events that it allows beside messages. A step on one has a note that is seen."""
    phase: Phase
    rank: int
    """Lower ranks are searched first. It is fastest if each note raises the rank."""


class Ghosts(Protocol):
    """The ghosts of a system, by number. The first has the number 0."""

    def after(self, ghost: int, note: int) -> int:
        """Return the ghost after a step with the note of this number."""

    def outlook(self, ghost: int) -> Outlook:
        """Return what follows from a ghost."""


class EndlessError(Exception):
    """A node has so many states or messages that they are unlikely to end, as with a counter."""

    def __init__(self, node: Hashable, values: Sequence[Any]) -> None:
        super().__init__(node)
        self.node = node
        self.values = values
        """The states or the events of which there are too many."""
