"""What an act may look at to list the script lines with which it can begin in a state.

An act is something that a client, an operator or a timer starts. Each is declared with
`cluster.act`, together with a function that takes a `Situation` and yields its lines.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from string import ascii_lowercase
from typing import NamedTuple, TypeVar

from malachi_model.checker.model.malachi.cluster.state import (
    OTHER,
    TOPIC,
    Callers,
    Disks,
    Setup,
    Surroundings,
    Task,
)
from malachi_model.checker.rules.rules import Copies
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.releases import NAMED
from malachi_model.reference.releases.v0_30_0.opening import replica_floor
from malachi_model.reference.vnodes import View
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Broker,
    Range,
    RangeId,
    Segment,
    SegmentId,
    State,
    TopicName,
)

Item = TypeVar("Item")
Lines = Iterator[str]
LETTERS = ("aghde", "ijklm", "rstuv")
"""For each frontend, the letters that name the records it produces in an open search.

`b` and `f` are left out, since a record `b1` or `f1` would look like a broker or a frontend.
The fixed acts before the search use n to q, and the audit uses w to z.
"""


class Used(NamedTuple):
    """Counts the record names and commit positions used so far, so that new ones are unique."""

    records: tuple[int, ...]
    """The number of produces that each frontend has begun."""
    commits: int = 0

    def after(self, task: Task, frontends: Sequence[str]) -> Used:
        """Return the counts of produces and commits, with the act `task` counted if it is one."""
        own = frontends.index(task.front) if task.name.startswith("produce") else None
        records = tuple(made + (at == own) for at, made in enumerate(self.records))
        return Used(records, self.commits + (task.name == "commit"))


def topic_suffix(topic: TopicName, word: str) -> str:
    """Return the words that name a topic in a line, such as ` to u`; none for the topic `t`."""
    return "" if topic == TOPIC else f" {word} {topic}".replace("  ", " ")


class Situation:
    """One state of the cluster, as clients and operators see it.

    In a random run an act offers every argument that makes sense. For the open search it offers
    only a few, on the topic `t`, so that the search ends.
    """

    def __init__(
        self,
        setup: Setup,
        control: View,
        disks: Disks,
        around: Surroundings,
        used: Used,
        *,
        is_random_run: bool = False,
        is_idle: bool = False,
        callers: Callers = Callers(),  # noqa: B008 - it is frozen
        positions: Sequence[tuple[int, int]] = (),
        has_full_sets: bool = False,
        release: str = "",
    ) -> None:
        self.setup, self.control, self.disks, self.around = setup, control, disks, around
        self.down, self.used, self.is_random_run = around.down, used, is_random_run
        self.callers, self.is_idle = callers, is_idle
        """Whether it is known that no message is under way."""
        self.positions = positions
        """The source and the offset of each commit in turn, if a run has drawn them."""
        self.has_full_sets = has_full_sets
        """Whether a new segment gets all of its replicas, even if some are down (REP-25)."""
        self.release = release

    @property
    def fewest_live(self) -> int:
        """How many brokers have to be up for a new segment to take a batch."""
        options = self.setup.options
        if self.has_full_sets:  # [REP-25] a full set needs a majority
            return options.replication_factor // 2 + 1
        has_floor = self.release and NAMED[self.release].has("v0.30.0")  # [TDY-28]
        return replica_floor(options) if has_floor else 1

    def either(self, few: Iterable[Item], many: Iterable[Item]) -> Iterable[Item]:
        """Return `many` in a random run, and `few` in the open search."""
        return many if self.is_random_run else few

    @cached_property
    def listed(self) -> Metadata:
        """The control plane's metadata; in the open search, only that of the vnode of `t`."""
        control = self.control
        return vnodes.merged(control) if self.is_random_run else vnodes.metadata_of(control, TOPIC)

    @cached_property
    def topics(self) -> list[TopicName]:
        """The topics that are listed: at most `t`, plus a second topic in a random run."""
        return [each for each in self.either([TOPIC], [TOPIC, OTHER]) if each in self.listed.topics]

    @cached_property
    def active(self) -> list[tuple[RangeId, Range]]:
        """The active ranges of `topics`."""
        return sorted(
            (each, block)
            for each, block in self.listed.ranges.items()
            if each.topic in self.topics and block.state is State.ACTIVE
        )

    @cached_property
    def open_topics(self) -> list[TopicName]:
        """The topics that take records."""
        return [*dict.fromkeys(each.topic for each, _ in self.active)]

    @cached_property
    def heads(self) -> list[tuple[SegmentId, Segment]]:
        """The active segments."""
        return sorted(pair for pair in self.listed.segments.items() if pair[1].length is None)

    @cached_property
    def sealed(self) -> list[tuple[SegmentId, Segment]]:
        """The sealed segments that have records."""
        return sorted(pair for pair in self.listed.segments.items() if pair[1].length)

    @cached_property
    def live(self) -> list[Broker]:
        """The brokers that are up."""
        return [each for each in self.setup.options.brokers if each not in self.down]

    def copies(self, segment_id: SegmentId) -> Copies:
        """Return the copies of a segment."""
        return self.disks.get(segment_id, Map())

    def new_records(self, keys: str) -> str:
        """Return an unused record name like `baa0` for each character of `keys`, up to 26."""
        # The prefix is the number of produces in base 23, which leaves x, y and z to the audit. The
        # next letter is the record's index in its batch.
        number, prefix = sum(self.used.records), ""
        while number or not prefix[1:]:
            number, digit = divmod(number, 23)
            prefix += ascii_lowercase[digit]
        return " ".join(
            f"{prefix}{at}{key}" for at, key in zip(ascii_lowercase, keys, strict=False)
        )

    def by_each_frontend(self, lines: Iterable[str]) -> Lines:
        """Yield the lines with `F` replaced by each frontend; a line without `F` comes once."""
        names = self.setup.frontends
        return (
            line.replace("F", name)
            for line in lines
            for name in (names if "F" in line else names[:1])
        )
