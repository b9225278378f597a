"""Lists the acts that may begin in a state of the open search, and those of its final audit.

An act is something that a client, an operator or a timer starts. The open search follows no
script, but tries the acts in every order. The audit then ends all faults and checks that clients
are served.
"""

from collections.abc import Iterator
from functools import cached_property
from itertools import combinations
from typing import NamedTuple

from malachi_model.checker.model.calls.rules import Copies
from malachi_model.checker.model.cluster.auditing import Service
from malachi_model.checker.model.cluster.state import GROUPS, TOPIC, Disks, Setup, place
from malachi_model.reference import vnodes
from malachi_model.reference.keyspace import are_buddies, is_splittable
from malachi_model.reference.vnodes import View
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Broker,
    Position,
    Range,
    RangeId,
    Segment,
    SegmentId,
    State,
)

Lines = Iterator[str]
LETTERS = ("abcde", "ijklm", "rstuv")
"""For each frontend, the letters that name the records it produces in an open search.

The fixed acts before the search use n to q, and the final check that clients are served uses w
to z.
"""


class Used(NamedTuple):
    """Counts the record names and commit positions used so far, so that new ones are unique."""

    records: tuple[int, ...]
    """The number of records that each frontend has produced."""
    commits: int = 0


class Situation:
    """Lists the acts (such as `f1 restarts`) that may begin in one state of the cluster.

    Each public method yields the script lines for one kind of act.
    """

    def __init__(
        self, setup: Setup, control: View, disks: Disks, down: frozenset[Broker], used: Used
    ) -> None:
        self.setup, self.control, self.disks = setup, control, disks
        self.down, self.used = down, used
        self.listed = vnodes.metadata_of(control, TOPIC)

    @cached_property
    def _active(self) -> list[tuple[RangeId, Range]]:
        return sorted(
            (each, block)
            for each, block in self.listed.ranges.items()
            if each.topic == TOPIC and block.state is State.ACTIVE
        )

    @cached_property
    def _heads(self) -> list[tuple[SegmentId, Segment]]:
        return sorted(pair for pair in self.listed.segments.items() if pair[1].length is None)

    @cached_property
    def _sealed(self) -> list[tuple[SegmentId, Segment]]:
        return sorted(pair for pair in self.listed.segments.items() if pair[1].length)

    @cached_property
    def _live(self) -> list[Broker]:
        return [each for each in self.setup.options.brokers if each not in self.down]

    def _copies(self, segment_id: SegmentId) -> Copies:
        return self.disks.get(segment_id, Map())

    def _for_each_frontend(self, *acts: str) -> Lines:
        return (each.replace("F", name) for each in acts for name in self.setup.frontends)

    def produce(self) -> Lines:
        """Yield the script lines that produce one record to a range."""
        for name, letters, made in zip(
            self.setup.frontends, LETTERS, self.used.records, strict=False
        ):
            for key in [block.key_start for _, block in self._active]:
                yield from (f"{name} produces {each}{key}" for each in letters[made : made + 1])

    def roll(self) -> Lines:
        """Yield the script lines that roll head segments by age and send their fences."""
        yield from self._for_each_frontend("F rolls") if self._heads else ()

    def reshape(self) -> Lines:
        """Yield the script lines that split a range, or merge two halves of a key range."""
        for each, block in self._active:
            yield from (
                self._for_each_frontend(f"F splits r{each.seq}") if is_splittable(block) else ()
            )
        for (one, first), (other, second) in combinations(self._active, 2):
            if are_buddies(first, second):
                yield from self._for_each_frontend(f"F merges r{one.seq} and r{other.seq}")

    def refresh(self) -> Lines:
        """Return the script lines in which a frontend refreshes and learns where ranges end."""
        return self._for_each_frontend("F refreshes")

    def recover(self) -> Lines:
        """Return the script lines in which a frontend only refreshes its view, or only recovers.

        To recover is to ask the primaries where the ranges end.
        """
        return self._for_each_frontend("F refreshes its view", "F recovers")

    def restart(self) -> Lines:
        """Return the script lines that restart a frontend."""
        return self._for_each_frontend("F restarts")

    def wait(self) -> Lines:
        """Yield the script line that lets a fence's timeout pass, if any segment is active."""
        yield from ["time passes"] if self._heads else ()

    def read(self) -> Lines:
        """Return the script lines in which the consumer continues reading through a frontend."""
        return self._for_each_frontend("the consumer reads through F")

    def expire(self) -> Lines:
        """Yield the script lines that run retention.

        It expires all sealed segments of a range, or everything but the last record.
        """
        yield from (
            self._for_each_frontend("F expires what is more than 0 records") if self._sealed else ()
        )
        yield from (
            self._for_each_frontend("F expires what is more than 1 record")
            if self._sealed[1:]
            else ()
        )

    def stop(self) -> Lines:
        """Yield the script lines that bring back a stopped broker, or stop one if all are up."""
        if self.setup.options.replication_factor == 1:
            return
        yield from (f"{each} comes back" for each in sorted(self.down))
        if not self.down:
            primary, follower = self._live[:2]
            yield from (f"{primary} stops", f"{follower} stops")
            yield from (
                self._for_each_frontend(f"{primary} stops and F fails over") if self._heads else ()
            )

    def failover(self) -> Lines:
        """Yield the script lines that fail over from a primary that is dead or only suspected.

        Also yield those that seal an active segment which has a fenced copy.
        """
        for primary in dict.fromkeys(one.replica_set[:1] for _, one in self._heads):
            if primary and self.setup.options.replication_factor > 1:
                yield from self._for_each_frontend(f"F fails over from {primary[0]}")
        if any(log.fenced for each, _ in self._heads for log in self._copies(each).values()):
            yield from self._for_each_frontend("F looks for orphaned fences")

    def heal(self) -> Lines:
        """Yield the script lines that replace a dead replica, or truncate an overlong copy."""
        if any(self.down.intersection(one.replica_set) for _, one in self._sealed):
            yield from self._for_each_frontend("F heals")
        if any(
            log.end > one.start_offset + (one.length or 0)
            for each, one in self._sealed
            for log in self._copies(each).values()
        ):
            yield from self._for_each_frontend("F cuts overruns")

    def move(self) -> Lines:
        """Yield the script lines that move a replica to a broker without a copy of its segment.

        With the setting `callers=today`, which models today's Malachi, an active segment is never
        moved.
        """
        for each, one in (*self._sealed[-1:], *self._heads):
            spare = [broker for broker in self._live if broker not in one.replica_set]
            if spare and one.length:
                replaced = f"{one.replica_set[0]} by {spare[-1]} in {place(each)}"
                yield from self._for_each_frontend(f"F replaces {replaced}")
            elif spare and one.replica_set[1:] and not self.setup.is_today:
                replicas = " ".join((*one.replica_set[:-1], spare[0]))
                yield from self._for_each_frontend(f"F tries to move {place(each)} to {replicas}")

    def membership(self) -> Lines:
        """Yield the script lines in which a frontend learns that the first broker has left."""
        if others := self.setup.options.brokers[1:]:
            yield from self._for_each_frontend(f"F hears that the brokers are {' '.join(others)}")

    def commit(self) -> Lines:
        """Yield the script lines that commit a position, bind a policy, or look up both."""
        for each, _ in self._active:
            at = f"r{each.seq} at 0.{self.used.commits + 1}"
            yield from self._for_each_frontend(f"F commits {at} for {GROUPS[0]}")
        if self._active:
            is_bound = self.listed.topics[TOPIC].policy is not None
            yield from self._for_each_frontend(
                f"F binds t to {'nothing' if is_bound else 'anywhere'}"
            )
        yield from self._for_each_frontend("F is asked")

    def topic(self) -> Lines:
        """Yield the script lines that delete or recreate the topic, or move it to a new vnode."""
        if TOPIC not in self.listed.topics:
            yield from self._for_each_frontend("F creates t")
            return
        if not self.setup.is_today:  # no caller of today's Malachi deletes a topic
            yield from self._for_each_frontend("F deletes t", "F deletes t and creates it again")
        if len(self.setup.ring) == len(self.control.ring) > 1:
            yield "t moves to a new vnode"

    def audit(self) -> Lines:
        """Yield the script lines that end a run: faults stop, and clients must be served."""
        names = self.setup.frontends
        first, last = names[0], names[-1]
        keys = [block.key_start for _, block in self._active] or [Position(0)]

        def produces(name: str, letter: str) -> str:
            return f"{name} produces {' '.join(f'{letter}{key}' for key in keys)} and waits"

        service = Service(self.setup, self.control, self.down)
        yield from self._for_each_frontend("F is asked") if self.listed.committed else ()
        yield from [f"{first} creates t"] if TOPIC not in self.listed.topics else ()
        yield from service.before_reads()
        yield from self._for_each_frontend("a new consumer reads through F")
        yield f"the consumer reads through {last}"
        yield from service.before_writes()
        for name, letter in zip(names, "xyz", strict=False):
            yield from [f"{name} refreshes"] if name != first else ()
            yield produces(name, letter)
        yield from service.after_writes()
        yield from (f"the consumer reads through {last}", f"a new consumer reads through {first}")
        yield from (
            self._for_each_frontend("F is asked")
            if self.listed.committed
            else (f"{last} is asked",)
        )
        yield from (
            f"{first} sweeps",
            "things settle",
            f"{first} finds what is more than 0 records",
        )
