"""Shows the steps of a run of the machine."""

from collections.abc import Sequence

from malachi_model.checker.machine.labels import label_of
from malachi_model.checker.machine.moves import SETTLING
from malachi_model.checker.machine.transitions import (
    Transition,
)
from malachi_model.checker.machine.variables import values_of
from malachi_model.checker.report.malachi.runs.shown_steps import PLANE, Message, ShownStep
from malachi_model.checker.report.malachi.runs.state_texts import brief, command_text, machine_text
from malachi_model.checker.support.differences import diff_lines


def shown_move(label: str, transitions: Sequence[Transition]) -> ShownStep:
    """Return a move with its commands. Of the way to rest, only what has an effect is shown."""
    if label != SETTLING:
        return ShownStep(label, _messages_in(transitions[0]))
    acts = []
    for place, transition in enumerate(transitions, 1):
        changes = diff_lines(*(machine_text(values_of(state)) for state in transition))
        messages = _messages_in(transition)
        if changes or messages or place == len(transitions):
            said = label_of(transition.before, transition.after.step)
            acts.append(ShownStep(said, messages, place=place, changes=changes))
    return ShownStep(label, tuple(it for act in acts for it in act.messages), acts=tuple(acts))


def _messages_in(transition: Transition) -> tuple[Message, ...]:
    frontend = transition.after.step.frontend
    messages = []
    for command, reply in transition.after.watched_commands:
        messages.append(Message("says", frontend, PLANE, command_text(command)))
        messages.append(Message("answers", PLANE, frontend, brief(reply)))
    return tuple(messages)
