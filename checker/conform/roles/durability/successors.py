"""Kills a node between a write and its sync, restarts it, and only then cuts the power.

A kill leaves the unsynced changes in the page cache, where the next process, the *successor*, takes
them for safe ones. For example, a store appends a batch to its log, and is killed before the sync.
Its successor reads the batch, and lists it in an `Inventory`. Unless the successor has synced the
log, a power loss can still undo the append, and so break that promise.

So the successor runs under strace too, and its operations continue those of the killed process. The
power fails after it has answered questions, and again after it has taken more writes. The first
point is needed because a new write may sync the old changes by accident, and the second because a
new write may depend on one, such as the name of the log.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, replace
from random import Random

from malachi_model.checker.conform.roles.durability import power_losses
from malachi_model.checker.conform.roles.durability.file_system import (
    Change,
    FileSystem,
    Loss,
    Naming,
    Sync,
)
from malachi_model.checker.conform.roles.durability.histories import History, Moment
from malachi_model.checker.conform.roles.durability.operations import Answer, Operation, UnseenError
from malachi_model.checker.conform.roles.durability.power_losses import Crash
from malachi_model.checker.conform.roles.durability.recordings import Recording, Tracer
from malachi_model.checker.conform.roles.durability.recovery import Recovery, install
from malachi_model.checker.conform.roles.durability.sampling import in_turns
from malachi_model.checker.conform.roles.durability.workloads import is_large
from malachi_model.checker.conform.roles.programs import ProgramError
from malachi_model.checker.model.network.simulator.nodes import crashed, roles_in
from malachi_model.checker.support.wording import counted
from malachi_model.reference.target.events import Start

KILL_SHARE = 8
"""A workload gets one kill with a successor for so many plain power losses."""


@dataclass(frozen=True, slots=True)
class Succession:
    """What a killed process and its successor have done, up to a promise of the successor."""

    kill: Crash
    operations: Sequence[Operation]
    moment: Moment
    has_written: bool
    """Whether the successor has taken more writes, after the questions."""

    def files(self) -> FileSystem:
        """Return the file system after all operations."""
        files = FileSystem()
        for position, operation in enumerate(self.operations):
            if isinstance(operation, Sync):
                files.sync(operation)
            elif isinstance(operation, Change):
                files.change(position, operation)
        return files

    def crashes(self, files: FileSystem) -> Iterator[Crash]:
        """Yield the power losses to try. There is none if everything is synced."""
        for loss, undoes_deletion in dict.fromkeys(power_losses.broad_losses(files)):
            if loss.positions:
                yield Crash(len(self.operations) - 1, self.moment, loss, True, undoes_deletion)

    def story(self, recording: Recording, loss: Loss) -> Iterator[str]:
        """Yield the operations of both processes, and what the power loss undoes."""
        yield from power_losses.story(recording, replace(self.kill, loss=loss))
        yield "Then its process is killed, and a new process starts on the same files."
        own = [
            f"  {operation}{power_losses.fate(loss, position)}"
            for position, operation in enumerate(self.operations)
            if position > self.kill.position and not isinstance(operation, Answer)
        ]
        if skipped := len(own[: -power_losses.SHOWN_OPERATIONS]):
            yield f"  ({counted(skipped, 'more operation')})"
        yield from own[skipped:]
        writes = " and takes more writes" if self.has_written else ""
        yield f"The new process answers questions about its state{writes}. Then the power fails."

    def fault(self, loss: Loss) -> str:
        """Name the file operation that is to blame for the harm of a power loss."""
        first = min(loss.positions)
        lost = self.operations[first]
        sync = "its directory" if isinstance(lost, Naming) else "the file"
        when = "at its start" if first <= self.kill.position else "before it answered"
        return f"the {lost}, because the new process did not sync {sync} {when}"


def choose_kills(recording: Recording, seed: int) -> list[Crash]:
    """Return some kills that leave a finished series of changes unsynced, of each kind in turns."""
    history, dice = recording.history, Random(seed)  # noqa: S311 - it has to be repeatable
    groups: dict[tuple[bool, Hashable], list[Crash]] = defaultdict(list)
    start_writes = [_start_writes(history, step) for step in range(len(history.states) - 1)]
    for position, operation, turn, files in recording.replay():
        step = turn.before.step
        if not isinstance(operation, Change) or step >= len(start_writes):
            continue
        if isinstance(recording.operations[position + 1], Change) or is_large(history.steps[step]):
            continue
        unsynced = frozenset(map(power_losses.shape, files.unsynced.values()))
        groups[start_writes[step], unsynced].append(Crash(position, turn.before, Loss(), False))
    # A successor that has to write at its start may sync the old changes by accident.
    kinds = sorted(groups, key=lambda kind: kind[0])
    shuffled = (dice.sample(groups[kind], len(groups[kind])) for kind in kinds)
    chosen = in_turns(shuffled, history.workload.power_losses // KILL_SHARE)
    return sorted(chosen, key=lambda kill: kill.position)


def _start_writes(history: History, step: int) -> bool:
    """Whether a restart after some step changes a durable field, as it does for an open copy."""
    revision = history.layout.revision
    found = crashed(history.states[step + 1], revision)
    started, _ = roles_in(revision).step(found, Start(0))
    return crashed(started, revision) != found


def record_successors(
    tracer: Tracer, recording: Recording, kills: Sequence[Crash]
) -> list[Succession]:
    """Restart the node after each kill, all in one traced process. Raises UnseenError."""
    history, programs = recording.history, tracer.programs
    inherited: dict[int, Sequence[Operation]] = {}
    promises: list[tuple[Succession, int, int]] = []
    try:
        programs.handshake()
        for kill, folder, _ in power_losses.with_folders(recording, kills):
            install(programs, history, folder)
            begun = programs.answers
            inherited[begun] = recording.operations[: kill.position + 1]
            recovery = Recovery(programs, history, kill.moment)
            for has_written, act in ((False, recovery.start), (True, recovery.write_more)):
                if (harm := act()) is not None:
                    raise UnseenError(f"under strace, {harm.text}")
                succession = Succession(kill, inherited[begun], recovery.moment(), has_written)
                promises.append((succession, begun, programs.answers))
        programs.release_folder(history.name, history.first)
        programs.finish()
    except ProgramError as error:
        raise UnseenError(f"under strace, {error}") from None
    finally:
        programs.close()
    operations = tracer.operations_after(history, inherited)
    ends = {it.number: at + 1 for at, it in enumerate(operations) if isinstance(it, Answer)}
    return [
        _continued(succession, operations, ends[begun], ends[answered])
        for succession, begun, answered in promises
    ]


def _continued(
    succession: Succession, operations: Sequence[Operation], start: int, end: int
) -> Succession:
    """Append a part of the successors' trace to the operations of a killed process."""
    joined = list(succession.operations)
    shift = len(joined) - start
    for operation in operations[start:end]:
        if isinstance(operation, Sync):
            # A sync that covers the trace from its beginning also covers the killed process.
            first = operation.covers.start + shift if operation.covers.start else 0
            joined.append(replace(operation, covers=range(first, operation.covers.stop + shift)))
        else:
            joined.append(operation)
    return replace(succession, operations=joined)
