"""Names the file operation that is to blame for the harm of a crash, if there is evidence for one.

If a crash does harm only when it loses an unsynced change, that change is to blame. If a plain kill
does harm too, the mistake may be many steps old: a snapshot that leaves something out spoils every
later restart. So we bisect the recording, for an operation before which a restart is right and
after which it is wrong.
"""

from bisect import bisect_left
from collections.abc import Callable
from typing import NamedTuple

from malachi_model.checker.support.wording import counted
from malachi_model.extensions.target.roles.durability.file_system import (
    Change,
    FileSystem,
    Image,
    Naming,
)
from malachi_model.extensions.target.roles.durability.histories import Moment
from malachi_model.extensions.target.roles.durability.operations import Answer
from malachi_model.extensions.target.roles.durability.recordings import Crash, Recording

Recovers = Callable[[Image, Moment], bool]
"""Restarts the node on a folder, and returns whether it has a state that the moment allows."""


class Cause(NamedTuple):
    """What is to blame. The text is empty if that is not known."""

    text: str = ""
    is_early_message: bool = False
    """Whether the node sent a message before the change behind it was safe."""


def cause_of_loss(recording: Recording, crash: Crash, files: FileSystem) -> Cause:
    """Blame the first change that a crash has lost or torn, and say which sync was missing."""
    first = min(crash.loss.affected)
    lost = recording.operations[first]
    sync = "its directory" if isinstance(lost, Naming) else "the file"
    if first not in crash.loss.positions:
        text = f"the recovery from a torn {lost}"
    elif first < recording.first_position:
        text = f"the {lost}, because the new process did not sync {sync} at its start"
    else:
        when = "the message was sent" if crash.is_at_promise else "the later operations"
        text = f"the {lost}, because {sync} was not synced before {when}"
    if others := crash.loss.affected - files.with_dependents({first}):
        text += f", or {counted(len(others), 'other unsynced change')} that the crash undid too"
    return Cause(text, crash.is_at_promise)


def cause_of_kill(recording: Recording, crash: Crash, recovers: Recovers) -> Cause:
    """Find the cause of a crash that does harm although it loses no change."""
    if recording.mapped:
        return Cause()  # Every restart lacks the mapped bytes, whose writes no trace shows.
    operations = recording.operations
    turns = {position: turn for position, _, turn, _ in recording.replay()}

    def is_wrong_after(position: int) -> bool:
        turn = turns[position]
        moment = turn.after if isinstance(operations[position], Answer) else turn.before
        return not recovers(_folder_after(recording, position), moment)

    end = crash.position + 1
    culprit = bisect_left(range(end), True, lo=recording.first_position, key=is_wrong_after)
    if culprit in {recording.first_position, end}:
        return Cause()
    turn, step = turns[culprit], turns[culprit].before.step
    # A restart gets other questions in each step, so compare within one step.
    if not recovers(_folder_after(recording, culprit - 1), turn.before):
        return Cause()
    if isinstance(operations[culprit], Change):
        when = f"in step {step + 1}" if recording.origin is None else "by the new process"
        evidence = "a restart is right just before it, and wrong just after it"
        return Cause(f"the {operations[culprit]} {when}, or the recovery from it: {evidence}")
    return _cause_at_message(recording, culprit, recovers)


def _cause_at_message(recording: Recording, culprit: int, recovers: Recovers) -> Cause:
    """Find out why a folder that was right lacks what the message at `culprit` promises."""
    operations = recording.operations
    turns = {position: turn for position, _, turn, _ in recording.replay()}
    turn, step = turns[culprit], turns[culprit].before.step
    changes = [at for at in turns if isinstance(operations[at], Change)]
    if later := [at for at in changes if at > culprit]:
        written = max(at for at in later if turns[at] is turns[later[0]])
        if recovers(_folder_after(recording, written), turn.after):
            text = f"the {operations[later[0]]}, which comes after the message of step {step + 1}"
            return Cause(text, is_early_message=True)
    if any(at < culprit and turns[at].before.step == step for at in changes):
        return Cause()
    text = f"a write that is missing or late: step {step + 1} changes no file before its message"
    return Cause(text, is_early_message=True)


def _folder_after(recording: Recording, position: int) -> Image:
    """Return what a kill leaves after an operation."""
    return next(it.files for it in recording.replay() if it.position == position).image()
