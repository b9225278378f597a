"""The symbolic state of one proof step: assumed to satisfy the invariant, and checked afterwards.

Each method that creates ("draws") an arbitrary symbolic value also assumes what the invariant says
about it. Each `judge_` method takes a value that a step has produced, and records two proof goals
("claims"): the value satisfies the invariant, and it has the same form as the drawn values.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import fields
from functools import lru_cache
from typing import Any, TypeVar, cast

from malachi_model.checker.model.calls.rules import Rules
from malachi_model.checker.model.mechanisms.variables import RANGE, TOPIC
from malachi_model.checker.model.scopes.building import initial_view
from malachi_model.checker.prove.durability import invariant
from malachi_model.checker.prove.durability.formulas import integer_if, smt_integer, smt_term
from malachi_model.checker.prove.durability.invariant import (
    NO_COPY,
    REPLICAS,
    BrokerCopy,
    Claim,
    Lifetime,
    ListEntry,
    Part,
)
from malachi_model.checker.prove.durability.symbols import (
    AnyBroker,
    AnyMetadata,
    RunList,
    broker_number,
    broker_numbers,
    entry_of,
    first_offset,
    record_run,
    runs_of,
)
from malachi_model.checker.prove.integers import Number, unknown
from malachi_model.checker.prove.paths import Draw
from malachi_model.checker.prove.stand_ins import LazyMap, symbolic_len
from malachi_model.checker.support.formulas import (
    Formula,
    all_of,
    ascending,
    equal,
    formula_if,
    iff,
    implies,
    negation,
)
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.repairs import MovedSegment
from malachi_model.reference.store import Latch, Log
from malachi_model.reference.vnodes import DEFAULT_VNODE, View, metadata_of
from malachi_model.spec import commands
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Dispatch, Roll, Segment, SegmentId, State

Value = TypeVar("Value")
Listed = tuple[SegmentId, Segment]

FIRST_VIEW = initial_view()
EMPTY = metadata_of(FIRST_VIEW, TOPIC)
"""The control plane's initial metadata: one topic with one range, and no segment."""
FLAGS = ("is_opened", "is_sealed", "is_expired", "is_listed")
INTEGERS = ("start", "written", "acknowledged", "edge", "moves")
FUNCTIONS = (
    *(f"(declare-fun {name} (Int) Bool)" for name in FLAGS),
    *(f"(declare-fun {name} (Int) Int)" for name in INTEGERS),
    *(f"(declare-fun {name} (Int Int) Int)" for name in ("first_replica", "replica")),
    *(f"(declare-fun {name} (Int Int) Int)" for name in ("copy_start", "copy_end")),
    *(f"(declare-fun {name} (Int Int) Bool)" for name in ("is_stored", "is_fenced")),
)
"""The SMT-LIB declarations of the functions that describe the state before a step.

Each takes a segment's sequence number; some also take a replica's index or a broker.
"""


def lifetime_of(seq: int) -> Lifetime:
    """Return the symbolic `Lifetime`, before the step, of the segment with this sequence number."""
    at = smt_term(seq)

    def copy_at(broker: int) -> BrokerCopy:
        both = f"{at} {smt_term(broker)}"
        start, end = smt_integer(f"(copy_start {both})"), smt_integer(f"(copy_end {both})")
        return BrokerCopy(f"(is_stored {both})", start, end, f"(is_fenced {both})")

    found: dict[str, Any] = {name: f"({name} {at})" for name in FLAGS}
    found |= {name: smt_integer(f"({name} {at})") for name in INTEGERS}
    for name in ("first_replica", "replica"):
        found[f"{name}s"] = tuple(
            smt_integer(f"({name} {at} {place})") for place in range(REPLICAS)
        )
    return Lifetime(seq, copy_at=copy_at, **found)


def any_integer(name: str) -> Any:  # noqa: ANN401 - an offset, a size, a count or a time
    """Return a symbolic integer with this name and no constraints."""
    return unknown(name)


def view_with(segments: Iterable[Listed]) -> View:
    """Return a view that lists these segments."""
    metadata = AnyMetadata(EMPTY.topics, EMPTY.ranges, Map(segments))
    return replace(FIRST_VIEW, vnodes=Map({DEFAULT_VNODE: metadata}))


def _to_hashable(value: object) -> object:
    """Make a value with symbolic integers hashable; `_from_hashable` reverses it."""
    if type(value) is Number:
        return (Number, value.parts, value.rest)
    return (type(value), *map(_to_hashable, value)) if isinstance(value, tuple) else value


def _from_hashable(value: Any) -> Any:  # noqa: ANN401 - whatever was spelled
    if not isinstance(value, tuple):
        return value
    kind, *parts = value
    if kind is Number:
        return Number(*parts)
    return tuple(map(_from_hashable, parts)) if kind is tuple else kind(*map(_from_hashable, parts))


@lru_cache(maxsize=1 << 12)
def _condition_formula(part: Part, spelled: object) -> Formula:
    """Return the formula of the condition `part`; `spelled` is (seq, *args), made hashable."""
    seq, *given = _from_hashable(spelled)
    return part(lifetime_of(seq), *given)


@lru_cache(maxsize=1 << 10)
def _distinct_brokers(name: str, count: int) -> tuple[tuple[Broker, ...], Formula]:
    """Return `count` symbolic brokers, and the formula that says that they all differ."""
    brokers = tuple(cast("Broker", AnyBroker(name, unknown(f"{name}.{n}"))) for n in range(count))
    return brokers, invariant.are_different(broker_numbers(brokers))


class Scene:
    """The assumptions and the proof goals (claims) collected on one execution path of a step.

    The path is proved if its assumptions imply its claims.
    """

    def __init__(self, draw: Draw, rules: Rules, segments: int) -> None:
        self.draw, self.rules = draw, rules
        draw.made["scene"] = self
        self.segments = segments
        """The maximum number of segments that the control plane lists at one time."""
        self.assumed: list[Formula] = []
        self.claims: list[Claim] = []
        self.named: dict[str, int] = {}
        """The sequence number of each symbolic segment, by name, to show in a counterexample."""
        self._picks: list[tuple[str, object]] = []
        self._seen: list[Listed] = []
        self._views: list[Metadata] = []

    @property
    def picked(self) -> list[str]:
        """A description of each choice made on this execution path, for a counterexample."""
        return [f"{name}: {_describe_picked_option(option)}" for name, option in self._picks]

    def pick(self, name: str, *options: Value) -> Value:
        """Return one of the options; the proof explores a separate execution path for each."""
        option = self.draw.pick(name, options)
        self._picks.append((name, option))
        return option

    def may(self, name: str) -> bool:
        """Return an arbitrary bool; the proof explores one execution path for each value."""
        return self.pick(name, False, True)

    def assume(self, part: Part, segment_id: SegmentId, *given: object) -> None:
        """Assume that `part`, one condition of the invariant, holds for a segment."""
        self.assumed.append(_condition_formula(part, _to_hashable((segment_id.seq, *given))))

    def claim(self, part: Part, segment_id: SegmentId, *given: object) -> None:
        """Record the proof goal that the invariant `part` holds for an unchanged segment."""
        self.require(segment_id.range_id == RANGE)
        self.claims.append((part, _condition_formula(part, _to_hashable((segment_id.seq, *given)))))

    def conclude(self, part: Part, *given: object) -> None:
        """Record the proof goal that the invariant `part` holds for exactly these arguments."""
        self.claims.append((part, part(*given)))

    def require(self, *formulas: Formula) -> None:
        """Record the proof goal that these formulas are true.

        They say that the state after the step has the form that the proof assumes before a step.
        """
        self.conclude(invariant.a_step_ends_in_a_state_of_the_assumed_shape, all_of(*formulas))

    # Segments, views and messages

    def segment_id(self, name: str) -> SegmentId:
        """Return a segment id with an unknown number, and remember it for counterexamples."""
        self.named[name] = unknown(f"{name}.seq")
        return SegmentId(RANGE, any_integer(f"{name}.seq"))

    def brokers(self, name: str, count: int = REPLICAS) -> tuple[Broker, ...]:
        """Return `count` symbolic brokers, and assume that they are all different."""
        brokers, are_different = _distinct_brokers(name, count)
        self.assumed.append(are_different)
        return brokers

    def assume_valid(self, segment_id: SegmentId, brokers: Iterable[Broker] = ()) -> Lifetime:
        """Return a segment's symbolic `Lifetime`, and assume that it satisfies the invariant.

        The same is assumed for the segment's copies at `brokers`.
        """
        it = lifetime_of(segment_id.seq)
        self.assumed += _cached_segment_facts(
            _to_hashable((segment_id.seq, *broker_numbers(brokers)))
        )
        return it

    def segment(self, name: str, *, is_active: bool) -> Segment:
        """Return an arbitrary active or sealed segment; assume only that its replicas differ."""
        return _any_segment(name, self.brokers(f"{name}.replica"), is_active=is_active)

    def entries(self, name: str) -> list[Listed]:
        """Return an arbitrary list of segments, by ascending id; only the last may be active."""
        count = self.pick(f"{name} lists", *range(self.segments + 1))
        has_head = count > 0 and self.may(f"{name} has an active segment")
        found: list[Listed] = []
        for place in range(count):
            segment_id = self.segment_id(f"{name}.{place}")
            for earlier, _ in found:
                self.draw.assume(lambda: earlier.seq < segment_id.seq)  # noqa: B023 - called at once
            is_active = has_head and place == count - 1
            found.append((segment_id, self.segment(f"{name}.{place}", is_active=is_active)))
        return found

    def assume_listed(self, segment_id: SegmentId, segment: Segment) -> Listed:
        """Assume that a valid view lists `segment` under this id, and return the pair."""
        self.assume(invariant.a_view_lists_what_the_log_has_listed, segment_id, entry_of(segment))
        self._seen.append((segment_id, segment))
        return segment_id, segment

    def view(self, name: str) -> View:
        """Return an arbitrary view that the invariant allows, however old."""
        view = view_with([self.assume_listed(*each) for each in self.entries(name)])
        self._views.append(view.vnodes[DEFAULT_VNODE])
        return view

    def claim_view_shape(self, view: View) -> list[Listed]:
        """Record the proof goal that a view is well formed, and return its segments.

        The form is the one that `entries` produces: ids ascend, and only the last segment may be
        active.
        """
        self.require(view.ring == FIRST_VIEW.ring, [*view.vnodes] == [DEFAULT_VNODE])
        metadata = metadata_of(view, TOPIC)
        rest = (each.name for each in fields(Metadata) if each.name != "segments")
        self.require(*(getattr(metadata, name) == getattr(EMPTY, name) for name in rest))
        listed = [*metadata.segments.items()]
        for segment_id, segment in listed:
            is_active = segment.state is State.ACTIVE
            when_sealed = (segment.length, segment.byte_size, segment.sealed_at)
            self.require(
                segment_id.range_id == segment.range_id == RANGE,
                segment.opened_at is not None,
                len(segment.replica_set) == REPLICAS,
                *((each is None) == is_active for each in when_sealed),
            )
            if is_active:
                self.require(not isinstance(segment, MovedSegment))
                self.require(*(ascending(other.seq, segment_id.seq) for other, _ in listed))
        return listed

    def lone_segment(self) -> tuple[Metadata, SegmentId, Segment]:
        """Return metadata that lists just one arbitrary segment, then its id and the segment.

        The segment may be active or sealed.
        """
        segment = self.segment("segment", is_active=self.may("the view has it active"))
        listed = self.assume_listed(self.segment_id("segment"), segment)
        return metadata_of(view_with([listed]), TOPIC), *listed

    def claim_view(self, view: View) -> None:
        """Record the proof goal that a view satisfies the invariant."""
        if view.ring == FIRST_VIEW.ring and isinstance(cast("object", view.vnodes), LazyMap):
            return  # it is drawn by `view` when somebody reads it
        if view.ring == FIRST_VIEW.ring and [*view.vnodes] == [DEFAULT_VNODE]:
            held = view.vnodes[DEFAULT_VNODE]
            if any(held is each for each in self._views):
                return
        listed = self.claim_view_shape(view)
        for segment_id, segment in listed:
            part = invariant.a_view_lists_what_the_log_has_listed
            if any(segment_id is i and segment is s for i, s in self._seen):
                self.claims.append((part, True))
            else:
                self.claim(part, segment_id, entry_of(segment))
        self.require(len(listed) <= self.segments)

    def roll(self, name: str) -> Roll:
        """Return an arbitrary `Roll`, and assume that it satisfies the invariant."""
        segment_id, (primary,) = self.segment_id(name), self.brokers(f"{name}.primary", 1)
        start = any_integer(f"{name}.start")
        self.assume(invariant.a_roll_names_the_primary, segment_id, start, broker_number(primary))
        return Roll(RANGE, segment_id, primary, start)

    def claim_roll(self, roll: Roll) -> None:
        """Record the proof goal that a roll, and so its fence, satisfies the invariant."""
        self.require(roll.range_id == RANGE)
        given = roll.start_offset, broker_number(roll.primary)
        self.claim(invariant.a_roll_names_the_primary, roll.segment_id, *given)

    def batch(self, serial: int = 0) -> Any:  # noqa: ANN401 - it stands for a tuple of records
        """Return a symbolic batch of one or more records, numbered from `serial`."""
        return RunList(record_run(serial, self.draw.integer("batch.count", 1), None))

    def dispatch(self, records: Any) -> Dispatch:  # noqa: ANN401 - as above
        """Return an arbitrary batch on its way to a primary, planned at any offsets."""
        segment_id, replicas = self.segment_id("batch"), self.brokers("batch.replica")
        base, first, last = (any_integer(f"batch.{each}") for each in ("base", "first", "last"))
        self.assume(
            invariant.a_head_is_as_it_was_opened, segment_id, base, broker_numbers(replicas)
        )
        count: Any = symbolic_len(records)
        return Dispatch(RANGE, replicas[0], segment_id, replicas, base, records, first, last, count)

    def claim_dispatch(self, sent: Dispatch, records: object) -> None:
        """Record the proof goal that a sent batch satisfies the invariant and holds `records`."""
        replicas, count = broker_numbers(sent.replica_set), symbolic_len(records)
        self.claim(
            invariant.a_head_is_as_it_was_opened, sent.segment_id, sent.base_offset, replicas
        )
        self.require(sent.range_id == RANGE, equal(broker_number(sent.primary), replicas[0]))
        self.require(equal(sent.count, count), equal(symbolic_len(sent.records), count))
        place = 0
        for run in runs_of(sent.records):
            self.require(equal(run.serial, place))
            place += run.count

    def claim_command(self, command: commands.Command) -> None:
        """Record the proof goal that a command is safe however late it arrives."""
        if isinstance(command, commands.RegisterSegment):
            self.require(command.range_id == command.segment_id.range_id == RANGE)
            self.require(invariant.are_replicas(broker_numbers(command.replica_set)))
        elif isinstance(
            command, commands.SealSegment | commands.SetSegmentReplicas | commands.DeleteSegment
        ):
            part, *given = precondition_of(command)
            self.claim(part, command.segment_id, *given)
        else:
            self.require(False)
        if isinstance(command, commands.ReplaceSegmentReplicas):
            self.require(self.counts_moves, len(command.expected) == REPLICAS)
        elif isinstance(command, commands.SetSegmentReplicas):
            self.require(not self.counts_moves)
        elif isinstance(command, commands.SealSegment):
            self.require(command.byte_size is not None, command.sealed_at is not None)

    @property
    def counts_moves(self) -> bool:
        """Whether the repair `expected-replicas` is on.

        With it, a command that changes a segment's replicas says which replica set it expects to
        replace.
        """
        return "expected-replicas" in self.rules.repairs

    # Copies

    def copy(self, it: Lifetime, broker: Broker, name: str) -> Log | None:
        """Return an arbitrary copy of a segment at a broker: open, fenced, or None."""
        held, kind = it.copy_at(broker_number(broker)), self.pick(name, "none", "open", "fenced")
        self.assumed.append(invariant.a_copy_lies_within_its_segment(it, broker_number(broker)))
        if kind == "none":
            self.assumed.append(negation(held.is_stored))
            return None
        start, count = any_integer(f"{name}.start"), self.draw.integer(f"{name}.count", 0)
        self.assumed += [held.is_stored, iff(held.is_fenced, kind == "fenced")]
        self.assumed += [equal(held.start, start), equal(held.end, start + count)]
        latch = Latch(start + count, any_integer(f"{name}.bytes")) if kind == "fenced" else None
        return Log(start, cast("Any", RunList(record_run(start, count, start))), latch)

    def with_copies(self, it: Lifetime, logs: Mapping[Broker, Log | None]) -> Lifetime:
        """Return a segment's `Lifetime` with the copies of some brokers replaced by `logs`.

        It also records the proof goal that each new copy has the form that the proof assumes of
        copies.
        """
        changed = [
            (broker_number(broker), self._claim_valid_copy(log)) for broker, log in logs.items()
        ]

        def copy_at(broker: int) -> BrokerCopy:
            found = it.copy_at(broker)
            for number, new in changed:
                is_it = equal(broker, number)
                found = BrokerCopy(
                    formula_if(is_it, new.is_stored, found.is_stored),
                    integer_if(is_it, new.start, found.start),
                    integer_if(is_it, new.end, found.end),
                    formula_if(is_it, new.is_fenced, found.is_fenced),
                )
            return found

        return replace(it, copy_at=copy_at)

    def _claim_valid_copy(self, log: Log | None) -> BrokerCopy:
        """Convert a log to a `BrokerCopy`, and record the proof goal that it is well formed."""
        if log is None:
            return NO_COPY
        end: int = log.start
        for run in runs_of(log.records):
            offset, part = first_offset(run), invariant.a_copy_holds_what_the_primary_wrote
            is_so = offset is not None and part(offset, run.serial, end)
            self.claims.append((part, implies(ascending(1, run.count), is_so)))
            end += run.count
        self.require(log.latch is None or equal(log.latch.end, end))
        return BrokerCopy(is_stored=True, start=log.start, end=end, is_fenced=log.latch is not None)

    # Changes

    def claim_change(self, old: Lifetime, new: Lifetime) -> None:
        """Record the proof goal that the invariant survives a segment's change to `new`.

        That covers the segment itself, and every frontend and message that refers to it. There may
        be any number of those, so one of each kind with arbitrary values represents them all.

        The invariants that relate two segments mention no copy, so they are checked only in the
        control plane's steps.
        """
        brokers = tuple(unknown(f"other.broker.{place}") for place in range(REPLICAS))
        self.assumed += (formula for _, formula in invariant.segment_facts(old, brokers))
        self.assumed += (invariant.a_copy_lies_within_its_segment(old, b) for b in new.replicas)
        self.claims += invariant.segment_facts(new, brokers[:1])
        for part, *given in self._referrer_conditions(brokers):
            self.claims.append((part, implies(part(old, *given), part(new, *given))))

    def _referrer_conditions(self, brokers: tuple[int, ...]) -> Iterator[tuple[Any, ...]]:
        """Yield each invariant about a frontend or a message, followed by unknown arguments."""
        start, end, moves = (unknown(f"other.{each}") for each in ("start", "end", "moves"))
        yield invariant.a_view_lists_what_the_log_has_listed, ListEntry(start, None, brokers, moves)
        yield invariant.a_view_lists_what_the_log_has_listed, ListEntry(start, end, brokers, moves)
        yield invariant.a_head_is_as_it_was_opened, start, brokers
        yield invariant.a_roll_names_the_primary, start, brokers[0]
        yield invariant.a_fence_answers_the_end_of_a_closed_copy, brokers[0], end
        yield invariant.a_seal_covers_all_that_can_be_acknowledged, unknown("other.length")
        yield invariant.a_move_keeps_a_majority, brokers, moves if self.counts_moves else None
        yield (invariant.only_an_opened_segment_is_deleted,)
        yield (invariant.only_expired_records_are_removed,)


Step = Callable[[Scene], None]


def precondition_of(
    command: commands.SealSegment | commands.SetSegmentReplicas | commands.DeleteSegment,
) -> tuple[Any, ...]:
    """Return the invariant that a command in flight must satisfy, followed by its arguments."""
    if isinstance(command, commands.SealSegment):
        return invariant.a_seal_covers_all_that_can_be_acknowledged, command.length
    if isinstance(command, commands.DeleteSegment):
        return (invariant.only_an_opened_segment_is_deleted,)
    moves = command.moves if isinstance(command, commands.ReplaceSegmentReplicas) else None
    return invariant.a_move_keeps_a_majority, broker_numbers(command.replica_set), moves


@lru_cache(maxsize=1 << 8)
def _cached_segment_facts(spelled: object) -> tuple[Formula, ...]:
    """Return a segment's invariant formulas; `spelled` is (seq, *brokers), made hashable."""
    seq, *brokers = _from_hashable(spelled)
    return tuple(
        formula for _, formula in invariant.segment_facts(lifetime_of(seq), tuple(brokers))
    )


def _any_segment(name: str, replicas: tuple[Broker, ...], *, is_active: bool) -> Segment:
    start, opened = any_integer(f"{name}.start"), any_integer(f"{name}.opened_at")
    if is_active:
        return Segment(RANGE, replicas, start, opened_at=opened)
    length, size = any_integer(f"{name}.length"), any_integer(f"{name}.bytes")
    sealed, moves = any_integer(f"{name}.sealed_at"), any_integer(f"{name}.moves")
    return MovedSegment(RANGE, replicas, start, State.SEALED, length, size, opened, sealed, moves)


def _describe_picked_option(option: object) -> str:
    match option:
        case bool():
            return "yes" if option else "no"
        case None | ():
            return "none"
        case AnyBroker():
            return str(option.number)
        case SegmentId():
            return str(option.seq)
        case tuple():
            return _describe_picked_option(option[0])
        case _:
            kind = option if isinstance(option, type) else type(option)
            return str(option) if kind in {str, int} else kind.__name__
