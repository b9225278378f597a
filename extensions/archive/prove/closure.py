"""Checks that the state after a proof step has the form that the proof assumes before a step.

The symbolic start states (see `start_states`) assume more than the invariants say: they fix the
brokers, the primary, the range and some lower bounds. The induction is valid only if each step
preserves these assumptions too.

A `LazyMap`, `LazyRanges` or `LazyTuple` is an input that the step has left unchanged, so its
contents need no check. `first_replicas(n)` is the replica set with which segment n opens, the
primary first.
"""

from collections.abc import Iterable
from dataclasses import fields
from typing import Any

from malachi_model.checker.calls.unread_fields import UNREAD
from malachi_model.checker.prove.engine.stand_ins import (
    LazyMap,
    LazyRanges,
    LazyTuple,
    symbolic_len,
)
from malachi_model.checker.rules.first_topic import RANGE, TOPIC
from malachi_model.extensions.archive.mechanisms import variables
from malachi_model.extensions.archive.prove.start_states import (
    FIRST_VIEW,
    first_replicas,
    sealed_replica_sets,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.replies import Appended, Sealed
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Dispatch, Roll, State

SHAPE = "a_step_ends_in_a_state_of_the_assumed_shape"
SHAPE_RULE_ID = "RNG-2"


def has_assumed_form(old: object, new: object) -> bool:  # noqa: PLR0911 - one for each kind of variable
    """Return whether a state variable's new value has the form that the proof assumes of states."""
    match new:
        case _ if new is old:
            return True
        case Frontend():
            assert isinstance(old, Frontend), "a frontend stays one"
            return _frontend_has_assumed_form(old, new)
        case (View() as view) | variables.Reading(_, View() as view):
            return _view_has_assumed_form(view)
        case variables.Answered(sent, Appended(last)):
            return _batch_has_assumed_form(sent) and last >= sent.base_offset + sent.count - 1
        case variables.Answered(sent, Sealed(end)):
            return _batch_has_assumed_form(sent) and end >= sent.base_offset
        case variables.Sent(sent) | variables.Answered(sent):
            return _batch_has_assumed_form(sent)
        case variables.Fence(roll) | (Roll() as roll):
            return _roll_has_assumed_form(roll)
        case _:
            return True


def _values_to_check(variable: Any) -> Iterable[Any]:  # noqa: ANN401 - a map of any values
    """Return the values of a map, or nothing for a `LazyMap`, since no step has changed that."""
    return () if isinstance(variable, LazyMap) else variable.values()


def _frontend_has_assumed_form(old: Frontend, new: Frontend) -> bool:
    """Return whether a step left a frontend in the form that the start states assume."""
    kept = ("options", "journal", "durable", "closed")
    by_range = (each.name for each in fields(Frontend) if each.name not in {*kept, *UNREAD, "view"})
    state_variables = (getattr(new, name) for name in by_range)
    return (
        all(getattr(new, name) == getattr(old, name) for name in kept)
        and all(
            isinstance(each, LazyMap | LazyRanges) or {*each} <= {RANGE} for each in state_variables
        )
        and (new.view is old.view or _view_has_assumed_form(new.view))
        and all(
            each >= 0 for each in (*_values_to_check(new.offsets), *_values_to_check(new.sequences))
        )
        and all(
            head.id.range_id == RANGE
            and head.replica_set == first_replicas(head.id.seq)
            and head.bytes >= 0
            for head in _values_to_check(new.heads)
        )
        and all(map(_roll_has_assumed_form, _values_to_check(new.rolling)))
        and all(each.segment_id.range_id == RANGE for each in _values_to_check(new.fencing))
    )


def _view_has_assumed_form(view: View) -> bool:
    """Return whether a view has the ring, range and form of segments that the proof assumes."""
    held: object = view.vnodes
    if isinstance(held, LazyMap):
        return view.ring == FIRST_VIEW.ring
    metadata, empty = (metadata_of(each, TOPIC) for each in (view, FIRST_VIEW))
    return (
        (view.ring, {*view.vnodes}) == (FIRST_VIEW.ring, {*FIRST_VIEW.vnodes})
        and replace(metadata, segments=empty.segments) == empty
        and all(
            segment_id.range_id == each.range_id == RANGE
            and _are_assumed_replicas(each.replica_set, segment_id.seq, is_sealed=is_sealed)
            and (segment_id.seq > 0 or each.start_offset == 0)
            and (each.opened_at, each.sealed_at) == (0, 0 if is_sealed else None)
            and (each.length is not None) == (each.byte_size is not None) == is_sealed
            for segment_id, each in metadata.segments.items()
            for is_sealed in [each.state is State.SEALED]
        )
    )


def _are_assumed_replicas(replicas: object, seq: int, *, is_sealed: bool) -> bool:
    """Return whether a replica set is one that the proof assumes for segment number `seq`."""
    if isinstance(replicas, LazyTuple):
        return is_sealed and replicas.options == sealed_replica_sets(seq)
    return replicas in sealed_replica_sets(seq) if is_sealed else replicas == first_replicas(seq)


def _roll_has_assumed_form(roll: Roll) -> bool:
    is_of_range = roll.range_id == roll.segment_id.range_id == RANGE
    return is_of_range and roll.primary == first_replicas(roll.segment_id.seq)[0]


def _batch_has_assumed_form(sent: Dispatch) -> bool:
    """Return whether a batch goes to its segment's first replicas, with consistent offsets."""
    return (
        sent.range_id == sent.segment_id.range_id == RANGE
        and sent.replica_set == first_replicas(sent.segment_id.seq)
        and sent.primary == sent.replica_set[0]
        and sent.count == symbolic_len(sent.records)
        and sent.first >= 0
        and sent.last == sent.first + sent.count - 1
    )
