"""Labelled by a language model as correct. An operator can roll the active segment of one range.
This takes the path of the age roll, with a fence before the seal, and is the same as an age roll
that finds only this range's segment too old.
"""

from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.machine import actions, variants
from malachi_model.reference.machine.state import LEFT, RIGHT, ROOT, State, require
from malachi_model.spec.vocabulary import RangeId


def roll_range(state: State, range_id: RangeId) -> None:
    """An operator asks a frontend to close a range's active segment now."""
    if variants.refreshes_before_roll(state):
        actions.catch_up(state)
    head = active_segment(state.metadata, range_id)
    require(head)
    state.front = state.rules.request_rolls(state.front, (head,))
    state.do(actions.send_fences)


SPONTANEOUS = {roll_range: [(ROOT,), (LEFT,), (RIGHT,)]}
