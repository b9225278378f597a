"""Stand-ins for what a search leaves out of a `Truth`. An invariant that reads one gets an error.

An empty value in its place would let that invariant hold without having looked at anything. Every
invariant of a search gets `NO_CALLS` or `NO_STORES`. A user's invariant also gets `NO_SUSPECTS`,
and goes through `guarded`, which hides the fields that a search has erased from earlier calls.
"""

from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, replace
from typing import Any, NoReturn

from malachi_model.checker.model.network.invariants.truth import Call, Truth
from malachi_model.reference.target.messages import Operation, Result, TopicCommand
from malachi_model.reference.target.values import RequestId, Segment


class WithheldError(Exception):
    """An invariant has read what it is not given. Unlike a KeyError, `get` does not hide it."""


def guarded(truth: Truth, subject: object) -> Truth:
    """Return the truth for an invariant of this segment, change or call."""
    if isinstance(subject, Segment):
        return replace(truth, calls=NO_CALLS)
    calls: dict[RequestId, Any] = dict(truth.calls.items())
    for request, call in truth.calls.items():
        if call.result is not None and call is not subject:
            calls[request] = _EndedCall(request, call.operation, call.result, call.until)
    return replace(truth, stores=NO_STORES, calls=calls)


class _Withheld(Mapping[Any, Any]):
    """A mapping that raises WithheldError at every read, and says which invariants may read it."""

    def __init__(self, field: str, parameters: str) -> None:
        self._message = f"truth.{field} is only for an invariant with the parameters {parameters}"

    def __getitem__(self, _key: object) -> NoReturn:
        raise WithheldError(self._message)

    def __iter__(self) -> Iterator[Any]:
        raise WithheldError(self._message)

    def __len__(self) -> int:
        raise WithheldError(self._message)


NO_CALLS = _Withheld("calls", "(truth, call) or (truth, change)")
NO_STORES = _Withheld("stores", "(truth, segment)")


class _WithheldSuspects(AbstractSet[Any]):
    """A set that raises WithheldError at every read.

    A search has one value of `Truth.suspected` for all its states. That value is chosen for the
    built-in invariant about retirements, and would mislead any other.
    """

    def _refuse(self, *_arguments: object) -> NoReturn:
        raise WithheldError(
            "truth.suspected is not available, because a search does not track suspicions"
        )

    __contains__ = __iter__ = __len__ = _refuse
    # The inherited operators, such as `&`, build their result with this before they read an item.
    _from_iterable = _refuse

    def __getattr__(self, name: str) -> object:
        # The field is declared as a frozenset, which has more methods than an abstract set.
        if hasattr(frozenset, name) and not name.startswith("_"):
            self._refuse()
        raise AttributeError(f"a set has no attribute {name!r}")


NO_SUSPECTS: Any = _WithheldSuspects()


@dataclass(frozen=True, slots=True)
class _EndedCall:
    """A `Call` that was answered in an earlier step. The search has forgotten its times."""

    request: RequestId
    operation: Operation
    result: Result
    _until: int | None

    def __getattr__(self, name: str) -> object:
        if name not in Call.__dataclass_fields__:
            raise AttributeError(f"a call has no attribute {name!r}")
        if name == "until" and isinstance(self.operation, TopicCommand):
            return self._until
        raise WithheldError(
            f"a call's `{name}` is forgotten after its answer: read it from the argument of an"
            " invariant with the parameters (truth, call)"
        )
