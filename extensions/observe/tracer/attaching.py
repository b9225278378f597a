"""Attaches the tracer to a node through a local `erl`, and receives the lines of its log."""

import base64
import os
import select
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from importlib.resources import as_file, files
from math import inf
from tempfile import TemporaryFile
from time import monotonic
from typing import IO, NamedTuple, get_args

from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.processes import REQUEST
from malachi_model.reference.releases.v0_30_0.frontend import JOURNAL_ENTRIES
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import Refusal

COOKIE = "MALACHI_COOKIE"
"""The environment variable that holds the node's cookie."""
DELAY_SECONDS = 5
"""The tracer detaches if an event waits this many seconds on the traced node."""
PATIENCE_SECONDS = 60
"""The time limit, in seconds, for attaching the tracer to a node."""
DETACHING_SECONDS = 3 * DELAY_SECONDS
POLL_SECONDS = 0.1
LENGTH = 4
"""The size in bytes of the length prefix of each message to or from the local Erlang node."""
FLAGS = ("-noinput", "-nocookie", "-start_epmd", "false", "-kernel", "logger_level", "none")
EVALUATE = 'file:eval(os:getenv("MALACHI_RELAY")), halt(1).'
HERE = files("malachi_model.extensions.observe.tracer")
SHARED = files("malachi_model.extensions.observe.logs") / "events.ex"


@dataclass(frozen=True, slots=True)
class TracerSettings:
    """The options for tracing a node."""

    seconds: float | None
    queue_bytes: int
    skew_ms: int
    has_values: bool


class TracingEnd(NamedTuple):
    """Why the tracing ended or never began: a status word from `relay.erl` or `session.ex`."""

    word: str
    text: str = ""


def tracer_program(settings: TracerSettings) -> bytes:
    """Return the Elixir program that the traced node evaluates."""
    # The node may have the recorder, so the modules that both use get other names.
    shared = SHARED.read_bytes().replace(b"Malachi.Recorder", b"MalachiModel.Tracer")
    own = ((HERE / each).read_bytes() for each in ("calls.ex", "session.ex"))
    source = b"\n".join([shared, *own])
    entries = (*get_args(Command), *JOURNAL_ENTRIES)
    options = {
        "queue_bytes": settings.queue_bytes,
        "delay_ms": DELAY_SECONDS * 1000,
        "skew_ms": settings.skew_ms,
        "values": str(settings.has_values).lower(),
        "commands": f"~w({' '.join(each.tag for each in entries)})a",
        "refusals": f"~w({' '.join(_documented_refusals())})a",
    }
    bindings = (
        f'source = Base.decode64!("{base64.b64encode(source).decode()}")\n'
        f"options = %{{{', '.join(f'{name}: {value}' for name, value in options.items())}}}\n"
    )
    return bindings.encode() + (HERE / "load.exs").read_bytes()


class Relay:
    """The pipes to and from the local Erlang node."""

    def __init__(self, outgoing: IO[bytes], incoming: IO[bytes], printed: IO[bytes]) -> None:
        self._outgoing, self._incoming, self._printed = outgoing, incoming, printed

    def send(self, frame: bytes) -> None:
        """Send one length-prefixed message to the local Erlang node.

        If that node has exited, the next `receive` reports it.
        """
        unsent = len(frame).to_bytes(LENGTH, "big") + frame
        with suppress(BrokenPipeError):
            while unsent:
                unsent = unsent[self._outgoing.write(unsent) :]

    def receive(self) -> tuple[str, bytes] | None:
        """Return the relay's next message as (type, payload), or None if none comes in time.

        If the relay has ended, the type is `no_relay` and the payload is the first line it printed.
        """
        if not select.select([self._incoming], [], [], POLL_SECONDS)[0]:
            return None
        try:
            word, _, text = self._read(int.from_bytes(self._read(LENGTH), "big")).partition(b" ")
        except EOFError:
            self._printed.seek(0)
            return "no_relay", self._printed.readline(200).strip()
        return word.decode(), text

    def _read(self, size: int) -> bytes:
        """Read exactly `size` bytes. Raises EOFError if the node ends before that."""
        data = bytearray()
        while len(data) < size:
            if not (more := self._incoming.read(size - len(data))):
                raise EOFError
            data += more
        return bytes(data)


@contextmanager
def running_relay() -> Iterator[Relay]:
    """Run the local Erlang node during a `with` block. Raises CommandError if it cannot start."""
    erl = shutil.which("erl")
    if erl is None:
        raise CommandError("`erl` is not on the path: install Erlang/OTP 25 or later")
    with ExitStack() as stack:
        script = stack.enter_context(as_file(HERE / "relay.erl"))
        printed = stack.enter_context(TemporaryFile())
        (its_input, outgoing), (incoming, its_output) = os.pipe(), os.pipe()
        writer = stack.enter_context(os.fdopen(outgoing, "wb", 0))
        relay = Relay(writer, stack.enter_context(os.fdopen(incoming, "rb", 0)), printed)
        # A crash dump would hold the cookie.
        environment = os.environ | {"MALACHI_RELAY": str(script), "ERL_CRASH_DUMP_SECONDS": "0"}
        environment.pop(COOKIE, None)
        try:
            process = subprocess.Popen(  # noqa: S603 - fixed arguments
                [erl, *FLAGS, "-eval", EVALUATE, "-extra", str(its_input), str(its_output)],
                stdin=subprocess.DEVNULL,
                stdout=printed,
                stderr=printed,
                env=environment,
                pass_fds=(its_input, its_output),
                start_new_session=True,  # Ctrl-C must not end it before the footer has come
            )
        except OSError as error:
            raise CommandError(f"{erl} cannot be started: {error.strerror}") from None
        finally:
            os.close(its_input)
            os.close(its_output)
        stack.callback(process.wait)
        stack.callback(process.kill)
        yield relay


def trace_node(
    node: str, cookie: bytes, settings: TracerSettings, write: Callable[[bytes], None]
) -> TracingEnd:
    """Trace a node, passing whole log lines to `write`, and return why the tracing ended."""
    with running_relay() as relay, REQUEST:
        for frame in (node.encode(), cookie, tracer_program(settings)):
            relay.send(frame)
        is_attached = is_stopping = False
        # The deadline is first that for attaching, then for tracing, and then for detaching.
        deadline = monotonic() + PATIENCE_SECONDS
        while True:
            match relay.receive():
                case ("lines", lines):
                    write(lines)
                    relay.send(b"more")
                    if not is_attached:
                        is_attached, deadline = True, monotonic() + (settings.seconds or inf)
                case (word, text):
                    return TracingEnd(word, text.decode(errors="replace"))
                case None:
                    pass
            if REQUEST.is_made and not is_attached:
                raise KeyboardInterrupt
            is_due = monotonic() >= deadline
            if is_due and (is_stopping or not is_attached):
                return TracingEnd("silent")
            if (is_due or REQUEST.is_made) and not is_stopping:
                relay.send(b"stop")
                is_stopping, deadline = True, monotonic() + DETACHING_SECONDS


def _documented_refusals() -> list[str]:
    """Return the names of Malachi's refusals, without those of the target protocol."""
    kinds = Refusal.__subclasses__()
    return sorted({each.name for each in kinds if each.__module__ == Refusal.__module__})
