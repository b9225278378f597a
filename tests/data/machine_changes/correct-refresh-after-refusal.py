"""Labelled by a language model as correct. A frontend whose batch is refused begins a refresh at
once, unless one is under way. The timer could have begun the same refresh at that moment, so no new
outcome is possible, and no read that is under way is given up.
"""

from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State
from malachi_model.spec.vocabulary import Dispatch, Offset


def refuse(original, state: State, batch: Dispatch, end: Offset) -> None:
    """A refusal suggests that the view is stale, so do not wait for the timer."""
    original(state, batch, end)
    is_reading = any(
        message.action is actions.install
        and (message.frontend, message.restarts) == (state.step.frontend, state.step.restarts)
        for message in state.network
    )
    if not is_reading:
        state.do(actions.refresh)
