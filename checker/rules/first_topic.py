"""The topic, range and brokers with which the proofs and the models begin."""

from collections.abc import Mapping

from malachi_model.checker.rules.rules import NOW
from malachi_model.reference import vnodes
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    RangeId,
    SegmentId,
    Sequence,
    TopicName,
)

TOPIC = TopicName("t")
RANGE = RangeId(TOPIC, Sequence(0))
BROKERS = (Broker("b1"), Broker("b2"), Broker("b3"))


def segment_of(seq: int) -> SegmentId:
    """Return the id of the segment with this sequence number in the scope's range."""
    return SegmentId(RANGE, Sequence(seq))


def first_view(bits: int = 1) -> View:
    """Return a control plane that lists the topic with its first range, and no segment."""
    return vnodes.command(vnodes.single(), CreateTopic(TOPIC, bits), NOW)[0]


def rack_attributes(places: Mapping[str, str]) -> Map[Broker, Attributes]:
    """Return the broker attributes for a mapping from broker names to racks."""
    return Map({Broker(name): Map({"rack": rack}) for name, rack in places.items()})


FOUR_BROKERS = (*BROKERS, Broker("b4"))
TWO_RACKS = rack_attributes({"b1": "a", "b2": "a", "b3": "b", "b4": "b"})
