"""Labelled by a language model as harmful. After a split or a merge, a consumer that was reading
the parents starts at the new range's own records, instead of reading the history again. It may not
have finished them: consume, write a record, split, consume. That record is never delivered.
"""

from malachi_model.reference.machine.state import TOPIC, State
from malachi_model.spec.vocabulary import Cursor, Offset


def consume(original, state: State) -> None:
    """The consumer reads each range, but not the ancestors that it has already followed."""
    blocks = state.rules.metadata(state.front).ranges
    for range_id in state.rules.active_range_ids(state.front, TOPIC):
        parents = blocks[range_id].parents
        # Each `consume` reads a range to its end, so these parents hold only duplicates.
        if range_id not in state.cursors and parents and all(it in state.cursors for it in parents):
            state.cursors = state.cursors.set(range_id, Cursor(len(parents), Offset(0)))
    original(state)
