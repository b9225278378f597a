"""Runs copies of the user's client program, and exchanges lines of JSON with them.

Each copy has at most one request under way, so that a program can be a plain loop of blocking
calls. Calls overlap because several copies run at once. extensions/observe/docs/live.md describes
the lines.
"""

import asyncio
import json
import os
import signal
from collections.abc import AsyncIterator, Coroutine, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from decimal import Decimal
from itertools import count
from math import inf
from pathlib import Path
from typing import NoReturn

import orjson

from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.connections import CallError, Nodes, UnsentError
from malachi_model.extensions.observe.live.frames import Fields
from malachi_model.extensions.observe.live.history_recorder import safe_text

PROTOCOL = 1
RESULTS = ("ok", "fail", "unknown")
LONGEST_LINE = 32 << 20
SAFE_DIGITS = 18
"""Every integer with this many digits fits into 64 bits."""
START_SECONDS = 30.0
"""How long a program may take to answer `hello`, even if the timeout of a call is short."""
EXIT_SECONDS = 1.0
"""How long a program may take to exit after its input or its output has been closed."""
MOST_IDLE = 4
"""An extra copy is stopped when this many others are idle."""
MANUAL = "extensions/observe/docs/live.md"


class ProgramError(Exception):
    """Raised when the client program ends, or breaks the protocol. The run cannot continue."""


@dataclass(frozen=True, slots=True)
class ClientCommand:
    """The command that starts the client program."""

    words: Sequence[str]
    log: Path
    """The file to which all copies append their error output."""


class Program:
    """One running copy of the client program."""

    def __init__(self, process: asyncio.subprocess.Process, log: Path) -> None:
        self._process, self._log = process, log
        self._ids = count(1)
        self.is_ready = False
        """Whether it has answered its last request, and so can take another."""

    async def exchange(self, request: Fields, seconds: float) -> Fields:
        """Send a request and return the valid reply. Raises ProgramError or TimeoutError."""
        requests, replies = self._process.stdin, self._process.stdout
        assert requests is not None, "it was started with pipes"
        assert replies is not None, "it was started with pipes"
        request = {"id": next(self._ids), **request}
        self.is_ready = False
        try:
            async with asyncio.timeout(seconds):
                requests.write(orjson.dumps(request, option=orjson.OPT_APPEND_NEWLINE))
                line = await replies.readline()
        except ValueError:
            raise ProgramError(f"prints a line of over {LONGEST_LINE >> 20} MiB") from None
        if not line:
            raise ProgramError(await self._describe_end(request["op"]))
        try:
            reply = parse_reply(request, line)
        except ValueError as error:
            shown = safe_text(line[:200]).strip()
            raise ProgramError(
                f"answers `{request['op']}` with {shown!r}: {error} (see {MANUAL})"
            ) from None
        self.is_ready = True
        return reply

    async def _describe_end(self, op: str) -> str:
        """Return how the program ended, with the last line of the error output."""
        with suppress(TimeoutError):
            await asyncio.wait_for(self._process.wait(), EXIT_SECONDS)
        code = self._process.returncode
        if code is None:
            how = "closed its output"
        else:
            how = f"ended with exit code {code}" if code >= 0 else f"was ended by signal {-code}"
        said = f"{how} before it answered `{op}`"
        with self._log.open("rb") as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - 4096))
            lines = safe_text(log.read()).strip().splitlines()
        if lines:
            return f"{said} ({lines[-1][:200]}): see {self._log}"
        return f"{said}: it has to answer every request (see {MANUAL})"

    async def stop(self, seconds: float) -> None:
        """Close the program's input, give it `seconds` to exit, and kill its process group."""
        assert self._process.stdin is not None, "it was started with pipes"
        self._process.stdin.close()
        try:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._discard_output(), seconds)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
        # A child that has left the process group may keep the pipe open for ever.
        with suppress(TimeoutError):
            await asyncio.wait_for(self._discard_output(), 5 * EXIT_SECONDS)

    async def _discard_output(self) -> None:
        """Wait for the program's exit, which asyncio reports only after its output is read."""
        assert self._process.stdout is not None, "it was started with pipes"
        while await self._process.stdout.read(1 << 16):
            pass
        await self._process.wait()


def parse_reply(request: Fields, line: bytes) -> Fields:
    """Parse the line with which a program answers a request. Raises ValueError."""
    try:
        reply = _parse_exactly(line)
    except ValueError, ArithmeticError, RecursionError, orjson.JSONEncodeError:
        reply = None
    if not isinstance(reply, dict):
        raise ValueError("that is not a JSON object, and logs belong on standard error")  # noqa: TRY004 - bad input, not a wrong call
    # One line too many would otherwise make each reply pass for that of the next request.
    if reply.get("id") != request["id"]:
        raise ValueError(f"`id` has to be {request['id']}, as in the request")
    if reply.get("result") not in RESULTS:
        raise ValueError('`result` has to be "ok", "fail" or "unknown"')
    for name in ("error", "broker"):
        if not isinstance(reply.get(name), str | None):
            raise ValueError(f"`{name}` has to be a string")  # noqa: TRY004 - bad input, not a wrong call
    if reply["result"] == "ok" and reply.get("error"):
        raise ValueError('a reply with an `error` cannot have the result "ok"')
    if reply["result"] == "ok" and request["op"] == "consume":
        _check_page(reply)
    return reply


def _parse_exactly(line: bytes) -> object:
    """Parse JSON so that orjson writes the same values again, as a cursor has to come back intact.

    A number that 64 bits cannot hold is kept as its text.
    """

    def integer(text: str) -> int | orjson.Fragment:
        """Parse a number without a fraction or an exponent."""
        return int(text) if len(text) <= SAFE_DIGITS else orjson.Fragment(text)

    def fraction(text: str) -> float | orjson.Fragment:
        """Parse any other number."""
        is_exact = Decimal(repr(float(text))) == Decimal(text)
        return float(text) if is_exact else orjson.Fragment(text)

    def refuse(text: str) -> NoReturn:
        """Refuse `NaN` and `Infinity`, which JSON does not have."""
        raise ValueError(text)

    value = json.loads(
        line.decode(), parse_int=integer, parse_float=fraction, parse_constant=refuse
    )
    orjson.dumps(value)  # it refuses lone surrogates and very deep nesting
    return value


def _check_page(reply: Fields) -> None:
    """Raise ValueError unless a reply has the fields of a page of records."""
    records = reply.get("records")
    if not isinstance(records, list) or not all(map(_is_record, records)):
        raise ValueError("`records` has to be a list of objects with strings `key` and `value`")
    if records and reply.get("cursor") is None:
        raise ValueError("a reply with records needs a `cursor`")


def _is_record(record: object) -> bool:
    """Return whether a value of JSON is a record with a key and a value."""
    return isinstance(record, dict) and all(
        isinstance(record.get(name), str) for name in ("key", "value")
    )


class ProgramPool:
    """The copies of the client program, one for each client. A copy that hangs is replaced."""

    def __init__(self, command: ClientCommand, nodes: Nodes, size: int, *, may_grow: bool) -> None:
        self._command, self._nodes, self._size = command, nodes, size
        self._running: set[Program] = set()
        self._idle: asyncio.Queue[Program | None] = asyncio.Queue()
        """The copies that have no request under way. None stands for one that must be started."""
        self.hangs = 0
        """How many copies were killed because they did not answer."""
        self._clients = 0
        """How many clients have a copy, or wait for one."""
        self._extras = 0
        """How many copies beyond `size` are running or starting."""
        self._grows_from = 0.0 if may_grow else inf
        """The time from which an extra copy may be started."""
        self._background: set[asyncio.Task[None]] = set()
        self.extra_error = ""
        """Why an extra copy did not start; empty if all did."""

    async def start(self) -> None:
        """Start all copies. If one does not start, `trouble` of the nodes says why."""

        async def add_copy() -> None:
            """Start one copy, and make it available."""
            try:
                self._idle.put_nowait(await self._start_copy())
            except ProgramError as error:
                self._end_run(error)

        await add_copy()  # alone, so that a broken program logs its error only once
        if not self._nodes.trouble:
            await asyncio.gather(*(add_copy() for _ in range(self._size - 1)))

    @property
    def is_short_of_copies(self) -> bool:
        """Whether a client lacks a copy, because an extra one is slow to start or has failed to."""
        return self._clients > self._size + self._extras - len(self._background)

    @asynccontextmanager
    async def borrow(self) -> AsyncIterator[Program]:
        """Wait for a free copy, and keep it during the `with` block. Raises UnsentError."""
        if self._nodes.trouble:
            raise UnsentError("the run has ended")
        self._clients += 1
        if self._clients > self._size + self._extras and monotonic() >= self._grows_from:
            self._extras += 1
            self._in_background(self._add_extra())
        program = await self._idle.get()
        try:
            program = program or await self._start_copy()
            yield program
        except ProgramError as error:
            self._end_run(error)
            raise UnsentError("the client program failed") from None
        finally:
            self._clients -= 1
            self._give_back(program if program is not None and program.is_ready else None)

    async def exchange(self, program: Program, request: Fields) -> Fields:
        """Pass a request to a borrowed copy, and return its reply. Raises CallError."""
        # The program gets the time to notice a timeout itself, which saves a restart.
        seconds = 2 * self._nodes.access.timeout
        try:
            return await program.exchange(request, seconds)
        except TimeoutError:
            self.hangs += 1
            await self._stop_copy(program, 0)
            raise CallError(f"the client program gave no answer in {seconds:g} s") from None
        except ProgramError as error:
            self._end_run(error)
            raise CallError("the client program failed") from None

    def _give_back(self, program: Program | None) -> None:
        """Make a copy, or the place of one that hung, available again unless it is surplus."""
        has_surplus = self._extras > len(self._background)  # a copy that is starting may yet fail
        if has_surplus and self._idle.qsize() >= MOST_IDLE:
            self._extras -= 1
            if program is not None:
                self._in_background(self._stop_copy(program, EXIT_SECONDS))
        else:
            self._idle.put_nowait(program)

    async def _add_extra(self) -> None:
        """Start one more copy, if possible.

        A program that connects to every node at `hello` cannot start during a fault. That is no
        reason to end the run.
        """
        try:
            self._idle.put_nowait(await self._start_copy())
        except ProgramError as error:
            self._extras -= 1
            self._grows_from = monotonic() + self._nodes.access.timeout
            self.extra_error = self._nodes.access.mask(str(error))

    def _in_background(self, work: Coroutine[object, object, None]) -> None:
        """Start a task, and keep it until it ends so that `close` can cancel it."""
        task = asyncio.create_task(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)

    async def _stop_copy(self, program: Program, seconds: float) -> None:
        await program.stop(seconds)
        self._running.remove(program)

    async def close(self) -> None:
        """Stop all copies, and remove their log if it is empty."""
        for task in self._background:
            task.cancel()
        await asyncio.gather(*self._background, return_exceptions=True)
        await asyncio.gather(*(each.stop(EXIT_SECONDS) for each in self._running))
        log = self._command.log
        if log.exists() and not log.stat().st_size:
            log.unlink()

    async def _start_copy(self) -> Program:
        """Start a copy of the program, and wait until it answers `hello`. Raises ProgramError."""
        command = self._command
        try:
            with command.log.open("ab") as log:
                process = await asyncio.create_subprocess_exec(
                    *command.words,
                    stdin=asyncio.subprocess.PIPE,
                    stdout=asyncio.subprocess.PIPE,
                    stderr=log,
                    limit=LONGEST_LINE,
                    start_new_session=True,  # so that Ctrl-C reaches only the test
                )
        except OSError as error:
            why = f"{error.filename or command.words[0]}: {error.strerror}"
            raise ProgramError(f"cannot be started ({why}): check --client") from None
        program = Program(process, command.log)
        self._running.add(program)
        try:
            await self._greet(program)
        except ProgramError:
            await self._stop_copy(program, EXIT_SECONDS)
            raise
        return program

    async def _greet(self, program: Program) -> None:
        """Send `hello` to a new copy, and wait for its answer. Raises ProgramError."""
        hello = {
            "op": "hello",
            "protocol": PROTOCOL,
            "nodes": [each.name for each in self._nodes.in_use],
            "timeout": self._nodes.access.timeout,
        }
        seconds = max(START_SECONDS, self._nodes.access.timeout)
        try:
            reply = await program.exchange(hello, seconds)
        except TimeoutError:
            said = f"does not answer `hello` in {seconds:g} s"
            raise ProgramError(f"{said}: flush each line, or raise --timeout") from None
        if reply["result"] != "ok":
            raise ProgramError(f"refuses `hello` ({(reply.get('error') or 'no reason')[:200]})")

    def _end_run(self, error: ProgramError) -> None:
        """End the run because of the program. Only the first reason is reported."""
        said = self._nodes.access.mask(f"the client program {error}")
        self._nodes.trouble = self._nodes.trouble or said
