"""The audit that ends a run: faults end, stopped brokers stay down, and all must be served."""

from collections import Counter
from collections.abc import Iterable
from itertools import chain, combinations

from malachi_model.checker.model.cluster.cluster import Cluster, act
from malachi_model.checker.model.cluster.situation import Lines, Situation, topic_suffix
from malachi_model.checker.model.cluster.state import TOPIC, Setup, Surroundings, Wipe, record_named
from malachi_model.checker.model.promises import facts
from malachi_model.reference import vnodes
from malachi_model.reference.vnodes import View
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker, Range, SegmentId

KEYS = "0123456789_-"


@act("service is due", "")
def demand_service(cluster: Cluster) -> None:
    """Tell the observer that from now on each frontend must serve all records and requests."""
    ranges = frozenset(vnodes.merged(cluster.control).ranges)
    cluster.report(facts.ServiceDue(ranges, cluster.surroundings.now))


class Service:
    """The script lines that lead from the end of a run to its reads and writes without excuses."""

    def __init__(
        self, setup: Setup, control: View, around: Surroundings, wipes: Iterable[Wipe] = ()
    ) -> None:
        down, self._wipes = around.down, tuple(wipes)
        self.setup, self.down, self.damaged = setup, down, around.damaged
        self._listed = vnodes.merged(control)
        choices = chain.from_iterable(
            combinations(sorted(down), count) for count in range(len(down) + 1)
        )
        self.needed = next((it for it in choices if self._can_serve(down - {*it})), (*down,))
        """The fewest brokers that have to come back, so that all can be served."""

    def _can_place(self, down: frozenset[Broker]) -> bool:
        """Return whether some brokers are not in `down`, on enough racks to place a segment."""
        options = self.setup.options
        live = [each for each in options.brokers if each not in down]
        racks = {options.broker_attributes.get(each, Map()).get("rack") for each in live}
        return bool(live) and len(racks) >= (options.min_domains or 0)

    def _can_serve(self, down: frozenset[Broker]) -> bool:
        """Return whether, without `down`, placement works and stored segments keep a majority."""
        if any(2 * len(down.intersection(it.replicas)) >= len(it.replicas) for it in self._wipes):
            return False  # [REP-24] the name of a deleted topic waits for its head's replicas
        return self._can_place(down) and all(
            2 * self._count_unusable(each, down) < len({*one.replica_set})
            for each, one in self._listed.segments.items()
            if one.length != 0 and one.replica_set
        )

    def _count_unusable(self, segment_id: SegmentId, down: frozenset[Broker]) -> int:
        """Return how many replicas of a segment are down or damaged."""
        replicas = {*self._listed.segments[segment_id].replica_set}
        return sum(each in down or (segment_id, each) in self.damaged for each in replicas)

    def _can_write(self) -> bool:
        """Return whether segments can be placed, and no head has a majority down or damaged."""
        return self._can_place(self.down) and all(
            2 * self._count_unusable(each, self.down) <= len(one.replica_set)
            for each, one in self._listed.segments.items()
            if one.length is None
        )

    def _recovery_lines(self, down: frozenset[Broker]) -> Lines:
        """Yield the script lines that announce live brokers, fail over, heal and settle."""
        first, brokers = self.setup.frontends[0], self.setup.options.brokers
        live = " ".join(each for each in brokers if each not in down)
        for name in self.setup.frontends if brokers[1:] else ():
            yield f"{name} hears that the brokers are {live}"
        yield "things settle"
        yield from [f"{first} fails over"] if down or self.damaged else ()
        yield f"{first} looks for orphaned fences"
        yield from [f"{first} heals"] if down else ()
        yield "things settle"

    def lines_before_reads(self) -> Lines:
        """Yield the lines that let the cluster recover, with as few brokers back as reads need."""
        if self.needed and self._can_write():  # the failover meets the state that the run has left
            yield f"{self.setup.frontends[0]} fails over"
        yield from (f"{each} comes back" for each in self.needed)
        yield from self._recovery_lines(self.down.difference(self.needed))
        yield "service is due"

    def lines_before_writes(self) -> Lines:
        """Yield the lines that stop the returned brokers again, if writes do not need them."""
        if self.needed and self._can_write():
            yield from (f"{each} stops" for each in self.needed)
            yield from self._recovery_lines(self.down)
            yield "service is due"

    def lines_after_writes(self) -> Lines:
        """If brokers are down, yield the script lines that bring them back and demand service."""
        if self.down:
            yield "all brokers come back"
            yield from self._recovery_lines(frozenset())
            yield "service is due"


def audit_lines(now: Situation, pages: str = "") -> Lines:
    """Yield the script lines that end a run: faults stop, and clients must be served.

    `pages` holds the words for the size of the consumers' pages, such as ` in pages of 16`.
    """
    names, listed = now.setup.frontends, now.listed
    first, last = names[0], names[-1]
    topics = sorted({TOPIC, *now.topics})
    creation = [] if TOPIC in now.topics else [f"{first} creates t"]
    unwiped = now.callers.wipes.items() if creation else ()
    wipes = [it for each, it in unwiped if each.range_id.topic == TOPIC]
    service = Service(now.setup, now.control, now.around, wipes)
    keys = {it: [_key_in(now, one) for at, one in now.active if at.topic == it] for it in topics}
    if creation:
        keys[TOPIC] = ["0"]
    reads = [f"a new consumer reads{topic_suffix(each, '')}{pages} through F" for each in topics]
    goes_on = [
        f"the consumer reads{pages}{topic_suffix(each, 'in')} through {last}" for each in topics
    ]
    asked = [*now.by_each_frontend(["F is asked"] if listed.committed else ())]
    yield from asked
    yield from _fault_ending_lines(now) if now.is_random_run else ()
    yield from () if wipes else creation
    yield from service.lines_before_reads()
    yield from (*creation, "things settle", "service is due") if wipes else ()
    yield from (*now.by_each_frontend(reads), *goes_on)
    if not now.callers.held:  # a waiting produce may open a segment on the brokers that returned
        yield from service.lines_before_writes()
    for number, name in enumerate(names):
        letter = "xyz"[number % 3] + "w" * (number // 3)
        yield from [f"{name} refreshes"] if name != first else ()
        for at, topic in enumerate(topics, 1):
            if records := " ".join(f"{letter * at}{key}" for key in keys[topic]):
                yield f"{name} produces {records}{topic_suffix(topic, 'to')} and waits"
            elif now.is_random_run:  # the topic is sealed
                yield f"{name} produces {letter * at}0{topic_suffix(topic, 'to')} and waits in vain"
    yield from service.lines_after_writes()
    yield from (*goes_on, *(each.replace("F", first) for each in reads))
    yield from asked or [f"{last} is asked"]
    yield from (f"{first} sweeps{topic_suffix(each, 'in')}" for each in topics)
    yield from ("things settle", f"{first} finds what is more than 0 records")
    yield from _retention_queries(now) if now.is_random_run else ()


def _retention_queries(now: Situation) -> Lines:
    """Yield the lines that try limits just around the final sizes of the two largest ranges.

    A limit by age follows. They remove nothing, and show a wrong size or date of a segment.
    """
    totals = Counter({each: len(now.setup.frontends) for each, _ in now.active})  # of the audit
    for each, one in (*now.sealed, *now.heads):
        held = (len(log.records) for log in now.copies(each).values())
        totals[each.range_id] += one.length or max(held, default=0)
    # A drawn record is a little larger than the record that a limit counts.
    limits = {total + more for total in sorted(totals.values())[-2:] for more in (0, 1)}
    first = now.setup.frontends[0]
    yield from (f"{first} finds what is more than {each} records" for each in sorted(limits))
    yield f"{first} finds what is older than {now.setup.window}"


def _key_in(now: Situation, block: Range) -> str:
    """Return the first character in `KEYS` that names a key in this range, or `0` if none does."""
    position = now.setup.options.position_fun
    places = {key: position(record_named(f"a{key}").key, block.keyspace_size) for key in KEYS}
    return next((key for key, at in places.items() if block.key_start <= at < block.key_end), "0")


def _fault_ending_lines(now: Situation) -> Lines:
    """Yield the lines that end partitions and migrations, and reset racks and policies."""
    options, first = now.setup.options, now.setup.frontends[0]
    yield from (f"{each} comes back" for each in sorted(now.around.isolated - now.down))
    yield from (f"{each} is released by its vnode" for each in sorted(now.listed.migrating))
    if options.spread_by:
        racks = " ".join(options.broker_attributes[each]["rack"] for each in options.brokers)
        yield from now.by_each_frontend([f"F hears that the racks are {racks}"])
        bound = (each for each in now.open_topics if now.listed.topics[each].policy)
        yield from (f"{first} binds {each} to nothing" for each in bound)
