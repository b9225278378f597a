"""Shows the steps of a run of the machine, and names the known bugs that cause it."""

from collections.abc import Sequence
from dataclasses import replace

from malachi_model.checker.machine.labels import label_of
from malachi_model.checker.machine.moves import SETTLING
from malachi_model.checker.machine.transitions import (
    Transition,
    is_kept_after,
    run_of,
)
from malachi_model.checker.machine.variables import values_of
from malachi_model.checker.model.malachi.bugs.machine_replay import triggered_bugs
from malachi_model.checker.model.malachi.bugs.protocol_bugs import PROTOCOL_BUGS, fixes_of
from malachi_model.checker.model.malachi.bugs.today import ABSENT_BUGS
from malachi_model.checker.model.scopes.machine_scopes import rules_of, start_of
from malachi_model.checker.model.scopes.scope_types import MachineSettings
from malachi_model.checker.report.malachi.runs.shown_steps import PLANE, Message, ShownStep
from malachi_model.checker.report.malachi.runs.state_texts import brief, command_text, machine_text
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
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


def known_bugs_in(settings: MachineSettings, model: Model, trace: Trace) -> dict[str, int]:
    """Return the known bugs that cause a violation, each with the step that triggers it.

    The cluster model says which bugs the run triggers. One of them is a cause if, with its fix, the
    same actions no longer violate the invariant.
    """
    run = run_of(model, trace)
    is_today = settings.callers == "today"
    steps = [
        it[0].after.step
        for it, move in zip(run, trace.moves, strict=True)
        if move.label != SETTLING
    ]

    def is_cured_by(fixes: frozenset[str]) -> bool:
        start = start_of(replace(settings, repairs=settings.repairs | fixes))
        return is_kept_after(start, steps, trace.law.name)

    causes = {
        bug: number
        for bug, number in triggered_bugs(run, rules_of(settings)).items()
        if not (is_today and bug in ABSENT_BUGS) and is_cured_by(fixes_of(bug))
    }
    # A bug's repairs may build on others that cure the run alone. Any other cause is more likely.
    doubtful = {
        bug.name
        for bug in PROTOCOL_BUGS
        if bug.name in causes and is_cured_by(fixes_of(bug.name).difference(bug.repairs))
    }
    return {bug: number for bug, number in causes.items() if bug not in doubtful} or causes
