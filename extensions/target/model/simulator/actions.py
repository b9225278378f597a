"""What can happen in the simulated network. A run is a list of these actions.

The roles are deterministic, so the actions are the only choices in a run, and replaying the list
gives the same run again. For example, `Ask` puts a client's request in flight, `Deliver` hands the
request to a frontend, and the frontend's own messages then stay in flight until a later `Deliver`
or `Drop` names them.
"""

from dataclasses import dataclass
from typing import Literal, NamedTuple

from malachi_model.reference.target.messages import Message, Operation
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.vocabulary import Broker, SegmentId, TopicName


class MessageId(NamedTuple):
    """Names a message in flight, as in: the second `Append` that f1 has sent to b1."""

    sender: Address
    to: Address
    kind: str
    number: int


class Envelope(NamedTuple):
    """A message in flight."""

    id: MessageId
    message: Message


def segment_id_in(message: object) -> SegmentId | None:
    """Return the segment that a message is about. It has either the whole segment, or its id."""
    subject = getattr(message, "segment_id", None) or getattr(message, "segment", None)
    subject = getattr(subject, "id", subject)
    return subject if isinstance(subject, SegmentId) else None


Interruption = Literal["timeout", "restart"]
"""What keeps a client from seeing the reply to its request."""


@dataclass(frozen=True, slots=True)
class Ask:
    """A client sends a request to a frontend."""

    request: RequestId
    frontend: Address
    operation: Operation
    """What the application wants. The client decides what it sends for that: see `clients`."""
    after: Interruption | None = None
    """How the client's previous request has ended. By default with its reply, if it has one."""
    is_retry: bool = False
    """Whether the client sends it of its own accord, for the operation of its previous request."""


@dataclass(frozen=True, slots=True)
class Deliver:
    """A message arrives. A stopped node does not get it."""

    id: MessageId
    is_repeated: bool = False
    """Whether a duplicate stays in flight."""
    is_old: bool = False
    """Whether it is a further duplicate of any earlier message. What is in flight stays so."""


@dataclass(frozen=True, slots=True)
class Drop:
    """A message is lost."""

    id: MessageId


@dataclass(frozen=True, slots=True)
class Fire:
    """A node's timer fires, and its failure detector suspects these brokers."""

    node: Address
    suspects: frozenset[Broker] = frozenset()


@dataclass(frozen=True, slots=True)
class Stop:
    """A node crashes. It keeps what is durable."""

    node: Address
    is_final: bool = False
    """Whether it dies for good. The disk of such a broker is lost."""


@dataclass(frozen=True, slots=True)
class Restart:
    """A node starts again. One that is running crashes first."""

    node: Address


@dataclass(frozen=True, slots=True)
class LoseDisk:
    """A broker loses its disk, and starts again with a blank one."""

    broker: Broker


@dataclass(frozen=True, slots=True)
class DamageCopy:
    """A running store loses the records and the fence of one copy, and is told so."""

    broker: Broker
    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class Elapse:
    """Time passes."""

    ms: int


@dataclass(frozen=True, slots=True)
class SetClock:
    """A node's clock is ahead of the true time by so much from now on, or behind it."""

    node: Address
    skew_ms: int


Fault = Stop | Restart | LoseDisk | DamageCopy
"""The faults of a node, which a scope can list and a counterexample's story mentions.

A lost, late or repeated message is not among them, and neither is a wrong clock.
"""
Action = Ask | Deliver | Drop | Fire | Fault | Elapse | SetClock


class Producer(NamedTuple):
    """One of the producers that compete for a range in a liveness phase."""

    frontend: Address
    start: int
    """After how many message delays it sends its first batch."""


@dataclass(frozen=True, slots=True)
class Serve:
    """The plan of a liveness phase. It plays the same way whenever it begins in the same state."""

    seed: int
    names: tuple[TopicName, ...]
    kinds: tuple[str, ...] = ()
    """The kinds of requests that clients make beside produces."""
    busy_rounds: int = 1
    """In how many rounds clients make requests at the same time."""
    keeps_writing: bool = False
    """Whether a producer writes in each later round too."""
    cuts_off_a_primary: bool = False
    """Whether a frontend then has to get past a primary that runs, and whose links stay cut."""
    limits_links: bool = False
    """Whether a consumer then has to make progress on links of the least capacity."""
    demands_causes: bool = True
    """Whether a needless seal, move or message is a violation, although it does no harm."""
    begins_idle: bool = False
    """Whether the coordinators have to finish their backlog before any client sends a request."""
    heals_under_load: bool = False
    """Whether a copy is then damaged, and has to be healed while producers keep writing."""
    serves_a_crowd: bool = False
    """Whether several producers then compete for one range, and none may time out."""
    suspects_a_live_broker: bool = False
    """Whether the cluster then has to come to rest, while some nodes suspect a live broker."""
    retires_brokers: bool = False
    """Whether an operator finally retires all the live brokers that the cluster lets go."""
    varies_order: bool = False
    """Whether simultaneous messages arrive in the order of random, lasting speeds of the links."""
    adds_a_vnode: bool = False
    """Whether a vnode joins late in the grace period, which must not put healing off."""
    crowd_pause: int | None = None
    """How many message delays a crowd's producers wait after a reply. None lets the seed decide."""
    crowd: tuple[Producer, ...] | None = None
    """The producers that compete. None lets the seed decide."""
    slow_frontends: tuple[Address, ...] | None = None
    """The frontends whose messages arrive after all simultaneous ones, the slowest last."""
    mistaken_frontend: Address | None = None
    """The frontend that suspects a live broker. None lets the seed decide who does."""
    tries_new_requests: bool = True
    """Whether clients also send the requests that an edit has added, or given a new field."""
    is_random: bool = True
    """If not, the seed is unused: messages keep their order, and each open choice is the first."""
