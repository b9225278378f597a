"""The other orders in which a set or a `Map` could give its members.

Python's own order depends on the hash seed, which differs in each process. An `Order` rearranges
collections with equal members alike, so that the keys of a map still line up with its values.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial
from itertools import permutations
from typing import Any

from malachi_model.spec.maps import Map

Order = Callable[[Sequence[Any]], Sequence[Any]]
UNORDERED = frozenset({set, frozenset, Map})
PERMUTED = 4
"""Up to so many members, every order is tried. Beyond that, each member comes first and last."""


def other_orders(collections: set[frozenset[Any]]) -> Iterator[Order]:
    """Yield the orders to try for code that has gone through collections with these members."""
    for number in range(1, max(len(_arrangements(len(it))) for it in collections)):
        yield partial(_arranged, number)
    # Two choices may cancel out while both collections are rearranged alike.
    if len(collections) > 1:
        yield from (partial(_reversed_alone, it) for it in collections)


def by_text(members: Sequence[Any], *, is_reversed: bool) -> Sequence[Any]:
    """Return some members in an order that is the same in each process."""
    return sorted(members, key=_text_of, reverse=is_reversed)


def _text_of(value: object) -> str:
    if isinstance(value, tuple | frozenset):
        parts = map(_text_of, value)
        return repr(sorted(parts) if isinstance(value, frozenset) else list(parts))
    return repr(value)


def _reversed_alone(chosen: frozenset[Any], members: Sequence[Any]) -> Sequence[Any]:
    return members[::-1] if chosen == frozenset(members) else members


@cache
def _arrangements(size: int) -> list[tuple[int, ...]]:
    places = tuple(range(size))
    if size <= PERMUTED:
        return list(permutations(places))
    turns = [places[at:] + places[:at] for at in places]
    return [*turns, *(turn[::-1] for turn in turns)]


def _arranged(number: int, members: Sequence[Any]) -> Sequence[Any]:
    arrangements = _arrangements(len(members))
    return [members[at] for at in arrangements[number % len(arrangements)]]


def rearranged(collection: Any, order: Order) -> Any:  # noqa: ANN401 - one of `UNORDERED`
    """Return a collection with the same content that gives its members in another order."""
    members = order(list(collection))
    if type(collection) is Map:  # which has no subclasses
        return {key: collection[key] for key in members}
    copy = (_Set if type(collection) is set else _Frozenset)(collection)
    copy.members = members
    return copy


class _Rearranged:
    members: Sequence[Any] = ()

    def __iter__(self) -> Iterator[Any]:
        return iter(self.members)


class _Set(_Rearranged, set[Any]):
    stands_for = set


class _Frozenset(_Rearranged, frozenset[Any]):
    stands_for = frozenset
