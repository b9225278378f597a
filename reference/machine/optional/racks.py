"""Brokers that change racks. With the setting `racks`, each begins in a rack of its own."""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from malachi_model.reference.machine import invariants
from malachi_model.reference.machine.state import State, require
from malachi_model.reference.vnodes import View
from malachi_model.spec.additions import Usage
from malachi_model.spec.commands import Command, RegisterSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import Broker

APART = "abcdefghi"
"""A *layout* has a letter for the rack of b1, one for b2, and so on. The rest have no label."""


@dataclass
class WithRacks(State):
    """A state that remembers what each frontend was told about the racks."""

    layouts: Map[str, str] = Map()
    crowded: frozenset[str] = frozenset()
    """The frontends that have placed a segment in too few racks."""

    def tell(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Apply a command, and judge where it places a segment."""
        if isinstance(command, RegisterSegment):
            frontend, options = self.step.frontend, self.front.options
            least = min(len(command.replica_set), _racks_of(self, frontend, options.brokers))
            if options.placement_policy == "hard":
                least = max(least, options.min_domains or 0)
            if options.spread_by and _racks_of(self, frontend, command.replica_set) < least:
                self.crowded |= {frontend}
        return super().tell(view, command)


def relabel(state: WithRacks, layout: str) -> None:
    """A frontend learns in which racks the brokers are now."""
    frontend = state.step.frontend
    require(state.front.options.spread_by and layout != state.layouts.get(frontend, APART))
    labels = zip(state.constants.brokers, layout, strict=False)
    attributes = Map({broker: Map({"rack": rack}) for broker, rack in labels})
    state.front = state.rules.set_broker_attributes(state.front, attributes)
    state.layouts = state.layouts.set(frontend, layout)


def _racks_of(state: WithRacks, frontend: str, brokers: Iterable[Broker]) -> int:
    """Count the racks of some brokers, as a frontend was told. Those without a label share one."""
    layout = state.layouts.get(frontend, APART)
    labels = dict(zip(state.constants.brokers, layout, strict=False))
    return len({labels.get(broker) for broker in brokers})


def settled(original: Callable[[State], State], state: State) -> State:
    """Each broker gets a rack of its own again, so that a segment can be placed."""
    return original(invariants.run(state, state.constants.frontends, relabel, APART))


def segments_are_spread(state: WithRacks) -> str | None:
    """A new segment spans as many racks as it can, and no fewer than a hard policy demands."""
    return f"{min(state.crowded)} placed a segment in too few racks" if state.crowded else None


def crowded_segments_are_counted(state: WithRacks) -> str | None:
    """A frontend counts the segments in too few racks, in its view and at the control plane."""
    rules = state.rules
    for frontend, front in sorted(state.frontends.items()):
        own = rules.metadata(front), rules.domain_violations(front)
        true = state.metadata, rules.domain_violations_over(front, state.control)
        for metadata, counts in own, true:
            crowded = Counter(
                it.range_id.topic
                for it in metadata.segments.values()
                if _racks_of(state, frontend, it.replica_set) < (front.options.min_domains or 0)
            )
            if dict(counts) != crowded:
                return f"{frontend} miscounts the segments that span too few racks"
    return None


SPONTANEOUS = {relabel: [("aaab",), ("aabc",), ("abab",), ("a",), ("",)]}
ALWAYS = (segments_are_spread, crowded_segments_are_counted)
USAGE = {relabel: Usage(needs=("racks",))}
