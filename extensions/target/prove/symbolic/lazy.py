"""Lazy initialisation: the fields of an input are chosen only when a step first reads them.

Each choice multiplies the number of execution paths. A state with ten optional fields has 1,024
shapes, but a step that reads two of those fields needs only four paths. This loses nothing, because
a step cannot depend on a field that it never reads.

The checks after the step must not read the other fields either. So `lazy_replace` keeps its changes
apart from the original fields, and `is_kept` and `changed_fields` look only at the changes.

The module also has `AnySet`, a set whose members are chosen lazily, and `Few`, the result of `len`.

The proof runs on symbolic integers, so a comparison with `==` or `<` *branches*: it is explored
once with each result. `equal` and `all_of` build a formula instead, which does not branch.
"""

from collections.abc import Callable, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import fields
from typing import Any

from malachi_model.checker.prove.engine.constants import FEW
from malachi_model.checker.prove.engine.formulas import integer_if
from malachi_model.checker.prove.engine.integers import is_asked_by_the_reference, is_symbolic
from malachi_model.checker.prove.engine.paths import active_draw
from malachi_model.checker.prove.engine.proxies import StandIn, UnsupportedError
from malachi_model.checker.support.formulas import Formula, all_of, equal
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.values import replace


class Lazy:
    """Stands for a frozen dataclass. Each field is made by a function when it is first read."""

    def __init__(
        self,
        kind: type,
        makers: Mapping[str, Callable[[], object]],
        drawn: dict[str, object],
        changes: Mapping[str, object] | None = None,
    ) -> None:
        self.lazy_kind = kind
        """The dataclass. The prefix `lazy_` keeps these attributes apart from its fields."""
        self.lazy_makers = makers
        """For each field that is chosen late, the function that chooses it."""
        self.lazy_drawn = drawn
        """The fields that are made. All changed copies of the value share them."""
        self.lazy_changes = changes or {}
        """The fields that `lazy_replace` has replaced, with their new values."""
        # Known fields become plain attributes, so only the others reach `__getattr__`.
        vars(self).update(drawn, **self.lazy_changes)

    __class__ = property(lambda self: self.lazy_kind)  # what isinstance and match answer by

    def __getattr__(self, name: str) -> object:
        """Choose a field on its first use, or else find a method or property of the real class."""
        if name in self.lazy_makers:
            if name not in self.lazy_drawn:
                self.lazy_drawn[name] = self.lazy_makers[name]()
            vars(self)[name] = self.lazy_drawn[name]
            return self.lazy_drawn[name]
        for base in self.lazy_kind.__mro__:
            if name in vars(base):
                member = vars(base)[name]
                return member.__get__(self, base) if hasattr(member, "__get__") else member
        raise AttributeError(f"{self.lazy_kind.__name__} has no attribute {name}")

    def __eq__(self, other: object) -> bool:
        """Compare all fields in one formula, and branch once on its result."""
        # Only a comparison of integers can branch, so turn the formula into an integer first. That
        # gives two paths in all, and not one for each field.
        return integer_if(_sameness(self, other), 1, 0) == 1

    __hash__ = None  # type: ignore[assignment] # it has unknowns

    def __repr__(self) -> str:
        text = f"any {self.lazy_kind.__name__}"
        if is_asked_by_the_reference():
            raise UnsupportedError(f"it needs the text of {text}")
        return text


def _sameness(one: Any, other: Any) -> Formula:  # noqa: ANN401, PLR0911 - one case for each kind
    """Return the formula that two values are equal, without branching where that is possible."""
    if one is other:
        return True
    if type(one) is Lazy:
        if other.__class__ is not one.lazy_kind:
            return False
        parts: list[Formula] = []
        for name in (each.name for each in fields(one.lazy_kind) if each.compare):
            # Reading a field costs paths, so skip it if the result is known or the field is shared.
            if False not in parts and not is_kept(one, other, name):
                parts.append(_sameness(getattr(one, name), getattr(other, name)))
        return all_of(*parts)
    if type(one) is type(other):
        if type(one) is RequestId:
            return all_of(*map(_sameness, one, other))
        # A symbolic string (`names.AnyString`) is an unknown integer, its `code`.
        if isinstance(one, str | bytes) and hasattr(one, "code"):
            return one.__class__ is other.__class__ and equal(one.code, other.code)
        if is_symbolic(one):
            return equal(one, other)
    return bool(one == other)


def lazy_replace(value: Any, /, **changes: object) -> Any:  # noqa: ANN401 - any dataclass
    """Act like `replace`, but leave the other fields of a lazy value unread."""
    if type(value) is not Lazy:
        return replace(value, **changes)
    for name in changes.keys() - value.lazy_makers.keys() - value.lazy_drawn.keys():
        raise TypeError(f"{value.lazy_kind.__name__} has no field {name}")
    changes = {**value.lazy_changes, **changes}
    return Lazy(value.lazy_kind, value.lazy_makers, value.lazy_drawn, changes)


def is_lazy(value: object) -> bool:
    """Whether a value may have fields that are not chosen yet."""
    return type(value) is Lazy


def settled[Value](value: Value) -> Value:
    """Return a real instance of a dataclass that may be lazy. This chooses all of its fields."""
    return value.__class__(**changed_fields(None, value))


def is_copy_of(before: object, after: object) -> bool:
    """Whether both values are the same lazy value, apart from changes by `lazy_replace`."""
    # `lazy_replace` hands the very same dict `lazy_drawn` on to the copy.
    return type(before) is Lazy and type(after) is Lazy and after.lazy_drawn is before.lazy_drawn


def is_kept(before: object, after: object, field: str) -> bool:
    """Whether a field is the very same in two values. An unchanged lazy one stays unread."""
    if type(before) is Lazy and type(after) is Lazy and after.lazy_drawn is before.lazy_drawn:  # noqa: SIM102 - one condition would be too long to read
        if field not in before.lazy_changes and field not in after.lazy_changes:
            return True
    return getattr(before, field) is getattr(after, field)


def either_answer(question: str) -> bool:
    """Return yes on some paths and no on others, but always the same on one path."""
    return active_draw().once(question, lambda draw: draw.pick(question, (False, True)))


def changed_fields(before: object, after: Any) -> dict[str, Any]:  # noqa: ANN401 - any dataclass
    """Return the fields in which `after` may differ from `before`, without reading the others.

    That works only if `after` is a changed copy of the lazy value `before`. Otherwise, for example
    if `before` is None, all fields are read and returned.
    """
    if is_copy_of(before, after):
        return dict(after.lazy_changes)
    return {each.name: getattr(after, each.name) for each in fields(after.__class__)}


class AnySet(StandIn):
    """Any subset of some brokers. Each is put in or left out when a step asks for it."""

    real_type = frozenset

    def __init__(
        self, name: str, brokers: tuple[object, ...], others: tuple[AbstractSet[object], ...] = ()
    ) -> None:
        self.name = name
        """It prefixes the names of the choices, so sets of one name make the same choices."""
        self.brokers = brokers
        self.others = others
        """The sets that were added with `|`."""

    def __contains__(self, broker: object) -> bool:
        """Choose whether a broker is a member, unless a union (`others`) has added it."""
        if any(broker in other for other in self.others):
            return True
        # `broker` may be an unknown. The choice is named after the concrete broker that it equals.
        plain = next((each for each in self.brokers if each == broker), None)
        return plain is not None and either_answer(f"{self.name} has b{plain}")

    def real_value(self) -> frozenset[object]:
        """Return the members, which makes the choice for every broker."""
        return frozenset(broker for broker in self.brokers if broker in self).union(*self.others)

    def __or__(self, more: object) -> AnySet:
        """Return the union without choosing any member. The shared name keeps the choices alike."""
        if not isinstance(more, set | frozenset):
            return NotImplemented
        return AnySet(self.name, self.brokers, (*self.others, more))

    __ror__ = __or__

    def __rsub__(self, whole: object) -> object:
        """Return a set without these members. Only those that it has are chosen."""
        if not isinstance(whole, set | frozenset):
            return NotImplemented
        return whole - {broker for broker in whole if broker in self}


class _Reachable(int):
    """A length that collections of the proof do reach, so `Few` compares with it exactly."""


def reachable_length(length: int) -> int:
    """Mark a length that the proof's collections do reach, such as the number of replicas.

    `Few` then compares with it exactly, even if it exceeds `FEW`.
    """
    return _Reachable(length) if length > FEW else length


class Few(int):
    """The length of a collection that the proof keeps short, although it can be long.

    A comparison with a larger constant is explored with both results.

    For example, `len(segments) > 100` would be false on every path, and the code behind it would go
    unchecked. With `Few`, that comparison is also true on some paths.
    """

    def _is_past(self, other: object) -> bool:
        """Choose whether the real collection is longer than `other`, a limit beyond the bounds."""
        # An unknown or a `_Reachable` is not exactly of the type `int`, and is compared as usual.
        if type(other) is not int or other <= max(FEW, int(self)):
            return False
        return either_answer(f"a collection has more than {other} entries")

    def __gt__(self, other: int) -> bool:
        return self._is_past(other) or int(self) > other

    def __ge__(self, other: int) -> bool:
        return self._is_past(other) or int(self) >= other

    def __lt__(self, other: int) -> bool:
        return not self._is_past(other) and int(self) < other

    def __le__(self, other: int) -> bool:
        return not self._is_past(other) and int(self) <= other
