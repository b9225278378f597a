"""The calls that frontends make in a scope without stores. Each call (order) is made once."""

from dataclasses import dataclass

from malachi_model.checker.rules.first_topic import RANGE, TOPIC
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import (
    BindTopicPolicy,
    Command,
    CommitOffset,
    CommittedPosition,
    CreateTopic,
    DeleteSegment,
    DeleteTopic,
    RegisterSegment,
    SealSegment,
    SetSegmentReplicas,
)
from malachi_model.spec.maps import Map

OTHER = vocabulary.TopicName("u")
"""A second topic, owned by a different vnode than the topic `t`."""


@dataclass(frozen=True, slots=True)
class Create:
    """A call that a frontend is to make: create a topic."""

    topic: vocabulary.TopicName = OTHER
    bits: int = 1


@dataclass(frozen=True, slots=True)
class Commit:
    """A call that a frontend is to make: commit a group's position in a topic's first range."""

    position: CommittedPosition
    topic: vocabulary.TopicName = TOPIC


@dataclass(frozen=True, slots=True)
class Bind:
    """A call that a frontend is to make: bind a topic to a policy name."""

    policy: vocabulary.PolicyName | None
    topic: vocabulary.TopicName = TOPIC


@dataclass(frozen=True, slots=True)
class Delete:
    """A call that a frontend is to make: remove a segment."""

    segment_id: vocabulary.SegmentId


@dataclass(frozen=True, slots=True)
class Heal:
    """A call that a frontend is to make: send the commands that a coordinator has planned."""

    commands: tuple[Command, ...]


@dataclass(frozen=True, slots=True)
class Open:
    """A call that a frontend is to make: plan a batch of one record.

    This opens a segment if the frontend has no active one in its cache or its view.
    """

    topic: vocabulary.TopicName = TOPIC


@dataclass(frozen=True, slots=True)
class Sweep:
    """A call that a frontend is to make: request a roll of each segment past the age limit."""


@dataclass(frozen=True, slots=True)
class Members:
    """A call that tells a frontend the current list of brokers."""

    brokers: tuple[vocabulary.Broker, ...]


@dataclass(frozen=True, slots=True)
class Racks:
    """A call that tells a frontend the brokers' attributes, such as their racks."""

    attributes: Map[vocabulary.Broker, vocabulary.Attributes]


Order = Create | Commit | Bind | Delete | Heal | Open | Sweep | Members | Racks


def first_range(topic: vocabulary.TopicName) -> vocabulary.RangeId:
    """Return the first range of a topic."""
    return vocabulary.RangeId(topic, vocabulary.Sequence(0))


def describe(order: Order | Command) -> str:  # noqa: C901, PLR0911, PLR0912 # one case for each
    """Describe a frontend's call or a command as a verb phrase, to follow the sender's name."""
    match order:
        case Create(topic, bits) | CreateTopic(topic, bits):
            return f"creates {topic} with {1 << bits} positions"
        case Commit(position, topic):
            return f"commits {_format_position(position)} in {topic}"
        case CommitOffset(_, topic, positions):
            return f"commits {_format_position(positions[first_range(topic)])} in {topic}"
        case Bind(policy, topic) | BindTopicPolicy(topic, policy):
            return f"binds {topic} to {policy or 'no policy'}"
        case Delete(segment_id) | DeleteSegment(segment_id):
            return f"deletes {segment_in_words(segment_id)}"
        case SetSegmentReplicas(segment_id, brokers):
            return f"moves {segment_in_words(segment_id)} to {' '.join(brokers)}"
        case SealSegment(segment_id, length):
            return f"seals {segment_in_words(segment_id)} with length {length}"
        case RegisterSegment(_, segment_id, _, start):
            return f"registers {segment_in_words(segment_id)} at {start}"
        case DeleteTopic(topic):
            return f"deletes {topic}"
        case Heal(commands):
            return " and ".join(map(describe, commands))
        case Open(topic):
            return f"plans a batch for {topic}"
        case Sweep():
            return "looks for segments that are too old"
        case Members(brokers):
            return f"hears that the brokers are {' '.join(brokers)}"
        case Racks(attributes):
            known = (f"{broker} in {where['rack']}" for broker, where in attributes.items())
            return f"hears that {', '.join(sorted(known))}"
        case _:
            return order.tag


def segment_in_words(segment_id: vocabulary.SegmentId) -> str:
    """Return a segment's short name: `s1`, or `s1 of u` outside the default range."""
    short = f"s{segment_id.seq}"
    return short if segment_id.range_id == RANGE else f"{short} of {segment_id.range_id.topic}"


def _format_position(position: CommittedPosition) -> str:
    """Format a committed position: only a cursor's offset, or a word such as `start`."""
    return position if isinstance(position, str) else f"{position.offset}"
