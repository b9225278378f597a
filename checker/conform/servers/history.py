"""What a run has shown: the clients' answers, the control plane's commands, and the disks."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple, Self

from malachi_model.checker.conform.servers.schedules import FAULTS, Move, Setup
from malachi_model.checker.conform.servers.vm import Fields

type Settings = Mapping[str, str | int | None]
"""The topic's `policy`, and the `position` of the consumer's group."""


class Place(NamedTuple):
    """Where a record is."""

    range: int
    offset: int


@dataclass(frozen=True, slots=True)
class Segment:
    """A segment as the control plane lists it, or as a node believes it to be."""

    range: int
    number: int
    start: int
    length: int | None
    """None while it is active."""
    replicas: tuple[str, ...]
    copies: Mapping[str, Mapping[int, str]]
    """In an audit: each node's copy, as the value at each offset."""

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Return the segment that the driver has described."""
        copies = {node: dict(records) for node, records in fields.get("copies", {}).items()}
        place = fields["range"], fields["number"], fields["start"], fields["length"]
        return cls(*place, tuple(fields["replicas"]), copies)

    @property
    def id(self) -> tuple[int, int]:
        """The range and the number."""
        return self.range, self.number

    @property
    def name(self) -> str:
        """Its name in a report. Segments of the first range are named as in the machine."""
        return f"r{self.range}/s{self.number}" if self.range else f"s{self.number}"

    @property
    def end(self) -> int | None:
        """The offset after its last record, once it is sealed."""
        return None if self.length is None else self.start + self.length

    def covers(self, place: Place) -> bool:
        """Return whether a place is within its bounds."""
        is_below_end = self.end is None or place.offset < self.end
        return place.range == self.range and self.start <= place.offset and is_below_end

    def end_at(self, node: str) -> int:
        """Return where a node's copy ends."""
        return max(self.copies.get(node, ()), default=self.start - 1) + 1


def segments_of(fields: Fields, key: str = "segments") -> tuple[Segment, ...]:
    """Return the segments that an event lists under a key."""
    return tuple(map(Segment.of, fields.get(key, ())))


@dataclass(slots=True)
class Record:
    """A record that a producer has sent."""

    value: str
    key: str
    sent_at: int
    follows: tuple[str, ...]
    """The records of its key that a consumer has to get first."""
    has_ttl: bool
    acknowledged: Place | None = None
    acknowledged_by: str = ""
    acknowledged_at: int = 0
    delivered: Place | None = None

    @property
    def place(self) -> Place | None:
        """Where a client was told that it is."""
        return self.acknowledged or self.delivered


@dataclass(slots=True)
class Command:
    """A command that the control plane has applied or refused."""

    time: int
    sender: str
    name: str
    refusal: str | None
    about: Segment | None
    """The segment that it names, as that was before."""
    changed: tuple[Segment, ...]
    removed: tuple[Segment, ...]
    settings: Settings
    """What the control plane stores afterwards."""
    audit: tuple[Segment, ...] = ()
    """In a traced run: all segments and copies just after it."""


class Page(NamedTuple):
    """The answer to a consumer's request."""

    time: int
    node: str
    range: int
    values: tuple[str, ...]
    error: str | None
    view: tuple[Segment, ...]
    """The segments that the node believed in."""
    ends: Mapping[int, int]
    """Up to where the node would serve each range."""


@dataclass(slots=True)
class Consumer:
    """A consumer of the whole topic."""

    name: str
    cursors: dict[int, list[int] | None] = field(default_factory=lambda: {0: None})
    delivered: list[str] = field(default_factory=list)
    pages: list[Page] = field(default_factory=list)
    asking: set[int] = field(default_factory=set)
    """The ranges for which it awaits a page."""


class Look(NamedTuple):
    """What a node believes."""

    members: tuple[str, ...]
    segments: tuple[Segment, ...]
    failed: tuple[tuple[int, ...], ...] = ()
    """The ids of the segments whose copy its store has given up."""
    rolls: int = 0
    """The number of its pending rolls."""


@dataclass(slots=True)
class Change:
    """A request to raise one of the `Settings`."""

    setting: str
    value: str | int
    node: str
    is_confirmed: bool | None = None
    """None until there is an answer."""
    root: int = 0
    """The first range of the topic that it was meant for."""


class Removal(NamedTuple):
    """Offsets that retention or a purge has removed."""

    range: int
    offsets: Collection[int]
    sent: int
    """How many of the run's first records it may have taken. A later one has not expired."""


@dataclass(frozen=True, slots=True)
class Violation:
    """One violation of an invariant, with what is needed to find its cause."""

    invariant: str
    harm: str
    time: int
    range: int
    record: Record | None = None
    segment: Segment | None = None
    change: Change | None = None
    node: str | None = None
    server: str | None = None
    """The registered name of a server that has crashed."""
    error: str | None = None
    """The last error that the client got, or the reason for a crash."""
    view: tuple[Segment, ...] = ()
    """If one answer is the violation: the segments that its node believed in."""
    pages: tuple[Page, ...] = ()
    """All that the harmed consumer had been answered."""
    cursor_page: Page | None = None
    """If the consumer's cursor is refused: its last page with records, which had set it."""
    audit: tuple[Segment, ...] = ()
    """In a traced run: all segments and copies when it was noticed."""
    looks: Mapping[str, Look] = field(default_factory=dict)
    """At rest: what each node believed."""

    @property
    def subject(self) -> tuple[str, str]:
        """The invariant, and the record, setting, server or range: what `--base` compares."""
        if self.server:
            return self.invariant, self.server
        if self.change:
            return self.invariant, self.change.setting
        return self.invariant, self.record.value if self.record else f"range {self.range}"


@dataclass(slots=True)
class History:
    """Everything that has been seen in a run."""

    setup: Setup
    moves: list[tuple[int, Move]] = field(default_factory=list)
    """Each move, with its time."""
    records: dict[str, Record] = field(default_factory=dict)
    changes: list[Change] = field(default_factory=list)
    commands: list[Command] = field(default_factory=list)
    listed: dict[tuple[int, int], Segment] = field(default_factory=dict)
    """The segments that the control plane lists now."""
    ranges: set[int] = field(default_factory=lambda: {0})
    """The ranges that it lists now. A topic that is created again goes on with higher numbers."""
    deleted: set[int] = field(default_factory=set)
    """The ranges of deleted topics."""
    removals: list[Removal] = field(default_factory=list)
    audits: list[tuple[int, tuple[Segment, ...]]] = field(default_factory=list)
    """The segments with their copies, at some times. A trace has them at each fault and command."""
    spoiled: tuple[Segment, ...] = ()
    """The copies that a disk had when it was damaged or lost."""
    events: list[Fields] = field(default_factory=list)
    """The events of the scheduler, among our moves and requests. Only a trace has messages."""

    @property
    def replicas(self) -> int:
        """The number of copies that a segment should have."""
        return min(self.setup.settings.get("log_replication_factor", 3), self.setup.nodes)

    @property
    def audit(self) -> tuple[Segment, ...]:
        """The latest audit."""
        return self.audits[-1][1]

    @property
    def root(self) -> int:
        """The topic's first range."""
        return min(self.ranges, default=0)

    def has_move(self, names: Collection[str] = FAULTS) -> bool:
        """Return whether there has been a fault, or a move of one of some kinds."""
        return any(move[0] in names for _, move in self.moves)

    def note_command(self, event: Fields) -> None:
        """Add a command, and what it has removed."""
        about = Segment.of(event["about"]) if event["about"] else None
        changed, removed = segments_of(event, "changed"), segments_of(event, "removed")
        outcome = event["name"], event["refusal"], about, changed, removed, event["settings"]
        self.commands.append(Command(event["time"], event["sender"], *outcome))
        self.listed |= {segment.id: segment for segment in changed}
        ranges = set(map(int, event["starts"]))
        if event["name"] == "retire_topic":
            self.deleted |= self.ranges
        self.ranges, self.deleted = ranges, self.deleted - ranges
        for segment in removed:
            del self.listed[segment.id]
            # Only a sealed segment can expire. The records of an active one would just be lost.
            offsets = range(segment.start, segment.end or 0)
            self.removals.append(Removal(segment.range, offsets, self._old_enough(event["time"])))
        for number, start in event["starts"].items():
            purged = int(number), range(start)
            if start and all((it.range, it.offsets) != purged for it in self.removals):
                self.removals.append(Removal(*purged, len(self.records)))

    def _old_enough(self, time: int) -> int:
        """Return how many records are beyond the limits of retention, at most."""
        settings = self.setup.settings
        if "retention_max_bytes" in settings:
            return len(self.records)
        age = settings.get("retention_max_age_ms", inf)
        return sum(record.sent_at + age <= time for record in self.records.values())

    def note_audit(self, event: Fields) -> None:
        """Keep an audit. In a traced run, one follows each command."""
        self.audits.append((event["time"], segments_of(event)))
        if self.events[-1]["kind"] == "command":
            self.commands[-1].audit = self.audit

    def expired(self) -> set[str]:
        """Return the records that nobody may rely on any more."""
        expired = set()
        for number, record in enumerate(self.records.values()):
            place = record.place
            is_removed = place is not None and any(
                number < it.sent and it.range == place.range and place.offset in it.offsets
                for it in self.removals
            )
            if is_removed or record.has_ttl or (place and place.range in self.deleted):
                expired.add(record.value)
        return expired
