"""Chooses the crashes to try in a recording, and tells the story of one.

The power can fail after each change of the folder, and after each answer that promises something.
At each such point we try the losses that expose the known kinds of bugs: nothing is lost, which is
a kill; all that is unsynced is lost; only contents are lost, or only names; a single change is lost
while later ones survive; and the last write is torn.

An undone deletion is tried apart from the others. If it only takes back the latest commit, it gives
a warning: SQLite's default configuration commits by a deletion that it does not sync, and is
commonly taken as durable.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass
from random import Random

from malachi_model.checker.conform.roles.durability.file_system import (
    Change,
    FileSystem,
    Image,
    Loss,
    Naming,
    Sync,
)
from malachi_model.checker.conform.roles.durability.histories import Moment, Turn
from malachi_model.checker.conform.roles.durability.operations import Answer, Operation
from malachi_model.checker.conform.roles.durability.recordings import Recording
from malachi_model.checker.conform.roles.durability.sampling import in_turns, shape_of
from malachi_model.checker.conform.roles.durability.workloads import is_large
from malachi_model.checker.model.network.wording import envelope_text
from malachi_model.checker.support.wording import counted

SINGLE_LOSSES = 5
"""At each point, so many of the latest unsynced changes are each lost alone."""
SHOWN_OPERATIONS = 10


@dataclass(frozen=True, slots=True)
class Crash:
    """A power loss directly after an operation."""

    position: int
    moment: Moment
    loss: Loss
    is_at_promise: bool
    undoes_deletion: bool = False


def choose_crashes(recording: Recording, seed: int) -> list[Crash]:
    """Return the crashes to try. Those at a promise come first, since they are easiest to read."""
    workload, dice = recording.history.workload, Random(seed)  # noqa: S311 - it has to be repeatable
    groups: dict[Hashable, dict[int, list[Crash]]] = defaultdict(lambda: defaultdict(list))
    large_steps = {at for at, step in enumerate(recording.history.steps) if is_large(step)}
    for kind, crash in _distinct_crashes(recording):
        # In a short workload, each step promises something else. A large record may be split.
        step = crash.moment.step
        is_special = (crash.is_at_promise and not workload.is_long) or step in large_steps
        own = step if is_special else None
        groups[crash.is_at_promise, kind, own][step].append(crash)

    ordered = []
    for by_step in groups.values():
        steps = [dice.sample(crashes, len(crashes)) for crashes in by_step.values()]
        ordered.append(in_turns(dice.sample(steps, len(steps))))
    ordered.sort(key=lambda crashes: (not crashes[0].is_at_promise, len(crashes)))
    chosen = in_turns(ordered, workload.power_losses)
    return sorted(
        chosen, key=lambda it: (not it.is_at_promise, it.position, len(it.loss.positions))
    )


def _distinct_crashes(recording: Recording) -> Iterator[tuple[Hashable, Crash]]:
    """Yield each crash with what it looks like, unless an earlier one leaves the same folder."""
    seen: set[Hashable] = set()
    changes: list[int] = []
    shapes: list[Hashable] = []  # Since the last promise, without immediate repetitions.
    for position, operation, turn, files in recording.replay():
        is_promise = isinstance(operation, Answer) and turn.is_promise
        if not isinstance(operation, Answer) and shapes[-1:] != [shape(operation)]:
            shapes.append(shape(operation))
        if isinstance(operation, Change):
            changes.append(position)
        elif not is_promise:
            continue
        moment = turn.after if is_promise else turn.before
        for loss, undoes_deletion in _losses(files, position):
            last_kept = next((it for it in reversed(changes) if it not in loss.positions), -1)
            gaps = frozenset(each for each in loss.positions if each < last_kept)
            if (identity := (last_kept, gaps, loss.tear, moment.promises)) in seen:
                continue
            seen.add(identity)
            lost = frozenset(shape(files.unsynced[each]) for each in loss.positions)
            torn = loss.tear and files.tears(position).index(loss.tear)
            kind = (tuple(shapes if is_promise else shapes[-2:]), lost, torn)
            yield kind, Crash(position, moment, loss, is_promise, undoes_deletion)
        if is_promise:
            shapes = []


def shape(operation: Change | Sync) -> Hashable:
    """Return what the operations of one kind on the files of one kind have in common."""
    return type(operation), _is_deletion(operation), shape_of(operation.path)


def _is_deletion(operation: Operation) -> bool:
    return isinstance(operation, Naming) and operation.new is None


def _losses(files: FileSystem, position: int) -> Iterator[tuple[Loss, bool]]:
    """Yield the losses to try after an operation, each with whether it undoes a deletion."""
    broad = list(broad_losses(files))
    yield Loss(), False
    yield from ((loss, False) for loss, undoes_deletion in broad if not undoes_deletion)
    others = [each for each, change in files.unsynced.items() if not _is_deletion(change)]
    for single in (*others[:1], *others[-SINGLE_LOSSES:]):
        yield Loss(files.with_dependents({single})), False
    if position in files.unsynced:
        yield from ((Loss(tear=tear), False) for tear in files.tears(position))
    yield from ((loss, True) for loss, undoes_deletion in broad if undoes_deletion)


def broad_losses(files: FileSystem) -> Iterator[tuple[Loss, bool]]:
    """Yield the losses of all unsynced changes of a kind, each with whether those are deletions."""
    deletions = {each for each, change in files.unsynced.items() if _is_deletion(change)}
    others = files.unsynced.keys() - deletions
    names = {each for each in others if isinstance(files.unsynced[each], Naming)}
    for lost in (others, names, others - names):
        yield Loss(files.with_dependents(lost)), False
    if deletions:
        yield Loss(files.with_dependents(deletions)), True


def with_folders(
    recording: Recording, crashes: Sequence[Crash]
) -> Iterator[tuple[Crash, Image, FileSystem]]:
    """Yield each crash with the folder that it leaves, and the file system just before it."""
    replay, position = recording.replay(), -1
    for crash in crashes:
        if crash.position < position:
            replay, position = recording.replay(), -1
        while position < crash.position:
            position, _, _, files = next(replay)
        yield crash, files.image(crash.loss), files


def smaller_losses(loss: Loss, files: FileSystem) -> list[Loss]:
    """Return the parts of a loss that may do its harm alone, the smallest first."""
    latest = sorted(loss.positions)[-SHOWN_OPERATIONS:]
    parts = {files.with_dependents({each}) for each in latest} - {loss.positions}
    return [Loss(part) for part in sorted(parts, key=lambda part: (len(part), -max(part)))]


def story(recording: Recording, crash: Crash) -> Iterator[str]:
    """Yield the node's file operations and answers up to a crash, and what the crash undoes."""
    lines: list[tuple[str, str]] = []
    for position, operation, turn, _ in recording.replay():
        if position > crash.position:
            break
        remark = fate(crash.loss, position)
        if remark or turn.before.step == crash.moment.step:
            lines += [(text, remark) for text in _texts(recording, operation, turn)]
    # The first loss is the one at fault, so it stays even if it is long ago.
    first_lost = next((place for place, (_, remark) in enumerate(lines) if remark), None)
    skipped = 0
    for place, (text, remark) in enumerate(lines):
        if place != first_lost and place < len(lines) - SHOWN_OPERATIONS:
            skipped += 1
            continue
        if skipped:
            yield f"  ({counted(skipped, 'more operation')})"
        skipped = 0
        yield f"  {text}{remark}"


def _texts(recording: Recording, operation: Operation, turn: Turn) -> list[str]:
    if not isinstance(operation, Answer):
        return [str(operation)]
    return [f"it sends: {envelope_text(recording.history.name, *send)}" for send in turn.sends]


def fate(loss: Loss, position: int) -> str:
    """Return the remark for an operation that a loss undoes, or else nothing."""
    if loss.tear is not None and loss.tear.position == position:
        rest = ", and zeros follow" if loss.tear.has_zeros else ""
        return f"  <- torn after {counted(loss.tear.kept, 'byte')}{rest}"
    return "  <- not synced, and lost" if position in loss.positions else ""


def fault(recording: Recording, crash: Crash) -> str:
    """Name the file operation that is to blame for the harm of a crash."""
    operations, loss = recording.operations, crash.loss
    if loss.tear is not None:
        return f"the recovery from a torn {operations[loss.tear.position]}"
    if loss.positions:
        lost = operations[min(loss.positions)]
        assert isinstance(lost, Change)
        sync = "its directory" if isinstance(lost, Naming) else "the file"
        when = "the message was sent" if crash.is_at_promise else "the later operations"
        return f"the {lost}, because {sync} was not synced before {when}"
    if recording.mapped:
        return f"perhaps a write to the mapping of {recording.mapped[0]}, which is never synced"
    if not crash.is_at_promise:
        return f"the {operations[crash.position]}, which leaves the step half done"
    later = next((it for it in operations[crash.position :] if isinstance(it, Change)), None)
    if later is None:
        return "a missing write; no file operation follows the message"
    return f"a write that is missing or late; the next one is the {later}, after the message"
