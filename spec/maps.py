"""Maps that are values: they compare and hash by content, and a change answers another map."""

from collections.abc import (
    ItemsView,
    Iterable,
    Iterator,
    KeysView,
    Mapping,
    MutableMapping,
    ValuesView,
)
from typing import NamedTuple, Self, TypeVar, overload

Key = TypeVar("Key")
Value = TypeVar("Value")
Value_co = TypeVar("Value_co", covariant=True)
Other = TypeVar("Other")

_CACHE_IGNORES = ("hash",)  # it places keys, as in any map

BITS = 5
WIDTH = 1 << BITS
"""The most entries of a leaf, and the number of children of a branch."""
HASH_BITS = 64
"""Keys that agree in all of them stay in one leaf, however many they are."""


class Branch[Key, Value](NamedTuple):
    """More than WIDTH entries, in one child for each value of some bits of their keys' hashes."""

    size: int
    children: tuple[Node[Key, Value], ...]


Node = dict[Key, Value] | Branch[Key, Value]
"""A leaf is a dictionary that is never changed, ordered by the hashes of its keys."""


class Map(Mapping[Key, Value_co]):
    """A map that never changes, and shares with its changed copies what they have in common.

    Its tree follows from the keys alone, so equal maps are walked in the same order.
    """

    __slots__ = ("_hash", "_root")

    _root: Node[Key, Value_co]
    _hash: int | None

    def __init__(
        self,
        entries: Mapping[Key, Value_co] | Iterable[tuple[Key, Value_co]] = (),
        /,
        **named: Value_co,
    ) -> None:
        self._root = _tree(_gathered(entries, named))
        self._hash = None

    def __getitem__(self, key: Key) -> Value_co:
        root = self._root
        return (root if isinstance(root, dict) else _leaf(root, key))[key]

    @overload
    def get(self, key: Key) -> Value_co | None: ...
    @overload
    def get(self, key: Key, default: Value_co | Other) -> Value_co | Other: ...
    def get(self, key: Key, default: object = None) -> object:
        """Return the value of a key, or `default` if the key is missing."""
        root = self._root
        return (root if isinstance(root, dict) else _leaf(root, key)).get(key, default)

    def __contains__(self, key: object) -> bool:
        root = self._root
        return key in (root if isinstance(root, dict) else _leaf(root, key))

    def __len__(self) -> int:
        return _size(self._root)

    def __iter__(self) -> Iterator[Key]:
        return iter(_entries(self._root))

    def keys(self) -> KeysView[Key]:
        """Return every key."""
        return _entries(self._root).keys()

    def values(self) -> ValuesView[Value_co]:
        """Return every value."""
        return _entries(self._root).values()

    def items(self) -> ItemsView[Key, Value_co]:
        """Return every key with its value."""
        return _entries(self._root).items()

    def set(self, key: Key, value: Value_co) -> Map[Key, Value_co]:  # type: ignore[misc] # covariance is safe, since no map is changed
        """Return a map in which a key has this value."""
        root = _with(self._root, key, value)
        return self if root is self._root else _map(root)

    def delete(self, key: Key) -> Map[Key, Value_co]:
        """Return a map without this key, or raise KeyError if the key is missing."""
        return _map(_without(self._root, key))

    def update(
        self,
        entries: Mapping[Key, Value_co] | Iterable[tuple[Key, Value_co]] = (),
        /,
        **named: Value_co,  # type: ignore[misc] # no one can change what it answers
    ) -> Map[Key, Value_co]:
        """Return a map with these entries added or replaced."""
        root = self._root
        changes = _gathered(entries, named)
        if isinstance(root, dict):
            return _map(_tree(root | changes))
        for key, value in changes.items():
            root = _with(root, key, value)
        return _map(root)

    def mutate(self) -> MapMutation[Key, Value_co]:
        """Return a mutable copy, which `finish` turns into a map again."""
        return MapMutation(self.items())

    def __eq__(self, other: object) -> bool:
        # A symbolic map passes `isinstance`, but has no tree, so it has to answer itself.
        if type(other) is not Map:
            return NotImplemented
        return bool(self._root == other._root)

    def __hash__(self) -> int:
        if self._hash is None:
            self._hash = hash(frozenset(self.items()))
        return self._hash

    def __repr__(self) -> str:
        return f"Map({_entries(self._root)!r})"

    def __reduce__(self) -> tuple[type[Self], tuple[dict[Key, Value_co]]]:
        return type(self), (dict(self.items()),)


class MapMutation(MutableMapping[Key, Value]):
    """The entries of a map while they are changed in place."""

    __slots__ = ("_entries",)

    def __init__(self, entries: Iterable[tuple[Key, Value]]) -> None:
        self._entries: dict[Key, Value] | None = dict(entries)

    def _open(self) -> dict[Key, Value]:
        if self._entries is None:
            raise ValueError("this mutation of a map has been finished")
        return self._entries

    def __getitem__(self, key: Key) -> Value:
        return self._open()[key]

    def __setitem__(self, key: Key, value: Value) -> None:
        self._open()[key] = value

    def __delitem__(self, key: Key) -> None:
        del self._open()[key]

    def __iter__(self) -> Iterator[Key]:
        return iter(self._open())

    def __len__(self) -> int:
        return len(self._open())

    def set(self, key: Key, value: Value) -> None:
        """Give a key this value."""
        self[key] = value

    def finish(self) -> Map[Key, Value]:
        """Return the entries as a map, and close this mutation to further use."""
        entries, self._entries = self._open(), None
        return Map(entries)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._entries = None


def _map[Key, Value](root: Node[Key, Value]) -> Map[Key, Value]:
    made: Map[Key, Value] = object.__new__(Map)
    made._root = root  # noqa: SLF001 - this is how one is made
    made._hash = None  # noqa: SLF001 - this is how one is made
    return made


def _gathered[Key, Value](
    entries: Mapping[Key, Value] | Iterable[tuple[Key, Value]], named: Mapping[str, Value]
) -> dict[Key, Value]:
    gathered = dict(entries)
    gathered.update(named)  # type: ignore[arg-type] # who names entries has keys that are names
    return gathered


def _tree[Key, Value](entries: dict[Key, Value], shift: int = 0) -> Node[Key, Value]:
    """Build the tree for entries whose keys' hashes agree in the lowest `shift` bits."""
    if len(entries) <= WIDTH or shift > HASH_BITS:
        return {key: entries[key] for key in sorted(entries, key=hash)}
    parts: list[dict[Key, Value]] = [{} for _ in range(WIDTH)]
    for key, value in entries.items():
        parts[hash(key) >> shift & WIDTH - 1][key] = value
    return Branch(len(entries), tuple(_tree(part, shift + BITS) for part in parts))


def _size[Key, Value](node: Node[Key, Value]) -> int:
    return len(node) if isinstance(node, dict) else node.size


def _leaf[Key, Value](node: Node[Key, Value], key: object) -> dict[Key, Value]:
    """Return the leaf in which a key belongs, whether or not the key is there."""
    bits = hash(key)
    while not isinstance(node, dict):
        node = node.children[bits & WIDTH - 1]
        bits >>= BITS
    return node


def _leaves[Key, Value](node: Node[Key, Value]) -> Iterator[dict[Key, Value]]:
    if isinstance(node, dict):
        yield node
    else:
        for child in node.children:
            yield from _leaves(child)


def _entries[Key, Value](node: Node[Key, Value]) -> dict[Key, Value]:
    if isinstance(node, dict):
        return node
    entries: dict[Key, Value] = {}
    for leaf in _leaves(node):
        entries.update(leaf)
    return entries


def _with[Key, Value](
    node: Node[Key, Value], key: Key, value: Value, shift: int = 0
) -> Node[Key, Value]:
    """Return a tree in which a key has this value, or the same tree if it already does."""
    if isinstance(node, dict):
        if key not in node:
            return _tree(node | {key: value}, shift)
        return node if node[key] is value else node | {key: value}
    at = hash(key) >> shift & WIDTH - 1
    return _replaced(node, at, _with(node.children[at], key, value, shift + BITS))


def _without[Key, Value](node: Node[Key, Value], key: Key, shift: int = 0) -> Node[Key, Value]:
    """Return a tree without a key, in the shape that it would have if the key was never added."""
    if isinstance(node, dict):
        kept = node.copy()
        del kept[key]
        return kept
    at = hash(key) >> shift & WIDTH - 1
    tree = _replaced(node, at, _without(node.children[at], key, shift + BITS))
    return _tree(_entries(tree)) if _size(tree) <= WIDTH else tree


def _replaced[Key, Value](
    node: Branch[Key, Value], at: int, child: Node[Key, Value]
) -> Branch[Key, Value]:
    before = node.children[at]
    if child is before:
        return node
    children = (*node.children[:at], child, *node.children[at + 1 :])
    return Branch(node.size - _size(before) + _size(child), children)
