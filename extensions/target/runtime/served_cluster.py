"""Runs `malachi-model serve` for a test, and injects faults as a user's script could."""

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Self

from malachi_model.checker.support.exits import PROGRAM, CommandError
from malachi_model.extensions.target.runtime.connection import Connection
from malachi_model.extensions.target.runtime.folders import FRONTENDS, VNODE
from malachi_model.extensions.target.runtime.wire import HostError
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import Address, Segment

PATIENCE_SECONDS = 90
POLL_SECONDS = 0.05


class ServedCluster:
    """A running cluster on free ports. It stops at `close`, or when this process ends."""

    def __init__(self, root: Path, *options: str) -> None:
        """Start `serve` with some options, and wait until it is ready. Raises CommandError."""
        self.root = root
        self.is_interrupted: Callable[[], bool] = lambda: False
        self._errors = b""
        command = [sys.executable, "-m", "malachi_model.checker", "serve", "--port=0"]
        self.process = subprocess.Popen(  # noqa: S603 - our own command
            [*command, "--until-stdin-ends", *options, "--", str(root)],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,  # After Ctrl-C, the test still has its faults to undo.
        )
        assert self.process.stdout is not None
        if not any(line.startswith(b"Ready") for line in self.process.stdout):
            self.close()
            raise CommandError("; ".join(self.complaints()) or "the cluster has not started")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop the cluster, and wait until its processes are gone."""
        assert self.process.stderr is not None
        if not self.process.stderr.closed:
            self._errors += self.process.communicate()[1]

    def complaints(self) -> list[str]:
        """Return what `serve` has said about nodes that failed by themselves."""
        stream = self.process.stderr
        assert stream is not None
        if not stream.closed:
            os.set_blocking(stream.fileno(), False)
            self._errors += stream.read() or b""
        lines = self._errors.decode(errors="replace").splitlines()
        return [line.removeprefix(f"{PROGRAM}: ") for line in lines]

    # Looking at it.

    def address(self, node: Address = FRONTENDS[0]) -> str:
        """Return the `HOST:PORT` of a node."""
        return (self.root / f"{node}.address").read_text("utf-8").strip()

    def pid(self, node: Address) -> int:
        """Return the id of a node's process and process group. Raises OSError if it is down."""
        return int((self.root / f"{node}.pid").read_text("utf-8"))

    def request(self, operation: m.Operation) -> m.Result:
        """Return the result of one request. Raises OSError and HostError."""
        with closing(Connection(self.address(), PATIENCE_SECONDS)) as connection:
            return connection.request(operation)

    def heads(self) -> list[Segment]:
        """Return the active segments of all topics. Raises OSError."""
        with closing(Connection(self.address(VNODE), PATIENCE_SECONDS)) as connection:
            return [segment for segment in connection.audit().segments if segment.seal is None]

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        """Poll a condition. Raises TimeoutError, and does so early once a node has failed."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            is_hopeless = self.complaints() or self.process.poll() is not None
            with suppress(OSError, HostError):
                if condition():
                    return
            if is_hopeless or self.is_interrupted() or time.monotonic() > deadline:
                raise TimeoutError(f"waited in vain until {what}")
            time.sleep(POLL_SECONDS)

    def wait_until_healed(self) -> None:
        """Wait until the cluster can afford to lose a disk."""
        self.wait_until(lambda: self.request(m.CheckHealth()) == m.Health(()), "healing ends")

    # Faults.

    def kill(self, *nodes: Address) -> None:
        """Kill some nodes, and keep them down."""
        for node in nodes:
            (self.root / f"{node}.down").touch()
        self._signal(nodes, signal.SIGKILL)
        self.wait_until(lambda: not any(map(self._is_up, nodes)), "the nodes are down")

    def start(self, *nodes: Address) -> None:
        """Let some nodes start again, if they are down."""
        for node in nodes:
            (self.root / f"{node}.down").unlink(missing_ok=True)
        self.wait_until(lambda: all(map(self._is_up, nodes)), "the nodes are up")

    def pause(self, *nodes: Address) -> None:
        """Freeze some nodes, with their programs."""
        self._signal(nodes, signal.SIGSTOP)

    def resume(self, *nodes: Address) -> None:
        """Let some nodes go on, if they are frozen."""
        self._signal(tuple(filter(self._is_up, nodes)), signal.SIGCONT)

    def wipe(self, node: Address) -> None:
        """Kill a node, keep it down, and delete its folder."""
        self.kill(node)
        shutil.rmtree(self.root / node)

    def _is_up(self, node: Address) -> bool:
        return (self.root / f"{node}.pid").exists()

    def _signal(self, nodes: tuple[Address, ...], number: int) -> None:
        if self.process.poll() is not None:  # Other processes may have the nodes' ids by now.
            raise ProcessLookupError("the cluster has stopped")
        for node in nodes:
            os.killpg(self.pid(node), number)
