"""Notes what each step of a run has touched, so that the run means the same on other rules.

A run is drawn and shrunk by position: "it misses b2 (2)" hits the second batch of a produce. If an
edit sends the batches in another order, the recorded rules would lose another batch there, and the
edit would be blamed for the difference. So a run that is saved or replayed names what it hits, as
in "it misses b2 for r1.s0".
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field

from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep
from malachi_model.checker.model.malachi.cluster.state import Task
from malachi_model.checker.model.malachi.guarantees.facts import Fact, Refused
from malachi_model.spec.vocabulary import RangeId, SegmentId

PartialProduces = dict[int, frozenset[RangeId]]
"""By the index of its step, the ranges that a produce of several keys reached before it failed."""


@dataclass(slots=True)
class Footprint:
    """What one step has touched."""

    in_flight: tuple[Task, ...] = ()
    """The messages that were under way before it."""
    segments: set[SegmentId] = field(default_factory=set)
    """The segments at which a fault could have hit it."""
    faults: list[str] = field(default_factory=list)
    """The faults that did hit it, each with its segment."""
    facts: Sequence[Fact] = ()


def named_steps(steps: Sequence[RunStep], footprints: Sequence[Footprint]) -> list[RunStep]:
    """Return the steps with their segments named, wherever an act has touched more than one."""
    played = list(zip(steps, footprints, strict=False))  # the audit has footprints too
    touched: defaultdict[int, set[SegmentId]] = defaultdict(set)
    for step, footprint in played:
        touched[step.act] |= footprint.segments
    named = []
    for step, footprint in played:
        faults = tuple(footprint.faults) if len(touched[step.act]) > 1 else step.faults
        named.append(step.by_segment(footprint.in_flight)._replace(faults=faults))
    return named


def partial_produces(footprints: Sequence[Footprint]) -> PartialProduces:
    """Return how far each failed produce of several keys has come.

    A produce ends at the first range that fails, and the order of its ranges is free. So two
    correct versions may store different records, even if the same fault hits the same batch.
    """
    return {
        index: frozenset(segment_id.range_id for segment_id in footprint.segments)
        for index, footprint in enumerate(footprints)
        if any(map(_refuses_several_keys, footprint.facts))
    }


def _refuses_several_keys(fact: Fact) -> bool:
    return isinstance(fact, Refused) and len({record.key for record in fact.records}) > 1


def have_stopped_alike(one: PartialProduces, other: PartialProduces) -> bool:
    """Return whether each produce that has failed in both runs has reached the same ranges."""
    return all(one[index] == other[index] for index in one.keys() & other.keys())
