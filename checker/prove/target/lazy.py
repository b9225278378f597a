"""Values whose parts are chosen only when a step reads them, so that no other part costs paths."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import fields
from typing import Any, TypeVar, cast

from malachi_model.checker.prove.paths import active_draw
from malachi_model.spec.values import replace

Value = TypeVar("Value")
FEW = 4
"""No collection in the proof needs more entries than this, except with more replicas."""


class Lazy:
    """Stands for a frozen dataclass. Each field is made by a function when it is first read."""

    def __init__(self, kind: type, makers: Mapping[str, Callable[[], object]]) -> None:
        self.lazy_kind = kind
        self.lazy_makers = makers
        self.lazy_drawn: dict[str, object] = {}
        """The fields that were read. All changed copies of the value share them."""
        self.lazy_changes: Mapping[str, object] = {}

    __class__ = property(lambda self: self.lazy_kind)  # what isinstance and match answer by

    def __getattr__(self, name: str) -> object:
        if name in self.lazy_changes:
            return self.lazy_changes[name]
        if name in self.lazy_makers:
            if name not in self.lazy_drawn:
                self.lazy_drawn[name] = self.lazy_makers[name]()
            return self.lazy_drawn[name]
        member = getattr(self.lazy_kind, name)
        return member.__get__(self) if hasattr(member, "__get__") else member

    def __eq__(self, other: object) -> bool:
        if self is other or not isinstance(other, self.lazy_kind):
            return self is other
        return all(getattr(self, name) == getattr(other, name) for name in self.lazy_makers)

    __hash__ = None  # type: ignore[assignment] # it has unknowns


def lazy(kind: type[Value], **makers: Callable[[], object]) -> Value:
    """Return a value of a dataclass, with a function for each field. A new field is an error."""
    missing = {each.name for each in fields(cast("Any", kind))} - makers.keys()
    if missing:
        raise TypeError(f"the proof cannot choose {kind.__name__}.{min(missing)}")
    return cast("Value", Lazy(kind, makers))


def lazy_replace(value: Any, /, **changes: object) -> object:  # noqa: ANN401 - any dataclass
    """Act like `replace`, but leave the other fields of a lazy value unread."""
    if type(value) is not Lazy:
        return replace(value, **changes)
    changed = Lazy(value.lazy_kind, value.lazy_makers)
    changed.lazy_drawn, changed.lazy_changes = value.lazy_drawn, {**value.lazy_changes, **changes}
    return changed


def changed_fields(before: object, after: Any) -> dict[str, Any]:  # noqa: ANN401 - any dataclass
    """Return the fields in which `after` may differ from `before`, without reading the others."""
    if type(before) is Lazy and type(after) is Lazy and after.lazy_drawn is before.lazy_drawn:
        return dict(after.lazy_changes)
    return {each.name: getattr(after, each.name) for each in fields(after.__class__)}


class AnySet(AbstractSet[object]):
    """Any subset of some brokers. Each is put in or left out when a step asks for it."""

    def __init__(
        self, name: str, brokers: tuple[object, ...], members: frozenset[object] = frozenset()
    ) -> None:
        self.name, self.brokers, self.members = name, brokers, members

    def __contains__(self, broker: object) -> bool:
        name = f"{self.name} b{broker}"
        return broker in self.members or active_draw().once(
            name, lambda draw: draw.pick(name, (False, True))
        )

    def __iter__(self) -> Iterator[object]:
        return (broker for broker in self.brokers if broker in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def __or__(self, more: AbstractSet[object]) -> "AnySet":
        return AnySet(self.name, self.brokers, self.members | frozenset(more))

    @classmethod
    def _from_iterable(cls, brokers: Iterable[object]) -> frozenset[object]:  # type: ignore[override] # the result of other operators
        return frozenset(brokers)


class Few(int):
    """The length of a collection that the proof keeps short, although it can be long.

    A comparison with a larger constant is explored with both results.
    """

    def _is_past(self, other: object) -> bool:
        if type(other) is not int or other <= max(FEW, int(self)):
            return False
        name = f"a collection has more than {other} entries"
        return active_draw().once(name, lambda draw: draw.pick(name, (False, True)))

    def __gt__(self, other: int) -> bool:
        return self._is_past(other) or int(self) > other

    def __ge__(self, other: int) -> bool:
        return self._is_past(other) or int(self) >= other

    def __lt__(self, other: int) -> bool:
        return not self._is_past(other) and int(self) < other

    def __le__(self, other: int) -> bool:
        return not self._is_past(other) and int(self) <= other
