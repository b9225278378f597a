"""The audit's test of service: faults end, stopped brokers stay down, and all must be served."""

from collections.abc import Iterator
from itertools import chain, combinations

from malachi_model.checker.model.cluster.cluster import Cluster, act
from malachi_model.checker.model.cluster.state import Setup
from malachi_model.checker.model.promises import facts
from malachi_model.reference import vnodes
from malachi_model.reference.vnodes import View
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker

Lines = Iterator[str]


@act("service is due")
def demand_service(cluster: Cluster) -> None:
    """Tell the observer that from now on each frontend must serve all records and requests."""
    ranges = frozenset(vnodes.merged(cluster.control).ranges)
    cluster.report(facts.ServiceDue(ranges, cluster.surroundings.now))


class Service:
    """The script lines that lead from the end of a run to its reads and writes without excuses."""

    def __init__(self, setup: Setup, control: View, down: frozenset[Broker]) -> None:
        self.setup, self.down = setup, down
        self._listed = vnodes.merged(control)
        choices = chain.from_iterable(
            combinations(sorted(down), count) for count in range(len(down) + 1)
        )
        self.needed = next((it for it in choices if self._can_serve(down - {*it})), (*down,))
        """The fewest brokers that have to come back, so that all can be served."""

    def _can_place(self, down: frozenset[Broker]) -> bool:
        """Return whether the live brokers cover enough racks to place a new segment."""
        options = self.setup.options
        live = [each for each in options.brokers if each not in down]
        racks = {options.broker_attributes.get(each, Map()).get("rack") for each in live}
        return bool(live) and len(racks) >= (options.min_domains or 0)

    def _can_serve(self, down: frozenset[Broker]) -> bool:
        """Return whether segments can be placed, and each nonempty one has a live majority."""
        sets = (each.replica_set for each in self._listed.segments.values() if each.length != 0)
        return self._can_place(down) and all(
            2 * len(down.intersection(each)) < len(each) for each in sets if each
        )

    def _can_write(self) -> bool:
        """Return whether segments can be placed, and each head has half its replicas up."""
        sets = (each.replica_set for each in self._listed.segments.values() if each.length is None)
        return self._can_place(self.down) and all(
            2 * len(self.down.intersection(each)) <= len(each) for each in sets
        )

    def _recovery_lines(self, down: frozenset[Broker]) -> Lines:
        """Yield the script lines that announce the live brokers and run the background jobs."""
        first, brokers = self.setup.frontends[0], self.setup.options.brokers
        live = " ".join(each for each in brokers if each not in down)
        for name in self.setup.frontends if brokers[1:] else ():
            yield f"{name} hears that the brokers are {live}"
        yield "things settle"
        yield from [f"{first} fails over"] if down else ()
        yield f"{first} looks for orphaned fences"
        yield from [f"{first} heals"] if down else ()
        yield "things settle"

    def before_reads(self) -> Lines:
        """Yield the lines after which every frontend must serve every record."""
        if self.needed and self._can_write():  # the failover meets the state that the run has left
            yield f"{self.setup.frontends[0]} fails over"
        yield from (f"{each} comes back" for each in self.needed)
        yield from self._recovery_lines(self.down.difference(self.needed))
        yield "service is due"

    def before_writes(self) -> Lines:
        """Yield the script lines that stop the brokers which came back only for the reads."""
        if self.needed and self._can_write():
            yield from (f"{each} stops" for each in self.needed)
            yield from self._recovery_lines(self.down)
            yield "service is due"

    def after_writes(self) -> Lines:
        """Yield the lines that bring all brokers back, after which everything is read again."""
        if self.down:
            yield "all brokers come back"
            yield from self._recovery_lines(frozenset())
            yield "service is due"
