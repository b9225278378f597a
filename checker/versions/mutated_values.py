"""Makes up arguments for a function by mutating real ones, without knowing their types.

A value is a tree of records, collections and scalars. Each node has a *field*, which says what it
is, such as `Segment.start`, or `Log.segments[]` for any member of that collection. A mutation
replaces one node, mostly with something that real calls had in the same field. So the result has
the right types, but it may violate an invariant: the segments of a log may be out of order.
"""

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache
from itertools import combinations
from random import Random
from typing import Any, NamedTuple

Value = Any
ByType = Mapping[type, Sequence[Value]]

FROM_ANOTHER_CALL = 0.25
"""The share of the mutations that copy a whole field from a real call."""
ADDED_MEMBERS = (1, 1, 1, 2, 4, 12)
"""How many members a collection gains at once. A dozen pass a small limit on its length."""
LONGEST = 10_000
"""No collection or string is made longer than this, to reach a number of the edit."""
NEIGHBOURS = 12
"""How many values within one record are related to each other by `orders_in`."""


@cache
def field_names(kind: type) -> tuple[str, ...]:
    """Return the names of the fields of a dataclass or a named tuple. Other types have none."""
    if is_dataclass(kind):
        return tuple(field.name for field in fields(kind) if field.init)
    return getattr(kind, "_fields", ())


def members_of(value: Value) -> list[Value] | None:
    """Return the members of a value, or None for a scalar. Those of a map are its pairs."""
    if value is None or isinstance(value, (int, str, bytes)):
        return None
    kind: type = type(value)
    if names := field_names(kind):
        return [getattr(value, name) for name in names]
    if isinstance(value, (tuple, list)):
        return list(value)
    # The hash of None may be its address, so even a fixed hash seed does not fix these orders.
    if isinstance(value, (set, frozenset)):
        return sorted(value, key=repr)
    if isinstance(value, Mapping):
        return [(key, value[key]) for key in sorted(value, key=repr)]
    return None


def with_members(value: Value, members: Sequence[Value]) -> Value:
    """Return a value of the same type with other members. Raises whatever its class raises."""
    kind: type = type(value)
    if names := field_names(kind):
        return kind(**dict(zip(names, members, strict=True)))
    return kind(members)


class Node(NamedTuple):
    """A value, with its place in the tree of a larger one."""

    value: Value
    field: str
    members: list[Value] | None
    is_collection: bool
    """Whether it may gain and lose members."""
    parent: Node | None
    position: int

    def replaced(self, new: Value) -> Value:
        """Return a copy of the whole tree that has `new` in this place."""
        node = self
        while (parent := node.parent) is not None:
            members = list(parent.members or ())
            members[node.position] = new
            node, new = parent, with_members(parent.value, members)
        return new


class Mutator:
    """Learns from real values what each field may hold, and draws other values for it."""

    def __init__(self, real: Sequence[Value], numbers: Iterable[int], dice: Random) -> None:
        """`numbers` are tried as values and as lengths, because they may be limits."""
        self._dice, self._numbers = dice, list(numbers)
        self._lengths = [number for number in self._numbers if 1 < number < LONGEST]
        self._pairs: set[str] = set()
        """The fields whose plain tuples are records, such as `(segment_id, segment)`."""
        self._seen: dict[str, list[Value]] = defaultdict(list)
        self._learn(real)
        self._pairs = {field for field, values in self._seen.items() if _are_pairs(field, values)}
        if self._pairs:
            self._learn(real)

    def _learn(self, real: Sequence[Value]) -> None:
        self._seen.clear()
        for value in real:
            for node in self.nodes_in(value):
                self._seen[node.field].append(node.value)

    def nodes_in(self, value: Value, field: str = "") -> list[Node]:
        """Return all that is nested in a value, the outermost first."""
        nodes = [self._node(value, field, None, 0)]
        for parent in nodes:  # the list grows meanwhile
            if not parent.members:
                continue
            kind: type = type(parent.value)
            names = field_names(kind)
            for position, member in enumerate(parent.members):
                if names:
                    inner = f"{kind.__name__}.{names[position]}"
                else:
                    inner = f"{parent.field}[{'' if parent.is_collection else position}]"
                nodes.append(self._node(member, inner, parent, position))
        return nodes[1:]

    def _node(self, value: Value, field: str, parent: Node | None, position: int) -> Node:
        members = members_of(value)
        kind: type = type(value)
        # A tuple within a collection is taken for a pair, as the entries of a map are.
        is_collection = members is not None and not (
            field_names(kind) or field.endswith("[]") or field in self._pairs
        )
        return Node(value, field, members, is_collection, parent, position)

    def may_be_empty(self, field: str) -> bool:
        """Whether a real value had an empty collection in this field."""
        return any(value is not None and not value for value in self._seen[field])

    def mutated(self, node: Node, nearby: ByType) -> Value:
        """Draw another value for a node. `nearby` has the other values of its tree."""
        dice, value = self._dice, node.value
        other = dice.choice(self._seen[node.field] or [value])
        if value is None or dice.random() < FROM_ANOTHER_CALL:
            return other
        if node.is_collection:
            return with_members(value, self._other_members(node, other, nearby))
        if node.members is not None:
            return self._relative_of(value, nearby) if type(value) is not tuple else other
        return self._other_scalar(value, other, nearby)

    def _relative_of(self, value: Value, nearby: ByType) -> Value:
        """Draw a record of the same class from the same tree, so that ids refer to each other."""
        kind: type = type(value)
        return self._dice.choice([value, *nearby.get(kind, ())]) if field_names(kind) else value

    def _other_scalar(self, value: Value, other: Value, nearby: ByType) -> Value:
        dice = self._dice
        match value:
            case bool():
                return not value
            case Enum():
                return dice.choice(list(type(value)))
            case int():
                far = dice.choice([0, 10, 2 * value, 2 ** dice.randrange(34), *self._numbers])
                around = dice.choice([value, value, dice.choice(nearby.get(int, [0])), far])
                # Offsets, sizes and counts are never negative, so that would be a false alarm.
                return max(around + dice.randint(-1, 1), min(0, value))
            case bytes():
                longer = value.ljust(dice.choice([len(value), *self._lengths]) + 1, b"x")
                return dice.choice([other, b"", longer])
            case _:
                return other

    def _other_members(self, node: Node, other: Value, nearby: ByType) -> list[Value]:
        """Add members to a collection, cross it with another, drop a member, or shuffle it."""
        dice, members = self._dice, node.members or []
        at = dice.randint(0, len(members))
        match dice.choice(("insert", "append", "cross", "drop", "shuffle")):
            case "insert":
                return members[:at] + self._new_members(node, nearby) + members[at:]
            case "append":
                return members + self._new_members(node, nearby)
            case "cross" if type(other) is type(node.value):
                return members[:at] + (members_of(other) or [])[at:]
            case "drop":
                return members[:at] + members[at + 1 :]
            case _:
                return dice.sample(members, len(members))

    def _new_members(self, node: Node, nearby: ByType) -> list[Value]:
        """Draw a near copy of a collection's member, or some members from real calls."""
        dice, field = self._dice, f"{node.field}[]"
        if node.members and dice.getrandbits(1):
            twin = dice.choice(node.members)
            if not (inside := self.nodes_in(twin, field)):
                return [twin]
            changed = dice.choice(inside)
            return [changed.replaced(self.mutated(changed, nearby))]
        if not self._seen[field]:
            return []
        drawn = dice.choices(self._seen[field], k=dice.choice([*ADDED_MEMBERS, *self._lengths]))
        return [dice.choice([member, self._relative_of(member, nearby)]) for member in drawn]


def _are_pairs(field: str, values: Sequence[Value]) -> bool:
    """Whether the plain tuples of a field all have one length, and members of several types."""
    tuples = [value for value in values if type(value) is tuple]
    if field.endswith("[]") or len(set(map(len, tuples))) != 1:
        return False
    return all(len(set(map(type, value))) > 1 for value in tuples)


def orders_in(nodes: Iterable[Node], id_types: Collection[type]) -> set[Hashable]:
    """Return how neighbouring numbers and ids compare, as in "a range's id is above its parent's".

    The result also says which collections are empty. A fact that holds in no real value is a hint
    that a made-up value cannot occur.
    """
    groups: dict[object, list[tuple[str, Value]]] = defaultdict(list)
    sizes: set[Hashable] = set()
    for node in nodes:
        if node.is_collection:
            sizes.add((node.field, bool(node.members)))
        kind, around = type(node.value), node.parent
        # An id is related to those in the records around it, and a number only within its own.
        for _ in range(3 if kind in id_types else 1 if kind is int else 0):
            if around is not None:
                groups[id(around), kind].append((node.field, node.value))
                around = around.parent
    return sizes | {
        (field, other_field, value < other, value == other)
        for group in groups.values()
        for (field, value), (other_field, other) in combinations(group[:NEIGHBOURS], 2)
    }
