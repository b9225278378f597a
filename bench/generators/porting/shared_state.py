"""Walks that show lists and maps which two values share, although only one of them may change.

For example, two siblings share their ancestors, or a discarded view shares a map with the kept one.
A new view hides such a mistake, because the adapter decodes it afresh. So the frontend gets one
view, and derives all others: it changes siblings alike, by its own calls or by a replay, and often
after an attempt that fails. In the end it reads everything again.
"""

from collections.abc import Iterator
from random import Random

from bench.generators.porting.tour import Tour
from malachi_model.checker.calls.calls import Kind
from malachi_model.checker.calls.environment import Injected
from malachi_model.reference.controlplane import segments_of
from malachi_model.spec import commands
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Failed
from malachi_model.spec.vocabulary import START, Cursor, Group, Offset, RangeId, TopicName

DEPTHS = range(2, 6)
"""How many ancestors the first siblings have. A list has spare room only at some lengths."""
GROUP, TOPIC = Group("g"), TopicName("t")
FAILURES: tuple[tuple[str, Kind], ...] = (
    ("produce_plan", "command"),
    ("produce", "command"),
    ("produce", "replicate"),
)


def shared_state(chance: Random) -> Iterator[Tour]:
    """Draw a walk for each depth."""
    for depth in DEPTHS:
        tour = SiblingTour(chance)
        siblings = tour.begin(depth)
        for _ in range(2):
            tour.use(siblings)
            siblings = tour.reshape_both(siblings)
            tour.refresh_in_vain()
        tour.read_everything()
        yield tour


class SiblingTour(Tour):
    """A walk whose frontend stays up to date without ever getting a second view."""

    def begin(self, depth: int) -> list[RangeId]:
        """Open the frontend on a lineage, and return its youngest siblings."""
        siblings = [self.create(TOPIC)]
        for _ in range(depth):
            siblings = self.reshape(commands.SplitRange(self.chance.choice(siblings)))
        self.open()
        self.call("journal")
        return siblings

    def use(self, siblings: list[RangeId]) -> None:
        """Write to some ranges, and then change and seal what each has, in any order."""
        self.produce_after_failure(siblings)
        moves = [(move, one) for move in (self.commit, self.move, self.seal) for one in siblings]
        for move, range_id in self.chance.sample(moves, len(moves)):
            move(range_id)

    def reshape_both(self, siblings: list[RangeId]) -> list[RangeId]:
        """Split both siblings, perhaps merge their halves back, and return two new siblings."""
        pairs = [
            self.change(commands.SplitRange(parent), range=parent)
            for parent in self.chance.sample(siblings, 2)
        ]
        if self.draft.half_the_time():
            return self.chance.choice(pairs)
        merged = []
        for pair in self.chance.sample(pairs, 2):
            first, second = self.chance.sample(pair, 2)
            merged += self.change(commands.MergeRanges(first, second), first=first, second=second)
        return merged

    def change(self, command: commands.Command, op: str = "", **args: object) -> list[RangeId]:
        """Replay a command or make the call that sends it, and return the new ranges."""
        before, op = self.draft.active_ranges(), op or command.tag
        way = self.chance.choice(("call", "retry", "replay"))
        if way == "retry":
            # The control plane refuses the command, but the view accepts it.
            self.send(commands.BeginMigration(TOPIC))
            self.call(op, **args)
            self.send(commands.EndMigration(TOPIC))
        if way == "replay":
            self.send(command)
            self.call("replay_journal", commands=(command,))
        else:
            self.call(op, **args)
        return [each for each in self.draft.active_ranges() if each not in before]

    def produce_after_failure(self, ranges: list[RangeId]) -> None:
        """Produce to several ranges, after an attempt that has to be undone halfway."""
        op, kind = self.chance.choice(FAILURES)
        fault = Injected(kind, len(ranges) - 1, Failed("timeout"))
        self.call(op, fault, topic=TOPIC, records=self.draw_records(ranges))
        self.produce(*ranges * 3)

    def commit(self, range_id: RangeId) -> None:
        """Commit a position in a range."""
        cursor = Cursor(self.chance.randrange(3), Offset(0))
        positions = Map[RangeId, commands.CommittedPosition]({range_id: cursor})
        command = commands.CommitOffset(GROUP, range_id.topic, positions)
        self.change(command, group=GROUP, topic=range_id.topic, positions=positions)

    def move(self, range_id: RangeId) -> None:
        """Give a range's segment other replicas."""
        ((segment_id, _),) = segments_of(self.draft.metadata(), range_id)
        command = commands.SetSegmentReplicas(segment_id, self.draw_brokers())
        self.change(command, "apply_heal", commands=(command,))

    def seal(self, range_id: RangeId) -> None:
        """Fence and seal a range's segment."""
        roll, seal = self.call("active_roll", range=range_id), self.fence_head(range_id)
        answer = {"end_offset": seal.length, "byte_size": seal.byte_size}
        self.change(seal, "record_fence", roll=roll, sealed_at=seal.sealed_at, **answer)

    def refresh_in_vain(self) -> None:
        """Refresh while no vnode can be read, so that the journal is replayed on the old view."""
        taken = self.call("take_journal")
        self.refresh(*self.draft.backend.authority.vnodes)
        self.call("replay_journal", commands=taken)
        self.call("drop_stale_active_segments")

    def read_everything(self) -> None:
        """Ask for the view and for all records, so that a mistake shows in replies too."""
        for range_id in self.draft.active_ranges():
            self.call("read_consume", range=range_id, cursor=START, max=100)
        self.call("committed_offsets", group=GROUP, topic=TOPIC)
        self.call("metadata")
