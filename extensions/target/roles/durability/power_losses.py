"""Chooses the crashes to try in a recording.

The power can fail after each change of the folder, and after each answer that promises something.
At each such point we try the losses that expose the known kinds of bugs: nothing is lost, which is
a kill; all that is unsynced is lost; only contents are lost, or only names; a single change is lost
while later ones survive; and the last write is torn. We also draw a loss at random, so that no
folder of the model is out of reach.

An undone deletion is tried apart from the others. If it only takes back the latest commit, it gives
a warning: SQLite's default configuration commits by a deletion that it does not sync, and is
commonly taken as durable.

There are too many crashes to try all. So they are grouped by the *shapes* of their operations, such
as "a write to log-#", and `in_turns` samples the groups round-robin. A *promise* is an answer that
reveals a new state, which no crash may undo afterwards. A *position* is an index into the recorded
file operations. A `Moment` has the states that a crash may leave, and a `Turn` is one answer of the
node, with the moments before and after it.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from random import Random
from typing import NamedTuple

from malachi_model.extensions.target.roles.durability.file_system import (
    Change,
    FileSystem,
    Image,
    Loss,
    Naming,
    Sync,
)
from malachi_model.extensions.target.roles.durability.operations import Answer, Operation
from malachi_model.extensions.target.roles.durability.recordings import Crash, Recording
from malachi_model.extensions.target.roles.durability.sampling import in_turns, shape_of
from malachi_model.extensions.target.roles.durability.workloads import is_large

SINGLE_LOSSES = 5
"""At each point, so many of the latest unsynced changes are each lost alone."""
SMALLER_LOSSES = 10
SIMILAR_STEPS = 30
"""Of the steps with the same kinds of operations, only a sample of this size gets crashes."""


class Kind(NamedTuple):
    """What a crash looks like. The crashes of one kind probably reach the same code."""

    latest: tuple[Hashable, ...]
    """The shapes of the operations that led to it."""
    lost: frozenset[Hashable] = frozenset()
    is_reordered: bool = False
    """Whether a change survives although an earlier one does not."""
    tear: int | None = None
    """Which of the usual ways to tear the last write it has."""
    is_drawn: bool = False


def choose_crashes(
    recording: Recording, possible: Iterable[tuple[Kind, Crash]], dice: Random
) -> list[Crash]:
    """Return the crashes to try. Those at a promise come first, since they are easiest to read."""
    workload = recording.history.workload
    families: dict[Hashable, dict[Kind, list[Crash]]] = defaultdict(lambda: defaultdict(list))
    large_steps = {at for at, step in enumerate(recording.history.steps) if is_large(step)}
    for kind, crash in possible:
        # In a short workload, each step promises something else. A large record may be split.
        step = crash.moment.step
        is_special = (crash.is_at_promise and not workload.is_long) or step in large_steps
        special_step = step if is_special and not kind.is_drawn else None
        families[crash.is_at_promise, _family(kind, crash), special_step][kind].append(crash)

    # Make a queue for each family, in which its kinds take turns, those that lose most first.
    ordered = []
    for family in dice.sample(list(families.values()), len(families)):
        kinds = sorted(dice.sample(list(family), len(family)), key=lambda kind: -len(kind.lost))
        ordered.append(in_turns(dice.sample(family[it], len(family[it])) for it in kinds))
    ordered.sort(key=_urgency)
    return in_reading_order(in_turns(ordered, workload.power_losses))


def _family(kind: Kind, crash: Crash) -> Hashable:
    """Return what similar kinds have in common. An engine has more kinds than can be tried."""
    if kind.is_drawn:
        return None
    if crash.is_at_promise:
        return frozenset(kind.latest), bool(kind.lost)
    return kind.latest[-1], kind.lost, kind.tear is None


def _urgency(family: Sequence[Crash]) -> tuple[bool, bool, int]:
    """Return the sort key of a family of crashes.

    Those at a promise come first, then the rare ones, and last those of a node without data.
    """
    first = family[0]
    if first.is_at_promise:
        return False, not first.loss.affected, first.position
    return True, all(crash.moment.step == 0 for crash in family), len(family)


def in_reading_order(crashes: Iterable[Crash]) -> list[Crash]:
    """Order some crashes so that the first to fail has a simple story."""
    return sorted(
        crashes, key=lambda it: (not it.is_at_promise, it.position, len(it.loss.affected))
    )


def distinct_crashes(recording: Recording, dice: Random) -> Iterator[tuple[Kind, Crash]]:
    """Yield each crash with its kind, unless an earlier one leaves the same folder."""
    skipped = _skipped_steps(recording, dice)
    seen: set[Hashable] = set()
    changes = [] if recording.origin is None else list(recording.origin.files.unsynced)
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
        if moment.step in skipped:
            # The next step gets this folder by losing its own changes, which is no new kind.
            seen.add((changes[-1] if changes else -1, frozenset(), (), moment.promises))
            shapes = []
            continue
        usual = dict.fromkeys(usual_losses(files, position))
        for loss in (*usual, files.random_loss(dice)):
            # A folder is determined by its last surviving change, the lost ones before that, and
            # the torn writes. It is tried again after a new promise, when more is required of it.
            last_kept = next((it for it in reversed(changes) if it not in loss.positions), -1)
            gaps = frozenset(each for each in loss.positions if each < last_kept)
            if (identity := (last_kept, gaps, loss.tears, moment.promises)) in seen:
                continue
            seen.add(identity)
            if loss in usual:
                lost = frozenset(shape(files.unsynced[each]) for each in loss.positions)
                tear = files.tears(position).index(loss.tears[0]) if loss.tears else None
                kind = Kind(tuple(shapes if is_promise else shapes[-2:]), lost, bool(gaps), tear)
            else:
                kind = Kind(tuple(shapes[-1:]), is_drawn=True)
            yield kind, Crash(position, moment, loss, is_promise, undoes_deletion(loss, files))
        if is_promise:
            shapes = []


def _skipped_steps(recording: Recording, dice: Random) -> set[int]:
    """Return most of the many similar steps. Listing all their crashes can take a minute."""
    shapes: dict[int, set[Hashable]] = defaultdict(set)
    for _, operation, turn, _ in recording.replay():
        if not isinstance(operation, Answer):
            shapes[turn.before.step].add(shape(operation))
    similar: dict[Hashable, list[int]] = defaultdict(list)
    for step, of_step in shapes.items():
        similar[frozenset(of_step), is_large(recording.history.steps[step])].append(step)
    shuffled = (dice.sample(steps, len(steps)) for steps in similar.values())
    return {step for steps in shuffled for step in steps[SIMILAR_STEPS:]}


def shape(operation: Change | Sync) -> object:
    """Return what the operations of one kind on the files of one kind have in common."""
    return type(operation), _is_deletion(operation), shape_of(operation.path)


def _is_deletion(operation: Operation) -> bool:
    return isinstance(operation, Naming) and operation.new is None


def undoes_deletion(loss: Loss, files: FileSystem) -> bool:
    """Whether a loss has a deletion that does not just follow from its other changes."""
    deletions = {each for each in loss.positions if _is_deletion(files.unsynced[each])}
    return bool(deletions) and not deletions <= files.with_dependents(loss.positions - deletions)


def usual_losses(files: FileSystem, position: int) -> Iterator[Loss]:
    """Yield the losses that are candidates after every operation."""
    deletions = [each for each, change in files.unsynced.items() if _is_deletion(change)]
    others = [each for each, change in files.unsynced.items() if not _is_deletion(change)]
    names = {each for each in others if isinstance(files.unsynced[each], Naming)}
    yield Loss()
    for lost in (set(others), names, set(others) - names, set(deletions)):
        yield Loss(files.with_dependents(lost))
    for changes in (others, deletions):
        for single in {*changes[:1], *changes[-SINGLE_LOSSES:]}:
            yield Loss(files.with_dependents({single}))
    if position in files.unsynced:
        yield from (Loss(tears=(tear,)) for tear in files.tears(position))


def with_folders(
    recording: Recording, crashes: Sequence[Crash]
) -> Iterator[tuple[Crash, Image, FileSystem]]:
    """Yield each crash with the folder that it leaves, and the file system just before it."""
    # A replay only goes forward, so it starts over for a crash at an earlier position.
    replay, position = recording.replay(), -1
    for crash in crashes:
        if crash.position < position:
            replay, position = recording.replay(), -1
        while position < crash.position:
            position, _, _, files = next(replay)
        yield crash, files.image(crash.loss), files


def smaller_losses(loss: Loss, files: FileSystem) -> list[Loss]:
    """Return the parts of a loss that may do its harm alone, the smallest first."""
    latest = sorted(loss.affected)[-SMALLER_LOSSES:]
    parts = [Loss(files.with_dependents({each})) for each in latest]
    parts += (
        Loss(files.with_dependents({tear.position}) - {tear.position}, (tear,))
        for tear in loss.tears[-SMALLER_LOSSES:]
    )
    parts.sort(key=lambda part: (len(part.affected), -max(part.affected)))
    return [part for part in (Loss(), *parts) if part != loss]
