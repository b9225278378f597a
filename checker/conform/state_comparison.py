"""Compares the state that an adapter reports with the states that the reference allows."""

from collections.abc import Callable, Sequence
from dataclasses import replace

from malachi_model.checker.conform.channel import Due
from malachi_model.checker.conform.messages import Capabilities, Message
from malachi_model.checker.conform.reported_state import (
    PARTS,
    State,
    StateReader,
    state_of,
    written,
    written_text,
)
from malachi_model.checker.model.calls.operations import Operation
from malachi_model.checker.model.calls.terms import Term, text_of
from malachi_model.checker.model.calls.wire_codecs import Memoized
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.maps import Map


class Shown(Due):
    """An expected message from the adapter that contains a frontend's state.

    It is either a snapshot or a reply that includes the state.
    """

    def __init__(
        self, before: Message, name: str, front: Frontend, look_ahead: Callable[[], object]
    ) -> None:
        super().__init__({**before, name: written(front)}, look_ahead)
        self._before, self._name, self._front = before, name, front

    def line(self) -> bytes:
        """Encode the message as a JSON line, using the cached encoding of the state."""
        before, text = text_of(self._before)[:-1], written_text(self._front)
        return b'%b,"%b":%b}\n' % (before, self._name.encode(), text)


class StateComparison:
    """Compares a broker's reported state with the reference's state.

    It ignores the fields that the adapter says it cannot report.
    """

    def __init__(self, capabilities: Capabilities) -> None:
        opaque = set(capabilities.opaque)
        if capabilities.clock == "opaque":
            opaque.add("opened_at")
        self._hidden = tuple(name for name in PARTS if name in opaque)
        self._opaque = frozenset(opaque)
        self._reader = StateReader(opaque)
        self._settled: Memoized[Operation] = Memoized(
            lambda one: replace(one, settle=self._settled_view)
        )

    def due(
        self, before: Message, name: str, front: Frontend, look_ahead: Callable[[], object]
    ) -> Shown | None:
        """Return the message `before` with a frontend's expected state added as field `name`.

        Return None if the adapter cannot report some part of its state.
        """
        return None if self._opaque else Shown(before, name, front, look_ahead)

    def fitting(self, fronts: Sequence[Frontend], term: Term) -> tuple[tuple[Frontend, ...], State]:
        """Return those of `fronts` that match a reported state, and the decoded state."""
        observed = self.read(term)
        found = tuple(front for front in fronts if self.shown(front) == observed)
        return found, observed

    def shown(self, front: Frontend) -> State:
        """Return a frontend's state without the fields that the adapter cannot report."""
        return self._masked(state_of(front))

    def settled(self, operation: Operation) -> Operation:
        """Return the operation, changed to ignore view fields that the adapter cannot report.

        This affects only the reply of the call `metadata`.
        """
        if operation.name != "metadata" or not self._opaque:
            return operation
        return self._settled(operation)

    def _settled_view(self, reply: object) -> object:
        return self._view(reply) if isinstance(reply, Metadata) else reply

    def read(self, term: Term) -> State:
        """Decode a reported state, without the fields that the adapter cannot report.

        Raises MalformedError.
        """
        parts = self._reader.read(term)
        hidden = dict.fromkeys(self._hidden)
        return self._masked(State(**{**parts, **hidden}))  # type: ignore[arg-type] # by their codecs

    def _masked(self, state: State) -> State:
        if not self._opaque:
            return state
        hidden = dict.fromkeys(self._hidden)
        masked = replace(state, **hidden)  # type: ignore[arg-type] # hidden on both sides alike
        if "view" in self._opaque:
            return masked
        return replace(masked, view=self._view(masked.view))

    def _view(self, view: Metadata) -> Metadata:
        if "migrating" in self._opaque:
            view = replace(view, migrating=frozenset())
        if "opened_at" in self._opaque:
            view = replace(
                view,
                segments=Map(
                    (one, replace(segment, opened_at=None))
                    for one, segment in view.segments.items()
                ),
            )
        return view
