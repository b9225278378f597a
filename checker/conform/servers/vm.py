"""Starts an Erlang VM with the scheduler, and speaks the protocol of `scheduler/session.ex`."""

import hashlib
import json
import os
import shutil
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Any, Self

from malachi_model.checker.conform.servers.builds import Build
from malachi_model.checker.search.cache import cache_folder
from malachi_model.checker.support.exits import CommandError

SOURCES = sorted((Path(__file__).parent / "scheduler").glob("*.ex"))
MALACHI_DRIVER = Path(__file__).parent / "malachi.ex"
DRIVER_BEAM = "Elixir.Scheduler.Driver.beam"
VM_FLAGS = (
    "+S 1 +SDcpu 1 +SDio 1 +sbwt none +sbwtdcpu none +sbwtdio none +IOs false +Mut false"
    " +hms 2000 -noinput"
)
"""Only one process runs at a time anyway, and an idle scheduler must not spin. It waits for each
file operation, and wakes up faster if it does not poll for input meanwhile. With shared allocators,
no third thread has to wake up to free memory. Most processes end before they fill such a heap."""
IGNORED_VARIABLES = ("ERL_LIBS", "ERL_FLAGS", "ERL_AFLAGS", "ERL_ZFLAGS", "ELIXIR_ERL_OPTIONS")
"""These could put the tested modules on the code path, or give the VM a name and so a port."""
RAM_DISK = Path("/dev/shm")  # noqa: S108 - it only gets a folder with a random name
LAST_LINES = 12

type Term = bool | int | str | list[Term] | tuple[Term, ...] | dict[str, Term] | None
type Fields = dict[str, Any]


class UndecidedError(Exception):
    """The scheduler cannot go on with a run, which says nothing about the tested code."""


class Vm(ExitStack):
    """One VM, which plays one schedule at a time. Its threads take turns faster on one `core`."""

    def __init__(self, build: Build, scheduler: Path, core: int | None = None) -> None:
        super().__init__()
        self._build, self._scheduler, self._core = build, scheduler, core

    def __enter__(self) -> Self:
        """Start the VM. Its files and its working directory are in a temporary folder."""
        with ExitStack() as stack:
            parent = RAM_DISK if os.access(RAM_DISK, os.W_OK) else None
            folder = stack.enter_context(TemporaryDirectory(prefix="malachi-model-", dir=parent))
            self._output = stack.enter_context(TemporaryFile())
            their_input, commands = os.pipe()
            answers, their_output = os.pipe()
            self._commands = stack.enter_context(open(commands, "wb", buffering=0))  # noqa: PTH123 - a pipe
            self._answers = stack.enter_context(open(answers, "rb"))  # noqa: PTH123 - a pipe
            pipes = {"SCHEDULER_IN": str(their_input), "SCHEDULER_OUT": str(their_output)}
            try:
                process = subprocess.Popen(  # noqa: S603 - our own command
                    self._command(folder),
                    stdin=subprocess.DEVNULL,
                    stdout=self._output,
                    stderr=self._output,
                    cwd=folder,
                    env=_environment() | pipes,
                    pass_fds=(their_input, their_output),
                    process_group=0,  # Ctrl+C is for us, so that there is still a report
                )
            finally:
                os.close(their_input)
                os.close(their_output)
            stack.callback(process.wait)
            stack.callback(process.kill)
            if self._core is not None:
                os.sched_setaffinity(process.pid, {self._core})
                # Or else a thread that is woken pushes aside the one whose lock it needs.
                os.sched_setscheduler(process.pid, os.SCHED_BATCH, os.sched_param(0))
            self.pid, self.kill = process.pid, process.kill
            self.push(stack.pop_all())
        return self

    def _command(self, folder: str) -> list[str | Path]:
        command: list[str | Path] = [_program("elixir"), "--erl", VM_FLAGS]
        for path in (self._scheduler, *self._build.libraries):
            command += ["-pa", path]
        command += ["-e", "Scheduler.Session.main(System.argv())", "--"]
        command += [self._scheduler.parent / "rewritten", f"{folder}/nodes"]
        return [*command, self._build.tested, self._scheduler / "driver"]

    def ask(self, *command: Term) -> Fields:
        """Send a command, and return its answer. Raises UndecidedError."""
        body = b"\x83" + encode_term(command)
        with suppress(BrokenPipeError):  # the missing answer is reported below
            self._commands.write(len(body).to_bytes(4) + body)
        size = int.from_bytes(self._answers.read(4))
        text = self._answers.read(size)
        if not text or len(text) < size:
            self._output.seek(0)
            output = " ".join(self._output.read(600).decode(errors="replace").split())
            raise UndecidedError(f"the Erlang VM has ended: {output or 'it gave no reason'}")
        answer: Fields = json.loads(text.decode(errors="replace"))
        if "undecided" in answer:
            raise UndecidedError(answer["undecided"])
        return answer


def cores_for(count: int) -> list[int | None]:
    """Return a core for each of some VMs. Unless they need all cores, the system chooses."""
    allowed = sorted(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else []
    return [*allowed] if len(allowed) == count else [None] * count


def encode_term(term: Term) -> bytes:
    """Return a value in Erlang's external term format. A string becomes a binary."""
    match term:
        case None | bool():
            name = {None: b"nil", True: b"true", False: b"false"}[term]
            return b"w" + len(name).to_bytes(1) + name
        case int():
            return b"b" + term.to_bytes(4, signed=True)
        case str():
            return b"m" + len(term.encode()).to_bytes(4) + term.encode()
        case dict():
            pairs = (encode_term(key) + encode_term(value) for key, value in term.items())
            return b"t" + len(term).to_bytes(4) + b"".join(pairs)
        case _:
            return b"l" + len(term).to_bytes(4) + b"".join(map(encode_term, term)) + b"j"


def compile_scheduler(driver: Path = MALACHI_DRIVER) -> Path:
    """Return the folder of the compiled scheduler and driver, in the cache. Raises CommandError."""
    try:
        digest = hashlib.sha256(b"".join(it.read_bytes() for it in (*SOURCES, driver)))
        digest.update(_run("elixir", "--short-version").encode() + _program("erl").encode())
        folder = cache_folder() / "servers" / f"scheduler-{digest.hexdigest()[:16]}"
        if not folder.is_dir():
            folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            _compile_into(folder, driver)
    except OSError as error:
        raise CommandError(f"the scheduler cannot be compiled: {error}") from None
    return folder


def _compile_into(folder: Path, driver: Path) -> None:
    with TemporaryDirectory(dir=folder.parent) as scratch:
        draft = Path(scratch, "draft")
        _run("elixirc", "--erl", VM_FLAGS, "-o", draft, *SOURCES, driver.absolute())
        if not (draft / DRIVER_BEAM).exists():
            raise CommandError(f"{driver} has to define the module Scheduler.Driver")
        # The driver runs under the scheduler too, so it must not be on the code path.
        (draft / "driver").mkdir()
        (draft / DRIVER_BEAM).rename(draft / "driver" / DRIVER_BEAM)
        try:
            draft.rename(folder)
        except OSError:
            if not folder.is_dir():  # or else another process was faster
                raise


def _run(name: str, *arguments: str | Path) -> str:
    ended = subprocess.run(  # noqa: S603 - our own command
        [_program(name), *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        env=_environment(),
        check=False,
    )
    if ended.returncode:
        lines = (ended.stderr + ended.stdout).splitlines()[-LAST_LINES:]
        raise CommandError(f"{name} has failed while it prepared the scheduler", details=lines)
    return ended.stdout


def _program(name: str) -> str:
    found = shutil.which(name)
    if found is None:
        raise CommandError(f"{name} is not on the PATH: use the Elixir that compiled the checkout")
    return str(Path(found).absolute())


def _environment() -> dict[str, str]:
    kept = {name: value for name, value in os.environ.items() if name not in IGNORED_VARIABLES}
    return kept | {"ERL_CRASH_DUMP_SECONDS": "0", "TZ": "UTC0"}
