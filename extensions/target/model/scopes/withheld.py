"""Hides from an invariant what a search leaves out of its states, or replaces by a constant.

An empty or constant value would let the invariant hold without having looked at anything. So every
invariant of a search gets `NO_CALLS` or `NO_STORES`, which raise an error when they are used. The
built-in invariants are written for the other constants.

A user's invariant is not, and goes through `guarded`. There, reading the field is itself the error,
because no stand-in could notice a test such as `listing.cause is None`.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import wraps
from typing import Any, NoReturn

from malachi_model.checker.model.common.refused_reads import failing_after_a_refusal, refuse
from malachi_model.checker.model.common.withheld import copy_without, hiding, visible_node
from malachi_model.extensions.target.model.invariants.listing_invariants import Change
from malachi_model.extensions.target.model.invariants.own import Rest
from malachi_model.extensions.target.model.invariants.truth import Call, Listing, Truth
from malachi_model.reference.target.messages import TopicCommand
from malachi_model.reference.target.values import RequestId, Segment
from malachi_model.spec.maps import Map

_WHY_NOT_IN_TRUTH = {
    "calls": "is only for an invariant with the parameters (truth, call) or (truth, change)",
    "stores": "is only for an invariant with the parameters (truth, segment)",
    "suspected": "is not available, because a search does not track suspicions",
    "latest_clock": "is not available, because a search does not track when coordinators tick",
}


def _refuse_in_truth(name: str, _truth: object = None) -> NoReturn:
    refuse(f"truth.{name} {_WHY_NOT_IN_TRUTH[name]}")


class _Withheld(Mapping[Any, Any]):
    """Takes the place of a mapping in a `Truth`, and raises WithheldError at every read."""

    def __init__(self, field: str) -> None:
        self._field = field

    def __getitem__(self, _key: object) -> NoReturn:
        _refuse_in_truth(self._field)

    def __iter__(self) -> Iterator[Any]:
        _refuse_in_truth(self._field)

    def __len__(self) -> int:
        return _refuse_in_truth(self._field)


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
        hidden = tuple(name for name in _WHY_NOT_IN_TRUTH if not given.get(name))
        visible = hiding(truth, hidden, _refuse_in_truth)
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
            visible[request] = copy_without(call, erased, Call)
    return visible


def _visible_history(history: Sequence[Listing]) -> tuple[Listing, ...]:
    """Return a topic's versions without the fields that `after_vnode_step` does not record."""
    visible = [history[0]]  # No step has made the first version.
    for listing in history[1:]:
        is_from_setup = listing.latest_clock is not None
        unrecorded = ["latest_clock", "cause"] if listing.cause is None else ["latest_clock"]
        visible.append(listing if is_from_setup else copy_without(listing, unrecorded, Listing))
    return tuple(visible)
