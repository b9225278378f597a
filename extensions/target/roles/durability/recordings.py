"""Runs a workload under strace, and joins the node's file operations with its promises.

The node answers each line with one line. So the n-th newline that the trace shows on the harness's
pipe is the n-th answer of the history, and each file operation lies between two known answers.

At the end, the folder that follows from the trace has to equal the real one. That check catches
each way of writing that `operations` does not know.

A node that fails in its workload has failed, whatever the trace shows. Tracing can be the cause
only if the node never got to work, or failed just when it was refused an io_uring.

A *promise* is an answer that reveals a new state, which no crash may undo afterwards. A `Moment`
has the states that a crash may leave, and a `Turn` is one answer of the node, with the moments
before and after it. A *position* is an index into the recorded file operations. UnseenError means
that the trace may be incomplete, so that durability cannot be tested.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import (
    Program,
    StartError,
    start_over_pipes,
)
from malachi_model.extensions.target.model.simulator.nodes import Layout
from malachi_model.extensions.target.roles.checking.monitors import RuleViolationError
from malachi_model.extensions.target.roles.durability.file_system import (
    Change,
    Content,
    FileSystem,
    Image,
    Loss,
    Sync,
    Write,
)
from malachi_model.extensions.target.roles.durability.histories import History, Moment, Turn
from malachi_model.extensions.target.roles.durability.operations import (
    Answer,
    Operation,
    Translator,
    UnseenError,
)
from malachi_model.extensions.target.roles.durability.strace_lines import (
    UnreadableTraceError,
    read_calls,
)
from malachi_model.extensions.target.roles.durability.tracing import traced
from malachi_model.extensions.target.roles.durability.workloads import Workload
from malachi_model.extensions.target.roles.under_test.programs import ProgramError, Programs

UNSEEN_ANSWERS = "the trace does not show when it writes its answers"


@dataclass(frozen=True, slots=True)
class Crash:
    """A power loss directly after an operation, or a kill if nothing is lost."""

    position: int
    moment: Moment
    loss: Loss
    is_at_promise: bool
    undoes_deletion: bool = False


class Replayed(NamedTuple):
    """One operation in the replay of a recording."""

    position: int
    operation: Operation
    turn: Turn
    """The answer on which the node was working."""
    files: FileSystem
    """The state after the operation. The replay goes on changing this same object."""


class Origin(NamedTuple):
    """The crash after which a process was started."""

    recording: Recording
    crash: Crash
    files: FileSystem
    """What the new process found. After a kill, some of it is not synced."""


@dataclass(frozen=True, slots=True, eq=False)
class Recording:
    """What a node did in a workload or after a crash, up to its last right answer."""

    history: History
    operations: Sequence[Operation] = ()
    """After a crash, they begin with those of the crashed process."""
    turns: Sequence[Turn] = ()
    mapped: Sequence[str] = ()
    """The files that it could write through a mapping, and does not sync while it works."""
    asked_for_ring: bool = False
    """Whether it tried to use io_uring, and did without."""
    last_inode: int = 0
    error: RuleViolationError | ProgramError | None = None
    """Set if the workload ended early, because an answer was wrong or did not come."""
    origin: Origin | None = None

    @property
    def first_position(self) -> int:
        """Where the operations of this process begin."""
        return 0 if self.origin is None else self.origin.crash.position + 1

    def replay(self) -> Iterator[Replayed]:
        """Yield each operation's position, the turn that it belongs to, and the state after it."""
        files = FileSystem() if self.origin is None else self.origin.files.copy()
        answers = 0
        for position in range(self.first_position, len(self.operations)):
            operation = self.operations[position]
            if isinstance(operation, Sync):
                files.sync(operation)
            elif isinstance(operation, Change):
                files.change(position, operation)
            yield Replayed(position, operation, self.turns[answers], files)
            answers += isinstance(operation, Answer)

    def image_until(self, is_reached: Callable[[Turn], bool]) -> Image:
        """Return the folder that a kill leaves before some turn, or else at the end."""
        latest = FileSystem()
        for _, operation, turn, files in self.replay():
            latest = files
            if isinstance(operation, Answer) and is_reached(turn):
                break
        return latest.image()

    def kill_after(self, step: int) -> Crash:
        """Return the kill at the last answer of a step."""
        last = max(at for at, turn in enumerate(self.turns) if turn.after.step == step)
        position = self.operations.index(Answer(last + 1))
        return Crash(position, self.turns[last].after, Loss(), is_at_promise=True)

    def without_last_promise(self, moment: Moment) -> Moment:
        """Return a moment that also allows the states which its latest promise has ruled out."""
        earlier = next(it.before for it in self.turns if it.after.promises == moment.promises)
        if self.origin is not None and earlier.promises == self.origin.crash.moment.promises:
            # The latest commit may still be that of the crashed process.
            earlier = self.origin.recording.without_last_promise(earlier)
        states = (*moment.states, *earlier.states)
        return replace(moment, states=states, proposals=earlier.proposals)


class Tracer:
    """One new process of a program, under strace."""

    def __init__(self, role: str, argv: Sequence[str], limits: Limits, root: Path) -> None:
        self.programs = Programs({role: self._start}, root)
        self._argv = argv
        self._limits = limits
        self._trace = root / "trace"
        self._pipes: list[str] = []

    def _start(self) -> Program:
        """Start the program under strace. A second start means that the first has failed."""
        if self._pipes:
            # `release_folder` is the one place that passes over the end of a process.
            role = self.programs.roles[0]
            text = f"the {role} failed when an Init gave it another folder"
            raise ProgramError("error/exit", text, b"", role)
        program = start_over_pipes(traced(self._argv, self._trace), self._limits)
        self._pipes.append(f"pipe:[{program.output_inode()}]")
        return program

    def translator(self, history: History) -> Translator:
        """Return a translator for the trace of the process."""
        return Translator(str(self._folder(history)), self._pipes[0])

    def read(self, translator: Translator, answers: int) -> None:
        """Translate the trace, which has to show so many answers. Raises UnseenError."""
        try:
            with self._trace.open(encoding="ascii", errors="replace") as lines:
                translator.follow(read_calls(lines))
        except UnreadableTraceError as unreadable:
            raise UnseenError(str(unreadable)) from None
        if translator.answers < answers:
            raise UnseenError(UNSEEN_ANSWERS)

    def compare(self, translator: Translator, history: History) -> None:
        """Raise UnseenError unless the trace explains the real folder."""
        folder = self._folder(history)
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

    def finish(self, history: History) -> None:
        """Let the process end by itself, so that its trace is complete."""
        self.programs.release_folder(history.name, history.first)
        self.programs.finish()  # The exit code does not count: a leak checker fails under strace.

    def _folder(self, history: History) -> Path:
        return self.programs.folder_of(history.name, history.first)


def record(tracer: Tracer, layout: Layout, workload: Workload) -> Recording:
    """Run a workload in a new process. Raises UnseenError."""
    history = History(tracer.programs, layout, workload)
    try:
        error = play(history)
        tracer.finish(history)
    finally:
        tracer.programs.close()
    translator = tracer.translator(history)
    translator.starts = history.starts()
    try:
        tracer.read(translator, len(history.turns))
        if not isinstance(error, ProgramError):
            tracer.compare(translator, history)
    except UnseenError:
        if error is None or not history.turns:
            raise
        # The node has run and then failed, which counts even without a usable trace.
        return Recording(history, error=error)
    if isinstance(error, ProgramError) and _may_need_ring(translator):
        raise UnseenError("it needs io_uring, whose writes strace cannot show")
    if not history.turns:
        raise UnseenError(f"it does not run under strace: {error}")
    # Drop what the node did after its last checked answer, such as closing its files.
    end = translator.operations.index(Answer(len(history.turns))) + 1
    return Recording(
        history,
        translator.operations[:end],
        history.turns,
        mapped=sorted(set(translator.mapped.values())),
        asked_for_ring=translator.ring_request is not None,
        last_inode=translator.last_inode,
        error=error,
    )


def _may_need_ring(translator: Translator) -> bool:
    """Whether a failed program was refused an io_uring, and has not shown that it needs none."""
    if translator.ring_request is None:
        return False
    has_written = any(isinstance(operation, Write) for operation in translator.operations)
    return not has_written or translator.ring_request == translator.answers


def play(history: History) -> RuleViolationError | ProgramError | None:
    """Take all steps of a workload, and return what went wrong, if anything."""
    try:
        history.programs.handshake()
        history.programs.begin_run()  # The same process takes the workload, under any name.
        for step in history.script():
            history.take(step)
    except (RuleViolationError, ProgramError) as error:
        return error
    except StartError as ended:
        return ProgramError("error/exit", str(ended), ended.complaints, history.programs.roles[0])
    return None
