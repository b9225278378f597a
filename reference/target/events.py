"""What makes a role take a step. All that a node learns of the world comes in these events."""

from dataclasses import dataclass
from typing import Generic, TypeVar

from malachi_model.reference.target.values import Address
from malachi_model.spec.vocabulary import Broker, SegmentId

Message_co = TypeVar("Message_co", covariant=True)


@dataclass(frozen=True, slots=True)
class Delivery(Generic[Message_co]):
    """A message arrives."""

    sender: Address
    message: Message_co
    now: int
    """The receiver's clock in milliseconds, which may be wrong."""


@dataclass(frozen=True, slots=True)
class Tick:
    """A node's one timer fires. The node then repeats whatever has not been answered."""

    now: int
    suspects: frozenset[Broker] = frozenset()
    """The brokers that the node's failure detector takes for dead, rightly or not."""


@dataclass(frozen=True, slots=True)
class Start:
    """A node starts. Of its state, only the fields that its class names in `DURABLE` are left."""

    fresh_id: int
    """An id that no disk of this broker has had. A store formats an empty disk with it."""


@dataclass(frozen=True, slots=True)
class Damage:
    """A store finds, as by a checksum, that a copy has lost records or its fence."""

    segment_id: SegmentId
