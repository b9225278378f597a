"""Hides from an invariant what a search leaves out of its states, or replaces by a constant.

An empty or constant value would let the invariant hold without having looked at anything. So every
invariant of a search gets `NO_CALLS` or `NO_STORES`, which raise an error when they are used. The
built-in invariants are written for the other constants.

A user's invariant is not, and goes through `guarded`. There, reading the field is itself the error,
because no stand-in could notice a test such as `listing.cause is None`.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import fields
from functools import cache, partial, wraps
from typing import Any, NoReturn, TypeVar

from malachi_model.checker.model.target.invariants.listing_invariants import Change
from malachi_model.checker.model.target.invariants.own import Rest
from malachi_model.checker.model.target.invariants.refused_reads import (
    failing_after_a_refusal,
    refuse,
)
from malachi_model.checker.model.target.invariants.truth import Call, Listing, Truth
from malachi_model.reference.target.messages import TopicCommand
from malachi_model.reference.target.values import RequestId, Segment
from malachi_model.spec.maps import Map

Value = TypeVar("Value")

_WHY_NOT_IN_TRUTH = {
    "calls": "is only for an invariant with the parameters (truth, call) or (truth, change)",
    "stores": "is only for an invariant with the parameters (truth, segment)",
    "suspected": "is not available, because a search does not track suspicions",
    "latest_clock": "is not available, because a search does not track when coordinators tick",
}


def _refuse_field(name: str, owner: object) -> NoReturn:
    if isinstance(owner, Truth | _Withheld):
        refuse(f"truth.{name} {_WHY_NOT_IN_TRUTH[name]}")
    kind: type = type(owner)
    advice = ": remove its `compare=False`" if name in _uncompared_fields(kind) else ""
    refuse(f"this scope does not track {kind.__name__}.{name}{advice}")


class _Withheld(Mapping[Any, Any]):
    """Takes the place of a mapping in a `Truth`, and raises WithheldError at every read."""

    def __init__(self, field: str) -> None:
        self._field = field

    def __getitem__(self, _key: object) -> NoReturn:
        _refuse_field(self._field, self)

    def __iter__(self) -> Iterator[Any]:
        _refuse_field(self._field, self)

    def __len__(self) -> int:
        return _refuse_field(self._field, self)


NO_CALLS = _Withheld("calls")
NO_STORES = _Withheld("stores")


def guarded(invariant: Callable[..., str | None]) -> Callable[..., str | None]:
    """Return an invariant that raises WithheldError if it reads what a search does not keep."""

    @wraps(invariant)
    def harm(truth: Truth, subject: object, *built_in: str | None) -> str | None:
        has_stores, has_calls = (
            isinstance(subject, Segment | Rest),
            not isinstance(subject, Segment),
        )
        given = {"stores": has_stores, "calls": has_calls}
        visible = _hiding(truth, tuple(name for name in _WHY_NOT_IN_TRUTH if not given.get(name)))
        visible.listings = Map(
            (name, _visible_history(history)) for name, history in truth.listings.items()
        )
        if has_stores:
            visible.stores = {name: visible_node(store) for name, store in truth.stores.items()}
        if has_calls:
            visible.calls = visible_calls(truth.calls, subject)
        if isinstance(subject, Rest):
            subject = Rest({name: visible_node(node) for name, node in subject.nodes.items()})
        if isinstance(subject, Change):
            before, after = visible.history(subject.after.topic.name)[-2:]
            subject = subject._replace(before=before, after=after)
        return invariant(visible, subject, *built_in)

    return failing_after_a_refusal(harm)


def visible_calls(calls: Mapping[RequestId, Call], subject: object) -> dict[RequestId, Call]:
    """Return the calls without the fields that `ScopeChecker.after_answers` erases from
    earlier ones.
    """
    visible = dict(calls.items())
    for request, call in calls.items():
        if call.result is not None and call is not subject:
            erased = ["since", "promised"]
            if not isinstance(call.operation, TopicCommand):
                erased.append("until")
            visible[request] = _copy_without(call, erased, Call)
    return visible


def _visible_history(history: Sequence[Listing]) -> tuple[Listing, ...]:
    """Return a topic's versions without the fields that `after_vnode_step` does not record."""
    visible = [history[0]]  # No step has made the first version.
    for listing in history[1:]:
        is_from_setup = listing.latest_clock is not None
        unrecorded = ["latest_clock", "cause"] if listing.cause is None else ["latest_clock"]
        visible.append(listing if is_from_setup else _copy_without(listing, unrecorded, Listing))
    return tuple(visible)


def visible_node(node: Value, cleared: tuple[str, ...] = ()) -> Value:
    """Return a node's state without the `cleared` fields, and those with `compare=False`.

    A search takes states that differ only in the latter for one, and keeps the first.
    """
    kind: type = type(node)
    ignored = (*cleared, *_uncompared_fields(kind))
    return _hiding(node, ignored) if ignored else node


@cache
def _uncompared_fields(kind: type) -> tuple[str, ...]:
    return tuple(field.name for field in fields(kind) if not field.compare)


def _hiding(value: Value, names: tuple[str, ...]) -> Value:
    """Return a copy of a dataclass value, as an instance of a subclass that refuses some fields."""
    kind: type = type(value)
    return _copy_without(value, names, _subclass_refusing(kind, names))


@cache
def _subclass_refusing(kind: type, names: tuple[str, ...]) -> type:
    refusals = {name: property(partial(_refuse_field, name)) for name in names}
    return type(kind.__name__, (kind,), {"__slots__": (), **refusals})


def _copy_without(value: Value, names: Collection[str], kind: type) -> Value:
    """Copy a dataclass value into an instance of `kind`, and leave some fields unset."""
    copy: Value = object.__new__(kind)
    for field in fields(kind):
        if field.name not in names:
            object.__setattr__(copy, field.name, getattr(value, field.name))
    return copy
