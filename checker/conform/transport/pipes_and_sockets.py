"""Channels to adapters over pipes and sockets, with timeouts on all waits and bounded buffers.

An adapter may hang, die or write without end, and none of that may block the harness. For example,
one whose standard error is full stops answering, so each wait also reads that pipe.

`Streams` exchanges lines of JSON over non-blocking descriptors. `Program` adds the life cycle of a
child process, and `Socket` the checks of a TCP connection.
"""

import contextlib
import hmac
import os
import re
import secrets
import select
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from io import BufferedReader, RawIOBase
from pathlib import Path
from threading import Thread
from typing import IO, cast

from malachi_model.checker.conform.transport import channel
from malachi_model.checker.conform.transport.channel import (
    AnswerFun,
    ChannelError,
    StrayOutputError,
)
from malachi_model.checker.conform.transport.messages import BYE, Limits, Message
from malachi_model.checker.json_codecs.terms import (
    MalformedError,
    line_excerpt,
    parse_json_line,
    to_json_line,
)
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.job_logs import is_on_github, without_commands
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.verdicts import Failed, Untested

CHUNK = 2**14
PIPE_BYTES = 2**20
"""The most bytes that a pipe can hold."""
GRACE_MS = 200
"""How long to keep waiting for output after a process has exited, in milliseconds."""
MILLIS = 1000
RUNTIME = {
    "MALACHI_CONFORM_RUNTIME": str(Path(__file__).parents[1] / "adapters/elixir/runtime.exs")
}
"""Tells the binding of a checkout of Malachi where the rest of its adapter is."""
Child = subprocess.Popen[bytes]
File = IO[bytes] | socket.socket


class Streams:
    """Exchanges messages over two file descriptors, and collects standard error from a third."""

    def __init__(self, files: Sequence[File], limits: Limits, child: Child | None) -> None:
        self._files = files
        """The adapter's input, its output and, if we capture that, its standard error."""
        write_to, read_from, *others = (file.fileno() for file in files)
        errors_from = others[0] if others else None
        self._child = child
        self._read_from = read_from
        self._write_to = write_to
        self._limits = limits
        self._errors_from = errors_from
        self._buffer = bytearray()
        self._errors = bytearray()
        self._new_errors = 0
        """How many bytes have come on standard error since the last call of `new_stderr`."""
        self._poll = select.poll()
        self._poll.register(read_from, select.POLLIN)
        if errors_from is not None:
            self._poll.register(errors_from, select.POLLIN)
            os.set_blocking(errors_from, False)
        os.set_blocking(read_from, False)
        os.set_blocking(write_to, False)
        self._turn_ms = limits.start_ms

    def output_inode(self) -> int:
        """Return the inode of the program's output, by which a trace of its calls names it."""
        return os.fstat(self._read_from).st_ino

    def stderr_tail(self) -> bytes:
        """Return the end of what the adapter wrote on standard error."""
        self._drain_stderr()
        return bytes(self._errors)

    def new_stderr(self) -> bytes:
        """Return the end of what the adapter wrote on standard error since the last such call."""
        tail = self.stderr_tail()
        count, self._new_errors = self._new_errors, 0
        return tail[-count:] if count else b""

    def wait_for_exit(self, deadline: float) -> int | None:
        """Wait at most until this monotonic time. Return the exit code, or None if it runs on."""
        if self._child is None:
            return None
        while self._child.poll() is None and time.monotonic() < deadline:
            self._drain_stderr()  # A full pipe would block the process.
            time.sleep(0.005)
        return self._child.poll()

    def _ended(self) -> str | None:
        """Describe how the adapter's process has ended; return None while it runs."""
        return None if self._child is None else describe_exit(self._child)

    def exchange(self, message: Message, answer: AnswerFun | None = None) -> Message:
        """Send a message, answer the adapter's requests, and return its reply."""
        requests = 0
        while True:
            # The two sides alternate, so nothing may have arrived before we send.
            if self._buffer:
                unexpected = line_excerpt(bytes(self._buffer[:200]))
                raise ChannelError("error/protocol", f"sent unexpected output: {unexpected}")
            deadline = time.monotonic() + self._turn_ms / MILLIS
            self._send(to_json_line(message), deadline)
            received = self._receive(deadline)
            # Only the first answer gets the longer timeout for starting.
            self._turn_ms = self._limits.turn_ms
            if received.get("type") != "effect":
                return received
            requests += 1
            if answer is None or requests > self._limits.effects:
                raise ChannelError(
                    "error/protocol",
                    channel.forbidden_request_message(requests, answer is not None),
                )
            message = answer(received)

    def _send(self, line: bytes, deadline: float) -> None:
        """Write a whole line to the adapter. Raises ChannelError on a timeout or an exit."""
        rest = memoryview(line)
        while rest:
            try:
                rest = rest[os.write(self._write_to, rest) :]
            except BlockingIOError:
                self._wait_to_write(deadline)
            except OSError:
                # The adapter has exited. If it wrote a line first, that counts as its answer.
                self._read_chunk()
                if b"\n" in self._buffer:
                    return
                raise self._exit_error() from None

    def _wait_to_write(self, deadline: float) -> None:
        """Wait until the adapter takes input or writes to stderr; raise at the deadline."""
        poll = select.poll()
        poll.register(self._write_to, select.POLLOUT)
        if self._errors_from is not None:
            poll.register(self._errors_from, select.POLLIN)
        for number, _ in poll.poll(ms_until(deadline)):
            if number == self._errors_from:
                self._read_stderr()
        if time.monotonic() >= deadline:
            raise ChannelError("error/timeout", f"did not read its input for {self._turn_ms} ms")

    def _receive(self, deadline: float) -> Message:
        """Read the next message by the deadline."""
        searched = 0
        while True:
            newline = self._buffer.find(b"\n", searched)
            if newline >= 0:
                line = bytes(self._buffer[: newline + 1])
                del self._buffer[: newline + 1]
                return parse_message(line)
            searched = len(self._buffer)
            if searched > self._limits.line_bytes:
                size = self._limits.line_bytes
                raise ChannelError("error/protocol", f"sent a line longer than {size:,} bytes")
            self._fill_buffer(deadline)

    def _fill_buffer(self, deadline: float) -> None:
        """Wait briefly for output, and buffer it; raise ChannelError on an exit or a timeout."""
        events = self._poll.poll(min(ms_until(deadline), GRACE_MS))
        for number, _ in events:
            if number == self._errors_from:
                self._read_stderr()
            elif not self._read_chunk():
                raise self._exit_error()
        if not events and self._ended() is not None:
            raise self._exit_error()
        if time.monotonic() >= deadline and b"\n" not in self._buffer:
            raise ChannelError("error/timeout", self._timeout_message())

    def _read_chunk(self) -> bool:
        """Buffer any output that is ready, and return whether the stream is still open."""
        try:
            chunk = os.read(self._read_from, CHUNK)
        except BlockingIOError:
            return True
        except OSError:
            return False
        self._buffer += chunk
        return bool(chunk)

    def _read_stderr(self) -> None:
        """Read more of the adapter's standard error; keep only the last `stderr_bytes` bytes."""
        assert self._errors_from is not None
        try:
            chunk = os.read(self._errors_from, CHUNK)
        except BlockingIOError:
            return
        except OSError:
            chunk = b""
        if not chunk:
            self._poll.unregister(self._errors_from)
            self._errors_from = None
        self._errors += chunk
        self._new_errors += len(chunk)
        del self._errors[: -self._limits.stderr_bytes]

    def _drain_stderr(self) -> None:
        """Read the standard error that is already available, without waiting.

        At most one pipe's capacity is read, because a process may write endlessly.
        """
        poll = select.poll()
        for _ in range(PIPE_BYTES // CHUNK):
            if self._errors_from is None:
                return
            poll.register(self._errors_from, select.POLLIN)
            if not poll.poll(0):
                return
            self._read_stderr()

    def _timeout_message(self) -> str:
        reason = f"did not answer within {self._turn_ms:,} ms"
        if not self._buffer:
            return reason
        return f"{reason}; it wrote half a line: {line_excerpt(bytes(self._buffer[:200]))}"

    def _exit_error(self) -> ChannelError:
        """Wait briefly for the adapter to exit; return an error that says how it ended."""
        self.wait_for_exit(time.monotonic() + GRACE_MS / MILLIS)
        reason = self._ended() or "closed the connection"
        if self._buffer:
            reason += f" in the middle of a line: {line_excerpt(bytes(self._buffer[:200]))}"
        return ChannelError("error/exit", reason)


NO_MESSAGE = "sent an invalid message"
LIKE_A_MESSAGE = re.compile(rb'\W{0,9}\{.*"(type|body)"')


def ms_until(deadline: float) -> float:
    """Return the milliseconds left until a deadline, at least 0."""
    return max(0.0, (deadline - time.monotonic()) * MILLIS)


def parse_message(line: bytes) -> Message:
    """Parse a line as a message. Raises ChannelError."""
    try:
        return parse_json_line(line)
    except MalformedError as error:
        reason = f"{NO_MESSAGE}: {error}: {line_excerpt(line) or 'an empty line'}"
        kind = ChannelError if LIKE_A_MESSAGE.match(line) else StrayOutputError
        raise kind("error/protocol", reason) from None


FAREWELL_MS = 500
"""The milliseconds that a child gets to exit after `bye`, before its process group is killed."""
FAREWELL_LINES = 20
"""How many lines of standard error are shown if a child ends with an error after `bye`."""


class StartError(Exception):
    """Raised when the adapter cannot be started or reached, so nothing could be tested."""

    exit_code = Exit.USAGE

    def __init__(self, text: str, complaints: bytes = b"") -> None:
        super().__init__(text, complaints)
        self.complaints = complaints
        """The end of what the adapter wrote on standard error."""

    def __str__(self) -> str:
        return str(self.args[0])


class OutOfDateError(StartError):
    """Raised when an adapter says in its welcome that it no longer fits its frontend."""

    exit_code = Exit.UNDETERMINED


def spawn(
    argv: Sequence[str],
    env: Mapping[str, str],
    streams: tuple[int | None, int | None, int | None],
    folder: Path | None = None,
) -> Child:
    """Start a program in its own process group, without a shell. Raises StartError."""
    stdin, stdout, stderr = streams
    try:
        return subprocess.Popen(  # noqa: S603 # the caller's own program
            list(argv),
            bufsize=0,
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            start_new_session=True,
            cwd=folder,
            env={**os.environ, **RUNTIME, **env},
        )
    except (OSError, ValueError) as error:
        why = error.strerror if isinstance(error, OSError) else str(error)
        raise StartError(f"{argv[0]!r} cannot be started: {why}") from None


def describe_exit(child: Child) -> str | None:
    """Describe how a child process ended; return None while it runs."""
    code = child.poll()
    return None if code is None else describe_exit_code(code)


def describe_exit_code(code: int) -> str:
    """Describe how a process ended, given its exit code or its negated signal."""
    if code < 0:
        names = {int(known): known.name for known in signal.Signals}  # real-time signals have none
        return f"was ended by signal {names.get(-code, -code)}"
    return f"ended with exit code {code}"


def stop_child(child: Child, wait_ms: int = FAREWELL_MS) -> int | None:
    """Wait up to `wait_ms` for a child to exit, then kill its whole process group.

    Return the child's exit code, or None if it had to be killed.
    """
    code = None
    with contextlib.suppress(subprocess.TimeoutExpired):
        code = child.wait(wait_ms / 1000)
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(child.pid, signal.SIGKILL)
    child.wait()
    return code


@dataclass(frozen=True, slots=True)
class BadEnding:
    """An adapter that did not exit with code 0 after the test."""

    item: Failed | Untested
    complaints: bytes
    """The end of what it wrote on standard error."""


class Program(Streams):
    """A channel to an adapter that runs as a child process, over a socket, or both."""

    _farewell_ms = FAREWELL_MS

    @property
    def pid(self) -> int:
        """The id of the adapter's process; 0 if we have not started it."""
        return self._child.pid if self._child else 0

    def exchange(self, message: Message, answer: AnswerFun | None = None) -> Message:
        """Send a message and return the reply. After an error, `close` skips the `bye`."""
        try:
            return super().exchange(message, answer)
        except ChannelError:
            self._farewell_ms = 0
            raise

    def finish(self, seconds: float) -> BadEnding | None:
        """Send `bye`, and wait for the exit code of an adapter that we started. `close` follows.

        Race detectors and leak checkers let a program run on, and fail it only when it ends.
        """
        if self._child is None or not self._farewell_ms:
            return None
        self._farewell_ms = 0
        self._say_bye()
        self.end_input()
        code = self.wait_for_exit(time.monotonic() + seconds)
        if code is None:
            reason = (
                f"still running {seconds:g} s after `bye`; the setting turn_ms gives it more time"
            )
            return BadEnding(Untested("the adapter's exit code", reason), self.stderr_tail())
        if code:
            reason = f"after `bye`, it {describe_exit_code(code)}"
            return BadEnding(Failed("the adapter", reason), self.stderr_tail())
        return None

    def close(self) -> None:
        """Close the streams and stop the adapter, after a `bye` if it has a grace period.

        An error at that point is shown, because it may come from a race detector or a leak checker.
        """
        if self._farewell_ms:
            self._say_bye()
        self.end_input()
        code = self._stop(self._farewell_ms)
        if code and self._farewell_ms:
            complaints = self.stderr_tail().decode(errors="replace").splitlines()[-FAREWELL_LINES:]
            complain(f"warning: after `bye`, the adapter {describe_exit_code(code)}", complaints)

    def end_input(self) -> None:
        """Close the program's input, which tells it to end."""
        self._files[0].close()

    def kill(self) -> None:
        """End the program without a warning, as a crash does, and close the streams."""
        self._stop(0)

    def _say_bye(self) -> None:
        with contextlib.suppress(ChannelError):
            self._send(to_json_line(BYE), time.monotonic() + self._turn_ms / MILLIS)

    def _stop(self, wait_ms: int) -> int | None:
        """Give the child `wait_ms` to exit, and close the streams. Return its exit code, if any."""
        code = None if self._child is None else stop_child(self._child, wait_ms)
        self._drain_stderr()
        self._errors_from = None
        for file in self._files:
            file.close()
        return code


def start_over_pipes(argv: Sequence[str], limits: Limits, folder: Path | None = None) -> Program:
    """Start an adapter, and return a channel to it over its standard input and output."""
    child = spawn(argv, {}, (subprocess.PIPE,) * 3, folder)
    stdin, stdout, stderr = child.stdin, child.stdout, child.stderr
    assert stdin is not None
    assert stdout is not None
    assert stderr is not None
    return Program((stdin, stdout, stderr), limits, child)


STDERR = 2
LOOPBACK = "127.0.0.1"
HOST, PORT, TOKEN = "MALACHI_CONFORM_HOST", "MALACHI_CONFORM_PORT", "MALACHI_CONFORM_TOKEN"
"""The environment variables that give a child the address to connect to and its token."""


class Socket(Program):
    """A channel to an adapter over TCP. It checks that the first reply is from an adapter."""

    def __init__(
        self,
        connection: socket.socket,
        limits: Limits,
        child: Child | None = None,
        token: str = "",
        address: str = "",
        relay: Thread | None = None,
    ) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        super().__init__((connection, connection), limits, child)
        self._relay = relay
        self._token = token
        self._address = address
        """The address that we connected to, for error messages; empty after a valid reply."""

    def exchange(self, message: Message, answer: AnswerFun | None = None) -> Message:
        """Send a message and return the reply. The first reply must come from our adapter."""
        try:
            received = super().exchange(message, answer)
        except ChannelError as error:
            if self._address and error.outcome == "error/protocol":
                reason = f"what listens at {self._address} is no adapter: it {error}"
                raise StartError(reason) from None
            raise
        self._address = ""
        if self._token:
            # A role of the target protocol has its fields inside an envelope.
            body = received.get("body")
            shown = (body if isinstance(body, dict) else received).get("token")
            if not isinstance(shown, str) or not hmac.compare_digest(
                shown.encode(errors="replace"), self._token.encode()
            ):
                raise ChannelError("error/protocol", "sent the wrong token")
            self._token = ""
        return received

    def _ended(self) -> None:
        """Only the connection counts: our child may have started the adapter, and left."""

    def close(self) -> None:
        """Stop the adapter, and pass on the rest of its output."""
        super().close()
        _finish_relay(self._relay)


def _start_relay(output: IO[bytes]) -> Thread:
    """Copy a child's output to our standard error, without commands for GitHub's runner."""

    def copy() -> None:
        with BufferedReader(cast("RawIOBase", output)) as lines:
            while line := lines.readline(CHUNK):
                text = without_commands(line.decode(errors="replace").removesuffix("\n"))
                with contextlib.suppress(OSError):
                    os.write(STDERR, f"{text}\n".encode())

    relay = Thread(target=copy, daemon=True)
    relay.start()
    return relay


def _finish_relay(relay: Thread | None) -> None:
    if relay is not None:
        relay.join(FAREWELL_MS / MILLIS)


def connect(host: str, port: int, limits: Limits) -> Socket:
    """Connect to a running adapter over TCP and return the channel. Raises StartError."""
    try:
        connection = socket.create_connection((host, port), limits.start_ms / 1000)
    except UnicodeError:  # each release of Python words this differently
        raise StartError(f"cannot connect to {host}:{port}: that is no valid host name") from None
    except (OSError, ValueError) as error:
        why = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
        raise StartError(f"cannot connect to {host}:{port}: {why}") from None
    return Socket(connection, limits, address=f"{host}:{port}")


def listening_socket() -> socket.socket:
    """Return a socket that listens on a free loopback port."""
    try:
        return socket.create_server((LOOPBACK, 0))
    except OSError as error:
        reason = f"no port of {LOOPBACK} can be listened on: {error.strerror}"
        raise StartError(reason) from None


def start_over_tcp(
    argv: Sequence[str], limits: Limits, folder: Path | None = None, *, is_quiet: bool = False
) -> Socket:
    """Start an adapter, wait until it connects to us over TCP, and return that channel."""
    token = secrets.token_hex(16)
    with listening_socket() as server:
        env = {HOST: LOOPBACK, PORT: str(server.getsockname()[1]), TOKEN: token}
        # The adapter's output goes to standard error, since standard output has our report.
        our_stderr = None if sys.stderr is None else STDERR
        is_relayed = our_stderr is not None and is_on_github()
        outputs = (subprocess.PIPE, subprocess.STDOUT) if is_relayed else (our_stderr, our_stderr)
        if is_quiet:
            outputs = (subprocess.DEVNULL, subprocess.DEVNULL)
        child = spawn(argv, env, (subprocess.DEVNULL, *outputs), folder)
        relay = None if child.stdout is None else _start_relay(child.stdout)
        deadline = time.monotonic() + limits.start_ms / 1000
        # Wake up regularly, to notice a child that has exited without connecting.
        server.settimeout(0.1)
        while True:
            try:
                connection, _ = server.accept()
            except TimeoutError:
                ending = describe_exit(child)
                if ending is None and time.monotonic() < deadline:
                    continue
                stop_child(child)
                _finish_relay(relay)
                if ending is not None:
                    raise ChannelError("error/exit", f"{ending} before it connected") from None
                raise ChannelError("error/timeout", "did not connect in time") from None
            return Socket(connection, limits, child, token, relay=relay)
