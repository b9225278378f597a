"""Runs each node of a cluster in a process of its own, and leaves none behind.

A node is a fork, so it starts without any import. It leads a process group, which also has its
program. At SIGTERM it closes its database, but it has to survive a kill just as well.

Each node shares a socket pair with the supervisor. On it, the node says that it is ready or why it
has failed, and each side learns at once when the other has ended.
"""

import asyncio
import gc
import os
import select
import signal
import socket
import sys
import threading
import time
import traceback
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NoReturn

from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import complain, write_file
from malachi_model.checker.support.processes import REQUEST, SIGNALS, fork
from malachi_model.extensions.target.runtime import logs, wire
from malachi_model.extensions.target.runtime.deployment import Deployment
from malachi_model.extensions.target.runtime.folders import FRONTENDS
from malachi_model.extensions.target.runtime.listeners import BACKLOG, Listeners, port_of, refuse
from malachi_model.extensions.target.runtime.machine import NewDiskError
from malachi_model.extensions.target.runtime.node import Host
from malachi_model.extensions.target.runtime.wire import HOST
from malachi_model.reference.target.values import Address

READY = b"\n"
POLL_SECONDS = 0.05
START_SECONDS, STOP_SECONDS = 60, 30


@dataclass(slots=True)
class Child:
    """The process of a node."""

    pid: int
    channel: socket.socket
    said: bytes = b""

    @property
    def is_ready(self) -> bool:
        """Whether the node has recovered its state, and accepts connections."""
        return self.said.startswith(READY)


class Supervisor:
    """Restarts a node unless there is a file `NODE.down`, which it creates if the node fails."""

    def __init__(self, deployment: Deployment) -> None:
        self._deployment = deployment
        self._log = partial(logs.log, deployment.root)
        self._listeners: dict[Address, Listeners] = {}
        """They stay open while their nodes are down, so that nobody else can get their ports."""
        self._children: dict[Address, Child] = {}
        self._start_at: dict[Address, float] = {}
        self._has_started = False
        self.ports: dict[Address, int] = {}
        self.failures: list[str] = []
        """What has become of the nodes that ended by themselves."""
        self._to_hold: set[Address] = set()
        self._held: set[Address] = set()
        """The failed nodes, before and after they have got their file `NODE.down`."""

    def listen(self, first_port: int) -> None:
        """Give the frontends consecutive ports, or with 0 free ones, like all other nodes."""
        for name in self._deployment.formation.roles:
            port = first_port + FRONTENDS.index(name) if first_port and name in FRONTENDS else 0
            self._listeners[name] = Listeners(_listen(name, port), _listen(name, 0))
            self.ports[name] = port_of(self._listeners[name].for_clients)

    def start(self) -> None:
        """Start the nodes, and wait until they are ready. Raises CommandError."""
        # A start that one node refuses must not have changed the folder of another.
        for name in self.ports:
            try:
                if not self._file(name, "down").exists():
                    self._deployment.checked_folder(name)
            except CommandError as error:
                self._log(name, f"failure: {error}")
                raise CommandError(f"{name} cannot start: {error}") from None
        for name, port in self.ports.items():
            self._file(name, "pid").unlink(missing_ok=True)
            write_file(self._file(name, "address"), f"{HOST}:{port}\n")
        # The stores come first, so that the vnode learns of their disks at its first tick.
        brokers = self._deployment.formation.brokers
        self._start_together(brokers)
        self._start_together([name for name in self.ports if name not in brokers])
        self._has_started = True

    def poll(self) -> None:
        """Wait briefly for news of the nodes, and start those whose time has come."""
        for name, due in list(self._start_at.items()):
            if due <= time.monotonic() and not self._file(name, "down").exists():
                del self._start_at[name]
                self._held.discard(name)
                self._fork(name)
        channels = {child.channel: name for name, child in self._children.items()}
        down = self._listeners.keys() - self._children.keys()
        unserved = {listener: name for name in down for listener in self._listeners[name]}
        for ready in select.select([*channels, *unserved], [], [], POLL_SECONDS)[0]:
            if ready in channels:
                self._hear(channels[ready])
            else:
                self._refuse(unserved[ready], ready)
        self._hold_failed_nodes()

    def close(self) -> None:
        """Stop all nodes, also the paused ones."""
        for child in self._children.values():
            os.kill(child.pid, signal.SIGTERM)
            os.kill(child.pid, signal.SIGCONT)
        for name, child in list(self._children.items()):
            if child.is_ready:
                select.select([child.channel], [], [], STOP_SECONDS)
            self._reap(name)
            self._log(name, "stop: the cluster has stopped")
        for name in self._held:
            self._file(name, "down").unlink(missing_ok=True)
        for name, listeners in self._listeners.items():
            for listener in listeners:
                listener.close()
            self._file(name, "address").unlink(missing_ok=True)

    def _refuse(self, name: Address, listener: socket.socket) -> None:
        """Close a connection to a node that is down. A client may ask where the others are."""
        with suppress(OSError, MalformedError), listener.accept()[0] as connection:
            connection.settimeout(POLL_SECONDS)
            if wire.parse_envelope(connection.recv(4096)).body.get("redirect"):
                said = f"{name} is down: see {name}.log in the cluster's folder"
                directory = self._deployment.directory(self._listeners)
                refuse(name, connection, wire.error(wire.DOWN, said) | directory)

    def _hold_failed_nodes(self) -> None:
        for name in list(self._to_hold):
            with suppress(OSError):  # On a full disk, a later poll creates the file.
                if not self._file(name, "down").exists():
                    self._file(name, "down").touch()
                    self._held.add(name)
                self._to_hold.remove(name)
                self._start_at[name] = 0

    def _start_together(self, names: Collection[Address]) -> None:
        self._start_at |= dict.fromkeys(names, 0.0)
        for name in names:
            if self._file(name, "down").exists():
                complain(f"{name} stays down until you delete {self._file(name, 'down')}")
        deadline = time.monotonic() + START_SECONDS
        while not REQUEST.is_made:
            self.poll()
            if self.failures:
                raise CommandError(self.failures[0])
            late = [name for name, child in self._children.items() if not child.is_ready]
            if not late:
                return
            if time.monotonic() > deadline:
                said = f"{late[0]} is not ready after {START_SECONDS} seconds"
                raise CommandError(f"{said}: if it is a program, test it with `conform run --role`")

    def _hear(self, name: Address) -> None:
        child = self._children[name]
        if data := child.channel.recv(4096):
            child.said += data
            if child.said == READY:
                self._log(name, f"start: process {child.pid} serves at {HOST}:{self.ports[name]}")
                try:
                    write_file(self._file(name, "pid"), f"{child.pid}\n")
                except CommandError as error:  # A full disk must not stop the other nodes.
                    child.said += str(error).encode(errors="replace")
                    os.kill(child.pid, signal.SIGKILL)
            return
        self._reap(name)
        if reason := child.said.strip().decode(errors="replace"):
            self._log(name, f"failure: {reason}")
            failure = f"{name} {'has stopped' if child.is_ready else 'cannot start'}: {reason}"
            hint = f"see {self._file(name, 'log')}"
            if self._has_started:
                hint += f", and delete {name}.down to start it again"
            self.failures.append(f"{failure} ({hint})")
            self._to_hold.add(name)
        else:
            self._log(name, f"stop: process {child.pid} has ended")
            self._start_at[name] = time.monotonic() + self._deployment.tick_seconds

    def _reap(self, name: Address) -> None:
        child = self._children.pop(name)
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(child.pid, signal.SIGKILL)
        self._file(name, "pid").unlink(missing_ok=True)
        os.waitpid(child.pid, 0)
        child.channel.close()

    def _fork(self, name: Address) -> None:
        ours, theirs = socket.socketpair()
        pid = fork()
        # Both processes do this, so that the group exists whichever of them runs first.
        with suppress(ProcessLookupError):
            os.setpgid(pid, pid)
        self._children[name] = Child(pid, ours)
        if pid == 0:
            self._be_node(name, theirs)
        theirs.close()

    def _be_node(self, name: Address, channel: socket.socket) -> NoReturn:
        try:
            gc.freeze()  # Otherwise each full collection walks, and so copies, the parent's memory.
            for number in SIGNALS:
                signal.signal(number, signal.SIG_DFL)
            for child in self._children.values():
                child.channel.close()
            with self._file(name, "log").open("ab") as log:
                for standard_stream in (1, 2):
                    os.dup2(log.fileno(), standard_stream)
            threading.Thread(target=_die_with_supervisor, args=(channel,), daemon=True).start()
            host = Host(name, self._deployment, self._listeners)
            running = host.run(lambda: channel.sendall(READY))
            asyncio.new_event_loop().run_until_complete(running)
        except NewDiskError:
            pass  # It starts again, like a node that was killed.
        except (CommandError, OSError) as error:
            channel.sendall(str(error).encode(errors="replace"))
        except BaseException as error:  # noqa: BLE001 - an edited role can raise anything
            traceback.print_exc()
            sys.stderr.flush()
            channel.sendall(f"it raised {type(error).__name__}".encode())
        finally:
            os._exit(1)

    def _file(self, name: Address, suffix: str) -> Path:
        return self._deployment.root / f"{name}.{suffix}"


def _listen(name: Address, port: int) -> socket.socket:
    try:
        listener = socket.create_server((HOST, port), backlog=BACKLOG)
    except OSError as error:
        said = f"{name} cannot listen on {HOST}:{port} ({os.strerror(error.errno or 0)})"
        raise CommandError(f"{said}: give another --port, or 0 for free ones") from None
    listener.settimeout(0)
    return listener


def _die_with_supervisor(channel: socket.socket) -> None:
    with suppress(OSError):
        channel.recv(1)
    os.killpg(os.getpid(), signal.SIGKILL)
