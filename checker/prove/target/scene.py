"""One execution path of an obligation: what it chooses, what it assumes, and what it claims."""

from collections.abc import Callable, Iterator, Sequence
from itertools import permutations
from typing import Any, NamedTuple, TypeVar, cast

from malachi_model.checker.model.network.guarantees import GUARANTEES, keeps_guarantee
from malachi_model.checker.model.network.nodes import Event, Node, Roles
from malachi_model.checker.prove.durability.formulas import smt_term
from malachi_model.checker.prove.paths import Draw
from malachi_model.checker.prove.target import invariant
from malachi_model.checker.prove.target.changes import Changed
from malachi_model.checker.prove.target.conditions import Claim, claim, guarantee_of
from malachi_model.checker.prove.target.history import AnyHistory, Origin, batch_size, key_of
from malachi_model.checker.prove.target.lazy import lazy
from malachi_model.checker.prove.target.records import Piece
from malachi_model.checker.support.formulas import (
    Formula,
    all_of,
    any_of,
    ascending,
    equal,
    implies,
    negation,
)
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target.messages import Send, Sends
from malachi_model.reference.target.values import Disk, Policy, RequestId, Settings
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker, RangeId, Record, SegmentId, VnodeId

Value = TypeVar("Value")
Role = TypeVar("Role", bound=Node)

BITS = 1
KEYS = tuple(
    next(key for key in (b"%d" % n for n in range(99)) if position_of(key, 1 << BITS) == half)
    for half in (0, 1)
)
"""A key in each half of a topic's keyspace."""
OWNER, SUCCESSOR = VnodeId("v1"), VnodeId("v2")
"""The vnode that owns the topic, and one that takes it over when it joins."""
_INSTANCES: dict[tuple[object, ...], Formula] = {}
"""Instances of the invariant, by the text of their arguments. They are the same on every path."""


class Bounds(NamedTuple):
    """What the proof does not leave unknown."""

    replicas: int = 3
    segments: int = 3
    """The most segments of one range that a vnode lists, or that retention looks at."""


class Scene:
    """The values of one execution path. Brokers are the integers from 1 on."""

    def __init__(self, draw: Draw, bounds: Bounds, roles: Roles) -> None:
        self.draw, self.bounds, self.roles = draw, bounds, roles
        self.brokers = cast("tuple[Broker, ...]", tuple(range(1, bounds.replicas + 2)))
        """Those of a replica set, and a spare."""
        self.has_racks = self.has_retention = True
        """Whether the policy may spread copies, and may have limits."""
        self.settings = self._any_settings()
        self.segment_ids: list[SegmentId] = []
        self.disks: list[Disk] = []
        """The invariant is assumed of these segments, and of their copies on these disks."""
        self.sources: Callable[[], Sequence[RangeId]] = tuple
        self.before = AnyHistory(self.settings, self.segment_ids, lambda: self.sources())  # noqa: PLW0108 - it is set later
        self.history = self.before
        """The history with the changes that the step has made so far."""
        self.assumed: list[Formula] = []
        self.hints: list[Formula] = []
        self.claims: list[Claim] = []
        self.given: list[object] = []
        """Values whose guarantees are assumed, part by part, when a step reads them."""
        self.event: Event | None = None
        self.states: list[Node] = []
        """The role's state before and after its step."""
        self.sends: Sends = ()
        self._fresh = 0

    # Choosing values. A name always gives the same value on one path.

    def integer(self, name: str, at_least: int | None = None) -> int:
        """Return any integer."""
        return self.draw.once(name, lambda draw: draw.integer(name, at_least))

    def pick(self, name: str, *options: Value) -> Value:
        """Return any one of the options."""
        return self.draw.once(name, lambda draw: draw.pick(name, options))

    def may(self, name: str) -> bool:
        """Return either answer."""
        return self.pick(name, False, True)

    def maybe(self, name: str, at_least: int | None = None) -> int | None:
        """Return any integer, or None."""
        return self.integer(name, at_least) if self.may(f"there is a {name}") else None

    def consider(self, value: SegmentId | Disk) -> None:
        """Assume the invariant of one more segment, or of the copies on one more disk."""
        known: list[Any] = self.segment_ids if isinstance(value, SegmentId) else self.disks
        if all(value is not each for each in known):
            known.append(value)

    def _any_settings(self) -> Settings:
        def any_policy() -> Policy:
            spread_by, least = (
                ("rack", 2) if self.has_racks and self.may("racks count") else (None, None)
            )
            limits: Any = (None, None)
            if self.has_retention:
                limits = self.maybe("limit of age"), self.maybe("limit of bytes")
            return Policy(spread_by, least, RetentionPolicy(*limits))

        return lazy(
            Settings,
            first_disks=lambda: tuple(Disk(broker, 0) for broker in self.brokers),
            replicas=lambda: self.bounds.replicas,
            attributes=lambda: Map((it, Map(rack=f"r{max(int(it), 2)}")) for it in self.brokers),
            tokens=lambda: Map({OWNER: 0, SUCCESSOR: (1 << 32) - 1}),
            first_ring=lambda: frozenset({OWNER}),
            policies=Map,
            default_policy=any_policy,
            segment_max_bytes=lambda: self.integer("segment_max_bytes"),
            segment_max_age_ms=lambda: self.maybe("segment_max_age_ms"),
            patience=lambda: self.integer("patience"),
            timeout=lambda: self.integer("timeout"),
        )

    # Assuming and claiming.

    def assume(self, *formulas: Formula) -> None:
        """Assume a part of the inductive invariant."""
        self.assumed += formulas

    def hint(self, low: int, high: int) -> None:
        """Skip the paths on which `low` exceeds `high`, and claim that no state takes them."""
        self.draw.assume(lambda: low <= high)
        self.hints.append(ascending(low, high))
        self.require(the_invariant_implies_each_hint, low, high)

    def require(self, condition: Callable[..., Formula], *values: object) -> None:
        """Claim that a condition holds of some values."""
        self.claims.append(claim(condition, *values))

    def change(self, changed: Changed) -> None:
        """Claim that the step may change the history in this way, and go on with the result."""
        self.history = changed.history
        self.claims += changed.conditions

    def give(self, value: Value) -> Value:
        """Note that the guarantee of a value is assumed, and return the value."""
        self.given.append(value)
        return value

    def require_unless_given(self, condition: Callable[..., Formula], value: object) -> None:
        """Claim a condition of the history and a value, unless that is None or was assumed."""
        if value is not None and not any(value is each for each in self.given):
            self.require(condition, self.history, value)

    def step(self, node: Role, event: Event) -> Role:
        """Call the `step` of a role: the one call that an obligation is about."""
        assert self.event is None, "an obligation has one step"
        self.event, self.states = event, [node]
        after, self.sends = self.roles.step(node, event)
        self.states.append(after)
        self.require(a_node_keeps_its_settings, node, after)
        return cast("Role", after)

    def require_guarantees(self, *sends: Send) -> None:
        """Claim that messages keep their guarantees in the changed history."""
        for to, message in sends:
            kind: type = type(message)
            if GUARANTEES[kind] is not None:
                formula = keeps_guarantee(self.history, to, message)
                self.claims.append(Claim(guarantee_of(kind), formula))

    def invariant(self) -> Iterator[Formula]:
        """Yield the invariant before the step, for the segments and disks that were named."""
        for segment_id in self.segment_ids:
            yield from self.invariant_of(segment_id)
            yield self._remembered(self._of_replicas, segment_id)
        for pair in permutations(self.segment_ids, 2):
            yield self._remembered(self._of_pair, *pair)

    def invariant_of(self, segment_id: SegmentId) -> Iterator[Formula]:
        """Yield the invariant of one segment, and of its copies on the named disks."""
        yield self._remembered(self._of_segment, segment_id)
        yield from (self._remembered(self._of_copy, segment_id, disk) for disk in self.disks)

    def _remembered(self, make: Callable[..., Formula], *values: SegmentId | Disk) -> Formula:
        numbers: Any = (key_of(it) if isinstance(it, SegmentId) else it for it in values)
        key = (make.__name__, self.bounds.replicas, *(smt_term(n) for it in numbers for n in it))
        if key not in _INSTANCES:
            _INSTANCES[key] = make(*values)
        return _INSTANCES[key]

    def _of_segment(self, segment_id: SegmentId) -> Formula:
        it = self.before.segment(segment_id)
        return all_of(*(part(it) for part in invariant.OF_A_SEGMENT))

    def _of_replicas(self, segment_id: SegmentId) -> Formula:
        it = self.before.segment(segment_id)
        return all_of(*(self._of_copy(segment_id, disk) for disk in (*it.first, *it.listed)))

    def _of_copy(self, segment_id: SegmentId, disk: Disk) -> Formula:
        it = self.before.segment(segment_id)
        return all_of(*(part(it, disk) for part in invariant.OF_A_COPY))

    def _of_pair(self, *pair: SegmentId) -> Formula:
        return invariant.segments_share_no_offset(*map(self.before.segment, pair))

    # What records contain: see `records.Contents`.

    def _fresh_integer(self, name: str, at_least: int | None = None) -> int:
        self._fresh += 1
        return self.integer(f"{name} {self._fresh}", at_least)

    def size_of(self, piece: Piece) -> int:
        """Return how many bytes the records of a piece take."""
        size = self._fresh_integer("bytes")
        if isinstance(piece.source, RequestId):
            self.assume(equal(size, batch_size(piece)))
        else:
            below = self.before.segment(piece.source).bytes_below
            self.assume(equal(size, below(piece.first + piece.length) - below(piece.first)))
        return size

    def key_of(self, source: SegmentId | RequestId) -> bytes:
        """Return a key in either half of the keyspace."""
        return self.pick(f"the key of a {type(source).__name__}", *KEYS)

    def find(self, piece: Piece, request: RequestId) -> int | None:
        """Return where a piece has a request's batch: the truth if it is watched, else anything."""
        source, first, length = piece
        if isinstance(source, RequestId):
            return 0 if source == request and length > 0 else None
        asked = (*key_of(source), first, length, request.number)

        def any_answer(_: Draw) -> int | None:
            is_placed, low, high = self.before.segment(source).watched
            overlaps = all_of(ascending(first + 1, high), ascending(low + 1, first + length))
            is_there = all_of(is_placed, ascending(1, length), overlaps)
            is_watched = self.before.is_watched(request)
            place = self._fresh_integer("place", 0)
            if not self.may(f"the batch is found {self._fresh}"):
                self.assume(implies(is_watched, negation(is_there)))
                return None
            is_cut = all_of(ascending(low, first), equal(place, 0))
            is_first = any_of(equal(first + place, low), is_cut)
            self.assume(ascending(place + 1, length), implies(is_watched, is_there, is_first))
            return place

        return self.draw.once(" ".join(map(smt_term, asked)), any_answer)

    def one_of(self, piece: Piece) -> tuple[int, Record]:
        """Return any one record of a piece, and its place in the piece."""
        place = self._fresh_integer("place", 0)
        self.assume(ascending(place + 1, piece.length))
        record = lazy(
            Record,
            key=lambda: self.key_of(piece.source),
            value=lambda: Origin(piece.source, piece.first + place),
            headers=object,
            timestamp=lambda: self._fresh_integer("timestamp"),
            offset=lambda: None,
        )
        return place, record


def a_node_keeps_its_settings(before: Node, after: Node) -> Formula:
    """[TGT-23] A step changes neither the role of a node nor the cluster's settings."""
    return type(after) is type(before) and after.settings is before.settings


def the_invariant_implies_each_hint(low: int, high: int) -> Formula:
    """[TGT-8] The proof skips only paths that no valid state takes."""
    return ascending(low, high)
