"""Compares the state that an adapter reports with the states that the reference allows.

An adapter may declare fields as *opaque*, which means that it cannot report them. These are
*masked* (cleared) on both sides. For example, if the harness cannot set the frontend's clock, each
segment's `opened_at` becomes None.
"""

from dataclasses import fields, replace

from malachi_model.checker.calls.operations import Operation
from malachi_model.checker.calls.recorded_calls import metadata_of_vnode
from malachi_model.checker.conform.transport import reported_state
from malachi_model.checker.conform.transport.messages import Capabilities
from malachi_model.checker.conform.transport.reported_state import PARTS, State
from malachi_model.checker.json_codecs.terms import Term
from malachi_model.checker.json_codecs.wire_codecs import Memoized
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.releases.v0_30_0.opening import LearnSegment
from malachi_model.reference.vnodes import View, route
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Segment


def _differing(one: State | Metadata, other: State | Metadata) -> list[str]:
    names = (field.name for field in fields(other))
    return [name for name in names if getattr(one, name) != getattr(other, name)]


def _with_metadata(view: View, merged: Metadata, names: list[str]) -> View:
    """Return a view in which each vnode has its part of some fields of the merged metadata."""
    parts = {}
    for vnode, held in view.vnodes.items():
        migrating = frozenset(topic for topic in merged.migrating if route(view, topic) == vnode)
        owned = metadata_of_vnode(merged, vnode, view, migrating)
        parts[vnode] = replace(held, **{name: getattr(owned, name) for name in names})
    return replace(view, vnodes=view.vnodes.update(parts))


class StateComparison:
    """Compares a frontend's state with the reference's, except for fields that it cannot report."""

    def __init__(self, capabilities: Capabilities, *, hides_moves: bool = False) -> None:
        opaque = set(capabilities.opaque)
        if hides_moves:
            opaque.add("moves")
        if capabilities.clock == "opaque":
            opaque.add("opened_at")
        self._hidden = {name: None for name in PARTS if name in opaque}
        self._opaque = frozenset(opaque)
        self._reader = reported_state.StateReader(opaque)
        self._masked_operations: Memoized[Operation] = Memoized(
            lambda one: replace(one, settle=self._mask_reply)
        )

    def visible_state(self, frontend: Frontend) -> State:
        """Return a frontend's state without the fields that the adapter cannot report."""
        return self._mask_state(reported_state.state_of(frontend))

    def with_state(self, frontend: Frontend, shown: State) -> Frontend:
        """Return a frontend with the fields that an adapter has shown. It keeps its other ones."""
        ours = self.visible_state(frontend)
        parts = {name: getattr(shown, name) for name in _differing(ours, shown)}
        if "view" in parts:
            names = _differing(ours.view, shown.view)
            parts["view"] = _with_metadata(frontend.view, shown.view, names)
        return replace(frontend, **parts)

    def mask_operation(self, operation: Operation) -> Operation:
        """Return the operation, changed so that its reply omits what the adapter cannot report.

        This affects only the replies of the calls `metadata` and `take_journal`.
        """
        if operation.name not in {"metadata", "take_journal"} or not self._opaque:
            return operation
        return self._masked_operations(operation)

    def _mask_reply(self, reply: object) -> object:
        """Clear the unreportable fields of metadata or a journal; leave any other reply."""
        if isinstance(reply, tuple):
            return self._mask_journal(reply)
        return self._mask_view(reply) if isinstance(reply, Metadata) else reply

    def decode_state(self, term: Term) -> State:
        """Decode a reported state, without the unreportable fields. Raises MalformedError."""
        parts = self._reader.decode(term)
        return self._mask_state(State(**parts, **self._hidden))  # type: ignore[arg-type] # each codec returns the type of its field

    def _mask_state(self, state: State) -> State:
        """Return a state without the fields that the adapter cannot report."""
        if not self._opaque:
            return state
        masked = replace(state, **self._hidden)  # type: ignore[arg-type] # None will do, since this state is only compared
        if masked.journal:
            masked = replace(masked, journal=self._mask_journal(masked.journal))
        if "view" in self._opaque:
            return masked
        return replace(masked, view=self._mask_view(masked.view))

    def _mask_journal(self, journal: tuple[Command, ...]) -> tuple[Command, ...]:
        """Return a journal without the opening times of the segments that it has learned."""
        if "opened_at" not in self._opaque:
            return journal
        return tuple(
            replace(entry, segment=replace(entry.segment, opened_at=None))
            if isinstance(entry, LearnSegment)
            else entry
            for entry in journal
        )

    def _mask_view(self, view: Metadata) -> Metadata:
        """Return metadata without the fields that the adapter cannot report."""
        if "migrating" in self._opaque:
            view = replace(view, migrating=frozenset())
        if "opened_at" in self._opaque:
            segments = (
                (one, replace(segment, opened_at=None)) for one, segment in view.segments.items()
            )
            view = replace(view, segments=Map(segments))
        if "moves" in self._opaque:
            names = [field.name for field in fields(Segment)]
            plain = {
                one: Segment(*(getattr(segment, name) for name in names))
                for one, segment in view.segments.items()
            }
            view = replace(view, segments=Map(plain))
        return view
