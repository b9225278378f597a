"""Labelled by a language model as harmful. A frontend sends a batch again when its replication is
slow, instead of letting the producer time out. The primary does not recognise a batch: produce,
append, resend, append stores the one record at two offsets, and consumers read it twice, although
the producer sent it once and saw no error.
"""

from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, require


def resend(state: State) -> None:
    """A frontend's timer fires, and it repeats each of its batches that still lacks a majority."""
    slow = {
        message.arguments[0]
        for message in state.network
        if message.action is actions.replicate
        and (message.frontend, message.restarts) == (state.step.frontend, state.step.restarts)
        and message.arguments[0] in state.holders
    }
    require(slow)
    # The dispatch is unchanged, with the offsets that were reserved, so repeating it is safe.
    for batch in sorted(slow, key=repr):
        state.send(actions.append, batch)


SPONTANEOUS = {resend: [()]}
