"""Tells the story of a crash.

For example, a story lists a write to the log, marked as "not synced, and lost", then the message
that confirmed the batch, and ends with "Then the power fails." A recording has an `origin` if its
process was started after an earlier crash.
"""

from collections.abc import Iterator

from malachi_model.checker.support.wording import counted
from malachi_model.extensions.target.model.playing.wording import envelope_text
from malachi_model.extensions.target.roles.durability.file_system import Loss
from malachi_model.extensions.target.roles.durability.histories import Turn
from malachi_model.extensions.target.roles.durability.operations import Answer, Operation
from malachi_model.extensions.target.roles.durability.recordings import Crash, Recording

SHOWN_OPERATIONS = 10


def story(recording: Recording, crash: Crash) -> Iterator[str]:
    """Yield the node's file operations and answers up to a crash, and what the crash undoes."""
    if recording.origin is not None:
        earlier, first, _ = recording.origin
        # What a kill has left unsynced is lost only in the second crash.
        yield from _operation_lines(
            earlier, first, first.loss if first.loss.affected else crash.loss
        )
        yield f"{_ending(earlier, first)} A new process starts on the files that are left."
    yield from _operation_lines(recording, crash, crash.loss)
    yield _ending(recording, crash)


def _ending(recording: Recording, crash: Crash) -> str:
    """Return the story's last sentence. A crash that loses nothing is told as a kill."""
    is_kill = crash.loss == Loss() and not recording.mapped
    return "Then its process is killed." if is_kill else "Then the power fails."


def _operation_lines(recording: Recording, crash: Crash, loss: Loss) -> Iterator[str]:
    """Yield a line for each of the last operations that were lost or belong to the crashed step."""
    lines: list[tuple[str, str]] = []
    for position, operation, turn, _ in recording.replay():
        if position > crash.position:
            break
        remark = _loss_remark(loss, position)
        if remark or turn.before.step == crash.moment.step:
            lines += [(text, remark) for text in _texts(recording, operation, turn)]
    # The first loss is the one at fault, so it stays even if it is long ago.
    first_lost = next((index for index, (_, remark) in enumerate(lines) if remark), None)
    skipped = 0
    for index, (text, remark) in enumerate(lines):
        if index != first_lost and index < len(lines) - SHOWN_OPERATIONS:
            skipped += 1
            continue
        if skipped:
            yield f"  ({counted(skipped, 'more operation')})"
        skipped = 0
        yield f"  {text}{remark}"


def _texts(recording: Recording, operation: Operation, turn: Turn) -> list[str]:
    """Describe a file operation, or each message of an answer."""
    if not isinstance(operation, Answer):
        return [str(operation)]
    return [f"it sends: {envelope_text(recording.history.name, *send)}" for send in turn.sends]


def _loss_remark(loss: Loss, position: int) -> str:
    """Return the remark for an operation that a loss undoes, or else nothing."""
    for tear in loss.tears:
        if tear.position == position:
            rest = ", and zeros follow" if tear.has_zeros else ""
            return f"  <- torn after {counted(tear.kept, 'byte')}{rest}"
    return "  <- not synced, and lost" if position in loss.positions else ""
