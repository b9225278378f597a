"""The invariant of one step of a store.

Some guards of a store prevent harm only after three or four further rare events, which few random
runs have in a row. The step that breaks such a guard is much easier to reach than the harm.
"""

from collections.abc import Mapping, Sequence

from malachi_model.checker.model.network.nodes import Node
from malachi_model.checker.model.network.transport import Played
from malachi_model.checker.model.network.truth import segment_name
from malachi_model.reference.target.messages import Fence, Fenced, Holds, Status, Tail
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Address


def a_store_takes_nothing_back(played: Played, after: Store) -> str | None:
    """[TGT-7, TGT-9, TGT-13, TGT-14] A disk keeps fences and moves, and votes only if listed."""
    before = played.before
    assert isinstance(before, Store)
    broker = after.disk.broker
    if before.disk == after.disk and before.copies is not after.copies:
        for segment_id, old in before.copies.items():
            new = after.copies.get(segment_id)
            if new is None or (new.status is Status.OPEN and old.status is not Status.OPEN):
                return f"{broker} forgets that its copy of {segment_name(segment_id)} was closed"
            if new.move < old.move:
                return f"{broker} forgets the move for which it has {segment_name(segment_id)}"
    for _, sent in played.sent:
        if isinstance(sent, Holds):
            segment, needed = sent.segment, Status.OPEN
        elif isinstance(sent, Fenced) and isinstance(played.message, Fence | Tail):
            segment, needed = played.message.segment, Status.FENCED
        else:
            continue
        copy = after.copies.get(segment.id)
        if after.disk not in segment.replicas or copy is None or copy.status is not needed:
            kind, name = type(sent).__name__, segment_name(segment.id)
            return f"{broker} sends {kind} for {name} without a listed, {needed.value} copy"
    return None


def has_bad_step(steps: Sequence[Played], last_states: Mapping[Address, Node]) -> bool:
    """Whether a step of a finished run breaks the invariant."""
    states = dict(last_states)
    # Backward, because a node's state after a step is the one before its next step.
    for played in reversed(steps):
        if played.node is not None and isinstance(played.before, Store):
            after, states[played.node] = states[played.node], played.before
            assert isinstance(after, Store)
            if a_store_takes_nothing_back(played, after) is not None:
                return True
    return False
