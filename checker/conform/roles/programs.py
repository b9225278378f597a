"""The program under test: a process and a folder for each node of its role."""

import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from malachi_model.checker.conform.channel import ChannelError, Line, StrayOutputError
from malachi_model.checker.conform.messages import Limits, Message
from malachi_model.checker.conform.roles.envelopes import Init, event_line, read_answer
from malachi_model.checker.model.calls.terms import MalformedError
from malachi_model.checker.model.network import wording
from malachi_model.checker.model.network.nodes import Event, Node
from malachi_model.checker.model.network.truth import segment_name
from malachi_model.reference.target.events import Damage, Delivery
from malachi_model.reference.target.messages import Sends
from malachi_model.reference.target.values import Address
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.maps import Map

EXIT_SECONDS = 5
"""How long the processes get to end after the test, and to write their coverage or profiles."""
FAILED_EXIT_SECONDS = 1
"""The same for a process that hangs or writes a malformed line. Shrinking may meet many."""


class Process(Protocol):
    """A channel to one process of the program."""

    def exchange(self, message: Message) -> Message:
        """Send a line, and return the answer. Raises ChannelError."""

    def end_input(self) -> None:
        """Close the input of the process."""

    def wait_for_exit(self, deadline: float) -> None:
        """Wait until the process has ended, at most until this monotonic time."""

    def kill(self) -> None:
        """End the process without a warning."""

    def stderr_tail(self) -> bytes:
        """Return the end of what it wrote on standard error."""


class ProgramError(Exception):
    """Raised when the program hangs, dies or writes nonsense."""

    def __init__(self, outcome: str, text: str, complaints: bytes) -> None:
        super().__init__(text)
        self.outcome = outcome
        self.complaints = complaints
        """The end of what the program wrote on standard error."""


def event_text(event: Event | Init) -> str:
    """Name an event in a few words."""
    match event:
        case Delivery(sender, message):
            return f"{wording.message_text(message)} from {sender}"
        case Damage(segment_id):
            return f"Damage of {segment_name(segment_id)}"
        case _:
            return type(event).__name__


class Programs:
    """Runs the nodes of one role. A process serves many runs, since a start is slow."""

    def __init__(self, role: str, start: Callable[[], Process], root: Path) -> None:
        self.role = role
        self.lines: list[Line] = []
        """The lines of the current run."""
        self._start = start
        self._root = root
        self._processes: dict[Address, Process] = {}
        self._earlier_logs: dict[Address, bytes] = {}
        """The end of the standard error of each node's processes that have ended."""

    def boot(self, name: Address, first: Node, *, is_blank: bool, is_killed: bool) -> None:
        """Let a node begin with its folder alone. `first` is its state in a new cluster."""
        if is_killed and name in self._processes:
            self._kill(name)
        folder = self._root / name
        if is_blank:
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(exist_ok=True)
        if name not in self._processes:
            self._processes[name] = self._start()
        entries = first.entries if isinstance(first, Vnode) else Map()
        if self.step(name, Init(self.role, str(folder), first.settings, entries)):
            said = f"{name} sent messages at Init: send nothing before Start"
            raise ProgramError("error/protocol", said, self._log_of(name))

    def step(self, name: Address, event: Event | Init) -> Sends:
        """Tell a node of an event, and return what it sends, each message once."""
        process, msg_id = self._processes[name], len(self.lines) // 2 + 1
        line = event_line(name, event, msg_id)
        self.lines.append((">", line))
        try:
            answer = process.exchange(line)
            self.lines.append(("<", answer))
            sends = read_answer(answer, name, msg_id)
        except StrayOutputError as error:
            said = f"{error}; standard output is for answers alone: write logs to standard error"
            raise self._failure(name, event, error.outcome, said) from None
        except ChannelError as error:
            raise self._failure(name, event, error.outcome, str(error)) from None
        except MalformedError as error:
            said = f"gave a malformed answer: {error}"
            raise self._failure(name, event, "error/protocol", said) from None
        # The network repeats messages by itself. Doubling at each step would only flood it.
        return tuple(dict.fromkeys(sends))

    def _failure(self, name: Address, event: Event | Init, outcome: str, said: str) -> ProgramError:
        process = self._processes[name]
        process.end_input()
        process.wait_for_exit(time.monotonic() + FAILED_EXIT_SECONDS)
        self._kill(name)
        text = f"at {event_text(event)}, the {self.role} {name} {said}"
        return ProgramError(outcome, text, self._log_of(name))

    def logs(self) -> dict[Address, bytes]:
        """Return the end of the standard error of each node that has written any."""
        names = sorted({*self._earlier_logs, *self._processes})
        return {name: log for name in names if (log := self._log_of(name))}

    def _log_of(self, name: Address) -> bytes:
        log = self._earlier_logs.get(name, b"")
        if name in self._processes:
            log += self._processes[name].stderr_tail()
        return log[-Limits().stderr_bytes :]

    def _kill(self, name: Address) -> None:
        self._processes[name].kill()
        self._earlier_logs[name] = self._log_of(name)
        del self._processes[name]

    def finish(self) -> None:
        """Close the input of all processes, and give them time to end by themselves."""
        for process in self._processes.values():
            process.end_input()
        deadline = time.monotonic() + EXIT_SECONDS
        for process in self._processes.values():
            process.wait_for_exit(deadline)

    def close(self) -> None:
        """Kill all processes that are left."""
        while self._processes:
            self._processes.popitem()[1].kill()
