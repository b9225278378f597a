"""The symbolic state of one proof step: assumed to satisfy the invariant, and checked afterwards.

Each method that creates ("draws") an arbitrary symbolic value also assumes what the invariant says
about it. Each `claim_` method takes a value that a step has produced, and records two proof goals
("claims"): the value satisfies the invariant, and it has the same form as the drawn values.

A `Lifetime` is the true history of one segment and its copies. A *latch* is the end at which a copy
was fenced. `ascending(a, b)` is the formula a <= b, and `draw.integer(name, n)` is an unknown of at
least n. `record_run(serial, count, offset)` is one value for `count` records: `serial` says where
the primary wrote them, and `offset` is the one that the first of them carries, if any.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import fields
from functools import cache, lru_cache
from itertools import pairwise
from typing import Any, TypeVar, cast

from malachi_model.checker.prove.engine.formulas import either, integer_of, smt_call
from malachi_model.checker.prove.engine.integers import Number, unknown
from malachi_model.checker.prove.engine.paths import Draw
from malachi_model.checker.prove.engine.proxies import StandIn
from malachi_model.checker.prove.engine.stand_ins import LazyMap, lazy_map, symbolic_len
from malachi_model.checker.prove.repaired import invariant
from malachi_model.checker.prove.repaired.invariant import (
    NO_COPY,
    BrokerCopy,
    Claim,
    Lifetime,
    ListEntry,
    Part,
)
from malachi_model.checker.prove.repaired.symbols import (
    NO_SEGMENT,
    AnyBroker,
    AnyMetadata,
    LazyLog,
    RunList,
    broker_number,
    broker_numbers,
    end_of,
    entry_of,
    first_offset,
    last_offset,
    newest_segment_seq,
    record_run,
    runs_of,
)
from malachi_model.checker.rules.first_topic import TOPIC, first_view
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.support.formulas import (
    Formula,
    all_of,
    ascending,
    equal,
    iff,
    implies,
    negation,
)
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.repairs import HealedLog, MovedSegment
from malachi_model.reference.store import Latch, Log
from malachi_model.reference.vnodes import DEFAULT_VNODE, View, metadata_of
from malachi_model.spec import commands
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Dispatch,
    Range,
    RangeId,
    Roll,
    Segment,
    SegmentId,
    State,
)

_CACHE_IGNORES = ("id",)  # it tells brokers apart

Value = TypeVar("Value")
Listed = tuple[SegmentId, Segment]

FIRST_VIEW = first_view()
TOPICS = metadata_of(FIRST_VIEW, TOPIC).topics
(WHOLE,) = metadata_of(FIRST_VIEW, TOPIC).ranges.values()
"""An active range with all keys."""
RANGE, OTHER = (
    RangeId(TOPIC, cast("Any", unknown(f"{it}.seq"))) for it in ("range", "other range")
)
"""The range that a step is about, and a neighbour."""
FLAGS = ("is_opened", "is_sealed", "is_covered", "is_expired", "is_listed")
INTEGERS = ("start", "edge", "size", "sealed_at", "moves")
COPY_KINDS = ("open", "healed", "fenced")


def lifetime_of(segment_id: SegmentId, replicas: int) -> Lifetime:
    """Return a segment's symbolic `Lifetime` before the step. `replicas` is its replica count."""
    # Each field is an uninterpreted SMT function of the segment's id, so equal ids have equal
    # histories. `smt_call` applies a boolean one, and `integer_of` an integer one.
    at = segment_id.range_id.seq, segment_id.seq

    def copy_at(broker: int) -> BrokerCopy:
        held: Any = (
            (smt_call if name.startswith("is_") else integer_of)(f"copy_{name}", *at, broker)
            for name in BrokerCopy._fields
        )
        return BrokerCopy(*held)

    found: dict[str, Any] = {name: smt_call(name, *at) for name in FLAGS}
    found |= {name: integer_of(name, *at) for name in INTEGERS}
    for name in ("first_replica", "replica"):
        found[f"{name}s"] = tuple(integer_of(name, *at, place) for place in range(replicas))
    return Lifetime(copy_at=_memoised(copy_at), **found)


def _memoised(copy_at: Callable[[int], BrokerCopy]) -> Callable[[int], BrokerCopy]:
    """Return the function with a cache, since the conditions ask for each copy many times."""
    cached = cache(lambda spelled: copy_at(_from_hashable(spelled)))
    return lambda broker: cached(_to_hashable(broker))


def any_integer(name: str) -> Any:  # noqa: ANN401 - an offset, a size, a count or a time
    """Return a symbolic integer with this name and no constraints."""
    return unknown(name)


def view_with(segments: Iterable[Listed], ranges: Mapping[RangeId, Range] | None = None) -> View:
    """Return a view that lists these segments and ranges; by default `RANGE` alone."""
    metadata = AnyMetadata(TOPICS, Map(ranges or {RANGE: WHOLE}), Map(segments))
    return replace(FIRST_VIEW, vnodes=Map({DEFAULT_VNODE: metadata}))


def newest_seq(view: View) -> int:
    """Return the highest segment number in a view of one range, or an unknown if it is lazy."""
    held: object = view.vnodes
    if isinstance(held, LazyMap):
        return unknown(f"{held.name}.newest")
    return newest_segment_seq(metadata_of(view, TOPIC))


def _to_hashable(value: object) -> object:
    """Make a value with symbolic integers hashable; `_from_hashable` reverses it."""
    if type(value) is Number:
        return (Number, value.parts, value.rest)
    return (type(value), *map(_to_hashable, value)) if isinstance(value, tuple) else value


def _from_hashable(value: Any) -> Any:  # noqa: ANN401 - whatever was spelled
    # A tuple has its original class first, and then its encoded contents.
    if not isinstance(value, tuple):
        return value
    kind, *parts = value
    if kind is Number:
        return Number(*parts)
    return tuple(map(_from_hashable, parts)) if kind is tuple else kind(*map(_from_hashable, parts))


@lru_cache(maxsize=1 << 12)
def _condition_formula(part: Part, spelled: object) -> Formula:
    """Return the formula that the condition `part` holds for a segment.

    `spelled` is `_to_hashable` of the segment's id, its replica count and the other arguments.
    """
    segment_id, replicas, *given = _from_hashable(spelled)
    return part(lifetime_of(segment_id, replicas), *given)


@lru_cache(maxsize=1 << 10)
def _distinct_brokers(name: str, count: int) -> tuple[tuple[Broker, ...], Formula]:
    """Return `count` symbolic brokers, and the formula that says that they all differ."""
    brokers = tuple(cast("Broker", AnyBroker(name, unknown(f"{name}.{n}"))) for n in range(count))
    return brokers, invariant.are_different(broker_numbers(brokers))


class Scene:
    """The assumptions and the proof goals (claims) collected on one execution path of a step.

    The path is proved if its assumptions imply its claims.
    """

    def __init__(self, draw: Draw, rules: Rules, segments: int, replicas: int) -> None:
        self.draw, self.rules = draw, rules
        draw.made["scene"] = self
        self.segments = segments
        """The most segments of `RANGE` on which a function of the reference is run."""
        self.replicas = replicas
        self.has_effect = True
        """Whether this path shows that the step is possible: not if it was refused, say."""
        self.assumed: list[Formula] = []
        self.example: list[Formula] | None = None
        """The assumptions for a special case, if that is easier to show to be possible."""
        self.claims: list[Claim] = []
        self.named: dict[str, SegmentId] = {}
        """The id of each symbolic segment, by name, to show in a counterexample."""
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
        self.assumed.append(self._condition(part, segment_id, *given))

    def claim(self, part: Part, segment_id: SegmentId, *given: object) -> None:
        """Record the proof goal that the invariant `part` holds for an unchanged segment."""
        self.claims.append((part, self._condition(part, segment_id, *given)))

    def _condition(self, part: Part, segment_id: SegmentId, *given: object) -> Formula:
        """Return the formula that one part of the invariant holds for a segment."""
        return _condition_formula(part, _to_hashable((segment_id, self.replicas, *given)))

    def conclude(self, part: Part, *given: object) -> None:
        """Record the proof goal that the invariant `part` holds for exactly these arguments."""
        self.claims.append((part, part(*given)))

    def require(self, *formulas: Formula) -> None:
        """Record the proof goal that these formulas are true.

        They say that the state after the step has the form that the proof assumes before a step.
        """
        self.conclude(invariant.a_step_ends_in_a_state_of_the_assumed_shape, all_of(*formulas))

    # Segments, views and messages

    def segment_id(self, name: str, range_id: RangeId = RANGE) -> SegmentId:
        """Return a segment id with an unknown number, and remember it for counterexamples."""
        self.named[name] = SegmentId(range_id, any_integer(f"{name}.seq"))
        return self.named[name]

    def brokers(self, name: str, count: int | None = None) -> tuple[Broker, ...]:
        """Return `count` symbolic brokers (by default a full replica set), assumed to differ."""
        brokers, are_different = _distinct_brokers(name, count or self.replicas)
        self.assumed.append(are_different)
        return brokers

    def assume_valid(self, segment_id: SegmentId, brokers: Iterable[Broker] = ()) -> Lifetime:
        """Return a segment's symbolic `Lifetime`, and assume that it satisfies the invariant.

        The same is assumed for the segment's copies at its primary and at `brokers`.
        """
        spelled = _to_hashable((segment_id, self.replicas, *broker_numbers(brokers)))
        it, facts = _valid_lifetime(spelled)
        self.assumed += facts
        return it

    def segment(self, name: str, range_id: RangeId, on: str = "", *, is_active: bool) -> Segment:
        """Return a segment with unknown offsets, times and replicas.

        Segments that are given the same non-empty name `on` share their replicas.
        """
        replicas = self.broker_pool(on)[: self.replicas] if on else self.brokers(f"{name}.replica")
        start, opened = any_integer(f"{name}.start"), any_integer(f"{name}.opened_at")
        if is_active:
            return Segment(range_id, replicas, start, opened_at=opened)
        length, size, sealed, moves = (
            any_integer(f"{name}.{each}") for each in ("length", "bytes", "sealed_at", "moves")
        )
        return MovedSegment(
            range_id, replicas, start, State.SEALED, length, size, opened, sealed, moves
        )

    def broker_pool(self, name: str) -> tuple[Broker, ...]:
        """Return distinct symbolic brokers: a full replica set, followed by two spares."""
        return self.brokers(name, self.replicas + 2)

    def entries(self, name: str, on: str = "") -> list[Listed]:
        """Return up to `self.segments` symbolic segments of `RANGE`. The last may be active."""
        count = self.pick(f"{name} lists", *range(self.segments + 1))
        has_head = count > 0 and self.may(f"{name} has an active segment")
        found = self.listing(name, RANGE, count - has_head, on, has_head=has_head)
        # `NO_SEGMENT` lies below the first id. `newest_seq` uses the unknown "newest" for a lazy
        # view, so that must equal the last id.
        ids = (NO_SEGMENT, *(each.seq for each, _ in found))
        self.assumed += (ascending(*ids[:2]), equal(unknown(f"{name}.newest"), ids[-1]))
        return found

    def listing(
        self, name: str, range_id: RangeId, sealed: int, on: str = "", *, has_head: bool
    ) -> list[Listed]:
        """Return `sealed` symbolic sealed segments in order, then an active one if `has_head`."""
        if range_id is not RANGE:
            self.draw.assume(lambda: range_id.seq != RANGE.seq)
        found: list[Listed] = []
        for place in range(sealed + has_head):
            segment_id = self.segment_id(f"{name}.{place}", range_id)
            for earlier, _ in found:
                self.draw.assume(lambda: earlier.seq < segment_id.seq)  # noqa: B023 - called at once
            segment = self.segment(f"{name}.{place}", range_id, on, is_active=place == sealed)
            found.append((segment_id, segment))
        return found

    def neighbours(self, sealed: int, *, has_head: bool) -> list[Listed]:
        """Return a `listing` of the range `OTHER` on one execution path, and [] on another."""
        has_any = self.may("another range lists segments")
        return self.listing("other", OTHER, sealed * has_any, has_head=has_head and has_any)

    def metadata_with(self, listed: Iterable[Listed]) -> Metadata:
        """Assume that `listed` is valid, and return metadata that lists it in two ranges."""
        valid = [self.assume_listed(*each) for each in listed]
        return metadata_of(view_with(valid, {RANGE: WHOLE, OTHER: WHOLE}), TOPIC)

    def assume_in_order(self, listed: list[Listed]) -> list[Listed]:
        """Assume that a range's listed segments are in order and do not overlap; return them."""
        # An entry begins with its start and its sealed end, which is None while it is active.
        ends = [at for _, it in listed for at in entry_of(it)[:2] if at is not None]
        self.draw.assume(lambda: all(low <= high for low, high in pairwise(ends)))
        return listed

    def assume_listed(self, segment_id: SegmentId, segment: Segment) -> Listed:
        """Assume that a valid view lists `segment` under this id, and return the pair."""
        self.assume(invariant.a_view_lists_what_the_log_has_listed, segment_id, entry_of(segment))
        self._seen.append((segment_id, segment))
        return segment_id, segment

    def has_seen(self, segment_id: SegmentId, segment: Segment) -> bool:
        """Return whether `assume_listed` was given these very objects."""
        return any(segment_id is i and segment is s for i, s in self._seen)

    def view(self, name: str) -> View:
        """Return an arbitrary view that the invariant allows, however old."""
        view = view_with([self.assume_listed(*each) for each in self.entries(name)])
        self._views.append(view.vnodes[DEFAULT_VNODE])
        return view

    def lazy_view(self, name: str) -> View:
        """Return an arbitrary valid view, whose content is drawn when it is first read."""
        held = lazy_map(name, DEFAULT_VNODE, lambda _: metadata_of(self.view(name), TOPIC))
        return replace(FIRST_VIEW, vnodes=held)

    def claim_view_shape(self, view: View, like: View | None = None) -> list[Listed]:
        """Record the proof goal that a view is well formed, and return its segments.

        Only the last segment of a range may be active. All else is as in the view `like`, which by
        default has `RANGE` alone.
        """
        self.require(view.ring == FIRST_VIEW.ring, [*view.vnodes] == [DEFAULT_VNODE])
        metadata, model = (metadata_of(each, TOPIC) for each in (view, like or view_with(())))
        rest = (each.name for each in fields(Metadata) if each.name != "segments")
        self.require(*(getattr(metadata, name) == getattr(model, name) for name in rest))
        listed = [*metadata.segments.items()]
        for segment_id, segment in listed:
            is_active = segment.state is State.ACTIVE
            when_sealed = (segment.length, segment.byte_size, segment.sealed_at)
            self.require(
                segment_id.range_id == segment.range_id and segment.range_id in model.ranges,
                segment.opened_at is not None,
                len(segment.replica_set) == self.replicas,
                *((each is None) == is_active for each in when_sealed),
            )
            if is_active:
                self.require(not isinstance(segment, MovedSegment))
                own = (each for each, _ in listed if each.range_id == segment_id.range_id)
                self.require(*(ascending(each.seq, segment_id.seq) for each in own))
        return listed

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
            if self.has_seen(segment_id, segment):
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
        self.require(roll.range_id == roll.segment_id.range_id == RANGE)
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
        self.require(sent.range_id == sent.segment_id.range_id == RANGE)
        self.require(equal(broker_number(sent.primary), replicas[0]))
        self.require(equal(sent.count, count), equal(symbolic_len(sent.records), count))
        # The serial numbers show that the records are those of the batch, in order.
        place = 0
        for run in runs_of(sent.records):
            self.require(equal(run.serial, place))
            place += run.count

    def claim_command(self, command: commands.Command) -> None:
        """Record the proof goal that a command is safe however late it arrives."""
        if isinstance(command, commands.RegisterSegment):
            self.require(command.range_id == command.segment_id.range_id == RANGE)
            replicas = broker_numbers(command.replica_set)
            self.require(len(replicas) == self.replicas, invariant.are_different(replicas))
        elif isinstance(
            command, commands.SealSegment | commands.SetSegmentReplicas | commands.DeleteSegment
        ):
            part, *given = precondition_of(command)
            self.claim(part, command.segment_id, *given)
        else:
            self.require(isinstance(command, commands.SplitRange | commands.MergeRanges))
        if isinstance(command, commands.ReplaceSegmentReplicas):
            self.require(self.counts_moves, len(command.expected) == self.replicas)
        elif isinstance(command, commands.SetSegmentReplicas):
            self.require(not self.counts_moves)
        elif isinstance(command, commands.SealSegment):
            self.require(command.byte_size is not None, command.sealed_at is not None)

    @property
    def counts_moves(self) -> bool:
        """Whether a move must name the replicas it replaces (the repair `expected-replicas`)."""
        return "expected-replicas" in self.rules.repairs

    # Copies

    @property
    def has_tails(self) -> bool:
        """Whether a repair is on that copies records beyond the end at which a log was fenced."""
        return self.rules.confirmed_end is not None

    def copy(self, segment_id: SegmentId, broker: Broker, name: str, kinds: int = 3) -> Log | None:
        """Return an arbitrary valid copy of a segment at a broker, or None if the broker has none.

        Pass `kinds=2` to save a path if the code cannot tell a healed copy from a fenced one.
        """
        found = self.lazy_copy(segment_id, broker, name, kinds)
        return found.chosen if found else None

    def lazy_copy(self, segment_id: SegmentId, at: Broker, name: str, kinds: int) -> LazyLog | None:
        """Like `copy`, but put off choosing whether the log is open, healed or fenced."""
        held = self.assume_valid(segment_id, (at,)).copy_at(broker_number(at))
        if not self.may(f"{name} is stored"):
            self.assumed += [equal(held.move, 0), negation(held.is_stored)]
            return None
        log = self.open_log(name)
        self.assumed += [held.is_stored, equal(held.start, log.start), equal(held.end, end_of(log))]
        return LazyLog(log, lambda: self._with_any_latch(log, held, name, kinds))

    def _with_any_latch(self, log: Log, held: BrokerCopy, name: str, kinds: int) -> Log:
        """Return `log` as an open, healed or fenced copy, and assume that `held` describes it."""
        kind = self.pick(name, *COPY_KINDS[:kinds])
        is_healed = kind == "healed" and self.rules.with_move is not None
        self.assumed += [is_healed or equal(held.move, 0), iff(held.is_fenced, kind != "open")]
        if kind == "open":
            return log
        end: Any = any_integer(f"{name}.latch") if self.has_tails else end_of(log)
        latch, move = Latch(end, any_integer(f"{name}.bytes")), any_integer(f"{name}.move")
        self.assumed += [equal(held.latch, end), equal(held.move, move)]
        return (
            HealedLog(log.start, log.records, latch, move)
            if is_healed
            else replace(log, latch=latch)
        )

    def open_log(self, name: str) -> Log:
        """Return a log without a latch, with any number of the primary's records from any start."""
        start, count = any_integer(f"{name}.start"), self.draw.integer(f"{name}.count", 0)
        return Log(start, cast("Any", RunList(record_run(start, count, start))))

    def with_copies(self, it: Lifetime, logs: Mapping[Broker, Log | None]) -> Lifetime:
        """Return a segment's `Lifetime` with the copies of some brokers replaced by `logs`.

        It also records the proof goal that each new copy is well formed.
        """
        changed = []
        for broker, log in logs.items():
            number, new = broker_number(broker), self.claim_well_formed(log)
            is_open = log is not None and log.latch is None
            # `taken` counts the records stored before the first fence, so only an open copy changes
            # it.
            taken = new.end - it.start if is_open else it.copy_at(number).taken
            changed.append((number, new._replace(taken=taken)))

        def copy_at(broker: int) -> BrokerCopy:
            found: BrokerCopy = it.copy_at(broker)
            for number, new in changed:
                found = either(equal(broker, number), new, found)
            return found

        return replace(it, copy_at=_memoised(copy_at))

    def claim_well_formed(self, log: Log | None) -> BrokerCopy:
        """Convert a log to a `BrokerCopy`, and record the proof goal that it is well formed."""
        if log is None:
            return NO_COPY
        end: int = log.start
        for run in runs_of(log.records):
            part = invariant.a_copy_holds_what_the_primary_wrote
            for offset, place in (first_offset(run), 0), (last_offset(run), run.count - 1):
                is_so = offset is not None and part(offset, run.serial + place, end + place)
                self.claims.append((part, implies(ascending(1, run.count), is_so)))
            end += run.count
        latch, move = (log.latch.end if log.latch else end), getattr(log, "move", 0)
        self.require(self.has_tails or equal(latch, end), log.fenced or type(log) is Log)
        # The copy is stored. Its last field, `taken`, is left at 0 for `with_copies` to fill in.
        return BrokerCopy(True, log.start, end, log.fenced, latch, move, 0)

    # Changes

    def claim_change(self, old: Lifetime, new: Lifetime) -> None:
        """Record the proof goal that changing a segment from `old` to `new` keeps the invariant.

        That covers the segment itself, and every frontend and message that refers to it. There may
        be any number of those, so one of each kind with arbitrary values represents them all.
        """
        brokers = tuple(unknown(f"other.broker.{place}") for place in range(self.replicas))
        # `brokers[0]` is arbitrary, so what is proved of its copy holds for every broker's.
        known = brokers[0], old.first_replicas[0], new.first_replicas[0]
        self.assumed += (formula for _, formula in invariant.segment_facts(old, known))
        self.claims += invariant.segment_facts(new, brokers[:1])
        for part, *given in self._referrer_conditions(brokers):
            self.claims.append((part, implies(part(old, *given), part(new, *given))))

    def _referrer_conditions(self, brokers: tuple[int, ...]) -> Iterator[tuple[Any, ...]]:
        """Yield (invariant, *arguments) for each way a frontend or message refers to a segment."""
        names = "start", "end", "moves", "size", "sealed_at"
        start, end, moves, *seal = (unknown(f"other.{each}") for each in names)
        for edge in (None, end):
            entry = ListEntry(start, edge, brokers, moves, *seal)
            yield invariant.a_view_lists_what_the_log_has_listed, entry
        yield invariant.a_head_is_as_it_was_opened, start, brokers
        yield invariant.a_roll_names_the_primary, start, brokers[0]
        yield invariant.a_sent_copy_was_written, start, end
        yield invariant.a_replica_confirms_only_what_it_took, brokers[0], end
        yield invariant.a_recovery_hears_only_what_was_taken, brokers[0], end
        yield invariant.an_acknowledged_record_is_committed, end
        yield invariant.a_recovered_end_is_committed_or_sealed, end
        yield invariant.a_fence_answers_the_end_of_a_closed_copy, brokers[0], end
        yield invariant.a_seal_covers_all_that_can_be_committed, unknown("other.length")
        yield invariant.a_healing_copy_is_whole, start, end
        yield invariant.a_spare_keeps_its_copy_until_its_move, brokers[0], moves
        yield (
            invariant.a_move_lists_only_replicas_and_spares,
            brokers,
            moves if self.counts_moves else None,
        )
        yield invariant.an_order_to_clear_spares_listed_copies, brokers[0], moves
        yield invariant.an_order_to_cut_names_the_edge, end
        yield (invariant.only_a_covered_segment_is_deleted,)
        yield (invariant.only_expired_records_are_removed,)


Step = Callable[[Scene], None]


class AnySubset(StandIn):
    """An arbitrary subset of the given brokers. Each is decided only when it is first tested."""

    real_type = frozenset

    def __init__(self, scene: Scene, name: str, among: tuple[Broker, ...]) -> None:
        self.scene, self.name, self.among = scene, name, among
        self._ids = {*map(id, among)}

    def __contains__(self, broker: Broker) -> bool:
        # Another symbolic broker may still equal one of ours, which the comparison explores.
        if id(broker) not in self._ids:
            return any(each in self for each in self.among if each == broker)
        name = f"{self.name} {cast('AnyBroker', broker).name}"
        return self.scene.draw.once(name, lambda _: self.scene.may(name))

    def __iter__(self) -> Iterator[Broker]:
        return (each for each in self.among if each in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def __bool__(self) -> bool:
        return len(self) > 0


def precondition_of(
    command: commands.SealSegment | commands.SetSegmentReplicas | commands.DeleteSegment,
) -> tuple[Any, ...]:
    """Return the invariant that a command in flight must satisfy, followed by its arguments."""
    if isinstance(command, commands.SealSegment):
        return invariant.a_seal_covers_all_that_can_be_committed, command.length
    if isinstance(command, commands.DeleteSegment):
        return (invariant.only_a_covered_segment_is_deleted,)
    moves = command.moves if isinstance(command, commands.ReplaceSegmentReplicas) else None
    return (
        invariant.a_move_lists_only_replicas_and_spares,
        broker_numbers(command.replica_set),
        moves,
    )


@lru_cache(maxsize=1 << 8)
def _valid_lifetime(spelled: object) -> tuple[Lifetime, tuple[Formula, ...]]:
    """Return a segment's `Lifetime` and its invariant's formulas, for `Scene.assume_valid`."""
    segment_id, replicas, *brokers = _from_hashable(spelled)
    it = lifetime_of(segment_id, replicas)
    facts = invariant.segment_facts(it, (it.first_replicas[0], *brokers))
    return it, tuple(formula for _, formula in facts)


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
