"""Runs a workload under strace, and joins the node's file operations with its promises.

The node answers each line with one line. So the n-th newline that the trace shows on the harness's
pipe is the n-th answer of the history, and each file operation lies between two known answers.

At the end, the folder that follows from the trace has to equal the real one. That check catches
each way of writing that `operations` does not know.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from malachi_model.checker.conform.messages import Limits
from malachi_model.checker.conform.pipes_and_sockets import Program, StartError, start_over_pipes
from malachi_model.checker.conform.roles.durability.file_system import (
    Change,
    Content,
    FileSystem,
    Image,
    Sync,
)
from malachi_model.checker.conform.roles.durability.histories import History, Turn
from malachi_model.checker.conform.roles.durability.operations import (
    Answer,
    Operation,
    Translator,
    UnseenError,
)
from malachi_model.checker.conform.roles.durability.strace_lines import (
    Call,
    UnreadableTraceError,
    read_calls,
)
from malachi_model.checker.conform.roles.durability.tracing import traced
from malachi_model.checker.conform.roles.durability.workloads import Workload
from malachi_model.checker.conform.roles.monitors import ClauseError
from malachi_model.checker.conform.roles.programs import ProgramError, Programs
from malachi_model.checker.model.network.simulator.nodes import Layout

RING = "io_uring_setup"
UNSEEN_ANSWERS = "the trace does not show when it writes its answers"


@dataclass(frozen=True, slots=True)
class Recording:
    """What a node did in a workload, up to its last right answer."""

    history: History
    operations: Sequence[Operation]
    mapped: Sequence[str]
    """The files that it could write through a mapping, and never synced."""
    asked_for_ring: bool
    """Whether it tried to use io_uring, and did without."""
    error: ClauseError | ProgramError | None
    """Set if the workload ended early, because an answer was wrong or did not come."""

    def replay(self) -> Iterator[tuple[int, Operation, Turn, FileSystem]]:
        """Yield each operation's position, the turn that it belongs to, and the state after it."""
        files, answers = FileSystem(), 0
        for position, operation in enumerate(self.operations):
            if isinstance(operation, Sync):
                files.sync(operation)
            elif isinstance(operation, Change):
                files.change(position, operation)
            yield position, operation, self.history.turns[answers], files
            answers += isinstance(operation, Answer)

    def image_until(self, is_reached: Callable[[Turn], bool]) -> Image:
        """Return the folder that a kill leaves before some turn, or else at the end."""
        latest = FileSystem()
        for _, operation, turn, files in self.replay():
            latest = files
            if isinstance(operation, Answer) and is_reached(turn):
                break
        return latest.image()

    def image_after(self, step: int) -> Image:
        """Return the folder that a kill leaves at the last answer of a step."""
        last = [turn for turn in self.history.turns if turn.after.step == step][-1]
        return self.image_until(lambda turn: turn is last)


class Tracer:
    """One new process of a program, under strace."""

    def __init__(self, role: str, argv: Sequence[str], limits: Limits, root: Path) -> None:
        self.programs = Programs({role: self._start}, root)
        self._argv = argv
        self._limits = limits
        self._trace = root / "trace"
        self._pipes: list[str] = []

    def _start(self) -> Program:
        program = start_over_pipes(traced(self._argv, self._trace), self._limits)
        self._pipes.append(f"pipe:[{program.output_inode()}]")
        return program

    def translate(
        self, folder: Path, inherited: Mapping[int, Sequence[Operation]]
    ) -> tuple[Translator, list[Call]]:
        """Read the trace of the process, which has ended. Raises UnseenError."""
        translator = Translator(str(folder), self._pipes[0])
        translator.inherited = inherited
        try:
            calls = _calls_in(self._trace)
            translator.follow(calls)
        except UnreadableTraceError as unreadable:
            raise UnseenError(str(unreadable)) from None
        return translator, calls

    def operations_after(
        self, history: History, inherited: Mapping[int, Sequence[Operation]]
    ) -> list[Operation]:
        """Return what the process did to folders that others had left. Raises UnseenError."""
        folder = self.programs.folder_of(history.name, history.first)
        translator, _ = self.translate(folder, inherited)
        if translator.answers < self.programs.answers:
            raise UnseenError(UNSEEN_ANSWERS)
        _compare(translator, folder)
        return translator.operations


def record(tracer: Tracer, layout: Layout, workload: Workload) -> Recording:
    """Run a workload in a new process. Raises UnseenError."""
    programs = tracer.programs
    history = History(programs, layout, workload)
    try:
        error = _play(history)
    finally:
        programs.close()
    folder = programs.folder_of(history.name, history.first)
    translator, calls = tracer.translate(folder, {})
    asked_for_ring = any(call.name == RING for call in calls)
    if asked_for_ring and isinstance(error, ProgramError):
        raise UnseenError("it needs io_uring, whose writes strace cannot show")
    if not history.turns:
        raise UnseenError(f"it does not run under strace: {error}")
    if translator.answers < len(history.turns):
        raise UnseenError(UNSEEN_ANSWERS)
    if not isinstance(error, ProgramError):
        _compare(translator, folder)
    end = translator.operations.index(Answer(len(history.turns))) + 1
    mapped = sorted(set(translator.mapped.values()))
    return Recording(history, translator.operations[:end], mapped, asked_for_ring, error)


def _play(history: History) -> ClauseError | ProgramError | None:
    """Take all steps, and let the process end by itself, so that its trace is complete."""
    error = None
    try:
        history.programs.handshake()
        history.programs.begin_run()  # The same process takes the workload, under any name.
        for step in history.script():
            history.take(step)
    except ClauseError as wrong:
        error = wrong
    except ProgramError as ended:
        return ended
    except StartError as ended:
        return ProgramError("error/exit", str(ended), ended.complaints, history.programs.roles[0])
    history.programs.release_folder(history.name, history.first)
    history.programs.finish()  # The exit code does not count: a leak checker fails under strace.
    return error


def _calls_in(trace: Path) -> list[Call]:
    with trace.open(encoding="ascii", errors="replace") as lines:
        return list(read_calls(lines))


def _compare(translator: Translator, folder: Path) -> None:
    """Raise UnseenError unless the trace explains the real folder."""
    image = translator.tree.image()
    real = {str(path.relative_to(folder)) for path in folder.rglob("*")}
    for name in sorted(real | image.keys()):
        if name in real and name in image:
            inode, content = image[name]
            if inode.is_directory or inode.number in translator.mapped:
                continue
            if Content().written(0, (folder / name).read_bytes()) == content:
                continue
        raise UnseenError(f"{name} has changed in a way that the trace does not show")
