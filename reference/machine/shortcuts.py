"""Lets an optional action, which does the work of several steps in one, follow a user's file.

For example, `close` fences and seals without a message. If a file replaces `seal`, that would
bypass it. So `close` then performs `fence`, and at once the `seal` that this sends.
"""

from malachi_model.reference.machine import actions
from malachi_model.reference.machine.invariants import MOST_ARRIVALS
from malachi_model.reference.machine.state import Action, State


def bypasses(state: State, shortcut: Action, *skipped: Action) -> bool:
    """Whether a file replaces an action that a shortcut skips, and not the shortcut as well."""
    replaced = state.constants.added.replacements
    return shortcut not in replaced and any(action in replaced for action in skipped)


def complete(state: State, action: Action, *arguments: object) -> None:
    """Perform an action, and its frontend's messages that follow. A blocked one stays under way."""
    earlier, frontend = state.network, state.step.frontend
    state.do(action, *arguments)
    for _ in range(MOST_ARRIVALS):
        sent = sorted((it for it in state.network - earlier if it.frontend == frontend), key=str)
        message = next((it for it in sent if actions.take(state, it) is not None), None)
        if message is None:
            return
        state.network -= {message}
        state.do(message.action, *message.arguments)
