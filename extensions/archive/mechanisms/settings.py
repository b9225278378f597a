"""The settings of a scope: who takes part, what they do, how often, and what may go wrong."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum

from malachi_model.checker.rules.first_topic import BROKERS
from malachi_model.extensions.archive.mechanisms.orders import Order, describe
from malachi_model.extensions.archive.mechanisms.variables import (
    SPARE,
    Left,
    Reads,
    Troubles,
    record_of,
    record_with_key,
)
from malachi_model.reference.frontend import DEFAULT_SEGMENT_MAX_BYTES, Options
from malachi_model.reference.producing import encoded_size
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map


class FaultKind(Enum):
    """The kinds of faults that the environment can cause."""

    LOSS = "a batch, a fence or an answer is lost"
    DELAY = "a fence or its answer takes longer than the window"
    SILENCE = "a command is lost, or applied and its answer lost"
    FAILURE = "a fence is answered with an error"
    MUTENESS = "a primary does not answer the recovery"
    SHORTAGE = "a batch reaches the primary and no majority"
    FAILOVER = "a coordinator seals a segment without its primary"
    STOP = "a broker stops, and comes back with its disk when it likes"
    DISK = "a broker comes back without its disk"
    MISS = "a batch misses a follower that is there"
    UNHEARD = "a command of the coordinator is lost, or applied and its answer lost"
    SUSPICION = "the coordinator takes a broker for dead that is not"
    REPORT = "a copy is reported as failed"
    BREAK = "the coordinator's pass breaks off, or an answer to it is lost"
    MOVE = "an active segment is given another follower"
    TURN = "an active segment is given another primary"
    UNTOLD = "a command is lost"
    UNANSWERED = "a command is applied and its answer lost"
    LATENESS = "a command that was given up is applied later"
    UNREAD = "a vnode does not answer a read"
    RESTART = "a frontend restarts with an empty memory"


FAULTS_OF_FRONTENDS = frozenset(
    {
        *(FaultKind.LOSS, FaultKind.DELAY, FaultKind.SILENCE, FaultKind.FAILURE),
        *(FaultKind.MUTENESS, FaultKind.SHORTAGE, FaultKind.FAILOVER),
    }
)
"""The kinds of faults in scopes that do not model each storage broker separately."""


class Duty(Enum):
    """The kinds of work that the coordinator does."""

    FAILOVER = "failover"
    ORPHANS = "orphaned fences"
    OVERRUNS = "overruns"
    HEALING = "self-healing"
    RETENTION = "retention"


ON_THREE_BROKERS = Options(brokers=BROKERS, replication_factor=len(BROKERS))


@dataclass(frozen=True, slots=True)
class ScopeSettings:
    """The settings and bounds of a scope.

    By default, two frontends each write one record, which fills a segment, and then fence the
    segment. Everything else is off.

    Four features cannot be combined, because they store the copies of segments differently: splits
    and merges (`reshapes`), brokers that stop (`duties`), a consumer that reads pages (`budgets`),
    and calls without any stores (`orders`).
    """

    batches: tuple[tuple[int | str, ...], ...] = ((1,), (1,))
    """The batches of each frontend: each is a number of records, or the key of a single record."""
    segments: int = 2
    """The maximum number of segments in a range. A batch that would need more is not sent."""
    roll_at: int = 1
    """The number of records from one frontend that fill a segment; 0 turns off rolling by size."""
    refreshes: tuple[int, ...] = (0, 0)
    """For each frontend, how often it may refresh its view."""
    sweepers: tuple[str, ...] = ()
    """The frontends that request rolls by age."""
    faults: int = 0
    """The total number of faults that may happen, of any of the allowed `kinds`."""
    kinds: frozenset[FaultKind] = FAULTS_OF_FRONTENDS

    reshapes: tuple[tuple[int, ...], ...] = ()
    """For each frontend, the range that it splits or the two ranges that it merges."""
    tries: int = 1
    """The number of times that each split or merge may be tried."""
    bits: int = 1
    """The keyspace of the topic has `2**bits` positions."""
    splits: tuple[int, ...] = ()
    """The ranges that are already split in the initial state. They hold no records."""
    is_healed: bool = False
    """Whether a coordinator seals segments that are fenced but still listed as active."""

    restarts: Mapping[str, int] = field(default_factory=dict)
    """How often each frontend may restart. Only a frontend that refreshes can restart."""
    retainer: str | None = None
    """The name of the frontend that runs retention, under which every sealed segment may expire."""
    expiries: int = 0
    """How many segments may expire."""

    duties: frozenset[Duty] | None = None
    """The duties of the coordinator, which runs on the last frontend; None for no coordinator.

    With a coordinator, each broker and each of its copies is a separate component of the state.
    Without one, all copies of a segment are one component.
    """
    spares: int = 0
    """The number of spare brokers, beyond the three on which new segments are placed."""
    is_late: bool = False
    """Whether a copy may be removed while a batch for it is still under way."""
    reads: int = 0
    """How many records a consumer reads, through the first frontend."""
    is_sure: bool = False
    """Whether consumers are served only what a majority holds (RDG-37)."""

    budgets: tuple[int, ...] = ()
    """The page sizes that a consumer asks for; empty if no consumer reads pages.

    In a scope with such a consumer, each change to the topic, such as a produce or a roll, is one
    atomic step.
    """
    future: Left = field(default_factory=Left)
    """The changes that may happen to the topic while it is read."""
    before: Left = field(default_factory=Left)
    """The changes to the topic that are already applied in the initial state.

    They are applied in the order of the fields of `Left`.
    """
    troubles: Troubles = field(default_factory=Troubles)
    """The budget of faults for the consumer and the frontend that it reads from."""
    is_recovered_at_once: bool = True
    """Whether a frontend learns its ranges' ends as part of a refresh, not in a later step."""
    is_absence_eof: bool = False
    """Whether a store that does not hold a segment answers `eof`, and not an error."""
    is_retention_orderly: bool = True
    """Whether retention removes the oldest sealed segment of a range first.

    Otherwise it removes the newest first, which is allowed when several segments exceed the size
    limit.
    """

    orders: tuple[tuple[Order, ...], ...] = ()
    """For each frontend, the calls that it makes, each once and in any order.

    A scope with such calls stores no records, and its control plane has two shards (vnodes).
    """
    operator: tuple[Command, ...] = ()
    """The commands that an operator sends, each once and in any order."""
    earlier: tuple[Command, ...] = ()
    """The commands that are already applied in the initial state."""
    at_once: int = 1
    """How many reads of a frontend may be under way at once."""
    options: Options = ON_THREE_BROKERS
    """The options with which the frontends are opened."""
    policies: Map[vocabulary.PolicyName, vocabulary.TopicPolicy] = field(default_factory=Map)
    """The defined topic policies, by name."""
    further: ScopeSettings | None = None
    """Extra `orders` and `operator` commands that a setting in the scope's name can add."""

    idle: frozenset[str] = frozenset()
    """The names of rules that are expected never to fire in this scope.

    `dead_rules` adds those that follow from the other settings.
    """
    settles: str | None = None
    """The liveness property to check besides the invariants, such as `owed rolls`; or None.

    The module `progress` lists the possible values.
    """

    def may(self, fault: FaultKind) -> bool:
        """Return whether the scope allows this kind of fault, and has a fault budget."""
        return self.faults > 0 and fault in self.kinds

    @property
    def is_reshaped(self) -> bool:
        """Whether the scope splits or merges ranges, so that their number is not fixed.

        In such a scope, one state variable holds the logs of all segments. Frontends fence only
        for a split or a merge, and a refresh learns the ends of all ranges at once.
        """
        return bool(self.reshapes)

    @property
    def is_calls_only(self) -> bool:
        """Whether the frontends only make the calls listed in `orders`, and nothing is stored."""
        return bool(self.orders)

    @property
    def calls(self) -> Mapping[str, Order]:
        """The calls in `orders`, by name: `f1.1` is the first call of the frontend f1."""
        return {
            f"{name}.{number}": order
            for name, orders in zip(self.frontends, self.orders, strict=False)
            for number, order in enumerate(orders, start=1)
        }

    def may_begin_read(self, reads: Reads) -> bool:
        """Return whether a frontend may begin one more read of the control plane."""
        return reads.left > 0 and len(reads.begun) < self.at_once

    @property
    def has_consumer(self) -> bool:
        """Whether a consumer reads the topic page by page while the topic changes."""
        return bool(self.budgets)

    @property
    def has_brokers(self) -> bool:
        """Whether each broker, and each of its copies, is a separate component of the state."""
        return self.duties is not None

    def has_duty(self, duty: Duty) -> bool:
        """Return whether the scope gives the coordinator this duty."""
        return self.duties is not None and duty in self.duties

    @property
    def brokers(self) -> tuple[vocabulary.Broker, ...]:
        """The brokers that the scope models separately, with the spare ones last."""
        return (*BROKERS, SPARE)[: len(BROKERS) + self.spares] if self.has_brokers else ()

    @property
    def coordinator(self) -> str:
        """The frontend that the coordinator runs on."""
        return self.frontends[-1]

    @property
    def frontends(self) -> tuple[str, ...]:
        """The names of the frontends: f1, f2."""
        return tuple(f"f{number}" for number in range(1, len(self.orders or self.batches) + 1))

    @property
    def readers(self) -> tuple[str, ...]:
        """The frontends that refresh."""
        return tuple(
            name for name, reads in zip(self.frontends, self.refreshes, strict=True) if reads
        )

    @property
    def reshapers(self) -> tuple[tuple[str, tuple[int, ...]], ...]:
        """The frontends that split or merge, each with the parent ranges that it reshapes."""
        pairs = zip(self.frontends, self.reshapes, strict=False)
        return tuple((name, parents) for name, parents in pairs if parents)

    @property
    def places(self) -> tuple[str, ...]:
        """The names of the state variables that hold the copies of segments."""
        return ("logs",) if self.is_reshaped else tuple(f"s{seq}" for seq in range(self.segments))

    def segment_name(self, segment_id: vocabulary.SegmentId) -> str:
        """Return a segment's short name: `s1`, or `r0.s1` if there are several ranges."""
        short = f"s{segment_id.seq}"
        return f"r{segment_id.range_id.seq}.{short}" if self.is_reshaped else short

    @property
    def batch_variables(self) -> tuple[str, ...]:
        """The names of the state variables that hold the batches: f1.1, f1.2, f2.1."""
        return tuple(self.records)

    @property
    def records(self) -> Mapping[str, tuple[vocabulary.Record, ...]]:
        """The records of each batch, by the batch's name."""
        return {
            f"{name}.{number}": _batch_records(name, number, batch)
            for name, batches in zip(self.frontends, self.batches, strict=False)
            for number, batch in enumerate(batches, start=1)
        }

    @property
    def segment_max_bytes(self) -> vocabulary.ByteSize:
        """The size at which a segment rolls. It is out of reach in a scope without such rolls."""
        if self.is_reshaped:
            return DEFAULT_SEGMENT_MAX_BYTES
        if self.roll_at == 0:
            return vocabulary.ByteSize(1 << 20)
        return vocabulary.ByteSize(self.roll_at * encoded_size(record_of("f1", 1, 1)))

    def dead_rules(self, *, is_raft: bool = False) -> Iterator[str]:
        """Yield the names of the rules that are expected never to fire with these settings."""
        yield from self.idle
        if self.is_reshaped or self.has_brokers or self.has_consumer or self.is_calls_only:
            return
        # Three rules need a race or a fault. `settle` handles a fence's answer for a segment
        # already known as sealed. `wait` times out a fence that is no longer under way. `hold`
        # fails a batch that has waited in vain for its frontend's own fence.
        leaves_nothing_under_way = {FaultKind.LOSS, FaultKind.SILENCE, FaultKind.FAILURE}
        is_swept_by_two = len(self.sweepers) > 1
        is_rolled_by_two = self.roll_at > 0 or is_swept_by_two
        if not is_swept_by_two and (
            not self.readers or not (is_rolled_by_two or self.may(FaultKind.FAILOVER))
        ):
            yield "settle"
        if not any(map(self.may, leaves_nothing_under_way)):
            yield "wait"
        batches_of = zip(self.frontends, self.batches, strict=False)
        holding = {
            name for name, own in batches_of if own and (self.roll_at or name in self.sweepers)
        }
        ends_a_wait = leaves_nothing_under_way | {FaultKind.DELAY, FaultKind.FAILOVER}
        is_let_go = is_swept_by_two or any(map(self.may, ends_a_wait))
        learns = {self.retainer, *(() if is_raft or self.segments == 1 else self.readers)}
        if not holding or not (is_let_go or holding & learns):
            yield "hold"

    def in_words(self) -> Mapping[str, str]:
        """Return a description of each of the scope's bounds, for the report."""
        if self.has_consumer:
            return self._describe_consumer_bounds()
        kinds = "; ".join(sorted(fault.value for fault in self.kinds))
        refreshes = _join_by_name(self.frontends, map(str, self.refreshes))
        faults = f"at most {self.faults}: {kinds}" if self.faults else "none"
        if self.is_calls_only:
            orders = (", ".join(map(describe, each)) or "does nothing" for each in self.orders)
            return {
                "orders": _join_by_name(self.frontends, orders),
                "others": ", ".join(map(describe, self.operator)) or "do nothing",
                "refreshes": refreshes,
                "reads under way": f"at most {self.at_once} of a frontend",
                "faults": faults,
                "stores": "none: no batch is sent",
            }
        if self.is_reshaped:
            keys = _join_by_name(
                self.frontends, (", ".join(map(str, each)) or "none" for each in self.batches)
            )
            acts = "; ".join(f"{name} {_reshape_text(parents)}" for name, parents in self.reshapers)
            return {
                "batches": f"of one record each, by key: {keys}",
                "keyspace": f"{1 << self.bits} positions",
                "split before": _format_ranges(self.splits) or "none",
                "reshapes": f"{acts}; {'1 try' if self.tries == 1 else f'{self.tries} tries'} each",
                "segments": f"at most {self.segments} in a range",
                "refreshes": refreshes,
                "orphaned fences": "healed" if self.is_healed else "not healed",
                "faults": faults,
                "replicas": "one a segment, whose broker does not stop",
                "memory": "no frontend restarts",
            }
        batches = (", ".join(map(_record_count_text, counts)) or "none" for counts in self.batches)
        restarts = _join_by_name(
            sorted(self.restarts), map(self.restarts.get, sorted(self.restarts))
        )
        words = {
            "batches": _join_by_name(self.frontends, batches),
            "segments": f"at most {self.segments}",
            "size roll": f"at {_record_count_text(self.roll_at)}" if self.roll_at else "none",
            **({} if self.has_brokers else {"refreshes": refreshes}),
            "age rolls": ", ".join(self.sweepers) or "none",
            "fences": "for each frontend and segment one message under way",
            **(self._describe_broker_bounds() if self.has_brokers else {}),
            "faults": faults,
            "time": "the window of a fence has passed, or has not",
            "memory": f"restarts of {restarts}" if restarts else "no frontend restarts",
        }
        if self.retainer or restarts:
            expiry = f"{self.retainer}: at most {self.expiries}" if self.retainer else "none"
            words["expiry"] = expiry
        return words

    def _describe_broker_bounds(self) -> Mapping[str, str]:
        duties = ", ".join(sorted(duty.value for duty in self.duties or ()))
        is_late = "outlive the copies that they are for"
        return {
            "brokers": ", ".join(self.brokers),
            "copying": "is one step with the append; what a batch misses, a later one may bring",
            "coordinator": f"one, on {self.coordinator}, for {duties}" if duties else "none acts",
            "late batches": is_late
            if self.is_late
            else "none is under way to a segment whose copies are removed",
            "reads": f"{self.reads}, through {self.frontends[0]}" if self.reads else "none",
        }

    def _describe_consumer_bounds(self) -> Mapping[str, str]:
        future, troubles = self.future, self.troubles
        is_one = self.budgets[-1] == 1
        return {
            "begins": "with a store that holds records beyond the sealed end"
            if self.before.failovers
            else "with an empty topic",
            "records": f"by key: {', '.join(map(str, future.keys)) or 'none'}",
            "unsent batches": str(future.spares),
            "rolls": str(future.rolls),
            "reshapes": ", then ".join(map(_format_parents, future.shapes)) or "none",
            "reshapes by the reader": ", then ".join(map(_format_parents, future.own)) or "none",
            "expiries": str(future.expiries),
            "short batches": str(future.shortages),
            "failovers": str(future.failovers),
            "restarts of the writer": str(future.deaths),
            "remakes of the topic": str(future.remakes),
            "pages": f"of {' or '.join(map(str, self.budgets))} record{'' if is_one else 's'}",
            "failed reads": str(troubles.failures),
            "restarts of the reader": str(troubles.restarts),
            "mute recoveries": str(troubles.mutes),
            "commits": str(troubles.commits),
            "restarts of the consumer": str(troubles.crashes),
            "keyspace": f"{1 << self.bits} positions",
            "recovery": "with the refresh" if self.is_recovered_at_once else "after the refresh",
            "absent segments": "eof" if self.is_absence_eof else "an error",
            "retention": "oldest first" if self.is_retention_orderly else "newest first",
            "writers": "one, whose actions are one step each",
        }


def _format_parents(shape: tuple[int, ...]) -> str:
    return " and ".join(f"r{seq}" for seq in shape)


def _batch_records(name: str, number: int, batch: int | str) -> tuple[vocabulary.Record, ...]:
    """Return a batch's records; `batch` is their number, or the key of a single record."""
    if isinstance(batch, str):
        return (record_with_key(name, number, batch),)
    return tuple(record_of(name, number, each) for each in range(1, batch + 1))


def _record_count_text(records: int | str) -> str:
    return f"{records} record{'' if records == 1 else 's'}"


def _join_by_name(names: Iterable[str], words: Iterable[object]) -> str:
    """Pair each name with its text, as in `f1: 2; f2: 0`."""
    return "; ".join(f"{name}: {said}" for name, said in zip(names, words, strict=True))


def _format_ranges(numbers: tuple[int, ...]) -> str:
    return ", ".join(f"r{number}" for number in numbers)


def _reshape_text(parents: tuple[int, ...]) -> str:
    return f"{'splits' if len(parents) == 1 else 'merges'} {_format_ranges(parents)}"
