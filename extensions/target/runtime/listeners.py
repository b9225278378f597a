"""Accepts a node's connections, but never so many that it runs out of file descriptors."""

import asyncio
import resource
import socket
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from typing import NamedTuple

from malachi_model.extensions.target.runtime import wire
from malachi_model.extensions.target.runtime.wire import Body, Envelope
from malachi_model.reference.target.values import Address

BACKLOG = 1_024
MOST_CONNECTIONS = 1_000
RESERVED_DESCRIPTORS = 96
"""For the node's files, and its links to the other nodes."""
RETRY_SECONDS = 0.1

Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class Listeners(NamedTuple):
    """The other nodes have a port of their own, so that clients cannot lock them out."""

    for_clients: socket.socket
    for_nodes: socket.socket


def port_of(listener: socket.socket) -> int:
    """Return the port on which a socket listens."""
    return int(listener.getsockname()[1])


async def accept_all(node: Address, listener: socket.socket, serve: Serve) -> None:
    """Serve each connection in a task of its own."""
    tasks: set[asyncio.Task[None]] = set()
    while True:
        try:
            connection, _ = await asyncio.get_running_loop().sock_accept(listener)
        except OSError:
            await asyncio.sleep(RETRY_SECONDS)
            continue
        if len(tasks) < _most_connections():
            task = asyncio.create_task(_serve(connection, serve))
            tasks.add(task)
            task.add_done_callback(tasks.discard)
        else:
            said = f"{node} has {len(tasks):,} connections already: close some"
            refuse(node, connection, wire.error(wire.TOO_MANY_CONNECTIONS, said))
        await asyncio.sleep(0)  # A stream of new connections must not starve the open ones.


def refuse(node: Address, connection: socket.socket, error: Body) -> None:
    """Tell a new connection why it is not served, and close it."""
    with connection, suppress(OSError):
        connection.send(Envelope(node, "", error).line())


class _Receiver(asyncio.StreamReaderProtocol, asyncio.BufferedProtocol):
    """Receives into one buffer. By default, asyncio allocates 256 KiB for each small message."""

    _buffer = memoryview(bytearray(2**18))

    def get_buffer(self, sizehint: int) -> memoryview:
        del sizehint
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.data_received(bytes(self._buffer[:nbytes]))


async def _serve(connection: socket.socket, serve: Serve) -> None:
    with suppress(OSError, EOFError):
        loop, reader = asyncio.get_running_loop(), asyncio.StreamReader()
        accepted = await loop.connect_accepted_socket(lambda: _Receiver(reader), connection)
        writer = asyncio.StreamWriter(*accepted, reader, loop)
        with closing(writer):
            # Otherwise the second of two replies waits for the client's delayed ACK of the first.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # The connection counts until this task ends, so it must leave nothing to be sent.
            writer.transport.set_write_buffer_limits(0)
            await serve(reader, writer)


def _most_connections() -> int:
    descriptors, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return min(MOST_CONNECTIONS, max(descriptors - RESERVED_DESCRIPTORS, descriptors // 4))
