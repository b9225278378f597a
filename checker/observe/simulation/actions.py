"""Turns each action of a schedule into script lines, which `checker.model.cluster` executes.

An action looks at the cluster's state when it begins, and then yields lines such as `f1 refreshes`.
An integer between the lines is a pause in milliseconds.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import combinations
from string import ascii_lowercase

from malachi_model.checker.model.cluster.state import GROUPS, POLICIES, range_name, segment_name
from malachi_model.checker.observe.simulation.implementations import BROKERS
from malachi_model.checker.observe.simulation.schedule import OF_NODES, WORK, Dice
from malachi_model.checker.observe.simulation.simulator import RACKS, WINDOW, Simulation
from malachi_model.reference import coordinating, vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.keyspace import are_buddies
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import Broker, Cursor, RangeId, Segment, SegmentId, State

Lines = Iterator[str | int]
KEYS = "01234_"
CONSUMERS = ("consumer 1", "consumer 2")
SLOW = "consumer 3"
RANGES = 12
"""A topic is no longer split or merged once its range numbers reach this limit."""


class Actions:
    """The random actions of a simulated run, such as a write, a split or a restart.

    Each action takes a frontend's name and a random generator, and yields script lines and pauses.
    """

    def __init__(self, cluster: Simulation) -> None:
        self.cluster = cluster
        self._records = 0
        self._listed = cluster.control, vnodes.merged(cluster.control)
        self._troubled: set[Broker] = set()
        self.emptied: dict[SegmentId, tuple[Broker, ...]] = {}
        """The former replicas of each segment whose replica set an operator emptied."""

    @property
    def listed(self) -> Metadata:
        """The control plane's metadata, merged over all its shards (vnodes)."""
        if (control := self.cluster.control) is not self._listed[0]:
            self._listed = control, vnodes.merged(control)
        return self._listed[1]

    @property
    def active_ranges(self) -> list[RangeId]:
        """The ranges that the control plane lists as active."""
        return sorted(each for each, one in self.listed.ranges.items() if one.state is State.ACTIVE)

    def records(self, keys: Iterable[str]) -> str:
        """Generate one new record name per key, and join them with spaces, as in `aa0 ab3`."""
        names = []
        for key in keys:
            number, letters = self._records, ""
            self._records += 1
            while number or len(letters) <= 1:
                number, letter = divmod(number, len(ascii_lowercase))
                letters = ascii_lowercase[letter] + letters
            names.append(letters + key)
        return " ".join(names)

    def _produce_line(self, name: str, dice: Dice) -> str:
        """Return the script line that produces a few records with random keys."""
        keys = [dice.pick(KEYS) for _ in range(dice.pick((1, 1, 2, 3)))]
        return f"{name} produces {self.records(keys)} to {dice.pick(self.cluster.setup.topics)}"

    def _read_line(self, name: str, segment: Segment, dice: Dice) -> str:
        """Return the script line that reads near the start of a segment."""
        at, most = max(0, segment.start_offset + dice.pick((-1, 0, 0, 1))), dice.pick((1, 2, 8))
        return f"{range_name(segment.range_id)} is read at {at} in a page of {most} through {name}"

    # Clients

    def write(self, name: str, dice: Dice) -> Lines:
        """Write records through `produce_plan`, pause, and then send the fences that are due."""
        yield from (self._produce_line(name, dice), dice.below(5), f"{name} fences")

    def produce(self, name: str, dice: Dice) -> Lines:
        """Write records through the call `produce`, which waits until its batches are answered."""
        yield from (f"{self._produce_line(name, dice)} and waits", f"{name} fences")

    def consume(self, name: str, dice: Dice) -> Lines:
        """Let a random consumer read one page of a random topic."""
        most, topic = dice.pick((1, 2, 3, 8)), dice.pick(self.cluster.setup.topics)
        yield f"{dice.pick(CONSUMERS)} reads a page of {most} in {topic} through {name}"

    def fetch(self, name: str, dice: Dice) -> Lines:
        """Read near the start of a random segment, up to three times."""
        listed = sorted(self.listed.segments.items())
        for _, segment in [dice.pick(listed) for _ in listed[:3]]:
            yield self._read_line(name, segment, dice)

    def history(self, name: str, dice: Dice) -> Lines:
        """Read all records of one topic or of all topics, if that costly check is due."""
        topic = dice.pick(self.cluster.setup.topics)
        what = "the whole history" if dice.one_in(3) else f"the history of {topic}"
        if self.cluster.is_check_due("histories"):
            yield f"{what} is read through {name}"

    def commit(self, name: str, dice: Dice) -> Lines:
        """Query a frontend, let a consumer read a page, and commit its position in one range."""
        one = dice.pick(self.active_ranges)
        yield f"{name} is asked"
        yield f"{CONSUMERS[0]} reads a page of 1 in {one.topic} through {name}"
        cursor = self.cluster.callers.cursors.get((CONSUMERS[0], one))
        at = "{}.{}".format(*cursor) if isinstance(cursor, Cursor) else "start"
        yield f"{name} commits {range_name(one)} at {at} for {GROUPS[0]}"

    # The servers around the frontends

    def tick(self, name: str, _dice: Dice) -> Lines:
        """Let a frontend send the fences of its pending rolls that are due."""
        yield f"{name} fences"

    def refresh(self, name: str, dice: Dice) -> Lines:
        """Refresh a frontend's view and recover its ranges, in one step or with a pause between."""
        if dice.one_in(2):
            yield f"{name} refreshes"
        else:
            yield from (f"{name} refreshes its view", dice.below(12), f"{name} recovers")

    def restart(self, name: str, _dice: Dice) -> Lines:
        """Restart a frontend."""
        yield f"{name} restarts"

    def clock(self, name: str, dice: Dice) -> Lines:
        """Let a frontend's clock jump."""
        yield f"the clock of {name} jumps by {dice.pick((-2 * WINDOW, WINDOW, 10 * WINDOW))}"

    # Operators

    def split(self, name: str, dice: Dice) -> Lines:
        """Split a random range wider than one key position, if its number is below `RANGES`.

        Sometimes a write races with the split, or a merge follows it.
        """
        blocks = self.listed.ranges
        wide = [
            each for each in self.active_ranges if blocks[each].key_end - blocks[each].key_start > 1
        ]
        if wide and (one := dice.pick(wide)).seq < RANGES:
            yield f"{name} splits {range_name(one)}"
            if dice.one_in(3):
                yield from (3 + dice.below(6), self._produce_line(name, dice))
            if dice.one_in(4):
                yield 40
                yield from self.merge(name, dice)

    def merge(self, name: str, dice: Dice) -> Lines:
        """Merge two random active ranges, usually halves of one key interval, if there are any."""
        blocks, is_careless = self.listed.ranges, dice.one_in(8)
        pairs = [
            f"{range_name(one)} and {range_name(other)}"
            for one, other in combinations(self.active_ranges, 2)
            if one.topic == other.topic and other.seq < RANGES
            if is_careless or are_buddies(blocks[one], blocks[other])
        ]
        if pairs:
            yield f"{name} merges {dice.pick(pairs)}"

    def configure(self, name: str, dice: Dice) -> Lines:
        """Change the racks, bind a topic to a policy, or try to create an existing topic."""
        topic = dice.pick(self.cluster.setup.topics)
        racks = dice.pick(("a a a a", "a b a b", RACKS, RACKS))
        policy = dice.pick((*sorted(POLICIES), "x", "nothing"))
        lines = (f"hears that the racks are {racks}", f"binds {topic} to {policy}")
        yield f"{name} {dice.pick((*lines, f'creates {topic} in vain'))}"

    def inspect(self, name: str, _dice: Dice) -> Lines:
        """Query a frontend's state, as a dashboard would."""
        yield from (f"{name} is inspected", f"{name} is asked")

    def move(self, name: str, dice: Dice) -> Lines:
        """Move a segment's replica to another broker, or remove all its replicas for a while."""
        listed = sorted(pair for pair in self.listed.segments.items() if pair[1].replica_set)
        if not listed:
            return
        segment_id, segment = dice.pick([*listed, *listed[-1:] * len(listed)])
        replicas, where = segment.replica_set, segment_name(segment_id)
        spare = [each for each in self.cluster.live if each not in replicas]
        if dice.one_in(4) and self.cluster.run.schedule.shape.is_defensive:
            self.emptied[segment_id] = replicas
            yield from (f"{name} tries to move {where} to nobody", dice.below(150))
            yield from self.restore(name)
        elif spare and segment.state is State.SEALED:
            yield f"{name} replaces {dice.pick(replicas)} by {spare[0]} in {where}"
        elif spare and len(replicas) > 1:
            yield f"{name} tries to move {where} to {' '.join((*replicas[:-1], spare[0]))}"

    def restore(self, name: str) -> Iterator[str]:
        """Yield the lines that give replicas back to segments whose replica sets were emptied."""
        for each, old in list(self.emptied.items()):
            if (segment := self.listed.segments.get(each)) and not segment.replica_set:
                holders = sorted(
                    one for one, log in self.cluster.copies(each).items() if log.records
                )
                replicas = old if set(holders) <= set(old) else holders
                yield f"{name} tries to move {segment_name(each)} to {' '.join(replicas)}"

    def migrate(self, _name: str, dice: Dice) -> Lines:
        """Mark a topic as migrating to another control plane shard, and later cancel that."""
        topic = dice.pick(self.cluster.setup.topics)
        yield f"{topic} is held by its vnode"
        yield from (dice.below(80), f"{topic} is released by its vnode")

    # Coordinators and brokers

    def sweep(self, name: str, dice: Dice) -> Lines:
        """[HEA-24] Roll a random topic's segments above a random age, then send the fences."""
        age, topic = dice.pick((0, 50)), dice.pick(self.cluster.setup.topics)
        yield f"{name} sweeps what is {age} old in {topic}"
        yield from (1 + dice.below(12), f"{name} fences")

    def expire(self, name: str, dice: Dice) -> Lines:
        """[HEA-23] Remove the expired segments, and then perhaps read at their former offsets."""
        limit = dice.pick(("older than 100", "older than 400", "more than 5 records"))
        before = self.listed.segments
        yield f"{name} expires what is {limit}"
        if gone := [before[each] for each in sorted(before) if each not in self.listed.segments]:
            yield self._read_line(name, dice.pick(gone), dice)
        active = self.active_ranges
        retired = sorted(each for each in self.listed.segments if each.range_id not in active)
        if retired and "restart" in self.cluster.run.schedule.shape.faults and dice.one_in(6):
            # A consumer is inside an ancestor that expires, and its frontend forgets the end.
            reads = f"{SLOW} reads a page of 1 in {retired[0].range_id.topic} through {name}"
            yield from (reads, f"{name} expires what is older than 0", f"{name} restarts", reads)

    def heal(self, name: str, dice: Dice) -> Lines:
        """[HEA-29] Run one round of the coordinator that repairs segments.

        It fails over from stopped primaries, looks for segments that are fenced but not sealed, and
        replaces lost replicas.
        """
        is_any_down = bool(self.cluster.surroundings.down)
        yield from (f"{name} fails over", 15) if is_any_down else ()
        yield f"{name} looks for orphaned fences"
        if is_any_down and self.cluster.is_check_due("healing"):
            yield f"{name} heals"
        if dice.one_in(3):
            yield f"{name} cuts overruns"

    def stop(self, name: str, dice: Dice) -> Lines:
        """Stop a broker, usually a primary, maybe after cutting it off; bring it back later."""
        primaries = dict(coordinating.orphaned_fence_candidates(self.listed, BROKERS))
        broker = dice.pick([*BROKERS, *list(primaries) * len(BROKERS)])
        is_told, is_healed, alone = dice.one_in(3), dice.one_in(2), dice.pick((0, 30, 100))
        if broker in self._troubled or len(self._troubled) > 1:
            return
        self._troubled.add(broker)
        led = [each for each, _ in primaries.get(broker, ())]
        if alone:
            yield f"{broker} is cut off from its followers"
            yield from (self._produce_line(name, dice), alone)
        yield f"{broker} stops"
        yield from self._announce_brokers(dice) if is_told else ()
        if is_healed:
            yield from self.heal(name, dice)
        elif alone:  # the broker stays a replica, with what it took alone
            yield f"{name} fails over"
        yield 20 + dice.below(400)
        if self.cluster.is_ending:
            return
        yield f"{broker} comes back"
        self._troubled.remove(broker)
        yield from self._announce_brokers(dice) if is_told else ()
        for each in led if alone else ():
            yield from self._reinstate_primary(name, broker, each, dice)

    def _reinstate_primary(
        self, name: str, broker: Broker, segment_id: SegmentId, dice: Dice
    ) -> Lines:
        """Make a former primary a segment's primary again, and read from it.

        This is done only if its copy has records beyond the segment's sealed end.
        """
        segment = self.listed.segments.get(segment_id)
        log = self.cluster.copies(segment_id).get(broker)
        if segment is None or log is None or broker not in segment.replica_set:
            return
        if (edge := edge_of(segment)) is not None and log.start < edge < log.end:
            replicas = " ".join((broker, *(it for it in segment.replica_set if it != broker)))
            yield f"{name} tries to move {segment_name(segment_id)} to {replicas}"
            yield self._read_line(name, segment, dice)

    def _announce_brokers(self, dice: Dice) -> Lines:
        """Tell each frontend, after a random delay, which brokers are up."""
        for name in self.cluster.setup.frontends:
            yield dice.below(6)
            yield f"{name} hears that the brokers are {' '.join(self.cluster.live)}"


ACTIONS: Mapping[str, Callable[[Actions, str, Dice], Lines]] = {
    name: getattr(Actions, name) for name in (*WORK, *OF_NODES)
}
