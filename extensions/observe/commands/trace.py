"""`malachi-model conform trace`: writes the event log of a running node."""

import os
import re
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import IO

import click

from malachi_model.checker.commands.options import (
    FILE,
    OutputFile,
    int_option,
    output_option,
    seconds,
    size,
)
from malachi_model.checker.conform.frontend.results.rerun import shell_command
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.inputs import UnreadableError, read_text
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.observe.logs.formats.log_format import FRONTEND_KINDS, RECOMMENDED
from malachi_model.extensions.observe.tracer import attaching
from malachi_model.extensions.observe.tracer.attaching import COOKIE, DELAY_SECONDS, TracerSettings

NODE = re.compile(r"[\w-]{1,100}@[\w.:-]{1,150}", re.ASCII)
EVENT = re.compile(rb'"event":"(\w+)"')
LONGEST_COOKIE = 255
SLOWER = "trace it under less load"
ENDINGS = {
    "no_relay": "the local `erl` ended early: check it and ERL_FLAGS. It printed: {text}",
    "no_distribution": "the local `erl` (OTP {text}) cannot start Erlang distribution: it must be"
    " OTP 25 or later, and ERL_FLAGS must be valid and name no node",
    "no_epmd": "{node} is not there: no epmd answers on its host; check the host and ERL_EPMD_PORT",
    "unlisted": "{node} is not there: check the name (epmd on its host lists: {text})",
    "refused": "{node} did not accept the connection: check the cookie, that the node has exactly"
    " this name, and whether it needs TLS",
    "old": "{node} runs OTP {text}, and tracing needs OTP 27 or later: upgrade it, or use"
    " `malachi-model judge --recorder`",
    "no_broker": "{node} has no Malachi.Broker: name a node of Malachi",
    "no_frontend": "{node} runs no Malachi.BrokerServer: wait until Malachi has started there",
    "taken": "another tracer is attached to {node}: end that one first",
    "silent": "{node} does not answer in time: check that it runs and is not overloaded",
    "lost": "the connection to {node} was lost",
    "failed": "the tracer failed on {node} ({text}): it may not know this version of Malachi",
    "resharded": "the vnodes of {node} changed, so the tracer detached: start it again",
    "full": "the tracer's queue on {node} reached --queue, so it detached: " + SLOWER,
    "late": f"events on {{node}} waited {DELAY_SECONDS} s to be written, so the tracer detached:"
    f" {SLOWER}, or write to a faster disk",
}


class EventLogFile:
    """The event log's file. An existing file is overwritten only once the header has arrived."""

    def __init__(self, path: Path, node: str, stack: ExitStack) -> None:
        self._path, self._node, self._stack = path, node, stack
        self._file: IO[bytes] | None = None
        self.name = "standard output" if path == Path("-") else str(path)
        self.lines = 0
        self._events: set[bytes] = set()

    def write(self, lines: bytes) -> None:
        """Append lines to the log at once. The first call opens it and announces the tracing."""
        try:
            if self._file is None:
                target = os.dup(sys.stdout.fileno()) if self._path == Path("-") else self._path
                self._file = self._stack.enter_context(open(target, "wb", 0))  # noqa: PTH123, SIM115 - a path or a descriptor, which the stack closes
                complain(f"tracing {self._node}; Ctrl-C ends it")
            left = lines
            while left:
                left = left[self._file.write(left) :]
        except OSError as error:
            raise CommandError(f"{self.name} cannot be written: {error.strerror}") from None
        self.lines += lines.count(b"\n")
        self._events.update(EVENT.findall(lines))

    def next_step_advice(self) -> str:
        """Return advice on which `judge` command suits the kinds of events in this log.

        The tracer cannot see every kind of event, so without `--require` no log of it passes.
        """
        names = {each.decode() for each in self._events}
        kinds = [kind for kind in RECOMMENDED if names.intersection(FRONTEND_KINDS[kind])]
        if not kinds:
            return "none is a call that `judge` can require: trace the node while clients use it"
        required = (word for each in (*kinds, "continuity") for word in ("--require", each))
        return f"next: {shell_command(['malachi-model', 'judge', str(self._path), *required])}"


def read_cookie(path: Path | None) -> bytes:
    """Return the Erlang cookie from a file or else the environment; errors never include it."""
    try:
        cookie = os.environ.get(COOKIE, "") if path is None else read_text(path).strip()
    except UnreadableError:
        said = "the file of --cookie-file cannot be read as text, or does not exist"
        raise CommandError(f"{said}: give the path of the node's .erlang.cookie") from None
    if not cookie and path is None:
        raise CommandError(f"give the node's cookie in the variable {COOKIE}, or --cookie-file")
    if not (0 < len(cookie) <= LONGEST_COOKIE and cookie.isascii() and cookie.isprintable()):
        source = COOKIE if path is None else path
        raise CommandError(f"{source} holds no cookie: one line of 1 to 255 ASCII characters")
    return cookie.encode()


@click.command()
@click.argument("node")
@output_option(
    "--out",
    required=True,
    type=OutputFile(dir_okay=False, allow_dash=True, path_type=Path),
    help="Write the log to this file, or to standard output if FILE is `-`.",
)
@click.option(
    "--cookie-file",
    type=FILE,
    help=f"Read the Erlang cookie from this file instead of from {COOKIE}.",
)
@click.option("--seconds", "duration", type=seconds, help="Stop tracing after this many seconds.")
@click.option(
    "--values",
    is_flag=True,
    help="Also log the keys and values of records, which `judge --history` needs.",
)
@click.option(
    "--queue",
    type=size,
    default="128M",
    show_default=True,
    help="Stop tracing if the tracer needs more than this much of the node's memory.",
)
@int_option(
    "--skew-ms",
    least=0,
    default=250,
    said="The maximum error of the node's clock, in milliseconds.",
)
def trace(
    node: str,
    out: Path,
    cookie_file: Path | None,
    duration: float | None,
    queue: int,
    skew_ms: int,
    *,
    values: bool,
) -> Exit:
    """Trace a running Malachi node, and write an event log that `judge` can check.

    NODE is the node's Erlang name, such as malachi@10.0.0.1. The command uses Erlang's call
    tracing, so the node needs OTP 27 or later, but you do not have to change its code. The Erlang
    cookie is read from the environment variable MALACHI_COOKIE. Press Ctrl-C to stop tracing. See
    extensions/observe/docs/find-the-cause.md.

    Exit codes: 0 the log is complete; 2 the node cannot be traced; 4 the log ends with a gap; 5 the
    node had no event.
    """
    if not NODE.fullmatch(node):
        raise CommandError(
            "NODE is not the name of a node: write NAME@HOST, as in malachi@10.0.0.1"
        )
    cookie, settings = read_cookie(cookie_file), TracerSettings(duration, queue, skew_ms, values)
    with ExitStack() as stack:
        log = EventLogFile(out, node, stack)
        word, text = attaching.trace_node(node, cookie, settings, log.write)
    if word != "stopped":
        said = ENDINGS[word].format(node=node, text=text or "nothing")
        if not log.lines:
            raise CommandError(said)
        gap = f"{log.name} ends with a gap after {counted(log.lines - 1, 'event')}"
        raise CommandError(f"{gap}: {said}", Exit.UNFINISHED)
    events = log.lines - len(("header", "footer"))
    if not events:
        raise CommandError(f"{node} had no event: trace it while clients use it", Exit.NOTHING)
    complain(f"detached after {counted(events, 'event')}; {log.next_step_advice()}")
    return Exit.OK
