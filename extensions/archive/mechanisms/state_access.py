"""Gives the invariants access to a scope's state, and selects those that apply to the scope."""
# ruff: noqa: D102, ARG002 # `Queries` describes the methods that `SearchedState` overrides

from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from typing import Any

from malachi_model.checker.calls.step_events import event_kinds, events_in
from malachi_model.checker.invariants import projection
from malachi_model.checker.invariants.for_search import (
    ModelView,
    with_search_invariants,
)
from malachi_model.checker.invariants.projection import IdentityCached, sources_of
from malachi_model.checker.invariants.queries import Need
from malachi_model.checker.model.malachi.cluster.search.state_invariants import ControlState
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import (
    SPARE,
    Copies,
    Logs,
    acked_in,
    copy_name,
    listed_ranges,
    position_of,
    stored_in,
    topic_listing,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec import ideal
from malachi_model.spec.commands import CommittedPosition
from malachi_model.spec.ideal import Queue
from malachi_model.spec.truth import Acknowledged, Copy, Delivered, Expired, Stored
from malachi_model.spec.vocabulary import (
    Broker,
    Cursor,
    Group,
    PolicyName,
    Position,
    RangeId,
    Record,
    SegmentId,
    TopicName,
    TopicPolicy,
)


@dataclass(frozen=True, slots=True)
class VarNames:
    """The names of a scope's state variables, grouped by what they hold."""

    rules: Rules
    policies: Mapping[PolicyName, TopicPolicy]
    frontends: tuple[str, ...]
    slots: tuple[str, ...]
    """The names of the state variables that each hold one batch."""
    places: tuple[str, ...]
    """The name of the state variable with each segment's `Copies`, by segment number."""
    replicas: tuple[Mapping[Broker, str], ...]
    """The names of the state variables with each broker's copy, by segment number."""


def variable_names(settings: ScopeSettings, rules: Rules, initial: Parts) -> VarNames:
    """Return the names of a scope's state variables, grouped by what they hold."""
    segments = range(settings.segments if settings.has_brokers else 0)
    return VarNames(
        rules,
        settings.policies,
        tuple(name for name, value in initial.items() if isinstance(value, Frontend)),
        tuple(each for each in settings.batch_variables if each in initial),
        tuple(each for each in settings.places if each in initial and each != "logs"),
        tuple({each: copy_name(each, seq) for each in settings.brokers} for seq in segments),
    )


def variables_by_need(
    settings: ScopeSettings, layout: VarNames, initial: Parts
) -> dict[Need, tuple[str, ...]]:
    """Return, for each kind of data that invariants need, the state variables that hold it.

    The kinds are the values of `Need`, such as `control` or `frontends`. Kinds that the scope lacks
    are left out.
    """
    replicas = [name for each in layout.replicas for name in each.values()]
    wanted: dict[Need, Iterable[str]] = {
        "control": ["control"],
        "frontends": layout.frontends,
        "copies": [*layout.places, "logs", *replicas],
        "primaries": [*layout.places, "logs"],
        "logs": ["logs"],
        "replicas": replicas,
        "spares": [each[SPARE] for each in layout.replicas if SPARE in each],
        "batches": [*layout.slots, "expired"],
        "spans": layout.slots,
        "past": ["past"],
        "gone": ["gone"],
        "delivered": ["consumer"],
        "consumers": ["c1"],
        "reader": ["f1", "logs"] if "logs" in initial else [],
        "reads": [f"{name}.reads" for name in settings.frontends],
    }
    found = {need: tuple(it for it in names if it in initial) for need, names in wanted.items()}
    return {need: names for need, names in found.items() if names} | {"callers": ()}


@IdentityCached
def _queue_at(view: View, logs: Logs, position: Position) -> Queue:
    """Return the stored records at one keyspace position, across all ranges, oldest first."""
    copies = {segment_id: projection.copy_of(log) for segment_id, log in logs.items()}
    return ideal.queue(listed_ranges(view), topic_listing(view), copies, position)


class SearchedState(ControlState):
    """The `Queries` that invariants query, built from some components of a searched state.

    `Queries` documents the methods.
    """

    __slots__ = ("earlier", "layout")

    def __init__(self, layout: VarNames, variables: Parts, earlier: Parts | None = None) -> None:
        super().__init__(layout.rules, layout.frontends, variables)
        self.layout = layout
        self.earlier: Any = earlier
        """The values of the state variables before the step that led to this state."""

    @property
    def policies(self) -> Mapping[PolicyName, TopicPolicy]:  # type: ignore[override] # a read-only attribute
        return self.layout.policies

    @property
    def gone(self) -> Container[SegmentId]:  # type: ignore[override] # a read-only attribute
        """The ids of the segments that expired."""
        return self.variables["gone"]  # type: ignore[no-any-return] # state variables have no types

    def _copies(self, segment_id: SegmentId) -> Copies | None:
        """Return a segment's copies; None if it has none or lies beyond the scope's bound."""
        places = self.layout.places
        return self.variables[places[segment_id.seq]] if segment_id.seq < len(places) else None

    def log(self, segment_id: SegmentId, broker: Broker | None = None) -> Log | None:
        """Return a segment's log, or None. A scope that models each broker needs `broker`."""
        if self.layout.replicas:
            assert broker is not None, "here any broker may be the primary"
            return self.copies_by_broker(segment_id).get(broker)
        if not self.layout.places:
            return self.variables["logs"].get(segment_id)  # type: ignore[no-any-return] # state variables have no types
        copies = self._copies(segment_id)
        return None if copies is None else copies.primary

    def copies_by_broker(self, segment_id: SegmentId) -> Mapping[Broker, Log]:
        variables, names = self.variables, self.layout.replicas[segment_id.seq].items()
        return {each: log for each, name in names if name in variables and (log := variables[name])}

    def stored(self, segment_id: SegmentId) -> Stored | None:
        """Return what the replicas store of a segment, or None if it has no copies."""
        if not self.layout.places:
            return super().stored(segment_id)
        copies = self._copies(segment_id)
        return None if copies is None else stored_in(copies)

    def copies(self, segment_id: SegmentId) -> Iterable[Copy]:
        if self.layout.replicas:
            return [*map(projection.copy_of, self.copies_by_broker(segment_id).values())]
        return self.stored(segment_id) or ()

    def changed_logs(self) -> Iterator[tuple[Log, Log]]:
        # Yield each log before and after the step. Depending on the scope, a variable holds one
        # broker's copy, all copies of one segment, or the primary's log of every segment.
        for name, new in self.variables.items():
            if isinstance(new, Log) and (old := self.earlier[name]):
                yield old, new
            elif isinstance(new, Copies) and (old := self.earlier[name]):
                yield from ((old.primary, new.primary), (old.majority, new.majority))
            elif name == "logs":
                yield from (
                    (old, new[each]) for each, old in self.earlier[name].items() if each in new
                )

    def spares(self, segment_id: SegmentId) -> Iterable[Broker]:
        # A scope has at most one spare broker, which is the same for all segments.
        return (SPARE,)

    def reader(self) -> Frontend:
        # The consumer always reads through the frontend f1.
        return self.variables["f1"]  # type: ignore[no-any-return] # state variables have no types

    def batches(self) -> Iterable[Acknowledged]:
        """Return the unexpired acknowledged batches; after a step, only those that it added."""
        variables = self.variables
        if self.earlier is not None:  # the records that the step has acknowledged
            return [
                Acknowledged(segment_id, each.offset, each.offset, (each,))
                for segment_id, records in variables["past"].items()
                for each in records[len(self.earlier["past"].get(segment_id, ())) :]
            ]
        expired = variables.get("expired", ())
        slots = (variables[name] for name in self.layout.slots if name not in expired)
        return [each for each in slots if isinstance(each, Acknowledged)]

    def batches_by_range(self) -> Mapping[RangeId, tuple[Acknowledged | Expired, ...]]:
        """Return the acknowledged batches by range. Expired ones are added to every range."""
        slots = [self.variables[name] for name in self.layout.slots]
        expired = tuple([each for each in slots if isinstance(each, Expired)])  # of the one range
        found: dict[RangeId, tuple[Acknowledged | Expired, ...]] = {}
        for each in slots:
            if isinstance(each, Acknowledged):
                range_id = each.segment_id.range_id
                found[range_id] = (*found.get(range_id, expired), each)
        return found

    def written_ranges(self) -> Iterable[RangeId]:
        # `past` maps each segment to the records that were ever acknowledged in it.
        return {each.range_id for each in self.variables["past"]}

    def acknowledged(self, range_id: RangeId, offsets: range) -> Iterable[Record]:
        return [
            each for each in acked_in(self.variables["past"], range_id) if each.offset in offsets
        ]

    def expired_end(self, range_id: RangeId) -> int:
        # The offset after the last acknowledged record of a segment that is no longer listed.
        past = self.variables["past"].items()
        gone = (its for each, its in past if each.range_id == range_id and not self.is_listed(each))
        return max((each.offset + 1 for records in gone for each in records), default=0)

    def batches_with_queues(self) -> Iterator[tuple[Acknowledged, Queue]]:
        for batch in self.batches():
            # In these scopes a key is its own position, and the keyspace size (0) is ignored.
            position = position_of(batch.records[0].key, 0)
            yield batch, _queue_at(self.plane, self.variables["logs"], position)

    def changed_queues(self) -> Iterator[tuple[None, Queue, Queue]]:
        """Yield (None, queue before, queue after) for every key, as any may have changed."""
        old, new = ((each["control"], each["logs"]) for each in (self.earlier, self.variables))
        # Every range carries the size of the topic's keyspace, so take it from the first.
        for position in map(Position, range(listed_ranges(self.plane)[0][1].keyspace_size)):
            yield None, _queue_at(*old, position), _queue_at(*new, position)

    def delivered(self) -> Iterable[Delivered]:
        """Return the records that the consumer has received."""
        return self.variables["consumer"].delivered  # type: ignore[no-any-return] # state variables have no types

    def cursors(self) -> Iterator[tuple[RangeId, Cursor]]:
        """Yield the range that the consumer's cursor points into, if any, with the cursor."""
        consumer = self.variables["c1"]
        sources, cursor = sources_of(self.reader(), consumer.range_id), consumer.cursor
        if isinstance(cursor, Cursor) and cursor.source < len(sources):
            yield sources[cursor.source], cursor

    def confirmed_commits(
        self, frontend: str, group: Group, topic: TopicName
    ) -> Iterable[tuple[RangeId, CommittedPosition | None]]:
        # There is only one consumer, `c1`. `promised` is the cursor of its last confirmed commit.
        return ((self.variables["c1"].range_id, self.variables["c1"].promised),)

    def position(self, key: bytes | None, keyspace_size: int) -> Position:
        return position_of(key, keyspace_size)


def model_view_of(model: Model, settings: ScopeSettings, rules: Rules) -> ModelView:
    """Return the `ModelView` through which invariants see a scope's states and events."""
    layout = variable_names(settings, rules, model.initial)
    variables = variables_by_need(settings, layout, model.initial)
    return ModelView(model.steps, variables, partial(SearchedState, layout), event_kinds, events_in)


def with_invariants(
    model: Model,
    settings: ScopeSettings,
    rules: Rules,
    names: Collection[str] = (),
    counterexamples: Collection[str] = (),
) -> Model:
    """Return the model with its invariants added.

    These are all invariants for which the model's state has the data, and those in `names`. A
    violation is tolerated if one of `counterexamples` explains it.
    """
    source = model_view_of(model, settings, rules)
    left_out = exempt_invariants(model, settings, rules)
    return with_search_invariants(model, source, left_out, names, counterexamples)


def exempt_invariants(model: Model, settings: ScopeSettings, rules: Rules) -> frozenset[str]:
    """Return the names of the invariants that `idle.toml` excludes from a scope."""

    def meets_condition(what: str) -> bool:
        """Return whether the scope meets a condition, such as `rule expire`."""
        kind, _, name = what.removeprefix("no ").partition(" ")
        found = {
            "mode": rules.is_raft,
            "orders": settings.is_calls_only,
            "variable": name in model.initial,
            "begun": bool(model.initial.get(name)),
            "rule": any(step.rule_name == name for step in model.steps),
        }
        return found[kind] != what.startswith("no ")

    return frozenset(
        invariant
        for row in _exemptions()
        if all(map(meets_condition, row["where"]))
        for invariant in row["invariants"]
    )


@cache
def _exemptions() -> Sequence[Mapping[str, Sequence[str]]]:
    """Return the rows of `idle.toml` that say which invariants are left out of which scopes."""
    table = shipped_toml("malachi_model.extensions.archive.scopes", "idle.toml")
    rows: Sequence[Mapping[str, Sequence[str]]] = table["exempt"]
    return rows
